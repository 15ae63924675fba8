//! Sends Redis's commands to the cluster's leader, through failovers.
//!
//! A batch of writes is one transaction of a session, which executes it once however often it is sent.
//! A batch that the cluster refuses as too large is split.
//! Changes of functions cannot be in a transaction, so they are sent in a form that may be repeated.

use super::connection::{RedisConnection, Reply};
use super::follow::writes::{self, Batch};
use super::words::{NO_EFFECT, is_json_store};
use crate::command_line::import::Endpoint;
use crate::complain;
use crate::import::socket::in_words;
use raftkv_client::{Client, ClientConfig, parse_address};
use raftkv_kv::NO_LIBRARY;
use std::io::ErrorKind;
use std::thread;
use std::time::Duration;

/// A leader that is silent for so long may have been replaced.
const LEADER_SILENCE_MAX: Duration = Duration::from_secs(5);
/// Sending a long transaction again would only add to the work of a slow leader. So for each of these
/// parts of it, a leader that still leads may be silent once more.
const BYTES_PER_SILENCE: usize = 16 * 1024;
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// Errors after which another attempt may succeed.
const PASSING: [&str; 3] = ["TRYAGAIN", "CLUSTERDOWN", "INDETERMINATE"];
/// Replies to a retry. A session remembers only short replies.
const WAS_EXECUTED: &str = "ERR this request was executed";
const WAS_UNDONE: &str = "ERR the transaction is too much work";
/// Parts of the errors for a transaction or a command that exceeds a limit or the free memory.
const TOO_LARGE: [&str; 3] = ["no room for the command", "ERR command of", " of this size"];
const IS_FULL: &str = "OOM command not allowed";
/// A node that refuses a command after so many queued bytes may lack the memory for more.
const LARGE_QUEUE_BYTES: usize = 1024 * 1024;
/// A node stops reading from a client that leaves many more replies unread.
const UNANSWERED_COMMANDS_MAX: usize = 4096;

enum BatchOutcome {
    /// With a message for each command that has failed.
    Executed(Vec<String>),
    TooLarge(String),
}

enum Failure {
    Passing(String),
    Lasting(String),
}

/// The errors of a connection pass.
impl From<String> for Failure {
    fn from(why: String) -> Self {
        Failure::Passing(why)
    }
}

fn is_passing(error: &str) -> bool {
    PASSING.iter().any(|it| error.starts_with(it))
}

fn is_too_large(error: &str) -> bool {
    TOO_LARGE.iter().any(|it| error.contains(it))
}

fn accepted(reply: Reply, what: impl FnOnce() -> String) -> Result<Reply, Failure> {
    match reply {
        Reply::Error(error) if is_passing(&error) => Err(error.into()),
        Reply::Error(error) => {
            Err(Failure::Lasting(format!("the cluster refuses {}: {error}", what())))
        }
        reply => Ok(reply),
    }
}

pub(super) struct Session {
    config: ClientConfig,
    leader: Option<RedisConnection>,
    /// Its number in the cluster.
    leader_node: u64,
    /// The id of the import that the cluster follows, if this is its session.
    import: Option<u64>,
    id: Option<u64>,
    sequence: u64,
}

impl Session {
    pub fn new(config: &ClientConfig) -> Self {
        let config = config.clone();
        Session { config, leader: None, leader_node: 0, import: None, id: None, sequence: 0 }
    }

    pub fn of_import(config: &ClientConfig, import: u64) -> Self {
        Session { import: Some(import), ..Session::new(config) }
    }

    /// Returns the id of the session.
    pub fn open(&mut self, client: &mut Client) -> Result<u64, String> {
        if let Some(id) = self.id {
            return Ok(id);
        }
        let id = self.retry(client, |leader, _| {
            Ok(accepted(leader.ask(&[b"SESSION", b"OPEN"])?, || "a session".to_owned())?
                .number()?)
        })?;
        Ok(*self.id.insert(id))
    }

    /// Returns a message for each command that has failed, while the others were done.
    pub fn execute(&mut self, client: &mut Client, batch: &Batch) -> Result<Vec<String>, String> {
        self.sequence += 1;
        let (id, sequence) = (self.open(client)?.to_string(), self.sequence.to_string());
        let request = [b"SESSION", id.as_bytes(), sequence.as_bytes()];
        let why =
            match self.retry(client, |leader, leads| attempt(leader, request, batch, leads))? {
                BatchOutcome::Executed(errors) => return Ok(errors),
                BatchOutcome::TooLarge(why) => why,
            };
        // The connection may be in the middle of the transaction.
        self.leader = None;
        if self.retry(client, |leader, _| was_executed(leader, request))? {
            return Ok(Vec::new());
        }
        let last = batch.command_in_words(batch.commands - 1);
        let Some([first, second]) = batch.split() else {
            return Ok(vec![format!("{last} fails in the cluster: {why}")]);
        };
        if batch.is_one_transaction() {
            complain(&format!("the transaction that ends with {last} is applied in parts: {why}"));
        }
        Ok([self.execute(client, &first)?, self.execute(client, &second)?].concat())
    }

