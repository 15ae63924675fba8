//! Old, repeated and rejected messages. They include fast back-up (section 5.3), and never shorten a
//! log.

use super::*;
use crate::support::common::core::*;
use proptest::prelude::*;
use raftkv_raft::Waits;
use raftkv_raft::{AppendOutcome, Distrust, Index, Message, Position, Raft, Ready};

fn is_rejection(message: &Message) -> bool {
    let Message::AppendReply { outcome, .. } = message else { return false };
    matches!(outcome, AppendOutcome::Rejected { .. })
}

/// Passes messages until the follower has the leader's log. Returns how many it rejected.
fn rejections_until_caught_up(leader: &mut Raft, follower: &mut Raft) -> usize {
    let mut rejections = 0;
    for _ in 0..200 {
        for message in sent_to(leader, 2) {
            step(follower, 1, message);
        }
        for (_, message) in sent(follower) {
            rejections += usize::from(is_rejection(&message));
            step(leader, 2, message);
        }
        if follower.log().last() == leader.log().last() && !leader.has_ready(Waits::default()) {
            return rejections;
        }
    }
    panic!("not caught up: {:?} and {:?}", terms(leader), terms(follower));
}

/// A deposed leader left 50 entries. To replace them takes two round trips, not 50.
/// Promise: Many conflicting entries cost few round trips.
#[test]
fn fifty_conflicting_entries_are_passed_in_few_round_trips() {
    let common = [1; 10];
    let log = |tail: &[u64]| [&common[..], tail].concat();
    let cases = [
        (log(&[3; 50]), log(&[2; 50]), 2),
        (log(&[3]), log(&[2; 50]), 2),
        (log(&[3; 50]), log(&[]), 1),
        (log(&[3; 50]), log(&[2; 5]), 2),
        // One round trip for each term that only one of the logs has.
        (log(&[[3; 10], [5; 10]].concat()), log(&[[2; 10], [4; 10]].concat()), 4),
    ];
    for (leader_log, follower_log, round_trips) in cases {
        let mut leader = leader(1, 3, 9, &leader_log);
        // The leader's first message was lost. It begins again at the end of its log.
        leader.peer_connected(2);
        let mut follower = follower(2, 3, 9, &follower_log);
        let rejections = rejections_until_caught_up(&mut leader, &mut follower);
        assert!(rejections <= round_trips, "{rejections} rejections of {follower_log:?}");
        assert_eq!(terms(&leader), terms(&follower));
    }
}

/// A leader's messages to follower 2. Each has the entries proposed by then, and some overlap.
fn stream_of_appends() -> Vec<Message> {
    let mut leader = leader(1, 3, 3, &[1, 2]);
    let mut messages = Vec::new();
    for number in 0..8 {
        propose(&mut leader, number);
        if number % 3 == 1 {
            leader.peer_connected(2);
        }
        messages.extend(sent_to(&mut leader, 2));
        if number % 2 == 0 {
            step(&mut leader, 2, accepted(3, number as Index));
        }
    }
    messages
}

proptest! {
    /// Messages may be repeated, reordered or lost. The follower's log still only grows towards the
    /// leader's.
    #[test]
    fn old_messages_of_the_leader_never_shorten_the_log(
        order in prop::collection::vec(any::<prop::sample::Index>(), 1..60)
    ) {
        let messages = stream_of_appends();
        let mut raft = follower(2, 3, 3, &[]);
        let mut last = 0;
        let mut commit = 0;
        for index in order {
            step(&mut raft, 1, index.get(&messages).clone());
            turn(&mut raft);
            prop_assert!(raft.log().last().index >= last, "{last} entries were there");
            prop_assert!(raft.commit_index() >= commit, "{commit} was committed");
            last = raft.log().last().index;
            commit = raft.commit_index();
        }
        let expected = [1, 2, 3, 3, 3, 3, 3, 3, 3, 3, 3];
        prop_assert_eq!(terms(&raft), &expected[..last as usize]);
    }
}

/// A late message begins below the commit index, and overlaps entries that can no longer change.
#[test]
fn an_old_message_below_the_commit_index_is_accepted_and_changes_nothing() {
    let mut raft = follower(2, 3, 1, &[]);
    step(&mut raft, 1, append(1, (0, 0), 3, entries(1, &[1, 1, 1, 1])));
    turn(&mut raft);
    step(&mut raft, 1, append(1, (0, 0), 1, entries(1, &[1])));
    let Ready { entries, messages, .. } = turn(&mut raft);
    assert_eq!((entries.len(), messages), (0, vec![(1, accepted(1, 3))]));
    assert_eq!((raft.log().last().index, raft.commit_index()), (4, 3));
}

/// The follower has caught up meanwhile.
/// Promise: Late rejections change nothing.
#[test]
fn a_late_rejection_is_ignored() {
    let mut raft = leader(1, 3, 3, &[1, 2, 2]);
    let late = rejected(3, 3, (1, 1));
    step(&mut raft, 2, late.clone());
    assert_eq!(spans(&sent_to(&mut raft, 2)), [(2, 4)]);
    step(&mut raft, 2, late.clone());
    assert!(!raft.has_ready(Waits::default()), "it is not about the present probe");
    step(&mut raft, 2, accepted(3, 4));
    turn(&mut raft);
    propose(&mut raft, 8);
    assert_eq!(spans(&sent_to(&mut raft, 2)), [(5, 5)]);
    step(&mut raft, 2, late);
    step(&mut raft, 2, rejected(3, 4, (1, 1)));
    assert!(!raft.has_ready(Waits::default()), "messages under way stay under way");
    propose(&mut raft, 8);
    assert_eq!(spans(&sent_to(&mut raft, 2)), [(6, 6)]);
}

