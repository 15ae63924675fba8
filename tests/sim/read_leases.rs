//! Lease reads. They trust each machine's monotonic clock, which drifts within the stated bound here. It
//! is apart from the ticks and the wall clock, which may do anything. Each process draws anew whether it
//! has the option, and how long its promises are.
//!
//! A stale read needs a client at the right node at the right moment. So the rule that is checked is
//! stricter: no node has a lease once another has been elected in a later term, and the log of a node
//! with a lease has every committed entry.

use super::faults::{Fault, Swarm};
use super::world::{Ending, Event, Input, MS, Micros, Number, SECOND, World};
use raftkv_kv::{Answer, Request};
use raftkv_node::Node;
use raftkv_raft::{CLOCK_DRIFT_PERCENT_MAX, Index, PROMISE_MAX};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

/// The rate of the fastest clock that is allowed, if the slowest has 1.
const CLOCK_RATE_MAX: f64 = 1.0 + CLOCK_DRIFT_PERCENT_MAX as f64 / 100.0;
/// In a run with lease reads, one process out of this many lacks the option.
const PROCESSES_PER_ONE_WITHOUT: u32 = 8;

/// Why the followers of a leader may elect another one early.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Deposal {
    /// Something refuses connections in the leader's place, such as a firewall.
    SeemsEnded,
    /// They restart, and forget their promises.
    Restart,
    Transfer,
}

impl Deposal {
    pub const ALL: [Deposal; 3] = [Deposal::SeemsEnded, Deposal::Restart, Deposal::Transfer];
}

#[derive(Debug, Clone, Copy)]
pub struct Clock {
    /// Since when it runs at this rate, and what it showed then.
    since: Micros,
    shown: Duration,
    rate: f64,
}

impl Clock {
    /// Only the extreme rates, because bugs show there first.
    pub fn draw(rng: &mut fastrand::Rng) -> Clock {
        let rate = if rng.bool() { 1.0 } else { CLOCK_RATE_MAX };
        Clock { since: 0, shown: Duration::from_millis(rng.u64(..10_000)), rate }
    }
}

impl World {
    /// What the monotonic clock of a machine shows.
    pub fn clock(&self, id: Number) -> Duration {
        let Clock { since, shown, rate } = self.host_ref(id).clock;
        shown + Duration::from_micros(self.now - since).mul_f64(rate)
    }

    fn set_clock_rate(&mut self, id: Number, rate: f64) {
        self.host(id).clock = Clock { since: self.now, shown: self.clock(id), rate };
    }

    pub fn choose_lease_reads(&mut self, node: &mut Node) {
        if self.swarm.lease_reads && self.rng.u32(0..PROCESSES_PER_ONE_WITHOUT) > 0 {
            let promises = [PROMISE_MAX / 5, PROMISE_MAX / 2, PROMISE_MAX, PROMISE_MAX];
            node.enable_lease_reads(promises[self.rng.usize(0..promises.len())]);
            if self.swarm.follower_leases && self.rng.u32(0..PROCESSES_PER_ONE_WITHOUT) > 0 {
                node.enable_follower_leases();
            }
        }
    }

    /// The leader hears nothing any more, and the others have a reason to replace it before its lease
    /// ends.
    pub fn depose(&mut self, leader: Number, how: Deposal) {
        let others: Vec<Number> = self.ids().filter(|other| *other != leader).collect();
        for &other in &others {
            self.network.block(other, leader);
        }
        if how == Deposal::Transfer {
            self.faults.add(Fault::TransferUnheard);
            return self.ask_for_transfer_at(leader);
        }
        // Without ticks, it does not notice that it has lost its majority.
        self.stop_clock(leader, self.now + SECOND);
        let is_restart = how == Deposal::Restart;
        self.faults.add(if is_restart { Fault::FollowersRestarted } else { Fault::SeemsEnded });
        for other in others {
            self.network.block(leader, other);
            if is_restart {
                self.end_process(other, Ending::Process, None);
                self.schedule(self.now + MS, Event::Start(other));
            } else {
                // What the leader has sent arrives first.
                let at = self.now + 2 * self.swarm.latency.1;
                self.schedule(at, Event::Arrive(other, Input::Ended(self.known_node_of(leader))));
            }
        }
    }

