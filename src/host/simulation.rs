//! What a simulator provides in place of the kernel. `tests/sim/server/` has one.

use std::cell::RefCell;
use std::fmt;
use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

/// An `Instant` can only be derived from another. No result depends on this one.
pub(super) static BOOT: LazyLock<Instant> = LazyLock::new(Instant::now);

thread_local! {
    static HOST: RefCell<Option<Rc<dyn Host>>> = const { RefCell::new(None) };
}

/// One machine with one process.
pub trait Host {
    fn since_boot(&self) -> Duration;
    fn unix_time(&self) -> Duration;
    fn resident_bytes(&self) -> usize;
    fn listen(self: Rc<Self>) -> Box<dyn Listener>;
    fn connect(self: Rc<Self>, to: SocketAddr) -> Box<dyn Socket>;
    fn raise(&self, signal: i32);
    /// What has happened since the last call. As with an edge-triggered poll, nothing is reported twice.
    fn take_events(&self) -> Vec<Event>;
}

pub enum Event {
    /// The listener has a connection.
    Dialled,
    /// The socket may have become readable or writable.
    Socket {
        token: usize,
        has_hung_up: bool,
        has_failed: bool,
    },
    Signal(i32),
}

pub trait Listener {
    fn accept(&self) -> io::Result<Box<dyn Socket>>;
    fn local_addr(&self) -> io::Result<SocketAddr>;
}

/// A TCP socket that never blocks. Dropping it closes the connection.
pub trait Socket: Read + Write {
    /// Its events have this token, beginning with one for its present state.
    fn watch(&self, token: usize);
    fn peek(&self, place: &mut [u8]) -> io::Result<usize>;
    fn local_addr(&self) -> io::Result<SocketAddr>;
    fn peer_addr(&self) -> io::Result<SocketAddr>;
    fn take_error(&self) -> io::Result<Option<io::Error>>;
    fn shut_sending(&self);
    fn set_user_timeout(&self, timeout: Duration);
    /// `None` after a reset.
    fn unacknowledged_bytes(&self) -> Option<usize>;
}

impl fmt::Debug for dyn Listener {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.local_addr().fmt(f)
    }
}

/// Runs `work` on this machine.
pub fn on<T>(host: Rc<dyn Host>, work: impl FnOnce() -> T) -> T {
    let outer = HOST.replace(Some(host));
    let result = work();
    HOST.set(outer);
    result
}

pub fn current() -> Option<Rc<dyn Host>> {
    HOST.with_borrow(Clone::clone)
}
