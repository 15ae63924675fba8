//! Reads by rounds (thesis 6.4).

use super::members::add;
use super::*;
use crate::support::common::cluster::Cluster;
use crate::support::common::core::*;
use raftkv_raft::Waits;
use raftkv_raft::{AppendOutcome, ConfirmedRead, Index, MembershipChange, Message, NodeId, Raft};

fn confirmed(raft: &mut Raft) -> Vec<(u64, Index)> {
    raft.take_reads().into_iter().map(|ConfirmedRead { id, index }| (id, index)).collect()
}

/// The newest round in the messages of a turn.
fn round_of(messages: &[(NodeId, Message)]) -> u64 {
    let round = |message: &Message| match message {
        Message::AppendEntries { round, .. } => *round,
        other => panic!("not AppendEntries: {other:?}"),
    };
    messages.iter().map(|(_, message)| round(message)).max().expect("a message")
}

/// The read waits until a majority has answered a message that left after it arrived.
#[test]
fn a_read_is_confirmed_by_a_majority() {
    let mut raft = settled_leader(1, 5, 1, &[]);
    assert!(raft.read(7));
    let messages = sent(&mut raft);
    assert_eq!((messages.len(), round_of(&messages)), (4, 1), "everybody is asked, at once");
    step(&mut raft, 2, accepted_in_round(1, 1, 1));
    step(&mut raft, 2, accepted_in_round(1, 1, 1));
    assert_eq!(confirmed(&mut raft), []);
    step(&mut raft, 3, accepted_in_round(1, 1, 1));
    assert_eq!(confirmed(&mut raft), [(7, 1)]);
}

/// Promise: No earlier round or term confirms a read.
#[test]
fn a_voter_that_asks_vouches_for_a_leader_of_three_only_and_after_its_noop() {
    assert_eq!(
        leader(1, 3, 3, &[1, 2]).read_index_for(2),
        None,
        "it does not know what is committed"
    );
    assert_eq!(settled_leader(1, 3, 1, &[]).read_index_for(2), Some(1));
    assert_eq!(settled_leader(1, 3, 1, &[]).read_index_for(9), None, "it is no voter");
    assert_eq!(settled_leader(1, 5, 1, &[]).read_index_for(2), None, "they are no majority");
}

/// A leader whose last entry is committed, and whose followers do not know it.
fn leader_with_news() -> (Raft, Message) {
    let mut raft = settled_leader(1, 3, 1, &[]);
    let index = propose(&mut raft, 1);
    turn(&mut raft);
    accepts(&mut raft, 2, index);
    assert_eq!(sent(&mut raft), []);
    (raft, append(1, (index, 1), index, vec![]))
}

/// Otherwise its read would wait for a heartbeat.
#[test]
fn a_follower_that_asks_hears_in_the_same_turn_what_is_committed() {
    let (mut raft, news) = leader_with_news();
    assert_eq!(raft.read_index_for(3), Some(raft.commit_index()));
    assert_eq!(sent(&mut raft), [(3, news)]);
    raft.read_index_for(3);
    assert_eq!(sent(&mut raft), [], "it knows");
}

#[test]
fn followers_hear_of_the_last_commit_with_the_next_tick() {
    let (mut raft, news) = leader_with_news();
    raft.tick();
    assert_eq!(sent(&mut raft), [(2, news.clone()), (3, news)]);
}

/// Before its no-op is committed, a new leader does not know what is committed (section 8).
/// Promise: A new leader serves reads only after its first commit.
#[test]
fn a_read_at_a_new_leader_waits_for_its_noop() {
    let mut raft = leader(1, 3, 3, &[1, 2]);
    assert!(raft.read(7));
    for _ in 0..HEARTBEAT_TICKS {
        raft.tick();
    }
    assert_eq!(round_of(&sent(&mut raft)), 0, "no round begins");
    step(&mut raft, 2, accepted_in_round(3, 2, 0));
    turn(&mut raft);
    assert_eq!(confirmed(&mut raft), []);
    step(&mut raft, 2, accepted_in_round(3, 3, 0));
    assert!(raft.has_ready(Waits::default()), "the no-op is committed, the round may begin");
    assert_eq!(round_of(&sent(&mut raft)), 1);
    step(&mut raft, 2, accepted_in_round(3, 3, 1));
    assert_eq!(confirmed(&mut raft), [(7, 3)], "it sees what earlier leaders committed");
}

