//! Keeps a direct message behind the writes that came before it.
//!
//! Messages and entries reach a node in different ways. Without this queue, a subscriber could get a
//! message before the notification of an earlier write, or before a `READONLY` read sees that write.

use super::Post;
use raftkv_raft::Index;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

#[derive(Debug)]
pub(super) struct Sequencer {
    /// Messages in the order of their arrival, each with the entry that it follows.
    posts: VecDeque<(Index, Post)>,
    /// The newest write whose answer this node has passed on. A follower may not have applied it yet.
    answered: Index,
    applied: Index,
    /// Since when a message has waited while this node has applied nothing.
    stalled_since: Option<Instant>,
    /// After so long a stall messages do not wait, because pub/sub also works without a majority.
    timeout: Duration,
}

impl Sequencer {
    pub fn new(timeout: Duration) -> Self {
        Sequencer { posts: VecDeque::new(), answered: 0, applied: 0, stalled_since: None, timeout }
    }

    pub fn note_answered(&mut self, index: Index) {
        self.answered = self.answered.max(index);
    }

    /// The entry that a message follows if a client of this node publishes it now.
    pub fn newest_seen(&self) -> Index {
        self.answered.max(self.applied)
    }

    pub fn push(&mut self, after: Index, post: Post) {
        self.posts.push_back((after, post));
    }

    /// Whether the first message need not wait for an entry.
    pub fn has_ready(&self) -> bool {
        self.next_after().is_some_and(|after| after <= self.applied)
    }

    /// The entry that the first message follows.
    pub fn next_after(&self) -> Option<Index> {
        self.posts.front().map(|(after, _)| *after)
    }

    /// The first message, if it follows this entry or an earlier one.
    pub fn pop_upto(&mut self, index: Index) -> Option<Post> {
        self.next_after().filter(|after| *after <= index)?;
        self.posts.pop_front().map(|(_, post)| post)
    }

    /// Returns the entry up to which messages may be delivered now.
    pub fn advance(&mut self, applied: Index, now: Instant) -> Index {
        if std::mem::replace(&mut self.applied, applied) != applied {
            self.stalled_since = None;
        }
        if self.next_after().is_none_or(|after| after <= applied) {
            return applied;
        }
        let since = *self.stalled_since.get_or_insert(now);
        if now >= since + self.timeout { Index::MAX } else { applied }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn post() -> Post {
        Post::direct(b"c"[..].into(), b"m"[..].into(), None)
    }

    #[test]
    fn a_message_waits_for_its_entry_unless_the_node_applies_nothing_for_too_long() {
        let (second, start) = (Duration::from_secs(1), Instant::now());
        let mut sequencer = Sequencer::new(second);
        sequencer.push(7, post());
        sequencer.push(3, post());
        assert_eq!(sequencer.advance(5, start), 5);
        assert!(sequencer.pop_upto(5).is_none(), "the second one stays behind the first");
        assert_eq!(sequencer.advance(6, start + second), 6, "it has made progress");
        assert_eq!(sequencer.advance(6, start + 2 * second), Index::MAX);
        assert_eq!(std::iter::from_fn(|| sequencer.pop_upto(Index::MAX)).count(), 2);
        sequencer.push(8, post());
        assert_eq!(sequencer.advance(6, start + 2 * second), Index::MAX, "it is still stalled");
        assert_eq!(sequencer.advance(7, start + 2 * second), 7);
    }
}
