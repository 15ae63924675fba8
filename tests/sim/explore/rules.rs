//! What must hold in every state. The names are those of Figure 3 of the Raft paper, and of the
//! simulator's judge (`tests/sim/invariants.rs`), which watches one long run instead.

use super::replicas::{Heard, write_of};
use raftkv_node::{Node, NodeMessage, Standing};
use raftkv_raft::{
    AppendOutcome, Entry, HardState, Index, Membership, Message, NodeId, Payload, Role, Term,
    quorum,
};
use raftkv_wal::Recovered;
use std::collections::BTreeMap;
use std::rc::Rc;
use xxhash_rust::xxh3::xxh3_64;

/// An entry: its term, and a hash of what it carries.
type Known = (Term, u64);

/// One node, as the rules see it.
#[derive(Debug)]
pub struct View {
    pub id: NodeId,
    pub term: Term,
    pub role: Role,
    pub leads: bool,
    pub log: Vec<Known>,
    pub entries: Vec<Entry>,
    pub commit: Index,
    pub applied: Index,
    pub read_index: Option<Index>,
    pub has_lease: bool,
    pub digest: u64,
    pub membership: Rc<Membership>,
    pub standing: Standing,
    /// What a start would find.
    pub disk: HardState,
    pub disk_log: Vec<Known>,
    pub is_damaged: bool,
    pub is_sure: bool,
    /// A start would find that it is unsure.
    pub has_tail: bool,
}

/// What has happened so far, as far as a promise depends on it.
#[derive(Debug, Clone, Default, PartialEq, Eq, Hash)]
pub struct Past {
    leaders: BTreeMap<Term, NodeId>,
    committed: Vec<Known>,
    /// Writes up to this index are acknowledged.
    pub acknowledged: Index,
    /// Clients were told that these writes were certainly not done.
    not_done: Vec<u64>,
}

fn hash(payload: &Payload) -> u64 {
    xxh3_64(format!("{payload:?}").as_bytes())
}

fn known(entry: &Entry) -> Known {
    (entry.term, hash(&entry.payload))
}

impl View {
    pub fn of(node: &Node, on_disk: &Recovered, has_tail: bool) -> View {
        let raft = node.raft();
        View {
            id: raft.id(),
            term: raft.term(),
            role: raft.role(),
            leads: raft.is_leader(),
            log: raft.log().iter_from(1).map(known).collect(),
            entries: raft.log().iter_from(1).cloned().collect(),
            commit: raft.commit_index(),
            applied: node.machine().applied(),
            read_index: raft.read_index(),
            has_lease: raft.has_read_lease(),
            digest: node.machine().store().digest(),
            membership: Rc::clone(raft.membership()),
            standing: node.standing(),
            disk: on_disk.hard_state,
            disk_log: on_disk.entries.iter().map(known).collect(),
            is_damaged: on_disk.damaged.is_some(),
            is_sure: raft.is_sure(),
            has_tail,
        }
    }
}

/// A node as it would vote after a power cut, or without one.
struct Voter<'a> {
    view: &'a View,
    log: &'a [Known],
    is_sure: bool,
}

impl<'a> Voter<'a> {
    fn of(view: &'a View, keeps_power: bool) -> Self {
        if keeps_power {
            Voter { view, log: &view.log, is_sure: view.is_sure }
        } else {
            Voter { view, log: &view.disk_log, is_sure: !view.has_tail }
        }
    }

    /// The newest entry, as votes compare it (section 5.4.1).
    fn last(&self) -> (Term, usize) {
        (self.log.last().map_or(0, |(term, _)| *term), self.log.len())
    }
}

/// Persist, then speak: after a crash, the disk has to keep what the message promises.
pub fn check_promises(view: &View, to: NodeId, message: &NodeMessage) {
    let NodeMessage::Raft(message) = message else { return };
    let HardState { term, voted_for } = view.disk;
    let is_kept = match message {
        Message::RequestPreVote { .. } | Message::PreVoteReply { .. } => true,
        Message::VoteReply { granted: true, term: of } => {
            term > *of || (term, voted_for) == (*of, Some(to))
        }
        Message::RequestVote { term: of, .. } => {
            term > *of || (term, voted_for) == (*of, Some(view.id))
        }
        Message::AppendReply {
            term: of, outcome: AppendOutcome::Accepted { match_index }, ..
        } => {
            let kept = if view.has_tail { &view.log } else { &view.disk_log };
            let kept = kept.get(..*match_index as usize);
            // The log in memory is the leader's only while the node is in that term.
            let is_leaders = |kept: &[Known]| view.term > *of || view.log.starts_with(kept);
            term > *of || term == *of && kept.is_some_and(is_leaders)
        }
        other => term >= other.term(),
    };
    assert!(is_kept, "persist, then speak: its disk has {:?}, and it says {message:?}", view.disk);
}

