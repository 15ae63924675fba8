//! A program for release 2287239b. That release has added no call, but takes longer keys and values. The
//! program never changes.

use raftkv::client::{Client, ClientConfig};

pub fn run(server: &str) {
    let mut client = Client::new(ClientConfig::new([server]));
    let (key, value) = (vec![b'k'; 64 << 10], vec![b'v'; 3 << 20]);
    client.put(&key, &value).unwrap();
    assert!(client.get(&key).unwrap().value.is_some_and(|found| *found == *value));
    assert!(client.owned().delete(&key).unwrap().value);
    assert_eq!(client.digest().unwrap().keys, 0);
}
