//! Restores while an application runs. A [`Link`] stops `cltraft` half-way, for as long as a test needs.

use crate::support::link::Link;
use crate::support::processes::{Cluster, STEADY, await_condition, run, wait_for_exit};
use crate::support::redis_data::succeed;
use crate::support::resp::Resp;
use std::process::{Child, Command, Stdio};

/// `@` in a line stands for a value of 100 KiB, at which a link stalls.
fn fill(client: &mut Resp, lines: &[&str]) {
    for line in lines {
        succeed(client, &line.replace('@', &"x".repeat(100 * 1024)));
    }
}

fn command(server: &str, words: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
    command.env_clear().args(["--servers", server]).args(words);
    command
}

/// A cluster with a backup of what some lines have written. Its client is at a follower, if any.
struct Scene {
    cluster: Cluster,
    client: Resp,
    leader: usize,
    node: usize,
    file: String,
}

impl Scene {
    fn new(size: usize, flags: &[&str], lines: &[&str]) -> Self {
        let cluster = Cluster::start(size, &[&STEADY, flags].concat());
        let leader = cluster.await_leader();
        let node = (leader + 1) % size;
        let mut client = Resp::connect(&cluster, node);
        fill(&mut client, lines);
        let file = cluster.data_dir(0).with_extension("backup").display().to_string();
        let scene = Scene { cluster, client, leader, node, file };
        scene.cltraft(&["backup", &scene.file], 0);
        scene
    }

    fn cltraft(&self, words: &[&str], status: i32) -> String {
        let said = run(&mut command(&self.cluster.address(self.node), words));
        assert_eq!(said.0, Some(status), "{words:?}: {said:?}");
        said.1 + &said.2
    }

    fn connect(&self) -> Resp {
        Resp::connect(&self.cluster, self.node)
    }

    fn stalled_restore(&self, option: &str) -> (Link, Child) {
        let link = Link::to(self.cluster.address(self.leader));
        let mut restore =
            command(&link.address, &["restore", option, &self.file, "--timeout", "0"]);
        let child = restore.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        await_condition("the restore to stall", || link.stalled() > 0);
        (link, child)
    }

    fn await_loading(&self) {
        let is_loading = || self.cluster.info(self.node).is_some_and(|it| it["loading"] == "1");
        await_condition("the node to hold its clients", is_loading);
    }

    fn index(&self) -> u64 {
        self.cluster.client().digest().unwrap().index
    }
}

fn finish((link, mut child): (Link, Child), status: i32) -> String {
    link.release();
    wait_for_exit(&mut child);
    let output = child.wait_with_output().unwrap();
    let said = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert_eq!(output.status.code(), Some(status), "{said}");
    said
}

const OLD: [&str; 4] = ["RPUSH big @", "RPUSH jobs old", "RPUSH mail letter", "SET counter 900"];

/// Promise: `restore --replace` leaves exactly the backup, and clients wait until it has.
#[test]
fn clients_are_held_during_a_replacing_restore_and_then_meet_the_old_state() {
    let mut scene = Scene::new(3, &["--request-timeout", "60s"], &OLD);
    scene.client.expect(&[("FLUSHALL", "+OK"), ("SET wrong 1", "+OK")]);
    let mut worker = scene.connect();
    worker.send_line("BLPOP mail 0");
    let is_blocked =
        || scene.cluster.info(scene.node).is_some_and(|it| it["blocked_clients"] == "1");
    await_condition("the worker to wait", is_blocked);
    let restore = scene.stalled_restore("--replace");
    scene.await_loading();
    let mut reader = Resp::connect(&scene.cluster, scene.leader);
    reader.send_at_once(&["GET wrong", "GET wrong", "LINDEX jobs 0"]);
    scene.client.send_at_once(&["RPUSH jobs new", "EVAL return(redis.call('incr','counter')) 0"]);
    scene.connect().expect(&[("PING", "+PONG"), ("PUBLISH news 1", ":0")]);
    assert!(finish(restore, 0).ends_with(", the same\n"));
    assert_eq!([scene.client.hear(), scene.client.hear()], [":2", ":901"]);
    assert_eq!([reader.hear(), reader.hear(), reader.hear()], ["(nil2)", "(nil2)", "old"]);
    assert_eq!(worker.hear(), "[mail letter]");
}

#[test]
fn a_follower_that_has_missed_the_beginning_shows_no_part_of_a_restore() {
    let scene = Scene::new(3, &["--request-timeout", "60s"], &OLD);
    let cases = [
        ("GET counter", "900"),
        ("LINDEX jobs 0", "old"),
        ("EVAL return(redis.call([[get]],[[counter]])) 0", "900"),
        ("RPUSH jobs new", ":2"),
    ];
    let mut clients = cases.map(|_| scene.connect());
    clients.iter_mut().for_each(|client| client.expect(&[("PING", "+PONG")]));
    scene.cluster.pause(scene.node);
    let restore = scene.stalled_restore("--replace");
    clients.iter_mut().zip(cases).for_each(|(client, (line, _))| client.send_line(line));
    scene.cluster.resume(scene.node);
    scene.await_loading();
    finish(restore, 0);
    let mut jobs = ":1";
    for (client, (line, whole)) in clients.iter_mut().zip(cases) {
        let reply = client.hear();
        assert!(
            reply == whole || reply.starts_with("-LOADING") && client.is_over(),
            "{line}: {reply}"
        );
        jobs = if reply == ":2" { whole } else { jobs };
    }
    scene.connect().expect(&[("LLEN jobs", jobs)]);
}

