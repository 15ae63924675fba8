//! Reads of this node's own state, after `READONLY` or as etcd's serializable reads, and keys that are
//! due.
//!
//! Only the leader removes a due key, and no read returns one. With a leader, a read that may meet one
//! asks for its removal. Without a leader that would fail, so the node first finds out whether the
//! answer really depends on what is due.

use super::commands::COMMAND_WORK_PER_TURN;
use crate::{DueKeys, Node};
use raftkv_kv::redis::{Db, Invocation, ReadOnly, Run};
use raftkv_kv::{Answer, Key, ReadOp, Request, Store, UsedKey};
use std::collections::BTreeSet;

impl Node {
    /// The due keys that the leader has to remove before this node may answer a read from its own
    /// state.
    pub fn due_keys_of_local_read(&self, request: &Request) -> Option<DueKeys> {
        let needs_removal = || self.present_leader().is_some() || self.depends_on_due(request);
        self.due_keys_of(request).filter(|_| needs_removal())
    }

    /// Searches that return only names go ahead, so that the keys can still be listed.
    fn depends_on_due(&self, request: &Request) -> bool {
        let db = match request {
            // `read_command_locally` finds that out.
            Request::Read(op) if op.command().is_some() => return false,
            Request::Read(ReadOp::Redis(read)) => read.db,
            _ => 0,
        };
        let now_ms = self.now_ms();
        let Some(store) = self.machine.store().database(db) else { return false };
        let mut depends = false;
        request.visit_keys(&mut |key| {
            depends |= match key {
                UsedKey::Named(name) => store.is_due_here(name, now_ms),
                UsedKey::Values(start, end) => store.may_have_due_in(start, end, now_ms),
                UsedKey::Any => false,
            };
        });
        depends
    }

    /// Executes the command of a request on this node's present state, which may be out of date. `None`:
    /// it needs more than one turn, its reply depends on what is due, or this node cannot read now.
    pub fn read_command_locally(
        &mut self,
        request: &Request,
        (db, invocation): (Db, Invocation<'_>),
    ) -> Option<Answer> {
        if !self.has_state() || self.machine.is_applying() {
            return None;
        }
        let (moment, bounds) = ((self.now_ms(), self.next_id()), self.capacity.bounds_of_read());
        let execute = |store: &Store| {
            let keyspace = &mut ReadOnly(Some(store));
            let mut run = Run::new((db, &invocation), moment, keyspace, bounds);
            (run.resume(keyspace, COMMAND_WORK_PER_TURN), run)
        };
        let (reply, run) = execute(self.machine.store());
        self.reads.add_search_steps(run.work());
        // The other fields of a hash with a due field give the same reply after its removal.
        if self.due_keys_of(request).is_some() {
            let later = self.machine.store().without_due(db, &names_in(request)?, moment.0)?;
            let (later_reply, later_run) = execute(&later);
            self.reads.add_search_steps(later_run.work());
            if later_reply != reply {
                return None;
            }
        }
        let reply = reply?;
        self.count_lookups(&run.traces);
        Some(self.replied(reply, self.machine.applied()))
    }
}

/// The keys that a request may use. `None`: it searches.
fn names_in(request: &Request) -> Option<Vec<Key>> {
    let mut names = Some(BTreeSet::new());
    request.visit_keys(&mut |key| match key {
        UsedKey::Named(name) => names.iter_mut().for_each(|it| it.extend([Key::from(name)])),
        UsedKey::Values(..) | UsedKey::Any => names = None,
    });
    names.map(Vec::from_iter)
}
