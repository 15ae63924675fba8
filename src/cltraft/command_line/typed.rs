//! What the user has typed: words and options.

use super::spec;
use super::suggest::unknown_option;
use super::table::{BYTES, CommandRow, OptionRow, options};
use crate::util::duration::parse_duration;
use clap::error::{ContextKind, ErrorKind};
use clap::{Arg, ArgAction, Command, value_parser};
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::ops::RangeInclusive;
use std::os::unix::ffi::OsStringExt;
use std::time::Duration;

/// clap's id for the arguments that are not options.
const WORDS: &str = "WORDS";

/// The arguments as typed. They may not make sense.
#[derive(Debug, Default)]
pub struct Given {
    pub words: Vec<Vec<u8>>,
    /// By name. The last value counts.
    options: BTreeMap<&'static str, Vec<u8>>,
}

impl Given {
    pub fn read(arguments: impl IntoIterator<Item = OsString>) -> Result<Self, String> {
        let rows: BTreeMap<&str, &OptionRow> = options().map(|row| (row.name, row)).collect();
        let parsed = parser(rows.values().copied()).try_get_matches_from(arguments);
        let mut matches = parsed.map_err(|error| explain(&error))?;
        let words = matches.remove_many(WORDS).into_iter().flatten().map(OsString::into_vec);
        let mut given = Given { words: words.collect(), options: BTreeMap::new() };
        for OptionRow { name, value: kind, .. } in rows.into_values() {
            let value = match *kind {
                "" => matches.get_flag(name).then(Vec::new),
                _ => matches.remove_one(name).map(OsString::into_vec),
            };
            let Some(value) = value else { continue };
            if *kind != BYTES && std::str::from_utf8(&value).is_err() {
                return Err(format!("--{name}: the value is not UTF-8 text"));
            }
            given.options.insert(name, value);
        }
        Ok(given)
    }

    pub fn has(&self, name: &str) -> bool {
        self.options.contains_key(name)
    }

    /// An option that does not belong to the command.
    pub fn misplaced(&self, command: &CommandRow) -> Option<&'static str> {
        self.options.keys().copied().find(|name| !command.has(name))
    }

    pub fn bytes(&self, name: &str) -> Option<&[u8]> {
        self.options.get(name).map(Vec::as_slice)
    }

    /// The value of an option as text.
    pub fn text(&self, name: &str) -> Option<&str> {
        std::str::from_utf8(self.bytes(name)?).ok()
    }

    pub fn duration(&self, name: &str) -> Result<Option<Duration>, String> {
        let parse = |text| parse_duration(text).map_err(|error| format!("--{name}: {error}"));
        self.text(name).map(parse).transpose()
    }

    pub fn number(&self, name: &str, range: RangeInclusive<u64>) -> Result<Option<u64>, String> {
        let Some(text) = self.text(name) else { return Ok(None) };
        let number = text.parse().ok().filter(|number| range.contains(number));
        let what = match (range.start(), range.end()) {
            (least, &u64::MAX) if *least == 0 => "a number".to_owned(),
            (least, &u64::MAX) => format!("a number above {}", least - 1),
            (least, most) => format!("a number from {least} to {most}"),
        };
        number.map(Some).ok_or(format!("--{name} {text}: not {what}"))
    }
}

/// Knows the options of all commands at once, because an option may stand before its command, which
/// clap's subcommands do not allow. The value of an option may begin with a dash, and `-5` is a word.
fn parser<'a>(rows: impl Iterator<Item = &'a OptionRow>) -> Command {
    let option = |row: &OptionRow| match row.value {
        "" => spec::option(row),
        _ => spec::option(row).value_parser(value_parser!(OsString)).allow_hyphen_values(true),
    };
    let words = Arg::new(WORDS).action(ArgAction::Append).value_parser(value_parser!(OsString));
    spec::bare("cltraft")
        .no_binary_name(true)
        .args_override_self(true)
        .args(rows.map(option))
        .arg(words.allow_negative_numbers(true))
}

/// clap's own messages would show the usage of [`parser`], which has every option and no command.
fn explain(error: &clap::Error) -> String {
    let culprit = error.get(ContextKind::InvalidArg).map(ToString::to_string).unwrap_or_default();
    // A known option comes with the name of its value: `--count <N>`.
    let option = culprit.split(' ').next().unwrap_or_default();
    match (error.kind(), culprit.strip_prefix("--")) {
        (ErrorKind::UnknownArgument, Some(name)) => unknown_option(name),
        (ErrorKind::UnknownArgument, None) if matches!(option, "-p" | "-u" | "-a" | "-n") => {
            format!(
                "there is no option {option}: write --servers host:port, or --servers \
             redis://user:password@host:port (if it is a key or value, put -- before it)"
            )
        }
        (ErrorKind::UnknownArgument, None) => {
            format!("there is no option {culprit} (if it is a key or value, put -- before it)")
        }
        (ErrorKind::InvalidValue, _) => format!("{option} needs a value"),
        (ErrorKind::TooManyValues, _) => format!("{option} takes no value"),
        (kind, _) => format!("{culprit}: {kind}"),
    }
}
