//! The commands that create large data sets, for [`crate::redis::load`].

use crate::redis::{Words, words};

/// Keys or elements in one command, and about the most bytes of them.
const BATCH_MAX: usize = 500;
const BATCH_BYTES_MAX: usize = 256 * 1024;

/// Commands that begin with `head`, and go on with the words of up to `batch` numbers below `count`.
fn batches<const N: usize>(
    head: &str,
    count: u64,
    batch: usize,
    each: impl Fn(u64) -> [Vec<u8>; N],
) -> impl Iterator<Item = Words> {
    (0..count).step_by(batch).map(move |first| {
        let numbers = first..count.min(first + batch as u64);
        words(head).into_iter().chain(numbers.flat_map(&each)).collect()
    })
}

pub fn strings(
    count: u64,
    key: fn(u64) -> Vec<u8>,
    value_bytes: usize,
) -> impl Iterator<Item = Words> {
    let batch = (BATCH_BYTES_MAX / (value_bytes + 16)).clamp(1, BATCH_MAX);
    batches("MSET", count, batch, move |number| [key(number), vec![b'v'; value_bytes]])
}

/// Hashes with keys of 16 bytes and five fields. Their names and values have 61 bytes in all.
pub fn small_hashes(count: u64) -> impl Iterator<Item = Words> {
    (0..count).map(|number| {
        let age = 18 + number % 80;
        words(&format!(
            "HSET user:{number:011} name u{number:07} email {number:07}@example.com \
             city Zaragoza age {age} plan free"
        ))
    })
}

/// Sixteen bytes.
fn member(number: u64) -> Vec<u8> {
    format!("member:{number:09}").into()
}

pub fn hash(count: u64) -> impl Iterator<Item = Words> {
    batches("HSET hash", count, BATCH_MAX, |number| [member(number), number.to_string().into()])
}

/// Every second element is the same, so that `LREM` has much to remove.
pub fn list(count: u64) -> impl Iterator<Item = Words> {
    batches("RPUSH list", count, BATCH_MAX, move |number| {
        [if number.is_multiple_of(2) {
            "repeated".into()
        } else {
            member(scattered(number) % count)
        }]
    })
}

pub fn set(count: u64) -> impl Iterator<Item = Words> {
    batches("SADD set", count, BATCH_MAX, |number| [member(number)])
}

pub fn sorted_set(count: u64) -> impl Iterator<Item = Words> {
    batches("ZADD zset", count, BATCH_MAX, |number| {
        [scattered(number).to_string().into(), member(number)]
    })
}

pub fn stream(count: u64) -> impl Iterator<Item = Words> {
    (0..count).map(|number| [words("XADD stream * field"), vec![member(number)]].concat())
}

/// A random number that is the same for every server.
fn scattered(number: u64) -> u64 {
    fastrand::Rng::with_seed(number).u64(..1_000_000_000)
}
