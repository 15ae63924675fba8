//! The message by which a member tells another how many subscribers it has.
//!
//! The numbers hold for the connection on which they come. A new connection begins with all of them.

use crate::kv::FeatureLevel;
use crate::util::codec::{Malformed, Reader, put_blob, put_u8, put_u32};
use std::rc::Rc;

/// The first version of the peer protocol that has it.
pub(crate) const SUBSCRIBERS_VERSION: FeatureLevel = 9;

const SUBSCRIBERS: u8 = 0x7d;

/// A channel or a pattern.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Topic {
    pub is_pattern: bool,
    pub name: Rc<[u8]>,
}

/// The present number of subscribers of each topic. 0: the last one has left.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct SubscriberCounts(pub Vec<(Topic, u32)>);

impl SubscriberCounts {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_u8(out, SUBSCRIBERS);
        put_u32(out, self.0.len() as u32);
        for (topic, count) in &self.0 {
            put_u8(out, topic.is_pattern.into());
            put_blob(out, &topic.name);
            put_u32(out, *count);
        }
    }

    /// `None`: the payload is another kind of message.
    pub(crate) fn decode(payload: &[u8]) -> Result<Option<Self>, Malformed> {
        let Some((&SUBSCRIBERS, rest)) = payload.split_first() else { return Ok(None) };
        let (mut reader, mut counts) = (Reader::new(rest), Vec::new());
        for _ in 0..reader.u32("number of topics")? {
            let is_pattern = match reader.u8("kind of a topic")? {
                kind @ (0 | 1) => kind == 1,
                _ => return Err(Malformed("kind of a topic")),
            };
            let name = reader.blob("channel or pattern")?.into();
            counts.push((Topic { is_pattern, name }, reader.u32("number of subscribers")?));
        }
        reader.finish("subscribers: bytes after their end")?;
        Ok(Some(SubscriberCounts(counts)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_the_documented_ones_and_no_others_are_taken() {
        let topic = Topic { is_pattern: true, name: b"n*"[..].into() };
        let (counts, mut bytes) = (SubscriberCounts(vec![(topic, 3)]), Vec::new());
        counts.encode(&mut bytes);
        assert_eq!(bytes, b"\x7d\0\0\0\x01\x01\0\0\0\x02n*\0\0\0\x03");
        assert_eq!(SubscriberCounts::decode(&bytes), Ok(Some(counts)));
        (1..bytes.len()).for_each(|end| assert!(SubscriberCounts::decode(&bytes[..end]).is_err()));
        assert!(SubscriberCounts::decode(&[&bytes[..], b"x"].concat()).is_err());
    }
}
