//! The mutants that cargo-mutants knows.

use std::collections::BTreeMap;
use std::error::Error;
use std::path::Path;
use std::process::Command;

/// The rooms whose every line has to be tested without real processes.
const ROOMS: [&str; 6] = ["raft", "node", "kv", "wal", "replica", "protocol"];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    /// A function returns something else at once.
    Function,
    Operator,
    /// `!` or `-` is gone.
    Sign,
    Arm,
    Guard,
    /// The field of an expression for a struct is gone.
    Field,
}

#[derive(Debug, Clone)]
pub struct Mutant {
    /// `src/raft/log.rs: replace < with == in Log::term`. It stays the same if the line moves.
    pub name: String,
    pub file: String,
    /// `replace < with == in Log::term`.
    pub what: String,
    /// Where the replaced text begins, from 1 on.
    pub line: usize,
    pub column: usize,
    pub kind: Kind,
    pub replacement: String,
}

/// What a mutant does, and the new text.
fn meaning(what: &str) -> Option<(Kind, &str)> {
    if let Some(gone) = what.strip_prefix("delete ") {
        let kind = match gone {
            _ if gone.starts_with("match arm ") => Kind::Arm,
            _ if gone.starts_with("field ") => Kind::Field,
            _ => Kind::Sign,
        };
        return Some((kind, ""));
    }
    let (old, new) = what.strip_prefix("replace ")?.split_once(" with ")?;
    let operator = new.split(" in ").next()?;
    Some(match old {
        _ if old.starts_with("match guard ") => (Kind::Guard, operator),
        _ if old.chars().all(|sign| sign.is_ascii_punctuation()) => (Kind::Operator, operator),
        _ => (Kind::Function, new),
    })
}

impl Mutant {
    /// Reads `src/raft/log.rs:12:3: replace < with == in Log::term`.
    fn read(line: &str) -> Option<Mutant> {
        let (place, what) = line.split_once(": ")?;
        let [file, line, column] = place.split(':').collect::<Vec<_>>()[..] else { return None };
        let (kind, replacement) = meaning(what)?;
        Some(Mutant {
            name: format!("{file}: {what}"),
            file: file.to_owned(),
            what: what.to_owned(),
            line: line.parse().ok()?,
            column: column.parse().ok()?,
            kind,
            replacement: replacement.to_owned(),
        })
    }
}

pub fn list(root: &Path) -> Result<Vec<Mutant>, Box<dyn Error>> {
    let mut command = Command::new("cargo");
    command.current_dir(root).args(["mutants", "--list", "--line-col", "true"]);
    command.args(ROOMS.iter().flat_map(|room| ["--file".to_owned(), format!("src/{room}/**")]));
    let mut mutants = Vec::new();
    // A function may have the same operator several times.
    let mut times: BTreeMap<String, u32> = BTreeMap::new();
    for line in crate::output(&mut command)?.lines() {
        let mut mutant = Mutant::read(line).ok_or("cargo-mutants lists something new")?;
        let time = times.entry(mutant.name.clone()).or_default();
        *time += 1;
        if *time > 1 {
            mutant.name += &format!(", place {time}");
        }
        mutants.push(mutant);
    }
    Ok(mutants)
}
