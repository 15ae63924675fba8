//! Persist, then speak: [`Raft::send`] decides for each message whether it may leave before a sync.
//!
//! A message either leaves *early*, in this turn, or waits until the next [`Ready`](super::Ready) is on
//! disk. That `Ready` has all that the node knew when it sent the message, so waiting is always safe.
//!
//! Two kinds of traffic do not pass here, because they arise only from what the disk has already:
//! notices (`notice.rs`), and the entries and snapshots that a leader reads back for a follower.

use super::{AppendOutcome, Index, Message, NodeId, Raft, Round, Term};

#[derive(Debug, Default)]
pub(super) struct Outbox {
    early: Vec<(NodeId, Message)>,
    after_sync: Vec<(NodeId, Message)>,
    /// The newest read round that this follower has answered early.
    answered: (Term, Round),
}

impl Outbox {
    #[inline]
    pub fn has_early(&self) -> bool {
        !self.early.is_empty()
    }

    #[inline]
    pub fn has_after_sync(&self) -> bool {
        !self.after_sync.is_empty()
    }

    #[inline]
    pub fn take_early(&mut self) -> Vec<(NodeId, Message)> {
        std::mem::take(&mut self.early)
    }

    #[inline]
    pub fn take_after_sync(&mut self) -> Vec<(NodeId, Message)> {
        std::mem::take(&mut self.after_sync)
    }
}

impl Raft {
    #[inline]
    pub(super) fn send(&mut self, to: NodeId, message: Message) {
        if self.may_leave_early(to, &message) {
            self.outbox.early.push((to, message));
        } else {
            self.outbox.after_sync.push((to, message));
        }
    }

    /// Whether the message stays true if the power fails before the next sync.
    #[inline]
    fn may_leave_early(&self, to: NodeId, message: &Message) -> bool {
        // A restart would return this node to the term on its disk. There it could acknowledge the
        // entries of an older leader, after it has helped a newer one.
        if message.term() != self.durable_hard_state().term {
            return false;
        }
        match *message {
            // A leader promises nothing about its own disk, which counts only after its sync (thesis
            // 10.2.1). But a node that is no voter would outlast a power cut of all voters, with
            // committed entries that they have lost.
            Message::AppendEntries { .. } => {
                !self.may_lose_commits() || self.membership().is_voter(to)
            }
            // The successor has the whole log. A leader must be able to leave a disk that hangs.
            Message::TimeoutNow { .. } => true,
            // The leader counts an acknowledgement as a copy on disk. If no sync is ahead, the others
            // of this turn leave as soon, and one write to the socket takes them all.
            Message::AppendReply { outcome: AppendOutcome::Accepted { match_index }, .. } => {
                match_index <= self.log.durable_index() && self.awaits_sync()
            }
            // A node that forgot its vote, for itself or another, could vote twice in a term (section
            // 5.2). A vote also rests on the log that the voter has compared.
            Message::RequestVote { .. } | Message::VoteReply { .. } => false,
            // These tell of a log or a snapshot that the disk may lack, and no read waits for them. A
            // node whose disk hangs should not encourage an election that needs its vote.
            Message::RequestPreVote { .. }
            | Message::PreVoteReply { .. }
            | Message::AppendReply { outcome: AppendOutcome::Rejected { .. }, .. }
            | Message::InstallSnapshot { .. }
            | Message::SnapshotReply { .. } => false,
        }
    }

    /// Whether this leader commits from memory (`stretch.rs`) beside a node that is no voter. Such a
    /// node is being added, or the sole member has just removed it.
    #[inline]
    fn may_lose_commits(&self) -> bool {
        (self.persistence.has_unsynced && !self.membership_is_committed())
            || (self.stretches.is_wanted() && self.other_members().next().is_none())
    }

    /// Whether a message that does not leave early waits for a sync. Entries within a stretch need none.
    #[inline]
    fn awaits_sync(&self) -> bool {
        self.is_persisting() || (self.log.has_unwritten() && !self.stretches.is_open())
    }

    /// The log matches the leader's up to `match_index`. A heartbeat or a new read round first gets an
    /// answer with the part that the disk has already, so that no read waits for a sync.
    pub(super) fn acknowledge(
        &mut self,
        leader: NodeId,
        round: Round,
        match_index: Index,
        is_heartbeat: bool,
    ) {
        let term = self.hard_state.term;
        let reply = |match_index| Message::AppendReply {
            term,
            round,
            outcome: AppendOutcome::Accepted { match_index },
        };
        if !self.awaits_sync() {
            return self.send(leader, reply(match_index));
        }
        let durable_index = match_index.min(self.log.durable_index());
        let is_awaited = is_heartbeat || (term, round) > self.outbox.answered;
        if is_awaited && self.may_leave_early(leader, &reply(durable_index)) {
            self.outbox.answered = (term, round).max(self.outbox.answered);
            self.send(leader, reply(durable_index));
            if durable_index == match_index {
                return;
            }
        }
        // A long sync must not gather a reply for every heartbeat.
        let whole = reply(match_index);
        self.outbox.after_sync.pop_if(|(to, earlier)| *to == leader && is_covered(earlier, &whole));
        self.send(leader, whole);
    }

    /// Drops all outgoing messages and the received chunks of snapshots, as a network might lose them.
    /// Used when a turn cannot be completed.
    pub fn drop_messages(&mut self) {
        self.snapshot_chunks.clear();
        self.outbox.early.clear();
        self.outbox.after_sync.clear();
        self.notices.clear();
    }
}

/// Whether the `later` acknowledgement says all that the `earlier` message does.
fn is_covered(earlier: &Message, later: &Message) -> bool {
    let said = |message: &Message| match *message {
        Message::AppendReply { term, round, outcome: AppendOutcome::Accepted { match_index } } => {
            Some((term, round, match_index))
        }
        _ => None,
    };
    said(earlier).zip(said(later)).is_some_and(|(a, b)| a.0 == b.0 && a.1 <= b.1 && a.2 <= b.2)
}
