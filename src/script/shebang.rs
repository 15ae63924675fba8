//! The first line of a script, such as `#!lua flags=no-writes`:
//! <https://redis.io/docs/latest/develop/programmability/lua-api/#script_flags>

use super::functions::BAD_NAME;
use raftkv_kv::is_function_name;

/// These lift restrictions that do not exist here.
const IDLE_FLAGS: [&str; 3] = ["allow-stale", "no-cluster", "allow-cross-slot-keys"];
/// No valid line is longer, and errors quote parts of it.
const LINE_BYTES_MAX: usize = 1024;

/// What a script says about itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Declared {
    Nothing,
    Writes,
    /// It may write, even to a full store.
    AllowsOom,
    NoWrites,
}

/// Returns the Lua code too. It begins with the end of the first line, so line numbers stay right.
pub fn split(text: &[u8]) -> Result<(Declared, &[u8]), String> {
    if !text.starts_with(b"#!") {
        return Ok((Declared::Nothing, text));
    }
    let end = text.iter().take(LINE_BYTES_MAX).position(|byte| *byte == b'\n');
    let (line, code) = text.split_at(end.ok_or("ERR Invalid script shebang")?);
    let line = String::from_utf8_lossy(line);
    let mut words = line.split_ascii_whitespace();
    if let Some(engine) = words.next().filter(|engine| *engine != "#!lua") {
        return Err(format!("ERR Unexpected engine in script shebang: {engine}"));
    }
    let mut declared = Declared::Writes;
    for word in words {
        let Some(flags) = word.strip_prefix("flags=") else {
            return Err(format!("ERR Unknown lua shebang option: {word}"));
        };
        for flag in flags.split(',').filter(|_| !flags.is_empty()) {
            match flag {
                "no-writes" => declared = Declared::NoWrites,
                "allow-oom" if declared == Declared::NoWrites => {}
                "allow-oom" => declared = Declared::AllowsOom,
                _ if IDLE_FLAGS.contains(&flag) => {}
                _ => return Err(format!("ERR Unexpected flag in script shebang: {flag}")),
            }
        }
    }
    Ok((declared, code))
}

pub fn declares_no_writes(text: &[u8]) -> bool {
    matches!(split(text), Ok((Declared::NoWrites, _)))
}

/// The name of a library, from a first line such as `#!lua name=jobs`, and its Lua code as above.
pub fn split_library(text: &[u8]) -> Result<(String, &[u8]), String> {
    let text = text.strip_prefix(b"#!").ok_or("ERR Missing library metadata")?;
    let end = text.iter().take(LINE_BYTES_MAX).position(|byte| *byte == b'\n');
    let (line, code) = text.split_at(end.ok_or("ERR Invalid library metadata")?);
    let line = String::from_utf8_lossy(line);
    let (engine, options) =
        line.split_once(|c: char| c.is_ascii_whitespace()).unwrap_or((&line, ""));
    let mut name = None;
    for word in options.split_ascii_whitespace() {
        let Some((_, value)) = word.split_once('=').filter(|it| it.0.eq_ignore_ascii_case("name"))
        else {
            return Err(format!("ERR Invalid metadata value given: {word}"));
        };
        let unquoted = |quote: char| value.strip_prefix(quote)?.strip_suffix(quote);
        if name.replace(unquoted('"').or_else(|| unquoted('\'')).unwrap_or(value)).is_some() {
            return Err(
                "ERR Invalid metadata value, name argument was given multiple times".to_owned()
            );
        }
    }
    let name = name.ok_or("ERR Library name was not given")?;
    if !is_function_name(name.as_bytes()) {
        return Err(BAD_NAME.to_owned());
    }
    if !engine.eq_ignore_ascii_case("lua") {
        return Err(format!("ERR Engine '{engine}' not found"));
    }
    Ok((name.to_owned(), code))
}
