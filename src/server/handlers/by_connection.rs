//! A value for each connection, found by its slot: every request looks several times.

use raftkv_net::ConnId;

/// Capacity that an empty table keeps.
const KEPT_SLOTS: usize = 64;

#[derive(Debug)]
pub struct ByConnection<T> {
    /// By slot.
    slots: Vec<Option<(ConnId, T)>>,
    len: usize,
}

impl<T> Default for ByConnection<T> {
    fn default() -> Self {
        ByConnection { slots: Vec::new(), len: 0 }
    }
}

impl<T> ByConnection<T> {
    pub fn get(&self, conn: &ConnId) -> Option<&T> {
        let (known, kept) = self.slots.get(conn.slot())?.as_ref()?;
        (known == conn).then_some(kept)
    }

    pub fn get_mut(&mut self, conn: &ConnId) -> Option<&mut T> {
        let (known, kept) = self.slots.get_mut(conn.slot())?.as_mut()?;
        (known == conn).then_some(kept)
    }

    /// Replaces the value of this connection, or of an earlier one in the same slot.
    pub fn insert(&mut self, conn: ConnId, kept: T) {
        let slot = conn.slot();
        if slot >= self.slots.len() {
            self.slots.resize_with(slot + 1, || None);
        }
        self.len += usize::from(self.slots[slot].replace((conn, kept)).is_none());
    }

    pub fn remove(&mut self, conn: &ConnId) -> Option<T> {
        let slot = self.slots.get_mut(conn.slot())?;
        let (_, kept) = slot.take_if(|(known, _)| known == conn)?;
        self.len -= 1;
        Some(kept)
    }

    /// Frees the memory of connections that have gone.
    pub fn tidy(&mut self) {
        while self.slots.last().is_some_and(Option::is_none) {
            self.slots.pop();
        }
        let wanted = 2 * self.slots.len() + KEPT_SLOTS;
        if self.slots.capacity() > 2 * wanted {
            self.slots.shrink_to(wanted);
        }
    }

    pub fn keys(&self) -> Vec<ConnId> {
        self.slots.iter().flatten().map(|(conn, _)| *conn).collect()
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn iter(&self) -> impl Iterator<Item = (ConnId, &T)> {
        self.slots.iter().flatten().map(|(conn, kept)| (*conn, kept))
    }

    pub fn values(&self) -> impl Iterator<Item = &T> {
        self.iter().map(|(_, kept)| kept)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_connection_has_its_own_and_none_that_of_another_in_its_slot() {
        let mut kept = ByConnection::default();
        let conns: Vec<ConnId> = (0..100).map(ConnId::for_test).collect();
        for (at, conn) in conns.iter().enumerate() {
            kept.insert(*conn, at);
        }
        kept.insert(conns[7], 700);
        assert_eq!((kept.len(), kept.get(&conns[7])), (100, Some(&700)));
        let next = conns[8].with_next_generation();
        assert!(kept.get(&next).is_none() && kept.get_mut(&next).is_none());
        assert_eq!(kept.remove(&next), None);
        kept.insert(next, 800);
        assert_eq!((kept.len(), kept.get(&conns[8]), kept.get(&next)), (100, None, Some(&800)));
        assert_eq!((kept.remove(&conns[7]), kept.remove(&conns[7])), (Some(700), None));
        assert_eq!((kept.len(), kept.values().count()), (99, 99));
    }

    #[test]
    fn room_is_given_back_when_most_have_gone() {
        let mut kept = ByConnection::default();
        let conns: Vec<ConnId> = (0..10_000).map(ConnId::for_test).collect();
        conns.iter().for_each(|conn| kept.insert(*conn, [0; 100]));
        conns[10..].iter().for_each(|conn| assert!(kept.remove(conn).is_some()));
        kept.tidy();
        assert_eq!(kept.len(), 10);
        assert!(kept.slots.capacity() <= 2 * (2 * 10 + KEPT_SLOTS));
        assert_eq!(kept.get(&conns[9]), Some(&[0; 100]));
    }
}
