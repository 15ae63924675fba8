//! The messages by which a node learns, for `WAIT`, which members have an entry on their disks.

use crate::kv::{FeatureLevel, LEVEL_9};
use crate::raft::Index;
use crate::util::codec::{Malformed, Reader, put_u8, put_u64};

/// The first version of the peer protocol that has them.
pub(crate) const DURABILITY_VERSION: FeatureLevel = LEVEL_9;

const ASK_DURABLE: u8 = 0x6d;
const DURABLE: u8 = 0x6e;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Durability {
    /// The receiver reports its progress until it has this entry.
    Ask(Index),
    /// The sender has synced the committed entries up to this one.
    Has(Index),
}

impl Durability {
    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        let (kind, index) = match self {
            Durability::Ask(index) => (ASK_DURABLE, index),
            Durability::Has(index) => (DURABLE, index),
        };
        put_u8(out, kind);
        put_u64(out, index);
    }

    /// `None`: the payload is another kind of message.
    pub(crate) fn decode(payload: &[u8]) -> Result<Option<Self>, Malformed> {
        let Some((&kind @ (ASK_DURABLE | DURABLE), rest)) = payload.split_first() else {
            return Ok(None);
        };
        let mut reader = Reader::new(rest);
        let index = reader.u64("index")?;
        reader.finish("index: bytes after its end")?;
        Ok(Some(if kind == DURABLE { Durability::Has(index) } else { Durability::Ask(index) }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_the_documented_ones() {
        for (message, kind) in [(Durability::Ask(7), 0x6d), (Durability::Has(7), 0x6e)] {
            let mut bytes = Vec::new();
            message.encode(&mut bytes);
            assert_eq!(bytes, [kind, 0, 0, 0, 0, 0, 0, 0, 7]);
            assert_eq!(Durability::decode(&bytes), Ok(Some(message)));
            assert!(Durability::decode(&bytes[..8]).is_err());
        }
    }
}
