//! Certificates, keys and files that `cltraft certs` does not make.

use super::{ALL, start};
use crate::support::certificates::Certificates;
use crate::support::processes::{Cluster, STEADY, await_condition, free_ports, run};
use raftkv_net::tls::{Pem, TlsCredentials};
use rcgen::ExtendedKeyUsagePurpose::{self, ClientAuth, ServerAuth};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use std::fs;
use std::process::Command;
use std::time::{Duration, SystemTime};

const BOTH: &[ExtendedKeyUsagePurpose] = &[ServerAuth, ClientAuth];
const DAY_SECONDS: u64 = 24 * 60 * 60;

type Ca = CertifiedIssuer<'static, KeyPair>;

fn params(name: &str, days: u64) -> CertificateParams {
    let mut params = CertificateParams::new([name.to_owned()]).unwrap();
    params.distinguished_name.push(DnType::CommonName, name);
    // An hour more, so that the number of whole days stays the same during the test.
    params.not_after = (SystemTime::now() + Duration::from_secs(days * DAY_SECONDS + 3600)).into();
    params
}

fn ca(name: &str, days: u64, by: Option<&Ca>) -> Ca {
    let (mut params, key) = (params(name, days), KeyPair::generate().unwrap());
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    match by {
        Some(by) => CertifiedIssuer::signed_by(params, key, by).unwrap(),
        None => CertifiedIssuer::self_signed(params, key).unwrap(),
    }
}

/// A certificate for 90 days, and its key.
fn issue(name: &str, usages: &[ExtendedKeyUsagePurpose], by: &Ca) -> (String, String) {
    let (mut params, key) = (params(name, 90), KeyPair::generate().unwrap());
    params.extended_key_usages = usages.to_vec();
    (params.signed_by(&key, by).unwrap().pem(), key.serialize_pem())
}

/// Replaces the files of a node.
fn renew(files: &Certificates, node: usize, usages: &[ExtendedKeyUsagePurpose], by: &Ca) {
    let (certificate, key) = issue(&format!("raft-{node}"), usages, by);
    fs::write(files.file("ca.pem"), by.pem()).unwrap();
    fs::write(files.file(&format!("raft-{node}-key.pem")), key).unwrap();
    fs::write(files.file(&format!("raft-{node}.pem")), certificate).unwrap();
}

fn credentials(ca: &[u8], certificate: &[u8], key: &[u8]) -> Result<TlsCredentials, String> {
    TlsCredentials::new(&Pem { ca, own: Some((certificate, key)) })
}

/// Promise: A client certificate admits no new node.
#[test]
fn certificates_without_key_usage_keep_their_members_and_bring_no_new_one() {
    let (files, ca) = (Certificates::new(), ca("root", 900, None));
    let mut cluster = Cluster::with_joiners(4, 3, &STEADY);
    let restart = |cluster: &mut Cluster, node, usages| {
        renew(&files, node, usages, &ca);
        start(cluster, node, &files, "required", "optional");
    };
    ALL.into_iter().for_each(|node| restart(&mut cluster, node, &[]));
    cluster.await_voters(&ALL);
    restart(&mut cluster, 3, &[]);
    cluster.await_log(3, "demands a certificate for raft-3: its certificate has no extended key");
    cluster.kill(3);
    for node in ALL {
        cluster.terminate(node);
        restart(&mut cluster, node, BOTH);
        cluster.await_voters(&ALL);
    }
    // Neither as the one that dials, nor as the one that is dialled.
    for (node, witness) in [(2, 1), (0, 1)] {
        cluster.terminate(node);
        restart(&mut cluster, node, &[]);
        cluster
            .await_log(witness, &format!("for raft-{node}: its certificate has no extended key"));
        cluster.kill(node);
        restart(&mut cluster, node, BOTH);
        cluster.await_voters(&ALL);
    }
}

#[test]
fn a_node_that_has_joined_with_key_usage_is_refused_without_it() {
    let (files, ca) = (Certificates::new(), ca("root", 900, None));
    let mut cluster = Cluster::with_joiners(4, 3, &STEADY);
    for node in 0..4 {
        renew(&files, node, BOTH, &ca);
        start(&mut cluster, node, &files, "required", "optional");
    }
    let leader = cluster.await_voters(&[0, 1, 2, 3]);
    cluster.kill(3);
    renew(&files, 3, &[], &ca);
    start(&mut cluster, 3, &files, "required", "optional");
    cluster.await_log(leader, "for raft-3: its certificate has no extended key");
}

