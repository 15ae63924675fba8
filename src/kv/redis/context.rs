//! What a long command can do: look at keys, change them, write its reply, and pause.
//!
//! A command outlives the turn, so it cannot borrow the store. It leaves a message here and yields, and
//! `run.rs` acts on the message before it calls the command again.

use super::plain_context::PlainContext;
use super::results::{member_bytes, scored_bytes, share_of_allowance};
use super::{Db, Invocation, WRONG_TYPE};
use crate::collections::{Collection, Layout, Type};
use crate::costs::units::BYTES_PER_WORK;
use crate::rules::{
    COPIED_REST, COUNTED_OPERANDS, COUNTED_RESULTS, GROUPS_KEEP_VERSION, REPLY_BEFORE_REMOVAL,
    SWEPT_RANGES,
};
use crate::store::{Data, EventClass, Stored};
use crate::{BUFFER_BYTES_MIN, Key, Stay};
use raftkv_util::resp;
use std::cell::{Cell, RefCell};
use std::future::poll_fn;
use std::ops::{Deref, DerefMut, Range};
use std::task::Poll;

/// The work of passing one element, besides its bytes. It decides whether an entry exceeds its bounds,
/// so it is part of the log's format.
pub(super) const ELEMENT_WORK: u64 = 250;
/// The further work of finding an element in a large tree, most of which is not in the cache. It only
/// decides when a command pauses.
pub(super) const SEARCH_WORK: u64 = 750;

/// A longer element is copied into the reply in parts of this length.
pub(super) const PART_BYTES: usize = 64 * 1024;

/// The memory of an element besides its bytes, roughly.
const ELEMENT_BYTES: usize = 48;
/// The same in a list or a set, from level 10 on. Both are part of the log's format.
const MEMBER_BYTES: usize = 12;
/// The most that the index of a sorted set counts for a member, because it shares a longer one. Part of
/// the log's format from level 10 on.
const INDEXED_BYTES_MAX: usize = 96;
/// The work of dropping a leaf or passing one of its elements, and that of filtering a leaf. Both only
/// decide when a command pauses.
const VISIT_WORK: u64 = 60;
const FILTER_WORK: u64 = 3000;

/// See [`Context::keep_operand`]. Part of the log's format from level 9 on.
const UNCOUNTED_OPERANDS: usize = 256;

/// A removal copies the rest of a collection instead, if that is at most this part of it, and has at
/// most so many bytes. A transaction keeps both until its end. Part of the log's format at level 9.
const COPIED_REST_PART: usize = 32;
const COPIED_REST_BYTES_MAX: usize = 1024 * 1024;

/// The command has written its reply.
pub(super) struct Replied;

/// An error is the reply, and begins with its code. A command changes nothing before its last check.
pub(super) type Done = Result<Replied, String>;

pub(super) struct Context {
    pub plain: PlainContext,
    pub value_bytes_max: usize,
    /// A script has called it.
    pub is_scripted: bool,
    /// How much of the reply was taken away before `reply`, and the heads that belong there.
    pub passed_bytes: Cell<usize>,
    pub late_heads: RefCell<Vec<LateHead>>,
    /// A command that may choose how much it delivers keeps its reply and what it builds below this.
    pub fitting_bytes: Cell<usize>,
    /// For that reason, a pop takes less than its count.
    pub is_cut_short: Cell<bool>,
    /// See [`super::Keyspace::wants_events`].
    pub has_listeners: Cell<bool>,
    pub mailbox: RefCell<Mailbox>,
    pub built_bytes: Cell<usize>,
    /// The part of `built_bytes` that is freed when the command ends.
    pub scratch_bytes: Cell<usize>,
    /// It stores a value that it makes out of whole keys.
    pub is_builder: bool,
    /// What a builder has made (`results.rs`), and the length of its longest element.
    pub result_bytes: Cell<usize>,
    pub longest_built: Cell<usize>,
    /// How many members it has added, changed or removed, until [`super::Run`] tells the store.
    pub changed_members: Cell<usize>,
    /// All that the command writes counts as one change for the save points.
    pub is_one_change: Cell<bool>,
    /// The command pauses when it has done this much work of both kinds.
    pub pause_at: Cell<u64>,
}

