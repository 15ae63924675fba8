//! Ping and Pong between members. They measure the round trip and tell the sender's release.
//!
//! They concern only the connection, so they never reach the node.

use crate::kv::FeatureLevel;
use crate::payload::read_text;
use crate::util::codec::{Malformed, Reader, put_blob, put_u8};

/// The first version of the peer protocol that has them.
pub(crate) const PING_VERSION: FeatureLevel = 6;
/// The longest name of a release.
const RELEASE_BYTES_MAX: usize = 64;

const PING: u8 = 0x70;
const PONG: u8 = 0x71;

#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Ping {
    /// It answers a Ping.
    pub is_pong: bool,
    /// Such as `0.2.0`.
    pub release: String,
}

impl Ping {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_u8(out, if self.is_pong { PONG } else { PING });
        put_blob(out, self.release.as_bytes());
    }

    /// `None`: the payload is another kind of message.
    pub(crate) fn decode(payload: &[u8]) -> Result<Option<Self>, Malformed> {
        let Some((kind @ (&PING | &PONG), rest)) = payload.split_first() else { return Ok(None) };
        let mut reader = Reader::new(rest);
        let release = read_text(&mut reader, "release", RELEASE_BYTES_MAX)?;
        reader.finish("ping: bytes after its end")?;
        Ok(Some(Ping { is_pong: *kind == PONG, release }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_the_documented_ones_and_no_others_are_taken() {
        let (pong, mut bytes) = (Ping { is_pong: true, release: "0.2.0".into() }, Vec::new());
        pong.encode(&mut bytes);
        assert_eq!(bytes, b"\x71\0\0\0\x050.2.0");
        assert_eq!(Ping::decode(&bytes), Ok(Some(pong)));
        (1..bytes.len()).for_each(|end| assert!(Ping::decode(&bytes[..end]).is_err(), "{end}"));
        assert!(Ping::decode(&[&bytes[..], b"x"].concat()).is_err());
        assert!(Ping::decode(&[&b"\x70\0\0\0\x41"[..], &[b'1'; 65]].concat()).is_err());
        assert_eq!((Ping::decode(b""), Ping::decode(b"\x44")), (Ok(None), Ok(None)));
    }
}
