//! `COMMAND GETKEYSANDFLAGS`: what a command does with each key, in Redis's words. ACL rules need only
//! to know whether a key is read or written, so rows say no more than that.

use super::resp::{Version, put_array, put_bulk, put_set, put_simple};
use super::table::Call;
use raftkv_kv::KeyAccess;

/// Each key with its flags, which have a space between two.
#[derive(Debug, PartialEq)]
pub struct KeyFlags(Vec<(Vec<u8>, &'static str)>);

/// The commands that Redis describes otherwise than [`usual_flags`]: for their keys with this access,
/// these flags.
#[rustfmt::skip]
const UNUSUAL: [(KeyAccess, &str, &str); 9] = [
    (KeyAccess::WRITE, "RW insert", "append blmove brpoplpush hsetnx linsert lmove lpush lpushx pfadd \
        rpoplpush rpush rpushx sadd smove xgroup|create xgroup|createconsumer"),
    (KeyAccess::WRITE, "RW delete", "hdel lrem ltrim srem xdel xdelex xgroup|delconsumer \
        xgroup|destroy xtrim zrem zremrangebylex zremrangebyrank zremrangebyscore"),
    (KeyAccess::WRITE, "RW update delete", "xackdel"),
    (KeyAccess::WRITE, "RM delete", "del delex unlink"),
    (KeyAccess::WRITE, "OW insert", "msetnx renamenx setnx"),
    (KeyAccess::WRITE, "OW update", "bitop copy georadius georadiusbymember geosearchstore mset msetex \
        psetex rename restore sdiffstore set setex sinterstore sort sunionstore zdiffstore zinterstore \
        zrangestore zunionstore"),
    (KeyAccess::BOTH, "RW access delete", "blmove blmpop blpop brpop brpoplpush bzmpop bzpopmax \
        bzpopmin delex delifeq getdel hgetdel lmove lmpop lpop rename renamenx rpop rpoplpush smove \
        spop xautoclaim zmpop zpopmax zpopmin"),
    (KeyAccess::BOTH, "RW access insert", "pfmerge"),
    (KeyAccess::READ, "RW access", "pfcount"),
];

fn usual_flags(access: KeyAccess) -> &'static str {
    match (access.reads, access.writes) {
        (false, false) => "RO",
        (true, false) => "RO access",
        (false, true) => "RW update",
        (true, true) => "RW access update",
    }
}

impl KeyFlags {
    pub(super) fn of(call: &Call<'_>) -> Self {
        let is_listed = |names: &str| names.split(' ').any(|name| name == call.row.name);
        let unusual: Vec<_> = UNUSUAL.iter().filter(|(.., names)| is_listed(names)).collect();
        let flagged = call.keys_with_access().map(|(key, access)| {
            let access = access.unwrap_or_else(|| call.declared_access());
            let flags = unusual.iter().find(|it| it.0 == access).map(|it| it.1);
            (key.to_vec(), flags.unwrap_or(usual_flags(access)))
        });
        KeyFlags(flagged.collect())
    }

    pub fn put(&self, out: &mut Vec<u8>, version: Version) {
        put_array(out, self.0.len());
        for (key, flags) in &self.0 {
            put_array(out, 2);
            put_bulk(out, key);
            put_set(out, version, flags.split(' ').count());
            flags.split(' ').for_each(|flag| put_simple(out, flag));
        }
    }
}