impl Context {
    #[inline]
    pub fn new(plain: PlainContext, invocation: &Invocation<'_>) -> Self {
        Context {
            plain,
            value_bytes_max: invocation.value_bytes_max as usize,
            is_scripted: invocation.moment.is_some(),
            passed_bytes: Cell::new(0),
            late_heads: RefCell::default(),
            fitting_bytes: Cell::new(usize::MAX),
            is_cut_short: Cell::new(false),
            has_listeners: Cell::new(true),
            mailbox: RefCell::default(),
            built_bytes: Cell::new(0),
            scratch_bytes: Cell::new(0),
            is_builder: invocation.grows && invocation.builds_from_keys(),
            result_bytes: Cell::new(0),
            longest_built: Cell::new(0),
            changed_members: Cell::new(0),
            is_one_change: Cell::new(false),
            pause_at: Cell::new(0),
        }
    }
}

impl Deref for Context {
    type Target = PlainContext;

    #[inline]
    fn deref(&self) -> &PlainContext {
        &self.plain
    }
}

/// What [`Context::insert_at`] could not insert any more.
#[derive(Debug)]
pub(super) struct LateHead {
    pub mark: usize,
    pub bytes: Vec<u8>,
}

#[derive(Default)]
pub(super) struct Mailbox {
    /// Oldest first.
    pub changes: Vec<(Db, Key, Change)>,
    pub wanted: Option<Wanted>,
    pub given: Option<Option<Stored>>,
    /// The question and the answer of [`Context::key_from`].
    pub wanted_from: Option<(Db, Key)>,
    pub found_key: Option<Option<Key>>,
    /// The question and the answer of [`Context::exchange_tables`].
    pub wanted_exchange: Option<[Db; 2]>,
    pub has_exchanged: Option<bool>,
    /// The tree of a command that pauses in [`Edit::step`]. Between two slices, the store has that tree,
    /// and this is its placeholder.
    pub paused_edit: Option<(Key, Collection)>,
    /// Collections that may be large, and that the store should free.
    pub discarded: Vec<Collection>,
}

pub(super) struct Wanted {
    pub db: Db,
    pub key: Key,
    /// If the key has this type, the command will change it.
    pub to_edit: Option<Type>,
}

#[derive(Debug, Clone)]
pub(super) enum Change {
    /// Notes the event `new` if the key did not exist.
    Set(Stored),
    /// Like `Set`, but without that event.
    Place(Stored),
    /// Like `Place`, but for an existing key that keeps its version, so that `WATCH` does not notice.
    Amend(Stored),
    Delete,
    /// The end of an [`Edit`] that has changed nothing.
    Return(Collection),
    Event(EventClass, &'static str),
}

pub(super) fn empty(key_type: Type) -> Collection {
    Collection::new(match key_type {
        Type::Hash => Layout::SmallHash,
        Type::Set => Layout::SmallSet,
        Type::SortedSet => Layout::SortedSet,
        Type::Stream => Layout::Stream,
        Type::Json => Layout::Json,
        Type::List | Type::String => Layout::List,
    })
}

/// A key that does not exist has an empty collection.
fn expect(stored: Option<Stored>, key_type: Type) -> Result<(Collection, Stay), String> {
    match stored {
        None => Ok((empty(key_type), Stay::FOREVER)),
        Some(Stored { data: Data::Collection(it), stay }) if it.key_type() == key_type => {
            Ok((it, stay))
        }
        Some(_) => Err(WRONG_TYPE.to_owned()),
    }
}

/// Keys. A command that only reads must look at all of them before its first [`Context::step`], because
/// the store goes on changing while it pauses.
impl Context {
    #[inline(never)]
    fn poll_key(&self, db: Db, key: &[u8], to_edit: Option<Type>) -> Poll<Option<Stored>> {
        let mut mailbox = self.mailbox.borrow_mut();
        mailbox.given.take().map(Poll::Ready).unwrap_or_else(|| {
            mailbox.wanted = Some(Wanted { db, key: key.into(), to_edit });
            Poll::Pending
        })
    }

