//! A HyperLogLog in Redis's string format, so that sketches move in both directions.
//!
//! The header is `HYLL`, the encoding (1 byte), three zeros, and a cached count (8, little-endian) whose
//! highest bit says that it is stale. A dense body has all registers, six bits each, lowest bit first. A
//! sparse body has runs of registers:
//!
//! | bits | run |
//! |---|---|
//! | `00xxxxxx` | x + 1 zeros |
//! | `01xxxxxx xxxxxxxx` | x + 1 zeros |
//! | `1vvvvvxx` | x + 1 times the value v + 1 |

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
const SHORT_ZEROS_MAX: usize = 64;
const VALUES_MAX: usize = 4;

const SEED: u64 = 0xadc8_3b19;

const NOT_A_SKETCH: &str = "WRONGTYPE Key is not a valid HyperLogLog string value.";
const CORRUPTED: &str = "INVALIDOBJ Corrupted HLL object detected";

pub enum Sketch {
    /// The registers that are not 0, in order, each with its value.
    Sparse(Vec<(u16, u8)>),
    /// The body as it is stored.
    Dense(Vec<u8>),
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

/// `None`: the runs do not add up to all registers.
fn read_runs(body: &[u8]) -> Option<Vec<(u16, u8)>> {
    let (mut bytes, mut registers, mut next) = (body.iter().copied(), Vec::new(), 0);
    while let Some(byte) = bytes.next() {
        let low = usize::from(byte & 0x3f);
        let (run, value) = match byte >> 6 {
            0 => (low + 1, 0),
            1 => ((low << 8 | usize::from(bytes.next()?)) + 1, 0),
            _ => (low % VALUES_MAX + 1, (byte >> 2 & 0x1f) + 1),
        };
        let end = Some(next + run).filter(|end| *end <= REGISTERS)?;
        if value > 0 {
            registers.extend((next..end).map(|index| (index as u16, value)));
        }
        next = end;
    }
    (next == REGISTERS).then_some(registers)
}

fn write_zeros(out: &mut Vec<u8>, count: usize) {
    match count {
        0 => {}
        1..=SHORT_ZEROS_MAX => out.push(count as u8 - 1),
        _ => out.extend((0x4000 | (count as u16 - 1)).to_be_bytes()),
    }
}

fn write_runs(out: &mut Vec<u8>, registers: &[(u16, u8)]) {
    let runs = registers.chunk_by(|one, other| (one.0 + 1, one.1) == *other);
    let mut next = 0;
    for run in runs.flat_map(|run| run.chunks(VALUES_MAX)) {
        let (first, value) = (usize::from(run[0].0), run[0].1);
        write_zeros(out, first - next);
        out.push(0x80 | (value - 1) << 2 | (run.len() as u8 - 1));
        next = first + run.len();
    }
    write_zeros(out, REGISTERS - next);
}

/// The four registers in three bytes of a dense body, as one number.
fn group(bytes: &[u8]) -> u32 {
    u32::from_le_bytes([bytes[0], bytes[1], bytes[2], 0])
}

fn register(group: u32, index: usize) -> u8 {
    (group >> (index % 4 * REGISTER_BITS)) as u8 & 0x3f
}

impl Sketch {
    pub const EMPTY: Sketch = Sketch::Sparse(Vec::new());

    pub fn read(value: &[u8]) -> Result<Sketch, &'static str> {
        match split(value)? {
            (DENSE, _, body) => Ok(Sketch::Dense(body.to_vec())),
            (_, _, body) => read_runs(body).map(Sketch::Sparse).ok_or(CORRUPTED),
        }
    }

    /// Its cached count is stale, because only writes make it, and counting costs more than adding.
    pub fn into_bytes(mut self) -> Vec<u8> {
        let header = |encoding| [MAGIC, &[encoding, 0, 0, 0], &STALE.to_le_bytes()].concat();
        if let Sketch::Sparse(registers) = &self {
            let mut value = header(SPARSE);
            write_runs(&mut value, registers);
            if value.len() <= SPARSE_BYTES_MAX {
                return value;
            }
        }
        [&header(DENSE)[..], self.make_dense()].concat()
    }

    fn make_dense(&mut self) -> &mut [u8] {
        if let Sketch::Sparse(_) = self {
            let sparse =
                std::mem::replace(self, Sketch::Dense(vec![0; DENSE_BYTES - HEADER_BYTES]));
            self.merge(&sparse);
        }
        let Sketch::Dense(body) = self else { unreachable!("it has just become dense") };
        body
    }

    /// Returns whether the register was lower.
    fn raise(&mut self, index: usize, value: u8) -> bool {
        // The bound on the length keeps an insertion cheap.
        if let Sketch::Sparse(registers) = self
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
        let bytes = &mut self.make_dense()[index / 4 * 3..][..3];
        let rise = value.saturating_sub(register(group(bytes), index));
        let raised = group(bytes) + (u32::from(rise) << (index % 4 * REGISTER_BITS));
        bytes.copy_from_slice(&raised.to_le_bytes()[..3]);
        rise > 0
    }

    /// Visits the registers that are not 0.
    fn visit(&self, mut visit: impl FnMut(usize, u8)) {
        match self {
            Sketch::Sparse(all) => all.iter().for_each(|(index, it)| visit((*index).into(), *it)),
            Sketch::Dense(body) => {
                let groups = body.chunks(3).map(group).flat_map(|group| [group; 4]);
                let values = groups.enumerate().map(|(index, it)| (index, register(it, index)));
                values.filter(|(_, value)| *value > 0).for_each(|(index, it)| visit(index, it));
            }
        }
    }

    /// Returns whether the element has changed a register.
    pub fn add(&mut self, element: &[u8]) -> bool {
        let hash = murmur_64a(element);
        let zeros = (hash >> INDEX_BITS | 1 << RANK_BITS).trailing_zeros();
        self.raise(hash as usize % REGISTERS, zeros as u8 + 1)
    }

    pub fn merge(&mut self, other: &Sketch) {
        if let Sketch::Dense(_) = other {
            self.make_dense();
        }
        other.visit(|index, value| {
            self.raise(index, value);
        });
    }

    /// How many registers have each value above 0.
    fn histogram(&self) -> [u16; 1 << REGISTER_BITS] {
        // Each register of a group has counters of its own, so that equal values need not wait.
        let mut lanes = [[0; 1 << REGISTER_BITS]; 4];
        match self {
            Sketch::Sparse(_) => self.visit(|_, value| lanes[0][usize::from(value)] += 1),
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
            let [mut one, other] = [0..middle, middle..end]
                .map(|numbers| Sketch::read(&of_numbers(numbers)).expect("it is sound"));
            one.merge(&other);
            assert!(one.into_bytes() == of_numbers(0..end), "{middle} of {end}");
        }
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
