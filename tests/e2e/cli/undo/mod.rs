//! `cltraft undo` and `cltraft history`.

mod accounts;
mod live;
mod memory;
mod model;
mod ranges;
mod steps;
mod verdicts;

use crate::support::processes::{Cluster, STEADY, run};
use crate::support::resp::Resp;
use std::process::Command;

fn command(cluster: &Cluster, line: &str) -> Command {
    let servers: Vec<_> = (0..cluster.size()).map(|node| cluster.address(node)).collect();
    let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
    command.args(["--servers", &servers.join(","), "--timeout", "30s"]).args(line.split(' '));
    command
}

/// Returns the standard output.
#[track_caller]
fn exits(status: i32, cluster: &Cluster, line: &str) -> String {
    let (exit, out, error) = run(&mut command(cluster, line));
    assert_eq!(exit, Some(status), "{line}: {out}{error}");
    out
}

fn single_node(flags: &[&str]) -> (Cluster, Resp) {
    let cluster = Cluster::start(1, &[&STEADY[..], flags].concat());
    cluster.await_leader();
    let client = Resp::connect(&cluster, 0);
    (cluster, client)
}

#[track_caller]
fn send(client: &mut Resp, lines: impl IntoIterator<Item = impl AsRef<str>>) {
    let lines: Vec<_> = lines.into_iter().collect();
    for part in lines.chunks(500) {
        let part: Vec<&str> = part.iter().map(AsRef::as_ref).collect();
        for (line, reply) in part.iter().zip(client.pipeline(&part)) {
            assert!(!reply.starts_with('-'), "{line}: {reply}");
        }
    }
}

/// The words of a flat array.
fn words(reply: &str) -> Vec<String> {
    reply.trim_matches(['[', ']']).split_whitespace().map(str::to_owned).collect()
}

fn last_index(cluster: &Cluster) -> u64 {
    cluster.client().digest().expect("a digest").index
}

/// Sends these commands, and returns the options that name their entries.
fn mistake(cluster: &Cluster, client: &mut Resp, lines: &[&str]) -> String {
    let first = last_index(cluster) + 1;
    send(client, lines);
    format!("--from {first} --to {}", last_index(cluster))
}

/// The command that the list of mistakes offers in its last row with this text.
fn listed_undo(cluster: &Cluster, text: &str) -> String {
    let listed = exits(0, cluster, "undo");
    let row = listed.lines().rfind(|line| line.contains(text)).expect(&listed);
    let offered = row.split("  ").find_map(|cell| cell.trim().strip_prefix("cltraft ")).expect(row);
    offered.replace('\'', "")
}

#[test]
fn a_flush_is_undone_at_a_node_that_commits_from_memory_and_was_killed() {
    let (mut cluster, mut client) = single_node(&["--appendfsync", "everysec"]);
    send(&mut client, ["SET a 1", "RPUSH list x", "FLUSHALL", "SET b 2"]);
    cluster.kill(0);
    cluster.start_node(0);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    send(&mut client, ["SET c 3"]);
    exits(0, &cluster, &format!("{} --yes", listed_undo(&cluster, "FLUSHALL")));
    client.expect(&[("MGET a b c", "[1 2 3]"), ("LRANGE list 0 -1", "[x]")]);
}

#[test]
fn a_document_comes_back_whole_unless_a_client_has_written_it_since() {
    let (cluster, mut client) = single_node(&[]);
    let keys = ["deleted", "changed", "replaced", "written", "unwanted"];
    send(&mut client, keys.map(|key| format!("JSON.SET {key} $ [1,2]")));
    send(&mut client, ["PEXPIREAT deleted 9000000000000"]);
    let lines =
        ["DEL deleted unwanted", "JSON.DEL changed $[1]", "SET replaced x", "JSON.CLEAR written"];
    let range = mistake(&cluster, &mut client, &lines);
    send(&mut client, ["JSON.ARRAPPEND written $ 3", "JSON.DEL unwanted"]);
    let report = exits(1, &cluster, &format!("undo {range} --yes"));
    assert!(report.contains("conflict"), "{report}");
    let all = format!("JSON.MGET {} .", keys.join(" "));
    client.expect(&[
        (&all, "[[1,2] [1,2] [1,2] [3] (nil2)]"),
        ("PEXPIRETIME deleted", ":9000000000000"),
    ]);
    exits(0, &cluster, &format!("undo {range} --yes --on-conflict overwrite"));
    send(&mut client, ["FLUSHALL"]);
    exits(0, &cluster, &format!("{} --yes", listed_undo(&cluster, "FLUSHALL")));
    client.expect(&[(&all, "[[1,2] [1,2] [1,2] [1,2] (nil2)]")]);
}

