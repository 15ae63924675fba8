//! What an entry does depends on the feature level at which the members applied it. Each constant names
//! one such rule, and is the first level that has it.
//!
//! No cluster serves below the floor, but logs, backups and archives of every level replay. So a rule
//! never changes or goes once it is released. The rows of commands and opcodes have their own levels.

use super::level::{
    FeatureLevel, LARGE_LEVEL, LEVEL_8, LEVEL_9, LEVEL_10, LEVEL_11, LEVEL_12, LEVEL_13, LEVEL_14,
};

/// A lease may have any number of keys.
pub const LEASES_OF_ANY_SIZE: FeatureLevel = LARGE_LEVEL;
/// A snapshot may end with the history of its keys.
pub const SAVED_HISTORY: FeatureLevel = LARGE_LEVEL;

/// The high bits of a stamp say how much memory its entry may take.
pub const STAMPED_ALLOWANCE: FeatureLevel = LEVEL_8;
/// The history in a snapshot may leave out values.
pub const HISTORY_WITHOUT_VALUES: FeatureLevel = LEVEL_8;
/// A compaction also removes the old values that sessions remember.
pub const COMPACTED_SESSIONS: FeatureLevel = LEVEL_8;
/// No key expires while a load with the tag of a following import is incomplete.
pub const FOLLOWING_SUSPENDS_EXPIRY: FeatureLevel = LEVEL_8;
/// A difference of sets merges its small operands first.
pub const MERGED_SUBTRAHENDS: FeatureLevel = LEVEL_8;
/// `RESTORE` may expand its payload beyond 64 MiB.
pub const LARGE_RESTORES: FeatureLevel = LEVEL_8;
/// `RESTORE` accepts fields that expire after Redis's last time.
pub const RESTORED_LATE_FIELDS: FeatureLevel = LEVEL_8;
/// `RESTORE` accepts pending entries without a consumer.
pub const RESTORED_UNOWNED_ENTRIES: FeatureLevel = LEVEL_8;
/// `FIELDS` refuses a number beyond 32 bits with the error of Redis.
pub const BOUNDED_FIELD_COUNT: FeatureLevel = LEVEL_8;
/// A scan counts the work that its pattern takes, and not the most that it could.
pub const MEASURED_PATTERNS: FeatureLevel = LEVEL_8;
/// An approximate trim also ends a node of a stream where Redis's limit of bytes does.
pub const TRIMS_BY_NODE_BYTES: FeatureLevel = LEVEL_8;
/// A change of a stream's groups does not count for `WATCH`.
pub const GROUPS_KEEP_VERSION: FeatureLevel = LEVEL_8;

/// The digest covers the order of lists.
pub const ORDERED_DIGEST: FeatureLevel = LEVEL_9;
/// The state knows an import that follows a Redis, and guards it as the only copy.
pub const FOLLOWED_IMPORTS: FeatureLevel = LEVEL_9;
/// A step of a load may be refused because one of its keys exists.
pub const YIELDING_RECORDS: FeatureLevel = LEVEL_9;
/// A pop holds each job by itself, until the library's own record of the job confirms it.
pub const RECORDED_JOBS: FeatureLevel = LEVEL_9;
/// The state remembers the jobs that it has returned, so that a late record takes them back.
pub const NOTED_COPIES: FeatureLevel = LEVEL_9;
/// Celery's tasks are held in any list.
pub const CELERY_IN_ANY_LIST: FeatureLevel = LEVEL_9;
/// A script's entry does nothing if one of its commands exceeds its bounds.
pub const WHOLE_SCRIPTS: FeatureLevel = LEVEL_9;
/// A write to a part of a string counts only the blocks that it touches.
pub const PARTIAL_STRING_WRITES: FeatureLevel = LEVEL_9;
/// The copies that a command with very many keys keeps count as its memory.
pub const COUNTED_OPERANDS: FeatureLevel = LEVEL_9;
/// A page of `SCAN` leaves out the keys whose time has passed.
pub const PAGES_HIDE_DUE_KEYS: FeatureLevel = LEVEL_9;
/// Only at this level, a removal of most elements copies the others into a new collection.
pub const COPIED_REST: FeatureLevel = LEVEL_9;
/// While an archiver runs, entries without a stamp carry the leader's time.
pub const DATED_ENTRIES: FeatureLevel = LEVEL_9;

