//! Reads an RDB file from pieces that are cut anywhere. It holds one key at a time.
//!
//! No record tells its length. So a record that is cut short is read again from its beginning, once
//! there are twice as many bytes.

use super::super::documents::{self, MODULE_VALUE};
use super::super::input::{BAD_FORMAT, Input, Parsed};
use super::super::{
    STREAM_4, STREAM_5, VALKEY_HASH, VALKEY_VERSION, crc64, is_saved_empty, layout_of, read_value,
};
use super::module_state::ModuleState;
use super::new_types::Templates;
use super::*;
use crate::{Data, Key, SavedKey, parse_integer};

const NAME_BYTES: usize = 9;
/// The oldest version with a checksum, which Redis 2.6 wrote.
const CHECKSUM_VERSION_MIN: u16 = 5;
/// Those of Redis 8.12 and Valkey 9.2. A later file is read as far as its records are known.
const NEWEST_VERSION: u16 = 17;
const NEWEST_VALKEY_VERSION: u16 = 81;
/// A type of Redis 8.8.
const ARRAY: u8 = 28;
/// A master that streams a file marks its end with so many hexadecimal digits. `redis-cli --rdb -`
/// cannot remove them.
const MARK_BYTES: usize = 40;
/// How much of a key's name an error shows, in bytes.
const SHOWN_NAME_BYTES: usize = 200;

pub const PRODUCERS: &str =
    "the ids by which streams recognize repeated messages of idempotent producers";

pub enum RdbItem {
    Key(SavedKey),
    /// A key that raftkv cannot hold, such as one whose type belongs to a module.
    RefusedKey {
        db: usize,
        key: Key,
        why: String,
    },
    /// The caller expands it, because only the caller knows how long a value may be.
    Bitmap {
        db: usize,
        key: Key,
        bitmap: CompressedBitmap,
        expires_at: u64,
    },
    /// `BLESS` has protected the next key from eviction.
    Blessing,
    /// A master of Valkey that does not fork sends its writes between the keys of a snapshot. A replica
    /// keeps that snapshot as its file.
    Write {
        db: usize,
        words: Vec<Vec<u8>>,
    },
    /// The code of a library of functions.
    Library(Vec<u8>),
    Search(SearchItem),
    /// Something other than a key that Redis would load, and raftkv does not, in words for its user.
    LeftOut(String),
}

/// What an RDB file says that it is.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RdbRole {
    Snapshot,
    /// Up to Redis 6.2: the beginning of an append-only file, whose commands follow in the same file.
    Preamble,
    /// The first file of an append-only directory, whose commands are in other files.
    Base,
}

impl RdbRole {
    /// Reads the properties at the beginning of a file.
    pub fn of(head: &[u8]) -> Self {
        let cx = detached_context(0);
        let mut input = Input::new(&cx, head.get(NAME_BYTES..).unwrap_or_default());
        while let Ok([PROPERTY]) = input.array()
            && let (Ok(name), Ok(value)) = (input.element(), input.element())
        {
            match (&name[..], &value[..]) {
                (b"aof-preamble", b"1") => return RdbRole::Preamble,
                (b"aof-base", b"1") => return RdbRole::Base,
                _ => {}
            }
        }
        RdbRole::Snapshot
    }
}

enum Record {
    Item(RdbItem),
    Items(Vec<RdbItem>),
    Database(usize),
    Expiry(u64),
    Blessing,
    Template(u64, Vec<Vec<u8>>),
    RedisVersion(String),
    End {
        checksum: u64,
    },
    /// Why this program cannot go on.
    Unknown(String),
    Ignored,
}

pub struct RdbReader {
    cx: Context,
    bytes: Vec<u8>,
    /// How many of these bytes are read, and how many of the whole file.
    read: usize,
    offset: u64,
    /// The next attempt waits for so many unread bytes.
    awaited_bytes: usize,
    has_all_bytes: bool,
    crc: u64,
    /// 0 until the name is read.
    version: u16,
    redis_version: String,
    templates: Templates,
    db: usize,
    /// That of the next key.
    expires_at: u64,
    has_ended: bool,
    is_preamble: bool,
    /// The further items of the last record, the next one last.
    waiting: Vec<RdbItem>,
}

