//! `cltraft verify`: many clients use a few keys. While they run, a checker finds out whether what they
//! see is linearizable ([`raftkv_linearizable`]).

mod window;
mod worker;

use super::commands::CliError;
use super::progress::ProgressLine;
use super::signals::Signals;
use super::{Exit, complain};
use crate::command_line::args::Output;
use crate::command_line::plans::VerifyPlan;
use raftkv_client::{Client, ClientConfig};
use raftkv_linearizable::{STATES_MAX, check};
use raftkv_util::json::Object;
use std::io::Write;
use std::ops::ControlFlow;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, sync_channel};
use std::sync::{Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};
use window::{TestedKey, Window};
use worker::Worker;

/// Interval between two progress lines.
const TELL: Duration = Duration::from_secs(1);
/// How often it checks the clock and signals.
const SLICE: Duration = Duration::from_millis(50);
/// Windows that wait for the checker. If there are more, the clients wait, too.
const WINDOWS_MAX: usize = 64;
/// Values that were read a moment ago. `CompareAndSet` expects one of them, so that some succeed.
const SEEN_MAX: usize = 16;
/// For each key that is deleted at the end, even after a signal.
const CLEAN_UP_TIMEOUT: Duration = Duration::from_secs(1);

/// Operations by outcome.
#[derive(Debug, Default)]
struct VerifyTally {
    done: AtomicU64,
    unknown: AtomicU64,
    not_done: AtomicU64,
    checked: AtomicU64,
    windows: AtomicU64,
    /// Windows that the checker could not decide.
    undecided: AtomicU64,
}

/// Shared by all clients and the checker.
struct VerifyRun<'a> {
    plan: &'a VerifyPlan,
    keys: Vec<TestedKey>,
    begun: Instant,
    is_over: AtomicBool,
    tally: VerifyTally,
    seen: Mutex<Vec<Option<Vec<u8>>>>,
    /// The evidence, if the checker has found a violation.
    violation: Mutex<Option<String>>,
}

impl VerifyRun<'_> {
    /// In microseconds. Never 0, which stands for the time before the run.
    fn now(&self) -> u64 {
        self.begun.elapsed().as_micros() as u64 + 1
    }

    fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    fn saw(&self, value: Option<Vec<u8>>) {
        let mut seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        seen.push(value);
        if seen.len() > SEEN_MAX {
            seen.remove(0);
        }
    }

    /// A value that was read a moment ago, from any key.
    fn some_value(&self, rng: &mut fastrand::Rng) -> Option<Vec<u8>> {
        let seen = self.seen.lock().unwrap_or_else(PoisonError::into_inner);
        rng.choice(seen.iter()).cloned().flatten()
    }

    fn violation(&self) -> Option<String> {
        self.violation.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }

    fn check(&self, window: &Window) {
        match check(&window.ops, STATES_MAX) {
            Ok(()) => {}
            Err(violation) if violation.is_undecided() => {
                self.tally.undecided.fetch_add(1, Ordering::Relaxed);
            }
            Err(violation) => {
                let mut found = self.violation.lock().unwrap_or_else(PoisonError::into_inner);
                found.get_or_insert(violation.to_string());
                self.is_over.store(true, Ordering::Relaxed);
            }
        }
        self.tally.checked.fetch_add(window.own as u64, Ordering::Relaxed);
        self.tally.windows.fetch_add(1, Ordering::Relaxed);
    }

    fn check_all(&self, windows: &Receiver<Window>) {
        while let Ok(window) = windows.recv() {
            self.check(&window);
        }
    }

    fn line(&self) -> String {
        let number = |count: &AtomicU64| count.load(Ordering::Relaxed);
        let VerifyTally { done, unknown, not_done, checked, undecided, .. } = &self.tally;
        format!(
            "{:4} s  operations {}, unknown {}, not done {}, checked {}, undecided windows {}",
            self.begun.elapsed().as_secs(),
            number(done),
            number(unknown),
            number(not_done),
            number(checked),
            number(undecided)
        )
    }
}

pub struct Verify<'a> {
    pub plan: &'a VerifyPlan,
    pub config: &'a ClientConfig,
    pub output: Output,
}

