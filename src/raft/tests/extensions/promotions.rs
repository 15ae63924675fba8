//! A promotion that one log still has, while a later leader has replaced it in the learner's own log.

use super::*;
use raftkv_raft::{Entry, HardState, Membership, Restored, Role, Term};

const LEARNER: NodeId = 4;
const HARD_STATE: HardState = HardState { term: 2, voted_for: None };

fn promotion() -> Payload {
    Payload::Members(Membership::of_voters(1..=LEARNER).into())
}

fn removal() -> Payload {
    let removed = [LEARNER].into();
    Payload::Members(Membership { removed, ..Membership::of_voters(1..=3) }.into())
}

/// The entry that adds the learner, and then this one.
fn log_with(term: Term, payload: Payload) -> Vec<Entry> {
    let mut membership = Membership::of_voters(1..=LEARNER);
    membership.members.get_mut(&LEARNER).expect("it is a member").is_voter = false;
    let added = Entry { term: 1, index: 1, payload: Payload::Members(membership.into()) };
    vec![added, Entry { term, index: 2, payload }]
}

/// Node 1 is down. Node 2 needs the learner's vote, and node 3 needs that of node 2.
/// Promise: An overwritten promotion blocks no election.
#[test]
fn a_learner_whose_vote_is_needed_leads_until_a_voter_can() {
    let promoted = log_with(1, promotion());
    for instead in [Payload::Noop, removal()] {
        let mut cluster = Cluster::with(4, |config| config.voters = (1..=3).collect());
        cluster.crash(1, 0);
        let logs = [promoted.clone(), promoted[..1].to_vec(), log_with(2, instead)];
        for (id, entries) in (2..).zip(logs) {
            cluster.crash(id, 0);
            let disk = &mut cluster.server_mut(id).disk;
            (disk.hard_state, disk.entries) = (HARD_STATE, entries);
            cluster.restart(id);
        }
        cluster.run_until(10 * ELECTION_TICKS_MAX, |cluster| {
            cluster.leader().is_some_and(|id| id != LEARNER && cluster.raft(id).commit_index() > 3)
        });
        assert_eq!(cluster.raft(2).membership().voter_count(), 3);
        assert_eq!(cluster.raft(LEARNER).elections().won, 1);
    }
}

/// The learner after so many ticks without a leader, and a request of a candidate with this log.
fn asked(ticks: u32, candidate_last: (Index, Term), lost_in_term: Term) -> Raft {
    let (hard_state, entries) = (HARD_STATE, log_with(2, Payload::Noop));
    let restored = Restored { hard_state, entries, lost_in_term, ..Restored::default() };
    let mut raft = Raft::restore(config(LEARNER, 3), restored);
    (0..ticks).for_each(|_| raft.tick());
    step(&mut raft, 2, request_pre_vote(3, candidate_last));
    raft
}

#[test]
fn a_learner_campaigns_only_if_its_log_blocks_a_candidate() {
    assert_eq!(asked(ELECTION_TICKS_MAX, (2, 1), 0).role(), Role::PreCandidate);
    assert_eq!(asked(ELECTION_TICKS_MAX, (2, 2), 0).role(), Role::Learner, "it gives its vote");
    assert_eq!(asked(ELECTION_TICKS_MIN - 1, (2, 1), 0).role(), Role::Learner, "too early");
    assert_eq!(asked(ELECTION_TICKS_MAX, (2, 1), 1).role(), Role::Learner, "it has lost data");
}

/// Promise: An overwritten promotion blocks no election.
#[test]
fn a_learner_that_leads_counts_neither_its_vote_nor_its_disk() {
    let mut raft = asked(ELECTION_TICKS_MAX, (2, 1), 0);
    for (yes, role) in [(pre_vote(3, true), Role::PreCandidate), (vote(3, true), Role::Candidate)] {
        step(&mut raft, 2, yes.clone());
        turn(&mut raft);
        (0..ELECTION_TICKS_MAX).for_each(|_| raft.tick());
        assert_eq!(raft.role(), role);
        step(&mut raft, 3, yes);
    }
    step(&mut raft, 2, request_pre_vote(4, (2, 1)));
    turn(&mut raft);
    accepts(&mut raft, 2, 3);
    assert_eq!((raft.role(), raft.commit_index()), (Role::Leader, 0));
    accepts(&mut raft, 3, 3);
    assert_eq!((raft.role(), raft.commit_index()), (Role::Learner, 3));
}

#[test]
fn a_learner_that_knows_of_its_removal_does_not_campaign() {
    let log = log_with(2, removal());
    let mut raft = from_disk(config(LEARNER, 3), HARD_STATE, log);
    step(&mut raft, 1, append(2, (2, 2), 2, vec![]));
    (0..ELECTION_TICKS_MAX).for_each(|_| raft.tick());
    step(&mut raft, 2, request_pre_vote(3, (2, 1)));
    assert_eq!(raft.role(), Role::Removed);
}
