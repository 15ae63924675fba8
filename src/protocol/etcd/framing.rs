//! gRPC's frame around each message of a body
//! (<https://github.com/grpc/grpc/blob/master/doc/PROTOCOL-HTTP2.md>): a flag, four bytes of length, the
//! message.

use super::status::{Code, RpcStatus};
use std::time::Duration;

const PREFIX_BYTES: usize = 5;

/// The first message of a body, and how many bytes it takes with its frame. `None`: more bytes have to
/// come.
///
/// # Errors
///
/// The message is compressed, or longer than `bytes_max`. What follows cannot be read.
pub fn next_message(body: &[u8], bytes_max: usize) -> Result<Option<(&[u8], usize)>, RpcStatus> {
    let Some((&[flag, ref length @ ..], rest)) = body.split_first_chunk::<PREFIX_BYTES>() else {
        return Ok(None);
    };
    if flag != 0 {
        // The specification asks for this code.
        return Err(RpcStatus { code: Code::Unimplemented, message: "compressed messages".into() });
    }
    let length = u32::from_be_bytes(*length) as usize;
    if length > bytes_max {
        return Err(RpcStatus::TOO_LARGE);
    }
    Ok(rest.get(..length).map(|message| (message, PREFIX_BYTES + length)))
}

/// How many bytes the first message of a body takes with its frame, once its prefix is here.
pub fn framed_bytes(body: &[u8]) -> Option<usize> {
    let [_, length @ ..] = *body.first_chunk::<PREFIX_BYTES>()?;
    Some(PREFIX_BYTES + u32::from_be_bytes(length) as usize)
}

/// What stands before a message.
pub fn message_prefix(message: &[u8]) -> [u8; PREFIX_BYTES] {
    let length = u32::try_from(message.len()).expect("a message is shorter than 4 GiB");
    let [a, b, c, d] = length.to_be_bytes();
    [0, a, b, c, d]
}

/// What `grpc-timeout` says: up to eight digits and a unit. `None`: something else.
pub fn timeout(header: &str) -> Option<Duration> {
    let (digits, unit) = header.split_at_checked(header.len().checked_sub(1)?)?;
    if digits.len() > 8 || !digits.bytes().all(|digit| digit.is_ascii_digit()) {
        return None;
    }
    let number = digits.parse().ok()?;
    Some(match unit {
        "H" => Duration::from_secs(number * 3600),
        "M" => Duration::from_secs(number * 60),
        "S" => Duration::from_secs(number),
        "m" => Duration::from_millis(number),
        "u" => Duration::from_micros(number),
        "n" => Duration::from_nanos(number),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn messages_come_out_as_they_went_in() {
        let body = [&message_prefix(b"first")[..], b"first", &message_prefix(b"")].concat();
        assert_eq!(body, b"\0\0\0\0\x05first\0\0\0\0\0");
        assert_eq!(next_message(&body, 5), Ok(Some((&b"first"[..], 10))));
        assert_eq!(next_message(&body[10..], 5), Ok(Some((&b""[..], 5))));
        (0..10).for_each(|end| assert_eq!(next_message(&body[..end], 5), Ok(None)));
        assert_eq!(next_message(&body, 4), Err(RpcStatus::TOO_LARGE));
        assert_eq!(next_message(b"\x01\0\0\0\0", 4).unwrap_err().code, Code::Unimplemented);
    }

    #[test]
    fn timeouts() {
        for (text, nanos) in [
            ("1H", Some(3_600_000_000_000)),
            ("2M", Some(120_000_000_000)),
            ("5S", Some(5_000_000_000)),
            ("100m", Some(100_000_000)),
            ("99999999u", Some(99_999_999_000)),
            ("7n", Some(7)),
        ] {
            assert_eq!(timeout(text).map(|it| it.as_nanos()), nanos, "{text}");
        }
        for text in ["", "S", "5", "5s", "123456789S", "-1S", "+1S", "1.5S", "5é"] {
            assert_eq!(timeout(text), None, "{text}");
        }
    }
}
