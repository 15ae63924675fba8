//! The store's answers as replies in RESP.

use super::Time;
use super::args::NOT_AN_INTEGER;
use super::commands::leases::{LeaseReply, UNKNOWN_LEASE, put_lease, put_leases, put_renewed};
use super::lcs::{LCS_PAIRS_MAX, Lcs, PAIRS_PER_STEP};
use crate::redis::resp::{
    CRLF, Version, put_array, put_bulk, put_error, put_integer, put_map, put_null, put_simple,
};
use raftkv_kv::{
    Answer, Cause, Failure, FailureCode, Found, ITEM_BYTES, KeyStat, Outcome, Refusal, Request,
    Stay, StepOutcome, UserError, Value,
};
use raftkv_raft::Index;
use std::fmt;

const LCS_NEEDS_STRINGS: &str = "ERR The specified keys must contain string values";

/// How a command's reply is made from the store's answer.
#[derive(Debug, PartialEq)]
pub enum Format {
    /// One of the common forms, which cost no allocation.
    Shape(Shape),
    Custom(Formatter),
}

/// Writes a reply that no [`Shape`] describes. It never sees failures and refusals: they get their usual
/// errors.
pub struct Formatter(Box<PutReply>);

type PutReply = dyn Fn(&StepOutcome, Version, &mut Vec<u8>);

impl From<Shape> for Format {
    fn from(shape: Shape) -> Self {
        Format::Shape(shape)
    }
}

impl Format {
    /// The closure should capture only a few numbers, because its memory is not charged to the client.
    pub fn with(put: impl Fn(&StepOutcome, Version, &mut Vec<u8>) + 'static) -> Self {
        Format::Custom(Formatter(Box::new(put)))
    }

    /// The format for this request as a step of a transaction. There `GET` reads a list of one value.
    pub fn for_step_of(self, request: &Request) -> Format {
        match (request, self) {
            (Request::Get { .. }, Format::Shape(_)) => Shape::First.into(),
            (_, format) => format,
        }
    }

    /// Steps of work that writing the reply takes, if they are many.
    pub fn work(&self) -> usize {
        match self {
            Format::Shape(shape) => shape.work(),
            Format::Custom(_) => 0,
        }
    }

    pub fn put_answer(&self, answer: &Answer, version: Version, out: &mut Vec<u8>) {
        match self {
            Format::Shape(shape) => answer_to_resp(answer, Reply { shape: *shape, version }, out),
            Format::Custom(formatter) => formatter.put_answer(answer, version, out),
        }
    }

    pub fn put_step(&self, step: &StepOutcome, version: Version, out: &mut Vec<u8>) {
        match self {
            Format::Shape(shape) => put_step(out, Reply { shape: *shape, version }, step),
            Format::Custom(formatter) => formatter.put_step(step, version, out),
        }
    }
}

impl Formatter {
    /// An answer looks to the closure as it would inside `MULTI`.
    pub fn put_answer(&self, answer: &Answer, version: Version, out: &mut Vec<u8>) {
        let step = match answer {
            Answer::Value { value, .. } => StepOutcome::Found(Found::Values(vec![value.clone()])),
            Answer::Found { found, .. } => StepOutcome::Found(found.clone()),
            Answer::Written { outcome, .. } => StepOutcome::Written(outcome.clone()),
            &Answer::Digest { digest, keys, .. } => {
                StepOutcome::Found(Found::Digest { digest, keys })
            }
            Answer::Member { .. } | Answer::Backup { .. } | Answer::Failed(_) => {
                return answer_to_resp(answer, Reply { shape: Shape::Plain, version }, out);
            }
        };
        self.put_step(&step, version, out);
    }

    fn put_step(&self, step: &StepOutcome, version: Version, out: &mut Vec<u8>) {
        if step.as_reply().is_some() || matches!(step, StepOutcome::Written(Outcome::Refused(_))) {
            return put_step(out, Reply { shape: Shape::Plain, version }, step);
        }
        self.0(step, version, out);
    }
}

