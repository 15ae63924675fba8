//! Answers that clients have not read, or that wait for an earlier answer. Each client may have
//! some, and all together have a limit: ten thousand clients that read nothing would take ten
//! thousand times what one may have.
//!
//! From half of that limit on, only clients that have read nearly everything are served. So a
//! client that reads notices nothing. If that is not enough, the clients with the most unread bytes
//! are closed.

use super::Admission;
use super::greediest::{ClosedCount, FREED_PART, Holder, greediest, sum};
use super::memory::Total;
use log::warn;
use raftkv_config::Config;
use std::time::Instant;

/// Unread bytes up to which a client is served when all together have half of their limit.
const FEW_UNREAD_BYTES: usize = 64 * 1024;

#[derive(Debug)]
pub struct ReplyBacklog {
    /// Clients that were closed.
    pub closed: ClosedCount,
    /// Bytes of replies that wait for an earlier one.
    pub held: Total,
    /// Bytes in the outboxes of all clients, as of the last push.
    unsent: usize,
    /// `--client-outbox-bytes-max`
    client_max: usize,
    /// `--unread-bytes-max`, or what is free.
    max: usize,
    /// From so many bytes on, each client may have only few.
    scarce_at: usize,
}

impl ReplyBacklog {
    pub fn new(config: &Config) -> Self {
        ReplyBacklog {
            closed: ClosedCount::default(),
            held: Total::default(),
            unsent: 0,
            client_max: config.client_outbox_bytes_max,
            max: config.unread_bytes_max,
            scarce_at: config.unread_bytes_max / 2,
        }
    }

    pub(super) fn limit(&mut self, max: usize, scarce_at: usize) {
        (self.max, self.scarce_at) = (max, scarce_at);
    }

    /// The bytes of all clients.
    pub fn bytes(&self) -> usize {
        self.unsent + self.held.get()
    }
}

impl Admission {
    /// Sockets have taken what they could. `unsent`: bytes that are left in the outboxes of all clients.
    pub fn pushed(&mut self, unsent: usize) {
        self.backlog.unsent = unsent;
    }

    /// What one client may have unread at the moment, in bytes.
    pub fn unread_bytes_max(&self) -> usize {
        let max = self.backlog.client_max;
        if self.is_backlog_scarce() { max.min(FEW_UNREAD_BYTES) } else { max }
    }

    /// How many more unread bytes all clients may have before each may have only little.
    pub fn spare_unread_bytes(&self) -> usize {
        let spare = self.backlog.scarce_at.saturating_sub(self.backlog.bytes());
        if self.memory.is_short() { 0 } else { spare }
    }

    /// Whether each client may have only little unread, because all together have much.
    pub(super) fn is_backlog_scarce(&self) -> bool {
        self.memory.is_short() || self.backlog.bytes() >= self.backlog.scarce_at
    }

    /// The clients to close because all together have too much unread. `by_client`: the unread
    /// bytes of each.
    pub fn worst_readers(
        &mut self,
        by_client: impl FnOnce() -> Vec<Holder>,
        now: Instant,
    ) -> Vec<Holder> {
        let (unread, max) = (self.backlog.bytes(), self.backlog.max);
        if unread <= max {
            return Vec::new();
        }
        let mut closable = by_client();
        // The limit of all connections bounds the others.
        closable.retain(|one| !one.is_spared);
        let worst = greediest(closable, unread - (max - max / FREED_PART), max);
        if let Some(closed) = self.backlog.closed.add(&worst, now) {
            warn!(
                "{closed} clients are closed, the last {} of them with {} bytes of unread answers: \
                 all clients together had {unread} unread, the limit is {max}",
                worst.len(),
                sum(&worst)
            );
        }
        worst
    }
}
