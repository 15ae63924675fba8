//! What protected mode (`handlers/protected_mode.rs`) needs of the server: the addresses of trusted
//! hosts, and an operator's choice before it closes a cluster that an earlier release left open.

use super::{Server, ServerError};
use raftkv_config::Config;
use raftkv_kv::{FeatureLevel, LEVEL_13};
use raftkv_net::{ConnId, HostLookup};
use raftkv_wal::Disk;
use std::time::{Duration, Instant};

/// A pod's address passes to other pods, so a later connection waits for a new look-up.
const ADDRESSES_VALID: Duration = Duration::from_secs(1);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
/// A cluster at this level has begun in protected mode, or a majority has passed the check.
const PROTECTED_LEVEL: FeatureLevel = LEVEL_13;

const CHOOSE: &str = "this cluster has no password, and has served other machines so far. This \
    release would deny them, so choose one of these for all nodes: --requirepass PASSWORD, once the \
    clients send it; --protected-mode no, to stay open to everybody; or --protected-mode yes, to deny \
    them. The variables are RAFTKV_REQUIREPASS and RAFTKV_PROTECTED_MODE";

#[derive(Default)]
pub(super) struct Protection {
    trusted_hosts: Vec<String>,
    lookup: Option<HostLookup>,
    looked_up_at: Option<Instant>,
}

impl Protection {
    pub fn new(config: &Config) -> Self {
        Protection { trusted_hosts: config.logins.trusted_hosts.clone(), ..Protection::default() }
    }
}

impl<D: Disk> Server<D> {
    /// At the start: fails on the data of a cluster that earlier releases have left open.
    pub(super) fn check_choice(&self) -> Result<(), ServerError> {
        let node = self.replica.node();
        let membership = node.raft().membership();
        let is_older = !membership.is_empty() && membership.level < PROTECTED_LEVEL;
        // The lost part of a damaged log may have the password.
        let was_open = self.config.logins.was_open_by_default && !node.raft().is_damaged();
        if is_older && was_open && self.handlers.is_protected(node.users()) && !self.awaits_logins()
        {
            return Err(ServerError::Credentials(CHOOSE.to_owned()));
        }
        Ok(())
    }

    /// At the start, and once a tick, because `CONFIG SET` may change the mode.
    pub(super) fn protect_peers(&mut self, now: Instant) {
        let is_on = self.handlers.redis.node_settings.is_protected;
        self.peers.set_protected(&mut self.net, is_on, now);
    }

    /// For a new connection, before its first byte is read.
    pub(super) fn hold_for_trusted_hosts(&mut self, conn: ConnId, now: Instant) {
        let Server { protection, net, handlers, replica, .. } = self;
        if protection.trusted_hosts.is_empty()
            || protection.looked_up_at.is_some_and(|at| now < at + ADDRESSES_VALID)
            || net.is_http_only(conn)
            || net.is_local(conn)
            || !handlers.is_protected(replica.node().users())
        {
            return;
        }
        if protection.lookup.is_none() {
            protection.lookup = Some(net.begin_lookup(&protection.trusted_hosts, LOOKUP_TIMEOUT));
        }
        handlers.trusted.waiting.insert(conn);
    }

    /// Once a turn.
    #[inline]
    pub(super) fn follow_trusted_hosts(&mut self, now: Instant) {
        let Some(lookup) = &mut self.protection.lookup else { return };
        let Some(addresses) = self.net.continue_lookup(lookup) else { return };
        (self.protection.lookup, self.protection.looked_up_at) = (None, Some(now));
        self.handlers.trusted.addresses = addresses;
        for conn in std::mem::take(&mut self.handlers.trusted.waiting) {
            self.admission.note(conn);
        }
    }
}
