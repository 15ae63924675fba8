//! How a node stops: it hands over, closes its connections between commands, and answers what waits.

use super::Server;
use super::handlers::Handler;
use crate::host;
use crate::kv::{Answer, Failure, FailureCode};
use crate::net::notify::notify;
use crate::net::signal_name;
use crate::wal::Disk;
use log::info;
use std::time::{Duration, Instant};

/// One longest election timeout for the successor, and one for its first answers.
const STOP_ELECTIONS: u32 = 4;
/// A client that has been silent for so long is not in the middle of a series of commands.
const QUIET_TIME: Duration = Duration::from_millis(50);
/// How long a stopping node waits for its clients to pause: an election timeout, within these bounds.
const CLOSING_TIME_MIN: Duration = Duration::from_millis(500);
const CLOSING_TIME_MAX: Duration = Duration::from_secs(2);
/// How long it goes on with a pipeline. A client that is cut off sends its writes again. Kubernetes and
/// systemd wait longer before they kill a process.
const PIPELINE_TIME_MAX: Duration = Duration::from_secs(20);
/// A client that takes no reply for so long has stopped reading. Its kernel may buffer megabytes.
const READING_GAP_MAX: Duration = Duration::from_secs(5);

/// A signal has asked for the end, or the node has a reason of its own.
#[derive(Debug, Clone)]
pub struct Stopping {
    pub(super) why: String,
    /// `None` while it still tries to leave the cluster for good, or takes its clients out of the queues
    /// of locks.
    closing: Option<Closing>,
    /// Until then it is only unready, and serves on, so that load balancers have time to notice.
    serves_until: Option<Instant>,
}

#[derive(Debug, Clone, Copy)]
struct Closing {
    began: Instant,
    /// When the node ends at the latest. A pipeline puts that off.
    until: Instant,
}

/// How far the closing of connections has come.
#[derive(Debug, Clone, Copy)]
struct Urgency {
    /// Clients have had their time to pause.
    is_late: bool,
    /// A client that is silent for so long in the middle of a command is cut off.
    silence_max: Option<Duration>,
    /// A shorter gap does not end a pipeline.
    pipeline_gap: Duration,
    /// [`PIPELINE_TIME_MAX`] has passed.
    is_over: bool,
}

impl Stopping {
    /// Whether the node closes its connections.
    pub fn is_closing(&self) -> bool {
        self.closing.is_some()
    }
}

impl<D: Disk> Server<D> {
    /// A leader hands over first, and what waits is answered, for as long as that may take.
    pub(super) fn begin_to_stop(&mut self, signal: i32, now: Instant) {
        notify("STOPPING=1");
        let why = signal_name(signal);
        if self.stop_delay.is_zero() {
            return self.withdraw_and_stop(why, now);
        }
        info!("{} is unready, and stops in {:?}: {why}", self.config.name, self.stop_delay);
        // Only a leader with a successor has anything to transfer.
        self.replica.inputs().hand_over(None).ok();
        self.stopping =
            Some(Stopping { why, closing: None, serves_until: Some(now + self.stop_delay) });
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
            self.stopping = Some(Stopping { why, closing: None, serves_until: None });
        } else if self.is_withdrawing(now) {
            self.stopping = Some(Stopping { why, closing: None, serves_until: None });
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
        let closing = Closing { began: now, until: now + self.config.election * STOP_ELECTIONS };
        self.stopping = Some(Stopping { why, closing: Some(closing), serves_until: None });
        self.handlers.etcd_calls().go_away(&mut self.net);
        self.handlers.redis.held_pops.begin_to_close();
    }

    /// Whether the node is told to stop, and may do so now.
    pub(super) fn may_stop(&mut self, now: Instant) -> bool {
        let Some(Stopping { why, closing, serves_until }) = self.stopping.clone() else {
            return false;
        };
        if let Some(serves_until) = serves_until {
            if now >= serves_until {
                self.withdraw_and_stop(why, now);
            }
            return false;
        }
        let Some(Closing { began, mut until }) = closing else {
            if self.is_being_removed(now) || self.is_withdrawing(now) {
                return false;
            }
            self.stop_soon(why, now);
            return self.may_stop(now);
        };
        let is_settled = !self.replica.node().raft().is_handing_over();
        let closing_time = self.config.election.clamp(CLOSING_TIME_MIN, CLOSING_TIME_MAX);
        let has_passed = |time: Duration| now >= began + time.min(self.config.election * 3);
        let urgency = Urgency {
            is_late: has_passed(closing_time),
            silence_max: has_passed(closing_time * 2).then_some(closing_time * 2),
            pipeline_gap: closing_time / 2,
            is_over: now >= began + PIPELINE_TIME_MAX,
        };
        let are_closed = self.close_between_commands(urgency);
        if urgency.is_late && !urgency.is_over && self.has_moving_client() {
            until = until.max(now + closing_time * 2);
            let closing = Some(Closing { began, until });
            self.stopping = Some(Stopping { why, closing, serves_until });
        }
        let has_holds = !self.handlers.redis.held_pops.are_settled(self.replica.node());
        let is_idle = self.handlers.requests.len() == 0 && self.handlers.etcd.has_left_all_queues();
        now >= until || (is_settled && are_closed && !has_holds && is_idle)
    }

    /// Whether a client reads its replies, or a Redis client can still get some.
    fn has_moving_client(&self) -> bool {
        let is_redis = |conn| matches!(self.handlers.all.get(&conn), Some(Handler::Redis(_)));
        let has_leader = self.replica.node().raft().leader().is_some();
        self.net.unsent_by_client().any(|(conn, unsent)| match unsent {
            0 => has_leader && is_redis(conn),
            _ => self.net.idle_time(conn) < READING_GAP_MAX,
        })
    }

    /// Closes each connection of a Redis client once it has its replies, so no command is cut off. Until
    /// it is late, a client is served until it pauses, and a worker until it asks for its next job. A
    /// pipeline is finished. Returns whether all have ended.
    fn close_between_commands(&mut self, urgency: Urgency) -> bool {
        let Urgency { is_late, silence_max, pipeline_gap, is_over } = urgency;
        self.handlers.redis.is_closed = is_late;
        let mut are_closed = true;
        for conn in self.handlers.all.keys() {
            let has_sent_bulk = self.net.has_sent_bulk_within(conn, pipeline_gap);
            let has_more = has_sent_bulk || self.net.has_unread(conn);
            let awaits_replies = self.net.outbox_len(conn) > 0
                || self.handlers.all.get(&conn).is_some_and(|it| it.owed().answers > 0);
            let is_silent = silence_max.is_some_and(|it| self.net.idle_time(conn) >= it);
            let is_overdue = is_over || (is_silent && !awaits_replies);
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
            self.net.delay_last_replies(conn, is_late && has_sent_bulk && !is_over);
            let pauses = is_quiet
                && !client.collected.is_queueing()
                && !self.handlers.redis.held_pops.awaits_pop(&client.consumer);
            if is_overdue || (!has_more && (is_late || pauses)) {
                client.leave();
            }
            // After `SHUTDOWN` or during `CLIENT PAUSE` it is stalled, and would stay so until the end.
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
            self.answer(ticket, Answer::Failed(failure), host::now());
        }
        self.push();
        if self.has_left() {
            self.empty_folder();
        }
    }
}
