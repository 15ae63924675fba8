//! One follower as its leader sees it.

use super::log::Position;
use super::{Entry, Index, RaftConfig, Round};
use std::collections::VecDeque;

/// How entries are sent.
#[derive(Debug, PartialEq, Eq)]
pub enum Pace {
    /// The leader does not know yet where the follower's log matches. It sends one message with entries
    /// at a time, until one is accepted. `awaiting` holds back the next until the follower answers this
    /// one, or a heartbeat.
    Probe { awaiting: bool },
    /// The log matches. Messages are pipelined, as each is expected to succeed. The window holds the
    /// last index and the size in bytes of each message in flight.
    Replicate { window: VecDeque<(Index, usize)>, window_bytes: usize },
    /// The leader's log no longer has what the follower needs, so it sends a snapshot.
    Snapshot(Transfer),
}

/// A snapshot on its way to a follower.
#[derive(Debug, PartialEq, Eq)]
pub struct Transfer {
    pub position: Position,
    /// Bytes the follower is known to have.
    pub offset: u64,
    /// Where the next chunk begins, and whether that is the end of the snapshot.
    pub next_offset: u64,
    is_all_sent: bool,
    /// A further chunk may follow so many bytes in flight. The window grows by each byte that arrives,
    /// so a follower that takes nothing is sent one chunk at a time.
    window_bytes: u64,
    /// No further chunk may be sent now.
    pub awaiting: bool,
    /// The offset when the window was last fitted to the link, and the heartbeats since.
    fitted_at: u64,
    unfitted_heartbeats: u32,
    /// The follower has answered something since the last heartbeat.
    is_heard: bool,
    /// Heartbeats that the follower has answered since it last named another offset.
    silent_heartbeats: u32,
    /// The most bytes that the follower has ever had. It may throw them away again when its disk has no
    /// room for the rest.
    reached: u64,
    /// Heartbeats since `reached` last grew.
    stuck_heartbeats: u32,
}

/// A chunk is sent again if the follower has answered this many heartbeats, but not the chunk. Silence
/// alone proves no loss, because on a slow link the heartbeats wait behind the chunks.
const RESEND_HEARTBEATS: u32 = 4;
/// The window shrinks to what the link has carried in this many heartbeats. More would only delay the
/// answers to the follower's clients.
const WINDOW_HEARTBEATS: u32 = 4;
/// A follower that has made no progress for this many heartbeats does not hold up the next snapshot,
/// even if it answers.
const ALIVE_HEARTBEATS: u32 = 200;

impl Transfer {
    /// The follower has not answered yet, so the next snapshot does not wait for this transfer.
    pub fn new(position: Position) -> Self {
        Transfer {
            position,
            offset: 0,
            next_offset: 0,
            is_all_sent: false,
            window_bytes: 0,
            fitted_at: 0,
            unfitted_heartbeats: 0,
            is_heard: false,
            awaiting: false,
            silent_heartbeats: 0,
            reached: 0,
            stuck_heartbeats: ALIVE_HEARTBEATS,
        }
    }

    pub fn is_alive(&self) -> bool {
        self.stuck_heartbeats < ALIVE_HEARTBEATS
    }

    /// The follower has `offset` bytes. A chunk that was sent twice has two equal answers. If both led
    /// to the next chunk, all later ones would be sent twice too (RFC 1123, 4.2.3.1).
    ///
    /// A follower discards all bytes or none, so any other falling offset is a late answer. If each of
    /// those caused a rewind, the next answer would open the window again, and duplicates would
    /// multiply. It counts only while the window is closed, in case the answer with offset 0 was lost.
    pub fn answered(&mut self, offset: u64, window_bytes_max: u64) {
        let is_late = (1..self.offset).contains(&offset) && self.window_bytes > 0;
        if offset == self.offset || is_late {
            return;
        }
        let before = std::mem::replace(&mut self.offset, offset);
        if offset < before {
            self.rewind();
        } else {
            self.window_bytes =
                self.window_bytes.saturating_add(offset - before).min(window_bytes_max);
            self.sent(self.next_offset.max(offset), self.is_all_sent && offset < self.next_offset);
        }
        self.silent_heartbeats = 0;
        if offset > self.reached {
            self.reached = offset;
            self.stuck_heartbeats = 0;
        }
    }

