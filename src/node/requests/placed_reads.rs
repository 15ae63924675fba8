//! Reads among the pipelined writes of a follower's client.
//!
//! The writes go to the leader at once, and the follower reads its own state. A read must see the
//! client's earlier writes and none of its later ones. So it waits until the earlier writes are applied,
//! and is then executed at the first of two moments:
//!
//! - The node has applied the index that the leader has named for it (`own_reads.rs`).
//! - The node is about to apply a later write of the client, which it knows by its envelope. That write
//!   left after the read arrived, so this state has every write that was acknowledged by then.
//!
//! Directly after the earlier write would be too early, because another client's write may have been
//! acknowledged since.
//!
//! Only the leader removes a due key. If a read meets one, the node asks for that ahead of later writes.
//! But the node may not have applied the key's expiry time yet, and a later write leaves no time to ask.
//! So it also names the keys of all placed reads to the leader, in one message per turn.

use super::failure;
use super::own_reads::OwnRead;
use crate::kv::{Answer, Failure, FailureCode, LEVEL_8, READ_KEYS_MAX, ReadOp, Request, UsedKey};
use crate::node::expiry::{ASKED_NAMES_BYTES_MAX, LOG_TIME_KEY};
use crate::node::snapshot::entry_at;
use crate::node::{Feature, Forward, ForwardBody, Node, NodeMessage, Submission};
use crate::raft::{Index, NodeId, Term};
use std::collections::{BTreeMap, VecDeque};

#[derive(Debug, Default)]
pub(in crate::node) struct PlacedReads {
    /// By client. A pipeline ends in the turn in which its last read has left it.
    pipelines: BTreeMap<u64, Pipeline>,
    /// The requests in them that have gone to the leader, by id.
    sent: BTreeMap<u64, Sent>,
    /// The id of the newest read, and the id below which the applied state is new enough for a read.
    newest_read: u64,
    pub fresh_below: u64,
    reads: usize,
    announcement: Announcement,
}

/// The newest message that names keys of placed reads. It takes more of them until it has left.
#[derive(Debug, Default)]
struct Announcement {
    id: u64,
    /// Its place among the node's outgoing messages.
    position: usize,
    names_bytes: usize,
}

#[derive(Debug)]
struct Pipeline {
    /// The leader that has got its writes.
    to: (NodeId, Term),
    steps: VecDeque<PipelineStep>,
    reads: usize,
}

#[derive(Debug)]
enum PipelineStep {
    /// `has_asked_removal`: the leader was asked to remove the due keys that the read meets.
    Read {
        read: OwnRead,
        has_asked_removal: bool,
    },
    Write(u64),
    Removal(u64),
}

#[derive(Debug)]
struct Sent {
    client: u64,
    /// `None`: there is no answer yet. 0: the request has failed.
    index: Option<Index>,
}

impl PipelineStep {
    fn read(&self) -> Option<&OwnRead> {
        if let PipelineStep::Read { read, .. } = self { Some(read) } else { None }
    }
}

