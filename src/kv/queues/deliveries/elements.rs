//! Puts the elements of deliveries back into a list or a sorted set.
//!
//! Two nodes may return the pops of one list in either order. So the elements of older pops that have
//! returned before, and that still lie at their end of the list, are lifted and pushed again.

use super::super::hold::Place;
use super::super::{HeldPop, execute};
use super::Taken;
use crate::collections::Type;
use crate::entry::op::{Op, Ops, Step};
use crate::redis::Db;
use crate::{EntryMoment, Expiry, Store, TimeCondition};

/// What one entry returns to one key. It is given the deliveries in the order of their pops.
pub(super) struct Refill<'a> {
    db: Db,
    key: &'a [u8],
    at: EntryMoment,
    /// Those of the key if it exists, and otherwise those of the first pop that returns.
    key_type: Option<Type>,
    expires_at: Option<u64>,
    /// Pops that have returned before, and behind which nothing has been added yet.
    ahead: Vec<HeldPop>,
    pushed: Vec<HeldPop>,
}

impl<'a> Refill<'a> {
    pub fn new(db: Db, key: &'a [u8], store: &Store, at: EntryMoment) -> Self {
        let record = store.database(db).and_then(|store| store.record(key));
        let key_type = record.as_ref().map(|record| record.key_type());
        let expires_at = record.map(|record| record.stay().expires_at());
        Refill { db, key, at, key_type, expires_at, ahead: Vec::new(), pushed: Vec::new() }
    }

    /// What is added from now on goes behind these elements, which have returned before.
    pub fn follow(&mut self, returned: &Taken) {
        if let Taken::Elements(hold) = returned
            && hold.key_type() == Type::List
        {
            self.ahead.push(hold.clone());
        }
    }

    /// Returns false if the elements have expired, their key was replaced, or a worker has taken them
    /// from the list that they were moved to.
    pub fn add(&mut self, hold: &mut HeldPop, expires_at: u64, store: &mut Store) -> bool {
        let is_replaced = self.key_type.is_some_and(|it| it != hold.key_type());
        let has_expired = (1..=self.at.now_ms).contains(&expires_at);
        if is_replaced || has_expired || !hold.take_back(store, self.at) {
            return false;
        }
        self.key_type = Some(hold.key_type());
        self.expires_at.get_or_insert(expires_at);
        for mut older in std::mem::take(&mut self.ahead) {
            older.words.retain(|element| self.lift(element, older.place, store));
            self.pushed.push(older);
        }
        self.pushed.push(hold.clone());
        true
    }

    /// Pops the element if it lies at this end of the list.
    fn lift(&self, element: &[u8], place: Place, store: &mut Store) -> bool {
        let slot = store.database(self.db).and_then(|store| store.collection(self.key));
        let is_there = slot.map(|slot| slot.collection).is_some_and(|list| {
            let rank = if place == Place::Head { 0 } else { list.len() - 1 };
            list.at(rank).is_some_and(|(_, found)| *found == *element)
        });
        let name = if place == Place::Head { "lpop" } else { "rpop" };
        is_there && execute(self.db, name, &[self.key], store, self.at).is_some()
    }

    pub fn finish(self, store: &mut Store) {
        let Refill { db, key, at, .. } = self;
        for hold in self.pushed.iter().rev().filter(|hold| hold.elements() > 0) {
            hold.push_to(key, store, at);
        }
        if let Some(expires_at @ 1..) = self.expires_at {
            let expiry = Expiry::At(expires_at as i64);
            let op = Op::Expire { key, expiry, condition: TimeCondition::Nx, get: false };
            store.apply_ops(&Ops::One(Step { db, op, names_db: true }), at);
        }
    }
}
