//! Losses that do not stay in memory.

use super::{command, last_index, send, single_node};
use crate::support::processes::run;
use std::process::Command;

#[test]
fn the_undo_of_a_flush_holds_the_data_only_once_and_follows_the_writes_since() {
    const COUNT: usize = 10_000;
    /// The data have 30 MiB.
    const LIMIT_KIB: usize = 56 * 1024;
    let (cluster, mut client) = single_node(&[]);
    let value = "v".repeat(1000);
    for command in ["SET key:# V", "RPUSH jobs #V", "HSET hash # V"] {
        let line = |n: usize| command.replace('#', &n.to_string()).replace('V', &value);
        send(&mut client, (0..COUNT).map(line));
    }
    let later = ["DEL key:7", "HDEL hash 5000", "HSET hash new 1", "RPUSH jobs new", "INCR count"];
    // The state that these writes give without a mistake. They are then taken back.
    send(&mut client, ["SET count 5"].iter().chain(&later[..4]));
    let expected = cluster.client().digest().unwrap().digest;
    send(&mut client, [format!("SET key:7 {value}"), format!("HSET hash 5000 {value}")]);
    send(&mut client, ["HDEL hash new", "RPOP jobs", "DECR count", "FLUSHALL"]);
    let undo = command(&cluster, &format!("undo {} --yes", last_index(&cluster)));
    send(&mut client, later);
    // A second run finds the data in the store and among the losses.
    for _ in 0..2 {
        let mut limited = Command::new("sh");
        limited.args(["-c", &format!("ulimit -d {LIMIT_KIB} && exec \"$@\""), "sh"]);
        let (status, out, error) = run(limited.arg(undo.get_program()).args(undo.get_args()));
        assert_eq!(status, Some(0), "{out}{error}");
        assert_eq!(cluster.client().digest().unwrap().digest, expected);
    }
}
