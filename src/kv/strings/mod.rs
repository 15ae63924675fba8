//! Keys and string values: their forms in memory, and how they are read as numbers and patterns.

pub mod glob;
pub(super) mod integer;
pub(super) mod key;
pub(super) mod rope;
pub(super) mod value;
