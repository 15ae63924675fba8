//! `BCAST`: the clients that are told of every change of keys with certain prefixes.

use raftkv_kv::redis::args::{SHOWN_BYTES_MAX, start_of};
use raftkv_net::ConnId;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Included, Unbounded};
use std::rc::Rc;

/// The prefixes of all clients together.
const TRACKED_PREFIXES_MAX: usize = 16 * 1024;

pub(super) type Prefix = Rc<[u8]>;

#[derive(Debug, Default)]
pub struct Prefixes {
    /// None of a client's prefixes begins with another one of them.
    by_client: BTreeMap<ConnId, BTreeSet<Prefix>>,
    clients: BTreeMap<Prefix, BTreeSet<ConnId>>,
    /// How many prefixes of all clients have each length. A key is looked up once for each.
    lengths: BTreeMap<usize, usize>,
}

impl Prefixes {
    /// How many different ones there are.
    pub fn count(&self) -> usize {
        self.clients.len()
    }

    pub fn of(&self, conn: ConnId) -> impl Iterator<Item = &[u8]> {
        self.by_client.get(&conn).into_iter().flatten().map(|prefix| &**prefix)
    }

    /// Adds all of them, or none. The error is a reply.
    pub(super) fn add(&mut self, conn: ConnId, prefixes: &[Vec<u8>]) -> Result<(), String> {
        if self.lengths.values().sum::<usize>() + prefixes.len() > TRACKED_PREFIXES_MAX {
            return Err(format!(
                "ERR all clients of this node have up to {TRACKED_PREFIXES_MAX} prefixes; nothing was \
                 done"
            ));
        }
        let mut new = BTreeSet::new();
        // From the end, so that an error names the earlier prefix first, as in Redis.
        for prefix in prefixes.iter().rev() {
            if let Some(own) = self.by_client.get(&conn) {
                check_overlap(prefix, own, "an existing")?;
            }
            check_overlap(prefix, &new, "another provided")?;
            new.insert(prefix.as_slice().into());
        }
        for prefix in new {
            *self.lengths.entry(prefix.len()).or_default() += 1;
            self.clients.entry(Rc::clone(&prefix)).or_default().insert(conn);
            self.by_client.entry(conn).or_default().insert(prefix);
        }
        Ok(())
    }

    pub(super) fn forget(&mut self, conn: ConnId) {
        let Some(own) = self.by_client.remove(&conn) else { return };
        for prefix in own {
            self.lengths.entry(prefix.len()).and_modify(|count| *count -= 1);
            let clients = self.clients.get_mut(&prefix).expect("both maps have each prefix");
            clients.remove(&conn);
            if clients.is_empty() {
                self.clients.remove(&prefix);
            }
        }
        self.lengths.retain(|_, count| *count > 0);
    }

    /// How many look-ups [`Prefixes::clients_for`] makes at most.
    pub(super) fn lookups(&self) -> usize {
        self.lengths.len()
    }

    pub(super) fn clients_for(&self, key: &[u8]) -> impl Iterator<Item = (ConnId, Prefix)> {
        let starts = self.lengths.keys().map_while(|length| key.get(..*length));
        let found = starts.filter_map(|start| self.clients.get_key_value(start));
        found.flat_map(|(prefix, clients)| clients.iter().map(|conn| (*conn, Rc::clone(prefix))))
    }
}

/// No two of `others` overlap, so only its neighbours in their order can overlap with `prefix`.
fn check_overlap(prefix: &[u8], others: &BTreeSet<Prefix>, which: &str) -> Result<(), String> {
    let before = others.range::<[u8], _>((Unbounded, Included(prefix))).next_back();
    let after = others.range::<[u8], _>((Included(prefix), Unbounded)).next();
    let other =
        before.filter(|it| prefix.starts_with(it)).or(after.filter(|it| it.starts_with(prefix)));
    other.map_or(Ok(()), |other| {
        let (prefix, other) = (start_of(prefix, SHOWN_BYTES_MAX), start_of(other, SHOWN_BYTES_MAX));
        Err(format!(
            "ERR Prefix '{prefix}' overlaps with {which} prefix '{other}'. Prefixes for a single client \
             must not overlap."
        ))
    })
}
