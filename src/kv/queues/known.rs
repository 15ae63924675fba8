//! The jobs of Sidekiq, Celery, RQ, Huey and Resque, which are protected without a setting.
//!
//! A name such as `queue:mail` or `retry` may be anybody's, so the element decides. From feature level
//! 13 on, [`is_known_job`] decides what entries do. So a change needs a new level.

use super::jobs::{self, RQ_JOB, RQ_QUEUE, contains, position_of};
use crate::kv::Store;
use crate::kv::collections::Type;
use crate::kv::redis::Db;

const RESQUE_QUEUE: &[u8] = b"resque:queue:";
const QUEUE_IN_NAMESPACE: &[u8] = b":queue:";
const HUEY_QUEUE: &[u8] = b"huey.redis.";
const HUEY_SCHEDULE: &[u8] = b"huey.schedule.";
/// With priorities, Huey puts a time of so many bytes before its message.
const HUEY_TIME_BYTES: usize = 8;
/// Celery declares a set with this prefix for each exchange, which has the name of its queue.
pub(crate) const CELERY_BINDINGS: &[u8] = b"_kombu.binding.";
/// Celery's workers also pop from the lists of further priorities, whose names have these bytes.
const CELERY_PRIORITY: &[u8] = b"\x06\x16";
/// The names of the other libraries' queues begin like this, unless they have a namespace.
pub(crate) const KNOWN_QUEUE_PREFIXES: [&[u8]; 7] =
    [b"queue:", b"schedule", b"retry", RQ_QUEUE, RESQUE_QUEUE, HUEY_QUEUE, HUEY_SCHEDULE];

/// Whether an element of this key is a job. `store` is the key's database.
pub(super) fn is_known_job(store: &Store, key: &[u8], key_type: Type, element: &[u8]) -> bool {
    let is_of_sidekiq = || jobs::sidekiq_id(element).is_some() && contains(element, b"\"class\"");
    if contains(key, HUEY_QUEUE) || contains(key, HUEY_SCHEDULE) {
        is_huey_message(element)
    } else if key_type != Type::List {
        is_sidekiq_schedule(key) && is_of_sidekiq()
    } else if let Some(at) = position_of(key, RQ_QUEUE) {
        // RQ queues only the ids of its jobs.
        store.record(&[&key[..at], RQ_JOB, element].concat()).is_some()
    } else if contains(key, RESQUE_QUEUE) {
        is_resque_job(element)
    } else {
        (contains(key, b"queue:") && is_of_sidekiq())
            || is_celery_task(element)
            || is_job_in_namespace(store, key, element)
    }
}

fn is_resque_job(element: &[u8]) -> bool {
    element.starts_with(b"{") && contains(element, b"\"class\"") && contains(element, b"\"args\"")
}

/// The body may have any serializer and compression, so only the envelope tells. In protocol 1, that
/// does not name the task. But unlike a result or an event, it says where the reply goes.
fn is_celery_task(element: &[u8]) -> bool {
    let has = |field: &[u8]| contains(element, field);
    jobs::celery_tag(element).is_some()
        && (has(b"\"task\":") || (has(b"\"correlation_id\":") && has(b"\"reply_to\":")))
}

/// Splits `NAMESPACE:queue:NAME` into `NAMESPACE:` and the name.
fn split_namespace(key: &[u8]) -> Option<(&[u8], &[u8])> {
    let at = position_of(key, QUEUE_IN_NAMESPACE)?;
    Some((&key[..=at], &key[at + QUEUE_IN_NAMESPACE.len()..]))
}

fn is_listed(store: &Store, namespace: &[u8], queue: &[u8]) -> bool {
    let queues = store.record(&[namespace, b"queues"].concat());
    queues.is_some_and(|it| it.key_type() == Type::Set && it.collection().field(queue).is_some())
}

