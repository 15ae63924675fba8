//! The state machine as bytes and back, a bounded piece at a time.
//!
//! Writing never stalls the loop. A cursor walks the ordered map, some bytes per call. A key that
//! changes ahead of the cursor keeps its old value until the cursor has passed ([`super::Store`]).
//! Reading accepts the bytes in pieces, cut anywhere.
//!
//! ```text
//! version 3 to 6, applied index 8, time of the log 8, keys 8, digest 8
//! members: length 4, then as in a log entry
//! sessions: number 4; for each: id 8, sequence 8, used at 8, executed? 1, and if so: index 8, outcome
//! from version 4 on, users: index of their last change 8; number of roles 4; for each: name (length 4,
//!   bytes), permissions (length 4, bytes); number of users 4; for each: name (length 4, bytes), index 8
//!   at which it was made, rules (length 4, bytes)
//! from version 4 on, leases: number 4; for each: id 8, time to live 8, index 8 at which it was granted
//! from version 4 on: index 8 of the newest revision, and index 8 of the oldest that clients have not
//!   given up; both 0 if the level of the members is below 4
//! from version 5 on: bytes of all keys and values 8, revision minus index 8, id 8 of the load that is
//!   incomplete (or 0), flags 1: others have written during it (1), an import has followed a Redis (2,
//!   which needs feature level 9). With that flag, its state follows (`bulk_load/following.rs`). With
//!   the flag 4, of level 10: by how much the time was set back 8, and the time that it had reached 8.
//!   With the flag 8, also of level 10: the revision 8 at which databases have last exchanged their
//!   tables
//! from version 6 on: number of databases 1; for each: number of collections 8, number of strings 8;
//!   of the records that are being loaded (`bulk_load/intake.rs`): id 8 (or 0), sequence number 8, is a
//!   collection unfinished? 1. If the number of databases has the flag 0x40, which needs feature level
//!   8: libraries (length 4, then as in `functions.rs`). With the flag 0x20, also of level 8: the
//!   protected queues and their holds (`queues/mod.rs`). With the flag 0x80, of level 12, between these
//!   two: the definitions of indexes (length 4, then as in `indexes/definitions.rs`).
//!   More than 16 databases need level 13. Their number is 31, with the flags, and then the real one 2
//! from level 10 of the members on, before the holds: the settings of the cluster (`settings.rs`)
//! from level 14 of the members on, after them: the newest creations (length 4, `store/creations.rs`)
//! from version 6 on: the unfinished collection, and
//!   for each database: its collections (`collections/saved.rs`) and, except for database 0, its strings
//! for each string of database 0, in order: key (length 4, bytes), index of its last change 8, how long
//!   it stays 8 (0: for ever; 2^63 + id: with that lease; 2^63: its negative id 8 follows; else a time),
//!   value (length 4, bytes);
//!   before the value, from level 4 of the members on: index 8 at which the key was made, version 8
//! ```
//!
//! As long as there are no leases, nobody has changed the users, and the members have no level, the
//! version is 3. Otherwise it is 4 below feature level 6, and 5 while there are only strings in database
//! 0. So an older node can read it.
//!
//! Up to the last key, equal states give equal bytes, whichever snapshots a node has loaded on the way.
//! The list of databases therefore ends with the highest one that has keys. Release 0.3.0 also listed
//! empty ones after it.
//!
//! The checksums of the file detect damage. The digest proves that the loaded state equals the frozen
//! one. At every level it is the digest of level 8, so that older programs can check it.

#[cfg(feature = "server")]
pub(super) mod keys;
#[cfg(feature = "server")]
pub(super) mod moment;
#[cfg(feature = "server")]
mod returns;

use super::bulk_load::Loads;
use super::bulk_load::following::FollowState;
use super::collections::{CollectionLoader, SLOT_BYTES};
use super::entry::blobs::next_field;
use super::entry::level::{check_members, members_count_versions};
use super::history::{HistoryLimits, HistoryLoader};
use super::lifetime::shift::Setback;
use super::machine::session::{SESSION_VALUE_BYTES_MAX, Sessions};
use super::redis::{DATABASES, Db, USUAL_DATABASES};
use super::store::{Creations, Revisions};
use super::table::{Meta, TableLoader};
use super::{
    Definitions, FIRST_LEVEL, Functions, LARGE_LEVEL, Leases, Machine, Queues, Settings, Stay,
    Store, Users,
};
use crate::rules::{LOGGED_SETTINGS, SAVED_CREATIONS, SAVED_HISTORY};
use raftkv_raft::payload::{put_membership, read_membership};
use raftkv_raft::{INDEX_MAX, Index, Membership, NodeId};
use raftkv_util::codec::{Malformed, Reader, put_bool, put_sized, put_u8, put_u16, put_u64};
use std::rc::Rc;

