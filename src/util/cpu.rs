//! The instructions that only some CPUs have. They change the time of a request, and not its result.

#[cfg(target_arch = "x86_64")]
use fearless_simd::{Level, SimdFrom, i16x16, i32x8, u8x16};
#[cfg(target_arch = "x86_64")]
use std::arch::x86_64 as x86;

const CACHE_LINE_BYTES: usize = 64;

/// The inner product with bytes that have signs. It must fit its type. Meanwhile `later` is warmed.
#[inline]
pub fn product(own: &[i16], other: &[u8], later: &[u8]) -> i32 {
    #[cfg(target_arch = "x86_64")]
    if let Some(avx2) = Level::new().as_avx2() {
        return product_with_avx2(avx2, own, other, later);
    }
    warm_bytes(later);
    plain_product(own, other)
}

/// The compiler makes instructions of 128 bits of this, even where it may use wider ones.
#[inline(never)]
pub fn plain_product(own: &[i16], other: &[u8]) -> i32 {
    own.iter().zip(other).map(|(own, other)| i32::from(*own) * i32::from(*other as i8)).sum()
}

#[cfg(target_arch = "x86_64")]
fearless_simd::kernel!(
    fn product_with_avx2(avx2: Avx2, own: &[i16], other: &[u8], later: &[u8]) -> i32 {
        let (own, own_rest) = own.as_chunks::<CACHE_LINE_BYTES>();
        let (other, other_rest) = other.as_chunks::<CACHE_LINE_BYTES>();
        let (mut sums, mut later) = (x86::_mm256_setzero_si256(), later);
        for (own, other) in own.iter().zip(other) {
            // Asking for many lines at once would stall the CPU until most have come.
            x86::_mm_prefetch::<{ x86::_MM_HINT_T0 }>(later.as_ptr().cast());
            later = later.get(CACHE_LINE_BYTES..).unwrap_or(later);
            for (own, other) in own.as_chunks::<16>().0.iter().zip(other.as_chunks::<16>().0) {
                let other = x86::_mm256_cvtepi8_epi16(u8x16::simd_from(avx2, *other).into());
                let pairs = x86::_mm256_madd_epi16(i16x16::simd_from(avx2, *own).into(), other);
                sums = x86::_mm256_add_epi32(sums, pairs);
            }
        }
        warm(later);
        let sum: i32 = i32x8::simd_from(avx2, sums).iter().sum();
        if own_rest.is_empty() { sum } else { sum + plain_product(own_rest, other_rest) }
    }
);

#[cfg(target_arch = "x86_64")]
fearless_simd::kernel!(
    #[inline(always)]
    fn prefetch(sse2: Sse2, start: *const u8, bytes: usize) {
        let (mut line, end) =
            (start.map_addr(|it| it & !(CACHE_LINE_BYTES - 1)), start.wrapping_add(bytes));
        while line < end {
            x86::_mm_prefetch::<{ x86::_MM_HINT_T0 }>(line.cast());
            line = line.wrapping_add(CACHE_LINE_BYTES);
        }
    }
);

/// Begins to bring a value into the CPU's cache. Its lines then miss that at the same time, whereas the
/// steps of a bisection, or the first bytes of many allocations, would miss it one after the other.
#[inline]
pub fn warm<T: ?Sized>(value: &T) {
    #[cfg(target_arch = "x86_64")]
    if let Some(sse2) = Level::baseline().as_sse2() {
        prefetch(sse2, std::ptr::from_ref(value).cast(), size_of_val(value));
    }
    #[cfg(not(target_arch = "x86_64"))]
    let _ = value;
}

/// The same for bytes, which can be read where safe Rust cannot prefetch.
#[inline]
pub fn warm_bytes(bytes: &[u8]) {
    if cfg!(target_arch = "x86_64") {
        return warm(bytes);
    }
    std::hint::black_box(bytes.iter().step_by(CACHE_LINE_BYTES).fold(0, |all, byte| all | byte));
}
