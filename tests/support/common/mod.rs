//! What the tests of the consensus core share:
//!
//! - `core`: single cores in a chosen state
//! - `cluster`: clusters of them, with a network and disks
//! - `checker`: the rules that they must keep
//! - `text` and `trace`: what happens, as text

#![allow(dead_code, reason = "`core` and `raft` each use a part")]

pub mod checker;
pub mod cluster;
pub mod core;
pub mod text;
pub mod trace;
