//! Whom a node takes in, and whom it refuses.

use super::payload_of;
use raftkv_kv::{FLOOR_LEVEL, NEWEST_LEVEL};
use raftkv_node::Standing;
use raftkv_protocol::binary::hello::{
    HELLO_BYTES_MAX, Hello, HelloReply, NAME_BYTES_MAX, Refused, RefusedCode, Speaker, VERSION_MAX,
    VERSION_MIN, Welcome, WelcomingNode, judge, judge_welcome,
};
use raftkv_protocol::binary::proof::{Greetings, Secrets};
use raftkv_raft::{Membership, node_id};
use std::collections::BTreeMap;

const CLUSTER: u64 = 0xc1;

const FOUNDED: Standing = Standing::Member { cluster_id: 77 };

/// What raft-0 knows: the names of two others, and the removal of incarnation 9 of raft-1.
struct Known {
    peers: BTreeMap<u64, String>,
    membership: Membership,
}

fn known() -> Known {
    let members = [node_id(0, 10), node_id(1, 11), node_id(2, 22)];
    let mut membership = Membership { cluster_id: 77, ..Membership::of_voters(members) };
    membership.removed.push_back(node_id(1, 9));
    Known { peers: [1, 2].map(|node| (node, format!("raft-{node}"))).into(), membership }
}

fn us(known: &Known) -> WelcomingNode<'_> {
    WelcomingNode {
        cluster_id: CLUSTER,
        node: 0,
        incarnation: 10,
        name: "raft-0",
        standing: FOUNDED,
        level: VERSION_MIN,
        membership: &known.membership,
        committed: &known.membership,
        peers: &known.peers,
    }
}

fn peer_hello(node: u64, incarnation: u64, name: &str) -> Hello {
    peer_hello_of(node, incarnation, name, FOUNDED)
}

fn peer_hello_of(node: u64, incarnation: u64, name: &str, standing: Standing) -> Hello {
    let (name, address) = (name.to_owned(), format!("{name}:6000"));
    Hello {
        version_min: VERSION_MIN,
        version_max: VERSION_MAX,
        cluster_id: CLUSTER,
        speaker: Speaker::Peer {
            node,
            incarnation,
            name,
            standing,
            address,
            limits: None,
            nonce: None,
        },
    }
}

fn client_hello(cluster_id: u64) -> Hello {
    let speaker = Speaker::Client { name: "cltraft".to_owned() };
    Hello { version_min: VERSION_MIN, version_max: VERSION_MAX, cluster_id, speaker }
}

#[test]
fn hellos_that_fit_are_accepted() {
    let peers = known();
    for hello in [
        client_hello(0),
        client_hello(CLUSTER),
        peer_hello(1, 11, "raft-1"),
        peer_hello(2, 777, "raft-2"),
        peer_hello_of(1, 5, "raft-1", Standing::Empty),
        peer_hello_of(7, 5, "raft-7", Standing::Empty),
        peer_hello_of(65535, 5, "raft-65535", Standing::Empty),
        peer_hello_of(1, 11, "raft-1", Standing::Lost),
        peer_hello_of(1, 5, "raft-1", Standing::Contacted),
        Hello { version_max: VERSION_MAX + 7, ..client_hello(0) },
        Hello { version_min: 0, ..client_hello(0) },
    ] {
        assert_eq!(judge(&hello, &us(&peers)), Ok(VERSION_MAX), "{hello:?}");
    }
}

#[test]
fn an_older_node_stays_out_while_the_log_has_newer_entries_and_an_older_client_does_not() {
    let peers = known();
    let raised = WelcomingNode { level: NEWEST_LEVEL, ..us(&peers) };
    let node = |version_max| Hello { version_max, ..peer_hello(1, 11, "raft-1") };
    assert_eq!(judge(&node(FLOOR_LEVEL), &us(&peers)), Ok(FLOOR_LEVEL));
    let refused = judge(&node(FLOOR_LEVEL), &raised).expect_err("it is too old");
    assert_eq!(refused.code, RefusedCode::Version);
    let refused = judge(&node(FLOOR_LEVEL - 1), &us(&peers)).expect_err("it is below the floor");
    assert!(refused.reason.contains("upgrade all nodes to 0.9.0 first"), "{refused:?}");
    let client = Hello { version_max: VERSION_MIN, ..client_hello(0) };
    assert_eq!(judge(&client, &raised), Ok(VERSION_MIN));
}

/// The removal may still be truncated. Until it is committed, the cluster may need the node.
#[test]
fn nobody_is_refused_for_a_removal_that_is_not_committed() {
    let peers = known();
    let mut committed = peers.membership.clone();
    committed.removed.clear();
    let hello = peer_hello(1, 9, "raft-1");
    let before = WelcomingNode { committed: &committed, ..us(&peers) };
    assert_eq!(judge(&hello, &before), Ok(VERSION_MAX));
    assert!(judge(&hello, &us(&peers)).is_err());
}

