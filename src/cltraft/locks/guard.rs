//! The guard: a second process between `cltraft lock` and its command. It ends the command, with all
//! that the command has started, before the lock can pass to somebody else.
//!
//! `cltraft` sends it the time until which the lock is safe, after each renewal. So the guard acts in
//! time also if `cltraft` is stopped or killed. The command stays in the process group of `cltraft`,
//! where the terminal and job control treat it like any other. The guard moves to a session of its own,
//! where Ctrl-Z and signals to that group do not reach it. It cannot start a process in the old session
//! after that, so it first starts a *launcher*, which becomes the command once the guard has moved.

use super::descendants::{self, descendants};
use crate::signals::Signals;
use crate::{Exit, complain};
use raftkv_logging as logging;
use rustix::io::Errno;
use rustix::net::{
    AddressFamily, RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, SendAncillaryBuffer,
    SendAncillaryMessage, SendFlags, SocketFlags, SocketType, recv, recvmsg, send, sendmsg,
    socketpair,
};
use rustix::process::{Pid, Signal, WaitStatus, set_parent_process_death_signal, setsid};
use rustix::stdio::stdin;
use rustix::time::{ClockId, clock_gettime};
use std::ffi::OsString;
use std::io::{self, IoSlice, IoSliceMut};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd, BorrowedFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, ExitCode};
use std::time::{Duration, Instant};

/// The first argument of a `cltraft` that is a guard or a launcher. The command follows.
const GUARD_FLAG: &str = "--lock-guard";
const LAUNCHER_FLAG: &str = "--lock-launcher";

/// The command gets SIGTERM when this part of the lock's time is left, and SIGKILL when this one is.
const TERM_FRACTION: u32 = 4;
const KILL_FRACTION: u32 = 20;
/// How long background processes may outlive a command that was cut short before they get SIGTERM.
const LINGER: Duration = Duration::from_secs(1);
/// The time from SIGTERM to SIGKILL once the command or `cltraft` has exited, if the lock lasts so long.
const GRACE: Duration = Duration::from_secs(3);
/// How often the guard looks for processes while it waits for the last ones.
pub const SCAN_INTERVAL: Duration = Duration::from_millis(20);

/// As the shell does.
pub const CANNOT_START: u8 = 127;
const KILLED_BY: i32 = 128;

/// A clock that both processes can read, which `Instant` is not.
fn monotonic() -> Duration {
    Duration::try_from(clock_gettime(ClockId::Monotonic)).unwrap_or_default()
}

fn encode(time: Duration) -> [u8; 8] {
    u64::try_from(time.as_micros()).unwrap_or(u64::MAX).to_be_bytes()
}

fn decode(message: [u8; 8]) -> Duration {
    Duration::from_micros(u64::from_be_bytes(message))
}

/// Another process of this program, and a socket to it. The socket is its standard input, so the
/// command's has to travel through it ([`greet`]).
fn helper(flag: &str, command: &[OsString]) -> io::Result<(Command, OwnedFd)> {
    let (ours, theirs) =
        socketpair(AddressFamily::UNIX, SocketType::SEQPACKET, SocketFlags::CLOEXEC, None)?;
    // This link works also if an upgrade has replaced the program's file.
    let link = Path::new("/proc/self/exe");
    let mut helper = Command::new(std::env::args_os().next().unwrap_or_default());
    if link.exists() {
        helper = Command::new(link);
        // With another name, it survives `killall cltraft`.
        helper.arg0("lock-guard");
    }
    helper.arg(flag).args(command).stdin(theirs);
    Ok((helper, ours))
}

/// Sends what [`receive_greeting`] returns.
fn greet(socket: &OwnedFd, ttl: Duration, input: BorrowedFd<'_>) -> io::Result<()> {
    let (input, mut space) = ([input], [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))]);
    let mut control = SendAncillaryBuffer::new(&mut space);
    control.push(SendAncillaryMessage::ScmRights(&input));
    sendmsg(socket, &[IoSlice::new(&encode(ttl))], &mut control, SendFlags::NOSIGNAL)?;
    Ok(())
}

/// Starts a guard. It starts the command when the returned function first tells it until when the lock
/// is safe.
pub fn start(
    command: &[OsString],
    token: u64,
    ttl: Duration,
) -> io::Result<(Child, impl Fn(Instant) + Send + use<>)> {
    let (mut guard, ours) = helper(GUARD_FLAG, command)?;
    greet(&ours, ttl, stdin())?;
    let guard = guard.env("RAFTKV_LOCK_TOKEN", token.to_string()).spawn()?;
    let tell = move |safe_until: Instant| {
        // In this order, a pause between the two readings makes the time earlier, not later.
        let safe_until = monotonic() + safe_until.saturating_duration_since(Instant::now());
        // A guard that misses a renewal only acts too early.
        let _ = send(&ours, &encode(safe_until), SendFlags::NOSIGNAL | SendFlags::DONTWAIT);
    };
    Ok((guard, tell))
}

