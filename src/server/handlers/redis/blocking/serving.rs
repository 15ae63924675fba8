//! What a turn does for waiters: it parks them, wakes them, and ends them.

use super::wait_queues::WaitQueue;
use super::{Blocking, End, Stage, WaiterId, Waking};
use crate::kv::redis::waiting::Supply;
use crate::kv::{Answer, Failure, FailureCode};
use crate::net::{ConnId, Net};
use crate::node::Node;
use crate::protocol::acl;
use crate::protocol::redis::resp::error_reply;
use crate::protocol::redis::{Call, Try};
use crate::server::admission::Admission;
use crate::server::handlers::users::NotAllowed;
use std::time::Instant;

/// The work of a turn. Each queue and each key of a waiter is one step.
const BLOCKING_STEPS_PER_TURN: usize = 4096;
/// What a waiter costs besides its keys.
const WAITER_STEPS: usize = 7;
/// A connection with commands behind the blocked one is not read, so its end causes no event. A tick
/// checks this many connections.
const CHECKS_PER_TICK: usize = 256;

const UNBLOCKED: &str = "UNBLOCKED client unblocked via CLIENT UNBLOCK";

/// The connections whose waiters have ended in a turn.
#[derive(Debug, Default)]
pub struct Ended {
    pub answered: Vec<ConnId>,
    /// Their clients have left. They must be closed before their further commands are executed.
    pub abandoned: Vec<ConnId>,
}

struct Serving<'a> {
    waking: Waking<'a>,
    node: &'a mut Node,
    net: &'a mut Net,
    admission: &'a Admission,
    now: Instant,
    steps: usize,
    ended: Ended,
}

impl Blocking {
    pub fn tick(&mut self, node: &Node, net: &Net, now: Instant) {
        self.leaderless_since =
            (!node.reaches_leader()).then(|| self.leaderless_since.unwrap_or(now));
        let is_long = !node.waits_for_leader()
            && self.leaderless_since.is_some_and(|since| now >= since + self.outage_timeout);
        if is_long && !self.has_no_leader {
            self.due.extend(self.waiters.keys());
        }
        self.has_no_leader = is_long;
        self.is_paused = false;
        if self.leaderless_since.is_none() || self.has_no_leader {
            self.due.append(&mut self.postponed);
        }
        self.queues.list_postponed();
        let unchecked = self.waiters.range(std::mem::take(&mut self.checked) + 1..);
        for (id, waiter) in unchecked.take(CHECKS_PER_TICK) {
            self.checked = *id;
            if net.has_hung_up(waiter.conn) {
                self.due.insert(*id);
            }
        }
    }

    /// The node stops. A timeout is no error, and makes every client ask again.
    fn time_out_all(&mut self) {
        for (id, waiter) in self.waiters.iter_mut().filter(|(_, waiter)| waiter.end.is_none()) {
            waiter.end = Some(End::Timeout);
            self.due.insert(*id);
        }
    }

    fn steps_of(&self, id: WaiterId) -> usize {
        self.waiters.get(&id).map_or(1, |waiter| WAITER_STEPS + waiter.command.keys.len())
    }

    fn note_deadlines(&mut self, now: Instant) {
        while let Some(&(_, id)) = self.deadlines.first().filter(|(deadline, _)| *deadline <= now) {
            self.deadlines.pop_first();
            self.waiters
                .entry(id)
                .and_modify(|waiter| waiter.end = waiter.end.or(Some(End::Timeout)));
            self.due.insert(id);
        }
    }

    /// The poll of a waiter that has ended is dropped here, at most a second later.
    fn note_polls(&mut self, now: Instant) {
        while let Some(&(_, id)) = self.polls.first().filter(|(at, _)| *at <= now) {
            self.polls.pop_first();
            let Some(waiter) = self.waiters.get(&id) else { continue };
            self.polls.extend(waiter.command.poll.map(|poll| (now + poll, id)));
            if matches!(waiter.stage, Stage::Parked) {
                self.set_stage(id, Stage::Due(Try::Read));
                self.due.insert(id);
            }
        }
    }

    /// Returns the steps that it took.
    fn settle_next(&mut self, node: &Node) -> usize {
        let Some(((_, id), claim)) = self.settling.pop_first() else { return 0 };
        let waiter = self.waiters.get_mut(&id).filter(|it| matches!(it.stage, Stage::Settling));
        if let Some(waiter) = waiter {
            waiter.stage = Stage::Parked;
            self.queues.park(id, &waiter.command, node.machine().store());
        }
        if let Some(claim) = claim {
            self.queues.release(claim);
        }
        self.steps_of(id)
    }
}

fn no_leader() -> Answer {
    let message =
        "this node cannot reach a majority; nothing was done, ask another node".to_owned();
    Answer::Failed(Failure { code: FailureCode::NoLeader, message, leader: None })
}

