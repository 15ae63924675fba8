//! Backups: a client asks for the state, and gets this node's newest snapshot file in pieces.
//!
//! A backup takes three steps, and none of them delays other clients. *Begin* is a linearizable read
//! that returns an index. The state at that index has everything that was acknowledged before. The node
//! then plans a snapshot at that index or later. *Find* returns the snapshot's position, once it is on
//! disk. *Piece* reads from the file at an offset. The node remembers nothing about the client but the
//! wanted index, so a client that goes away leaves nothing behind.
//!
//! Two snapshots are on disk, so a file stays until two more were taken. While clients ask for pieces,
//! the node delays snapshots that it would take only because the log is long, within limits. If the file
//! is gone all the same, the client must begin again. The next snapshot also waits while a follower
//! receives the older of the two. Otherwise a series of backups would make the follower start over again
//! and again.

use super::answers::{failure, overloaded};
use super::{Node, Origin};
use raftkv_kv::{Answer, BackupPart, BackupRequest, Failure, FailureCode};
use raftkv_kv::{LOG_TERM, PAST_LOG_TERM};
use raftkv_raft::{Index, Position, number};
use std::rc::Rc;

/// Pieces read from the disk per turn.
const READS_PER_TURN: usize = 4;
/// Pieces of all clients that may wait to be read.
const READS_MAX: usize = 64;
/// While clients ask for pieces, or a follower receives the older snapshot, the log may grow to this
/// many times its usual length before the next snapshot.
pub(super) const PINNED_LOG_TIMES: u64 = 4;

#[derive(Debug, Default)]
pub(super) struct Backups {
    /// The newest snapshot on disk, and its length in bytes.
    newest: Option<(Position, u64)>,
    /// A backup waits for a snapshot at this index or later.
    wanted: Index,
    /// Until this tick, clients are assumed to ask for more pieces.
    used_until_ticks: u64,
    reads: Vec<(Origin, BackupRead)>,
    /// Neither the log nor a snapshot can be read back.
    keeps_nothing: bool,
}

/// A piece to read from a snapshot file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct BackupRead {
    pub position: Position,
    pub offset: u64,
}

/// The result of a [`BackupRead`].
#[derive(Debug)]
pub enum BackupBytes {
    Read(Vec<u8>),
    /// The file is gone, or is not that long, or is damaged.
    Gone,
}

impl Backups {
    pub(super) fn has_log_reads(&self) -> bool {
        let mut reads = self.reads.iter();
        reads.any(|(_, read)| matches!(read.position.term, LOG_TERM | PAST_LOG_TERM))
    }
}

impl Node {
    /// A snapshot is on disk: taken, received, or found there at the start.
    pub fn snapshot_is_there(&mut self, position: Position, payload_bytes: u64) {
        self.backups.newest = Some((position, payload_bytes));
    }

    /// The disk drops what it gets. So the node keeps unapplied entries in memory, and serves neither
    /// backups nor followers.
    pub fn keep_nothing(&mut self) {
        self.backups.keeps_nothing = true;
    }

    pub fn keeps_nothing(&self) -> bool {
        self.backups.keeps_nothing
    }

    /// The index of the newest snapshot on disk, or 0.
    pub(super) fn newest_snapshot(&self) -> Index {
        self.backups.newest.map_or(0, |(position, _)| position.index)
    }

    /// Asks for a snapshot with all that is applied, unless there is one. Returns the last such entry.
    pub fn want_snapshot(&mut self) -> Index {
        self.backups.wanted = self.backups.wanted.max(self.machine.applied());
        self.machine.applied()
    }

    /// Whether a backup or an operator waits for a snapshot that is newer than the newest one.
    pub(super) fn backup_wants_snapshot(&self) -> bool {
        self.backups.wanted > self.newest_snapshot()
    }

    /// Whether the snapshots on disk should stay for a while.
    pub fn is_backed_up(&self) -> bool {
        let is_used = self.now_ticks < self.backups.used_until_ticks;
        is_used && !self.log_growth.is_long(PINNED_LOG_TIMES)
    }

    /// Answers a confirmed *begin*: the backup will have the present state or a later one.
    pub(super) fn begin_backup(&mut self) -> Answer {
        let index = self.machine.applied();
        self.backups.wanted = self.backups.wanted.max(index);
        let leader = number(self.raft.id());
        Answer::Backup { part: BackupPart::Begun, index, leader }
    }

