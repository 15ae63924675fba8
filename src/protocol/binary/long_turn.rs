//! The message by which a node announces that it may be silent for a while, because it runs a long
//! script, or copies and syncs a large entry. It changes only timers, so safety does not depend on it.

use crate::kv::{FeatureLevel, LEVEL_8};
use crate::util::codec::{Malformed, Reader, put_bool, put_u8, put_u32};
use std::time::Duration;

/// The first version of the peer protocol that has it.
pub(crate) const LONG_TURN_VERSION: FeatureLevel = LEVEL_8;
/// A longer announcement counts as this, which bounds the delay of a failover if the sender then
/// freezes. It covers what an entry of the largest default size, 256 MiB, announces.
pub(crate) const LONG_TURN_MAX: Duration = Duration::from_secs(33);

const LONG_TURN: u8 = 0x7a;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LongTurn {
    pub duration: Duration,
    /// Whether the sender leads. One that has stepped down must not keep its followers waiting.
    pub leads: bool,
}

impl LongTurn {
    pub(crate) fn encode(self, out: &mut Vec<u8>) {
        put_u8(out, LONG_TURN);
        put_u32(out, self.duration.min(LONG_TURN_MAX).as_millis() as u32);
        put_bool(out, self.leads);
    }

    /// `None`: the payload is another kind of message.
    pub(crate) fn decode(payload: &[u8]) -> Result<Option<Self>, Malformed> {
        let Some((&LONG_TURN, rest)) = payload.split_first() else { return Ok(None) };
        let mut reader = Reader::new(rest);
        let duration = Duration::from_millis(reader.u32("length of a turn")?.into());
        let leads = reader.bool("whether the sender leads")?;
        reader.finish("long turn: bytes after its end")?;
        Ok(Some(LongTurn { duration: duration.min(LONG_TURN_MAX), leads }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_the_documented_ones_and_the_time_is_bounded() {
        let turn = LongTurn { duration: Duration::from_millis(258), leads: true };
        let mut bytes = Vec::new();
        turn.encode(&mut bytes);
        assert_eq!(bytes, b"\x7a\0\0\x01\x02\x01");
        assert_eq!(LongTurn::decode(&bytes), Ok(Some(turn)));
        (1..bytes.len()).for_each(|end| assert!(LongTurn::decode(&bytes[..end]).is_err()));
        let longest = LongTurn { duration: LONG_TURN_MAX, leads: false };
        assert_eq!(LongTurn::decode(b"\x7a\xff\xff\xff\xff\0"), Ok(Some(longest)));
    }
}
