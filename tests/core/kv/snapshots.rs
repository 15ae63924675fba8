//! Snapshots: the state at one moment, taken piece by piece while the state changes.

use super::machine::{log_of, step};
use super::*;
use raftkv_kv::{FreeBudget, LeaseChange, Loader, UsersChange};
use raftkv_raft::{INDEX_MAX, Membership};
use std::rc::Rc;

/// Takes the whole snapshot in pieces of this size.
pub(super) fn take(machine: &mut Machine, piece_bytes: usize) -> Vec<u8> {
    let mut bytes = Vec::new();
    loop {
        let (piece, is_last) = machine.snapshot_piece(piece_bytes);
        bytes.extend(piece);
        if is_last {
            return bytes;
        }
    }
}

pub(super) fn load(
    bytes: &[u8],
    piece_bytes: usize,
) -> Result<Machine, raftkv_util::codec::Malformed> {
    let mut loader = Loader::default();
    for piece in bytes.chunks(piece_bytes) {
        loader.feed(piece)?;
    }
    loader.finish()
}

fn machine_of(entries: &[Entry]) -> Machine {
    let mut machine = Machine::default();
    for entry in entries {
        machine.apply(entry).expect("a command");
    }
    machine
}

proptest! {
    /// Changes between the pieces do not reach the snapshot. A machine that loads it continues exactly
    /// as the original, with its sessions.
    /// Promise: A snapshot is the state at its start.
    #[test]
    fn a_snapshot_is_the_state_at_its_beginning(
        steps in prop::collection::vec(step(), 0..120),
        begin in 0usize..120,
        entries_per_piece in 0usize..4,
        piece_bytes in 1usize..60,
        load_bytes in 1usize..40,
    ) {
        let log = log_of(&steps);
        let begin = begin.min(log.len());
        let mut machine = machine_of(&log[..begin]);
        machine.free_some(FreeBudget::of(usize::MAX, usize::MAX));
        let frozen = format!("{machine:?}");
        machine.begin_snapshot();
        let (mut bytes, mut later) = (Vec::new(), log[begin..].iter());
        loop {
            let (piece, is_last) = machine.snapshot_piece(piece_bytes);
            bytes.extend(piece);
            if is_last {
                break;
            }
            for entry in later.by_ref().take(entries_per_piece) {
                machine.apply(entry).expect("a command");
            }
        }
        for entry in later {
            machine.apply(entry).expect("a command");
        }
        let mut restored = load(&bytes, load_bytes).expect("what was taken can be loaded");
        prop_assert_eq!(format!("{restored:?}"), frozen);
        for entry in &log[begin..] {
            restored.apply(entry).expect("a command");
        }
        restored.free_some(FreeBudget::of(usize::MAX, usize::MAX));
        machine.free_some(FreeBudget::of(usize::MAX, usize::MAX));
        prop_assert_eq!(format!("{restored:?}"), format!("{machine:?}"));
    }

    /// A piece may exceed the size by one pair. The first piece also has the sessions.
    /// Promise: Snapshots proceed in bounded pieces, keep pace with writes, and count only once synced.
    #[test]
    fn pieces_are_bounded(keys in 1usize..200, piece_bytes in 64usize..1000) {
        let mut machine = Machine::default();
        for key in 0..keys {
            let (key, value) = (format!("key{key}"), "v".repeat(50));
            apply(&mut machine, Command::Write { request: None, op: put(&key, &value) });
        }
        machine.begin_snapshot();
        loop {
            let (piece, is_last) = machine.snapshot_piece(piece_bytes);
            prop_assert!(piece.len() < piece_bytes + 4 + 6 + 8 + 8 + 4 + 50);
            if is_last {
                break;
            }
        }
    }

    #[test]
    fn damaged_snapshots_do_not_load_and_never_panic(
        steps in prop::collection::vec(step(), 0..60),
        at in any::<prop::sample::Index>(),
        bit in 0u32..8,
        cut in any::<prop::sample::Index>(),
    ) {
        let mut machine = machine_of(&log_of(&steps));
        machine.begin_snapshot();
        let bytes = take(&mut machine, 1000);
        prop_assert!(load(&bytes[..cut.index(bytes.len())], 7).is_err(), "cut short");
        let mut flipped = bytes.clone();
        flipped[at.index(bytes.len())] ^= 1 << bit;
        // The digest does not cover the session table. The file's checksums protect it.
        if let Ok(loaded) = load(&flipped, 7) {
            prop_assert_eq!(loaded.store().digest(), machine.store().digest());
        }
    }

    #[test]
    fn garbage_does_not_load(bytes in prop::collection::vec(any::<u8>(), 1..300)) {
        let is_empty_state = bytes.len() >= 37 && bytes[17..37].iter().all(|byte| *byte == 0);
        prop_assert!(load(&bytes, 11).is_err() || is_empty_state);
    }
}

