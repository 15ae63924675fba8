//! Tests with real processes and real sockets, on loopback.

#[path = "../support"]
mod support {
    pub mod certificates;
    pub mod link;
    pub mod load;
    pub mod mock;
    pub mod names;
    pub mod net_bench;
    pub mod processes;
    pub mod redis_data;
    pub mod resp;
    pub mod valkey;
}

#[path = "../interop/mod.rs"]
mod interop;

mod access;
mod cli;
mod client;
mod cluster;
mod etcd;
mod http;
mod net;
mod redis;
mod tls;
mod upgrades;
