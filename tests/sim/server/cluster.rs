//! Real servers on simulated machines, and the loop that lets time pass for them and their clients.
//!
//! A client, a fault or a whole test is an `async` block, only so that it reads from top to bottom.

use super::excuses::Excuses;
use super::journal::Journal;
use super::machine::Machine;
use super::tcp::{CLIENTS, PORT, Tcp, address};
use crate::disk::SimDisk;
use crate::trace::Trace;
use crate::world::{MS, Micros, SECOND};
use raftkv_config::{Config, Invocation, cluster_id};
use raftkv_host::{self as host, simulation};
use raftkv_node::{NodeConfig, SNAPSHOT_PIECE_BYTES};
use raftkv_raft::node_id;
use raftkv_replica::Replica;
use raftkv_server::{Server, ServerError, TimedDisk, history_limits, limit_store};
use raftkv_wal::{Identity, WalConfig};
use std::cell::{Cell, RefCell};
use std::ffi::OsString;
use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

/// No test waits longer for a condition or a reply.
pub const TIMEOUT: Micros = 60 * SECOND;

pub type Task<'a> = Pin<Box<dyn Future<Output = ()> + 'a>>;
type SimServer = Server<TimedDisk<SimDisk>>;

pub struct Node {
    pub machine: Rc<Machine>,
    pub flags: RefCell<Vec<String>>,
    server: RefCell<Option<SimServer>>,
    /// When its poll times out.
    wakes_at: Cell<Micros>,
    pub paused_until: Cell<Micros>,
    pub turns: Cell<u64>,
    /// When its processes have ended.
    pub exits: RefCell<Vec<Micros>>,
    /// After its last turn, a power cut could have lost committed entries.
    pub has_unsynced: Cell<bool>,
    /// A power cut has come then, and the node is not sure again yet.
    pub has_forgotten: Cell<bool>,
}

pub struct Cluster {
    pub nodes: Vec<Node>,
    /// So many nodes are in `--peers`. The others join when they start.
    pub initial_members: usize,
    /// The chance that a process has a queue for its disk.
    pub queues: Cell<f64>,
    /// Checks a node after each turn, and returns its resident memory. Otherwise that is constant.
    pub memory_model: Option<fn(usize, &raftkv_node::Node) -> usize>,
    pub excuses: RefCell<Excuses>,
    pub tcp: Rc<RefCell<Tcp>>,
    pub journal: RefCell<Journal>,
    now: Cell<Micros>,
    /// The earliest time for which a client waits.
    clients_wake_at: Cell<Micros>,
}

impl Cluster {
    /// The seed also decides all that the servers and the clients draw from the generator of this
    /// thread.
    pub fn stopped(seed: u64, size: usize, flags: &[&str], trace: Trace) -> Self {
        fastrand::seed(seed);
        let tcp = Rc::new(RefCell::new(Tcp::new(fastrand::Rng::new(), (50, 100), trace)));
        let node = |number| Node {
            machine: Rc::new(Machine::new(number, &tcp, SimDisk::new(fastrand::u64(..)))),
            flags: RefCell::new(flags.iter().map(|it| it.to_string()).collect()),
            server: RefCell::new(None),
            wakes_at: Cell::new(0),
            paused_until: Cell::new(0),
            turns: Cell::new(0),
            exits: RefCell::default(),
            has_unsynced: Cell::new(false),
            has_forgotten: Cell::new(false),
        };
        let (excuses, journal, now, clients_wake_at) = Default::default();
        let nodes = (0..size).map(node).collect();
        let queues = Cell::new(1.0);
        Cluster {
            nodes,
            initial_members: size,
            queues,
            memory_model: None,
            excuses,
            tcp,
            journal,
            now,
            clients_wake_at,
        }
    }

    pub fn start(size: usize, flags: &[&str]) -> Self {
        let cluster = Cluster::stopped(1, size, flags, Trace::new(false));
        (0..size).for_each(|node| cluster.start_node(node));
        cluster
    }

    pub fn now(&self) -> Micros {
        self.now.get()
    }

    pub fn tell(&self, words: impl FnOnce() -> String) {
        self.tcp.borrow().trace.tell(self.now(), words);
    }

    pub fn is_running(&self, node: usize) -> bool {
        self.nodes[node].server.borrow().is_some()
    }

    /// `None`: the node does not run.
    pub fn inspect<T>(&self, node: usize, look: impl FnOnce(&raftkv_node::Node) -> T) -> Option<T> {
        self.nodes[node].server.borrow().as_ref().map(|server| look(server.node()))
    }

    /// The node that leads the highest term.
    pub fn leader(&self) -> Option<usize> {
        let led_term = |(number, node): (usize, &Node)| {
            let server = node.server.borrow();
            let raft = server.as_ref()?.node().raft();
            raft.is_leader().then(|| (raft.term(), number))
        };
        self.nodes.iter().enumerate().filter_map(led_term).max().map(|(_, number)| number)
    }

