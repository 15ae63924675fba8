//! Raft: pure consensus. It uses no sockets, files, clocks, threads or global randomness, and nothing
//! else of this crate but a small ordered map. Section numbers are those of "In Search of an
//! Understandable Consensus Algorithm (Extended Version)" (Ongaro and Ousterhout, 2014), "thesis" is
//! "Consensus: Bridging Theory and Practice" (Ongaro, 2014).
//!
//! # The protocol in short
//!
//! Time is cut into terms, each with at most one leader. A node that has not heard from a leader for an
//! election timeout first asks the others whether they would vote for it (pre-vote). If a majority
//! would, it begins a new term and asks for their votes. A voter gives one vote per term, and only to a
//! candidate whose log is at least as complete as its own. While it hears from a leader, it gives none.
//! Clients send their commands to the leader. The leader appends them to its log and sends them to the
//! others. An entry is committed once a majority has it on disk. Then every node applies the committed
//! entries in order. A leader that has not heard from a majority for an election timeout steps down.
//! `stretch.rs` lets entries commit before their sync, if all voters want that.
//!
//! # How it is driven
//!
//! Inputs change memory only: [`Raft::tick`], [`Raft::step`], [`Raft::propose`], [`Raft::read`].
//! Then, once per turn of the loop:
//!
//! 1. [`Raft::take_ready`] returns the work of this turn, as a [`Ready`].
//! 2. The caller sends the `early` messages. Nothing in them has to be on disk first (thesis 10.2.1).
//! 3. It writes and syncs the hard state and the entries.
//! 4. It calls [`Raft::persisted`]. From now on this node's own disk counts as a replica, and its vote
//!    for itself as a vote.
//! 5. It sends [`Ready::messages`]. [`Raft::commit_index`] says how far to apply, and
//!    [`Raft::take_reads`] which reads may be answered.
//!
//! Step 3 usually takes several turns (`persistence.rs`). Those turns call [`Raft::take_early`] in place
//! of step 1. `outbox.rs` decides which messages are early.
//!
//! # What is deliberately missing
//!
//! - Joint consensus (thesis 4.3): members change one at a time (`membership.rs`).

#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]

mod bytes;
mod config;
mod distrust;
mod election;
mod follower_commit;
mod granted_leases;
mod handover;
mod join_state;
mod log;
mod log_ends;
mod membership;
mod message;
mod notice;
#[cfg(test)]
mod notice_tests;
mod outbox;
pub mod payload;
mod persistence;
#[cfg(test)]
mod persistence_tests;
mod progress;
pub mod quorum;
mod read;
mod read_lease;
mod ready;
mod replication;
mod role;
mod snapshot;
mod stretch;
#[cfg(test)]
mod stretch_tests;

pub use bytes::Bytes;
pub use config::RaftConfig;
pub use distrust::{Contradiction, Distrust, INDEX_JUMP_MAX, TERM_JUMP_MAX};
pub use handover::DEFAULT_PRIORITY;
pub use handover::HandoverError;
pub use join_state::Standing;
pub use log::{Evicted, Log, Position};
pub use log_ends::LogEnd;
pub use membership::{
    ChangeError, FOUNDING_TERM, MEMBERS_MAX, Member, Membership, MembershipChange, REMOVED_MAX,
};
pub use message::{
    AppendOutcome, Entry, HardState, INDEX_MAX, Index, Message, NUMBER_MAX, NodeId, Payload, Round,
    TERM_MAX, Term, node_id, number,
};
pub use notice::Notice;
pub use read::{ConfirmedRead, ReadId};
pub use read::{READ_ROUNDS_MAX, ReadProgress};
pub use read_lease::{CLOCK_DRIFT_PERCENT_MAX, PROMISE_MAX};
pub use ready::{Ready, Waits};
pub use replication::QUEUED_BYTES_MAX;
pub use replication::{LogRead, ProposeError};
pub use role::Role;
pub use snapshot::{SnapshotChunk, SnapshotRead};
pub use stretch::StretchRules;

