//! Clusters of real processes: failures, membership, storage, overload and diagnostics.

mod addresses;
mod basics;
mod costs;
pub mod everysec;
mod forged;
mod kubernetes;
mod lease_reads;
mod leaving;
mod lines;
mod members;
mod memory;
mod moves;
mod operators;
mod purging;
mod recovery;
mod secret;
mod signals;
pub mod slow_disk;
mod standby;
mod storage;
mod storm;
mod trouble;
mod why;
