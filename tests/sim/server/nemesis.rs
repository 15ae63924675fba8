//! The faults of a run's `Swarm`, as they strike whole servers.

use super::Run;
use super::cluster::{Task, join};
use crate::disk::Failure;
use crate::faults::Strike;
use crate::world::{MS, Micros, SECOND};

/// Only the faster simulator has the other kinds.
pub const STRIKES: [Strike; 14] = [
    Strike::Partition,
    Strike::Depose,
    Strike::Reset,
    Strike::Kill,
    Strike::PowerCut,
    Strike::PowerCutOfSeveral,
    Strike::DiskFull,
    Strike::CrashAtDisk,
    Strike::DiskRefuses,
    Strike::Pause,
    Strike::SlowDisk,
    Strike::ClockJumps,
    Strike::Transfer,
    Strike::Stop,
];
/// The timeouts of a server are longer than those of the faster simulator, so faults are rarer.
const SLOWING: u64 = 3;
/// By then, each node has reconnected, and nothing that a client has sent is still on its way.
const SETTLING: Micros = 2 * SECOND;

pub async fn strike_and_heal(run: &Run) {
    let cluster = &run.cluster;
    let rest = async |time: Micros| {
        cluster.sleep(time.min(run.healed_at.saturating_sub(cluster.now()))).await
    };
    let repeat = async |strike, every| loop {
        rest(fastrand::u64(..=2 * SLOWING * every)).await;
        if run.is_healed() {
            return;
        }
        let node = cluster.leader().filter(|_| fastrand::bool() || strike == Strike::Depose);
        let node = node.unwrap_or_else(|| fastrand::usize(..cluster.nodes.len()));
        cluster.tell(|| format!("{strike:?} strikes raft-{node}"));
        run.count(&format!("fault: {strike:?}"));
        strike_at(run, strike, node).await;
    };
    let strikes = run.swarm.strikes.iter();
    join(strikes.map(|(strike, every)| Box::pin(repeat(*strike, *every)) as Task<'_>).collect())
        .await;
    rest(Micros::MAX).await;
    cluster.sleep(SETTLING).await;
    cluster.await_leader().await;
    run.is_calm.set(true);
}

/// Ends when the fault has healed.
async fn strike_at(run: &Run, strike: Strike, node: usize) {
    let (cluster, length) = (&run.cluster, fastrand::u64(MS..=2 * run.swarm.down_max));
    let (machine, size) = (&cluster.nodes[node].machine, cluster.nodes.len());
    let disturbs = !matches!(strike, Strike::SlowDisk | Strike::ClockJumps);
    run.disturbances.set(run.disturbances.get() + u32::from(disturbs));
    match strike {
        Strike::Partition | Strike::Depose => {
            let others = (0..size).filter(|_| strike == Strike::Depose || fastrand::bool());
            let cuts: Vec<_> = others.map(|other| (node, other)).collect();
            cluster.tcp.borrow_mut().cuts.extend(&cuts);
            cluster.sleep(length).await;
            cluster.tcp.borrow_mut().cuts.retain(|it| !cuts.contains(it));
        }
        Strike::Reset => cluster.tcp.borrow_mut().reset_any(node),
        Strike::Pause => {
            cluster.nodes[node].paused_until.set(cluster.now() + length);
            cluster.sleep(length).await;
        }
        Strike::SlowDisk => {
            let slow =
                if fastrand::bool() { &cluster.nodes[..] } else { &cluster.nodes[node..=node] };
            let (usual, latency) = (machine.disk_latency.get(), fastrand::u64(10 * MS..30 * MS));
            slow.iter().for_each(|it| it.machine.disk_latency.set(latency));
            cluster.sleep(fastrand::u64(..6 * SECOND)).await;
            slow.iter().for_each(|it| it.machine.disk_latency.set(usual));
        }
        Strike::PowerCutOfSeveral => {
            let struck = (0..size).filter(|it| *it == node || fastrand::u8(..4) > 0);
            join(
                struck
                    .map(|it| Box::pin(strike_at(run, Strike::PowerCut, it)) as Task<'_>)
                    .collect(),
            )
            .await;
        }
        Strike::DiskFull => {
            machine.disk.borrow().set_full(true);
            cluster.sleep(length).await;
            machine.disk.borrow().set_full(false);
        }
        Strike::ClockJumps => machine.wall_offset_ms.set(fastrand::i64(-5000..5000)),
        Strike::Transfer => {
            // A transfer may fail in any way while other faults strike.
            run.connect().await.try_ask(&format!("RAFT TRANSFER raft-{node}")).await.ok();
        }
        _ if cluster.is_running(node) && run.restarting.borrow_mut().insert(node) => {
            end_process(run, strike, node).await;
            cluster.sleep(length / 2).await;
            // A process may refuse to start on a full disk.
            machine.disk.borrow().set_full(false);
            cluster.start_node(node);
            run.restarting.borrow_mut().remove(&node);
        }
        _ => {}
    }
    if disturbs {
        run.disturbances.set(run.disturbances.get() - 1);
        run.recovered_at.set(cluster.now() + SECOND);
    }
}

async fn end_process(run: &Run, strike: Strike, node: usize) {
    let cluster = &run.cluster;
    let failure = match strike {
        Strike::Kill => return cluster.kill(node),
        Strike::PowerCut => return cluster.cut_power(node),
        Strike::Stop => {
            cluster.ask_to_stop(node);
            return cluster
                .await_condition("a node to stop", async || !cluster.is_running(node))
                .await;
        }
        Strike::CrashAtDisk => Failure::Crash,
        _ => [Failure::Write, Failure::Sync][fastrand::usize(..2)],
    };
    cluster.nodes[node].machine.disk.borrow().arm(failure, fastrand::u32(..4));
    cluster.await_condition("a crash", async || !cluster.is_running(node) || run.is_healed()).await;
    if fastrand::bool() { cluster.cut_power(node) } else { cluster.kill(node) }
}
