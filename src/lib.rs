#![forbid(unsafe_code)]
// The modules that the client needs also have what only the server uses.
#![cfg_attr(not(feature = "server"), allow(dead_code, unused_imports))]
//! raftkv is a replicated key/value store that Redis and etcd clients use unchanged, and that loses no
//! acknowledged write. This crate has its server, its command-line client, and the Rust library
//! [`client`].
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
//! ARCHITECTURE.md is their map.

pub mod client;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod cltraft;
mod compat;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod config;
#[doc(hidden)]
pub mod json;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod kubernetes;
#[doc(hidden)]
pub mod kv;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod linearizable;
#[doc(hidden)]
pub mod lines;
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod load;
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
#[doc(hidden)]
pub mod util;
#[doc(hidden)]
pub mod wal;

#[doc(hidden)]
pub use compat::root::*;
