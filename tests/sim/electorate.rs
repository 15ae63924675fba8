//! The judge of members: who counts, by its own reading of the logs.
//!
//! A node uses a membership as soon as the entry is in its log, until the entry is truncated (thesis
//! 4.1). Two successive memberships differ in one voter at most. A leader creates one only after it has
//! committed an entry of its term, and only if no other change is uncommitted (thesis 4.1, and the
//! correction of 2015).
//!
//! The log of the candidate or leader names the voters by id. Removed nodes, learners, and nodes that
//! have lost their disk and returned do not count.

use super::invariants::Judge;
use raftkv_raft::{Entry, Index, Membership, NodeId, Payload, Raft, Term, number, quorum};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

/// What a membership entry means, when the first log has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum News {
    Founded { anew: bool },
    Added,
    Replaced,
    Promoted,
    Removed { id: NodeId, by_itself: bool },
    Undone,
}

#[derive(Default)]
pub struct Electorates {
    /// From the founding entry that begins the logs.
    cluster_id: Option<u64>,
    /// Every membership that was ever in a log, by its entry.
    known: BTreeMap<(Index, Term), Rc<Membership>>,
    pub news: Vec<News>,
}

impl Electorates {
    pub fn is_founded(&self) -> bool {
        self.cluster_id.is_some()
    }

    /// The newest membership in a log.
    pub fn newest_in(&self, terms: &[Term]) -> Option<((Index, Term), &Rc<Membership>)> {
        let newest = self.known.iter().rev().find(|(at, _)| is_in(terms, **at));
        newest.map(|(at, membership)| (*at, membership))
    }

    /// Whether an entry that this log has replaced makes the node a voter. Others may still have it.
    fn is_promoted_elsewhere(&self, id: NodeId, terms: &[Term]) -> bool {
        let is_older = |(_, term): &(Index, Term)| Some(term) < terms.last();
        let mut replaced = self.known.iter().filter(|(at, _)| is_older(at) && !is_in(terms, **at));
        replaced.any(|(_, membership)| membership.is_voter(id))
    }

    /// Forgets all but the changes that were not reported yet.
    pub fn forget(&mut self) {
        self.cluster_id = None;
        self.known.clear();
    }

    pub fn at(&self, at: (Index, Term)) -> Option<&Rc<Membership>> {
        self.known.get(&at)
    }

    /// Memberships after this index, in any log. They may still come into force.
    fn after(&self, committed: Index) -> impl Iterator<Item = &Rc<Membership>> {
        self.known.range((committed + 1, 0)..).map(|(_, membership)| membership)
    }
}

impl Judge {
    pub fn committed_membership(&self) -> Option<&Rc<Membership>> {
        self.electorates.newest_in(self.reference.terms()).map(|(_, membership)| membership)
    }

    /// The committed membership, and those that may follow it.
    pub fn possible_memberships(&self) -> Vec<Rc<Membership>> {
        let newer = self.electorates.after(self.committed());
        self.committed_membership().into_iter().chain(newer).cloned().collect()
    }

    /// A log begins with a new founding entry. This is allowed only if nothing was committed after the
    /// old one, and no node has it any more.
    pub(super) fn look_at_founding(&mut self, raft: &Raft) {
        let founded = raft.membership().cluster_id;
        if !raft.is_founded() || self.electorates.cluster_id == Some(founded) {
            return;
        }
        let id = raft.id();
        let anew = self.electorates.is_founded();
        assert_eq!(self.committed(), 0, "node {id:x} founds a second cluster beside {founded:x}");
        for (other, view) in
            self.views.iter().filter(|(other, view)| **other != id && !view.is_gone)
        {
            let is_empty = view.memory.is_empty() && view.durable.terms.is_empty();
            assert!(is_empty, "node {id:x} founds a cluster, and {other:x} is founded already");
        }
        self.forget_founding();
        self.electorates.cluster_id = Some(founded);
        self.electorates.news.push(News::Founded { anew });
    }

    /// A membership entry is in a log for the first time.
    pub(super) fn note_members(&mut self, raft: &Raft, entry: &Entry) {
        let Payload::Members(after) = &entry.payload else { return };
        let at = (entry.index, entry.term);
        if self.electorates.known.contains_key(&at) {
            return;
        }
        let id = raft.id();
        let terms = &self.views[&id].memory[..entry.index as usize - 1];
        match self.electorates.newest_in(terms) {
            None => check_founding(entry, after),
            Some(((index, _), before)) => {
                check_change(before, after);
                if raft.is_leader() && raft.term() == entry.term {
                    let commit = raft.commit_index();
                    assert!(index <= commit, "leader {id:x} changes members twice at once");
                    let newest = raft.log().term_at(commit);
                    let has_begun = newest == Some(entry.term);
                    assert!(has_begun, "leader {id:x} changes members before its first commit");
                }
                let news = what_changed(before, after, id);
                self.electorates.news.push(news);
            }
        }
        self.electorates.known.insert(at, Rc::clone(after));
    }

    /// "A server always uses the latest configuration in its log."
    pub(super) fn look_at_members(&mut self, raft: &Raft) {
        let id = raft.id();
        let newest = self.electorates.newest_in(&self.views[&id].memory);
        let at = newest.map(|(at, _)| at);
        if !self.views[&id].has_compared(raft.membership(), at) {
            let expected = newest.map(|(_, membership)| Rc::clone(membership)).unwrap_or_default();
            assert_eq!(*raft.membership(), expected, "the members as node {id:x} has them");
        }
        let before = std::mem::replace(&mut self.view(id).members_at, at);
        let is_undone = |(index, term): (Index, Term)| {
            self.views[&id].memory.get(index as usize - 1) != Some(&term)
        };
        if before.is_some_and(is_undone) {
            self.electorates.news.push(News::Undone);
        }
        self.view(id).members_before = before;
    }