use follower_commit::Announced;
use granted_leases::HeldLease;
use log_ends::LogEnds;
use membership::Memberships;
use outbox::Outbox;
use persistence::Persistence;
use read_lease::Promises;
use replication::Append;
use role::RoleState;
use std::collections::BTreeMap;
use std::rc::Rc;
use stretch::Stretches;

/// What a node's disk remembers.
#[derive(Debug, Default)]
pub struct Restored {
    pub hard_state: HardState,
    /// Where the state begins: that of the newest snapshot, which the caller has loaded.
    pub snapshot: Option<Position>,
    /// The members at that snapshot, if there is one.
    pub membership: Rc<Membership>,
    /// The entry just before the log, at or before the snapshot's.
    pub base: Position,
    /// The part of the log that stays on disk.
    pub evicted: Evicted,
    /// All entries after that part.
    pub entries: Vec<Entry>,
    /// This node has lost something that it acknowledged in this term or before (0: it has lost
    /// nothing). It does not vote until it has got that back.
    pub lost_in_term: Term,
}

/// Elections since this process started.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Elections {
    pub begun: u64,
    pub won: u64,
}

#[derive(Debug)]
pub struct Raft {
    config: RaftConfig,
    hard_state: HardState,
    hard_state_unwritten: bool,
    log: Log,
    memberships: Memberships,
    commit_index: Index,
    role: RoleState,
    rng: fastrand::Rng,
    election_elapsed_ticks: u32,
    election_timeout_ticks: u32,
    /// More than 0: the leader's process is known to have ended, and timeouts are short.
    hurried_attempts: u32,
    /// The process is about to exit, so this node leads only if no other can win.
    avoids_leadership: bool,
    /// For how many more ticks the silence of these peers does not count.
    excused: BTreeMap<NodeId, u64>,
    promises: Promises,
    held_lease: HeldLease,
    announced: Announced,
    stretches: Stretches,
    log_ends: LogEnds,
    /// The newest snapshot on disk.
    snapshot: Option<Position>,
    /// More than 0: something is lost, see [`Restored::lost_in_term`].
    lost_in_term: Term,
    snapshot_chunks: Vec<SnapshotChunk>,
    snapshot_reads: Vec<SnapshotRead>,
    log_reads: Vec<LogRead>,
    outbox: Outbox,
    notices: Vec<(NodeId, Term, Notice)>,
    confirmed_reads: Vec<ConfirmedRead>,
    aborted_reads: Vec<ReadId>,
    /// Followers that lack what they have acknowledged in this term, up to there.
    forgetful: Vec<(NodeId, Position)>,
    /// The highest commit index that a leader has reported. What is beyond this node's own ends with
    /// the term, so that a wrong one does not outlast its leader.
    heard_commit: Index,
    elections: Elections,
    persistence: Persistence,
}