    #[inline(never)]
    fn poll_read(&self, key: &[u8], key_type: Type) -> Poll<Result<Collection, String>> {
        self.poll_key(self.db, key, None).map(|stored| Ok(expect(stored, key_type)?.0))
    }

    #[inline(never)]
    fn poll_edit<'a>(&'a self, key: &'a [u8], key_type: Type) -> Poll<Result<Edit<'a>, String>> {
        self.poll_key(self.db, key, Some(key_type)).map(|stored| {
            let (collection, stay) = expect(stored, key_type)?;
            let (digest, len) = (collection.digest(), collection.len());
            let was_tree = collection.is_tree();
            let collection = Some(collection);
            let (has_event, keeps_version) = (false, false);
            Ok(Edit {
                context: self,
                key,
                collection,
                stay,
                digest,
                len,
                was_tree,
                has_event,
                keeps_version,
            })
        })
    }

    pub fn look_in(&self, db: Db, key: &[u8]) -> impl Future<Output = Option<Stored>> {
        poll_fn(move |_| self.poll_key(db, key, None))
    }

    pub fn look(&self, key: &[u8]) -> impl Future<Output = Option<Stored>> {
        self.look_in(self.db, key)
    }

    /// The lowest key that is not below `from`.
    pub fn key_from(&self, db: Db, from: &[u8]) -> impl Future<Output = Option<Key>> {
        poll_fn(move |_| {
            let mut mailbox = self.mailbox.borrow_mut();
            mailbox.found_key.take().map(Poll::Ready).unwrap_or_else(|| {
                mailbox.wanted_from = Some((db, from.into()));
                Poll::Pending
            })
        })
    }

    /// Returns whether the store has done so.
    pub fn exchange_tables(&self, dbs: [Db; 2]) -> impl Future<Output = bool> {
        poll_fn(move |_| {
            let mut mailbox = self.mailbox.borrow_mut();
            mailbox.has_exchanged.take().map(Poll::Ready).unwrap_or_else(|| {
                mailbox.wanted_exchange = Some(dbs);
                Poll::Pending
            })
        })
    }

    /// The collection of a key, which is empty if the key does not exist.
    pub fn read(&self, key: &[u8], of: Type) -> impl Future<Output = Result<Collection, String>> {
        poll_fn(move |_| self.poll_read(key, of))
    }