impl PlacedReads {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.pipelines.is_empty()
    }

    pub fn len(&self) -> usize {
        self.reads
    }

    #[inline]
    pub fn contains(&self, client: u64) -> bool {
        !self.is_empty() && self.pipelines.contains_key(&client)
    }

    /// Each client, with the leader that has got its writes.
    pub fn clients(&self) -> impl Iterator<Item = (u64, (NodeId, Term))> {
        self.pipelines.iter().map(|(client, pipeline)| (*client, pipeline.to))
    }

    /// The id of the newest read, if that still needs an index from the leader.
    pub fn newest_stale(&self) -> Option<u64> {
        Some(self.newest_read).filter(|id| self.reads > 0 && *id >= self.fresh_below)
    }

    /// The first read of each client.
    pub fn first_reads(&self) -> impl Iterator<Item = &OwnRead> {
        self.pipelines.values().filter_map(|it| it.steps.iter().find_map(PipelineStep::read))
    }

    pub fn postpone(&mut self, ticks: u64) {
        for step in self.pipelines.values_mut().flat_map(|pipeline| &mut pipeline.steps) {
            if let PipelineStep::Read { read, .. } = step {
                read.came_at_ticks += ticks;
            }
        }
    }

    fn push(&mut self, client: u64, step: PipelineStep) {
        let Some(pipeline) = self.pipelines.get_mut(&client) else { return };
        match &step {
            PipelineStep::Read { read, .. } => {
                self.newest_read = self.newest_read.max(read.id);
                pipeline.reads += 1;
                self.reads += 1;
            }
            PipelineStep::Write(id) | PipelineStep::Removal(id) => {
                self.sent.insert(*id, Sent { client, index: None });
            }
        }
        pipeline.steps.push_back(step);
    }

    #[inline]
    pub fn note_write(&mut self, client: u64, id: u64) {
        if !self.is_empty() {
            self.push(client, PipelineStep::Write(id));
        }
    }

    #[inline]
    pub fn note_answer(&mut self, id: u64, answer: &Answer) {
        if let Some(sent) = self.sent.get_mut(&id) {
            sent.index = Some(match answer {
                Answer::Written { index, .. } | Answer::Found { index, .. } => *index,
                _ => 0,
            });
        }
    }

    /// The answers of a leader will not come, so the node asks for the removals again.
    pub fn forget_removals(&mut self) {
        for step in self.pipelines.values_mut().flat_map(|pipeline| &mut pipeline.steps) {
            match step {
                PipelineStep::Read { has_asked_removal, .. } => *has_asked_removal = false,
                PipelineStep::Removal(id) => drop(self.sent.remove(id)),
                PipelineStep::Write(_) => {}
            }
        }
    }

    fn pop(&mut self, client: u64) -> Option<PipelineStep> {
        let pipeline = self.pipelines.get_mut(&client)?;
        let step = pipeline.steps.pop_front()?;
        match &step {
            PipelineStep::Read { .. } => {
                pipeline.reads -= 1;
                self.reads -= 1;
            }
            PipelineStep::Write(id) | PipelineStep::Removal(id) => drop(self.sent.remove(id)),
        }
        Some(step)
    }

    fn first(&self, client: u64) -> Option<&PipelineStep> {
        self.pipelines.get(&client)?.steps.front()
    }

    /// Removes the wanted reads of a client. Its writes stay.
    fn extract(&mut self, client: u64, is_wanted: impl Fn(&OwnRead) -> bool) -> Vec<OwnRead> {
        let Some(pipeline) = self.pipelines.get_mut(&client) else { return Vec::new() };
        let mut reads = Vec::new();
        for step in std::mem::take(&mut pipeline.steps) {
            match step {
                PipelineStep::Read { read, .. } if is_wanted(&read) => reads.push(read),
                step => pipeline.steps.push_back(step),
            }
        }
        pipeline.reads -= reads.len();
        self.reads -= reads.len();
        reads
    }

    /// Ends the client's pipeline if it has no reads. Returns whether it has done so.
    fn end_if_idle(&mut self, client: u64) -> bool {
        if self.pipelines.get(&client).is_none_or(|pipeline| pipeline.reads > 0) {
            return false;
        }
        while self.pop(client).is_some() {}
        self.pipelines.remove(&client);
        true
    }

    fn client_ids(&self) -> Vec<u64> {
        self.pipelines.keys().copied().collect()
    }
}

impl Node {
    /// Whether this node, as a follower, can keep the order between the reads and writes that come now.
    pub(super) fn may_place_reads(&self) -> bool {
        let leader = self.present_leader();
        let has_envelopes = |(id, _)| self.peers.get(id).is_some_and(|it| it.version >= LEVEL_8);
        self.order.reads_here()
            && self.order.is_settled(leader, self.may_read_under(leader))
            && self.traces_requests()
            && leader.is_some_and(has_envelopes)
    }

