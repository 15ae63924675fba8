//! A real `kube-apiserver` that keeps its objects in three nodes, with the real `kubectl` and `helm` as
//! its clients. There are no controllers and no kubelet, so no pod runs.

use crate::support::processes::{Cluster, STEADY, await_condition, free_ports, run};
use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// Starting takes an API server many seconds of CPU time.
const START_TIMEOUT: Duration = Duration::from_secs(120);

/// Kills its process when it is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        self.0.kill().expect("the process is ours");
        self.0.wait().expect("the process ends");
    }
}

struct ApiServer {
    process: Running,
    /// Keys, logs and the caches of the clients. The store's cluster removes it with its own directory.
    home: PathBuf,
}

impl ApiServer {
    fn start(store: &Cluster) -> Self {
        let home = store.data_dir(0).with_file_name("kubernetes");
        fs::create_dir_all(home.join(".kube")).expect("a directory for the test");
        let (port, token) = (free_ports(1)[0], format!("{:032x}", fastrand::u128(..)));
        let users = format!("{token},admin,admin,system:masters\n");
        fs::write(home.join("users.csv"), users).expect("a new file");
        fs::write(home.join(".kube/config"), kubeconfig(port, &token)).expect("a new file");
        let (status, _, errors) = run(Command::new("openssl").current_dir(&home).args([
            "genrsa",
            "-out",
            "accounts.key",
        ]));
        assert_eq!(status, Some(0), "{errors}");

        let nodes: Vec<String> =
            (0..3).map(|node| format!("http://{}", store.address(node))).collect();
        let process = isolated("kube-apiserver", &home)
            .current_dir(&home)
            .args(["--etcd-servers", &nodes.join(","), "--secure-port", &port.to_string()])
            .args(["--bind-address=127.0.0.1", "--advertise-address=127.0.0.1"])
            // The endpoints of the Service `kubernetes` cannot be on loopback.
            .args(["--endpoint-reconciler-type=none", "--service-cluster-ip-range=10.96.0.0/16"])
            .args(["--cert-dir=.", "--token-auth-file=users.csv", "--authorization-mode=RBAC"])
            .arg("--service-account-issuer=https://127.0.0.1")
            .arg("--service-account-key-file=accounts.key")
            .arg("--service-account-signing-key-file=accounts.key")
            .stderr(File::create(home.join("log")).expect("a new file"))
            .spawn()
            .expect("kube-apiserver starts");
        let mut server = ApiServer { process: Running(process), home };
        server.await_ready();
        server
    }

    fn await_ready(&mut self) {
        let deadline = Instant::now() + START_TIMEOUT;
        // The namespace `default` is made in the background, and readiness does not wait for it.
        for path in ["/readyz", "/api/v1/namespaces/default"] {
            while let (Some(1), _, errors) =
                run(&mut self.command(&format!("kubectl get --raw {path}")))
            {
                let exit = self.process.0.try_wait().expect("the process is ours");
                assert!(exit.is_none() && Instant::now() < deadline, "{exit:?}: {errors}");
                std::thread::sleep(Duration::from_millis(500));
            }
        }
    }

    /// A client of this server, in the root of the repository. No word of `line` has a space in it.
    fn command(&self, line: &str) -> Command {
        let mut words = line.split_whitespace();
        let mut command = isolated(words.next().expect("a program"), &self.home);
        command.current_dir(env!("CARGO_MANIFEST_DIR")).args(words);
        command
    }

    /// Runs a client that has to succeed, and returns its output.
    fn run(&self, line: &str) -> String {
        let (status, output, errors) = run(&mut self.command(line));
        assert_eq!(status, Some(0), "{line}: {output}{errors}");
        output
    }

    /// One field of an object in the namespace `store`.
    fn field(&self, object: &str, path: &str) -> String {
        self.run(&format!("kubectl -n store get {object} -o jsonpath={{{path}}}"))
    }

    fn assert_only_on_loopback(&self) {
        let (_, sockets, errors) = run(Command::new("ss").arg("-Htuanp"));
        let owner = format!("pid={},", self.process.0.id());
        let own: Vec<&str> = sockets.lines().filter(|line| line.contains(&owner)).collect();
        assert!(own.iter().any(|line| line.contains("LISTEN")), "{sockets}{errors}");
        let is_loopback =
            |text: &str| text.parse().is_ok_and(|at: SocketAddr| at.ip().is_loopback());
        for line in own {
            let [_, state, _, _, local, peer, ..] = line.split_whitespace().collect::<Vec<_>>()[..]
            else {
                panic!("{line}")
            };
            assert!(is_loopback(local) && (state == "LISTEN" || is_loopback(peer)), "{line}");
        }
    }
}

