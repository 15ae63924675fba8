//! One replica: a node and its disk. This is the one place that enforces "persist, then speak".
//!
//! The real server and a simulator drive the same `Replica`: inputs through [`Replica::inputs`],
//! then one `Replica::flush_turn` per turn. The disk is behind [`Disk`]; time comes as ticks.
//!
//! Snapshots share the turn. A turn writes one piece of the snapshot that this node takes, and the
//! pieces that a leader has sent. Each is synced before much is unsynced, so that no single sync is
//! large.
//!
//! The turn is here. `persisting.rs` makes its entries durable, while further turns go on.
//! `taking.rs` writes this node's own snapshots and watches the free disk space.
//! `purging.rs` takes deleted values off the disk of a quiet node.
//! `receiving.rs` accepts a leader's snapshot. `reading.rs` reads from the disk for followers and
//! clients. `new_cluster.rs` writes the state of a cluster that begins from a backup or a recovery.

mod leaving;
mod logged_users;
mod new_cluster;
mod past;
mod persisting;
mod purging;
mod reading;
mod receiving;
mod taking;

pub use logged_users::LoggedUsers;
pub use new_cluster::{INDEX_JUMP, write_first_snapshot};
pub use reading::load;

use persisting::{Outstanding, PersistStage};
use raftkv_kv::{HistoryLimits, Loader, Machine};
use raftkv_node::{
    self as node, DiskSpace, Divergence, Node, NodeMessage, SyncPolicy, TurnOutput, Unreadable,
};
use raftkv_raft::{Distrust, Entry, NodeId, Position, Restored, Waits};
use raftkv_wal::{Disk, Recovered, SnapshotFile, Wal, WalConfig, WalError};
use receiving::Receiving;
use std::fmt;
use std::rc::Rc;

/// When messages leave during a flush.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum SendPoint {
    /// Nothing in them has to be on disk first.
    BeforeSync,
    /// What they promise is on disk.
    AfterSync,
}

pub struct Replica<D: Disk> {
    node: Node,
    wal: Wal<D>,
    /// The snapshot of this node's state that is being written.
    taking: Option<taking::Taking>,
    /// What is left to write of its newest piece.
    piece: taking::Piece,
    /// The tick of the last turn that worked on snapshots.
    seen_ticks: u64,
    /// The tick at which the last entry was written.
    written_at_ticks: u64,
    /// A snapshot that was just taken. The log that it replaces is removed little by little.
    tidying: Option<Position>,
    /// New log for which nothing has been freed yet.
    unfreed_bytes: usize,
    receiving: Option<Receiving>,
    /// Bytes of the entries written in this turn.
    turn_bytes: usize,
    /// Entries that the last flush has made durable, and their bytes.
    written: (usize, usize),
    /// What the last flush has deferred.
    waits: Waits,
    outstanding: Option<Outstanding>,
    syncs_begun: u64,
    /// Bytes written since the last check of the room on the disk, and the tick of that check.
    unlooked_bytes: u64,
    looked_at_ticks: Option<u64>,
    /// Turns in which the disk's reserve was used up.
    low_turns: u64,
    /// There is no room for the next snapshot.
    lacks_room: bool,
    room: Option<Room>,
    /// `None`: no files are kept for an undo, and those of an earlier process stay.
    undo_time: Option<std::time::Duration>,
    purged: purging::PurgeCheck,
    /// The node refuses writes that make the state larger.
    is_low: bool,
    /// The log file says already that a snapshot found no room.
    told_no_space: bool,
    /// The tick from which a snapshot may be tried again, after one found no room.
    snapshot_after_ticks: u64,
    /// Like `snapshot_after_ticks`, but for a leader's snapshot that could not be read.
    receive_after_ticks: u64,
    /// The disk space that was too little for the last snapshot, if that has failed.
    insufficient_bytes: Option<u64>,
    /// The node that has sent such a snapshot, and why it is rejected.
    distrusted: Option<(NodeId, Distrust)>,
}

/// Bytes on the disk: what is free, and what the log and the next snapshot need.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Room {
    pub free: u64,
    pub needed: u64,
}

/// The state of the disk after the last flush.
#[derive(Debug, Clone, Copy, Default)]
pub struct Storage {
    /// The size of the log, in bytes, and its files.
    pub log_bytes: u64,
    pub segments: usize,
    pub snapshots: usize,
    pub newest_snapshot: Option<SnapshotFile>,
    pub is_taking_snapshot: bool,
    pub space: DiskSpace,
    /// The room at the last check. `None` if the disk does not say how much is free.
    pub room: Option<Room>,
}

