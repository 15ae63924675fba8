//! A program for release 6cdf30f8. That release has added no call, but a cluster can go to its feature
//! level and back. The program never changes.

use raftkv::client::{Client, ClientConfig, MemberRequest};

pub fn run(server: &str) {
    let mut client = Client::new(ClientConfig::new([server]));
    for level in [11, 10, 11] {
        client.member(MemberRequest::Level { level }).unwrap();
        client.put(b"level", &level.to_be_bytes()).unwrap();
        assert_eq!(client.get(b"level").unwrap().value.as_deref(), Some(&level.to_be_bytes()[..]));
    }
}
