//! The message by which a follower tells its leader how long its disk takes for a sync.

use crate::kv::{FeatureLevel, LEVEL_9};
use crate::util::codec::{Malformed, Reader, put_u8, put_u32};
use std::time::Duration;

/// The first version of the peer protocol that has it.
pub(crate) const SYNC_TIME_VERSION: FeatureLevel = LEVEL_9;

const SYNC_TIME: u8 = 0x75;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SyncTime(pub Duration);

impl SyncTime {
    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        put_u8(out, SYNC_TIME);
        put_u32(out, self.0.as_micros().try_into().unwrap_or(u32::MAX));
    }

    /// `None`: the payload is another kind of message.
    pub(crate) fn decode(payload: &[u8]) -> Result<Option<Self>, Malformed> {
        let Some((&SYNC_TIME, rest)) = payload.split_first() else { return Ok(None) };
        let mut reader = Reader::new(rest);
        let time = Duration::from_micros(reader.u32("time of a sync")?.into());
        reader.finish("time of a sync: bytes after its end").map(|()| Some(SyncTime(time)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_the_documented_ones() {
        let (time, mut bytes) = (SyncTime(Duration::from_micros(258)), Vec::new());
        time.encode(&mut bytes);
        assert_eq!(bytes, b"\x75\0\0\x01\x02");
        assert_eq!(SyncTime::decode(&bytes), Ok(Some(time)));
        (1..bytes.len()).for_each(|end| assert!(SyncTime::decode(&bytes[..end]).is_err()));
    }
}
