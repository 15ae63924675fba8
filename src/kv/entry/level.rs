//! Feature levels. Members agree on a level once all of them understand it, and until then no leader
//! proposes an entry that needs it. That keeps a cluster of mixed versions in step.

use raftkv_raft::Membership;
use raftkv_util::codec::Malformed;

/// A feature level says which kinds of data a cluster may store, and so which releases can be members.
/// It has the number of the version of the protocol that has introduced it.
pub type FeatureLevel = u16;
/// All releases know these commands.
pub const FIRST_LEVEL: FeatureLevel = 2;
/// From this version on, there are users and leases.
pub const USERS_LEVEL: FeatureLevel = 4;
/// Members that have agreed on this level count the versions of keys, and serve etcd's API.
pub const VERSIONS_LEVEL: FeatureLevel = 4;
/// From this version on, there are the larger requests and the negative lease ids that etcd accepts.
pub const LARGE_LEVEL: FeatureLevel = 6;
/// From this version on, there are Redis's collections and databases.
pub(crate) const COLLECTIONS_LEVEL: FeatureLevel = 7;
/// Members that have agreed on this level apply some entries with corrected results, the entry that
/// removes due keys, and the Redis commands whose rows name it.
/// Only [`Membership::level`] tells whether it is in force.
pub const LEVEL_8: FeatureLevel = 8;
/// The level of release 0.5.0. Like level 8, it is in force only by the members' agreement.
pub const LEVEL_9: FeatureLevel = 9;
/// The level of release 0.6.0, which also needs the members' agreement.
pub(crate) const LEVEL_10: FeatureLevel = 10;
/// The level of release 0.7.0, which also needs the members' agreement.
pub(crate) const LEVEL_11: FeatureLevel = 11;
/// The level of release 0.8.0, which also needs the members' agreement.
pub const LEVEL_12: FeatureLevel = 12;
/// The level of release 0.9.0, which also needs the members' agreement.
pub const LEVEL_13: FeatureLevel = 13;
/// The level of release 0.10.0, which also needs the members' agreement.
pub(crate) const LEVEL_14: FeatureLevel = 14;
/// The lowest level at which a cluster serves: that of the previous release.
pub const FLOOR_LEVEL: FeatureLevel = LEVEL_13;
/// This program knows them all.
pub const NEWEST_LEVEL: FeatureLevel = LEVEL_14;

/// Whether this program knows the level on which the members have agreed.
pub fn check_members(membership: &Membership) -> Result<(), Malformed> {
    let is_known = membership.level <= NEWEST_LEVEL;
    if is_known { Ok(()) } else { Err(Malformed("level of the members, which is too new")) }
}

/// Whether all members count the versions of keys. Those of version 0.1.0 do not. Snapshots have the
/// versions only then.
pub(crate) fn members_count_versions(membership: &Membership) -> bool {
    membership.level >= VERSIONS_LEVEL
}
