//! TLS towards etcd and Redis, for `cltraft import`. It accepts what `etcdctl` accepts, and rustls by
//! itself does not: a server whose certificate is in the CA file, or is marked as that of a CA, as
//! `openssl req -x509` makes them. Names, dates and the purpose are checked all the same, unless the
//! user asks for another [`Verification`].

use super::credentials::{in_words, provider, server_name};
use super::der::{OBJECT_IDENTIFIER, SEQUENCE, next, next_of};
use super::pem_files::{OwnFiles, PemFile};
use super::{TlsCredentials, TlsStream, p521, pem_files};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::{WebPkiServerVerifier, verify_server_name};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{CertificateError, ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use rustls::{ClientConnection, RootCertStore};
use std::io::{Read, Write};
use std::sync::Arc;
use webpki::{EndEntityCert, anchor_from_trusted_cert};

/// The tag of a certificate's extensions, and object identifiers of RFC 5280, 4.2.1.12.
const EXTENSIONS: u8 = 0xa3;
const EXTENDED_KEY_USAGE: &[u8] = &[0x55, 0x1d, 0x25];
const ANY_USAGE: &[u8] = &[0x55, 0x1d, 0x25, 0x00];
const SERVER_AUTH: &[u8] = &[0x2b, 0x06, 0x01, 0x05, 0x05, 0x07, 0x03, 0x01];

/// What is verified of the server's certificate.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Verification {
    #[default]
    ChainAndName,
    Chain,
    /// The connection is encrypted, but anybody may be at its other end.
    None,
}

pub struct StoreTrust {
    pub cas: Vec<CertificateDer<'static>>,
    pub verification: Verification,
}

impl StoreTrust {
    pub fn add_pem(&mut self, file: &PemFile<'_>) -> Result<(), String> {
        self.cas.extend(pem_files::certificates("the CA", file)?);
        Ok(())
    }
}

/// The settings of a client.
pub struct StoreTls(Arc<ClientConfig>);

impl From<&TlsCredentials> for StoreTls {
    fn from(credentials: &TlsCredentials) -> Self {
        StoreTls(credentials.client.clone())
    }
}

impl StoreTls {
    /// `protocols` are those of ALPN.
    pub fn new(
        trust: StoreTrust,
        files: Option<OwnFiles<'_>>,
        protocols: &[&[u8]],
    ) -> Result<Self, String> {
        let verifier = StoreVerifier::new(trust)?;
        let own = match &files {
            Some((chain, key)) => Some((
                pem_files::certificates("the certificate", chain)?,
                pem_files::key(key, &verifier.provider)?,
            )),
            None => None,
        };
        let mut config = verifier.into_config(own).map_err(|error| match &files {
            Some(files) => pem_files::mismatch(files, error),
            None => in_words(error),
        })?;
        config.alpn_protocols = protocols.iter().map(|name| name.to_vec()).collect();
        Ok(StoreTls(Arc::new(config)))
    }

    pub fn connect<S: Read + Write>(&self, socket: S, name: &str) -> Result<TlsStream<S>, String> {
        let session = ClientConnection::new(self.0.clone(), server_name(name)?);
        Ok(TlsStream::new(socket, session.map_err(in_words)?.into()))
    }
}

#[derive(Debug)]
struct StoreVerifier {
    /// `None` with [`Verification::None`].
    usual: Option<Arc<WebPkiServerVerifier>>,
    checks_name: bool,
    cas: Vec<CertificateDer<'static>>,
    provider: Arc<CryptoProvider>,
}

impl StoreVerifier {
    fn new(StoreTrust { cas, verification }: StoreTrust) -> Result<Self, String> {
        let provider = Arc::new(CryptoProvider {
            cipher_suites: ring::ALL_CIPHER_SUITES.to_vec(),
            signature_verification_algorithms: *p521::ALGORITHMS,
            ..provider()
        });
        // A system's bundle may have some certificates that rustls cannot read.
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(cas.iter().cloned());
        let builder = WebPkiServerVerifier::builder_with_provider(roots.into(), provider.clone());
        let usual = (verification != Verification::None).then(|| builder.build()).transpose();
        let usual = usual.map_err(|_| "the CA: it has no usable certificate")?;
        let checks_name = verification == Verification::ChainAndName;
        Ok(StoreVerifier { usual, checks_name, cas, provider })
    }

