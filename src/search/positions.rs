//! Where the operands of a node are in one document, and how near to each other.

use super::arguments::past_limit;
use super::extraction::INDEXED_TERMS_MAX;
use super::meter::Meter;
use super::query::Proximity;
use super::records::POSITION_WORK;
use std::ops::Range;

/// The most positions of words that a query may hold for one document.
const POSITIONS_MAX: usize = 2 * INDEXED_TERMS_MAX;
const LIST_WORK: usize = 20;

#[derive(Default)]
pub(super) struct Positions {
    /// Those of the present operand come last.
    pub all: Vec<u32>,
    /// The part of each operand that has any. It is sorted.
    lists: Vec<Range<usize>>,
    /// How many operands match, also without positions.
    operands: u32,
}

impl Positions {
    pub fn clear(&mut self) {
        self.all.clear();
        self.lists.clear();
        self.operands = 0;
    }

    pub fn check_size(&self) -> Result<(), String> {
        if self.all.len() > POSITIONS_MAX {
            let unit = "occurrences in a document";
            return Err(past_limit("the words of a query", POSITIONS_MAX, unit));
        }
        Ok(())
    }

    /// The positions since the last call are those of one operand.
    pub async fn end_operand(&mut self, meter: &Meter) {
        let start = self.lists.last().map_or(0, |last| last.end);
        self.operands += 1;
        meter.spend(self.all.len() - start).await;
        if !self.all[start..].is_sorted() {
            let mut own = self.all.split_off(start);
            meter.sort(&mut own, Ord::cmp).await;
            self.all.append(&mut own);
        }
        self.lists.extend(Some(start..self.all.len()).filter(|it| !it.is_empty()));
    }

    /// Whether one position of each operand can be chosen so that few enough words lie between them.
    /// As in Redis, they must not all be the same. It uses up the lists.
    pub async fn are_near(&mut self, proximity: Proximity, meter: &Meter) -> bool {
        let Positions { all, lists, .. } = self;
        if lists.len() < 2 {
            return true;
        }
        let width_max =
            proximity.slop.map_or(usize::MAX, |slop| slop.saturating_add(lists.len() - 1));
        loop {
            for at in (1..lists.len()).filter(|_| proximity.in_order) {
                let before = all[lists[at - 1].start];
                lists[at].start += all[lists[at].clone()].partition_point(|it| *it <= before);
                if lists[at].is_empty() {
                    return false;
                }
            }
            let last = lists.iter().map(|list| all[list.start]).max().unwrap_or(0);
            meter.spend(lists.len() * LIST_WORK).await;
            let earliest =
                lists.iter_mut().min_by_key(|list| all[list.start]).expect("there are two lists");
            if (1..=width_max).contains(&((last - all[earliest.start]) as usize)) {
                return true;
            }
            earliest.start += 1;
            if earliest.start == earliest.end {
                return false;
            }
        }
    }

    /// How far the operands lie apart: the root of the sum of the squares of the least gaps between
    /// neighbours. At least 1.
    pub async fn distance(&self, meter: &Meter) -> u32 {
        let mut sum = 0u64;
        for pair in self.lists.windows(2) {
            let (mut one, mut other) = (&self.all[pair[0].clone()], &self.all[pair[1].clone()]);
            let mut gap = u32::MAX;
            while let (Some(&own), Some(&partner)) = (one.first(), other.first())
                && gap > 1
            {
                gap = gap.min(own.abs_diff(partner));
                if own < partner { &mut one } else { &mut other }.split_off_first();
                meter.spend(POSITION_WORK).await;
            }
            sum = sum.saturating_add(u64::from(gap).pow(2));
        }
        if sum > 0 { sum.isqrt() as u32 } else { self.operands.saturating_sub(1).max(1) }
    }
}
