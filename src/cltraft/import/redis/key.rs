//! Reads one key of Redis in pieces. Each reply says what to ask next, so that the commands for many
//! keys can share a round trip.

use super::budget::{Budget, Pace};
use super::connection::{RedisConnection, Reply, UNEXPECTED};
use super::new_writes::expand_bitmap;
use crate::backup::capacity::{check_element, check_name, check_value};
use raftkv_json as json;
use raftkv_kv::collections::{Collection, Consumer, EntryId, Group, Layout, Pending, Top, Type};
use raftkv_kv::{EXPIRING_MEMBERS, Limits, NewValue};
use raftkv_util::resp::{put_array, put_bulk};
use std::collections::VecDeque;

/// What a command with a short reply takes in Redis, in bytes.
const SHORT_REPLY_BYTES: usize = 64;

pub(super) enum Contents {
    Unknown,
    String(Vec<u8>),
    Collection(Collection),
    /// A compressed one, which is not fetched yet.
    Bitmap,
    /// It has expired or was changed while it was read.
    Gone,
    /// Why it cannot be copied.
    Refused(String),
}

enum Question {
    Type,
    ExpiryTime,
    /// Asked of every key, so that a string that is too long is never fetched.
    Length,
    /// A string of this length.
    String(usize),
    /// The next part of a string of this length.
    StringPart(usize),
    /// The size of a collection or of a compressed bitmap, for its [`Pace`].
    Memory,
    Cardinality(&'static str),
    /// From this rank on.
    List(usize),
    SortedSet(usize),
    /// From this cursor on.
    Hash(u64),
    Set(u64),
    FieldExpiry(Vec<Vec<u8>>),
    MemberExpiry(Vec<Vec<u8>>),
    /// Commands for strings do not read a compressed one, so it is dumped.
    Bitmap,
    Document,
    Top,
    Entries(EntryId),
    Groups,
    /// Of the group with this name.
    Consumers(Vec<u8>),
    Pending(Vec<u8>, EntryId),
}

/// What all keys of a round trip share.
#[derive(Clone, Copy)]
pub(super) struct Round {
    pub limits: Limits,
    pub budget: Budget,
    pub has_field_expiry: bool,
    pub has_member_expiry: bool,
    /// Redis reports the times of consumers as ages.
    pub now_ms: u64,
}

pub(super) struct KeyReader {
    pub key: Vec<u8>,
    /// In milliseconds of Unix time; 0: never.
    pub expires_at: u64,
    pub contents: Contents,
    questions: VecDeque<Question>,
    /// How many of the questions are in flight, and how many elements each has asked for.
    asked: usize,
    count: usize,
    pace: Pace,
}

impl KeyReader {
    fn send_question(&self, question: &Question, redis: &mut RedisConnection, round: &Round) {
        let (key, count) = (&self.key[..], self.count);
        // Words before the key, a name after it, and further words.
        let mut send = |command: &str, name: Option<&[u8]>, rest: &str| {
            let before = command.split(' ').map(str::as_bytes);
            let after = rest.split_whitespace().map(str::as_bytes);
            redis.send(&before.chain([key]).chain(name).chain(after).collect::<Vec<_>>());
        };
        let ranks = |first: &usize| format!("{first} {}", first + count - 1);
        match question {
            Question::Type => send("TYPE", None, ""),
            Question::ExpiryTime => send("PEXPIRETIME", None, ""),
            Question::Length => send("STRLEN", None, ""),
            Question::String(_) => send("GET", None, ""),
            Question::StringPart(_) => {
                let first =
                    if let Contents::String(part) = &self.contents { part.len() } else { 0 };
                send(
                    "GETRANGE",
                    None,
                    &format!("{first} {}", first + round.budget.round_bytes - 1),
                );
            }
            Question::Memory => send("MEMORY USAGE", None, "SAMPLES 0"),
            Question::Cardinality(command) => send(command, None, ""),
            Question::List(first) => send("LRANGE", None, &ranks(first)),
            Question::SortedSet(first) => send("ZRANGE", None, &(ranks(first) + " WITHSCORES")),
            Question::Hash(at) => send("HSCAN", None, &format!("{at} COUNT {count}")),
            Question::Set(at) => send("SSCAN", None, &format!("{at} COUNT {count}")),
            Question::Bitmap => send("DUMP", None, ""),
            Question::Document => send("JSON.GET", None, ""),
            Question::Top => send("XINFO STREAM", None, ""),
            Question::Entries(id) => send("XRANGE", None, &format!("{id} + COUNT {count}")),
            Question::Groups => send("XINFO GROUPS", None, ""),
            Question::Consumers(group) => send("XINFO CONSUMERS", Some(group), ""),
            Question::Pending(group, id) => {
                send("XPENDING", Some(group), &format!("{id} + {count}"));
            }
            Question::FieldExpiry(names) | Question::MemberExpiry(names) => {
                let (command, word) = match question {
                    Question::FieldExpiry(_) => ("HPEXPIRETIME", "FIELDS"),
                    _ => ("SPEXPIRETIME", "MEMBERS"),
                };
                let count = names.len().to_string();
                let mut words = vec![command.as_bytes(), key, word.as_bytes(), count.as_bytes()];
                words.extend(names.iter().map(Vec::as_slice));
                redis.send(&words);
            }
        }
    }

