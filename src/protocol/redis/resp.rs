//! Text commands: cuts them out of RESP arrays and typed lines. `util/resp.rs` writes replies.
//!
//! A command is `*2\r\n$3\r\nGET\r\n$1\r\na\r\n` from a library, or the line `GET a` from a person.
//! Rules and error texts are those of Redis. Redis buffers up to a gigabyte. Here, a command that is too
//! long is skipped as it arrives, and gets an error. The connection stays open.

use crate::Limits;
use crate::binary::client_frame_bytes_max;
use crate::binary::frame::{SKIP_BYTES_MAX, Skip};
use raftkv_kv::parse_integer;
pub use raftkv_util::resp::*;

/// The longest line that counts as a command, without its end, in bytes (as in Redis).
pub const INLINE_BYTES_MAX: usize = 64 * 1024;
/// The most arguments of an array that are read or skipped. With more, the stream counts as broken (as
/// in Redis).
pub const MULTIBULK_COUNT_MAX: i64 = 2_147_483_647;
/// The most arguments of a command without keys, including its name. One with keys may have as many as
/// fit into a request.
pub const ARGUMENTS_MAX: usize = 1024;
/// Room that is allocated for arguments before they are read. Most commands have no more.
const ROOM_FOR_ARGUMENTS: usize = 8;
/// The longest `*N` or `$N` line, in bytes, with its end.
const NUMBER_LINE_BYTES_MAX: usize = 32;

/// In bytes, except the number of arguments.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TextLimits {
    pub arguments_max: usize,
    pub argument_bytes_max: usize,
    /// A whole array, from `*` to its last line end.
    pub command_bytes_max: usize,
    pub inline_bytes_max: usize,
}

impl TextLimits {
    pub fn new(limits: &Limits) -> Self {
        TextLimits {
            arguments_max: MULTIBULK_COUNT_MAX as usize,
            argument_bytes_max: limits.key_bytes_max.max(limits.value_bytes_max) as usize,
            command_bytes_max: client_frame_bytes_max(limits),
            inline_bytes_max: INLINE_BYTES_MAX,
        }
    }

    /// The size of inbox that the longest allowed command needs, in bytes.
    pub fn inbox_bytes_min(&self) -> usize {
        (self.command_bytes_max + NUMBER_LINE_BYTES_MAX).max(self.inline_bytes_max + 1)
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TextStep<'a> {
    /// Call again with at least this many bytes, never more than [`TextLimits::inbox_bytes_min`].
    NeedMore { at_least: usize },
    /// At least one argument, which is the command's name. Drop `consumed` bytes from the inbox.
    Command { args: Vec<&'a [u8]>, consumed: usize },
    /// An empty line or array. Skip it without an answer.
    Empty { consumed: usize },
    /// A command beyond a limit. Drop `consumed` bytes, answer `error`, and let `skip` drop the rest of
    /// the command as it arrives.
    Oversized { error: String, consumed: usize, skip: SkipCommand },
    /// This is not the protocol. Answer with this error, then close.
    Error(ProtocolError),
    /// A browser was tricked into sending this (`POST` or `Host:`, CVE-2016-10517). Close without an
    /// answer.
    CrossProtocol,
}

/// The last answer before the connection is closed, for [`put_error`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProtocolError(pub String);

fn protocol_error(what: &str) -> ProtocolError {
    ProtocolError(format!("ERR Protocol error: {what}"))
}

/// Looks for one command at the front of `inbox`. Its arguments are slices of the inbox. The arguments
/// of a line are slices of `words`, without their quotes.
pub fn next_command<'a>(
    inbox: &'a [u8],
    words: &'a mut Vec<Vec<u8>>,
    limits: &TextLimits,
) -> TextStep<'a> {
    let step = match inbox.first() {
        None => Ok(TextStep::NeedMore { at_least: 1 }),
        Some(b'*') => next_array(inbox, limits),
        Some(_) => next_line(inbox, words, limits),
    };
    step.unwrap_or_else(TextStep::Error)
}

/// A `GET`, or with a field an `HGET`.
#[derive(Clone, Copy)]
pub struct PlainGet<'a> {
    pub key: &'a [u8],
    pub field: Option<&'a [u8]>,
}

/// The `GET`s and `HGET`s at the front of `inbox`, if they have arrived and are written as libraries
/// write them. Each comes with the bytes after its command.
#[inline]
pub fn leading_gets(mut inbox: &[u8]) -> impl Iterator<Item = (PlainGet<'_>, &[u8])> {
    std::iter::from_fn(move || {
        let (has_field, rest) = match inbox.split_first_chunk()? {
            (b"*2\r\n$3\r\n", rest) => (false, rest),
            (b"*3\r\n$4\r\n", [b'h' | b'H', rest @ ..]) => (true, rest),
            _ => return None,
        };
        let [b'g' | b'G', b'e' | b'E', b't' | b'T', b'\r', b'\n', rest @ ..] = rest else {
            return None;
        };
        let mut rest = rest;
        let key = take_bulk(&mut rest)?;
        let field = if has_field { Some(take_bulk(&mut rest)?) } else { None };
        inbox = rest;
        Some((PlainGet { key, field }, inbox))
    })
}

