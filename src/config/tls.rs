//! The files and modes of TLS, checked together.

use super::flags::Raw;
use super::{Config, UsageError, file};
use raftkv_net::tls::{TlsMode, TlsPort};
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

/// Redis's `tls-` settings. As in Redis, the files are not needed while `tls-port` is off.
#[cold]
pub(super) fn check_port(raw: &Raw) -> Result<Option<TlsPort>, String> {
    let redis = &raw.redis;
    let Some(port) = redis.port("tls-port").filter(|port| *port != 0) else { return Ok(None) };
    let needed = |name| redis.path(name).ok_or_else(|| format!("tls-port needs {name}, too"));
    let mut files = vec![needed("tls-cert-file")?, needed("tls-key-file")?];
    let mut client_certificates = TlsMode::Off;
    if !redis.is("tls-auth-clients", "no") {
        let is_optional = redis.is("tls-auth-clients", "optional");
        client_certificates = if is_optional { TlsMode::Optional } else { TlsMode::Required };
        files.extend(redis.path("tls-ca-cert-file"));
        if let Some(directory) = redis.path("tls-ca-cert-dir") {
            // OpenSSL trusts only the files that are named after a hash.
            files.extend(file::files_in(&directory, "????????.[0-9]")?);
        }
        if files.len() == 2 {
            return Err("tls-port needs tls-ca-cert-file, or tls-auth-clients no".to_owned());
        }
    }
    let suites = |version: &str, name| {
        let has_version = |list: &str| list.split(' ').any(|it| it.eq_ignore_ascii_case(version));
        let is_on = redis.get("tls-protocols").is_none_or(has_version);
        is_on.then(|| redis.get(name).unwrap_or("DEFAULT").to_owned())
    };
    let tls_12_suites = suites("TLSv1.2", "tls-ciphers");
    let tls_13_suites = suites("TLSv1.3", "tls-ciphersuites");
    if tls_12_suites.is_none() && tls_13_suites.is_none() {
        return Err("tls-protocols needs TLSv1.2 or TLSv1.3".to_owned());
    }
    Ok(Some(TlsPort {
        port,
        files,
        client_certificates,
        names_users: redis.is("tls-auth-clients-user", "cn"),
        tls_12_suites,
        tls_13_suites,
        prefers_own_order: redis.is("tls-prefer-server-ciphers", "yes"),
    }))
}

/// Refuses to replicate in plain text if Redis's settings forbid that.
pub(super) fn check_replication(raw: &Raw, is_single: bool) -> Result<(), String> {
    let is_wanted = raw.redis.is("tls-replication", "yes") || raw.redis.is("tls-cluster", "yes");
    let is_encrypted =
        raw.tls_cert.is_some() && raw.tls_peers.is_none_or(|it| it == TlsMode::Required);
    if is_wanted && !is_encrypted && (!is_single || raw.advertise.is_some()) {
        return Err(
            "tls-replication and tls-cluster need certificates with the nodes' names: give \
            --tls-cert, --tls-key and --tls-ca"
                .to_owned(),
        );
    }
    Ok(())
}

impl Config {
    /// Whether the main port refuses clients without TLS.
    pub fn clients_need_tls(&self) -> bool {
        self.tls.as_ref().is_some_and(|tls| tls.clients == TlsMode::Required)
    }
}
