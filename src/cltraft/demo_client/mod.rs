//! The demo client: write, read back, verify, wait, and repeat.

pub mod health;
pub mod lang;
pub mod ledger;
pub mod probe;

use super::command_line::demo::DEMO_PREFIX;
use super::signals::Signals;
use health::Health;
use lang::Lang;
use ledger::{Ledger, Mismatch};
use raftkv_client::{Client, ClientError, ErrorCause};
use raftkv_logging as logging;
use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

/// Characters of a value that a line shows.
const VALUE_CHARS_MAX: usize = 80;

pub struct Job {
    /// Pause between a read and the next write.
    pub interval: Duration,
    /// Number of writes, each with its read. `None`: no end.
    pub count: Option<u64>,
    pub prefix: String,
    pub lang: Lang,
    /// Others may watch the job through its port.
    pub answers_probes: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct JobTally {
    pub writes: u64,
    pub reads: u64,
    pub wrong: u64,
}

/// Why the job ended.
#[derive(Debug)]
pub enum JobEnd {
    /// All writes and reads are done.
    Finished,
    /// A signal came.
    Stopped,
    WrongValue,
    /// An error that a retry does not cure.
    GaveUp(ClientError),
    /// Standard output has no reader any more.
    Output(io::Error),
}

impl From<io::Error> for JobEnd {
    fn from(error: io::Error) -> JobEnd {
        JobEnd::Output(error)
    }
}

impl From<ClientError> for JobEnd {
    fn from(error: ClientError) -> JobEnd {
        if *error.why() == ErrorCause::Interrupted {
            JobEnd::Stopped
        } else {
            JobEnd::GaveUp(error)
        }
    }
}

pub struct JobRun<'a> {
    job: &'a Job,
    client: &'a mut Client,
    signals: &'a Signals,
    /// The client library sets this, and the job resets it.
    leader_changed: &'a AtomicBool,
    health: &'a Health,
    ledger: Ledger,
    tally: JobTally,
}

impl<'a> JobRun<'a> {
    pub fn new(
        job: &'a Job,
        client: &'a mut Client,
        signals: &'a Signals,
        leader_changed: &'a AtomicBool,
        health: &'a Health,
    ) -> Self {
        let ledger = Ledger::new(&job.prefix);
        JobRun { job, client, signals, leader_changed, health, ledger, tally: JobTally::default() }
    }

    pub fn tally(&self) -> JobTally {
        self.tally
    }

    /// Runs the job. Each line goes to standard output as soon as it is true.
    pub fn until_the_end(&mut self) -> JobEnd {
        match self.go_on() {
            Ok(()) => JobEnd::Finished,
            Err(end) => end,
        }
    }

    fn go_on(&mut self) -> Result<(), JobEnd> {
        if self.job.prefix == DEMO_PREFIX {
            super::complain(&self.job.lang.keys_are(DEMO_PREFIX));
        }
        self.look_around()?;
        let mut left = self.job.count;
        loop {
            let key = self.write()?;
            self.read_back(&key)?;
            if self.leader_changed.swap(false, Ordering::Relaxed) {
                self.verify_all()?;
            }
            if let Some(left) = &mut left {
                *left -= 1;
                if *left == 0 {
                    return Ok(());
                }
            }
            self.health.waits(self.job.interval, Instant::now());
            if self.signals.wait(self.job.interval).is_break() {
                return Err(JobEnd::Stopped);
            }
        }
    }

    /// Finds the values of earlier runs, and continues after them.
    fn look_around(&mut self) -> Result<(), JobEnd> {
        let mut found = 0;
        for key in self.ledger.keys() {
            if let Some(value) = self.client.get(key.as_bytes())?.value {
                found += 1;
                self.ledger.found(&value);
            }
        }
        if found > 0 {
            let (_, value) = self.ledger.next_write();
            super::complain(&self.job.lang.goes_on(found, value));
        }
        Ok(())
    }

    fn write(&mut self) -> Result<String, JobEnd> {
        let lang = self.job.lang;
        let (key, value) = self.ledger.next_write();
        self.job.say(&lang.write_operation(short(&key), value))?;
        let begun = Instant::now();
        let result = self.client.put(key.as_bytes(), value.to_string().as_bytes());
        self.health.counts(self.client);
        match result {
            Ok(written) => {
                self.health.wrote(begun.elapsed());
                self.ledger.written();
                self.tally.writes += 1;
                self.job.say(&lang.submitted(written.index, written.leader))?;
            }
            Err(error @ ClientError::OutcomeUnknown { .. })
                if *error.why() != ErrorCause::Interrupted =>
            {
                self.health.outcome_unknown();
                self.ledger.perhaps_written();
                super::complain(&lang.outcome_unknown(short(&key), value, &error));
            }
            Err(error) => return Err(error.into()),
        }
        Ok(key)
    }

    fn read_back(&mut self, key: &str) -> Result<(), JobEnd> {
        let lang = self.job.lang;
        self.job.say(&lang.read_operation(short(key)))?;
        let value = self.verified(key)?;
        Ok(self.job.say(&lang.correct_value(short(key), &shown(value.as_deref(), lang)))?)
    }

    /// Reads all keys. So the job notices at once if a new leader has lost something.
    fn verify_all(&mut self) -> Result<(), JobEnd> {
        let keys = self.ledger.known_keys();
        if keys.len() < 2 {
            return Ok(());
        }
        for key in &keys {
            self.verified(key)?;
        }
        super::complain(&self.job.lang.all_there(keys.len()));
        Ok(())
    }

    /// Reads `key`. A wrong value ends the job.
    fn verified(&mut self, key: &str) -> Result<Option<Vec<u8>>, JobEnd> {
        let begun = Instant::now();
        let read = self.client.get(key.as_bytes());
        self.health.counts(self.client);
        let value = read?.value;
        self.health.read(begun.elapsed());
        self.tally.reads += 1;
        let Err(mismatch) = self.ledger.check(key, value.as_deref()) else {
            self.health.verified(Instant::now());
            return Ok(value);
        };
        self.health.mismatch();
        self.tally.wrong += 1;
        self.job.say(&wrong_value(key, &mismatch, self.job.lang))?;
        Err(JobEnd::WrongValue)
    }
}

fn wrong_value(key: &str, mismatch: &Mismatch, lang: Lang) -> String {
    let expected: Vec<_> =
        mismatch.expected.iter().map(|value| shown(value.as_deref(), lang)).collect();
    lang.wrong_value(key, &expected.join(lang.or()), &shown(mismatch.read.as_deref(), lang))
}

/// The key without its prefix, as the lines show it.
fn short(key: &str) -> &str {
    key.strip_prefix(DEMO_PREFIX).unwrap_or(key)
}

/// A value for a line of text. Other programs may have written anything.
fn shown(value: Option<&[u8]>, lang: Lang) -> String {
    let Some(value) = value else { return lang.nothing().to_owned() };
    let text = String::from_utf8_lossy(value);
    text.chars().map(|c| if c.is_control() { '?' } else { c }).take(VALUE_CHARS_MAX).collect()
}

impl Job {
    /// Prints a line. Verifying matters more than the lines: a line that standard output does not accept
    /// is dropped and counted. If the reader has exited (`cltraft | head`), the job ends, unless others
    /// may watch it.
    fn say(&self, line: &str) -> io::Result<()> {
        match logging::stdout().try_say(line) {
            Err(error) if error.kind() == ErrorKind::BrokenPipe && !self.answers_probes => {
                Err(error)
            }
            _ => Ok(()),
        }
    }
}
