//! Real processes join, leave, lose their disks and hand over.

use crate::support::load::{await_progress, check_told, with_writers};
use crate::support::processes::forger::{Forger, stranger};
use crate::support::processes::{Cluster, Info, PATIENCE, QUICK, STEADY, await_condition, run};
use raftkv_kv::MemberRequest;
use raftkv_node::{NodeMessage, Standing};
use raftkv_protocol::binary::frame::{self, FrameStep};
use raftkv_protocol::binary::hello::{HELLO_BYTES_MAX, Hello, Speaker};
use raftkv_raft::Message;
use std::fs;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::process::Command;
use std::time::{Duration, Instant};

const ALL: [usize; 3] = [0, 1, 2];

fn field(cluster: &Cluster, node: usize, name: &str) -> String {
    let info = cluster.info(node).unwrap_or_default();
    info.get(name).cloned().unwrap_or_default()
}

fn await_field(cluster: &Cluster, node: usize, name: &str, part: &str) {
    await_condition(&format!("{name} of raft-{node} to say {part:?}"), || {
        field(cluster, node, name).contains(part)
    });
}

fn info(cluster: &Cluster, node: usize) -> Info {
    cluster.info(node).expect("it answers")
}

/// Runs `cltraft` with the addresses of all nodes.
fn cltraft(cluster: &Cluster, words: &[&str]) -> (Option<i32>, String, String) {
    let servers: Vec<String> = (0..cluster.size()).map(|node| cluster.address(node)).collect();
    let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
    run(command.env_clear().args(["--servers", &servers.join(","), "--timeout", "20s"]).args(words))
}

fn recover(cluster: &Cluster, node: usize, words: &[&str]) -> (Option<i32>, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_srvraft"));
    command.env_clear().arg("recover").arg(format!("raft-{node}"));
    run(command.arg("--data-dir").arg(cluster.data_dir(node)).args(words))
}

fn remove(cluster: &Cluster, node: usize) {
    let request = MemberRequest::Remove { name: format!("raft-{node}") };
    cluster.client().member(request).expect("it is a member");
}

// Restarts and lost disks under load.

/// Promise: A rolling restart loses and doubles nothing.
#[test]
fn a_rolling_restart_of_all_nodes_under_load_loses_and_doubles_nothing() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.await_leader();
    let told = with_writers(&mut cluster, |cluster| {
        for node in ALL {
            let leader = cluster.await_leader();
            await_progress(cluster, leader);
            assert_eq!(cluster.terminate(node).code(), Some(0));
            let leader = cluster.await_leader();
            await_progress(cluster, leader);
            cluster.start_node(node);
            cluster.await_voters(&ALL);
        }
    });
    check_told(&cluster, &told);
    cluster.await_same_applied();
}

/// Promise: A node that lost its disk rejoins by itself.
#[test]
fn nodes_that_lose_their_disks_under_load_join_again_by_themselves() {
    let mut cluster = Cluster::start(3, &[]);
    let leader = cluster.await_leader();
    let told = with_writers(&mut cluster, |cluster| {
        // First a follower's disk, then the leader's.
        for node in [(leader + 1) % 3, cluster.await_leader()] {
            let before = field(cluster, node, "incarnation");
            let successor = cluster.await_leader();
            await_progress(cluster, successor);
            cluster.kill(node);
            cluster.wipe(node);
            cluster.start_node(node);
            let leader = cluster.await_voters(&ALL);
            assert_ne!(field(cluster, node, "incarnation"), before, "it is another node");
            await_progress(cluster, leader);
        }
    });
    check_told(&cluster, &told);
    cluster.await_same_applied();
}

/// Promise: A cluster grows and shrinks under load.
#[test]
fn a_cluster_grows_to_five_and_shrinks_to_three_under_load() {
    let mut cluster = Cluster::with_joiners(5, 3, &[]);
    ALL.iter().for_each(|node| cluster.start_node(*node));
    cluster.await_voters(&ALL);
    let told = with_writers(&mut cluster, |cluster| {
        cluster.start_node(3);
        cluster.start_node(4);
        let leader = cluster.await_voters(&[0, 1, 2, 3, 4]);
        await_progress(cluster, leader);
        for node in [3, 4] {
            remove(cluster, node);
            await_field(cluster, node, "raft_role", "removed");
        }
        let leader = cluster.await_voters(&ALL);
        await_progress(cluster, leader);
    });
    for node in [3, 4] {
        assert_eq!(cluster.terminate(node).code(), Some(0));
    }
    check_told(&cluster, &told);
    cluster.await_same_applied();
}

