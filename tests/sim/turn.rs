//! The life of a process. As in the real server, a turn reads what has arrived, ticks at most once,
//! flushes, and sends.

use super::disk::{Failure, SimDisk};
use super::faults::Fault;
use super::image::Image;
use super::inbox::{is_thrown_away, words};
use super::progress::Before;
use super::world::{
    CrashPoint, Ending, Event, Health, Host, Input, MS, Number, Process, State, TICK, World,
};
use raftkv_kv::Limits;
use raftkv_node::{self as node, DiskSpace, NodeMessage, TurnOutput};
use raftkv_protocol::binary::peer;
use raftkv_raft::{self as raft, Distrust, Index, Message, NodeId, Waits, node_id};
use raftkv_replica::{Replica, ReplicaError, SendPoint};
use raftkv_wal::{Disk, Identity, Recovered, SnapshotKind, Wal, WalConfig, WalError};

/// In the hello of all these nodes.
pub const CLUSTER_ID: u64 = 7;
const FORWARD_TIMEOUT_TICKS: u64 = 40;
/// The tick of a clock that runs ahead.
const FAST_TICK: u64 = MS;
/// The time of a turn that leaves an entry partly applied. Other turns only take that of the disk.
const LONG_TURN: u64 = MS / 2;
/// After one flush out of this many, the judge recovers the durable bytes. It does so more often if the
/// flush has votes, changes more than the end of the log, or sends while requests are in flight.
const FLUSHES_PER_RECOVERY: u32 = 256;
const CHANGES_PER_RECOVERY: u32 = 4;
const OVERLAPS_PER_RECOVERY: u32 = 32;

impl World {
    // Start.

    pub fn start(&mut self, id: Number) {
        if !matches!(self.host(id).state, State::Down { .. }) || self.stays_out(id) {
            return;
        }
        self.trace.event(self.now, &[5, id], || format!("{id} starts"));
        self.strike_files(id);
        let has_queue = self.rng.f64() < self.swarm.queues;
        if !has_queue {
            self.faults.add(Fault::NoQueue);
        }
        self.host(id).disk.set_queue(has_queue);
        if self.nemesis.f64() < self.swarm.recovery_crash && !self.is_lull() {
            let left = self.nemesis.u32(0..10);
            self.host(id).disk.arm(Failure::Crash, left);
        }
        match self.open(id) {
            Ok(replica) => self.started(id, replica),
            Err(error) => {
                self.trace.tell(self.now, || format!("{id} cannot start: {error}"));
                let ending = if self.is_for_want_of_room(id, &error) {
                    Ending::Process
                } else {
                    let fired = self.host(id).disk.fired();
                    assert!(fired.is_some(), "node {id} cannot start: {error}");
                    self.faults.add(Fault::CrashInRecovery);
                    self.any_ending()
                };
                self.end_disk(id, ending);
                self.start_again(id, ending);
            }
        }
    }

    fn stays_out(&self, id: Number) -> bool {
        self.is_healed && !self.core.contains(&id)
    }

    fn open(&mut self, id: Number) -> Result<Replica<SimDisk>, WalError> {
        let seed = self.rng.u64(..);
        let wal = self.wal_config();
        let mut disk = self.host(id).disk.clone();
        let found = Identity::load_or_create(&mut disk, CLUSTER_ID, id, &name(id), seed)?;
        let config = self.node_config(id, node_id(id, found.incarnation), seed);
        let (mut replica, opened) = Replica::open(config, disk, wal)?;
        self.choose_lease_reads(replica.inputs());
        self.choose_appendfsync(replica.inputs());
        // Most processes take a turn for each key of a transaction or of a lease that ends.
        if !seed.is_multiple_of(4) {
            replica.inputs().limit_entry_work(1);
        }
        self.trace.tell(self.now, || format!("{id} is {found:x?} and has {opened:?}"));
        let known = self.host(id).identity.get_or_insert_with(|| found.clone());
        assert_eq!(*known, found, "node {id} is another one without having lost its disk");
        Ok(replica)
    }

    pub fn wal_config(&mut self) -> WalConfig {
        WalConfig { segment_bytes: self.swarm.segment_bytes, salt_seed: self.rng.u64(..) }
    }

