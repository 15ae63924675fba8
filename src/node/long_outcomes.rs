//! Outcomes of Redis's commands that are too long for a frame between nodes, such as that of `LPOP` with
//! a large count. The leader only says that the write is done. The client's node applies the same entry,
//! and so it makes the same outcome itself. The long reply of a script is in that entry.

use crate::kv::{
    Answer, COLLECTIONS_LEVEL, Command, Envelope, Executed, FeatureLevel, Outcome, Refusal, Request,
};
use crate::node::Feature;
use crate::raft::{Index, Payload};

/// The longest such outcome that a leader sends, in bytes.
pub(crate) const FORWARDED_OUTCOME_BYTES_MAX: usize = 1024 * 1024;

/// Whether the leader keeps the outcome of this command to itself.
#[inline]
pub(in crate::node) fn is_long(command: &[u8], outcome: &Outcome) -> bool {
    outcome.value_bytes() > FORWARDED_OUTCOME_BYTES_MAX
        && Command::level(command) >= COLLECTIONS_LEVEL
}

/// Like `is_long`. From level 10 on, it includes the old values of a typed write whose entry the
/// client's node can recognise.
#[inline]
pub(in crate::node) fn is_left_out(
    payload: &Payload,
    outcome: &Outcome,
    level: FeatureLevel,
) -> bool {
    let is_traced = || matches!(payload, Payload::Command(bytes) if Envelope::of(bytes).is_some());
    outcome.value_bytes() > FORWARDED_OUTCOME_BYTES_MAX
        && (is_long(Envelope::command_in(payload), outcome)
            || (Feature::LoggedReplies.is_in(level) && outcome.as_reply().is_none() && is_traced()))
}

/// How much of an answer with this length the leader sends.
pub(super) fn sent_bytes(request: &Request, answer_bytes: usize) -> usize {
    let is_left_out = answer_bytes > FORWARDED_OUTCOME_BYTES_MAX
        && matches!(request, Request::Write { command } if Command::level(command) >= COLLECTIONS_LEVEL);
    if is_left_out { 0 } else { answer_bytes }
}

/// What the leader sends instead. It is also true if the client's node never applies the entry.
pub(crate) const LEFT_OUT: Outcome = Outcome::Refused(Refusal::AnswerForgotten);

/// Those that this node has made, and that a forwarded request may still ask for.
#[derive(Debug, Default)]
pub(in crate::node) struct LongOutcomes {
    /// Each with the id of the newest forwarded request that had the same command.
    kept: Vec<(u64, Executed)>,
}

impl LongOutcomes {
    pub fn keep(&mut self, id: u64, executed: Executed) {
        self.kept.push((id, executed));
    }

    /// Puts the outcome that the leader has left out into its answer.
    pub fn complete(&mut self, answer: &mut Answer) {
        if let Answer::Written { outcome, index, .. } = answer
            && *outcome == LEFT_OUT
            && let Some(at) = self.position(*index)
        {
            *outcome = self.kept.swap_remove(at).1.outcome;
        }
    }

    fn position(&self, index: Index) -> Option<usize> {
        self.kept.iter().position(|(_, executed)| executed.index == index)
    }

    /// No request with a lower id is unanswered.
    pub fn forget_before(&mut self, oldest: u64) {
        self.kept.retain(|(id, _)| *id >= oldest);
    }
}