    /// `words` follow `FUNCTION`. Returns a message if the cluster refuses the change.
    pub fn change_functions(
        &mut self,
        client: &mut Client,
        words: &[&[u8]],
    ) -> Result<Option<String>, String> {
        let is = |name: &[u8]| words.first().is_some_and(|word| word.eq_ignore_ascii_case(name));
        let flushes = words.get(2).is_some_and(|word| word.eq_ignore_ascii_case(b"flush"));
        let repeatable: &[&[u8]] = match words {
            [_, .., code] if is(b"load") => &[b"LOAD", b"REPLACE", code],
            [_, payload, ..] if is(b"restore") && !flushes => &[b"RESTORE", payload, b"REPLACE"],
            _ => words,
        };
        self.retry(client, |leader, _| {
            let reply = leader.ask(&[&[&b"FUNCTION"[..]], repeatable].concat())?;
            match accepted(reply, || "a change of functions".to_owned()) {
                Err(Failure::Lasting(why)) => {
                    Ok(Some(why).filter(|why| !why.ends_with(NO_LIBRARY)))
                }
                changed => changed.map(|_| None),
            }
        })
    }

    /// Replaces the libraries of the same names, or all if it `replaces_all` and has any. Returns how
    /// many the cluster has refused.
    pub fn load_libraries(
        &mut self,
        client: &mut Client,
        libraries: &[Vec<u8>],
        replaces_all: bool,
    ) -> Result<u64, String> {
        let mut refused = 0;
        if replaces_all
            && !libraries.is_empty()
            && let Some(why) = self.change_functions(client, &[b"FLUSH"])?
        {
            complain(&format!("the cluster keeps its other libraries: {why}"));
        }
        for code in libraries {
            if let Some(why) = self.change_functions(client, &[b"LOAD", code])? {
                let first_line = code.split(|byte| *byte == b'\n').next().unwrap_or_default();
                complain(&format!(
                    "cannot copy the library {:.100}: {why}",
                    first_line.escape_ascii().to_string()
                ));
                refused += 1;
            }
        }
        Ok(refused)
    }

    /// Reads from the leader, on the first connection that works. A balancer may lead to a lost node.
    pub fn read<T>(
        &mut self,
        client: &mut Client,
        read: impl FnOnce(&mut RedisConnection) -> Result<T, String>,
    ) -> Result<T, String> {
        self.retry(client, |leader, _| Ok(leader.ask(&[b"PING"])?))?;
        let mut leader = self.leader.take().expect("it has just answered");
        read(&mut leader).map_err(|why| format!("cannot read the cluster: {why}"))
    }

    /// Only a connection that has worked is kept. `attempt` can ask whether its node still leads.
    fn retry<T>(
        &mut self,
        client: &mut Client,
        attempt: impl Fn(&mut RedisConnection, &mut dyn FnMut() -> bool) -> Result<T, Failure>,
    ) -> Result<T, String> {
        let mut told = String::new();
        loop {
            let leader = self.leader.take().map_or_else(|| self.connect(client), Ok);
            let node = self.leader_node;
            let leads = &mut || client.digest().is_ok_and(|digest| digest.leader == node);
            match leader.and_then(|mut leader| Ok((attempt(&mut leader, leads)?, leader))) {
                Ok((result, leader)) => {
                    self.leader = Some(leader);
                    return Ok(result);
                }
                Err(Failure::Lasting(why)) => return Err(why),
                Err(Failure::Passing(why)) if why == told => {}
                Err(Failure::Passing(why)) => {
                    complain(&format!("{why}; trying again"));
                    told = why;
                }
            }
            thread::sleep(RETRY_PAUSE);
        }
    }

