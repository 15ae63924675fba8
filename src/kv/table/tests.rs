//! A table against a plain map.

use super::*;
use crate::FreeBudget;
use crate::collections::{Collection, Layout};

type Model = BTreeMap<Vec<u8>, Item>;

fn key_of(number: u32) -> Vec<u8> {
    let prefix = [0, 3, 12, 300][number as usize % 4];
    [vec![b'k'; prefix], number.wrapping_mul(2_654_435_761).to_string().into_bytes()].concat()
}

fn random_meta(rng: &mut fastrand::Rng, at: u64) -> Meta {
    let stays =
        [Stay::FOREVER, Stay::until(rng.u64(1..50)), Stay::with_lease(7), Stay::with_lease(!7)];
    // An import writes old revisions.
    let modified = if rng.u8(..10) == 0 { 1 } else { at };
    let version = [1, 2, 1 << 40][rng.usize(..3)];
    Meta { version, ..Meta::new(modified, stays[rng.usize(..4)]) }
}

fn assert_records<'a>(records: impl Iterator<Item = KeyRecord<'a>>, model: &Model) {
    assert!(records.map(|it| (it.key.to_vec(), it.item())).eq(model.clone()));
}

fn assert_same(table: &Table, model: &Model) {
    assert_records(table.range(ALL_KEYS), model);
    assert!(table.range(ALL_KEYS).rev().map(|it| it.key).eq(model.keys().rev()));
    let mut fresh = Table::default();
    for (rank, (key, item)) in model.iter().enumerate() {
        assert_eq!(table.search(key), Ok(rank));
        fresh.put_string(key, &item.value, item.meta());
    }
    assert_eq!(
        (table.len(), table.totals, &table.leased),
        (model.len(), fresh.totals, &fresh.leased)
    );
    let hashes: BTreeSet<_> = model.keys().map(|key| (scan_hash(key), &key[..])).collect();
    for from in [0, 0x9000_0001] {
        assert!(
            table.by_hash(from).map(|it| it.0).eq(hashes.range((from, &[][..])..).map(|it| it.0))
        );
    }
    let due: BTreeSet<_> = model.iter().map(|(key, item)| (item.expires_at(), &key[..])).collect();
    assert!(
        table.by_due_time(0).map(|it| it.key).eq(due.iter().filter(|it| it.0 > 0).map(|it| it.1))
    );
}

fn evacuate_round(table: &mut Table, evacuation: &mut Evacuation) {
    let mut next = Some(TablePart::default());
    while let Some(part) = next {
        evacuation.budget_bytes = 10_000;
        next = table.evacuate(part, evacuation);
    }
    evacuation.end_round();
}

#[test]
fn a_table_is_a_map_with_pins_rollbacks_and_evacuations_while_it_grows_and_shrinks() {
    let (mut table, mut model, mut rng) =
        (Table::default(), Model::new(), fastrand::Rng::with_seed(1));
    let (mut garbage, mut evacuation) = (Garbage::default(), Evacuation::default());
    let mut pins: Vec<(Pin, Model)> = Vec::new();
    for round in 1..=120 {
        let undone = (round % 5 == 0).then(|| model.clone());
        table.begin();
        for _ in 0..1500 {
            let key = key_of(rng.u32(..12_000));
            assert_eq!(table.get(&key).map(|it| it.item()).as_ref(), model.get(&key));
            if rng.u8(..100) < [90, 0, 0, 50][round as usize / 31] {
                let longest = [10, 10, 300, 5000][rng.usize(..4)];
                let (value, meta) =
                    (vec![rng.u8(..); rng.usize(..longest)], random_meta(&mut rng, round));
                table.put_string(&key, &value, meta);
                model.insert(key.clone(), Item::with_meta(&key, value.into(), meta));
            } else {
                table.remove(&key);
                model.remove(&key);
            }
        }
        if let Some(before) = undone {
            while table.undo_next(&mut garbage).is_some() {}
            model = before;
        }
        table.commit(&mut garbage);
        table.free_some(&mut FreeBudget::of(2000, usize::MAX), &mut garbage);
        evacuate_round(&mut table, &mut evacuation);
        assert_same(&table, &model);
        for (pin, seen) in &mut pins {
            assert_records(table.pinned(pin).filter_map(|(_, record)| record), seen);
            for (key, _) in std::iter::from_fn(|| seen.pop_first()).take(500) {
                pin.advance_past(&key);
            }
        }
        pins.retain(|_| rng.u8(..4) > 0);
        if let Some(kind) = [PinKind::Revocable, PinKind::Firm(round)].get(rng.usize(..5)) {
            pins.push((table.pin(ALL_KEYS, *kind), model.clone()));
        }
    }
    pins.clear();
    assert!(table.dismantle(&mut FreeBudget::of(usize::MAX, usize::MAX), &mut garbage));
    assert_eq!((table.len(), table.journal_bytes()), (0, 0));
}

#[test]
fn the_memory_of_records_follows_their_size_when_they_shrink_and_leave() {
    let mut table = Table::default();
    for (value_bytes, kept_part) in [(1000, 1), (800, 1), (3000, 10), (8, 1)] {
        for number in 0..20_000_u32 {
            let key = number.wrapping_mul(2_654_435_761).to_be_bytes();
            if number % kept_part == 0 {
                table.put_string(&key, &vec![1; value_bytes], Meta::new(1, Stay::FOREVER));
            } else {
                table.remove(&key);
            }
        }
        assert!(
            table.segments.resident_bytes() <= table.totals.stored_bytes * 17 / 16,
            "{value_bytes}"
        );
    }
}

