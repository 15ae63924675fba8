//! The files and modes of TLS, checked together.

use super::flags::Raw;
use super::{Config, UsageError};
use crate::net::tls::TlsMode;
use std::path::PathBuf;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsConfig {
    pub certificate: PathBuf,
    pub key: PathBuf,
    /// All nodes and clients have it.
    pub ca: PathBuf,
    pub clients: TlsMode,
    pub peers: TlsMode,
}

impl TlsConfig {
    /// `None`: this node has no certificate.
    pub(super) fn check(raw: &Raw) -> Result<Option<Self>, UsageError> {
        let files =
            [("--tls-cert", &raw.tls_cert), ("--tls-key", &raw.tls_key), ("--tls-ca", &raw.tls_ca)];
        let modes = [("--tls-clients", raw.tls_clients), ("--tls-peers", raw.tls_peers)];
        let wants = |mode: Option<TlsMode>| mode.is_some_and(|mode| mode != TlsMode::Off);
        let given = files.iter().find(|(_, file)| file.is_some()).map(|(flag, _)| *flag);
        let wanted = modes.iter().find(|(_, mode)| wants(*mode)).map(|(flag, _)| *flag);
        let Some(because) = given.or(wanted) else { return Ok(None) };
        if let Some((missing, _)) = files.iter().find(|(_, file)| file.is_none()) {
            return Err(UsageError(format!(
                "{because} needs {missing}, too. 'cltraft certs DIR' makes certificates that last a year"
            )));
        }
        let file = |file: &Option<PathBuf>| file.clone().expect("none is missing");
        Ok(Some(TlsConfig {
            certificate: file(&raw.tls_cert),
            key: file(&raw.tls_key),
            ca: file(&raw.tls_ca),
            clients: raw.tls_clients.unwrap_or(TlsMode::Required),
            peers: raw.tls_peers.unwrap_or(TlsMode::Required),
        }))
    }
}

impl Config {
    /// Whether the main port refuses clients without TLS.
    pub(crate) fn clients_need_tls(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.clients == TlsMode::Required)
    }
}
