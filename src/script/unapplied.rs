//! What scripts have written, while the leader has not applied it yet. The next script on the same keys
//! goes on from there, so many clients can share one key.
//!
//! A script's transaction watches these keys with the index at which each was last changed:
//! the place which the leader has just given to the earlier script. The later one is in the log
//! of the same leader, so it is committed only behind the earlier one (Log Matching, section 5.3). If
//! that one turns out to do nothing, the index differs, and neither does the later one.

use crate::kv::Item;
use crate::raft::{Index, Position, Term};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

/// A key, and what is there now.
pub type WrittenItem = (Rc<[u8]>, Option<Item>);

#[derive(Debug, Default)]
pub struct Unapplied {
    /// The term that this node leads.
    term: Term,
    items: BTreeMap<Rc<[u8]>, (Index, Option<Item>)>,
    /// The same keys, the oldest entry first.
    order: VecDeque<(Index, Rc<[u8]>)>,
    /// The newest entry that was added; 0 if further scripts must not build on it.
    newest: Index,
    /// The revision of an entry minus its index.
    pub(crate) revision_offset: u64,
}

impl Unapplied {
    /// Forgets what is applied, and everything of another term.
    pub fn look(&mut self, term: Term, applied: Index) {
        if self.term != term {
            *self = Unapplied { term, ..Unapplied::default() };
        }
        while self.order.front().is_some_and(|(index, _)| *index <= applied) {
            let (index, key) = self.order.pop_front().expect("it was just seen");
            if self.items.get(&key).is_some_and(|(newest, _)| *newest == index) {
                self.items.remove(&key);
            }
        }
    }

    pub fn get(&self, key: &[u8]) -> Option<&Option<Item>> {
        self.items.get(key).map(|(_, item)| item)
    }

    /// Whether the entry at this position is the newest one here. An entry is added only while the
    /// results of all entries before it are known, so then all are known up to this one.
    pub(crate) fn reaches(&self, position: Position) -> bool {
        position == Position { index: self.newest, term: self.term }
    }

    /// Nothing more shall build on the entries here. They have to be applied first.
    pub(crate) fn distrust(&mut self) {
        self.newest = 0;
    }

    /// The entry at `index` will write this.
    pub fn add(&mut self, index: Index, written: Vec<WrittenItem>) {
        self.newest = index;
        for (key, mut item) in written {
            if let Some(item) = &mut item {
                item.modified = index + self.revision_offset;
            }
            self.order.push_back((index, key.clone()));
            self.items.insert(key, (index, item));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::kv::Stay;

    #[test]
    fn a_key_is_known_until_its_newest_entry_is_applied_or_the_term_ends() {
        let item = |value: &[u8]| Some(Item::new(b"a", value.to_vec().into(), 0, Stay::FOREVER));
        let mut unapplied = Unapplied::default();
        unapplied.look(3, 10);
        unapplied.add(11, vec![(b"a"[..].into(), item(b"1"))]);
        unapplied.add(12, vec![(b"a"[..].into(), item(b"2")), (b"b"[..].into(), None)]);
        unapplied.look(3, 11);
        let known = unapplied.get(b"a").expect("entry 12 is not applied").as_ref();
        assert_eq!(known.map(|item| (&*item.value, item.modified)), Some((&b"2"[..], 12)));
        assert_eq!(unapplied.get(b"b"), Some(&None));
        unapplied.look(3, 12);
        assert_eq!((unapplied.get(b"a"), unapplied.order.len()), (None, 0));
        unapplied.add(13, vec![(b"a"[..].into(), None)]);
        unapplied.look(4, 12);
        assert_eq!(unapplied.get(b"a"), None);
    }
}