/// The leader never repeats entries that the follower has acknowledged, whatever the rejection hints.
/// Promise: Late rejections change nothing.
#[test]
fn a_rejection_does_not_go_back_behind_the_match() {
    let mut raft = settled_leader(1, 3, 3, &[1, 2, 2]);
    propose(&mut raft, 8);
    turn(&mut raft);
    propose(&mut raft, 8);
    turn(&mut raft);
    step(&mut raft, 2, rejected(3, 5, (1, 1)));
    assert_eq!(spans(&sent_to(&mut raft, 2)), [(5, 6)]);
}

/// Otherwise it would confirm all later reads of this leader, even after it has stopped answering.
/// Promise: A leader believes no answer to what it never sent.
#[test]
fn an_answer_to_a_read_round_that_has_not_begun_is_refused() {
    let mut raft = leader(1, 3, 1, &[]);
    step(&mut raft, 2, accepted(1, 1));
    turn(&mut raft);
    assert_eq!(raft.step(2, accepted_in_round(1, 1, 1_000)), Err(Distrust::NeverSent));
    assert!(raft.read(7));
    turn(&mut raft);
    assert_eq!(raft.take_reads(), [], "nobody has answered since it arrived");
    step(&mut raft, 2, accepted_in_round(1, 1, 1));
    assert_eq!(raft.take_reads().len(), 1);
}

/// A node would never be ready again, because it would wait for entries that do not exist.
#[test]
fn a_commit_index_that_a_leader_has_invented_ends_with_its_term() {
    let mut raft = follower(2, 3, 1, &[]);
    step(&mut raft, 1, append(1, (0, 0), 1 << 60, entries(1, &[1])));
    assert_eq!((raft.known_commit(), raft.commit_index()), (1 << 60, 1));
    step(&mut raft, 3, append(2, (1, 1), 1, Vec::new()));
    assert_eq!(raft.known_commit(), 1);
}

/// An entry that no node has cannot be committed.
/// Promise: A leader believes no answer to what it never sent.
#[test]
fn an_acknowledgement_beyond_the_log_is_not_believed() {
    let mut raft = leader(1, 3, 1, &[]);
    assert_eq!(raft.step(2, accepted(1, 1_000)), Err(Distrust::NeverSent));
    assert_eq!((raft.commit_index(), raft.match_indexes()[0]), (0, (2, 0)));
    assert_eq!(propose(&mut raft, 8), 2);
    turn(&mut raft);
    assert_eq!(raft.commit_index(), 0);
}

/// Every later leader has what is committed (section 5.4.3). So the sender has lost its data.
#[test]
fn a_message_with_another_entry_in_the_place_of_a_committed_one_is_refused() {
    let snapshot = |last_included_index, last_included_term| Message::InstallSnapshot {
        term: 3,
        last_included_index,
        last_included_term,
        offset: 0,
        data: b""[..].into(),
        done: false,
    };
    for (message, contradicted) in [
        (append(3, (2, 2), 2, vec![]), None),
        (append(3, (2, 1), 2, vec![]), Some(2)),
        (append(3, (1, 2), 2, entries(2, &[3])), Some(2)),
        (append(3, (1, 2), 2, entries(2, &[2, 3])), None),
        (append(3, (3, 1), 2, vec![]), None),
        (append(4, (2, 4), 2, vec![]), Some(2)),
        // It is late, and its leader may have been a sound one.
        (append(2, (2, 1), 2, vec![]), None),
        (snapshot(1, 2), None),
        (snapshot(1, 1), Some(1)),
        (snapshot(2, 3), Some(2)),
        (snapshot(9, 2), None),
        (snapshot(9, 1), Some(2)),
    ] {
        let mut raft = follower(2, 3, 3, &[2, 2, 2]);
        step(&mut raft, 1, append(3, (3, 2), 2, vec![]));
        assert_eq!(raft.commit_index(), 2);
        let expected = contradicted.map_or(Ok(()), |index| Err(Distrust::Committed { index }));
        assert_eq!(raft.step(1, message.clone()), expected, "{message:?}");
        assert!(expected.is_ok() || (raft.term(), terms(&raft)) == (3, vec![2, 2, 2]));
    }
}

/// Its disk has lost them. Raft assumes that this does not happen, so the caller has to know.
#[test]
fn a_follower_that_lacks_what_it_acknowledged_is_reported_and_gets_it_again() {
    let mut raft = settled_leader(1, 3, 1, &[]);
    let last = propose(&mut raft, 8);
    turn(&mut raft);
    accepts(&mut raft, 2, last);
    step(&mut raft, 3, rejected(1, last, (1, 1)));
    assert_eq!(raft.take_forgetful(), [], "node 3 has never had it");
    raft.peer_connected(2);
    turn(&mut raft);
    step(&mut raft, 2, rejected(1, last, (1, 1)));
    assert_eq!(raft.take_forgetful(), [(2, Position { index: last, term: 1 })]);
    assert_eq!(spans(&sent_to(&mut raft, 2)), [(last, last)]);
}
