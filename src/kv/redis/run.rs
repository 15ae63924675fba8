//! Runs one command, a slice at a time, and does to the store what the command asks for.

use super::context::{Change, Context, Done, ELEMENT_WORK, LateHead, Mailbox, Wanted};
use super::plain;
use super::plain_context::PlainContext;
use super::results::result_bytes_max;
use super::{
    BUILT_BYTES_MAX, COMMAND_WORK_MAX, Db, Invocation, REPLY_BYTES_MAX, Row, commands,
    level_not_agreed,
};
use crate::collections::{Collection, Type};
use crate::rules::PARTIAL_STRING_WRITES;
use crate::store::{Data, Stored};
use crate::table::UNDO_VALUE_BYTES_MAX;
use crate::{COLLECTIONS_LEVEL, FeatureLevel, Key, Store};
use raftkv_raft::{Bytes, Index};
use raftkv_util::resp::error_reply;
use std::fmt;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{self, Poll, Waker};

/// The error of a command that runs as a read, and would change something.
pub const WOULD_WRITE: &str = "WOULDWRITE the command would change a key; nothing was done";

/// A command with longer words shares them with its entry.
pub(crate) const COPIED_WORDS_BYTES_MAX: usize = 64 * 1024;

/// From this length on, a reply gets its buffer at once.
const LONG_REPLY_BYTES: usize = 1024 * 1024;
/// The capacity of that buffer, besides [`Run::reply_space_bytes`]. It is no limit.
const LONG_REPLY_CAPACITY_BYTES: usize = 64 * 1024 * 1024;

/// Where a command finds its keys. An error ends the command, and is its reply.
pub trait Keyspace {
    /// The database that has this key. `None`: it was never used.
    fn to_read(&mut self, db: Db, key: &[u8]) -> Result<Option<&Store>, String>;

    /// Like `to_read`, but to change the key, with the revision of the change.
    fn to_write(&mut self, db: Db, key: &[u8]) -> Result<(&mut Store, Index), String>;

    /// Whether the command runs as a read, so that [`Keyspace::to_write`] always fails.
    fn is_read_only(&self) -> bool;

    /// The feature level on which the members have agreed.
    fn agreed_level(&self) -> FeatureLevel;

    /// Refuses a command above level 7 unless the members have agreed on its level.
    fn check_level(&self, level: FeatureLevel) -> Result<(), String> {
        let is_allowed = level <= COLLECTIONS_LEVEL || level <= self.agreed_level();
        if is_allowed { Ok(()) } else { Err(format!("ERR {}", level_not_agreed(level))) }
    }

    /// Asked for each change that should leave the version of its key as it is.
    fn may_keep_version(&mut self) -> bool {
        true
    }

    /// False if an event has no effect, unless it is that of a stream.
    fn wants_events(&self) -> bool;

    /// These bytes, if they are a part of the entry that is being applied.
    fn share(&self, _: &[u8]) -> Option<Bytes> {
        None
    }

    /// See [`Store::exchange_tables`].
    fn exchange_tables(&mut self, _: [Db; 2]) -> bool {
        false
    }

    /// A database with all its keys. The scratch of scripts has only those that were named.
    fn to_search(&self, _: Db) -> Result<Option<&Store>, String> {
        Err("ERR this command cannot be in a transaction with scripts; nothing was done".to_owned())
    }
}

/// The state at the moment of a read. `None`: that moment has passed.
pub struct ReadOnly<'a>(pub Option<&'a Store>);

impl Keyspace for ReadOnly<'_> {
    fn to_read(&mut self, db: Db, _: &[u8]) -> Result<Option<&Store>, String> {
        // Only commands that go through the log look at keys after a pause.
        self.0.map(|store| store.database(db)).ok_or_else(|| WOULD_WRITE.to_owned())
    }

    fn to_write(&mut self, _: Db, _: &[u8]) -> Result<(&mut Store, Index), String> {
        Err(WOULD_WRITE.to_owned())
    }

    fn is_read_only(&self) -> bool {
        true
    }

    /// The first one ends the command.
    fn wants_events(&self) -> bool {
        true
    }

    fn agreed_level(&self) -> FeatureLevel {
        self.0.map_or(0, Store::agreed_level)
    }
}

/// The state while the entry with this revision is applied.
pub(crate) struct Writable<'a>(pub &'a mut Store, pub Index);