/// The words and the length of the array at the front of `inbox`, if it has arrived, is valid, and fits
/// into `bytes_max` and the `places`. [`next_command`] deals with all others.
#[inline]
pub fn leading_command<'a, 'p>(
    inbox: &'a [u8],
    bytes_max: usize,
    places: &'p mut [&'a [u8]],
) -> Option<(&'p [&'a [u8]], usize)> {
    let window = &inbox[..inbox.len().min(bytes_max)];
    let (count, header) = short_header(window, b'*')?;
    let (words, mut rest) = (places.get_mut(..count)?, &window[header..]);
    for word in words.iter_mut() {
        *word = take_bulk(&mut rest)?;
    }
    Some((words, window.len() - rest.len()))
}

#[inline(always)]
fn take_bulk<'a>(bytes: &mut &'a [u8]) -> Option<&'a [u8]> {
    let (length, header) = bulk_header(bytes).ok()??;
    let (bulk, rest) = bytes[header..].split_at_checked(length)?;
    *bytes = rest.strip_prefix(CRLF)?;
    Some(bulk)
}

fn next_array<'a>(inbox: &'a [u8], limits: &TextLimits) -> Result<TextStep<'a>, ProtocolError> {
    let Some((count, mut at)) = array_header(inbox)? else {
        return Ok(TextStep::NeedMore { at_least: inbox.len() + 1 });
    };
    if count == 0 {
        return Ok(TextStep::Empty { consumed: at });
    }
    if count > limits.arguments_max {
        let error = format!("ERR {count} arguments, the limit is {}", limits.arguments_max);
        return Ok(TextStep::Oversized {
            error,
            consumed: at,
            skip: SkipCommand::new(count, 0, Excess::Arguments),
        });
    }
    // A list that grows would be there twice for a moment.
    let may_have_arrived = count <= inbox.len() / b"$0\r\n\r\n".len();
    let mut args = Vec::with_capacity(if may_have_arrived { count } else { ROOM_FOR_ARGUMENTS });
    while args.len() < count {
        let Some((length, header)) = bulk_header(&inbox[at..])? else {
            return Ok(TextStep::NeedMore { at_least: inbox.len() + 1 });
        };
        let start = at + header;
        let end = start + length + CRLF.len();
        if let Err((excess, error)) = check_argument(length, end, limits) {
            let skip = SkipCommand::new(count - args.len() - 1, length + CRLF.len(), excess);
            return Ok(TextStep::Oversized { error, consumed: start, skip });
        }
        let Some(bulk) = inbox.get(start..end) else {
            return Ok(TextStep::NeedMore { at_least: end });
        };
        args.push(bulk.strip_suffix(CRLF).ok_or_else(unterminated)?);
        at = end;
    }
    Ok(command(args, at))
}

/// How many words the array at the front of `inbox` has, if its header has arrived.
pub fn announced_words(inbox: &[u8]) -> Option<usize> {
    Some(array_header(Some(inbox).filter(|it| it.starts_with(b"*"))?).ok()??.0)
}

/// How much of an array has arrived. [`next_command`] begins anew at every call, which would be
/// quadratic for a command with many arguments that arrives in small pieces.
#[derive(Debug, Clone, Copy)]
pub struct Arrived {
    bytes: usize,
    pub arguments: usize,
    arguments_left: usize,
}

impl Arrived {
    /// `None` if the inbox does not begin with an array of many arguments.
    pub fn of(inbox: &[u8]) -> Option<Self> {
        let (arguments_left, bytes) =
            array_header(Some(inbox).filter(|it| it.starts_with(b"*"))?).ok()??;
        (arguments_left > ROOM_FOR_ARGUMENTS).then_some(Arrived {
            bytes,
            arguments: 0,
            arguments_left,
        })
    }

    /// Whether [`next_command`] would still need more bytes.
    pub fn is_incomplete(&mut self, inbox: &[u8], limits: &TextLimits) -> bool {
        while self.arguments_left > 0 {
            let (length, header) = match bulk_header(&inbox[self.bytes..]) {
                Ok(Some(lengths)) => lengths,
                incomplete_or_wrong => return incomplete_or_wrong.is_ok(),
            };
            let end = self.bytes + header + length + CRLF.len();
            if end > inbox.len() {
                return check_argument(length, end, limits).is_ok();
            }
            (self.bytes, self.arguments_left) = (end, self.arguments_left - 1);
            self.arguments += 1;
            if check_argument(length, end, limits).is_err() {
                break;
            }
        }
        false
    }
}

