//! The judge of disks. A node may only say what is on its own disk. When it starts again, it must
//! find all that it promised, or know that its disk has lost data.

use super::disk::SimDisk;
use super::faults::Fault;
use super::image::{Image, newest_snapshot, snapshot_name};
use super::invariants::{Judge, View};
use raftkv_node::NodeMessage;
use raftkv_raft::{AppendOutcome, HardState, Index, Message, NodeId, Position, Term};
use raftkv_replica::Replica;
use raftkv_wal::{Recovered, SnapshotKind};

impl Judge {
    /// What a recovery of the durable bytes has to find. It may find held entries too, or the whole
    /// outstanding turn, because a refused write can leave all of its bytes. Any sync of the directory
    /// makes the name of the snapshot durable that the node is `taking`.
    pub fn synced(&self, id: NodeId, found: &Image, taking: Option<Position>) -> Image {
        let View { durable, unsynced_from, outstanding, .. } = &self.views[&id];
        let snapshot = taking.filter(|it| *it == found.snapshot).unwrap_or(durable.snapshot);
        let under_snapshot = |image: &Image| Image {
            hard_state: hard_state_under(image.hard_state, snapshot),
            ..image.under(snapshot, self.reference.terms())
        };
        if outstanding.as_ref().map(under_snapshot).as_ref() == Some(found) {
            return found.clone();
        }
        let mut image = under_snapshot(durable);
        if let Some(first) = unsynced_from {
            image.terms.truncate(found.last_index().max(first - 1) as usize);
        }
        image
    }

    pub fn image_of(&self, recovered: &Recovered) -> Image {
        Image::of_recovered(recovered, self.reference.terms())
    }

    /// What the disk has once the turn is complete that the newest flush has taken or found outstanding.
    pub fn under_way(&self, id: NodeId, replica: &Replica<SimDisk>) -> Image {
        let image = self.views[&id].outstanding.clone().unwrap_or_else(|| {
            // Later entries belong to the next turn.
            let mut image = Image::of_memory(replica, self.reference.terms());
            image.terms.truncate(replica.node().raft().log().last_written().index as usize);
            image
        });
        // The end of the turn may have made a damaged node whole.
        Image { is_damaged: replica.node().raft().is_damaged(), ..image }
    }

    /// A flush is over. From now on, this counts as durable. With `is_struck`, a snapshot on the disk
    /// may be damaged. With `gave_up_incoming`, the node has dropped a leader's snapshot.
    pub fn flushed(
        &mut self,
        id: NodeId,
        replica: &Replica<SimDisk>,
        is_struck: bool,
        gave_up_incoming: bool,
    ) {
        let view = self.view(id);
        // The reply to a piece of the snapshot may leave in the next turn, or later if that one waits
        // for the disk.
        let (this, last) = view.gave_up_incoming;
        let waited = view.outstanding.is_some();
        view.gave_up_incoming = (gave_up_incoming || (waited && this), this || (waited && last));
        let taking = replica.wal().snapshot_progress(SnapshotKind::Own).map(|(at, _)| at);
        if taking.is_some() && taking != view.taking {
            view.taking = taking;
            view.was_full = false;
        }
        if self.note_start_over(id, replica) {
            return self.look(replica.node());
        }
        self.note_snapshot(id, newest_snapshot(replica), is_struck);
        let is_new = replica.is_persisting() && self.views[&id].outstanding.is_none();
        let taken = is_new.then(|| self.under_way(id, replica));
        let committed = self.reference.terms();
        let raft = replica.node().raft();
        let view = self.views.get_mut(&id).expect("the node is a member");
        if replica.is_persisting() {
            // Nothing of the turn counts yet, and memory may change before it does.
            view.outstanding = view.outstanding.take().or(taken);
        } else if let Some(outstanding) = view.outstanding.take() {
            view.durable = outstanding.under(view.durable.snapshot, committed);
        } else {
            view.durable.follow(raft, raft.log().durable_index(), committed);
            view.durable.hard_state = raft.hard_state();
        }
        view.durable.is_damaged = replica.wal().damaged().is_some();
        if let Some(outstanding) = &mut view.outstanding {
            outstanding.is_damaged = view.durable.is_damaged;
        }
        // A sync in flight may end while a later turn is outstanding.
        let (synced, durable) = (replica.node().synced_index(), raft.log().durable_index());
        if synced < durable {
            view.unsynced_from = Some(synced + 1);
        } else if !replica.is_persisting() || durable == view.durable.last_index() {
            view.unsynced_from = None;
        }
        self.look(replica.node());
    }

