//! A program for release 5b691a0, with the calls that it has added. It never changes.

use raftkv::client::{Client, ClientConfig, Expiry};
use std::time::Duration;

pub fn run(server: &str) {
    let mut client = Client::new(ClientConfig::new([server]));
    client.grant_lease_as(7, Duration::from_secs(60)).unwrap();
    let mut calls = client.owned();
    let first = calls.put(b"a", b"1").unwrap().index;
    assert!(calls.put_many(&[(b"b", b"2"), (b"c", b"3")]).unwrap().index > first);
    assert!(calls.compare_and_set(b"a", Some(b"1"), b"5").unwrap().value);
    assert_eq!(calls.increment(b"a", 1).unwrap().value, 6);
    assert!(calls.delete(b"b").unwrap().value);
    assert!(calls.get(b"b").unwrap().value.is_none());
    assert!(calls.expire(b"c", Expiry::Never).is_ok());
    calls.put_until(b"d", b"4", Expiry::Lease(7)).unwrap();
    assert_eq!(calls.lease(7, true).unwrap().unwrap().keys, [b"d"]);
    let removed = std::thread::spawn(move || client.owned().remove_all()).join().unwrap();
    assert!(removed.unwrap().index > first);
}
