//! Whole clusters in a simulated world: the real `Replica`, with the worst networks, disks, clocks and
//! clients. One seed makes one run, and repeats it exactly. `server/` does the same for the whole
//! `Server`.
//!
//! - `cargo test --test sim`: a sample of runs, always the same
//! - `SIM_SEED=7 cargo test --test sim`: that run; `SIM_TRACE=1` also prints its events
//! - `SIM_RUNS=20000`: this many runs, from `SIM_SEED` or 1 on
//! - `SIM_SECONDS=60`: as many runs as begin within this time
//! - `SIM_FAILURES=20`: go on until so many runs have failed
//! - `SIM_THREADS=1`: so many runs at once
//! - `--profile sim`: compiles for longer, and runs faster
//!
//! `scripts/nightly.sh seeds` draws new seeds.
//!
//! # What no run of `Replica` reaches
//!
//! - The real disk, and the file `leave`: `tests/e2e/cluster/`, `src/wal/tests/`,
//!   `tests/core/replica/`.
//! - Users, limits of clients, questions about leases, full queues, long searches and expensive
//!   entries: `tests/core/node/requests/`, `tests/core/kv/`, `tests/e2e/redis/`.
//! - Nodes of older versions or with other limits: `tests/e2e/upgrades/`, `tests/core/node/requests/`.
//! - Directories of other nodes or newer versions, a lost majority, and snapshots of more than one
//!   block: `src/wal/tests/`, `tests/core/recover.rs`.
//! - Rare refusals of membership changes and leadership transfers: `src/raft/tests/extensions/`.
//! - Messages for people, and metrics: `tests/e2e/http/`, `tests/e2e/cluster/why.rs`.
//!
//! A replica that diverges is no random fault; `diverge.rs` has its scenarios.
//!
//! # Coverage and very long searches
//!
//! Both need the LLVM tools of the version that `rustc -vV` names. Profile-guided optimisation saves a
//! third of the time:
//!
//! ```text
//! sim() { cargo test --profile sim --target-dir target/fast --test sim clusters; }
//! RUSTFLAGS="-C target-cpu=native -C profile-generate=$PWD/target/pgo" SIM_SEED=1 SIM_RUNS=300 sim
//! llvm-profdata merge -o target/sim.profdata target/pgo
//! export SIM_SEED=$RANDOM$RANDOM
//! RUSTFLAGS="-C target-cpu=native -C profile-use=$PWD/target/sim.profdata" SIM_RUNS=1000000 sim
//! ```
//!
//! Fat LTO, one codegen unit, `-Z ub-checks=no` and a preloaded tcmalloc save more, and change neither
//! the runs nor the assertions. This reports the lines and branches that the runs reach:
//!
//! ```text
//! export CARGO_TARGET_DIR=target/coverage RUSTC_BOOTSTRAP=1 LLVM_PROFILE_FILE=$PWD/target/sim.profraw
//! export RUSTFLAGS='-C instrument-coverage -Z coverage-options=branch'
//! SIM_SEED=1 SIM_RUNS=250 cargo test --test sim clusters
//! llvm-profdata merge -o target/sim.profdata target/sim.profraw
//! sim=$(ls -t target/coverage/debug/build/raftkv-sim/*/out/sim-* | grep -v '\.' | head -n 1)
//! llvm-cov report --show-branch-summary --instr-profile=target/sim.profdata "$sim" src/raft src/node
//! ```

#[path = "../support"]
mod support {
    pub mod mem_disk;
    pub mod resp;
    pub use crate::server::processes;
}

mod budget;
mod calm;
mod clients;
mod copies;
mod damage;
mod device;
mod disk;
mod diverge;
mod electorate;
mod everysec;
mod explore;
mod faults;
mod full_disk;
mod history;
mod image;
mod inbox;
mod invariants;
mod liar;
mod members;
mod model;
mod nemesis;
mod network;
mod operator;
mod owners;
mod pipeline;
mod progress;
mod promises;
mod read_leases;
mod redis;
mod reference;
mod revisions;
mod schedule;
mod seeds;
mod server;
mod sync_crashes;
mod trace;
mod turn;
mod world;

