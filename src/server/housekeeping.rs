//! What a turn does besides its work: it closes connections that make this node hold too much, and
//! remembers what it saw.

use super::Server;
use super::admission::greediest::{Holder, MODEST_BYTES};
use super::admission::memory::{CONNECTION_BYTES, OnlyStrangers};
use super::handlers::Handler;
use super::handlers::etcd::ELECTIONS_WITHOUT_LEADER;
use super::handlers::redis::Snapshots;
use super::handlers::redis::streamed_replies::AWAITED_SILENT_TIMEOUT;
use super::handlers::sentinel::publish_event;
use super::observe::events::EventKind;
use super::observe::page::{Sample, Totals};
use super::observe::{Audience, View};
use log::{info, warn};
use raftkv_host::stamp::unix_ms;
use raftkv_kv::SettingChange;
use raftkv_net::{ConnId, Port, ask_this_process_to_stop};
use raftkv_node::{DiskSpace, NoGrowth};
use raftkv_protocol::binary::message::Message;
use raftkv_recover::while_running::{self, Decision};
use raftkv_wal::Disk;
use std::time::{Duration, Instant};

/// A pause of this process that is worth a log line.
const PAUSE_TOLD: Duration = Duration::from_secs(1);
/// How often a busy node looks at itself. Meanwhile connections cannot take much memory.
const LOOK_EVERY: Duration = Duration::from_millis(1);
/// The longest silence of a client in the middle of a request.
const REQUEST_SILENT_TIMEOUT: Duration = Duration::from_secs(60);
/// A client that reads nothing for so long may be closed for `--unread-bytes-max`, even if it has popped
/// elements.
const UNREAD_POP_TIMEOUT: Duration = Duration::from_secs(60);
const IDLE: &str = "it has asked nothing for --client-idle-timeout";
/// After so many of the longest elections without a leader, there is no majority.
const STUCK_ELECTIONS: u32 = 10;