impl RdbReader {
    /// Fields of hashes that have expired by `now_ms` are left out.
    pub fn new(now_ms: u64) -> Self {
        RdbReader {
            cx: detached_context(now_ms),
            bytes: Vec::new(),
            read: 0,
            offset: 0,
            awaited_bytes: NAME_BYTES,
            has_all_bytes: false,
            crc: 0,
            version: 0,
            redis_version: String::new(),
            templates: Templates::new(),
            db: 0,
            expires_at: 0,
            has_ended: false,
            is_preamble: false,
            waiting: Vec::new(),
        }
    }

    /// For a file in which commands may follow. Those may give an expired field a later time.
    pub fn of_preamble() -> Self {
        RdbReader { is_preamble: true, ..RdbReader::new(0) }
    }

    /// Whether a preamble has ended, so that [`RdbReader::unread`] is the beginning of the commands.
    pub fn is_at_commands(&self) -> bool {
        self.is_preamble && self.has_ended
    }

    /// That of the server which has written the file. Empty if the file has not said it.
    pub fn redis_version(&self) -> &str {
        &self.redis_version
    }

    pub fn unread(&self) -> &[u8] {
        &self.bytes[self.read..]
    }

    /// Where [`RdbReader::unread`] begins in the file.
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// An empty piece is the end of the file.
    pub fn feed(&mut self, piece: &[u8]) {
        self.bytes.drain(..std::mem::take(&mut self.read));
        self.bytes.extend_from_slice(piece);
        self.has_all_bytes = piece.is_empty();
    }

    /// `None`: it needs the next piece, or the file has ended and is sound. An error completes a
    /// sentence that begins with the name of the file.
    pub fn next_item(&mut self) -> Result<Option<RdbItem>, String> {
        self.read_item().map_err(|why| match self.version {
            ..=NEWEST_VERSION | VALKEY_VERSION..=NEWEST_VALKEY_VERSION => why,
            version => format!("has the unknown version {version} of the RDB format, and {why}"),
        })
    }

    fn read_item(&mut self) -> Result<Option<RdbItem>, String> {
        loop {
            let unread = &self.bytes[self.read..];
            if let Some(item) = self.waiting.pop() {
                return Ok(Some(item));
            } else if self.is_at_commands() {
                return Ok(None);
            } else if self.has_ended {
                return self.check_rest(unread).map(|()| None);
            } else if unread.len() < self.awaited_bytes && !self.has_all_bytes {
                return Ok(None);
            } else if self.version == 0 {
                self.version = version_of(unread)?;
                self.consume(NAME_BYTES);
                continue;
            }
            let mut input = Input::of_redis(&self.cx, unread);
            let record = self.read_record(&mut input);
            let (bytes, may_be_cut_short) = (unread.len() - input.left(), input.may_be_cut_short());
            self.cx.mailbox.take();
            match record {
                Err(_) if may_be_cut_short && !self.has_all_bytes => {
                    self.awaited_bytes = 2 * unread.len() + 1;
                }
                Err(_) if may_be_cut_short => return Err(self.damaged("it ends too early")),
                Err(_) => return Err(self.damaged("the record that begins there makes no sense")),
                Ok(Record::Unknown(why)) => return Err(why),
                Ok(Record::End { checksum }) => {
                    // With `rdbchecksum no`, Redis writes 0.
                    if checksum != 0 && checksum != crc64(self.crc, &[END]) {
                        return Err("is damaged: its checksum is wrong".to_owned());
                    }
                    self.has_ended = true;
                    self.consume(bytes);
                }
                Ok(record) => {
                    self.consume(bytes);
                    match record {
                        Record::Database(db) => self.db = db,
                        Record::Expiry(at_ms) => self.expires_at = at_ms,
                        Record::Blessing => return Ok(Some(RdbItem::Blessing)),
                        Record::Template(id, names) => _ = self.templates.insert(id, names),
                        Record::RedisVersion(version) => self.redis_version = version,
                        Record::Item(item) => {
                            self.expires_at = 0;
                            return Ok(Some(item));
                        }
                        Record::Items(items) => {
                            self.expires_at = 0;
                            self.waiting.extend(items.into_iter().rev());
                        }
                        _ => {}
                    }
                }
            }
        }
    }

