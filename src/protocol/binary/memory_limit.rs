//! The messages by which a node tells the other members how much memory it may use, and whether it is
//! short of it. A leader must not accept more than each voter can apply.

use crate::kv::{FeatureLevel, LEVEL_8, LEVEL_9};
use crate::util::codec::{Malformed, Reader, put_u8, put_u64};

const MEMORY_LIMIT: u8 = 0x7b;
const MEMORY_PRESSURE: u8 = 0x77;

/// Each figure is in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum MemoryReport {
    Limit(usize),
    /// How far the node is beyond the memory at which the store must not grow.
    Pressure(usize),
}

impl MemoryReport {
    /// The first version of the peer protocol that has it.
    pub(crate) fn version(self) -> FeatureLevel {
        if let MemoryReport::Limit(_) = self { LEVEL_8 } else { LEVEL_9 }
    }

    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        let (kind, bytes) = match self {
            MemoryReport::Limit(bytes) => (MEMORY_LIMIT, bytes),
            MemoryReport::Pressure(bytes) => (MEMORY_PRESSURE, bytes),
        };
        put_u8(out, kind);
        put_u64(out, bytes as u64);
    }

    /// `None`: the payload is another kind of message.
    pub(crate) fn decode(payload: &[u8]) -> Result<Option<Self>, Malformed> {
        let report = match payload.first() {
            Some(&MEMORY_LIMIT) => MemoryReport::Limit,
            Some(&MEMORY_PRESSURE) => MemoryReport::Pressure,
            _ => return Ok(None),
        };
        let mut reader = Reader::new(&payload[1..]);
        let bytes = reader.u64("bytes of memory")?.try_into().unwrap_or(usize::MAX);
        reader.finish("memory report: bytes after its end").map(|()| Some(report(bytes)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_the_documented_ones() {
        for (report, expected) in [
            (MemoryReport::Limit(1 << 30), b"\x7b\0\0\0\0\x40\0\0\0"),
            (MemoryReport::Pressure(1 << 20), b"\x77\0\0\0\0\0\x10\0\0"),
        ] {
            let mut bytes = Vec::new();
            report.encode(&mut bytes);
            assert_eq!(bytes, expected);
            assert_eq!(MemoryReport::decode(&bytes), Ok(Some(report)));
            (1..bytes.len()).for_each(|end| assert!(MemoryReport::decode(&bytes[..end]).is_err()));
        }
    }
}
