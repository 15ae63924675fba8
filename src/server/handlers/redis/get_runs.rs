//! Pipelined `GET`s at the leader as one read, or repetitions of another short read, such as `MGET`.
//!
//! The leader reads a value when its request arrives, and sends it once it has proved that it still led
//! then. Consecutive `GET`s of a connection can share that proof, and one buffer for their replies. That
//! saves most of what a node does for each request.

use super::RedisHandler;
use super::clients::CommandName;
use super::ordinary::RunOf;
use super::pending::{AnswerContext, Pending};
use crate::handlers::context::Context;
use crate::handlers::requests::Recipient;
use raftkv_host as host;
use raftkv_kv::collections::Type;
use raftkv_kv::redis::PlainReads;
use raftkv_kv::{Answer, Failure, FailureCode, LOOK_AHEAD_KEYS, Request, Store};
use raftkv_node::{Node, RequestKind};
use raftkv_protocol::redis::resp::{PlainGet, Version, leading_command, leading_gets};
use raftkv_protocol::redis::resp::{put_bulk, put_null};
use raftkv_protocol::redis::{self, Call, Reply, Row};
use raftkv_raft::Index;
use std::time::Duration;

/// A run ends after so many commands, or bytes of replies, so that other connections get their share.
const RUN_GETS_MAX: usize = 64;
const RUN_BYTES_MAX: usize = 16 * 1024;
/// A command with more words ends a run.
const RUN_WORDS_MAX: usize = 128;
/// What a reply takes besides its value, at most.
const BULK_BYTES: usize = 32;

const GET: &Row = redis::find(b"get").expect("the table has it");
const HGET: &Row = redis::find(b"hget").expect("the table has it");

/// The replies of a run, until the leader has proved that it may send them.
#[derive(Debug)]
pub struct GetRun {
    replies: Vec<u8>,
    /// That of all commands.
    row: &'static Row,
    /// As they were received, in case they have to be read again.
    commands: Box<[u8]>,
    /// The replies are those of the state after this entry.
    index: Index,
    /// How many commands follow the first.
    further_commands: u32,
}

impl GetRun {
    pub fn bytes(&self) -> usize {
        self.replies.capacity() + self.commands.len()
    }

    fn into_replies(self, answer: &Answer, form: Reply, node: &Node) -> Vec<u8> {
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
        if self.row.name != GET.name {
            let (mut unread, mut places) = (&*self.commands, [&[][..]; RUN_WORDS_MAX]);
            while let Some((args, bytes)) = leading_read(self.row, unread, &mut places) {
                let bytes_max = replies.len() + RUN_BYTES_MAX;
                let mut reads = begin_reads(self.row, form.version, node, replies);
                let is_read = has_state && reads.read(args, bytes_max).is_some();
                replies = reads.into_replies();
                if !is_read {
                    redis::answer_to_resp(failed, form, &mut replies);
                }
                unread = &unread[bytes..];
            }
            return replies;
        }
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

/// The arguments of the command at the front of `inbox`, and its length, if it has this row.
#[inline]
fn leading_read<'a, 'p>(
    row: &Row,
    inbox: &'a [u8],
    places: &'p mut [&'a [u8]],
) -> Option<(&'p [&'a [u8]], usize)> {
    let ([name, args @ ..], bytes) = leading_command(inbox, usize::MAX, places)? else {
        return None;
    };
    let is_same = name.eq_ignore_ascii_case(row.name.as_bytes()) && row.arity.allows(args.len());
    is_same.then_some((args, bytes))
}

