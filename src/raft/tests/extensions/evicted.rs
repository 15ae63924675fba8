//! Entries that are only on disk, because a node keeps only the newest part of its log in memory.

use super::*;
use raftkv_raft::Waits;
use raftkv_raft::{Entry, Log, LogRead, MembershipChange, Position, Ready, Term};

fn at(index: Index, term: Term) -> Position {
    Position { index, term }
}

/// The leader of term 2. Node 2 has committed all 6 entries with it. The first 4 are only on its disk.
fn leader_with_evicted() -> Raft {
    let mut raft = leader(1, 3, 2, &[1, 1, 1, 1, 1]);
    turn(&mut raft);
    step(&mut raft, 2, accepted(2, 6));
    turn(&mut raft);
    assert_eq!(raft.commit_index(), 6);
    raft.evict(4, 0, usize::MAX);
    assert_eq!((raft.log().before(), raft.log().evicted()), (at(0, 0), at(4, 1)));
    raft
}

/// Node 3 reports that its log ends here.
fn falls_behind(raft: &mut Raft, index: Index, term: Term) -> Ready {
    raft.peer_connected(3);
    turn(raft);
    step(raft, 3, rejected(2, 5, (index, term)));
    turn(raft)
}

fn read_from(first: Index) -> LogRead {
    let bytes_max = config(1, 3).append_bytes_max;
    LogRead { to: 3, term: 2, first, last: 4, bytes_max }
}

#[test]
fn a_follower_gets_old_entries_from_disk_and_new_ones_from_memory() {
    let mut raft = leader_with_evicted();
    let ready = falls_behind(&mut raft, 1, 1);
    assert_eq!((ready.log_reads, ready.snapshot_reads), (vec![read_from(2)], vec![]));
    let (to, message) = raft.log_read(read_from(2), entries(2, &[1, 1])).expect("a message");
    assert_eq!((to, message), (3, append(2, (1, 1), 6, entries(2, &[1, 1]))));
    let ready = turn(&mut raft);
    assert!(ready.early.is_empty() && ready.log_reads.is_empty(), "a probe is under way");
    step(&mut raft, 3, accepted(2, 3));
    assert_eq!(turn(&mut raft).log_reads, [read_from(4)]);
    raft.log_read(read_from(4), entries(4, &[1])).expect("a message");
    assert_eq!(spans(&sent_to(&mut raft, 3)), [(5, 6)]);
}

#[test]
fn a_heartbeat_waits_for_what_is_read_and_leaves_with_it() {
    let mut raft = leader_with_evicted();
    falls_behind(&mut raft, 1, 1);
    raft.log_read(read_from(2), entries(2, &[1])).expect("a message");
    step(&mut raft, 3, accepted(2, 2));
    (0..HEARTBEAT_TICKS).for_each(|_| raft.tick());
    let ready = turn(&mut raft);
    assert_eq!(ready.log_reads, [read_from(3)]);
    assert!(ready.early.iter().all(|(to, _)| *to != 3), "one message");
}

#[test]
fn entries_that_contradict_the_log_are_not_sent_but_a_snapshot_is() {
    let wrong: [Vec<Entry>; 4] =
        [vec![], entries(2, &[2]), entries(3, &[1]), entries(2, &[1, 1, 1, 1, 1, 1, 1])];
    for found in wrong {
        let mut raft = leader_with_evicted();
        falls_behind(&mut raft, 1, 1);
        assert_eq!(raft.log_read(read_from(2), found), None);
        assert_eq!(raft.log().before(), at(4, 1));
        assert!(!raft.log_connects_to_snapshot(), "a new one is wanted");
        turn(&mut raft);
        raft.compact(at(6, 2), at(4, 1));
        assert!(raft.log_connects_to_snapshot());
        let reads = turn(&mut raft).snapshot_reads;
        let newest = reads.last().map(|read| (read.to, read.position));
        assert_eq!(newest, Some((3, at(6, 2))));
    }
}

/// Otherwise the node would use a whole processor until the snapshot is there.
#[test]
fn while_a_follower_waits_for_the_first_snapshot_the_leader_has_no_work() {
    let mut raft = leader_with_evicted();
    falls_behind(&mut raft, 1, 1);
    raft.log_read(read_from(2), Vec::new());
    turn(&mut raft);
    assert!(!raft.has_ready(Waits::default()));
    raft.compact(at(6, 2), at(4, 1));
    assert!(raft.has_ready(Waits::default()));
}

/// The follower would accept it and still need one, again and again, as fast as the network allows.
/// Promise: Transfers neither multiply pieces nor send useless snapshots.
#[test]
fn a_snapshot_is_not_sent_if_the_log_after_it_is_lost() {
    let mut raft = leader_with_evicted();
    raft.compact(at(2, 1), at(0, 0));
    falls_behind(&mut raft, 1, 1);
    raft.log_read(read_from(2), Vec::new());
    assert_eq!(turn(&mut raft).snapshot_reads, []);
    assert!(!raft.has_ready(Waits::default()));
    raft.compact(at(6, 2), at(4, 1));
    let reads = turn(&mut raft).snapshot_reads;
    assert_eq!(reads.iter().map(|read| read.position).collect::<Vec<_>>(), [at(6, 2)]);
}

/// After the first read, the log begins later.
#[test]
fn a_read_that_fails_leaves_nothing_to_send_of_another_one_of_the_same_turn() {
    let mut raft = leader_with_evicted();
    falls_behind(&mut raft, 3, 1);
    assert_eq!(raft.log_read(LogRead { to: 2, ..read_from(2) }, Vec::new()), None);
    assert_eq!(raft.log().before(), at(4, 1));
    assert_eq!(raft.log_read(read_from(4), entries(4, &[1])), None);
    raft.compact(at(6, 2), at(4, 1));
    assert_eq!(turn(&mut raft).snapshot_reads.len(), 1);
}

