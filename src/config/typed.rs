//! Reads flags from the environment and the command line, for nodes and for `recover`.

use super::flags::{Flag, Raw};
use super::{UsageError, variable};
use std::ffi::OsString;

pub enum Typed {
    Help,
    Version,
    /// The values, and the words that are no flags.
    Values(Box<Raw>, Vec<String>),
}

/// `unknown` says what is wrong with a flag that is not among `flags`.
pub fn read(
    flags: &[&Flag],
    args: impl IntoIterator<Item = OsString>,
    env: &dyn Fn(&str) -> Option<String>,
    unknown: fn(&str) -> UsageError,
) -> Result<Typed, UsageError> {
    let mut raw = Box::<Raw>::default();
    let mut set = |flag: &Flag, source: &str, text: &str| {
        // The source of a default is the bare name of its flag.
        raw.given.extend((source != flag.name).then_some(flag.name));
        (flag.set)(&mut raw, text).map_err(|why| UsageError(format!("{source} '{text}': {why}")))
    };
    for flag in flags {
        let variable = variable(flag.name);
        match env(&variable).filter(|text| !text.is_empty() && flag.has_variable()) {
            Some(text) => set(flag, &variable, &text)?,
            None if flag.default.is_empty() => {}
            None => set(flag, flag.name, flag.default)?,
        }
    }
    let mut words = Vec::new();
    let mut parser = lexopt::Parser::from_args(args);
    while let Some(arg) = parser.next().map_err(|e| UsageError(e.to_string()))? {
        match arg {
            lexopt::Arg::Short('h') | lexopt::Arg::Long("help") => return Ok(Typed::Help),
            lexopt::Arg::Short('V') | lexopt::Arg::Long("version") => return Ok(Typed::Version),
            lexopt::Arg::Long(long) => {
                let flag = flags.iter().find(|flag| flag.name == long);
                let flag = flag.ok_or_else(|| unknown(&format!("--{long}")))?;
                let source = format!("--{}", flag.name);
                let value = parser.value().map_err(|e| UsageError(e.to_string()))?;
                set(flag, &source, &as_text(&source, value)?)?;
            }
            lexopt::Arg::Short(short) => return Err(unknown(&format!("-{short}"))),
            lexopt::Arg::Value(word) => words.push(as_text("NAME", word)?),
        }
    }
    Ok(Typed::Values(raw, words))
}

/// Replacement characters would name another directory.
fn as_text(what: &str, value: OsString) -> Result<String, UsageError> {
    let wrong = |_| UsageError(format!("{what}: the value is not UTF-8 text"));
    value.into_string().map_err(wrong)
}
