//! Redis's protocol at real nodes.

mod bitmaps;
mod blocking;
mod changes;
mod clients;
mod collections;
mod commands;
mod conditions;
mod eviction;
mod expiry;
mod functions;
mod geo;
mod keyspace;
mod leases;
mod levels;
mod notifications;
mod order;
mod pipelines;
mod script_collections;
mod script_forwarding;
mod scripts;
mod sentinel;
mod sizes;
mod statistics;
mod times;
mod users;
mod watch;
