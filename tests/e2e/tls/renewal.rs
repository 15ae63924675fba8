//! `cltraft certs` in a directory that has certificates.

use crate::support::certificates::Certificates;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use webpki::EndEntityCert;

#[test]
fn all_certificates_are_renewed_and_keep_their_hosts() {
    let files = Certificates::new();
    let read = |name: &str| {
        CertificateDer::from_pem_file(files.file(&format!("{name}.pem"))).expect("it was made")
    };
    let is_for = |name: &str, host: &str| {
        let (der, host) = (read(name), ServerName::try_from(host).expect("a host"));
        let certificate = EndEntityCert::try_from(&der).expect("a certificate");
        certificate.verify_is_valid_for_subject_name(&host).is_ok()
    };
    let hosts = "kv.example,*.nodes.example,192.0.2.1,2001:db8::1";
    files.make(&["--nodes", "raft-0,raft-3", "--clients", "shop", "--hosts", hosts]);
    let before = ["ca", "raft-0", "raft-3", "shop"].map(|name| (name, read(name)));
    files.make(&[]);
    for (name, before) in before {
        assert_eq!(read(name) == before, name == "ca", "{name}");
    }
    files.make(&["--nodes", "raft-3"]);
    for host in hosts.replace('*', "a").split(',') {
        assert!(
            is_for("raft-0", host) && is_for("raft-3", host) && !is_for("raft-1", host),
            "{host}"
        );
    }
    assert!(!is_for("shop", "localhost"));
    files.make(&["--hosts", "new.example"]);
    assert!(is_for("raft-0", "new.example") && !is_for("raft-0", "kv.example"));
}