fn begin_reads<'a>(
    row: &Row,
    version: Version,
    node: &'a Node,
    replies: Vec<u8>,
) -> PlainReads<'a> {
    let row = row.plain_read().expect("a run has no other commands");
    PlainReads::new(row, version, (node.machine().store(), node.now_ms()), replies)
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
        let node = &*context.node;
        self.is_ordinary(RunOf::Reads)
            && self.info.login.is_unrestricted(node.users())
            && node.reads_at_once(self.sequence.last_write())
            && !self.sequence.must_wait(RequestKind::Read, node.term_in_charge())
            && !context.shared.redis.oversight.sees_reads()
            && !context.shared.redis.slow_log.is_slow(Duration::ZERO)
    }

    /// Takes the `GET`s at the front of the inbox, if there are several. Returns whether it has.
    #[inline]
    pub(super) fn take_gets(&mut self, context: &mut Context<'_>) -> bool {
        leading_gets(context.unread).nth(1).is_some()
            && self.reads_plainly(context)
            && self.take_run(context)
    }

    fn take_run(&mut self, context: &mut Context<'_>) -> bool {
        let store = context.node.machine().store();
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
        context.shared.counts.looked_up((hits, count as u64 - hits));
        let commands = &context.unread[..context.unread.len() - unread.len()];
        if context.node.is_eviction_on() && !self.info.no_touch {
            leading_gets(commands).for_each(|(get, _)| context.node.touch(0, get.key));
        }
        let words: &[&[u8]] = match first.field {
            Some(field) => &[b"HGET", first.key, field],
            None => &[b"GET", first.key],
        };
        self.submit_run(context, &row.call(words), count, commands.len(), replies);
        true
    }

    /// Takes this read and its repetitions at the front of the inbox, if there are any. Returns whether
    /// it has.
    #[inline]
    pub(super) fn take_reads(
        &mut self,
        context: &mut Context<'_>,
        call: &Call<'_>,
        bytes: usize,
    ) -> bool {
        context.unread.len() > bytes
            && call.row.plain_read().is_some()
            && self.reads_plainly(context)
            && self.take_read_run(context, call, bytes)
    }

    #[inline(never)]
    fn take_read_run(&mut self, context: &mut Context<'_>, first: &Call<'_>, bytes: usize) -> bool {
        let (row, unread, mut places) = (first.row, context.unread, [&[][..]; RUN_WORDS_MAX]);
        if leading_read(row, &unread[bytes..], &mut places).is_none() {
            return false;
        }
        let node = &*context.node;
        let key_bytes_max = node.cluster_limits().limits.key_bytes_max as usize;
        let mut reads = begin_reads(row, self.version(), node, Vec::with_capacity(1024));
        let (mut count, mut taken) = (0, 0);
        while count < RUN_GETS_MAX
            && let Some((args, bytes)) = leading_read(row, &unread[taken..], &mut places)
            && bytes <= RUN_BYTES_MAX
            && args.iter().all(|arg| arg.len() <= key_bytes_max)
        {
            let mut keys = Call { args, ..*first }.keys();
            while args.len() > 1 && node.machine().look_ahead(&mut keys) == LOOK_AHEAD_KEYS {}
            let Some(lookups) = reads.read(args, RUN_BYTES_MAX) else { break };
            context.shared.counts.looked_up(lookups);
            (count, taken) = (count + 1, taken + bytes);
        }
        let replies = reads.into_replies();
        let mut untouched = if node.is_eviction_on() { &unread[..taken] } else { &[] };
        while let Some((args, bytes)) = leading_read(row, untouched, &mut places) {
            self.touch_keys(context, &Call { args, ..*first });
            untouched = &untouched[bytes..];
        }
        if count > 0 {
            self.submit_run(context, first, count, taken, replies);
        }
        count > 0
    }

    /// `count` commands like the `first`, with so many `bytes`, are at the front of the inbox.
    fn submit_run(
        &mut self,
        context: &mut Context<'_>,
        first: &Call<'_>,
        count: usize,
        bytes: usize,
        replies: Vec<u8>,
    ) {
        context.shared.counts.read_run(first.row, count as u64);
        self.command = Some(first.row);
        let (commands, index) = (context.unread[..bytes].into(), context.node.machine().applied());
        context.consume(bytes);
        self.info.note_command(CommandName::new(self.command, &[]), count, context.now);
        let (row, further_commands) = (first.row, count as u32 - 1);
        let run = GetRun { replies, row, commands, index, further_commands };
        let slot = self.slots.next_id();
        self.submit(context, Pending::Gets(Box::new(run)), RequestKind::Read, Request::barrier());
        // `SLOWLOG` shows a slow run as its first command.
        self.time_command(context, first, slot);
    }

    pub(super) fn finish_gets(
        &mut self,
        context: &mut AnswerContext<'_>,
        run: GetRun,
        answer: &Answer,
        form: Reply,
    ) {
        // The first command is timed with the answer.
        let Recipient { command, arrived, .. } = context.asked.recipient;
        if let Some(row) = command {
            let took = host::now().saturating_duration_since(arrived);
            context.counts.commands.note_times(row, took, run.further_commands);
        }
        // Growing for the next run would copy this one again.
        context.outbox.reserve(run.bytes() + self.slots.held_bytes().min(run.bytes()));
        self.send_reply(context, run.into_replies(answer, form, context.node));
    }
}
