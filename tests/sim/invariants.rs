//! The judge: what must always hold. It checks every node that has done something.
//!
//! Figure 3 of the Raft paper has five rules: election safety, log matching, leader completeness, state
//! machine safety, and that leaders only append. This implementation adds these:
//!
//! - Committed entries are on the disks of a majority, or all voters have held them.
//! - Nothing leaves before the disk has it.
//! - A restart finds exactly what the node promised.
//! - Digests at the same index are equal.
//! - Terms, commits and applied entries never go back.
//!
//! The judge knows in two ways what a disk has: from the node's memory at the end of a flush, and from a
//! recovery of the durable bytes (`promises.rs`). It recovers at every start, and sometimes in between.

use super::electorate::Electorates;
use super::image::{Image, same_up_to, term_in};
use super::model::Model;
use super::reference::{Read, Reference};
use raftkv_kv::Seen;
use raftkv_node::Node;
use raftkv_raft::payload::put_payload;
use raftkv_raft::{Entry, HardState, Index, Membership, NodeId, Position, Raft, Term, number};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use xxhash_rust::xxh3::xxh3_64;

/// Most payloads are shorter.
const PAYLOAD_BYTES: usize = 512;

/// All that [`Judge::look`] compares. By log matching, the last entry stands for the whole log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Look {
    term: Term,
    is_leader: bool,
    before: Position,
    last: Position,
    commit: Index,
    applied: Index,
    digest: u64,
    /// Two equal ones are one object, or the comparison takes longer.
    members: Rc<Membership>,
}

impl Look {
    fn at(node: &Node) -> Look {
        let raft = node.raft();
        Look {
            term: raft.term(),
            is_leader: raft.is_leader(),
            before: raft.log().before(),
            last: raft.log().last(),
            commit: raft.commit_index(),
            applied: node.machine().applied(),
            digest: node.machine().store().digest(),
            members: Rc::clone(raft.membership()),
        }
    }
}

/// What the judge knows of one node.
#[derive(Default)]
pub struct View {
    /// What the judge last found right.
    pub looked_at: Option<Look>,
    /// The log in memory when the judge last looked.
    pub memory: Vec<Term>,
    pub leads: Option<Term>,
    pub term: Term,
    pub commit: Index,
    pub applied: Index,
    /// With the entries that the node only holds.
    pub durable: Image,
    /// The first of those.
    pub unsynced_from: Option<Index>,
    /// The machine has lost its page cache since the last start.
    pub is_cut: bool,
    /// The newest snapshot that the node has begun to take, and whether its disk was full since then.
    pub taking: Option<Position>,
    pub was_full: bool,
    /// Logs of which a power cut has taken held entries. The node had acknowledged those.
    pub forgotten: Vec<Image>,
    /// What `durable` becomes by the turn that waits for its sync, or for disk space.
    pub outstanding: Option<Image>,
    /// Whether the node dropped a leader's snapshot, in this turn and in the one before.
    pub gave_up_incoming: (bool, bool),
    /// What the next start may find instead of `durable`: the batch that was being written when the
    /// process ended is included.
    pub written: Option<Image>,
    /// The log that the last start found, if it left the older part on the disk.
    pub on_disk: Vec<Entry>,
    /// What the disk has lost. The node had acknowledged it, so it counts for commits.
    pub lost: Vec<Image>,
    /// The node has lost its whole disk. What returns is another node.
    pub is_gone: bool,
    /// The entry of the newest membership in memory.
    pub members_at: Option<(Index, Term)>,
    pub members_before: Option<(Index, Term)>,
}

impl View {
    pub fn has_synced(&self, index: Index) -> bool {
        self.unsynced_from.is_none_or(|first| index < first)
    }

    /// Whether the last look compared this very membership with that entry's.
    pub fn has_compared(&self, members: &Rc<Membership>, at: Option<(Index, Term)>) -> bool {
        let is_same = |look: &Look| Rc::ptr_eq(&look.members, members);
        self.members_at == at && self.looked_at.as_ref().is_some_and(is_same)
    }
}

/// An entry, as in the first log that had it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
struct Known {
    term: Term,
    payload: u64,
    term_before: Term,
}