    pub fn new(key: Vec<u8>, limits: &Limits) -> Self {
        let (contents, questions) = match check_name(&key, limits) {
            Err(why) => (Contents::Refused(why), VecDeque::new()),
            Ok(()) => {
                (Contents::Unknown, [Question::Type, Question::ExpiryTime, Question::Length].into())
            }
        };
        let pace = Pace::default();
        KeyReader { key, expires_at: 0, contents, questions, asked: 0, count: 0, pace }
    }

    pub fn is_done(&self) -> bool {
        self.questions.is_empty()
    }

    /// Asks as much as the round trip has capacity for, and adds the expected replies to `asked_bytes`.
    /// The first question of a round trip is always asked. Returns whether all were.
    pub fn send(
        &mut self,
        redis: &mut RedisConnection,
        round: &Round,
        asked_bytes: &mut usize,
    ) -> bool {
        if let Contents::Collection(collection) = &self.contents {
            let longest = round.limits.value_bytes_max as usize;
            self.count = self.pace.next_count(collection.key_type(), &round.budget, longest);
        }
        for question in &self.questions {
            let bytes =
                self.reply_bytes(question, round).min(round.budget.round_bytes) + SHORT_REPLY_BYTES;
            if *asked_bytes > 0 && *asked_bytes + bytes > round.budget.round_bytes {
                return false;
            }
            self.send_question(question, redis, round);
            *asked_bytes += bytes;
            self.asked += 1;
        }
        true
    }

    /// A piece of a large key counts as the whole key, so that it has a round trip to itself.
    fn reply_bytes(&self, question: &Question, round: &Round) -> usize {
        match question {
            Question::Type
            | Question::ExpiryTime
            | Question::Length
            | Question::Memory
            | Question::Cardinality(_) => 0,
            Question::String(bytes) | Question::StringPart(bytes) => *bytes,
            Question::FieldExpiry(names) | Question::MemberExpiry(names) => {
                names.len() * SHORT_REPLY_BYTES
            }
            Question::Bitmap => self.pace.reply_bytes(Type::String, &round.budget),
            _ => match &self.contents {
                Contents::Collection(it) => self.pace.reply_bytes(it.key_type(), &round.budget),
                _ => 0,
            },
        }
    }

    /// Takes the replies to what [`KeyReader::send`] has asked.
    pub fn receive(&mut self, redis: &mut RedisConnection, round: &Round) -> Result<(), String> {
        let is_over =
            |contents: &Contents| matches!(contents, Contents::Gone | Contents::Refused(_));
        let asked: Vec<_> = self.questions.drain(..std::mem::take(&mut self.asked)).collect();
        for question in asked {
            let reply = redis.receive()?;
            if !is_over(&self.contents) {
                self.take(question, reply, round)?;
            }
        }
        if is_over(&self.contents) {
            self.questions.clear();
        }
        Ok(())
    }

