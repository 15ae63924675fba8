//! `srvraft recover`: makes a cluster out of one surviving data folder if a majority of the disks is
//! lost.
//!
//! No rule of Raft allows this. Writes that only the lost majority has acknowledged are gone, and only a
//! person can know that nobody will bring them back. So a person does this by hand, and names the lost
//! members. They are asked all the same ([`asking`]). A node that runs stops first ([`while_running`]).
//!
//! A sole member whose log is damaged names itself as lost. It goes on with what precedes the damage.
//!
//! The new cluster is one snapshot: the state, with this node as its only member, and a new id. The
//! others count as removed. The id keeps out every folder of the old cluster, whatever its log has. The
//! snapshot gets its name in one step, so a crash leaves the old cluster or the new one. The log begins
//! anew after it.
//!
//! Clients know sessions, changes and versions of keys by log indexes. The old cluster may have used
//! indexes that this folder never saw. So the new log begins far after them ([`INDEX_JUMP`]), and no
//! index ever means two things.

pub mod asking;
pub mod superseded;
pub mod while_running;

use raftkv_config::RecoverRequest;
use raftkv_kv::Machine;
use raftkv_node::{REREAD_BYTES, SNAPSHOT_PIECE_BYTES};
use raftkv_raft::{
    Entry, FOUNDING_TERM, HardState, Index, Member, Membership, NodeId, Payload, Position,
    REMOVED_MAX, TERM_MAX, node_id, quorum,
};
use raftkv_replica::{self as replica, write_first_snapshot};
use raftkv_util::codec::Malformed;
use raftkv_wal::{
    Disk, Identity, LOG_BEGINS_ANEW, Recovered, SnapshotKind, Wal, WalConfig, WalError,
};
use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::rc::Rc;

pub use raftkv_replica::INDEX_JUMP;

/// What was done.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveryReport {
    pub name: String,
    pub before: Rc<Membership>,
    pub after: Rc<Membership>,
    /// The newest entry in the folder.
    pub last: Position,
    /// Where the log of the new cluster begins.
    pub position: Position,
    pub keys: usize,
    /// The node was a learner, which may lack more than a voter.
    pub was_learner: bool,
    /// Other things that a start would have logged.
    pub notes: Vec<String>,
}

/// Why nothing was done.
#[derive(Debug)]
pub enum RecoverError {
    Wal(WalError),
    /// The folder holds no data.
    Empty {
        name: String,
    },
    /// The folder has lost some of its data.
    Damaged {
        what: String,
    },
    /// This program does not understand an entry of the log.
    Unreadable {
        index: Index,
        cause: Malformed,
    },
    /// The node was never in a cluster.
    NoCluster {
        name: String,
    },
    /// By its own log, the node is no member.
    NoMember {
        name: String,
        was_removed: bool,
    },
    OnlyMember {
        name: String,
    },
    /// Members whose loss the user has not accepted.
    NotAccepted {
        name: String,
        others: Vec<String>,
        missing: Vec<String>,
    },
    /// Names in `--accept-loss-of` that are no members.
    NotMembers {
        names: Vec<String>,
        others: Vec<String>,
    },
    /// This member answers that the cluster has a leader.
    HasLeader {
        name: String,
    },
    /// This member answers for a cluster that has given up the node.
    Superseded {
        name: String,
    },
    /// These voters answer, and have data.
    MajorityAnswers {
        names: Vec<String>,
    },
}

impl From<WalError> for RecoverError {
    fn from(error: WalError) -> Self {
        RecoverError::Wal(error)
    }
}

