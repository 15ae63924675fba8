//! Compares a loss with the present key, and makes the next patch for it. docs/guides/undo.md has the
//! table that this file follows.

use super::changes::{DbKey, stored};
use super::elements::{Name, collection_of, deadline_in, difference, value_in};
use super::loss::{Loss, LostElement, Since};
use super::report::Verdict;
use crate::command_line::undo::Overrides;
use raftkv_kv::collections::{Collection, EntryId, Pair, Type};
use raftkv_kv::undo::{ListPlace, Patch, PatchElement, sum_of};
use raftkv_kv::{Data, Stay, Store, Stored};
use std::ops::Bound::{Excluded, Included, Unbounded};

/// The encoding of an element besides its name and value, and of a patch besides its key, at most.
const ELEMENT_OVERHEAD_BYTES: usize = 17;
const PATCH_OVERHEAD_BYTES: usize = 64;

/// The pushes that a list has got since its first loss.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Pushes {
    pub left: u64,
    pub right: u64,
}

/// A key as it is now.
pub(super) struct Present<'a> {
    pub key: &'a DbKey,
    pub store: &'a Store,
    pub now_ms: u64,
    pub pushes: Pushes,
    pub overrides: Overrides,
}

/// What still fits into a step.
#[derive(Debug, Clone, Copy)]
pub(super) struct Budget {
    pub bytes: usize,
    pub elements: usize,
    /// The step is empty, so it takes a part of a loss, and at least one element.
    pub is_first: bool,
}

#[derive(Debug, PartialEq, Eq)]
enum Decision {
    Put,
    /// Adds this number, or this element to a list.
    Add(Vec<u8>),
    /// Puts this document, which keeps what clients have changed since.
    Merge(Vec<u8>),
    Skip,
    Conflict,
}

/// The key of a stream's first element, and the first byte of those of its groups.
const TOP_KEY: &[u8] = &[0];
const GROUP_SECTION: u8 = 1;

impl Loss {
    /// `data` is of the lost type.
    fn decide(&self, name: &[u8], lost: &LostElement, data: Option<&Data>) -> Decision {
        let (now, key_type) = (value_in(data, name), self.key_type);
        match (key_type, self.since.get(name), now) {
            (Type::List, _, now) if now.is_some() && now == lost.left => Decision::Put,
            (Type::List, ..) => Decision::Add(lost.value.clone()),
            (Type::Stream, _, None) => Decision::Put,
            (Type::Stream, ..) if name == TOP_KEY => Decision::Put,
            // A group that is behind its old position would deliver entries again.
            (Type::Stream, _, Some(now)) if name.first() == Some(&GROUP_SECTION) => {
                if now.get(..16) < lost.value.get(..16) { Decision::Put } else { Decision::Skip }
            }
            (Type::Stream, ..) => Decision::Skip,
            (_, Some(Since::Set), None) => Decision::Skip,
            (_, Some(Since::Incremented), None) => Decision::Add(lost.value.clone()),
            // The mistake has only changed its score, and a worker has taken it since.
            (Type::SortedSet, None, None) if self.is_taken_from && lost.left.is_some() => {
                Decision::Skip
            }
            (_, None, None) => Decision::Put,
            // The mistake has only shortened the field's lifetime, and a sum would keep that.
            (Type::Hash, Some(Since::Incremented), _)
                if lost.left.as_ref() == Some(&lost.value)
                    && deadline_in(data, name) != lost.expires_at =>
            {
                Decision::Conflict
            }
            // A client that has written the mistake's document again has chosen it.
            (Type::Json, Some(Since::Set), Some(now))
                if lost.left.as_ref().is_some_and(|it| *it != now) =>
            {
                match lost.merged_into(&now, false) {
                    Some(merged) if merged == now => Decision::Skip,
                    merged => merged.map_or(Decision::Conflict, Decision::Merge),
                }
            }
            (_, Some(Since::Set), Some(now)) => {
                let is_added_again =
                    matches!(key_type, Type::Set | Type::SortedSet) && lost.left.is_none();
                if is_added_again || now == lost.value {
                    Decision::Skip
                } else {
                    Decision::Conflict
                }
            }
            (_, Some(Since::Incremented), Some(now)) => {
                let missing = difference(key_type, &lost.value, lost.left.as_deref());
                let missing = missing.filter(|it| sum_of(key_type, &now, it).is_some());
                missing.map_or(Decision::Conflict, Decision::Add)
            }
            (_, _, now) if now == lost.left => Decision::Put,
            (Type::Set | Type::SortedSet, ..) => Decision::Skip,
            (_, _, Some(now)) if now == lost.value => Decision::Skip,
            _ => Decision::Conflict,
        }
    }

