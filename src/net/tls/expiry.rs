//! When a certificate stops being valid: at the first end of any certificate between it and its root.

use super::credentials::provider;
use super::der::CertificateFields;
use rustls::pki_types::{CertificateDer, UnixTime};
use std::time::Duration;
use webpki::{EndEntityCert, KeyUsage, anchor_from_trusted_cert};

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ChainEnd {
    /// Since the Unix epoch.
    pub at: Duration,
    /// The common name of the CA that ends first. `None`: the certificate itself does.
    pub ca: Option<String>,
}

/// `chain` begins with the certificate, and `cas` are those of the CA file. CAs that it does not
/// depend on do not count. Of several ways to a root, the one that lasts longest does.
pub(super) fn end_of_chain(
    chain: &[CertificateDer<'_>],
    cas: &[CertificateDer<'_>],
) -> Option<ChainEnd> {
    let (own, between) = chain.split_first()?;
    let own_end = CertificateFields::read(own)?.not_after;
    let through = cas.iter().filter_map(|ca| first_to_end(own, between, ca, cas));
    Some(match through.max_by_key(|ca| ca.at) {
        Some(ca) if ca.at < own_end => ca,
        _ => ChainEnd { at: own_end, ca: None },
    })
}

/// The CA that ends first on the way through `anchor`. `None`: there is no such way.
fn first_to_end(
    own: &CertificateDer<'_>,
    between: &[CertificateDer<'_>],
    anchor: &CertificateDer<'_>,
    cas: &[CertificateDer<'_>],
) -> Option<ChainEnd> {
    let own = EndEntityCert::try_from(own).ok()?;
    let anchors = [anchor_from_trusted_cert(anchor).ok()?];
    let algorithms = provider().signature_verification_algorithms.all;
    let verify = |usage: KeyUsage| {
        own.verify_for_usage(algorithms, &anchors, between, UnixTime::now(), usage, None, None).ok()
    };
    let path = verify(KeyUsage::server_auth()).or_else(|| verify(KeyUsage::client_auth()))?;
    let path: Vec<_> = path.intermediate_certificates().map(|it| it.der()).collect();
    let mut used: Vec<_> = path.iter().filter_map(|it| CertificateFields::read(it)).collect();
    // Nodes trust whatever is in the CA file. OpenSSL goes on up to a root, and checks all dates.
    let mut next = CertificateFields::read(anchor);
    while let Some(ca) = next.take() {
        let issuer = ca.issuer;
        used.push(ca);
        if used.iter().all(|it| it.subject != issuer) {
            let all = cas.iter().filter_map(|it| CertificateFields::read(it));
            next = all.filter(|it| it.subject == issuer).max_by_key(|it| it.not_after);
        }
    }
    let first = used.into_iter().min_by_key(|ca| ca.not_after)?;
    let name = super::names::common_name(first.subject).unwrap_or_default();
    Some(ChainEnd { at: first.not_after, ca: Some(name) })
}
