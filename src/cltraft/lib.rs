//! The program `cltraft`: a client that writes, reads back and verifies for ever, and commands for
//! single requests. `cltraft --help` describes its output and its exit statuses.
//!
//! The parts that decide are pure, and have their own tests: the command line ([`command_line`]), what
//! may be read ([`demo_client::ledger`]), and what is wrong with a cluster ([`status`]). This file
//! connects them with the standard streams, the environment and signals.

mod archive;
mod backup;
mod bench;
mod certs;
mod changes;
mod colour;
pub mod command_line;
mod commands;
mod data;
mod demo;
pub mod demo_client;
mod import;
pub mod leader_label;
mod locks;
pub mod members;
mod password;
mod progress;
mod queues;
mod scan;
mod signals;
pub mod status;
mod streams;
mod table;
mod undo;
mod users;
mod verify;
mod why;

use bench::Bench;
use command_line::args::{self, Options};
use command_line::backups::{BackupTo, RestoreCommand};
use command_line::commands::CliCommand;
use command_line::demo::DemoClientPlan;
use command_line::login::{CliUser, PasswordFrom};
use command_line::servers::Listen;
use command_line::tls::TlsFiles;
use command_line::{completion, man};
use data::Data;
use demo_client::health::Health;
use demo_client::lang::Lang;
use demo_client::{Job, JobEnd, probe};
use raftkv_client::{Client, ClientConfig, ClientError, LeaderChange, is_store_full, joined};
use raftkv_host::environment;
use raftkv_host::process_title;
use raftkv_kubernetes::Api;
use raftkv_logging::{self as logging, clean};
use raftkv_net::tls::{PemFile, TlsCredentials};
use signals::Signals;
use std::io::{self, ErrorKind, Write};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use verify::Verify;

/// How long a line of a long-running command waits for a slow reader. If the reader hangs, only one line
/// waits. The next ones are dropped until the reader continues.
const SLOW_READER_TIMEOUT: Duration = Duration::from_secs(1);

/// The exit statuses, as documented in the help.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum Exit {
    Done = 0,
    No = 1,
    Usage = 2,
    NotDone = 3,
    OutcomeUnknown = 4,
}

impl From<Exit> for ExitCode {
    fn from(exit: Exit) -> ExitCode {
        ExitCode::from(exit as u8)
    }
}

/// Runs the program with the arguments and the environment of the process. `version` is the text of
/// `--version`.
pub fn main(version: &str) -> ExitCode {
    signals::let_long_files_fail();
    logging::set_panic_hook(clean);
    // Like other tools, it waits until its messages are read.
    logging::stderr().set_patience(Duration::MAX);
    if let Some(exit) = locks::guard::main().or_else(import::takeover::main) {
        return exit;
    }
    let env = |name: &str| std::env::var(name).ok();
    let read = environment::check(std::env::vars_os())
        .and_then(|()| args::read(std::env::args_os().skip(1), &env, version));
    let (options, command) = match read {
        Ok(read) => read,
        Err(message) => {
            complain(&format!("{message}\nTry 'cltraft --help'."));
            return Exit::Usage.into();
        }
    };
    hide_arguments();
    let config = match client_config(&options) {
        Ok(config) => config,
        Err(message) => {
            complain(&message);
            return Exit::NotDone.into();
        }
    };
    run(&options, &command, config)
}

/// URLs and the rules of users may have passwords. A first word that is no option is the command's name.
fn hide_arguments() {
    let first = std::env::args_os().nth(1).and_then(|word| word.into_string().ok());
    let command = first.as_deref().filter(|word| !word.starts_with('-'));
    // Without `/proc`, the command still has to work.
    let _ = process_title::replace(command.as_slice());
}

