//! What etcd's clients can call, by its name in gRPC and by its path in the JSON gateway.

use super::schema::{self as s, Schema};

/// Methods of KV, Watch, Lease, Cluster, Maintenance, Auth, Lock and Election.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Method {
    Range,
    RangeStream,
    Put,
    DeleteRange,
    Txn,
    Compact,
    Watch,
    LeaseGrant,
    LeaseRevoke,
    LeaseKeepAlive,
    LeaseTimeToLive,
    LeaseLeases,
    MemberAdd,
    MemberRemove,
    MemberUpdate,
    MemberList,
    MemberPromote,
    Alarm,
    Status,
    Defragment,
    Hash,
    HashKv,
    Snapshot,
    MoveLeader,
    Downgrade,
    AuthEnable,
    AuthDisable,
    AuthStatus,
    Authenticate,
    UserAdd,
    UserGet,
    UserList,
    UserDelete,
    UserChangePassword,
    UserGrantRole,
    UserRevokeRole,
    RoleAdd,
    RoleGet,
    RoleList,
    RoleDelete,
    RoleGrantPermission,
    RoleRevokePermission,
    Lock,
    Unlock,
    Campaign,
    Proclaim,
    Leader,
    Observe,
    Resign,
}

/// Service and method, path after `/v3/`, request, response.
type MethodRow = (Method, &'static str, &'static str, &'static Schema, &'static Schema);