/// The format version of the state in snapshots and backups.
pub const VERSION: u8 = 6;
/// The format without collections and further databases.
const VERSION_OF_LOADS: u8 = 5;
/// The format that also has no loads and negative lease ids.
const VERSION_OF_USERS: u8 = 4;
/// The format that also has no users and leases.
const VERSION_OF_KEYS: u8 = 3;
/// A flag in the number of databases. Nodes that do not know it refuse that number.
const HAS_FUNCTIONS: u8 = 0x40;
const HAS_QUEUES: u8 = 0x20;
const HAS_INDEXES: u8 = 0x80;
/// In place of a number of databases above 16, which then follows.
const MANY_DATABASES: u8 = 0x1f;
/// The most bytes before the keys, with as many sessions, users, leases, functions, indexes and
/// creations as there may be.
const HEAD_BYTES_MAX: usize = 25 * 1024 * 1024;

/// Whether the state needs the part of the head that begins with the databases.
fn has_databases(machine: &Machine) -> bool {
    machine.store().has_redis_data()
        || !machine.functions().is_empty()
        || !machine.definitions().is_empty()
        || !machine.queues().is_empty()
}

pub(super) fn put_head(out: &mut Vec<u8>, machine: &Machine) {
    let store = machine.store();
    let mut loads = machine.loads;
    loads.exchanged_at = Some(store.exchanged_at()).filter(|index| *index > 0);
    let figures = Figures {
        version: match machine.level() {
            FIRST_LEVEL => VERSION_OF_KEYS,
            _ if has_databases(machine) => VERSION,
            LARGE_LEVEL.. => VERSION_OF_LOADS,
            _ => VERSION_OF_USERS,
        },
        applied: machine.applied(),
        clock_ms: machine.clock_ms(),
        keys: store.len() as u64,
        digest: store.digests().old,
        revisions: store.revisions(),
        key_and_value_bytes: store.bytes() as u64,
        loads,
    };
    figures.put(out, machine.membership(), machine.sessions(), machine.users(), store.leases());
    if figures.version >= VERSION {
        let counts =
            store.saved_databases().map(|it| (it.collections().len() as u64, it.len() as u64));
        let intake = (store.intake.id, store.intake.sequence);
        put_databases(
            out,
            &counts.collect::<Vec<_>>(),
            intake,
            store.intake.unfinished.is_some(),
            Extras {
                functions: machine.functions(),
                definitions: machine.definitions(),
                queues: machine.queues(),
            },
        );
    }
    if machine.membership().level >= LOGGED_SETTINGS {
        machine.settings().encode(out);
    }
    if machine.membership().level >= SAVED_CREATIONS {
        store.creations.borrow().encode(out);
    }
}

/// The parts of a head that have a flag in the number of databases.
struct Extras<'a> {
    functions: &'a Functions,
    definitions: &'a Definitions,
    queues: &'a Queues,
}

/// Writes the end of a head from version 6 on. The parameters are the fields of [`Head`].
fn put_databases(
    out: &mut Vec<u8>,
    databases: &[(u64, u64)],
    intake: (u64, u64),
    has_unfinished: bool,
    Extras { functions, definitions, queues }: Extras<'_>,
) {
    let flag = |is_empty, flag| if is_empty { 0 } else { flag };
    let flags = flag(functions.is_empty(), HAS_FUNCTIONS)
        | flag(definitions.is_empty(), HAS_INDEXES)
        | flag(queues.is_empty(), HAS_QUEUES);
    if databases.len() > USUAL_DATABASES {
        put_u8(out, MANY_DATABASES | flags);
        put_u16(out, databases.len() as u16);
    } else {
        put_u8(out, databases.len() as u8 | flags);
    }
    for &(collections, strings) in databases {
        put_u64(out, collections);
        put_u64(out, strings);
    }
    put_u64(out, intake.0);
    put_u64(out, intake.1);
    put_bool(out, has_unfinished);
    if !functions.is_empty() {
        put_sized(out, |out| functions.encode(out));
    }
    if !definitions.is_empty() {
        put_sized(out, |out| definitions.encode(out));
    }
    if !queues.is_empty() {
        queues.encode_head(out);
    }
}

