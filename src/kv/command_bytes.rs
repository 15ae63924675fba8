//! What the bytes of a command say before anybody decodes them.

use super::command::{
    APPEND, COMPACT, COMPARE_AND_SET, DELETE, INCREMENT, NAMES_LEASE, OF_SESSION, OPEN_SESSION,
    PUT, REMOVE, SET, TXN,
};
use super::lifetime::leases::{END, GRANT};
use super::lifetime::timed::{
    EXPIRE, REMOVE_EXPIRED, SCRIPT, SET as TIMED_SET, TRANSACTION, is_timed,
};
use super::users::{CHANGE_AUTH, DELETE_USERS, SET_USER};
use super::{Command, EtcdTxn, FIRST_LEVEL, FeatureLevel, USERS_LEVEL};
use crate::raft::Bytes;
use crate::util::codec::Reader;
use std::ops::Range;

impl<'a> Command<'a> {
    /// The key of a command that has exactly one. Does not look at the bytes after the key.
    #[inline]
    pub fn key(bytes: &'a [u8]) -> Option<&'a [u8]> {
        let first = *bytes.first()?;
        let (kind, is_of_session) = kind_in(first);
        let has_key = match kind {
            PUT | DELETE | COMPARE_AND_SET | INCREMENT | SET | REMOVE | APPEND => true,
            kind => kind == TIMED_SET || kind == EXPIRE,
        };
        let at = stamp_at(first).map_or(head_bytes(is_of_session), |stamp| stamp.end);
        Reader::new(bytes.get(at..).filter(|_| has_key)?).blob("key").ok()
    }

    /// Whether commands of this kind may cost much more than their length suggests ([`Command::needs`]).
    pub fn may_be_heavy(bytes: &[u8]) -> bool {
        let is_heavy =
            |first: &u8| matches!(kind_in(*first).0, APPEND | TRANSACTION | SCRIPT | TXN);
        bytes.first().is_some_and(is_heavy)
    }

    pub fn opens_session(bytes: &[u8]) -> bool {
        bytes.first() == Some(&OPEN_SESSION)
    }

    /// Whether it removes expired keys.
    pub fn removes_expired(bytes: &[u8]) -> bool {
        bytes.first().is_some_and(|first| kind_in(*first).0 == REMOVE_EXPIRED)
    }

    /// The oldest version of the protocol whose nodes can apply it.
    pub fn level(bytes: &[u8]) -> FeatureLevel {
        match bytes.first() {
            Some(first) if *first & !OF_SESSION >= SET_USER => USERS_LEVEL,
            _ => FIRST_LEVEL,
        }
    }

    /// Whether it changes users.
    pub fn changes_users(bytes: &[u8]) -> bool {
        bytes.first().is_some_and(|first| matches!(*first, SET_USER | DELETE_USERS | CHANGE_AUTH))
    }

    /// Whether it grants or ends leases.
    pub fn changes_leases(bytes: &[u8]) -> bool {
        bytes.first().is_some_and(|first| matches!(*first, GRANT | END))
    }

    /// Whether it needs the versions of keys.
    pub fn needs_versions(bytes: &[u8]) -> bool {
        bytes.first().is_some_and(|first| matches!(*first, TXN | COMPACT))
    }

    /// The command for a `TxnRequest` of etcd's. If its answer would be longer than `answer_bytes_max`,
    /// nothing is done.
    pub fn txn_bytes(request: &[u8], answer_bytes_max: u32) -> Vec<u8> {
        Command::Txn(EtcdTxn { answer_bytes_max, request }).to_bytes()
    }

    /// Writes the time, in milliseconds of Unix time, into a command that needs it.
    pub fn stamp(bytes: &mut Bytes, now_ms: u64) {
        let Some(at) = bytes.first().and_then(|first| stamp_at(*first)) else { return };
        if bytes.len() >= at.end {
            bytes.make_mut()[at].copy_from_slice(&now_ms.to_be_bytes());
        }
    }
}

/// The kind that the first byte of a command names, and whether it is one of a session.
pub(super) fn kind_in(first: u8) -> (u8, bool) {
    (first & !(OF_SESSION | NAMES_LEASE), first & OF_SESSION != 0)
}

/// Length of kind, session and sequence, in bytes.
fn head_bytes(is_of_session: bool) -> usize {
    if is_of_session { 1 + 8 + 8 } else { 1 }
}

/// Where the stamp is in a command with this first byte, if it has one.
fn stamp_at(first: u8) -> Option<Range<usize>> {
    let (kind, is_of_session) = kind_in(first);
    let start = head_bytes(is_of_session);
    is_timed(kind).then_some(start..start + 8)
}
