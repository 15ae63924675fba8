//! Writes a state into an empty data directory, whose node then is a cluster of one member.

use super::super::commands::CliError;
use raftkv_config::{cluster_id, segment_bytes_in, split_name};
use raftkv_host::private_files;
use raftkv_kv::Machine;
use raftkv_node::REREAD_BYTES;
use raftkv_raft::{FOUNDING_TERM, HardState, Index, Member, Membership, NodeId, Position, node_id};
use raftkv_replica::{INDEX_JUMP, write_first_snapshot};
use raftkv_wal::{
    COMMITTED_USERS_FILE, DECLARED_USERS_FILE, Disk, FileDisk, Identity, NO_EARLIER_PASSWORDS,
    PASSWORDS_FILE, SnapshotKind, TRIED_PASSWORD_FILE, Wal, WalConfig, WalError,
};
use std::collections::BTreeMap;
use std::fs;
use std::io::{ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::rc::Rc;

/// Holds the lock of the directory.
pub(crate) struct NewDirectory {
    path: PathBuf,
    wal: Wal<FileDisk>,
    id: NodeId,
    name: String,
    /// The cluster begins after this index.
    earlier_index: Index,
    /// Of the node that it succeeds.
    earlier_membership: Membership,
}

impl NewDirectory {
    /// The directory must have no snapshot. Returns `None` if its log is not empty.
    pub fn open(mut disk: FileDisk, cluster: &str, name: &str) -> Result<Option<Self>, CliError> {
        let (_, number) = split_name(name).map_err(CliError::Input)?;
        let path = disk.path("");
        let new = fastrand::u64(1..1 << 48);
        let identity = Identity::load_or_create(&mut disk, cluster_id(cluster), number, name, new);
        let incarnation = identity.map_err(not_done)?.incarnation;
        let config = WalConfig { segment_bytes: segment_bytes_in(&path), salt_seed: incarnation };
        let (wal, found) = Wal::open_within(disk, config, REREAD_BYTES).map_err(not_done)?;
        let is_empty = found.entries.is_empty() && found.damaged.is_none();
        if !is_empty || found.evicted.last.index > 0 || found.hard_state.term > FOUNDING_TERM {
            return Ok(None);
        }
        Ok(Some(NewDirectory {
            path,
            wal,
            id: node_id(number, incarnation),
            name: name.to_owned(),
            earlier_index: 0,
            earlier_membership: Membership::default(),
        }))
    }

    /// The cluster gets the users of the node in `earlier`, whose log has reached `index`. The files
    /// beside them say which passwords and users the settings have made. A level that is held stays.
    pub fn succeed(
        &mut self,
        earlier: &Path,
        index: Index,
        membership: Membership,
    ) -> Result<(), CliError> {
        (self.earlier_index, self.earlier_membership) = (index, membership);
        for name in [PASSWORDS_FILE, TRIED_PASSWORD_FILE, DECLARED_USERS_FILE, COMMITTED_USERS_FILE]
        {
            let path = earlier.join(name);
            match fs::read(&path) {
                Ok(bytes) => write_file(&self.path.join(name), &bytes)?,
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                Err(error) => {
                    return Err(CliError::Input(format!(
                        "cannot read {}: {error}",
                        path.display()
                    )));
                }
            }
        }
        Ok(())
    }

    /// The cluster exists once its snapshot has its name. After a crash before that, the directory
    /// counts as empty.
    pub fn begin_cluster(self, machine: &mut Machine, address: &str) -> Result<(), CliError> {
        let NewDirectory { path, mut wal, id, name, earlier_index, earlier_membership } = self;
        let member = Member { name, address: address.to_owned(), is_voter: true };
        let mut membership = Membership {
            cluster_id: fastrand::u64(1..),
            members: BTreeMap::from([(id, member)]),
            // What the state counts depends on it.
            level: machine.membership().level,
            ..Membership::default()
        };
        if earlier_membership.is_level_held() {
            // The hold is a mark among the removed nodes.
            membership.removed = earlier_membership.removed;
            membership.level = earlier_membership.level;
        }
        let index = (machine.applied_revision() + INDEX_JUMP).max(earlier_index + 1);
        let position = Position { index, term: FOUNDING_TERM };
        machine.forget_import();
        machine.begin_cluster(position.index, Rc::new(membership));
        // The node's `--requirepass` is newer than the backup. Without this file, the node would take
        // that setting for one that the cluster has replaced, and keep the backup's password.
        if earlier_index == 0 {
            write_file(&path.join(PASSWORDS_FILE), NO_EARLIER_PASSWORDS.as_bytes())?;
        }
        write_first_snapshot(&mut wal, machine, position).map_err(not_done)?;
        // A start of the node would do the rest after this.
        wal.finish_snapshot(SnapshotKind::Own).map_err(perhaps_done)?;
        wal.append_hard_state(HardState { term: position.term, voted_for: None });
        wal.reset(position);
        wal.sync().map_err(perhaps_done)
    }
}

fn write_file(path: &Path, bytes: &[u8]) -> Result<(), CliError> {
    let written = private_files::create(path).and_then(|mut file| {
        file.write_all(bytes)?;
        file.sync_all()
    });
    written.map_err(|error| {
        CliError::Input(format!("cannot write {}: {error}; no cluster was begun", path.display()))
    })
}

fn perhaps_done(error: WalError) -> CliError {
    CliError::Unknown(format!("{error}; outcome unknown: run it again"))
}

pub(super) fn not_done(error: WalError) -> CliError {
    CliError::Input(format!("{error}; no cluster was begun"))
}
