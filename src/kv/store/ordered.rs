//! Helpers for keys in order.

/// Two ordered sequences as one.
pub fn merged<T>(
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
