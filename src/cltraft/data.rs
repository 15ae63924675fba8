//! Standard output for data, of which nothing is ever left out. It waits for its reader for as long as
//! necessary. A signal ends the wait with an error.

use super::signals::Signals;
use raftkv_logging::Stream;
use std::io::{self, ErrorKind, Write};
use std::time::Duration;

/// How often the wait checks for a signal, which another thread may have received.
const SLICE: Duration = Duration::from_millis(200);

pub struct Data<'a> {
    stream: Stream<'static>,
    signals: &'a Signals,
}

impl<'a> Data<'a> {
    pub fn on_stdout(signals: &'a Signals) -> Self {
        Data { stream: Stream::new(rustix::stdio::stdout()), signals }
    }
}

impl Write for Data<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        loop {
            match self.stream.write_now(bytes) {
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    if self.signals.wait(Duration::ZERO).is_break() {
                        return Err(io::Error::other("a signal came while it took no more"));
                    }
                    self.stream.await_room(SLICE);
                }
                result => return result,
            }
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
