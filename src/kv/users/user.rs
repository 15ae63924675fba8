//! What one user may do.

use super::role::{ROOT, UserRole, allow_range};
use super::rule::{CLEAR_SELECTORS, KeyAccess, PasswordHash, Rule, hex, selector_rules};
use super::{Databases, UserError};
use crate::glob;
use raftkv_raft::Index;
use raftkv_util::vec_map::VecMap;
use std::iter;
use std::rc::Rc;
use xxhash_rust::xxh3::xxh3_64_with_seed;

/// The pattern that fits everything.
const ALL: &[u8] = b"*";
/// The category of all commands.
const ALL_COMMANDS: &str = "@all";
/// The rules of `default` before anybody has changed it.
pub(super) const OPEN: &[u8] = b"on nopass ~* &* +@all";
/// The commands of a user that has a role: those that read and write keys. Some show the names of all
/// keys. As in etcd, whoever may read a key may read its history.
const OF_ROLES: &[u8] =
    b"+@read +@write +@connection +@transaction +@scripting -@admin -@dangerous \
    -scan -randomkey +changes";
/// The most roles of a user. Each request looks through their permissions.
pub const USER_ROLES_MAX: usize = 16;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct User {
    /// The index of the entry that made it. A user that was deleted and made again is another one.
    created_at: Index,
    is_on: bool,
    needs_no_password: bool,
    passwords: Vec<PasswordHash>,
    keys: Vec<(KeyAccess, Box<[u8]>)>,
    channels: Vec<Box<[u8]>>,
    /// They also limit what its roles allow, but not its selectors.
    databases: Databases,
    /// Whether commands are allowed that no rule names.
    may_run_others: bool,
    /// Commands and categories, and whether each is allowed. The last rule that fits a command counts.
    commands: Vec<(bool, Box<str>)>,
    /// Further sets of rules, each as those of another user.
    selectors: Vec<User>,
    /// By name.
    roles: VecMap<Box<str>, Rc<UserRole>>,
    /// What the roles allow, as the rules of another user.
    by_roles: Option<Box<User>>,
    /// Only of such another user: its keys, besides those of `keys`.
    ranges: Vec<Rc<UserRole>>,
    /// Covers all that the user may do, but not its passwords.
    permissions_hash: u64,
}

impl User {
    pub(super) fn new(created_at: Index) -> Self {
        User {
            created_at,
            is_on: false,
            needs_no_password: false,
            passwords: Vec::new(),
            keys: Vec::new(),
            channels: Vec::new(),
            databases: Databases::ALL,
            may_run_others: false,
            commands: Vec::new(),
            selectors: Vec::new(),
            roles: VecMap::new(),
            by_roles: None,
            ranges: Vec::new(),
            permissions_hash: 0,
        }
    }

    /// Without roles.
    fn with_rules(rules: &[u8]) -> Self {
        let mut user = User::new(0);
        Rule::all(rules).for_each(|rule| user.apply(rule).expect("the rules fit a new user"));
        user
    }

    /// `default` before anybody has changed it.
    pub(super) fn initial_default() -> Self {
        let mut user = User::with_rules(OPEN);
        user.hash_permissions();
        user
    }

    /// A user that admits and allows nothing that one of two versions of a user does not. Rules have no
    /// intersection, so it cannot log in unless one version clearly includes the other.
    pub(super) fn common_with(&self, other: &User) -> User {
        let is_same = self.permissions_hash == other.permissions_hash;
        let mut common = if is_same || other.may_do_everything() {
            self.clone()
        } else if self.may_do_everything() {
            other.clone()
        } else {
            return User::new(self.created_at);
        };
        common.is_on = self.is_on && other.is_on;
        common.needs_no_password = self.needs_no_password && other.needs_no_password;
        let (one, another) = if self.needs_no_password { (other, self) } else { (self, other) };
        common.passwords.clone_from(&one.passwords);
        common.passwords.retain(|it| another.needs_no_password || another.passwords.contains(it));
        common
    }

    pub(super) fn hash_permissions(&mut self) {
        let of_rules =
            self.rule_sets().fold(0, |seed, it| xxh3_64_with_seed(&it.permissions(), seed));
        self.permissions_hash = self
            .roles
            .values()
            .fold(of_rules, |seed, role| xxh3_64_with_seed(role.as_bytes(), seed));
    }

