//! The sockets of a server. In an ordinary build a stream has one variant, and so costs nothing.

use super::return_if_simulated;
use mio::event::Source;
use mio::{Interest, Registry, Token};
use socket2::SockRef;
use std::io::{self, IoSlice, Read, Write};
use std::net::{IpAddr, Ipv4Addr, Shutdown, SocketAddr};
use std::os::fd::OwnedFd;
use std::time::Duration;

/// Stands for both ends of a Unix socket, which are on this machine.
const UNIX_ADDRESS: SocketAddr = SocketAddr::new(IpAddr::V4(Ipv4Addr::LOCALHOST), 0);

#[derive(Debug)]
pub enum TcpListener {
    Kernel(mio::net::TcpListener),
    /// Its streams pass for those of TCP: they take the same system calls, and only TCP's options fail.
    Unix(mio::net::UnixListener),
    #[cfg(feature = "simulation")]
    Simulated(Box<dyn super::simulation::Listener>),
}

pub enum TcpStream {
    Kernel(mio::net::TcpStream),
    #[cfg(feature = "simulation")]
    Simulated(Box<dyn super::simulation::Socket>),
}

/// Evaluates an expression for a socket of the kernel, and the same or another for a simulated one.
macro_rules! either {
    ($self:ident, |$socket:ident| $both:expr) => {
        either!($self, |$socket| $both, |$socket| $both)
    };
    ($self:ident, |$kernel:ident| $real:expr, |$simulated:pat_param| $other:expr) => {
        match $self {
            Self::Kernel($kernel) => $real,
            #[cfg(feature = "simulation")]
            Self::Simulated($simulated) => $other,
        }
    };
}

impl TcpListener {
    pub fn accept(&self) -> io::Result<(TcpStream, SocketAddr)> {
        match self {
            Self::Kernel(it) => {
                it.accept().map(|(stream, remote)| (TcpStream::Kernel(stream), remote))
            }
            Self::Unix(it) => {
                Ok((TcpStream::Kernel(OwnedFd::from(it.accept()?.0).into()), UNIX_ADDRESS))
            }
            #[cfg(feature = "simulation")]
            Self::Simulated(it) => {
                let stream = it.accept()?;
                stream.peer_addr().map(|remote| (TcpStream::Simulated(stream), remote))
            }
        }
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        match self {
            Self::Kernel(it) => it.local_addr(),
            Self::Unix(_) => Ok(UNIX_ADDRESS),
            #[cfg(feature = "simulation")]
            Self::Simulated(it) => it.local_addr(),
        }
    }

    pub fn watch(&mut self, registry: &Registry, token: Token) -> io::Result<()> {
        match self {
            Self::Kernel(it) => registry.register(it, token, Interest::READABLE),
            Self::Unix(it) => registry.register(it, token, Interest::READABLE),
            #[cfg(feature = "simulation")]
            Self::Simulated(_) => Ok(()),
        }
    }
}

impl TcpStream {
    pub fn connect(to: SocketAddr) -> io::Result<Self> {
        return_if_simulated!(|host| Ok(TcpStream::Simulated(host.connect(to))));
        mio::net::TcpStream::connect(to).map(TcpStream::Kernel)
    }

