//! `srvraft recover` on a simulated disk. Some folders are refused. A crash leaves the old cluster or
//! the new one.

use crate::support::mem_disk::MemDisk;
use raftkv_config::{Config, Invocation, RecoverRequest, UsageError};
use raftkv_kv::{Command, Limits, Machine, WriteOp};
use raftkv_node as node;
use raftkv_protocol::binary::hello::{Hello, HelloReply, Refused, RefusedCode};
use raftkv_raft::Waits;
use raftkv_raft::{
    self as raft, Entry, HardState, Index, Member, Membership, NodeId, Payload, Position, TERM_MAX,
    Term, node_id,
};
use raftkv_recover::{INDEX_JUMP, RecoverError, RecoveryReport, recover};
use raftkv_replica::Replica;
use raftkv_wal::{Identity, SnapshotKind, Wal, WalConfig};
use std::collections::BTreeMap;
use std::rc::Rc;

const CLUSTER_NAME_ID: u64 = 5;
const OLD: u64 = 0xc1;
const NEW: u64 = 0xc2;
const SEGMENT_BYTES: u64 = 4096;
const KEYS: u64 = 40;

fn id(at: u64) -> NodeId {
    node_id(at, at + 100)
}

fn members(voters: &[u64], learners: &[u64]) -> Membership {
    let member = |at: u64, is_voter: bool| {
        let (name, address) = (format!("raft-{at}"), format!("host-{at}:6000"));
        (id(at), Member { name, address, is_voter })
    };
    let voters = voters.iter().map(|at| member(*at, true));
    let all = voters.chain(learners.iter().map(|at| member(*at, false)));
    Membership {
        cluster_id: OLD,
        members: all.collect(),
        level: raftkv_kv::NEWEST_LEVEL,
        ..Membership::default()
    }
}

fn put(term: Term, index: Index) -> Entry {
    let (key, value) = (format!("k{index}"), format!("v{index}"));
    let op = WriteOp::Put { key: key.as_bytes(), value: value.as_bytes() };
    let command = Command::Write { request: None, op }.to_bytes();
    Entry { term, index, payload: Payload::Command(command.into()) }
}

fn wal_config() -> WalConfig {
    WalConfig { segment_bytes: SEGMENT_BYTES, salt_seed: 100 }
}

/// The folder of raft-0 in a cluster with these members. A snapshot covers half of its log.
fn folder(membership: Membership) -> MemDisk {
    folder_in_term(7, membership)
}

fn folder_in_term(term: Term, membership: Membership) -> MemDisk {
    let disk = MemDisk::default();
    Identity::load_or_create(&mut disk.clone(), CLUSTER_NAME_ID, 0, "raft-0", 100)
        .expect("a new folder");
    let (mut wal, _) = Wal::open(disk.clone(), wal_config()).expect("an empty log");
    wal.append_hard_state(HardState { term, voted_for: Some(id(1)) });
    let mut machine = Machine::default();
    let founding = Entry { term: 1, index: 1, payload: Payload::Members(Rc::new(membership)) };
    let entries = [founding].into_iter().chain((2..KEYS + 2).map(|index| put(6, index)));
    for entry in entries {
        wal.append_entries(std::slice::from_ref(&entry));
        wal.sync().expect("it is stored");
        machine.apply(&entry).expect("it is a command");
        if entry.index == KEYS / 2 {
            take_snapshot(
                &mut wal,
                &mut machine,
                Position { index: entry.index, term: entry.term },
            );
        }
    }
    disk
}

fn take_snapshot(wal: &mut Wal<MemDisk>, machine: &mut Machine, position: Position) {
    wal.begin_snapshot(SnapshotKind::Own, position).expect("there is room");
    machine.begin_snapshot();
    let (bytes, is_last) = machine.snapshot_piece(usize::MAX);
    assert!(is_last);
    wal.append_snapshot(SnapshotKind::Own, &bytes).expect("there is room");
    wal.finish_snapshot(SnapshotKind::Own).expect("there is room");
}

fn request(accepted: &[&str]) -> RecoverRequest {
    RecoverRequest {
        name: "raft-0".to_owned(),
        number: 0,
        cluster_id: CLUSTER_NAME_ID,
        data_dir: "unused".into(),
        segment_bytes: SEGMENT_BYTES,
        resolver: Default::default(),
        accept_loss_of: accepted.iter().map(|name| name.to_string()).collect(),
    }
}

fn run(disk: &MemDisk, accepted: &[&str]) -> Result<RecoveryReport, RecoverError> {
    recover(disk.clone(), &request(accepted), NEW, &refuses_with(RefusedCode::Tls))
}

