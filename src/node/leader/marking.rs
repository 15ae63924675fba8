//! The leader writes into the entry of a worker's pop which of its elements are jobs
//! (`kv/queues/libraries.rs`).

use crate::Node;
use raftkv_kv::redis::{Db, Invocation, RedisOp, Writing};
use raftkv_kv::rules::MARKED_JOBS;
use raftkv_kv::{Command, Holder, Marks, Request, marks_of_pop};

impl Node {
    /// Whether entries may have marks.
    pub fn marks_jobs(&self) -> bool {
        self.raft.membership().level >= MARKED_JOBS
    }

    pub(crate) fn marks_of(&self, db: Db, pop: &Invocation<'_>) -> Marks<'static> {
        let marks = self.marks_jobs().then(|| marks_of_pop(self.machine.store(), db, pop));
        marks.flatten().unwrap_or(Marks::NONE)
    }

    pub(super) fn with_marks(&self, request: Request) -> Request {
        let Some((db, pop, None)) = request.invocation() else { return request };
        let Some(holder) = pop.holder.filter(|it| Holder::is_of_connection(it)) else {
            return request;
        };
        let holder = Holder::marked(holder, self.marks_of(db, &pop));
        let op = RedisOp::to_write(db, Writing::Command(pop.held_by(&holder)));
        Request::Write { command: Command::Write { request: None, op }.to_bytes().into() }
    }
}
