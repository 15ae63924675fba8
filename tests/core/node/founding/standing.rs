//! What nodes tell each other before they belong to a cluster, message by message.

use super::*;
use crate::support::common::core::{HEARTBEAT_TICKS, append};
use raftkv_kv::{FLOOR_LEVEL, NEWEST_LEVEL};
use raftkv_raft::Distrust;

/// The node of this number, as it introduces itself.
fn peer(number: u64, standing: Standing) -> Peer {
    Peer {
        id: id_of(number),
        name: format!("raft-{number}"),
        address: format!("raft-{number}:6000"),
        standing,
        limits: None,
        version: VERSION_MAX,
    }
}

fn id_of(number: u64) -> NodeId {
    node_id(number, 1000 * number + 1)
}

/// The founding of a cluster of these voters.
fn founding(cluster_id: u64, voters: &[u64]) -> Membership {
    let member = |at: &u64| {
        let (name, address) = (format!("raft-{at}"), format!("raft-{at}:6000"));
        (id_of(*at), Member { name, address, is_voter: true })
    };
    Membership { cluster_id, members: voters.iter().map(member).collect(), ..Membership::default() }
}

/// A node with the founding of a cluster in its log.
fn member_of(number: u64, founding: Membership) -> Node {
    let payload = Payload::Members(founding.into());
    let entries = vec![Entry { term: FOUNDING_TERM, index: 1, payload }];
    let hard_state = HardState { term: FOUNDING_TERM, voted_for: None };
    node_with(number, 1, Restored { hard_state, entries, ..Restored::default() })
}

/// What the node sends after a tick.
fn after_tick(node: &mut Node) -> Vec<(NodeId, NodeMessage)> {
    node.tick();
    sent(node)
}

/// Whom it tells its standing without being asked, and what.
fn told(node: &mut Node) -> Vec<(NodeId, Standing)> {
    let told = |(to, message)| match message {
        NodeMessage::Standing { question: 0, standing } => Some((to, standing)),
        _ => None,
    };
    after_tick(node).into_iter().filter_map(told).collect()
}

#[test]
fn an_empty_node_hears_of_a_cluster_that_is_founded_without_it() {
    let mut room = Room::new();
    room.auto_members = false;
    room.start(3, 1);
    (0..3).for_each(|number| room.start(number, 1));
    assert_eq!(room.nodes[&3].standing_to_tell(), Standing::Empty);
    room.run_until("a leader", |room| room.nodes.values().any(|node| node.raft().is_leader()));
    room.run();
    let outside = &room.nodes[&3];
    assert!(outside.meets_a_cluster());
    assert_eq!(outside.standing(), Standing::Empty);
    assert_eq!(outside.standing_to_tell(), Standing::Contacted);
}

#[test]
fn a_node_says_its_standing_once_and_again_when_it_has_changed() {
    let mut node = empty_node(3, 1, true);
    [1, 2].into_iter().for_each(|number| node.peer_connected(peer(number, Standing::Empty)));
    let all = |standing| vec![(id_of(1), standing), (id_of(2), standing)];
    assert_eq!(told(&mut node), all(Standing::Empty));
    (0..5).for_each(|_| assert_eq!(told(&mut node), []));
    let standing = Standing::Member { cluster_id: 9 };
    node.receive(id_of(1), NodeMessage::Standing { question: 0, standing })
        .expect("an empty node belongs to no other cluster");
    assert_eq!(told(&mut node), all(Standing::Contacted));
    (0..5).for_each(|_| assert_eq!(told(&mut node), []));
}

#[test]
fn a_member_of_another_cluster_is_distrusted_as_soon_as_it_says_so() {
    let other = Standing::Member { cluster_id: 8 };
    for (standing, expected) in [
        (Standing::Member { cluster_id: 7 }, Ok(())),
        (Standing::Empty, Ok(())),
        (Standing::Lost, Ok(())),
        (other, Err(Distrust::OtherCluster)),
    ] {
        let mut node = member_of(0, founding(7, &[0, 1, 2]));
        node.peer_connected(peer(1, Standing::Empty));
        let message = NodeMessage::Standing { question: 0, standing };
        assert_eq!(node.receive(id_of(1), message), expected, "{standing:?}");
    }
}

