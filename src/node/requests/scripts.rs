//! Scripts on their way to the node that runs them, and the writes that wait for them.
//!
//! This node cannot run a script: that needs an interpreter and a clock. It routes a call of a script
//! like any write, and where it would propose a write, it hands the call to its caller. The call itself
//! never gets into the log.
//!
//! A script must see the result of every entry before its own. So while a script waits at the leader,
//! the leader defers new writes, and the entries that it has proposed get applied. It does the same
//! while only applying them can tell whether the store is full.

use super::{Caller, overloaded};
use crate::kv::collections::Collection;
use crate::kv::{Answer, COLLECTIONS_LEVEL, FeatureLevel, Outcome, Request};
use crate::node::{HeldRequest, Node, Origin, Routing, Ticket};
use crate::raft::{Bytes, Index, NodeId, Term};
use std::collections::VecDeque;

/// The first byte of a [`Request::Write`] that calls a script. No command of the log begins with it.
/// A call names its user, so only nodes may send one: the protocol of clients takes it for malformed.
pub(crate) const SCRIPT_CALL: u8 = 0x3f;
/// Like `SCRIPT_CALL`, but from version 7 on, for a call with a database, in a pipeline, or with a
/// transaction.
pub(crate) const NEWER_SCRIPT_CALL: u8 = 0x3e;
/// From this version of the protocol on, a leader runs the scripts of its followers.
const SCRIPTS_VERSION: FeatureLevel = 5;

/// Scripts may take the store beyond its limit by this part of it, or by so many bytes if that is more.
/// Past that, only those go on that leave it no larger.
const BEYOND_LIMIT_PART: usize = 16;
const BEYOND_LIMIT_BYTES_MIN: usize = 1024 * 1024;

#[derive(Debug, Default)]
pub(in crate::node) struct ScriptRouting {
    /// The caller takes scripts. Otherwise their calls are malformed commands.
    pub is_enabled: bool,
    /// Calls that the caller has not taken yet.
    arrived: Vec<ScriptRequest>,
    pub defers_writes: bool,
    /// Writes, and reads from the first one on that needs an entry to remove due keys. Each has the
    /// tick at which it came.
    deferred: VecDeque<(HeldRequest, u64)>,
    has_deferred_read: bool,
    /// The entry that is being proposed is a script's, and a full store accepts it.
    pub is_exempt: bool,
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

    /// Scripts of one connection have the same. The leader cannot tell the clients of a peer apart.
    pub fn source(&self) -> (Option<NodeId>, u64) {
        match (self.peer(), self.routing) {
            (None, Routing::Forward { client, .. }) => (None, client),
            (peer, _) => (peer, 0),
        }
    }

    /// Whether the node that has forwarded it looks for its outcome in the log.
    pub fn is_traced(&self) -> bool {
        matches!(self.origin, Origin::Peer { term: Some(_), .. })
    }

    /// The ticket of its client, if that is one of this node, and the version of the users.
    pub(super) fn caller(&self) -> Option<(Ticket, Index)> {
        let Origin::Client { ticket, users } = self.origin else { return None };
        Some((ticket, users))
    }

    pub fn routing(&self) -> Routing {
        self.routing
    }

    fn into_held(self) -> HeldRequest {
        let ScriptRequest { origin, routing, call, .. } = self;
        HeldRequest { origin, request: Request::Write { command: call }, routing }
    }
}

/// Whether the request is a call that nodes below version 7 do not understand.
pub(in crate::node) fn is_newer_call(request: &Request) -> bool {
    matches!(request, Request::Write { command } if command.first() == Some(&NEWER_SCRIPT_CALL))
}

impl ScriptRouting {
    #[inline]
    pub fn is_call(&self, request: &Request) -> bool {
        matches!(request, Request::Write { command }
            if matches!(command.first(), Some(&(SCRIPT_CALL | NEWER_SCRIPT_CALL))))
            && self.is_enabled
    }

    pub fn waiting(&self) -> usize {
        self.arrived.len() + self.deferred.len()
    }

