//! The optional ports, addresses and the Unix socket for clients. Their connections are like those of
//! the main port, and share its limit. The caller decides what each port answers.

use super::listener::{self, Acceptor};
use super::{CLIENT_LISTENERS_TOKEN, ConnId, LISTENER_TOKEN, Net, UnixSocket};
use raftkv_host::sockets::TcpListener;
use std::io;
use std::net::SocketAddr;

/// The port at which a connection was accepted. The optional ones have their numbers.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Port {
    #[default]
    Main,
    Standalone(u16),
    Sentinel(u16),
}

/// How a connection has reached the node.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Entrance {
    /// Its first byte tells whether it speaks TLS, with the node's certificate.
    Tcp,
    /// Redis's `tls-port`.
    Tls,
    Unix,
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
    /// Listens at one more address. If it is the main one, only the role of that listener changes.
    pub fn listen_at(
        &mut self,
        address: SocketAddr,
        port: Port,
        entrance: Entrance,
    ) -> io::Result<()> {
        if address == self.local_addr {
            self.acceptor.port = port;
            self.acceptor.entrance = entrance;
            return Ok(());
        }
        let listener = listener::listen_on(address, address.ip() != self.local_addr.ip())?;
        let acceptor = self.new_acceptor(listener, CLIENT_LISTENERS_TOKEN, port, entrance)?;
        self.client_acceptors.push(acceptor);
        Ok(())
    }

    /// Its clients are told of `tcp_port`. If that is 0, the socket replaces the main listener.
    pub fn listen_at_path(&mut self, socket: &UnixSocket, tcp_port: u16) -> io::Result<()> {
        let token = if tcp_port == 0 { LISTENER_TOKEN } else { CLIENT_LISTENERS_TOKEN };
        let acceptor =
            self.new_acceptor(socket.listen()?, token, Port::Standalone(tcp_port), Entrance::Unix)?;
        self.socket_file = Some(socket.path.clone());
        if tcp_port == 0 {
            self.acceptor = acceptor;
            self.local_addr.set_port(0);
        } else {
            self.client_acceptors.push(acceptor);
        }
        Ok(())
    }

    fn new_acceptor(
        &self,
        mut listener: TcpListener,
        token: mio::Token,
        port: Port,
        entrance: Entrance,
    ) -> io::Result<Acceptor> {
        listener.watch(self.poll.registry(), token)?;
        let mut acceptor = Acceptor::new(listener, self.config.connections_max);
        acceptor.port = port;
        acceptor.entrance = entrance;
        Ok(acceptor)
    }

    /// Refuses new connections everywhere but at the listener for HTTP. Open connections stay.
    pub fn stop_listening(&mut self) {
        self.listen_only_for_peers(false);
    }

    /// Like `stop_listening`, but if `awaits_peer`, the main port stays open or opens again.
    pub fn listen_only_for_peers(&mut self, awaits_peer: bool) {
        let main = self.local_addr;
        let others = self.client_acceptors.iter_mut().map(|it| (it, CLIENT_LISTENERS_TOKEN));
        for (acceptor, token) in others.chain([(&mut self.acceptor, LISTENER_TOKEN)]) {
            let is_main =
                acceptor.entrance != Entrance::Unix && acceptor.port.address(main) == main;
            if awaits_peer && is_main {
                // If another process has taken the port, this node can still dial its peers.
                let _ = acceptor.reopen(main, self.poll.registry(), token);
            } else {
                acceptor.close();
            }
        }
        if let Some(path) = self.socket_file.take() {
            // The next start removes a file that stays.
            let _ = std::fs::remove_file(path);
        }
    }

    pub fn is_main_standalone(&self) -> bool {
        self.acceptor.port.is_standalone()
    }

    pub fn entrance_of(&self, conn: ConnId) -> Entrance {
        self.known(conn).map_or(Entrance::Tcp, |known| known.entrance)
    }

    /// A connection that this node has dialled counts as one of the main port.
    pub fn port_of(&self, conn: ConnId) -> Port {
        self.known(conn).map_or(Port::Main, |known| known.port)
    }

    /// `None`: this node has no sentinel port.
    pub fn sentinel_port(&self) -> Option<u16> {
        self.client_acceptors.iter().find_map(|acceptor| match acceptor.port {
            Port::Sentinel(number) => Some(number),
            Port::Main | Port::Standalone(_) => None,
        })
    }
}