#[test]
fn an_interrupted_restore_answers_loading_until_one_command_ends_it() {
    let mut scene = Scene::new(1, &["--request-timeout", "1s"], &OLD);
    for (ending, keys) in [("--abort", ":0"), ("FLUSHALL", ":0"), ("again", ":4")] {
        let (_link, mut child) = scene.stalled_restore("--replace");
        child.kill().and_then(|()| child.wait()).unwrap();
        match ending {
            "--abort" => {
                scene.cluster.kill(0);
                scene.cluster.start_node(0);
                scene.cluster.await_leader();
                let mut client = scene.connect();
                client.send_at_once(&["RPUSH jobs new", "RPUSH jobs newer"]);
                let error = client.hear();
                assert!(error.starts_with("-LOADING") && error.contains("--abort"), "{error}");
                assert!(client.is_over());
                assert!(scene.cltraft(&["restore", "--abort"], 0).contains("has ended"));
            }
            "FLUSHALL" => scene.connect().expect(&[("FLUSHALL", "+OK")]),
            _ => drop(scene.cltraft(&["restore", &scene.file], 0)),
        }
        scene.connect().expect(&[("DBSIZE", keys)]);
        assert!(scene.cltraft(&["restore", "--abort"], 0).contains("no restore"));
    }
}

#[test]
fn keep_existing_names_the_keys_that_clients_make_while_it_runs() {
    let lines =
        ["RPUSH a @ @ @ @", "RPUSH b old", "RPUSH c old", "SET d old", "SELECT 1", "SET e old"];
    let mut scene = Scene::new(1, &[], &lines);
    scene.client.expect(&[("FLUSHALL", "+OK"), ("SET e before", "+OK"), ("SELECT 0", "+OK")]);
    let restore = scene.stalled_restore("--keep-existing");
    scene.client.expect(&[("RPUSH a new", ":1"), ("SET c new", "+OK")]);
    let said = finish(restore, 0);
    assert!(said.contains("2 keys restored, 3 left out"), "{said}");
    for key in ["\"a\" in database 0", "\"c\" in database 0", "\"e\" in database 1"] {
        assert!(said.contains(key), "{said}");
    }
    scene.client.expect(&[("LRANGE a 0 -1", "[new]"), ("LLEN b", ":1"), ("MGET c d", "[new old]")]);
}

#[test]
fn only_the_needed_keys_are_sent_and_they_go_in_batches() {
    let mut scene =
        Scene::new(1, &[], &["RPUSH list @ @ @ @ @ @ @ @ @ @ @ @", "SETRANGE rope 99999 x"]);
    let mut client = scene.cluster.client();
    let [lives, ends] =
        [(); 2].map(|()| client.grant_lease(std::time::Duration::from_secs(600)).unwrap());
    let sets = (0..300)
        .flat_map(|n| [format!("SET s:{n} v EX 999"), format!("SET l:{n} v LEASE {lives}")]);
    let sets: Vec<_> = sets.chain([format!("SET lock v LEASE {ends}")]).collect();
    scene.client.pipeline(&sets.iter().map(String::as_str).collect::<Vec<_>>());
    scene.cltraft(&["backup", "--force", &scene.file], 0);
    client.end_lease(ends).unwrap();
    let names: Vec<_> = (0..300).map(|n| format!("s:{n} l:{n}")).collect();
    for (option, status) in [("--keep-existing", 1), ("--merge", 0)] {
        scene.client.expect(&[(&format!("DEL {}", names.join(" ")), ":600")]);
        let (before, said) =
            (scene.index(), scene.cltraft(&["restore", option, &scene.file], status));
        assert!(scene.index() - before < 14, "{option}: {} entries", scene.index() - before);
        assert_eq!(said.contains("\"lock\""), status == 1, "{said}");
        assert_eq!(client.lease(lives, true).unwrap().map(|it| it.keys.len()), Some(300));
    }
    assert_eq!(client.expiry(b"lock").unwrap().stay.and_then(|it| it.lease()), Some(ends));
}

#[test]
fn a_cache_gives_way_to_restored_keys_and_other_keys_do_not() {
    let flags = ["--store-bytes-max", "1MiB", "--evictable", "0:page:*,7"];
    let mut scene = Scene::new(1, &flags, &["MSET a @ b @ c @ d @ e @ f @"]);
    let file = scene.file.clone();
    for option in ["--keep-existing", "--merge"] {
        fill(&mut scene.client, &["FLUSHALL", "MSET u @ v @ w @ x @ y @ z @ zz @"]);
        assert!(scene.cltraft(&["restore", option, &file], 3).contains("do not fit"));
        let pages = "MSET page:1 @ page:2 @ page:3 @ page:4 @ page:5 @ page:6 @ page:7 @";
        fill(&mut scene.client, &["FLUSHALL", pages]);
        scene.cltraft(&["restore", option, &file], 0);
        scene.client.expect(&[("EXISTS a b c d e f", ":6")]);
    }
}
