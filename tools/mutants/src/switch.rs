//! Which mutant is switched on.

use std::fs::{File, OpenOptions};
use std::io::Write;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, OnceLock};

struct State {
    on: usize,
    /// Notes which mutants the tests reach.
    reached: Option<(Mutex<File>, Vec<AtomicBool>)>,
}

fn state() -> &'static State {
    static STATE: OnceLock<State> = OnceLock::new();
    STATE.get_or_init(|| State {
        on: std::env::var("MUTANT").map_or(usize::MAX, |number| number.parse().unwrap()),
        reached: std::env::var("MUTANTS_REACHED").ok().map(|path| {
            let file = OpenOptions::new().append(true).create(true).open(path).unwrap();
            (file.into(), (0..100_000).map(|_| AtomicBool::new(false)).collect())
        }),
    })
}

pub fn is_on(number: usize) -> bool {
    which(&[number]) == 1
}

/// 0 if none of them is on, otherwise its place from 1 on.
pub fn which(numbers: &[usize]) -> usize {
    let state = state();
    if let Some((file, reached)) = &state.reached {
        for number in numbers {
            if !reached[*number].swap(true, Ordering::Relaxed) {
                writeln!(file.lock().unwrap(), "{number}").unwrap();
            }
        }
    }
    numbers.iter().position(|number| *number == state.on).map_or(0, |place| place + 1)
}
