//! Lease reads (thesis 6.4.1): what a voter's promise forbids, and when a leader may rely on it.

use super::*;
use raftkv_raft::{Distrust, MembershipChange, PROMISE_MAX};
use std::time::Duration;

const PROMISE: Duration = ms(110);
/// When the tests begin. The time after the start in which a node does not vote is over.
const NOW: Duration = ms(1000);

const fn ms(millis: u64) -> Duration {
    Duration::from_millis(millis)
}

fn with_clock(mut raft: Raft) -> Raft {
    raft.enable_lease_reads(PROMISE);
    raft.set_clock(Duration::ZERO);
    raft.set_clock(NOW);
    raft
}

fn is_promised(leader: &mut Raft, from: NodeId, asked_at: Duration) {
    leader.handle_promise(from, leader.term(), asked_at, PROMISE).expect("it was asked for");
}

/// The leader of three, with a promise of node 2.
fn leader_with_lease() -> Raft {
    let mut raft = with_clock(settled_leader(1, 3, 1, &[]));
    is_promised(&mut raft, 2, NOW);
    assert!(raft.has_read_lease());
    raft
}

/// Node 2 of three, which follows node 1 in term 1.
fn voter() -> Raft {
    let mut raft = follower(2, 3, 1, &[1]);
    step(&mut raft, 1, append(1, (1, 1), 1, vec![]));
    turn(&mut raft);
    raft
}

fn bound_voter() -> Raft {
    let mut raft = with_clock(voter());
    assert_eq!(raft.promise(1, 1), Some(PROMISE));
    raft
}

/// However many ticks pass, the node neither campaigns nor helps node 3 to.
fn assert_bound(raft: &mut Raft) {
    for _ in 0..3 * ELECTION_TICKS_MAX {
        raft.tick();
    }
    assert_eq!(sent(raft), []);
    step(raft, 3, request_pre_vote(2, (1, 1)));
    assert_eq!(only_reply(raft), pre_vote(1, false));
    for term in [1, 2] {
        step(raft, 3, request_vote(term, (1, 1)));
        assert_eq!((sent(raft), raft.term()), (vec![], 1));
    }
}

fn assert_free(raft: &mut Raft) {
    step(raft, 3, request_vote(2, (1, 1)));
    assert_eq!(only_reply(raft), vote(2, true));
}

#[test]
fn a_leader_asks_the_other_voters_several_times_within_a_promise() {
    let mut raft = with_clock(settled_leader(1, 3, 1, &[]));
    assert_eq!(raft.take_promise_requests(), Some((NOW, vec![2, 3])));
    raft.set_clock(NOW + ms(21));
    assert_eq!(raft.take_promise_requests(), None);
    raft.set_clock(NOW + ms(22));
    assert_eq!(raft.take_promise_requests(), Some((NOW + ms(22), vec![2, 3])));
}

#[test]
fn a_lease_needs_promises_of_a_majority_in_this_term() {
    let mut raft = with_clock(settled_leader(1, 5, 2, &[]));
    is_promised(&mut raft, 2, NOW);
    is_promised(&mut raft, 2, NOW);
    is_promised(&mut raft, 9, NOW);
    assert_eq!(raft.handle_promise(3, 1, NOW, PROMISE), Ok(()));
    assert!(!raft.has_read_lease());
    assert_eq!(raft.read_index_for(2), None);
    is_promised(&mut raft, 3, NOW);
    assert!(raft.has_read_lease());
    assert_eq!(raft.read_index_for(2), Some(1));
}

#[test]
fn a_new_leader_has_no_lease_before_its_first_commit() {
    let mut raft = with_clock(leader(1, 3, 1, &[]));
    is_promised(&mut raft, 2, NOW);
    assert!(!raft.has_read_lease());
    accepts(&mut raft, 2, 1);
    assert!(raft.has_read_lease());
}

/// Promise: Lease reads are linearizable across pauses, restarts and transfers, if no clock runs over
/// 10% faster than another.
#[test]
fn a_lease_counts_from_the_request_and_leaves_a_margin_for_drift() {
    let mut raft = with_clock(settled_leader(1, 3, 1, &[]));
    raft.set_clock(NOW + ms(60));
    is_promised(&mut raft, 2, NOW);
    is_promised(&mut raft, 2, NOW - ms(50));
    raft.set_clock(NOW + ms(99));
    assert!(raft.has_read_lease());
    raft.set_clock(NOW + ms(100));
    assert!(!raft.has_read_lease(), "no tick has passed, as in a pause");
}