    pub fn check_read_leases(&mut self) {
        if !self.swarm.lease_reads || !self.judges_read_leases {
            return;
        }
        let (newest, committed) = (self.judge.newest_term_led(), self.judge.committed());
        for id in self.ids() {
            let Some(process) = self.process_ref(id) else { continue };
            let node = process.replica.node();
            let (raft, has_read) = (node.raft(), node.tally().lease_reads > 0);
            if !raft.has_read_lease_at(self.clock(id)) {
                continue;
            }
            let (term, last, is_leader) = (raft.term(), raft.log().last().index, raft.is_leader());
            assert!(
                term >= newest,
                "stale reads: node {id} has a lease in term {term}, and term {newest} has a leader"
            );
            assert!(
                last >= committed,
                "stale reads: node {id} has a lease without entry {committed}"
            );
            for (is_seen, fault) in
                [(has_read, Fault::LeaseRead), (!is_leader, Fault::FollowerHoldsLease)]
            {
                if is_seen && !self.faults.has(fault) {
                    self.faults.add(fault);
                }
            }
        }
    }

    /// Checks an answer against the log, and returns its index. With a lease, a read of named keys may
    /// come from a state before `floor`. Then it must be the answer of that state too.
    pub fn check_answer(
        &self,
        request: &Request,
        answer: &Answer,
        floor: Index,
    ) -> Result<Index, String> {
        let (own, mut later) = (self.judge.model.check(request, answer)?, answer.clone());
        match &mut later {
            _ if own >= floor => return Ok(own),
            Answer::Value { index, .. } | Answer::Found { index, .. } if self.swarm.lease_reads => {
                *index = floor;
            }
            _ => return Err(format!("{floor} was answered before it began")),
        }
        self.judge.model.check(request, &later).map(|_| own)
    }
}

/// Three nodes with the option, and busy clients. The leader's clock runs at this rate, and all others
/// at the highest. Returns the leader, which has a lease.
fn leader_whose_clock_runs_at(rate: f64, seed: u64) -> (World, Number) {
    let mut rng = fastrand::Rng::with_seed(seed);
    let swarm = Swarm {
        lease_reads: true,
        clients: 8,
        think: 2 * MS,
        latency: (100, 200),
        disk_latency: (20, 100),
        start_spread: 0,
        election_ticks: 10,
        ..Swarm::without_faults(&mut rng)
    };
    let mut world = World::of(swarm, rng, false);
    world.start_all();
    world.wait_for("commits", |world| world.judge.committed() > 10);
    let leader = world.leader().expect("they have just committed something");
    for id in world.ids() {
        world.process(id).expect("it is up").replica.inputs().enable_lease_reads(PROMISE_MAX);
        world.set_clock_rate(id, if id == leader { rate } else { CLOCK_RATE_MAX });
    }
    world.run_until(world.now + 100 * MS, |_| false);
    assert!(world.process_ref(leader).expect("it is up").replica.node().raft().has_read_lease());
    (world, leader)
}

const SEEDS: std::ops::Range<u64> = 1..5;

/// Promise: Lease reads are linearizable, within the allowed drift of clocks.
#[test]
fn no_lease_outlasts_its_leader_at_the_greatest_drift_that_is_allowed() {
    for (seed, how) in SEEDS.flat_map(|seed| Deposal::ALL.map(|how| (seed, how))) {
        let (mut world, leader) = leader_whose_clock_runs_at(1.0, seed);
        world.depose(leader, how);
        world.wait_for("another leader", |world| world.judge.terms_led() > 1);
        world.run_until(world.now + 200 * MS, |_| false);
    }
}

#[test]
fn clients_read_something_stale_if_a_leaders_clock_is_too_slow() {
    let finds_stale_read = |seed| {
        let (mut world, leader) = leader_whose_clock_runs_at(0.3, seed);
        world.judges_read_leases = false;
        world.depose(leader, Deposal::SeemsEnded);
        let end = world.now + SECOND;
        let run = catch_unwind(AssertUnwindSafe(|| world.run_until(end, |_| false)));
        let rule = run.err().and_then(|panic| panic.downcast::<String>().ok());
        // The judge of pipelines may meet the stale value first.
        rule.is_some_and(|it| {
            it.starts_with("linearizability") || it.contains("wrong: the value is")
        })
    };
    assert!(SEEDS.into_iter().any(finds_stale_read));
}