    pub fn start_node(&self, number: usize) {
        let node = &self.nodes[number];
        self.tell(|| format!("raft-{number} starts"));
        self.tcp.borrow_mut().powerless.remove(&number);
        self.journal.borrow_mut().leaderless.remove(&number);
        node.machine.disk.borrow_mut().process_ended();
        node.machine.rest_until(self.now());
        let peers: Vec<_> = (0..self.initial_members)
            .map(|it| format!("raft-{it}={}", address(it, PORT)))
            .collect();
        // The few files that do not go through the disk are never found there.
        let mut line = format!(
            "raft-{number} --peers {} --data-dir /dev/null/data --segment-bytes 64KiB",
            peers.join(",")
        );
        // Clients and new nodes are on other machines.
        line += " --protected-mode no";
        if number >= self.initial_members {
            line += &format!(" --advertise {}", address(number, PORT));
        }
        let flags = node.flags.borrow();
        let args: Vec<OsString> =
            line.split(' ').chain(flags.iter().map(|it| &**it)).map(Into::into).collect();
        super::logging::enter(number, self.now());
        let disk = node.machine.disk.borrow().clone();
        disk.set_queue(fastrand::f64() < self.queues.get());
        let server = simulation::on(node.machine.clone(), || open(&args, disk));
        let server = server.unwrap_or_else(|error| panic!("raft-{number} does not start: {error}"));
        // A new process has none of its predecessor's memory.
        if let Some(model) = self.memory_model {
            node.machine.resident_bytes.set(model(number, server.node()));
        }
        node.server.replace(Some(server));
        node.wakes_at.set(0);
    }

    /// `kill -9`.
    pub fn kill(&self, number: usize) {
        let node = &self.nodes[number];
        self.tell(|| format!("raft-{number} exits"));
        node.machine.rest_until(self.now());
        node.paused_until.set(0);
        node.exits.borrow_mut().push(self.now());
        simulation::on(node.machine.clone(), || drop(node.server.take()));
    }

    pub fn cut_power(&self, number: usize) {
        self.tcp.borrow_mut().powerless.insert(number);
        self.kill(number);
        let node = &self.nodes[number];
        node.machine.disk.borrow_mut().power_cut();
        node.has_forgotten.set(node.has_forgotten.get() || node.has_unsynced.get());
    }

    /// SIGTERM. Does not wait.
    pub fn ask_to_stop(&self, number: usize) {
        simulation::on(self.nodes[number].machine.clone(), raftkv_net::ask_this_process_to_stop);
    }

    pub async fn stop(&self, number: usize) {
        self.tell(|| format!("raft-{number} is asked to stop"));
        self.ask_to_stop(number);
        self.await_condition("a node to stop", async || !self.is_running(number)).await;
    }

    fn turn(&self, number: usize) {
        let node = &self.nodes[number];
        node.machine.rest_until(self.now());
        node.turns.set(node.turns.get() + 1);
        let mut process = node.server.borrow_mut();
        let server = process.as_mut().expect("it runs");
        super::logging::enter(number, self.now());
        let turned = simulation::on(node.machine.clone(), || server.simulated_turn());
        self.journal.borrow_mut().observe(
            number,
            server.node().raft(),
            self.now()..node.machine.now(),
        );
        self.journal.borrow().check_state(number, server.node().machine());
        if let Some(model) = self.memory_model {
            node.machine.resident_bytes.set(model(number, server.node()));
        }
        let durable_index = server.node().raft().log().durable_index();
        node.has_unsynced.set(server.node().synced_index() < durable_index);
        node.has_forgotten.set(node.has_forgotten.get() && !server.node().raft().is_sure());
        drop(process);
        match turned {
            // The kernel counts the timeout of a poll in milliseconds.
            Ok(Some(timeout)) => node
                .wakes_at
                .set(node.machine.now() + (timeout.as_micros() as Micros).next_multiple_of(MS)),
            Err(error) if node.machine.disk.borrow().fired().is_none() => {
                panic!("raft-{number} fails: {error}")
            }
            Ok(None) | Err(_) => self.kill(number),
        }
    }

    fn next_turn(&self) -> Option<(Micros, usize)> {
        let running = self.nodes.iter().enumerate().filter(|(number, _)| self.is_running(*number));
        let due = running.map(|(number, Node { machine, wakes_at, paused_until, .. })| {
            let wanted =
                if machine.has_events() { 0 } else { wakes_at.get().min(machine.disk_wakes_at()) };
            (wanted.max(machine.now()).max(paused_until.get()).max(self.now()), number)
        });
        due.min()
    }