    #[inline]
    pub(crate) fn permissions_hash(&self) -> u64 {
        self.permissions_hash
    }

    pub fn created_at(&self) -> Index {
        self.created_at
    }

    /// Whether it may do anything at all.
    pub fn is_on(&self) -> bool {
        self.is_on
    }

    pub fn needs_no_password(&self) -> bool {
        self.needs_no_password
    }

    pub fn password_hashes(&self) -> &[PasswordHash] {
        &self.passwords
    }

    /// Takes the same time for every wrong password.
    pub fn has_password(&self, given: &PasswordHash) -> bool {
        let differs = |known: &PasswordHash| {
            known.iter().zip(given).fold(0, |differs, (a, b)| differs | (a ^ b)) != 0
        };
        self.passwords.iter().fold(false, |has, known| has | !differs(known))
    }

    /// Its own rules, its selectors, and what its roles allow. A request is allowed if one of them
    /// allows all of it.
    pub fn rule_sets(&self) -> impl Iterator<Item = &User> {
        iter::once(self).chain(&self.selectors).chain(self.by_roles.as_deref())
    }

    pub fn selectors(&self) -> &[User] {
        &self.selectors
    }

    pub fn databases(&self) -> Databases {
        self.databases
    }

    /// Whether every command is allowed, with every key, channel and database.
    pub fn may_do_everything(&self) -> bool {
        self.rule_sets().any(|rules| {
            rules.may_run_others
                && rules.commands.is_empty()
                && rules.databases == Databases::ALL
                && rules.may_use_all_keys()
                && rules.may_use_all_channels()
        })
    }

    /// Their names, in order.
    pub fn roles(&self) -> impl Iterator<Item = &str> {
        self.roles.keys().map(|name| &**name)
    }

    pub fn has_role(&self, name: &str) -> bool {
        self.roles.contains_key(name)
    }

    /// Gives the user a role, or changes the one that it has.
    pub(super) fn grant(&mut self, name: &str, role: &Rc<UserRole>) -> Result<(), UserError> {
        if !self.has_role(name) && self.roles.len() >= USER_ROLES_MAX {
            return Err(UserError::TooLong);
        }
        self.roles.insert(name.into(), Rc::clone(role));
        self.sum_up_roles();
        Ok(())
    }

    /// Returns whether the user had the role.
    pub(super) fn revoke(&mut self, name: &str) -> bool {
        let had = self.roles.remove(name).is_some();
        self.sum_up_roles();
        had
    }

    fn sum_up_roles(&mut self) {
        let rules = if self.has_role(ROOT) { OPEN } else { OF_ROLES };
        let (ranges, databases) = (self.roles.values().cloned().collect(), self.databases);
        let by_roles = || Box::new(User { ranges, databases, ..User::with_rules(rules) });
        self.by_roles = (!self.roles.is_empty()).then(by_roles);
    }

    /// `fits` tells whether a command belongs to a name in a rule.
    pub fn may_run(&self, fits: impl Fn(&str) -> bool) -> bool {
        let rule = self.commands.iter().rev().find(|(_, name)| fits(name));
        rule.map_or(self.may_run_others, |(is_allowed, _)| *is_allowed)
    }

    pub fn may_use_key(&self, key: &[u8], wanted: KeyAccess) -> bool {
        let mut keys = self.keys.iter();
        keys.any(|(access, pattern)| access.includes(wanted) && glob::matches(pattern, key))
            || self.ranges.iter().any(|role| role.allows(key, wanted))
    }

    /// Whether it may write every key, whatever keys there are.
    pub fn may_write_all_keys(&self) -> bool {
        self.keys.iter().any(|(access, pattern)| access.writes && **pattern == *ALL)
            || self.has_range(b"", None, KeyAccess::WRITE)
    }

    fn has_range(&self, start: &[u8], end: Option<&[u8]>, wanted: KeyAccess) -> bool {
        allow_range(self.ranges.iter().map(|role| &**role), start, end, wanted)
    }

    /// Whether it may use every key from `start` on and before `end`, whatever keys there are. That is
    /// so if one pattern is a prefix and a star, and all these keys have the prefix; or if roles say so.
    pub fn may_use_range(&self, start: &[u8], end: Option<&[u8]>, wanted: KeyAccess) -> bool {
        if end.and_then(|end| end.strip_prefix(start)) == Some(&[0]) {
            return self.may_use_key(start, wanted);
        }
        self.prefixes(wanted).any(|prefix| {
            let ends_within =
                || end.is_some_and(|end| end.starts_with(prefix) || is_next(prefix, end));
            prefix.is_empty() || start.starts_with(prefix) && ends_within()
        }) || self.has_range(start, end, wanted)
    }

