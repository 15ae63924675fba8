//! The settings that concern the process rather than the node: `daemonize`, `logfile` and `pidfile`.

use super::redis::RedisValues;
use nix::spawn::{PosixSpawnAttr, PosixSpawnFileActions, posix_spawnp};
use std::ffi::CString;
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::fd::AsRawFd;
use std::os::unix::ffi::OsStrExt;
use std::path::PathBuf;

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
        let program = CString::new(std::env::current_exe()?.as_os_str().as_bytes())?;
        let mut args = Vec::new();
        for arg in std::env::args_os() {
            args.push(CString::new(arg.as_bytes())?);
        }
        let mut variables = vec![CString::new(format!("{DAEMON_VARIABLE}=1").as_bytes())?];
        for (name, value) in std::env::vars_os() {
            variables.push(CString::new(&[name.as_bytes(), b"=", value.as_bytes()].concat()[..])?);
        }
        let (reader, mut writer) = io::pipe()?;
        let null = File::options().write(true).open("/dev/null")?;
        let mut streams = PosixSpawnFileActions::init()?;
        streams.add_dup2(reader.as_raw_fd(), 0)?;
        streams.add_dup2(null.as_raw_fd(), 1)?;
        streams.add_dup2(null.as_raw_fd(), 2)?;
        posix_spawnp(&program, &streams, &PosixSpawnAttr::init()?, &args, &variables)?;
        // With this end open, the write would block for ever if the daemon exits early.
        drop(reader);
        writer.write_all(&self.standard_input)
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
