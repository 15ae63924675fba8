//! The wall clock: as a number, and as the time at the beginning of a log line. That is in UTC, so that
//! the lines of several nodes can be compared.

pub use crate::unix_time;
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

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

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
