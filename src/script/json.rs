//! `cjson.encode` and `cjson.decode`, with the rules and messages of the lua-cjson in Redis. A general
//! JSON library would not do: strings here are any bytes, and every step is metered.

use super::SCRIPT_NESTING_MAX;
use super::json_options::{InvalidNumbers, JsonOptions};
use super::native::{
    BUILT_CAPACITY_BYTES, Call, DECODED_BYTES_PER_BYTE, LAZY_BYTES_MAX, Made, VALUE_WORK,
    as_number, type_name,
};
use super::numbers::{lua_text, rounded_text};
use mlua::{Error, Result, Table, Value};

/// The bytes that have an escape of one letter, and those letters.
const ESCAPED: &[u8] = b"\"\\/\x08\x0c\n\r\t";
const ESCAPES: &[u8] = b"\"\\/bfnrt";

/// A table whose metatable has this field is an array, whatever its keys are.
const ARRAY_MARK: &str = "__is_cjson_array";
/// The name of the metatable for decoded arrays, in Lua's registry and for `prelude.lua`. That makes it
/// read-only, so its mark is no raw field.
pub const ARRAY_METATABLE: &str = "array_metatable";

pub fn encode(call: &Call<'_>, options: JsonOptions) -> Result<Value> {
    let mut encoder = Encoder { call, options, out: Vec::with_capacity(BUILT_CAPACITY_BYTES) };
    encoder.value(only_argument(call)?, 1)?;
    call.string(&encoder.out)
}

pub fn decode(call: &Call<'_>, options: JsonOptions) -> Result<Value> {
    only_argument(call)?;
    let text = call.text(1)?;
    let text = text.as_bytes();
    if text.len() >= 2 && text[..2].contains(&0) {
        return Err(call.error("JSON parser does not support UTF-16 or UTF-32"));
    }
    let mut decoder = Decoder { call, options, text: &text, at: 0, token_start: 0 };
    let first = decoder.token()?;
    let bytes = text.len() * DECODED_BYTES_PER_BYTE;
    let value = call.meter.with_space(call.lua, bytes, || decoder.value(first, 1))?;
    match decoder.token()? {
        Token::End => call.value(value),
        other => Err(decoder.unexpected("the end", &other)),
    }
}

fn only_argument<'a>(call: &'a Call<'_>) -> Result<&'a Value> {
    let argument = call.get(1).filter(|_| call.arguments.len() == 1);
    argument.ok_or_else(|| call.bad_argument(1, "expected 1 argument"))
}

fn is_too_deep(depth: usize, chosen_max: i32) -> bool {
    depth > SCRIPT_NESTING_MAX.min(chosen_max as usize)
}

type Pair = Result<(Value, Value)>;

struct Encoder<'a> {
    call: &'a Call<'a>,
    options: JsonOptions,
    out: Vec<u8>,
}