// Founding.

/// Promise: Nodes bootstrap in any order, and only if all are empty.
#[test]
fn a_cluster_is_founded_in_whatever_order_and_however_late_its_nodes_start() {
    for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
        let mut cluster = Cluster::stopped(3, &[]);
        for (at, node) in order.into_iter().enumerate() {
            cluster.start_node(node);
            // The running nodes name the missing ones, and no others.
            for (missing, there) in order[at + 1..]
                .iter()
                .flat_map(|missing| order[..=at].iter().map(move |there| (missing, there)))
            {
                await_field(
                    &cluster,
                    *there,
                    "raft_waits_for",
                    &format!("raft-{missing} (not con"),
                );
                assert_eq!(field(&cluster, *there, "raft_role"), "waiting");
            }
        }
        cluster.await_voters(&ALL);
        assert_eq!(field(&cluster, 0, "raft_waits_for"), "");
        cluster.client().put(b"a", b"1").expect("it is written");
    }
}

/// Promise: Nodes bootstrap in any order, and only if all are empty.
#[test]
fn two_wiped_disks_of_three_never_found_a_cluster_and_all_say_what_they_wait_for() {
    let mut cluster = Cluster::start(3, &["--heartbeat", "10ms", "--election", "100ms"]);
    cluster.await_leader();
    cluster.client().put(b"colour", b"blue").expect("it is written");
    let founded = field(&cluster, 2, "raft_cluster_id");
    cluster.await_same_applied();
    ALL.iter().for_each(|node| cluster.kill(*node));
    // One of them would found a new cluster.
    let kept = [cluster.wipe(0), cluster.wipe(1)];
    ALL.iter().for_each(|node| cluster.start_node(*node));

    let folder = cluster.data_dir(2);
    let words = ["srvraft recover raft-2 --data-dir", folder.to_str().expect("it is text")];
    let advice = words.join(" ") + " --accept-loss-of raft-0,raft-1";
    await_field(&cluster, 2, "raft_waits_for", &advice);
    cluster.await_log(2, &advice);
    // raft-2 logs this after ten elections.
    cluster.await_log(2, "raft-2 has had no leader for");
    for node in [0, 1] {
        assert_eq!(field(&cluster, node, "raft_role"), "waiting");
        let what = field(&cluster, node, "raft_waits_for");
        assert!(what.contains("to be taken in by the leader of the cluster"), "{what}");
    }
    let (status, _, errors) = cltraft(&cluster, &["status"]);
    assert_eq!(status, Some(1));
    assert!(errors.contains("no majority: 1 of 3 voters answered"), "{errors}");
    assert!(errors.contains(&advice) && errors.contains("it waits to be taken in"), "{errors}");

    recover_and_refuse_old_folders(&mut cluster, &founded, &kept[1]);
}

/// The founder relies on it.
/// Promise: Nodes bootstrap in any order, and only if all are empty.
#[test]
fn a_node_with_data_says_so_in_its_first_hello() {
    let mut cluster = Cluster::start(3, &[]);
    cluster.await_leader();
    cluster.client().put(b"a", b"1").expect("it is written");
    cluster.await_same_applied();
    ALL.iter().for_each(|node| cluster.kill(*node));
    let listener = TcpListener::bind(cluster.address(0)).expect("the port is free again");
    cluster.start_node(2);
    let (mut stream, _) = listener.accept().expect("it dials those with lower numbers");
    let mut bytes = Vec::new();
    let hello = loop {
        let mut more = [0; 1024];
        let count = stream.read(&mut more).expect("it speaks first");
        assert!(count > 0, "it says something");
        bytes.extend_from_slice(&more[..count]);
        let Some(frames) = bytes.get(frame::MAGIC.len()..) else { continue };
        if let Ok(FrameStep::Frame { payload, .. }) = frame::next_frame(frames, HELLO_BYTES_MAX) {
            break Hello::decode(payload).expect("a hello");
        }
    };
    let founded = field(&cluster, 2, "raft_cluster_id");
    let Speaker::Peer { standing: Standing::Member { cluster_id }, .. } = hello.speaker else {
        panic!("{hello:?}");
    };
    assert_eq!(format!("{cluster_id:016x}"), founded);
}

