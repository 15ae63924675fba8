//! The turn of the loop: the only place that joins network, clock and replica.
//!
//! One turn waits, takes in what has arrived (which changes only memory), lets time pass, flushes
//! (persist, then speak), and sends. A turn has one tick at most, and after the input, so that
//! a slow disk does not look like a dead leader. `node/clock.rs` says what becomes of missed ticks.
//!
//! The modules below do the work, and none of them uses this file:
//!
//! - `handlers` turns the bytes of a client into requests, and answers into bytes.
//! - `peers` keeps the connections to other nodes.
//! - `admission` decides who is read from, and bounds the memory of connections.
//! - `pacing` decides when entries are sent and synced (group commit).
//! - `observe` shows what happens: `INFO`, metrics, log lines and the page.
//!
//! `connections.rs` joins a socket with its handler, and `housekeeping.rs` has what is done after a
//! turn.

mod abandoned;
mod admission;
mod clocks;
mod connections;
mod declared_users;
mod error;
mod file_saves;
mod forwards;
mod handlers;
mod holds;
mod housekeeping;
mod leader_priority;
mod leaving;
mod memory_usage;
mod observe;
mod pacing;
mod pauses;
mod peer_messages;
mod peers;
mod prefetch;
pub mod program;
mod protected_mode;
mod publishing;
mod redis_ports;
mod resting;
mod script_questions;
mod service;
mod settings;
mod signals;
mod silence;
mod slow_leader;
mod sockets;
mod sole_member;
mod spare_time;
mod stopping;
mod surveys;
mod syncing;

use admission::Admission;
use admission::history::LONG_HISTORY_TIME;
use declared_users::DeclaredUsers;
use handlers::redis::held_pops::SETTLE_TICKET;
use handlers::redis::{AnsweredRun, FileSaves, SAVE_TICKET};
use handlers::requests::ReplyTo;
use handlers::script_runner::ScriptRunner;
use handlers::users::audit_trail::AuditTrail;
use handlers::{Handler, Handlers};
use leader_priority::Priorities;
use leaving::LeaveStage;
use log::{info, warn};
use observe::Records;
use observe::ready_lines::ReadyLines;
use pacing::Pacing;
use peers::Peers;
use peers::long_turns::long_turn_for;
use protected_mode::Protection;
use raftkv_config::Config;
use raftkv_config::by_node::LeaseReads;
use raftkv_host as host;
use raftkv_host::stamp::unix_ms;
use raftkv_host::watched_files::WatchedFiles;
use raftkv_kv::{Answer, DEFAULT_USER};
use raftkv_net::notify::notify;
use raftkv_net::tls::TlsPort;
use raftkv_net::{ConnId, Net, NetEvent, Terminal};
use raftkv_node::{Service, Ticket, TurnOutput};
use raftkv_raft::DEFAULT_PRIORITY;
use raftkv_replica::{Replica, SendPoint};
use raftkv_takeover::files_to_save;
use raftkv_wal::{Disk, Identity, PASSWORDS_FILE, TRIED_PASSWORD_FILE};
use slow_leader::SyncInFlight;
use std::time::{Duration, Instant};
use stopping::Stopping;

pub use admission::history::history_limits;
pub use admission::memory::limit_store;
pub use admission::resident::available_memory_bytes;
pub use error::ServerError;
pub use observe::timed_disk::{Syncs, TimedDisk};

pub struct Server<D: Disk> {
    config: Config,
    replica: Replica<D>,
    net: Net,
    peers: Peers,
    handlers: Handlers,
    admission: Admission,
    pacing: Pacing,
    sync_timer: syncing::SyncTimer,
    sync_in_flight: Option<SyncInFlight>,
    priorities: Priorities,
    records: Records,
    /// The latest end of the present wait.
    wakes_at: Instant,
    next_tick: Instant,
    next_look: Instant,
    rest: resting::Rest,
    waiting: abandoned::Waiting,
    /// As of the last turn.
    service: Service,
    /// The request with [`settings::SETTINGS_TICKET`] is in flight.
    has_own_write: bool,
    /// `None` once the cluster has them.
    declared_users: Option<DeclaredUsers>,
    start_writes: service::StartWrites,
    noted_users: service::NotedUsers,
    protection: Protection,
    /// The settings of `tls-port`, and its files.
    tls_port: Option<(TlsPort, WatchedFiles)>,
    terminal: Terminal,
    stopping: Option<Stopping>,
    departure: LeaveStage,
}

