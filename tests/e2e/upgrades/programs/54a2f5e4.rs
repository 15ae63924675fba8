//! A program for release 54a2f5e4. That release has added no call, but its feature level has another
//! digest of long strings. The program never changes.

use raftkv::client::{Client, ClientConfig};
use raftkv::kv::MemberRequest;

pub fn run(server: &str) {
    let mut client = Client::new(ClientConfig::new([server]));
    client.put(b"long", &[b'v'; 10_000]).unwrap();
    let [at_8, at_9] = [8, 9].map(|level| {
        client.member(MemberRequest::Level { level }).unwrap();
        client.digest().unwrap()
    });
    assert_ne!(at_8.digest, at_9.digest);
    assert_eq!((at_8.keys, at_9.keys), (1, 1));
}
