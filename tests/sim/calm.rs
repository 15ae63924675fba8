//! The end of a run: all faults are over, and the cluster has to return to full strength.

use super::world::{CALM_MAX, Ending, Event, MS, Number, State, TICK, World};

impl World {
    /// Ends all faults. The nodes that have to recover are a majority, or all.
    pub fn heal(&mut self) {
        self.trace.event(self.now, &[4], || "everything is healed".to_owned());
        self.is_healed = true;
        (self.cut_transfer_after, self.next_receiver_is_full) = (None, false);
        self.next_that_asks_pauses = 0;
        self.network.unblock_all();
        self.network.end_lag();
        self.choose_core();
        let swarm = &mut self.swarm;
        (swarm.loss, swarm.delay, swarm.duplication, swarm.request_loss) = (0.0, 0.0, 0.0, 0.0);
        (swarm.recovery_crash, swarm.rot) = (0.0, 0.0);
        swarm.disk_latency = (20, 200);
        for id in self.ids() {
            let now = self.now;
            let host = self.host(id);
            host.disk.disarm();
            host.disk.set_full(false);
            host.disk.device().recover(now);
            host.fast_until = 0;
            if let State::Up(process) = &mut host.state {
                process.crash_point = None;
                process.paused_until = now;
                process.next_tick = process.next_tick.min(now + TICK);
            }
            self.wake(id, now);
            if !self.core.contains(&id) {
                self.leave_out(id);
            } else if !self.is_up(id) {
                self.schedule(now + MS, Event::Start(id));
            }
        }
        self.begin_probe();
    }

    /// Chooses the nodes that have to recover: all, or as few as can. These have their data, and are a
    /// majority of the voters, even if the last change of members is undone.
    fn choose_core(&mut self) {
        let mut core: Vec<Number> = self.ids().collect();
        self.nemesis.shuffle(&mut core);
        // Only all initial members together can found a cluster.
        let may_shrink = self.judge.committed() > 0 && !self.is_doomed;
        if self.nemesis.bool() && may_shrink {
            for id in core.clone() {
                let rest: Vec<Number> = core.iter().copied().filter(|at| *at != id).collect();
                let stays = |at| rest.contains(&at);
                if self.is_enough(stays) && self.can_elect(stays) && !rest.is_empty() {
                    core = rest;
                }
            }
        }
        core.sort_unstable();
        self.core = core;
    }

    /// The others would only cost a client time: nodes outside the core, and those that wait in vain for
    /// an operator to admit them.
    pub fn nodes_worth_asking(&self) -> Vec<Number> {
        let membership = self.judge.committed_membership();
        let may_serve = |id: &Number| {
            let is_member =
                membership.zip(self.node_of(*id)).is_some_and(|(it, me)| it.contains(me));
            self.swarm.auto_members || is_member
        };
        let serving: Vec<Number> = self.core.iter().copied().filter(may_serve).collect();
        if serving.is_empty() { self.core.clone() } else { serving }
    }

    /// Stops or isolates a node that need not recover.
    fn leave_out(&mut self, id: Number) {
        if self.nemesis.bool() {
            self.end_process(id, Ending::Machine, None);
        }
        for other in self.ids().filter(|other| *other != id) {
            self.network.block(id, other);
            self.network.block(other, id);
        }
    }

    /// A run may allow only one short message in flight, so a long log can need more than [`CALM_MAX`].
    /// It gets that time again if the slowest node gained an entry per round trip in the second half.
    pub fn await_recovery(&mut self) {
        let healed = self.now;
        self.run_until(healed + CALM_MAX / 2, World::is_well);
        if self.is_well() {
            return;
        }
        let halfway = self.lowest_applied();
        self.run_until(healed + CALM_MAX, World::is_well);
        let round_trips = CALM_MAX / 2 / (2 * self.swarm.latency.1);
        if !self.is_well() && self.lowest_applied() >= halfway + round_trips {
            self.run_until(healed + 2 * CALM_MAX, World::is_well);
        }
        assert!(self.is_well(), "liveness: {}", self.what_is_missing());
    }

    fn lowest_applied(&self) -> u64 {
        let processes = self.core.iter().filter_map(|id| self.process_ref(*id));
        processes.map(|process| process.replica.node().machine().applied()).min().unwrap_or(0)
    }

    /// Whether a leader has answered a write and a read, all nodes of the core vote and have caught up,
    /// and no client waits.
    pub fn is_well(&self) -> bool {
        self.clients.are_content()
            && self.core.iter().all(|id| self.is_at_full_strength(*id))
            && self.core.iter().all(|id| self.has_removed_what_is_due(*id))
    }

    /// Whether a leader has removed all keys that expired by its own clock and that of the log.
    fn has_removed_what_is_due(&self, id: Number) -> bool {
        let Some(process) = self.process_ref(id) else { return true };
        let node = process.replica.node();
        let now = self.wall_ms(id).max(node.machine().clock_ms());
        let first = node.machine().store().next_expiry();
        !node.raft().is_leader() || first.is_none_or(|at| at > now)
    }

    /// Whether the node is a voter that has caught up. A removed node stays removed. A node that lost
    /// its disk joins again, unless that is the operator's job.
    fn is_at_full_strength(&self, id: Number) -> bool {
        let (Some(process), Some(membership)) =
            (self.process_ref(id), self.judge.committed_membership())
        else {
            return false;
        };
        let node = process.replica.node();
        let me = node.raft().id();
        let is_member = membership.contains(me);
        if membership.was_removed(me) || !(is_member || self.swarm.auto_members) {
            return true;
        }
        let has_come_in = !self.swarm.auto_members || membership.is_voter(me);
        let has_caught_up = node.machine().applied() == self.judge.committed();
        has_come_in && has_caught_up && !node.raft().is_damaged()
    }

    pub fn what_is_missing(&self) -> String {
        let state = |id: Number| match self.process_ref(id).map(|p| p.replica.node()) {
            None => format!("{id} is down"),
            Some(node) => format!(
                "{id} ({:x}) is {}{} in term {}, log up to {}, applied {}, members {:x?} {:?}",
                node.raft().id(),
                if node.raft().is_damaged() { "damaged " } else { "" },
                node.raft().role().name(),
                node.raft().term(),
                node.raft().log().last().index,
                node.machine().applied(),
                node.raft().membership().voters().collect::<Vec<_>>(),
                node.founding_waits_for(),
            ),
        };
        let states: Vec<String> = self.core.iter().map(|id| state(*id)).collect();
        format!(
            "at {} ms, of {} entries: {}; {}",
            self.now / MS,
            self.judge.committed(),
            states.join("; "),
            self.clients.who_waits()
        )
    }

    pub fn check_end(&mut self) -> bool {
        self.clients.give_up();
        let reads = self.judge.reference.reads();
        for &id in self.core.iter().filter(|_| !self.is_doomed) {
            let process = self.process_ref(id).expect("the core is up");
            let node = process.replica.node();
            let membership = self.judge.committed_membership().expect("a write was committed");
            if membership.contains(node.raft().id()) {
                self.judge.check_state(node.raft().id(), node, &reads);
            }
        }
        self.check_history()
    }
}
