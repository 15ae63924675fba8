//! A HyperLogLog in Redis's string format, so that sketches move in both directions.
//!
//! The header is `HYLL`, the encoding (1 byte), three zeros, and a cached count (8, little-endian) whose
//! highest bit says that it is stale. A dense body has all registers, six bits each, lowest bit first. A
//! sparse body has runs of registers (`runs.rs`).

use super::runs::Runs;
use std::borrow::Cow;

const MAGIC: &[u8] = b"HYLL";
const DENSE: u8 = 0;
const SPARSE: u8 = 1;
const HEADER_BYTES: usize = 16;
const STALE: u64 = 1 << 63;

const INDEX_BITS: u32 = 14;
pub const REGISTERS: usize = 1 << INDEX_BITS;
/// The bits of a hash that decide the value of its register.
const RANK_BITS: usize = 64 - INDEX_BITS as usize;
const REGISTER_BITS: usize = 6;
pub const DENSE_BYTES: usize = HEADER_BYTES + REGISTERS * REGISTER_BITS / 8;

/// A longer sketch becomes dense, as in Redis by default. It decides what entries write, so it never
/// changes.
const SPARSE_BYTES_MAX: usize = 3000;
const SPARSE_VALUE_MAX: u8 = 32;
/// The most that one register adds to a sparse body: a run of zeros becomes two, with a value between.
const RAISE_BYTES_MAX: usize = 3;

const SEED: u64 = 0xadc8_3b19;

const NOT_A_SKETCH: &str = "WRONGTYPE Key is not a valid HyperLogLog string value.";
const CORRUPTED: &str = "INVALIDOBJ Corrupted HLL object detected";

pub enum Sketch<'a> {
    Sparse(Runs<'a>),
    /// The body as it is stored. The first change copies it.
    Dense(Cow<'a, [u8]>),
}

/// The count in the header, unless it is stale.
pub fn cached_count(value: &[u8]) -> Result<Option<u64>, &'static str> {
    let count = u64::from_le_bytes(split(value)?.1);
    Ok(Some(count).filter(|count| count & STALE == 0))
}

/// The encoding, the cached count, and the body.
fn split(value: &[u8]) -> Result<(u8, [u8; 8], &[u8]), &'static str> {
    let [encoding, _, _, _, rest @ ..] = value.strip_prefix(MAGIC).ok_or(NOT_A_SKETCH)? else {
        return Err(NOT_A_SKETCH);
    };
    let (count, body) = rest.split_first_chunk().ok_or(NOT_A_SKETCH)?;
    let is_sound = *encoding == SPARSE || (*encoding == DENSE && value.len() == DENSE_BYTES);
    if is_sound { Ok((*encoding, *count, body)) } else { Err(NOT_A_SKETCH) }
}

/// The four registers in three bytes of a dense body, as one number.
fn group(bytes: &[u8]) -> u32 {
    u32::from_le_bytes([bytes[0], bytes[1], bytes[2], 0])
}

fn register(group: u32, index: usize) -> u8 {
    (group >> (index % 4 * REGISTER_BITS)) as u8 & 0x3f
}

/// Keeps the higher of each two registers. It compares the eight in six bytes at once.
fn merge_dense(body: &mut [u8], other: &[u8]) {
    const HIGH_BITS: u64 = 0x8208_2082_0820;
    let word = |[a, b, c, d, e, f]: [u8; 6]| {
        u64::from(u32::from_le_bytes([a, b, c, d])) | u64::from(u16::from_le_bytes([e, f])) << 32
    };
    for (bytes, other) in body.as_chunks_mut().0.iter_mut().zip(other.as_chunks().0) {
        let (own, other) = (word(*bytes), word(*other));
        // No register borrows from the next. Its high bit stays unless its low bits are less.
        let by_low_bits = (own | HIGH_BITS) - (other & !HIGH_BITS);
        let is_not_less = (own & !other | !(own ^ other) & by_low_bits) & HIGH_BITS;
        let kept = (is_not_less << 1) - (is_not_less >> (REGISTER_BITS - 1));
        bytes.copy_from_slice(&(own & kept | other & !kept).to_le_bytes()[..6]);
    }
}

/// The index of an element's register, and the value that the register has at least.
fn register_of(element: &[u8]) -> (usize, u8) {
    let hash = murmur_64a(element);
    let zeros = (hash >> INDEX_BITS | 1 << RANK_BITS).trailing_zeros();
    (hash as usize % REGISTERS, zeros as u8 + 1)
}

