//! Forged messages, one by one, to real processes. The forger knows what `INFO` publishes.

use crate::support::processes::forger::{Forger, member, standing_of_a_member, stranger};
use crate::support::processes::{Cluster, Info, STEADY};
use raftkv_kv::Machine;
use raftkv_node::{NodeMessage, Standing};
use raftkv_protocol::binary::hello::{HelloReply, RefusedCode};
use raftkv_raft::{
    AppendOutcome, Entry, Index, Member, Membership, Message, Payload, TERM_MAX, Term,
};

/// Where the log of a node ends.
#[derive(Clone, Copy)]
struct End {
    term: Term,
    index: Index,
    index_term: Term,
}

impl End {
    fn of(info: &Info) -> End {
        let number = |name: &str| info[name].parse().expect("a number");
        End {
            term: number("raft_term"),
            index: number("raft_last_log_index"),
            index_term: number("raft_last_log_term"),
        }
    }
}

/// Without voters, nobody could ever be elected again.
fn snapshot_without_voters(end: End) -> Message {
    let address = "127.0.0.1:1".to_string();
    let member = Member { name: "raft-9".into(), address, is_voter: false };
    let members = Membership { cluster_id: 7, members: [(9, member)].into(), ..Default::default() };
    let last_included_index = end.index + 100;
    let mut machine = Machine::default();
    machine.begin_cluster(last_included_index, members.into());
    machine.begin_snapshot();
    let (data, done) = machine.snapshot_piece(usize::MAX);
    let (term, last_included_term) = (end.term + 1, end.term + 1);
    let data = data.into();
    Message::InstallSnapshot {
        term,
        last_included_index,
        last_included_term,
        offset: 0,
        data,
        done,
    }
}

fn append(end: End, prev: (Index, Term), entry: Payload) -> Message {
    let term = end.term + 1;
    Message::AppendEntries {
        term,
        prev_log_index: prev.0,
        prev_log_term: prev.1,
        leader_commit: prev.0 + 1,
        round: 1,
        entries: vec![Entry { term, index: prev.0 + 1, payload: entry }],
    }
}

/// Each of them ended a node or a cluster once. With the line that the log has for it.
fn forged(end: End) -> Vec<(Message, &'static str)> {
    let outcome = AppendOutcome::Accepted { match_index: end.index };
    vec![
        (Message::AppendReply { term: TERM_MAX, round: 1, outcome }, "which no election leads to"),
        (
            append(end, (end.index, end.index_term), Payload::Command(b"?"[..].into())),
            "cannot be read",
        ),
        (append(end, (0, 0), Payload::Noop), "which is committed"),
        (snapshot_without_voters(end), "cannot be read (it names members"),
    ]
}

/// Nobody can tell the forger from the member, which is away: the cluster has no secret and no TLS.
/// Promise: No message crashes a node, or replaces what it knows as committed.
#[test]
fn no_message_in_the_name_of_a_member_ends_a_node_or_a_cluster() {
    let mut cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let (away, follower) = ((leader + 1) % 3, (leader + 2) % 3);
    cluster.client().put(b"colour", b"blue").expect("it is written");
    let speaker = member(&cluster, away, &cluster.info(away).expect("it answers"));
    cluster.kill(away);
    for number in 0..4 {
        for node in [leader, follower] {
            let end = End::of(&cluster.info(node).expect("it answers"));
            let (message, line) = forged(end).swap_remove(number);
            let (mut forger, reply) = Forger::connect(&cluster, node, speaker.clone());
            assert!(matches!(reply, HelloReply::Welcome(_)), "{reply:?}");
            forger.send(&[NodeMessage::Raft(message)]);
            cluster.await_log(node, line);
            forger.await_end();
        }
        cluster.client().put(b"a", b"1").expect("they still work");
    }
    for node in [leader, follower] {
        let info = cluster.info(node).expect("it answers");
        assert_eq!(info["rejected_peer_messages"], "4");
        cluster.kill(node);
    }
    (0..3).for_each(|node| cluster.start_node(node));
    cluster.await_voters(&[0, 1, 2]);
    let value = cluster.client().get(b"colour").expect("it is read").value;
    assert_eq!(value.as_deref(), Some(&b"blue"[..]));
}

/// The same, strangers that want to join, and a flood of hellos, while all members are there.
/// Promise: With a secret, only nodes that know it join; it changes online.
#[test]
fn a_cluster_with_a_secret_hears_nobody_who_does_not_know_it() {
    const STRANGERS: u64 = 1000;
    let secret = std::env::temp_dir().join(format!("raftkv-forged-{}", std::process::id()));
    std::fs::write(&secret, "a secret of the tests, and of nobody else").expect("it is written");
    let flag = secret.to_str().expect("its path is text");
    let cluster = Cluster::start(3, &[&STEADY[..], &["--cluster-secret-file", flag]].concat());
    let leader = cluster.await_voters(&[0, 1, 2]);
    let info = |node| cluster.info(node).expect("it answers");
    let what_matters = |node| {
        let mut info = info(node);
        info.retain(|name, _| name.starts_with("member_") || name.starts_with("peer_raft"));
        (info, cluster.info(node).expect("it answers")["raft_term"].clone())
    };
    let before: Vec<_> = (0..3).map(what_matters).collect();
    let refuse = |to, speaker| {
        let (forger, reply) = Forger::connect(&cluster, to, speaker);
        let HelloReply::Refused(refused) = reply else { panic!("{reply:?}") };
        assert_eq!(refused.code, RefusedCode::Secret, "{}", refused.reason);
        forger
    };
    for node in 0..3 {
        let speaker = member(&cluster, (node + 1) % 3, &info((node + 1) % 3));
        for (message, _) in forged(End::of(&info(node))) {
            let mut forger = refuse(node, speaker.clone());
            forger.send(&[NodeMessage::Raft(message)]);
            forger.await_end();
        }
    }
    let standing = standing_of_a_member(&info(leader));
    for number in 100..100 + STRANGERS {
        refuse(leader, stranger(number, if number % 2 == 0 { standing } else { Standing::Empty }));
    }
    assert_eq!((0..3).map(what_matters).collect::<Vec<_>>(), before, "nothing has changed");
    let log = cluster.log(leader);
    assert!(log.contains("demands the cluster's secret"), "{log}");
    let about = log.lines().filter(|line| line.contains("secret")).count();
    assert!(about < 20, "{about} lines for {STRANGERS} strangers");
    cluster.client().put(b"a", b"1").expect("it is written");
    drop(cluster);
    std::fs::remove_file(secret).expect("it was there");
}
