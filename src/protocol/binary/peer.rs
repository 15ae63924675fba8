//! Messages between nodes, as payloads of frames.
//!
//! A message must also make sense before the core sees it. Numbers begin where the paper begins them,
//! and stay so far below their end that adding to them is safe. The terms of a log never fall. So if the
//! core still finds a contradiction, that is a bug of its own.

use super::client::{answer_kind, put_answer_body, read_answer};
use super::hello::{put_standing, read_standing};
use super::{MessageKind, forward, notice};
use raftkv_node::{Applicant, DiskSpace, NodeMessage};
use raftkv_raft::payload::{
    ADDRESS_BYTES_MAX, NAME_BYTES_MAX, put_membership, put_payload, read_membership, read_payload,
    read_text,
};
use raftkv_raft::{AppendOutcome, Bytes, Entry, INDEX_MAX, Index, Message, Payload, Term};
use raftkv_util::codec::{
    Malformed, Reader, put_blob, put_bool, put_sized, put_u8, put_u16, put_u32, put_u64,
};
use std::rc::Rc;
use std::time::Duration;

/// The end of terms, log indexes and read rounds. No cluster ever gets there.
pub const NUMBER_MAX: u64 = INDEX_MAX;

/// The shortest entry, in bytes: its term, its length and its kind.
const ENTRY_BYTES_MIN: usize = 13;

const REJECTED: u8 = 0;
const ACCEPTED: u8 = 1;

/// Appends a message as the payload of a frame.
pub fn put_message(message: &NodeMessage, out: &mut Vec<u8>) {
    match message {
        NodeMessage::Raft(message) => put_raft(out, message),
        NodeMessage::Notice { term, notice } => notice::put(*term, notice, out),
        NodeMessage::Forward(request) => forward::put(request, out),
        NodeMessage::ForwardReply { id, answer } => {
            put_u8(out, MessageKind::ForwardReply as u8);
            put_u64(out, *id);
            put_u8(out, answer_kind(answer) as u8);
            put_answer_body(out, answer);
        }
        NodeMessage::DigestReport { index, digest } => {
            put_point(out, MessageKind::DigestReport, *index, *digest);
        }
        NodeMessage::Diverged { index, digest } => {
            put_point(out, MessageKind::Diverged, *index, *digest);
        }
        NodeMessage::Found(membership) => {
            put_u8(out, MessageKind::Found as u8);
            put_membership(out, membership);
        }
        NodeMessage::Applies(applicant) => {
            put_u8(out, MessageKind::Applies as u8);
            put_u64(out, applicant.id);
            put_blob(out, applicant.name.as_bytes());
            put_blob(out, applicant.address.as_bytes());
        }
        NodeMessage::AskStanding { question } => {
            put_u8(out, MessageKind::AskStanding as u8);
            put_u64(out, *question);
        }
        NodeMessage::Standing { question, standing } => {
            put_u8(out, MessageKind::Standing as u8);
            put_u64(out, *question);
            put_standing(out, *standing);
        }
        NodeMessage::Acknowledged { leader_term, index, term } => {
            put_numbers(out, MessageKind::Acknowledged, &[*leader_term, *index, *term]);
        }
        NodeMessage::NodeStatus { disk, http_port, stays_learner } => {
            put_u8(out, MessageKind::NodeStatus as u8);
            put_u8(out, disk_code(*disk));
            put_u16(out, *http_port);
            put_bool(out, *stays_learner);
        }
        NodeMessage::RequestPromise { term, asked_at } => {
            put_numbers(out, MessageKind::RequestPromise, &[*term, micros(asked_at)]);
        }
        NodeMessage::Promise { term, asked_at, length } => {
            put_numbers(out, MessageKind::Promise, &[*term, micros(asked_at), micros(length)]);
        }
    }
}