fn run(options: &Options, command: &CliCommand, config: ClientConfig) -> ExitCode {
    if goes_on_for_long(command) {
        logging::stderr().set_patience(SLOW_READER_TIMEOUT);
    }
    let exit = match *command {
        CliCommand::Print(ref text) => print(text),
        CliCommand::Completion { shell, program } => print(&completion::script(program, shell)),
        CliCommand::Man { program } => print(&man::page(program)),
        CliCommand::Lock(ref plan) => return locks::lock(&config, plan),
        CliCommand::Demo(ref plan) => exit_of(demo::run(plan, options.lang, config), true),
        CliCommand::DemoClient(DemoClientPlan { interval, count, ref prefix, listen }) => {
            let (prefix, lang) = (prefix.clone(), options.lang);
            let job = Job { interval, count, prefix, lang, answers_probes: false };
            run_demo_client(config, job, listen)
        }
        CliCommand::Changes { ref prefix, from } => {
            let client = Client::new(config).on_change(tell_no_leader(options.lang));
            changes::run(client, prefix.as_deref().unwrap_or_default(), from)
        }
        CliCommand::Archive(ref plan) => {
            let signals = Signals::install().map(Arc::new).map_err(no_signals);
            let run = |signals| archive::run(plan, config, &|| client_config(options), &signals);
            exit_of(signals.and_then(run), false)
        }
        CliCommand::LabelLeader => label_leader(config),
        _ => exit_of(one_request(options, command, &config), command.changes_something()),
    };
    exit.into()
}

fn goes_on_for_long(command: &CliCommand) -> bool {
    matches!(
        command,
        CliCommand::DemoClient(_)
            | CliCommand::Changes { .. }
            | CliCommand::LabelLeader
            | CliCommand::Lock(_)
            | CliCommand::Elect(_)
            | CliCommand::Observe { .. }
            | CliCommand::Bench(_)
            | CliCommand::Verify(_)
            | CliCommand::Backup(_)
            | CliCommand::Restore(RestoreCommand::ToCluster(..) | RestoreCommand::ToFolder(..))
            | CliCommand::Archive(_)
            | CliCommand::Import(_)
            | CliCommand::Export(_)
    )
}

fn client_config(args: &Options) -> Result<ClientConfig, String> {
    Ok(ClientConfig {
        user: args.user.as_ref().map(login).transpose()?,
        total_timeout: args.timeout,
        tls: args.tls.as_ref().map(credentials).transpose()?,
        name: concat!("cltraft/", env!("CARGO_PKG_VERSION")).to_owned(),
        ..ClientConfig::new(args.servers.iter().cloned())
    })
}

/// The name and the password of the user.
fn login(user: &CliUser) -> Result<(String, String), String> {
    let password = match &user.password {
        PasswordFrom::Variable(password) => password.clone(),
        PasswordFrom::File(path) => {
            password::from_file(path).map_err(|error| format!("--password-file {error}"))?
        }
    };
    Ok((user.name.clone(), password))
}

fn credentials(files: &TlsFiles) -> Result<Arc<TlsCredentials>, String> {
    let ca = PemFile::read(&files.ca)?;
    let own = match &files.own {
        Some((certificate, key)) => Some((PemFile::read(certificate)?, PemFile::read(key)?)),
        None => None,
    };
    TlsCredentials::of_files(&ca, own).map(Arc::new)
}