/// A setting replaces the prefix `rq` or `resque`. Both libraries list their queues in a set: RQ by key,
/// and Resque by name.
fn is_job_in_namespace(store: &Store, key: &[u8], element: &[u8]) -> bool {
    split_namespace(key).is_some_and(|(namespace, name)| {
        let has_hash = || store.record(&[namespace, b"job:", element].concat()).is_some();
        (is_listed(store, namespace, key) && has_hash())
            || (is_listed(store, namespace, name) && is_resque_job(element))
    })
}

/// A queue is listed only with its first job, but a worker registers before it waits.
fn may_be_queue_in_namespace(store: &Store, key: &[u8]) -> bool {
    split_namespace(key).is_some_and(|(namespace, name)| {
        [key, name].iter().any(|queue| is_listed(store, namespace, queue))
            || store.record(&[namespace, b"workers"].concat()).is_some()
    })
}

/// A pickle names the module of its class. Huey may compress it with gzip or zlib.
fn is_huey_message(element: &[u8]) -> bool {
    let is_compressed = |start: usize| {
        matches!(
            element.get(start..),
            Some([0x1f, 0x8b, ..] | [0x78, 0x01 | 0x5e | 0x9c | 0xda, ..])
        )
    };
    contains(element, b"huey.registry") || is_compressed(0) || is_compressed(HUEY_TIME_BYTES)
}

fn is_sidekiq_schedule(key: &[u8]) -> bool {
    key.ends_with(b"schedule") || key.ends_with(b"retry")
}

/// Asks about the oldest job of a queue: the last element of a list, or the first of a sorted set.
/// `None`: the key does not exist.
fn ask_oldest(store: &Store, key: &[u8], ask: impl FnOnce(Type, &[u8]) -> bool) -> Option<bool> {
    let record = store.record(key)?;
    Some(match record.key_type() {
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
    })
}

/// Whether the key has such jobs now. `store` is its database.
pub(crate) fn has_known_jobs(store: &Store, key: &[u8]) -> bool {
    ask_oldest(store, key, |key_type, it| is_known_job(store, key, key_type, it)) == Some(true)
}

fn is_empty_or_has_jobs(store: &Store, db: Db, key: &[u8]) -> bool {
    store.database(db).is_none_or(|store| store.record(key).is_none() || has_known_jobs(store, key))
}

/// Whether a pop may be that of a library's worker, and so needs a holder. Other pops are spared the
/// cost. This node's state may be behind, so an empty queue counts if its name fits.
pub(crate) fn may_pop_known_job(
    store: &Store,
    db: Db,
    command: &str,
    (key, last_key): (&[u8], &[u8]),
) -> bool {
    if [RQ_QUEUE, RESQUE_QUEUE, HUEY_QUEUE].iter().any(|name| contains(key, name)) {
        return true;
    }
    // The queues of Sidekiq and Celery have common names, but their workers use only this command.
    if command != "brpop" {
        return store.database(db).is_some_and(|store| may_be_queue_in_namespace(store, key));
    }
    let has_task = |store: &Store| {
        let is_task = |key_type, element: &[u8]| {
            element.starts_with(b"{\"body\"") && is_known_job(store, key, key_type, element)
        };
        ask_oldest(store, key, is_task) == Some(true)
    };
    let is_declared = |store: &Store| store.record(&[CELERY_BINDINGS, key].concat()).is_some();
    // With any separator, a worker of Celery names the list of the last priority last.
    let has_priorities = key != last_key && last_key.starts_with(key) && last_key.ends_with(b"9");
    has_priorities
        || contains(key, CELERY_PRIORITY)
        || (contains(key, b"queue:") && is_empty_or_has_jobs(store, db, key))
        || store.database(db).is_some_and(|store| has_task(store) || is_declared(store))
}

/// Likewise for the only key of a script, with which a scheduler may take due jobs.
pub(crate) fn may_be_known_schedule(store: &Store, db: Db, key: &[u8]) -> bool {
    contains(key, HUEY_SCHEDULE)
        || (is_sidekiq_schedule(key) && is_empty_or_has_jobs(store, db, key))
}
