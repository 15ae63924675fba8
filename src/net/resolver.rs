//! Sockets for a [`Lookup`]: sends the packets of the pure look-up from inside a poll loop.
//!
//! Each look-up has its own sockets, one connected to each server that it asks. So the kernel picks a
//! fresh source port and drops packets from elsewhere. It also reports a server that refuses packets,
//! which would otherwise look like silence.

use super::dns::{Hosts, Lookup, LookupStep, NAMESERVERS_MAX, PACKET_MAX, ResolvConf};
use mio::net::UdpSocket;
use mio::{Interest, Registry, Token};
use raftkv_host::text_file::plain_string;
use rustix::fs::OFlags;
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

/// Bytes read of `resolv.conf` and of `hosts`; what follows is ignored.
const CONFIG_FILE_MAX: u64 = 1 << 20;
/// Packets taken from one socket per turn. The next turn takes the rest.
const PACKETS_PER_TURN: usize = 32;

/// The files that configure name resolution on a machine.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResolverConfig {
    pub resolv_conf: PathBuf,
    pub hosts: PathBuf,
}

impl Default for ResolverConfig {
    fn default() -> Self {
        ResolverConfig { resolv_conf: "/etc/resolv.conf".into(), hosts: "/etc/hosts".into() }
    }
}

/// The state of a look-up.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum ResolveState {
    /// Drive it again when one of its sockets is readable, and at this moment.
    Pending(Instant),
    Done(Vec<IpAddr>),
    Failed(String),
}

/// One look-up with its sockets.
#[derive(Debug)]
pub(crate) struct Query {
    lookup: Lookup,
    sockets: Vec<(SocketAddr, UdpSocket)>,
    /// Every socket is registered under this token. There are few, so each event tries all of them.
    token: Token,
}

impl Query {
    /// Begins a look-up. Reads the two files anew, because they may change while a node runs.
    pub(crate) fn new(host: &str, config: &ResolverConfig, seed: u64, token: Token) -> Query {
        let conf = ResolvConf::parse(&read_config(&config.resolv_conf));
        let hosts = Hosts::parse(&read_config(&config.hosts));
        Query { lookup: Lookup::new(host, &conf, &hosts, seed), sockets: Vec::new(), token }
    }

    /// The caller waits no longer than this.
    pub(crate) fn hurry(&mut self, time: Duration) {
        self.lookup.hurry(time);
    }

    /// Reads arrived packets, and sends packets that are due.
    pub(crate) fn drive(&mut self, registry: &Registry, now: Instant) -> ResolveState {
        let more = self.receive(now);
        loop {
            match self.lookup.poll(now) {
                LookupStep::Send { server, packet } => {
                    if let Err(error) = self.send(server, &packet, registry) {
                        self.lookup.on_unreachable(server, &error.to_string());
                    }
                }
                LookupStep::WaitUntil(_) if more => return ResolveState::Pending(now),
                LookupStep::WaitUntil(until) => return ResolveState::Pending(until),
                LookupStep::Done(addresses) => return ResolveState::Done(addresses),
                LookupStep::Failed(reason) => return ResolveState::Failed(reason),
            }
        }
    }

    /// What delays the look-up, if anything.
    pub(crate) fn trouble(&self) -> Option<&str> {
        self.lookup.trouble()
    }

    /// The server whose answer is awaited.
    pub(crate) fn asked(&self) -> Option<SocketAddr> {
        self.lookup.asked()
    }

    fn send(&mut self, server: SocketAddr, packet: &[u8], registry: &Registry) -> io::Result<()> {
        let known = self.sockets.iter().position(|(address, _)| *address == server);
        let index = match known {
            Some(index) => index,
            None => {
                debug_assert!(self.sockets.len() < NAMESERVERS_MAX, "one socket for each server");
                self.sockets.push((server, connect(server, registry, self.token)?));
                self.sockets.len() - 1
            }
        };
        let socket = &self.sockets[index].1;
        match retry(|| socket.send(packet)) {
            // A full send buffer is like a lost packet, which the look-up handles.
            Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(()),
            result => result.map(|_| ()),
        }
    }

    /// Returns whether a socket may hold more packets.
    fn receive(&mut self, now: Instant) -> bool {
        let mut buffer = [0; PACKET_MAX];
        let mut more = false;
        for (server, socket) in &self.sockets {
            let mut taken = 0;
            while taken < PACKETS_PER_TURN {
                match retry(|| socket.recv(&mut buffer)) {
                    Ok(len) => self.lookup.on_packet(*server, &buffer[..len], now),
                    Err(error) if error.kind() == ErrorKind::WouldBlock => break,
                    Err(error) => self.lookup.on_unreachable(*server, &error.to_string()),
                }
                taken += 1;
            }
            more |= taken == PACKETS_PER_TURN;
        }
        more
    }
}

fn connect(server: SocketAddr, registry: &Registry, token: Token) -> io::Result<UdpSocket> {
    let any: IpAddr = match server {
        SocketAddr::V4(_) => Ipv4Addr::UNSPECIFIED.into(),
        SocketAddr::V6(_) => Ipv6Addr::UNSPECIFIED.into(),
    };
    let mut socket = UdpSocket::bind(SocketAddr::new(any, 0))?;
    socket.connect(server)?;
    registry.register(&mut socket, token, Interest::READABLE)?;
    Ok(socket)
}

/// Repeats a system call that a signal has interrupted.
fn retry<T>(mut call: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    loop {
        match call() {
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            result => return result,
        }
    }
}

/// Reads a file. A missing or unreadable one counts as empty, so the defaults apply. So does anything
/// that is no regular file, such as a pipe, which could block the reader.
fn read_config(path: &Path) -> String {
    let mut bytes = Vec::new();
    let without_waiting = i32::try_from(OFlags::NONBLOCK.bits()).expect("a flag of open(2)");
    let file = File::options().read(true).custom_flags(without_waiting).open(path);
    if let Ok(file) = file
        && file.metadata().is_ok_and(|metadata| metadata.is_file())
    {
        let _ = file.take(CONFIG_FILE_MAX).read_to_end(&mut bytes);
    }
    plain_string(&bytes)
}
