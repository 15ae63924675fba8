//! Redis's scoring functions. They mix floats of 32 and 64 bits as Redis does, so that clients see the
//! same scores. The logarithm is `libm`'s, which is alike on every node.

use super::documents::Document;
use super::index::Snapshot;

const K1: f32 = 1.2;
const STANDARD_B: f32 = 0.75;
const OLD_B: f64 = 0.5;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Scorer {
    Bm25Std,
    /// Redis's older form, which does not look at a document's length.
    Bm25,
    TfIdf,
    TfIdfDocNorm,
    DisMax,
    DocScore,
}

pub(super) const SCORERS: [(&str, Scorer); 6] = [
    ("BM25STD", Scorer::Bm25Std),
    ("BM25", Scorer::Bm25),
    ("TFIDF", Scorer::TfIdf),
    ("TFIDF.DOCNORM", Scorer::TfIdfDocNorm),
    ("DISMAX", Scorer::DisMax),
    ("DOCSCORE", Scorer::DocScore),
];

/// A scorer with the statistics of an index.
#[derive(Clone, Copy)]
pub(super) struct Scoring {
    scorer: Scorer,
    has_frequencies: bool,
    documents: usize,
    average_length: f64,
}

impl Scoring {
    pub fn new(scorer: Scorer, Snapshot { schema, documents, .. }: &Snapshot) -> Scoring {
        Scoring {
            scorer,
            has_frequencies: !schema.definition.no_freqs,
            documents: documents.len(),
            average_length: documents.average_length(),
        }
    }

    /// The inverse document frequency of a term that so many documents have.
    pub fn rarity(&self, having: usize) -> f64 {
        if self.scorer == Scorer::Bm25Std {
            let lacking = self.documents.saturating_sub(having);
            return libm::log(f64::from(1.0 + (lacking as f32 + 0.5) / (having as f32 + 0.5)));
        }
        (1 + (self.documents + 1) / having.max(1)).ilog2().into()
    }

    /// How much a document's length lowers the scores of its terms.
    #[inline]
    pub fn damping(&self, length: u32) -> f64 {
        let length = f64::from(STANDARD_B * length as f32) / self.average_length;
        f64::from(K1) * (f64::from(1.0 - STANDARD_B) + length)
    }

    #[inline]
    pub fn term(&self, rarity: f64, frequency: u32, damping: f64) -> f64 {
        let frequency = if self.has_frequencies { f64::from(frequency) } else { 1.0 };
        match self.scorer {
            // An index without words has nothing to rank by.
            Scorer::Bm25Std if self.average_length == 0.0 => 0.0,
            Scorer::Bm25Std => rarity * frequency * f64::from(K1 + 1.0) / (frequency + damping),
            Scorer::Bm25 => {
                let damping = f64::from(K1) * (1.0 - OLD_B + OLD_B * self.average_length);
                rarity * frequency / (frequency + damping)
            }
            Scorer::TfIdf | Scorer::TfIdfDocNorm => rarity * frequency,
            Scorer::DisMax | Scorer::DocScore => frequency,
        }
    }

    /// The score of a match that is not by a word or a tag, such as that of a range.
    pub fn filter(&self) -> f64 {
        if self.scorer == Scorer::Bm25Std { 0.0 } else { self.term(1.0, 1, 0.0) }
    }

    /// The score of two alternatives that both match.
    #[inline]
    pub fn either(&self, one: f64, other: f64) -> f64 {
        if self.scorer == Scorer::DisMax { one.max(other) } else { one + other }
    }

    /// Whether the score falls with the distance between the query's words in a document.
    pub fn minds_distance(&self) -> bool {
        matches!(self.scorer, Scorer::Bm25 | Scorer::TfIdf | Scorer::TfIdfDocNorm)
    }

    /// A document's score from that of the query's root.
    #[inline]
    pub fn total(&self, sum: f64, distance: u32, document: &Document) -> f64 {
        let (own, distance) = (f64::from(document.score), f64::from(distance));
        match self.scorer {
            Scorer::Bm25Std => sum * own,
            Scorer::Bm25 => sum * own / distance,
            Scorer::TfIdf => sum * own / f64::from(document.top_frequency) / distance,
            Scorer::TfIdfDocNorm => sum * own / f64::from(document.length.max(1)) / distance,
            Scorer::DisMax => sum,
            Scorer::DocScore => own,
        }
    }
}
