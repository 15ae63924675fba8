//! Gathers the postings of a lookup that has many labels: a range, a circle, a pattern or a long list.
//! They are in the order of their labels, and a search needs them in that of their windows.

use super::index::Snapshot;
use super::meter::Meter;
use super::patterns::Verdict;
use super::postings::{POSTED_BYTES_MAX, POSTING_WORK, Run, Runs, pass_prefix};
use super::query::{Labels, Lookup};
use super::record::Class;
use super::records::RECORD_WORK;
use super::scoring::Scoring;
use super::sets::{DocumentSet, Marks, Mask, window_of};
use super::summary::{FieldFilter, Summary};
use std::ops::Range;

/// A search may gather so much, and so much more for each slot of the index. Its further lookups read
/// records instead.
const GATHERED_BYTES_MIN: usize = 256 * 1024;
const GATHERED_SLOT_BYTES: usize = 16;
const RUN_WORK: usize = 20;
const NOTE_WORK: usize = 4;
/// What a filter takes for one label, roughly.
const FILTER_WORK: usize = 50;
/// After so many runs that a filter has ruled out in advance, a leap is cheaper than going on.
const PASSED_RUNS_MAX: usize = 6;
const SORTED_PART_NOTES: usize = 2048;

#[derive(Clone, Copy)]
pub(super) struct Note {
    pub number: u32,
    pub summary: Summary,
    /// The place of its label in `rarities`.
    label: [u8; 3],
}

const LABELS_MAX: usize = 1 << 24;

#[derive(Default)]
pub(super) struct Gathered {
    /// By window, and within that by label, which is the order in which scores are added.
    notes: Vec<Note>,
    /// How many of them earlier windows have taken.
    taken: usize,
    /// Empty unless the labels' scores are needed. While it gathers, their numbers of postings.
    rarities: Vec<f64>,
    /// Once they are many: the sure matches that need no score of their own.
    marks: Marks,
}

impl Gathered {
    pub fn marked_in(&self, window: usize) -> Option<&Mask> {
        self.marks.0.get(window)
    }

    /// The places in `notes` of a window. Windows must be asked for in order.
    pub fn take_window(&mut self, window: usize) -> Range<usize> {
        self.take_before(window)..self.take_before(window + 1)
    }

    fn take_before(&mut self, window: usize) -> usize {
        let (later, is_before) =
            (&self.notes[self.taken..], |it: &Note| window_of(it.number) < window);
        if later.first().is_some_and(is_before) {
            self.taken += later.partition_point(is_before);
        }
        self.taken
    }

    /// Each with the rarity of its label.
    pub fn notes(&self, places: Range<usize>) -> impl Iterator<Item = (Note, f64)> {
        self.notes[places].iter().map(|note| {
            let [low, middle, high] = note.label;
            let label = u32::from_le_bytes([low, middle, high, 0]) as usize;
            (*note, self.rarities.get(label).copied().unwrap_or(0.0))
        })
    }

    fn bytes(&self) -> usize {
        size_of::<Note>() * self.notes.capacity()
            + size_of::<f64>() * self.rarities.capacity()
            + size_of_val(&self.marks.0[..])
    }

    /// `is_new`: the run before had another label.
    #[inline]
    fn add(&mut self, run: Run, is_new: bool, terms: &Terms) {
        if terms.has_scores {
            self.rarities.extend(is_new.then_some(0.0));
            *self.rarities.last_mut().expect("the first label is new") += run.len() as f64;
        } else if self.marks.0.is_empty() && self.notes.len() > 32 * terms.windows {
            self.marks = Marks(vec![Mask::default(); terms.windows]);
        }
        let [label @ .., _] = (self.rarities.len().saturating_sub(1) as u32).to_le_bytes();
        for (number, summary) in run.postings() {
            match terms.fields.accepts(summary) {
                Some(false) => {}
                Some(true) if !self.marks.0.is_empty() => self.marks.add(number),
                _ => self.notes.push(Note { number, summary, label }),
            }
        }
    }

    /// A counting sort, so the labels keep their order.
    async fn sort(&mut self, windows: usize, meter: &Meter) {
        let mut starts = vec![0; windows + 1];
        for part in self.notes.chunks(SORTED_PART_NOTES) {
            part.iter().for_each(|note| starts[window_of(note.number) + 1] += 1);
            meter.spend(part.len()).await;
        }
        (0..windows).for_each(|window| starts[window + 1] += starts[window]);
        let mut sorted = Vec::with_capacity(self.notes.len());
        for part in self.notes.chunks(SORTED_PART_NOTES) {
            sorted.extend_from_slice(part);
            meter.spend(part.len()).await;
        }
        for part in self.notes.chunks(SORTED_PART_NOTES) {
            for note in part {
                let place = &mut starts[window_of(note.number)];
                sorted[*place] = *note;
                *place += 1;
            }
            meter.spend(NOTE_WORK * part.len()).await;
        }
        self.notes = sorted;
        meter.spend(windows).await;
    }
}

/// What a lookup wants of its postings.
struct Terms {
    fields: FieldFilter,
    has_scores: bool,
    windows: usize,
}

/// Labels that a filter has ruled out in advance.
#[derive(Default)]
struct Gap {
    /// They are below this.
    end: Vec<u8>,
    passed_runs: usize,
}