/// The fields of a head that have a fixed length.
#[derive(Debug, Clone, Copy, Default)]
struct Figures {
    version: u8,
    applied: Index,
    clock_ms: u64,
    keys: u64,
    digest: u64,
    revisions: Revisions,
    key_and_value_bytes: u64,
    loads: Loads,
}

impl Figures {
    fn put(
        &self,
        out: &mut Vec<u8>,
        membership: &Membership,
        sessions: &Sessions,
        users: &Users,
        leases: &Leases,
    ) {
        put_u8(out, self.version);
        [self.applied, self.clock_ms, self.keys, self.digest]
            .into_iter()
            .for_each(|it| put_u64(out, it));
        put_sized(out, |out| put_membership(out, membership));
        sessions.encode(out);
        if self.version >= VERSION_OF_USERS {
            users.encode(out);
            leases.encode(out);
            put_u64(out, self.revisions.newest);
            put_u64(out, self.revisions.oldest);
        }
        if self.version >= VERSION_OF_LOADS {
            put_u64(out, self.key_and_value_bytes);
            self.loads.encode(out);
        }
    }

    fn applied_revision(&self) -> Index {
        self.applied + self.loads.revision_offset
    }
}

/// The approximate length of a snapshot in bytes; never too low. A node asks for it in every tick.
pub(super) fn size(machine: &Machine) -> usize {
    const HEAD_BYTES: usize = 208;
    const DATABASE_BYTES: usize = 17;
    const INTAKE_BYTES: usize = 17 + KEY_BYTES;
    const MEMBER_BYTES: usize = 17;
    const SESSION_BYTES: usize = 64 + SESSION_VALUE_BYTES_MAX;
    const KEY_BYTES: usize = 40;
    const NEGATIVE_ID_BYTES: usize = 8;
    let (store, membership) = (machine.store(), machine.membership());
    // The bytes of a further one cover a long number.
    let databases = (store.databases().count() + 1).max(USUAL_DATABASES);
    let members = membership.members.values();
    let members = members.map(|member| MEMBER_BYTES + member.name.len() + member.address.len());
    HEAD_BYTES
        + members.sum::<usize>()
        + machine.last_import().map_or(0, |_| FollowState::ENCODED_BYTES)
        + machine.loads.setback.map_or(0, |_| Setback::ENCODED_BYTES)
        + membership.removed.len() * size_of::<NodeId>()
        + machine.sessions().len() * SESSION_BYTES
        + machine.users().encoded_bytes()
        + machine.functions().bytes()
        + machine.definitions().bytes()
        + machine.settings().encoded_bytes()
        + usize::from(membership.level >= SAVED_CREATIONS)
            * store.creations.borrow().encoded_bytes()
        + store.leases().encoded_bytes()
        + machine.queues().bytes()
        + usize::from(has_databases(machine)) * (databases * DATABASE_BYTES + INTAKE_BYTES)
        + store.total_keys()
            * (KEY_BYTES + usize::from(store.leases().has_negative_ids()) * NEGATIVE_ID_BYTES)
        + store.total_bytes()
        - store.databases().map(|(_, it)| it.collections().len() * SLOT_BYTES).sum::<usize>()
}

/// Rebuilds a state machine from the pieces of a snapshot.
#[derive(Debug, Default)]
pub struct Loader {
    unread: Vec<u8>,
    head: Option<Head>,
    store: Store,
    collections: CollectionLoader,
    /// How many of the databases in the head are read.
    databases: usize,
    history: HistoryLoader,
    /// For the caller that feeds it: what the process may use.
    pub memory_limit: Option<usize>,
}

#[derive(Debug)]
struct Head {
    figures: Figures,
    membership: Rc<Membership>,
    sessions: Sessions,
    users: Users,
    leases: Leases,
    /// How many collections and strings each has.
    databases: Vec<(u64, u64)>,
    /// The id and the sequence number of the records that are being loaded.
    intake: (u64, u64),
    has_unfinished: bool,
    functions: Functions,
    definitions: Definitions,
    queues: Queues,
    /// The holds that are still to be read.
    missing_holds: u64,
    settings: Settings,
    creations: Option<Creations>,
}