fn check_argument(length: usize, end: usize, limits: &TextLimits) -> Result<(), (Excess, String)> {
    if length > limits.argument_bytes_max {
        let max = limits.argument_bytes_max;
        let error =
            format!("ERR argument of {length} bytes, the limit is {max} bytes (--value-bytes-max)");
        return Err((Excess::ArgumentBytes, error));
    }
    if end > limits.command_bytes_max {
        let max = limits.command_bytes_max;
        let error = format!("ERR command of {end} bytes or more, the limit is {max} bytes");
        return Err((Excess::CommandBytes, error));
    }
    Ok(())
}

fn command(args: Vec<&[u8]>, consumed: usize) -> TextStep<'_> {
    let name = &args[0];
    let is_host = name.get(..HOST.len()).is_some_and(|start| start.eq_ignore_ascii_case(HOST));
    if is_host || name.eq_ignore_ascii_case(b"post") {
        return TextStep::CrossProtocol;
    }
    TextStep::Command { args, consumed }
}

const HOST: &[u8] = b"host:";

fn unterminated() -> ProtocolError {
    protocol_error("expected CRLF after an argument")
}

/// The number of arguments and the length of the header. The number is 0 for an empty array, which Redis
/// ignores.
#[inline]
fn array_header(inbox: &[u8]) -> Result<Option<(usize, usize)>, ProtocolError> {
    short_header(inbox, b'*').map_or_else(|| any_array_header(inbox), |found| Ok(Some(found)))
}

/// The number and the length of a complete line with one to four digits, which nearly all headers are.
#[inline(always)]
fn short_header(bytes: &[u8], kind: u8) -> Option<(usize, usize)> {
    match *bytes {
        [first, one @ b'1'..=b'9', b'\r', b'\n', ..] if first == kind => {
            Some((usize::from(one - b'0'), 4))
        }
        [first, ten @ b'1'..=b'9', one @ b'0'..=b'9', b'\r', b'\n', ..] if first == kind => {
            Some((usize::from(ten - b'0') * 10 + usize::from(one - b'0'), 5))
        }
        _ => longer_header(bytes, kind),
    }
}

fn longer_header(bytes: &[u8], kind: u8) -> Option<(usize, usize)> {
    let mut number = 0;
    let digits = bytes.strip_prefix(&[kind]).filter(|digits| !digits.starts_with(b"0"))?;
    for (at, byte) in digits.iter().enumerate().take(5) {
        if !byte.is_ascii_digit() {
            return (at > 0 && digits[at..].starts_with(CRLF))
                .then_some((number, 1 + at + CRLF.len()));
        }
        number = number * 10 + usize::from(byte - b'0');
    }
    None
}

fn any_array_header(inbox: &[u8]) -> Result<Option<(usize, usize)>, ProtocolError> {
    let Some((line, header)) = number_line(inbox, "too big mbulk count string")? else {
        return Ok(None);
    };
    match parse_integer(&line[1..]) {
        Some(count) if count <= MULTIBULK_COUNT_MAX => Ok(Some((count.max(0) as usize, header))),
        _ => Err(protocol_error("invalid multibulk length")),
    }
}

/// The length of an argument, and that of its header.
#[inline(always)]
fn bulk_header(bytes: &[u8]) -> Result<Option<(usize, usize)>, ProtocolError> {
    short_header(bytes, b'$').map_or_else(|| any_bulk_header(bytes), |found| Ok(Some(found)))
}

fn any_bulk_header(bytes: &[u8]) -> Result<Option<(usize, usize)>, ProtocolError> {
    if let Some(&byte) = bytes.first().filter(|byte| **byte != b'$') {
        return Err(protocol_error(&format!("expected '$', got '{}'", byte.escape_ascii())));
    }
    let Some((line, header)) = number_line(bytes, "too big bulk count string")? else {
        return Ok(None);
    };
    match parse_integer(&line[1..]).and_then(|length| usize::try_from(length).ok()) {
        Some(length) if length <= SKIP_BYTES_MAX => Ok(Some((length, header))),
        _ => Err(protocol_error("invalid bulk length")),
    }
}

/// The line at the front without its end, and its length with it.
#[inline]
fn number_line<'a>(
    bytes: &'a [u8],
    too_big: &str,
) -> Result<Option<(&'a [u8], usize)>, ProtocolError> {
    let window = &bytes[..bytes.len().min(NUMBER_LINE_BYTES_MAX)];
    match window.windows(CRLF.len()).position(|pair| pair == CRLF) {
        Some(end) => Ok(Some((&window[..end], end + CRLF.len()))),
        None if window.len() == NUMBER_LINE_BYTES_MAX => Err(protocol_error(too_big)),
        None => Ok(None),
    }
}

