//! The reply to `HELLO`. In RESP2 it is a list, which some libraries read by position.

use super::resp::{Version, put_array, put_bulk, put_integer, put_map};
use super::{REDIS_VERSION, put_modules};

/// As in Redis, a sentinel has no `role` and no modules.
pub fn put_hello(out: &mut Vec<u8>, version: Version, id: u64, mode: &str, role: Option<&str>) {
    let put_words = |out: &mut Vec<u8>, words: &[&str]| {
        words.iter().for_each(|word| put_bulk(out, word.as_bytes()));
    };
    put_map(out, version, 6 + usize::from(role.is_some()));
    // redis-py refuses its client-side cache under any other name. `INFO` has the real one. Some
    // libraries decide by the first number of the version what they may send.
    put_words(out, &["server", "redis", "version", REDIS_VERSION, "proto"]);
    put_integer(out, if version == Version::Resp3 { 3 } else { 2 });
    put_bulk(out, b"id");
    put_integer(out, id as i64);
    put_words(out, &["mode", mode]);
    if let Some(role) = role {
        put_words(out, &["role", role, "modules"]);
        put_modules(out, version);
    } else {
        put_bulk(out, b"modules");
        put_array(out, 0);
    }
}