impl<'a> Sketch<'a> {
    pub const EMPTY: Self = Sketch::Sparse(Runs::EMPTY);

    pub fn read(value: &'a [u8]) -> Result<Self, &'static str> {
        match split(value)? {
            (DENSE, _, body) => Ok(Sketch::Dense(body.into())),
            (_, _, body) => Runs::read(body).map(Sketch::Sparse).ok_or(CORRUPTED),
        }
    }

    /// A sketch that is only good for adding these elements and for [`Sketch::into_bytes`]. For one
    /// element that cannot make it dense, few runs are decoded.
    pub fn read_to_add(value: &'a [u8], elements: &[&[u8]]) -> Result<Self, &'static str> {
        if let ([element], (SPARSE, _, body)) = (elements, split(value)?)
            && let (index, ..=SPARSE_VALUE_MAX) = register_of(element)
            && value.len() + RAISE_BYTES_MAX <= SPARSE_BYTES_MAX
            && let Some(runs) = Runs::read_around(body, index, SPARSE_BYTES_MAX)
        {
            return Ok(Sketch::Sparse(runs));
        }
        Sketch::read(value)
    }

    /// Its cached count is stale, because only writes make it, and counting costs more than adding.
    pub fn into_bytes(mut self) -> Vec<u8> {
        let header = |encoding| [MAGIC, &[encoding, 0, 0, 0], &STALE.to_le_bytes()].concat();
        if let Sketch::Sparse(runs) = &self {
            let mut value = header(SPARSE);
            runs.write(&mut value);
            if value.len() <= SPARSE_BYTES_MAX {
                return value;
            }
        }
        [&header(DENSE)[..], &self.make_dense()[..]].concat()
    }

    fn make_dense(&mut self) -> &mut Cow<'a, [u8]> {
        if let Sketch::Sparse(_) = self {
            self.merge_into(vec![0; DENSE_BYTES - HEADER_BYTES]);
        }
        let Sketch::Dense(body) = self else { unreachable!("it has just become dense") };
        body
    }

    /// Becomes the union of itself and this dense body.
    fn merge_into(&mut self, body: Vec<u8>) {
        let before = std::mem::replace(self, Sketch::Dense(body.into()));
        self.merge(&before);
    }

    /// Returns whether the register was lower.
    fn raise(&mut self, index: usize, value: u8) -> bool {
        // The bound on the length keeps an insertion cheap.
        if let Sketch::Sparse(Runs { registers, .. }) = self
            && value <= SPARSE_VALUE_MAX
            && registers.len() < SPARSE_BYTES_MAX
        {
            match registers.binary_search_by_key(&(index as u16), |(index, _)| *index) {
                Ok(at) if registers[at].1 >= value => return false,
                Ok(at) => registers[at].1 = value,
                Err(at) => registers.insert(at, (index as u16, value)),
            }
            return true;
        }
        let (body, bytes) = (self.make_dense(), index / 4 * 3..index / 4 * 3 + 3);
        let old = group(&body[bytes.clone()]);
        let rise = value.saturating_sub(register(old, index));
        if rise > 0 {
            let raised = old + (u32::from(rise) << (index % 4 * REGISTER_BITS));
            body.to_mut()[bytes].copy_from_slice(&raised.to_le_bytes()[..3]);
        }
        rise > 0
    }

    /// Returns whether the element has changed a register.
    pub fn add(&mut self, element: &[u8]) -> bool {
        let (index, value) = register_of(element);
        self.raise(index, value)
    }

    pub fn merge(&mut self, other: &Sketch<'_>) {
        match (&mut *self, other) {
            (Sketch::Dense(body), Sketch::Dense(other)) => merge_dense(body.to_mut(), other),
            (Sketch::Sparse(_), Sketch::Dense(other)) => self.merge_into(other.to_vec()),
            (_, Sketch::Sparse(runs)) => {
                for (index, value) in &runs.registers {
                    self.raise((*index).into(), *value);
                }
            }
        }
    }

    /// How many registers have each value above 0.
    fn histogram(&self) -> [u16; 1 << REGISTER_BITS] {
        // Each register of a group has counters of its own, so that equal values need not wait.
        let mut lanes = [[0; 1 << REGISTER_BITS]; 4];
        match self {
            Sketch::Sparse(runs) => {
                for (_, value) in &runs.registers {
                    lanes[0][usize::from(*value)] += 1;
                }
            }
            Sketch::Dense(body) => {
                for group in body.as_chunks::<3>().0.iter().map(|bytes| group(bytes)) {
                    for (index, lane) in lanes.iter_mut().enumerate() {
                        lane[usize::from(register(group, index))] += 1;
                    }
                }
            }
        }
        std::array::from_fn(|value| lanes.iter().map(|lane| lane[value]).sum())
    }

    /// The improved estimator of Otmar Ertl's "New cardinality estimation algorithms for HyperLogLog
    /// sketches". It needs only operations whose results IEEE 754 prescribes, so all CPUs agree.
    pub fn count(&self) -> i64 {
        let all = REGISTERS as f64;
        let having = self.histogram().map(f64::from);
        let zeros = all - having[1..].iter().sum::<f64>();
        let highest = all * tau((all - having[RANK_BITS + 1]) / all);
        let sum =
            having[1..=RANK_BITS].iter().rev().fold(highest, |sum, count| (sum + count) * 0.5);
        let alpha = 0.5 / std::f64::consts::LN_2;
        (alpha * all * all / (sum + all * sigma(zeros / all))).round() as i64
    }
}

/// The paper's correction for registers that are still 0. `share` is theirs among all.
fn sigma(share: f64) -> f64 {
    if share == 1.0 {
        return f64::INFINITY;
    }
    let (mut power, mut weight, mut sum) = (share, 1.0, share);
    loop {
        power *= power;
        let next = sum + power * weight;
        if next == sum {
            return sum;
        }
        (sum, weight) = (next, 2.0 * weight);
    }
}

/// The paper's correction for registers that are full. `share` is that of the others.
fn tau(share: f64) -> f64 {
    if share == 0.0 || share == 1.0 {
        return 0.0;
    }
    let (mut root, mut weight, mut sum) = (share, 1.0, 1.0 - share);
    loop {
        (root, weight) = (root.sqrt(), 0.5 * weight);
        let next = sum - (1.0 - root) * (1.0 - root) * weight;
        if next == sum {
            return sum / 3.0;
        }
        sum = next;
    }
}

/// Austin Appleby's MurmurHash64A, which the format prescribes.
fn murmur_64a(bytes: &[u8]) -> u64 {
    const FACTOR: u64 = 0xc6a4_a793_5bd1_e995;
    let mixed = |number: u64| number ^ number >> 47;
    let (words, tail) = bytes.as_chunks();
    let mut hash = SEED ^ (bytes.len() as u64).wrapping_mul(FACTOR);
    for word in words {
        let word = mixed(u64::from_le_bytes(*word).wrapping_mul(FACTOR)).wrapping_mul(FACTOR);
        hash = (hash ^ word).wrapping_mul(FACTOR);
    }
    if !tail.is_empty() {
        let word = tail.iter().rev().fold(0, |word, byte| word << 8 | u64::from(*byte));
        hash = (hash ^ word).wrapping_mul(FACTOR);
    }
    mixed(mixed(hash).wrapping_mul(FACTOR))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn of_numbers(numbers: std::ops::Range<u32>) -> Vec<u8> {
        let mut sketch = Sketch::EMPTY;
        for number in numbers {
            sketch.add(number.to_string().as_bytes());
        }
        sketch.into_bytes()
    }

    /// Redis 8.8 has these lengths, hashes of the value, and counts after one `PFADD` of the numbers.
    #[test]
    fn bytes_and_counts_are_those_of_redis() {
        for (numbers, bytes, hash, count) in [
            (0, 18, 0x414cd4956bad15e7, 0),
            (3, 27, 0x8ac9c9da870de466, 3),
            (1_000, 1_923, 0x2f85153762c524e9, 1_001),
            (1_600, 2_926, 0xeb4e316943962c9b, 1_611),
            (1_700, 12_304, 0x2ae04f62ad37ec6d, 1_709),
            (100_000, 12_304, 0xb851f4db34c9ece4, 99_565),
        ] {
            let value = of_numbers(0..numbers);
            let found = (value.len(), xxhash_rust::xxh3::xxh3_64(&value));
            assert_eq!(found, (bytes, hash), "{numbers}");
            assert_eq!(Sketch::read(&value).map(|it| it.count()), Ok(count));
        }
    }

    #[test]
    fn a_merge_is_the_sketch_of_the_union() {
        for (middle, end) in [(10, 20), (1000, 2000), (10, 5000), (5000, 5010), (5000, 10_000)] {
            let values = [0..middle, middle..end].map(of_numbers);
            let [mut one, other] =
                values.each_ref().map(|it| Sketch::read(it).expect("it is sound"));
            one.merge(&other);
            assert!(one.into_bytes() == of_numbers(0..end), "{middle} of {end}");
        }
    }

    #[test]
    fn a_dense_merge_keeps_the_higher_of_any_two_registers() {
        let body_of = |value_at: &dyn Fn(usize) -> usize| {
            let mut sketch = Sketch::EMPTY;
            sketch.make_dense();
            for index in 0..REGISTERS {
                sketch.raise(index, (value_at(index) % 64) as u8);
            }
            sketch.make_dense().to_vec()
        };
        let (own, other) = (|index| index * 37 + index / 4096, |index| index / 64 + index * 11);
        let mut merged = body_of(&own);
        merge_dense(&mut merged, &body_of(&other));
        assert!(merged == body_of(&|index| (own(index) % 64).max(other(index) % 64)));
    }

    fn after_adding(
        read: Result<Sketch<'_>, &'static str>,
        element: &[u8],
    ) -> Result<(bool, Vec<u8>), &'static str> {
        read.map(|mut sketch| (sketch.add(element), sketch.into_bytes()))
    }

