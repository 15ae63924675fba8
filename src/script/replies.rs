//! What a script returns, as a reply in RESP2 or RESP3:
//! <https://redis.io/docs/latest/develop/programmability/lua-api/#data-type-conversion>

use super::SCRIPT_NESTING_MAX;
use super::format::before_zero;
use super::memory::LONG_BUFFER_BYTES;
use super::meter::Meter;
use super::numbers::{put_redis_text, truncate};
use super::stack::{Error, Result, Table, Value};
use raftkv_kv::parse_integer;
use raftkv_protocol::redis::resp::{
    CRLF, Version, put_array, put_bulk, put_integer, put_map, put_null, put_set,
};
use std::ops::Range;

/// The format of a verbatim string and its colon, such as `txt:`.
pub const FORMAT_BYTES: usize = 4;

/// The clock is read after so many values.
const VALUES_PER_LOOK: usize = 64;

pub struct ReplyWriter<'a> {
    pub out: &'a mut Vec<u8>,
    pub meter: &'a Meter<'a>,
    /// The client's.
    pub version: Version,
    /// The script has chosen RESP3, so `true` and `false` are booleans, and not 1 and null.
    pub has_booleans: bool,
    pub bytes_max: usize,
    /// How many it has written.
    pub values: usize,
}

impl ReplyWriter<'_> {
    pub fn value(&mut self, value: Value<'_>, depth: usize) -> Result<()> {
        match value {
            // As in Redis, the fraction is lost.
            Value::Number(number) => put_integer(self.out, truncate(number)),
            Value::String(text) => {
                if self.out.len() + text.len() >= LONG_BUFFER_BYTES {
                    self.meter.take_memory(text.len()).map_err(Error::new)?;
                    self.out.reserve_exact(self.bytes_max.saturating_sub(self.out.len()));
                }
                put_bulk(self.out, text);
            }
            Value::Boolean(truth) if self.has_booleans => {
                put_boolean(self.out, self.version, truth)
            }
            Value::Boolean(true) => put_integer(self.out, 1),
            Value::Table(table) => self.table(table, depth + 1)?,
            _ => put_null(self.out, self.version),
        }
        self.values += 1;
        if self.values.is_multiple_of(VALUES_PER_LOOK) {
            self.meter.check_time()?;
        }
        if self.out.len() > self.bytes_max {
            let why = format!(
                "the reply of the script is longer than {} bytes (--value-bytes-max, --memory-limit); \
                 nothing was done",
                self.bytes_max
            );
            return Err(Error::new(why));
        }
        Ok(())
    }

    fn table(&mut self, table: Table<'_>, depth: usize) -> Result<()> {
        if depth > SCRIPT_NESTING_MAX {
            return Err(Error::new("reached lua stack limit"));
        }
        // The same table may be in the reply any number of times.
        self.meter.check_time()?;
        for name in ["err", "ok", "double", "big_number", "verbatim_string", "map", "set"] {
            if table.field(name, |value| self.tagged(name, value, depth))? {
                return Ok(());
            }
        }
        // An array ends before the first nil, which is usually where `#` says.
        let (begin, length, mut count) = (self.out.len(), table.length(), 0);
        put_array(self.out, length as usize);
        let head = begin..self.out.len();
        while table.item(count + 1, |item| match item {
            Value::Nil => Ok(false),
            _ => self.value(item, depth).map(|()| true),
        })? {
            count += 1;
        }
        if count != length {
            self.replace(head, &|out| put_array(out, count as usize));
        }
        Ok(())
    }

    /// Writes a table that stands for the value of one field, such as `{ok = 'OK'}`. Returns false if
    /// this field does not make it such a table.
    fn tagged(&mut self, name: &str, value: Value<'_>, depth: usize) -> Result<bool> {
        let version = self.version;
        match (value, name) {
            (Value::String(text), "err") => put_line(self.out, b'-', before_zero(text)),
            (Value::String(text), "ok") => put_line(self.out, b'+', before_zero(text)),
            (Value::Number(number), "double") => {
                let mut text = Vec::new();
                match number {
                    _ if number.is_nan() => text.extend_from_slice(b"nan"),
                    0.0 if number.is_sign_negative() => text.extend_from_slice(b"-0"),
                    _ => put_redis_text(&mut text, number),
                }
                put_number(self.out, version, b',', &text);
            }
            (Value::String(text), "big_number") => {
                put_number(self.out, version, b'(', &on_one_line(text));
            }
            (Value::Table(verbatim), "verbatim_string") => return self.verbatim(verbatim),
            (Value::Table(members), "map" | "set") => {
                let (begin, is_map, mut count) = (self.out.len(), name == "map", 0);
                members.for_each(|key, value| {
                    count += 1;
                    self.value(key, depth)?;
                    if is_map { self.value(value, depth).map(|()| true) } else { Ok(true) }
                })?;
                let put_head = if is_map { put_map } else { put_set };
                self.replace(begin..begin, &|out| put_head(out, version, count));
            }
            _ => return Ok(false),
        }
        Ok(true)
    }

    fn verbatim(&mut self, verbatim: Table<'_>) -> Result<bool> {
        verbatim.field("format", |format| {
            verbatim.field("string", |text| {
                let (Value::String(format), Value::String(text)) = (format, text) else {
                    return Ok(false);
                };
                let mut head = *b"   :";
                head.iter_mut().zip(before_zero(format)).take(3).for_each(|(to, from)| *to = *from);
                put_verbatim(self.out, self.version, &[&head[..], text].concat());
                Ok(true)
            })
        })
    }

    /// Gives elements that are written already their head.
    fn replace(&mut self, old: Range<usize>, put_head: &dyn Fn(&mut Vec<u8>)) {
        let mut head = Vec::new();
        put_head(&mut head);
        self.out.splice(old, head);
    }
}

