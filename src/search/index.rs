//! An index, and how it follows the change of a key.

use super::definition::Definition;
use super::documents::{Document, Documents, Page};
use super::extraction::{Unfit, extract};
use super::meter::Task;
use super::postings::{Batch, POSTING_WORK, Postings, Run};
use super::record::{Class, Record, is_text_label};
use super::sketches::Sketches;
use super::source::KeyState;
use super::summary::{FieldBits, Summary};
use super::values::Locator;
use raftkv_util::allocation::allocation_bytes;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::fmt;
use std::hash::{DefaultHasher, Hasher};
use std::rc::Rc;

/// The work of freeing one allocation.
const FREE_WORK: u64 = 100;

/// A definition with its paths parsed.
pub(super) struct Schema {
    pub definition: Rc<Definition>,
    /// One for each field.
    pub locators: Vec<Locator>,
    pub score_locator: Option<Locator>,
    pub field_bits: FieldBits,
    field_numbers: BTreeMap<Vec<u8>, usize>,
}

impl Schema {
    pub fn field_named(&self, name: &[u8]) -> Option<usize> {
        self.field_numbers.get(name).copied()
    }
}

/// All that a search reads. A clone shares its memory, and never changes.
#[derive(Clone)]
pub(super) struct Snapshot {
    pub schema: Rc<Schema>,
    pub documents: Documents,
    pub postings: Postings,
}

/// The keys that could not be indexed since this node built the index.
#[derive(Clone, Default)]
pub(super) struct Failures {
    pub count: u64,
    /// The reason and the key.
    pub last: Option<(String, Vec<u8>)>,
}

impl Failures {
    fn add(&mut self, reason: &str, key: &[u8]) {
        self.count += 1;
        self.last = Some((reason.to_owned(), key.to_vec()));
    }
}

enum Update {
    /// The key's new content is being read.
    Reading {
        key: Rc<[u8]>,
        number: Option<u32>,
        task: Task<Result<(Document, Option<Sketches>), Unfit>>,
    },
    Posting(Reposting),
}

/// Goes through an old and a new record at once, and changes the postings where they differ.
struct Reposting {
    number: u32,
    old: Option<Record>,
    new: Option<Record>,
    bookmarks: [usize; 2],
}

impl Reposting {
    /// Returns whether it has ended.
    fn resume(&mut self, index: &mut Snapshot, words: &mut usize, work: &mut u64) -> bool {
        let Snapshot { postings, schema, .. } = index;
        let [old, new] = [&self.old, &self.new].map(|it| it.as_ref().map(Record::entries));
        let mut old = old.unwrap_or_default().read_at(self.bookmarks[0]);
        let mut new = new.unwrap_or_default().read_at(self.bookmarks[1]);
        let mut count_word = |postings: &Postings, label: &[u8], summary: Option<Summary>| match (
            summary,
            is_text_label(label).then(|| postings.ranks_of(label).len()),
        ) {
            (None, Some(0)) => *words -= 1,
            (Some(_), Some(1)) => *words += 1,
            _ => {}
        };
        let mut batch = Batch::default();
        let has_ended = loop {
            let mut spent = POSTING_WORK;
            let order = match (old.posted_label(), new.posted_label()) {
                (None, None) => break true,
                (Some(_), _) if old.is_repeated => Ordering::Less,
                (_, Some(_)) if new.is_repeated => Ordering::Greater,
                (Some(label), other) if other == Some(label) => {
                    let summary = Summary::of(label, new.payload, schema);
                    if summary == Summary::of(label, old.payload, schema) {
                        spent = 30;
                    } else {
                        batch.add(label, Some(summary));
                    }
                    Ordering::Equal
                }
                (Some(label), other) if other.is_none_or(|other| label < other) => {
                    batch.add(label, None);
                    Ordering::Less
                }
                (_, label) => {
                    let label = label.expect("otherwise the old label comes first");
                    batch.add(label, Some(Summary::of(label, new.payload, schema)));
                    Ordering::Greater
                }
            };
            if order.is_le() {
                old.advance();
            }
            if order.is_ge() {
                new.advance();
            }
            *work = work.saturating_sub(spent as u64);
            if *work == 0 {
                self.bookmarks = [old.bookmark(), new.bookmark()];
                break false;
            }
            if batch.is_full() {
                batch.apply(postings, self.number, &mut count_word);
            }
        };
        batch.apply(postings, self.number, &mut count_word);
        has_ended
    }
}