impl<D: Disk> Server<D> {
    /// A server with only its own ports, and without the checks of [`Server::start`].
    pub fn new(
        config: Config,
        identity: Identity,
        replica: Replica<D>,
        syncs: Syncs,
        now: Instant,
    ) -> Result<Self, ServerError> {
        let mut server = Self::open(config, false, identity, replica, syncs, now)?;
        server.configure();
        Ok(server)
    }

    /// What `srvraft` runs. It also opens Redis's ports, and a single node logs how to connect to it.
    pub fn start(
        config: Config,
        identity: Identity,
        mut replica: Replica<D>,
        syncs: Syncs,
    ) -> Result<Self, ServerError> {
        sole_member::check_data(&config, &mut replica)?;
        let (wants_page, is_http_optional) =
            (config.http.is_some(), !config.given.contains("http"));
        let ports = config.redis.ports.clone();
        let mut server =
            Self::open(config, is_http_optional, identity, replica, syncs, host::now())?;
        server.open_redis_ports(&ports, host::now()).map_err(ServerError::Listen)?;
        server.configure();
        server.check_choice()?;
        let page = server.config.http.or(wants_page.then_some(server.config.listen));
        for line in server.config.how_to_connect_with(page) {
            info!("{line}");
        }
        Ok(server)
    }

    fn open(
        mut config: Config,
        is_http_optional: bool,
        identity: Identity,
        mut replica: Replica<D>,
        syncs: Syncs,
        now: Instant,
    ) -> Result<Self, ServerError> {
        config.connections_max =
            admission::open_files::connections_possible(&config).map_err(ServerError::Files)?;
        let (mut net, http_port) =
            sockets::open(&config, is_http_optional, now).map_err(ServerError::Listen)?;
        config.http = config.http.filter(|_| http_port != 0);
        let standing = replica.node().standing();
        let mut peers = Peers::new(&config, identity, standing, http_port, &mut net, now)
            .map_err(ServerError::Credentials)?;
        // Before the first hello: a node that has data must never say that it has none.
        peers.follow(&mut net, replica.node(), now);
        let address = if config.listen.port() == 0 { config.listen } else { net.local_addr() };
        let raft = replica.node().raft();
        let (last, term) = (raft.log().last().index, raft.term());
        info!("{} listens on {address}; log up to {last}, term {term}", config.name);
        let is_leaving = replica.wal().is_leaving().map_err(ServerError::Wal)?;
        replica.inputs().set_time(unix_ms());
        replica.inputs().limit_store(config.store_bytes_max);
        replica.inputs().limit_memory(config.applied_log_bytes(), config.view_bytes_max());
        let long_ticks_max = config.ticks(LONG_HISTORY_TIME);
        replica.inputs().set_history_limits(history_limits(&config), long_ticks_max);
        replica.inputs().limit_age_of_changes(config.ticks(config.history_time));
        replica.inputs().set_acl_check(raftkv_protocol::acl::readmit);
        replica.inputs().date_entries();
        if config.lease_reads {
            replica.inputs().enable_lease_reads(config.election);
        }
        let admission = Admission::new(&config);
        let mut handlers = Handlers::new(&config, &admission, net.local_addr());
        handlers.access.set_audit(AuditTrail::open(&config).map_err(ServerError::Audit)?);
        Ok(Server {
            handlers,
            admission,
            next_tick: now + config.tick(),
            next_look: now,
            rest: resting::Rest::new(now),
            wakes_at: now,
            waiting: abandoned::Waiting::default(),
            priorities: Priorities::new(DEFAULT_PRIORITY),
            config,
            replica,
            net,
            peers,
            pacing: Pacing::default(),
            sync_timer: syncing::SyncTimer::default(),
            sync_in_flight: None,
            records: Records::new(syncs, now),
            service: Service::Starting,
            has_own_write: false,
            declared_users: None,
            start_writes: service::StartWrites::default(),
            noted_users: service::NotedUsers::default(),
            protection: Protection::default(),
            tls_port: None,
            terminal: Terminal::of_this_process(),
            stopping: None,
            departure: LeaveStage::at_start(is_leaving, now),
        })
    }