    /// Whether a read has to wait with the writes. Reads keep their order, except those that see no key.
    #[inline]
    pub fn defers_read(&self, read: &Request, meets_due_key: bool) -> bool {
        let sees_keys = || !matches!(read, Request::Lease(_)) && *read != Request::barrier();
        self.defers_writes && (meets_due_key || (self.has_deferred_read && sees_keys()))
    }

    pub fn defer(&mut self, held: HeldRequest, now_ticks: u64) {
        self.has_deferred_read |= !held.request.is_write();
        self.deferred.push_back((held, now_ticks));
    }

    fn take_deferred(&mut self) -> Vec<HeldRequest> {
        self.has_deferred_read = false;
        std::mem::take(&mut self.deferred).into_iter().map(|(held, _)| held).collect()
    }

    pub fn take_waiting(&mut self) -> Vec<HeldRequest> {
        let deferred = self.take_deferred();
        self.arrived.drain(..).map(ScriptRequest::into_held).chain(deferred).collect()
    }
}

impl Node {
    /// The caller promises to call [`Node::take_scripts`] in every turn.
    pub(crate) fn enable_scripts(&mut self) {
        self.scripts.is_enabled = true;
    }

    pub(in crate::node) fn runs_scripts_under(&self, leader: NodeId) -> bool {
        let version = self.peers.get(leader).map(|peer| peer.version);
        leader == self.raft.id() || version.is_some_and(|version| version < SCRIPTS_VERSION)
    }

    pub(in crate::node) fn accept_script(&mut self, origin: Origin, call: Bytes, routing: Routing) {
        let id = self.next_id();
        self.scripts.arrived.push(ScriptRequest { id, origin, routing, call });
        self.scripts.defers_writes = self.raft.is_leader();
    }

    pub(crate) fn script_site(&self) -> ScriptSite {
        match self.raft.leader() {
            _ if !self.routes_at_once() => ScriptSite::Elsewhere,
            Some(leader) if leader == self.raft.id() => ScriptSite::Leader(self.raft.term()),
            Some(leader) if self.runs_scripts_under(leader) => ScriptSite::UnderOlderLeader,
            _ => ScriptSite::Elsewhere,
        }
    }

    /// The present term, if a call goes to its leader at once, which keeps the order of a pipeline.
    pub(crate) fn script_pipeline_term(&self) -> Option<Term> {
        let (leader, term) = self.present_leader().filter(|_| self.routes_at_once())?;
        let is_older = self.peers.get(leader).is_some_and(|it| it.version < COLLECTIONS_LEVEL);
        (!is_older).then_some(term)
    }

    /// Frees a collection over the next turns, unless somebody shares it.
    pub(crate) fn discard_collection(&mut self, collection: Collection) {
        self.machine.discard_collection(collection);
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
        self.store_reaches(|limit| limit)
    }

    /// Whether the store is full only if the proposed writes add as much as they may at most.
    #[inline]
    pub(crate) fn is_space_in_doubt(&self) -> bool {
        let doubtful = self.writes.doubtful_bytes();
        doubtful > 0
            && self.store_reaches(|it| it.saturating_sub(doubtful))
            && !self.is_store_full()
    }

    fn store_reaches(&self, bound: impl FnOnce(usize) -> usize) -> bool {
        let bytes = || self.machine.store().stored_bytes() + self.writes.growth_bytes();
        self.capacity.store_bytes_max().is_some_and(|limit| bytes() >= bound(limit))
    }

