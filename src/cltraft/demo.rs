//! `cltraft demo`: three nodes on this machine, and the demo client in the foreground.
//!
//! `run.sh` starts its nodes with `cltraft demo node`, and has the same files:
//!
//! | path in the directory | what |
//! |---|---|
//! | `raft-N/`, `raft-N.log` | the data and the log of a node |
//! | `run/secret` | the cluster's secret, so that no other user's process can act as a node |
//! | `run/tls/` | with `--tls`: the CA and the certificates |

use super::command_line::demo::{ALL_NODES, DEMO_PREFIX, DemoPart, DemoPlan, INITIAL_NODES};
use super::command_line::tls::{CertsPlan, TlsFiles};
use super::commands::CliError;
use super::demo_client::Job;
use super::demo_client::lang::Lang;
use super::signals::Signals;
use super::{Exit, certs, complain, credentials, no_signals, password, run_demo_client};
use raftkv_client::{Client, ClientConfig};
use raftkv_config::HTTP_PORT_OFFSET;
use rustix::process::{Pid, Signal, kill_process};
use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
use std::net::TcpListener;
use std::os::unix::fs::OpenOptionsExt;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

/// For a node to answer. It may have to read a large log.
const START_TIMEOUT: Duration = Duration::from_secs(60);
/// For the nodes to exit after SIGTERM, before they get SIGKILL.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How much of its log is shown if a node does not start.
const LOG_TAIL_LINES: usize = 5;

pub fn run(plan: &DemoPlan, lang: Lang, config: ClientConfig) -> Result<Exit, CliError> {
    if let Some(DemoPart::Node { number }) = plan.part {
        return Err(cannot_run(&plan.node_command(number).exec()));
    }
    let signals = Signals::install().map_err(no_signals)?;
    plan.prepare()?;
    let tls = plan.tls.then(|| TlsFiles { ca: plan.file("run/tls/ca.pem"), own: None });
    let config = ClientConfig {
        servers: (0..INITIAL_NODES).map(|number| plan.address(number)).collect(),
        tls: tls.as_ref().map(credentials).transpose().map_err(CliError::Input)?,
        ..config
    };
    let mut nodes = Nodes(Vec::new());
    for number in 0..INITIAL_NODES {
        nodes.0.push(plan.spawn(number)?);
    }
    let mut client = Client::new(config.clone());
    for (number, child) in (0..).zip(&mut nodes.0) {
        if !plan.await_node(number, child, &mut client, &signals)? {
            return Ok(Exit::Done);
        }
    }
    complain(&plan.what_to_try(&nodes));
    let (DemoPlan { interval, count, .. }, prefix) = (plan, DEMO_PREFIX.to_owned());
    let job = Job { interval: *interval, count: *count, prefix, lang, answers_probes: false };
    let exit = run_demo_client(config, job, None);
    drop(nodes);
    complain(&format!("stopped; the data stays in {}", plan.data_dir.display()));
    Ok(exit)
}

impl DemoPlan {
    fn file(&self, name: &str) -> PathBuf {
        self.data_dir.join(name)
    }

    fn log(&self, number: u16) -> PathBuf {
        self.file(&format!("raft-{number}.log"))
    }

    fn address(&self, number: u16) -> String {
        format!("127.0.0.1:{}", self.port + number)
    }

    fn page(&self, number: u16) -> String {
        self.address(number + HTTP_PORT_OFFSET)
    }

    /// Checks the ports, and makes the secret and the certificates.
    fn prepare(&self) -> Result<(), CliError> {
        for address in (0..INITIAL_NODES).flat_map(|node| [self.address(node), self.page(node)]) {
            TcpListener::bind(&address).map_err(|error| {
                CliError::Input(format!(
                    "cannot listen on {address}: {error}; choose another --port"
                ))
            })?;
        }
        let (run, secret) = (self.file("run"), self.file("run/secret"));
        fs::create_dir_all(&run).map_err(|error| cannot_write(&run, &error))?;
        let created = File::options().write(true).create_new(true).mode(0o600).open(&secret);
        match created.and_then(|mut file| file.write_all(password::generate().as_bytes())) {
            Err(error) if error.kind() != ErrorKind::AlreadyExists => {
                return Err(cannot_write(&secret, &error));
            }
            _ => {}
        }
        if self.tls {
            let nodes = (0..ALL_NODES).map(|number| format!("raft-{number}")).collect();
            let plan = CertsPlan { folder: run.join("tls"), nodes, hosts: vec![], clients: vec![] };
            certs::make(&plan, &mut io::sink())?;
        }
        Ok(())
    }

