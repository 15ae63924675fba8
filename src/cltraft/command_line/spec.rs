//! The tables of both programs as clap's commands.

use super::table::{self, COMMON, CommandRow, DEMO_CLIENT, OptionRow};
use crate::config::{self, Flag};
use clap::builder::PossibleValuesParser;
use clap::{Arg, ArgAction, Command, ValueHint};

/// The width of the help. It is the same on every terminal.
pub(super) const COLUMNS: usize = 95;

/// A program that `cltraft` has a manual page and completions for. The server does not link clap, so
/// the client writes them for both.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Program {
    Cltraft,
    Srvraft,
}

impl Program {
    pub fn named(name: &[u8]) -> Result<Program, String> {
        match name {
            b"cltraft" => Ok(Program::Cltraft),
            b"srvraft" => Ok(Program::Srvraft),
            _ => Err("knows the programs cltraft and srvraft".to_owned()),
        }
    }
}

/// A command without clap's own `--help` and `help`: the tables have rows for them.
pub(super) fn bare(name: impl Into<String>) -> Command {
    Command::new(name.into())
        .disable_help_flag(true)
        .disable_help_subcommand(true)
        .term_width(COLUMNS)
}

/// An option. `value` is the name of its value, or empty if it takes none.
fn long(name: &'static str, value: &'static str) -> Arg {
    let short = match name {
        "help" => Some('h'),
        "version" => Some('V'),
        _ => None,
    };
    let arg = Arg::new(name).long(name).short(short);
    match value {
        "" => arg.action(ArgAction::SetTrue),
        value => arg.value_name(value).value_hint(hint(value)),
    }
}

fn hint(value: &str) -> ValueHint {
    match value {
        table::FILE => ValueHint::FilePath,
        "DIR" => ValueHint::DirPath,
        _ => ValueHint::Other,
    }
}

pub(super) fn option(row: &OptionRow) -> Arg {
    let arg = long(row.name, row.value).help(row.help);
    match row.choices() {
        Some(choices) => with_choices(arg, choices),
        None => arg,
    }
}

/// The choices are for completion. The help shows them as the name of the value.
fn with_choices(arg: Arg, choices: impl IntoIterator<Item = &'static str>) -> Arg {
    arg.value_parser(PossibleValuesParser::new(choices)).hide_possible_values(true)
}

/// `cltraft` with its options, and without its commands.
pub(super) fn cltraft() -> Command {
    let of_demo = |row| option(row).help_heading("Options of the demo client");
    bare("cltraft")
        .about("the command-line client of raftkv")
        .override_usage("cltraft [OPTIONS] COMMAND ARGUMENTS\n       cltraft [OPTIONS]")
        .args(COMMON.iter().map(|row| option(row).global(true)))
        .args(DEMO_CLIENT.options.iter().map(of_demo))
}

/// One command of `cltraft` with its own options.
pub(super) fn command(row: &CommandRow) -> Command {
    let forms: Vec<String> = row.forms.iter().map(|(form, _)| row.written(form)).collect();
    let examples: String = row.examples.iter().map(|line| format!("\n  {line}")).collect();
    bare(row.name)
        .about(row.summary())
        .long_about(format!("{}\nExamples:{examples}", row.about))
        .override_usage(forms.join("\n       "))
        .args(row.options.iter().map(option))
}

/// The same, with what a shell can offer as its first argument: fixed words, or files.
pub(super) fn command_with_words(row: &CommandRow) -> Command {
    let mut words: Vec<&str> = row.first_words().flat_map(|word| word.split('|')).collect();
    let is_path = |word: &&&str| hint(word) != ValueHint::Other;
    if let Some(path) = words.iter().find(is_path) {
        return command(row).arg(Arg::new(*path).value_hint(hint(path)));
    }
    words.retain(|word| !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_lowercase()));
    if row.name == "help" {
        words.extend(table::commands().map(|command| command.name));
    }
    command(row).args((!words.is_empty()).then(|| with_choices(Arg::new("word"), words)))
}

/// `srvraft` with its flags and commands.
pub(super) fn srvraft() -> Command {
    let flag = |flag: &Flag| {
        let arg = long(flag.name, flag.value).help(flag.described());
        match flag.value {
            "on/off" => with_choices(arg, ["on", "off"]),
            _ => arg,
        }
    };
    let commands = config::commands()
        .map(|(name, about, flags)| bare(name).about(about).args(flags.into_iter().map(flag)));
    bare("srvraft")
        .about(config::SUMMARY)
        .long_about(config::INTRODUCTION)
        .override_usage(config::USAGE)
        .args(config::FLAGS.iter().map(flag))
        .arg(long("help", "").help("print the help"))
        .arg(long("version", "").help("version, commit, and versions of the formats"))
        .subcommands(commands)
}
