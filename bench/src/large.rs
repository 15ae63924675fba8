//! Requests that take many turns, under a writer: a full list, a count, the last key, a sorted list, and
//! the deletion of half of all keys. All are sent to a follower.

use crate::process::{peak_kib, usage};
use crate::redis::{self, Redis, Words};
use crate::servers::{Cluster, Kind, metrics};
use crate::turns::Turns;
use crate::wire::{Etcd, Received, Wire};
use crate::{Options, data};
use raftkv_util::protobuf::{put_bytes, put_number};
use std::io::{Read, Write};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// The pause between two writes of the writer.
const WRITER_PAUSE: Duration = Duration::from_millis(1);
/// Nodes free memory after they have answered. Their turns in this time still count for the operation.
const AFTERMATH: Duration = Duration::from_millis(500);

fn key(number: u64) -> Vec<u8> {
    format!("/large/{number:09}").into()
}

/// Makes one call, and says how long its answer is.
fn call(node: SocketAddr, method: &str, request: &[u8]) -> Result<String, String> {
    let mut stream = redis::connect(node)?;
    let (mut wire, mut out, mut inbox) = (Etcd::default(), Vec::new(), Vec::new());
    wire.greet(&mut out);
    wire.call(format!("/etcdserverpb.KV/{method}").as_bytes(), request, &mut out);
    let mut buffer = vec![0; 256 * 1024];
    loop {
        stream.write_all(&std::mem::take(&mut out)).map_err(|error| error.to_string())?;
        match stream.read(&mut buffer).map_err(|error| error.to_string())? {
            0 => return Err("closed".to_owned()),
            count => inbox.extend_from_slice(&buffer[..count]),
        }
        let mut taken = 0;
        loop {
            match wire.receive(&inbox[taken..], &mut out)? {
                Received::NeedMore => break,
                Received::Passed(consumed) => taken += consumed,
                Received::Answer { result, .. } => {
                    result?;
                    return wire.only_message_bytes().map(|bytes| format!("{bytes} bytes"));
                }
            }
        }
        inbox.drain(..taken);
    }
}

/// A request for the keys below this number, with some numbers by their fields.
fn range(end: u64, numbers: &[(u64, u64)]) -> Vec<u8> {
    let mut request = Vec::new();
    put_bytes(&mut request, 1, &key(0));
    put_bytes(&mut request, 2, &key(end));
    numbers.iter().for_each(|(field, number)| put_number(&mut request, *field, *number));
    request
}

fn newest_term(nodes: &[SocketAddr]) -> u64 {
    let term = |node: &SocketAddr| {
        let said = metrics(*node);
        said.lines().find_map(|line| line.strip_prefix("raftkv_term ")?.trim().parse().ok())
    };
    nodes.iter().filter_map(term).max().unwrap_or(0)
}

pub fn print_header() {
    println!(
        "| operation | result | s | CPU s | elections | peak RSS, MiB | longest turn of any node | \
         without syncs |"
    );
    println!("|---|---|---:|---:|---:|---:|---|---|");
}

/// Prints one row of the table. Returns whether the operation has succeeded.
pub fn measure(
    cluster: &Cluster,
    name: &str,
    run: impl FnOnce() -> Result<String, String>,
) -> bool {
    let (nodes, pids) = (cluster.addresses(), cluster.pids());
    let histograms = || [Turns::of(&nodes).merged(), Turns::unsynced(&nodes).merged()];
    let (before, term, cpu) = (histograms(), newest_term(&nodes), usage(&pids).cpu_seconds);
    let begun = Instant::now();
    let result = run();
    let seconds = begun.elapsed().as_secs_f64();
    let result = cluster.await_applied().and(result);
    let cpu = usage(&pids).cpu_seconds - cpu;
    std::thread::sleep(AFTERMATH);
    let after = histograms();
    println!(
        "| {name} | {} | {seconds:.3} | {cpu:.2} | {} | {} | {} | {} |",
        result.clone().unwrap_or_else(|error| format!("FAILED: {error}")),
        newest_term(&nodes).saturating_sub(term),
        pids.iter().map(|pid| peak_kib(*pid)).max().unwrap_or(0) / 1024,
        after[0].since(&before[0]),
        after[1].since(&before[1]),
    );
    result.is_ok()
}

/// Runs `operations`, which says whether all have succeeded, while a client sends one write after
/// another.
pub fn under_writer(
    leader: SocketAddr,
    write: impl Fn() -> Words + Sync,
    operations: impl FnOnce() -> bool,
) -> Result<(), String> {
    let mut redis = Redis::connect(leader)?;
    let is_done = AtomicBool::new(false);
    let (mut writes, mut longest, mut errors) = (0, Duration::ZERO, Vec::new());
    let has_succeeded = std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_done.load(Ordering::Relaxed) {
                let begun = Instant::now();
                errors.extend(redis.call(&write()).err());
                (writes, longest) = (writes + 1, longest.max(begun.elapsed()));
                std::thread::sleep(WRITER_PAUSE);
            }
        });
        let has_succeeded = operations();
        is_done.store(true, Ordering::Relaxed);
        has_succeeded
    });
    println!("\nThe writer has made {writes} writes. The longest took {} ms.", longest.as_millis());
    match errors.first() {
        Some(first) => Err(format!("{} writes have failed, the first with: {first}", errors.len())),
        None if has_succeeded => Ok(()),
        None => Err("an operation has failed".to_owned()),
    }
}

pub fn run(options: &Options) -> Result<(), String> {
    let (keys, value_bytes) = (options.work.keys, options.work.value_bytes);
    let size = options.nodes.unwrap_or(3);
    let cluster = Cluster::start(Kind::Raftkv, size, &options.raftkv, &options.data)?;
    let nodes = cluster.addresses();
    let (leader, follower) = (nodes[cluster.await_writable()?], nodes[cluster.follower()?]);
    println!("{keys} keys with values of {value_bytes} bytes, {size} nodes\n");
    print_header();
    let load = || redis::load(leader, data::strings(keys, key, value_bytes));
    if !measure(&cluster, "load", || load().map(|()| format!("{keys} keys"))) {
        return Err("the keys could not be loaded".to_owned());
    }
    let operations = [
        ("list", "Range", range(keys, &[])),
        ("count", "Range", range(keys, &[(9, 1)])),
        ("last key", "Range", range(keys, &[(3, 1), (5, 2)])),
        ("newest 100 keys", "Range", range(keys, &[(3, 100), (5, 2), (6, 3)])),
        ("delete half", "DeleteRange", range(keys / 2, &[])),
        ("list the rest", "Range", range(keys, &[])),
    ];
    let write = || vec!["SET".into(), key(fastrand::u64(keys / 2..keys)), vec![b'v'; value_bytes]];
    under_writer(leader, write, || {
        let results = operations.map(|(name, method, asked)| {
            measure(&cluster, name, || call(follower, method, &asked))
        });
        !results.contains(&false)
    })
}
