//! Tries a command that makes a value out of whole keys, before the leader proposes it
//! (`node/leader/gate.rs`). It runs on the overlay of the scripts, within the small bounds of a replay.
//! If it ends within them, the leader keeps its result, and installs that when it applies the entry.

use super::ScriptRunner;
use raftkv_kv::{Command, EntryMoment};
use raftkv_node::{Builder, BuilderSize, Node};
use raftkv_script::{Effects, Pulse};

impl ScriptRunner {
    pub fn try_builder(&mut self, builder: Builder, node: &mut Node, pulse: Pulse<'_>) {
        self.forget_applied(node);
        let effects = builder.command().and_then(|command| self.effects_of(command, node, pulse));
        let small = |it: &Effects| BuilderSize::Small { growth_bytes: it.growth.bytes() };
        let entry =
            node.release_builder(builder, effects.as_ref().map_or(BuilderSize::Large, small));
        let is_foreseen = |index| {
            let entry = node.raft().log().get(index);
            entry.is_some_and(|it| !node.machine().queues().may_take_back(it))
        };
        // So the next builder or script need not execute this one again.
        if let Some((index, effects)) = entry.filter(|index| is_foreseen(*index)).zip(effects) {
            self.unapplied.add_written(index, effects.written);
            if let Some(recorded) = effects.recorded {
                node.add_recording(index, recorded);
            }
        }
    }

    /// What the command does as the next entry. `None`: it is large, or only apply can tell.
    fn effects_of(&mut self, command: &[u8], node: &Node, pulse: Pulse<'_>) -> Option<Effects> {
        let Ok(Command::Write { request: None, op }) = Command::decode(command) else {
            return None;
        };
        let at = EntryMoment { index: node.raft().log().last().index + 1, now_ms: node.now_ms() };
        while self.follow_log(node) && self.may_replay(node) {
            let effects = self.execute(&op, at, node, pulse)?;
            if !effects.needs_replay || self.unapplied.unexecuted.is_empty() {
                return Some(effects).filter(|it| it.is_predictable);
            }
            self.replay_entries(node, pulse);
        }
        None
    }
}