fn refuses_with(code: RefusedCode) -> impl Fn(&str, &Hello) -> Result<HelloReply, String> {
    move |_, _| Ok(HelloReply::Refused(Refused { code, reason: String::new() }))
}

/// Starts a node on the folder, as `srvraft` does.
fn start(disk: &MemDisk) -> Replica<MemDisk> {
    let limits = Limits { key_bytes_max: 100, value_bytes_max: 1000 };
    let config = node::NodeConfig {
        raft: raft::RaftConfig {
            id: id(0),
            voters: Default::default(),
            heartbeat_ticks: 2,
            election_ticks_min: 10,
            election_ticks_max: 20,
            append_bytes_max: 1000,
            inflight_messages_max: 4,
            inflight_bytes_max: 10_000,
            uncommitted_bytes_max: 100_000,
            seed: 1,
        },
        name: "raft-0".to_owned(),
        address: "host-0:6000".to_owned(),
        initial: BTreeMap::new(),
        auto_members: true,
        limits,
        forward_timeout_ticks: 100,
        tick: std::time::Duration::from_millis(10),
        snapshot_log_bytes: 1 << 20,
        snapshot_piece_bytes: 1000,
    };
    Replica::open(config, disk.clone(), wal_config()).expect("it starts").0
}

fn lead_alone(disk: &MemDisk) -> Replica<MemDisk> {
    let mut replica = start(disk);
    for _ in 0..100 {
        replica.inputs().tick();
        replica.flush_turn(Waits::default(), |_, _| {}).expect("the disk works");
    }
    assert!(replica.node().raft().is_leader(), "it needs nobody else");
    replica
}

/// Promise: An operator who names the lost members can turn one directory into a cluster, atomically.
/// Promise: A lost cluster's sessions and indexes are never valid in its successor.
#[test]
fn one_of_three_becomes_a_cluster_of_one_with_all_that_it_had() {
    let disk = folder(members(&[0, 1, 2], &[]));
    let report = run(&disk, &["raft-2", "raft-1"]).expect("all others are given up");
    assert_eq!(report.last, Position { index: KEYS + 1, term: 6 });
    let beyond = Position { index: KEYS + 1 + INDEX_JUMP, term: 8 };
    assert_eq!(report.position, beyond, "an index and a term that no node has reached");
    assert_eq!((report.before.cluster_id, report.after.cluster_id), (OLD, NEW));
    let replica = lead_alone(&disk);
    let (raft, machine) = (replica.node().raft(), replica.node().machine());
    assert_eq!(raft.membership(), &report.after);
    assert_eq!(raft.membership().voters().collect::<Vec<_>>(), [id(0)]);
    assert_eq!(report.after.removed, [id(1), id(2)], "they cannot come back with their folders");
    assert_eq!(machine.store().len() as u64, KEYS);
    for index in 2..KEYS + 2 {
        let value = machine.store().get(format!("k{index}").as_bytes()).expect("it is there");
        assert_eq!(*value, *format!("v{index}").as_bytes());
    }
}

/// A node that joins gets a state that names only the new cluster. With a part of the old log, it would
/// belong to the old cluster, and be refused after a lost connection.
/// Promise: An operator who names the lost members can turn one directory into a cluster, atomically.
#[test]
fn nodes_that_join_never_hear_of_the_old_cluster() {
    let disk = folder(members(&[0, 1, 2], &[]));
    let report = run(&disk, &["raft-1", "raft-2"]).expect("it is done");
    let replica = start(&disk);
    assert_eq!(replica.wal().snapshots().last().map(|file| file.position), Some(report.position));
    assert_eq!(replica.node().raft().log().before(), report.position, "no older entry can be sent");
    assert_eq!(replica.node().machine().membership().cluster_id, NEW);
}

fn parsed(words: &[&str]) -> Result<Invocation, UsageError> {
    Config::from_args(words.iter().map(Into::into), |_| None)
}

#[test]
fn the_command_line_says_which_folder_and_whose_loss() {
    let words = ["recover", "raft-2", "--data-dir", "/d", "--accept-loss-of", "raft-0, raft-1"];
    let Ok(Invocation::Recover(request)) = parsed(&words) else { panic!("{:?}", parsed(&words)) };
    assert_eq!((request.number, request.data_dir.as_path()), (2, "/d".as_ref()));
    assert!(request.accept_loss_of.iter().eq(["raft-0", "raft-1"]));
    assert_eq!(parsed(&["recover", "--help"]), Ok(Invocation::Help));
    for (words, hint) in [
        (&["recover"][..], "NAME is missing"),
        (&["recover", "raft"], "does not end in a hyphen and a number"),
        (&["recover", "raft-1", "raft-2"], "one NAME is recovered at a time"),
        (&["recover", "raft-1", "--accept-loss", "raft-2"], "did you mean --accept-loss-of?"),
        (&["recover", "raft-1", "--peers", "raft-0=a:1"], "--peers does not belong to 'recover'"),
        (&["recover", "raft-1", "--data_dir", "d"], "did you mean --data-dir?"),
        (&["raft-1", "--accept-loss-of", "raft-2"], "there is no --accept-loss-of"),
    ] {
        let UsageError(what) = parsed(words).expect_err(hint);
        assert!(what.contains(hint), "{words:?}: {what}");
    }
}

