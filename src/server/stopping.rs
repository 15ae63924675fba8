//! How a node stops: it hands over, refuses new connections, closes the others between commands, and
//! answers what waits.

use super::Server;
use super::handlers::{Handler, Handlers};
use crate::host;
use crate::kv::{Answer, Failure, FailureCode};
use crate::net::notify::notify;
use crate::net::signal_name;
use crate::wal::Disk;
use log::info;
use std::time::{Duration, Instant};

/// The node ends so long after it has begun to close its connections, whatever its clients do.
/// Kubernetes and systemd wait longer before they kill a process.
const STOP_TIME_MAX: Duration = Duration::from_secs(20);
/// A client that has been silent for so long is not in the middle of a series of commands.
const QUIET_TIME: Duration = Duration::from_millis(50);
/// How long a stopping node waits for its clients to pause: an election timeout, within these bounds.
const CLOSING_TIME_MIN: Duration = Duration::from_millis(500);
const CLOSING_TIME_MAX: Duration = Duration::from_secs(2);

/// A signal has asked for the end, or the node has a reason of its own.
#[derive(Debug, Clone)]
pub struct Stopping {
    pub(super) why: String,
    phase: Phase,
}

#[derive(Debug, Clone, Copy)]
enum Phase {
    /// It serves on, so that load balancers have time to notice.
    Unready {
        until: Instant,
    },
    /// It takes its clients out of the queues of locks.
    Withdrawing,
    /// It closes its connections before it leaves the cluster, because only a member can answer them.
    Draining {
        began: Instant,
    },
    /// It tries to leave the cluster for good.
    Leaving,
    Closing {
        began: Instant,
    },
}

/// Which connections of Redis clients are closed, once they have their replies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Closes {
    /// Those whose client pauses.
    Quiet,
    /// Those that are not in the middle of a pipeline.
    BetweenCommands,
    All,
}

impl Stopping {
    /// Whether the node closes its connections.
    pub fn is_closing(&self) -> bool {
        !matches!(self.phase, Phase::Unready { .. } | Phase::Withdrawing)
    }
}

impl<D: Disk> Server<D> {
    /// A leader hands over first, and what waits is answered, for as long as that may take.
    pub(super) fn begin_to_stop(&mut self, signal: i32, now: Instant) {
        notify("STOPPING=1");
        // Writes would wait for the end of a lease that is not returned.
        self.replica.inputs().share_read_leases(false);
        let why = signal_name(signal);
        if self.stop_delay.is_zero() {
            return self.withdraw_and_stop(why, now);
        }
        info!("{} is unready, and stops in {:?}: {why}", self.config.name, self.stop_delay);
        // Only a leader with a successor has anything to transfer.
        self.replica.inputs().hand_over(None).ok();
        let phase = Phase::Unready { until: now + self.stop_delay };
        self.stopping = Some(Stopping { why, phase });
    }

    fn withdraw_and_stop(&mut self, why: String, now: Instant) {
        let outbox_max = self.admission.unread_bytes_max();
        self.handlers.etcd_calls().end_waiters(
            self.replica.inputs(),
            &mut self.net,
            outbox_max,
            now,
        );
        if self.begin_to_leave(now) {
            info!("{} leaves the cluster for good, and then stops: {why}", self.config.name);
            self.stopping = Some(Stopping { why, phase: Phase::Withdrawing });
        } else if self.is_withdrawing(now) {
            self.stopping = Some(Stopping { why, phase: Phase::Withdrawing });
        } else {
            self.stop_soon(why, now);
        }
    }

    /// Whether keys of waiters for locks are still being removed. After the handover, this node has
    /// little time left.
    fn is_withdrawing(&self, now: Instant) -> bool {
        self.handlers.etcd.delays_stop(self.config.election * 2, now)
    }

    pub(super) fn stop_soon(&mut self, why: String, now: Instant) {
        let name = &self.config.name;
        match self.replica.inputs().leave() {
            true => info!("{name} hands over and stops: {why}"),
            false => info!("{name} stops: {why}"),
        }
        self.begin_to_close(Stopping { why, phase: Phase::Closing { began: now } });
    }

    fn begin_to_close(&mut self, stopping: Stopping) {
        self.stopping = Some(stopping);
        // A balancer takes a refused connection elsewhere, but passes on the end of an accepted one.
        self.net.stop_listening();
        self.handlers.etcd_calls().go_away(&mut self.net);
        self.handlers.redis.held_pops.begin_to_close();
    }

    /// Whether the node is told to stop, and may do so now.
    pub(super) fn may_stop(&mut self, now: Instant) -> bool {
        let Some(Stopping { why, phase }) = self.stopping.clone() else { return false };
        match phase {
            Phase::Unready { until } if now >= until => self.withdraw_and_stop(why, now),
            Phase::Withdrawing if self.is_withdrawing(now) => {}
            Phase::Withdrawing | Phase::Leaving if !self.is_being_removed(now) => {
                self.stop_soon(why, now)
            }
            Phase::Withdrawing => {
                self.begin_to_close(Stopping { why, phase: Phase::Draining { began: now } })
            }
            // No client may use up the time that the removal needs.
            Phase::Draining { began }
                if self.drain(began, now) || now >= began + 4 * self.closing_time() =>
            {
                self.handlers.redis.is_closed = true;
                self.replica.inputs().leave_for_good();
                self.stopping = Some(Stopping { why, phase: Phase::Leaving });
            }
            _ => {}
        }
        match self.stopping {
            Some(Stopping { phase: Phase::Closing { began }, .. }) => self.drain(began, now),
            _ => false,
        }
    }

