//! Finds the hits of a search, and keeps those that come first.

use super::definition::FieldKind;
use super::documents::Document;
use super::index::Snapshot;
use super::long_text::{LongText, Place};
use super::matching::Matcher;
use super::meter::Meter;
use super::numbers::{from_sortable, parse_number, sortable};
use super::options::{Plan, Property};
use super::postings::{POSTED_BYTES_MAX, POSTING_WORK};
use super::query::{Labels, Lookup, Nearest, Operator};
use super::record::Class;
use super::records::RECORD_WORK;
use super::sets::{Marks, WINDOW_SLOTS, number_at};
use super::values::{FieldValue, decode};
use raftkv_json::Kind;
use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::BinaryHeap;

/// Passing a hit or a posting that cannot lead.
const PASSED_WORK: usize = 6;
/// Finding the key by which a hit is sorted.
const KEY_WORK: usize = RECORD_WORK;
const WALKED_PART_POSTINGS: usize = 32;
/// With fewer hits in a window, the CPU cannot guess which documents are read next.
const SPARSE_HITS_MAX: usize = WINDOW_SLOTS / 4;
const HEAP_WORK: usize = 200;
/// A hit keeps a copy of so many bytes of a text that is not `SORTABLE`.
const COPIED_BYTES_MAX: usize = 4096;

#[derive(PartialEq, Eq, PartialOrd, Ord)]
enum SortKey<'a> {
    Number(u64),
    /// The second part decides between texts whose copies are equal and incomplete.
    Text(Cow<'a, [u8]>, Option<Box<LongText>>),
}

impl SortKey<'_> {
    fn number(number: f64) -> Option<Self> {
        (!number.is_nan()).then(|| SortKey::Number(u64::from_be_bytes(sortable(number))))
    }
}

/// A lesser hit comes earlier.
pub(super) struct Hit<'a> {
    pub document: &'a Document,
    pub score: f64,
    /// A hit without a key comes last in both directions.
    key: Option<SortKey<'a>>,
    is_descending: bool,
}

impl Hit<'_> {
    fn number(&self) -> Option<f64> {
        let Some(SortKey::Number(bits)) = self.key else { return None };
        Some(from_sortable(&bits.to_be_bytes()))
    }

    fn bytes(&self) -> usize {
        let owned =
            if let Some(SortKey::Text(Cow::Owned(text), _)) = &self.key { text.len() } else { 0 };
        size_of::<Self>() + owned
    }

    /// What a comparison of its whole text may take.
    fn tie_work(&self) -> usize {
        if let Some(SortKey::Text(_, Some(long))) = &self.key { long.work() } else { 0 }
    }
}

impl Ord for Hit<'_> {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let (own, partner) = (self.document, other.document);
        let order = (self.key.cmp(&other.key))
            .then(own.modified.cmp(&partner.modified))
            .then_with(|| own.name_order().cmp(&partner.name_order()));
        let lacks_key = self.key.is_none().cmp(&other.key.is_none());
        lacks_key.then(if self.is_descending { order.reverse() } else { order })
    }
}

impl PartialOrd for Hit<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Hit<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Hit<'_> {}

/// The first so many of the hits that it is offered.
struct Leaders<'a> {
    heap: BinaryHeap<Hit<'a>>,
    capacity: usize,
}

impl<'a> Leaders<'a> {
    fn new(capacity: usize) -> Self {
        Leaders { heap: BinaryHeap::new(), capacity }
    }

    /// The hit that a new one has to beat, if there is no room for both.
    fn last(&self) -> Option<&Hit<'a>> {
        self.heap.peek().filter(|_| self.heap.len() == self.capacity)
    }

    async fn clear(&mut self, meter: &Meter) {
        for hit in std::mem::take(&mut self.heap) {
            meter.release(hit.bytes());
            meter.spend(PASSED_WORK).await;
        }
    }

    /// About the comparisons that a change of the heap takes.
    fn depth(&self) -> usize {
        (self.heap.len() + 1).ilog2() as usize + 1
    }

    /// Returns the work that it took.
    #[inline]
    fn offer(&mut self, hit: Hit<'a>, meter: &Meter) -> usize {
        let tie_work = hit.tie_work();
        if self.heap.len() < self.capacity {
            meter.hold(hit.bytes());
            self.heap.push(hit);
        } else if let Some(mut last) = self.heap.peek_mut().filter(|last| hit < **last) {
            meter.hold(hit.bytes());
            meter.release(last.bytes());
            *last = hit;
        } else {
            return 10 + tie_work;
        }
        HEAP_WORK + tie_work * self.depth()
    }
}

