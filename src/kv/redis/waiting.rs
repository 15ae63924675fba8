//! What a blocking command waits for. The state machine never waits: it replies null, and the client's
//! node asks again when its own state looks promising (`server/handlers/redis/blocking/`).

use super::args::{Args, Keyword};
use super::numbers::parse_timeout;
use super::{Db, Invocation};
use crate::kv::collections::{Collection, EntryId, Type};
use crate::kv::op::{Op, Ops, Step};
use crate::kv::{Outcome, Store, WriteOp, parse_integer};
use crate::raft::Index;
use std::rc::Rc;
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// `XREAD`, except that instead of null it replies with a simple string: the ids after which it has
/// looked. So `$` is resolved at the moment of the read. No client can send this name.
pub(crate) const XREAD_OR_IDS: &str = "xread|ids";

/// An [`Attempt`] is noted for at most this many keys of a command.
pub(crate) const NOTED_KEYS_MAX: usize = 16;

/// What a command wants from its keys.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Source {
    List,
    SortedSet,
    /// Entries of a stream, which every reader gets.
    Stream,
    /// Entries that this consumer group has not delivered.
    Group(Rc<[u8]>),
}

/// What a key has for those who wait for it.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Supply {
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
                    Some(first.map_or(0, |first| stream.entries_between(first, EntryId::MAX).len()))
                };
                of(Type::Stream).and_then(undelivered).map_or(Supply::Error, Supply::Elements)
            }
        }
    }

    /// A hash that is equal for all clients that compete for the elements of a key.
    pub fn fingerprint(&self, db: Db, key: &[u8]) -> u64 {
        let group = if let Source::Group(name) = self { xxh3_64(name) } else { 0 };
        xxh3_64_with_seed(key, group ^ u64::from(db))
    }
}

/// The arguments of a command that may wait.
#[derive(Debug)]
pub(crate) struct Wait<'a> {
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
pub(crate) fn is_null(reply: &[u8]) -> bool {
    matches!(reply, b"*-1\r\n" | b"$-1\r\n" | b"_\r\n")
}

impl<'a> WriteOp<'a> {
    /// The Redis command that it is, with its database.
    pub(crate) fn command(&self) -> Option<(Db, Invocation<'a>)> {
        let Ops::One(Step { db, op: Op::Command(invocation), .. }) = self.ops() else {
            return None;
        };
        Some((db, invocation))
    }

    /// Whether it is a blocking command that has found nothing, so that its client goes on waiting.
    pub(in crate::kv) fn goes_on_waiting(&self, outcome: &Outcome) -> bool {
        outcome.as_reply().is_some_and(is_null)
            && self.command().is_some_and(|(_, invocation)| Wait::of(&invocation).is_some())
    }
}

/// A blocking command in the log, from whatever node. So nodes learn that they compete for a key.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Attempt {
    pub index: Index,
    /// See [`Source::fingerprint`].
    pub fingerprint: u64,
    pub is_served: bool,
}

/// They are no part of the state, and `None` while nobody listens.
#[derive(Debug, Default)]
pub(in crate::kv) struct Attempts(Option<Vec<Attempt>>);

impl Attempts {
    #[inline]
    pub fn note(&mut self, index: Index, op: &WriteOp<'_>, outcome: &Outcome) {
        let (Some(kept), Some(reply)) = (&mut self.0, outcome.as_reply()) else { return };
        let Some((db, invocation)) = op.command() else { return };
        let Some(Wait { source, keys, .. }) = Wait::of(&invocation) else { return };
        kept.extend(keys.iter().take(NOTED_KEYS_MAX).map(|key| Attempt {
            index,
            fingerprint: source.fingerprint(db, key),
            is_served: !is_null(reply),
        }));
    }

    pub fn take(&mut self, keeps_listening: bool) -> Vec<Attempt> {
        std::mem::replace(&mut self.0, keeps_listening.then(Vec::new)).unwrap_or_default()
    }
}
