//! A library's own record of a job ends its hold, whichever connection has written it. If the job has
//! returned already, the record takes back the copy that still waits.

use super::hold::Place;
use super::jobs::{self, JobId};
use super::{COUNTED_ELEMENTS_MAX, HeldPop, Holder, Queues};
use crate::collections::Type;
use crate::entry::op::Op;
use crate::redis::{Db, Invocation, level_of_db, put_db, read_db};
use crate::{Command, EntryMoment, Envelope, FeatureLevel, LEVEL_9, LEVEL_12, Store};
use raftkv_raft::Entry;
use raftkv_util::codec::{Malformed, Reader, put_blob, put_u8, put_u64};

/// A returned job lies at the end that workers take from, behind those that have returned later. So many
/// elements are searched for it.
const SEARCHED_ELEMENTS_MAX: usize = 256;
/// The copies in keys with longer names are not remembered, which bounds the head of a snapshot.
const QUEUE_NAME_BYTES_MAX: usize = 512;

/// Where a returned job was put.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct WaitingCopy {
    db: Db,
    key: Box<[u8]>,
    place: Place,
}

impl WaitingCopy {
    pub const BYTES_MAX: usize = 16 + QUEUE_NAME_BYTES_MAX;

    pub fn encode(&self, id: JobId, out: &mut Vec<u8>) {
        put_u64(out, id);
        put_db(out, self.db);
        put_blob(out, &self.key);
        put_u8(out, self.place as u8);
    }

    pub fn read(reader: &mut Reader<'_>) -> Result<(JobId, Self), Malformed> {
        let (id, db, key) = (reader.u64("job")?, read_db(reader)?, reader.blob("key")?.into());
        Ok((id, WaitingCopy { db, key, place: Place::read(reader)? }))
    }

    fn find(&self, id: JobId, store: &Store) -> Option<Vec<u8>> {
        let queue = store.database(self.db)?.collection(&self.key)?.collection;
        let (key_type, length) = (self.place.key_type(), queue.cardinality());
        let searched =
            if queue.key_type() == key_type { length.min(SEARCHED_ELEMENTS_MAX) } else { 0 };
        let element_at = |distance: usize| match self.place {
            Place::SortedSet => queue.member_at(distance).0,
            Place::Head => queue.at(distance).unwrap_or_default().1,
            Place::Tail => queue.at(length - 1 - distance).unwrap_or_default().1,
        };
        let is_it = |it: &[u8]| {
            jobs::job_in(self.db, &self.key, key_type, it).is_some_and(|it| it.id == id)
        };
        (0..searched).map(element_at).find(|it| is_it(it)).map(|it| it.to_vec())
    }

    fn take_back(&self, id: JobId, store: &mut Store, at: EntryMoment) {
        let Some(element) = self.find(id, store) else { return };
        let count: &[u8] = if self.place == Place::Tail { b"-1" } else { b"1" };
        match self.place.key_type() {
            Type::List => super::execute(self.db, "lrem", &[&self.key, count, &element], store, at),
            _ => super::execute(self.db, "zrem", &[&self.key, &element], store, at),
        };
    }
}

impl Queues {
    /// This command has been executed.
    #[inline]
    pub(super) fn note_records(
        &mut self,
        db: Db,
        command: &Invocation<'_>,
        store: &mut Store,
        at: EntryMoment,
    ) {
        if self.jobs.is_empty() && self.copies.is_empty() {
            return;
        }
        jobs::visit_recorded(db, command, store.agreed_level(), |id| {
            let held = self.jobs.range((id, Holder::default())..).next().filter(|it| it.0 == id);
            if let Some(&(_, holder)) = held {
                self.remove(holder);
            } else if let Some(copy) = self.copies.remove(&id) {
                copy.take_back(id, store, at);
            }
        });
    }

    /// Whether an unapplied entry may take back a copy, and so change a key that it does not name. No
    /// unapplied entry before it may return a job.
    pub fn may_take_back(&self, entry: &Entry) -> bool {
        let mut takes_back = false;
        if !self.copies.is_empty()
            && let Ok(Command::Write { op, .. }) =
                Command::decode(Envelope::command_in(&entry.payload))
        {
            op.ops().for_each_step(|step| {
                if let Op::Command(command) = step.op {
                    // The level may change before the entry is applied.
                    for level in [LEVEL_9, LEVEL_12] {
                        jobs::visit_recorded(step.db, &command, level, |id| {
                            takes_back |= self.copies.contains_key(&id)
                        });
                    }
                }
            });
        }
        takes_back
    }

    pub(super) fn note_copy(&mut self, returned: &HeldPop) {
        let Some(job) = returned.job.filter(|_| returned.key.len() <= QUEUE_NAME_BYTES_MAX) else {
            return;
        };
        if self.copies.len() >= COUNTED_ELEMENTS_MAX {
            self.copies.pop_first();
        }
        let HeldPop { db, key, place, .. } = returned;
        self.copies.insert(job.id, WaitingCopy { db: *db, key: key.clone(), place: *place });
    }

    /// Nodes below feature level 9 cannot read them.
    pub(crate) fn forget_copies(&mut self) {
        self.copies.clear();
    }

    /// The level falls only once these databases are empty, so their copies are gone already.
    pub(crate) fn forget_copies_above(&mut self, level: FeatureLevel) {
        self.copies.retain(|_, copy| level_of_db(copy.db) <= level);
    }
}
