//! The jobs of Sidekiq, Celery, RQ, Huey and Resque, which are protected without a setting.
//!
//! The leader recognises the pop of a library's worker by its command and its keys. It cannot know the
//! element yet, and a name such as `queue:mail` or `retry` may be anybody's. So it writes [`Marks`] into
//! the entry, and apply holds the elements that have them. No entry depends on this file, which may
//! follow the libraries without a new feature level.

use super::hold::moved_to;
use super::jobs::{RQ_QUEUE, contains, position_of};
use super::marks::Marks;
use super::parking::PARKED_PREFIX;
use crate::Store;
use crate::collections::Type;
use crate::redis::{Db, Invocation};

const RESQUE_QUEUE: &[u8] = b"resque:queue:";
const QUEUE_IN_NAMESPACE: &[u8] = b":queue:";
const HUEY_QUEUE: &[u8] = b"huey.redis.";
const HUEY_SCHEDULE: &[u8] = b"huey.schedule.";
/// A worker of RQ with one queue moves its job to the list with this suffix.
const RQ_INTERMEDIATE: &[u8] = b":intermediate";
/// Celery declares a set with this prefix for each exchange, which has the name of its queue.
pub const CELERY_BINDINGS: &[u8] = b"_kombu.binding.";
/// Celery's workers also pop from the lists of further priorities, whose names have these bytes.
const CELERY_PRIORITY: &[u8] = b"\x06\x16";
/// The names of the other libraries' queues begin like this, unless they have a namespace.
pub const KNOWN_QUEUE_PREFIXES: [&[u8]; 7] =
    [b"queue:", b"schedule", b"retry", RQ_QUEUE, RESQUE_QUEUE, HUEY_QUEUE, HUEY_SCHEDULE];

const RESQUE: Marks<'static> = Marks(b"\"class\" \"args\"\n");
const SIDEKIQ: Marks<'static> = Marks(b"\"jid\" \"class\"\n");
/// The body of Celery's task may have any serializer and compression, so only the envelope tells. In
/// protocol 1, that does not name the task. But unlike a result or an event, it says where the reply
/// goes.
const SIDEKIQ_OR_CELERY: Marks<'static> = Marks(
    b"\"jid\" \"class\"\n\
      \"delivery_tag\" \"task\":\n\
      \"delivery_tag\" \"correlation_id\": \"reply_to\":\n",
);

/// Whether a key has this prefix of a library, perhaps behind a namespace.
fn has_prefix(key: &[u8], prefix: &[u8]) -> bool {
    position_of(key, prefix)
        .is_some_and(|at| !key[..at].last().is_some_and(u8::is_ascii_alphabetic))
}

/// The marks of the jobs in a key whose name belongs to one library.
fn marks_by_name(key: &[u8]) -> Option<Marks<'static>> {
    if key.starts_with(PARKED_PREFIX) {
        return None;
    }
    if has_prefix(key, RQ_QUEUE) || has_prefix(key, HUEY_QUEUE) {
        return Some(Marks::ANY);
    }
    contains(key, RESQUE_QUEUE).then_some(RESQUE)
}

/// A setting replaces the prefix `rq` or `resque` of `PREFIX:queue:NAME`. Both libraries list a queue in
/// a set with its first job, RQ by key and Resque by name. Their workers register before they wait.
fn marks_in_namespace(store: &Store, key: &[u8]) -> Option<Marks<'static>> {
    let at = position_of(key, QUEUE_IN_NAMESPACE)?;
    let (namespace, name) = (&key[..=at], &key[at + QUEUE_IN_NAMESPACE.len()..]);
    let queues = store.record(&[namespace, b"queues"].concat());
    let queues = queues.filter(|it| it.key_type() == Type::Set);
    let is_listed =
        |queue| queues.as_ref().is_some_and(|it| it.collection().field(queue).is_some());
    let exists = |key: &[&[u8]]| store.record(&key.concat()).is_some();
    if is_listed(key) || exists(&[namespace, b"workers:", name]) {
        return Some(Marks::ANY);
    }
    (is_listed(name) || exists(&[namespace, b"workers"])).then_some(RESQUE)
}

