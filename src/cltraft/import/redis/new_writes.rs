//! What Redis 8.12 and Valkey 9.2 log and raftkv lacks, as commands with the same effect. Both the
//! replay of files and `--follow` use this, so the nodes need to know none of it.

use super::words::{OwnedWords, is};
use crate::backup::capacity::check_value;
use raftkv_kv::collections::Type;
use raftkv_kv::{CompressedBitmap, Limits, NewValue};
use roaring::RoaringTreemap;

/// It pushes before it trims, so that a list which is moved into itself keeps its expiry time.
const MOVE_ELEMENTS: &[u8] = b"-- LMOVEM
    local source, destination, from, to = KEYS[1], KEYS[2], ARGV[1]:upper(), ARGV[2]:upper()
    local wanted = tonumber(ARGV[4] or 1)
    local count = math.min(wanted, redis.call('LLEN', source))
    if count == 0 or (count < wanted and ARGV[3]:upper() == 'EXACTLY') then
        return redis.error_reply('ERR LMOVEM finds too few elements in ' .. source)
    end
    local first = from == 'LEFT' and 0 or -count
    local elements = redis.call('LRANGE', source, first, first + count - 1)
    local is_reversed = from == to and (ARGV[5] or ''):upper() == 'OBO'
    local function moved(at) return elements[is_reversed and count + 1 - at or at] end
    if source == destination and from == to then
        for at = 1, count do redis.call('LSET', source, first + at - 1, moved(at)) end
        return
    end
    for at = 1, count do
        if to == 'LEFT' then redis.call('LPUSH', destination, moved(count + 1 - at))
        else redis.call('RPUSH', destination, moved(at)) end
    end
    if from == 'LEFT' then redis.call('LTRIM', source, count, -1)
    else redis.call('LTRIM', source, 0, -count - 1) end";

/// The scores stay texts, which keeps them exact.
const MOVE_RANGE: &[u8] = b"-- ZMOVE
    local which = ARGV[1]:upper()
    local range = which == 'BYSCORE' and {ARGV[2], ARGV[3], 'BYSCORE', 'LIMIT', 0, ARGV[5] or -1}
        or which == 'MIN' and {'-inf', '+inf', 'BYSCORE', 'LIMIT', 0, ARGV[3] or 1}
        or {'+inf', '-inf', 'BYSCORE', 'REV', 'LIMIT', 0, ARGV[3] or 1}
    table.insert(range, 'WITHSCORES')
    local found = redis.call('ZRANGE', KEYS[1], unpack(range))
    if #found == 0 then return redis.error_reply('ERR ZMOVE finds no member in ' .. KEYS[1]) end
    for at = 1, #found, 2 do
        redis.call('ZADD', KEYS[2], found[at + 1], found[at])
        redis.call('ZREM', KEYS[1], found[at])
    end";

/// The condition may stand before or after the members.
const MOVE_MEMBERS: &[u8] = b"-- ZMOVEMEMBER
    local first = ARGV[1]:upper() == 'MEMBERS' and 3 or 4
    local last = first + ARGV[first - 1] - 1
    local condition, has_moved = (first == 4 and ARGV[1] or ARGV[last + 1] or ''):upper(), false
    for at = first, last do
        local score = redis.call('ZSCORE', KEYS[1], ARGV[at])
        local excluded = redis.call('ZSCORE', KEYS[2], ARGV[at]) and 'NX' or 'XX'
        if score and condition ~= excluded then
            redis.call('ZADD', KEYS[2], score, ARGV[at])
            redis.call('ZREM', KEYS[1], ARGV[at])
            has_moved = true
        end
    end
    if has_moved then return end
    return redis.error_reply('ERR ZMOVEMEMBER finds no member in ' .. KEYS[1])";

/// One command, which is these parts together.
fn command(parts: &[&[&[u8]]]) -> OwnedWords {
    parts.iter().copied().flatten().map(|word| word.to_vec()).collect()
}

/// `name` is in lower case. `None`: the write needs no translation, or has none. The error says why
/// raftkv cannot hold the value.
pub(super) fn equivalent_writes(
    name: &[u8],
    args: &[&[u8]],
    limits: &Limits,
) -> Result<Option<Vec<OwnedWords>>, String> {
    let script = |text: &[u8]| vec![command(&[&[b"EVAL", text, b"2"], args])];
    Ok(Some(match (name, args) {
        (b"lmovem", [_, _, _, _, ..]) => script(MOVE_ELEMENTS),
        (b"zmove", [_, _, _, ..]) => script(MOVE_RANGE),
        (b"zmovemember", [_, _, _, _, _, ..]) => script(MOVE_MEMBERS),
        // Here a bitmap stays a string. A missing key becomes an empty one.
        (b"bitconvert", [key]) => vec![command(&[&[b"APPEND", key, b""]])],
        (b"bitroarop", _) => vec![command(&[&[b"BITOP"], args])],
        (b"move", [key, db, option]) if is(option, &["replace"]) => {
            vec![command(&[&[b"COPY", key, key, b"DB", db, option]]), command(&[&[b"DEL", key]])]
        }
        // `HIMPORT` is logged like this too. Each of these versions logs an absolute time.
        (b"restore", [key, time, payload, ..]) => {
            let Some(value) = NewValue::of_payload(payload) else { return Ok(None) };
            let mut writes = vec![command(&[&[b"DEL", key]]), creation(key, value, limits)?];
            writes.extend((*time != b"0").then(|| command(&[&[b"PEXPIREAT", key, time]])));
            writes
        }
        _ => return Ok(None),
    }))
}

fn creation(key: &[u8], value: NewValue, limits: &Limits) -> Result<OwnedWords, String> {
    match value {
        NewValue::Plain(collection) => {
            let is_hash = collection.key_type() == Type::Hash;
            let mut words = command(&[&[if is_hash { b"HSET" } else { b"SADD" }, key]]);
            for (name, value) in collection.fields(0..collection.cardinality()) {
                words.push(name.to_vec());
                words.extend(is_hash.then(|| value.to_vec()));
            }
            Ok(words)
        }
        NewValue::Bitmap(it) => {
            Ok(vec![b"SET".to_vec(), key.to_vec(), expand_bitmap(&it, limits)?])
        }
        NewValue::Refused(why) => Err(why.to_owned()),
    }
}

/// The string with the same bits. A few bytes may stand for any length, so the limit is checked first.
pub(super) fn expand_bitmap(bitmap: &CompressedBitmap, limits: &Limits) -> Result<Vec<u8>, String> {
    const DAMAGED: &str = "its compressed bitmap is damaged";
    let length = usize::try_from(bitmap.length_bytes).unwrap_or(usize::MAX);
    check_value(length, limits).map_err(|why| format!("raftkv expands bitmaps, so {why}"))?;
    let ones = RoaringTreemap::deserialize_from(&bitmap.roaring[..]).map_err(|_| DAMAGED)?;
    let mut bytes = vec![0; length];
    for position in &ones {
        let byte = usize::try_from(position / 8).ok().and_then(|at| bytes.get_mut(at));
        *byte.ok_or(DAMAGED)? |= 0x80 >> (position % 8);
    }
    Ok(bytes)
}