impl Raft {
    /// A node as its disk remembers it. It starts as a follower that knows no leader.
    pub fn restore(config: RaftConfig, restored: Restored) -> Self {
        let Restored { hard_state, snapshot, membership, base, evicted, entries, lost_in_term } =
            restored;
        let (persistence, mut hard_state) = (Persistence::new(hard_state), hard_state);
        // A leader's snapshot may have reached the disk just before the term that it came with. A node
        // writes its term to disk before it votes, so it has not voted in this one.
        let hard_state_unwritten = base.term > hard_state.term;
        if hard_state_unwritten {
            hard_state = HardState { term: base.term, voted_for: None };
        }
        assert!(config.heartbeat_ticks >= 1, "a heartbeat takes at least one tick");
        assert!(
            config.heartbeat_ticks < config.election_ticks_min
                && config.election_ticks_min <= config.election_ticks_max,
            "a leader is heard from before anybody's election timeout"
        );
        let commit_index = snapshot.map_or(base.index, |position| position.index);
        let first = config.or_voters(membership);
        let named = evicted.members.iter().chain(&entries);
        let memberships = Memberships::new(commit_index, first, named);
        let log = Log::restore(base, evicted.last, evicted.terms, entries);
        assert!(commit_index <= log.last().index, "the log reaches the snapshot");
        assert!(log.last().term <= hard_state.term, "the hard state is as new as the log");
        let rng = fastrand::Rng::with_seed(config.seed);
        let mut raft = Raft {
            config,
            hard_state,
            hard_state_unwritten,
            log,
            memberships,
            commit_index,
            role: RoleState::Follower { leader: None },
            rng,
            election_elapsed_ticks: 0,
            election_timeout_ticks: 0,
            hurried_attempts: 0,
            avoids_leadership: false,
            excused: BTreeMap::new(),
            promises: Promises::default(),
            held_lease: HeldLease::default(),
            announced: Announced::default(),
            stretches: Stretches::default(),
            log_ends: LogEnds::default(),
            snapshot,
            lost_in_term,
            snapshot_chunks: Vec::new(),
            snapshot_reads: Vec::new(),
            log_reads: Vec::new(),
            outbox: Outbox::default(),
            notices: Vec::new(),
            confirmed_reads: Vec::new(),
            aborted_reads: Vec::new(),
            forgetful: Vec::new(),
            heard_commit: 0,
            elections: Elections::default(),
            persistence,
        };
        raft.leave_lost_terms();
        raft.restart_election_timer();
        raft
    }

    /// One tick of time has passed.
    pub fn tick(&mut self) {
        match self.role {
            RoleState::Leader(_) => self.tick_leader(),
            _ if self.is_leader_excused() || self.awaits_own_vote() => {}
            _ => self.tick_election(),
        }
        self.tick_stretches();
        self.shorten_excuses(1);
    }

    /// This node was too busy for so many ticks. They say nothing about the silence of others.
    pub fn miss_ticks(&mut self, missed: u64) {
        if let RoleState::Leader(leadership) = &mut self.role {
            leadership.heartbeat_elapsed_ticks +=
                missed.min(self.config.heartbeat_ticks.into()) as u32;
        }
        self.shorten_excuses(missed);
    }

    fn shorten_excuses(&mut self, passed: u64) {
        self.excused.retain(|_, ticks| {
            *ticks = ticks.saturating_sub(passed);
            *ticks > 0
        });
    }

    /// A member is alive, but may be silent for so many ticks. Meanwhile its followers begin no
    /// election, and its leader counts it towards its quorum.
    pub fn excuse_silence(&mut self, peer: NodeId, ticks: u64) {
        if ticks > 0 && self.membership().contains(peer) {
            let excused = self.excused.entry(peer).or_default();
            *excused = ticks.max(*excused);
        }
    }

    /// The long turn of a member is over, so its silence counts from now on.
    pub fn end_excuse(&mut self, peer: NodeId) {
        self.excused.remove(&peer);
        if let RoleState::Leader(leadership) = &mut self.role {
            leadership.progress.entry(peer).and_modify(|progress| progress.is_active = true);
        } else if self.leader() == Some(peer) {
            self.election_elapsed_ticks = 0;
        }
    }

    pub fn is_leader_excused(&self) -> bool {
        self.leader().is_some_and(|leader| self.excused.contains_key(&leader))
    }

