//! Who gets an answer, and so which names of queues and indexes it may have. Such names often hold those
//! of customers.

use raftkv_kv::redis::Db;
use raftkv_kv::{Databases, KeyAccess, Machine, User};
use raftkv_protocol::acl::check_definition;

/// Stands for all names that the audience may not see. Their figures are added up under it, so that
/// alerts still fire.
pub(super) const HIDDEN_NAME: &str = "(hidden)";

#[derive(Debug, Clone, Copy)]
pub enum Audience<'a> {
    /// The log, and commands such as `WHY`, which the rules of users allow or deny as a whole.
    Operator,
    /// A client over HTTP sees the names of what its user may read. `None`: it may read nothing.
    Http(Option<&'a User>),
}

impl Audience<'_> {
    pub(super) fn may_see_key(self, db: Db, key: &[u8]) -> bool {
        self.has_rules(db, |rules| rules.may_use_key(key, KeyAccess::READ))
    }

    /// As for a search, the user must be allowed to read all keys that the index may have.
    pub(super) fn may_see_index(self, machine: &Machine, name: &[u8]) -> bool {
        let Some(saved) = machine.definitions().get(name) else { return false };
        self.has_rules(0, |rules| {
            rules.may_read_prefix(b"") || check_definition(rules, &saved.words()).is_ok()
        })
    }

    fn has_rules(self, db: Db, allows: impl Fn(&User) -> bool) -> bool {
        let Audience::Http(user) = self else { return true };
        let covers_db =
            |rules: &User| rules.databases().first_missing(Databases::only(db)).is_none();
        user.is_some_and(|user| user.rule_sets().any(|rules| covers_db(rules) && allows(rules)))
    }
}
