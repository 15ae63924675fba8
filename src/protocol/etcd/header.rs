//! Every answer begins with a header: who answered, and at which revision. The store only knows the
//! revision, so the node completes it.

use raftkv_util::protobuf::{FieldValue, Fields, put_message, put_number};

/// Fields of `ResponseHeader`, and where an answer has it.
const HEADER: u64 = 1;
const REVISION: u64 = 3;
/// Fields of `TxnRequest`, `TxnResponse` and `RequestOp`.
const SUCCESS: u64 = 2;
const RESPONSES: u64 = 3;
const REQUEST_PUT: u64 = 2;
const REQUEST_DELETE_RANGE: u64 = 3;

/// What this node says of itself in every header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Responder {
    pub cluster_id: u64,
    pub member_id: u64,
    pub raft_term: u64,
}

/// The first field of an answer.
pub fn put_header(out: &mut Vec<u8>, responder: &Responder, revision: u64) {
    let mut header = Vec::with_capacity(4 * 11);
    put_number(&mut header, 1, responder.cluster_id);
    put_number(&mut header, 2, responder.member_id);
    put_number(&mut header, REVISION, revision);
    put_number(&mut header, 4, responder.raft_term);
    put_message(out, HEADER, &header);
}

/// The revision in the header that an answer of the store begins with, and what follows the header.
fn split_header(answer: &[u8]) -> (u64, &[u8]) {
    let mut fields = Fields::new(answer);
    let Some(Ok((HEADER, FieldValue::Bytes(header)))) = fields.next() else { return (0, answer) };
    (number_in(header, REVISION), fields.rest())
}

/// The revision in the header of an answer, or 0.
pub fn revision_in(answer: &[u8]) -> u64 {
    split_header(answer).0
}

/// The same answer with another header.
pub fn with_revision(answer: &[u8], responder: &Responder, revision: u64) -> Vec<u8> {
    let mut out = Vec::new();
    put_header(&mut out, responder, revision);
    out.extend_from_slice(split_header(answer).1);
    out
}

/// The first number of this field, or 0.
pub fn number_in(message: &[u8], field: u64) -> u64 {
    let mut fields = Fields::new(message).flatten();
    let found = fields.find_map(|(number, value)| value.number().ok().filter(|_| number == field));
    found.unwrap_or(0)
}

/// An answer of the store, with a complete header.
pub fn with_origin(answer: &[u8], responder: &Responder) -> Vec<u8> {
    let (revision, rest) = split_header(answer);
    joined(rest, responder, revision)
}

fn joined(rest: &[u8], responder: &Responder, revision: u64) -> Vec<u8> {
    let mut out = Vec::with_capacity(rest.len() + 4 * 11 + 2);
    put_header(&mut out, responder, revision);
    out.extend_from_slice(rest);
    out
}

/// The answer to the only operation of a transaction, with a complete header: `PutResponse` or
/// `DeleteRangeResponse`.
pub fn only_response(txn_response: &[u8], responder: &Responder) -> Vec<u8> {
    let (revision, rest) = split_header(txn_response);
    let operation = Fields::new(rest).flatten().find_map(|field| match field {
        (RESPONSES, FieldValue::Bytes(operation)) => Fields::new(operation).flatten().next(),
        _ => None,
    });
    let response = operation.and_then(|(_, value)| value.bytes().ok()).unwrap_or_default();
    joined(split_header(response).1, responder, revision)
}

/// A `TxnRequest` that only does this `PutRequest`.
pub fn txn_of_put(request: &[u8]) -> Vec<u8> {
    txn_of(REQUEST_PUT, request)
}

/// A `TxnRequest` that only does this `DeleteRangeRequest`.
pub fn txn_of_delete(request: &[u8]) -> Vec<u8> {
    txn_of(REQUEST_DELETE_RANGE, request)
}

fn txn_of(kind: u64, request: &[u8]) -> Vec<u8> {
    // Each level adds a tag and a length.
    let mut operation = Vec::with_capacity(request.len() + 6);
    let mut txn = Vec::with_capacity(request.len() + 12);
    put_message(&mut operation, kind, request);
    put_message(&mut txn, SUCCESS, &operation);
    txn
}
