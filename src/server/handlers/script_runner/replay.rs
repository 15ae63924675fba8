//! Brings the overlay of the scripts up to the end of the leader's log (`script/unapplied.rs`).

use super::attempt::{UNAPPLIED_BYTES_MAX, process_memory};
use super::{ScriptRunner, UNAPPLIED_KEYS_MAX};
use raftkv_kv::redis::Bounds;
use raftkv_kv::{Command, EntryMoment, Envelope, Held, Stamp, WriteOp};
use raftkv_node::Node;
use raftkv_raft::Index;
use raftkv_script::{
    CERTAIN_BYTES, Effects, KnownKeys, Pulse, Scratch, Seen, Setting, written_key,
};

/// The overlay's copies may take this part of the free memory, and at least so many bytes.
const COPIES_PART: usize = 8;
const COPIES_BYTES_MIN: usize = 512 * 1024;

impl ScriptRunner {
    /// Whether a script may run now, as far as the last [`ScriptRunner::follow_log`] has found.
    pub(super) fn knows_log(&self, node: &Node) -> bool {
        let is_applied = node.machine().applied() == node.raft().log().last().index;
        (is_applied || self.unapplied.is_valid()) && !node.machine().is_applying()
    }

    pub(super) fn forget_applied(&mut self, node: &mut Node) {
        self.unapplied.revision_offset = node.machine().revision_of(0);
        self.unapplied.look(node.raft().term(), node.machine().applied());
        self.unapplied.discarded.drain(..).for_each(|it| node.discard_collection(it));
    }

    /// Takes note of new entries. Returns [`ScriptRunner::knows_log`].
    pub(super) fn follow_log(&mut self, node: &Node) -> bool {
        // Only an empty overlay shares its trees with the store again.
        if self.unapplied.copied_bytes()
            > (node.free_memory_bytes() / COPIES_PART).max(COPIES_BYTES_MIN)
        {
            self.unapplied.invalidate();
        }
        let (log, queues) = (node.raft().log(), node.machine().queues());
        self.unapplied.follow_log(log.last().index, |index| {
            log.get(index).filter(|it| !queues.may_take_back(it))
        });
        self.knows_log(node)
    }

    /// Executes the entries that were only noted. If that fails, scripts wait until the log is applied.
    pub(super) fn replay_entries(&mut self, node: &Node, pulse: Pulse<'_>) {
        let is_possible = self.may_replay(node);
        let indexes = self.unapplied.unexecuted.take();
        if !is_possible
            || !indexes.into_iter().all(|index| self.replay(index, node, pulse).is_some())
        {
            self.unapplied.invalidate();
        }
    }

    /// A write on top of a doubtful result gets the expected version in any case, so no watch of a later
    /// script would notice the difference.
    pub(super) fn may_replay(&self, node: &Node) -> bool {
        !self.is_behind_barrier() && !node.machine().has_one_writer()
    }

    fn replay(&mut self, index: Index, node: &Node, pulse: Pulse<'_>) -> Option<()> {
        let command = Envelope::command_in(&node.raft().log().get(index)?.payload);
        let Ok(Command::Write { request: None, op }) = Command::decode(command) else {
            return None;
        };
        let now_ms = match op {
            WriteOp::Timed { stamp, .. } => {
                Stamp::decode(stamp, node.machine().store().agreed_level()).now_ms
            }
            _ => node.now_ms(),
        };
        let effects = self.execute(&op, EntryMoment { index, now_ms }, node, pulse)?;
        self.unapplied.add_written(index, effects.is_predictable.then_some(effects.written)?);
        Some(())
    }

    /// The write has this index and this time, and the overlay has all entries before it.
    pub(super) fn execute(
        &mut self,
        op: &WriteOp<'_>,
        EntryMoment { index, now_ms }: EntryMoment,
        node: &Node,
        pulse: Pulse<'_>,
    ) -> Option<Effects> {
        let machine = node.machine();
        if now_ms < machine.clock_ms() {
            return None;
        }
        let setting = Setting {
            limits: node.cluster_limits().limits,
            now_ms,
            seed: 0,
            may_search: false,
            is_full: false,
            time: self.tick,
            memory_bytes: node.script_memory_bytes().unwrap_or(usize::MAX).min(UNAPPLIED_BYTES_MAX),
            process: process_memory(node),
            written_keys_max: UNAPPLIED_KEYS_MAX,
            entry_bounds: Bounds::allowance(CERTAIN_BYTES),
        };
        let known = KnownKeys::All { store: machine.store(), unapplied: Some(&self.unapplied) };
        let at = EntryMoment { index: machine.revision_of(index), now_ms };
        Some(Scratch::new(setting, known, &mut self.scratch, pulse).replay(&op.ops(), at))
    }

    /// The log removes the due keys among these. Unless all are gone then, the log has to be applied.
    pub(super) fn note_removals(&mut self, seen: &[Seen], node: &Node) {
        let due = || seen.iter().filter(|seen| seen.is_due);
        if self.follow_log(node) && due().all(|seen| seen.has_expired) {
            let gone = due().map(|seen| written_key(seen.db, seen.key.clone(), Held::NOTHING));
            self.unapplied.add_written(node.raft().log().last().index, gone.collect());
        } else {
            self.unapplied.invalidate();
        }
    }
}
