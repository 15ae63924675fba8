//! How much to ask of Redis at once. A reply that the client has not read yet counts towards `maxmemory`
//! and towards the limit of the client's output buffer. So a reader that asks for too much makes Redis
//! evict keys, or close the connection.
//!
//! Redis's commands take a number of elements, not of bytes. [`Pace`] chooses that number from the
//! memory of the key and from the elements that were read so far. The memory of a list or a
//! stream may be far less than its replies, because Redis compresses them.

use super::connection::{RedisConnection, Reply};
use super::info::Info;
use crate::command_line::units::format_bytes;
use raftkv_kv::Limits;
use raftkv_kv::collections::Type;

pub(super) const STOP_EVICTION: &str =
    "Raise its maxmemory, or run CONFIG SET maxmemory-policy noeviction";

/// The replies of one round trip, in bytes, unless Redis has less to spare.
const ROUND_BYTES_MAX: usize = 512 * 1024;
/// The most that Redis should ever hold for the import, if elements are longer than expected.
const BURST_BYTES_MAX: usize = 64 * 1024 * 1024;
/// A Redis that evicts needs this much below `maxmemory` for a connection and for the statistics of the
/// commands that it runs for the first time.
const HEADROOM_BYTES_MIN: usize = 384 * 1024;
/// How many elements one command asks for at most, how many the first one for a key, and by what factor
/// the number may grow.
const PIECE_ELEMENTS_MAX: usize = 512;
const FIRST_PIECE_ELEMENTS: usize = 128;
const PIECE_GROWTH: usize = 4;
/// What a reply has for each element besides its bytes.
const FRAMING_BYTES: usize = 32;
/// By what factor replies can exceed the memory. LZF shrinks the nodes of a list by 88 at most, and
/// up to 100 entries of a stream share the names of their fields.
const EXPANSION_MAX: usize = 100;
/// What a key with one element may have in Redis besides that element, in bytes.
const KEY_OVERHEAD_BYTES_MAX: usize = 64 * 1024;

#[derive(Debug, Clone, Copy)]
pub(super) struct Budget {
    /// What the replies of one round trip should have.
    pub round_bytes: usize,
    /// What they must not exceed.
    burst_bytes: usize,
    /// How far Redis is below `maxmemory`, if it removes keys when it gets there.
    headroom_bytes: Option<usize>,
    /// Whether `list-compress-depth` is set, or is unknown and matters.
    compresses_lists: bool,
}

impl Budget {
    fn within(spare_bytes: usize, headroom_bytes: Option<usize>, compresses_lists: bool) -> Self {
        let burst_bytes = (spare_bytes / 2).min(BURST_BYTES_MAX);
        let round_bytes = (burst_bytes / 4).clamp(1024, ROUND_BYTES_MAX);
        Budget { round_bytes, burst_bytes, headroom_bytes, compresses_lists }
    }

    /// Fails if any reading would make Redis evict keys.
    pub fn of(redis: &mut RedisConnection, info: &Info) -> Result<Self, String> {
        let headroom = headroom_bytes(redis, info)?;
        if let Some(bytes @ ..HEADROOM_BYTES_MIN) = headroom {
            return Err(format!(
                "Redis is {} below its maxmemory, and evicts keys ({}) to answer. {STOP_EVICTION}",
                format_bytes(bytes as u64),
                info.get("maxmemory_policy")
            ));
        }
        let spare = headroom.map_or(usize::MAX, |bytes| bytes - HEADROOM_BYTES_MIN / 2);
        let spare = spare.min(client_bytes_max(redis, info.number("maxmemory"))?);
        let depth = setting(redis, "list-compress-depth")?;
        Ok(Budget::within(spare, headroom, depth.map_or(headroom.is_some(), |it| it != "0")))
    }

    pub fn evicts(&self) -> bool {
        self.headroom_bytes.is_some()
    }
}

/// `None`: Redis does not tell it, as hosted servers do not.
pub(super) fn setting(redis: &mut RedisConnection, name: &str) -> Result<Option<String>, String> {
    let reply = redis.ask(&[b"CONFIG", b"GET", name.as_bytes()])?;
    let value = reply.field(name).and_then(Reply::bytes).ok();
    Ok(value.map(|bytes| String::from_utf8_lossy(bytes).into_owned()))
}

/// How far Redis is below `maxmemory`. `None`: it cannot evict.
fn headroom_bytes(redis: &mut RedisConnection, info: &Info) -> Result<Option<usize>, String> {
    let (maxmemory, policy) = (info.number("maxmemory"), info.get("maxmemory_policy"));
    let has_no_candidates = policy.starts_with("volatile-") && !info.has_expiring_keys();
    if maxmemory == 0 || policy == "noeviction" || has_no_candidates {
        return Ok(None);
    }
    let used = info.number("used_memory").saturating_sub(info.number("mem_not_counted_for_evict"));
    let headroom = maxmemory.saturating_sub(used) as usize;
    let is_ignored = info.is_replica()
        && match setting(redis, "replica-ignore-maxmemory")? {
            Some(value) => value == "yes",
            // That is the default, and a full replica that has evicted nothing confirms it.
            None => headroom < HEADROOM_BYTES_MIN && info.number("evicted_keys") == 0,
        };
    Ok((!is_ignored).then_some(headroom))
}

