//! Whether a user may run a text command: by its name, its keys and its channels.

use super::categories::{CATEGORIES, categories, key_access, subcommands};
use super::requests::check_prefix;
use crate::kv::{KeyAccess, User};
use crate::protocol::redis::{SPECS, Spec, Verb, look_up};

/// A backup, which has no text command. Rules may name it all the same.
pub(super) const BACKUP: Called<'static> = Called {
    name: "backup",
    subcommand: None,
    categories: &["keyspace", "read", "admin", "slow", "dangerous"],
};

/// Why a user may not do something.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Denial {
    /// With its subcommand, as in `client|list`.
    Command(String),
    Key(Vec<u8>),
    Channel(Vec<u8>),
}

impl Denial {
    /// As an error, in the words of Redis. It does not repeat keys.
    pub fn error(&self, user: &str) -> String {
        match self {
            Denial::Command(_) => format!("NOPERM {}", self.in_words(user)),
            Denial::Key(_) => "NOPERM No permissions to access a key".to_owned(),
            Denial::Channel(_) => "NOPERM No permissions to access a channel".to_owned(),
        }
    }

    /// The reply to `ACL DRYRUN`.
    pub fn in_words(&self, user: &str) -> String {
        let what = match self {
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
            Denial::Command(_) => "command",
            Denial::Key(_) => "key",
            Denial::Channel(_) => "channel",
        }
    }

    /// What `ACL LOG` shows of it.
    pub fn object(&self) -> String {
        match self {
            Denial::Command(name) => name.clone(),
            Denial::Key(name) | Denial::Channel(name) => String::from_utf8_lossy(name).into_owned(),
        }
    }
}

/// A command as rules see it.
#[derive(Debug, Clone, Copy)]
pub(super) struct Called<'a> {
    name: &'a str,
    subcommand: Option<&'a str>,
    categories: &'static [&'static str],
}

impl Called<'_> {
    /// `word` is the one after the name. `None`: the command has no such subcommand.
    pub(super) fn new(spec: &'static Spec, word: Option<&[u8]>) -> Option<Called<'static>> {
        let (known, name) = (subcommands(spec.verb), spec.name);
        if known.is_empty() {
            return Some(Called { name, subcommand: None, categories: categories(spec) });
        }
        let word = word.unwrap_or_default();
        let (subcommand, categories) =
            known.iter().find(|(known, _)| word.eq_ignore_ascii_case(known.as_bytes()))?;
        Some(Called { name, subcommand: Some(subcommand), categories })
    }

    /// Whether it belongs to a name in a rule.
    fn fits(&self, rule: &str) -> bool {
        match (rule.strip_prefix('@'), rule.split_once('|')) {
            (Some(category), _) => self.categories.contains(&category),
            (_, Some((name, subcommand))) => {
                name == self.name && Some(subcommand) == self.subcommand
            }
            _ => rule == self.name,
        }
    }

    pub(super) fn check(&self, user: &User) -> Result<(), Denial> {
        if user.may_run(|rule| self.fits(rule)) {
            return Ok(());
        }
        Err(Denial::Command(self.full_name()))
    }

    fn full_name(&self) -> String {
        match self.subcommand {
            Some(subcommand) => format!("{}|{subcommand}", self.name),
            None => self.name.to_owned(),
        }
    }
}

/// Whether one of the user's sets of rules allows something. The other functions here look at one.
pub fn check_sets(user: &User, check: impl Fn(&User) -> Result<(), Denial>) -> Result<(), Denial> {
    let mut checked = Ok(());
    for rules in user.rule_sets() {
        checked = check(rules);
        if checked.is_ok() {
            break;
        }
    }
    checked
}

/// [`check_command`] for a caller that goes on to check the keys of leases ([`super::LeaseUse`]).
pub(crate) fn admit_command(
    user: &User,
    spec: &'static Spec,
    args: &[&[u8]],
) -> Result<(), Denial> {
    match (spec.verb == Verb::Lease).then(|| Called::new(spec, args.get(1).copied())).flatten() {
        Some(called) => called.check(user),
        None => check_command(user, spec, args),
    }
}

/// Whether the user may run the command. `args` begins with its name. The keys of a lease are unknown
/// here, so `LEASE REVOKE` needs all keys.
pub fn check_command(user: &User, spec: &'static Spec, args: &[&[u8]]) -> Result<(), Denial> {
    let word = args.get(1).copied();
    match Called::new(spec, word) {
        Some(called) => called.check(user)?,
        // COMMAND alone lists all commands.
        None if spec.verb == Verb::Command && word.is_none() => {}
        None => return Err(Denial::Command(spec.name.to_owned())),
    }
    let (of_first, of_others) = key_access(spec.verb, &args[1..]);
    for (number, key) in spec.keys_in(&args[1..]).enumerate() {
        let access = if number == 0 { of_first } else { of_others };
        if !user.may_use_key(key, access) {
            return Err(Denial::Key(key.to_vec()));
        }
    }
    check_places(user, spec.verb, &args[1..])
}

