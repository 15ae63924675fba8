//! What a blocking command waits for, and what writes add to keys. The state machine never waits: it
//! replies null, and the command is executed again when there may be something
//! (`node/waiters/`).

use super::args::{Args, Keyword};
use super::numbers::parse_timeout;
use super::{Db, Invocation, RedisOp, Writing};
use crate::collections::{Collection, EntryId, Type};
use crate::entry::op::{Op, Ops, Step};
use crate::rules::DELIVERIES;
use crate::{Command, Outcome, Request, RequestId, Store, TimedOp, WriteOp, parse_integer};
use std::rc::Rc;

/// `XREAD`, except that instead of null it replies with a simple string: the ids after which it has
/// looked. So `$` is resolved at the moment of the read. No client can send this name.
pub const XREAD_OR_IDS: &str = "xread|ids";

/// A reply that says that there is nothing.
pub const NULL_REPLY: &[u8] = b"_\r\n";

/// The memory of a waiter besides its command, and that of its place in one queue besides the key.
const WAITER_BYTES: usize = 1024;
const AWAITED_KEY_BYTES: usize = 128;

/// What a command wants from its keys.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Source {
    List,
    SortedSet,
    /// Entries of a stream, which every reader gets.
    Stream,
    /// Entries that this consumer group has not delivered.
    Group(Rc<[u8]>),
}

/// What a key has for those who wait for it.
#[derive(Debug, Clone, Copy)]
pub enum Supply {
    /// So many elements, each for one client.
    Elements(usize),
    /// Something for each reader that is before this id.
    Entries(EntryId),
    /// An error for all, because the group has gone.
    Error,
}

impl Source {
    pub fn supply(&self, store: &Store, db: Db, key: &[u8]) -> Supply {
        let found = store.database(db).and_then(|store| store.collection(key));
        let of = |wanted| {
            found.as_ref().map(|slot| &slot.collection).filter(|it| it.key_type() == wanted)
        };
        let elements = |wanted| Supply::Elements(of(wanted).map_or(0, Collection::cardinality));
        match self {
            Source::List => elements(Type::List),
            Source::SortedSet => elements(Type::SortedSet),
            Source::Stream => of(Type::Stream)
                .and_then(|stream| Some(stream.id_at(stream.entry_ranks().next_back()?)))
                .map_or(Supply::Elements(0), Supply::Entries),
            Source::Group(name) => {
                let undelivered = |stream: &Collection| {
                    let first = stream.group(name)?.last_delivered.next();
                    let new =
                        first.map_or(0, |first| stream.entries_between(first, EntryId::MAX).len());
                    let delivers_returned = store.agreed_level() >= DELIVERIES;
                    Some(
                        new + if delivers_returned { stream.returned_ranks(name).len() } else { 0 },
                    )
                };
                of(Type::Stream).and_then(undelivered).map_or(Supply::Error, Supply::Elements)
            }
        }
    }

    pub fn key_type(&self) -> Type {
        match self {
            Source::List => Type::List,
            Source::SortedSet => Type::SortedSet,
            Source::Stream | Source::Group(_) => Type::Stream,
        }
    }
}

/// What one client waits for.
#[derive(Debug, Clone)]
pub struct Awaited {
    pub db: Db,
    pub source: Source,
    /// Each with the id after which `XREAD` reads. Its first answer tells these ids.
    pub keys: Vec<(Rc<[u8]>, EntryId)>,
    /// The most elements that it takes from a key.
    pub count: usize,
}

impl Awaited {
    pub fn new(db: Db, wait: &Wait<'_>) -> Self {
        let keys = wait.keys.iter().map(|key| ((*key).into(), EntryId::MIN)).collect();
        Awaited { db, source: wait.source.clone(), keys, count: wait.count }
    }

    /// `None`: the command never waits.
    pub fn of(db: Db, invocation: &Invocation<'_>) -> Option<Self> {
        Wait::of(invocation).map(|wait| Awaited::new(db, &wait))
    }

    pub fn takes_elements(&self) -> bool {
        self.source != Source::Stream
    }

