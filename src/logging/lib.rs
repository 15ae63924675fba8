//! Writes lines for people to standard error or output. They never harm the process that writes them.
//!
//! A node has one thread, and does not choose where its log goes. The log may be a file on a full disk,
//! a pipe whose reader hangs or has exited, or a stopped terminal. So a line that cannot be written at
//! once is *dropped and counted*. As soon as the stream accepts a line again, the first one has the
//! count. Nothing here panics. A line waits no longer than the caller's `patience`. The exception is a
//! file: a write takes as long as the disk does.
//!
//! - [`stream`] writes to any kind of stream without waiting.
//! - [`mod@clean`] keeps a line a single line, whatever text strangers have put into it.
//!
//! This is not for data. No data may be missing, so a program that writes data waits, or ends with an
//! error.

pub mod clean;
pub mod stream;

pub use clean::{LINE_BYTES_MAX, clean, clean_line, clean_quoted, system_error};
pub use stream::Stream;

use std::io;
use std::sync::{LazyLock, Mutex, MutexGuard, PoisonError, TryLockError};
use std::time::{Duration, Instant};

/// Writes the note about dropped lines: their number, and which stream accepted no more for which
/// reason.
pub type Note = fn(u64, &str) -> String;

/// Lines for one stream.
#[derive(Debug)]
pub struct Lines<'fd> {
    stream: Stream<'fd>,
    /// The name in the note, such as `stderr`.
    name: &'static str,
    /// How long a line may wait for a slow reader. If one has waited in vain, the next ones do not wait.
    patience: Duration,
    note: Note,
    /// The rest of a line that the stream has accepted in part. It goes first, so that no other line is
    /// joined to it.
    rest: Vec<u8>,
    dropped: u64,
    /// Dropped lines that no note has counted yet.
    untold: u64,
    /// Why the last line was dropped.
    trouble: String,
}

static STDERR: LazyLock<Mutex<Lines<'static>>> =
    LazyLock::new(|| Mutex::new(Lines::new(Stream::stderr(), "stderr")));
static STDOUT: LazyLock<Mutex<Lines<'static>>> =
    LazyLock::new(|| Mutex::new(Lines::new(Stream::new(rustix::stdio::stdout()), "stdout")));

/// This process's standard error.
pub fn stderr() -> MutexGuard<'static, Lines<'static>> {
    // A panic leaves nothing half done here.
    STDERR.lock().unwrap_or_else(PoisonError::into_inner)
}

