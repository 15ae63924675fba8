//! The arguments of `cltraft user`.

use super::backups::FileName;
use super::values::{Bytes, bytes};
use crate::password::warn_if_short;
use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{ArgAction, Args, Subcommand};
use raftkv_kv::is_user_name;
use raftkv_protocol::redis::{checked_rule, joined_selectors, shown_rule};

#[derive(Debug, PartialEq, Eq, Subcommand)]
pub enum UserCommand {
    /// create a user with a password and ACL rules
    Add {
        #[arg(value_parser = user_name)]
        name: String,
        #[command(flatten)]
        rules: Rules,
        #[command(flatten)]
        password: NewPassword,
    },
    /// apply more ACL rules to a user
    #[command(mut_arg("rule", |it| it.required(true)))]
    Set {
        #[arg(value_parser = user_name)]
        name: String,
        #[command(flatten)]
        rules: Rules,
    },
    /// change the password of a user
    Passwd {
        #[arg(value_parser = user_name)]
        name: String,
        #[command(flatten)]
        password: NewPassword,
        /// the old passwords stay valid, too
        #[arg(long)]
        keep_old: bool,
    },
    /// delete a user, and close its connections
    Delete {
        #[arg(value_parser = user_name)]
        name: String,
    },
    /// show one user
    Get {
        #[arg(value_parser = user_name)]
        name: String,
    },
    /// a table of all users
    List,
    /// whether clients have to log in
    Auth {
        #[arg(value_name = "enable|disable", action = ArgAction::Set, hide_possible_values = true)]
        #[arg(value_parser = PossibleValuesParser::new(["enable", "disable"]).map(|it| it == "enable"))]
        enable: bool,
    },
}

fn user_name(name: &str) -> Result<String, &'static str> {
    is_user_name(name).then(|| name.to_owned()).ok_or("a name has no spaces, and at most 255 bytes")
}

/// They are checked, and have hashes in place of passwords.
#[derive(Debug, PartialEq, Eq)]
pub struct Rules(pub Vec<Vec<u8>>);

impl Rules {
    pub fn decide_password(&self) -> bool {
        self.0.iter().any(|rule| rule.starts_with(b"#") || rule == b"nopass")
    }
}

parsed_from!(Rules, RuleWords);

#[derive(Args)]
struct RuleWords {
    // The error of a value parser would repeat the argument, which may have a password.
    #[arg(value_parser = bytes())]
    rule: Vec<Bytes>,
}

impl RuleWords {
    /// One argument may have several rules, so that one pair of quotes is enough for the shell.
    fn plan(self) -> Result<Rules, String> {
        let words: Vec<_> =
            self.rule.iter().flat_map(|word| word.split(u8::is_ascii_whitespace)).collect();
        let checked = |rule: &Vec<u8>| {
            rule.strip_prefix(b">").into_iter().for_each(warn_if_short);
            checked_rule(rule)
                .map_err(|why| format!("cannot use the rule '{}' ({why})", shown_rule(rule)))
        };
        let rules = joined_selectors(&words).map_err(|_| "a selector lacks its ')'")?;
        rules.iter().map(checked).collect::<Result<_, _>>().map(Rules)
    }
}

#[derive(Debug, PartialEq, Eq)]
pub enum NewPassword {
    /// From a prompt at the terminal, or else the first line of standard input.
    Ask,
    File(FileName),
    Generate,
    None,
}

parsed_from!(NewPassword, PasswordOptions);

#[derive(Args)]
#[group(multiple = false)]
struct PasswordOptions {
    /// read the new password from FILE ('-': standard input)
    #[arg(long, value_name = "FILE")]
    new_password_file: Option<FileName>,
    /// make a random password, and print only that
    #[arg(long)]
    generate_password: bool,
    /// no password: the user logs in with a TLS certificate
    #[arg(long)]
    no_password: bool,
}

impl PasswordOptions {
    fn plan(self) -> Result<NewPassword, String> {
        Ok(match self.new_password_file {
            Some(file) => NewPassword::File(file),
            None if self.generate_password => NewPassword::Generate,
            None if self.no_password => NewPassword::None,
            None => NewPassword::Ask,
        })
    }
}
