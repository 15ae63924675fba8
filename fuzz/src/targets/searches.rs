//! The definitions of indexes, the hashes and documents in them, queries and aggregations.
//! `replay_searches` describes the input. It also checks that a definition parses from its canonical
//! words, and that an index is empty once its keys are gone.

use raftkv_search::replay_searches;

/// It makes no difference where indexing and searching pause.
pub fn run(input: &[u8]) {
    assert_eq!(replay_searches(input, 100), replay_searches(input, u64::MAX));
}
