//! Clients with long requests take turns while there is no memory for all of them (`intake.rs`).
//!
//! The first few in a queue get a *grant*, which lasts until the caller has consumed a request. So some
//! request always completes, whatever the others do.
//!
//! If others wait, a client that has not completed its request within the silent timeout is closed.

use super::{ConnId, Net};
use log::warn;
use std::collections::VecDeque;
use std::time::Instant;

#[derive(Debug)]
struct Grant {
    conn: ConnId,
    asked_at: Instant,
    /// When it was given, plus the time for which its client has been paused.
    since: Instant,
    /// When its client was last seen not to be paused.
    unpaused_at: Instant,
    looked_at: Instant,
}

#[derive(Debug, Default)]
pub(super) struct Grants {
    /// Clients, and since when they wait.
    waiting: VecDeque<(ConnId, Instant)>,
    given: Vec<Grant>,
    closed: u64,
    /// The log file says already that clients are closed.
    told: bool,
}

impl Net {
    #[inline]
    pub fn has_grant(&self, conn: ConnId) -> bool {
        !self.grants.given.is_empty() && self.known(conn).is_some_and(|it| it.has_turn)
    }

    /// When a client has asked for the grant that it has. For any other, the present time.
    pub fn waits_since(&self, conn: ConnId) -> Instant {
        let grant = self.grants.given.iter().find(|it| it.conn == conn && self.has_grant(conn));
        grant.map_or(self.now, |it| it.asked_at)
    }

    /// Reads nothing from a client until it has a grant, or needs none. It is then reported as readable.
    pub(super) fn await_grant(&mut self, conn: ConnId) {
        let Some(connection) = self.open(conn).filter(|it| !it.withheld) else { return };
        connection.withheld = true;
        connection.inbox.shrink();
        self.count_held(conn);
        self.grants.waiting.push_back((conn, self.now));
    }

    pub(super) fn stop_awaiting_grant(&mut self, conn: ConnId) {
        if self.get(conn).is_some_and(|it| std::mem::take(&mut it.withheld)) {
            self.grants.waiting.retain(|(waiting, _)| *waiting != conn);
            self.list_readable(conn);
        }
    }

    /// Like [`Net::pause_reading`], but the client keeps a grant that it has. If the grant went round,
    /// all long requests would grow side by side, and none would complete.
    pub fn pause_with_grant(&mut self, conn: ConnId) {
        let had_grant = self.has_grant(conn);
        self.pause_reading(conn, true);
        if had_grant && let Some(connection) = self.open(conn) {
            connection.has_turn = true;
        }
    }

    /// Clients that were closed because they did not complete their requests while others waited.
    pub fn unserved_closed(&self) -> u64 {
        self.grants.closed
    }

    /// Gives grants to waiting clients, as far as there is room.
    pub(super) fn admit(&mut self) {
        let (now, are_needed) = (self.now, self.intake.is_scarce());
        self.grants.told &= are_needed;
        if !self.grants.given.is_empty() {
            let mut given = std::mem::take(&mut self.grants.given);
            given.retain_mut(|grant| self.renew(grant, are_needed));
            self.grants.given = given;
        }
        while !are_needed || self.grants.given.len() < self.intake.grants_max() {
            let Some((conn, asked_at)) = self.grants.waiting.pop_front() else { break };
            let Some(connection) = self.get(conn) else { continue };
            connection.withheld = false;
            connection.active_at = now;
            // A paused client joins the queue again when reading resumes.
            connection.announce |= !connection.paused;
            if are_needed && !connection.paused && connection.has_unread() {
                connection.has_turn = true;
                self.grants.given.push(Grant {
                    conn,
                    asked_at,
                    since: now,
                    unpaused_at: now,
                    looked_at: now,
                });
                self.sweep_no_later_than(now + self.config.silent_timeout);
            }
            self.list_readable(conn);
        }
    }

    /// Returns whether a grant lasts for another turn.
    fn renew(&mut self, grant: &mut Grant, is_needed: bool) -> bool {
        let (now, timeout) = (self.now, self.config.silent_timeout);
        let others_wait = !self.grants.waiting.is_empty();
        let Some(connection) = self.open(grant.conn).filter(|it| it.has_turn) else { return false };
        let elapsed = now.saturating_duration_since(std::mem::replace(&mut grant.looked_at, now));
        let is_unused = if connection.paused {
            grant.since += elapsed;
            now >= grant.unpaused_at + timeout
        } else {
            grant.unpaused_at = now;
            !connection.has_unread()
        };
        let is_late = others_wait && now >= grant.since + timeout;
        let lasts = is_needed && !is_unused && !is_late;
        connection.has_turn = lasts;
        if is_needed && is_late && !is_unused && !connection.paused {
            self.close_stalled(grant.conn);
        }
        lasts
    }

    fn close_stalled(&mut self, conn: ConnId) {
        let Some(connection) = self.get(conn) else { return };
        let bytes = connection.inbox.bytes().len();
        let seconds = super::seconds(self.config.silent_timeout);
        let reason = format!("its request of more than {bytes} bytes did not end within {seconds}");
        self.grants.closed += 1;
        if !std::mem::replace(&mut self.grants.told, true) {
            let (all, max) = (self.intake.bytes, self.intake.max);
            warn!(
                "clients are closed whose long requests do not end while others wait: all clients \
                 together have sent {all} bytes that are not served, the limit is {max}"
            );
        }
        self.lose(conn, false, &reason);
    }
}
