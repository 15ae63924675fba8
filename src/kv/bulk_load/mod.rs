//! Loads the state of another cluster through the log: `cltraft restore` and `cltraft import`.
//!
//! Keys keep their revisions and versions, so the revisions of this cluster must go on above those of
//! the other one. A log has no gaps, so the state has an offset instead: the revision of an entry is its
//! index plus that offset. The store and its history only see revisions, and Raft only sees indexes.
//!
//! A load takes many entries. From its first to its last one the state is marked as incomplete, so that
//! nobody takes an interrupted load for a whole one. Each step may be repeated, and needs no session.
//!
//! A loaded key is no event, because its revision is in the past. So each step ends the history, and
//! whoever follows the changes has to read the keys again.
//!
//! That concerns the strings of database 0. All other keys have no revisions to keep (`intake.rs`).
//!
//! From feature level 10 on, a load is *exclusive*: until its end, no client reads or writes a key. One
//! that a client made meanwhile would hide the loaded key. Nodes hold their clients (`node/service.rs`),
//! and apply refuses what was already on its way (`following.rs`).
//!
//! An import that follows a Redis is behind it. A key whose time has come here may have got a later one
//! there, and Redis sends the removal of every key that expires. So nothing expires while it follows
//! (`following.rs`). Release 0.4.0 follows within one load, whose id begins with [`FOLLOWING_TAG`].

pub mod following;
mod intake;
pub mod intents;
pub mod undo;

pub(super) use intake::Intake;
pub use intake::{Destination, LOADED_RECORDS_MAX, Record};

use super::collections::{Layout, Type};
use super::costs::units::{BYTES_PER_WORK, OP_WORK};
use super::entry::opcode::Opcode;
use super::lifetime::leases::{read_lease_id, read_ttl};
use super::lifetime::shift::Setback;
use super::{
    COLLECTIONS_LEVEL, Command, FeatureLevel, ITEM_BYTES, LARGE_LEVEL, LEASES_MAX, LEVEL_9,
    LEVEL_10, Lease, LeaseId, Needs, Outcome, Refusal, Stay, Store, WriteOp,
};
use crate::rules::{FOLLOWED_IMPORTS, YIELDING_RECORDS};
use following::{FollowState, FollowStep};
use raftkv_raft::Index;
use raftkv_util::codec::{Malformed, Reader, put_blob, put_bool, put_u8, put_u64};

const LOAD: u8 = Opcode::Load as u8;
/// The highest revision that a load can have. Clients have signed numbers, and the log goes on after it.
const LOADED_REVISION_MAX: Index = 1 << 62;
/// More than the entries that a power cut can lose. Part of the log's format.
pub const SKIPPED_REVISIONS: Index = 1_000_000;
/// The most keys or leases of one entry.
pub const LOADED_ITEMS_MAX: usize = 1024;

/// The first 40 bits of the id of a load that follows its source. A random id has them once in 10^12.
const FOLLOWING_TAG: u64 = 0xF0_110E_D0F0;
const FOLLOWING_TAG_SHIFT: u32 = 24;

const BEGIN: u8 = 0;
const LEASES: u8 = 1;
const KEYS: u8 = 2;
const FINISH: u8 = 3;
const RAISE: u8 = 4;
const OPEN: u8 = 5;
const RECORDS: u8 = 6;
const CLOSE: u8 = 7;
const FOLLOW: u8 = 8;
const MISSING_RECORDS: u8 = 9;
const BEGIN_EXCLUSIVE: u8 = 10;
const ABORT: u8 = 11;
const SKIP_REVISIONS: u8 = 12;
const UNDO: u8 = 16;

/// Flags of [`Loads`] in a snapshot. The second one needs feature level 9.
const HAS_OTHER_WRITES: u8 = 1;
const HAS_IMPORT: u8 = 2;
const HAS_SETBACK: u8 = 4;
const HAS_EXCHANGE: u8 = 8;
const IS_EXCLUSIVE: u8 = 128;

