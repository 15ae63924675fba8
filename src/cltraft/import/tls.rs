//! Reads the certificates for a connection to the source: the named files, and the system's CAs.

use crate::command_line::import::SourceTls;
use crate::complain;
use raftkv_net::tls::{PemFile, StoreTls, StoreTrust, Verification};
use rustls_native_certs::{load_certs_from_paths, load_native_certs};

impl SourceTls {
    /// `protocols` are those of ALPN.
    pub(super) fn load(&self, protocols: &[&[u8]]) -> Result<StoreTls, String> {
        let own = match &self.own {
            Some((certificate, key)) => Some((PemFile::read(certificate)?, PemFile::read(key)?)),
            None => None,
        };
        StoreTls::new(self.trust()?, own, protocols)
    }

    fn trust(&self) -> Result<StoreTrust, String> {
        let mut trust = StoreTrust { cas: Vec::new(), verification: self.verification };
        if let Some(file) = &self.only_ca {
            trust.add_pem(&PemFile::read(file)?)?;
        }
        if self.only_ca.is_some() || self.verification == Verification::None {
            return Ok(trust);
        }
        if let Some(file) = &self.ca_file {
            trust.add_pem(&PemFile::read(file)?)?;
        }
        if let Some(text) = &self.ca_text {
            trust.add_pem(&PemFile::new(text.as_bytes(), None))?;
        }
        if let Some(directory) = &self.ca_directory {
            let found = load_certs_from_paths(None, Some(directory)).certs;
            if found.is_empty() {
                return Err(format!("{} has no readable certificate", directory.display()));
            }
            trust.cas.extend(found);
        }
        trust.cas.extend(load_native_certs().certs);
        if trust.cas.is_empty() {
            return Err(
                "the system has no CAs: install ca-certificates, or let SSL_CERT_FILE name a \
                file with the source's CA"
                    .to_owned(),
            );
        }
        Ok(trust)
    }

    pub(super) fn warn(&self) {
        if self.verification == Verification::None {
            complain("warning: the source's certificate is not verified, as its URL asks");
        }
        for name in &self.ignored_options {
            complain(&format!("warning: the option {} has no effect", name.escape_debug()));
        }
    }
}
