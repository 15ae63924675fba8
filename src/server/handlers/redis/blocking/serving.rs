//! What a turn does for waiters: it sends their next requests, and ends them.

use super::answers::Ending;
use super::claims::ClaimedReply;
use super::settling::Dispatch;
use super::{Blocking, End, Stage, WaiterId, Waking};
use crate::admission::Admission;
use crate::handlers::users::NotAllowed;
use raftkv_kv::{Failure, FailureCode};
use raftkv_net::{ConnId, Net};
use raftkv_node::Node;
use raftkv_protocol::acl;
use raftkv_protocol::redis::resp::error_reply;
use raftkv_protocol::redis::{Call, Try};
use std::time::Instant;

/// The work of a turn. Each key of a waiter is one step.
const BLOCKING_STEPS_PER_TURN: usize = 4096;
/// What a waiter costs besides its keys.
const WAITER_STEPS: usize = 7;
/// A connection with commands behind the blocked one is not read, so its end causes no event. A tick
/// checks this many connections.
const CHECKS_PER_TICK: usize = 256;

const UNBLOCKED: &str = "UNBLOCKED client unblocked via CLIENT UNBLOCK";
const UNCLAIMED: &str = "this node was cut off while it had the reply, so the element returns unless \
    its key is gone; outcome unknown, ask another node";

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
        let is_long = !node.is_leadership_unsettled()
            && self.leaderless_since.is_some_and(|since| now >= since + self.outage_timeout);
        if is_long && !self.has_no_leader {
            self.due.extend(self.waiters.keys());
        }
        self.has_no_leader = is_long;
        self.is_paused = false;
        self.settlements.tick(node);
        self.claims.tick();
        if node.raft().is_removed() {
            self.close_all();
        }
        if self.leaderless_since.is_none() || self.has_no_leader {
            self.due.append(&mut self.postponed);
        }
        let unchecked = self.waiters.range(std::mem::take(&mut self.checked) + 1..);
        for (id, waiter) in unchecked.take(CHECKS_PER_TICK) {
            self.checked = *id;
            if net.has_hung_up(waiter.conn) {
                self.due.insert(*id);
            }
        }
    }

    /// The node stops, or was removed. Libraries connect again after a close, but take a null reply for
    /// a timeout.
    fn close_all(&mut self) {
        for (id, waiter) in self.waiters.iter_mut().filter(|(_, waiter)| waiter.end.is_none()) {
            waiter.end = Some(End::Close);
            self.due.insert(*id);
        }
    }

    fn steps_of(&self, id: WaiterId) -> usize {
        self.waiters.get(&id).map_or(1, |waiter| WAITER_STEPS + waiter.command.awaited.keys.len())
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
            let Some(waiter) = self.waiters.get_mut(&id) else { continue };
            self.polls.extend(waiter.command.poll.map(|poll| (now + poll, id)));
            if waiter.stage == Stage::InFlight(Try::Park) {
                waiter.is_polled = true;
                self.due.insert(id);
            }
        }
    }

    /// Returns the steps that it took.
    fn settle_next(&mut self, node: &Node) -> usize {
        let Some((_, id)) = self.settling.pop_first() else { return 0 };
        if let Some(waiter) = self.waiters.get_mut(&id)
            && let Stage::Settling { is_released } = waiter.stage
        {
            let promising = || waiter.command.promising_try(node.machine().store());
            waiter.stage = Stage::Due(match is_released.then(promising).flatten() {
                _ if std::mem::take(&mut waiter.is_polled) => Try::Read,
                // The leader knows who has waited longer.
                Some(Try::Pop) if node.registers_pops() => Try::Park,
                promising => promising.unwrap_or(Try::Park),
            });
            self.due.insert(id);
        }
        self.steps_of(id)
    }
}

/// `may_have_popped`: a leader that this node has lost had the waiter's pop.
fn no_leader(may_have_popped: bool) -> Ending {
    let (code, what) = if may_have_popped {
        (FailureCode::OutcomeUnknown, "outcome unknown")
    } else {
        (FailureCode::NoLeader, "nothing was done")
    };
    let message = format!("this node cannot reach a majority; {what}, ask another node");
    Ending::Failed(Failure { code, message, leader: None })
}

impl Waking<'_> {
    /// Once per turn, after the node's answers.
    pub fn serve(
        self,
        (node, net, admission): (&mut Node, &mut Net, &Admission),
        is_stopping: bool,
        now: Instant,
    ) -> Ended {
        let blocking = &mut *self.blocking;
        blocking.claims.ask(node, self.requests, now);
        blocking.note_deadlines(now);
        blocking.note_polls(now);
        if is_stopping {
            blocking.close_all();
        }
        let mut steps = 0;
        while steps < BLOCKING_STEPS_PER_TURN && blocking.may_settle(node) {
            steps += blocking.settle_next(node);
        }
        let ended =
            Ended { abandoned: std::mem::take(&mut blocking.abandoned), answered: Vec::new() };
        let mut serving = Serving { waking: self, node, net, admission, now, steps: 0, ended };
        for (reply, is_granted) in std::mem::take(&mut serving.waking.blocking.claims.decided) {
            serving.end_claim(reply, is_granted);
        }
        serving.waking.blocking.settlements.settle(serving.node, serving.waking.requests, now);
        // This may be the last turn.
        while (is_stopping || serving.steps < BLOCKING_STEPS_PER_TURN)
            && let Some(id) = serving.waking.blocking.due.pop_first()
        {
            serving.advance(id);
        }
        serving.ended
    }
}

