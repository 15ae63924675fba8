//! A command as the log and the messages between nodes carry it.

use super::{BUILT_BYTES_MAX, Reading};
use crate::kv::{
    Blobs, COLLECTIONS_LEVEL, FeatureLevel, ITEM_BYTES, NEWEST_LEVEL, ReadOp, Store, parse_integer,
};
use crate::util::codec::{Malformed, Reader, put_blob, put_u8, put_u32, put_u64};
use crate::util::resp::Version;

/// How many sources of a command count for the estimate of its result.
const SOURCES_MAX: usize = 64;

const RESP3: u8 = 1;
const GROWS: u8 = 2;
const IS_SLOW: u8 = 4;
const HAS_MOMENT: u8 = 8;
/// A level above 7 follows the flags. Nodes of level 7 refuse this flag, so they never skip a command
/// that they do not know.
const HAS_LEVEL: u8 = 16;

/// A command, with everything besides the state that its result depends on.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Invocation<'a> {
    /// The lowest feature level whose nodes execute it. It is 7 or more.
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
    /// The name in lower case and the arguments, as [`Blobs`]. Only the command itself decodes them.
    pub words: &'a [u8],
}

impl<'a> Invocation<'a> {
    pub fn encode(&self, out: &mut Vec<u8>) {
        let flags = [
            (self.version == Version::Resp3, RESP3),
            (self.grows, GROWS),
            (self.is_slow, IS_SLOW),
            (self.moment.is_some(), HAS_MOMENT),
            (self.level > COLLECTIONS_LEVEL, HAS_LEVEL),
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
        put_blob(out, self.words);
    }

    pub fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        let flags = reader.u8("flags of a command")?;
        if flags >= 2 * HAS_LEVEL {
            return Err(Malformed("flags of a command"));
        }
        let level = if flags & HAS_LEVEL != 0 { read_level(reader)? } else { COLLECTIONS_LEVEL };
        let value_bytes_max = reader.u32("longest value")?;
        let mut moment = || Ok((reader.u64("time of a command")?, reader.u64("seed")?));
        Ok(Invocation {
            level,
            version: if flags & RESP3 != 0 { Version::Resp3 } else { Version::Resp2 },
            grows: flags & GROWS != 0,
            is_slow: flags & IS_SLOW != 0,
            value_bytes_max,
            moment: (flags & HAS_MOMENT != 0).then(&mut moment).transpose()?,
            words: reader.blob("words of a command")?,
        })
    }

    /// The level of an encoded invocation, without decoding the rest.
    pub fn level_of(encoded: &[u8]) -> FeatureLevel {
        match *encoded {
            [flags, level, ..] if flags & HAS_LEVEL != 0 => level.into(),
            _ => COLLECTIONS_LEVEL,
        }
    }

    /// The first argument, which for most commands is the key, and how many arguments there are.
    pub fn first_argument(&self) -> Option<(&'a [u8], usize)> {
        let mut reader = Reader::new(self.words);
        let count = reader.u32("number of words").ok()? as usize;
        reader.blob("name").ok()?;
        Some((reader.blob("argument").ok()?, count.saturating_sub(1)))
    }

    /// Whether its reply, or what it builds, may exceed the bounds after it has begun to change a key.
    /// Then it needs a way back. The others write only what is in their request, or only at their end.
    pub fn may_be_given_up(&self) -> bool {
        let Ok(words) = Blobs::new(self.words) else { return false };
        match words.iter().next().unwrap_or_default() {
            b"lpop" | b"rpop" | b"spop" | b"zpopmin" | b"zpopmax" => words.count() > 2,
            b"lmpop" | b"blmpop" | b"zmpop" | b"bzmpop" => true,
            b"xreadgroup" | b"xclaim" | b"xautoclaim" => true,
            _ => false,
        }
    }

    /// An estimate of what it adds to the store, in bytes.
    pub(super) fn growth_bytes(&self, store: Option<&Store>) -> usize {
        let Ok(blobs) = Blobs::new(self.words) else { return 0 };
        let mut words = blobs.iter();
        let bytes_of =
            |key| store.and_then(|store| store.stored(key)).map_or(0, |it| it.data.bytes());
        let offset =
            |word: Option<&[u8]>| word.and_then(parse_integer).unwrap_or(0).max(0) as usize;
        let made = match words.next().unwrap_or_default() {
            b"setrange" => offset(words.nth(1)).min(self.value_bytes_max as usize),
            b"setbit" => (offset(words.nth(1)) / 8).min(self.value_bytes_max as usize),
            b"restore" => words.nth(2).map_or(0, super::commands::restored_bytes),
            b"copy" | b"sort" => words.take(1).map(bytes_of).sum(),
            name if name.ends_with(b"store") => words.skip(1).take(SOURCES_MAX).map(bytes_of).sum(),
            _ => 0,
        };
        ITEM_BYTES + self.words.len() + made.min(BUILT_BYTES_MAX)
    }

    pub fn encode_words<'b>(name: &'b str, args: &[&'b [u8]]) -> Vec<u8> {
        let bytes = args.iter().map(|arg| size_of::<u32>() + arg.len()).sum::<usize>();
        let words = std::iter::once(name.as_bytes()).chain(args.iter().copied());
        Blobs::to_bytes_within(2 * size_of::<u32>() + name.len() + bytes, words)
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
pub(crate) fn level_not_agreed(level: FeatureLevel) -> String {
    format!(
        "the command needs feature level {level}: upgrade all members, and then run `cltraft member \
         level {level}`; nothing was done"
    )
}

impl ReadOp {
    /// Its feature level if it uses collections or databases, otherwise 0.
    pub(crate) fn redis_level(&self) -> FeatureLevel {
        let ReadOp::Redis(read) = self else { return 0 };
        match &read.what {
            Reading::Command(encoded) => Invocation::level_of(encoded),
            Reading::Strings(_) | Reading::Keys(..) => COLLECTIONS_LEVEL,
        }
    }
}