    /// `None`: the socket is simulated, and has no options to tune.
    pub fn options(&self) -> Option<SockRef<'_>> {
        either!(self, |it| Some(SockRef::from(it)), |_| None)
    }

    pub fn set_user_timeout(&self, timeout: Duration) -> io::Result<()> {
        either!(self, |it| SockRef::from(it).set_tcp_user_timeout(Some(timeout))?, |it| it
            .set_user_timeout(timeout));
        Ok(())
    }

    /// At least the written bytes that the other side's kernel lacks, and 0 once it has all. `None`: the
    /// connection has failed.
    #[cfg(feature = "server")]
    pub fn unacknowledged_bytes(&self) -> Option<usize> {
        either!(self, |it| queues::send_queue_bytes(it), |it| it.unacknowledged_bytes())
    }

    /// Whether a segment has gone unanswered. Probes of a full receive window do not count.
    #[cfg(feature = "server")]
    pub fn is_retransmitting(&self) -> bool {
        either!(self, |it| queues::is_retransmitting(it), |it| it.unacknowledged_bytes() > Some(0))
    }

    pub fn shut_sending(&self) -> io::Result<()> {
        either!(self, |it| it.shutdown(Shutdown::Write)?, |it| it.shut_sending());
        Ok(())
    }

    pub fn peek(&self, place: &mut [u8]) -> io::Result<usize> {
        either!(self, |it| it.peek(place))
    }

    pub fn local_addr(&self) -> io::Result<SocketAddr> {
        either!(self, |it| it.local_addr())
    }

    pub fn peer_addr(&self) -> io::Result<SocketAddr> {
        either!(self, |it| it.peer_addr())
    }

    pub fn take_error(&self) -> io::Result<Option<io::Error>> {
        either!(self, |it| it.take_error())
    }
}

/// What the kernel tells about the bytes that a socket has taken.
#[cfg(feature = "server")]
mod queues {
    use mio::net::TcpStream;
    use nix::sys::socket::getsockopt;
    use nix::{getsockopt_impl, libc, sockopt_impl};
    use socket2::SockRef;

    /// The places of two fields. The kernel fills as much of each structure as it is asked for.
    const QUEUED: usize = libc::SK_MEMINFO_WMEM_QUEUED as usize;
    const RETRANSMITS: usize = 2;
    sockopt_impl!(MemInfo, GetOnly, libc::SOL_SOCKET, libc::SO_MEMINFO, [u32; QUEUED + 1]);
    sockopt_impl!(TcpInfo, GetOnly, libc::IPPROTO_TCP, libc::TCP_INFO, [u8; RETRANSMITS + 1]);

    /// The memory of the segments that are kept until they are acknowledged. A Unix socket has none.
    pub fn send_queue_bytes(socket: &TcpStream) -> Option<usize> {
        // A sandbox may lack the option. What its socket has taken then counts as received.
        let queued = getsockopt(socket, MemInfo).map_or(0, |it| it[QUEUED]);
        // A reset empties the queue, too, and leaves the socket without a peer.
        SockRef::from(socket).peer_addr().ok().map(|_| queued as usize)
    }

    pub fn is_retransmitting(socket: &TcpStream) -> bool {
        getsockopt(socket, TcpInfo).is_ok_and(|it| it[RETRANSMITS] > 0)
    }
}

impl Read for TcpStream {
    #[inline]
    fn read(&mut self, place: &mut [u8]) -> io::Result<usize> {
        either!(self, |it| it.read(place))
    }
}

impl Write for TcpStream {
    #[inline]
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        either!(self, |it| it.write(bytes))
    }

    #[inline]
    fn write_vectored(&mut self, parts: &[IoSlice<'_>]) -> io::Result<usize> {
        either!(self, |it| it.write_vectored(parts))
    }

    #[inline]
    fn flush(&mut self) -> io::Result<()> {
        either!(self, |it| it.flush())
    }
}

impl Source for TcpStream {
    fn register(&mut self, registry: &Registry, token: Token, wanted: Interest) -> io::Result<()> {
        either!(self, |it| it.register(registry, token, wanted)?, |it| it.watch(token.0));
        Ok(())
    }

    fn reregister(
        &mut self,
        registry: &Registry,
        token: Token,
        wanted: Interest,
    ) -> io::Result<()> {
        either!(self, |it| it.reregister(registry, token, wanted)?, |it| it.watch(token.0));
        Ok(())
    }

    fn deregister(&mut self, registry: &Registry) -> io::Result<()> {
        either!(self, |it| it.deregister(registry), |_| Ok(()))
    }
}
