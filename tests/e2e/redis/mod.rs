//! Redis's protocol at real nodes.

mod changes;
mod clients;
mod commands;
mod leases;
mod script_forwarding;
mod scripts;
mod sentinel;
mod times;
mod users;