impl<D: Disk> Server<D> {
    pub(super) fn view(&self, now: Instant) -> View<'_> {
        View {
            config: &self.config,
            node: self.replica.node(),
            net: &self.net,
            peers: &self.peers,
            handlers: &self.handlers,
            admission: &self.admission,
            records: &self.records,
            is_stopping: self.stopping.is_some(),
            is_encrypted: false,
            asking: None,
            port: Port::Main,
            audience: Audience::Operator,
            now,
        }
    }

    /// The kernel wakes this process at the deadline at the latest. If it is much later, the
    /// process did not run.
    pub(super) fn look_for_pause(&mut self, deadline: Instant, woke: Instant) {
        let paused = woke.saturating_duration_since(deadline);
        if paused >= PAUSE_TOLD {
            self.peers.was_paused(woke);
            self.records.log_lines.tell_pause(&self.config, paused);
            // So it is told once.
            self.next_tick = woke;
        }
    }

    /// A node that is stopped, or waits for its disk, in the middle of a turn has not read what its
    /// peers sent meanwhile. The rest of the turn must not take that for their silence.
    pub(super) fn look_for_stall(&mut self, began: Instant, now: Instant) {
        if now - began >= PAUSE_TOLD {
            self.peers.was_paused(now);
        }
    }

    /// Many libraries send a whole pipeline before they read a reply. So a client that has stopped
    /// reading is read from all the same, although its commands wait. That needs a login.
    pub(super) fn read_ahead(&mut self) {
        for conn in self.admission.next_stalled() {
            if let Some(Handler::Redis(client)) = self.handlers.all.get(&conn)
                && client.info.login.is_known(self.replica.node().users())
            {
                self.net.read_ahead_if_stuck(conn);
            }
        }
    }

    /// Tells the clients that watch gRPC's health check what has changed.
    pub(super) fn tell_health(&mut self, now: Instant) {
        if !self.handlers.etcd.health_watchers.is_empty() {
            let is_healthy = self.view(now).is_healthy();
            let clients = &mut self.handlers.all.etcd();
            self.handlers.etcd.health_watchers.tell(
                is_healthy,
                clients,
                &mut self.net,
                self.admission.unread_bytes_max(),
            );
        }
    }

    /// Tells the other nodes whether this one can search: at each change, and once a second.
    fn tell_search_state(&mut self, now: Instant) {
        let (is_stopping, again) = (self.stopping.is_some(), self.records.samples.is_due(now));
        let (state, unaware) = self.replica.inputs().take_search_news(is_stopping, again);
        for peer in unaware {
            self.peers.send_ahead(&mut self.net, peer, &Message::SearchState(state), now);
        }
    }

    /// Goes on with what operators have asked for with Redis's commands and flags.
    pub(super) fn serve_operators(&mut self, now: Instant) {
        let is_awaited = self.awaits_logins();
        let super::Handlers { all, redis, access, requests, .. } = &mut self.handlers;
        let mut resumed = access.set_required_password(requests, self.replica.inputs(), now);
        let (node, storage) = (self.replica.node(), self.replica.storage());
        self.peers.set_required_passwords(access.required_passwords(), is_awaited);
        let snapshots = Snapshots {
            newest: storage.newest_snapshot.map_or(0, |file| file.position.index),
            lack_space: storage.space != DiskSpace::Ok && !storage.is_taking_snapshot,
            needed_bytes: storage.room.map_or(0, |room| room.needed),
        };
        resumed.extend(redis.serve_operators(
            &mut all.redis(),
            access,
            node,
            snapshots,
            &mut self.net,
            now,
        ));
        for conn in resumed {
            self.admission.note(conn);
            self.close_if_done(conn);
        }
        // A second signal would end the node without a leadership transfer.
        if std::mem::take(&mut self.handlers.redis.wants_shutdown) && self.stopping.is_none() {
            ask_this_process_to_stop();
        }
    }

    /// A turn has ended.
    pub(super) fn turned(&mut self, began: Instant, ended: Instant) {
        self.look_for_stall(began, ended);
        if let Some(line) = self.records.turned(ended - began, ended) {
            info!("{line}");
        }
        if ended >= self.next_look {
            self.next_look = ended + LOOK_EVERY;
            // Every turn of a millisecond or more comes here.
            let work = (ended - began).saturating_sub(self.records.turn_syncs);
            let sync = std::mem::take(&mut self.records.longest_sync);
            self.handlers.redis.latency.note_turn(work, sync);
            self.look_around(ended);
            self.close_greediest(ended);
        }
    }

    /// Notes what has changed, and tells whom it concerns.
    fn look_around(&mut self, now: Instant) {
        for (conn, reason) in self.peers.take_unwanted() {
            self.close(conn, reason, now);
        }
        let Server { config, replica, net, peers, handlers, admission, records, .. } = self;
        let (node, storage) = (replica.node(), replica.storage());
        let raft = node.raft();
        records.storage = storage;
        records.log_lines.look(config, node, (peers, net), now);
        records.level.look(raft, config.election, now);
        records.meters.look_at_leader(raft.term(), raft.leader());
        let timeout = config.election * ELECTIONS_WITHOUT_LEADER;
        let room = (&mut *net, admission.unread_bytes_max());
        handlers.etcd_calls().look_at_leader(node, timeout, room, now);
        for what in peers.take_news() {
            records.log_lines.events.note(EventKind::Connection, what);
        }
        let newest = replica.wal().snapshots().last().map_or(0, |file| file.position.index);
        records.log_lines.look_at_snapshot(newest, node.machine().applied());
        for (channel, message) in records.failover_events.look(node, &config.cluster) {
            handlers.redis.tell_here(channel, &message);
            publish_event(&handlers.all, net, channel, &message);
        }
        self.tell_search_state(now);
        if self.records.samples.is_due(now) {
            self.sample(now);
            self.look_at_departure(now);
            self.close_silent(now);
            self.look_for_recovery(now);
            self.follow_cgroup_limit();
            self.advise_on_slow_syncs();
            self.admission.memory.purging.purge_expired();
        }
    }

    /// Closes clients that do not finish a request, or ask nothing for `--client-idle-timeout`. A client
    /// that has to wait for this node is not silent.
    fn close_silent(&mut self, now: Instant) {
        let Server { net, handlers, .. } = self;
        let idle_timeout = Some(handlers.redis.idle_timeout).filter(|timeout| !timeout.is_zero());
        let reason = |(conn, handler): (ConnId, &Handler)| {
            let awaits_body = matches!(handler, Handler::Etcd(client) if client.awaits_body());
            let is_asking = awaits_body || net.inbox(conn).is_some_and(|inbox| !inbox.is_empty());
            // The state of an idle client is not in the CPU's cache.
            if !is_asking && idle_timeout.is_none() {
                return None;
            }
            let silence = net.silence(conn).filter(|_| awaits_body || handler.has_answered())?;
            let is_idle = !handler.has_listener() && net.outbox_len(conn) == 0;
            let idle_timeout = idle_timeout.filter(|_| is_idle);
            Some((conn, silent_for_too_long(silence, is_asking, idle_timeout)?))
        };
        let mut silent: Vec<(ConnId, &str)> = handlers.all.iter().filter_map(reason).collect();
        let unused = idle_timeout.iter().flat_map(|timeout| net.silent_newcomers(*timeout));
        silent.extend(unused.map(|conn| (conn, IDLE)));
        for (conn, reason) in silent {
            self.close(conn, reason, now);
        }
    }

    /// Once a second.
    fn sample(&mut self, now: Instant) {
        self.terminal.look();
        let view = self.view(now);
        let (problems, used_memory) = (view.problems(), view.used_memory());
        let reasons = view.unready().into_iter().map(|(_, what)| what).collect::<Vec<_>>();
        let Server { config, replica, net, peers, handlers, admission, records, .. } = self;
        let (node, raft) = (replica.node(), replica.node().raft());
        records.log_lines.look_at_readiness(config, &reasons);
        records.log_lines.look_at_problems(&problems, (raft, peers), now);
        let sample = Sample {
            at: unix_ms() / 1000,
            commit_index: raft.commit_index(),
            applied: node.machine().applied(),
            log_bytes: records.storage.log_bytes,
            ..Sample::default()
        };
        let counts = &handlers.counts;
        let totals = Totals {
            writes: raft.known_commit(),
            led_reads: node.tally().reads + counts.local_reads,
            own_reads: counts.reads,
            leads: raft.is_leader(),
        };
        let sums = [counts.requests, net.received_bytes(), net.sent_bytes()];
        records.meters.lately.look(sums, now);
        admission.memory.peak = admission.memory.peak.max(used_memory);
        let syncs = &mut records.meters.syncs.borrow_mut().lately;
        records.samples.take(sample, totals, syncs, now);
    }

    /// Once a tick. Only a commit shows a fenced node that its cluster goes on, and clients may be idle.
    pub(super) fn commit_if_fenced(&mut self) {
        let is_fenced = self.peers.superseded.is_fenced();
        if is_fenced && !self.has_own_write && self.replica.node().reaches_leader() {
            self.submit_own_write(SettingChange::to_entry(&[]));
        }
    }

    /// Once a second: somebody may have run `srvraft recover` beside this process.
    fn look_for_recovery(&mut self, now: Instant) {
        let (config, raft) = (&self.config, self.replica.node().raft());
        self.peers.superseded.look(raft);
        let leaderless = self.records.log_lines.leaderless_for(now);
        let is_stuck = leaderless >= config.election * 2 * STUCK_ELECTIONS;
        // A voter that returns fenced follows only a leader that commits, and clients may be idle.
        let commits = raft.is_leader() && !self.peers.superseded.record().recovered.is_empty();
        match while_running::decide(config, raft, is_stuck) {
            Ok(None | Some(Decision::Accepted)) => {}
            Ok(Some(Decision::Refused(why))) => warn!("'srvraft recover' was refused: {why}"),
            Ok(Some(Decision::Stops)) if self.stopping.is_none() => {
                warn!("{} stops, and starts again as a cluster of its own", config.name);
                ask_this_process_to_stop();
            }
            Ok(Some(Decision::Stops)) => {}
            Err(error) => warn!("'srvraft recover' cannot be carried out: {error}"),
        }
        if commits && !self.has_own_write && self.stopping.is_none() {
            self.submit_own_write(SettingChange::to_entry(&[]));
        }
    }

    /// Closes the connections that make this node hold most, if all together hold too much.
    fn close_greediest(&mut self, now: Instant) {
        self.measure_memory(self.view(now).buffers(), now);
        let Server { net, handlers, admission, .. } = self;
        let unread_of_each = || {
            let unread = net.unsent_by_client().map(|(conn, unsent)| {
                let held = handlers.all.get(&conn).map_or(0, |one| one.held_and_kept_bytes().0);
                let is_spared = awaits_pop(conn, net, handlers, UNREAD_POP_TIMEOUT);
                Holder { conn, bytes: unsent + held, is_spared }
            });
            unread.filter(|one| one.bytes > 0).collect()
        };
        for Holder { conn, bytes, .. } in admission.worst_readers(unread_of_each, now) {
            self.close(conn, &format!("{bytes} bytes of answers are unread"), now);
        }
        if self.replica.node().no_growth() == Some(NoGrowth::Store) {
            self.close_stalled_reader(now);
        }
        let buffers = self.view(now).buffers();
        let Server { net, peers, handlers, admission, .. } = self;
        let holders = |only_strangers| holders(only_strangers, net, peers, handlers);
        for Holder { conn, bytes, .. } in admission.look_at_memory(&buffers, holders, now) {
            self.close(conn, &format!("it makes this node hold {bytes} bytes"), now);
        }
        let held_bytes = self.view(now).buffers().total();
        let Server { net, handlers, admission, .. } = self;
        let is_awaited = |(conn, _)| awaits_pop(conn, net, handlers, AWAITED_SILENT_TIMEOUT);
        admission.note_exhaustion(held_bytes, || net.unsent_by_client().any(is_awaited));
        self.net.be_short_of_memory(self.admission.memory.is_short());
    }

    /// The store stops growing before the free memory is used up. So clients that have borrowed that
    /// memory, and do not read, could have writes refused for good.
    fn close_stalled_reader(&mut self, now: Instant) {
        if self.view(now).buffers().clients <= self.config.buffers_bytes_max {
            return;
        }
        let is_stalled = |(conn, bytes): &(ConnId, usize)| {
            *bytes > MODEST_BYTES && self.net.idle_time(*conn) >= AWAITED_SILENT_TIMEOUT
        };
        let worst = self.net.unsent_by_client().filter(is_stalled).max_by_key(|it| it.1);
        if let Some((conn, bytes)) = worst {
            let holder = [Holder { conn, bytes, is_spared: false }];
            if let Some(closed) = self.admission.memory.closed.add(&holder, now) {
                warn!("{closed} clients are closed, because their unread answers fill the store");
            }
            self.close(conn, &format!("{bytes} bytes of answers are unread"), now);
        }
    }
}