    fn node_config(&self, id: Number, node: NodeId, seed: u64) -> node::NodeConfig {
        let swarm = &self.swarm;
        let raft = raft::RaftConfig {
            heartbeat_ticks: swarm.heartbeat_ticks,
            election_ticks_min: swarm.election_ticks,
            election_ticks_max: 2 * swarm.election_ticks,
            append_bytes_max: swarm.append_bytes_max,
            inflight_messages_max: swarm.inflight_messages_max,
            inflight_bytes_max: 3 * swarm.append_bytes_max,
            // So few that the load of a few clients closes the gate of the leader's queue.
            uncommitted_bytes_max: 2 * swarm.append_bytes_max,
            ..raft::RaftConfig::new(node, [], seed)
        };
        node::NodeConfig {
            raft,
            name: name(id),
            address: address(id),
            initial: (1..=swarm.nodes).map(|id| (id, name(id))).collect(),
            auto_members: swarm.auto_members,
            limits: Limits::default(),
            forward_timeout_ticks: FORWARD_TIMEOUT_TICKS,
            tick: std::time::Duration::from_millis(10),
            snapshot_log_bytes: swarm.snapshot_log_bytes,
            snapshot_piece_bytes: swarm.snapshot_piece_bytes,
        }
    }

    fn started(&mut self, id: Number, replica: Replica<SimDisk>) {
        if self.process_of(id) > 0 {
            self.faults.add(Fault::Restarted);
        }
        let is_struck = self.host(id).health == Health::Struck;
        let (image, config) = (self.host(id).disk.copy(), self.wal_config());
        let (raft, log) = (replica.node().raft(), replica.node().raft().log());
        let differs_from_memory = log.evicted().index > log.before().index || raft.is_damaged();
        let on_disk =
            differs_from_memory.then(|| recover(id, image, config).expect("it was just opened"));
        for fault in self.judge.started(self.known_node_of(id), &replica, on_disk, is_struck) {
            self.faults.add(fault);
        }
        let (log, applied) = (replica.node().raft().log(), replica.node().machine().applied());
        if log.evicted().index > applied {
            self.faults.add(Fault::LogLeftOnDisk);
        }
        let is_damaged = replica.node().raft().is_damaged();
        if is_struck {
            self.faults.add(if is_damaged { Fault::FoundDamaged } else { Fault::FoundHarmless });
        }
        self.host(id).health = if is_damaged { Health::Damaged } else { Health::Whole };
        let now = self.now;
        let host = self.host(id);
        host.disk.device().restart_clock(now);
        host.processes += 1;
        let process = Process {
            number: host.processes,
            replica,
            inbox: Vec::new(),
            next_tick: now + host.tick,
            turn_at: None,
            busy_until: now,
            paused_until: now,
            crash_point: None,
            stops: None,
            is_told_of_removal: false,
            reads_begun: 0,
            is_gate_closed: false,
        };
        host.state = State::Up(Box::new(process));
        self.wake(id, now);
        self.dial_all(id);
    }

    // A turn.

    pub fn turn(&mut self, id: Number, number: u64) {
        let now = self.now;
        let Some(process) = self.process(id) else { return };
        if process.number != number || process.turn_at != Some(now) {
            return;
        }
        process.turn_at = None;
        let free_at = process.busy_until.max(process.paused_until);
        if free_at > now {
            return self.wake(id, free_at);
        }
        if self.crashes_at_completion(id) {
            let ending = self.any_ending();
            return self.end_process(id, ending, None);
        }
        let mut device = self.host_ref(id).disk.device();
        device.latency = self.swarm.disk_latency;
        device.advance(now);
        device.note_woken();
        drop(device);
        let wall_ms = self.wall_ms(id);
        self.judge.latest_wall_ms = self.judge.latest_wall_ms.max(wall_ms);
        let clock = self.clock(id);
        let node = self.process(id).expect("it is its turn").replica.inputs();
        node.set_time(wall_ms);
        node.set_clock(clock);
        self.take_in(id);
        self.ask_for_pipeline(id);
        self.pace_syncs(id);
        let replica = &self.process_ref(id).expect("it is its turn").replica;
        if replica.node().machine().is_applying() && replica.storage().is_taking_snapshot {
            self.faults.add(Fault::SnapshotWhileApplying);
        }
        let ticked = self.tick(id);
        self.note_gate(id);
        self.flush(id, ticked);
    }

