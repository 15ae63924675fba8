//! One connection of a load, and its requests under way.

use super::{Received, Wire};
use mio::net::TcpStream;
use mio::{Interest, Registry, Token};
use raftkv_net::tls::TlsCredentials;
use raftkv_net::transport::Transport;
use std::collections::VecDeque;
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::time::Instant;

/// A request that has no answer yet.
#[derive(Debug, Clone, Copy)]
pub struct SentRequest {
    pub due: Instant,
    pub sent: Instant,
    pub is_read: bool,
}

pub struct LoadConnection {
    /// `None`: it is broken.
    transport: Option<Transport<TcpStream>>,
    pub wire: Box<dyn Wire>,
    pub outbox: Vec<u8>,
    inbox: Vec<u8>,
    is_greeted: bool,
    pub under_way: VecDeque<SentRequest>,
    /// When to open it again.
    pub retry_at: Instant,
    /// The number of the server in the list.
    pub server: usize,
}

impl LoadConnection {
    pub fn new(wire: Box<dyn Wire>, now: Instant) -> Self {
        LoadConnection {
            transport: None,
            wire,
            outbox: Vec::new(),
            inbox: Vec::new(),
            is_greeted: false,
            under_way: VecDeque::new(),
            retry_at: now,
            server: 0,
        }
    }

    pub fn is_open(&self) -> bool {
        self.transport.is_some()
    }

    pub fn is_ready(&self) -> bool {
        self.is_open() && self.is_greeted && self.wire.is_ready()
    }

    /// `tls`: and the name that the server's certificate must have.
    pub fn open(
        &mut self,
        target: SocketAddr,
        tls: Option<(&TlsCredentials, &str)>,
        token: Token,
        registry: &Registry,
        wire: Box<dyn Wire>,
    ) -> Result<(), String> {
        let mut socket = TcpStream::connect(target).map_err(|error| error.to_string())?;
        registry
            .register(&mut socket, token, Interest::READABLE | Interest::WRITABLE)
            .map_err(|error| error.to_string())?;
        let (credentials, name) = tls.unzip();
        let name = name.unwrap_or_default();
        self.transport = Some(Transport::dialled(socket, credentials, name)?);
        self.wire = wire;
        Ok(())
    }

    /// Returns the requests that had no answer.
    pub fn close(&mut self, retry_at: Instant) -> VecDeque<SentRequest> {
        self.transport = None;
        self.is_greeted = false;
        self.inbox.clear();
        self.outbox.clear();
        self.retry_at = retry_at;
        std::mem::take(&mut self.under_way)
    }

    /// The socket takes bytes.
    pub fn writable(&mut self) -> Result<(), String> {
        let Some(transport) = &self.transport else { return Ok(()) };
        if !self.is_greeted {
            let socket = transport.socket();
            if let Some(error) = socket.take_error().map_err(|error| error.to_string())? {
                return Err(error.to_string());
            }
            socket.set_nodelay(true).map_err(|error| error.to_string())?;
            self.is_greeted = true;
            self.wire.greet(&mut self.outbox);
        }
        self.send()
    }

    pub fn send(&mut self) -> Result<(), String> {
        let Some(transport) = &mut self.transport else { return Ok(()) };
        let mut written = 0;
        while written < self.outbox.len() {
            match transport.write(&self.outbox[written..]) {
                Ok(count) => written += count,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
                Err(error) => return Err(error.to_string()),
            }
        }
        self.outbox.drain(..written);
        match transport.flush() {
            Err(error) if error.kind() != io::ErrorKind::WouldBlock => Err(error.to_string()),
            _ => Ok(()),
        }
    }

    /// Reads what has come, and hands each answer to `answered`.
    pub fn receive(
        &mut self,
        buffer: &mut [u8],
        answered: &mut dyn FnMut(SentRequest, Result<(), String>),
    ) -> Result<(), String> {
        let Some(transport) = &mut self.transport else { return Ok(()) };
        let closed = loop {
            match transport.read(buffer) {
                Ok(0) => break Err("the server closed it".to_owned()),
                Ok(count) => self.inbox.extend_from_slice(&buffer[..count]),
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => break Ok(()),
                Err(error) => break Err(error.to_string()),
            }
        };
        let mut taken = 0;
        loop {
            match self.wire.receive(&self.inbox[taken..], &mut self.outbox)? {
                Received::NeedMore => break,
                Received::Passed(count) => taken += count,
                Received::Answer { consumed, result } => {
                    taken += consumed;
                    answered(self.under_way.pop_front().ok_or("an answer to nothing")?, result);
                }
            }
        }
        self.inbox.drain(..taken);
        closed?;
        self.send()
    }
}
