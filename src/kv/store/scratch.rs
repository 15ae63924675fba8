//! A small state to try out operations on, for scripts.

use super::{Item, Store};
use crate::kv::Lease;
use crate::raft::Index;

/// The memory of a scratch that has had more keys is freed.
const SCRATCH_KEYS_KEPT: usize = 64;

impl Store {
    /// A small state to try out operations. It has no history.
    pub fn scratch() -> Self {
        let mut store = Store::default();
        store.history.start_after(Index::MAX - 1);
        store
    }

    /// Empties a scratch that has these keys. What a few of them have needed stays for the next time.
    pub fn empty_scratch<'k>(&mut self, keys: impl Iterator<Item = &'k [u8]>) {
        keys.take(SCRATCH_KEYS_KEPT).for_each(|key| drop(self.contents.remove(key)));
        (self.garbage, self.leases) = Default::default();
        if self.total_keys() > 0 {
            *self = Store::scratch();
        }
    }

    /// Takes an item of another state as it is. This state is no longer what a log says.
    pub fn adopt(&mut self, key: &[u8], item: Item) {
        if let Some(id) = item.stay.lease()
            && self.leases.get(id).is_none()
        {
            self.leases.insert(id, Lease { ttl_ms: 1, granted_at: item.modified });
        }
        self.contents.insert(key, item);
    }
}