/// What a start found, for the log file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Opened {
    /// Bytes of an unfinished write, which were cut off.
    pub torn_bytes: u64,
    /// What was lost, if something was.
    pub damaged: Option<String>,
    /// Damage that cost nothing.
    pub notes: Vec<String>,
}

/// Why a replica cannot go on. Drop it: a restart reads the state from disk.
#[derive(Debug)]
pub enum ReplicaError {
    Wal(WalError),
    Unreadable(Unreadable),
}

impl From<WalError> for ReplicaError {
    fn from(error: WalError) -> Self {
        ReplicaError::Wal(error)
    }
}

impl<D: Disk> Replica<D> {
    /// Opens the replica as its disk left it.
    pub fn open(
        config: node::NodeConfig,
        disk: D,
        wal: WalConfig,
    ) -> Result<(Self, Opened), WalError> {
        Self::open_within(config, disk, wal, HistoryLimits::default())
    }

    /// Like `open`, with these limits for the history.
    pub fn open_within(
        config: node::NodeConfig,
        disk: D,
        wal: WalConfig,
        history: HistoryLimits,
    ) -> Result<(Self, Opened), WalError> {
        Self::open_in_memory_limit(config, disk, wal, history, None)
    }

    /// Like `open_within`, but it fails, and says what the data need, before their snapshot takes the
    /// process beyond this many bytes.
    pub fn open_in_memory_limit(
        config: node::NodeConfig,
        disk: D,
        wal: WalConfig,
        history: HistoryLimits,
        memory_limit: Option<usize>,
    ) -> Result<(Self, Opened), WalError> {
        let in_memory_bytes = node::log_in_memory_bytes(&config);
        let (mut wal, recovered) = Wal::open_within(disk, wal, in_memory_bytes)?;
        let Recovered {
            hard_state,
            snapshot,
            base,
            evicted,
            entries,
            torn_bytes,
            damaged,
            lost_in_term,
            notes,
        } = recovered;
        let mut loader = Loader::with_history(history);
        loader.memory_limit = memory_limit;
        let mut machine = match snapshot {
            Some(file) => load(&mut wal, &file, config.snapshot_piece_bytes, loader)?,
            None => Machine::default(),
        };
        machine.set_history_limits(history);
        let restored = Restored {
            hard_state,
            snapshot: snapshot.map(|file| file.position),
            membership: Rc::clone(machine.membership()),
            base,
            evicted,
            entries,
            lost_in_term,
        };
        let mut node = Node::new(config, restored, machine);
        if let Some(file) = snapshot {
            node.snapshot_is_there(file.position, file.payload_bytes);
        }
        node.note_start(wal.has_tail());
        Ok((Replica::new(node, wal), Opened { torn_bytes, damaged, notes }))
    }

    fn new(node: Node, wal: Wal<D>) -> Self {
        Replica {
            node,
            wal,
            taking: None,
            piece: taking::Piece::default(),
            seen_ticks: 0,
            written_at_ticks: 0,
            tidying: None,
            unfreed_bytes: 0,
            receiving: None,
            turn_bytes: 0,
            written: (0, 0),
            waits: Waits::default(),
            outstanding: None,
            syncs_begun: 0,
            unlooked_bytes: 0,
            looked_at_ticks: None,
            low_turns: 0,
            lacks_room: false,
            room: None,
            undo_time: None,
            purged: purging::PurgeCheck::default(),
            is_low: false,
            told_no_space: false,
            snapshot_after_ticks: 0,
            receive_after_ticks: 0,
            insufficient_bytes: None,
            distrusted: None,
        }
    }

    pub fn node(&self) -> &Node {
        &self.node
    }

    /// The node, for inputs. They change only memory until the next flush.
    pub fn inputs(&mut self) -> &mut Node {
        &mut self.node
    }

    pub fn wal(&self) -> &Wal<D> {
        &self.wal
    }

    /// Only the next start takes notice of the mark, so the process has to exit.
    pub fn mark_damaged(&mut self, what: &str) -> Result<(), WalError> {
        self.wal.mark_damaged(what)
    }