#[test]
fn a_document_keeps_the_later_changes_of_other_members() {
    let (cluster, mut client) = single_node(&[]);
    let keys = ["later", "between", "same"];
    send(
        &mut client,
        keys.map(|key| format!(r#"JSON.SET {key} $ {{"a":{{"n":1,"m":1}},"notes":[],"z":1}}"#)),
    );
    let lines = [
        "JSON.SET later $.a.n 0",
        "JSON.DEL later $.z",
        "JSON.SET later $.junk 0",
        "JSON.SET between $.a.n 0",
        "JSON.ARRAPPEND between $.notes 1",
        "JSON.SET between $.z 0",
        "JSON.SET same $.a.n 0",
        "JSON.SET same $.z 0",
    ];
    let undo = format!("undo {} --yes", mistake(&cluster, &mut client, &lines));
    send(&mut client, keys.map(|key| format!("JSON.ARRAPPEND {key} $.notes 2")));
    send(&mut client, ["JSON.SET later $.a.m 5", "JSON.SET same $.z 7"]);
    assert!(exits(1, &cluster, &undo).contains("conflict: db 0, same\n"));
    let merged = [
        ("JSON.GET later", r#"{"a":{"n":1,"m":5},"notes":[2],"z":1}"#),
        ("JSON.GET between", r#"{"a":{"n":1,"m":1},"notes":[1,2],"z":1}"#),
    ];
    client.expect(&merged);
    client.expect(&[("JSON.GET same", r#"{"a":{"n":0,"m":1},"notes":[2],"z":7}"#)]);
    exits(1, &cluster, &format!("{undo} --on-conflict overwrite"));
    client.expect(&merged);
    client.expect(&[("JSON.GET same", r#"{"a":{"n":1,"m":1},"notes":[2],"z":1}"#)]);
}

#[test]
fn the_work_on_a_document_stays_when_a_range_is_undone() {
    let (cluster, mut client) = single_node(&[]);
    let keys = ["a", "b", "c", "d", "between", "popped"];
    send(&mut client, keys.map(|key| format!("JSON.SET {key} $ [1,\"x\"]")));
    let lines = [
        "JSON.NUMINCRBY a $[0] 5",
        "JSON.ARRAPPEND b $ 2",
        "JSON.STRAPPEND c $[1] \"y\"",
        "JSON.ARRPOP d",
        "JSON.SET between $[0] 7",
        "JSON.ARRAPPEND between $ 2",
        "JSON.SET between $[0] 8",
        "JSON.SET popped $[0] 7",
        "JSON.ARRPOP popped",
        "JSON.SET popped $[0] 8",
    ];
    let range = mistake(&cluster, &mut client, &lines);
    let all = format!("JSON.MGET {} .", keys.join(" "));
    exits(1, &cluster, &format!("undo {range} --yes"));
    client.expect(&[(&all, r#"[[6,"x"] [1,"x",2] [1,"xy"] [1] [8,"x",2] [8]]"#)]);
    exits(0, &cluster, &format!("undo {range} --yes --with-work"));
    client.expect(&[(&all, r#"[[1,"x"] [1,"x"] [1,"x"] [1,"x"] [1,"x"] [1,"x"]]"#)]);
}

#[test]
fn no_write_to_a_document_chooses_its_lifetime() {
    let (cluster, mut client) = single_node(&[]);
    for write in ["JSON.ARRAPPEND d $ 2", "JSON.SET d $[0] 2", "JSON.ARRPOP d"] {
        send(&mut client, ["JSON.SET d $ [1]", "PEXPIREAT d 9000000000000"]);
        let range = mistake(&cluster, &mut client, &["PERSIST d"]);
        send(&mut client, [write]);
        let written = client.ask("JSON.GET d");
        exits(0, &cluster, &format!("undo {range} --yes"));
        client.expect(&[("PEXPIRETIME d", ":9000000000000"), ("JSON.GET d", &written)]);
    }
}