/// The main function of a guard or a launcher. `None`: this process is neither.
pub fn main() -> Option<ExitCode> {
    let mut words = std::env::args_os().skip(1);
    let flag = words.next().filter(|flag| flag == GUARD_FLAG || flag == LAUNCHER_FLAG)?;
    let command: Vec<OsString> = words.collect();
    let (program, arguments) = command.split_first()?;
    let exit = match flag == GUARD_FLAG {
        true => Guard::start(&command).map(Guard::run),
        false => launch(program, arguments),
    };
    let exit = exit.unwrap_or_else(|error| {
        complain(&format!("{}: cannot be started: {error}", program.display()));
        CANNOT_START
    });
    Some(exit.into())
}

/// Waits for the guard's word, and then replaces this process by the command.
fn launch(program: &OsString, arguments: &[OsString]) -> io::Result<u8> {
    // This covers the command itself if the guard and `cltraft` are killed together.
    let _ = set_parent_process_death_signal(Some(Signal::KILL));
    // A guard that does not greet has said why.
    let Ok((_, input)) = receive_greeting() else { return Ok(CANNOT_START) };
    Err(Command::new(program).args(arguments).stdin(input).exec())
}

/// The lock's time to live, and the command's standard input.
fn receive_greeting() -> io::Result<(Duration, OwnedFd)> {
    let (mut ttl, mut space) = ([0; 8], [MaybeUninit::uninit(); rustix::cmsg_space!(ScmRights(1))]);
    let mut control = RecvAncillaryBuffer::new(&mut space);
    recvmsg(stdin(), &mut [IoSliceMut::new(&mut ttl)], &mut control, RecvFlags::CMSG_CLOEXEC)?;
    let input = control.drain().find_map(|message| match message {
        RecvAncillaryMessage::ScmRights(mut descriptors) => descriptors.next(),
        _ => None,
    });
    Ok((decode(ttl), input.ok_or(Errno::BADMSG)?))
}

/// The next time until which the lock is safe. `None`: `cltraft` has exited.
fn receive_time(flags: RecvFlags) -> Result<Option<Duration>, Errno> {
    let mut message = [0; 8];
    let (length, _) = rustix::io::retry_on_intr(|| recv(stdin(), &mut message, flags))?;
    Ok((length == message.len()).then(|| decode(message)))
}

fn exit_code(status: WaitStatus) -> u8 {
    let killed = || KILLED_BY + status.terminating_signal().unwrap_or(0);
    u8::try_from(status.exit_status().unwrap_or_else(killed)).unwrap_or(u8::MAX)
}

/// All times are those of [`monotonic`].
struct Guard {
    signals: Signals,
    command: Pid,
    /// The session in which the command began. Daemons leave it.
    session: Option<i32>,
    /// The command's exit status, and when it exited.
    exited: Option<(u8, Duration)>,
    ttl: Duration,
    safe_until: Duration,
    /// When `cltraft` exited.
    orphaned_at: Option<Duration>,
    /// The lock is lost, or is about to be.
    is_losing: bool,
    /// A signal has ended the command. It may be ending `cltraft` at the same moment.
    was_signalled: bool,
    /// SIGTERM was sent because `cltraft` asked for it, and to what the command has left behind.
    has_passed_on_term: bool,
    has_told_leftovers: bool,
    has_sent_kill: bool,
}

impl Guard {
    fn start(command: &[OsString]) -> io::Result<Guard> {
        let signals = Signals::install()?;
        let (ttl, input) = receive_greeting()?;
        let safe_until = receive_time(RecvFlags::empty())?.unwrap_or_default();
        descendants::adopt_orphans();
        let session = descendants::this_process().map(|this| this.session);
        let (mut launcher, socket) = helper(LAUNCHER_FLAG, command)?;
        let child = launcher.spawn()?;
        // It only fails for the leader of a process group, which a guard is not.
        let _ = setsid();
        if safe_until <= monotonic() + ttl / KILL_FRACTION {
            return Err(io::Error::other("the lock is lost already"));
        }
        greet(&socket, ttl, input.as_fd())?;
        // A reader of its messages must not delay a signal.
        logging::stderr().set_patience(Duration::ZERO);
        Ok(Guard {
            signals,
            command: Pid::from_child(&child),
            session,
            exited: None,
            ttl,
            safe_until,
            orphaned_at: None,
            is_losing: false,
            was_signalled: false,
            has_passed_on_term: false,
            has_told_leftovers: false,
            has_sent_kill: false,
        })
    }

