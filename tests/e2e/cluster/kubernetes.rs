//! What nodes and clients do on Kubernetes, against a stand-in for its API with a certificate of its
//! own.

use crate::support::processes::{Cluster, QUICK, await_condition, run};
use raftkv_cltraft::leader_label;
use raftkv_kubernetes::{Api, leave_if_scaled_down};
use raftkv_net::tls::{Pem, TlsCredentials, TlsStream};
use raftkv_wal::LEAVE_FILE;
use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

const TOKEN: &str = "the-token-of-the-pod";

/// What the stand-in knows.
#[derive(Default)]
struct Objects {
    /// `None`: there is no StatefulSet.
    replicas: Option<u64>,
    /// Which pods have the label.
    pods: BTreeMap<String, bool>,
    changes: usize,
    /// The next requests fail.
    is_broken: bool,
}

/// Serves the API until the process ends.
struct StandIn {
    api: Api,
    objects: Arc<Mutex<Objects>>,
    folder: PathBuf,
}

impl StandIn {
    fn start(host: &str, test: &str) -> StandIn {
        let name = format!("raftkv-kubernetes-{}-{test}", std::process::id());
        let folder = std::env::temp_dir().join(name);
        let mut certs = Command::new(env!("CARGO_BIN_EXE_cltraft"));
        let (status, _, errors) = run(certs.env_clear().arg("certs").arg(&folder));
        assert_eq!(status, Some(0), "{errors}");
        fs::write(folder.join("token"), format!("{TOKEN}\n")).expect("a new file");
        fs::write(folder.join("namespace"), "stores").expect("a new file");
        fs::copy(folder.join("ca.pem"), folder.join("ca.crt")).expect("a new file");
        let read = |name: &str| fs::read(folder.join(name)).expect("it was just made");
        let (ca, certificate, key) = (read("ca.pem"), read("raft-0.pem"), read("raft-0-key.pem"));
        let pem = Pem { ca: &ca, own: Some((&certificate, &key)) };
        let credentials = TlsCredentials::new(&pem).expect("they fit");
        let listener = TcpListener::bind((host, 0)).expect("a free port");
        let port = listener.local_addr().expect("it is bound").port();
        let objects = Arc::new(Mutex::new(Objects::default()));
        let known = Arc::clone(&objects);
        thread::spawn(move || {
            for socket in listener.incoming() {
                // A client that does not like the certificate leaves.
                let _ = serve(socket.expect("a connection"), &credentials, &known);
            }
        });
        let api = Api { host: host.to_owned(), port, account: folder.clone() };
        StandIn { api, objects, folder }
    }

    fn objects(&self) -> std::sync::MutexGuard<'_, Objects> {
        self.objects.lock().expect("nobody panics with it")
    }
}

impl Drop for StandIn {
    fn drop(&mut self) {
        fs::remove_dir_all(&self.folder).expect("the folder is the test's own");
    }
}

fn serve(
    socket: TcpStream,
    credentials: &TlsCredentials,
    objects: &Mutex<Objects>,
) -> std::io::Result<()> {
    let mut stream = TlsStream::accept(socket, credentials);
    stream.shake_hands()?;
    let mut request = Vec::new();
    let (head, body) = loop {
        let mut more = [0; 4096];
        let count = stream.read(&mut more)?;
        request.extend_from_slice(&more[..count]);
        let text = String::from_utf8(request.clone()).expect("text");
        if let Some((head, body)) = text.split_once("\r\n\r\n") {
            let length = head.lines().find_map(|line| line.strip_prefix("Content-Length: "));
            if body.len() == length.map_or(0, |length| length.parse().expect("a number")) {
                break (head.to_owned(), body.to_owned());
            }
        }
        assert!(count > 0, "the request ends early");
    };
    assert!(head.contains(&format!("\r\nAuthorization: Bearer {TOKEN}\r\n")), "{head}");
    let line = head.lines().next().expect("a first line");
    let (status, answer) = answer(line, &body, &mut objects.lock().expect("nobody panics with it"));
    write!(stream, "HTTP/1.0 {status}\r\nContent-Type: application/json\r\n\r\n{answer}")?;
    stream.close();
    stream.flush()
}