    fn consume(&mut self, bytes: usize) {
        self.crc = crc64(self.crc, &self.bytes[self.read..self.read + bytes]);
        self.read += bytes;
        self.offset += bytes as u64;
        self.awaited_bytes = 0;
    }

    fn damaged(&self, what: &str) -> String {
        format!("is damaged at byte {}: {what}", self.offset)
    }

    fn check_rest(&self, rest: &[u8]) -> Result<(), String> {
        let has_length = match self.has_all_bytes {
            true => matches!(rest.len(), 0 | MARK_BYTES),
            false => rest.len() <= MARK_BYTES,
        };
        match has_length && rest.iter().all(u8::is_ascii_hexdigit) {
            true => Ok(()),
            false => Err(self.damaged("there are bytes after its end")),
        }
    }

    fn read_record(&self, input: &mut Input<'_>) -> Parsed<Record> {
        // A time before 1970 has passed, too.
        let expiry = |at_ms: i64| Record::Expiry(at_ms.max(1) as u64);
        let ([kind], is_valkey) = (input.array()?, self.version >= VALKEY_VERSION);
        match kind {
            END if self.version < CHECKSUM_VERSION_MIN => return Ok(Record::End { checksum: 0 }),
            END => return Ok(Record::End { checksum: u64::from_le_bytes(input.array()?) }),
            DATABASE => return Ok(Record::Database(input.size()?)),
            EXPIRY_MS => return Ok(expiry(i64::from_le_bytes(input.array()?))),
            EXPIRY_SECONDS => {
                return Ok(expiry(1000 * i64::from(i32::from_le_bytes(input.array()?))));
            }
            FUNCTIONS => return Ok(Record::Item(RdbItem::Library(input.element()?))),
            PROPERTY => match (&input.element()?[..], input.element()?) {
                // Up to Redis 6.2, a file may have the cache of scripts.
                (b"lua", _) => {
                    return Ok(Record::Item(RdbItem::LeftOut("the cache of scripts".to_owned())));
                }
                (b"redis-ver", version) => {
                    return Ok(Record::RedisVersion(String::from_utf8_lossy(&version).into()));
                }
                _ => {}
            },
            FREQUENCY => _ = input.array::<1>()?,
            IDLE_TIME => skip_numbers(input, 1)?,
            DATABASE_SIZES => skip_numbers(input, 2)?,
            SLOT_SIZES => skip_numbers(input, 3)?,
            MODULE_STATE => return Ok(Record::Items(ModuleState::read(input)?.items())),
            NO_EVICTION if !is_valkey => return Ok(Record::Blessing),
            TEMPLATE if !is_valkey => {
                return Ok(Record::Template(input.length()?, new_types::read_names(input)?));
            }
            VALKEY_WRITE if is_valkey => {
                let words = read_command(input)?;
                // A transaction may lack its beginning, so Valkey executes its commands one by one.
                if !matches!(&words[0].to_ascii_lowercase()[..], b"multi" | b"exec") {
                    return Ok(Record::Item(RdbItem::Write { db: self.db, words }));
                }
            }
            0x80.. => return Ok(self.unknown_record(kind, is_valkey)),
            _ => return self.read_key(kind, input),
        }
        Ok(Record::Ignored)
    }

    fn unknown_record(&self, kind: u8, is_valkey: bool) -> Record {
        let at = self.offset;
        Record::Unknown(match (kind, is_valkey) {
            (KEY_METADATA, false) => {
                format!("has a module's metadata of a key at byte {at}, which raftkv cannot keep")
            }
            (VALKEY_SLOT_IMPORT, true) => {
                "was saved during a migration of slots: let that end, and save again".to_owned()
            }
            _ => format!(
                "has a record of the unknown kind {kind} at byte {at}: it is damaged, or too new"
            ),
        })
    }