/// The hits that a reply shows.
pub(super) struct Ranked<'a> {
    pub total: usize,
    /// The first hit comes last.
    pub reversed: Vec<(&'a Document, f64)>,
}

pub(super) async fn rank<'a>(
    plan: &'a Plan,
    snapshot: &'a Snapshot,
    meter: &'a Meter,
) -> Result<Ranked<'a>, String> {
    if let Some(total) = plain_count(plan, snapshot) {
        return Ok(Ranked { total, reversed: Vec::new() });
    }
    let needs_scores = plan.count > 0 && (plan.with_scores || plan.sorting.is_none());
    let matcher = &mut Matcher::new(plan, snapshot, needs_scores, meter).await;
    let capacity = if plan.count == 0 { 0 } else { plan.offset.saturating_add(plan.count) };
    let mut ranker = Ranker { plan, snapshot, meter, leaders: Leaders::new(capacity) };
    let total = match (plan.query.nearest, ranker.walked_field(matcher.candidates())) {
        (Some(wanted), _) => ranker.offer_nearest(matcher, wanted).await?,
        (None, Some(field)) => ranker.offer_in_order(matcher, field).await?,
        (None, None) => ranker.offer_all(matcher).await?,
    };
    let mut leaders = ranker.leaders;
    let mut reversed = Vec::with_capacity(leaders.heap.len().saturating_sub(plan.offset));
    while leaders.heap.len() > plan.offset
        && let Some(hit) = leaders.heap.pop()
    {
        reversed.push((hit.document, hit.score));
        meter.spend(HEAP_WORK + hit.tie_work() * leaders.depth()).await;
    }
    leaders.clear(meter).await;
    Ok(Ranked { total, reversed })
}

/// The total of a search that shows no hits, if the index has that number.
fn plain_count(plan: &Plan, snapshot: &Snapshot) -> Option<usize> {
    let is_plain = plan.count == 0 && plan.only_keys.is_none() && plan.query.nearest.is_none();
    let ([only], true) = (&plan.query.nodes[..], is_plain) else { return None };
    match &only.operator {
        Operator::All => Some(snapshot.documents.len()),
        Operator::Lookup(Lookup { labels: Labels::Listed(labels), text_fields: None, .. })
            if labels.len() == 1 && labels[0].len() < POSTED_BYTES_MAX =>
        {
            Some(snapshot.postings.ranks_of(&labels[0]).len())
        }
        _ => None,
    }
}

/// Its ways to go through the hits all return their total.
struct Ranker<'a> {
    plan: &'a Plan,
    snapshot: &'a Snapshot,
    meter: &'a Meter,
    leaders: Leaders<'a>,
}

impl<'a> Ranker<'a> {
    async fn offer(&mut self, document: &'a Document, score: f64) -> Result<(), String> {
        let hit = hit(self.plan, self.snapshot, document, score, self.meter).await?;
        self.meter.spend(self.leaders.offer(hit, self.meter)).await;
        Ok(())
    }

    async fn offer_all(&mut self, matcher: &mut Matcher<'a>) -> Result<usize, String> {
        let (documents, mut total) = (&self.snapshot.documents, 0);
        while let Some((window, hits)) = matcher.next_window().await? {
            let (len, mut places) = (hits.len(), hits.places());
            total += len;
            if self.leaders.capacity == 0 {
                continue;
            }
            self.meter.spend(PASSED_WORK * len).await;
            if len < SPARSE_HITS_MAX {
                hits.places().for_each(|place| documents.warm(number_at(window, place)));
            }
            let document_at = |place| documents.at(number_at(window, place));
            loop {
                let last = self.leaders.last().filter(|_| self.plan.sorting.is_none());
                let next = match last.map(|it| (it.score, it.document.modified)) {
                    None => places.next(),
                    Some((least, modified)) => places.find(|place| {
                        let document = document_at(*place);
                        let bound = matcher.score_bound(*place, document);
                        let is_beaten =
                            bound < least || (bound == least && document.modified > modified);
                        !is_beaten
                    }),
                };
                let Some(place) = next else { break };
                self.offer(document_at(place), matcher.score(place).await?).await?;
            }
        }
        Ok(total)
    }