    fn connect(&mut self, client: &mut Client) -> Result<RedisConnection, Failure> {
        let digest = client.digest().map_err(|error| Failure::Lasting(error.to_string()))?;
        self.leader_node = digest.leader;
        let (host, port) = parse_address(client.leader().expect("it has just answered"), None)?;
        let ClientConfig { tls, user, .. } = &self.config;
        let endpoint = Endpoint { host, port, has_tls: tls.is_some() };
        let mut leader = RedisConnection::to("the leader", &endpoint, tls.as_deref())?;
        leader.set_read_timeout(LEADER_SILENCE_MAX).map_err(|error| error.to_string())?;
        if let Some((name, password)) = user {
            let reply = leader.ask(&[b"AUTH", name.as_bytes(), password.as_bytes()])?;
            accepted(reply, || "the login".to_owned())?;
        }
        if let Some(id) = self.import {
            let reply = leader.ask(&[b"REPLCONF", b"import-id", id.to_string().as_bytes()])?;
            accepted(reply, || "the import".to_owned())?;
        }
        Ok(leader)
    }
}

/// `request`: the words that put a command into the session.
fn attempt(
    leader: &mut RedisConnection,
    request: [&[u8]; 3],
    batch: &Batch,
    still_leads: &mut dyn FnMut() -> bool,
) -> Result<BatchOutcome, Failure> {
    // If an overloaded node refused `MULTI` in a pipeline, it would execute the commands one by one.
    accepted(leader.ask(&[b"MULTI"])?, || "MULTI".to_owned())?;
    let commands: Vec<_> = batch.each_command().map(|(_, encoded)| encoded).enumerate().collect();
    let mut queued_bytes = 0;
    for commands in commands.chunks(UNANSWERED_COMMANDS_MAX) {
        commands.iter().for_each(|(_, command)| leader.send_encoded(command));
        for (at, command) in commands {
            let is_large = queued_bytes > LARGE_QUEUE_BYTES && batch.writes > 1;
            match leader.receive()? {
                Reply::Error(error) if is_large || is_too_large(&error) => {
                    return Ok(BatchOutcome::TooLarge(error));
                }
                reply => accepted(reply, || batch.command_in_words(*at))?,
            };
            queued_bytes += command.len();
        }
    }
    leader.send(&[&request[..], &[b"EXEC"]].concat());
    await_reply(leader, queued_bytes / BYTES_PER_SILENCE, still_leads)?;
    let replies = match leader.receive()? {
        Reply::Error(error) if error.starts_with(WAS_EXECUTED) => Reply::Array(Vec::new()),
        // Every command was queued, so the users have changed meanwhile.
        Reply::Error(error) if error.starts_with("EXECABORT") => return Err(error.into()),
        Reply::Error(error) if is_too_large(&error) => return Ok(BatchOutcome::TooLarge(error)),
        // Further limits concern a whole transaction. `was_executed` finds a session that has ended.
        Reply::Error(error) if !is_passing(&error) && !error.starts_with(IS_FULL) => {
            return Ok(BatchOutcome::TooLarge(error));
        }
        reply => accepted(reply, || "a transaction of Redis's writes".to_owned())?,
    };
    Ok(BatchOutcome::Executed(failures(batch, replies.items()?)))
}

/// A message for each command that has not had the effect that it had in Redis.
fn failures(batch: &Batch, replies: &[Reply]) -> Vec<String> {
    let failure = |((words, _), reply): ((Vec<&[u8]>, _), &Reply)| {
        let why = match reply {
            Reply::Error(error) => error.as_str(),
            Reply::Null if is_json_store(words[0]) => NO_EFFECT,
            _ => return None,
        };
        Some(format!("{} fails in the cluster: {why}", writes::in_words(&words)))
    };
    batch.each_command().zip(replies).filter_map(failure).collect()
}

/// Bears so many silences of a leader that still leads. Other errors show when the reply is read.
fn await_reply(
    leader: &mut RedisConnection,
    silences: usize,
    still_leads: &mut dyn FnMut() -> bool,
) -> Result<(), String> {
    leader.flush().map_err(|error| format!("the leader: {}", in_words(&error)))?;
    for _ in 0..silences {
        if !leader.stream().fill_buf().is_err_and(|error| error.kind() == ErrorKind::WouldBlock) {
            break;
        } else if !still_leads() {
            return Err("the leader does not answer, and no longer leads".to_owned());
        }
    }
    Ok(())
}

/// An attempt whose reply was lost may have executed a batch that a later attempt finds too large. A
/// write without an effect, under the same number, gets that outcome or rules it out for good.
fn was_executed(leader: &mut RedisConnection, request: [&[u8]; 3]) -> Result<bool, Failure> {
    let absent = fastrand::u128(..).to_be_bytes();
    match leader.ask(&[&request[..], &[b"DEL", &absent]].concat())? {
        Reply::Error(error) if error.starts_with(WAS_EXECUTED) => Ok(true),
        Reply::Error(error) if error.starts_with(WAS_UNDONE) => Ok(false),
        reply => Ok(matches!(accepted(reply, || "Redis's writes".to_owned())?, Reply::Array(_))),
    }
}
