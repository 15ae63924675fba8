//! `LEASE`, and its replies.

use super::prelude::*;
use crate::redis::resp::{Version, put_array, put_bulk, put_error, put_integer, put_null};
use raftkv_kv::{
    Command, EndedLeases, FoundLease, LEASE_ID_MAX, LEASE_TTL_MS_MAX, LeaseChange, LeaseId,
    LeaseRequest, Request, USERS_LEVEL,
};

pub(super) const FAMILY: Family = Family { group: "generic", reported_flags: &[], rows: ROWS };

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("lease", at_least(1), TopLevel, "write fast @slow", &[], unknown_subcommand)
        .doc("LEASE GRANT seconds [id]|KEEPALIVE id [id ...]|REVOKE id|TTL id [KEYS]|LIST",
            "keys that stay while somebody renews their lease")
        .differs("[Below](#leases). Not in Redis.")
        .needs_level(USERS_LEVEL)
        .with_subcommands(LEASE),
];

#[rustfmt::skip]
const LEASE: &[Row] = &[
    command("lease|grant", between(1, 2), TopLevel, "@keyspace @write @fast", &[], grant)
        .doc("LEASE GRANT seconds [id]", "create a lease: its id")
        .needs_level(USERS_LEVEL),
    command("lease|keepalive", at_least(1), TopLevel, "@keyspace @write @fast", &[], keep_alive)
        .doc("LEASE KEEPALIVE id [id ...]", "renew leases: their times to live")
        .needs_level(USERS_LEVEL),
    command("lease|revoke", exactly(1), TopLevel, "ends_lease @keyspace @write @fast", &[], revoke)
        .doc("LEASE REVOKE id", "end a lease and delete its keys")
        .needs_level(USERS_LEVEL),
    command("lease|ttl", between(1, 2), TopLevel, "@keyspace @read @slow", &[], ttl)
        .doc("LEASE TTL id [KEYS]", "the seconds that are left; -2: no such lease")
        .needs_level(USERS_LEVEL),
    command("lease|list", exactly(0), TopLevel, "@keyspace @read @slow", &[],
        |_| ask(Request::Lease(LeaseRequest::List), Shape::Plain))
        .doc("LEASE LIST", "the ids of all leases")
        .needs_level(USERS_LEVEL),
];

pub(crate) const UNKNOWN_LEASE: &str = "ERR there is no such lease, or it has ended";
const NOT_POSITIVE: &str = "ERR a lease has a positive number, and a time of 1 second or more";

/// What a reply says about a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaseReply {
    /// The seconds that are left, or -2.
    Left,
    /// The same, its time to live, and its keys.
    WithKeys,
}

fn grant(args: &mut Args<'_>) -> Parsed {
    let [seconds] = args.take()?;
    let id = args.optional().map_or(Ok(0), lease_id)?;
    if id > LEASE_ID_MAX {
        return Err(NOT_POSITIVE.to_owned());
    }
    let seconds = u64::try_from(integer(seconds)?).unwrap_or(0);
    let ttl_ms = seconds.checked_mul(1000).filter(|ms| (1..=LEASE_TTL_MS_MAX).contains(ms));
    let ttl_ms = ttl_ms.ok_or(if seconds == 0 { NOT_POSITIVE } else { NOT_AN_INTEGER })?;
    propose(&Command::Lease(LeaseChange::Grant { id, ttl_ms }))
}

fn keep_alive(args: &mut Args<'_>) -> Parsed {
    let ids = args.rest().iter().map(|id| lease_id(id)).collect::<Result<_, _>>()?;
    ask(Request::Lease(LeaseRequest::KeepAlive { ids }), Shape::Plain)
}

fn revoke(args: &mut Args<'_>) -> Parsed {
    let [id] = args.take()?;
    let ended = EndedLeases::to_bytes([(lease_id(id)?, 0)]);
    propose(&Command::Lease(LeaseChange::End(EndedLeases::new(&ended))))
}

fn ttl(args: &mut Args<'_>) -> Parsed {
    let [id] = args.take()?;
    let with_keys = args.accept("keys");
    args.end().map_err(|_| wrong_number(args.name))?;
    let reply = if with_keys { LeaseReply::WithKeys } else { LeaseReply::Left };
    ask(Request::Lease(LeaseRequest::Find { id: lease_id(id)?, with_keys }), Shape::Lease(reply))
}

pub(super) fn lease_id(text: &[u8]) -> Result<LeaseId, String> {
    // Clients of etcd may have chosen a negative one.
    let id = Some(integer(text)? as LeaseId).filter(|id| *id != 0);
    id.ok_or_else(|| NOT_POSITIVE.to_owned())
}

fn seconds(ms: u64) -> i64 {
    (ms.saturating_add(500) / 1000) as i64
}

/// The seconds of each lease; -2: there is none. For one lease alone, that is an error.
pub(crate) fn put_renewed(out: &mut Vec<u8>, ttls_ms: &[u64]) {
    match ttls_ms {
        [0] => put_error(out, UNKNOWN_LEASE),
        [ttl_ms] => put_integer(out, seconds(*ttl_ms)),
        ttls_ms => {
            put_array(out, ttls_ms.len());
            ttls_ms
                .iter()
                .for_each(|ms| put_integer(out, if *ms == 0 { -2 } else { seconds(*ms) }));
        }
    }
}

pub fn put_lease(out: &mut Vec<u8>, version: Version, shape: Shape, lease: Option<&FoundLease>) {
    let reply = if let Shape::Lease(reply) = shape { reply } else { LeaseReply::Left };
    match (reply, lease) {
        (LeaseReply::Left, Some(lease)) => put_integer(out, seconds(lease.left_ms)),
        (LeaseReply::Left, None) => put_integer(out, -2),
        (LeaseReply::WithKeys, Some(lease)) => {
            put_array(out, 3);
            put_integer(out, seconds(lease.left_ms));
            put_integer(out, seconds(lease.ttl_ms));
            put_array(out, lease.keys.len());
            lease.keys.iter().for_each(|key| put_bulk(out, key));
        }
        (LeaseReply::WithKeys, None) => put_null(out, version),
    }
}

pub fn put_leases(out: &mut Vec<u8>, ids: &[LeaseId]) {
    put_array(out, ids.len());
    ids.iter().for_each(|id| put_integer(out, *id as i64));
}
