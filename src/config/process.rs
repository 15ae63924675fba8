//! The settings that concern the process rather than the node: `daemonize`, `logfile` and `pidfile`.

use super::redis::RedisValues;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::process::{Command, Stdio};

/// Tells a process that it is the one in the background.
const DAEMON_VARIABLE: &str = "SRVRAFT_IS_DAEMON";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ProcessSettings {
    wants_background: bool,
    log_file: Option<PathBuf>,
    pid_file: Option<PathBuf>,
    /// The configuration that was read from there, which a daemon has to read again.
    standard_input: Vec<u8>,
}

impl ProcessSettings {
    pub(super) fn of(redis: &RedisValues, env: &dyn Fn(&str) -> Option<String>) -> Self {
        let is_supervised = (redis.is("supervised", "auto") || redis.is("supervised", "systemd"))
            && env("NOTIFY_SOCKET").is_some();
        ProcessSettings {
            wants_background: redis.is("daemonize", "yes") && !is_supervised,
            log_file: redis.path("logfile"),
            pid_file: redis.path("pidfile"),
            standard_input: redis.standard_input.clone(),
        }
    }

    /// Call this before the first log line. Returns false if another process runs the node.
    #[cold]
    pub fn enter(&self) -> Result<bool, String> {
        let mut log = None;
        if let Some(path) = &self.log_file {
            let file = File::options().append(true).create(true).open(path);
            log = Some(file.map_err(|error| format!("logfile '{}': {error}", path.display()))?);
        }
        if std::env::var_os(DAEMON_VARIABLE).is_some() {
            rustix::process::setsid().map_err(|error| format!("daemonize: {error}"))?;
        } else if self.wants_background && std::process::id() != 1 {
            // Process 1 stays, because its container would end with it.
            self.start_daemon().map_err(|error| format!("daemonize: {error}"))?;
            return Ok(false);
        }
        if let Some(log) = log {
            rustix::stdio::dup2_stderr(log).map_err(|error| format!("logfile: {error}"))?;
        }
        Ok(true)
    }

    /// A fork would need unsafe code, so the program starts itself again.
    fn start_daemon(&self) -> io::Result<()> {
        let mut args = std::env::args_os();
        let daemon = Command::new(std::env::current_exe()?)
            .arg0(args.next().unwrap_or_default())
            .args(args)
            .env(DAEMON_VARIABLE, "1")
            .stdin(Stdio::piped())
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()?;
        daemon.stdin.expect("it is piped").write_all(&self.standard_input)
    }

    /// As in Redis, a failure does not stop the node: default files name a directory of root's.
    pub fn write_pid_file(&self) {
        if let Some(path) = &self.pid_file
            && let Err(error) = fs::write(path, format!("{}\n", std::process::id()))
        {
            log::warn!("pidfile '{}' is not written: {error}", path.display());
        }
    }

    pub fn remove_pid_file(&self) {
        if let Some(path) = self.pid_file.as_ref().filter(|path| path.is_file()) {
            // The start has warned of a directory that cannot be written.
            let _ = fs::remove_file(path);
        }
    }
}
