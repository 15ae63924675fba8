//! `SLOWLOG`: the newest commands of this node's Redis clients that took long.
//!
//! Redis measures how long a command executes. Here most of a command's time is spent waiting for disks
//! and other nodes, so the log has the time from the turn that read the command to its reply.
//!
//! Nobody knows in advance which command will be slow. So a connection keeps the beginning of the words
//! of its unanswered commands, in one buffer that it reuses.

use super::RedisHandler;
use super::clients::ClientInfo;
use crate::admission::Step;
use crate::handlers::context::Context;
use crate::handlers::counts::ClientCounts;
use crate::handlers::requests::{Recipient, ReplyTo};
use crate::handlers::table::RedisClients;
use raftkv_host as host;
use raftkv_host::stamp::unix_time;
use raftkv_protocol::binary::message::SlowEntry;
use raftkv_protocol::redis::resp::{leading_command, put_array, put_bulk, put_integer, put_simple};
use raftkv_protocol::redis::{BlockingCommand, Call, Flag, Setting, SlowLogQuery};
use raftkv_util::sorting;
use std::borrow::Cow;
use std::collections::VecDeque;
use std::net::SocketAddr;
use std::time::Duration;

/// The most bytes of all entries, whatever `slowlog-max-len` is.
const SLOW_LOG_BYTES_MAX: usize = 1024 * 1024;
/// As in Redis, an entry has so many words of its command, and so many bytes of each.
const SLOW_WORDS_MAX: usize = 32;
const SLOW_WORD_BYTES_MAX: usize = 128;
/// The longest command that a connection keeps as it has arrived.
const COPIED_BYTES_MAX: usize = 512;
/// The capacity that a connection keeps while it waits for nothing.
const IDLE_WORDS_BYTES: usize = 1024;
/// Larger buffers are kept for any connection: so many, up to this capacity.
const SPARES: usize = 64;
const SPARE_WORDS_BYTES: usize = 16 * 1024;
/// Among all nodes, an id counts steps of time since 2025, and ends with the node's number. So the ids
/// have the order of their entries, also after a restart, and stay below 2^53 for 70 years.
const ID_ORIGIN: Duration = Duration::from_secs(1_735_689_600);
const ID_STEP_MICROS: u64 = 8;
const ID_NODES: u64 = 32;

#[derive(Debug)]
pub struct SlowLog {
    /// `None`: no command is logged.
    slower_than: Option<Duration>,
    entries_max: usize,
    /// The newest first.
    entries: VecDeque<Entry>,
    /// What they take.
    bytes: usize,
    next_id: i64,
    newest_step: u64,
    /// Empty buffers of pipelines, which would otherwise grow anew for each batch.
    spare: Vec<Unanswered>,
}

#[derive(Debug)]
struct Entry {
    id: i64,
    /// See [`ID_ORIGIN`]. No two entries of a node have the same.
    step: u64,
    /// In seconds of Unix time.
    at_s: u64,
    took: Duration,
    remote: SocketAddr,
    /// The words, and then the name of the client.
    text: Vec<u8>,
    words_bytes: usize,
}

impl Entry {
    /// The list of entries may have twice the capacity that it needs.
    fn bytes(&self) -> usize {
        2 * size_of::<Entry>() + self.text.capacity()
    }

    fn put(&self, id: i64, out: &mut Vec<u8>) {
        let (mut words, name) = self.text.split_at(self.words_bytes);
        let words: Vec<Vec<u8>> = std::iter::from_fn(|| {
            let length =
                u32::from_ne_bytes(*words.split_off(..size_of::<u32>())?.first_chunk()?) as usize;
            let kept = words.split_off(..length.min(SLOW_WORD_BYTES_MAX))?;
            Some(match length - kept.len() {
                0 => kept.to_vec(),
                more => [kept, format!("... ({more} more bytes)").as_bytes()].concat(),
            })
        })
        .collect();
        put_array(out, 6);
        put_integer(out, id);
        put_integer(out, self.at_s as i64);
        put_integer(out, self.took.as_micros() as i64);
        put_array(out, words.len());
        words.iter().for_each(|word| put_bulk(out, word));
        put_bulk(out, self.remote.to_string().as_bytes());
        put_bulk(out, name);
    }
}

