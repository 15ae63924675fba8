//! Real `srvraft` processes on loopback, for tests that kill, pause and restart them.
//!
//! Every wait is for a condition, and has a deadline. When the cluster is dropped, it kills by process
//! id all that it started, even after a failed assertion.

pub mod archiver;
pub mod forger;
pub mod http;
mod observed;
mod program;
pub mod redis;

pub use observed::{Info, QUICK, STEADY};
pub use program::Program;
pub use std::net::TcpStream as Stream;

use raftkv::client::{Client, ClientConfig};
use raftkv_net::ResolverConfig;
use rustix::process::{Pid, Signal, kill_process};
use socket2::{Domain, SockRef, Socket, Type};
use std::fs::{self, File};
use std::net::{SocketAddr, TcpStream};
use std::os::fd::OwnedFd;
use std::path::PathBuf;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

/// On a machine that works at all, no condition here takes longer.
pub const PATIENCE: Duration = Duration::from_secs(30);

pub struct Cluster {
    dir: PathBuf,
    ports: Vec<u16>,
    /// The address of each node: 127.0.0.1, unless a test has moved it.
    hosts: Vec<String>,
    /// How nodes and clients look up names, if they know the nodes by name.
    names: Option<ResolverConfig>,
    /// How many nodes found the cluster. The others join.
    initial: usize,
    nodes: Vec<Option<Child>>,
    flags: Vec<String>,
}

impl Cluster {
    /// Starts `size` nodes, each with these flags.
    pub fn start(size: usize, flags: &[&str]) -> Self {
        let mut cluster = Cluster::stopped(size, flags);
        for node in 0..size {
            cluster.start_node(node);
        }
        cluster
    }

    pub fn stopped(size: usize, flags: &[&str]) -> Self {
        Cluster::with_joiners(size, size, flags)
    }

    /// `size` nodes that are not started yet. The first `initial` found the cluster.
    pub fn with_joiners(size: usize, initial: usize, flags: &[&str]) -> Self {
        static CLUSTERS: AtomicU32 = AtomicU32::new(0);
        let number = CLUSTERS.fetch_add(1, Ordering::Relaxed);
        let name = format!("raftkv-test-{}-{number}", std::process::id());
        let dir = std::env::temp_dir().join(name);
        fs::create_dir_all(&dir).expect("a folder for the test");
        Cluster {
            dir,
            ports: free_ports(size),
            hosts: vec!["127.0.0.1".to_string(); size],
            names: None,
            initial,
            nodes: (0..size).map(|_| None).collect(),
            flags: flags.iter().map(|flag| flag.to_string()).collect(),
        }
    }

    pub fn size(&self) -> usize {
        self.ports.len()
    }

    pub fn address(&self, node: usize) -> String {
        format!("{}:{}", self.hosts[node], self.ports[node])
    }

    pub fn port(&self, node: usize) -> String {
        self.ports[node].to_string()
    }

    /// From now on, new processes know the nodes as `raft-0.test` and so on, and look up these names.
    pub fn use_names(&mut self, resolver: ResolverConfig) {
        self.names = Some(resolver);
    }

    /// The host at which nodes and clients look for a node.
    fn known_as(&self, node: usize) -> String {
        match self.names {
            Some(_) => format!("raft-{node}.test:{}", self.ports[node]),
            None => self.address(node),
        }
    }

    /// Gives the node's next process another address: one in 127.0.0.0/8, or `[::1]`.
    pub fn move_to(&mut self, node: usize, host: &str) {
        assert!(self.nodes[node].is_none(), "raft-{node} runs");
        self.hosts[node] = host.to_string();
    }

    pub fn data_dir(&self, node: usize) -> PathBuf {
        self.dir.join(format!("raft-{node}"))
    }

    /// Flips a bit in byte 20,000 of the oldest log file of a stopped node.
    pub fn damage_log(&self, node: usize) {
        let files = fs::read_dir(self.data_dir(node)).expect("the data directory");
        let paths = files.map(|file| file.expect("an entry").path());
        let mut logs: Vec<_> =
            paths.filter(|path| path.display().to_string().contains("wal-")).collect();
        logs.sort();
        let mut bytes = fs::read(&logs[0]).expect("the log");
        bytes[20_000] ^= 0x10;
        fs::write(&logs[0], bytes).expect("the file is the test's own");
    }

