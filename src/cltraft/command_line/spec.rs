//! Both programs as clap's commands.

use super::args::CommandLine;
use super::texts::CHAPTERS;
use clap::{Arg, ArgAction, Command, CommandFactory, ValueEnum, ValueHint};
use raftkv_config::{self as config, Flag};

/// The width of the help. It is the same on every terminal.
const COLUMNS: usize = 95;

const OVERVIEW: &str = "\
{name}: {about}

Usage: {usage}

Without a command, it is the demo client, which writes, reads back and verifies in a loop.
'cltraft help COMMAND' shows the arguments and options of a command.

{all-args}{after-help}";

/// A program that `cltraft` has a manual page and completions for. The server does not link clap, so
/// the client writes them for both.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Program {
    Cltraft,
    Srvraft,
}

pub fn cltraft() -> Command {
    let chapters: Vec<String> =
        CHAPTERS.iter().map(|(title, text)| format!("{title}:\n{text}")).collect();
    with_house_rules(CommandLine::command())
        .flatten_help(false)
        .override_usage("cltraft [OPTIONS] COMMAND ARGUMENTS\n       cltraft [OPTIONS]")
        .help_template(OVERVIEW)
        .after_help(chapters.join("\n"))
        .args_override_self(true)
        .disable_help_subcommand(true)
        .term_width(COLUMNS)
}

/// The value of an option may begin with a dash, and `-5` is no option. One help has all forms of a
/// command.
fn with_house_rules(command: Command) -> Command {
    let with_dashes = |arg: Arg| match arg.is_positional() {
        _ if !arg.get_action().takes_values() => arg,
        true => with_hint(arg).allow_negative_numbers(true),
        false => with_hint(arg).allow_hyphen_values(true),
    };
    let command = command.mut_args(with_dashes).mut_subcommands(with_house_rules);
    command.flatten_help(true).arg_required_else_help(false)
}

/// Tells a shell what to offer as the value.
fn with_hint(arg: Arg) -> Arg {
    let hint = match arg.get_value_names().and_then(<[_]>::first).map(|name| name.as_str()) {
        Some("FILE") => ValueHint::FilePath,
        Some("DIR" | "TARGET") => ValueHint::DirPath,
        _ => ValueHint::Other,
    };
    arg.value_hint(hint)
}

/// The options of a command and of all below it. A name may come more than once.
pub fn options(command: &Command) -> Vec<&Arg> {
    let own = command.get_arguments().filter(|arg| !arg.is_positional());
    own.chain(command.get_subcommands().flat_map(options)).collect()
}

pub(super) fn srvraft() -> Command {
    let switch = |name| Arg::new(name).long(name).action(ArgAction::SetTrue);
    let flag = |flag: &Flag| {
        let arg = Arg::new(flag.name).long(flag.name).value_name(flag.value);
        let arg = match flag.value {
            "" => switch(flag.name),
            "on/off" => arg.value_parser(["on", "off"]).hide_possible_values(true),
            _ => with_hint(arg),
        };
        arg.help(flag.described())
    };
    let commands = config::commands().map(|(name, about, flags)| {
        Command::new(name).about(about).args(flags.into_iter().map(flag))
    });
    Command::new("srvraft")
        .disable_help_flag(true)
        .disable_help_subcommand(true)
        .about(config::SUMMARY)
        .long_about(config::INTRODUCTION)
        .override_usage(config::USAGE)
        .args(config::FLAGS.iter().map(flag))
        .arg(switch("help").short('h').help("print the help"))
        .arg(switch("version").short('V').help("version, commit, and versions of the formats"))
        .subcommands(commands)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_rule_names_options_that_exist() {
        cltraft().debug_assert();
    }

    /// Otherwise nobody could tell the name of a command from the value of an option before it.
    #[test]
    fn an_option_takes_a_value_everywhere_or_nowhere() {
        let program = cltraft();
        let options = options(&program);
        for one in &options {
            for other in options.iter().filter(|other| other.get_long() == one.get_long()) {
                let [ours, theirs] = [one, other].map(|it| it.get_action().takes_values());
                assert_eq!(ours, theirs, "{}", one.get_id());
            }
        }
    }

    #[test]
    fn no_line_of_the_help_is_wider_than_most_terminals() {
        let mut program = cltraft();
        program.build();
        let mut text = program.render_help().to_string();
        text.extend(program.get_subcommands_mut().map(|it| it.render_help().to_string()));
        for line in text.lines() {
            assert!(line.chars().count() <= COLUMNS, "{line}");
        }
    }
}