/// Carries out the request. `cluster_id` is that of the new cluster.
///
/// # Errors
///
/// After any error except one of the disk, the folder is as a start of the node would leave it.
#[cold]
pub fn recover<D: Disk>(
    mut disk: D,
    request: &RecoverRequest,
    cluster_id: u64,
    ask: asking::Ask<'_>,
) -> Result<RecoveryReport, RecoverError> {
    let RecoverRequest { name, number, .. } = request;
    let identity = Identity::load_existing(&mut disk, request.cluster_id, *number, name)?
        .ok_or_else(|| RecoverError::Empty { name: name.clone() })?;
    let config =
        WalConfig { segment_bytes: request.segment_bytes, salt_seed: identity.incarnation };
    let (mut wal, recovered) = Wal::open_within(disk, config, REREAD_BYTES)?;
    let is_whole = !wal.has_tail() && recovered.damaged.is_none();
    let loss = recovered.damaged.clone().filter(|what| !what.starts_with(LOG_BEGINS_ANEW));
    let (mut machine, changed_at) = replay(&mut wal, &recovered)?;
    let last = last(&recovered);
    let before = Rc::clone(machine.membership());
    let own = node_id(*number, identity.incarnation);
    let is_sole = before.members.keys().eq([&own]);
    let accepts_own_loss = is_sole && request.accept_loss_of.iter().eq([name]);
    if let Some(what) = loss.clone().filter(|_| !accepts_own_loss) {
        return Err(RecoverError::Damaged { what });
    }
    let newest_term = recovered.hard_state.term.max(last.term);
    let is_spent = newest_term > TERM_MAX / 2 || recovered.damaged.is_some();
    if is_sole && loss.is_none() {
        // An earlier run may have been interrupted.
        let newest = recovered.snapshot.map(|file| file.position);
        if newest != Some(last) && (changed_at.is_some() || is_spent) {
            write_first_snapshot(&mut wal, &mut machine, last)?;
            wal.finish_snapshot(SnapshotKind::Own)?;
        }
        if is_spent {
            wal = wal.begin_log_anew(last.term)?;
        }
    }
    let after = Rc::new(match loss {
        Some(_) => Membership { cluster_id, ..Membership::clone(&before) },
        None => alone(&before, own, request, cluster_id)?,
    });
    let mut notes = asking::check_that_cluster_is_lost(&identity, is_whole, &before, &after, ask)?;

    let term = if is_spent { FOUNDING_TERM } else { newest_term + 1 };
    let position = Position { index: machine.revision_of(last.index) + INDEX_JUMP, term };
    machine.begin_cluster(position.index, Rc::clone(&after));
    write_first_snapshot(&mut wal, &mut machine, position)?;
    wal.finish_snapshot(SnapshotKind::Own)?;
    begin_log(wal, position, is_spent)?;
    notes.extend(recovered.notes);
    if recovered.torn_bytes > 0 {
        notes.push(format!("cut {} bytes of a write that was not finished", recovered.torn_bytes));
    }
    Ok(RecoveryReport {
        name: name.clone(),
        was_learner: !before.is_voter(own),
        before,
        after,
        last,
        position,
        keys: machine.store().total_keys(),
        notes,
    })
}

/// The new cluster exists. Except for a term that has to go back, a start would do this, too.
fn begin_log<D: Disk>(mut wal: Wal<D>, position: Position, is_spent: bool) -> Result<(), WalError> {
    wal.drop_older_snapshot()?;
    if is_spent {
        return wal.begin_log_anew(position.term).map(drop);
    }
    wal.append_hard_state(HardState { term: position.term, voted_for: None });
    wal.reset(position);
    wal.sync()
}

fn last(recovered: &Recovered) -> Position {
    recovered.entries.last().map_or(recovered.base.max(recovered.evicted.last), |entry| Position {
        index: entry.index,
        term: entry.term,
    })
}

/// The state after the whole log. Entries count even if they were never committed, because all members
/// that could disagree are lost. Also returns the index of the newest entry with members, if the
/// snapshot does not have it.
fn replay<D: Disk>(
    wal: &mut Wal<D>,
    recovered: &Recovered,
) -> Result<(Machine, Option<Index>), RecoverError> {
    let mut machine = match &recovered.snapshot {
        Some(file) => replica::load(wal, file, SNAPSHOT_PIECE_BYTES, raftkv_kv::Loader::default())?,
        None => Machine::default(),
    };
    let mut changed_at = None;
    let mut apply = |entry: &Entry| {
        let index = entry.index;
        if let Payload::Members(_) = &entry.payload {
            changed_at = Some(index);
        }
        machine.apply(entry).map_err(|cause| RecoverError::Unreadable { index, cause })
    };
    let (mut next, evicted) = (recovered.base.index + 1, recovered.evicted.last.index);
    while next <= evicted {
        let entries = wal.read_entries(next..=evicted, REREAD_BYTES)?;
        entries.iter().try_for_each(|entry| apply(entry).map(|_| ()))?;
        next = entries.last().expect("what is not in a snapshot is in the log").index + 1;
    }
    recovered.entries.iter().try_for_each(|entry| apply(entry).map(|_| ()))?;
    Ok((machine, changed_at))
}

/// The membership with this node as its only member, if the user has accepted the loss of all others.
fn alone(
    before: &Membership,
    own: NodeId,
    request: &RecoverRequest,
    cluster_id: u64,
) -> Result<Membership, RecoverError> {
    let name = request.name.clone();
    if before.is_empty() {
        return Err(RecoverError::NoCluster { name });
    }
    let Some(member) = before.members.get(&own) else {
        let was_removed = before.was_removed(own);
        return Err(RecoverError::NoMember { name, was_removed });
    };
    let lost = || before.members.iter().filter(|(id, _)| **id != own);
    let others: Vec<String> = lost().map(|(_, member)| member.name.clone()).collect();
    if others.is_empty() {
        return Err(RecoverError::OnlyMember { name });
    }
    let accepted = &request.accept_loss_of;
    let unknown: Vec<String> =
        accepted.iter().filter(|name| !others.contains(name)).cloned().collect();
    if !unknown.is_empty() {
        return Err(RecoverError::NotMembers { names: unknown, others });
    }
    let mut missing: Vec<String> =
        others.iter().filter(|name| !accepted.contains(*name)).cloned().collect();
    missing.dedup(); // several incarnations may have one name
    if !missing.is_empty() {
        return Err(RecoverError::NotAccepted { name, others, missing });
    }
    let mut removed: VecDeque<NodeId> = before.removed.clone();
    removed.extend(lost().map(|(id, _)| *id));
    removed.drain(..removed.len().saturating_sub(REMOVED_MAX));
    let voter = Member { is_voter: true, ..member.clone() };
    let members = BTreeMap::from([(own, voter)]);
    Ok(Membership { cluster_id, members, removed, level: before.level })
}