    /// The command line of a node. Its output goes to a file beside its data.
    pub fn command(&self, node: usize) -> Command {
        let peers: Vec<String> =
            (0..self.initial).map(|id| format!("raft-{id}={}", self.known_as(id))).collect();
        let mut command = Command::new(env!("CARGO_BIN_EXE_srvraft"));
        command
            .arg(format!("raft-{node}"))
            .args(["--listen", &self.address(node), "--peers", &peers.join(",")])
            .args(["--advertise", &self.known_as(node)])
            .arg("--data-dir")
            .arg(self.data_dir(node))
            .args(&self.flags)
            .env_clear()
            .stdin(Stdio::null());
        if let Some(ResolverConfig { resolv_conf, hosts }) = &self.names {
            command.arg("--resolv-conf").arg(resolv_conf).arg("--hosts").arg(hosts);
        }
        command
    }

    pub fn start_node(&mut self, node: usize) {
        let command = self.command(node);
        self.start_command(node, command);
    }

    /// Starts a node with a changed [`Cluster::command`].
    pub fn start_command(&mut self, node: usize, mut command: Command) {
        command.stdin(Stdio::null());
        let log = File::options().create(true).append(true).open(self.log_path(node));
        self.start_with_output(node, command, log.expect("a file for the log").into());
    }

    /// Starts a node whose log goes to `output`, with the standard input of `command`.
    pub fn start_with_output(&mut self, node: usize, mut command: Command, output: OwnedFd) {
        assert!(self.nodes[node].is_none(), "raft-{node} runs already");
        let also = output.try_clone().expect("a second handle");
        let child = command.stdout(also).stderr(output).spawn().expect("srvraft starts");
        self.nodes[node] = Some(child);
    }

    pub fn log_path(&self, node: usize) -> PathBuf {
        self.dir.join(format!("raft-{node}.log"))
    }

    pub fn log(&self, node: usize) -> String {
        fs::read_to_string(self.log_path(node)).unwrap_or_default()
    }

    pub fn await_log(&self, node: usize, part: &str) {
        await_condition(&format!("the log of raft-{node} to say {part:?}"), || {
            self.log(node).contains(part)
        });
    }

    /// The most memory that a node ever had, in MiB, without the pages of its program. Those are many in
    /// a build for tests, and the kernel drops them before it kills a process.
    pub fn peak_mib(&self, node: usize) -> u64 {
        let status = fs::read_to_string(format!("/proc/{}/status", self.process_id(node)));
        let status = status.expect("it runs");
        let kib = |name: &str| {
            let line = status.lines().find(|line| line.starts_with(name)).expect("a Linux process");
            line.split_whitespace()
                .nth(1)
                .and_then(|kib| kib.parse::<u64>().ok())
                .expect("a number")
        };
        (kib("VmHWM:") - kib("RssFile:")) / 1024
    }

    pub fn process_id(&self, node: usize) -> u32 {
        self.nodes[node].as_ref().expect("the node runs").id()
    }

    pub fn signal(&self, node: usize, signal: Signal) {
        let child = self.nodes[node].as_ref().expect("the node runs");
        let pid = Pid::from_child(child);
        kill_process(pid, signal).expect("the process is ours");
    }

    pub fn pause(&self, node: usize) {
        self.signal(node, Signal::STOP);
    }

    pub fn resume(&self, node: usize) {
        self.signal(node, Signal::CONT);
    }

    /// `kill -9`.
    pub fn kill(&mut self, node: usize) {
        let mut child = self.nodes[node].take().expect("the node runs");
        child.kill().expect("the process is ours");
        child.wait().expect("the process ends");
    }

    /// SIGTERM. Does not wait.
    pub fn ask_to_stop(&self, node: usize) {
        self.signal(node, Signal::TERM);
    }

    /// SIGTERM. Returns how the process ended.
    pub fn terminate(&mut self, node: usize) -> ExitStatus {
        self.ask_to_stop(node);
        self.await_exit(node)
    }

    /// Waits for the end of a process, and returns how it ended.
    pub fn await_exit(&mut self, node: usize) -> ExitStatus {
        let mut child = self.nodes[node].take().expect("the node runs");
        wait_for_exit(&mut child)
    }

    /// Removes the data folder of a stopped node, as a lost disk does. Returns where the old folder is
    /// kept.
    pub fn wipe(&self, node: usize) -> PathBuf {
        assert!(self.nodes[node].is_none(), "raft-{node} runs");
        let kept = (0..).map(|n| self.dir.join(format!("raft-{node}.kept-{n}")));
        let kept = kept.into_iter().find(|path| !path.exists()).expect("there are many numbers");
        fs::rename(self.data_dir(node), &kept).expect("the folder is the test's own");
        kept
    }

    pub fn running(&self) -> Vec<usize> {
        (0..self.size()).filter(|node| self.nodes[*node].is_some()).collect()
    }

    pub fn connect(&self, node: usize) -> TcpStream {
        self.try_connect(node).expect("the node accepts")
    }

