#![forbid(unsafe_code)]
//! raftkv: a replicated key/value store. ARCHITECTURE.md is the map. A module uses only those above it:
//!
//! - [`codec`]: bytes to fields and back
//! - [`protobuf`]: fields of etcd's messages
//! - [`characters`]: which ones may harm a reader
//! - [`raft`]: consensus, pure
//! - [`payload`]: what log entries carry, as bytes
//! - [`kv`]: the state machine, pure
//! - [`node`]: a Raft node with its state machine and waiting requests, pure
//! - [`protocol`]: bytes to messages and back, pure
//! - [`wal`]: the log on disk
//! - [`replica`]: node and log: persist, then speak
//! - [`net`]: sockets, names and signals
//! - [`lines`]: log lines that never block and never harm
//! - [`stamp`]: the time in a log line
//! - [`json`], [`base64`]: for the page, for `cltraft`, and for the APIs of etcd and Kubernetes
//! - [`suggest`]: known words for mistyped ones, for both command lines
//! - [`address`]: `host:port`, for both programs
//! - [`duration`]: `1.5s`, for both programs
//! - [`environment`], [`version`]: variables and `--version`, for both programs
//! - [`config`]: the server's command line and environment, checked
//! - [`watched_files`]: small files that are read again when they change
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

pub mod address;
pub mod base64;
pub mod characters;
pub mod client;
pub mod cltraft;
pub mod codec;
pub mod config;
pub mod duration;
pub mod environment;
pub mod json;
pub mod kubernetes;
pub mod kv;
pub mod linearizable;
pub mod lines;
pub mod load;
pub mod net;
pub mod node;
pub mod payload;
pub mod protobuf;
pub mod protocol;
pub mod raft;
pub mod recover;
pub mod replica;
pub mod script;
pub mod server;
pub mod stamp;
pub mod suggest;
mod text_file;
pub mod version;
pub mod wal;
pub mod watched_files;
