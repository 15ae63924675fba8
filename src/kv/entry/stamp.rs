//! What the leader writes into an entry as it proposes it: its time, and the entry's allowance.
//!
//! A replicated result must not depend on the memory of one node. So the leader decides how many bytes
//! the entry may build or reply, and every node stops at the same step if it needs more. Entries
//! without an allowance have the fixed bounds of feature level 7.

use crate::FeatureLevel;
use crate::redis::Bounds;
use crate::rules::{MEASURED_STAMPS, STAMPED_ALLOWANCE};

/// From feature level 8 on, the time has the lower bits of the stamp, and the allowance in MiB the rest.
const TIME_BITS: u32 = 48;
const MIB: usize = 1024 * 1024;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stamp {
    /// In milliseconds of Unix time.
    pub now_ms: u64,
    /// It is rounded down to whole MiB, of which it must have one.
    pub allowance_bytes: Option<usize>,
}

impl Stamp {
    /// From level 10 on, this allowance says that the leader has executed the entry, as a script, and
    /// has measured that it fits. Nothing bounds such an entry when it is applied.
    pub const MEASURED_BYTES: usize = MIB.saturating_mul(u16::MAX as usize);
    pub const ALLOWANCE_BYTES_MAX: usize = Stamp::MEASURED_BYTES - MIB;

    pub(crate) fn is_measured(self, agreed_level: FeatureLevel) -> bool {
        agreed_level >= MEASURED_STAMPS && self.allowance_bytes == Some(Stamp::MEASURED_BYTES)
    }

    #[inline]
    pub fn encode(self) -> u64 {
        let Some(bytes) = self.allowance_bytes else { return self.now_ms };
        let mib = u16::try_from(bytes / MIB).unwrap_or(u16::MAX);
        u64::from(mib) << TIME_BITS | self.now_ms.min((1 << TIME_BITS) - 1)
    }

    #[inline]
    pub fn decode(stamp: u64, agreed_level: FeatureLevel) -> Self {
        match (stamp >> TIME_BITS) as usize {
            mib @ 1.. if agreed_level >= STAMPED_ALLOWANCE => {
                Stamp { now_ms: stamp & ((1 << TIME_BITS) - 1), allowance_bytes: Some(mib * MIB) }
            }
            _ => Stamp { now_ms: stamp, allowance_bytes: None },
        }
    }

    pub(crate) fn bounds(self) -> Bounds {
        self.allowance_bytes.map_or(Bounds::MAX, Bounds::allowance)
    }
}
