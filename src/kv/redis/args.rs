//! The arguments of a command as its handler reads them, and Redis's errors for wrong ones.

use crate::parse_integer;
use std::borrow::Cow;
use std::ops::Deref;

pub const NOT_AN_INTEGER: &str = "ERR value is not an integer or out of range";
pub const SYNTAX_ERROR: &str = "ERR syntax error";

/// How much of an unknown command the error repeats, in bytes (as in Redis).
pub const SHOWN_BYTES_MAX: usize = 128;

/// No option has a longer name.
const KEYWORD_BYTES: usize = 24;

/// The arguments that the handler has not read yet.
#[derive(Debug)]
pub struct Args<'a> {
    /// The name of the command, for errors.
    pub name: &'static str,
    rest: &'a [&'a [u8]],
}

impl<'a> Args<'a> {
    pub fn new(name: &'static str, args: &'a [&'a [u8]]) -> Self {
        Args { name, rest: args }
    }

    /// The next arguments, which the arity promises: `let [key, value] = args.take()?`.
    #[inline]
    pub fn take<const N: usize>(&mut self) -> Result<[&'a [u8]; N], String> {
        let (taken, rest) = self.rest.split_first_chunk().ok_or_else(|| wrong_number(self.name))?;
        self.rest = rest;
        Ok(*taken)
    }

    /// The next argument, if there is one.
    #[inline]
    pub fn optional(&mut self) -> Option<&'a [u8]> {
        self.rest.split_off_first().copied()
    }

    /// The next argument in lower case, for `while let Some(option) = args.option()`.
    #[inline]
    pub fn option(&mut self) -> Option<Keyword> {
        self.optional().map(Keyword::new)
    }

    /// Consumes the next argument if it is this keyword, in any case.
    pub fn accept(&mut self, keyword: &str) -> bool {
        let is_next =
            self.rest.first().is_some_and(|next| next.eq_ignore_ascii_case(keyword.as_bytes()));
        self.rest = &self.rest[usize::from(is_next)..];
        is_next
    }

    /// The value of an option. Without it, the command has a syntax error.
    pub fn value(&mut self) -> Result<&'a [u8], String> {
        self.optional().ok_or_else(syntax_error)
    }

    pub fn integer(&mut self) -> Result<i64, String> {
        integer(self.value()?)
    }

    /// The next `count` arguments, if there are as many.
    pub fn several(&mut self, count: usize) -> Option<&'a [&'a [u8]]> {
        self.rest.split_off(..count)
    }

    /// All remaining arguments.
    pub fn rest(&mut self) -> &'a [&'a [u8]] {
        std::mem::take(&mut self.rest)
    }

    /// All remaining arguments, of which there must be an even number.
    pub fn pairs(&mut self) -> Result<&'a [&'a [u8]], String> {
        let pairs = self.rest();
        if pairs.len().is_multiple_of(2) { Ok(pairs) } else { Err(wrong_number(self.name)) }
    }

    pub fn is_empty(&self) -> bool {
        self.rest.is_empty()
    }

    /// Fails with a syntax error if arguments remain.
    pub fn end(&self) -> Result<(), String> {
        if self.is_empty() { Ok(()) } else { Err(syntax_error()) }
    }
}

/// An argument in lower case, without an allocation. One that is too long for a keyword is empty.
pub struct Keyword {
    bytes: [u8; KEYWORD_BYTES],
    length: usize,
}

impl Keyword {
    pub fn new(word: &[u8]) -> Self {
        let word = if word.len() <= KEYWORD_BYTES { word } else { &[] };
        let mut bytes = [0; KEYWORD_BYTES];
        bytes[..word.len()].copy_from_slice(word);
        bytes.make_ascii_lowercase();
        Keyword { bytes, length: word.len() }
    }
}

impl Deref for Keyword {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes[..self.length]
    }
}

pub fn integer(bytes: &[u8]) -> Result<i64, String> {
    parse_integer(bytes).ok_or_else(|| NOT_AN_INTEGER.to_owned())
}

pub fn syntax_error() -> String {
    SYNTAX_ERROR.to_owned()
}

pub fn wrong_number(name: &str) -> String {
    format!("ERR wrong number of arguments for '{name}' command")
}

pub fn start_of(bytes: &[u8], bytes_max: usize) -> Cow<'_, str> {
    String::from_utf8_lossy(&bytes[..bytes.len().min(bytes_max)])
}
