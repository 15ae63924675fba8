//! The message by which members share the settings of eviction, and the keys that their clients read.

use crate::kv::{EvictionPolicy, FeatureLevel};
use crate::node::{CacheReport, CacheSettings, Configured};
use crate::util::codec::{Malformed, Reader, put_option, put_u8, put_u64};

/// The first version of the peer protocol that has it.
pub(crate) const CACHE_REPORT_VERSION: FeatureLevel = 9;

const CACHE_REPORT: u8 = 0x76;

impl CacheReport {
    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_u8(out, CACHE_REPORT);
        put_option(out, self.settings.maxmemory, |out, it| {
            put_u64(out, it.at_ms);
            put_u64(out, it.value as u64);
        });
        put_option(out, self.settings.policy, |out, it| {
            put_u64(out, it.at_ms);
            put_u8(out, it.value as u8);
        });
        put_option(out, self.settings.script_time_ms, |out, it| {
            put_u64(out, it.at_ms);
            put_u64(out, it.value);
        });
        self.reads.iter().for_each(|hash| put_u64(out, *hash));
    }

    /// `None`: the payload is another kind of message.
    pub(crate) fn decode(payload: &[u8]) -> Result<Option<Self>, Malformed> {
        let Some((&CACHE_REPORT, rest)) = payload.split_first() else { return Ok(None) };
        let mut reader = Reader::new(rest);
        let maxmemory = reader.option("maxmemory", |reader| {
            let at_ms = reader.u64("time of a setting")?;
            let value = reader.i64("maxmemory")?.try_into().map_err(|_| Malformed("maxmemory"))?;
            Ok(Configured { at_ms, value })
        })?;
        let policy = reader.option("policy", |reader| {
            let at_ms = reader.u64("time of a setting")?;
            let known = EvictionPolicy::ALL.get(usize::from(reader.u8("policy")?));
            Ok(Configured { at_ms, value: known.ok_or(Malformed("policy"))?.0 })
        })?;
        let script_time_ms = reader.option("time of scripts", |reader| {
            let at_ms = reader.u64("time of a setting")?;
            Ok(Configured { at_ms, value: reader.u64("time of scripts")?.min(u32::MAX.into()) })
        })?;
        let mut reads = Vec::new();
        while !reader.is_empty() {
            reads.push(reader.u64("hash of a key")?);
        }
        Ok(Some(CacheReport {
            settings: CacheSettings { maxmemory, policy, script_time_ms },
            reads,
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_bytes_are_the_documented_ones_and_no_others_are_taken() {
        for (number, (value, _)) in (0..).zip(EvictionPolicy::ALL) {
            let settings = CacheSettings {
                maxmemory: Some(Configured { at_ms: 2, value: 3 }),
                policy: Some(Configured { at_ms: 4, value }),
                script_time_ms: None,
            };
            let (report, mut bytes) = (CacheReport { settings, reads: vec![5] }, Vec::new());
            report.encode(&mut bytes);
            let long = u64::to_be_bytes;
            assert_eq!(
                bytes,
                [&[0x76, 1][..], &long(2), &long(3), &[1], &long(4), &[number, 0], &long(5)]
                    .concat()
            );
            assert_eq!(CacheReport::decode(&bytes), Ok(Some(report)));
            for end in (1..bytes.len()).filter(|end| *end != 29) {
                assert!(CacheReport::decode(&bytes[..end]).is_err());
            }
            bytes[27] = 8;
            assert!(CacheReport::decode(&bytes).is_err());
        }
    }
}