    /// What the first of its keys has that would end the wait.
    pub fn supply(&self, store: &Store) -> Option<Supply> {
        self.keys.iter().find_map(|(key, after)| match self.source.supply(store, self.db, key) {
            Supply::Elements(0) => None,
            Supply::Entries(last) if last <= *after => None,
            supply => Some(supply),
        })
    }

    /// What a node keeps for the waiter, with two copies of its command.
    pub fn memory_bytes(&self) -> usize {
        let keys = self.keys.iter().map(|(key, _)| AWAITED_KEY_BYTES + 2 * key.len());
        WAITER_BYTES + keys.sum::<usize>()
    }
}

/// What a write may add to a key that is empty. It decides no result.
#[derive(Debug, Clone, Copy)]
pub struct Supplied<'a> {
    pub key: &'a [u8],
    /// `None`: that of another key, or of a payload.
    pub key_type: Option<Type>,
    /// `usize::MAX`: the command does not tell.
    pub elements: usize,
}

/// Adds so many elements to the key in this argument.
pub(super) fn to_key<'a>(
    key: Option<&&'a [u8]>,
    key_type: Type,
    elements: usize,
) -> Option<Supplied<'a>> {
    Some(Supplied { key: key?, key_type: Some(key_type), elements })
}

/// Replaces the key in this argument.
pub(super) fn as_key<'a>(key: Option<&&'a [u8]>, key_type: Option<Type>) -> Option<Supplied<'a>> {
    Some(Supplied { key: key?, key_type, elements: usize::MAX })
}

/// Visits what the steps of a command in the log may add, in their order.
pub fn visit_supplies(command: &[u8], mut visit: impl FnMut(Db, Supplied<'_>)) {
    // Only typed writes of strings are cheaper than that.
    if !Command::may_be_heavy(command) {
        return;
    }
    let Ok(Command::Write { op, .. }) = Command::decode(command) else { return };
    op.ops().for_each_step(|step| {
        if let Op::Command(invocation) = step.op
            && let Some(supplier) = invocation.row.supplier
            && let Some(supplied) = supplier(&invocation.arguments().collect::<Vec<_>>())
        {
            visit(step.db, supplied);
        }
    });
}

impl Request {
    /// The Redis command that it is, with its database and its place in a session.
    pub fn invocation(&self) -> Option<(Db, Invocation<'_>, Option<RequestId>)> {
        match self {
            Request::Read(op) => op.command().map(|(db, invocation)| (db, invocation, None)),
            Request::Write { command } => match Command::decode(command).ok()? {
                Command::Write { request, op } => op.command().map(|(db, it)| (db, it, request)),
                _ => None,
            },
            _ => None,
        }
    }
}

/// The arguments of a command that may wait.
#[derive(Debug)]
pub struct Wait<'a> {
    pub source: Source,
    pub keys: Vec<&'a [u8]>,
    /// The most elements that it takes from a key.
    pub count: usize,
    /// 0: there is none.
    pub timeout_ms: u64,
    /// It also takes entries that were pending for this long. No change of a key announces those.
    pub idle_ms_min: Option<u64>,
}

impl<'a> Wait<'a> {
    /// `None`: the command never waits. Invalid arguments may pass here: executing it reports them.
    pub fn of(invocation: &Invocation<'a>) -> Option<Self> {
        invocation.row.wait?(&invocation.arguments().collect::<Vec<_>>())
    }
}

/// Keys, and then a timeout.
pub(super) fn one_of_keys<'a>(source: Source, args: &[&'a [u8]]) -> Option<Wait<'a>> {
    let (timeout, keys) = args.split_last()?;
    let timeout_ms = parse_timeout(timeout, 0).ok()?;
    Some(Wait { source, keys: keys.to_vec(), count: 1, timeout_ms, idle_ms_min: None })
}

/// One key first, and a timeout last.
pub(super) fn first_key<'a>(source: Source, args: &[&'a [u8]]) -> Option<Wait<'a>> {
    one_of_keys(source, &[args.first()?, args.last()?])
}