/// A reply to an older message does not prove that the leader still led when the read arrived.
/// Promise: No earlier round or term confirms a read.
#[test]
fn replies_of_earlier_rounds_and_terms_confirm_nothing() {
    let mut raft = settled_leader(1, 3, 1, &[]);
    raft.read(1);
    turn(&mut raft);
    step(&mut raft, 2, accepted_in_round(1, 1, 1));
    assert_eq!(confirmed(&mut raft), [(1, 1)]);
    raft.read(2);
    turn(&mut raft);
    for from in [2, 3] {
        step(&mut raft, from, accepted_in_round(1, 1, 0));
        step(&mut raft, from, accepted_in_round(1, 1, 1));
        step(&mut raft, from, rejected(1, 1, (0, 0)));
        step(
            &mut raft,
            from,
            Message::AppendReply {
                term: 0,
                round: 2,
                outcome: AppendOutcome::Accepted { match_index: 1 },
            },
        );
    }
    assert_eq!(confirmed(&mut raft), []);
    step(&mut raft, 3, accepted_in_round(1, 1, 2));
    assert_eq!(confirmed(&mut raft), [(2, 1)]);
}

/// The replies may have left before the read arrived, and another leader may have committed since.
/// Promise: No earlier round or term confirms a read.
#[test]
fn a_round_under_way_does_not_confirm_a_read_that_arrives_during_it() {
    let mut raft = settled_leader(1, 3, 1, &[]);
    raft.read(1);
    turn(&mut raft);
    raft.read(2);
    step(&mut raft, 2, accepted_in_round(1, 1, 1));
    assert_eq!(confirmed(&mut raft), [(1, 1)]);
    turn(&mut raft);
    step(&mut raft, 3, accepted_in_round(1, 1, 1));
    assert_eq!(confirmed(&mut raft), []);
    step(&mut raft, 3, accepted_in_round(1, 1, 2));
    assert_eq!(confirmed(&mut raft), [(2, 1)]);
}

/// One exchange serves all reads that wait. Reads that arrive during it share the next one.
#[test]
fn reads_that_wait_share_a_round() {
    let mut raft = settled_leader(1, 3, 1, &[]);
    for id in 0..100 {
        raft.read(id);
    }
    assert_eq!(sent(&mut raft).len(), 2, "one message to each follower");
    for id in 100..200 {
        raft.read(id);
    }
    assert!(!raft.has_ready(Waits::default()), "they wait for the round in flight to end");
    step(&mut raft, 2, accepted_in_round(1, 1, 1));
    let ids: Vec<u64> = raft.take_reads().iter().map(|read| read.id).collect();
    assert_eq!(ids, (0..100).collect::<Vec<u64>>());
    assert_eq!(round_of(&sent(&mut raft)), 2);
    step(&mut raft, 3, accepted_in_round(1, 1, 2));
    assert_eq!(raft.take_reads().len(), 100);
    assert!(!raft.has_ready(Waits::default()));
}

