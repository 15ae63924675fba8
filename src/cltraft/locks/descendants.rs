//! Finds and signals all processes below this one, by their parents in `/proc`.
//!
//! A process group would not do: a process can leave it, and a group of its own would cut the command
//! off from the terminal. But no process can leave the tree below a *subreaper*, which inherits the
//! orphans of all its descendants.

use rustix::io::Errno;
use rustix::process::{
    Pid, Signal, WaitOptions, WaitStatus, getpid, kill_process, set_child_subreaper, wait,
};
use std::collections::BTreeMap;
use std::fs;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Descendant {
    pub pid: Pid,
    parent: i32,
    pub group: i32,
    pub session: i32,
}

/// From now on, the orphans below this process become its children.
pub fn adopt_orphans() {
    // A kernel or a sandbox that refuses this leaves the descendants whose parents are alive.
    let _ = set_child_subreaper(Some(getpid()));
}

/// Reads `/proc/PID/stat`. The name of the program, in parentheses, may have any bytes.
fn parse(stat: &[u8]) -> Option<Descendant> {
    let pid = str::from_utf8(stat.split(|byte| *byte == b' ').next()?).ok()?.parse().ok()?;
    let after_name = str::from_utf8(stat.rsplit(|byte| *byte == b')').next()?).ok()?;
    let number = |at| after_name.split_ascii_whitespace().nth(at)?.parse().ok();
    Some(Descendant {
        pid: Pid::from_raw(pid)?,
        parent: number(1)?,
        group: number(2)?,
        session: number(3)?,
    })
}

/// `None` if `/proc` is missing, or numbers the processes of another PID namespace.
pub fn this_process() -> Option<Descendant> {
    parse(&fs::read("/proc/self/stat").ok()?).filter(|this| this.pid == getpid())
}

/// All processes below this one, parents first, except `spared` and those below them.
pub fn descendants(spared: &[Descendant]) -> Vec<Descendant> {
    let Some(this) = this_process() else { return Vec::new() };
    let mut by_parent = BTreeMap::<i32, Vec<Descendant>>::new();
    for entry in fs::read_dir("/proc").into_iter().flatten().flatten() {
        if entry.file_name().as_encoded_bytes().iter().all(u8::is_ascii_digit)
            && let Some(process) =
                fs::read(entry.path().join("stat")).ok().and_then(|it| parse(&it))
            && spared.iter().all(|one| one.pid != process.pid)
        {
            by_parent.entry(process.parent).or_default().push(process);
        }
    }
    let (mut found, mut at) = (vec![this], 0);
    while let Some(parent) = found.get(at) {
        found.extend(by_parent.remove(&parent.pid.as_raw_pid()).unwrap_or_default());
        at += 1;
    }
    found.split_off(1)
}

/// Returns whether any of them got the signal. One may have exited, or belong to another user.
pub fn signal(pids: impl IntoIterator<Item = Pid>, signal: Signal) -> bool {
    pids.into_iter().filter(|pid| kill_process(*pid, signal).is_ok()).count() > 0
}

/// Collects the children that have exited. Returns whether there are others.
pub fn reap(mut exited: impl FnMut(Pid, WaitStatus)) -> bool {
    loop {
        match wait(WaitOptions::NOHANG) {
            Ok(Some((pid, status))) => exited(pid, status),
            Ok(None) => return true,
            Err(Errno::INTR) => {}
            Err(_) => return false,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_name_of_a_program_cannot_pass_for_other_fields() {
        let found = parse(b"71 (a) S 1 1 1 \xff) R 70 69 68 0 -1 4194304\n").expect("a process");
        assert_eq!((found.pid.as_raw_pid(), found.parent, found.session), (71, 70, 68));
        assert_eq!(found.group, 69);
    }
}
