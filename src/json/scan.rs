//! The values in a compact text, and how to get from one to those within it.

use super::names::NameIndex;
use super::number::Number;
use super::pace::{Pace, SLICE_BYTES, VALUE_WORK, spend};
use super::strings::{plain_bytes, unescape_some};
use std::cmp::Ordering;
use std::ops::Range;

/// The memory that a [`Value`] in a list counts. A literal, because it decides results.
pub(super) const VALUE_BYTES: usize = 48;
/// Strings are decoded and compared in parts of this length.
const COMPARED_BYTES: usize = 256;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Kind {
    Null,
    Boolean,
    Number,
    String,
    Array,
    Object,
}

/// A value in a document.
#[derive(Debug, Clone, Copy)]
pub struct Value<'a> {
    pub(super) document: &'a [u8],
    /// Where its name begins, if it is a member of an object. Otherwise `start`.
    pub(super) name_start: usize,
    pub(super) start: usize,
    pub(super) end: usize,
    /// How many arrays and objects lie around it.
    pub depth: usize,
}

fn without_quotes(text: &[u8]) -> &[u8] {
    text.get(1..text.len().saturating_sub(1)).unwrap_or_default()
}

impl<'a> Value<'a> {
    pub fn root(document: &'a [u8]) -> Self {
        Value { document, name_start: 0, start: 0, end: document.len(), depth: 0 }
    }

    /// Its compact text.
    pub fn text(self) -> &'a [u8] {
        &self.document[self.start..self.end]
    }

    /// Where its text is in the document.
    pub fn span(self) -> Range<usize> {
        self.start..self.end
    }

    pub fn kind(self) -> Kind {
        match self.text().first() {
            Some(b'{') => Kind::Object,
            Some(b'[') => Kind::Array,
            Some(b'"') => Kind::String,
            Some(b't' | b'f') => Kind::Boolean,
            Some(b'-' | b'0'..=b'9') => Kind::Number,
            _ => Kind::Null,
        }
    }

    pub fn is_container(self) -> bool {
        matches!(self.kind(), Kind::Array | Kind::Object)
    }

    pub fn boolean(self) -> Option<bool> {
        (self.kind() == Kind::Boolean).then(|| self.text() == b"true")
    }

    pub fn number(self) -> Option<Number> {
        if self.kind() == Kind::Number { Number::parse(self.text()) } else { None }
    }

    /// The text between its quotes or brackets.
    pub fn inside(self) -> &'a [u8] {
        without_quotes(self.text())
    }

    /// The name of a member, as a string. For any other value, its text is empty.
    pub fn name(self) -> Value<'a> {
        let end = self.start.saturating_sub(":".len()).max(self.name_start);
        Value { start: self.name_start, end, ..self }
    }

    /// The elements of an array, or the values of an object's members. Other values have none.
    pub fn children(self) -> Children<'a> {
        Children { parent: self, at: if self.is_container() { self.start + 1 } else { self.end } }
    }

    pub async fn child_count(self, pace: &dyn Pace) -> usize {
        let (mut children, mut count) = (self.children(), 0);
        while children.next(pace).await.is_some() {
            count += 1;
        }
        count
    }

    pub async fn child(self, index: usize, pace: &dyn Pace) -> Option<Value<'a>> {
        let mut children = self.children();
        for _ in 0..index {
            children.next(pace).await?;
        }
        children.next(pace).await
    }

    /// `name` is the compact text of a string.
    pub async fn member(self, name: &[u8], pace: &dyn Pace) -> Option<Value<'a>> {
        let mut children = Some(self).filter(|it| it.kind() == Kind::Object)?.children();
        loop {
            let child = children.next(pace).await?;
            if child.name().text() == name {
                return Some(child);
            }
        }
    }

    /// Shows the UTF-8 of a string to `take`, a part at a time.
    pub async fn decode(self, take: &mut dyn FnMut(&[u8]), pace: &dyn Pace) {
        let (mut rest, mut part) = (self.inside(), Vec::new());
        while !rest.is_empty() {
            part.clear();
            unescape_some(&mut rest, SLICE_BYTES, &mut part);
            take(&part);
            spend(pace, part.len()).await;
        }
    }

    /// The length of the UTF-8 of a string.
    pub async fn decoded_bytes(self, pace: &dyn Pace) -> usize {
        let mut bytes = 0;
        self.decode(&mut |part| bytes += part.len(), pace).await;
        bytes
    }

    /// The order of two strings by their UTF-8.
    pub async fn compare_strings(self, other: Value<'_>, pace: &dyn Pace) -> Ordering {
        let mut rests = [self.inside(), other.inside()];
        let mut parts = [Vec::new(), Vec::new()];
        loop {
            // Equal beginnings have equal escapes, so both parts end at the same character.
            for (rest, part) in rests.iter_mut().zip(&mut parts) {
                part.clear();
                unescape_some(rest, COMPARED_BYTES, part);
            }
            spend(pace, VALUE_WORK + parts[0].len() + parts[1].len()).await;
            if parts[0] != parts[1] || parts[0].is_empty() {
                return parts[0].cmp(&parts[1]);
            }
        }
    }

    /// Whether both are the same, in any order of their members. 1 is not the same as 1.0.
    pub async fn is_same(self, other: Value<'_>, pace: &dyn Pace) -> bool {
        // Members in another order have the same length.
        if self.text().len() != other.text().len() || self.kind() != other.kind() {
            return false;
        }
        spend(pace, VALUE_WORK + self.text().len() / 4).await;
        if self.text() == other.text() {
            return true;
        }
        if !self.is_container() || self.depth > super::DEPTH_MAX {
            return false;
        }
        let members = Members::of(other, pace).await;
        let (mut children, mut others) = (self.children(), other.children());
        while let Some(child) = children.next(pace).await {
            let partner = match self.kind() {
                Kind::Object => members.find(child, pace).map(|number| members.values[number]),
                _ => others.next(pace).await,
            };
            let Some(partner) = partner else { return false };
            if !Box::pin(child.is_same(partner, pace)).await {
                return false;
            }
        }
        true
    }
}

