//! Starts and stops the servers. They run on loopback with their usual durable settings, and share one
//! folder.

use crate::delay::Forwarder;
use crate::process;
use crate::wire::{Etcd, Received, Resp, Wire};
use raftkv::client::{Client, ClientConfig};
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// How long a cluster may take to accept a write.
const START_PATIENCE: Duration = Duration::from_secs(60);
/// How long nodes may take for what grows with their data, and how often they are asked meanwhile.
const DATA_TIMEOUT: Duration = Duration::from_secs(300);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    Raftkv,
    /// Another build of raftkv, to compare with.
    Before,
    /// Valkey or Redis.
    Redis,
    Etcd,
}

impl Kind {
    pub const ALL: [Kind; 4] = [Kind::Raftkv, Kind::Before, Kind::Redis, Kind::Etcd];

    pub fn name(self) -> &'static str {
        match self {
            Kind::Raftkv => "raftkv",
            Kind::Before => "before",
            Kind::Redis => "redis",
            Kind::Etcd => "etcd",
        }
    }

    /// The number of nodes in the comparison. Redis has one.
    pub fn nodes(self) -> usize {
        if self == Kind::Redis { 1 } else { 3 }
    }

    fn is_raftkv(self) -> bool {
        matches!(self, Kind::Raftkv | Kind::Before)
    }

    pub fn speaks_resp(self) -> bool {
        self.is_raftkv() || self == Kind::Redis
    }

    pub fn wire(self) -> Box<dyn Wire> {
        match self {
            Kind::Raftkv | Kind::Before | Kind::Redis => Box::new(Resp::default()),
            Kind::Etcd => Box::new(Etcd::default()),
        }
    }
}

/// How a cluster differs from the usual one.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Setup {
    /// More words for the command line of each node.
    pub flags: &'static [&'static str],
    /// The delay between the nodes. It does not concern clients.
    pub round_trip: Duration,
    /// Instead of [`Kind::nodes`]. The further nodes of Redis are its asynchronous replicas.
    pub nodes: Option<usize>,
    pub safety: Safety,
}

/// When a client of Redis takes a write for done.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Safety {
    /// At once. Redis syncs every second.
    EverySecond,
    /// When the primary has synced it.
    #[default]
    Synced,
    /// When `WAITAOF` says that a replica has synced it, too.
    Replicated,
}

struct Node {
    child: Option<Child>,
    client: SocketAddr,
    command: Vec<String>,
    log: PathBuf,
}

pub struct Cluster {
    pub kind: Kind,
    nodes: Vec<Node>,
    folder: PathBuf,
    _links: Vec<Forwarder>,
}

impl Cluster {
    /// Starts all nodes with empty folders, and waits until one of them accepts writes.
    pub fn start(kind: Kind, nodes: usize, program: &Path, data: &Path) -> Result<Self, String> {
        Self::start_with(kind, nodes, program, data, Setup::default())
    }

    pub fn start_with(
        kind: Kind,
        nodes: usize,
        program: &Path,
        data: &Path,
        setup: Setup,
    ) -> Result<Self, String> {
        let folder = data.join(format!("raftkv-bench-{}-{}", kind.name(), std::process::id()));
        let _ = fs::remove_dir_all(&folder);
        fs::create_dir_all(&folder).map_err(|error| format!("{}: {error}", folder.display()))?;
        let ports = free_ports(nodes * 3);
        let address = |at: usize| SocketAddr::from(([127, 0, 0, 1], ports[at]));
        let links = (0..nodes).filter(|_| !setup.round_trip.is_zero()).map(|number| {
            let back = address(number * 3 + peer_port(kind));
            Forwarder::start(address(number * 3 + FORWARDER_PORT), back, setup.round_trip)
        });
        let links = links.collect::<Result<_, _>>().map_err(|error| error.to_string())?;
        let nodes = (0..nodes)
            .map(|number| Node {
                child: None,
                client: address(number * 3),
                command: command(kind, number, &ports, &folder, program, setup),
                log: folder.join(format!("{number}.log")),
            })
            .collect();
        let mut cluster = Cluster { kind, nodes, folder, _links: links };
        (0..cluster.nodes.len()).try_for_each(|number| cluster.spawn(number))?;
        let leader = cluster.nodes[cluster.await_writable()?].client;
        if kind == Kind::Redis {
            let online =
                || ask(leader, b"INFO replication\r\nQUIT\r\n").matches("state=online").count();
            await_that("the replicas are online", || online() + 1 == cluster.nodes.len())?;
        }
        Ok(cluster)
    }

