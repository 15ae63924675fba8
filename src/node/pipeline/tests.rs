use super::queue::{Attempt, Freshness, Slot, State, Trace};
use super::route::{Leadership, ReadMode, Route};
use super::table::{NextStep, Pipelines};
use crate::{Origin, Routing, Submission};
use raftkv_kv::Request;
use raftkv_raft::{Index, Term};
use std::collections::BTreeMap;

const CLIENT: u64 = 7;
const DEADLINE_TICKS: u64 = 100;

/// Does for the queues what a node does. Requests are numbered from 1 in the order of their arrival.
#[derive(Default)]
struct Driver {
    pipelines: Pipelines,
    arrivals: u64,
    last_id: u64,
    /// The id of the newest attempt of each request.
    ids: BTreeMap<u64, u64>,
    applied: Index,
    fresh_below: u64,
    now_ticks: u64,
}

fn leader(term: Term, reads: ReadMode) -> Route {
    Route::Leader { to: Leadership { node: term, term }, reads }
}

impl Driver {
    /// A client has sent these reads (`r`) and writes (`w`) under the leader of term 1.
    fn with(requests: &str, is_ordered: bool) -> Self {
        let mut driver = Driver::default();
        driver.submit(CLIENT, requests);
        driver.pipelines.of_mut(CLIENT).unwrap().order_below(if is_ordered { u64::MAX } else { 0 });
        driver.route(leader(1, ReadMode::Placed));
        assert_eq!(driver.pipelines.counts().unsent, 0);
        driver
    }

    fn slot(&mut self, arrival: u64, submission: Submission, state: State) -> Slot {
        self.last_id += 1;
        self.ids.insert(arrival, self.last_id);
        let (id, origin) = (self.last_id, Origin::Client { ticket: arrival, users: 0, arrival });
        let deadline_ticks = DEADLINE_TICKS;
        Slot { arrival, id, origin, submission, follows_redirects: false, deadline_ticks, state }
    }

    fn submit(&mut self, client: u64, requests: &str) -> String {
        for kind in requests.chars() {
            self.arrivals += 1;
            let slot = self.slot(self.arrivals, submission(kind), State::Unsent);
            self.pipelines.put(client, slot);
        }
        self.advance_client(client).join(", ")
    }

    fn advance_client(&mut self, client: u64) -> Vec<String> {
        let state = Some(Freshness { applied: self.applied, fresh_below: self.fresh_below });
        let mut steps = Vec::new();
        while let Some(step) = self.pipelines.next_step(client, state, self.now_ticks) {
            steps.push(match step {
                NextStep::Read(slot) => format!("read {}", slot.arrival),
                NextStep::Send { arrival, request } => {
                    let step = self.send(arrival, request.submission, request.routing);
                    self.pipelines.remove_unsent(client, arrival);
                    format!("{step} {arrival}")
                }
            });
        }
        self.pipelines.assert_invariants();
        steps
    }

    fn send(&mut self, arrival: u64, submission: Submission, routing: Routing) -> &'static str {
        let Routing::Forward { client, after } = routing else { unreachable!() };
        let (step, state) = match self.pipelines.route() {
            Route::Leader { reads, .. }
                if reads != ReadMode::AtLeader && submission.reads_state() =>
            {
                ("ask", State::AwaitsIndex(super::queue::ReadProof::Question))
            }
            Route::Leader { to, .. } => {
                ("send", State::Sent(Attempt { to, trace: Trace::Envelope, logged: None }))
            }
            Route::Here if after == Index::MAX => return "append",
            Route::Here => return "execute",
            Route::Unsettled | Route::Nowhere => return "fail",
        };
        let slot = self.slot(arrival, submission, state);
        self.pipelines.put(client, slot);
        step
    }

    /// Only the queues that were woken go on, as in a node.
    fn advance(&mut self) -> String {
        let mut steps = Vec::new();
        while let Some(client) = self.pipelines.next_ready() {
            steps.extend(self.advance_client(client));
        }
        self.pipelines.assert_invariants();
        steps.join(", ")
    }

    fn route(&mut self, route: Route) -> String {
        self.pipelines.set_route(route);
        self.advance()
    }

    fn lose(&mut self, request: u64) -> String {
        assert!(self.pipelines.repeat(self.ids[&request], DEADLINE_TICKS));
        self.advance()
    }

    fn answer(&mut self, request: u64, index: Index) -> String {
        assert!(self.pipelines.end(self.ids[&request], Some(index)).is_empty());
        self.advance()
    }

    fn apply(&mut self, index: Index) -> String {
        self.applied = index;
        self.pipelines.wake_readers();
        self.advance()
    }

    fn learn_read_index(&mut self) -> String {
        self.fresh_below = self.last_id + 1;
        self.advance_client(CLIENT).join(", ")
    }

    fn reads_before(&mut self, write: u64) -> Vec<u64> {
        std::iter::from_fn(|| self.pipelines.take_read_before(self.ids[&write]))
            .map(|it| it.arrival)
            .collect()
    }
}

fn submission(kind: char) -> Submission {
    if kind == 'r' { Request::Digest } else { Request::Write { command: b"w"[..].into() } }.into()
}

#[test]
fn only_a_client_with_requests_at_the_old_leader_waits_and_its_order_stays() {
    let mut it = Driver::with("www", false);
    assert_eq!(it.route(leader(2, ReadMode::Placed)), "");
    assert_eq!(it.submit(CLIENT, "w"), "");
    assert_eq!(it.submit(CLIENT + 1, "w"), "send 5");
    assert_eq!(it.answer(1, 10), "");
    assert_eq!(it.lose(3), "");
    assert_eq!(it.lose(2), "send 2, send 3, send 4");
}

