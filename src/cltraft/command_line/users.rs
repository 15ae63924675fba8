//! The arguments of `cltraft user`.

use super::backups::{FileName, file_of};
use super::typed::Given;
use crate::cltraft::password::warn_if_short;
use crate::kv::is_user_name;
use crate::protocol::redis::{checked_rule, joined_selectors, shown_rule};

/// The options that say where a new password comes from.
const PASSWORD_OPTIONS: [&str; 3] = ["new-password-file", "generate-password", "no-password"];

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum UserCommand {
    /// `rules` are checked, and have hashes in place of passwords.
    Add {
        name: String,
        rules: Vec<Vec<u8>>,
        password: NewPassword,
    },
    Set {
        name: String,
        rules: Vec<Vec<u8>>,
    },
    Passwd {
        name: String,
        password: NewPassword,
        keep_old: bool,
    },
    Delete {
        name: String,
    },
    Get {
        name: String,
    },
    List,
    /// Whether clients have to log in.
    Auth {
        enable: bool,
    },
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum NewPassword {
    /// From a prompt at the terminal, or else the first line of standard input.
    Ask,
    File(FileName),
    Generate,
    None,
}

impl UserCommand {
    pub fn is_write(&self) -> bool {
        !matches!(self, UserCommand::Get { .. } | UserCommand::List)
    }
}

/// The error says what is wrong with the arguments.
pub(super) fn user(words: &[Vec<u8>], given: &Given) -> Result<UserCommand, String> {
    let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
    let command = match words[..] {
        [b"add", user, ref rest @ ..] => {
            let has_password = |rule: &[u8]| rule.starts_with(b"#") || rule == b"nopass";
            let rules = rules(rest)?;
            let password = match new_password(given)? {
                NewPassword::Ask if rules.iter().any(|rule| has_password(rule)) => {
                    NewPassword::None
                }
                password => password,
            };
            UserCommand::Add { name: name(user)?, rules, password }
        }
        [b"set", user, ref rest @ ..] if !rest.is_empty() => {
            UserCommand::Set { name: name(user)?, rules: rules(rest)? }
        }
        [b"passwd", user] => {
            let (password, keep_old) = (new_password(given)?, given.has("keep-old"));
            UserCommand::Passwd { name: name(user)?, password, keep_old }
        }
        [b"delete", user] => UserCommand::Delete { name: name(user)? },
        [b"get", user] => UserCommand::Get { name: name(user)? },
        [b"list"] => UserCommand::List,
        [b"auth", switch @ (b"enable" | b"disable")] => {
            UserCommand::Auth { enable: switch == b"enable" }
        }
        _ => return Err("has no such form".to_owned()),
    };
    let is_passwd = matches!(command, UserCommand::Passwd { .. });
    let takes_password = is_passwd || matches!(command, UserCommand::Add { .. });
    match PASSWORD_OPTIONS.into_iter().find(|option| given.has(option)) {
        Some(option) if !takes_password => {
            Err(format!("takes --{option} only with add and passwd"))
        }
        _ if given.has("keep-old") && !is_passwd => {
            Err("takes --keep-old only with passwd".to_owned())
        }
        _ => Ok(command),
    }
}

fn name(word: &[u8]) -> Result<String, String> {
    let name = std::str::from_utf8(word).ok().filter(|name| is_user_name(name));
    Ok(name.ok_or("needs a NAME without spaces, of at most 255 bytes")?.to_owned())
}

/// One argument may have several rules, so that one pair of quotes is enough for the shell.
fn rules(words: &[&[u8]]) -> Result<Vec<Vec<u8>>, String> {
    let words: Vec<_> = words.iter().flat_map(|word| word.split(u8::is_ascii_whitespace)).collect();
    let checked = |rule: &Vec<u8>| {
        rule.strip_prefix(b">").into_iter().for_each(warn_if_short);
        checked_rule(rule)
            .map_err(|why| format!("cannot use the rule '{}' ({why})", shown_rule(rule)))
    };
    let rules = joined_selectors(&words).map_err(|_| "has a selector without its ')'")?;
    rules.iter().map(checked).collect()
}

fn new_password(given: &Given) -> Result<NewPassword, String> {
    if PASSWORD_OPTIONS.into_iter().filter(|option| given.has(option)).count() > 1 {
        return Err(format!("takes only one of --{}", PASSWORD_OPTIONS.join(", --")));
    }
    Ok(match given.bytes("new-password-file") {
        Some(file) => NewPassword::File(file_of(file)),
        None if given.has("generate-password") => NewPassword::Generate,
        None if given.has("no-password") => NewPassword::None,
        None => NewPassword::Ask,
    })
}
