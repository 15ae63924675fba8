//! Members that lie: messages of any content, in any order, end no node, and it can start again from its
//! disk. `LIARS_SEED=n` repeats a run, and `LIARS_RUNS=n` sets their number.

use super::*;
use crate::support::lies::{self, Seen};
use fastrand::Rng;
use raftkv_kv::Machine;
use raftkv_node::Applicant;
use raftkv_raft::{Entry, INDEX_JUMP_MAX, Index, Member, Membership, Payload, node_id};
use std::panic::{AssertUnwindSafe, catch_unwind, resume_unwind};

const RUNS: u64 = 2000;
/// For some hundred steps.
const INPUT_BYTES: usize = 1500;

fn number_of(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().map(|text| text.parse().expect("a number"))
}

impl Seen {
    fn add(&mut self, other: &Seen) {
        self.led += other.led;
        self.applied += other.applied;
        self.installed += other.installed;
        self.refused += other.refused;
        self.dropped += other.dropped;
    }
}

/// Promise: No message crashes a node, or replaces what it knows as committed.
#[test]
fn messages_of_any_content_and_order_end_no_node() {
    let first = number_of("LIARS_SEED").unwrap_or(1);
    let runs = number_of("LIARS_RUNS").unwrap_or(RUNS);
    let mut sum = Seen::default();
    for seed in first..first + runs {
        let mut input = vec![0; INPUT_BYTES];
        Rng::with_seed(seed).fill(&mut input);
        let seen = catch_unwind(AssertUnwindSafe(|| lies::run(&input))).unwrap_or_else(|panic| {
            eprintln!("repeat this with LIARS_SEED={seed} LIARS_RUNS=1");
            resume_unwind(panic);
        });
        sum.add(&seen);
    }
    if runs >= RUNS {
        let Seen { led, applied, installed, refused, dropped } = sum;
        let is_enough = led > 50 && applied > 100 && installed > 100 && refused > 1000;
        assert!(is_enough && dropped > 0, "{sum:?}");
    }
}

fn accepts(replica: &mut Replica<MemDisk>, message: Message) -> bool {
    replica.inputs().receive(2, NodeMessage::Raft(message)).is_ok()
}

#[test]
fn a_node_joins_no_cluster_without_an_id() {
    for (cluster_id, is_joined) in [(0, false), (7, true)] {
        let mut replica = open(MemDisk::default(), 0);
        meet(&mut replica, 2);
        let payload = Payload::Members(members(cluster_id, true).into());
        let append = append(1, (0, 0), 1, vec![Entry { term: 1, index: 1, payload }]);
        assert_eq!(accepts(&mut replica, append), is_joined);
        assert_eq!(replica.node().raft().is_founded(), is_joined);
    }
}

/// Promise: No message crashes a node, or replaces what it knows as committed.
#[test]
fn a_snapshot_that_no_log_can_have_is_refused() {
    let mut replica = follower(&MemDisk::default());
    let entries = (1..=2).map(|index| Entry { term: 3, index, payload: Payload::Noop }).collect();
    assert!(accepts(&mut replica, append(3, (0, 0), 2, entries)));
    turn(&mut replica);
    let snapshot = |index, index_term| Message::InstallSnapshot {
        term: 4,
        last_included_index: index,
        last_included_term: index_term,
        offset: 0,
        data: b""[..].into(),
        done: false,
    };
    let far = 3 + INDEX_JUMP_MAX;
    // It is older than a committed entry before it, contradicts one, or ends where no log ends.
    for (index, term) in [(9, 2), (2, 2), (far, 4)] {
        assert!(!accepts(&mut replica, snapshot(index, term)), "{index}@{term}");
        assert_eq!(replica.node().raft().term(), 3);
    }
    assert!(accepts(&mut replica, snapshot(far - 1, 4)), "a new node may be that far behind");
}

/// Operators name members. So nobody else may take the name of one.
#[test]
fn nobody_applies_under_the_name_of_a_member_with_another_number() {
    let mut replica = leader(&MemDisk::default(), 32 << 10);
    for (id, name, is_heard) in [(node_id(9, 1), "2", false), (node_id(9, 1), "raft-9", true)] {
        let (name, address) = (name.to_string(), "node-9:6000".to_string());
        let applies = NodeMessage::Applies(Applicant { id, name, address });
        replica.inputs().receive(2, applies).expect("it is no message of Raft");
        assert_eq!(replica.node().applicants().count(), usize::from(is_heard));
    }
}

/// Node 2 alone.
fn members(cluster_id: u64, is_voter: bool) -> Membership {
    let member = Member { name: "raft-2".into(), address: String::new(), is_voter };
    Membership { cluster_id, members: [(2, member)].into(), ..Membership::default() }
}

/// Promise: No message crashes a node, or replaces what it knows as committed.
#[test]
fn an_entry_that_cannot_be_applied_gets_into_no_log() {
    let mut replica = follower(&MemDisk::default());
    let entry = |payload| vec![Entry { term: 1, index: 1, payload }];
    let payloads = [
        Payload::Command(b"?"[..].into()),
        Payload::Members(members(0, false).into()),
        Payload::Members(members(7, true).into()),
    ];
    for payload in payloads {
        assert!(!accepts(&mut replica, append(1, (0, 0), 1, entry(payload))));
        turn(&mut replica);
        assert_eq!(replica.node().raft().log().last().index, 0);
    }
    assert!(accepts(&mut replica, append(1, (0, 0), 1, entry(Payload::Noop))));
}

/// Promise: No message crashes a node, or replaces what it knows as committed.
#[test]
fn who_contradicts_what_is_committed_is_not_believed() {
    let mut replica = follower(&MemDisk::default());
    let entry = |term, index| Entry { term, index, payload: Payload::Noop };
    assert!(accepts(&mut replica, append(1, (0, 0), 2, vec![entry(1, 1), entry(1, 2)])));
    turn(&mut replica);
    for (term, prev, entries) in
        [(3, (0, 0), vec![entry(2, 1), entry(2, 2), entry(2, 3)]), (3, (2, 3), vec![entry(3, 3)])]
    {
        assert!(!accepts(&mut replica, append(term, prev, 3, entries)));
        turn(&mut replica);
        let raft = replica.node().raft();
        assert_eq!((raft.term(), raft.log().last().index, raft.commit_index()), (1, 2, 2));
    }
}

/// Promise: No message crashes a node, or replaces what it knows as committed.
#[test]
fn a_snapshot_of_no_voter_or_of_another_cluster_changes_nothing() {
    let mut replica = follower(&MemDisk::default());
    for (members, is_installed) in
        [(members(0, false), false), (members(7, true), false), (members(0, true), true)]
    {
        let (data, done) = snapshot_of(50, members);
        hear(
            &mut replica,
            Message::InstallSnapshot {
                term: 1,
                last_included_index: 50,
                last_included_term: 1,
                offset: 0,
                data: data.into(),
                done,
            },
        );
        turn(&mut replica);
        assert_eq!(replica.node().machine().applied() == 50, is_installed);
        // It listens to the next attempt after a while.
        for _ in 0..TICKS_MAX {
            replica.inputs().tick();
        }
        assert!(!replica.node().raft().is_leader(), "nobody else has voted");
    }
}

/// The whole snapshot of an empty store, in one piece.
fn snapshot_of(index: Index, members: Membership) -> (Vec<u8>, bool) {
    let mut machine = Machine::default();
    machine.begin_cluster(index, members.into());
    machine.begin_snapshot();
    machine.snapshot_piece(usize::MAX)
}