    /// The chunks up to `end` are sent.
    pub fn sent(&mut self, end: u64, is_all: bool) {
        self.next_offset = end;
        self.is_all_sent = is_all;
        self.awaiting = is_all || end - self.offset > self.window_bytes;
    }

    /// The chunks in flight may be lost.
    fn rewind(&mut self) {
        self.window_bytes = 0;
        self.sent(self.offset, false);
    }

    fn heartbeat(&mut self) {
        self.stuck_heartbeats = self.stuck_heartbeats.saturating_add(1);
        self.unfitted_heartbeats = (self.unfitted_heartbeats + 1) % WINDOW_HEARTBEATS;
        if self.unfitted_heartbeats == 0 {
            self.window_bytes = self.window_bytes.min(self.offset.saturating_sub(self.fitted_at));
            self.fitted_at = self.offset;
        }
        self.silent_heartbeats += u32::from(std::mem::take(&mut self.is_heard));
        if self.silent_heartbeats == RESEND_HEARTBEATS {
            self.silent_heartbeats = 0;
            self.rewind();
        }
    }
}

#[derive(Debug)]
pub struct Progress {
    /// Figure 2: "index of the next log entry to send". Always above `match_index`.
    pub next_index: Index,
    /// Figure 2: "index of highest log entry known to be replicated".
    pub match_index: Index,
    pub pace: Pace,
    /// Answered since the last quorum check.
    pub is_active: bool,
    /// Ticks since it last answered, or since this leader began to send to it.
    pub silent_ticks: u32,
    /// It has answered this leader, and contact was not lost since.
    pub has_answered: bool,
    /// The newest read round it has answered.
    pub round: Round,
    /// The newest commit index that the leader has sent it.
    pub told_commit: Index,
    /// The next turn sends it a message even without entries: a heartbeat or a read round.
    pub owes_message: bool,
    /// Of the followers that have caught up, the one with the highest is the best successor.
    pub priority: u8,
    /// The voters that do not answer this follower, as it has reported on its present connection.
    pub unreached: Vec<super::NodeId>,
    /// The follower would skip syncs (`stretch.rs`), as it has said since contact was last lost.
    pub wants_stretch: bool,
}

impl Progress {
    pub fn new(next_index: Index) -> Self {
        Progress {
            next_index,
            match_index: 0,
            pace: Pace::Probe { awaiting: false },
            is_active: false,
            silent_ticks: 0,
            has_answered: false,
            round: 0,
            told_commit: 0,
            owes_message: true,
            priority: super::DEFAULT_PRIORITY,
            unreached: Vec::new(),
            wants_stretch: false,
        }
    }

    pub fn was_heard(&mut self) {
        self.is_active = true;
        self.silent_ticks = 0;
        self.has_answered = true;
        if let Pace::Snapshot(transfer) = &mut self.pace {
            transfer.is_heard = true;
        }
    }

    /// Whether the follower accepts entries, and has answered since the heartbeat before the last.
    pub fn keeps_up(&self, config: &RaftConfig) -> bool {
        matches!(self.pace, Pace::Replicate { .. })
            && self.silent_ticks <= 2 * config.heartbeat_ticks
    }

    /// Whether the follower lacks entries of a log that ends at `last_index`, and may be sent some now.
    pub fn may_send_entries(&self, last_index: Index, config: &RaftConfig) -> bool {
        let (messages_max, bytes_max) = (config.inflight_messages_max, config.inflight_bytes_max);
        if self.next_index > last_index {
            return false;
        }
        match &self.pace {
            Pace::Probe { awaiting } => !awaiting,
            Pace::Replicate { window, window_bytes } => {
                window.len() < messages_max && *window_bytes < bytes_max
            }
            Pace::Snapshot(_) => false,
        }
    }

    /// One message with these entries was sent. There may be none.
    pub fn sent_all(&mut self, entries: &[Entry]) {
        if let Some(last) = entries.last() {
            self.sent(last.index, entries.iter().map(Entry::cost_bytes).sum());
        }
    }

    /// One message of `bytes` with the entries up to `last` was sent.
    fn sent(&mut self, last: Index, bytes: usize) {
        match &mut self.pace {
            Pace::Probe { awaiting } => *awaiting = true,
            Pace::Replicate { window, window_bytes } => {
                window.push_back((last, bytes));
                *window_bytes += bytes;
                self.next_index = last + 1;
            }
            Pace::Snapshot(_) => unreachable!("no entries are sent beside a snapshot"),
        }
    }