impl Encoder<'_> {
    #[inline]
    fn put(&mut self, bytes: &[u8]) -> Result<()> {
        self.call.append(&mut self.out, bytes)
    }

    fn refuse(&self, value: &Value, why: &str) -> Error {
        self.call.error(format!("Cannot serialise {}: {why}", type_name(value)))
    }

    fn value(&mut self, value: &Value, depth: usize) -> Result<()> {
        self.call.spend(VALUE_WORK)?;
        match (value, as_number(value)) {
            (_, Some(number)) => self.put(self.number(number)?.as_bytes()),
            (Value::Nil | Value::LightUserData(_), _) => self.put(b"null"),
            (Value::Boolean(truth), _) => self.put(if *truth { b"true" } else { b"false" }),
            (Value::String(text), _) => self.string(&text.as_bytes()),
            (Value::Table(_), _) if is_too_deep(depth, self.options.encode_depth_max) => {
                Err(self.call.error(format!("Cannot serialise, excessive nesting ({depth})")))
            }
            (Value::Table(table), _) => self.table(table, depth),
            _ => Err(self.refuse(value, "type not supported")),
        }
    }

    fn number(&self, number: f64) -> Result<String> {
        let JsonOptions { precision, encode_invalid, .. } = self.options;
        Ok(match encode_invalid {
            InvalidNumbers::Refused if !number.is_finite() => {
                return Err(self.refuse(&Value::Number(number), "must not be NaN or Inf"));
            }
            InvalidNumbers::Null if !number.is_finite() => "null".to_owned(),
            _ if number.is_nan() => "nan".to_owned(),
            _ if precision == JsonOptions::default().precision => lua_text(number),
            _ => rounded_text(number, precision as usize),
        })
    }

    fn table(&mut self, table: &Table, depth: usize) -> Result<()> {
        if let Some(metatable) = table.metatable()
            && self.marks_array(&metatable)?
        {
            return self.array(table, table.raw_len(), depth);
        }
        let mut pairs = table.pairs::<Value, Value>();
        let first = pairs.next();
        let is_object = matches!(first, None | Some(Ok((Value::String(_), _))));
        let pairs = first.into_iter().chain(pairs);
        if is_object {
            return self.object(pairs, depth);
        }
        match self.array_length(pairs)? {
            0 => self.object(table.pairs(), depth),
            length => self.array(table, length, depth),
        }
    }

    /// It calls no metamethod, which could change a table that is being encoded.
    fn marks_array(&self, metatable: &Table) -> Result<bool> {
        let is_marked =
            !matches!(metatable.raw_get(ARRAY_MARK)?, Value::Nil | Value::Boolean(false));
        Ok(is_marked
            || *metatable == self.call.lua.named_registry_value::<Table>(ARRAY_METATABLE)?)
    }

    /// 0 if the table is an object.
    fn array_length(&self, pairs: impl Iterator<Item = Pair>) -> Result<usize> {
        let (mut count, mut last) = (0.0, 0.0_f64);
        for pair in pairs {
            self.call.spend(VALUE_WORK)?;
            match as_number(&pair?.0) {
                Some(index) if index >= 1.0 && index.fract() == 0.0 => last = last.max(index),
                _ => return Ok(0),
            }
            count += 1.0;
        }
        let (ratio, safe) = (f64::from(self.options.sparse_ratio), self.options.sparse_safe.into());
        match (ratio > 0.0 && last > ratio * count && last > safe, self.options.converts_sparse) {
            (false, _) => Ok(last as usize),
            (true, true) => Ok(0),
            _ => Err(self.call.error("Cannot serialise table: excessively sparse array")),
        }
    }

    fn array(&mut self, table: &Table, length: usize, depth: usize) -> Result<()> {
        self.put(b"[")?;
        for index in 1..=length {
            self.put(if index == 1 { b"" } else { b"," })?;
            self.value(&table.raw_get(index)?, depth + 1)?;
        }
        self.put(b"]")
    }

    fn object(&mut self, pairs: impl Iterator<Item = Pair>, depth: usize) -> Result<()> {
        // A table that was emptied can still have a million slots to walk through.
        self.call.meter.check_time()?;
        self.put(b"{")?;
        for (place, pair) in pairs.enumerate() {
            let (key, value) = pair?;
            self.put(if place == 0 { b"" } else { b"," })?;
            match (&key, as_number(&key)) {
                (Value::String(text), _) => self.string(&text.as_bytes())?,
                (_, Some(number)) => self.string(self.number(number)?.as_bytes())?,
                _ => return Err(self.refuse(&key, "table key must be a number or string")),
            }
            self.put(b":")?;
            self.value(&value, depth + 1)?;
        }
        self.put(b"}")
    }

    fn string(&mut self, mut text: &[u8]) -> Result<()> {
        let needs_escape =
            |byte: &u8| byte.is_ascii_control() || matches!(byte, b'"' | b'\\' | b'/');
        self.put(b"\"")?;
        while let Some(at) = text.iter().position(needs_escape) {
            self.put(&text[..at])?;
            match ESCAPED.iter().position(|byte| *byte == text[at]) {
                Some(place) => self.put(&[b'\\', ESCAPES[place]])?,
                None => self.put(format!("\\u{:04x}", text[at]).as_bytes())?,
            }
            text = &text[at + 1..];
        }
        self.put(text)?;
        self.put(b"\"")
    }
}

enum Token<'a> {
    /// A bracket, a comma or a colon.
    Mark(u8),
    String(Made<'a>),
    Scalar(Value),
    End,
    Invalid(&'static str),
}

struct Decoder<'a> {
    call: &'a Call<'a>,
    options: JsonOptions,
    text: &'a [u8],
    at: usize,
    token_start: usize,
}

impl<'a> Decoder<'a> {
    fn unexpected(&self, expected: &str, token: &Token<'_>) -> Error {
        let found = match token {
            Token::Mark(b'{') => "T_OBJ_BEGIN",
            Token::Mark(b'}') => "T_OBJ_END",
            Token::Mark(b'[') => "T_ARR_BEGIN",
            Token::Mark(b']') => "T_ARR_END",
            Token::Mark(b':') => "T_COLON",
            Token::Mark(_) => "T_COMMA",
            Token::String(_) => "T_STRING",
            Token::Scalar(Value::Number(_)) => "T_NUMBER",
            Token::Scalar(Value::Boolean(_)) => "T_BOOLEAN",
            Token::Scalar(_) => "T_NULL",
            Token::End => "T_END",
            Token::Invalid(why) => why,
        };
        let place = self.token_start + 1;
        self.call.error(format!("Expected {expected} but found {found} at character {place}"))
    }