fn one_request(
    args: &Options,
    command: &CliCommand,
    config: &ClientConfig,
) -> Result<Exit, commands::CliError> {
    let mut client = Client::new(config.clone()).on_change(tell_no_leader(args.lang));
    let mut out = io::stdout();
    let to = &mut commands::To { output: args.output, out: &mut io::stdout() };
    match command {
        CliCommand::Bench(plan) => Signals::install().map_err(no_signals).and_then(|signals| {
            let (servers, timeout, signals) = (&args.servers, args.timeout, Arc::new(signals));
            let (tls, user) = (config.tls.clone(), config.user.clone());
            let bench = Bench { plan, servers, timeout, tls, user, output: args.output };
            bench.run(&mut until(&signals, client), &signals, &mut Data::on_stdout(&signals))
        }),
        CliCommand::Verify(plan) => Signals::install().map_err(no_signals).and_then(|signals| {
            let signals = Arc::new(signals);
            let verify = Verify { plan, config, output: args.output };
            verify.run(&mut until(&signals, client), &signals, &mut Data::on_stdout(&signals))
        }),
        CliCommand::Backup(BackupTo::File { file, force }) => {
            backup::backup(&mut client, file, *force, args.output, &mut out)
        }
        CliCommand::Backup(BackupTo::Folder { folder, keep }) => {
            backup::backup_and_keep(&mut client, folder, *keep, args.output, &mut out)
        }
        CliCommand::Restore(RestoreCommand::ToFolder(file, plan)) => {
            backup::restore_first_folder(&mut client, file, plan, args, &mut out)
        }
        CliCommand::Restore(RestoreCommand::ToCluster(file, old, options)) => {
            backup::restore(&mut client, config, file, *old, options, args.output, &mut out)
        }
        CliCommand::Restore(RestoreCommand::Abort) => backup::abort(&mut client, to),
        CliCommand::Import(plan) => import::import(&mut client, config, plan, args, &mut out),
        CliCommand::Export(plan) => backup::export(&mut client, plan, to),
        CliCommand::Rewind(plan) => backup::rewind(plan, to),
        CliCommand::Undo(plan) => undo::undo(client, plan, to),
        CliCommand::History(plan) => undo::key_history(client, plan, to),
        CliCommand::Queues { command } => queues::run(&mut client, command.as_ref(), to),
        CliCommand::User(command) => users::run(&mut client, command, to),
        CliCommand::Check { file } => backup::check(file, args.output, &mut out),
        CliCommand::Certs(plan) => certs::make(plan, &mut out),
        CliCommand::Elect(plan) => locks::elect(config, plan, args.output),
        CliCommand::Observe { name } => locks::observe(config, name, args.output),
        _ => commands::run(&mut client, args, command, &mut out),
    }
}

/// Reports the error of a command, if any. `is_write`: the command may have changed something.
fn exit_of(result: Result<Exit, commands::CliError>, is_write: bool) -> Exit {
    match result {
        Ok(exit) => exit,
        Err(commands::CliError::Client(error)) => {
            complain(&error.to_string());
            match error {
                ClientError::NotDone { .. } => Exit::NotDone,
                ClientError::OutcomeUnknown { .. } => Exit::OutcomeUnknown,
            }
        }
        Err(commands::CliError::Input(message)) => {
            complain(&message);
            Exit::NotDone
        }
        Err(commands::CliError::Unknown(message)) => {
            complain(&message);
            Exit::OutcomeUnknown
        }
        Err(commands::CliError::Output(error)) => output_failed(&error, is_write),
    }
}

/// A client that stops waiting when a signal comes.
fn until(signals: &Arc<Signals>, client: Client) -> Client {
    let signals = Arc::clone(signals);
    client.pause_with(move |duration| signals.wait(duration))
}

fn tell_no_leader(lang: Lang) -> impl FnMut(&LeaderChange) {
    move |change| {
        if let LeaderChange::NoLeader { servers } = change {
            match is_store_full(servers) {
                true => complain(&format!("Waiting for space: {}", joined(servers))),
                false => complain(&lang.no_leader(&joined(servers))),
            }
        }
    }
}

fn no_signals(error: io::Error) -> commands::CliError {
    commands::CliError::Input(format!("cannot catch signals: {error}"))
}

fn label_leader(config: ClientConfig) -> Exit {
    let signals = match Signals::install() {
        Ok(signals) => Arc::new(signals),
        Err(error) => {
            complain(&format!("cannot catch signals: {error}"));
            return Exit::NotDone;
        }
    };
    let env = |name: &str| std::env::var(name).ok();
    let http_ports = leader_label::http_ports(&config.servers, env("RAFTKV_HTTP").as_deref());
    let mut client = until(&signals, Client::new(config));
    let api = Api::of_pod(&env);
    leader_label::keep_over_http(http_ports, &mut client, &api, &|duration| signals.wait(duration));
    Exit::Done
}

