//! The state machine, which executes the log's commands. It is pure and deterministic: no clock, no
//! randomness, and no collection whose order depends on anything but its contents. So the same entries
//! give the same state and the same outcomes on every node, and in every later release.
//!
//! # The state in short
//!
//! A [`Machine`] has a [`Store`], the [`Sessions`] that make a retried write happen once, and the
//! [`Users`]. The store has Redis's databases, each with tables (`table/`) of strings and of lists,
//! hashes, sets, sorted sets and streams. Database 0 also has what etcd's API needs: leases,
//! revisions, and a [`History`] of changes. The leader writes the time into an entry, and a key exists
//! until an entry removes it (`lifetime/`).
//!
//! # The way of a write
//!
//! 1. A client's node encodes a [`Command`]. The request, the log and the followers all use these bytes.
//! 2. The leader decodes them and decides whether to propose them. `costs/limits.rs` checks lengths,
//!    `costs/work.rs` estimates time and memory, `costs/growth.rs` what the store gains, and
//!    `entry/level.rs` has the feature levels. These checks may differ between nodes and releases,
//!    because they come before the log.
//! 3. Every node gives the committed entry to [`Machine::apply`], which returns an [`Outcome`]. From
//!    here on, any change of a result needs a new feature level.
//!
//! A *typed operation*, such as that of `SET`, has an opcode of its own, and `machine/execute.rs`
//! executes it. A *logged command*, such as `LPUSH`, carries its words, and its function is in
//! `redis/commands/`. `machine/steps/` runs those, and transactions of both. etcd's transactions carry
//! their protobuf (`etcd/`). An entry that is too much work for one turn pauses, and continues in the
//! next (`machine/resumed.rs`).
//!
//! A [`ReadOp`] needs no entry. `request/read.rs` executes it, once the node knows that its state is new
//! enough.
//!
//! # Two forms of an operation
//!
//! [`WriteOp`], [`TimedOp`] and [`TransactionStep`] mirror the bytes of the log. Use them to build,
//! encode and decode an operation. To look at one, use the flat form of `entry/op.rs`.
//!
//! # What is deliberately missing
//!
//! - I/O: `snapshot/` only produces and consumes bytes, a bounded piece at a time.
//! - Waiting: a blocking command that finds nothing replies null, and is executed again later.
//! - Lua: the log has only the writes of a script, and the code of functions (`machine/functions.rs`).

#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]
#![cfg_attr(not(feature = "server"), allow(dead_code, unused_imports))]

mod bulk_load;
pub mod collections;
mod costs;
pub mod entry;
pub mod etcd;
mod history;
mod indexes;
mod lifetime;
mod machine;
mod queues;
pub mod redis;
mod request;
mod snapshot;
mod store;
mod strings;
mod table;
mod users;

