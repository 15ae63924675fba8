//! Short reads among the pipelined writes of a follower's client.
//!
//! A follower forwards writes, and reads its own state. To keep their order, each has to wait for the
//! other kind, so a client that alternates would get one command per commit. Such a read becomes a
//! transaction of one step instead. It follows the writes to the leader, and the log keeps the order.

use super::RedisHandler;
use super::pending::Pending;
use super::transactions::step_of;
use crate::kv::{Answer, Failure, FailureCode, Outcome, Request, StepBuffer, Store, WatchedBuffer};
use crate::node::RequestKind;
use crate::protocol::redis::resp::Version;
use crate::protocol::redis::{self, Action, Call, Flag, Format};
use crate::server::admission::Step;
use crate::server::handlers::context::Context;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// After so many since its last write, a client waits once, and its reads need no entries again.
pub(super) const LOGGED_READS_MAX: u8 = 128;
/// Every node makes the reply, and the leader sends it. So a read waits as before if this node has a
/// longer value, or if the client's unanswered requests, which may store one, have more bytes.
const LOGGED_VALUE_BYTES_MAX: usize = 4 * 1024;
const LOGGED_AWAITED_BYTES_MAX: usize = 256 * 1024;

/// A read in the log, until it has its answer.
#[derive(Debug)]
pub struct LoggedRead {
    format: Format,
    /// The hash of its arguments, if its reply is a value.
    value: Option<u64>,
}

/// The length of the value that a command would read here. `None`: its reply may be long.
fn value_bytes(store: Option<&Store>, call: &Call<'_>) -> Option<usize> {
    let field = |key, field| store?.collections().get(key)?.field(field).map(<[u8]>::len);
    match call.args {
        _ if !call.row.has(Flag::OneValue) => None,
        [key] => Some(store.and_then(|store| store.value_bytes(key)).unwrap_or(0)),
        [key, name] => Some(field(key, name).unwrap_or(0)),
        _ => None,
    }
}

/// Whether the reply is a number or a word, whatever the key holds.
fn has_short_reply(call: &Call<'_>) -> bool {
    call.row.has(Flag::ShortReply) && call.keys().count() == 1
}

impl RedisHandler {
    /// For a command that would wait for earlier writes, if it is such a read: the transaction, and
    /// [`LoggedRead::value`].
    pub(super) fn logged_read(
        &self,
        context: &Context<'_>,
        call: &Call<'_>,
        action: &Action,
    ) -> Option<(Request, Option<u64>)> {
        let (node, Action::Store { request, .. }) = (&*context.node, action) else { return None };
        let is_possible = self.loggable_reads > 0
            && !node.raft().is_leader()
            && node.has_collections_level()
            && !self.sequence.must_wait(RequestKind::Write, None)
            && self.awaited_bytes <= LOGGED_AWAITED_BYTES_MAX
            && !self.info.read_only
            && !self.info.is_tracked()
            && context.config.limits.check(request).is_ok();
        if !is_possible {
            return None;
        }
        let value = match value_bytes(node.machine().store().database(self.info.db), call) {
            None if has_short_reply(call) => None,
            Some(..=LOGGED_VALUE_BYTES_MAX) => {
                Some(call.args.iter().fold(0, |seed, word| xxh3_64_with_seed(word, seed)))
            }
            _ => return None,
        };
        // The value may have grown without this node's knowledge. Then at least it is sent only once.
        let reads_it =
            |it: &Pending| matches!(it, Pending::LoggedRead(read) if read.value == value);
        if value.is_some() && self.slots.pending().any(reads_it) {
            return None;
        }
        let mut steps = StepBuffer::default();
        steps.push(&step_of(request)?);
        let limits = &node.cluster_limits().limits;
        Some((redis::transaction(&WatchedBuffer::default(), &steps, limits), value))
    }

    /// `action` is the read for which [`RedisHandler::logged_read`] has returned the rest.
    pub(super) fn submit_logged_read(
        &mut self,
        context: &mut Context<'_>,
        action: Action,
        (transaction, value): (Request, Option<u64>),
    ) -> Step {
        let Action::Store { request, format } = action else {
            unreachable!("only a request to the store is logged")
        };
        let format = format.for_step_of(&request);
        self.loggable_reads -= 1;
        let pending = Pending::LoggedRead(Box::new(LoggedRead { format, value }));
        self.submit(context, pending, RequestKind::Write, transaction);
        Ok(())
    }
}

impl LoggedRead {
    /// It changes nothing, so no outcome of it is unknown.
    pub fn put_reply(&self, answer: &Answer, version: Version, out: &mut Vec<u8>) {
        let (code, why) = match answer {
            Answer::Written { outcome: Outcome::Transaction(Some(steps)), .. }
                if steps.len() == 1 =>
            {
                return self.format.put_step(&steps[0], version, out);
            }
            Answer::Failed(failure) if !failure.code.outcome_is_unknown() => {
                return self.format.put_answer(answer, version, out);
            }
            Answer::Failed(_) => (FailureCode::NoLeader, "the leader has not answered"),
            _ => (FailureCode::Overloaded, "the value has become too long for this pipeline"),
        };
        let message = format!("{why}; nothing was read, try again");
        let failed = Answer::Failed(Failure { code, message, leader: None });
        self.format.put_answer(&failed, version, out);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::protocol::redis::Shape;

    #[test]
    fn a_read_whose_entry_may_be_lost_is_not_done() {
        for (code, word) in [
            (FailureCode::OutcomeUnknown, "-CLUSTERDOWN "),
            (FailureCode::TimedOut, "-CLUSTERDOWN "),
            (FailureCode::Overloaded, "-TRYAGAIN "),
        ] {
            let failed = Answer::Failed(Failure { code, message: String::new(), leader: None });
            let mut reply = Vec::new();
            let read = LoggedRead { format: Shape::First.into(), value: None };
            read.put_reply(&failed, Version::Resp2, &mut reply);
            assert!(reply.starts_with(word.as_bytes()), "{code:?}");
        }
    }
}
