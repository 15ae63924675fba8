//! Certificates for tests, made by `cltraft certs` as users make them.

use raftkv_net::tls::{Pem, TlsCredentials};
use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

/// A folder with a CA, three nodes and a client. It goes at the end of the test.
pub struct Certificates {
    pub folder: PathBuf,
}

impl Certificates {
    pub fn new() -> Self {
        static FOLDERS: AtomicU32 = AtomicU32::new(0);
        let number = FOLDERS.fetch_add(1, Ordering::Relaxed);
        let name = format!("raftkv-certificates-{}-{number}", std::process::id());
        let certificates = Certificates { folder: std::env::temp_dir().join(name) };
        certificates.make(&[]);
        certificates
    }

    /// Makes all certificates again, from the same CA if there is one.
    pub fn make(&self, options: &[&str]) {
        let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
        let output = command.arg("certs").arg(&self.folder).args(options).output();
        let output = output.expect("cltraft starts");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    }

    pub fn file(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    /// As who `name` is. `None`: without a certificate.
    pub fn of(&self, name: Option<&str>) -> Arc<TlsCredentials> {
        let read = |name: &str| fs::read(self.file(name)).expect("it was made");
        let ca = read("ca.pem");
        let own = name.map(|name| (read(&format!("{name}.pem")), read(&format!("{name}-key.pem"))));
        let own = own.as_ref().map(|(certificate, key)| (&certificate[..], &key[..]));
        Arc::new(TlsCredentials::new(&Pem { ca: &ca, own }).expect("they fit"))
    }
}

impl Drop for Certificates {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.folder).expect("the folder is the test's own");
    }
}
