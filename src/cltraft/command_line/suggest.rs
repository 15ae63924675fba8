//! Suggestions for commands and options that do not exist.

use super::table;
use crate::protocol::redis::{Row, find};
use crate::util::suggest::closest;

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

/// The message for a command that does not exist.
pub fn unknown_command(name: &str) -> String {
    let lower = name.to_lowercase();
    if lower == "version" {
        return format!("there is no command '{lower}', did you mean --version?");
    }
    let synonym = table::commands().find(|known| known.synonyms.contains(&lower.as_str()));
    let names = table::commands().map(|known| known.name);
    // `hget` is near `get`, which would not help.
    let is_of_collections = |row: &Row| TYPES.iter().any(|it| row.categories.contains(it));
    if synonym.is_none() && find(lower.as_bytes()).is_some_and(is_of_collections) {
        return format!(
            "there is no command '{lower}': cltraft knows only strings, so use redis-cli"
        );
    }
    let near = synonym.or_else(|| closest(&lower, names).and_then(table::find));
    let name: String = name.chars().filter(|c| !c.is_control()).take(40).collect();
    match near {
        Some(near) => {
            let (known, usage) = (near.name, near.usage());
            format!("there is no command '{name}', did you mean '{known}'? Write {usage}")
        }
        None => format!("there is no command '{name}'; cltraft --help shows them all"),
    }
}

/// What to write instead of an option of another program.
pub(super) fn instead_of(option: &str) -> Option<&'static str> {
    FOREIGN_OPTIONS.iter().find(|(names, _)| names.contains(&option)).map(|(_, ours)| *ours)
}

/// The message for an option that does not exist.
pub fn unknown_option(name: &str) -> String {
    let near = || closest(name, table::options().map(|option| option.name));
    let meant = instead_of(name).map(str::to_owned).or_else(|| Some(format!("--{}", near()?)));
    let hint = meant.map_or(String::new(), |meant| format!(", did you mean {meant}?"));
    format!("there is no option --{name}{hint}")
}

#[cfg(test)]
mod tests {
    use super::*;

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
        assert_eq!(
            unknown_option("server"),
            "there is no option --server, did you mean --servers?"
        );
        assert_eq!(unknown_option("verbose"), "there is no option --verbose");
    }
}
