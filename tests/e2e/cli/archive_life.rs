//! An archive that lasts: within its size, and through new passwords, restarts and a `recover`.

use super::archive::{moment_between_writes, objects, random_text, single_node};
use crate::support::processes::archiver::{Archive, Archiver};
use crate::support::processes::http::metrics;
use crate::support::processes::{
    Cluster, PATIENCE, QUICK, await_condition, free_ports, run, skip_outside_ci,
};
use crate::support::resp::Resp;
use std::fs::{self, File};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::Command;
use std::time::{Duration, Instant};

const PROBLEM: &str = "raftkv_problems{problem=\"archive_stopped\"}";

/// Overwrites a store of 100 kB with this many times its size.
fn overwrite(client: &mut Resp, times: usize) {
    (0..times).for_each(|_| client.expect(&[(&format!("SET a {}", random_text(100_000)), "+OK")]));
}

fn assert_has_newest(archive: &Archive, cluster: &Cluster) {
    archive.await_complete(cluster);
    let (other, _) = single_node(&[]);
    archive.succeeds(&other, "restore", &[]);
    let [wanted, found] = [cluster, &other].map(|it| it.client().digest().unwrap().digest);
    assert_eq!(found, wanted);
}

#[test]
fn an_archive_gives_up_its_oldest_moments_for_its_size() {
    let (cluster, mut client) = single_node(&[]);
    let archive = Archive::beside(&cluster);
    let archiver = archive.follow(&cluster, &["--max-size", "2MiB"]);
    archive.await_complete(&cluster);
    let first = objects(&archive, "-state-");
    for _ in 0..8 {
        let states = objects(&archive, "-end");
        overwrite(&mut client, 6);
        await_condition("a new snapshot", || objects(&archive, "-end").last() != states.last());
    }
    assert_has_newest(&archive, &cluster);
    archiver.terminate();
    let bytes: u64 = objects(&archive, "-").iter().map(|it| it.metadata().unwrap().len()).sum();
    assert!(bytes <= 2 << 20 && !first[0].exists(), "{bytes}");
    archive.succeeds(&cluster, "check", &[]);
}

#[test]
#[ignore = "needs unshare with user namespaces"]
fn a_full_volume_costs_the_oldest_moments_and_never_the_newest() {
    let unshare = || {
        let mut command = Command::new("unshare");
        command.args(["--map-root-user", "--mount", "sh", "-c"]);
        command
    };
    if run(unshare().arg("true")).0 != Some(0) {
        return skip_outside_ci("no mount namespace can be made");
    }
    let (cluster, mut client) = single_node(&[]);
    let volume = Archive::beside(&cluster).place;
    let script =
        "mount -t tmpfs -o size=4m tmpfs \"$1\" && exec \"$0\" --servers \"$2\" archive \"$1\"";
    let words = [script, env!("CARGO_BIN_EXE_cltraft"), &volume, &cluster.address(0)];
    let log = format!("{volume}.log");
    let archiver =
        Archiver(unshare().args(words).stderr(File::create(&log).unwrap()).spawn().unwrap());
    let place = format!("/proc/{}/root{volume}", archiver.0.id());
    let archive = Archive { place, variables: Vec::new() };
    archive.await_complete(&cluster);
    overwrite(&mut client, 2);
    archive.await_complete(&cluster);
    let stored = client.ask("GET a");

    // Something else takes all that is left, and then gives it back.
    let ballast = format!("{}/ballast", archive.place);
    assert!(fs::write(&ballast, vec![0; 4 << 20]).is_err());
    overwrite(&mut client, 1);
    await_said(&log, "no new snapshot fits");
    let (other, mut reader) = single_node(&[]);
    archive.succeeds(&other, "restore", &[]);
    assert!(reader.ask("GET a") == stored, "the newest stored write is lost");
    fs::remove_file(ballast).unwrap();
    overwrite(&mut client, 150);
    assert_has_newest(&archive, &cluster);
}