impl Gap {
    /// From a [`Verdict::Hopeless`].
    fn begin(&mut self, prefix: &[u8], next: Option<char>) {
        prefix.clone_into(&mut self.end);
        match next {
            Some(next) => self.end.extend_from_slice(next.encode_utf8(&mut [0; 4]).as_bytes()),
            None => pass_prefix(&mut self.end),
        }
        self.end.truncate(POSTED_BYTES_MAX);
        self.passed_runs = 0;
    }

    /// A run was within it. Returns the work.
    fn pass(&mut self, runs: &mut Runs) -> usize {
        self.passed_runs += 1;
        if self.passed_runs < PASSED_RUNS_MAX {
            return 0;
        }
        runs.skip_to(&self.end, 0);
        2 * POSTING_WORK
    }
}

pub(super) enum Purpose<'a> {
    /// All its documents become candidates.
    Cover(&'a mut DocumentSet),
    /// There are so many candidates. It gives up when reading their records would have been cheaper.
    Check(usize),
}

pub(super) struct Gatherer<'a> {
    snapshot: &'a Snapshot,
    scoring: Scoring,
    meter: &'a Meter,
    room_bytes: usize,
}

impl<'a> Gatherer<'a> {
    pub fn new(snapshot: &'a Snapshot, scoring: Scoring, meter: &'a Meter) -> Self {
        let room_bytes = GATHERED_BYTES_MIN + GATHERED_SLOT_BYTES * snapshot.documents.slots();
        Gatherer { snapshot, scoring, meter, room_bytes }
    }

    /// The work up to which gathering pays.
    fn work_max(&self, lookup: &Lookup, purpose: &Purpose) -> usize {
        let Purpose::Check(candidates) = purpose else { return usize::MAX };
        let is_scan = lookup.class == Class::Word && lookup.has_filter();
        let words = if is_scan { self.snapshot.documents.average_length() as usize } else { 0 };
        candidates.saturating_mul(RECORD_WORK + FILTER_WORK * words.min(1000))
    }

    /// `spans` are the ranks of the lookup's labels. `None`: the records have to tell.
    pub async fn gather(
        &mut self,
        lookup: &Lookup,
        spans: &[Range<usize>],
        is_scored: bool,
        mut purpose: Purpose<'_>,
    ) -> Option<Box<Gathered>> {
        let (Snapshot { postings, documents, schema }, meter) = (self.snapshot, self.meter);
        let mut work_left = self.work_max(lookup, &purpose);
        if !lookup.has_filter() {
            work_left.checked_sub(NOTE_WORK * spans.iter().map(Range::len).sum::<usize>())?;
        }
        let fields = schema.field_bits.filter(&lookup.text_fields);
        let has_scores = is_scored && lookup.class.is_term();
        let terms = Terms { fields, has_scores, windows: documents.windows() };
        let (mut gathered, mut held_bytes) = (Some(Box::<Gathered>::default()), 0);
        for ranks in spans {
            let (mut runs, mut last) = (postings.runs(ranks.clone()), None);
            let mut gap = Gap::default();
            while let Some(run) = runs.next() {
                let (mut work, is_new) = (RUN_WORK, last != Some(run.value));
                let verdict = if *run.value < *gap.end {
                    work += gap.pass(&mut runs);
                    Verdict::Refused
                // The filter cannot judge a label that may have been cut.
                } else if is_new && lookup.has_filter() && run.value.len() < POSTED_BYTES_MAX {
                    work += FILTER_WORK;
                    lookup.judge(run.value, meter).await
                } else {
                    Verdict::Accepted
                };
                match verdict {
                    Verdict::Refused => {}
                    Verdict::Hopeless { bytes, next } => {
                        gap.begin(&run.value[..lookup.class.prefix().1 + bytes], next);
                    }
                    Verdict::Accepted => {
                        (last, work) = (Some(run.value), work + NOTE_WORK * run.len());
                        if let Purpose::Cover(set) = &mut purpose {
                            run.postings().for_each(|(number, _)| set.add(number, meter));
                        }
                        gathered.iter_mut().for_each(|it| it.add(run, is_new, &terms));
                    }
                }
                work_left = work_left.saturating_sub(work);
                gathered.take_if(|it| work_left == 0 || !self.has_room_for(it));
                self.account(&mut held_bytes, gathered.as_deref());
                if gathered.is_none() && matches!(purpose, Purpose::Check(_)) {
                    return None;
                }
                meter.spend(work).await;
            }
        }
        Some(self.finish(gathered?, held_bytes).await)
    }

    fn has_room_for(&self, gathered: &Gathered) -> bool {
        gathered.bytes() <= self.room_bytes && gathered.rarities.len() < LABELS_MAX
    }

    #[inline]
    fn account(&self, held_bytes: &mut usize, gathered: Option<&Gathered>) {
        self.meter.release(*held_bytes);
        *held_bytes = gathered.map_or(0, Gathered::bytes);
        self.meter.hold(*held_bytes);
    }

    async fn finish(
        &mut self,
        mut gathered: Box<Gathered>,
        mut held_bytes: usize,
    ) -> Box<Gathered> {
        // Sorting needs the notes twice.
        self.meter.hold(held_bytes);
        gathered.sort(self.snapshot.documents.windows(), self.meter).await;
        self.meter.release(held_bytes);
        for rarity in &mut gathered.rarities {
            *rarity = self.scoring.rarity(*rarity as usize);
            self.meter.spend(20).await;
        }
        self.account(&mut held_bytes, Some(&gathered));
        self.room_bytes -= held_bytes;
        gathered
    }
}

impl Lookup {
    fn has_filter(&self) -> bool {
        matches!(self.labels, Labels::Between { filter: Some(_), .. })
    }
}
