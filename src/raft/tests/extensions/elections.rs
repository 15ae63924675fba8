//! Pre-vote (thesis 9.6) and late votes.

use super::*;
use crate::support::common::cluster::{Cluster, Envelope};
use crate::support::common::core::*;
use raftkv_raft::Ready;
use raftkv_raft::{TERM_MAX, Waits};

/// Whether it is granted or not, the voter keeps its term, its vote and its timer.
#[test]
fn a_pre_vote_changes_nothing_at_the_voter() {
    for last in [(9, 9), (0, 0)] {
        let mut asked = follower(2, 3, 1, &[1]);
        let mut left_alone = follower(2, 3, 1, &[1]);
        step(&mut asked, 1, request_pre_vote(2, last));
        let Ready { hard_state, entries, .. } = turn(&mut asked);
        assert_eq!((hard_state, entries.len(), asked.role().name()), (None, 0, "follower"));
        for tick in 1.. {
            asked.tick();
            left_alone.tick();
            assert_eq!(
                asked.has_ready(Waits::default()),
                left_alone.has_ready(Waits::default()),
                "tick {tick}"
            );
            if asked.has_ready(Waits::default()) {
                break;
            }
        }
    }
}

/// Such a candidate's log is complete enough, its term is new, and the voter hears no leader.
#[test]
fn a_pre_vote_is_granted_to_a_candidate_that_could_win() {
    let cases = [
        ((2, 2), 3, pre_vote(3, true)),
        ((2, 2), 9, pre_vote(9, true)),
        ((1, 2), 3, pre_vote(2, false)),
        ((9, 1), 3, pre_vote(2, false)),
        ((2, 2), 2, pre_vote(2, false)),
    ];
    for (last, term, expected) in cases {
        let mut raft = follower(2, 3, 2, &[1, 2]);
        step(&mut raft, 1, request_pre_vote(term, last));
        assert_eq!(only_reply(&mut raft), expected, "{last:?} in term {term}");
    }
}

/// A pre-vote is no vote, so the voter may grant two.
#[test]
fn a_pre_vote_binds_nobody() {
    let mut raft = follower(3, 3, 1, &[]);
    for candidate in [1, 2] {
        step(&mut raft, candidate, request_pre_vote(2, (0, 0)));
        assert_eq!(only_reply(&mut raft), pre_vote(2, true));
    }
}

/// A node that hears a leader helps nobody to replace it, and neither does the leader itself. After the
/// shortest election timeout without a leader, a follower does.
#[test]
fn a_pre_vote_is_refused_while_a_leader_is_heard() {
    let mut leader = settled_leader(1, 3, 1, &[]);
    step(&mut leader, 3, request_pre_vote(2, (9, 1)));
    assert_eq!(sent_to(&mut leader, 3), [pre_vote(1, false)]);
    let mut follower = led_follower(2, 3);
    for tick in 0..=ELECTION_TICKS_MIN {
        let expected =
            if tick < ELECTION_TICKS_MIN { pre_vote(1, false) } else { pre_vote(2, true) };
        step(&mut follower, 3, request_pre_vote(2, (9, 1)));
        assert_eq!(sent_to(&mut follower, 3), [expected], "after {tick} ticks");
        follower.tick();
    }
}

/// The term rises only if a majority would vote.
#[test]
fn a_pre_candidate_needs_a_majority_to_begin_a_term() {
    let mut raft = follower(1, 5, 1, &[]);
    time_out(&mut raft);
    turn(&mut raft);
    for from in [2, 2, 9] {
        step(&mut raft, from, pre_vote(2, true));
        assert_eq!((raft.role().name(), raft.term()), ("pre-candidate", 1));
    }
    step(&mut raft, 3, pre_vote(2, true));
    assert_eq!((raft.role().name(), raft.term()), ("candidate", 2));
}

#[test]
fn a_pre_candidate_that_a_majority_refuses_is_a_follower_again() {
    let mut raft = follower(1, 3, 1, &[]);
    time_out(&mut raft);
    turn(&mut raft);
    step(&mut raft, 2, pre_vote(1, false));
    assert_eq!(raft.role().name(), "pre-candidate");
    step(&mut raft, 3, pre_vote(1, false));
    assert_eq!((raft.role().name(), raft.term()), ("follower", 1));
}

