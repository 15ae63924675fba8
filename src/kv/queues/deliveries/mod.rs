//! A *delivery* is the hold of a pop that was made for a waiting client, from a key that is
//! not protected. That client or its node may have gone, so the state keeps the elements until an entry
//! says whether the reply was sent (`server/handlers/redis/blocking/settling.rs`). It needs level 10.
//!
//! If nobody knows whether the reply was sent, the delivery stays done if its node has claimed it
//! (`claims.rs`). Below level 13 there are no claims: a plain pop returns, and may come twice. `BLMOVE`
//! and `XREADGROUP` keep their own record of what they hand out, so they stay done.
//!
//! Held elements share the lifetime of their key, which the pop may have removed (`later_writes.rs`).
//! They return in the order of their pops, whichever entry returns them (`elements.rs`, `entries.rs`).

mod claims;
mod elements;
mod entries;
mod later_writes;
mod saved;

use super::{HeldPop, Holder, QueuesChange};
use crate::redis::{Db, Invocation};
use crate::{EntryMoment, Store};
use claims::Claim;
use entries::HeldEntries;
use raftkv_raft::{Index, NodeId};
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// The elements of a longer reply are not held, because a delivery is one field of a snapshot. Part of
/// the log's format.
const HELD_REPLY_BYTES_MAX: usize = 256 * 1024 * 1024;

/// A delivery counts no returns. From level 11 on, this value in that field says that its element was
/// moved to a list which has been deleted since. Part of the log's format.
const WAS_MOVED: u8 = 1;

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
struct DeliveryId {
    /// Of the pop's entry.
    index: Index,
    /// `XREADGROUP` has one for each stream in its reply.
    part: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
enum Taken {
    Elements(HeldPop),
    Entries(HeldEntries),
}

#[derive(Debug, Clone, PartialEq, Eq)]
struct Delivery {
    /// The node of the waiting client.
    node: NodeId,
    taken: Taken,
    /// When the key would expire if it still had the elements; 0: never.
    expires_at: u64,
    /// The elements are back in their list. Those of the pops up to this index have to go behind them.
    returned_before: Option<Index>,
    claim: Claim,
}

impl Delivery {
    fn key(&self) -> (Db, &[u8]) {
        match &self.taken {
            Taken::Elements(hold) => (hold.db, &hold.key),
            Taken::Entries(entries) => (entries.db, &entries.key),
        }
    }

    fn key_hash(&self) -> u64 {
        let (db, key) = self.key();
        key_hash(db, key)
    }

    fn is_open(&self) -> bool {
        self.returned_before.is_none()
    }

    /// Never less than it takes in a snapshot.
    fn bytes(&self) -> usize {
        96 + match &self.taken {
            Taken::Elements(hold) => hold.bytes(),
            Taken::Entries(entries) => entries.bytes(),
        }
    }

