//! Reads one key of Redis in pieces. Each reply says what to ask next, so that the commands for many
//! keys can share a round trip.

use super::connection::{RedisConnection, Reply, UNEXPECTED};
use crate::kv::Limits;
use crate::kv::collections::{Collection, Consumer, EntryId, Group, Layout, Pending, Top};
use crate::util::resp::{put_array, put_bulk};

/// How many elements one command asks for.
const PIECE_ELEMENTS: usize = 512;

pub(super) enum Contents {
    Unknown,
    String(Vec<u8>),
    Collection(Collection),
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
    String,
    /// From this rank on.
    List(usize),
    SortedSet(usize),
    /// From this cursor on.
    Hash(u64),
    Set(u64),
    FieldExpiry(Vec<Vec<u8>>),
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
    pub has_field_expiry: bool,
    /// Redis reports the times of consumers as ages.
    pub now_ms: u64,
}

pub(super) struct KeyReader {
    pub key: Vec<u8>,
    /// In milliseconds of Unix time; 0: never.
    pub expires_at: u64,
    pub contents: Contents,
    questions: Vec<Question>,
}

impl Question {
    fn send(&self, key: &[u8], redis: &mut RedisConnection) {
        // Words before the key, a name after it, and further words.
        let mut send = |command: &str, name: Option<&[u8]>, rest: &str| {
            let before = command.split(' ').map(str::as_bytes);
            let after = rest.split_whitespace().map(str::as_bytes);
            redis.send(&before.chain([key]).chain(name).chain(after).collect::<Vec<_>>());
        };
        let ranks = |first: &usize| format!("{first} {}", first + PIECE_ELEMENTS - 1);
        match self {
            Question::Type => send("TYPE", None, ""),
            Question::ExpiryTime => send("PEXPIRETIME", None, ""),
            Question::Length => send("STRLEN", None, ""),
            Question::String => send("GET", None, ""),
            Question::List(first) => send("LRANGE", None, &ranks(first)),
            Question::SortedSet(first) => send("ZRANGE", None, &(ranks(first) + " WITHSCORES")),
            Question::Hash(at) => send("HSCAN", None, &format!("{at} COUNT {PIECE_ELEMENTS}")),
            Question::Set(at) => send("SSCAN", None, &format!("{at} COUNT {PIECE_ELEMENTS}")),
            Question::Top => send("XINFO STREAM", None, ""),
            Question::Entries(id) => {
                send("XRANGE", None, &format!("{id} + COUNT {PIECE_ELEMENTS}"))
            }
            Question::Groups => send("XINFO GROUPS", None, ""),
            Question::Consumers(group) => send("XINFO CONSUMERS", Some(group), ""),
            Question::Pending(group, id) => {
                send("XPENDING", Some(group), &format!("{id} + {PIECE_ELEMENTS}"));
            }
            Question::FieldExpiry(fields) => {
                let count = fields.len().to_string();
                let mut words = vec![&b"HPEXPIRETIME"[..], key, b"FIELDS", count.as_bytes()];
                words.extend(fields.iter().map(Vec::as_slice));
                redis.send(&words);
            }
        }
    }
}

impl KeyReader {
    pub fn new(key: Vec<u8>, limits: &Limits) -> Self {
        let (contents, questions) =
            match too_long("its name", key.len(), limits.key_bytes_max, "key") {
                Some(refused) => (refused, Vec::new()),
                None => (
                    Contents::Unknown,
                    vec![Question::Type, Question::ExpiryTime, Question::Length],
                ),
            };
        KeyReader { key, expires_at: 0, contents, questions }
    }

    pub fn is_done(&self) -> bool {
        self.questions.is_empty()
    }

    pub fn send(&self, redis: &mut RedisConnection) {
        self.questions.iter().for_each(|question| question.send(&self.key, redis));
    }

    /// Takes the replies to what [`KeyReader::send`] has asked.
    pub fn receive(&mut self, redis: &mut RedisConnection, round: Round) -> Result<(), String> {
        for question in std::mem::take(&mut self.questions) {
            let reply = redis.receive()?;
            if !matches!(self.contents, Contents::Gone | Contents::Refused(_)) {
                self.take(question, reply, round)?;
            }
            if matches!(self.contents, Contents::Gone | Contents::Refused(_)) {
                self.questions.clear();
            }
        }
        Ok(())
    }

