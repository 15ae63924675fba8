//! Changes of users in log entries, and their encoding. An entry has hashes in place of passwords.

use super::{
    AuthAction, AuthChange, Databases, Rule, USER_BYTES_MAX, USER_NAME_BYTES_MAX, USERS_MAX, Users,
    rule_words, selector_rules,
};
use crate::entry::opcode::Opcode;
use crate::{FeatureLevel, LEVEL_8, LEVEL_11, Outcome, Refusal};
use raftkv_raft::Index;
use raftkv_util::codec::{Malformed, Reader, put_blob};

/// The longest change, in bytes.
const CHANGE_BYTES_MAX: usize = 4 * USER_BYTES_MAX;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum UsersChange<'a> {
    /// Makes the user if there is none. The rules stand in one line, with a space between two.
    Set { name: &'a str, rules: &'a [u8] },
    /// Names with a space between two.
    Delete { names: &'a str },
    /// What a client of etcd changes.
    Auth(AuthChange<'a>),
}

impl<'a> UsersChange<'a> {
    pub(crate) fn opcode(&self) -> Opcode {
        match self {
            UsersChange::Set { .. } => Opcode::SetUser,
            UsersChange::Delete { .. } => Opcode::DeleteUsers,
            UsersChange::Auth(_) => Opcode::ChangeAuth,
        }
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            UsersChange::Set { name, rules } => {
                put_blob(out, name.as_bytes());
                put_blob(out, rules);
            }
            UsersChange::Delete { names } => put_blob(out, names.as_bytes()),
            UsersChange::Auth(change) => change.encode(out),
        }
    }

    pub(crate) fn read(opcode: Opcode, reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        if opcode == Opcode::SetUser {
            let name = read_name(reader.text("name of a user")?)?;
            return Ok(UsersChange::Set {
                name,
                rules: read_rules(reader.blob("rules of a user")?)?,
            });
        }
        if opcode == Opcode::ChangeAuth {
            return AuthChange::read(reader).map(UsersChange::Auth);
        }
        if opcode != Opcode::DeleteUsers {
            return Err(Malformed("command kind"));
        }
        let names = reader.text("names of users")?;
        names.split(' ').try_for_each(|name| read_name(name).map(|_| ()))?;
        match names.split(' ').count() <= USERS_MAX {
            true => Ok(UsersChange::Delete { names }),
            false => Err(Malformed("number of users")),
        }
    }

    /// The feature level that its rules need, if that is higher than the one of its opcode.
    pub(crate) fn level_of_rules(&self) -> Option<FeatureLevel> {
        use AuthAction::{AddUser, ChangeUser};
        let level_of = |word: &[u8]| {
            let of_selector = word.starts_with(b"(").then_some(LEVEL_8);
            Databases::in_word(word).map(|_| LEVEL_11).or(of_selector)
        };
        match *self {
            UsersChange::Set { rules, .. }
            | UsersChange::Auth(AuthChange {
                action: AddUser | ChangeUser, value: rules, ..
            }) => rule_words(rules).filter_map(level_of).max(),
            UsersChange::Delete { .. } | UsersChange::Auth(_) => None,
        }
    }

    /// In bytes, for the estimate of the work.
    pub(crate) fn bytes(&self) -> usize {
        match self {
            UsersChange::Set { name, rules } => name.len() + rules.len(),
            UsersChange::Delete { names } => names.len(),
            UsersChange::Auth(change) => change.name.len() + change.value.len(),
        }
    }
}

impl Users {
    pub fn carry_out(&mut self, change: UsersChange<'_>, at: Index) -> Outcome {
        let done = match change {
            UsersChange::Set { name, rules } => self.set(name, rules, at),
            UsersChange::Delete { names } => {
                return Outcome::Counter(self.delete(names.split(' '), at) as i64);
            }
            UsersChange::Auth(change) => self.carry_out_auth(change, at),
        };
        done.map_or_else(|error| Outcome::Refused(Refusal::User(error)), |()| Outcome::Put)
    }
}

/// Whether a user may have this name. It stands in lines where spaces separate the fields.
pub fn is_user_name(name: &str) -> bool {
    let is_plain = |c: char| !c.is_whitespace() && !c.is_control();
    (1..=USER_NAME_BYTES_MAX).contains(&name.len()) && name.chars().all(is_plain)
}

pub(super) fn read_name(name: &str) -> Result<&str, Malformed> {
    if is_user_name(name) { Ok(name) } else { Err(Malformed("name of a user")) }
}

pub(super) fn read_rules(line: &[u8]) -> Result<&[u8], Malformed> {
    let is_valid = |word| Rule::parse(word).is_some() || selector_rules(word).is_some();
    if line.len() <= CHANGE_BYTES_MAX && rule_words(line).all(is_valid) {
        Ok(line)
    } else {
        Err(Malformed("rules of a user"))
    }
}
