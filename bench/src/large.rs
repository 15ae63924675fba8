//! Requests that take many turns, under a writer: a full list, a count, the last key, a sorted list, and
//! the deletion of half of all keys. All are sent to a follower.

use crate::Options;
use crate::process::{peak_kib, usage};
use crate::servers::{Cluster, Kind, metrics};
use crate::turns::Turns;
use crate::wire::{Etcd, Received, Wire, command};
use raftkv::util::protobuf::{put_bytes, put_number};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// About this many bytes of keys and values go into one `MSET`, which has at most 500 pairs.
const BATCH_BYTES: usize = 256 * 1024;
const TIMEOUT: Duration = Duration::from_secs(300);
/// The pause between two writes of the writer.
const WRITER_PAUSE: Duration = Duration::from_millis(1);

fn key(number: u64) -> Vec<u8> {
    format!("/large/{number:09}").into()
}

/// One Redis command at a time.
struct Redis(BufReader<TcpStream>);

impl Redis {
    fn connect(node: SocketAddr) -> Result<Self, String> {
        let stream = TcpStream::connect(node).map_err(|error| error.to_string())?;
        stream.set_read_timeout(Some(TIMEOUT)).map_err(|error| error.to_string())?;
        Ok(Redis(BufReader::new(stream)))
    }

    fn write(&mut self, words: &[&[u8]]) -> Result<(), String> {
        let (mut request, mut reply) = (Vec::new(), String::new());
        command(words, &mut request);
        self.0.get_mut().write_all(&request).map_err(|error| error.to_string())?;
        self.0.read_line(&mut reply).map_err(|error| error.to_string())?;
        if reply == "+OK\r\n" { Ok(()) } else { Err(reply.trim().to_owned()) }
    }
}

fn fill(node: SocketAddr, keys: u64, value: &[u8]) -> Result<String, String> {
    let mut redis = Redis::connect(node)?;
    let batch = (BATCH_BYTES / (value.len() + 16)).clamp(1, 500);
    for first in (0..keys).step_by(batch) {
        let names: Vec<Vec<u8>> = (first..keys.min(first + batch as u64)).map(key).collect();
        let pairs = names.iter().flat_map(|name| [&name[..], value]);
        redis.write(&std::iter::once(&b"MSET"[..]).chain(pairs).collect::<Vec<_>>())?;
    }
    Ok(format!("{keys} keys"))
}

/// Makes one call, and says how long its answer is.
fn call(node: SocketAddr, method: &str, request: &[u8]) -> Result<String, String> {
    let mut stream = Redis::connect(node)?.0.into_inner();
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

/// Prints one row of the table. Returns whether the operation has succeeded.
fn measure(cluster: &Cluster, name: &str, run: impl FnOnce() -> Result<String, String>) -> bool {
    let (nodes, pids) = (cluster.addresses(), cluster.pids());
    let (turns, term, cpu) = (Turns::of(&nodes), newest_term(&nodes), usage(&pids).cpu_seconds);
    let begun = Instant::now();
    let result = run();
    let seconds = begun.elapsed().as_secs_f64();
    println!(
        "| {name} | {} | {seconds:.2} | {:.2} | {} | {} | {} |",
        result.clone().unwrap_or_else(|error| format!("FAILED: {error}")),
        usage(&pids).cpu_seconds - cpu,
        newest_term(&nodes).saturating_sub(term),
        pids.iter().map(|pid| peak_kib(*pid)).max().unwrap_or(0) / 1024,
        Turns::of(&nodes).since(&turns),
    );
    result.is_ok()
}

pub fn run(options: &Options) -> Result<(), String> {
    let (keys, value) = (options.work.keys, vec![b'v'; options.work.value_bytes]);
    let size = options.nodes.unwrap_or(3);
    let cluster = Cluster::start(Kind::Raftkv, size, &options.raftkv, &options.data)?;
    let (nodes, leader) = (cluster.addresses(), cluster.leader().ok_or("no leader")?);
    let (leader, follower) = (nodes[leader], nodes[(leader + 1) % size]);
    println!("{keys} keys with values of {} bytes, {size} nodes\n", value.len());
    println!(
        "| operation | result | s | CPU s | elections | peak RSS, MiB | longest turn by node |"
    );
    println!("|---|---|---|---|---|---|---|");
    if !measure(&cluster, "load", || fill(leader, keys, &value)) {
        return Err("the keys could not be loaded".to_owned());
    }
    let (is_done, written) = (AtomicBool::new(false), AtomicU64::new(0));
    let write = || -> Result<(), String> {
        let mut redis = Redis::connect(leader)?;
        while !is_done.load(Ordering::Relaxed) {
            redis.write(&[b"SET", &key(fastrand::u64(keys / 2..keys)), &value])?;
            written.fetch_add(1, Ordering::Relaxed);
            std::thread::sleep(WRITER_PAUSE);
        }
        Ok(())
    };
    std::thread::scope(|scope| {
        let writer = scope.spawn(write);
        let operations = [
            ("list", "Range", range(keys, &[])),
            ("count", "Range", range(keys, &[(9, 1)])),
            ("last key", "Range", range(keys, &[(3, 1), (5, 2)])),
            ("newest 100 keys", "Range", range(keys, &[(3, 100), (5, 2), (6, 3)])),
            ("delete half", "DeleteRange", range(keys / 2, &[])),
            ("list the rest", "Range", range(keys, &[])),
        ];
        let results = operations.map(|(name, method, asked)| {
            measure(&cluster, name, || call(follower, method, &asked))
        });
        is_done.store(true, Ordering::Relaxed);
        writer
            .join()
            .expect("it does not panic")
            .map_err(|error| format!("the writer: {error}"))?;
        println!("\nThe writer has made {} writes.", written.load(Ordering::Relaxed));
        if results.contains(&false) { Err("an operation has failed".to_owned()) } else { Ok(()) }
    })
}
