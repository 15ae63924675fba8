//! Which entries must be on disk before they commit, whatever `appendfsync` says.

use super::opcode::{Family, NAMES_LEASE, OF_SESSION, Opcode, Traits};
use crate::{EntryKind, Envelope};
use raftkv_raft::Payload;

/// Only Redis's data and messages may commit from memory. The clients of etcd, of leases and of sessions
/// have never agreed to a loss, and a lost change of users or members would undo an operator's work.
#[inline]
pub fn needs_disk(payload: &Payload) -> bool {
    let command = Envelope::command_in(payload);
    let Some(traits) = Traits::of(command) else { return true };
    match traits.family {
        Family::Write | Family::TimedWrite => command[0] & (OF_SESSION | NAMES_LEASE) != 0,
        Family::Other(EntryKind::Eviction | EntryKind::RemoveDue) => false,
        Family::Other(EntryKind::Queues) => Opcode::of(command) == Some(Opcode::ProtectQueues),
        Family::OpenSession
        | Family::Users
        | Family::Lease
        | Family::EtcdTxn
        | Family::Compact
        | Family::Other(_) => true,
    }
}
