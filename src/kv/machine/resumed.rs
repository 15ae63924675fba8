//! Entries that are applied over several turns: transactions of etcd's clients, the end of leases,
//! Redis's commands, the removal of due keys, and shifts of the time.
//!
//! Between two slices the keys are in a state that no client may see. So
//! [`crate::Machine::is_applying`] holds all readers back, and the revision and the digest stay
//! those of the entry before. Nothing of this is durable: after a crash, the entry is applied again from
//! its beginning.

use super::recordings::Recordings;
use super::steps::Execution;
use crate::entry::op::{Op, Ops};
use crate::etcd::{DELETED_TOGETHER, Halt, Reply, Slice, TxnWriter, put_header};
use crate::lifetime::shift::{ShiftCursor, TimeShift};
use crate::store::Revisions;
use crate::{
    EndedLeases, EntryMoment, EtcdTxn, Key, Lease, LeaseChange, Outcome, Refusal, Stamp, Store,
};
use raftkv_raft::Index;
use std::cell::Cell;
use std::collections::BTreeMap;
use std::fmt;
use std::rc::{Rc, Weak};

/// The work on one entry per turn. Deleting keys takes about four nanoseconds for each unit.
const ENTRY_WORK_PER_TURN: u64 = 2_000_000;

/// The longest answer that a leader puts into the outcome of a transaction, and the most work for it. A
/// longer one is read by the node of its client.
pub const SHORT_ANSWER_BYTES_MAX: usize = 64 * 1024;
const SHORT_ANSWER_WORK: u64 = 128 * 1024;

/// Receives the reply to a transaction when this node applies it. Dropping it withdraws the wish.
#[derive(Default)]
pub struct AwaitedReply(Rc<Cell<Option<Reply>>>);

impl AwaitedReply {
    pub fn take(&self) -> Option<Reply> {
        self.0.take()
    }
}

/// What an entry that is partly applied has done so far.
struct Unfinished {
    task: Task,
    /// The revision of the store with its changes.
    revision: Index,
    digest_before: u64,
    next_expiry_before: Option<u64>,
}

enum Task {
    Txn(Box<TxnWriter>),
    EndLeases { deleted: u64 },
    Redis(Execution),
    RemoveDue { keys: i64 },
    ShiftTime(ShiftCursor),
}