#[test]
fn entries_read_for_an_earlier_term_or_index_are_not_sent() {
    let mut raft = leader_with_evicted();
    falls_behind(&mut raft, 1, 1);
    assert_eq!(raft.log_read(read_from(3), entries(3, &[1])), None);
    let of_another_term = LogRead { term: 1, ..read_from(2) };
    assert_eq!(raft.log_read(of_another_term, entries(2, &[1])), None);
    assert_eq!(raft.log().before(), at(0, 0), "it is still there");
}

#[test]
fn only_old_entries_that_are_committed_and_on_disk_leave_memory() {
    let mut raft = settled_leader(1, 3, 2, &[1, 1, 1]);
    propose(&mut raft, 10);
    raft.take_ready(Waits::default());
    accepts(&mut raft, 2, 5);
    accepts(&mut raft, 3, 5);
    raft.evict(Index::MAX, 0, 1);
    assert_eq!(raft.log().evicted(), at(1, 1), "so many at a time");
    raft.evict(Index::MAX, usize::MAX, usize::MAX);
    assert_eq!(raft.log().evicted(), at(1, 1), "as much is kept");
    raft.evict(Index::MAX, 0, usize::MAX);
    assert_eq!((raft.commit_index(), raft.log().evicted()), (5, at(4, 2)), "its disk is late");
    raft.persisted();
    let uncommitted = propose(&mut raft, 10);
    turn(&mut raft);
    raft.evict(Index::MAX, 0, usize::MAX);
    assert_eq!(raft.log().evicted(), at(5, 2));
    assert_eq!((raft.log().durable_index(), raft.log().get(uncommitted).is_some()), (6, true));
}

/// Nobody sends it anything later. But the leader does not read its disk for a node that is gone.
#[test]
fn the_last_message_to_a_removed_node_has_the_entries_that_are_in_memory() {
    for (hint, expected) in [(5, vec![(5, 7)]), (1, vec![])] {
        let mut raft = leader_with_evicted();
        let removal = raft.propose_change(&MembershipChange::Remove { id: 3 }).expect("settled");
        turn(&mut raft);
        step(&mut raft, 3, rejected(2, 5, (hint, 1)));
        accepts(&mut raft, 2, removal.index);
        let Ready { early, log_reads, .. } = turn(&mut raft);
        let last: Vec<Message> = early.into_iter().map(|(_, message)| message).collect();
        assert_eq!((last.len(), spans(&last), log_reads), (1, expected, vec![]));
    }
}

/// After a start, such entries may still be replaced.
#[test]
fn a_log_can_be_cut_in_the_part_that_only_the_disk_has() {
    let terms = [1, 1, 1, 4, 4, 6, 6, 6, 7];
    for evicted in 0..=terms.len() as Index {
        for first_cut in 1..=terms.len() as Index {
            let mut whole = Log::new(Position::default(), entries(1, &terms));
            let mut log = Log::new(Position::default(), entries(1, &terms));
            log.evict(evicted, 0, usize::MAX);
            for log in [&mut whole, &mut log] {
                log.truncate_from(first_cut);
                log.append(entries(first_cut, &[8]).remove(0));
            }
            assert_eq!(log.take_unwritten(), whole.take_unwritten());
            assert_eq!((log.last(), log.durable_index()), (whole.last(), whole.durable_index()));
            for index in 0..=terms.len() as Index + 1 {
                assert_eq!(log.term_at(index), whole.term_at(index));
            }
        }
    }
}

/// The log gives the same answers about an entry, whether it is in memory or not.
#[test]
fn a_log_says_the_same_of_what_is_not_in_memory() {
    let terms = [1, 1, 1, 4, 4, 6, 6, 6, 7];
    for compacted in 0..terms.len() {
        for evicted in compacted..=terms.len() {
            let mut whole = Log::new(Position::default(), entries(1, &terms));
            let mut log = Log::new(Position::default(), entries(1, &terms));
            log.evict(evicted as Index, 0, usize::MAX);
            let upto = log.term_at(compacted as Index).map(|term| at(compacted as Index, term));
            log.compact(upto.expect("it is in the log"));
            whole.compact(upto.expect("it is in the log"));
            assert_eq!((log.before(), log.last()), (whole.before(), whole.last()));
            for index in 0..=terms.len() as Index + 1 {
                assert_eq!(log.term_at(index), whole.term_at(index));
                for term in 0..9 {
                    let expected = whole.last_possible_match(index, term);
                    assert_eq!(log.last_possible_match(index, term), expected);
                }
            }
            let first = log.evicted().index + 1;
            assert!(log.iter_from(first).eq(whole.iter_from(first)));
        }
    }
}

/// The log counts its bytes exactly, whatever has left it.
#[test]
fn as_much_stays_in_memory_as_is_asked_for() {
    let mut log = Log::new(Position::default(), entries(1, &[1; 9]));
    let cost = log.get(1).expect("it is in memory").cost_bytes();
    let evict = |log: &mut Log, kept| {
        log.evict(log.durable_index(), kept * cost, usize::MAX);
        log.evicted().index
    };
    assert_eq!([6, 6, 4].map(|kept| evict(&mut log, kept)), [3, 3, 5]);
    log.truncate_from(8);
    assert_eq!([2, 1].map(|kept| evict(&mut log, kept)), [5, 6]);
    log.append(entry(8, 1));
    assert_eq!(evict(&mut log, 2), 6);
    log.compact(at(7, 1));
    assert_eq!(evict(&mut log, 1), 7);
}
