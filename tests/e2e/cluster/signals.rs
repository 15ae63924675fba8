//! What real processes do after a signal.

use crate::support::processes::{Cluster, Info, QUICK, await_condition};
use rustix::fs::{Mode, OFlags, open};
use rustix::process::Signal;
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::OwnedFd;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

/// Promise: Handled signals are logged, and never stop a node abruptly.
#[test]
fn each_signal_that_asks_a_node_to_stop_stops_it_gracefully() {
    let stopping = [
        (Signal::TERM, "SIGTERM"),
        (Signal::INT, "SIGINT"),
        (Signal::QUIT, "SIGQUIT"),
        (Signal::ALARM, "SIGALRM"),
        (Signal::XCPU, "SIGXCPU"),
        (Signal::POWER, "SIGPWR"),
    ];
    let mut cluster = Cluster::start(1, &QUICK);
    for (signal, name) in stopping {
        cluster.await_leader();
        cluster.signal(0, signal);
        assert_eq!(cluster.await_exit(0).code(), Some(0), "{name}");
        assert!(cluster.log(0).contains(&format!("raft-0 stops: {name}")), "{}", cluster.log(0));
        cluster.start_node(0);
    }
}

/// A leader has no successor until a follower has answered it.
fn await_leader_with_successor(cluster: &Cluster) -> usize {
    assert_eq!(cluster.nc(cluster.await_leader(), "SET k v\n"), "+OK\r\n");
    cluster.await_leader()
}

/// Promise: Handled signals are logged, and never stop a node abruptly.
#[test]
fn a_leader_hands_over_when_the_terminals_quit_key_stops_it() {
    let mut cluster = Cluster::start(3, &QUICK);
    let leader = await_leader_with_successor(&cluster);
    cluster.signal(leader, Signal::QUIT);
    assert_eq!(cluster.await_exit(leader).code(), Some(0));
    let log = cluster.log(leader);
    assert!(log.contains(&format!("raft-{leader} hands over and stops: SIGQUIT")), "{log}");
    assert_ne!(cluster.await_leader(), leader);
}

/// Each client sends its next command as soon as it gets a reply.
/// Promise: Handled signals are logged, and never stop a node abruptly.
#[test]
fn busy_clients_do_not_keep_a_node_from_stopping() {
    let mut cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_leader();
    let nodes = [(leader + 1) % 3, leader];
    for node in nodes {
        let clients: Vec<_> = (0..8)
            .map(|_| {
                let mut stream = cluster.connect(node);
                thread::spawn(move || {
                    let mut answers = [0; 4096];
                    // Reads wait for writes, so not all of them are under way together.
                    let commands = b"SET a 1\r\nGET a\r\n".repeat(10);
                    while stream.write_all(&commands).is_ok()
                        && stream.read(&mut answers).is_ok_and(|bytes| bytes > 0)
                    {
                    }
                })
            })
            .collect();
        await_condition("the clients to be served", || {
            let served = |info: Info| info["requests_received"].parse::<u64>();
            cluster.info(node).is_some_and(|info| served(info).is_ok_and(|served| served > 1000))
        });
        assert_eq!(cluster.terminate(node).code(), Some(0));
        let log = cluster.log(node);
        assert!(log.contains("ends: SIGTERM; 0 requests are unanswered"), "{log}");
        clients.into_iter().for_each(|client| client.join().expect("it ends with its node"));
        cluster.start_node(node);
        cluster.await_leader();
    }
}

/// Promise: Handled signals are logged, and never stop a node abruptly.
#[test]
fn sighup_reloads_nothing_and_says_so() {
    let mut cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let process = cluster.process_id(0);
    cluster.signal(0, Signal::HUP);
    cluster.await_log(0, "raft-0 has nothing to reload, and goes on: SIGHUP");
    assert_eq!(cluster.nc(0, "SET a 1\n"), "+OK\r\n");
    assert_eq!(cluster.info(0).expect("it answers")["process_id"], process.to_string());
    assert_eq!(cluster.terminate(0).code(), Some(0));
}

/// Promise: Handled signals are logged, and never stop a node abruptly.
#[test]
fn sigusr1_writes_the_state_into_the_log() {
    let mut cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_leader();
    let node = (leader + 1) % 3;
    let is_ok = format!("raft-{node} is ok: raft-{leader} leads term ");
    await_condition(&is_ok, || {
        cluster.signal(node, Signal::USR1);
        cluster.log(node).contains(&is_ok)
    });
    cluster.await_log(node, &format!("raft-{node} tells: Raft: raft_node={node} "));
    cluster.await_log(node, &format!("raft-{node} tells: Keyspace: "));
    let other = (leader + 2) % 3;
    cluster.kill(other);
    await_condition("the lost one to be missed", || {
        cluster.signal(leader, Signal::USR2);
        let log = cluster.log(leader);
        log.contains(&format!("raft-{leader} is degraded: 2 of 3 nodes work."))
            && log.contains(&format!("raft-{leader} tells: raft-{other}: not connected for "))
    });
    assert_eq!(cluster.await_leader_among(&[leader, node]), leader);
    assert_eq!(cluster.nc(node, "SET a 1\n"), "+OK\r\n");
}