/// See [`Value::children`].
pub struct Children<'a> {
    parent: Value<'a>,
    at: usize,
}

impl<'a> Children<'a> {
    pub async fn next(&mut self, pace: &dyn Pace) -> Option<Value<'a>> {
        let Value { document, end, depth, .. } = self.parent;
        let text = &document[..end.saturating_sub(1)];
        if self.at >= text.len() {
            return None;
        }
        let name_start = self.at;
        let mut scan = Scan { at: name_start, start: name_start, depth: 0, is_in_string: false };
        loop {
            let from = scan.at;
            let has_ended = scan.advance(text);
            spend(pace, VALUE_WORK + scan.at - from).await;
            if has_ended {
                self.at = scan.at + ",".len();
                let (start, end) = (scan.start, scan.at);
                return Some(Value { document, name_start, start, end, depth: depth + 1 });
            }
        }
    }
}

/// The search for the end of an element or a member.
struct Scan {
    at: usize,
    /// Where the value begins: after the colon, if there is one.
    start: usize,
    depth: usize,
    is_in_string: bool,
}

impl Scan {
    /// Goes on for a slice at most. Returns whether `at` is the end.
    fn advance(&mut self, text: &[u8]) -> bool {
        let slice = &text[..text.len().min(self.at + SLICE_BYTES)];
        while let Some(byte) = slice.get(self.at) {
            self.at += 1;
            match (self.is_in_string, byte) {
                (_, b'"') => self.is_in_string = !self.is_in_string,
                (true, b'\\') => self.at = text.len().min(self.at + 1),
                (true, _) => self.at += plain_bytes(&slice[self.at..]),
                (false, b'[' | b'{') => self.depth += 1,
                (false, b']' | b'}') => self.depth = self.depth.saturating_sub(1),
                (false, b':') if self.depth == 0 => self.start = self.at,
                (false, b',') if self.depth == 0 => {
                    self.at -= 1;
                    return true;
                }
                (false, _) => {}
            }
        }
        self.at == text.len()
    }
}

/// The members of an object, to be found by their names. Any other value has none.
#[derive(Default)]
pub(super) struct Members<'a> {
    pub values: Vec<Value<'a>>,
    names: NameIndex,
}

impl<'a> Members<'a> {
    pub async fn of(object: Value<'a>, pace: &dyn Pace) -> Self {
        let (mut members, mut children) = (Members::default(), object.children());
        while object.kind() == Kind::Object
            && let Some(child) = children.next(pace).await
        {
            pace.count_memory(VALUE_BYTES);
            members.names.insert(child.name().text(), members.values.len(), pace);
            members.values.push(child);
        }
        members
    }

    /// The number of the member that has the name of this one.
    pub fn find(&self, namesake: Value<'_>, pace: &dyn Pace) -> Option<usize> {
        self.names.find(namesake.name().text(), |number| self.values[number].name().text(), pace)
    }
}