fn names(membership: &Membership) -> String {
    let names: Vec<&str> = membership.members.values().map(|member| member.name.as_str()).collect();
    names.join(", ")
}

impl fmt::Display for RecoveryReport {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RecoveryReport { name, before, after, last, position, .. } = self;
        let lost: Vec<&str> = before
            .members
            .iter()
            .filter(|(id, _)| !after.contains(**id))
            .map(|(_, member)| member.name.as_str())
            .collect();
        let lost = lost.join(" and ");
        for note in &self.notes {
            writeln!(f, "note:    {note}")?;
        }
        writeln!(
            f,
            "found:   log up to index {}, term {}; {} keys",
            last.index, last.term, self.keys
        )?;
        writeln!(f, "before:  cluster {:016x} of {}", before.cluster_id, names(before))?;
        let Position { index, term } = position;
        writeln!(
            f,
            "now:     cluster {:016x} of {name} alone, since index {index}, term {term}",
            after.cluster_id
        )?;
        if self.was_learner {
            writeln!(f, "careful: {name} was a learner, and may lack more than a voter would")?;
        }
        if lost.is_empty() {
            writeln!(f, "lost:    the writes after index {}", last.index)?;
        } else {
            writeln!(f, "lost:    what {lost} acknowledged without {name}")?;
        }
        writeln!(
            f,
            "next:    start {name} as before; nodes with empty folders join by themselves"
        )?;
        let voters_lost = before.voters().filter(|id| !after.contains(*id)).count();
        if voters_lost >= quorum::majority(before.voter_count()) {
            writeln!(
                f,
                "never:   start {lost} with their old folders: they would continue the old cluster"
            )?;
        }
        Ok(())
    }
}

impl fmt::Display for RecoverError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            RecoverError::Wal(error) => write!(f, "{error}"),
            RecoverError::Empty { name } => {
                write!(f, "the directory of {name} is empty: recover a node that has its data")
            }
            RecoverError::Damaged { what } => write!(
                f,
                "{what}; a damaged directory cannot replace the whole cluster: recover the directory of \
                 another node, if one is undamaged; nothing was recovered"
            ),
            RecoverError::Unreadable { index, cause } => write!(
                f,
                "log entry {index} cannot be applied: {cause}; if a newer version wrote it, recover \
                 with that version; nothing was recovered"
            ),
            RecoverError::NoCluster { name } => write!(
                f,
                "{name} belongs to no cluster yet, and has no data: recover a node that has its data"
            ),
            RecoverError::NoMember { name, was_removed: true } => write!(
                f,
                "{name} was removed from its cluster, and lacks what happened since: recover a member"
            ),
            RecoverError::NoMember { name, was_removed: false } => write!(
                f,
                "by its own log {name} is no member (yet), and lacks what came after: recover a member"
            ),
            RecoverError::OnlyMember { name } => write!(
                f,
                "{name} is the only member of its cluster: there is nothing to recover; start it"
            ),
            RecoverError::NotAccepted { name, others, missing } => write!(
                f,
                "{} would be given up: everything that they acknowledged without {name} is lost then, \
                 and they can never return with their folders. If they are lost for good, keep a \
                 copy of this directory, and add --accept-loss-of {}; nothing was changed",
                missing.join(" and "),
                others.join(",")
            ),
            RecoverError::NotMembers { names, others } => write!(
                f,
                "--accept-loss-of names {}; the other members are {}; nothing was changed",
                names.join(" and "),
                others.join(", ")
            ),
            RecoverError::HasLeader { name } => write!(
                f,
                "{name} answers that the cluster has a leader, so a recovery would make a second \
                 cluster. Start this node as before; nothing was changed"
            ),
            RecoverError::Superseded { name } => write!(
                f,
                "{name} answers for a cluster that was recovered without this node, or has removed it, \
                 so a recovery would make a second cluster. To join {name}, move this directory aside, \
                 keep it, and start this node; nothing was changed"
            ),
            RecoverError::MajorityAnswers { names } => write!(
                f,
                "a majority of the voters has its data, so a recovery would make a second cluster: \
                 besides this node, {} answered. Start this node as before. If the others' data are to \
                 be given up, stop them first; nothing was changed",
                names.join(" and ")
            ),
        }
    }
}

impl std::error::Error for RecoverError {}
