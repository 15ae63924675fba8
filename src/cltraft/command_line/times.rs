//! Times as people type them, and as `date` and logs print them.
//!
//! The words of a time may come in any order, because each has a shape of its own. A word that is not
//! understood is an error, so no time is ever read as another one.

use jiff::civil::{Date, DateTime, Time};
use jiff::tz::{AmbiguousOffset, Offset, TimeZone};
use jiff::{Timestamp, ZonedDateTime};
use raftkv_util::duration::parse_duration;

const MONTHS: &str =
    "january february march april may june july august september october november december";
const WEEKDAYS: &str = "monday tuesday wednesday thursday friday saturday sunday";

/// Names of zones with their hours east of UTC. Those with several meanings, such as CST and IST, are
/// understood only where they are local.
#[rustfmt::skip]
const ZONES: [(&str, i8); 20] = [
    ("z", 0), ("utc", 0), ("gmt", 0), ("wet", 0), ("west", 1), ("cet", 1), ("cest", 2), ("eet", 2),
    ("eest", 3), ("msk", 3), ("jst", 9), ("kst", 9), ("aest", 10), ("aedt", 11), ("est", -5),
    ("edt", -4), ("mst", -7), ("mdt", -6), ("pst", -8), ("pdt", -7),
];

/// From this number on, a Unix time counts milliseconds. As seconds it would be in the year 5138.
const FIRST_UNIX_MS: f64 = 1e11;

const NOT_UNDERSTOOD: &str = "is no time: write for example \"5m ago\", 14:05, \"2027-01-31 14:05\", \
    2027-01-31T14:05:00Z or @1801404300";

/// The time of this machine, in its zone. That is UTC if the machine has none.
pub(super) fn now() -> ZonedDateTime {
    let now = Timestamp::from_millisecond(raftkv_host::stamp::unix_ms() as i64);
    let zone = match TimeZone::try_system() {
        Ok(zone) => zone,
        // An image may lack the file of the zone that `TZ` names.
        Err(_) if std::env::var_os("TZ").is_some() => TimeZone::unknown(),
        Err(_) => TimeZone::UTC,
    };
    now.unwrap_or_default().to_zoned_datetime(zone)
}

/// Returns milliseconds of Unix time. The error continues a sentence that begins with "it".
pub(super) fn parse(text: &str, now: &ZonedDateTime) -> Result<u64, String> {
    let text = text.trim().to_ascii_lowercase();
    if let Some(ms) = unix_ms(text.strip_prefix('@').unwrap_or(&text)).or_else(|| ago(&text, now)) {
        return Ok(ms);
    }
    let mut fields = Fields::default();
    let civil = words(&text).try_for_each(|word| fields.add(word, now));
    let civil = civil.and_then(|()| fields.civil(now)).ok_or(NOT_UNDERSTOOD)?;
    let offset = match fields.offset {
        Some(offset) => offset,
        None => offset_of(civil, fields.zone, now.time_zone())?,
    };
    let time = offset.to_timestamp(civil).ok();
    Ok(time.and_then(|it| it.as_millisecond().try_into().ok()).ok_or(NOT_UNDERSTOOD)?)
}

/// Seconds, perhaps with a fraction, or milliseconds.
fn unix_ms(text: &str) -> Option<u64> {
    let number: f64 = text.parse().ok().filter(|_| is_number(&text.replacen('.', "", 1)))?;
    Some(if number < FIRST_UNIX_MS { number * 1000.0 } else { number }.round() as u64)
}

/// `now`, `5m ago`, `2 hours ago`, or only `5m`, as `kubectl logs --since` takes it.
fn ago(text: &str, now: &ZonedDateTime) -> Option<u64> {
    let length = text.strip_suffix("ago").unwrap_or(text).split_whitespace();
    let length: String = length.map(|it| if matches!(it, "a" | "an") { "1" } else { it }).collect();
    let length = match length.as_str() {
        "now" => 0,
        _ => parse_duration(&length).ok()?.as_millis() as i64,
    };
    (now.timestamp().as_millisecond() - length).try_into().ok()
}

fn is_number(text: &str) -> bool {
    !text.is_empty() && text.bytes().all(|it| it.is_ascii_digit())
}

fn number<T: std::str::FromStr>(text: &str) -> Option<T> {
    text.parse().ok().filter(|_| is_number(text))
}

/// Also takes `2027-01-31t14:05+01:00` and `2:05pm` apart.
fn words(text: &str) -> impl Iterator<Item = &str> {
    fn parts(word: &str) -> [&str; 3] {
        if !word.starts_with(|it: char| it.is_ascii_digit()) || !word.contains(':') {
            return [word, "", ""];
        }
        let dated = word.split_once('t').filter(|(date, _)| !date.contains(':'));
        let (date, rest) = dated.unwrap_or(("", word));
        let end = rest.find(|it: char| !it.is_ascii_digit() && !":.,".contains(it));
        let (time, zone) = rest.split_at(end.unwrap_or(rest.len()));
        [date, time, zone]
    }
    let words = text.split_whitespace().map(|word| word.trim_end_matches(','));
    words.flat_map(parts).filter(|word| !word.is_empty())
}

