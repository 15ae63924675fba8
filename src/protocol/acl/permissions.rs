//! Whether a user may run a Redis command. Its row in the command table says what the rules apply to.

use super::databases::{check_databases, used_by_call};
use crate::redis::table::{CATEGORIES, Call, Categories, Flag, Row, rows};
use raftkv_kv::User;
use raftkv_kv::redis::Db;

/// A backup has no Redis command, but rules may name it. Its categories are those of `SYNC`.
pub(super) const BACKUP: Subject =
    Subject { name: "backup", categories: Categories::of("@admin @slow @dangerous") };

/// Between nodes, a denied database travels as a command. No command's name has a space.
const DATABASE_PREFIX: &str = "database ";

/// Why a user may not do something.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Denial {
    /// With its subcommand, as in `client|list`.
    Command(String),
    Key(Vec<u8>),
    Channel(Vec<u8>),
}

impl Denial {
    pub(super) fn of_database(db: Db) -> Self {
        Denial::Command(format!("{DATABASE_PREFIX}{db}"))
    }

    fn is_of_database(&self) -> bool {
        matches!(self, Denial::Command(name) if name.starts_with(DATABASE_PREFIX))
    }

    /// As an error, in the words of Redis. It does not repeat keys.
    pub fn error(&self, user: &str) -> String {
        match self {
            _ if self.is_of_database() => "NOPERM No permissions to access database".to_owned(),
            Denial::Command(_) => format!("NOPERM {}", self.in_words(user)),
            Denial::Key(_) => "NOPERM No permissions to access a key".to_owned(),
            Denial::Channel(_) => "NOPERM No permissions to access a channel".to_owned(),
        }
    }

    /// The reply to `ACL DRYRUN`.
    pub fn in_words(&self, user: &str) -> String {
        let what = match self {
            Denial::Command(database) if self.is_of_database() => format!("access {database}"),
            Denial::Command(name) => format!("run the '{name}' command"),
            Denial::Key(key) => format!("access the '{}' key", String::from_utf8_lossy(key)),
            Denial::Channel(name) => {
                format!("access the '{}' channel", String::from_utf8_lossy(name))
            }
        };
        format!("User {user} has no permissions to {what}")
    }

    /// `ACL LOG` calls it so.
    pub fn reason(&self) -> &'static str {
        match self {
            _ if self.is_of_database() => "database",
            Denial::Command(_) => "command",
            Denial::Key(_) => "key",
            Denial::Channel(_) => "channel",
        }
    }

    /// What `ACL LOG` shows of it.
    pub fn object(&self) -> String {
        match self {
            Denial::Command(name) => name.trim_start_matches(DATABASE_PREFIX).to_owned(),
            Denial::Key(name) | Denial::Channel(name) => String::from_utf8_lossy(name).into_owned(),
        }
    }
}

/// A command as rules see it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Subject {
    /// With its subcommand, as in `client|list`.
    name: &'static str,
    categories: Categories,
}

impl Subject {
    pub(super) fn of(row: &Row) -> Self {
        Subject { name: row.name, categories: row.categories }
    }

    /// `rule` is `@category`, `command` or `command|subcommand`.
    fn matches(&self, rule: &str) -> bool {
        match rule.strip_prefix('@') {
            Some(category) => self.categories.contains(category),
            None => {
                let rest = self.name.strip_prefix(rule);
                rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('|'))
            }
        }
    }

    pub(super) fn check(&self, user: &User) -> Result<(), Denial> {
        self.check_with(user, None)
    }

    /// A rule may also allow a command with one first argument, as in `+select|0`.
    fn check_with(&self, user: &User, first: Option<&[u8]>) -> Result<(), Denial> {
        let names_first = |rule: &str| {
            let argument = rule.strip_prefix(self.name).and_then(|rest| rest.strip_prefix('|'));
            argument.zip(first).is_some_and(|(it, first)| first.eq_ignore_ascii_case(it.as_bytes()))
        };
        let may_run = user.may_run(|rule| self.matches(rule) || names_first(rule));
        if may_run { Ok(()) } else { Err(Denial::Command(self.name.to_owned())) }
    }

    pub(super) fn audited(&self, key: Option<&[u8]>) -> Option<Audited> {
        let is_admin = self.categories.contains("admin");
        let is_audited = is_admin || self.categories.contains("write");
        is_audited.then(|| Audited {
            name: self.name.to_owned(),
            is_admin,
            key: key.map(<[u8]>::to_vec),
        })
    }
}

