//! Writes to a standard stream without waiting for its reader.
//!
//! `O_NONBLOCK` belongs to the open file description, which the shell, other programs and other nodes
//! share. If this process set it, *their* writes would fail. So each kind of stream has its own way:
//!
//! - File or block device: an ordinary write. The disk accepts it, or reports an error.
//! - Pipe or terminal: a non-blocking description of our own, opened through `/proc/self/fd`.
//! - The same, if that is not allowed (a pipe made by root, in a container): ask whether there is room,
//!   then write no more than fits. The kernel may refuse that, too (`RWF_NOWAIT`).
//! - Socket: `MSG_DONTWAIT`.
//!
//! One case remains: before version 6.4, the kernel knows no `RWF_NOWAIT` for pipes. If another process
//! writes to the same pipe between the question and the write, the write may wait.

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::{FileType, Mode, OFlags, fcntl_getfl, fstat, open, tell};
use rustix::io::{Errno, ReadWriteFlags, pread, pwritev2};
use rustix::net::{SendFlags, send};
use rustix::process::getpgrp;
use rustix::termios::{LocalModes, isatty, tcgetattr, tcgetpgrp};
use std::io::{self, IoSlice};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::time::Duration;

/// If a pipe has any room, it accepts this many bytes as a whole (`PIPE_BUF` of Linux).
const PIECE_BYTES: usize = 4096;

/// A stream, and the way to write to it without waiting.
#[derive(Debug)]
pub struct Stream<'fd> {
    fd: BorrowedFd<'fd>,
    way: Way,
    /// Job control may stop a background job that writes to a terminal.
    is_terminal: bool,
}

#[derive(Debug)]
enum Way {
    /// Waits at most for a disk.
    Direct,
    /// A non-blocking description of the same stream.
    Own(OwnedFd),
    /// Writes only if there is room. Says whether the kernel can refuse a write that would wait.
    Asked {
        may_refuse: bool,
    },
    Socket,
}

impl<'fd> Stream<'fd> {
    pub fn new(fd: BorrowedFd<'fd>) -> Self {
        let kind = fstat(fd).map(|stat| FileType::from_raw_mode(stat.st_mode));
        let is_terminal = isatty(fd);
        let way = match kind {
            Ok(FileType::Socket) => Way::Socket,
            Ok(FileType::Fifo) => Stream::own(fd),
            Ok(FileType::CharacterDevice) if is_terminal => Stream::own(fd),
            Ok(FileType::CharacterDevice) => Way::Asked { may_refuse: true },
            _ => Way::Direct,
        };
        Stream { fd, way, is_terminal }
    }

    /// This needs a reader at the moment, and the permission to open the pipe.
    fn own(fd: BorrowedFd<'_>) -> Way {
        let path = format!("/proc/self/fd/{}", fd.as_raw_fd());
        let flags =
            OFlags::WRONLY | OFlags::NONBLOCK | OFlags::APPEND | OFlags::NOCTTY | OFlags::CLOEXEC;
        match open(path, flags, Mode::empty()) {
            Ok(own) => Way::Own(own),
            Err(_) => Way::Asked { may_refuse: true },
        }
    }

    /// For streams that cannot be opened again.
    #[cfg(test)]
    pub(super) fn asked(fd: BorrowedFd<'fd>, may_refuse: bool) -> Self {
        Stream { fd, way: Way::Asked { may_refuse }, is_terminal: isatty(fd) }
    }

    /// Whether the stream ends in half a line. Only a file can tell, and only if this user may read it.
    pub(super) fn is_amid_a_line(&self) -> bool {
        matches!(self.way, Way::Direct)
            && last_byte(self.fd).is_ok_and(|last| last.is_some_and(|last| last != b'\n'))
    }

