//! The command table, one file per family. Each file has its rows first, and then their handlers.
//! `ARCHITECTURE.md` shows how to add a command.
//!
//! ACL categories are those of Redis, and a command that Redis lacks gets those of its nearest relative.

#![warn(clippy::wildcard_enum_match_arm)]

pub(super) mod acl;
pub(super) mod client;
pub(super) mod cluster;
pub(super) mod connection;
pub(super) mod expiry;
pub(super) mod introspection;
mod keyspace;
pub(super) mod leases;
pub(super) mod pubsub;
mod ranges;
pub(super) mod scripting;
pub(super) mod server;
mod strings;
mod transactions;

use super::table::Family;

/// In the order of `HELP` and `COMMANDS.md`.
pub(super) const FAMILIES: &[Family] = &[
    strings::FAMILY,
    keyspace::FAMILY,
    ranges::FAMILY,
    expiry::FAMILY,
    leases::FAMILY,
    scripting::FAMILY,
    transactions::FAMILY,
    pubsub::FAMILY,
    connection::FAMILY,
    client::FAMILY,
    server::FAMILY,
    acl::FAMILY,
    cluster::FAMILY,
    introspection::FAMILY,
];

/// What rows and handlers are written with.
mod prelude {
    pub(super) use crate::protocol::redis::Shape;
    pub(super) use crate::protocol::redis::action::*;
    pub(super) use crate::protocol::redis::args::*;
    pub(super) use crate::protocol::redis::keys::{Access::*, *};
    pub(super) use crate::protocol::redis::table::Nesting::*;
    pub(super) use crate::protocol::redis::table::{
        Family, Row, at_least, between, command, exactly,
    };
}
