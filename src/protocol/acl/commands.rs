//! `ACL`: what its arguments mean, and its replies. Passwords are hashed here, before anybody keeps
//! them.

use super::permissions::is_known;
use super::{CATEGORIES, names_in};
use crate::kv::{
    Command, DEFAULT_USER, PasswordHash, Rule, User, Users, UsersChange, hex, is_user_name,
};
use crate::protocol::redis::resp::{Version, put_array, put_bulk, put_map, put_set};
use crate::protocol::redis::{
    SYNTAX_ERROR, TextCommand, integer, owned, write_command, wrong_number,
};

/// The shortest password that is taken: 128 random bits in base64.
pub const PASSWORD_CHARS_MIN: usize = 22;
/// Bits of a password that `ACL GENPASS` makes if nothing else is said, and the most.
const GENPASS_BITS: usize = 256;
const GENPASS_BITS_MAX: usize = 4096;

/// What this node answers itself.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AclQuery {
    /// The names in a category, or all categories.
    Cat(Vec<String>),
    /// Whether the user may run a command, which is not run.
    DryRun {
        user: String,
        args: Vec<Vec<u8>>,
    },
    /// A random password with so many hexadecimal digits.
    GenPass {
        digits: usize,
    },
    GetUser(String),
    Help,
    List,
    /// The newest entries, and how many at most.
    Log(usize),
    ResetLog,
    Users,
    WhoAmI,
}

/// What a connection says to become a user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Credentials {
    /// `None`: only a password was given, which is that of `default`.
    pub name: Option<String>,
    pub password: PasswordHash,
}

impl Credentials {
    pub fn new(name: Option<&[u8]>, password: &[u8]) -> Self {
        let name = name.map(|name| String::from_utf8_lossy(name).into_owned());
        Credentials { name, password: hash_password(password) }
    }
}

/// What is kept of a password. It is random and long, so a fast hash is enough: there is nothing to
/// guess.
pub fn hash_password(password: &[u8]) -> PasswordHash {
    let digest = ring::digest::digest(&ring::digest::SHA256, password);
    digest.as_ref().try_into().expect("SHA-256 has this length")
}

/// `args` are those after `ACL`.
pub fn parse(args: &[&[u8]]) -> Result<TextCommand, String> {
    let (what, rest) = args.split_first().expect("its row asks for an argument");
    let what = String::from_utf8_lossy(what).to_ascii_lowercase();
    let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
    Ok(TextCommand::Acl(match (what.as_str(), rest) {
        ("setuser", [name, rules @ ..]) => return set_user(name, rules),
        ("deluser", names @ [_, ..]) => return delete_users(names),
        ("cat", []) => AclQuery::Cat(CATEGORIES.map(str::to_owned).to_vec()),
        ("cat", [category]) => {
            let category = text(category).to_ascii_lowercase();
            if !CATEGORIES.contains(&category.as_str()) {
                return Err(format!("ERR Unknown category '{category}'"));
            }
            AclQuery::Cat(names_in(&category))
        }
        ("dryrun", [user, command @ ..]) if !command.is_empty() => {
            AclQuery::DryRun { user: text(user), args: owned(command) }
        }
        ("genpass", []) => AclQuery::GenPass { digits: GENPASS_BITS / 4 },
        ("genpass", [bits]) => match usize::try_from(integer(bits)?) {
            Ok(bits @ 1..=GENPASS_BITS_MAX) => AclQuery::GenPass { digits: bits.div_ceil(4) },
            _ => {
                return Err(format!(
                    "ERR ACL GENPASS argument must be the number of bits for the output password, a \
                     positive number up to {GENPASS_BITS_MAX}"
                ));
            }
        },
        ("getuser", [name]) => AclQuery::GetUser(text(name)),
        ("help", []) => AclQuery::Help,
        ("list", []) => AclQuery::List,
        ("log", []) => AclQuery::Log(LOG_ENTRIES_SHOWN),
        ("log", [word]) if word.eq_ignore_ascii_case(b"reset") => AclQuery::ResetLog,
        ("log", [count]) => AclQuery::Log(usize::try_from(integer(count)?).unwrap_or(0)),
        ("users", []) => AclQuery::Users,
        ("whoami", []) => AclQuery::WhoAmI,
        ("load" | "save", []) => {
            return Err(
                "ERR users are in the log of the cluster, and not in a file: there is nothing \
                        to load or to save"
                    .to_owned(),
            );
        }
        (known, _) if SUBCOMMANDS.contains(&known) => {
            return Err(wrong_number(&format!("acl|{known}")));
        }
        _ => {
            let what = text(args[0]);
            return Err(format!("ERR unknown subcommand '{what}'. Try ACL HELP."));
        }
    }))
}

const SUBCOMMANDS: [&str; 13] = [
    "cat", "deluser", "dryrun", "genpass", "getuser", "help", "list", "load", "log", "save",
    "setuser", "users", "whoami",
];

/// As many as Redis shows.
const LOG_ENTRIES_SHOWN: usize = 10;

/// A change of the log, with hashes in place of passwords.
fn set_user(name: &[u8], rules: &[&[u8]]) -> Result<TextCommand, String> {
    let name = user_name(name)?;
    let mut words = Vec::new();
    for rule in rules.iter().filter(|rule| !rule.is_empty()) {
        words.push(checked_rule(rule).map_err(|error| {
            // The error must not repeat a password.
            let shown = if b"<>".contains(&rule[0]) { &rule[..1] } else { rule };
            let shown = String::from_utf8_lossy(shown);
            format!("ERR Error in ACL SETUSER modifier '{shown}': {error}")
        })?);
    }
    let rules = words.join(&b' ');
    Ok(write_command(&Command::Users(UsersChange::Set { name, rules: &rules })))
}

