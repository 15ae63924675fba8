//! Changes of users.

use super::*;

fn lock() -> Vec<u8> {
    Command::Users(UsersChange::Set { name: "default", rules: b"off" }).to_bytes()
}

fn locks() -> Request {
    Request::Write { command: lock().into() }
}

/// What the client does next at the same node sees the change.
#[test]
fn a_client_hears_of_a_change_of_users_once_its_own_node_has_applied_it() {
    for (request, waits) in [(locks(), true), (put(b"v"), false)] {
        let mut node = follower();
        node.peer_connected(Peer { version: NEWEST_LEVEL, ..peer(2) });
        ask(&mut node, 1, request.clone());
        let (_, id) = forwarded(&turn(&mut node))[0];
        let answer = Answer::Written { outcome: Outcome::Put, index: 1, leader: 2 };
        node.receive(node_of(2), NodeMessage::ForwardReply { id, answer }).expect("a reply");
        assert_eq!(turn(&mut node).answers.is_empty(), waits, "{request:?}");
        let Request::Write { command } = request else { unreachable!("both write") };
        let entry = Entry { term: 1, index: 1, payload: Payload::Command(command) };
        hear(&mut node, node_of(2), append(1, (0, 0), 1, vec![entry]));
        assert_eq!(turn(&mut node).answers.len(), usize::from(waits));
    }
}

/// Promise: A change of users holds everywhere once it is acknowledged.
#[test]
fn a_leader_refuses_what_only_older_users_have_allowed() {
    let mut node = leader();
    (2..=3).for_each(|number| node.peer_connected(Peer { version: NEWEST_LEVEL, ..peer(number) }));
    node.request(1, locks(), Routing::Redirect);
    turn(&mut node);
    hear(&mut node, node_of(2), accepted(1, 2));
    turn(&mut node);
    let mut refused = |request, users| {
        let forward = NodeMessage::Forward(of_fields(9, users, request));
        node.receive(node_of(2), forward).unwrap();
        turn(&mut node).messages.into_iter().any(|(_, message)| {
            matches!(message, NodeMessage::ForwardReply { answer: Answer::Failed(failure), .. }
                if failure.code == FailureCode::Overloaded)
        })
    };
    assert!(refused(put(b"a"), 0), "this node has just started");
    assert!(!refused(put(b"a"), 2));
    let how_far = Request::Read(ReadOp::Versions(Vec::new()));
    assert!(!refused(how_far, 0), "otherwise no node could catch up with the users when it must");
}

/// Otherwise a restart of all nodes would let everybody in for a moment.
/// Promise: A restart never suspends authentication.
#[test]
fn a_new_leader_applies_changes_of_users_before_it_takes_requests() {
    let payload = Payload::Command(lock().into());
    let restored = Restored {
        hard_state: HardState { term: 1, voted_for: None },
        entries: vec![Entry { term: 1, index: 1, payload }],
        ..Restored::default()
    };
    let mut node = Node::new(node().config().clone(), restored, Machine::default());
    assert!(!node.has_state());
    win(&mut node, 2);
    ask(&mut node, 1, put(b"a"));
    assert_eq!((turn(&mut node).answers, node.raft().log().last().index), (vec![], 2));
    hear(&mut node, node_of(2), accepted(2, 2));
    let outgoing = turn(&mut node);
    assert!(node.has_state());
    let answers = [outgoing.answers, turn(&mut node).answers].concat();
    assert!(
        matches!(&answers[..], [(1, Answer::Failed(failure))]
        if failure.code == FailureCode::Overloaded),
        "{answers:?}"
    );
}