/// Closures cannot be compared, so a formatter equals only itself.
impl PartialEq for Formatter {
    fn eq(&self, other: &Self) -> bool {
        std::ptr::eq(self, other)
    }
}

impl fmt::Debug for Formatter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Formatter")
    }
}

/// How to write a reply. Several commands ask the store the same thing, but have different replies.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Reply {
    pub shape: Shape,
    pub version: Version,
}

/// The common forms of replies. Other replies use `Format::with`.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Shape {
    /// As the kind of the answer suggests.
    #[default]
    Plain,
    /// `OK` if it was done, otherwise nothing.
    OkOrNull,
    /// 1 if it was done, otherwise 0.
    Flag,
    /// The old value.
    Old,
    /// The length of the only value.
    Length,
    /// The only value.
    First,
    /// A page of keys without its cursor.
    Scan,
    /// A page of keys with this cursor. 0: it is the last page.
    Page(u64),
    /// The number of keys in a digest.
    KeyCount,
    /// When a key expires.
    Time(Time),
    Lease(LeaseReply),
    /// What the only two values have in common.
    Lcs(Lcs),
    /// This number, whatever the answer is.
    Number(u32),
    /// The memory that the only key takes. The number is the length of the key.
    Memory(u32),
}

impl Shape {
    /// Steps of work that writing the reply takes, if they are many.
    pub fn work(self) -> usize {
        if matches!(self, Shape::Lcs(_)) { LCS_PAIRS_MAX / PAIRS_PER_STEP } else { 0 }
    }
}

/// Appends the reply to a request to the store.
pub fn answer_to_resp(answer: &Answer, reply: Reply, out: &mut Vec<u8>) {
    match answer {
        Answer::Value { value: Some(value), .. } => put_stored(out, value),
        Answer::Value { value: None, .. } => put_null(out, reply.version),
        Answer::Written { outcome, .. } => put_outcome(out, reply, outcome),
        Answer::Digest { digest, keys, index, .. } => match reply.shape {
            Shape::KeyCount => put_integer(out, *keys as i64),
            Shape::Number(number) => put_integer(out, i64::from(number)),
            _ => put_digest(out, reply.version, *digest, *keys, Some(*index)),
        },
        Answer::Found { found, .. } => put_found(out, reply, found),
        Answer::Member { .. } => put_simple(out, "OK"),
        // No text command asks for a backup, so another node has made a mistake.
        Answer::Backup { .. } => put_error(out, "ERR a part of a backup came instead of an answer"),
        Answer::Failed(failure)
            if matches!(reply.shape, Shape::Lcs(_))
                && failure.cause() == Some(Cause::WrongType) =>
        {
            put_error(out, LCS_NEEDS_STRINGS);
        }
        Answer::Failed(failure) => put_failure(out, failure),
    }
}

/// One part of the reply to `EXEC`.
#[derive(Debug)]
pub enum ExecPart {
    /// Known before the transaction runs.
    Ready(Vec<u8>),
    /// The outcome of the next step.
    Step(Format),
}

/// Appends the reply to `EXEC`.
pub fn exec_to_resp(answer: &Answer, parts: &[ExecPart], reply: Reply, out: &mut Vec<u8>) {
    let queued = parts.iter().filter(|part| matches!(part, ExecPart::Step(_))).count();
    match answer {
        // Another node has answered, and has made a mistake.
        Answer::Written { outcome: Outcome::Transaction(Some(steps)), .. }
            if steps.len() != queued =>
        {
            put_error(out, "INDETERMINATE the leader has answered another transaction");
        }
        Answer::Written { outcome: Outcome::Transaction(Some(steps)), .. } => {
            let mut steps = steps.iter();
            put_array(out, parts.len());
            for part in parts {
                match part {
                    ExecPart::Ready(reply) => out.extend_from_slice(reply),
                    ExecPart::Step(format) => {
                        let step = steps.next().expect("the steps were counted");
                        format.put_step(step, reply.version, out);
                    }
                }
            }
        }
        Answer::Written { outcome: Outcome::Transaction(None), .. } => {
            put_null_array(out, reply.version);
        }
        other => answer_to_resp(other, reply, out),
    }
}