    fn has_entry_within(&self, after: EntryId, last: EntryId) -> bool {
        let ids = (Excluded(Collection::entry_key(after)), Included(Collection::entry_key(last)));
        after < last && self.elements.range(ids).next().is_some()
    }

    /// Whether the group has passed a lost entry that it had not read before the mistake.
    fn is_passed_by(&self, (group, read): &(Name, EntryId), stream: &Collection) -> bool {
        stream.group(group).is_some_and(|it| self.has_entry_within(*read, it.last_delivered))
    }

    fn has_conflict(&self, data: &Data) -> bool {
        let conflicts = |name: &Name| {
            let lost = self.elements.get(name);
            lost.is_some_and(|lost| self.decide(name, lost, Some(data)) == Decision::Conflict)
        };
        match data {
            _ if self.is_replaced => true,
            _ if self.key_type.is_text() => conflicts(&Name::new()),
            Data::Collection(stream) if self.key_type == Type::Stream => {
                let is_reused = |(key, value): Pair<'_>| {
                    self.elements.get::<[u8]>(&key).is_some_and(|lost| value != lost.value)
                };
                self.groups.iter().any(|group| self.is_passed_by(group, stream))
                    || (self.is_whole
                        && self.begun.is_none()
                        && stream.iter(stream.entry_ranks()).any(is_reused))
            }
            // A field that is set between two steps counts as set after the undo.
            _ => self.begun.is_none() && self.since.keys().any(conflicts),
        }
    }

    /// Forgets the first elements as long as they need no patch.
    fn drop_needless(&mut self, data: Option<&Data>) {
        let is_there = |(name, lost): (&Name, &LostElement)| {
            value_in(data, name).as_ref() == Some(&lost.value)
        };
        if self.is_replaced && self.elements.iter().all(is_there) {
            self.elements.clear();
        }
        while let Some((name, lost)) = self.elements.first_key_value()
            && self.decide(name, lost, data) == Decision::Skip
        {
            self.deleted += usize::from(value_in(data, name).is_none());
            self.forget(&name.clone());
        }
    }

    fn is_over(&self, present: &Present<'_>) -> bool {
        let has_ended = |id| present.store.leases().get(id).is_none();
        self.stay.is_over(present.now_ms) || self.stay.lease().is_some_and(has_ended)
    }

    /// Whether a key that exists still has the value or the lifetime that the mistake has given to it.
    fn is_mistake_left(&self) -> bool {
        let string = self.elements.values().next().filter(|_| self.key_type.is_text());
        let is_set = string.is_some() && self.since.values().any(|it| *it == Since::Set);
        self.usurper.is_some()
            || (!is_set && (self.left_stay.is_some() || string.is_some_and(|it| it.left.is_some())))
    }

    /// What an undo does with this loss now.
    pub fn judge(&mut self, present: &Present<'_>) -> Verdict {
        let (held, overrides) = (stored(present.store, present.key), present.overrides);
        self.note_presence(held.is_some());
        let data = held.as_ref().map(|it| &it.data).filter(|it| it.key_type() == self.key_type);
        if overrides.with_deleted {
            self.since.retain(|name, _| value_in(data, name).is_some());
            self.is_taken_from = false;
        }
        if overrides.with_expired && self.is_over(present) {
            self.stay = Stay::FOREVER;
        }
        if data.is_some() && self.is_replaced {
            self.unpack();
        } else if data.is_some() {
            self.unpack_end(false);
        }
        if data.is_some() || held.is_none() {
            self.drop_needless(data);
        }
        let conflict = if overrides.overwrites { Verdict::Overwritten } else { Verdict::Conflict };
        let (is_over, has_elements) = (self.is_over(present), self.has_elements());
        let needs_stay = self.is_whole || self.key_type.is_text() || data.is_none();
        match (&held, data) {
            // The old lifetime would remove the key now.
            (_, Some(_)) if !has_elements && self.left_stay.is_some() => {
                if is_over {
                    conflict
                } else {
                    Verdict::Lifetime
                }
            }
            _ if !has_elements && self.has_lost_stay => {
                if is_over || data.is_none() {
                    Verdict::Expired
                } else {
                    conflict
                }
            }
            _ if !has_elements && self.deleted > 0 && self.begun.is_none() => Verdict::Deleted,
            _ if !has_elements => Verdict::Present,
            (Some(_), _) if needs_stay && is_over && self.is_mistake_left() => conflict,
            _ if needs_stay && is_over => Verdict::Expired,
            _ if self.is_cleared => conflict,
            (None, _) if self.is_replaced => conflict,
            (None, _) => Verdict::Missing,
            (Some(other), None) if self.usurper == Some(other.data.key_type()) => Verdict::Reverted,
            (Some(_), None) => conflict,
            (_, Some(data)) if self.has_conflict(data) => conflict,
            _ if self.since.values().any(|it| *it == Since::Incremented) => Verdict::Counter,
            _ => match self.key_type {
                Type::Json if !self.since.is_empty() => Verdict::Members,
                Type::String | Type::Json => Verdict::Reverted,
                Type::List => Verdict::List,
                Type::Stream => Verdict::Stream,
                Type::Hash | Type::Set | Type::SortedSet => Verdict::Members,
            },
        }
    }

    fn place(&self, pushes: Pushes) -> ListPlace {
        match self.begun {
            Some(place) => place,
            None if pushes.right > pushes.left => ListPlace::Left,
            None if pushes.left > 0 || self.is_whole => ListPlace::Right,
            None => ListPlace::Rank,
        }
    }

    /// A missing group returns last, so that its consumers find all entries.
    fn in_order<'a>(
        &'a self,
        place: ListPlace,
        data: Option<&'a Data>,
    ) -> Box<dyn Iterator<Item = (&'a Name, &'a LostElement)> + 'a> {
        match self.key_type {
            Type::List if place == ListPlace::Left => Box::new(
                self.elements.iter().rev().take_while(|it| self.precedes_packed(it.0, true)),
            ),
            Type::Stream => {
                let after_groups = vec![GROUP_SECTION + 1];
                let head = self.elements.range((Unbounded, Excluded(after_groups.clone())));
                let (first, last): (Vec<_>, Vec<_>) =
                    head.partition(|(name, _)| *name == TOP_KEY || value_in(data, name).is_some());
                Box::new(first.into_iter().chain(self.elements.range(after_groups..)).chain(last))
            }
            _ => Box::new(self.elements.iter().take_while(|it| self.precedes_packed(it.0, false))),
        }
    }

    /// The next elements with their decisions. `None`: they have to wait for an empty step.
    fn next_elements(
        &self,
        (place, data): (ListPlace, Option<&Data>),
        overwrites: bool,
        budget: &mut Budget,
    ) -> Option<Vec<(Name, Decision)>> {
        let mut chosen = Vec::new();
        for (name, lost) in self.in_order(place, data) {
            let bytes = ELEMENT_OVERHEAD_BYTES + name.len() + lost.value.len();
            if (bytes > budget.bytes || budget.elements == 0)
                && !(budget.is_first && chosen.is_empty())
            {
                return budget.is_first.then_some(chosen);
            }
            budget.bytes = budget.bytes.saturating_sub(bytes);
            budget.elements = budget.elements.saturating_sub(1);
            let is_forced = |stream: &Collection| {
                let is_it = |group: &&(Name, EntryId)| Collection::group_key(&group.0) == *name;
                self.groups.iter().find(is_it).is_none_or(|it| self.is_passed_by(it, stream))
            };
            let decision = match self.decide(name, lost, data) {
                Decision::Put if self.key_type == Type::List && place != ListPlace::Rank => {
                    Decision::Add(lost.value.clone())
                }
                Decision::Skip if self.key_type == Type::Stream && overwrites => {
                    if collection_of(data).is_some_and(is_forced) {
                        Decision::Put
                    } else {
                        Decision::Skip
                    }
                }
                Decision::Conflict if overwrites => {
                    let document = value_in(data, name).filter(|_| self.key_type == Type::Json);
                    let merged = document.and_then(|now| lost.merged_into(&now, true));
                    merged.map_or(Decision::Put, Decision::Merge)
                }
                Decision::Conflict => Decision::Skip,
                decision => decision,
            };
            chosen.push((name.clone(), decision));
        }
        Some(chosen)
    }

    /// The version that the key must still have, if a write that overtakes no step could matter.
    fn needed_version(&self, present: &Present<'_>, verdict: Verdict, puts: bool) -> Option<u64> {
        let Pushes { left, right } = present.pushes;
        let is_needed = match self.key_type {
            // The patch has the whole document, so it would drop any later change.
            Type::Json => true,
            _ if verdict == Verdict::Overwritten => false,
            _ if self.usurper.is_some() && verdict == Verdict::Reverted => true,
            // The first push shows at which end the old elements belong.
            Type::List => {
                puts || (verdict == Verdict::Missing && self.begun.is_none() && left + right == 0)
            }
            Type::Stream => {
                let has_unread =
                    |(_, read): &(Name, EntryId)| self.has_entry_within(*read, EntryId::MAX);
                self.begun.is_none() && self.groups.iter().any(has_unread)
            }
            _ => false,
        };
        is_needed.then(|| Patch::version_of(present.store, present.key.0, &present.key.1))
    }

    /// Whether a key that exists gets its old lifetime.
    fn restores_stay(&self, held: Option<&Stored>, is_forced: bool) -> bool {
        // `HSET` or `INCR` has made the key again, and would have kept its expiry time.
        let lacks_expiry = self.is_whole
            && !self.has_new_lifetime
            && self.stay.expires_at() > 0
            && held.is_some_and(|it| it.stay == Stay::FOREVER);
        self.left_stay.is_some()
            || lacks_expiry
            || (is_forced && (self.key_type.is_text() || self.has_lost_stay))
    }

    /// Appends the next patch for a loss with this verdict. Returns false if the step is too full.
    pub fn add_patch(
        &mut self,
        present: &Present<'_>,
        verdict: Verdict,
        budget: &mut Budget,
        out: &mut Vec<u8>,
    ) -> bool {
        let (db, key) = (present.key.0, &*present.key.1);
        let (held, is_forced) =
            (stored(present.store, present.key), verdict == Verdict::Overwritten);
        let is_foreign = |it: &Stored| it.data.key_type() != self.key_type;
        let replaces = held.as_ref().is_some_and(is_foreign)
            || (self.is_replaced && self.is_whole && is_forced);
        let data = held.as_ref().filter(|_| !replaces).map(|it| &it.data);
        if replaces {
            self.since.clear();
        }
        let (place, mut rest) = (self.place(present.pushes), *budget);
        self.unpack_end(self.key_type == Type::List && place == ListPlace::Left);
        // A rank inside a list costs the cluster a pass over that list.
        let passed =
            collection_of(data).filter(|_| self.key_type == Type::List && place == ListPlace::Rank);
        let own_bytes = PATCH_OVERHEAD_BYTES + key.len() + passed.map_or(0, Collection::len);
        if own_bytes > rest.bytes && !rest.is_first {
            return false;
        }
        rest.bytes = rest
            .bytes
            .saturating_sub(own_bytes.min(PATCH_OVERHEAD_BYTES + key.len() + rest.bytes / 2));
        let Some(mut chosen) = self.next_elements((place, data), is_forced, &mut rest) else {
            return false;
        };
        *budget = Budget { is_first: false, ..rest };
        for (name, _) in chosen.extract_if(.., |(_, decision)| *decision == Decision::Skip) {
            self.forget(&name);
        }
        if matches!(self.key_type, Type::Hash | Type::Set) {
            chosen.sort_by_key(|(name, _)| self.elements[name].order);
        }
        let puts = chosen.iter().any(|(_, decision)| *decision == Decision::Put);
        let elements = chosen.iter().map(|(name, decision)| {
            let LostElement { value, expires_at, .. } = &self.elements[name];
            let (value, is_added) = match decision {
                Decision::Add(added) => (added, true),
                Decision::Merge(merged) => (merged, false),
                _ => (value, false),
            };
            PatchElement { name, value, is_added, expires_at: *expires_at }
        });
        let is_over = self.is_over(present);
        let patch = Patch {
            db,
            key,
            mistake: self.mistake,
            version: self.needed_version(present, verdict, puts),
            key_type: self.key_type,
            replaces,
            sets_stay: self.restores_stay(held.as_ref(), is_forced) && (is_forced || !is_over),
            is_forced,
            place,
            // No key can get a lease that has ended, so a time that has passed stands for it.
            stay: if is_over { Stay::until(1) } else { self.stay },
            elements: elements.collect(),
        };
        patch.encode(out);
        true
    }
}