/// A node that has missed terms learns the newest one from a refusal.
#[test]
fn a_pre_candidate_learns_a_newer_term_from_a_refusal() {
    let mut raft = follower(1, 3, 1, &[]);
    time_out(&mut raft);
    turn(&mut raft);
    step(&mut raft, 2, pre_vote(7, false));
    assert_eq!((raft.role().name(), raft.term()), ("follower", 7));
}

/// Answers from an earlier round, or about another term, do not count.
/// Promise: Votes from past terms are ignored.
#[test]
fn late_pre_votes_are_ignored() {
    let mut raft = follower(1, 5, 3, &[]);
    time_out(&mut raft);
    turn(&mut raft);
    step(&mut raft, 2, pre_vote(4, true));
    time_out(&mut raft);
    turn(&mut raft);
    for late in [pre_vote(3, true), pre_vote(5, true), pre_vote(2, false)] {
        step(&mut raft, 4, late.clone());
        step(&mut raft, 5, late);
    }
    step(&mut raft, 3, pre_vote(4, true));
    assert_eq!(raft.role().name(), "pre-candidate", "itself and server 3, of this round");
    step(&mut raft, 2, pre_vote(4, true));
    assert_eq!((raft.role().name(), raft.term()), ("candidate", 4));
}

/// These are votes of an earlier term, and pre-votes that arrive after the candidate stopped asking.
/// Promise: Votes from past terms are ignored.
#[test]
fn late_votes_are_ignored() {
    let mut raft = candidate(1, 3, 3, &[]);
    for late in [vote(2, true), pre_vote(3, true), pre_vote(4, true)] {
        step(&mut raft, 2, late.clone());
        assert_eq!((raft.role().name(), raft.term()), ("candidate", 3), "{late:?}");
    }
    let mut raft = led_follower(2, 3);
    for late in [vote(1, true), pre_vote(2, true)] {
        step(&mut raft, 1, late.clone());
        step(&mut raft, 3, late);
    }
    assert_eq!((raft.role().name(), raft.term(), raft.leader()), ("follower", 1, Some(1)));
}

/// It returns with its old term.
/// Promise: A node that returns from a partition deposes no leader.
#[test]
fn a_node_that_was_cut_off_does_not_disturb_when_it_returns() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let term = cluster.raft(leader).term();
    let lonely = other_than(&cluster, &[leader]);
    cluster.isolate(lonely);
    cluster.run(20 * ELECTION_TICKS_MAX);
    assert_eq!(cluster.raft(lonely).term(), term, "it asks, and begins no term");
    cluster.propose(leader, "a").expect("a leader");
    cluster.heal();
    cluster.run(5 * ELECTION_TICKS_MAX);
    for (id, server) in cluster.servers() {
        let raft = server.raft();
        assert_eq!((raft.term(), raft.leader()), (term, Some(leader)), "server {id}");
        assert_eq!(raft.log().last().index, cluster.raft(leader).log().last().index);
    }
}

/// Only one direction is cut. The follower hears the leader, but nobody hears the follower.
/// Promise: A follower that can only receive does not campaign.
#[test]
fn a_follower_that_cannot_send_does_not_campaign() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let mute = other_than(&cluster, &[leader]);
    for to in cluster.ids() {
        cluster.cut(mute, to);
    }
    for _ in 0..5 * ELECTION_TICKS_MAX {
        cluster.run(1);
        assert_eq!(cluster.raft(mute).role().name(), "follower");
    }
    assert_eq!(cluster.leader(), Some(leader));
}

/// The other direction is cut. The follower hears nobody and keeps asking for pre-votes, but the others
/// refuse.
#[test]
fn a_follower_that_cannot_hear_does_not_unseat_the_leader() {
    let mut cluster = Cluster::new(3);
    let leader = cluster.elect();
    let term = cluster.raft(leader).term();
    let deaf = other_than(&cluster, &[leader]);
    for from in cluster.ids() {
        cluster.cut(from, deaf);
    }
    cluster.run(10 * ELECTION_TICKS_MAX);
    assert!(cluster.raft(leader).is_leader());
    assert!(cluster.servers().all(|(_, server)| server.raft().term() == term));
}

