//! `LEASE`, and its replies.

use super::{
    NOT_AN_INTEGER, Shape, TextCommand, ask, integer, unknown_subcommand, write_command,
    wrong_number,
};
use crate::kv::{
    Command, EndedLeases, FoundLease, LEASE_TTL_MS_MAX, LeaseChange, LeaseId, LeaseRequest, Request,
};
use crate::protocol::redis::resp::{
    Version, put_array, put_bulk, put_error, put_integer, put_null,
};

pub(super) const UNKNOWN_LEASE: &str = "ERR there is no such lease, or it has ended";
const NOT_POSITIVE: &str = "ERR a lease has a positive number, and a time of 1 second or more";

/// What a reply says about a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaseReply {
    /// The seconds that are left, or -2.
    Left,
    /// The same, its time to live, and its keys.
    WithKeys,
}

/// `args` are those after `LEASE`.
pub(super) fn lease(args: &[&[u8]]) -> Result<TextCommand, String> {
    let (what, rest) = args.split_first().expect("its row asks for an argument");
    let about = |request, reply| ask(Request::Lease(request), Shape::Lease(reply));
    Ok(match (what.to_ascii_lowercase().as_slice(), rest) {
        (b"grant", [seconds]) => grant(0, seconds)?,
        (b"grant", [seconds, id]) => grant(lease_id(id)?, seconds)?,
        (b"keepalive", [_, ..]) => {
            let ids = rest.iter().map(|id| lease_id(id)).collect::<Result<_, _>>()?;
            ask(Request::Lease(LeaseRequest::KeepAlive { ids }), Shape::Plain)
        }
        (b"revoke", [id]) => {
            let ended = EndedLeases::to_bytes([(lease_id(id)?, 0)]);
            write_command(&Command::Lease(LeaseChange::End(EndedLeases::new(&ended))))
        }
        (b"ttl", [id]) => {
            about(LeaseRequest::Find { id: lease_id(id)?, with_keys: false }, LeaseReply::Left)
        }
        (b"ttl", [id, word]) if word.eq_ignore_ascii_case(b"keys") => {
            about(LeaseRequest::Find { id: lease_id(id)?, with_keys: true }, LeaseReply::WithKeys)
        }
        (b"list", []) => ask(Request::Lease(LeaseRequest::List), Shape::Plain),
        (b"grant" | b"keepalive" | b"revoke" | b"ttl" | b"list", _) => {
            let what = String::from_utf8_lossy(what).to_ascii_lowercase();
            return Err(wrong_number(&format!("lease|{what}")));
        }
        _ => return Err(unknown_subcommand("LEASE", what)),
    })
}

fn grant(id: LeaseId, seconds: &[u8]) -> Result<TextCommand, String> {
    let seconds = u64::try_from(integer(seconds)?).unwrap_or(0);
    let ttl_ms = seconds.checked_mul(1000).filter(|ms| (1..=LEASE_TTL_MS_MAX).contains(ms));
    let ttl_ms = ttl_ms.ok_or(if seconds == 0 { NOT_POSITIVE } else { NOT_AN_INTEGER })?;
    Ok(write_command(&Command::Lease(LeaseChange::Grant { id, ttl_ms })))
}

pub(super) fn lease_id(text: &[u8]) -> Result<LeaseId, String> {
    let id = LeaseId::try_from(integer(text)?).ok().filter(|id| *id > 0);
    id.ok_or_else(|| NOT_POSITIVE.to_owned())
}

fn seconds(ms: u64) -> i64 {
    (ms.saturating_add(500) / 1000) as i64
}

/// The seconds of each lease; -2: there is none. For one lease alone, that is an error.
pub(super) fn put_renewed(out: &mut Vec<u8>, ttls_ms: &[u64]) {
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

pub(super) fn put_lease(
    out: &mut Vec<u8>,
    version: Version,
    shape: Shape,
    lease: Option<&FoundLease>,
) {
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

pub(super) fn put_leases(out: &mut Vec<u8>, ids: &[LeaseId]) {
    put_array(out, ids.len());
    ids.iter().for_each(|id| put_integer(out, *id as i64));
}
