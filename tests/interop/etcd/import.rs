//! `cltraft import` from a real etcd.

use crate::support::processes::{Cluster, STEADY, await_condition, free_ports, run};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

/// One member that requires client certificates, like that of kubeadm.
struct Etcd {
    process: Child,
    endpoint: String,
    directory: PathBuf,
}

impl Drop for Etcd {
    fn drop(&mut self) {
        let _ = self.process.kill();
        let _ = self.process.wait();
    }
}

fn cltraft(directory: &Path, words: &str) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
    command.env_clear().current_dir(directory).args(words.split(' '));
    command
}

impl Etcd {
    fn start(cluster: &Cluster) -> Self {
        let tls = "--client-cert-auth --cert-file etcd.pem --key-file etcd-key.pem \
            --trusted-ca-file ca.pem";
        let etcd = Etcd::spawn(cluster, tls);
        await_condition("etcd to serve", || run(&mut etcd.etcdctl("get any")).0 == Some(0));
        etcd
    }

    /// Its files are removed with those of the cluster.
    fn spawn(cluster: &Cluster, tls: &str) -> Self {
        let directory = cluster.data_dir(0).with_extension("etcd");
        std::fs::create_dir(&directory).expect("a new directory");
        let certs = "certs . --nodes etcd --hosts 127.0.0.1 --clients client";
        assert_eq!(run(&mut cltraft(&directory, certs)).0, Some(0));
        let ports = free_ports(2);
        let endpoint = format!("https://127.0.0.1:{}", ports[0]);
        let peer = format!("http://127.0.0.1:{}", ports[1]);
        let flags = format!(
            "--listen-client-urls {endpoint} --advertise-client-urls {endpoint} \
             --listen-peer-urls {peer} --initial-advertise-peer-urls {peer} \
             --initial-cluster default={peer} --bcrypt-cost 4 {tls}"
        );
        let mut command = Command::new("etcd");
        command.current_dir(&directory).args(flags.split(' ')).stderr(Stdio::null());
        Etcd { process: command.spawn().expect("etcd starts"), endpoint, directory }
    }

    fn etcdctl(&self, words: &str) -> Command {
        let mut command = Command::new("etcdctl");
        let tls = "--cacert ca.pem --cert client.pem --key client-key.pem --command-timeout 30s";
        command.current_dir(&self.directory).args(["--endpoints", &self.endpoint]);
        command.args(tls.split(' ')).args(words.split(' '));
        command
    }

    fn ask(&self, words: &str) -> String {
        let (status, output, errors) = run(&mut self.etcdctl(words));
        assert_eq!(status, Some(0), "{words}: {errors}");
        output
    }

    fn import(&self, cluster: &Cluster, options: &str) -> Command {
        let (to, from) = (cluster.address(0), &self.endpoint);
        let words =
            format!("--servers {to} import --from-etcd {from} --etcd-cacert ca.pem {options}");
        cltraft(&self.directory, words.trim_end())
    }
}

const CERTIFICATE: &str = "--etcd-cert client.pem --etcd-key client-key.pem";

/// All keys in the JSON of `etcdctl`, without the header.
fn keys_in(json: &str) -> &str {
    json.split_once(r#""kvs":"#).expect("there are keys").1
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn an_import_has_what_etcd_has() {
    let cluster = Cluster::start(1, &[&STEADY[..], &["--value-bytes-max", "1536KiB"]].concat());
    cluster.await_leader();
    let etcd = Etcd::start(&cluster);
    let granted = etcd.ask("lease grant 600");
    let lease = granted.split(' ').nth(1).expect("its id");
    etcd.ask(&format!("put leased 1 --lease {lease}"));
    // More keys than the first page has, and one that is written twice.
    (0..20).rev().chain([7]).for_each(|n| drop(etcd.ask(&format!("put key/{n} {n}"))));
    let mut put = etcd.etcdctl("put long");
    let mut put = put.stdin(Stdio::piped()).stdout(Stdio::null()).spawn().expect("it starts");
    put.stdin.take().expect("it is piped").write_all(&vec![b'x'; 1_572_000]).expect("it reads");
    assert!(put.wait().expect("it ends").success());
    let expected = etcd.ask("get --from-key \u{1} -w json");
    for words in ["user add root:secret", "user grant-role root root", "auth enable"] {
        etcd.ask(words);
    }

    for (options, hint) in [("", "--etcd-cert"), (CERTIFICATE, "--etcd-user")] {
        let (status, _, errors) = run(&mut etcd.import(&cluster, options));
        assert!(status == Some(3) && errors.contains(hint), "{errors}");
    }
    let mut import = etcd.import(&cluster, &format!("{CERTIFICATE} --etcd-user root"));
    let (status, output, errors) = run(import.env("ETCDCTL_PASSWORD", "secret"));
    assert!(status == Some(0) && errors.contains("not copied: etcd's users"), "{output}{errors}");

    let here = |words: &str| {
        let mut command = Command::new("etcdctl");
        run(command.args(["--endpoints", &cluster.address(0)]).args(words.split(' '))).1
    };
    assert!(keys_in(&here("get --from-key \u{1} -w json")) == keys_in(&expected));
    let found = here(&format!("lease timetolive {lease} --keys"));
    assert!(found.contains("TTL(600s), remaining(5") && found.contains("[leased]"), "{found}");
}

#[test]
#[ignore = "needs etcd and etcdctl"]
fn the_certificate_that_etcd_makes_for_itself_is_accepted() {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    let etcd = Etcd::spawn(&cluster, "--auto-tls");
    let own = etcd.directory.join("default.etcd/fixtures/client/cert.pem");
    await_condition("etcd to serve", || {
        std::fs::copy(&own, etcd.directory.join("ca.pem")).is_ok()
            && run(&mut etcd.etcdctl("put a 1")).0 == Some(0)
    });
    let (status, output, errors) = run(&mut etcd.import(&cluster, ""));
    assert_eq!(status, Some(0), "{output}{errors}");
    assert_eq!(cluster.client().get(b"a").expect("it answers").value.as_deref(), Some(&b"1"[..]));
}
