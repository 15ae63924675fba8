//! Dates in UTC, with the patterns of C's `strftime` and `strptime`. A calendar library would add more
//! to the server than all of aggregation.

use crate::arguments::{past_limit, unsupported};

const DAY_SECONDS: i64 = 86_400;
/// The calendar repeats after 400 years.
const ERA_DAYS: i64 = 146_097;
/// From 1 March of the year 0. A year that begins in March has its leap day last.
const EPOCH_DAYS: i64 = 719_468;
/// About a billion years.
const TIME_SECONDS_MAX: f64 = 3e16;
const PATTERN_BYTES_MAX: usize = 1024;

const WEEKDAYS: &str = "Sunday Monday Tuesday Wednesday Thursday Friday Saturday";
const MONTHS: &str =
    "January February March April May June July August September October November December";

pub(super) struct Date {
    /// Unix time.
    pub time: i64,
    pub year: i64,
    /// From 1, like the day.
    pub month: i64,
    pub day: i64,
}

/// The Unix time at which this day begins. The day may lie outside its month.
pub(super) fn midnight(year: i64, month: i64, day: i64) -> i64 {
    let year = year - i64::from(month <= 2);
    let leap_days = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    let days = year * 365 + leap_days + (153 * ((month + 9) % 12) + 2) / 5 + day - 1;
    (days - EPOCH_DAYS) * DAY_SECONDS
}

enum Part {
    Byte(u8),
    /// The letter after `%`.
    Field(u8),
}

/// Replaces the letters that stand for several others.
fn put_parts(parts: &mut Vec<Part>, pattern: &[u8]) {
    let mut bytes = pattern.iter().copied();
    while let Some(byte) = bytes.next() {
        match if byte == b'%' { bytes.next() } else { None } {
            None | Some(b'%') => parts.push(Part::Byte(byte)),
            Some(b'n') => parts.push(Part::Byte(b'\n')),
            Some(b't') => parts.push(Part::Byte(b'\t')),
            Some(b'F') => put_parts(parts, b"%Y-%m-%d"),
            Some(b'T' | b'X') => put_parts(parts, b"%H:%M:%S"),
            Some(b'R') => put_parts(parts, b"%H:%M"),
            Some(b'r') => put_parts(parts, b"%I:%M:%S %p"),
            Some(b'D' | b'x') => put_parts(parts, b"%m/%d/%y"),
            Some(b'c') => put_parts(parts, b"%a %b %e %T %Y"),
            Some(letter) => parts.push(Part::Field(letter)),
        }
    }
}

fn parts_of(pattern: &[u8]) -> Result<Vec<Part>, String> {
    if pattern.len() > PATTERN_BYTES_MAX {
        return Err(past_limit("the format of a time", PATTERN_BYTES_MAX, "bytes"));
    }
    let mut parts = Vec::new();
    put_parts(&mut parts, pattern);
    Ok(parts)
}

fn unknown_field(letter: u8) -> String {
    unsupported(&format!("%{} in the format of a time", letter.escape_ascii()))
}

impl Date {
    pub fn at(time: f64) -> Option<Date> {
        let time = Some(time).filter(|it| it.abs() <= TIME_SECONDS_MAX)? as i64;
        // The estimate is at most two years late.
        let mut year = (time.div_euclid(DAY_SECONDS) * 400).div_euclid(ERA_DAYS) + 1971;
        while midnight(year, 1, 1) > time {
            year -= 1;
        }
        let month = (1..=12).rev().find(|month| midnight(year, *month, 1) <= time)?;
        Some(Date { time, year, month, day: (time - midnight(year, month, 1)) / DAY_SECONDS + 1 })
    }

    /// Sunday is 0.
    pub fn weekday(&self) -> i64 {
        (self.time.div_euclid(DAY_SECONDS) + 4).rem_euclid(7)
    }

    pub fn days_since_new_year(&self) -> i64 {
        (self.time - midnight(self.year, 1, 1)) / DAY_SECONDS
    }

    pub fn format(&self, pattern: &[u8]) -> Result<Vec<u8>, String> {
        let mut out = Vec::new();
        for part in parts_of(pattern)? {
            match part {
                Part::Byte(byte) => out.push(byte),
                Part::Field(letter) => out.extend_from_slice(self.field(letter)?.as_bytes()),
            }
        }
        Ok(out)
    }

