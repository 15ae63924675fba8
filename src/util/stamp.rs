//! The wall clock: as a number, and as the time at the beginning of a log line. That is in UTC, so that
//! the lines of several nodes can be compared.

pub use crate::host::unix_time;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The last millisecond of the year 9999, after which RFC 3339 has no time.
const LATEST: Duration = Duration::from_millis(253_402_300_799_999);

/// [`unix_time`] in milliseconds.
pub fn unix_ms() -> u64 {
    u64::try_from(unix_time().as_millis()).unwrap_or(u64::MAX)
}

/// RFC 3339 with milliseconds, such as `2026-07-01T09:05:00.007Z`. Times before 1970 are shown as 1970.
pub fn utc(time: SystemTime) -> String {
    let since = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    humantime::format_rfc3339_millis(UNIX_EPOCH + since.min(LATEST)).to_string()
}

/// The Unix time of an RFC 3339 time, in milliseconds. It must name its zone: `Z`, `UTC`, or an offset
/// such as `+02:00`, `+0200` or `+02`.
#[cfg(feature = "server")]
pub(crate) fn parse_time(text: &str) -> Option<u64> {
    let (local, offset_minutes) = match text.strip_suffix('Z').or(text.strip_suffix("UTC")) {
        Some(local) => (local, 0),
        None => {
            let (local, offset) = text.split_at(text.rfind(['+', '-'])?);
            let digits = offset[1..].replacen(':', "", 1);
            let (hours, minutes) =
                digits.split_at_checked(2).filter(|it| matches!(it.1.len(), 0 | 2))?;
            let number =
                |text: &str, end| text.parse::<u8>().ok().map(i64::from).filter(|it| *it < end);
            let minutes =
                number(hours, 24)? * 60 + if minutes.is_empty() { 0 } else { number(minutes, 60)? };
            (local, if offset.starts_with('-') { -minutes } else { minutes })
        }
    };
    let local = local.trim_end();
    let time = humantime::parse_rfc3339_weak(&format!("{local}Z")).ok()?;
    let local_ms = u64::try_from(time.duration_since(UNIX_EPOCH).ok()?.as_millis()).ok()?;
    local_ms.checked_add_signed(-offset_minutes * 60_000)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    #[test]
    fn a_time_needs_its_zone() {
        for text in [
            "2023-12-31T23:59:59.007Z",
            "2024-01-01T01:59:59.007+02:00",
            "2023-12-31 18:29:59.007-05:30",
            "2023-12-31 23:59:59.007+00",
            "2024-01-01 01:59:59.007 +0200",
            "2023-12-31 23:59:59.007 UTC",
        ] {
            assert_eq!(parse_time(text), Some(1_704_067_199_007), "{text}");
        }
        for text in [
            "2023-12-31T23:59:59",
            "2023-12-31",
            "2023-12-01",
            "23:59:59Z",
            "2023-12-31T23:59:59+25:00",
            "",
            "ééé",
        ] {
            assert_eq!(parse_time(text), None, "{text}");
        }
    }

    #[test]
    fn a_time_is_shown_as_rfc_3339_has_it() {
        let shown = |ms| utc(UNIX_EPOCH + Duration::from_millis(ms));
        assert_eq!(shown(0), "1970-01-01T00:00:00.000Z");
        assert_eq!(shown(951_782_399_999), "2000-02-28T23:59:59.999Z");
        assert_eq!(shown(951_782_400_000), "2000-02-29T00:00:00.000Z");
        assert_eq!(shown(1_704_067_199_007), "2023-12-31T23:59:59.007Z");
        assert_eq!(shown(4_107_542_400_000), "2100-03-01T00:00:00.000Z");
        assert_eq!(utc(UNIX_EPOCH - Duration::from_secs(1)), shown(0));
        assert_eq!(shown(1 << 50), "9999-12-31T23:59:59.999Z");
    }
}