/// This process's standard output, for lines that are not data.
pub fn stdout() -> MutexGuard<'static, Lines<'static>> {
    STDOUT.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Writes the messages of panics as lines that wait for nobody. So a panic never hangs. `dress` puts a
/// head before each line. A backtrace (`RUST_BACKTRACE`) is written in the same way.
pub fn set_panic_hook(dress: fn(&str) -> String) {
    std::panic::set_hook(Box::new(move |panic| {
        let thread = std::thread::current();
        let name = thread.name().unwrap_or("?");
        let trace = std::backtrace::Backtrace::capture();
        let trace = match trace.status() {
            std::backtrace::BacktraceStatus::Captured => trace.to_string(),
            _ => String::new(),
        };
        let message = format!("thread '{name}' {panic}").replacen('\n', " ", 1);
        let mut lines = match STDERR.try_lock() {
            Ok(lines) => lines,
            Err(TryLockError::Poisoned(lines)) => lines.into_inner(),
            // This thread panicked while it was writing a line, so it holds the lock.
            Err(TryLockError::WouldBlock) => return,
        };
        lines.say(&dress(&message));
        trace.lines().for_each(|line| lines.say(&dress(line)));
    }));
}

/// `17 lines were dropped: stderr took no more (No space left on device)`.
fn plain_note(count: u64, why: &str) -> String {
    count_note("line", count, why)
}

/// The note for `count` dropped lines. `what` is the name of one.
pub fn count_note(what: &str, count: u64, why: &str) -> String {
    match count {
        1 => format!("1 {what} was dropped: {why}"),
        _ => format!("{count} {what}s were dropped: {why}"),
    }
}

impl<'fd> Lines<'fd> {
    /// Lines do not wait. The file may end in half a line, if the disk was full when an earlier process
    /// ended.
    pub fn new(stream: Stream<'fd>, name: &'static str) -> Self {
        let rest = if stream.is_amid_a_line() { b"\n".to_vec() } else { Vec::new() };
        Lines {
            rest,
            stream,
            name,
            patience: Duration::ZERO,
            note: plain_note,
            dropped: 0,
            untold: 0,
            trouble: String::new(),
        }
    }

    pub fn set_patience(&mut self, patience: Duration) {
        self.patience = patience;
    }

    pub fn set_note(&mut self, note: Note) {
        self.note = note;
    }

    /// Lines that were dropped since the process began.
    pub fn dropped(&self) -> u64 {
        self.dropped
    }

    /// Why lines are dropped at the moment: `stderr took no more (No space left on device)`. `None` as
    /// soon as the stream has accepted the note.
    pub fn trouble(&self) -> Option<String> {
        (self.untold > 0).then(|| format!("{} took no more ({})", self.name, self.trouble))
    }

    /// The note about dropped lines, if this stream has not accepted it. It is for another stream.
    pub fn untold_note(&self) -> Option<String> {
        self.trouble().map(|why| (self.note)(self.untold, &why))
    }

    /// Writes one line and its end, or drops and counts it.
    pub fn say(&mut self, line: &str) {
        // A dropped line is counted.
        let _ = self.try_say(line);
    }

    /// Like [`Lines::say`], but returns why a line was dropped.
    pub fn try_say(&mut self, line: &str) -> io::Result<()> {
        let until = self.deadline();
        let result = self.go_on(until).and_then(|()| self.put(line, until));
        if let Err(error) = &result {
            self.trouble = reason(error);
            self.dropped += 1;
            self.untold += 1;
        }
        result
    }

    /// Writes text that the next call replaces, such as progress. If the stream does not accept it at
    /// once, nothing is lost.
    pub fn draw(&mut self, picture: &str) {
        if self.rest.is_empty() {
            // By the time the stream accepts more, this text is out of date.
            let _ = self.stream.write_now(picture.as_bytes());
        }
    }

    /// Writes the rest of a line, and the note about dropped lines, if the stream accepts them by now.
    pub fn retry(&mut self) {
        if !self.rest.is_empty() || self.untold > 0 {
            // A failure loses nothing, because the next call tries again.
            let _ = self.go_on(None);
        }
    }

    /// Until when a line may wait. After a dropped line, none waits: there is no reader, or a slow one.
    fn deadline(&self) -> Option<Instant> {
        let waits = self.patience > Duration::ZERO && self.untold == 0;
        // For ever. A year can be added to a time.
        const YEAR: Duration = Duration::from_secs(365 * 24 * 60 * 60);
        waits.then(|| Instant::now() + self.patience.min(YEAR))
    }

    /// Writes the rest of the last line and the note about dropped lines. Both come before anything new.
    fn go_on(&mut self, until: Option<Instant>) -> io::Result<()> {
        if !self.rest.is_empty() {
            let rest = std::mem::take(&mut self.rest);
            let written = self.write(&rest, until);
            self.rest = rest.get(written.0..).unwrap_or_default().to_vec();
            written.1?;
        }
        let Some(note) = self.untold_note() else { return Ok(()) };
        self.put(&note, until)?;
        self.untold = 0;
        Ok(())
    }

    /// A line counts as written when the stream has accepted its first byte. The rest goes before the
    /// next line.
    fn put(&mut self, line: &str, until: Option<Instant>) -> io::Result<()> {
        let mut bytes = Vec::with_capacity(line.len() + 1);
        bytes.extend_from_slice(line.as_bytes());
        bytes.push(b'\n');
        match self.write(&bytes, until) {
            (_, Ok(())) => Ok(()),
            (0, Err(error)) => Err(error),
            (taken, Err(_)) => {
                self.rest = bytes.get(taken..).unwrap_or_default().to_vec();
                Ok(())
            }
        }
    }

    /// Returns how many bytes the stream has accepted, and why no more.
    fn write(&mut self, bytes: &[u8], until: Option<Instant>) -> (usize, io::Result<()>) {
        let mut taken = 0;
        while let Some(left) = bytes.get(taken..).filter(|left| !left.is_empty()) {
            match self.stream.write_now(left) {
                Ok(0) => return (taken, Err(io::ErrorKind::WriteZero.into())),
                Ok(count) => taken += count,
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => {
                    let left = until.map(|until| until.saturating_duration_since(Instant::now()));
                    match left.filter(|left| !left.is_zero()) {
                        Some(left) => self.stream.await_room(left),
                        None => return (taken, Err(error)),
                    }
                }
                Err(error) => return (taken, Err(error)),
            }
        }
        (taken, Ok(()))
    }
}

/// The reason as text, without its number.
fn reason(error: &io::Error) -> String {
    if error.kind() == io::ErrorKind::WouldBlock {
        return "nobody reads it, or too slowly".to_owned();
    }
    let text = error.to_string();
    text.split(" (os error").next().unwrap_or_default().to_owned()
}

#[cfg(test)]
mod tests;
