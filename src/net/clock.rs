//! The clock of lease reads.

use rustix::time::{ClockId, clock_gettime};
use std::time::Duration;

/// The time since the machine started. Unlike `Instant`, it goes on while the machine is suspended.
pub(crate) fn since_boot() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Boottime)).expect("the boot lies in the past")
}
