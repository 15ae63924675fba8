//! Users and what they may do: Redis's ACL, as a part of the state. Every change is an entry of the log,
//! so all nodes have the same users, and snapshots and backups have them too.
//!
//! A user is the result of its rules ([`rule`]), in Redis's words. The state machine knows no command by
//! name. So an entry means the same on nodes with different commands, and `protocol/acl/permissions.rs`
//! decides what a name stands for.
//!
//! Clients of etcd give users roles, and roles permissions for keys ([`role`], [`auth`]).
//!
//! User `default` always exists. Until it is changed it may do everything, and needs no password.

mod auth;
mod change;
mod databases;
mod grant;
mod role;
mod rule;
mod user;

pub use auth::{AuthAction, AuthChange};
pub use change::{UsersChange, is_user_name};
pub use databases::Databases;
pub use grant::Grant;
pub use role::{Permission, UserRole};
pub use rule::{KeyAccess, PASSWORD_HASH_BYTES, PasswordHash, Rule, hex};
pub use rule::{rule_words, selector_rules};
pub use user::User;

use raftkv_util::vec_map::VecMap;
use role::ROOT;

use raftkv_raft::{INDEX_MAX, Index};
use raftkv_util::codec::{Malformed, Reader, put_blob, put_u32, put_u64};
use std::rc::Rc;
use xxhash_rust::xxh3::xxh3_64;

/// The most users of a cluster.
pub const USERS_MAX: usize = 1000;
/// The longest rules of a user, as `ACL LIST` shows them, in bytes.
pub const USER_BYTES_MAX: usize = 4 * 1024;
/// The longest name of a user, in bytes.
pub const USER_NAME_BYTES_MAX: usize = 255;

/// The user that nobody has to name.
pub const DEFAULT_USER: &str = "default";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Users {
    by_name: VecMap<Box<str>, User>,
    roles: VecMap<Box<str>, Rc<UserRole>>,
    changed_at: Index,
    /// A hash of all users, and the length of their encoding in bytes. Both are 0 while the users are
    /// the initial ones.
    digest: u64,
    encoded_bytes: usize,
    /// The result of [`Users::list_grants`], in which the leader looks up every request.
    grants: Vec<Grant>,
}

/// Why a change of users has had no effect.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UserError {
    /// A key pattern after one that fits all keys.
    KeysAfterAll,
    /// Like `KeysAfterAll`, but for channels.
    ChannelsAfterAll,
    /// The password to remove is not one of the user.
    UnknownPassword,
    /// The rules of a user or the permissions of a role would be too long, or a user would have too
    /// many roles.
    TooLong,
    /// The cluster has as many users or roles as it may have.
    TooMany,
    UnknownUser,
    UserExists,
    UnknownRole,
    RoleExists,
    /// The user does not have the role that it shall lose.
    RoleNotGranted,
    PermissionNotGranted,
    /// There is no user `root`, whom authentication needs.
    NoRoot,
    /// That user does not have the role `root`.
    NoRootRole,
    /// The user or role cannot be deleted, or not while authentication is on.
    Needed,
}

impl Default for Users {
    fn default() -> Self {
        let by_name = VecMap::from_iter([(DEFAULT_USER.into(), User::initial_default())]);
        let (roles, grants) = Default::default();
        let users = Users { by_name, roles, changed_at: 0, digest: 0, encoded_bytes: 0, grants };
        Users { grants: users.list_grants(), ..users }
    }
}

impl Users {
    pub fn get(&self, name: &str) -> Option<&User> {
        self.by_name.get(name)
    }

