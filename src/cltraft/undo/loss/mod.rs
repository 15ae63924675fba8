//! What a mistake has destroyed in one key, and what clients and undos have done to that since.

mod packed;

use super::changes::{KeyChange, KeyIntent};
use super::documents;
use super::elements::{
    Element, Name, cardinality, collection_of, difference, element_in, elements_of, is_lost,
    lost_from_list, value_in,
};
use super::report::Verdict;
use super::spill::SpillFile;
use packed::Block;
use raftkv_kv::collections::{Collection, EntryId, Type};
use raftkv_kv::intents::IntentKind;
use raftkv_kv::undo::{ListPlace, Patch, sum_of};
use raftkv_kv::{Data, Stay, Stored};
use raftkv_raft::Index;
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;

#[derive(Debug)]
pub(super) struct LostElement {
    pub value: Vec<u8>,
    pub expires_at: u64,
    /// Its place among those that one entry has destroyed. A small hash keeps that order.
    pub order: usize,
    pub lost_at: Index,
    /// The value that the mistake has left in its place.
    pub left: Option<Vec<u8>>,
}

impl LostElement {
    /// This document without the mistake's changes. `None`: there is a conflict, or nothing to compare.
    pub fn merged_into(&self, document: &[u8], overwrites: bool) -> Option<Vec<u8>> {
        documents::merge(&self.value, self.left.as_deref()?, document, overwrites)
    }
}

/// How clients have written an element since it was lost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Since {
    Incremented,
    Set,
}

/// The elements of a key that an entry may have destroyed.
#[derive(Debug)]
pub(super) enum Scope {
    Named(Vec<Name>),
    /// At most so many, which it does not name.
    Unnamed(usize),
    Whole,
}

/// What a key holds while it has the lifetime that the mistake has given to it.
pub(super) enum Doomed {
    Shared(Data),
    /// The loss has been in the file.
    Read(Vec<Element>),
}

impl Doomed {
    fn elements(&self) -> Box<dyn Iterator<Item = Element> + '_> {
        match self {
            Doomed::Shared(data) => elements_of(data),
            Doomed::Read(elements) => Box::new(elements.iter().cloned()),
        }
    }
}

pub(super) struct Loss {
    /// The first and the last entry.
    pub mistake: [Index; 2],
    pub key_type: Type,
    /// Of the key before the mistake.
    pub stay: Stay,
    file: Rc<SpillFile>,
    /// The lost elements that are not in `elements` yet.
    packed: VecDeque<Block>,
    pub elements: BTreeMap<Name, LostElement>,
    pub since: BTreeMap<Name, Since>,
    /// The mean memory of an element before the mistake.
    element_bytes: usize,
    pub is_whole: bool,
    pub is_flush: bool,
    /// The type that the mistake has given to the key, until a client writes that value.
    pub usurper: Option<Type>,
    /// A client has replaced the whole collection since.
    pub is_replaced: bool,
    /// A client has deleted the key since. It may have meant only the elements that it saw.
    pub is_cleared: bool,
    /// A client has removed elements since without naming them.
    pub is_taken_from: bool,
    /// A client has chosen a lifetime for the key since, even one without an end.
    pub has_new_lifetime: bool,
    /// The mistake has changed the key's lifetime, and the key has not had the old one since.
    pub has_lost_stay: bool,
    /// The lifetime that the mistake has given to the key, while the key has it.
    pub left_stay: Option<Stay>,
    /// What the key holds meanwhile. It is lost too if that lifetime ends.
    pub doomed: Option<Doomed>,
    /// How far the groups of a stream had read.
    pub groups: Vec<(Name, EntryId)>,
    /// The elements that clients have deleted by name since.
    pub deleted: usize,
    /// Set once an undo has brought back a part. The rest of a list goes to the same place.
    pub begun: Option<ListPlace>,
    /// The verdict and the number of elements with which this run has begun to bring it back.
    pub planned: Option<(Verdict, usize)>,
}

fn data_of(stored: &Option<Stored>, key_type: Type) -> Option<&Data> {
    stored.as_ref().map(|it| &it.data).filter(|it| it.key_type() == key_type)
}

