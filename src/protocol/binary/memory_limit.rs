//! The message by which a node tells the other members how much memory it may use. A leader must not
//! accept more than the smallest voter can apply.

use crate::kv::{FeatureLevel, LEVEL_8};
use crate::util::codec::{Malformed, Reader, put_u8, put_u64};

/// The first version of the peer protocol that has it.
pub(crate) const MEMORY_LIMIT_VERSION: FeatureLevel = LEVEL_8;

const MEMORY_LIMIT: u8 = 0x7b;

/// In bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct MemoryLimit(pub usize);

impl MemoryLimit {
    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        put_u8(out, MEMORY_LIMIT);
        put_u64(out, self.0 as u64);
    }

    /// `None`: the payload is another kind of message.
    pub(crate) fn decode(payload: &[u8]) -> Result<Option<Self>, Malformed> {
        let Some((&MEMORY_LIMIT, rest)) = payload.split_first() else { return Ok(None) };
        let mut reader = Reader::new(rest);
        let bytes = reader.u64("memory limit")?.try_into().unwrap_or(usize::MAX);
        reader.finish("memory limit: bytes after its end").map(|()| Some(MemoryLimit(bytes)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_the_documented_ones() {
        let (limit, mut bytes) = (MemoryLimit(1 << 30), Vec::new());
        limit.encode(&mut bytes);
        assert_eq!(bytes, b"\x7b\0\0\0\0\x40\0\0\0");
        assert_eq!(MemoryLimit::decode(&bytes), Ok(Some(limit)));
        (1..bytes.len()).for_each(|end| assert!(MemoryLimit::decode(&bytes[..end]).is_err()));
    }
}
