//! Takes arguments and environment, and returns checked [`Args`].

use super::backups::{
    BackupTo, ExportPlan, FileName, RestoreOptions, RestoreTo, backup_to, export, file_of,
    restore_to,
};
use super::completion::{self, Shell};
use super::demo::{self, DemoPlan};
use super::import::{ImportPlan, import};
use super::locks::{self, ElectPlan, LeaseCommand, LockPlan};
use super::login::{self, CliUser};
use super::man;
use super::plans::{BenchPlan, Scan, VerifyPlan, bench, scan, verify};
use super::servers::{self, Listen};
use super::spec::Program;
use super::suggest::{instead_of, unknown_command};
use super::table::{self, CommandRow, DEMO_CLIENT};
use super::tls::{CertsPlan, TlsFiles, certs, tls_files};
use super::typed::Given;
use super::url::RedisUrl;
use super::users::{self, UserCommand};
use crate::client::Place;
use crate::cltraft::demo_client::lang::Lang;
use crate::cltraft::queues::QueuesCommand;
use crate::kv::{Expiry, MemberRequest};
use crate::raft::payload::NAME_BYTES_MAX;
use crate::util::duration::parse_duration;
use std::ffi::OsString;
use std::time::Duration;

/// For commands that are one request.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);
/// For the demo client.
pub(super) const DEFAULT_INTERVAL: Duration = Duration::from_secs(2);
/// Goes before the keys of the demo client, so that a `SET a 1` by hand disturbs nothing.
pub const DEMO_PREFIX: &str = "demo/";

/// The options that all commands have, checked. See [`Args`] for the fields.
#[derive(Debug)]
pub(crate) struct Options {
    pub servers: Vec<String>,
    /// The user has named no servers, so some of them need not exist.
    pub are_servers_guessed: bool,
    pub tls: Option<TlsFiles>,
    pub timeout: Option<Duration>,
    pub lang: Lang,
    pub output: Output,
    pub user: Option<CliUser>,
    pub restoring: RestoreOptions,
}

/// What a command line asks for. Programs match on [`CliCommand`], so it is frozen, and a new command is
/// a variant here.
#[derive(Debug)]
pub(crate) enum Action {
    Command(CliCommand),
    Import(ImportPlan),
    Export(ExportPlan),
    Rewind(super::backups::RewindPlan),
    Undo(super::undo::UndoPlan),
    History(super::undo::HistoryPlan),
    Archive(super::backups::ArchiveCommand),
    AbortRestore,
    /// Prints this text.
    Print(String),
    User(UserCommand),
    Queues(QueuesCommand),
    Demo(DemoPlan),
}

impl Action {
    fn names_keys(&self) -> bool {
        use CliCommand as C;
        let Action::Command(command) = self else { return false };
        matches!(
            command,
            C::MainJob { .. }
                | C::Scan(_)
                | C::Bench(_)
                | C::Verify(_)
                | C::Get { .. }
                | C::Put { .. }
                | C::Lock(_)
                | C::Elect(_)
                | C::Observe { .. }
                | C::Ttl { .. }
                | C::Expire { .. }
                | C::Delete { .. }
                | C::CompareAndSet { .. }
                | C::Increment { .. }
                | C::Changes { .. }
        )
    }

    fn needs_servers(&self) -> bool {
        use CliCommand::{Certs, Check, Completion, Help, Man, Version};
        !matches!(
            self,
            Action::Print(_)
                | Action::Demo(_)
                | Action::Rewind(_)
                | Action::Command(
                    Help(_) | Completion(_) | Man | Version | Certs(_) | Check { .. }
                )
        )
    }
}

#[derive(Debug, PartialEq, Eq)]
pub struct Args {
    pub servers: Vec<String>,
    /// `None`: without TLS.
    pub tls: Option<TlsFiles>,
    /// For commands that are one request. `None`: no limit.
    pub timeout: Option<Duration>,
    pub lang: Lang,
    pub output: Output,
    /// The user that asks. `None`: user `default`, without a password.
    pub user: Option<CliUser>,
    pub command: CliCommand,
}

