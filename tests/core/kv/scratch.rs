//! A small state in which scripts try out their commands.

use super::*;
use raftkv_kv::LeaseChange;

#[test]
fn a_scratch_has_an_item_as_it_is_elsewhere_with_its_lease() {
    let mut machine = Machine::default();
    apply(&mut machine, Command::Lease(LeaseChange::Grant { id: 5, ttl_ms: 1000 }));
    let expiry = Expiry::Lease(5);
    let set = Op::SetUntil(1, b"a".into(), b"7".to_vec(), When::Always, false, expiry);
    apply(&mut machine, Command::Write { request: None, op: set.as_write() });
    let item = machine.store().item(b"a").expect("it was just written");
    let mut scratch = Store::scratch();
    scratch.adopt(b"a", item.clone());
    assert_eq!(scratch.item(b"a"), Some(item));
    let other = Op::SetUntil(1, b"b".into(), b"1".to_vec(), When::Always, false, expiry);
    let done = Outcome::Changed { done: true, old: None };
    assert_eq!(scratch.apply(other.as_write(), AT), done, "the lease is there, too");
    assert_eq!(scratch.apply(increment("a", 1), AT), Outcome::Counter(8));
    assert_eq!(machine.store().get(b"a").as_deref(), Some(&b"7"[..]));
}

#[test]
fn the_next_script_finds_an_empty_scratch() {
    let mut scratch = Store::scratch();
    for count in [3, 100] {
        let keys: Vec<String> = (0..count).map(|key| key.to_string()).collect();
        for key in &keys {
            scratch.apply(put(key, "1"), AT);
        }
        scratch.apply(WriteOp::Put { key: b"0", value: &[b'x'; 10_000] }, AT);
        scratch.apply(delete("0"), AT);
        scratch.empty_scratch(keys.iter().map(|key| key.as_bytes()));
        assert!(scratch.is_empty() && scratch.leases().is_empty(), "{count} keys");
        assert_eq!((scratch.digest(), scratch.garbage_items()), (0, 0), "{count} keys");
    }
}

#[test]
fn a_scratch_keeps_no_changes() {
    let mut scratch = Store::scratch();
    scratch.apply(put("a", "1"), AT);
    assert_eq!(scratch.history().bytes(), 0);
    assert!(scratch.changes_since(AT.index).is_err());
}