    /// It is removed with the cluster.
    pub fn folder(&self) -> &Path {
        &self.folder
    }

    pub fn spawn(&mut self, number: usize) -> Result<(), String> {
        let node = &mut self.nodes[number];
        let output = |append| {
            File::options().create(true).append(append).open(&node.log).map_err(|e| e.to_string())
        };
        let child = Command::new(&node.command[0])
            .args(&node.command[1..])
            .stdin(Stdio::null())
            .stdout(output(true)?)
            .stderr(output(true)?)
            .spawn()
            .map_err(|error| format!("{}: {error}", node.command[0]))?;
        node.child = Some(child);
        Ok(())
    }

    pub fn pids(&self) -> Vec<u32> {
        self.nodes.iter().filter_map(|node| node.child.as_ref()).map(Child::id).collect()
    }

    pub fn addresses(&self) -> Vec<SocketAddr> {
        self.nodes.iter().map(|node| node.client).collect()
    }

    pub fn signal(&self, number: usize, signal: Signal) {
        if let Some(child) = &self.nodes[number].child {
            let _ = kill_process(Pid::from_child(child), signal);
        }
    }

    pub fn signal_all(&self, signal: Signal) {
        (0..self.nodes.len()).for_each(|number| self.signal(number, signal));
    }

    /// Waits until a node has stopped by itself.
    pub fn await_exit(&mut self, number: usize) -> Result<(), String> {
        match self.nodes[number].child.take() {
            Some(mut child) => child.wait().map(|_| ()).map_err(|error| error.to_string()),
            None => Ok(()),
        }
    }

    /// Removes all that a stopped node has stored.
    pub fn wipe(&self, number: usize) -> Result<(), String> {
        let data = self.folder.join(number.to_string());
        fs::remove_dir_all(&data).map_err(|error| format!("{}: {error}", data.display()))
    }

    /// `kill -9`. Waits for the end of the process.
    pub fn kill(&mut self, number: usize) {
        if let Some(mut child) = self.nodes[number].child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
    }

    /// Memory of each node, in KiB.
    pub fn resident_kib(&self) -> Vec<u64> {
        self.pids().into_iter().map(process::resident_kib).collect()
    }

    /// Waits until the leader accepts a write, and returns its number.
    pub fn await_writable(&self) -> Result<usize, String> {
        let begun = Instant::now();
        while begun.elapsed() < START_PATIENCE {
            if let Some(leader) = self.leader()
                && self.try_put(leader, b"ready", Duration::from_secs(1)).is_ok()
            {
                return Ok(leader);
            }
            // An older build exits at a flag that it does not know.
            if self.pids().into_iter().all(process::has_exited) {
                break;
            }
            std::thread::sleep(Duration::from_millis(20));
        }
        let log = fs::read_to_string(&self.nodes[0].log).unwrap_or_default();
        let last = log.lines().last().unwrap_or_default();
        Err(format!("{} takes no writes; its log ends with: {last}", self.kind.name()))
    }

    /// The number of a node that does not lead, if there is one.
    pub fn follower(&self) -> Result<usize, String> {
        Ok((self.await_writable()? + 1) % self.nodes.len())
    }

    /// The highest commit index among the nodes of raftkv. For other servers, it is 0.
    pub fn commit_index(&self) -> u64 {
        let nodes = self.nodes.iter().filter(|_| self.kind.is_raftkv());
        let indexes = nodes.filter_map(|node| info(node.client, "raft_commit_index")?.parse().ok());
        indexes.max().unwrap_or(0)
    }

    pub fn has_applied(&self, number: usize, index: u64) -> bool {
        let applied = || info(self.nodes[number].client, "raft_last_applied")?.parse::<u64>().ok();
        index == 0 || applied().is_some_and(|applied| applied >= index)
    }

    /// Waits until all nodes have applied what is committed now.
    pub fn await_applied(&self) -> Result<(), String> {
        let index = self.commit_index();
        await_that("all nodes catch up", || {
            (0..self.nodes.len()).all(|n| self.has_applied(n, index))
        })
    }

