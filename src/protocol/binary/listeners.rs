//! The message by which a node says whether its clients wait to be told of changed keys. Its leader then
//! sends it each commit index at once, instead of with the next entries or at the next tick.

use crate::kv::{FeatureLevel, LEVEL_10};
use crate::util::codec::{Malformed, Reader, put_bool, put_u8};

/// The first version of the peer protocol that has it.
pub(crate) const LISTENERS_VERSION: FeatureLevel = LEVEL_10;

const LISTENERS: u8 = 0x68;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct HasListeners(pub bool);

impl HasListeners {
    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        put_u8(out, LISTENERS);
        put_bool(out, self.0);
    }

    /// `None`: the payload is another kind of message.
    pub(crate) fn decode(payload: &[u8]) -> Result<Option<Self>, Malformed> {
        let Some((&LISTENERS, rest)) = payload.split_first() else { return Ok(None) };
        let mut reader = Reader::new(rest);
        let has_listeners = HasListeners(reader.bool("has listeners")?);
        reader.finish("listeners: bytes after their end").map(|()| Some(has_listeners))
    }
}