/// One entry of a load. Its outcome is [`Outcome::Swapped`]: whether it was accepted.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Load<'a> {
    /// Chosen at random by the client, and the same in all steps. Never 0.
    pub id: u64,
    pub step: LoadStep<'a>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LoadStep<'a> {
    /// Raises the revision above `above`. It removes what an incomplete load has left, unless other
    /// writes have come since.
    Begin {
        above: Index,
        existing: ExistingKeys,
        /// It needs feature level 10.
        is_exclusive: bool,
    },
    Leases(Vec<LoadedLease>),
    /// A key that exists stays as it is: a client has written it meanwhile, or this step is repeated.
    Keys(Vec<LoadedKey<'a>>),
    /// The state is complete. The source may have gone on meanwhile, so this raises the revision too.
    Finish {
        above: Index,
    },
    /// From anybody: finishes the incomplete load with the keys that have arrived. It is refused if
    /// there is none, and needs feature level 10.
    Abort,
    /// Only raises the revision of later entries, and belongs to no load.
    Raise {
        above: Index,
    },
    /// Raises the revision by [`SKIPPED_REVISIONS`] and ends the history, because clients may have seen
    /// entries that are lost. It belongs to no load, and needs feature level 11.
    SkipRevisions,
    /// Begins a sequence of records: within this load, or on its own while no load is incomplete.
    Open,
    Records {
        /// The first one is 1.
        sequence: u64,
        on_existing: OnExisting,
        records: Vec<Record<'a>>,
    },
    /// Ends the sequence, as `Finish` does. If there is none, it only shows that the cluster knows
    /// records.
    Close,
    Follow(FollowStep<'a>),
    /// It belongs to no load, and is refused while one is incomplete.
    Undo(undo::Undo<'a>),
}

/// What a record does if its key exists.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum OnExisting {
    /// The key stays. Outside a load, the whole step fails.
    Yield,
    Overwrite,
    /// The key stays, and the step goes on. It needs feature level 9.
    Skip,
}

/// What a load does if the store has keys that no load has written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExistingKeys {
    Refuse = 0,
    /// Removes them, and all leases.
    Replace = 1,
    /// Keeps them if they were written during an incomplete load. Refuses all others.
    Resume = 2,
}

impl ExistingKeys {
    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        const WHAT: &str = "what a load does with existing keys";
        let all = [ExistingKeys::Refuse, ExistingKeys::Replace, ExistingKeys::Resume];
        all.get(usize::from(reader.u8(WHAT)?)).copied().ok_or(Malformed(WHAT))
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LoadedLease {
    pub id: LeaseId,
    pub ttl_ms: u64,
    /// How long it stays after the end of the load, unless it is renewed.
    pub left_ms: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LoadedKey<'a> {
    pub key: &'a [u8],
    pub value: &'a [u8],
    pub created: Index,
    pub modified: Index,
    pub version: u64,
    pub stay: Stay,
}

impl LoadedLease {
    pub fn encode(&self, out: &mut Vec<u8>) {
        [self.id, self.ttl_ms, self.left_ms].into_iter().for_each(|number| put_u64(out, number));
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (id, ttl_ms) = (read_lease_id(reader)?, read_ttl(reader)?);
        Ok(LoadedLease {
            id,
            ttl_ms,
            left_ms: reader.u64("time that a lease has left")?.min(ttl_ms),
        })
    }
}

impl<'a> LoadedKey<'a> {
    pub fn encode(&self, out: &mut Vec<u8>) {
        put_blob(out, self.key);
        [self.created, self.modified, self.version].into_iter().for_each(|it| put_u64(out, it));
        self.stay.encode(out);
        put_blob(out, self.value);
    }

    fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        Ok(LoadedKey {
            key: reader.blob("key")?,
            created: read_revision(reader)?,
            modified: read_revision(reader)?,
            version: read_revision(reader)?,
            stay: Stay::read(reader)?,
            value: reader.blob("value")?,
        })
    }

    /// Whether the key can have been written before this revision.
    fn is_before(&self, revision: Index) -> bool {
        self.version > 0 && (1..=self.modified).contains(&self.created) && self.modified < revision
    }
}

fn read_revision(reader: &mut Reader<'_>) -> Result<Index, Malformed> {
    let revision = reader.u64("revision")?;
    if revision <= LOADED_REVISION_MAX { Ok(revision) } else { Err(Malformed("revision")) }
}

fn read_items<'a, T>(
    reader: &mut Reader<'a>,
    items_max: usize,
    read: impl Fn(&mut Reader<'a>) -> Result<T, Malformed>,
) -> Result<Vec<T>, Malformed> {
    let mut items = Vec::new();
    while !reader.is_empty() {
        if items.len() == items_max {
            return Err(Malformed("load: number of keys or leases"));
        }
        items.push(read(reader)?);
    }
    Ok(items)
}

impl<'a> Load<'a> {
    /// Whether a step may overtake its neighbours of the same kind.
    pub fn is_unordered(command: &[u8]) -> bool {
        command.get(1 + size_of::<u64>()) == Some(&KEYS)
    }

    /// The oldest version of the protocol whose nodes can apply this step.
    pub(super) fn level(command: &[u8]) -> FeatureLevel {
        match command.get(1 + size_of::<u64>()) {
            Some(&SKIP_REVISIONS) => super::LEVEL_11,
            Some(&(RECORDS | MISSING_RECORDS | UNDO))
                if Load::decode(command).is_ok_and(|it| it.has_further_databases()) =>
            {
                super::LEVEL_13
            }
            Some(&(RECORDS | MISSING_RECORDS | UNDO))
                if Load::decode(command).is_ok_and(|it| it.has_documents()) =>
            {
                super::LEVEL_12
            }
            Some(BEGIN_EXCLUSIVE..) => LEVEL_10,
            Some(FOLLOW..) => LEVEL_9,
            Some(OPEN..) => COLLECTIONS_LEVEL,
            _ => LARGE_LEVEL,
        }
    }

    fn has_further_databases(&self) -> bool {
        let is_further = |db| crate::redis::level_of_db(db) > 0;
        match &self.step {
            LoadStep::Undo(undo) => undo.patches.iter().any(|it| is_further(it.db)),
            _ => self.records().iter().any(
                |it| matches!(it, Record::String(to, _) | Record::End(to) if is_further(to.db)),
            ),
        }
    }

    fn has_documents(&self) -> bool {
        match &self.step {
            LoadStep::Undo(undo) => undo.patches.iter().any(|it| it.key_type == Type::Json),
            _ => self.records().iter().any(|it| matches!(it, Record::Begin(Layout::Json))),
        }
    }

    /// Keys, leases or records that are encoded one after the other may be appended to the result.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut out = vec![LOAD];
        put_u64(&mut out, self.id);
        match &self.step {
            LoadStep::Begin { above, existing, is_exclusive } => {
                put_u8(&mut out, if *is_exclusive { BEGIN_EXCLUSIVE } else { BEGIN });
                put_u64(&mut out, *above);
                put_u8(&mut out, *existing as u8);
            }
            LoadStep::Leases(leases) => {
                put_u8(&mut out, LEASES);
                leases.iter().for_each(|lease| lease.encode(&mut out));
            }
            LoadStep::Keys(keys) => {
                put_u8(&mut out, KEYS);
                keys.iter().for_each(|key| key.encode(&mut out));
            }
            LoadStep::Finish { above } => {
                put_u8(&mut out, FINISH);
                put_u64(&mut out, *above);
            }
            LoadStep::Raise { above } => {
                put_u8(&mut out, RAISE);
                put_u64(&mut out, *above);
            }
            LoadStep::SkipRevisions => put_u8(&mut out, SKIP_REVISIONS),
            LoadStep::Abort => put_u8(&mut out, ABORT),
            LoadStep::Open => put_u8(&mut out, OPEN),
            LoadStep::Records { sequence, on_existing, records } => {
                let skips = *on_existing == OnExisting::Skip;
                put_u8(&mut out, if skips { MISSING_RECORDS } else { RECORDS });
                put_u64(&mut out, *sequence);
                if !skips {
                    put_bool(&mut out, *on_existing == OnExisting::Overwrite);
                }
                records.iter().for_each(|record| record.encode(&mut out));
            }
            LoadStep::Close => put_u8(&mut out, CLOSE),
            LoadStep::Follow(step) => {
                put_u8(&mut out, FOLLOW);
                step.encode(&mut out);
            }
            LoadStep::Undo(undo) => {
                put_u8(&mut out, UNDO);
                undo.encode(&mut out);
            }
        }
        out
    }

    pub fn decode(command: &'a [u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(command);
        let (kind, id) = (reader.u8("command kind")?, reader.u64("id of a load")?);
        if kind != LOAD || id == 0 {
            return Err(Malformed("id of a load"));
        }
        let step = match reader.u8("step of a load")? {
            kind @ (BEGIN | BEGIN_EXCLUSIVE) => LoadStep::Begin {
                above: read_revision(&mut reader)?,
                existing: ExistingKeys::read(&mut reader)?,
                is_exclusive: kind == BEGIN_EXCLUSIVE,
            },
            SKIP_REVISIONS => LoadStep::SkipRevisions,
            ABORT => LoadStep::Abort,
            LEASES => {
                LoadStep::Leases(read_items(&mut reader, LOADED_ITEMS_MAX, LoadedLease::read)?)
            }
            KEYS => LoadStep::Keys(read_items(&mut reader, LOADED_ITEMS_MAX, LoadedKey::read)?),
            FINISH => LoadStep::Finish { above: read_revision(&mut reader)? },
            RAISE => LoadStep::Raise { above: read_revision(&mut reader)? },
            OPEN => LoadStep::Open,
            kind @ (RECORDS | MISSING_RECORDS) => LoadStep::Records {
                sequence: reader.u64("sequence number of a step")?,
                on_existing: match kind {
                    MISSING_RECORDS => OnExisting::Skip,
                    _ if reader.bool("whether a step overwrites keys")? => OnExisting::Overwrite,
                    _ => OnExisting::Yield,
                },
                records: read_items(&mut reader, LOADED_RECORDS_MAX, Record::read)?,
            },
            CLOSE => LoadStep::Close,
            FOLLOW => LoadStep::Follow(FollowStep::read(&mut reader)?),
            UNDO => LoadStep::Undo(undo::Undo::read(&mut reader)?),
            _ => return Err(Malformed("step of a load")),
        };
        reader.finish("command: bytes after its end")?;
        Ok(Load { id, step })
    }

    /// A put of its longest key with its longest value, to check it against limits and quotas.
    pub fn longest_put(&self) -> Option<Command<'a>> {
        let of_records = self.records().iter().map(Record::key_and_string);
        let pairs = self.keys().iter().map(|it| (it.key, it.value)).chain(of_records);
        let pairs = pairs.chain(self.patches().iter().map(undo::Patch::key_and_string));
        let key = pairs.clone().map(|(key, _)| key).max_by_key(|key| key.len())?;
        let value = pairs.map(|(_, value)| value).max_by_key(|value| value.len())?;
        Some(Command::Write { request: None, op: WriteOp::Put { key, value } })
    }

    /// The encoded change of functions that it carries.
    pub fn functions_change(&self) -> Option<&'a [u8]> {
        let LoadStep::Follow(FollowStep::Functions(change)) = self.step else { return None };
        Some(change)
    }

    fn keys(&self) -> &[LoadedKey<'a>] {
        if let LoadStep::Keys(keys) = &self.step { keys } else { &[] }
    }

    fn records(&self) -> &[Record<'a>] {
        if let LoadStep::Records { records, .. } = &self.step { records } else { &[] }
    }

    fn patches(&self) -> &[undo::Patch<'a>] {
        if let LoadStep::Undo(undo) = &self.step { &undo.patches } else { &[] }
    }

    /// The most bytes that it adds to the store.
    pub fn growth_bytes(&self) -> usize {
        let of_keys = self.keys().iter().map(|it| ITEM_BYTES + it.key.len() + it.value.len());
        let of_patches = self.patches().iter().map(undo::Patch::growth_bytes);
        of_keys.chain(self.records().iter().map(Record::growth_bytes)).chain(of_patches).sum()
    }

    pub fn needs(&self) -> Needs {
        let items = (self.keys().len() + self.records().len()).max(1) as u64;
        let items = items + self.patches().iter().map(|it| it.elements.len() as u64).sum::<u64>();
        let work = items * OP_WORK + self.growth_bytes() as u64 / BYTES_PER_WORK;
        Needs { work, ..Needs::default() }
    }
}

