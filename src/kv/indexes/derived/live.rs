//! One index at this node, and its *build*, which walks the keys that are older than the index.
//!
//! A part of an index serves nobody. So a build that runs out of memory is *suspended*: it is freed, and
//! begins anew once it may fit.

use super::forecast::{Forecast, Survey};
use super::large_keys::LargeKeys;
use super::ranges::{count_under, records_under, successor_of};
use super::rate_table::RateTable;
use crate::KeyRecord;
use crate::collections::Collection;
use crate::indexes::content::state_of;
use crate::indexes::definitions::SavedIndex;
use crate::table::Table;
use raftkv_raft::Index;
use raftkv_search::{Cost, FIRST_PAGE_BYTES, KeyType, Rates, Remains, SearchIndex};
use std::mem::{replace, take};
use std::rc::Rc;

/// The work of finding a key, besides what an index does with it.
pub(super) const KEY_WORK: u64 = 300;
/// The memory of a parsed definition: so much, so much for each field and prefix, and some copies of its
/// words.
const DEFINITION_BYTES: usize = 1024;
const DEFINITION_ITEM_BYTES: usize = 400;
const DEFINITION_COPIES: usize = 4;

pub(in crate::indexes) struct LiveIndex {
    pub saved: SavedIndex,
    pub index: SearchIndex,
    /// In order, and none begins with another.
    pub prefixes: Vec<Vec<u8>>,
    pub rates: Rates,
    /// The rates of the top-level members of documents.
    members: RateTable,
    build: Option<Box<Build>>,
    /// While the index is within a key.
    present: Option<PresentKey>,
    large_keys: LargeKeys,
}

struct PresentKey {
    name: Vec<u8>,
    /// The memory of the index before this key, and the most since.
    former_bytes: usize,
    most_bytes: usize,
    /// Its cost, if the build has come to it.
    cost_bytes: Option<usize>,
}

impl PresentKey {
    fn new(key: &[u8], former_bytes: usize, cost_bytes: Option<usize>) -> Self {
        PresentKey { name: key.to_vec(), former_bytes, most_bytes: former_bytes, cost_bytes }
    }
}

#[derive(Default)]
struct Build {
    /// Keys with later revisions have become stale, so the build passes them.
    revision: Index,
    /// The lowest key that the build has not passed.
    next: Vec<u8>,
    forecast: Forecast,
    /// The forecast of a suspended build holds until its next survey has ended.
    expected: Cost,
    /// The work until the forecast is worth anything.
    sample_work: u64,
    has_lost_keys: bool,
}

impl LiveIndex {
    /// `None`: this version cannot read the definition.
    pub fn new(saved: &SavedIndex) -> Option<Self> {
        let definition = saved.parse().ok()?;
        let mut prefixes = definition.prefixes.clone();
        prefixes.sort_unstable();
        prefixes.dedup_by(|later, earlier| later.starts_with(earlier));
        let rates = Rates::of_index(&definition);
        let mut members = RateTable::default();
        if definition.key_type == KeyType::Json {
            members.count_fields(&definition, usize::saturating_add);
        }
        let index = SearchIndex::new(Rc::new(definition));
        let (saved, large_keys) = (saved.clone(), LargeKeys::default());
        Some(LiveIndex {
            saved,
            index,
            prefixes,
            rates,
            members,
            build: None,
            present: None,
            large_keys,
        })
    }

    /// The index must be empty.
    pub fn begin_build(&mut self, table: &Table, revision: Index, sample_work: u64) {
        let forecast = Forecast::of(count_under(table, &self.prefixes, b""));
        self.build = Some(Box::new(Build { revision, forecast, sample_work, ..Build::default() }));
    }

    pub fn is_built(&self) -> bool {
        self.build.is_none()
    }

    pub fn is_suspended(&self) -> bool {
        self.build.as_ref().is_some_and(|build| build.forecast.is_suspended())
    }

    /// Whether it is too early to say how large the index will be.
    pub fn lacks_forecast(&self) -> bool {
        self.build.as_ref().is_some_and(|build| build.sample_work > 0)
    }

