//! How long a node takes to come back, with its data or with an empty disk.

use crate::Options;
use crate::report;
use crate::servers::{Cluster, Kind, await_that, info};
use crate::suite::fill;
use std::time::{Duration, Instant};

/// `rejoin`: kills a follower of a filled cluster, removes its data, and starts it again.
pub fn run(options: &Options) -> Result<(), String> {
    let mut cluster = Cluster::start(Kind::Raftkv, 3, &options.raftkv, &options.data)?;
    fill(&cluster, &options.work)?;
    let mebibytes = (options.work.keys * options.work.value_bytes as u64) >> 20;
    let mut times = Vec::new();
    for _ in 0..options.rounds {
        let victim = cluster.follower()?;
        times.push(rejoin(&mut cluster, victim)?);
    }
    println!("{}", report::times(&format!("{mebibytes} MiB: empty disk to voter"), &times));
    Ok(())
}

/// Replaces a node of raftkv with an empty one. Returns the time until it has all data and votes.
pub fn rejoin(cluster: &mut Cluster, victim: usize) -> Result<Duration, String> {
    let committed = cluster.commit_index();
    cluster.kill(victim);
    cluster.wipe(victim)?;
    let begun = Instant::now();
    cluster.spawn(victim)?;
    await_that("the empty node votes", || {
        cluster.has_applied(victim, committed) && is_voter(cluster, victim)
    })?;
    Ok(begun.elapsed())
}

/// Kills a node, and starts it again. Returns the time until it has all data and accepts a write.
pub fn restart(cluster: &mut Cluster, victim: usize) -> Result<Duration, String> {
    let committed = cluster.commit_index();
    cluster.kill(victim);
    let begun = Instant::now();
    cluster.spawn(victim)?;
    await_that("the restarted node accepts a write", || {
        cluster.has_applied(victim, committed)
            && cluster.try_put(victim, b"restarted", Duration::from_secs(1)).is_ok()
    })?;
    Ok(begun.elapsed())
}

/// Whether the node itself knows that it votes.
fn is_voter(cluster: &Cluster, node: usize) -> bool {
    let field = |name: &str| info(cluster.addresses()[node], name).unwrap_or_default();
    field("raft_role") == "follower" && field(&format!("member_raft-{node}")).contains("voter,")
}