impl Loss {
    /// What this entry has destroyed, if anything. `counts` chooses among single elements.
    pub fn of(
        change: &KeyChange,
        scope: &Scope,
        index: Index,
        counts: &dyn Fn(&Element) -> bool,
        file: &Rc<SpillFile>,
    ) -> Option<Loss> {
        let stored @ Stored { data: before, stay } = change.before.as_ref()?;
        let key_type = before.key_type();
        let after = data_of(&change.after, key_type);
        let is_whole = after.is_none() && matches!(scope, Scope::Whole);
        let mut loss = if is_whole {
            Loss::whole(stored, index, file)
        } else {
            Loss::empty(stored, index, file)
        };
        loss.note_usurper(change);
        if is_whole {
            return Some(loss);
        }
        let changed =
            |count| elements_of(before).filter(|it| is_lost(it, after)).take(count).collect();
        let lost: Vec<Element> = match scope {
            Scope::Named(names) => {
                let named = names.iter().filter_map(|name| element_in(before, name));
                named.filter(|it| is_lost(it, after)).collect()
            }
            _ if key_type == Type::List => lost_from_list(before, after),
            Scope::Unnamed(count) => changed(*count),
            Scope::Whole => changed(usize::MAX),
        };
        let is_set = change.intents.iter().all(|it| it.command == "lset");
        let replacing = after.filter(|_| key_type != Type::List || is_set);
        loss.add(lost.into_iter().filter(counts), replacing, index);
        loss.left_stay = change.after.as_ref().map(|it| it.stay).filter(|left| left != stay);
        loss.has_lost_stay = loss.left_stay.is_some();
        loss.note_lifetime(change);
        (!loss.elements.is_empty() || loss.left_stay.is_some()).then_some(loss)
    }

    pub fn whole(before: &Stored, index: Index, file: &Rc<SpillFile>) -> Loss {
        let packed = packed::pack(&before.data, file);
        Loss { packed, is_whole: true, ..Loss::empty(before, index, file) }
    }

    fn empty(Stored { data: before, stay }: &Stored, index: Index, file: &Rc<SpillFile>) -> Loss {
        let stream = collection_of(Some(before)).filter(|it| it.key_type() == Type::Stream);
        let groups = stream.into_iter().flat_map(|it| it.groups().1);
        Loss {
            mistake: [index; 2],
            key_type: before.key_type(),
            stay: *stay,
            file: Rc::clone(file),
            packed: VecDeque::new(),
            elements: BTreeMap::new(),
            since: BTreeMap::new(),
            element_bytes: before.heap_bytes() / cardinality(before).max(1),
            is_whole: false,
            is_flush: false,
            usurper: None,
            is_replaced: false,
            is_cleared: false,
            is_taken_from: false,
            has_new_lifetime: false,
            has_lost_stay: false,
            left_stay: None,
            doomed: None,
            groups: groups.map(|(name, group)| (name.to_vec(), group.last_delivered)).collect(),
            deleted: 0,
            begun: None,
            planned: None,
        }
    }

    /// An element that is lost already keeps its older value.
    fn add(&mut self, lost: impl Iterator<Item = Element>, after: Option<&Data>, lost_at: Index) {
        for (order, Element { name, value, expires_at }) in lost.enumerate() {
            let left = value_in(after, &name);
            self.elements.entry(name).or_insert(LostElement {
                value,
                expires_at,
                order,
                lost_at,
                left,
            });
        }
    }

    pub fn has_elements(&self) -> bool {
        !self.packed.is_empty() || !self.elements.is_empty()
    }

    /// Of a stream, only the entries count.
    pub fn count(&self) -> usize {
        let unpacked = match self.key_type {
            Type::Stream => self.elements.range(Collection::entry_key(EntryId::MIN)..).count(),
            _ => self.elements.len(),
        };
        unpacked + self.packed.iter().map(|block| block.count).sum::<usize>()
    }

    /// About how much larger its elements make the store.
    pub fn growth_bytes(&self) -> usize {
        let replaced = self.elements.values().filter(|it| it.left.is_some()).count();
        self.count().saturating_sub(replaced) * self.element_bytes
    }

    /// Whether further entries of the mistake continue this loss.
    pub fn is_open(&self) -> bool {
        !self.is_flush && self.begun.is_none() && (self.has_elements() || self.left_stay.is_some())
    }