    async fn offer_nearest(
        &mut self,
        matcher: &mut Matcher<'a>,
        wanted: Nearest,
    ) -> Result<usize, String> {
        let (from_probe, meter) = (&self.plan.query.distances[wanted.distance], self.meter);
        let (documents, mut nearest) = (&self.snapshot.documents, Leaders::new(wanted.count));
        while let Some((window, hits)) = matcher.next_window().await? {
            for (place, bound) in from_probe.bounds(window, &hits, documents, meter).await {
                if nearest.last().and_then(Hit::number).is_some_and(|limit| bound > limit) {
                    continue;
                }
                let document = documents.at(number_at(window, place));
                let Some(distance) = from_probe.of(document, meter).await else { continue };
                let (score, key) = (matcher.score(place).await?, SortKey::number(distance));
                let hit = Hit { document, score, key, is_descending: false };
                meter.spend(nearest.offer(hit, meter)).await;
            }
        }
        let total = nearest.heap.len();
        for Hit { document, score, .. } in nearest.heap {
            self.offer(document, score).await?;
        }
        Ok(total)
    }

    /// The numeric field that is sorted by, if its postings promise the page sooner than the keys of
    /// so many hits.
    fn walked_field(&self, hits: usize) -> Option<usize> {
        let sorting = self.plan.sorting.as_ref().filter(|_| !self.plan.with_scores)?;
        let Property::Field(field) = sorting.by.property else { return None };
        let (documents, capacity) = (self.snapshot.documents.len(), self.leaders.capacity);
        let walked = (capacity.saturating_mul(documents) / hits.max(1)).max(documents / 64);
        let pays = (1..hits / 2).contains(&capacity) && walked < hits * (KEY_WORK / PASSED_WORK);
        (pays && self.snapshot.schema.definition.fields[field].kind == FieldKind::Numeric)
            .then_some(field)
    }

    async fn offer_in_order(
        &mut self,
        matcher: &mut Matcher<'a>,
        field: usize,
    ) -> Result<usize, String> {
        let documents = &self.snapshot.documents;
        let (mut hits, mut total) = (Marks::new(documents.windows(), self.meter), 0);
        while let Some((window, places)) = matcher.next_window().await? {
            hits.0[window] = places;
            total += places.len();
        }
        if self.walk(field, &hits, total * KEY_WORK).await? {
            return Ok(total);
        }
        self.leaders.clear(self.meter).await;
        for (window, places) in hits.0.iter().enumerate() {
            for place in places.places() {
                self.offer(documents.at(number_at(window, place)), 0.0).await?;
            }
            self.meter.spend(PASSED_WORK).await;
        }
        Ok(total)
    }

