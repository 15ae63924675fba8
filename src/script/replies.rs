//! What a script returns, as a reply in RESP2 or RESP3:
//! <https://redis.io/docs/latest/develop/programmability/lua-api/#data-type-conversion>

use super::SCRIPT_NESTING_MAX;
use super::format::before_zero;
use super::memory::LONG_BUFFER_BYTES;
use super::meter::Meter;
use super::native::as_number;
use super::numbers::{redis_text, truncate};
use crate::kv::parse_integer;
use crate::protocol::redis::resp::{
    CRLF, Version, put_array, put_bulk, put_integer, put_map, put_null, put_set,
};
use mlua::{Error, Result, Table, Value};

/// The format of a verbatim string and its colon, such as `txt:`.
pub const FORMAT_BYTES: usize = 4;

/// The clock is read after so many values.
const VALUES_PER_LOOK: usize = 64;

pub struct ReplyWriter<'a> {
    pub out: &'a mut Vec<u8>,
    pub meter: &'a Meter,
    /// The client's.
    pub version: Version,
    /// The script has chosen RESP3, so `true` and `false` are booleans, and not 1 and null.
    pub has_booleans: bool,
    pub bytes_max: usize,
    /// How many it has written.
    pub values: usize,
}

impl ReplyWriter<'_> {
    pub fn value(&mut self, value: &Value, depth: usize) -> Result<()> {
        match (value, as_number(value)) {
            // As in Redis, the fraction is lost.
            (_, Some(number)) => put_integer(self.out, truncate(number)),
            (Value::String(text), _) => {
                let text = text.as_bytes();
                if self.out.len() + text.len() >= LONG_BUFFER_BYTES {
                    self.meter.take_memory(text.len())?;
                    self.out.reserve_exact(self.bytes_max.saturating_sub(self.out.len()));
                }
                put_bulk(self.out, &text);
            }
            (Value::Boolean(truth), _) if self.has_booleans => {
                put_boolean(self.out, self.version, *truth);
            }
            (Value::Boolean(true), _) => put_integer(self.out, 1),
            (Value::Table(table), _) => self.table(table, depth + 1)?,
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
            return Err(Error::runtime(why));
        }
        Ok(())
    }

    fn table(&mut self, table: &Table, depth: usize) -> Result<()> {
        if depth > SCRIPT_NESTING_MAX {
            return Err(Error::runtime("reached lua stack limit"));
        }
        // The same table may be in the reply any number of times.
        self.meter.check_time()?;
        if self.scalar(table)? {
            return Ok(());
        }
        let (begin, mut count, mut head) = (self.out.len(), 0, Vec::new());
        if let Value::Table(map) = table.raw_get("map")? {
            for pair in map.pairs::<Value, Value>() {
                let (key, value) = pair?;
                self.value(&key, depth)?;
                self.value(&value, depth)?;
                count += 1;
            }
            put_map(&mut head, self.version, count);
        } else if let Value::Table(set) = table.raw_get("set")? {
            for pair in set.pairs::<Value, Value>() {
                self.value(&pair?.0, depth)?;
                count += 1;
            }
            put_set(&mut head, self.version, count);
        } else {
            // An array ends before the first nil.
            for item in table.sequence_values::<Value>() {
                self.value(&item?, depth)?;
                count += 1;
            }
            put_array(&mut head, count);
        }
        self.out.splice(begin..begin, head);
        Ok(())
    }

    /// Writes a table that stands for one value, such as `{ok = 'OK'}`. Returns false for any other.
    fn scalar(&mut self, table: &Table) -> Result<bool> {
        if let Value::String(text) = table.raw_get("err")? {
            put_line(self.out, b'-', before_zero(&text.as_bytes()));
        } else if let Value::String(text) = table.raw_get("ok")? {
            put_line(self.out, b'+', before_zero(&text.as_bytes()));
        } else if let Some(number) = as_number(&table.raw_get("double")?) {
            let text = match number {
                _ if number.is_nan() => "nan".to_owned(),
                0.0 if number.is_sign_negative() => "-0".to_owned(),
                _ => redis_text(number),
            };
            put_number(self.out, self.version, b',', text.as_bytes());
        } else if let Value::String(text) = table.raw_get("big_number")? {
            put_number(self.out, self.version, b'(', &on_one_line(&text.as_bytes()));
        } else if let Value::Table(verbatim) = table.raw_get("verbatim_string")?
            && let Value::String(format) = verbatim.raw_get("format")?
            && let Value::String(text) = verbatim.raw_get("string")?
        {
            let mut head = *b"   :";
            let format = format.as_bytes();
            head.iter_mut().zip(before_zero(&format)).take(3).for_each(|(to, from)| *to = *from);
            put_verbatim(self.out, self.version, &[&head[..], &text.as_bytes()].concat());
        } else {
            return Ok(false);
        }
        Ok(true)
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
    let (line, rest) = reply.split_at(memchr::memchr(b'\r', reply)?);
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