/// What loads, and shifts of the time, have left in the state.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Loads {
    /// The revision of an entry minus its index.
    pub revision_offset: u64,
    /// The id of the load that has begun and not finished; 0 if there is none.
    incomplete: u64,
    /// Other writes have changed keys since that load began.
    has_other_writes: bool,
    /// That load keeps all clients away from the keys.
    pub is_exclusive: bool,
    pub import: Option<FollowState>,
    pub setback: Option<Setback>,
    /// Only in a snapshot: see [`Store::exchanged_at`].
    pub exchanged_at: Option<Index>,
}

impl Loads {
    pub fn is_incomplete(&self) -> bool {
        self.incomplete != 0
    }

    #[inline]
    pub fn has_following_tag(&self) -> bool {
        self.incomplete >> FOLLOWING_TAG_SHIFT == FOLLOWING_TAG
    }

    /// All keys were removed, so nothing of an incomplete load is left.
    pub fn abandon(&mut self, store: &mut Store) {
        (self.incomplete, self.has_other_writes, self.is_exclusive) = (0, false, false);
        store.reset_intake(0);
    }

    /// Another command was applied during an incomplete load. Revisions show only the writes of strings
    /// in database 0, so where there is more, every command counts that a client may have written with.
    pub fn note_command(&mut self, command: &[u8], store: &Store) {
        let keeps_keys = self.is_exclusive
            || Command::removes_expired(command)
            || Command::opens_session(command)
            || Command::changes_users(command);
        self.has_other_writes |= !keeps_keys && store.has_redis_data();
    }

