//! A library of functions keeps its variables between calls, outside of the log. They must show neither
//! a run that does not count, nor an entry that is not committed.

use crate::protocol::binary::scripts::{Body, Call, Part};
use crate::protocol::redis::FUNCTION_PREFIX;
use crate::raft::Index;
use crate::script::Scripts;

#[derive(Debug, Default)]
pub(super) struct LibraryVariables {
    /// They may depend on the entries up to this one.
    seen_upto: Index,
    /// They may depend on an entry that has had no effect.
    are_void: bool,
}

impl LibraryVariables {
    /// A function has read or written what this entry writes.
    pub fn note_entry(&mut self, index: Index) {
        self.seen_upto = index;
    }

    /// The entry that the reply of a function has to wait for. The log ends at `last`.
    pub fn awaited_entry(&self, last: Index) -> Index {
        self.seen_upto.min(last)
    }

    pub fn void(&mut self) {
        self.are_void = true;
    }

    /// An entry has not done what its run has. That concerns the variables if the run was a function's.
    pub fn note_lost_entry(&mut self, calls_function: bool) {
        self.are_void |= calls_function;
    }

    /// Call this before each run.
    #[inline]
    pub fn reset_if_void(&mut self, scripts: &mut Scripts) {
        if std::mem::take(&mut self.are_void) {
            scripts.reset_libraries();
        }
    }
}

/// The last run of this call does not count. The next one must not skip what that has noted as done.
#[cold]
pub(super) fn reset_libraries_of(call: &Call<'_>, scripts: &mut Scripts) {
    let mut reset = |hash: &str| {
        if let Some(function) = hash.strip_prefix(FUNCTION_PREFIX) {
            scripts.reset_library_of(function);
        }
    };
    match &call.body {
        Body::Script(eval) => reset(eval.hash),
        Body::Transaction { parts, .. } => {
            for part in parts {
                if let Part::Script(eval) = part {
                    reset(eval.hash);
                }
            }
        }
    }
}
