//! What a node does when `srvraft recover` has made another cluster out of one of its members.
//!
//! **A node that learns of a recovery keeps the leader that it has, but elects and accepts no other,
//! until its cluster has committed another entry.** So voters that return cannot revive a cluster that
//! was given up, and a cluster that still works is not stopped. In both cases the node reports two
//! clusters, and a person chooses. The record is on disk (`recover/superseded.rs`), and no clock takes
//! part. It ends when the recovered members are back with other data, or are no members any more.
//!
//! Only a refusal at a member's address counts, because anybody can call under a member's name.

use super::Peers;
use log::{info, warn};
use raftkv_net::Net;
use raftkv_node::{self as node, Standing};
use raftkv_protocol::binary::hello::{Hello, Refused, RefusedCode, Speaker};
use raftkv_raft::{Index, Message, Raft, node_id};
use raftkv_recover::superseded::{Record, UNKNOWN_MEMBER};
use std::path::{Path, PathBuf};
use std::time::Instant;

#[derive(Debug)]
pub(crate) struct Superseded {
    data_dir: PathBuf,
    record: Record,
    /// The last attempt to write the record has failed.
    is_unwritten: bool,
    /// The first commit index of a leader that this process has seen while it was fenced.
    first_commit: Option<Index>,
}

impl Superseded {
    pub(super) fn open(data_dir: &Path) -> Self {
        let (data_dir, record) = (data_dir.to_owned(), Record::read(data_dir));
        Superseded { data_dir, record, is_unwritten: false, first_commit: None }
    }

    pub fn record(&self) -> &Record {
        &self.record
    }

    /// Whether this node knows of a recovery, and not yet that its own cluster has gone on.
    #[inline]
    pub fn is_fenced(&self) -> bool {
        !self.record.recovered.is_empty() && !self.record.has_gone_on
    }

    /// Whether a fenced node gives this message to Raft.
    #[cold]
    pub fn admits(&mut self, message: &Message, has_leader: bool) -> bool {
        match message {
            Message::RequestPreVote { .. }
            | Message::PreVoteReply { .. }
            | Message::RequestVote { .. }
            | Message::VoteReply { .. }
            | Message::TimeoutNow { .. } => return false,
            Message::AppendEntries { leader_commit, .. } => self.note_commit(*leader_commit),
            Message::AppendReply { .. }
            | Message::InstallSnapshot { .. }
            | Message::SnapshotReply { .. } => {}
        }
        has_leader || !self.is_fenced()
    }

    /// Once a turn.
    #[inline]
    pub(super) fn follow(&mut self, raft: &Raft) {
        if self.is_fenced() && raft.is_leader() {
            self.note_commit(raft.commit_index());
        }
    }

    #[cold]
    fn note_commit(&mut self, commit: Index) {
        if commit > *self.first_commit.get_or_insert(commit) {
            self.record.has_gone_on = true;
            self.write();
        }
    }

    /// A recovered cluster has refused this node at this member's address.
    pub(super) fn note_refusal(&mut self, name: &str) {
        // With a further member on the other side, this cluster has to show again that it goes on.
        if self.record.recovered.insert(name.to_owned()) {
            self.record.has_gone_on = false;
            self.first_commit = None;
            self.write();
        }
    }

    /// A peer has connected, so it does not belong to another cluster, unless its disk has lost which.
    pub(super) fn note_connected(&mut self, peer: &node::Peer) {
        if peer.standing != Standing::Lost {
            self.retain(&|name| name != peer.name);
        }
    }

    /// Once a second. An operator may have removed a recovered member, or deleted the record.
    pub fn look(&mut self, raft: &Raft) {
        if self.is_unwritten {
            self.write();
        } else if !self.record.recovered.is_empty() {
            let exists = self.record.path(&self.data_dir).try_exists().unwrap_or(true);
            // A node without members has no data that the record could be about.
            let members = raft.membership();
            let is_member = |name: &str| name == UNKNOWN_MEMBER || members.named(name).is_some();
            self.retain(&|name| exists && !members.is_empty() && is_member(name));
        }
    }

    fn retain(&mut self, stays: &dyn Fn(&str) -> bool) {
        let count = self.record.recovered.len();
        self.record.recovered.retain(|name| stays(name));
        if self.record.recovered.len() == count {
            return;
        }
        if self.record.recovered.is_empty() {
            info!("the recovered cluster is gone, and this node's cluster is the only one again");
        }
        self.write();
    }

    /// If the disk fails, the node still acts on the record, and [`Superseded::look`] tries again.
    fn write(&mut self) {
        let failure = self.record.write(&self.data_dir).err();
        if let Some(error) = failure.as_ref().filter(|_| !self.is_unwritten) {
            warn!("the recovery of this cluster cannot be recorded in the data directory: {error}");
        }
        self.is_unwritten = failure.is_some();
    }
}

impl Peers {
    /// A dialled node has refused this one.
    pub(super) fn learn_of_recovery(&mut self, peer: u64, code: RefusedCode) {
        let member = self.membership.numbered(peer);
        if let Some(link) = self.peers.get_mut(&peer) {
            // After two recoveries, each side has removed the other.
            let is_rival = code == RefusedCode::Recovered && member.is_none();
            link.has_other_leader = code == RefusedCode::HasLeader || is_rival;
        }
        if let Some(id) = member.filter(|_| code == RefusedCode::Recovered) {
            self.superseded.note_refusal(&self.membership.members[&id].name);
        }
    }

    /// Former members whose cluster goes on beside this node's.
    pub(crate) fn led_elsewhere(&self) -> Vec<&str> {
        let links = self.peers.values().filter(|link| link.has_other_leader);
        links.map(|link| link.name.as_str()).collect()
    }

    /// Completes the refusal of a caller from the other side of a recovery.
    pub(super) fn refuse_other_cluster(
        &self,
        net: &mut Net,
        hello: &Hello,
        mut refused: Refused,
        now: Instant,
    ) -> Refused {
        let Speaker::Peer { node, incarnation, .. } = hello.speaker else { return refused };
        let caller = node_id(node, incarnation);
        if refused.code == RefusedCode::Recovered && net.has_address(node) && !self.is_removed {
            // Only the answer to this node's own hello tells whether the earlier cluster has a leader.
            net.dial(node, now);
        }
        let is_own_member = refused.code == RefusedCode::Cluster
            && hello.cluster_id == self.identity.cluster_id
            && self.membership.contains(caller);
        if is_own_member {
            if self.leader.0.is_some_and(|leader| leader != caller) {
                refused.code = RefusedCode::HasLeader;
            } else if self.is_damaged {
                // `recover/asking.rs` must not count a voter that cannot vote.
                refused.code = RefusedCode::Busy;
            }
        }
        refused
    }
}