    /// Makes raftkv's leader take a snapshot, by beginning a backup. Waits until it has also removed the
    /// log that it no longer needs.
    pub fn take_snapshot(&self) -> Result<(), String> {
        let leader = self.nodes[self.await_writable()?].client;
        let mut client = Client::new(ClientConfig::new([leader.to_string()]));
        client.begin_backup().map_err(|error| format!("snapshot: {error}"))?;
        await_that("the snapshot ends", || {
            info(leader, "raft_snapshot_in_progress").as_deref() == Some("0")
        })
    }

    /// Waits until no node takes a snapshot or rewrites its log, as they do after a load.
    pub fn await_quiet(&self) -> Result<(), String> {
        let fields: &[&str] = match self.kind {
            Kind::Raftkv | Kind::Before => &["raft_snapshot_in_progress"],
            Kind::Redis => &["aof_rewrite_in_progress", "aof_rewrite_scheduled"],
            Kind::Etcd => &[],
        };
        let is_busy = |node| fields.iter().any(|field| info(node, field).as_deref() == Some("1"));
        await_that("the snapshots end", || !self.addresses().into_iter().any(is_busy))
    }

    /// Writes once, over a new connection.
    pub fn try_put(&self, number: usize, key: &[u8], patience: Duration) -> Result<(), String> {
        try_put(self.kind, self.nodes[number].client, key, patience)
    }

    /// The number of the leader, as the nodes say.
    pub fn leader(&self) -> Option<usize> {
        if self.kind == Kind::Redis {
            return Some(0);
        }
        (0..self.nodes.len()).find(|number| self.leads(*number))
    }

    fn leads(&self, number: usize) -> bool {
        let client = self.nodes[number].client;
        match self.kind {
            Kind::Redis => true,
            Kind::Raftkv | Kind::Before => {
                ask(client, b"INFO raft\r\nQUIT\r\n").contains("role:leader")
            }
            Kind::Etcd => metrics(client).contains("\netcd_server_is_leader 1"),
        }
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        self.signal_all(Signal::CONT);
        // A build of scripts/profile.sh writes its counts when it ends in order.
        self.signal_all(if self.kind == Kind::Raftkv { Signal::TERM } else { Signal::KILL });
        for number in 0..self.nodes.len() {
            let _ = self.await_exit(number);
        }
        let _ = fs::remove_dir_all(&self.folder);
    }
}

/// Writes once over a new connection. The answer must come within `patience`.
pub fn try_put(
    kind: Kind,
    target: SocketAddr,
    key: &[u8],
    patience: Duration,
) -> Result<(), String> {
    let until = Instant::now() + patience;
    let mut stream = TcpStream::connect_timeout(&target, patience).map_err(|e| e.to_string())?;
    let mut wire = kind.wire();
    let mut out = Vec::new();
    wire.greet(&mut out);
    let (mut inbox, mut asked) = (Vec::new(), false);
    let mut buffer = [0; 4096];
    loop {
        if wire.is_ready() && !asked {
            wire.put(key, b"value", &mut out);
            asked = true;
        }
        stream.write_all(&out).map_err(|error| error.to_string())?;
        out.clear();
        let left = until.saturating_duration_since(Instant::now());
        if left.is_zero() {
            return Err("no answer in time".to_string());
        }
        stream.set_read_timeout(Some(left)).map_err(|error| error.to_string())?;
        let count = stream.read(&mut buffer).map_err(|error| error.to_string())?;
        if count == 0 {
            return Err("closed".to_string());
        }
        inbox.extend_from_slice(&buffer[..count]);
        loop {
            match wire.receive(&inbox, &mut out)? {
                Received::NeedMore => break,
                Received::Passed(consumed) => drop(inbox.drain(..consumed)),
                Received::Answer { result, .. } => return result,
            }
        }
    }
}

/// What a server answers until it closes the connection or falls silent.
pub fn ask(target: SocketAddr, words: &[u8]) -> String {
    let mut said = Vec::new();
    let patience = Duration::from_millis(500);
    if let Ok(mut stream) = TcpStream::connect_timeout(&target, patience) {
        let _ = stream.set_read_timeout(Some(patience));
        let _ = stream.write_all(words);
        let _ = stream.read_to_end(&mut said);
    }
    String::from_utf8_lossy(&said).into_owned()
}