pub struct SearchIndex {
    pub(super) current: Snapshot,
    /// The free slots below `next_number`.
    free_numbers: Vec<u32>,
    next_number: u32,
    update: Option<Update>,
    /// How many different words and stems the postings have.
    pub(super) words: usize,
    /// The share of vectors in the records.
    pub(super) vector_bytes: usize,
    /// How many keys are posted with [`LEFT_OUT`].
    left_out_keys: usize,
    pub(super) failures: Failures,
    /// The same for each field.
    pub(super) field_failures: Vec<Failures>,
}

/// The number of each key that has a value which does not fit its field. No document has it.
const LEFT_OUT: u32 = u32::MAX;

/// SipHash, because no client can make many names collide in it.
fn key_label(key: &[u8]) -> Vec<u8> {
    let mut hasher = DefaultHasher::new();
    hasher.write(key);
    Class::Key.label(&hasher.finish().to_le_bytes()[..7])
}

impl Snapshot {
    pub fn number_of(&self, key: &[u8]) -> Option<u32> {
        let runs = self.postings.runs(self.postings.ranks_of(&key_label(key)));
        let mut numbers = runs.flat_map(Run::postings).map(|(number, _)| number);
        numbers.find(|number| self.documents.at(*number).record.key() == key)
    }

    fn heap_bytes(&self) -> usize {
        self.documents.heap_bytes() + self.postings.heap_bytes()
    }

    pub fn into_remains(self, memory_bytes: usize) -> Remains {
        Remains { pages: self.documents.into_pages(), trees: vec![self.postings], memory_bytes }
    }
}

impl SearchIndex {
    /// The definition must come from [`Definition::parse`].
    pub fn new(definition: Rc<Definition>) -> SearchIndex {
        let locator = |identifier: &Vec<u8>| {
            Locator::new(definition.key_type, identifier).expect("parsing has checked the paths")
        };
        let locators = definition.fields.iter().map(|field| locator(&field.identifier)).collect();
        let score_locator = definition.score_field.as_ref().map(locator);
        let field_failures = vec![Failures::default(); definition.fields.len()];
        let field_numbers = definition.fields.iter().map(|it| it.name.clone()).zip(0..).collect();
        let field_bits = FieldBits::of(&definition);
        let schema =
            Rc::new(Schema { definition, locators, score_locator, field_bits, field_numbers });
        SearchIndex {
            current: Snapshot {
                schema,
                documents: Documents::default(),
                postings: Postings::default(),
            },
            free_numbers: Vec::new(),
            next_number: 0,
            update: None,
            words: 0,
            vector_bytes: 0,
            left_out_keys: 0,
            failures: Failures::default(),
            field_failures,
        }
    }

    pub fn definition(&self) -> &Rc<Definition> {
        &self.current.schema.definition
    }

    pub fn len(&self) -> usize {
        self.current.documents.len()
    }

    /// How many of the present keys have a value that does not fit its field.
    pub fn left_out_keys(&self) -> usize {
        self.left_out_keys
    }

    fn set_left_out(&mut self, key: &[u8], is_left_out: bool) {
        if !is_left_out && self.left_out_keys == 0 {
            return;
        }
        let (postings, label) = (&mut self.current.postings, key_label(key));
        let others = postings.len() - self.left_out_keys;
        if is_left_out {
            postings.insert(&label, LEFT_OUT, Summary::PLAIN);
        } else {
            postings.remove(&label, LEFT_OUT);
        }
        self.left_out_keys = postings.len() - others;
    }

    pub fn is_idle(&self) -> bool {
        self.update.is_none()
    }

    /// The memory of all that grows with the keys, as the allocator rounds it.
    pub fn memory_bytes(&self) -> usize {
        let update_bytes = match &self.update {
            Some(Update::Reading { task, .. }) => task.held_bytes(),
            Some(Update::Posting(reposting)) => reposting.old.as_ref().map_or(0, Record::bytes),
            None => 0,
        };
        let free_bytes = allocation_bytes(self.free_numbers.capacity() * size_of::<u32>());
        self.current.heap_bytes() + free_bytes + update_bytes
    }