    fn note_gate(&mut self, id: Number) {
        let process = self.process(id).expect("it is its turn");
        let is_closed = process.replica.node().has_requests_at_closed_gate();
        if !std::mem::replace(&mut process.is_gate_closed, is_closed) && is_closed {
            self.faults.add(Fault::GateClosed);
        }
    }

    fn take_in(&mut self, id: Number) {
        for mut input in self.read(id) {
            self.lie_in_place_of(id, &mut input);
            self.trace.event(self.now, &[7, id], || format!("{id} takes in {}", words(&input)));
            if matches!(&input, Input::Request { ticket, .. } if self.pipeline_arrives(*ticket)) {
                continue;
            }
            let conn_now = match &input {
                Input::Peer { from, .. } => self.network.conn_with(id, *from),
                _ => None,
            };
            let me = self.known_node_of(id);
            let node = self.process(id).expect("it is its turn").replica.inputs();
            match input {
                Input::Peer { to, .. } if to != me => {}
                Input::Peer { bound_to, .. } if is_thrown_away(bound_to, conn_now) => {}
                Input::Peer { from, bytes, .. } => self.hear(id, from, &bytes),
                Input::Connected(peer) => {
                    // A real node says this on its own, again and again.
                    let (from, disk) = (peer.id, DiskSpace::Ok);
                    let status =
                        NodeMessage::NodeStatus { disk, http_port: 0, stays_learner: false };
                    node.peer_connected(peer);
                    node.receive(from, status).expect("a status is never wrong");
                }
                Input::Unreachable(peer) => node.peer_unreachable(peer),
                Input::Ended(peer) => node.peer_process_ended(peer),
                Input::Request { ticket, request, routing } => {
                    node.request(ticket, request, routing);
                }
            }
            // One input may change the members, the next may commit by them, and a third may undo the
            // change. So look each time.
            self.look(id);
        }
    }

    fn hear(&mut self, id: Number, from: NodeId, bytes: &[u8]) {
        let node = self.process(id).expect("it is its turn").replica.inputs();
        let why = match peer::read_message(bytes).map(|message| node.receive(from, message)) {
            Ok(Ok(())) => return,
            Ok(Err(distrust @ (Distrust::Stranger | Distrust::OtherCluster))) => {
                return self.refuse(id, from, &distrust.to_string());
            }
            Ok(Err(distrust)) => distrust.to_string(),
            Err(malformed) => malformed.0.to_string(),
        };
        assert!(self.is_liar(from), "election safety: node {id} finds that {why}");
        self.refuse(id, from, &why);
    }

    fn tick(&mut self, id: Number) -> bool {
        let now = self.now;
        let host = self.host(id);
        let period = if now < host.fast_until { FAST_TICK } else { host.tick };
        let process = self.process(id).expect("it is its turn");
        if now >= process.next_tick {
            process.next_tick = (process.next_tick + period).max(now);
            process.replica.inputs().tick();
            self.trace.mix(id);
            return true;
        }
        false
    }

    fn look(&mut self, id: Number) {
        if let State::Up(process) = &self.hosts[id as usize - 1].state {
            self.judge.look(process.replica.node());
        }
        self.note_changes();
        self.note_leases();
        self.check_read_leases();
    }

