//! Messages between nodes, at the edge of what makes sense.

use super::payload_of;
use raftkv_node::{NodeMessage, Standing};
use raftkv_protocol::binary::peer::{self, NUMBER_MAX};
use raftkv_raft::{Entry, Message, Payload};
use std::rc::Rc;

fn ballot(term: u64, last_log_index: u64, last_log_term: u64) -> Message {
    Message::RequestVote { term, last_log_index, last_log_term, by_leader: false }
}

fn entry(term: u64, index: u64) -> Entry {
    Entry { term, index, payload: Payload::Noop }
}

pub fn append(term: u64, prev: (u64, u64), entries: Vec<Entry>) -> Message {
    Message::AppendEntries {
        term,
        prev_log_index: prev.0,
        prev_log_term: prev.1,
        leader_commit: 0,
        round: 0,
        entries,
    }
}

/// The piece of a snapshot that ends `after` bytes behind the last place that there is.
fn last_piece(after: u64) -> Message {
    let data: Rc<[u8]> = b"piece"[..].into();
    Message::InstallSnapshot {
        term: 3,
        last_included_index: 7,
        last_included_term: 2,
        offset: NUMBER_MAX - data.len() as u64 + after,
        data,
        done: true,
    }
}

fn decoded(message: Message) -> Result<NodeMessage, String> {
    let payload = payload_of(|out| peer::put_message(&NodeMessage::Raft(message), out));
    peer::read_message(&payload).map_err(|malformed| malformed.0.to_owned())
}

#[test]
fn messages_that_make_no_sense_to_raft_are_malformed() {
    let last = NUMBER_MAX;
    for (nonsense, named) in [
        (ballot(0, 0, 0), "term"),
        (ballot(last + 1, 0, 0), "term"),
        (ballot(3, 0, 1), "last log entry"),
        (ballot(3, 1, 0), "last log entry"),
        (ballot(3, 1, 4), "last log entry"),
        (ballot(3, last + 1, 1), "last log entry"),
        (Message::VoteReply { term: 0, granted: false }, "term"),
        (Message::PreVoteReply { term: 0, granted: true }, "term"),
        (append(3, (0, 0), vec![entry(0, 1)]), "term of an entry"),
        (append(3, (0, 0), vec![entry(4, 1)]), "term of an entry"),
        (append(3, (0, 0), vec![entry(3, 1), entry(2, 2)]), "term of an entry"),
        (append(3, (7, 2), vec![entry(1, 8)]), "term of an entry"),
        (append(3, (last, 2), vec![entry(3, last + 1)]), "index of an entry"),
        (last_piece(1), "offset"),
    ] {
        let error = decoded(nonsense.clone()).expect_err(&format!("{nonsense:?}"));
        assert!(error.starts_with(named), "{nonsense:?}: {error}");
    }
}

#[test]
fn messages_at_the_edge_of_sense_are_taken() {
    for message in [
        Message::PreVoteReply { term: 0, granted: false },
        ballot(1, 0, 0),
        ballot(NUMBER_MAX, NUMBER_MAX, NUMBER_MAX),
        append(3, (0, 0), vec![entry(1, 1), entry(1, 2), entry(3, 3)]),
        append(3, (NUMBER_MAX - 1, 3), vec![entry(3, NUMBER_MAX)]),
        append(3, (NUMBER_MAX, 3), vec![]),
        last_piece(0),
    ] {
        assert_eq!(decoded(message.clone()), Ok(NodeMessage::Raft(message)));
    }
}

/// The message claims one more, or four billion entries, but the frame only has two.
#[test]
fn a_count_of_entries_beyond_the_bytes_is_refused_before_anything_is_reserved() {
    let message = NodeMessage::Raft(append(3, (0, 0), vec![entry(1, 1), entry(2, 2)]));
    let mut payload = payload_of(|out| peer::put_message(&message, out));
    let count = 1 + 5 * 8..1 + 5 * 8 + 4;
    assert_eq!(payload[count.clone()], [0, 0, 0, 2]);
    for claimed in [3, u32::MAX] {
        payload[count.clone()].copy_from_slice(&claimed.to_be_bytes());
        let error = peer::read_message(&payload).unwrap_err();
        assert_eq!(error.0, "number of entries: more than there are bytes");
    }
}

#[test]
fn a_member_has_a_cluster() {
    let standing = |standing| NodeMessage::Standing { question: 1, standing };
    let member = |cluster_id| standing(Standing::Member { cluster_id });
    for (message, is_valid) in [
        (standing(Standing::Empty), true),
        (standing(Standing::Contacted), true),
        (standing(Standing::Lost), true),
        (member(1), true),
        (member(0), false),
    ] {
        let payload = payload_of(|out| peer::put_message(&message, out));
        assert_eq!(peer::read_message(&payload).ok(), is_valid.then_some(message));
    }
}

/// A block for each command would need an allocation for each entry.
#[test]
fn the_commands_of_a_message_are_parts_of_one_block() {
    let commands = [&b"first"[..], b"", b"third"];
    let of = |command: &[u8]| Payload::Command(command.into());
    let sent: Vec<Entry> = (1..)
        .zip(commands)
        .map(|(index, bytes)| Entry { term: 1, index, payload: of(bytes) })
        .collect();
    let message = NodeMessage::Raft(append(1, (0, 0), sent.clone()));
    let payload = payload_of(|out| peer::put_message(&message, out));
    let Ok(NodeMessage::Raft(Message::AppendEntries { entries, .. })) =
        peer::read_message(&payload)
    else {
        panic!("what was encoded can be decoded")
    };
    assert_eq!(entries, sent);
    let places = |entries: &[Entry]| -> Vec<usize> {
        let place = |entry: &Entry| match &entry.payload {
            Payload::Command(bytes) => bytes.as_ptr().addr(),
            _ => unreachable!("commands were sent"),
        };
        entries.iter().map(place).collect()
    };
    // Two commands are separated by the term, the length and the kind of the second one.
    const HEAD_BYTES: usize = 13;
    let places = places(&entries);
    assert_eq!([places[1] - places[0], places[2] - places[1]], [5 + HEAD_BYTES, HEAD_BYTES]);
}
