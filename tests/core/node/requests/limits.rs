//! Requests that are refused: too long for a member, no room on the disk or in the store, no sense.

use super::*;
use crate::support::common;

/// Connects a follower with these limits for keys and values, in bytes.
fn meets(node: &mut Node, number: u64, limits: Option<(u32, u32)>) {
    let limits =
        limits.map(|(key_bytes_max, value_bytes_max)| Limits { key_bytes_max, value_bytes_max });
    node.peer_connected(Peer { limits, ..peer(number) });
}

/// Promise: The members' smallest key and value limits apply; larger, earlier values still replicate.
#[test]
fn a_write_beyond_another_members_limits_is_refused_and_names_it() {
    let mut node = leader();
    let value = vec![0; 1000];
    let usual = Some((4096, Limits::default().value_bytes_max));
    meets(&mut node, 2, usual);
    meets(&mut node, 3, usual);
    assert_eq!(refusal(&mut node, put(&value)), None, "nobody takes less");
    assert_eq!(node.cluster_limits().trouble(&Limits::default()), None);
    meets(&mut node, 3, Some((4096, 999)));
    let failure = refusal(&mut node, put(&value)).expect("node 3 takes less");
    assert_eq!(failure.code, FailureCode::TooLarge);
    let name =
        |node: &Node, number| node.raft().membership().members[&node_of(number)].name.clone();
    let three = name(&node, 3);
    assert_eq!(
        failure.message,
        format!(
            "value of 1000 bytes, the limit is 999 bytes: send a shorter value, or raise --value-bytes-max; {three} takes no \
             more, and has to store it as well: nothing was done, give all nodes the same limits"
        )
    );
    assert_eq!(refusal(&mut node, put(&value[1..])), None);
    let trouble = node.cluster_limits().trouble(&Limits::default()).expect("they differ");
    assert!(trouble.contains(&format!("{three} takes 999")), "{trouble}");
    // Reads have no such limit.
    assert_eq!(refusal(&mut node, Request::Get { key: vec![0; 1000].into() }), None);
    meets(&mut node, 3, Some((4096, 2000)));
    assert_eq!(refusal(&mut node, put(&value)), None, "it has come back with another limit");
    // The follower will store later what is written while it is away.
    meets(&mut node, 3, Some((4096, 999)));
    node.peer_unreachable(node_of(3));
    meets(&mut node, 2, None);
    assert!(refusal(&mut node, put(&value)).is_some());
    meets(&mut node, 2, Some((0, 1 << 20)));
    let failure = refusal(&mut node, put(b"")).expect("node 2 takes no key at all");
    assert!(failure.message.starts_with("key of 1 bytes, the limit is 0"), "{}", failure.message);
    let two = name(&node, 2);
    assert!(failure.message.contains(&format!("{two} takes no more")), "{}", failure.message);
}

#[test]
fn a_node_names_the_members_whose_limits_are_below_its_own() {
    let own = Limits::default();
    let Limits { key_bytes_max: keys, value_bytes_max: values } = own;
    let mut node = leader();
    let (two, three) = (node_of(2).to_string(), node_of(3).to_string());
    for (limits_of_two, limits_of_three, expected) in [
        ((keys, 999), (100, values), [Some(&three), Some(&two)]),
        ((keys, 999), (keys, 999), [None, Some(&two)]),
        ((100, values), (100, values), [Some(&two), None]),
        ((keys + 1, values + 1), (keys, values), [None, None]),
        ((keys, 999), (keys, 998), [None, Some(&three)]),
        ((keys, values), (keys, values), [None, None]),
    ] {
        meets(&mut node, 2, Some(limits_of_two));
        meets(&mut node, 3, Some(limits_of_three));
        let found = node.cluster_limits();
        let case = (limits_of_two, limits_of_three);
        assert_eq!([found.of_keys.as_ref(), found.of_values.as_ref()], expected, "{case:?}");
        assert_eq!(found.trouble(&own).is_some(), expected != [None, None], "{case:?}");
    }
    assert_eq!(node.cluster_limits().limits, own, "all are alike again");
}

#[test]
fn a_node_that_joins_brings_its_limits() {
    let mut node = leader();
    let limits = Some(Limits { value_bytes_max: 999, ..Limits::default() });
    node.peer_connected(Peer { standing: Standing::Empty, limits, ..peer(9) });
    assert_eq!(refusal(&mut node, put(&[0; 1000])), None, "it is no member yet");
    let joined = |node: &Node| node.raft().membership().contains(node_of(9));
    ticks_until(&mut node, &[node_of(2)], joined);
    tick(&mut node, &[node_of(2)]);
    assert!(refusal(&mut node, put(&[0; 1000])).is_some());
}

