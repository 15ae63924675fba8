//! `/leases.json` and `/locks.json`. Ids of leases are strings, because JavaScript rounds large
//! numbers.

use super::text::{self, Query};
use super::{PAGE_ROWS_MAX, PREVIEW_BYTES, Refusal, Viewer};
use raftkv_kv::{LeaseId, LeaseRequest, Request};
use raftkv_protocol::acl::{self, LeaseUse};
use raftkv_protocol::etcd::queue;
use raftkv_util::json::Object;
use std::collections::BTreeSet;

/// How many keys of one lease are searched for locks. A lease with more serves another purpose, as
/// those of Kubernetes's events do.
const LOCK_SEARCH_KEYS_MAX: usize = 64;

impl Viewer<'_> {
    /// Both routes show what `LEASE LIST` and `LEASE TTL id KEYS` show. Returns the first id wanted.
    fn check_leases(&mut self, query: &Query<'_>) -> Result<LeaseId, Refusal> {
        let list = Request::Lease(LeaseRequest::List);
        self.check(&list)?;
        self.check(&Request::Lease(LeaseRequest::Find { id: 0, with_keys: true }))?;
        if let Some(used) = LeaseUse::of(&list, self.store) {
            used.check(self.user, self.store, &mut self.other_steps)?;
        }
        self.other_steps += self.store.leases().len() as u64;
        Ok(query.number("from")?.unwrap_or(0))
    }

    pub(super) fn leases(&mut self, query: &Query<'_>) -> Result<Object, Refusal> {
        let from = self.check_leases(query)?;
        let (mut rows, mut next) = (Vec::new(), None);
        for (id, lease) in self.store.leases().iter().skip_while(|(id, _)| *id < from) {
            if rows.len() == PAGE_ROWS_MAX || self.has_looked_enough() {
                next = Some(id.to_string());
                break;
            }
            let first = self.store.leased(id).and_then(|keys| keys.first());
            first.inspect(|key| self.look_at(key));
            let row = Object::default()
                .with("id", &(id as i64).to_string())
                .with("ttl_ms", lease.ttl_ms)
                .with("keys", self.store.leased_keys(id))
                .with("first_key", first.map(|key| text::line(key)).as_ref());
            rows.push(row);
        }
        Ok(Object::default().with_all("leases", rows).with("next", next.as_ref()))
    }

    /// Locks and elections are not stored as such. They are found by their keys, `NAME/LEASE`.
    pub(super) fn locks(&mut self, query: &Query<'_>) -> Result<Object, Refusal> {
        let (from, store) = (self.check_leases(query)?, self.store);
        let (mut names, mut rows, mut next) = (BTreeSet::new(), Vec::new(), None);
        for (id, _) in store.leases().iter().skip_while(|(id, _)| *id < from) {
            if rows.len() >= PAGE_ROWS_MAX || self.has_looked_enough() {
                next = Some(id.to_string());
                break;
            }
            let suffix = queue::key(b"", id);
            self.look_at(&suffix);
            for key in store.leased(id).into_iter().flatten().take(LOCK_SEARCH_KEYS_MAX) {
                self.look_at(key);
                let Some(name) = key.strip_suffix(&suffix[..]) else { continue };
                let may_see = || acl::check_sets(self.user, |it| acl::check_lock(it, name)).is_ok();
                if names.insert(name) && may_see() {
                    rows.push(self.lock(name));
                }
            }
        }
        Ok(Object::default().with_all("locks", rows).with("next", next.as_ref()))
    }

    /// The oldest key of a queue holds the lock. If the queue is too long to see, no holder is named.
    fn lock(&mut self, name: &[u8]) -> Object {
        let store = self.store;
        let (mut oldest, mut candidates, mut is_whole) = (None, 0_usize, true);
        for record in store.strings().between(&queue::prefix(name), Some(&queue::end(name))) {
            let (key, value) = (record.key, store.bytes_of(record));
            // A short queue is seen whole even at the end of an answer.
            if self.has_looked_enough() && candidates >= LOCK_SEARCH_KEYS_MAX {
                is_whole = false;
                break;
            }
            self.look_at(key);
            candidates += 1;
            let created = store.stat(key).map_or(0, |stat| stat.create_revision);
            if oldest.is_none_or(|(before, _, _)| created < before) {
                oldest = Some((created, key, value));
            }
        }
        let holder = oldest.filter(|_| is_whole).map(|(created, key, value)| {
            Object::default()
                .with("key", &text::line(key))
                .with("value", &text::line(text::beginning(value, PREVIEW_BYTES)))
                .with("token", created)
        });
        let lock = Object::default().with("name", &text::line(name)).with("holder", holder);
        lock.with("waiting", candidates.saturating_sub(1))
    }
}