/// The nodes are removed, wiped and started in turn. In the end raft-2 has the only copy of the data,
/// and every initial member has said at some time that it is empty.
/// Promise: No second cluster bootstraps beside existing data.
#[test]
fn removed_and_wiped_nodes_found_no_cluster_beside_the_last_member() {
    let mut cluster = Cluster::start(3, &["--auto-members", "off"]);
    cluster.await_leader();
    let founded = field(&cluster, 1, "raft_cluster_id");
    for node in [0, 2] {
        remove_and_wipe(&mut cluster, node);
    }
    cluster.await_log(0, "raft-2 is connected");
    take_in(&cluster, 2);
    cluster.client().put(b"precious", b"1").expect("it is written");
    remove_and_wipe(&mut cluster, 1);
    for node in [0, 1] {
        take_in(&cluster, node);
    }
    cluster.await_voters(&ALL);
    cluster.await_same_applied();
    for node in ALL {
        assert_eq!(field(&cluster, node, "raft_cluster_id"), founded);
    }
    assert_eq!(cluster.client().get(b"precious").expect("it is read").value, Some(b"1".to_vec()));
}

fn remove_and_wipe(cluster: &mut Cluster, node: usize) {
    // A new leader, or one that removes itself, may not be able to confirm the change.
    await_condition(&format!("the removal of raft-{node}"), || {
        let request = MemberRequest::Remove { name: format!("raft-{node}") };
        match cluster.client().member(request) {
            Ok(_) => true,
            Err(error) => error.to_string().contains("it is not a member"),
        }
    });
    cluster.kill(node);
    cluster.wipe(node);
    cluster.start_node(node);
}

/// Adds the node when the leader knows that it waits, and promotes it when it has caught up.
fn take_in(cluster: &Cluster, node: usize) {
    let name = || format!("raft-{node}");
    for request in [MemberRequest::Add { name: name() }, MemberRequest::Promote { name: name() }] {
        await_condition(&format!("{request:?}"), || {
            cluster.client().member(request.clone()).is_ok()
        });
    }
}

/// Somebody restores the volume of a member while the cluster runs.
/// Promise: A follower restored from an old copy is detected and reloaded.
#[test]
fn an_older_copy_of_a_followers_folder_is_noticed_and_replaced() {
    let mut cluster = Cluster::start(3, &[]);
    let follower = (cluster.await_leader() + 1) % 3;
    cluster.client().put(b"a", b"1").expect("it is written");
    cluster.await_same_applied();
    cluster.kill(follower);
    let folder = cluster.data_dir(follower);
    let copy = folder.with_extension("copy");
    copy_folder(&folder, &copy);
    cluster.start_node(follower);
    let mut client = cluster.client();
    (0..50).for_each(|at| drop(client.put(b"a", format!("{at}").as_bytes()).expect("written")));
    cluster.await_same_applied();
    cluster.kill(follower);
    cluster.wipe(follower);
    fs::rename(&copy, &folder).expect("its place is free");
    cluster.start_node(follower);
    cluster.await_log(follower, "was an older copy put into its data directory?");
    cluster.await_log(follower, "has fetched what its disk had lost, and votes again");
    cluster.await_same_applied();
    let leader = cluster.await_leader();
    assert!(cluster.log(leader).contains("lacks what it has acknowledged up to index"));
}

fn copy_folder(from: &std::path::Path, to: &std::path::Path) {
    fs::create_dir(to).expect("a new folder");
    for file in fs::read_dir(from).expect("it is there") {
        let file = file.expect("it can be read");
        fs::copy(file.path(), to.join(file.file_name())).expect("there is room");
    }
}