    fn flush(&mut self, id: Number, ticked: bool) {
        self.look(id);
        let wanted = self.waits(ticked);
        self.pace(id);
        if self.crashes_at(id, CrashPoint::BeforeFlush, |process| process.replica.has_work()) {
            self.faults.add(Fault::CrashBeforeFlush);
            let ending = self.any_ending();
            return self.end_process(id, ending, None);
        }
        let (now, me, disk) = (self.now, self.known_node_of(id), self.host(id).disk.clone());
        let operations = disk.operations();
        self.judge.view(me).was_full |= disk.is_full();
        let process = self.process(id).expect("it is its turn");
        let before = Before::of(&process.replica, &disk);
        let may_crash = process.crash_point == Some(CrashPoint::WhileSendingEarly);
        if process.replica.leaves_all(wanted) {
            let next = if process.inbox.is_empty() { process.next_tick } else { now };
            return self.wake(id, disk.device().wakes_at().map_or(next, |at| at.min(next)));
        }
        let (mut early, mut durable) = (Vec::new(), Vec::new());
        let State::Up(process) = &mut self.hosts[id as usize - 1].state else {
            unreachable!("its turn")
        };
        let judge = &mut self.judge;
        process.replica.inputs().release_queue_untried();
        let mut result = process.replica.flush_turn(wanted, |point, messages| match point {
            SendPoint::BeforeSync => {
                // The rest of the flush may remove what these messages are about.
                messages.iter().for_each(|(to, it)| judge.check_early(me, *to, it, &disk));
                early = messages;
                if may_crash && !early.is_empty() {
                    disk.arm(Failure::Crash, 0);
                }
            }
            SendPoint::AfterSync => durable = messages,
        });
        if let Ok(outgoing) = &mut result {
            durable.append(&mut outgoing.messages);
            outgoing.messages = durable;
        }
        let crashes = may_crash && !early.is_empty();
        if crashes {
            early.truncate(self.nemesis.usize(0..=early.len()));
        }
        let evicted = self
            .process(id)
            .map_or(0, |process| process.replica.node().raft().log().evicted().index);
        for (to, message) in early {
            if is_read_again(&message, evicted) {
                self.faults.add(Fault::LogReadAgain);
            }
            if matches!(message, NodeMessage::Raft(Message::AppendReply { .. })) {
                self.faults.add(Fault::AcknowledgedEarly);
            }
            self.send(id, to, &message);
        }
        self.trace.mix(disk.hash());
        let wrote = disk.operations() > operations;
        match result {
            _ if crashes => self.crash_while_sending_early(id, wrote),
            Ok(outgoing) => self.flushed(id, outgoing, wrote, &before),
            Err(error) => self.disk_failed(id, &error),
        }
    }

    /// Decides by chance what a server does only if the others are distant.
    fn pace(&mut self, id: Number) {
        let may_overlap = self.rng.bool();
        let announces = self.rng.clone().f64() < self.swarm.announcing && self.swarm.liar.is_none();
        let node = self.process(id).expect("it is its turn").replica.inputs();
        node.overlap_read_rounds(may_overlap);
        if announces {
            node.announce_all();
        }
    }

    /// Decides by chance what the server leaves for a later turn, but for one tick at most.
    fn waits(&mut self, ticked: bool) -> Waits {
        if ticked || self.rng.f64() >= self.swarm.waiting {
            return Waits::default();
        }
        Waits { sending: self.rng.bool(), own_disk: self.rng.bool() }
    }

    /// Nothing was written, or the disk is set to fail before all is.
    fn crash_while_sending_early(&mut self, id: Number, wrote: bool) {
        self.faults.add(Fault::CrashWhileSendingEarly);
        let ending = self.any_ending();
        if wrote {
            self.end_process_in_flush(id, ending);
        } else {
            self.end_process(id, ending, None);
        }
    }

    pub fn crashes_at(
        &mut self,
        id: Number,
        point: CrashPoint,
        is_time: impl Fn(&Process) -> bool,
    ) -> bool {
        let Some(process) = self.process(id) else { return false };
        let is_planned = process.crash_point == Some(point) && is_time(process);
        if is_planned {
            process.crash_point = None;
        }
        is_planned
    }

