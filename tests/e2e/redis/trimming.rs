//! Trimming streams with `~`. The numbers are those of Redis 8.8.

use crate::support::processes::{Cluster, STEADY};
use crate::support::resp::Resp;

/// Returns the length of the stream.
fn filled(client: &mut Resp, options: &str, count: usize, bytes: usize) -> String {
    client.ask("DEL s");
    let value = "v".repeat(bytes);
    let lines: Vec<_> = (1..=count).map(|id| format!("XADD s {options}{id}-1 f {value}")).collect();
    client.pipeline(&Vec::from_iter(lines.iter().map(String::as_str)));
    client.ask("XLEN s")
}

#[test]
fn a_stream_of_long_entries_stays_near_its_limit() {
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    let client = &mut Resp::connect(&cluster, 0);
    assert_eq!(filled(client, "MAXLEN ~ 5 ", 99, 5000), ":5");
    client.expect(&[("XTRIM s MINID ~ 98", ":3")]);
    assert_eq!(filled(client, "MAXLEN ~ 10 ", 250, 1), ":50");
    for (bytes, nodes, trimmed) in [(50, 1, ":0"), (100, 2, ":36"), (1000, 15, ":56")] {
        filled(client, "", 60, bytes);
        assert!(client.ask("XINFO STREAM s").contains(&format!("radix-tree-keys :{nodes} ")));
        client.expect(&[("XTRIM s MAXLEN ~ 1", trimmed)]);
    }
    filled(client, "", 250, 1);
    client.expect(&[("XTRIM s MAXLEN ~ 10 DELREF", ":240")]);
}
