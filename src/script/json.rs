//! `cjson.encode` and `cjson.decode`, with the rules and messages of the lua-cjson in Redis. A general
//! JSON library would not do: strings here are any bytes, and every step is metered.

use super::SCRIPT_NESTING_MAX;
use super::json_options::{InvalidNumbers, JsonOptions};
use super::kept::Export;
use super::native::{Call, VALUE_WORK};
use super::numbers::{lua_digits, lua_text, plain_decimal, rounded_text};
use super::stack::{Error, Result, Table, Value};
use super::tables::with_contents;

/// The initial capacity of an encoded text, in bytes.
const ENCODED_CAPACITY_BYTES: usize = 1024;

/// The bytes that have an escape of one letter, and those letters.
const ESCAPED: &[u8] = b"\"\\/\x08\x0c\n\r\t";
const ESCAPES: &[u8] = b"\"\\/bfnrt";
/// For each byte.
static NEEDS_ESCAPE: [bool; 256] = {
    let (mut all, mut byte) = ([false; 256], 0_u8);
    while byte.is_ascii() {
        all[byte as usize] = byte.is_ascii_control() || matches!(byte, b'"' | b'\\' | b'/');
        byte += 1;
    }
    all
};

/// A table whose metatable has this field is an array, whatever its keys are.
const ARRAY_MARK: &str = "__is_cjson_array";

pub fn encode(call: &Call<'_>, options: JsonOptions) -> Result<()> {
    let mut encoder = Encoder { call, options, out: Vec::with_capacity(ENCODED_CAPACITY_BYTES) };
    encoder.value(only_argument(call)?, 1)?;
    call.push_string(&encoder.out)
}

pub fn decode(call: &Call<'_>, options: JsonOptions) -> Result<()> {
    only_argument(call)?;
    let text = call.text(1)?;
    if text.len() >= 2 && text[..2].contains(&0) {
        return Err(call.error("JSON parser does not support UTF-16 or UTF-32"));
    }
    let mut decoder = Decoder { call, options, text: &text, at: 0, token_start: 0 };
    let first = decoder.token()?;
    decoder.value(first, 1)?;
    match decoder.token()? {
        Token::End => Ok(()),
        other => Err(decoder.unexpected("the end", other)),
    }
}

fn only_argument<'a>(call: &Call<'a>) -> Result<Value<'a>> {
    let argument = call.get(1).filter(|_| call.count() == 1);
    argument.ok_or_else(|| call.bad_argument(1, "expected 1 argument"))
}

fn is_too_deep(depth: usize, chosen_max: i32) -> bool {
    depth > SCRIPT_NESTING_MAX.min(chosen_max as usize)
}

struct Encoder<'a> {
    call: &'a Call<'a>,
    options: JsonOptions,
    out: Vec<u8>,
}

