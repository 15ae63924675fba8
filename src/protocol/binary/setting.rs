//! The message by which members share what `CONFIG SET notify-keyspace-events` has set.
//!
//! The setting changes no key, so the log does not have it. Each node keeps the newest one that it has
//! heard of, and sends it to every member when it changes, and on every new connection.

use crate::kv::FeatureLevel;
use crate::protocol::redis::Notifications;
use crate::util::codec::{Malformed, Reader, put_u8, put_u32, put_u64};

/// The first version of the peer protocol that has it.
pub(crate) const SETTING_VERSION: FeatureLevel = 7;

const SETTING: u8 = 0x78;

/// The greater one of two is the newer one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct SharedSetting {
    /// When it was set, in milliseconds of Unix time. 0: it is this node's flag, and is not shared.
    pub set_at_ms: u64,
    pub notifications: Notifications,
}

impl SharedSetting {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_u8(out, SETTING);
        put_u64(out, self.set_at_ms);
        put_u32(out, self.notifications.0.into());
    }

    /// `None`: the payload is another kind of message.
    pub(crate) fn decode(payload: &[u8]) -> Result<Option<Self>, Malformed> {
        let Some((&SETTING, rest)) = payload.split_first() else { return Ok(None) };
        let mut reader = Reader::new(rest);
        let set_at_ms = reader.u64("time of a setting")?;
        let bits = u16::try_from(reader.u32("classes of events")?);
        let notifications = Notifications(bits.map_err(|_| Malformed("classes of events"))?);
        reader.finish("setting: bytes after its end")?;
        Ok(Some(SharedSetting { set_at_ms, notifications }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_the_documented_ones_and_no_others_are_taken() {
        let notifications = Notifications::parse(b"gK").unwrap();
        let (setting, mut bytes) = (SharedSetting { set_at_ms: 5, notifications }, Vec::new());
        setting.encode(&mut bytes);
        assert_eq!(bytes, b"\x78\0\0\0\0\0\0\0\x05\0\0\x08\x01");
        assert_eq!(SharedSetting::decode(&bytes), Ok(Some(setting)));
        (1..bytes.len()).for_each(|end| assert!(SharedSetting::decode(&bytes[..end]).is_err()));
        assert!(SharedSetting::decode(&[&bytes[..], b"x"].concat()).is_err());
    }
}
