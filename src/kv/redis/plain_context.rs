//! What every command can do, whether it may pause or not: write its reply, and count its work.

use super::context::{ELEMENT_WORK, Replied, SEARCH_WORK};
use super::numbers::{put_double, put_double_text, random_below};
use super::{Bounds, Db, Invocation, Keyspace};
use crate::FeatureLevel;
use crate::costs::units::BYTES_PER_WORK;
use raftkv_util::resp::{self, Version};
use std::cell::{Cell, RefCell};

/// What most writes need, so that their replies never grow.
const USUAL_REPLY_BYTES: usize = 24;

pub(super) struct PlainContext {
    pub db: Db,
    pub version: Version,
    /// In milliseconds of Unix time.
    pub now_ms: u64,
    /// It runs as a read. A blocking command does so to find out whether it has to wait.
    pub is_read: bool,
    /// The feature level on which the members have agreed.
    pub agreed_level: FeatureLevel,
    /// That of the invocation. Below the level of an option, its word means what it did before.
    pub level: FeatureLevel,
    pub seed: Cell<u64>,
    pub reply: RefCell<Vec<u8>>,
    pub work: Cell<u64>,
    pub search_work: Cell<u64>,
    /// At how many places it has changed collections. Every node counts the same.
    pub edits: Cell<usize>,
}

impl PlainContext {
    /// `moment` is the time in milliseconds and a random seed, unless the invocation has its own.
    #[inline]
    pub fn new(
        (db, invocation): (Db, &Invocation<'_>),
        moment: (u64, u64),
        keyspace: &dyn Keyspace,
    ) -> Self {
        let (now_ms, seed) = invocation.moment.unwrap_or(moment);
        let is_read = keyspace.is_read_only();
        PlainContext {
            db,
            version: invocation.version,
            now_ms,
            is_read,
            agreed_level: keyspace.agreed_level(),
            level: invocation.level,
            seed: Cell::new(seed),
            reply: RefCell::new(Vec::with_capacity(if is_read { 0 } else { USUAL_REPLY_BYTES })),
            work: Cell::new(0),
            search_work: Cell::new(0),
            edits: Cell::new(0),
        }
    }

    /// What it has used, apart from what it has built.
    #[inline]
    pub fn used(&self) -> Bounds {
        Bounds {
            work: self.work.get(),
            reply_bytes: self.reply.borrow().len(),
            ..Bounds::default()
        }
    }

    pub fn add_work(&self, work: u64) {
        self.work.set(self.work.get().saturating_add(work));
    }

    /// Counts the work on one element with this many bytes.
    #[inline]
    pub fn count_element(&self, bytes: usize) {
        self.add_work(ELEMENT_WORK + bytes as u64 / BYTES_PER_WORK);
    }

    pub fn add_searches(&self, count: u64) {
        self.search_work.set(self.search_work.get() + count * SEARCH_WORK);
    }

    pub fn all_work(&self) -> u64 {
        self.work.get().saturating_add(self.search_work.get())
    }

    pub fn add_edits(&self, count: usize) {
        self.edits.set(self.edits.get() + count);
    }

    /// For changes that search for an element, and for its entry in an index.
    #[inline]
    pub fn count_searched_edits(&self, count: usize) {
        self.add_searches(2 * count as u64);
        self.add_edits(count);
    }

    pub fn random_below(&self, bound: usize) -> usize {
        let mut seed = self.seed.get();
        let number = random_below(&mut seed, bound);
        self.seed.set(seed);
        number
    }
}

/// The reply.
impl PlainContext {
    #[inline(never)]
    fn put(&self, put: &dyn Fn(&mut Vec<u8>)) -> Replied {
        put(&mut self.reply.borrow_mut());
        Replied
    }

    pub fn is_resp3(&self) -> bool {
        self.version == Version::Resp3
    }

    pub fn simple(&self, text: &str) -> Replied {
        self.put(&|out| resp::put_simple(out, text))
    }

    pub fn ok(&self) -> Replied {
        self.simple("OK")
    }

    #[inline(never)]
    pub fn integer(&self, number: i64) -> Replied {
        self.put(&|out| resp::put_integer(out, number))
    }

    pub fn count(&self, count: usize) -> Replied {
        self.integer(count as i64)
    }

    pub fn flag(&self, is_set: bool) -> Replied {
        self.integer(is_set.into())
    }

    #[inline(never)]
    pub fn bulk(&self, bytes: &[u8]) -> Replied {
        self.put(&|out| resp::put_bulk(out, bytes))
    }

    /// Bytes that are RESP already.
    #[inline(never)]
    pub fn raw(&self, bytes: &[u8]) -> Replied {
        self.put(&|out| out.extend_from_slice(bytes))
    }

    #[inline(never)]
    pub fn double(&self, number: f64) -> Replied {
        self.put(&|out| put_double(out, self.version, number))
    }

    pub fn double_in_words(&self, text: &str) -> Replied {
        self.put(&|out| put_double_text(out, self.version, text.as_bytes()))
    }

    pub fn null(&self) -> Replied {
        self.put(&|out| resp::put_null(out, self.version))
    }

    pub fn null_array(&self) -> Replied {
        if self.is_resp3() { self.null() } else { self.raw(b"*-1\r\n") }
    }

    #[inline(never)]
    pub fn array(&self, elements: usize) -> Replied {
        self.put(&|out| resp::put_array(out, elements))
    }

    pub fn map(&self, pairs: usize) -> Replied {
        self.put(&|out| resp::put_map(out, self.version, pairs))
    }

    pub fn set_of(&self, elements: usize) -> Replied {
        self.put(&|out| resp::put_set(out, self.version, elements))
    }

    /// The beginning of pairs that are nested in RESP3, and flat in RESP2.
    pub fn pairs(&self, pairs: usize) -> Replied {
        self.array(if self.is_resp3() { pairs } else { 2 * pairs })
    }

    /// The beginning of one of those.
    pub fn pair(&self) {
        if self.is_resp3() {
            self.array(2);
        }
    }
}