fn answer(line: &str, body: &str, objects: &mut Objects) -> (&'static str, String) {
    const PODS: &str = "/api/v1/namespaces/stores/pods";
    let path = line.split(' ').nth(1).expect("a path");
    if objects.is_broken {
        return ("500 Internal Server Error", r#"{"message":"etcd has no leader"}"#.to_owned());
    }
    if path == "/apis/apps/v1/namespaces/stores/statefulsets/raft/scale" {
        return match objects.replicas {
            // As long as pods start or end, the status says something else.
            Some(replicas) => (
                "200 OK",
                format!(r#"{{"status":{{"replicas":4}}, "spec":{{"replicas":{replicas}}}}}"#),
            ),
            None => {
                ("404 Not Found", r#"{"message":"statefulsets \"raft\" not found"}"#.to_owned())
            }
        };
    }
    if line.starts_with("GET") && path == format!("{PODS}?labelSelector=raftkv%2Frole%3Dleader") {
        let labelled = objects.pods.iter().filter(|(_, has_label)| **has_label);
        let item = |name: &String| format!(r#"{{"metadata":{{"name":"{name}","labels":{{}}}}}}"#);
        let items: Vec<String> = labelled.map(|(name, _)| item(name)).collect();
        return ("200 OK", format!(r#"{{"kind":"PodList","items":[{}]}}"#, items.join(",")));
    }
    let name = path.strip_prefix(&format!("{PODS}/")).expect("a pod");
    assert!(line.starts_with("PATCH"), "{line}");
    let has_label = match body {
        r#"{"metadata":{"labels":{"raftkv/role":"leader"}}}"# => true,
        r#"{"metadata":{"labels":{"raftkv/role":null}}}"# => false,
        other => panic!("{other}"),
    };
    objects.changes += 1;
    objects.pods.insert(name.to_owned(), has_label);
    ("200 OK", "{}".to_owned())
}

fn wants_to_leave(folder: &Path) -> bool {
    let file = folder.join(LEAVE_FILE);
    let is_there = file.exists();
    if is_there {
        fs::remove_file(file).expect("it was just there");
    }
    is_there
}

/// Promise: In Kubernetes, only scaled-down pods leave, and only the leader is labelled.
#[test]
fn only_a_pod_that_the_set_will_not_start_again_leaves() {
    for host in ["127.0.0.1", "::1"] {
        let stand_in = StandIn::start(host, &format!("scale-{}", host.len()));
        let ask = |ordinal, replicas| {
            stand_in.objects().replicas = replicas;
            let said = leave_if_scaled_down(&stand_in.api, "raft", ordinal, &stand_in.folder);
            (said, wants_to_leave(&stand_in.folder))
        };
        let (said, leaves) = ask(3, Some(3));
        let told =
            "raft-3 leaves the cluster when it is stopped: StatefulSet raft shall have 3 replicas";
        assert_eq!((said.as_deref(), leaves), (Ok(told), true));
        assert!(ask(4, Some(1)).1 && ask(1, Some(1)).1);
        // A rolling restart, a drain, a deleted pod; then a cluster that is switched off.
        for (ordinal, replicas) in [(3, 5), (2, 3), (0, 1), (0, 0), (2, 0)] {
            let (said, leaves) = ask(ordinal, Some(replicas));
            assert!(said.is_ok_and(|said| said.contains("stays a member")) && !leaves);
        }
        let (said, leaves) = ask(3, None);
        let why = said.expect_err("there is no such set");
        assert!(why.contains("404 Not Found") && why.contains("not found") && !leaves, "{why}");
    }
}

/// Promise: In Kubernetes, only scaled-down pods leave, and only the leader is labelled.
#[test]
fn an_api_that_hangs_or_is_somebody_else_changes_nothing() {
    let stand_in = StandIn::start("127.0.0.1", "hangs");
    let other = StandIn::start("127.0.0.1", "other");
    let ask = |api: &Api| {
        let said = leave_if_scaled_down(api, "raft", 3, &stand_in.folder);
        assert!(!wants_to_leave(&stand_in.folder));
        said.expect_err("it has no answer")
    };
    let account = other.api.account.clone();
    let why = ask(&Api { account, ..stand_in.api.clone() });
    assert!(why.contains("another CA"), "{why}");
    let silent = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let port = silent.local_addr().expect("it is bound").port();
    let began = Instant::now();
    let why = ask(&Api { port, ..stand_in.api.clone() });
    assert!(why.contains("has not answered within 5s"), "{why}");
    assert!(began.elapsed() < Duration::from_secs(8), "{:?}", began.elapsed());
}

/// Promise: In Kubernetes, only scaled-down pods leave, and only the leader is labelled.
#[test]
fn the_hook_succeeds_where_there_is_no_api() {
    let mut hook = Command::new(env!("CARGO_BIN_EXE_srvraft"));
    hook.env_clear().env("MINOMBREPOD", "raft-3").arg("leave-if-scaled-down");
    let (status, said, errors) = run(&mut hook);
    assert_eq!(status, Some(0), "{errors}");
    assert!(said.starts_with("raft-3 stays a member: "), "{said}");
}

/// Promise: In Kubernetes, only scaled-down pods leave, and only the leader is labelled.
#[test]
fn the_pod_of_the_leader_has_the_label_and_no_other_pod() {
    // As with nodes that have no `/leader`, the client has to find the leader.
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    labels_follow_the_leader("label", cluster, Vec::new());
}

#[test]
fn the_label_follows_the_leader_without_a_password() {
    let cluster = Cluster::start(3, &QUICK);
    let users = "ACL SETUSER admin on >a-password-that-is-long-enough ~* +@all\n\
                 ACL SETUSER default off\n";
    let leader = cluster.await_leader();
    assert_eq!(cluster.nc(leader, users), "+OK\r\n+OK\r\n");
    assert!(cluster.client().leader_status().is_err());
    let port = |node| ("127.0.0.1".to_owned(), cluster.port(node).parse().expect("a port"));
    let http_ports = (0..3).map(port).collect();
    labels_follow_the_leader("label-users", cluster, http_ports);
}

/// The running node that answers `GET /leader` with 200.
fn await_leader_over_http(cluster: &Cluster) -> usize {
    let mut leader = None;
    await_condition("a node to say that it leads", || {
        leader = cluster.running().into_iter().find(|node| {
            let answer = cluster.nc(*node, "GET /leader HTTP/1.0\r\n\r\n");
            answer.contains(" 200 OK\r\n") && answer.ends_with(&format!("\r\nraft-{node}\n"))
        });
        leader.is_some()
    });
    leader.expect("it was awaited")
}

fn labels_follow_the_leader(name: &str, mut cluster: Cluster, http_ports: Vec<(String, u16)>) {
    let stand_in = StandIn::start("127.0.0.1", name);
    let leader = await_leader_over_http(&cluster);
    stand_in.objects().pods.insert("other-raft-0".to_owned(), true);
    stand_in.objects().is_broken = true;
    let stop = Arc::new(AtomicBool::new(false));
    let keeper = {
        let (stop, api, mut client) = (Arc::clone(&stop), stand_in.api.clone(), cluster.client());
        let wait = move |duration: Duration| {
            thread::sleep(duration / 10);
            if stop.load(Ordering::Relaxed) {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        thread::spawn(move || leader_label::keep_over_http(http_ports, &mut client, &api, &wait))
    };
    let await_label = |leader: usize| {
        await_condition(&format!("raft-{leader} alone to have the label"), || {
            let labelled = |(name, has_label): (&String, &bool)| has_label.then(|| name.clone());
            let labelled: Vec<String> =
                stand_in.objects().pods.iter().filter_map(labelled).collect();
            labelled == ["other-raft-0".to_owned(), format!("raft-{leader}")]
        });
    };
    stand_in.objects().is_broken = false;
    await_label(leader);
    assert_eq!(stand_in.objects().changes, 1, "what is right is not changed");
    cluster.kill(leader);
    let successor = await_leader_over_http(&cluster);
    await_label(successor);
    // Its pod was started again.
    stand_in.objects().pods.insert(format!("raft-{successor}"), false);
    await_label(successor);
    stop.store(true, Ordering::Relaxed);
    keeper.join().expect("it ends when it is told to");
}