impl Loader {
    /// A loader that also keeps the history in the snapshot, within these limits.
    pub fn with_history(limits: HistoryLimits) -> Self {
        Loader { history: HistoryLoader::within(limits), ..Loader::default() }
    }

    /// The size of the store so far.
    pub fn stored_bytes(&self) -> usize {
        self.store.stored_bytes() + self.collections.unfinished_bytes()
    }

    /// The part of a record that has been fed, and waits for its rest.
    pub fn unread_bytes(&self) -> usize {
        self.unread.len()
    }

    /// Whether only the history can follow.
    fn is_past_keys(&self) -> bool {
        self.head.as_ref().is_some_and(|head| {
            head.membership.level >= SAVED_HISTORY && self.store.len() as u64 == head.figures.keys
        })
    }

    /// The next piece, in order.
    pub fn feed(&mut self, piece: &[u8]) -> Result<(), Malformed> {
        self.unread.extend_from_slice(piece);
        if self.head.is_none() {
            let mut reader = Reader::new(&self.unread);
            match read_head(&mut reader) {
                Ok(mut head) => {
                    self.store.leases = std::mem::take(&mut head.leases);
                    let has_versions = members_count_versions(&head.membership);
                    self.store.count_versions_since(has_versions.then_some(0));
                    self.store.set_revisions(head.figures.revisions);
                    (self.store.intake.id, self.store.intake.sequence) = head.intake;
                    self.head = Some(head);
                }
                Err(Incomplete::NeedMore) if self.unread.len() < HEAD_BYTES_MAX => return Ok(()),
                Err(Incomplete::NeedMore) => return Err(Malformed("snapshot: head")),
                Err(Incomplete::Malformed(malformed)) => return Err(malformed),
            }
            let read = self.unread.len() - reader.rest().len();
            self.unread.drain(..read);
        }
        let unread = std::mem::take(&mut self.unread);
        let mut rest = &unread[..];
        if self.feed_databases(&mut rest)? {
            let applied = self.applied_revision();
            let count = self.head.as_ref().map_or(0, |head| head.figures.keys);
            load_strings(&mut rest, &mut self.store, count, applied)?;
            if self.is_past_keys() {
                rest = self.history.feed(rest, &self.store)?;
            }
        }
        let read = unread.len() - rest.len();
        self.unread = unread;
        self.unread.drain(..read);
        Ok(())
    }

    fn applied_revision(&self) -> Index {
        self.head.as_ref().map_or(0, |head| head.figures.applied_revision())
    }

    /// Reads what comes before the strings of database 0. Returns whether that is complete.
    fn feed_databases(&mut self, rest: &mut &[u8]) -> Result<bool, Malformed> {
        let applied = self.applied_revision();
        while let Some(head) = self.head.as_mut().filter(|head| head.missing_holds > 0) {
            let Some((hold, after)) = next_field(rest)? else { return Ok(false) };
            head.queues.load_hold(hold)?;
            (head.missing_holds, *rest) = (head.missing_holds - 1, after);
        }
        let unfinished = self.head.as_ref().is_some_and(|head| head.has_unfinished);
        if unfinished && self.store.intake.unfinished.is_none() {
            let Some(slot) = self.collections.feed(rest)? else { return Ok(false) };
            self.store.intake.unfinished = Some(slot);
        }
        while let Some(&(collections, strings)) =
            self.head.as_ref().and_then(|head| head.databases.get(self.databases))
        {
            let store = self.store.database_mut(self.databases as Db);
            let mut table = TableLoader::new(&mut store.collections);
            while table.key_count() < collections {
                let Some(slot) = self.collections.feed(rest)? else { return Ok(false) };
                check_next(&table, &slot.key, slot.modified, applied)?;
                table.push_slot(slot);
            }
            drop(table);
            if self.databases > 0 && !load_strings(rest, store, strings, applied)? {
                return Ok(false);
            }
            self.databases += 1;
        }
        Ok(true)
    }

