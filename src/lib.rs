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

#[doc(inline)]
pub use raftkv_client as client;

/// For the two programs, and not stable.
#[cfg(feature = "server")]
#[doc(hidden)]
pub mod version;