    /// With TLS 1.2 and 1.3, and perhaps with a certificate chain and its key.
    fn into_config(
        self,
        own: Option<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)>,
    ) -> Result<ClientConfig, Error> {
        let provider = self.provider.clone();
        let config = ClientConfig::builder_with_provider(provider.clone())
            .with_safe_default_protocol_versions()?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(self));
        let Some((chain, key)) = own else { return Ok(config.with_no_client_auth()) };
        let own = CertifiedKey::new(chain, provider.key_provider.load_private_key(key)?);
        // The server judges the certificate. It may be of X.509 version 1, which rustls cannot read.
        if let Err(error @ Error::InconsistentKeys(_)) = own.keys_match() {
            return Err(error);
        }
        Ok(config.with_client_cert_resolver(Arc::new(SingleCertAndKey::from(own))))
    }

    /// Whether a CA of the file has signed it, and may do so for any name.
    fn is_signed_by_ca(&self, certificate: &SignedParts<'_>, issuer: &[u8]) -> bool {
        let algorithms = self.provider.signature_verification_algorithms.all.iter();
        let named = algorithms.filter(|it| *it.signature_alg_id() == *certificate.algorithm);
        let has_signed = |ca: EndEntityCert<'_>| {
            let SignedParts { signed, signature, .. } = certificate;
            ca.subject() == issuer
                && named.clone().any(|it| ca.verify_signature(*it, signed, signature).is_ok())
        };
        (self.cas.iter())
            .filter(|ca| anchor_from_trusted_cert(ca).is_ok_and(|it| it.name_constraints.is_none()))
            .any(|ca| EndEntityCert::try_from(ca).is_ok_and(has_signed))
    }
}

impl ServerCertVerifier for StoreVerifier {
    fn verify_server_cert(
        &self,
        own: &CertificateDer<'_>,
        between: &[CertificateDer<'_>],
        name: &ServerName<'_>,
        ocsp_response: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(usual) = &self.usual else { return Ok(ServerCertVerified::assertion()) };
        let error = match usual.verify_server_cert(own, between, name, ocsp_response, now) {
            // rustls checks the name last, which a test confirms.
            Err(Error::InvalidCertificate(
                CertificateError::NotValidForName | CertificateError::NotValidForNameContext { .. },
            )) if !self.checks_name => return Ok(ServerCertVerified::assertion()),
            Err(Error::InvalidCertificate(error)) => error,
            verified => return verified,
        };
        // webpki finds these only after it has checked the dates, which a test confirms.
        let is_marked_as_ca = matches!(&error, CertificateError::Other(other)
            if matches!(other.0.downcast_ref(), Some(webpki::Error::CaUsedAsEndEntity)));
        if !is_marked_as_ca && error != CertificateError::UnknownIssuer {
            return Err(error.into());
        }
        let parts = SignedParts::read(own).ok_or(CertificateError::BadEncoding)?;
        let is_signed = |it: EndEntityCert<'_>| self.is_signed_by_ca(&parts, it.issuer());
        let is_trusted = self.cas.iter().any(|ca| **ca == **own)
            || (is_marked_as_ca && EndEntityCert::try_from(own).is_ok_and(is_signed));
        if !is_trusted {
            return Err(CertificateError::UnknownIssuer.into());
        }
        if !parts.is_for_servers() {
            return Err(CertificateError::InvalidPurpose.into());
        }
        if self.checks_name {
            verify_server_name(&ParsedCertificate::try_from(own)?, name)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        // The signature of an unverified key proves nothing, and rustls may be unable to read that key.
        let Some(usual) = &self.usual else { return Ok(HandshakeSignatureValid::assertion()) };
        usual.verify_tls12_signature(message, certificate, signature)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signature: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Some(usual) = &self.usual else { return Ok(HandshakeSignatureValid::assertion()) };
        usual.verify_tls13_signature(message, certificate, signature)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.provider.signature_verification_algorithms.supported_schemes()
    }
}

/// The three parts of a certificate (RFC 5280, 4.1.1).
struct SignedParts<'a> {
    /// With its tag and length.
    signed: &'a [u8],
    algorithm: &'a [u8],
    signature: &'a [u8],
}

/// The tag and content of each element of DER.
fn elements(bytes: &[u8]) -> impl Iterator<Item = (u8, &[u8])> {
    std::iter::successors(next(bytes), |(.., rest)| next(rest))
        .map(|(tag, content, _)| (tag, content))
}

impl<'a> SignedParts<'a> {
    fn read(certificate: &'a [u8]) -> Option<Self> {
        let (parts, _) = next_of(certificate, SEQUENCE)?;
        let (_, rest) = next_of(parts, SEQUENCE)?;
        let signed = &parts[..parts.len() - rest.len()];
        let (algorithm, rest) = next_of(rest, SEQUENCE)?;
        // A bit string begins with the number of its unused bits.
        let signature = next(rest)?.1.strip_prefix(&[0])?;
        Some(SignedParts { signed, algorithm, signature })
    }