/// Promise: The members' smallest key and value limits apply; larger, earlier values still replicate.
#[test]
fn a_transaction_is_no_way_around_the_limits_of_another_member() {
    let mut node = leader();
    let limits = Limits { value_bytes_max: 100_000, ..Limits::default() };
    meets(&mut node, 2, Some((limits.key_bytes_max, limits.value_bytes_max)));
    let transaction = |value: &[u8], steps: usize| {
        let mut buffer = StepBuffer::default();
        (0..steps)
            .for_each(|_| buffer.push(&TransactionStep::Write(WriteOp::Put { key: b"k", value })));
        let watched = WatchedBuffer::default();
        let transaction = Transaction {
            watched: watched.watched(),
            answer_bytes_max: 1000,
            steps: buffer.steps(),
            reply: None,
        };
        let op = WriteOp::Timed { stamp: 0, op: TimedOp::Transaction(transaction) };
        Request::Write { command: Command::Write { request: None, op }.to_bytes().into() }
    };
    assert_eq!(refusal(&mut node, transaction(&[0; 100_000], 2)), None);
    assert!(refusal(&mut node, transaction(&[0; 100_001], 1)).is_some(), "a value");
    let failure = refusal(&mut node, transaction(&[0; 100_000], 3)).expect("the whole entry");
    assert!(failure.message.starts_with("command of 300"), "{}", failure.message);
}

/// Promise: A full store refuses growth, accepts deletes, and recovers.
#[test]
fn a_full_store_refuses_growth_and_accepts_everything_else() {
    let mut node = leader();
    node.limit_store(Some(1000));
    let put = |key: &'static [u8], value: &'static [u8]| write(None, WriteOp::Put { key, value });
    for key in [b"a", b"b", b"c"] {
        assert_eq!(refusal(&mut node, put(key, b"12345")), None);
        assert_eq!(commit(&mut node).len(), 1);
    }
    assert_eq!(node.no_growth(), None);
    assert_eq!(refusal(&mut node, put(b"d", &[0; 880])), None, "the last one may go beyond it");
    // Writes that are not committed yet count, too. The next one waits until they are applied.
    assert_eq!(refusal(&mut node, put(b"e", b"")), None);
    assert!(node.has_requests_at_closed_gate());
    commit(&mut node);
    let answers = turn(&mut node).answers;
    let [(77, Answer::Failed(failure))] = &answers[..] else { panic!("{answers:?}") };
    assert!(failure.is_store_full() && !failure.code.outcome_is_unknown(), "{failure:?}");
    assert_eq!(node.no_growth(), Some(NoGrowth::Store));
    for refused in [
        put(b"e", b""),
        put(b"a", b"123456"),
        write(None, WriteOp::Append { key: b"a", value: b"x", bytes_max: 100 }),
        write(None, WriteOp::Increment { key: b"n", delta: 1 }),
        put_for_a_while(),
    ] {
        assert!(
            refusal(&mut node, refused.clone()).is_some_and(|it| it.is_store_full()),
            "{refused:?}"
        );
    }
    let expiry = Expiry::After(100);
    let expire =
        TimedOp::Expire { key: b"a", expiry, condition: TimeCondition::Always, get: false };
    for taken in [
        put(b"a", b"54321"),
        put(b"b", b""),
        write(None, WriteOp::Append { key: b"a", value: b"", bytes_max: 100 }),
        write(None, WriteOp::Timed { stamp: 0, op: expire }),
        Request::Get { key: b"a".as_slice().into() },
        write(None, WriteOp::Delete { key: b"d" }),
    ] {
        assert_eq!(refusal(&mut node, taken.clone()), None, "{taken:?}");
    }
    commit(&mut node);
    assert_eq!(node.no_growth(), None);
    assert_eq!(refusal(&mut node, put(b"e", b"")), None, "there is room again");
    // Writes that were committed no longer count twice.
    commit(&mut node);
    node.limit_store(Some(node.machine().store().stored_bytes() + 1));
    assert_eq!(refusal(&mut node, put(b"f", b"")), None);
}