    fn configure(&mut self) {
        self.replica
            .inputs()
            .allow_eviction(self.config.redis.evictable.clone(), self.config.redis.eviction_policy);
        self.replica.inputs().limit_cache_to_disk(self.config.disk_cache_bytes);
        self.records.ready_lines = ReadyLines::of(&self.config);
        self.configure_by_name();
        self.replica.keep_for_undo(self.config.undo_time);
        if self.config.redis.keeps_nothing {
            self.replica.inputs().keep_nothing();
        }
        self.handlers.redis.held_pops.configure(self.config.redis.protected_queues.clone());
        self.handlers.redis.is_cluster_mode = self.config.redis.is_cluster_mode;
        self.handlers.redis.has_direct_messages = self.config.redis.has_direct_messages;
        self.handlers.is_address_guessed = self.config.is_address_guessed();
        self.handlers.redis.node_settings.is_protected = self.config.logins.is_protected;
        self.protection = Protection::new(&self.config);
        let (ports, main) = (&self.config.redis.ports, self.net.local_addr().port());
        self.handlers.is_main_port_of_redis =
            self.config.redis.has_its_defaults && ports.has_port(main);
        self.handlers.redis.saves.files = files_to_save(&self.config).map(|files| {
            let data_dir = self.config.data_dir.clone();
            Box::new(FileSaves::new(files, data_dir, host::now()))
        });
        self.handlers.configure_at_start(&self.config);
        handlers::redis::settings::warn_of_high_maxmemory(self.replica.node(), &self.config);
        self.begin_syncing();
        self.replica.inputs().set_lfu_settings(self.handlers.redis.node_settings.lfu);
        let is_alone = self.replica.node().raft().membership().members.len() == 1;
        self.declared_users = DeclaredUsers::open(&self.config, &self.config.data_dir, is_alone);
        let logged = self.replica.logged_users();
        if let Some(logged) = &logged {
            self.peers.set_logged_users(&logged.users);
        }
        let all_passwords = logged.as_ref().and_then(|it| it.all_passwords.clone());
        let (access, node, now) = (&mut self.handlers.access, self.replica.node(), host::now());
        let files = [PASSWORDS_FILE, TRIED_PASSWORD_FILE].map(|it| self.config.data_dir.join(it));
        access.require_password(&self.config, files, all_passwords, node, now);
        // The settings of a survivor still name its peers, and may be as outdated as theirs.
        let of_single = logged.as_ref().filter(|_| is_alone && self.config.members.len() == 1);
        access.restore_password(of_single.and_then(|it| it.users.get(DEFAULT_USER)), now);
        self.start_writes.ends_overrides = of_single.is_some_and(|it| it.has_settings);
        self.presume_users(logged.as_ref());
        self.peers.set_required_passwords(&self.config.logins.passwords, self.awaits_logins());
        self.peers.set_join_passwords(&self.config.logins.join_passwords);
        self.peers.set_subdomain(self.config.subdomain.clone());
        self.protect_peers(now);
        self.peers.follow(&mut self.net, self.replica.node(), now);
    }

    /// Follows the flags whose values may name nodes.
    fn configure_by_name(&mut self) {
        let (own, node) = (&self.config.name, self.replica.inputs());
        self.priorities.own = self.config.leader_priority.of(own).unwrap_or(DEFAULT_PRIORITY);
        node.share_read_leases(self.config.lease_reads_by_node.of(own) == Some(LeaseReads::All));
        for name in
            self.config.leader_priority.names().chain(self.config.lease_reads_by_node.names())
        {
            let is_initial = node.config().initial.values().any(|it| it == name);
            if name != own && !is_initial && node.raft().membership().named(name).is_none() {
                warn!(
                    "--leader-priority or --lease-reads names {name:?}, which is no known member"
                );
            }
        }
    }