    /// Whether the next flush has work without further input, apart from what the last one has deferred.
    pub fn has_work(&self) -> bool {
        // Room is freed once per tick. A snapshot also waits for the ticks while there are entries to
        // write.
        let may_tidy = self.tidying.is_some() && !self.wal.is_freeing();
        let may_take =
            self.may_write_snapshot() && (self.is_idle() || self.node.hurries_snapshot());
        let goes_on = (may_take || may_tidy) && !self.waits.own_disk;
        let starts_over = self.node.divergence().is_some();
        !self.is_refused() && (self.node.has_work(self.waits) || goes_on || starts_over)
    }

    /// Whether a flush would only defer `wanted`. Then this defers it, and no flush is needed.
    pub fn leaves_all(&mut self, wanted: Waits) -> bool {
        let waits = self.node.may_wait(wanted);
        let is_idle = self.outstanding.is_none() && !self.wal.is_syncing();
        let leaves_all = waits.sending && is_idle && !self.node.has_work(waits);
        if leaves_all {
            self.waits = waits;
        }
        leaves_all
    }

    /// What the last flush has deferred.
    pub fn waits(&self) -> Waits {
        self.waits
    }

    /// The node whose snapshot the last flush has rejected, and why.
    pub fn take_distrusted(&mut self) -> Option<(NodeId, Distrust)> {
        self.distrusted.take()
    }

    /// Entries that the last flush has made durable, and their size in bytes.
    pub fn written(&self) -> (usize, usize) {
        self.written
    }

    pub fn storage(&self) -> Storage {
        let snapshots = self.wal.snapshots();
        Storage {
            log_bytes: self.wal.bytes_on_disk(),
            segments: self.wal.segments(),
            snapshots: snapshots.len(),
            newest_snapshot: snapshots.last().copied(),
            is_taking_snapshot: self.taking.is_some() || self.tidying.is_some(),
            space: match (self.is_refused(), self.is_low) {
                (true, _) => DiskSpace::Full,
                (false, true) => DiskSpace::Low,
                (false, false) => DiskSpace::Ok,
            },
            room: self.room,
        }
    }

    /// Ends the turn:
    /// 1. A leader defers what it may of `wanted`. Messages that need not wait for the disk go to
    ///    `speak`.
    /// 2. Unless an earlier turn still waits for its sync, everything new goes to the log: into one
    ///    sync, or into the tail.
    /// 3. Once that is done, this node's own disk counts, and messages that have waited go to `speak`.
    /// 4. The node applies committed entries. The caller may send what this returns.
    pub fn flush_turn(
        &mut self,
        wanted: Waits,
        mut speak: impl FnMut(SendPoint, Vec<(NodeId, NodeMessage)>),
    ) -> Result<TurnOutput, ReplicaError> {
        self.written = (0, 0);
        self.wal.expire_read_ahead(self.node.now_ticks());
        let must_end = self.is_refused() || self.node.divergence().is_some();
        if !must_end || self.outstanding.is_none() {
            self.begin_turn(wanted, &mut speak)?;
        }
        match self.persist(must_end) {
            Ok(true) => self.end_persisting(&mut speak),
            Ok(false) => {}
            Err(error) if error.is_full() => {
                let output = self.refuse_turn()?;
                self.assert_syncs_agree();
                return Ok(output);
            }
            Err(error) => return Err(error.into()),
        }
        self.read_to_apply()?;
        let mut outgoing = self.node.end_flush().map_err(ReplicaError::Unreadable)?;
        self.wal.poll_directory()?;
        self.wal.poll_tail()?;
        if !self.waits.own_disk {
            self.keep_files()?;
        }
        if let Some(divergence) = self.node.divergence() {
            outgoing.doubt();
            // The next flush waits for the disk first.
            if self.outstanding.is_none()
                && !self.wal.is_syncing()
                && !self.node.syncing().has_unsynced()
            {
                let TurnOutput { messages, answers } = self.start_over(divergence)?;
                outgoing.messages.extend(messages);
                outgoing.answers.extend(answers);
            }
        }
        self.assert_syncs_agree();
        Ok(outgoing)
    }

    /// The outstanding `Ready` is durable.
    #[inline]
    fn end_persisting(&mut self, speak: &mut impl FnMut(SendPoint, Vec<(NodeId, NodeMessage)>)) {
        let Outstanding { ready, bytes, .. } = self.outstanding.take().expect("a turn has one");
        self.written = (ready.entries.len(), bytes);
        let durable = self.node.note_persisted(ready);
        // This node is about to discard its log, so it does not acknowledge it. The leader will ask
        // again.
        if self.node.divergence().is_none() {
            speak(SendPoint::AfterSync, durable);
        }
    }

