//! Pipelined `GET`s and `HGET`s at the leader as one read.
//!
//! The leader reads a value when its request arrives, and sends it once it has proved that it still led
//! then. Consecutive `GET`s of a connection can share that proof, and one buffer for their replies. That
//! saves most of what a node does for each request.

use super::RedisHandler;
use super::clients::CommandName;
use super::pending::Pending;
use crate::kv::collections::Type;
use crate::kv::{Answer, Failure, FailureCode, Request, Store};
use crate::node::{Node, RequestKind};
use crate::protocol::redis::resp::{PlainGet, leading_gets, put_bulk, put_null};
use crate::protocol::redis::{self, Reply, Row};
use crate::raft::Index;
use crate::server::handlers::context::Context;

/// A run ends after so many commands, or bytes of replies, so that other connections get their share.
const RUN_GETS_MAX: usize = 64;
const RUN_BYTES_MAX: usize = 16 * 1024;
/// What a reply takes besides its value, at most.
const BULK_BYTES: usize = 32;

const GET: &Row = redis::find(b"get").expect("the table has it");
const HGET: &Row = redis::find(b"hget").expect("the table has it");

/// The replies of a run, until the leader has proved that it may send them.
#[derive(Debug)]
pub struct GetRun {
    replies: Vec<u8>,
    /// As they were received, in case they have to be read again.
    commands: Box<[u8]>,
    /// The replies are those of the state after this entry.
    index: Index,
}

impl GetRun {
    pub fn bytes(&self) -> usize {
        self.replies.capacity() + self.commands.len()
    }

    pub fn into_replies(self, answer: &Answer, form: Reply, node: &Node) -> Vec<u8> {
        match answer {
            Answer::Found { index, .. } if *index == self.index => self.replies,
            _ => self.read_again(answer, form, node),
        }
    }

    /// The leader was deposed, and has repeated the barrier. Its answer names the state to read now.
    #[cold]
    fn read_again(&self, answer: &Answer, form: Reply, node: &Node) -> Vec<u8> {
        let (machine, mut replies) = (node.machine(), Vec::new());
        let has_state = !machine.is_applying()
            && !machine.is_loading_exclusively()
            && matches!(answer, Answer::Found { index, .. } if *index == machine.applied());
        let message = "the leader has changed; nothing was read, try again".to_owned();
        let changed =
            Answer::Failed(Failure { code: FailureCode::NotLeader, message, leader: None });
        let failed = if let Answer::Failed(_) = answer { answer } else { &changed };
        for (get, _) in leading_gets(&self.commands) {
            match plain_value(machine.store(), get, node.now_ms())
                .map(|found| found.value)
                .filter(|_| has_state)
            {
                Some(None) => put_null(&mut replies, form.version),
                Some(Some(value)) if !node.prefers_pieces(replies.len() + value.len()) => {
                    put_bulk(&mut replies, value)
                }
                _ => redis::answer_to_resp(failed, form, &mut replies),
            }
        }
        replies
    }
}

struct PlainValue<'a> {
    has_key: bool,
    value: Option<&'a [u8]>,
}

/// What the command finds. `None`: it fails, or has to wait for the removal of its key.
#[inline(always)]
fn plain_value<'a>(
    store: &'a Store,
    PlainGet { key, field }: PlainGet<'_>,
    now_ms: u64,
) -> Option<PlainValue<'a>> {
    let found = |value| PlainValue { has_key: true, value };
    let missing = PlainValue { has_key: false, value: None };
    let Some(field) = field else {
        return match store.string(key) {
            Some(record) => {
                (!record.stay().is_over(now_ms)).then(|| found(Some(store.bytes_of(record))))
            }
            None => (!store.is_collection(key)).then_some(missing),
        };
    };
    match store.collections().get(key) {
        Some(hash) => (hash.key_type() == Type::Hash && !hash.is_due(now_ms))
            .then(|| found(hash.field(field))),
        None => store.string(key).is_none().then_some(missing),
    }
}

impl RedisHandler {
    /// Whether a `GET` of this connection is only a read of the present state, and a reply.
    fn reads_plainly(&mut self, context: &Context<'_>) -> bool {
        let (node, info) = (&*context.node, &mut self.info);
        info.is_plain()
            && info.login.is_unrestricted(node.users())
            && node.reads_at_once(self.sequence.last_write())
            && !self.sequence.must_wait(RequestKind::Read, node.term_in_charge())
            && !self.collected.is_queueing()
            && self.context().is_none()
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
        let Some((first, _)) = leading_gets(unread).next() else { return false };
        let (row, mut hits) = (if first.field.is_some() { HGET } else { GET }, 0);
        if context.shared.redis.node_settings.disabled_commands.contains(row) {
            return false;
        }
        let gets = leading_gets(unread)
            .take_while(|(get, _)| get.field.is_some() == first.field.is_some());
        for (get, rest) in gets.take(RUN_GETS_MAX) {
            let Some(PlainValue { has_key, value }) = plain_value(store, get, now_ms) else {
                break;
            };
            let longest = get.key.len().max(get.field.map_or(0, <[u8]>::len));
            let with_it = bytes + BULK_BYTES + value.map_or(0, <[u8]>::len);
            if with_it > RUN_BYTES_MAX || context.config.limits.check_key(longest).is_err() {
                break;
            }
            (values[count], bytes, unread) = (value, with_it, rest);
            count += 1;
            hits += u64::from(has_key);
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
        context.shared.counts.read_run(count as u64, hits);
        context.shared.counts.commands.of(row).calls += count as u64;
        self.command = Some(row);
        let commands: Box<[u8]> = context.unread[..context.unread.len() - unread.len()].into();
        context.consume(commands.len());
        if context.node.is_eviction_on() && !self.info.no_touch {
            leading_gets(&commands).for_each(|(get, _)| context.node.touch(0, get.key));
        }
        self.info.note_command(CommandName::new(Some(row), &[]), context.now);
        let (slot, run) = (self.slots.next_id(), GetRun { replies, commands, index });
        self.submit(context, Pending::Gets(Box::new(run)), RequestKind::Read, Request::barrier());
        // `SLOWLOG` shows a slow run as its first command.
        match first.field {
            Some(field) => {
                self.time_command(context, &HGET.call(&[b"HGET", first.key, field]), slot)
            }
            None => self.time_command(context, &GET.call(&[b"GET", first.key]), slot),
        }
        true
    }
}
