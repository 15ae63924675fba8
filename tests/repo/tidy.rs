//! The laws of the house. They keep the sources readable, and the map in ARCHITECTURE.md true.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

const FUNCTION_LINES_MAX: usize = 70;
const COLUMNS_MAX: usize = 105;

/// A source without its unit tests.
struct Source {
    /// Such as `src/raft/log.rs`.
    path: String,
    text: String,
}

fn read(path: impl AsRef<Path>) -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(path);
    fs::read_to_string(&path).unwrap_or_else(|error| panic!("{}: {error}", path.display()))
}

/// Names of files and folders, without `.rs`.
fn listed(folder: &str) -> Vec<(String, bool)> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(folder);
    let entries = fs::read_dir(&path).unwrap_or_else(|error| panic!("{folder}: {error}"));
    let mut names: Vec<(String, bool)> = entries
        .map(|entry| entry.expect("a folder that can be read"))
        .map(|entry| (entry.file_name().into_string().unwrap(), entry.path().is_dir()))
        .collect();
    names.sort();
    names
}

fn sources_in(folder: &str, found: &mut Vec<Source>) {
    for (name, is_folder) in listed(folder) {
        let path = format!("{folder}/{name}");
        if ["src/raft/tests", "src/wal/tests"].contains(&&*path) {
            continue;
        } else if is_folder {
            sources_in(&path, found);
        } else if name.ends_with(".rs") && name != "tests.rs" {
            let text = read(&path);
            let end = text.find("#[cfg(test)]\nmod tests {").unwrap_or(text.len());
            found.push(Source { path, text: text[..end].to_owned() });
        }
    }
}

fn sources() -> Vec<Source> {
    let mut found = Vec::new();
    sources_in("src", &mut found);
    assert!(found.len() > 100, "the sources are somewhere else");
    found
}

fn none(what: &str, found: &[String]) {
    assert!(found.is_empty(), "{what}:\n  {}", found.join("\n  "));
}

/// `scripts/planted/run.sh` takes too long for each change.
#[test]
fn planted_bugs_fit_the_source() {
    let check = |patch: &Path| Command::new("git").args(["apply", "--check"]).arg(patch).output();
    let patches = fs::read_dir("scripts/planted").expect("a folder").flatten();
    let patches = patches.map(|entry| entry.path());
    let patches: Vec<_> =
        patches.filter(|path| path.extension().is_some_and(|it| it == "patch")).collect();
    assert!(!patches.is_empty(), "the planted bugs are somewhere else");
    let broken = patches.iter().filter(|path| !check(path).expect("git runs").status.success());
    none("write it anew", &broken.map(|path| path.display().to_string()).collect::<Vec<_>>());
}

/// Otherwise a seed would not repeat a run of whole servers.
#[test]
fn a_server_takes_time_and_secrets_only_from_its_host() {
    let is_simulated = |it: &Source| {
        ["src/server/", "src/script/", "src/net/turn.rs"]
            .iter()
            .any(|path| it.path.starts_with(path))
            && !it.path.ends_with("_tests.rs")
    };
    let bypasses = |it: &Source| {
        ["Instant::now", "SystemTime::now", ".elapsed()", "SystemRandom"]
            .iter()
            .any(|call| it.text.contains(call))
    };
    let found = sources().into_iter().filter(is_simulated).filter(bypasses);
    none("use src/host/", &found.map(|it| it.path).collect::<Vec<_>>());
}

#[test]
fn functions_and_lines_are_short() {
    let (sources, mut found) = (sources(), Vec::new());
    for Source { path, text } in &sources {
        let lines: Vec<&str> = text.lines().collect();
        for (at, line) in lines.iter().enumerate() {
            // A row of a table cannot be broken.
            let is_row = line.starts_with("//! |");
            if line.chars().count() > COLUMNS_MAX && !is_row {
                found.push(format!("{path}:{}: more than {COLUMNS_MAX} columns", at + 1));
            }
            let Some(name) = function_in(line) else { continue };
            let indent = &line[..line.len() - line.trim_start().len()];
            let end = lines[at..].iter().position(|line| *line == format!("{indent}}}"));
            let length = end.map_or(1, |end| end + 1);
            if length > FUNCTION_LINES_MAX {
                found.push(format!(
                    "{path}: {name} has {length} lines, at most {FUNCTION_LINES_MAX}"
                ));
            }
        }
    }
    none("too long", &found);
}

/// The name of the function that begins in this line.
fn function_in(line: &str) -> Option<&str> {
    let (before, after) = line.split_once("fn ")?;
    let is_head = before
        .split_whitespace()
        .all(|word| word.starts_with("pub") || ["const", "in", "crate::node)"].contains(&word));
    let name = after.split(['(', '<']).next()?;
    (is_head && line.trim_end().ends_with(['{', '(', '<'])).then_some(name)
}

#[test]
fn the_map_names_every_crate_and_no_other() {
    let text = read("ARCHITECTURE.md");
    let rows = text.lines().filter_map(|line| line.strip_prefix("| `src/")?.split_once("/`"));
    let mapped: BTreeSet<&str> = rows.map(|(directory, _)| directory).collect();
    let top = listed("src");
    let directories = top.iter().filter(|(_, is_folder)| *is_folder).map(|(name, _)| name.as_str());
    let directories = directories.filter(|name| *name != "proptest-regressions");
    assert_eq!(mapped, directories.collect(), "ARCHITECTURE.md, the map");
}

/// Cargo only keeps the order between crates.
#[test]
fn the_parts_of_the_server_use_only_earlier_ones() {
    let (sources, mut found) = (sources(), Vec::new());
    for (part, later) in [
        ("admission", &["handlers", "peers", "observe"][..]),
        ("handlers", &["peers", "observe"]),
        ("peers", &["handlers", "observe"]),
    ] {
        let is_in_part = |it: &&Source| it.path.starts_with(&format!("src/server/{part}/"));
        for Source { path, text } in sources.iter().filter(is_in_part) {
            let is_used = |name: &&&str| text.contains(&format!("use crate::{name}"));
            found.extend(later.iter().filter(is_used).map(|name| format!("{path} uses {name}")));
        }
    }
    none("the order in ARCHITECTURE.md", &found);
}