impl Drop for ApiServer {
    fn drop(&mut self) {
        if std::thread::panicking() {
            let log = fs::read_to_string(self.home.join("log")).unwrap_or_default();
            eprintln!("--- log of kube-apiserver\n{log}");
        }
    }
}

/// A program that sees neither the user's kubeconfig, which may name a real cluster, nor a proxy.
fn isolated(program: &str, home: &Path) -> Command {
    let mut command = Command::new(program);
    let path = std::env::var_os("PATH").expect("there is a PATH");
    command.env_clear().env("PATH", path).env("HOME", home).stdin(Stdio::null());
    command.env("KUBECONFIG", home.join(".kube/config"));
    command
}

/// The server writes its own certificate to `apiserver.crt`.
fn kubeconfig(port: u16, token: &str) -> String {
    format!(
        "apiVersion: v1
kind: Config
current-context: test
contexts: [{{name: test, context: {{cluster: test, user: admin}}}}]
users: [{{name: admin, user: {{token: '{token}'}}}}]
clusters:
  - name: test
    cluster: {{server: 'https://127.0.0.1:{port}', certificate-authority: ../apiserver.crt}}
"
    )
}

/// One test, because the server's start costs more than all the rest.
#[test]
#[ignore = "needs kube-apiserver, kubectl, helm, openssl and ss"]
fn kubernetes_keeps_its_objects_in_raftkv_and_accepts_our_manifests() {
    let mut store = Cluster::start(3, &STEADY);
    store.await_leader();
    let server = ApiServer::start(&store);
    server.assert_only_on_loopback();
    apply_manifests(&server);
    install_and_upgrade_chart(&server);
    take_production_values(&server);
    kill_each_node_as_leader(&server, &mut store);
    assert_eq!(server.field("statefulset/raft", ".spec.replicas"), "3");
    assert!(server.run("helm -n store status raft").contains("STATUS: deployed"));
    server.assert_only_on_loopback();
}

fn apply_manifests(server: &ApiServer) {
    // A controller would make this account, without which no pod is admitted.
    server.run("kubectl create serviceaccount default");
    server.run("kubectl label namespace default pod-security.kubernetes.io/enforce=restricted");
    let created = server.run("kubectl apply -f kubernetes/raftkv.yaml");
    assert!(created.contains("statefulset.apps/raft created"), "{created}");
    // The kustomization describes the same objects, so it changes nothing.
    server.run("kubectl apply -k kubernetes");
    assert_eq!(server.run("kubectl get statefulset raft -o jsonpath={.metadata.generation}"), "1");
}

fn install_and_upgrade_chart(server: &ApiServer) {
    let upgrade = "helm -n store upgrade raft kubernetes/chart --reuse-values --server-side=true \
        --force-conflicts --set";
    // Helm 3 installs on the client's side, and Helm 4 keeps that method unless it is told otherwise.
    server.run(
        "helm install raft kubernetes/chart --namespace store --create-namespace \
         --server-side=false --set clusterSecret.enabled=true",
    );
    assert_eq!(server.field("statefulset/raft", ".spec.replicas"), "3");
    let secret = server.field("secret/raft-cluster", ".data.secret");
    assert!(!secret.is_empty());
    assert!(!server.field("secret/raft-auth", ".data.redis-password").is_empty());

    // An upgrade keeps the secret and the number of nodes, and leaves somebody else's claim alone.
    server.run("kubectl -n store scale statefulset raft --replicas 5");
    server.run("kubectl -n store set image statefulset/raft servidor=localhost:5001/server:1");
    server.run("kubectl -n store create -f kubernetes/components/backup/claim.yaml");
    server.run(&format!("{upgrade} backup.enabled=true,image.server=localhost:5001/server:2"));
    let image = server.field("statefulset/raft", ".spec.template.spec.containers[0].image");
    assert_eq!(image, "localhost:5001/server:2");
    assert_eq!(server.field("cronjob/raft-backup", ".spec.schedule"), "0 3 * * *");
    assert_eq!(server.field("statefulset/raft", ".spec.replicas"), "5");
    assert_eq!(server.field("secret/raft-cluster", ".data.secret"), secret);
    assert!(!server.field("pvc/raft-backups", ".metadata.labels").contains("Helm"));

    // This is how docs/guides/kubernetes.md grows the volumes. The new StatefulSet has a pod for each.
    let claim = fs::read_to_string("kubernetes/components/backup/claim.yaml").expect("it exists");
    let file = server.home.join("claim.yaml");
    fs::write(&file, claim.replace("raft-backups", "data-raft-4")).expect("a new file");
    server.run(&format!("kubectl -n store create -f {}", file.display()));
    server.run("kubectl -n store delete statefulset raft");
    server.run(&format!("{upgrade} storage.size=40Gi"));
    assert_eq!(server.field("statefulset/raft", ".spec.replicas"), "5");
    server.run("kubectl -n store scale statefulset raft --replicas 7");
    server.run(&format!("{upgrade} replicas=3"));
    let size = ".spec.volumeClaimTemplates[0].spec.resources.requests.storage";
    assert_eq!(server.field("statefulset/raft", size), "40Gi");

    // Pods on several machines could not mount the claim of the backups, and there is a cluster already.
    server.run(&format!("{upgrade} startFrom.file=monday.backup"));
    assert!(!server.field("statefulset/raft", ".spec.template.spec").contains("raft-backups"));
    assert_eq!(server.run("kubectl -n store get jobs -o name"), "");
}

