//! Requests at a leader: when each is answered, and what it sees.

use super::*;

#[test]
fn a_write_is_answered_once_it_is_committed() {
    let mut node = leader();
    ask(&mut node, 7, put(b"a"));
    assert_eq!(turn(&mut node).answers, []);
    hear(&mut node, node_of(3), accepted(1, 2));
    let answer = Answer::Written { outcome: Outcome::Put, index: 2, leader: 1 };
    assert_eq!(turn(&mut node).answers, [(7, answer)]);
    assert_eq!(node.requests_pending(), 0);
}

/// Promise: "Not done" is reported only when it is certain.
#[test]
fn a_redirected_write_is_unknown_as_soon_as_leadership_is_lost() {
    let mut node = leader();
    node.request(7, put(b"a"), Routing::Redirect);
    turn(&mut node);
    hear(&mut node, node_of(3), append(2, (0, 0), 0, Vec::new()));
    assert_eq!(failures(&turn(&mut node)), [(7, FailureCode::OutcomeUnknown)]);
    assert_eq!(node.requests_pending(), 0);
}

/// A leader was paused. One message from its successor replaces its entries, and says that the new ones
/// are committed.
/// Promise: "Not done" is reported only when it is certain.
#[test]
fn a_write_whose_log_index_has_another_entry_is_unknown() {
    for payload in [Payload::Noop, Payload::Command(Command::OpenSession.to_bytes().into())] {
        let mut node = leader();
        node.request(7, put(b"a"), Routing::Redirect);
        turn(&mut node);
        let entry = Entry { term: 2, index: 2, payload };
        hear(&mut node, node_of(3), append(2, (1, 1), 2, vec![entry]));
        assert_eq!(failures(&turn(&mut node)), [(7, FailureCode::OutcomeUnknown)]);
        assert_eq!((node.machine().applied(), node.requests_pending()), (2, 0));
    }
}

/// The new leader may commit the write itself.
#[test]
fn a_write_that_a_new_leader_commits_is_answered() {
    let mut node = leader();
    ask(&mut node, 7, put(b"a"));
    turn(&mut node);
    let entry = Entry { term: 2, index: 3, payload: Payload::Noop };
    hear(&mut node, node_of(3), append(2, (2, 1), 2, vec![entry]));
    let answer = Answer::Written { outcome: Outcome::Put, index: 2, leader: 1 };
    assert_eq!(turn(&mut node).answers, [(7, answer)]);
}

#[test]
fn a_redirected_read_is_not_done_once_leadership_is_lost() {
    let mut node = leader();
    node.request(7, get(), Routing::Redirect);
    turn(&mut node);
    hear(&mut node, node_of(3), append(2, (0, 0), 0, Vec::new()));
    assert_eq!(failures(&turn(&mut node)), [(7, FailureCode::NotLeader)]);
    assert_eq!(node.requests_pending(), 0);
}

/// What a turn applies may make keys expire at once. Their removal waits for the next turn, because this
/// turn's entries are already on their way to the disk.
#[test]
fn a_turn_ends_with_no_entry_that_the_disk_did_not_get() {
    let mut node = leader();
    node.set_time(10_000);
    ask(&mut node, 1, put_for_a_while());
    turn(&mut node);
    node.set_time(20_000);
    hear(&mut node, node_of(2), accepted(1, 2));
    for (last, removed) in [(2, false), (3, false), (3, true)] {
        node.release_queue_untried();
        let (ready, _) = node.begin_flush(Waits::default());
        node.note_persisted(ready);
        node.end_flush().expect("entries can be applied");
        assert_eq!(node.raft().log().last().index, last);
        assert_eq!(node.machine().store().is_empty(), removed);
        hear(&mut node, node_of(2), accepted(1, last));
    }
}

pub fn values(outgoing: &TurnOutput) -> Vec<(Ticket, Vec<u8>)> {
    let value = |(ticket, answer): &(Ticket, Answer)| match answer {
        Answer::Value { value: Some(value), .. } => (*ticket, value.to_vec()),
        Answer::Found { found: Found::Values(values), .. } => match &values[..] {
            [Some(value)] => (*ticket, value.to_vec()),
            other => panic!("{ticket} is answered {other:?}"),
        },
        other => panic!("{ticket} is answered {other:?}"),
    };
    outgoing.answers.iter().map(value).collect()
}

/// Until then, the state may lack writes that an earlier leader has acknowledged.
/// Promise: No earlier round or term confirms a read.
#[test]
fn a_new_leader_looks_nothing_up_before_it_has_applied_what_is_committed() {
    const ENTRIES: u64 = 10_000;
    let mut node = follower();
    let entry = |index: u64| match put(&index.to_be_bytes()) {
        Request::Write { command } => Entry { term: 1, index, payload: Payload::Command(command) },
        other => panic!("{other:?}"),
    };
    hear(&mut node, node_of(2), append(1, (0, 0), 0, (1..=ENTRIES).map(entry).collect()));
    turn(&mut node);
    while node.raft().role().name() != "pre-candidate" {
        node.tick();
    }
    turn(&mut node);
    hear(&mut node, node_of(3), pre_vote(2, true));
    turn(&mut node);
    hear(&mut node, node_of(3), vote(2, true));
    turn(&mut node);
    hear(&mut node, node_of(3), accepted(2, ENTRIES + 1));
    turn(&mut node);
    let (applied, commit_index) = (node.machine().applied(), node.raft().commit_index());
    assert!(applied > 0 && applied < commit_index && commit_index == ENTRIES + 1);
    ask(&mut node, 1, get());
    let outgoing = turn(&mut node);
    assert_eq!((&outgoing.answers[..], node.machine().applied()), (&[][..], commit_index));
    hear(&mut node, node_of(3), accepted_in_round(2, commit_index, round_of(&outgoing)));
    assert_eq!(values(&turn(&mut node)), [(1, ENTRIES.to_be_bytes().to_vec())]);
}

