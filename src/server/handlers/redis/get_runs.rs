//! Pipelined `GET`s at the leader as one read.
//!
//! The leader reads a value when its request arrives, and sends it once it has proved that it still led
//! then. Consecutive `GET`s of a connection can share that proof, and one buffer for their replies. That
//! saves most of what a node does for each request.

use super::RedisHandler;
use super::clients::CommandName;
use super::pending::Pending;
use crate::kv::{Answer, Failure, FailureCode, Request};
use crate::node::RequestKind;
use crate::protocol::redis::resp::{leading_gets, put_bulk, put_null};
use crate::protocol::redis::{self, Reply, Row};
use crate::raft::Index;
use crate::server::handlers::context::Context;

/// A run ends after so many commands, or bytes of replies, so that other connections get their share.
const RUN_GETS_MAX: usize = 64;
const RUN_BYTES_MAX: usize = 16 * 1024;
/// What a reply takes besides its value, at most.
const BULK_BYTES: usize = 32;

const GET: &Row = redis::find(b"get").expect("the table has it");

/// The replies of a run, until the leader has proved that it may send them.
#[derive(Debug)]
pub struct GetRun {
    replies: Vec<u8>,
    count: usize,
    /// They are those of the state after this entry.
    index: Index,
}

impl GetRun {
    pub fn bytes(&self) -> usize {
        self.replies.capacity()
    }

    pub fn into_replies(self, answer: &Answer, form: Reply) -> Vec<u8> {
        let mut error = Vec::new();
        match answer {
            Answer::Found { index, .. } if *index == self.index => return self.replies,
            Answer::Failed(_) => redis::answer_to_resp(answer, form, &mut error),
            _ => {
                let message = "the leader has changed; nothing was read, try again".to_owned();
                let failure = Failure { code: FailureCode::NotLeader, message, leader: None };
                redis::answer_to_resp(&Answer::Failed(failure), form, &mut error);
            }
        }
        error.repeat(self.count)
    }
}

impl RedisHandler {
    /// Whether a `GET` of this connection is only a read of the present state, and a reply.
    fn reads_plainly(&mut self, context: &Context<'_>) -> bool {
        let (node, info) = (&*context.node, &mut self.info);
        info.is_plain()
            && info.login.is_unrestricted(node.machine().users())
            && node.reads_at_once(self.sequence.last_write())
            && !self.sequence.must_wait(RequestKind::Read, node.term_in_charge())
            && !self.collected.is_queueing()
            && self.context().is_none()
            && !context.admission.is_late()
            && !context.shared.redis.oversight.sees_reads()
    }

    /// Takes the `GET`s at the front of the inbox, if there are several. Returns whether it has.
    #[inline]
    pub(super) fn take_gets(&mut self, context: &mut Context<'_>) -> bool {
        leading_gets(context.unread).nth(1).is_some()
            && self.reads_plainly(context)
            && self.take_run(context)
    }

    fn take_run(&mut self, context: &mut Context<'_>) -> bool {
        let (store, index) = (context.node.machine().store(), context.node.machine().applied());
        let (mut values, mut count) = ([None; RUN_GETS_MAX], 0);
        let (mut bytes, mut unread, now_ms) = (0, context.unread, context.node.now_ms());
        for (key, rest) in leading_gets(unread).take(RUN_GETS_MAX) {
            let item = store.item(key);
            let value = item.map(|item| &*item.value);
            let with_it = bytes + BULK_BYTES + value.map_or(0, <[u8]>::len);
            // A command that fails, or that has to wait for the removal of its key, goes the usual way.
            let fails = value.is_none() && store.collection(key).is_some();
            if fails
                || item.is_some_and(|item| item.stay.is_over(now_ms))
                || with_it > RUN_BYTES_MAX
                || context.config.limits.check_key(key.len()).is_err()
            {
                break;
            }
            (values[count], bytes, unread) = (value, with_it, rest);
            count += 1;
        }
        if count == 0 {
            return false;
        }
        let (mut replies, version) = (Vec::with_capacity(bytes), self.version());
        for value in &values[..count] {
            match value {
                Some(value) => put_bulk(&mut replies, value),
                None => put_null(&mut replies, version),
            }
        }
        let hits = values.iter().flatten().count();
        context.shared.counts.read_run(count as u64, hits as u64);
        context.shared.counts.commands.of(GET).calls += count as u64;
        self.command = Some(GET);
        let first = leading_gets(context.unread).next().map_or(&[][..], |(key, _)| key);
        context.consume(context.unread.len() - unread.len());
        self.info.note_command(CommandName::new(Some(GET), &[]), context.now);
        let (slot, run) = (self.slots.next_id(), GetRun { replies, count, index });
        self.submit(context, Pending::Gets(run), RequestKind::Read, Request::barrier());
        // `SLOWLOG` shows a slow run as its first command.
        self.time_command(context, &GET.call(&[b"GET", first]), slot);
        true
    }
}
