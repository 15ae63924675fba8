//! `SETRANGE`, `SETBIT`, `INCRBYFLOAT`, `RENAME`, `RENAMENX` and `COPY` below feature level 7, where the
//! log has no operation for them.
//!
//! The client's node reads the value and makes the new one. It writes that only if the keys have not
//! changed meanwhile, as a client does with `WATCH`. Both steps are transactions, so nodes of every
//! version understand them.

use super::action::write_request;
use super::args::{SYNTAX_ERROR, integer};
use super::parts;
use crate::kv::{
    Blobs, Command, Condition, Expiry, Found, Limits, ReadOp, Request, RequestId, Stay, StepBuffer,
    StepOutcome, TimedOp, Transaction, TransactionStep, WatchedBuffer, WriteOp,
};
use crate::protocol::redis::resp::{put_bulk, put_error, put_integer, put_simple};
use crate::raft::Index;
use std::rc::Rc;

const OUT_OF_RANGE: &str = "ERR offset is out of range";
const NOT_A_BIT: &str = "ERR bit is not an integer or out of range";
const NOT_A_FLOAT: &str = "ERR value is not a valid float";
const NOT_FINITE: &str = "ERR increment would produce NaN or Infinity";
const NO_SUCH_KEY: &str = "ERR no such key";
const TOO_LONG: &str = "ERR string exceeds maximum allowed size (proto-max-bulk-len)";

#[derive(Debug, Clone, PartialEq)]
pub struct Edit {
    /// The key to read. Most commands also write it.
    key: Rc<[u8]>,
    what: What,
}

#[derive(Debug, Clone, PartialEq)]
enum What {
    SetRange { offset: usize, bytes: Vec<u8> },
    SetBit { offset: u32, bit: bool },
    Add(f64),
    Rename { to: Rc<[u8]>, only_if_absent: bool },
    Copy { to: Rc<[u8]>, replace: bool },
}

/// The result after a key was read.
#[derive(Debug, PartialEq)]
pub enum Edited {
    /// Nothing to write: this is the reply.
    Reply(Vec<u8>),
    /// Write this. If that succeeds, send this reply.
    Write { request: Request, reply: Vec<u8> },
}

/// The key as it was read.
struct KeySeen<'a> {
    value: Option<&'a [u8]>,
    stay: Stay,
    /// Whether the other key exists.
    is_other_there: bool,
}

/// What to write.
enum Made {
    Nothing,
    /// The new value. The key keeps its expiry time.
    Value(Vec<u8>),
    /// The other key gets the value of this one.
    Copy {
        to: Rc<[u8]>,
        and_delete: bool,
    },
}

pub(super) fn set_range(key: &[u8], offset: &[u8], bytes: &[u8]) -> Result<Edit, String> {
    let offset = usize::try_from(integer(offset)?).map_err(|_| OUT_OF_RANGE.to_owned())?;
    Ok(Edit { key: key.into(), what: What::SetRange { offset, bytes: bytes.to_vec() } })
}

pub(super) fn set_bit(key: &[u8], offset: &[u8], bit: &[u8]) -> Result<Edit, String> {
    let offset = parts::bit_offset(offset)?;
    let bit = match bit {
        b"0" => false,
        b"1" => true,
        _ => return Err(NOT_A_BIT.to_owned()),
    };
    Ok(Edit { key: key.into(), what: What::SetBit { offset, bit } })
}

pub(super) fn add(key: &[u8], delta: &[u8]) -> Result<Edit, String> {
    Ok(Edit { key: key.into(), what: What::Add(float(delta).ok_or(NOT_A_FLOAT)?) })
}

pub(super) fn rename(key: &[u8], to: &[u8], only_if_absent: bool) -> Edit {
    Edit { key: key.into(), what: What::Rename { to: to.into(), only_if_absent } }
}

pub(super) fn copy(key: &[u8], to: &[u8], mut options: &[&[u8]]) -> Result<Edit, String> {
    let mut replace = false;
    loop {
        options = match options {
            [] => break,
            [word, rest @ ..] if word.eq_ignore_ascii_case(b"replace") => {
                replace = true;
                rest
            }
            [word, number, rest @ ..] if word.eq_ignore_ascii_case(b"db") => {
                if integer(number)? != 0 {
                    return Err("ERR DB index is out of range".to_owned());
                }
                rest
            }
            _ => return Err(SYNTAX_ERROR.to_owned()),
        };
    }
    if key == to {
        return Err("ERR source and destination objects are the same".to_owned());
    }
    Ok(Edit { key: key.into(), what: What::Copy { to: to.into(), replace } })
}

