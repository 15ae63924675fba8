//! Scripts and transactions near the memory limit, which have to copy what they touch.

use crate::support::processes::{Cluster, STEADY};
use crate::support::resp::Resp;

fn start() -> (Cluster, Resp) {
    let cluster = Cluster::start(1, &[&STEADY[..], &["--memory-limit", "128MiB"]].concat());
    let client = Resp::connect(&cluster, cluster.await_leader());
    (cluster, client)
}

/// Sends the command for each number, and returns the last reply.
fn for_each(client: &mut Resp, count: usize, command: impl Fn(usize) -> String) -> String {
    let (numbers, mut replies) = (Vec::from_iter(0..count), Vec::new());
    for part in numbers.chunks(100) {
        let commands: Vec<String> = part.iter().map(|number| command(*number)).collect();
        replies = client.pipeline(&commands.iter().map(String::as_str).collect::<Vec<_>>());
    }
    replies.pop().expect("there was a command")
}

#[test]
fn a_script_reads_and_deletes_more_short_values_than_it_could_copy() {
    let ((_cluster, mut client), value) = (start(), "v".repeat(4000));
    assert_eq!(for_each(&mut client, 9000, |key| format!("SET {key} {value}")), "+OK");
    let sum = |call| format!("for i = 0, 8999 do n = n + redis.call('{call}', i) end");
    let script = format!("local n = 0 {} {} return n", sum("exists"), sum("del"));
    client.send(&["EVAL", &script, "0"]);
    assert_eq!([client.hear(), client.ask("DBSIZE")], [":18000", ":0"]);
}

#[test]
fn a_transaction_that_would_copy_every_tree_is_refused_and_its_commands_work_alone() {
    const HASHES: usize = 13_000;
    let (_cluster, mut client) = start();
    let fields: String = (0..13).map(|field| format!(" {field} {}", "v".repeat(300))).collect();
    assert_eq!(for_each(&mut client, HASHES, |key| format!("HSET {key}{fields}")), ":13");
    client.expect(&[("MULTI", "+OK")]);
    for_each(&mut client, HASHES, |key| format!("HDEL {key} 0 12"));
    assert!(client.ask("EXEC").contains("OOM"));
    assert_eq!(for_each(&mut client, HASHES, |key| format!("HDEL {key} 0 12")), ":2");
}

#[test]
fn pipelined_hgets_have_the_replies_of_single_ones() {
    let (_cluster, mut client) = start();
    for_each(&mut client, 1000, |field| format!("HSET tree {field} v"));
    client.pipeline(&[
        "HSET small 1 a",
        "HSET timed 1 b",
        "HEXPIRE timed 900 FIELDS 1 1",
        "SADD set 1",
        "SET text 1",
    ]);
    let keys = ["small", "timed", "tree", "none", "set", "text"];
    let commands =
        keys.map(|key| [format!("HGET {key} 1"), format!("hget {key} no"), format!("GET {key}")]);
    let commands: Vec<&str> = commands.iter().flatten().map(String::as_str).collect();
    let alone: Vec<String> = commands.iter().map(|command| client.ask(command)).collect();
    assert_eq!([&alone[0], &alone[3], &alone[6]], ["a", "b", "v"]);
    assert_eq!(client.pipeline(&commands), alone);
}