    /// After the last piece.
    pub fn finish(self) -> Result<Machine, Malformed> {
        let head = self.head.ok_or(Malformed("snapshot: no head"))?;
        if !self.unread.is_empty()
            || head.missing_holds > 0
            || self.databases < head.databases.len()
            || self.store.len() as u64 != head.figures.keys
        {
            return Err(Malformed("snapshot: number of keys"));
        }
        if self.store.digests().old != head.figures.digest {
            return Err(Malformed("snapshot: digest"));
        }
        let Head {
            figures: Figures { applied, clock_ms, loads, .. },
            membership,
            sessions,
            users,
            functions,
            definitions,
            queues,
            ..
        } = head;
        let mut machine =
            Machine::restored(self.store, sessions, users, applied, clock_ms, membership, loads);
        machine.settings = head.settings;
        if let Some(creations) = head.creations {
            machine.store().creations.replace(creations);
        }
        machine.indexes.define(definitions);
        (machine.functions, machine.queues) = (functions, queues);
        machine.count_holds();
        Ok(match self.history.finish(machine.store().revision())? {
            Some(history) => machine.with_history(history),
            None => machine,
        })
    }
}

enum Incomplete {
    NeedMore,
    Malformed(Malformed),
}

/// The members in the first bytes of a snapshot. `None`: that needs more of them.
#[cfg(feature = "server")]
pub fn members_of_snapshot(bytes: &[u8]) -> Result<Option<Membership>, Malformed> {
    match read_head(&mut Reader::new(bytes)) {
        Ok(head) => Ok(Some(Membership::clone(&head.membership))),
        Err(Incomplete::NeedMore) => Ok(None),
        Err(Incomplete::Malformed(why)) => Err(why),
    }
}

fn read_head(reader: &mut Reader<'_>) -> Result<Head, Incomplete> {
    let missing = |_: Malformed| Incomplete::NeedMore;
    let version = reader.u8("version").map_err(missing)?;
    if !(VERSION_OF_KEYS..=VERSION).contains(&version) {
        return Err(Incomplete::Malformed(Malformed(
            "snapshot: its version, which this program does not read",
        )));
    }
    let applied = reader.u64("applied index").map_err(missing)?;
    if applied > INDEX_MAX {
        return Err(Incomplete::Malformed(Malformed("applied index")));
    }
    let clock_ms = reader.u64("time of the log").map_err(missing)?;
    let keys = reader.u64("number of keys").map_err(missing)?;
    let digest = reader.u64("digest").map_err(missing)?;
    let mut members = Reader::new(reader.blob("members").map_err(missing)?);
    let membership = read_membership(&mut members).map_err(Incomplete::Malformed)?;
    members.finish("members: bytes after their end").map_err(Incomplete::Malformed)?;
    check_members(&membership).map_err(Incomplete::Malformed)?;
    // If sessions or users cannot be decoded, bytes are either wrong or still missing. They are wrong if
    // the head would exceed its longest length.
    let sessions = Sessions::decode(reader).map_err(missing)?;
    let mut head = Head {
        figures: Figures { version, applied, clock_ms, keys, digest, ..Figures::default() },
        membership: Rc::new(membership),
        sessions,
        users: Users::default(),
        leases: Leases::default(),
        databases: Vec::new(),
        intake: (0, 0),
        has_unfinished: false,
        functions: Functions::default(),
        definitions: Definitions::default(),
        queues: Queues::default(),
        missing_holds: 0,
        settings: Settings::default(),
        creations: None,
    };
    if version != VERSION_OF_KEYS {
        head.users = Users::decode(reader).map_err(missing)?;
        head.leases = Leases::decode(reader).map_err(missing)?;
        let newest = reader.u64("newest revision").map_err(missing)?;
        let oldest = reader.u64("oldest revision").map_err(missing)?;
        head.figures.revisions = Revisions { newest, oldest };
    }
    if version >= VERSION_OF_LOADS {
        head.figures.key_and_value_bytes =
            reader.u64("bytes of keys and values").map_err(missing)?;
        head.figures.loads = Loads::decode(reader).map_err(missing)?;
    }
    if version >= VERSION {
        read_databases(reader, &mut head)?;
    }
    if head.membership.level >= LOGGED_SETTINGS {
        let changes = reader.blob("settings").map_err(missing)?;
        head.settings = Settings::decode(changes).map_err(Incomplete::Malformed)?;
    }
    if head.membership.level >= SAVED_CREATIONS {
        let creations = reader.blob("created keys").map_err(missing)?;
        head.creations = Some(Creations::decode(creations).map_err(Incomplete::Malformed)?);
    }
    Ok(head)
}