    /// Whether it has a build that has never run out of memory.
    pub fn is_in_first_attempt(&self) -> bool {
        self.build.as_ref().is_some_and(|build| !build.forecast.has_failed)
    }

    /// Whether the forecast of such a build has yet to see some keys.
    pub fn is_extrapolated(&self) -> bool {
        self.is_in_first_attempt()
            && self.build.as_ref().is_some_and(|build| build.forecast.survey.next.is_some())
    }

    /// From 0 to 1, which only a whole index reaches.
    pub fn built_share(&self) -> f64 {
        self.build.as_ref().map_or(1.0, |build| build.forecast.built_share())
    }

    /// With its definition. An empty index counts with the page that its first key takes.
    pub fn memory_bytes(&self) -> usize {
        let items = self.index.definition().fields.len() + self.prefixes.len();
        let words_bytes = DEFINITION_COPIES * self.saved.bytes();
        DEFINITION_BYTES + DEFINITION_ITEM_BYTES * items + words_bytes + self.content_bytes()
    }

    fn content_bytes(&self) -> usize {
        self.index.memory_bytes().max(FIRST_PAGE_BYTES)
    }

    /// What the build has yet to take, and what the largest key needs while it is read.
    pub fn needs(&self) -> Cost {
        let mut needs = self.build.as_ref().map_or_else(Cost::default, |build| build.expected);
        needs.add_key(Cost { kept_bytes: 0, scratch_bytes: self.large_keys.highest_bytes() });
        needs
    }

    /// What the index has taken since it began the present key.
    pub fn present_key_bytes(&self) -> usize {
        self.present.as_ref().map_or(0, |it| self.content_bytes().saturating_sub(it.former_bytes))
    }

    /// Begins to follow the change of a key. Returns the tree that the index reads.
    pub fn begin_update(&mut self, key: &[u8], table: &Table) -> Option<Collection> {
        let record = table.get(key);
        if let Some(build) = &mut self.build {
            build.forecast.survey.is_outdated = true;
            build.has_lost_keys |= record.is_none() && *key >= *build.next;
        }
        if self.is_suspended() {
            return None;
        }
        let state = record.and_then(|it| state_of(it, self.index.definition().key_type));
        if state.is_none() {
            self.large_keys.note(key, 0);
        }
        self.index.begin_update(key, state);
        if !self.index.is_idle() {
            self.present = Some(PresentKey::new(key, self.content_bytes(), None));
        }
        record?.shared_collection().cloned()
    }

    /// Goes on within a key. Returns whether that is done.
    pub fn resume(&mut self, work: &mut u64) -> bool {
        let (before, former_bytes) = (*work, self.content_bytes());
        let (is_done, bytes) = (self.index.resume(work), self.content_bytes());
        if let Some(build) = &mut self.build {
            build.sample_work = build.sample_work.saturating_sub(before - *work);
        }
        if let Some(key) = &mut self.present {
            key.most_bytes = key.most_bytes.max(former_bytes).max(bytes);
        }
        if let Some(key) = self.present.take_if(|_| is_done) {
            self.large_keys.note(&key.name, key.most_bytes - key.former_bytes);
            if let Some((build, cost_bytes)) = self.build.as_mut().zip(key.cost_bytes) {
                build.forecast.add_sample(cost_bytes, bytes.saturating_sub(key.former_bytes));
            }
        }
        is_done
    }

    fn cost_of(&self, record: KeyRecord<'_>, work: &mut u64) -> Cost {
        let definition = self.index.definition();
        *work = work.saturating_sub(KEY_WORK);
        state_of(record, definition.key_type).map_or_else(Cost::default, |state| {
            let of_member = |name: &[u8]| self.members.of_member(name, self.rates);
            definition.cost_of(self.rates, &of_member, record.key, &*state.content, work)
        })
    }

