//! The plan and the result of an undo: how many keys have each verdict, and which.

use super::changes::DbKey;
use crate::table;
use raftkv_util::json::Object;
use std::collections::BTreeMap;
use std::fmt::Write;

const EXAMPLES: usize = 3;
const EXAMPLE_CHARS_MAX: usize = 40;

/// What an undo does with a loss.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Verdict {
    Missing,
    Reverted,
    List,
    Members,
    Stream,
    Counter,
    Lifetime,
    Overwritten,
    /// This one and the following ones need no patch.
    Conflict,
    Deleted,
    Expired,
    New,
    OfWorker,
    Added,
    Present,
}

impl Verdict {
    /// Those that need a patch, in the order of their numbers.
    pub const PATCHED: [Verdict; 8] = {
        use Verdict::*;
        [Missing, Reverted, List, Members, Stream, Counter, Lifetime, Overwritten]
    };

    pub fn needs_patch(self) -> bool {
        self < Verdict::Conflict
    }

    /// For programs, and for people.
    fn names(self) -> (&'static str, &'static str) {
        match self {
            Verdict::Missing => ("missing", "keys that come back"),
            Verdict::Reverted => ("reverted", "values that are set back"),
            Verdict::List => ("list", "lists that get elements back"),
            Verdict::Members => ("members", "keys that get fields or members back"),
            Verdict::Stream => ("stream", "streams that are merged"),
            Verdict::Counter => ("counter", "counters that get their old value added"),
            Verdict::Lifetime => ("expiry", "keys that get their expiry time back"),
            Verdict::Overwritten => ("overwritten", "conflicts: the old value wins"),
            Verdict::Conflict => {
                ("conflict", "conflicts: the present key stays (--on-conflict overwrite)")
            }
            Verdict::Deleted => ("deleted", "left out: deleted since (--with-deleted)"),
            Verdict::Expired => {
                ("expired", "left out: expired, or their lease has ended (--with-expired)")
            }
            Verdict::New => ("new", "left out: created in the range (--with-new)"),
            Verdict::OfWorker => {
                ("worker", "left out: taken jobs, increments and appends (--with-work)")
            }
            Verdict::Added => ("added", "nothing lost: only created or added to"),
            Verdict::Present => ("present", "back already, or written again"),
        }
    }

    /// The application may need repair where these keys are concerned, so each one is named.
    fn is_always_named(self) -> bool {
        self == Verdict::Counter || (Verdict::Overwritten..Verdict::Added).contains(&self)
    }
}

#[derive(Debug, Default)]
struct Tally {
    keys: usize,
    elements: usize,
    named: Vec<DbKey>,
    last: Option<DbKey>,
}

#[derive(Debug, Default)]
pub(super) struct Report {
    tallies: BTreeMap<Verdict, Tally>,
    /// Each key that the undo changes is named, too.
    names_changes: bool,
}

/// Safe for a terminal.
pub(crate) fn shown_key(key: &[u8]) -> String {
    table::cell(&String::from_utf8_lossy(key))
}

pub(crate) fn shown_examples(keys: &[DbKey]) -> String {
    let shown = keys.iter().take(EXAMPLES).map(|(db, key)| {
        let whole = shown_key(key);
        let mut name: String = whole.chars().take(EXAMPLE_CHARS_MAX).collect();
        if name.len() < whole.len() {
            name.push_str("...");
        }
        if *db == 0 { name } else { format!("{name} (db {db})") }
    });
    shown.collect::<Vec<_>>().join(", ")
}

pub(crate) fn key_objects(keys: &[DbKey]) -> impl Iterator<Item = Object> {
    keys.iter().map(|(db, key)| Object::default().with("db", u32::from(*db)).bytes("key", key))
}

impl Report {
    pub fn new(names_changes: bool) -> Self {
        Report { tallies: BTreeMap::new(), names_changes }
    }

    fn names_all(&self, verdict: Verdict) -> bool {
        verdict.is_always_named() || (self.names_changes && verdict.needs_patch())
    }

    /// The losses of one key count as one key if they follow each other.
    pub fn add(&mut self, verdict: Verdict, key: &DbKey, elements: usize) {
        // Only programs get the names of all keys that have lost nothing.
        let is_named = self.names_all(verdict) || verdict == Verdict::Added;
        let tally = self.tallies.entry(verdict).or_default();
        tally.elements += elements;
        if tally.last.replace(key.clone()).as_ref() != Some(key) {
            tally.keys += 1;
            if tally.named.len() < EXAMPLES || is_named {
                tally.named.push(key.clone());
            }
        }
    }

    pub fn keys(&self, verdict: Verdict) -> usize {
        self.tallies.get(&verdict).map_or(0, |it| it.keys)
    }

    /// Whether both tables are the same but for their examples.
    pub fn has_same_counts(&self, other: &Report) -> bool {
        let counts = |(verdict, it): (&Verdict, &Tally)| (*verdict, it.keys, it.elements);
        self.tallies.iter().map(counts).eq(other.tallies.iter().map(counts))
    }

    pub fn needs_patches(&self) -> bool {
        self.tallies.keys().any(|verdict| verdict.needs_patch())
    }

    /// A key that only gets its expiry time back counts as one.
    pub fn patched_elements(&self) -> usize {
        let patched = self.tallies.iter().filter(|(verdict, _)| verdict.needs_patch());
        patched.map(|(_, it)| it.elements.max(it.keys)).sum()
    }

    pub fn table(&self) -> String {
        let head = ["WHAT", "KEYS", "ELEMENTS", "EXAMPLES"].map(str::to_owned).to_vec();
        let rows = self.tallies.iter().map(|(verdict, it)| {
            let elements =
                if it.elements == 0 { table::MISSING.to_owned() } else { it.elements.to_string() };
            vec![
                verdict.names().1.to_owned(),
                it.keys.to_string(),
                elements,
                shown_examples(&it.named),
            ]
        });
        table::aligned(&[head].into_iter().chain(rows).collect::<Vec<_>>())
    }

    /// A line for each key of the verdicts whose keys are all named.
    pub fn named_keys(&self) -> String {
        let mut text = String::new();
        for (verdict, tally) in self.tallies.iter().filter(|(verdict, _)| self.names_all(**verdict))
        {
            let label = verdict.names().0;
            for (db, key) in &tally.named {
                writeln!(text, "{label}: db {db}, {}", shown_key(key))
                    .expect("a String takes everything");
            }
        }
        text
    }

    pub fn json(&self) -> impl Iterator<Item = Object> {
        self.tallies.iter().map(|(verdict, it)| {
            let row = Object::default().with("verdict", verdict.names().0).with("keys", it.keys);
            row.with("elements", it.elements).with_all("names", key_objects(&it.named))
        })
    }
}