    fn take(&mut self, question: Question, reply: Reply, round: &Round) -> Result<(), String> {
        const CHANGED: [&str; 4] =
            ["WRONGTYPE", "NOGROUP", "ERR no such key", "Existing key has wrong"];
        match (&question, &mut self.contents, &reply) {
            (Question::Length, Contents::Collection(_) | Contents::Bitmap, _) => {}
            // The import can do without these two.
            (Question::Cardinality(_), ..) => self.pace.elements = reply.number().ok(),
            (Question::Memory, contents, _) => {
                self.pace.memory_bytes = reply.number().ok();
                let key_type = match contents {
                    Contents::Collection(collection) => collection.key_type(),
                    _ => Type::String,
                };
                match self.pace.check(key_type, &round.budget, &round.limits) {
                    Ok(()) => self.questions.extend(first_questions(key_type)),
                    Err(why) => self.contents = Contents::Refused(why),
                }
            }
            (_, _, Reply::Null) => self.contents = Contents::Gone,
            (_, _, Reply::Error(error)) if CHANGED.iter().any(|it| error.starts_with(it)) => {
                self.contents = Contents::Gone;
            }
            (Question::Type, ..) => self.begin(reply.bytes()?),
            (Question::ExpiryTime, ..) => match reply.number::<i64>()? {
                -1 => {}
                at_ms @ 1.. => self.expires_at = at_ms as u64,
                _ => self.contents = Contents::Gone,
            },
            (Question::Length, ..) => self.begin_string(reply.number()?, round),
            // The user may be allowed nothing but `GET`.
            (Question::StringPart(bytes), _, Reply::Error(_)) => {
                self.questions.push_back(Question::String(*bytes));
            }
            (Question::StringPart(bytes), Contents::String(value), _) => {
                value.extend_from_slice(reply.bytes()?);
                if reply.bytes()?.is_empty() || value.len() > *bytes {
                    self.contents = Contents::Gone;
                } else if value.len() < *bytes {
                    self.questions.push_back(question);
                }
            }
            (Question::String(_), ..) => {
                let value = reply.bytes()?;
                self.contents = check_value(value.len(), &round.limits)
                    .map_or_else(Contents::Refused, |()| Contents::String(value.to_vec()));
            }
            (Question::Bitmap, ..) => self.contents = bitmap_of(reply.bytes()?, &round.limits),
            (Question::MemberExpiry(_), ..) => {
                if reply.items()?.iter().any(|at_ms| at_ms.bytes() != Ok(b"-1")) {
                    self.contents = Contents::Refused(EXPIRING_MEMBERS.to_owned());
                }
            }
            (Question::Document, ..) => self.contents = document_of(reply.bytes()?, &round.limits),
            (_, Contents::Collection(collection), _) => {
                let longest = if matches!(question, Question::Top) { 0 } else { longest(&reply) };
                match check_element(longest, &round.limits) {
                    Err(why) => self.contents = Contents::Refused(why),
                    Ok(()) => {
                        let (next, pace) = (&mut self.questions, &mut self.pace);
                        Piece { collection, next, pace, count: self.count, round }
                            .add(question, &reply)?;
                    }
                }
            }
            _ => return Err(UNEXPECTED.to_owned()),
        }
        Ok(())
    }

    fn begin(&mut self, key_type: &[u8]) {
        let (layout, cardinality) = match key_type {
            b"string" => return,
            b"list" => (Layout::List, "LLEN"),
            b"hash" => (Layout::SmallHash, "HLEN"),
            b"set" => (Layout::SmallSet, "SCARD"),
            b"zset" => (Layout::SortedSet, "ZCARD"),
            b"stream" => (Layout::Stream, "XLEN"),
            b"ReJSON-RL" => {
                self.contents = Contents::Collection(Collection::new(Layout::Json));
                self.pace.elements = Some(1);
                return self.questions.push_back(Question::Memory);
            }
            b"bitmap" => {
                self.contents = Contents::Bitmap;
                self.pace.elements = Some(1);
                return self.questions.push_back(Question::Memory);
            }
            b"none" => return self.contents = Contents::Gone,
            other => {
                let why = format!("raftkv has no type {}", other.escape_ascii());
                return self.contents = Contents::Refused(why);
            }
        };
        self.contents = Contents::Collection(Collection::new(layout));
        self.questions.extend([Question::Cardinality(cardinality), Question::Memory]);
    }