#[test]
fn what_is_on_the_disk_decides_the_standing() {
    let term = |term| HardState { term, voted_for: None };
    let founded = founding(7, &[0, 1, 2]);
    for (restored, expected) in [
        (Restored::default(), Standing::Empty),
        (Restored { hard_state: term(FOUNDING_TERM), ..Restored::default() }, Standing::Empty),
        (
            Restored { hard_state: term(FOUNDING_TERM + 1), ..Restored::default() },
            Standing::Contacted,
        ),
        (Restored { lost_in_term: 1, ..Restored::default() }, Standing::Lost),
    ] {
        let case = format!("{restored:?}");
        assert_eq!(node_with(0, 1, restored).standing(), expected, "{case}");
    }
    assert_eq!(member_of(0, founded).standing(), Standing::Member { cluster_id: 7 });
}

#[test]
fn a_founder_says_why_it_waits_for_each_of_the_others() {
    for (standing, why) in [
        (Some(Standing::Contacted), Some("knows a cluster already")),
        (Some(Standing::Lost), Some("its disk has lost its data")),
        (Some(Standing::Member { cluster_id: 9 }), Some("belongs to a cluster")),
        (Some(Standing::Empty), None),
        (None, Some("not connected")),
    ] {
        let mut node = empty_node(0, 1, true);
        node.peer_connected(peer(2, Standing::Empty));
        standing.into_iter().for_each(|standing| node.peer_connected(peer(1, standing)));
        let expected: Vec<_> = why.into_iter().map(|why| ("raft-1".to_string(), why)).collect();
        assert_eq!(node.founding_waits_for(), expected);
    }
}

/// Whom the founder asks after a tick, and the number of its question.
fn asked(node: &mut Node) -> (Vec<u64>, u64) {
    let (mut asked, mut number_of_question) = (Vec::new(), 0);
    for (to, message) in after_tick(node) {
        if let NodeMessage::AskStanding { question } = message {
            asked.push(number(to));
            number_of_question = question;
        }
    }
    (asked, number_of_question)
}

fn answer(node: &mut Node, from: u64, question: u64, standing: Standing) {
    node.receive(id_of(from), NodeMessage::Standing { question, standing })
        .expect("this node belongs to no other cluster");
}

/// What they said when they connected may be out of date.
#[test]
fn a_founder_asks_all_others_until_each_has_answered_that_it_is_empty() {
    let mut node = empty_node(0, 1, true);
    (1..3).for_each(|number| node.peer_connected(peer(number, Standing::Empty)));
    let (both, question) = asked(&mut node);
    assert_eq!(both, [1, 2]);
    assert_ne!(question, 0);
    answer(&mut node, 1, question, Standing::Empty);
    answer(&mut node, 2, question.wrapping_add(1), Standing::Empty);
    answer(&mut node, 2, 0, Standing::Empty);
    let again: Vec<_> = (0..2 * HEARTBEAT_TICKS).map(|_| asked(&mut node)).collect();
    let one = (vec![2], question);
    let nobody = (vec![], 0);
    assert_eq!(
        again,
        [one.clone(), nobody.clone(), one, nobody],
        "the others, with each heartbeat"
    );
    assert!(!node.raft().is_founded());

    // Node 1 has lost its disk, and comes back with another one.
    let new = Peer { id: node_id(1, 77), ..peer(1, Standing::Empty) };
    node.peer_unreachable(id_of(1));
    node.peer_connected(new.clone());
    let (both, next) = asked(&mut node);
    assert_eq!(both, [1, 2]);
    assert_ne!(next, question);
    answer(&mut node, 2, next, Standing::Empty);
    let empty = NodeMessage::Standing { question: next, standing: Standing::Empty };
    node.receive(new.id, empty).expect("this node belongs to no other cluster");
    node.tick();
    let membership = node.raft().membership();
    let voters = founding(0, &[0, 1, 2]).members;
    assert!(membership.members.values().eq(voters.values()), "{membership:?}");
    assert!(membership.contains(new.id) && membership.cluster_id != 0);
}

#[test]
fn only_the_initial_member_with_the_lowest_number_founds_a_cluster() {
    for (founder, expected) in [(0, vec![1, 2]), (1, vec![]), (2, vec![])] {
        let mut node = empty_node(founder, 1, true);
        let others = (0..3).filter(|number| *number != founder);
        others.for_each(|number| node.peer_connected(peer(number, Standing::Empty)));
        assert_eq!(asked(&mut node).0, expected, "node {founder}");
    }
}

