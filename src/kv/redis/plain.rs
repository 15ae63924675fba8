//! Commands whose work is short, as plain functions that use the store directly.
//!
//! Such a command never pauses, so it needs neither the future nor the mailbox of `run.rs`, which cost
//! more than its work. Requests, runs of reads, transactions and scripts all call the same function.

use super::args::Args;
use super::context::{Done, ELEMENT_WORK, Replied, empty};
use super::plain_context::PlainContext;
use super::row::Body;
use super::run::Traces;
use super::{Bounds, Db, Invocation, Keyspace, Row, WOULD_WRITE, WRONG_TYPE};
use crate::collections::{Collection, Type};
use crate::store::ShortEdit;
use crate::table::KeyRecord;
use crate::{Blobs, FeatureLevel, Store};
use raftkv_raft::Index;
use raftkv_util::resp::{Version, error_reply};

/// A command with more arguments, or with more bytes, runs as a future if it has one.
const ARGUMENTS_MAX: usize = 128;
const WORDS_BYTES_MAX: usize = 16 * 1024;
/// A read with a longer reply runs as a future, which copies it in parts.
const REPLY_BYTES_MAX: usize = 64 * 1024;
/// Most commands have no more words, and then need no allocation for them.
pub(super) const FEW_WORDS: usize = 8;

/// Why a plain function has not replied.
pub(super) enum Stop {
    /// The error is the reply.
    Failed(String),
    /// The command has to run as a future. It has changed nothing.
    IsLong,
}

impl From<String> for Stop {
    fn from(error: String) -> Stop {
        Stop::Failed(error)
    }
}

impl From<&str> for Stop {
    fn from(error: &str) -> Stop {
        Stop::Failed(error.to_owned())
    }
}

pub(super) type PlainDone = Result<Replied, Stop>;
pub(super) type PlainFunction = fn(&PlainContext, &mut Keys<'_>, Args<'_>) -> PlainDone;

/// The keys of a plain function's database.
pub(super) struct Keys<'a> {
    keyspace: &'a mut dyn Keyspace,
    context: &'a PlainContext,
    bounds: &'a Bounds,
    traces: &'a mut Traces,
}

impl Keys<'_> {
    pub fn look(&mut self, key: &[u8]) -> Result<Option<KeyRecord<'_>>, String> {
        self.context.add_work(ELEMENT_WORK);
        let record = self.keyspace.to_read(self.context.db, key)?.and_then(|it| it.record(key));
        self.traces.count_lookup(record.is_some());
        Ok(record)
    }

    /// Like `look`, but a key of another type is an error.
    pub fn look_for(&mut self, key: &[u8], of: Type) -> Result<Option<KeyRecord<'_>>, String> {
        match self.look(key)? {
            Some(record) if record.key_type() != of => Err(WRONG_TYPE.to_owned()),
            record => Ok(record),
        }
    }

    /// The collection of a key, which is empty if the key does not exist.
    pub fn read(&mut self, key: &[u8], of: Type) -> Result<Collection, String> {
        Ok(self.look_for(key, of)?.map_or_else(|| empty(of), |record| record.collection()))
    }

    /// Like `read`, but to change the collection in its place. An `edit` that stops, or counts no
    /// member, must have changed nothing.
    pub fn edit(
        &mut self,
        key: &[u8],
        of: Type,
        edit: &mut dyn FnMut(&mut Collection) -> Result<ShortEdit, Stop>,
    ) -> PlainDone {
        if self.context.is_read {
            let changes = edit(&mut self.read(key, of)?)?.members > 0;
            return if changes { Err(WOULD_WRITE.into()) } else { Ok(Replied) };
        }
        self.check_bounds()?;
        self.context.add_work(ELEMENT_WORK);
        self.traces.has_written = true;
        let (store, at) = self.keyspace.to_write(self.context.db, key)?;
        if store.can_undo()
            && let Some(record) = store.collections().get(key)
        {
            self.traces.note_edited(key, record.value_bytes());
        }
        let mut stop = None;
        let edit = |it: &mut Collection| edit(it).map_err(|why| stop = Some(why)).ok();
        if !store.edit_collection(key, of, empty, at, edit) {
            return Err(WRONG_TYPE.into());
        }
        stop.map_or(Ok(Replied), Err)
    }

    /// A command that has changed nothing is given up beyond its bounds.
    #[inline]
    fn check_bounds(&mut self) -> Result<(), String> {
        if self.traces.has_written {
            return Ok(());
        }
        let Some(excess) = self.bounds.exceeded_by(self.context.used()) else { return Ok(()) };
        self.traces.is_too_large = true;
        Err(excess)
    }
}

