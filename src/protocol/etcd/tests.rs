//! Bytes and texts here are those of etcd 3.4.23, and of protobuf's own library for requests.

use super::answers::{
    EtcdMember, StatusAnswer, WatchAnswer, put_event, put_leader_key, put_time_to_live,
};
use super::requests::{
    Claim, LeaderKey, LeaseGrant, WatchCreate, WatchRequest, login, peer_address, requested_number,
};
use super::*;
use proptest::prelude::*;

const NODE: Responder =
    Responder { cluster_id: 324952591200643719, member_id: 3319814642761637952, raft_term: 2 };
/// Its header, up to the revision.
const HEADER: &str = "0a180887d5edba8fd59dc10410c0c0caafc1ba96892e18";
const IN_JSON: &str = r#""cluster_id":"324952591200643719","member_id":"3319814642761637952""#;

fn bytes(hex: &str) -> Vec<u8> {
    let digits: Vec<u32> = hex.chars().map(|digit| digit.to_digit(16).unwrap()).collect();
    digits.chunks(2).map(|two| (two[0] << 4 | two[1]) as u8).collect()
}

fn json(method: Method, answer: &[u8]) -> String {
    let mut out = Vec::new();
    to_json(method.response(), answer, &mut out).unwrap();
    String::from_utf8(out).unwrap()
}

fn after_header(put: impl FnOnce(&mut Vec<u8>)) -> Vec<u8> {
    let mut out = Vec::new();
    put_header(&mut out, &NODE, 17);
    put(&mut out);
    out
}

const TXN_ANSWER: &str = "0b200210011a0612040a02180b1a180a160a02180b120e0a036b65791002180b20082a017620011a0e\
    220c0a0010011a061a040a02180b";

#[test]
fn answers_in_json_are_those_of_etcd() {
    for (method, answer, rest) in [
        (
            Method::Put,
            "092002120e0a036b65791002180820052a0176",
            r#","revision":"9","raft_term":"2"},"prev_kv":{"key":"a2V5","create_revision":"2","mod_revision":"8","version":"5","value":"dg=="}}"#,
        ),
        (
            Method::Txn,
            TXN_ANSWER,
            r#","revision":"11","raft_term":"2"},"succeeded":true,"responses":[{"response_put":{"header":{"revision":"11"}}},{"response_range":{"header":{"revision":"11"},"kvs":[{"key":"a2V5","create_revision":"2","mod_revision":"11","version":"8","value":"dg=="}],"count":"1"}},{"response_txn":{"header":{},"succeeded":true,"responses":[{"response_delete_range":{"header":{"revision":"11"}}}]}}]}"#,
        ),
        (
            Method::RoleGet,
            "162002120808021201611a0162",
            r#","revision":"22","raft_term":"2"},"perm":[{"permType":"READWRITE","key":"YQ==","range_end":"Yg=="}]}"#,
        ),
        (
            Method::Hash,
            "11200210e3e1c5d109",
            r#","revision":"17","raft_term":"2"},"hash":2586931427}"#,
        ),
    ] {
        let answer = json(method, &bytes(&format!("{HEADER}{answer}")));
        assert_eq!(answer, format!("{{\"header\":{{{IN_JSON}{rest}"));
    }
    assert_eq!(
        json(Method::Alarm, &bytes("120408071002")),
        r#"{"alarms":[{"memberID":"7","alarm":"CORRUPT"}]}"#
    );
    assert_eq!(json(Method::Defragment, b""), "{}");
}

#[test]
fn answers_of_the_node_are_those_of_etcd() {
    let keys = [&b"z/4d"[..], b"e/4d"];
    let time_to_live = after_header(|out| put_time_to_live(out, (77, 598, 600), keys.into_iter()));
    let wanted = "112002104d18d60420d8042a047a2f34642a04652f3464";
    assert_eq!(time_to_live, bytes(&format!("{HEADER}{wanted}")));

    let status = StatusAnswer {
        version: "3.4.23",
        db_bytes: 20480,
        db_bytes_in_use: 16384,
        db_bytes_max: 0,
        leader: NODE.member_id,
        commit_index: 29,
        applied_index: 29,
        term: 2,
        errors: &[],
        is_learner: false,
    };
    let wanted = "1120021206332e342e32331880a00120c0c0caafc1ba96892e281d3002381d48808001";
    assert_eq!(after_header(|out| status.put(out)), bytes(&format!("{HEADER}{wanted}")));

    let member = EtcdMember {
        id: NODE.member_id,
        name: "m1",
        peer_url: "http://127.0.0.1:23800",
        client_url: "http://127.0.0.1:23790",
        is_learner: false,
    };
    let mut out = Vec::new();
    put_header(&mut out, &NODE, 0);
    member.put(2, &mut out);
    let wanted = "0a160887d5edba8fd59dc10410c0c0caafc1ba96892e2002123e08c0c0caafc1ba96892e12026d311a1668\
        7474703a2f2f3132372e302e302e313a32333830302216687474703a2f2f3132372e302e302e313a3233373930";
    assert_eq!(out, bytes(wanted));

    let leader = LeaderKey { name: b"e", key: b"e/4d", revision: 5, lease: 77 };
    let mut campaign = after_header(|out| put_leader_key(out, &leader));
    let wanted = "112002120d0a01651204652f34641805204d";
    assert_eq!(campaign, bytes(&format!("{HEADER}{wanted}")));
    // Resign gets it in its field 1.
    let resign = campaign.split_off(26);
    let resign = [&[0x0a], &resign[1..]].concat();
    assert_eq!(LeaderKey::read(&resign), Ok((leader, &b""[..])));
}