#[derive(Debug, Clone, Copy)]
struct Committed {
    term: Term,
    payload: u64,
    /// The first leader that called it committed led this term.
    known_in: Term,
}

#[derive(Default)]
pub struct Judge {
    pub views: BTreeMap<NodeId, View>,
    leaders: BTreeMap<Term, NodeId>,
    pub votes: BTreeMap<(NodeId, Term), NodeId>,
    /// All entries that were ever in a log. Begins with index 1.
    entries: Vec<Vec<Known>>,
    committed: Vec<Committed>,
    pub reference: Reference,
    pub model: Model,
    pub electorates: Electorates,
    /// Nodes that were given a wrong state, and have not noticed yet.
    pub differing: BTreeSet<NodeId>,
    /// What was committed when the last of them dropped its state. Its answers may still be on their way.
    pub differed_upto: Index,
    /// The latest time that any wall clock has shown, in milliseconds of Unix time.
    pub latest_wall_ms: u64,
}

impl Judge {
    pub fn terms_led(&self) -> usize {
        self.leaders.len()
    }

    pub fn newest_term_led(&self) -> Term {
        self.leaders.last_key_value().map_or(0, |(term, _)| *term)
    }

    pub fn committed(&self) -> Index {
        self.committed.len() as Index
    }

    pub fn has_led(&self, at: u64) -> bool {
        self.leaders.values().any(|id| number(*id) == at)
    }

    /// The membership in the committed entry at this index, if it is one.
    pub fn membership_committed_at(&self, index: Index) -> Option<&Rc<Membership>> {
        let term = *self.reference.terms().get((index as usize).checked_sub(1)?)?;
        self.electorates.at((index, term))
    }

    /// Nothing was committed after the founding, and all nodes that had it have lost it.
    pub fn forget_founding(&mut self) {
        self.leaders.clear();
        self.votes.clear();
        self.entries.clear();
        self.electorates.forget();
        self.views.values_mut().for_each(|view| view.looked_at = None);
    }

    /// The node has lost its disk. What it had acknowledged still counts for commits.
    pub fn wiped(&mut self, id: NodeId) {
        let view = self.views.entry(id).or_default();
        let mut lost = std::mem::take(&mut view.lost);
        lost.push(std::mem::take(&mut view.durable));
        lost.append(&mut view.forgotten);
        *view = View { lost, is_gone: true, ..View::default() };
    }

    pub fn view(&mut self, id: NodeId) -> &mut View {
        self.views.get_mut(&id).expect("the node is a member")
    }

    /// Call this after every input of a node, and again after its flush.
    pub fn look(&mut self, node: &Node) {
        let raft = node.raft();
        let id = raft.id();
        check_revision_bounds(id, node.machine());
        let look = Look::at(node);
        if self.views.get(&id).is_some_and(|view| view.looked_at.as_ref() == Some(&look)) {
            return;
        }
        self.look_at_founding(raft);
        self.look_at_log(id, raft);
        self.look_at_members(raft);
        self.look_at_commit(id, raft);
        self.look_at_office(id, raft);
        let applied = node.machine().applied();
        let view = self.view(id);
        view.looked_at = Some(look);
        assert!(raft.term() >= view.term, "node {id:x} goes back from term {}", view.term);
        assert!(applied >= view.applied, "node {id:x} takes back applied entries");
        assert!(applied <= raft.commit_index(), "node {id:x} applies what is not committed");
        view.term = raft.term();
        view.applied = applied;
        let (digest, expected) = (node.machine().store().digest(), self.reference.digest(applied));
        // What clients see while an entry is partly applied is checked with their answers.
        if !self.differing.contains(&id) && !node.machine().is_applying() {
            assert_eq!(Some(digest), expected, "the state of node {id:x} at {applied}");
        }
    }