/// Why a client is closed after this silence, if it is. `is_asking`: it has sent a part of a request.
fn silent_for_too_long(
    silence: Duration,
    is_asking: bool,
    idle_timeout: Option<Duration>,
) -> Option<&'static str> {
    if is_asking && silence >= REQUEST_SILENT_TIMEOUT {
        return Some("its request did not end");
    }
    let is_over = idle_timeout.is_some_and(|timeout| silence >= timeout);
    is_over.then_some(IDLE)
}

/// Whether closing the connection could lose elements that its client has removed from the store. A
/// client that has had something to read for `timeout`, and has read nothing, has no such protection.
fn awaits_pop(
    conn: ConnId,
    net: &raftkv_net::Net,
    handlers: &super::handlers::Handlers,
    timeout: Duration,
) -> bool {
    let Some(Handler::Redis(client)) = handlers.all.get(&conn) else { return false };
    if net.outbox_len(conn) == 0 {
        return client.has_popped && client.held_bytes() > 0;
    }
    client.has_popped && net.idle_time(conn) < timeout
}

/// The connections that may be closed, and what each makes this node hold. Members are never among them.
fn holders(
    OnlyStrangers(only_strangers): OnlyStrangers,
    net: &raftkv_net::Net,
    peers: &super::peers::Peers,
    handlers: &super::handlers::Handlers,
) -> Vec<Holder> {
    let strangers: Vec<(ConnId, usize)> = peers.strangers().collect();
    if only_strangers && strangers.is_empty() {
        return Vec::new();
    }
    let holder = |(conn, buffers): (ConnId, usize)| {
        let handler = handlers.all.get(&conn);
        let stranger = strangers.iter().find(|(stranger, _)| *stranger == conn);
        let (held, kept) = handler.map_or((0, 0), |one| one.held_and_kept_bytes());
        let forwarded = stranger.map_or(0, |(_, bytes)| *bytes);
        let bytes = CONNECTION_BYTES + buffers + held + kept + forwarded;
        if stranger.is_some() {
            return Some(Holder { conn, bytes, is_spared: false });
        }
        if only_strangers || handler.is_some_and(Handler::is_with_node) {
            return None;
        }
        // A request in flight may be a pop too. All other clients wait for those that are spared.
        let is_spared = (bytes <= MODEST_BYTES
            && handler.is_some_and(Handler::has_request_in_flight))
            || awaits_pop(conn, net, handlers, AWAITED_SILENT_TIMEOUT);
        Some(Holder { conn, bytes, is_spared })
    };
    net.held_by_connection().filter_map(holder).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn half_a_request_ends_after_a_minute_and_silence_only_if_that_is_wanted() {
        let (minute, day) = (Duration::from_secs(60), Duration::from_secs(24 * 3600));
        assert_eq!(silent_for_too_long(minute * 59 / 60, true, None), None);
        assert_eq!(silent_for_too_long(minute, true, None), Some("its request did not end"));
        assert_eq!(silent_for_too_long(day, false, None), None);
        assert_eq!(silent_for_too_long(minute / 2, false, Some(minute)), None);
        for is_asking in [true, false] {
            let seconds = Duration::from_secs(5);
            assert!(silent_for_too_long(seconds, is_asking, Some(seconds)).is_some());
        }
    }
}