fn on_one_line(text: &[u8]) -> Vec<u8> {
    text.iter().map(|byte| if matches!(byte, b'\r' | b'\n') { b' ' } else { *byte }).collect()
}

fn put_line(out: &mut Vec<u8>, kind: u8, text: &[u8]) {
    out.push(kind);
    out.extend(on_one_line(text));
    out.extend_from_slice(CRLF);
}

fn put_boolean(out: &mut Vec<u8>, version: Version, truth: bool) {
    match version {
        Version::Resp2 => put_integer(out, i64::from(truth)),
        Version::Resp3 => put_line(out, b'#', if truth { b"t" } else { b"f" }),
    }
}

/// A double or a big number.
fn put_number(out: &mut Vec<u8>, version: Version, kind: u8, text: &[u8]) {
    match version {
        Version::Resp2 => put_bulk(out, text),
        Version::Resp3 => put_line(out, kind, text),
    }
}

/// `body` begins with the format.
fn put_verbatim(out: &mut Vec<u8>, version: Version, body: &[u8]) {
    let begin = out.len();
    match version {
        Version::Resp2 => put_bulk(out, body.get(FORMAT_BYTES..).unwrap_or_default()),
        Version::Resp3 => {
            put_bulk(out, body);
            out[begin] = b'=';
        }
    }
}

/// Takes the line at the front of a reply. Returns its first byte, and the rest without the line end.
pub fn take_line<'a>(reply: &mut &'a [u8]) -> Option<(u8, &'a [u8])> {
    let (line, rest) = reply.split_at(reply.iter().position(|byte| *byte == b'\r')?);
    *reply = rest.get(CRLF.len()..).unwrap_or_default();
    line.split_first().map(|(kind, text)| (*kind, text))
}

/// The reply of a script in `version`, whichever version it was written in. A session remembers the
/// first reply, and the retry may come over a connection with the other version.
pub fn convert_reply(mut reply: &[u8], version: Version) -> Vec<u8> {
    let mut out = Vec::with_capacity(reply.len());
    while let Some((kind, text)) = take_line(&mut reply) {
        match (kind, parse_integer(text).and_then(|count| usize::try_from(count).ok())) {
            (b'_', _) | (b'$' | b'*', None) => put_null(&mut out, version),
            (b'#', _) => put_boolean(&mut out, version, text == b"t"),
            (b',' | b'(', _) => put_number(&mut out, version, kind, text),
            (b'%', Some(count)) => put_map(&mut out, version, count),
            (b'~', Some(count)) => put_set(&mut out, version, count),
            (b'$' | b'=', Some(length)) => {
                let (body, rest) = reply.split_at(length.min(reply.len()));
                reply = rest.get(CRLF.len()..).unwrap_or_default();
                match kind {
                    b'$' => put_bulk(&mut out, body),
                    _ => put_verbatim(&mut out, version, body),
                }
            }
            _ => put_line(&mut out, kind, text),
        }
    }
    out
}
