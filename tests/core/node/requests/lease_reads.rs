//! Reads at a leader that has a read lease, and the messages that give it one.

use super::*;
use std::time::Duration;

const NOW: Duration = Duration::from_secs(1);
const PROMISE: Duration = Duration::from_millis(200);

fn leader_with_the_option() -> Node {
    let mut node = leader();
    node.enable_lease_reads(PROMISE);
    node.set_clock(NOW);
    (2..=3).for_each(|number| node.peer_connected(peer(number)));
    turn(&mut node);
    node
}

fn is_promised(node: &mut Node) {
    let promise = NodeMessage::Promise { term: 1, asked_at: NOW, length: PROMISE };
    node.receive(node_of(2), promise).expect("it was asked for");
}

fn tickets_with_values(outgoing: &TurnOutput) -> Vec<Ticket> {
    let values =
        outgoing.answers.iter().filter(|(_, answer)| matches!(answer, Answer::Value { .. }));
    values.map(|(ticket, _)| *ticket).collect()
}

#[test]
fn a_read_is_answered_in_its_turn_without_a_message_while_the_lease_lasts() {
    let mut node = leader_with_the_option();
    is_promised(&mut node);
    ask(&mut node, 1, get());
    let outgoing = turn(&mut node);
    assert_eq!((tickets_with_values(&outgoing), outgoing.messages), (vec![1], vec![]));

    node.set_clock(NOW + PROMISE);
    ask(&mut node, 2, get());
    let outgoing = turn(&mut node);
    assert_eq!(outgoing.answers, []);
    hear(&mut node, node_of(2), accepted_in_round(1, 1, round_of(&outgoing)));
    assert_eq!(tickets_with_values(&turn(&mut node)), [2]);
    assert_eq!((node.tally().reads, node.tally().lease_reads), (2, 1));
}

#[test]
fn a_lease_read_does_not_overtake_reads_that_wait_for_a_round() {
    let mut node = leader_with_the_option();
    ask(&mut node, 1, get());
    assert_eq!(turn(&mut node).answers, []);
    is_promised(&mut node);
    ask(&mut node, 2, get());
    assert_eq!(tickets_with_values(&turn(&mut node)), [1, 2]);
}

#[test]
fn a_lease_read_waits_for_the_earlier_write_of_its_client() {
    let mut node = leader_with_the_option();
    is_promised(&mut node);
    ask(&mut node, 1, put(b"new"));
    let after = node.raft().log().last().index;
    node.request(2, get(), Routing::Forward { client: 1, after });
    assert_eq!(turn(&mut node).answers, []);
    let answers = commit(&mut node);
    let Some((2, Answer::Value { value, .. })) = answers.last() else { panic!("{answers:?}") };
    assert_eq!(value.as_deref(), Some(&b"new"[..]));
}

#[test]
fn a_node_that_drops_its_state_still_gives_promises() {
    let mut node = follower();
    node.enable_lease_reads(PROMISE);
    node.set_clock(NOW);
    node.discard_state();
    let entries = vec![Entry { term: 2, index: 1, payload: Payload::Noop }];
    hear(&mut node, node_of(2), append(2, (0, 0), 0, entries));
    turn(&mut node);
    let request = NodeMessage::RequestPromise { term: 2, asked_at: Duration::ZERO };
    node.receive(node_of(2), request).expect("it leads");
    let promise = NodeMessage::Promise { term: 2, asked_at: Duration::ZERO, length: PROMISE };
    assert!(turn(&mut node).messages.contains(&(node_of(2), promise)));
}

#[test]
fn a_lease_read_fails_with_the_write_that_it_waits_for() {
    let mut node = leader_with_the_option();
    is_promised(&mut node);
    ask(&mut node, 1, put(b"new"));
    let after = node.raft().log().last().index;
    node.request(2, get(), Routing::Forward { client: 1, after });
    let mut answers = Vec::new();
    while node.requests_pending() > 0 {
        assert!(node.now_ticks() < 1000, "they wait for ever");
        answers.extend(tick(&mut node, &[]).answers);
    }
    let failed = answers.iter().filter(|(_, answer)| matches!(answer, Answer::Failed(_)));
    assert_eq!(failed.map(|(ticket, _)| *ticket).collect::<Vec<_>>(), [1, 2]);
}