    fn take(&mut self, question: Question, reply: Reply, round: Round) -> Result<(), String> {
        const CHANGED: [&str; 3] = ["WRONGTYPE", "NOGROUP", "ERR no such key"];
        let Limits { key_bytes_max, value_bytes_max } = round.limits;
        match (&question, &mut self.contents, &reply) {
            (Question::Length, Contents::Collection(_), _) => {}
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
            (Question::Length, ..) => {
                let refused = too_long("its value", reply.number()?, value_bytes_max, "value");
                self.contents = refused.unwrap_or(Contents::Unknown);
            }
            (Question::String, ..) => {
                let value = reply.bytes()?;
                let refused = too_long("its value", value.len(), value_bytes_max, "value");
                self.contents = refused.unwrap_or_else(|| Contents::String(value.to_vec()));
            }
            (_, Contents::Collection(collection), _) => {
                let bytes_max = value_bytes_max.max(key_bytes_max);
                let longest = if matches!(question, Question::Top) { 0 } else { longest(&reply) };
                match too_long("an element", longest, bytes_max, "value") {
                    Some(refused) => self.contents = refused,
                    None => {
                        let mut piece = Piece { collection, next: &mut self.questions, round };
                        piece.add(question, &reply)?;
                    }
                }
            }
            _ => return Err(UNEXPECTED.to_owned()),
        }
        Ok(())
    }

    fn begin(&mut self, key_type: &[u8]) {
        let (layout, questions) = match key_type {
            b"string" => return self.questions.push(Question::String),
            b"list" => (Layout::List, vec![Question::List(0)]),
            b"hash" => (Layout::SmallHash, vec![Question::Hash(0)]),
            b"set" => (Layout::SmallSet, vec![Question::Set(0)]),
            b"zset" => (Layout::SortedSet, vec![Question::SortedSet(0)]),
            b"stream" => (
                Layout::Stream,
                vec![Question::Entries(EntryId::MIN), Question::Groups, Question::Top],
            ),
            b"none" => return self.contents = Contents::Gone,
            other => {
                let why = format!("raftkv has no type {}", other.escape_ascii());
                return self.contents = Contents::Refused(why);
            }
        };
        (self.contents, self.questions) =
            (Contents::Collection(Collection::new(layout)), questions);
    }
}

fn too_long(what: &str, bytes: usize, limit: u32, flag: &str) -> Option<Contents> {
    (bytes > limit as usize).then(|| {
        Contents::Refused(format!("{what} has {bytes} bytes, and --{flag}-bytes-max is {limit}"))
    })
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
    next: &'a mut Vec<Question>,
    round: Round,
}

impl Piece<'_> {
    fn add(&mut self, question: Question, reply: &Reply) -> Result<(), String> {
        match question {
            Question::List(first) => {
                for value in reply.items()? {
                    self.collection.push(b"", value.bytes()?);
                }
                self.go_on(reply.items()?.len(), Some(Question::List(first + PIECE_ELEMENTS)));
            }
            Question::SortedSet(first) => {
                for [member, score] in reply.pairs()? {
                    let member = member.bytes()?;
                    self.collection.set_score(
                        member,
                        self.collection.score(member),
                        score.number()?,
                    );
                }
                self.go_on(reply.pairs()?.len(), Some(Question::SortedSet(first + PIECE_ELEMENTS)));
            }
            Question::Set(_) => {
                for member in self.page(reply, Question::Set)?.items()? {
                    self.collection.set_field(member.bytes()?, b"");
                }
            }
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
            Question::Type | Question::ExpiryTime | Question::Length | Question::String => {
                return Err(UNEXPECTED.to_owned());
            }
        }
        Ok(())
    }

    /// A piece that is not full is the last one.
    fn go_on(&mut self, elements: usize, next: Option<Question>) {
        self.next.extend(next.filter(|_| elements >= PIECE_ELEMENTS));
    }

    /// The elements of a scan's reply.
    fn page<'r>(
        &mut self,
        reply: &'r Reply,
        next: fn(u64) -> Question,
    ) -> Result<&'r Reply, String> {
        let [cursor, elements] = reply.tuple()?;
        self.next.extend(Some(cursor.number()?).filter(|cursor| *cursor != 0).map(next));
        Ok(elements)
    }

    fn add_fields(&mut self, reply: &Reply) -> Result<(), String> {
        let mut fields = Vec::new();
        for [field, value] in self.page(reply, Question::Hash)?.pairs()? {
            self.collection.set_field(field.bytes()?, value.bytes()?);
            fields.push(field.bytes()?.to_vec());
        }
        if self.round.has_field_expiry && !fields.is_empty() {
            self.next.push(Question::FieldExpiry(fields));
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
        self.go_on(entries.len(), last.next().map(Question::Entries));
        Ok(())
    }

    fn add_group(&mut self, info: &Reply) -> Result<(), String> {
        let name = info.field("name")?.bytes()?;
        let last_delivered = entry_id(info.field("last-delivered-id")?)?;
        let entries_read = info.field("entries-read")?.number().ok();
        self.collection.set_group(name, Group { last_delivered, entries_read });
        self.next.push(Question::Consumers(name.to_vec()));
        self.next.push(Question::Pending(name.to_vec(), EntryId::MIN));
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
