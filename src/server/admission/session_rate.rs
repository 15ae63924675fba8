//! How fast clients at one address may open sessions.
//!
//! The cluster remembers a limited number of sessions, and forgets the least recently used one for the
//! next (`kv/machine/session.rs`). So a client that opens very many would end those of all others, and
//! their retries would fail. With this limit that takes longer than any retry.

use std::collections::hash_map::RandomState;
use std::hash::BuildHasher;
use std::net::IpAddr;
use std::time::{Duration, Instant};

/// Sessions that an address may open at once.
pub const SESSIONS_AT_ONCE: u32 = 1024;
/// Sessions that it may open in each second from then on.
pub const SESSIONS_PER_SECOND: u32 = 50;
/// The time in which an address earns another session.
const EARNED_IN: Duration = Duration::from_millis(1000 / SESSIONS_PER_SECOND as u64);
/// Addresses share so many accounts, so their number needs no limit.
const ACCOUNTS: usize = 1024;

#[derive(Debug)]
pub struct SessionRate {
    hasher: RandomState,
    /// When each account will have earned all that was spent.
    earned_at: Box<[Instant]>,
}

impl SessionRate {
    pub fn new(now: Instant) -> Self {
        let earned_at = vec![now; ACCOUNTS].into_boxed_slice();
        SessionRate { hasher: RandomState::new(), earned_at }
    }

    /// Whether a client at this address may open a session now.
    pub fn admit(&mut self, address: IpAddr, now: Instant) -> bool {
        let account = self.hasher.hash_one(network(address)) as usize % ACCOUNTS;
        let earned_at = self.earned_at[account].max(now) + EARNED_IN;
        let admits = earned_at <= now + EARNED_IN * SESSIONS_AT_ONCE;
        if admits {
            self.earned_at[account] = earned_at;
        }
        admits
    }
}

/// A machine has all addresses of its network of IPv6.
fn network(address: IpAddr) -> u64 {
    match address {
        IpAddr::V4(address) => address.to_bits().into(),
        IpAddr::V6(address) => (address.to_bits() >> 64) as u64,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_address_opens_many_sessions_at_once_and_then_a_few_a_second() {
        let now = Instant::now();
        let mut rate = SessionRate::new(now);
        let mut opened = |address: &str, now| {
            let address: IpAddr = address.parse().unwrap();
            (0..10_000).filter(|_| rate.admit(address, now)).count()
        };
        assert_eq!(opened("10.0.0.1", now), SESSIONS_AT_ONCE as usize);
        let later = now + Duration::from_secs(2);
        assert_eq!(opened("10.0.0.1", later), 2 * SESSIONS_PER_SECOND as usize);
        // Two addresses seldom share an account, and hardly ever do all of these.
        let others = ["10.0.0.2", "10.0.0.3", "10.0.0.4", "10.0.0.5"].map(|one| opened(one, later));
        assert!(others.contains(&(SESSIONS_AT_ONCE as usize)), "{others:?}");
        // By now, an account that these share with an earlier address has refilled a little.
        let later = later + Duration::from_secs(1);
        let (one, other) = (opened("fd00::1", later), opened("fd00::2", later));
        assert!(one > 0 && other == 0, "{one}, {other}: a machine has both");
    }
}