use faults::Counts;
use seeds::say;
use world::{Report, run};

/// The allocator of `srvraft`. A simulator spends much of its time in glibc's.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Runs if `SIM_RUNS` does not say otherwise.
const RUNS: u64 = 50;
/// This many runs, as in CI, have every kind of fault but the rare ones.
const RUNS_THAT_MEET_COMMON: u64 = 500;
/// This many runs have every kind of fault. The rarest one, a change of members that is truncated,
/// happens in 1 run out of 170.
const RUNS_THAT_MEET_ALL: u64 = 2000;
/// If more runs than one out of this many have no answer in time, the faults are too many.
const RUNS_PER_VOID_ONE: u64 = 100;

/// The sum of many runs.
#[derive(Debug, Default)]
struct Sum {
    faults: Counts,
    events: u64,
    terms_led: u64,
    committed: u64,
    answered: u64,
    unknown: u64,
    /// The longest time to recover in microseconds, and its seed.
    slowest_calm: (u64, u64),
    undecided: u64,
    void: u64,
    /// Shows whether another process or machine has repeated the runs.
    hashes: u64,
}

impl Sum {
    fn add(&mut self, seed: u64, report: &Report) {
        self.faults.merge(&report.faults);
        self.events += report.events;
        self.terms_led += report.terms_led;
        self.committed += report.committed;
        self.answered += report.answered;
        self.unknown += report.unknown;
        self.slowest_calm = self.slowest_calm.max((report.calm, seed));
        self.undecided += u64::from(!report.is_decided);
        self.void += u64::from(report.is_void);
        self.hashes ^= report.hash;
    }
}

/// Promise: Operations are linearizable under every fault.
/// Promise: A connection's requests execute in order across leader changes, and block no other
/// connection.
/// Promise: Collections are linearizable in every database, and a retry in a session never executes
/// twice.
/// Promise: All promises hold beside a member that sends garbage.
#[test]
fn clusters_keep_every_promise_under_every_fault() {
    let mut sum = Sum::default();
    let search = seeds::search(RUNS, run, |seed, report| sum.add(seed, &report));
    let runs = search.runs;
    let Sum { faults, events, terms_led, committed, answered, unknown, hashes, .. } = sum;
    say(&format!(
        "\n{search}, hash {hashes:016x}: {events} events, {terms_led} terms with a \
         leader, {committed} entries, {answered} answers, {unknown} unknown outcomes; well again \
         within {} ms (SIM_SEED={}); {} histories too unclear to decide; {} runs without an \
         answer before the faults ended\n{faults}",
        sum.slowest_calm.0 / 1000,
        sum.slowest_calm.1,
        sum.undecided,
        sum.void
    ));
    if runs >= RUNS {
        assert!(faults.has(faults::Fault::GateClosed), "no request has waited at a leader's gate");
    }
    if runs >= RUNS_THAT_MEET_COMMON {
        let missing = faults.missing_common();
        assert!(missing.is_empty(), "never happened: {missing:?}");
    }
    if runs >= RUNS_THAT_MEET_ALL {
        let void = sum.void;
        assert!(void * RUNS_PER_VOID_ONE <= runs, "{void} of {runs} runs check next to nothing");
        assert!(faults.missing().is_empty(), "never happened: {:?}", faults.missing());
    }
}

/// The leader answered a read of a follower's client, and that follower answered the next one under
/// its lease, at an earlier index.
#[test]
fn seed_770111185_passes() {
    run(770_111_185, false);
}

#[test]
fn a_seed_repeats_a_run_exactly() {
    seeds::assert_repeated(run, |report| report.hash);
}