/// A reply confirms its own round and those before it, and none that began after its request left.
/// Promise: No earlier round or term confirms a read.
#[test]
fn rounds_that_overlap_are_confirmed_each_by_its_own_or_a_later_reply() {
    let mut raft = settled_leader(1, 3, 1, &[]);
    raft.overlap_read_rounds(true);
    for round in 1..=4 {
        raft.read(round);
        assert!(raft.has_ready(Waits::default()));
        assert_eq!(round_of(&sent(&mut raft)), round);
    }
    step(&mut raft, 2, accepted_in_round(1, 1, 1));
    step(&mut raft, 3, accepted_in_round(1, 1, 1));
    assert_eq!(confirmed(&mut raft), [(1, 1)]);
    step(&mut raft, 3, accepted_in_round(1, 1, 3));
    assert_eq!(confirmed(&mut raft), [(2, 1), (3, 1)]);
    raft.read(5);
    turn(&mut raft);
    raft.read(6);
    step(&mut raft, 2, accepted(2, 0));
    assert_eq!((confirmed(&mut raft), raft.take_aborted_reads()), (vec![], vec![4, 5, 6]));
}

#[test]
fn the_rounds_in_flight_are_bounded() {
    let mut raft = settled_leader(1, 3, 1, &[]);
    raft.overlap_read_rounds(true);
    let begins = |id: &u64| raft.read(*id) && !sent(&mut raft).is_empty();
    assert_eq!((0..100).filter(begins).count(), 64);
    assert!(!raft.has_ready(Waits::default()));
    step(&mut raft, 2, accepted_in_round(1, 1, 1));
    assert_eq!(round_of(&sent(&mut raft)), 65);
    step(&mut raft, 2, accepted_in_round(1, 1, 65));
    assert_eq!(confirmed(&mut raft).len(), 100);
}

/// Otherwise the read would need further messages, and those would wait for the sync of the entries.
#[test]
fn new_entries_carry_a_round_even_if_another_is_in_flight() {
    let mut raft = settled_leader(1, 3, 1, &[]);
    raft.read(1);
    turn(&mut raft);
    raft.read(2);
    propose(&mut raft, 8);
    let messages = sent(&mut raft);
    assert_eq!((messages.len(), round_of(&messages)), (2, 2));
    step(&mut raft, 2, accepted_in_round(1, 2, 2));
    assert_eq!(confirmed(&mut raft), [(1, 1), (2, 1)]);
}

fn receivers(messages: &[(NodeId, Message)]) -> Vec<NodeId> {
    messages.iter().map(|(to, _)| *to).collect()
}

/// The leader of five nodes. Nodes 2 and 4 answered its first round first.
fn leader_with_prompt_followers() -> Raft {
    let mut raft = settled_leader(1, 5, 1, &[]);
    (2..=5).for_each(|id| step(&mut raft, id, accepted(1, 1)));
    raft.read(1);
    assert_eq!(receivers(&sent(&mut raft)), [2, 3, 4, 5]);
    [4, 2].into_iter().for_each(|id| step(&mut raft, id, accepted_in_round(1, 1, 1)));
    assert_eq!(confirmed(&mut raft), [(1, 1)]);
    raft
}

/// As long as these answer as quickly as before, the leader does not ask the others.
#[test]
fn only_a_majority_is_asked_and_it_is_the_one_that_answered_first() {
    let mut raft = leader_with_prompt_followers();
    for round in 2..10 {
        raft.read(round);
        assert_eq!(receivers(&sent(&mut raft)), [2, 4]);
        step(&mut raft, 2, accepted_in_round(1, 1, round));
        assert_eq!(confirmed(&mut raft), []);
        step(&mut raft, 4, accepted_in_round(1, 1, round));
        assert_eq!(confirmed(&mut raft), [(round, 1)]);
    }
}

