//! Compresses with LZF, the only compression of RDB files. `input.rs` expands it.
//!
//! ```text
//! 000LLLLL bytes               L + 1 literal bytes
//! LLLDDDDD DDDDDDDD            a copy of L + 2 bytes that begin D + 1 bytes earlier
//! 111DDDDD LLLLLLLL DDDDDDDD   the same for L + 9 bytes
//! ```
//!
//! The outputs for consecutive parts are together an output for the whole. So a long value is compressed
//! in steps, which the libraries for LZF cannot do without allocating a large table at each call.

/// A position in a part fits into 16 bits.
pub const LZF_PART_BYTES_MAX: usize = 1 << 16;
const LITERAL_BYTES_MAX: usize = 32;
const COPY_BYTES_MIN: usize = 3;
const COPY_BYTES_MAX: usize = 264;
const DISTANCE_BYTES_MAX: usize = 8192;
const HASH_BITS: u32 = 12;

pub fn compress(part: &[u8], out: &mut Vec<u8>) {
    assert!(part.len() <= LZF_PART_BYTES_MAX);
    // Where three bytes with each hash were last seen.
    let mut seen = [0u16; 1 << HASH_BITS];
    let (mut at, mut literals_from) = (0, 0);
    while let Some(&[first, second, third]) = part[at..].first_chunk() {
        let hash = u32::from_le_bytes([first, second, third, 0]).wrapping_mul(0x9E37_79B1);
        let slot = &mut seen[(hash >> (u32::BITS - HASH_BITS)) as usize];
        let from = usize::from(std::mem::replace(slot, at as u16));
        let is_near = (1..=DISTANCE_BYTES_MAX).contains(&(at - from));
        if !is_near || !part[from..].starts_with(&[first, second, third]) {
            at += 1;
            continue;
        }
        let pairs = part[from..].iter().zip(&part[at..]).take(COPY_BYTES_MAX);
        let bytes = pairs.take_while(|(earlier, byte)| earlier == byte).count();
        put_literals(&part[literals_from..at], out);
        put_copy(at - from, bytes, out);
        at += bytes;
        literals_from = at;
    }
    put_literals(&part[literals_from..], out);
}

fn put_literals(bytes: &[u8], out: &mut Vec<u8>) {
    for run in bytes.chunks(LITERAL_BYTES_MAX) {
        out.push(run.len() as u8 - 1);
        out.extend_from_slice(run);
    }
}

fn put_copy(distance: usize, bytes: usize, out: &mut Vec<u8>) {
    let ([high, low], length) = ((distance as u16 - 1).to_be_bytes(), bytes - COPY_BYTES_MIN + 1);
    if length < 7 {
        out.extend([(length as u8) << 5 | high, low]);
    } else {
        out.extend([7 << 5 | high, (length - 7) as u8, low]);
    }
}

#[cfg(test)]
mod tests {
    use super::super::input::decompress;
    use super::*;

    #[test]
    fn parts_of_any_length_and_variety_come_back() {
        let mut rng = fastrand::Rng::with_seed(1);
        for length in (0..300).chain([8192, 8195, LZF_PART_BYTES_MAX, 3 * LZF_PART_BYTES_MAX + 2]) {
            for highest in [0, 1, 15, 255] {
                let bytes: Vec<u8> = (0..length).map(|_| rng.u8(..=highest)).collect();
                let mut out = Vec::new();
                bytes.chunks(LZF_PART_BYTES_MAX).for_each(|part| compress(part, &mut out));
                assert!(highest > 0 || out.len() < 8 + length / 50, "{length}: {}", out.len());
                assert_eq!(decompress(&out, length), Ok(bytes));
            }
        }
    }
}
