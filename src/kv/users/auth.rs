//! Changes of users and roles as etcd has them. Unlike `ACL SETUSER`, each of them fails if there is no
//! such user, or if there is one already.
//!
//! etcd has a switch for authentication. Here it is `default`: as long as that user may do everything
//! and needs no password, nobody has to say who it is.

use super::change::{read_name, read_rules};
use super::role::{Permission, ROLES_MAX, ROOT, UserRole};
use super::user::OPEN;
use super::{DEFAULT_USER, UserError, Users};
use raftkv_raft::Index;
use raftkv_util::codec::{Malformed, Reader, put_blob, put_u8};
use std::iter;
use std::rc::Rc;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct AuthChange<'a> {
    pub action: AuthAction,
    /// The name of the user or the role.
    pub name: &'a str,
    /// What the action needs.
    pub value: &'a [u8],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[repr(u8)]
pub enum AuthAction {
    /// Turns `default` off.
    Enable = 0,
    /// Lets `default` do everything.
    Disable = 1,
    /// With these rules.
    AddUser = 2,
    /// With more rules.
    ChangeUser = 3,
    DeleteUser = 4,
    AddRole = 5,
    /// With these permissions ([`UserRole::as_bytes`]), whether there is such a role or not.
    SetRole = 6,
    DeleteRole = 7,
    /// A [`Permission`].
    Permit = 8,
    /// Takes back the permission for this range.
    Forbid = 9,
}

const CHECKED: &str = "the change was checked when it was read";

impl AuthAction {
    pub const ALL: [AuthAction; 10] = [
        AuthAction::Enable,
        AuthAction::Disable,
        AuthAction::AddUser,
        AuthAction::ChangeUser,
        AuthAction::DeleteUser,
        AuthAction::AddRole,
        AuthAction::SetRole,
        AuthAction::DeleteRole,
        AuthAction::Permit,
        AuthAction::Forbid,
    ];
}

impl<'a> AuthChange<'a> {
    pub(super) fn encode(&self, out: &mut Vec<u8>) {
        put_u8(out, self.action as u8);
        put_blob(out, self.name.as_bytes());
        put_blob(out, self.value);
    }

    pub(super) fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        let number = reader.u8("change of users")?;
        let known = AuthAction::ALL.into_iter().find(|action| *action as u8 == number);
        let action = known.ok_or(Malformed("change of users"))?;
        let name = reader.text("name of a user or a role")?;
        let value = reader.blob("what is changed")?;
        let is_valid = match action {
            AuthAction::AddUser | AuthAction::ChangeUser => read_rules(value).is_ok(),
            AuthAction::SetRole => UserRole::read(value).is_ok(),
            AuthAction::Permit | AuthAction::Forbid => Permission::read(value)?.is_valid(),
            _ => value.is_empty(),
        };
        let has_name = !matches!(action, AuthAction::Enable | AuthAction::Disable);
        if !is_valid || has_name != read_name(name).is_ok() {
            return Err(Malformed("change of users"));
        }
        Ok(AuthChange { action, name, value })
    }
}

impl Users {
    /// Whether a client need not say who it is, and may do everything.
    pub fn are_open(&self) -> bool {
        let user = self.get(DEFAULT_USER);
        user.is_some_and(|it| it.is_on() && it.needs_no_password() && it.may_do_everything())
    }

    pub fn role(&self, name: &str) -> Option<&UserRole> {
        self.roles.get(name).map(|role| &**role)
    }

    /// By name, in order.
    pub fn roles(&self) -> impl Iterator<Item = (&str, &UserRole)> {
        self.roles.iter().map(|(name, role)| (&**name, &**role))
    }

    pub(super) fn carry_out_auth(
        &mut self,
        change: AuthChange<'_>,
        at: Index,
    ) -> Result<(), UserError> {
        let AuthChange { action, name, value } = change;
        let is_known = self.get(name).is_some();
        // Otherwise nobody could administrate any more.
        let is_needed = name == ROOT && !self.are_open();
        match action {
            AuthAction::Enable if self.are_open() => {
                let root = self.get(ROOT).filter(|user| user.is_on()).ok_or(UserError::NoRoot)?;
                if !root.has_role(ROOT) {
                    return Err(UserError::NoRootRole);
                }
                self.set(DEFAULT_USER, b"off", at)
            }
            AuthAction::Disable if !self.are_open() => {
                self.set(DEFAULT_USER, &[b"reset ", OPEN].concat(), at)
            }
            AuthAction::Enable | AuthAction::Disable => Ok(()),
            AuthAction::AddUser if is_known => Err(UserError::UserExists),
            AuthAction::ChangeUser | AuthAction::DeleteUser if !is_known => {
                Err(UserError::UnknownUser)
            }
            AuthAction::ChangeUser if is_needed && value == b"-role:root" => Err(UserError::Needed),
            AuthAction::AddUser | AuthAction::ChangeUser => self.set(name, value, at),
            AuthAction::DeleteUser | AuthAction::DeleteRole if is_needed => Err(UserError::Needed),
            AuthAction::DeleteUser if name == DEFAULT_USER => Err(UserError::Needed),
            AuthAction::DeleteUser => {
                self.delete(iter::once(name), at);
                Ok(())
            }
            AuthAction::DeleteRole if self.role(name).is_none() => Err(UserError::UnknownRole),
            AuthAction::DeleteRole => {
                for user in self.by_name.values_mut().filter(|user| user.has_role(name)) {
                    user.revoke(name);
                }
                self.roles.remove(name);
                self.changed(at);
                Ok(())
            }
            AuthAction::AddRole if self.role(name).is_some() => Err(UserError::RoleExists),
            AuthAction::AddRole | AuthAction::SetRole => {
                self.set_role(name, UserRole::read(value).expect(CHECKED), at)
            }
            AuthAction::Permit | AuthAction::Forbid => {
                let role = self.role(name).ok_or(UserError::UnknownRole)?;
                let permission = Permission::read(value).expect(CHECKED);
                let role = role.with(permission, action == AuthAction::Permit)?;
                self.set_role(name, role, at)
            }
        }
    }

    /// Its users have it as it is from now on.
    fn set_role(&mut self, name: &str, role: UserRole, at: Index) -> Result<(), UserError> {
        if self.role(name).is_none() && self.roles.len() >= ROLES_MAX {
            return Err(UserError::TooMany);
        }
        let role = Rc::new(role);
        for user in self.by_name.values_mut().filter(|user| user.has_role(name)) {
            user.grant(name, &role)?;
        }
        self.roles.insert(name.into(), role);
        self.changed(at);
        Ok(())
    }
}
