//! The values of Lua that Rust keeps between calls. They are the items of Lua's own table of globals,
//! which no script sees.

use super::stack::{Result, Stack, Table, Value};
use std::cell::{Cell, RefCell};
use std::rc::Rc;

/// What `prelude.lua` returns, in its order.
#[derive(Clone, Copy)]
pub enum Export {
    /// The error handler of every call.
    NoteLine = 1,
    /// Compiles the text of the current job.
    Compile,
    /// The writable table behind the global variables of scripts.
    Globals,
    /// What takes its place while a library of functions is loaded.
    LoadingGlobals,
    /// The metatable whose `__index` is one of those two.
    Environment,
    /// For each read-only table, the one that has its contents.
    Contents,
    /// That of arrays which `cjson` has decoded.
    ArrayMetatable,
    /// Lua's own `next`, and the one that looks into read-only tables.
    RawNext,
    Next,
}

impl Export {
    pub const LAST: i32 = Export::Next as i32;

    #[inline]
    pub fn push(self, stack: &Stack<'_>) -> Result<()> {
        stack.globals().push_item(self as i32)
    }

    /// Lends an export that is a table.
    #[inline]
    pub fn with<T>(
        self,
        stack: &Stack<'_>,
        work: impl FnOnce(Table<'_>) -> Result<T>,
    ) -> Result<T> {
        stack.globals().item(self as i32, |value| match value {
            Value::Table(table) => work(table),
            _ => unreachable!("`prelude.lua` exports a table"),
        })
    }
}

/// Keeps compiled scripts, and the callbacks of libraries.
#[derive(Default)]
pub struct Keeper {
    count: Cell<i32>,
    free_places: Rc<RefCell<Vec<i32>>>,
}

pub struct Kept {
    place: i32,
    free_places: Rc<RefCell<Vec<i32>>>,
}

impl Keeper {
    /// Pops a value.
    pub fn keep(&self, stack: &Stack<'_>) -> Result<Kept> {
        let place = self.free_places.borrow_mut().pop().unwrap_or_else(|| {
            self.count.set(self.count.get() + 1);
            Export::LAST + self.count.get()
        });
        let kept = Kept { place, free_places: Rc::clone(&self.free_places) };
        // If Lua gets only a part of the memory for a larger table, it loses items of the old one.
        let bytes_max = stack.bytes_max();
        stack.set_bytes_max(usize::MAX);
        let stored = stack.globals().set_item(place);
        stack.set_bytes_max(bytes_max);
        stored.map(|()| kept)
    }

    /// Makes garbage of the values whose [`Kept`] was dropped.
    pub fn release(&self, stack: &Stack<'_>) -> Result<()> {
        self.free_places.borrow().iter().try_for_each(|place| {
            stack.push_nil()?;
            stack.globals().set_item(*place)
        })
    }
}

impl Kept {
    pub fn push(&self, stack: &Stack<'_>) -> Result<()> {
        stack.globals().push_item(self.place)
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        self.free_places.borrow_mut().push(self.place);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::stack::Lua;

    #[test]
    fn a_value_that_is_kept_near_the_limit_of_memory_hides_no_other() {
        Lua::new(200).enter(|stack| {
            let (keeper, mut all) = (Keeper::default(), Vec::new());
            for _ in 0..100 {
                stack.push_boolean(true).unwrap();
                // Enough for the items of a larger table, but not for its fields.
                stack.set_bytes_max(stack.used_bytes() + 1500);
                all.extend(keeper.keep(stack).ok());
                for kept in &all {
                    kept.push(stack).unwrap();
                    assert!(stack.take(|value| value.is_true()), "{}", kept.place);
                }
            }
        });
    }
}
