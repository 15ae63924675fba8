//! Scripts on their way to the node that runs them.
//!
//! This node cannot run a script: that needs an interpreter and a clock. It routes a call of a script
//! like any write, and where it would propose a write, it hands the call to its caller. The call itself
//! never gets into the log.
//!
//! Until its place in the log is decided, later requests of its source wait behind it (`queue.rs`).

use super::queue::{RequestSource, source_of};
use crate::checks::Writer;
use crate::leader::proposals::Caller;
use crate::{Node, Origin, Routing, Submission, Submitted, Ticket};
use raftkv_kv::collections::Collection;
use raftkv_kv::{Answer, Outcome, RecordedEntry, Request, STEP_ANSWER_BYTES, ScriptGrowth};
use raftkv_raft::{Bytes, Index, NodeId, Position, Term};

/// The recordings of unapplied entries may take this part of the free memory, within these bounds.
const RECORDINGS_PART: usize = 16;
const RECORDINGS_BYTES_MIN: usize = 1024 * 1024;
const RECORDINGS_BYTES_MAX: usize = 16 * 1024 * 1024;

/// A call of a script. Its owner must give it back to [`Node::answer_script`] or
/// [`Node::reroute_queue`].
#[derive(Debug)]
pub struct ScriptRequest {
    id: u64,
    origin: Origin,
    routing: Routing,
    pub call: Bytes,
    /// The term in which it counts as unplaced.
    unplaced_in: Option<Term>,
}

/// Where scripts run at the moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ScriptSite {
    /// Here, because this node leads this term.
    Leader(Term),
    /// At another node, or nowhere until a leader is known.
    Elsewhere,
}

impl ScriptRequest {
    /// The node that has forwarded it.
    pub fn peer(&self) -> Option<NodeId> {
        match self.origin {
            Origin::Client { .. } => None,
            Origin::Peer { node, .. } => Some(node),
        }
    }

    /// Ids rise in the order in which scripts arrive.
    pub fn id(&self) -> u64 {
        self.id
    }

    pub fn source(&self) -> RequestSource {
        source_of(self.origin, self.routing)
    }

    /// Whether later requests of its source may have passed it.
    pub fn is_placed(&self) -> bool {
        self.unplaced_in.is_none()
    }

    /// Whether the node that has forwarded it looks for its outcome in the log.
    pub fn is_traced(&self) -> bool {
        matches!(self.origin, Origin::Peer { term: Some(_), .. })
    }

    /// See [`super::fences::Retry::script`].
    pub(crate) fn caller(&self) -> Origin {
        self.origin
    }

    pub(super) fn into_submitted(self) -> Submitted {
        let ScriptRequest { origin, routing, call, .. } = self;
        Submitted { origin, submission: Submission::Script(call), routing }
    }
}

impl Node {
    pub(crate) fn accept_script(&mut self, origin: Origin, call: Bytes, routing: Routing) {
        let (id, source, term) = (self.next_id(), source_of(origin, routing), self.raft.term());
        let unplaced_in = self.raft.is_leader().then(|| self.queue.add_unplaced(source, term));
        self.queue.scripts.push(ScriptRequest { id, origin, routing, call, unplaced_in });
    }

    /// Whether the next script of this node's own client would be the next to run, and could run now.
    /// `users` is as in [`Node::request_as`].
    pub fn takes_script_at_once(&mut self, client: u64, users: Index) -> bool {
        self.is_ready_for(client, users)
            && !(self.is_gate_taken() || self.is_store_full() || self.has_much_index_debt())
    }

    /// Whether the applied state may answer a read that has just arrived, and that has to follow the
    /// entry `after`, without a further proof that this node leads. If so, the read is counted.
    #[inline]
    pub fn admit_read_at_once(&mut self, after: Index) -> bool {
        let has_lease = self.raft.has_read_lease() && self.divergence.is_none();
        let is_admitted = (has_lease || self.leads_alone()) && self.reads_at_once(after);
        self.tally.reads += u64::from(is_admitted);
        self.tally.lease_reads += u64::from(is_admitted && has_lease);
        is_admitted
    }

    /// The script has its entry, or will never have one. Later requests of its source may go on.
    pub fn place_script(&mut self, script: &mut ScriptRequest) {
        if let Some(term) = script.unplaced_in.take() {
            self.queue.place(script.source(), term);
        }
    }

    pub fn script_site(&self) -> ScriptSite {
        match self.raft.leader() {
            _ if self.is_leadership_unsettled() => ScriptSite::Elsewhere,
            Some(leader) if leader == self.raft.id() => ScriptSite::Leader(self.raft.term()),
            _ => ScriptSite::Elsewhere,
        }
    }

    /// The term of the leader that gets a call now.
    pub fn script_leader_term(&self) -> Option<Term> {
        self.present_leader().map(|leader| leader.term)
    }

