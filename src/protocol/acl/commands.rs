//! Credentials, and the replies of `ACL`. `redis/commands/acl.rs` parses the command.

use crate::redis::resp::{Version, put_array, put_bulk, put_map, put_set};
use raftkv_kv::{
    Command, DEFAULT_USER, Databases, PasswordHash, Request, User, Users, UsersChange, hex,
};

/// The shortest password that is taken without a warning: 128 random bits in base64.
pub const PASSWORD_CHARS_MIN: usize = 22;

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

/// For a password with fewer than [`PASSWORD_CHARS_MIN`] characters.
pub fn short_password_warning(user: &str) -> String {
    format!(
        "the new password of user {user} has fewer than {PASSWORD_CHARS_MIN} characters, so it may be \
         guessed, also from a backup or a token; ACL GENPASS makes a safe one"
    )
}

/// Redis's `requirepass`: `default` gets this password alone, or needs none.
pub(crate) fn require_password(hash: Option<&PasswordHash>) -> Request {
    require_passwords(hash.copied().as_slice())
}

/// Like `require_password`, but several may overlap.
pub fn require_passwords(hashes: &[PasswordHash]) -> Request {
    let first = if hashes.is_empty() { "nopass" } else { "resetpass" };
    let rules = hashes.iter().fold(first.to_owned(), |rules, hash| rules + " #" + &hex(hash));
    let change = UsersChange::Set { name: DEFAULT_USER, rules: rules.as_bytes() };
    Request::Write { command: Command::Users(change).to_bytes().into() }
}

/// Whether the user can give itself every right. Then it gains nothing by running a member.
pub fn is_administrator(user: &User) -> bool {
    let may_change_users =
        |rules| super::requests::check_subcommand(rules, "acl", "setuser").is_ok();
    user.is_on() && user.rule_sets().any(may_change_users)
}

/// What is kept of a password: the same hash as in Redis, so that its rules can be copied. It is fast,
/// and protects only a password that is random and long.
pub fn hash_password(password: &[u8]) -> PasswordHash {
    let digest = ring::digest::digest(&ring::digest::SHA256, password);
    digest.as_ref().try_into().expect("SHA-256 has this length")
}

/// The user with this password. Over HTTP, a long password needs no name.
pub fn user_of<'a>(users: &'a Users, wanted: &Credentials) -> Option<(&'a str, &'a User)> {
    let mut named = users.iter().filter(|(name, _)| match &wanted.name {
        Some(wanted) => wanted == name,
        None => true,
    });
    named.find(|(_, user)| user.is_on() && user.has_password(&wanted.password))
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
    put_map(out, version, 3 + permissions(user).len());
    put_bulk(out, b"flags");
    put_set(out, version, 1 + usize::from(user.needs_no_password()));
    put_bulk(out, if user.is_on() { b"on" } else { b"off" });
    if user.needs_no_password() {
        put_bulk(out, b"nopass");
    }
    put_bulk(out, b"passwords");
    put_array(out, user.passwords().count());
    user.passwords().for_each(|password| put_bulk(out, password.as_bytes()));
    put_fields(out, &permissions(user));
    put_bulk(out, b"selectors");
    put_array(out, user.selectors().len());
    for selector in user.selectors() {
        let fields = permissions(selector);
        put_map(out, version, fields.len());
        put_fields(out, &fields);
    }
}

fn permissions(user: &User) -> Vec<(&'static str, Vec<u8>)> {
    let mut fields = vec![
        ("commands", user.command_rules().into_bytes()),
        ("keys", user.key_rules()),
        ("channels", user.channel_patterns()),
    ];
    // Libraries for Redis do not know Valkey's field.
    match user.databases() {
        Databases::ALL => {}
        Databases::NONE => fields.push(("databases", Vec::new())),
        some => fields.push(("databases", some.rule().into_bytes())),
    }
    fields
}

fn put_fields(out: &mut Vec<u8>, fields: &[(&str, Vec<u8>)]) {
    for (name, rules) in fields {
        put_bulk(out, name.as_bytes());
        put_bulk(out, rules);
    }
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