fn put_step(out: &mut Vec<u8>, reply: Reply, step: &StepOutcome) {
    match step {
        StepOutcome::Written(outcome) => put_outcome(out, reply, outcome),
        StepOutcome::Found(found) => put_found(out, reply, found),
    }
}

/// A rope is copied block by block, because reading it as one slice would take a second copy.
#[inline]
fn put_stored(out: &mut Vec<u8>, value: &Value) {
    if value.is_rope() { put_rope(out, value) } else { put_bulk(out, value) }
}

#[cold]
fn put_rope(out: &mut Vec<u8>, value: &Value) {
    let head = format!("${}\r\n", value.len());
    out.reserve(head.len() + value.len() + CRLF.len());
    out.extend_from_slice(head.as_bytes());
    value.copy_to(out);
    out.extend_from_slice(CRLF);
}

fn put_null_array(out: &mut Vec<u8>, version: Version) {
    match version {
        Version::Resp2 => out.extend_from_slice(b"*-1\r\n"),
        Version::Resp3 => put_null(out, version),
    }
}

fn put_digest(out: &mut Vec<u8>, version: Version, digest: u64, keys: u64, index: Option<Index>) {
    put_map(out, version, 2 + usize::from(index.is_some()));
    put_bulk(out, b"digest");
    put_bulk(out, format!("{digest:016x}").as_bytes());
    put_bulk(out, b"keys");
    put_bulk(out, keys.to_string().as_bytes());
    if let Some(index) = index {
        put_bulk(out, b"index");
        put_bulk(out, index.to_string().as_bytes());
    }
}

fn put_value(out: &mut Vec<u8>, reply: Reply, value: &Option<Value>) {
    match value {
        Some(value) => put_stored(out, value),
        None => put_null(out, reply.version),
    }
}

fn put_found(out: &mut Vec<u8>, reply: Reply, found: &Found) {
    match (found.as_reply(), reply.shape) {
        (Some(_), Shape::Lcs(_)) => return put_error(out, LCS_NEEDS_STRINGS),
        (Some(resp), _) => return out.extend_from_slice(resp),
        (None, _) => {}
    }
    match (found, reply.shape) {
        (Found::Values(values), Shape::First) => {
            put_value(out, reply, values.first().unwrap_or(&None))
        }
        (Found::Values(values), Shape::Lcs(lcs)) => {
            let mut values = values.iter().map(|value| value.as_deref().unwrap_or_default());
            let (a, b) = (values.next().unwrap_or_default(), values.next().unwrap_or_default());
            lcs.put(out, reply.version, a, b);
        }
        (Found::Keys { items, .. }, shape) => {
            if let Shape::Page(cursor) = shape {
                put_array(out, 2);
                put_bulk(out, cursor.to_string().as_bytes());
            }
            put_array(out, items.len());
            items.iter().for_each(|item| put_bulk(out, item));
        }
        (Found::Values(values), _) => {
            put_array(out, values.len());
            values.iter().for_each(|value| put_value(out, reply, value));
        }
        (Found::Lengths(lengths), Shape::Length) => {
            let length = lengths.first().copied().flatten().unwrap_or(0);
            put_integer(out, i64::from(length));
        }
        (Found::Lengths(lengths), Shape::Memory(key_bytes)) => match lengths.first() {
            Some(Some(length)) => {
                put_integer(out, ITEM_BYTES as i64 + i64::from(key_bytes) + i64::from(*length));
            }
            _ => put_null(out, reply.version),
        },
        (Found::Expiry { stay, now }, shape) => {
            let time = match shape {
                Shape::Time(time) => time,
                _ => Time { is_left: true, in_seconds: false },
            };
            put_integer(out, time.number(stay.map(Stay::expires_at), *now));
        }
        (Found::Digest { keys, .. }, Shape::KeyCount) => put_integer(out, *keys as i64),
        (Found::Digest { digest, keys }, _) => put_digest(out, reply.version, *digest, *keys, None),
        (Found::Versions(versions), _) => {
            put_array(out, versions.len());
            versions.iter().for_each(|version| put_integer(out, *version as i64));
        }
        (Found::Lease(lease), shape) => put_lease(out, reply.version, shape, lease.as_ref()),
        (Found::Leases(ids), _) => put_leases(out, ids),
        (Found::Renewed(ttls_ms), _) => put_renewed(out, ttls_ms),
        (Found::Stat(Some(stat)), _) => put_stat(out, reply.version, stat),
        // No Redis command asks for an answer of etcd's API.
        (Found::Stat(None) | Found::Etcd(_), _) => put_null(out, reply.version),
        (Found::Lengths(lengths), _) => {
            put_integer(out, lengths.iter().flatten().count() as i64);
        }
    }
}

