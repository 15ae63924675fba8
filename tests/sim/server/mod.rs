//! Whole servers in a simulated world: the real `Server` with its handlers, scripts and network code,
//! and clients that speak real bytes at any node. `src/host/` is the seam.
//!
//! `cargo test --test sim servers_behave` takes the variables of `main.rs`. A run draws the same `Swarm`
//! as one of the faster simulator, and uses its disk. `scenarios/` has tests without random faults, in
//! which time costs nothing.
//!
//! Beside the faults (`nemesis.rs`), a run draws an operator's life (`plan.rs`). Every error that a
//! client of the application sees needs an excuse (`excuses.rs`).
//!
//! # What random runs leave out
//!
//! - TLS, the cluster's secret, DNS, HTTP, sessions, the binary protocol of clients, and etcd's
//!   transactions.
//! - Clients with limited rights, a changed `--requirepass`, and etcd's clients during the first
//!   password.
//! - The previous release, levels below the floor, and a level that is lowered while clients work.
//! - An initial member that leaves or moves, standing learners, and a lost majority of the disks.
//! - A power cut that loses acknowledged writes under `appendfsync everysec`, and a single node that
//!   grows. `power_cuts.rs` and `everysec.rs` have random runs for these.
//! - Damaged files, clocks that drift, and a cut between a client and its node.
//! - Large collections, eviction by `maxmemory-policy`, and clients that read slowly. The resident
//!   memory is a constant of each node, except in `full_indexes.rs`.
//! - The oracle is the same program, so it accepts a reply that a single node also gets wrong. No key
//!   that it checks expires; `expiry.rs` checks strings only.
//! - Flushes, swaps of databases and undos beside searches, and queries other than one tag.
//! - Excuses are coarse: a leader's fault explains errors at all nodes, until two seconds after its end.
//!   The commands of `RAFT` need none.
//! - A job of a protected queue may reach several workers, and the count of `PUBLISH` is not checked.
//!
//! # What bypasses the seam
//!
//! `INFO`, `MEMORY`, the metrics and the status page report the id, memory, CPU time and open files of
//! the real process, and the rate limit of sessions hashes with a random key. Clients of random runs
//! must avoid these, or a seed no longer repeats. A low `ulimit -n` lowers a server's limit of
//! connections. The file of passwords and the audit trail do not use the simulated disk.

mod client;
mod cluster;
mod departures;
mod etcd;
mod everysec;
mod excuses;
mod expiry;
mod full_indexes;
mod grpc;
mod journal;
mod listeners;
mod logging;
mod logins;
mod machine;
mod nemesis;
mod operator;
mod oracle;
mod pipelines;
mod plan;
mod power_cuts;
pub mod processes;
mod returns;
mod scenarios;
mod searches;
mod shared_connection;
mod store;
mod tcp;
mod waiters;

use crate::faults::{Strike, Swarm};
use crate::seeds::{self, say};
use crate::trace::Trace;
use crate::world::{MS, Micros, SECOND};
use client::Client;
use cluster::{Cluster, TIMEOUT, Task, join};
use oracle::{Operation, Outcome};
use plan::{Password, Plan};
use raftkv_kv::NEWEST_LEVEL;
use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// Runs if `SIM_RUNS` does not say otherwise.
const RUNS: u64 = 10;
const RUNS_THAT_MEET_ALL: u64 = 300;
/// What so many runs must have seen, or else a check never applies.
const EXPECTED: &[&str] = &[
    "a cache is evicted",
    "a cache is right",
    "a client leaves without its replies",
    "a client without the password is refused",
    "a full store refuses a write",
    "a job outlasts its departed worker",
    "a key expires on time",
    "a lease ends on time",
    "a link between followers stays cut",
    "a lost disk is replaced",
    "a member joins",
    "a member leaves",
    "a password is rotated",
    "a pop times out on an empty key",
    "a received job stays with its worker",
    "a search finds a key",
    "a search misses an expired key",
    "a shared connection ends in a planned stop",
    "a subscriber has all messages",
    "a subscriber has all notifications",
    "a subscription holds from its arrival",
    "a transaction is aborted",
    "a waiter gets its element",
    "a watch has all changes",
    "an abandoned operation",
    "an answered operation",
    "indexes fill the memory",
    "the level is raised",
    "workers have all jobs",
    "workers with overlapping pops have all jobs",
];