    /// Returns when the command has exited and, if it was cut short, what it has left behind is gone.
    fn run(mut self) -> u8 {
        loop {
            let has_children = descendants::reap(|pid, status| {
                if pid == self.command {
                    self.exited.get_or_insert((exit_code(status), monotonic()));
                    self.was_signalled |= status.signaled();
                }
            });
            if let Some((code, _)) = self.exited
                && (!has_children || !self.was_cut_short() || self.has_only_daemons())
            {
                // A command that was cut short has not succeeded, whatever it says.
                return if self.is_losing && code == 0 { Exit::OutcomeUnknown as u8 } else { code };
            }
            self.receive();
            let timeout = self.act(monotonic());
            self.signals.nap_or_read(self.orphaned_at.is_none().then(stdin), timeout);
        }
    }

    fn receive(&mut self) {
        while self.orphaned_at.is_none() {
            match receive_time(RecvFlags::DONTWAIT) {
                Ok(Some(safe_until)) => self.safe_until = safe_until,
                Err(Errno::AGAIN) => return,
                Ok(None) | Err(_) => self.orphaned_at = Some(monotonic()),
            }
        }
    }

    /// Sends the signals that are due. Returns how long nothing else is.
    fn act(&mut self, now: Duration) -> Duration {
        let term_at = self.safe_until.saturating_sub(self.ttl / TERM_FRACTION);
        let lingers_until = self.exited.map(|(_, at)| at + LINGER);
        let kill_at = [lingers_until, self.orphaned_at].into_iter().flatten().map(|at| at + GRACE);
        let kill_at =
            kill_at.fold(self.safe_until.saturating_sub(self.ttl / KILL_FRACTION), Duration::min);
        let begins_to_lose = !self.is_losing && (term_at <= now || self.orphaned_at.is_some());
        self.is_losing |= begins_to_lose;
        if kill_at <= now || self.has_sent_kill {
            // Again and again, because a process may fork between the scan and the signal.
            self.signal(&[Signal::KILL]);
            if !std::mem::replace(&mut self.has_sent_kill, true) {
                complain(match self.is_losing {
                    true => "the command is killed, because others may have the lock now or soon",
                    false => "the command's background processes are killed",
                });
            }
            return SCAN_INTERVAL;
        }
        let has_lingered = !self.has_told_leftovers && lingers_until.is_some_and(|at| at <= now);
        let is_asked = !self.has_passed_on_term && self.signals.wait(Duration::ZERO).is_break();
        self.has_told_leftovers |= has_lingered;
        self.has_passed_on_term |= is_asked;
        if begins_to_lose || has_lingered || is_asked {
            // A stopped process has to run to handle the signal.
            self.signal(&[Signal::TERM, Signal::CONT]);
        }
        if begins_to_lose {
            complain("the lock cannot be renewed: the command is told to end");
        } else if has_lingered {
            complain("the command has exited: its background processes are told to end");
        }
        let next = if self.is_losing { kill_at } else { term_at }.saturating_sub(monotonic());
        if self.exited.is_some() { next.min(SCAN_INTERVAL) } else { next }
    }

    /// A command that exits by itself may leave background processes on purpose, as with `nohup`.
    fn was_cut_short(&self) -> bool {
        self.is_losing || self.was_signalled || self.has_passed_on_term
    }

    fn spares_daemons(&self) -> bool {
        !self.is_losing && !self.was_signalled
    }

    /// Whether all remaining processes have left the session on purpose, to outlive the command.
    fn has_only_daemons(&self) -> bool {
        // One scan can miss a process whose parent exits during it.
        let scan = || {
            let found = descendants(&[]);
            !found.is_empty() && found.iter().all(|one| Some(one.session) != self.session)
        };
        self.spares_daemons() && scan() && scan()
    }

    fn signal(&self, signals: &[Signal]) {
        // The command has not been waited for, so its number belongs to nobody else.
        let command = self.exited.is_none().then_some(self.command);
        let others = descendants(&[]).into_iter().filter(|one| {
            Some(one.pid) != command
                && (!self.spares_daemons() || Some(one.session) == self.session)
        });
        let pids: Vec<Pid> = command.into_iter().chain(others.map(|one| one.pid)).collect();
        for signal in signals {
            descendants::signal(pids.iter().copied(), *signal);
        }
    }
}