    /// Runs until a signal asks it to stop.
    pub fn run(&mut self) -> Result<(), ServerError> {
        notify("READY=1");
        self.measure_memory(admission::memory::Buffers::default(), host::now());
        self.wakes_at = host::now();
        let (mut events, mut timeout) = (Vec::new(), Duration::ZERO);
        let mut has_warned = false;
        while let Some(next) = self.turn(timeout, &mut events)? {
            timeout = next;
            if !has_warned && let Some(warning) = self.replica.node().load_warning() {
                warn!("{warning}");
                has_warned = true;
            }
            self.replica.node().check_data_fit().map_err(ServerError::Memory)?;
        }
        self.net.stop_listening();
        self.save_at_stop()
    }

    /// One turn, for a simulator that has done the waiting. Returns what [`Server::turn`] does.
    #[cfg(feature = "simulation")]
    pub fn simulated_turn(&mut self) -> Result<Option<Duration>, ServerError> {
        let next = self.turn(Duration::ZERO, &mut Vec::new())?;
        self.replica.node().assert_requests_have_one_owner();
        Ok(next)
    }

    #[cfg(feature = "simulation")]
    pub fn node(&self) -> &raftkv_node::Node {
        self.replica.node()
    }

    /// Returns how long the next turn may wait for input, or `None` if the node has stopped.
    #[inline]
    fn turn(
        &mut self,
        timeout: Duration,
        events: &mut Vec<NetEvent>,
    ) -> Result<Option<Duration>, ServerError> {
        self.net.wait_for(timeout, events).map_err(ServerError::Poll)?;
        let now = self.net.woke();
        // A pause may have begun while the sockets were read.
        self.records.begin_turn(now);
        let read_at = host::now();
        let next_tick = self.count_ticks(read_at);
        self.look_for_pause(self.wakes_at, read_at);
        self.read_clocks(now);
        self.prefetch(events);
        let had_input = !events.is_empty() || self.stopping.is_some();
        for event in events.drain(..) {
            match event {
                NetEvent::Signal(number) if self.signalled(number, now) => {
                    return self.exit();
                }
                event => self.handle(event, now),
            }
        }
        self.release_forwards();
        self.drop_abandoned(next_tick.is_some(), now);
        if let Some(next_tick) = next_tick {
            self.next_tick = next_tick;
            self.tick(now);
        }
        self.handlers
            .redis
            .listen_for_key_events(self.replica.inputs(), || self.admission.spare_bytes());
        self.share_scripts(now);
        self.share_subscribers();
        self.serve_queue();
        self.send_published();
        self.plan_sync(read_at);
        let flushed = self.flush()?;
        self.follow_sync(read_at, flushed);
        self.replica.inputs().keep_time();
        self.look_for_stall(now, flushed);
        self.send_unasked(flushed);
        self.follow_settings();
        self.follow_committed_users().map_err(ServerError::Wal)?;
        self.follow_service();
        self.follow_trusted_hosts(now);
        // Clients that go on asking must not keep a node from its end.
        if self.may_stop(now) {
            return self.exit();
        }
        self.serve_waiting(flushed);
        self.serve_surveys(now);
        self.share_durability(flushed);
        self.share_listeners();
        self.push();
        self.use_spare_time(now)?;
        let ended = host::now();
        self.turned(now, ended);
        self.rest.look(had_input, &self.replica, ended);
        self.wakes_at = if self.has_long_work() { ended } else { self.deadline(ended) };
        Ok(Some(self.net.prepare_wait(self.wakes_at, ended)))
    }

    fn exit(&mut self) -> Result<Option<Duration>, ServerError> {
        // Clients get their last answers first, because the disk may hang.
        self.stop();
        if !self.has_left() {
            self.replica.sync_for_exit().map_err(ServerError::Wal)?;
        }
        Ok(None)
    }

