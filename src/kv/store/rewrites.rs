//! A long value that a transaction rewrites many times, as `SETBIT` does with a bitmap. The history
//! keeps only its last form, so the transaction needs the memory of two values, and not of one for each
//! step. Likewise, it keeps only the first and the last version of a JSON document.

use super::{Item, Meta, Store, Value, whole_bytes};
use crate::history::SharedAt;
use crate::strings::rope::BLOCK_BYTES;
use crate::{BUFFER_BYTES_MIN, Stay, Stored};
use raftkv_raft::Index;

#[derive(Debug)]
pub(super) struct Rewritable {
    shared_at: Option<SharedAt>,
    rewrites: usize,
}

impl Store {
    /// A command has just given this value to the key.
    pub(super) fn allow_rewrite(&mut self, key: &[u8], value: &Value) {
        if let Some(undo) = self.undo.as_mut().filter(|_| value.len() >= BUFFER_BYTES_MIN) {
            let shared_at = self.history.newest_shared();
            undo.rewritable.insert(key.into(), Rewritable { shared_at, rewrites: 0 });
        }
    }

    #[inline]
    pub(super) fn forbid_rewrite(&mut self, key: &[u8]) {
        if let Some(undo) = &mut self.undo {
            undo.rewritable.remove(key);
        }
    }

    /// Replaces the value of a key in place, if a command of this transaction has last changed the key,
    /// and has given it a value of the same length and lifetime. Then it returns whether the rewrites
    /// before may have copied each block already. All nodes decide both alike.
    pub(crate) fn rewrite(
        &mut self,
        key: &[u8],
        value: &Value,
        stay: Stay,
        at: Index,
    ) -> Option<bool> {
        let rewritable = self.undo.as_mut()?.rewritable.get_mut(key)?;
        let old = self
            .strings
            .get(key)
            .filter(|it| it.value_bytes() == value.len() && it.stay() == stay)?;
        let meta =
            Meta::after(Some(old.stat(self.counted_since)), at, stay, self.counted_since.is_some());
        rewritable.rewrites += 1;
        let is_all_copied = rewritable.rewrites * BLOCK_BYTES > value.len();
        if let Some(shared_at) = rewritable.shared_at {
            self.history.replace_shared(shared_at, value);
            if value.is_rope() && !is_all_copied {
                self.history.count_retained(old.value().bytes_beside(value));
            }
        }
        self.strings.put_item(key, Item::with_meta(key, value.clone(), meta));
        self.count_changes(1);
        self.count_work(key.len() + whole_bytes(value));
        Some(is_all_copied)
    }

    /// Stores what a JSON command has made. Returns the length of the document that this frees, if the
    /// present transaction has made that one too. All nodes decide that alike.
    pub(crate) fn set_document(&mut self, key: &[u8], stored: Stored, at: Index) -> usize {
        let is_own = self.undo.as_ref().is_some_and(|undo| undo.documents.contains(key));
        let old = is_own.then(|| self.collections.get(key)).flatten();
        let freed_bytes = old.and_then(|it| it.collection().document().map(<[u8]>::len));
        self.set_stored(key, stored, at);
        if let Some(undo) = &mut self.undo {
            undo.documents.insert(key.into());
        }
        freed_bytes.unwrap_or(0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ChangeRef;

    #[test]
    fn rewriting_a_copy_leaves_the_history_of_its_original_alone() {
        let mut store = Store::default();
        store.history.begin(1);
        store.put(b"a", &[1; 5000], Stay::FOREVER, 1);
        store.append_to(b"a", b"y", 1);
        store.history.begin(2);
        store.begin();
        store.place_stored(b"b", store.stored(b"a").unwrap(), 2);
        store.append_to(b"a", b"z", 2);
        let mut copy = store.get(b"b").unwrap();
        copy.write(0, b"Q");
        assert!(store.rewrite(b"b", &copy, Stay::FOREVER, 2).is_some());
        store.commit();
        let original = store.get(b"a").unwrap();
        let expected = [
            ChangeRef::Set { key: b"b", value: &copy },
            ChangeRef::Set { key: b"a", value: &original },
        ];
        assert!(store.changes_since(2).unwrap().flat_map(|entry| entry.changes()).eq(expected));
    }
}
