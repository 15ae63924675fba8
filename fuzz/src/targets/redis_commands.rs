//! Redis's commands in the state machine. One machine applies each entry at once. Another pauses after
//! every element, and restarts from its snapshot after every entry. Both must agree.
//!
//! Input: lines. The first byte of each chooses the database, and the rest are words between spaces.

use raftkv_kv::{Budget, Command, Loader, Machine, Request};
use raftkv_protocol::redis::store_request;
use raftkv_raft::{Entry, Payload};

const DATABASES: u8 = 16;
const ANSWER_BYTES_MAX: usize = 64 * 1024;
const ENTRY_MS: u64 = 10;

pub fn run(input: &[u8]) {
    let (mut whole, mut sliced) = (Machine::default(), Machine::default());
    for line in input.split(|byte| *byte == b'\n') {
        let Some((db, words)) = line.split_first() else { continue };
        let words: Vec<&[u8]> = words.split(|byte| *byte == b' ').collect();
        let index = whole.applied() + 1;
        match store_request(db % DATABASES, &words) {
            Some(Request::Read(op)) => {
                let [one, other] = [&whole, &sliced].map(|machine| {
                    let budget = &mut Budget::of(ANSWER_BYTES_MAX);
                    op.carry_out(machine.store(), budget, index, index * ENTRY_MS)
                });
                assert_eq!(one, other, "{op:?}");
            }
            Some(Request::Write { mut command }) if is_about_keys(&command) => {
                Command::stamp(&mut command, index * ENTRY_MS);
                let entry = Entry { term: 1, index, payload: Payload::Command(command) };
                sliced.limit_entry_work(1);
                let executed = whole.apply(&entry).expect("the parser makes only commands");
                assert_eq!(sliced.apply(&entry).ok(), Some(executed));
                let state = snapshot(&mut sliced);
                assert!(state == snapshot(&mut whole), "the states differ");
                let mut loader = Loader::default();
                loader.feed(&state).expect("the snapshot is sound");
                sliced = loader.finish().expect("the snapshot is whole");
            }
            _ => {}
        }
    }
}

fn is_about_keys(command: &[u8]) -> bool {
    matches!(Command::decode(command), Ok(Command::Write { .. }))
}

fn snapshot(machine: &mut Machine) -> Vec<u8> {
    machine.begin_snapshot();
    machine.snapshot_piece(usize::MAX).0
}
