//! Rust programs that were written against a release, and that have to compile and work unchanged. They
//! use every form of the client library that the "Upgrade notes" in CHANGELOG.md do not except.

#[path = "2287239b.rs"]
mod release_2287239b;
#[path = "3d80abb.rs"]
mod release_3d80abb;
#[path = "54a2f5e4.rs"]
mod release_54a2f5e4;
#[path = "5b691a0.rs"]
mod release_5b691a0;
#[path = "6cdf30f8.rs"]
mod release_6cdf30f8;
#[path = "a6c336ad.rs"]
mod release_a6c336ad;
#[path = "c4fad7ad.rs"]
mod release_c4fad7ad;
#[path = "cc96e85.rs"]
mod release_cc96e85;

use crate::support::processes::Cluster;

#[test]
fn a_program_for_cc96e85_works() {
    let cluster = Cluster::start(1, &[]);
    release_cc96e85::run(&cluster.address(cluster.await_leader()));
}

#[test]
fn a_program_for_3d80abb_works() {
    let cluster = Cluster::start(1, &[]);
    release_3d80abb::run(&cluster.address(cluster.await_leader()));
}

#[test]
fn a_program_for_5b691a0_works() {
    let cluster = Cluster::start(1, &[]);
    release_5b691a0::run(&cluster.address(cluster.await_leader()));
}

#[test]
fn a_program_for_a6c336ad_works() {
    let cluster = Cluster::start(1, &[]);
    release_a6c336ad::run(&cluster.address(cluster.await_leader()));
}

#[test]
fn a_program_for_2287239b_works() {
    let cluster = Cluster::start(1, &[]);
    release_2287239b::run(&cluster.address(cluster.await_leader()));
}

#[test]
fn a_program_for_54a2f5e4_works() {
    let cluster = Cluster::start(1, &[]);
    release_54a2f5e4::run(&cluster.address(cluster.await_leader()));
}

#[test]
fn a_program_for_c4fad7ad_works() {
    let cluster = Cluster::start(1, &[]);
    release_c4fad7ad::run(&cluster.address(cluster.await_leader()));
}

#[test]
fn a_program_for_6cdf30f8_works() {
    let cluster = Cluster::start(1, &[]);
    release_6cdf30f8::run(&cluster.address(cluster.await_leader()));
}