    /// Offers the hits in the order of a field's postings, until no later one can lead. Returns false if
    /// it gives up: after so much work, or because hits without a number are needed.
    async fn walk(
        &mut self,
        field: usize,
        hits: &Marks,
        mut work_left: usize,
    ) -> Result<bool, String> {
        let (Snapshot { postings, documents, .. }, meter) = (self.snapshot, self.meter);
        let is_descending = self.plan.sorting.as_ref().is_some_and(|it| it.is_descending);
        let class = Class::Number(field).label(&[]);
        let key_of = |label: &[u8]| SortKey::number(from_sortable(&label[class.len()..]));
        let mut ranks = postings.ranks_between(&class, &class);
        while !ranks.is_empty() && work_left > 0 {
            let len = ranks.len().min(WALKED_PART_POSTINGS);
            let (part, next, rest) = match is_descending {
                true => (ranks.end - len..ranks.end, ranks.end - 1, ranks.start..ranks.end - len),
                false => {
                    (ranks.start..ranks.start + len, ranks.start, ranks.start + len..ranks.end)
                }
            };
            if let Some(last) = self.leaders.last() {
                let key = postings.runs(next..next + 1).next().and_then(|run| key_of(run.value));
                if if is_descending { key < last.key } else { key > last.key } {
                    return Ok(true);
                }
            }
            let numbers = postings.runs(part.clone()).flat_map(|run| run.postings()).map(|it| it.0);
            let numbers = Vec::from_iter(numbers.filter(|it| hits.has(*it)));
            numbers.iter().for_each(|number| documents.warm(*number));
            numbers.iter().for_each(|number| documents.at(*number).record.warm_sort_values());
            for run in postings.runs(part) {
                for (number, _) in run.postings().filter(|it| hits.has(it.0)) {
                    let hit =
                        hit(self.plan, self.snapshot, documents.at(number), 0.0, meter).await?;
                    // A document with several numbers is sorted by its first.
                    if hit.key == key_of(run.value) {
                        meter.spend(self.leaders.offer(hit, meter)).await;
                    }
                    work_left = work_left.saturating_sub(KEY_WORK / 2);
                }
            }
            meter.spend(POSTING_WORK + PASSED_WORK * len).await;
            (ranks, work_left) = (rest, work_left.saturating_sub(PASSED_WORK * len));
        }
        Ok(ranks.is_empty() && self.leaders.last().is_some())
    }
}

#[inline]
async fn hit<'a>(
    plan: &Plan,
    snapshot: &Snapshot,
    document: &'a Document,
    score: f64,
    meter: &Meter,
) -> Result<Hit<'a>, String> {
    let Some(sorting) = plan.sorting.as_ref().filter(|_| plan.count > 0) else {
        return Ok(Hit { document, score, key: SortKey::number(-score), is_descending: false });
    };
    let key = match sorting.by.property {
        Property::Distance(at) => {
            plan.query.distances[at].of(document, meter).await.and_then(SortKey::number)
        }
        Property::Field(field) if snapshot.schema.definition.fields[field].sortable => {
            let value = document.record.entries().payload(Class::SortValue(field));
            meter.spend(KEY_WORK + value.map_or(0, |it| it.len() / 8)).await;
            match snapshot.schema.definition.fields[field].kind {
                FieldKind::Numeric => value.map(from_sortable).and_then(SortKey::number),
                _ => value.map(|it| SortKey::Text(it.into(), None)),
            }
        }
        // The future of a fetch is large, and most searches need none.
        Property::Field(field) => Box::pin(fetch_key(snapshot, field, document, meter)).await?,
        Property::Unindexed(_) | Property::KeyName => None,
    };
    Ok(Hit { document, score, key, is_descending: sorting.is_descending })
}

/// The first value of a field that is not `SORTABLE`, from the store.
async fn fetch_key(
    snapshot: &Snapshot,
    field: usize,
    document: &Document,
    meter: &Meter,
) -> Result<Option<SortKey<'static>>, String> {
    let Some(content) = meter.fetch(document.record.key()).await else { return Ok(None) };
    let spec = &snapshot.schema.definition.fields[field];
    let first = snapshot.schema.locators[field].find(&*content, meter).await?.first().copied();
    let (text, place): (Cow<[u8]>, _) = match first {
        None => return Ok(None),
        Some(FieldValue::Bytes(bytes)) => (bytes.into(), Place::HashField(spec.identifier.clone())),
        Some(FieldValue::Json(value)) => {
            let first =
                if value.kind() == Kind::Array { value.child(0, meter).await } else { Some(value) };
            match first.filter(|it| it.kind() != Kind::Null) {
                None => return Ok(None),
                Some(string) if string.kind() == Kind::String => {
                    (decode(string, meter).await.into(), Place::Document(string.span()))
                }
                Some(other) => (other.text().into(), Place::Document(other.span())),
            }
        }
    };
    if spec.kind == FieldKind::Numeric {
        return Ok(parse_number(&text).and_then(SortKey::number));
    }
    let (copy, is_long) =
        (text[..text.len().min(COPIED_BYTES_MAX)].to_vec(), text.len() > COPIED_BYTES_MAX);
    Ok(Some(SortKey::Text(copy.into(), is_long.then(|| Box::new(LongText { content, place })))))
}
