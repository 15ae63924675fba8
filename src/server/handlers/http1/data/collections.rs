//! The elements of lists, hashes, sets, sorted sets and streams, as lines of text.

use super::keys::PAGE_VALUE_BYTES_MAX;
use super::{PAGE_ROWS_MAX, PREVIEW_BYTES, Refusal, Viewer, text};
use raftkv_kv::collections::{Bytes, Collection, EntryId, Slot, Type};
use raftkv_kv::redis::Db;
use raftkv_protocol::acl::Denial;
use raftkv_util::base64;
use raftkv_util::json::Object;

/// How much of one element is shown: of a member, a value, or all fields of a stream's entry.
const PAGE_ELEMENT_BYTES_MAX: usize = 256;
/// How many elements a key shows in a list.
const PREVIEW_ELEMENTS: usize = 4;

pub(super) fn shortened(bytes: &[u8]) -> String {
    let shown = text::beginning(bytes, PAGE_ELEMENT_BYTES_MAX);
    text::line(shown) + if shown.len() < bytes.len() { "…" } else { "" }
}

/// The fields and values of a stream's entry, which are stored as an array of RESP.
fn entry_words(mut resp: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        loop {
            let (head, rest) = resp.split_at(resp.iter().position(|byte| *byte == b'\n')? + 1);
            resp = rest;
            let Some(length) = head.strip_prefix(b"$") else { continue };
            let word = rest.get(..str::from_utf8(length).ok()?.trim().parse().ok()?)?;
            resp = rest.get(word.len() + 2..).unwrap_or_default();
            return Some(word);
        }
    })
}

/// An entry as `field=value`, with `between` before each further field.
fn entry_pieces<'a>(resp: &'a [u8], between: &'a [u8]) -> impl Iterator<Item = &'a [u8]> {
    let separators = [between, b"="].into_iter().cycle();
    separators.zip(entry_words(resp)).flat_map(<[_; 2]>::from).skip(1)
}

/// Of the pieces one after the other, `length` bytes from `offset` on, and one more if there is one.
fn window<'a>(pieces: impl Iterator<Item = &'a [u8]>, mut offset: usize, length: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    for piece in pieces {
        let rest = piece.get(offset..).unwrap_or_default();
        offset = offset.saturating_sub(piece.len());
        bytes.extend_from_slice(&rest[..rest.len().min(length + 1 - bytes.len())]);
        if bytes.len() > length {
            break;
        }
    }
    bytes
}

fn entry_at(stream: &Collection, rank: usize) -> (EntryId, Bytes<'_>) {
    let (id, fields) = stream.at(stream.entry_ranks().start + rank).unwrap_or_default();
    (EntryId::of_key(&id), fields)
}

/// The element at this rank, which is below the cardinality.
fn element(collection: &Collection, rank: usize) -> String {
    match collection.key_type() {
        Type::List | Type::String | Type::Json => {
            shortened(&collection.at(rank).unwrap_or_default().1)
        }
        Type::Set => shortened(&collection.field_at(rank).0),
        Type::Hash => {
            let (field, value) = collection.field_at(rank);
            format!("{}: {}", shortened(&field), shortened(value))
        }
        Type::SortedSet => {
            let (member, score) = collection.member_at(rank);
            format!("{}: {score}", shortened(&member))
        }
        Type::Stream => {
            let (id, fields) = entry_at(collection, rank);
            let shown = window(entry_pieces(&fields, b", "), 0, PAGE_ELEMENT_BYTES_MAX);
            format!("{id}: {}", shortened(&shown))
        }
    }
}

/// A part of the same element, which is not cut. See [`window`].
fn element_part(collection: &Collection, rank: usize, offset: usize) -> Vec<u8> {
    let part = |pieces: &[&[u8]]| window(pieces.iter().copied(), offset, PAGE_VALUE_BYTES_MAX);
    match collection.key_type() {
        Type::List | Type::String | Type::Json => {
            part(&[&collection.at(rank).unwrap_or_default().1])
        }
        Type::Set => part(&[&collection.field_at(rank).0]),
        Type::Hash => {
            let (field, value) = collection.field_at(rank);
            part(&[&field, b": ", value])
        }
        Type::SortedSet => {
            let (member, score) = collection.member_at(rank);
            part(&[&member, format!(": {score}").as_bytes()])
        }
        Type::Stream => {
            let (id, fields) = entry_at(collection, rank);
            let id = format!("{id}:\n");
            let pieces = std::iter::once(id.as_bytes()).chain(entry_pieces(&fields, b"\n"));
            window(pieces, offset, PAGE_VALUE_BYTES_MAX)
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
            Type::Json => &[b"json.get", key],
        };
        self.check_command(self.db, words)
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
    pub(super) fn elements(&mut self, db: Db, slot: &Slot, offset: usize) -> Object {
        let count = slot.collection.cardinality();
        let offset = offset.min(count);
        let end = count.min(offset + PAGE_ROWS_MAX);
        let lines: Vec<_> = (offset..end).map(|rank| element(&slot.collection, rank)).collect();
        lines.iter().for_each(|line| self.look_at(line.as_bytes()));
        let mut object = self.describe_collection(slot).with("offset", offset);
        if slot.collection.key_type() == Type::Stream {
            object = self.with_groups(object, db, &slot.key, &slot.collection);
        }
        object.with("text", &lines.join("\n")).with("next", (end < count).then_some(end))
    }

    /// The answer of `/value.json` for one element: its text from byte `offset` on.
    pub(super) fn whole_element(
        &mut self,
        slot: &Slot,
        rank: u64,
        offset: usize,
    ) -> Result<Object, Refusal> {
        let rank = usize::try_from(rank).ok().filter(|rank| *rank < slot.collection.cardinality());
        let rank = rank.ok_or(Refusal::NoSuchElement)?;
        let bytes = element_part(&slot.collection, rank, offset);
        let part = text::beginning(&bytes, PAGE_VALUE_BYTES_MAX);
        self.look_at(part);
        let next = (part.len() < bytes.len()).then(|| offset + part.len());
        let object = self.describe_collection(slot).with("element", rank).with("offset", offset);
        Ok(object.with("text", &text::lines(part)).with("next", next))
    }

    fn describe_collection(&self, Slot { key, collection, expires_at, .. }: &Slot) -> Object {
        let object = Object::default()
            .with("key", &text::line(key))
            .with("id", &base64::encode(key))
            .with("type", collection.key_type().name())
            .with("bytes", collection.heap_bytes())
            .with("elements", collection.cardinality());
        match self.may_read_expiry(key) {
            true => object.with("expires_at_ms", Some(*expires_at).filter(|at| *at > 0)),
            false => object,
        }
    }
}