    /// Whether it may read every key with this prefix.
    pub fn may_read_prefix(&self, wanted: &[u8]) -> bool {
        let last = wanted.iter().rposition(|byte| *byte != u8::MAX);
        let end = last.map(|at| [&wanted[..at], &[wanted[at] + 1]].concat());
        self.prefixes(KeyAccess::READ).any(|prefix| wanted.starts_with(prefix))
            || self.has_range(wanted, end.as_deref(), KeyAccess::READ)
    }

    /// The prefixes whose keys it may use so.
    fn prefixes(&self, wanted: KeyAccess) -> impl Iterator<Item = &[u8]> {
        let usable = self.keys.iter().filter(move |(access, _)| access.includes(wanted));
        usable.filter_map(|(_, pattern)| {
            let prefix = pattern.strip_suffix(ALL)?;
            let is_literal = !prefix.iter().any(|byte| b"*?[\\".contains(byte));
            is_literal.then_some(prefix)
        })
    }

    pub fn may_use_channel(&self, channel: &[u8]) -> bool {
        self.channels.iter().any(|pattern| glob::matches(pattern, channel))
    }

    /// A pattern of channels is allowed only if a rule has the same one, as in Redis.
    pub fn may_use_channel_pattern(&self, wanted: &[u8]) -> bool {
        self.may_use_all_channels() || self.channels.iter().any(|pattern| **pattern == *wanted)
    }

    fn may_use_all_keys(&self) -> bool {
        self.keys.first().is_some_and(|(access, key)| *access == KeyAccess::BOTH && **key == *ALL)
    }

    fn may_use_all_channels(&self) -> bool {
        self.channels.first().is_some_and(|pattern| **pattern == *ALL)
    }

    pub(super) fn apply(&mut self, rule: Rule<'_>) -> Result<(), UserError> {
        match rule {
            Rule::On => self.is_on = true,
            Rule::Off => self.is_on = false,
            Rule::NoPass => {
                self.needs_no_password = true;
                self.passwords.clear();
            }
            Rule::ResetPass => {
                self.needs_no_password = false;
                self.passwords.clear();
            }
            Rule::AddPassword(hash) => {
                self.needs_no_password = false;
                if !self.passwords.contains(&hash) {
                    self.passwords.push(hash);
                }
            }
            Rule::RemovePassword(hash) => {
                let at = self.passwords.iter().position(|known| *known == hash);
                self.passwords.remove(at.ok_or(UserError::UnknownPassword)?);
            }
            Rule::Keys { access, pattern } => return self.add_keys(access, pattern),
            Rule::ResetKeys => self.keys.clear(),
            Rule::Channels(pattern) => return self.add_channels(pattern),
            Rule::ResetChannels => self.channels.clear(),
            Rule::Commands { are_allowed, name } => self.add_commands(are_allowed, name),
            Rule::Reset => *self = User::new(self.created_at),
            // `Users` knows what the roles are.
            Rule::Role { .. } | Rule::Nothing => {}
        }
        Ok(())
    }

    /// Applies a word that no [`Rule`] can express: about selectors or databases.
    pub(super) fn apply_word(&mut self, word: &[u8]) -> Result<(), UserError> {
        if word.eq_ignore_ascii_case(CLEAR_SELECTORS.as_bytes()) {
            self.selectors.clear();
        } else if let Some(rules) = selector_rules(word) {
            let databases = Databases::in_word(word).unwrap_or(Databases::ALL);
            let mut selector = User { databases, ..User::new(0) };
            rules.into_iter().try_for_each(|rule| selector.apply(rule))?;
            self.selectors.push(selector);
        } else if let Some(databases) = Databases::of_rule(word) {
            self.databases = databases;
            self.sum_up_roles();
        }
        Ok(())
    }

