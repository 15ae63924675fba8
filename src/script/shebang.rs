//! The first line of a script, such as `#!lua flags=no-writes`:
//! <https://redis.io/docs/latest/develop/programmability/lua-api/#script_flags>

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
