//! Outcomes of Redis's commands that are too long for a frame between nodes, such as that of `LPOP` with
//! a large count. The leader only says that the write is done. The client's node applies the same entry,
//! and so it makes the same outcome itself. The long reply of a script is in that entry.

use raftkv_kv::{Command, Envelope, Outcome, Refusal, Request};
use raftkv_raft::Payload;

/// The longest such outcome that a leader sends, in bytes.
pub const FORWARDED_OUTCOME_BYTES_MAX: usize = 1024 * 1024;

/// Whether the leader keeps the outcome of this command to itself.
#[inline]
pub(crate) fn is_long(command: &[u8], outcome: &Outcome) -> bool {
    outcome.value_bytes() > FORWARDED_OUTCOME_BYTES_MAX && Command::needs_collections(command)
}

/// Like `is_long`, but it includes the old values of a typed write whose entry the client's node can
/// recognise.
#[inline]
pub(crate) fn is_left_out(payload: &Payload, outcome: &Outcome) -> bool {
    let is_traced = || matches!(payload, Payload::Command(bytes) if Envelope::of(bytes).is_some());
    outcome.value_bytes() > FORWARDED_OUTCOME_BYTES_MAX
        && (is_long(Envelope::command_in(payload), outcome)
            || (outcome.as_reply().is_none() && is_traced()))
}

/// How much of an answer with this length the leader sends.
pub(super) fn sent_bytes(request: &Request, answer_bytes: usize) -> usize {
    let is_left_out = answer_bytes > FORWARDED_OUTCOME_BYTES_MAX
        && matches!(request, Request::Write { command } if Command::needs_collections(command));
    if is_left_out { 0 } else { answer_bytes }
}

/// What the leader sends instead. It is also true if the client's node never applies the entry.
pub const LEFT_OUT: Outcome = Outcome::Refused(Refusal::AnswerForgotten);