    /// A certificate that names no purpose is for all.
    fn is_for_servers(&self) -> bool {
        let content = |bytes| next(bytes).map_or(&[][..], |(_, content, _)| content);
        let extensions = elements(content(self.signed)).find(|(tag, _)| *tag == EXTENSIONS);
        let usage = elements(content(extensions.unwrap_or_default().1))
            .filter_map(|(_, extension)| next_of(extension, OBJECT_IDENTIFIER))
            .find(|(kind, _)| *kind == EXTENDED_KEY_USAGE);
        usage.is_none_or(|(_, rest)| {
            let purposes = content(elements(rest).last().unwrap_or_default().1);
            elements(purposes).any(|(_, purpose)| [SERVER_AUTH, ANY_USAGE].contains(&purpose))
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use rcgen::ExtendedKeyUsagePurpose::{ClientAuth, ServerAuth};
    use rcgen::{BasicConstraints, Certificate, CertificateParams, IsCa, Issuer, KeyPair};

    fn marked_as_ca(change: impl FnOnce(&mut CertificateParams)) -> CertificateParams {
        let mut params = CertificateParams::new(["etcd".to_owned()]).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        change(&mut params);
        params
    }

    /// Why it is refused, or nothing.
    fn refusal(own: &Certificate, ca: &Certificate, name: &str) -> String {
        refusal_with(Verification::ChainAndName, own, ca, name)
    }

    fn refusal_with(
        verification: Verification,
        own: &Certificate,
        ca: &Certificate,
        name: &str,
    ) -> String {
        let trust = StoreTrust { cas: vec![ca.der().clone()], verification };
        let verifier = StoreVerifier::new(trust).unwrap();
        let name = ServerName::try_from(name).unwrap();
        let verified = verifier.verify_server_cert(own.der(), &[], &name, &[], UnixTime::now());
        verified.err().map(in_words).unwrap_or_default()
    }

    #[test]
    fn a_certificate_that_is_its_own_ca_needs_the_name_the_dates_and_the_purpose() {
        let check = |change: fn(&mut CertificateParams), name| {
            let own = marked_as_ca(change).self_signed(&KeyPair::generate().unwrap()).unwrap();
            refusal(&own, &own, name)
        };
        assert_eq!(check(|_| {}, "etcd"), "");
        assert_eq!(check(|it| it.extended_key_usages = vec![ClientAuth, ServerAuth], "etcd"), "");
        assert!(check(|_| {}, "other").contains("not for other"));
        assert!(check(|it| it.extended_key_usages = vec![ClientAuth], "etcd").contains("purpose"));
        let ended = check(|it| it.not_after = rcgen::date_time_ymd(2001, 1, 1), "etcd");
        assert!(ended.contains("expired"), "{ended}");
        let early = check(|it| it.not_before = rcgen::date_time_ymd(3001, 1, 1), "etcd");
        assert!(early.contains("not valid yet"), "{early}");
    }

    #[test]
    fn a_certificate_must_be_in_the_file_or_be_signed_by_one_that_is() {
        let [key, ca_key, other_key] = [(); 3].map(|()| KeyPair::generate().unwrap());
        let mut of_ca = marked_as_ca(|_| {});
        of_ca.distinguished_name.push(rcgen::DnType::CommonName, "the CA");
        let [ca, other] = [&ca_key, &other_key].map(|key| of_ca.self_signed(key).unwrap());
        let issuer = Issuer::new(of_ca, ca_key);
        let signed = |params: CertificateParams| params.signed_by(&key, &issuer).unwrap();
        for own in [signed(marked_as_ca(|_| {})), signed(marked_as_ca(|it| it.is_ca = IsCa::NoCa))]
        {
            assert_eq!([&ca, &own].map(|trusted| refusal(&own, trusted, "etcd")), ["", ""]);
            assert!(refusal(&own, &other, "etcd").contains("another CA"));
            assert_eq!(refusal_with(Verification::Chain, &own, &ca, "other"), "");
            assert!(
                refusal_with(Verification::Chain, &own, &other, "other").contains("another CA")
            );
        }
        assert!(refusal(&other, &ca, "etcd").contains("another CA"));
        let ended = signed(marked_as_ca(|it| {
            (it.is_ca, it.not_after) = (IsCa::NoCa, rcgen::date_time_ymd(2001, 1, 1));
        }));
        assert!(refusal(&ended, &ended, "etcd").contains("expired"));
    }
}