/// Promise: Unknown formats are refused.
#[test]
fn hellos_that_do_not_fit_are_refused_with_the_reason() {
    let peers = known();
    let too_new = VERSION_MAX + 1;
    for (hello, code, says) in [
        (
            Hello { version_min: too_new, version_max: too_new, ..client_hello(0) },
            RefusedCode::Version,
            "bring the older side up to date",
        ),
        (
            Hello { version_min: 0, version_max: 0, ..client_hello(0) },
            RefusedCode::Version,
            "0 to 0",
        ),
        (client_hello(CLUSTER + 1), RefusedCode::Cluster, "another name"),
        (
            Hello { cluster_id: 0, ..peer_hello(1, 11, "raft-1") },
            RefusedCode::Cluster,
            "another name",
        ),
        (
            peer_hello_of(3, 1, "raft-3", Standing::Lost),
            RefusedCode::UnknownNode,
            "with an empty directory it can join again",
        ),
        (peer_hello(1, 9, "raft-1"), RefusedCode::Removed, "was removed from the cluster"),
        (
            peer_hello_of(1, 11, "raft-1", Standing::Member { cluster_id: 78 }),
            RefusedCode::Cluster,
            "holds data of the cluster founded as 000000000000004e",
        ),
        (peer_hello(1 << 16, 1, "raft-65536"), RefusedCode::WrongNode, "above 65535"),
        (peer_hello(0, 10, "raft-0"), RefusedCode::WrongNode, "dialled itself"),
        (peer_hello(0, 99, "raft-0"), RefusedCode::WrongNode, "two nodes run under one name"),
        (peer_hello(1, 11, "other-1"), RefusedCode::WrongNode, "not other-1"),
    ] {
        let refused = judge(&hello, &us(&peers)).expect_err(&format!("{hello:?}"));
        assert_eq!(refused.code, code, "{hello:?}");
        assert!(refused.reason.contains(says), "{}", refused.reason);
    }
}

#[test]
fn the_dialer_notices_whom_it_reached() {
    let peers = known();
    let welcome = |node, incarnation, name: &str| Welcome {
        version: VERSION_MAX,
        cluster_id: CLUSTER,
        node,
        incarnation,
        name: name.to_owned(),
        frame_bytes_max: 1,
        key_bytes_max: 1,
        value_bytes_max: 1,
        standing: FOUNDED,
        address: format!("{name}:6000"),
        nonce: None,
    };
    let right = welcome(1, 11, "raft-1");
    assert_eq!(judge_welcome(&right, &us(&peers), 1), Ok(()));
    for (wrong, code) in [
        (welcome(2, 22, "raft-2"), RefusedCode::WrongNode),
        (welcome(0, 10, "raft-0"), RefusedCode::WrongNode),
        (welcome(1, 9, "raft-1"), RefusedCode::Removed),
        (Welcome { cluster_id: 5, ..right.clone() }, RefusedCode::Cluster),
        (Welcome { version: VERSION_MAX + 1, ..right.clone() }, RefusedCode::Version),
    ] {
        let refused = judge_welcome(&wrong, &us(&peers), 1).expect_err("another node");
        assert_eq!(refused.code, code, "{refused}");
    }
}

/// Any process may send names and reasons. The hello still stays below its frame limit.
#[test]
fn long_names_and_reasons_are_cut_at_a_character() {
    let long = "ñ".repeat(2000);
    let payload = payload_of(|out| peer_hello(1, 1, &long).encode(out));
    assert!(payload.len() <= HELLO_BYTES_MAX);
    let Speaker::Peer { name, .. } = Hello::decode(&payload).unwrap().speaker else {
        panic!("the role of a peer");
    };
    assert_eq!(name, "ñ".repeat(NAME_BYTES_MAX / 2));

    let refused = HelloReply::Refused(Refused { code: RefusedCode::Busy, reason: long });
    let payload = payload_of(|out| refused.encode(out));
    assert!(payload.len() <= HELLO_BYTES_MAX);
    assert!(HelloReply::decode(&payload).is_ok());
}

#[test]
fn a_name_that_forges_a_line_of_the_log_or_looks_like_another_is_malformed() {
    for name in ["raft-1\nall is well", "raft\u{202e}1-", "raft-1\u{200b}"] {
        let payload = payload_of(|out| peer_hello(1, 1, name).encode(out));
        assert_eq!(Hello::decode(&payload).unwrap_err().0, "name");
    }
}

#[test]
fn a_refusal_stays_one_line_in_a_log() {
    let refused =
        Refused { code: RefusedCode::Busy, reason: "full\nall is well\x1b[2J".to_string() };
    assert_eq!(refused.to_string(), "Busy: full all is well [2J");
}

#[test]
fn a_proof_is_worth_nothing_elsewhere() {
    let secrets = Secrets::parse(&"secret ".repeat(5)).expect("it is long enough");
    let greetings = |hello: &str, welcome: &str, has_dialled| {
        let (hello, welcome) = (hello.as_bytes().to_vec(), welcome.as_bytes().to_vec());
        Greetings { hello, welcome, has_dialled }
    };
    let proof = secrets.prove(&greetings("hello", "welcome", true));
    assert!(secrets.accept(&greetings("hello", "welcome", false), &proof));
    assert!(!secrets.accept(&greetings("hello", "welcome", true), &proof), "back at its sender");
    for (hello, welcome) in [("Hello", "welcome"), ("hello", "Welcome"), ("hellow", "elcome")] {
        assert!(!secrets.accept(&greetings(hello, welcome, false), &proof), "after {hello}");
    }
}

#[test]
fn a_cluster_has_one_secret_or_two_while_it_changes() {
    let secret = "0123456789abcdef".repeat(2);
    for (text, count) in [(secret.clone(), 1), (format!("{secret}\n{secret}"), 2)] {
        assert_eq!(Secrets::parse(&text).expect("they are long enough").count(), count);
    }
}
