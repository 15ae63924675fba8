//! The world of one run: machines, processes, the network, clients, and a queue of events. There is one
//! thread and one seed. Time is in microseconds, and passes only from event to event.

use super::clients::{Clients, Ticket};
use super::copies::Copies;
use super::disk::SimDisk;
use super::faults::{Counts, Fault, Strike, Swarm};
use super::invariants::Judge;
use super::members::Stops;
use super::network::{ConnId, Network, Pair};
use super::operator::Operator;
use super::owners::Owners;
use super::pipeline::Pipeline;
use super::progress::Transfers;
use super::read_leases::Clock;
use super::schedule::Schedule;
use super::trace::Trace;
use raftkv_kv::{Answer, Request};
use raftkv_node::{Peer, Routing, TurnOutput};
use raftkv_raft::{NodeId, node_id};
use raftkv_replica::Replica;
use raftkv_wal::Identity;
use std::ops::RangeInclusive;
use std::rc::Rc;

/// The number of a machine, from 1. The process there is a [`NodeId`], which changes when the disk is
/// lost.
pub type Number = u64;

/// Microseconds since the run began.
pub type Micros = u64;
pub const MS: Micros = 1000;
pub const SECOND: Micros = 1000 * MS;

/// A tick of an exact clock.
pub const TICK: Micros = 10 * MS;

/// The time when a run begins, in milliseconds of Unix time.
const WALL_START_MS: u64 = 1_700_000_000_000;
/// How far a wall clock is off at most, until a fault sets it to another time.
const WALL_OFFSET_MS: i64 = 300;

/// After all faults have ended, the cluster must recover within this time.
pub const CALM_MAX: Micros = 10 * SECOND;
/// How long the run watches the rest of a cluster that has lost its majority.
const DOOMED_FOR: Micros = 2 * SECOND;
/// A node that still has work after so many events of one moment would never rest.
const EVENTS_AT_ONCE_MAX: u32 = 10_000;

/// What reaches a process. It reads this in its next turn.
#[derive(Debug)]
pub enum Input {
    /// A message, and the connection that it needs.
    Peer {
        from: NodeId,
        to: NodeId,
        bound_to: Option<ConnId>,
        bytes: Rc<[u8]>,
    },
    Connected(Peer),
    Unreachable(NodeId),
    Ended(NodeId),
    Request {
        ticket: Ticket,
        request: Request,
        routing: Routing,
    },
}

#[derive(Debug)]
pub enum Event {
    Arrive(Number, Input),
    Turn {
        node: Number,
        process: u64,
    },
    /// A flush is over, and the messages leave that it held back.
    Leave {
        node: Number,
        process: u64,
        outgoing: TurnOutput,
    },
    Start(Number),
    /// The disk has room again, unless it was filled again meanwhile.
    SpaceAgain(Number),
    Strike(Strike, Micros),
    /// A majority loses its disks.
    Doom,
    /// From now on, the node cannot send.
    Mute(NodeId),
    // Connections.
    Dial {
        node: Number,
        process: u64,
        peer: Number,
    },
    Probe {
        node: Number,
        process: u64,
        peer: Number,
    },
    Connect(Pair),
    Closed {
        node: Number,
        peer: Number,
        conn: ConnId,
        by_other_side: bool,
    },
    // Clients.
    ClientActs(usize),
    ClientHears(Ticket, Heard),
    OperatorActs(Ticket),
    PipelineGoesOn,
    OwnerActs,
    CopyBegins,
}

/// What a client hears of its request.
#[derive(Debug)]
pub enum Heard {
    Answer(Answer),
    /// Nothing listens at the address, so the client did not even send the request.
    Refused,
    /// The connection has ended, or the client has waited too long.
    Nothing,
}

/// What ends: only the process, or the whole machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Ending {
    Process,
    Machine,
}

/// Where in a turn the process ends. The disk can end it at other places.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum CrashPoint {
    BeforeFlush,
    WhileSendingEarly,
    BeforeSending,
    WhileSending,
    /// The turn has submitted a sync of the log, and its messages have left.
    AtSubmission,
    /// The disk has completed a part of such a sync, and the process has not learnt that yet.
    AtCompletion,
}

