//! Clients that speak nothing newer than TLS 1.2.

use super::*;
use crate::support::resp::Resp;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConnection, RootCertStore, StreamOwned};

#[test]
#[expect(deprecated, reason = "its successor does not use ring")]
fn a_client_with_tls_1_2_logs_in_by_its_certificate_and_writes_a_long_value() {
    let (certificates, mut cluster) = (Certificates::new(), Cluster::stopped(1, &STEADY));
    certificates.make(&["--nodes", "", "--clients", "older"]);
    start(&mut cluster, 0, &certificates, "required", "optional");
    Resp::connect(&cluster, cluster.await_leader())
        .expect(&[("ACL SETUSER older on ~* +@all", "+OK"), ("ACL SETUSER default off", "+OK")]);

    let certificate = |name| CertificateDer::from_pem_file(certificates.file(name)).unwrap();
    let key = PrivateKeyDer::from_pem_file(certificates.file("older-key.pem")).unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(certificate("ca.pem")).unwrap();
    let config = rustls::ClientConfig::builder_with_protocol_versions(&[&rustls::version::TLS12])
        .with_root_certificates(roots)
        .with_client_auth_cert(vec![certificate("older.pem")], key);
    let session = ClientConnection::new(config.unwrap().into(), "raft-0".try_into().unwrap());
    let mut stream = StreamOwned::new(session.unwrap(), cluster.connect(0));

    let (value, mut replies) = ("v".repeat(1_000_000), [0; 16]);
    write!(stream, "*3\r\n$3\r\nSET\r\n$1\r\na\r\n$1000000\r\n{value}\r\nACL WHOAMI\r\n").unwrap();
    stream.read_exact(&mut replies).unwrap();
    assert_eq!(&replies, b"+OK\r\n$5\r\nolder\r\n");
}
