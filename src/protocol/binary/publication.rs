//! The message that takes what a client has published to another member.
//!
//! The log does not have published messages, so each one names the entry that it follows. The receiver
//! delivers it after that entry, as Redis would.

use super::peer::{self, NUMBER_MAX};
use crate::kv::FeatureLevel;
use crate::node::PeerMessage;
use crate::protocol::redis::CHANNEL_BYTES_MAX;
use crate::protocol::redis::shard_channels::{is_too_long, shard_name};
use crate::raft::Index;
use crate::util::codec::{Malformed, Reader, put_blob, put_bool, put_u8, put_u64};
use std::rc::Rc;

/// The first version of the peer protocol that has it. Earlier ones get [`PeerMessage::Published`].
pub(crate) const PUBLICATION_VERSION: FeatureLevel = 8;

const PUBLICATION: u8 = 0x79;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Publication {
    /// The publisher's earlier writes are in the log up to this entry.
    pub after: Index,
    /// A script of the receiver's client has published it, and the receiver sends it to all members. So
    /// all messages of one client take the same way, and keep their order.
    pub is_relayed: bool,
    pub channel: Rc<[u8]>,
    pub message: Rc<[u8]>,
}

impl Publication {
    /// Whether a peer that speaks this version knows such a channel.
    pub(crate) fn is_understood_at(&self, version: FeatureLevel) -> bool {
        let is_plain =
            self.channel.len() <= CHANNEL_BYTES_MAX && shard_name(&self.channel).is_none();
        is_plain || version >= PUBLICATION_VERSION
    }

    /// Writes it for a peer that speaks this version.
    pub(crate) fn encode(&self, version: FeatureLevel, out: &mut Vec<u8>) {
        if version < PUBLICATION_VERSION {
            let (channel, message) = (Rc::clone(&self.channel), Rc::clone(&self.message));
            return peer::encode(&PeerMessage::Published { channel, message }, out);
        }
        put_u8(out, PUBLICATION);
        put_u64(out, self.after);
        put_bool(out, self.is_relayed);
        put_blob(out, &self.channel);
        put_blob(out, &self.message);
    }

    /// `None`: the payload is another kind of message.
    pub(crate) fn decode(payload: &[u8]) -> Result<Option<Self>, Malformed> {
        let Some((&PUBLICATION, rest)) = payload.split_first() else { return Ok(None) };
        let mut reader = Reader::new(rest);
        let (after, is_relayed) = (reader.u64("log index")?, reader.bool("whether to relay")?);
        let (channel, message) = (reader.blob("channel")?, reader.blob("published message")?);
        reader.finish("publication: bytes after its end")?;
        if after > NUMBER_MAX {
            return Err(Malformed("log index"));
        }
        if is_too_long(channel) {
            return Err(Malformed("channel: too long"));
        }
        Ok(Some(Publication {
            after,
            is_relayed,
            channel: channel.into(),
            message: message.into(),
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_the_documented_ones_and_older_peers_get_their_own_form() {
        let (channel, message): (Rc<[u8]>, Rc<[u8]>) = (b"c"[..].into(), b"hi"[..].into());
        let publication = Publication { after: 5, is_relayed: true, channel, message };
        let (mut bytes, mut older) = (Vec::new(), Vec::new());
        publication.encode(8, &mut bytes);
        assert_eq!(bytes, b"\x79\0\0\0\0\0\0\0\x05\x01\0\0\0\x01c\0\0\0\x02hi");
        assert_eq!(Publication::decode(&bytes), Ok(Some(publication.clone())));
        (1..bytes.len()).for_each(|end| assert!(Publication::decode(&bytes[..end]).is_err()));
        assert!(Publication::decode(&[&bytes[..], b"x"].concat()).is_err());
        publication.encode(7, &mut older);
        assert_eq!(older, b"\x59\0\0\0\x01c\0\0\0\x02hi");
    }

    #[test]
    fn older_peers_get_neither_long_channels_nor_shard_channels() {
        let to = |channel: &[u8]| Publication {
            after: 0,
            is_relayed: false,
            channel: channel.into(),
            message: Rc::default(),
        };
        assert!(to(&[b'c'; 256]).is_understood_at(7));
        for newer in [to(&[b'c'; 257]), to(b"\xffshard\xffc")] {
            assert!(!newer.is_understood_at(7) && newer.is_understood_at(8));
        }
    }
}
