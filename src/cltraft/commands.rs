//! Commands that are one request, or a few. Their answers go to standard output.

use super::status::{self, Survey};
use super::{Exit, colour, complain, locks, members, scan, streams, why};
use crate::command_line::args::{Options, Output};
use crate::command_line::commands::{CliCommand, Input, MemberCommand};
use crate::command_line::plans::Scan;
use raftkv_client::{
    self as client, Client, ClientError, Digest, Lifetime, MemberChanged, Written,
};
use raftkv_kv::{Expiry, MemberRequest, Outcome, Stay};
use raftkv_protocol::binary::frame::SKIP_BYTES_MAX;
use raftkv_util::json::Object;
use std::io::{self, ErrorKind, Read, Write};
use std::time::Duration;

/// Why a command has no answer.
pub enum CliError {
    Client(ClientError),
    Input(String),
    /// An error after which the outcome is unknown.
    Unknown(String),
    Output(io::Error),
}

/// A refusal before the first change.
pub(super) fn nothing_done(why: String) -> CliError {
    let why = why.strip_suffix("; nothing was done").unwrap_or(&why);
    CliError::Input(format!("{why}; nothing was done"))
}

impl From<ClientError> for CliError {
    fn from(error: ClientError) -> Self {
        CliError::Client(error)
    }
}

impl From<io::Error> for CliError {
    fn from(error: io::Error) -> Self {
        CliError::Output(error)
    }
}

/// Executes a command. Flushes `out`.
pub fn run(
    client: &mut Client,
    args: &Options,
    command: &CliCommand,
    out: &mut dyn Write,
) -> Result<Exit, CliError> {
    let mut to = To { output: args.output, out };
    let exit = match command {
        CliCommand::Get { key, raw } => get(client, key, *raw, &mut to)?,
        CliCommand::Put { key, value, ttl, lease } => {
            put(client, key, value, lease.map_or(expiry_after(*ttl), Expiry::Lease), &mut to)?
        }
        CliCommand::Lease(command) => locks::lease(client, command, &mut to)?,
        CliCommand::Delete { key } => {
            let written = client.delete(key)?;
            let existed = written.outcome == Outcome::Deleted(true);
            to.json(|| about(key, &written).with("deleted", existed))?;
            if existed { Exit::Done } else { no(&missing(key)) }
        }
        CliCommand::CompareAndSet { key, first, second, absent } => {
            let expected = (!absent).then_some(&first[..]);
            let written =
                client.compare_and_set(key, expected, second.as_ref().unwrap_or(first))?;
            let swapped = written.outcome == Outcome::Swapped(true);
            to.json(|| about(key, &written).with("swapped", swapped))?;
            match expected {
                _ if swapped => Exit::Done,
                None => no(&format!("{}: the key exists", name(key))),
                Some(_) => no(&format!("{}: does not hold the expected value", name(key))),
            }
        }
        CliCommand::Increment { key, delta } => {
            let written = client.increment(key, *delta)?;
            if let Outcome::Counter(sum) = written.outcome {
                to.say(|| format!("{sum}\n"), || about(key, &written).with("value", sum))?;
            }
            Exit::Done
        }
        CliCommand::Ttl { key } => ttl(client, key, &mut to)?,
        CliCommand::Expire { key, ttl } => {
            let written = client.expire(key, expiry_after(*ttl))?;
            let done = matches!(written.outcome, Outcome::Changed { done: true, .. });
            // A key without an expiry time does not change if it is told to stay.
            let exists = done || (ttl.is_none() && client.expiry(key)?.stay.is_some());
            to.json(|| about(key, &written).with("exists", exists))?;
            if exists { Exit::Done } else { no(&missing(key)) }
        }
        CliCommand::Scan(plan) => scan_keys(client, plan, &mut to)?,
        CliCommand::Digest => digest(client, &mut to)?,
        CliCommand::Member(command) => member(client, command, &mut to)?,
        CliCommand::Transfer { node } => {
            change_members(client, &MemberRequest::Transfer { to: node.clone() }, &mut to)?
        }
        CliCommand::Status => status(&ask_all(client, args), &mut to)?,
        CliCommand::Why => why_all(&ask_all(client, args), &mut to)?,
        _ => unreachable!("these are not requests"),
    };
    unless_enough(out.flush())?;
    Ok(exit)
}

fn scan_keys(client: &mut Client, plan: &Scan, to: &mut To<'_>) -> Result<Exit, CliError> {
    let shown = scan::run(client, plan, to.output, to.out)?;
    if let Some(hint) = scan::pattern_hint(&plan.prefix).filter(|_| shown == 0) {
        complain(&hint);
    }
    if let Some(note) = scan::unseen_keys(client) {
        complain(&note);
    }
    Ok(Exit::Done)
}