/// In the order of [`Method`].
#[rustfmt::skip]
static METHODS: [MethodRow; 49] = [
    (Method::Range, "KV/Range", "kv/range", &s::RANGE_REQUEST, &s::RANGE_RESPONSE),
    // As in etcd, the JSON gateway lacks it.
    (Method::RangeStream, "KV/RangeStream", "", &s::RANGE_REQUEST, &s::NOTHING),
    (Method::Put, "KV/Put", "kv/put", &s::PUT_REQUEST, &s::PUT_RESPONSE),
    (Method::DeleteRange, "KV/DeleteRange", "kv/deleterange", &s::DELETE_REQUEST, &s::DELETE_RESPONSE),
    (Method::Txn, "KV/Txn", "kv/txn", &s::TXN_REQUEST, &s::TXN_RESPONSE),
    (Method::Compact, "KV/Compact", "kv/compaction", &s::COMPACT_REQUEST, &s::ONLY_HEADER),
    (Method::Watch, "Watch/Watch", "watch", &s::WATCH_REQUEST, &s::WATCH_RESPONSE),
    (Method::LeaseGrant, "Lease/LeaseGrant", "lease/grant", &s::GRANT_REQUEST, &s::GRANT_RESPONSE),
    (Method::LeaseRevoke, "Lease/LeaseRevoke", "lease/revoke", &s::ID, &s::ONLY_HEADER),
    (Method::LeaseKeepAlive, "Lease/LeaseKeepAlive", "lease/keepalive", &s::ID, &s::GRANT_RESPONSE),
    (Method::LeaseTimeToLive, "Lease/LeaseTimeToLive", "lease/timetolive",
        &s::TIME_TO_LIVE_REQUEST, &s::TIME_TO_LIVE_RESPONSE),
    (Method::LeaseLeases, "Lease/LeaseLeases", "lease/leases", &s::NOTHING, &s::LEASES_RESPONSE),
    (Method::MemberAdd, "Cluster/MemberAdd", "cluster/member/add",
        &s::MEMBER_ADD_REQUEST, &s::MEMBER_ADD_RESPONSE),
    (Method::MemberRemove, "Cluster/MemberRemove", "cluster/member/remove",
        &s::MEMBER_ID, &s::MEMBERS_RESPONSE),
    (Method::MemberUpdate, "Cluster/MemberUpdate", "cluster/member/update",
        &s::MEMBER_UPDATE_REQUEST, &s::MEMBERS_RESPONSE),
    (Method::MemberList, "Cluster/MemberList", "cluster/member/list",
        &s::MEMBER_LIST_REQUEST, &s::MEMBERS_RESPONSE),
    (Method::MemberPromote, "Cluster/MemberPromote", "cluster/member/promote",
        &s::MEMBER_ID, &s::MEMBERS_RESPONSE),
    (Method::Alarm, "Maintenance/Alarm", "maintenance/alarm", &s::ALARM_REQUEST, &s::ALARM_RESPONSE),
    (Method::Status, "Maintenance/Status", "maintenance/status", &s::NOTHING, &s::STATUS_RESPONSE),
    (Method::Defragment, "Maintenance/Defragment", "maintenance/defragment",
        &s::NOTHING, &s::ONLY_HEADER),
    (Method::Hash, "Maintenance/Hash", "maintenance/hash", &s::NOTHING, &s::HASH_KV_RESPONSE),
    (Method::HashKv, "Maintenance/HashKV", "maintenance/hashkv",
        &s::HASH_KV_REQUEST, &s::HASH_KV_RESPONSE),
    (Method::Snapshot, "Maintenance/Snapshot", "maintenance/snapshot",
        &s::NOTHING, &s::SNAPSHOT_RESPONSE),
    (Method::MoveLeader, "Maintenance/MoveLeader", "maintenance/transfer-leadership",
        &s::MOVE_LEADER_REQUEST, &s::ONLY_HEADER),
    (Method::Downgrade, "Maintenance/Downgrade", "maintenance/downgrade",
        &s::DOWNGRADE_REQUEST, &s::DOWNGRADE_RESPONSE),
    (Method::AuthEnable, "Auth/AuthEnable", "auth/enable", &s::NOTHING, &s::ONLY_HEADER),
    (Method::AuthDisable, "Auth/AuthDisable", "auth/disable", &s::NOTHING, &s::ONLY_HEADER),
    (Method::AuthStatus, "Auth/AuthStatus", "auth/status", &s::NOTHING, &s::AUTH_STATUS_RESPONSE),
    (Method::Authenticate, "Auth/Authenticate", "auth/authenticate",
        &s::AUTHENTICATE_REQUEST, &s::AUTHENTICATE_RESPONSE),
    (Method::UserAdd, "Auth/UserAdd", "auth/user/add", &s::USER_ADD_REQUEST, &s::ONLY_HEADER),
    (Method::UserGet, "Auth/UserGet", "auth/user/get", &s::NAME, &s::ROLES_RESPONSE),
    (Method::UserList, "Auth/UserList", "auth/user/list", &s::NOTHING, &s::USERS_RESPONSE),
    (Method::UserDelete, "Auth/UserDelete", "auth/user/delete", &s::NAME, &s::ONLY_HEADER),
    (Method::UserChangePassword, "Auth/UserChangePassword", "auth/user/changepw",
        &s::USER_PASSWORD_REQUEST, &s::ONLY_HEADER),
    (Method::UserGrantRole, "Auth/UserGrantRole", "auth/user/grant",
        &s::USER_GRANT_REQUEST, &s::ONLY_HEADER),
    (Method::UserRevokeRole, "Auth/UserRevokeRole", "auth/user/revoke",
        &s::USER_REVOKE_REQUEST, &s::ONLY_HEADER),
    (Method::RoleAdd, "Auth/RoleAdd", "auth/role/add", &s::NAME, &s::ONLY_HEADER),
    (Method::RoleGet, "Auth/RoleGet", "auth/role/get", &s::ROLE, &s::ROLE_GET_RESPONSE),
    (Method::RoleList, "Auth/RoleList", "auth/role/list", &s::NOTHING, &s::ROLES_RESPONSE),
    (Method::RoleDelete, "Auth/RoleDelete", "auth/role/delete", &s::ROLE, &s::ONLY_HEADER),
    (Method::RoleGrantPermission, "Auth/RoleGrantPermission", "auth/role/grant",
        &s::ROLE_GRANT_REQUEST, &s::ONLY_HEADER),
    (Method::RoleRevokePermission, "Auth/RoleRevokePermission", "auth/role/revoke",
        &s::ROLE_REVOKE_REQUEST, &s::ONLY_HEADER),
    (Method::Lock, "Lock/Lock", "lock/lock", &s::LOCK_REQUEST, &s::LOCK_RESPONSE),
    (Method::Unlock, "Lock/Unlock", "lock/unlock", &s::UNLOCK_REQUEST, &s::ONLY_HEADER),
    (Method::Campaign, "Election/Campaign", "election/campaign",
        &s::CAMPAIGN_REQUEST, &s::CAMPAIGN_RESPONSE),
    (Method::Proclaim, "Election/Proclaim", "election/proclaim", &s::PROCLAIM_REQUEST, &s::ONLY_HEADER),
    (Method::Leader, "Election/Leader", "election/leader", &s::LEADER_REQUEST, &s::LEADER_RESPONSE),
    (Method::Observe, "Election/Observe", "election/observe", &s::LEADER_REQUEST, &s::LEADER_RESPONSE),
    (Method::Resign, "Election/Resign", "election/resign", &s::RESIGN_REQUEST, &s::ONLY_HEADER),
];

