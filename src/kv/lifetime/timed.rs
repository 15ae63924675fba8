//! Operations that depend on the time, and their encoding.
//!
//! No node uses its own clock when it applies one. The leader that proposes the operation writes a
//! *stamp* into its bytes, always at the same place, and all nodes use that. [`crate::Machine`]
//! makes sure that no stamp sets the time back. A key exists until an entry of the log removes it,
//! whatever any clock says. `node/expiry.rs` puts that entry before every request that would meet it.

use super::leases::read_lease_id;
use super::{LeaseId, Stay};
use crate::COLLECTIONS_LEVEL;
use crate::entry::opcode::Opcode;
use crate::redis::RedisOp;
use crate::{Condition, Transaction};
use raftkv_util::codec::{
    Malformed, Reader, put_blob, put_bool, put_i64, put_u8, put_u32, put_u64,
};
use std::cmp::Ordering;

/// The most expired keys that one entry removes. The next entry removes more.
pub const EXPIRED_PER_ENTRY_MAX: u32 = 1024;

/// The latest time at which a key may expire, in milliseconds of Unix time: the largest that Redis can
/// express.
pub const EXPIRES_AT_MAX: u64 = i64::MAX as u64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimedOp<'a> {
    /// Writes `value` if the condition holds, and sets when the key expires.
    Set {
        key: &'a [u8],
        value: &'a [u8],
        condition: Condition<'a>,
        /// Whether the outcome has the old value.
        get: bool,
        expiry: Expiry,
    },
    /// Changes when a key expires, if it exists and the condition holds.
    Expire {
        key: &'a [u8],
        expiry: Expiry,
        condition: TimeCondition,
        /// Whether the outcome has the value.
        get: bool,
    },
    /// Removes up to `keys_max` expired keys, the earliest first. The limit is in the log so that all
    /// nodes remove the same ones. Leaders propose it. `u32::MAX` removes all, over several turns.
    RemoveExpired {
        keys_max: u32,
    },
    Transaction(Transaction<'a>),
    /// Only the Redis protocol makes it.
    Redis(RedisOp<'a>),
}

/// When a key expires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expiry {
    Never,
    /// The key keeps the expiry that it has.
    Keep,
    /// This many milliseconds after the leader has received the write.
    After(i64),
    /// In milliseconds of Unix time.
    At(i64),
    /// When this lease ends.
    Lease(LeaseId),
}

/// The condition for changing when a key expires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum TimeCondition {
    Always,
    /// The key does not expire yet.
    Nx,
    /// The key expires already.
    Xx,
    /// The present time is earlier than the new one. A key that never expires counts as the latest.
    Gt,
    /// The present time is later than the new one, or the key never expires.
    Lt,
    /// The key expires already, and later than the new time.
    XxLt,
}

const NEVER: u8 = 0;
const KEEP: u8 = 1;
const AFTER: u8 = 2;
const AT: u8 = 3;
const LEASE: u8 = 4;

const CONDITIONS: [TimeCondition; 6] = [
    TimeCondition::Always,
    TimeCondition::Nx,
    TimeCondition::Xx,
    TimeCondition::Gt,
    TimeCondition::Lt,
    TimeCondition::XxLt,
];

impl<'a> TimedOp<'a> {
    pub(crate) fn opcode(&self) -> Opcode {
        match self {
            TimedOp::Set { .. } => Opcode::TimedSet,
            TimedOp::Expire { .. } => Opcode::Expire,
            TimedOp::RemoveExpired { .. } => Opcode::RemoveExpired,
            TimedOp::Transaction(Transaction { reply, steps, .. }) => {
                match (reply.is_some(), steps.redis_level().cmp(&COLLECTIONS_LEVEL)) {
                    (false, Ordering::Less) => Opcode::Transaction,
                    (true, Ordering::Less) => Opcode::Script,
                    (false, Ordering::Equal) => Opcode::RedisTransaction,
                    (true, Ordering::Equal) => Opcode::RedisScript,
                    (false, Ordering::Greater) => Opcode::LeveledTransaction,
                    (true, Ordering::Greater) => Opcode::LeveledScript,
                }
            }
            TimedOp::Redis(_) => Opcode::Redis,
        }
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        match *self {
            TimedOp::Set { key, value, condition, get, expiry } => {
                put_blob(out, key);
                condition.encode(out);
                put_bool(out, get);
                expiry.encode(out);
                put_blob(out, value);
            }
            TimedOp::Expire { key, expiry, condition, get } => {
                put_blob(out, key);
                expiry.encode(out);
                put_u8(out, condition.code());
                put_bool(out, get);
            }
            TimedOp::RemoveExpired { keys_max } => put_u32(out, keys_max),
            TimedOp::Transaction(transaction) => transaction.encode(out),
            TimedOp::Redis(op) => op.encode(out),
        }
    }

