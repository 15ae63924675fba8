//! How a node stops: it transfers leadership, closes each client between two commands, lets the client
//! read its replies, and exits. So a client that resends what is unanswered repeats no write.
//!
//! The node is a member until it exits: a voter without a connection can make one, and it votes. A stop
//! without clients takes one turn. Clients can prolong it through the [`StopStep`]s, but not beyond
//! them.

use super::Server;
use super::handlers::{Handler, Handlers};
use log::info;
use raftkv_host as host;
use raftkv_kv::{Answer, Failure, FailureCode};
use raftkv_net::notify::notify;
use raftkv_net::{ConnId, signal_name};
use raftkv_wal::Disk;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

/// The longest time of each [`StopStep`]. With four of them, a stop takes less than the promised 3 s.
const STEP_TIME: Duration = Duration::from_millis(700);
/// A client that has been silent for so long is not in the middle of a series of commands.
const QUIET_TIME: Duration = Duration::from_millis(50);
/// A client that has sent nothing in bulk for so long is not in the middle of a long pipeline.
const PIPELINE_GAP: Duration = Duration::from_millis(250);

/// A signal has asked for the end, or the node has a reason of its own.
#[derive(Debug, Clone)]
pub struct Stopping {
    pub(super) why: String,
    phase: Phase,
    /// The node has begun a transfer since another one last led. If that fails, it does not try again.
    has_tried_transfer: bool,
    /// The Redis clients that the node has had since it began to close them.
    clients: BTreeSet<ConnId>,
}

#[derive(Debug, Clone, Copy)]
enum Phase {
    /// It serves on, so that load balancers have time to notice.
    Unready {
        until: Instant,
    },
    /// It takes its clients out of the queues of locks.
    Withdrawing {
        began: Instant,
    },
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

/// What a node that closes its clients still waits for.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum StopStep {
    /// That a client pauses. One that has just connected is served too.
    Pause,
    /// That all that a client has sent is read. A shared connection never pauses.
    EndOfInput,
    /// The answers to what has been read.
    Answers,
    /// That clients read their replies. The exit resets a connection on which more arrives, and the
    /// client then drops them.
    Receipt,
}

impl StopStep {
    /// `None`: the time is over.
    fn after(passed: Duration) -> Option<StopStep> {
        let steps = [StopStep::Pause, StopStep::EndOfInput, StopStep::Answers, StopStep::Receipt];
        steps.get((passed.as_millis() / STEP_TIME.as_millis()) as usize).copied()
    }
}

impl Stopping {
    fn new(why: String, phase: Phase) -> Self {
        Stopping { why, phase, has_tried_transfer: false, clients: BTreeSet::new() }
    }

    /// Whether the node closes its connections.
    pub fn is_closing(&self) -> bool {
        !matches!(self.phase, Phase::Unready { .. } | Phase::Withdrawing { .. })
    }
}

