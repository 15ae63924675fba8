//! Paths, and their parser.
//!
//! ```text
//! path       = "$" step*
//! step       = ("." | "..") (name | "*") | ("." | "..")? "[" selector ("," selector)* "]"
//! selector   = string | "*" | integer | integer? ":" integer? (":" integer?)? | "?" any
//! any        = all ("||" all)*
//! all        = test ("&&" test)*
//! test       = "!" test | "(" any ")" | operand (comparison operand)?
//! operand    = ("@" | "$") step* | string | JSON
//! ```
//!
//! A *legacy* path lacks the `$`, and may lack the first dot. It selects in the same way, but commands
//! reply to it with one value instead of a list.

use super::compact::compact;
use super::pace::{Unpaced, finish};
use super::strings::{StringTracker, put_escaped, quoted, read_escape};
use std::fmt;

pub(crate) const PATH_BYTES_MAX: usize = 16 * 1024;
/// The most filters, parentheses and negations that may lie within each other.
pub(crate) const FILTER_DEPTH_MAX: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Path {
    pub(super) steps: Vec<Step>,
    is_legacy: bool,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Step {
    /// The selectors also apply to all arrays and objects within the value.
    pub descends: bool,
    pub selectors: Vec<Selector>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Selector {
    /// As compact text.
    Name(Vec<u8>),
    All,
    /// A negative number counts from the end, also in a slice.
    Index(i64),
    Slice {
        start: i64,
        end: i64,
        stride: usize,
    },
    Filter(Test),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Test {
    Any(Vec<Test>),
    All(Vec<Test>),
    Not(Box<Test>),
    Exists(Operand),
    Compare(Operand, Comparison, Operand),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Operand {
    /// As compact text.
    Literal(Vec<u8>),
    Relative(Vec<Step>),
    /// No other operand of the path has the same `position`.
    Absolute {
        position: usize,
        steps: Vec<Step>,
    },
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Comparison {
    Equal,
    Unequal,
    Less,
    AtMost,
    Greater,
    AtLeast,
}

/// Shown as the error for a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PathError {
    Syntax { position: usize, expected: &'static str },
    TooLong,
    TooDeep,
    RegularExpression,
}

impl fmt::Display for PathError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PathError::Syntax { position: at, expected } => {
                return write!(
                    f,
                    "Error occurred at position {at}, Error at position {at}: expected {expected}"
                );
            }
            PathError::TooLong => write!(f, "ERR a path can have {PATH_BYTES_MAX} bytes at most"),
            PathError::TooDeep => {
                write!(f, "ERR a filter can have {FILTER_DEPTH_MAX} levels at most")
            }
            PathError::RegularExpression => {
                f.write_str("ERR regular expressions (=~) in paths are not supported")
            }
        }?;
        f.write_str("; nothing was done")
    }
}

impl Path {
    pub fn parse(text: &[u8]) -> Result<Path, PathError> {
        if text.len() > PATH_BYTES_MAX {
            return Err(PathError::TooLong);
        }
        let is_legacy = !matches!(text, [b'$'] | [b'$', b'.' | b'[', ..]);
        if matches!(text, b"$" | b".") {
            return Ok(Path { steps: Vec::new(), is_legacy });
        }
        let text = str::from_utf8(text)
            .map_err(|it| PathError::Syntax { position: it.valid_up_to(), expected: "UTF-8" })?;
        let mut parser = Parser { text, at: usize::from(!is_legacy), depth: 0 };
        let mut steps = Vec::new();
        if is_legacy && !text.starts_with('.') {
            steps.push(parser.step_after_dots(false)?);
        }
        steps.append(&mut parser.steps()?);
        if parser.at < text.len() {
            return Err(parser.expected("'.' or '['"));
        }
        Ok(Path { steps, is_legacy })
    }

    /// It does not begin with `$`.
    pub fn is_legacy(&self) -> bool {
        self.is_legacy
    }

    pub fn is_root(&self) -> bool {
        self.steps.is_empty()
    }

    /// The compact name of the top-level member that has all its matches, if there is such a member.
    pub fn first_name(&self) -> Option<&[u8]> {
        let step = self.steps.first().filter(|step| !step.descends)?;
        let [Selector::Name(name)] = &step.selectors[..] else { return None };
        Some(name)
    }

    /// For a path that ends with one name: the path without it, and that name as compact text.
    pub fn into_parent(mut self) -> Option<(Path, Vec<u8>)> {
        let Step { descends: false, mut selectors } = self.steps.pop()? else { return None };
        let Selector::Name(name) = selectors.pop()? else { return None };
        selectors.is_empty().then_some((self, name))
    }

    /// It has only single names and indexes, so it matches one value at most.
    pub fn is_single(&self) -> bool {
        are_single(&self.steps)
    }

    pub fn has_filter(&self) -> bool {
        let mut selectors = self.steps.iter().flat_map(|step| &step.selectors);
        selectors.any(|it| matches!(it, Selector::Filter(_)))
    }
}

fn are_single(steps: &[Step]) -> bool {
    steps.iter().all(|step| {
        !step.descends && matches!(step.selectors[..], [Selector::Name(_) | Selector::Index(_)])
    })
}

struct Parser<'a> {
    text: &'a str,
    at: usize,
    /// 0 outside of filters.
    depth: usize,
}

impl<'a> Parser<'a> {
    fn rest(&self) -> &'a str {
        &self.text[self.at..]
    }

    fn expected(&self, expected: &'static str) -> PathError {
        PathError::Syntax { position: self.at, expected }
    }

    fn take(&mut self, token: &str) -> bool {
        let is_there = self.rest().starts_with(token);
        self.at += if is_there { token.len() } else { 0 };
        is_there
    }

    fn take_while(&mut self, belongs: impl Fn(char) -> bool) -> &'a str {
        let rest = self.rest();
        let length = rest.find(|it| !belongs(it)).unwrap_or(rest.len());
        self.at += length;
        &rest[..length]
    }

    fn skip_spaces(&mut self) {
        self.take_while(|it| it.is_ascii_whitespace());
    }

    /// Like `take`, between brackets, where spaces may come first.
    fn take_token(&mut self, token: &str) -> bool {
        self.skip_spaces();
        self.take(token)
    }

    fn steps(&mut self) -> Result<Vec<Step>, PathError> {
        let mut steps = Vec::new();
        loop {
            let descends = self.take("..");
            if !descends && !self.take(".") && !self.rest().starts_with('[') {
                return Ok(steps);
            }
            steps.push(self.step_after_dots(descends)?);
        }
    }

    fn step_after_dots(&mut self, descends: bool) -> Result<Step, PathError> {
        if !self.take("[") {
            let selector = if self.take("*") { Selector::All } else { self.bare_name()? };
            return Ok(Step { descends, selectors: vec![selector] });
        }
        let mut selectors = vec![self.selector()?];
        while self.take_token(",") {
            selectors.push(self.selector()?);
        }
        if self.take("]") { Ok(Step { descends, selectors }) } else { Err(self.expected("']'")) }
    }

    fn bare_name(&mut self) -> Result<Selector, PathError> {
        let enders = if self.depth == 0 { ".[]()*'\"" } else { ".[]()*'\"<>=!&|," };
        match self.take_while(|it| !it.is_ascii_whitespace() && !enders.contains(it)) {
            "" => Err(self.expected("a name, '*' or '['")),
            name => Ok(Selector::Name(quoted(name))),
        }
    }

    fn selector(&mut self) -> Result<Selector, PathError> {
        if self.take_token("*") {
            return Ok(Selector::All);
        }
        if self.take("?") {
            return self.nested(Parser::any).map(Selector::Filter);
        }
        if let Some(name) = self.string()? {
            return Ok(Selector::Name(name));
        }
        let start = self.integer()?;
        if !self.take_token(":") {
            return start.map(Selector::Index).ok_or(self.expected(
                "one of the following: '<string>[,<string>,...]', '<number>', ['start:end:steps'], '*'",
            ));
        }
        let end = self.integer()?.unwrap_or(i64::MAX);
        let stride = if self.take_token(":") { self.integer()?.unwrap_or(1) } else { 1 };
        let stride = usize::try_from(stride).ok().filter(|stride| *stride > 0);
        let stride = stride.ok_or(self.expected("a step above 0"))?;
        Ok(Selector::Slice { start: start.unwrap_or(0), end, stride })
    }

    fn integer(&mut self) -> Result<Option<i64>, PathError> {
        self.skip_spaces();
        let error = self.expected("an integer of 64 bits");
        match self.take_while(|it| it == '-' || it.is_ascii_digit()) {
            "" => Ok(None),
            digits => digits.parse().map(Some).map_err(|_| error),
        }
    }

    /// The compact text of a string in either kind of quotes. A backslash that begins no escape of JSON
    /// protects the next character.
    fn string(&mut self) -> Result<Option<Vec<u8>>, PathError> {
        let Some(quote) = ["'", "\""].into_iter().find(|quote| self.take(quote)) else {
            return Ok(None);
        };
        let mut out = vec![b'"'];
        while !self.take(quote) {
            let rest = self.rest();
            let escape = if rest.starts_with('\\') { read_escape(rest.as_bytes()) } else { None };
            let plain = || {
                self.take("\\");
                self.rest().chars().next().map(|it| (it, it.len_utf8()))
            };
            let next = escape.or_else(plain);
            let (character, length) = next.ok_or(self.expected("the end of the string"))?;
            put_escaped(&mut out, character);
            self.at += length;
        }
        out.push(b'"');
        Ok(Some(out))
    }

    fn nested(
        &mut self,
        parse: fn(&mut Self) -> Result<Test, PathError>,
    ) -> Result<Test, PathError> {
        if self.depth == FILTER_DEPTH_MAX {
            return Err(PathError::TooDeep);
        }
        self.depth += 1;
        let test = parse(self);
        self.depth -= 1;
        test
    }

    fn any(&mut self) -> Result<Test, PathError> {
        let mut tests = vec![self.all()?];
        while self.take_token("||") {
            tests.push(self.all()?);
        }
        Ok(if tests.len() == 1 { tests.remove(0) } else { Test::Any(tests) })
    }

    fn all(&mut self) -> Result<Test, PathError> {
        let mut tests = vec![self.test()?];
        while self.take_token("&&") {
            tests.push(self.test()?);
        }
        Ok(if tests.len() == 1 { tests.remove(0) } else { Test::All(tests) })
    }

    fn test(&mut self) -> Result<Test, PathError> {
        use Comparison::*;
        if self.take_token("!") {
            return Ok(Test::Not(Box::new(self.nested(Parser::test)?)));
        }
        if self.take("(") {
            let test = self.nested(Parser::any)?;
            return if self.take_token(")") { Ok(test) } else { Err(self.expected("')'")) };
        }
        let left = self.operand()?;
        if self.take_token("=~") {
            return Err(PathError::RegularExpression);
        }
        let signs = ["==", "!=", "<=", ">=", "<", ">"].into_iter();
        let mut comparisons = signs.zip([Equal, Unequal, AtMost, AtLeast, Less, Greater]);
        match comparisons.find(|(sign, _)| self.take(sign)) {
            Some((_, comparison)) => Ok(Test::Compare(left, comparison, self.operand()?)),
            None if matches!(left, Operand::Literal(_)) => Err(self.expected("a comparison")),
            None => Ok(Test::Exists(left)),
        }
    }

    fn operand(&mut self) -> Result<Operand, PathError> {
        if self.take_token("@") {
            return self.steps().map(Operand::Relative);
        }
        if self.take("$") {
            return Ok(Operand::Absolute { position: self.at, steps: self.steps()? });
        }
        if let Some(string) = self.string()? {
            return Ok(Operand::Literal(string));
        }
        let error = self.expected("'@', '$' or a value");
        let text = if self.rest().starts_with(['[', '{']) {
            let text = container_at_start(self.rest().as_bytes());
            self.at += text.len();
            text
        } else {
            self.take_while(|it| it.is_ascii_alphanumeric() || "+-.".contains(it)).as_bytes()
        };
        finish(compact(text, &Unpaced)).map(|it| Operand::Literal(it.text)).map_err(|_| error)
    }
}

/// The array or the object with which `text` begins, or all of `text` if that has no end.
fn container_at_start(text: &[u8]) -> &[u8] {
    let (mut depth, mut strings) = (0, StringTracker::default());
    for (at, byte) in text.iter().enumerate().filter(|(_, byte)| !strings.covers(**byte)) {
        match byte {
            b'[' | b'{' => depth += 1,
            b']' | b'}' if depth == 1 => return &text[..=at],
            b']' | b'}' => depth -= 1,
            _ => {}
        }
    }
    text
}