impl Past {
    /// All that any whole log has is committed.
    pub fn with_longest_log<'a>(views: impl Iterator<Item = &'a View>) -> Past {
        let logs = views.filter(|view| !view.is_damaged).map(|view| &view.log);
        let committed = logs.max_by_key(|log| log.len()).cloned().unwrap_or_default();
        Past { committed, ..Past::default() }
    }

    /// A node has changed. Compares its news with the past, and adds them.
    pub fn note(&mut self, view: &View) {
        let View { id, term, .. } = *view;
        if view.leads {
            let first = *self.leaders.entry(term).or_insert(id);
            assert_eq!(first, id, "election safety: two leaders of term {term}");
        }
        let common = self.committed.len().min(view.commit as usize);
        assert_eq!(
            self.committed[..common],
            view.log[..common],
            "state machine safety: node {id} has committed other entries than a node before it"
        );
        self.committed.extend(&view.log[common..view.commit as usize]);
        let is_refused = |(_, hash): &Known| self.not_done.contains(hash);
        assert!(
            !self.committed.iter().any(is_refused),
            "committed, but its client was told: not done"
        );
    }

    /// Nothing more happens in the terms before this one.
    pub fn terms_end(&mut self, before: Term) {
        self.leaders.retain(|term, _| *term >= before);
    }

    pub fn hear(&mut self, heard: &Heard) {
        let hash_of = |number| hash(&Payload::Command(write_of(number).into()));
        match *heard {
            Heard::Written { number, index } => {
                let entry = self.committed.get(index as usize - 1).map(|(_, hash)| *hash);
                assert_eq!(entry, Some(hash_of(number)), "write {number} is not at index {index}");
                self.acknowledged = self.acknowledged.max(index);
            }
            Heard::NotDone { number } => {
                let hash = hash_of(number);
                let is_there = self.committed.iter().any(|(_, committed)| *committed == hash);
                assert!(!is_there, "write {number} is committed, and its client hears: not done");
                self.not_done.push(hash);
                self.not_done.sort_unstable();
            }
            Heard::Read { asked_after, index } => {
                assert!(index >= asked_after, "a read misses the acknowledged write {asked_after}");
            }
        }
    }

    /// Checks all nodes together.
    pub fn check(&self, nodes: &[Rc<View>]) {
        for (at, one) in nodes.iter().enumerate() {
            self.check_changes(one);
            self.check_reads(one, nodes);
            nodes[..at].iter().for_each(|other| check_log_matching(one, other));
            let founded = |view: &&Rc<View>| !view.membership.is_empty();
            let [first, second] = [nodes.iter().find(founded), nodes.iter().rfind(founded)]
                .map(|view| view.map_or(0, |view| view.membership.cluster_id));
            assert_eq!(first, second, "two clusters of one name");
        }
        // Unsynced entries may be lost only if all nodes that still have them lose power.
        if nodes.iter().any(|view| view.has_tail) {
            let whole = nodes.iter().filter(|view| view.log.starts_with(&self.committed));
            assert!(whole.clone().count() > 0, "no node has all committed entries");
            whole.for_each(|survivor| self.check_election(nodes, Some(survivor.id)));
        } else {
            self.check_election(nodes, None);
        }
    }

    /// All nodes but the survivor lose power now. This needs no election to find a lost write.
    fn check_election(&self, nodes: &[Rc<View>], survivor: Option<NodeId>) {
        let voters: Vec<Voter> =
            nodes.iter().map(|it| Voter::of(it, survivor == Some(it.id))).collect();
        for one in &voters {
            assert!(
                one.log.starts_with(&self.committed) || !could_win(one, &voters),
                "leader completeness: node {} can win an election without entry {} of {}",
                one.view.id,
                one.log.iter().zip(&self.committed).take_while(|(a, b)| a == b).count() + 1,
                self.committed.len()
            );
        }
    }
}

impl Past {
    /// No read may miss an entry that any node has committed. This needs no client to find a stale read.
    fn check_reads(&self, view: &View, nodes: &[Rc<View>]) {
        let is_newest = nodes.iter().all(|other| other.term <= view.term);
        if let Some(index) = view.read_index.filter(|_| is_newest) {
            assert!(
                index >= self.committed.len() as Index,
                "a read index misses a committed entry"
            );
        }
        let is_whole = view.log.starts_with(&self.committed);
        assert!(is_whole || !view.has_lease, "the holder of a lease lacks a committed entry");
    }

    /// Members change one at a time, and only after a leader has committed an entry of its term (thesis
    /// 4.1, and the correction of 2015).
    fn check_changes(&self, view: &View) {
        let is_change =
            |entry: &&Entry| matches!(entry.payload, Payload::Members(_)) && entry.index > 1;
        let committed = self.committed.len() as Index;
        let changes = view.entries.iter().filter(is_change);
        let open = changes.clone().filter(|entry| entry.index > committed).count();
        assert!(
            open <= 1,
            "node {:x} has {open} changes of members that are not committed",
            view.id
        );
        for change in changes {
            let first = view.entries.iter().find(|entry| entry.term == change.term);
            let has_begun =
                first.is_some_and(|first| first.index < change.index.min(committed + 1));
            assert!(has_begun, "a leader changes members before its first commit: {change:?}");
        }
    }
}

/// "If two logs contain an entry with the same index and term, then the logs are identical in all
/// entries up through the given index."
fn check_log_matching(one: &View, other: &View) {
    let both = || one.log.iter().zip(&other.log);
    let Some(newest) = both().rposition(|((a, _), (b, _))| a == b) else { return };
    let same = both().take(newest + 1).all(|(a, b)| a == b);
    assert!(
        same,
        "log matching: nodes {} and {} differ before entry {}",
        one.id,
        other.id,
        newest + 1
    );
    if one.applied == other.applied {
        assert_eq!(one.digest, other.digest, "nodes {} and {} differ in state", one.id, other.id);
    }
}

fn could_win(candidate: &Voter, nodes: &[Voter]) -> bool {
    let members = &candidate.view.membership;
    let votes = nodes.iter().filter(|voter| {
        members.is_voter(voter.view.id)
            && !voter.view.is_damaged
            && voter.last() <= candidate.last()
    });
    let (count, voters) = (votes.clone().count(), members.voter_count());
    let is_vouched_for = candidate.is_sure || votes.clone().any(|voter| voter.is_sure);
    let with_data = nodes.iter().filter(|it| members.is_voter(it.view.id) && !it.view.is_damaged);
    let is_enough = is_vouched_for || count == with_data.count();
    !candidate.view.is_damaged && voters > 0 && count >= quorum::majority(voters) && is_enough
}