impl<D: Disk> Server<D> {
    pub(super) fn begin_to_stop(&mut self, signal: i32, now: Instant) {
        notify("STOPPING=1");
        // Writes would wait for the end of a lease that is not returned.
        self.replica.inputs().share_read_leases(false);
        self.replica.inputs().avoid_leadership();
        let why = signal_name(signal);
        if self.config.stop_delay.is_zero() {
            return self.withdraw_and_stop(why, now);
        }
        info!("{} is unready, and stops in {:?}: {why}", self.config.name, self.config.stop_delay);
        self.stopping =
            Some(Stopping::new(why, Phase::Unready { until: now + self.config.stop_delay }));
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
        } else if !self.handlers.etcd.delays_stop(STEP_TIME, now) {
            return self.stop_soon(why, now);
        }
        self.stopping = Some(Stopping::new(why, Phase::Withdrawing { began: now }));
    }

    /// The steps count from `began`.
    pub(super) fn stop_soon(&mut self, why: String, began: Instant) {
        let name = &self.config.name;
        let has_tried_transfer = self.replica.inputs().leave();
        match has_tried_transfer {
            true => info!("{name} hands over and stops: {why}"),
            false => info!("{name} stops: {why}"),
        }
        let stopping = Stopping::new(why, Phase::Closing { began });
        self.begin_to_close(Stopping { has_tried_transfer, ..stopping });
    }

    fn begin_to_close(&mut self, stopping: Stopping) {
        self.stopping = Some(stopping);
        self.listen_for_missing_voters();
        self.handlers.etcd_calls().go_away(&mut self.net);
        self.handlers.redis.held_pops.begin_to_close();
    }

    /// A balancer takes a refused connection elsewhere, but passes on the end of an accepted one.
    /// Clients share the main port with peers, so it is open only while a voter has no connection.
    fn listen_for_missing_voters(&mut self) {
        let node = self.replica.node();
        let is_missing = |id| id != node.raft().id() && !node.is_connected(id);
        self.net.listen_only_for_peers(node.raft().membership().voters().any(is_missing));
    }

    /// Whether the node is told to stop, and may do so now.
    pub(super) fn may_stop(&mut self, now: Instant) -> bool {
        let Some(stopping) = &self.stopping else { return false };
        let (why, phase) = (stopping.why.clone(), stopping.phase);
        if stopping.is_closing() {
            self.listen_for_missing_voters();
        }
        match phase {
            Phase::Unready { until } if now >= until => self.withdraw_and_stop(why, now),
            Phase::Withdrawing { .. } if self.handlers.etcd.delays_stop(STEP_TIME, now) => {}
            Phase::Withdrawing { began } if self.is_being_removed(now) => {
                self.begin_to_close(Stopping::new(why, Phase::Draining { began }))
            }
            Phase::Withdrawing { began } => self.stop_soon(why, began),
            Phase::Draining { began } if self.drain(began, now) => {
                self.handlers.redis.is_closed = true;
                self.replica.inputs().leave_for_good();
                self.stopping = Some(Stopping::new(why, Phase::Leaving));
            }
            Phase::Leaving if !self.is_being_removed(now) => self.stop_soon(why, now),
            _ => {}
        }
        self.pass_leadership_on();
        match self.stopping {
            Some(Stopping { phase: Phase::Closing { began }, .. }) => self.drain(began, now),
            _ => false,
        }
    }

    /// Also covers a node that is elected while it stops, because no other could win. A node that leaves
    /// for good chooses its successor itself (`node/members/departure.rs`).
    fn pass_leadership_on(&mut self) {
        let (Some(stopping), node) = (&mut self.stopping, self.replica.inputs()) else { return };
        let leader = node.raft().leader().filter(|_| node.reaches_leader());
        let successor = leader.filter(|leader| *leader != node.raft().id());
        self.handlers.redis.follow_successor(node, successor);
        let may_transfer = matches!(stopping.phase, Phase::Unready { .. } | Phase::Closing { .. });
        if successor.is_some() {
            stopping.has_tried_transfer = false;
        } else if may_transfer && !stopping.has_tried_transfer {
            stopping.has_tried_transfer = node.hand_over(None).is_ok();
        }
    }

    /// Closes the connections whose time has come. Returns whether nothing is left to wait for.
    fn drain(&mut self, began: Instant, now: Instant) -> bool {
        let Some(step) = StopStep::after(now.saturating_duration_since(began)) else { return true };
        let known = &mut self.stopping.as_mut().expect("the node stops").clients;
        known.extend(self.handlers.redis_clients().map(|(conn, _)| conn));
        let clients: Vec<ConnId> = known.iter().copied().collect();
        self.handlers.redis.is_closed |= step > StopStep::Pause;
        if step == StopStep::Receipt {
            self.give_up_redis_requests();
        }
        let are_closed = self.close_redis_clients(&clients, step);
        self.push();
        let (node, Handlers { all, redis, etcd, requests, .. }) =
            (self.replica.node(), &self.handlers);
        // A call that crosses GOAWAY is sent again only if its client reads that before a reset.
        let awaits_etcd =
            step == StopStep::Pause && all.iter().any(|(_, it)| matches!(it, Handler::Etcd(_)));
        let is_settled = redis.held_pops.are_settled(node)
            && redis.blocking.are_pops_settled()
            && etcd.has_left_all_queues();
        // What cannot be settled is left to the next leader, as after a crash.
        let is_cut_off = node.raft().leader().is_none() && step > StopStep::Pause;
        let is_idle = requests.len() == 0 && !node.raft().is_handing_over();
        // An idle client notices the end only with its next command.
        let may_read =
            |conn: &ConnId| self.net.is_lingering(*conn) && self.net.idle_time(*conn) < STEP_TIME;
        let is_read = self.net.clients_unsent() == 0 && !clients.iter().any(may_read);
        are_closed && !awaits_etcd && is_idle && (is_settled || is_cut_off) && is_read
    }

    /// Stops reading from each client that is between two commands, and closes its connection once it
    /// has its replies. Subscribers stay until nobody can publish here any more. Returns whether all are
    /// closed.
    fn close_redis_clients(&mut self, clients: &[ConnId], step: StopStep) -> bool {
        let mut may_publish = self.handlers.redis.pubsub().has_work();
        for conn in clients {
            let is_between_commands = self.await_gap(*conn, step);
            if let Some(Handler::Redis(client)) = self.handlers.all.get_mut(conn) {
                if is_between_commands {
                    client.stop_reading();
                }
                may_publish |= !client.is_leaving() || client.owed().answers > 0;
            }
        }
        let mut are_closed = true;
        for &conn in clients {
            // The end of the process closes the connection of `SHUTDOWN`, when Redis's files are saved.
            let files = self.handlers.redis.saves.files.as_ref();
            let awaits_exit = files.is_some_and(|it| it.awaiting_stop.contains(&conn));
            let Some(handler) = self.handlers.all.get_mut(&conn) else { continue };
            if let Handler::Redis(client) = handler {
                self.handlers.redis.held_pops.look_at(client, &self.net);
                if !may_publish || step == StopStep::Receipt {
                    client.stop_listening();
                }
            }
            if !handler.is_leaving() || handler.owes_answers() {
                are_closed = false;
            } else if !awaits_exit {
                self.let_go(conn);
            }
        }
        are_closed
    }

    /// Returns whether the client is between two commands, as far as this step cares.
    ///
    /// Libraries resend a pipeline whole, and nothing on the wire marks its end. But there a client
    /// waits for its replies, so it gets the last ones only when it has fallen silent.
    fn await_gap(&mut self, conn: ConnId, step: StopStep) -> bool {
        let Some(Handler::Redis(client)) = self.handlers.all.get(&conn) else { return false };
        // Messages to a subscriber say nothing about what it sends next.
        let silence = if client.listens() {
            self.net.time_since_input(conn)
        } else {
            self.net.idle_time(conn)
        };
        let goes_on = step == StopStep::Pause
            && (client.collected.is_queueing()
                || self.handlers.redis.held_pops.awaits_pop(&client.consumer));
        let is_in_pipeline =
            step < StopStep::Answers && self.net.has_sent_bulk_within(conn, PIPELINE_GAP);
        self.net.delay_last_replies(conn, is_in_pipeline && !goes_on);
        let has_more = goes_on || is_in_pipeline || self.net.has_unread(conn);
        match step {
            StopStep::Pause => !has_more && silence >= QUIET_TIME,
            StopStep::EndOfInput => !has_more,
            StopStep::Answers | StopStep::Receipt => true,
        }
    }

    /// Tells clients what is known of their commands, while they can still read it.
    fn give_up_redis_requests(&mut self) {
        let Server { handlers, replica, net, admission, .. } = self;
        let mut told = Vec::new();
        for (ticket, is_write) in handlers.requests.tickets() {
            let answer = answer_at_stop(is_write);
            told.extend(handlers.answer_early(ticket, answer, replica.inputs(), net, admission));
        }
        told.into_iter().for_each(|conn| self.let_go(conn));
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
            self.answer_all(vec![(ticket, answer_at_stop(is_write))], host::now());
        }
        self.send_last_counters(host::now());
        self.push();
        if self.has_left() {
            self.empty_folder();
        }
    }
}

fn answer_at_stop(is_write: bool) -> Answer {
    let (code, message) = if is_write {
        let what = "the node stops before the write was committed; it may or may not take effect";
        (FailureCode::OutcomeUnknown, what)
    } else {
        (FailureCode::ShuttingDown, "the node stops; nothing was done, ask another node")
    };
    Answer::Failed(Failure { code, message: message.to_string(), leader: None })
}
