//! The feature level of a cluster: which kinds of entries its log may have, and so which releases can be
//! members. The members agree on it by an entry ([`Membership::level`]).
//!
//! Entries of all levels replay, but a node serves only at two: [`FLOOR_LEVEL`], which is that of the
//! previous release, and [`NEWEST_LEVEL`].
//!
//! - Below the floor, a leader proposes nothing but changes of the members, and no node takes requests.
//!   The leader raises the level with a majority, because it accepts no peer that could not follow.
//! - The leader raises it to the newest level once every member is connected and knows that. From then
//!   on, a node of the previous release is refused.
//! - An operator who chooses the floor *holds* the level there. Each node then takes a snapshot and
//!   drops the log before it, so that the previous release can read its files.
//!
//! Messages need no level: both sides of a connection speak the newest version that both know.

use super::Node;
use super::answers::failure;
use raftkv_kv::redis::level_not_agreed;
use raftkv_kv::{FLOOR_LEVEL, Failure, FailureCode, FeatureLevel, NEWEST_LEVEL};
use raftkv_raft::{Index, Member, Membership, MembershipChange, NodeId};

/// Why a follower of the previous release's leader does not serve.
pub const BELOW_FLOOR: &str =
    "the cluster's feature level is too low for this release: run `cltraft member level 13`";

/// The end of the part of the log that the previous release cannot read.
#[derive(Debug, Default)]
pub(super) struct NewerEntries {
    last: Index,
}

impl NewerEntries {
    /// An entry about the members was applied. `before` is the level up to it.
    pub(super) fn note_members(&mut self, index: Index, before: FeatureLevel) {
        if before > FLOOR_LEVEL {
            self.last = index;
        }
    }
}

/// A node that belongs to no cluster has no level.
#[inline]
fn is_below(level: FeatureLevel, membership: &Membership) -> bool {
    membership.level < level && membership.cluster_id != 0
}

impl Node {
    /// What another node has to understand to be sent this node's log or state.
    pub fn level(&self) -> FeatureLevel {
        let has_newer = self.newer.last > self.raft.log().before().index;
        if has_newer { NEWEST_LEVEL } else { self.machine.level() }
    }

    /// Whether the log or the state has a level at which this release does not serve.
    #[inline]
    pub fn is_below_floor(&self) -> bool {
        is_below(FLOOR_LEVEL, self.raft.membership())
            || is_below(FLOOR_LEVEL, self.machine.membership())
    }

    /// Whether only the log keeps the level up. A snapshot lets it fall.
    pub(super) fn may_lower_level(&self) -> bool {
        self.level() > self.machine.level()
    }

    /// The highest level that the connected members allow, and the names of those that hold it back.
    pub fn level_held_back(&self) -> (FeatureLevel, Vec<&str>) {
        let members = self.peers.iter().filter(|peer| self.raft.membership().contains(peer.id));
        let older = members.filter(|peer| peer.version < NEWEST_LEVEL);
        let names: Vec<_> = older.map(|peer| peer.name.as_str()).collect();
        (if names.is_empty() { NEWEST_LEVEL } else { FLOOR_LEVEL }, names)
    }

    /// A member that is not connected, or that does not know the newest level.
    fn doubtful_member(&self) -> Option<(&NodeId, &Member)> {
        let is_new = |id: NodeId| {
            id == self.raft.id() || self.peers.get(id).is_some_and(|it| it.version >= NEWEST_LEVEL)
        };
        self.raft.membership().members.iter().find(|(id, _)| !is_new(**id))
    }

    /// At the leader: the raise that is due.
    pub(super) fn automatic_raise(&self) -> Option<MembershipChange> {
        let membership = self.raft.membership();
        if !is_below(NEWEST_LEVEL, membership) {
            return None;
        }
        let is_held = membership.is_level_held();
        let may_rise = !is_held && self.doubtful_member().is_none();
        let level = if may_rise { NEWEST_LEVEL } else { FLOOR_LEVEL };
        (level > membership.level).then_some(MembershipChange::Agree { level, is_held })
    }

    /// At the leader: the change for an operator who has chosen this level.
    pub(super) fn chosen_level(&self, level: FeatureLevel) -> Result<MembershipChange, Failure> {
        let is_raise = level > self.raft.membership().level.max(FLOOR_LEVEL);
        let what = match self.doubtful_member() {
            _ if !(FLOOR_LEVEL..=NEWEST_LEVEL).contains(&level) => {
                format!("this release runs at the levels {FLOOR_LEVEL} and {NEWEST_LEVEL}")
            }
            Some((id, Member { name, .. })) if is_raise && self.peers.contains(*id) => {
                format!("{name} has an older version, which cannot do this: upgrade it first")
            }
            Some((_, Member { name, .. })) if is_raise => format!(
                "{name} is not connected, and no older version can do this: start it, or remove it"
            ),
            _ => return Ok(MembershipChange::Agree { level, is_held: level < NEWEST_LEVEL }),
        };
        Err(failure(FailureCode::NotPossible, format!("{what}; nothing was done")))
    }

    /// Refuses a command unless the members have agreed on its level. A follower's log may lack the
    /// agreement, so it leaves the decision to the leader unless it sees an older node.
    #[inline]
    pub fn check_agreed_level(&self, level: FeatureLevel) -> Result<(), Failure> {
        if level <= FLOOR_LEVEL || level <= self.raft.membership().level {
            return Ok(());
        }
        let takes_part = |id| self.raft.leader() == Some(id) || self.raft.membership().contains(id);
        let sees_older = self.peers.iter().any(|peer| peer.version < level && takes_part(peer.id));
        match self.raft.is_leader() || sees_older {
            true => Err(failure(FailureCode::NotPossible, level_not_agreed(level))),
            false => Ok(()),
        }
    }

    /// At the leader: whether a node that applies to join could apply all entries. While the level may
    /// be changing, the answer is no, and it is asked again.
    pub(super) fn can_apply_log(&self, applicant: NodeId) -> bool {
        let is_known = self.machine.applied() >= self.raft.membership_index();
        let needed = if is_known { self.level() } else { NEWEST_LEVEL };
        self.peers.get(applicant).is_some_and(|peer| peer.version >= needed)
    }
}
