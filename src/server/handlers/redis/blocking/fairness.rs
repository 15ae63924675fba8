//! Shares the elements of a key fairly between nodes. The leader learns of a push first, so its waiters
//! would win every race.
//!
//! Every node sees in the log which blocking commands found nothing. If some did right after a client of
//! this node was served, they have lost a race against it. Then this node leaves as many elements to the
//! others. That needs no message, and costs nothing while only one node has waiters.

use super::wait_queues::WaitQueue;
use crate::kv::redis::waiting::{Attempt, NOTED_KEYS_MAX};
use crate::node::Node;
use crate::protocol::redis::BlockingCommand;
use crate::raft::Index;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

/// With more keys, all are forgotten. That only costs one more race for each.
const CONTESTED_KEYS_MAX: usize = 4096;
/// An element that was left to other nodes is taken after so many heartbeats: their waiters have gone.
const HEARTBEATS_LEFT_TO_OTHERS: u32 = 2;

#[derive(Debug)]
pub struct Fairness {
    /// By the fingerprint of the queue.
    keys: BTreeMap<u64, Contest>,
    grace: Duration,
}

#[derive(Debug, Default)]
struct Contest {
    /// The last entry that served a client of any node, and of this one.
    served: Index,
    served_here: Option<Index>,
    /// How many attempts have found nothing since `served`.
    misses: usize,
    /// What was owed before `served`, without that element.
    still_owed: usize,
    /// Since when an element is left to the others.
    left_since: Option<Instant>,
}

impl Contest {
    fn owed(&self) -> usize {
        if self.served_here == Some(self.served) { self.misses } else { self.still_owed }
    }
}

fn fingerprints(command: &BlockingCommand) -> impl Iterator<Item = u64> {
    WaitQueue::all_of(command).take(NOTED_KEYS_MAX).map(|(queue, _)| queue.fingerprint())
}

impl Fairness {
    pub fn new(heartbeat: Duration) -> Self {
        Fairness { keys: BTreeMap::new(), grace: heartbeat * HEARTBEATS_LEFT_TO_OTHERS }
    }

    /// This node competes for the keys of the command.
    pub fn join(&mut self, command: &BlockingCommand) {
        if self.keys.len() > CONTESTED_KEYS_MAX {
            self.keys.clear();
        }
        for fingerprint in fingerprints(command) {
            self.keys.entry(fingerprint).or_default();
        }
    }

    /// The entry with this index has served a client of this node.
    pub fn note_served(&mut self, command: &BlockingCommand, index: Index) {
        for fingerprint in fingerprints(command) {
            self.keys.entry(fingerprint).and_modify(|contest| contest.served_here = Some(index));
        }
    }

    /// Once per turn.
    pub fn follow_log(&mut self, node: &mut Node) {
        for Attempt { index, fingerprint, is_served } in node.take_attempts(!self.keys.is_empty()) {
            let Some(contest) = self.keys.get_mut(&fingerprint) else { continue };
            if is_served {
                contest.still_owed = contest.owed().saturating_sub(1);
                (contest.served, contest.misses, contest.left_since) = (index, 0, None);
            } else {
                contest.misses += 1;
            }
        }
    }

    /// How many of the next elements belong to the waiters of other nodes.
    pub fn owed(&self, queue: &WaitQueue) -> usize {
        self.keys.get(&queue.fingerprint()).map_or(0, Contest::owed)
    }

    /// A waiter here could take an element that is owed. Returns whether it is still left to the others.
    /// If not, nothing is owed any more.
    pub fn leaves_to_others(&mut self, queue: &WaitQueue, now: Instant) -> bool {
        let Some(contest) = self.keys.get_mut(&queue.fingerprint()) else { return false };
        let is_left = now < *contest.left_since.get_or_insert(now) + self.grace;
        if !is_left {
            *contest = Contest::default();
        }
        is_left
    }
}