fn user_name(name: &[u8]) -> Result<&str, String> {
    let name = std::str::from_utf8(name).ok().filter(|name| is_user_name(name));
    name.ok_or("ERR Usernames can't contain spaces or null characters".to_owned())
}

/// A rule as the log has it.
fn checked_rule(rule: &[u8]) -> Result<Vec<u8>, String> {
    let hashed = |sign: char, password: &[u8]| {
        format!("{sign}{}", hex(&hash_password(password))).into_bytes()
    };
    match (rule, Rule::parse(rule)) {
        ([b'>', password @ ..], _) if password.len() < PASSWORD_CHARS_MIN => Err(format!(
            "a password of {} characters can be guessed, and one needs {PASSWORD_CHARS_MIN}: take one \
             that ACL GENPASS makes",
            password.len()
        )),
        ([b'>', password @ ..], _) => Ok(hashed('#', password)),
        ([b'<', password @ ..], _) => Ok(hashed('!', password)),
        ([b'#' | b'!', ..], None) => {
            Err("The password hash must be exactly 64 characters and contain \
                                          only lowercase hexadecimal characters"
                .to_owned())
        }
        ([b'(', ..], _) => Err("there are no selectors here: make another user".to_owned()),
        (_, Some(Rule::Commands { name, .. })) if !is_known(&name.to_ascii_lowercase()) => {
            Err("Unknown command or category name in ACL".to_owned())
        }
        (_, Some(_)) => Ok(rule.to_vec()),
        (_, None) => Err("Syntax error".to_owned()),
    }
}

fn delete_users(names: &[&[u8]]) -> Result<TextCommand, String> {
    let names = names.iter().map(|name| user_name(name)).collect::<Result<Vec<&str>, _>>()?;
    if names.contains(&DEFAULT_USER) {
        return Err("ERR The 'default' user cannot be removed".to_owned());
    }
    let names = names.join(" ");
    Ok(write_command(&Command::Users(UsersChange::Delete { names: &names })))
}

/// The user with this password. Over HTTP, a password alone is enough, because it is long and random.
pub fn user_of<'a>(users: &'a Users, wanted: &Credentials) -> Option<(&'a str, &'a User)> {
    let mut named = users.iter().filter(|(name, _)| match &wanted.name {
        Some(wanted) => wanted == name,
        None => true,
    });
    named.find(|(_, user)| user.is_on() && user.has_password(&wanted.password))
}

/// The arguments of `AUTH`.
pub fn credentials(args: &[&[u8]]) -> Result<Credentials, String> {
    match args {
        [password] => Ok(Credentials::new(None, password)),
        [name, password] => Ok(Credentials::new(Some(name), password)),
        _ => Err(SYNTAX_ERROR.to_owned()),
    }
}

/// `ACL LIST`.
pub fn put_rules(out: &mut Vec<u8>, users: &Users) {
    put_array(out, users.iter().count());
    for (name, user) in users.iter() {
        put_bulk(out, &[b"user ", name.as_bytes(), b" ", &user.rules()].concat());
    }
}

/// `ACL USERS`.
pub fn put_users(out: &mut Vec<u8>, users: &Users) {
    put_array(out, users.iter().count());
    users.iter().for_each(|(name, _)| put_bulk(out, name.as_bytes()));
}

/// `ACL GETUSER`.
pub fn put_user(out: &mut Vec<u8>, version: Version, user: &User) {
    put_map(out, version, 6);
    put_bulk(out, b"flags");
    put_set(out, version, 1 + usize::from(user.needs_no_password()));
    put_bulk(out, if user.is_on() { b"on" } else { b"off" });
    if user.needs_no_password() {
        put_bulk(out, b"nopass");
    }
    put_bulk(out, b"passwords");
    put_array(out, user.passwords().count());
    user.passwords().for_each(|password| put_bulk(out, password.as_bytes()));
    let fields = [
        ("commands", user.command_rules().into_bytes()),
        ("keys", user.key_rules()),
        ("channels", user.channel_patterns()),
    ];
    for (name, rules) in fields {
        put_bulk(out, name.as_bytes());
        put_bulk(out, &rules);
    }
    put_bulk(out, b"selectors");
    put_array(out, 0);
}

/// The reply to `ACL HELP`.
pub const ACL_HELP: &[&str] = &[
    "ACL <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "CAT [<category>]",
    "    All categories, or the commands of one.",
    "DELUSER <username> [<username> ...]",
    "    Delete users, and close their connections.",
    "DRYRUN <username> <command> [<arg> ...]",
    "    Whether the user may run the command, without running it.",
    "GENPASS [<bits>]",
    "    A random password, of 256 bits or as many as you say.",
    "GETUSER <username>",
    "    What one user may do.",
    "LIST, USERS",
    "    All users with their rules, or only their names.",
    "LOG [<count> | RESET]",
    "    What this node has refused to users.",
    "SETUSER <username> <rule> [<rule> ...]",
    "    Make or change a user, at all nodes.",
    "WHOAMI",
    "    The user of this connection.",
];
