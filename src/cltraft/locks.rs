//! `cltraft lock`, `elect`, `observe` and `lease`.

mod descendants;
pub mod guard;

use super::commands::{CliError, To, no};
use super::signals::Signals;
use super::{Exit, complain, no_signals, until};
use crate::command_line::args::Output;
use crate::command_line::locks::{ElectPlan, LeaseCommand, LockPlan};
use descendants::{Descendant, descendants};
use raftkv_client::{Client, ClientConfig, Lock, LockError, LockRequest};
use raftkv_kv::{Change, LeaseId};
use raftkv_protocol::etcd::queue;
use raftkv_util::json::Object;
use rustix::io::retry_on_intr;
use rustix::process::{Pid, Signal, WaitId, WaitIdOptions, waitid};
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::SignalsInfo;
use signal_hook::iterator::exfiltrator::WithRawSiginfo;
use std::io;
use std::ops::ControlFlow;
use std::process::ExitCode;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// The `si_code` of a signal that the kernel has sent, as it does for Ctrl-C.
const SI_KERNEL: i32 = 0x80;

/// Runs a command while this process has the lock. The exit status is that of the command.
pub fn lock(config: &ClientConfig, plan: &LockPlan) -> ExitCode {
    // A shell that has replaced itself by this program may have left children to it.
    let inherited = descendants(&[]);
    let (lock, signals) =
        match acquire(config, &plan.name, whoami().as_bytes(), (plan.ttl, plan.wait)) {
            Ok(held) => held,
            Err(exit) => return exit.into(),
        };
    let exit = run(plan, &lock, &signals, &inherited).unwrap_or_else(|error| {
        complain(&format!("{}: cannot be started: {error}", plan.command[0].display()));
        guard::CANNOT_START
    });
    if lock.is_revoked() {
        complain(&format!("{}: {}", String::from_utf8_lossy(&plan.name), LockError::Lost));
    }
    release(lock);
    exit.into()
}

/// Names this process, for people who ask for the holder of the lock.
fn whoami() -> String {
    let host = std::fs::read_to_string("/etc/hostname").unwrap_or_default();
    format!("process {} at {}", std::process::id(), host.trim())
}

fn acquire(
    config: &ClientConfig,
    name: &[u8],
    value: &[u8],
    (ttl, wait): (Duration, Option<Duration>),
) -> Result<(Lock, Arc<Signals>), Exit> {
    let signals = Arc::new(Signals::install().map_err(|error| {
        complain(&format!("cannot catch signals: {error}"));
        Exit::NotDone
    })?);
    let pause = {
        let signals = Arc::clone(&signals);
        move |duration| signals.wait(duration)
    };
    match Lock::acquire(config, &LockRequest { name, value, ttl, wait }, pause) {
        Ok(lock) => Ok((lock, signals)),
        Err(error) => {
            complain(&format!("{}: {error}", String::from_utf8_lossy(name)));
            Err(match error {
                LockError::NotInTime => Exit::No,
                LockError::Interrupted | LockError::Lost | LockError::Client(_) => Exit::NotDone,
            })
        }
    }
}

/// Runs the command below a [`guard`], and returns the exit status when nothing is left of it.
fn run(plan: &LockPlan, lock: &Lock, stop: &Signals, inherited: &[Descendant]) -> io::Result<u8> {
    let mut signals = SignalsInfo::<WithRawSiginfo>::new([SIGINT, SIGTERM])?;
    if stop.wait(Duration::ZERO).is_break() {
        complain(&LockError::Interrupted.to_string());
        return Ok(Exit::NotDone as u8);
    }
    descendants::adopt_orphans();
    let (mut guard, tell_guard) = guard::start(&plan.command, lock.token(), plan.ttl)?;
    lock.on_change(tell_guard);
    let (pid, handle) = (Pid::from_child(&guard), signals.handle());
    std::thread::scope(|scope| {
        scope.spawn(|| {
            for info in signals.forever() {
                if info.si_code != SI_KERNEL || !gets_ctrl_c(inherited) {
                    descendants::signal([pid], Signal::TERM);
                }
            }
        });
        await_exit(pid);
        handle.close();
    });
    if let Ok(Some(code)) = guard.wait().map(|status| status.code()) {
        return Ok(code as u8);
    }
    // The guard's children are those of this process now.
    while descendants::signal(descendants(inherited).iter().map(|one| one.pid), Signal::KILL) {
        std::thread::sleep(guard::SCAN_INTERVAL);
        descendants::reap(|_, _| {});
    }
    complain("the command is killed, because the process that guarded it was killed");
    Ok(Exit::OutcomeUnknown as u8)
}

/// Whether the terminal sends Ctrl-C to the command, too, which then decides what it means. It does not
/// if the command has left this process group, as `timeout` does.
fn gets_ctrl_c(inherited: &[Descendant]) -> bool {
    let Some(this) = descendants::this_process() else { return true };
    descendants(inherited).iter().any(|one| one.group == this.group)
}

/// Waits without SIGCHLD, which the parent of this process may have blocked. The guard is not collected,
/// so its number stays its own. A stopped guard is continued, because it could not end the command.
fn await_exit(guard: Pid) {
    let options = WaitIdOptions::EXITED | WaitIdOptions::STOPPED | WaitIdOptions::NOWAIT;
    while let Ok(Some(status)) = retry_on_intr(|| waitid(WaitId::Pid(guard), options))
        && status.stopped()
    {
        descendants::signal([guard], Signal::CONT);
    }
}

fn release(lock: Lock) {
    let is_held = Instant::now() < lock.safe_until();
    // Also a lock whose key was deleted has a lease to end.
    if let Err(error) = lock.release()
        && is_held
    {
        complain(&format!("the lock is not released, and ends by itself: {error}"));
    }
}