/// As in Redis, infinity is a valid number, and only the sum has to be finite.
fn float(text: &[u8]) -> Option<f64> {
    let text = std::str::from_utf8(text).ok()?;
    text.parse().ok().filter(|number: &f64| !number.is_nan())
}

impl Edit {
    /// Bytes of memory that it keeps.
    pub fn bytes(&self) -> usize {
        let more = match &self.what {
            What::SetRange { bytes, .. } => bytes.len(),
            What::Rename { to, .. } | What::Copy { to, .. } => to.len(),
            What::SetBit { .. } | What::Add(_) => 0,
        };
        size_of::<Edit>() + self.key.len() + more
    }

    fn other(&self) -> Option<&Rc<[u8]>> {
        match &self.what {
            What::Rename { to, .. } | What::Copy { to, .. } => Some(to),
            What::SetRange { .. } | What::SetBit { .. } | What::Add(_) => None,
        }
    }

    fn keys(&self) -> Vec<Rc<[u8]>> {
        [Some(&self.key), self.other()].into_iter().flatten().cloned().collect()
    }

    /// The read before the write.
    pub fn read(&self, limits: &Limits) -> Request {
        let mut steps = StepBuffer::default();
        steps.push(&TransactionStep::Read(ReadOp::Versions(self.keys())));
        steps.push(&TransactionStep::Read(ReadOp::Values(vec![self.key.clone()])));
        steps.push(&TransactionStep::Read(ReadOp::Expiry(self.key.clone())));
        transaction(&WatchedBuffer::default(), &steps, limits)
    }

    /// What follows from the read. Fails if another node has answered something else.
    pub fn go_on(&self, read: &[StepOutcome], limits: &Limits) -> Result<Edited, String> {
        if matches!(read.get(1), Some(StepOutcome::Found(Found::Etcd(_)))) {
            return Err(
                "TRYAGAIN the key holds the cluster's first collection; nothing was done".into()
            );
        }
        let [
            StepOutcome::Found(Found::Versions(versions)),
            StepOutcome::Found(Found::Values(values)),
            StepOutcome::Found(Found::Expiry { stay, .. }),
        ] = read
        else {
            return Err("ERR the leader has answered something else".to_owned());
        };
        let seen = KeySeen {
            value: values.first().and_then(|value| value.as_deref()),
            stay: stay.unwrap_or_default(),
            is_other_there: versions.get(1).is_some_and(|version| *version > 0),
        };
        let mut reply = Vec::new();
        let made = self.make(&seen, limits, &mut reply).unwrap_or_else(|error| {
            put_error(&mut reply, &error);
            Made::Nothing
        });
        let mut steps = StepBuffer::default();
        let (condition, get) = (Condition::Always, false);
        match &made {
            Made::Nothing => return Ok(Edited::Reply(reply)),
            Made::Value(value) => {
                let expiry = Expiry::Keep;
                steps.push(&TransactionStep::Timed(TimedOp::Set {
                    key: &self.key,
                    value,
                    condition,
                    get,
                    expiry,
                }));
            }
            Made::Copy { to, and_delete } => {
                let value = seen.value.unwrap_or_default();
                let expiry = Expiry::from(seen.stay);
                steps.push(&TransactionStep::Timed(TimedOp::Set {
                    key: to,
                    value,
                    condition,
                    get,
                    expiry,
                }));
                if *and_delete {
                    steps.push(&TransactionStep::Write(WriteOp::Delete { key: &self.key }));
                }
            }
        }
        let mut watched = WatchedBuffer::default();
        for (key, version) in self.keys().iter().zip(versions) {
            watched.push(key, *version);
        }
        Ok(Edited::Write { request: transaction(&watched, &steps, limits), reply })
    }

