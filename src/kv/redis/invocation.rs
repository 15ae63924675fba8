//! A command as the log and the messages between nodes carry it.
//!
//! Decoding finds its row, and fails for a name or a level that this version does not know. So such a
//! command never gets into this node's log, and one that a newer version has left there stops the node.

use super::row::{Growth, NewExpiry, Undo};
use super::signature::Flag;
use super::{Db, Reading, RedisOp, Row, Sees, Writing, commands, extent};
use crate::collections::{Collection, Type};
use crate::rules::MARKED_JOBS;
use crate::{
    COLLECTIONS_LEVEL, Command, FeatureLevel, Holder, ITEM_BYTES, LEVEL_8, LEVEL_10, LEVEL_12,
    LEVEL_13, Marks, NEVER_MS, NEWEST_LEVEL, ReadOp, Store, Times, UsedKey, is_pop, parse_integer,
};
use raftkv_util::codec::{Malformed, Reader, put_blob, put_sized, put_u8, put_u32, put_u64};
use raftkv_util::resp::Version;

/// What a command may add besides its key and its words: an expiry time, and the head of a collection.
const COMMAND_GROWTH_BYTES: usize = 216;
/// An argument becomes at most one element of a tree, which takes so much besides its bytes.
const ELEMENT_BYTES: usize = 80;

const RESP3: u8 = 1;
const GROWS: u8 = 2;
const IS_SLOW: u8 = 4;
const HAS_MOMENT: u8 = 8;
/// A level above 7 follows the flags. Nodes of level 7 refuse this flag, so they never skip a command
/// that they do not know.
const HAS_LEVEL: u8 = 16;
const HAS_HOLDER: u8 = 32;
const IS_DELIVERY: u8 = 64;
const AWAITS_CLAIM: u8 = 128;

/// A command, with everything besides the state that its result depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Invocation<'a> {
    /// The row of the first word.
    pub row: &'static Row,
    /// The lowest feature level whose nodes execute it. It is at least that of the row.
    pub level: FeatureLevel,
    pub version: Version,
    /// It can make the state larger, so a full store refuses it.
    pub grows: bool,
    /// Its reply may be as long as its collection.
    pub is_slow: bool,
    /// The longest string that it may make, in bytes.
    pub value_bytes_max: u32,
    /// The time in milliseconds and the random seed with which a script has run it. Otherwise both come
    /// from the entry.
    pub moment: Option<(u64, u64)>,
    /// For a pop that may take from a protected queue: [`Holder::to_bytes`], and perhaps [`Marks`].
    pub holder: Option<&'a [u8]>,
    /// The leader pops for a client that waits at the holder's node (`kv/queues/deliveries/`).
    pub is_delivery: bool,
    /// That is another node, which has to claim the delivery before it sends the reply.
    pub awaits_claim: bool,
    /// The name in lower case and the arguments, as [`crate::Blobs`]. Only the command itself
    /// decodes them.
    pub words: &'a [u8],
}

impl<'a> Invocation<'a> {
    /// In RESP2. `words` are those of [`Invocation::encode_words`] for the name of the row.
    #[inline]
    pub fn new(row: &'static Row, words: &'a [u8], value_bytes_max: u32) -> Self {
        Invocation {
            row,
            level: row.signature.level,
            version: Version::Resp2,
            grows: row.signature.has(Flag::DenyOom),
            is_slow: !row.signature.has(Flag::Fast),
            value_bytes_max,
            moment: None,
            holder: None,
            is_delivery: false,
            awaits_claim: false,
            words,
        }
    }

