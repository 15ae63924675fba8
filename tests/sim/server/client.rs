//! A client's connection, and RESP on it.

use super::cluster::{Cluster, TIMEOUT};
use super::tcp::{CLIENTS, EndId};
use crate::world::Micros;
use std::io::ErrorKind;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lost {
    TimedOut,
    Closed,
}

/// Dropping it closes the connection.
pub struct Client<'a> {
    cluster: &'a Cluster,
    pub id: EndId,
    pub node: usize,
    /// How long it waits for one reply. `TIMEOUT` outlasts all faults, so reaching it fails the test.
    pub timeout: Micros,
    unsent: Vec<u8>,
    unread: Vec<u8>,
}

impl Cluster {
    /// A refusal shows when the client waits for its first reply.
    pub fn connect(&self, node: usize) -> Client<'_> {
        let id = self.tcp.borrow_mut().connect(CLIENTS, node, self.now());
        Client { cluster: self, id, node, timeout: TIMEOUT, unsent: Vec::new(), unread: Vec::new() }
    }
}

impl Client<'_> {
    /// What the socket does not take leaves while the client waits for a reply.
    pub fn send_bytes(&mut self, bytes: &[u8]) {
        self.unsent.extend_from_slice(bytes);
        self.exchange();
    }

    /// Returns whether the connection is still open.
    fn exchange(&mut self) -> bool {
        let mut tcp = self.cluster.tcp.borrow_mut();
        if !self.unsent.is_empty() {
            self.unsent.drain(..tcp.write(self.id, &self.unsent, self.cluster.now()).unwrap_or(0));
        }
        let known = self.unread.len();
        self.unread.resize(known + tcp.ends[self.id].inbox.len(), 0);
        let is_blocked = |error: std::io::Error| error.kind() == ErrorKind::WouldBlock;
        tcp.read(self.id, &mut self.unread[known..]).ok();
        tcp.read(self.id, &mut []).is_err_and(is_blocked)
    }

    /// Waits until `parse` can take a message from the front of the unread bytes.
    pub async fn take<T>(&mut self, parse: impl Fn(&mut &[u8]) -> Option<T>) -> Result<T, Lost> {
        let (cluster, deadline) = (self.cluster, self.cluster.now() + self.timeout);
        let attempt = || {
            let is_open = self.exchange();
            let mut rest = &self.unread[..];
            let Some(message) = parse(&mut rest) else {
                return (!is_open).then_some(Err(Lost::Closed));
            };
            self.unread.drain(..self.unread.len() - rest.len());
            Some(Ok(message))
        };
        cluster.retry(deadline, attempt).await.unwrap_or_else(|| {
            assert!(self.timeout < TIMEOUT, "raft-{} never answers c{}", self.node, self.id);
            Err(Lost::TimedOut)
        })
    }

    /// Sends all commands with one write. Spaces separate their words.
    pub fn send(&mut self, lines: &[impl AsRef<str>]) {
        let mut text = String::new();
        for line in lines.iter().map(AsRef::as_ref) {
            self.cluster.tell(|| format!("c{} > raft-{}: {line}", self.id, self.node));
            text += &format!("*{}\r\n", line.split(' ').count());
            text.extend(line.split(' ').map(|word| format!("${}\r\n{word}\r\n", word.len())));
        }
        self.send_bytes(text.as_bytes());
    }

    /// A reply as text: `+OK`, `:1`, a bulk string as it is, `(nil)`, an aggregate in brackets.
    pub async fn receive(&mut self) -> Result<String, Lost> {
        let reply = self.take(parse).await;
        self.cluster.tell(|| format!("c{} < raft-{}: {reply:?}", self.id, self.node));
        reply
    }

    pub async fn receive_many(&mut self, count: usize) -> Result<Vec<String>, Lost> {
        let mut replies = Vec::new();
        while replies.len() < count {
            replies.push(self.receive().await?);
        }
        Ok(replies)
    }

    pub async fn try_ask(&mut self, line: &str) -> Result<String, Lost> {
        self.send(&[line]);
        self.receive().await
    }

    pub async fn ask(&mut self, line: &str) -> String {
        self.try_ask(line).await.unwrap_or_else(|lost| panic!("{line:.80}: {lost:?}"))
    }
}

impl Drop for Client<'_> {
    fn drop(&mut self) {
        self.cluster.tell(|| format!("c{} closes", self.id));
        self.cluster.tcp.borrow_mut().close(self.id, self.cluster.now());
    }
}

fn parse(bytes: &mut &[u8]) -> Option<String> {
    let line = bytes.split_off(..=bytes.iter().position(|byte| *byte == b'\n')?)?;
    let line = String::from_utf8_lossy(line.trim_ascii_end());
    let count = || line[1..].parse::<usize>().expect("a length");
    let mut items =
        |count| Some((0..count).map(|_| parse(bytes)).collect::<Option<Vec<_>>>()?.join(" "));
    Some(match line.as_bytes() {
        [b'+' | b'-' | b':' | b',', ..] => line.to_string(),
        b"_" | b"$-1" | b"*-1" => "(nil)".to_owned(),
        [b'*' | b'~', ..] => format!("[{}]", items(count())?),
        [b'>', ..] => format!(">[{}]", items(count())?),
        [b'%', ..] => format!("{{{}}}", items(2 * count())?),
        [b'$' | b'=', ..] => {
            String::from_utf8_lossy(&bytes.split_off(..count() + 2)?[..count()]).into_owned()
        }
        _ => panic!("not RESP: {line:?}"),
    })
}