    /// Lets time pass until `clients` has ended.
    pub fn run<T>(&self, clients: impl Future<Output = T>) -> T {
        let mut clients = pin!(clients);
        loop {
            self.clients_wake_at.set(Micros::MAX);
            self.tcp.borrow_mut().ready[CLIENTS].0.clear();
            if let Poll::Ready(result) =
                clients.as_mut().poll(&mut Context::from_waker(Waker::noop()))
            {
                return result;
            }
            while self.now() < self.clients_wake_at.get()
                && self.tcp.borrow().ready[CLIENTS].0.is_empty()
            {
                let delivery = self.tcp.borrow().next_time().unwrap_or(Micros::MAX);
                let (turn, node) = self.next_turn().unwrap_or((Micros::MAX, 0));
                self.now.set(delivery.min(turn).min(self.clients_wake_at.get()));
                if self.now() == delivery {
                    self.tcp.borrow_mut().deliver_next(delivery);
                } else if self.now() == turn {
                    self.turn(node);
                }
            }
        }
    }

    /// Tries again whenever a client's socket has news. `None`: the deadline has come first.
    pub async fn retry<T>(
        &self,
        deadline: Micros,
        mut attempt: impl FnMut() -> Option<T>,
    ) -> Option<T> {
        poll_fn(|_| match attempt() {
            None if self.now() < deadline => {
                self.clients_wake_at.set(self.clients_wake_at.get().min(deadline));
                Poll::Pending
            }
            result => Poll::Ready(result),
        })
        .await
    }

    pub async fn sleep(&self, time: Micros) {
        self.retry::<()>(self.now() + time, || None).await;
    }

    pub async fn await_condition(&self, what: &str, mut holds: impl AsyncFnMut() -> bool) {
        let deadline = self.now() + TIMEOUT;
        while !holds().await {
            assert!(self.now() < deadline, "waited in vain for {what}");
            self.sleep(10 * MS).await;
        }
    }

    /// Waits until all nodes that run follow one leader, and have applied its log.
    pub async fn await_leader(&self) -> usize {
        let view = |node: &Node| {
            let server = node.server.borrow();
            let it = server.as_ref().filter(|_| node.paused_until.get() <= self.now())?.node();
            let (raft, applied) = (it.raft(), it.machine().applied());
            Some(
                raft.leader()
                    .filter(|_| raft.log().term_at(applied) == Some(raft.term()))
                    .map(raftkv_raft::number),
            )
        };
        let is_agreed = async || {
            let leader = self.leader().filter(|it| view(&self.nodes[*it]).is_some());
            leader.is_some_and(|leader| {
                self.nodes.iter().filter_map(view).all(|it| it == Some(leader as u64))
            })
        };
        self.await_condition("a leader", is_agreed).await;
        self.leader().expect("it was just there")
    }
}

/// Runs the tasks at the same time, until all have ended.
pub async fn join(mut tasks: Vec<Task<'_>>) {
    poll_fn(|context| {
        tasks.retain_mut(|task| task.as_mut().poll(context).is_pending());
        if tasks.is_empty() { Poll::Ready(()) } else { Poll::Pending }
    })
    .await;
}

/// What `srvraft` does with this command line.
fn open(args: &[OsString], disk: SimDisk) -> Result<SimServer, ServerError> {
    let Invocation::Run(mut config) =
        Config::from_args(args.to_vec(), |_| None).expect("valid flags")
    else {
        panic!("{args:?} runs no node");
    };
    limit_store(&mut config).map_err(ServerError::Memory)?;
    let (mut disk, syncs) = TimedDisk::new(disk);
    let (cluster, incarnation) = (cluster_id(&config.cluster), fastrand::u64(1..1 << 48));
    let identity =
        Identity::load_or_create(&mut disk, cluster, config.number, &config.name, incarnation);
    let identity = identity.map_err(ServerError::Wal)?;
    let node = NodeConfig {
        raft: config.raft(node_id(config.number, identity.incarnation), fastrand::u64(..)),
        name: config.name.clone(),
        address: config.advertise.clone(),
        initial: config.members.iter().map(|(number, it)| (*number, it.name.clone())).collect(),
        auto_members: config.auto_members,
        limits: config.limits,
        forward_timeout_ticks: config.ticks(config.request_timeout),
        tick: config.tick(),
        snapshot_log_bytes: config.snapshot_log_bytes,
        snapshot_piece_bytes: SNAPSHOT_PIECE_BYTES,
    };
    let wal = WalConfig { segment_bytes: config.segment_bytes, salt_seed: identity.incarnation };
    let (replica, _) =
        Replica::open_within(node, disk, wal, history_limits(&config)).map_err(ServerError::Wal)?;
    Server::new(*config, identity, replica, syncs, host::now())
}

#[test]
fn a_new_process_begins_its_own_wait_for_a_leader() {
    let cluster = Cluster::stopped(1, 3, &[], Trace::new(false));
    for _ in 0..2 {
        let started_at = cluster.now();
        cluster.start_node(0);
        cluster.run(cluster.sleep(SECOND));
        assert!(cluster.journal.borrow().leaderless[&0].start >= started_at);
        cluster.kill(0);
    }
}
