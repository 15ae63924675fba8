//! What a request tells the leader about the user who was allowed to send it.
//!
//! A grant takes the place of the version of the users in a forwarded request, so it has 52 bits:
//!
//! ```text
//! 1 (which no version has) | is unverified? 1 | identity 26 | hash of the user's permissions 24
//! ```
//!
//! The identity is the end of the index at which the user was created. An unverified login is judged
//! by the leader, and has another identity:
//!
//! - An anonymous client is `default` while that needs no password. Its identity is the start of the
//!   hash of a password that it has shown all the same, or 0.
//! - A starting node may have accepted a replaced password. It names the user with all its passwords.

use super::{DEFAULT_USER, User, Users};
use raftkv_util::sorting;
use xxhash_rust::xxh3::xxh3_64_with_seed;

const IS_GRANT: u64 = 1 << 51;
const IS_UNVERIFIED: u64 = 1 << 50;
const IDENTITY_MASK: u64 = (1 << 26) - 1;
const PERMISSIONS_BITS: u32 = 24;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Grant(u64);

impl Grant {
    /// For the requests of a node itself, and of `--local-admin`. No change of users concerns those.
    pub const UNCONDITIONAL: Grant = Grant(2 * IS_GRANT - 1);

    #[inline]
    pub fn of_user(user: &User) -> Grant {
        Grant::new(user.created_at(), user)
    }

    #[inline]
    pub fn anonymous(default: &User, password_hash: &[u8]) -> Grant {
        Grant(IS_UNVERIFIED | Grant::new(identity_of_password(password_hash), default).0)
    }

    pub fn at_start(user: &User) -> Grant {
        Grant(IS_UNVERIFIED | Grant::new(identity_with_passwords(user), user).0)
    }

    #[inline]
    fn new(identity: u64, user: &User) -> Grant {
        // The hash is never all ones, so that no user's grant is unconditional.
        let permissions = user.permissions_hash() % ((1 << PERMISSIONS_BITS) - 1);
        Grant(IS_GRANT | (identity & IDENTITY_MASK) << PERMISSIONS_BITS | permissions)
    }

    /// `None`: the number is a version of the users.
    #[inline]
    pub fn decode(number: u64) -> Option<Grant> {
        (number & IS_GRANT != 0).then_some(Grant(number))
    }

    #[inline]
    pub fn encode(self) -> u64 {
        self.0
    }

    fn identity(self) -> u64 {
        (self.0 >> PERMISSIONS_BITS) & IDENTITY_MASK
    }
}

fn identity_of_password(hash: &[u8]) -> u64 {
    hash.first_chunk().map_or(0, |start| u64::from(u32::from_be_bytes(*start)) & IDENTITY_MASK | 1)
}

fn identity_with_passwords(user: &User) -> u64 {
    xxh3_64_with_seed(user.password_hashes().as_flattened(), user.created_at()) & IDENTITY_MASK | 1
}

impl Users {
    /// The grants that a client would get now, in order.
    pub(super) fn list_grants(&self) -> Vec<Grant> {
        let enabled = self.by_name.values().filter(|user| user.is_on());
        let mut grants: Vec<Grant> = enabled.map(Grant::of_user).collect();
        let open = self.get(DEFAULT_USER).filter(|it| it.is_on() && it.needs_no_password());
        grants.extend(open.map(|default| Grant::anonymous(default, &[])));
        sorting::sort_by(&mut grants, Ord::cmp);
        grants
    }

    /// Whether it is certain that the grant's user still has the same permissions.
    #[inline]
    pub fn honour(&self, grant: Grant) -> bool {
        self.grants.binary_search(&grant).is_ok()
            || grant == Grant::UNCONDITIONAL
            || self.holder_of(grant).is_some_and(|user| {
                grant.0 & !IS_UNVERIFIED == Grant::new(grant.identity(), user).0
            })
    }

    /// `None`: the client is no longer logged in.
    pub fn holder_of(&self, grant: Grant) -> Option<&User> {
        let identity = grant.identity();
        let holder = if grant.0 & IS_UNVERIFIED == 0 {
            self.by_name.values().find(|user| user.created_at() & IDENTITY_MASK == identity)
        } else {
            let default = self.get(DEFAULT_USER).filter(|default| {
                let mut hashes = default.password_hashes().iter();
                default.needs_no_password() || hashes.any(|it| identity_of_password(it) == identity)
            });
            self.by_name.values().find(|user| identity_with_passwords(user) == identity).or(default)
        };
        holder.filter(|user| user.is_on())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_grant_of_a_starting_node_outlasts_other_users_but_not_its_password() {
        let mut users = Users::default();
        let rules = |byte: &str| format!("on resetpass #{}", byte.repeat(32)).into_bytes();
        users.set(DEFAULT_USER, &rules("61"), 1).unwrap();
        let default = users.get(DEFAULT_USER).unwrap();
        let grants =
            [Grant::at_start(default), Grant::of_user(default), Grant::anonymous(default, &[])];
        users.set("other", &rules("61"), 2).unwrap();
        assert_eq!(grants.map(|it| users.honour(it)), [true, true, false]);
        users.set(DEFAULT_USER, &rules("62"), 3).unwrap();
        assert_eq!(grants.map(|it| users.holder_of(it).is_some()), [false, true, false]);
    }
}
