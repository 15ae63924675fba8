//! The addresses of several names, looked up beside the loop's other work.

use super::resolver::{Query, ResolveState};
use super::{DNS_TOKEN, Net};
use std::net::IpAddr;
use std::time::{Duration, Instant};

pub struct HostLookup {
    queries: Vec<Query>,
    found: Vec<IpAddr>,
    deadline: Instant,
}

impl Net {
    /// A name that has no address after `timeout` is left out.
    pub fn begin_lookup(&self, hosts: &[String], timeout: Duration) -> HostLookup {
        let query = |host: &String| {
            let mut query = Query::new(host, &self.config.resolver, fastrand::u64(..), DNS_TOKEN);
            query.hurry(timeout);
            query
        };
        let queries = hosts.iter().map(query).collect();
        HostLookup { queries, found: Vec::new(), deadline: self.now + timeout }
    }

    /// Call this once a turn until it returns the addresses. An answer ends the wait.
    pub fn continue_lookup(&self, lookup: &mut HostLookup) -> Option<Vec<IpAddr>> {
        let HostLookup { queries, found, deadline } = lookup;
        queries.retain_mut(|query| match query.drive(self.poll.registry(), self.now) {
            ResolveState::Pending(_) => self.now < *deadline,
            ResolveState::Done(addresses) => {
                found.extend(addresses);
                false
            }
            ResolveState::Failed(why) => {
                log::debug!("{why}");
                false
            }
        });
        queries.is_empty().then(|| std::mem::take(found))
    }
}