    pub fn encode(&self, out: &mut Vec<u8>) {
        put_u64(out, self.revision_offset);
        put_u64(out, self.incomplete);
        let flag = |is_set, flag| if is_set { flag } else { 0 };
        put_u8(
            out,
            flag(self.has_other_writes, HAS_OTHER_WRITES)
                | flag(self.import.is_some(), HAS_IMPORT)
                | flag(self.setback.is_some(), HAS_SETBACK)
                | flag(self.exchanged_at.is_some(), HAS_EXCHANGE)
                | flag(self.is_exclusive, IS_EXCLUSIVE),
        );
        if let Some(import) = &self.import {
            import.encode(out);
        }
        if let Some(setback) = self.setback {
            setback.encode(out);
        }
        if let Some(index) = self.exchanged_at {
            put_u64(out, index);
        }
    }

    pub fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        const FLAGS: &str = "flags of a load";
        let revision_offset = read_revision(reader)?;
        let incomplete = reader.u64("id of a load")?;
        let flags = reader.u8(FLAGS)?;
        if flags & !(HAS_OTHER_WRITES | HAS_IMPORT | HAS_SETBACK | HAS_EXCHANGE | IS_EXCLUSIVE) != 0
        {
            return Err(Malformed(FLAGS));
        }
        let has_other_writes = flags & HAS_OTHER_WRITES != 0;
        let is_exclusive = flags & IS_EXCLUSIVE != 0 && incomplete != 0;
        let import = (flags & HAS_IMPORT != 0).then(|| FollowState::read(reader)).transpose()?;
        let setback = (flags & HAS_SETBACK != 0).then(|| Setback::read(reader)).transpose()?;
        let exchanged_at =
            (flags & HAS_EXCHANGE != 0).then(|| read_revision(reader)).transpose()?;
        Ok(Loads {
            revision_offset,
            incomplete,
            has_other_writes,
            is_exclusive,
            import,
            setback,
            exchanged_at,
        })
    }

    /// Whether the incomplete load may hold the only copy of a Redis, which no rerun brings back.
    fn may_be_only_copy(&self, store: &Store) -> bool {
        self.has_following_tag() && store.agreed_level() >= FOLLOWED_IMPORTS
    }

    fn apply_step(&mut self, load: &Load<'_>, index: Index, store: &mut Store) -> Outcome {
        store.add_work(OP_WORK);
        // Each step leaves both revisions equal, and any other write of a key raises the newest.
        // While records arrive, `note_command` knows better: a key that expires is no write.
        let was_written = store.revisions().newest != store.revisions().oldest
            && store.intake.id == 0
            && !self.is_exclusive;
        let has_other_writes = self.has_other_writes || was_written || !store.counts_versions();
        match &load.step {
            LoadStep::Raise { above } => {
                self.raise(index, *above);
                return Outcome::Swapped(true);
            }
            LoadStep::SkipRevisions => self.skip_revisions(index, has_other_writes),
            LoadStep::Open | LoadStep::Records { .. } | LoadStep::Close => {
                self.has_other_writes = has_other_writes && self.is_incomplete();
                return Outcome::Swapped(self.apply_records(load, index, store));
            }
            LoadStep::Follow(_) | LoadStep::Abort => unreachable!("`apply` takes these steps"),
            LoadStep::Undo(undo) => return self.apply_undo(undo, index, store),
            LoadStep::Begin { .. } if self.incomplete == load.id => return Outcome::Swapped(true),
            LoadStep::Begin { above, existing, is_exclusive } => {
                let replaces = *existing == ExistingKeys::Replace;
                let empties = replaces
                    || store.total_keys() == 0
                    || (self.is_incomplete() && !has_other_writes && !self.may_be_only_copy(store));
                let resumes = *existing == ExistingKeys::Resume && self.is_incomplete();
                if !store.counts_versions() || !(empties || resumes) {
                    return Outcome::Swapped(false);
                }
                if empties {
                    store.flush_all(index + self.revision_offset);
                    // Loaded keys were counted elsewhere, from the beginning.
                    store.count_versions_since(Some(0));
                }
                if replaces {
                    store.leases = Default::default();
                }
                store.reset_intake(0);
                self.raise(index, *above);
                (self.incomplete, self.has_other_writes) = (load.id, !empties);
                self.is_exclusive = *is_exclusive;
            }
            _ if self.incomplete != load.id => return Outcome::Swapped(false),
            LoadStep::Leases(leases) => {
                if !store.load_leases(leases, index + self.revision_offset) {
                    return Outcome::Refused(Refusal::TooManyLeases);
                }
                self.has_other_writes = has_other_writes;
            }
            LoadStep::Keys(keys) => {
                if !keys.iter().all(|key| key.is_before(index + self.revision_offset)) {
                    return Outcome::Swapped(false);
                }
                keys.iter().for_each(|key| store.load_key(key));
                self.has_other_writes = has_other_writes;
            }
            LoadStep::Finish { above } => {
                self.raise(index, *above);
                self.abandon(store);
            }
        }
        store.begin_revisions(index + self.revision_offset);
        // The last step changes no key, so a watch can begin at its revision.
        let is_finished = !self.is_incomplete();
        store.history_mut().start_after(index + self.revision_offset - u64::from(is_finished));
        Outcome::Swapped(true)
    }

    /// Their keys are new writes, so the history goes on.
    fn apply_records(&self, load: &Load<'_>, index: Index, store: &mut Store) -> bool {
        let is_open = store.intake.id == load.id;
        match &load.step {
            LoadStep::Open if self.is_incomplete() && self.incomplete != load.id => return false,
            LoadStep::Open if !is_open => store.reset_intake(load.id),
            LoadStep::Close if is_open => store.reset_intake(0),
            LoadStep::Records { sequence, on_existing, records } => {
                let at = index + self.revision_offset;
                let overwrites = *on_existing == OnExisting::Overwrite;
                return (*on_existing != OnExisting::Yield
                    || self.incomplete == load.id
                    || store.may_merge(*sequence, records))
                    && store.take_in((load.id, *sequence), (records, overwrites), at);
            }
            _ => {}
        }
        true
    }

    fn skip_revisions(&mut self, index: Index, has_other_writes: bool) {
        self.has_other_writes = has_other_writes && self.is_incomplete();
        let above = index + self.revision_offset + SKIPPED_REVISIONS;
        self.raise(index, above.min(LOADED_REVISION_MAX));
    }

    /// The entry with this index gets a revision above `above`.
    fn raise(&mut self, index: Index, above: Index) {
        self.revision_offset = self.revision_offset.max((above + 1).saturating_sub(index));
    }
}