/// Keys that were added after the freeze are not in any piece, but it takes time to skip them.
/// Promise: Snapshots proceed in bounded pieces, keep pace with writes, and count only once synced.
#[test]
fn a_snapshot_skips_newer_keys_a_bounded_number_at_a_time() {
    const NEW_KEYS: usize = 10_000;
    const PIECE_BYTES: usize = 320;
    let mut machine = Machine::default();
    apply(&mut machine, Command::Write { request: None, op: put("a", "1") });
    machine.begin_snapshot();
    for key in 0..NEW_KEYS {
        apply(&mut machine, Command::Write { request: None, op: put(&format!("b{key}"), "2") });
    }
    let mut pieces = 1;
    let mut bytes = Vec::new();
    loop {
        let (piece, is_last) = machine.snapshot_piece(PIECE_BYTES);
        bytes.extend(piece);
        if is_last {
            break;
        }
        pieces += 1;
    }
    assert!(pieces >= NEW_KEYS / PIECE_BYTES, "{pieces} pieces");
    assert_eq!(load(&bytes, 100).expect("a whole snapshot").store().len(), 1);
}

/// Filling a store must not cost more memory because a snapshot is being taken.
#[test]
fn a_snapshot_notes_only_keys_that_it_needs() {
    let mut machine = Machine::default();
    let set = |machine: &mut Machine, key| {
        apply(machine, Command::Write { request: None, op: put(key, "1") });
    };
    ["a", "b"].iter().for_each(|key| set(&mut machine, key));
    machine.begin_snapshot();
    ["b", "b", "c", "c"].iter().for_each(|key| set(&mut machine, key));
    apply(&mut machine, Command::Write { request: None, op: WriteOp::Delete { key: b"c" } });
    machine.abandon_snapshot();
    assert_eq!(machine.store().garbage_items(), 1, "b as it was");
}

#[test]
fn a_snapshot_that_is_abandoned_leaves_nothing_behind() {
    let mut machine = Machine::default();
    apply(&mut machine, Command::Write { request: None, op: put("a", "1") });
    let before = format!("{machine:?}");
    machine.begin_snapshot();
    machine.abandon_snapshot();
    assert_eq!(format!("{machine:?}"), before);
    apply(&mut machine, Command::Write { request: None, op: put("a", "2") });
    machine.begin_snapshot();
    let restored = load(&take(&mut machine, 10), 3).expect("a whole snapshot");
    assert_eq!(get(restored.store(), "a").as_deref(), Some("2"));
}

/// Promise: A session's retry never executes twice.
#[test]
fn a_session_in_a_snapshot_still_knows_what_it_executed() {
    let mut machine = Machine::default();
    let session = open(&mut machine);
    let first = request(&mut machine, session, 1);
    machine.begin_snapshot();
    let mut restored = load(&take(&mut machine, 10), 3).expect("a whole snapshot");
    assert_eq!(request(&mut restored, session, 1), first, "not executed again");
    assert_eq!(counter(request(&mut restored, session, 2)), 2);
}

#[test]
fn the_members_are_part_of_a_snapshot() {
    let membership = Rc::new(Membership { cluster_id: 7, ..Membership::of_voters([1, 2, 5]) });
    let payload = Payload::Members(Rc::clone(&membership));
    let mut machine = machine_of(&[Entry { term: 1, index: 1, payload }]);
    machine.begin_snapshot();
    let loaded = load(&take(&mut machine, 50), 50).expect("it can be read");
    assert_eq!(*loaded.membership(), membership);
}

#[test]
fn members_and_leases_add_as_much_to_the_estimate_as_to_the_snapshot() {
    let spare_bytes = |membership: Membership, leases: usize| {
        let payload = Payload::Members(membership.into());
        let mut machine = machine_of(&[Entry { term: 1, index: 1, payload }]);
        for _ in 0..leases {
            apply(&mut machine, Command::Lease(LeaseChange::Grant { id: 0, ttl_ms: 1 }));
        }
        let known = machine.snapshot_bytes();
        machine.begin_snapshot();
        known.checked_sub(take(&mut machine, 1000).len()).expect("never too low")
    };
    let mut large = Membership { removed: (10..15).collect(), ..Membership::of_voters([1, 2, 5]) };
    for (id, member) in &mut large.members {
        (member.name, member.address) = (format!("raft-{id}"), format!("10.0.0.{id}:6000"));
    }
    assert_eq!(spare_bytes(large, 7), spare_bytes(Membership::of_voters([1]), 1));
}

