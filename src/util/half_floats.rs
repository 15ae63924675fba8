//! The two floating-point formats of 16 bits.

/// Drops the lowest bits, and rounds to the nearest even number.
fn round_off(bits: u32, dropped: u32) -> u32 {
    (bits + (1 << (dropped - 1)) - 1 + (bits >> dropped & 1)) >> dropped
}

pub fn to_bfloat16(number: f32) -> u16 {
    round_off(number.to_bits(), 16) as u16
}

#[inline]
pub fn from_bfloat16(bytes: [u8; 2]) -> f32 {
    f32::from_bits(u32::from(u16::from_le_bytes(bytes)) << 16)
}

/// 2 to the power of 112, the difference between the exponents' biases of `f32` and of a half float.
const FLOAT16_SCALE: f32 = f32::from_bits((127 + 112) << 23);
const FLOAT16_INFINITY: u32 = 0x7c00;

pub fn to_float16(number: f32) -> u16 {
    let magnitude = round_off((number.abs() / FLOAT16_SCALE).to_bits(), 13).min(FLOAT16_INFINITY);
    (number.to_bits() >> 16 & 0x8000 | magnitude) as u16
}

#[inline]
pub fn from_float16(bytes: [u8; 2]) -> f32 {
    let bits = u32::from(u16::from_le_bytes(bytes));
    let moved = (bits & 0x8000) << 16 | (bits & 0x7fff) << 13;
    if bits & FLOAT16_INFINITY == FLOAT16_INFINITY {
        f32::from_bits(moved | f32::INFINITY.to_bits())
    } else {
        f32::from_bits(moved) * FLOAT16_SCALE
    }
}
