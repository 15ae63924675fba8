//! The optional ports for clients. Their connections are like those of the main port: they share its
//! address, its TLS and its limit. The caller decides what each port answers.

use super::listener::{self, Acceptor};
use super::{CLIENT_LISTENERS_TOKEN, ConnId, Net};
use std::io;
use std::net::SocketAddr;

/// The port at which a connection was accepted. The optional ones have their numbers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Port {
    #[default]
    Main,
    Standalone(u16),
    Sentinel(u16),
}

impl Port {
    pub fn is_standalone(self) -> bool {
        matches!(self, Port::Standalone(_))
    }

    pub fn is_sentinel(self) -> bool {
        matches!(self, Port::Sentinel(_))
    }

    /// Its address, given that of the main port.
    pub fn address(self, mut main: SocketAddr) -> SocketAddr {
        if let Port::Standalone(number) | Port::Sentinel(number) = self {
            main.set_port(number);
        }
        main
    }
}

impl Net {
    /// Listens on one more port for clients, and returns its address.
    pub(crate) fn listen_at(&mut self, port: Port) -> io::Result<SocketAddr> {
        let address = port.address(self.local_addr);
        let mut listener = listener::listen(&address.to_string())?;
        listener.watch(self.poll.registry(), CLIENT_LISTENERS_TOKEN)?;
        self.client_acceptors.push((port, Acceptor::new(listener, self.config.connections_max)));
        Ok(address)
    }

    /// A connection that this node has dialled counts as one of the main port.
    pub(crate) fn port_of(&self, conn: ConnId) -> Port {
        self.known(conn).map_or(Port::Main, |known| known.port)
    }

    /// `None`: this node has no sentinel port.
    pub(crate) fn sentinel_port(&self) -> Option<u16> {
        self.client_acceptors.iter().find_map(|(port, _)| match port {
            Port::Sentinel(number) => Some(*number),
            Port::Main | Port::Standalone(_) => None,
        })
    }

    pub(super) fn acceptor_at(&mut self, port: Port) -> &mut Acceptor {
        let optional = self.client_acceptors.iter_mut().find(|(known, _)| *known == port);
        optional.map_or(&mut self.acceptor, |(_, acceptor)| acceptor)
    }
}
