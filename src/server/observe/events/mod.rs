//! The newest lines of the log about elections, members, snapshots and connections. The page shows
//! them.

pub mod failover;

use raftkv_host::stamp::unix_ms;
use std::collections::VecDeque;

/// Events that are remembered; the oldest is forgotten for the next.
pub const EVENTS_MAX: usize = 64;
/// The longest text of an event, in bytes; what is longer is cut.
pub const EVENT_BYTES_MAX: usize = 256;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum EventKind {
    Election,
    Members,
    Snapshot,
    Connection,
    Ready,
    Trouble,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeEvent {
    /// Rises by one with every event of this process.
    pub number: u64,
    /// Milliseconds since the Unix epoch.
    pub at_ms: u64,
    pub kind: EventKind,
    pub text: String,
}

#[derive(Debug, Default)]
pub struct Events {
    ring: VecDeque<NodeEvent>,
    count: u64,
}

impl EventKind {
    pub fn name(self) -> &'static str {
        match self {
            EventKind::Election => "election",
            EventKind::Members => "members",
            EventKind::Snapshot => "snapshot",
            EventKind::Connection => "connection",
            EventKind::Ready => "ready",
            EventKind::Trouble => "trouble",
        }
    }
}

impl Events {
    pub fn note(&mut self, kind: EventKind, text: impl Into<String>) {
        let mut text = text.into();
        let end = (0..=EVENT_BYTES_MAX.min(text.len())).rev().find(|at| text.is_char_boundary(*at));
        text.truncate(end.unwrap_or(0));
        if self.ring.len() >= EVENTS_MAX {
            self.ring.pop_front();
        }
        self.count += 1;
        self.ring.push_back(NodeEvent { number: self.count, at_ms: unix_ms(), kind, text });
    }

    /// The newest first.
    pub fn newest(&self) -> impl Iterator<Item = &NodeEvent> {
        self.ring.iter().rev()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_newest_events_are_kept_and_long_ones_cut() {
        let mut events = Events::default();
        for number in 0..EVENTS_MAX + 3 {
            events.note(EventKind::Election, format!("event {number}"));
        }
        events.note(EventKind::Trouble, "ä".repeat(EVENT_BYTES_MAX));
        assert_eq!(events.newest().count(), EVENTS_MAX);
        let newest: Vec<&NodeEvent> = events.newest().take(2).collect();
        assert_eq!(newest[0].text, "ä".repeat(EVENT_BYTES_MAX / 2));
        assert_eq!(newest[1].text, format!("event {}", EVENTS_MAX + 2));
        assert_eq!(newest[0].number, EVENTS_MAX as u64 + 4);
    }
}