    /// How long the next wait may last.
    fn deadline(&self, now: Instant) -> Instant {
        let is_backlogged =
            |peer| self.peers.is_backlogged(peer, self.replica.node().free_memory_bytes());
        let has_work = self.replica.has_work()
            || self.handlers.streams.has_work()
            || self.handlers.etcd.has_work(self.replica.node())
            || self.handlers.redis.has_work(self.replica.node(), &self.net)
            || self.handlers.redis.surveys.has_finished()
            || self.admission.has_work()
            || self.may_release_forwards()
            || self.handlers.script_runner.has_work(self.replica.node(), &is_backlogged);
        let due = self.pacing.deadline(self.replica.node());
        let tick = match self.rest.slept_ticks_max() {
            0 => self.next_tick,
            ticks => self.next_tick + self.config.tick() * ticks,
        };
        let timer = due.into_iter().chain(self.sync_timer.due).fold(tick, Instant::min);
        if has_work { now } else { timer.max(now) }
    }

    fn handle(&mut self, event: NetEvent, now: Instant) {
        match event {
            NetEvent::Readable(conn) => self.read(conn, now),
            NetEvent::Dialed { conn, peer } => {
                let hello = self.peers.say_hello(&mut self.net, conn).into();
                let awaiting = Handler::AwaitingWelcome { peer, magic_seen: false, hello };
                self.handlers.all.insert(conn, awaiting);
            }
            NetEvent::DialFailed { peer, refused, reason } => {
                if let Some(ended) = self.peers.dial_failed(peer, refused, &reason) {
                    self.replica.inputs().peer_process_ended(ended);
                }
            }
            NetEvent::Closed { conn, by_other_side, reason, .. } => {
                self.closed(conn, by_other_side, &reason, now);
            }
            NetEvent::Signal(_) => {}
        }
    }

    /// Tells the node of the ticks that it has missed. If this turn has a tick, returns the time of the
    /// next.
    fn count_ticks(&mut self, now: Instant) -> Option<Instant> {
        if now < self.next_tick {
            return None;
        }
        for _ in 0..self.rest.slept_ticks_max() {
            if now >= self.next_tick + self.config.tick() {
                self.next_tick += self.config.tick();
                self.replica.inputs().miss_ticks(0);
                self.replica.inputs().tick();
            }
        }
        self.note_lateness(now - self.next_tick, now);
        let (late, tick) = ((now - self.next_tick).as_nanos(), self.config.tick().as_nanos());
        self.replica.inputs().miss_ticks((late / tick) as u64);
        Some(now + Duration::from_nanos((tick - late % tick) as u64))
    }

    fn tick(&mut self, now: Instant) {
        // No reply waits longer for that to its `EXEC`.
        self.net.push();
        self.replica.inputs().tick();
        self.peers.end_long_turns(&mut self.net, self.replica.node().raft().is_leader(), now);
        self.report_to_leader(now);
        self.transfer_if_disk_hangs(now);
        self.protect_peers(now);
        self.peers.tick(&mut self.net, now);
        self.peers.tell_status(&mut self.net, self.records.storage.space, now);
        self.drop_not_sent();
        self.handlers.all.tidy();
        self.read_ahead();
        let Server { handlers, replica, net, admission, .. } = self;
        let ended = handlers.etcd_calls().tick(replica.inputs(), net, admission, now);
        handlers.redis.scripts.drop_removed_libraries(replica.node().machine().functions());
        handlers.redis.blocking.tick(replica.node(), net, now);
        ended.into_iter().for_each(|conn| self.close_if_done(conn));
        self.look_at_holds(now);
        self.serve_operators(now);
        self.sync_for_waiters();
        self.end_overrides_at_start();
        self.end_outdated_overrides();
        self.commit_if_fenced();
        self.write_declared_users(now);
        self.serve_once_users_are_written();
        self.replica.inputs().set_lfu_settings(self.handlers.redis.node_settings.lfu);
        self.tick_sentinel(now);
        self.tick_surveys(now);
        self.reload_tls_port(now);
        while let Some(conn) = self.handlers.access.penalties.next_ended(now) {
            self.admission.note(conn);
        }
        // Lines that standard error did not take, and how many they were.
        log::logger().flush();
    }

