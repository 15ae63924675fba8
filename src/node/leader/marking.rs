//! The leader writes into the entry of a worker's pop which of its elements are jobs
//! (`kv/queues/libraries.rs`).

use crate::kv::redis::{Db, Invocation, RedisOp, Writing};
use crate::kv::rules::MARKED_JOBS;
use crate::kv::{Command, Holder, Marks, Request, marks_of_pop};
use crate::node::Node;

impl Node {
    /// Whether entries may have marks.
    pub(crate) fn marks_jobs(&self) -> bool {
        self.raft.membership().level >= MARKED_JOBS
    }

    pub(in crate::node) fn marks_of(&self, db: Db, pop: &Invocation<'_>) -> Marks<'static> {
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