/// Promise: Handled signals are logged, and never stop a node abruptly.
#[test]
fn sigusr1_does_not_end_a_stopping_node_at_once() {
    let mut cluster = Cluster::start(2, &["--heartbeat", "20ms", "--election", "1s"]);
    let leader = await_leader_with_successor(&cluster);
    cluster.pause(1 - leader);
    cluster.ask_to_stop(leader);
    cluster.await_log(leader, "hands over and stops: SIGTERM");
    for signal in [Signal::USR1, Signal::HUP, Signal::XFSZ] {
        cluster.signal(leader, signal);
    }
    cluster.await_log(leader, "(SIGUSR1)");
    assert!(!cluster.log(leader).contains("ends: "), "{}", cluster.log(leader));
    cluster.signal(leader, Signal::INT);
    assert_eq!(cluster.await_exit(leader).code(), Some(0));
    cluster.await_log(leader, "ends: SIGINT");
    cluster.resume(1 - leader);
}

/// Both ends of a new terminal.
fn terminal() -> (OwnedFd, OwnedFd) {
    let master =
        openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY | OpenptFlags::CLOEXEC).expect("a terminal");
    grantpt(&master).expect("it is ours");
    unlockpt(&master).expect("it is ours");
    let path = ptsname(&master, Vec::new()).expect("it has a name");
    let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
    let other = open(path, flags, Mode::empty()).expect("its other end opens");
    (master, other)
}

/// Starts the node in its own session with this terminal. `words` come before its command line.
fn start_in_terminal(cluster: &mut Cluster, terminal: OwnedFd, words: &[&str], log: File) {
    let given = cluster.command(0);
    let mut command = Command::new("setsid");
    command.arg("--ctty").args(words).arg(given.get_program()).args(given.get_args());
    command.stdin(Stdio::from(terminal));
    cluster.start_with_output(0, command, log.into());
}

/// Promise: Handled signals are logged, and never stop a node abruptly.
#[test]
fn a_node_that_loses_its_terminal_stops_gracefully_unless_it_was_told_to_ignore_that() {
    let mut cluster = Cluster::stopped(1, &QUICK);
    let log = || File::options().create(true).append(true).open(cluster.log_path(0)).unwrap();
    let (first, second) = (log(), log());
    let (ours, its) = terminal();
    start_in_terminal(&mut cluster, its, &[], first);
    cluster.await_leader();
    cluster.signal(0, Signal::HUP);
    cluster.await_log(0, "raft-0 has nothing to reload, and goes on: SIGHUP");
    drop(ours);
    assert_eq!(cluster.await_exit(0).code(), Some(0));
    cluster.await_log(0, "raft-0 has lost its terminal");
    cluster.await_log(0, "raft-0 stops: SIGHUP");

    let (ours, its) = terminal();
    start_in_terminal(&mut cluster, its, &["nohup"], second);
    cluster.await_leader();
    cluster.signal(0, Signal::HUP);
    drop(ours);
    cluster.signal(0, Signal::USR1);
    cluster.await_log(0, "(SIGUSR1)");
    assert_eq!(cluster.nc(0, "SET a 1\n"), "+OK\r\n");
    assert_eq!(cluster.log(0).matches("SIGHUP").count(), 3, "{}", cluster.log(0));
    assert_eq!(cluster.terminate(0).code(), Some(0));
}

/// It is stopped in the middle of a turn, because it hardly ever waits.
#[test]
fn a_busy_node_that_was_stopped_says_for_how_long() {
    let cluster = Cluster::start(1, &[]);
    cluster.await_leader();
    let mut stream = cluster.connect(0);
    let (is_over, begun) = (AtomicBool::new(false), Instant::now());
    thread::scope(|scope| {
        scope.spawn(|| {
            // Also if the test fails.
            while !is_over.load(Ordering::Relaxed) && begun.elapsed() < Duration::from_secs(60) {
                stream.write_all(&b"SET a 1\r\n".repeat(1000)).expect("it reads");
                stream.read_exact(&mut [0; 5000]).expect("it answers");
            }
        });
        for times in 1..=3 {
            cluster.pause(0);
            // The pause is what the node has to notice.
            thread::sleep(Duration::from_millis(1200));
            cluster.resume(0);
            await_condition("it to say so", || {
                cluster.log(0).matches("raft-0 did not run for ").count() == times
            });
        }
        is_over.store(true, Ordering::Relaxed);
    });
}
