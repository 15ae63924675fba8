//! The memory that an index has yet to take until it is built.
//!
//! A *survey* runs ahead of the build, and sums the costs of the keys (`search/cost.rs`). The keys that
//! are built show which share of its cost a key really takes. So the forecast also holds if the first
//! keys are smaller or larger than the others.

use super::large_keys::LARGE_SCRATCH_BYTES;
use raftkv_search::Cost;

/// The share of its cost that a key is taken to need until one is built.
const ASSUMED_SHARE: f64 = 0.25;
/// A build that has run out of memory gets this part more at its next attempt.
const RETRY_PART: usize = 16;

#[derive(Default)]
pub(super) struct Survey {
    /// The lowest key that it has not passed. `None`: it has ended.
    pub next: Option<Vec<u8>>,
    /// Keys have changed since it began.
    pub is_outdated: bool,
    all_keys: usize,
    keys: usize,
    cost: Cost,
    /// What the most costly key keeps.
    highest_bytes: usize,
}

impl Survey {
    pub fn of(all_keys: usize) -> Survey {
        Survey { next: Some(Vec::new()), all_keys, ..Survey::default() }
    }

    pub fn pass(&mut self, cost: Cost) {
        self.keys += 1;
        self.cost.add_key(cost);
        self.highest_bytes = self.highest_bytes.max(cost.kept_bytes);
    }

    /// The cost of all keys, to judge by those that it has passed. The most costly one says nothing
    /// about the others.
    fn total(&self) -> Cost {
        let keys_left = self.next.as_ref().map_or(0, |_| self.all_keys.saturating_sub(self.keys));
        let usual_bytes = self.cost.kept_bytes - self.highest_bytes;
        let further_bytes = scaled(usual_bytes, keys_left, self.keys.saturating_sub(1));
        Cost { kept_bytes: self.cost.kept_bytes + further_bytes, ..self.cost }
    }
}

fn scaled(bytes: usize, times: usize, part: usize) -> usize {
    (bytes as f64 * times as f64 / part.max(1) as f64) as usize
}

/// A build that has run out of memory.
#[derive(Clone, Copy)]
struct Shortfall {
    taken_bytes: usize,
    /// The cost of all keys at that time.
    cost_bytes: usize,
}

#[derive(Default)]
pub(super) struct Forecast {
    pub survey: Survey,
    passed_keys: usize,
    passed_cost_bytes: usize,
    /// The cost of the keys that were built, and what they have taken.
    sample_cost_bytes: usize,
    sample_bytes: usize,
    /// The share of the keys before the build that were deleted since the survey began.
    deleted_share: f64,
    shortfall: Option<Shortfall>,
    /// This attempt or an earlier one has run out of memory.
    pub has_failed: bool,
}

impl Forecast {
    pub fn of(all_keys: usize) -> Forecast {
        Forecast { survey: Survey::of(all_keys), ..Forecast::default() }
    }

    /// The build has come to a key of this cost.
    pub fn pass(&mut self, cost_bytes: usize) {
        self.passed_keys += 1;
        self.passed_cost_bytes += cost_bytes;
    }

    pub fn add_sample(&mut self, cost_bytes: usize, taken_bytes: usize) {
        self.sample_cost_bytes += cost_bytes;
        self.sample_bytes += taken_bytes;
    }

    /// So many keys are before the build now.
    pub fn note_keys_left(&mut self, keys: usize) {
        let expected = self.survey.all_keys.saturating_sub(self.passed_keys);
        self.deleted_share = expected.saturating_sub(keys) as f64 / expected.max(1) as f64;
    }

    /// Below 1.
    pub fn built_share(&self) -> f64 {
        self.passed_keys as f64 / (self.survey.all_keys.max(self.passed_keys) + 1) as f64
    }

    /// What the largest key needs while it is read, unless that is little.
    pub fn scratch_bytes(&self) -> usize {
        Some(self.survey.cost.scratch_bytes).filter(|it| *it >= LARGE_SCRATCH_BYTES).unwrap_or(0)
    }

    /// What the keys before the build will take.
    pub fn owed_bytes(&self) -> usize {
        let share = match (self.sample_cost_bytes, self.shortfall) {
            (0, None) => ASSUMED_SHARE,
            (cost_bytes, _) => self.sample_bytes as f64 / cost_bytes.max(1) as f64,
        };
        let cost_bytes = self.survey.total().kept_bytes.saturating_sub(self.passed_cost_bytes);
        let bytes = (cost_bytes as f64 * share * (1.0 - self.deleted_share)) as usize;
        bytes.max(self.certain_bytes())
    }

    /// What has proved too little, lowered by the share of the keys that have gone since.
    fn certain_bytes(&self) -> usize {
        let Some(Shortfall { taken_bytes, cost_bytes }) = self.shortfall else { return 0 };
        let present_bytes = self.survey.total().bytes().min(cost_bytes);
        scaled(taken_bytes + taken_bytes / RETRY_PART, present_bytes, cost_bytes)
    }

    /// The build has run out of memory after it took so much, and is freed.
    pub fn suspend(&mut self, taken_bytes: usize) {
        self.has_failed = true;
        self.shortfall = Some(Shortfall { taken_bytes, cost_bytes: self.survey.total().bytes() });
        (self.passed_keys, self.passed_cost_bytes, self.deleted_share) = (0, 0, 0.0);
    }

    pub fn is_suspended(&self) -> bool {
        self.shortfall.is_some()
    }

    /// Whether a suspended build is worth another attempt. A forecast that is too high must not cost
    /// the index, so half of it is enough.
    pub fn may_fit(&self, room_bytes: usize) -> bool {
        let likely_bytes = (self.owed_bytes() + self.scratch_bytes()) / 2;
        self.survey.next.is_none() && likely_bytes.max(self.certain_bytes()) < room_bytes
    }

    pub fn resume(&mut self) {
        self.shortfall = None;
    }
}