fn put_numbers(out: &mut Vec<u8>, kind: MessageKind, numbers: &[u64]) {
    put_u8(out, kind as u8);
    numbers.iter().for_each(|number| put_u64(out, *number));
}

/// It is rounded down, which only shortens a read lease.
pub(super) fn micros(time: &Duration) -> u64 {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX)
}

fn disk_code(disk: DiskSpace) -> u8 {
    match disk {
        DiskSpace::Ok => 0,
        DiskSpace::Low => 1,
        DiskSpace::Full => 2,
    }
}

fn put_point(out: &mut Vec<u8>, kind: MessageKind, index: Index, digest: u64) {
    put_u8(out, kind as u8);
    put_u64(out, index);
    put_u64(out, digest);
}

/// Reads the payload of a frame. All commands in it are copied together into one block, which the log
/// keeps.
pub fn read_message(payload: &[u8]) -> Result<NodeMessage, Malformed> {
    let mut reader = Reader::new(payload);
    let message = match MessageKind::read(&mut reader)? {
        MessageKind::Forward => NodeMessage::Forward(forward::read(0, &mut reader)?),
        MessageKind::ForwardAllowed => NodeMessage::Forward(forward::read_allowed(&mut reader)?),
        MessageKind::ForwardNamed => NodeMessage::Forward(forward::read_named(&mut reader)?),
        MessageKind::Notice => notice::read(&mut reader)?,
        MessageKind::ForwardReply => NodeMessage::ForwardReply {
            id: reader.u64("forward id")?,
            answer: read_answer(MessageKind::read(&mut reader)?, &mut reader)?,
        },
        MessageKind::DigestReport => NodeMessage::DigestReport {
            index: number(&mut reader, "log index")?,
            digest: reader.u64("digest")?,
        },
        MessageKind::Diverged => NodeMessage::Diverged {
            index: number(&mut reader, "log index")?,
            digest: reader.u64("digest")?,
        },
        MessageKind::Found => NodeMessage::Found(Rc::new(read_membership(&mut reader)?)),
        MessageKind::Applies => NodeMessage::Applies(Applicant {
            id: reader.u64("applicant's id")?,
            name: read_text(&mut reader, "applicant's name", NAME_BYTES_MAX)?,
            address: read_text(&mut reader, "applicant's address", ADDRESS_BYTES_MAX)?,
        }),
        MessageKind::AskStanding => NodeMessage::AskStanding { question: reader.u64("question")? },
        MessageKind::Standing => NodeMessage::Standing {
            question: reader.u64("question")?,
            standing: read_standing(&mut reader)?,
        },
        MessageKind::Acknowledged => {
            let leader_term = term_of_message(&mut reader)?;
            let index = number(&mut reader, "log index")?;
            let term = number(&mut reader, "term of an entry")?;
            NodeMessage::Acknowledged { leader_term, index, term }
        }
        MessageKind::NodeStatus => {
            let code = reader.u8("room on the disk")?;
            let disk = DiskSpace::ALL.into_iter().find(|disk| disk_code(*disk) == code);
            let disk = disk.ok_or(Malformed("room on the disk"))?;
            NodeMessage::NodeStatus {
                disk,
                http_port: reader.u16("port for HTTP")?,
                stays_learner: reader.bool("whether it stays a learner")?,
            }
        }
        kind @ (MessageKind::RequestPromise | MessageKind::Promise) => {
            read_promise(kind, &mut reader)?
        }
        kind => NodeMessage::Raft(read_raft(kind, &mut reader)?),
    };
    reader.finish("message: bytes after its end")?;
    Ok(message)
}

fn read_promise(kind: MessageKind, reader: &mut Reader<'_>) -> Result<NodeMessage, Malformed> {
    let term = term_of_message(reader)?;
    let asked_at = Duration::from_micros(reader.u64("time of the request")?);
    if kind == MessageKind::RequestPromise {
        return Ok(NodeMessage::RequestPromise { term, asked_at });
    }
    let length = Duration::from_micros(reader.u64("length of the promise")?);
    Ok(NodeMessage::Promise { term, asked_at, length })
}