fn is_ready(address: &str) -> bool {
    let (mut answer, stream) = (String::new(), TcpStream::connect(address));
    let asked = stream.and_then(|mut stream| {
        stream.write_all(b"GET /readyz HTTP/1.0\r\n\r\n")?;
        stream.read_to_string(&mut answer)
    });
    asked.is_ok() && answer.starts_with("HTTP/1.1 200")
}

fn await_said(log: &str, text: &str) {
    await_condition(text, || fs::read_to_string(log).unwrap().contains(text));
}

#[test]
fn an_archiver_replaces_what_was_removed_and_notices_a_foreign_successor() {
    let (cluster, mut client) = single_node(&[]);
    let archive = Archive::beside(&cluster);
    let (log, listen) =
        (format!("{}.log", archive.place), format!("127.0.0.1:{}", free_ports(1)[0]));
    let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
    command.args(["--servers", &cluster.address(0), "archive", &archive.place]);
    command.args(["--keep-for", "8s", "--listen", &listen]).stderr(File::create(&log).unwrap());
    client.expect(&[("SET a 1", "+OK")]);
    let _archiver = Archiver(command.spawn().unwrap());
    await_condition("the archiver is ready", || is_ready(&listen));
    // A snapshot that is due for its age could hide one removal.
    await_condition("the loss is noticed", || {
        objects(&archive, "-end").iter().for_each(|it| drop(fs::remove_file(it)));
        fs::read_to_string(&log).unwrap().contains("has lost its snapshot")
    });
    await_condition("a new snapshot", || !objects(&archive, "-end").is_empty());
    assert_has_newest(&archive, &cluster);

    let name = objects(&archive, "-end")[0].file_name().unwrap().to_str().unwrap().to_owned();
    let (own, copy) = (&name[..16], format!("{}/{:016x}", archive.place, 7));
    fs::write(format!("{copy}-after-{own}"), "").unwrap();
    fs::write(format!("{copy}-state-{:020}-1-000000-end", 1), "").unwrap();
    await_said(&log, "has taken over the archive");
    await_condition("the archiver is not ready", || !is_ready(&listen));
    let (other, mut client) = single_node(&[]);
    let (status, said) = archive.run(&other, "restore", &[]);
    assert!(status == Some(3) && said.contains(&format!("@{own} for the original")), "{said}");
    let place = format!("{}@{own}", archive.place);
    Archive { place, variables: Vec::new() }.succeeds(&other, "restore", &[]);
    client.expect(&[("GET a", "1")]);
}

#[test]
fn the_help_of_archive_has_no_line_of_one_word() {
    let help = run(Command::new(env!("CARGO_BIN_EXE_cltraft")).args(["archive", "--help"])).1;
    let is_stray = |line: &str| !line.is_empty() && !line.contains([' ', ':', '.']);
    assert!(help.contains("AWS_REGION") && !help.lines().any(is_stray), "{help}");
}

#[test]
fn an_archiver_goes_on_after_a_new_password_and_a_rolling_restart() {
    let mut cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let mut client = Resp::connect(&cluster, leader);
    client.expect(&[("ACL SETUSER archiver on >old ~* +backup", "+OK")]);
    let archive = Archive::beside(&cluster);
    let (file, listen) =
        (format!("{}.password", archive.place), format!("127.0.0.1:{}", free_ports(1)[0]));
    fs::write(&file, "old").unwrap();
    let options = ["--user", "archiver", "--password-file", &file, "--listen", &listen];
    let archiver = archive.follow(&cluster, &options);
    await_condition("the archiver is ready", || is_ready(&listen));
    archive.succeeds(&cluster, "check", &[]);
    fs::write(&file, "new").unwrap();
    client.expect(&[("ACL SETUSER archiver <old >new", "+OK")]);
    for node in 0..3 {
        assert!(cluster.terminate(node).success());
        cluster.client().increment(b"restarts", 1).unwrap();
        cluster.start_node(node);
        cluster.await_voters(&[0, 1, 2]);
    }
    assert_has_newest(&archive, &cluster);
    archive.succeeds(&cluster, "check", &[]);
    archiver.terminate();
}