pub struct Process {
    pub number: u64,
    pub replica: Replica<SimDisk>,
    pub inbox: Vec<Input>,
    pub next_tick: Micros,
    pub turn_at: Option<Micros>,
    pub busy_until: Micros,
    pub paused_until: Micros,
    pub crash_point: Option<CrashPoint>,
    /// The process was told to stop, and hands over first.
    pub stops: Option<Stops>,
    /// Another node has said that this one was removed, so it no longer dials.
    pub is_told_of_removal: bool,
    /// Reads for which it had asked whether it still leads, as of its last turn.
    pub reads_begun: u64,
    /// Requests waited at the closed gate of its queue in its last turn.
    pub is_gate_closed: bool,
}

pub enum State {
    Up(Box<Process>),
    Down { powered: bool },
}

/// The state of a machine's files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Health {
    Whole,
    /// A fault has damaged them, and no start has read them since.
    Struck,
    /// Data is lost, and is not known to be back.
    Damaged,
}

pub struct Host {
    pub disk: SimDisk,
    /// What its disk says that it is, from the first start on.
    pub identity: Option<Identity>,
    pub state: State,
    pub health: Health,
    pub processes: u64,
    /// The length of a tick by its clock.
    pub tick: Micros,
    pub fast_until: Micros,
    pub clock: Clock,
    /// How far its wall clock is from true time, in milliseconds.
    pub wall_offset_ms: i64,
    pub full_until: Micros,
}

pub struct World {
    pub swarm: Swarm,
    pub now: Micros,
    events: Schedule<Event>,
    pub hosts: Vec<Host>,
    pub network: Network,
    pub transfers: Transfers,
    /// The next transfer of a snapshot loses its connection after this many more pieces.
    pub cut_transfer_after: Option<u32>,
    /// The next node that receives a snapshot has no room for it.
    pub next_receiver_is_full: bool,
    /// If this is not 0: the next leader that asks whether it still leads pauses for this long.
    pub next_that_asks_pauses: Micros,
    pub clients: Clients,
    pub operator: Operator,
    pub pipeline: Pipeline,
    pub owners: Owners,
    pub copies: Copies,
    pub judge: Judge,
    /// If not, only clients notice a read lease that lasts too long.
    pub judges_read_leases: bool,
    pub faults: Counts,
    pub trace: Trace,
    /// For faults and machines.
    pub nemesis: fastrand::Rng,
    pub rng: fastrand::Rng,
    /// What the liar says, if there is one.
    pub liar: fastrand::Rng,
    /// No new fault strikes until a client has an answer.
    pub awaits_answer: bool,
    /// All faults have ended, and the cluster has to recover.
    pub is_healed: bool,
    /// A majority of the voters has lost its disks, and the others cannot continue.
    pub is_doomed: bool,
    /// The nodes that have to recover.
    pub core: Vec<Number>,
}

/// The result of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Report {
    pub hash: u64,
    pub faults: Counts,
    pub events: u64,
    pub terms_led: u64,
    pub committed: u64,
    pub answered: u64,
    pub unknown: u64,
    /// No client had an answer before the faults ended, so they met no cluster that works.
    pub is_void: bool,
    /// How long the cluster took to recover.
    pub calm: Micros,
    /// The search found an order of all operations. Otherwise it did not rule one out.
    pub is_decided: bool,
}

/// One run. Panics with the name of a rule if one is broken.
pub fn run(seed: u64, is_told: bool) -> Report {
    let mut world = World::new(seed, is_told);
    world.start_all();
    world.run_until(world.swarm.duration, |_| false);
    world.try_again_if_nothing_worked();
    let is_void = world.clients.answered == 0;
    world.heal();
    let healed = world.now;
    let calm = if world.is_doomed {
        world.run_until(healed + DOOMED_FOR, |_| false);
        0
    } else {
        world.await_recovery();
        world.now - healed
    };
    let is_decided = world.check_end();
    let mut faults = world.faults;
    if world.judge.model.redis.had_large_collection() {
        faults.add(Fault::CollectionLarge);
    }
    faults.merge_run(&world.judge.model.seen);
    Report {
        hash: world.trace.hash(),
        faults,
        events: world.events.count(),
        terms_led: world.judge.terms_led() as u64,
        committed: world.judge.committed(),
        answered: world.clients.answered,
        unknown: world.clients.unknown,
        is_void,
        calm,
        is_decided,
    }
}

