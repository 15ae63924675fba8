//! Certificate, key and CA of this program, checked against each other.
//!
//! Nodes and clients have certificates of the same CA. What tells them apart is the purpose in the
//! certificate (extended key usage): a node's is good for servers. A certificate without that extension
//! is good for everything here, and `server/peers/certificates.rs` limits where it counts as a node's.

use super::der::CertificateFields;
use super::expiry::{ChainEnd, end_of_chain};
use super::pem_files::{self, OwnFiles, PemFile, certificates};
use rustls::client::danger::ServerCertVerifier;
use rustls::client::{Resumption, WebPkiServerVerifier};
use rustls::crypto::ring::cipher_suite::{TLS13_AES_128_GCM_SHA256, TLS13_AES_256_GCM_SHA384};
use rustls::crypto::ring::kx_group::{SECP256R1, X25519};
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, ServerName, UnixTime};
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{NoServerSessionStorage, WebPkiClientVerifier};
use rustls::version::{TLS12, TLS13};
use rustls::{CertificateError, ClientConfig, RootCertStore, ServerConfig};
use std::sync::Arc;
use std::time::Duration;

/// What the files hold, as PEM.
#[derive(Debug, Clone, Copy)]
pub struct Pem<'a> {
    /// Certificates of CAs.
    pub ca: &'a [u8],
    /// The own certificate, with those between it and the CA, and its key. A client may have none.
    pub own: Option<(&'a [u8], &'a [u8])>,
}

#[derive(Debug)]
pub struct TlsCredentials {
    pub(super) client: Arc<ClientConfig>,
    /// `None`: without a certificate, this program accepts no connections.
    pub(super) server: Option<Arc<ServerConfig>>,
    nodes: Arc<WebPkiServerVerifier>,
    clients: Arc<dyn ClientCertVerifier>,
    pub(super) own: Vec<CertificateDer<'static>>,
    cas: Vec<CertificateDer<'static>>,
}

impl TlsCredentials {
    /// # Errors
    ///
    /// Says which of the files is wrong, or that they do not fit each other.
    pub fn new(pem: &Pem<'_>) -> Result<Self, String> {
        let file = |bytes| PemFile::new(bytes, None);
        Self::of_files(
            &file(pem.ca),
            pem.own.map(|(certificate, key)| (file(certificate), file(key))),
        )
    }

    /// Like `new`, but errors have the paths.
    #[cold]
    #[doc(hidden)]
    pub fn of_files(ca: &PemFile<'_>, own: Option<OwnFiles<'_>>) -> Result<Self, String> {
        let provider = Arc::new(provider());
        let cas = certificates("the CA", ca)?;
        let roots = Arc::new(roots(&cas)?);
        let nodes = WebPkiServerVerifier::builder_with_provider(roots.clone(), provider.clone())
            .build()
            .map_err(|error| format!("the CA: {error}"))?;
        let clients = WebPkiClientVerifier::builder_with_provider(roots.clone(), provider.clone())
            .allow_unauthenticated()
            .build()
            .map_err(|error| format!("the CA: {error}"))?;
        let client = ClientConfig::builder_with_provider(provider.clone())
            .with_protocol_versions(&[&TLS13])
            .map_err(in_words)?
            .with_root_certificates(roots);
        let Some(files @ (certificate, key)) = &own else {
            let mut client = client.with_no_client_auth();
            client.resumption = Resumption::disabled();
            let client = Arc::new(client);
            return Ok(TlsCredentials { client, server: None, nodes, clients, own: vec![], cas });
        };
        let own = certificates("the certificate", certificate)?;
        let key = pem_files::key(key, &provider)?;
        let unfit = |error| pem_files::mismatch(files, error);
        let mut client =
            client.with_client_auth_cert(own.clone(), key.clone_key()).map_err(unfit)?;
        client.resumption = Resumption::disabled();
        let server = server(clients.clone(), provider, own.clone(), key).map_err(unfit)?;
        let (client, server) = (Arc::new(client), Some(Arc::new(server)));
        Ok(TlsCredentials { client, server, nodes, clients, own, cas })
    }

    /// Whether the own certificate is that of the node with this name, and valid now.
    pub fn judge_own(&self, name: &str) -> Result<(), String> {
        self.judge_node(&self.own, name)
    }