/// The commands that may take several turns.
#[derive(Clone, Copy)]
pub(crate) enum Resumable<'a> {
    Txn(EtcdTxn<'a>),
    EndLeases(EndedLeases<'a>),
    /// With the time of the log, and whether a session will remember the outcome.
    Redis(&'a Ops<'a>, Stamp, bool),
    /// All that is due at this time, or only the keys of this name.
    RemoveDue(Option<&'a [u8]>, u64),
    ShiftTime(TimeShift),
}

pub(crate) struct Resumer {
    unfinished: Option<Unfinished>,
    /// By the tag of their transaction. Tags rise.
    awaited: BTreeMap<u64, Weak<Cell<Option<Reply>>>>,
    pub recordings: Recordings,
    pub work_per_turn: u64,
    /// The work for which the node has memory in this turn.
    pub affordable_work: u64,
}

impl Default for Resumer {
    fn default() -> Self {
        Resumer {
            unfinished: None,
            awaited: BTreeMap::new(),
            recordings: Recordings::default(),
            work_per_turn: ENTRY_WORK_PER_TURN,
            affordable_work: u64::MAX,
        }
    }
}

impl Resumer {
    /// While an entry is partly applied: the digest of the machine before it.
    pub fn digest_before(&self) -> Option<u64> {
        self.unfinished.as_ref().map(|unfinished| unfinished.digest_before)
    }

    /// [`Store::next_expiry`] without an entry that is partly applied.
    #[inline]
    pub fn next_expiry(&self, store: &Store) -> Option<u64> {
        self.unfinished.as_ref().map_or_else(|| store.next_expiry(), |it| it.next_expiry_before)
    }

    /// Continues for a state that has replaced that of `old`.
    pub fn take_over(&mut self, old: Resumer) {
        *self = Resumer { unfinished: None, ..old };
    }

    /// See [`Execution::adds_elements`]. False unless an entry is partly applied.
    #[inline]
    pub fn is_adding_elements(&self) -> bool {
        let task = self.unfinished.as_ref().map(|it| &it.task);
        matches!(task, Some(Task::Redis(it)) if it.adds_elements == Some(true))
    }

    pub fn await_reply(&mut self, tag: u64) -> AwaitedReply {
        while self.awaited.first_key_value().is_some_and(|(_, slot)| slot.strong_count() == 0) {
            self.awaited.pop_first();
        }
        let awaited = AwaitedReply::default();
        self.awaited.insert(tag, Rc::downgrade(&awaited.0));
        awaited
    }

    /// Applies the next slice of the entry at this index. Returns its outcome after the last one. The
    /// outcome of a transaction has an answer only if `is_answered`.
    pub fn resume(
        &mut self,
        store: &mut Store,
        (command, at): (Resumable<'_>, Index),
        is_answered: bool,
        digest_before: u64,
    ) -> Option<Outcome> {
        let (revision_before, next_expiry_before) = (store.revision(), self.next_expiry(store));
        let mut task = match (self.unfinished.take(), command) {
            (Some(Unfinished { task, revision, .. }), _) => {
                store.keep_size(false);
                store.set_revisions(Revisions { newest: revision, ..store.revisions() });
                task
            }
            (None, Resumable::Txn(txn)) => {
                let is_awaited = self.awaited.contains_key(&txn.tag());
                Task::Txn(Box::new(TxnWriter::new(is_answered || is_awaited)))
            }
            (None, Resumable::EndLeases(_)) => Task::EndLeases { deleted: 0 },
            (None, Resumable::Redis(_, stamp, is_remembered)) => {
                Task::Redis(Execution::of_entry(stamp, store, is_remembered))
            }
            (None, Resumable::RemoveDue(..)) => Task::RemoveDue { keys: 0 },
            (None, Resumable::ShiftTime(_)) => Task::ShiftTime(ShiftCursor::default()),
        };
        let work = self.work_per_turn.min(self.affordable_work);
        let slice = &mut Slice::of(work);
        // The history need not hold all of a long `MSET` or `DEL`, which would double its memory.
        let is_of_many_keys = matches!(command, Resumable::Redis(Ops::One(step), ..)
            if matches!(step.op, Op::SetMany(_) | Op::RemoveMany(_)));
        let is_in_place = matches!(&task, Task::Redis(execution) if execution.is_in_place());
        store.history_mut().set_unfinished(!is_of_many_keys && !is_in_place);
        let outcome = match (&mut task, command) {
            (Task::Txn(writer), Resumable::Txn(txn)) => {
                match writer.resume(store, (txn, at), slice) {
                    Ok(()) => {
                        Some(self.deliver(store, writer.reply.take(), txn.tag(), is_answered))
                    }
                    Err(Halt::Refused(error)) => Some(Outcome::Etcd(Err(error))),
                    Err(Halt::Paused) => None,
                    Err(Halt::Lost) => unreachable!("an entry reads the present state"),
                }
            }
            (Task::EndLeases { deleted }, Resumable::EndLeases(ended)) => {
                end_leases(store, (ended, at), slice, deleted).ok()
            }
            (Task::Redis(execution), Resumable::Redis(ops, Stamp { now_ms, .. }, _)) => {
                execution.resume(store, (ops, EntryMoment { index: at, now_ms }), work)
            }
            (Task::RemoveDue { keys }, Resumable::RemoveDue(name, now_ms)) => {
                let work_max = store.work().saturating_add(work);
                let at = EntryMoment { index: at, now_ms };
                store.remove_all_due(name, at, work_max, keys).then_some(Outcome::Counter(*keys))
            }
            (Task::ShiftTime(cursor), Resumable::ShiftTime(shift)) => {
                let work_max = store.work().saturating_add(work);
                cursor.resume(store, shift, at, work_max).then_some(Outcome::Counter(0))
            }
            _ => unreachable!("an entry is resumed with its own command"),
        };
        store.history_mut().set_unfinished(outcome.is_none());
        if outcome.is_none() {
            store.keep_size(true);
            let revision = store.revision();
            store.set_revisions(Revisions { newest: revision_before, ..store.revisions() });
            self.unfinished =
                Some(Unfinished { task, revision, digest_before, next_expiry_before });
        }
        outcome
    }

    /// Puts a short answer into the outcome, and gives any other to the caller that awaits it here.
    fn deliver(
        &mut self,
        store: &mut Store,
        mut reply: Option<Reply>,
        tag: u64,
        is_answered: bool,
    ) -> Outcome {
        let slot = self.awaited.remove(&tag).and_then(|slot| slot.upgrade());
        let wanted = reply.as_mut().filter(|_| is_answered);
        if let Some(answer) = wanted.and_then(|reply| short_answer(store, reply)) {
            return Outcome::Etcd(Ok(answer));
        }
        if let Some(slot) = slot {
            slot.set(reply);
        }
        Outcome::Refused(Refusal::AnswerForgotten)
    }
}

fn short_answer(store: &mut Store, reply: &mut Reply) -> Option<Vec<u8>> {
    let mut slice = Slice::of(SHORT_ANSWER_WORK);
    slice.sort_bytes_free = usize::MAX;
    let measured = reply.measure(store, &mut slice);
    store.add_work(2 * slice.spent());
    let bytes = measured.ok().filter(|bytes| *bytes <= SHORT_ANSWER_BYTES_MAX as u64)?;
    let mut answer = Vec::with_capacity(bytes as usize + 16);
    put_header(&mut answer, reply.revision);
    // Measuring has passed the same keys, so this is little work, too.
    let mut slice = Slice::of(u64::MAX);
    slice.sort_bytes_free = usize::MAX;
    reply.write(store, &mut slice, &mut answer, usize::MAX).ok().map(|_| answer)
}

/// Deletes the keys of the leases, and then the leases.
fn end_leases(
    store: &mut Store,
    (ended, at): (EndedLeases<'_>, Index),
    slice: &mut Slice,
    deleted: &mut u64,
) -> Result<Outcome, Halt> {
    for (id, granted_at) in ended.iter() {
        let is_meant = |lease: Lease| [0, lease.granted_at].contains(&granted_at);
        while let Some(leased) = store.leased(id)
            && store.leases.get(id).is_some_and(is_meant)
        {
            let keys: Vec<Key> = leased.iter().take(DELETED_TOGETHER).cloned().collect();
            // Only the leader's entry for a lease that has run out says when that was granted.
            store.delete_some(&keys, granted_at != 0, at, slice, deleted)?;
        }
    }
    Ok(match store.change_leases(LeaseChange::End(ended), at) {
        Outcome::Counter(_) => Outcome::Counter(*deleted as i64),
        refused => refused,
    })
}

/// Shows no contents: this is not part of the state.
impl fmt::Debug for Resumer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Resumer").finish_non_exhaustive()
    }
}
