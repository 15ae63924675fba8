//! Whether this node can serve clients. Every protocol and the readiness probe ask [`Node::service`].
//!
//! A node begins with the state of its snapshot, or with none. Until it has caught up, it knows neither
//! the cluster's users nor its feature level. It judges those who ask about it by *presumed* users:
//! those that are certain from its log (`replica/logged_users.rs`), with the passwords of
//! `--requirepass`.

use super::Node;
use super::rebuild::Rebuild;
use raftkv_kv::{DEFAULT_USER, Users};
use raftkv_raft::Index;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Service {
    /// It has not caught up since its start, or the cluster still lacks the password of its flags or the
    /// floor's level.
    Starting,
    Serving,
    /// It has applied nothing for the time of a request, because it lacks committed entries, or the disk
    /// space for its log.
    Stalled,
    /// It would serve, but an exclusive load keeps clients away from the keys. It stays ready, because
    /// that load comes through the same balancer.
    Restoring,
}

impl Service {
    /// Whether the node has the cluster's present users and settings.
    pub fn is_up_to_date(self) -> bool {
        matches!(self, Service::Serving | Service::Restoring)
    }
}

/// When the applied users replace the presumed ones.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PresumedUntil {
    LogApplied,
    CaughtUp,
    /// The node has caught up, and `default` has a password.
    PasswordSet,
    /// The server has written the users of its settings, and calls [`Node::stop_presuming_users`].
    UsersWritten,
}

#[derive(Debug)]
pub(super) struct ServiceState {
    service: Service,
    /// `None` once it is applied.
    backlog: Option<StartBacklog>,
    presumed: Option<(Users, PresumedUntil)>,
    /// The applied index at the last tick, and for how many ticks the node has been stuck there.
    applied: Index,
    stuck_ticks: u64,
    /// The last turn has found no space for the log. Such a turn applies nothing.
    pub awaits_disk: bool,
    /// See [`Node::start_published_ms`].
    published_ms: u64,
    pub rebuild: Rebuild,
}

/// What a node has to apply after its start.
#[derive(Debug)]
struct StartBacklog {
    /// The end of its own log.
    log_end: Index,
    /// The first commit index that it has learned; 0 until then.
    commit: Index,
}

impl ServiceState {
    pub fn new(log_end: Index) -> Self {
        let backlog = Some(StartBacklog { log_end, commit: 0 });
        ServiceState {
            service: Service::Starting,
            backlog,
            presumed: None,
            applied: 0,
            stuck_ticks: 0,
            awaits_disk: false,
            published_ms: 0,
            rebuild: Rebuild::default(),
        }
    }
}

impl Node {
    #[inline]
    pub fn service(&self) -> Service {
        match self.service.service {
            Service::Serving if self.is_below_floor() => Service::Starting,
            Service::Serving if self.machine.is_loading_exclusively() => Service::Restoring,
            service => service,
        }
    }

    #[inline]
    pub fn is_stalled(&self) -> bool {
        self.service.service == Service::Stalled
    }

    /// Whether this node has applied all that was committed before it started. It may lag again later.
    pub fn has_caught_up_once(&self) -> bool {
        self.service.backlog.is_none()
    }

    /// Whether the cluster serves, as far as this node knows, but this node does not.
    pub fn is_loading(&self) -> bool {
        !self.service().is_up_to_date() && self.raft.leader().is_some()
    }

    pub fn awaits_disk_space(&self) -> bool {
        self.service.awaits_disk
    }

    /// Whether the time is also over of the requests that came just before the node had stalled.
    pub fn has_stalled_for_long(&self) -> bool {
        self.service.stuck_ticks > 2 * self.config.forward_timeout_ticks
    }

    /// The time of the last message that this node has applied or skipped while it started.
    pub fn start_published_ms(&self) -> u64 {
        self.service.published_ms
    }

    /// An entry was applied.
    #[inline]
    pub(super) fn note_start_messages(&mut self) {
        if self.service() == Service::Starting && self.machine.take_has_published() {
            self.service.published_ms = self.machine.clock_ms();
        }
    }

    /// A snapshot has replaced entries, which may have had messages.
    pub(super) fn note_skipped_messages(&mut self) {
        self.service.published_ms = self.now_ms();
    }

    /// The users by which this node judges its clients.
    #[inline]
    pub fn users(&self) -> &Users {
        self.service.presumed.as_ref().map_or(self.machine.users(), |(users, _)| users)
    }

    pub fn presume_users(&mut self, users: Users, until: PresumedUntil) {
        self.service.presumed = Some((users, until));
    }

    pub fn stop_presuming_users(&mut self) {
        self.service.presumed = None;
        self.note_catch_up();
    }

    /// Whether the state may be newer than the users by which clients are judged.
    pub(super) fn may_outrun_users(&self) -> bool {
        self.service.presumed.as_ref().is_some_and(|(_, until)| *until != PresumedUntil::LogApplied)
            && !self.has_caught_up_once()
    }

    /// Entries may have been applied.
    #[inline]
    pub(super) fn note_catch_up(&mut self) {
        if self.service() != Service::Starting {
            return;
        }
        self.follow_start_backlog();
        let (knows_users, has_caught_up) = (self.knows_users(), self.has_caught_up_once());
        let default = self.machine.users().get(DEFAULT_USER);
        self.service.presumed.take_if(|(_, until)| match until {
            PresumedUntil::LogApplied => knows_users,
            PresumedUntil::UsersWritten => false,
            PresumedUntil::CaughtUp => has_caught_up,
            PresumedUntil::PasswordSet => {
                has_caught_up && default.is_some_and(|it| !it.needs_no_password())
            }
        });
        if has_caught_up && self.service.presumed.is_none() {
            self.service.service = Service::Serving;
        }
    }

    fn follow_start_backlog(&mut self) {
        let Some(StartBacklog { log_end, commit }) = &mut self.service.backlog else { return };
        // A new leader may replace the end of the log, and the word of an old one no longer counts.
        let (known, applied) = (self.raft.known_commit(), self.machine.applied());
        *log_end = self.raft.log().last().index.min(*log_end);
        *commit = if *commit == 0 { known } else { known.min(*commit) };
        // A leader knows what is committed only once an entry of its own term is.
        let is_of_this_term = self.raft.log().term_at(applied) == Some(self.raft.term());
        if *commit > 0 && applied >= (*commit).max(*log_end) && is_of_this_term {
            self.service.backlog = None;
        }
    }

    /// A node that has the entries on its disk is not stuck: it applies them as fast as the others.
    pub(super) fn tick_service(&mut self) {
        let (state, applied) = (&mut self.service, self.machine.applied());
        let has_advanced = std::mem::replace(&mut state.applied, applied) != applied;
        let lacks_entries = self.raft.log().durable_index().max(applied) < self.raft.known_commit();
        if state.awaits_disk {
            state.stuck_ticks += 1;
        } else if has_advanced || !lacks_entries || self.machine.is_applying() {
            state.stuck_ticks = 0;
        } else if self.raft.leader().is_some() && !self.raft.is_leader_excused() {
            state.stuck_ticks += 1;
        }
        if state.service != Service::Starting {
            let is_stalled = state.stuck_ticks > self.config.forward_timeout_ticks;
            state.service = if is_stalled { Service::Stalled } else { Service::Serving };
        }
    }
}