    #[test]
    fn single_additions_decode_few_runs_and_give_the_bytes_of_redis() {
        let (mut value, mut decoded) = (of_numbers(0..0), 0);
        for number in 0..1700 {
            let element = number.to_string().into_bytes();
            let read = Sketch::read_to_add(&value, &[&element]);
            if let (Ok(Sketch::Sparse(runs)), ..1600) = (&read, number) {
                decoded += runs.registers.len();
            }
            value = after_adding(read, &element).expect("it is sound").1;
            assert!(number != 1599 || value == of_numbers(0..1600));
        }
        assert!(value == of_numbers(0..1700));
        assert!(decoded < 1600, "{decoded}");
    }

    /// The runs near the register are random. So they are often not canonical, and some do not add up.
    #[test]
    fn decoding_few_runs_gives_the_bytes_of_decoding_all() {
        let mut rng = fastrand::Rng::with_seed(1);
        let zeros = |count: usize| (0x4000 | (count as u16 - 1)).to_be_bytes();
        let elements = (0_u32..).map(u32::to_be_bytes);
        let at_ends = elements.clone().filter(|it| (register_of(it).0 + 3) % REGISTERS < 6);
        let (mut partial, mut whole) = (0, 0);
        for element in elements.take(20).chain(at_ends.take(20)).flat_map(|it| [it; 100]) {
            let mut value = of_numbers(0..0)[..HEADER_BYTES].to_vec();
            let mut next = register_of(&element).0.saturating_sub(rng.usize(..12));
            if next > 0 {
                value.extend(zeros(next));
            }
            for _ in 0..rng.usize(..8) {
                let run = rng.usize(1..=4).min(REGISTERS - next);
                if run > 0 {
                    value.push([0, 0x80, 0x84, 0x88][rng.usize(..4)] | (run as u8 - 1));
                }
                next += run;
            }
            if next < REGISTERS && rng.u8(..20) > 0 {
                value.extend(zeros(REGISTERS - next));
            }
            match Runs::read_around(&value[HEADER_BYTES..], 0, SPARSE_BYTES_MAX) {
                Some(_) => partial += 1,
                None => whole += 1,
            }
            assert_eq!(
                after_adding(Sketch::read_to_add(&value, &[&element]), &element),
                after_adding(Sketch::read(&value), &element)
            );
        }
        assert!(partial > 500 && whole > 500, "{partial} and {whole}");
    }

    #[test]
    fn a_damaged_sketch_never_panics() {
        let mut rng = fastrand::Rng::with_seed(1);
        for sound in [of_numbers(0..3), of_numbers(0..5000)] {
            for _ in 0..200 {
                let mut value = sound.clone();
                let at = rng.usize(..value.len());
                let end = rng.usize(at..=value.len());
                value[at..end].fill(rng.u8(..));
                value.truncate(if rng.u32(0..9) == 0 { end } else { usize::MAX });
                if let Ok(mut sketch) = Sketch::read(&value) {
                    sketch.add(b"more");
                    assert!(sketch.count() >= 0 && Sketch::read(&sketch.into_bytes()).is_ok());
                }
            }
        }
    }
}