/// The defaults are those of Redis.
impl Default for SlowLog {
    fn default() -> Self {
        let slower_than = Some(Duration::from_millis(10));
        let (entries, spare) = Default::default();
        SlowLog {
            slower_than,
            entries_max: 128,
            entries,
            bytes: 0,
            next_id: 0,
            newest_step: 0,
            spare,
        }
    }
}

impl SlowLog {
    /// In microseconds; -1: no command is logged.
    pub fn slower_than(&self) -> i64 {
        self.slower_than.map_or(-1, |time| time.as_micros() as i64)
    }

    pub fn set_slower_than(&mut self, micros: i64) {
        self.slower_than = u64::try_from(micros).ok().map(Duration::from_micros);
    }

    pub fn entries_max(&self) -> usize {
        self.entries_max
    }

    pub fn set_entries_max(&mut self, entries_max: usize) {
        self.entries_max = entries_max;
        self.trim();
    }

    #[inline]
    pub(super) fn is_slow(&self, took: Duration) -> bool {
        self.slower_than.is_some_and(|limit| took >= limit)
    }

    fn trim(&mut self) {
        while (self.entries.len() > self.entries_max || self.bytes > SLOW_LOG_BYTES_MAX)
            && let Some(oldest) = self.entries.pop_back()
        {
            self.bytes -= oldest.bytes();
        }
    }

    /// `words` is what [`put_words`] has written. Under load every command of a pipeline may be slow, so
    /// this reuses the oldest entry, and leaves all formatting to [`SlowLog::answer`].
    fn add(&mut self, words: &[u8], took: Duration, client: &ClientInfo) {
        let is_full = self.entries.len() >= self.entries_max;
        let oldest = is_full.then(|| self.entries.pop_back()).flatten();
        self.bytes -= oldest.as_ref().map_or(0, Entry::bytes);
        let mut text = oldest.map_or(Vec::new(), |oldest| oldest.text);
        text.clear();
        text.reserve_exact(words.len() + client.name.len());
        text.extend_from_slice(words);
        text.extend_from_slice(client.name.as_bytes());
        let time = unix_time();
        let micros = (time.as_micros() as u64).saturating_sub(ID_ORIGIN.as_micros() as u64);
        let step = (micros / ID_STEP_MICROS).max(self.newest_step + 1);
        self.newest_step = step;
        let (id, at_s, words_bytes) = (self.next_id, time.as_secs(), words.len());
        let entry = Entry { id, step, at_s, took, remote: client.remote, text, words_bytes };
        self.bytes += entry.bytes();
        self.entries.push_front(entry);
        self.next_id += 1;
        self.trim();
    }

    pub(super) fn next_id(&self) -> i64 {
        self.next_id
    }

    fn forget_before(&mut self, id: i64) {
        self.entries = self.entries.drain(..).take_while(|entry| entry.id >= id).collect();
        self.bytes = self.entries.iter().map(Entry::bytes).sum();
    }

    pub(crate) fn length(&self) -> u64 {
        self.entries.len() as u64
    }

    /// The newest entries, with the ids that they have among all nodes.
    #[cold]
    pub(crate) fn newest(&self, count: usize, own_number: u64) -> Vec<SlowEntry> {
        let mut newest = Vec::new();
        for entry in self.entries.iter().take(count) {
            let (id, mut reply) = (entry.step * ID_NODES + own_number % ID_NODES, Vec::new());
            entry.put(id as i64, &mut reply);
            newest.push(SlowEntry { id, reply });
        }
        newest
    }

    /// The reply to `SLOWLOG GET` for all nodes.
    pub(super) fn merged(&self, count: usize, own_number: u64, elsewhere: &[SlowEntry]) -> Vec<u8> {
        let own = self.newest(count, own_number);
        let mut all: Vec<_> = own.iter().chain(elsewhere).collect();
        sorting::sort_by(&mut all, |one, other| other.id.cmp(&one.id));
        all.truncate(count.min(self.entries_max));
        let mut reply = Vec::new();
        put_array(&mut reply, all.len());
        for entry in all {
            reply.extend_from_slice(&entry.reply);
        }
        reply
    }

