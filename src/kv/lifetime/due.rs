//! What a leader needs to know to keep requests away from due keys: which keys a request uses, and which
//! expiry times an entry may set. This also has the entry that removes one due key.

use super::Stay;
use super::timed::ResolvedExpiry;
use crate::entry::op::Op;
use crate::entry::opcode::{Family, Opcode, Traits};
use crate::etcd::{Touch, touched, touched_by_range};
use crate::redis::Reading;
use crate::{Command, EntryKind, Load, LoadStep, ReadOp, Record, Request};
use raftkv_util::codec::{Malformed, Reader, put_blob, put_u8, put_u64};

/// Later than every expiry time.
pub const NEVER_MS: u64 = u64::MAX;

/// An entry that removes whatever is due at its stamp from the keys of one name, in all databases.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RemoveDue<'a> {
    pub stamp: u64,
    pub key: &'a [u8],
}

impl<'a> RemoveDue<'a> {
    pub fn to_bytes(self) -> Vec<u8> {
        let mut out = Vec::new();
        put_u8(&mut out, Opcode::RemoveDue as u8);
        put_u64(&mut out, self.stamp);
        put_blob(&mut out, self.key);
        out
    }

    pub fn decode(command: &'a [u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(command);
        reader.u8("command kind")?;
        let removal = RemoveDue { stamp: reader.u64("stamp")?, key: reader.blob("key")? };
        reader.finish("command: bytes after its end").map(|()| removal)
    }
}

/// A key on which the result of a request depends.
#[derive(Debug, Clone, Copy)]
pub enum UsedKey<'a> {
    Named(&'a [u8]),
    /// The request reads the values of the strings from the first key on, and before the second.
    Values(&'a [u8], Option<&'a [u8]>),
    /// The request searches, so it may meet any key.
    Any,
}

type Visitor<'v> = &'v mut dyn FnMut(UsedKey<'_>);

impl Request {
    /// Shows every key that it may use, and possibly others. As in Redis, counting the keys uses none.
    pub fn visit_keys(&self, visit: Visitor<'_>) {
        match self {
            Request::Get { key } => visit(UsedKey::Named(key)),
            Request::Read(op) => op.step().op.visit_keys(visit),
            Request::Write { command } if EntryKind::of(command) == EntryKind::Load => {
                visit(UsedKey::Any)
            }
            Request::Write { command } => match Command::decode(command) {
                Ok(Command::Write { op, .. }) => {
                    op.ops().for_each_step(|it| it.op.visit_keys(visit))
                }
                Ok(Command::Txn(txn)) => touched(txn.request, &mut |it| visit(used_by(it))),
                Ok(Command::OpenSession | Command::Users(_) | Command::Lease(_))
                | Ok(Command::Compact { .. })
                | Err(_) => {}
            },
            Request::Digest | Request::Backup(_) | Request::Member(_) | Request::Lease(_) => {}
        }
    }
}

fn used_by(touch: Touch<'_>) -> UsedKey<'_> {
    match touch.range_end {
        [] => UsedKey::Named(touch.key),
        [0] => UsedKey::Values(touch.key, None),
        end => UsedKey::Values(touch.key, Some(end)),
    }
}

impl Op<'_> {
    pub fn visit_keys(&self, visit: Visitor<'_>) {
        match self {
            Op::Command(command) => command.visit_keys(visit),
            Op::ReadCommand(encoded) => Reading::invocation(encoded).visit_keys(visit),
            Op::Read(ReadOp::Range(range), _) if range.with_values => {
                visit(UsedKey::Values(&range.start, range.end.as_deref()));
            }
            Op::Read(ReadOp::Range(_) | ReadOp::RandomKey, _) => visit(UsedKey::Any),
            Op::Read(ReadOp::Etcd(range), _) => {
                touched_by_range(range).map(used_by).into_iter().for_each(visit)
            }
            op => op.for_each_key(|used| visit(UsedKey::Named(used.key))),
        }
    }

    /// No key or field that gets its expiry time from this operation is due before the result.
    #[inline]
    pub fn earliest_expiry(&self, times: Times) -> u64 {
        let earliest = match self {
            Op::Set { expiry, .. } | Op::Expire { expiry, .. } => {
                match expiry.resolve(Stay::FOREVER, times.now_ms) {
                    ResolvedExpiry::Lives(stay) => or_never(stay.expires_at()),
                    ResolvedExpiry::Expired => NEVER_MS,
                }
            }
            Op::Command(command) => command.earliest_expiry(times),
            _ => NEVER_MS,
        };
        // A time that has come removes its key at once.
        earliest.max(times.now_ms.saturating_add(1))
    }
}

/// What the expiry times of an entry depend on, in milliseconds of Unix time.
#[derive(Debug, Clone, Copy)]
pub struct Times {
    /// The stamp of the entry.
    pub now_ms: u64,
    /// No key that exists before the entry expires earlier.
    pub next_expiry_ms: u64,
}

impl Load<'_> {
    /// No key or field that it loads is due before the result, which may be in the past.
    pub fn earliest_expiry(&self) -> u64 {
        let earliest = match &self.step {
            LoadStep::Keys(keys) => keys.iter().map(|it| or_never(it.stay.expires_at())).min(),
            LoadStep::Records { records, .. } => {
                let of_records = records.iter().map(|record| match record {
                    Record::String(destination, _) => or_never(destination.expires_at),
                    // The times of fields are among the elements, which earlier steps have brought.
                    Record::End(_) => 0,
                    Record::Begin(_) | Record::Element(..) | Record::More(_) => NEVER_MS,
                });
                of_records.min()
            }
            LoadStep::Undo(undo) => Some(undo.earliest_expiry()),
            _ => None,
        };
        earliest.unwrap_or(NEVER_MS)
    }
}

fn or_never(expires_at: u64) -> u64 {
    if expires_at == 0 { NEVER_MS } else { expires_at }
}

impl Command<'_> {
    /// Whether commands of this kind can advance the log's time, or set expiry times.
    pub fn may_set_times(command: &[u8]) -> bool {
        let family = Traits::of(command).map(|traits| traits.family);
        matches!(family, Some(Family::TimedWrite))
            || matches!(
                EntryKind::of(command),
                EntryKind::Load | EntryKind::RemoveDue | EntryKind::TimeShift
            )
            || !crate::QueuesChange::returned_deliveries(command).is_empty()
    }
}