impl Method {
    /// Such as `/etcdserverpb.KV/Range`.
    pub fn of_grpc(path: &str) -> Option<Self> {
        let (package, name) = path.strip_prefix('/')?.split_once('.')?;
        let row = METHODS.iter().find(|row| row.1 == name)?;
        (package == row.0.package()).then_some(row.0)
    }

    pub fn all() -> impl Iterator<Item = Method> {
        METHODS.iter().map(|row| row.0)
    }

    /// The package of its service in protobuf.
    pub fn package(self) -> &'static str {
        match self {
            Method::Lock | Method::Unlock => "v3lockpb",
            _ if self.name().starts_with("Election/") => "v3electionpb",
            _ => "etcdserverpb",
        }
    }

    /// Such as `KV/Range`.
    pub fn name(self) -> &'static str {
        METHODS[self as usize].1
    }

    /// Such as `/v3/kv/range`. Clients of etcd 3.3 say `v3beta`.
    pub fn of_http(path: &str) -> Option<Self> {
        let path = path.strip_prefix("/v3/").or(path.strip_prefix("/v3beta/"))?;
        // Their first paths, in version 3.2.
        let path = match path.strip_prefix("kv/") {
            Some(lease) if lease.starts_with("lease/") => lease,
            _ => path,
        };
        METHODS.iter().find(|row| row.2 == path && !path.is_empty()).map(|row| row.0)
    }

    /// Whether it may change something.
    pub fn writes(self) -> bool {
        !matches!(
            self,
            Method::Range | Method::RangeStream | Method::LeaseTimeToLive | Method::LeaseLeases
        )
    }

    /// Whether it belongs to the service Auth.
    pub fn is_about_users(self) -> bool {
        METHODS[self as usize].1.starts_with("Auth/")
    }

    /// A stream of answers.
    pub fn answers_many(self) -> bool {
        self.hears_many()
            || matches!(self, Method::RangeStream | Method::Snapshot | Method::Observe)
    }

    /// A stream of requests.
    pub fn hears_many(self) -> bool {
        matches!(self, Method::Watch | Method::LeaseKeepAlive)
    }

    pub fn request(self) -> &'static Schema {
        METHODS[self as usize].3
    }

    pub fn response(self) -> &'static Schema {
        METHODS[self as usize].4
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_is_in_the_order_of_the_methods() {
        for (at, row) in METHODS.iter().enumerate() {
            assert_eq!(row.0 as usize, at, "{row:?}", row = row.1);
            let of_path = (row.0 != Method::RangeStream).then_some(row.0);
            assert_eq!(Method::of_http(&format!("/v3/{}", row.2)), of_path);
        }
    }

    #[test]
    fn paths_that_clients_use() {
        for (path, method) in [
            ("/etcdserverpb.KV/Range", Some(Method::Range)),
            ("/etcdserverpb.Maintenance/HashKV", Some(Method::HashKv)),
            ("/v3lockpb.Lock/Unlock", Some(Method::Unlock)),
            ("/v3electionpb.Election/Leader", Some(Method::Leader)),
            ("/etcdserverpb.Lock/Lock", None),
            ("/etcdserverpb.KV/RangeStream", Some(Method::RangeStream)),
            ("etcdserverpb.KV/Range", None),
        ] {
            assert_eq!(Method::of_grpc(path), method, "{path}");
        }
        for (path, method) in [
            ("/v3/kv/range", Some(Method::Range)),
            ("/v3beta/kv/range", Some(Method::Range)),
            ("/v3/lease/revoke", Some(Method::LeaseRevoke)),
            ("/v3/kv/lease/revoke", Some(Method::LeaseRevoke)),
            ("/v3alpha/kv/range", None),
            ("/v3/kv/kv/range", None),
            ("/v2/keys", None),
        ] {
            assert_eq!(Method::of_http(path), method, "{path}");
        }
    }
}
