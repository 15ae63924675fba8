//! What the feature level of the cluster, or the protocol version of a peer, allows. Levels that decide
//! a replicated result are in `kv/`, and `level.rs` says how a level comes into force.

use super::Node;
use crate::kv::{
    COLLECTIONS_LEVEL, FeatureLevel, LARGE_LEVEL, LEVEL_8, LEVEL_9, LEVEL_10, LEVEL_11, LEVEL_12,
    VERSIONS_LEVEL,
};
use crate::raft::NodeId;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Feature {
    /// Keys have revisions, which etcd's watches need.
    Revisions,
    /// A leader runs the scripts of its followers.
    ForwardedScripts,
    /// A transaction of etcd's may have an answer of any length.
    LongEtcdAnswers,
    /// Redis's collections and databases.
    Collections,
    /// Voters give the promises for a read lease.
    ReadLeases,
    /// An entry names the forwarded request that it comes from.
    Envelopes,
    Eviction,
    Functions,
    /// A request may have any number of steps and keys, and any amount of work.
    LargeRequests,
    /// An entry removes due keys by their names.
    NamedRemovals,
    /// A read returns one page of `SCAN`.
    ScanPages,
    /// A page of `SCAN` needs only the log's time to advance, and no removal of all due keys.
    PagesByLogTime,
    /// A held job may return without counting as a failed delivery.
    BlamelessReturns,
    /// An entry without a stamp may carry the leader's time.
    DatedEntries,
    /// Members tell each other what their disks hold, for `WAIT`.
    DurableIndexes,
    /// A published message is a step of an entry.
    LoggedMessages,
    /// `cltraft` reads and restores the state of release 0.5.0, and knows that logins outlast a restore.
    NewerBackups,
    /// The leader keeps a script in order with the requests around it.
    PipelinedScripts,
    /// The leader serves the waiting pops of all nodes.
    RegisteredPops,
    /// The answer to a script may say which keys it has used.
    ScriptNotes,
    /// A node answers the question for its clock.
    Clocks,
    /// The state holds the elements of a waiting pop until its client has been sent them.
    Deliveries,
    /// A forwarded request names its user.
    Grants,
    /// Entries edit in place where an undo would not fit.
    InPlaceEdits,
    /// The client's node takes every long reply from the log.
    LoggedReplies,
    /// The settings of the cluster travel through the log.
    LoggedSettings,
    /// A forwarded request names its client.
    NamedClients,
    /// Followers commit by themselves, and hold read leases.
    Notices,
    /// A leader answers every forwarded request, unless the connection or its term ends.
    ReliableAnswers,
    /// An entry sets the log's time back.
    TimeShifts,
    /// The state knows that the log's time is a guess, and all keys move when that is corrected.
    GuessedTime,
    /// A follower tells its leader which voters it does not reach.
    UnreachedVoters,
    /// Nodes obey `appendfsync everysec`.
    MemoryCommits,
    /// Voters without a leader tell each other how far their logs go.
    LogEnds,
    /// A node writes its tail while a sync is in flight, and followers ask for barriers.
    OverlappingSyncs,
    /// Keys hold JSON documents.
    Documents,
    /// The state has the definitions of search indexes.
    Indexes,
}

impl Feature {
    #[inline]
    pub const fn level(self) -> FeatureLevel {
        use Feature::*;
        match self {
            Revisions => VERSIONS_LEVEL,
            ForwardedScripts => 5,
            LongEtcdAnswers => LARGE_LEVEL,
            Collections | ReadLeases => COLLECTIONS_LEVEL,
            Envelopes | Eviction | Functions | LargeRequests | NamedRemovals | ScanPages => LEVEL_8,
            BlamelessReturns | DatedEntries | DurableIndexes | LoggedMessages | NewerBackups
            | PagesByLogTime | PipelinedScripts | RegisteredPops | ScriptNotes => LEVEL_9,
            Clocks | Deliveries | Grants | InPlaceEdits | LoggedReplies | LoggedSettings
            | NamedClients | Notices | ReliableAnswers | TimeShifts => LEVEL_10,
            GuessedTime | MemoryCommits | UnreachedVoters => LEVEL_11,
            Documents | Indexes | LogEnds | OverlappingSyncs => LEVEL_12,
        }
    }

    /// Whether this feature level, or this version of the protocol, has the feature.
    #[inline]
    pub const fn is_in(self, level: FeatureLevel) -> bool {
        level >= self.level()
    }
}

impl Node {
    pub(crate) fn may_have_collections(&self) -> bool {
        true
    }

    pub(crate) fn has_collections_level(&self) -> bool {
        true
    }

    pub(crate) fn has_older_member(&self) -> bool {
        false
    }

    /// Whether the members have agreed on a level with this feature.
    #[inline]
    pub(crate) fn has(&self, feature: Feature) -> bool {
        feature.is_in(self.raft.membership().level)
    }

    /// Whether this peer is connected, and knows the feature.
    #[inline]
    pub(crate) fn peer_has(&self, peer: NodeId, feature: Feature) -> bool {
        self.peers.get(peer).is_some_and(|peer| feature.is_in(peer.version))
    }
}
