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
mod hashes;
pub(super) mod introspection;
mod keyspace;
pub(super) mod leases;
mod lists;
pub(super) mod pubsub;
mod ranges;
pub(super) mod scripting;
pub(super) mod server;
mod sets;
pub(super) mod settings;
mod sorted_sets;
mod sorting;
mod streams;
mod strings;
mod transactions;

use super::table::Family;

/// In the order of `HELP` and `COMMANDS.md`.
pub(super) const FAMILIES: &[Family] = &[
    strings::FAMILY,
    hashes::FAMILY,
    lists::FAMILY,
    sets::FAMILY,
    sorted_sets::FAMILY,
    streams::FAMILY,
    keyspace::FAMILY,
    sorting::FAMILY,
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
    pub(super) use crate::protocol::redis::scope::{invoke, invoke_as, invoke_or};
    pub(super) use crate::protocol::redis::table::Nesting::*;
    pub(super) use crate::protocol::redis::table::{
        Family, Row, at_least, between, command, exactly,
    };
}
