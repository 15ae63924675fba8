//! A transaction of etcd's API that meets a collection.

use super::with_op;
use crate::{Command, EtcdTxn, LEVEL_12, LEVEL_13, Machine};
use raftkv_raft::{Entry, Membership, Payload};
use raftkv_util::protobuf::{put_bytes, put_nested};

fn apply(machine: &mut Machine, payload: Payload) {
    let index = machine.applied() + 1;
    machine.apply(&Entry { term: 1, index, payload }).expect("it can be applied");
}

#[test]
fn from_level_13_on_a_put_leaves_the_collection_whose_key_is_compared() {
    for (level, compared, stays) in
        [(LEVEL_12, b"k", false), (LEVEL_13, b"k", true), (LEVEL_13, b"x", false)]
    {
        // If the version is 0, then put.
        let mut txn = Vec::new();
        put_nested(&mut txn, 1, |out| put_bytes(out, 3, compared));
        put_nested(&mut txn, 2, |out| put_nested(out, 2, |out| put_bytes(out, 1, b"k")));
        for command in [Command::txn_bytes(&txn, 1000), EtcdTxn::unlimited_bytes(&txn, 0)] {
            let machine = &mut Machine::default();
            apply(machine, Payload::Members(Membership { level, ..Membership::default() }.into()));
            let push = with_op(&(0, "rpush k a".to_owned()), |op| {
                Command::Write { request: None, op }.to_bytes()
            });
            apply(machine, Payload::Command(push.into()));
            assert!(machine.store().is_collection(b"k"));
            apply(machine, Payload::Command(command.into()));
            assert_eq!(machine.store().is_collection(b"k"), stays, "{level}");
        }
    }
}