impl Serving<'_> {
    /// Sends the reply, or returns its elements.
    fn end_claim(&mut self, claimed: ClaimedReply, is_granted: bool) {
        let ClaimedReply { waiter: id, index, reply, .. } = claimed;
        let blocking = &mut *self.waking.blocking;
        let waiter = blocking.waiters.get(&id).map(|it| (it.conn, it.end == Some(End::Close)));
        let is_sent = is_granted && waiter.is_some_and(|(conn, _)| !self.net.has_hung_up(conn));
        let dispatch = if is_sent { Dispatch::Sent } else { Dispatch::Unsent };
        blocking.settlements.note_claimed(index, dispatch);
        let Some((conn, is_closing)) = waiter else { return };
        let ending = if is_sent {
            Ending::Reply(reply)
        } else if is_closing || self.net.has_hung_up(conn) {
            blocking.remove(id);
            return self.ended.abandoned.push(conn);
        } else {
            let (code, message) = (FailureCode::OutcomeUnknown, UNCLAIMED.to_owned());
            Ending::Failed(Failure { code, message, leader: None })
        };
        self.waking.finish_waiter(id, ending, self.net);
        self.ended.answered.push(conn);
    }

    /// Ends a waiter or sends its next request, if there is a reason.
    fn advance(&mut self, id: WaiterId) {
        let blocking = &mut *self.waking.blocking;
        self.steps += blocking.steps_of(id);
        let Some(waiter) = blocking.waiters.get(&id) else { return };
        let (conn, command) = (waiter.conn, &waiter.command);
        let next = match waiter.stage {
            Stage::InFlight(Try::Park) => return self.advance_parked(id),
            Stage::InFlight(_) | Stage::Claiming => return,
            Stage::Due(what) => Some(what),
            Stage::Settling { .. } => None,
        };
        let is_closed = waiter.end == Some(End::Close)
            && (waiter.has_found_nothing || blocking.is_paused || !self.node.reaches_leader());
        if is_closed || self.net.has_hung_up(conn) {
            blocking.remove(id);
            return self.ended.abandoned.push(conn);
        }
        let what = match (blocking.has_no_leader, waiter.end) {
            (true, _) => Err(no_leader(false)),
            (_, Some(End::Error)) => Err(Ending::Reply(error_reply(UNBLOCKED))),
            (_, Some(End::Moved)) => Err(Ending::Reply(error_reply(
                waiter.moved.as_deref().expect("it is set with the end"),
            ))),
            // However short its timeout is, a command gets the element that is there when it begins.
            (_, Some(End::Timeout)) if !waiter.has_found_nothing => Ok(next),
            (_, Some(End::Timeout)) if command.is_in_session() => Ok(Some(Try::Close)),
            (_, Some(End::Timeout)) => Err(Ending::Reply(command.timeout_reply())),
            (false, None | Some(End::Close)) => Ok(next),
        };
        let ending = match what {
            Ok(None) => return,
            Ok(Some(what)) => self.send(id, conn, what).err().map(Ending::Reply),
            Err(ending) => Some(ending),
        };
        if let Some(ending) = ending {
            self.waking.finish_waiter(id, ending, self.net);
            self.ended.answered.push(conn);
        }
    }

    fn advance_parked(&mut self, id: WaiterId) {
        let blocking = &mut *self.waking.blocking;
        let waiter = &blocking.waiters[&id];
        let (conn, has_left) = (waiter.conn, self.net.has_hung_up(waiter.conn));
        let is_held = self.waking.requests.holds_waiter(waiter.command.as_request(), self.now);
        let is_interrupted = is_held || waiter.is_polled || waiter.end.is_some();
        if !(has_left || blocking.has_no_leader || is_interrupted) {
            return;
        }
        let needs_leader = !self.node.withdraw(id);
        if has_left {
            blocking.remove(id);
            self.ended.abandoned.push(conn);
        } else if needs_leader && blocking.has_no_leader {
            self.waking.finish_waiter(id, no_leader(true), self.net);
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
        let checked = login.check(self.node.users(), |user| {
            Call::new(&command.words())
                .map_or(Ok(()), |call| acl::admit_call(user, &call, command.awaited.db))
        });
        checked.map_err(|refused: NotAllowed| error_reply(&refused.error(login.name())))?;
        blocking.is_paused |= what != Try::Park && self.admission.is_in_flight_full();
        blocking.send((id, what), client, (self.node, requests), self.now);
        Ok(())
    }
}
