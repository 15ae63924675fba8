//! The calls whose results can leave their thread.

use crate::support::processes::Cluster;
use raftkv::client::Expiry;
use raftkv::client::owned::Change;
use std::ops::ControlFlow;
use std::time::Duration;

fn sent<T: Send + 'static>(result: T) -> T {
    std::thread::spawn(|| result).join().unwrap()
}

#[test]
fn results_are_typed_and_can_be_sent_to_another_thread() {
    let cluster = Cluster::start(1, &[]);
    let mut client = sent(cluster.client());
    let lease = client.grant_lease(Duration::from_secs(600)).unwrap();
    let mut calls = client.owned();

    let first = sent(calls.put_many(&[(b"a", b"1"), (b"b", b"2")])).unwrap().index;
    assert_eq!(sent(calls.increment(b"a", 4)).unwrap().value, 5);
    assert!(!sent(calls.compare_and_set(b"a", Some(b"1"), b"x")).unwrap().value);
    assert!(sent(calls.delete(b"b")).unwrap().value);
    assert!(!sent(calls.expire(b"b", Expiry::After(1))).unwrap().value);
    assert!(sent(calls.expire(b"a", Expiry::After(600_000))).unwrap().value);
    sent(calls.put_until(b"c", b"3", Expiry::Lease(lease))).unwrap();
    assert_eq!(sent(calls.lease(lease, true)).unwrap().unwrap().keys, [b"c"]);
    let page = sent(calls.range(b"", None, 1)).unwrap();
    assert_eq!(page.pairs, [(b"a".to_vec(), Some(b"5".to_vec()))]);
    assert_eq!(page.next.as_deref(), Some(&b"c"[..]));

    let mut seen = Vec::new();
    let on_changes = |_, changes| {
        seen.extend(sent(changes));
        if seen.len() < 2 { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
    };
    calls.changes(b"b", Some(first), on_changes).unwrap();
    let key = b"b".to_vec();
    assert_eq!(
        seen,
        [Change::Set { key: key.clone(), value: b"2".to_vec() }, Change::Deleted { key }]
    );

    sent(calls.put(b"d", b"4")).unwrap();
    sent(calls.remove_all()).unwrap();
    assert_eq!(sent(calls.get(b"d")).unwrap().value, None);
}
