//! What the log carries: the kinds of entries, their commands and outcomes, and their encodings.

pub(super) mod blobs;
pub(super) mod command;
pub(super) mod durability;
pub(super) mod envelope;
pub(super) mod kind;
pub(super) mod level;
pub mod op;
pub(super) mod opcode;
pub(super) mod outcome;
pub mod rules;
pub(super) mod stamp;
pub(super) mod transaction;
pub(super) mod unapplied_keys;
