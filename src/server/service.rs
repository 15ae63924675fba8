//! What becomes of clients when the node begins or ceases to serve (`node/service.rs`).

use super::Server;
use super::handlers::Handler;
use log::{info, warn};
use raftkv_kv::{DEFAULT_USER, PasswordHash, Users, UsersChange, hex};
use raftkv_net::ConnId;
use raftkv_node::{PresumedUntil, Service};
use raftkv_raft::{INDEX_MAX, Index};
use raftkv_replica::LoggedUsers;
use raftkv_wal::{Disk, WalError};
use std::net::IpAddr;
use std::time::Instant;

/// No entry has the index of this change, so every login is checked again when the applied users take
/// over.
pub(super) fn presume_passwords(users: &mut Users, hashes: &[PasswordHash]) {
    let first = if hashes.is_empty() { "nopass" } else { "resetpass" };
    let rules = hashes.iter().fold(first.to_owned(), |rules, hash| rules + " #" + &hex(hash));
    users.carry_out(UsersChange::Set { name: DEFAULT_USER, rules: rules.as_bytes() }, INDEX_MAX);
}

/// What a starting node writes to the log because of its settings.
#[derive(Debug, Default)]
pub(super) struct StartWrites {
    /// The node does not serve until they are applied.
    are_awaited: bool,
    /// A single node has yet to end the values of `CONFIG SET`.
    pub ends_overrides: bool,
}

/// What the data directory says of the committed users.
#[derive(Debug, Default)]
pub(super) struct NotedUsers {
    /// The version of the applied users at the last look.
    version: Index,
    /// The changes up to this entry need no further note.
    upto: Index,
    /// The users that only the end of the log had at the start.
    uncertain: Vec<String>,
}

impl<D: Disk> Server<D> {
    /// `logged` is `None` unless this node has its log.
    pub(super) fn presume_users(&mut self, logged: Option<&LoggedUsers>) {
        let node = self.replica.inputs();
        let (version, upto) =
            (node.machine().users().version(), logged.map_or(0, |it| it.committed_at));
        let mut users = logged.map_or_else(|| node.users().clone(), LoggedUsers::certain_users);
        let enabled = logged.iter().flat_map(|it| it.users.iter()).filter(|(_, user)| user.is_on());
        let uncertain = enabled.filter(|(name, _)| users.get(name).is_none_or(|it| !it.is_on()));
        let uncertain = uncertain.map(|(name, _)| name.to_owned()).collect();
        self.noted_users = NotedUsers { version, upto, uncertain };
        // If the end of the log may open the cluster, the start waits for the password of the flag.
        let opened =
            logged.and_then(|it| it.users.get(DEFAULT_USER)).filter(|it| it.needs_no_password());
        let mut until = PresumedUntil::LogApplied;
        let access = &self.handlers.access;
        if let Some(hashes) = users.get(DEFAULT_USER).and_then(|it| access.expected_passwords(it)) {
            presume_passwords(&mut users, &hashes);
            until = PresumedUntil::PasswordSet;
        } else if opened.is_some_and(|it| access.expected_passwords(it).is_some()) {
            // Until then only the committed passwords count, which may have replaced the flag's.
            until = PresumedUntil::PasswordSet;
        }
        if let Some(declared) = &self.declared_users {
            declared.presume(&mut users);
        }
        self.start_writes.are_awaited = self.declared_users.is_some()
            || access.awaits_changed_password()
            || self.start_writes.ends_overrides;
        if self.start_writes.are_awaited {
            until = PresumedUntil::UsersWritten;
        }
        node.presume_users(users, until);
    }

    /// A certificate names its user only once, so its connection waits until that user is certain.
    pub(super) fn hold_for_uncertain_user(&mut self, conn: ConnId, now: Instant) {
        if self.service == Service::Starting
            && self.net.user_of(conn).is_some_and(|name| self.noted_users.uncertain.contains(&name))
        {
            self.handlers.access.penalties.hold_until(conn, now + self.config.request_timeout);
        }
    }

