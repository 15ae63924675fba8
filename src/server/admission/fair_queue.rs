//! Fair queueing: how much of a turn each client gets.
//!
//! A turn is what a node takes in between two flushes. It has room for [`COMMANDS_PER_TURN`]
//! commands. Each client gets a share of it. A client that has used its share, and has sent more,
//! waits in the queue until a later turn.
//!
//! The price of a command is known only after it was carried out: its bytes, those of its answer,
//! and the steps of a search. So it is paid afterwards.
//!
//! A request of a few bytes may have an answer of a megabyte. Clients that recently asked for long
//! answers wait in a separate queue. It gets [`LONG_ANSWERS_PER_TURN`] bytes of answers per turn,
//! and takes nothing from the others.
//!
//! If for [`LATE`] no turn has reached every waiting client, the node is overloaded. Then it
//! rejects binary requests that have waited that long, because their clients know to repeat them. As
//! long as every turn reaches all clients, only a client's own requests keep its last ones waiting.
//! Those are not rejected.

use raftkv_net::ConnId;
use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

/// The price of a command of a few bytes with a short answer.
const COMMAND: usize = 8;
/// Bytes of a command or its answer that cost as much as one command.
const BYTES_PER_COMMAND: usize = 256;
/// Search steps that cost as much as one command. A whole turn of them takes some milliseconds.
const STEPS_PER_COMMAND: usize = 4096;
/// The price of a command includes an answer of up to this many bytes.
const SHORT_ANSWER_BYTES: usize = 1024;
/// Clients that ask for longer answers wait in the separate queue.
const LONG_ANSWER_BYTES: usize = 16 * 1024;
/// Bytes of long answers per turn. What one answer takes beyond it is missing in the next turns.
pub const LONG_ANSWERS_PER_TURN: usize = 512 * 1024;
/// How long a client that has asked for a long answer stays in the separate queue.
const LATELY: Duration = Duration::from_secs(1);
/// What the first long answer of a client takes of the turn for all, in commands.
const FIRST_LONG_ANSWER: usize = COMMANDS_PER_TURN / 8;
/// The commands of all clients in one turn.
pub const COMMANDS_PER_TURN: usize = 4096;
/// The least share of one client, in commands. A few clients share half of the turn.
pub const SHARE_MIN: usize = 128;
/// An overloaded node rejects requests that have waited this long: well before clients give up.
pub const LATE: Duration = Duration::from_millis(200);
/// Requests that one turn may reject. Rejecting a small write costs about half of carrying it out.
pub const REFUSALS_PER_TURN: usize = 256;

#[derive(Debug, Default)]
pub struct FairQueue {
    waiting: VecDeque<ConnId>,
    /// Clients that wait for long answers.
    long_waiting: VecDeque<ConnId>,
    /// How many of `members` are in `long_waiting`.
    long_members: usize,
    /// When each client last asked for a long answer.
    long_asked: BTreeMap<ConnId, Instant>,
    /// Bytes that this turn has left for long answers. Negative: earlier answers took more.
    long_left: i64,
    /// All waiting clients. Those that have gone are not here, but may still be in the two queues.
    members: BTreeMap<ConnId, Unserved>,
    /// The client that left the queue last.
    taken: Option<(ConnId, Unserved)>,
    /// The client that is served now, and since when.
    serving: Option<(ConnId, Instant)>,
    /// It came from the queue for long answers.
    is_long: bool,
    /// It belongs there, and has to wait there first.
    must_wait: bool,
    /// What the client that is served now has sent and not been served.
    unserved: Option<Unserved>,
    is_late: bool,
    is_refused: bool,
    refusals_left: usize,
    /// Since when no turn has reached every waiting client.
    overloaded_since: Option<Instant>,
    /// What is left of the turn, and what the present client has paid.
    left: usize,
    paid: usize,
    /// The share of each client in this turn.
    share: usize,
    /// The same for clients that wait for long answers.
    long_share: usize,
    /// Clients served in this turn.
    served: usize,
}

