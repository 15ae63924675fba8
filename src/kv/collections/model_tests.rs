//! Compares collections with a vector of pairs, in both forms and across the changes between them.

use super::block_tree::BlockRemains;
use super::fields::hashed_key;
use super::{Collection, EntryId, Layout, Pair, ordered};
use crate::FreeBudget;
use crate::store::evacuation::Evacuation;
use fastrand::Rng;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

type OwnedPair = (Vec<u8>, Vec<u8>);

fn owned((key, value): Pair<'_>) -> OwnedPair {
    (key.to_vec(), value.to_vec())
}

fn number(rng: &mut Rng) -> u64 {
    rng.u64(..) >> rng.u32(..64)
}

fn word(rng: &mut Rng) -> Vec<u8> {
    let odd = ["", "0", "00", "01", "-0", "-1", "+1", "1 ", "\r\n", "18446744073709551616"];
    match rng.u8(..100) {
        0 => vec![rng.u8(..); rng.usize(..5000)],
        1..15 => vec![rng.u8(..); rng.usize(..420)],
        15..30 => odd[rng.usize(..odd.len())].into(),
        30..45 => format!("field{}", rng.u8(..90)).into(),
        _ => number(rng).to_string().into(),
    }
}

fn entry_of(words: &[Vec<u8>]) -> Vec<u8> {
    let mut entry = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        entry.extend([format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
    }
    entry
}

/// An element of this layout, which is sometimes damaged as a restore could bring it.
fn element(rng: &mut Rng, layout: Layout) -> OwnedPair {
    let score = [number(rng) as f64, rng.f64(), -3.0, f64::INFINITY, f64::NAN][rng.usize(..5)];
    let score = if rng.u8(..) == 0 { u64::MAX >> 1 } else { ordered(score) }.to_be_bytes();
    let (mut key, mut value) = match layout {
        Layout::List | Layout::Json => (vec![], word(rng)),
        Layout::SmallHash => (word(rng), word(rng)),
        Layout::SmallSet => (word(rng), vec![]),
        Layout::Hash => (hashed_key(0, &word(rng)), word(rng)),
        Layout::Set => (hashed_key(0, &word(rng)), vec![]),
        Layout::SortedSet if rng.bool() => (hashed_key(1, &word(rng)), score.to_vec()),
        Layout::SortedSet => ([&[0][..], &score, &word(rng)].concat(), vec![]),
        Layout::Stream => (
            [&[5][..], &number(rng).to_be_bytes(), &number(rng).to_be_bytes()].concat(),
            entry_of(&Vec::from_iter((0..rng.u8(..7)).map(|_| word(rng)))),
        ),
    };
    let part = if rng.bool() { &mut key } else { &mut value };
    let at = rng.usize(..=part.len());
    match rng.u8(..12) {
        0 => part.truncate(at),
        1 => part.insert(at, b'0'),
        2 if at < part.len() => part[at] ^= 1 << rng.u8(..8),
        _ => {}
    }
    (key, value)
}

/// The formulas are written out, because they are part of the log's format.
fn assert_same(collection: &Collection, model: &[OwnedPair]) {
    assert!(collection.iter(0..usize::MAX).map(owned).eq(model.iter().cloned()));
    assert!(
        collection.iter(1..usize::MAX).rev().map(owned).eq(model.iter().skip(1).rev().cloned())
    );
    let hashes = model.iter().map(|(key, value)| xxh3_64_with_seed(value, xxh3_64(key)));
    assert_eq!(collection.digest(), hashes.clone().fold(0, u64::wrapping_add));
    let term = |sum: u64, hash| sum.wrapping_mul(0x9e37_79b9_7f4a_7c15).wrapping_add(hash);
    let is_list = collection.layout() == Layout::List;
    assert_eq!(collection.order_hash(), if is_list { hashes.rfold(0, term) } else { 0 });
    let lengths = model.iter().map(|(key, value)| key.len() + value.len());
    let tree = lengths.clone().fold(96, |sum, len| sum + if len <= 37 { 48 } else { 80 + len });
    let flat = lengths.fold(10, |sum, len| sum + 2 + len);
    let are_short = model.iter().all(|(key, value)| key.len().max(value.len()) <= 255);
    let loaded = if are_short && model.len() <= 128 && flat <= 1024 { flat } else { tree };
    assert_eq!((collection.tree_bytes(), collection.loaded_bytes()), (tree, loaded));
}

fn change(rng: &mut Rng, collection: &mut Collection, model: &mut Vec<OwnedPair>, grows: bool) {
    let (key, value) = element(rng, collection.layout());
    let rank = [0, model.len(), rng.usize(..=model.len())][rng.usize(..3)];
    assert_eq!(collection.at(rank).map(owned).as_ref(), model.get(rank));
    let is_sorted =
        !matches!(collection.layout(), Layout::List | Layout::Json) && !collection.is_small();
    if !model.is_empty() && rng.u8(..4) < if grows { 1 } else { 3 } {
        let rank = rank.min(model.len() - 1);
        if rng.u8(..4) == 0 {
            collection.replace_at(rank, &model[rank].0, &value);
            model[rank].1 = value;
        } else if is_sorted {
            assert!(collection.delete(&model.remove(rank).0));
        } else {
            collection.remove_at(rank);
            model.remove(rank);
        }
    } else if is_sorted {
        let found = model.binary_search_by(|(other, _)| other.cmp(&key));
        assert_eq!(collection.put(&key, &value), found.is_err());
        assert_eq!(collection.get(&key).as_deref(), Some(&value[..]));
        match found {
            Ok(rank) => model[rank].1 = value,
            Err(rank) => model.insert(rank, (key, value)),
        }
    } else {
        collection.insert_at(rank, &key, &value);
        model.insert(rank, (key.clone(), value));
        let first = model.iter().take(128).position(|(other, _)| *other == key);
        assert_eq!(collection.find(&key, 128).map(|(rank, _)| rank), first);
    }
}

fn move_in_memory(rng: &mut Rng, collection: &mut Collection) {
    if let Some(bytes) = collection.packed() {
        assert!(bytes.len() <= 3584);
        let summary = (collection.layout(), collection.digest(), collection.order_hash());
        assert_eq!(Collection::summary_of_packed(bytes), summary);
        *collection = Collection::from_packed(bytes);
    }
    let from = if rng.bool() { 0 } else { rng.usize(..collection.len() + 2) };
    let mut evacuation = Evacuation::default();
    evacuation.rounds = rng.usize(..100);
    evacuation.budget_bytes = rng.usize(..50_000);
    let next = collection.evacuate(from, &mut evacuation);
    assert!(next.is_none_or(|next| from < next && next < collection.len()));
}

#[test]
fn every_layout_keeps_any_bytes_while_it_grows_shrinks_and_moves_and_clones_stay_as_they_were() {
    for layout in (0..).map_while(Layout::from_byte) {
        let mut rng = Rng::with_seed(layout as u64);
        let (mut collection, mut model, mut clones) = (Collection::new(layout), vec![], vec![]);
        for target in [[3000, 0]].into_iter().chain([[50, 0]; 30]).flatten() {
            while model.len() != target {
                change(&mut rng, &mut collection, &mut model, target > 0);
                if rng.usize(..=model.len() / 4) == 0 {
                    clones.push((collection.clone(), model.clone()));
                }
                if rng.u8(..8) == 0 {
                    move_in_memory(&mut rng, &mut collection);
                }
            }
            assert!(target > 0 || !collection.is_tree());
        }
        assert!(clones.iter().map(|(clone, _)| clone.check()).max() >= Some(3), "{layout:?}");
        for (clone, model) in &clones {
            assert_same(clone, model);
        }
    }
}

fn list_of(len: usize, value_len: impl Fn(usize) -> usize) -> Collection {
    let mut list = Collection::new(Layout::List);
    for rank in 0..len {
        list.push(&[], &vec![b'v'; value_len(rank)]);
    }
    list
}

#[test]
fn evacuations_move_every_unshared_element_and_no_shared_one() {
    let places = |it: &Collection| Vec::from_iter(it.iter(0..it.len()).map(|it| it.1.as_ptr()));
    let mut list = list_of(2000, |rank| rank % 7 * 90);
    let (before, clone) = (places(&list), list.clone());
    let mut evacuation = Evacuation::default();
    assert_eq!(list.evacuate(0, &mut evacuation), None);
    assert_eq!(places(&list), before);
    drop(clone);
    // No round ends, so that no old address is used again.
    for round in 0..crate::STRIPES {
        evacuation.rounds = round;
        let (mut next, mut steps) = (Some(0), 0);
        while let Some(rank) = next {
            evacuation.budget_bytes = 10_000;
            next = list.evacuate(rank, &mut evacuation);
            steps += 1;
        }
        assert!(list.heap_bytes() / steps < 30_000, "{steps}");
    }
    assert!(places(&list).iter().zip(&before).all(|(now, before)| now != before));
}

#[test]
fn a_tree_gives_memory_back_as_elements_leave_and_is_packed_in_the_end() {
    let mut list = list_of(20_000, |_| 20);
    while list.len() > 50 {
        for rank in (0..list.len()).step_by(3).rev() {
            list.remove_at(rank);
        }
        let fresh = list_of(list.len(), |_| 20).heap_bytes();
        assert!(list.heap_bytes() <= fresh * 4 / 3 + 700, "{} {fresh}", list.heap_bytes());
    }
    assert!(!list.is_tree());
}

#[test]
fn a_change_copies_one_path_and_only_that_is_freed_with_the_old_version() {
    let mut list = list_of(20_000, |_| 20);
    let (old, mut remains) = (list.clone(), BlockRemains::default());
    list.remove_at(10_000);
    remains.add(old);
    let freed = (0..).take_while(|_| remains.free_node(&mut FreeBudget::of(1, 1))).count();
    assert_eq!(freed, list.check());
}

#[test]
fn integers_and_the_entries_of_streams_take_less_than_their_text() {
    let bytes_each = |layout, count: u64, add: fn(&mut Collection, u64, &[u8])| {
        let mut collection = Collection::new(layout);
        for number in 0..count {
            add(&mut collection, number, (5_000_000 + number).to_string().as_bytes());
        }
        collection.heap_bytes() as u64 / count
    };
    for count in [20, 300] {
        assert_eq!(bytes_each(Layout::SmallSet, count, |set, _, id| _ = set.set_field(id, b"")), 5);
    }
    assert_eq!(bytes_each(Layout::List, 20_000, |list, _, id| list.push(b"", id)), 6);
    assert_eq!(bytes_each(Layout::SortedSet, 50, |set, _, id| set.set_score(id, 1.79e9)), 18);
    let of_entry = bytes_each(Layout::Stream, 5000, |stream, number, id| {
        let words = [b"event", &b"completed"[..], b"jobId", id, b"prev", b"active"].map(Vec::from);
        stream.add_entry(EntryId::new(1_790_000_000_000 + number, 1), &entry_of(&words));
    });
    assert!(of_entry <= 43, "{of_entry}");
}

#[test]
fn leaves_of_tiny_elements_split_and_merge_by_their_number() {
    let (mut list, mut model, mut rng) = (Collection::new(Layout::List), vec![], Rng::with_seed(1));
    for step in 0..9000 {
        if step < 5000 {
            let value = vec![rng.u8(..); if rng.u8(..40) == 0 { 380 } else { 1 }];
            let rank = rng.usize(..=model.len());
            list.insert_at(rank, &[], &value);
            model.insert(rank, (vec![], value));
        } else {
            let rank = rng.usize(..model.len());
            list.remove_at(rank);
            model.remove(rank);
        }
        list.check();
    }
    assert_same(&list, &model);
}
