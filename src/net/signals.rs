//! Signals, and what each asks of a node.
//!
//! | signal | what the node does |
//! |---|---|
//! | SIGTERM, SIGINT (Ctrl-C), SIGQUIT (Ctrl-\), SIGALRM, SIGXCPU, SIGPWR | stops gracefully: a leader hands over first; a second one ends the node at once |
//! | SIGHUP | goes on, as there is nothing to reload; but a node that has lost its terminal stops gracefully. Under `nohup` it stays ignored |
//! | SIGUSR1, SIGUSR2 | goes on, and writes into the log how it is |
//! | SIGCONT | goes on, and says for how long it was stopped |
//! | SIGXFSZ, SIGPIPE | goes on: the write fails, and says so |
//! | others | as the system has it: SIGTSTP (Ctrl-Z) and SIGSTOP hold it up until SIGCONT, SIGABRT and faults leave a core |
//!
//! SIGALRM ends a process that was started with a time limit, as `alarm` survives `exec`. SIGXCPU
//! warns of `ulimit -t` before the end. With SIGPWR a power supply or a container's host says that
//! the machine goes down. SIGTTOU cannot be caught usefully: it comes back with every write. So
//! lines of the log that would cause it are dropped ([`raftkv_logging`]).

use raftkv_host::return_if_simulated;
use rustix::fs::{Mode, OFlags, open};
use rustix::process::Signal;
use signal_hook::consts::{
    SIGALRM, SIGCONT, SIGHUP, SIGINT, SIGQUIT, SIGTERM, SIGUSR1, SIGUSR2, SIGXCPU, SIGXFSZ,
};
use signal_hook_mio::v1_0::Signals;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::{fs, io};

/// Not among signal-hook's.
const SIGPWR: i32 = Signal::POWER.as_raw();

const STOPPING: [i32; 6] = [SIGTERM, SIGINT, SIGQUIT, SIGALRM, SIGXCPU, SIGPWR];
/// These are caught even before the loop runs. Their default action would end a node that is still
/// reading its log.
const OTHERS: [i32; 4] = [SIGUSR1, SIGUSR2, SIGXFSZ, SIGCONT];

/// What a signal asks for.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Asks {
    /// Hand over and stop.
    ToStop,
    /// Read the settings again, or end with the terminal.
    ToReload,
    /// Report the state.
    ForState,
    /// Go on after a stop.
    ToGoOn,
    /// Nothing.
    Nothing,
}

/// What a signal asks for.
pub fn asks(signal: i32) -> Asks {
    match signal {
        _ if STOPPING.contains(&signal) => Asks::ToStop,
        SIGHUP => Asks::ToReload,
        SIGUSR1 | SIGUSR2 => Asks::ForState,
        SIGCONT => Asks::ToGoOn,
        _ => Asks::Nothing,
    }
}

/// The name of a signal, such as `SIGTERM`.
pub fn signal_name(signal: i32) -> String {
    match signal_hook::low_level::signal_name(signal) {
        Some(name) => name.to_string(),
        None if signal == SIGPWR => "SIGPWR".to_string(),
        None => format!("signal {signal}"),
    }
}

/// As `kill` does it.
pub fn ask_this_process_to_stop() {
    return_if_simulated!(|host| host.raise(SIGTERM));
    // It can only fail for a signal that does not exist.
    let _ = signal_hook::low_level::raise(SIGTERM);
}

/// From now on only signals that ask a node to stop can end the process, even before its loop runs.
/// Other signals that arrive before the loop runs are ignored.
pub fn catch_early_signals() {
    let hangup = (!is_ignored(SIGHUP)).then_some(SIGHUP);
    for signal in OTHERS.into_iter().chain(hangup) {
        // If this fails, the signal keeps its default action.
        let _ = signal_hook::flag::register(signal, Arc::new(AtomicBool::new(false)));
    }
}

/// Catches all signals that a node answers, as events of its loop.
pub(super) fn install() -> io::Result<Signals> {
    return_if_simulated!(|_| Signals::new([0; 0]));
    // Under `nohup`, SIGHUP stays ignored.
    let hangup = (!is_ignored(SIGHUP)).then_some(SIGHUP);
    Signals::new(STOPPING.into_iter().chain(OTHERS).chain(hangup))
}

/// Whether this process was told to ignore a signal before it began. `false` where there is no `/proc`.
fn is_ignored(signal: i32) -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let mask = status.lines().find_map(|line| line.strip_prefix("SigIgn:"));
    let mask = mask.and_then(|mask| u64::from_str_radix(mask.trim(), 16).ok()).unwrap_or(0);
    u32::try_from(signal - 1).is_ok_and(|bit| mask.checked_shr(bit).unwrap_or(0) & 1 == 1)
}

/// The terminal that a node was started in.
#[derive(Debug)]
pub struct Terminal {
    /// For this many more looks, a missing terminal explains a SIGHUP. 0: there was no terminal, or it
    /// has been gone for a while. A shell may exit and take the terminal along long before SIGHUP comes
    /// because a log was rotated.
    looks_left: u8,
}

/// For how many looks the end of a terminal counts as recent. The terminal may end just before a look,
/// and the signal may come after it.
const LOOKS: u8 = 2;

impl Terminal {
    pub fn of_this_process() -> Self {
        Terminal { looks_left: if has_terminal() { LOOKS } else { 0 } }
    }

    /// Checks the terminal. Call this about once per second.
    pub fn look(&mut self) {
        if self.looks_left > 0 {
            self.looks_left = if has_terminal() { LOOKS } else { self.looks_left - 1 };
        }
    }

    /// Whether the terminal has recently gone: its window was closed, or its connection has ended.
    pub fn is_lost(&self) -> bool {
        self.looks_left > 0 && !has_terminal()
    }
}

fn has_terminal() -> bool {
    let flags = OFlags::RDONLY | OFlags::NONBLOCK | OFlags::NOCTTY | OFlags::CLOEXEC;
    open("/dev/tty", flags, Mode::empty()).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn signals_have_the_names_that_people_know() {
        for (signal, name) in [(SIGTERM, "SIGTERM"), (SIGUSR2, "SIGUSR2"), (SIGPWR, "SIGPWR")] {
            assert_eq!(signal_name(signal), name);
        }
        assert_eq!(signal_name(64), "signal 64");
    }
}
