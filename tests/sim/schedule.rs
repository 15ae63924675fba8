//! The events that have not happened yet, in the order of their times. If two have the same time, the
//! one that was scheduled first comes first.

use super::world::Micros;
use std::cmp::Reverse;
use std::collections::BinaryHeap;

/// A place in the schedule is one integer, which the heap compares without a branch. These lower bits
/// are the number of the event, and the others are its time.
const NUMBER_BITS: u32 = 28;
/// The latest time that fits: 19 hours. No run gets there.
const NEVER: Micros = u64::MAX >> NUMBER_BITS;

pub struct Schedule<Event> {
    places: BinaryHeap<Reverse<u64>>,
    /// By their numbers. `None` has happened.
    events: Vec<Option<Box<Event>>>,
}

impl<Event> Default for Schedule<Event> {
    fn default() -> Self {
        Schedule { places: BinaryHeap::new(), events: Vec::new() }
    }
}

impl<Event> Schedule<Event> {
    /// Events so far, with those that have happened.
    pub fn count(&self) -> u64 {
        self.events.len() as u64
    }

    pub fn add(&mut self, at: Micros, event: Event) {
        let number = self.count();
        assert!(number < 1 << NUMBER_BITS, "a run without end");
        self.places.push(Reverse(at.min(NEVER) << NUMBER_BITS | number));
        self.events.push(Some(Box::new(event)));
    }

    pub fn next_time(&self) -> Option<Micros> {
        self.places.peek().map(|Reverse(place)| place >> NUMBER_BITS)
    }

    pub fn take_next(&mut self) -> Option<Box<Event>> {
        let Reverse(place) = self.places.pop()?;
        self.events[(place % (1 << NUMBER_BITS)) as usize].take()
    }
}