pub use bulk_load::{
    Destination, ExistingKeys, LOADED_ITEMS_MAX, LOADED_RECORDS_MAX, Load, LoadStep, LoadedKey,
    LoadedLease, OnExisting, Record, SKIPPED_REVISIONS,
};
pub use bulk_load::{following, intents, undo};
pub use collections::Type;
pub use costs::limits::Counts;
pub use costs::limits::{KEY_BYTES_MAX, Limits, READ_KEYS_MAX, VALUE_BYTES_MAX};
pub use costs::script_growth::ScriptGrowth;
#[cfg(feature = "server")]
pub use costs::units::EXPIRY_BYTES;
pub use costs::units::{FreeBudget, ITEM_BYTES};
pub use costs::work::NeedsSum;
pub use costs::work::{ENTRY_COPIES_BYTES_MAX, ENTRY_WORK_MAX, Needs};
pub use entry::blobs::Blobs;
pub use entry::command::{Command, Condition, RequestId, WriteOp};
pub use entry::durability::needs_disk;
pub use entry::envelope::Envelope;
pub use entry::kind::EntryKind;
pub(crate) use entry::level::{COLLECTIONS_LEVEL, LEVEL_10, LEVEL_11};
pub use entry::level::{
    FIRST_LEVEL, FLOOR_LEVEL, FeatureLevel, LARGE_LEVEL, NEWEST_LEVEL, USERS_LEVEL, VERSIONS_LEVEL,
    check_members,
};
pub use entry::level::{LEVEL_8, LEVEL_9, LEVEL_12, LEVEL_13};
pub use entry::opcode::Opcode;
pub use entry::outcome::{Outcome, Refusal, StepOutcome};
pub use entry::rules;
pub use entry::stamp::Stamp;
pub use entry::transaction::StepMark;
pub use entry::transaction::{
    STEP_ANSWER_BYTES, STEPS_MAX, StepBuffer, Steps, Transaction, TransactionStep,
    WATCHED_KEYS_MAX, Watched, WatchedBuffer,
};
pub use entry::unapplied_keys::UnappliedKeys;
pub use etcd::{EtcdError, EtcdResult, EtcdTxn};
pub use history::{
    Change, ChangeRef, Compacted, EntryChanges, HISTORY_BYTES_MAX, History, HistoryLimits,
};
pub use history::{ChangeId, Hold};
pub use history::{CollectionChange, CollectionEffect};
pub use indexes::{
    Alias, Definitions, DropMark, IndexChange, IndexQuestion, IndexRead, SavedIndex,
};
#[cfg(feature = "server")]
pub use indexes::{IndexAnswer, IndexBudget, IndexSummary, ReadStep, RunningSearch};
pub use lifetime::due::{NEVER_MS, RemoveDue, Times, UsedKey};
pub use lifetime::eviction::{Candidate, Candidates, Evictable, Eviction, EvictionPolicy};
pub use lifetime::leases::{
    EndedLeases, LEASE_ID_MAX, LEASE_KEYS_MAX, LEASE_TTL_MS_MAX, LEASES_MAX, Lease, LeaseChange,
    LeaseId, Leases, read_lease_id,
};
pub use lifetime::shift::TimeShift;
pub use lifetime::timed::{EXPIRED_PER_ENTRY_MAX, EXPIRES_AT_MAX, Expiry, TimeCondition, TimedOp};
pub use lifetime::{EntryMoment, Stay};
pub use machine::Machine;
pub use machine::Progress;
pub use machine::functions::{
    AddPolicy, FUNCTION_FLAGS, FUNCTION_NAME_BYTES_MAX, FUNCTIONS_CHANGE_BYTES_MAX, FUNCTIONS_MAX,
    Function, Functions, FunctionsChange, LIBRARIES_BYTES_MAX, Library, NO_LIBRARY,
    is_function_name, too_many_functions,
};
pub use machine::recordings::RecordedEntry;
pub use machine::resumed::{AwaitedReply, SHORT_ANSWER_BYTES_MAX};
pub use machine::session::{Executed, SESSION_VALUE_BYTES_MAX, SESSIONS_MAX, Seen, Sessions};
pub use machine::settings::{ClusterSetting, Override, SettingChange, Settings};
pub use machine::steps::moment_of;
pub use queues::{
    CELERY_BINDINGS, Confirmation, HeldPop, Holder, KNOWN_QUEUE_PREFIXES, Marks, PARKED_PREFIX,
    PROTECTED_PATTERNS_MAX, Protected, Queues, QueuesChange, has_known_jobs, is_pop, marks_of_pop,
    marks_of_schedule, may_be_known_schedule, may_pop_known_job, parked_elements, parked_queues,
};
pub use redis::Db;
#[cfg(feature = "server")]
pub use redis::rdb::rewrite_rdb;
#[cfg(feature = "server")]
pub use redis::rdb::{
    CompressedBitmap, DetachedStore, EXPIRING_MEMBERS, NewValue, PRODUCERS, RdbFormat, RdbItem,
    RdbReader, RdbRole, RdbStream, RdbWriter, SearchItem,
};
pub use request::cause::Cause;
pub use request::read::{Budget, RANGE_WORK_MAX, versions_not_counted};
pub use request::{ARCHIVE_ENDED, LOG_TERM, PAST_LOG_TERM, PAST_TERM_FLAG};
pub use request::{
    Answer, BackupPart, BackupRequest, Failure, FailureCode, Found, FoundLease, KeyStat,
    LeaderHint, LeaseRequest, MemberRequest, Range, ReadOp, Request, STORE_IS_FULL,
    USERS_HAVE_CHANGED,
};
#[cfg(feature = "server")]
pub use snapshot::keys::{KeyStream, SavedKey, SavedState, SnapshotSummary};
#[cfg(feature = "server")]
pub use snapshot::members_of_snapshot;
pub use snapshot::{Loader, VERSION as STATE_VERSION};
pub use store::CollectionSize;
#[cfg(feature = "server")]
pub use store::Flush;
pub use store::Store;
pub use store::evacuation::STRIPES;
pub use store::ordered::merged;
pub use store::{
    EventClass, Held, KeyEvent, LoggedMessage, Stored, WrittenKey, absent_since,
    version_of_absent_key,
};
pub use strings::glob;
pub use strings::integer::parse_integer;
pub use strings::key::Key;
pub use strings::value::{BUFFER_BYTES_MIN, Value};
pub use table::{Data, KeyRecord};
pub use table::{Item, LOOK_AHEAD_KEYS};
pub use users::{
    AuthAction, AuthChange, DEFAULT_USER, KeyAccess, PASSWORD_HASH_BYTES, PasswordHash, Permission,
    Rule, USER_NAME_BYTES_MAX, User, UserError, UserRole, Users, UsersChange, hex, is_user_name,
};
pub use users::{Databases, Grant, USERS_MAX, rule_words, selector_rules};