    /// Like `read`, but to change it. The command must not look at the key again until it drops the
    /// edit.
    pub fn edit<'a>(
        &'a self,
        key: &'a [u8],
        of: Type,
    ) -> impl Future<Output = Result<Edit<'a>, String>> {
        poll_fn(move |_| self.poll_edit(key, of))
    }

    /// An edit of only what a stream keeps besides its entries, such as its consumer groups. As in
    /// Redis, that does not count for `WATCH`.
    pub async fn edit_groups<'a>(&'a self, key: &'a [u8]) -> Result<Edit<'a>, String> {
        let mut stream = self.edit(key, Type::Stream).await?;
        stream.keeps_version = stream.len > 0 && self.agreed_level >= GROUPS_KEEP_VERSION;
        Ok(stream)
    }

    /// Redis removes the key that such a command replaces, so the key is new in any case.
    pub fn create_in(&self, db: Db, key: &[u8], stored: Stored) {
        self.change_in(db, key, Change::Event(EventClass::New, "new"));
        self.change_in(db, key, Change::Place(stored));
    }

    #[inline(never)]
    pub fn change_in(&self, db: Db, key: &[u8], change: Change) {
        self.mailbox.borrow_mut().changes.push((db, key.into(), change));
    }

    /// Replaces whatever the key holds, and notes the event.
    pub fn set(&self, key: &[u8], stored: Stored, event: &'static str) {
        let class = EventClass::Of(stored.data.key_type());
        self.change_in(self.db, key, Change::Set(stored));
        self.change_in(self.db, key, Change::Event(class, event));
    }

    /// Stores the result of a command, or deletes the key if it is empty. Replies with its size.
    pub async fn store(&self, key: &[u8], result: Collection, event: &'static str) -> Replied {
        let cardinality = result.cardinality();
        if cardinality > 0 {
            self.set(key, Stored { data: Data::Collection(result), stay: Stay::FOREVER }, event);
        } else if self.look(key).await.is_some() {
            self.change_in(self.db, key, Change::Delete);
            self.change_in(self.db, key, Change::Event(EventClass::Generic, "del"));
        }
        self.count(cardinality)
    }

    /// An empty collection for the command to fill.
    pub fn begin_collection(&self, layout: Layout) -> Built<'_> {
        Built { context: self, collection: Collection::new(layout) }
    }

    /// An empty collection that only sorts values by their keys.
    pub fn begin_map(&self) -> Built<'_> {
        self.begin_collection(Layout::SmallHash)
    }

    /// For a collection that the command no longer needs.
    pub fn discard(&self, collection: Collection) {
        self.mailbox.borrow_mut().discarded.push(collection);
    }

    /// The command makes or copies an element or a value with this many bytes, which are not in its
    /// request.
    pub fn build(&self, bytes: usize) {
        self.built_bytes.set(self.built_bytes.get().saturating_add(ELEMENT_BYTES + bytes));
    }

    /// Whether the collections that the command builds count as in `results.rs`.
    pub fn counts_results(&self) -> bool {
        self.is_builder && self.agreed_level >= COUNTED_RESULTS
    }

    /// The result grows by so many bytes. Inserting an element of this `length` makes two copies of it
    /// for a moment.
    #[inline(never)]
    pub fn build_result(&self, bytes: usize, length: usize) {
        let longest = self.longest_built.replace(self.longest_built.get().max(length));
        let bytes = bytes + 2 * length.saturating_sub(longest);
        self.result_bytes.set(self.result_bytes.get().saturating_add(bytes));
        self.built_bytes.set(self.built_bytes.get().saturating_add(share_of_allowance(bytes)));
    }

    /// Like `build`, for an element of a list or a set.
    pub fn build_member(&self, bytes: usize) {
        if self.counts_results() {
            return self.build_result(member_bytes(bytes), bytes);
        }
        let overhead =
            if self.agreed_level >= COUNTED_RESULTS { MEMBER_BYTES } else { ELEMENT_BYTES };
        self.built_bytes.set(self.built_bytes.get().saturating_add(overhead + bytes));
    }

    /// Like `build`, for a member of a sorted set. A very long one counts twice, for the copies that its
    /// insertion makes.
    pub fn build_scored(&self, bytes: usize) {
        if self.counts_results() {
            return self.build_result(scored_bytes(bytes), bytes);
        }
        let is_shared = self.agreed_level >= COUNTED_RESULTS && bytes < BUFFER_BYTES_MIN;
        self.build(bytes + if is_shared { bytes.min(INDEXED_BYTES_MAX) } else { bytes });
    }

    /// The longest reply of a pop with a count. A read only finds out whether there is anything to pop.
    pub fn popped_bytes_max(&self) -> usize {
        match self.agreed_level {
            ..REPLY_BEFORE_REMOVAL => usize::MAX,
            _ if self.is_read => 0,
            _ => self.fitting_bytes.get(),
        }
    }

    /// The command keeps what it has read of one more key, after so many `others`. A small value is a
    /// copy, which matters if it names very many keys.
    pub fn keep_operand(&self, others: usize, bytes: usize) {
        if others >= UNCOUNTED_OPERANDS && (self.is_read || self.agreed_level >= COUNTED_OPERANDS) {
            self.build(bytes.min(BUFFER_BYTES_MIN));
        }
    }

    /// The command is about to allocate this many bytes at once. A long value is counted first, so that
    /// the command is given up before it takes memory that it may not have.
    pub fn build_value(&self, bytes: usize) -> impl Future<Output = ()> {
        self.build(bytes);
        self.search_work.set(self.search_work.get() + bytes as u64);
        self.pause()
    }

    /// The command is about to make so many copies of an element. For a long one, a read pauses first,
    /// and they count as built meanwhile. So it waits, or is given up, before it takes the memory.
    pub async fn expect_copies(&self, copies: usize, bytes: usize) {
        if self.is_read && bytes > PART_BYTES {
            let before = self.built_bytes.get();
            self.build_value(copies * bytes).await;
            self.built_bytes.set(before);
        }
    }

    /// Counts the work on one element with this many bytes, and pauses if the turn has had enough.
    pub fn step(&self, bytes: usize) -> impl Future<Output = ()> {
        self.count_element(bytes);
        self.pause()
    }

    /// The command pauses when it has done this much more work.
    pub fn allow_work(&self, work: u64) {
        self.pause_at.set(self.all_work().saturating_add(work));
    }

    pub fn pause(&self) -> impl Future<Output = ()> {
        let goes_on = || self.all_work() < self.pause_at.get();
        poll_fn(move |_| if goes_on() { Poll::Ready(()) } else { Poll::Pending })
    }

    /// A [`Context::step`] for an element that the command has to search for.
    pub fn search(&self, bytes: usize) -> impl Future<Output = ()> {
        self.add_searches(1);
        self.step(bytes)
    }

    /// Counts work that depends on how this node stores a collection, and pauses like a step.
    fn local_step(&self, work: u64) -> impl Future<Output = ()> {
        self.search_work.set(self.search_work.get() + work);
        self.pause()
    }

    /// A further search for an element that has had its step.
    pub fn search_again(&self) -> impl Future<Output = ()> {
        self.add_searches(1);
        self.pause()
    }
}

