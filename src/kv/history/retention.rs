//! How much of the history a node keeps.
//!
//! The history is *short* by default. It is *long* while it contains a write through etcd's API, whose
//! clients read and resume at revisions that are minutes old. The log decides that, so a node that has
//! never seen such a client is ready to take over from one that has.
//!
//! The long history also has the changes of Redis's clients. So it grows only with the use of etcd's
//! API, and a few writes there do not make a node keep all values that the others overwrite.
//!
//! A reader that is at work protects what it still needs with a [`Hold`].

use raftkv_raft::Index;
use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

/// The default of `--history-bytes` while nobody writes through etcd's API. A longer change is kept
/// alone. If several changes of one index are longer together, they are kept only for a reader that
/// waits for them.
pub const HISTORY_BYTES_MAX: usize = 32 * 1024 * 1024;

/// The default while somebody does. Kubernetes keeps five to ten minutes of changes, and a busy API
/// server replaces 1 MiB of values a second.
pub(crate) const LONG_HISTORY_BYTES_MAX: usize = 1024 * 1024 * 1024;

/// What a write through etcd's API adds to the limit of the long history, besides its own changes.
pub(super) const BYTES_PER_ETCD_WRITE: usize = 1024 * 1024;

/// The most memory for the history, in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HistoryLimits {
    pub short: usize,
    pub long: usize,
    /// What the long history and the data may take together, beyond `short`. The data come first.
    pub with_data: usize,
}

impl HistoryLimits {
    /// The same limit whatever the clients are.
    pub fn fixed(bytes_max: usize) -> Self {
        HistoryLimits { short: bytes_max, long: bytes_max, with_data: usize::MAX }
    }

    /// The limit of the long history beside this many bytes of data.
    pub(super) fn long_beside(&self, data_bytes: usize) -> usize {
        self.long.min(self.short.saturating_add(self.with_data.saturating_sub(data_bytes)))
    }
}

impl Default for HistoryLimits {
    fn default() -> Self {
        HistoryLimits { long: LONG_HISTORY_BYTES_MAX, ..HistoryLimits::fixed(HISTORY_BYTES_MAX) }
    }
}

/// For each index, how many readers need the changes from there on.
type Holds = Rc<RefCell<BTreeMap<Index, usize>>>;

/// While it exists, neither compaction nor age removes the changes from some index on. They may also
/// exceed the limit of the history by the largest amount that was recorded at once, so that a large
/// delete does not cut off the readers that keep up.
#[derive(Debug)]
pub struct Hold {
    holds: Holds,
    from: Index,
}

impl Drop for Hold {
    fn drop(&mut self) {
        let mut holds = self.holds.borrow_mut();
        let readers = holds.get_mut(&self.from).expect("every hold is counted");
        *readers -= 1;
        if *readers == 0 {
            holds.remove(&self.from);
        }
    }
}

#[derive(Default)]
pub(super) struct Retention {
    pub limits: HistoryLimits,
    /// The newest write through etcd's API. `None`: the history is short.
    pub etcd_write: Option<Index>,
    /// How far such writes have raised the limit above that of the short history.
    pub earned_bytes: usize,
    /// Bytes of data in the store at the end of the last turn.
    pub data_bytes: usize,
    /// Changes up to this index are older than `--history-time`.
    pub expired: Index,
    /// Changes up to this index are too old for the long history.
    pub aged: Index,
    holds: Holds,
    /// Bytes that were recorded in this turn, or since an unfinished entry began.
    pub burst_bytes: usize,
    /// The last index and the bytes of each earlier burst that is larger than all after it.
    bursts: VecDeque<(Index, usize)>,
}

impl Retention {
    /// The rules for a history that replaces this one. Its readers go on there.
    pub fn inherit(&mut self, old: &Retention) {
        self.limits = old.limits;
        self.holds = Rc::clone(&old.holds);
    }

    pub fn bytes_max(&self) -> usize {
        match self.etcd_write {
            Some(_) => {
                let earned = self.limits.short.saturating_add(self.earned_bytes);
                self.limits.long_beside(self.data_bytes).min(earned)
            }
            None => self.limits.short,
        }
    }

    pub fn hold(&self, from: Index) -> Hold {
        *self.holds.borrow_mut().entry(from).or_default() += 1;
        Hold { holds: Rc::clone(&self.holds), from }
    }

    /// The oldest index that a reader needs. One that needs an index before `first` has lost already.
    pub fn held_from(&self, first: Index) -> Option<Index> {
        self.holds.borrow().range(first..).next().map(|(from, _)| *from)
    }

    /// The present burst ends with the entry at `last`. Bursts before `first` no longer matter.
    pub fn end_burst(&mut self, first: Index, last: Index) {
        let bytes = std::mem::take(&mut self.burst_bytes);
        while self.bursts.back().is_some_and(|(_, earlier)| *earlier <= bytes) {
            self.bursts.pop_back();
        }
        self.bursts.push_back((last, bytes));
        while self.bursts.front().is_some_and(|(last, _)| *last < first) {
            self.bursts.pop_front();
        }
    }

    /// By how many bytes changes that are held from this index on may exceed the limit.
    pub fn allowance(&self, from: Index) -> usize {
        let largest = self.bursts.get(self.bursts.partition_point(|(last, _)| *last < from));
        largest.map_or(0, |(_, bytes)| *bytes).max(self.burst_bytes)
    }
}