#[derive(Debug, PartialEq, Eq)]
pub enum CliCommand {
    /// Write, read back, verify, wait.
    MainJob {
        interval: Duration,
        /// `None`: no end.
        count: Option<u64>,
        prefix: String,
        /// The port for probes and people.
        listen: Option<Listen>,
    },
    Scan(Scan),
    Bench(BenchPlan),
    Verify(VerifyPlan),
    Backup(BackupTo),
    Restore {
        file: FileName,
        to: RestoreTo,
    },
    /// Checks a backup, without a cluster.
    Check {
        file: FileName,
    },
    Get {
        key: Vec<u8>,
        /// Print only the value, without a newline.
        raw: bool,
    },
    Put {
        key: Vec<u8>,
        value: Input,
        expiry: Expiry,
    },
    /// Runs a command while nobody else has the lock.
    Lock(LockPlan),
    Elect(ElectPlan),
    /// Prints each leader of an election.
    Observe {
        name: Vec<u8>,
    },
    Lease(LeaseCommand),
    /// Prints when a key expires.
    Ttl {
        key: Vec<u8>,
    },
    /// Changes when a key expires. `None`: never.
    Expire {
        key: Vec<u8>,
        ttl: Option<Duration>,
    },
    Delete {
        key: Vec<u8>,
    },
    /// If `expected` is `None` (`--absent`), the key must not exist.
    CompareAndSet {
        key: Vec<u8>,
        expected: Option<Vec<u8>>,
        value: Vec<u8>,
    },
    Increment {
        key: Vec<u8>,
        delta: i64,
    },
    Status,
    Why,
    /// Prints a line for every change.
    Changes {
        prefix: Vec<u8>,
        from: Option<Place>,
    },
    Digest,
    /// Keeps a label on the leader's pod.
    LabelLeader,
    /// Prints a table of the members, from the leader.
    MemberList,
    Member(MemberRequest),
    /// Makes certificates.
    Certs(CertsPlan),
    /// About one command, or about everything.
    Help(Option<&'static CommandRow>),
    Completion(Shell),
    /// Prints the manual page.
    Man,
    Version,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Output {
    /// For people.
    Table,
    /// One object, or one on each line.
    Json,
}

#[derive(Debug, PartialEq, Eq)]
pub enum Input {
    Literal(Vec<u8>),
    Stdin,
}

/// Reads the arguments after the program's name. An error is a complete message for people. A command
/// that [`CliCommand`] has no variant for is an error, too: see [`check`].
pub fn parse(
    words: impl IntoIterator<Item = OsString>,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<Args, String> {
    let (Options { servers, tls, timeout, lang, output, user, .. }, action) = read(words, env)?;
    let Action::Command(command) = action else {
        return Err("only the program cltraft runs this command".to_owned());
    };
    Ok(Args { servers, tls, timeout, lang, output, user, command })
}

/// Whether `cltraft` accepts these arguments.
pub fn check(
    words: impl IntoIterator<Item = OsString>,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<(), String> {
    read(words, env).map(drop)
}

pub(crate) fn read(
    words: impl IntoIterator<Item = OsString>,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<(Options, Action), String> {
    let given = Given::read(words)?;
    let action = action(&given, env)?;
    let (servers, tls, user) = if action.needs_servers() {
        let servers = servers::servers(given.text("servers"), env)?;
        let (tls, urls) = (tls_files(&given, env)?, servers::urls(given.text("servers"), env));
        check_urls(&urls, tls.is_some(), &action)?;
        (servers, tls, login::user(&given, env, &urls)?)
    } else {
        (Vec::new(), None, None)
    };
    let lang = match given.text("lang") {
        None => Lang::from_env(env),
        Some(name) => {
            Lang::parse(name).ok_or(format!("--lang {name}: the languages are en and es"))?
        }
    };
    let output = match given.text("output") {
        None | Some("table") => Output::Table,
        Some("json") => Output::Json,
        Some(other) => return Err(format!("--output {other}: there is table and json")),
    };
    if output == Output::Json && given.has("raw") {
        return Err("--raw prints the value alone: leave out --output json".to_owned());
    }
    let timeout = given.duration("timeout")?.unwrap_or(DEFAULT_TIMEOUT);
    let timeout = (!timeout.is_zero()).then_some(timeout);
    let are_servers_guessed = servers::are_guessed(given.text("servers"), env);
    let restoring = RestoreOptions::read(&given)?;
    Ok((
        Options { servers, are_servers_guessed, tls, timeout, lang, output, user, restoring },
        action,
    ))
}

/// What a URL says besides its address and its login must not be ignored.
fn check_urls(urls: &[RedisUrl], has_ca: bool, action: &Action) -> Result<(), String> {
    if urls.iter().any(|url| url.has_tls && !has_ca) {
        return Err("rediss:// needs --tls-ca, the CA of the servers".to_owned());
    }
    match urls.iter().find(|url| url.db > 0) {
        Some(RedisUrl { db, .. }) if action.names_keys() => Err(format!(
            "the URL names database {db}, and this command knows only database 0: use redis-cli -n {db}"
        )),
        _ => Ok(()),
    }
}

fn action(given: &Given, env: &dyn Fn(&str) -> Option<String>) -> Result<Action, String> {
    let Some((name, rest)) = given.words.split_first() else {
        return without_command(given, env).map(Action::Command);
    };
    let name = String::from_utf8_lossy(name);
    let known = table::find(&name).ok_or_else(|| unknown_command(&name))?;
    if given.has("help") {
        return Ok(Action::Command(CliCommand::Help(Some(known))));
    }
    if let Some(option) = given.misplaced(known) {
        let usage = instead_of(option).map_or_else(|| known.usage(), str::to_owned);
        return Err(format!("--{option} does not belong to '{name}': write {usage}"));
    }
    let action = match (known.name, rest) {
        ("demo", words) => demo::demo(words, given)?.map(Action::Demo),
        ("queues", words) => QueuesCommand::parse(words).map(Action::Queues),
        ("user", words) => users::user(words, given).map(Action::User),
        ("import", []) => import(given, env).map(Action::Import),
        ("rewind", words) => super::backups::rewind(words, given).map(Action::Rewind),
        ("undo", words) => super::undo::undo(words, given).map(Action::Undo),
        ("history", words) => super::undo::history(words, given).map(Action::History),
        ("archive", words) => super::backups::archive(words, given).map(Action::Archive),
        ("restore", words) if given.has("abort") => {
            super::backups::check_abort(words, given).map(|()| Action::AbortRestore)
        }
        ("export", []) => export(given).map(Action::Export),
        ("man", [program]) => Program::named(program).map(man::page_of).map(Action::Print),
        ("completion", [shell, program]) => shell_named(shell).and_then(|shell| {
            Ok(Action::Print(completion::script_of(Program::named(program)?, shell)))
        }),
        _ => build(known.name, rest, given, env)?.map(Action::Command),
    };
    action.map_err(|what| format!("'{name}' {what}: write {}", known.usage()))
}

fn shell_named(word: &[u8]) -> Result<Shell, String> {
    Shell::named(word).ok_or("knows bash, zsh and fish".to_owned())
}

fn without_command(
    given: &Given,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<CliCommand, String> {
    if given.has("help") {
        return Ok(CliCommand::Help(None));
    }
    if given.has("version") {
        return Ok(CliCommand::Version);
    }
    if given.has("timeout") {
        return Err("--timeout needs a command; without one cltraft runs for ever".to_owned());
    }
    if let Some(option) = given.misplaced(&DEMO_CLIENT) {
        let owner = table::commands().find(|command| command.has(option));
        let owner = owner.expect("an option that is known belongs to a command");
        let (name, usage) = (owner.name, owner.usage());
        return Err(format!("--{option} belongs to '{name}': write {usage}"));
    }
    Ok(CliCommand::MainJob {
        interval: given.duration("interval")?.unwrap_or(DEFAULT_INTERVAL),
        count: given.number("count", 1..=u64::MAX)?,
        prefix: given.text("prefix").unwrap_or(DEMO_PREFIX).to_owned(),
        listen: servers::listen(given.text("listen"), env)?,
    })
}

/// Makes a command of its arguments and options. The outer error is a complete message about an option.
/// The inner error says what is wrong with the arguments.
fn build(
    name: &str,
    words: &[Vec<u8>],
    given: &Given,
    env: &dyn Fn(&str) -> Option<String>,
) -> Result<Result<CliCommand, String>, String> {
    Ok(match (name, words) {
        ("get", [key]) => Ok(CliCommand::Get { key: key.clone(), raw: given.has("raw") }),
        ("scan", [] | [_]) => Ok(CliCommand::Scan(scan(words, given)?)),
        ("bench", []) => Ok(CliCommand::Bench(bench(given)?)),
        ("verify", []) => Ok(CliCommand::Verify(verify(given)?)),
        ("certs", [folder]) => Ok(CliCommand::Certs(certs(folder, given)?)),
        ("backup", [file]) => Ok(CliCommand::Backup(backup_to(file, given)?)),
        ("restore", [file]) => {
            Ok(CliCommand::Restore { file: file_of(file), to: restore_to(given, env)? })
        }
        ("put", [key, value]) => {
            let expiry = put_expiry(given)?;
            Ok(CliCommand::Put { key: key.clone(), value: value_of(value), expiry })
        }
        ("lock", [name, command @ ..]) if !command.is_empty() => {
            Ok(CliCommand::Lock(locks::lock(name, command, given)?))
        }
        ("elect", [name, value]) => Ok(CliCommand::Elect(locks::elect(name, value, given)?)),
        ("observe", [name]) => Ok(CliCommand::Observe { name: name.clone() }),
        ("lease", words) => locks::lease(words).map(CliCommand::Lease),
        ("ttl", [key]) => Ok(CliCommand::Ttl { key: key.clone() }),
        ("expire", [key, time]) => {
            expire_time(time).map(|ttl| CliCommand::Expire { key: key.clone(), ttl })
        }
        ("changes", []) => Ok(CliCommand::Changes {
            prefix: given.text("prefix").unwrap_or_default().as_bytes().to_vec(),
            from: match given.text("from") {
                Some(text) => {
                    let place = text.parse();
                    Some(place.map_err(|_| format!("--from {text}: not a log index"))?)
                }
                None => None,
            },
        }),
        ("check", [file]) => Ok(CliCommand::Check { file: file_of(file) }),
        _ => build_from_words(name, words, given.has("absent")),
    })
}

fn expire_time(word: &[u8]) -> Result<Option<Duration>, String> {
    if word == b"never" {
        return Ok(None);
    }
    let text = std::str::from_utf8(word).map_err(|_| "needs a TIME such as 10s".to_owned())?;
    parse_duration(text).map(Some).map_err(|error| format!("cannot use this TIME ({error})"))
}

/// How long a new key stays.
fn put_expiry(given: &Given) -> Result<Expiry, String> {
    match (given.duration("ttl")?, given.text("lease")) {
        (Some(_), Some(_)) => Err("--ttl, --lease: a key has one of them".to_owned()),
        (Some(ttl), _) if ttl.as_millis() == 0 => {
            Err("--ttl 0: a key stays for a millisecond at least".to_owned())
        }
        (None, Some(id)) => {
            let id = locks::lease_id(id).map_err(|what| format!("--lease {id}: {what}"))?;
            Ok(Expiry::Lease(id))
        }
        (ttl, None) => Ok(expiry_after(ttl)),
    }
}

/// `None`: never.
pub fn expiry_after(ttl: Option<Duration>) -> Expiry {
    let ms = |ttl: Duration| i64::try_from(ttl.as_millis()).unwrap_or(i64::MAX);
    ttl.map_or(Expiry::Never, |ttl| Expiry::After(ms(ttl)))
}

/// Commands without options of their own. The error says what is wrong with the arguments.
fn build_from_words(name: &str, words: &[Vec<u8>], absent: bool) -> Result<CliCommand, String> {
    match (name, words) {
        ("del", [key]) => Ok(CliCommand::Delete { key: key.clone() }),
        ("cas", [key, value]) if absent => {
            Ok(CliCommand::CompareAndSet { key: key.clone(), expected: None, value: value.clone() })
        }
        ("cas", [key, old, new]) if !absent => Ok(CliCommand::CompareAndSet {
            key: key.clone(),
            expected: Some(old.clone()),
            value: new.clone(),
        }),
        ("incr", [key]) => Ok(CliCommand::Increment { key: key.clone(), delta: 1 }),
        ("incr", [key, delta]) => {
            let delta = std::str::from_utf8(delta).ok().and_then(|text| text.parse().ok());
            let delta = delta.ok_or("needs a whole 64-bit number as DELTA")?;
            Ok(CliCommand::Increment { key: key.clone(), delta })
        }
        ("member", words) => member(words),
        ("transfer", []) => Ok(CliCommand::Member(MemberRequest::Transfer { to: None })),
        ("transfer", [node]) => {
            Ok(CliCommand::Member(MemberRequest::Transfer { to: Some(node_name(node)?) }))
        }
        ("transfer", _) => Err("hands over to one node".to_owned()),
        ("status", []) => Ok(CliCommand::Status),
        ("why", []) => Ok(CliCommand::Why),
        ("digest", []) => Ok(CliCommand::Digest),
        ("label-leader", []) => Ok(CliCommand::LabelLeader),
        ("help", []) => Ok(CliCommand::Help(None)),
        ("help", [topic]) => {
            let topic = String::from_utf8_lossy(topic);
            match table::find(&topic) {
                Some(known) => Ok(CliCommand::Help(Some(known))),
                None => Err(format!("knows no '{topic}'")),
            }
        }
        ("completion", [shell]) => shell_named(shell).map(CliCommand::Completion),
        ("man", []) => Ok(CliCommand::Man),
        _ => Err(wrong_number(words.len())),
    }
}

/// `member` and the arguments after it.
fn member(words: &[Vec<u8>]) -> Result<CliCommand, String> {
    let Some((action, rest)) = words.split_first() else { return Err(wrong_number(0)) };
    match (action.as_slice(), rest) {
        (b"list", []) => Ok(CliCommand::MemberList),
        (b"add", [name]) => Ok(CliCommand::Member(MemberRequest::Add { name: node_name(name)? })),
        (b"promote", [name]) => {
            Ok(CliCommand::Member(MemberRequest::Promote { name: node_name(name)? }))
        }
        (b"remove", [name]) => {
            Ok(CliCommand::Member(MemberRequest::Remove { name: node_name(name)? }))
        }
        (b"level", [level]) => {
            let level = std::str::from_utf8(level).ok().and_then(|level| level.parse().ok());
            let level = level.ok_or("level needs a version of the protocol, such as 4")?;
            Ok(CliCommand::Member(MemberRequest::Level { level }))
        }
        (b"list", _) => Err("list shows all nodes and takes no name".to_owned()),
        (b"add" | b"promote" | b"remove", []) => Err("needs the name of a node".to_owned()),
        (b"add" | b"promote" | b"remove", _) => Err("changes one node at a time".to_owned()),
        _ => {
            let action = String::from_utf8_lossy(action);
            let action: String = action.chars().filter(|c| !c.is_control()).take(40).collect();
            Err(format!("knows no '{action}'"))
        }
    }
}

/// Only a full name, such as `raft-2`: a number alone may be a mistake.
fn node_name(word: &[u8]) -> Result<String, String> {
    let name = std::str::from_utf8(word).ok().filter(|name| !name.contains(char::is_control));
    let name = name.ok_or("needs a node's name in UTF-8")?;
    let is_name = name.len() <= NAME_BYTES_MAX
        && name
            .rsplit_once('-')
            .is_some_and(|(prefix, number)| !prefix.is_empty() && number.parse::<u16>().is_ok());
    if is_name {
        return Ok(name.to_owned());
    }
    let name: String = name.chars().take(40).collect();
    Err(format!("needs a node's name, such as raft-2, not '{name}'"))
}

impl CliCommand {
    /// Whether the command may have changed something when its answer is printed.
    pub fn changes_something(&self) -> bool {
        match self {
            CliCommand::MainJob { .. }
            | CliCommand::Bench(_)
            | CliCommand::Verify(_)
            | CliCommand::Restore { .. }
            | CliCommand::Certs(_)
            | CliCommand::Put { .. }
            | CliCommand::Lock(_)
            | CliCommand::Elect(_)
            | CliCommand::Lease(_)
            | CliCommand::Expire { .. }
            | CliCommand::Delete { .. }
            | CliCommand::CompareAndSet { .. }
            | CliCommand::Increment { .. }
            | CliCommand::Member(_) => true,
            CliCommand::Scan(_)
            | CliCommand::Backup(_)
            | CliCommand::Check { .. }
            | CliCommand::Get { .. }
            | CliCommand::Ttl { .. }
            | CliCommand::Observe { .. }
            | CliCommand::Status
            | CliCommand::Why
            | CliCommand::Changes { .. }
            | CliCommand::Digest
            | CliCommand::LabelLeader
            | CliCommand::MemberList
            | CliCommand::Help(_)
            | CliCommand::Completion(_)
            | CliCommand::Man
            | CliCommand::Version => false,
        }
    }
}

fn wrong_number(words: usize) -> String {
    match words {
        0 => "needs more words".to_owned(),
        1 => "can't be done with 1 word".to_owned(),
        _ => format!("can't be done with {words} words (a value with spaces needs quotes)"),
    }
}

fn value_of(word: &[u8]) -> Input {
    if word == b"-" { Input::Stdin } else { Input::Literal(word.to_vec()) }
}
