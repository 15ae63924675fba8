//! Makes a new text out of a document and changes to its values.
//!
//! Changes come in any order. One that lies within a replaced or removed value has no effect, and of two
//! at the same place only the last has.

use super::pace::{Pace, VALUE_WORK, append, spend};
use super::scan::{Kind, Members, Value};
use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeMap;

/// The memory and the work of a change besides its text. Literals, because they decide results.
const SPLICE_BYTES: usize = 96;
const SPLICE_WORK: usize = 150;

enum Splice<'a> {
    /// Stands for the range as it is.
    Text(Cow<'a, [u8]>),
    /// Members or elements, which need a comma towards their neighbours. Without any, the range takes a
    /// comma with it.
    Items(Cow<'a, [u8]>),
}

pub struct Edits<'a> {
    document: &'a [u8],
    /// By the start and the end of their ranges, the outer one first.
    splices: BTreeMap<(usize, Reverse<usize>), Splice<'a>>,
    pace: &'a dyn Pace,
}

impl<'a> Edits<'a> {
    pub fn new(document: &'a [u8], pace: &'a dyn Pace) -> Self {
        Edits { document, splices: BTreeMap::new(), pace }
    }

    pub fn is_empty(&self) -> bool {
        self.splices.is_empty()
    }

    fn add(&mut self, start: usize, end: usize, splice: Splice<'a>) {
        let (Splice::Text(text) | Splice::Items(text)) = &splice;
        let owned_bytes = if let Cow::Owned(text) = text { text.len() } else { 0 };
        self.pace.count_memory(SPLICE_BYTES + owned_bytes);
        self.pace.count_work(SPLICE_WORK);
        self.splices.insert((start, Reverse(end.max(start))), splice);
    }

    pub fn replace(&mut self, value: Value<'_>, text: impl Into<Cow<'a, [u8]>>) {
        self.add(value.start, value.end, Splice::Text(text.into()));
    }

    /// Removes the members or elements from `first` to `last`, which have the same parent.
    pub fn remove(&mut self, first: Value<'_>, last: Value<'_>) {
        self.add(first.name_start, last.end, Splice::Items(Cow::Borrowed(b"")));
    }

    /// Adds elements, or members with their names, at the end of an array or an object.
    pub fn push(&mut self, container: Value<'_>, items: impl Into<Cow<'a, [u8]>>) {
        self.add(container.end - 1, container.end - 1, Splice::Items(items.into()));
    }

    pub fn insert_before(&mut self, element: Value<'_>, elements: &'a [u8]) {
        self.add(element.start, element.start, Splice::Items(elements.into()));
    }

    /// Appends the characters of one string to another.
    pub fn extend(&mut self, string: Value<'_>, more: Value<'a>) {
        self.add(string.end - 1, string.end - 1, Splice::Text(more.inside().into()));
    }

    /// The number of changes that have an effect, and the most bytes that the new text has.
    pub async fn measure(&self) -> (usize, usize) {
        let (mut count, mut bytes, mut done) = (0, self.document.len(), 0);
        for (&(start, Reverse(end)), splice) in &self.splices {
            spend(self.pace, VALUE_WORK).await;
            if start >= done {
                let added = match splice {
                    Splice::Items(items) if !items.is_empty() => items.len() + ",".len(),
                    Splice::Text(text) | Splice::Items(text) => text.len(),
                };
                bytes = (bytes - (end - start)).saturating_add(added);
                (count, done) = (count + 1, end);
            }
        }
        (count, bytes)
    }

    /// The new text, which has about this length. The caller counts its memory.
    pub async fn apply(self, bytes: usize) -> Vec<u8> {
        let Edits { document, splices, pace } = self;
        let (mut out, mut done) = (Vec::with_capacity(bytes), 0);
        for ((start, Reverse(end)), splice) in splices {
            spend(pace, VALUE_WORK).await;
            let Some(kept) = document.get(done..start) else { continue };
            append(&mut out, kept, pace).await;
            done = end;
            match splice {
                Splice::Text(text) => append(&mut out, &text, pace).await,
                Splice::Items(items) if items.is_empty() => {
                    if out.pop_if(|last| *last == b',').is_none() {
                        done += usize::from(document.get(end) == Some(&b','));
                    }
                }
                Splice::Items(items) => {
                    if !matches!(out.last(), Some(b'[' | b'{' | b',')) {
                        out.push(b',');
                    }
                    append(&mut out, &items, pace).await;
                    if !matches!(document.get(end), Some(b']' | b'}')) {
                        out.push(b',');
                    }
                }
            }
        }
        append(&mut out, &document[done..], pace).await;
        out
    }

    /// Changes each of the `targets` as RFC 7396 says. One that lies within another is left to that one,
    /// because both might add the same name to an object.
    pub async fn merge(&mut self, targets: &[Value<'a>], patch: Value<'a>) {
        let mut by_place = BTreeMap::new();
        for target in targets {
            self.pace.count_memory(SPLICE_BYTES);
            spend(self.pace, SPLICE_WORK).await;
            by_place.insert(target.start, *target);
        }
        let mut done = 0;
        for (start, target) in by_place {
            spend(self.pace, VALUE_WORK).await;
            if start >= done {
                done = target.end;
                self.merge_into(target, patch).await;
            }
        }
    }

    /// `patch` is a checked text, so the recursion is bounded.
    async fn merge_into(&mut self, target: Value<'a>, patch: Value<'a>) {
        let pace = self.pace;
        if patch.kind() != Kind::Object {
            return self.replace(target, patch.text());
        }
        if target.kind() != Kind::Object {
            let mut text = Vec::new();
            put_without_nulls(&mut text, patch, pace).await;
            return self.replace(target, text);
        }
        let changes = Members::of(patch, pace).await;
        let (mut is_new, mut members) = (vec![true; changes.values.len()], target.children());
        while let Some(member) = members.next(pace).await {
            let Some(number) = changes.find(member, pace) else { continue };
            is_new[number] = false;
            match changes.values[number] {
                change if change.kind() == Kind::Null => self.remove(member, member),
                change => Box::pin(self.merge_into(member, change)).await,
            }
        }
        let mut added = Vec::new();
        for (change, is_new) in changes.values.into_iter().zip(is_new) {
            spend(pace, VALUE_WORK).await;
            if is_new {
                put_member(&mut added, change, pace).await;
            }
        }
        if added.pop().is_some() {
            self.push(target, added);
        }
    }
}

/// What a patch makes of nothing.
async fn put_without_nulls(out: &mut Vec<u8>, patch: Value<'_>, pace: &dyn Pace) {
    if patch.kind() != Kind::Object {
        return append(out, patch.text(), pace).await;
    }
    out.push(b'{');
    let mut members = patch.children();
    while let Some(member) = members.next(pace).await {
        Box::pin(put_member(out, member, pace)).await;
    }
    out.pop_if(|last| *last == b',');
    out.push(b'}');
}

/// Appends a member of a patch and a comma, unless its value is null.
async fn put_member(out: &mut Vec<u8>, member: Value<'_>, pace: &dyn Pace) {
    if member.kind() != Kind::Null {
        append(out, member.name().text(), pace).await;
        out.push(b':');
        put_without_nulls(out, member, pace).await;
        out.push(b',');
    }
}