impl Store {
    /// From feature level 9 on, records outside a load may insist that their keys are new. So a merge
    /// never replaces what a client has written since its check. A repeated step does nothing anyway.
    fn may_merge(&self, sequence: u64, records: &[Record<'_>]) -> bool {
        let exists = |record: &Record<'_>| match record {
            Record::String(to, _) | Record::End(to) => {
                self.database(to.db).is_some_and(|store| store.stay_of(to.key).is_some())
            }
            Record::Begin(_) | Record::Element(..) | Record::More(_) => false,
        };
        self.agreed_level() >= YIELDING_RECORDS
            && (sequence <= self.intake.sequence || !records.iter().any(exists))
    }

    /// Returns false, and does nothing, if there would be too many.
    fn load_leases(&mut self, leases: &[LoadedLease], granted_at: Index) -> bool {
        let new = leases.iter().filter(|lease| self.leases.get(lease.id).is_none()).count();
        if self.leases.len() + new > LEASES_MAX {
            return false;
        }
        for lease in leases {
            self.leases.insert(lease.id, Lease { ttl_ms: lease.ttl_ms, granted_at });
        }
        self.add_work(OP_WORK * leases.len() as u64);
        true
    }

    fn load_key(&mut self, loaded: &LoadedKey<'_>) {
        let LoadedKey { key, value, created, modified, version, stay } = *loaded;
        let is_revoked = stay.lease().is_some_and(|id| self.leases.get(id).is_none());
        if !is_revoked && self.stay_of(key).is_none() {
            self.add_backdated(key, value, super::table::Meta { modified, created, version, stay });
        }
    }
}

#[cfg(test)]
mod tests;
