//! A save that a client has asked for follows a read barrier. Without it, a node that lags or is cut off
//! would write a file that lacks acknowledged writes.

use crate::handlers::redis::held_pops::SETTLE_TICKET;
use raftkv_kv::{Answer, Grant, Request};
use raftkv_node::{Node, Routing, Ticket};
use raftkv_raft::Index;

/// No client's request has it.
pub(crate) const SAVE_TICKET: Ticket = SETTLE_TICKET - 2;
const ROUTING: Routing = Routing::Forward { client: u64::MAX - 4, after: 0 };

#[derive(Default)]
pub(crate) struct SaveBarrier {
    /// A client has asked for a save since the last barrier was sent.
    pub(super) is_needed: bool,
    is_in_flight: bool,
    /// The entry that the save has to include, or why that is unknown.
    result: Option<Result<Index, String>>,
}

impl SaveBarrier {
    /// `None`: the next save has to wait.
    pub(super) fn poll(&mut self, node: &mut Node) -> Option<Result<Index, String>> {
        if let Some(failed) = self.result.take_if(|it| it.is_err()) {
            return Some(failed);
        }
        if self.is_needed && !self.is_in_flight {
            self.is_needed = false;
            self.is_in_flight = true;
            node.request_as(
                Grant::UNCONDITIONAL.encode(),
                SAVE_TICKET,
                Request::barrier(),
                ROUTING,
            );
        }
        (!self.is_in_flight).then(|| self.result.take().unwrap_or(Ok(0)))
    }

    pub(crate) fn note_answer(&mut self, answer: &Answer) {
        self.is_in_flight = false;
        self.result = Some(match answer {
            Answer::Found { index, .. } => Ok(*index),
            Answer::Failed(failure) => Err(format!(
                "this node cannot tell whether it has every write ({})",
                failure.code.in_words()
            )),
            _ => Err("the leader has sent a wrong answer".to_owned()),
        });
    }
}
