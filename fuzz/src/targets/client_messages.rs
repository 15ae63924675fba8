//! Requests and their replies, between clients and nodes and between nodes. Input: the payload of a
//! frame.

use super::reply::check_reply;
use raftkv_protocol::binary::client::{
    ReplyBody, ReplyFrame, RequestBody, RequestFrame, request_id,
};
use raftkv_protocol::{Limits, redis};

/// A message has one encoding, so what was decoded is encoded to the same bytes.
pub fn run(payload: &[u8]) {
    let mut encoded = Vec::new();
    match RequestFrame::decode(payload) {
        Ok(request) => {
            request.encode(&mut encoded);
            assert_eq!(encoded, payload, "{request:?}");
            assert_eq!(request_id(payload), Some(request.id));
            if let RequestBody::Ask(request) = &request.body {
                let _ = Limits::default().check(request);
            }
        }
        // Any request with a readable id gets an answer.
        Err(bad) => assert_eq!(request_id(payload), bad.id),
    }
    encoded.clear();
    if let Ok(reply) = ReplyFrame::decode(payload) {
        reply.encode(&mut encoded);
        assert_eq!(encoded, payload, "{reply:?}");
        if let ReplyBody::Answer(answer) = &reply.body {
            encoded.clear();
            redis::answer_to_resp(answer, redis::Reply::default(), &mut encoded);
            // An answer that is encoded already goes to the client as it is.
            if !format!("{answer:?}").contains("Etcd(Ok(") {
                check_reply(&encoded);
            }
        }
    }
}
