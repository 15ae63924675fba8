//! Watches, whatever a turn can do and whenever their clients read: each gets every change of its keys
//! once, in order, and never a part of a revision.

use super::watches::{Watch, WatchBatch, WatchPlace, WatchedKeys, Watches};
use crate::kv::{Blobs, Command, Machine, USERS_LEVEL, WriteOp};
use crate::net::ConnId;
use crate::raft::{Entry, Index, Membership, Payload};
use crate::util::protobuf::Fields;
use proptest::prelude::*;
use std::collections::BTreeMap;
use std::time::Instant;

fn apply(machine: &mut Machine, payload: Payload) {
    let index = machine.applied() + 1;
    machine.apply(&Entry { term: 1, index, payload }).expect("it can be applied");
}

fn write(machine: &mut Machine, op: WriteOp<'_>) {
    let command = Command::Write { request: None, op };
    apply(machine, Payload::Command(command.to_bytes().into()));
}

fn founded() -> Machine {
    let mut machine = Machine::default();
    let membership = Membership { level: USERS_LEVEL, ..Membership::default() };
    apply(&mut machine, Payload::Members(membership.into()));
    machine
}

fn place(number: u32) -> WatchPlace {
    (ConnId::for_test(number), 1, 0)
}

fn bytes_of(message: &[u8], wanted: u64) -> Vec<u8> {
    let mut fields = Fields::new(message).flatten().filter(|(number, _)| *number == wanted);
    fields.next().and_then(|(_, value)| value.bytes().ok()).unwrap_or_default().to_vec()
}

/// Revision and key of each event.
fn events_in(batch: &WatchBatch) -> Vec<(Index, Vec<u8>)> {
    let events = Fields::new(&batch.events).map(|field| field.expect("an event").1);
    let keys = events.map(|event| bytes_of(event.bytes().expect("a message"), 2));
    let revision = |key: &[u8]| {
        let mut fields = Fields::new(key).flatten().filter(|(number, _)| *number == 3);
        fields.next().and_then(|(_, value)| value.number().ok()).expect("a revision")
    };
    keys.map(|key| (revision(&key), bytes_of(&key, 1))).collect()
}

/// One turn with so much work. `reads`: whether the client of each watch reads.
fn turn(
    watches: &mut Watches,
    machine: &Machine,
    mut work: usize,
    reads: impl Fn(u32) -> bool,
    told: &mut BTreeMap<WatchPlace, Vec<(Index, Vec<u8>)>>,
) {
    let store = machine.store();
    let mut tell = |place, batch: &WatchBatch| {
        let events = events_in(batch);
        assert!(events.iter().all(|(revision, _)| *revision <= batch.revision), "ahead of itself");
        told.entry(place).or_default().extend(events);
    };
    for (places, batch) in watches.batches(store, &mut work) {
        for place in places {
            tell(place, &batch);
            if !reads(place.0.slot() as u32) {
                watches.fall_behind(place, batch.revision + 1);
            }
        }
    }
    for place in watches.in_turn() {
        if !reads(place.0.slot() as u32) {
            watches.behind.remove(&place);
            watches.full.insert(place);
        } else if work > 0 {
            let batch = watches.catch_up(place, store, &mut work).expect("nothing is forgotten");
            tell(place, &batch);
        }
    }
}

proptest! {
    #[test]
    fn each_watch_gets_every_change_once_and_in_order(
        steps in prop::collection::vec((0..4_u8, 0..4_u8, 0..2000_usize, any::<u8>()), 1..60),
    ) {
        let (mut machine, mut watches) = (founded(), Watches::default());
        let (mut told, mut begun) = (BTreeMap::new(), Vec::new());
        let mut changed: Vec<(Index, Vec<u8>)> = Vec::new();
        for (number, (kind, key, work, readers)) in (0_u32..).zip(steps) {
            let (one, other) = ([b'a' + key], [b'a' + (key + 1) % 4]);
            let index = machine.applied() + 1;
            if kind < 2 {
                write(&mut machine, WriteOp::Put { key: &one, value: b"v" });
                changed.push((index, one.to_vec()));
            } else {
                let pairs = Blobs::to_bytes([&one[..], b"v", &other, b"w"]);
                let pairs = Blobs::new(&pairs).expect("two pairs");
                write(&mut machine, WriteOp::PutMany { pairs });
                changed.extend([(index, one.to_vec()), (index, other.to_vec())]);
            }
            if number % 5 == 0 {
                let keys = if kind % 2 == 0 { WatchedKeys::new(&one, b"") } else {
                    WatchedKeys::new(&one, b"\0")
                };
                // From the past, from now on, or from the future.
                let next = (index + 2).saturating_sub(u64::from(readers % 8)).max(2);
                begun.push((place(number), keys.clone(), next));
                let watch = Watch::waking(keys, next, Instant::now());
                watches.insert(place(number), watch, machine.store());
            }
            let reads = |slot: u32| readers & (1 << (slot % 8)) != 0;
            (0..=number).filter(|slot| reads(*slot)).for_each(|slot| watches.has_room(place(slot).0));
            turn(&mut watches, &machine, work, reads, &mut told);
        }
        // Everybody reads, and there is time.
        (0..60).for_each(|slot| watches.has_room(place(slot).0));
        while watches.has_work() {
            turn(&mut watches, &machine, 1 << 20, |_| true, &mut told);
        }
        for (place, keys, next) in begun {
            let wanted = changed.iter().filter(|(index, key)| *index >= next && keys.contain(key));
            let wanted: Vec<_> = wanted.cloned().collect();
            prop_assert_eq!(told.remove(&place).unwrap_or_default(), wanted, "from {}", next);
        }
    }
}
