//! The entry of `PUBLISH`, as feature level 9 has first written it.

use raftkv_kv::{Command, Machine, Outcome};
use raftkv_raft::{Entry, Payload};

/// Command 23, a stamp, database 0, kind 4, the channel and the message.
const PUBLISH: &[u8] = b"\x17\0\0\0\0\0\0\0\x05\0\x04\0\0\0\x04news\0\0\0\x02hi";

#[test]
fn a_message_keeps_its_bytes_and_changes_no_key() {
    assert_eq!(Command::decode(PUBLISH).expect("it is known").to_bytes(), PUBLISH);
    let mut machine = Machine::default();
    let digest = machine.store().digest();
    let entry = Entry { term: 1, index: 1, payload: Payload::Command(PUBLISH.into()) };
    let executed = machine.apply(&entry).expect("it is known").expect("it has an outcome");
    assert_eq!((executed.outcome, machine.store().digest()), (Outcome::Put, digest));
}

#[test]
fn a_message_belongs_to_no_other_database() {
    let mut elsewhere = PUBLISH.to_vec();
    elsewhere[9] = 1;
    assert!(Command::decode(&elsewhere).is_err());
}
