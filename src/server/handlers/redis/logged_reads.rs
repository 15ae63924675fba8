//! Short reads among the pipelined writes of a follower's client.
//!
//! A follower forwards writes, and reads its own state. To keep their order, each has to wait for the
//! other kind, so a client that alternates would get one command per commit. Such a read becomes a
//! transaction of one step instead. It follows the writes to the leader, and the log keeps the order.

use super::RedisHandler;
use super::transactions::step_of;
use crate::kv::{Answer, Failure, FailureCode, Outcome, Request, StepBuffer, WatchedBuffer};
use crate::node::RequestKind;
use crate::protocol::redis::resp::Version;
use crate::protocol::redis::{self, Action, Call, Flag, Format, Reply, Shape};
use crate::server::admission::Step;
use crate::server::handlers::context::Context;
use crate::server::handlers::requests::ReplyTo;

/// After so many since its last write, a client waits once, and its reads need no entries again.
pub(super) const LOGGED_READS_MAX: u8 = 128;
/// A read with more arguments may have a long reply, which every node would have to make.
const LOGGED_ARGUMENTS_MAX: usize = 4;

impl RedisHandler {
    /// The transaction for a command that would wait for earlier writes, if it is such a read.
    pub(super) fn logged_read(
        &self,
        context: &Context<'_>,
        call: &Call<'_>,
        action: &Action,
    ) -> Option<Request> {
        let (node, Action::Store { request, .. }) = (&*context.node, action) else { return None };
        let is_suited = RequestKind::of(request) == RequestKind::Read
            && call.row.has(Flag::Fast)
            && call.args.len() <= LOGGED_ARGUMENTS_MAX
            && self.loggable_reads > 0
            && !self.sequence.must_wait(RequestKind::Write, None)
            && !self.info.read_only
            && !self.info.is_tracked()
            && !node.raft().is_leader()
            && node.has_collections_level()
            && context.config.limits.check(request).is_ok();
        let mut steps = StepBuffer::default();
        steps.push(&step_of(Some(request).filter(|_| is_suited)?)?);
        Some(redis::transaction(&WatchedBuffer::default(), &steps, &node.cluster_limits().limits))
    }

    /// `action` is the read for which [`RedisHandler::logged_read`] has made this transaction.
    pub(super) fn submit_logged_read(
        &mut self,
        context: &mut Context<'_>,
        action: Action,
        transaction: Request,
    ) -> Step {
        let format = match action {
            // As a step, `GET` reads a list of one value.
            Action::Store { request: Request::Get { .. }, format: Format::Shape(_) } => {
                Shape::First.into()
            }
            Action::Store { format, .. } => format,
            _ => unreachable!("only a request to the store is logged"),
        };
        self.loggable_reads -= 1;
        let (slot, reply) =
            (self.next_slot(), Reply { version: self.version(), ..Reply::default() });
        self.collected.unwrap_with(slot, format);
        self.recount();
        self.submit(context, ReplyTo::Slot(slot, reply), RequestKind::Write, transaction);
        Ok(())
    }
}

/// Appends the reply to a logged read. It changes nothing, so no outcome of it is unknown.
pub(super) fn put_logged_read(
    format: &Format,
    answer: &Answer,
    version: Version,
    out: &mut Vec<u8>,
) {
    match answer {
        Answer::Written { outcome: Outcome::Transaction(Some(steps)), .. } if steps.len() == 1 => {
            format.put_step(&steps[0], version, out);
        }
        Answer::Failed(failure) if !failure.code.outcome_is_unknown() => {
            format.put_answer(answer, version, out);
        }
        _ => {
            let message = "the leader has not answered; nothing was read, try again".to_owned();
            let failure = Failure { code: FailureCode::NoLeader, message, leader: None };
            format.put_answer(&Answer::Failed(failure), version, out);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_read_whose_entry_may_be_lost_is_not_done() {
        for (code, word) in [
            (FailureCode::OutcomeUnknown, "-CLUSTERDOWN "),
            (FailureCode::TimedOut, "-CLUSTERDOWN "),
            (FailureCode::Overloaded, "-TRYAGAIN "),
        ] {
            let failed = Answer::Failed(Failure { code, message: String::new(), leader: None });
            let mut reply = Vec::new();
            put_logged_read(&Shape::First.into(), &failed, Version::Resp2, &mut reply);
            assert!(reply.starts_with(word.as_bytes()), "{code:?}");
        }
    }
}
