//! Is what the clients saw possible? This checks whether a history of a key/value store is linearizable.
//!
//! Each key is a register. A history is linearizable if that of each key is (Herlihy and Wing,
//! "Linearizability", theorem 1). So the checker looks for an order of the operations on each key. Every
//! operation must take effect at one moment between its call and its return, and have the result of a
//! register (`model.rs`, `search.rs`). If its outcome is unknown, it may take effect at any moment after
//! its call, even long after the history ends, or never.
//!
//! If there is no such order, `evidence.rs` finds a small part of the history that shows it.

#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]

mod evidence;
mod model;
mod search;

pub use evidence::Evidence;
pub use model::{Call, Res};

use search::Undecided;
use std::collections::BTreeMap;
use std::fmt;

/// Default limit for the states that the search for one key may visit. Each needs up to a few hundred
/// bytes.
pub const STATES_MAX: usize = 2_000_000;

/// An operation of one client on one key, and its result.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Op {
    pub client: u32,
    pub key: Vec<u8>,
    pub call: Call,
    /// In any unit. An operation comes before another one only if its return has a *smaller* time than
    /// the other's call. So it is enough to number all calls and returns in order, and a coarse clock
    /// raises no false alarm.
    pub invoked: u64,
    /// `None`: the outcome is unknown.
    pub returned: Option<u64>,
    /// Present if `returned` is.
    pub result: Option<Res>,
}

/// Why a history did not pass.
pub enum Violation {
    NotLinearizable(Box<Evidence>),
    /// The search has reached its limit.
    Undecided {
        key: Vec<u8>,
        operations: usize,
        states: usize,
    },
}

/// Checks a history. Its operations may be in any order. Visits at most `states_max` states for each
/// key.
///
/// # Panics
///
/// If an operation returns before its call, or has a result but no return.
pub fn check(history: &[Op], states_max: usize) -> Result<(), Violation> {
    let mut keys: BTreeMap<&[u8], Vec<&Op>> = BTreeMap::new();
    for op in history {
        assert_eq!(op.returned.is_some(), op.result.is_some(), "a return has a result: {op:?}");
        assert!(op.returned.is_none_or(|at| at >= op.invoked), "returned before its call: {op:?}");
        keys.entry(&op.key).or_default().push(op);
    }
    let mut undecided = None;
    for (key, ops) in keys {
        match search::search(&ops, None, states_max) {
            Ok(Some(_)) => {}
            Ok(None) => {
                let evidence = evidence::collect(key, &ops, states_max);
                return Err(Violation::NotLinearizable(Box::new(evidence)));
            }
            Err(Undecided { states }) => {
                let (key, operations) = (key.to_vec(), ops.len());
                undecided.get_or_insert(Violation::Undecided { key, operations, states });
            }
        }
    }
    undecided.map_or(Ok(()), Err)
}

impl Violation {
    pub fn is_undecided(&self) -> bool {
        matches!(self, Violation::Undecided { .. })
    }
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Violation::NotLinearizable(evidence) => write!(f, "{evidence}"),
            Violation::Undecided { key, operations, states } => write!(
                f,
                "key \"{}\": no order of its {operations} operations was found in {states} states, and \
                 none was ruled out; allow more states, or let fewer clients share a key",
                key.escape_ascii()
            ),
        }
    }
}

/// As with `Display`, so that the message of `unwrap` is readable.
impl fmt::Debug for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{self}")
    }
}
