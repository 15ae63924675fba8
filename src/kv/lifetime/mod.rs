//! The lifetime of keys: for ever, until a time, or with a lease.

pub(super) mod due;
pub(super) mod eviction;
pub mod leases;
pub(super) mod shift;
pub mod timed;

use leases::{LeaseId, is_negative};
use raftkv_raft::Index;
use raftkv_util::codec::{Malformed, Reader, put_u64};
use timed::EXPIRES_AT_MAX;

/// When an operation is executed, according to the log.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct EntryMoment {
    /// The index of its entry.
    pub index: Index,
    /// In milliseconds of Unix time.
    pub now_ms: u64,
}

/// The lifetime of a key: for ever, until a time, or as long as a lease. See [`Stay::expires_at`] and
/// [`Stay::lease`].
// Snapshots and answers have it as one number, or as two if the lease has a negative id.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Stay {
    number: u64,
    /// The highest bit of the lease's id, for which the number has no space.
    is_negative: bool,
}

/// No time is so late. No lease has the id 0, so this number alone says that a whole id follows.
const OF_LEASE: u64 = 1 << 63;

impl Stay {
    pub const FOREVER: Stay = Stay { number: 0, is_negative: false };

    /// In milliseconds of Unix time; 0: for ever.
    pub fn until(at: u64) -> Self {
        Stay::from_number(at.min(EXPIRES_AT_MAX))
    }

    pub fn with_lease(id: LeaseId) -> Self {
        Stay { number: OF_LEASE | id, is_negative: is_negative(id) }
    }

    #[doc(hidden)]
    pub fn from_number(number: u64) -> Self {
        Stay { number, is_negative: false }
    }

    /// It lacks the sign of a lease's id.
    #[doc(hidden)]
    pub fn number(self) -> u64 {
        self.number
    }

    #[inline]
    #[doc(hidden)]
    pub fn encode(self, out: &mut Vec<u8>) {
        if self.is_negative {
            put_u64(out, OF_LEASE);
        }
        put_u64(out, self.number);
    }

    #[inline]
    #[doc(hidden)]
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match reader.u64("how long a key stays")? {
            OF_LEASE => Stay::with_lease(reader.u64("id of a lease")?),
            number => Stay::from_number(number),
        })
    }

    /// When the key expires, in milliseconds of Unix time; 0 if it has no such time.
    #[inline]
    pub fn expires_at(self) -> u64 {
        if self.number < OF_LEASE { self.number } else { 0 }
    }

    /// Whether the key has an expiry time, and that time has come.
    #[inline]
    #[doc(hidden)]
    pub fn is_over(self, now_ms: u64) -> bool {
        (1..=now_ms).contains(&self.expires_at())
    }

    /// The lease with which the key ends, if any.
    #[inline]
    pub fn lease(self) -> Option<LeaseId> {
        let id = if self.is_negative { self.number } else { self.number & !OF_LEASE };
        (self.number >= OF_LEASE).then_some(id)
    }
}