    fn add_keys(&mut self, access: KeyAccess, pattern: &[u8]) -> Result<(), UserError> {
        let known = self.keys.iter().position(|known| *known.1 == *pattern);
        let access = known.map_or(access, |at| self.keys[at].0.and(access));
        match known {
            _ if access == KeyAccess::BOTH && pattern == ALL => {
                self.keys = vec![(access, ALL.into())];
            }
            _ if self.may_use_all_keys() => return Err(UserError::KeysAfterAll),
            Some(at) => self.keys[at].0 = access,
            None => self.keys.push((access, pattern.into())),
        }
        Ok(())
    }

    fn add_channels(&mut self, pattern: &[u8]) -> Result<(), UserError> {
        if pattern == ALL {
            self.channels = vec![ALL.into()];
            return Ok(());
        }
        if self.may_use_all_channels() {
            return Err(UserError::ChannelsAfterAll);
        }
        if !self.channels.iter().any(|known| **known == *pattern) {
            self.channels.push(pattern.into());
        }
        Ok(())
    }

    /// Replaces earlier rules about the same name, or about a part of it.
    fn add_commands(&mut self, are_allowed: bool, name: &str) {
        let name = name.to_ascii_lowercase();
        if name == ALL_COMMANDS {
            self.may_run_others = are_allowed;
            return self.commands.clear();
        }
        self.commands.retain(|(_, known)| {
            let rest = known.strip_prefix(name.as_str());
            rest.is_none_or(|rest| !rest.is_empty() && !rest.starts_with('|'))
        });
        self.commands.push((are_allowed, name.into()));
    }

    // Its rules as text. A new user to which they are applied becomes the same one.

    /// All rules, as in a line of `ACL LIST`.
    pub fn rules(&self) -> Vec<u8> {
        let mut line = if self.is_on { b"on".to_vec() } else { b"off".to_vec() };
        if self.needs_no_password {
            line.extend_from_slice(b" nopass");
        }
        for password in self.passwords() {
            line.extend_from_slice(b" #");
            line.extend_from_slice(password.as_bytes());
        }
        line.push(b' ');
        line.extend(self.permissions());
        for selector in &self.selectors {
            line.extend([b" (", &selector.permissions()[..], b")"].concat());
        }
        line
    }

    /// The rules for keys, channels, databases and commands.
    fn permissions(&self) -> Vec<u8> {
        let [databases, commands] =
            [self.databases.rule(), self.command_rules()].map(String::into_bytes);
        let parts = [self.key_rules(), self.channel_rules(), databases, commands];
        parts.into_iter().filter(|part| !part.is_empty()).collect::<Vec<_>>().join(&b' ')
    }

    /// In hexadecimal.
    pub fn passwords(&self) -> impl Iterator<Item = String> {
        self.passwords.iter().map(|hash| hex(hash))
    }

    pub fn key_rules(&self) -> Vec<u8> {
        let rule = |(access, pattern): &(KeyAccess, Box<[u8]>)| {
            let sign: &[u8] = match (access.reads, access.writes) {
                (true, false) => b"%R~",
                (false, true) => b"%W~",
                _ => b"~",
            };
            [sign, pattern].concat()
        };
        self.keys.iter().map(rule).collect::<Vec<_>>().join(&b' ')
    }

    /// As in a line of `ACL LIST`, where a user of whom nothing is said has all channels.
    fn channel_rules(&self) -> Vec<u8> {
        if self.may_use_all_channels() {
            return self.channel_patterns();
        }
        let rules = [b"resetchannels".to_vec(), self.channel_patterns()];
        rules.into_iter().filter(|rules| !rules.is_empty()).collect::<Vec<_>>().join(&b' ')
    }

    pub fn channel_patterns(&self) -> Vec<u8> {
        let rules = self.channels.iter().map(|pattern| [b"&", &**pattern].concat());
        rules.collect::<Vec<_>>().join(&b' ')
    }

    pub fn command_rules(&self) -> String {
        let mut rules = String::from(if self.may_run_others { "+@all" } else { "-@all" });
        for (is_allowed, name) in &self.commands {
            rules.push_str(if *is_allowed { " +" } else { " -" });
            rules.push_str(name);
        }
        for name in self.roles.keys() {
            rules.push_str(" +role:");
            rules.push_str(name);
        }
        rules
    }
}

/// Whether `end` is the first text after all those with the prefix.
fn is_next(prefix: &[u8], end: &[u8]) -> bool {
    let Some(at) = prefix.iter().rposition(|byte| *byte != u8::MAX) else { return false };
    end.len() == at + 1 && end[..at] == prefix[..at] && end[at] == prefix[at] + 1
}