    fn try_connect(&self, node: usize) -> std::io::Result<TcpStream> {
        let stream = TcpStream::connect(self.address(node))?;
        stream.set_read_timeout(Some(PATIENCE))?;
        Ok(stream)
    }

    /// A connection whose last bytes travel with its end. Otherwise they wake the node, which on a busy
    /// machine sees the end so much later that it takes the client for one that has given up.
    fn try_connect_pipe(&self, node: usize) -> std::io::Result<TcpStream> {
        let stream = self.try_connect(node)?;
        SockRef::from(&stream).set_tcp_cork(true)?;
        Ok(stream)
    }

    /// A client that knows all nodes, and keeps trying for [`PATIENCE`].
    pub fn client(&self) -> Client {
        let servers = (0..self.size()).map(|node| self.known_as(node));
        let mut config = ClientConfig::new(servers);
        config.total_timeout = Some(PATIENCE);
        config.resolver = self.names.clone().unwrap_or_default();
        Client::new(config)
    }

    /// A client of one node only.
    pub fn client_of(&self, node: usize, patience: Duration) -> Client {
        let mut config = ClientConfig::new([self.address(node)]);
        config.total_timeout = Some(patience);
        Client::new(config)
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        for node in 0..self.size() {
            if self.nodes[node].is_some() {
                self.kill(node);
            }
            if std::thread::panicking() {
                eprintln!("--- log of raft-{node}\n{}", self.log(node));
            }
        }
        if !std::thread::panicking() {
            fs::remove_dir_all(&self.dir).expect("the test's folder is its own");
        }
    }
}

/// Ports that nobody listens on. Each port is returned once: the tests of this process run at the same
/// time, and another process begins elsewhere. `run_sh.sh` takes higher ones, and the kernel gives
/// still higher ones to connections.
pub fn free_ports(count: usize) -> Vec<u16> {
    const FIRST: u32 = 10_000;
    const PORTS: u32 = 20_000;
    static GIVEN: AtomicU32 = AtomicU32::new(0);
    let begin = std::process::id().wrapping_mul(331);
    let next = || begin.wrapping_add(GIVEN.fetch_add(1, Ordering::Relaxed)) % PORTS;
    std::iter::repeat_with(|| (FIRST + next()) as u16)
        .filter(|port| is_free(*port))
        .take(count)
        .collect()
}

/// The probe must not listen. If another test starts a process meanwhile, that process has a copy of the
/// socket until its `exec`, and a copy that listens would keep the port from the node.
fn is_free(port: u16) -> bool {
    let probe = Socket::new(Domain::IPV4, Type::STREAM, None).expect("a socket");
    probe.set_reuse_address(true).expect("every socket has this option");
    probe.bind(&SocketAddr::from(([127, 0, 0, 1], port)).into()).is_ok()
}

/// Waits until `holds` returns true.
pub fn await_condition(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + PATIENCE;
    while !holds() {
        assert!(Instant::now() < deadline, "waited {PATIENCE:?} for {what}");
        std::thread::sleep(Duration::from_millis(5));
    }
}

pub fn wait_for_exit(child: &mut Child) -> ExitStatus {
    let mut status = None;
    await_condition("the process to end", || {
        status = child.try_wait().expect("the process is ours");
        status.is_some()
    });
    status.expect("it ended")
}

/// `cltraft` with these servers, and without the environment of the test.
pub fn cltraft_at(servers: &str, words: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
    command.env_clear().args(["--servers", servers]).args(words).stdin(Stdio::null());
    command
}

/// `cltraft` with all nodes of the cluster.
pub fn cltraft(cluster: &Cluster, words: &[&str]) -> Command {
    let servers: Vec<String> = (0..cluster.size()).map(|node| cluster.address(node)).collect();
    cltraft_at(&servers.join(","), words)
}

/// Runs `cltraft` at the first node, which must exit with this status. Returns all that it has printed.
pub fn cltraft_exits(cluster: &Cluster, words: &[&str], status: i32) -> String {
    let said = run(&mut cltraft_at(&cluster.address(0), words));
    assert_eq!(said.0, Some(status), "{words:?}: {said:?}");
    said.1 + &said.2
}

/// Runs a command to its end. Returns exit status, standard output and standard error.
pub fn run(command: &mut Command) -> (Option<i32>, String, String) {
    let (status, output, errors) = Program::start(command).finish();
    (status.code(), output, errors)
}

/// A developer's machine may lack what a test needs. In CI, every test has to run.
pub fn skip_outside_ci(why: &str) {
    assert!(std::env::var_os("CI").is_none(), "this test cannot run: {why}");
    eprintln!("SKIPPED: {why}");
}