    /// Scripts that have passed the gate go first, and then the requests in the leader's queue.
    fn serve_queue(&mut self) {
        let Server { config, handlers, replica, peers, net, admission, .. } = self;
        let has_scripts = !handlers.script_runner.is_idle(replica.node());
        if !has_scripts && replica.node().queue().is_empty() {
            return;
        }
        let (node, until) = (replica.inputs(), host::now() + config.tick() / 2);
        let (links, leads) = (silence::Links::new(peers, net), node.raft().is_leader());
        let free_bytes = node.free_memory_bytes();
        let is_backlogged = |peer| links.peers().is_backlogged(peer, free_bytes);
        let pulse = |duration| links.pulse(duration, leads);
        if has_scripts {
            handlers.run_scripts(node, &is_backlogged, &pulse, until, admission);
        }
        node.release_queue(|node, builder| {
            handlers.script_runner.try_builder(builder, node, &pulse);
            host::now() < until
        });
        self.answer_script_question();
    }

    /// Persists new entries, then sends the messages that depend on them, and answers clients.
    /// Returns the time at which the answers were there.
    fn flush(&mut self) -> Result<Instant, ServerError> {
        let begun = host::now();
        let wanted = self.pacing.wanted(self.replica.inputs(), self.net.woke(), begun);
        if self.replica.leaves_all(wanted) {
            return Ok(begun);
        }
        if let Some(duration) = long_turn_for(self.replica.node().largest_unapplied_bytes()) {
            self.announce_long_turn(duration, begun);
        }
        let (peers, net, handlers) = (&mut self.peers, &mut self.net, &self.handlers.all);
        // This flush may bring a client's next answer, and one send then takes `QUEUED` and the reply to
        // `EXEC`. Other clients must not wait for a sync that blocks.
        let awaits_answer = |conn, _| handlers.get(&conn).is_some_and(Handler::owes_answers);
        let (mut sent, mut synced) = (begun, begun);
        let outgoing = self
            .replica
            .flush_turn(wanted, |point, messages| {
                let is_early = point == SendPoint::BeforeSync;
                if !is_early {
                    synced = host::now();
                }
                for (to, message) in messages {
                    peers.send(net, to, &message, begun);
                }
                peers.push(net, &awaits_answer);
                if is_early {
                    sent = host::now();
                }
            })
            .map_err(ServerError::Replica)?;
        if let Some((from, distrust)) = self.replica.take_distrusted() {
            self.peers.note_distrust(from, &distrust, begun);
        }
        if self.replica.written().0 > 0 && self.sync_in_flight.is_none() && synced > sent {
            self.pacing.synced(synced - sent, synced);
        }
        let now = host::now();
        self.time_sync(begun, now);
        for (to, message) in outgoing.messages {
            self.peers.send(&mut self.net, to, &message, now);
        }
        self.pacing.flushed(self.replica.node(), self.replica.waits(), begun, now);
        self.drop_not_sent();
        self.handlers
            .etcd
            .sync_gate
            .set_closed(self.replica.node().sync_rules().may_show_unsynced());
        self.answer_all(outgoing.answers, now);
        self.peers.follow(&mut self.net, self.replica.node(), now);
        self.records.flushed(now - begun, self.replica.written(), now);
        Ok(now)
    }

    /// Scripts that end with one of these answers are answered in the same turn.
    fn answer_all(&mut self, answers: Vec<(Ticket, Answer)>, now: Instant) {
        let (mut has_scripts, mut answered) = (false, None);
        let mut answers = answers.into_iter();
        while let [(ticket, _), ..] = *answers.as_slice() {
            has_scripts |= ScriptRunner::owns(ticket);
            if let Some(conn) = self.answer_next(&mut answers, now)
                && let Some(earlier) = answered.replace(conn).filter(|earlier| *earlier != conn)
            {
                self.note_answered(earlier);
            }
        }
        if let Some(conn) = answered {
            self.note_answered(conn);
        }
        if has_scripts {
            self.send_published();
            // A script may have run meanwhile, and messages of that age would be given up at once.
            let now = host::now();
            let TurnOutput { messages, answers } = self.replica.inputs().take_outgoing();
            for (to, message) in messages {
                self.peers.send(&mut self.net, to, &message, now);
            }
            self.answer_all(answers, now);
        }
    }

