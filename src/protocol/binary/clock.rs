//! The messages by which nodes compare their wall clocks (`node/cluster_time.rs`).

use crate::kv::{FeatureLevel, LEVEL_10};
use crate::node::ClockReading;
use crate::util::codec::{Malformed, Reader, put_u8, put_u64};

/// The first version of the peer protocol that has them.
pub(crate) const CLOCK_VERSION: FeatureLevel = LEVEL_10;

const ASK_CLOCK: u8 = 0x66;
const CLOCK: u8 = 0x67;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ClockMessage {
    Ask { asked_at_ms: u64 },
    Answer(ClockReading),
}

impl ClockMessage {
    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        match self {
            ClockMessage::Ask { asked_at_ms } => {
                put_u8(out, ASK_CLOCK);
                put_u64(out, asked_at_ms);
            }
            ClockMessage::Answer(ClockReading { asked_at_ms, wall_ms, cluster_ms }) => {
                put_u8(out, CLOCK);
                put_u64(out, asked_at_ms);
                put_u64(out, wall_ms);
                put_u64(out, cluster_ms.unwrap_or(0));
            }
        }
    }

    /// `None`: the payload is another kind of message.
    pub(crate) fn decode(payload: &[u8]) -> Result<Option<Self>, Malformed> {
        let Some((&kind @ (ASK_CLOCK | CLOCK), rest)) = payload.split_first() else {
            return Ok(None);
        };
        let mut reader = Reader::new(rest);
        let asked_at_ms = reader.u64("time of the question")?;
        let message = if kind == ASK_CLOCK {
            ClockMessage::Ask { asked_at_ms }
        } else {
            let wall_ms = reader.u64("wall clock")?;
            let cluster_ms = Some(reader.u64("time of the cluster")?).filter(|ms| *ms > 0);
            ClockMessage::Answer(ClockReading { asked_at_ms, wall_ms, cluster_ms })
        };
        reader.finish("clock: bytes after its end").map(|()| Some(message))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_the_documented_ones() {
        let reading = ClockReading { asked_at_ms: 1, wall_ms: 2, cluster_ms: None };
        for (message, documented) in [
            (ClockMessage::Ask { asked_at_ms: 1 }, &b"\x66\0\0\0\0\0\0\0\x01"[..]),
            (
                ClockMessage::Answer(reading),
                b"\x67\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\x02\0\0\0\0\0\0\0\0",
            ),
        ] {
            let mut bytes = Vec::new();
            message.encode(&mut bytes);
            assert_eq!(bytes, documented);
            assert_eq!(ClockMessage::decode(&bytes), Ok(Some(message)));
            (1..bytes.len()).for_each(|end| assert!(ClockMessage::decode(&bytes[..end]).is_err()));
        }
    }
}