    /// A message has arrived. An error changes nothing.
    pub fn step(&mut self, from: NodeId, message: Message) -> Result<(), Distrust> {
        self.distrust(&message)?;
        if !self.step_term(from, &message) {
            return Ok(());
        }
        match message {
            Message::RequestPreVote { term, last_log_index, last_log_term } => {
                let last = Position { index: last_log_index, term: last_log_term };
                self.handle_request_pre_vote(from, term, last);
            }
            Message::PreVoteReply { term, granted } => {
                self.handle_pre_vote_reply(from, term, granted);
            }
            Message::RequestVote { last_log_index, last_log_term, .. } => {
                let last = Position { index: last_log_index, term: last_log_term };
                self.handle_request_vote(from, last);
            }
            Message::VoteReply { granted, .. } => self.handle_vote_reply(from, granted),
            Message::AppendEntries {
                prev_log_index,
                prev_log_term,
                leader_commit,
                round,
                entries,
                ..
            } => {
                self.follow(from)?;
                self.heard_commit = self.heard_commit.max(leader_commit);
                let prev = Position { index: prev_log_index, term: prev_log_term };
                let append = Append { prev, leader_commit, round, entries };
                self.handle_append_entries(from, append);
            }
            Message::AppendReply { round, outcome, .. } => {
                self.handle_append_reply(from, round, outcome);
            }
            Message::InstallSnapshot {
                term,
                last_included_index,
                last_included_term,
                offset,
                data,
                done,
            } => {
                self.follow(from)?;
                let position = Position { index: last_included_index, term: last_included_term };
                let chunk = SnapshotChunk { from, term, position, offset, data, done };
                self.handle_install_snapshot(chunk);
            }
            Message::SnapshotReply { last_included_index, last_included_term, offset, .. } => {
                let position = Position { index: last_included_index, term: last_included_term };
                self.handle_snapshot_reply(from, position, offset);
            }
            Message::TimeoutNow { .. } => self.handle_timeout_now(from),
        }
        Ok(())
    }

    /// Refuses what no correct node sends, before it changes anything.
    fn distrust(&self, message: &Message) -> Result<(), Distrust> {
        let (own, theirs) = (self.hard_state.term, message.term());
        if theirs.saturating_sub(own) > TERM_JUMP_MAX {
            return Err(Distrust::TermJump { own, theirs });
        }
        if let Message::InstallSnapshot { last_included_index: theirs, .. } = *message
            && theirs.saturating_sub(self.log.last().index) > INDEX_JUMP_MAX
        {
            return Err(Distrust::IndexJump { own: self.log.last().index, theirs });
        }
        if theirs >= own
            && let Some(index) = self.contradicts_what_is_committed(message)
        {
            return Err(Distrust::Committed { index });
        }
        if theirs == own && self.was_never_sent(message) {
            return Err(Distrust::NeverSent);
        }
        Ok(())
    }

    /// Section 5.1: adopts newer terms and rejects messages of older ones. Returns whether the caller
    /// should handle the message. Its term is then this node's own, unless it is a pre-vote.
    fn step_term(&mut self, from: NodeId, message: &Message) -> bool {
        let (term, own) = (message.term(), self.hard_state.term);
        match message {
            // A pre-vote names a term that nobody has begun yet.
            Message::RequestPreVote { .. } | Message::PreVoteReply { granted: true, .. } => true,
            Message::RequestVote { by_leader: false, .. }
                if term > own && self.hears_a_leader() =>
            {
                false
            }
            Message::RequestVote { by_leader: false, .. } if self.is_bound_by_promise() => false,
            _ if term > own => {
                self.become_follower(term, None);
                true
            }
            _ if term == own => true,
            Message::AppendEntries { prev_log_index, .. } => {
                self.reject_stale_append(from, *prev_log_index);
                false
            }
            Message::InstallSnapshot { .. } => {
                self.reject_stale_append(from, 0);
                false
            }
            Message::RequestVote { .. } => {
                self.send(from, Message::VoteReply { term: own, granted: false });
                false
            }
            _ => false,
        }
    }

    /// Section 5.2: AppendEntries of the current term come from its one leader.
    fn follow(&mut self, leader: NodeId) -> Result<(), Contradiction> {
        let term = self.hard_state.term;
        match self.leader() {
            Some(known) if known != leader => Err(Contradiction { term, known, claims: leader }),
            _ => {
                self.become_follower(term, Some(leader));
                self.election_elapsed_ticks = 0;
                Ok(())
            }
        }
    }

    pub fn id(&self) -> NodeId {
        self.config.id
    }

