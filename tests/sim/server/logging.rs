//! The log lines of the servers, for the trace of a run or for a test that waits for one.

use crate::trace::Trace;
use crate::world::Micros;
use std::cell::{Cell, RefCell};

thread_local! {
    /// The node whose turn it is, and the time.
    static TURN: Cell<(usize, Micros)> = const { Cell::new((0, 0)) };
    static IS_TOLD: Cell<bool> = const { Cell::new(false) };
    static LINES: RefCell<Option<Vec<(usize, String)>>> = const { RefCell::new(None) };
}

struct Logger;

impl log::Log for Logger {
    fn enabled(&self, _: &log::Metadata<'_>) -> bool {
        true
    }

    fn log(&self, record: &log::Record<'_>) {
        let (node, now) = TURN.get();
        Trace::new(IS_TOLD.get()).tell(now, || format!("raft-{node} logs: {}", record.args()));
        LINES.with_borrow_mut(|lines| {
            if let Some(lines) = lines {
                lines.push((node, record.args().to_string()));
            }
        });
    }

    fn flush(&self) {}
}

pub fn print_lines(is_told: bool) {
    IS_TOLD.set(is_told);
    // Another test may have set the same logger.
    log::set_logger(&Logger).ok();
    log::set_max_level(log::LevelFilter::Info);
}

/// The test harness shows the printed lines of a test that fails.
pub fn keep_lines() {
    print_lines(true);
    LINES.set(Some(Vec::new()));
}

pub fn times_logged(node: usize, part: &str) -> usize {
    let has_it = |it: &&(usize, String)| it.0 == node && it.1.contains(part);
    LINES.with_borrow(|lines| lines.iter().flatten().filter(has_it).count())
}

pub fn enter(node: usize, now: Micros) {
    TURN.set((node, now));
}
