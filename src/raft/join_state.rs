//! What a node tells others of its place in a cluster.

/// A node's join state: whether it belongs to a cluster. It tells the others when it connects, and
/// whenever that changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Standing {
    /// Its disk holds nothing: it belongs to no cluster and never did.
    Empty,
    /// Its disk is empty or holds only a term, and it knows that there is a cluster: a member is
    /// connected, or has sent it a message.
    Contacted,
    /// Its disk has lost so much that it no longer knows its cluster.
    Lost,
    Member {
        cluster_id: u64,
    },
}
