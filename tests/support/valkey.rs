//! A real Valkey or Redis server on loopback, whose answers a differential test compares with ours.

use crate::support::processes::{PATIENCE, await_condition, free_ports};
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};

/// The server is killed when this is dropped.
pub struct Valkey {
    process: Child,
    port: u16,
}

impl Valkey {
    /// Starts an empty server that keeps nothing on disk. `VALKEY_SERVER` names another program than
    /// `valkey-server`.
    pub fn start() -> Self {
        let program = std::env::var("VALKEY_SERVER").unwrap_or("valkey-server".to_owned());
        Self::start_program(&program, &[])
    }

    /// The same with `redis-server`, or with the program that `REDIS_SERVER` names.
    pub fn start_redis() -> Self {
        let program = std::env::var("REDIS_SERVER").unwrap_or("redis-server".to_owned());
        // Blocked commands time out only `hz` times per second.
        Self::start_program(&program, &["--hz", "100"])
    }

    pub fn start_program(program: &str, flags: &[&str]) -> Self {
        Self::start_command(Command::new(program), flags)
    }

    /// `command` may have a configuration file, which must be the first argument.
    pub fn start_command(mut command: Command, flags: &[&str]) -> Self {
        let port = free_ports(1)[0];
        // `SORT ALPHA` follows the locale.
        let process = command
            .env("LC_ALL", "C")
            .args(["--bind", "127.0.0.1", "--port", &port.to_string(), "--save", ""])
            .args(flags)
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .spawn()
            .unwrap_or_else(|error| panic!("{command:?}: {error}"));
        let valkey = Valkey { process, port };
        await_condition("Valkey to listen", || TcpStream::connect(valkey.address()).is_ok());
        valkey
    }

    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.port)
    }

    pub fn connect(&self) -> TcpStream {
        let stream = TcpStream::connect(self.address()).expect("Valkey accepts");
        stream.set_read_timeout(Some(PATIENCE)).expect("a timeout is set");
        stream
    }
}

impl Drop for Valkey {
    fn drop(&mut self) {
        self.process.kill().expect("the process is ours");
        self.process.wait().expect("the process ends");
    }
}
