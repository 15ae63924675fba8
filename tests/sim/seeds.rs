//! Runs a simulator for the seeds that the environment names (`main.rs`).

use std::collections::BTreeSet;
use std::fmt::{self, Debug};
use std::io::Write;
use std::panic::catch_unwind;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// Seeds that are run twice: in a plain `cargo test`, and with `SIM_RUNS`.
const USUALLY_REPEATED: u64 = 2;
const REPEATED_MAX: u64 = 10;
/// Runs at once, if `SIM_THREADS` does not say otherwise.
const THREADS: u64 = 2;

/// Takes a seed, and whether to print the events. Panics if a rule is broken.
type Simulator<R> = fn(u64, bool) -> R;

pub struct Search {
    pub runs: u64,
    first: u64,
    took: Duration,
}

impl fmt::Display for Search {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "{} runs from SIM_SEED={} in {:.1} s",
            self.runs,
            self.first,
            self.took.as_secs_f64()
        )
    }
}

/// An environment variable that is a number.
fn number(name: &str) -> Option<u64> {
    let text = std::env::var(name).ok()?;
    Some(text.parse().unwrap_or_else(|_| panic!("{name} is {text:?}, which is not a number")))
}

/// Prints past the test harness, which hides the output of tests that pass.
pub fn say(line: &str) {
    let _ = writeln!(std::io::stderr(), "{line}");
}

fn first_seed() -> u64 {
    number("SIM_SEED").unwrap_or(1)
}

fn try_run<R>(run: Simulator<R>, seed: u64, is_told: bool) -> Result<R, String> {
    catch_unwind(|| run(seed, is_told)).map_err(|panic| {
        let text = panic.downcast_ref::<String>().cloned();
        text.or_else(|| panic.downcast_ref::<&str>().map(|text| text.to_string()))
            .unwrap_or_else(|| "a panic without a message".to_owned())
    })
}

/// Passes the seed and the report of each run to `add`. Panics if a run fails.
pub fn search<R>(usual_runs: u64, run: Simulator<R>, add: impl FnMut(u64, R) + Send) -> Search {
    let (first, seconds, begun) = (first_seed(), number("SIM_SECONDS"), Instant::now());
    let runs = number("SIM_RUNS").unwrap_or(match (seconds, number("SIM_SEED")) {
        (Some(_), _) => u64::MAX,
        (None, Some(_)) => 1,
        (None, None) => usual_runs,
    });
    let is_told = runs == 1 && number("SIM_TRACE").is_some_and(|value| value > 0);
    let failures_max = number("SIM_FAILURES").unwrap_or(1) as usize;
    let (next, add, failures) = (AtomicU64::new(0), Mutex::new(add), Mutex::new(BTreeSet::new()));
    let is_over = || {
        failures.lock().unwrap().len() >= failures_max
            || seconds.is_some_and(|it| begun.elapsed().as_secs() >= it)
    };
    let work = || {
        while !is_over()
            && let offset = next.fetch_add(1, Ordering::Relaxed)
            && offset < runs
        {
            let seed = first.wrapping_add(offset);
            match try_run(run, seed, is_told) {
                Ok(report) => add.lock().unwrap()(seed, report),
                Err(rule) => {
                    say(&format!(
                        "SIM_SEED={seed} breaks a rule: {rule}\nit was run {}",
                        offset + 1
                    ));
                    failures.lock().unwrap().insert((seed, rule));
                }
            }
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..number("SIM_THREADS").unwrap_or(THREADS) {
            scope.spawn(work);
        }
    });
    let search = Search { runs: next.into_inner().min(runs), first, took: begun.elapsed() };
    if let Some((seed, rule)) = failures.into_inner().unwrap().first() {
        panic!("SIM_SEED={seed} {rule}\n{search}");
    }
    search
}

pub fn assert_repeated<R: PartialEq + Debug>(run: Simulator<R>, hash_of: fn(&R) -> u64) {
    let (first, mut hashes) = (first_seed(), BTreeSet::new());
    let runs = number("SIM_RUNS").map_or(USUALLY_REPEATED, |runs| runs.min(REPEATED_MAX));
    for seed in first..first + runs {
        let [one, two] = [(); 2]
            .map(|()| try_run(run, seed, false).unwrap_or_else(|e| panic!("SIM_SEED={seed} {e}")));
        assert_eq!(one, two, "SIM_SEED={seed}");
        hashes.insert(hash_of(&one));
    }
    assert_eq!(hashes.len() as u64, runs, "different seeds from {first} on, different runs");
}
