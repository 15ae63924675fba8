//! The users at the end of a node's log. A node that starts has to judge other nodes before it can apply
//! that log, because only they can tell it what is committed.

use super::Replica;
use crate::kv::{Command, DEFAULT_USER, Envelope, PasswordHash, Users};
use crate::node::REREAD_BYTES;
use crate::raft::Entry;
use crate::wal::Disk;
use std::collections::BTreeSet;

pub(crate) struct LoggedUsers {
    pub users: Users,
    /// Every password that `default` has had. `None`: a snapshot has replaced the start of the log.
    pub all_passwords: Option<BTreeSet<PasswordHash>>,
}

impl LoggedUsers {
    fn apply(&mut self, entry: &Entry) -> Option<()> {
        let command = Envelope::command_in(&entry.payload);
        if Command::changes_users(command) {
            let Ok(Command::Users(change)) = Command::decode(command) else { return None };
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
    pub(crate) fn logged_users(&self) -> Option<LoggedUsers> {
        let (machine, raft) = (self.node.machine(), self.node.raft());
        if raft.is_damaged() || raft.membership().is_empty() {
            return None;
        }
        let all_passwords = (machine.applied() == 0).then(BTreeSet::new);
        let mut logged = LoggedUsers { users: machine.users().clone(), all_passwords };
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
}