    /// Answers *find* and *piece*, which every node can do from its own disk.
    pub(super) fn go_on_with_backup(&mut self, origin: Origin, request: BackupRequest) {
        if self.keeps_nothing() {
            let what = "without persistence, this node keeps no snapshot and no log; nothing was done. \
                        redis-cli --rdb copies its keys";
            return self.answer(
                origin,
                Answer::Failed(failure(FailureCode::NotPossible, what.to_owned())),
            );
        }
        if let BackupRequest::Piece { index, term: LOG_TERM, offset } = request {
            if self.answer_archiver(origin, index, offset) {
                return;
            }
        } else if let BackupRequest::Piece { term: PAST_LOG_TERM, offset, .. } = request {
            if offset == 1 && !self.raft.is_leader() {
                return self.fail_not_leader(origin);
            }
            let applied_term = self.raft.log().term_at(self.machine.applied());
            if offset == 1 && applied_term != Some(self.raft.term()) {
                let what = "the leader has not applied its log yet".to_owned();
                return self.answer(origin, Answer::Failed(overloaded(what)));
            }
        } else {
            self.backups.used_until_ticks = self.now_ticks + self.config.forward_timeout_ticks;
        }
        match request {
            BackupRequest::Begin => {
                unreachable!("that is a read, and answered when it is confirmed")
            }
            BackupRequest::Find { index } => {
                let answer = self.find_backup(index);
                self.answer(origin, answer);
            }
            BackupRequest::Piece { index, term, offset } => {
                if self.backups.reads.len() >= READS_MAX {
                    let what = format!("{READS_MAX} pieces of backups wait to be read");
                    return self.answer(origin, Answer::Failed(overloaded(what)));
                }
                let position = Position { index, term };
                self.backups.reads.push((origin, BackupRead { position, offset }));
            }
        }
    }

    fn find_backup(&mut self, index: Index) -> Answer {
        let leader = number(self.raft.id());
        if let Some((position, bytes)) = self.backups.newest
            && position.index >= index
        {
            let part = BackupPart::Found { term: position.term, bytes };
            return Answer::Backup { part, index: position.index, leader };
        }
        if index > self.machine.applied() {
            let what = format!("{} has not applied index {index}", self.config.name);
            return Answer::Failed(gone(&what));
        }
        if self.capacity.is_disk_low() {
            let what = format!(
                "the disk of {} is full, so that no snapshot can be taken",
                self.config.name
            );
            return Answer::Failed(gone(&what));
        }
        // A restart may have forgotten the wanted index.
        self.backups.wanted = self.backups.wanted.max(index);
        Answer::Backup { part: BackupPart::NotYet, index, leader }
    }

    /// The pieces to read from the disk in this turn.
    pub fn take_backup_reads(&mut self) -> Vec<(BackupTicket, BackupRead)> {
        if !self.has_backup_reads() {
            return Vec::new();
        }
        let count = self.backups.reads.len().min(READS_PER_TURN);
        let reads = self.backups.reads.drain(..count);
        reads.map(|(origin, read)| (BackupTicket(origin), read)).collect()
    }

    /// A read of the log waits until all of it is synced.
    pub(super) fn has_backup_reads(&self) -> bool {
        let waits = self.syncing.has_unsynced() && self.backups.has_log_reads();
        !waits && !self.backups.reads.is_empty()
    }

    pub fn backup_read(&mut self, ticket: BackupTicket, read: BackupRead, bytes: BackupBytes) {
        let BackupRead { position, .. } = read;
        let answer = match bytes {
            BackupBytes::Read(bytes) => Answer::Backup {
                part: BackupPart::Piece(Rc::from(bytes)),
                index: position.index,
                leader: number(self.raft.id()),
            },
            BackupBytes::Gone => {
                let index = position.index;
                Answer::Failed(gone(&format!("the snapshot at index {index} no longer exists")))
            }
        };
        self.answer(ticket.0, answer);
    }

    /// This node discards its state and its snapshots.
    pub(super) fn abandon_backups(&mut self) {
        let what = "this node has dropped its state";
        for (origin, _) in std::mem::take(&mut self.backups).reads {
            self.answer(origin, Answer::Failed(gone(what)));
        }
    }
}

/// Identifies the client that asked for a piece.
#[derive(Debug)]
pub struct BackupTicket(pub(super) Origin);

/// Trying again does not help, here or at another node: the client has to begin anew.
fn gone(what: &str) -> Failure {
    failure(FailureCode::NotPossible, format!("{what}; begin the backup again"))
}

/// `SYNC` reads the keys from the memory, because Redis's format needs each collection as a whole.
impl Node {
    pub fn begin_rdb(&mut self, has_keys: bool) -> raftkv_kv::RdbStream {
        let now_ms = self.wall_ms();
        raftkv_kv::RdbStream::begin(&mut self.machine, has_keys, now_ms)
    }
}