type Counts = BTreeMap<String, u64>;

/// What the clients and the faults of one run share.
struct Run {
    cluster: Cluster,
    swarm: Swarm,
    plan: Plan,
    /// Clients connect to the nodes below this number.
    members: Cell<usize>,
    is_changing_members: Cell<bool>,
    /// An operator stops one node at a time.
    is_stopping: Cell<bool>,
    /// The `AUTH` with which new connections begin.
    login: RefCell<Option<Rc<str>>>,
    history: RefCell<Vec<Operation>>,
    counts: RefCell<Counts>,
    /// From then on, no fault begins, and no write until all clients have ended.
    healed_at: Micros,
    is_calm: Cell<bool>,
    /// The faults that may keep a leader from its work now, and when the last one has ceased to.
    disturbances: Cell<u32>,
    recovered_at: Cell<Micros>,
    restarting: RefCell<BTreeSet<usize>>,
}

impl Run {
    fn draw(seed: u64, is_told: bool) -> Run {
        let mut swarm = Swarm::draw(&mut fastrand::Rng::with_seed(seed));
        swarm.strikes.retain(|(strike, _)| nemesis::STRIKES.contains(strike));
        let members = swarm.nodes as usize;
        // One machine is spare.
        let mut cluster = Cluster::stopped(seed, members + 1, &[], Trace::new(is_told));
        cluster.initial_members = members;
        cluster.queues.set(swarm.queues);
        cluster.tcp.borrow_mut().latency = swarm.latency;
        // With many kinds of faults, nearly every error has an excuse.
        match fastrand::u8(..8) {
            0 | 1 => swarm.strikes = vec![(plan::any(&nemesis::STRIKES), 50 * MS)],
            2 => swarm.strikes = vec![(Strike::Transfer, 200 * MS), (Strike::Stop, 200 * MS)],
            3 => {
                let lasting = plan::any(&[Strike::ClockJumps, Strike::DiskFull, Strike::Wipe]);
                swarm.strikes = vec![(Strike::Transfer, 300 * MS), (lasting, 200 * MS)];
            }
            4 if members >= 3 && fastrand::bool() => {
                swarm.strikes.clear();
                swarm.duration = 10 * SECOND;
            }
            5 if fastrand::bool() => {
                swarm.strikes =
                    vec![(Strike::ClockJumps, 50 * MS), (Strike::PowerCutOfSeveral, 300 * MS)];
            }
            _ => {}
        }
        let plan = Plan::draw(&swarm, seed);
        cluster.tell(|| format!("{plan:?}, latency {:?}, {:?}", swarm.latency, swarm.strikes));
        if plan.memory == plan::Memory::FullIndexes {
            cluster.memory_model = Some(full_indexes::check_memory);
        }
        let excuses = cluster.excuses.get_mut();
        excuses.request_timeout = plan.request_timeout;
        excuses.silence_max = 800 * MS + 20 * swarm.latency.1;
        for (number, node) in cluster.nodes.iter().enumerate() {
            node.flags.replace(plan.flags(&swarm, number));
            node.machine.resident_bytes.set(if plan.is_small(number) {
                70 << 20
            } else {
                86 << 20
            });
            node.machine
                .disk_latency
                .set(fastrand::u64(swarm.disk_latency.0..=swarm.disk_latency.1));
        }
        let login = format!("AUTH default {}", logins::PASSWORD);
        let mut run = Run {
            login: RefCell::new((plan.password != Password::Never).then(|| login.into())),
            cluster,
            swarm,
            plan,
            members: Cell::new(members),
            is_changing_members: Cell::new(false),
            is_stopping: Cell::new(false),
            history: RefCell::default(),
            counts: RefCell::default(),
            healed_at: 0,
            is_calm: Cell::new(false),
            disturbances: Cell::new(0),
            recovered_at: Cell::new(0),
            restarting: RefCell::default(),
        };
        run.cluster.run(run.bootstrap());
        // A second of whole servers costs more than one of the faster simulator.
        run.healed_at = run.cluster.now() + run.swarm.duration * 3 / 4;
        run
    }

    async fn bootstrap(&self) {
        for node in 0..self.members.get() {
            self.cluster.start_node(node);
        }
        self.cluster.await_leader().await;
        assert_eq!(self.cluster.journal.borrow().state.level(), NEWEST_LEVEL);
        if self.plan.password == Password::ByCommand {
            logins::require_password(self).await;
        }
        operator::set_level(self, self.plan.first_level).await;
    }