#[test]
fn a_certificate_with_which_a_node_could_not_come_back_is_refused() {
    let (files, ca) = (Certificates::new(), ca("root", 900, None));
    let mut cluster = Cluster::stopped(3, &STEADY);
    for (node, usages) in [(0, BOTH), (1, BOTH), (2, &[ServerAuth])] {
        renew(&files, node, usages, &ca);
        start(&mut cluster, node, &files, "required", "optional");
    }
    assert_eq!(cluster.await_exit(2).code(), Some(1));
    cluster.await_log(2, "a node needs clientAuth besides serverAuth");
    for node in [0, 1] {
        await_condition("the node to have read its files", || cluster.info(node).is_some());
    }
    renew(&files, 0, &[ServerAuth], &ca);
    renew(&files, 1, &[], &ca);
    cluster.await_log(0, "a node needs clientAuth besides serverAuth");
    cluster.await_log(1, "the old ones stay in use: the certificate has no extended key usage");
    // It dials nobody with TLS.
    start(&mut cluster, 2, &files, "off", "optional");
    await_condition("the node to run", || cluster.info(2).is_some());
}

#[test]
fn a_member_with_a_certificate_for_servers_only_starts_and_warns() {
    let (files, ca) = (Certificates::new(), ca("root", 900, None));
    let mut cluster = Cluster::stopped(3, &STEADY);
    for node in ALL {
        renew(&files, node, BOTH, &ca);
        start(&mut cluster, node, &files, "required", "optional");
    }
    cluster.await_voters(&ALL);
    cluster.terminate(0);
    renew(&files, 0, &[ServerAuth], &ca);
    start(&mut cluster, 0, &files, "required", "optional");
    cluster.await_voters(&ALL);
    await_condition("a write through it", || cluster.nc(0, "SET a 1\n") == "+OK\r\n");
    await_condition("the warning", || cluster.nc(0, "WHY\n").contains("needs clientAuth"));
}

#[test]
fn a_renewed_certificate_that_is_not_valid_yet_is_used_once_it_is() {
    let (files, ca, mut cluster) =
        (Certificates::new(), ca("root", 900, None), Cluster::stopped(1, &[]));
    renew(&files, 0, BOTH, &ca);
    start(&mut cluster, 0, &files, "required", "optional");
    cluster.await_log(0, "leads term");
    let key =
        KeyPair::from_pem(&fs::read_to_string(files.file("raft-0-key.pem")).unwrap()).unwrap();
    let mut params = params("raft-0", 90);
    params.extended_key_usages = BOTH.to_vec();
    // Later than the node's next look at its files.
    params.not_before = (SystemTime::now() + Duration::from_secs(13)).into();
    fs::write(files.file("raft-0.pem"), params.signed_by(&key, &ca).unwrap().pem()).unwrap();
    cluster.await_log(0, "new certificates are in use");
}

#[test]
fn a_certificate_ends_with_the_first_ca_that_it_depends_on() {
    let now = SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs();
    for (root_days, between_days, expected) in [(900, 2, 2), (3, 900, 3), (900, 900, 90)] {
        let root = ca("root", root_days, None);
        let between = ca("between", between_days, Some(&root));
        let (own, key) = issue("raft-0", BOTH, &between);
        let (root, between) = (root.pem(), between.pem());
        let others = ca("other", 1, None).pem() + &ca("between", 1, None).pem();
        for (cas, chain) in [
            (root.clone(), own.clone() + &between),
            (others.clone() + &root, own.clone() + &between + &root),
            (root.clone() + &between + &others, own.clone()),
        ] {
            let credentials = credentials(cas.as_bytes(), chain.as_bytes(), key.as_bytes());
            let end = credentials.unwrap().expires_at().unwrap().as_secs();
            assert_eq!((end - now) / DAY_SECONDS, expected, "{root_days} {between_days}");
        }
    }
}

#[test]
fn why_names_the_ca_that_expires() {
    let (files, mut cluster) = (Certificates::new(), Cluster::stopped(1, &[]));
    renew(&files, 0, BOTH, &ca("root", 2, None));
    start(&mut cluster, 0, &files, "required", "optional");
    cluster.await_log(0, "leads term");
    let warning = "the CA \"root\", on which its certificate depends, expires in 2 days";
    await_condition("the warning", || cluster.nc(0, "WHY\n").contains(warning));
}