/// Whether one of the user's sets of rules allows something. The other functions here look at one.
pub fn check_sets(user: &User, check: impl Fn(&User) -> Result<(), Denial>) -> Result<(), Denial> {
    let mut denied = None;
    for rules in user.rule_sets() {
        match (check(rules), &denied) {
            (Ok(()), _) => return Ok(()),
            // The user may run the command, so the key or the channel is what is wrong.
            (Err(Denial::Command(_)), Some(_)) => {}
            (Err(denial), _) => denied = Some(denial),
        }
    }
    denied.map_or(Ok(()), Err)
}

/// Whether the user may run the command after it has selected `db`. The caller goes on to check the keys
/// of leases ([`super::LeaseUse`]).
pub fn admit_call(user: &User, call: &Call<'_>, db: Db) -> Result<(), Denial> {
    if !call.row.subcommands.is_empty() {
        // No subcommand has matched. Only `COMMAND` works without one, and libraries send it first.
        let is_bare = call.args.is_empty() && call.row.arity.allows(0);
        return if is_bare { Ok(()) } else { Err(Denial::Command(call.row.name.to_owned())) };
    }
    check_databases(user, || used_by_call(call, db))?;
    Subject::of(call.row).check_with(user, call.args.first().copied())?;
    for (key, access) in call.keys_with_access() {
        if !user.may_use_key(key, access.unwrap_or_else(|| call.declared_access())) {
            return Err(Denial::Key(key.to_vec()));
        }
    }
    if call.row.name == "ft.create" {
        super::requests::check_definition(user, call.args)?;
    }
    call.check_guard(user)?;
    // An invalid wrapped command is refused when it is parsed.
    call.wrapped().map_or(Ok(()), |wrapped| check_call(user, &wrapped, db))
}

/// `admit_call` for a caller that does not know the keys of leases. Ending one then needs all keys.
pub fn check_call(user: &User, call: &Call<'_>, db: Db) -> Result<(), Denial> {
    admit_call(user, call, db)?;
    if call.row.has(Flag::EndsLease) { check_all_keys(user) } else { Ok(()) }
}

/// The end of a lease removes keys that the command does not name.
pub(super) fn check_all_keys(user: &User) -> Result<(), Denial> {
    if user.may_write_all_keys() { Ok(()) } else { Err(Denial::Key(b"*".to_vec())) }
}

/// A command that an audit may want to know of.
#[derive(Debug, PartialEq, Eq)]
pub struct Audited {
    /// With its subcommand, as in `acl|setuser`.
    pub name: String,
    /// It is in the category `@admin`. Otherwise it writes.
    pub is_admin: bool,
    /// The first one.
    pub key: Option<Vec<u8>>,
}

/// `None`: the command neither administrates nor writes.
pub fn audited_call(call: &Call<'_>) -> Option<Audited> {
    if call.row.has(Flag::Wraps) {
        return audited_call(&call.wrapped()?);
    }
    let key = call.keys().next();
    if call.row.has(Flag::MayWrite) {
        let (name, key) = (call.row.name.to_owned(), key.map(<[u8]>::to_vec));
        return Some(Audited { name, is_admin: false, key });
    }
    Subject::of(call.row).audited(key)
}

/// Each command, followed by its subcommands.
fn all_rows() -> impl Iterator<Item = &'static Row> {
    rows().flat_map(|row| [row].into_iter().chain(row.subcommands))
}

/// Whether a rule may have this name: `@category`, `command` or `command|subcommand`, in lower case.
pub(crate) fn is_known(name: &str) -> bool {
    super::absent::is_of_redis(name)
        || match name.strip_prefix('@') {
            Some(category) => category == "all" || CATEGORIES.contains(&category),
            None => name == BACKUP.name || all_rows().any(|row| row.name == name),
        }
}

/// Whether the name is a command without subcommands, a bar, and a first argument.
pub(crate) fn has_first_argument(name: &str) -> bool {
    let Some((command, first)) = name.split_once('|') else { return false };
    let is_plain = |row: &Row| row.name == command && row.subcommands.is_empty();
    !first.is_empty() && !first.contains('|') && rows().any(is_plain)
}

/// The commands of a category, for `ACL CAT`.
pub fn names_in(category: &str) -> Vec<String> {
    let members = all_rows().filter(|row| row.categories.contains(category));
    members.map(|row| row.name.to_owned()).collect()
}
