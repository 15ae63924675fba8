//! The leader's part in `cltraft undo`: it proposes a step only if no entry has overtaken it
//! (`kv/bulk_load/undo.rs`). An entry commits only together with the log before it, so the check holds
//! under every later leader, and needs nothing in the state.

use crate::Node;
use raftkv_kv::Envelope;
use raftkv_kv::undo::Undo;

/// The leader reads at most so much of its log for one step. An undo that is further behind reads on.
const UNSEEN_BYTES_MAX: usize = 4 << 20;

impl Node {
    #[cold]
    pub(crate) fn is_overtaken(&self, undo: &Undo<'_>) -> bool {
        let log = self.raft.log();
        let (mut unseen, mut bytes) = (Vec::new(), 0);
        for index in undo.seen.saturating_add(1)..=log.last().index {
            let Some(entry) = log.get(index) else { return true };
            bytes += entry.cost_bytes();
            if bytes > UNSEEN_BYTES_MAX {
                return true;
            }
            unseen.push(Envelope::command_in(&entry.payload));
        }
        undo.seen > log.last().index || undo.is_overtaken_by(&unseen)
    }
}
