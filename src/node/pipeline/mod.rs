//! A request at its client's node, from its submission to its answer.
//!
//! Each client has one queue (`queue.rs`), and a request stays there until it is answered. Answers,
//! entries, timeouts and a new leader only change the states of requests. [`Node::advance_pipeline`]
//! alone lets them go on, along the present route (`route.rs`):
//!
//! - A follower forwards a write (`forwards.rs`), and reads its own state (`reads.rs`).
//! - A leader executes its own clients' requests at once, and its log keeps their order. If it is
//!   deposed, they return to their queues, at the place of their arrival
//!   (`Node::notice_lost_leadership`).
//! - If a leader cannot answer, the log tells which requests are done. The others become unsent again
//!   (`recovery.rs`).
//!
//! `sequence.rs` tells a connection when it may submit its next command.

mod abandoned;
mod forwards;
mod queue;
mod reads;
mod recovery;
mod route;
mod sequence;
mod table;
#[cfg(test)]
mod tests;

pub(super) use forwards::ForwardedAnswers;
pub(super) use queue::Trace;
pub(super) use reads::ReadIndexes;
pub(super) use recovery::Recovery;
pub(super) use route::{LeaderWait, Leadership};
pub use sequence::{RequestKind, Sequence};
pub(super) use table::Pipelines;

use super::answers::failure;
use super::checks::Accepted;
use super::{BELOW_FLOOR, Node, Origin, Routing, Submission, Submitted};
use queue::{Slot, State};
use raftkv_kv::{Answer, BackupRequest, Failure, FailureCode, Request};
use raftkv_raft::number;
use route::{ReadMode, Route};
use table::{NextStep, REDIRECTED};

#[inline]
fn client_of(routing: Routing) -> u64 {
    if let Routing::Forward { client, .. } = routing { client } else { REDIRECTED }
}

impl Node {
    /// Takes a client's request. Returns the approximate length of the answer in bytes.
    pub(super) fn submit(&mut self, mut request: Submitted) -> usize {
        self.advance_pipelines();
        match self.check_or_lower(&mut request) {
            Ok(accepted) => {
                let work = accepted.checked().map_or(0, |checked| checked.heavy_work);
                self.checked_work = self.checked_work.wrapping_add(work);
                accepted.answer_bytes() + self.enqueue(request, &accepted)
            }
            Err(failure) => {
                self.answer(request.origin, Answer::Failed(failure));
                0
            }
        }
    }

    /// Whether this node executes the next request of this client itself, and none waits before it.
    #[inline]
    pub(super) fn executes_at_once_for(&mut self, client: u64) -> bool {
        self.advance_pipelines();
        self.pipelines.route() == Route::Here && self.pipelines.of(client).is_none()
    }

    /// The caller has advanced the queues. Returns the length in bytes of the requested value.
    #[inline]
    pub(super) fn enqueue(&mut self, request: Submitted, accepted: &Accepted) -> usize {
        let client = client_of(request.routing);
        if !self.pipelines.admits(client, &request) {
            return self.keep_unsent(client, request);
        }
        if request.is_of_binary_client() && self.members.is_leaving() {
            let what = format!("{} stops; nothing was done, ask another node", self.config.name);
            let leaving =
                Failure { leader: self.leader_hint(), ..failure(FailureCode::ShuttingDown, what) };
            self.answer(request.origin, Answer::Failed(leaving));
            return 0;
        }
        self.send(request, accepted)
    }

    #[cold]
    fn keep_unsent(&mut self, client: u64, request: Submitted) -> usize {
        let value_bytes = self.value_bytes_of(&request.submission);
        let slot = self.slot_for(request, State::Unsent);
        self.pipelines.put(client, slot);
        value_bytes
    }

    /// This node has begun the request as the leader, and it has had no effect.
    pub(super) fn put_back(&mut self, request: Submitted) {
        if let Origin::Peer { .. } = request.origin {
            return self.fail_not_leader(request.origin);
        }
        let (client, slot) = (client_of(request.routing), self.slot_for(request, State::Unsent));
        self.pipelines.put_back(client, slot);
    }

    #[inline]
    fn slot_for(&mut self, request: Submitted, state: State) -> Slot {
        let (Submitted { origin, submission, routing }, id) = (request, self.next_id());
        let arrival = if let Origin::Client { arrival, .. } = origin { arrival } else { id };
        let (follows_redirects, deadline_ticks) =
            (routing == Routing::Redirect, self.deadline_ticks());
        Slot { arrival, id, origin, submission, follows_redirects, deadline_ticks, state }
    }

    /// The clock of timeouts, which stands still while the leader works on a long script or entry.
    #[inline]
    fn request_ticks(&self) -> u64 {
        self.now_ticks.saturating_sub(self.excused_ticks)
    }

    #[inline]
    fn deadline_ticks(&self) -> u64 {
        self.request_ticks() + self.config.forward_timeout_ticks
    }

    #[inline]
    pub(super) fn has_pipelines_to_advance(&self) -> bool {
        self.pipelines.len() > 0
            && (self.pipelines.has_ready()
                || self.choose_route() != self.pipelines.route()
                || self.leader_to_ask().is_some())
    }

    #[inline]
    pub(super) fn advance_pipelines(&mut self) {
        self.follow_leader();
        while self.pipelines.has_ready()
            && let Some(client) = self.pipelines.next_ready()
        {
            self.advance_pipeline(client);
        }
    }