/// Promise: A lost cluster's sessions and indexes are never valid in its successor.
#[test]
fn a_text_client_can_ask_for_the_cluster_that_it_knows() {
    let cluster = Cluster::start(1, &[]);
    cluster.await_leader();
    let id = field(&cluster, 0, "raft_cluster_id");
    let say = |text: &str| {
        let mut stream = cluster.connect(0);
        stream.write_all(text.as_bytes()).expect("it is sent");
        let mut said = String::new();
        stream.read_to_string(&mut said).expect("it closes");
        said
    };
    assert_eq!(say("RAFT CLUSTER\nQUIT\n"), format!("$16\r\n{id}\r\n+OK\r\n"));
    assert_eq!(say(&format!("RAFT CLUSTER {id}\nSET a 1\nQUIT\n")), "+OK\r\n+OK\r\n+OK\r\n");
    let refused = say("RAFT CLUSTER c1\nSET a 2\nQUIT\n");
    assert!(refused.starts_with("-WRONGCLUSTER this cluster was founded as"), "{refused}");
    assert_eq!(refused.lines().count(), 1, "nothing after it is carried out: {refused}");
    assert_eq!(cluster.client().get(b"a").expect("it is read").value, Some(b"1".to_vec()));
}

/// The message has 26 bytes, and its sender is no member.
/// Promise: Nodes from outside the cluster take no part in consensus.
#[test]
fn a_stranger_with_the_last_possible_term_does_not_depose_the_leader() {
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_leader();
    let follower = (leader + 1) % 3;
    let info = cluster.info(follower).expect("it answers");
    let (mut stranger, _) = Forger::connect(&cluster, follower, stranger(7, Standing::Empty));
    let (term, by_leader) = (i64::MAX as u64, true);
    let vote = Message::RequestVote { term, last_log_index: 9, last_log_term: term, by_leader };
    stranger.send(&[NodeMessage::Raft(vote)]);
    stranger.await_end();
    let now = cluster.info(follower).expect("it answers");
    assert_eq!(
        (&now["raft_term"], &now["raft_leader"]),
        (&info["raft_term"], &info["raft_leader"])
    );
    assert!(cluster.log(follower).contains("from a node that is no member"));
    cluster.client().put(b"a", b"1").expect("it is written");
}

/// The only node with data becomes the new cluster.
fn recover_and_refuse_old_folders(cluster: &mut Cluster, founded: &str, kept: &std::path::Path) {
    cluster.kill(2);
    let (status, _, errors) = recover(cluster, 2, &[]);
    assert_eq!(status, Some(1), "nobody has accepted the loss");
    assert!(errors.contains("add --accept-loss-of raft-0,raft-1"), "{errors}");
    let (status, said, errors) = recover(cluster, 2, &["--accept-loss-of", "raft-0,raft-1"]);
    assert_eq!(status, Some(0), "{errors}");
    assert!(
        said.contains(&format!("before:  cluster {founded} of raft-0, raft-1, raft-2")),
        "{said}"
    );
    cluster.start_node(2);
    cluster.await_voters(&ALL);
    assert_ne!(field(cluster, 2, "raft_cluster_id"), founded);
    let value = cluster.client().get(b"colour").expect("it is read").value;
    assert_eq!(value.as_deref(), Some(&b"blue"[..]), "what the folder held is there");

    cluster.kill(1);
    cluster.wipe(1);
    fs::rename(kept, cluster.data_dir(1)).expect("the old disk is found again");
    cluster.start_node(1);
    let reason = format!("raft-1 holds data of the cluster founded as {founded}");
    cluster.await_log(0, &reason);
    cluster.await_log(1, &reason);
    // Two nodes refuse each other, and each names the other.
    cluster
        .await_log(2, &format!("raft-1 of {founded}: each may have writes that the other lacks"));
    let (status, _, errors) = cltraft(cluster, &["status"]);
    assert_eq!(status, Some(1));
    assert!(errors.contains(&reason), "{errors}");
}

// Nodes that are refused.