    /// The same pop, which may take from a protected queue.
    pub fn held_by(self, holder: &'a [u8]) -> Self {
        let level = if holder.len() > Holder::BYTES { MARKED_JOBS } else { LEVEL_8 };
        Invocation { holder: Some(holder), level: self.level.max(level), ..self }
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        let flags = [
            (self.version == Version::Resp3, RESP3),
            (self.grows, GROWS),
            (self.is_slow, IS_SLOW),
            (self.moment.is_some(), HAS_MOMENT),
            (self.level > COLLECTIONS_LEVEL, HAS_LEVEL),
            (self.holder.is_some(), HAS_HOLDER),
            (self.is_delivery, IS_DELIVERY),
            (self.awaits_claim, AWAITS_CLAIM),
        ];
        put_u8(out, flags.iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag).sum());
        if self.level > COLLECTIONS_LEVEL {
            put_u8(out, self.level as u8);
        }
        put_u32(out, self.value_bytes_max);
        if let Some((now_ms, seed)) = self.moment {
            put_u64(out, now_ms);
            put_u64(out, seed);
        }
        if let Some(holder) = self.holder {
            put_blob(out, holder);
        }
        put_blob(out, self.words);
    }

    #[inline(always)]
    pub fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        let flags = reader.u8("flags of a command")?;
        let level = if flags & HAS_LEVEL != 0 { read_level(reader)? } else { COLLECTIONS_LEVEL };
        let value_bytes_max = reader.u32("longest value")?;
        let mut moment = || Ok((reader.u64("time of a command")?, reader.u64("seed")?));
        let moment = (flags & HAS_MOMENT != 0).then(&mut moment).transpose()?;
        let holder = if flags & HAS_HOLDER != 0 { Some(read_holder(reader, level)?) } else { None };
        let (is_delivery, awaits_claim) = (flags & IS_DELIVERY != 0, flags & AWAITS_CLAIM != 0);
        if (is_delivery && (holder.is_none() || level < LEVEL_10))
            || (awaits_claim && (!is_delivery || level < LEVEL_13))
        {
            return Err(Malformed("flags of a command"));
        }
        let words = reader.blob("words of a command")?;
        let name = Reader::new(words.get(size_of::<u32>()..).unwrap_or_default()).blob("name")?;
        let row = commands::find(name)
            .ok_or(Malformed("name of a command, which this version does not know"))?;
        if level < row.signature.level {
            return Err(Malformed("level of a command, which is too low for its name"));
        }
        Ok(Invocation {
            row,
            level,
            version: if flags & RESP3 != 0 { Version::Resp3 } else { Version::Resp2 },
            grows: flags & GROWS != 0,
            is_slow: flags & IS_SLOW != 0,
            value_bytes_max,
            moment,
            holder,
            is_delivery,
            awaits_claim,
            words,
        })
    }

    /// The level of an encoded invocation, without decoding the rest.
    pub fn level_of(encoded: &[u8]) -> FeatureLevel {
        match *encoded {
            [flags, level, ..] if flags & HAS_LEVEL != 0 => level.into(),
            _ => COLLECTIONS_LEVEL,
        }
    }

    /// The words after the name.
    #[inline]
    pub fn arguments(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let mut reader = Reader::new(self.words.get(size_of::<u32>()..).unwrap_or_default());
        let mut words = std::iter::from_fn(move || reader.blob("word").ok());
        words.next();
        words
    }

    pub fn argument_count(&self) -> usize {
        (Reader::new(self.words).u32("number of words").unwrap_or(0) as usize).saturating_sub(1)
    }

    /// The first argument, which for most commands is the key, and how many arguments there are.
    pub fn first_argument(&self) -> Option<(&'a [u8], usize)> {
        Some((self.arguments().next()?, self.argument_count()))
    }

    /// See [`Undo`].
    pub fn may_be_given_up(&self) -> bool {
        match self.row.undo {
            Undo::Never => false,
            Undo::WithCount => self.argument_count() > 1,
            Undo::BelowLevel10 | Undo::Always => true,
        }
    }

    /// [`Invocation::may_be_given_up`] from feature level 10 on.
    pub fn needs_undo(&self) -> bool {
        matches!(self.row.undo, Undo::Always)
    }

    /// Whether its row is modest, and it has neither newer options nor the moment of a script.
    #[inline]
    pub(crate) fn is_modest(&self) -> bool {
        self.row.is_modest && self.level == COLLECTIONS_LEVEL && self.moment.is_none()
    }

    /// Whether it makes a value out of whole keys.
    pub fn builds_from_keys(&self) -> bool {
        match self.row.growth {
            Growth::AtPaths { step } => self.has_broad_path(step),
            growth => matches!(growth, Growth::FirstKey | Growth::Sources),
        }
    }

    /// See [`Growth::AtPaths`].
    #[inline(never)]
    fn has_broad_path(&self, step: usize) -> bool {
        let count = if step == usize::MAX { 1 } else { usize::MAX };
        self.arguments().skip(1).step_by(step).take(count).any(commands::may_match_several)
    }

    /// Whether such a command makes its last key out of its first.
    pub fn builds_from_first_key(&self) -> bool {
        matches!(self.row.growth, Growth::FirstKey)
    }

    /// Whether it is a read that may make such a value in an entry, only to reply with it.
    pub fn builds_for_reply(&self) -> bool {
        match self.row.signature.name {
            "sunion" | "sdiff" => self.argument_count() > commands::ENTRY_SEARCHED_SETS_MAX,
            name => matches!(name, "zunion" | "zinter" | "zdiff" | "sort_ro"),
        }
    }

    /// The length that it gives to its first key, if that follows from its arguments.
    pub fn built_length(&self) -> Option<usize> {
        match self.row.growth {
            Growth::Estimate(bytes) => Some(bytes(self)),
            Growth::AtPaths { .. } => Some(self.words.len()),
            _ => None,
        }
    }

    /// How many elements it asks for, if it is a pop that adds them nowhere.
    pub fn popped_count(&self) -> Option<usize> {
        let name = self.row.signature.name;
        if self.row.signature.has(Flag::DenyOom) || !(is_pop(name) || name == "spop") {
            return None;
        }
        let last = self.arguments().last().filter(|_| self.may_be_given_up());
        Some(last.and_then(parse_integer).map_or(1, |count| count.unsigned_abs() as usize))
    }

    pub fn has_short_reply(&self) -> bool {
        self.replied_elements(u32::MAX as usize) == Some(0)
    }

    /// How many of a key's `len` elements its reply needs at most. `None`: it may need the whole key. A
    /// pop with a count needs one, if it may take only what fits.
    pub fn replied_elements(&self, len: usize) -> Option<usize> {
        /// The default `COUNT` of `XAUTOCLAIM`.
        const CLAIMED: usize = 100;
        let signature = &self.row.signature;
        match self.row.extent {
            _ if signature.has(Flag::ShortReply) => Some(0),
            Some(extent) => extent(self, len),
            None if self.builds_from_keys() => None,
            None if signature.has(Flag::Write) && !self.needs_undo() => Some(1),
            None if self.is_slow => extent::count(self, len).filter(|_| self.row.wait.is_some()),
            None if self.needs_undo() => {
                Some(extent::count(self, len).unwrap_or(CLAIMED).max(self.argument_count()))
            }
            None => Some(self.argument_count().saturating_sub(1)),
        }
    }

    /// The most that the elements in its request take in this database besides their bytes.
    pub fn element_bytes(&self, store: Option<&Store>) -> usize {
        let adds_elements =
            self.adds_bookkeeping() || (self.grows && matches!(self.row.growth, Growth::Request));
        if !adds_elements {
            return 0;
        }
        let count = self.argument_count().saturating_sub(1);
        let record =
            store.zip(self.arguments().next()).and_then(|(it, key)| it.collections().get(key));
        let of_key = record.map_or(0, |record| match record.packed_collection() {
            Some(bytes) => Collection::share_of_unpacking(bytes, count, self.words.len()),
            None if matches!(record.key_type(), Type::List | Type::Stream) => 0,
            // Each element may take another leaf to the next size class, until all leaves are there.
            None => (count * ELEMENT_BYTES).min(record.heap_bytes() / 16),
        });
        count * ELEMENT_BYTES + of_key
    }

    /// What it takes while it runs: a slice of each word, maybe a number for each in its reply, and the
    /// request that the node of its client keeps.
    pub fn running_bytes(&self) -> usize {
        let further_bytes = match self.row.signature.name {
            // These also keep a set of the ids.
            "xdelex" | "xackdel" => 40,
            _ if self.has_short_reply() => 0,
            _ => 8,
        };
        self.words.len() + self.argument_count() * (size_of::<&[u8]>() + further_bytes)
    }

    pub fn keys(&self) -> Vec<&'a [u8]> {
        let specs = self.row.signature.keys.iter();
        let needed = specs.clone().map(|spec| spec.arguments_needed()).max().unwrap_or(0);
        let arguments: Vec<_> = self.arguments().take(needed).collect();
        specs.flat_map(|spec| spec.places(&arguments)).map(|place| arguments[place]).collect()
    }

    /// See [`Growth::Bookkeeping`].
    pub fn adds_bookkeeping(&self) -> bool {
        matches!(self.row.growth, Growth::Bookkeeping)
    }

    /// Whether it only removes, because the expiry time that it gives has passed.
    pub fn expires_at_once(&self, now_ms: u64) -> bool {
        let NewExpiry::NotBefore(time) = self.row.new_expiry else { return false };
        self.adds_bookkeeping() && time(self, now_ms).is_some_and(|at_ms| at_ms <= now_ms)
    }

    /// An estimate of what it adds to the store, in bytes.
    pub(crate) fn growth_bytes(&self, store: Option<&Store>) -> usize {
        let bytes_of = |key| store?.record(key).map(|record| record.loaded_bytes());
        let copies = |skipped| self.arguments().skip(skipped).map(|key| bytes_of(key).unwrap_or(0));
        let made = match self.row.growth {
            Growth::None | Growth::Bookkeeping => 0,
            Growth::Request => self.element_bytes(store),
            Growth::AtPaths { step } if !self.has_broad_path(step) => {
                self.argument_count() / step * (ITEM_BYTES + COMMAND_GROWTH_BYTES)
            }
            Growth::FirstKey | Growth::AtPaths { .. } => copies(0).take(1).sum(),
            Growth::Sources => copies(1).sum(),
            Growth::Estimate(bytes) => {
                let replaced = self.arguments().next().and_then(bytes_of);
                bytes(self).saturating_sub(replaced.unwrap_or(0))
            }
        };
        ITEM_BYTES + COMMAND_GROWTH_BYTES + self.words.len() + made
    }

    /// Any argument may be a key. Removing a due key that the command does not use does no harm.
    pub(crate) fn visit_keys(&self, visit: &mut dyn FnMut(UsedKey<'_>)) {
        self.arguments().map(UsedKey::Named).for_each(&mut *visit);
        if self.row.search_condition.is_some_and(|it| it(&self.arguments().collect::<Vec<_>>())) {
            visit(UsedKey::Any);
        }
    }

    /// No key or field that gets its expiry time from it is due before the result.
    pub(crate) fn earliest_expiry(&self, times: Times) -> u64 {
        match self.row.new_expiry {
            NewExpiry::None => NEVER_MS,
            NewExpiry::OfSource => times.next_expiry_ms,
            NewExpiry::NotBefore(time) => time(self, times.now_ms).unwrap_or(NEVER_MS),
        }
    }

    /// A key, and the other key that gets its lease.
    pub fn passes_lease(&self) -> Option<(&'a [u8], &'a [u8])> {
        let NewExpiry::OfSource = self.row.new_expiry else { return None };
        let mut arguments = self.arguments();
        arguments.next().zip(arguments.next())
    }

    pub fn encode_words(name: &str, args: &[&[u8]]) -> Vec<u8> {
        let mut out = Vec::with_capacity(words_bytes(name, args));
        put_words(&mut out, name, args);
        out
    }

    /// The command for the log, with these words in place of its own, so that they are encoded once.
    pub fn to_entry(self, db: Db, name: &str, args: &[&[u8]]) -> Vec<u8> {
        const HEAD_BYTES: usize = 24;
        let op = RedisOp::to_write(db, Writing::Command(Invocation { words: &[], ..self }));
        let mut out = Vec::with_capacity(HEAD_BYTES + words_bytes(name, args));
        Command::Write { request: None, op }.encode(&mut out);
        // The length of the words is the last field.
        out.truncate(out.len() - size_of::<u32>());
        put_sized(&mut out, |out| put_words(out, name, args));
        out
    }
}