    /// The next request of this client is of another kind than those in flight, which have the ids from
    /// `first_id` on.
    pub(super) fn place_reads_of(&mut self, client: u64, first_id: u64) {
        let Some(to) = self.present_leader().filter(|_| !self.own_reads.placed.contains(client))
        else {
            return;
        };
        let forwards = self.forwards.by_id.range(first_id..);
        let writes = forwards.filter(|(_, it)| it.client == client).map(|(id, _)| *id);
        let mut writes = writes.collect::<Vec<_>>().into_iter().peekable();
        let pipeline = Pipeline { to, steps: VecDeque::new(), reads: 0 };
        self.own_reads.placed.pipelines.insert(client, pipeline);
        for read in self.own_reads.take_reads_of(client, first_id) {
            while let Some(id) = writes.next_if(|id| *id < read.id) {
                self.own_reads.placed.note_write(client, id);
            }
            self.place_read(read);
        }
        writes.for_each(|id| self.own_reads.placed.note_write(client, id));
    }

    /// Adds a read to the end of its client's pipeline.
    pub(super) fn place_read(&mut self, read: OwnRead) {
        self.announce_keys(&read.request);
        let (client, removal) = (read.client, self.ask_for_removal(&read));
        if let Some(id) = removal {
            self.own_reads.placed.push(client, PipelineStep::Removal(id));
        }
        let has_asked_removal = removal.is_some();
        self.own_reads.placed.push(client, PipelineStep::Read { read, has_asked_removal });
    }

    /// Has the leader remove what is due of the read's keys, before it takes any later write. Nothing
    /// waits for its answer.
    fn announce_keys(&mut self, read: &Request) {
        let leader = self.present_leader().filter(|(id, _)| *id != self.raft.id());
        let Some((leader, _)) = leader else { return };
        let is_page =
            matches!(read, Request::Read(op) if op.is_page()) && self.has(Feature::PagesByLogTime);
        let name_bytes_max = self.config.limits.key_bytes_max as usize;
        read.visit_keys(&mut |key| match key {
            UsedKey::Named(name) if name.len() > name_bytes_max => {}
            UsedKey::Named(name) => self.announce_key(leader, name),
            UsedKey::Any if is_page => self.announce_key(leader, LOG_TIME_KEY),
            UsedKey::Values(..) | UsedKey::Any => {
                self.send_read(leader, Request::Read(ReadOp::RandomKey));
            }
        });
    }

    fn announce_key(&mut self, leader: NodeId, name: &[u8]) {
        let open = &mut self.own_reads.placed.announcement;
        open.names_bytes += name.len();
        if let Some((to, NodeMessage::Forward(Forward { id, body, .. }))) =
            self.messages.get_mut(open.position)
            && (*to, *id) == (leader, open.id)
            && let ForwardBody::Submission(Submission::Store(request)) = body
            && let Request::Read(ReadOp::Versions(names)) = request
            && names.len() < READ_KEYS_MAX
            && open.names_bytes <= ASKED_NAMES_BYTES_MAX
        {
            return names.push(name.into());
        }
        let position = self.messages.len();
        let id = self.send_read(leader, Request::Read(ReadOp::Versions(vec![name.into()])));
        self.own_reads.placed.announcement = Announcement { id, position, names_bytes: name.len() };
    }

    /// Returns the id of the request, if the read meets due keys.
    fn ask_for_removal(&mut self, read: &OwnRead) -> Option<u64> {
        let request = self.due_keys_of(&read.request)?.into_read();
        let (leader, _) = self.present_leader().filter(|(id, _)| *id != self.raft.id())?;
        Some(self.send_read(leader, request))
    }

    fn send_read(&mut self, leader: NodeId, request: Request) -> u64 {
        let id = self.next_id();
        self.messages.push((leader, NodeMessage::own_read(id, request.into())));
        id
    }

