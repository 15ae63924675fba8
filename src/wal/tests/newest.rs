//! A start may keep only the newest part of the log in memory. It says what the rest holds.

use crate::support::mem_disk::MemDisk;
use crate::support::wal_model::{command, config, open, position};
use raftkv_raft::{Entry, Evicted, Index, Membership, Payload, Term};
use raftkv_wal::{Recovered, SnapshotKind, Wal};

const LAST: Index = 10;

/// Entries 1 to 3 are of term 1, entries 4 to 7 of term 2, and the others of term 3.
fn term(index: Index) -> Term {
    1 + Term::from(index >= 4) + Term::from(index >= 8)
}

fn entry(index: Index) -> Entry {
    command(term(index), index, &[index as u8; 100])
}

fn members(index: Index) -> Entry {
    Entry { payload: Payload::Members(Membership::of_voters(1..=3).into()), ..entry(index) }
}

/// Each entry in a batch of its own. The last two replace others.
fn written(entries: &[Entry]) -> MemDisk {
    let disk = MemDisk::default();
    let (mut wal, _) = open(&disk, 4096).unwrap();
    let old = [command(3, 9, &[0; 100]), members(10)];
    for entry in entries[..8].iter().chain(&old).chain(&entries[8..]) {
        wal.append_entries(std::slice::from_ref(entry));
        wal.sync().unwrap();
    }
    disk
}

fn start(disk: &MemDisk, bytes_max: usize) -> Recovered {
    Wal::open_within(disk.clone(), config(4096), bytes_max).unwrap().1
}

#[test]
fn memory_gets_as_many_of_the_newest_entries_as_fit_and_always_one() {
    let entries: Vec<Entry> = (1..=LAST).map(entry).collect();
    let disk = written(&entries);
    let cost = entries[0].cost_bytes();
    for (bytes_max, kept) in
        [(0, 1), (2 * cost - 1, 1), (2 * cost, 2), (5 * cost, 5), (9 * cost, 9), (usize::MAX, 10)]
    {
        let recovered = start(&disk, bytes_max);
        let left = LAST - kept;
        assert_eq!(recovered.entries, entries[left as usize..], "{bytes_max} bytes");
        let begun = [position(1, 1), position(4, 2), position(8, 3)];
        let expected = match left {
            0 => Evicted::default(),
            _ => Evicted {
                last: position(left, term(left)),
                terms: begun.into_iter().filter(|first| first.index <= left).collect(),
                members: vec![],
            },
        };
        assert_eq!(recovered.evicted, expected, "{bytes_max} bytes");
    }
}

/// The entry at the end of the snapshot belongs to the snapshot.
#[test]
fn of_the_rest_a_start_knows_terms_and_members_after_the_snapshot() {
    let entries: Vec<Entry> = (1..=LAST)
        .map(|index| if [2, 4, 6].contains(&index) { members(index) } else { entry(index) })
        .collect();
    let disk = written(&entries);
    let whole = Evicted {
        last: position(9, 3),
        terms: vec![position(1, 1), position(4, 2), position(8, 3)],
        members: vec![members(2), members(4), members(6)],
    };
    assert_eq!(start(&disk, 0).evicted, whole);
    let (mut wal, _) = open(&disk, 4096).unwrap();
    wal.begin_snapshot(SnapshotKind::Own, position(4, 2)).unwrap();
    wal.finish_snapshot(SnapshotKind::Own).unwrap();
    let after = Evicted { terms: vec![position(8, 3)], members: vec![members(6)], ..whole };
    assert_eq!(start(&disk, 0).evicted, after);
}