/// A stamp may say that the leader has measured its entry.
pub const MEASURED_STAMPS: FeatureLevel = LEVEL_10;
/// The id of a new lease begins with bits of the cluster's id.
pub const LEASE_IDS_OF_CLUSTER: FeatureLevel = LEVEL_10;
/// The state holds the elements of a waiting pop, and delivers returned entries of a stream first.
pub const DELIVERIES: FeatureLevel = LEVEL_10;
/// The state has a setback of the time, the mark of an exclusive load, and the last exchange.
pub const SETBACKS_AND_EXCLUSIVE_LOADS: FeatureLevel = LEVEL_10;
/// The state and its snapshots have the settings of the cluster.
pub const LOGGED_SETTINGS: FeatureLevel = LEVEL_10;
/// The undo and the replies of a transaction count towards its entry's allowance.
pub const COUNTED_TRANSACTIONS: FeatureLevel = LEVEL_10;
/// A single command edits in place, unless it needs an undo.
pub const IN_PLACE_EDITS: FeatureLevel = LEVEL_10;
/// A union, an intersection or a difference of large sets replies without building its result.
pub const STREAMED_ALGEBRA: FeatureLevel = LEVEL_10;
/// `HGETDEL` makes its reply before its first change, and a pop ends where its reply is full.
pub const REPLY_BEFORE_REMOVAL: FeatureLevel = LEVEL_10;
/// A range of elements is removed by whole leaves, or by one sweep.
pub const SWEPT_RANGES: FeatureLevel = LEVEL_10;
/// `MGET` in an entry replies with each value at once.
pub const MGET_WITHOUT_COPIES: FeatureLevel = LEVEL_10;
/// `SWAPDB` exchanges large databases as a whole, and its survey counts no memory.
pub const EXCHANGED_TABLES: FeatureLevel = LEVEL_10;
/// The collections that a command builds count by what they really take.
pub const COUNTED_RESULTS: FeatureLevel = LEVEL_10;
/// The size of a collection is that of its elements, and not that of its tree.
pub const REAL_COLLECTION_SIZES: FeatureLevel = LEVEL_10;

/// A delivery remembers that its element has been moved on.
pub const MOVED_DELIVERIES: FeatureLevel = LEVEL_11;
/// The number of deliveries of a pending entry stops at its limit.
pub const BOUNDED_DELIVERY_COUNT: FeatureLevel = LEVEL_11;

/// RQ's record of a job is its status and the end of its execution, and not the start of that.
pub const RQ_JOB_STATUS: FeatureLevel = LEVEL_12;
/// `XINFO STREAM FULL` in an entry counts the entries that were given back.
pub const NACKED_COUNT: FeatureLevel = LEVEL_12;

/// A transaction of etcd's fails if it would overwrite a collection whose key it compares.
pub const ETCD_PUT_SPARES_COLLECTIONS: FeatureLevel = LEVEL_13;
/// `RESTORE` reads a JSON document in CBOR.
pub const RESTORED_CBOR: FeatureLevel = LEVEL_13;
/// The filters of a JSON path in a write select by the same rules as those in a read.
pub const CURRENT_PATH_FILTERS: FeatureLevel = LEVEL_13;
/// The paths of a JSON command in an entry have one limit of work together, and `JSON.MSET` sets many
/// values of a document at once.
pub const BOUNDED_JSON_WRITES: FeatureLevel = LEVEL_13;
/// The jobs of the known libraries are held in any queue, without a pattern.
pub const KNOWN_JOBS: FeatureLevel = LEVEL_13;
/// The node of a waiting client claims a pop before it replies, and nobody else returns it then.
pub const CLAIMED_DELIVERIES: FeatureLevel = LEVEL_13;

/// The entry of a pop says which elements are jobs, and apply recognises none.
pub const MARKED_JOBS: FeatureLevel = LEVEL_14;
/// The state remembers the newest creations of keys, and a transaction may watch a missing key for one.
pub const SAVED_CREATIONS: FeatureLevel = LEVEL_14;