#[test]
fn a_stopped_archive_is_reported_by_every_node_and_leader_until_it_is_ended() {
    let mut cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let archive = Archive::beside(&cluster);
    let archiver = archive.follow(&cluster, &[]);
    archive.await_complete(&cluster);
    cluster.client().put(b"a", b"1").unwrap();
    archive.await_complete(&cluster);
    drop(archiver);
    let servers: Vec<_> = (0..3).map(|node| cluster.address(node)).collect();
    let cltraft = |words: &[&str]| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
        let (status, out, error) = run(command.args(["--servers", &servers.join(",")]).args(words));
        (status, out + &error)
    };
    let reports = |cluster: &Cluster, node| metrics(cluster, node)[PROBLEM] == 1.0;
    // The archive may lag for longer than `await_condition` waits.
    let until = Instant::now() + 3 * PATIENCE;
    while !reports(&cluster, leader) {
        assert!(Instant::now() < until, "the archive is never reported");
        std::thread::sleep(Duration::from_millis(500));
    }
    await_condition("all nodes report it", || (0..3).all(|node| reports(&cluster, node)));
    cluster.kill(leader);
    cluster.start_node(leader);
    cluster.await_voters(&[0, 1, 2]);
    await_condition("all nodes are ready, and report it", || {
        (0..3).all(|node| reports(&cluster, node) && metrics(&cluster, node)["raftkv_ready"] == 1.0)
    });
    for (command, times) in [("status", 1), ("why", 3)] {
        let (status, said) = cltraft(&[command]);
        assert!(
            status == Some(1) && said.matches("archive: has stopped").count() == times,
            "{said}"
        );
    }
    assert!(cluster.nc(0, "GET /status.json HTTP/1.0\r\n\r\n").contains("archive: has stopped"));
    assert_eq!(cltraft(&["archive", "--ended"]).0, Some(0));
    await_condition("no node reports it", || (0..3).all(|node| !reports(&cluster, node)));
}

#[test]
fn an_archive_follows_a_recovered_cluster_and_keeps_what_the_lost_nodes_had() {
    let mut cluster = Cluster::start(3, &QUICK);
    cluster.await_voters(&[0, 1, 2]);
    let archive = Archive::beside(&cluster);
    let archiver = archive.follow(&cluster, &[]);
    cluster.client().put(b"kept", b"1").unwrap();
    cluster.await_same_applied();
    cluster.kill(2);
    cluster.client().put(b"lost", b"2").unwrap();
    let time = moment_between_writes();
    cluster.client().put(b"lost", b"4").unwrap();
    archive.await_complete(&cluster);
    let earlier = objects(&archive, "-");
    (0..2).for_each(|node| cluster.kill(node));

    let mut recover = Command::new(env!("CARGO_BIN_EXE_srvraft"));
    recover.args(["recover", "raft-2", "--accept-loss-of", "raft-0,raft-1", "--data-dir"]);
    assert_eq!(run(recover.arg(cluster.data_dir(2))).0, Some(0));
    cluster.start_node(2);
    await_condition("a snapshot of the new cluster", || objects(&archive, "-end").len() == 2);
    cluster.client().put(b"new", b"3").unwrap();
    let (other, mut client) = single_node(&[]);
    let mut restored = |archive: &Archive, options: &[&str]| {
        archive.succeeds(&other, "restore", &[&["--replace"], options].concat());
        client.ask("MGET kept lost new")
    };
    await_condition("the new write", || restored(&archive, &[]) == "[1 (nil2) 3]");
    archiver.terminate();
    assert!(earlier.iter().all(|it| it.exists()));
    archive.succeeds(&other, "check", &[]);
    assert_eq!(restored(&archive, &["--before", &time]), "[1 2 (nil2)]");
    let name = earlier[0].file_name().unwrap().to_str().unwrap();
    let place = format!("{}@{}", archive.place, &name[..16]);
    assert_eq!(restored(&Archive { place, variables: Vec::new() }, &[]), "[1 4 (nil2)]");
}
