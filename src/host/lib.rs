//! The seam between a server and its machine: clocks, sockets, signals, secrets and the resident memory.
//!
//! In an ordinary build, each function here is its system call. With the
//! feature `simulation`, which only the tests enable, a thread can run a server on a simulated machine.
//! The two other inputs need no code here: the disk is the parameter `D` of the server, and other
//! randomness comes from `fastrand`'s generator of the thread, which a simulator seeds.

pub mod aio;
pub mod aligned;
pub mod environment;
pub mod private_files;
pub mod process_title;
#[cfg(feature = "simulation")]
pub mod simulation;
pub mod sockets;
pub mod stamp;
pub mod text_file;
pub mod watched_files;

use ring::rand::{SecureRandom, SystemRandom};
use rustix::time::{ClockId, clock_gettime};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Returns from the function with this value, if the thread runs a simulated machine.
#[cfg(feature = "simulation")]
#[macro_export]
macro_rules! return_if_simulated {
    (|$host:pat_param| $value:expr) => {
        if let Some($host) = $crate::simulation::current() {
            return $value;
        }
    };
}

#[cfg(not(feature = "simulation"))]
#[macro_export]
macro_rules! return_if_simulated {
    (|$host:pat_param| $value:expr) => {};
}

/// The monotonic clock.
#[inline]
pub fn now() -> Instant {
    return_if_simulated!(|host| *simulation::BOOT + host.since_boot());
    Instant::now()
}

/// The time since the machine started. Unlike [`now`], it goes on while the machine is suspended.
pub fn since_boot() -> Duration {
    read_clock(ClockId::Boottime)
}

/// The CPU time of this thread.
pub fn cpu_time() -> Duration {
    read_clock(ClockId::ThreadCPUTime)
}

#[inline]
fn read_clock(clock: ClockId) -> Duration {
    return_if_simulated!(|host| host.since_boot());
    Duration::try_from(clock_gettime(clock)).expect("these clocks begin at zero")
}

/// The time since 1970. A clock before that is wrong, and counts as 1970.
pub fn unix_time() -> Duration {
    return_if_simulated!(|host| host.unix_time());
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default()
}

/// Fills a key, a nonce or a password with random bytes that nobody can predict.
pub fn fill_secret(bytes: &mut [u8]) {
    return_if_simulated!(|_| fastrand::fill(bytes));
    SystemRandom::new().fill(bytes).expect("the kernel has random numbers");
}