    fn field(&self, letter: u8) -> Result<String, String> {
        let name = |names: &str, at: i64| {
            let name = names.split(' ').nth(at as usize).unwrap_or_default();
            Ok(if letter.is_ascii_lowercase() { &name[..3] } else { name }.to_owned())
        };
        let (seconds, days) = (self.time.rem_euclid(DAY_SECONDS), self.days_since_new_year());
        let since_monday = (self.weekday() + 6) % 7;
        // A week of ISO 8601 belongs to the year of its Thursday.
        let thursday = || Date::at((self.time + (3 - since_monday) * DAY_SECONDS) as f64);
        let (number, digits) = match letter {
            b'a' | b'A' => return name(WEEKDAYS, self.weekday()),
            b'b' | b'h' | b'B' => return name(MONTHS, self.month - 1),
            b'p' => return Ok(if seconds < DAY_SECONDS / 2 { "AM" } else { "PM" }.to_owned()),
            b'Z' => return Ok("GMT".to_owned()),
            b'z' => return Ok("+0000".to_owned()),
            b'e' => return Ok(format!("{:2}", self.day)),
            b'Y' => (self.year, 1),
            b'y' => (self.year.rem_euclid(100), 2),
            b'm' => (self.month, 2),
            b'd' => (self.day, 2),
            b'j' => (days + 1, 3),
            b'H' => (seconds / 3600, 2),
            b'I' => ((seconds / 3600 + 11) % 12 + 1, 2),
            b'M' => (seconds / 60 % 60, 2),
            b'S' => (seconds % 60, 2),
            b's' => (self.time, 1),
            b'w' => (self.weekday(), 1),
            b'u' => (since_monday + 1, 1),
            b'U' => ((days + 7 - self.weekday()) / 7, 2),
            b'W' => ((days + 7 - since_monday) / 7, 2),
            b'V' => (thursday().map_or(0, |it| it.days_since_new_year() / 7 + 1), 2),
            b'G' => (thursday().map_or(0, |it| it.year), 1),
            _ => return Err(unknown_field(letter)),
        };
        Ok(format!("{number:0digits$}"))
    }
}

fn take_number(text: &mut &[u8], min: i64, max: i64) -> Option<i64> {
    *text = text.trim_ascii_start();
    let digits = text.iter().take(max.ilog10() as usize + 1).take_while(|it| it.is_ascii_digit());
    let digits = text.split_off(..digits.count()).filter(|it| !it.is_empty())?;
    let number = digits.iter().fold(0, |sum, digit| 10 * sum + i64::from(digit - b'0'));
    (min..=max).contains(&number).then_some(number)
}

/// The place of a name, or of its first three letters, among these.
fn take_name(text: &mut &[u8], names: &str) -> Option<i64> {
    for (at, name) in names.split(' ').enumerate() {
        for name in [name, &name[..name.len().min(3)]] {
            if text.get(..name.len()).is_some_and(|it| it.eq_ignore_ascii_case(name.as_bytes())) {
                *text = &text[name.len()..];
                return Some(at as i64);
            }
        }
    }
    None
}

/// The Unix time. `None`: the text does not begin as the pattern says.
pub(super) fn parse(mut text: &[u8], pattern: &[u8]) -> Result<Option<i64>, String> {
    let text = &mut text;
    let (mut year, mut month, mut day, mut hour, mut minute, mut second) = (1900, 1, 1, 0, 0, 0);
    let (mut half_of_day, mut has_halves) = (0, false);
    for part in parts_of(pattern)? {
        let is_read = match part {
            Part::Byte(byte) if byte.is_ascii_whitespace() => {
                *text = text.trim_ascii_start();
                Some(())
            }
            Part::Byte(byte) => (text.split_off_first() == Some(&byte)).then_some(()),
            Part::Field(letter) => match letter {
                b'Y' => take_number(text, 0, 9999).map(|it| year = it),
                b'y' => take_number(text, 0, 99).map(|it| year = (it + 31) % 100 + 1969),
                b'm' => take_number(text, 1, 12).map(|it| month = it),
                b'b' | b'h' | b'B' => take_name(text, MONTHS).map(|it| month = it + 1),
                b'd' | b'e' => take_number(text, 1, 31).map(|it| day = it),
                b'j' => take_number(text, 1, 366).map(|it| (month, day) = (1, it)),
                b'a' | b'A' => take_name(text, WEEKDAYS).map(drop),
                b'H' => take_number(text, 0, 23).map(|it| (hour, has_halves) = (it, false)),
                b'I' => take_number(text, 1, 12).map(|it| (hour, has_halves) = (it % 12, true)),
                b'p' => take_name(text, "AM PM").map(|it| half_of_day = it),
                b'M' => take_number(text, 0, 59).map(|it| minute = it),
                b'S' => take_number(text, 0, 61).map(|it| second = it),
                _ => return Err(unknown_field(letter)),
            },
        };
        if is_read.is_none() {
            return Ok(None);
        }
    }
    let hour = hour + if has_halves { 12 * half_of_day } else { 0 };
    Ok(Some(midnight(year, month, day) + 3600 * hour + 60 * minute + second))
}
