//! Compares raftkv with other servers under the same load, on one machine.
//!
//! Rounds of one program differ by up to 30 % on a small virtual machine, so compare two builds within
//! one run (`--before`). These changes have been measured that way, and gain nothing or cost more than
//! they gain:
//!
//! - Disk: syncing a snapshot only every 4 MiB, which multiplies the p99.9 by five; smaller pieces of
//!   snapshots; new log files without zeros, which halves the log's bytes but slows its syncs.
//! - Groups: two groups of writers in turns; other sizes than 256 KiB; waiting for fewer writers;
//!   replying after every 32 entries; followers that apply only when idle.
//! - CPU: spinning before sleeping; pinning processes to cores; another congestion control, which helps
//!   Redis as much.
//! - Memory: huge pages, which cost an idle node megabytes; less log in memory; one block for all of a
//!   leader's commands; prefetching the state of connections.
//! - Allocation: jemalloc, glibc's allocator, smaller pages in mimalloc, and reusing the last freed block.
//! - Search in ordered indexes: fetching five pivots at a time; 16 bytes of each bound in its node.
//! - Writes: prefetching the keys of `MSET` and `DEL`. Checksums: the crate `crc-fast`.
//! - Size: `-C force-unwind-tables=no`, which leaves the tables in the linked binary.
//! - Overload: refusing as much as possible. Refusing a small write costs half as much as executing it.

mod collections;
mod data;
mod delay;
mod failover;
mod large;
mod load;
mod memory;
mod options;
mod process;
mod redis;
mod rejoin;
mod report;
mod scale;
mod servers;
mod snapshot;
mod suite;
mod table;
mod turns;
mod watch;
mod wire;

use options::Options;
use std::process::{Child, Command, ExitCode};

const HELP: &str = "\
raftkv-bench: raftkv, Valkey or Redis, and etcd under the same load

Usage: raftkv-bench COMMAND [OPTIONS]

Commands:
  table     raftkv beside Valkey and etcd, as they are deployed and command by command; the
            servers take turns; needs redis-benchmark, h2load, and BullMQ in the python3 on PATH
  scale     memory, writes during a snapshot, rejoin and restart, for each of --sizes
  load      one load against one server (--server); a line for each round
  failover  stops, kills or pauses the leader: time until the next acknowledged write
  rejoin    wipes the disk of a follower: time until it is a voter again
  memory    memory and restart: idle, strings, small hashes, one sorted set (--elements)
  snapshot  SET at a fixed rate (--rate), with and without a snapshot of all keys, and the longest
            turns; for a GiB: --keys 1000000 --value-bytes 1024 --rate 6000 --seconds 60
  large     a list, a count and a deletion of very many keys, under a writer; for 2 GB:
            --keys 2000000 --value-bytes 1000
  collections
            commands that touch all elements of one large key of each type (--elements)
Servers that are not installed are left out, with a message.

Options:
  --raftkv FILE      the server under test [../target/release/srvraft]
  --before FILE      table, load, memory: another build of it to compare with
  --redis FILE       Valkey's or Redis's server [valkey-server on PATH, else redis-server]
  --benchmark FILE   table: its load generator [redis-benchmark on PATH, else valkey-benchmark]
  --data DIR         where servers keep their data [the system's temporary folder]
  --server NAME      raftkv, redis or etcd; may be repeated [all]
  --rounds N         number of rounds; the median counts [3]
  --seconds N        length of a round, after a warm-up of a quarter; memory, scale: the pause
                     before memory is read [8]
  --length FACTOR    table: makes its rounds, of about a second, longer or shorter [1]
  --sizes N,...      scale: numbers of keys [1000000,10000000]
  --elements N       memory, collections: keys, or elements of one key [1000000]
  --clients N, --pipeline N, --keys N, --value-bytes N, --reads PERCENT, --nodes N
  --rate N           an open loop with N requests a second; scale: [5000]
  --only WORD,...    table, memory: only the rows whose names contain one of the words
  --trials N         number of failovers [20]
  --awake            keep idle cores awake with a busy loop of the lowest priority
";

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
    let (command, options) = options::parse().map_err(|error| error.to_string())?;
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
        "table" => table::run(&options),
        "scale" => scale::run(&options),
        "load" => suite::load(&options),
        "failover" => failover::compare(&options),
        "memory" => memory::run(&options),
        "rejoin" => rejoin::run(&options),
        "snapshot" => snapshot::run(&options),
        "large" => large::run(&options),
        "collections" => collections::run(&options),
        other => Err(format!("{other} is no command; see --help")),
    }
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
