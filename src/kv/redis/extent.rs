//! How much of its first key a command returns, as far as its arguments tell.
//!
//! A pipeline pauses while its expected replies are long. Without an extent, ten elements of a large
//! collection would count as all of them. From level 10 on, extents also decide whether a transaction
//! may drop its undo (`steps/needs.rs`), so a change needs a feature level.

use super::Invocation;
use super::parts::byte_range;
use crate::parse_integer;

/// Gets the number of a collection's elements, or of a string's bytes, and returns how many of them the
/// reply has. `None`: it may have all.
pub(super) type Extent = fn(&Invocation<'_>, usize) -> Option<usize>;

/// Redis's default for the `COUNT` of a scan.
const PAGE_ELEMENTS: usize = 10;

/// The words that follow the last such option after the key.
fn after_option<'a>(
    command: &Invocation<'a>,
    name: &[u8],
) -> Option<impl Iterator<Item = &'a [u8]> + use<'a>> {
    let words = command.arguments().enumerate().skip(1);
    let (at, _) = words.filter(|(_, word)| word.eq_ignore_ascii_case(name)).last()?;
    Some(command.arguments().skip(at + 1))
}

/// A count that is not positive means all elements to some commands.
fn positive(word: &[u8]) -> Option<usize> {
    usize::try_from(parse_integer(word)?).ok().filter(|count| *count > 0)
}

/// The reply has at most a number or a word for each argument.
pub(super) fn nothing(_: &Invocation<'_>, _: usize) -> Option<usize> {
    Some(0)
}

pub(super) fn per_argument(command: &Invocation<'_>, _: usize) -> Option<usize> {
    command.first_argument().map(|(_, arguments)| arguments - 1)
}

/// The first and the last rank follow the key.
pub(super) fn ranks(command: &Invocation<'_>, length: usize) -> Option<usize> {
    let mut numbers = command.arguments().skip(1).map_while(parse_integer);
    let (first, last) = (numbers.next()?, numbers.next()?);
    Some(byte_range(first, last, length).unwrap_or_default().len())
}

/// `LIMIT offset count`.
pub(super) fn limit(command: &Invocation<'_>, _: usize) -> Option<usize> {
    positive(after_option(command, b"limit")?.nth(1)?)
}

/// With `BYSCORE` the bounds look like ranks, and are none.
pub(super) fn ranks_or_limit(command: &Invocation<'_>, length: usize) -> Option<usize> {
    let has_scores = command.arguments().skip(3).any(|it| it.eq_ignore_ascii_case(b"byscore"));
    ranks(command, length).filter(|_| !has_scores).or_else(|| limit(command, length))
}

/// `COUNT n`, without which the reply may have all elements.
pub(super) fn count(command: &Invocation<'_>, _: usize) -> Option<usize> {
    positive(after_option(command, b"count")?.next()?)
}

/// `COUNT n`, without which the reply has few elements.
pub(super) fn page(command: &Invocation<'_>, _: usize) -> Option<usize> {
    after_option(command, b"count").map_or(Some(PAGE_ELEMENTS), |mut it| positive(it.next()?))
}

/// One element, unless a count of either sign follows the key.
pub(super) fn sample(command: &Invocation<'_>, _: usize) -> Option<usize> {
    let count = command.arguments().nth(1).map_or(Some(1), parse_integer)?;
    usize::try_from(count.unsigned_abs()).ok()
}

/// The count of `XPENDING` follows its range. Without a range, the reply is a summary.
pub(super) fn pending(command: &Invocation<'_>, _: usize) -> Option<usize> {
    let has_idle = command.arguments().nth(2).is_some_and(|it| it.eq_ignore_ascii_case(b"idle"));
    command.arguments().nth(if has_idle { 6 } else { 4 }).map_or(Some(PAGE_ELEMENTS), positive)
}