/// Leads an election until a signal comes.
pub fn elect(config: &ClientConfig, plan: &ElectPlan, output: Output) -> Result<Exit, CliError> {
    let (lock, signals) = match acquire(config, &plan.name, &plan.value, (plan.ttl, None)) {
        Ok(held) => held,
        Err(exit) => return Ok(exit),
    };
    let mut to = To { output, out: &mut io::stdout().lock() };
    let told =
        to.say(|| format!("{}\n", lock.token()), || Object::default().with("token", lock.token()));
    let told = told.and_then(|()| to.out.flush());
    let mut exit = Exit::Done;
    let woken = Arc::clone(&signals);
    lock.on_change(move |_| woken.wake());
    while told.is_ok() && signals.wait(Duration::ZERO).is_continue() {
        let left = lock.safe_until().saturating_duration_since(Instant::now());
        if left.is_zero() {
            complain(&match lock.is_revoked() {
                true => format!("the leadership is lost: {}", LockError::Lost),
                false => "the leadership could not be renewed, and is lost".to_owned(),
            });
            exit = Exit::NotDone;
            break;
        }
        signals.nap(left);
    }
    release(lock);
    told?;
    Ok(exit)
}

/// Prints a line for each holder and each new value of a holder, until a signal comes.
pub fn observe(config: &ClientConfig, name: &[u8], output: Output) -> Result<Exit, CliError> {
    let signals = Arc::new(Signals::install().map_err(no_signals)?);
    let config = ClientConfig { total_timeout: None, ..config.clone() };
    let mut client = until(&signals, Client::new(config));
    match follow(&mut client, name, output) {
        Err(CliError::Client(_)) if signals.wait(Duration::ZERO).is_break() => Ok(Exit::Done),
        Err(trouble) => Err(trouble),
        Ok(never) => match never {},
    }
}

fn follow(
    client: &mut Client,
    name: &[u8],
    output: Output,
) -> Result<std::convert::Infallible, CliError> {
    let mut told = None;
    let mut tell = |token: u64, value: &[u8]| -> io::Result<()> {
        if told.replace((token, value.to_vec())) == told {
            return Ok(());
        }
        let mut to = To { output, out: &mut io::stdout().lock() };
        to.say(
            || format!("{token} {}\n", String::from_utf8_lossy(value).escape_debug()),
            || Object::default().with("token", token).bytes("value", value),
        )?;
        to.out.flush()
    };
    loop {
        let (holder, index) = client.holder(name)?;
        holder.iter().try_for_each(|holder| tell(holder.token, &holder.value))?;
        let Some((token, key)) = holder.map(|holder| (holder.token, holder.key)) else {
            client.wait_for_queue(&queue::prefix(name), index)?;
            continue;
        };
        // Reading the key again would skip values that follow each other quickly.
        let mut printed = Ok(());
        client.follow_queue(&key, index, |change| match change {
            Change::Set { key: written, value } if **written == *key => {
                printed = tell(token, value);
                if printed.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
            }
            _ => ControlFlow::Break(()),
        })?;
        printed?;
    }
}

/// Adds the id of a lease, also as a string, because jq and JavaScript round numbers above 2^53.
pub(super) fn with_lease(object: Object, id: Option<i64>) -> Object {
    object.with("lease", id).with("lease_id", id.map(|id| id.to_string()).as_ref())
}

/// A command about leases.
pub fn lease(
    client: &mut Client,
    command: &LeaseCommand,
    to: &mut To<'_>,
) -> Result<Exit, CliError> {
    let about = |id: LeaseId| with_lease(Object::default(), Some(id as i64));
    let missing = |id: LeaseId| no(&format!("{}: no such lease, or it has ended", id as i64));
    Ok(match *command {
        LeaseCommand::Grant { ttl } => {
            let id = client.grant_lease(ttl)?;
            to.say(|| format!("{id}\n"), || about(id))?;
            Exit::Done
        }
        LeaseCommand::KeepAlive { id } => {
            let exists = client.keep_lease(id)?;
            to.json(|| about(id).with("exists", exists))?;
            if exists { Exit::Done } else { missing(id) }
        }
        LeaseCommand::Revoke { id } => {
            let existed = client.end_lease(id)?;
            to.json(|| about(id).with("existed", existed))?;
            if existed { Exit::Done } else { missing(id) }
        }
        LeaseCommand::Ttl { id } => match client.lease(id, true)? {
            None => {
                to.json(|| about(id).with("exists", false))?;
                missing(id)
            }
            Some(lease) => {
                let keys: Vec<_> = lease
                    .keys
                    .iter()
                    .map(|key| String::from_utf8_lossy(key).into_owned())
                    .collect();
                to.say(
                    || {
                        let left = Duration::from_millis(lease.left_ms).as_secs_f64();
                        let ttl = Duration::from_millis(lease.ttl_ms).as_secs_f64();
                        let keys = keys.iter().map(|key| format!("{}\n", key.escape_debug()));
                        format!("{left:.3}s of {ttl}s\n{}", keys.collect::<String>())
                    },
                    || {
                        let object = about(id).with("exists", true);
                        let object = object.with("milliseconds", lease.left_ms);
                        object.with("ttl", lease.ttl_ms).with_all("keys", &keys)
                    },
                )?;
                Exit::Done
            }
        },
        LeaseCommand::List => {
            let ids: Vec<i64> = client.leases()?.into_iter().map(|id| id as i64).collect();
            to.say(
                || ids.iter().map(|id| format!("{id}\n")).collect(),
                || {
                    let ids: Vec<String> = ids.iter().map(i64::to_string).collect();
                    Object::default().with_all("leases", &ids)
                },
            )?;
            Exit::Done
        }
    })
}