    /// The store's digest has covered the elements, so they are not hashed again.
    fn digest(&self, id: DeliveryId) -> u64 {
        let returned = self.returned_before.unwrap_or(0);
        let numbers = [id.index, id.part, self.node, self.expires_at, returned, self.key_hash()];
        xxh3_64(numbers.map(u64::to_be_bytes).as_flattened()).wrapping_add(self.claim as u64)
    }
}

pub(super) fn key_hash(db: Db, key: &[u8]) -> u64 {
    xxh3_64_with_seed(key, db.into())
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Deliveries {
    all: BTreeMap<DeliveryId, Box<Delivery>>,
    /// The same, by [`key_hash`].
    by_key: BTreeSet<(u64, DeliveryId)>,
    /// Sums over all of them.
    pub(super) digest: u64,
    pub(super) bytes: usize,
    /// While a pop is applied: the expiry time that its key had before.
    popped_expires_at: u64,
    /// The highest index of a pop that was revoked; 0: none.
    pub(super) newest_revoked: Index,
}

impl Deliveries {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.all.is_empty()
    }

    /// The pops that are not settled, the oldest first, each with the node of its client.
    pub fn open(&self) -> impl Iterator<Item = (Index, NodeId)> {
        self.all.iter().filter(|(_, it)| it.is_open()).map(|(id, it)| (id.index, it.node))
    }

    /// The keys that a return may change.
    #[cfg(feature = "server")]
    pub(crate) fn keys(&self) -> impl Iterator<Item = (Db, &[u8])> {
        self.all.values().flat_map(|delivery| {
            let (db, key) = delivery.key();
            let moved_to = match &delivery.taken {
                Taken::Elements(hold) => hold.moved_to.as_deref(),
                Taken::Entries(_) => None,
            };
            [key].into_iter().chain(moved_to).map(move |key| (db, key))
        })
    }

    pub fn is_open(&self, index: Index) -> bool {
        self.parts_of(index).next().is_some()
    }

    /// Whether this pop is open, and returns if its node cannot tell what has become of the reply.
    pub fn returns_in_doubt(&self, index: Index) -> bool {
        self.parts_of(index).map(|id| &self.all[&id]).any(|it| match (it.claim, &it.taken) {
            (Claim::Awaited, _) => true,
            (Claim::Made, _) | (Claim::NotNeeded, Taken::Entries(_)) => false,
            (Claim::NotNeeded, Taken::Elements(hold)) => {
                hold.moved_to.is_none() && hold.returns != WAS_MOVED
            }
        })
    }

    /// The keys of the open deliveries that are claimed.
    #[cfg(feature = "simulation")]
    pub(crate) fn claimed_keys(&self) -> impl Iterator<Item = &[u8]> {
        self.all.values().filter(|it| it.is_open() && it.claim == Claim::Made).map(|it| it.key().1)
    }

    /// No pop returns any more.
    pub(super) fn clear(&mut self) {
        *self = Deliveries { newest_revoked: self.newest_revoked, ..Deliveries::default() };
    }

    /// The entry that ends these pops, of which nobody knows whether their replies were sent.
    pub fn settlement_in_doubt(&self, pops: impl Iterator<Item = Index>) -> QueuesChange {
        let (returned, sent) = pops.partition(|index| self.returns_in_doubt(*index));
        QueuesChange::SettleDeliveries { sent, returned }
    }

    fn parts_of(&self, index: Index) -> impl Iterator<Item = DeliveryId> {
        let parts = DeliveryId { index, part: 0 }..=DeliveryId { index, part: u64::MAX };
        self.all.range(parts).filter(|(_, it)| it.is_open()).map(|(id, _)| *id)
    }

    /// The oldest comes first.
    fn of_key(&self, db: Db, key: &[u8]) -> Vec<DeliveryId> {
        let hash = key_hash(db, key);
        let later = self.by_key.range((hash, DeliveryId::default())..);
        let ids = later.take_while(|(other, _)| *other == hash).map(|(_, id)| *id);
        ids.filter(|id| self.all[id].key() == (db, key)).collect()
    }

    fn insert(&mut self, id: DeliveryId, delivery: Box<Delivery>) {
        self.remove(id);
        self.digest = self.digest.wrapping_add(delivery.digest(id));
        self.bytes += delivery.bytes();
        self.by_key.insert((delivery.key_hash(), id));
        self.all.insert(id, delivery);
    }

    fn remove(&mut self, id: DeliveryId) -> Option<Box<Delivery>> {
        let delivery = self.all.remove(&id)?;
        self.digest = self.digest.wrapping_sub(delivery.digest(id));
        self.bytes -= delivery.bytes();
        self.by_key.remove(&(delivery.key_hash(), id));
        Some(delivery)
    }

    /// A waiter's pop is about to be executed. It takes from the first of its keys that exists.
    pub(crate) fn begin_pop(&mut self, db: Db, pop: &Invocation<'_>, store: &Store) {
        let stay = pop.keys().into_iter().find_map(|key| store.database(db)?.stay_of(key));
        self.popped_expires_at = stay.map_or(0, |stay| stay.expires_at());
    }

    /// That pop has ended with this reply, which is empty if a protected queue holds its elements.
    pub(super) fn end_pop(&mut self, db: Db, pop: &Invocation<'_>, index: Index, reply: &[u8]) {
        let expires_at = std::mem::take(&mut self.popped_expires_at);
        let Some((Holder { node, .. }, ..)) = pop.holder.map(Holder::from_bytes) else { return };
        if reply.len() > HELD_REPLY_BYTES_MAX {
            return;
        }
        let elements = HeldPop::of_reply((Holder::default(), index), (db, pop), reply);
        let entries = HeldEntries::of_reply(db, pop, reply).into_iter().flatten();
        let parts = elements.map(Taken::Elements).into_iter().chain(entries.map(Taken::Entries));
        for (part, taken) in (0..).zip(parts) {
            let claim = Claim::of(pop);
            let delivery = Delivery { node, taken, expires_at, returned_before: None, claim };
            self.insert(DeliveryId { index, part }, Box::new(delivery));
        }
    }

    /// Returns the pops whose elements have come back.
    pub(super) fn settle(
        &mut self,
        sent: &[Index],
        returned: &[Index],
        store: &mut Store,
        at: EntryMoment,
    ) -> BTreeSet<Index> {
        let settled = sent.iter().chain(returned).flat_map(|index| self.parts_of(*index));
        let mut keys: Vec<_> =
            settled.map(|id| self.all[&id].key()).map(|(db, key)| (db, key.to_vec())).collect();
        keys.sort_unstable();
        keys.dedup();
        for id in sent.iter().flat_map(|index| self.parts_of(*index)).collect::<Vec<_>>() {
            self.remove(id);
        }
        let (returned, mut back) = (BTreeSet::from_iter(returned.iter().copied()), BTreeSet::new());
        for (db, key) in keys {
            if !returned.is_empty() {
                back.extend(self.return_to(db, &key, &returned, store, at));
            }
            self.forget_returned(db, &key);
        }
        back
    }

    /// Ends the deliveries of these pops from one key. Returns those whose elements have come back.
    fn return_to(
        &mut self,
        db: Db,
        key: &[u8],
        returned: &BTreeSet<Index>,
        store: &mut Store,
        at: EntryMoment,
    ) -> Vec<Index> {
        let ids = self.of_key(db, key);
        let newest = ids.last().map(|id| id.index);
        let (mut refill, mut back) = (elements::Refill::new(db, key, store, at), Vec::new());
        for id in ids {
            let mut delivery = self.remove(id).expect("it was just listed");
            if !delivery.is_open() {
                refill.follow(&delivery.taken);
            } else if returned.contains(&id.index) {
                let is_back = match &mut delivery.taken {
                    Taken::Elements(hold) => refill.add(hold, delivery.expires_at, store),
                    Taken::Entries(entries) => entries.give_back(store, at),
                };
                if !is_back {
                    continue;
                }
                back.push(id.index);
                delivery.returned_before = newest;
            }
            self.insert(id, delivery);
        }
        refill.finish(store);
        back
    }

    /// Forgets the returned elements of a key behind which nothing has to go any more.
    fn forget_returned(&mut self, db: Db, key: &[u8]) {
        let mut next_open = Index::MAX;
        for id in self.of_key(db, key).into_iter().rev() {
            match self.all[&id].returned_before {
                None => next_open = id.index,
                Some(newest) if newest < next_open => drop(self.remove(id)),
                Some(_) => {}
            }
        }
    }
}