    fn begin_string(&mut self, bytes: usize, round: &Round) {
        if let Err(why) = check_value(bytes, &round.limits) {
            return self.contents = Contents::Refused(why);
        }
        self.contents = Contents::String(Vec::new());
        let is_short = bytes <= round.budget.round_bytes;
        let question = if is_short { Question::String } else { Question::StringPart };
        self.questions.push_back(question(bytes));
    }
}

/// What to ask about a collection or a compressed bitmap once its size is known.
fn first_questions(key_type: Type) -> Vec<Question> {
    match key_type {
        Type::String => vec![Question::Bitmap],
        Type::List => vec![Question::List(0)],
        Type::Hash => vec![Question::Hash(0)],
        Type::Set => vec![Question::Set(0)],
        Type::SortedSet => vec![Question::SortedSet(0)],
        Type::Stream => vec![Question::Entries(EntryId::MIN), Question::Groups, Question::Top],
        Type::Json => vec![Question::Document],
    }
}

fn bitmap_of(payload: &[u8], limits: &Limits) -> Contents {
    match NewValue::of_payload(payload) {
        Some(NewValue::Bitmap(bitmap)) => {
            expand_bitmap(&bitmap, limits).map_or_else(Contents::Refused, Contents::String)
        }
        _ => Contents::Refused("its bitmap has an unknown format".to_owned()),
    }
}

fn document_of(text: &[u8], limits: &Limits) -> Contents {
    let compact = json::finish(json::compact(text, &json::Unpaced)).map_err(|it| it.to_string());
    let text = compact.and_then(|it| check_value(it.text.len(), limits).map(|()| it.text));
    text.map_or_else(Contents::Refused, |text| Contents::Collection(Collection::of_document(&text)))
}

/// The length of all strings in it together, in bytes.
fn total_bytes(reply: &Reply) -> usize {
    match reply {
        Reply::Bytes(bytes) => bytes.len(),
        Reply::Array(items) => items.iter().map(total_bytes).sum(),
        Reply::Null | Reply::Error(_) => 0,
    }
}

/// The length of the longest string in it, in bytes.
fn longest(reply: &Reply) -> usize {
    match reply {
        Reply::Bytes(bytes) => bytes.len(),
        Reply::Array(items) => items.iter().map(longest).max().unwrap_or(0),
        Reply::Null | Reply::Error(_) => 0,
    }
}

fn entry_id(reply: &Reply) -> Result<EntryId, String> {
    let halves = str::from_utf8(reply.bytes()?).ok().and_then(|text| text.split_once('-'));
    let id = halves.and_then(|(ms, rest)| Some(EntryId::new(ms.parse().ok()?, rest.parse().ok()?)));
    id.ok_or_else(|| UNEXPECTED.to_owned())
}

/// Adds one reply to a collection.
struct Piece<'a> {
    collection: &'a mut Collection,
    next: &'a mut VecDeque<Question>,
    pace: &'a mut Pace,
    /// How many elements were asked for.
    count: usize,
    round: &'a Round,
}

