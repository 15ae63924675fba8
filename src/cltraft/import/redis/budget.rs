//! How much to ask of Redis at once. A reply that the client has not read yet counts towards `maxmemory`
//! and towards the limit of the client's output buffer. So a reader that asks for too much makes Redis
//! evict keys, or close the connection.
//!
//! Redis's commands take a number of elements, not of bytes. [`Pace`] chooses that number from the
//! memory of the key and from the elements that were read so far.

use super::connection::RedisConnection;
use super::info::Info;
use crate::cltraft::command_line::units::format_bytes;
use crate::kv::collections::Type;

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

#[derive(Debug, Clone, Copy)]
pub(super) struct Budget {
    /// What the replies of one round trip should have.
    pub round_bytes: usize,
    /// What they must not exceed.
    burst_bytes: usize,
    /// Whether Redis removes keys when it reaches `maxmemory`.
    pub evicts: bool,
}

impl Budget {
    fn within(spare_bytes: usize, evicts: bool) -> Self {
        let burst_bytes = (spare_bytes / 2).min(BURST_BYTES_MAX);
        Budget { round_bytes: (burst_bytes / 4).clamp(1024, ROUND_BYTES_MAX), burst_bytes, evicts }
    }

    /// Fails if any reading would make Redis evict keys.
    pub fn of(redis: &mut RedisConnection, info: &Info) -> Result<Self, String> {
        let (maxmemory, policy) = (info.number("maxmemory"), info.get("maxmemory_policy"));
        let evicts = maxmemory > 0 && policy != "noeviction";
        let used =
            info.number("used_memory").saturating_sub(info.number("mem_not_counted_for_evict"));
        let headroom = if evicts { maxmemory.saturating_sub(used) as usize } else { usize::MAX };
        if headroom < HEADROOM_BYTES_MIN {
            return Err(format!(
                "Redis is {} below its maxmemory, and would evict keys ({policy}) to answer. Raise \
                 maxmemory, or run CONFIG SET maxmemory-policy noeviction",
                format_bytes(headroom as u64)
            ));
        }
        let spare = client_bytes_max(redis, maxmemory)?.min(headroom - HEADROOM_BYTES_MIN / 2);
        Ok(Budget::within(spare, evicts))
    }
}

/// The lowest limit on the memory of a client. Hosted servers do not tell it.
fn client_bytes_max(redis: &mut RedisConnection, maxmemory: u64) -> Result<usize, String> {
    let [of_output, of_all] = ["client-output-buffer-limit", "maxmemory-clients"];
    let reply = redis.ask(&[b"CONFIG", b"GET", of_output.as_bytes(), of_all.as_bytes()])?;
    let setting = |name| str::from_utf8(reply.field(name).ok()?.bytes().ok()?).ok();
    // The hard and the soft limit follow the class.
    let words = setting(of_output).unwrap_or_default().split(' ');
    let of_output = words.skip_while(|word| *word != "normal").skip(1).take(2);
    let limits = of_output.chain(setting(of_all)).filter_map(|text| match text.strip_suffix('%') {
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

    /// An estimate of all replies about the key, in bytes.
    pub fn reply_bytes(&self) -> usize {
        let framing = self.elements.unwrap_or(PIECE_ELEMENTS_MAX).saturating_mul(FRAMING_BYTES);
        self.memory_bytes.map_or(usize::MAX, |bytes| bytes.saturating_add(framing))
    }

    /// How many elements to ask for next. None that can be copied is longer than `element_bytes_max`.
    pub fn next_count(&self, key_type: Type, budget: &Budget, element_bytes_max: usize) -> usize {
        let mean =
            self.memory_bytes.zip(self.elements).map_or(0, |(all, count)| all / count.max(1));
        let expected = mean.max(self.last.mean_bytes()) + FRAMING_BYTES;
        let grown = match self.last.elements {
            0 => FIRST_PIECE_ELEMENTS,
            elements => elements * PIECE_GROWTH,
        };
        let safe = match self.unexplained_bytes(key_type) > budget.burst_bytes {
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
            Type::String | Type::List | Type::Stream => (8, 10),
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
    fn pieces(mut sizes: &[usize], is_measured: bool) -> Vec<usize> {
        let budget = Budget::within(8 * MIB, true);
        let memory_bytes = is_measured.then(|| sizes.iter().map(|bytes| bytes + 4).sum());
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
}