/// The lowest limit on the memory of a client.
fn client_bytes_max(redis: &mut RedisConnection, maxmemory: u64) -> Result<usize, String> {
    let of_output = setting(redis, "client-output-buffer-limit")?.unwrap_or_default();
    let of_all = setting(redis, "maxmemory-clients")?;
    // The hard and the soft limit follow the class.
    let of_output = of_output.split(' ').skip_while(|word| *word != "normal").skip(1).take(2);
    let limits =
        of_output.chain(of_all.as_deref()).filter_map(|text| match text.strip_suffix('%') {
            Some(percent) => Some((maxmemory as usize / 100).saturating_mul(percent.parse().ok()?)),
            None => text.parse().ok(),
        });
    Ok(limits.filter(|bytes| *bytes > 0).min().unwrap_or(usize::MAX))
}

/// What is known of the size of a collection. Redis may refuse to tell its memory and its length.
#[derive(Debug, Default)]
pub(super) struct Pace {
    pub memory_bytes: Option<usize>,
    pub elements: Option<usize>,
    read: PieceSize,
    last: PieceSize,
}

#[derive(Debug, Default, Clone, Copy)]
struct PieceSize {
    elements: usize,
    bytes: usize,
}

impl PieceSize {
    fn mean_bytes(self) -> usize {
        self.bytes / self.elements.max(1)
    }
}

impl Pace {
    pub fn note_piece(&mut self, elements: usize, bytes: usize) {
        if elements > 0 {
            self.last = PieceSize { elements, bytes };
            self.read.elements += elements;
            self.read.bytes += bytes;
        }
    }

    /// All replies about the key, in bytes, if they are `expansion` times as long as its memory.
    fn expanded_bytes(&self, expansion: usize) -> usize {
        let framing = self.elements.unwrap_or(PIECE_ELEMENTS_MAX).saturating_mul(FRAMING_BYTES);
        let bytes = self.memory_bytes.unwrap_or(usize::MAX);
        bytes.saturating_mul(expansion).saturating_add(framing)
    }

    /// The most that compression can hide, where that could do harm.
    fn worst_bytes(&self, key_type: Type, budget: &Budget) -> usize {
        match key_type {
            Type::List if budget.compresses_lists => self.expanded_bytes(EXPANSION_MAX),
            // A list stays compressed when the setting changes.
            Type::List | Type::Stream if budget.evicts() => self.expanded_bytes(EXPANSION_MAX),
            _ => 0,
        }
    }

    /// How much of a round trip all replies about the key take, in bytes. Keys that share a round trip
    /// stay within a burst even if all of them are compressed.
    pub fn reply_bytes(&self, key_type: Type, budget: &Budget) -> usize {
        let rounds_in_burst = (budget.burst_bytes / budget.round_bytes).max(1);
        self.expanded_bytes(1).max(self.worst_bytes(key_type, budget) / rounds_in_burst)
    }

    fn mean_memory_bytes(&self) -> usize {
        self.memory_bytes.zip(self.elements).and_then(|(all, n)| all.checked_div(n)).unwrap_or(0)
    }

    /// Why not even one element should be fetched. Redis can only send it whole.
    pub fn check(&self, key_type: Type, budget: &Budget, limits: &Limits) -> Result<(), String> {
        let mean = self.mean_memory_bytes();
        let size = format!("an element has about {}", format_bytes(mean as u64));
        // Redis's allocator rounds up.
        let string_bytes = limits.value_bytes_max.max(limits.key_bytes_max) as usize / 2 * 3;
        // An entry has any number of strings, and `XINFO STREAM` sends two entries.
        let (element_bytes_max, sent_bytes) = match key_type {
            Type::Stream => (usize::MAX, mean.saturating_mul(2)),
            // Redis keeps a tree, which may take several times as much as its text.
            Type::Json => (usize::MAX, mean),
            Type::Hash => (2 * string_bytes, mean),
            _ => (string_bytes, mean),
        };
        if mean.saturating_sub(KEY_OVERHEAD_BYTES_MAX) > element_bytes_max {
            return Err(format!("{size}, and --value-bytes-max is {}", limits.value_bytes_max));
        }
        match budget.headroom_bytes {
            Some(headroom) if sent_bytes > headroom => {
                Err(format!("{size}, and Redis would evict keys to send it. {STOP_EVICTION}"))
            }
            _ => Ok(()),
        }
    }

