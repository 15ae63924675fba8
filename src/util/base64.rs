//! Base64 (RFC 4648, section 4), for JSON and for passwords in HTTP.

use base64::Engine;
use base64::alphabet::STANDARD;
use base64::engine::general_purpose::{GeneralPurpose, NO_PAD, PAD};

// Go's decoder, which etcd uses, also ignores the unused bits of the last digit.
const PADDED: GeneralPurpose =
    GeneralPurpose::new(&STANDARD, PAD.with_decode_allow_trailing_bits(true));
const UNPADDED: GeneralPurpose =
    GeneralPurpose::new(&STANDARD, NO_PAD.with_decode_allow_trailing_bits(true));

pub fn encode(bytes: &[u8]) -> String {
    PADDED.encode(bytes)
}

/// Also takes the alphabet for URLs (section 5), and digits without padding, because some clients of
/// etcd send these. `None`: something else.
pub fn decode(text: &[u8]) -> Option<Vec<u8>> {
    let engine = if text.ends_with(b"=") { &PADDED } else { &UNPADDED };
    let standard = |digit: &u8| match digit {
        b'-' => b'+',
        b'_' => b'/',
        digit => *digit,
    };
    let translated = || engine.decode(text.iter().map(standard).collect::<Vec<u8>>()).ok();
    engine.decode(text).ok().or_else(translated)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn base64_as_in_the_rfc() {
        for (bytes, text) in [
            (&b""[..], ""),
            (b"f", "Zg=="),
            (b"fo", "Zm8="),
            (b"foo", "Zm9v"),
            (b"foob", "Zm9vYg=="),
            (b"fooba", "Zm9vYmE="),
            (b"foobar", "Zm9vYmFy"),
            (b"\xff\xfe\xfd", "//79"),
        ] {
            assert_eq!(encode(bytes), text);
            assert_eq!(decode(text.as_bytes()).as_deref(), Some(bytes));
            assert_eq!(decode(text.trim_end_matches('=').as_bytes()).as_deref(), Some(bytes));
        }
        assert_eq!(decode(b"__79").as_deref(), Some(&b"\xff\xfe\xfd"[..]));
    }

    #[test]
    fn a_text_that_lost_a_part_is_refused() {
        for text in ["Z", "Zm9vY", "Zg=", "Zg===", "=", "Zm9v=", "Zm 9v", "Zg==Zg==", "Zm9v\n"] {
            assert_eq!(decode(text.as_bytes()), None, "{text}");
        }
    }
}