impl Encoder<'_> {
    fn refuse(&self, value: Value<'_>, why: &str) -> Error {
        self.call.error(format!("Cannot serialise {}: {why}", value.type_name()))
    }

    /// Short parts go to `out` directly, and its length is checked after each value.
    fn value(&mut self, value: Value<'_>, depth: usize) -> Result<()> {
        self.call.spend(VALUE_WORK)?;
        match value {
            Value::String(text) => self.string(text)?,
            Value::Number(number) => self.number(number)?,
            Value::Nil | Value::Null => self.out.extend_from_slice(b"null"),
            Value::Boolean(truth) => {
                self.out.extend_from_slice(if truth { b"true" } else { b"false" })
            }
            Value::Table(_) if is_too_deep(depth, self.options.encode_depth_max) => {
                return Err(self
                    .call
                    .error(format!("Cannot serialise, excessive nesting ({depth})")));
            }
            Value::Table(table) => match self.array_length(table)? {
                Some(length) => self.array(table, length, depth)?,
                None => self.object(table, depth)?,
            },
            Value::Function => return Err(self.refuse(value, "type not supported")),
        }
        self.call.check_length(self.out.len())
    }

    fn number(&mut self, number: f64) -> Result<()> {
        let JsonOptions { precision, encode_invalid, .. } = self.options;
        let is_usual = precision == JsonOptions::default().precision;
        if is_usual && let Some(digits) = lua_digits(number) {
            self.out.extend_from_slice(&digits);
            return Ok(());
        }
        let text = match encode_invalid {
            InvalidNumbers::Refused if !number.is_finite() => {
                return Err(self.refuse(Value::Number(number), "must not be NaN or Inf"));
            }
            InvalidNumbers::Null if !number.is_finite() => "null".to_owned(),
            _ if number.is_nan() => "nan".to_owned(),
            _ if is_usual => lua_text(number),
            _ => rounded_text(number, precision as usize),
        };
        self.out.extend_from_slice(text.as_bytes());
        Ok(())
    }

    /// `None` if the table is an object.
    fn array_length(&self, table: Table<'_>) -> Result<Option<i32>> {
        self.call.spend_on_traversal()?;
        if table.push_metatable()? && self.call.stack.take(marks_array)? {
            return Ok(Some(table.length()));
        }
        let (mut count, mut last) = (0.0, 0.0_f64);
        table.for_each(|key, _| {
            let place = key.place();
            (count, last) = (count + 1.0, place.map_or(0.0, |place| last.max(place)));
            self.call.spend(VALUE_WORK).map(|()| place.is_some())
        })?;
        let (ratio, safe) = (f64::from(self.options.sparse_ratio), self.options.sparse_safe.into());
        match (ratio > 0.0 && last > ratio * count && last > safe, self.options.converts_sparse) {
            // No string holds 2^31 items, so a longer array ends with an error.
            (false, _) => Ok((last > 0.0).then_some(last as i32)),
            (true, true) => Ok(None),
            _ => Err(self.call.error("Cannot serialise table: excessively sparse array")),
        }
    }

    fn array(&mut self, table: Table<'_>, length: i32, depth: usize) -> Result<()> {
        self.out.push(b'[');
        for place in 1..=length {
            if place > 1 {
                self.out.push(b',');
            }
            table.item(place, |item| self.value(item, depth + 1))?;
        }
        self.out.push(b']');
        Ok(())
    }

    fn object(&mut self, table: Table<'_>, depth: usize) -> Result<()> {
        self.out.push(b'{');
        let begin = self.out.len();
        table.for_each(|key, value| {
            if self.out.len() > begin {
                self.out.push(b',');
            }
            match key {
                Value::String(text) => self.string(text)?,
                Value::Number(number) => {
                    self.out.push(b'"');
                    self.number(number)?;
                    self.out.push(b'"');
                }
                _ => return Err(self.refuse(key, "table key must be a number or string")),
            }
            self.out.push(b':');
            self.value(value, depth + 1).map(|()| true)
        })?;
        self.out.push(b'}');
        Ok(())
    }

    fn string(&mut self, mut text: &[u8]) -> Result<()> {
        self.out.push(b'"');
        while let Some(at) = text.iter().position(|byte| NEEDS_ESCAPE[usize::from(*byte)]) {
            self.call.append(&mut self.out, &text[..at])?;
            match ESCAPED.iter().position(|byte| *byte == text[at]) {
                Some(place) => self.out.extend_from_slice(&[b'\\', ESCAPES[place]]),
                None => {
                    self.call.append(&mut self.out, format!("\\u{:04x}", text[at]).as_bytes())?
                }
            }
            text = &text[at + 1..];
        }
        self.call.append(&mut self.out, text)?;
        self.out.push(b'"');
        Ok(())
    }
}

/// It calls no metamethod, which could change a table that is being encoded. The metatable of decoded
/// arrays is read-only, so its mark is no raw field.
fn marks_array(metatable: Value<'_>) -> Result<bool> {
    let has_mark = |table: Value<'_>| match table {
        Value::Table(table) => table.field(ARRAY_MARK, |mark| Ok(mark.is_true())),
        _ => Ok(false),
    };
    let Value::Table(front) = metatable else { return Ok(false) };
    Ok(has_mark(metatable)? || with_contents(front, has_mark)?)
}

#[derive(Clone, Copy)]
enum Token {
    /// A bracket, a comma or a colon.
    Mark(u8),
    /// These four are on the stack once they are read.
    String,
    Number,
    Boolean,
    Null,
    End,
    Invalid(Invalid),
}

#[derive(Clone, Copy)]
enum Invalid {
    Token,
    Number,
    Escape,
    UnicodeEscape,
    EndOfString,
}

struct Decoder<'a> {
    call: &'a Call<'a>,
    options: JsonOptions,
    text: &'a [u8],
    at: usize,
    token_start: usize,
}