/// Promise: A full store refuses growth, accepts deletes, and recovers.
#[test]
fn a_full_store_does_not_call_a_retry_not_done() {
    let mut node = leader();
    let open = Request::Write { command: Command::OpenSession.to_bytes().into() };
    assert_eq!(refusal(&mut node, open), None);
    commit(&mut node);
    let session = node.machine().applied();
    let request = Some(RequestId { session, sequence: 1 });
    let put = || write(request, WriteOp::Put { key: b"k", value: b"0123456789" });
    let other = write(None, WriteOp::Put { key: b"other", value: b"" });
    // To carry it out again would need room.
    for request in [put(), other, write(None, WriteOp::Delete { key: b"k" })] {
        assert_eq!(refusal(&mut node, request), None);
        commit(&mut node);
    }
    node.limit_store(Some(10));
    assert_eq!(node.no_growth(), Some(NoGrowth::Store));
    node.request(8, put(), Routing::Redirect);
    let answers = turn(&mut node).answers;
    assert!(
        matches!(answers[..], [(8, Answer::Written { outcome: Outcome::Put, .. })]),
        "{answers:?}"
    );
}

/// A node of 0.1.0 may have such commands in its log, so applying them still works.
#[test]
fn commands_that_make_no_sense_never_reach_the_log() {
    let mut node = leader();
    let put = WriteOp::Put { key: b"a", value: b"1" };
    let zeroth = write(Some(RequestId { session: 2, sequence: 0 }), put);
    let failure = refusal(&mut node, zeroth).expect("sequences begin with 1");
    assert_eq!(failure.code, FailureCode::Malformed, "{failure:?}");
    let range = |keys_max, partial| Range {
        start: b""[..].into(),
        end: None,
        reverse: false,
        pattern: None,
        with_values: false,
        keys_max,
        partial,
    };
    let read = |keys_max, partial| Request::Read(ReadOp::Range(range(keys_max, partial)));
    let failure = refusal(&mut node, read(0, true)).expect("a pager would never end");
    assert_eq!(failure.code, FailureCode::Malformed, "{failure:?}");
    let (nothing, mut steps) = (WatchedBuffer::default(), StepBuffer::default());
    steps.push(&TransactionStep::Read(ReadOp::Range(range(0, true))));
    let transaction = TimedOp::Transaction(Transaction {
        watched: nothing.watched(),
        answer_bytes_max: 1000,
        steps: steps.steps(),
        reply: None,
    });
    let transaction = write(None, WriteOp::Timed { stamp: 0, op: transaction });
    assert!(refusal(&mut node, transaction).is_some(), "nor in a transaction");
    assert_eq!(refusal(&mut node, read(1, true)), None);
    assert_eq!(refusal(&mut node, read(0, false)), None, "no keys are no keys");
}

/// `cltraft` opens a session before its first write.
#[test]
fn a_full_disk_accepts_deletes_even_in_a_new_session() {
    let mut node = leader();
    node.refuse_growth(true);
    let open = Request::Write { command: Command::OpenSession.to_bytes().into() };
    let op = WriteOp::Delete { key: b"k" };
    let delete = Request::Write { command: Command::Write { request: None, op }.to_bytes().into() };
    for (ticket, request) in [(1, open), (2, delete)] {
        ask(&mut node, ticket, request);
    }
    assert_eq!(turn(&mut node).answers, []);
    assert_eq!(node.raft().log().last().index, 3, "both are proposed");
}

/// Ticks. Node 2 answers every message. Returns whether the leader asks it to take over.
fn is_told_to_take_over(node: &mut Node, ticks: u32) -> bool {
    (0..ticks).any(|_| {
        node.tick();
        turn(node).messages.into_iter().filter(|(to, _)| *to == node_of(2)).any(|(_, message)| {
            match message {
                NodeMessage::Raft(Message::AppendEntries { round, .. }) => {
                    let last = node.raft().log().last().index;
                    hear(node, node_of(2), accepted_in_round(1, last, round));
                    false
                }
                message => matches!(message, NodeMessage::Raft(Message::TimeoutNow { .. })),
            }
        })
    })
}

/// Promise: A nearly full leader transfers leadership, without flapping.
#[test]
fn a_leader_without_room_on_its_disk_hands_over_to_a_voter_with_room() {
    const LONG: u32 = 10 * common::core::ELECTION_TICKS_MAX;
    let mut node = leader();
    node.peer_connected(peer(2));
    let says = |node: &mut Node, disk| {
        node.receive(
            node_of(2),
            NodeMessage::NodeStatus { disk, http_port: 0, stays_learner: false },
        )
        .expect("it is heard");
    };
    assert!(!is_told_to_take_over(&mut node, LONG), "there is room");
    node.refuse_growth(true);
    assert!(!is_told_to_take_over(&mut node, LONG), "version 0.1.0 does not say what it has");
    says(&mut node, DiskSpace::Low);
    assert!(!is_told_to_take_over(&mut node, LONG), "it has no more room than this one");
    says(&mut node, DiskSpace::Ok);
    assert_eq!(node.gave_way_to(), None);
    assert!(is_told_to_take_over(&mut node, 2 * common::core::HEARTBEAT_TICKS));
    assert_eq!(node.gave_way_to(), Some((1, node_of(2))));
}