/// What is no key at a fixed place. `args` are those after the name.
fn check_places(user: &User, verb: Verb, args: &[&[u8]]) -> Result<(), Denial> {
    let channels = |names: &[&[u8]], may_use: &dyn Fn(&[u8]) -> bool| match names
        .iter()
        .find(|name| !may_use(name))
    {
        Some(name) => Err(Denial::Channel(name.to_vec())),
        None => Ok(()),
    };
    match (verb, args) {
        (Verb::Subscribe, names) => channels(names, &|name| user.may_use_channel(name)),
        (Verb::PSubscribe, names) => channels(names, &|name| user.may_use_channel_pattern(name)),
        (Verb::Publish, [name, ..]) => channels(&[name], &|name| user.may_use_channel(name)),
        (Verb::Range, [start, end, ..]) => {
            let end = Some(*end).filter(|end| !end.is_empty());
            if user.may_use_range(start, end, KeyAccess::READ) {
                Ok(())
            } else {
                Err(Denial::Key(start.to_vec()))
            }
        }
        (Verb::Changes, options) => {
            let is_prefix = |option: &&[&[u8]]| option[0].eq_ignore_ascii_case(b"prefix");
            let prefix = options.chunks(2).rfind(is_prefix).and_then(|option| option.get(1));
            check_prefix(user, prefix.copied().unwrap_or_default())
        }
        (Verb::Lease, [what, ..]) if what.eq_ignore_ascii_case(b"revoke") => check_all_keys(user),
        (Verb::Session, [_, _, command @ ..]) if !command.is_empty() => match look_up(command) {
            Ok(spec) => check_command(user, spec, command),
            // It is refused for that.
            Err(_) => Ok(()),
        },
        _ => Ok(()),
    }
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

impl Called<'_> {
    pub(super) fn audited(&self, key: Option<&[u8]>) -> Option<Audited> {
        let is_admin = self.categories.contains(&"admin");
        let is_audited = is_admin || self.categories.contains(&"write");
        is_audited.then(|| Audited {
            name: self.full_name(),
            is_admin,
            key: key.map(<[u8]>::to_vec),
        })
    }
}

/// `None`: the command neither administrates nor writes. `args` begins with its name.
pub fn audited_command(spec: &'static Spec, args: &[&[u8]]) -> Option<Audited> {
    if spec.verb == Verb::Session {
        let command = args.get(3..).filter(|command| !command.is_empty())?;
        return audited_command(look_up(command).ok()?, command);
    }
    if matches!(spec.verb, Verb::Eval | Verb::EvalSha) {
        // It may write. The number of its keys stands before them.
        let key = args.get(3).filter(|_| args[2] != b"0").map(|key| key.to_vec());
        return Some(Audited { name: spec.name.to_owned(), is_admin: false, key });
    }
    let called = Called::new(spec, args.get(1).copied())?;
    called.audited(spec.keys_in(&args[1..]).next())
}

/// Whether a client may send the command before it has said who it is.
pub fn is_free(spec: &Spec) -> bool {
    matches!(spec.verb, Verb::Hello | Verb::Auth | Verb::Quit | Verb::Reset)
}

/// Whether a rule may have this name: `@category`, `command` or `command|subcommand`, in lower case.
pub(super) fn is_known(name: &str) -> bool {
    if let Some(category) = name.strip_prefix('@') {
        return category == "all" || CATEGORIES.contains(&category);
    }
    let (name, subcommand) = match name.split_once('|') {
        Some((name, subcommand)) => (name, Some(subcommand)),
        None => (name, None),
    };
    let is_known = |spec: &Spec| {
        let known = subcommands(spec.verb);
        subcommand.is_none_or(|wanted| known.iter().any(|(known, _)| *known == wanted))
    };
    match SPECS.iter().find(|spec| spec.name == name) {
        Some(spec) => is_known(spec),
        None => name == BACKUP.name && subcommand.is_none(),
    }
}

/// The commands of a category, for `ACL CAT`.
pub fn names_in(category: &str) -> Vec<String> {
    let mut names = Vec::new();
    for spec in SPECS {
        if categories(spec).contains(&category) {
            names.push(spec.name.to_owned());
        }
        let own = subcommands(spec.verb).iter().filter(|(_, own)| own.contains(&category));
        names.extend(own.map(|(subcommand, _)| format!("{}|{subcommand}", spec.name)));
    }
    names
}
