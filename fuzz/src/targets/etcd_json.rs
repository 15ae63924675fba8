//! The JSON of etcd's gateway. A request survives the way to bytes and back, and no answer is broken JSON.
//!
//! Input: a method, then the request as JSON. The same bytes are also read as an answer.

use super::input::Input;
use raftkv_protocol::etcd::{Method, Schema, from_json, to_json};
use raftkv_util::json::Json;

const METHODS: [Method; 8] = [
    Method::Txn,
    Method::Range,
    Method::Watch,
    Method::MemberAdd,
    Method::Status,
    Method::Hash,
    Method::RoleGrantPermission,
    Method::Proclaim,
];

pub fn run(input: &[u8]) {
    let mut input = Input::new(input);
    let method = METHODS[usize::from(input.byte()) % METHODS.len()];
    let rest = input.rest();
    written(method.response(), rest);
    let Ok(request) = from_json(method.request(), rest) else { return };
    let text = written(method.request(), &request).expect("it was just made");
    let again = from_json(method.request(), &text).expect("our own JSON");
    assert_eq!(written(method.request(), &again), Some(text));
}

fn written(schema: &Schema, message: &[u8]) -> Option<Vec<u8>> {
    let mut text = Vec::new();
    to_json(schema, message, &mut text).ok()?;
    let mut json = Json::new(std::str::from_utf8(&text).expect("JSON is UTF-8"));
    json.members(&mut |_, value| value.skip().map(drop)).expect("an object");
    assert_eq!(json.rest(), "");
    Some(text)
}