#[test]
#[ignore = "needs openssl"]
fn a_key_that_cannot_be_used_is_refused_with_the_cause() {
    let ca = ca("root", 900, None);
    let (certificate, _) = issue("raft-0", BOTH, &ca);
    let p256 = "openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-256";
    for (command, cause) in [
        (&*format!("{p256} -aes256 -pass pass:1234"), "encrypted"),
        (&format!("{p256} | openssl ec -aes256 -passout pass:1234"), "encrypted"),
        (&format!("{p256} | openssl pkey -pubout"), "public key"),
        (&format!("{p256} -outform DER"), "DER"),
        (&format!("{p256} -pkeyopt ec_param_enc:explicit"), "explicit parameters"),
        ("openssl genpkey -algorithm EC -pkeyopt ec_paramgen_curve:P-521", "P-521"),
        ("openssl ecparam -genkey -name secp521r1", "P-521"),
        ("openssl ecparam -genkey -name secp256k1", "secp256k1"),
        ("openssl genpkey -algorithm ED448", "Ed448"),
        ("openssl genrsa 1024", "RSA key of this size"),
        ("openssl genrsa -traditional 1024", "RSA key of this size"),
        ("openssl genpkey -algorithm RSA-PSS", "RSA-PSS"),
        (p256, "do not fit"),
    ] {
        let key = Command::new("sh").args(["-c", command]).output().unwrap().stdout;
        let error = credentials(ca.pem().as_bytes(), certificate.as_bytes(), &key).unwrap_err();
        assert!(error.contains(cause), "{command}: {error}");
    }
}

/// The text as editors and shells save it.
fn saved(text: &str) -> Vec<Vec<u8>> {
    let windows = format!("\u{feff}{}", text.replace('\n', "\r\n"));
    let indented: String = text.lines().map(|line| format!("  {line} \n")).collect();
    vec![
        text.into(),
        windows.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        windows.encode_utf16().flat_map(u16::to_be_bytes).collect(),
        windows.into(),
        text.trim_end().into(),
        format!("\n{indented}\n\n").into(),
    ]
}

#[test]
fn pem_files_work_however_they_were_saved_and_concatenated() {
    let (ca, other) = (ca("root", 900, None), ca("other", 900, None));
    let (certificate, key) = issue("raft-0", BOTH, &ca);
    let [cas, others, certificates, keys] =
        [&ca.pem(), &other.pem(), &certificate, &key].map(|text| saved(text));
    for way in 0..keys.len() {
        for bundle in [[&*cas[way], &others[way]], [&*others[way], &cas[way]]] {
            let credentials = credentials(&bundle.concat(), &certificates[way], &keys[way]);
            assert_eq!(credentials.and_then(|it| it.judge_own("raft-0")), Ok(()), "{way}");
        }
    }
}

#[test]
fn a_certificate_that_was_commented_out_is_not_trusted() {
    let ca = ca("root", 900, None);
    let (certificate, key) = issue("raft-0", BOTH, &ca);
    let disabled = format!("# {}", ca.pem());
    assert!(credentials(disabled.as_bytes(), certificate.as_bytes(), key.as_bytes()).is_err());
}

/// Whether an error has a part of the key, as text or as a list of bytes.
fn quotes(error: &str, key: &str) -> bool {
    let body: String = key.lines().filter(|line| !line.starts_with('-')).collect();
    body.as_bytes().windows(8).any(|part| {
        let list = format!("{part:?}");
        error.contains(str::from_utf8(part).unwrap()) || error.contains(&list[1..list.len() - 1])
    })
}

/// PEM after its way through variables, JSON and Kubernetes's Secrets.
fn pasted(pem: &str) -> [String; 6] {
    let escaped = pem.replace('\n', "\\n");
    [
        format!("\"{escaped}\"\n"),
        escaped,
        pem.replace('\n', "\\r\\n"),
        pem.replace('\n', " "),
        format!("'{pem}'"),
        raftkv_util::base64::encode(pem.as_bytes()) + "\n",
    ]
}

/// A key that has lost or gained something.
fn damaged(key: &str) -> Vec<String> {
    let line = key.replace('\n', "");
    vec![
        line[..line.len() - 30].to_owned(),
        line.replacen("KEY-----", "KEY", 1),
        line.replacen("KEY-----", "KEY ", 1) + "\n-----END PRIVATE KEY-----\n",
        key.replace('\n', "\\\\n"),
        key.replace('\n', "%0A"),
        key.replacen('\n', "\n\n", 3).replacen("\n\n", "\n", 1),
        key.replace("PRIVATE KEY", "CERTIFICATE"),
        format!("KEY={line}"),
    ]
}

