#![forbid(unsafe_code)]
//! raftkv: a replicated key/value store. ARCHITECTURE.md is the map. A module uses only those above it:
//!
//! - [`util`]: encodings, units, and files that people edit
//! - [`raft`]: consensus, pure
//! - [`kv`]: the state machine, pure
//! - [`node`]: a Raft node with its state machine and waiting requests, pure
//! - [`protocol`]: bytes to messages and back, pure
//! - [`wal`]: the log on disk
//! - [`replica`]: node and log: persist, then speak
//! - [`net`]: sockets, names and signals
//! - [`lines`]: log lines that never block and never harm
//! - [`json`]: for the page, for `cltraft`, and for the APIs of etcd and Kubernetes
//! - [`config`]: the server's command line and environment, checked
//! - [`kubernetes`]: a client of the Kubernetes API, for programs in a pod
//! - [`recover`]: a cluster out of one surviving data folder
//! - [`script`]: Lua scripts that read and write keys
//! - [`server`]: the loop turn
//! - [`client`]: the client library
//! - [`linearizable`]: is what clients saw possible? Pure
//! - [`load`]: sends many requests, and measures the answers
//! - [`cltraft`]: the client program
//!
//! Pure: no socket, file, clock, thread or global randomness.

pub mod client;
pub mod cltraft;
mod compat;
pub mod config;
pub mod json;
pub mod kubernetes;
pub mod kv;
pub mod linearizable;
pub mod lines;
pub mod load;
pub mod net;
pub mod node;
pub mod protocol;
pub mod raft;
pub mod recover;
pub mod replica;
pub mod script;
pub mod server;
pub mod util;
pub mod wal;

pub use compat::root::*;
