//! `memory`: resident memory of idle servers and with large data sets, and the time of a restart.

use crate::report::{figure, median};
use crate::servers::{Cluster, Kind, Setup};
use crate::{Options, data, load, redis, rejoin};
use std::net::SocketAddr;

/// Writes a data set to a leader.
type Fill<'a> = &'a dyn Fn(SocketAddr) -> Result<(), String>;

pub fn run(options: &Options) -> Result<(), String> {
    if let Ok(metadata) = std::fs::metadata(&options.raftkv) {
        println!("binary: {} bytes\n", metadata.len());
    }
    let (count, value_bytes) = (options.elements, options.work.value_bytes);
    let parts: [(&str, Option<Fill>); 4] = [
        ("idle", None),
        ("strings", Some(&|to| redis::load(to, data::strings(count, load::key, value_bytes)))),
        ("hashes", Some(&|to| redis::load(to, data::small_hashes(count)))),
        ("sorted-set", Some(&|to| redis::load(to, data::sorted_set(count)))),
    ];
    let peer = options.title(Kind::Redis);
    println!("| data | elements | server | resident MiB | ratio to {peer} | restart, s |");
    println!("|---|---:|---|---:|---:|---:|");
    // The peer comes first, so that the rows of the others can be printed at once.
    let mut kinds = options.servers.clone();
    kinds.sort_by_key(|kind| *kind != Kind::Redis);
    let mut failures = 0;
    for (name, fill) in parts.into_iter().filter(|(name, _)| options.is_chosen(name)) {
        let elements = figure(fill.map_or(0.0, |_| count as f64), 0);
        let mut peer_mib = 0.0;
        // etcd needs minutes for a million keys, and has no collections.
        for &kind in kinds.iter().filter(|kind| fill.is_none() || kind.speaks_resp()) {
            let cells = match measure(kind, fill, options) {
                Ok((mib, seconds)) => {
                    peer_mib = if kind == Kind::Redis { mib } else { peer_mib };
                    let ratio = figure(mib / peer_mib, 2);
                    format!("{} | {ratio} | {}", figure(mib, 0), figure(seconds, 2))
                }
                Err(error) => {
                    eprintln!("{name}, {}: {error}", kind.name());
                    failures += usize::from(kind != Kind::Before);
                    "refused | - | -".to_owned()
                }
            };
            println!("| {name} | {elements} | {} | {cells} |", options.title(kind));
        }
    }
    if failures == 0 { Ok(()) } else { Err(format!("{failures} rows were refused")) }
}

/// The memory of the largest node in MiB, and the median time of a follower's restart in seconds.
fn measure(kind: Kind, fill: Option<Fill>, options: &Options) -> Result<(f64, f64), String> {
    let mut cluster = options.start(kind, Setup::default())?;
    if let Some(fill) = fill {
        fill(cluster.addresses()[cluster.await_writable()?])?;
    }
    let mib = settled_mib(&cluster, options)?;
    let mut seconds = Vec::new();
    for _ in (0..options.rounds).filter(|_| fill.is_some()) {
        let victim = cluster.follower()?;
        seconds.push(rejoin::restart(&mut cluster, victim)?.as_secs_f64());
    }
    Ok((mib, median(seconds)))
}

/// The resident memory of the largest node, `--seconds` after all nodes have applied all writes.
pub fn settled_mib(cluster: &Cluster, options: &Options) -> Result<f64, String> {
    cluster.await_applied()?;
    std::thread::sleep(options.work.duration);
    Ok(cluster.resident_kib().into_iter().max().unwrap_or(0) as f64 / 1024.0)
}