    /// A further entry of the mistake has written the key, and has caused the `next` loss.
    pub fn continue_with(
        &mut self,
        next: Option<Loss>,
        change: &KeyChange,
        scope: &Scope,
        index: Index,
    ) {
        let key_type = self.key_type;
        let mut next = next.filter(|it| it.key_type == key_type);
        self.unpack();
        next.iter_mut().for_each(Loss::unpack);
        let written: Vec<Name> = match scope {
            _ if key_type == Type::List => Vec::new(),
            Scope::Named(names) => names.clone(),
            Scope::Unnamed(_) => next.iter().flat_map(|it| it.elements.keys().cloned()).collect(),
            Scope::Whole => self.elements.keys().cloned().collect(),
        };
        let keeps_writes = change.intents.iter().all(|it| change.is_edited_by(it));
        for name in written {
            let Some(lost) = self.elements.get_mut(&name) else { continue };
            // What clients have changed in a document between two entries of the mistake is to stay.
            if key_type == Type::Json && keeps_writes && self.since.contains_key(&name) {
                let reached = value_in(data_of(&change.before, key_type), &name);
                let Some(merged) = reached.and_then(|it| lost.merged_into(&it, false)) else {
                    lost.left = None;
                    continue;
                };
                lost.value = merged;
                self.since.remove(&name);
            }
            // The increments between two entries of the mistake are lost too.
            if !keeps_writes
                && self.since.remove(&name) == Some(Since::Incremented)
                && let Some(reached) = value_in(data_of(&change.before, key_type), &name)
                && let Some(gained) = difference(key_type, &reached, lost.left.as_deref())
                && let Some(sum) = sum_of(key_type, &lost.value, &gained)
            {
                lost.value = sum;
            }
            lost.left = value_in(data_of(&change.after, key_type), &name);
        }
        let mut sets_stay = self.is_whole || self.left_stay.is_some() || key_type.is_text();
        if let Some(next) = next {
            sets_stay |= next.left_stay.is_some();
            self.stay =
                if self.is_whole || self.left_stay.is_some() { self.stay } else { next.stay };
            self.is_whole |= next.is_whole;
            for (name, lost) in next.elements {
                self.elements.entry(name).or_insert(lost);
            }
        }
        self.mistake[1] = index;
        self.note_usurper(change);
        self.left_stay =
            change.after.as_ref().map(|it| it.stay).filter(|it| sets_stay && *it != self.stay);
        self.has_lost_stay = self.left_stay.is_some();
    }

    /// After an entry of the mistake.
    pub fn note_usurper(&mut self, change: &KeyChange) {
        let left = change.after.as_ref().map(|it| it.data.key_type());
        self.usurper = left.filter(|it| *it != self.key_type);
    }

    /// Before each use of the key. Only expiry and eviction remove a key without naming it.
    pub fn note_presence(&mut self, exists: bool) {
        if !exists && let Some(doomed) = self.doomed.take() {
            self.elements.values_mut().for_each(|lost| lost.left = None);
            if self.key_type == Type::List && !self.elements.is_empty() {
                // Their ranks are those of different versions of the list.
                let kept = doomed
                    .elements()
                    .map(|it| Element { name: [&[1], &it.name[..]].concat(), ..it });
                self.add(kept, None, self.mistake[0]);
            } else {
                self.add(doomed.elements(), None, self.mistake[0]);
            }
            (self.is_whole, self.left_stay) = (true, None);
        }
    }

    /// A further entry of the mistake, or the undo of one, has set the key's lifetime. So that is still
    /// none which a client has chosen.
    pub fn carry_lifetime(&mut self, change: &KeyChange) {
        let stay = self.left_stay.and(change.after.as_ref()).map(|it| it.stay);
        self.left_stay = stay.filter(|it| *it != self.stay);
    }

    /// After each use of the key.
    pub fn note_lifetime(&mut self, change: &KeyChange) {
        let stay = change.after.as_ref().map(|it| it.stay);
        self.left_stay = self.left_stay.filter(|it| Some(*it) == stay);
        self.has_lost_stay &= stay != Some(self.stay);
        let ends = self.left_stay.is_some_and(|it| it != Stay::FOREVER);
        let doomed = data_of(&change.after, self.key_type).filter(|_| ends);
        self.doomed = doomed.cloned().map(Doomed::Shared);
    }

    /// A client has asked for this, which is no part of the mistake.
    pub fn follow(&mut self, intent: &KeyIntent, change: &KeyChange, with_deleted: bool) {
        use IntentKind::*;
        let is_removed = change.is_changed && change.after.is_none();
        let after = data_of(&change.after, self.key_type).filter(|_| intent.is_for(self.key_type));
        let has_written = |name| value_in(after, name).is_some();
        let keeps_stay = intent.kind == Extend || change.is_edited_by(intent);
        self.has_new_lifetime |= matches!(intent.kind, Expire | Replace)
            && !keeps_stay
            && intent.element.is_none()
            && change.after.is_some();
        match (intent.kind, intent.element.as_deref()) {
            (Remove | RemoveEqual(_), _) if with_deleted => {}
            (Expire | RemoveRange, None) if is_removed && with_deleted => {}
            (Remove, None) => self.delete_key(change),
            (Expire | RemoveRange, None) if is_removed => self.delete_key(change),
            (Remove, Some(name)) if intent.is_for(self.key_type) => self.delete(name),
            (RemoveEqual(count), Some(value)) if self.key_type == Type::List => {
                let length = |stored| data_of(stored, Type::List).map_or(0, cardinality);
                let found = length(&change.before).saturating_sub(length(&change.after));
                let count = if count == 0 { usize::MAX } else { count as usize };
                self.delete_equal(value, count.saturating_sub(found));
            }
            // Writing the value that the mistake has left changes nothing, and is still a choice.
            (Set, Some(name)) if has_written(name) && intent.command != "hsetnx" => {
                self.mark(name, Since::Set);
            }
            _ if !change.is_changed => return,
            (Expire, None) => {
                self.left_stay = None;
                return;
            }
            (Set | Expire, Some(name)) if has_written(name) => self.mark(name, Since::Set),
            (Expire | RemoveRange, _) => return,
            (Increment, Some(name)) if has_written(name) => self.mark(name, Since::Incremented),
            (Replace | Extend, _) if self.key_type.is_text() => {
                // A plain `SET` asks for no expiry time. A time that is still there was kept.
                self.left_stay = self.left_stay.filter(|it| keeps_stay || *it != Stay::FOREVER);
                self.mark(b"", Since::Set);
            }
            (Take, _) if self.key_type == Type::Json => self.mark(b"", Since::Set),
            // The log does not say whether this `LSET` has met the element that the mistake has set.
            (Trim, _) if intent.command == "lset" => {
                self.is_replaced |=
                    self.elements.values().next().is_some_and(|it| it.left.is_some());
            }
            (Take | Trim, _) => self.is_taken_from = true,
            (Replace, _) => self.is_replaced |= change.after.is_some(),
            _ => {}
        }
        self.usurper = self.usurper.filter(|_| !change.is_changed);
    }