fn put_raft(out: &mut Vec<u8>, message: &Message) {
    match message {
        Message::RequestPreVote { term, last_log_index, last_log_term } => {
            put_ballot(out, MessageKind::RequestPreVote, *term, *last_log_index, *last_log_term);
        }
        Message::RequestVote { term, last_log_index, last_log_term, by_leader } => {
            put_ballot(out, MessageKind::RequestVote, *term, *last_log_index, *last_log_term);
            put_bool(out, *by_leader);
        }
        Message::PreVoteReply { term, granted } => {
            put_vote(out, MessageKind::PreVoteReply, *term, *granted)
        }
        Message::VoteReply { term, granted } => {
            put_vote(out, MessageKind::VoteReply, *term, *granted)
        }
        Message::AppendEntries {
            term,
            prev_log_index,
            prev_log_term,
            leader_commit,
            round,
            entries,
        } => {
            put_u8(out, MessageKind::AppendEntries as u8);
            for number in [term, prev_log_index, prev_log_term, leader_commit, round] {
                put_u64(out, *number);
            }
            put_entries(out, *prev_log_index, entries);
        }
        Message::AppendReply { term, round, outcome } => {
            put_u8(out, MessageKind::AppendReply as u8);
            put_u64(out, *term);
            put_u64(out, *round);
            put_append_outcome(out, outcome);
        }
        Message::InstallSnapshot {
            term,
            last_included_index,
            last_included_term,
            offset,
            data,
            done,
        } => {
            put_u8(out, MessageKind::InstallSnapshot as u8);
            for number in [term, last_included_index, last_included_term, offset] {
                put_u64(out, *number);
            }
            put_bool(out, *done);
            put_blob(out, data);
        }
        Message::TimeoutNow { term } => {
            put_u8(out, MessageKind::TimeoutNow as u8);
            put_u64(out, *term);
        }
        Message::SnapshotReply { term, last_included_index, last_included_term, offset } => {
            put_u8(out, MessageKind::SnapshotReply as u8);
            for number in [term, last_included_index, last_included_term, offset] {
                put_u64(out, *number);
            }
        }
    }
}

fn put_ballot(
    out: &mut Vec<u8>,
    kind: MessageKind,
    term: Term,
    last_index: Index,
    last_term: Term,
) {
    put_u8(out, kind as u8);
    put_u64(out, term);
    put_u64(out, last_index);
    put_u64(out, last_term);
}

fn put_vote(out: &mut Vec<u8>, kind: MessageKind, term: Term, granted: bool) {
    put_u8(out, kind as u8);
    put_u64(out, term);
    put_bool(out, granted);
}

/// For entries that end with a command of at least `bytes_min`: the encoding up to that command, and the
/// command, which is all the rest.
#[inline]
pub fn split_long_command(message: &Message, bytes_min: usize) -> Option<(Vec<u8>, Bytes)> {
    let Message::AppendEntries { entries, .. } = message else { return None };
    let Payload::Command(command) = &entries.last()?.payload else { return None };
    if command.len() < bytes_min {
        return None;
    }
    let (mut without, mut head) = (message.clone(), Vec::new());
    if let Message::AppendEntries { entries, .. } = &mut without {
        entries.last_mut()?.payload = Payload::Command(command.suffix(0));
    }
    put_raft(&mut head, &without);
    // The head ends with the length of the payload, and its kind.
    let kind = head.pop()?;
    head.truncate(head.len() - size_of::<u32>());
    put_u32(&mut head, u32::try_from(1 + command.len()).ok()?);
    put_u8(&mut head, kind);
    Some((head, command.clone()))
}

