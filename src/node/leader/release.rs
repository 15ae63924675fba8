//! Takes requests out of the leader's queue, once per turn and between scripts.
//!
//! A lane goes on until it ends, or up to a request that has to follow an unplaced script. It goes last
//! once it has closed the gate, so one pipeline keeps no other client waiting.

use super::queue::{Gate, RequestSource};
use crate::checks::Checked;
use crate::{Node, Submitted};
use raftkv_kv::{Answer, Request};
use raftkv_raft::{Bytes, Index};

/// A builder that is next. Its owner must give it back to [`Node::release_builder`].
#[derive(Debug)]
pub struct Builder {
    source: RequestSource,
    request: Submitted,
    checked: Checked,
}

#[derive(Debug, Clone, Copy)]
pub enum BuilderSize {
    /// It was tried on the state at the end of the log, and shares its commit.
    Small { growth_bytes: usize },
    /// Nothing bounds its result, so it runs alone.
    Large,
}

impl Builder {
    pub fn command(&self) -> Option<&Bytes> {
        if let Request::Write { command } = self.request.submission.request()? {
            Some(command)
        } else {
            None
        }
    }
}

impl Node {
    /// Whether [`Node::release_queue`] has anything to do.
    #[inline]
    pub(crate) fn may_release_queue(&self) -> bool {
        !self.queue.is_empty()
            && (self.has_lost_lanes()
                || (self.queue.may_pop() && self.serves_queue() && !self.is_gate_closed()))
    }

    fn serves_queue(&self) -> bool {
        self.raft.is_leader() && !self.is_leadership_unsettled() && !self.queue.defers_writes
    }

    /// Whether the lanes are those of a term that this node no longer leads.
    #[inline]
    pub fn has_lost_lanes(&self) -> bool {
        self.queue.is_outdated(self.raft.is_leader().then(|| self.raft.term()))
    }

    /// Releases all that may pass the gate. `try_builder` returns whether the turn has time for another
    /// builder. The lanes of a lost term return to their clients, so the runner must have given back its
    /// scripts, which precede them.
    pub fn release_queue(&mut self, mut try_builder: impl FnMut(&mut Node, Builder) -> bool) {
        if self.has_lost_lanes() {
            return self.reroute_queue(Vec::new());
        }
        while let Some(builder) = self.release_up_to_builder() {
            if !try_builder(self, builder) {
                return self.queue.rotate();
            }
        }
    }

    /// Releases all that may pass the gate, for a caller that cannot try builders: each counts as large.
    pub fn release_queue_untried(&mut self) {
        self.release_queue(|node, builder| {
            node.release_builder(builder, BuilderSize::Large);
            true
        });
    }

    fn release_up_to_builder(&mut self) -> Option<Builder> {
        if !self.serves_queue() {
            return None;
        }
        let mut served = None;
        while !self.is_gate_closed() {
            self.queue.gate = Gate::Clear;
            let (source, mut request) = self.queue.pop()?;
            match self.check_limits(&mut request) {
                Ok(checked) if checked.builds => return Some(Builder { source, request, checked }),
                Ok(checked) => {
                    self.execute_at_leader(request, &checked);
                    served = Some(source);
                }
                Err(failure)
                    if failure.is_store_full()
                        && self.await_space(self.writes.has_removal_of(source)) =>
                {
                    self.queue.put_first(source, request);
                    if served == Some(source) {
                        self.queue.rotate();
                    }
                    break;
                }
                Err(failure) => self.answer(request.origin, Answer::Failed(failure)),
            }
            self.rotate_if_closed_by(source);
        }
        if self.queue.gate == Gate::Clear {
            self.queue.gate = Gate::LanesFirst;
        }
        None
    }

    fn rotate_if_closed_by(&mut self, source: RequestSource) {
        if self.is_gate_closed() && self.queue.has_lane(source) {
            self.queue.rotate();
        }
    }

    /// Returns the index of the builder's entry, if that is the only new one.
    pub fn release_builder(&mut self, builder: Builder, size: BuilderSize) -> Option<Index> {
        let Builder { source, request, checked } = builder;
        let index = self.raft.log().last().index + 1;
        if let BuilderSize::Small { growth_bytes } = size {
            self.execute_at_leader(request, &Checked { growth_bytes, ..checked });
        } else {
            let is_first = self.writes.len() == 0
                && self.raft.first_own_index() <= Some(self.machine.applied() + 1);
            if !is_first && self.await_log() {
                self.queue.put_first(source, request);
                return None;
            }
            self.execute_at_leader(request, &Checked { growth_bytes: 0, ..checked });
            self.await_log();
        }
        self.rotate_if_closed_by(source);
        (self.raft.log().last().index == index && self.writes.contains(index)).then_some(index)
    }
}