impl Keyspace for Writable<'_> {
    fn to_read(&mut self, db: Db, _: &[u8]) -> Result<Option<&Store>, String> {
        Ok(self.0.database(db))
    }

    fn to_write(&mut self, db: Db, _: &[u8]) -> Result<(&mut Store, Index), String> {
        Ok((self.0.database_mut(db), self.1))
    }

    fn share(&self, part: &[u8]) -> Option<Bytes> {
        self.0.long_entry.as_ref()?.share(part)
    }

    fn exchange_tables(&mut self, dbs: [Db; 2]) -> bool {
        self.0.exchange_tables(dbs, self.1)
    }

    fn to_search(&self, db: Db) -> Result<Option<&Store>, String> {
        Ok(self.0.database(db))
    }

    fn is_read_only(&self) -> bool {
        false
    }

    fn wants_events(&self) -> bool {
        self.0.keeps_events()
    }

    fn agreed_level(&self) -> FeatureLevel {
        self.0.agreed_level()
    }
}

/// What a command may use in all, or has used.
#[derive(Debug, Clone, Copy, Default)]
pub struct Bounds {
    pub work: u64,
    pub reply_bytes: usize,
    pub built_bytes: usize,
    /// The bytes follow from the free memory.
    pub is_allowance: bool,
}

impl Bounds {
    pub const MAX: Bounds = Bounds {
        work: COMMAND_WORK_MAX,
        reply_bytes: REPLY_BYTES_MAX,
        built_bytes: BUILT_BYTES_MAX,
        is_allowance: false,
    };
    pub const NONE: Bounds =
        Bounds { work: u64::MAX, reply_bytes: usize::MAX, built_bytes: usize::MAX, ..Bounds::MAX };

    /// What a command may build or reply however little memory is free.
    pub const ALLOWANCE_BYTES_MIN: usize = 2 * 1024 * 1024;

    pub fn allowance(bytes: usize) -> Bounds {
        Bounds { reply_bytes: bytes, built_bytes: bytes, is_allowance: true, ..Bounds::MAX }
    }

    pub fn plus(self, other: Bounds) -> Bounds {
        Bounds {
            work: self.work + other.work,
            reply_bytes: self.reply_bytes + other.reply_bytes,
            built_bytes: self.built_bytes + other.built_bytes,
            ..self
        }
    }

    /// The error for what has `used` more than this. All three only grow, so whether a command gets it
    /// does not depend on where it pauses.
    #[inline]
    pub fn exceeded_by(self, used: Bounds) -> Option<String> {
        let is_within = used.reply_bytes <= self.reply_bytes
            && used.built_bytes <= self.built_bytes
            && used.work <= self.work;
        (!is_within).then(|| self.error_for(used))
    }

    #[cold]
    fn error_for(self, used: Bounds) -> String {
        let is_long = used.reply_bytes > self.reply_bytes;
        if self.is_allowance && (is_long || used.built_bytes > self.built_bytes) {
            return format!(
                "OOM the command needs more than the {} bytes of memory that it may have now \
                 (--memory-limit); nothing was done, ask for less at a time",
                self.reply_bytes
            );
        }
        let what = if is_long {
            format!("the reply would be longer than {} bytes", self.reply_bytes)
        } else if used.built_bytes > self.built_bytes {
            format!("the command would build or copy more than {} bytes", self.built_bytes)
        } else {
            "the command would keep all others waiting for too long".to_owned()
        };
        format!("ERR {what}; nothing was done, ask for less at a time")
    }
}

impl Change {
    #[inline]
    pub(super) fn make(self, store: &mut Store, key: &[u8], at: Index) {
        match self {
            Change::Set(stored) => store.set_stored(key, stored, at),
            Change::Place(stored) | Change::Amend(stored) => store.place_stored(key, stored, at),
            Change::Delete => drop(store.remove_key(key, at)),
            Change::Return(collection) => store.take_back(key, collection),
            Change::Event(class, name) => store.note_event(class, name, key),
        }
    }
}

/// A command that has begun.
pub struct Run {
    context: Rc<Context>,
    stage: Stage,
    bounds: Bounds,
    pub traces: Traces,
    /// The memory of the values that it has looked at.
    pub source_bytes: usize,
    /// The length of the values that it has freed by replacing them within their transaction.
    rewritten_bytes: usize,
    /// The memory for its reply, if that may not hold a second copy of it. Otherwise 0.
    pub reply_space_bytes: usize,
}

enum Stage {
    /// Its plain function has not been tried yet.
    Plain(&'static Row, Bytes),
    Future(Pin<Box<dyn Future<Output = Done>>>),
}

/// What a command has met and done so far.
#[derive(Clone, Default)]
pub struct Traces {
    /// It has changed the store, or holds a collection of it. Then it cannot be given up.
    pub has_written: bool,
    /// Its reply is an error, in place of what it had written.
    pub has_failed: bool,
    /// It has ended beyond its bounds, and has changed nothing.
    pub is_too_large: bool,
    /// How many of the keys that it has looked at exist, and how many do not.
    pub lookups: (u64, u64),
    /// While its entry can be undone.
    pub edited: Option<Rc<Edited>>,
}

impl Traces {
    /// Whether the command has ended with an error before it could change anything.
    pub fn is_refused(&self) -> bool {
        self.has_failed && !self.has_written
    }

