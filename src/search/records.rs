//! Decides a lookup on one document's record. That is for positions, for postings whose summary is not
//! enough, and for few candidates of a lookup with many labels.

use super::documents::Document;
use super::extraction::frequency_of;
use super::index::Snapshot;
use super::meter::Meter;
use super::patterns::Verdict;
use super::postings::{POSTING_WORK, posted};
use super::query::{Filter, Labels, Lookup};
use super::record::{Class, Payload, is_up_to};
use super::scoring::Scoring;
use std::collections::BTreeMap;

/// Finding a label in a record, which usually misses the CPU's cache.
pub(super) const RECORD_WORK: usize = 200;
pub(super) const POSITION_WORK: usize = 5;
const ENTRY_WORK: usize = 20;
const FEW_POSITIONS_BYTES_MAX: usize = 256;
/// A search remembers the rarity of so many terms.
const REMEMBERED_RARITIES_MAX: usize = 4096;

impl Lookup {
    /// Whether a label in the lookup's range passes its filter.
    pub async fn accepts(&self, label: &[u8], meter: &Meter) -> bool {
        let value = &label[self.class.prefix().1..];
        match &self.labels {
            Labels::Between { filter: Some(Filter::Pattern(pattern)), .. } => {
                pattern.matches(value, meter).await
            }
            Labels::Between { filter: Some(Filter::Circle(circle)), .. } => {
                meter.spend(100).await;
                circle.contains(value)
            }
            _ => true,
        }
    }

    /// The same, for a caller that goes through the labels in order.
    pub async fn judge(&self, label: &[u8], meter: &Meter) -> Verdict {
        match &self.labels {
            Labels::Between { filter: Some(Filter::Pattern(pattern)), .. } => {
                pattern.judge(&label[self.class.prefix().1..], meter).await
            }
            _ => self.accepts(label, meter).await.into(),
        }
    }

    #[inline]
    fn has_field(&self, field: usize) -> bool {
        self.text_fields.as_ref().is_none_or(|it| it.binary_search(&field).is_ok())
    }

    /// The score of each match, unless that depends on its term.
    pub fn fixed_score(&self, scoring: &Scoring) -> Option<f64> {
        let is_range = matches!(self.labels, Labels::Between { .. });
        (!self.class.is_term()).then(|| if is_range { scoring.filter() } else { 0.0 })
    }
}

/// What is needed of a match.
pub(super) enum Need<'a> {
    Nothing,
    Score,
    /// They are appended here.
    Positions(&'a mut Vec<u32>),
}

pub(super) struct RecordReader<'a> {
    snapshot: &'a Snapshot,
    scoring: Scoring,
    meter: &'a Meter,
    /// How many postings a label has.
    counts: BTreeMap<Vec<u8>, usize>,
}

impl<'a> RecordReader<'a> {
    pub fn new(snapshot: &'a Snapshot, scoring: Scoring, meter: &'a Meter) -> Self {
        RecordReader { snapshot, scoring, meter, counts: BTreeMap::new() }
    }

    /// `None` if the document does not match. Otherwise its score, if that is needed.
    pub async fn look_up(
        &mut self,
        lookup: &Lookup,
        document: &Document,
        mut need: Need<'_>,
    ) -> Option<f64> {
        self.meter.spend(RECORD_WORK).await;
        let (low, high) = match &lookup.labels {
            Labels::Listed(labels) => (labels.first()?, labels.last()?),
            Labels::Between { low, high, .. } => (low, high),
        };
        let (mut entry, mut sum) = (document.record.entries().read_from(low), None);
        while let Some(label) = entry.label().filter(|it| is_up_to(it, high)) {
            self.meter.spend(ENTRY_WORK).await;
            let is_wanted = match &lookup.labels {
                Labels::Listed(_) if *label > **high => break,
                Labels::Listed(labels) => labels.binary_search_by(|it| it[..].cmp(label)).is_ok(),
                Labels::Between { .. } => lookup.accepts(label, self.meter).await,
            };
            if is_wanted && let Some(score) = lookup.fixed_score(&self.scoring) {
                return Some(score);
            }
            if is_wanted
                && let Some(frequency) = self.frequency(lookup, entry.payload, &mut need).await
            {
                let mut score = 0.0;
                if let Need::Score = need {
                    let (rarity, damping) =
                        (self.rarity(label).await, self.scoring.damping(document.length));
                    score = self.scoring.term(rarity, frequency, damping);
                }
                sum = Some(sum.map_or(score, |sum| self.scoring.either(sum, score)));
            }
            entry.advance();
        }
        sum
    }

    /// The same for the positions of a single word that occurs a few times, as in most phrases. Returns
    /// the work, or `None` if it has done nothing.
    #[inline]
    pub fn add_few_positions(
        lookup: &Lookup,
        document: &Document,
        positions: &mut Vec<u32>,
    ) -> Option<usize> {
        let Labels::Listed(labels) = &lookup.labels else { return None };
        let [label] = &labels[..] else { return None };
        let payload = document.record.entries().find(label).unwrap_or_default();
        if payload.bytes() > FEW_POSITIONS_BYTES_MAX {
            return None;
        }
        let occurrences = payload.occurrences().filter(|(field, _)| lookup.has_field(*field));
        positions.extend(occurrences.map(|(_, position)| position));
        Some(RECORD_WORK + label.len() + POSITION_WORK * payload.bytes())
    }

    async fn rarity(&mut self, label: &[u8]) -> f64 {
        if let Some(count) = self.counts.get(posted(label)) {
            return self.scoring.rarity(*count);
        }
        self.meter.spend(POSTING_WORK).await;
        let count = self.snapshot.postings.ranks_of(label).len();
        if self.counts.len() < REMEMBERED_RARITIES_MAX {
            self.meter.hold(64 + posted(label).len());
            self.counts.insert(posted(label).to_vec(), count);
        }
        self.scoring.rarity(count)
    }

    /// `None` if a word is in none of the lookup's fields. As in Redis, its frequency is that in all
    /// fields.
    async fn frequency(
        &self,
        lookup: &Lookup,
        payload: Payload<'_>,
        need: &mut Need<'_>,
    ) -> Option<u32> {
        if !lookup.class.is_text() {
            return Some(1);
        }
        let (fields, is_stem) =
            (&self.snapshot.schema.definition.fields, lookup.class == Class::Stem);
        let (mut frequency, mut is_found) = (0u32, false);
        for (field, position) in payload.occurrences() {
            frequency = frequency.saturating_add(frequency_of(&fields[field], is_stem));
            if lookup.has_field(field) {
                is_found = true;
                if let Need::Positions(positions) = need {
                    positions.push(position);
                }
            }
            self.meter.spend(POSITION_WORK).await;
        }
        is_found.then_some(frequency)
    }
}
