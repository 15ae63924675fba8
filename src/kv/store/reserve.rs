//! How far the memory that is reserved for search indexes can be trusted.

use super::Store;
use std::fmt;

/// The memory that search indexes are going to need.
pub(crate) struct Reserve {
    pub bytes: usize,
    pub certainty: Certainty,
}

/// It is not part of the state, because each node builds its indexes at its own pace.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Certainty {
    /// Reading a key or a failed build has shown the need.
    #[default]
    Proven,
    /// It includes the forecast of a build that may well fit.
    Forecast,
    /// That forecast judges by the first keys alone, and so may be wrong by any factor.
    Extrapolated,
}

impl fmt::Debug for Certainty {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Certainty")
    }
}

impl Store {
    pub(crate) fn set_reserve(&mut self, reserve: Reserve) {
        self.set_reserved_bytes(reserve.bytes);
        self.reserve_certainty = reserve.certainty;
    }

    /// Also if it is extrapolated.
    #[inline]
    pub fn is_reserve_forecast(&self) -> bool {
        self.reserve_certainty != Certainty::Proven
    }

    #[inline]
    pub fn is_reserve_extrapolated(&self) -> bool {
        self.reserve_certainty == Certainty::Extrapolated
    }
}