    /// Takes one answer, or those of a run of writes. Returns the connection that has got them.
    #[inline]
    fn answer_next(
        &mut self,
        answers: &mut std::vec::IntoIter<(Ticket, Answer)>,
        now: Instant,
    ) -> Option<ConnId> {
        let run = self.handlers.answer_write_run(answers, self.replica.node(), &mut self.net, now);
        if let Some(AnsweredRun { conn, count, took }) = run {
            self.records.answered(took, count);
            return Some(conn);
        }
        let (ticket, answer) = answers.next()?;
        self.handlers.redis.note_answer(&answer);
        if ScriptRunner::owns(ticket) {
            let (node, admission) = (self.replica.inputs(), &mut self.admission);
            self.handlers.answer_runner(ticket, answer, node, admission);
        } else if ticket == SETTLE_TICKET {
            self.handlers.redis.held_pops.note_settled();
        } else if ticket == SAVE_TICKET {
            let files = self.handlers.redis.saves.files.as_mut();
            files.expect("only its saves have this ticket").barrier.note_answer(&answer);
        } else if ticket == settings::SETTINGS_TICKET {
            self.has_own_write = false;
        } else {
            return self.answer(ticket, answer, now);
        }
        None
    }

    /// The node has answered a request. Returns the connection that has got the answer.
    #[inline]
    fn answer(&mut self, ticket: Ticket, answer: Answer, now: Instant) -> Option<ConnId> {
        let (node, net, admission) = (self.replica.inputs(), &mut self.net, &mut self.admission);
        let answer = self.handlers.resume_deferred(ticket, answer, node, net)?;
        let recipient = self.handlers.answer(ticket, answer, node, net, admission);
        // Waiting for an element is no latency.
        if !matches!(recipient.reply, ReplyTo::Parked(_)) {
            let took = now.saturating_duration_since(recipient.arrived);
            let Handlers { all, redis, counts, .. } = &mut self.handlers;
            redis.slow_log.time_answer(&mut all.redis(), counts, &recipient, took);
            self.records.answered(took, 1);
        }
        Some(recipient.conn)
    }

    /// Once for each run of answers to one connection.
    fn note_answered(&mut self, conn: ConnId) {
        self.admission.note(conn);
        self.close_if_done(conn);
    }

    /// Sends what clients get without asking: changes, messages, news of old keys.
    fn send_unasked(&mut self, now: Instant) {
        if self.handlers.apply_users(self.replica.node()) {
            self.replica.inputs().spread_commit();
        }
        // Users who have lost a permission get nothing more.
        self.do_what_clients_want(now);
        let Server { handlers, replica, net, config, admission, .. } = self;
        let mut ended = handlers.streams.feed(&mut handlers.all, replica.node(), net, config, now);
        ended.extend(handlers.etcd_calls().continue_calls(replica.inputs(), net, admission, now));
        let (clients, spare_bytes) = (&mut handlers.all.redis(), admission.spare_bytes());
        for conn in handlers.redis.send_unasked(clients, replica.inputs(), net, spare_bytes, now) {
            admission.note(conn);
            ended.push(conn);
        }
        for conn in handlers.redis.replica_reads.release(clients, replica.node()) {
            admission.note(conn);
        }
        handlers.counts.looked_up(replica.inputs().take_lookups());
        ended.into_iter().for_each(|conn| self.close_if_done(conn));
        self.tell_health(now);
        self.serve_blocked(now);
        self.do_what_clients_want(now);
        // Before anybody else is served: answers must not wait for other clients' commands.
        self.push();
    }

    /// Sends what the sockets take.
    fn push(&mut self) {
        if let Some(report) = self.replica.inputs().take_cache_report() {
            self.peers.send_cache_report(&mut self.net, report, host::now());
        }
        self.share_subscribers();
        let handlers = &self.handlers.all;
        self.peers.push(&mut self.net, &|conn, unsent| {
            matches!(handlers.get(&conn), Some(Handler::Redis(it)) if it.only_awaits_exec(unsent))
        });
        self.admission.pushed(self.net.clients_unsent());
    }

    fn close(&mut self, conn: ConnId, reason: &str, now: Instant) {
        self.net.close(conn);
        self.closed(conn, false, reason, now);
    }
}