impl PlainContext {
    /// Replies with a value from the store or with null, which counts as an element.
    pub fn short_value(&self, bytes: Option<&[u8]>) -> PlainDone {
        let length = bytes.map_or(0, <[u8]>::len);
        self.expect_short(length)?;
        self.count_element(length);
        Ok(bytes.map_or_else(|| self.null(), |bytes| self.bulk(bytes)))
    }

    /// Stops unless the reply is still short with so many more bytes.
    pub fn expect_short(&self, bytes: usize) -> Result<(), Stop> {
        if self.reply.borrow().len() + bytes > REPLY_BYTES_MAX { Err(Stop::IsLong) } else { Ok(()) }
    }
}

/// Decodes words into `few` places, or else into `many`.
#[inline]
pub(super) fn decode_words<'a, 'p>(
    words: &'a [u8],
    few: &'p mut [&'a [u8]; FEW_WORDS],
    many: &'p mut Vec<&'a [u8]>,
) -> Result<&'p [&'a [u8]], String> {
    let encoded = Blobs::new(words).map_err(|it| format!("ERR {it}"))?;
    let Some(places) = few.get_mut(..encoded.count()) else {
        *many = encoded.to_vec();
        return Ok(many);
    };
    places.iter_mut().zip(encoded.iter()).for_each(|(place, word)| *place = word);
    Ok(places)
}

impl Invocation<'_> {
    /// Whether [`call`] should be tried before a future.
    #[inline]
    pub(super) fn may_be_plain(&self) -> bool {
        match self.row.body {
            Body::Long(_) => false,
            Body::Plain(_) => true,
            Body::PlainOrLong(..) | Body::ForEach(_) => {
                self.words.len() <= WORDS_BYTES_MAX && self.argument_count() <= ARGUMENTS_MAX
            }
        }
    }
}

/// Executes a command with its encoded words. `None`: it is long, and the context and the traces are as
/// they were.
pub(super) fn call(
    (row, words): (&Row, &[u8]),
    context: &PlainContext,
    keyspace: &mut dyn Keyspace,
    bounds: &Bounds,
    traces: &mut Traces,
) -> Option<Done> {
    let (few, many, seed) = (&mut [&[][..]; FEW_WORDS], &mut Vec::new(), context.seed.get());
    let args = match decode_words(words, few, many) {
        Ok(words) => &words[1..],
        Err(error) => return Some(Err(error)),
    };
    let done = call_with((row, args), Keys { keyspace, context, bounds, traces });
    if done.is_none() {
        *traces = Traces::default();
        context.reply.borrow_mut().clear();
        context.seed.set(seed);
        context.work.set(0);
    }
    done
}

#[inline]
fn call_with((row, args): (&Row, &[&[u8]]), mut keys: Keys<'_>) -> Option<Done> {
    let (context, args) = (keys.context, Args::new(row.signature.name, args));
    // The leader checks the level of an entry. A follower may answer a read without it.
    if context.is_read
        && let Err(error) = keys.keyspace.check_level(context.level)
    {
        return Some(Err(error));
    }
    let done = match row.body {
        Body::Plain(function) | Body::PlainOrLong(function, _) => {
            function(context, &mut keys, args)
        }
        Body::ForEach(each) => each.at_once(context, &mut keys, args),
        Body::Long(_) => return None,
    };
    let done = match done {
        Ok(replied) => Ok(replied),
        Err(Stop::Failed(error)) => Err(error),
        Err(Stop::IsLong) => return None,
    };
    Some(keys.check_bounds().and(done))
}