impl Host {
    pub fn new(swarm: &Swarm, rng: &mut fastrand::Rng) -> Host {
        Host {
            disk: SimDisk::new(rng.u64(..)),
            identity: None,
            state: State::Down { powered: true },
            health: Health::Whole,
            processes: 0,
            tick: TICK + (TICK as f64 * swarm.drift * (2.0 * rng.f64() - 1.0)) as Micros,
            fast_until: 0,
            clock: Clock::draw(rng),
            wall_offset_ms: rng.i64(-WALL_OFFSET_MS..=WALL_OFFSET_MS),
            full_until: 0,
        }
    }
}

impl World {
    fn new(seed: u64, is_told: bool) -> World {
        let mut rng = fastrand::Rng::with_seed(seed);
        let swarm = Swarm::draw(&mut rng.fork());
        let world = World::of(swarm, rng, is_told);
        world.trace.tell(0, || format!("seed {seed}: {:#?}", world.swarm));
        world
    }

    pub fn of(swarm: Swarm, mut rng: fastrand::Rng, is_told: bool) -> World {
        let hosts = (0..swarm.nodes).map(|_| Host::new(&swarm, &mut rng)).collect();
        let mut faults = Counts::default();
        if swarm.drift > 0.0 {
            faults.add(Fault::ClockDrift);
        }
        World {
            now: 0,
            events: Schedule::default(),
            hosts,
            network: Network::new(rng.fork()),
            transfers: Transfers::new(),
            cut_transfer_after: None,
            next_receiver_is_full: false,
            next_that_asks_pauses: 0,
            clients: Clients::new(&swarm, rng.fork()),
            operator: Operator::default(),
            pipeline: Pipeline::new(rng.fork()),
            judge: Judge::default(),
            judges_read_leases: true,
            faults,
            trace: Trace::new(is_told),
            nemesis: rng.fork(),
            rng: rng.fork(),
            owners: Owners::new(rng.fork()),
            copies: Copies::new(rng.fork()),
            liar: fastrand::Rng::with_seed(swarm.liar.map_or(0, |liar| liar.seed)),
            awaits_answer: false,
            is_healed: false,
            is_doomed: false,
            core: Vec::new(),
            swarm,
        }
    }

    pub fn start_all(&mut self) {
        for id in self.ids() {
            let at = self.rng.u64(0..=self.swarm.start_spread);
            self.schedule(at, Event::Start(id));
        }
        if let Some(at) = self.swarm.doom_at {
            self.schedule(at, Event::Doom);
        }
        self.let_loose();
        self.begin_clients();
    }

    /// Some faults keep a cluster from being founded, and so from having anything to lose. Then they
    /// pause until it works, and strike again for as long.
    fn try_again_if_nothing_worked(&mut self) {
        if self.clients.answered > 0 || self.is_doomed {
            return;
        }
        // Nobody is elected if most messages come late.
        let calm = Swarm { loss: 0.0, delay: 0.0, ..self.swarm.clone() };
        let swarm = std::mem::replace(&mut self.swarm, calm);
        self.awaits_answer = true;
        self.run_until(self.now + CALM_MAX, |world| world.clients.answered > 0);
        self.awaits_answer = false;
        self.swarm = swarm;
        self.run_until(self.now + self.swarm.duration, |_| false);
    }

    pub fn schedule(&mut self, at: Micros, event: Event) {
        self.events.add(at.max(self.now), event);
    }

    /// Lets time pass until `end`, until no event is left, or until `is_enough`.
    pub fn run_until(&mut self, end: Micros, is_enough: impl Fn(&World) -> bool) {
        let mut at_once = 0;
        while let Some(at) = self.events.next_time() {
            if at > end {
                self.now = end;
                return;
            }
            let event = self.events.take_next().expect("it was just there");
            at_once = if at == self.now { at_once + 1 } else { 0 };
            assert!(at_once < EVENTS_AT_ONCE_MAX, "a node has work for ever: {event:?}");
            self.now = at;
            if self.happens(*event) && is_enough(self) {
                return;
            }
        }
    }