/// If the few do not answer within a tick, the leader asks the others, too. In the next round it asks
/// all, and then those that answered first.
#[test]
fn after_a_tick_all_are_asked_and_the_first_to_answer_are_asked_from_then_on() {
    let mut raft = leader_with_prompt_followers();
    raft.read(2);
    assert_eq!(receivers(&sent(&mut raft)), [2, 4]);
    step(&mut raft, 4, accepted_in_round(1, 1, 2));
    raft.tick();
    let messages = sent(&mut raft);
    assert_eq!((receivers(&messages), round_of(&messages)), (vec![2, 3, 5], 2));
    step(&mut raft, 5, accepted_in_round(1, 1, 2));
    assert_eq!(confirmed(&mut raft), [(2, 1)]);
    raft.read(3);
    assert_eq!(receivers(&sent(&mut raft)), [2, 3, 4, 5]);
    [3, 5].into_iter().for_each(|id| step(&mut raft, id, accepted_in_round(1, 1, 3)));
    assert_eq!(confirmed(&mut raft), [(3, 1)]);
    raft.read(4);
    assert_eq!(receivers(&sent(&mut raft)), [3, 5]);
}

/// The leader does not wait a tick for a connection that has ended.
#[test]
fn the_others_are_asked_at_once_when_one_of_the_few_is_gone() {
    let mut raft = leader_with_prompt_followers();
    raft.read(2);
    assert_eq!(receivers(&sent(&mut raft)), [2, 4]);
    raft.peer_unreachable(2);
    assert!(raft.has_ready(Waits::default()));
    assert_eq!(receivers(&sent(&mut raft)), [2, 3, 4, 5]);
    [3, 4].into_iter().for_each(|id| step(&mut raft, id, accepted_in_round(1, 1, 2)));
    assert_eq!(confirmed(&mut raft), [(2, 1)]);
}

/// A follower that has entries to write may answer late, and gets a message anyway. So the leader asks
/// all, and takes the first answers.
#[test]
fn all_are_asked_while_one_of_the_few_lacks_entries() {
    let mut raft = leader_with_prompt_followers();
    propose(&mut raft, 8);
    turn(&mut raft);
    raft.read(2);
    assert_eq!(receivers(&sent(&mut raft)), [2, 3, 4, 5]);
    [2, 3].into_iter().for_each(|id| step(&mut raft, id, accepted_in_round(1, 2, 2)));
    assert_eq!(confirmed(&mut raft), [(2, 1)]);
    raft.read(3);
    assert_eq!(
        receivers(&sent(&mut raft)),
        [2, 3, 4, 5],
        "they are committed, which is news to all"
    );
    [3, 5].into_iter().for_each(|id| step(&mut raft, id, accepted_in_round(1, 2, 3)));
    assert_eq!(confirmed(&mut raft), [(3, 2)]);
    raft.read(4);
    assert_eq!(receivers(&sent(&mut raft)), [3, 5]);
}

/// Only its answer to the round counts, not how many entries it has.
#[test]
fn a_follower_that_lags_confirms_reads() {
    let mut raft = leader(1, 3, 3, &[1, 2]);
    step(&mut raft, 2, accepted(3, 3));
    turn(&mut raft);
    raft.read(1);
    turn(&mut raft);
    let reply = Message::AppendReply {
        term: 3,
        round: 1,
        outcome: AppendOutcome::Rejected {
            prev_log_index: 2,
            hint_index: 0,
            hint_term: 0,
            lost_entries: false,
        },
    };
    step(&mut raft, 3, reply);
    assert_eq!(confirmed(&mut raft), [(1, 3)]);
}

/// The read sees what was committed when its round began. That is enough, and it does not wait for later
/// writes.
#[test]
fn a_read_sees_the_commit_index_of_its_round() {
    let mut raft = settled_leader(1, 3, 1, &[]);
    raft.read(1);
    turn(&mut raft);
    propose(&mut raft, 8);
    turn(&mut raft);
    step(&mut raft, 2, accepted_in_round(1, 2, 1));
    assert_eq!((confirmed(&mut raft), raft.commit_index()), (vec![(1, 1)], 2));
}

