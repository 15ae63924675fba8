//! Redis's patterns: `*`, `?`, `[a-c]`, `[^a]`, and `\` before a byte that means itself.

use std::rc::Rc;

/// So many plain bytes are searched or compared in the time of one step.
const BYTES_PER_STEP: usize = 16;

/// Whether the whole text fits. Only the last star is ever tried again with more text, so the work is
/// at most the product of both lengths.
pub fn matches(pattern: &[u8], text: &[u8]) -> bool {
    matches_within(pattern, text, &mut 0, usize::MAX) == Some(true)
}

/// As [`matches()`], and adds its work to `steps`. `None`: they have passed `steps_max`.
#[inline]
pub fn matches_within(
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
            [b'*', after @ ..] => {
                let literal = literal_prefix(after);
                *steps += literal.len() / BYTES_PER_STEP;
                if literal.len() == after.len() {
                    return Some(left.ends_with(literal));
                }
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
                let Some(shorter) = next_start(after_star, shorter, steps) else {
                    return Some(false);
                };
                again = Some((after_star, shorter));
                (after_star, shorter)
            }
            (None, _) => return Some(false),
        };
    }
}

/// Skips the text that cannot begin what follows a star. `None`: nothing can.
fn next_start<'a>(after_star: &[u8], text: &'a [u8], steps: &mut usize) -> Option<&'a [u8]> {
    let Some(first) = after_star.first().filter(|byte| !WILDCARDS.contains(byte)) else {
        return Some(text);
    };
    let mut rest = text;
    while let Some((chunk, later)) = rest.split_first_chunk::<BYTES_PER_STEP>()
        && !chunk.contains(first)
    {
        (rest, *steps) = (later, *steps + 1);
    }
    *steps += 1;
    Some(&rest[rest.iter().position(|byte| byte == first)?..])
}

/// The bytes that do not stand for themselves.
pub const WILDCARDS: [u8; 4] = *b"*?[\\";

/// What every text that fits begins with.
pub fn literal_prefix(pattern: &[u8]) -> &[u8] {
    let special = pattern.iter().position(|byte| WILDCARDS.contains(byte));
    &pattern[..special.unwrap_or(pattern.len())]
}

/// The smallest key after all keys with this prefix. `None`: there is none.
pub fn after_prefix(prefix: &[u8]) -> Option<Rc<[u8]>> {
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn plain_text_after_a_star_takes_few_steps() {
        let text = [&b"x".repeat(1 << 20)[..], b":y:"].concat();
        for (pattern, fits, steps_max) in
            [("*:y:", true, 2), ("*:z:", false, 2), ("*y*", true, 70_000), ("*z*", false, 70_000)]
        {
            assert_eq!(matches_within(pattern.as_bytes(), &text, &mut 0, steps_max), Some(fits));
        }
    }

    #[test]
    fn shortcuts_do_not_change_what_fits() {
        fn by_definition(pattern: &[u8], text: &[u8]) -> bool {
            match (pattern, text) {
                ([], _) => text.is_empty(),
                ([b'*', rest @ ..], _) => {
                    (0..=text.len()).any(|at| by_definition(rest, &text[at..]))
                }
                (_, []) => false,
                (_, [byte, later @ ..]) => {
                    one(pattern, *byte, &mut 0).is_some_and(|rest| by_definition(rest, later))
                }
            }
        }
        let mut random = fastrand::Rng::with_seed(1);
        let mut draw = |from: &[u8], length_max| -> Vec<u8> {
            (0..random.usize(..length_max)).map(|_| from[random.usize(..from.len())]).collect()
        };
        for _ in 0..100_000 {
            let (pattern, text) = (draw(br"***aab?[]\", 7), draw(br"aaaaaaaaaaaaaaaab*\", 50));
            assert_eq!(
                matches(&pattern, &text),
                by_definition(&pattern, &text),
                "{pattern:?} {text:?}"
            );
        }
    }
}
