//! A client's connection, and RESP on it.

use super::cluster::{Cluster, TIMEOUT};
use super::excuses::{Complaint, Harm, is_refusal};
use super::tcp::{CLIENTS, EndId};
use crate::world::Micros;
use std::io::ErrorKind;
use std::rc::Rc;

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
    /// Whether a refusal, the end of the connection or a long silence needs an excuse.
    pub needs_excuses: bool,
    /// The client waits for what others do, so silence is normal.
    pub is_listening: bool,
    /// An `AUTH` that has no reply yet. It leaves with the first commands.
    pub login: Option<Rc<str>>,
    sent_at: Option<Micros>,
    /// The last time that the connection was open and had no news.
    seen_open_at: Micros,
    /// A command since the last sending was refused, which explains `EXECABORT`.
    was_refused: bool,
    has_subscribed: bool,
    unsent: Vec<u8>,
    unread: Vec<u8>,
}

impl Cluster {
    /// A refusal shows when the client waits for its first reply.
    pub fn connect(&self, node: usize) -> Client<'_> {
        let id = self.tcp.borrow_mut().connect(CLIENTS, node, self.now());
        Client {
            cluster: self,
            id,
            node,
            timeout: TIMEOUT,
            needs_excuses: false,
            is_listening: false,
            login: None,
            sent_at: None,
            seen_open_at: self.now(),
            was_refused: false,
            has_subscribed: false,
            unsent: Vec::new(),
            unread: Vec::new(),
        }
    }
}

impl Client<'_> {
    /// Fails the run unless an event between `since` and now explains the harm.
    fn complain_since(&self, since: Micros, harm: Harm<'_>) {
        if self.needs_excuses {
            let (node, connection, during) = (self.node, self.id, since..self.cluster.now());
            self.cluster.demand_excuse(&Complaint { harm, node, connection, during });
        }
    }

    /// The cause may be as old as the request, unless that has been waiting for others.
    pub fn complain(&self, harm: Harm<'_>) {
        let asked_at = self.sent_at.filter(|_| !self.is_listening).unwrap_or(Micros::MAX);
        self.complain_since(asked_at.min(self.seen_open_at), harm);
    }

    /// What the socket does not take leaves while the client waits for a reply.
    pub fn send_bytes(&mut self, bytes: &[u8]) {
        self.sent_at = Some(self.cluster.now());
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
        let is_open = tcp.read(self.id, &mut []).is_err_and(is_blocked);
        if is_open && self.unread.is_empty() {
            self.seen_open_at = self.cluster.now();
        }
        is_open
    }

    /// Waits until `parse` can take a message from the front of the unread bytes.
    pub async fn take<T>(&mut self, parse: impl Fn(&mut &[u8]) -> Option<T>) -> Result<T, Lost> {
        let (cluster, since) = (self.cluster, self.cluster.now());
        let deadline = since + self.timeout;
        let attempt = || {
            let is_open = self.exchange();
            let mut rest = &self.unread[..];
            let Some(message) = parse(&mut rest) else {
                return (!is_open).then_some(Err(Lost::Closed));
            };
            self.unread.drain(..self.unread.len() - rest.len());
            Some(Ok(message))
        };
        let result = cluster.retry(deadline, attempt).await.unwrap_or_else(|| {
            assert!(self.timeout < TIMEOUT, "raft-{} never answers c{}", self.node, self.id);
            Err(Lost::TimedOut)
        });
        if !self.is_listening {
            self.complain_since(since, Harm::Silence);
        }
        if matches!(result, Err(Lost::Closed)) {
            self.complain(Harm::Closed);
        }
        result
    }

    /// Sends all commands with one write. Spaces separate their words.
    pub fn send(&mut self, lines: &[impl AsRef<str>]) {
        let mut text = String::new();
        self.was_refused = false;
        let login = self.login.as_deref().filter(|_| self.sent_at.is_none());
        for line in login.into_iter().chain(lines.iter().map(AsRef::as_ref)) {
            self.cluster.tell(|| format!("c{} > raft-{}: {line:.200}", self.id, self.node));
            self.has_subscribed |= line.trim_start_matches('P').starts_with("SUBSCRIBE");
            text += &format!("*{}\r\n", line.split(' ').count());
            text.extend(line.split(' ').map(|word| format!("${}\r\n{word}\r\n", word.len())));
        }
        self.send_bytes(text.as_bytes());
    }

    /// A reply as text: `+OK`, `:1`, a bulk string as it is, `(nil)`, an aggregate in brackets.
    pub async fn receive(&mut self) -> Result<String, Lost> {
        if self.login.is_some() {
            // A library drops a connection whose login fails.
            if self.next_reply().await? != "+OK" {
                return Err(Lost::Closed);
            }
            self.login = None;
        }
        self.next_reply().await
    }

    async fn next_reply(&mut self) -> Result<String, Lost> {
        let reply = self.take(parse).await;
        self.cluster.tell(|| format!("c{} < raft-{}: {reply:?}", self.id, self.node));
        let reply = reply?;
        let is_refused = is_refusal(&reply) || (self.login.is_some() && reply != "+OK");
        if is_refused && !(self.was_refused && reply.starts_with("-EXECABORT")) {
            // With these words, a starting node closes a subscriber that may have missed messages, and a
            // stopping node turns a new connection away.
            let is_closing = (self.has_subscribed && reply.starts_with("-LOADING"))
                || reply.starts_with("-LOADING this node stops");
            self.complain(if is_closing { Harm::Closed } else { Harm::Refusal(&reply) });
            self.was_refused = true;
        }
        Ok(reply)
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

    /// For a command that is valid in any state. `None`: it was refused, or has no reply.
    pub async fn attempt(&mut self, line: &str) -> Option<String> {
        let reply = self.try_ask(line).await.ok().filter(|it| !is_refusal(it))?;
        assert!(!reply.starts_with('-'), "{line:.80} fails at raft-{}: {reply}", self.node);
        Some(reply)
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
