//! The message by which members share what `SCRIPT LOAD` and `SCRIPT FLUSH` have done.
//!
//! A script changes no key, so the log does not have it. Each node sends every script that it learns of
//! to every member, and all of them on every new connection.

use crate::kv::FeatureLevel;
use crate::util::codec::{Malformed, Reader, put_blob, put_option, put_u8, put_u64};

/// The first version of the peer protocol that has it.
pub(crate) const LOADED_SCRIPT_VERSION: FeatureLevel = 8;

const LOADED_SCRIPT: u8 = 0x7c;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct LoadedScript<'a> {
    /// The newest flush that the sender knows, in milliseconds of Unix time; 0: none.
    pub flushed_at_ms: u64,
    /// A script that was loaded after it.
    pub text: Option<&'a [u8]>,
}

impl<'a> LoadedScript<'a> {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_u8(out, LOADED_SCRIPT);
        put_u64(out, self.flushed_at_ms);
        put_option(out, self.text, put_blob);
    }

    /// `None`: the payload is another kind of message.
    pub(crate) fn decode(payload: &'a [u8]) -> Result<Option<Self>, Malformed> {
        let Some((&LOADED_SCRIPT, rest)) = payload.split_first() else { return Ok(None) };
        let mut reader = Reader::new(rest);
        let flushed_at_ms = reader.u64("time of a flush")?;
        let text = reader.option("script", |reader| reader.blob("script"))?;
        reader.finish("loaded script: bytes after its end")?;
        Ok(Some(LoadedScript { flushed_at_ms, text }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_the_documented_ones_and_no_others_are_taken() {
        let (script, mut bytes) = (LoadedScript { flushed_at_ms: 5, text: Some(b"a") }, Vec::new());
        script.encode(&mut bytes);
        assert_eq!(bytes, b"\x7c\0\0\0\0\0\0\0\x05\x01\0\0\0\x01a");
        assert_eq!(LoadedScript::decode(&bytes), Ok(Some(script)));
        (1..bytes.len()).for_each(|end| assert!(LoadedScript::decode(&bytes[..end]).is_err()));
        assert!(LoadedScript::decode(&[&bytes[..], b"x"].concat()).is_err());
    }
}
