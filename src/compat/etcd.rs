//! Functions on etcd's messages and events that earlier releases had.

use crate::kv::etcd::Event;
use crate::kv::{ChangeId, Compacted, Store};
use crate::protocol::etcd::{Responder, put_header, revision_in};
use crate::raft::Index;
use crate::util::protobuf::{FieldValue, Fields, put_message, put_number};

/// Fields of `TxnRequest`, `TxnResponse`, `RequestOp` and `ResponseOp`.
const SUCCESS: u64 = 2;
const SUCCEEDED: u64 = 2;
const RESPONSES: u64 = 3;
const REQUEST_RANGE: u64 = 1;
const RESPONSE_RANGE: u64 = 1;

/// The `RangeRequest` of a `TxnRequest` that has nothing else.
pub fn only_range(txn: &[u8]) -> Option<&[u8]> {
    only_field(only_field(txn, SUCCESS)?, REQUEST_RANGE)
}

fn only_field(message: &[u8], wanted: u64) -> Option<&[u8]> {
    let mut fields = Fields::new(message);
    match (fields.next(), fields.next()) {
        (Some(Ok((number, FieldValue::Bytes(value)))), None) if number == wanted => Some(value),
        _ => None,
    }
}

/// The answer to such a transaction, from that to its range.
pub fn txn_response_of_range(response: &[u8], responder: &Responder) -> Vec<u8> {
    let (mut operation, mut out) = (Vec::with_capacity(response.len() + 8), Vec::new());
    put_message(&mut operation, RESPONSE_RANGE, response);
    put_header(&mut out, responder, revision_in(response));
    put_number(&mut out, SUCCEEDED, 1);
    put_message(&mut out, RESPONSES, &operation);
    out
}

/// Splits the encoded events of a watch between two of them, so that each part has at most `bytes_max`
/// or one event.
pub fn split_events(mut events: &[u8], bytes_max: usize) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        // Most need no look, and many watches may get them.
        let mut end = if events.len() <= bytes_max { events.len() } else { 0 };
        let mut fields = Fields::new(events);
        while end < events.len() && fields.next().is_some() {
            let next = events.len() - fields.rest().len();
            if end > 0 && next > bytes_max {
                break;
            }
            end = next;
        }
        let (part, rest) = events.split_at(end);
        events = rest;
        (!part.is_empty()).then_some(part)
    })
}

impl Store {
    /// Changes of keys from this revision on, in order. Those of one entry come together.
    pub fn events_since(&self, from: Index) -> Result<impl Iterator<Item = Event<'_>>, Compacted> {
        let first = self.compact_revision();
        if from < first {
            return Err(Compacted { first });
        }
        let old_values_from = self.old_values_from(from);
        Ok(self.events_at(ChangeId::first_of(from), |_| Some(true))?.map(move |(_, event)| Event {
            before: event.before.filter(|_| event.revision >= old_values_from),
            ..event
        }))
    }
}
