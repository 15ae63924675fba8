//! The entry that puts back a popped element, as feature level 9 has first written it.

use raftkv_kv::{Machine, Outcome};
use raftkv_raft::{Entry, Payload};

/// Command 44, a length, no holder or index, database 0, the key, its head, no other list, no earlier
/// return, and one element.
fn return_pop() -> Vec<u8> {
    [&b"\x2c\0\0\0\x36"[..], &[0; 32], b"\0\0\0\0\x04jobs\0\0\0\0\0\0\x01\0\0\0\x02hi"].concat()
}

#[test]
fn a_returned_element_is_in_its_list_again() {
    let mut machine = Machine::default();
    let entry = Entry { term: 1, index: 1, payload: Payload::Command(return_pop().into()) };
    let executed = machine.apply(&entry).expect("it is known").expect("it has an outcome");
    assert_eq!(executed.outcome, Outcome::Etcd(Ok(b":1\r\n".to_vec())));
    assert_ne!(machine.store().digest(), Machine::default().store().digest());
}
