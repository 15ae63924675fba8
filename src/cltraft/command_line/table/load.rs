//! Commands that send many requests.

use super::{CommandRow, option};

pub const BENCH: CommandRow = CommandRow {
    name: "bench",
    synonyms: &["benchmark"],
    forms: &[("", "measure throughput and latency")],
    options: &[
        option("clients", "N", "connections (16), all driven by one thread"),
        option("pipeline", "N", "requests in flight on each (1; 64 with --rate)"),
        option("duration", "TIME", "measured time (10s)"),
        option("warmup", "TIME", "time before that (1s)"),
        option("value-size", "BYTES", "size of a value (100)"),
        option("keys", "N", "different keys (10000)"),
        option("reads", "PERCENT", "share of linearizable reads (0)"),
        option("rate", "N", "open loop: N requests a second in all, whether answers come or not"),
        option("timeout", "TIME", "a request without an answer for this long has failed (10s)"),
        option("seed", "N", "seed for the choice of keys"),
    ],
    about: "\
Sends writes (and reads) to the leader, and measures throughput and latency. The keys bench/0,
bench/1 and so on are overwritten, and stay.

Without --rate the loop is closed: a connection sends the next requests when all of its answers
have come. So a server that stalls gets fewer requests. With --rate, latency counts from the
moment when a request should have been sent. So every request that had to wait shows the stall.
Failed requests are counted by kind, and not repeated. The exit status is 3 if none was
answered.
",
    examples: &[
        "cltraft bench --clients 100 --reads 90",
        "cltraft bench --rate 2000 --duration 1m --output json",
    ],
};

pub const VERIFY: CommandRow = CommandRow {
    name: "verify",
    synonyms: &["lincheck"],
    forms: &[("", "let many clients write and read, and check that it is linearizable")],
    options: &[
        option("clients", "N", "number of clients, each with one operation in flight (8)"),
        option("keys", "N", "fewer keys find more errors (5)"),
        option("duration", "TIME", "end after this time"),
        option(
            "timeout",
            "TIME",
            "an operation without an answer for this long has an unknown outcome (10s)",
        ),
        option("seed", "N", "seed for the operations; their times differ in each run"),
        option(
            "prefix",
            "TEXT",
            "the keys are TEXTk0.0 and so on (verify-RANDOM/); they are deleted at the end",
        ),
    ],
    about: "\
Many clients write, read, compare and set, increment and delete a few keys at the same time.
Meanwhile, a checker looks for an order of the operations in which every answer is right, and
each operation takes effect between its beginning and its end (it is linearizable). Kill nodes
meanwhile. Without --duration it runs until you stop it.

A line each second counts the operations: answered, of unknown outcome, not done, and checked.
It also counts windows of operations that were too unclear to decide.

If no such order exists, it prints the smallest part of the operations that proves it, and
marks the one that does not fit. It leaves the keys as they are, and exits with 1.
",
    examples: &["cltraft verify --duration 10m --clients 16"],
};

pub const DEMO: CommandRow = CommandRow {
    name: "demo",
    synonyms: &["try", "local"],
    forms: &[
        ("", "run three nodes on this machine, and the demo client"),
        ("node NODE", "run one node of the demo: one that was killed, or one that joins"),
    ],
    options: &[
        option("data-dir", "DIR", "for the data and the logs of the nodes (./raftkv-demo)"),
        option("port", "PORT", "port of raft-0 (6000); the others follow, and pages are 100 above"),
        option("tls", "", "nodes and client speak TLS, with new certificates"),
        option("interval", "TIME", "pause between a read and the next write (2s; 0: none)"),
        option("count", "N", "end after N writes and reads"),
    ],
    about: "\
Starts raft-0, raft-1 and raft-2 on 127.0.0.1, and runs the demo client, which writes, reads
back and verifies. Kill a node meanwhile. Ctrl-C stops everything, and the data stays. srvraft
must be in the same directory as cltraft, or on the PATH.

'demo node' runs one of raft-0 to raft-6 in the foreground. Give it the options of the demo.

The exit status is 1 if the client reads a wrong value, and 3 if a node does not start.
",
    examples: &["cltraft demo", "cltraft demo --tls --port 7000", "cltraft demo node raft-3"],
};
