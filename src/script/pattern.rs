//! Lua 5.1's patterns: <https://www.lua.org/manual/5.1/manual.html#5.4.1>
//!
//! Matching backtracks, and can take exponential time. This matcher reports every step to the meter, and
//! limits its recursion, neither of which Lua's own does.

use super::format::before_zero;
use super::native::Call;
use super::stack::Result;
use std::ops::Range;

/// As in Lua.
const CAPTURES_MAX: usize = 32;
/// Repetitions and captures that one match may have open, as in Lua 5.2 and later.
const PATTERN_DEPTH_MAX: usize = 200;

#[derive(Clone, Copy)]
pub enum Capture {
    Open {
        start: usize,
    },
    Text {
        start: usize,
        end: usize,
    },
    /// `()`
    Position(usize),
}

pub struct Matcher<'a> {
    call: &'a Call<'a>,
    text: &'a [u8],
    pattern: &'a [u8],
    is_anchored: bool,
    captures: Vec<Capture>,
}

/// Where in the text a match ends, if there is one.
type End = Result<Option<usize>>;

impl<'a> Matcher<'a> {
    /// `gmatch` takes a leading `^` literally, so it passes false for `may_anchor`.
    pub fn new(
        call: &'a Call<'a>,
        text: &'a [u8],
        pattern: &'a [u8],
        may_anchor: bool,
    ) -> Result<Self> {
        let pattern = before_zero(pattern);
        call.spend(pattern.len())?;
        let is_anchored = may_anchor && pattern.starts_with(b"^");
        let pattern = &pattern[usize::from(is_anchored)..];
        Ok(Matcher { call, text, pattern, is_anchored, captures: Vec::new() })
    }

    pub fn is_anchored(&self) -> bool {
        self.is_anchored
    }

    /// The first match that starts at `from` or later.
    pub fn search(&mut self, from: usize) -> Result<Option<Range<usize>>> {
        for start in from..=self.text.len() {
            self.captures.clear();
            if let Some(end) = self.matches(start, 0, 0)? {
                return Ok(Some(start..end));
            }
            if self.is_anchored {
                break;
            }
        }
        Ok(None)
    }

    pub fn capture_count(&self) -> usize {
        self.captures.len()
    }

    /// A capture of the last match, counted from 0. Without captures, the first is the whole match.
    pub fn capture(&self, index: usize, whole: &Range<usize>) -> Result<Capture> {
        match self.captures.get(index) {
            Some(Capture::Open { .. }) => Err(self.call.error("unfinished capture")),
            Some(capture) => Ok(*capture),
            None if index == 0 => Ok(Capture::Text { start: whole.start, end: whole.end }),
            None => Err(self.call.error("invalid capture index")),
        }
    }

    pub fn push_capture(&self, index: usize, whole: &Range<usize>) -> Result<()> {
        match self.capture(index, whole)? {
            Capture::Text { start, end } => self.call.push_string(&self.text[start..end]),
            Capture::Position(at) | Capture::Open { start: at } => {
                self.call.push_number(at as f64 + 1.0)
            }
        }
    }

    /// Matches the pattern from `item` on against the text from `at` on.
    fn matches(&mut self, mut at: usize, mut item: usize, depth: usize) -> End {
        if depth > PATTERN_DEPTH_MAX {
            return Err(self.call.error("pattern too complex"));
        }
        loop {
            self.call.spend(1)?;
            let (end, next) = match &self.pattern[item..] {
                [] => return Ok(Some(at)),
                [b'$'] => return Ok((at == self.text.len()).then_some(at)),
                [b'(', b')', ..] => return self.open(Capture::Position(at), at, item + 2, depth),
                [b'(', ..] => return self.open(Capture::Open { start: at }, at, item + 1, depth),
                [b')', ..] => return self.close(at, item + 1, depth),
                [b'%', b'b', ..] => (self.balanced(at, item + 2)?, item + 4),
                [b'%', b'f', ..] => self.frontier(at, item + 2)?,
                [b'%', digit @ b'0'..=b'9', ..] => (self.repeated(at, *digit)?, item + 2),
                _ => {
                    let class = item..self.class_end(item)?;
                    let next = class.end;
                    match self.pattern.get(next) {
                        Some(b'*') => return self.longest(at, &class, depth),
                        Some(b'-') => return self.shortest(at, &class, depth),
                        Some(b'+') if self.accepts(&class, at)? => {
                            return self.longest(at + 1, &class, depth);
                        }
                        Some(b'+') => return Ok(None),
                        Some(b'?') => {
                            if self.accepts(&class, at)?
                                && let Some(end) = self.matches(at + 1, next + 1, depth + 1)?
                            {
                                return Ok(Some(end));
                            }
                            (Some(at), next + 1)
                        }
                        _ => (self.accepts(&class, at)?.then_some(at + 1), next),
                    }
                }
            };
            let Some(end) = end else { return Ok(None) };
            (at, item) = (end, next);
        }
    }

    fn longest(&mut self, from: usize, class: &Range<usize>, depth: usize) -> End {
        let mut last = from;
        while self.accepts(class, last)? {
            last += 1;
        }
        for at in (from..=last).rev() {
            if let Some(end) = self.matches(at, class.end + 1, depth + 1)? {
                return Ok(Some(end));
            }
        }
        Ok(None)
    }