#[test]
fn no_error_quotes_a_key_in_whichever_file_it_is() {
    let (files, ca) = (Certificates::new(), ca("root", 900, None));
    let (certificate, key) = issue("raft-0", BOTH, &ca);
    let mut errors = Vec::new();
    for text in damaged(&key).into_iter().chain(pasted(&key)).chain([key.clone()]) {
        for place in 0..3 {
            let mut pem = [ca.pem(), certificate.clone(), key.clone()];
            pem[place].clone_from(&text);
            errors
                .extend(credentials(pem[0].as_bytes(), pem[1].as_bytes(), pem[2].as_bytes()).err());
        }
        fs::write(files.file("ca-key.pem"), &text).unwrap();
        let cltraft = || Command::new(env!("CARGO_BIN_EXE_cltraft"));
        errors.push(run(cltraft().arg("certs").arg(&files.folder)).2);
    }
    assert!(errors.iter().any(|error| error.contains("it is a private key")), "{errors:?}");
    // The variable has the key instead of its path.
    for text in pasted(&key).into_iter().chain([key.clone()]) {
        let cluster = Cluster::stopped(1, &[]);
        let mut command = cluster.command(0);
        command.env("RAFTKV_TLS_KEY", text).env("RAFTKV_TLS_CA", files.file("ca.pem"));
        let (status, _, log) = run(command.env("RAFTKV_TLS_CERT", files.file("raft-0.pem")));
        assert!(status == Some(1) && log.contains("not a path"), "{log}");
        errors.push(log);
    }
    for error in errors {
        assert!(!quotes(&error, &key), "{error}");
    }
}

#[test]
fn an_error_names_the_file_of_a_key_that_is_damaged_or_does_not_fit() {
    let (files, (_, foreign)) =
        (Certificates::new(), issue("raft-0", BOTH, &ca("root", 900, None)));
    let (path, cluster) = (files.file("wrong.key"), Cluster::stopped(1, &[]));
    for text in [&damaged(&foreign)[0], &foreign] {
        fs::write(&path, text).unwrap();
        let (mut node, mut port) = (cluster.command(0), cluster.command(0));
        let mut client = Command::new(env!("CARGO_BIN_EXE_cltraft"));
        client.args(["--servers", &cluster.address(0), "get", "a"]);
        for command in [&mut node, &mut client] {
            command.env("RAFTKV_TLS_KEY", &path).env("RAFTKV_TLS_CA", files.file("ca.pem"));
            command.env("RAFTKV_TLS_CERT", files.file("raft-0.pem"));
        }
        port.args(["--tls-port", &free_ports(1)[0].to_string(), "--tls-auth-clients", "no"]);
        port.arg("--tls-cert-file").arg(files.file("raft-0.pem")).arg("--tls-key-file").arg(&path);
        for mut command in [node, port, client] {
            let error = run(&mut command).2;
            assert!(error.contains(&format!("the key {}", path.display())), "{error}");
            assert!(!quotes(&error, &foreign), "{error}");
        }
    }
}

#[test]
fn secrets_and_passwords_work_however_they_were_saved() {
    let (folder, files) = (Certificates::new(), saved(&format!("{}\n", super::PASSWORD)));
    let file = |way: usize| folder.file(&format!("secret-{way}"));
    let mut cluster = Cluster::stopped(files.len(), &STEADY);
    for (way, bytes) in files.iter().enumerate() {
        fs::write(file(way), bytes).unwrap();
        let mut command = cluster.command(way);
        command.arg("--cluster-secret-file").arg(file(way));
        cluster.start_command(way, command);
    }
    let leader = cluster.await_voters(&cluster.running());
    let user = format!("ACL SETUSER app on >{} ~* +@all\n", super::PASSWORD);
    assert_eq!(cluster.nc(leader, &user), "+OK\r\n");
    for way in 0..files.len() {
        let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
        command.args(["--servers", &cluster.address(leader), "--user", "app", "--password-file"]);
        let (status, _, errors) = run(command.arg(file(way)).args(["put", "a", "1"]));
        assert_eq!(status, Some(0), "{way}: {errors}");
    }
}
