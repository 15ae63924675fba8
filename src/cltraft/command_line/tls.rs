//! The options of TLS, and of the command that makes certificates.

use super::args::Env;
use clap::Args;
use std::path::PathBuf;

/// What a client needs to speak TLS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct TlsFiles {
    pub ca: PathBuf,
    /// The client's certificate and its key.
    pub own: Option<(PathBuf, PathBuf)>,
}

#[derive(Default, Args)]
pub(super) struct TlsOptions {
    /// speak TLS; the servers' certificates come from this CA
    #[arg(long, global = true, value_name = "FILE")]
    tls_ca: Option<String>,
    /// the client's own certificate, if the servers want one
    #[arg(long, global = true, value_name = "FILE")]
    tls_cert: Option<String>,
    /// its private key
    #[arg(long, global = true, value_name = "FILE")]
    tls_key: Option<String>,
}

impl TlsOptions {
    /// From the options, else from the environment.
    pub fn files(self, env: Env<'_>) -> Result<Option<TlsFiles>, String> {
        let file = |option: Option<String>, variable: &str| {
            option.or_else(|| env(variable).filter(|value| !value.is_empty())).map(PathBuf::from)
        };
        let ca = file(self.tls_ca, "RAFTKV_TLS_CA");
        let own = (file(self.tls_cert, "RAFTKV_TLS_CERT"), file(self.tls_key, "RAFTKV_TLS_KEY"));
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
}

const DEFAULT_NODES: &str = "raft-0,raft-1,raft-2";
const DEFAULT_CLIENTS: &str = "client";

/// One argument with commas. Under its own name, clap would take it for a repeated option.
type Names = Vec<String>;

#[derive(Debug, Clone, PartialEq, Eq, Args)]
pub struct CertsPlan {
    #[arg(value_name = "DIR")]
    pub folder: PathBuf,
    /// names of the nodes
    #[arg(long, value_name = "NAME,...", value_parser = names, default_value = DEFAULT_NODES)]
    pub nodes: Names,
    /// more names and addresses that clients dial
    #[arg(long, value_name = "HOST,...", value_parser = names)]
    #[arg(default_value = "", hide_default_value = true)]
    pub hosts: Names,
    /// names of the clients
    #[arg(long, value_name = "NAME,...", value_parser = names, default_value = DEFAULT_CLIENTS)]
    pub clients: Names,
}

impl CertsPlan {
    /// Whether it is the plan of a command without `--nodes` and `--clients`.
    pub(crate) fn has_default_names(&self) -> bool {
        self.nodes.join(",") == DEFAULT_NODES && self.clients == [DEFAULT_CLIENTS]
    }
}

fn names(list: &str) -> Result<Names, String> {
    let names = list.split(',').map(str::trim).filter(|name| !name.is_empty());
    // Names become names of files.
    match names.clone().find(|name| name.starts_with('.') || name.contains('/')) {
        Some(wrong) => Err(format!("'{wrong}' cannot be the name of a file")),
        None => Ok(names.map(str::to_owned).collect()),
    }
}