fn marks_of_key(store: &Store, db: Db, command: &str, key: &[u8]) -> Option<Marks<'static>> {
    // The queues of Sidekiq and Celery have common names, but their workers use only this command.
    marks_by_name(key).or_else(|| match command {
        "brpop" => Some(SIDEKIQ_OR_CELERY),
        _ => marks_in_namespace(store.database(db)?, key),
    })
}

/// What makes the elements of this pop jobs. `None`: no library's worker pops like this.
pub fn marks_of_pop(store: &Store, db: Db, pop: &Invocation<'_>) -> Option<Marks<'static>> {
    let (command, mut keys) = (pop.row.signature.name, pop.keys());
    // A move loses nothing. But RQ fails the jobs that stay in its intermediate list.
    if let Some(destination) = moved_to(pop) {
        keys.truncate(1);
        destination.strip_suffix(RQ_INTERMEDIATE).filter(|queue| keys == [*queue])?;
    }
    let marks = keys.iter().filter_map(|key| marks_of_key(store, db, command, key));
    marks.min_by_key(|it| *it != Marks::ANY)
}

/// Likewise for the only key of a script, with which a scheduler may take due jobs.
pub fn marks_of_schedule(key: &[u8]) -> Option<Marks<'static>> {
    if has_prefix(key, HUEY_SCHEDULE) {
        return Some(Marks::ANY);
    }
    (key.ends_with(b"schedule") || key.ends_with(b"retry")).then_some(SIDEKIQ)
}

/// Asks about the oldest job of a queue: the last element of a list, or the first of a sorted set.
fn ask_oldest(store: &Store, key: &[u8], ask: impl FnOnce(Type, &[u8]) -> bool) -> bool {
    let Some(record) = store.record(key) else { return false };
    match record.key_type() {
        Type::List => {
            let list = record.collection();
            let last = list.len().checked_sub(1).and_then(|rank| list.at(rank));
            last.is_some_and(|(_, element)| ask(Type::List, &element))
        }
        Type::SortedSet => {
            let set = record.collection();
            set.cardinality() > 0 && ask(Type::SortedSet, &set.member_at(0).0)
        }
        _ => false,
    }
}

/// Whether the key has such jobs now. `store` is its database.
pub fn has_known_jobs(store: &Store, key: &[u8]) -> bool {
    ask_oldest(store, key, |key_type, element| {
        let of_type = match key_type {
            Type::List => [Some(SIDEKIQ_OR_CELERY), marks_in_namespace(store, key)],
            _ => [marks_of_schedule(key), None],
        };
        marks_by_name(key).iter().chain(of_type.iter().flatten()).any(|it| it.are_in(element))
    })
}

fn is_empty_or_has_jobs(store: &Store, db: Db, key: &[u8]) -> bool {
    store.database(db).is_none_or(|store| store.record(key).is_none() || has_known_jobs(store, key))
}

/// Whether a pop may be that of a library's worker, and so needs a holder. Other pops are spared the
/// cost. This node's state may be behind, so an empty queue counts if its name fits.
pub fn may_pop_known_job(
    store: &Store,
    db: Db,
    command: &str,
    (key, last_key): (&[u8], &[u8]),
) -> bool {
    let marks = marks_of_key(store, db, command, key);
    if marks != Some(SIDEKIQ_OR_CELERY) {
        return marks.is_some();
    }
    let is_task = |_, it: &[u8]| it.starts_with(b"{\"body\"") && SIDEKIQ_OR_CELERY.are_in(it);
    let is_declared = |store: &Store| store.record(&[CELERY_BINDINGS, key].concat()).is_some();
    // With any separator, a worker of Celery names the list of the last priority last.
    let has_priorities = key != last_key && last_key.starts_with(key) && last_key.ends_with(b"9");
    has_priorities
        || contains(key, CELERY_PRIORITY)
        || (contains(key, b"queue:") && is_empty_or_has_jobs(store, db, key))
        || store.database(db).is_some_and(|it| ask_oldest(it, key, is_task) || is_declared(it))
}

/// Likewise for a script.
pub fn may_be_known_schedule(store: &Store, db: Db, key: &[u8]) -> bool {
    marks_of_schedule(key).is_some() && is_empty_or_has_jobs(store, db, key)
}