    /// Frees a collection over the next turns, unless somebody shares it.
    pub fn discard_collection(&mut self, collection: Collection) {
        self.machine.discard_collection(collection);
    }

    /// This leader has just proposed the recorded entry at this index.
    pub fn add_recording(&mut self, index: Index, recorded: Box<RecordedEntry>) {
        let bytes_max = (self.free_memory_bytes() / RECORDINGS_PART)
            .clamp(RECORDINGS_BYTES_MIN, RECORDINGS_BYTES_MAX);
        self.machine.add_recording(Position { index, term: self.raft.term() }, recorded, bytes_max);
    }

    /// The scripts that have arrived since the last call, in order.
    pub fn take_scripts(&mut self) -> impl Iterator<Item = ScriptRequest> {
        self.queue.scripts.drain(..)
    }

    /// Whether the connection on which a peer has forwarded the script has ended. Then its client has an
    /// error already, and may have sent later commands, which the script must not follow.
    pub fn is_abandoned(&self, script: &ScriptRequest) -> bool {
        script.peer().is_some_and(|peer| !self.peers.is_connected_since(peer, script.id))
    }

    /// Whether the store has reached its limit, with the writes that are proposed.
    pub fn is_store_full(&self) -> bool {
        let bytes =
            || self.capacity.counted_bytes(self.machine.store()) + self.writes.growth_bytes();
        self.capacity.store_bytes_max().is_some_and(|limit| bytes() >= limit)
    }

    /// At the leader: proposes the effects of a script, ahead of the deferred writes. The script has met
    /// no due key, has kept Redis's rules for a full store, and has this `growth`.
    /// The entry carries `reply` to the node that has forwarded the script. A script in a session needs
    /// none, because it can be repeated.
    pub fn propose_for_script(
        &mut self,
        (ticket, script): (Ticket, &ScriptRequest),
        command: Bytes,
        growth: ScriptGrowth,
        reply: Option<Outcome>,
    ) {
        let mut encoded = Vec::new();
        if let Some(outcome) = reply {
            encoded.reserve(outcome.value_bytes() + STEP_ANSWER_BYTES);
            outcome.encode(&mut encoded);
        }
        let caller = match Caller::of(script.origin, script.routing) {
            Caller::Own { client, .. } => Caller::Own { client, script: Some(script) },
            Caller::Peer { node, id, term, .. } if !encoded.is_empty() => {
                Caller::Peer { node, id, term, reply: &encoded }
            }
            Caller::Peer { .. } | Caller::Untraced => Caller::Untraced,
        };
        let origin = self.client_origin(ticket);
        match self.check_command(&command, Writer::Script { growth_bytes: growth.bytes() }) {
            Ok(checked) => {
                self.note_next_write(script.source(), &checked);
                self.propose(origin, command, &checked, caller);
            }
            Err(failure) => self.answer(origin, Answer::Failed(failure)),
        }
    }

    /// At the leader: a read that sees the state after the entry `after`, or after a later committed
    /// one. The script has seen the whole log, so it has missed no write that a follower has committed.
    pub fn read_for_script(&mut self, ticket: Ticket, read: Request, after: Index) {
        let origin = self.client_origin(ticket);
        // The script has seen only a part of the keys.
        if self.machine.is_loading_exclusively() {
            return self.answer(origin, Answer::Failed(raftkv_kv::Failure::loading()));
        }
        self.begin_read(origin, read, after, None);
    }

    /// After a failure for this ticket: whether its script needs no answer, because it runs again.
    pub fn has_repeated_script(&mut self, ticket: Ticket) -> bool {
        self.recovery.repeated_scripts.extract_if(.., |it| *it == ticket).count() > 0
    }

    pub fn answer_script(&mut self, mut script: ScriptRequest, answer: Answer) {
        self.place_script(&mut script);
        self.answer(script.origin, answer);
    }

    /// Scripts run elsewhere now. These have had no effect, and go there with the lanes behind them.
    pub fn reroute_queue(&mut self, scripts: Vec<ScriptRequest>) {
        let scripts = scripts.into_iter().map(ScriptRequest::into_submitted);
        for request in scripts.chain(self.queue.take_all()) {
            self.put_back(request);
        }
    }

    /// At the leader: a script waits until the log is applied.
    pub fn defer_writes(&mut self) {
        self.queue.defers_writes = true;
    }

    pub fn resume_writes(&mut self) {
        // Scripts that never stop coming must not keep keys and leases alive.
        if std::mem::take(&mut self.queue.defers_writes)
            && self.raft.is_leader()
            && !self.is_leadership_unsettled()
            && !self.machine.is_applying()
        {
            self.remove_expired();
            self.end_leases();
        }
    }
}