/// Promise: A nearly full leader transfers leadership, without flapping.
#[test]
fn a_new_leader_waits_before_it_hands_over_for_lack_of_room() {
    let mut node = leader();
    node.peer_connected(peer(2));
    node.refuse_growth(true);
    let status =
        NodeMessage::NodeStatus { disk: DiskSpace::Ok, http_port: 0, stays_learner: false };
    node.receive(node_of(2), status).expect("it is heard");
    assert!(!is_told_to_take_over(&mut node, 4 * common::core::ELECTION_TICKS_MAX));
    assert!(is_told_to_take_over(&mut node, 10 * common::core::ELECTION_TICKS_MAX));
}

#[test]
fn a_successor_is_a_voter_with_room_that_answers_and_has_most_of_the_log() {
    let learner = node_of(9);
    let says = |node: &mut Node, from: NodeId, disk| {
        let status = NodeMessage::NodeStatus { disk, http_port: 0, stays_learner: true };
        node.receive(from, status).expect("a status is never wrong");
    };
    let mut node = leader();
    for number in [2, 3, 9] {
        let standing = if number == 9 { Standing::Empty } else { peer(number).standing };
        node.peer_connected(Peer { standing, ..peer(number) });
        says(&mut node, node_of(number), DiskSpace::Ok);
    }
    let two_and_learner = [node_of(2), learner];
    ticks_until(&mut node, &two_and_learner, |node| node.raft().has_caught_up(learner));
    assert_eq!(node.voter_with_room(), Some(node_of(2)), "node 3 is silent, and the last no voter");
    says(&mut node, node_of(2), DiskSpace::Low);
    assert_eq!(node.voter_with_room(), None);
    assert!(node.members_without_room().eq([node_of(2)]));
    node.refuse_growth(true);
    assert!(node.members_without_room().eq([node_of(1), node_of(2)]));

    says(&mut node, node_of(2), DiskSpace::Ok);
    tick(&mut node, &[node_of(2), node_of(3)]);
    ask(&mut node, 1, put(b"v"));
    tick(&mut node, &[node_of(3)]);
    assert_eq!(node.voter_with_room(), Some(node_of(3)), "node 2 lacks an entry");
}

#[test]
fn what_a_disk_and_a_store_lack_has_a_name_and_a_message() {
    assert_eq!(DiskSpace::ALL.map(DiskSpace::name), ["ok", "low", "none"]);
    assert_eq!(NoGrowth::ALL.map(NoGrowth::name), ["disk", "store"]);
    for (what, part) in
        [(NoGrowth::Disk, "disk is nearly full"), (NoGrowth::Store, "--store-bytes-max")]
    {
        assert!(what.in_words().contains(part), "{}", what.in_words());
    }
}

#[test]
fn a_node_forgets_the_oldest_changes_when_they_take_too_much_memory() {
    for (bytes_max, forgets) in [(20_000, true), (10_000_000, false)] {
        let mut node = alone(|_| {});
        node.limit_history(bytes_max);
        (0..100).for_each(|_| drop(answered(&mut node, put(&[7; 1000]))));
        assert_eq!(node.machine().history().first() > 50, forgets, "{bytes_max} bytes");
    }
}

/// An append to a long value copies it, because the old one stays until the end of the transaction.
#[test]
fn a_transaction_may_append_to_any_amount_of_long_values() {
    const VALUE_BYTES: usize = 16 << 20;
    let mut node = alone(|config| config.limits.value_bytes_max = 17 << 20);
    let append = |keys: &[&[u8]]| {
        let mut steps = StepBuffer::default();
        for key in keys {
            let op = WriteOp::Append { key, value: b"x", bytes_max: 17 << 20 };
            steps.push(&TransactionStep::Write(op));
        }
        let (watched, steps) = (WatchedBuffer::default(), steps.steps());
        let watched = watched.watched();
        let transaction = Transaction { watched, answer_bytes_max: 1000, steps, reply: None };
        write(None, WriteOp::Timed { stamp: 0, op: TimedOp::Transaction(transaction) })
    };
    let keys: [&[u8]; 5] = [b"a", b"b", b"c", b"d", b"e"];
    let value = vec![7; VALUE_BYTES];
    for key in keys {
        answered(&mut node, write(None, WriteOp::Put { key, value: &value }));
    }
    let answer = answered(&mut node, append(&keys));
    assert_eq!(keys.map(|key| node.machine().store().value_bytes(key)), [Some(VALUE_BYTES + 1); 5]);
    assert!(matches!(answer, Answer::Written { .. }), "{answer:?}");
}
