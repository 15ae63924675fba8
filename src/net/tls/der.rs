//! The fields of a certificate that webpki does not show (RFC 5280, 4.1), and the reading of DER.

use std::time::Duration;

// Tags of DER (X.690, 8.1.2).
pub(super) const SEQUENCE: u8 = 0x30;
pub(super) const SET: u8 = 0x31;
pub(super) const OBJECT_IDENTIFIER: u8 = 0x06;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;

/// id-ce-extKeyUsage.
const EXTENDED_KEY_USAGE: &[u8] = &[0x55, 0x1d, 0x25];

pub(super) struct CertificateFields<'a> {
    pub issuer: &'a [u8],
    pub subject: &'a [u8],
    /// Since the Unix epoch.
    pub not_after: Duration,
    pub has_extended_key_usage: bool,
    #[cfg_attr(not(feature = "server"), allow(dead_code))]
    pub extensions: &'a [u8],
}

impl<'a> CertificateFields<'a> {
    pub fn read(certificate: &'a [u8]) -> Option<Self> {
        let (signed, _) = next_of(next_of(certificate, SEQUENCE)?.0, SEQUENCE)?;
        let mut fields = elements(signed).skip_while(|(tag, _)| *tag == VERSION);
        // After the serial number and the algorithm of the signature.
        let (_, issuer) = fields.nth(2)?;
        let (_, validity) = fields.next()?;
        let (_, subject) = fields.next()?;
        let extensions = fields.find(|(tag, _)| *tag == EXTENSIONS);
        let extensions = extensions.and_then(|(_, list)| next_of(list, SEQUENCE));
        let (extensions, _) = extensions.unwrap_or_default();
        let has_extended_key_usage = extension(extensions, EXTENDED_KEY_USAGE).is_some();
        let (tag, not_after) = elements(validity).nth(1)?;
        let not_after = unix_time(tag, not_after)?;
        Some(CertificateFields { issuer, subject, not_after, has_extended_key_usage, extensions })
    }
}

/// What follows the identifier of this extension: perhaps a mark that it is critical, and its value.
pub(super) fn extension<'a>(extensions: &'a [u8], wanted: &[u8]) -> Option<&'a [u8]> {
    elements(extensions)
        .filter_map(|(_, extension)| next_of(extension, OBJECT_IDENTIFIER))
        .find_map(|(kind, rest)| (kind == wanted).then_some(rest))
}

/// `YYMMDDHHMMSSZ`, or the same with four digits for the year (RFC 5280, 4.1.2.5).
fn unix_time(tag: u8, text: &[u8]) -> Option<Duration> {
    let digits = text.strip_suffix(b"Z").filter(|it| it.iter().all(u8::is_ascii_digit))?;
    let pair = |[tens, ones]: &[u8; 2]| i64::from((tens - b'0') * 10 + (ones - b'0'));
    let pairs: Vec<i64> = digits.as_chunks().0.iter().map(pair).collect();
    let (year, rest) = match (tag, &*pairs) {
        (UTC_TIME, [year @ ..50, rest @ ..]) => (2000 + year, rest),
        (UTC_TIME, [year, rest @ ..]) => (1900 + year, rest),
        (GENERALIZED_TIME, [century, year, rest @ ..]) => (century * 100 + year, rest),
        _ => return None,
    };
    let &[month, day, hour, minute, second] = rest else { return None };
    // Years begin in March here, so that a leap day is the last day of its year.
    let (year, month) = if month > 2 { (year, month - 3) } else { (year - 1, month + 9) };
    let days = year * 365 + year / 4 - year / 100 + year / 400 + (153 * month + 2) / 5 + day;
    const UNIX_EPOCH_DAYS: i64 = 719_469;
    let seconds = (((days - UNIX_EPOCH_DAYS) * 24 + hour) * 60 + minute) * 60 + second;
    Some(Duration::from_secs(u64::try_from(seconds).unwrap_or(0)))
}

/// The tag and content of each element, up to the first that is malformed.
pub(super) fn elements(mut bytes: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    std::iter::from_fn(move || {
        let (tag, content, rest) = next(bytes)?;
        bytes = rest;
        Some((tag, content))
    })
}

/// The content of the next element, which must have this tag, and what follows it.
pub(super) fn next_of(bytes: &[u8], tag: u8) -> Option<(&[u8], &[u8])> {
    next(bytes).filter(|(found, ..)| *found == tag).map(|(_, content, rest)| (content, rest))
}

/// The tag and content of the next element, and what follows it. No element here is longer than 64 KiB.
pub(super) fn next(bytes: &[u8]) -> Option<(u8, &[u8], &[u8])> {
    let (length, rest) = match *bytes {
        [_, length @ ..=0x7f, ref rest @ ..] => (usize::from(length), rest),
        [_, 0x81, length, ref rest @ ..] => (usize::from(length), rest),
        [_, 0x82, high, low, ref rest @ ..] => (usize::from(high) << 8 | usize::from(low), rest),
        _ => return None,
    };
    let (content, rest) = rest.split_at_checked(length)?;
    Some((bytes[0], content, rest))
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, KeyPair, date_time_ymd};

    #[test]
    fn the_end_and_the_usage_are_those_that_the_certificate_was_made_with() {
        let key = KeyPair::generate().unwrap();
        let dates = [(1970, 1, 1), (1999, 12, 31), (2028, 2, 29), (2050, 1, 1), (2100, 3, 1)];
        for (number, (year, month, day)) in dates.into_iter().enumerate() {
            let mut params = CertificateParams::new(["a".to_owned()]).unwrap();
            params.not_after = date_time_ymd(year, month, day) + Duration::from_secs(86_399);
            params.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth; number % 2];
            let certificate = params.self_signed(&key).unwrap();
            let fields = CertificateFields::read(certificate.der()).unwrap();
            assert_eq!(fields.not_after.as_secs() as i64, params.not_after.unix_timestamp());
            assert_eq!(fields.has_extended_key_usage, number % 2 == 1);
            assert_eq!(fields.issuer, fields.subject);
            for cut in 0..certificate.der().len() {
                assert!(CertificateFields::read(&certificate.der()[..cut]).is_none());
            }
        }
    }
}
