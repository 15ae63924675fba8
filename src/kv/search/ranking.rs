//! Finds the hits of a search, and keeps those that come first.

use super::candidates::Candidates;
use super::definition::FieldKind;
use super::documents::Document;
use super::index::Snapshot;
use super::long_text::{LongText, Place};
use super::matching::Matcher;
use super::meter::Meter;
use super::numbers::{parse_number, sortable};
use super::options::{Plan, Property};
use super::record::Class;
use super::values::{FieldValue, decode};
use crate::kv::json::Kind;
use std::borrow::Cow;
use std::cmp::Ordering;
use std::collections::BinaryHeap;

/// Reaching a document's record usually misses the CPU's cache.
const DOCUMENT_WORK: usize = 100;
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
            .then_with(|| own.record.key().cmp(partner.record.key()));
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
    offered: usize,
}

impl<'a> Leaders<'a> {
    fn new(capacity: usize) -> Self {
        Leaders { heap: BinaryHeap::new(), capacity, offered: 0 }
    }

    /// About the comparisons that a change of the heap takes.
    fn depth(&self) -> usize {
        (self.heap.len() + 1).ilog2() as usize + 1
    }

    /// Returns the work that it took.
    #[inline]
    fn offer(&mut self, hit: Hit<'a>, meter: &Meter) -> usize {
        self.offered += 1;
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
    let (candidates, counts) = Candidates::find(plan, snapshot, meter).await;
    let mut matcher = Matcher::new(plan, snapshot, counts, meter);
    let mut leaders = Leaders::new(if plan.count == 0 { 0 } else { plan.offset + plan.count });
    let mut nearest = Leaders::new(plan.query.nearest.map_or(0, |it| it.count));
    for number in candidates {
        let Some(document) = snapshot.documents.get(number) else {
            meter.spend(2).await;
            continue;
        };
        let mut work = DOCUMENT_WORK;
        if let Some(score) = matcher.score(document).await? {
            match plan.query.nearest {
                None => {
                    work += leaders.offer(hit(plan, snapshot, document, score, meter).await?, meter)
                }
                Some(wanted) => {
                    if let Some(distance) =
                        plan.query.distances[wanted.distance].of(document, meter).await
                    {
                        let key = SortKey::number(distance);
                        work += nearest
                            .offer(Hit { document, score, key, is_descending: false }, meter);
                    }
                }
            }
        }
        meter.spend(work).await;
    }
    for Hit { document, score, .. } in nearest.heap {
        let hit = hit(plan, snapshot, document, score, meter).await?;
        meter.spend(leaders.offer(hit, meter)).await;
    }
    let mut reversed = Vec::with_capacity(leaders.heap.len().saturating_sub(plan.offset));
    while let Some(hit) = leaders.heap.pop() {
        if leaders.heap.len() >= plan.offset {
            reversed.push((hit.document, hit.score));
        }
        meter.spend(HEAP_WORK + hit.tie_work() * leaders.depth()).await;
    }
    Ok(Ranked { total: leaders.offered, reversed })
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
            meter.spend(value.map_or(0, |it| it.len() / 8)).await;
            value.map(|it| SortKey::Text(it.into(), None))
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
