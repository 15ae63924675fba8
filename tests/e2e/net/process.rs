//! What concerns the whole process: signals and open files.

use crate::support::net_bench::{Node, PATIENCE, config};
use crate::support::processes::run;
use raftkv_net::NetEvent;
use std::fs::File;
use std::io::Read;
use std::net::TcpStream;
use std::process::Command;
use std::time::Duration;

const CHILD: &str = "RAFTKV_TEST_OWN_PROCESS";

/// Runs an ignored test of this module in a process of its own, which may open only a few files.
fn run_in_own_process(test: &str) {
    let mut command = Command::new("sh");
    command.args(["-c", "ulimit -n 64 && exec \"$0\" --exact \"$1\" --ignored --nocapture"]);
    command.arg(std::env::current_exe().unwrap()).arg(format!("net::process::{test}"));
    let (status, said, errors) = run(command.env(CHILD, "1"));
    assert!(status == Some(0) && said.contains(" 1 passed;"), "{said}{errors}");
}

#[test]
fn signals_are_events() {
    run_in_own_process("raised_signals");
}

#[test]
#[ignore = "signals its process: the test before this one runs it"]
fn raised_signals() {
    if std::env::var_os(CHILD).is_none() {
        return;
    }
    let mut node = Node::catching_signals(config(None));
    use signal_hook::consts::*;
    let all = [SIGTERM, SIGINT, SIGQUIT, SIGHUP, SIGUSR1, SIGUSR2, SIGALRM, SIGXCPU, SIGXFSZ];
    for signal in all {
        signal_hook::low_level::raise(signal).unwrap();
        node.find(|event| (*event == NetEvent::Signal(signal)).then_some(()));
    }
}

#[test]
fn running_out_of_descriptors_turns_clients_away_and_ends() {
    run_in_own_process("few_descriptors");
}

#[test]
#[ignore = "needs few descriptors: the test before this one runs it"]
fn few_descriptors() {
    if std::env::var_os(CHILD).is_none() {
        return;
    }
    let mut node = Node::start(config(None));
    let (mut early, early_conn) = node.client();
    let mut late = Vec::new();
    let mut taken = Vec::new();
    // Each client needs a descriptor of this process, too. So the clients connect first.
    for _ in 0..5 {
        late.push(node.connect());
    }
    while let Ok(file) = File::open("/dev/null") {
        taken.push(file);
    }
    // The node has no descriptor left for them, and still turns them away.
    for client in &mut late {
        turn_until_closed(&mut node, client);
    }
    node.send(early_conn, b"!");
    early.read_exact(&mut [0; 1]).unwrap();
    assert_eq!(node.net.connections(), 1);
    drop(taken);
    let (_client, conn) = node.client();
    assert_ne!(conn, early_conn, "it accepts again as soon as there are descriptors");
}

fn turn_until_closed(node: &mut Node, client: &mut TcpStream) {
    client.set_read_timeout(Some(Duration::from_millis(1))).unwrap();
    for _ in 0..PATIENCE.as_millis() {
        node.turn();
        match client.read(&mut [0; 1]) {
            Ok(0) => return,
            Ok(_) => panic!("bytes from nowhere"),
            Err(error) if error.kind() == std::io::ErrorKind::WouldBlock => {}
            Err(_) => return,
        }
    }
    panic!("left hanging");
}
