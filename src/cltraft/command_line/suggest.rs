//! Suggestions for commands and options that do not exist.

use super::table::{self, COMMANDS};
use crate::util::suggest::closest;

/// The message for a command that does not exist.
pub fn unknown_command(name: &str) -> String {
    let lower = name.to_lowercase();
    let synonym = COMMANDS.into_iter().find(|known| known.synonyms.contains(&lower.as_str()));
    let names = COMMANDS.iter().map(|known| known.name);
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

/// The message for an option that does not exist.
pub fn unknown_option(name: &str) -> String {
    let hint = closest(name, table::options().map(|option| option.name));
    let hint = hint.map_or(String::new(), |near| format!(", did you mean --{near}?"));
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