    /// Executes and sends what may go on in this client's queue.
    #[inline(never)]
    fn advance_pipeline(&mut self, client: u64) {
        loop {
            let state = self.freshness_for(client);
            match self.pipelines.next_step(client, state, self.request_ticks()) {
                None => return,
                Some(NextStep::Read(read)) => self.execute_local_read(read),
                Some(NextStep::Send { arrival, mut request }) => {
                    // The read sees all that its client has written, and none of its later reads less.
                    if self.pipelines.route() == Route::Here && request.submission.reads_state() {
                        let last = self.raft.log().last().index;
                        self.reads.floors.raise(request.origin, request.routing, last);
                    }
                    // The state and the limits may have changed while the request waited.
                    match self.check_or_lower(&mut request) {
                        Ok(accepted) => drop(self.send(request, &accepted)),
                        Err(failure) => self.answer(request.origin, Answer::Failed(failure)),
                    }
                    self.pipelines.remove_unsent(client, arrival);
                    self.follow_leader();
                }
            }
        }
    }

    /// The request takes the present route. Returns the length in bytes of the requested value.
    #[inline]
    fn send(&mut self, request: Submitted, accepted: &Accepted) -> usize {
        if let Submission::Store(Request::Backup(step)) = request.submission
            && step != BackupRequest::Begin
        {
            self.go_on_with_backup(request.origin, step);
            return 0;
        }
        match (self.pipelines.route(), request.routing) {
            (Route::Here, _) => return self.take_as_leader(request, accepted),
            _ if self.has_client_left(request.origin) => self.fail_abandoned(request.origin),
            (Route::Leader { to, reads }, Routing::Forward { client, .. }) => {
                let value_bytes = self.value_bytes_of(&request.submission);
                if reads == ReadMode::Placed && request.submission.may_read_at_follower() {
                    self.begin_local_read(client, request);
                } else {
                    self.forward(client, request, to);
                }
                return value_bytes;
            }
            _ => self.fail_without_route(&request),
        }
        0
    }

    #[cold]
    fn fail_without_route(&mut self, request: &Submitted) {
        let Some(leader) = self.raft.leader().filter(|_| request.routing != Routing::Redirect)
        else {
            return self.fail_not_leader(request.origin);
        };
        let what = match self.is_below_floor() {
            true => format!("{BELOW_FLOOR}; nothing was done"),
            false => {
                format!(
                    "node {} leads, and there is no connection to it; try again",
                    number(leader)
                )
            }
        };
        self.answer(request.origin, Answer::Failed(failure(FailureCode::NoLeader, what)));
    }

    fn fail_all(&mut self, slots: Vec<Slot>, failure: &Failure) {
        for slot in slots {
            self.answer(slot.origin, Answer::Failed(failure.clone()));
        }
    }

    /// Once a tick: ends the requests whose time is over.
    pub(super) fn expire_requests(&mut self) {
        #[cfg(debug_assertions)]
        self.pipelines.assert_invariants();
        self.follow_leader();
        let (is_busy, applied) = (self.is_busy_with_log(), self.machine.applied());
        self.pipelines.renew_deadlines(self.deadline_ticks(), is_busy, applied);
        let overdue = self.pipelines.tick(self.request_ticks(), self.read_indexes.fresh_below);
        for id in &overdue.in_flight {
            self.fail_forward(*id, "the leader did not answer in time");
        }
        self.send_fence();
        self.expire_local_reads(&overdue);
        // Clients that can ask another node wait only for the usual length of an election.
        if self.pipelines.of(REDIRECTED).is_some()
            && !self.leader_wait.lasts(self.now_ticks)
            && self.present_leader().is_none()
        {
            for slot in self.pipelines.extract(&|slot| slot.follows_redirects) {
                self.fail_not_leader(slot.origin);
            }
        }
    }

    /// This node has dropped its state. Answers all that the queues have.
    pub(super) fn give_up_pipelines(&mut self) {
        let (cause, unsent) =
            ("this node has dropped its state", self.pipelines.extract(&Slot::is_unsent));
        self.fail_all(unsent, &failure(FailureCode::ShuttingDown, format!("{cause}; ask another")));
        for id in self.pipelines.ids(&|_, _| true) {
            self.fail_forward(id, cause);
        }
        let reads = self.pipelines.extract(&Slot::is_local_read);
        self.fail_all(reads, &not_read(cause));
    }

    /// Checks the queues, and that no request is in two places from which it could be answered.
    #[cfg(feature = "simulation")]
    pub fn assert_requests_have_one_owner(&self) {
        self.pipelines.assert_invariants();
        // The result of a read that this node has begun as the leader waits among the leader's reads.
        let is_begun = |slot: &Slot| slot.attempt().is_some_and(|it| it.trace == Trace::OwnRead);
        let queued =
            self.pipelines.unanswered().filter(|slot| !is_begun(slot)).map(|slot| slot.origin);
        let begun = self.writes.origins().chain(self.reads.origins()).chain(self.queue.origins());
        let mut arrivals = std::collections::BTreeSet::new();
        for origin in queued.chain(begun) {
            if let Origin::Client { arrival, .. } = origin {
                assert!(arrivals.insert(arrival), "{origin:?} has two owners");
            }
        }
    }
}

fn not_read(cause: &str) -> Failure {
    failure(FailureCode::NoLeader, format!("{cause}; nothing was read, try again"))
}