fn refusal(disk: &MemDisk, accepted: &[&str]) -> String {
    let before = start(disk);
    let error = run(disk, accepted).expect_err("it is refused");
    let after = start(disk);
    let (before, after) = (before.node().raft(), after.node().raft());
    assert_eq!(before.membership(), after.membership(), "{error}");
    assert_eq!(before.hard_state(), after.hard_state(), "{error}");
    assert_eq!(before.log().last(), after.log().last(), "{error}");
    error.to_string()
}

/// Promise: An operator who names the lost members can turn one directory into a cluster, atomically.
#[test]
fn recover_needs_the_name_of_every_lost_member() {
    let disk = folder(members(&[0, 1, 2], &[3]));
    let nothing = refusal(&disk, &[]);
    assert!(nothing.contains("--accept-loss-of raft-1,raft-2,raft-3"), "{nothing}");
    let too_few = refusal(&disk, &["raft-1", "raft-2"]);
    assert!(too_few.starts_with("raft-3 would be given up"), "{too_few}");
    let itself = refusal(&disk, &["raft-0", "raft-1", "raft-2", "raft-3"]);
    assert!(itself.contains("names raft-0; the other members are raft-1, raft-2"), "{itself}");
    let unknown = refusal(&disk, &["raft-1", "raft-2", "raft-33"]);
    assert!(unknown.contains("names raft-33;"), "{unknown}");
}

/// Promise: `recover` refuses while a majority answers.
#[test]
fn one_sign_of_a_live_cluster_or_a_majority_of_voters_prevents_a_recovery() {
    use RefusedCode::{Busy, Cluster, HasLeader, Recovered, Secret, Version};
    let others = ["raft-1", "raft-2", "raft-3"];
    // The replies of two voters and a learner.
    for (codes, refusal) in [
        ([Some(Cluster), Some(Version), None], Some("raft-1 and raft-2 answered")),
        ([None, None, Some(HasLeader)], Some("raft-3 answers that the cluster has a leader")),
        ([None, Some(Recovered), None], Some("raft-2 answers for a cluster that was recovered")),
        ([Some(Cluster), None, None], Some("besides this node, raft-1 answered")),
        ([None, None, Some(Cluster)], None),
        ([Some(Secret), Some(Busy), None], None),
    ] {
        let disk = folder(members(&[0, 1, 2], &[3]));
        let ask = |address: &str, hello: &Hello| {
            let at = (1..4).position(|at| address == format!("host-{at}:6000"));
            let code = codes[at.expect("only the others are asked")].ok_or("it is off")?;
            refuses_with(code)(address, hello)
        };
        match (recover(disk.clone(), &request(&others), NEW, &ask), refusal) {
            (Ok(report), None) => assert!(report.to_string().contains(":6000: it is off")),
            (Err(error), Some(refusal)) => {
                assert!(error.to_string().contains(refusal), "{error}");
                assert_eq!(
                    run(&disk, &others).expect("nothing was changed").before.cluster_id,
                    OLD
                );
            }
            (result, _) => panic!("{codes:?}: {result:?}"),
        }
    }
}

#[test]
fn nodes_that_are_no_members_are_refused_and_a_learner_is_not() {
    let others = ["raft-1", "raft-2"];
    let no_member = refusal(&folder(members(&[1, 2], &[])), &others);
    assert!(no_member.contains("by its own log raft-0 is no member"), "{no_member}");
    let mut left = members(&[1, 2], &[]);
    left.removed.push_back(id(0));
    let removed = refusal(&folder(left), &others);
    assert!(removed.contains("was removed from its cluster"), "{removed}");
    let alone = refusal(&folder(members(&[0], &[])), &others);
    assert!(alone.contains("is the only member of its cluster"), "{alone}");
    let nobody = refusal(&folder(members(&[], &[])), &others);
    assert!(nobody.contains("belongs to no cluster yet"), "{nobody}");
    let learner = folder(members(&[1, 2], &[0]));
    let report = run(&learner, &others).expect("better than nothing");
    assert!(report.was_learner && report.to_string().contains("careful: raft-0 was a learner"));
    lead_alone(&learner);
}

