//! A program whose output a test collects. One that never ends fails its test, with what it has said.

use rustix::process::{Pid, Signal, kill_process};
use std::io::Read;
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::thread;
use std::time::{Duration, Instant};

/// A program that hangs must fail with its output before the timeout of its CI stage.
const TIME_MAX: Duration = Duration::from_secs(480);
/// The time in which an aborted program can still say where it was.
const ABORT_TIME: Duration = Duration::from_secs(5);

const OUTPUT: usize = 0;
const ERRORS: usize = 1;

pub struct Program {
    line: String,
    process: Child,
    pieces: Receiver<(usize, Vec<u8>)>,
    said: [Vec<u8>; 2],
    deadline: Instant,
    is_aborted: bool,
}

fn forward(mut pipe: impl Read + Send + 'static, stream: usize, to: Sender<(usize, Vec<u8>)>) {
    thread::spawn(move || {
        let mut buffer = [0; 16 * 1024];
        while let Ok(length @ 1..) = pipe.read(&mut buffer)
            && to.send((stream, buffer[..length].to_vec())).is_ok()
        {}
    });
}

impl Program {
    pub fn start(command: &mut Command) -> Self {
        command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
        let (mut process, (sender, pieces)) =
            (command.spawn().expect("the program starts"), channel());
        forward(process.stdout.take().expect("it is piped"), OUTPUT, sender.clone());
        forward(process.stderr.take().expect("it is piped"), ERRORS, sender);
        let (line, deadline) = (format!("{command:?}"), Instant::now() + TIME_MAX);
        Program { line, process, pieces, said: Default::default(), deadline, is_aborted: false }
    }

    /// Takes this text from the beginning of the standard output.
    pub fn expect(&mut self, text: &str) {
        while self.said[OUTPUT].len() < text.len() && self.receive() {}
        assert!(self.said[OUTPUT].starts_with(text.as_bytes()), "{}", self.texts().concat());
        self.said[OUTPUT].drain(..text.len());
    }

    /// Returns the exit status, the rest of the standard output, and the standard error.
    pub fn finish(mut self) -> (ExitStatus, String, String) {
        while self.receive() {}
        let [output, errors] = self.texts();
        assert!(!self.is_aborted, "no end after {TIME_MAX:?}: {}\n{output}{errors}", self.line);
        (self.process.wait().expect("the process is ours"), output, errors)
    }

    fn texts(&self) -> [String; 2] {
        self.said.each_ref().map(|bytes| String::from_utf8_lossy(bytes).into_owned())
    }

    /// Returns whether more may follow.
    fn receive(&mut self) -> bool {
        match self.pieces.recv_timeout(self.deadline.saturating_duration_since(Instant::now())) {
            Ok((stream, bytes)) if Instant::now() < self.deadline => {
                self.said[stream].extend(bytes)
            }
            Ok(_) | Err(RecvTimeoutError::Timeout) if !self.is_aborted => {
                // Go and Ruby then print their stacks, and so does Python with PYTHONFAULTHANDLER.
                kill_process(Pid::from_child(&self.process), Signal::ABORT)
                    .expect("the process is ours");
                (self.is_aborted, self.deadline) = (true, Instant::now() + ABORT_TIME);
            }
            _ => return false,
        }
        true
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        self.process.kill().and_then(|()| self.process.wait()).expect("the process is ours");
    }
}