fn run_demo_client(config: ClientConfig, mut job: Job, listen: Option<Listen>) -> Exit {
    let signals = match Signals::install() {
        Ok(signals) => Arc::new(signals),
        Err(error) => {
            complain(&format!("cannot catch signals: {error}"));
            return Exit::NotDone;
        }
    };
    let health = Arc::new(Health::new(job.interval, Instant::now()));
    if let Some(listen) = listen {
        match answer_probes(listen, job.lang, &health) {
            Ok(answers) => job.answers_probes = answers,
            Err(exit) => return exit,
        }
    }
    let leader_changed = Arc::new(AtomicBool::new(false));
    let config = ClientConfig { total_timeout: None, ..config };
    let mut client = Client::new(config)
        .on_change(announce(job.lang, Arc::clone(&leader_changed), Arc::clone(&health)))
        .pause_with({
            let (signals, health) = (Arc::clone(&signals), Arc::clone(&health));
            move |duration| {
                health.waits(duration, Instant::now());
                signals.wait(duration)
            }
        });
    let mut run = demo_client::JobRun::new(&job, &mut client, &signals, &leader_changed, &health);
    logging::stdout().set_patience(SLOW_READER_TIMEOUT);
    logging::stdout().set_note(job.lang.dropped());
    let end = run.until_the_end();
    let tally = run.tally();
    let exit = match end {
        JobEnd::Finished | JobEnd::Stopped => Exit::Done,
        JobEnd::WrongValue => Exit::No,
        JobEnd::GaveUp(error) => {
            complain(&error.to_string());
            Exit::NotDone
        }
        JobEnd::Output(error) if error.kind() == ErrorKind::BrokenPipe => return Exit::Done,
        JobEnd::Output(error) => output_failed(&error, true),
    };
    logging::stdout().retry();
    let untold = logging::stdout().untold_note();
    if let Some(note) = untold {
        complain(&note);
    }
    complain(&job.lang.summary(tally.writes, tally.reads, tally.wrong));
    exit
}

/// Starts to answer probes. Returns whether that worked. It is an error only if the user asked for a
/// port.
fn answer_probes(listen: Listen, lang: Lang, health: &Arc<Health>) -> Result<bool, Exit> {
    match probe::start(listen.address, Arc::clone(health)) {
        Ok(address) => {
            complain(&lang.listening(&address));
            Ok(true)
        }
        Err(error) => {
            complain(&lang.cannot_listen(&listen.address, &error));
            if listen.is_asked_for { Err(Exit::NotDone) } else { Ok(false) }
        }
    }
}

/// Reports each change of state once, on standard error.
fn announce(
    lang: Lang,
    leader_changed: Arc<AtomicBool>,
    health: Arc<Health>,
) -> impl FnMut(&LeaderChange) {
    move |change| match change {
        LeaderChange::NoLeader { servers } => {
            health.leader(None);
            complain(&lang.no_leader(&joined(servers)));
        }
        LeaderChange::Leader { leader, server } => {
            health.leader(Some((*leader, server)));
            leader_changed.store(true, Ordering::Relaxed);
            complain(&lang.leader_found(*leader, server));
        }
    }
}

/// Prints a message for people. If nobody can read it, that is no error. Text from servers cannot move
/// the cursor.
fn complain(message: &str) {
    let mut stderr = logging::stderr();
    message.lines().for_each(|line| stderr.say(&clean(line)));
}

fn print(text: &str) -> Exit {
    match io::stdout().lock().write_all(text.as_bytes()) {
        Ok(()) => Exit::Done,
        Err(error) => output_failed(&error, false),
    }
}

/// A reader that exits early (`cltraft | head`) is no failure. After a write, "not done" would make a
/// script repeat it.
fn output_failed(error: &io::Error, is_done: bool) -> Exit {
    if error.kind() == ErrorKind::BrokenPipe {
        return Exit::Done;
    }
    let what = format!("cannot write to standard output: {error}");
    if is_done {
        complain(&format!("{what}; the request was carried out, do not repeat it"));
        return Exit::OutcomeUnknown;
    }
    complain(&what);
    Exit::NotDone
}
