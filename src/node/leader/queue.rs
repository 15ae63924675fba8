//! The one place in which requests wait at the leader: writes of every protocol, scripts, and the reads
//! that follow them.
//!
//! Each *source* has a *lane*, which keeps the order of its requests. A source is a client of any node.
//! A request that need not wait passes no lane. It waits:
//!
//! - behind earlier requests in its lane;
//! - while load has closed the gate (`gate.rs`);
//! - behind an *unplaced* script of its source, which is one whose place in the log is not decided yet
//!   (`scripts.rs`), mostly within one turn;
//! - while the writes of all sources are deferred, because a script needs the whole log applied.
//!
//! The node releases the lanes one after the other (`release.rs`).

use super::scripts::ScriptRequest;
use crate::{Origin, Routing, Submitted};
use raftkv_kv::Request;
use raftkv_raft::{Index, NodeId, Term};
use std::collections::btree_map::Entry;
use std::collections::{BTreeMap, VecDeque};

/// The peer that has forwarded a request, if any, and the number of the client.
pub type RequestSource = (Option<NodeId>, u64);

#[inline]
pub(super) fn source_of(origin: Origin, routing: Routing) -> RequestSource {
    match (origin, routing) {
        (Origin::Peer { node, client, .. }, _) => (Some(node), client),
        (Origin::Client { .. }, Routing::Forward { client, .. }) => (None, client),
        (Origin::Client { .. }, Routing::Redirect) => (None, 0),
    }
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Gate {
    /// Only the load of the pending writes can close it.
    #[default]
    Clear,
    /// Load has closed it, so the lanes go before new requests.
    LanesFirst,
    /// It is closed until this entry is applied, and the lanes go first after that.
    Awaits(Index),
}

#[derive(Debug, Default)]
pub struct LeaderQueue {
    /// No lane is empty.
    lanes: BTreeMap<RequestSource, VecDeque<Submitted>>,
    /// The number of requests in all lanes.
    queued: usize,
    /// The lanes in the order of their release. One that follows an unplaced script may be missing, and
    /// one that has ended may remain.
    order: VecDeque<RequestSource>,
    pub(super) gate: Gate,
    pub(super) defers_writes: bool,
    /// Scripts that have passed the gate, and that the runner has not taken yet.
    pub(super) scripts: Vec<ScriptRequest>,
    /// How many scripts of each source are unplaced.
    unplaced: BTreeMap<RequestSource, usize>,
    /// The term in which this node has begun the lanes as the leader.
    term: Option<Term>,
}

impl LeaderQueue {
    /// Whether no request waits in a lane, and no script is unplaced.
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.queued == 0 && self.unplaced.is_empty()
    }

    /// The requests in the lanes, and the scripts that the runner has not taken yet.
    pub fn waiting(&self) -> usize {
        self.queued + self.scripts.len()
    }

    pub fn has_scripts(&self) -> bool {
        !self.scripts.is_empty()
    }

    pub fn defers_writes(&self) -> bool {
        self.defers_writes
    }

    pub fn has_lane(&self, source: RequestSource) -> bool {
        self.lanes.contains_key(&source)
    }

    /// Whether any request waits in a lane, or any new write would.
    #[inline]
    pub(crate) fn delays_requests(&self) -> bool {
        self.defers_writes || self.queued > 0
    }

    /// Whether a write of this source would wait behind something.
    #[inline]
    pub(crate) fn delays_writes_of(&self, source: RequestSource) -> bool {
        !self.is_empty() && (self.has_lane(source) || self.unplaced.contains_key(&source))
    }

    /// Whether the request has to wait behind earlier ones of its source.
    #[inline]
    pub(super) fn is_behind(&self, request: &Submitted) -> bool {
        !self.is_empty()
            && request.submission.request().is_none_or(sees_keys)
            && (self.has_lane(source_of(request.origin, request.routing))
                || self.follows_script(request))
    }

    fn follows_script(&self, request: &Submitted) -> bool {
        let source = source_of(request.origin, request.routing);
        // The runner keeps the scripts of a source in their order, and a peer orders its own reads.
        let follows = |it: &Request| sees_keys(it) && (it.is_write() || source.0.is_none());
        request.submission.request().is_some_and(follows) && self.unplaced.contains_key(&source)
    }

    /// Whether [`LeaderQueue::pop`] has a lane to look at.
    pub(super) fn may_pop(&self) -> bool {
        !self.order.is_empty()
    }

    /// Whether the queue has requests of another term than the one that this node leads, if any.
    #[inline]
    pub(super) fn is_outdated(&self, led_term: Option<Term>) -> bool {
        !self.is_empty() && self.term != led_term
    }

    fn begin(&mut self, term: Term) -> Term {
        if self.is_empty() {
            self.term = None;
        }
        *self.term.get_or_insert(term)
    }

    /// This node leads the `term`.
    pub(super) fn push(&mut self, request: Submitted, term: Term) {
        self.begin(term);
        let source = source_of(request.origin, request.routing);
        let lane = self.lanes.entry(source).or_default();
        if lane.is_empty() {
            self.order.push_back(source);
        }
        lane.push_back(request);
        self.queued += 1;
    }

    /// The first request of the first lane that follows no unplaced script. That lane stays first.
    pub(super) fn pop(&mut self) -> Option<(RequestSource, Submitted)> {
        let source = loop {
            let source = *self.order.front()?;
            if self.lanes.get(&source).is_some_and(|lane| !self.follows_script(&lane[0])) {
                break source;
            }
            self.order.pop_front();
        };
        let lane = self.lanes.get_mut(&source)?;
        let request = lane.pop_front()?;
        if lane.is_empty() {
            self.lanes.remove(&source);
            self.order.pop_front();
        }
        self.queued -= 1;
        Some((source, request))
    }

    /// Undoes [`LeaderQueue::pop`].
    pub(super) fn put_first(&mut self, source: RequestSource, request: Submitted) {
        let lane = self.lanes.entry(source).or_default();
        if lane.is_empty() {
            self.order.push_front(source);
        }
        lane.push_front(request);
        self.queued += 1;
    }

    /// The first lane has had its share, and goes last.
    pub(super) fn rotate(&mut self) {
        self.order.rotate_left(self.order.len().min(1));
    }

    /// This node leads the `term`. Returns the one to give to [`LeaderQueue::place`].
    pub(super) fn add_unplaced(&mut self, source: RequestSource, term: Term) -> Term {
        let term = self.begin(term);
        *self.unplaced.entry(source).or_default() += 1;
        term
    }

    pub(super) fn place(&mut self, source: RequestSource, term: Term) {
        if self.term == Some(term)
            && let Entry::Occupied(mut count) = self.unplaced.entry(source)
        {
            *count.get_mut() -= 1;
            if *count.get() == 0 {
                count.remove();
                if self.has_lane(source) {
                    self.order.push_back(source);
                }
            }
        }
    }

    /// Leaves the gate as it is, because it waits for entries that are in the log.
    pub(crate) fn take_all(&mut self) -> impl Iterator<Item = Submitted> + use<> {
        let empty = LeaderQueue { gate: self.gate, ..LeaderQueue::default() };
        let LeaderQueue { scripts, lanes, .. } = std::mem::replace(self, empty);
        scripts.into_iter().map(ScriptRequest::into_submitted).chain(lanes.into_values().flatten())
    }

    #[cfg(feature = "simulation")]
    pub(crate) fn origins(&self) -> impl Iterator<Item = Origin> {
        let queued = self.lanes.values().flatten().map(|it| it.origin);
        self.scripts.iter().map(ScriptRequest::caller).chain(queued)
    }
}

#[inline]
fn sees_keys(request: &Request) -> bool {
    !matches!(request, Request::Lease(_) | Request::Member(_)) && !request.is_barrier()
}