    fn read_key(&self, kind: u8, input: &mut Input<'_>) -> Parsed<Record> {
        let (db, key) = (self.db, Key::from(&input.element()?[..]));
        if kind == MODULE_VALUE {
            return Ok(Record::Item(match complete(documents::read(&self.cx, input, true))? {
                Ok(it) => {
                    RdbItem::Key(SavedKey::new(db, key, Data::Collection(it), self.expires_at))
                }
                Err(why) => RdbItem::RefusedKey { db, key, why },
            }));
        }
        if new_types::is_new(kind, self.version) {
            let expires_at = self.expires_at;
            return Ok(Record::Item(
                match new_types::read(&self.cx, input, kind, &self.templates)? {
                    NewValue::Plain(it) => {
                        RdbItem::Key(SavedKey::new(db, key, Data::Collection(it), expires_at))
                    }
                    NewValue::Bitmap(bitmap) => RdbItem::Bitmap { db, key, bitmap, expires_at },
                    NewValue::Refused(why) => RdbItem::RefusedKey { db, key, why: why.to_owned() },
                },
            ));
        }
        let is_old = old_types::is_old(kind);
        if (!is_old && layout_of(kind).is_err())
            || (kind == VALKEY_HASH && self.version < VALKEY_VERSION)
        {
            let (name, at) = (key[..key.len().min(SHOWN_NAME_BYTES)].escape_ascii(), self.offset);
            let what = if kind == ARRAY {
                "type array".to_owned()
            } else {
                format!("unknown type {kind}")
            };
            return Ok(Record::Unknown(format!(
                "has the key \"{name}\" of the {what} at byte {at}, so the rest cannot be read: \
                 delete that key in Redis, unless the file is damaged"
            )));
        }
        let data = if is_old {
            old_types::read(&self.cx, input, kind)?
        } else {
            complete(read_value(&self.cx, input, kind))?
        };
        // Faults of older servers have left such keys in files, and Redis skips them.
        if is_saved_empty(&data, kind) {
            return Ok(Record::Items(Vec::new()));
        }
        let saved = SavedKey::new(db, key, data, self.expires_at);
        let has_producers = matches!(kind, STREAM_4 | STREAM_5) && skip_producers(input)? > 0;
        Ok(if has_producers {
            Record::Items(vec![RdbItem::Key(saved), RdbItem::LeftOut(PRODUCERS.into())])
        } else {
            Record::Item(RdbItem::Key(saved))
        })
    }
}

fn version_of(file: &[u8]) -> Result<u16, String> {
    let name = file.get(..NAME_BYTES).unwrap_or_default();
    let digits = name.strip_prefix(b"REDIS").or_else(|| name.strip_prefix(b"VALKEY"));
    match digits.and_then(|digits| str::from_utf8(digits).ok()?.parse().ok()) {
        Some(version @ 1..) => Ok(version),
        _ => Err("is no RDB file of Redis or Valkey".to_owned()),
    }
}

/// An array of RESP, with at least one word.
fn read_command(input: &mut Input<'_>) -> Parsed<Vec<Vec<u8>>> {
    let word = |input: &mut Input<'_>| {
        let length = read_head(input, b'$')?;
        let word = input.raw(length)?.to_vec();
        if input.array()? == *b"\r\n" { Ok(word) } else { Err(BAD_FORMAT) }
    };
    match read_head(input, b'*')? {
        0 => Err(BAD_FORMAT),
        count => (0..count).map(|_| word(input)).collect(),
    }
}

/// A line with this marker and a number.
fn read_head(input: &mut Input<'_>, marker: u8) -> Parsed<usize> {
    const LINE_BYTES_MAX: usize = 24;
    let mut line = Vec::new();
    while !line.ends_with(b"\r\n") && line.len() < LINE_BYTES_MAX {
        line.extend(input.array::<1>()?);
    }
    let digits = line.strip_prefix(&[marker]).and_then(|it| it.strip_suffix(b"\r\n"));
    digits.and_then(parse_integer).and_then(|it| it.try_into().ok()).ok_or(BAD_FORMAT)
}

fn skip_numbers(input: &mut Input<'_>, count: usize) -> Parsed<()> {
    (0..count).try_for_each(|_| input.length().map(drop))
}

/// What a stream remembers of idempotent producers: two limits, the producers with the ids of their
/// messages and entries, and two counts. Returns the number of producers.
fn skip_producers(input: &mut Input<'_>) -> Parsed<u64> {
    skip_numbers(input, 2)?;
    let producers = input.length()?;
    for _ in 0..producers {
        input.element()?;
        for _ in 0..input.length()? {
            input.element()?;
            skip_numbers(input, 2)?;
        }
    }
    skip_numbers(input, 2).map(|()| producers)
}
