//! The replies that a Redis connection owes, in the order of its commands.
//!
//! Each command has one slot. A slot is [`Pending`] until the node has answered, and then holds the
//! reply until those before it are written. The reply of the first slot goes straight to the outbox.
//!
//! The slots charge their own memory, so nobody else has to keep count of what they hold.

use super::blocking::WaiterId;
use super::pending::Pending;
use crate::admission::memory::{Charge, Total};
use raftkv_protocol::redis::Shape;
use std::collections::VecDeque;

/// What a waiting reply takes besides its bytes.
const SLOT_BYTES: usize = 64;
/// Capacity that an empty list of slots keeps.
const KEPT_SLOTS: usize = 16;
/// From this length on, a reply is moved into the outbox.
const MOVED_REPLY_BYTES_MIN: usize = 1024 * 1024;

/// The slots of a connection are numbered from 0.
pub type SlotId = u64;

#[derive(Debug)]
enum Slot {
    Pending(Pending),
    Ready(Vec<u8>),
}

#[derive(Debug)]
pub struct Slots {
    queue: VecDeque<Slot>,
    /// The slot at the front.
    first: SlotId,
    /// Replies, and finished parts of replies, that cannot be written yet.
    held: Charge,
    /// What pending slots keep besides those parts.
    kept: Charge,
}

impl Slots {
    /// `all_held`: bytes of the waiting replies of all clients. `all_kept`: what else is kept for them.
    pub fn new(all_held: &Total, all_kept: &Total) -> Self {
        let (held, kept) = (Charge::new(all_held), Charge::new(all_kept));
        Slots { queue: VecDeque::new(), first: 0, held, kept }
    }

    pub fn len(&self) -> usize {
        self.queue.len()
    }

    pub fn held_bytes(&self) -> usize {
        self.held.bytes()
    }

    pub fn kept_bytes(&self) -> usize {
        self.kept.bytes()
    }

    /// The replies of all slots before this one are written.
    pub fn first_id(&self) -> SlotId {
        self.first
    }

    /// The slot that the next reply gets.
    pub fn next_id(&self) -> SlotId {
        self.first + self.queue.len() as u64
    }

    pub fn is_pending(&self, id: SlotId) -> bool {
        self.get(id).is_some()
    }

    pub fn get(&self, id: SlotId) -> Option<&Pending> {
        let slot = self.queue.get(id.checked_sub(self.first)? as usize)?;
        if let Slot::Pending(pending) = slot { Some(pending) } else { None }
    }

    /// The pending slots, oldest first.
    pub fn pending(&self) -> impl Iterator<Item = &Pending> {
        self.queue.iter().filter_map(|slot| match slot {
            Slot::Pending(pending) => Some(pending),
            Slot::Ready(_) => None,
        })
    }

    /// The connection's blocking command. It begins only after all earlier commands are answered.
    pub fn waiter(&self) -> Option<WaiterId> {
        match self.pending().next()? {
            Pending::Blocked { waiter, .. } => Some(*waiter),
            _ => None,
        }
    }

    /// Adds the slot of a command that waits for the node.
    #[inline]
    pub fn push(&mut self, pending: Pending) -> SlotId {
        let id = self.next_id();
        self.charge(&pending, Charge::add);
        self.queue.push_back(Slot::Pending(pending));
        id
    }

    /// Adds a reply that does not need the node, or a message that answers nothing.
    pub fn push_ready(&mut self, reply: Vec<u8>) {
        self.held.add(SLOT_BYTES + reply.capacity());
        self.queue.push_back(Slot::Ready(reply));
    }

    /// The slot has its answer. It keeps its place until [`Slots::complete`] or [`Slots::put_back`].
    #[inline]
    pub fn take(&mut self, id: SlotId) -> Pending {
        let Slot::Pending(pending) = self.slot(id) else {
            unreachable!("a request has one answer")
        };
        let pending = std::mem::replace(pending, Pending::Shape(Shape::Plain));
        self.charge(&pending, Charge::take);
        pending
    }

    /// The slot that was taken waits for the answer to another request.
    pub fn put_back(&mut self, id: SlotId, pending: Pending) {
        self.charge(&pending, Charge::add);
        *self.slot(id) = Slot::Pending(pending);
    }

    /// Writes the reply of a slot that was taken, and those that have waited for it, unless an earlier
    /// one is missing.
    #[inline]
    pub fn complete(&mut self, id: SlotId, outbox: &mut Vec<u8>, write: impl FnOnce(&mut Vec<u8>)) {
        if id == self.first {
            self.pop();
            write(outbox);
            return self.write_ready(outbox);
        }
        let mut reply = Vec::new();
        write(&mut reply);
        self.held.add(SLOT_BYTES + reply.capacity());
        *self.slot(id) = Slot::Ready(reply);
    }

