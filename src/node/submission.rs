//! What a client can have a node do, and who waits for the answer.

use super::{Routing, TermTag, Ticket};
use raftkv_kv::{LeaseRequest, ReadOp, Request};
use raftkv_raft::{Bytes, Index, NodeId};
use std::rc::Rc;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Submission {
    Store(Request),
    /// The call of a script, or a transaction with scripts (`protocol/binary/scripts.rs`). Only its
    /// effects enter the log.
    Script(Bytes),
}

impl From<Request> for Submission {
    #[inline]
    fn from(request: Request) -> Self {
        Submission::Store(request)
    }
}

impl Submission {
    #[inline]
    pub fn request(&self) -> Option<&Request> {
        if let Submission::Store(request) = self { Some(request) } else { None }
    }

    /// Whether executing it twice may differ from executing it once.
    #[inline]
    pub fn is_write(&self) -> bool {
        self.request().is_none_or(Request::is_write)
    }

    /// Whether any node can answer from its state, once that is new enough.
    #[inline]
    pub(super) fn reads_state(&self) -> bool {
        use Request::{Backup, Digest, Get, Read};
        matches!(self, Submission::Store(Get { .. } | Read(_) | Digest | Backup(_)))
    }

    #[inline]
    pub(super) fn may_read_at_follower(&self) -> bool {
        self.reads_state()
            && !matches!(self, Submission::Store(Request::Read(op)) if op.uses_cursor())
    }

    pub(super) fn is_barrier(&self) -> bool {
        self.request().is_some_and(Request::is_barrier)
    }

    /// See [`request_bytes`].
    #[inline]
    pub fn bytes(&self) -> usize {
        match self {
            Submission::Store(request) => request_bytes(request),
            Submission::Script(call) => REQUEST_BYTES + call.len(),
        }
    }
}

/// `users` is the grant, or the version of the users, that has allowed the request (`users.rs`).
#[derive(Debug, Clone, Copy)]
pub(super) enum Origin {
    /// `arrival` is the place of the request among those of this node.
    Client { ticket: Ticket, users: Index, arrival: u64 },
    /// See [`super::Forward`]. `bytes` is its share of [`super::Node::forwarded_bytes`].
    Peer { node: NodeId, id: u64, client: u64, bytes: u32, users: Index, term: Option<TermTag> },
}

impl Origin {
    #[inline]
    pub fn users(self) -> Index {
        let (Origin::Client { users, .. } | Origin::Peer { users, .. }) = self;
        users
    }
}

#[derive(Debug)]
pub(super) struct Submitted {
    pub origin: Origin,
    pub submission: Submission,
    pub routing: Routing,
}

impl Submitted {
    /// Such a client has chosen its own limits, and goes to another node by itself.
    #[inline]
    pub fn is_of_binary_client(&self) -> bool {
        matches!((self.origin, self.routing), (Origin::Client { .. }, Routing::Redirect))
    }
}

/// Memory of a waiting request besides its own bytes: its place in the maps.
const REQUEST_BYTES: usize = 256;
/// What a node keeps for a script besides its call, rounded up: its slots, its job and its results.
pub const SCRIPT_STATE_BYTES: u16 = 3072;
/// Memory of each of its keys besides the key's bytes.
const KEY_BYTES: usize = 32;

/// Memory that a request takes while it waits for its answer, in bytes.
pub fn request_bytes(request: &Request) -> usize {
    let keys = |keys: &[Rc<[u8]>]| keys.iter().map(|key| KEY_BYTES + key.len()).sum();
    let own = match request {
        Request::Get { key } => key.len(),
        Request::Write { command } => command.len(),
        Request::Read(
            ReadOp::Values(wanted) | ReadOp::Lengths(wanted) | ReadOp::Versions(wanted),
        ) => keys(wanted),
        Request::Read(ReadOp::Range(range)) => {
            let bounds = [Some(&range.start), range.end.as_ref(), range.pattern.as_ref()];
            bounds.into_iter().flatten().map(|bytes| KEY_BYTES + bytes.len()).sum()
        }
        Request::Read(ReadOp::Expiry(key) | ReadOp::Stat(key) | ReadOp::Etcd(key)) => key.len(),
        Request::Read(ReadOp::Redis(read)) => KEY_BYTES + read.bytes(),
        Request::Lease(LeaseRequest::KeepAlive { ids }) => size_of_val(ids.as_slice()),
        Request::Read(ReadOp::RandomKey | ReadOp::Digest)
        | Request::Digest
        | Request::Backup(_)
        | Request::Member(_)
        | Request::Lease(_) => 0,
    };
    REQUEST_BYTES + own
}

/// [`request_bytes`] of a write whose command has this length.
#[inline]
pub fn write_bytes(command_bytes: usize) -> usize {
    REQUEST_BYTES + command_bytes
}

/// Ids of forwarded requests and of reads. They start at a random number. So an answer to a request of
/// an earlier process of this node does not match one of this process.
#[derive(Debug, Clone, Copy)]
pub(super) struct RequestIds {
    last: u64,
}

impl RequestIds {
    pub fn new(rng: &mut fastrand::Rng) -> Self {
        RequestIds { last: rng.u64(..) / 2 }
    }

    pub fn last(&self) -> u64 {
        self.last
    }

    pub fn next(&mut self) -> u64 {
        self.last += 1;
        self.last
    }
}