    fn make(
        &self,
        seen: &KeySeen<'_>,
        limits: &Limits,
        reply: &mut Vec<u8>,
    ) -> Result<Made, String> {
        let there = seen.value.unwrap_or_default();
        let lengthened = |bytes: usize| {
            if bytes > limits.value_bytes_max as usize {
                return Err(TOO_LONG.to_owned());
            }
            let mut value = there.to_vec();
            value.resize(there.len().max(bytes), 0);
            Ok(value)
        };
        match &self.what {
            What::SetRange { bytes, .. } if bytes.is_empty() => {
                put_integer(reply, there.len() as i64);
                Ok(Made::Nothing)
            }
            What::SetRange { offset, bytes } => {
                let end = offset.saturating_add(bytes.len());
                let mut value = lengthened(end)?;
                value[*offset..end].copy_from_slice(bytes);
                put_integer(reply, value.len() as i64);
                Ok(Made::Value(value))
            }
            What::SetBit { offset, bit } => {
                let (at, mask) = (parts::byte_of(*offset), parts::mask(*offset));
                let mut value = lengthened(at + 1)?;
                put_integer(reply, i64::from(parts::bit(there, *offset)));
                value[at] = if *bit { value[at] | mask } else { value[at] & !mask };
                // As in Redis, a bit that has this value already is no change for `WATCH`.
                Ok(if value == there { Made::Nothing } else { Made::Value(value) })
            }
            What::Add(delta) => {
                let current = if seen.value.is_some() { float(there) } else { Some(0.0) };
                let sum = current.ok_or(NOT_A_FLOAT)? + delta;
                if !sum.is_finite() {
                    return Err(NOT_FINITE.to_owned());
                }
                let sum = (sum + 0.0).to_string().into_bytes(); // Adding zero turns -0 into 0.
                put_bulk(reply, &sum);
                Ok(Made::Value(sum))
            }
            What::Rename { .. } if seen.value.is_none() => Err(NO_SUCH_KEY.to_owned()),
            What::Rename { to, only_if_absent: true } if seen.is_other_there || *to == self.key => {
                put_integer(reply, 0);
                Ok(Made::Nothing)
            }
            What::Rename { to, only_if_absent } => {
                match only_if_absent {
                    true => put_integer(reply, 1),
                    false => put_simple(reply, "OK"),
                }
                if *to == self.key {
                    return Ok(Made::Nothing);
                }
                Ok(Made::Copy { to: to.clone(), and_delete: true })
            }
            What::Copy { to, replace } => {
                let is_done = seen.value.is_some() && (*replace || !seen.is_other_there);
                put_integer(reply, i64::from(is_done));
                if !is_done {
                    return Ok(Made::Nothing);
                }
                Ok(Made::Copy { to: to.clone(), and_delete: false })
            }
        }
    }
}

/// Asks for these steps, unless a watched key has changed.
pub fn transaction(watched: &WatchedBuffer, steps: &StepBuffer, limits: &Limits) -> Request {
    transaction_once(None, watched, steps, limits)
}

/// The same as a request of a session, which remembers the reply.
pub fn transaction_once(
    once: Option<(RequestId, &[u8])>,
    watched: &WatchedBuffer,
    steps: &StepBuffer,
    limits: &Limits,
) -> Request {
    let answer_bytes_max = limits.answer_bytes_max() as u32;
    let (watched, steps) = (watched.watched(), steps.steps());
    let (request, reply) = once.unzip();
    let transaction = Transaction { watched, answer_bytes_max, steps, reply };
    let op = WriteOp::Timed { stamp: 0, op: TimedOp::Transaction(transaction) };
    write_request(&Command::Write { request, op })
}

/// `MSETNX`: one transaction that happens only if none of the keys exists.
pub(super) fn put_absent(pairs: &[&[u8]], limits: &Limits) -> Result<Request, String> {
    let mut watched = WatchedBuffer::default();
    const ABSENT: Index = 0;
    for key in pairs.iter().step_by(2) {
        if !watched.contains(key) {
            watched.push(key, ABSENT);
        }
    }
    let pairs = Blobs::to_bytes(pairs.iter().copied());
    let pairs = Blobs::new(&pairs).map_err(|malformed| format!("ERR {malformed}"))?;
    let mut steps = StepBuffer::default();
    steps.push(&TransactionStep::Write(WriteOp::PutMany { pairs }));
    Ok(transaction(&watched, &steps, limits))
}
