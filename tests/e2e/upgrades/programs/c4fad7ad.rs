//! A program for release c4fad7ad. That release has added no call, but a cluster can go to its feature
//! level and back. The program never changes.

use raftkv::client::{Client, ClientConfig, MemberRequest};

pub fn run(server: &str) {
    let mut client = Client::new(ClientConfig::new([server]));
    for level in [10, 9, 10] {
        client.member(MemberRequest::Level { level }).unwrap();
        client.put(b"level", &level.to_be_bytes()).unwrap();
        assert_eq!(client.get(b"level").unwrap().value.as_deref(), Some(&level.to_be_bytes()[..]));
    }
}
