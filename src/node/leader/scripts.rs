//! Scripts on their way to the node that runs them, and the writes that wait for them.
//!
//! This node cannot run a script: that needs an interpreter and a clock. It routes a call of a script
//! like any write, and where it would propose a write, it hands the call to its caller. The call itself
//! never gets into the log.
//!
//! A script is *unplaced* until its place in the log is decided. Later requests of the same source wait
//! behind it in the source's *lane*, mostly within one turn. A source is a client of any node. All
//! clients of an older peer count as one. Other sources go on.
//!
//! The leader defers the writes of all sources, in the same lanes, while a script needs the whole log
//! applied, and while its gate is closed (`gate.rs`).

use crate::kv::collections::Collection;
use crate::kv::redis::Recording;
use crate::kv::{Answer, Outcome, Request, STEP_ANSWER_BYTES, ScriptGrowth};
use crate::node::checks::Writer;
use crate::node::leader::proposals::Caller;
use crate::node::memory::growth::counted_bytes;
use crate::node::{Feature, Node, Origin, Routing, ScriptCall, Submission, Submitted, Ticket};
use crate::raft::{Bytes, Index, NodeId, Position, Term};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

/// The peer that has forwarded a request, if any, and the number of the client.
pub(crate) type RequestSource = (Option<NodeId>, u64);

type Lanes = BTreeMap<RequestSource, VecDeque<Submitted>>;

#[derive(Debug, Default)]
pub(in crate::node) struct ScriptRouting {
    /// The caller takes scripts. Otherwise their calls are malformed commands.
    pub is_enabled: bool,
    /// Calls that the caller has not taken yet.
    arrived: Vec<ScriptRequest>,
    pub defers_writes: bool,
    /// How many scripts of each source are unplaced.
    unplaced: BTreeMap<RequestSource, usize>,
    /// The requests that wait, and how many they are.
    lanes: Lanes,
    pub queued: usize,
    /// The lanes in the order in which they go on, without those that follow an unplaced script.
    /// A source may remain here after its lane has ended.
    pub turns: VecDeque<RequestSource>,
    /// The term in which this node has begun the lanes as the leader.
    term: Term,
    /// The tickets of entries that were lost, and whose scripts this node has routed again.
    pub repeated: Vec<Ticket>,
}

/// A call of a script. Its owner must give it back to [`Node::answer_script`] or
/// [`Node::reroute_script`].
#[derive(Debug)]
pub(crate) struct ScriptRequest {
    id: u64,
    origin: Origin,
    routing: Routing,
    pub call: Bytes,
    needs: Feature,
    /// The [`ScriptRouting::term`] in which it counts as unplaced.
    unplaced_in: Option<Term>,
}

/// Where scripts run at the moment.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ScriptSite {
    /// Here, because this node leads this term.
    Leader(Term),
    /// Here, because the leader is too old to run the scripts of other nodes.
    UnderOlderLeader,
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
    pub(in crate::node) fn caller(&self) -> (Origin, Feature) {
        (self.origin, self.needs)
    }

    pub fn routing(&self) -> Routing {
        self.routing
    }

    fn into_submitted(self) -> Submitted {
        let ScriptRequest { origin, routing, call: bytes, needs, .. } = self;
        Submitted { origin, submission: Submission::Script(ScriptCall { bytes, needs }), routing }
    }
}

#[inline]
pub(super) fn source_of(origin: Origin, routing: Routing) -> RequestSource {
    match (origin, routing) {
        (Origin::Peer { node, client, .. }, _) => (Some(node), client),
        (Origin::Client { .. }, Routing::Forward { client, .. }) => (None, client),
        (Origin::Client { .. }, Routing::Redirect) => (None, 0),
    }
}

impl ScriptRouting {
    #[cfg(feature = "simulation")]
    pub fn origins(&self) -> impl Iterator<Item = Origin> {
        let queued = self.lanes.values().flatten().map(|it| it.origin);
        self.arrived.iter().map(|script| script.origin).chain(queued)
    }

    pub fn waiting(&self) -> usize {
        self.arrived.len() + self.queued
    }

    #[inline]
    fn has_lanes(&self) -> bool {
        self.queued > 0 || !self.unplaced.is_empty()
    }

    /// Whether a write of this source would wait behind something.
    #[inline]
    pub fn has_lane(&self, source: RequestSource) -> bool {
        self.has_lanes()
            && (self.lanes.contains_key(&source) || self.unplaced.contains_key(&source))
    }

