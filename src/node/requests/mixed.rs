//! Repeats the pipelines that have both reads and writes, after their leader was lost.
//!
//! A node keeps the order between the two kinds only under one leader (`sequence.rs`). So they go on in
//! the way that is right everywhere: one run of reads or of writes at a time, each after the answers to
//! the run before.

use crate::kv::Answer;
use crate::node::{HeldRequest, Origin, Ticket};
use std::collections::{BTreeMap, BTreeSet, VecDeque};

/// By client.
#[derive(Debug, Default)]
pub(in crate::node) struct MixedPipelines(BTreeMap<u64, Pipeline>);

#[derive(Debug, Default)]
struct Pipeline {
    waiting: VecDeque<HeldRequest>,
    /// The unanswered requests of the present run. `None` before the first run.
    in_flight: Option<BTreeSet<Ticket>>,
}

fn ticket_of(origin: Origin) -> Option<Ticket> {
    if let Origin::Client { ticket, .. } = origin { Some(ticket) } else { None }
}

impl Pipeline {
    fn is_ready(&self) -> bool {
        !self.waiting.is_empty() && self.in_flight.as_ref().is_none_or(BTreeSet::is_empty)
    }
}

impl MixedPipelines {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    #[inline]
    pub fn waiting(&self) -> usize {
        if self.is_empty() { 0 } else { self.0.values().map(|it| it.waiting.len()).sum() }
    }

    pub fn has_work(&self) -> bool {
        self.0.values().any(Pipeline::is_ready)
    }

    /// The requests of this client are about to be repeated.
    pub fn expect(&mut self, client: u64) {
        self.0.entry(client).or_default();
    }

    /// The queue in which the request has to wait, if any. A client that sends a new read meanwhile does
    /// not order its reads, as etcd's do not. Delaying those could keep its pipeline here for ever.
    pub fn queue_for(
        &mut self,
        client: u64,
        origin: Origin,
        is_write: bool,
    ) -> Option<&mut VecDeque<HeldRequest>> {
        let (pipeline, ticket) = self.0.get_mut(&client).zip(ticket_of(origin))?;
        let waits = pipeline.in_flight.as_ref().is_none_or(|it| is_write && !it.contains(&ticket));
        waits.then_some(&mut pipeline.waiting)
    }

    pub fn note_answers(&mut self, answers: &[(Ticket, Answer)]) {
        let answered: BTreeSet<Ticket> = answers.iter().map(|(ticket, _)| *ticket).collect();
        for in_flight in self.0.values_mut().filter_map(|it| it.in_flight.as_mut()) {
            in_flight.retain(|ticket| !answered.contains(ticket));
        }
    }

    /// The runs that may begin now. `is_expected` says whether requests of a client are still to be
    /// repeated.
    pub fn take_ready(&mut self, is_expected: impl Fn(u64) -> bool) -> Vec<HeldRequest> {
        let mut ready = Vec::new();
        for Pipeline { waiting, in_flight } in self.0.values_mut().filter(|it| it.is_ready()) {
            let writes = waiting[0].request.is_write();
            let count = waiting.iter().take_while(|it| it.request.is_write() == writes).count();
            *in_flight =
                Some(waiting.range(..count).filter_map(|it| ticket_of(it.origin)).collect());
            ready.extend(waiting.drain(..count));
        }
        self.0.retain(|client, it| !it.waiting.is_empty() || is_expected(*client));
        ready
    }

    pub fn into_waiting(self) -> impl Iterator<Item = HeldRequest> {
        self.0.into_values().flat_map(|pipeline| pipeline.waiting)
    }
}