/// Promise: Foreign directories and duplicate names are refused, with a reason.
#[test]
fn a_data_folder_of_a_cluster_founded_separately_is_refused_and_both_say_why() {
    let mut ours = Cluster::start(3, &[]);
    let mut others = Cluster::start(3, &[]);
    ours.await_voters(&ALL);
    others.await_voters(&ALL);
    let (founded, theirs) =
        (field(&ours, 0, "raft_cluster_id"), field(&others, 0, "raft_cluster_id"));
    ours.kill(2);
    ours.wipe(2);
    others.kill(2);
    fs::rename(others.data_dir(2), ours.data_dir(2)).expect("a mistake with the disks");
    ours.start_node(2);
    let reason = format!("raft-2 holds data of the cluster founded as {theirs}");
    ours.await_log(2, &reason);
    ours.await_log(0, &reason);
    await_field(&ours, 0, "peer_raft-2", &reason);
    assert!(
        ours.log(0).contains(&format!("of {founded}: each may have writes")),
        "{}",
        ours.log(0)
    );
    // By the time of this warning, both nodes have dialled each other several times.
    ours.await_log(2, "majority lost");
    for node in [0, 2] {
        let log = ours.log(node);
        let lines = log.lines().filter_map(|line| line.split_once("::handshake] "));
        let mut refusals: Vec<&str> = lines.map(|(_, refusal)| refusal).collect();
        assert!(refusals.iter().any(|refusal| refusal.contains(&reason)), "{log}");
        refusals.sort_unstable();
        let is_repeated = refusals.windows(2).any(|pair| pair[0] == pair[1]);
        assert!(!is_repeated, "once per reason, however often it tries: {log}");
    }
    ours.client().put(b"a", b"1").expect("the others go on");
    let fields = info(&ours, 0);
    assert!(fields["member_raft-2"].starts_with("role=voter,"), "nobody took its place");
}

/// Starts the fourth node with its own folder, and with the name of the third.
fn start_twin(cluster: &mut Cluster) {
    let mut command = cluster.command(2);
    let address = cluster.address(3);
    command.args(["--listen", &address, "--advertise", &address]);
    command.arg("--data-dir").arg(cluster.data_dir(3));
    cluster.start_command(3, command);
}

/// The second process connects first. The others must not take it for a replacement after a lost disk.
/// Promise: A restarted member displaces a duplicate of its name.
#[test]
fn a_restarted_member_comes_before_a_second_process_of_its_name() {
    // With this timeout, the member does not count as lost.
    let mut cluster = Cluster::with_joiners(4, 3, &["--election", "2s"]);
    ALL.iter().for_each(|node| cluster.start_node(*node));
    cluster.await_voters(&ALL);
    let before = info(&cluster, 0)["member_raft-2"].clone();
    start_twin(&mut cluster);
    let reason = "another process runs under the name raft-2, with another data directory";
    cluster.await_log(3, reason);
    cluster.kill(2);
    for node in [0, 1] {
        await_condition("the second one to be connected", || {
            field(&cluster, node, "peer_raft-2") == "connected"
        });
    }
    cluster.start_node(2);
    cluster.await_voters(&ALL);
    for peer in ["peer_raft-0", "peer_raft-1"] {
        await_condition("the first one to be connected", || {
            field(&cluster, 2, peer) == "connected"
        });
    }
    assert_eq!(info(&cluster, 0)["member_raft-2"], before);
    assert!(!cluster.log(2).contains(reason), "it was never refused: {}", cluster.log(2));
    assert_eq!(field(&cluster, 3, "raft_role"), "waiting");
}

