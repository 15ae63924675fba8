//! Helpers for keys in order.

/// The first eight bytes of a key, filled up with zeros. Keys with different heads have their order.
#[inline]
pub(in crate::kv) fn head_of(key: &[u8]) -> u64 {
    match key.first_chunk() {
        Some(bytes) => u64::from_be_bytes(*bytes),
        None => key.iter().zip((0..8).rev()).map(|(byte, at)| u64::from(*byte) << (8 * at)).sum(),
    }
}

/// Two ordered sequences as one.
pub(crate) fn merged<T>(
    one: impl Iterator<Item = T>,
    other: impl Iterator<Item = T>,
    is_before: impl Fn(&T, &T) -> bool,
) -> impl Iterator<Item = T> {
    let (mut one, mut other) = (one.peekable(), other.peekable());
    std::iter::from_fn(move || {
        let is_first = |item: &T| other.peek().is_none_or(|other| is_before(item, other));
        one.next_if(is_first).or_else(|| other.next())
    })
}
