//! The network layer on real sockets.

mod connections;
mod dial;
mod dns;
mod intake;
mod process;
mod tls;