/// The client sent them without waiting. The leader has all of them before it does the first one.
#[test]
fn reads_and_writes_of_a_connection_take_effect_in_their_order() {
    let mut node = leader();
    let commit_index = node.raft().commit_index();
    let requests = [get(), put(b"old"), get(), get(), put(b"new"), get()];
    for (ticket, request) in (1..).zip(requests) {
        let after = node.raft().log().last().index;
        node.request(ticket, request, Routing::Forward { client: 1, after });
    }
    let round = round_of(&turn(&mut node));
    hear(&mut node, node_of(2), accepted_in_round(1, commit_index + 2, round));
    let answers: Vec<(Ticket, Option<Vec<u8>>)> = turn(&mut node)
        .answers
        .into_iter()
        .filter_map(|(ticket, answer)| match answer {
            Answer::Value { value, .. } => Some((ticket, value.map(|value| value.to_vec()))),
            Answer::Written { .. } => None,
            other => panic!("{ticket} is answered {other:?}"),
        })
        .collect();
    let (old, new) = (Some(b"old".to_vec()), Some(b"new".to_vec()));
    assert_eq!(answers, [(1, None), (3, old.clone()), (4, old), (6, new)]);
}

/// An entry that an earlier leader did not commit may be lost, and another one may have its index.
#[test]
fn a_read_does_not_wait_for_an_entry_that_the_log_does_not_have() {
    let mut node = leader();
    let commit_index = node.raft().commit_index();
    node.request(1, get(), Routing::Forward { client: 1, after: commit_index + 100 });
    let round = round_of(&turn(&mut node));
    hear(&mut node, node_of(2), accepted_in_round(1, commit_index, round));
    assert!(matches!(turn(&mut node).answers[..], [(1, Answer::Value { value: None, .. })]));
}

/// The value was there when the client asked, and nobody else led then. It does not matter how long the
/// confirmation takes.
#[test]
fn a_value_is_looked_up_on_arrival_and_sent_once_the_leader_is_confirmed() {
    for request in [get(), Request::Read(ReadOp::Values(vec![b"k"[..].into()]))] {
        let mut node = leader();
        ask(&mut node, 1, put(b"old"));
        turn(&mut node);
        hear(&mut node, node_of(2), accepted(1, 2));
        turn(&mut node);
        ask(&mut node, 2, request);
        ask(&mut node, 3, put(b"new"));
        let outgoing = turn(&mut node);
        assert_eq!(outgoing.answers, []);
        hear(&mut node, node_of(2), accepted(1, 3));
        assert!(matches!(turn(&mut node).answers[..], [(3, Answer::Written { .. })]));
        hear(&mut node, node_of(2), accepted_in_round(1, 3, round_of(&outgoing)));
        assert_eq!(values(&turn(&mut node)), [(2, b"old".to_vec())]);
    }
}

#[test]
fn changes_are_forgotten_when_they_are_as_old_as_they_may_be_and_not_before() {
    const AGE: u64 = 64;
    let mut node = leader();
    node.limit_age_of_changes(AGE);
    let mut made_at = Vec::new();
    for index in [2, 3] {
        node.request(index, put(b"v"), Routing::Redirect);
        turn(&mut node);
        hear(&mut node, node_of(2), accepted(1, index));
        turn(&mut node);
        made_at.push(node.now_ticks());
        node.tick();
    }
    let first = |node: &Node| node.machine().history().first();
    for (index, made_at) in [2, 3].into_iter().zip(made_at) {
        while first(&node) <= index {
            assert!(node.now_ticks() <= made_at + AGE + 1, "{index} is too old");
            node.tick();
        }
        assert!(node.now_ticks() >= made_at + AGE, "{index} is too young");
        assert_eq!(first(&node), index + 1);
    }
}

#[test]
fn keys_that_expire_one_after_the_other_need_no_other_entry_to_go() {
    let mut node = alone(|_| {});
    for (time, key) in [(10_000, b"a"), (10_050, b"b"), (10_100, b"c")] {
        node.set_time(time);
        assert_eq!(node.wall_ms(), time);
        let (condition, expiry) = (Condition::Always, Expiry::After(1000));
        let op = TimedOp::Set { key, value: b"v", condition, get: false, expiry };
        answered(&mut node, write(None, WriteOp::Timed { stamp: 0, op }));
    }
    for (time, left) in [(11_000, 2), (11_050, 1), (11_100, 0)] {
        node.set_time(time);
        (0..3).for_each(|_| drop(tick(&mut node, &[])));
        assert_eq!(node.machine().store().len(), left);
    }
    assert_eq!(node.tally().expired, 3);
}

/// Otherwise the node would have to remember when each of them was made.
#[test]
fn changes_are_forgotten_together_if_little_time_was_between_them() {
    const AGE: u64 = 6400;
    let mut node = alone(|_| {});
    node.limit_age_of_changes(AGE);
    ticks_until(&mut node, &[], |node| node.now_ticks() % 100 == 10);
    let made_at = node.now_ticks();
    for _ in 0..5 {
        answered(&mut node, put(b"v"));
        (0..10).for_each(|_| node.tick());
    }
    let newest = node.machine().applied();
    while node.machine().history().first() <= 2 {
        node.tick();
    }
    assert_eq!(node.machine().history().first(), newest + 1);
    let age = node.now_ticks() - made_at;
    assert!((AGE..=AGE + AGE / 64).contains(&age), "{age} ticks");
}