/// Bytes that a client has sent and that were not served.
#[derive(Debug, Clone, Copy)]
struct Unserved {
    since: Instant,
    /// How many there were at that time. Those that follow are younger.
    bytes: usize,
    is_long: bool,
}

/// What a command has cost, besides being one.
#[derive(Debug, Clone, Copy, Default)]
pub struct Cost {
    /// Bytes of the command, and of its answer if that was given at once.
    pub bytes: usize,
    /// Expected bytes of an answer that comes later.
    pub awaited: usize,
    pub search_steps: usize,
}

impl FairQueue {
    pub fn begin_turn(&mut self) {
        let clients = self.len().max(std::mem::take(&mut self.served)).max(1);
        self.left = COMMANDS_PER_TURN * COMMAND;
        self.share = (self.left / 2 / clients).max(SHARE_MIN * COMMAND);
        self.refusals_left = REFUSALS_PER_TURN;
        let long = LONG_ANSWERS_PER_TURN as i64;
        self.long_left = (self.long_left + long).min(long);
        let long = LONG_ANSWERS_PER_TURN * COMMAND / BYTES_PER_COMMAND;
        self.long_share = long / self.long_members.max(1);
    }

    /// The turn has served as many waiting clients as it could, and has not reached `unreached` others.
    pub fn end_turn(&mut self, unreached: usize, now: Instant) {
        self.overloaded_since = match unreached {
            0 => None,
            _ => self.overloaded_since.or(Some(now)),
        };
    }

    /// Begins to serve a client.
    pub fn serve(&mut self, conn: ConnId, now: Instant) {
        self.paid = 0;
        let taken = self.taken.take().filter(|(taken, _)| *taken == conn);
        self.unserved = taken.map(|(_, unserved)| unserved);
        self.serving = Some((conn, now));
        self.is_long = self.unserved.is_some_and(|unserved| unserved.is_long);
        self.must_wait = !self.is_long && self.asks_for_long_answers(conn, now);
        self.served += usize::from(!self.is_long && !self.must_wait);
        let is_long_ago = |since: Instant| now.saturating_duration_since(since) >= LATE;
        self.is_late = self.overloaded_since.is_some_and(is_long_ago)
            && self.unserved.is_some_and(|unserved| is_long_ago(unserved.since));
    }

    /// Whether to reject the next request of the present client, because it has waited too long.
    pub fn is_late(&self) -> bool {
        self.is_late && self.unserved.is_some() && self.refusals_left > 0
    }

    /// The request is rejected. It takes nothing of the client's share.
    pub fn refuse(&mut self) {
        self.refusals_left -= 1;
        self.is_refused = true;
    }

    /// Whether the last request was rejected.
    pub fn take_refused(&mut self) -> bool {
        std::mem::take(&mut self.is_refused)
    }

    /// The present client was served a message of `bytes` bytes.
    pub fn heard(&mut self, bytes: usize) {
        if let Some(unserved) = &mut self.unserved {
            unserved.bytes = unserved.bytes.saturating_sub(bytes);
        }
        self.unserved = self.unserved.filter(|unserved| unserved.bytes > 0);
    }

    /// Whether the present client has used its share, or the turn is over.
    pub fn is_used_up(&self) -> bool {
        let share = if self.is_long { self.long_share } else { self.share };
        self.is_over(self.is_long) || self.must_wait || self.paid >= share
    }