    /// Whether this chain of certificates is that of the node with this name. It must be valid for a
    /// server, also if the node has dialled.
    pub(super) fn judge_node(
        &self,
        chain: &[CertificateDer<'_>],
        name: &str,
    ) -> Result<(), String> {
        let wanted = server_name(name)?;
        let (own, others) = chain.split_first().ok_or("it has no certificate")?;
        let judged = self.nodes.verify_server_cert(own, others, &wanted, &[], UnixTime::now());
        judged.map(|_| ()).map_err(in_words)
    }

    /// Whether others accept the own certificate when this program dials them.
    #[doc(hidden)]
    pub fn check_own_as_client(&self) -> Result<(), String> {
        let (own, others) = self.own.split_first().ok_or("it has no certificate")?;
        self.clients.verify_client_cert(own, others, UnixTime::now()).map(|_| ()).map_err(in_words)
    }

    #[doc(hidden)]
    pub fn has_extended_key_usage(&self) -> bool {
        has_extended_key_usage(&self.own)
    }

    /// When the own certificate ends, or a CA that it depends on, since the Unix epoch.
    pub fn expires_at(&self) -> Option<Duration> {
        self.end_of_chain().map(|end| end.at)
    }

    #[doc(hidden)]
    pub fn end_of_chain(&self) -> Option<ChainEnd> {
        end_of_chain(&self.own, &self.cas)
    }
}

pub(super) fn has_extended_key_usage(chain: &[CertificateDer<'_>]) -> bool {
    let fields = chain.first().and_then(|own| CertificateFields::read(own));
    fields.is_some_and(|fields| fields.has_extended_key_usage)
}

/// AES is in every TLS 1.3, and in the hardware of servers. The curve P-384 is left out: rustls would
/// always take it, and then each handshake would cost six times as much.
#[expect(deprecated, reason = "its successor does not use ring")]
pub(super) fn provider() -> CryptoProvider {
    CryptoProvider {
        cipher_suites: vec![TLS13_AES_256_GCM_SHA384, TLS13_AES_128_GCM_SHA256],
        kx_groups: vec![X25519, SECP256R1],
        ..ring::default_provider()
    }
}

fn server(
    clients: Arc<dyn ClientCertVerifier>,
    provider: Arc<CryptoProvider>,
    own: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<ServerConfig, rustls::Error> {
    // Some proxies and older runtimes speak nothing newer. These suites all have ECDHE and an AEAD.
    let mut provider = Arc::unwrap_or_clone(provider);
    let of_tls_12 = ring::ALL_CIPHER_SUITES.iter().filter(|suite| suite.version() == &TLS12);
    provider.cipher_suites.extend(of_tls_12);
    server_config(clients, provider.into(), own, key)
}

/// It speaks the versions for which the provider has a cipher suite.
pub(super) fn server_config(
    clients: Arc<dyn ClientCertVerifier>,
    provider: Arc<CryptoProvider>,
    own: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<ServerConfig, rustls::Error> {
    let mut server = ServerConfig::builder_with_provider(provider)
        .with_protocol_versions(&[&TLS13, &TLS12])?
        .with_client_cert_verifier(clients)
        .with_single_cert(own, key)?;
    // Clients of gRPC insist on the second one. Browsers take the first.
    server.alpn_protocols = vec![b"http/1.1".to_vec(), b"h2".to_vec()];
    // A handshake costs less than keeping sessions for clients that may never come back.
    server.session_storage = Arc::new(NoServerSessionStorage {});
    server.send_tls13_tickets = 0;
    Ok(server)
}

pub(super) fn roots(cas: &[CertificateDer<'static>]) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    for certificate in cas {
        roots.add(certificate.clone()).map_err(|error| format!("the CA: {}", in_words(error)))?;
    }
    Ok(roots)
}

/// The name that the other side's certificate must have: a node's name, a host name or an address.
pub(super) fn server_name(name: &str) -> Result<ServerName<'static>, String> {
    ServerName::try_from(name.to_owned())
        .map_err(|_| format!("no certificate can be for the name {name:?}"))
}

/// Explains the usual errors by what is wrong with the certificate files.
pub(super) fn in_words(error: rustls::Error) -> String {
    use CertificateError::{
        BadSignature, Expired, ExpiredContext, InvalidPurpose, InvalidPurposeContext,
        NotValidForName, NotValidForNameContext, NotValidYet, NotValidYetContext, UnknownIssuer,
    };
    let rustls::Error::InvalidCertificate(wrong) = &error else { return error.to_string() };
    match wrong {
        Expired | ExpiredContext { .. } => {
            "the certificate has expired, or an intermediate CA has".to_owned()
        }
        NotValidYet | NotValidYetContext { .. } => {
            "the certificate is not valid yet: compare the clocks".to_owned()
        }
        // CAs may have the same name.
        UnknownIssuer | BadSignature => "the certificate comes from another CA".to_owned(),
        InvalidPurpose | InvalidPurposeContext { .. } => {
            "the certificate is not made for this purpose (extended key usage)".to_owned()
        }
        NotValidForNameContext { expected, presented } if presented.is_empty() => format!(
            "the certificate is not for {}: it has no subject alternative names, and a common name does \
             not count",
            expected.to_str()
        ),
        NotValidForNameContext { expected, presented } => format!(
            "the certificate is not for {}, but for {}",
            expected.to_str(),
            presented.join(", ")
        ),
        NotValidForName => "the certificate is for another name".to_owned(),
        CertificateError::UnsupportedSignatureAlgorithmContext { .. }
        | CertificateError::UnsupportedSignatureAlgorithmForPublicKeyContext { .. } => {
            "a certificate is signed in a way that is not supported, such as with SHA-1 or by a CA with \
             a P-521 key"
                .to_owned()
        }
        CertificateError::Other(other) => match other.0.downcast_ref() {
            Some(webpki::Error::CaUsedAsEndEntity) => {
                "the certificate is that of a CA (basic constraints): a node or client needs its own"
                    .to_owned()
            }
            Some(webpki::Error::UnsupportedCertVersion) => {
                "the certificate has no extensions (X.509 version 1): sign it again, and give openssl \
                 x509 an -extfile with a line such as subjectAltName=DNS:HOST".to_owned()
            }
            _ => format!("the certificate is refused: {other}"),
        },
        other => format!("the certificate is refused: {other:?}"),
    }
}