    fn mark(&mut self, name: &[u8], since: Since) {
        self.unpack_name(name);
        if self.elements.contains_key(name) && self.since.get(name) != Some(&Since::Set) {
            self.since.insert(name.to_vec(), since);
        }
    }

    /// Workers take a batch by reading a key and deleting it, and the log lacks most reads. So only the
    /// plain deletion of a string is known to mean the lost value.
    fn delete_key(&mut self, change: &KeyChange) {
        let is_read = change.intents.iter().any(|it| it.kind == IntentKind::Take);
        if self.has_elements() && (is_read || !self.key_type.is_text()) {
            self.is_cleared = true;
            if change.is_changed && !self.is_whole {
                self.elements.values_mut().for_each(|lost| lost.left = None);
            }
        } else {
            self.deleted += self.count().max(self.has_lost_stay.into());
            self.packed.clear();
            self.elements.clear();
        }
        (self.has_lost_stay, self.left_stay, self.doomed) = (false, None, None);
        self.since.clear();
    }

    fn delete(&mut self, name: &[u8]) {
        self.unpack_name(name);
        self.deleted += usize::from(self.forget(name));
        let group = self.groups.iter().position(|(group, _)| Collection::group_key(group) == name);
        if let Some((group, _)) = group.map(|at| self.groups.remove(at)) {
            let prefixes = Collection::group_prefixes(&group);
            self.elements.retain(|name, _| !prefixes.iter().any(|prefix| name.starts_with(prefix)));
        }
    }

    fn delete_equal(&mut self, value: &[u8], count: usize) {
        self.unpack();
        let equal = self.elements.iter().filter(|(_, lost)| lost.value == value).take(count);
        for name in equal.map(|(name, _)| name.clone()).collect::<Vec<_>>() {
            self.deleted += usize::from(self.forget(&name));
        }
    }

    /// Returns whether the element was still lost.
    pub fn forget(&mut self, name: &[u8]) -> bool {
        self.since.remove(name);
        self.elements.remove(name).is_some()
    }

    /// An undo has applied this patch to the key. It may be that of another mistake, or of a part of
    /// this one.
    pub fn note_patch(&mut self, patch: &Patch<'_>) {
        let [first, last] = patch.mistake;
        let overlaps = first <= self.mistake[1] && self.mistake[0] <= last;
        if patch.key_type != self.key_type || (self.key_type == Type::List && !overlaps) {
            return;
        }
        if overlaps && first <= self.mistake[0] {
            self.left_stay = self.left_stay.filter(|_| !patch.sets_stay);
            if patch.replaces {
                (self.usurper, self.is_replaced) = (None, false);
                self.since.clear();
            }
        }
        for element in &patch.elements {
            self.unpack_name(element.name);
            let Some(lost) = self.elements.get_mut(element.name) else { continue };
            if (first..=last).contains(&lost.lost_at) {
                self.begun = Some(patch.place);
                self.forget(element.name);
            } else if overlaps {
                lost.left = match lost.left.as_deref().filter(|_| element.is_added) {
                    Some(left) => sum_of(self.key_type, left, element.value),
                    None => Some(element.value.to_vec()),
                };
            } else if !self.since.contains_key(element.name)
                && (element.is_added || lost.left.as_deref() != Some(element.value))
            {
                let since = if element.is_added { Since::Incremented } else { Since::Set };
                self.since.insert(element.name.to_vec(), since);
            }
        }
    }
}