/// Two of five answer so late that all their votes are for an earlier term. The others still elect a
/// leader.
/// Promise: A slow minority blocks no election.
#[test]
fn slow_voters_do_not_keep_the_others_from_electing() {
    let mut cluster = Cluster::new(5);
    let mut late: Vec<Envelope> = Vec::new();
    for _ in 0..20 * ELECTION_TICKS_MAX {
        for id in cluster.up() {
            cluster.tick(id);
            cluster.turn(id);
        }
        while !cluster.in_flight.is_empty() {
            let envelope = cluster.in_flight.remove(0);
            if envelope.from >= 4 {
                late.push(envelope);
                continue;
            }
            let to = envelope.to;
            cluster.arrive(envelope);
            cluster.turn(to);
        }
        if late.len() > 40 {
            cluster.arrive(late.remove(0));
        }
        if cluster.leader().is_some_and(|id| cluster.raft(id).commit_index() > 0) {
            return;
        }
    }
    panic!("no leader: {}", cluster.summary());
}

/// Each election raises the term by one. After a message with the last possible term, no node could ever
/// campaign again.
/// Promise: Impossible terms are not adopted.
#[test]
fn a_term_that_no_election_can_reach_is_not_adopted() {
    use raftkv_raft::{AppendOutcome, Distrust, Message, TERM_JUMP_MAX};
    let term = i64::MAX as u64;
    let outcome = AppendOutcome::Accepted { match_index: 0 };
    for message in [
        request_pre_vote(term, (9, 9)),
        Message::RequestVote { term, last_log_index: 9, last_log_term: 9, by_leader: true },
        pre_vote(term, true),
        vote(term, true),
        append(term, (0, 0), 0, Vec::new()),
        Message::AppendReply { term, round: 0, outcome },
        Message::TimeoutNow { term },
    ] {
        let mut raft = led_follower(2, 3);
        let before = (raft.hard_state(), raft.leader());
        let error = raft.step(1, message.clone());
        assert_eq!(
            error,
            Err(Distrust::TermJump { own: before.0.term, theirs: term }),
            "{message:?}"
        );
        assert_eq!((raft.hard_state(), raft.leader()), before);
        assert_eq!(raft.take_ready(Waits::default()).messages, []);
    }
    let mut raft = follower(2, 3, 1, &[1]);
    step(&mut raft, 1, append(1 + TERM_JUMP_MAX, (1, 1), 0, Vec::new()));
    assert_eq!(raft.term(), 1 + TERM_JUMP_MAX, "somebody may have been away for very long");
}

/// It is late, but it still gets its answer.
#[test]
fn another_candidate_of_the_leaders_term_is_refused() {
    for mut raft in [led_follower(2, 3), settled_leader(1, 3, 1, &[])] {
        step(&mut raft, 3, request_vote(1, (9, 1)));
        assert_eq!(sent_to(&mut raft, 3), [vote(1, false)]);
    }
}

#[test]
fn a_node_shows_who_has_answered_its_request_for_votes() {
    let votes = |raft: &Raft| [1, 2, 3].map(|id| raft.vote_of(id));
    let mut raft = follower(1, 5, 1, &[]);
    assert_eq!(votes(&raft), [None; 3]);
    time_out(&mut raft);
    step(&mut raft, 2, pre_vote(1, false));
    assert_eq!(votes(&raft), [Some(true), Some(false), None], "a pre-candidate");
    let mut raft = candidate(1, 5, 2, &[]);
    step(&mut raft, 3, vote(2, false));
    assert_eq!(votes(&raft), [Some(true), None, Some(false)], "a candidate");
}

#[test]
fn after_the_last_term_nobody_asks_for_votes() {
    for (term, role) in [(TERM_MAX - 1, "pre-candidate"), (TERM_MAX, "follower")] {
        let mut raft = follower(1, 3, term, &[]);
        (0..ELECTION_TICKS_MAX).for_each(|_| raft.tick());
        assert_eq!(raft.role().name(), role);
    }
}
