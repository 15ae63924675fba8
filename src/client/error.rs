//! Why a request was given up. The first distinction is the one that matters to a caller: the request
//! was not done, or it may have been done.

use raftkv_kv::{Cause, Refusal};
use std::fmt;
use std::time::Duration;

/// A request that was given up.
///
/// ```no_run
/// # use raftkv::client::{Client, ClientConfig, ClientError};
/// # let mut client = Client::new(ClientConfig::new(["127.0.0.1:6000"]));
/// match client.increment(b"balance", 100) {
///     Ok(written) => println!("committed at index {}", written.index),
///     Err(ClientError::NotDone { why, .. }) => println!("safe to send again: {why}"),
///     Err(ClientError::OutcomeUnknown { why, .. }) => println!("read the key first: {why}"),
/// }
/// ```
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ClientError {
    /// The store does not hold the write, and never will. A read is always this.
    NotDone { why: ErrorCause, servers: Vec<ServerReason> },
    /// The write may have been carried out, or may yet be. Read the key to find out.
    OutcomeUnknown { why: ErrorCause, servers: Vec<ServerReason> },
}

impl ClientError {
    pub fn why(&self) -> &ErrorCause {
        match self {
            ClientError::NotDone { why, .. } | ClientError::OutcomeUnknown { why, .. } => why,
        }
    }

    /// The last answer or problem of each server, as listed in the configuration.
    pub fn servers(&self) -> &[ServerReason] {
        match self {
            ClientError::NotDone { servers, .. } | ClientError::OutcomeUnknown { servers, .. } => {
                servers
            }
        }
    }
}

/// What ended the attempts.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ErrorCause {
    /// No leader answered within the total timeout.
    TimedOut(Duration),
    /// The caller's `pause` asked to stop.
    Interrupted,
    /// The write was committed, but the store refused it, so it had no effect.
    Refused(Refusal),
    /// A server rejected the request, and every other server would too: a key or value is too large, or
    /// the request is malformed. Holds the server's message.
    Rejected(String),
    /// The next changes are no longer remembered, so read the keys again. Holds the server's message.
    Compacted(String),
    /// The connection to the leader was lost, or the leader stepped down. A second attempt would be a
    /// second change.
    NotRepeated,
    /// The cluster no longer knows the session, so it cannot tell a retry from a new request.
    SessionLost,
    /// Sessions are lost as fast as they are opened, because there are more clients than sessions.
    SessionsCrowded,
    /// A server's answer does not match the request. This is a bug in the server.
    Nonsense(String),
}

impl fmt::Display for ErrorCause {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ErrorCause::TimedOut(timeout) => write!(f, "no leader answered within {timeout:?}"),
            ErrorCause::Interrupted => f.write_str("interrupted"),
            ErrorCause::Refused(refusal) => f.write_str(refusal_text(*refusal)),
            ErrorCause::Rejected(message) | ErrorCause::Compacted(message) => f.write_str(message),
            ErrorCause::NotRepeated => {
                f.write_str("no answer came back; look at the status before trying again")
            }
            ErrorCause::SessionLost => f.write_str(
                "the cluster no longer knows this client's session (too many clients in between?)",
            ),
            ErrorCause::SessionsCrowded => f.write_str(
                "each session is forgotten before its first use: too many clients at the same time",
            ),
            ErrorCause::Nonsense(what) => write!(f, "a server's answer makes no sense: {what}"),
        }
    }
}

fn refusal_text(refusal: Refusal) -> &'static str {
    match refusal {
        Refusal::NotAnInteger => "the value is not a decimal 64-bit integer",
        Refusal::Overflow => "the result would leave the range of a 64-bit integer",
        Refusal::UnknownSession => "the session is unknown",
        Refusal::TooLong => "the value would be longer than allowed",
        Refusal::AnswerForgotten => "the request was carried out, its answer was too long to keep",
        Refusal::TransactionTooLarge => "the answers would be longer than allowed",
        Refusal::StaleSequence => "a newer request of the session was already carried out",
        Refusal::LeaseExists => "there is a lease with this id already",
        Refusal::UnknownLease => "there is no such lease, or it has ended",
        Refusal::TooManyLeases => "there are as many leases as there may be",
        Refusal::LeaseIsFull => "the lease has as many keys as it may have",
        Refusal::User(_) => "the rules do not fit the user, or there is no space for them",
    }
}

impl fmt::Display for ClientError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let kind = match self {
            ClientError::NotDone { .. } => "not done",
            ClientError::OutcomeUnknown { .. } => "outcome unknown",
        };
        match self.why() {
            // The client waits for room, because keys expire. But no leader is missing.
            ErrorCause::TimedOut(timeout) if is_store_full(self.servers()) => {
                write!(f, "{kind}: the store is still full after {timeout:?}")?;
            }
            why => write!(f, "{kind}: {why}")?,
        }
        if self.servers().is_empty() { Ok(()) } else { write!(f, " ({})", joined(self.servers())) }
    }
}

impl std::error::Error for ClientError {}

/// Why one server did not carry out the request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ServerReason {
    /// `host:port`.
    pub server: String,
    pub reason: String,
}

impl fmt::Display for ServerReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.server, self.reason)
    }
}

/// Whether a server's message says that the user lacks a permission.
#[doc(hidden)]
pub fn is_denial(message: &str) -> bool {
    Cause::NoPermission.is_quoted_in(message)
}

/// Whether a leader has refused because the store is full.
#[doc(hidden)]
pub fn is_store_full(servers: &[ServerReason]) -> bool {
    servers.iter().any(|server| Cause::StoreFull.is_quoted_in(&server.reason))
}

/// `a: reason; b: reason`, in one line.
pub fn joined(servers: &[ServerReason]) -> String {
    servers.iter().map(ServerReason::to_string).collect::<Vec<_>>().join("; ")
}
