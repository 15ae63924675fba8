//! Progress on standard error: one line that is always replaced, and only on a terminal.

use raftkv_logging as logging;
use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

/// Length of a bar, in characters.
const BAR: usize = 30;
/// Interval between two updates of a bar.
const REDRAW: Duration = Duration::from_millis(200);

/// Interval between two lines where there is no terminal.
const LOG_INTERVAL: Duration = Duration::from_secs(5);

pub struct ProgressLine {
    is_terminal: bool,
    has_line: bool,
    begun: Instant,
    drawn_at: Option<Instant>,
}

impl ProgressLine {
    pub fn on_stderr() -> Self {
        let is_terminal = io::stderr().is_terminal();
        ProgressLine { is_terminal, has_line: false, begun: Instant::now(), drawn_at: None }
    }

    /// Replaces the line.
    pub fn say(&mut self, line: &str) {
        if self.is_terminal {
            logging::stderr().draw(&format!("\r\x1b[K{line}"));
            self.has_line = true;
        }
    }

    /// Replaces the line, or adds one if there is no terminal.
    pub fn say_or_log(&mut self, line: &str) {
        if self.is_terminal {
            return self.say(line);
        }
        logging::stderr().say(line);
    }

    /// Shows how much of `total` is done. `amount` writes a number with its unit.
    pub fn bar(&mut self, done: u64, total: u64, amount: impl Fn(u64) -> String) {
        let now = Instant::now();
        if self.drawn_at.is_some_and(|at| now - at < REDRAW) {
            return;
        }
        self.drawn_at = Some(now);
        let seconds = self.begun.elapsed().as_secs_f64().max(0.001);
        let rate = amount((done as f64 / seconds) as u64);
        self.say(&format!("{}  {}  {rate}/s", picture(done, total), amount(done)));
    }

    /// Like `bar`, but a long job without a terminal logs a line now and then.
    pub fn bar_or_log(&mut self, done: u64, total: u64, amount: impl Fn(u64) -> String) {
        if self.is_terminal {
            return self.bar(done, total, amount);
        }
        if self.drawn_at.unwrap_or(self.begun).elapsed() >= LOG_INTERVAL {
            self.drawn_at = Some(Instant::now());
            logging::stderr().say(&logged(done, total, amount));
        }
    }

    /// For a job whose end is unknown: replaces the line, or logs it now and then.
    pub fn line_or_log(&mut self, line: impl FnOnce() -> String) {
        let interval = if self.is_terminal { REDRAW } else { LOG_INTERVAL };
        if self.drawn_at.unwrap_or(self.begun).elapsed() >= interval {
            self.drawn_at = Some(Instant::now());
            self.say_or_log(&line());
        }
    }

    /// Removes the line.
    pub fn end(&mut self) {
        if std::mem::take(&mut self.has_line) {
            logging::stderr().draw("\r\x1b[K");
        }
    }
}

fn logged(done: u64, total: u64, amount: impl Fn(u64) -> String) -> String {
    format!("{} of {}", amount(done), amount(total))
}

fn picture(done: u64, total: u64) -> String {
    let part = if total == 0 { 1.0 } else { (done as f64 / total as f64).min(1.0) };
    let filled = (part * BAR as f64) as usize;
    format!("[{}{}] {:3.0} %", "#".repeat(filled), " ".repeat(BAR - filled), part * 100.0)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_numbers_of_a_logged_line_have_their_unit() {
        let bytes = crate::command_line::units::format_bytes;
        assert_eq!(logged(3 << 19, 3 << 29, bytes), "1.5 MiB of 1.5 GiB");
    }

    #[test]
    fn bars() {
        assert_eq!(picture(0, 10), format!("[{}]   0 %", " ".repeat(30)));
        assert_eq!(picture(5, 10), format!("[{}{}]  50 %", "#".repeat(15), " ".repeat(15)));
        assert_eq!(picture(11, 10), format!("[{}] 100 %", "#".repeat(30)));
        assert_eq!(picture(0, 0), format!("[{}] 100 %", "#".repeat(30)));
    }
}