/// The names are etcd's, where it has them.
fn put_stat(out: &mut Vec<u8>, version: Version, stat: &KeyStat) {
    let fields = [
        ("create_revision", stat.create_revision),
        ("mod_revision", stat.mod_revision),
        ("version", stat.version),
        ("lease", stat.stay.lease().unwrap_or(0)),
        ("expires_at_ms", stat.stay.expires_at()),
        ("value_bytes", u64::from(stat.value_bytes)),
    ];
    put_map(out, version, fields.len());
    for (name, number) in fields {
        put_bulk(out, name.as_bytes());
        put_integer(out, number as i64);
    }
}

fn put_outcome(out: &mut Vec<u8>, reply: Reply, outcome: &Outcome) {
    if let Some(resp) = outcome.as_reply() {
        return out.extend_from_slice(resp);
    }
    match outcome {
        Outcome::Put => out.extend_from_slice(b"+OK\r\n"),
        Outcome::Deleted(done) | Outcome::Swapped(done) => put_integer(out, i64::from(*done)),
        Outcome::Counter(value) => put_integer(out, *value),
        Outcome::Changed { done, old } => match (reply.shape, done, old) {
            (Shape::Old, _, Some(old)) => put_stored(out, old),
            (Shape::Old, _, None) => put_null(out, reply.version),
            (Shape::OkOrNull, true, _) => put_simple(out, "OK"),
            (Shape::OkOrNull, false, _) => put_null(out, reply.version),
            _ => put_integer(out, i64::from(*done)),
        },
        // Only the caller knows how to write the replies to the steps.
        Outcome::Transaction(steps) => match steps {
            None => put_null_array(out, reply.version),
            Some(steps) => {
                put_array(out, steps.len());
                let reply = Reply { shape: Shape::Plain, ..reply };
                steps.iter().for_each(|step| put_step(out, reply, step));
            }
        },
        // No Redis command leads to an answer of etcd's API.
        Outcome::Etcd(_) => put_null(out, reply.version),
        Outcome::SessionOpened { session } => put_bulk(out, session.to_string().as_bytes()),
        Outcome::Refused(refusal) => put_error(
            out,
            match refusal {
                Refusal::NotAnInteger => NOT_AN_INTEGER,
                Refusal::Overflow => "ERR increment or decrement would overflow",
                Refusal::UnknownSession => "ERR unknown session",
                Refusal::StaleSequence => "ERR a newer request of this session was executed",
                Refusal::TooLong => "ERR string exceeds maximum allowed size (proto-max-bulk-len)",
                Refusal::TransactionTooLarge => {
                    "ERR the transaction is too much work, or its answers would be longer than allowed \
                     (--memory-limit, --value-bytes-max); nothing was done"
                }
                Refusal::AnswerForgotten => {
                    "ERR this request was executed, its answer was too long to be remembered"
                }
                Refusal::User(error) => user_error(*error),
                Refusal::LeaseExists => "ERR there is a lease with this id already",
                Refusal::UnknownLease => UNKNOWN_LEASE,
                Refusal::TooManyLeases => {
                    "ERR there are as many leases as there may be; nothing was done"
                }
                Refusal::LeaseIsFull => {
                    "ERR the lease has as many keys as it may have; nothing was done"
                }
            },
        ),
    }
}

