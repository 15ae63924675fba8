//! Planned work on a running cluster: its level is raised, and members come and go. Also the loss of a
//! disk, which is a change of members too.

use super::Run;
use super::cluster::join;
use super::excuses::Event;
use super::logins::PASSWORD;
use crate::world::{MS, Micros, SECOND};
use raftkv_kv::{FeatureLevel, NEWEST_LEVEL};
use raftkv_wal::{Disk, LEAVE_FILE};

/// Repeats a command until it is acknowledged. Each failure needs an excuse.
pub async fn insist(run: &Run, line: &str) -> String {
    loop {
        let mut client = run.connect().await;
        client.timeout = 2 * SECOND;
        if let Some(reply) = client.attempt(line).await {
            return reply;
        }
    }
}

/// Sends a command of `RAFT` once. A cluster may decline it, as while a member is away.
pub async fn propose(run: &Run, line: &str) {
    let mut client = run.connect().await;
    client.needs_excuses = false;
    client.try_ask(line).await.ok();
}

/// Waits until each node that runs has applied what is committed now.
pub async fn await_applied(run: &Run) {
    let cluster = &run.cluster;
    let committed = cluster.journal.borrow().state.applied();
    for node in 0..cluster.nodes.len() {
        let has_applied =
            async || cluster.inspect(node, |it| it.machine().applied() >= committed) != Some(false);
        cluster.await_condition("a node to apply the log", has_applied).await;
    }
}

pub async fn set_level(run: &Run, level: FeatureLevel) {
    while run.cluster.journal.borrow().state.level() != level {
        propose(run, &format!("RAFT LEVEL {level}")).await;
    }
    await_applied(run).await;
}

pub async fn raise_level(run: &Run) {
    if run.plan.first_level < NEWEST_LEVEL {
        run.rest_until_midway().await;
        set_level(run, NEWEST_LEVEL).await;
        run.count("the level is raised");
    }
}

/// Whether the node runs, knows a leader, and has applied an entry of its term as a voter.
pub fn is_voting(run: &Run, node: usize) -> bool {
    let is_voting = run.cluster.inspect(node, |it| {
        let (raft, state) = (it.raft(), it.machine());
        raft.leader().is_some()
            && raft.log().term_at(state.applied()) == Some(raft.term())
            && state.membership().is_voter(raft.id())
    });
    is_voting == Some(true)
}

/// The node starts again with an empty disk. Only one disk is missing at a time, and a majority stays.
pub async fn lose_disk(run: &Run, node: usize, downtime: Micros) {
    let cluster = &run.cluster;
    if cluster.initial_members < 3
        || run.restarting.borrow().contains(&node)
        || !cluster.is_running(node)
        || run.is_changing_members.replace(true)
    {
        return;
    }
    let _fault = cluster.begin_event(Event::Fault(node));
    run.restarting.borrow_mut().insert(node);
    cluster.kill(node);
    cluster.sleep(downtime).await;
    cluster.nodes[node].machine.replace_disk();
    // A member with `--requirepass` demands the password of a new disk (docs/guides/users.md). The spare
    // machine may have brought that flag into a cluster that had none.
    let has_flag =
        |it: usize| cluster.nodes[it].flags.borrow().iter().any(|it| it == "--requirepass");
    if !has_flag(node) && (0..run.members.get()).any(has_flag) {
        cluster.nodes[node]
            .flags
            .borrow_mut()
            .extend(["--requirepass", PASSWORD].map(String::from));
    }
    cluster.start_node(node);
    run.restarting.borrow_mut().remove(&node);
    cluster.await_condition("a node with a new disk to vote", async || is_voting(run, node)).await;
    run.is_changing_members.set(false);
    run.count("a lost disk is replaced");
}

