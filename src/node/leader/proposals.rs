//! Turns a checked write into an entry of the log.

use super::fences::Retry;
use super::queue::source_of;
use super::scripts::ScriptRequest;
use crate::answers::overloaded;
use crate::checks::Checked;
use crate::{Node, Origin, PendingWrite, Routing, TermTag};
use raftkv_kv::{Answer, Command, ENTRY_WORK_MAX, Envelope, Executed, Request, Seen, Stamp};
use raftkv_raft::{Bytes, NodeId, Payload, ProposeError};

/// Who learns the outcome of an entry from the log if this leader cannot answer
/// (`pipeline/recovery.rs`).
#[derive(Debug, Clone, Copy)]
pub(super) enum Caller<'a> {
    Untraced,
    Own {
        client: u64,
        script: Option<&'a ScriptRequest>,
    },
    /// `reply`: see [`Envelope::reply`].
    Peer {
        node: NodeId,
        id: u64,
        term: TermTag,
        reply: &'a [u8],
    },
}

impl Caller<'_> {
    #[inline]
    pub fn of(origin: Origin, routing: Routing) -> Self {
        match (origin, routing) {
            (Origin::Peer { node, id, term: Some(term), .. }, _) => {
                Caller::Peer { node, id, term, reply: &[] }
            }
            (Origin::Client { .. }, Routing::Forward { client, .. }) => {
                Caller::Own { client, script: None }
            }
            _ => Caller::Untraced,
        }
    }
}

impl Node {
    /// At the leader: proposes a write, after the removal of the due keys that it would meet.
    #[inline]
    pub(crate) fn take_write(
        &mut self,
        origin: Origin,
        request: Request,
        routing: Routing,
        checked: &Checked,
    ) {
        let request = if checked.has_holder { self.with_marks(request) } else { request };
        let removed = self.due_keys_of(&request).map(|due| self.remove_due(due));
        match (removed, request) {
            (Some(Err(error)), _) => self.fail_proposal(origin, error),
            (_, Request::Write { command }) => {
                self.note_next_write(source_of(origin, routing), checked);
                self.propose(origin, command, checked, Caller::of(origin, routing));
            }
            (_, _) => unreachable!("it is a write"),
        }
    }

    pub(super) fn propose(
        &mut self,
        origin: Origin,
        command: Bytes,
        checked: &Checked,
        caller: Caller<'_>,
    ) {
        // A retry of a write that is already applied needs no second entry. The check at apply stays.
        if let Some(id) = checked.id
            && let Seen::Before(executed) = self.machine.sessions().seen(id)
        {
            return self.answer_written(origin, executed);
        }
        if raftkv_kv::undo::Undo::of(&command).is_some_and(|undo| self.is_overtaken(&undo)) {
            let (index, outcome) = (self.machine.applied(), raftkv_kv::Outcome::Swapped(false));
            return self.answer_written(origin, Executed { index, outcome });
        }
        let allowance_bytes = match self.allowance_for(checked) {
            Some(usual) if checked.builds => Some(self.allowance_for_builder(usual, &command)),
            usual => usual,
        };
        let stamp = Stamp { now_ms: self.now_ms(), allowance_bytes };
        if let Caller::Peer { node, id, term, .. } = caller
            && !self.may_append_for(node, id, term)
        {
            return self.fail_not_leader(origin);
        }
        self.append_write(origin, command, checked, caller, stamp);
    }

    /// Proposes a write that nothing refuses any more.
    #[inline]
    pub(super) fn append_write(
        &mut self,
        origin: Origin,
        mut command: Bytes,
        checked: &Checked,
        caller: Caller<'_>,
        stamp: Stamp,
    ) {
        let length = command.len();
        self.seal(&mut command, stamp, origin, &caller);
        let retry = match caller {
            Caller::Own { client, script } => {
                let command = script.map_or_else(|| command.suffix(length), |it| it.call.clone());
                Some(Retry { client, command, script: script.map(ScriptRequest::caller) })
            }
            Caller::Peer { .. } | Caller::Untraced => None,
        };
        let bytes = command.len();
        match self.raft.propose(Payload::Command(command)) {
            Ok(position) => {
                self.note_entry(position.index, bytes);
                let (term, work) = (position.term, checked.needs.work.min(ENTRY_WORK_MAX));
                let growth_bytes = checked.growth_bytes;
                let write = PendingWrite { term, origin, work, growth_bytes, retry };
                self.writes.insert(position.index, write);
                self.writes.index_debt.add(position.index, checked);
                if let Some(earliest_expiry_ms) = checked.earliest_expiry_ms {
                    self.note_times(position.index, stamp.now_ms, earliest_expiry_ms);
                }
                self.tally.proposals += 1;
                self.serve_pops_behind(position.index);
            }
            Err(error) => self.fail_proposal(origin, error),
        }
    }

    /// Gives a command its stamp, and an envelope if it needs one.
    #[inline]
    fn seal(&mut self, command: &mut Bytes, stamp: Stamp, origin: Origin, caller: &Caller<'_>) {
        // A peer finds an untraced write in the log by its bytes, so that one gets no date.
        let takes_date =
            matches!(caller, Caller::Peer { .. }) || matches!(origin, Origin::Client { .. });
        let date_ms =
            if takes_date { self.archiving.date_for(command, stamp.now_ms) } else { None };
        let envelope = match *caller {
            Caller::Peer { node, id, reply, .. } => Envelope { node, id, reply, command },
            _ if date_ms.is_some() => Envelope::anonymous(command),
            _ => return Command::stamp(command, stamp.encode()),
        };
        *command = envelope.seal_dated(stamp.encode(), date_ms);
    }

    pub(crate) fn fail_proposal(&mut self, origin: Origin, error: ProposeError) {
        match error {
            ProposeError::NotLeader | ProposeError::HandingOver => self.fail_not_leader(origin),
            ProposeError::Overloaded => {
                let limit = self.config.raft.uncommitted_bytes_max;
                let what = format!("{limit} bytes of writes are not yet committed");
                self.answer(origin, Answer::Failed(overloaded(what)));
            }
        }
    }
}