    fn node_command(&self, number: u16) -> Command {
        let beside = std::env::current_exe().map(|own| own.with_file_name("srvraft"));
        let program = beside.ok().filter(|path| path.exists()).unwrap_or("srvraft".into());
        let (name, address) = (format!("raft-{number}"), self.address(number));
        let peers: Vec<String> =
            (0..INITIAL_NODES).map(|peer| format!("raft-{peer}={}", self.address(peer))).collect();
        let mut command = Command::new(program);
        command.args([&name, "--listen", &address, "--advertise", &address]);
        command.args(["--http", &self.page(number), "--peers", &peers.join(",")]);
        command.args(["--http-keys", "on"]);
        command.arg("--data-dir").arg(self.file(&name));
        // Nodes that are only started one by one have no secret.
        if self.file("run/secret").exists() {
            command.arg("--cluster-secret-file").arg(self.file("run/secret"));
        }
        if self.tls {
            command.arg("--tls-ca").arg(self.file("run/tls/ca.pem"));
            command.arg("--tls-cert").arg(self.file(&format!("run/tls/{name}.pem")));
            command.arg("--tls-key").arg(self.file(&format!("run/tls/{name}-key.pem")));
        }
        command
    }

    /// The node stays in this process group, so it also stops when the terminal is closed.
    fn spawn(&self, number: u16) -> Result<Child, CliError> {
        let log = File::options().create(true).append(true).open(self.log(number));
        let log = log.map_err(|error| cannot_write(&self.log(number), &error))?;
        let mut command = self.node_command(number);
        command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(log);
        command.spawn().map_err(|error| cannot_run(&error))
    }

    /// Returns `false` if a signal came first.
    fn await_node(
        &self,
        number: u16,
        child: &mut Child,
        client: &mut Client,
        signals: &Signals,
    ) -> Result<bool, CliError> {
        let (deadline, address) = (Instant::now() + START_TIMEOUT, self.address(number));
        let what = loop {
            if signals.wait(POLL_INTERVAL).is_break() {
                return Ok(false);
            } else if !is_running(child) {
                break "exited at once";
            } else if client.place(&address).is_ok() {
                let (pid, log) = (child.id(), self.log(number));
                let log = log.display();
                complain(&format!("raft-{number} is up: process {pid}, {address}, log {log}"));
                return Ok(true);
            } else if Instant::now() > deadline {
                break "does not answer";
            }
        };
        let log = fs::read_to_string(self.log(number)).unwrap_or_default();
        let lines: Vec<&str> = log.lines().collect();
        let tail = lines[lines.len().saturating_sub(LOG_TAIL_LINES)..].join("\n");
        let path = self.log(number);
        Err(CliError::Input(format!(
            "raft-{number} {what}; the end of {}:\n{tail}",
            path.display()
        )))
    }

    fn what_to_try(&self, nodes: &Nodes) -> String {
        let servers: Vec<String> = (0..INITIAL_NODES).map(|number| self.address(number)).collect();
        let (ca, tls) = match self.tls {
            true => (format!(" --tls-ca {}", self.file("run/tls/ca.pem").display()), " --tls"),
            false => (String::new(), ""),
        };
        let (page, servers, pid) = (self.page(0), servers.join(","), nodes.0[2].id());
        let (directory, port) = (self.data_dir.display(), self.port);
        format!(
            "the cluster in a browser: http://{page}/\n\
             the client follows; Ctrl-C stops everything. Try in another terminal:\n  \
             cltraft --servers {servers}{ca} status\n  \
             kill -9 {pid}\n  \
             cltraft demo node raft-2 --data-dir {directory} --port {port}{tls}"
        )
    }
}

/// The running nodes. They are stopped however the demo ends.
struct Nodes(Vec<Child>);

impl Drop for Nodes {
    fn drop(&mut self) {
        self.0.retain_mut(is_running);
        for child in &self.0 {
            // It fails only if the node has just exited.
            let _ = kill_process(Pid::from_child(child), Signal::TERM);
        }
        let deadline = Instant::now() + STOP_TIMEOUT;
        while !self.0.is_empty() && Instant::now() < deadline {
            std::thread::sleep(POLL_INTERVAL);
            self.0.retain_mut(is_running);
        }
        for child in &mut self.0 {
            let _ = child.kill().and_then(|()| child.wait());
        }
    }
}

fn is_running(child: &mut Child) -> bool {
    matches!(child.try_wait(), Ok(None))
}

fn cannot_run(error: &io::Error) -> CliError {
    CliError::Input(format!(
        "cannot run srvraft, which must be beside cltraft or on the PATH: {error}"
    ))
}

fn cannot_write(path: &Path, error: &io::Error) -> CliError {
    CliError::Input(format!("cannot write {}: {error}", path.display()))
}
