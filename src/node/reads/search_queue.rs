//! The order in which paused searches go on.
//!
//! A search rises by a level whenever its work has quadrupled. The levels take turns, and in each only
//! the oldest search goes on. So a search waits for a few times its own work for each search before it,
//! however long that one is, and searches of the same length end one after the other.

use crate::Origin;
use raftkv_kv::RunningSearch;
use raftkv_raft::{Index, ReadId};
use std::collections::VecDeque;

const LEVELS: usize = 10;
/// A search leaves the first level with three times this work.
const LEVEL_WORK: u64 = 100_000;
/// A search with less memory goes on, however much the others have.
const SMALL_SEARCH_BYTES: usize = 64 * 1024;

#[derive(Debug)]
pub(super) struct Paused {
    pub id: ReadId,
    pub origin: Origin,
    /// That of the state that it reads.
    pub index: Index,
    pub search: Box<RunningSearch>,
    /// What it has done so far.
    pub work: u64,
}

#[derive(Debug, Default)]
pub(super) struct SearchQueue {
    levels: [VecDeque<Paused>; LEVELS],
    /// The level that has had the last turn.
    last_level: usize,
    len: usize,
    /// The memory of all searches.
    bytes: usize,
}

fn level_of(work: u64) -> usize {
    ((work / LEVEL_WORK + 1).ilog2() as usize / 2).min(LEVELS - 1)
}

impl SearchQueue {
    #[inline]
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn iter(&self) -> impl Iterator<Item = &Paused> {
        self.levels.iter().flatten()
    }

    /// `former_work` is what it had done when it left the queue. `None`: it is new.
    pub fn put(&mut self, paused: Paused, former_work: Option<u64>) {
        let level = level_of(paused.work);
        self.len += 1;
        self.bytes += paused.search.memory_bytes();
        match former_work.map(level_of) == Some(level) {
            true => self.levels[level].push_front(paused),
            false => self.levels[level].push_back(paused),
        }
    }

    /// The search that goes on next. While all together have more than `bytes_max`, that is a small one,
    /// or the one that has come furthest.
    pub fn take_next(&mut self, bytes_max: usize) -> Option<Paused> {
        let highest = self.levels.iter().rposition(|level| !level.is_empty())?;
        let may_go_on = |level: &usize| {
            self.levels[*level].front().is_some_and(|first| {
                self.bytes <= bytes_max
                    || *level == highest
                    || first.search.memory_bytes() <= SMALL_SEARCH_BYTES
            })
        };
        let mut levels = (1..=LEVELS).map(|offset| (self.last_level + offset) % LEVELS);
        self.last_level = levels.find(may_go_on)?;
        let paused = self.levels[self.last_level].pop_front()?;
        self.len -= 1;
        self.bytes -= paused.search.memory_bytes();
        Some(paused)
    }

    pub fn extract(&mut self, is_meant: &dyn Fn(&Paused) -> bool) -> Vec<Paused> {
        let mut meant = Vec::new();
        if self.iter().any(is_meant) {
            for paused in std::mem::take(self).levels.into_iter().flatten() {
                if is_meant(&paused) { meant.push(paused) } else { self.put(paused, None) }
            }
        }
        meant
    }
}
