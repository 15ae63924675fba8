//! The routes that show data: keys, values, queues, leases and locks, for the page.
//!
//! They read this node's own state, and never change it. A viewer sees only what the same user could
//! read over RESP: each part is checked as the request that would return it there. Each request does a
//! bounded amount of work, and says where the next one goes on.

mod collections;
mod keys;
mod leases;
mod libraries;
mod queues;
mod text;

use raftkv_kv::redis::Db;
use raftkv_kv::{Databases, Machine, Request, Store, User};
use raftkv_node::WaitQueues;
use raftkv_protocol::acl::{self, Denial};
use raftkv_protocol::redis::Call;
use raftkv_util::json::Object;
use text::Query;

/// The most rows in one answer.
const PAGE_ROWS_MAX: usize = 100;
/// The most keys that one request looks at.
const PAGE_LOOKED_KEYS_MAX: usize = 2000;
/// An answer ends early once the keys that it has looked at are this long together.
const PAGE_KEY_BYTES_MAX: usize = 128 * 1024;
/// How much of its value a key shows in a list.
const PREVIEW_BYTES: usize = 80;

#[derive(Debug, Clone, Copy)]
pub(super) enum Route {
    Keys,
    Value,
    Queues,
    Leases,
    Locks,
}

impl Route {
    pub(super) fn of(path: &str) -> Option<Route> {
        match path {
            "/keys.json" => Some(Route::Keys),
            "/value.json" => Some(Route::Value),
            "/queues.json" => Some(Route::Queues),
            "/leases.json" => Some(Route::Leases),
            "/locks.json" => Some(Route::Locks),
            _ => None,
        }
    }
}

pub(super) enum Refusal {
    /// The name of a parameter that is missing or invalid.
    Invalid(&'static str),
    Denied(Denial),
    NoSuchKey,
    NoSuchElement,
}

impl From<Denial> for Refusal {
    fn from(denial: Denial) -> Self {
        Refusal::Denied(denial)
    }
}

/// One user's view of the store, for one request.
pub(super) struct Viewer<'a> {
    user: &'a User,
    machine: &'a Machine,
    store: &'a Store,
    waiting: &'a WaitQueues,
    /// The database to which the checks apply.
    db: Db,
    looked_keys: usize,
    looked_bytes: usize,
    /// Comparisons that the rules for leases have cost, and collections that were only passed.
    other_steps: u64,
}

impl<'a> Viewer<'a> {
    pub(super) fn new(user: &'a User, machine: &'a Machine, waiting: &'a WaitQueues) -> Self {
        let store = machine.store();
        Viewer {
            user,
            machine,
            store,
            waiting,
            db: 0,
            looked_keys: 0,
            looked_bytes: 0,
            other_steps: 0,
        }
    }

    #[cold]
    pub(super) fn answer(&mut self, route: Route, query: &str) -> Result<Object, Refusal> {
        let query = Query(query);
        match route {
            Route::Keys => self.keys(&query),
            Route::Value => self.value(&query),
            Route::Queues => self.queues(&query),
            Route::Leases => self.leases(&query),
            Route::Locks => self.locks(&query),
        }
    }

    /// The work done, in the steps in which a client's share of a turn is counted.
    pub(super) fn work(&self) -> u64 {
        self.other_steps + (self.looked_keys + self.looked_bytes) as u64
    }

    fn check(&self, request: &Request) -> Result<(), Denial> {
        let databases = || Databases::only(self.db);
        acl::check_sets(self.user, |rules| acl::admit_request_in(rules, request, databases))
    }

    fn check_command(&self, db: Db, words: &[&[u8]]) -> Result<(), Denial> {
        let call = Call::new(words).expect("the page names only commands that exist");
        acl::check_sets(self.user, |rules| acl::admit_call(rules, &call, db))
    }

    fn look_at(&mut self, key: &[u8]) {
        self.looked_keys += 1;
        self.looked_bytes += key.len();
    }

    fn has_looked_enough(&self) -> bool {
        self.looked_keys >= PAGE_LOOKED_KEYS_MAX || self.looked_bytes >= PAGE_KEY_BYTES_MAX
    }
}