    fn flushed(&mut self, id: Number, mut outgoing: TurnOutput, wrote: bool, before: &Before) {
        let State::Up(process) = &self.hosts[id as usize - 1].state else {
            unreachable!("its turn")
        };
        let Host { health, disk, .. } = &self.hosts[id as usize - 1];
        let (is_struck, gave_up) = (*health == Health::Struck, before.gave_up_incoming(disk));
        let me = process.replica.node().raft().id();
        let raft = process.replica.node().raft();
        if raft.is_leader() && raft.commit_index() > raft.log().durable_index() {
            self.faults.add(Fault::CommitAheadOfOwnDisk);
        }
        if !raft.is_leader() && raft.commit_index() > self.judge.committed() {
            self.faults.add(Fault::FollowerCommits);
        }
        self.judge.flushed(me, &process.replica, is_struck, gave_up);
        for (to, message) in &outgoing.messages {
            self.judge.check_sent(me, *to, message, &process.replica);
        }
        self.note_changes();
        self.note_leases();
        let has_changed = self.note_progress(id, before);
        if wrote {
            self.recover_now_and_then(id, &outgoing, has_changed);
        }
        let has_something = !outgoing.messages.is_empty() || !outgoing.answers.is_empty();
        if self.crashes_at(id, CrashPoint::BeforeSending, |_| wrote && has_something) {
            self.faults.add(Fault::CrashBeforeSending);
            let ending = self.any_ending();
            return self.end_process(id, ending, None);
        }
        let sends_several = outgoing.messages.len() + outgoing.answers.len() > 1;
        if self.crashes_at(id, CrashPoint::WhileSending, |_| sends_several) {
            self.faults.add(Fault::CrashWhileSending);
            outgoing.messages.truncate(self.nemesis.usize(0..=outgoing.messages.len()));
            outgoing.answers.truncate(self.nemesis.usize(0..=outgoing.answers.len()));
            self.leave(id, outgoing);
            let ending = self.any_ending();
            return self.end_process(id, ending, None);
        }
        if self.crashes_at_submission(id, before.sync_in_flight) {
            self.leave(id, outgoing);
            let ending = self.any_ending();
            return self.end_process(id, ending, None);
        }
        self.end_turn(id, outgoing);
    }

    /// What the flush held back leaves when its blocking calls are over. Until then the process does
    /// nothing else.
    fn end_turn(&mut self, id: Number, outgoing: TurnOutput) {
        let now = self.now;
        let replica = &self.process_ref(id).expect("it is its turn").replica;
        let computes = if replica.node().machine().is_applying() { LONG_TURN } else { 0 };
        let mut device = self.host_ref(id).disk.device();
        let (takes, completion) = (device.advance(now + computes) - now, device.wakes_at());
        drop(device);
        self.pause_if_it_asks(id);
        let process = self.process(id).expect("it is its turn");
        process.busy_until = now + takes;
        let has_work = process.replica.has_work() || !process.inbox.is_empty();
        let next = if has_work { now } else { process.next_tick };
        let next = completion.map_or(next, |at| at.min(next)).max(process.busy_until);
        let number = process.number;
        if takes == 0 || outgoing == TurnOutput::default() {
            self.wake(id, next);
            self.leave(id, outgoing);
            return self.stop_if_it_may(id);
        }
        // If two events have the same time, the first one in the schedule comes first.
        self.schedule(now + takes, Event::Leave { node: id, process: number, outgoing });
        self.wake(id, next);
    }

    pub fn leave(&mut self, id: Number, outgoing: TurnOutput) {
        for (to, message) in &outgoing.messages {
            self.send(id, *to, message);
        }
        for (ticket, answer) in outgoing.answers {
            self.answer_client(ticket, answer);
        }
    }

    fn recover_now_and_then(&mut self, id: Number, outgoing: &TurnOutput, has_changed: bool) {
        let is_vote = |message: &NodeMessage| {
            matches!(
                message,
                NodeMessage::Raft(
                    Message::VoteReply { granted: true, .. } | Message::RequestVote { .. }
                )
            )
        };
        let has_vote = outgoing.messages.iter().any(|(_, message)| is_vote(message));
        let is_special = has_vote || has_changed;
        let speaks_early = !outgoing.messages.is_empty() && self.host(id).disk.device().is_busy();
        let per = match (is_special, speaks_early) {
            (true, _) => CHANGES_PER_RECOVERY,
            (false, true) => OVERLAPS_PER_RECOVERY,
            (false, false) => FLUSHES_PER_RECOVERY,
        };
        if self.rng.u32(0..per) > 0 || self.host(id).health == Health::Struck {
            return;
        }
        let image = self.host(id).disk.durable_image();
        let config = self.wal_config();
        let recovered = recover(id, image, config).expect("what is synced can be read");
        let found = self.judge.image_of(&recovered);
        let wal = self.process_ref(id).expect("it is its turn").replica.wal();
        let taking = wal.snapshot_progress(SnapshotKind::Own).map(|(position, _)| position);
        let promised = self.judge.synced(self.known_node_of(id), &found, taking);
        assert_eq!(found, promised, "node {id}: not on its disk, after a sync");
    }