    /// The follower's disk holds the leader's log up to `match_index`. Returns whether that is news.
    pub fn accepted(&mut self, match_index: Index) -> bool {
        let advanced = match_index > self.match_index;
        self.match_index = self.match_index.max(match_index);
        self.next_index = self.next_index.max(match_index + 1);
        match &mut self.pace {
            Pace::Probe { .. } | Pace::Snapshot(_) => {
                self.next_index = self.match_index + 1;
                self.pace = Pace::Replicate { window: VecDeque::new(), window_bytes: 0 };
            }
            Pace::Replicate { window, window_bytes } => {
                while window.front().is_some_and(|(last, _)| *last <= match_index) {
                    let (_, bytes) = window.pop_front().expect("the window has a front");
                    *window_bytes -= bytes;
                }
            }
        }
        advanced
    }

    /// Whether the rejection of a message at `prev_log_index` is still relevant. It is late if that
    /// index matches by now, or if the leader now asks about another one.
    pub fn rejection_is_current(&self, prev_log_index: Index) -> bool {
        match self.pace {
            Pace::Probe { .. } => prev_log_index == self.next_index - 1,
            Pace::Replicate { .. } => prev_log_index > self.match_index,
            Pace::Snapshot(_) => false,
        }
    }

    /// Whether a rejection contradicts what the follower has acknowledged. A late one, sent before the
    /// acknowledgement, does not count.
    pub fn is_contradicted(&self, prev_log_index: Index, hint_index: Index) -> bool {
        match self.pace {
            Pace::Probe { .. } => {
                prev_log_index == self.next_index - 1 && prev_log_index <= self.match_index
            }
            Pace::Snapshot(_) => hint_index < self.match_index,
            Pace::Replicate { .. } => false,
        }
    }

    /// Goes on from the last place where the logs can still agree.
    pub fn rejected(&mut self, next_index: Index) {
        self.next_index = next_index.max(self.match_index + 1);
        self.pace = Pace::Probe { awaiting: false };
    }

    /// Messages in flight may be lost, and so may new ones. Only heartbeats ask, until the follower
    /// answers.
    pub fn lost_contact(&mut self) {
        self.has_answered = false;
        self.wants_stretch = false;
        if let Pace::Snapshot(transfer) = &mut self.pace {
            transfer.awaiting = true;
            return;
        }
        // A probe goes on from where it was: nothing before it was assumed to have arrived.
        if let Pace::Replicate { .. } = self.pace {
            self.next_index = self.match_index + 1;
        }
        self.pace = Pace::Probe { awaiting: true };
    }

    /// The follower can be reached again. The next turn asks it at once, with entries if it lacks some.
    pub fn found_contact(&mut self) {
        self.lost_contact();
        match &mut self.pace {
            Pace::Snapshot(transfer) => transfer.rewind(),
            pace => *pace = Pace::Probe { awaiting: false },
        }
        self.owes_message = true;
    }

    /// Whether the leader should send the next chunk of a snapshot now.
    pub fn owes_chunk(&self) -> bool {
        matches!(&self.pace, Pace::Snapshot(transfer) if !transfer.awaiting)
    }

    /// It gets a message if it was not told yet that so much is committed.
    pub fn owe_commit(&mut self, commit_index: Index) {
        self.owes_message |= self.told_commit < commit_index;
    }

    /// A heartbeat is due.
    pub fn heartbeat(&mut self) {
        self.owes_message = true;
        if let Pace::Snapshot(transfer) = &mut self.pace {
            transfer.heartbeat();
        }
    }

    /// The follower has lost entries that it had acknowledged, and needs the log from `next_index` on.
    pub fn lost_entries(&mut self, next_index: Index) {
        self.match_index = self.match_index.min(next_index - 1);
        if !matches!(self.pace, Pace::Snapshot(_)) {
            self.rejected(next_index);
        }
    }

    /// The log no longer has the entries that the follower needs.
    pub fn needs_snapshot(&mut self, position: Position) {
        if !matches!(self.pace, Pace::Snapshot(_)) {
            self.pace = Pace::Snapshot(Transfer::new(position));
        }
    }
}