fn words_bytes(name: &str, args: &[&[u8]]) -> usize {
    (2 + args.len()) * size_of::<u32>()
        + name.len()
        + args.iter().map(|arg| arg.len()).sum::<usize>()
}

fn put_words(out: &mut Vec<u8>, name: &str, args: &[&[u8]]) {
    put_u32(out, 1 + args.len() as u32);
    put_blob(out, name.as_bytes());
    for arg in args {
        put_blob(out, arg);
    }
}

fn read_holder<'a>(reader: &mut Reader<'a>, level: FeatureLevel) -> Result<&'a [u8], Malformed> {
    let holder = reader.blob("holder")?;
    match holder.get(Holder::BYTES..) {
        Some([]) if level >= LEVEL_8 => Ok(holder),
        Some(marks) if level >= MARKED_JOBS => Marks::check(marks).map(|()| holder),
        _ => Err(Malformed("holder of a pop")),
    }
}

fn read_level(reader: &mut Reader<'_>) -> Result<FeatureLevel, Malformed> {
    match reader.u8("level of a command")?.into() {
        ..=COLLECTIONS_LEVEL => Err(Malformed("level of a command")),
        level @ ..=NEWEST_LEVEL => Ok(level),
        _ => Err(Malformed("level of a command, which is too new")),
    }
}

/// Why a command with this level is refused.
pub fn level_not_agreed(level: FeatureLevel) -> String {
    format!(
        "the command needs feature level {level}: upgrade all members, and then run `cltraft member \
         level {level}`; nothing was done"
    )
}

impl ReadOp {
    /// Its feature level if it uses collections or databases, otherwise 0.
    pub fn redis_level(&self) -> FeatureLevel {
        let ReadOp::Redis(read) = self else { return 0 };
        match &read.what {
            _ if super::level_of_db(read.db) > 0 => crate::LEVEL_13,
            Reading::Command(encoded) => Invocation::level_of(encoded),
            Reading::Typed(_, Sees::Digests) => crate::LEVEL_10,
            Reading::Typed(_, Sees::Keys(Some(Type::Json)) | Sees::Page(_, Some(Type::Json))) => {
                LEVEL_12
            }
            Reading::Index(read) => read.level(),
            Reading::Typed(..) => COLLECTIONS_LEVEL,
        }
    }
}