fn digest(client: &mut Client, to: &mut To<'_>) -> Result<Exit, CliError> {
    let Digest { digest, keys, index, leader } = client.digest()?;
    to.say(
        || format!("{digest:016x} index={index} keys={keys}\n"),
        || {
            let object = Object::default().with("digest", &format!("{digest:016x}"));
            object.with("keys", keys).with("index", index).with("leader", leader)
        },
    )?;
    Ok(Exit::Done)
}

fn put(
    client: &mut Client,
    key: &[u8],
    value: &Input,
    expiry: Expiry,
    to: &mut To<'_>,
) -> Result<Exit, CliError> {
    let value = input(value)?;
    let written = match expiry {
        Expiry::Never => client.put(key, &value)?,
        expiry => client.put_until(key, &value, expiry)?,
    };
    to.json(|| about(key, &written))?;
    Ok(Exit::Done)
}

/// `None`: never.
fn expiry_after(ttl: Option<Duration>) -> Expiry {
    let ms = |ttl: Duration| i64::try_from(ttl.as_millis()).unwrap_or(i64::MAX);
    ttl.map_or(Expiry::Never, |ttl| Expiry::After(ms(ttl)))
}

/// A reader that exits early (`| head`) changes neither the answer nor the exit status.
pub fn unless_enough(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(()),
        result => result,
    }
}

/// Where answers go, and how they are written.
pub struct To<'a> {
    pub output: Output,
    pub out: &'a mut dyn Write,
}

impl To<'_> {
    /// Writes the answer as text, or as an object.
    pub fn say(
        &mut self,
        text: impl FnOnce() -> String,
        object: impl FnOnce() -> Object,
    ) -> io::Result<()> {
        unless_enough(match self.output {
            Output::Table => self.out.write_all(text().as_bytes()),
            Output::Json => writeln!(self.out, "{}", object().finish()),
        })
    }

    /// Writes something that only programs need.
    pub fn json(&mut self, object: impl FnOnce() -> Object) -> io::Result<()> {
        self.say(String::new, object)
    }
}

fn about(key: &[u8], written: &Written) -> Object {
    let object = Object::default().bytes("key", key);
    object.with("index", written.index).with("leader", written.leader)
}

fn get(client: &mut Client, key: &[u8], raw: bool, to: &mut To<'_>) -> Result<Exit, CliError> {
    let client::Read { value, index, leader } = client.get(key)?;
    if to.output == Output::Json {
        let object = Object::default().bytes("key", key);
        let object = match &value {
            Some(value) => object.bytes("value", value),
            None => object.with("value", None::<u64>),
        };
        to.json(|| object.with("index", index).with("leader", leader))?;
    }
    let Some(value) = value else { return Ok(no(&missing(key))) };
    if to.output == Output::Table {
        to.out.write_all(&value)?;
        if !raw {
            to.out.write_all(b"\n")?;
        }
    }
    Ok(Exit::Done)
}

fn ttl(client: &mut Client, key: &[u8], to: &mut To<'_>) -> Result<Exit, CliError> {
    let Lifetime { stay, now } = client.expiry(key)?;
    let object = Object::default().bytes("key", key).with("exists", stay.is_some());
    let expires_at = stay.map(Stay::expires_at).filter(|at| *at != 0);
    let left = expires_at.map(|at| Duration::from_millis(at.saturating_sub(now)));
    let lease = stay.and_then(Stay::lease).map(|id| id as i64);
    to.json(|| {
        let left = left.map(|left| left.as_millis() as u64);
        locks::with_lease(object.with("milliseconds", left), lease)
    })?;
    if stay.is_none() {
        return Ok(no(&missing(key)));
    }
    if to.output == Output::Table {
        match (left, lease) {
            (Some(left), _) => writeln!(to.out, "{:.3}s", left.as_secs_f64())?,
            (None, Some(id)) => writeln!(to.out, "with lease {id}")?,
            (None, None) => writeln!(to.out, "never")?,
        }
    }
    Ok(Exit::Done)
}

fn member(client: &mut Client, command: &MemberCommand, to: &mut To<'_>) -> Result<Exit, CliError> {
    let request = match command {
        MemberCommand::List => {
            let fields = client.leader_status()?;
            to.say(|| members::table(&fields), || members::json(&fields))?;
            return Ok(Exit::Done);
        }
        MemberCommand::Add { node } => MemberRequest::Add { name: node.clone() },
        MemberCommand::Promote { node } => MemberRequest::Promote { name: node.clone() },
        MemberCommand::Remove { node } => MemberRequest::Remove { name: node.clone() },
        MemberCommand::Level { level } => MemberRequest::Level { level: *level },
    };
    change_members(client, &request, to)
}

