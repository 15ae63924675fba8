//! What a client can have a node do.

use crate::kv::Request;
use crate::raft::Bytes;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Submission {
    Store(Request),
    /// The encoded call of a script, or of a transaction with scripts. Only its effects enter the log.
    Script(Bytes),
}

impl From<Request> for Submission {
    #[inline]
    fn from(request: Request) -> Self {
        Submission::Store(request)
    }
}