    /// The disk has no room for the outstanding `Ready`, so the turn only tries to make some.
    #[cold]
    fn refuse_turn(&mut self) -> Result<TurnOutput, WalError> {
        self.outstanding.as_mut().expect("a turn has one").stage = PersistStage::Refused;
        self.wal.free_some()?;
        self.look_for_space()?;
        let ticks = self.ticks_passed();
        self.take_snapshot(ticks)?;
        Ok(self.node.postpone_flush())
    }

    /// The work on all files but the active segment.
    #[inline]
    fn keep_files(&mut self) -> Result<(), WalError> {
        if self.wal.damaged().is_some() && !self.node.raft().is_damaged() {
            match self.wal.mark_whole() {
                Ok(()) => {
                    log::info!("this node has fetched what its disk had lost, and votes again")
                }
                Err(error) if error.is_full() => {}
                Err(error) => return Err(error),
            }
        }
        self.keep_tail()?;
        self.look_for_space()?;
        let ticks = self.ticks_passed();
        self.take_snapshot(ticks)?;
        self.tidy(ticks)?;
        // Zeros make syncs faster, which is worth a second write only if clients wait for them.
        let wants_zeros = self.node.sync_rules().own_sync_policy() != SyncPolicy::EverySecond;
        if ticks > 0 {
            self.purge(wants_zeros)?;
        }
        self.wal.prepare_spare(wants_zeros && self.has_room_for_spare())
    }

    /// Sends the early messages, and hands the entries of the turn to the log if it can take them.
    fn begin_turn(
        &mut self,
        wanted: Waits,
        speak: &mut impl FnMut(SendPoint, Vec<(NodeId, NodeMessage)>),
    ) -> Result<(), WalError> {
        for (name, index) in self.node.take_forgetful() {
            log::error!(
                "{name} lacks what it has acknowledged up to index {index}: was an older copy put \
                 into its data directory? It is sent the log again"
            );
        }
        self.waits = self.node.may_wait(wanted);
        let (mut ready, mut messages) = self.node.begin_flush(self.waits);
        self.waits.own_disk &= self.node.raft().log().has_unwritten();
        for read in &ready.snapshot_reads {
            messages.extend(self.read_chunk(read)?);
        }
        for read in &ready.log_reads {
            messages.extend(self.read_log(read)?);
        }
        self.read_for_backups()?;
        speak(SendPoint::BeforeSync, messages);
        if let Some(hard_state) = ready.hard_state {
            self.wal.append_hard_state(hard_state);
        }
        self.wal.append_entries(&ready.entries);
        self.turn_bytes = ready.entries.iter().map(Entry::cost_bytes).sum();
        self.unlooked_bytes += self.turn_bytes as u64;
        if self.turn_bytes > 0 {
            self.written_at_ticks = self.node.now_ticks();
        }
        for chunk in std::mem::take(&mut ready.snapshot_chunks) {
            self.receive(chunk)?;
        }
        let (bytes, stage) = (self.turn_bytes, PersistStage::New);
        self.outstanding.get_or_insert(Outstanding { ready, bytes, stage });
        Ok(())
    }

    /// Discards log and state. The node fetches them again, as after damage to the disk, and does not
    /// vote until then.
    fn start_over(&mut self, why: Divergence) -> Result<TurnOutput, WalError> {
        let what = why.to_string();
        log::error!("{what}: it is dropped and fetched again");
        self.wal.void(&what)?;
        self.taking = None;
        self.tidying = None;
        self.receiving = None;
        // The new node counts its ticks from 0.
        self.snapshot_after_ticks = 0;
        self.receive_after_ticks = 0;
        self.looked_at_ticks = None;
        self.seen_ticks = 0;
        self.written_at_ticks = 0;
        Ok(self.node.discard_state())
    }
}

impl fmt::Display for ReplicaError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ReplicaError::Wal(error) => write!(f, "{error}"),
            ReplicaError::Unreadable(Unreadable { index, cause }) => write!(
                f,
                "log entry {index} is committed but cannot be applied: {cause}; was it written by a \
                 newer version? Run that version on this data directory"
            ),
        }
    }
}

impl std::error::Error for ReplicaError {}
