//! The network layer on real sockets.

mod arrivals;
mod connections;
mod dial;
mod dns;
mod intake;
mod process;
mod tls;
