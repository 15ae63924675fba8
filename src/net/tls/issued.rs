//! What the renewal of a certificate has to know about it.

use super::der::{CertificateFields, SEQUENCE, elements, extension, next_of};
use super::names::common_name;
use super::pem_files::{PemFile, certificates};
use std::net::IpAddr;

/// id-ce-subjectAltName, and the tags of two kinds of names (RFC 5280, 4.2.1.6).
const ALTERNATIVE_NAMES: &[u8] = &[0x55, 0x1d, 0x11];
const DNS_NAME: u8 = 0x82;
const IP_ADDRESS: u8 = 0x87;

pub struct IssuedCertificate {
    /// The common names of the CA and of the subject.
    pub issuer: String,
    pub name: String,
    /// DNS names and IP addresses.
    pub hosts: Vec<String>,
}

impl IssuedCertificate {
    /// Reads the first certificate of a PEM file.
    pub fn read(file: &[u8]) -> Option<Self> {
        let chain = certificates("", &PemFile::new(file, None)).ok()?;
        let fields = CertificateFields::read(chain.first()?)?;
        let names = extension(fields.extensions, ALTERNATIVE_NAMES)
            .and_then(|rest| next_of(elements(rest).last()?.1, SEQUENCE));
        let hosts = elements(names.unwrap_or_default().0).filter_map(|(tag, name)| host(tag, name));
        Some(IssuedCertificate {
            issuer: common_name(fields.issuer)?,
            name: common_name(fields.subject)?,
            hosts: hosts.collect(),
        })
    }
}

fn host(tag: u8, name: &[u8]) -> Option<String> {
    match (tag, name) {
        (DNS_NAME, _) => String::from_utf8(name.to_vec()).ok(),
        (IP_ADDRESS, &[a, b, c, d]) => Some(IpAddr::from([a, b, c, d]).to_string()),
        (IP_ADDRESS, _) => Some(IpAddr::from(<[u8; 16]>::try_from(name).ok()?).to_string()),
        _ => None,
    }
}
