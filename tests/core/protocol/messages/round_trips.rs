//! What was encoded is decoded, and nothing else.

use super::arbitrary::{bytes, hello, hello_reply, peer_message, reply_frame, request_frame};
use super::payload_of;
use proptest::prelude::*;
use raftkv_kv::{MemberRequest, Request};
use raftkv_protocol::binary::MessageKind;
use raftkv_protocol::binary::client::{
    BadRequest, ReplyFrame, RequestBody, RequestFrame, request_id,
};
use raftkv_protocol::binary::hello::{Hello, HelloReply};
use raftkv_protocol::binary::peer;

proptest! {
    #[test]
    fn every_message_survives_the_round_trip(
        message in peer_message(),
        request in request_frame(),
        reply in reply_frame(),
        hello in hello(),
        hello_reply in hello_reply(),
    ) {
        let payload = payload_of(|out| peer::put_message(&message, out));
        prop_assert_eq!(peer::read_message(&payload), Ok(message));
        let payload = payload_of(|out| request.encode(out));
        prop_assert_eq!(RequestFrame::decode(&payload), Ok(request));
        let payload = payload_of(|out| reply.encode(out));
        prop_assert_eq!(ReplyFrame::decode(&payload), Ok(reply));
        let payload = payload_of(|out| hello.encode(out));
        prop_assert_eq!(Hello::decode(&payload), Ok(hello));
        let payload = payload_of(|out| hello_reply.encode(out));
        prop_assert_eq!(HelloReply::decode(&payload), Ok(hello_reply));
    }

    #[test]
    fn a_message_cut_short_or_with_a_tail_is_malformed(
        message in peer_message(),
        request in request_frame(),
        reply in reply_frame(),
    ) {
        let payload = payload_of(|out| peer::put_message(&message, out));
        for end in 0..payload.len() {
            prop_assert!(peer::read_message(&payload[..end]).is_err(), "{end} of {}", payload.len());
        }
        prop_assert!(peer::read_message(&[payload, vec![0]].concat()).is_err());

        let payload = payload_of(|out| request.encode(out));
        for end in 0..payload.len() {
            let BadRequest { id, .. } = RequestFrame::decode(&payload[..end]).unwrap_err();
            prop_assert_eq!(id, (end >= 9).then_some(request.id), "the answer needs the id");
        }
        prop_assert!(RequestFrame::decode(&[payload, vec![0]].concat()).is_err());

        let payload = payload_of(|out| reply.encode(out));
        for end in 0..payload.len() {
            prop_assert!(ReplyFrame::decode(&payload[..end]).is_err());
        }
        prop_assert!(ReplyFrame::decode(&[payload, vec![0]].concat()).is_err());
    }

    #[test]
    fn garbage_is_never_more_than_an_error(kind in any::<u8>(), tail in bytes(200)) {
        for first in MessageKind::ALL.map(|kind| kind as u8).into_iter().chain([kind]) {
            let payload = [&[first], tail.as_slice()].concat();
            let _ = peer::read_message(&payload);
            let _ = RequestFrame::decode(&payload);
            let _ = ReplyFrame::decode(&payload);
            let _ = Hello::decode(&payload);
            let _ = HelloReply::decode(&payload);
            let _ = request_id(&payload);
        }
    }

    #[test]
    fn a_later_version_may_add_fields_to_the_hello(
        hello in hello(),
        reply in hello_reply(),
        new in bytes(9),
    ) {
        let payload = [payload_of(|out| hello.encode(out)), new.clone()].concat();
        prop_assert_eq!(Hello::decode(&payload), Ok(hello));
        let payload = [payload_of(|out| reply.encode(out)), new].concat();
        prop_assert_eq!(HelloReply::decode(&payload), Ok(reply));
    }
}

#[test]
fn a_request_about_a_member_names_it() {
    let name = || "raft-1".to_owned();
    for (request, is_valid) in [
        (MemberRequest::Add { name: name() }, true),
        (MemberRequest::Promote { name: name() }, true),
        (MemberRequest::Remove { name: name() }, true),
        (MemberRequest::Transfer { to: Some(name()) }, true),
        (MemberRequest::Transfer { to: None }, true),
        (MemberRequest::Level { level: 4 }, true),
        (MemberRequest::Add { name: String::new() }, false),
        (MemberRequest::Promote { name: String::new() }, false),
        (MemberRequest::Remove { name: String::new() }, false),
    ] {
        let frame = RequestFrame { id: 7, body: RequestBody::Ask(Request::Member(request)) };
        let payload = payload_of(|out| frame.encode(out));
        assert_eq!(RequestFrame::decode(&payload).ok(), is_valid.then_some(frame));
    }
}