/// What the chart decides by looking at the cluster. `releases.py` has the rest.
fn take_production_values(server: &ApiServer) {
    let chart = "-n store jobs kubernetes/chart";
    let production = "--values kubernetes/chart/values-production.yaml";
    let upgrade = format!("helm upgrade {chart} {production} --set fullnameOverride=jobs");
    let assert_refused = |line: &str, advice: &str| {
        let (status, _, errors) = run(&mut server.command(line));
        assert!(status == Some(1) && errors.contains(advice), "{line}: {errors}");
    };
    assert_refused(&format!("helm install {chart}"), "set fullnameOverride to another name");
    let small = "--set fullnameOverride=jobs,storage.size=1Gi";
    server.run(&format!("helm install {chart} {small},auth.enabled=false"));
    // The default password would shut out the clients of this cluster.
    assert_refused(&format!("helm upgrade {chart} {small}"), "protectedMode=false");
    assert_refused(&format!("{upgrade}-renamed"), "set fullnameOverride=jobs");

    // Running nodes would refuse the first one that demands a secret.
    let status = r#"--subresource status -p {"status":{"replicas":3,"readyReplicas":3}}"#;
    server.run(&format!("kubectl -n store patch statefulset jobs {status}"));
    assert_refused(&upgrade, "clusterSecret.optional=true");
    let notes = server.run(&format!("{upgrade},clusterSecret.optional=true"));
    assert!(notes.contains("@jobs-clients.store.svc.cluster.local:6379"), "{notes}");
    assert!(notes.contains("the volumes have 1Gi"), "{notes}");
    let password = server.field("secret/jobs-auth", ".data.redis-password");
    assert!(!password.is_empty());

    server.run(&upgrade);
    // A bound claim cannot be replaced, but it still follows the values, also in a rollback.
    server.run(r#"kubectl -n store patch pvc jobs-archive -p {"spec":{"volumeName":"bound"}}"#);
    server.run(&format!("{upgrade} --force-replace --server-side=false"));
    server.run(&format!("{upgrade},archive.directory=second"));
    assert!(server.field("pvc/jobs-archive", ".metadata.annotations").contains("second"));
    server.run("helm -n store rollback jobs 2");
    server.run("helm -n store uninstall jobs");
    assert_eq!(server.field("secret/jobs-auth", ".data.redis-password"), password);
    assert_eq!(server.field("pvc/jobs-archive", ".metadata.deletionTimestamp"), "");
}

/// The API server watches at one node of its choice, so every node has to die once.
fn kill_each_node_as_leader(server: &ApiServer, store: &mut Cluster) {
    let events = server.home.join("events");
    let mut watch = server.command("kubectl -n store get configmaps --watch -o name");
    watch.stdout(File::create(&events).expect("a new file"));
    let _watch = Running(watch.spawn().expect("kubectl starts"));
    let mut names = String::new();
    let mut create = |name: &str| {
        server.run(&format!("kubectl -n store create configmap {name} --from-literal=name={name}"));
        names += &format!("configmap/{name}\n");
        await_condition(&format!("the watch to show {names:?}, each once"), || {
            fs::read_to_string(&events).expect("the file is there") == names
        });
    };
    create("first");
    for node in 0..3 {
        if store.await_leader() != node {
            assert_eq!(store.nc(node, &format!("RAFT TRANSFER raft-{node}\n")), "+OK\r\n");
        }
        assert_eq!(store.await_leader(), node);
        store.kill(node);
        store.await_leader();
        create(&format!("without-{node}"));
        store.start_node(node);
        store.await_same_applied();
    }
    // A single object is read from the store, not from the API server's cache.
    for name in ["first", "without-0", "without-1", "without-2"] {
        assert_eq!(server.field(&format!("configmap/{name}"), ".data.name"), name);
    }
}
