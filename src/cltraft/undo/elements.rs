//! Every value as a map from names to elements, as a [`PatchElement`](raftkv_kv::undo::PatchElement)
//! has them, and the difference between two values.

use raftkv_kv::Data;
use raftkv_kv::collections::{Collection, Type};
use raftkv_kv::undo::{score_of, sum_of};
use std::collections::HashMap;

pub(super) type Name = Vec<u8>;

#[derive(Debug, Clone)]
pub(super) struct Element {
    pub name: Name,
    pub value: Vec<u8>,
    /// Of a field; 0: never.
    pub expires_at: u64,
}

fn rank_name(rank: usize) -> Name {
    (rank as u64).to_be_bytes().to_vec()
}

pub(super) fn elements_of(data: &Data) -> Box<dyn Iterator<Item = Element> + '_> {
    let plain = |name: &[u8], value: &[u8]| Element {
        name: name.to_vec(),
        value: value.to_vec(),
        expires_at: 0,
    };
    let it = match data {
        Data::String(value) => return Box::new(std::iter::once(plain(b"", value))),
        Data::Collection(collection) => collection,
    };
    let (all, members) = (it.iter(0..it.len()), 0..it.cardinality());
    match it.key_type() {
        Type::Hash | Type::Set => Box::new(it.fields(members).map(move |(name, value)| Element {
            expires_at: it.field_deadline(&name).unwrap_or(0),
            ..plain(&name, value)
        })),
        Type::SortedSet => Box::new(members.map(move |rank| {
            let (name, score) = it.member_at(rank);
            plain(&name, &score.to_be_bytes())
        })),
        Type::Json => Box::new(it.document().map(|text| plain(b"", text)).into_iter()),
        Type::Stream => {
            let own = all.filter(|(key, _)| !Collection::is_derived_key(key));
            Box::new(own.map(move |(key, value)| plain(&key, &value)))
        }
        Type::List | Type::String => {
            Box::new(all.enumerate().map(move |(rank, (_, value))| plain(&rank_name(rank), &value)))
        }
    }
}

pub(super) fn value_in(data: Option<&Data>, name: &[u8]) -> Option<Vec<u8>> {
    let it = match data? {
        Data::String(value) => return Some(value.to_vec()),
        Data::Collection(collection) => collection,
    };
    match it.key_type() {
        Type::Hash | Type::Set => it.field(name).map(<[u8]>::to_vec),
        Type::SortedSet => it.score(name).map(|score| score.to_be_bytes().to_vec()),
        Type::Json => it.document().map(<[u8]>::to_vec),
        Type::Stream => it.get(name).map(|value| value.to_vec()),
        Type::List | Type::String => {
            let rank = u64::from_be_bytes(name.try_into().ok()?);
            it.at(rank as usize).map(|(_, value)| value.to_vec())
        }
    }
}

pub(super) fn element_in(data: &Data, name: &[u8]) -> Option<Element> {
    let value = value_in(Some(data), name)?;
    Some(Element { name: name.to_vec(), value, expires_at: deadline_in(Some(data), name) })
}

pub(super) fn deadline_in(data: Option<&Data>, name: &[u8]) -> u64 {
    collection_of(data).and_then(|it| it.field_deadline(name)).unwrap_or(0)
}

pub(super) fn collection_of(data: Option<&Data>) -> Option<&Collection> {
    if let Some(Data::Collection(collection)) = data { Some(collection) } else { None }
}

/// As `LLEN` and its relatives count. A string has one element.
pub(super) fn cardinality(data: &Data) -> usize {
    collection_of(Some(data)).map_or(1, Collection::cardinality)
}

/// Times are 0 for "never".
fn is_shortened(before_ms: u64, after_ms: u64) -> bool {
    after_ms != 0 && (before_ms == 0 || after_ms < before_ms)
}

/// Whether `after` lacks the element, has another value for it, or lets it expire sooner.
pub(super) fn is_lost(element: &Element, after: Option<&Data>) -> bool {
    let is_stream = after.is_some_and(|it| it.key_type() == Type::Stream);
    // The positions of a stream change with every use.
    value_in(after, &element.name).is_none_or(|value| value != element.value && !is_stream)
        || is_shortened(element.expires_at, deadline_in(after, &element.name))
}

/// The elements of a list that a later version lacks. If that version has only lost elements, putting
/// these back at their ranks gives the earlier one.
pub(super) fn lost_from_list(before: &Data, after: Option<&Data>) -> Vec<Element> {
    let values = || after.into_iter().flat_map(elements_of).map(|it| it.value);
    let mut kept = values().peekable();
    let lost = elements_of(before).filter(|it| kept.next_if_eq(&it.value).is_none()).collect();
    if kept.peek().is_none() {
        return lost;
    }
    // The places that still have their value are no loss, and neither is a value that has moved.
    let mut moved: HashMap<Vec<u8>, usize> = HashMap::new();
    let is_moved = |it: &Element, other| value_in(other, &it.name).as_ref() != Some(&it.value);
    for element in after.into_iter().flat_map(elements_of).filter(|it| is_moved(it, Some(before))) {
        *moved.entry(element.value).or_default() += 1;
    }
    let mut is_kept = |it: &Element| {
        moved.get_mut(&it.value).filter(|count| **count > 0).map(|count| *count -= 1).is_some()
    };
    elements_of(before).filter(|it| is_moved(it, after) && !is_kept(it)).collect()
}

/// One number minus another, which counts as 0 if it is missing.
pub(super) fn difference(key_type: Type, one: &[u8], other: Option<&[u8]>) -> Option<Vec<u8>> {
    let negated = match other {
        None => return Some(one.to_vec()),
        Some(score) if key_type == Type::SortedSet => (-score_of(score)).to_be_bytes().to_vec(),
        Some([b'-', digits @ ..]) => digits.to_vec(),
        Some(b"0") => b"0".to_vec(),
        Some(digits) => [b"-", digits].concat(),
    };
    sum_of(key_type, one, &negated)
}