    /// Writes the replies that wait for no earlier one.
    pub fn write_ready(&mut self, outbox: &mut Vec<u8>) {
        while let Some(Slot::Ready(reply)) = self.queue.front_mut() {
            self.held.take(SLOT_BYTES + reply.capacity());
            append_reply(outbox, std::mem::take(reply));
            self.pop();
        }
    }

    #[inline]
    fn slot(&mut self, id: SlotId) -> &mut Slot {
        &mut self.queue[(id - self.first) as usize]
    }

    #[inline]
    fn charge(&mut self, pending: &Pending, change: fn(&mut Charge, usize)) {
        // Most commands hold nothing, and should not pay for the counting.
        if !matches!(pending, Pending::Shape(_)) {
            change(&mut self.held, pending.held_bytes());
            change(&mut self.kept, pending.kept_bytes());
        }
    }

    #[inline]
    fn pop(&mut self) {
        self.queue.pop_front();
        self.first += 1;
        if self.queue.is_empty() && self.queue.capacity() > KEPT_SLOTS {
            self.queue = VecDeque::new();
        }
    }
}

/// Copying a long reply into new memory would take a page fault for every 4 KiB, all in one turn.
pub(super) fn append_reply(out: &mut Vec<u8>, mut reply: Vec<u8>) {
    if reply.len() < MOVED_REPLY_BYTES_MIN.max(out.len()) {
        return out.extend_from_slice(&reply);
    }
    reply.splice(..0, out.iter().copied());
    reply.shrink_to_fit();
    *out = reply;
}

#[cfg(test)]
mod tests {
    use super::*;

    const PLAIN: Pending = Pending::Shape(Shape::Plain);

    #[test]
    fn a_long_reply_follows_what_was_there_and_keeps_its_memory() {
        let (mut out, long) = (Vec::new(), vec![7; MOVED_REPLY_BYTES_MIN]);
        let moved = long.clone();
        let address = moved.as_ptr();
        append_reply(&mut out, moved);
        assert_eq!(out.as_ptr(), address);
        out = b"before".to_vec();
        append_reply(&mut out, long.clone());
        append_reply(&mut out, b"after".to_vec());
        assert!(out == [b"before", &long[..], b"after"].concat());
    }

    #[test]
    fn waiting_replies_are_counted_until_they_are_written_or_their_client_has_gone() {
        let (all, kept) = (Total::default(), Total::default());
        let held_bytes = |bytes| SLOT_BYTES + bytes;
        let mut held = Slots::new(&all, &kept);
        held.push(PLAIN);
        held.push_ready(vec![0; 100]);
        let mut free = Slots::new(&all, &kept);
        free.push_ready(vec![0; 10]);
        let mut outbox = Vec::new();
        held.write_ready(&mut outbox);
        let both = held_bytes(100) + held_bytes(10);
        assert_eq!((outbox.len(), held.held_bytes(), all.get()), (0, held_bytes(100), both));
        free.write_ready(&mut outbox);
        assert_eq!((outbox.len(), free.held_bytes(), all.get()), (10, 0, held_bytes(100)));
        drop(held);
        assert_eq!(all.get(), 0);
    }

    #[test]
    fn replies_are_written_in_the_order_of_their_commands_whatever_the_order_of_the_answers() {
        for order in [[0, 1, 2], [0, 2, 1], [1, 0, 2], [1, 2, 0], [2, 0, 1], [2, 1, 0]] {
            let (mut slots, mut outbox) =
                (Slots::new(&Total::default(), &Total::default()), Vec::new());
            assert_eq!([PLAIN, PLAIN, PLAIN].map(|it| slots.push(it)), [0, 1, 2]);
            slots.push_ready(vec![3]);
            for id in order {
                slots.take(id);
                assert!(slots.is_pending(id));
                slots.complete(id, &mut outbox, |out| out.push(id as u8));
                assert!(!slots.is_pending(id));
            }
            assert_eq!(outbox, [0, 1, 2, 3], "{order:?}");
            assert_eq!((slots.len(), slots.first_id(), slots.held_bytes()), (0, 4, 0));
        }
    }

    #[test]
    fn a_pending_slot_is_charged_for_what_it_holds_between_its_requests() {
        let kept = Total::default();
        let mut slots = Slots::new(&Total::default(), &kept);
        let id = slots.push(Pending::Blocked { waiter: 7, bytes: 1000 });
        let first = kept.get();
        assert!(first >= 1000 && slots.waiter() == Some(7));
        slots.take(id);
        assert_eq!((kept.get(), slots.waiter()), (0, None));
        slots.put_back(id, Pending::Blocked { waiter: 7, bytes: 1500 });
        assert_eq!(kept.get(), first + 500);
        drop(slots);
        assert_eq!(kept.get(), 0);
    }

    /// Every command pays for the largest variant, so a large one has to be boxed.
    #[test]
    fn a_slot_is_small() {
        assert!(size_of::<Slot>() <= 40, "{}", size_of::<Slot>());
    }
}
