//! Checks a text against RFC 8259, and makes it compact.
//!
//! The stack of open arrays and objects is explicit, so the work can pause after any token, and within a
//! long string. Of two members with one name, the first keeps its place and gets the later value.

use super::names::NameIndex;
use super::number::{NUMBER_BYTES_MAX, Number, is_spelled_right};
use super::pace::{Pace, SLICE_BYTES, VALUE_WORK, append, spend};
use super::strings::{plain_bytes, put_escaped, read_escape};
use std::fmt;
use std::ops::Range;

/// The most arrays and objects that may lie within each other.
pub const DEPTH_MAX: usize = 128;
pub const TOO_DEEP: &str = "ERR a document can have 128 levels at most; nothing was done";
/// An object with more members gets an index of their names.
const SEARCHED_MEMBERS_MAX: usize = 24;
/// The work of reading a number and spelling it anew.
const RESPELL_WORK: usize = 200;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Compact {
    pub text: Vec<u8>,
    /// No more arrays and objects lie within each other.
    pub depth: usize,
}

/// Why a text is no document. The words are those that clients know from Redis.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TextError {
    /// `None`: it is deeper than [`DEPTH_MAX`].
    what: Option<&'static str>,
    line: usize,
    column: usize,
}

impl fmt::Display for TextError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.what {
            Some(what) => write!(f, "{what} at line {} column {}", self.line, self.column),
            None => f.write_str(TOO_DEEP),
        }
    }
}

/// What the text must go on with.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Next {
    Value,
    FirstElement,
    FirstName,
    Name,
    RestOfName,
    Colon,
    RestOfString,
    Separator,
}

/// An array or an object that is not closed yet.
struct Open {
    is_object: bool,
    /// Its place in the output.
    start: usize,
    /// Where its own begin in [`Compactor::members`].
    first_member: usize,
    /// The member whose value is being read, and where that value starts.
    member: usize,
    value_start: usize,
    names: NameIndex,
    repeats_a_name: bool,
}

/// Ranges of the output. The name has its quotes.
struct Member {
    name: Range<usize>,
    value: Range<usize>,
}

struct Compactor<'a> {
    input: &'a [u8],
    at: usize,
    next: Next,
    out: Vec<u8>,
    name_start: usize,
    open: Vec<Open>,
    /// Those of all open objects.
    members: Vec<Member>,
    depth: usize,
    /// Work that `pace` has not been told yet, besides that for bytes.
    work: usize,
    /// The bytes of `members` that `pace` has been told.
    counted_bytes: usize,
    pace: &'a dyn Pace,
}

/// The caller counts the memory of the result, which is at most five times as long as the input.
pub async fn compact(input: &[u8], pace: &dyn Pace) -> Result<Compact, TextError> {
    let mut it = Compactor {
        input,
        at: 0,
        next: Next::Value,
        out: Vec::with_capacity(input.len()),
        name_start: 0,
        open: Vec::new(),
        members: Vec::new(),
        depth: 0,
        work: 0,
        counted_bytes: 0,
        pace,
    };
    while it.at < input.len() {
        if let Some(object) = it.read_slice()? {
            it.drop_repeated_names(&object).await;
        }
        spend(pace, std::mem::take(&mut it.work)).await;
    }
    let what = match (it.next, it.open.last()) {
        (Next::Separator, None) => return Ok(Compact { text: it.out, depth: it.depth }),
        (Next::RestOfName | Next::RestOfString, _) => "EOF while parsing a string",
        (Next::Value | Next::Name, _) | (_, None) => "EOF while parsing a value",
        (_, Some(open)) if open.is_object => "EOF while parsing an object",
        (_, Some(_)) => "EOF while parsing a list",
    };
    Err(it.error(what))
}

