//! The jobs that apply itself recognised at feature level 13, whose entries have no marks. This decides
//! what those entries do, so it never changes.

use super::jobs::{self, RQ_JOB, RQ_QUEUE, contains, position_of};
use crate::Store;
use crate::collections::Type;

const RESQUE_QUEUE: &[u8] = b"resque:queue:";
const QUEUE_IN_NAMESPACE: &[u8] = b":queue:";
const HUEY_QUEUE: &[u8] = b"huey.redis.";
const HUEY_SCHEDULE: &[u8] = b"huey.schedule.";
/// With priorities, Huey puts a time of so many bytes before its message.
const HUEY_TIME_BYTES: usize = 8;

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
