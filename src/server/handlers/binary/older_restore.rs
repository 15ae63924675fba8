//! A restore by the `cltraft` of an older release, which ends by writing all users of its backup.
//!
//! Only a restore or an import sends steps of a load. If the cluster has logins of its own at such a
//! step, the same connection may not change them afterwards. It may repeat them, so a restore whose
//! users are still the cluster's succeeds as before.

use crate::kv::{
    AuthAction, AuthChange, Command, DEFAULT_USER, EntryKind, Failure, FailureCode, Request, Users,
    UsersChange,
};
use crate::node::Feature;

const LOGINS_STAY: &str = "the keys are restored, but the cluster keeps its own users and passwords: no \
    user was changed. To replace them, upgrade cltraft, and restore with --with-users";

#[derive(Debug)]
pub(super) struct OlderRestore {
    keeps_logins: bool,
}

impl OlderRestore {
    /// `None` if the client itself leaves the cluster's logins alone.
    pub fn for_client(protocol: u16) -> Option<Self> {
        (!Feature::NewerBackups.is_in(protocol)).then_some(OlderRestore { keeps_logins: false })
    }

    pub fn check(&mut self, request: &Request, users: &Users) -> Result<(), Failure> {
        let Request::Write { command } = request else { return Ok(()) };
        if EntryKind::of(command) == EntryKind::Load {
            self.keeps_logins = has_logins(users);
        } else if self.keeps_logins && changes_users(command, users) {
            let (code, message) = (FailureCode::NotPossible, LOGINS_STAY.to_owned());
            return Err(Failure { code, message, leader: None });
        }
        Ok(())
    }
}

fn has_logins(users: &Users) -> bool {
    users.iter().any(|(name, it)| name != DEFAULT_USER || !it.is_on() || !it.needs_no_password())
}

fn changes_users(command: &[u8], users: &Users) -> bool {
    let Ok(Command::Users(change)) = Command::decode(command) else { return false };
    match change {
        UsersChange::Set { name, rules } => {
            users.get(name).is_none_or(|user| rules.strip_prefix(b"reset ") != Some(&user.rules()))
        }
        UsersChange::Auth(AuthChange { action: AuthAction::SetRole, name, value }) => {
            users.role(name).is_none_or(|role| role.as_bytes() != value)
        }
        _ => false,
    }
}