    /// Pays for a command that was carried out. After that no more requests are rejected in this
    /// turn, so that only rejections go beyond the share.
    pub fn pay(&mut self, cost: Cost) {
        self.is_late = false;
        let awaited = if cost.awaited > SHORT_ANSWER_BYTES { cost.awaited } else { 0 };
        let bytes = (cost.bytes + awaited) * COMMAND / BYTES_PER_COMMAND;
        let in_all = COMMAND + bytes + cost.search_steps * COMMAND / STEPS_PER_COMMAND;
        self.paid += in_all;
        if self.is_long {
            self.long_left -= (in_all * BYTES_PER_COMMAND / COMMAND) as i64;
        }
        let of_all = match cost.awaited > LONG_ANSWER_BYTES {
            true => self.note_long(cost.awaited).min(in_all),
            false => in_all,
        };
        self.left = self.left.saturating_sub(if self.is_long { 0 } else { of_all });
    }

    /// Returns what a long answer takes of the turn for all. Nobody could know that a client would
    /// ask for its first.
    fn note_long(&mut self, bytes: usize) -> usize {
        if !self.is_long {
            self.long_left -= bytes as i64;
        }
        self.long_asked.extend(self.serving);
        FIRST_LONG_ANSWER * COMMAND
    }

    fn asks_for_long_answers(&mut self, conn: ConnId, now: Instant) -> bool {
        let Some(asked) = self.long_asked.get(&conn) else { return false };
        let is_lately = now.saturating_duration_since(*asked) < LATELY;
        if !is_lately {
            self.long_asked.remove(&conn);
        }
        is_lately
    }

    /// The client has sent `bytes` more than this turn could serve.
    pub fn push(&mut self, conn: ConnId, bytes: usize, now: Instant) {
        let is_long = self.asks_for_long_answers(conn, now);
        let unserved = self.unserved.take().unwrap_or(Unserved { since: now, bytes, is_long });
        if self.members.insert(conn, Unserved { is_long, ..unserved }).is_none() {
            self.long_members += usize::from(is_long);
            let queue = if is_long { &mut self.long_waiting } else { &mut self.waiting };
            queue.push_back(conn);
        }
    }

    pub fn contains(&self, conn: ConnId) -> bool {
        self.members.contains_key(&conn)
    }

    /// The next client, as long as the turn has something left. Each comes once per turn if this is
    /// called at most as often as clients waited at first.
    pub fn pop(&mut self) -> Option<ConnId> {
        self.pop_of(false)
    }

    /// The same for clients that wait for long answers.
    pub fn pop_long(&mut self) -> Option<ConnId> {
        self.pop_of(true)
    }

    fn pop_of(&mut self, is_long: bool) -> Option<ConnId> {
        while !self.is_over(is_long) {
            let queue = if is_long { &mut self.long_waiting } else { &mut self.waiting };
            let conn = queue.pop_front()?;
            if self.take_out(conn) {
                return Some(conn);
            }
        }
        None
    }

    fn is_over(&self, is_long: bool) -> bool {
        if is_long { self.long_left <= 0 } else { self.left == 0 }
    }

    fn take_out(&mut self, conn: ConnId) -> bool {
        let taken = self.members.remove(&conn);
        self.long_members -= usize::from(taken.is_some_and(|unserved| unserved.is_long));
        self.taken = taken.map(|unserved| (conn, unserved));
        taken.is_some()
    }

    /// Waiting clients, without those that wait for long answers.
    pub fn len(&self) -> usize {
        self.members.len() - self.long_members
    }

    pub fn long_len(&self) -> usize {
        self.long_members
    }

    pub fn is_empty(&self) -> bool {
        self.members.is_empty()
    }