/// Promise: Foreign directories and duplicate names are refused, with a reason.
/// Promise: A restarted member displaces a duplicate of its name.
#[test]
fn a_second_process_under_the_name_of_a_member_is_refused_and_the_first_stays() {
    let mut cluster = Cluster::with_joiners(4, 3, &[]);
    ALL.iter().for_each(|node| cluster.start_node(*node));
    cluster.await_voters(&ALL);
    let before = info(&cluster, 0)["member_raft-2"].clone();
    start_twin(&mut cluster);
    let reason = "another process runs under the name raft-2, with another data directory";
    cluster.await_log(3, reason);
    cluster.await_log(0, reason);
    // The second process repeats its attempts for longer than a member may be silent.
    let told = cluster.info(0).and_then(|info| info.get("refused_0").cloned());
    assert!(told.is_some_and(|told| told.contains(reason)), "the status says so too");
    let began = Instant::now();
    await_condition("the second one to have tried for a while", || {
        assert_eq!(info(&cluster, 0)["member_raft-2"], before, "the first one keeps its place");
        // This holds even if the first process has nothing to say.
        for peer in ["peer_raft-0", "peer_raft-1"] {
            assert_ne!(field(&cluster, 3, peer), "connected", "{peer}");
        }
        began.elapsed() > Duration::from_secs(3)
    });
    assert_eq!(field(&cluster, 2, "peer_raft-0"), "connected");
    assert_eq!(field(&cluster, 3, "raft_role"), "waiting");
}

/// Any cluster of its name accepts a node with an empty folder. The node must end up in only one.
/// Promise: Foreign directories and duplicate names are refused, with a reason.
#[test]
fn a_node_that_meets_two_clusters_belongs_to_the_one_that_admits_it() {
    let mut cluster = Cluster::with_joiners(5, 4, &[]);
    let peers = |cluster: &Cluster, nodes: &[usize]| {
        let peer = |node: &usize| format!("raft-{node}={}", cluster.address(*node));
        nodes.iter().map(peer).collect::<Vec<_>>().join(",")
    };
    let mut command = cluster.command(0);
    command.args(["--peers", &peers(&cluster, &[0]), "--auto-members", "off"]);
    cluster.start_command(0, command);
    for node in [1, 2, 3] {
        let mut command = cluster.command(node);
        command.args(["--peers", &peers(&cluster, &[1, 2, 3])]);
        cluster.start_command(node, command);
    }
    cluster.await_voters(&[0]);
    cluster.await_voters(&[1, 2, 3]);
    // The node dials the members of both clusters.
    cluster.start_node(4);
    cluster.await_voters(&[1, 2, 3, 4]);
    // Either side may notice first.
    cluster.await_log(4, "raft-0 is disconnected: ");
    cluster.await_log(4, "raft-0: it refuses this node: Cluster: raft-4 holds data of the cluster");
    await_condition("the other cluster to count on it no more", || {
        cluster.info(0).is_some_and(|info| !info.contains_key("applicant_raft-4"))
    });
}

/// It has been there for longer than any other node needs to become a voter. Its reads see the newest
/// write.
#[test]
fn a_node_that_stays_a_learner_reads_and_votes_only_when_somebody_promotes_it() {
    let mut cluster = Cluster::with_joiners(5, 3, &QUICK);
    ALL.iter().for_each(|node| cluster.start_node(*node));
    cluster.await_voters(&ALL);
    let mut command = cluster.command(3);
    command.args(["--learner", "on"]);
    cluster.start_command(3, command);
    await_field(&cluster, 3, "raft_role", "learner");
    cluster.start_node(4);
    await_condition("the other one to vote", || {
        field(&cluster, 0, "member_raft-4").starts_with("role=voter,")
    });
    for number in 0..50 {
        assert_eq!(cluster.nc(0, &format!("SET a {number}\n")), "+OK\r\n");
        let value = number.to_string();
        let expected = format!("${}\r\n{value}\r\n", value.len());
        assert_eq!(cluster.nc(3, "GET a\n"), expected);
    }
    assert_eq!(field(&cluster, 3, "raft_role"), "learner");
    assert_eq!(cltraft(&cluster, &["member", "promote", "raft-3"]).0, Some(0));
    cluster.await_voters(&[0, 1, 2, 3, 4]);
    let mut command = cluster.command(0);
    command.args(["--learner", "on"]);
    let (status, _, error) = run(&mut command);
    assert_eq!(status, Some(2));
    assert!(error.contains("raft-0 is one of the nodes that found the cluster"), "{error}");
}

// Members that leave.

