//! The committed log and its state. One state machine applies all of it, without restarts or snapshots.
//! Every replica must have the same state at the same index.

use super::revisions::without_header;
use raftkv_kv::EtcdError;
use raftkv_kv::etcd::Event;
use raftkv_kv::{Budget, Failure, Found, Machine, Outcome, ReadOp, Store};
use raftkv_raft::{Entry, Index, NodeId, Position, Term};
use raftkv_util::protobuf::put_number;
use std::collections::BTreeMap;
use std::rc::Rc;

/// Revisions between two that are read.
const READ_EVERY: usize = 41;

/// What a read finds, or why it fails.
pub type Read = Result<Found, Failure>;

/// A read of all keys as they were at this revision. 0: now.
pub fn all_keys_at(revision: Index) -> ReadOp {
    let mut range = b"\x0a\x01\0\x12\x01\0".to_vec();
    put_number(&mut range, 4, revision);
    ReadOp::Etcd(range.as_slice().into())
}

fn read_all(store: &Store, revision: Index) -> Read {
    all_keys_at(revision).carry_out(store, &mut Budget::of(1 << 25), 0, 0)
}

pub struct Reference {
    entries: Vec<Entry>,
    /// Begins with index 1.
    terms: Vec<Term>,
    machine: Machine,
    /// Begins with index 0.
    digests: Vec<u64>,
    /// Applies the log a second time, from one snapshot to the next.
    snapshotter: Machine,
    snapshots: BTreeMap<Index, Rc<Snapshot>>,
}

impl Default for Reference {
    fn default() -> Self {
        let machine = Machine::default();
        Reference {
            entries: Vec::new(),
            terms: Vec::new(),
            digests: vec![machine.store().digest()],
            machine,
            snapshotter: Machine::default(),
            snapshots: BTreeMap::new(),
        }
    }
}

impl Reference {
    pub fn apply(&mut self, entry: &Entry) {
        self.machine.apply(entry).expect("what is committed can be read");
        self.digests.push(self.machine.store().digest());
        self.terms.push(entry.term);
        self.entries.push(entry.clone());
    }

    /// What reads find at every few revisions. The same for all nodes, and slow to find out.
    pub fn reads(&self) -> Vec<(Index, Read)> {
        let store = self.machine.store();
        let revisions = (store.compact_revision()..=store.revision()).step_by(READ_EVERY);
        revisions.map(|revision| (revision, read_all(store, revision))).collect()
    }

    /// A node has the events of all revisions that it remembers, and reads them as they were.
    pub fn check_revisions(&self, id: NodeId, store: &Store, reads: &[(Index, Read)]) {
        let (known, first) = (self.machine.store(), store.compact_revision());
        assert_eq!(store.revision(), known.revision(), "revision of node {id:x}");
        let events = |store: &Store| -> Vec<Vec<u8>> {
            let encode = |event: Event<'_>| {
                let mut bytes = Vec::new();
                event.encode(true, &mut bytes);
                bytes
            };
            store.events_since(first).expect("they are there").map(encode).collect()
        };
        assert_eq!(events(store), events(known), "events of node {id:x}");
        let of_first = (first, read_all(known, first));
        let remembered = reads.iter().filter(|(revision, _)| *revision > first);
        for (revision, expected) in std::iter::once(&of_first).chain(remembered) {
            let found = read_all(store, *revision);
            assert_eq!(found, *expected, "revision {revision} of node {id:x}");
        }
    }

    /// Checks what a client has found when it read all keys in the state at this index.
    pub fn check_read(&self, index: Index, found: &Found) {
        let store = self.machine.store();
        let body = |found: &Found| match found {
            Found::Etcd(answer) => without_header(&Outcome::Etcd(answer.clone())),
            other => unreachable!("{other:?} is no answer to etcd's clients"),
        };
        assert!(index <= self.machine.applied(), "nothing is committed at {index}");
        let expected = read_all(store, index.min(store.revision())).expect("it is remembered");
        // A flush that came since has ended the revisions before it.
        if expected != Found::Etcd(Err(EtcdError::Compacted)) {
            assert_eq!(body(found), body(&expected), "all keys at {index}");
        }
    }

    pub fn entries_up_to(&self, index: Index) -> &[Entry] {
        &self.entries[..index as usize]
    }

    pub fn terms(&self) -> &[Term] {
        &self.terms
    }

    /// Whether this is the position of a committed entry, or 0.
    pub fn has(&self, position: Position) -> bool {
        match position.index.checked_sub(1) {
            None => position.term == 0,
            Some(place) => self.terms.get(place as usize) == Some(&position.term),
        }
    }

    pub fn digest(&self, index: Index) -> Option<u64> {
        self.digests.get(index as usize).copied()
    }

    /// The snapshot at a committed index.
    pub fn snapshot(&mut self, index: Index) -> Rc<Snapshot> {
        if let Some(known) = self.snapshots.get(&index) {
            return known.clone();
        }
        if self.snapshotter.applied() > index {
            self.snapshotter = Machine::default();
        }
        for entry in &self.entries[self.snapshotter.applied() as usize..index as usize] {
            self.snapshotter.apply(entry).expect("it was applied before");
        }
        let whole = snapshot_of(&mut self.snapshotter);
        // This loader leaves the history out.
        let mut loader = raftkv_kv::Loader::default();
        loader.feed(&whole).expect("a sound snapshot");
        let state = snapshot_of(&mut loader.finish().expect("a whole snapshot"));
        assert!(whole.starts_with(&state), "the state at {index} changes when it is loaded");
        let snapshot = Snapshot { may_have_history: whole.len() > state.len(), state };
        self.snapshots.entry(index).or_insert(snapshot.into()).clone()
    }
}

pub struct Snapshot {
    /// These bytes are the same on every replica.
    state: Vec<u8>,
    /// As much of it as the replica remembers. [`Reference::check_revisions`] checks it when loaded.
    may_have_history: bool,
}

impl Snapshot {
    /// Whether a replica's snapshot can have these bytes at `offset`, and can end or go on after them.
    pub fn admits(&self, offset: usize, bytes: &[u8], is_end: bool) -> bool {
        let rest = self.state.get(offset..).unwrap_or_default();
        match bytes.len() < rest.len() {
            true => rest.starts_with(bytes) && !is_end,
            false => {
                let ends_with_state = is_end && offset + bytes.len() == self.state.len();
                bytes.starts_with(rest) && (ends_with_state || self.may_have_history)
            }
        }
    }
}

fn snapshot_of(machine: &mut Machine) -> Vec<u8> {
    machine.begin_snapshot();
    let mut bytes = Vec::new();
    loop {
        let (piece, is_last) = machine.snapshot_piece(usize::MAX);
        bytes.extend_from_slice(&piece);
        if is_last {
            return bytes;
        }
    }
}
