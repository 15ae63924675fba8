//! What a part of a query gives for one window: its matches, and their scores.

use super::documents::Documents;
use super::postings::Run;
use super::scoring::Scoring;
use super::sets::{Mask, WINDOW_SLOTS, number_at, place_of};
use super::summary::{FieldFilter, Summary};
use std::ops::Range;

/// The work on one place or one posting.
pub(super) const PLACE_WORK: usize = 3;
/// A run with so many postings for each candidate is searched instead of read.
const SEARCHED_RATIO: usize = 16;

/// The candidates of one window.
#[derive(Default)]
pub(super) struct Window {
    pub index: usize,
    pub wanted: Mask,
    pub len: usize,
    /// From the first to the last.
    pub numbers: Range<u32>,
    /// What [`Scoring::damping`] gives for each, if `has_dampings`.
    dampings: Vec<f64>,
    has_dampings: bool,
}

impl Window {
    /// Returns false if it has no candidates.
    pub fn begin(&mut self, index: usize, wanted: Mask) -> bool {
        let Some((first, last)) = wanted.places().next().zip(wanted.last()) else { return false };
        self.numbers = number_at(index, first)..number_at(index, last) + 1;
        (self.index, self.wanted, self.len, self.has_dampings) =
            (index, wanted, wanted.len(), false);
        true
    }

    /// Must come before the first score of a term. Returns its work.
    pub fn prepare_scores(&mut self, documents: &Documents, scoring: &Scoring) -> usize {
        if std::mem::replace(&mut self.has_dampings, true) {
            return 0;
        }
        self.dampings.resize(WINDOW_SLOTS, 0.0);
        for place in self.wanted.places() {
            self.dampings[place] =
                scoring.damping(documents.length_at(number_at(self.index, place)));
        }
        2 * PLACE_WORK * self.len
    }

    #[inline]
    pub fn damping(&self, place: usize) -> f64 {
        self.dampings[place]
    }
}

#[derive(Default)]
pub(super) struct Operand {
    pub matches: Mask,
    /// By place. Only those of matches mean anything. Empty if the search needs no scores.
    pub scores: Vec<f64>,
}

impl Operand {
    pub fn set_scores(&mut self, places: &Mask, score: f64) {
        places.places().for_each(|place| self.scores[place] = score);
    }

    pub fn weigh(&mut self, weight: f64) {
        self.matches.places().for_each(|place| self.scores[place] *= weight);
    }

    /// Returns its work. So does the next.
    pub fn intersect(&mut self, other: &Operand, is_scored: bool) -> usize {
        self.matches = self.matches.and(&other.matches);
        if !is_scored {
            return 0;
        }
        self.matches.places().for_each(|place| self.scores[place] += other.scores[place]);
        PLACE_WORK * self.matches.len()
    }

    pub fn unite(&mut self, other: &Operand, scoring: Option<&Scoring>) -> usize {
        if other.matches.is_empty() {
            return 0;
        }
        if let Some(scoring) = scoring {
            for place in other.matches.and(&self.matches).places() {
                self.scores[place] = scoring.either(self.scores[place], other.scores[place]);
            }
            for place in other.matches.without(&self.matches).places() {
                self.scores[place] = other.scores[place];
            }
        }
        self.matches = self.matches.or(&other.matches);
        PLACE_WORK * other.matches.len()
    }
}

/// Turns the postings of a lookup into an operand.
pub(super) struct Tally<'a> {
    pub window: &'a Window,
    pub operand: &'a mut Operand,
    pub fields: FieldFilter,
    /// `None` if the terms' scores are not needed.
    pub scoring: Option<Scoring>,
    /// The places that only their records can decide.
    pub unsure: Mask,
}

impl Tally<'_> {
    #[inline(always)]
    pub fn add(&mut self, number: u32, summary: Summary, rarity: f64) {
        let (place, Operand { matches, scores }) = (place_of(number), &mut *self.operand);
        if !self.window.wanted.has(place) {
            return;
        }
        match self.fields.accepts(summary) {
            None => self.unsure.add(place),
            Some(false) => {}
            Some(true) => {
                if let Some(scoring) = &self.scoring {
                    let own = scoring.term(rarity, summary.frequency(), self.window.damping(place));
                    scores[place] =
                        if matches.has(place) { scoring.either(scores[place], own) } else { own };
                }
                matches.add(place);
            }
        }
    }

    /// Returns its work.
    pub fn add_run(&mut self, run: Run, rarity: f64) -> usize {
        let window = self.window;
        if run.len() < SEARCHED_RATIO * window.len {
            run.postings().for_each(|(number, summary)| self.add(number, summary, rarity));
            return PLACE_WORK * run.len();
        }
        for number in window.wanted.places().map(|place| number_at(window.index, place)) {
            if let Some(summary) = run.get(number) {
                self.add(number, summary, rarity);
            }
        }
        PLACE_WORK * SEARCHED_RATIO * window.len
    }
}