/// The place of a name, or of its first three or more letters, among `names`. The first is 1.
fn place_in(names: &str, word: &str) -> Option<i8> {
    let at = names.split(' ').position(|name| word.len() >= 3 && name.starts_with(word))?;
    Some(at as i8 + 1)
}

/// `14:05`, `14:05:09` or `14:05:09.5`.
fn time_of_day(word: &str) -> Option<Time> {
    let (whole, fraction) = word.split_once(['.', ',']).unwrap_or((word, "0"));
    let (hour, minute, second) = match whole.split(':').collect::<Vec<_>>()[..] {
        [hour, minute] if whole == word => (hour, minute, "0"),
        [hour, minute, second] => (hour, minute, second),
        _ => return None,
    };
    let nanoseconds = number(format!("{fraction:0<9}").get(..9)?)?;
    Time::new(number(hour)?, number(minute)?, number(second)?, nanoseconds).ok()
}

/// `+02`, `+0200` or `+02:00`.
fn offset(word: &str) -> Option<Offset> {
    let digits = word.strip_prefix(['+', '-'])?.replacen(':', "", 1);
    let (hours, minutes) = digits.split_at_checked(2).filter(|it| matches!(it.1.len(), 0 | 2))?;
    let hours = number::<i32>(hours).filter(|it| *it < 24)?;
    let minutes = if minutes.is_empty() { 0 } else { number(minutes).filter(|it| *it < 60)? };
    let seconds = (hours * 60 + minutes) * 60;
    Offset::from_seconds(if word.starts_with('-') { -seconds } else { seconds }).ok()
}

/// The offset of a time in the zone with this name, or in the local one.
fn offset_of(civil: DateTime, name: Option<&str>, local: &TimeZone) -> Result<Offset, String> {
    let candidates = match local.to_ambiguous_timestamp(civil).offset() {
        AmbiguousOffset::Unambiguous { offset } => vec![offset],
        AmbiguousOffset::Fold { before, after } => vec![before, after],
        AmbiguousOffset::Gap { .. } => Vec::new(),
    };
    let Some(name) = name else {
        if local.is_unknown() {
            return Err("needs its offset, because the zone of TZ is unknown here".to_owned());
        }
        let [offset] = candidates[..] else {
            return Err("falls into a change of daylight saving time: add its offset".to_owned());
        };
        return Ok(offset);
    };
    let has_name = |offset: &Offset| {
        let time = offset.to_timestamp(civil);
        time.is_ok_and(|it| local.to_offset_info(it).abbreviation().eq_ignore_ascii_case(name))
    };
    let known = ZONES.iter().find(|it| it.0 == name).map(|it| Offset::constant(it.1));
    let offset = candidates.into_iter().find(has_name).or(known);
    offset.ok_or_else(|| "has a zone that is unknown here: write its offset, such as +01:00".into())
}

/// What the words have said so far.
#[derive(Default)]
struct Fields<'a> {
    year: Option<i16>,
    month: Option<i8>,
    day: Option<i8>,
    /// Monday is 1.
    weekday: Option<i8>,
    time: Option<Time>,
    is_pm: Option<bool>,
    offset: Option<Offset>,
    zone: Option<&'a str>,
}

/// `None`: an earlier word has set the field.
fn set<T>(field: &mut Option<T>, value: T) -> Option<()> {
    field.replace(value).is_none().then_some(())
}

impl<'a> Fields<'a> {
    fn add(&mut self, word: &'a str, now: &ZonedDateTime) -> Option<()> {
        if let Some(month) = place_in(MONTHS, word) {
            return set(&mut self.month, month);
        }
        if let Some(weekday) = place_in(WEEKDAYS, word) {
            return set(&mut self.weekday, weekday);
        }
        match word {
            "today" => self.set_date(now.date()),
            "yesterday" => self.set_date(now.date().yesterday().ok()?),
            "am" | "pm" => set(&mut self.is_pm, word == "pm"),
            _ if word.starts_with(['+', '-']) => set(&mut self.offset, offset(word)?),
            _ if word.contains(':') => set(&mut self.time, time_of_day(word)?),
            _ if word.len() == 4 && is_number(word) => set(&mut self.year, number(word)?),
            _ if is_number(word) => set(&mut self.day, number(word)?),
            _ if word.bytes().all(|it| it.is_ascii_alphabetic()) => set(&mut self.zone, word),
            // Only a date that begins with its year has one meaning in all countries.
            _ => match word.split(['-', '/']).collect::<Vec<_>>()[..] {
                [year, month, day] if year.len() == 4 => {
                    self.set_date(Date::new(number(year)?, number(month)?, number(day)?).ok()?)
                }
                _ => None,
            },
        }
    }

    fn set_date(&mut self, date: Date) -> Option<()> {
        set(&mut self.year, date.year())?;
        set(&mut self.month, date.month())?;
        set(&mut self.day, date.day())
    }

