//! No command makes the store grow by more than the estimate. Otherwise a limit would not hold.

use super::*;
use raftkv_kv::ITEM_BYTES;
use raftkv_protocol::redis::store_request;

proptest! {
    /// Promise: A full store refuses growth, accepts deletes, and recovers.
    #[test]
    fn no_command_grows_the_store_beyond_its_estimate(ops in prop::collection::vec(op(), 1..40)) {
        let mut store = Store::default();
        for (index, op) in (1..).zip(&ops) {
            let write = op.as_write();
            let at = EntryMoment { index, now_ms: op.stamp() };
            let (before, growth) = (store.stored_bytes(), write.growth_bytes(&store));
            let expiring = store.expiring();
            store.apply(write, at);
            // An expiry time takes 16 bytes, and a full store allows that.
            let growth = growth + 16 * store.expiring().saturating_sub(expiring);
            // In a transaction, earlier steps may have made a value long enough to grow by blocks.
            let is_transaction = matches!(op, Op::Transaction(..));
            let appends = usize::from(is_transaction) * format!("{op:?}").matches("Append").count();
            let growth = growth + 3 * 1024 * appends;
            prop_assert!(
                store.stored_bytes() <= before + growth,
                "{op:?}: {before} and {growth} bytes became {}", store.stored_bytes()
            );
        }
    }
}

#[test]
fn a_value_that_is_no_longer_than_before_needs_no_room() {
    let mut store = Store::default();
    let at = EntryMoment { index: 1, now_ms: 0 };
    assert_eq!(put("key", "value").growth_bytes(&store), 8 + ITEM_BYTES);
    store.apply(put("key", "value"), at);
    assert_eq!(store.stored_bytes(), 8 + ITEM_BYTES);
    assert_eq!(put("key", "other").growth_bytes(&store), 0);
    assert_eq!(put("key", "longer").growth_bytes(&store), 1);
    let append = WriteOp::Append { key: b"key", value: b"xy", bytes_max: 100 };
    assert_eq!(append.growth_bytes(&store), 2);
    store.apply(put("n", "8"), at);
    assert_eq!(increment("n", 1).growth_bytes(&store), 0);
    assert_eq!(increment("n", 2).growth_bytes(&store), 1);
    assert!(put("key", "value").grows() && append.grows());
    let remove = WriteOp::Remove { key: b"key", expected: None, get: false };
    for op in [delete("key"), remove, WriteOp::Flush] {
        assert_eq!((op.grows(), op.growth_bytes(&store)), (false, 0));
    }
}

/// A full store refuses such commands, and no others.
#[test]
fn a_command_that_depends_on_the_time_grows_if_it_writes_a_value() {
    let key = || b"key".to_vec();
    let set = || Op::SetUntil(1, key(), b"1".to_vec(), When::Always, false, Expiry::Never);
    let expire = || Op::Expire(1, key(), Expiry::After(1), TimeCondition::Always, false);
    let read = || super::transactions::read(&["key"]);
    let together = |parts| Op::Transaction(1, Together::new(Vec::new(), 100, parts));
    for (op, grows) in [
        (set(), true),
        (expire(), false),
        (Op::RemoveExpired(1, 5), false),
        (together(vec![]), false),
        (together(vec![read(), Part::Write(Op::Delete(key())), Part::Write(expire())]), false),
        (together(vec![read(), Part::Write(Op::Put(key(), b"1".to_vec()))]), true),
        (together(vec![Part::Write(set()), read()]), true),
    ] {
        assert_eq!(op.as_write().grows(), grows, "{op:?}");
    }
}

#[test]
fn the_estimate_holds_in_a_database_that_was_never_used() {
    let words: [&[u8]; 7] = [b"mset", b"a", b"1", b"b", b"2", b"c", b"3"];
    let Some(raftkv_kv::Request::Write { command }) = store_request(5, &words) else {
        panic!("it is a write")
    };
    let Ok(Command::Write { op, .. }) = Command::decode(&command) else { panic!("it is valid") };
    let mut store = Store::default();
    let growth = op.growth_bytes(&store);
    store.apply(op, EntryMoment { index: 1, now_ms: 0 });
    assert_eq!((growth, store.stored_bytes()), (3 * (2 + ITEM_BYTES), growth));
}