/// The parts of a reply that may be long.
impl Context {
    /// The name of a field in a map.
    pub fn name(&self, name: &str) -> &Self {
        self.bulk(name.as_bytes());
        self
    }

    /// An [`element`](Context::element) or null, which counts as a step.
    pub async fn value(&self, bytes: Option<&[u8]>) -> Replied {
        self.step(bytes.map_or(0, <[u8]>::len)).await;
        let Some(bytes) = bytes else { return self.null() };
        self.element(bytes).await
    }

    /// A bulk string from the store, which may be long. The command may pause within it, so that it
    /// takes memory a part at a time, and a streamed reply never has all of it.
    pub fn element(&self, bytes: &[u8]) -> impl Future<Output = Replied> {
        let mut copied = 0;
        poll_fn(move |_| self.poll_copy(bytes, &mut copied, true))
    }

    /// Like `element`, but for bytes that are RESP already.
    pub fn raw_element(&self, bytes: &[u8]) -> impl Future<Output = Replied> {
        let mut copied = 0;
        poll_fn(move |_| self.poll_copy(bytes, &mut copied, false))
    }

    #[inline(never)]
    fn poll_copy(&self, bytes: &[u8], copied: &mut usize, is_bulk: bool) -> Poll<Replied> {
        if bytes.len() <= PART_BYTES {
            return Poll::Ready(if is_bulk { self.bulk(bytes) } else { self.raw(bytes) });
        }
        if *copied == 0 {
            self.expect_long(bytes.len());
            is_bulk.then(|| self.raw(format!("${}\r\n", bytes.len()).as_bytes()));
        }
        for part in bytes[*copied..].chunks(PART_BYTES) {
            self.raw(part);
            *copied += part.len();
            self.note_part();
            if self.all_work() >= self.pause_at.get() {
                return Poll::Pending;
            }
        }
        Poll::Ready(self.raw(if is_bulk { resp::CRLF } else { b"" }))
    }

    /// So many bytes follow in parts. Pages that are not written yet cost nothing, and growing would
    /// copy.
    pub fn expect_long(&self, bytes: usize) {
        self.reply.borrow_mut().reserve(bytes + PART_BYTES);
    }

    /// The command has copied [`PART_BYTES`]. That only decides when it pauses.
    pub fn note_part(&self) {
        self.search_work.set(self.search_work.get() + PART_BYTES as u64 / BYTES_PER_WORK);
    }

    /// Work that only some nodes have to do, so it too only decides when the command pauses.
    pub fn note_hashed(&self, bytes: usize) {
        self.search_work.set(self.search_work.get() + bytes as u64 / BYTES_PER_WORK);
    }

    /// The present end of the reply, for [`Context::insert_at`].
    pub fn mark(&self) -> usize {
        self.passed_bytes.get() + self.reply.borrow().len()
    }

