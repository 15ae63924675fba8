//! Compares raftkv with other servers under the same load, on one machine.
//!
//! Rounds of one program differ by up to 30 % on a small virtual machine, so compare two builds within
//! one run (`--before`). These changes have been measured that way, and gain nothing or cost more than
//! they gain:
//!
//! - Disk: syncing the leader's own log at once; a thread for syncs, which take 2 to 5 % of the
//!   leader's time; syncing a snapshot only every 4 MiB, which multiplies the p99.9 by five; smaller
//!   pieces of snapshots.
//! - Groups: two groups of writers in turns; other sizes than 256 KiB; waiting for fewer writers;
//!   replying after every 32 entries; followers that apply only when idle.
//! - CPU: spinning before sleeping; pinning processes to cores; another congestion control, which helps
//!   Redis as much.
//! - Memory: huge pages, which cost an idle node megabytes; a hash table for keys, which costs 40 bytes
//!   a key and the order; chunks of keys in the B-tree; less log in memory; one block for all of a
//!   leader's commands; prefetching the state of connections.
//! - Overload: refusing as much as possible. Refusing a small write costs half as much as executing it.

mod costs;
mod crowd;
mod failover;
mod fairness;
mod large;
mod limits;
mod load;
mod overload;
mod phases;
mod plot;
mod process;
mod rejoin;
mod report;
mod servers;
mod snapshot;
mod suite;
mod sweep;
mod turns;
mod watch;
mod wire;

use lexopt::prelude::*;
use load::Work;
use servers::Kind;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitCode};
use std::time::Duration;

const HELP: &str = "\
raftkv-bench: raftkv, Redis, etcd and ZooKeeper under the same load

Usage: raftkv-bench COMMAND [OPTIONS]

Commands:
  table     the whole comparison: every load, failover and memory; the servers take turns
  load      one load against one server (--server); a line for each round
  failover  stops, kills or pauses the leader: time until the next acknowledged write
  rejoin    wipes the disk of a follower: time until it is a voter again
  memory    memory of idle nodes, and with a million keys; time of a restart with them
  sweep     how raftkv grows: --by values|clients|nodes|keys
  snapshot  SET at a fixed rate (--rate), with and without a snapshot of all keys, and the longest
            turns; for a GiB: --keys 1000000 --value-bytes 1024 --rate 6000 --seconds 60
  large     a list, a count and a deletion of very many keys, under a writer; for 2 GB:
            --keys 2000000 --value-bytes 1000
  fairness  63 ordinary clients of raftkv, alone and beside one greedy client of each kind
  costs     what scripts and reads at a follower cost the leader, beside SET and GET
  overload  raftkv under twice the load that it can take, alone and beside clients that misbehave
  phases    how raftkv's loops spend their time, by the number of clients
  limits    what the machine allows: syncs and round trips
Servers that are not installed are left out, with a message.

Options:
  --raftkv FILE      the server under test [../target/release/srvraft]
  --before FILE      table, load: another build of it to compare with
  --data DIR         where servers keep their data [the system's temporary folder]
  --server NAME      raftkv, redis, etcd or zookeeper; may be repeated [all]
  --rounds N         number of rounds; the median counts [3]
  --seconds N        length of a round, after a warm-up of a quarter [8]
  --clients N, --pipeline N, --keys N, --value-bytes N, --reads PERCENT, --nodes N
  --rate N           an open loop with N requests a second
  --only WORD        table, fairness, overload: only the parts whose names contain it
  --trials N         number of failovers [20]
  --plot FILE        sweep: write an SVG
  --awake            keep idle cores awake with a busy loop of the lowest priority
";

pub struct Options {
    pub raftkv: PathBuf,
    before: Option<PathBuf>,
    pub data: PathBuf,
    pub servers: Vec<Kind>,
    pub rounds: usize,
    pub trials: usize,
    pub nodes: Option<usize>,
    pub by: String,
    pub plot: Option<PathBuf>,
    pub work: Work,
    pub only: String,
    awake: bool,
}

impl Options {
    /// The binary of a raftkv. Other servers are where Debian has them.
    pub fn program(&self, kind: Kind) -> &Path {
        match (&self.before, kind) {
            (Some(before), Kind::Before) => before,
            _ => &self.raftkv,
        }
    }

    fn has(&self, kind: Kind) -> bool {
        match kind {
            Kind::Raftkv => self.raftkv.exists(),
            Kind::Before => self.before.as_ref().is_some_and(|before| before.exists()),
            other => other.is_installed(),
        }
    }
}

fn main() -> ExitCode {
    match run() {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("raftkv-bench: {error}");
            ExitCode::FAILURE
        }
    }
}

