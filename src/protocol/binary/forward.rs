//! The bytes of a [`Forward`].
//!
//! On the wire, a forward is always a client's request with the version of the users. So the term
//! shares the field of the users, a fence and the question for a read index are reads of no keys, and
//! the rest are writes whose first byte is no opcode. The protocol of clients refuses such writes.

use super::MessageKind;
use super::client::{put_request_body, read_request, request_kind};
use super::scripts::{NEWER_SCRIPT_CALL, SCRIPT_CALL};
use raftkv_kv::Request;
use raftkv_node::{Forward, ForwardBody, Submission, TermTag};
use raftkv_raft::Bytes;
use raftkv_util::codec::{Malformed, Reader, put_u8, put_u64};
use std::borrow::Cow;

const REGISTRATION: u8 = 0x3d;
const WITHDRAWAL: u8 = 0x3c;
/// The users take these bits of their field, and a [`TermTag`] the rest.
const USERS_BITS: u32 = 52;

pub(super) fn put(forward: &Forward, out: &mut Vec<u8>) {
    match (forward.client, users_field(forward)) {
        // As long as nobody has changed the users, the oldest leader must understand it.
        (0, 0) => put_u8(out, MessageKind::Forward as u8),
        (0, users) => {
            put_u8(out, MessageKind::ForwardAllowed as u8);
            put_u64(out, users);
        }
        (client, users) => {
            put_u8(out, MessageKind::ForwardNamed as u8);
            put_u64(out, client);
            put_u64(out, users);
        }
    }
    put_u64(out, forward.id);
    let request = request_field(&forward.body);
    put_u8(out, request_kind(&request) as u8);
    put_request_body(out, &request);
}

#[inline]
fn users_field(forward: &Forward) -> u64 {
    forward.term.map_or(0, |tag| u64::from(tag.0) << USERS_BITS) | forward.users
}

/// The request that stands for the body on the wire.
#[inline]
pub fn request_field(body: &ForwardBody) -> Cow<'_, Request> {
    let numbered = |kind, number: &u64, rest| [&[kind], &number.to_be_bytes()[..], rest].concat();
    let command = match body {
        ForwardBody::Submission(Submission::Store(request)) => return Cow::Borrowed(request),
        ForwardBody::ReadIndex | ForwardBody::Fence => return Cow::Owned(Request::barrier()),
        ForwardBody::Submission(Submission::Script(call)) => call.clone(),
        ForwardBody::RegisterPop { waited_ms, pop } => {
            numbered(REGISTRATION, waited_ms, pop).into()
        }
        ForwardBody::WithdrawPop { registration } => numbered(WITHDRAWAL, registration, &[]).into(),
    };
    Cow::Owned(Request::Write { command })
}

pub(super) fn read_named(reader: &mut Reader<'_>) -> Result<Forward, Malformed> {
    let client = reader.u64("client")?;
    Ok(Forward { client, ..read_allowed(reader)? })
}

#[inline]
pub(super) fn read_allowed(reader: &mut Reader<'_>) -> Result<Forward, Malformed> {
    read(reader.u64("version of the users")?, reader)
}

pub(super) fn read(users: u64, reader: &mut Reader<'_>) -> Result<Forward, Malformed> {
    let id = reader.u64("forward id")?;
    let request = match (MessageKind::read(reader)?, reader.rest()) {
        (MessageKind::Write, [SCRIPT_CALL | NEWER_SCRIPT_CALL | REGISTRATION | WITHDRAWAL, ..]) => {
            Request::Write { command: reader.take(reader.rest().len(), "call")?.into() }
        }
        (kind, _) => read_request(kind, reader)?,
    };
    Ok(of_fields(id, users, request))
}

/// What the fields on the wire mean, in a forward that names no client.
#[inline]
pub fn of_fields(id: u64, users: u64, request: Request) -> Forward {
    let term = Some(TermTag((users >> USERS_BITS) as u16)).filter(|tag| tag.0 != 0);
    let body = match request {
        Request::Write { command } => body_of_write(command),
        _ if request.is_barrier() && term.is_some() => ForwardBody::Fence,
        _ if request.is_barrier() => ForwardBody::ReadIndex,
        request => request.into(),
    };
    Forward { id, client: 0, users: users & ((1 << USERS_BITS) - 1), term, body }
}

/// A registration of the wrong length stays a write, which the leader refuses as malformed.
#[inline]
fn body_of_write(command: Bytes) -> ForwardBody {
    match command.split_first().map(|(kind, rest)| (*kind, rest.split_first_chunk())) {
        Some((SCRIPT_CALL | NEWER_SCRIPT_CALL, _)) => {
            ForwardBody::Submission(Submission::Script(command))
        }
        Some((REGISTRATION, Some((waited_ms, pop)))) => {
            ForwardBody::RegisterPop { waited_ms: u64::from_be_bytes(*waited_ms), pop: pop.into() }
        }
        Some((WITHDRAWAL, Some((id, [])))) => {
            ForwardBody::WithdrawPop { registration: u64::from_be_bytes(*id) }
        }
        _ => Request::Write { command }.into(),
    }
}
