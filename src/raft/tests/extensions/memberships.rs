//! The members that a log names.

use crate::support::common::core::*;
use raftkv_raft::{
    Entry, HardState, Index, Membership, NUMBER_MAX, Payload, RaftConfig, Waits, node_id, number,
};
use std::collections::BTreeSet;
use std::rc::Rc;

/// An entry of term 1 that names the voters 1 to `voters`.
pub fn members(index: Index, voters: u64) -> Entry {
    let payload = Payload::Members(Membership::of_voters(1..=voters).into());
    Entry { term: 1, index, payload }
}

/// Section 6: "a server always uses the latest configuration in its log, regardless of whether the entry
/// is committed".
#[test]
fn after_a_cut_the_members_are_those_of_the_newest_entry_that_is_left() {
    let log = vec![entry(1, 1), members(2, 4), entry(3, 1), members(4, 5), entry(5, 1)];
    for (cut, voters, named_at) in [(1, 3, 0), (2, 3, 0), (3, 4, 2), (4, 4, 2), (5, 5, 4)] {
        let hard_state = HardState { term: 1, voted_for: None };
        let mut raft = from_disk(config(2, 3), hard_state, log.clone());
        assert_eq!(raft.membership().voter_count(), 5);
        let before = if cut == 1 { (0, 0) } else { (cut - 1, 1) };
        step(&mut raft, 1, append(2, before, 0, entries(cut, &[2])));
        let left = (raft.membership().voter_count(), raft.membership_index());
        assert_eq!(left, (voters, named_at), "cut at {cut}");
    }
}

#[test]
fn a_node_takes_no_members_that_its_own_cluster_cannot_have() {
    let of = |cluster_id| Rc::new(Membership { cluster_id, ..Membership::of_voters(1..=3) });
    let mut raft = started(RaftConfig { voters: BTreeSet::new(), ..config(1, 3) }, 0, &[]);
    assert!(raft.can_become(&of(7)) && raft.can_become(&of(8)), "it belongs to none yet");
    assert!(!raft.can_become(&of(0)), "it could not tell others where it belongs");
    raft.found(of(7));
    assert!(raft.can_become(&of(7)) && !raft.can_become(&of(8)));
    let mut learners = Membership::clone(&of(7));
    learners.members.values_mut().for_each(|member| member.is_voter = false);
    assert!(!raft.can_become(&learners.into()), "there is always a voter");
}

/// The others learn of the founding meanwhile.
#[test]
fn the_first_voter_campaigns_two_heartbeats_after_the_founding() {
    let ticks_until_it_asks = |id| {
        let config = RaftConfig { voters: BTreeSet::new(), heartbeat_ticks: 3, ..config(id, 3) };
        let mut raft = started(config, 0, &[]);
        raft.found(Rc::new(Membership { cluster_id: 7, ..Membership::of_voters(1..=3) }));
        turn(&mut raft);
        let asks = |_: &u32| {
            raft.tick();
            raft.has_ready(Waits::default())
        };
        (1..=ELECTION_TICKS_MAX).find(asks).expect("it asks")
    };
    assert_eq!(ticks_until_it_asks(1), 6);
    assert!([2, 3].iter().all(|id| ticks_until_it_asks(*id) >= ELECTION_TICKS_MIN));
}

#[test]
fn an_id_has_the_number_of_the_node_whatever_its_folder_has_drawn() {
    for at in [0, 1, 2, NUMBER_MAX] {
        let ids = [0, 1, u64::MAX].map(|drawn| node_id(at, drawn));
        assert_eq!(ids.map(number), [at; 3]);
        assert_eq!(BTreeSet::from(ids).len(), 3, "each folder has an id of its own");
    }
    let members = Membership::of_voters([node_id(1, 5), node_id(2, 6)]);
    assert_eq!((members.numbered(2), members.numbered(3)), (Some(node_id(2, 6)), None));
    let name = node_id(2, 6).to_string();
    assert_eq!((members.named(&name), members.named("2")), (Some(node_id(2, 6)), None));
}