/// A command that has ended without a [`super::Run`], which explains the fields.
pub struct Ended {
    pub reply: Vec<u8>,
    /// With all that it has written of its reply, also before an error.
    pub used: Bounds,
    pub work: u64,
    pub edits: usize,
    pub traces: Traces,
}

impl Invocation<'_> {
    /// Does what a whole [`super::Run`] does. `None`: the command needs [`super::Run::long`].
    #[inline]
    pub fn execute_plainly(
        &self,
        db: Db,
        moment: (u64, u64),
        keyspace: &mut dyn Keyspace,
        bounds: &Bounds,
    ) -> Option<Ended> {
        if !self.may_be_plain() {
            return None;
        }
        let (context, mut traces) =
            (PlainContext::new((db, self), moment, keyspace), Traces::default());
        let done = call((self.row, self.words), &context, keyspace, bounds, &mut traces)?;
        let (mut used, work, edits) = (context.used(), context.all_work(), context.edits.get());
        traces.has_failed = done.is_err();
        let reply = done.map_or_else(|error| error_reply(&error), |_| context.reply.into_inner());
        used.reply_bytes = used.reply_bytes.max(reply.len());
        Some(Ended { reply, used, work, edits, traces })
    }
}

/// The applied state, for a read that no removal of due keys precedes.
struct WithoutDueKeys<'a> {
    store: &'a Store,
    /// `None`: no key is due.
    now_ms: Option<u64>,
}

impl Keyspace for WithoutDueKeys<'_> {
    fn to_read(&mut self, _: Db, key: &[u8]) -> Result<Option<&Store>, String> {
        let is_due = self.now_ms.is_some_and(|now_ms| self.store.is_due_here(key, now_ms));
        if is_due { Err(WOULD_WRITE.to_owned()) } else { Ok(Some(self.store)) }
    }

    fn to_write(&mut self, _: Db, _: &[u8]) -> Result<(&mut Store, Index), String> {
        Err(WOULD_WRITE.to_owned())
    }

    fn is_read_only(&self) -> bool {
        true
    }

    fn agreed_level(&self) -> FeatureLevel {
        self.store.agreed_level()
    }

    fn wants_events(&self) -> bool {
        false
    }
}

/// Collects the replies to consecutive reads in database 0, whose words are not encoded.
pub struct PlainReads<'a> {
    keyspace: WithoutDueKeys<'a>,
    context: PlainContext,
    row: &'static Row,
}

impl<'a> PlainReads<'a> {
    /// The replies are appended to `replies`.
    pub fn new(
        row: &'static Row,
        version: Version,
        (store, now_ms): (&'a Store, u64),
        replies: Vec<u8>,
    ) -> Self {
        let has_due = store.next_expiry().is_some_and(|at_ms| at_ms <= now_ms);
        let keyspace = WithoutDueKeys { store, now_ms: has_due.then_some(now_ms) };
        let invocation = Invocation { version, ..Invocation::new(row, &[], 0) };
        let context = PlainContext::new((0, &invocation), (now_ms, 0), &keyspace);
        context.reply.replace(replies);
        PlainReads { keyspace, context, row }
    }

    /// Returns how many of its keys exist, and how many do not. `None`: nothing is appended, because the
    /// read fails, is long, meets a due key, or would make the replies longer than `bytes_max`.
    pub fn read(&mut self, args: &[&[u8]], bytes_max: usize) -> Option<(u64, u64)> {
        let (context, traces) = (&self.context, &mut Traces::default());
        let begin = context.reply.borrow().len();
        let bounds = &Bounds { reply_bytes: bytes_max, ..Bounds::NONE };
        let keys = Keys { keyspace: &mut self.keyspace, context, bounds, traces };
        if let Some(Ok(Replied)) = call_with((self.row, args), keys) {
            return Some(traces.lookups);
        }
        context.reply.borrow_mut().truncate(begin);
        None
    }

    pub fn into_replies(self) -> Vec<u8> {
        self.context.reply.into_inner()
    }
}
