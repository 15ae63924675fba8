//! A leader whose own disk is late. The followers commit entries that it has not written yet.

use super::*;
use crate::support::common::core::accepted;
use raftkv_kv::MemberRequest;
use raftkv_raft::Waits;

const LATE: Waits = Waits { sending: false, own_disk: true };
const SNAPSHOT_LOG_BYTES: usize = 4 << 10;

/// Both followers have the entry on disk, and the leader's log does not.
fn late_turn(replica: &mut Replica<MemDisk>) {
    replica.inputs().tick();
    replica.flush_turn(LATE, |_, _| {}).expect("a disk that works");
    assert!(replica.waits().own_disk, "its own disk is late");
    all_accept(replica);
}

fn all_accept(replica: &mut Replica<MemDisk>) {
    let last = replica.node().raft().log().last().index;
    [2, 3].into_iter().for_each(|id| hear_from(replica, id, accepted(1, last)));
}

/// After such a snapshot, a restart would begin an empty log. If the snapshot is then damaged, the older
/// one and the log do not replace it.
/// Promise: A damaged snapshot is detected, and loses nothing.
#[test]
fn no_snapshot_is_ahead_of_a_log_that_is_late() {
    let disk = MemDisk::default();
    let mut replica = leader(&disk, SNAPSHOT_LOG_BYTES);
    meet(&mut replica, 3);
    all_accept(&mut replica);
    turn(&mut replica);
    let last = replica.node().raft().log().durable_index();
    for number in 0..20 {
        let request = put(&format!("k{number}"), &[7; 1000]);
        replica.inputs().request(1, request, Routing::Redirect);
        late_turn(&mut replica);
    }
    late_turn(&mut replica);
    let raft = replica.node().raft();
    assert_eq!(replica.node().machine().applied(), raft.log().last().index);
    assert_eq!(raft.log().durable_index(), last, "nothing of it is on its own disk");

    let restarted = open(disk.after_power_cut(|| false), 3);
    assert_eq!(restarted.wal().snapshots(), []);
    assert_eq!(restarted.node().raft().log().last().index, last);

    assert!(replica.node().wants_snapshot(), "it had reason to take one");
    turn(&mut replica);
    assert!(replica.storage().is_taking_snapshot, "and does once its log is on disk");
}

#[test]
fn a_leader_needs_no_flush_for_entries_that_may_wait() {
    const ALL: Waits = Waits { sending: true, own_disk: true };
    assert!(!follower(&MemDisk::default()).leaves_all(ALL), "only a leader may defer anything");
    let disk = MemDisk::default();
    let mut replica = leader(&disk, SNAPSHOT_LOG_BYTES);
    meet(&mut replica, 3);
    all_accept(&mut replica);
    turn(&mut replica);
    replica.flush_turn(LATE, |_, _| {}).expect("a disk that works");
    assert!(!replica.waits().own_disk, "there is nothing to write");
    replica.inputs().request(1, put("k", b"v"), Routing::Redirect);
    assert!(replica.has_work());
    assert!(!replica.leaves_all(Waits::default()) && !replica.leaves_all(LATE));
    assert!(replica.leaves_all(ALL));
    assert_eq!(replica.waits(), ALL);
    assert!(!replica.has_work(), "until more comes, or the caller has waited for long enough");
    replica.inputs().request(
        2,
        Request::Member(MemberRequest::Add { name: String::new() }),
        Routing::Redirect,
    );
    assert!(!replica.leaves_all(ALL), "an answer does not wait");
}
