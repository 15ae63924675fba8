//! The metrics of protected queues. Others have none, because the names of keys are data.

use super::audience::{Audience, HIDDEN_NAME};
use raftkv_kv::collections::Type;
use raftkv_kv::{
    CELERY_BINDINGS, KNOWN_QUEUE_PREFIXES, Machine, Store, glob, has_known_jobs, parked_elements,
};
use raftkv_protocol::http1::exposition::Exposition;
use std::collections::{BTreeMap, BTreeSet};

/// One scrape looks at so many keys for queues.
const SCRAPED_KEYS_MAX: usize = 2048;
/// A queue with a longer name has no metric.
const SCRAPED_NAME_BYTES_MAX: usize = 256;

pub(super) fn put_queues(machine: &Machine, audience: Audience<'_>, out: &mut Exposition) {
    let help =
        "Elements that were popped from protected queues, and whose delivery is unconfirmed.";
    out.gauge("raftkv_held_elements", help, machine.queues().held_elements());
    let help = "Held elements that went back to their queues, in the whole cluster.";
    out.counter("raftkv_returned_elements_total", help, machine.queues().returned_elements());
    let help = "Elements in raftkv:parked:* keys, which have returned too often.";
    out.gauge("raftkv_parked_elements", help, parked_elements(machine.store()));
    let mut lengths = BTreeMap::<_, usize>::new();
    let mut keys_left = SCRAPED_KEYS_MAX;
    for (db, store) in
        machine.store().databases().filter(|(_, store)| !store.collections().is_empty())
    {
        for key in candidates(machine, store, &mut keys_left) {
            let queue = store.collection(key).map(|slot| slot.collection);
            if let Some(queue) =
                queue.filter(|it| matches!(it.key_type(), Type::List | Type::SortedSet))
            {
                let name = if audience.may_see_key(db, key) { key } else { HIDDEN_NAME.as_bytes() };
                *lengths.entry((db, name.escape_ascii().to_string())).or_default() +=
                    queue.cardinality();
            }
        }
    }
    if !lengths.is_empty() {
        out.head(
            "raftkv_queue_length",
            "Jobs that wait in a protected queue, unless it is empty.",
            "gauge",
        );
    }
    for ((db, key), length) in lengths {
        out.sample("raftkv_queue_length", &[("db", &db.to_string()), ("queue", &key)], &length);
    }
}

/// The names in one database that may be those of protected queues.
fn candidates<'a>(
    machine: &Machine,
    store: &'a Store,
    keys_left: &mut usize,
) -> BTreeSet<&'a [u8]> {
    let mut keys_with = |prefix: &[u8]| {
        let keys = store.collections().between(prefix, None).map(|record| record.key);
        let keys: Vec<_> =
            keys.take_while(|key| key.starts_with(prefix)).take(*keys_left).collect();
        *keys_left -= keys.len();
        keys.into_iter().filter(|key| key.len() <= SCRAPED_NAME_BYTES_MAX)
    };
    let (mut found, level) = (BTreeSet::new(), machine.membership().level);
    for protected in machine.queues().patterns() {
        let keys = keys_with(glob::literal_prefix(&protected.pattern));
        found.extend(keys.filter(|key| glob::matches(&protected.pattern, key)));
    }
    let covers_celery = machine.queues().covers_celery(level);
    let is_known = |key: &&[u8]| has_known_jobs(store, key);
    let declared = keys_with(CELERY_BINDINGS).map(|key| &key[CELERY_BINDINGS.len()..]);
    found.extend(declared.filter(|key| covers_celery || is_known(key)));
    for prefix in KNOWN_QUEUE_PREFIXES {
        found.extend(keys_with(prefix).filter(is_known));
    }
    found
}