/// A founder answers, too: it may be asked by a process that has another list of initial members.
#[test]
fn a_node_answers_the_question_whether_it_is_empty() {
    let mut node = empty_node(1, 1, true);
    node.peer_connected(peer(0, Standing::Empty));
    told(&mut node);
    for (standing, expected) in [
        (Standing::Empty, Standing::Empty),
        (Standing::Member { cluster_id: 9 }, Standing::Contacted),
    ] {
        node.peer_connected(peer(5, standing));
        node.receive(id_of(0), NodeMessage::AskStanding { question: 77 }).expect("a question");
        let answer = NodeMessage::Standing { question: 77, standing: expected };
        assert_eq!(sent(&mut node), [(id_of(0), answer)]);
    }
}

#[test]
fn a_new_cluster_has_the_newest_level_that_all_founders_understand() {
    for (versions, level) in [
        ([NEWEST_LEVEL, NEWEST_LEVEL], NEWEST_LEVEL),
        ([NEWEST_LEVEL + 1, NEWEST_LEVEL], NEWEST_LEVEL),
        ([NEWEST_LEVEL, FLOOR_LEVEL], FLOOR_LEVEL),
    ] {
        let mut node = empty_node(0, 1, true);
        for (number, version) in (1..).zip(versions) {
            node.peer_connected(Peer { version, ..peer(number, Standing::Empty) });
        }
        let (others, question) = asked(&mut node);
        others.into_iter().for_each(|from| answer(&mut node, from, question, Standing::Empty));
        node.tick();
        assert!(node.raft().is_founded());
        assert_eq!(node.raft().membership().level, level, "{versions:?}");
    }
}

#[test]
fn a_node_accepts_a_founding_only_if_it_is_a_voter_and_has_nothing() {
    let valid = || founding(7, &[0, 1, 2]);
    let mut as_learner = valid();
    as_learner.members.get_mut(&id_of(1)).expect("a member").is_voter = false;
    let damaged = node_with(1, 1, Restored { lost_in_term: 1, ..Restored::default() });
    let empty = || empty_node(1, 1, true);
    for (what, mut node, founding, expected) in [
        ("valid", empty(), valid(), 7),
        ("without an id", empty(), founding(0, &[0, 1, 2]), 0),
        ("of others", empty(), founding(7, &[0, 2, 3]), 0),
        ("as a learner", empty(), as_learner, 0),
        ("too new", empty(), Membership { level: NEWEST_LEVEL + 1, ..valid() }, 0),
        ("for a damaged node", damaged, valid(), 0),
        ("for a member of another", member_of(1, founding(8, &[0, 1, 2])), valid(), 8),
    ] {
        node.receive(id_of(0), NodeMessage::Found(founding.into())).expect("a founding");
        assert_eq!(node.raft().membership().cluster_id, expected, "{what}");
    }
}

/// A leader sends them its whole log anyway.
#[test]
fn the_founding_goes_to_voters_that_have_nothing_until_there_is_a_leader() {
    let mut node = member_of(0, founding(7, &[0, 1, 2, 3, 4]));
    for (number, standing) in [
        (1, Standing::Empty),
        (2, Standing::Contacted),
        (3, Standing::Lost),
        (4, Standing::Member { cluster_id: 7 }),
        (5, Standing::Empty),
    ] {
        node.peer_connected(peer(number, standing));
    }
    let mut told = || -> Vec<u64> {
        let is_founding = |message: &NodeMessage| matches!(message, NodeMessage::Found(_));
        let messages = after_tick(&mut node).into_iter();
        messages.filter(|(_, message)| is_founding(message)).map(|(to, _)| number(to)).collect()
    };
    let all: Vec<Vec<u64>> = (0..4).map(|_| told()).collect();
    assert_eq!(
        all,
        [vec![1, 2], vec![1, 2], vec![], vec![1, 2]],
        "at once, and with each heartbeat"
    );
    let heartbeat = NodeMessage::Raft(append(2, (1, FOUNDING_TERM), 1, Vec::new()));
    node.receive(id_of(4), heartbeat).expect("a leader");
    node.peer_connected(peer(1, Standing::Empty));
    let told = |node: &mut Node| {
        let messages = after_tick(node).into_iter();
        messages.filter(|(_, message)| matches!(message, NodeMessage::Found(_))).count()
    };
    let counts: Vec<usize> = (0..4).map(|_| told(&mut node)).collect();
    assert_eq!(counts, [1, 0, 0, 0], "a new connection, and once");
}