impl Decoder<'_> {
    fn unexpected(&self, expected: &str, token: Token) -> Error {
        let found = match token {
            Token::Mark(b'{') => "T_OBJ_BEGIN",
            Token::Mark(b'}') => "T_OBJ_END",
            Token::Mark(b'[') => "T_ARR_BEGIN",
            Token::Mark(b']') => "T_ARR_END",
            Token::Mark(b':') => "T_COLON",
            Token::Mark(_) => "T_COMMA",
            Token::String => "T_STRING",
            Token::Number => "T_NUMBER",
            Token::Boolean => "T_BOOLEAN",
            Token::Null => "T_NULL",
            Token::End => "T_END",
            Token::Invalid(Invalid::Token) => "invalid token",
            Token::Invalid(Invalid::Number) => "invalid number",
            Token::Invalid(Invalid::Escape) => "invalid escape code",
            Token::Invalid(Invalid::UnicodeEscape) => "invalid unicode escape code",
            Token::Invalid(Invalid::EndOfString) => "unexpected end of string",
        };
        let place = self.token_start + 1;
        self.call.error(format!("Expected {expected} but found {found} at character {place}"))
    }

    /// Leaves the value that begins with this token on the stack.
    #[inline]
    fn value(&mut self, first: Token, depth: usize) -> Result<()> {
        match first {
            Token::String | Token::Number | Token::Boolean | Token::Null => Ok(()),
            Token::Mark(b'[') => self.table(b']', "comma or array end", depth),
            Token::Mark(b'{') => self.table(b'}', "comma or object end", depth),
            other => Err(self.unexpected("value", other)),
        }
    }

    fn table(&mut self, closing: u8, expected: &str, depth: usize) -> Result<()> {
        if is_too_deep(depth, self.options.decode_depth_max) {
            let at = self.at;
            let why = format!("Found too many nested data structures ({depth}) at character {at}");
            return Err(self.call.error(why));
        }
        let (stack, is_array) = (self.call.stack, closing == b']');
        stack.push_table((0, 0), |table| {
            if is_array && self.options.marks_arrays {
                Export::ArrayMetatable.with(stack, |metatable| table.set_metatable(metatable))?;
            }
            let mut token = self.token()?;
            if matches!(token, Token::Mark(mark) if mark == closing) {
                return Ok(());
            }
            for place in 1..=i32::MAX {
                let first = if is_array { token } else { self.after_key(token)? };
                self.value(first, depth + 1)?;
                if is_array { table.set_item(place) } else { table.set() }?;
                match self.token()? {
                    Token::Mark(b',') => token = self.token()?,
                    Token::Mark(mark) if mark == closing => break,
                    other => return Err(self.unexpected(expected, other)),
                }
            }
            Ok(())
        })
    }

    /// Takes the colon after a key, and returns the first token of the value.
    fn after_key(&mut self, key: Token) -> Result<Token> {
        if !matches!(key, Token::String) {
            return Err(self.unexpected("object key string", key));
        }
        match self.token()? {
            Token::Mark(b':') => self.token(),
            other => Err(self.unexpected("colon", other)),
        }
    }

    #[inline]
    fn token(&mut self) -> Result<Token> {
        self.token_start = self.at;
        match self.text.get(self.at) {
            Some(mark @ (b'{' | b'}' | b'[' | b']' | b',' | b':')) => {
                self.at += 1;
                self.call.spend(VALUE_WORK / 4).map(|()| Token::Mark(*mark))
            }
            _ => self.long_token(),
        }
    }

    fn long_token(&mut self) -> Result<Token> {
        let is_blank = |byte: &&u8| matches!(byte, b' ' | b'\t' | b'\n' | b'\r');
        let (stack, rest) = (self.call.stack, &self.text[self.at..]);
        self.call.spend(VALUE_WORK)?;
        let (length, token) = match rest {
            [b'"', ..] => return self.string(),
            [] | [0, ..] => (0, Token::End),
            [first, ..] if is_blank(&first) => {
                let blanks = rest.iter().take_while(is_blank).count();
                self.at += blanks;
                self.call.spend(blanks)?;
                return self.token();
            }
            [b't', b'r', b'u', b'e', ..] => (4, stack.push_boolean(true).map(|()| Token::Boolean)?),
            [b'f', b'a', b'l', b's', b'e', ..] => {
                (5, stack.push_boolean(false).map(|()| Token::Boolean)?)
            }
            [b'n', b'u', b'l', b'l', ..] => (4, stack.push_null().map(|()| Token::Null)?),
            [first, ..] if !self.options.decodes_invalid && is_beyond_json(rest) => {
                let is_number = matches!(first, b'-' | b'0');
                (0, Token::Invalid(if is_number { Invalid::Number } else { Invalid::Token }))
            }
            _ => match (number(rest), rest[0]) {
                (Some((length, it)), _) => (length, stack.push_number(it).map(|()| Token::Number)?),
                (None, b'-' | b'+') => (0, Token::Invalid(Invalid::Number)),
                (None, _) => (0, Token::Invalid(Invalid::Token)),
            },
        };
        self.call.spend(length)?;
        self.at += length;
        Ok(token)
    }

    fn string(&mut self) -> Result<Token> {
        let mut out = Vec::new();
        self.at += 1;
        let why = loop {
            let rest = &self.text[self.at..];
            let plain = memchr::memchr3(b'"', b'\\', 0, rest).unwrap_or(rest.len());
            if out.is_empty() && rest.get(plain) == Some(&b'"') {
                self.at += plain + 1;
                return self.call.push_string(&rest[..plain]).map(|()| Token::String);
            }
            self.call.append(&mut out, &rest[..plain])?;
            self.at += plain;
            self.at += match &rest[plain..] {
                [b'"', ..] => {
                    self.at += 1;
                    return self.call.push_string(&out).map(|()| Token::String);
                }
                escape @ [b'\\', b'u', ..] => {
                    let Some(letter) = unicode(escape) else { break Invalid::UnicodeEscape };
                    out.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
                    letter.len_utf16() * UNICODE_ESCAPE_BYTES
                }
                [b'\\', after @ ..] => {
                    let place = ESCAPES.iter().position(|letter| Some(letter) == after.first());
                    let Some(place) = place else { break Invalid::Escape };
                    out.push(ESCAPED[place]);
                    2
                }
                _ => break Invalid::EndOfString,
            };
        };
        self.token_start = self.at;
        Ok(Token::Invalid(why))
    }
}

