#![forbid(unsafe_code)]
//! What the fuzz targets run. `tests/core/corpus/` runs the same functions over the inputs in the corpus.
//! So they are compiled and tested without a fuzzer.

pub mod targets;
pub use targets::input;

#[path = "../../tests/support"]
pub mod support {
    pub mod lies;
    pub mod mem_disk;
    pub mod streams;
    pub mod wal_model;
}
