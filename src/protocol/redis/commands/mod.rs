//! The command table, one file per family. Each file has its rows first, and then their handlers.
//! The commands that the state machine executes from their words are in `kv/redis/commands/` instead.
//! `ARCHITECTURE.md` shows how to add a command.
//!
//! ACL categories are those of Redis, and a command that Redis lacks gets those of its nearest relative.

#![warn(clippy::wildcard_enum_match_arm)]

pub(super) mod acl;
pub(super) mod admin;
pub(super) mod client;
pub(super) mod cluster;
pub(super) mod cluster_mode;
pub(super) mod connection;
pub(super) mod expiry;
pub(super) mod functions;
pub(super) mod introspection;
mod keyspace;
pub(super) mod leases;
pub(super) mod pubsub;
pub(super) mod queues;
mod ranges;
pub(super) mod scripting;
pub(super) mod search;
pub(super) mod server;
pub(super) mod settings;
mod streams;
mod strings;
mod transactions;

use super::table::Family;

/// In the order of `HELP` and `COMMANDS.md`.
pub(super) const FAMILIES: &[Family] = &[
    strings::FAMILY,
    streams::FAMILY,
    search::FAMILY,
    keyspace::FAMILY,
    ranges::FAMILY,
    expiry::FAMILY,
    leases::FAMILY,
    scripting::FAMILY,
    functions::FAMILY,
    transactions::FAMILY,
    pubsub::FAMILY,
    connection::FAMILY,
    client::FAMILY,
    server::FAMILY,
    queues::FAMILY,
    admin::FAMILY,
    acl::FAMILY,
    cluster::FAMILY,
    introspection::FAMILY,
    cluster_mode::FAMILY,
];

/// What rows and handlers are written with.
mod prelude {
    pub(super) use crate::redis::Shape;
    pub(super) use crate::redis::action::*;
    pub(super) use crate::redis::args::*;
    pub(super) use crate::redis::logged::{invoke, logged};
    pub(super) use crate::redis::table::{Family, Row, command};
    pub(super) use raftkv_kv::redis::key_specs::{Access::*, *};
    pub(super) use raftkv_kv::redis::signature::{Nesting::*, at_least, between, exactly};
}
