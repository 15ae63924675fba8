//! The options of TLS, and of the command that makes certificates.

use super::typed::Given;
use std::ffi::OsString;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;

/// What a client needs to speak TLS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    pub ca: PathBuf,
    /// The client's certificate and its key.
    pub own: Option<(PathBuf, PathBuf)>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CertsPlan {
    pub folder: PathBuf,
    pub nodes: Vec<String>,
    /// More names and addresses of the nodes.
    pub hosts: Vec<String>,
    pub clients: Vec<String>,
}

/// From the options, else from the environment.
pub(super) fn tls_files(
    given: &Given,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<Option<TlsFiles>, String> {
    let file = |option: &str, variable: &str| {
        let set = || env(variable).filter(|value| !value.is_empty());
        given.text(option).map(str::to_owned).or_else(set).map(PathBuf::from)
    };
    let ca = file("tls-ca", "RAFTKV_TLS_CA");
    let own = (file("tls-cert", "RAFTKV_TLS_CERT"), file("tls-key", "RAFTKV_TLS_KEY"));
    match (ca, own) {
        (None, (None, None)) => Ok(None),
        (None, _) => Err("TLS needs --tls-ca, the CA of the servers".to_owned()),
        (Some(ca), (Some(certificate), Some(key))) => {
            Ok(Some(TlsFiles { ca, own: Some((certificate, key)) }))
        }
        (Some(ca), (None, None)) => Ok(Some(TlsFiles { ca, own: None })),
        (Some(_), _) => Err("--tls-cert and --tls-key belong together".to_owned()),
    }
}

const DEFAULT_NODES: &str = "raft-0,raft-1,raft-2";
const DEFAULT_CLIENTS: &str = "client";

impl CertsPlan {
    /// Whether it is the plan of a command without `--nodes` and `--clients`.
    pub(crate) fn has_default_names(&self) -> bool {
        self.nodes.join(",") == DEFAULT_NODES && self.clients == [DEFAULT_CLIENTS]
    }
}

pub(super) fn certs(folder: &[u8], given: &Given) -> Result<CertsPlan, String> {
    let names = |option: &str, default: &str| -> Result<Vec<String>, String> {
        let names = given.text(option).unwrap_or(default).split(',').map(str::trim);
        let names: Vec<String> = names.filter(|name| !name.is_empty()).map(str::to_owned).collect();
        // Names become names of files.
        match names.iter().find(|name| name.starts_with('.') || name.contains('/')) {
            Some(wrong) => Err(format!("--{option}: '{wrong}' cannot be the name of a file")),
            None => Ok(names),
        }
    };
    Ok(CertsPlan {
        folder: OsString::from_vec(folder.to_vec()).into(),
        nodes: names("nodes", DEFAULT_NODES)?,
        hosts: names("hosts", "")?,
        clients: names("clients", DEFAULT_CLIENTS)?,
    })
}
