//! Cuts the operations of one key into windows, which the checker can check one by one during the run.
//!
//! A window ends when no operation is under way on its key. New operations are refused, the present ones
//! finish, and a last read finds the key's value. That read belongs to the window, and the next window
//! begins with its value. So the checker never has to search more than one window.
//!
//! An operation with an unknown outcome may take effect at any later moment. It belongs to its own
//! window and to all later ones. This allows more than can have happened, so it never raises a false
//! alarm. If there are too many such operations, another key replaces this one.

use raftkv_linearizable::{Call, Op, Res};
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

/// A window ends after this many operations, or after this time.
const OPERATIONS_MAX: usize = 200;
const TIME_MAX: Duration = Duration::from_secs(1);
/// Operations with an unknown outcome on one key. Each may multiply the orders to search.
const UNKNOWN_MAX: usize = 8;

pub struct TestedKey {
    /// The number of the key. Its successors have the same.
    number: usize,
    prefix: String,
    state: Mutex<KeyState>,
}

struct KeyState {
    /// How many keys it has replaced.
    generation: u64,
    in_flight: usize,
    is_ending: bool,
    began: Instant,
    /// The value at its beginning, if there is one.
    start: Option<Vec<u8>>,
    /// Operations with an unknown outcome from earlier windows.
    unknown: Vec<Op>,
    ops: Vec<Op>,
}

/// Some operations of one key, for the checker.
pub struct Window {
    /// In any order. Includes the start value and operations from earlier windows.
    pub ops: Vec<Op>,
    /// How many of them belong only to this window.
    pub own: usize,
}

/// What the client does after its operation.
#[derive(Debug, PartialEq, Eq)]
pub enum AfterOp {
    GoOn,
    /// Read the key, which ends the window.
    EndWindow,
}

impl TestedKey {
    pub fn new(prefix: &str, number: usize) -> Self {
        let state = KeyState {
            generation: 0,
            in_flight: 0,
            is_ending: false,
            began: Instant::now(),
            start: None,
            unknown: Vec::new(),
            ops: Vec::new(),
        };
        TestedKey { number, prefix: prefix.to_owned(), state: Mutex::new(state) }
    }

    fn state(&self) -> MutexGuard<'_, KeyState> {
        self.state.lock().expect("nobody panics while holding it")
    }

    fn name(&self, generation: u64) -> Vec<u8> {
        format!("{}k{}.{generation}", self.prefix, self.number).into_bytes()
    }

    /// All keys that have had this number.
    pub fn names(&self) -> Vec<Vec<u8>> {
        (0..=self.state().generation).map(|generation| self.name(generation)).collect()
    }

    /// The key's name for one operation. `None`: its window is about to end.
    pub fn enter(&self) -> Option<Vec<u8>> {
        let mut state = self.state();
        if state.is_ending {
            return None;
        }
        state.in_flight += 1;
        Some(self.name(state.generation))
    }

    /// The operation has ended. `None`: it was certainly not done.
    pub fn leave(&self, op: Option<Op>) -> AfterOp {
        let mut state = self.state();
        state.ops.extend(op);
        state.in_flight -= 1;
        state.is_ending |= state.ops.len() >= OPERATIONS_MAX || state.began.elapsed() >= TIME_MAX;
        if state.is_ending && state.in_flight == 0 { AfterOp::EndWindow } else { AfterOp::GoOn }
    }

    /// The key's name for the read that ends the window.
    pub fn ending(&self) -> Vec<u8> {
        self.name(self.state().generation)
    }

    /// Ends the window with this read, and allows operations again.
    pub fn end(&self, last: Op) -> Window {
        let Some(Res::Value(value)) = last.result.clone() else {
            unreachable!("a window ends with a read that was answered")
        };
        let mut state = self.state();
        state.ops.push(last);
        let window = state.take();
        if state.unknown.len() > UNKNOWN_MAX {
            state.generation += 1;
            state.unknown.clear();
            state.start = None;
        } else {
            state.start = value;
        }
        state.is_ending = false;
        state.began = Instant::now();
        window
    }

    /// The last window, after all operations have ended.
    pub fn rest(&self) -> Window {
        self.state().take()
    }
}