/// Reads what [`put_databases`] has written.
fn read_databases(reader: &mut Reader<'_>, head: &mut Head) -> Result<(), Incomplete> {
    let missing = |_: Malformed| Incomplete::NeedMore;
    let flagged = reader.u8("number of databases").map_err(missing)?;
    let (count, valid) = match flagged & !(HAS_FUNCTIONS | HAS_INDEXES | HAS_QUEUES) {
        MANY_DATABASES => {
            let count = reader.u16("number of databases").map_err(missing)?;
            (usize::from(count), USUAL_DATABASES + 1..=DATABASES)
        }
        count => (usize::from(count), 0..=USUAL_DATABASES),
    };
    if !valid.contains(&count) {
        return Err(Incomplete::Malformed(Malformed("number of databases")));
    }
    let mut counts = |_| Ok((reader.u64("collections")?, reader.u64("strings")?));
    head.databases = (0..count).map(&mut counts).collect::<Result<_, _>>().map_err(missing)?;
    let id = reader.u64("id of a load").map_err(missing)?;
    head.intake = (id, reader.u64("sequence number").map_err(missing)?.min(INDEX_MAX));
    head.has_unfinished = reader.bool("unfinished collection").map_err(missing)?;
    if flagged & HAS_FUNCTIONS != 0 {
        let libraries = reader.blob("libraries").map_err(missing)?;
        head.functions = Functions::decode(libraries).map_err(Incomplete::Malformed)?;
    }
    if flagged & HAS_INDEXES != 0 {
        let definitions = reader.blob("definitions of indexes").map_err(missing)?;
        head.definitions = Definitions::decode(definitions).map_err(Incomplete::Malformed)?;
    }
    if flagged & HAS_QUEUES != 0 {
        let queues = Queues::decode_head(reader.blob("queues").map_err(missing)?);
        (head.queues, head.missing_holds) = queues.map_err(Incomplete::Malformed)?;
    }
    Ok(())
}

/// Moves strings from the front of `bytes` into the store. Returns whether it has `count` of them.
fn load_strings(
    bytes: &mut &[u8],
    store: &mut Store,
    count: u64,
    applied: Index,
) -> Result<bool, Malformed> {
    let has_versions = store.counts_versions();
    let mut table = TableLoader::new(&mut store.strings);
    while table.key_count() < count {
        let Some(NextItem { key, value, meta, after }) = next_item(bytes, has_versions)? else {
            return Ok(false);
        };
        if meta.stay.lease().is_some_and(|id| store.leases.get(id).is_none()) {
            return Err(Malformed("snapshot: lease of a key"));
        }
        check_next(&table, key, meta.modified, applied)?;
        if store.collections.get(key).is_some() {
            return Err(Malformed("snapshot: a key of two types"));
        }
        table.push_string(key, value, meta);
        *bytes = after;
    }
    Ok(true)
}

fn check_next(
    table: &TableLoader<'_>,
    key: &[u8],
    modified: Index,
    applied: Index,
) -> Result<(), Malformed> {
    // The next snapshot would take such a key for a newer one, and leave it out.
    if modified > applied {
        return Err(Malformed("snapshot: index of a key"));
    }
    if !table.may_push(key) {
        return Err(Malformed("snapshot: order of keys"));
    }
    Ok(())
}

/// A string, and the bytes after it.
struct NextItem<'a> {
    key: &'a [u8],
    value: &'a [u8],
    meta: Meta,
    after: &'a [u8],
}

/// `None` if the item is not complete yet.
fn next_item(bytes: &[u8], has_versions: bool) -> Result<Option<NextItem<'_>>, Malformed> {
    let Some((key, rest)) = next_field(bytes)? else { return Ok(None) };
    let mut reader = Reader::new(rest);
    let (Ok(modified), Ok(stay)) = (reader.u64("index"), Stay::read(&mut reader)) else {
        return Ok(None);
    };
    let (mut created, mut version) = (modified, 1);
    if has_versions {
        let (Ok(made), Ok(changes)) = (reader.u64("index"), reader.u64("version")) else {
            return Ok(None);
        };
        (created, version) = (made, changes);
    }
    let Some((value, rest)) = next_field(reader.rest())? else { return Ok(None) };
    Ok(Some(NextItem { key, value, meta: Meta { modified, created, version, stay }, after: rest }))
}
