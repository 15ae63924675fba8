//! Takes arguments and environment, and returns the command and its checked [`Options`].

use super::commands::CliCommand;
use super::demo::DemoClientOptions;
use super::login::{CliUser, LoginOptions};
use super::tls::{TlsFiles, TlsOptions};
use super::url::RedisUrl;
use super::{mistakes, servers, spec};
use crate::demo_client::lang::Lang;
use clap::error::ErrorKind;
use clap::{Args, Command, FromArgMatches, Parser, ValueEnum};
use raftkv_util::duration::parse_duration;
use std::ffi::OsString;
use std::time::Duration;

/// For commands that are one request.
const DEFAULT_TIMEOUT: Duration = Duration::from_secs(10);

/// Looks a variable up.
pub type Env<'a> = &'a dyn Fn(&str) -> Option<String>;

/// the command-line client of raftkv
#[derive(Parser)]
#[command(name = "cltraft")]
pub(super) struct CommandLine {
    /// version, commit, and versions of the formats
    #[arg(short = 'V', long)]
    version: bool,
    #[command(flatten, next_help_heading = "Options of all commands")]
    global: GlobalOptions,
    #[command(flatten, next_help_heading = "Options of the demo client")]
    demo_client: DemoClientOptions,
    #[command(subcommand)]
    command: Option<CliCommand>,
}

#[derive(Default, Args)]
struct GlobalOptions {
    /// host:port,host:port,... (see cltraft --help)
    #[arg(long, global = true, value_name = "LIST")]
    servers: Option<String>,
    /// give up after this time (10s; 0: never)
    #[arg(long, global = true, value_name = "TIME", value_parser = parse_duration)]
    timeout: Option<Duration>,
    #[command(flatten)]
    tls: TlsOptions,
    #[command(flatten)]
    login: LoginOptions,
    /// how answers are written
    #[arg(long, global = true, value_name = "FORMAT", default_value = "table")]
    output: Output,
    /// language of the demo client's lines (else from LC_ALL, LC_MESSAGES, LANG)
    #[arg(long, global = true, value_name = "en|es", value_parser = lang)]
    lang: Option<Lang>,
}

fn lang(name: &str) -> Result<Lang, &'static str> {
    Lang::parse(name).ok_or("the languages are en and es")
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, ValueEnum)]
pub enum Output {
    #[default]
    Table,
    Json,
}

/// The options that all commands have, checked.
#[derive(Debug)]
pub struct Options {
    pub servers: Vec<String>,
    /// The user has named no servers, so some of them need not exist.
    pub are_servers_guessed: bool,
    /// `None`: without TLS.
    pub tls: Option<TlsFiles>,
    /// For commands that are one request. `None`: no limit.
    pub timeout: Option<Duration>,
    pub lang: Lang,
    pub output: Output,
    /// The user that asks. `None`: user `default`, without a password.
    pub user: Option<CliUser>,
}

/// Reads the arguments after the program's name. An error is a complete message for people.
pub fn read(
    words: impl IntoIterator<Item = OsString>,
    env: Env<'_>,
    version: &str,
) -> Result<(Options, CliCommand), String> {
    let (global, command) = parse(words.into_iter().collect(), env, version)?;
    let list = global.servers.as_deref();
    let (servers, tls, user) = if command.needs_servers() {
        let servers = servers::servers(list, env)?;
        let (tls, urls) = (global.tls.files(env)?, servers::urls(list, env));
        check_urls(&urls, tls.is_some(), &command)?;
        (servers, tls, global.login.user(env, &urls)?)
    } else {
        (Vec::new(), None, None)
    };
    if global.output == Output::Json && matches!(command, CliCommand::Get { raw: true, .. }) {
        return Err("--raw prints the value alone: leave out --output json".to_owned());
    }
    let options = Options {
        servers,
        are_servers_guessed: servers::are_guessed(list, env),
        tls,
        timeout: Some(global.timeout.unwrap_or(DEFAULT_TIMEOUT)).filter(|it| !it.is_zero()),
        lang: global.lang.unwrap_or_else(|| Lang::from_env(env)),
        output: global.output,
        user,
    };
    Ok((options, command))
}

fn parse(
    mut words: Vec<OsString>,
    env: Env<'_>,
    version: &str,
) -> Result<(GlobalOptions, CliCommand), String> {
    let program = spec::cltraft();
    let names = take_names(&program, &mut words);
    let all = ["cltraft"].iter().chain(&names).map(OsString::from).chain(words);
    let matches = program.clone().try_get_matches_from(all);
    let line = match matches.and_then(|it| CommandLine::from_arg_matches(&it)) {
        Ok(line) => line,
        Err(help) if help.kind() == ErrorKind::DisplayHelp => {
            return Ok((GlobalOptions::default(), CliCommand::Print(help.to_string())));
        }
        Err(error) => return Err(mistakes::explain(&program, &names, &error)),
    };
    let command = match line.command {
        Some(CliCommand::Help { command }) => {
            return parse(
                command.into_iter().map(Into::into).chain(["-h".into()]).collect(),
                env,
                version,
            );
        }
        Some(command) => command,
        None if line.version => CliCommand::Print(version.to_owned()),
        None if line.global.timeout.is_some() => {
            return Err("--timeout needs a command; without one cltraft runs for ever".to_owned());
        }
        None => CliCommand::DemoClient(line.demo_client.plan(env)?),
    };
    Ok((line.global, command))
}

/// Removes the names of the command, such as `member` and `add`, so that they can go first. Our options
/// may come anywhere, but clap knows those of a command only after its name.
fn take_names<'a>(program: &'a Command, words: &mut Vec<OsString>) -> Vec<&'a str> {
    let options = spec::options(program);
    let (mut command, mut names, mut at, mut has_options) = (program, Vec::new(), 0, true);
    while let Some(word) = words.get(at) {
        let text = word.to_string_lossy();
        if has_options && (text.starts_with("--") || text == "-h") {
            let option = options.iter().find(|it| it.get_long() == text.strip_prefix("--"));
            at += if option.is_some_and(|it| it.get_action().takes_values()) { 2 } else { 1 };
            has_options = text != "--";
        } else if let Some(inner) = command.find_subcommand(word) {
            command = inner;
            names.push(inner.get_name());
            words.remove(at);
        } else {
            break;
        }
    }
    names
}

/// What a URL says besides its address and its login must not be ignored.
fn check_urls(urls: &[RedisUrl], has_ca: bool, command: &CliCommand) -> Result<(), String> {
    if urls.iter().any(|url| url.has_tls && !has_ca) {
        return Err("rediss:// needs --tls-ca, the CA of the servers".to_owned());
    }
    match urls.iter().find(|url| url.db > 0) {
        Some(RedisUrl { db, .. }) if command.names_keys() => Err(format!(
            "the URL names database {db}, and this command knows only database 0: use redis-cli -n {db}"
        )),
        _ => Ok(()),
    }
}