    pub(crate) fn answer(&mut self, query: SlowLogQuery) -> Vec<u8> {
        let mut reply = Vec::new();
        match query {
            SlowLogQuery::Get(count) => {
                put_array(&mut reply, count.min(self.entries.len()));
                self.entries.iter().take(count).for_each(|entry| entry.put(entry.id, &mut reply));
            }
            SlowLogQuery::Len => put_integer(&mut reply, self.entries.len() as i64),
            SlowLogQuery::Reset => {
                self.forget_before(self.next_id);
                put_simple(&mut reply, "OK");
            }
        }
        reply
    }
}

/// How many words at the beginning of a command cannot be a password.
pub(super) fn public_words(call: &Call<'_>) -> usize {
    let all = call.words.len();
    match call.command.name {
        "auth" => 1,
        "acl" => 2,
        "hello" => {
            let auth = call.words.iter().position(|word| word.eq_ignore_ascii_case(b"auth"));
            auth.map_or(all, |place| place + 1)
        }
        // A setting of Redis that this server refuses may be a secret.
        "config" if call.row.name == "config|set" => {
            let is_foreign = |pair: &[&[u8]]| !Setting::is_live(pair[0]);
            call.args.chunks(2).position(is_foreign).map_or(all, |pair| 3 + 2 * pair)
        }
        _ if call.row.has(Flag::Wraps) => match call.wrapped() {
            Some(inner) if !inner.row.has(Flag::Wraps) => {
                all - inner.words.len() + public_words(&inner)
            }
            _ => all.min(4),
        },
        _ => all,
    }
}

/// Appends the beginning of each word that the log shows, after the length of the whole word.
fn put_words(out: &mut Vec<u8>, call: &Call<'_>) {
    let (words, public) = (call.words, public_words(call));
    let mut put = |word: &[u8]| {
        out.extend_from_slice(&(word.len() as u32).to_ne_bytes());
        out.extend_from_slice(&word[..word.len().min(SLOW_WORD_BYTES_MAX)]);
    };
    let shown = if words.len() > SLOW_WORDS_MAX { SLOW_WORDS_MAX - 1 } else { words.len() };
    for (place, word) in words[..shown].iter().enumerate() {
        put(if place < public { word } else { b"(redacted)" });
    }
    if shown < words.len() {
        put(format!("... ({} more arguments)", words.len() - shown).as_bytes());
    }
}

/// The words of a connection's unanswered commands. They take no more than the requests do.
#[derive(Debug, Default)]
pub struct Unanswered {
    words: Vec<u8>,
    /// The bytes before this place belong to commands that are answered.
    begin: usize,
    commands: VecDeque<KeptWords>,
}

#[derive(Debug, Clone, Copy)]
struct KeptWords {
    slot: u64,
    length: u32,
    /// They are the command as it has arrived, and not what [`put_words`] writes.
    is_resp: bool,
}

impl Unanswered {
    /// `resp` is the command as it has arrived, if that is short. A copy is the cheapest way to keep it.
    #[inline]
    fn push(&mut self, slot: u64, call: &Call<'_>, resp: Option<&[u8]>, spare: &mut Vec<Self>) {
        if self.words.capacity() == 0 {
            *self = spare.pop().unwrap_or_default();
        }
        let before = self.words.len();
        match resp {
            Some(resp) => self.words.extend_from_slice(resp),
            None => put_words(&mut self.words, call),
        }
        let length = (self.words.len() - before) as u32;
        self.commands.push_back(KeptWords { slot, length, is_resp: resp.is_some() });
    }

    /// As [`put_words`] writes them.
    fn words_of(&self, wanted: u64) -> Option<Cow<'_, [u8]>> {
        let mut rest = &self.words[self.begin..];
        let mut all = self.commands.iter().map(|it| (it, rest.split_off(..it.length as usize)));
        let (kept, words) = all.find(|(it, _)| it.slot == wanted)?;
        if !kept.is_resp {
            return words.map(Cow::Borrowed);
        }
        let (mut places, mut shown) = ([&[][..]; SLOW_WORDS_MAX], Vec::new());
        let (words, _) = leading_command(words?, usize::MAX, &mut places)?;
        put_words(&mut shown, &Call::new(words).ok()?);
        Some(shown.into())
    }

    /// Forgets the commands before this slot.
    fn forget_before(&mut self, first_slot: u64, spare: &mut Vec<Unanswered>) {
        while let Some(KeptWords { slot, length, .. }) = self.commands.front().copied()
            && slot < first_slot
        {
            self.commands.pop_front();
            self.begin += length as usize;
        }
        if self.commands.is_empty() && self.words.capacity() > IDLE_WORDS_BYTES {
            let Unanswered { mut words, commands, .. } = std::mem::take(self);
            if spare.len() < SPARES && words.capacity() <= SPARE_WORDS_BYTES {
                words.clear();
                spare.push(Unanswered { words, begin: 0, commands });
            }
        } else if self.begin > self.words.len() / 2 {
            self.words.drain(..std::mem::take(&mut self.begin));
        }
    }
}

