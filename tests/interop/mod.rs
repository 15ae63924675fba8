//! Tests that need programs from outside the project. They are a module of the `e2e` binary, and are
//! ignored by a plain `cargo test`. `.ci/run interop` installs the programs and runs them all.

mod documented_client;
mod etcd;
mod kubernetes;
mod redis;
mod s3;
