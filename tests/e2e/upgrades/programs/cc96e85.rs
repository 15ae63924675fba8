//! A program for release cc96e85. It never changes.

use raftkv::client::{Change, Client, ClientConfig, ClientError, StreamEvent, Why, parse_address};
use raftkv::kv::{self, Blobs, Expiry, MemberRequest, Outcome, Range, Refusal};
use std::ops::ControlFlow;
use std::sync::mpsc;
use std::time::Duration;

pub fn run(server: &str) {
    assert_eq!(parse_address("raft-0", Some(6000)), Ok(("raft-0".to_owned(), 6000)));
    let timeout = Some(Duration::from_secs(60));
    let config = ClientConfig { total_timeout: timeout, ..ClientConfig::new([server]) };
    let (sender, leaders) = mpsc::channel();
    let mut client = Client::new(config.clone()).on_change(move |change: &Change| match change {
        Change::Leader { server, .. } => drop(sender.send(server.clone())),
        Change::NoLeader { .. } => {}
    });

    assert_eq!(client.put(b"a", b"1").unwrap().outcome, Outcome::Put);
    assert_eq!(leaders.try_recv().unwrap(), server);
    assert_eq!(client.increment(b"a", 2).unwrap().outcome, Outcome::Counter(3));
    let swapped = client.compare_and_set(b"a", Some(b"3"), b"x").unwrap();
    assert_eq!(swapped.outcome, Outcome::Swapped(true));
    let Err(ClientError::NotDone { why, .. }) = client.increment(b"a", 1) else { panic!("done") };
    assert_eq!(why, Why::Refused(Refusal::NotAnInteger));

    let written = client.put_until(b"b", b"2", Expiry::After(600_000)).unwrap();
    assert_eq!(written.outcome, Outcome::Changed { done: true, old: None });
    assert!(client.expiry(b"b").unwrap().now > 0);
    let pairs = Blobs::to_bytes([&b"c"[..], b"3"]);
    client.put_many(Blobs::new(&pairs).unwrap()).unwrap();
    assert_eq!(client.delete(b"a").unwrap().outcome, Outcome::Deleted(true));
    let (start, end, pattern) = (b""[..].into(), None, None);
    let all = Range {
        start,
        end,
        reverse: false,
        pattern,
        with_values: true,
        keys_max: 9,
        partial: true,
    };
    assert_eq!(client.range(all).unwrap().pairs[1], (b"c".to_vec(), Some(b"3".to_vec())));
    assert_eq!(client.digest().unwrap().keys, 2);
    assert!(!client.status(server).unwrap().is_empty());
    client.member(MemberRequest::Transfer { to: Some("raft-0".to_owned()) }).unwrap();

    let mut seen = Vec::new();
    let on_event = |event| match event {
        StreamEvent::Begun { .. } => {
            client.delete(b"c").unwrap();
            ControlFlow::Continue(())
        }
        StreamEvent::Changes { changes, .. } => {
            seen = changes;
            ControlFlow::Break(())
        }
        StreamEvent::Progress { .. } | StreamEvent::Lost { .. } => ControlFlow::Continue(()),
    };
    Client::new(config).changes(b"c", None, on_event).unwrap();
    assert!(matches!(&seen[..], [kv::Change::Deleted { key }] if **key == *b"c"), "{seen:?}");
}