#[test]
fn nothing_follows_a_write_in_doubt_even_under_the_same_leader() {
    let mut it = Driver::with("w", false);
    it.pipelines.doubt(it.ids[&1]);
    assert_eq!(it.submit(CLIENT, "w"), "");
    assert_eq!(it.answer(1, 10), "send 2");
}

#[test]
fn a_write_is_not_repeated_once_a_later_one_is_done() {
    let mut it = Driver::with("www", false);
    assert_eq!(it.lose(1), "");
    let overtaken = it.pipelines.end(it.ids[&3], Some(10));
    assert_eq!(Vec::from_iter(overtaken.iter().map(|slot| slot.arrival)), [1]);
    assert!(!it.pipelines.repeat(it.ids[&2], DEADLINE_TICKS));
}

#[test]
fn an_ordered_read_follows_the_entry_before_it_and_precedes_the_entry_after_it() {
    let mut it = Driver::with("wrrwr", true);
    assert_eq!(it.answer(1, 10) + &it.answer(4, 12) + &it.apply(11), "", "they lack their index");
    assert_eq!(it.reads_before(4), [2, 3]);
    assert_eq!(it.learn_read_index(), "");
    assert_eq!(it.apply(12), "read 5");
    assert_eq!(it.pipelines.oldest_id(), None);
}

#[test]
fn unordered_reads_neither_wait_for_writes_nor_end_before_them() {
    let mut it = Driver::with("wrwr", false);
    assert!(it.reads_before(3).is_empty());
    assert_eq!(it.learn_read_index(), "read 2, read 4");
}

#[test]
fn a_mixed_pipeline_is_repeated_as_the_new_route_allows() {
    for (route, steps) in [
        (leader(2, ReadMode::Placed), "send 2, ask 3, send 4"),
        (Route::Here, "append 1, append 2, append 3, append 4"),
        (leader(2, ReadMode::AtLeader), "send 1"),
    ] {
        let mut it = Driver::with("rwrw", true);
        assert_eq!(it.route(route) + &it.lose(2), "");
        assert_eq!(it.lose(4), steps, "{route:?}");
    }
}

#[test]
fn a_follower_that_falls_behind_keeps_only_the_reads_that_a_write_follows() {
    let mut it = Driver::with("rwr", true);
    assert_eq!(it.route(leader(1, ReadMode::AtLeader)) + &it.answer(2, 10), "");
    assert_eq!(it.reads_before(2), [1]);
    assert_eq!(it.apply(10), "send 3");
    assert_eq!(it.route(leader(1, ReadMode::Placed)) + &it.submit(CLIENT, "r"), "");
    assert_eq!(it.answer(3, 0), "ask 4");
}

#[test]
fn the_requests_of_a_deposed_leader_return_to_the_places_of_their_arrival() {
    let mut it = Driver { arrivals: 3, ..Driver::default() };
    assert_eq!(it.submit(CLIENT, "w"), "");
    let attempt = || Attempt { to: Leadership::default(), trace: Trace::OwnWrite, logged: None };
    for (arrival, kind, state) in [
        (2, 'w', State::InDoubt(attempt())),
        (1, 'r', State::InDoubt(attempt())),
        (3, 'w', State::Unsent),
    ] {
        let slot = it.slot(arrival, submission(kind), state);
        if arrival == 2 {
            it.pipelines.returned_writes.push((CLIENT, slot));
        } else {
            it.pipelines.put_back(CLIENT, slot);
        }
    }
    it.pipelines.merge_returned_writes();
    assert_eq!(it.route(leader(2, ReadMode::Placed)) + &it.lose(2), "");
    assert_eq!(it.lose(1), "ask 1, send 2, send 3, send 4");
    assert_eq!(it.reads_before(2), [1]);
}

#[test]
fn without_a_leader_requests_end_at_their_deadline_and_their_queue_goes() {
    let mut it = Driver::with("w", false);
    assert_eq!(it.route(Route::Nowhere) + &it.submit(CLIENT + 1, "w"), "");
    assert!(it.pipelines.tick(DEADLINE_TICKS - 1, 0).in_flight.is_empty());
    it.now_ticks = DEADLINE_TICKS;
    assert_eq!(it.pipelines.tick(DEADLINE_TICKS, 0).in_flight, [it.ids[&1]]);
    assert_eq!(it.advance(), "fail 2");
    it.pipelines.tick(DEADLINE_TICKS, 0);
    assert!(it.pipelines.of(CLIENT + 1).is_none());
}

#[test]
fn the_time_of_a_request_begins_again_only_when_the_work_before_it_advances() {
    let overdue_at = |it: &mut Driver, round: u64, is_busy| {
        it.pipelines.renew_deadlines((round + 1) * DEADLINE_TICKS, is_busy, 0);
        let overdue = it.pipelines.tick(round * DEADLINE_TICKS, 0);
        (overdue.in_flight.len(), overdue.has_reads)
    };
    let mut it = Driver::with("wwwrw", true);
    it.answer(1, 10);
    assert_eq!(overdue_at(&mut it, 1, false), (0, false));
    assert_eq!(overdue_at(&mut it, 2, true), (0, false));
    it.answer(5, 11);
    assert_eq!(overdue_at(&mut it, 3, false), (2, true), "a later write does not count");
    it.answer(2, 0);
    assert_eq!(overdue_at(&mut it, 4, false), (1, true), "nor does an unknown outcome");
}