    /// The node has found out that its state is wrong. It keeps only its term and vote, and knows that
    /// the rest is lost. The next flush writes that it leaves the term.
    fn note_start_over(&mut self, id: NodeId, replica: &Replica<SimDisk>) -> bool {
        let raft = replica.node().raft();
        let committed = self.committed();
        let view = self.views.get_mut(&id).expect("the node is a member");
        if !raft.is_damaged() || view.durable.is_damaged || !self.differing.remove(&id) {
            return false;
        }
        self.differed_upto = committed;
        let before = std::mem::take(&mut view.durable);
        let durable = Image { hard_state: before.hard_state, is_damaged: true, ..Image::default() };
        let lost = std::mem::take(&mut view.lost).into_iter().chain([before]).collect();
        *view = View { durable, lost, term: view.term, ..View::default() };
        true
    }

    /// A snapshot is safe as soon as it has its name; its log may follow later. A damaged snapshot costs
    /// nothing, because the older one and the log have everything.
    fn note_snapshot(&mut self, id: NodeId, newest: Position, is_struck: bool) {
        let committed = self.reference.terms();
        let durable = &mut self.views.get_mut(&id).expect("the node is a member").durable;
        if durable.snapshot != newest {
            assert!(self.reference.has(newest), "node {id:x} has a snapshot of {newest:?}");
            let is_newer = durable.snapshot < newest;
            assert!(is_newer || is_struck, "node {id:x} goes back to a snapshot of {newest:?}");
            durable.terms = durable.terms_under(newest, committed).to_vec();
            durable.snapshot = newest;
        }
    }

    /// Checks what leaves before the sync. It may not depend on anything that this turn writes, or that
    /// an outstanding one does.
    pub fn check_early(&mut self, id: NodeId, to: NodeId, message: &NodeMessage, disk: &SimDisk) {
        let NodeMessage::Raft(message) = message else { return };
        match message {
            Message::AppendReply {
                term, outcome: AppendOutcome::Accepted { match_index }, ..
            } => {
                let is_kept = self.keeps_log_of(id, to, *term, *match_index);
                return assert!(is_kept, "sent before it was synced: {message:?} of node {id:x}");
            }
            Message::TimeoutNow { .. } => {}
            Message::AppendEntries { leader_commit, .. } => {
                let is_true = *leader_commit <= self.committed();
                assert!(is_true, "node {id:x} names an index as committed that is not");
            }
            Message::InstallSnapshot {
                last_included_index: index,
                last_included_term: term,
                offset,
                data,
                done,
                ..
            } => {
                let position = Position { index: *index, term: *term };
                assert!(
                    self.reference.has(position),
                    "node {id:x} sends a snapshot of {position:?}"
                );
                let name = snapshot_name(position);
                assert!(disk.has_snapshot(&name), "node {id:x} sends a snapshot that may be lost");
                let is_right =
                    self.reference.snapshot(*index).admits(*offset as usize, data, *done);
                assert!(is_right, "node {id:x} sends another state at {index}");
            }
            _ => panic!("sent before it was synced: {message:?} of node {id:x}"),
        }
        let own = HardState { term: message.term(), voted_for: Some(id) };
        let durable = self.views[&id].durable.hard_state;
        assert_eq!(durable, own, "node {id:x} leads by a vote that is not on its disk");
    }

    /// Checks what leaves after the flush: the node's disk must prove it after a crash.
    pub fn check_sent(
        &mut self,
        id: NodeId,
        to: NodeId,
        message: &NodeMessage,
        replica: &Replica<SimDisk>,
    ) {
        let NodeMessage::Raft(message) = message else { return };
        let View { durable, gave_up_incoming: (this, last), .. } = &self.views[&id];
        let HardState { term, voted_for } = durable.hard_state;
        let is_promised = match message {
            Message::RequestPreVote { .. } | Message::PreVoteReply { .. } => true,
            Message::VoteReply { granted: true, term: of } => {
                term > *of || (term == *of && voted_for == Some(to))
            }
            Message::RequestVote { term: of, .. } => {
                term > *of || (term == *of && voted_for == Some(id))
            }
            Message::AppendReply { outcome: AppendOutcome::Accepted { match_index }, .. } => {
                term > message.term() || self.keeps_log_of(id, to, message.term(), *match_index)
            }
            Message::SnapshotReply {
                last_included_index: index,
                last_included_term,
                offset,
                ..
            } => {
                let position = Position { index: *index, term: *last_included_term };
                let is_kept = *this || *last || has_received(replica, position, *offset);
                term >= message.term() && is_kept
            }
            other => term >= other.term(),
        };
        assert!(is_promised, "sent before it was synced: {message:?} of node {id:x}");
        match message {
            Message::VoteReply { granted: true, term: of } => self.note_vote(id, *of, to),
            Message::RequestVote { term: of, .. } => self.note_vote(id, *of, id),
            _ => {}
        }
    }

    /// Whether the node's disk has this term, and the log of its leader up to the index.
    fn keeps_log_of(&self, id: NodeId, leader: NodeId, term: Term, index: Index) -> bool {
        let (durable, leader) = (&self.views[&id].durable, self.views.get(&leader));
        let leaders_entry = leader
            .filter(|leader| leader.leads == Some(term))
            .and_then(|leader| leader.memory.get((index as usize).checked_sub(1)?));
        durable.hard_state.term == term
            && index <= durable.last_index()
            && leaders_entry.is_none_or(|term| durable.term_at(index) == Some(*term))
    }

