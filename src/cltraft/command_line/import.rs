//! The command line of `cltraft import`.

use super::login::{CliUser, PasswordFrom};
use super::tls::TlsFiles;
use super::typed::Given;
use crate::client::parse_address;
use std::fmt;
use std::path::PathBuf;

const ETCD_PORT: u16 = 2379;

#[derive(Debug)]
pub(crate) struct ImportPlan {
    pub source: EtcdSource,
    /// Remove the keys and leases that the cluster has.
    pub replaces: bool,
}

#[derive(Debug)]
pub(crate) struct EtcdSource {
    pub endpoints: Vec<Endpoint>,
    pub tls: Option<TlsFiles>,
    pub user: Option<CliUser>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Endpoint {
    pub host: String,
    pub port: u16,
    pub has_tls: bool,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

pub(super) fn import(
    given: &Given,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<ImportPlan, String> {
    let file = |option| given.text(option).map(PathBuf::from);
    let tls = match (file("etcd-cacert"), file("etcd-cert"), file("etcd-key")) {
        (None, None, None) => None,
        (Some(ca), None, None) => Some(TlsFiles { ca, own: None }),
        (Some(ca), Some(certificate), Some(key)) => {
            Some(TlsFiles { ca, own: Some((certificate, key)) })
        }
        _ => return Err("needs --etcd-cacert, --etcd-cert and --etcd-key together".to_owned()),
    };
    let variable =
        || env("ETCDCTL_PASSWORD").filter(|it| !it.is_empty()).map(PasswordFrom::Variable);
    let password = file("etcd-password-file").map(PasswordFrom::File).or_else(variable);
    let user = match (given.text("etcd-user"), password) {
        (Some(name), Some(password)) => Some(CliUser { name: name.to_owned(), password }),
        (Some(_), None) => {
            return Err(
                "needs --etcd-password-file or ETCDCTL_PASSWORD with --etcd-user".to_owned()
            );
        }
        (None, Some(PasswordFrom::File(_))) => {
            return Err("needs --etcd-user with --etcd-password-file".to_owned());
        }
        (None, _) => None,
    };
    let endpoints = given.text("from-etcd").ok_or("needs a source")?;
    let endpoints = parse_endpoints(endpoints, tls.is_some())
        .map_err(|why| format!("cannot use --from-etcd: {why}"))?;
    Ok(ImportPlan { source: EtcdSource { endpoints, tls, user }, replaces: given.has("replace") })
}

/// Endpoints as `etcdctl` takes them. One without a scheme has TLS if there is a CA.
fn parse_endpoints(list: &str, has_ca: bool) -> Result<Vec<Endpoint>, String> {
    let parse = |text: &str| {
        let (has_tls, address) = match text.split_once("://") {
            None => (has_ca, text),
            Some(("http", address)) => (false, address),
            Some(("https", address)) if has_ca => (true, address),
            Some(("https", _)) => return Err(format!("{text} needs --etcd-cacert")),
            Some(_) => return Err(format!("{text}: an endpoint begins with http:// or https://")),
        };
        let (host, port) = parse_address(address.trim_end_matches('/'), Some(ETCD_PORT))?;
        Ok(Endpoint { host, port, has_tls })
    };
    list.split(',').map(str::trim).map(parse).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_written_as_for_etcdctl() {
        let parsed = parse_endpoints("https://[::1]:1/, http://a, b:2", true).unwrap();
        let shown: Vec<_> = parsed.iter().map(|it| (it.to_string(), it.has_tls)).collect();
        let expected = [("[::1]:1", true), ("a:2379", false), ("b:2", true)];
        assert_eq!(shown, expected.map(|(address, has_tls)| (address.to_owned(), has_tls)));
        assert!(parse_endpoints("https://a", false).unwrap_err().contains("--etcd-cacert"));
        assert!(parse_endpoints("unix://a", false).is_err() && parse_endpoints("", false).is_err());
    }
}