    #[inline(always)]
    pub(crate) fn read(opcode: Opcode, reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        Ok(match opcode {
            Opcode::TimedSet => TimedOp::Set {
                key: reader.blob("key")?,
                condition: Condition::read(reader)?,
                get: reader.bool("whether the old value is wanted")?,
                expiry: Expiry::read(reader)?,
                value: reader.blob("value")?,
            },
            Opcode::Expire => TimedOp::Expire {
                key: reader.blob("key")?,
                expiry: Expiry::read(reader)?,
                condition: TimeCondition::read(reader)?,
                get: reader.bool("whether the value is wanted")?,
            },
            Opcode::RemoveExpired => {
                TimedOp::RemoveExpired { keys_max: reader.u32("most keys to remove")? }
            }
            Opcode::Transaction | Opcode::RedisTransaction | Opcode::LeveledTransaction => {
                TimedOp::Transaction(Transaction::read(reader, false)?)
            }
            Opcode::Script | Opcode::RedisScript | Opcode::LeveledScript => {
                TimedOp::Transaction(Transaction::read(reader, true)?)
            }
            Opcode::Redis => TimedOp::Redis(RedisOp::read(reader)?),
            Opcode::OpenSession
            | Opcode::Put
            | Opcode::Delete
            | Opcode::CompareAndSet
            | Opcode::Increment
            | Opcode::Set
            | Opcode::Remove
            | Opcode::PutMany
            | Opcode::DeleteMany
            | Opcode::Append
            | Opcode::Flush
            | Opcode::SetUser
            | Opcode::DeleteUsers
            | Opcode::GrantLease
            | Opcode::EndLeases
            | Opcode::EtcdTxn
            | Opcode::Compact
            | Opcode::ChangeAuth
            | Opcode::RemoveDue
            | Opcode::ShiftTime
            | Opcode::ShiftGuess
            | Opcode::Evict
            | Opcode::ChangeFunctions
            | Opcode::ChangeIndex
            | Opcode::Configure
            | Opcode::ProtectQueues
            | Opcode::SettleHolds
            | Opcode::ReturnPop
            | Opcode::ReleaseHolds
            | Opcode::SettleDeliveries
            | Opcode::DecideDeliveries
            | Opcode::Unpark
            | Opcode::Load => return Err(Malformed("command kind")),
        })
    }

    /// Whether it gives a lease to a key.
    pub(crate) fn names_lease(&self) -> bool {
        match self {
            TimedOp::Set { expiry, .. } | TimedOp::Expire { expiry, .. } => {
                expiry.lease().is_some()
            }
            TimedOp::RemoveExpired { .. } | TimedOp::Redis(_) => false,
            TimedOp::Transaction(transaction) => transaction.steps.names_lease(),
        }
    }
}

impl From<Stay> for Expiry {
    fn from(stay: Stay) -> Self {
        match (stay.lease(), stay.expires_at()) {
            (Some(id), _) => Expiry::Lease(id),
            (None, 0) => Expiry::Never,
            (None, at) => Expiry::At(i64::try_from(at).unwrap_or(i64::MAX)),
        }
    }
}

/// What an [`Expiry`] means at a given time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ResolvedExpiry {
    Lives(Stay),
    /// The key expires at once.
    Expired,
}

impl Expiry {
    #[inline]
    pub(crate) fn lease(self) -> Option<LeaseId> {
        if let Expiry::Lease(id) = self { Some(id) } else { None }
    }

    /// What it means at the time `now` for a key whose lifetime is `current`.
    pub(crate) fn resolve(self, current: Stay, now: u64) -> ResolvedExpiry {
        let at = match self {
            Expiry::Never => return ResolvedExpiry::Lives(Stay::FOREVER),
            Expiry::Keep => return ResolvedExpiry::Lives(current),
            Expiry::Lease(id) => return ResolvedExpiry::Lives(Stay::with_lease(id)),
            Expiry::After(after) => i128::from(now) + i128::from(after),
            Expiry::At(at) => i128::from(at),
        };
        if at <= i128::from(now) || at <= 0 {
            return ResolvedExpiry::Expired;
        }
        ResolvedExpiry::Lives(Stay::until(u64::try_from(at).unwrap_or(u64::MAX)))
    }

    fn encode(self, out: &mut Vec<u8>) {
        match self {
            Expiry::Never => put_u8(out, NEVER),
            Expiry::Keep => put_u8(out, KEEP),
            Expiry::After(after) => {
                put_u8(out, AFTER);
                put_i64(out, after);
            }
            Expiry::At(at) => {
                put_u8(out, AT);
                put_i64(out, at);
            }
            Expiry::Lease(id) => {
                put_u8(out, LEASE);
                put_u64(out, id);
            }
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match reader.u8("kind of expiry")? {
            NEVER => Expiry::Never,
            KEEP => Expiry::Keep,
            AFTER => Expiry::After(reader.i64("milliseconds until the key goes")?),
            AT => Expiry::At(reader.i64("time at which the key goes")?),
            LEASE => Expiry::Lease(read_lease_id(reader)?),
            _ => return Err(Malformed("kind of expiry")),
        })
    }
}

impl TimeCondition {
    /// Whether the condition holds for a key whose lifetime would change from `current` to `wanted`. A
    /// key with a lease has no time.
    pub(crate) fn holds(self, current: Stay, wanted: ResolvedExpiry) -> bool {
        let current = current.expires_at();
        let wanted = match wanted {
            ResolvedExpiry::Expired => 0,
            ResolvedExpiry::Lives(stay) => match stay.expires_at() {
                0 => u64::MAX,
                at => at,
            },
        };
        let later_than_current = current != 0 && wanted > current;
        let earlier_than_current = current == 0 || wanted < current;
        match self {
            TimeCondition::Always => true,
            TimeCondition::Nx => current == 0,
            TimeCondition::Xx => current != 0,
            TimeCondition::Gt => later_than_current,
            TimeCondition::Lt => earlier_than_current,
            TimeCondition::XxLt => current != 0 && earlier_than_current,
        }
    }

    fn code(self) -> u8 {
        match self {
            TimeCondition::Always => 0,
            TimeCondition::Nx => 1,
            TimeCondition::Xx => 2,
            TimeCondition::Gt => 3,
            TimeCondition::Lt => 4,
            TimeCondition::XxLt => 5,
        }
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let code = reader.u8("condition of a time")?;
        let known = CONDITIONS.into_iter().find(|condition| condition.code() == code);
        known.ok_or(Malformed("condition of a time"))
    }
}