/// This includes the reads of the present round and those that wait for the next.
#[test]
fn reads_are_given_up_when_leadership_is_lost() {
    type Lose = fn(&mut Raft);
    let newer_term: Lose = |raft| step(raft, 2, accepted(2, 0));
    let newer_leader: Lose = |raft| step(raft, 2, append(2, (1, 1), 1, vec![]));
    let no_quorum: Lose = |raft| (0..2 * ELECTION_TICKS_MIN).for_each(|_| raft.tick());
    for lose in [newer_term, newer_leader, no_quorum] {
        let mut raft = settled_leader(1, 3, 1, &[]);
        raft.read(1);
        turn(&mut raft);
        raft.read(2);
        lose(&mut raft);
        assert!(raft.has_ready(Waits::default()));
        assert_eq!(raft.take_aborted_reads(), [1, 2]);
        assert_eq!((confirmed(&mut raft), raft.take_aborted_reads()), (vec![], vec![]));
        for from in [2, 3] {
            step(&mut raft, from, accepted_in_round(1, 1, 1));
        }
        assert_eq!(confirmed(&mut raft), []);
    }
}

/// A leader was paused, and another one replaced it. Whatever old replies arrive, and in whatever order,
/// none confirms its read.
/// Promise: No earlier round or term confirms a read.
#[test]
fn a_paused_leader_that_was_replaced_confirms_no_read() {
    let mut cluster = Cluster::new(3);
    let old = cluster.elect();
    // Everything that the old leader sent is answered. The answers are under way while it is paused.
    for _ in 0..HEARTBEAT_TICKS {
        cluster.tick(old);
    }
    cluster.turn(old);
    for envelope in std::mem::take(&mut cluster.in_flight) {
        let to = envelope.to;
        cluster.arrive(envelope);
        cluster.turn(to);
    }
    let answers = std::mem::take(&mut cluster.in_flight);
    assert_eq!(answers.len(), 2);
    cluster.isolate(old);
    let others: Vec<NodeId> = cluster.ids().into_iter().filter(|id| *id != old).collect();
    let has_new_leader = |cluster: &Cluster| others.iter().any(|id| cluster.raft(*id).is_leader());
    for _ in 0..20 * ELECTION_TICKS_MAX {
        if has_new_leader(&cluster) {
            break;
        }
        for id in &others {
            cluster.tick(*id);
            cluster.turn(*id);
        }
        cluster.settle();
    }
    assert!(has_new_leader(&cluster));
    // The old leader wakes up, still believes that it leads, and gets a read.
    assert!(cluster.read(old, 1));
    cluster.turn(old);
    cluster.heal();
    for envelope in answers {
        cluster.arrive(envelope);
        cluster.turn(old);
    }
    assert!(cluster.server(old).confirmed_reads.is_empty());
    cluster.settle();
    assert!(cluster.server(old).confirmed_reads.is_empty());
    assert_eq!(cluster.server(old).aborted_reads, [1]);
}

#[test]
fn a_single_node_confirms_reads_at_once() {
    let mut raft = alone();
    raft.read(1);
    turn(&mut raft);
    assert_eq!(confirmed(&mut raft), [(1, 1)]);
}

/// The entry that makes a node a voter is in force at once, so more nodes have to answer.
#[test]
fn with_another_voter_the_few_that_answered_first_may_not_suffice() {
    let mut raft = settled_leader(1, 3, 1, &[]);
    let added = raft.propose_change(&add(4, None)).expect("it is settled").index;
    turn(&mut raft);
    (2..=4).for_each(|id| accepts(&mut raft, id, added));
    raft.tick();
    turn(&mut raft);
    raft.read(1);
    turn(&mut raft);
    step(&mut raft, 2, accepted_in_round(1, added, 1));
    assert_eq!(confirmed(&mut raft), [(1, added)]);
    let promoted = raft.propose_change(&MembershipChange::Promote { id: 4 }).expect("it is level");
    turn(&mut raft);
    step(&mut raft, 2, accepted_in_round(1, promoted.index, 1));
    raft.read(2);
    let asked: Vec<NodeId> = sent(&mut raft).into_iter().map(|(to, _)| to).collect();
    assert_eq!(asked, [2, 3, 4], "two of four are no majority");
}
