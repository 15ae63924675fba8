//! No request meets a key whose time has come: its removal is in the log first.

use super::*;
use raftkv_kv::EXPIRED_PER_ENTRY_MAX;

fn set_until(key: &[u8], at: i64) -> Request {
    let (condition, expiry) = (Condition::Always, Expiry::At(at));
    let op = TimedOp::Set { key, value: b"41", condition, get: false, expiry };
    write(None, WriteOp::Timed { stamp: 0, op })
}

fn increment(key: &[u8]) -> Request {
    write(None, WriteOp::Increment { key, delta: 1 })
}

fn get_of(key: &[u8]) -> Request {
    Request::Get { key: key.into() }
}

fn outcome(answer: &Answer) -> &Outcome {
    match answer {
        Answer::Written { outcome, .. } => outcome,
        other => panic!("{other:?}"),
    }
}

fn value(answer: &Answer) -> Option<&[u8]> {
    match answer {
        Answer::Value { value, .. } => value.as_deref(),
        other => panic!("{other:?}"),
    }
}

/// Node 2 accepts everything until so many requests are answered.
fn answers(node: &mut Node, count: usize) -> Vec<Answer> {
    let mut answers = Vec::new();
    for _ in 0..1000 {
        answers.extend(tick(node, &[node_of(2)]).answers);
        if answers.len() >= count {
            answers.sort_by_key(|(ticket, _)| *ticket);
            return answers.into_iter().map(|(_, answer)| answer).collect();
        }
    }
    panic!("only {answers:?}");
}

fn last_index(node: &Node) -> u64 {
    node.raft().log().last().index
}

/// A leader whose key `k` has just reached its time.
fn with_due_key(mut node: Node) -> Node {
    node.set_time(10_000);
    ask(&mut node, 1, set_until(b"k", 10_100));
    answers(&mut node, 1);
    node.set_time(10_100);
    node
}

/// Promise: No request meets a key after its expiry time, and an expired key never returns.
#[test]
fn a_write_after_the_expiry_time_makes_a_new_key_that_stays() {
    let mut node = with_due_key(leader());
    let before = last_index(&node);
    (2..=4).for_each(|ticket| ask(&mut node, ticket, increment(b"k")));
    assert_eq!(last_index(&node), before + 4, "one removal serves all three");
    let outcomes: Vec<_> = answers(&mut node, 3).iter().map(outcome).cloned().collect();
    assert_eq!(outcomes, [1, 2, 3].map(Outcome::Counter));
    node.set_time(20_000);
    ask(&mut node, 5, get());
    assert_eq!(value(&answers(&mut node, 1)[0]), Some(&b"3"[..]));
    assert_eq!(node.tally().expired, 1);
}

/// Promise: No request meets a key after its expiry time, and an expired key never returns.
#[test]
fn an_expiry_time_counts_before_its_own_entry_is_applied() {
    let mut node = leader();
    node.set_time(10_000);
    ask(&mut node, 1, set_until(b"k", 10_002));
    node.set_time(10_001);
    ask(&mut node, 2, increment(b"k"));
    node.set_time(10_002);
    ask(&mut node, 3, increment(b"k"));
    let answers = answers(&mut node, 3);
    assert_eq!(outcome(&answers[1]), &Outcome::Counter(42));
    assert_eq!(outcome(&answers[2]), &Outcome::Counter(1));
}

/// Promise: No request meets a key after its expiry time, and an expired key never returns.
#[test]
fn a_new_leader_honours_the_expiry_times_in_entries_that_it_has_not_applied() {
    let mut node = follower();
    let Request::Write { command } = set_until(b"k", 10_100) else { unreachable!("it writes") };
    let entry = Entry { term: 1, index: 1, payload: Payload::Command(command) };
    hear(&mut node, node_of(2), append(1, (0, 0), 0, vec![entry]));
    turn(&mut node);
    win(&mut node, 2);
    node.set_time(10_100);
    ask(&mut node, 1, increment(b"k"));
    assert_eq!(outcome(&answers(&mut node, 1)[0]), &Outcome::Counter(1));
}

#[test]
fn a_clock_that_steps_back_hides_no_expiry_time_that_the_log_has_passed() {
    let mut node = with_due_key(leader());
    ask(&mut node, 2, set_until(b"other", 99_000));
    node.set_time(5_000);
    ask(&mut node, 3, increment(b"k"));
    assert_eq!(outcome(&answers(&mut node, 2)[1]), &Outcome::Counter(1));
}

/// If the read were answered sooner, another leader whose clock is behind could bring the key back.
/// Promise: Only a log entry expires a key, so all nodes agree.
#[test]
fn a_read_of_a_due_key_waits_until_its_removal_is_committed_and_later_reads_wait_behind_it() {
    let mut node = with_due_key(leader());
    let committed = last_index(&node);
    for (ticket, key) in [(2, b"a"), (3, b"k"), (4, b"b")] {
        ask(&mut node, ticket, get_of(key));
    }
    let round = round_of(&turn(&mut node));
    assert_eq!(last_index(&node), committed + 1, "the removal is proposed, once");
    hear(&mut node, node_of(2), accepted_in_round(1, committed, round));
    let tickets = |node: &mut Node| -> Vec<(Ticket, bool)> {
        turn(node).answers.iter().map(|(of, answer)| (*of, value(answer).is_some())).collect()
    };
    assert_eq!(tickets(&mut node), [(2, false)]);
    hear(&mut node, node_of(2), accepted_in_round(1, committed + 1, round));
    assert_eq!(tickets(&mut node), [(3, false), (4, false)]);
}