/// Promise: A removed node, even the leader, disturbs nobody.
#[test]
fn a_removed_node_that_did_not_hear_of_it_is_told_and_disturbs_nobody() {
    let mut cluster = Cluster::with_joiners(4, 3, &STEADY);
    (0..4).for_each(|node| cluster.start_node(node));
    cluster.await_voters(&[0, 1, 2, 3]);
    cluster.kill(3);
    remove(&cluster, 3);
    let leader = cluster.await_voters(&ALL);
    let term = field(&cluster, leader, "raft_term");
    cluster.start_node(3);
    cluster.await_log(3, "raft-3 was removed from the cluster");
    await_field(&cluster, 3, "raft_role", "removed");
    let refused = cluster.client_of(3, Duration::from_millis(300)).put(b"a", b"1");
    let refused = refused.expect_err("it is no member").to_string();
    assert!(refused.starts_with("not done"), "{refused}");
    let (status, table, notes) = cltraft(&cluster, &["status"]);
    assert_eq!(status, Some(0), "the cluster is healthy: {notes}");
    assert!(table.contains("removed"), "{table}");
    assert!(notes.contains("note: raft-3 was removed from the cluster"), "{notes}");
    assert_eq!(cluster.terminate(3).code(), Some(0));
    assert_eq!(cluster.await_leader(), leader, "the leader stays");
    assert_eq!(field(&cluster, leader, "raft_term"), term, "nobody had to campaign");
    cluster.wipe(3);
    cluster.start_node(3);
    cluster.await_voters(&[0, 1, 2, 3]);
}

/// Promise: A removed node, even the leader, disturbs nobody.
#[test]
fn a_leader_removes_itself_and_the_others_continue() {
    let cluster = Cluster::start(3, &[]);
    let leader = cluster.await_voters(&ALL);
    let (status, said, errors) =
        cltraft(&cluster, &["member", "remove", &format!("raft-{leader}")]);
    assert_eq!(status, Some(0), "{errors}");
    assert!(said.starts_with(&format!("raft-{leader} is removed, since index ")), "{said}");
    await_field(&cluster, leader, "raft_role", "removed");
    let left: Vec<usize> = ALL.into_iter().filter(|node| *node != leader).collect();
    cluster.await_voters(&left);
    cluster.client().put(b"a", b"1").expect("two of two");
}

#[test]
fn without_auto_members_the_operator_adds_a_node() {
    let mut cluster = Cluster::with_joiners(4, 3, &["--auto-members", "off"]);
    ALL.iter().for_each(|node| cluster.start_node(*node));
    cluster.await_voters(&ALL);
    let (status, _, errors) = cltraft(&cluster, &["member", "add", "raft-3"]);
    assert_eq!(status, Some(3));
    assert!(errors.contains("raft-3 does not wait to join: start it first"), "{errors}");
    cluster.start_node(3);
    await_condition("the leader to list the node that waits", || {
        let (_, list, _) = cltraft(&cluster, &["member", "list"]);
        list.lines().any(|line| line.starts_with("raft-3  3       waiting"))
    });
    let (status, said, errors) = cltraft(&cluster, &["member", "add", "raft-3"]);
    assert_eq!(status, Some(0), "{errors}");
    assert!(said.starts_with("raft-3 is a learner, since index "), "{said}");
    await_field(&cluster, 3, "raft_role", "learner");
    await_condition("the learner to have caught up", || {
        let (status, said, errors) = cltraft(&cluster, &["member", "promote", "raft-3"]);
        assert!(status == Some(0) || errors.contains("it has not caught up"), "{errors}");
        status == Some(0) && said.starts_with("raft-3 is a voter, since index ")
    });
    cluster.await_voters(&[0, 1, 2, 3]);
    let (status, _, errors) = cltraft(&cluster, &["member", "promote", "raft-3"]);
    assert_eq!(status, Some(3));
    assert!(errors.contains("it is a voter already; nothing was done"), "{errors}");
}

// Handing over.