    /// "Log Matching: if two logs contain an entry with the same index and term, then the logs are
    /// identical in all entries up through the given index." "Leader Append-Only: a leader never
    /// overwrites or deletes entries in its log."
    fn look_at_log(&mut self, id: NodeId, raft: &Raft) {
        let log = raft.log();
        let (first, last) = (log.before(), log.last().index);
        assert!(self.reference.has(first), "the log of node {id:x} begins after {first:?}");
        let committed = self.reference.terms();
        let view = self.views.get_mut(&id).expect("the node is a member");
        let before = view.memory.len() as Index;
        let same = same_up_to(&view.memory, raft, last, committed);
        let still_leads = raft.is_leader() && view.leads == Some(raft.term());
        assert!(!still_leads || same == before, "leader {id:x} removes entries of its log");
        assert!(same >= view.commit, "node {id:x} removes entry {}, which is committed", same + 1);
        view.memory.truncate(same as usize);
        if same < first.index {
            view.memory.extend(&committed[same as usize..first.index as usize]);
        }
        for index in same.max(first.index) + 1..=last {
            let entry = &self.entry_of(raft, index).expect("it is in memory or on disk");
            self.view(id).memory.push(entry.term);
            self.note_members(raft, entry);
            let known = Known {
                term: entry.term,
                payload: payload_hash(entry),
                term_before: log.term_at(entry.index - 1).expect("the log has no gaps"),
            };
            note_entry(&mut self.entries, entry.index, known, id);
        }
    }

    /// An entry of a node's log. Since the start, it may only be on the disk.
    fn entry_of(&self, raft: &Raft, index: Index) -> Option<Entry> {
        let log = raft.log();
        let on_disk = || {
            let term = log.term_at(index).filter(|_| index > log.before().index)?;
            let found = &self.views[&raft.id()].on_disk;
            found.iter().find(|entry| (entry.index, entry.term) == (index, term)).cloned()
        };
        log.get(index).cloned().or_else(on_disk)
    }

    /// "Election Safety: at most one leader can be elected in a given term." "Leader Completeness:
    /// if a log entry is committed in a given term, then that entry will be present in the logs of
    /// the leaders for all higher-numbered terms."
    fn look_at_office(&mut self, id: NodeId, raft: &Raft) {
        let leads = raft.is_leader().then(|| raft.term());
        if std::mem::replace(&mut self.view(id).leads, leads) == leads {
            return;
        }
        let Some(term) = leads else { return };
        let first = *self.leaders.entry(term).or_insert(id);
        assert_eq!(first, id, "election safety: two leaders of term {term}");
        let voted = self.views[&id].durable.hard_state;
        let own_vote = HardState { term, voted_for: Some(id) };
        assert_eq!(voted, own_vote, "node {id:x} leads by a vote that is not on its disk");
        self.check_elected(id, term);
        let count = self.committed.partition_point(|committed| committed.known_in <= term);
        // By log matching, one entry stands for all before it.
        if count > 0 {
            let (index, expected) = (count as Index, self.committed[count - 1].term);
            let held = term_in(raft, index, self.reference.terms());
            let rule = "leader completeness";
            assert_eq!(held, Some(expected), "{rule}: leader {id:x} of term {term}, entry {index}");
        }
    }

    /// "State Machine Safety: if a server has applied a log entry at a given index to its state
    /// machine, no other server will ever apply a different log entry for the same index." And
    /// section 5.4.2: "only log entries from the leader's current term are committed by counting
    /// replicas".
    fn look_at_commit(&mut self, id: NodeId, raft: &Raft) {
        let (before, commit) = (self.views[&id].commit, raft.commit_index());
        assert!(commit >= before, "node {id:x} goes back from commit index {before}");
        // A leader that is the first to know of a commit may have stepped down in the same turn.
        let term_of_newest = raft.log().term_at(commit).expect("what is committed is in the log");
        if commit > self.committed() {
            let is_own =
                term_of_newest == raft.term() || Some(term_of_newest) == self.views[&id].leads;
            assert!(
                is_own,
                "commit rule: node {id:x} counts replicas of {commit}@{term_of_newest}"
            );
        }
        for index in before + 1..=commit {
            let Some(entry) = &self.entry_of(raft, index) else {
                // It is part of the snapshot, and the judge compares that as a whole.
                assert!(index <= raft.log().before().index, "what is committed is in the log");
                continue;
            };
            match self.committed.get(index as usize - 1) {
                None => self.commit(id, entry, term_of_newest),
                Some(committed) => {
                    let same =
                        (committed.term, committed.payload) == (entry.term, payload_hash(entry));
                    assert!(
                        same,
                        "state machine safety: node {id:x} commits another entry {index}"
                    );
                }
            }
        }
        self.view(id).commit = commit;
    }