    fn closing_time(&self) -> Duration {
        self.config.election.clamp(CLOSING_TIME_MIN, CLOSING_TIME_MAX)
    }

    /// Closes the connections whose time has come. Returns whether nothing is left to wait for.
    fn drain(&mut self, began: Instant, now: Instant) -> bool {
        let closing_time = self.closing_time();
        let closes = match now.saturating_duration_since(began) {
            passed if passed >= STOP_TIME_MAX => return true,
            // What has been read by then is still answered.
            passed if passed >= STOP_TIME_MAX - closing_time => Closes::All,
            passed if passed >= closing_time => Closes::BetweenCommands,
            _ => Closes::Quiet,
        };
        let are_closed = self.close_between_commands(closes, closing_time / 2);
        let (node, Handlers { redis, etcd, requests, .. }) = (self.replica.node(), &self.handlers);
        let is_settled = redis.held_pops.are_settled(node)
            && redis.blocking.are_pops_settled()
            && etcd.has_left_all_queues();
        // What cannot be settled is left to the next leader, as after a crash.
        let is_cut_off = node.raft().leader().is_none() && closes != Closes::Quiet;
        let is_idle = requests.len() == 0 && !node.raft().is_handing_over();
        are_closed && is_idle && (is_settled || is_cut_off)
    }

    /// Closes each connection of a Redis client once it has its replies, so no command is cut off. At
    /// first, a client is served until it pauses, and a worker until it asks for its next job. A gap
    /// shorter than `pipeline_gap` does not end a pipeline. Returns whether all have ended.
    fn close_between_commands(&mut self, closes: Closes, pipeline_gap: Duration) -> bool {
        let is_late = closes != Closes::Quiet;
        self.handlers.redis.is_closed |= is_late;
        let mut are_closed = true;
        for conn in self.handlers.all.keys() {
            // The end of the process closes the connection of `SHUTDOWN`, when Redis's files are saved.
            let files = self.handlers.redis.saves.files.as_ref();
            if files.is_some_and(|it| it.awaiting_stop.contains(&conn)) {
                are_closed &= !self.handlers.all.get(&conn).is_some_and(Handler::owes_answers);
                continue;
            }
            let has_sent_bulk = self.net.has_sent_bulk_within(conn, pipeline_gap);
            // A command that `CLIENT PAUSE` holds back would stay unread until the end.
            let is_held = is_late && self.handlers.access.penalties.holds(conn);
            let has_more = !is_held && (has_sent_bulk || self.net.has_unread(conn));
            let is_quiet = self.net.idle_time(conn) >= QUIET_TIME;
            let client = match self.handlers.all.get_mut(&conn) {
                Some(Handler::Redis(client)) => client,
                // A call that crosses GOAWAY is sent again only if its client reads that before a reset.
                Some(Handler::Etcd(_)) => {
                    are_closed &= is_late;
                    continue;
                }
                _ => continue,
            };
            // Nothing on the wire marks the end of a pipeline, but there a client waits for its replies.
            self.net.delay_last_replies(conn, closes == Closes::BetweenCommands && has_sent_bulk);
            let pauses = is_quiet
                && !client.collected.is_queueing()
                && !self.handlers.redis.held_pops.awaits_pop(&client.consumer);
            if closes == Closes::All || (!has_more && (is_late || pauses)) {
                client.leave();
            }
            // After `SHUTDOWN` or during `CLIENT PAUSE` it is stalled, so nothing else would close it.
            let is_done = |client: &Handler| client.is_leaving() && !client.owes_answers();
            match self.handlers.all.get(&conn).is_some_and(is_done) {
                true => self.let_go(conn),
                false => self.close_if_done(conn),
            }
            are_closed &= self.handlers.all.get(&conn).is_none();
        }
        self.push();
        are_closed && self.net.clients_unsent() == 0
    }

    /// What still waits is answered with what is known, and the process ends.
    pub(super) fn stop(&mut self) {
        let why = self.stopping.as_ref().map_or("", |stopping| &stopping.why);
        info!(
            "{} ends: {why}; {} requests are unanswered",
            self.config.name,
            self.handlers.requests.len()
        );
        for (ticket, is_write) in self.handlers.requests.tickets() {
            let (code, message) = if is_write {
                let what =
                    "the node stops before the write was committed; it may or may not take effect";
                (FailureCode::OutcomeUnknown, what)
            } else {
                (FailureCode::ShuttingDown, "the node stops; nothing was done, ask another node")
            };
            let failure = Failure { code, message: message.to_string(), leader: None };
            self.answer_all(vec![(ticket, Answer::Failed(failure))], host::now());
        }
        self.send_last_counters(host::now());
        self.push();
        if self.has_left() {
            self.empty_folder();
        }
    }
}
