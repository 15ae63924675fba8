//! Redis's patterns: `*`, `?`, `[a-c]`, `[^a]`, and `\` before a byte that means itself.

use std::rc::Rc;

/// Whether the whole text fits. Only the last star is ever tried again with more text, so the work is
/// at most the product of both lengths.
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    matches_within(pattern, text, &mut 0, usize::MAX) == Some(true)
}

/// As [`matches()`], and adds its work to `steps`. `None`: they have passed `steps_max`.
#[inline]
pub(crate) fn matches_within(
    pattern: &[u8],
    text: &[u8],
    steps: &mut usize,
    steps_max: usize,
) -> Option<bool> {
    let (mut rest, mut left) = (pattern, text);
    // What follows the last star, and the text at which it is tried next.
    let mut again: Option<(&[u8], &[u8])> = None;
    loop {
        *steps += 1;
        if *steps > steps_max {
            return None;
        }
        match rest {
            [b'*'] => return Some(true),
            [b'*', after @ ..] => {
                again = Some((after, left));
                rest = after;
                continue;
            }
            [] if left.is_empty() => return Some(true),
            _ => {}
        }
        let step = match left {
            [] => None,
            [byte, after @ ..] => one(rest, *byte, steps).map(|rest| (rest, after)),
        };
        (rest, left) = match (step, again) {
            (Some(next), _) => next,
            (None, Some((after_star, [_, shorter @ ..]))) => {
                again = Some((after_star, shorter));
                (after_star, shorter)
            }
            (None, _) => return Some(false),
        };
    }
}

/// The bytes that do not stand for themselves.
pub(crate) const WILDCARDS: [u8; 4] = *b"*?[\\";

/// What every text that fits begins with.
pub(crate) fn literal_prefix(pattern: &[u8]) -> &[u8] {
    let special = pattern.iter().position(|byte| WILDCARDS.contains(byte));
    &pattern[..special.unwrap_or(pattern.len())]
}

/// The smallest key after all keys with this prefix. `None`: there is none.
pub(crate) fn after_prefix(prefix: &[u8]) -> Option<Rc<[u8]>> {
    let last = prefix.iter().rposition(|byte| *byte < u8::MAX)?;
    let mut after = prefix[..=last].to_vec();
    after[last] += 1;
    Some(after.into())
}

/// What follows the part of a pattern that this byte fits.
fn one<'a>(pattern: &'a [u8], byte: u8, steps: &mut usize) -> Option<&'a [u8]> {
    match pattern {
        [b'?', after @ ..] => Some(after),
        [b'[', class @ ..] => class_fits(class, byte, steps),
        [b'\\', escaped, after @ ..] => (*escaped == byte).then_some(after),
        [other, after @ ..] => (*other == byte).then_some(after),
        [] => None,
    }
}

/// A class that is not closed ends with the pattern, as in Redis.
fn class_fits<'a>(class: &'a [u8], byte: u8, steps: &mut usize) -> Option<&'a [u8]> {
    let (is_negated, mut rest) = match class {
        [b'^', rest @ ..] => (true, rest),
        rest => (false, rest),
    };
    let mut fits = false;
    loop {
        rest = match rest {
            [] => break,
            [b']', after @ ..] => {
                rest = after;
                break;
            }
            [b'\\', escaped, after @ ..] => {
                fits |= *escaped == byte;
                after
            }
            [from, b'-', to, after @ ..] => {
                fits |= (*from.min(to)..=*from.max(to)).contains(&byte);
                after
            }
            [other, after @ ..] => {
                fits |= *other == byte;
                after
            }
        };
    }
    *steps += class.len() - rest.len();
    (fits != is_negated).then_some(rest)
}