    fn note_vote(&mut self, voter: NodeId, term: Term, candidate: NodeId) {
        let first = *self.votes.entry((voter, term)).or_insert(candidate);
        assert_eq!(first, candidate, "node {voter:x} votes twice in term {term}");
    }

    /// The process has ended. `under_way` is what it was writing.
    pub fn ended(&mut self, id: NodeId, under_way: Option<Image>) {
        let view = self.view(id);
        let View { durable, unsynced_from, forgotten, lost, outstanding, taking, was_full, .. } =
            std::mem::take(view);
        // The disk may have the outstanding turn, even if the node never heard that.
        let written = under_way.or(outstanding);
        *view = View {
            durable,
            unsynced_from,
            forgotten,
            lost,
            written,
            taking,
            was_full,
            ..View::default()
        };
    }

    /// A start has found this on the disk. From now on it counts as promised. Returns the faults that
    /// this shows.
    ///
    /// The disk may or may not have the last write. This holds separately for the log and the hard
    /// state, because the copy of the hard state is written beside the batch. Only a disk that has lost
    /// data may hold less, and only if the node says so. The judge still compares what is left of its
    /// log with all other logs. Likewise, only an unsure node may lack entries that it has held.
    pub fn started(
        &mut self,
        id: NodeId,
        replica: &Replica<SimDisk>,
        on_disk: Option<Recovered>,
        is_struck: bool,
    ) -> Vec<Fault> {
        let committed = self.reference.terms();
        let mut found = Image::of_memory(replica, committed);
        // A node that has lost data begins a new term, which is only in its memory so far.
        found.hard_state = on_disk.as_ref().map_or(found.hard_state, |it| it.hard_state);
        let on_disk = on_disk.map_or(Vec::new(), |it| it.entries);
        assert!(self.reference.has(found.snapshot), "node {id:x} found {:?}", found.snapshot);
        let view = self.views.entry(id).or_default();
        assert!(!view.is_gone, "node {id:x} has lost its disk and is back");
        let images: Vec<&Image> = std::iter::once(&view.durable).chain(&view.written).collect();
        let is_kept =
            images.iter().any(|image| image.terms_under(found.snapshot, committed) == found.terms)
                && images.iter().any(|image| image.is_damaged == found.is_damaged);
        let is_lost = is_struck && found.is_damaged;
        // A start ignores the tail of a log that ends before its snapshot. Only a leader's snapshot may
        // get ahead of the synced log, or one that has to make room on a full disk.
        let may_be_ahead = view.taking != Some(found.snapshot) || view.was_full;
        let has_forgotten = !is_kept
            && (view.is_cut || (may_be_ahead && found.last_index() == found.snapshot.index))
            && !view.has_synced(found.last_index() + 1)
            && view.durable.terms.starts_with(&found.terms)
            && !replica.node().raft().is_sure();
        let has_promised =
            |it: &&Image| hard_state_under(it.hard_state, found.snapshot) == found.hard_state;
        assert!(
            (is_kept || is_lost || has_forgotten) && images.iter().any(has_promised),
            "node {id:x} promised {:?}, perhaps wrote {:?}, and its disk has {found:?}",
            view.durable,
            view.written
        );
        let fell_back = found.snapshot < view.durable.snapshot;
        assert!(is_struck || !fell_back, "node {id:x} has lost a snapshot");
        let View { durable: before, mut forgotten, mut lost, .. } = std::mem::take(view);
        if has_forgotten {
            forgotten.push(before);
        } else if !is_kept {
            lost.push(before);
        }
        *view = View { durable: found, forgotten, lost, on_disk, ..View::default() };
        self.look(replica.node());
        let seen = [(fell_back, Fault::FellBack), (has_forgotten, Fault::HeldEntriesLost)];
        seen.into_iter().filter_map(|(is_seen, fault)| is_seen.then_some(fault)).collect()
    }
}

/// A leader's snapshot may reach the disk before the term that it came with. A start takes its term.
fn hard_state_under(hard_state: HardState, snapshot: Position) -> HardState {
    let of_snapshot = HardState { term: snapshot.term, voted_for: None };
    if hard_state.term < snapshot.term { of_snapshot } else { hard_state }
}

/// Whether the node has these bytes of the snapshot. They need not be synced, because a transfer ends
/// with the process. If the transfer is complete, was dropped, or was replaced by a newer one, any
/// offset is fine: the next piece gets a new answer.
fn has_received(replica: &Replica<SimDisk>, position: Position, offset: u64) -> bool {
    let is_over = replica.node().raft().commit_index() >= position.index;
    match replica.wal().snapshot_progress(SnapshotKind::Incoming) {
        Some((of, bytes)) if of == position => offset <= bytes,
        Some((of, _)) if of > position => true,
        _ => offset == 0 || is_over,
    }
}
