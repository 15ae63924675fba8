//! The budget for long request messages of etcd's clients while they arrive.
//!
//! A handler collects such a message outside of the inbox, so the limit for inboxes does not bound it.
//! Instead the message needs a *grant* for its whole length before more than its beginning is read.
//! Since a grant covers the whole message, every message that has one can complete. Connections take
//! turns at the grants, and none may have more than a part of them.

use super::Admission;
use super::memory::{Charge, Total};
use raftkv_config::Config;
use raftkv_net::ConnId;
use std::collections::VecDeque;

/// The part of `--unserved-bytes-max` for all grants.
const GRANTS_PART: usize = 2;
/// The part of all grants that one connection may have.
const CONNECTION_GRANTS_PART: usize = 4;

#[derive(Debug)]
pub struct UploadBudget {
    granted: Total,
    granted_bytes_max: usize,
    /// Connections with messages that wait for a grant, each at most once.
    pub waiting: VecDeque<ConnId>,
}

impl UploadBudget {
    pub fn new(config: &Config) -> Self {
        let granted_bytes_max = config.unserved_bytes_max / GRANTS_PART;
        UploadBudget { granted: Total::default(), granted_bytes_max, waiting: VecDeque::new() }
    }

    /// An empty account for the grants of one connection.
    pub fn account(&self) -> Charge {
        Charge::new(&self.granted)
    }

    /// Whether the connection with this account stays within its part if it gets `bytes` more.
    pub fn is_within_part(&self, account: &Charge, bytes: usize) -> bool {
        account.bytes() == 0
            || account.bytes() + bytes <= self.granted_bytes_max / CONNECTION_GRANTS_PART
    }
}

impl Admission {
    /// Whether there is memory for one more long message. While many complete requests are in flight,
    /// long messages arrive one at a time, so that they do not stall the short ones.
    pub fn may_grant(&self, bytes: usize) -> bool {
        let granted = self.uploads.granted.get();
        granted == 0
            || (granted + bytes <= self.uploads.granted_bytes_max
                && self.in_flight.is_half_free()
                && !self.is_in_flight_full()
                && !self.memory.is_short())
    }
}