/// Indexes are not sent, because they follow from the order.
fn put_entries(out: &mut Vec<u8>, prev_log_index: Index, entries: &[Entry]) {
    put_u32(out, u32::try_from(entries.len()).expect("a batch has fewer than 2^32 entries"));
    for (entry, index) in entries.iter().zip(prev_log_index + 1..) {
        debug_assert_eq!(entry.index, index, "entries follow prev_log_index without gaps");
        put_u64(out, entry.term);
        put_sized(out, |out| put_payload(out, &entry.payload));
    }
}

fn put_append_outcome(out: &mut Vec<u8>, outcome: &AppendOutcome) {
    match *outcome {
        AppendOutcome::Accepted { match_index } => {
            put_u8(out, ACCEPTED);
            put_u64(out, match_index);
        }
        AppendOutcome::Rejected { prev_log_index, hint_index, hint_term, lost_entries } => {
            put_u8(out, REJECTED);
            put_u64(out, prev_log_index);
            put_u64(out, hint_index);
            put_u64(out, hint_term);
            put_bool(out, lost_entries);
        }
    }
}

fn read_raft(kind: MessageKind, reader: &mut Reader<'_>) -> Result<Message, Malformed> {
    match kind {
        MessageKind::RequestPreVote => {
            let (term, last_log_index, last_log_term) = read_ballot(reader)?;
            Ok(Message::RequestPreVote { term, last_log_index, last_log_term })
        }
        MessageKind::RequestVote => {
            let (term, last_log_index, last_log_term) = read_ballot(reader)?;
            let by_leader = reader.bool("whether the leader asked for it")?;
            Ok(Message::RequestVote { term, last_log_index, last_log_term, by_leader })
        }
        MessageKind::PreVoteReply => {
            let term = number(reader, "term")?;
            let granted = reader.bool("whether the vote is granted")?;
            // A node that was never in an election is in term 0. It can refuse a vote there, but not
            // grant one.
            if granted && term == 0 {
                return Err(Malformed("term: a vote in term 0"));
            }
            Ok(Message::PreVoteReply { term, granted })
        }
        MessageKind::VoteReply => Ok(Message::VoteReply {
            term: term_of_message(reader)?,
            granted: reader.bool("whether the vote is granted")?,
        }),
        MessageKind::AppendEntries => read_append_entries(reader),
        MessageKind::InstallSnapshot => read_install_snapshot(reader),
        MessageKind::SnapshotReply => {
            let (term, last_included_index, last_included_term) = read_included(reader)?;
            let offset = number(reader, "offset")?;
            Ok(Message::SnapshotReply { term, last_included_index, last_included_term, offset })
        }
        MessageKind::TimeoutNow => Ok(Message::TimeoutNow { term: term_of_message(reader)? }),
        MessageKind::AppendReply => Ok(Message::AppendReply {
            term: term_of_message(reader)?,
            round: number(reader, "round")?,
            outcome: read_append_outcome(reader)?,
        }),
        _ => Err(Malformed("message type: not one between nodes")),
    }
}

fn read_ballot(reader: &mut Reader<'_>) -> Result<(Term, Index, Term), Malformed> {
    let term = term_of_message(reader)?;
    let (last_log_index, last_log_term) = position(reader, term, "last log entry")?;
    Ok((term, last_log_index, last_log_term))
}

/// A snapshot has at least one entry.
fn read_included(reader: &mut Reader<'_>) -> Result<(Term, Index, Term), Malformed> {
    let term = term_of_message(reader)?;
    let (index, index_term) = position(reader, term, "last included entry")?;
    if index == 0 {
        return Err(Malformed("last included entry: a snapshot of nothing"));
    }
    Ok((term, index, index_term))
}

fn read_install_snapshot(reader: &mut Reader<'_>) -> Result<Message, Malformed> {
    let (term, last_included_index, last_included_term) = read_included(reader)?;
    let offset = number(reader, "offset")?;
    let done = reader.bool("whether it is the last piece")?;
    let data: std::rc::Rc<[u8]> = reader.blob("piece of a snapshot")?.into();
    if data.len() as u64 > NUMBER_MAX - offset {
        return Err(Malformed("offset"));
    }
    Ok(Message::InstallSnapshot {
        term,
        last_included_index,
        last_included_term,
        offset,
        data,
        done,
    })
}