    /// Whether the request has to wait behind earlier ones of its source.
    #[inline]
    pub fn is_behind(&self, request: &Submitted) -> bool {
        self.has_lanes() && self.follows(request, &self.lanes)
    }

    fn follows(&self, request: &Submitted, lanes: &Lanes) -> bool {
        let source = source_of(request.origin, request.routing);
        // The caller runs the scripts of a source in their order.
        let Some(request) = request.submission.request() else {
            return lanes.contains_key(&source);
        };
        let sees_keys =
            !matches!(request, Request::Lease(_) | Request::Member(_)) && !request.is_barrier();
        // A peer orders its own reads.
        let follows_scripts = request.is_write() || source.0.is_none();
        sees_keys
            && (lanes.contains_key(&source)
                || (follows_scripts && self.unplaced.contains_key(&source)))
    }

    /// The first request of the lane whose turn it is. It counts as queued until
    /// [`ScriptRouting::count_out`].
    pub fn take_next(&mut self) -> Option<(RequestSource, Submitted)> {
        loop {
            let source = self.turns.pop_front()?;
            let first = self.lanes.get(&source).and_then(VecDeque::front);
            if first.is_some_and(|first| !self.follows(first, &Lanes::new())) {
                return Some((source, self.lanes.get_mut(&source)?.pop_front()?));
            }
        }
    }

    /// Undoes [`ScriptRouting::take_next`].
    pub fn put_first(&mut self, source: RequestSource, request: Submitted) {
        self.lanes.entry(source).or_default().push_front(request);
        self.turns.push_front(source);
    }

    /// Returns whether the lane has further requests. It then stays first.
    pub fn count_out(&mut self, source: RequestSource) -> bool {
        self.queued -= 1;
        let goes_on = self.lanes.get(&source).is_some_and(|lane| !lane.is_empty());
        if goes_on {
            self.turns.push_front(source);
        } else {
            self.lanes.remove(&source);
        }
        goes_on
    }

    pub fn take_waiting(&mut self) -> Vec<Submitted> {
        self.unplaced.clear();
        self.turns.clear();
        self.queued = 0;
        self.term = 0;
        let queued = std::mem::take(&mut self.lanes).into_values().flatten();
        self.arrived.drain(..).map(ScriptRequest::into_submitted).chain(queued).collect()
    }
}

impl Node {
    /// The caller promises to call [`Node::take_scripts`] in every turn.
    pub(crate) fn enable_scripts(&mut self) {
        self.scripts.is_enabled = true;
    }

    fn runs_scripts_under(&self, leader: NodeId) -> bool {
        self.peers.contains(leader) && !self.peer_has(leader, Feature::ForwardedScripts)
    }

    pub(in crate::node) fn accept_script(
        &mut self,
        origin: Origin,
        call: ScriptCall,
        routing: Routing,
    ) {
        let ScriptCall { bytes: call, needs } = call;
        let (id, unplaced_in) = (self.next_id(), self.raft.is_leader().then(|| self.lane_term()));
        if unplaced_in.is_some() {
            *self.scripts.unplaced.entry(source_of(origin, routing)).or_default() += 1;
        }
        self.scripts.arrived.push(ScriptRequest { id, origin, routing, call, needs, unplaced_in });
    }

    fn lane_term(&mut self) -> Term {
        if !self.scripts.has_lanes() {
            self.scripts.term = self.raft.term();
        }
        self.scripts.term
    }

    /// The request waits in the lane of its source. Returns the length of the requested value in bytes.
    pub(in crate::node) fn queue_in_lane(&mut self, held: Submitted) -> usize {
        self.lane_term();
        let value_bytes = self.value_bytes_of(&held.submission);
        let source = source_of(held.origin, held.routing);
        let lane = self.scripts.lanes.entry(source).or_default();
        if lane.is_empty() {
            self.scripts.turns.push_back(source);
        }
        lane.push_back(held);
        self.scripts.queued += 1;
        value_bytes
    }

