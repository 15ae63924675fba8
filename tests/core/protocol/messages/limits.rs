//! The longest messages fit their frames.

use super::payload_of;
use super::peers::append;
use raftkv_kv::{Command, FailureCode, Request, RequestId, WriteOp};
use raftkv_node::NodeMessage;
use raftkv_protocol::Limits;
use raftkv_protocol::binary::client::{ReplyBody, ReplyFrame, RequestBody, RequestFrame};
use raftkv_protocol::binary::forward::of_fields;
use raftkv_protocol::binary::peer;
use raftkv_protocol::binary::validate_limits;
use raftkv_protocol::binary::{client_frame_bytes_max, peer_frame_bytes_max};
use raftkv_raft::{Entry, Payload};

fn write(op: WriteOp<'_>) -> Request {
    let request = Some(RequestId { session: u64::MAX, sequence: u64::MAX });
    Request::Write { command: Command::Write { request, op }.to_bytes().into() }
}

#[test]
fn the_longest_request_fits_the_frames_and_a_longer_one_is_too_large() {
    let limits = Limits { key_bytes_max: 30, value_bytes_max: 50_000 };
    let swap = |key: usize, expected: usize, value: usize| {
        let (key, expected, value) = (vec![1; key], vec![2; expected], vec![3; value]);
        let expected = Some(expected.as_slice());
        write(WriteOp::CompareAndSet { key: &key, expected, value: &value })
    };
    let longest = swap(30, 50_000, 50_000);
    assert_eq!(limits.check(&longest), Ok(()));
    let body = RequestBody::Ask(longest.clone());
    let payload = payload_of(|out| RequestFrame { id: u64::MAX, body }.encode(out));
    assert!(payload.len() <= client_frame_bytes_max(&limits));
    let forward = NodeMessage::Forward(of_fields(u64::MAX, 1, longest));
    let payload = payload_of(|out| peer::put_message(&forward, out));
    assert!(payload.len() <= peer_frame_bytes_max(&limits));

    for (request, what) in [
        (swap(31, 1, 1), "key of 31 bytes"),
        (swap(1, 50_001, 1), "value of 50001 bytes"),
        (swap(1, 1, 50_001), "value of 50001 bytes"),
        (Request::Get { key: vec![0; 31].into() }, "key of 31 bytes"),
    ] {
        let failure = limits.check(&request).unwrap_err();
        assert_eq!(failure.code, FailureCode::TooLarge);
        assert!(failure.message.starts_with(what), "{}", failure.message);
    }
}

/// Test nodes may have limits of a few bytes, but their status has its usual length.
#[test]
fn a_status_fits_a_frame_however_small_the_limits_are() {
    let limits = Limits { key_bytes_max: 1, value_bytes_max: 1 };
    let fields = (0..100).map(|i| (format!("field_number_{i}"), "x".repeat(100))).collect();
    let payload =
        payload_of(|out| ReplyFrame { id: 1, body: ReplyBody::Status(fields) }.encode(out));
    assert!(payload.len() <= client_frame_bytes_max(&limits));
}

/// A leader fills a batch until it is full. So the last entry may be the longest that exists.
#[test]
fn a_full_batch_and_one_longest_entry_fit_a_frame_between_nodes() {
    let limits = Limits::default();
    let longest = client_frame_bytes_max(&limits) - 1024 + 60;
    let mut entries = Vec::new();
    let mut cost = 0;
    while cost < raftkv_protocol::binary::PEER_BATCH_BYTES_MAX {
        let last =
            cost + Entry::OVERHEAD_BYTES + 1 >= raftkv_protocol::binary::PEER_BATCH_BYTES_MAX;
        let command = vec![7; if last { longest } else { 1 }];
        let index = entries.len() as u64 + 1;
        let entry = Entry { term: 1, index, payload: Payload::Command(command.into()) };
        cost += entry.cost_bytes();
        entries.push(entry);
    }
    let message = NodeMessage::Raft(append(1, (0, 0), entries));
    let payload = payload_of(|out| peer::put_message(&message, out));
    assert!(payload.len() <= peer_frame_bytes_max(&limits));
}

#[test]
fn limits_that_no_frame_can_hold_are_refused_at_the_start() {
    assert_eq!(validate_limits(&Limits::default()), Ok(()));
    let huge = Limits { key_bytes_max: 10, value_bytes_max: u32::MAX };
    assert!(validate_limits(&huge).unwrap_err().contains("lower the limit of values"));
}