    /// An entry is committed for the first time.
    fn commit(&mut self, by: NodeId, entry: &Entry, known_in: Term) {
        if let Err(counts) = self.is_on_a_majority(by, (entry.index, entry.term)) {
            panic!(
                "entry {}@{} is committed by node {by:x}, but on {counts}",
                entry.index, entry.term
            );
        }
        for (id, view) in &self.views {
            let must_hold = view.leads.is_some_and(|term| term >= known_in);
            let held = view.memory.get(entry.index as usize - 1);
            assert!(
                !must_hold || held == Some(&entry.term),
                "leader completeness: leader {id:x} misses entry {} of term {}",
                entry.index,
                entry.term
            );
        }
        let payload = payload_hash(entry);
        self.committed.push(Committed { term: entry.term, payload, known_in });
        self.reference.apply(entry);
        self.model.apply(entry, self.latest_wall_ms);
    }

    pub fn check_digest(&self, index: Index, digest: u64) -> Result<(), String> {
        match self.reference.digest(index) {
            Some(known) if known == digest => Ok(()),
            // This may be the node with the wrong state.
            Some(_) if !self.differing.is_empty() || index <= self.differed_upto => Ok(()),
            other => Err(format!("the digest at {index} is {other:?}")),
        }
    }

    /// Checks the state of a node that has applied everything, at the end of a run. `reads` are those of
    /// the reference.
    pub fn check_state(&self, id: NodeId, node: &Node, reads: &[(Index, Read)]) {
        let store = node.machine().store();
        assert_eq!(node.machine().applied(), self.committed(), "node {id:x} is behind");
        assert_eq!(store.len() as u64, self.model.keys(), "keys of node {id:x}");
        for (key, newest) in self.model.newest() {
            let item = store.item(key);
            let held = item.as_ref().map(|item| (&*item.value, item.modified, item.stay));
            let expected =
                newest.value.as_ref().map(|value| (&**value, newest.begins, newest.stay));
            assert_eq!(held, expected, "key {key:?} of node {id:x}");
        }
        assert_eq!(node.machine().clock_ms(), self.model.clock_ms(), "the time of node {id:x}");
        assert_eq!(self.model.redis.check_store(store), Ok(()), "the collections of node {id:x}");
        self.reference.check_revisions(id, store, reads);
        for (request, executed) in self.model.newest_requests() {
            let seen = node.machine().sessions().seen(request);
            assert_eq!(seen, Seen::Before(executed), "{request:?} in the sessions of node {id:x}");
        }
    }
}

fn note_entry(entries: &mut Vec<Vec<Known>>, index: Index, new: Known, id: NodeId) {
    let place = index as usize - 1;
    if entries.len() <= place {
        entries.resize(place + 1, Vec::new());
    }
    match entries[place].iter().find(|known| known.term == new.term) {
        None => entries[place].push(new),
        Some(known) => {
            assert_eq!(*known, new, "log matching: entry {index} of node {id:x} differs");
        }
    }
}

fn payload_hash(entry: &Entry) -> u64 {
    let mut bytes = Vec::with_capacity(PAYLOAD_BYTES);
    put_payload(&mut bytes, &entry.payload);
    xxh3_64(&bytes)
}

/// The history reaches up to the newest revision, which is applied. So a watch of what comes next can
/// always begin, and so can one at the revision that a cancelled watch is told.
fn check_revision_bounds(id: NodeId, machine: &raftkv_kv::Machine) {
    let (store, applied) = (machine.store(), machine.applied());
    let (first, revision) = (store.compact_revision(), store.revision());
    assert!(revision <= applied, "node {id:x} has revision {revision} at {applied}");
    let newest = if machine.counts_versions() { revision } else { applied };
    assert!(first <= newest + 1, "the history of node {id:x} begins at {first}, after {newest}");
    assert!(store.events_since(first).is_ok(), "node {id:x} lacks the events from {first} on");
}