    // The end of a process.

    fn disk_failed(&mut self, id: Number, error: &ReplicaError) {
        let is_struck = self.host(id).health == Health::Struck;
        if is_struck && matches!(error, ReplicaError::Wal(WalError::BadLog { .. })) {
            self.trace.tell(self.now, || format!("{id} cannot read its log: {error}"));
            return self.end_process_in_flush(id, Ending::Process);
        }
        let (failure, operation) = self.host(id).disk.fired().unwrap_or_else(|| {
            panic!("node {id} ends without a fault of its disk: {error}");
        });
        self.count_disk_fault(failure, operation);
        if self.host(id).disk.has_fired_late() {
            self.faults.add(Fault::FailedLate);
        }
        let ending = self.any_ending();
        self.end_process_in_flush(id, ending);
    }

    /// Whether a start failed because the full disk has not even kept its reserve.
    fn is_for_want_of_room(&mut self, id: Number, error: &WalError) -> bool {
        let is_so = error.is_full() && self.host(id).disk.is_full();
        if is_so {
            self.faults.add(Fault::NoStartOnFullDisk);
        }
        is_so
    }

    fn any_ending(&mut self) -> Ending {
        if self.nemesis.bool() { Ending::Process } else { Ending::Machine }
    }

    fn end_process_in_flush(&mut self, id: Number, ending: Ending) {
        let process = self.process_ref(id).expect("it is its turn");
        let under_way: Image = self.judge.under_way(self.known_node_of(id), &process.replica);
        self.end_process(id, ending, Some(under_way));
    }

    /// `under_way`: what the log would be if the flush had succeeded.
    pub fn end_process(&mut self, id: Number, ending: Ending, under_way: Option<Image>) {
        if !self.is_up(id) {
            return;
        }
        self.trace.event(self.now, &[8, id], || format!("{id} ends: {ending:?}"));
        if self.process_ref(id).is_some_and(|it| it.replica.node().machine().is_applying()) {
            self.faults.add(Fault::EndedWhileApplying);
        }
        if self.host(id).disk.device().is_busy() {
            self.faults.add(Fault::EndedInFlight);
        }
        self.judge.ended(self.known_node_of(id), under_way);
        self.host(id).state = State::Down { powered: ending == Ending::Process };
        self.drop_connections(id);
        self.drop_clients(id);
        self.end_disk(id, ending);
        self.start_again(id, ending);
    }

    fn end_disk(&mut self, id: Number, ending: Ending) {
        let is_cut = ending == Ending::Machine && self.may_lose_cache(id);
        let host = self.host(id);
        match is_cut {
            false => host.disk.process_ended(),
            true => {
                let cut = host.disk.power_cut();
                match (cut.kept, cut.lost) {
                    (0, 1..) => self.faults.add(Fault::UnsyncedForgotten),
                    (1.., 1..) => self.faults.add(Fault::UnsyncedTorn),
                    _ => {}
                }
                if cut.is_reordered {
                    self.faults.add(Fault::UnsyncedReordered);
                }
            }
        }
    }

    fn start_again(&mut self, id: Number, ending: Ending) {
        self.host(id).state = State::Down { powered: ending == Ending::Process };
        let down = self.nemesis.u64(MS..=self.swarm.down_max.max(TICK));
        self.schedule(self.now + down, Event::Start(id));
    }
}

pub fn name(id: Number) -> String {
    format!("sim-{id}")
}

pub fn address(id: Number) -> String {
    format!("{}:6000", name(id))
}

/// What a start would find on this disk.
pub fn recover<D: Disk>(id: Number, mut disk: D, config: WalConfig) -> Result<Recovered, WalError> {
    Identity::load_or_create(&mut disk, CLUSTER_ID, id, &name(id), 0)?;
    Ok(Wal::open(disk, config)?.1)
}

/// Whether the message has entries that the sender had to read from its disk.
fn is_read_again(message: &NodeMessage, evicted: Index) -> bool {
    let NodeMessage::Raft(Message::AppendEntries { entries, .. }) = message else { return false };
    entries.first().is_some_and(|entry| entry.index <= evicted)
}
