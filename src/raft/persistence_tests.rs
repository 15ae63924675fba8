//! One test for each rule of `persistence.rs` and `outbox.rs`. Node 0 leads.

use super::notice_tests::Cluster;
use super::*;

const ALL: [usize; 3] = [0, 1, 2];

/// The round and the index of each acknowledgement.
fn acknowledged(messages: &[(NodeId, Message)]) -> Vec<(Round, Index)> {
    let of = |(_, message): &(NodeId, Message)| match *message {
        Message::AppendReply {
            round, outcome: AppendOutcome::Accepted { match_index }, ..
        } => (round, match_index),
        ref other => panic!("{other:?}"),
    };
    messages.iter().map(of).collect()
}

#[test]
fn a_follower_answers_rounds_with_what_its_disk_has_and_the_rest_once() {
    let mut it = Cluster::new(3);
    let index = it.nodes[0].propose(Payload::Noop).unwrap().index;
    it.send(0, 1);
    let syncing = it.nodes[1].take_ready(Waits::default());
    assert_eq!(acknowledged(&syncing.messages), [(0, index)]);
    for round in 1..=3 {
        assert!(it.nodes[0].read(round));
        it.send(0, 1);
        let early = it.nodes[1].take_early(Waits::default()).early;
        assert_eq!(acknowledged(&early), [(round, index - 1)]);
        it.nodes[0].step(1, early[0].1.clone()).unwrap();
        assert_eq!(it.nodes[0].take_reads().len(), 1);
    }
    assert_eq!(it.nodes[0].commit_index(), index - 1);
    assert!(!it.nodes[1].has_ready(Waits::default()), "the loop would spin");
    it.nodes[1].persisted();
    assert_eq!(acknowledged(&it.nodes[1].take_ready(Waits::default()).messages), [(3, index)]);
}

#[test]
fn a_follower_answers_nothing_in_a_term_that_its_disk_lacks() {
    let mut it = Cluster::new(3);
    it.nodes[1].take_ready(Waits::default());
    let (term, last) = (it.nodes[1].term() + 1, it.nodes[1].log().last());
    let heartbeat = Message::AppendEntries {
        term,
        prev_log_index: last.index,
        prev_log_term: last.term,
        leader_commit: 0,
        round: 1,
        entries: Vec::new(),
    };
    it.nodes[1].step(2, heartbeat).unwrap();
    assert!(it.nodes[1].take_early(Waits::default()).early.is_empty());
}

#[test]
fn a_leader_hands_over_while_its_disk_hangs() {
    let mut it = Cluster::new(3);
    it.settle(&ALL);
    it.nodes[0].take_ready(Waits::default());
    it.nodes[0].hand_over(Some(1)).unwrap();
    let (early, term) = (it.nodes[0].take_early(Waits::default()).early, it.nodes[0].term());
    assert!(early.contains(&(1, Message::TimeoutNow { term })), "{early:?}");
}

#[test]
fn a_candidate_does_not_time_out_before_its_disk_has_its_vote() {
    let mut it = Cluster::new(3);
    let node = &mut it.nodes[1];
    node.campaign(true);
    node.take_ready(Waits::default());
    (0..1000).for_each(|_| node.tick());
    assert_eq!(node.role(), Role::Candidate);
    node.persisted();
    (0..node.config().election_ticks_max).for_each(|_| node.tick());
    assert_eq!(node.role(), Role::PreCandidate);
}

#[test]
fn a_lagging_leader_writes_its_backlog_in_parts() {
    let mut it = Cluster::new(3);
    let (leader, bytes) = (&mut it.nodes[0], persistence::LEADER_WRITE_BYTES_MAX / 3);
    for _ in 0..5 {
        leader.propose(Payload::Command(vec![0; bytes].into())).unwrap();
    }
    let parts = [(); 3].map(|()| {
        let entries = leader.take_ready(Waits::default()).entries;
        leader.persisted();
        assert_eq!(entries.last().unwrap().index, leader.log().durable_index());
        entries.len()
    });
    assert_eq!((parts, leader.disk_backlog_bytes()), ([2, 2, 1], 0));
}

#[test]
fn a_damaged_node_becomes_whole_although_commits_stay_ahead_of_its_disk() {
    let mut it = Cluster::new(3);
    it.settle(&ALL);
    let term = it.nodes[1].term();
    it.nodes[1].lost_in_term = term;
    it.nodes[0].become_follower(term, None);
    it.nodes[0].campaign(true);
    it.settle(&[0, 2]);
    it.nodes[0].peer_connected(1);
    it.send(0, 1);
    it.nodes[1].take_ready(Waits::default());
    it.nodes[0].propose(Payload::Noop).unwrap();
    it.settle(&[0, 2]);
    it.nodes[0].peer_connected(1);
    it.send(0, 1);
    it.nodes[1].persisted();
    assert!(it.nodes[1].commit_index() > it.nodes[1].log().durable_index());
    assert!(!it.nodes[1].is_damaged());
}