impl KeyState {
    fn take(&mut self) -> Window {
        let ops = std::mem::take(&mut self.ops);
        let own = ops.len();
        let Some(first) = ops.first() else { return Window { ops, own } };
        // The start value existed before everything else.
        let start = self.start.take().map(|value| Op {
            client: 0,
            key: first.key.clone(),
            call: Call::Put(value),
            invoked: 0,
            returned: Some(0),
            result: Some(Res::Put),
        });
        let before = std::mem::take(&mut self.unknown);
        let is_unknown = |op: &&Op| op.returned.is_none() && op.call != Call::Get;
        let unknown: Vec<Op> =
            before.iter().chain(ops.iter().filter(is_unknown)).cloned().collect();
        let ops = start.into_iter().chain(before).chain(ops).collect();
        self.unknown = unknown;
        Window { ops, own }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftkv_linearizable::{self as linearizable, STATES_MAX, Violation};

    fn check(history: &[Op]) -> Result<(), Violation> {
        linearizable::check(history, STATES_MAX)
    }

    fn op(key: &TestedKey, at: u64, call: Call, result: Option<Res>) -> Op {
        let returned = result.as_ref().map(|_| at + 1);
        Op { client: 1, key: key.ending(), call, invoked: at, returned, result }
    }

    fn put(key: &TestedKey, at: u64, value: &str) -> Op {
        op(key, at, Call::Put(value.into()), Some(Res::Put))
    }

    fn get(key: &TestedKey, at: u64, value: Option<&str>) -> Op {
        op(key, at, Call::Get, Some(Res::Value(value.map(|value| value.into()))))
    }

    #[test]
    fn a_window_ends_when_nobody_is_at_work_and_the_next_begins_with_its_value() {
        let key = TestedKey::new("p/", 3);
        assert_eq!(key.enter(), Some(b"p/k3.0".to_vec()));
        for at in 0..OPERATIONS_MAX as u64 - 1 {
            key.enter().expect("it has room");
            assert_eq!(key.leave(Some(put(&key, 10 * at + 1, &at.to_string()))), AfterOp::GoOn);
        }
        key.enter().expect("it has room");
        assert_eq!(key.leave(Some(put(&key, 5001, "x"))), AfterOp::GoOn, "one is still at work");
        assert_eq!(key.enter(), None);
        assert_eq!(key.leave(None), AfterOp::EndWindow);
        let window = key.end(get(&key, 6001, Some("x")));
        assert_eq!((window.own, window.ops.len()), (OPERATIONS_MAX + 1, OPERATIONS_MAX + 1));
        check(&window.ops).expect("it is possible");
        key.enter().expect("it is open again");
        key.leave(Some(get(&key, 7001, Some("old"))));
        let (rest, text) = (key.rest(), "what was there before is gone");
        check(&rest.ops).expect_err(text);
    }

    #[test]
    fn what_is_unknown_may_happen_in_every_later_window() {
        let key = TestedKey::new("p/", 0);
        key.enter().expect("it is open");
        key.leave(Some(op(&key, 1, Call::Put(b"late".to_vec()), None)));
        check(&key.end(get(&key, 11, None)).ops).expect("it has not happened");
        key.enter().expect("it is open");
        key.leave(Some(get(&key, 21, Some("late"))));
        check(&key.end(get(&key, 31, Some("late"))).ops).expect("it has happened");
        key.enter().expect("it is open");
        key.leave(Some(get(&key, 41, Some("never"))));
        check(&key.rest().ops).expect_err("nobody wrote that");
    }

    #[test]
    fn a_key_with_much_unknown_is_left_for_another() {
        let key = TestedKey::new("p/", 0);
        for at in 0..=UNKNOWN_MAX as u64 {
            key.enter().expect("it is open");
            key.leave(Some(op(&key, 1 + at, Call::Put(at.to_string().into_bytes()), None)));
        }
        key.end(get(&key, 100, Some("3")));
        assert_eq!(key.enter(), Some(b"p/k0.1".to_vec()));
        key.leave(Some(get(&key, 201, None)));
        check(&key.rest().ops).expect("the other one begins empty");
        assert_eq!(key.names(), [b"p/k0.0".to_vec(), b"p/k0.1".to_vec()]);
    }
}
