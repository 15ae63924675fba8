//! The encoding of reads and their results, in requests, in answers and in the steps of a transaction.

#![warn(clippy::wildcard_enum_match_arm)]

use crate::entry::opcode::ReadOpcode;
use crate::etcd::{put_result, read_result};
use crate::lifetime::leases::read_lease_id;
use crate::redis::RedisRead;
use crate::{Found, FoundLease, KeyStat, Range, ReadOp, Stay};
use raftkv_util::codec::{
    Malformed, Reader, put_blob, put_bool, put_list, put_option, put_u8, put_u32, put_u64,
    read_list,
};

impl ReadOp {
    /// Encodes the kind, then its fields.
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            ReadOp::Values(keys) => {
                put_u8(out, ReadOpcode::Values as u8);
                put_list(out, keys, |out, key| put_blob(out, key));
            }
            ReadOp::Lengths(keys) => {
                put_u8(out, ReadOpcode::Lengths as u8);
                put_list(out, keys, |out, key| put_blob(out, key));
            }
            ReadOp::Range(range) => {
                put_u8(out, ReadOpcode::Range as u8);
                put_blob(out, &range.start);
                put_option(out, range.end.as_deref(), put_blob);
                put_bool(out, range.reverse);
                put_option(out, range.pattern.as_deref(), put_blob);
                put_bool(out, range.with_values);
                put_u32(out, range.keys_max);
                put_bool(out, range.partial);
            }
            ReadOp::RandomKey => put_u8(out, ReadOpcode::RandomKey as u8),
            ReadOp::Expiry(key) => {
                put_u8(out, ReadOpcode::Expiry as u8);
                put_blob(out, key);
            }
            ReadOp::Versions(keys) => {
                put_u8(out, ReadOpcode::Versions as u8);
                put_list(out, keys, |out, key| put_blob(out, key));
            }
            ReadOp::Digest => put_u8(out, ReadOpcode::Digest as u8),
            ReadOp::Stat(key) => {
                put_u8(out, ReadOpcode::Stat as u8);
                put_blob(out, key);
            }
            ReadOp::Etcd(request) => {
                put_u8(out, ReadOpcode::Etcd as u8);
                put_blob(out, request);
            }
            ReadOp::Redis(read) => {
                put_u8(out, ReadOpcode::Redis as u8);
                read.encode(out);
            }
        }
    }

    pub fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let opcode = read_opcode(reader, "what to read")?;
        let keys = |reader: &mut Reader<'_>| read_list(reader, |r| Ok(r.blob("key")?.into()));
        match opcode {
            ReadOpcode::Values => keys(reader).map(ReadOp::Values),
            ReadOpcode::Lengths => keys(reader).map(ReadOp::Lengths),
            ReadOpcode::Range => read_range(reader).map(ReadOp::Range),
            ReadOpcode::RandomKey => Ok(ReadOp::RandomKey),
            ReadOpcode::Expiry => Ok(ReadOp::Expiry(reader.blob("key")?.into())),
            ReadOpcode::Versions => keys(reader).map(ReadOp::Versions),
            ReadOpcode::Digest => Ok(ReadOp::Digest),
            ReadOpcode::Stat => Ok(ReadOp::Stat(reader.blob("key")?.into())),
            ReadOpcode::Etcd => Ok(ReadOp::Etcd(reader.blob("range")?.into())),
            ReadOpcode::Redis => RedisRead::read(reader).map(|read| ReadOp::Redis(read.into())),
            ReadOpcode::Lease | ReadOpcode::Leases | ReadOpcode::Renewed => {
                Err(Malformed("what to read"))
            }
        }
    }
}

fn read_opcode(reader: &mut Reader<'_>, what: &'static str) -> Result<ReadOpcode, Malformed> {
    ReadOpcode::from_byte(reader.u8(what)?).ok_or(Malformed(what))
}

fn read_range(reader: &mut Reader<'_>) -> Result<Range, Malformed> {
    let range = Range {
        start: reader.blob("start of a range")?.into(),
        end: reader.option("end of a range", |r| r.blob("end of a range"))?.map(Into::into),
        reverse: reader.bool("whether the range is reversed")?,
        pattern: reader.option("pattern", |r| r.blob("pattern"))?.map(Into::into),
        with_values: reader.bool("whether values are wanted")?,
        keys_max: reader.u32("most keys")?,
        partial: reader.bool("whether the answer may be partial")?,
    };
    // A partial answer can only say where to go on if the keys rise.
    if range.reverse && range.partial {
        return Err(Malformed("range: reversed and partial"));
    }
    Ok(range)
}

