//! Plans a search. It finds the *candidates*: a superset of the hits, from the postings of the query's
//! most selective part. And it chooses for each lookup the [`Source`] that is cheapest for so many.

use super::gathering::{Gathered, Gatherer, Purpose};
use super::index::Snapshot;
use super::meter::Meter;
use super::options::Plan;
use super::postings::{Cursor, POSTING_WORK};
use super::query::{Labels, Lookup, Operator};
use super::scoring::Scoring;
use super::sets::{DocumentSet, Mask};
use std::ops::Range;

/// Each cursor costs something in each window, so a longer list of labels is gathered.
const CURSORS_MAX: usize = 16;

/// Where a search learns which candidates a lookup matches.
pub(super) enum Source<'a> {
    /// One for each label that has postings, with the label's rarity.
    Cursors(Vec<(Cursor<'a>, f64)>),
    Gathered(Box<Gathered>),
    Records,
}

pub(super) struct Candidates {
    /// `None` stands for all documents.
    set: Option<DocumentSet>,
    pub len: usize,
}

/// Lookups whose postings have every match of an operand.
#[derive(Default)]
struct Cover {
    postings: usize,
    nodes: Vec<usize>,
}

impl Cover {
    fn unite(mut self, mut other: Self) -> Self {
        if self.nodes.len() < other.nodes.len() {
            std::mem::swap(&mut self, &mut other);
        }
        self.postings += other.postings;
        self.nodes.append(&mut other.nodes);
        self
    }
}

/// The ranks of each listed label, or of the whole range.
async fn spans_of(lookup: &Lookup, snapshot: &Snapshot, meter: &Meter) -> Vec<Range<usize>> {
    let mut spans = Vec::new();
    match &lookup.labels {
        Labels::Listed(labels) => {
            for label in labels {
                spans.push(snapshot.postings.ranks_of(label));
                meter.spend(POSTING_WORK).await;
            }
        }
        Labels::Between { low, high, .. } => spans.push(snapshot.postings.ranks_between(low, high)),
    }
    spans
}

/// The cover of the query, unless any document may match, and the spans of each node.
async fn survey(
    plan: &Plan,
    snapshot: &Snapshot,
    meter: &Meter,
) -> (Option<Cover>, Vec<Vec<Range<usize>>>) {
    let (mut stack, mut all_spans) = (Vec::<Option<Cover>>::new(), Vec::new());
    for (at, node) in plan.query.nodes.iter().enumerate() {
        let mut spans = Vec::new();
        let cover = match &node.operator {
            Operator::All | Operator::Within(_) => None,
            Operator::Nothing => Some(Cover::default()),
            Operator::Not | Operator::Optional => stack.pop().and(None),
            Operator::And { operands, .. } => {
                stack.drain(stack.len() - operands..).flatten().min_by_key(|it| it.postings)
            }
            Operator::Or { operands } => stack
                .drain(stack.len() - operands..)
                .try_fold(Cover::default(), |all, one| Some(all.unite(one?))),
            Operator::Lookup(lookup) => {
                spans = spans_of(lookup, snapshot, meter).await;
                Some(Cover { postings: spans.iter().map(Range::len).sum(), nodes: vec![at] })
            }
        };
        stack.push(cover);
        all_spans.push(spans);
        meter.spend(POSTING_WORK).await;
    }
    (stack.pop().flatten(), all_spans)
}

/// Its labels, if they are few enough for cursors.
fn few_labels(lookup: &Lookup) -> Option<&[Vec<u8>]> {
    match &lookup.labels {
        Labels::Listed(labels) if labels.len() <= CURSORS_MAX => Some(labels),
        _ => None,
    }
}

impl Candidates {
    /// Also returns a source for each node. `is_scored` tells whether a node's score is needed.
    pub async fn find<'a>(
        plan: &'a Plan,
        snapshot: &'a Snapshot,
        scoring: Scoring,
        is_scored: &dyn Fn(usize) -> bool,
        meter: &'a Meter,
    ) -> (Candidates, Vec<Source<'a>>) {
        let (documents, postings) = (&snapshot.documents, &snapshot.postings);
        let lookup_at = |at: usize| plan.query.nodes[at].operator.lookup();
        let (cover, spans) = survey(plan, snapshot, meter).await;
        // Marking the documents of common words would take longer than it can save.
        let cover = cover.filter(|cover| {
            let listed =
                cover.nodes.iter().filter(|at| lookup_at(**at).and_then(few_labels).is_some());
            listed.flat_map(|at| &spans[*at]).map(Range::len).sum::<usize>() < documents.len()
        });
        let mut sources = Vec::from_iter(spans.iter().map(|_| None));
        let mut gatherer = Gatherer::new(snapshot, scoring, meter);
        let mut set = DocumentSet::new(documents.windows());
        let is_bounded = plan.only_keys.is_some() || cover.is_some();
        for key in plan.only_keys.iter().flatten() {
            snapshot.number_of(key).into_iter().for_each(|number| set.add(number, meter));
            meter.spend(POSTING_WORK + key.len()).await;
        }
        for at in cover.filter(|_| plan.only_keys.is_none()).map_or(Vec::new(), |it| it.nodes) {
            let lookup = lookup_at(at).expect("a cover has only lookups");
            if few_labels(lookup).is_none() {
                let found = gatherer
                    .gather(lookup, &spans[at], is_scored(at), Purpose::Cover(&mut set))
                    .await;
                sources[at] = Some(found.map_or(Source::Records, Source::Gathered));
                continue;
            }
            for run in spans[at].iter().flat_map(|ranks| postings.runs(ranks.clone())) {
                run.postings().for_each(|(number, _)| set.add(number, meter));
                meter.spend(20 + run.len()).await;
            }
        }
        let len = if is_bounded { set.finish(meter).await } else { documents.len() };
        // So few lie in different windows, where each would wait for memory alone.
        set.listed().iter().for_each(|number| documents.warm(*number));
        for (at, spans) in spans.iter().enumerate() {
            let Some(lookup) = lookup_at(at).filter(|_| sources[at].is_none()) else { continue };
            sources[at] = if let Some(labels) = few_labels(lookup) {
                let present = labels.iter().zip(spans).filter(|(_, ranks)| !ranks.is_empty());
                let cursors = present.map(|(label, ranks)| {
                    (Cursor::new(postings, label, ranks.clone()), scoring.rarity(ranks.len()))
                });
                meter.spend(50 * labels.len()).await;
                Some(Source::Cursors(cursors.collect()))
            } else {
                gatherer
                    .gather(lookup, spans, is_scored(at), Purpose::Check(len))
                    .await
                    .map(Source::Gathered)
            };
        }
        let sources = sources.into_iter().map(|it| it.unwrap_or(Source::Records)).collect();
        (Candidates { set: is_bounded.then_some(set), len }, sources)
    }

    /// The first window from this one on that may have candidates, with their places.
    pub fn window_from(&self, window: usize, snapshot: &Snapshot) -> Option<(usize, Mask)> {
        let documents = &snapshot.documents;
        match &self.set {
            Some(set) => set.window_from(window),
            None => (window < documents.windows()).then(|| (window, documents.places_in(window))),
        }
    }
}

impl Operator {
    pub fn lookup(&self) -> Option<&Lookup> {
        if let Operator::Lookup(lookup) = self { Some(lookup) } else { None }
    }
}
