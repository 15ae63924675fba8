//! The message by which a node tells the other members its `--sentinel-port`, so that they can name it
//! to their clients.

use crate::kv::{FeatureLevel, LEVEL_9};
use crate::util::codec::{Malformed, Reader, put_u8, put_u16};

/// The first version of the peer protocol that has it.
pub(crate) const SENTINEL_PORT_VERSION: FeatureLevel = LEVEL_9;

const SENTINEL_PORT: u8 = 0x6f;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SentinelPort(pub u16);

impl SentinelPort {
    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        put_u8(out, SENTINEL_PORT);
        put_u16(out, self.0);
    }

    /// `None`: the payload is another kind of message.
    pub(crate) fn decode(payload: &[u8]) -> Result<Option<Self>, Malformed> {
        let Some((&SENTINEL_PORT, rest)) = payload.split_first() else { return Ok(None) };
        let mut reader = Reader::new(rest);
        let port = reader.u16("sentinel port")?;
        reader.finish("sentinel port: bytes after its end").map(|()| Some(SentinelPort(port)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_the_documented_ones() {
        let (port, mut bytes) = (SentinelPort(26379), Vec::new());
        port.encode(&mut bytes);
        assert_eq!(bytes, b"\x6f\x67\x0b");
        assert_eq!(SentinelPort::decode(&bytes), Ok(Some(port)));
        (1..bytes.len()).for_each(|end| assert!(SentinelPort::decode(&bytes[..end]).is_err()));
    }
}