impl Found {
    #[doc(hidden)]
    pub fn encode(&self, out: &mut Vec<u8>) {
        match self {
            Found::Values(values) => {
                put_u8(out, ReadOpcode::Values as u8);
                put_list(out, values, |out, value| put_option(out, value.as_deref(), put_blob));
            }
            Found::Lengths(lengths) => {
                put_u8(out, ReadOpcode::Lengths as u8);
                put_list(out, lengths, |out, length| put_option(out, *length, put_u32));
            }
            Found::Keys { items, next } => {
                put_u8(out, ReadOpcode::Range as u8);
                put_list(out, items, |out, item| put_blob(out, item));
                put_option(out, next.as_deref(), put_blob);
            }
            Found::Expiry { stay, now } => {
                put_u8(out, ReadOpcode::Expiry as u8);
                put_option(out, *stay, |out, stay| stay.encode(out));
                put_u64(out, *now);
            }
            Found::Versions(versions) => {
                put_u8(out, ReadOpcode::Versions as u8);
                put_list(out, versions, |out, version| put_u64(out, *version));
            }
            Found::Digest { digest, keys } => {
                put_u8(out, ReadOpcode::Digest as u8);
                put_u64(out, *digest);
                put_u64(out, *keys);
            }
            Found::Lease(lease) => {
                put_u8(out, ReadOpcode::Lease as u8);
                put_option(out, lease.as_ref(), |out, lease| {
                    put_u64(out, lease.ttl_ms);
                    put_u64(out, lease.left_ms);
                    put_list(out, &lease.keys, |out, key| put_blob(out, key));
                });
            }
            Found::Leases(ids) => {
                put_u8(out, ReadOpcode::Leases as u8);
                put_list(out, ids, |out, id| put_u64(out, *id));
            }
            Found::Renewed(ttls) => {
                put_u8(out, ReadOpcode::Renewed as u8);
                put_list(out, ttls, |out, ttl_ms| put_u64(out, *ttl_ms));
            }
            Found::Stat(stat) => {
                put_u8(out, ReadOpcode::Stat as u8);
                put_option(out, stat.as_ref(), |out, stat| {
                    put_u64(out, stat.create_revision);
                    put_u64(out, stat.mod_revision);
                    put_u64(out, stat.version);
                    stat.stay.encode(out);
                    put_u32(out, stat.value_bytes);
                });
            }
            Found::Etcd(result) => {
                put_u8(out, ReadOpcode::Etcd as u8);
                put_result(out, result);
            }
        }
    }

    /// Its bytes in an answer besides the first ones; never less than its encoding.
    #[doc(hidden)]
    pub fn bytes(&self) -> usize {
        const ITEM_BYTES: usize = 5;
        let length = |item: Option<&[u8]>| item.map_or(0, <[u8]>::len);
        match self {
            Found::Values(values) => {
                values.iter().map(|value| ITEM_BYTES + length(value.as_deref())).sum()
            }
            Found::Lengths(lengths) => lengths.len() * ITEM_BYTES,
            Found::Keys { items, next } => {
                let items: usize = items.iter().map(|item| ITEM_BYTES + item.len()).sum();
                items + ITEM_BYTES + length(next.as_deref())
            }
            Found::Versions(versions) => versions.len() * size_of::<u64>(),
            Found::Expiry { .. } | Found::Digest { .. } => 2 * size_of::<u64>(),
            Found::Lease(lease) => {
                let keys = lease.iter().flat_map(|lease| &lease.keys);
                2 * size_of::<u64>() + keys.map(|key| ITEM_BYTES + key.len()).sum::<usize>()
            }
            Found::Leases(numbers) | Found::Renewed(numbers) => numbers.len() * size_of::<u64>(),
            Found::Stat(_) => size_of::<KeyStat>(),
            Found::Etcd(result) => ITEM_BYTES + length(result.as_deref().ok()),
        }
    }

    #[doc(hidden)]
    pub fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        match read_opcode(reader, "what was read")? {
            ReadOpcode::Values => {
                let value = |r: &mut Reader<'_>| r.option("value", |r| Ok(r.blob("value")?.into()));
                read_list(reader, value).map(Found::Values)
            }
            ReadOpcode::Lengths => {
                read_list(reader, |r| r.option("length", |r| r.u32("length"))).map(Found::Lengths)
            }
            ReadOpcode::Range => Ok(Found::Keys {
                items: read_list(reader, |r| Ok(r.blob("key or value")?.into()))?,
                next: reader.option("next key", |r| r.blob("next key"))?.map(Into::into),
            }),
            ReadOpcode::Expiry => Ok(Found::Expiry {
                stay: reader.option("expiry", Stay::read)?,
                now: reader.u64("time of a read")?,
            }),
            ReadOpcode::Versions => {
                read_list(reader, |r| r.u64("index of a key")).map(Found::Versions)
            }
            ReadOpcode::Digest => Ok(Found::Digest {
                digest: reader.u64("digest")?,
                keys: reader.u64("number of keys")?,
            }),
            ReadOpcode::Lease => {
                let lease = reader.option("lease", |r| {
                    Ok(FoundLease {
                        ttl_ms: r.u64("time to live")?,
                        left_ms: r.u64("time that is left")?,
                        keys: read_list(r, |r| Ok(r.blob("key")?.into()))?,
                    })
                });
                lease.map(Found::Lease)
            }
            ReadOpcode::Leases => read_list(reader, read_lease_id).map(Found::Leases),
            ReadOpcode::Renewed => read_list(reader, |r| r.u64("time to live")).map(Found::Renewed),
            ReadOpcode::Stat => {
                let stat = reader.option("what is known of a key", |r| {
                    Ok(KeyStat {
                        create_revision: r.u64("index that made a key")?,
                        mod_revision: r.u64("index of a key")?,
                        version: r.u64("version of a key")?,
                        stay: Stay::read(r)?,
                        value_bytes: r.u32("length of a value")?,
                    })
                });
                stat.map(Found::Stat)
            }
            ReadOpcode::Etcd => read_result(reader).map(Found::Etcd),
            ReadOpcode::RandomKey | ReadOpcode::Redis => Err(Malformed("what was read")),
        }
    }
}
