//! Scripts at a follower whose leader speaks a version below 5, and so cannot run them. This is needed
//! only while a cluster is being upgraded.
//!
//! The follower works in rounds. It catches up with the leader, runs the scripts that were waiting by
//! then, and forwards the effects of each as a transaction that watches all its keys. If another client
//! has changed one of them, the script runs again in the next round. Of the scripts with a key in
//! common, only the oldest takes part in a round, so they alternate.

use super::{
    Awaited, InFlight, Job, Messages, ReplyForm, RunnerContext, ScriptRunner, attempt_id, finish,
};
use crate::host;
use crate::kv::{Answer, Key, Request};
use crate::node::{Node, Routing, Ticket};
use crate::raft::Index;
use std::collections::BTreeSet;
use std::time::Instant;

/// No client has this number.
const RUNNER: u64 = u64::MAX;

/// A read of no keys, whose answer says how much this node has to apply.
#[derive(Debug, Clone, Copy)]
pub(super) struct CatchUp {
    ticket: Ticket,
    /// It counts for the scripts that had arrived by then.
    asked_at: Instant,
    index: Option<Index>,
}

impl CatchUp {
    fn is_done(&self, node: &Node) -> bool {
        node.has_state()
            && !node.machine().is_applying()
            && self.index.is_some_and(|index| index <= node.machine().applied())
    }
}

impl ScriptRunner {
    pub(super) fn has_work_under_older_leader(&self, node: &Node) -> bool {
        self.catch_up.map_or(self.in_flight.is_empty(), |catch_up| catch_up.is_done(node))
    }

    pub(super) fn run_under_older_leader(
        &mut self,
        context: &mut RunnerContext<'_>,
        published: &mut Messages,
    ) {
        if !self.has_work_under_older_leader(context.node) {
            return;
        }
        let Some(CatchUp { asked_at, .. }) = self.catch_up.take() else {
            let (ticket, read) = (self.next_ticket(), Request::barrier());
            self.catch_up = Some(CatchUp { ticket, asked_at: host::now(), index: None });
            context.node.request(ticket, read, Routing::Forward { client: RUNNER, after: 0 });
            return;
        };
        let (mut written, mut has_time) = (BTreeSet::new(), true);
        for job in std::mem::take(&mut self.queue) {
            if job.request.peer().is_some() {
                // It came while this node led.
                context.node.reroute_script(job.request);
            } else if has_time && job.arrived <= asked_at && !job.uses_any(&written) {
                published.extend(self.run_at_follower(job, &mut written, context));
                has_time = self.has_capacity() && host::now() < context.until;
            } else {
                self.queue.push_back(job);
            }
        }
    }

    /// `written`: the keys that the scripts of this round write.
    fn run_at_follower(
        &mut self,
        job: Job,
        written: &mut BTreeSet<Key>,
        context: &mut RunnerContext<'_>,
    ) -> Messages {
        let bytes = job.request.call.clone();
        let Some((mut job, call, attempt)) = self.begin(job, &bytes, context) else {
            return Vec::new();
        };
        let node = &mut *context.node;
        if !attempt.needs_entry(&call) {
            return finish(node, job, attempt.end, None);
        }
        job.keys = attempt.effects.seen.iter().map(|seen| seen.key.clone()).collect();
        if job.uses_any(written) {
            self.queue.push_back(job);
            return Vec::new();
        }
        written.extend(attempt.effects.written.iter().map(|(_, key, _)| key.clone()));
        let ticket = self.next_ticket();
        let id = attempt_id(node, ticket);
        let command = attempt.command(&call, id, |_| true, node);
        node.request(ticket, Request::Write { command }, job.request.routing());
        let (awaits, form) = (Awaited::Entry(call.request.map(|_| id)), ReplyForm::of(&call));
        let bytes = attempt.bytes();
        self.add_in_flight(ticket, InFlight { job, bytes, end: attempt.end, form, awaits });
        Vec::new()
    }

    /// Takes the answer to the read of a [`CatchUp`], and ignores those that nobody waits for.
    pub(super) fn caught_up(&mut self, ticket: Ticket, answer: Answer, node: &mut Node) {
        let Some(catch_up) = self.catch_up.take_if(|asked| asked.ticket == ticket) else { return };
        match answer {
            Answer::Found { index, .. } => {
                self.catch_up = Some(CatchUp { index: Some(index), ..catch_up });
            }
            answer => {
                self.queue
                    .drain(..)
                    .for_each(|job| node.answer_script(job.request, answer.clone()));
            }
        }
    }
}

impl Job {
    fn uses_any(&self, keys: &BTreeSet<Key>) -> bool {
        self.keys.iter().any(|key| keys.contains(key))
    }
}