const UNICODE_ESCAPE_BYTES: usize = r"\u0000".len();

/// The character of the `\u` escape at the front, or of the surrogate pair there.
fn unicode(text: &[u8]) -> Option<char> {
    let units = text.as_chunks::<UNICODE_ESCAPE_BYTES>().0.iter().map_while(|escape| {
        let mut digits = escape.strip_prefix(b"\\u")?.iter();
        digits.try_fold(0, |sum, digit| Some(sum * 16 + char::from(*digit).to_digit(16)? as u16))
    });
    char::decode_utf16(units).next()?.ok()
}

/// Whether the text begins like one of the numbers that only [`number`] takes.
fn is_beyond_json(text: &[u8]) -> bool {
    text.starts_with(b"+")
        || matches!(
            text.strip_prefix(b"-").unwrap_or(text),
            [b'0', b'x' | b'X' | b'0'..=b'9', ..] | [b'i' | b'I' | b'n' | b'N', ..]
        )
}

/// The number at the front, and its length. Like Redis, this takes more than JSON allows: a plus sign,
/// leading zeros, hexadecimal integers, infinity and NaN.
fn number(text: &[u8]) -> Option<(usize, f64)> {
    let run = |from: usize, belongs: fn(&u8) -> bool| {
        from + text.iter().skip(from).take_while(|byte| belongs(byte)).count()
    };
    let after_sign = |at: usize| at + usize::from(matches!(text.get(at), Some(b'+' | b'-')));
    let start = after_sign(0);
    let has = |word: &&str| {
        text.get(start..start + word.len())
            .is_some_and(|it| it.eq_ignore_ascii_case(word.as_bytes()))
    };
    let mut end = run(start, u8::is_ascii_digit);
    if end == start
        && let Some(word) = ["infinity", "inf", "nan"].into_iter().find(has)
    {
        end = start + word.len();
    } else if has(&"0x") && text.get(start + 2).is_some_and(u8::is_ascii_hexdigit) {
        end = run(start + 2, u8::is_ascii_hexdigit);
        let digits = text[start + 2..end].iter().filter_map(|byte| char::from(*byte).to_digit(16));
        let size = digits.fold(0.0, |sum, digit| sum * 16.0 + f64::from(digit));
        return Some((end, if text[0] == b'-' { -size } else { size }));
    } else if end > 0 {
        if text.get(end) == Some(&b'.') {
            end = run(end + 1, u8::is_ascii_digit);
        }
        let exponent = after_sign(end + 1);
        if matches!(text.get(end), Some(b'e' | b'E'))
            && run(exponent, u8::is_ascii_digit) > exponent
        {
            end = run(exponent, u8::is_ascii_digit);
        }
    }
    let text = &text[..end];
    Some((end, plain_decimal(text).or_else(|| str::from_utf8(text).ok()?.parse().ok())?))
}