    /// "A candidate wins an election if it receives votes from a majority of the servers in the
    /// full cluster for the same term": the cluster of its own log.
    pub(super) fn check_elected(&self, id: NodeId, term: Term) {
        let memory = &self.views[&id].memory;
        let newest = self.electorates.newest_in(memory);
        let ((index, _), membership) = newest.expect("it belongs to a cluster");
        // Thesis 4.2.2: a leader that removes itself still leads until the entry is committed.
        let before = self.electorates.newest_in(&memory[..index as usize - 1]);
        let may_lead = membership.is_voter(id)
            || (index > self.views[&id].commit
                && before.is_some_and(|(_, before)| before.is_voter(id)));
        let may_lead = may_lead || self.electorates.is_promoted_elsewhere(id, memory);
        assert!(may_lead, "node {id:x} leads term {term} and is no voter");
        let votes = membership
            .voters()
            .filter(|voter| *voter == id || self.votes.get(&(*voter, term)) == Some(&id))
            .count();
        let voters = membership.voter_count();
        assert!(
            votes >= quorum::majority(voters),
            "node {id:x} leads term {term} by {votes} votes of {voters} voters"
        );
    }

    /// Whether an entry is on the disks of a majority, or was held by all voters. The members are those
    /// of the node that calls it committed. If the node changed the members in the same turn, the old ones may count.
    pub(super) fn is_on_a_majority(&self, by: NodeId, at: (Index, Term)) -> Result<(), String> {
        let view = &self.views[&by];
        let (newest, _) = self.electorates.newest_in(&view.memory).expect("it was founded");
        let before = view.members_before.filter(|before| *before != newest && newest.0 > at.0);
        let mut counts = Vec::new();
        // A follower counts by the members of the announcement, whatever has followed that in its log.
        let announced = self.electorates.newest_in(&view.memory[..at.0 as usize]).map(|it| it.0);
        let before = if view.leads.is_none() { announced } else { before };
        for members_at in std::iter::once(newest).chain(before) {
            let membership = &self.electorates.known[&members_at];
            let copies = membership.voters().filter(|id| self.has_on_disk(*id, at)).count();
            let voters = membership.voter_count();
            let is_held =
                members_at.0 < at.0 && membership.voters().all(|id| self.has_held(id, at));
            if copies >= quorum::majority(voters) || is_held {
                return Ok(());
            }
            counts.push(format!("{copies} of the {voters} disks of {members_at:?}"));
        }
        Err(counts.join(", "))
    }

    fn has_on_disk(&self, id: NodeId, (index, term): (Index, Term)) -> bool {
        self.views.get(&id).is_some_and(|view| {
            let mut images =
                view.has_synced(index).then_some(&view.durable).into_iter().chain(&view.lost);
            images.any(|image| image.term_at(index) == Some(term))
        })
    }

    fn has_held(&self, id: NodeId, (index, term): (Index, Term)) -> bool {
        self.views.get(&id).is_some_and(|view| {
            let mut images =
                std::iter::once(&view.durable).chain(&view.lost).chain(&view.forgotten);
            images.any(|image| image.term_at(index) == Some(term))
        })
    }
}

fn is_in(terms: &[Term], (index, term): (Index, Term)) -> bool {
    terms.get(index as usize - 1) == Some(&term)
}

fn check_founding(entry: &Entry, founding: &Membership) {
    assert_eq!((entry.index, entry.term), (1, 1), "a log begins with the founding");
    let all_vote = founding.voter_count() == founding.members.len();
    assert!(all_vote && founding.removed.is_empty(), "a founding of {founding:x?}");
}

fn check_change(before: &Membership, after: &Membership) {
    assert_eq!(before.cluster_id, after.cluster_id, "members of another cluster");
    let [old, new] = [before, after].map(|m| m.voters().collect::<BTreeSet<NodeId>>());
    let differ: Vec<NodeId> = old.symmetric_difference(&new).copied().collect();
    assert!(differ.len() <= 1, "two voters change at once: {differ:x?}");
    assert!(!new.is_empty(), "nobody votes any more");
    for id in after.members.keys() {
        assert!(!before.was_removed(*id), "node {id:x} was removed and is back");
        let is_new_voter = after.is_voter(*id) && !before.is_voter(*id);
        assert!(!is_new_voter || before.contains(*id), "voter {id:x} was no learner");
    }
    for id in before.members.keys().filter(|id| !after.contains(**id)) {
        assert!(after.was_removed(*id), "node {id:x} is forgotten");
    }
    let numbers: BTreeSet<u64> = after.members.keys().map(|id| number(*id)).collect();
    assert_eq!(numbers.len(), after.members.len(), "two members of one name: {after:x?}");
}

fn what_changed(before: &Membership, after: &Membership, leader: NodeId) -> News {
    let gone = before.members.keys().find(|id| !after.contains(**id));
    let is_added = after.members.keys().any(|id| !before.contains(*id));
    match (gone, is_added) {
        (Some(_), true) => News::Replaced,
        (Some(id), false) => News::Removed { id: *id, by_itself: *id == leader },
        (None, true) => News::Added,
        (None, false) => News::Promoted,
    }
}
