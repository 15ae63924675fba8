//! Answers that the node gives itself. Each function adds the fields that follow the header
//! ([`super::put_header`]). Where none is named here, the header is the whole answer.

use super::requests::LeaderKey;
use raftkv_util::protobuf::{put_bytes, put_message, put_nested, put_number};

/// The ID of a watch that could not begin. An answer to a request for progress has it, too: it tells how
/// far all watches of the stream are.
pub const NO_WATCH: i64 = -1;

/// The part of a `WatchResponse` before its events.
///
/// A watch that cannot begin gets one answer that is both created and canceled, with [`NO_WATCH`].
#[derive(Debug, Clone, Copy, Default)]
pub struct WatchAnswer<'a> {
    pub watch_id: i64,
    pub is_created: bool,
    pub is_canceled: bool,
    /// The watch asked for an older revision than this, so it ends.
    pub compact_revision: u64,
    pub cancel_reason: &'a str,
    /// More events of the same revision follow in the next answer.
    pub is_fragment: bool,
}

impl WatchAnswer<'_> {
    pub fn put(&self, out: &mut Vec<u8>) {
        put_number(out, 2, self.watch_id as u64);
        put_number(out, 3, u64::from(self.is_created));
        put_number(out, 4, u64::from(self.is_canceled));
        put_number(out, 5, self.compact_revision);
        put_bytes(out, 6, self.cancel_reason.as_bytes());
        put_number(out, 7, u64::from(self.is_fragment));
    }
}

/// Adds an event to a `WatchResponse`.
pub fn put_event(out: &mut Vec<u8>, put: impl FnOnce(&mut Vec<u8>)) {
    put_nested(out, 11, put);
}

/// LeaseGrant and LeaseKeepAlive. `ttl` is in seconds; for LeaseKeepAlive, 0 says that the lease has
/// ended.
pub fn put_lease(out: &mut Vec<u8>, id: i64, ttl: i64) {
    put_number(out, 2, id as u64);
    put_number(out, 3, ttl as u64);
}

/// LeaseTimeToLive. `ttl` is in seconds, and -1 for a lease that does not exist.
pub fn put_time_to_live<'a>(
    out: &mut Vec<u8>,
    (id, ttl, granted_ttl): (i64, i64, i64),
    keys: impl Iterator<Item = &'a [u8]>,
) {
    put_lease(out, id, ttl);
    put_number(out, 4, granted_ttl as u64);
    keys.for_each(|key| put_message(out, 5, key));
}

/// LeaseLeases.
pub fn put_leases(out: &mut Vec<u8>, ids: impl Iterator<Item = i64>) {
    for id in ids {
        let mut lease = Vec::new();
        put_number(&mut lease, 1, id as u64);
        put_message(out, 2, &lease);
    }
}

#[derive(Debug, Clone, Copy)]
pub struct EtcdMember<'a> {
    pub id: u64,
    pub name: &'a str,
    pub peer_url: &'a str,
    pub client_url: &'a str,
    pub is_learner: bool,
}

impl EtcdMember<'_> {
    /// `field`: its place in the answer.
    pub fn put(&self, field: u64, out: &mut Vec<u8>) {
        let mut member = Vec::new();
        put_number(&mut member, 1, self.id);
        put_bytes(&mut member, 2, self.name.as_bytes());
        put_bytes(&mut member, 3, self.peer_url.as_bytes());
        put_bytes(&mut member, 4, self.client_url.as_bytes());
        put_number(&mut member, 5, u64::from(self.is_learner));
        put_message(out, field, &member);
    }
}

/// Alarm: a member has no space.
pub fn put_alarm(out: &mut Vec<u8>, member: u64) {
    let mut alarm = Vec::new();
    put_number(&mut alarm, 1, member);
    put_number(&mut alarm, 2, 1);
    put_message(out, 2, &alarm);
}

/// The answer of the method Status.
#[derive(Debug, Clone, Copy)]
pub struct StatusAnswer<'a> {
    /// The version of etcd whose API this is. kube-apiserver asks for progress of its watches from
    /// 3.5.13 on.
    pub version: &'a str,
    pub db_bytes: u64,
    pub db_bytes_in_use: u64,
    /// 0: no limit.
    pub db_bytes_max: u64,
    /// 0: none is known.
    pub leader: u64,
    pub commit_index: u64,
    pub applied_index: u64,
    pub term: u64,
    pub errors: &'a [String],
    pub is_learner: bool,
}

impl StatusAnswer<'_> {
    pub fn put(&self, out: &mut Vec<u8>) {
        put_bytes(out, 2, self.version.as_bytes());
        put_number(out, 3, self.db_bytes);
        put_number(out, 4, self.leader);
        put_number(out, 5, self.commit_index);
        put_number(out, 6, self.term);
        put_number(out, 7, self.applied_index);
        self.errors.iter().for_each(|error| put_message(out, 8, error.as_bytes()));
        put_number(out, 9, self.db_bytes_in_use);
        put_number(out, 10, u64::from(self.is_learner));
        put_number(out, 12, self.db_bytes_max);
    }
}

/// HashKV: the hash of all keys at `hash_revision`. Hash: the same without revisions.
pub fn put_hash(out: &mut Vec<u8>, hash: u32, compact_revision: u64, hash_revision: u64) {
    put_number(out, 2, u64::from(hash));
    put_number(out, 3, compact_revision);
    put_number(out, 4, hash_revision);
}

/// Snapshot: the next bytes, and how many follow.
pub fn put_snapshot(out: &mut Vec<u8>, remaining: u64, blob: &[u8]) {
    put_number(out, 2, remaining);
    put_bytes(out, 3, blob);
}

/// Authenticate.
pub fn put_token(out: &mut Vec<u8>, token: &str) {
    put_bytes(out, 2, token.as_bytes());
}

/// AuthStatus.
pub fn put_auth_status(out: &mut Vec<u8>, is_enabled: bool, auth_revision: u64) {
    put_number(out, 2, u64::from(is_enabled));
    put_number(out, 3, auth_revision);
}

/// Lock: the key whose existence is the lock. Unlock gets it.
pub fn put_lock(out: &mut Vec<u8>, key: &[u8]) {
    put_bytes(out, 2, key);
}

/// Campaign: the client has won.
pub fn put_leader_key(out: &mut Vec<u8>, leader: &LeaderKey<'_>) {
    let mut key = Vec::new();
    put_bytes(&mut key, 1, leader.name);
    put_bytes(&mut key, 2, leader.key);
    put_number(&mut key, 3, leader.revision);
    put_number(&mut key, 4, leader.lease as u64);
    put_message(out, 2, &key);
}

/// Leader and Observe: the leader's key and value, as an `mvccpb.KeyValue`.
pub fn put_leader(out: &mut Vec<u8>, key_value: &[u8]) {
    put_message(out, 2, key_value);
}
