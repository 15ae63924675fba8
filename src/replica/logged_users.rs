//! The users at the end of a node's log. A node that starts has to judge other nodes before it can apply
//! that log, because only they can tell it what is committed.
//!
//! Clients are judged more strictly. The end of the log may never commit, or may be committed without
//! this node's knowledge. So they get only what the users allow both there and at the last change that
//! is known to be committed.

use super::Replica;
use raftkv_kv::{Command, DEFAULT_USER, EntryKind, Envelope, PasswordHash, Users};
use raftkv_node::REREAD_BYTES;
use raftkv_raft::{Entry, Index, Position};
use raftkv_wal::{Disk, WalError};
use std::collections::BTreeSet;

pub struct LoggedUsers {
    pub users: Users,
    /// The users after the entry `committed_at`, if a later entry changes them.
    committed: Option<Users>,
    pub committed_at: Index,
    /// Every password that `default` has had. `None`: a snapshot has replaced the start of the log.
    pub all_passwords: Option<BTreeSet<PasswordHash>>,
    /// The snapshot has settings of the cluster, or an entry changes them.
    pub has_settings: bool,
}

impl LoggedUsers {
    /// What holds whether or not the end of the log is committed.
    pub fn certain_users(&self) -> Users {
        let mut users = self.users.clone();
        if let Some(committed) = &self.committed {
            users.restrict_to(committed);
        }
        users
    }

    fn apply(&mut self, entry: &Entry) -> Option<()> {
        let command = Envelope::command_in(&entry.payload);
        self.has_settings |= EntryKind::of(command) == EntryKind::Settings;
        if Command::changes_users(command) {
            let Ok(Command::Users(change)) = Command::decode(command) else { return None };
            if entry.index > self.committed_at && self.committed.is_none() {
                self.committed = Some(self.users.clone());
            }
            self.users.carry_out(change, entry.index);
            if let Some(all) = &mut self.all_passwords {
                all.extend(self.users.get(DEFAULT_USER)?.password_hashes());
            }
        }
        Some(())
    }
}

impl<D: Disk> Replica<D> {
    /// `None` if the node has no cluster, or lacks a part of its log. An entry that cannot be read is
    /// reported when it is applied.
    pub fn logged_users(&self) -> Option<LoggedUsers> {
        let (machine, raft) = (self.node.machine(), self.node.raft());
        if raft.is_damaged() || raft.membership().is_empty() {
            return None;
        }
        let all_passwords = (machine.applied() == 0).then(BTreeSet::new);
        let (users, committed_at) = (machine.users().clone(), self.known_committed());
        let has_settings = machine.settings().overrides().next().is_some();
        let mut logged =
            LoggedUsers { users, committed: None, committed_at, all_passwords, has_settings };
        let (mut next, last) = (machine.applied() + 1, raft.log().last().index);
        while next <= last {
            if let Some(entry) = raft.log().get(next) {
                logged.apply(entry)?;
                next += 1;
            } else {
                let entries = self.wal.read_entries(next..=last, REREAD_BYTES).ok()?;
                entries.iter().try_for_each(|entry| logged.apply(entry))?;
                next = entries.last()?.index + 1;
            }
        }
        Some(logged)
    }

    /// How far a node that has just started knows its log to be committed.
    fn known_committed(&self) -> Index {
        let raft = self.node.raft();
        let (members, log) = (raft.membership(), raft.log());
        // Nobody can replace the entries of the only voter.
        if members.voter_count() == 1 && members.is_voter(raft.id()) {
            return log.last().index;
        }
        let noted = self.wal.committed_users(members.cluster_id);
        noted.filter(|it| log.term_at(it.index) == Some(it.term)).map_or(0, |it| it.index)
    }

    /// Tells the next process that this applied entry is committed.
    pub fn note_committed_users(&mut self, index: Index) -> Result<(), WalError> {
        let raft = self.node.raft();
        // Otherwise a snapshot has the users.
        let Some(term) = raft.log().term_at(index) else { return Ok(()) };
        self.wal.note_committed_users(raft.membership().cluster_id, Position { index, term })
    }
}