impl Verify<'_> {
    pub fn run(
        &self,
        client: &mut Client,
        signals: &Signals,
        out: &mut dyn Write,
    ) -> Result<Exit, CliError> {
        // If no server answers, this reports it once, at the start.
        client.digest()?;
        let run = VerifyRun {
            plan: self.plan,
            keys: (0..self.plan.keys).map(|key| TestedKey::new(&self.plan.prefix, key)).collect(),
            begun: Instant::now(),
            is_over: AtomicBool::new(false),
            tally: VerifyTally::default(),
            seen: Mutex::new(Vec::new()),
            violation: Mutex::new(None),
        };
        let is_stopped = std::sync::Arc::new(AtomicBool::new(false));
        thread::scope(|scope| {
            let (sender, windows) = sync_channel(WINDOWS_MAX);
            let checker = scope.spawn({
                let run = &run;
                move || run.check_all(&windows)
            });
            let mut seeds = fastrand::Rng::with_seed(self.plan.seed);
            let workers: Vec<_> = (0..self.plan.clients)
                .map(|number| {
                    let config = ClientConfig { seed: seeds.u64(..), ..self.config.clone() };
                    let is_stopped = std::sync::Arc::clone(&is_stopped);
                    let client = Client::new(config).pause_with(move |pause| {
                        thread::sleep(pause);
                        match is_stopped.load(Ordering::Relaxed) {
                            true => ControlFlow::Break(()),
                            false => ControlFlow::Continue(()),
                        }
                    });
                    let (rng, windows) = (seeds.fork(), sender.clone());
                    let worker = Worker { run: &run, number: number as u32, client, rng, windows };
                    scope.spawn(move || worker.work())
                })
                .collect();
            drop(sender);
            self.watch(&run, signals);
            is_stopped.store(signals.wait(Duration::ZERO).is_break(), Ordering::Relaxed);
            for worker in workers {
                worker.join().expect("a client does not panic");
            }
            checker.join().expect("the checker does not panic");
        });
        for key in &run.keys {
            run.check(&key.rest());
        }
        self.report(&run, out)
    }

    /// Waits until the time is over, a signal comes, or the checker has found a violation.
    fn watch(&self, run: &VerifyRun<'_>, signals: &Signals) {
        let mut progress = ProgressLine::on_stderr();
        let mut told_at = Instant::now();
        while !run.is_over() {
            let is_late = self.plan.duration.is_some_and(|end| run.begun.elapsed() >= end);
            if is_late || signals.wait(SLICE).is_break() {
                break;
            }
            if told_at.elapsed() >= TELL {
                told_at = Instant::now();
                progress.say_or_log(&run.line());
            }
        }
        progress.end();
        run.is_over.store(true, Ordering::Relaxed);
    }

    fn report(&self, run: &VerifyRun<'_>, out: &mut dyn Write) -> Result<Exit, CliError> {
        let number = |count: &AtomicU64| count.load(Ordering::Relaxed);
        let VerifyTally { done, unknown, not_done, checked: _, windows, undecided } = &run.tally;
        let (violation, seed) = (run.violation(), self.plan.seed);
        match self.output {
            Output::Json => {
                let object = Object::default()
                    .with("linearizable", violation.is_none())
                    .with("seconds", run.begun.elapsed().as_secs_f64())
                    .with("operations", number(done))
                    .with("unknown", number(unknown))
                    .with("not_done", number(not_done))
                    .with("windows", number(windows))
                    .with("undecided", number(undecided))
                    .with("seed", seed);
                let object = match &violation {
                    Some(text) => object.with("violation", text),
                    None => object.with("violation", None::<u64>),
                };
                writeln!(out, "{}", object.finish())?;
            }
            Output::Table => {
                if let Some(text) = &violation {
                    writeln!(out, "{}", printable(text))?;
                }
                let verdict = match &violation {
                    Some(_) => "NOT linearizable",
                    None if number(undecided) > 0 => "nothing found, but not all was decided",
                    None => "linearizable",
                };
                writeln!(
                    out,
                    "{verdict}: operations {}, unknown {}, not done {}, windows {}, undecided {}, \
                     clients {}, keys {}, seed {seed}, {:.1} s (times are in microseconds)",
                    number(done),
                    number(unknown),
                    number(not_done),
                    number(windows),
                    number(undecided),
                    self.plan.clients,
                    self.plan.keys,
                    run.begun.elapsed().as_secs_f64()
                )?;
            }
        }
        out.flush()?;
        if violation.is_some() {
            complain("the keys are left as they are, so that they can be looked at");
            return Ok(Exit::No);
        }
        if number(done) == 0 {
            complain("no operation was done, so that nothing is shown");
            return Ok(Exit::NotDone);
        }
        self.clean_up(run);
        Ok(Exit::Done)
    }

    fn clean_up(&self, run: &VerifyRun<'_>) {
        let total_timeout = Some(CLEAN_UP_TIMEOUT);
        let mut client = Client::new(ClientConfig { total_timeout, ..self.config.clone() });
        for name in run.keys.iter().flat_map(TestedKey::names) {
            if let Err(error) = client.delete(&name) {
                let prefix = printable(&self.plan.prefix);
                return complain(&format!("keys that begin with {prefix} are left: {error}"));
            }
        }
    }
}

/// Several lines that may have values from anybody.
fn printable(text: &str) -> String {
    text.chars().map(|c| if c.is_control() && c != '\n' { '?' } else { c }).collect()
}