    /// Once a turn. An operator can then log in after a restart, also without a majority.
    #[inline]
    pub(super) fn follow_committed_users(&mut self) -> Result<(), WalError> {
        let version = self.replica.node().machine().users().version();
        if std::mem::replace(&mut self.noted_users.version, version) != version {
            self.note_committed_users()?;
        }
        Ok(())
    }

    #[cold]
    fn note_committed_users(&mut self) -> Result<(), WalError> {
        let NotedUsers { version, upto, .. } = &mut self.noted_users;
        // Users that are the initial ones again have no version.
        let index = if *version > 0 { *version } else { self.replica.node().machine().applied() };
        if index > *upto {
            *upto = index;
            match self.replica.note_committed_users(index) {
                Err(error) if error.is_full() => {
                    warn!("{error}; after a restart, changed users may have to wait for a majority")
                }
                noted => noted?,
            }
        }
        Ok(())
    }

    /// Once a tick. A login outlasts its password, so a replaced password must not work even briefly.
    pub(super) fn serve_once_users_are_written(&mut self) {
        let (access, node) = (&self.handlers.access, self.replica.node());
        if self.start_writes.are_awaited
            && self.declared_users.is_none()
            && !self.start_writes.ends_overrides
            && !self.has_own_write
            && node.has_caught_up_once()
            && !access.awaits_changed_password()
            && !access.lacks_required_password(node)
        {
            self.start_writes.are_awaited = false;
            self.replica.inputs().stop_presuming_users();
        }
    }

    /// Once a turn.
    #[inline]
    pub(super) fn follow_service(&mut self) {
        if let Some(balancer) = self.handlers.closing_balancer.take() {
            self.close_clients(Some(balancer));
        }
        let (service, name) = (self.replica.node().service(), &self.config.name);
        let before = std::mem::replace(&mut self.service, service);
        match (before, service) {
            (Service::Stalled, Service::Stalled) => self.close_unanswered(),
            _ if before == service => {}
            (_, Service::Stalled) => {
                warn!("{name} has applied nothing for --request-timeout, and closes its clients");
                self.close_clients(None);
            }
            (Service::Stalled, _) => info!("{name} serves clients again"),
            (Service::Starting | Service::Restoring, _) => {
                if before == Service::Starting {
                    self.warn_of_overrides();
                }
                // Scripts and test harnesses wait for these words in the log of a Redis.
                if service == Service::Serving && self.net.is_main_standalone() {
                    info!("Ready to accept connections");
                }
                if service == Service::Serving {
                    self.records.ready_lines.print_once();
                }
                for conn in self.handlers.access.penalties.release() {
                    self.admission.note(conn);
                }
            }
            (Service::Serving, _) => {}
        }
    }

    /// A request that this node took as the leader may wait for an entry that it cannot apply.
    fn close_unanswered(&mut self) {
        if !self.replica.node().has_stalled_for_long() {
            return;
        }
        for conn in self.handlers.all.keys() {
            if self.handlers.all.get(&conn).is_some_and(Handler::is_leaving) {
                self.let_go(conn);
            }
        }
    }

    /// A balancer moves no open connection. Binary clients go to the leader by themselves. With `from`,
    /// the clients at other addresses stay.
    fn close_clients(&mut self, from: Option<IpAddr>) {
        for conn in self.handlers.all.keys() {
            if from.is_some() && self.net.remote_addr(conn).map(|it| it.ip()) != from {
                continue;
            }
            let is_tracking = self.handlers.redis.tracking().redirect_id(conn) >= 0;
            let closes = match self.handlers.all.get_mut(&conn) {
                Some(Handler::Redis(client)) => client.leave_stalled_node(is_tracking),
                Some(Handler::Etcd(_)) => true,
                handler => handler.is_some_and(|it| it.has_stream()),
            };
            if closes {
                self.let_go(conn);
            }
        }
    }
}