    /// Goes on with the survey, which gets half of the work until it has ended.
    fn survey_some(&self, survey: &mut Survey, table: &Table, work: &mut u64) {
        let (Some(start), kept_work) = (survey.next.take(), *work / 2) else { return };
        for record in records_under(table, &self.prefixes, &start) {
            survey.pass(self.cost_of(record, work));
            if *work <= kept_work {
                survey.next = Some(successor_of(record.key));
                return;
            }
        }
    }

    /// Goes on with the build, until `work` is used up or the index has grown by `room_bytes`. It may
    /// pause within a key, and then returns the tree that the index reads.
    pub fn build_some(
        &mut self,
        table: &Table,
        room_bytes: usize,
        work: &mut u64,
    ) -> Option<Collection> {
        let (mut build, before) = (self.build.take()?, *work);
        let bytes_max = self.content_bytes().saturating_add(room_bytes);
        self.survey_some(&mut build.forecast.survey, table, work);
        let start = take(&mut build.next);
        for record in records_under(table, &self.prefixes, &start) {
            let (cost_bytes, former_bytes) =
                (self.cost_of(record, work).kept_bytes, self.content_bytes());
            build.forecast.pass(cost_bytes);
            if record.modified() <= build.revision {
                let state = state_of(record, self.index.definition().key_type);
                self.index.begin_update(record.key, state);
                match self.index.resume(work) {
                    true => {
                        let taken_bytes = self.content_bytes().saturating_sub(former_bytes);
                        build.forecast.add_sample(cost_bytes, taken_bytes);
                    }
                    false => {
                        self.present =
                            Some(PresentKey::new(record.key, former_bytes, Some(cost_bytes)))
                    }
                }
            }
            if self.present.is_some() || *work == 0 || self.content_bytes() > bytes_max {
                build.next = successor_of(record.key);
                if take(&mut build.has_lost_keys) {
                    build.forecast.note_keys_left(count_under(table, &self.prefixes, &build.next));
                }
                build.sample_work = build.sample_work.saturating_sub(before - *work);
                build.renew_forecast();
                let tree = self.present.as_ref().and(record.shared_collection()).cloned();
                self.build = Some(build);
                return tree;
            }
        }
        None
    }

    /// Returns the contents, which leave the index empty.
    pub fn take_contents(&mut self) -> Remains {
        let empty = SearchIndex::new(self.index.definition().clone());
        (self.present, self.large_keys) = Default::default();
        replace(&mut self.index, empty).into_remains()
    }

    /// Frees a build. `None`: the index is built.
    pub fn suspend(&mut self) -> Option<Remains> {
        let taken_bytes = self.content_bytes() - FIRST_PAGE_BYTES;
        let build = self.build.as_mut()?;
        **build = Build { forecast: take(&mut build.forecast), ..Build::default() };
        build.forecast.suspend(taken_bytes);
        build.renew_forecast();
        Some(self.take_contents())
    }

    /// Whether [`LiveIndex::reconsider`] has anything to do.
    pub fn may_reconsider(&self, room_bytes: usize) -> bool {
        self.build.as_ref().map(|build| &build.forecast).is_some_and(|it| {
            it.survey.next.is_some() || it.survey.is_outdated || it.may_fit(room_bytes)
        })
    }

    /// A suspended build begins anew if it may fit. Otherwise it surveys the keys that have changed.
    pub fn reconsider(
        &mut self,
        table: &Table,
        revision: Index,
        room_bytes: usize,
        work: &mut u64,
    ) {
        let Some(mut build) = self.build.take() else { return };
        if build.forecast.may_fit(room_bytes) {
            build.forecast.resume();
            build.revision = revision;
        } else {
            let survey = &mut build.forecast.survey;
            if survey.next.is_none() {
                *survey = Survey::of(count_under(table, &self.prefixes, b""));
            }
            self.survey_some(survey, table, work);
            if survey.next.is_none() {
                build.renew_forecast();
            }
        }
        self.build = Some(build);
    }
}

impl Build {
    fn renew_forecast(&mut self) {
        let (kept_bytes, scratch_bytes) =
            (self.forecast.owed_bytes(), self.forecast.scratch_bytes());
        self.expected = Cost { kept_bytes, scratch_bytes };
    }
}