    /// Writes the beginning of an aggregate whose size is known only after its elements.
    #[inline(never)]
    pub fn insert_at(&self, mark: usize, put: &dyn Fn() -> Replied) -> Replied {
        let mut reply = self.reply.take();
        put();
        let bytes = self.reply.take();
        match mark.checked_sub(self.passed_bytes.get()) {
            Some(at) => drop(reply.splice(at..at, bytes)),
            None => self.late_heads.borrow_mut().push(LateHead { mark, bytes }),
        }
        self.reply.replace(reply);
        Replied
    }
}

/// A collection that a command makes. However the command ends, it is freed over the next turns, unless
/// the store has a clone.
pub(super) struct Built<'a> {
    context: &'a Context,
    collection: Collection,
}

impl Deref for Built<'_> {
    type Target = Collection;

    fn deref(&self) -> &Collection {
        &self.collection
    }
}

impl DerefMut for Built<'_> {
    fn deref_mut(&mut self) -> &mut Collection {
        &mut self.collection
    }
}

impl Drop for Built<'_> {
    fn drop(&mut self) {
        self.context.discard(self.collection.clone());
    }
}

/// A collection that a command is changing. Dropping it writes it back, or deletes its key if it is
/// empty.
pub(super) struct Edit<'a> {
    context: &'a Context,
    key: &'a [u8],
    /// `None` only while it is dropped, or pauses in [`Edit::step`].
    collection: Option<Collection>,
    stay: Stay,
    /// These two are from before the command.
    digest: u64,
    len: usize,
    /// The store has lent a tree, and must get it back even if the command has packed it.
    was_tree: bool,
    has_event: bool,
    keeps_version: bool,
}

impl Edit<'_> {
    /// Notes a keyspace event. The key then counts as changed, even if its elements are the same.
    pub fn note(&mut self, event: &'static str) {
        let is_first = !std::mem::replace(&mut self.has_event, true);
        // The event of a stream also makes the leader send its commit index at once.
        if !self.context.has_listeners.get() && self.key_type() != Type::Stream {
            return;
        }
        if is_first && self.len == 0 {
            self.context.change_in(
                self.context.db,
                self.key,
                Change::Event(EventClass::New, "new"),
            );
        }
        let class = EventClass::Of(self.key_type());
        self.context.change_in(self.context.db, self.key, Change::Event(class, event));
    }

    /// For members whose values the command has replaced. The others show in the length.
    pub fn count_members(&self, count: usize) {
        self.context.changed_members.set(self.context.changed_members.get() + count);
    }

    pub fn note_if(&mut self, has_happened: bool, event: &'static str) {
        if has_happened {
            self.note(event);
        }
    }

    /// A [`Context::step`] for commands that add at scattered places. Their leaves change size classes
    /// and leave gaps, so the tree spends each pause in the store, where a defragmentation finds it.
    pub fn step(&mut self, bytes: usize) -> impl Future<Output = ()> {
        self.context.count_element(bytes);
        self.pause()
    }

    /// The same for [`Context::search`].
    pub fn search_step(&mut self, bytes: usize) -> impl Future<Output = ()> {
        self.context.add_searches(1);
        self.step(bytes)
    }

    /// The same for an element whose work is counted already.
    pub fn pause(&mut self) -> impl Future<Output = ()> {
        poll_fn(move |_| self.poll_pause())
    }

    #[inline(never)]
    fn poll_pause(&mut self) -> Poll<()> {
        let Context { mailbox, pause_at, .. } = self.context;
        if self.collection.is_none() {
            self.collection = mailbox.borrow_mut().paused_edit.take().map(|(_, tree)| tree);
        }
        if self.context.all_work() < pause_at.get() {
            return Poll::Ready(());
        }
        if self.was_tree && self.is_tree() && !self.context.is_read {
            mailbox.borrow_mut().paused_edit =
                self.collection.take().map(|tree| (self.key.into(), tree));
        }
        Poll::Pending
    }

    /// Removes the elements with these ranks.
    pub async fn remove_ranks(&mut self, ranks: Range<usize>) {
        if ranks.len() == self.len() && !self.is_empty() {
            return self.clear();
        }
        if self.context.agreed_level >= SWEPT_RANGES {
            return self.remove_by_leaves(ranks).await;
        }
        if self.keep_only(&[0..ranks.start, ranks.end..self.len()]).await {
            return;
        }
        // A list changes fastest at its ends (`collections/order.rs`).
        let is_front = ranks.start == 0 && self.key_type() == Type::List;
        for rank in ranks.rev().map(|rank| if is_front { 0 } else { rank }) {
            let bytes = self.at(rank).map_or(0, |(key, value)| key.len() + value.len());
            self.remove_at(rank);
            self.context.step(bytes).await;
        }
    }

    async fn remove_by_leaves(&mut self, mut ranks: Range<usize>) {
        self.context.add_edits(ranks.len().min(2));
        while !ranks.is_empty() {
            let removed = self.uncounted().remove_some(ranks.clone());
            ranks.end -= removed.elements;
            self.context.local_step(removed.visits as u64 * VISIT_WORK).await;
        }
    }

    /// Removes the members of a large sorted set that have these ranks, in one pass over its index.
    pub async fn sweep_members(&mut self, ranks: Range<usize>) {
        let [lowest, highest] =
            [ranks.start, ranks.end - 1].map(|rank| self.at(rank).unwrap_or_default().0.to_vec());
        self.context.add_edits(ranks.len());
        let mut rank = self.cardinality();
        while rank < self.len() {
            rank = self.uncounted().remove_from_index(rank, &lowest, &highest);
            self.context.local_step(FILTER_WORK).await;
        }
        self.remove_by_leaves(ranks).await;
    }

    /// For changes that the command counts itself, or whose number differs between nodes.
    pub fn uncounted(&mut self) -> &mut Collection {
        self.collection.as_mut().expect("the edit is not dropped")
    }

    /// Replaces the collection by a copy of the elements with these ranks, if they are few. The others
    /// are then freed by whole leaves. Returns whether it has done so.
    pub async fn keep_only(&mut self, kept: &[Range<usize>]) -> bool {
        let count: usize = kept.iter().map(Range::len).sum();
        if self.context.agreed_level != COPIED_REST || COPIED_REST_PART * count >= self.len() {
            return false;
        }
        let bytes_max = COPIED_REST_BYTES_MAX.min(self.tree_bytes() / COPIED_REST_PART);
        let (mut rest, mut bytes) = (self.context.begin_collection(self.layout()), 0);
        for (key, value) in kept.iter().flat_map(|ranks| self.iter(ranks.clone())) {
            bytes += ELEMENT_BYTES + key.len() + value.len();
            if bytes > bytes_max {
                return false;
            }
            rest.push(&key, &value);
            self.context.step(key.len() + value.len()).await;
        }
        std::mem::swap(&mut **self, &mut *rest);
        true
    }

    pub fn clear(&mut self) {
        let emptied = empty(self.key_type());
        self.context.discard(std::mem::replace(self, emptied));
    }
}

