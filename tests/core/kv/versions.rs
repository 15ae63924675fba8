//! When each key was made, and how often it was changed since.

use super::*;
use raftkv_kv::{KeyStat, Loader, USERS_LEVEL};
use raftkv_raft::Membership;

/// The next entry says on what level the members agree.
pub(super) fn agree(machine: &mut Machine, level: u16) {
    let membership = Membership { cluster_id: 7, level, ..Membership::of_voters([1]) };
    let (index, payload) = (machine.applied() + 1, Payload::Members(membership.into()));
    machine.apply(&Entry { term: 1, index, payload }).expect("members");
}

fn founded() -> Machine {
    let mut machine = Machine::default();
    agree(&mut machine, USERS_LEVEL);
    machine
}

pub(super) fn write(machine: &mut Machine, op: WriteOp<'_>) {
    apply(machine, Command::Write { request: None, op });
}

/// The index that made the key, that of its last change, and its version.
fn stat(machine: &Machine, key: &str) -> Option<(Index, Index, u64)> {
    let stat = machine.store().stat(key.as_bytes());
    stat.map(|KeyStat { create_revision, mod_revision, version, .. }| {
        (create_revision, mod_revision, version)
    })
}

fn reloaded(machine: &mut Machine) -> Machine {
    machine.begin_snapshot();
    let mut loader = Loader::default();
    loop {
        let (piece, is_last) = machine.snapshot_piece(1);
        piece.chunks(3).for_each(|part| loader.feed(part).expect("a part of a snapshot"));
        if is_last {
            return loader.finish().expect("a whole snapshot");
        }
    }
}

#[test]
fn each_entry_that_changes_a_key_counts_once_and_a_new_key_begins_anew() {
    let mut machine = founded();
    write(&mut machine, put("a", "1"));
    assert_eq!(stat(&machine, "a"), Some((2, 2, 1)));
    write(&mut machine, WriteOp::Append { key: b"a", value: b"0", bytes_max: 9 });
    write(&mut machine, increment("a", 1));
    let condition = TimeCondition::Always;
    let op = TimedOp::Expire { key: b"a", expiry: Expiry::After(50), condition, get: false };
    write(&mut machine, WriteOp::Timed { stamp: 1, op });
    assert_eq!(stat(&machine, "a"), Some((2, 5, 4)));
    let mut steps = StepBuffer::default();
    for op in [put("a", "2"), put("b", "1"), put("a", "3"), increment("b", 1)] {
        steps.push(&op.into());
    }
    let (watched, steps) = (WatchedBuffer::default(), steps.steps());
    let both =
        Transaction { watched: watched.watched(), answer_bytes_max: 100, steps, reply: None };
    write(&mut machine, WriteOp::Timed { stamp: 1, op: TimedOp::Transaction(both) });
    assert_eq!((stat(&machine, "a"), stat(&machine, "b")), (Some((2, 6, 5)), Some((6, 6, 1))));
    write(&mut machine, delete("a"));
    assert_eq!(stat(&machine, "a"), None);
    write(&mut machine, put("a", "1"));
    write(&mut machine, WriteOp::Flush);
    write(&mut machine, put("b", "1"));
    write(&mut machine, put("b", "2"));
    assert_eq!((stat(&machine, "a"), stat(&machine, "b")), (None, Some((10, 11, 2))));
}

/// A transaction that is refused has changed nothing, versions included.
#[test]
fn what_is_undone_does_not_count() {
    let mut machine = founded();
    write(&mut machine, put("a", "1"));
    let mut steps = StepBuffer::default();
    steps.push(&put("a", "2").into());
    steps.push(&TransactionStep::Read(ReadOp::Values(vec![b"a"[..].into()])));
    let (watched, steps) = (WatchedBuffer::default(), steps.steps());
    let both = Transaction { watched: watched.watched(), answer_bytes_max: 1, steps, reply: None };
    write(&mut machine, WriteOp::Timed { stamp: 1, op: TimedOp::Transaction(both) });
    assert_eq!(
        (get(machine.store(), "a").as_deref(), stat(&machine, "a")),
        (Some("1"), Some((2, 2, 1)))
    );
}

#[test]
fn keys_from_before_the_count_begin_at_their_last_change() {
    let mut machine = Machine::default();
    agree(&mut machine, 0);
    write(&mut machine, put("a", "1"));
    write(&mut machine, put("a", "2"));
    write(&mut machine, put("b", "1"));
    assert!(!machine.counts_versions());
    agree(&mut machine, USERS_LEVEL);
    assert_eq!((stat(&machine, "a"), stat(&machine, "b")), (Some((3, 3, 1)), Some((4, 4, 1))));
    write(&mut machine, put("a", "3"));
    assert_eq!(stat(&machine, "a"), Some((3, 6, 2)));
}

proptest! {
    /// Some nodes have applied every entry, others have got a snapshot, perhaps from before the members
    /// agreed to count. All must come to the same versions.
    #[test]
    fn nodes_with_a_snapshot_count_as_the_others_do(
        steps in prop::collection::vec((0..7_u8, 0..3_u8), 1..60)
    ) {
        let mut nodes = [founded(), founded()];
        for (what, key) in steps {
            let key = ["a", "b", "c"][usize::from(key)];
            for node in &mut nodes {
                match what {
                    0..=2 => write(node, put(key, "1")),
                    3 => write(node, delete(key)),
                    4 => agree(node, 0),
                    5 => agree(node, USERS_LEVEL),
                    _ => {}
                }
            }
            if what == 6 {
                nodes[1] = reloaded(&mut nodes[1]);
            }
            if nodes[0].counts_versions() {
                for key in ["a", "b", "c"] {
                    prop_assert_eq!(stat(&nodes[0], key), stat(&nodes[1], key));
                }
            }
        }
    }
}
