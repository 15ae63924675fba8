//! The elements of lists, hashes, sets, sorted sets and streams, as lines of text.

use super::{PAGE_ROWS_MAX, PREVIEW_BYTES, Viewer, text};
use crate::json::Object;
use crate::kv::collections::{Collection, EntryId, Slot, Type};
use crate::protocol::acl::{self, Denial};
use crate::protocol::redis::Call;
use crate::util::base64;

/// How much of one element is shown: of a member, a value, or all fields of a stream's entry.
const PAGE_ELEMENT_BYTES_MAX: usize = 256;
/// How many elements a key shows in a list.
const PREVIEW_ELEMENTS: usize = 4;

fn shortened(bytes: &[u8]) -> String {
    let shown = text::beginning(bytes, PAGE_ELEMENT_BYTES_MAX);
    text::line(shown) + if shown.len() < bytes.len() { "…" } else { "" }
}

/// The fields and values of a stream's entry, which are stored as an array of RESP, with spaces between.
fn entry_words(mut resp: &[u8]) -> Vec<u8> {
    let mut words = Vec::new();
    while words.len() <= PAGE_ELEMENT_BYTES_MAX
        && let Some(end) = resp.iter().position(|byte| *byte == b'\n')
    {
        let (head, rest) = resp.split_at(end + 1);
        resp = rest;
        let Some(length) = head.strip_prefix(b"$") else { continue };
        let length = str::from_utf8(length).ok().and_then(|it| it.trim().parse::<usize>().ok());
        let Some(word) = length.and_then(|length| rest.get(..length)) else { break };
        words.extend(word.iter().take(PAGE_ELEMENT_BYTES_MAX + 1));
        words.push(b' ');
        resp = rest.get(word.len() + 2..).unwrap_or_default();
    }
    words.pop();
    words
}

/// The element at this rank, which is below the cardinality.
fn element(collection: &Collection, rank: usize) -> String {
    match collection.key_type() {
        Type::List | Type::String => shortened(collection.at(rank).unwrap_or_default().1),
        Type::Set => shortened(collection.field_at(rank).0),
        Type::Hash => {
            let (field, value) = collection.field_at(rank);
            format!("{}: {}", shortened(field), shortened(value))
        }
        Type::SortedSet => {
            let (member, score) = collection.member_at(rank);
            format!("{}: {score}", shortened(member))
        }
        Type::Stream => {
            let rank = collection.entry_ranks().start + rank;
            let (id, fields) = collection.at(rank).unwrap_or_default();
            format!("{}: {}", EntryId::of_key(id), shortened(&entry_words(fields)))
        }
    }
}

impl Viewer<'_> {
    /// Checks the command that returns all elements over RESP.
    pub(super) fn check_elements(&self, key: &[u8], key_type: Type) -> Result<(), Denial> {
        let words: &[&[u8]] = match key_type {
            Type::String => &[b"get", key],
            Type::List => &[b"lrange", key, b"0", b"-1"],
            Type::Hash => &[b"hgetall", key],
            Type::Set => &[b"smembers", key],
            Type::SortedSet => &[b"zrange", key, b"0", b"-1"],
            Type::Stream => &[b"xrange", key, b"-", b"+"],
        };
        let call = Call::new(words).expect("these commands exist");
        acl::check_sets(self.user, |rules| acl::admit_call(rules, &call))
    }

    /// A row of `/keys.json`.
    pub(super) fn collection_row(&self, slot: &Slot) -> Object {
        let count = slot.collection.cardinality();
        let first = (0..count.min(PREVIEW_ELEMENTS)).map(|rank| element(&slot.collection, rank));
        let all = first.collect::<Vec<_>>().join(", ");
        let preview: String = all.chars().take(PREVIEW_BYTES).collect();
        let is_cut = count > PREVIEW_ELEMENTS || preview.len() < all.len();
        self.describe_collection(slot).with("preview", &preview).with("is_cut", is_cut)
    }

    /// The answer of `/value.json`: a line for each element from this rank on.
    pub(super) fn elements(&mut self, slot: &Slot, offset: usize) -> Object {
        let count = slot.collection.cardinality();
        let offset = offset.min(count);
        let end = count.min(offset + PAGE_ROWS_MAX);
        let lines: Vec<_> = (offset..end).map(|rank| element(&slot.collection, rank)).collect();
        lines.iter().for_each(|line| self.look_at(line.as_bytes()));
        let object = self.describe_collection(slot).with("offset", offset);
        object.with("text", &lines.join("\n")).with("next", (end < count).then_some(end))
    }

    fn describe_collection(&self, Slot { key, collection, expires_at, .. }: &Slot) -> Object {
        let object = Object::default()
            .with("key", &text::line(key))
            .with("id", &base64::encode(key))
            .with("type", collection.key_type().name())
            .with("bytes", collection.memory_bytes())
            .with("elements", collection.cardinality());
        match self.may_read_expiry(key) {
            true => object.with("expires_at_ms", Some(*expires_at).filter(|at| *at > 0)),
            false => object,
        }
    }
}