    fn value(&mut self, first: Token<'a>, depth: usize) -> Result<Made<'a>> {
        let (closing, expected) = match first {
            Token::String(text) => return Ok(text),
            Token::Scalar(value) => return Ok(Made::Value(value)),
            Token::Mark(b'[') => (b']', "comma or array end"),
            Token::Mark(b'{') => (b'}', "comma or object end"),
            other => return Err(self.unexpected("value", &other)),
        };
        if is_too_deep(depth, self.options.decode_depth_max) {
            let at = self.at;
            let why = format!("Found too many nested data structures ({depth}) at character {at}");
            return Err(self.call.error(why));
        }
        let table = self.call.lua.create_table()?;
        if closing == b']' && self.options.marks_arrays {
            table.set_metatable(Some(self.call.lua.named_registry_value(ARRAY_METATABLE)?))?;
        }
        let mut token = self.token()?;
        if matches!(token, Token::Mark(mark) if mark == closing) {
            return Ok(Made::Value(Value::Table(table)));
        }
        for index in 1.. {
            let key = match closing {
                b']' => Made::Value(Value::Integer(index)),
                _ => self.key(&mut token)?,
            };
            self.call.set(&table, key, self.value(token, depth + 1)?)?;
            match self.token()? {
                Token::Mark(b',') => token = self.token()?,
                Token::Mark(mark) if mark == closing => break,
                other => return Err(self.unexpected(expected, &other)),
            }
        }
        Ok(Made::Value(Value::Table(table)))
    }

    /// Takes the key in `token` and its colon, and leaves the first token of the value there.
    fn key(&mut self, token: &mut Token<'a>) -> Result<Made<'a>> {
        let key = match std::mem::replace(token, Token::End) {
            Token::String(key) => key,
            other => return Err(self.unexpected("object key string", &other)),
        };
        match self.token()? {
            Token::Mark(b':') => *token = self.token()?,
            other => return Err(self.unexpected("colon", &other)),
        }
        Ok(key)
    }

    fn token(&mut self) -> Result<Token<'a>> {
        let is_blank = |byte: &&u8| matches!(byte, b' ' | b'\t' | b'\n' | b'\r');
        let blanks = self.text[self.at..].iter().take_while(is_blank).count();
        self.call.spend(VALUE_WORK + blanks)?;
        self.at += blanks;
        self.token_start = self.at;
        let rest = &self.text[self.at..];
        let (length, token) = match rest {
            [] | [0, ..] => (0, Token::End),
            [mark @ (b'{' | b'}' | b'[' | b']' | b',' | b':'), ..] => (1, Token::Mark(*mark)),
            [b'"', ..] => return self.string(),
            _ if rest.starts_with(b"true") => (4, Token::Scalar(Value::Boolean(true))),
            _ if rest.starts_with(b"false") => (5, Token::Scalar(Value::Boolean(false))),
            _ if rest.starts_with(b"null") => (4, Token::Scalar(Value::NULL)),
            [first, ..] if !self.options.decodes_invalid && is_beyond_json(rest) => {
                let is_number = matches!(first, b'-' | b'0');
                (0, Token::Invalid(if is_number { "invalid number" } else { "invalid token" }))
            }
            _ => match (number(rest), rest[0]) {
                (Some((length, number)), _) => (length, Token::Scalar(Value::Number(number))),
                (None, b'-' | b'+') => (0, Token::Invalid("invalid number")),
                (None, _) => (0, Token::Invalid("invalid token")),
            },
        };
        self.call.spend(length)?;
        self.at += length;
        Ok(token)
    }

    fn string(&mut self) -> Result<Token<'a>> {
        let mut out = Vec::new();
        self.at += 1;
        let why = loop {
            let rest = &self.text[self.at..];
            let plain = memchr::memchr3(b'"', b'\\', 0, rest).unwrap_or(rest.len());
            if out.is_empty() && plain <= LAZY_BYTES_MAX && rest.get(plain) == Some(&b'"') {
                self.at += plain + 1;
                return self.call.lazy_string(&rest[..plain]).map(Token::String);
            }
            self.call.append(&mut out, &rest[..plain])?;
            self.at += plain;
            self.at += match &rest[plain..] {
                [b'"', ..] => {
                    self.at += 1;
                    return Ok(Token::String(Made::Value(self.call.string(&out)?)));
                }
                escape @ [b'\\', b'u', ..] => {
                    let Some(letter) = unicode(escape) else { break "invalid unicode escape code" };
                    out.extend_from_slice(letter.encode_utf8(&mut [0; 4]).as_bytes());
                    letter.len_utf16() * UNICODE_ESCAPE_BYTES
                }
                [b'\\', after @ ..] => {
                    let place = ESCAPES.iter().position(|letter| Some(letter) == after.first());
                    let Some(place) = place else { break "invalid escape code" };
                    out.push(ESCAPED[place]);
                    2
                }
                _ => break "unexpected end of string",
            };
        };
        self.token_start = self.at;
        Ok(Token::Invalid(why))
    }
}

const UNICODE_ESCAPE_BYTES: usize = r"\u0000".len();

/// The character of the `\u` escape at the front, or of the surrogate pair there.
fn unicode(text: &[u8]) -> Option<char> {
    let units = text.chunks_exact(UNICODE_ESCAPE_BYTES).map_while(|escape| {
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
    if let Some(word) = ["infinity", "inf", "nan"].into_iter().find(has) {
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
    Some((end, str::from_utf8(&text[..end]).ok()?.parse().ok()?))
}