#[test]
fn requests_that_meet_no_due_key_get_no_entry_ahead_of_them() {
    let mut node = with_due_key(leader());
    let before = last_index(&node);
    ask(&mut node, 2, get_of(b"other"));
    ask(&mut node, 3, increment(b"other"));
    ask(&mut node, 4, Request::Read(ReadOp::Digest));
    assert_eq!(last_index(&node), before + 1);
}

const MANY: usize = 3 * EXPIRED_PER_ENTRY_MAX as usize;

/// A leader at which `k` expires last of very many keys that are all due.
fn with_backlog(mut node: Node) -> Node {
    node.set_time(10_000);
    for number in 0..MANY {
        ask(&mut node, number as Ticket, set_until(format!("many:{number}").as_bytes(), 10_050));
    }
    answers(&mut node, MANY);
    with_due_key(node)
}

/// Promise: One turn removes a bounded number of expired keys.
#[test]
fn amid_very_many_due_keys_a_request_waits_only_for_its_own() {
    let mut node = with_backlog(leader());
    ask(&mut node, 2, increment(b"k"));
    assert_eq!(outcome(&answers(&mut node, 1)[0]), &Outcome::Counter(1));
    assert!(node.machine().store().len() > MANY / 2, "the others go in the background");
    ticks_until(&mut node, &[node_of(2)], |node| node.machine().store().len() == 1);
    assert_eq!(node.tally().expired, MANY as u64 + 1);
}

#[test]
fn for_a_search_all_due_keys_go_first_in_bounded_entries() {
    let mut node = with_backlog(leader());
    let before = last_index(&node);
    ask(&mut node, 2, Request::Read(ReadOp::RandomKey));
    assert_eq!(last_index(&node), before + 4, "three bounded entries, and one for the rest");
    let answer = answers(&mut node, 1).remove(0);
    assert!(matches!(&answer, Answer::Found { found, .. } if *found == Found::Values(vec![None])));
}

/// Promise: One turn removes a bounded number of expired keys.
#[test]
fn a_sweep_of_many_keys_takes_several_turns() {
    let mut node = leader();
    node.set_time(10_000);
    node.limit_entry_work(1);
    for number in 0..MANY {
        ask(&mut node, number as Ticket, set_until(format!("many:{number}").as_bytes(), 10_001));
    }
    node.set_time(10_001);
    ask(&mut node, MANY as Ticket, increment(b"many:999"));
    ticks_until(&mut node, &[node_of(2)], |node| node.machine().is_applying());
    assert_eq!(outcome(&answers(&mut node, 1)[0]), &Outcome::Counter(1));
    assert_eq!(node.machine().store().len(), 1);
}

/// A follower whose key `k` is due by its own clock.
fn follower_with_due_key() -> Node {
    let mut node = follower();
    let Request::Write { command } = set_until(b"k", 10_100) else { unreachable!("it writes") };
    let entry = Entry { term: 1, index: 1, payload: Payload::Command(command) };
    hear(&mut node, node_of(2), append(1, (0, 0), 1, vec![entry]));
    turn(&mut node);
    node.set_time(10_100);
    node
}

/// Answers the node's next question with this index. Returns the keys that the question has named.
fn answer_question(node: &mut Node, index: u64) -> Vec<Vec<u8>> {
    let question =
        turn(node).messages.into_iter().find_map(|(_, message)| match forward_in(&message) {
            Some((id, Request::Read(ReadOp::Versions(keys)))) => Some((id, keys)),
            _ => None,
        });
    let (id, keys) = question.expect("it asks the leader");
    let answer = Answer::Found { found: Found::Versions(vec![0; keys.len()]), index, leader: 2 };
    node.receive(node_of(2), NodeMessage::ForwardReply { id, answer }).expect("a reply");
    keys.iter().map(|key| key.to_vec()).collect()
}

#[test]
fn a_follower_asks_the_leader_about_a_due_key_and_keeps_the_order_of_its_reads() {
    let mut node = follower_with_due_key();
    for (ticket, key) in [(1, b"a"), (2, b"k"), (3, b"b")] {
        ask(&mut node, ticket, get_of(key));
    }
    assert!(answer_question(&mut node, 1).is_empty());
    assert!(matches!(turn(&mut node).answers[..], [(1, _)]));
    assert_eq!(answer_question(&mut node, 2), [b"k"]);
    assert_eq!(turn(&mut node).answers, []);
    let op = WriteOp::Timed { stamp: 10_100, op: TimedOp::RemoveExpired { keys_max: u32::MAX } };
    let Request::Write { command } = write(None, op) else { unreachable!("it writes") };
    let entry = Entry { term: 1, index: 2, payload: Payload::Command(command) };
    hear(&mut node, node_of(2), append(1, (1, 1), 2, vec![entry]));
    let answers = turn(&mut node).answers;
    let values: Vec<_> = answers.iter().map(|(of, answer)| (*of, value(answer))).collect();
    assert_eq!(values, [(2, None), (3, None)]);
}

#[test]
fn a_follower_whose_clock_is_ahead_returns_what_the_leader_has_not_removed() {
    let mut node = follower_with_due_key();
    ask(&mut node, 1, get());
    answer_question(&mut node, 1);
    assert_eq!(turn(&mut node).answers, []);
    assert_eq!(answer_question(&mut node, 1), [b"k"]);
    assert_eq!(value(&turn(&mut node).answers[0].1), Some(&b"41"[..]));
}
