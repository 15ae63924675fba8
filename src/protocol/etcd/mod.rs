//! etcd's API, version 3: its messages, methods, JSON and errors. Clients of etcd use it unchanged.
//!
//! Messages stay the protobuf bytes that the client sent: the log carries them, and the store reads them
//! on every node. So types for all of them, as `prost` makes them, would gain nothing. Only JSON needs
//! to know every field. [`Schema`] tells it, in both directions, and takes less room than code for each
//! message.
//!
//! - [`Method`]: what can be called, by gRPC and by JSON
//! - [`requests`], [`answers`]: what the node answers itself
//! - [`auth`]: users and roles
//! - `queue`: who holds a lock, for all protocols
//! - [`with_origin`], [`only_response`]: from an answer of the store to that of a call
//! - [`RpcStatus`]: how a call ends

pub mod answers;
#[cfg(feature = "server")]
pub mod auth;
mod framing;
mod header;
mod json;
mod json_splitter;
mod json_stream;
mod method;
pub mod queue;
pub mod requests;
mod schema;
mod status;
#[cfg(test)]
mod tests;

pub use framing::framed_bytes;
pub use framing::{message_prefix, next_message, timeout};
pub use header::with_revision;
pub use header::{
    Responder, number_in, only_response, put_header, revision_in, txn_of_delete, txn_of_put,
    with_origin,
};
pub use json::{from_json, to_json};
pub use json_splitter::JsonSplitter;
pub use json_stream::JsonStream;
pub use method::Method;
pub use schema::Schema;
pub use status::{
    Code, RpcStatus, status_of, status_of_failure, status_of_member_failure, status_of_users,
};
