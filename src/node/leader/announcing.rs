//! Which entries followers may commit by themselves (`raft/follower_commit.rs`).
//!
//! An announcement costs a message, and makes the leader's reads wait. So the leader announces only the
//! syncs with a forwarded write, and only while its caller finds the followers distant.
//!
//! The leader also admits requests by its applied state, without a read index: by its users, settings
//! and free space, for example. A client must not hear of a change of those before the leader has
//! applied it. So announcements stop before any entry that changes more than data, or that changes a
//! queue which it does not name.

use crate::Node;
use raftkv_kv::{Command, EntryKind, Envelope, QueuesChange};
use raftkv_raft::{Index, Payload};

/// Each term of a leader begins with the default.
#[derive(Debug, Default)]
pub(crate) struct Announcing {
    is_distant: bool,
    /// The unapplied entries up to this one change only data.
    checked: Index,
    /// The newest of them that a follower waits for.
    awaited: Index,
    /// No further entry is checked until this one is applied.
    paused_until: Index,
}

fn changes_only_data(payload: &Payload) -> bool {
    let command = Envelope::command_in(payload);
    match EntryKind::of(command) {
        EntryKind::Command => {
            matches!(payload, Payload::Command(_)) && !Command::changes_users(command)
        }
        EntryKind::Queues => QueuesChange::only_confirms(command),
        EntryKind::Eviction | EntryKind::RemoveDue => true,
        EntryKind::Envelope
        | EntryKind::Functions
        | EntryKind::Index
        | EntryKind::Load
        | EntryKind::Settings
        | EntryKind::TimeShift => false,
    }
}

impl Node {
    /// Call this before a flush.
    #[inline]
    pub fn plan_announcement(&mut self, is_distant: bool) {
        self.announcing.is_distant = is_distant;
        if is_distant {
            self.find_awaited_entry();
        }
    }

    /// The next entry's answer has to follow something that the leader sends when it applies that entry.
    pub fn withhold_next_entry(&mut self) {
        self.announcing.paused_until = self.raft.log().last().index + 1;
    }

    /// The flush has synced the log.
    #[inline]
    pub(crate) fn announce_synced(&mut self) {
        // The pops that a push serves lie behind it, and its client's next read must see them too.
        if self.announcing.is_distant && Some(self.find_awaited_entry()) > self.raft.read_index() {
            self.raft.announce(self.announcing.checked);
        }
    }

    /// The next flush announces all that it may, as if followers had forwarded every write.
    #[cfg(feature = "simulation")]
    pub fn announce_all(&mut self) {
        self.plan_announcement(true);
        self.announcing.awaited = self.announcing.checked;
    }

    fn find_awaited_entry(&mut self) -> Index {
        let applied = self.machine.applied();
        // A delete may end the refusals of a full store, and a load those of an incomplete one.
        if self.raft.first_own_index().is_none_or(|first| applied < first)
            || applied < self.announcing.paused_until
            || self.no_growth().is_some()
            || self.machine.is_incomplete()
        {
            return 0;
        }
        let mut checked = self.announcing.checked.max(applied);
        while let Some(entry) = self.raft.log().get(checked + 1)
            && changes_only_data(&entry.payload)
            && !self.machine.queues().may_take_back(entry)
        {
            checked += 1;
            if let Payload::Command(command) = &entry.payload
                && let Some(Envelope { node, command, .. }) = Envelope::of(command)
                && self.peers.contains(node)
                && self.raft.is_majority_with(node)
                // All of etcd's reads would wait for the entry, and leases are there for reads.
                && !(self.raft.has_lease_reads() && Command::needs_versions(command))
            {
                self.announcing.awaited = checked;
            }
        }
        self.announcing.checked = checked;
        self.announcing.awaited
    }
}
