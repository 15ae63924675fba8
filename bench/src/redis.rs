//! A blocking Redis client that skips over long replies, and a loader of much data.

use crate::wire::command;
use std::collections::VecDeque;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(300);
/// The loader has at most this many commands in flight, and this many bytes.
const IN_FLIGHT_MAX: usize = 1000;
const IN_FLIGHT_BYTES_MAX: usize = 2 << 20;
/// The loader gives up after this many failures in a row, with this pause after each.
const FAILURES_MAX: usize = 5 * IN_FLIGHT_MAX;
const FAILURE_PAUSE: Duration = Duration::from_millis(2);

/// The words of one command.
pub type Words = Vec<Vec<u8>>;

pub fn words(line: &str) -> Words {
    line.split(' ').map(Vec::from).collect()
}

pub fn encode(words: &[Vec<u8>]) -> Vec<u8> {
    let mut request = Vec::new();
    command(&words.iter().map(Vec::as_slice).collect::<Vec<_>>(), &mut request);
    request
}

pub fn connect(node: SocketAddr) -> Result<TcpStream, String> {
    let open = || {
        let stream = TcpStream::connect(node)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        Ok(stream)
    };
    open().map_err(|error: io::Error| format!("{node}: {error}"))
}

pub struct Redis {
    stream: BufReader<TcpStream>,
    line: String,
}

impl Redis {
    pub fn connect(node: SocketAddr) -> Result<Self, String> {
        Ok(Redis { stream: BufReader::with_capacity(1 << 16, connect(node)?), line: String::new() })
    }

    /// A second handle of the connection, for a thread that sends.
    pub fn sender(&self) -> Result<TcpStream, String> {
        self.stream.get_ref().try_clone().map_err(|error| error.to_string())
    }

    pub fn call(&mut self, words: &[Vec<u8>]) -> Result<String, String> {
        self.send(&encode(words))?;
        self.reply()
    }

    fn send(&mut self, request: &[u8]) -> Result<(), String> {
        self.stream.get_mut().write_all(request).map_err(|error| error.to_string())
    }

    /// Reads a whole reply in RESP2, and returns its first line, such as `+OK` or `*1000`.
    pub fn reply(&mut self) -> Result<String, String> {
        let mut left = self.element()?;
        let first = self.line.trim_end().to_owned();
        while left > 0 {
            left = left - 1 + self.element()?;
        }
        Ok(first)
    }

    /// Reads one element, and returns how many are nested directly in it.
    fn element(&mut self) -> Result<u64, String> {
        self.line.clear();
        self.stream.read_line(&mut self.line).map_err(|error| error.to_string())?;
        let (kind, rest) = self.line.trim_end().split_at_checked(1).ok_or("closed")?;
        match (kind, rest.parse::<u64>()) {
            ("-", _) => Err(rest.to_owned()),
            ("*", Ok(count)) => Ok(count),
            ("$", Ok(bytes)) => {
                let skipped = io::copy(&mut (&mut self.stream).take(bytes + 2), &mut io::sink());
                let is_whole = skipped.map_err(|error| error.to_string())? == bytes + 2;
                if is_whole { Ok(0) } else { Err("closed".to_owned()) }
            }
            _ => Ok(0),
        }
    }
}

/// Sends commands in a pipeline. Those that meet backpressure or a failover are sent again, and a line
/// on standard error says how many.
pub fn load(node: SocketAddr, commands: impl Iterator<Item = Words>) -> Result<(), String> {
    let mut redis = Redis::connect(node)?;
    let mut requests = commands.map(|words| encode(&words));
    let mut in_flight = VecDeque::new();
    let (mut bytes, mut failures, mut repeated) = (0, 0, 0);
    loop {
        // Refilling at half of the window makes few system calls.
        if in_flight.len() <= IN_FLIGHT_MAX / 2 && bytes <= IN_FLIGHT_BYTES_MAX / 2 {
            let mut batch = Vec::new();
            while in_flight.len() < IN_FLIGHT_MAX && bytes < IN_FLIGHT_BYTES_MAX {
                let Some(request) = requests.next() else { break };
                batch.extend_from_slice(&request);
                bytes += request.len();
                in_flight.push_back(request);
            }
            redis.send(&batch)?;
        }
        let Some(request) = in_flight.pop_front() else { break };
        match redis.reply() {
            Ok(_) => (bytes, failures) = (bytes - request.len(), 0),
            Err(error) if is_transient(&error) && failures < FAILURES_MAX => {
                (failures, repeated) = (failures + 1, repeated + 1);
                std::thread::sleep(FAILURE_PAUSE);
                redis.send(&request)?;
                in_flight.push_back(request);
            }
            Err(error) => return Err(error),
        }
    }
    if repeated > 0 {
        eprintln!("loading: {repeated} commands failed and were sent again");
    }
    Ok(())
}

fn is_transient(error: &str) -> bool {
    error.starts_with("TRYAGAIN") || error.starts_with("INDETERMINATE")
}