    /// At the leader: proposes the effects of a script, ahead of the deferred writes. The script has met
    /// no due key, has kept Redis's rules for a full store, and makes the store larger by these bytes.
    /// The entry carries `reply` to the node that has forwarded the script. A script in a session needs
    /// none, because it can be repeated.
    pub(crate) fn propose_for_script(
        &mut self,
        (ticket, script): (Ticket, &ScriptRequest),
        command: Bytes,
        growth_bytes: usize,
        reply: Option<Outcome>,
    ) {
        let mut encoded = Vec::new();
        reply.iter().for_each(|outcome| outcome.encode(&mut encoded));
        let caller = match Caller::of(script.origin, script.routing) {
            Caller::Own { client, .. } => Caller::Own { client, script: Some(script) },
            Caller::Peer { node, id, term, .. } if reply.is_some() => {
                Caller::Peer { node, id, term, reply: &encoded }
            }
            Caller::Peer { .. } | Caller::Untraced => Caller::Untraced,
        };
        let origin = self.client_origin(ticket);
        let beyond =
            |it: usize| it.saturating_add((it / BEYOND_LIMIT_PART).max(BEYOND_LIMIT_BYTES_MIN));
        let has_space = growth_bytes == 0 || !self.store_reaches(beyond);
        self.scripts.is_exempt = has_space && !self.capacity.is_disk_low();
        match self.check_measured_command(&command, Some(growth_bytes)) {
            Ok(checked) => self.propose(origin, command, checked, caller),
            Err(failure) => self.answer(origin, Answer::Failed(failure)),
        }
        self.scripts.is_exempt = false;
    }

    /// At the leader: a read that sees the state after the entry `after`, or after a later committed
    /// one.
    pub(crate) fn read_for_script(&mut self, ticket: Ticket, read: Request, after: Index) {
        self.begin_read(self.client_origin(ticket), read, after, None);
    }

    /// After a failure for this ticket: whether its script needs no answer, because it runs again.
    pub(crate) fn has_repeated_script(&mut self, ticket: Ticket) -> bool {
        self.scripts.repeated.extract_if(.., |it| *it == ticket).count() > 0
    }

    pub(crate) fn answer_script(&mut self, script: ScriptRequest, answer: Answer) {
        self.answer(script.origin, answer);
    }

    /// The script has had no effect, and scripts run elsewhere now.
    pub(crate) fn reroute_script(&mut self, script: ScriptRequest) {
        let HeldRequest { origin, request, routing } = script.into_held();
        self.handle_request(origin, request, routing);
    }

    /// Like `reroute_script`, but for all that wait. They came before the requests that this node holds.
    pub(crate) fn reroute_scripts(&mut self, scripts: Vec<ScriptRequest>) {
        if self.is_holding() || !self.held.is_empty() {
            self.held.prepend(scripts.into_iter().map(ScriptRequest::into_held));
            self.queue_held_behind();
        } else {
            scripts.into_iter().for_each(|script| self.reroute_script(script));
        }
    }

    pub(crate) fn defers_writes(&self) -> bool {
        self.scripts.defers_writes
    }

    pub(crate) fn has_deferred_writes(&self) -> bool {
        !self.scripts.deferred.is_empty()
    }

    /// At the leader: a script waits until the log is applied.
    pub(crate) fn defer_writes(&mut self) {
        self.scripts.defers_writes = true;
    }

    /// Proposes the writes that have waited for scripts. If this node cannot do so any more, they are
    /// the first to go to the next leader.
    pub(crate) fn release_writes(&mut self) {
        if !std::mem::take(&mut self.scripts.defers_writes) && !self.has_deferred_writes() {
            return;
        }
        if !self.raft.is_leader() || self.is_holding() {
            return self.held.prepend(self.scripts.take_deferred());
        }
        // Scripts that never stop coming must not keep keys and leases alive.
        self.remove_expired();
        self.end_leases();
        let mut deferred = std::mem::take(&mut self.scripts.deferred);
        while let Some((held, since)) = deferred.pop_front() {
            let is_in_doubt = held.request.is_write() && self.is_space_in_doubt();
            // A follower gives up after twice that time, and would not know the outcome.
            if is_in_doubt && self.now_ticks < since + self.config.forward_timeout_ticks / 2 {
                deferred.push_front((held, since));
                self.scripts.deferred = deferred;
                return self.defer_writes();
            }
            let HeldRequest { origin, request, routing } = held;
            let checked = match is_in_doubt {
                true => Err(overloaded("the writes before this one may fill the store".to_owned())),
                false => self.check(&request),
            };
            match checked {
                Ok(checked) if request.is_write() => {
                    self.take_write(origin, request, routing, checked)
                }
                Ok(_) => drop(self.take_read(origin, request, routing)),
                Err(failure) => self.answer(origin, Answer::Failed(failure)),
            }
        }
        self.scripts.has_deferred_read = false;
    }
}