#[test]
fn a_watch_tells_events_and_its_end() {
    let created = WatchAnswer { watch_id: 9, is_created: true, ..WatchAnswer::default() };
    assert_eq!(after_header(|out| created.put(out)), bytes(&format!("{HEADER}11200210091801")));
    let mut out = Vec::new();
    let end = WatchAnswer {
        is_canceled: true,
        compact_revision: 7,
        cancel_reason: "old",
        ..WatchAnswer::default()
    };
    end.put(&mut out);
    put_event(&mut out, |out| out.extend(b"\x08\x01\x12\x05\x0a\x01k\x18\x07"));
    assert_eq!(
        json(Method::Watch, &out),
        r#"{"canceled":true,"compact_revision":"7","cancel_reason":"old","events":[{"type":"DELETE","kv":{"key":"aw==","mod_revision":"7"}}]}"#
    );
}

#[test]
fn a_put_is_a_transaction_and_gets_its_own_answer() {
    assert_eq!(txn_of_put(&bytes("0a036b6579120176")), bytes("120a12080a036b6579120176"));
    assert_eq!(txn_of_delete(&bytes("0a036b6579")), bytes("12071a050a036b6579"));
    // The store only knows the revision: header { 9 }, succeeded, response_put { header { 9 }, prev_kv
    // }.
    let prev_kv = "120e0a036b65791002180820052a0176";
    let answer = bytes(&format!("0a02180910011a1612140a021809{prev_kv}"));
    let complete = bytes(&format!("{HEADER}092002{prev_kv}"));
    assert_eq!(only_response(&answer, &NODE), complete);
    assert_eq!(with_origin(&bytes(&format!("0a021809{prev_kv}")), &NODE), complete);
    // Nothing was deleted, and the answer is empty.
    let deleted = only_response(&bytes("0a02180910011a021a00"), &NODE);
    assert_eq!(deleted, bytes(&format!("{HEADER}092002")));
}

#[test]
fn requests_in_json_become_the_bytes_of_protobuf() {
    let request = |method: Method, text: &str| from_json(method.request(), text.as_bytes());
    let txn = r#" {"compare":[{"result":"EQUAL","target":"MOD","key":"a2V5","mod_revision":"7"}],
        "success":[{"request_put":{"key":"a2V5","value":"dg==","lease":"-5"}}],
        "failure":[{"request_range":{"key":"a2V5","sort_order":"DESCEND"}}]} "#;
    let mut wanted = bytes(
        "0a0910021a036b65793007121512130a036b657912017618fbffffffffffffffff011a090a070a036b65792802",
    );
    // EQUAL is 0: it may be written or not.
    wanted.splice(1..2, [0x0b, 0x08, 0x00]);
    assert_eq!(request(Method::Txn, txn), Ok(wanted));
    let range = Ok(bytes("0a01611201622005280230013801"));
    for text in [
        r#"{"key":"YQ==","range_end":"Yg==","revision":"5","sort_order":"DESCEND","sort_target":"VERSION","serializable":true}"#,
        r#"{"key":"YQ","rangeEnd":"Yg","limit":null,"revision":5,"sortOrder":2,"sortTarget":"1","serializable":true}"#,
        r#"{"key":"\u0059Q==","x":[{"y":"}"}],"range_end":"Yg==","revision":5,"sort_order":2,"sort_target":1,"serializable":true}"#,
    ] {
        assert_eq!(request(Method::Range, text), range, "{text}");
    }
    assert_eq!(request(Method::Range, " \n"), Ok(vec![]));
}