/// Drops the rest of a command that is too long, argument by argument, as it arrives.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SkipCommand {
    /// Arguments whose `$` line has not arrived yet.
    arguments_left: usize,
    argument: Skip,
    pub excess: Excess,
}

/// Which of the [`TextLimits`] a command has passed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Excess {
    Arguments,
    ArgumentBytes,
    CommandBytes,
}

impl SkipCommand {
    fn new(arguments_left: usize, bytes: usize, excess: Excess) -> Self {
        SkipCommand { arguments_left, excess, argument: Skip::new(bytes) }
    }

    pub fn is_done(&self) -> bool {
        self.arguments_left == 0 && self.argument.is_done()
    }

    /// How many bytes at the front of `inbox` to drop now. Until the command has ended, call this again
    /// when more bytes have arrived.
    pub fn advance(&mut self, inbox: &[u8]) -> Result<usize, ProtocolError> {
        let mut dropped = self.argument.advance(inbox.len());
        while self.argument.is_done() && self.arguments_left > 0 {
            let Some((length, header)) = bulk_header(&inbox[dropped..])? else {
                break;
            };
            dropped += header;
            self.arguments_left -= 1;
            self.argument = Skip::new(length + CRLF.len());
            dropped += self.argument.advance(inbox.len() - dropped);
        }
        Ok(dropped)
    }
}

fn next_line<'a>(
    inbox: &[u8],
    words: &'a mut Vec<Vec<u8>>,
    limits: &TextLimits,
) -> Result<TextStep<'a>, ProtocolError> {
    let window = &inbox[..inbox.len().min(limits.inline_bytes_max + 1)];
    let Some(end) = window.iter().position(|byte| *byte == b'\n') else {
        if window.len() > limits.inline_bytes_max {
            return Err(protocol_error("too big inline request"));
        }
        return Ok(TextStep::NeedMore { at_least: inbox.len() + 1 });
    };
    let line = window[..end].strip_suffix(b"\r").unwrap_or(&window[..end]);
    *words = split_line(line).ok_or_else(|| protocol_error("unbalanced quotes in request"))?;
    if words.is_empty() {
        return Ok(TextStep::Empty { consumed: end + 1 });
    }
    Ok(command(words.iter().map(Vec::as_slice).collect(), end + 1))
}

/// Splits a line into arguments, as Redis does. `"..."` may have escapes, `'...'` only `\'`, and a space
/// must follow a closing quote. `None`: the quotes do not match.
pub fn split_line(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut words = Vec::new();
    let mut rest = line.trim_ascii_start();
    while !rest.is_empty() {
        let mut word = Vec::new();
        rest = take_word(rest, &mut word)?.trim_ascii_start();
        words.push(word);
    }
    Some(words)
}

/// Moves the argument at the front into `word`. Returns the rest.
fn take_word<'a>(mut rest: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        match rest {
            [] => return Some(rest),
            [space, ..] if space.is_ascii_whitespace() => return Some(rest),
            [b'"', quoted @ ..] => return take_double_quoted(quoted, word).filter(at_word_end),
            [b'\'', quoted @ ..] => return take_single_quoted(quoted, word).filter(at_word_end),
            [byte, after @ ..] => {
                word.push(*byte);
                rest = after;
            }
        }
    }
}

fn at_word_end(rest: &&[u8]) -> bool {
    rest.first().is_none_or(u8::is_ascii_whitespace)
}

fn take_double_quoted<'a>(mut rest: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        let (byte, after) = match rest {
            [] => return None,
            [b'"', after @ ..] => return Some(after),
            [b'\\', b'x', high, low, after @ ..]
                if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
            {
                (hex_digit(*high) << 4 | hex_digit(*low), after)
            }
            [b'\\', escaped, after @ ..] => (unescape(*escaped), after),
            [byte, after @ ..] => (*byte, after),
        };
        word.push(byte);
        rest = after;
    }
}

fn take_single_quoted<'a>(mut rest: &'a [u8], word: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        let (byte, after) = match rest {
            [] => return None,
            [b'\'', after @ ..] => return Some(after),
            [b'\\', b'\'', after @ ..] => (b'\'', after),
            [byte, after @ ..] => (*byte, after),
        };
        word.push(byte);
        rest = after;
    }
}

fn unescape(byte: u8) -> u8 {
    match byte {
        b'n' => b'\n',
        b'r' => b'\r',
        b't' => b'\t',
        b'b' => 0x08,
        b'a' => 0x07,
        other => other,
    }
}

fn hex_digit(digit: u8) -> u8 {
    match digit {
        b'0'..=b'9' => digit - b'0',
        _ => (digit | 0x20) - b'a' + 10,
    }
}
