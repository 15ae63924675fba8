//! The service Auth: what its calls change of users and roles, and what they tell.
//!
//! The users are those of all protocols. Only `default` is none for etcd's clients: it stands for those
//! that do not say who they are.

use super::requests::Plain;
use super::{Method, RpcStatus, status_of_users};
use crate::acl::{PASSWORD_CHARS_MIN, hash_password};
use raftkv_kv::{
    AuthAction, AuthChange, Command, DEFAULT_USER, KeyAccess, Permission, UserError, Users,
    UsersChange, hex, is_user_name,
};
use raftkv_util::codec::Malformed;
use raftkv_util::protobuf::put_message;

/// The command for the log, with a hash in place of a password. `None`: the call changes nothing.
pub fn change(method: Method, request: &[u8]) -> Result<Option<Vec<u8>>, RpcStatus> {
    let fields = Plain::read(request)?;
    let (name, other) = (fields.text(1)?, fields.bytes[2]);
    let none = Vec::new;
    let (action, value) = match method {
        Method::AuthEnable => (AuthAction::Enable, none()),
        Method::AuthDisable => (AuthAction::Disable, none()),
        Method::UserAdd => {
            // `no_password` in its options.
            let is_certified = Plain::read(fields.bytes[3])?.numbers[1] != 0;
            let password = if is_certified { String::new() } else { password_rule(other)? };
            (AuthAction::AddUser, format!("on{password}").into())
        }
        Method::UserChangePassword => {
            (AuthAction::ChangeUser, format!("resetpass{}", password_rule(other)?).into())
        }
        Method::UserDelete => (AuthAction::DeleteUser, none()),
        Method::UserGrantRole => (AuthAction::ChangeUser, role_rule('+', fields.text(2)?)?),
        Method::UserRevokeRole => (AuthAction::ChangeUser, role_rule('-', fields.text(2)?)?),
        Method::RoleAdd => (AuthAction::AddRole, none()),
        Method::RoleDelete => (AuthAction::DeleteRole, none()),
        Method::RoleGrantPermission => {
            (AuthAction::Permit, permission_value(Permission::read(other)?)?)
        }
        Method::RoleRevokePermission => {
            let (access, key, range_end) = (KeyAccess::READ, other, fields.bytes[3]);
            (AuthAction::Forbid, permission_value(Permission { access, key, range_end })?)
        }
        _ => return Ok(None),
    };
    check_name(action, name)?;
    let change = AuthChange { action, name, value: &value };
    Ok(Some(Command::Users(UsersChange::Auth(change)).to_bytes()))
}

/// Names here have no spaces, because they stand in the lines of `ACL LIST`.
fn check_name(action: AuthAction, name: &str) -> Result<(), RpcStatus> {
    let refusal = match action {
        AuthAction::Enable | AuthAction::Disable => return Ok(()),
        _ if is_user_name(name) => return Ok(()),
        AuthAction::AddUser if name.is_empty() => RpcStatus::NO_USER,
        AuthAction::AddRole if name.is_empty() => RpcStatus::NO_ROLE_NAME,
        AuthAction::AddUser | AuthAction::AddRole => {
            let what = "a name has up to 255 bytes, and no spaces: nothing was done, take another";
            RpcStatus::invalid(what.to_owned())
        }
        AuthAction::ChangeUser | AuthAction::DeleteUser => status_of_users(UserError::UnknownUser),
        _ => status_of_users(UserError::UnknownRole),
    };
    Err(refusal)
}

/// Whether the call gives a user a password that deserves a warning.
pub fn sets_short_password(method: Method, request: &[u8]) -> bool {
    let is_short = |fields: Plain<'_>| (1..PASSWORD_CHARS_MIN).contains(&fields.bytes[2].len());
    matches!(method, Method::UserAdd | Method::UserChangePassword)
        && Plain::read(request).is_ok_and(is_short)
}

/// The rule that gives a user this password, after a space.
fn password_rule(password: &[u8]) -> Result<String, RpcStatus> {
    if password.is_empty() {
        let what = "the password is empty: nothing was done; take a random one, such as that of \
            \"openssl rand -hex 16\", or let the user come with a certificate (--no-password)";
        return Err(RpcStatus::invalid(what.to_owned()));
    }
    Ok(format!(" #{}", hex(&hash_password(password))))
}

fn role_rule(sign: char, name: &str) -> Result<Vec<u8>, RpcStatus> {
    match is_user_name(name) {
        true => Ok(format!("{sign}role:{name}").into()),
        false => Err(status_of_users(UserError::UnknownRole)),
    }
}

fn permission_value(permission: Permission<'_>) -> Result<Vec<u8>, RpcStatus> {
    let mut message = Vec::new();
    permission.put(&mut message);
    if permission.is_valid() { Ok(message) } else { Err(RpcStatus::INVALID_AUTH) }
}

/// Whom UserGet and RoleGet ask about.
pub fn requested_name(request: &[u8]) -> Result<&str, Malformed> {
    Plain::read(request)?.text(1)
}

/// UserGet, UserList, RoleGet and RoleList: what follows the header.
pub fn put_users(
    method: Method,
    request: &[u8],
    users: &Users,
    out: &mut Vec<u8>,
) -> Result<(), RpcStatus> {
    let name = requested_name(request)?;
    let mut put_names = |names: &mut dyn Iterator<Item = &str>| {
        names.for_each(|name| put_message(out, 2, name.as_bytes()));
    };
    match method {
        Method::UserGet => {
            let user = users.get(name).ok_or_else(|| status_of_users(UserError::UnknownUser))?;
            put_names(&mut user.roles());
        }
        Method::UserList => {
            let names = users.iter().map(|(name, _)| name);
            put_names(&mut names.filter(|name| *name != DEFAULT_USER));
        }
        Method::RoleList => put_names(&mut users.roles().map(|(name, _)| name)),
        _ => {
            let role = users.role(name).ok_or_else(|| status_of_users(UserError::UnknownRole))?;
            out.extend_from_slice(role.as_bytes());
        }
    }
    Ok(())
}