#[test]
fn promises_that_no_correct_node_makes_do_not_lengthen_a_lease() {
    let mut raft = with_clock(settled_leader(1, 3, 1, &[]));
    assert_eq!(raft.handle_promise(2, 1, Duration::MAX, PROMISE), Err(Distrust::NeverSent));
    assert!(!raft.has_read_lease());
    assert_eq!(raft.handle_promise(2, 1, NOW, Duration::MAX), Ok(()));
    assert!(!raft.has_read_lease_at(NOW + PROMISE_MAX));
}

/// Promise: Lease reads are linearizable, within the allowed drift of clocks.
#[test]
fn a_leader_that_has_told_a_successor_has_no_lease_for_the_rest_of_its_term() {
    let mut raft = leader_with_lease();
    assert_eq!(raft.hand_over(Some(3)), Ok(3));
    assert!(sent_to(&mut raft, 3).contains(&Message::TimeoutNow { term: 1 }));
    raft.peer_unreachable(3);
    assert!(raft.is_leader() && !raft.is_handing_over(), "the transfer is aborted");
    is_promised(&mut raft, 2, NOW);
    assert!(!raft.has_read_lease(), "TimeoutNow may still arrive");
    assert_eq!(raft.take_promise_requests(), None);
}

#[test]
fn the_promise_of_a_removed_voter_stops_counting_at_once() {
    let mut raft = leader_with_lease();
    raft.propose_change(&MembershipChange::Remove { id: 2 }).expect("two voters answer");
    assert!(!raft.has_read_lease());
    is_promised(&mut raft, 3, NOW);
    assert!(raft.has_read_lease());
}

#[test]
fn only_the_leader_of_the_present_term_gets_a_promise() {
    let mut raft = with_clock(voter());
    assert_eq!([raft.promise(3, 1), raft.promise(1, 2)], [None, None]);
    let mut without_the_option = voter();
    without_the_option.set_clock(NOW);
    assert_eq!(without_the_option.promise(1, 1), None);
    assert_eq!(with_clock(led_follower(2, 3)).promise(1, 1), None, "its disk is empty");
    raft.enable_lease_reads(ms(5000));
    assert_eq!(raft.promise(1, 1), Some(PROMISE_MAX));
}

#[test]
fn a_promise_lasts_by_the_clock_and_not_by_ticks() {
    let mut raft = bound_voter();
    raft.set_clock(NOW + PROMISE - ms(1));
    assert_bound(&mut raft);
    raft.set_clock(NOW + PROMISE);
    assert_free(&mut raft);
}

/// Promise: Lease reads are linearizable, within the allowed drift of clocks.
#[test]
fn the_fast_election_waits_for_the_end_of_a_promise() {
    let mut raft = bound_voter();
    raft.peer_process_ended(1);
    assert_bound(&mut raft);
    raft.set_clock(NOW + PROMISE);
    raft.tick();
    raft.tick();
    assert_eq!(sent_to(&mut raft, 3), [request_pre_vote(2, (1, 1))]);
}

/// Promise: Lease reads are linearizable, within the allowed drift of clocks.
#[test]
fn a_restarted_voter_keeps_the_longest_promise_even_without_the_option() {
    let mut raft = follower(2, 3, 1, &[1]);
    raft.set_clock(NOW);
    raft.set_clock(NOW + PROMISE_MAX - ms(1));
    assert_bound(&mut raft);
    raft.set_clock(NOW + PROMISE_MAX);
    assert_free(&mut raft);
}

#[test]
fn a_node_that_was_never_in_a_term_votes_at_once() {
    let mut raft = follower(2, 3, 0, &[]);
    raft.set_clock(NOW);
    assert_free(&mut raft);
}

#[test]
fn a_promise_does_not_delay_a_leadership_transfer() {
    let mut successor = bound_voter();
    step(&mut successor, 1, Message::TimeoutNow { term: 1 });
    let request = sent_to(&mut successor, 3).remove(0);
    let mut other = bound_voter();
    step(&mut other, 3, request);
    assert_eq!(only_reply(&mut other), vote(2, true));
}