    /// The faults and the operator's work, and then the recovery.
    async fn disturb(&self) {
        join(vec![
            Box::pin(nemesis::strike_and_heal(self)),
            Box::pin(nemesis::cut_link_of_followers(self)),
            Box::pin(operator::raise_level(self)),
            Box::pin(operator::change_members(self)),
            Box::pin(logins::change_users(self)),
            Box::pin(logins::ask_without_password(self)),
            Box::pin(store::reach_limit(self)),
        ])
        .await;
        self.cluster.sleep(excuses::RECOVERY).await;
        self.cluster.await_leader().await;
        self.is_calm.set(true);
    }

    /// Sleeps, but not beyond the time of faults.
    async fn rest(&self, time: Micros) {
        self.cluster.sleep(time.min(self.healed_at.saturating_sub(self.cluster.now()))).await;
    }

    async fn rest_until_midway(&self) {
        self.rest(fastrand::u64(..self.swarm.duration / 2)).await;
    }

    fn count(&self, what: &str) {
        *self.counts.borrow_mut().entry(what.to_owned()).or_default() += 1;
    }

    fn is_healed(&self) -> bool {
        self.cluster.now() >= self.healed_at
    }

    /// Whether all faults have ended, and the cluster has had time to recover.
    fn is_calm(&self) -> bool {
        self.is_calm.get()
    }

    async fn await_calm(&self) {
        self.cluster.await_condition("the end of the faults", async || self.is_calm()).await;
    }

    fn disturbed_at(&self) -> Micros {
        let recovered_at =
            if self.disturbances.get() > 0 { Micros::MAX } else { self.recovered_at.get() };
        recovered_at.max(self.cluster.journal.borrow().unsettled_at)
    }

    fn any_node(&self) -> usize {
        fastrand::usize(..self.members.get())
    }

    /// A client of the application: it logs in, and accepts no error without an excuse.
    fn connect_to(&self, node: usize) -> Client<'_> {
        let mut client = self.cluster.connect(node);
        client.needs_excuses = true;
        client.login = self.login.borrow().clone();
        client
    }

    /// As through a balancer, after a short delay.
    async fn connect(&self) -> Client<'_> {
        assert!(self.cluster.now() < self.healed_at + 2 * TIMEOUT, "a client retries for ever");
        self.cluster.sleep(fastrand::u64(MS..50 * MS)).await;
        let mut client = self.connect_to(self.any_node());
        client.timeout = [100 * MS, 300 * MS, 1000 * MS, TIMEOUT][fastrand::usize(..4)];
        client
    }

    /// Adds an operation to the history. Returns its number and its commands.
    fn begin(&self, connection: usize, template: &str) -> (usize, Vec<String>) {
        let mut history = self.history.borrow_mut();
        let tagged = template.replace('#', &journal::tag(history.len()));
        let lines: Vec<String> = tagged.split(';').map(str::to_owned).collect();
        let (is_write, sent_at) = (template.contains('#'), self.cluster.now());
        history.push(Operation {
            connection,
            lines: lines.clone(),
            is_write,
            sent_at,
            outcome: Outcome::Unknown,
        });
        (history.len() - 1, lines)
    }

    /// The client has just given up. What its node could not pass on before it knew that must never run.
    async fn abandon(&self, node: usize, operations: impl IntoIterator<Item = usize>) {
        let known_at = self.cluster.now() + self.swarm.latency.1 + 30 * MS;
        // A slow node may take the client for one that has closed at once, which has half a second.
        let since = self.cluster.journal.borrow().leaderless.get(&node).map_or(0, |it| it.start);
        let known_at = known_at.max(since + 530 * MS);
        self.cluster.sleep(known_at + 20 * MS - self.cluster.now()).await;
        let Some(leaderless) = self.cluster.journal.borrow().leaderless.get(&node).cloned() else {
            return;
        };
        for number in operations {
            let operation = &mut self.history.borrow_mut()[number];
            if operation.outcome == Outcome::Unknown
                && leaderless.contains(&operation.sent_at)
                && leaderless.contains(&known_at)
            {
                operation.outcome =
                    Outcome::NotDone("its client left while it waited for a leader".to_owned());
                self.count("an abandoned operation");
            }
        }
    }
}

