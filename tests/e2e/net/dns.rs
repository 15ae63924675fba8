//! The look-up of names over real sockets, against a small name server.

use crate::support::names::{Mood, NameServer, ResolverFiles};
use crate::support::processes::skip_outside_ci;
use raftkv_net::{ResolverConfig, resolve_blocking};
use std::net::UdpSocket;
use std::path::Path;
use std::time::{Duration, Instant};

fn soon() -> Instant {
    Instant::now() + Duration::from_secs(20)
}

#[test]
fn blocking_look_up_of_addresses_and_hosts_asks_nobody() {
    let files = ResolverFiles::new("nameserver 127.0.0.1:1\n", "10.9.9.9 raft-7\n");
    let config = files.config();
    let found = resolve_blocking("raft-7", 6000, &config, soon()).unwrap();
    assert_eq!(found, ["10.9.9.9:6000".parse().unwrap()]);
    let found = resolve_blocking("::1", 6000, &config, soon()).unwrap();
    assert_eq!(found, ["[::1]:6000".parse().unwrap()]);
}

/// A pipe makes its reader wait for a writer, and `/dev/zero` never ends.
/// Promise: Resolver files must be regular files.
#[test]
fn only_regular_files_are_read_also_where_a_link_leads() {
    let files = ResolverFiles::new("nameserver 127.0.0.1:1\n", "10.9.9.9 raft-7\n");
    let ResolverConfig { resolv_conf, hosts } = files.config();
    let folder = hosts.parent().expect("a folder");
    let (link, pipe) = (folder.join("link"), folder.join("pipe"));
    std::os::unix::fs::symlink(&hosts, &link).unwrap();
    let made = std::process::Command::new("mkfifo").arg(&pipe).status().unwrap();
    assert!(made.success());
    let look_up = |hosts: &Path| {
        let config = ResolverConfig { resolv_conf: resolv_conf.clone(), hosts: hosts.into() };
        resolve_blocking("raft-7", 6000, &config, soon())
    };
    assert_eq!(look_up(&link), Ok(vec!["10.9.9.9:6000".parse().unwrap()]));
    for odd in [&pipe, Path::new("/dev/zero"), folder] {
        assert!(look_up(odd).is_err(), "{odd:?}");
        let config = ResolverConfig { resolv_conf: odd.into(), hosts: link.clone() };
        assert!(resolve_blocking("raft-7", 6000, &config, soon()).is_ok(), "{odd:?}");
    }
}

#[test]
fn blocking_look_up_asks_the_server_of_the_file() {
    let names = NameServer::start(&[("raft-0.raft-service.test", &["127.0.0.1", "::1"])]);
    let conf = format!("search test\noptions ndots:5\nnameserver {}\n", names.address());
    let files = ResolverFiles::new(&conf, "");
    let found = resolve_blocking("raft-0.raft-service", 6000, &files.config(), soon()).unwrap();
    let wanted = ["127.0.0.1:6000", "[::1]:6000"].map(|text| text.parse().unwrap());
    assert_eq!(found, wanted);
    let error = resolve_blocking("raft-9", 6000, &files.config(), soon()).unwrap_err();
    assert_eq!(error, "raft-9: no such name");
}

#[test]
fn blocking_look_up_says_what_a_server_in_trouble_said() {
    let names = NameServer::start(&[("db.test", &["127.0.0.1"])]);
    let conf = format!("nameserver {}\noptions attempts:1\n", names.address());
    let files = ResolverFiles::new(&conf, "");
    let ask = || resolve_blocking("db.test.", 1, &files.config(), soon());
    names.behave(Mood::Fails);
    let failed = format!("db.test: {} answered SERVFAIL", names.address());
    assert_eq!(ask(), Err(failed));
    names.behave(Mood::Truncates);
    let error = ask().expect_err("nothing of it came");
    assert!(error.starts_with("db.test: the answer is too long for one packet"), "{error}");
    names.behave(Mood::Answers);
    assert_eq!(ask(), Ok(vec!["127.0.0.1:1".parse().unwrap()]));
}

#[test]
fn a_name_server_is_asked_over_ipv6_as_well() {
    let Ok(socket) = UdpSocket::bind("[::1]:0") else {
        return skip_outside_ci("this machine has no IPv6");
    };
    let names = NameServer::start_on(socket, &[("db.test", &["::1"])]);
    let files = ResolverFiles::new(&format!("nameserver {}\n", names.address()), "");
    let found = resolve_blocking("db.test", 6000, &files.config(), soon()).unwrap();
    assert_eq!(found, ["[::1]:6000".parse().unwrap()]);
}

#[test]
fn blocking_look_up_goes_round_a_dead_server_without_waiting() {
    // The test binds this port and frees it, so the kernel refuses packets to it.
    let dead = UdpSocket::bind("127.0.0.1:0").unwrap().local_addr().unwrap();
    let names = NameServer::start(&[("db.test", &["127.0.0.1"])]);
    let conf = format!("options timeout:30\nnameserver {dead}\nnameserver {}\n", names.address());
    let files = ResolverFiles::new(&conf, "");
    let found = resolve_blocking("db.test", 1, &files.config(), soon()).unwrap();
    assert_eq!(found, ["127.0.0.1:1".parse().unwrap()]);
}

#[test]
fn blocking_look_up_asks_the_next_server_when_the_first_is_silent() {
    let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
    let names = NameServer::start(&[("db.test", &["127.0.0.1"])]);
    let at = silent.local_addr().unwrap();
    let conf = format!("options timeout:30\nnameserver {at}\nnameserver {}\n", names.address());
    let files = ResolverFiles::new(&conf, "");
    let deadline = Instant::now() + Duration::from_secs(3);
    let found = resolve_blocking("db.test", 1, &files.config(), deadline).unwrap();
    assert_eq!(found, ["127.0.0.1:1".parse().unwrap()]);
}

#[test]
fn blocking_look_up_keeps_its_deadline() {
    let silent = UdpSocket::bind("127.0.0.1:0").unwrap();
    let conf = format!("nameserver {}\noptions timeout:30\n", silent.local_addr().unwrap());
    let files = ResolverFiles::new(&conf, "");
    let deadline = Instant::now() + Duration::from_millis(100);
    let error = resolve_blocking("db.test", 1, &files.config(), deadline).unwrap_err();
    assert!(Instant::now() >= deadline);
    assert!(error.contains("not resolved in time: no answer from 127.0.0.1:"), "{error}");
}

#[test]
fn missing_files_mean_the_defaults() {
    let config =
        ResolverConfig { resolv_conf: "/nonexistent/r".into(), hosts: "/nonexistent/h".into() };
    let found = resolve_blocking("localhost", 5, &config, soon()).unwrap();
    assert_eq!(found[0], "127.0.0.1:5".parse().unwrap());
}
