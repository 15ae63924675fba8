//! Value parsers that several commands share. clap puts the option and the value before their errors.

use clap::builder::{OsStringValueParser, TypedValueParser};
use std::ops::RangeInclusive;
use std::os::unix::ffi::OsStringExt;

/// One argument of any bytes. Under its own name, clap would take it for a list of numbers.
pub type Bytes = Vec<u8>;

pub fn bytes() -> impl TypedValueParser<Value = Bytes> {
    OsStringValueParser::new().map(OsStringExt::into_vec)
}

pub fn number<T: TryFrom<u64>>(
    range: RangeInclusive<u64>,
) -> impl Fn(&str) -> Result<T, String> + Clone {
    move |text| {
        let number = text.parse::<u64>().ok().filter(|number| range.contains(number));
        number.and_then(|it| it.try_into().ok()).ok_or_else(|| match (range.start(), range.end()) {
            (1, &u64::MAX) => "not a number above 0".to_owned(),
            (least, most) => format!("not a number from {least} to {most}"),
        })
    }
}

pub fn above_zero(text: &str) -> Result<u64, String> {
    number(1..=u64::MAX)(text)
}
