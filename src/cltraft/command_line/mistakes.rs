//! Explains a wrong command line, with more help than clap has for words that it does not know.

use super::spec;
use clap::Command;
use clap::error::{ContextKind, ErrorKind};
use raftkv_protocol::redis::{Row, find};
use raftkv_util::suggest::closest;

/// What people may type instead of our commands, from other stores.
#[rustfmt::skip]
const SYNONYMS: &[(&str, &str)] = &[
    ("get", "read show"), ("put", "set write store"), ("del", "delete remove rm"), ("cas", "swap"),
    ("incr", "increment inc incrby decr"), ("scan", "list keys ls range"),
    ("changes", "watch stream monitor"), ("lock", "flock mutex"), ("elect", "campaign"),
    ("status", "info stat"), ("digest", "hash"), ("member", "nodes add join promote"),
    ("transfer", "handover move-leader"), ("backup", "dump save snapshot"), ("restore", "load"),
    ("certs", "tls ca"), ("bench", "benchmark"), ("verify", "lincheck"), ("archive", "replicate"),
    ("undo", "revert"), ("history", "blame"), ("import", "migrate"), ("export", "rdb"),
    ("user", "acl auth passwd"), ("queues", "protect"), ("demo", "try local"),
    ("completion", "complete"), ("man", "manual"), ("--version", "version"),
];

/// Options of etcdctl, redis-cli and kubectl, and what to write instead.
const FOREIGN_OPTIONS: &[(&[&str], &str)] = &[
    (&["endpoints", "endpoint", "host", "port", "url"], "--servers"),
    (&["json", "write-out", "format"], "--output json"),
    (&["cacert", "tls"], "--tls-ca"),
    (&["cert"], "--tls-cert"),
    (&["command-timeout", "dial-timeout", "request-timeout"], "--timeout"),
    (&["pass"], "--password-file"),
    (&["print-value-only"], "--raw"),
];

/// The ACL categories of the commands on collections.
const TYPES: [&str; 5] = ["hash", "list", "set", "sortedset", "stream"];

/// `names` are those of the command, as far as they are right.
pub fn explain(program: &Command, names: &[&str], error: &clap::Error) -> String {
    let context = |kind| error.get(kind).map(ToString::to_string).unwrap_or_default();
    let word = context(ContextKind::InvalidArg);
    let what = match error.kind() {
        ErrorKind::InvalidSubcommand if names.is_empty() => {
            return unknown_command(program, &context(ContextKind::InvalidSubcommand));
        }
        ErrorKind::UnknownArgument => match word.strip_prefix("--") {
            Some(option) => unknown_option(program, names, option),
            None if matches!(&*word, "-p" | "-u" | "-a" | "-n") => format!(
                "there is no option {word}: write --servers host:port, or --servers \
                 redis://user:password@host:port (if it is a key or value, put -- before it)"
            ),
            None if word.starts_with('-') => {
                format!("there is no option {word} (if it is a key or value, put -- before it)")
            }
            // clap would repeat the argument, which may be a password.
            None => "too many arguments (a value with spaces needs quotes)".to_owned(),
        },
        _ => {
            let text = error.to_string();
            let text = text.split("\n\nFor more information").next().unwrap_or_default();
            return text.trim_start_matches("error: ").replace("\n\n", "\n");
        }
    };
    format!("{what}\n{}", context(ContextKind::Usage)).trim_end().to_owned()
}

fn unknown_command(program: &Command, name: &str) -> String {
    let lower = name.to_lowercase();
    let synonym = SYNONYMS.iter().find(|(_, others)| others.split(' ').any(|it| it == lower));
    // `hget` is near `get`, which would not help.
    let is_of_collections = |row: &Row| TYPES.iter().any(|it| row.categories.contains(it));
    if synonym.is_none() && find(lower.as_bytes()).is_some_and(is_of_collections) {
        return format!(
            "there is no command '{lower}': cltraft knows only strings, so use redis-cli"
        );
    }
    let names = program.get_subcommands().map(Command::get_name);
    let name: String = name.chars().filter(|c| !c.is_control()).take(40).collect();
    match synonym.map(|it| it.0).or_else(|| closest(&lower, names)) {
        Some(near) => format!("there is no command '{name}', did you mean '{near}'?"),
        None => format!("there is no command '{name}'; cltraft --help shows them all"),
    }
}

fn unknown_option(program: &Command, names: &[&str], option: &str) -> String {
    let has_it = |it: &Command| spec::options(it).iter().any(|it| it.get_long() == Some(option));
    let known = spec::options(program).into_iter().filter_map(|it| it.get_long());
    let foreign = FOREIGN_OPTIONS.iter().find(|(theirs, _)| theirs.contains(&option));
    match (foreign, program.get_subcommands().find(|it| has_it(it))) {
        (Some((_, ours)), _) => format!("there is no option --{option} here, did you mean {ours}?"),
        (_, Some(owner)) if names.is_empty() => {
            format!("--{option} belongs to '{}'", owner.get_name())
        }
        _ if has_it(program) => format!("--{option} does not belong to '{}'", names.join(" ")),
        _ => match closest(option, known) {
            Some(near) => format!("there is no option --{option}, did you mean --{near}?"),
            None => format!("there is no option --{option}"),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn unknown_command(name: &str) -> String {
        super::unknown_command(&spec::cltraft(), name)
    }

    #[test]
    fn a_synonym_stands_for_a_command_and_is_none() {
        let program = spec::cltraft();
        for (ours, others) in SYNONYMS {
            assert!(program.find_subcommand(ours).is_some() || *ours == "--version", "{ours}");
            assert!(others.split(' ').all(|it| program.find_subcommand(it).is_none()), "{others}");
        }
    }

    #[test]
    fn words_of_other_stores_and_slips() {
        for (typed, meant) in [
            ("set", "put"),
            ("SET", "put"),
            ("delete", "del"),
            ("gte", "get"),
            ("statsu", "status"),
            ("members", "member"),
            ("join", "member"),
            ("move-leader", "transfer"),
        ] {
            let message = unknown_command(typed);
            assert!(message.contains(&format!("did you mean '{meant}'")), "{message}");
        }
        assert!(["hget", "LRANGE"].iter().all(|it| unknown_command(it).contains("redis-cli")));
        assert!(!unknown_command("frobnicate").contains("did you mean"));
        assert!(!unknown_command("x").contains("did you mean"));
        assert!(!unknown_command("").contains("did you mean"));
    }

    #[test]
    fn options() {
        let unknown_option = |name| unknown_option(&spec::cltraft(), &[], name);
        assert_eq!(
            unknown_option("server"),
            "there is no option --server, did you mean --servers?"
        );
        assert_eq!(unknown_option("verbose"), "there is no option --verbose");
    }
}
