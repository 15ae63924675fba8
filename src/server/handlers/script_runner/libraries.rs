//! A library of functions keeps its variables between calls, outside of the log. They must show neither
//! a run that does not count, nor an entry that is not committed.

use raftkv_protocol::binary::scripts::{Body, Call, Eval, Part};
use raftkv_protocol::redis::FUNCTION_PREFIX;
use raftkv_raft::Index;
use raftkv_script::Scripts;
use std::collections::BTreeSet;

#[derive(Debug, Default)]
pub(super) struct LibraryVariables {
    /// They may depend on the entries up to this one.
    seen_upto: Index,
    /// They may depend on an entry that has had no effect.
    are_void: bool,
    /// The same only for the libraries of these functions.
    void_functions: BTreeSet<String>,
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

    /// The entry of this encoded call has not done what its run has.
    #[cold]
    pub fn note_lost_entry(&mut self, call: &[u8]) {
        self.note_dropped_run(&Call::decode(call).expect("it has run"));
    }

    /// The last run of this call does not count.
    #[cold]
    pub fn note_dropped_run(&mut self, call: &Call<'_>) {
        for_each_function(call, |name| _ = self.void_functions.insert(name.to_owned()));
    }

    /// Call this before each run.
    #[inline]
    pub fn reset_if_void(&mut self, scripts: &mut Scripts) {
        if std::mem::take(&mut self.are_void) {
            scripts.reset_libraries();
        }
        while let Some(name) = self.void_functions.pop_first() {
            scripts.reset_library_of(&name);
        }
    }
}

/// The last run of this call does not count. The next one must not skip what that has noted as done.
#[cold]
pub(super) fn reset_libraries_of(call: &Call<'_>, scripts: &mut Scripts) {
    for_each_function(call, |name| scripts.reset_library_of(name));
}

fn for_each_function(call: &Call<'_>, mut each: impl FnMut(&str)) {
    let mut visit = |eval: &Eval<'_>| eval.hash.strip_prefix(FUNCTION_PREFIX).map(&mut each);
    match &call.body {
        Body::Script(eval) => _ = visit(eval),
        Body::Transaction { parts, .. } => {
            for part in parts {
                if let Part::Script(eval) = part {
                    visit(eval);
                }
            }
        }
    }
}