/// The spare machine joins, serves clients, perhaps leads, and leaves.
pub async fn change_members(run: &Run) {
    let (cluster, spare) = (&run.cluster, run.cluster.initial_members);
    while run.plan.changes_members && !run.is_healed() {
        run.rest(fastrand::u64(..2 * SECOND)).await;
        if run.is_changing_members.replace(true) {
            continue;
        }
        if run.members.get() > spare {
            remove(run, spare).await;
            run.count("a member leaves");
        } else {
            cluster.nodes[spare].machine.replace_disk();
            cluster.start_node(spare);
            cluster.await_condition("a new node to vote", async || is_voting(run, spare)).await;
            run.members.set(spare + 1);
            if fastrand::bool() {
                propose(run, &format!("RAFT TRANSFER raft-{spare}")).await;
            }
            run.count("a member joins");
        }
        run.is_changing_members.set(false);
    }
}

/// Whether nodes run, but no majority without the stopped voters can elect one (`raft/stretch.rs`).
fn is_nobody_sure(run: &Run) -> bool {
    let is_sure = |node| run.cluster.inspect(node, |it| it.raft().is_sure());
    let running: Vec<bool> = (0..run.members.get()).filter_map(is_sure).collect();
    !running.is_empty() && !running.contains(&true) && run.cluster.leader().is_none()
}

/// The node stops with the file `leave`, or `RAFT REMOVE` comes after or before its stop.
async fn remove(run: &Run, node: usize) {
    let cluster = &run.cluster;
    let may_stop = async || !run.is_stopping.get() && run.restarting.borrow_mut().insert(node);
    cluster.await_condition("a restart", may_stop).await;
    run.is_stopping.set(true);
    let _stop = cluster.begin_event(Event::PlannedStop(node));
    run.members.set(node);
    let mut disk = cluster.nodes[node].machine.disk.borrow().clone();
    let leaves = fastrand::bool() && disk.create(LEAVE_FILE, 0).is_ok();
    if leaves || fastrand::bool() {
        cluster.stop(node).await;
    }
    let _removed = cluster.is_running(node).then(|| cluster.begin_event(Event::Removed(node)));
    let is_member = || cluster.journal.borrow().state.membership().numbered(node as u64).is_some();
    let propose_removal = async {
        while is_member() {
            propose(run, &format!("RAFT REMOVE raft-{node}")).await;
        }
    };
    // If all voters have ended under `everysec`, the manual says to bring all of them back.
    let start_if_awaited = async {
        while is_member() {
            if !cluster.is_running(node) && is_nobody_sure(run) {
                cluster.nodes[node].machine.disk.borrow().set_full(false);
                cluster.start_node(node);
                run.count("a stopped voter is needed again");
            }
            cluster.sleep(10 * MS).await;
        }
    };
    join(vec![Box::pin(propose_removal), Box::pin(start_if_awaited)]).await;
    cluster.sleep(fastrand::u64(..200 * MS)).await;
    cluster.stop(node).await;
    run.is_stopping.set(false);
    run.restarting.borrow_mut().remove(&node);
}

#[test]
fn a_voter_that_is_to_be_removed_returns_after_all_voters_have_ended() {
    let mut runs = (1..).map(|seed| Run::draw(seed, false));
    let run = &runs.find(|it| it.plan.holds_everywhere() && it.members.get() == 3).unwrap();
    let (cluster, spare) = (&run.cluster, 3);
    cluster.run(async {
        set_level(run, NEWEST_LEVEL).await;
        cluster.start_node(spare);
        cluster.await_condition("a new node to vote", async || is_voting(run, spare)).await;
        let have_unsynced = async || {
            insist(run, "SET a 1").await;
            cluster.nodes.iter().all(|it| it.has_unsynced.get())
        };
        cluster.await_condition("unsynced writes at all voters", have_unsynced).await;
        (0..=spare).for_each(|node| cluster.kill(node));
        (0..spare).for_each(|node| cluster.start_node(node));
        remove(run, spare).await;
    });
    assert!(run.counts.borrow().contains_key("a stopped voter is needed again"));
}