fn positive(word: &[u8]) -> Option<usize> {
    usize::try_from(parse_integer(word)?).ok().filter(|number| *number > 0)
}

/// A timeout, the number of keys, the keys, an end, and an optional count.
pub(super) fn counted_keys<'a>(source: Source, args: &[&'a [u8]]) -> Option<Wait<'a>> {
    let [timeout, key_count, rest @ ..] = args else { return None };
    let (keys, options) = rest.split_at_checked(positive(key_count)?)?;
    let count = options.get(2).map_or(Some(1), |count| positive(count))?;
    let timeout_ms = parse_timeout(timeout, 0).ok()?;
    Some(Wait { source, keys: keys.to_vec(), count, timeout_ms, idle_ms_min: None })
}

/// The arguments of `XREAD` and `XREADGROUP`.
pub(super) fn streams<'a>(mut source: Source, words: &[&'a [u8]]) -> Option<Wait<'a>> {
    let (mut args, mut count, mut timeout_ms) = (Args::new("", words), usize::MAX, None);
    let mut idle_ms_min = None;
    loop {
        match &*Keyword::new(args.optional()?) {
            b"block" => timeout_ms = u64::try_from(args.integer().ok()?).ok(),
            b"count" => count = positive(args.optional()?).unwrap_or(usize::MAX),
            b"claim" => idle_ms_min = args.integer().ok().and_then(|ms| u64::try_from(ms).ok()),
            b"group" => source = Source::Group(args.several(2)?[0].into()),
            b"streams" => break,
            _ => {}
        }
    }
    let rest = &words[words.len() - args.rest().len()..];
    let (keys, ids) = rest.split_at(rest.len() / 2);
    // A consumer that asks for its pending entries always gets a reply.
    let may_wait = source == Source::Stream || ids.iter().all(|id| *id == b">");
    may_wait.then_some(Wait {
        source,
        keys: keys.to_vec(),
        count,
        timeout_ms: timeout_ms?,
        idle_ms_min,
    })
}

/// Whether a blocking command has found nothing.
pub fn is_null(reply: &[u8]) -> bool {
    matches!(reply, b"*-1\r\n" | b"$-1\r\n" | b"_\r\n")
}

impl<'a> WriteOp<'a> {
    /// The Redis command that it is, with its database.
    pub fn command(&self) -> Option<(Db, Invocation<'a>)> {
        let Ops::One(Step { db, op: Op::Command(invocation), .. }) = self.ops() else {
            return None;
        };
        Some((db, invocation))
    }

    /// Like `command`, but only for a pop with [`Invocation::is_delivery`].
    #[inline]
    pub(crate) fn delivery(&self) -> Option<(Db, &Invocation<'a>)> {
        let WriteOp::Timed { op: TimedOp::Redis(RedisOp { db, what }), .. } = self else {
            return None;
        };
        match what {
            Writing::Command(pop) if pop.is_delivery => Some((*db, pop)),
            _ => None,
        }
    }

    /// Whether it is a single command with [`Invocation::holder`], which has had this outcome.
    #[inline]
    pub(crate) fn may_be_held(&self, outcome: &Outcome) -> bool {
        match (self, outcome) {
            (WriteOp::Timed { op: TimedOp::Redis(RedisOp { what, .. }), .. }, _) => {
                matches!(what, Writing::Command(pop) if pop.holder.is_some())
            }
            (_, Outcome::Transaction(Some(steps))) if steps.len() == 1 => {
                let mut has_holder = false;
                self.ops().for_each_step(|step| {
                    has_holder |= matches!(step.op, Op::Command(pop) if pop.holder.is_some());
                });
                has_holder
            }
            _ => false,
        }
    }

    /// Whether it is a blocking command that has found nothing, so that its client goes on waiting.
    pub(crate) fn goes_on_waiting(&self, outcome: &Outcome) -> bool {
        outcome.as_reply().is_some_and(is_null)
            && self.command().is_some_and(|(_, invocation)| Wait::of(&invocation).is_some())
    }
}