fn read_append_entries(reader: &mut Reader<'_>) -> Result<Message, Malformed> {
    let term = term_of_message(reader)?;
    let (prev_log_index, prev_log_term) = position(reader, term, "previous log entry")?;
    let leader_commit = number(reader, "leader's commit index")?;
    let round = number(reader, "round")?;
    let entries = read_entries(reader, term, prev_log_index, prev_log_term)?;
    Ok(Message::AppendEntries {
        term,
        prev_log_index,
        prev_log_term,
        leader_commit,
        round,
        entries,
    })
}

/// The entries are the end of the message.
fn read_entries(
    reader: &mut Reader<'_>,
    leader_term: Term,
    prev_log_index: Index,
    prev_log_term: Term,
) -> Result<Vec<Entry>, Malformed> {
    let count = reader.u32("number of entries")?;
    if count as usize > reader.rest().len() / ENTRY_BYTES_MIN {
        return Err(Malformed("number of entries: more than there are bytes"));
    }
    if u64::from(count) > NUMBER_MAX - prev_log_index {
        return Err(Malformed("index of an entry"));
    }
    if count == 0 {
        return Ok(Vec::new());
    }
    // The commands must outlive the message.
    let block: Rc<[u8]> = reader.take(reader.rest().len(), "entries")?.into();
    let mut reader = Reader::new(&block);
    let mut entries = Vec::with_capacity(count as usize);
    let mut least_term = prev_log_term.max(1);
    for index in (prev_log_index + 1..).take(count as usize) {
        let term = number(&mut reader, "term of an entry")?;
        if term < least_term || term > leader_term {
            return Err(Malformed("term of an entry"));
        }
        least_term = term;
        let body = Reader::new(reader.blob("length of an entry")?);
        let end = block.len() - reader.rest().len();
        let share = |command: &[u8]| Bytes::part_of(&block, end - command.len()..end);
        entries.push(Entry { term, index, payload: read_payload(body, &share)? });
    }
    reader.finish("message: bytes after its end")?;
    Ok(entries)
}

fn read_append_outcome(reader: &mut Reader<'_>) -> Result<AppendOutcome, Malformed> {
    match reader.u8("outcome of an append")? {
        ACCEPTED => Ok(AppendOutcome::Accepted { match_index: number(reader, "match index")? }),
        REJECTED => Ok(AppendOutcome::Rejected {
            prev_log_index: number(reader, "previous log index")?,
            hint_index: number(reader, "hint index")?,
            hint_term: number(reader, "hint term")?,
            lost_entries: reader.bool("whether entries are lost")?,
        }),
        _ => Err(Malformed("outcome of an append")),
    }
}

pub(super) fn number(reader: &mut Reader<'_>, what: &'static str) -> Result<u64, Malformed> {
    let value = reader.u64(what)?;
    if value <= NUMBER_MAX { Ok(value) } else { Err(Malformed(what)) }
}

pub(super) fn term_of_message(reader: &mut Reader<'_>) -> Result<Term, Malformed> {
    match number(reader, "term")? {
        0 => Err(Malformed("term: 0 is before any election")),
        term => Ok(term),
    }
}

/// Index and term of a log entry. Before the first entry both are 0, otherwise neither is. No entry has
/// a later term than the message.
fn position(
    reader: &mut Reader<'_>,
    message_term: Term,
    what: &'static str,
) -> Result<(Index, Term), Malformed> {
    let index = number(reader, what)?;
    let term = number(reader, what)?;
    if (index == 0) != (term == 0) || term > message_term {
        return Err(Malformed(what));
    }
    Ok((index, term))
}