    /// The entry with this index is about to be applied.
    pub(in crate::node) fn read_before_entry(&mut self, index: Index) {
        let entry = entry_at(&self.raft, &self.reread, index);
        let envelope = entry.and_then(|it| self.own_envelope(&it.payload));
        // A fence of the leader's own making may have the id of any request.
        let Some(id) = envelope.filter(|it| !it.command.is_empty()).map(|it| it.id) else { return };
        let Some(&Sent { client, .. }) = self.own_reads.placed.sent.get(&id) else { return };
        let is_earlier =
            |step: &PipelineStep| !matches!(step, PipelineStep::Write(it) if *it == id);
        while self.own_reads.placed.first(client).is_some_and(is_earlier) {
            if let Some(PipelineStep::Read { read, .. }) = self.own_reads.placed.pop(client) {
                self.carry_out_own_read(read);
            }
        }
    }

    /// Executes the reads for which enough is applied, although no later write is.
    pub(super) fn advance_pipelines(&mut self) {
        for client in self.own_reads.placed.client_ids() {
            while self.advance_pipeline(client) {}
        }
        self.end_idle_pipelines();
    }

    /// Returns whether the first step has ended.
    fn advance_pipeline(&mut self, client: u64) -> bool {
        let placed = &self.own_reads.placed;
        let is_ready = match placed.first(client) {
            None => false,
            Some(PipelineStep::Read { read, .. }) => read.id < placed.fresh_below,
            Some(PipelineStep::Write(id) | PipelineStep::Removal(id)) => {
                let is_applied = |index| index <= self.machine.applied();
                placed.sent.get(id).is_none_or(|sent| sent.index.is_some_and(is_applied))
            }
        };
        let step = is_ready.then(|| self.own_reads.placed.pop(client)).flatten();
        let Some(PipelineStep::Read { read, has_asked_removal }) = step else { return is_ready };
        let removal = if has_asked_removal { None } else { self.ask_for_removal(&read) };
        let Some(id) = removal else {
            self.carry_out_own_read(read);
            return true;
        };
        let placed = &mut self.own_reads.placed;
        placed.push(client, PipelineStep::Removal(id));
        placed.push(client, PipelineStep::Read { read, has_asked_removal: true });
        placed.pipelines.entry(client).and_modify(|pipeline| pipeline.steps.rotate_right(2));
        false
    }

    fn end_idle_pipelines(&mut self) {
        let (placed, mut has_released) = (&mut self.own_reads.placed, false);
        for client in placed.client_ids() {
            has_released |= placed.end_if_idle(client) && self.order.is_behind(client);
        }
        if has_released {
            self.order.unsettle();
            self.follow_leader();
        }
    }

    /// Answers the reads that fit.
    pub(in crate::node) fn fail_placed_reads(
        &mut self,
        is_failed: impl Fn(&OwnRead) -> bool,
        failure: &Failure,
    ) {
        for client in self.own_reads.placed.client_ids() {
            for OwnRead { ticket, .. } in self.own_reads.placed.extract(client, &is_failed) {
                self.answers.push((ticket, Answer::Failed(failure.clone())));
            }
        }
    }

    /// A snapshot has replaced entries, among which may be later writes of these clients.
    pub(super) fn lose_placed_reads(&mut self) {
        let what = "this node has skipped entries; nothing was read, try again".to_owned();
        self.fail_placed_reads(|_| true, &failure(FailureCode::NoLeader, what));
        self.order.unsettle();
    }

    /// The write with this id is repeated, and so are the reads of its client that follow it. The caller
    /// releases them.
    pub(super) fn repeat_reads_after(&mut self, client: u64, id: u64) {
        if !self.own_reads.placed.contains(client) {
            return;
        }
        self.own_reads.placed.sent.remove(&id);
        for read in self.own_reads.placed.extract(client, |read| read.id > id) {
            self.mixed.expect(client);
            self.order.wait(client, read.id, read.into_held());
        }
    }

    /// An entry of this term is applied, so no write that went to an earlier leader follows. The caller
    /// lets the node follow its leader.
    pub(super) fn repeat_reads_before(&mut self, term: Term) {
        let earlier = self.own_reads.placed.clients().filter(|(_, to)| to.1 < term);
        for client in earlier.map(|(client, _)| client).collect::<Vec<_>>() {
            self.repeat_reads_after(client, 0);
            self.own_reads.placed.end_if_idle(client);
            self.order.unsettle();
        }
    }
}
