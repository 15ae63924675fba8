//! Messages from other nodes. Input: the payload of a frame.

use raftkv_node::NodeMessage;
use raftkv_protocol::binary::peer;

/// What was decoded is encoded to the same bytes. Only a forward has a shorter type, which leaves out
/// fields that are 0.
pub fn run(payload: &[u8]) {
    let Ok(message) = peer::read_message(payload) else { return };
    let mut encoded = Vec::new();
    peer::put_message(&message, &mut encoded);
    if matches!(message, NodeMessage::Forward(_)) && encoded[0] != payload[0] {
        assert_eq!(peer::read_message(&encoded), Ok(message));
    } else {
        assert_eq!(encoded, payload, "{message:?}");
    }
}
