//! Messages from other nodes. Input: the payload of a frame.

use raftkv::protocol::binary::peer;

/// A message has one encoding, so what was decoded is encoded to the same bytes.
pub fn run(payload: &[u8]) {
    let Ok(message) = peer::decode(payload) else { return };
    let mut encoded = Vec::new();
    peer::encode(&message, &mut encoded);
    assert_eq!(encoded, payload, "{message:?}");
}