/// In the words of Redis, where it has them. The user is as it was.
pub fn user_error(error: UserError) -> &'static str {
    match error {
        UserError::KeysAfterAll => {
            "ERR Error in ACL SETUSER modifier '~': Adding a pattern after the * pattern (or the \
             'allkeys' flag) is not valid and does not have any effect. Try 'resetkeys' to start \
             with an empty list of patterns"
        }
        UserError::ChannelsAfterAll => {
            "ERR Error in ACL SETUSER modifier '&': Adding a pattern after the * pattern (or the \
             'allchannels' flag) is not valid and does not have any effect. Try 'resetchannels' to \
             start with an empty list of channels"
        }
        UserError::UnknownPassword => {
            "ERR Error in ACL SETUSER modifier '<': The password you are trying to remove from the \
             user does not exist"
        }
        UserError::TooLong => {
            "ERR the rules of the user would be longer than allowed; nothing was done"
        }
        UserError::TooMany => "ERR there are as many users as there may be; nothing was done",
        UserError::UnknownRole => {
            "ERR Error in ACL SETUSER modifier '+role:': there is no such role. Clients of etcd make \
             roles: 'etcdctl role add'"
        }
        UserError::RoleNotGranted => {
            "ERR Error in ACL SETUSER modifier '-role:': the user does not have the role"
        }
        // Only clients of etcd get these.
        UserError::UnknownUser
        | UserError::UserExists
        | UserError::RoleExists
        | UserError::PermissionNotGranted
        | UserError::NoRoot
        | UserError::NoRootRole
        | UserError::Needed => "ERR the users are not so; nothing was done",
    }
}

fn put_failure(out: &mut Vec<u8>, failure: &Failure) {
    match failure.cause() {
        Some(Cause::StoreFull) => {
            // Libraries know this text from Redis.
            let known = "OOM command not allowed when used memory > 'maxmemory'.";
            return put_error(out, &format!("{known} {}", failure.message));
        }
        Some(
            Cause::Loading
            | Cause::ReadOnly
            | Cause::NoLogin
            | Cause::WrongPassword
            | Cause::NoPermission
            | Cause::WrongType,
        ) => return put_error(out, &failure.message),
        Some(Cause::UsersChanged | Cause::WouldWrite | Cause::Members(_)) | None => {}
    }
    let word = match failure.code {
        FailureCode::OutcomeUnknown | FailureCode::TimedOut => "INDETERMINATE",
        FailureCode::NoLeader => "CLUSTERDOWN",
        FailureCode::NotLeader | FailureCode::Overloaded | FailureCode::ShuttingDown => "TRYAGAIN",
        FailureCode::Compacted => "COMPACTED",
        FailureCode::TooLarge | FailureCode::Malformed | FailureCode::NotPossible => "ERR",
    };
    put_error(out, &format!("{word} {}", failure.message));
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_custom_format_writes_results_alone_and_in_a_transaction_but_no_errors() {
        let custom = || Format::with(|_, _, out| put_simple(out, "CUSTOM"));
        let written = |outcome| Answer::Written { outcome, index: 1, leader: 1 };
        let refused = Outcome::Refused(Refusal::UnknownSession);
        let mut out = Vec::new();
        custom().put_answer(&written(Outcome::Put), Version::Resp2, &mut out);
        custom().put_answer(&written(refused.clone()), Version::Resp2, &mut out);
        assert_eq!(out, b"+CUSTOM\r\n-ERR unknown session\r\n");

        let steps = [Outcome::Put, refused].map(StepOutcome::Written).to_vec();
        let parts = [custom(), custom()].map(ExecPart::Step);
        let mut exec = Vec::new();
        exec_to_resp(
            &written(Outcome::Transaction(Some(steps))),
            &parts,
            Reply::default(),
            &mut exec,
        );
        assert_eq!(exec, [b"*2\r\n", &out[..]].concat());
    }
}
