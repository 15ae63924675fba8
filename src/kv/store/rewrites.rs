//! A long value that a transaction rewrites many times, as `SETBIT` does with a bitmap. The history
//! keeps only its last form, so the transaction needs the memory of two values, and not of one for each
//! step.

use super::{Store, Value};
use crate::kv::{BUFFER_BYTES_MIN, Stay};
use crate::raft::Index;

impl Store {
    /// A command has just given this value to the key.
    pub(super) fn allow_rewrite(&mut self, key: &[u8], value: &Value) {
        if value.len() >= BUFFER_BYTES_MIN
            && let Some(stage) = self.undo.as_mut().and_then(|undo| undo.stages.last_mut())
        {
            stage.rewritable.insert(key.into(), self.history.newest_shared());
        }
    }

    /// Replaces the value of a key in place, if a command of this transaction has last changed the key,
    /// and has given it a value of the same length and lifetime. All nodes decide that alike.
    pub(in crate::kv) fn rewrite(
        &mut self,
        key: &[u8],
        value: &Value,
        stay: Stay,
        at: Index,
    ) -> bool {
        let stage = self.undo.as_ref().and_then(|undo| undo.stages.last());
        let Some(&shared_at) = stage.and_then(|stage| stage.rewritable.get(key)) else {
            return false;
        };
        let is_alike =
            self.item(key).is_some_and(|it| it.value.len() == value.len() && it.stay == stay);
        if !is_alike || value.is_buffer() {
            return false;
        }
        self.contents.write(key, (value, Some(value)), (at, stay), |_| {});
        if let Some(shared_at) = shared_at {
            self.history.replace_shared(shared_at, value);
        }
        self.count_work(key.len() + value.len());
        true
    }
}
