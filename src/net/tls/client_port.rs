//! TLS at Redis's `tls-port`. Its certificate is only for clients, so it need not name the node, and
//! may come from another CA than those of the members.

use super::credentials::{provider, roots, server_config};
use super::{PemFile, TlsMode, pem_files};
use rustls::crypto::ring::cipher_suite::*;
use rustls::server::WebPkiClientVerifier;
use rustls::{ServerConfig, SupportedCipherSuite};
use std::path::PathBuf;
use std::sync::Arc;

/// The cipher suites under OpenSSL's names.
static TLS_13_SUITES: [(&str, &SupportedCipherSuite); 3] = [
    ("TLS_AES_256_GCM_SHA384", &TLS13_AES_256_GCM_SHA384),
    ("TLS_AES_128_GCM_SHA256", &TLS13_AES_128_GCM_SHA256),
    ("TLS_CHACHA20_POLY1305_SHA256", &TLS13_CHACHA20_POLY1305_SHA256),
];
static TLS_12_SUITES: [(&str, &SupportedCipherSuite); 6] = [
    ("ECDHE-ECDSA-AES256-GCM-SHA384", &TLS_ECDHE_ECDSA_WITH_AES_256_GCM_SHA384),
    ("ECDHE-ECDSA-AES128-GCM-SHA256", &TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256),
    ("ECDHE-ECDSA-CHACHA20-POLY1305", &TLS_ECDHE_ECDSA_WITH_CHACHA20_POLY1305_SHA256),
    ("ECDHE-RSA-AES256-GCM-SHA384", &TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384),
    ("ECDHE-RSA-AES128-GCM-SHA256", &TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256),
    ("ECDHE-RSA-CHACHA20-POLY1305", &TLS_ECDHE_RSA_WITH_CHACHA20_POLY1305_SHA256),
];
/// OpenSSL's groups that have none of those suites.
const WEAK_GROUPS: &str =
    "MEDIUM LOW EXP EXPORT NULL aNULL eNULL MD5 SHA1 RC4 DES 3DES DSS PSK SRP kRSA";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsPort {
    pub port: u16,
    /// The certificate, the key, and then the CAs of clients.
    pub files: Vec<PathBuf>,
    pub client_certificates: TlsMode,
    /// A client is the user that its certificate names.
    pub names_users: bool,
    /// Lists in OpenSSL's syntax. `None`: that version is off.
    pub tls_12_suites: Option<String>,
    pub tls_13_suites: Option<String>,
    pub prefers_own_order: bool,
}

pub struct PortCredentials {
    pub(crate) server: Arc<ServerConfig>,
    pub(super) names_users: bool,
}

impl TlsPort {
    /// `contents` are those of `self.files`.
    #[cold]
    pub fn credentials(&self, contents: &[Vec<u8>]) -> Result<PortCredentials, String> {
        let mut provider = provider();
        provider.cipher_suites = chosen(self.tls_13_suites.as_deref(), &TLS_13_SUITES)?;
        provider.cipher_suites.extend(chosen(self.tls_12_suites.as_deref(), &TLS_12_SUITES)?);
        let provider = Arc::new(provider);
        let mut clients = WebPkiClientVerifier::no_client_auth();
        if self.client_certificates != TlsMode::Off {
            let (joined, only) =
                (contents[2..].join(&b'\n'), self.files.get(2).filter(|_| contents.len() == 3));
            let cas =
                pem_files::certificates("the CA", &PemFile::new(&joined, only.map(|it| &**it)))?;
            let mut builder =
                WebPkiClientVerifier::builder_with_provider(roots(&cas)?.into(), provider.clone());
            if self.client_certificates == TlsMode::Optional {
                builder = builder.allow_unauthenticated();
            }
            clients = builder.build().map_err(|error| format!("the CA: {error}"))?;
        }
        let file = |at: usize| PemFile::new(&contents[at], Some(&self.files[at]));
        let files = (file(0), file(1));
        let own = pem_files::certificates("the certificate", &files.0)?;
        let key = pem_files::key(&files.1, &provider)?;
        let mut server = server_config(clients, provider, own, key)
            .map_err(|error| pem_files::mismatch(&files, error))?;
        server.ignore_client_order = self.prefers_own_order;
        Ok(PortCredentials { server: server.into(), names_users: self.names_users })
    }
}

/// An unknown name adds nothing. An unknown exclusion is an error, because it might cover a suite.
fn chosen(
    list: Option<&str>,
    known: &[(&str, &SupportedCipherSuite)],
) -> Result<Vec<SupportedCipherSuite>, String> {
    let Some(list) = list else { return Ok(Vec::new()) };
    let (mut suites, mut excluded) = (Vec::new(), Vec::new());
    for word in list.split([':', ',', ' ']) {
        let name = word.trim_start_matches(['!', '-']);
        let is_all = matches!(name, "DEFAULT" | "HIGH" | "ALL");
        let named = known.iter().filter(|it| is_all || it.0 == name).map(|it| *it.1);
        if name == word {
            suites.extend(named);
        } else if named.clone().next().is_some() || WEAK_GROUPS.split(' ').any(|it| it == name) {
            excluded.extend(named);
        } else {
            return Err(format!("'{word}' is not understood: list the allowed ciphers by name"));
        }
    }
    suites.retain(|suite| !excluded.contains(suite));
    if suites.is_empty() {
        return Err(format!("'{list}' has no cipher of this server, such as {}", known[0].0));
    }
    Ok(suites)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_of_ciphers_never_allows_more_than_in_openssl() {
        let count = |list| chosen(Some(list), &TLS_12_SUITES).map(|suites| suites.len()).ok();
        assert_eq!(count("DEFAULT:!MEDIUM"), Some(6));
        assert_eq!(count("!ECDHE-RSA-AES128-GCM-SHA256:HIGH"), Some(5));
        assert_eq!(count("AES128-SHA:ECDHE-RSA-AES128-GCM-SHA256"), Some(1));
        assert_eq!((count("HIGH:!AES128"), count("AES128-SHA")), (None, None));
    }
}