    pub fn config(&self) -> &RaftConfig {
        &self.config
    }

    pub fn hard_state(&self) -> HardState {
        self.hard_state
    }

    pub fn term(&self) -> Term {
        self.hard_state.term
    }

    pub fn commit_index(&self) -> Index {
        self.commit_index
    }

    /// The highest commit index that this node knows. Its own log may end before that. 0: it knows of
    /// none.
    pub fn known_commit(&self) -> Index {
        match self.role {
            RoleState::Leader(_) => self.commit_index,
            _ => self.heard_commit,
        }
    }

    pub fn elections(&self) -> Elections {
        self.elections
    }

    pub fn log(&self) -> &Log {
        &self.log
    }

    pub fn is_leader(&self) -> bool {
        matches!(self.role, RoleState::Leader(_))
    }

    pub fn role(&self) -> Role {
        match self.role {
            RoleState::Follower { .. } if self.is_removed() => Role::Removed,
            RoleState::Follower { .. } if !self.is_founded() => Role::Waiting,
            RoleState::Follower { .. } if !self.membership().is_voter(self.config.id) => {
                Role::Learner
            }
            RoleState::Follower { .. } => Role::Follower,
            RoleState::PreCandidate { .. } => Role::PreCandidate,
            RoleState::Candidate { .. } => Role::Candidate,
            RoleState::Leader(_) => Role::Leader,
        }
    }

    /// The leader of the current term, as far as this node knows.
    pub fn leader(&self) -> Option<NodeId> {
        match self.role {
            RoleState::Follower { leader } => leader,
            RoleState::Leader(_) => Some(self.config.id),
            RoleState::PreCandidate { .. } | RoleState::Candidate { .. } => None,
        }
    }

    /// How far each follower's log is known to match, at the leader.
    pub fn match_indexes(&self) -> Vec<(NodeId, Index)> {
        match &self.role {
            RoleState::Leader(leadership) => {
                leadership.progress.iter().map(|(id, peer)| (*id, peer.match_index)).collect()
            }
            _ => Vec::new(),
        }
    }

    /// Like [`Raft::match_indexes`], but for one follower. It is 0 if that is not known.
    pub fn match_index(&self, id: NodeId) -> Index {
        let RoleState::Leader(leadership) = &self.role else { return 0 };
        leadership.progress.get(&id).map_or(0, |peer| peer.match_index)
    }

    /// Payload and overhead of the entries that this leader has appended and not yet committed.
    pub fn uncommitted_bytes(&self) -> usize {
        match &self.role {
            RoleState::Leader(leadership) => leadership.uncommitted_bytes,
            _ => 0,
        }
    }

    /// Whether this node has lost something that it acknowledged, and has not got it back yet.
    pub fn is_damaged(&self) -> bool {
        self.lost_in_term > 0
    }

    /// Whether this node may vote. A learner may: perhaps it has become a voter and does not know it
    /// yet. The candidate counts only nodes that are voters by its own log (section 6).
    ///
    /// A member that lacks even the founding entry may vote for a candidate to whose log a leader has
    /// written, but not for the first leader. So the first election leaves the founding entry on the
    /// disks of a majority.
    fn may_vote(&self, candidate_last: Position) -> bool {
        (self.is_founded() || candidate_last.term > FOUNDING_TERM) && !self.is_damaged()
    }

    /// Whether this node may ask for votes. The newest membership of its log may have removed it. Until
    /// that membership is committed, it may still ask: perhaps nobody can win without its log. It does
    /// not count its own vote then (thesis 4.2.2).
    fn may_campaign(&self) -> bool {
        let id = self.config.id;
        let was_voter = || self.memberships.one_before().is_some_and(|before| before.is_voter(id));
        (self.membership().is_voter(id) || was_voter()) && self.can_lead()
    }

    fn can_lead(&self) -> bool {
        !self.is_damaged() && !self.is_removed() && self.hard_state.term < TERM_MAX
    }
}