fn run() -> Result<(), String> {
    let (command, options) = parse().map_err(|error| error.to_string())?;
    if command == "help" {
        print!("{HELP}");
        return Ok(());
    }
    if command == "spin" {
        loop {
            std::hint::spin_loop();
        }
    }
    allow_many_files()?;
    let _spinners = if options.awake { Spinners::start()? } else { Spinners(Vec::new()) };
    match command.as_str() {
        "table" => suite::table(&options),
        "load" => suite::load(&options),
        "failover" => failover::compare(&options),
        "memory" => suite::memory(&options),
        "sweep" => sweep::run(&options),
        "rejoin" => rejoin::run(&options),
        "snapshot" => snapshot::run(&options),
        "large" => large::run(&options),
        "fairness" => fairness::run(&options),
        "phases" => phases::run(&options),
        "limits" => limits::run(&options),
        "costs" => costs::run(&options),
        "overload" => overload::run(&options),
        other => Err(format!("{other} is no command; see --help")),
    }
}

fn parse() -> Result<(String, Options), lexopt::Error> {
    let mut command = String::new();
    let mut options = Options {
        before: None,
        raftkv: concat!(env!("CARGO_MANIFEST_DIR"), "/../target/release/srvraft").into(),
        data: std::env::temp_dir(),
        servers: Vec::new(),
        rounds: 3,
        trials: 20,
        nodes: None,
        by: "values".to_string(),
        plot: None,
        work: load::usual(),
        only: String::new(),
        awake: false,
    };
    let work = &mut options.work;
    let mut parser = lexopt::Parser::from_env();
    while let Some(argument) = parser.next()? {
        match argument {
            Value(word) if command.is_empty() => command = word.string()?,
            Short('h') | Long("help") => command = "help".to_string(),
            Long("raftkv") => options.raftkv = parser.value()?.into(),
            Long("before") => options.before = Some(parser.value()?.into()),
            Long("data") => options.data = parser.value()?.into(),
            Long("server") => {
                let name = parser.value()?.string()?;
                let kind = Kind::ALL.into_iter().find(|kind| kind.name() == name);
                options.servers.push(kind.ok_or(format!("{name} is no server; see --help"))?);
            }
            Long("rounds") => options.rounds = parser.value()?.parse()?,
            Long("trials") => options.trials = parser.value()?.parse()?,
            Long("nodes") => options.nodes = Some(parser.value()?.parse()?),
            Long("by") => options.by = parser.value()?.string()?,
            Long("plot") => options.plot = Some(parser.value()?.into()),
            Long("seconds") => {
                work.duration = Duration::from_secs_f64(parser.value()?.parse()?);
                work.warmup = work.duration / 4;
            }
            Long("clients") => work.clients = parser.value()?.parse()?,
            Long("pipeline") => work.pipeline = parser.value()?.parse()?,
            Long("keys") => work.keys = parser.value()?.parse()?,
            Long("value-bytes") => work.value_bytes = parser.value()?.parse()?,
            Long("reads") => work.reads_percent = parser.value()?.parse()?,
            Long("rate") => work.rate = Some(parser.value()?.parse()?),
            Long("only") => options.only = parser.value()?.string()?,
            Long("awake") => options.awake = true,
            other => return Err(other.unexpected()),
        }
    }
    if command.is_empty() {
        command = "help".to_string();
    }
    let chosen = std::mem::take(&mut options.servers);
    let wanted = if chosen.is_empty() { Kind::ALL.to_vec() } else { chosen };
    for kind in wanted {
        match options.has(kind) {
            true => options.servers.push(kind),
            false if kind == Kind::Before && options.before.is_none() => {}
            false => eprintln!("LEFT OUT: {} is not installed", kind.name()),
        }
    }
    Ok((command, options))
}

/// Allows ten thousand connections, with both ends on this machine.
fn allow_many_files() -> Result<(), String> {
    use rustix::process::{Resource, getrlimit, setrlimit};
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    setrlimit(Resource::Nofile, limit).map_err(|error| format!("limit of open files: {error}"))
}

/// A busy loop for each core. Without them, the time to wake a sleeping core would count.
struct Spinners(Vec<Child>);

impl Spinners {
    fn start() -> Result<Self, String> {
        let cores = std::thread::available_parallelism().map_or(1, usize::from);
        let program = std::env::current_exe().map_err(|error| error.to_string())?;
        let spinners = (0..cores).map(|core| {
            Command::new("taskset")
                .args(["-c", &core.to_string(), "chrt", "-i", "0"])
                .arg(&program)
                .arg("spin")
                .spawn()
                .map_err(|error| format!("taskset and chrt (util-linux): {error}"))
        });
        Ok(Spinners(spinners.collect::<Result<_, _>>()?))
    }
}

impl Drop for Spinners {
    fn drop(&mut self) {
        for spinner in &mut self.0 {
            let _ = spinner.kill();
            let _ = spinner.wait();
        }
    }
}