/// Returns a hash of all bytes that were sent or stored, and what has happened how often.
fn run(seed: u64, is_told: bool) -> (u64, Counts) {
    logging::print_lines(is_told);
    let run = &Run::draw(seed, is_told);
    let mut tasks: Vec<Task<'_>> = vec![
        Box::pin(listeners::publish_and_subscribe(run)),
        Box::pin(listeners::cache(run)),
        Box::pin(listeners::work_on_protected_queue(run)),
        Box::pin(waiters::wait_for_elements(run)),
        Box::pin(listeners::subscribe_without_waiting(run)),
        Box::pin(departures::leave_jobs_behind(run)),
        Box::pin(departures::keep_received_jobs(run)),
        Box::pin(expiry::expire_keys(run)),
        Box::pin(searches::search(run)),
    ];
    // etcd's clients cannot log in before there is a password, and their nodes sync every write.
    if run.plan.password != Password::Midway && !run.plan.holds_everywhere() {
        tasks.push(Box::pin(etcd::put_and_get(run)));
        tasks.push(Box::pin(etcd::watch(run)));
        tasks.push(Box::pin(etcd::own_leases(run)));
    }
    tasks.retain(|_| fastrand::bool());
    tasks.extend(
        (0..run.swarm.clients.min(4)).map(|_| Box::pin(pipelines::send_pipelines(run)) as Task<'_>),
    );
    // Its many writes make a run slow.
    if seed % 2 == 1 && run.swarm.strikes.iter().any(|(strike, _)| *strike == Strike::Stop) {
        tasks.push(Box::pin(shared_connection::write_and_resend(run)));
    }
    tasks.push(Box::pin(pipelines::read_everything(run)));
    tasks.push(Box::pin(run.disturb()));
    run.cluster.run(join(tasks));
    run.cluster.run(pipelines::write_everywhere(run));
    run.cluster.run(store::check_setting(run));
    if run.plan.memory == plan::Memory::FullIndexes {
        run.cluster.run(full_indexes::check_contents(run));
    }
    logging::print_lines(false);
    let mut history = run.history.borrow_mut();
    let writes = returns::add_to_history(&mut history, &run.cluster);
    oracle::check(&history, &writes);
    for operation in history.iter() {
        run.count(match operation.outcome {
            Outcome::Done { .. } => "an answered operation",
            Outcome::NotDone(_) => "an operation that was not done",
            Outcome::Unknown => "an operation with an unknown outcome",
        });
    }
    let trace = &mut run.cluster.tcp.borrow_mut().trace;
    for node in &run.cluster.nodes {
        trace.mix(node.machine.disk.borrow().hash());
    }
    (trace.hash(), run.counts.take())
}

#[test]
fn servers_behave_as_one_under_every_fault() {
    let mut sum = Counts::new();
    // Shows whether another process or machine has repeated the runs.
    let mut hashes = 0;
    let search = seeds::search(RUNS, run, |_, (hash, counts)| {
        hashes ^= hash;
        counts.into_iter().for_each(|(what, times)| *sum.entry(what).or_default() += times);
    });
    let lines: String = sum.iter().map(|(what, times)| format!("\n{times:>10}  {what}")).collect();
    say(&format!("\nwhole servers, {search}, hash {hashes:016x}:{lines}"));
    for what in EXPECTED.iter().filter(|_| search.runs >= RUNS_THAT_MEET_ALL) {
        assert!(sum.contains_key(*what), "never happened: {what}");
    }
}

/// A node got its signal just after its start, before the leader had dialled it. It refused the leader,
/// and so left its clients without an answer. `scenarios/stopping.rs` has that case without a seed.
#[test]
fn seed_9964840_passes() {
    run(9_964_840, false);
}

/// All voters lost power, and the operator stopped one of them before they had a leader again.
#[test]
fn seed_770105386_passes() {
    run(770_105_386, false);
}

/// A starting node admitted a user whose entry was then replaced. `scenarios/starting_users.rs` has
/// that case without a seed.
#[test]
fn seed_770109676_passes() {
    run(770_109_676, false);
}

#[test]
fn a_seed_repeats_every_byte_of_whole_servers() {
    seeds::assert_repeated(run, |(hash, _)| *hash);
}