impl Compactor<'_> {
    /// For the byte at the present place.
    #[cold]
    fn error(&self, what: &'static str) -> TextError {
        let read = &self.input[..self.input.len().min(self.at + 1)];
        let column = read.iter().rev().take_while(|byte| **byte != b'\n').count();
        let line = 1 + read.iter().filter(|byte| **byte == b'\n').count();
        TextError { what: Some(what), line, column }
    }

    /// Ends early with an object that it has closed, if that repeats a name.
    fn read_slice(&mut self) -> Result<Option<Open>, TextError> {
        let (start, end) = (self.at, self.input.len().min(self.at + SLICE_BYTES));
        let mut repeating = None;
        while self.at < end && repeating.is_none() {
            match (self.next, self.input[self.at]) {
                (Next::RestOfName | Next::RestOfString, _) => self.read_in_string(end)?,
                (_, b' ' | b'\t' | b'\n' | b'\r') => self.at += 1,
                (Next::FirstElement, b']') | (Next::FirstName, b'}') => repeating = self.close(),
                (Next::Value | Next::FirstElement, byte) => self.begin_value(byte)?,
                (Next::FirstName | Next::Name, b'"') => {
                    self.name_start = self.out.len();
                    self.pass(Next::RestOfName);
                }
                (Next::Name, b'}') => return Err(self.error("trailing comma")),
                (Next::FirstName | Next::Name, _) => return Err(self.error("key must be a string")),
                (Next::Colon, b':') => self.pass(Next::Value),
                (Next::Colon, _) => return Err(self.error("expected `:`")),
                (Next::Separator, byte) => repeating = self.end_value(byte)?,
            }
        }
        self.work += self.at - start;
        Ok(repeating)
    }

    /// Copies one byte.
    #[inline]
    fn pass(&mut self, next: Next) {
        self.out.push(self.input[self.at]);
        self.at += 1;
        self.next = next;
    }

    fn begin_value(&mut self, byte: u8) -> Result<(), TextError> {
        self.work += VALUE_WORK;
        match byte {
            b'"' => self.pass(Next::RestOfString),
            b'[' | b'{' => self.begin_container(byte == b'{')?,
            b'-' | b'0'..=b'9' => self.read_number()?,
            b't' => self.read_word(b"true")?,
            b'f' => self.read_word(b"false")?,
            b'n' => self.read_word(b"null")?,
            b']' if self.out.ends_with(b",") => return Err(self.error("trailing comma")),
            _ => return Err(self.error("expected value")),
        }
        Ok(())
    }

    fn begin_container(&mut self, is_object: bool) -> Result<(), TextError> {
        if self.open.len() == DEPTH_MAX {
            return Err(TextError { what: None, line: 0, column: 0 });
        }
        self.open.push(Open {
            is_object,
            start: self.out.len(),
            first_member: self.members.len(),
            member: 0,
            value_start: 0,
            names: NameIndex::default(),
            repeats_a_name: false,
        });
        self.depth = self.depth.max(self.open.len());
        self.pass(if is_object { Next::FirstName } else { Next::FirstElement });
        Ok(())
    }

    /// `byte` follows a value.
    fn end_value(&mut self, byte: u8) -> Result<Option<Open>, TextError> {
        let Some(open) = self.open.last() else { return Err(self.error("trailing characters")) };
        if open.is_object {
            self.members[open.member].value = open.value_start..self.out.len();
        }
        match (open.is_object, byte) {
            (true, b',') => self.pass(Next::Name),
            (false, b',') => self.pass(Next::Value),
            (true, b'}') | (false, b']') => return Ok(self.close()),
            (true, _) => return Err(self.error("expected `,` or `}`")),
            (false, _) => return Err(self.error("expected `,` or `]`")),
        }
        Ok(None)
    }

    /// Returns an object that repeats a name, and then leaves its members on their stack.
    fn close(&mut self) -> Option<Open> {
        self.pass(Next::Separator);
        let closed = self.open.pop()?;
        if closed.repeats_a_name {
            return Some(closed);
        }
        self.members.truncate(closed.first_member);
        None
    }

    async fn drop_repeated_names(&mut self, object: &Open) {
        let mut text = Vec::new();
        for member in self.members.drain(object.first_member..) {
            text.push(if text.is_empty() { b'{' } else { b',' });
            append(&mut text, &self.out[member.name], self.pace).await;
            text.push(b':');
            append(&mut text, &self.out[member.value], self.pace).await;
        }
        text.push(b'}');
        self.out.truncate(object.start);
        append(&mut self.out, &text, self.pace).await;
    }

    fn read_word(&mut self, word: &[u8]) -> Result<(), TextError> {
        for letter in word {
            match self.input.get(self.at) {
                Some(byte) if byte == letter => self.pass(Next::Separator),
                Some(_) => return Err(self.error("expected ident")),
                None => return Err(self.error("EOF while parsing a value")),
            }
        }
        Ok(())
    }

    fn skip_one_of(&mut self, bytes: &[u8]) -> bool {
        let is_there = self.input.get(self.at).is_some_and(|byte| bytes.contains(byte));
        self.at += usize::from(is_there);
        is_there
    }

    /// Skips at least one digit, and returns their number.
    fn skip_digits(&mut self) -> Result<usize, TextError> {
        let rest = self.input[self.at..].iter().take(NUMBER_BYTES_MAX + 1);
        let count = rest.take_while(|byte| byte.is_ascii_digit()).count();
        self.at += count;
        if count == 0 { Err(self.error("invalid number")) } else { Ok(count) }
    }

    fn read_number(&mut self) -> Result<(), TextError> {
        let start = self.at;
        self.skip_one_of(b"-");
        let first_digit = self.at;
        if self.skip_digits()? > 1 && self.input[first_digit] == b'0' {
            self.at = first_digit + 1;
            return Err(self.error("invalid number"));
        }
        if self.skip_one_of(b".") {
            self.skip_digits()?;
        }
        if self.skip_one_of(b"eE") {
            self.skip_one_of(b"+-");
            self.skip_digits()?;
        }
        let text = &self.input[start..self.at];
        if is_spelled_right(text) {
            self.out.extend_from_slice(text);
        } else if let Some(number) = Number::parse(text) {
            self.work += RESPELL_WORK;
            number.write(&mut self.out);
        } else {
            self.at -= 1;
            return Err(self.error("number out of range"));
        }
        self.next = Next::Separator;
        Ok(())
    }

    /// Reads plain characters up to about `end`, and the escape or the quote after them.
    fn read_in_string(&mut self, end: usize) -> Result<(), TextError> {
        let mut stop = self.at + plain_bytes(&self.input[self.at..end]);
        if stop == end {
            // The slice may end within a character.
            let rest = self.input[end..].iter().take(3);
            stop += rest.take_while(|byte| matches!(byte, 0x80..0xc0)).count();
        }
        let plain = &self.input[self.at..stop];
        if !plain.is_ascii()
            && let Err(error) = str::from_utf8(plain)
        {
            self.at += error.valid_up_to();
            return Err(self.error("invalid unicode code point"));
        }
        self.out.extend_from_slice(plain);
        self.at = stop;
        match self.input.get(stop) {
            Some(b'"') if self.next == Next::RestOfName => {
                self.pass(Next::Colon);
                self.add_member();
            }
            Some(b'"') => self.pass(Next::Separator),
            Some(b'\\') => {
                let escape = read_escape(&self.input[stop..]);
                let (character, length) = escape.ok_or_else(|| self.error("invalid escape"))?;
                put_escaped(&mut self.out, character);
                self.at += length;
            }
            Some(..0x20) => return Err(self.error("control character in a string")),
            _ => {}
        }
        Ok(())
    }

    /// The output ends with its name.
    fn add_member(&mut self) {
        let Compactor { out, members, pace, .. } = self;
        let open = self.open.last_mut().expect("only an object has names");
        let (name, own) = (&out[self.name_start..], open.first_member..members.len());
        let name_of = |member: usize| &out[members[member].name.clone()];
        let known = if own.len() <= SEARCHED_MEMBERS_MAX {
            own.clone().find(|member| name_of(*member) == name)
        } else {
            if open.names.is_empty() {
                own.clone().for_each(|member| open.names.insert(name_of(member), member, *pace));
            }
            open.names.find(name, name_of, *pace)
        };
        self.work += VALUE_WORK;
        open.repeats_a_name |= known.is_some();
        open.member = known.unwrap_or(own.end);
        open.value_start = out.len() + ":".len();
        if known.is_none() {
            if !open.names.is_empty() {
                open.names.insert(name, own.end, *pace);
            }
            members.push(Member { name: self.name_start..out.len(), value: 0..0 });
            // A literal, because it decides results.
            let bytes = (32 * members.len()).max(self.counted_bytes);
            pace.count_memory(bytes - std::mem::replace(&mut self.counted_bytes, bytes));
        }
    }
}
