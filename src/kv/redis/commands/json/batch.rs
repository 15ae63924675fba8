//! Sets the values of many triples of `JSON.MSET` in one document with one search and one copy.
//!
//! A *batch* has the same effect as its triples one after the other. So it ends before the first triple
//! that depends on an earlier one, or that does anything but replace one value or add one member.

use super::super::prelude::*;
use super::{Document, Meter, check_depth};
use raftkv_json::{Compact, Edits, Location, Pace, Value, append};
use raftkv_util::sorting;
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::xxh3_64;

/// The most triples in a batch. Part of the log's format, as are the next three.
const BATCH_TRIPLES_MAX: usize = 4096;
/// The memory of a triple in a batch, for each byte of its path and besides.
const PATH_MEMORY_PER_BYTE: usize = 16;
const TRIPLE_BYTES: usize = 256;
/// A batch ends once its paths are this long together, which bounds their memory.
const BATCH_PATH_BYTES_MAX: usize = 64 * 1024;

/// The triples of a command, and which of them a batch has done.
pub(super) struct Batches<'a> {
    triples: &'a [[&'a [u8]; 3]],
    /// For each triple, the next one with its key.
    next: Vec<Option<usize>>,
    /// No earlier triple has its key.
    is_first: Vec<bool>,
    is_done: Vec<bool>,
    /// How many triples the next batch looks at. It follows the last batch, so that triples which
    /// depend on each other are not parsed again and again.
    window: usize,
}

/// One triple's part of a batch.
struct Assignment<'d> {
    /// The value that it replaces, or the object that gets a member of this name.
    target: Value<'d>,
    name: Option<Vec<u8>>,
    value: Compact,
}

impl<'a> Batches<'a> {
    pub async fn of(cx: &Context, triples: &'a [[&'a [u8]; 3]]) -> Self {
        let (mut next, mut later) = (vec![None; triples.len()], BTreeMap::new());
        let (mut is_first, is_done) = (vec![true; triples.len()], vec![false; triples.len()]);
        for (number, [key, ..]) in triples.iter().enumerate().rev() {
            next[number] = later.insert(*key, number);
            if let Some(next) = next[number] {
                is_first[next] = false;
            }
            cx.search(key.len()).await;
        }
        Batches { triples, next, is_first, is_done, window: BATCH_TRIPLES_MAX }
    }

    pub fn is_first(&self, number: usize) -> bool {
        self.is_first[number]
    }

    pub fn is_done(&self, number: usize) -> bool {
        self.is_done[number]
    }

    /// The next version of a document, by the batch that begins with this triple. `None`: there is none.
    pub async fn run(
        &mut self,
        meter: &Meter<'_>,
        old: &Document,
        first: usize,
    ) -> Result<Option<Document>, String> {
        if self.next[first].is_none() {
            return Ok(None);
        }
        let numbers = std::iter::successors(Some(first), |it| self.next[*it]);
        let assignments = assignments(meter, old, self.triples, numbers.take(self.window)).await;
        let mut number = Some(first);
        for _ in &assignments {
            let done = number.expect("each assignment has a triple");
            self.is_done[done] = true;
            number = self.next[done];
        }
        if number.is_some() {
            self.window = (2 * assignments.len()).clamp(2, BATCH_TRIPLES_MAX);
        }
        if assignments.is_empty() {
            return Ok(None);
        }
        let edits = edits_of(meter, old, &assignments).await;
        Ok(Some(meter.apply(old, edits).await?.0))
    }
}

/// A triple with an error ends the batch too, so that errors come in the order of the command.
async fn assignments<'d>(
    meter: &Meter<'_>,
    old: &'d Document,
    triples: &[[&[u8]; 3]],
    numbers: impl Iterator<Item = usize>,
) -> Vec<Assignment<'d>> {
    let (mut paths, mut texts, mut path_bytes) = (Vec::new(), Vec::new(), 0);
    for [_, word, text] in numbers.map(|number| triples[number]) {
        path_bytes += word.len();
        let path = meter.path(word).ok().filter(|it| it.is_single() && !it.is_root());
        let Some(path) = path.filter(|_| path_bytes <= BATCH_PATH_BYTES_MAX) else { break };
        meter.count_memory(TRIPLE_BYTES + PATH_MEMORY_PER_BYTE * word.len());
        paths.push(path);
        texts.push(text);
        meter.cx.step(0).await;
    }
    let locations = meter.locate(&paths, old.text()).await;
    let (mut changes, mut assignments) = (Changes::default(), Vec::new());
    for ((path, text), location) in paths.into_iter().zip(texts).zip(locations) {
        let (target, name) = match (location, path.into_parent()) {
            (Location::Found(value), _) => (value, None),
            (Location::Parent(object), Some((_, name))) => (object, Some(name)),
            _ => break,
        };
        meter.cx.search(0).await;
        if !changes.add(target, name.as_deref()) {
            break;
        }
        let Ok(value) = meter.parse(text).await else { break };
        if check_depth(&value, target.depth + usize::from(name.is_some())).is_err() {
            break;
        }
        assignments.push(Assignment { target, name, value });
    }
    assignments
}

/// What the triples of a batch have changed so far.
#[derive(Default)]
struct Changes {
    /// The starts and the ends of the replaced values, which do not overlap.
    replaced: BTreeSet<(u64, usize)>,
    /// The hashes of the added names, each with the start of its object.
    added: BTreeSet<(u64, usize)>,
}

impl Changes {
    /// Returns whether the change is independent of the earlier ones.
    fn add(&mut self, target: Value<'_>, name: Option<&[u8]>) -> bool {
        let span = target.span();
        // A new member lies at the closing brace.
        let start = if name.is_some() { span.end - 1 } else { span.start };
        let own = (start as u64, span.end);
        let before = self.replaced.range(..(span.end as u64, 0)).next_back();
        if before.is_some_and(|it| it.1 > start && *it != own) {
            return false;
        }
        match name {
            Some(name) => self.added.insert((xxh3_64(name), span.start)),
            None => {
                self.replaced.insert(own);
                true
            }
        }
    }
}

async fn edits_of<'a>(
    meter: &'a Meter<'_>,
    old: &'a Document,
    assignments: &'a [Assignment<'a>],
) -> Edits<'a> {
    let (mut edits, mut additions) = (Edits::new(old.text(), meter), Vec::new());
    for Assignment { target, name, value } in assignments {
        match name {
            Some(name) => additions.push((*target, name, value)),
            None => edits.replace(*target, &value.text[..]),
        }
        meter.cx.pause().await;
    }
    sorting::sort_by_key(&mut additions, |it| it.0.span().start);
    let mut rest = &additions[..];
    while let [(object, ..), ..] = rest {
        let mut members = Vec::new();
        while let [(next, name, value), later @ ..] = rest
            && next.span() == object.span()
        {
            for piece in [&name[..], b":", &value.text, b","] {
                append(&mut members, piece, meter).await;
            }
            rest = later;
        }
        members.pop();
        edits.push(*object, members);
    }
    edits
}
