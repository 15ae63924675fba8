//! SIGTERM and SIGINT end a wait.

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::net::{RecvFlags, SendFlags, recv, send};
use signal_hook::consts::{SIGCHLD, SIGINT, SIGTERM, SIGXFSZ};
use std::io::{self, ErrorKind, Read};
use std::ops::ControlFlow;
use std::os::fd::{AsFd, BorrowedFd};
use std::os::unix::net::UnixStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// A file beyond `ulimit -f` becomes an error. Without this, it ends the process.
pub fn let_long_files_fail() {
    // If this fails, the signal keeps its usual effect.
    let _ = signal_hook::flag::register(SIGXFSZ, Arc::new(AtomicBool::new(false)));
}

/// The flag says *that* a signal came. The socket ends a wait *when* it comes.
pub struct Signals {
    stop: Arc<AtomicBool>,
    woken: UnixStream,
    wake: UnixStream,
}

impl Signals {
    pub fn install() -> io::Result<Signals> {
        let stop = Arc::new(AtomicBool::new(false));
        let (woken, wake) = UnixStream::pair()?;
        for signal in [SIGTERM, SIGINT] {
            // In this order, a waiting thread that wakes up finds the flag set.
            signal_hook::flag::register(signal, Arc::clone(&stop))?;
            signal_hook::low_level::pipe::register(signal, wake.try_clone()?)?;
        }
        // The end of a child only wakes.
        signal_hook::low_level::pipe::register(SIGCHLD, wake.try_clone()?)?;
        Ok(Signals { stop, woken, wake })
    }

    /// Ends a nap, from any thread.
    pub fn wake(&self) {
        // If the socket is full, the nap ends anyway.
        let _ = send(&self.wake, &[0], SendFlags::DONTWAIT);
    }

    /// Like [`Signals::nap`], but it also ends when `other` can be read.
    pub fn nap_or_read(&self, other: Option<BorrowedFd<'_>>, duration: Duration) {
        let awaited = [self.woken.as_fd()].into_iter().chain(other);
        let mut awaited: Vec<_> =
            awaited.map(|fd| PollFd::from_borrowed_fd(fd, PollFlags::IN)).collect();
        // The caller checks what has happened, also after an interruption.
        let _ = poll(&mut awaited, Timespec::try_from(duration).ok().as_ref());
        let _ = recv(&self.woken, &mut [0; 64], RecvFlags::DONTWAIT);
    }

    /// Waits for `duration`, or until a signal comes. From then on, always returns `Break`.
    pub fn wait(&self, duration: Duration) -> ControlFlow<()> {
        let until = Instant::now() + duration;
        loop {
            if self.stop.load(Ordering::SeqCst) {
                return ControlFlow::Break(());
            }
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return ControlFlow::Continue(());
            }
            self.nap(left);
        }
    }

    /// Waits until a byte arrives, the time is over, or a signal interrupts. The caller checks which it
    /// was.
    pub fn nap(&self, duration: Duration) {
        self.woken.set_read_timeout(Some(duration)).expect("the duration is not zero");
        // Only the flag counts, not the byte.
        match (&self.woken).read(&mut [0]).map(drop) {
            Ok(()) => {}
            Err(error) => assert!(
                matches!(
                    error.kind(),
                    ErrorKind::WouldBlock | ErrorKind::TimedOut | ErrorKind::Interrupted
                ),
                "a socket whose both ends are ours fails: {error}"
            ),
        }
    }
}
