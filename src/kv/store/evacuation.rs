//! Defragments the part of the store that lies in the allocator's heap: long values, the nodes of large
//! collections, and indexes.
//!
//! The allocator returns a page to the kernel only when all its blocks are free, and deletes leave a few
//! in each. So the address space is divided into [`STRIPES`] interleaved stripes. A round moves all
//! blocks out of one stripe. The allocator puts them into the gaps of the others, and the stripe's pages
//! become free. The old blocks are held until the round ends, or the allocator would offer them again.
//!
//! Addresses decide only what is copied, and neither a result nor where a round pauses.

use std::any::Any;
use std::rc::Rc;

pub const STRIPES: usize = 32;
/// Several times the allocator's largest page, so that most pages lie within one stripe.
const STRIPE_BYTES: usize = 2 * 1024 * 1024;
/// A larger block has pages of its own.
const MOVED_BYTES_MAX: usize = 128 * 1024;
/// What looking at a block costs, in the unit of the budget.
const VISIT_BYTES: usize = 1024;
/// A block stays in the stripe if so many new ones in a row are there too.
const ATTEMPTS_MAX: usize = 256;

#[derive(Default)]
pub struct Evacuation {
    /// How many rounds have ended.
    pub rounds: usize,
    /// The bytes of the blocks that it may still look at in this turn.
    pub budget_bytes: usize,
    held: Vec<Box<dyn Any>>,
}

impl Evacuation {
    pub fn is_paused(&self) -> bool {
        self.budget_bytes == 0
    }

    /// Counts a block that cannot move.
    pub fn pass(&mut self) {
        self.budget_bytes = self.budget_bytes.saturating_sub(VISIT_BYTES);
    }

    /// Replaces a block of so many bytes by what `renew` makes of it, if it lies in the stripe.
    pub fn block<T: 'static>(
        &mut self,
        block: &mut T,
        bytes: usize,
        address: impl Fn(&T) -> usize,
        renew: impl Fn(&mut T) -> T,
    ) {
        self.pass();
        if !(1..=MOVED_BYTES_MAX).contains(&bytes) {
            return;
        }
        self.budget_bytes = self.budget_bytes.saturating_sub(bytes);
        for _ in 0..ATTEMPTS_MAX {
            if address(block) / STRIPE_BYTES % STRIPES != self.rounds % STRIPES {
                break;
            }
            let new = renew(block);
            self.held.push(Box::new(std::mem::replace(block, new)));
        }
    }

    pub fn vec<T: 'static>(&mut self, items: &mut Vec<T>) {
        self.vec_with_capacity(items.capacity(), items);
    }

    /// If the vector moves, it gets this capacity.
    pub fn vec_with_capacity<T: 'static>(&mut self, capacity: usize, items: &mut Vec<T>) {
        self.block(
            items,
            items.capacity() * size_of::<T>(),
            |items| items.as_ptr().addr(),
            |items| {
                let mut new = Vec::with_capacity(capacity);
                new.append(items);
                new
            },
        );
    }

    /// Shared bytes stay, because a copy would take more memory.
    pub fn bytes(&mut self, bytes: &mut Rc<[u8]>) {
        if Rc::strong_count(bytes) == 1 { self.copy(bytes) } else { self.pass() }
    }

    pub fn copy(&mut self, bytes: &mut Rc<[u8]>) {
        self.block(bytes, bytes.len(), |bytes| bytes.as_ptr().addr(), |bytes| Rc::from(&**bytes));
    }

    /// Returns the contents, unless they are shared and so have stayed.
    pub fn rc<'a, T: Default + 'static>(&mut self, rc: &'a mut Rc<T>) -> Option<&'a mut T> {
        let bytes = if Rc::get_mut(rc).is_some() { size_of::<T>() } else { 0 };
        self.block(
            rc,
            bytes,
            |rc| Rc::as_ptr(rc).addr(),
            |rc| Rc::new(std::mem::take(Rc::get_mut(rc).expect("nobody shares it"))),
        );
        Rc::get_mut(rc)
    }

    pub fn end_round(&mut self) {
        self.held = Vec::new();
        self.rounds += 1;
    }
}