#[test]
fn mistakes_in_json_are_refused_with_their_place() {
    for (text, error) in [
        (r#"{"key":"Zm9vY"}"#, "byte 14 of the request: malformed base64"),
        (r#"{"key":5}"#, "byte 7 of the request: malformed JSON: a string"),
        (r#"{"limit":"x"}"#, "byte 12 of the request: malformed number, boolean or name"),
        (r#"{"limit":1"#, "byte 10 of the request: malformed JSON: an object"),
        (r#"{} {}"#, "byte 3 of the request: malformed JSON: more than one value"),
        ("[]", "byte 0 of the request: malformed JSON: an object"),
    ] {
        let read = from_json(Method::Range.request(), text.as_bytes());
        assert_eq!(read, Err(error.to_owned()), "{text}");
    }
    assert!(from_json(Method::Range.request(), b"{\"key\":\"\xff\"}").is_err());
}

#[test]
fn a_number_of_32_bits_in_json_has_no_sign_and_no_more_bits() {
    for (number, is_read) in [("4294967295", true), ("4294967296", false), ("-1", false)] {
        let text = format!(r#"{{"hash":{number}}}"#);
        let read = from_json(&schema::HASH_KV_RESPONSE, text.as_bytes());
        assert_eq!(read.is_ok(), is_read, "{number}");
    }
}

/// `innermost` inside `levels` transactions that each begin with `header`. Both are in hex.
fn nested_answer(levels: usize, header: &str, innermost: &str) -> Vec<u8> {
    let mut answer = bytes(innermost);
    for _ in 0..levels {
        let (mut operation, mut txn) = (Vec::new(), bytes(header));
        raftkv_util::protobuf::put_message(&mut operation, 4, &answer);
        raftkv_util::protobuf::put_message(&mut txn, 3, &operation);
        answer = txn;
    }
    answer
}

#[test]
fn the_deepest_request_has_an_answer_in_json() {
    let nested = |levels: usize| {
        let (begin, end) = (r#"{"success":[{"request_txn":"#, "}]}");
        let text = format!("{}{{}}{}", begin.repeat(levels), end.repeat(levels));
        from_json(Method::Txn.request(), text.as_bytes())
    };
    assert!(nested(15).is_ok());
    assert!(nested(16).unwrap_err().contains("too deeply"));
    assert!(nested(100_000).is_err());
    // The innermost transaction has a header.
    let answer = nested_answer(15, "0a021809", "0a021809");
    assert!(json(Method::Txn, &answer).contains(r#""responses":[{"response_txn":{"header":"#));
}

#[test]
fn an_answer_in_json_may_be_one_level_deeper_than_a_request_and_no_more() {
    // 16 transactions with an operation each make 32 levels. A header is one more than its transaction.
    for (innermost, is_written) in [("", true), ("0a021809", false)] {
        let answer = nested_answer(16, "", innermost);
        assert_eq!(to_json(Method::Txn.response(), &answer, &mut Vec::new()).is_ok(), is_written);
    }
}

#[test]
fn requests_that_the_node_reads() {
    let create = WatchCreate {
        key: b"a",
        range_end: b"b",
        start_revision: 9,
        without_puts: true,
        without_deletes: true,
        prev_kv: true,
        watch_id: 4,
        fragment: true,
        ..WatchCreate::default()
    };
    let watch = |hex| WatchRequest::read(&bytes(hex)).map(|request| format!("{request:?}"));
    let wanted = Ok(format!("{:?}", WatchRequest::Create(create)));
    assert_eq!(watch("0a120a016112016218092a020100300138044001"), wanted);
    // Each filter in a field of its own.
    assert_eq!(watch("0a120a0161120162180928012800300138044001"), wanted);
    assert_eq!(watch("12020804"), Ok("Cancel { watch_id: 4 }".to_owned()));
    assert_eq!(watch("1a00"), Ok("Progress".to_owned()));
    assert_eq!(watch(""), Ok("Unknown".to_owned()));
    assert!(watch("0a020a01").is_err());

    assert_eq!(LeaseGrant::read(&bytes("083c104d")), Ok(LeaseGrant { ttl: 60, id: 77 }));
    assert_eq!(requested_number(&bytes("084d")), Ok(77));
    assert_eq!(login(b"\x0a\x01u\x12\x01p"), Ok(("u", "p")));
    assert!(login(b"\x0a\x01\xff").is_err());
    let claim = Claim { name: b"l", lease: 77, value: b"" };
    assert_eq!(Claim::read(&bytes("0a016c104d")), Ok(claim));
    for (request, address) in [
        (&b"\x12\x0ahttp://a:1\x12\x01b"[..], Ok("a:1")),
        (b"\x12\x0bhttps://a:1", Ok("a:1")),
        (b"\x12\x08http://a", Err(RpcStatus::BAD_MEMBER_URLS)),
        (b"\x12\x09http://:1", Err(RpcStatus::BAD_MEMBER_URLS)),
        (b"\x12\x0ahttp://a:b", Err(RpcStatus::BAD_MEMBER_URLS)),
        (b"\x12\x03a:1", Err(RpcStatus::BAD_MEMBER_URLS)),
        (b"\x0a\x0ahttp://a:1", Err(RpcStatus::BAD_MEMBER_URLS)),
    ] {
        assert_eq!(peer_address(request, 2), address);
    }
}

proptest! {
    #[test]
    fn no_bytes_panic(message in prop::collection::vec(any::<u8>(), 0..64), path in "[a-z/]{0,9}") {
        let _ = (Method::of_grpc(&path), Method::of_http(&path));
        let _ = to_json(Method::Txn.response(), &message, &mut Vec::new());
        let _ = from_json(Method::Txn.request(), &message);
        let _ = WatchRequest::read(&message);
        with_origin(&message, &NODE);
        only_response(&message, &NODE);
    }
}