    /// Begins to follow a change of a key, which [`SearchIndex::resume`] completes. Without a state,
    /// the key is gone or has another type.
    pub fn begin_update(&mut self, key: &[u8], state: Option<KeyState>) {
        assert!(self.is_idle(), "an index updates one key at a time");
        let number = self.current.number_of(key);
        let Some(state) = state else {
            self.set_left_out(key, false);
            return self.replace(key, number, None);
        };
        if let Some(number) = number
            && self.current.documents.at(number).digest == state.digest
        {
            return self.current.documents.set_modified(number, state.modified);
        }
        let (key, schema) = (Rc::<[u8]>::from(key), self.current.schema.clone());
        let name = key.clone();
        let task = Task::new(|meter| async move { extract(&schema, &name, &state, &meter).await });
        self.update = Some(Update::Reading { key, number, task });
    }

    /// Goes on with the update, and lowers `work` by what it took. Returns whether the index is idle.
    pub fn resume(&mut self, work: &mut u64) -> bool {
        // This is what `begin_update` has done.
        *work = work.saturating_sub(POSTING_WORK as u64);
        if let Some(Update::Reading { key, number, task }) = &mut self.update {
            let Some(result) = task.resume(None, work) else { return false };
            let (key, number) = (key.clone(), *number);
            self.update = None;
            if let Err(Unfit { field, reason }) = &result {
                self.failures.add(reason, &key);
                self.field_failures[*field].add(reason, &key);
            }
            self.set_left_out(&key, result.is_err());
            self.replace(&key, number, result.ok());
            *work = work.saturating_sub(POSTING_WORK as u64);
        }
        if let Some(Update::Posting(reposting)) = &mut self.update
            && reposting.resume(&mut self.current, &mut self.words, work)
        {
            self.update = None;
        }
        self.is_idle()
    }

    fn replace(
        &mut self,
        key: &[u8],
        number: Option<u32>,
        read: Option<(Document, Option<Sketches>)>,
    ) {
        let (document, sketches) = read.map_or((None, None), |it| (Some(it.0), it.1));
        let postings = &mut self.current.postings;
        let number = match (number, &document) {
            (None, None) => return,
            (Some(number), Some(_)) => number,
            (Some(number), None) => {
                postings.remove(&key_label(key), number);
                self.free_numbers.push(number);
                number
            }
            (None, Some(_)) => {
                let number = self.free_numbers.pop().unwrap_or(self.next_number);
                self.next_number = self.next_number.max(number + 1);
                postings.insert(&key_label(key), number, Summary::PLAIN);
                number
            }
        };
        let new = document.as_ref().map(|it| it.record.clone());
        let old = self.current.documents.replace(number, document, sketches).map(|it| it.record);
        self.vector_bytes += new.as_ref().map_or(0, Record::vector_bytes);
        self.vector_bytes -= old.as_ref().map_or(0, Record::vector_bytes);
        let bookmarks = [usize::MAX; 2];
        self.update = Some(Update::Posting(Reposting { number, old, new, bookmarks }));
        if self.len() == 0 {
            self.current.documents = Documents::default();
            self.free_numbers = Vec::new();
            self.next_number = 0;
        }
    }

    pub fn contains(&self, key: &[u8]) -> bool {
        self.current.number_of(key).is_some()
    }

    pub fn into_remains(self) -> Remains {
        let memory_bytes = self.current.heap_bytes();
        self.current.into_remains(memory_bytes)
    }
}

/// What is left of a dropped index or snapshot. Freeing it at once would stall the node.
pub struct Remains {
    pages: Vec<Option<Rc<Page>>>,
    trees: Vec<Postings>,
    memory_bytes: usize,
}

impl Remains {
    /// Frees a part, and lowers `work` by what that took. Returns whether all is freed.
    pub fn free(&mut self, work: &mut u64) -> bool {
        loop {
            let allocations = if let Some(page) = self.pages.pop() {
                page.filter(|it| Rc::strong_count(it) == 1).map_or(1, |it| it.allocations() as u64)
            } else if let Some(tree) = self.trees.pop() {
                tree.free_top(&mut self.trees);
                5
            } else {
                self.memory_bytes = 0;
                return true;
            };
            *work = work.saturating_sub(allocations * FREE_WORK);
            if *work == 0 {
                return false;
            }
        }
    }

    /// The memory of a dropped index, until all of it is freed.
    pub fn memory_bytes(&self) -> usize {
        self.memory_bytes
    }
}

impl fmt::Debug for SearchIndex {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Index(\"{}\", {} keys)", self.definition().name.escape_ascii(), self.len())
    }
}

impl fmt::Debug for Remains {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Remains({} bytes)", self.memory_bytes)
    }
}