    /// Returns whether the event may have changed how well the cluster is.
    fn happens(&mut self, event: Event) -> bool {
        match event {
            Event::Arrive(node, input) => self.arrive(node, input),
            Event::Turn { node, process } => {
                self.turn(node, process);
                return true;
            }
            Event::Leave { node, process, outgoing } => {
                if self.is_process(node, process) {
                    self.leave(node, outgoing);
                    self.stop_if_it_may(node);
                }
            }
            Event::Start(node) => self.start(node),
            Event::SpaceAgain(node) => self.space_again(node),
            Event::Strike(strike, every) => self.strike(strike, every),
            Event::Doom => self.doom(),
            Event::Mute(node) => self.mute(node),
            Event::Dial { node, process, peer } => self.dial(node, process, peer),
            Event::Probe { node, process, peer } => self.probe(node, process, peer),
            Event::Connect(pair) => self.connect(pair),
            Event::Closed { node, peer, conn, by_other_side } => {
                self.closed(node, peer, conn, by_other_side);
            }
            Event::ClientActs(client) => self.client_acts(client),
            Event::ClientHears(ticket, heard) => {
                self.client_hears(ticket, heard);
                return true;
            }
            Event::OperatorActs(ticket) => self.operator_acts(ticket),
            Event::PipelineGoesOn => self.pipeline_goes_on(),
            Event::OwnerActs => self.owner_acts(),
            Event::CopyBegins => self.copy_begins(),
        }
        false
    }

    // Machines and their processes.

    pub fn ids(&self) -> RangeInclusive<Number> {
        1..=self.hosts.len() as Number
    }

    pub fn host(&mut self, id: Number) -> &mut Host {
        &mut self.hosts[id as usize - 1]
    }

    pub fn host_ref(&self, id: Number) -> &Host {
        &self.hosts[id as usize - 1]
    }

    /// What the wall clock of a machine shows, in milliseconds of Unix time. It drifts like the ticks.
    pub fn wall_ms(&self, id: Number) -> u64 {
        let host = self.host_ref(id);
        let shown = WALL_START_MS + self.now * TICK / host.tick / MS;
        shown.saturating_add_signed(host.wall_offset_ms)
    }

    /// The node that its disk makes it, once it has started.
    pub fn node_of(&self, id: Number) -> Option<NodeId> {
        let identity = self.host_ref(id).identity.as_ref()?;
        Some(node_id(id, identity.incarnation))
    }

    /// The node that runs here, or ran here since the last loss of the disk.
    pub fn known_node_of(&self, id: Number) -> NodeId {
        self.node_of(id).expect("it has an identity since it was first started")
    }

    pub fn process(&mut self, id: Number) -> Option<&mut Process> {
        match &mut self.host(id).state {
            State::Up(process) => Some(process),
            _ => None,
        }
    }

    pub fn process_ref(&self, id: Number) -> Option<&Process> {
        match &self.host_ref(id).state {
            State::Up(process) => Some(process),
            _ => None,
        }
    }

    pub fn is_up(&self, id: Number) -> bool {
        self.process_ref(id).is_some()
    }

    /// Whether the machine is on, with or without a process.
    pub fn is_powered(&self, id: Number) -> bool {
        !matches!(self.host_ref(id).state, State::Down { powered: false })
    }

    /// The number of the newest process.
    pub fn process_of(&self, id: Number) -> u64 {
        self.host_ref(id).processes
    }

    pub fn is_process(&self, id: Number, process: u64) -> bool {
        self.is_up(id) && self.process_of(id) == process
    }

    fn arrive(&mut self, node: Number, input: Input) {
        if self.is_reset(node, &input) {
            return;
        }
        if self.is_up(node) {
            self.give(node, input);
        } else if let Input::Request { ticket, .. } = input
            && self.is_powered(node)
        {
            self.tell_client(ticket, Heard::Refused);
        }
    }

    /// Input for the next turn of a process.
    pub fn give(&mut self, node: Number, input: Input) {
        let Some(process) = self.process(node) else { return };
        process.inbox.push(input);
        let at = process.busy_until.max(process.paused_until);
        self.wake(node, at);
    }

    /// Lets the next turn begin at `at`, if none begins earlier.
    pub fn wake(&mut self, node: Number, at: Micros) {
        let at = at.max(self.now);
        let Some(process) = self.process(node) else { return };
        if process.turn_at.is_some_and(|due| due <= at) {
            return;
        }
        process.turn_at = Some(at);
        let process = process.number;
        self.schedule(at, Event::Turn { node, process });
    }

    pub fn plan_crash(&mut self, node: Number, point: CrashPoint) {
        if let Some(process) = self.process(node) {
            process.crash_point = Some(point);
        }
    }

    pub fn pause(&mut self, node: Number, until: Micros) {
        if let Some(process) = self.process(node) {
            process.paused_until = until;
            self.faults.add(Fault::Paused);
        }
    }

    pub fn stop_clock(&mut self, node: Number, until: Micros) {
        if let Some(process) = self.process(node) {
            process.next_tick = until;
        }
    }
}