#[test]
fn an_empty_folder_and_another_nodes_folder_are_refused() {
    let empty = run(&MemDisk::default(), &["raft-1"]).expect_err("there is nothing");
    assert!(matches!(empty, RecoverError::Empty { .. }), "{empty}");
    let disk = folder(members(&[0, 1, 2], &[]));
    let mut others = request(&["raft-1", "raft-2"]);
    others.cluster_id = 6;
    let error = recover(disk.clone(), &others, NEW, &refuses_with(RefusedCode::Tls))
        .expect_err("of another cluster");
    assert!(error.to_string().contains("belongs to node raft-0"), "{error}");
}

#[test]
fn a_damaged_log_is_refused_and_stays_marked_as_damaged() {
    let disk = folder(members(&[0, 1, 2], &[]));
    let segments: Vec<String> =
        disk.files().into_keys().filter(|name| name.starts_with("wal-")).collect();
    let newest = segments.last().expect("there is a log");
    // This byte is in the first batch after the snapshot. More batches follow.
    disk.corrupt(newest, 1024 + 100);
    for _ in 0..2 {
        let error = run(&disk, &["raft-1", "raft-2"]).expect_err("it lacks something");
        assert!(matches!(error, RecoverError::Damaged { .. }), "{error}");
        assert!(error.to_string().contains("recover the directory of another node"), "{error}");
    }
    assert!(start(&disk).node().raft().is_damaged());
}

/// Whether a folder has the new cluster after a crash. Otherwise it must have the old one with its whole
/// log.
fn is_done(disk: &MemDisk) -> bool {
    let replica = start(disk);
    let raft = replica.node().raft();
    let cluster_id = raft.membership().cluster_id;
    if cluster_id == OLD {
        assert_eq!(raft.log().last().index, KEYS + 1);
        assert_eq!(raft.membership().voter_count(), 3);
        return false;
    }
    assert_eq!((cluster_id, raft.membership().voter_count()), (NEW, 1));
    true
}

/// Promise: An operator who names the lost members can turn one directory into a cluster, atomically.
#[test]
fn a_crash_at_any_operation_leaves_the_old_cluster_or_the_new_one() {
    let (undone, done) = crash_everywhere(7);
    assert!(undone > 50 && done > 8, "{undone} undone, {done} done");
}

/// Earlier versions could adopt the last possible term from a message. No node can be elected after it.
/// Promise: A cluster can be recovered even from the last possible term.
#[test]
fn a_folder_in_the_last_possible_term_leads_again_even_after_a_crash() {
    let disk = folder_in_term(TERM_MAX, members(&[0, 1, 2], &[]));
    run(&disk, &["raft-1", "raft-2"]).expect("it is done");
    let replica = lead_alone(&disk);
    assert!(replica.node().raft().term() < 10, "its terms begin anew");
    let (undone, done) = crash_everywhere(TERM_MAX);
    assert!(undone > 50 && done > 8, "{undone} undone, {done} done");
}

/// Returns how often a second run had to do everything, nothing, or only the last part.
fn crash_everywhere(term: Term) -> (u32, u32) {
    let accepted = ["raft-1", "raft-2"];
    let mut rng = fastrand::Rng::with_seed(1);
    let (mut undone, mut done) = (0, 0);
    for operations in 0.. {
        let disk = folder_in_term(term, members(&[0, 1, 2], &[])).copy();
        disk.fail_after(operations);
        let finished = run(&disk, &accepted).is_ok();
        disk.heal();
        for _ in 0..8 {
            let crashed = disk.after_power_cut(|| rng.bool());
            assert!(!finished || is_done(&crashed), "it was said to be done");
            let again = run(&crashed, &accepted);
            match again {
                Ok(_) => undone += 1,
                Err(RecoverError::OnlyMember { .. }) => done += 1,
                Err(error) => panic!("after {operations} operations: {error}"),
            }
            let replica = lead_alone(&crashed);
            assert_eq!(replica.node().raft().membership().cluster_id, NEW);
            assert_eq!(replica.node().machine().store().len() as u64, KEYS);
            let newest = replica.wal().snapshots().last().expect("there is one").position.index;
            assert!(
                newest > INDEX_JUMP,
                "nodes that join get the new cluster from their first byte on"
            );
        }
        if finished {
            return (undone, done);
        }
    }
    unreachable!("it finishes if nothing fails")
}

#[test]
fn a_full_disk_leaves_everything_as_it_was() {
    let disk = folder(members(&[0, 1, 2], &[])).copy();
    disk.make_full();
    let error = run(&disk, &["raft-1", "raft-2"]).expect_err("there is no room for a snapshot");
    assert!(matches!(&error, RecoverError::Wal(error) if error.is_full()), "{error}");
    disk.heal();
    assert!(!is_done(&disk));
    run(&disk, &["raft-1", "raft-2"]).expect("with room it is done");
}
