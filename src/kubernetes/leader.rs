//! Asks a node's HTTP port who leads. Like a probe of the kubelet, that needs no credentials.

use super::{Bounded, connect};
use raftkv_net::{ResolverConfig, resolve_blocking};
use std::io::{Read, Write};
use std::time::{Duration, Instant};

/// Short, because the other nodes are asked only afterwards.
const TIMEOUT: Duration = Duration::from_secs(1);
/// Far more than a head and a name.
const READ_BYTES: u64 = 4096;

/// The leader's name, or `None` if the node knows no leader. An error says that the node does not
/// answer, or is too old to know the path.
pub fn leader_according_to(host: &str, port: u16) -> Result<Option<String>, String> {
    let until = Instant::now() + TIMEOUT;
    let addresses = resolve_blocking(host, port, &ResolverConfig::default(), until)?;
    let mut answer = String::new();
    connect(&addresses, until)
        .and_then(|socket| {
            let mut socket = Bounded { socket, until };
            socket.write_all(b"GET /leader HTTP/1.0\r\n\r\n")?;
            socket.take(READ_BYTES).read_to_string(&mut answer)
        })
        .map_err(|error| error.to_string())?;
    leader_in(&answer)
}

fn leader_in(answer: &str) -> Result<Option<String>, String> {
    let (head, body) = answer.split_once("\r\n\r\n").ok_or("the answer is not HTTP")?;
    match head.split(' ').nth(1) {
        // A name without its line end was cut short. A refusal in words is no name.
        Some("200" | "503") => {
            let name = body.strip_suffix('\n').filter(|name| !name.contains(char::is_whitespace));
            Ok(name.map(str::to_owned))
        }
        _ => Err(head.lines().next().unwrap_or_default().to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_whole_name_counts_and_an_older_node_is_an_error() {
        let answer =
            |status: &str, body: &str| leader_in(&format!("HTTP/1.1 {status}\r\n\r\n{body}"));
        assert_eq!(answer("200 OK", "raft-1\n"), Ok(Some("raft-1".to_owned())));
        assert_eq!(answer("503 Service Unavailable", "raft-12\n"), Ok(Some("raft-12".to_owned())));
        assert_eq!(answer("503 Service Unavailable", "raft-1"), Ok(None));
        assert_eq!(answer("503 Service Unavailable", ""), Ok(None));
        assert!(answer("404 Not Found", "paths\n").is_err());
        assert!(leader_in("").is_err());
    }
}