#[test]
fn keys_with_one_hash_are_all_found_after_they_have_moved() {
    let (mut table, hash) = (Table::default(), 7);
    for key in (0..1000).map(key_of) {
        let lookup = Lookup { key_hash: u64::from(hash) << 32, place: None };
        KeyRecord::of_short(&key, b"", Meta::new(1, Stay::FOREVER), |it| table.put_at(lookup, &it));
    }
    let first = table.hashes.places(hash).next().unwrap();
    table.hashes.replace(hash, first, Place::MAX);
    assert_eq!(table.hashes.places(hash).last(), Some(Place::MAX));
    table.hashes.replace(hash, Place::MAX, first);
    for (number, key) in (0..1100).map(key_of).enumerate() {
        let found = table.place_of(&key, hash).map(|place| table.segments.key(place));
        assert_eq!(found, (number < 1000).then_some(&key[..]));
    }
}

#[test]
fn a_collection_is_due_with_its_first_field_whether_it_is_packed_or_not() {
    for fields in [1, 2000] {
        let (mut table, mut collection) = (Table::default(), Collection::new(Layout::SmallHash));
        for field in (0..fields).map(key_of) {
            collection.set_field(&field, b"v");
        }
        collection.expire_field(&key_of(0), 5);
        let slot = Slot { key: b"k"[..].into(), collection, modified: 3, expires_at: 9 };
        let (digests, shown) = (slot.digests(), format!("{slot:?}"));
        table.put_slot(slot);
        let mut evacuation = Evacuation::default();
        for _ in 0..crate::store::evacuation::STRIPES {
            evacuate_round(&mut table, &mut evacuation);
        }
        assert_eq!((table.next_due_at(), table.totals.digests), (Some(5), digests));
        assert_eq!(format!("{:?}", table.get(b"k").unwrap().slot()), shown);
        table.remove(b"k");
        assert_eq!(table.totals, Totals::default());
    }
}

/// A record that is added and then fills the old one's gap ends in the same place. Only the slot that
/// it has taken meanwhile tells it from one that is written in place.
#[test]
fn a_value_of_the_same_length_is_written_in_place_and_a_pin_keeps_the_old_one() {
    let mut table = Table::default();
    let layout = |table: &Table| (table.look_up(b"a").place, table.segments.resident_bytes());
    table.put_string(b"a", b"one", Meta::new(1, Stay::FOREVER));
    let before = layout(&table);
    table.put_string(b"a", b"two", Meta::new(2, Stay::FOREVER));
    assert_eq!(layout(&table), before);
    let pin = table.pin(ALL_KEYS, PinKind::Firm(2));
    table.put_string(b"a", b"six", Meta::new(3, Stay::FOREVER));
    assert_eq!(layout(&table), before);
    let pinned = table.pinned(&pin).next().and_then(|(_, record)| record).unwrap().value();
    assert_eq!((&*pinned, &*table.get(b"a").unwrap().value()), (&b"two"[..], &b"six"[..]));
}

#[test]
fn an_evacuation_moves_the_old_values_that_a_snapshot_keeps() {
    let (mut table, mut evacuation) = (Table::default(), Evacuation::default());
    table.put_string(b"k", &[1; 20_000], Meta::new(1, Stay::FOREVER));
    let pin = table.pin(ALL_KEYS, PinKind::Firm(1));
    table.put_string(b"k", b"new", Meta::new(2, Stay::FOREVER));
    let addresses = (0..=crate::store::evacuation::STRIPES).map(|_| {
        let old = table.pinned(&pin).next().and_then(|(_, record)| record).unwrap().item().value;
        assert_eq!(*old, [1; 20_000]);
        let address = old.as_ptr();
        drop(old);
        evacuate_round(&mut table, &mut evacuation);
        address
    });
    assert!(addresses.collect::<BTreeSet<_>>().len() > 1);
}

#[test]
fn classes_that_have_nearly_emptied_keep_little_memory() {
    let mut table = Table::default();
    for number in 0..4000_u32 {
        table.put_string(
            &number.to_be_bytes(),
            &vec![1; number as usize],
            Meta::new(1, Stay::FOREVER),
        );
    }
    for number in (0..4000_u32).filter(|number| number % 100 > 0) {
        table.remove(&number.to_be_bytes());
    }
    assert!(table.segments.resident_bytes() < 3 * table.totals.stored_bytes);
}

#[test]
fn a_table_is_complete_after_each_loaded_piece() {
    let mut rng = fastrand::Rng::with_seed(1);
    let keys: BTreeSet<_> = (0..9000).map(key_of).collect();
    let (mut table, mut model, mut keys) = (Table::default(), Model::new(), keys.into_iter());
    for count in [0, 1, 32, 33, 5000, 3934] {
        let mut loader = TableLoader::new(&mut table);
        assert!(model.last_key_value().is_none_or(|(last, _)| !loader.may_push(last)));
        for key in keys.by_ref().take(count) {
            let value = vec![7; if rng.u8(..100) == 0 { BUFFER_BYTES_MIN } else { 2000 }];
            let meta = random_meta(&mut rng, 2);
            assert!(loader.may_push(&key));
            loader.push_string(&key, &value, meta);
            model.insert(key.clone(), Item::with_meta(&key, value[..].into(), meta));
        }
        drop(loader);
        assert_same(&table, &model);
    }
    model.keys().for_each(|key| drop(table.remove(key)));
    assert_same(&table, &Model::new());
}