impl Deref for Edit<'_> {
    type Target = Collection;

    fn deref(&self) -> &Collection {
        self.collection.as_ref().expect("the edit is not dropped")
    }
}

/// Every change of an element passes here, so this counts its work. A list changes where it has just
/// changed, while the other types search for the element and for its entry in an index.
impl DerefMut for Edit<'_> {
    fn deref_mut(&mut self) -> &mut Collection {
        if self.key_type() != Type::List {
            self.context.count_searched_edits(1);
        }
        self.uncounted()
    }
}

impl Drop for Edit<'_> {
    #[inline(never)]
    fn drop(&mut self) {
        let Some(collection) = self.collection.take() else { return };
        let change = |change| self.context.change_in(self.context.db, self.key, change);
        let is_changed = self.has_event || collection.digest() != self.digest;
        self.count_members(match collection.key_type() {
            Type::Stream => 0,
            Type::SortedSet => collection.len().abs_diff(self.len) / 2,
            _ => collection.len().abs_diff(self.len),
        });
        match (collection.is_empty(), is_changed) {
            (true, _) if self.len > 0 => {
                change(Change::Delete);
                change(Change::Event(EventClass::Generic, "del"));
            }
            (false, true) => {
                let stored = Stored { data: Data::Collection(collection), stay: self.stay };
                change(if self.keeps_version {
                    Change::Amend(stored)
                } else {
                    Change::Place(stored)
                });
            }
            (false, false) if self.was_tree => change(Change::Return(collection)),
            (true, _) | (false, false) => {}
        }
    }
}
