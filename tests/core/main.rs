//! Tests that run in this process, without sockets or child processes.

#[path = "../support"]
mod support {
    pub mod common;
    pub mod documented;
    pub mod lies;
    pub mod mem_disk;
    pub mod streams;
    pub mod wal_model;
}

#[path = "../../fuzz/src/targets/mod.rs"]
mod targets;

mod corpus;
mod dns;
mod kv;
mod lincheck;
mod node;
mod protocol;
mod recover;
mod replica;
mod script;
mod script_safety;