    /// A time without a date is of today, and a date without a time is its midnight.
    fn civil(&self, now: &ZonedDateTime) -> Option<DateTime> {
        let known =
            ZONES.iter().find(|it| Some(it.0) == self.zone).map(|it| Offset::constant(it.1));
        let today =
            self.offset.or(known).map_or(now.datetime(), |it| it.to_datetime(now.timestamp()));
        let date = match (self.year, self.month, self.day) {
            (None, None, None) => self.time.map(|_| today.date())?,
            (year, Some(month), Some(day)) => {
                Date::new(year.unwrap_or(today.year()), month, day).ok()?
            }
            _ => return None,
        };
        let mut time = self.time.unwrap_or_default();
        if let Some(is_pm) = self.is_pm {
            let hour = Some(time.hour()).filter(|hour| (1..=12).contains(hour))?;
            time = time.with().hour(hour % 12 + if is_pm { 12 } else { 0 }).build().ok()?;
        }
        let is_that_day = |weekday| weekday == date.weekday().to_monday_one_offset();
        self.weekday.is_none_or(is_that_day).then(|| date.to_datetime(time))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// 2027-01-31T14:05:00Z, a Sunday.
    const THEN_MS: u64 = 1_801_404_300_000;

    /// It is 90 minutes later, in the zone of Berlin.
    fn parsed(text: &str) -> Result<u64, String> {
        let zone = TimeZone::posix("CET-1CEST,M3.5.0,M10.5.0/3").unwrap();
        let now = Timestamp::from_millisecond(THEN_MS as i64 + 90 * 60_000).unwrap();
        parse(text, &now.to_zoned_datetime(zone))
    }

    #[test]
    fn one_moment_as_people_and_programs_write_it() {
        let texts = "2027-01-31T14:05:00Z|2027-01-31T14:05Z|2027-01-31T15:05+01:00|\
            2027-01-31 08:35:00-05:30|2027-01-31 14:05:00+00|2027-01-31 16:05:00 +0200|\
            2027-01-31 14:05:00 UTC|2027-01-31T14:05:00UTC|2027-01-31T14:05:00,000000000+00:00|\
            2027-01-31 15:05|2027-01-31T15:05:00|2027/01/31 15:05:00|15:05|14:05 UTC|3:05pm|today 15:05|\
            Sun Jan 31 14:05:00 UTC 2027|Sun Jan 31 15:05:00 CET 2027|Sun Jan 31 03:05:00 PM CET 2027|\
            Sun 31 Jan 2027 09:05:00 AM EST|Sun Jan 31 17:05:00 +03 2027|\
            Sun, 31 Jan 2027 14:05:00 +0000|\
            31 Jan 2027 15:05:00.000|January 31, 2027 15:05|Jan 31 15:05:00|\
            2027-01-31 14:05:00 +0000 UTC|@1801404300|1801404300|1801404300.0|@1801404300000|\
            90m ago|90 minutes ago|1h 30m ago|1.5 hours ago|an hour 30 min ago|1h30m";
        for text in texts.split('|') {
            assert_eq!(parsed(text), Ok(THEN_MS), "{text}");
        }
    }

    #[test]
    fn fractions_days_and_midnight() {
        assert_eq!(parsed("2027-01-31T14:05:00.007Z"), Ok(THEN_MS + 7));
        assert_eq!(parsed("@1801404300.007"), Ok(THEN_MS + 7));
        assert_eq!(parsed("now"), Ok(THEN_MS + 90 * 60_000));
        assert_eq!(parsed("yesterday 15:05"), Ok(THEN_MS - 86_400_000));
        assert_eq!(parsed("2027-01-31"), parsed("2027-01-30T23:00Z"));
        assert_eq!(parsed("Jan 31 12:05 AM"), parsed("2027-01-30T23:05Z"));
        assert_eq!(parsed("00:05 JST"), parsed("2027-01-31T15:05Z"));
    }

    #[test]
    fn an_hour_that_comes_twice_or_never_needs_its_zone() {
        assert!(parsed("2026-10-25 02:30").unwrap_err().contains("daylight saving"));
        assert!(parsed("2026-03-29 02:30").unwrap_err().contains("daylight saving"));
        assert_eq!(parsed("2026-10-25 02:30 CEST"), parsed("2026-10-25T00:30Z"));
        assert_eq!(parsed("2026-10-25 02:30 CET"), parsed("2026-10-25T01:30Z"));
    }

    #[test]
    fn nothing_is_guessed() {
        let texts = "|ago|soon|ééé|1é:é|01/02/2027|31.01.2027|2027-02-30|24:00|14:05.5|13:05 pm|\
            14:05 CST|5 ago|1969-01-01|\
            2027-01-31T14:05+25:00|Mon Jan 31 14:05:00 UTC 2027|14:05 15:05|Jan 2027|@|@-5";
        for text in texts.split('|') {
            assert!(parsed(text).is_err(), "{text}: {:?}", parsed(text));
        }
    }
}