    /// How many elements to ask for next. None that can be copied is longer than `element_bytes_max`.
    pub fn next_count(&self, key_type: Type, budget: &Budget, element_bytes_max: usize) -> usize {
        let mean = self.mean_memory_bytes();
        let expected = mean.max(self.last.mean_bytes()).saturating_add(FRAMING_BYTES);
        let may_exceed_burst = self.worst_bytes(key_type, budget) > budget.burst_bytes;
        let grown = match self.last.elements {
            0 if may_exceed_burst => 1,
            0 => FIRST_PIECE_ELEMENTS,
            elements => elements * PIECE_GROWTH,
        };
        // Neither the memory of a compressed list nor its ends tell how long the next elements are.
        let is_compressed = key_type == Type::List
            && (budget.compresses_lists || self.read.mean_bytes() / 2 > mean);
        let is_unpredictable = (may_exceed_burst && is_compressed)
            || self.unexplained_bytes(key_type) > budget.burst_bytes;
        let safe = match is_unpredictable {
            true => budget.burst_bytes / element_bytes_max.max(1),
            false => PIECE_ELEMENTS_MAX,
        };
        (budget.round_bytes / expected).min(grown).min(safe).clamp(1, PIECE_ELEMENTS_MAX)
    }

    /// The key's memory that is left if the unread elements are like the short ones that were read. Long
    /// elements of that size may come next, all at once.
    fn unexplained_bytes(&self, key_type: Type) -> usize {
        let (Some(memory), Some(elements)) = (self.memory_bytes, self.elements) else {
            return self.memory_bytes.unwrap_or(usize::MAX);
        };
        // What Redis needs for an element besides its bytes, and what its allocator adds.
        let (overhead, rounding_percent) = match key_type {
            Type::String | Type::List | Type::Stream | Type::Json => (8, 10),
            Type::SortedSet => (112, 25),
            // A scan takes the elements in the order of their hashes, which spreads the long ones.
            Type::Hash | Type::Set => return 0,
        };
        let unread = elements.saturating_sub(self.read.elements);
        let usual = self.read.mean_bytes().min(self.last.mean_bytes());
        let bytes = self.read.bytes.saturating_add(unread.saturating_mul(usual));
        let explained = (bytes / 100).saturating_mul(100 + rounding_percent);
        memory.saturating_sub(explained).saturating_sub(elements.saturating_mul(overhead))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MIB: usize = 1024 * 1024;

    /// Reads a list with elements of these sizes. Returns the bytes of each piece.
    fn pieces(sizes: &[usize], is_measured: bool) -> Vec<usize> {
        let memory_bytes = is_measured.then(|| sizes.iter().map(|bytes| bytes + 4).sum());
        pieces_of(sizes, memory_bytes, false)
    }

    fn pieces_of(mut sizes: &[usize], memory_bytes: Option<usize>, compresses: bool) -> Vec<usize> {
        let budget = Budget::within(8 * MIB, Some(8 * MIB), compresses);
        let mut pace = Pace { memory_bytes, elements: Some(sizes.len()), ..Pace::default() };
        let mut pieces = Vec::new();
        while !sizes.is_empty() {
            let count = pace.next_count(Type::List, &budget, MIB).min(sizes.len());
            let bytes = sizes.split_off(..count).unwrap().iter().sum();
            pace.note_piece(count, bytes);
            pieces.push(bytes);
        }
        pieces
    }

    #[test]
    fn long_elements_among_short_ones_stay_within_what_redis_can_spare() {
        let (short, long) = (vec![10; 20_000], vec![MIB; 40]);
        for parts in [[&short, &long, &short], [&long, &short, &long], [&long, &long, &long]] {
            for is_measured in [true, false] {
                let pieces = pieces(&parts.map(Vec::as_slice).concat(), is_measured);
                assert!(pieces.iter().all(|bytes| *bytes <= 4 * MIB));
            }
        }
    }

    #[test]
    fn elements_of_one_size_are_read_in_full_pieces() {
        assert!(pieces(&[100; 400 * PIECE_ELEMENTS_MAX], true).len() < 410);
    }

    #[test]
    fn a_compressed_list_stays_within_what_redis_can_spare() {
        let (short, long) = (vec![10; 2000], vec![MIB / 2; 200]);
        let uneven = [&short[..], &long, &short].concat();
        for (sizes, compresses) in [(&long, false), (&long, true), (&uneven, true)] {
            let memory_bytes = sizes.iter().sum::<usize>() / 80;
            let pieces = pieces_of(sizes, Some(memory_bytes), compresses);
            assert!(pieces.iter().all(|bytes| *bytes <= 4 * MIB));
        }
    }

    #[test]
    fn an_element_is_not_fetched_if_it_is_clearly_too_long() {
        let check = |bytes, headroom| {
            let pace = Pace { memory_bytes: Some(bytes), elements: Some(1), ..Pace::default() };
            pace.check(Type::List, &Budget::within(MIB, headroom, false), &Limits::default())
        };
        let longest = Limits::default().value_bytes_max as usize;
        assert_eq!(check(longest / 4 * 5, None), Ok(()));
        assert!(check(2 * longest, None).unwrap_err().contains("--value-bytes-max"));
        assert!(check(longest, Some(longest / 2)).unwrap_err().contains("noeviction"));
    }
}