    /// The script has its entry, or will never have one. Later requests of its source may go on.
    pub(crate) fn place_script(&mut self, script: &mut ScriptRequest) {
        if script.unplaced_in.take() == Some(self.scripts.term)
            && let Entry::Occupied(mut count) = self.scripts.unplaced.entry(script.source())
        {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
                if self.has_queued(script.source()) {
                    self.scripts.turns.push_back(script.source());
                }
            }
        }
    }

    /// Whether requests wait in the lane of this source.
    pub(crate) fn has_queued(&self, source: RequestSource) -> bool {
        self.scripts.lanes.contains_key(&source)
    }

    /// Whether the lanes are those of a term that this node no longer leads.
    #[inline]
    pub(crate) fn has_lost_lanes(&self) -> bool {
        self.scripts.has_lanes()
            && !(self.raft.is_leader() && self.raft.term() == self.scripts.term)
    }

    pub(crate) fn script_site(&self) -> ScriptSite {
        match self.raft.leader() {
            _ if self.is_holding() => ScriptSite::Elsewhere,
            Some(leader) if leader == self.raft.id() => ScriptSite::Leader(self.raft.term()),
            Some(leader) if self.runs_scripts_under(leader) => ScriptSite::UnderOlderLeader,
            _ => ScriptSite::Elsewhere,
        }
    }

    /// The term of the leader that gets a call now.
    pub(crate) fn script_leader_term(&self) -> Option<Term> {
        self.present_leader().map(|leader| leader.term)
    }

    /// Frees a collection over the next turns, unless somebody shares it.
    pub(crate) fn discard_collection(&mut self, collection: Collection) {
        self.machine.discard_collection(collection);
    }

    /// The entry at this position has the steps of the recorded script.
    pub(crate) fn add_recording(&mut self, entry: Position, recording: Recording) {
        self.machine.add_recording(entry, recording);
    }

    pub(crate) fn has_scripts(&self) -> bool {
        !self.scripts.arrived.is_empty()
    }

    /// The scripts that have arrived since the last call, in order.
    pub(crate) fn take_scripts(&mut self) -> impl Iterator<Item = ScriptRequest> {
        self.scripts.arrived.drain(..)
    }

    /// Whether the connection on which a peer has forwarded the script has ended. Then its client has an
    /// error already, and may have sent later commands, which the script must not follow.
    pub(crate) fn is_abandoned(&self, script: &ScriptRequest) -> bool {
        script.peer().is_some_and(|peer| !self.peers.is_connected_since(peer, script.id))
    }

    /// Whether the store has reached its limit, with the writes that are proposed.
    pub(crate) fn is_store_full(&self) -> bool {
        let bytes = || counted_bytes(self.machine.store()) + self.writes.growth_bytes();
        self.capacity.store_bytes_max().is_some_and(|limit| bytes() >= limit)
    }

    /// At the leader: proposes the effects of a script, ahead of the deferred writes. The script has met
    /// no due key, has kept Redis's rules for a full store, and has this `growth`.
    /// The entry carries `reply` to the node that has forwarded the script. A script in a session needs
    /// none, because it can be repeated.
    pub(crate) fn propose_for_script(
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
    pub(crate) fn read_for_script(&mut self, ticket: Ticket, read: Request, after: Index) {
        let origin = self.client_origin(ticket);
        // The script has seen only a part of the keys.
        if self.machine.is_loading_exclusively() {
            return self.answer(origin, Answer::Failed(crate::kv::Failure::loading()));
        }
        self.begin_read(origin, read, after, None);
    }

    /// After a failure for this ticket: whether its script needs no answer, because it runs again.
    pub(crate) fn has_repeated_script(&mut self, ticket: Ticket) -> bool {
        self.scripts.repeated.extract_if(.., |it| *it == ticket).count() > 0
    }

    pub(crate) fn answer_script(&mut self, mut script: ScriptRequest, answer: Answer) {
        self.place_script(&mut script);
        self.answer(script.origin, answer);
    }

    /// The script has had no effect, and scripts run elsewhere now.
    pub(crate) fn reroute_script(&mut self, mut script: ScriptRequest) {
        self.place_script(&mut script);
        self.put_back(script.into_submitted());
    }

    /// Like `reroute_script`, but for all that wait, and for the lanes behind them.
    pub(crate) fn reroute_scripts(&mut self, scripts: Vec<ScriptRequest>) {
        self.scripts.defers_writes = false;
        let scripts = scripts.into_iter().map(ScriptRequest::into_submitted);
        for request in scripts.chain(self.scripts.take_waiting()) {
            self.put_back(request);
        }
    }

    pub(crate) fn defers_writes(&self) -> bool {
        self.scripts.defers_writes
    }

    pub(crate) fn has_lanes(&self) -> bool {
        self.scripts.has_lanes()
    }

    /// At the leader: a script waits until the log is applied.
    pub(crate) fn defer_writes(&mut self) {
        self.scripts.defers_writes = true;
    }
}
