//! Nodes that lose their disk, join, or are told to stop.

use super::electorate::News;
use super::faults::Fault;
use super::world::{Ending, Event, Host, MS, Number, SECOND, TICK, World};
use crate::support::mem_disk::Files;
use raftkv_raft::{number, quorum};

/// A process that was told to stop.
#[derive(Debug, Clone, Copy)]
pub struct Stops {
    /// The latest time for its end.
    by: u64,
    /// It led, and had to hand over.
    led: bool,
    /// The node leaves the cluster for good.
    leaves: bool,
}

/// How long a node that leaves for good tries to be removed.
const REMOVED_WITHIN: u64 = 3 * SECOND;

/// When to look again whether a client has an answer.
const DOOM_LATER: u64 = 100 * MS;

impl World {
    /// Wipes a disk, if the others can continue without it.
    pub fn wipe_if_it_may_be(&mut self, id: Number) {
        let is_founded = self.judge.electorates.is_founded();
        // Before the founder has founded anything, no node depends on it.
        let may_be = (!is_founded && id == 1) || self.is_enough(|at| at != id);
        let may_be = may_be && self.may_lose_data(id);
        if self.node_of(id).is_none() || !may_be || !self.would_be_known_without(id) {
            return;
        }
        if !is_founded {
            self.faults.add(Fault::WipedWhileUnfounded);
        }
        if self.leads(id) {
            self.faults.add(Fault::DiskOfLeaderWiped);
        }
        self.faults.add(Fault::DiskWiped);
        self.wipe(id);
    }

    fn wipe(&mut self, id: Number) {
        self.end_process(id, Ending::Machine, None);
        self.trace.event(self.now, &[12, id], || format!("{id} loses its disk"));
        let node = self.known_node_of(id);
        self.judge.wiped(node);
        let host = self.host(id);
        host.disk.replace(&Files::new());
        host.identity = None;
        host.health = super::world::Health::Whole;
    }

    /// Wipes a majority of the disks at once. The other nodes must not found another cluster. Before the
    /// first answer, there is nothing to lose.
    pub fn doom(&mut self) {
        if self.clients.answered == 0 && !self.is_healed {
            return self.schedule(self.now + DOOM_LATER, Event::Doom);
        }
        let Some(membership) = self.judge.committed_membership().cloned() else { return };
        let mut voters: Vec<Number> = membership.voters().map(number).collect();
        let too_many = voters.len() - quorum::majority(voters.len()) + 1;
        if self.is_healed || too_many == voters.len() {
            return;
        }
        self.faults.add(Fault::MajorityWiped);
        self.is_doomed = true;
        self.nemesis.shuffle(&mut voters);
        for id in voters.into_iter().take(too_many) {
            if self.node_of(id).is_some() && self.would_be_known_without(id) {
                self.wipe(id);
            }
        }
    }

    /// Adds a machine that is no initial member.
    pub fn join(&mut self) {
        if self.hosts.len() as u64 >= self.swarm.nodes_max {
            return;
        }
        self.faults.add(Fault::NodeJoins);
        let host = Host::new(&self.swarm, &mut self.nemesis);
        self.hosts.push(host);
        self.schedule(self.now, Event::Start(self.hosts.len() as Number));
    }

    /// What SIGTERM does. The node stops, or also leaves the cluster.
    pub fn tell_to_stop(&mut self, id: Number) {
        if self.process(id).is_none_or(|process| process.stops.is_some()) {
            return;
        }
        let leaves = self.nemesis.u32(0..3) == 0 && self.may_ask_for_removal(id);
        let within = 4 * u64::from(self.swarm.election_ticks) * TICK;
        let by = self.now + if leaves { REMOVED_WITHIN } else { within };
        let process = self.process(id).expect("it runs");
        let node = process.replica.inputs();
        let led = if leaves { node.raft().is_leader() } else { node.leave() };
        if leaves {
            node.leave_for_good();
        }
        process.stops = Some(Stops { by, led, leaves });
        let at = process.busy_until.max(process.paused_until);
        self.faults.add(Fault::StopAsked);
        self.trace.event(self.now, &[13, id], || format!("{id} is told to stop"));
        self.wake(id, at);
    }

    /// The process stops when it no longer leads and owes no answer, or when that takes too long.
    pub fn stop_if_it_may(&mut self, id: Number) {
        let now = self.now;
        let Some(process) = self.process(id) else { return };
        let Some(Stops { by, led, leaves }) = process.stops else { return };
        if leaves {
            return self.stop_if_it_has_left(id, by);
        }
        let node = process.replica.node();
        let is_over = !node.raft().is_handing_over() && node.requests_pending() == 0;
        let has_handed_over = led && is_over && !node.raft().is_leader();
        if now < by && !is_over {
            return;
        }
        if has_handed_over {
            self.faults.add(Fault::LeaderStopped);
        }
        self.end_process(id, Ending::Process, None);
    }

    /// The node stops when it was removed, or stays a member if that takes too long.
    fn stop_if_it_has_left(&mut self, id: Number, by: u64) {
        let node = self.process_ref(id).expect("it was told to stop").replica.node();
        let (me, has_left) = (node.raft().id(), node.has_left());
        if !has_left && self.now < by {
            return;
        }
        self.end_process(id, Ending::Process, None);
        if has_left {
            let members = self.judge.committed_membership().expect("it was a member");
            assert!(members.was_removed(me), "node {me:x} has left, but its removal may be undone");
            self.faults.add(Fault::LeftForGood);
            self.operator.is_removed(id);
            // It empties its folder, and may join again.
            self.wipe_if_it_may_be(id);
        }
    }

    /// Counts the changes of members since the last look.
    pub fn note_changes(&mut self) {
        for news in std::mem::take(&mut self.judge.electorates.news) {
            self.trace.tell(self.now, || format!("members: {news:x?}"));
            let fault = match news {
                News::Founded { anew: false } => Fault::Founded,
                News::Founded { anew: true } => Fault::FoundedAnew,
                News::Added => Fault::LearnerAdded,
                News::Replaced => Fault::MemberReplaced,
                News::Promoted => Fault::LearnerPromoted,
                News::Undone => Fault::ChangeUndone,
                News::Removed { id, by_itself } => {
                    // A deposed leader may hear of it late, and note it in a log that nobody else has.
                    let was_removed = self
                        .judge
                        .committed_membership()
                        .is_some_and(|known| known.was_removed(id));
                    let is_asked_for = was_removed || self.operator.may_remove(number(id));
                    assert!(is_asked_for, "{id:x} is removed, but nobody has asked for it");
                    if by_itself {
                        self.faults.add(Fault::LeaderRemovesItself);
                    }
                    Fault::MemberRemoved
                }
            };
            self.faults.add(fault);
        }
    }
}