    /// Writes as much as the stream accepts at once, at least one byte. `WouldBlock`: it accepts nothing
    /// at the moment.
    pub fn write_now(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.is_terminal && self.would_stop_us() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let written = match &mut self.way {
            Way::Direct => rustix::io::write(self.fd, bytes),
            Way::Own(own) => rustix::io::write(own, bytes),
            Way::Socket => send(self.fd, bytes, SendFlags::DONTWAIT | SendFlags::NOSIGNAL),
            Way::Asked { may_refuse } => write_if_room(self.fd, bytes, may_refuse),
        };
        Ok(written?)
    }

    /// Waits until the stream may accept something, a signal comes, or `patience` is over.
    pub fn await_room(&self, patience: Duration) {
        if self.is_terminal && self.would_stop_us() {
            // No event tells when this job is in the foreground again.
            return std::thread::sleep(patience.min(Duration::from_millis(100)));
        }
        let fd = match &self.way {
            Way::Own(own) => own.as_fd(),
            _ => self.fd,
        };
        let timeout = Timespec {
            tv_sec: patience.as_secs().try_into().unwrap_or(i64::MAX),
            tv_nsec: patience.subsec_nanos().into(),
        };
        // The next write shows the result.
        let _ = poll(&mut [PollFd::new(&fd, PollFlags::OUT)], Some(&timeout));
    }

    /// After `stty tostop`, the terminal stops a background job when it writes (SIGTTOU).
    fn would_stop_us(&self) -> bool {
        // Only the controlling terminal has a foreground job.
        let Ok(foreground) = tcgetpgrp(self.fd) else { return false };
        let stops = |modes: LocalModes| modes.contains(LocalModes::TOSTOP);
        foreground != getpgrp() && tcgetattr(self.fd).is_ok_and(|now| stops(now.local_modes))
    }
}

impl Stream<'static> {
    /// Standard error, for this process alone. The standard library's last message, when memory or stack
    /// run out, does not wait either. The description that other processes share does not change.
    pub fn stderr() -> Self {
        let stream = Stream::new(rustix::stdio::stderr());
        if let Way::Own(own) = &stream.way {
            // If this fails, only that last message may wait.
            let _ = rustix::stdio::dup2_stderr(own);
        }
        stream
    }
}

/// The byte before the place of the next write.
fn last_byte(fd: BorrowedFd<'_>) -> rustix::io::Result<Option<u8>> {
    let stat = fstat(fd)?;
    if FileType::from_raw_mode(stat.st_mode) != FileType::RegularFile {
        return Ok(None);
    }
    let end = match fcntl_getfl(fd)?.contains(OFlags::APPEND) {
        true => u64::try_from(stat.st_size).unwrap_or(0),
        false => tell(fd)?,
    };
    let Some(at) = end.checked_sub(1) else { return Ok(None) };
    let path = format!("/proc/self/fd/{}", fd.as_raw_fd());
    let file = open(path, OFlags::RDONLY | OFlags::CLOEXEC, Mode::empty())?;
    let mut last = [0];
    let read = pread(file, &mut last, at)?;
    Ok((read == 1).then_some(last[0]))
}

fn write_if_room(
    fd: BorrowedFd<'_>,
    bytes: &[u8],
    may_refuse: &mut bool,
) -> rustix::io::Result<usize> {
    let piece = bytes.get(..PIECE_BYTES).unwrap_or(bytes);
    if !has_room(fd)? {
        return Err(Errno::AGAIN);
    }
    if *may_refuse {
        match pwritev2(fd, &[IoSlice::new(piece)], u64::MAX, ReadWriteFlags::NOWAIT) {
            Err(Errno::OPNOTSUPP | Errno::NOSYS | Errno::INVAL) => *may_refuse = false,
            other => return other,
        }
    }
    rustix::io::write(fd, piece)
}

/// Whether a write would not wait, because there is room or an error.
fn has_room(fd: BorrowedFd<'_>) -> rustix::io::Result<bool> {
    let mut asked = [PollFd::new(&fd, PollFlags::OUT)];
    let now = Timespec { tv_sec: 0, tv_nsec: 0 };
    match poll(&mut asked, Some(&now)) {
        Ok(ready) => Ok(ready > 0),
        Err(error) => Err(error),
    }
}