    /// By name, in order.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &User)> {
        self.by_name.iter().map(|(name, user)| (&**name, user))
    }

    /// The index of the entry that changed the users last. 0 while there is only `default`, it may do
    /// everything, and there are no roles.
    pub fn version(&self) -> Index {
        self.changed_at
    }

    pub fn are_initial(&self) -> bool {
        self.version() == 0
    }

    /// Only nodes of feature level 8 can read such users.
    pub(crate) fn have_selectors(&self) -> bool {
        self.by_name.values().any(|user| !user.selectors().is_empty())
    }

    /// Only nodes of feature level 11 can read such users.
    pub(crate) fn have_database_rules(&self) -> bool {
        self.by_name.values().flat_map(User::rule_sets).any(|it| it.databases() != Databases::ALL)
    }

    pub(super) fn digest(&self) -> u64 {
        self.digest
    }

    /// All rules, or none of them.
    pub(super) fn set(&mut self, name: &str, rules: &[u8], at: Index) -> Result<(), UserError> {
        let known = self.by_name.get(name);
        if known.is_none() && self.by_name.len() >= USERS_MAX {
            return Err(UserError::TooMany);
        }
        let mut user = known.cloned().unwrap_or_else(|| User::new(at));
        self.apply(&mut user, rules)?;
        if user.rules().len() > USER_BYTES_MAX {
            return Err(UserError::TooLong);
        }
        self.by_name.insert(name.into(), user);
        self.changed(at);
        Ok(())
    }

    fn apply(&self, user: &mut User, rules: &[u8]) -> Result<(), UserError> {
        for word in rule_words(rules) {
            user.apply_word(word)?;
            let Some(rule) = Rule::parse(word) else { continue };
            match rule {
                Rule::Role { is_granted: true, name } => {
                    // etcd grants this one before anybody has made it.
                    let root = (name == ROOT).then(Rc::default);
                    let role = self.roles.get(name).cloned().or(root);
                    user.grant(name, &role.ok_or(UserError::UnknownRole)?)?;
                }
                Rule::Role { name, .. } if user.revoke(name) => {}
                Rule::Role { .. } => return Err(UserError::RoleNotGranted),
                rule => user.apply(rule)?,
            }
        }
        Ok(())
    }

    /// Returns how many there were. `default` stays.
    pub(super) fn delete<'a>(&mut self, names: impl Iterator<Item = &'a str>, at: Index) -> usize {
        let names = names.filter(|name| *name != DEFAULT_USER);
        let deleted = names.filter(|name| self.by_name.remove(*name).is_some()).count();
        if deleted > 0 {
            self.changed(at);
        }
        deleted
    }

    /// Leaves only what the `other` users allow too. No entry has the version of the result.
    pub fn restrict_to(&mut self, other: &Users) {
        let common = self.by_name.iter().filter_map(|(name, user)| {
            let known =
                other.by_name.get(name).filter(|it| it.created_at() == user.created_at())?;
            Some((name.clone(), user.common_with(known)))
        });
        self.by_name = common.collect();
        self.changed(INDEX_MAX);
    }

    fn changed(&mut self, at: Index) {
        self.by_name.values_mut().for_each(User::hash_permissions);
        self.grants = self.list_grants();
        // A snapshot of the initial users may leave them out, and with them the index of their change.
        (self.changed_at, self.digest, self.encoded_bytes) = (0, 0, 0);
        let is_initial = self.get(DEFAULT_USER) == Some(&User::initial_default());
        if self.by_name.len() > 1 || !is_initial || !self.roles.is_empty() {
            self.changed_at = at;
            let mut encoded = Vec::new();
            self.encode(&mut encoded);
            (self.digest, self.encoded_bytes) = (xxh3_64(&encoded), encoded.len());
        }
    }

    pub(super) fn encoded_bytes(&self) -> usize {
        self.encoded_bytes
    }

    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_u64(out, self.changed_at);
        put_u32(out, self.roles.len() as u32);
        for (name, role) in &self.roles {
            put_blob(out, name.as_bytes());
            put_blob(out, role.as_bytes());
        }
        put_u32(out, self.by_name.len() as u32);
        for (name, user) in &self.by_name {
            put_blob(out, name.as_bytes());
            put_u64(out, user.created_at());
            put_blob(out, &user.rules());
        }
    }

    /// Fails also if bytes are missing.
    pub(super) fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let changed_at = reader.u64("index of the users")?;
        let mut users = Users { by_name: VecMap::new(), ..Users::default() };
        for _ in 0..reader.u32("number of roles")? {
            let name = change::read_name(reader.text("name of a role")?)?;
            let role = UserRole::read(reader.blob("permissions of a role")?)?;
            users.roles.insert(name.into(), role.into());
        }
        for _ in 0..reader.u32("number of users")? {
            let name = change::read_name(reader.text("name of a user")?)?;
            let mut user = User::new(reader.u64("index of a user")?);
            let rules = change::read_rules(reader.blob("rules of a user")?)?;
            users.apply(&mut user, rules).map_err(|_| Malformed("rules of a user"))?;
            users.by_name.insert(name.into(), user);
        }
        if !users.by_name.contains_key(DEFAULT_USER) {
            return Err(Malformed("users: there is no default"));
        }
        users.changed(changed_at);
        Ok(users)
    }
}