/// One field of a node's `INFO`.
pub fn info(target: SocketAddr, name: &str) -> Option<String> {
    let said = ask(target, b"INFO\r\nQUIT\r\n");
    said.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':')).map(String::from)
}

pub fn await_that(what: &str, condition: impl Fn() -> bool) -> Result<(), String> {
    let begun = Instant::now();
    while !condition() {
        if begun.elapsed() > DATA_TIMEOUT {
            return Err(format!("waited {} s in vain until {what}", DATA_TIMEOUT.as_secs()));
        }
        std::thread::sleep(POLL_INTERVAL);
    }
    Ok(())
}

/// A server's answer to Prometheus, with its head.
pub fn metrics(target: SocketAddr) -> String {
    ask(target, b"GET /metrics HTTP/1.0\r\n\r\n")
}

fn free_ports(count: usize) -> Vec<u16> {
    // Binds all at the same time, so that no port comes twice.
    let listeners: Vec<TcpListener> =
        (0..count).map(|_| TcpListener::bind("127.0.0.1:0").expect("a free port")).collect();
    listeners.iter().map(|listener| listener.local_addr().expect("bound").port()).collect()
}

/// The place of a forwarder's port among the three of its node.
const FORWARDER_PORT: usize = 2;

/// The place of the port at which a node listens for its peers. raftkv and Redis have one port for everything.
fn peer_port(kind: Kind) -> usize {
    if kind.speaks_resp() { 0 } else { 1 }
}

/// The command line of a node. `ports` has three for each node.
fn command(
    kind: Kind,
    number: usize,
    ports: &[u16],
    folder: &Path,
    program: &Path,
    setup: Setup,
) -> Vec<String> {
    let data = folder.join(number.to_string());
    fs::create_dir_all(&data).expect("a folder for data");
    let nodes = ports.len() / 3;
    let (client, peer) = (ports[number * 3], ports[number * 3 + 1]);
    let dialled_port = if setup.round_trip.is_zero() { peer_port(kind) } else { FORWARDER_PORT };
    let dialled = |node: usize| ports[node * 3 + dialled_port];
    let data_text = data.display().to_string();
    let split = |flags: String| flags.split(' ').map(String::from).collect::<Vec<_>>();
    let arguments: Vec<String> = match kind {
        Kind::Raftkv | Kind::Before => {
            let peers: Vec<String> =
                (0..nodes).map(|n| format!("raft-{n}=127.0.0.1:{}", dialled(n))).collect();
            // The limit is for a large `--clients`, and for the connections that observe the nodes.
            let flags = format!(
                "raft-{number} --listen 127.0.0.1:{client} --peers {} --connections-max 10100",
                peers.join(",")
            );
            [split(flags), vec!["--data-dir".into(), data_text]].concat()
        }
        Kind::Redis => {
            let sync = if setup.safety == Safety::EverySecond { "everysec" } else { "always" };
            let mut flags =
                format!("--bind 127.0.0.1 --port {client} --appendonly yes --appendfsync {sync}");
            if number > 0 {
                flags += &format!(" --replicaof 127.0.0.1 {}", dialled(0));
            }
            [split(flags), vec!["--save".into(), String::new(), "--dir".into(), data_text]].concat()
        }
        Kind::Etcd => {
            let url = |port: u16| format!("http://127.0.0.1:{port}");
            let initial: Vec<String> =
                (0..nodes).map(|n| format!("n{n}={}", url(dialled(n)))).collect();
            vec![
                format!("--name=n{number}"),
                format!("--data-dir={data_text}"),
                format!("--listen-client-urls={}", url(client)),
                format!("--advertise-client-urls={}", url(client)),
                format!("--listen-peer-urls={}", url(peer)),
                format!("--initial-advertise-peer-urls={}", url(dialled(number))),
                format!("--initial-cluster={}", initial.join(",")),
                "--log-level=error".into(),
            ]
        }
    };
    let flags = setup.flags.iter().map(|flag| flag.to_string());
    [program.display().to_string()].into_iter().chain(arguments).chain(flags).collect()
}