    pub fn forget(&mut self, conn: ConnId) {
        self.take_out(conn);
        self.taken = None;
        self.long_asked.remove(&conn);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftkv_net::ConnId;

    fn served(queue: &mut FairQueue, conn: ConnId, commands: usize) -> usize {
        let now = Instant::now();
        queue.serve(conn, now);
        let mut done = 0;
        while done < commands && !queue.is_used_up() {
            queue.pay(Cost::default());
            done += 1;
        }
        if done < commands {
            queue.push(conn, commands - done, now);
        }
        done
    }

    fn conns(count: u32) -> Vec<ConnId> {
        (0..count).map(ConnId::for_test).collect()
    }

    #[test]
    fn a_greedy_client_gets_its_share_and_the_others_are_served_in_the_same_turn() {
        let mut queue = FairQueue::default();
        let conns = conns(64);
        queue.begin_turn();
        assert_eq!(served(&mut queue, conns[0], 10_000), COMMANDS_PER_TURN / 2);
        for conn in &conns[1..] {
            assert_eq!(served(&mut queue, *conn, 1), 1, "the others have half of the turn");
        }
        assert!(queue.contains(conns[0]));
        assert_eq!(queue.len(), 1);
    }

    #[test]
    fn many_greedy_clients_take_turns() {
        let mut queue = FairQueue::default();
        let conns = conns(50);
        let mut done = vec![0; conns.len()];
        queue.begin_turn();
        conns.iter().for_each(|conn| queue.push(*conn, 1, Instant::now()));
        for _ in 0..100 {
            queue.begin_turn();
            let mut in_turn = 0;
            for _ in 0..queue.len() {
                let Some(conn) = queue.pop() else { break };
                let at = conns.iter().position(|other| *other == conn).expect("one of them");
                let taken = served(&mut queue, conn, 10_000);
                assert!(taken <= SHARE_MIN);
                done[at] += taken;
                in_turn += taken;
            }
            assert_eq!(in_turn, COMMANDS_PER_TURN);
        }
        let (least, most) = (done.iter().min().unwrap(), done.iter().max().unwrap());
        assert!(most - least <= SHARE_MIN, "{least} to {most}");
    }

    #[test]
    fn long_commands_cost_more_than_short_ones() {
        let mut queue = FairQueue::default();
        for cost in [
            Cost { bytes: COMMANDS_PER_TURN * BYTES_PER_COMMAND, ..Cost::default() },
            Cost { search_steps: COMMANDS_PER_TURN * STEPS_PER_COMMAND, ..Cost::default() },
        ] {
            queue.begin_turn();
            queue.serve(ConnId::for_test(0), Instant::now());
            queue.pay(cost);
            assert!(queue.is_used_up(), "{cost:?}");
        }
    }

    /// Serves clients that wait for long answers. Each asks for one. Returns how many were served.
    fn long_turn(queue: &mut FairQueue, awaited: usize, now: Instant) -> usize {
        queue.begin_turn();
        let mut served = 0;
        while let Some(conn) = queue.pop_long() {
            queue.serve(conn, now);
            assert!(!queue.is_used_up());
            queue.pay(Cost { awaited, ..Cost::default() });
            queue.push(conn, 1, now);
            served += 1;
        }
        served
    }

    #[test]
    fn long_answers_have_their_own_queue_and_their_own_part_of_the_turn() {
        let (mut queue, now) = (FairQueue::default(), Instant::now());
        let conns = conns(3);
        const LONG: usize = 2 * LONG_ANSWERS_PER_TURN;
        queue.begin_turn();
        for conn in &conns {
            queue.serve(*conn, now);
            queue.pay(Cost { awaited: LONG, ..Cost::default() });
            assert!(queue.is_used_up(), "it has had its share");
            queue.push(*conn, 1, now);
        }
        queue.serve(ConnId::for_test(9), now);
        assert!(!queue.is_used_up(), "others have the greater part of the same turn");
        assert_eq!((queue.len(), queue.long_len()), (0, 3), "they delay nobody");
        let turns: Vec<usize> = (0..12).map(|_| long_turn(&mut queue, LONG, now)).collect();
        assert_eq!(
            turns,
            [0, 0, 0, 0, 0, 1, 0, 1, 0, 1, 0, 1],
            "the next turns pay for what was too much"
        );
        assert_eq!(queue.left, COMMANDS_PER_TURN * COMMAND);
    }

    #[test]
    fn a_client_that_recently_asked_for_a_long_answer_waits_in_the_separate_queue() {
        let (mut queue, now, conn) = (FairQueue::default(), Instant::now(), ConnId::for_test(0));
        queue.begin_turn();
        queue.serve(conn, now);
        queue.pay(Cost { awaited: LONG_ANSWER_BYTES + 1, ..Cost::default() });
        queue.serve(conn, now + LATELY / 2);
        assert!(queue.is_used_up(), "it has to wait first");
        queue.serve(conn, now + LATELY);
        assert!(!queue.is_used_up(), "it is an ordinary client again");
    }

    #[test]
    fn a_client_that_has_gone_is_not_served() {
        let mut queue = FairQueue::default();
        let conns = conns(2);
        queue.begin_turn();
        conns.iter().for_each(|conn| queue.push(*conn, 1, Instant::now()));
        queue.forget(conns[0]);
        assert_eq!(queue.len(), 1);
        assert_eq!(queue.pop(), Some(conns[1]));
        assert!(queue.is_empty());
        assert_eq!(queue.pop(), None);
    }

    /// A turn in which one client has its turn at `now`, and then `unreached` others have not.
    fn turn(queue: &mut FairQueue, conn: ConnId, unreached: usize, now: Instant) {
        queue.begin_turn();
        assert_eq!(queue.pop(), Some(conn));
        queue.serve(conn, now);
        queue.end_turn(unreached, now);
    }

    #[test]
    fn old_requests_are_rejected_and_younger_ones_are_not() {
        let (mut queue, conn, begun) = (FairQueue::default(), ConnId::for_test(0), Instant::now());
        queue.push(conn, 100, begun);
        turn(&mut queue, conn, 1, begun);
        assert!(!queue.is_late(), "it has just come");
        queue.push(conn, 100, begun + LATE / 2);
        turn(&mut queue, conn, 1, begun + LATE);
        assert!(queue.is_late(), "being served in between does not make the rest younger");
        queue.heard(99);
        assert!(queue.is_late());
        queue.heard(1);
        assert!(!queue.is_late(), "this came later");
        queue.push(conn, 100, begun + LATE);
        turn(&mut queue, conn, 1, begun + LATE + LATE / 2);
        assert!(!queue.is_late());
    }

    #[test]
    fn nothing_is_rejected_as_long_as_every_turn_reaches_all_clients() {
        let (mut queue, conn, begun) = (FairQueue::default(), ConnId::for_test(0), Instant::now());
        queue.push(conn, 100, begun);
        turn(&mut queue, conn, 0, begun + LATE);
        assert!(!queue.is_late());
        queue.push(conn, 100, begun + LATE);
        turn(&mut queue, conn, 1, begun + LATE);
        queue.push(conn, 100, begun + LATE);
        turn(&mut queue, conn, 0, begun + 2 * LATE);
        assert!(queue.is_late(), "no turn has reached all clients since then");
        queue.push(conn, 100, begun + 2 * LATE);
        turn(&mut queue, conn, 0, begun + 3 * LATE);
        assert!(!queue.is_late(), "all were reached in the turn before");
    }

    #[test]
    fn one_turn_rejects_a_bounded_number_of_requests() {
        let (mut queue, conn, begun) = (FairQueue::default(), ConnId::for_test(0), Instant::now());
        queue.push(conn, usize::MAX, begun);
        queue.end_turn(1, begun);
        turn(&mut queue, conn, 1, begun + LATE);
        let mut refused = 0;
        while queue.is_late() {
            queue.refuse();
            assert!(queue.take_refused());
            queue.heard(1);
            refused += 1;
        }
        assert_eq!(refused, REFUSALS_PER_TURN);
        assert!(!queue.is_used_up(), "it still has its share");
        queue.push(conn, 1, begun);
        turn(&mut queue, conn, 1, begun + LATE);
        assert!(queue.is_late());
        queue.pay(Cost::default());
        assert!(!queue.is_late(), "what is carried out goes by shares");
    }
}