    #[inline]
    pub(super) fn count_lookup(&mut self, exists: bool) {
        *if exists { &mut self.lookups.0 } else { &mut self.lookups.1 } += 1;
    }

    /// The command is about to edit a collection that has this size in a snapshot.
    pub(super) fn note_edited(&mut self, key: &[u8], bytes: usize) {
        if bytes > UNDO_VALUE_BYTES_MAX {
            let others_bytes = self.edited.as_ref().map(|others| others.bytes);
            let key = others_bytes.is_none().then(|| key.into());
            self.edited = Some(Rc::new(Edited { key, bytes: bytes + others_bytes.unwrap_or(0) }));
        }
    }
}

/// The large collections that a command edits.
pub struct Edited {
    /// `None` if there are several.
    pub key: Option<Key>,
    /// Their size in a snapshot.
    pub bytes: usize,
}

impl Run {
    /// `moment` is the time in milliseconds and a random seed, unless the invocation has its own.
    pub fn new(
        command: (Db, &Invocation<'_>),
        moment: (u64, u64),
        keyspace: &dyn Keyspace,
        bounds: Bounds,
    ) -> Self {
        Run::begin(command, moment, keyspace, bounds, command.1.may_be_plain())
    }

    /// Like `new`, after [`Invocation::execute_plainly`] has found the command to be long.
    pub fn long(
        command: (Db, &Invocation<'_>),
        moment: (u64, u64),
        keyspace: &dyn Keyspace,
        bounds: Bounds,
    ) -> Self {
        Run::begin(command, moment, keyspace, bounds, false)
    }

    fn begin(
        (db, invocation): (Db, &Invocation<'_>),
        moment: (u64, u64),
        keyspace: &dyn Keyspace,
        bounds: Bounds,
        may_be_plain: bool,
    ) -> Self {
        let plain = PlainContext::new((db, invocation), moment, keyspace);
        let context = Rc::new(Context::new(plain, invocation));
        let Invocation { row, level, words, .. } = *invocation;
        let shared =
            if words.len() > COPIED_WORDS_BYTES_MAX { keyspace.share(words) } else { None };
        let words = shared.unwrap_or_else(|| words.into());
        // The leader checks the level of an entry. A follower may answer a read without it.
        let stage = match keyspace.check_level(level) {
            Err(error) if context.is_read => {
                Stage::Future(Box::pin(std::future::ready(Err(error))))
            }
            _ if may_be_plain => Stage::Plain(row, words),
            _ => Stage::Future(Box::pin(commands::execute(Rc::clone(&context), row, words))),
        };
        let traces = Traces::default();
        Run {
            context,
            stage,
            bounds,
            traces,
            source_bytes: 0,
            rewritten_bytes: 0,
            reply_space_bytes: 0,
        }
    }

    /// The work that it has done.
    pub fn work(&self) -> u64 {
        self.context.all_work()
    }

    /// What it has used so far. After its end, that lacks the reply.
    pub fn used(&self) -> Bounds {
        Bounds { built_bytes: self.context.built_bytes.get(), ..self.context.used() }
    }

    /// What it has built, and its transaction does not hold after its end.
    pub fn freed_bytes(&self) -> usize {
        self.rewritten_bytes.saturating_add(self.context.scratch_bytes.get())
    }

    /// See [`Context::result_bytes`].
    pub fn result_bytes(&self) -> usize {
        self.context.result_bytes.get()
    }

    /// See [`Context::edits`].
    pub fn edits(&self) -> usize {
        self.context.edits.get()
    }

    /// See [`Context::is_cut_short`].
    pub fn is_cut_short(&self) -> bool {
        self.context.is_cut_short.get()
    }

    /// Why it is beyond its bounds, if it is.
    pub fn excess(&self) -> Option<String> {
        self.bounds.exceeded_by(self.used()).map(|error| self.with_bound_of_result(error))
    }

    /// The error of a builder names what its result may have.
    #[cold]
    fn with_bound_of_result(&self, error: String) -> String {
        if self.result_bytes() == 0 {
            return error;
        }
        let reply_bytes = result_bytes_max(self.bounds.built_bytes);
        Bounds { reply_bytes, ..self.bounds }.error_for(self.used())
    }

    /// Goes on for about this much work. Returns the reply once the command has ended.
    pub fn resume(&mut self, keyspace: &mut dyn Keyspace, work: u64) -> Option<Vec<u8>> {
        self.context.allow_work(work);
        self.context.has_listeners.set(keyspace.wants_events());
        match self.advance(keyspace) {
            Ok(Poll::Pending) => {
                self.reserve_for_long_reply();
                None
            }
            Ok(Poll::Ready(())) => {
                let mut reply = self.context.reply.take();
                if reply.capacity() > LONG_REPLY_BYTES && self.may_copy(&reply) {
                    reply.shrink_to(reply.len().max(LONG_REPLY_BYTES));
                }
                Some(reply)
            }
            Err(error) => {
                self.traces.has_failed = true;
                Some(error_reply(&error))
            }
        }
    }

    /// Takes away what it has written since the last call.
    pub(super) fn take_piece(&mut self) -> Vec<u8> {
        self.context.passed_bytes.set(self.context.mark());
        let mut piece = self.context.reply.take();
        piece.shrink_to_fit();
        piece
    }

    pub(super) fn take_late_heads(&mut self) -> Vec<LateHead> {
        self.context.late_heads.take()
    }

    /// See [`Context::fitting_bytes`].
    pub fn fit_into(&mut self, bytes: usize) {
        self.context.fitting_bytes.set(bytes);
    }

    fn may_copy(&self, reply: &[u8]) -> bool {
        self.reply_space_bytes == 0 || reply.len() <= self.reply_space_bytes / 2
    }

    /// Doubling the reply later would copy many megabytes in one turn. Pages that stay unused cost
    /// nothing.
    fn reserve_for_long_reply(&self) {
        let mut reply = self.context.reply.borrow_mut();
        // A much larger buffer was made for one long value, which must not be copied twice.
        let may_move = reply.capacity() < 4 * LONG_REPLY_BYTES
            || (self.reply_space_bytes > 0 && self.may_copy(&reply));
        if reply.len() >= LONG_REPLY_BYTES && may_move {
            let missing =
                (LONG_REPLY_CAPACITY_BYTES + self.reply_space_bytes).saturating_sub(reply.len());
            reply.reserve_exact(missing);
        }
    }

    fn advance(&mut self, keyspace: &mut dyn Keyspace) -> Result<Poll<()>, String> {
        if self.traces.has_written {
            self.exchange_paused_edit(keyspace)?;
        }
        loop {
            let polled = match &mut self.stage {
                Stage::Future(it) => {
                    it.as_mut().poll(&mut task::Context::from_waker(Waker::noop()))
                }
                Stage::Plain(row, words) => {
                    let (context, bounds, traces) = (&self.context, &self.bounds, &mut self.traces);
                    if let Some(done) = plain::call((row, words), context, keyspace, bounds, traces)
                    {
                        return done.map(|_| Poll::Ready(()));
                    }
                    let future = commands::execute(Rc::clone(context), row, words.clone());
                    self.stage = Stage::Future(Box::pin(future));
                    continue;
                }
            };
            // Every replica gives up before the same write, or at the same end, however it has paused.
            if let Some(excess) = self.excess().filter(|_| !self.traces.has_written) {
                self.traces.is_too_large = true;
                return Err(excess);
            }
            if !self.context.mailbox.borrow().changes.is_empty() {
                let mut changes = std::mem::take(&mut self.context.mailbox.borrow_mut().changes);
                changes.drain(..).try_for_each(|change| self.change(keyspace, change))?;
                self.context.mailbox.borrow_mut().changes = changes;
            }
            if let Poll::Ready(done) = polled {
                return done.map(|_| Poll::Ready(()));
            }
            let Some(wanted) = self.context.mailbox.borrow_mut().wanted.take() else {
                let mut mailbox = self.context.mailbox.borrow_mut();
                if let Some(dbs) = mailbox.wanted_exchange.take() {
                    self.traces.has_written |=
                        *mailbox.has_exchanged.insert(keyspace.exchange_tables(dbs));
                    continue;
                }
                let Some((db, from)) = mailbox.wanted_from.take() else {
                    drop(mailbox);
                    return self.exchange_paused_edit(keyspace).map(|()| Poll::Pending);
                };
                let first =
                    |store: &Store| Some(store.keys_of_all_types(&from, None).next()?.0.into());
                mailbox.found_key = Some(keyspace.to_search(db)?.and_then(first));
                continue;
            };
            self.context.add_work(ELEMENT_WORK);
            let given = self.fetch(keyspace, &wanted)?;
            self.context.mailbox.borrow_mut().given = Some(given);
        }
    }

    /// See [`Mailbox::paused_edit`].
    #[cold]
    fn exchange_paused_edit(&self, keyspace: &mut dyn Keyspace) -> Result<(), String> {
        let paused = &mut self.context.mailbox.borrow_mut().paused_edit;
        if let Some((key, one)) = paused.take() {
            let other = keyspace.to_write(self.context.db, &key)?.0.exchange_lent(&key, one);
            *paused = Some((key, other));
        }
        Ok(())
    }

    fn fetch(
        &mut self,
        keyspace: &mut dyn Keyspace,
        Wanted { db, key, to_edit }: &Wanted,
    ) -> Result<Option<Stored>, String> {
        if let Some(key_type) = to_edit.filter(|_| !keyspace.is_read_only()) {
            self.traces.has_written = true;
            let (store, _) = keyspace.to_write(*db, key)?;
            let lent = store.lend(key, key_type);
            if store.can_undo()
                && let Some(Stored { data: Data::Collection(collection), .. }) = &lent
            {
                self.traces.note_edited(key, collection.snapshot_bytes());
            }
            return Ok(lent);
        }
        let stored = keyspace.to_read(*db, key)?.and_then(|store| store.stored(key));
        self.traces.count_lookup(stored.is_some());
        self.source_bytes += stored.as_ref().map_or(0, |stored| match &stored.data {
            Data::String(value) => value.len(),
            Data::Collection(collection) => collection.loaded_bytes(),
        });

        // The key may be deleted before a read ends, and then this is the last reference.
        if let Some(Stored { data: Data::Collection(collection), .. }) = &stored
            && keyspace.is_read_only()
            && collection.is_tree()
        {
            self.context.discard(collection.clone());
        }
        Ok(stored)
    }

    fn change(
        &mut self,
        keyspace: &mut dyn Keyspace,
        (db, key, change): (Db, Key, Change),
    ) -> Result<(), String> {
        if keyspace.is_read_only() && matches!(change, Change::Return(_)) {
            return Ok(());
        }
        let keeps_version = matches!(change, Change::Amend(_)) && keyspace.may_keep_version();
        let (store, at) = keyspace.to_write(db, &key)?;
        let at = if keeps_version { store.modified(&key) } else { at };
        let is_first = !std::mem::replace(&mut self.traces.has_written, true);
        if self.context.is_one_change.get() {
            store.count_changes(is_first.into());
            store.uncounted(|store| change.make(store, &key, at));
            return Ok(());
        }
        if matches!(change, Change::Place(_) | Change::Amend(_) | Change::Delete) {
            // The store counts one for the key.
            store.count_changes(self.context.changed_members.take().saturating_sub(1));
        }
        match change {
            Change::Set(stored) => self.set(store, &key, stored, at),
            change => change.make(store, &key, at),
        }
        Ok(())
    }

    fn set(&mut self, store: &mut Store, key: &[u8], stored: Stored, at: Index) {
        if let Data::String(value) = &stored.data
            && let Some(is_all_copied) = store.rewrite(key, value, stored.stay, at)
        {
            // From level 9 on, a partial write has built, and may free, only what it has touched.
            let built_bytes = self.context.built_bytes.get();
            if self.context.agreed_level < PARTIAL_STRING_WRITES || built_bytes >= value.len() {
                self.rewritten_bytes += value.len();
            } else if is_all_copied {
                self.rewritten_bytes += built_bytes;
            }
        } else if let Data::Collection(it) = &stored.data
            && it.key_type() == Type::Json
        {
            // The old version may have come with a request, and then it has never counted as built.
            let held_bytes = self.context.built_bytes.get().saturating_sub(self.freed_bytes());
            self.rewritten_bytes += store.set_document(key, stored, at).min(held_bytes);
        } else {
            store.set_stored(key, stored, at);
        }
    }

    /// Ends it. Returns the collections that it has held, which may take long to free.
    pub fn finish(self) -> Vec<Collection> {
        drop(self.stage);
        let Mailbox { discarded, changes, .. } = &mut *self.context.mailbox.borrow_mut();
        // A command that was given up has left its edits.
        while let Some((.., change)) = changes.pop() {
            match change {
                Change::Set(stored) | Change::Place(stored) | Change::Amend(stored) => {
                    if let Data::Collection(it) = stored.data {
                        discarded.push(it);
                    }
                }
                Change::Return(it) => discarded.push(it),
                Change::Delete | Change::Event(..) => {}
            }
        }
        std::mem::take(discarded)
    }
}

impl fmt::Debug for Run {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Run").field("work", &self.work()).finish_non_exhaustive()
    }
}