fn change_members(
    client: &mut Client,
    request: &MemberRequest,
    to: &mut To<'_>,
) -> Result<Exit, CliError> {
    let MemberChanged { index, leader } = client.member(request.clone())?;
    let (name, is) = match request {
        MemberRequest::Add { name } => (name.clone(), "is a learner"),
        MemberRequest::Promote { name } => (name.clone(), "is a voter"),
        MemberRequest::Remove { name } => (name.clone(), "is removed"),
        MemberRequest::Level { level } => (format!("level {level}"), "is agreed on"),
        MemberRequest::Transfer { to: Some(name) } => (name.clone(), "leads"),
        MemberRequest::Transfer { to: None } => {
            // The answer has only the leader's number. If the leader cannot be asked for its name, the
            // number must do.
            let name = client.leader_status().ok().and_then(|fields| members::own_name(&fields));
            (name.unwrap_or(format!("the node with number {leader}")), "leads")
        }
    };
    // Nodes obey `appendfsync` only after the raise of an old level, or once a member that syncs every
    // write has gone.
    let may_weaken = matches!(request, MemberRequest::Level { .. } | MemberRequest::Remove { .. });
    let fields = may_weaken.then(|| client.leader_status().ok()).flatten();
    let note = fields.and_then(|fields| members::weaker_promise(&fields));
    to.say(
        || match is {
            "leads" => format!("{name} leads\n"),
            _ => format!("{name} {is}, since index {index}\n{}", note.unwrap_or_default()),
        },
        || {
            let object = Object::default().with("node", &name).with("result", is);
            object.with("index", index).with("leader", leader)
        },
    )?;
    Ok(Exit::Done)
}

fn ask_all(client: &mut Client, args: &Options) -> Survey {
    Survey::take(client, &args.servers, args.are_servers_guessed)
}

fn why_all(survey: &Survey, to: &mut To<'_>) -> Result<Exit, CliError> {
    let reports = &survey.reports;
    to.say(|| why::text(reports), || why::json(reports))?;
    if reports.iter().all(|report| report.answer.is_err()) {
        return Ok(Exit::NotDone);
    }
    Ok(if why::is_well(survey.judged()) { Exit::Done } else { Exit::No })
}

fn status(survey: &Survey, to: &mut To<'_>) -> Result<Exit, CliError> {
    let reports = &survey.reports;
    let (warnings, notes) = (status::warnings(survey.judged()), status::notes(survey.judged()));
    to.say(
        || {
            let table = status::table(reports);
            if colour::on_stdout() { status::coloured(&table) } else { table }
        },
        || status::json(reports).with_all("warnings", &warnings).with_all("notes", &notes),
    )?;
    unless_enough(to.out.flush())?;
    // The JSON object has these already.
    if to.output == Output::Table {
        for warning in &warnings {
            complain(&format!("warning: {warning}"));
        }
        for note in &notes {
            complain(&format!("note: {note}"));
        }
    }
    if reports.iter().all(|report| report.answer.is_err()) {
        return Ok(Exit::NotDone);
    }
    Ok(if warnings.is_empty() { Exit::Done } else { Exit::No })
}

fn input(value: &Input) -> Result<Vec<u8>, CliError> {
    let Input::Literal(bytes) = value else {
        if streams::stdin_was_closed() {
            let what = "standard input is closed, so that there is no value: nothing was written";
            return Err(CliError::Input(what.to_owned()));
        }
        return read_all(io::stdin().lock()).map_err(CliError::Input);
    };
    Ok(bytes.clone())
}

/// The value must fit into a frame.
fn read_all(source: impl Read) -> Result<Vec<u8>, String> {
    let mut bytes = Vec::new();
    let limit = SKIP_BYTES_MAX as u64;
    source
        .take(limit + 1)
        .read_to_end(&mut bytes)
        .map_err(|error| format!("cannot read standard input: {error}"))?;
    if bytes.len() as u64 > limit {
        return Err(format!("standard input has more than {limit} bytes: too long for a value"));
    }
    Ok(bytes)
}

pub fn no(message: &str) -> Exit {
    complain(message);
    Exit::No
}

fn missing(key: &[u8]) -> String {
    format!("{}: no such key", name(key))
}

fn name(key: &[u8]) -> String {
    String::from_utf8_lossy(key).chars().filter(|c| !c.is_control()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn standard_input_is_taken_as_it_is_and_bounded() {
        assert_eq!(read_all(&b"line\n\0\xff"[..]), Ok(b"line\n\0\xff".to_vec()));
        assert!(read_all(io::repeat(0)).is_err());
    }
}