/// Promise: Stopping a leader, or `transfer`, moves leadership without an election timeout.
#[test]
fn leadership_goes_to_the_node_that_is_named() {
    let mut cluster = Cluster::start(3, &STEADY);
    let mut leader = cluster.await_leader();
    for _ in 0..4 {
        let to = format!("raft-{}", (leader + 1) % 3);
        let (status, said, errors) = cltraft(&cluster, &["transfer", &to]);
        assert_eq!((status, said), (Some(0), format!("{to} leads\n")), "{errors}");
        leader = cluster.await_leader();
        assert_eq!(format!("raft-{leader}"), to);
    }
    let (status, said, _) = cltraft(&cluster, &["transfer"]);
    let successor = cluster.await_leader();
    assert_eq!((status, said), (Some(0), format!("raft-{successor} leads\n")));
    assert_ne!(successor, leader);
    let (_, list, _) = cltraft(&cluster, &["member", "list"]);
    let leads: Vec<&str> = list.lines().filter(|line| line.ends_with("yes")).collect();
    assert!(leads.len() == 1 && leads[0].starts_with(&format!("raft-{successor} ")), "{list}");

    let gone = (successor + 1) % 3;
    cluster.kill(gone);
    let term = field(&cluster, successor, "raft_term");
    await_condition("the leader to miss it", || {
        let (status, _, errors) = cltraft(&cluster, &["transfer", &format!("raft-{gone}")]);
        let is_missed = errors.contains("no voter that could take over was heard from lately");
        // The node retries until then. If it misses the end, the client may not hear of the outcome.
        assert!(!is_missed || status == Some(3), "{status:?} {errors}");
        is_missed
    });
    let (status, _, errors) = cltraft(&cluster, &["transfer", "raft-9"]);
    assert_eq!(status, Some(3));
    assert!(errors.contains("raft-9 is not a member; nothing was done"), "{errors}");
    assert_eq!(cluster.await_leader(), successor);
    assert_eq!(field(&cluster, successor, "raft_term"), term);
}

/// Promise: Stopping a leader, or `transfer`, moves leadership without an election timeout.
#[test]
fn a_leader_that_is_stopped_hands_over_within_a_term_and_without_a_timeout() {
    // No election timeout ends before that.
    let shortest_timeout = Duration::from_secs(5);
    let mut cluster = Cluster::start(3, &["--heartbeat", "50ms", "--election", "5s"]);
    let leader = cluster.await_leader();
    let mut client = cluster.client();
    client.put(b"a", b"1").expect("it is written");
    let term: u64 = field(&cluster, leader, "raft_term").parse().expect("a number");
    let asked = Instant::now();
    assert_eq!(cluster.terminate(leader).code(), Some(0));
    client.put(b"a", b"2").expect("the successor is there");
    assert!(asked.elapsed() < shortest_timeout, "took {:?}", asked.elapsed());
    let successor = cluster.await_leader();
    assert_eq!(field(&cluster, successor, "raft_term"), (term + 1).to_string());
    assert!(cluster.log(leader).contains("hands over and stops: SIGTERM"));
}

/// Promise: Stopping a leader, or `transfer`, moves leadership without an election timeout.
#[test]
fn a_second_signal_ends_a_leader_that_cannot_hand_over_at_once() {
    let mut cluster = Cluster::start(3, &["--heartbeat", "50ms", "--election", "10s"]);
    let leader = cluster.await_voters(&ALL);
    // A leader has no successor until a follower has answered it.
    assert_eq!(cluster.nc(leader, "SET k v\n"), "+OK\r\n");
    let others: Vec<usize> = ALL.into_iter().filter(|node| *node != leader).collect();
    others.iter().for_each(|node| cluster.pause(*node));
    cluster.ask_to_stop(leader);
    cluster.await_log(leader, "hands over and stops: SIGTERM");
    assert!(!cluster.log(leader).contains("ends: "), "it waits for its successor");
    let asked = Instant::now();
    assert_eq!(cluster.terminate(leader).code(), Some(0));
    // Without the second signal it would continue for at least the longest election timeout.
    assert!(asked.elapsed() < PATIENCE.min(Duration::from_secs(10)), "{:?}", asked.elapsed());
    others.iter().for_each(|node| cluster.resume(*node));
}
