//! Bytes to messages and back, for everything on the one port. Pure: no sockets and no clock, and the
//! caller keeps all state. `wire-protocol.md` and `docs/internals/peer-protocol.md` describe the same
//! in prose and hex.
//!
//! The first bytes of a connection say what it speaks ([`sniff`]):
//!
//! - [`binary`]: raftkv's own frames, for other nodes, `cltraft` and the client library.
//! - [`redis`]: RESP arrays from Redis libraries, or lines that a person types.
//! - [`http1`]: probes, browsers, Prometheus, and the JSON form of etcd's API.
//! - [`etcd`]: the messages of etcd's API, and gRPC over [`http2`].
//!
//! [`acl`] says what the rules of users mean for the requests of each.
//!
//! All parsers have the same shape: a function of the bytes received so far. It returns "need more",
//! "here is one, this long", "too long: skip this much and continue" or "broken: close". If it reads the
//! same bytes again after more have arrived, its answer stays the same, so the speed of the network
//! never matters. No parser allocates memory for a length that is only claimed.

#![cfg_attr(not(test), warn(clippy::disallowed_methods, clippy::disallowed_types))]
#![cfg_attr(not(feature = "server"), allow(dead_code, unused_imports))]

#[cfg(feature = "server")]
pub mod acl;
pub mod binary;
pub mod etcd;
#[cfg(feature = "server")]
pub mod http1;
#[cfg(feature = "server")]
pub mod http2;
#[cfg(feature = "server")]
pub mod redis;
#[cfg(feature = "server")]
pub mod sniff;

pub use raftkv_kv::Limits;
