#![deny(unsafe_code)]
// The modules that the client needs also have what only the server uses.
#![cfg_attr(not(feature = "server"), allow(dead_code, unused_imports))]
//! raftkv is a replicated key/value store that Redis and etcd clients use unchanged. A cluster of three
//! nodes loses no acknowledged write when one machine fails. This crate has its server, its command-line
//! client, and the Rust library [`client`].
//!
//! ```no_run
//! use raftkv::client::{Client, ClientConfig};
//!
//! let mut client = Client::new(ClientConfig::new(["127.0.0.1:6000"]));
//! client.put(b"colour", b"blue")?;
//! # Ok::<(), raftkv::client::ClientError>(())
//! ```
//!
//! With `default-features = false`, the library builds without the feature `server`, which has the
//! server, Lua and both programs.
//!
//! The other modules are public for the programs and the tests, and hidden from this documentation.
//! They are unstable: any release may change them. ARCHITECTURE.md is their map.

pub mod client;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod cltraft;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod config;
#[cfg(feature = "simulation")]
#[doc(hidden)]
pub mod host;
#[cfg(not(feature = "simulation"))]
mod host;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod kubernetes;
#[doc(hidden)]
pub mod kv;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod linearizable;
#[doc(hidden)]
pub mod logging;
#[doc(hidden)]
pub mod net;
#[doc(hidden)]
pub mod node;
#[doc(hidden)]
pub mod protocol;
#[doc(hidden)]
pub mod raft;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod recover;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod replica;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod script;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod server;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod takeover;
#[doc(hidden)]
pub mod util;
#[doc(hidden)]
pub mod version;
#[doc(hidden)]
pub mod wal;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod workload;