impl RedisHandler {
    pub(super) fn ask_slow_log(&mut self, context: &mut Context<'_>, query: SlowLogQuery) -> Step {
        let log = &mut context.shared.redis.slow_log;
        if let SlowLogQuery::Reset = query
            && let Some(id) = self.conclusion.as_ref().and_then(|it| it.next_slow_id())
        {
            log.forget_before(id);
            return context.say_ok(self);
        }
        let reply = log.answer(query);
        context.said(self, reply)
    }

    /// The command of so many bytes at the front of the inbox waits for its reply in this slot.
    #[inline]
    pub(super) fn time_pending(
        &mut self,
        context: &mut Context<'_>,
        call: &Call<'_>,
        slot: u64,
        bytes: usize,
    ) {
        let log = &mut context.shared.redis.slow_log;
        if log.slower_than.is_some() {
            let is_short = bytes <= COPIED_BYTES_MAX && call.words.len() <= SLOW_WORDS_MAX;
            let resp = is_short.then(|| &context.unread[..bytes]);
            self.unanswered.push(slot, call, resp, &mut log.spare);
        }
    }

    /// This command was executed, or waits for its reply in this slot.
    #[inline]
    pub(super) fn time_command(&mut self, context: &mut Context<'_>, call: &Call<'_>, slot: u64) {
        let log = &mut context.shared.redis.slow_log;
        let is_blocking = call.row.has(Flag::Blocking);
        if self.slots.is_pending(slot) && !is_blocking {
            if log.slower_than.is_some() {
                self.unanswered.forget_before(self.slots.first_id(), &mut log.spare);
                self.unanswered.push(slot, call, None, &mut log.spare);
            }
            return;
        }
        // Queued commands are timed together, as their `EXEC`.
        if self.collected.is_queueing() {
            return;
        }
        let took = host::now().duration_since(context.now);
        context.shared.counts.commands.note_time(call.row, took);
        if log.is_slow(took) && !is_blocking {
            let mut words = Vec::new();
            put_words(&mut words, call);
            log.add(&words, took, &self.info);
        }
    }
}

impl SlowLog {
    /// A blocking command has ended. Waiting for another client is not slow, so it took no time.
    pub(super) fn note_blocking(&mut self, command: &BlockingCommand, client: &ClientInfo) {
        if self.is_slow(Duration::ZERO)
            && let Ok(call) = Call::new(&command.words())
        {
            let mut words = Vec::new();
            put_words(&mut words, &call);
            self.add(&words, Duration::ZERO, client);
        }
    }

    /// The node has answered this request, so long after its command was read.
    #[inline]
    pub fn time_answer(
        &mut self,
        clients: &mut RedisClients<'_>,
        counts: &mut ClientCounts,
        recipient: &Recipient,
        took: Duration,
    ) {
        let ReplyTo::Slot(slot) = recipient.reply else { return };
        if let Some(row) = recipient.command {
            counts.commands.note_time(row, took);
        }
        let Some(client) = clients.get_mut(recipient.conn) else {
            return;
        };
        // Some commands take several requests.
        if self.is_slow(took)
            && !client.slots.is_pending(slot)
            && let Some(words) = client.unanswered.words_of(slot)
        {
            self.add(&words, took, &client.info);
        }
        self.forget_answered(client);
    }

    #[inline]
    pub(super) fn forget_answered(&mut self, client: &mut RedisHandler) {
        client.unanswered.forget_before(client.slots.first_id(), &mut self.spare);
    }
}
