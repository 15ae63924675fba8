//! Durations as people write them: for both command lines.

use std::time::Duration;

/// A year. A longer duration is probably a mistake.
const DURATION_MAX: Duration = Duration::from_secs(366 * 24 * 3600);

/// Reads `2s`, `500ms`, `1.5s`, `2m`, `1h30m`, `7d` or `0`.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let wrong = || format!("'{text}' is not a duration: write for example 2s, 500ms, 1.5s or 2m");
    let is_numeric = |c: char| c.is_ascii_digit() || c == '.';
    if text.chars().all(is_numeric) {
        return match text.parse::<f64>().map_err(|_| wrong())? == 0.0 {
            true => Ok(Duration::ZERO),
            false => Err(format!("'{text}' has no unit: write {text}s or {text}ms")),
        };
    }
    // humantime only names the units: it refuses `.5s` and fractions that do not divide their unit,
    // which scripts compute, and panics at some sums that overflow.
    let (mut rest, mut seconds) = (text, 0.0);
    while !rest.is_empty() {
        let (number, after) = rest.split_at(rest.find(|c| !is_numeric(c)).ok_or_else(wrong)?);
        let (unit, after) = after.split_at(after.find(is_numeric).unwrap_or(after.len()));
        // For humantime, `5M` is five months. Whoever writes it means minutes.
        if !unit.chars().all(char::is_lowercase) {
            return Err(wrong());
        }
        let one = humantime::parse_duration(&format!("1{unit}")).map_err(|_| wrong())?;
        seconds += number.parse::<f64>().map_err(|_| wrong())? * one.as_secs_f64();
        rest = after;
    }
    let duration = Duration::try_from_secs_f64(seconds).ok().filter(|it| *it <= DURATION_MAX);
    duration.ok_or_else(|| format!("'{text}' is too long: a year is the limit"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn durations() {
        for (text, millis) in [
            ("2s", 2000),
            ("500ms", 500),
            ("0", 0),
            ("0s", 0),
            ("1.5s", 1500),
            ("2m", 120_000),
            ("2min", 120_000),
            (".5s", 500),
            ("1h30m", 5_400_000),
            ("1d", 86_400_000),
        ] {
            assert_eq!(parse_duration(text), Ok(Duration::from_millis(millis)), "{text}");
        }
        for text in ["", "s", "-1s", "1 s", "2x", "1.2.3s", "ms", "1e5s", "inf", "5M", "1h30", "٣s"]
        {
            assert!(parse_duration(text).is_err(), "{text}");
        }
    }

    #[test]
    fn whole_milliseconds_and_computed_fractions_are_exact() {
        for millis in 0..5000 {
            assert_eq!(parse_duration(&format!("{millis}ms")), Ok(Duration::from_millis(millis)));
        }
        assert_eq!(parse_duration("0.3333333333333333s"), Ok(Duration::from_nanos(333_333_333)));
    }

    #[test]
    fn a_number_without_a_unit_says_how_to_write_it() {
        assert_eq!(parse_duration("2").unwrap_err(), "'2' has no unit: write 2s or 2ms");
    }

    #[test]
    fn huge_durations_are_refused() {
        assert!(parse_duration("9000h").is_err());
        assert!(parse_duration("18446744073709551615s1000000000ns").is_err());
        assert!(parse_duration(&format!("{}s", "9".repeat(400))).is_err());
    }
}
