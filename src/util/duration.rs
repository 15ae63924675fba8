//! Durations as people write them: for both command lines.

use std::time::Duration;

/// A year. A longer duration is probably a mistake.
const DURATION_MAX: Duration = Duration::from_secs(366 * 24 * 3600);

/// Reads `2s`, `500ms`, `1.5s`, `2m`, `1h30m`, `7d` or `0`.
pub fn parse_duration(text: &str) -> Result<Duration, String> {
    let unit_at = text.find(|c: char| !c.is_ascii_digit() && c != '.').unwrap_or(text.len());
    let (number, unit) = text.split_at(unit_at);
    let wrong = || format!("'{text}' is not a duration: write for example 2s, 500ms, 1.5s or 2m");
    let number: f64 = number.parse().map_err(|_| wrong())?;
    let duration = match unit {
        "" if number == 0.0 => Some(Duration::ZERO),
        "" => return Err(format!("'{text}' has no unit: write {text}s or {text}ms")),
        // For humantime, `5M` is five months. Whoever writes it means minutes.
        _ if unit.contains(|c: char| c.is_uppercase() || c.is_whitespace()) => return Err(wrong()),
        // humantime refuses `.5s`, and fractions that do not divide their unit, which scripts compute.
        _ if unit.chars().all(char::is_alphabetic) => {
            let one = humantime::parse_duration(&format!("1{unit}")).map_err(|_| wrong())?;
            Duration::try_from_secs_f64(number * one.as_secs_f64()).ok()
        }
        _ => Some(humantime::parse_duration(text).map_err(|_| wrong())?),
    };
    let duration = duration.filter(|duration| *duration <= DURATION_MAX);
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
        assert!(parse_duration(&format!("{}s", "9".repeat(400))).is_err());
    }
}
