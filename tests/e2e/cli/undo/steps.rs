//! The step of an undo, written by hand as wire-protocol.md describes it.

use super::{last_index, send, single_node};
use crate::support::processes::Cluster;
use crate::support::processes::forger::Forger;
use raftkv_kv::{Answer, Outcome, Request};
use raftkv_protocol::binary::client::{ReplyBody, ReplyFrame, RequestBody, RequestFrame};
use raftkv_protocol::binary::frame::put_frame;
use raftkv_protocol::binary::hello::Speaker;

fn blob(bytes: &[u8]) -> Vec<u8> {
    [&(bytes.len() as u32).to_be_bytes(), bytes].concat()
}

/// Adds one element to the key `k` of database 0.
fn step(seen: u64, key_type: u8, name: &[u8], value: &[u8]) -> Vec<u8> {
    let head = [&[43][..], &1_u64.to_be_bytes(), &[16], &seen.to_be_bytes()].concat();
    let patch = [&[0][..], &blob(b"k"), &[0; 16], &[0, key_type, 0, 1], &[0; 8]].concat();
    [head, patch, vec![0, 0, 0, 1], blob(name), blob(value), vec![1], vec![0; 8]].concat()
}

fn connect(cluster: &Cluster) -> Forger {
    Forger::connect(cluster, 0, Speaker::Client { name: "test".into() }).0
}

fn is_accepted(client: &mut Forger, command: &[u8]) -> bool {
    let (body, mut bytes) =
        (RequestBody::Ask(Request::Write { command: command.into() }), Vec::new());
    put_frame(&mut bytes, |out| RequestFrame { id: 1, body }.encode(out));
    client.send_bytes(&bytes);
    let reply = ReplyFrame::decode(&client.next_payload().unwrap()).unwrap().body;
    matches!(reply, ReplyBody::Answer(Answer::Written { outcome: Outcome::Swapped(true), .. }))
}

/// Promise: `cltraft undo` brings back what was lost once, and loses no later write, also through
/// crashes.
#[test]
fn a_step_is_applied_once_and_never_after_a_removal_that_it_has_not_seen() {
    let (cluster, mut redis) = single_node(&[]);
    let mut client = connect(&cluster);
    for (unseen, expected) in [
        ("DEL k", None),
        ("HDEL k f", None),
        ("HSET k f 1", None),
        ("FLUSHDB", None),
        ("DEL other", Some("5")),
        ("HDEL k other", Some("5")),
        ("HSET k other 1", Some("5")),
        ("HINCRBY k f 2", Some("7")),
    ] {
        send(&mut redis, ["DEL k"]);
        let step = step(last_index(&cluster), 2, b"f", b"5");
        send(&mut redis, [unseen]);
        assert_eq!(is_accepted(&mut client, &step), expected.is_some(), "{unseen}");
        assert!(!is_accepted(&mut client, &step), "{unseen}");
        assert_eq!(
            Some(&redis.ask("HGET k f")[..]).filter(|it| !["1", "(nil2)"].contains(it)),
            expected
        );
    }
    assert!(!is_accepted(&mut client, &step(u64::MAX, 2, b"f", b"5")));
}

#[test]
fn no_changed_byte_of_a_step_harms_a_node() {
    let (cluster, mut redis) = single_node(&[]);
    let (mut client, mut accepted) = (connect(&cluster), 0);
    for key_type in 0..6 {
        send(&mut redis, ["DEL k"]);
        for (at, byte) in (18..69).flat_map(|at| [(at, 2), (at, 255)]) {
            let mut step = step(last_index(&cluster), key_type, &[5], b"1");
            step[at] = byte;
            accepted += usize::from(is_accepted(&mut client, &step));
        }
        redis.ask("DUMP k");
    }
    assert!(accepted > 100);
    redis.expect(&[("SAVE", "+OK")]);
}