    fn shortest(&mut self, mut at: usize, class: &Range<usize>, depth: usize) -> End {
        loop {
            let end = self.matches(at, class.end + 1, depth + 1)?;
            if end.is_some() || !self.accepts(class, at)? {
                return Ok(end);
            }
            at += 1;
        }
    }

    fn open(&mut self, capture: Capture, at: usize, item: usize, depth: usize) -> End {
        if self.captures.len() == CAPTURES_MAX {
            return Err(self.call.error("too many captures"));
        }
        self.captures.push(capture);
        let end = self.matches(at, item, depth + 1)?;
        if end.is_none() {
            self.captures.pop();
        }
        Ok(end)
    }

    fn close(&mut self, at: usize, item: usize, depth: usize) -> End {
        let open = self.captures.iter().enumerate().rev().find_map(|(index, one)| match one {
            Capture::Open { start } => Some((index, *start)),
            _ => None,
        });
        let (index, start) = open.ok_or_else(|| self.call.error("invalid pattern capture"))?;
        self.captures[index] = Capture::Text { start, end: at };
        let end = self.matches(at, item, depth + 1)?;
        if end.is_none() {
            self.captures[index] = Capture::Open { start };
        }
        Ok(end)
    }

    /// `%bxy`
    fn balanced(&self, at: usize, item: usize) -> End {
        let [opening, closing, ..] = self.pattern[item..] else {
            return Err(self.call.error("unbalanced pattern"));
        };
        if self.text.get(at) != Some(&opening) {
            return Ok(None);
        }
        let mut open = 1_usize;
        for (place, byte) in self.text.iter().enumerate().skip(at + 1) {
            self.call.spend(1)?;
            open = if *byte == closing { open - 1 } else { open + usize::from(*byte == opening) };
            if open == 0 {
                return Ok(Some(place + 1));
            }
        }
        Ok(None)
    }

    /// `%f[set]`. Also returns where the pattern goes on.
    fn frontier(&self, at: usize, item: usize) -> Result<(Option<usize>, usize)> {
        if self.pattern.get(item) != Some(&b'[') {
            return Err(self.call.error("missing '[' after '%f' in pattern"));
        }
        let end = self.class_end(item)?;
        let set = &self.pattern[item + 1..end - 1];
        let before = at.checked_sub(1).map_or(0, |before| self.text[before]);
        let here = self.text.get(at).copied().unwrap_or(0);
        Ok(((!is_in_set(set, before) && is_in_set(set, here)).then_some(at), end))
    }

    /// `%1`
    fn repeated(&self, at: usize, digit: u8) -> End {
        match digit.checked_sub(b'1').and_then(|index| self.captures.get(usize::from(index))) {
            Some(Capture::Text { start, end }) => {
                self.call.spend(end - start)?;
                Ok(self.text[at..]
                    .starts_with(&self.text[*start..*end])
                    .then_some(at + end - start))
            }
            Some(Capture::Position(_)) => Ok(None),
            _ => Err(self.call.error("invalid capture index")),
        }
    }

    /// The end of the class of one byte that starts at `item`.
    fn class_end(&self, item: usize) -> Result<usize> {
        match &self.pattern[item..] {
            [b'%'] => Err(self.call.error("malformed pattern (ends with '%')")),
            [b'%', ..] => Ok(item + 2),
            [b'[', rest @ ..] => {
                // The first member may be a `]`.
                let mut end = item + 1 + usize::from(rest.starts_with(b"^"));
                while let Some(member) = self.pattern.get(end) {
                    end += 1 + usize::from(*member == b'%');
                    if self.pattern.get(end) == Some(&b']') {
                        self.call.spend(end - item)?;
                        return Ok(end + 1);
                    }
                }
                Err(self.call.error("malformed pattern (missing ']')"))
            }
            _ => Ok(item + 1),
        }
    }

    fn accepts(&self, class: &Range<usize>, at: usize) -> Result<bool> {
        self.call.spend(class.len())?;
        let Some(&byte) = self.text.get(at) else { return Ok(false) };
        Ok(match &self.pattern[class.clone()] {
            [b'.'] => true,
            [b'%', letter] => is_in_class(*letter, byte),
            [b'[', set @ .., b']'] => is_in_set(set, byte),
            literal => literal == [byte],
        })
    }
}

/// `set` is what stands between the brackets.
fn is_in_set(set: &[u8], byte: u8) -> bool {
    let is_complement = set.starts_with(b"^");
    let mut members = &set[usize::from(is_complement)..];
    loop {
        let is_member;
        (is_member, members) = match members {
            [] => return is_complement,
            [b'%', letter, rest @ ..] => (is_in_class(*letter, byte), rest),
            [low, b'-', high, rest @ ..] => ((*low..=*high).contains(&byte), rest),
            [member, rest @ ..] => (*member == byte, rest),
        };
        if is_member {
            return !is_complement;
        }
    }
}

/// `letter` follows a `%`.
fn is_in_class(letter: u8, byte: u8) -> bool {
    let is_member = match letter.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | b'\t'..=b'\r'),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return letter == byte,
    };
    is_member != letter.is_ascii_uppercase()
}
