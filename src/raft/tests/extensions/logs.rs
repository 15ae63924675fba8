//! The log by itself. It counts its bytes, and knows which entries the disk does not have yet.

use crate::support::common::core::*;
use raftkv_raft::{Bytes, Log, Membership, Payload, Position};

fn at(index: u64, term: u64) -> Position {
    Position { index, term }
}

#[test]
fn the_bytes_that_the_disk_does_not_have_yet_are_counted() {
    let mut log = Log::new(at(0, 0), entries(1, &[1; 3]));
    let cost = entry(1, 1).cost_bytes();
    assert_eq!((log.unwritten_bytes(), log.has_unwritten()), (0, false));
    entries(4, &[1; 3]).into_iter().for_each(|entry| log.append(entry));
    assert_eq!(log.unwritten_bytes(), 3 * cost);
    log.truncate_from(6);
    assert_eq!(log.unwritten_bytes(), 2 * cost);
    assert_eq!((log.take_unwritten().len(), log.unwritten_bytes()), (2, 0));
    log.truncate_from(2);
    log.append(entry(2, 2));
    assert_eq!((log.unwritten_bytes(), log.last_written()), (cost, at(1, 1)));
}

#[test]
fn an_entry_in_the_place_of_a_durable_one_is_not_durable() {
    let mut log = Log::new(at(0, 0), entries(1, &[1; 5]));
    for (cut, durable) in [(5, 4), (3, 2)] {
        log.truncate_from(cut);
        log.append(entry(cut, 2));
        assert_eq!(log.durable_index(), durable, "cut at {cut}");
    }
}

#[test]
fn a_log_that_a_start_left_on_disk_keeps_its_terms_when_its_beginning_goes() {
    let mut log = Log::restore(at(3, 1), at(7, 4), vec![at(5, 2), at(7, 4)], entries(8, &[4]));
    for (upto, terms) in [(at(4, 1), [1, 2, 2, 4]), (at(4, 1), [1, 2, 2, 4])] {
        log.compact(upto);
        assert_eq!([4, 5, 6, 7].map(|index| log.term_at(index)), terms.map(Some));
    }
    log.compact(at(5, 2));
    assert_eq!([4, 5, 6, 7].map(|index| log.term_at(index)), [None, Some(2), Some(2), Some(4)]);
}

#[test]
fn commands_differ_if_their_bytes_do_and_are_shown_as_text() {
    let bytes = |text: &[u8]| Bytes::from(text.to_vec());
    assert_eq!(bytes(b"set a"), bytes(b"set a"));
    assert_ne!(bytes(b"set a"), bytes(b"set b"));
    assert_eq!(format!("{:?}", bytes(b"a\n\xff\"")), r#""a\n\xff\"""#);
}

#[test]
fn only_a_payload_without_bytes_is_empty() {
    let members = Payload::Members(Membership::of_voters(1..=3).into());
    let payloads = [Payload::Noop, command(""), command("x"), members];
    assert_eq!(payloads.map(|payload| payload.is_empty()), [true, true, false, false]);
}