impl Waking<'_> {
    /// Once per turn, after the key events.
    pub fn serve(
        self,
        (node, net, admission): (&mut Node, &mut Net, &Admission),
        is_stopping: bool,
        now: Instant,
    ) -> Ended {
        let blocking = &mut *self.blocking;
        blocking.fairness.follow_log(node);
        blocking.note_deadlines(now);
        blocking.note_polls(now);
        if is_stopping {
            blocking.time_out_all();
        }
        let ended = Ended::default();
        let mut serving = Serving { waking: self, node, net, admission, now, steps: 0, ended };
        // This may be the last turn.
        while (is_stopping || serving.steps < BLOCKING_STEPS_PER_TURN)
            && let Some(id) = serving.blocking().due.pop_first()
        {
            serving.advance(id, None);
        }
        // Nobody sees a part of an entry.
        if !serving.node.machine().is_applying() {
            serving.settle_and_wake();
        }
        serving.ended
    }
}

impl Serving<'_> {
    fn blocking(&mut self) -> &mut Blocking {
        self.waking.blocking
    }

    /// Each has its own share of the turn, so that neither starves the other.
    fn settle_and_wake(&mut self) {
        let (blocking, mut steps) = (&mut *self.waking.blocking, 0);
        while steps < BLOCKING_STEPS_PER_TURN && blocking.may_settle(self.node) {
            steps += blocking.settle_next(self.node);
        }
        self.steps = 0;
        while self.may_wake()
            && let Some(queue) = self.blocking().queues.next_listed()
        {
            self.steps += 1;
            while self.wake_first(&queue) {
                if !self.may_wake() {
                    self.blocking().queues.list(queue);
                    break;
                }
            }
        }
    }

    fn may_wake(&mut self) -> bool {
        let blocking = &mut *self.waking.blocking;
        blocking.is_paused |= blocking.queues.has_listed() && !self.node.reaches_leader();
        blocking.is_paused |= !blocking.waiters.is_empty() && self.admission.is_under_way_full(1);
        self.steps < BLOCKING_STEPS_PER_TURN && !blocking.is_paused
    }

    /// Returns whether the first waiter has left the queue.
    fn wake_first(&mut self, queue: &WaitQueue) -> bool {
        let blocking = &mut *self.waking.blocking;
        let Some((id, after)) = blocking.queues.first(queue) else { return false };
        let command = &blocking.waiters[&id].command;
        let (what, count) = (command.taking(), command.count);
        match queue.supply(self.node.machine().store()) {
            Supply::Entries(last) if last <= after => return false,
            Supply::Entries(_) | Supply::Error => self.advance(id, Some(Try::Read)),
            Supply::Elements(elements) if elements <= blocking.queues.claimed(queue) => {
                return false;
            }
            Supply::Elements(elements) => {
                if blocking.spare(queue, elements) == 0
                    && blocking.fairness.leaves_to_others(queue, self.now)
                {
                    blocking.queues.postpone(queue.clone());
                    return false;
                }
                blocking.claim(id, queue.clone(), blocking.spare(queue, elements).min(count));
                self.advance(id, Some(what));
            }
        }
        true
    }

    /// Ends a waiter or sends its next request, if there is a reason. `woken`: what it is woken for.
    fn advance(&mut self, id: WaiterId, woken: Option<Try>) {
        let blocking = &mut *self.waking.blocking;
        self.steps += blocking.steps_of(id);
        let Some(waiter) = blocking.waiters.get(&id) else { return };
        let next = match waiter.stage {
            Stage::InFlight(_) => return,
            Stage::Due(what) => Some(what),
            Stage::Settling | Stage::Parked => woken,
        };
        let (conn, command) = (waiter.conn, &waiter.command);
        if self.net.has_hung_up(conn) {
            blocking.release(id);
            blocking.remove(id);
            return self.ended.abandoned.push(conn);
        }
        let what = match (blocking.has_no_leader, waiter.end) {
            (true, _) => Err(command.reply_to(&no_leader())),
            (_, Some(End::Error)) => Err(error_reply(UNBLOCKED)),
            // However short its timeout is, a command gets the element that is there when it begins.
            (_, Some(End::Timeout)) if !waiter.has_found_nothing => {
                Ok(next.or(Some(command.taking())))
            }
            (_, Some(End::Timeout)) if command.is_in_session() => Ok(Some(Try::Close)),
            (_, Some(End::Timeout)) => Err(command.timeout_reply()),
            (false, None) => Ok(next),
        };
        let reply = match what {
            Ok(None) => return,
            Ok(Some(what)) => self.send(id, conn, what).err(),
            Err(reply) => Some(reply),
        };
        if let Some(reply) = reply {
            self.blocking().release(id);
            self.waking.finish_waiter(id, &reply, self.net);
            self.ended.answered.push(conn);
        }
    }

    /// As in Redis, the command is checked against the present ACL rules each time. An error is the
    /// reply.
    fn send(&mut self, id: WaiterId, conn: ConnId, what: Try) -> Result<(), Vec<u8>> {
        let Waking { clients, requests, blocking, .. } = &mut self.waking;
        let Some(client) = clients.get_mut(conn) else {
            unreachable!("a waiter ends with its connection")
        };
        let (login, command) = (&mut client.info.login, &blocking.waiters[&id].command);
        let checked = login.check(self.node.machine().users(), |user| {
            Call::new(&command.words()).map_or(Ok(()), |call| acl::admit_call(user, &call))
        });
        checked.map_err(|refused: NotAllowed| error_reply(&refused.error(login.name())))?;
        blocking.send((id, what), client, (self.node, requests), self.now);
        Ok(())
    }
}