/// A node sets this much room aside on its disk.
#[test]
fn a_snapshot_is_about_as_long_as_it_says() {
    let fill: [fn(&mut Machine, usize); 5] = [
        |_, _| {},
        |machine, number| {
            let value = "v".repeat(60);
            apply(machine, Command::Write { request: None, op: put(&number.to_string(), &value) });
        },
        |machine, _| {
            let (session, old) = (open(machine), "x".repeat(SESSION_VALUE_BYTES_MAX));
            apply(machine, Command::Write { request: None, op: put("a", &old) });
            let request = Some(RequestId { session, sequence: 1 });
            let op = WriteOp::Remove { key: b"a", expected: None, get: true };
            apply(machine, Command::Write { request, op });
        },
        |machine, _| {
            apply(machine, Command::Lease(LeaseChange::Grant { id: 0, ttl_ms: 1 }));
        },
        |machine, number| {
            let (name, rules) = (number.to_string(), format!("on ~{}", "k".repeat(100)));
            let rules = rules.as_bytes();
            apply(machine, Command::Users(UsersChange::Set { name: &name, rules }));
        },
    ];
    for (what, fill) in fill.into_iter().enumerate() {
        let mut machine = Machine::default();
        (0..500).for_each(|number| fill(&mut machine, number));
        let known = machine.snapshot_bytes();
        machine.begin_snapshot();
        let length = take(&mut machine, 1000).len();
        assert!(
            length <= known && known <= length * 3 / 2 + 200,
            "{what}: {length} of {known} bytes"
        );
    }
}

#[test]
fn a_state_at_the_last_index_can_be_loaded_and_none_beyond_it() {
    for (index, is_valid) in [(INDEX_MAX, true), (INDEX_MAX + 1, false)] {
        let mut machine = Machine::default();
        let members = machine.membership().clone();
        machine.begin_cluster(index, members);
        machine.begin_snapshot();
        assert_eq!(load(&take(&mut machine, 50), 50).is_ok(), is_valid, "{index}");
    }
}

/// Damage may have made its length huge. Nobody waits for the missing bytes.
#[test]
fn a_key_beyond_all_limits_is_refused_at_once() {
    let mut machine = Machine::default();
    machine.begin_snapshot();
    let mut head = take(&mut machine, 50);
    // The number of keys follows the version and two other numbers.
    head[17..25].copy_from_slice(&1_u64.to_be_bytes());
    for (length, is_possible) in [(512 * 1024 * 1024, true), (512 * 1024 * 1024 + 1, false)] {
        let mut loader = Loader::default();
        loader.feed(&head).expect("a head");
        assert_eq!(loader.feed(&u32::to_be_bytes(length)).is_ok(), is_possible, "{length}");
    }
}

#[test]
fn a_head_that_does_not_end_is_refused_at_25_mib() {
    let mut machine = Machine::default();
    machine.begin_snapshot();
    // The version and four numbers, then the length of the members.
    let mut head = take(&mut machine, 50)[..33].to_vec();
    head.extend(u32::MAX.to_be_bytes());
    head.resize(25 * 1024 * 1024 - 1, 0);
    let mut loader = Loader::default();
    assert_eq!((loader.feed(&head).is_ok(), loader.feed(&[0]).is_ok()), (true, false));
}

#[test]
fn a_piece_ends_with_the_key_that_fills_it() {
    let mut machine = Machine::default();
    for key in ["a", "b", "c", "d", "e", "f"] {
        apply(&mut machine, Command::Write { request: None, op: put(key, &"v".repeat(1000)) });
    }
    machine.begin_snapshot();
    machine.snapshot_piece(1);
    let one = machine.snapshot_piece(1).0.len();
    assert_eq!(machine.snapshot_piece(2 * one).0.len(), 2 * one);
}

/// A new default user would let everybody in without a password.
#[test]
fn a_snapshot_without_the_default_user_does_not_load() {
    let mut machine = Machine::default();
    apply(&mut machine, Command::Users(UsersChange::Set { name: "default", rules: b"off" }));
    machine.begin_snapshot();
    let mut bytes = take(&mut machine, 1000);
    assert!(load(&bytes, 1000).is_ok());
    let name = bytes.windows(7).position(|word| word == b"default").expect("it is named");
    bytes[name] = b'x';
    assert!(load(&bytes, 1000).is_err());
}
