//! Whom a certificate names.

use super::der::{OBJECT_IDENTIFIER, SEQUENCE, SET, next, next_of};
use rustls::pki_types::{CertificateDer, ServerName};
use webpki::EndEntityCert;

/// The type of a common name (RFC 5280, appendix A: id-at-commonName).
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];

/// The first URI among its alternative names, such as a SPIFFE id, else its common name.
pub(super) fn user_of(certificate: &CertificateDer<'_>) -> Option<String> {
    let certificate = EndEntityCert::try_from(certificate).ok()?;
    let uri = certificate.valid_uri_names().next().map(str::to_owned);
    uri.or_else(|| common_name(certificate.subject()))
}

pub(super) fn is_for(certificate: &CertificateDer<'_>, host: &str) -> bool {
    let both = EndEntityCert::try_from(certificate).ok().zip(ServerName::try_from(host).ok());
    both.is_some_and(|(certificate, host)| {
        certificate.verify_is_valid_for_subject_name(&host).is_ok()
    })
}

/// The subject is a list of sets, and each set one of pairs of type and value (RFC 5280, 4.1.2.4).
pub(super) fn common_name(mut subject: &[u8]) -> Option<String> {
    while !subject.is_empty() {
        let (mut pairs, rest) = next_of(subject, SET)?;
        subject = rest;
        while !pairs.is_empty() {
            let (pair, others) = next_of(pairs, SEQUENCE)?;
            pairs = others;
            let (kind, value) = next_of(pair, OBJECT_IDENTIFIER)?;
            if kind == COMMON_NAME {
                let (_, name, _) = next(value)?;
                return String::from_utf8(name.to_vec()).ok();
            }
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::{CertificateParams, DistinguishedName, DnType, KeyPair, SanType};

    fn user(common_name: Option<&str>, uri: Option<&str>) -> Option<String> {
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        params.distinguished_name.push(DnType::OrganizationName, "An organization");
        if let Some(name) = common_name {
            params.distinguished_name.push(DnType::CommonName, name);
        }
        params.subject_alt_names =
            uri.map(|uri| SanType::URI(uri.try_into().expect("it is ASCII"))).into_iter().collect();
        let key = KeyPair::generate().expect("a key");
        user_of(params.self_signed(&key).expect("a certificate").der())
    }

    #[test]
    fn a_certificate_names_its_user_by_uri_or_common_name() {
        let (long, spiffe) = ("n".repeat(300), "spiffe://example.org/billing");
        assert_eq!(user(Some("alice"), None).as_deref(), Some("alice"));
        assert_eq!(user(Some(&long), None), Some(long));
        assert_eq!(user(Some("alice"), Some(spiffe)).as_deref(), Some(spiffe));
        assert_eq!(user(None, None), None);
    }

    #[test]
    fn no_bytes_are_a_name_by_accident() {
        for bytes in [&[][..], &[SET], &[SET, 0x82, 0xff], &[SET, 2, SEQUENCE, 0], &[SET, 0x84, 1]]
        {
            assert_eq!(common_name(bytes), None, "{bytes:?}");
        }
    }
}
