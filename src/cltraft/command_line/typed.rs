//! What the user has typed: words and options.

use super::suggest::unknown_option;
use super::table::{BYTES, CommandRow, options};
use crate::util::duration::parse_duration;
use lexopt::prelude::*;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::ops::RangeInclusive;
use std::os::unix::ffi::OsStringExt;
use std::time::Duration;

/// The arguments as typed. They may not make sense.
#[derive(Debug, Default)]
pub struct Given {
    pub words: Vec<Vec<u8>>,
    /// By name. The last value counts.
    options: BTreeMap<&'static str, Vec<u8>>,
}

impl Given {
    pub fn read(mut parser: lexopt::Parser) -> Result<Self, String> {
        let mut given = Given::default();
        loop {
            if let Some(number) = negative_number(&mut parser) {
                given.words.push(number);
                continue;
            }
            let name = match parser.next().map_err(|error| error.to_string())? {
                None => return Ok(given),
                Some(Value(word)) => {
                    given.words.push(word.into_vec());
                    continue;
                }
                Some(Short('h')) => "help".to_owned(),
                Some(Short('V')) => "version".to_owned(),
                Some(Short(letter)) => {
                    let dash = "if it is a key or value, put -- before it";
                    return Err(format!("there is no option -{letter} ({dash})"));
                }
                Some(Long(name)) => name.to_owned(),
            };
            let option = options().find(|option| option.name == name);
            let option = option.ok_or_else(|| unknown_option(&name))?;
            let value = match option.value {
                "" => Vec::new(),
                _ => {
                    let value = parser.value();
                    value.map_err(|_| format!("--{name} needs a value"))?.into_vec()
                }
            };
            if option.value != BYTES && std::str::from_utf8(&value).is_err() {
                return Err(format!("--{name}: the value is not UTF-8 text"));
            }
            given.options.insert(option.name, value);
        }
    }

    pub fn has(&self, name: &str) -> bool {
        self.options.contains_key(name)
    }

    /// An option that does not belong to the command.
    pub fn stranger(&self, command: &CommandRow) -> Option<&'static str> {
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

/// `-5` is a number, because no option is a digit.
fn negative_number(parser: &mut lexopt::Parser) -> Option<Vec<u8>> {
    let mut words = parser.try_raw_args()?;
    let word = words.peek()?.to_str()?;
    let digits = word.strip_prefix('-')?;
    if digits.is_empty() || !digits.bytes().all(|byte| byte.is_ascii_digit()) {
        return None;
    }
    words.next().map(OsString::into_vec)
}
