//! What requests cost the leader. A script that releases a lock stands beside a SET, and a GET at a
//! follower beside one at the leader. All take turns on one cluster.

use crate::load::{self, Mark, Work, key};
use crate::report::{figure, median};
use crate::servers::{Cluster, Kind, ask};
use crate::suite::fill;
use crate::wire::{Received, Resp, Wire, command};
use crate::{Options, process};
use std::cell::Cell;
use std::net::SocketAddr;
use std::rc::Rc;

/// What a lock's owner writes into its key, in bytes.
const LOCK_VALUE_BYTES: usize = 32;
/// More keys than scripts can delete in a round.
const LOCKS: u64 = 400_000;
/// The script with which most libraries release a lock.
const USUAL: &[u8] = b"if redis.call('get', KEYS[1]) == ARGV[1] then \
    return redis.call('del', KEYS[1]) else return 0 end";
const OTHER: &[u8] = b"if redis.call('get', KEYS[1]) ~= ARGV[1] then return 0 end \
    return redis.call('del', KEYS[1])";
/// What is measured, and the row that it is compared with.
const ROWS: [(&str, Option<usize>); 7] = [
    ("SET", None),
    ("release of a lock by the usual script", Some(0)),
    ("... by another script", Some(0)),
    ("GET", None),
    ("GET at a follower", Some(3)),
    ("GET in pipelines of 16", None),
    ("... at a follower", Some(5)),
];

/// Deletes each key once, by a script that compares its value.
struct Releases {
    resp: Resp,
    /// The script as the server calls it.
    hash: Rc<str>,
    next: Rc<Cell<u64>>,
}

impl Wire for Releases {
    fn put(&mut self, _: &[u8], value: &[u8], out: &mut Vec<u8>) {
        let number = self.next.replace(self.next.get() + 1);
        command(&[b"EVALSHA", self.hash.as_bytes(), b"1", &key(number), value], out);
    }

    fn get(&mut self, key: &[u8], out: &mut Vec<u8>) {
        self.resp.get(key, out);
    }

    fn receive(&mut self, inbox: &[u8], out: &mut Vec<u8>) -> Result<Received, String> {
        match self.resp.receive(inbox, out)? {
            Received::Answer { consumed, .. } if inbox.starts_with(b":0") => {
                Ok(Received::Answer { consumed, result: Err("the key was not there".to_owned()) })
            }
            received => Ok(received),
        }
    }
}

#[derive(Debug, Clone, Copy)]
struct Cost {
    per_second: f64,
    leader_us: f64,
}

/// One round. The processor time is that of the node `leader`.
fn measure(
    cluster: &Cluster,
    leader: usize,
    target: SocketAddr,
    new_wire: &dyn Fn() -> Box<dyn Wire>,
    work: &Work,
) -> Result<Cost, String> {
    let pid = [cluster.pids()[leader]];
    let (mut begin, mut end) = (0.0, 0.0);
    let measured = load::drive(target, new_wire, work, &mut |mark| {
        let seconds = process::usage(&pid).cpu_seconds;
        *(if mark == Mark::Begin { &mut begin } else { &mut end }) = seconds;
    })?;
    if let Some((error, count)) = measured.errors.first_key_value() {
        return Err(format!("{count} requests failed: {error}"));
    }
    let leader_us = (end - begin) * 1e6 / measured.operations.max(1) as f64;
    Ok(Cost { per_second: measured.per_second(), leader_us })
}

/// Teaches a node a script. Returns its hash.
fn load_script(node: SocketAddr, text: &[u8]) -> Result<Rc<str>, String> {
    let command = [b"SCRIPT LOAD \"", text, b"\"\r\nQUIT\r\n"].concat();
    Ok(ask(node, &command).lines().nth(1).ok_or("no script")?.into())
}

/// `costs`
pub fn run(options: &Options) -> Result<(), String> {
    let cluster = Cluster::start(Kind::Raftkv, 3, &options.raftkv, &options.data)?;
    let leader = cluster.leader().ok_or("nobody leads")?;
    let nodes = cluster.addresses();
    let (leading, follower) = (nodes[leader], nodes[(leader + 1) % nodes.len()]);
    let hashes = [load_script(leading, USUAL)?, load_script(leading, OTHER)?];
    let resp = || Kind::Raftkv.wire();
    let small = Work { value_bytes: LOCK_VALUE_BYTES, keys: LOCKS, ..options.work.clone() };
    let reads = Work { reads_percent: 100, ..small.clone() };
    let pipelined = Work { pipeline: 16, ..reads.clone() };
    let at = |target, wire: &dyn Fn() -> Box<dyn Wire>, work| {
        measure(&cluster, leader, target, wire, work)
    };
    let released_by = |hash: &Rc<str>| {
        fill(&cluster, &small)?;
        let next = Rc::new(Cell::new(0));
        let releases = || -> Box<dyn Wire> {
            let (hash, next) = (Rc::clone(hash), Rc::clone(&next));
            Box::new(Releases { resp: Resp::default(), hash, next })
        };
        at(leading, &releases, &small)
    };
    let mut rounds = Vec::new();
    for _ in 0..options.rounds {
        let round = [
            at(leading, &resp, &small)?,
            released_by(&hashes[0])?,
            released_by(&hashes[1])?,
            at(leading, &resp, &reads)?,
            at(follower, &resp, &reads)?,
            at(leading, &resp, &pipelined)?,
            at(follower, &resp, &pipelined)?,
        ];
        for ((name, _), cost) in ROWS.iter().zip(&round) {
            eprintln!("{name}: {:.0}/s, {:.1} us", cost.per_second, cost.leader_us);
        }
        rounds.push(round);
    }
    report(&rounds);
    Ok(())
}

fn report(rounds: &[[Cost; ROWS.len()]]) {
    println!("| requests | op/s | CPU of the leader, us | compared with | op/s | CPU |");
    println!("|---|---:|---:|---|---:|---:|");
    for (at, (name, base)) in ROWS.iter().enumerate() {
        let of = |what: fn(&Cost) -> f64| median(rounds.iter().map(|round| what(&round[at])));
        let (speed, time) = (of(|cost| cost.per_second), of(|cost| cost.leader_us));
        let Some(base) = *base else {
            println!("| {name} | {speed:.0} | {time:.1} | | | |");
            continue;
        };
        let ratio = |what: fn(&Cost) -> f64| {
            figure(median(rounds.iter().map(|round| what(&round[at]) / what(&round[base]))), 2)
        };
        let (speeds, times) = (ratio(|cost| cost.per_second), ratio(|cost| cost.leader_us));
        println!("| {name} | {speed:.0} | {time:.1} | {} | {speeds} | {times} |", ROWS[base].0);
    }
}