impl Piece<'_> {
    fn add(&mut self, question: Question, reply: &Reply) -> Result<(), String> {
        match question {
            Question::List(first) => {
                for value in reply.items()? {
                    self.collection.push(b"", value.bytes()?);
                }
                self.pace.note_piece(reply.items()?.len(), total_bytes(reply));
                self.go_on(reply.items()?.len(), Some(Question::List(first + self.count)));
            }
            Question::SortedSet(first) => {
                for [member, score] in reply.pairs()? {
                    let member = member.bytes()?;
                    self.collection.set_score(member, score.number()?);
                }
                self.pace.note_piece(reply.pairs()?.len(), total_bytes(reply));
                self.go_on(reply.pairs()?.len(), Some(Question::SortedSet(first + self.count)));
            }
            Question::Set(_) => self.add_members(reply)?,
            Question::Hash(_) => self.add_fields(reply)?,
            Question::FieldExpiry(fields) => {
                for (field, at_ms) in fields.iter().zip(reply.items()?) {
                    match at_ms.number::<i64>()? {
                        -1 => {}
                        at_ms @ 1.. => self.collection.expire_field(field, at_ms as u64),
                        _ => _ = self.collection.remove_field(field),
                    }
                }
            }
            Question::Top => self.collection.set_top(Top {
                last: entry_id(reply.field("last-generated-id")?)?,
                highest_deleted: entry_id(reply.field("max-deleted-entry-id")?)?,
                added: reply.field("entries-added")?.number()?,
            }),
            Question::Entries(_) => self.add_entries(reply.items()?)?,
            Question::Groups => reply.items()?.iter().try_for_each(|it| self.add_group(it))?,
            Question::Consumers(group) => {
                reply.items()?.iter().try_for_each(|it| self.add_consumer(&group, it))?;
            }
            Question::Pending(group, _) => self.add_pending(group, reply.items()?)?,
            _ => return Err(UNEXPECTED.to_owned()),
        }
        Ok(())
    }

    /// A piece that is not full is the last one.
    fn go_on(&mut self, elements: usize, next: Option<Question>) {
        self.next.extend(next.filter(|_| elements >= self.count));
    }

    /// The elements of a scan's reply.
    fn page<'r>(
        &mut self,
        reply: &'r Reply,
        next: fn(u64) -> Question,
    ) -> Result<&'r Reply, String> {
        let [cursor, elements] = reply.tuple()?;
        self.next.extend(Some(cursor.number()?).filter(|cursor| *cursor != 0).map(next));
        let words = if self.collection.key_type() == Type::Hash { 2 } else { 1 };
        self.pace.note_piece(elements.items()?.len() / words, total_bytes(elements));
        Ok(elements)
    }

    fn add_members(&mut self, reply: &Reply) -> Result<(), String> {
        let mut members = Vec::new();
        for member in self.page(reply, Question::Set)?.items()? {
            self.collection.set_field(member.bytes()?, b"");
            members.push(member.bytes()?.to_vec());
        }
        if self.round.has_member_expiry && !members.is_empty() {
            self.next.push_front(Question::MemberExpiry(members));
        }
        Ok(())
    }

    fn add_fields(&mut self, reply: &Reply) -> Result<(), String> {
        let mut fields = Vec::new();
        for [field, value] in self.page(reply, Question::Hash)?.pairs()? {
            self.collection.set_field(field.bytes()?, value.bytes()?);
            fields.push(field.bytes()?.to_vec());
        }
        if self.round.has_field_expiry && !fields.is_empty() {
            self.next.push_front(Question::FieldExpiry(fields));
        }
        Ok(())
    }

    fn add_entries(&mut self, entries: &[Reply]) -> Result<(), String> {
        let mut last = EntryId::MIN;
        for entry in entries {
            let ([id, words], mut encoded) = (entry.tuple()?, Vec::new());
            put_array(&mut encoded, words.items()?.len());
            for word in words.items()? {
                put_bulk(&mut encoded, word.bytes()?);
            }
            last = entry_id(id)?;
            self.collection.add_entry(last, &encoded);
        }
        self.pace.note_piece(entries.len(), entries.iter().map(total_bytes).sum());
        self.go_on(entries.len(), last.next().map(Question::Entries));
        Ok(())
    }

    fn add_group(&mut self, info: &Reply) -> Result<(), String> {
        let name = info.field("name")?.bytes()?;
        let last_delivered = entry_id(info.field("last-delivered-id")?)?;
        let entries_read = info.field("entries-read")?.number().ok();
        self.collection.set_group(name, Group { last_delivered, entries_read });
        self.next.push_back(Question::Consumers(name.to_vec()));
        self.next.push_back(Question::Pending(name.to_vec(), EntryId::MIN));
        Ok(())
    }

    /// The time of an age, or 0 for -1, which means "never".
    fn ago(&self, age_ms: &Reply) -> Result<u64, String> {
        let age_ms = u64::try_from(age_ms.number::<i64>()?);
        Ok(age_ms.map_or(0, |age_ms| self.round.now_ms.saturating_sub(age_ms)))
    }

    fn add_consumer(&mut self, group: &[u8], info: &Reply) -> Result<(), String> {
        let seen_ms = self.ago(info.field("idle")?)?;
        let active_ms = match info.field("inactive")? {
            // Redis 7.0 has only one time.
            Reply::Null => seen_ms,
            age_ms => self.ago(age_ms)?,
        };
        let name = info.field("name")?.bytes()?;
        self.collection.set_consumer(group, name, Consumer { seen_ms, active_ms });
        Ok(())
    }

    fn add_pending(&mut self, group: Vec<u8>, entries: &[Reply]) -> Result<(), String> {
        let mut last = EntryId::MIN;
        for entry in entries {
            let [id, consumer, idle_ms, deliveries] = entry.tuple()?;
            let (delivered_ms, deliveries) = (self.ago(idle_ms)?, deliveries.number()?);
            let pending = Pending { delivered_ms, deliveries, consumer: consumer.bytes()? };
            last = entry_id(id)?;
            self.collection.set_pending(&group, last, pending);
        }
        self.go_on(entries.len(), last.next().map(|id| Question::Pending(group, id)));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_document_is_made_compact_or_refused() {
        let read = |text: &str| document_of(text.as_bytes(), &Limits::default());
        let is_compact = |it: &Collection| it.document() == Some(br#"{"a":[100.0]}"#);
        assert!(matches!(read(r#"{"a": [1e2]}"#), Contents::Collection(it) if is_compact(&it)));
        let deep = "[".repeat(200) + &"]".repeat(200);
        assert!(matches!(read(&deep), Contents::Refused(why) if why.contains("128 levels")));
    }
}
