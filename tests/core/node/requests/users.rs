//! Changes of users, and what needs members of a newer version.

use super::*;

/// In a new cluster, a follower hears a little later than its leader that the members count versions.
#[test]
fn only_a_leader_that_is_up_to_date_refuses_what_needs_versions() {
    let compact = || Request::Write { command: Command::Compact { revision: 1 }.to_bytes().into() };
    let (mut node, mut leading) = (follower(), leader());
    for node in [&mut node, &mut leading] {
        for number in [2, 3] {
            node.peer_connected(Peer { version: NEWEST_LEVEL, ..peer(number) });
        }
    }
    node.request(1, compact(), Routing::Forward { client: 1, after: 0 });
    let outgoing = turn(&mut node);
    assert_eq!((forwarded(&outgoing).len(), outgoing.answers), (1, vec![]));
    let refused = refusal(&mut leading, compact()).expect("a refusal");
    assert!(refused.message.contains("versions of keys are not counted"), "{refused:?}");
}

fn lock() -> Vec<u8> {
    Command::Users(UsersChange::Set { name: "default", rules: b"off" }).to_bytes()
}

fn locks() -> Request {
    Request::Write { command: lock().into() }
}

/// Promise: Users change only when all members support them.
#[test]
fn the_first_change_of_users_needs_all_members_and_each_has_to_know_users() {
    let mut node = leader();
    let why =
        |node: &mut Node| refusal(node, locks()).map(|failure| (failure.code, failure.message));
    let (code, message) = why(&mut node).expect("nobody is connected");
    assert_eq!(code, FailureCode::NotPossible);
    assert!(
        message.contains("is not connected") && message.ends_with("nothing was done"),
        "{message}"
    );
    (2..=3).for_each(|number| node.peer_connected(peer(number)));
    let (_, message) = why(&mut node).expect("they are too old");
    assert!(message.contains("has an older version"), "{message}");
    (2..=3).for_each(|number| node.peer_connected(Peer { version: NEWEST_LEVEL, ..peer(number) }));
    assert_eq!(why(&mut node), None);
    hear(&mut node, node_of(2), accepted(1, 2));
    turn(&mut node);
    node.peer_unreachable(node_of(3));
    assert_eq!(why(&mut node), None, "from now on a majority is enough");
}

/// Otherwise an older node could be admitted, and would end at the first entry that it cannot apply.
#[test]
fn the_level_falls_once_neither_the_state_nor_the_log_has_anything_newer() {
    let mut node = leader();
    (2..=3).for_each(|number| node.peer_connected(Peer { version: NEWEST_LEVEL, ..peer(number) }));
    for (index, rules) in (2..).zip(["off", "reset on nopass ~* &* +@all"]) {
        assert!(!node.wants_snapshot());
        let change = UsersChange::Set { name: "default", rules: rules.as_bytes() };
        let command = Command::Users(change).to_bytes().into();
        node.request(index, Request::Write { command }, Routing::Redirect);
        turn(&mut node);
        hear(&mut node, node_of(2), accepted(1, index));
        turn(&mut node);
        assert_eq!(node.level(), USERS_LEVEL);
    }
    assert!(node.machine().users().are_initial() && node.wants_snapshot());
    let position = node.begin_snapshot();
    while !node.snapshot_piece(1 << 10).1 {}
    node.snapshot_saved(position);
    assert_eq!((node.level(), node.wants_snapshot()), (FIRST_LEVEL, false));
    assert_eq!(refusal(&mut node, put(b"v")), None);
    commit(&mut node);
    assert_eq!(node.level(), FIRST_LEVEL, "an ordinary write does not raise it");
}

/// The leader looks at all members. A follower may not be connected to each.
#[test]
fn a_follower_passes_a_first_change_of_users_on_if_its_leader_understands_it() {
    for (version, is_passed_on) in [(NEWEST_LEVEL, true), (FIRST_LEVEL, false)] {
        let mut node = follower();
        node.peer_connected(Peer { version, ..peer(2) });
        ask(&mut node, 1, locks());
        let outgoing = turn(&mut node);
        assert_eq!(forwarded(&outgoing).len(), usize::from(is_passed_on), "version {version}");
        assert_eq!(outgoing.answers.len(), usize::from(!is_passed_on), "version {version}");
    }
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

/// It does not know yet that the members count versions since the last entry.
#[test]
fn a_leader_that_has_yet_to_apply_entries_takes_what_needs_versions() {
    let mut node = leader();
    (2..=3).for_each(|number| node.peer_connected(Peer { version: NEWEST_LEVEL, ..peer(number) }));
    tick(&mut node, &[node_of(2)]);
    ask(&mut node, 1, Request::Member(MemberRequest::Level { level: NEWEST_LEVEL }));
    turn(&mut node);
    hear(&mut node, node_of(2), accepted(1, 2));
    assert_eq!((node.raft().commit_index(), node.machine().applied()), (2, 1));
    let command = Command::Compact { revision: 1 }.to_bytes().into();
    ask(&mut node, 2, Request::Write { command });
    assert_eq!(turn(&mut node).answers, [(1, Answer::Member { index: 2, leader: 1 })]);
    assert_eq!(node.raft().log().last().index, 3, "it is proposed");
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
