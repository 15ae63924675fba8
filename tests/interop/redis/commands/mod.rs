//! Sends the same commands to raftkv and to a real Valkey, in RESP2 and RESP3, and compares the replies.
//!
//! These are the edge cases; `differential/` sends random commands. If Valkey's reply has no fixed order,
//! its command goes into [`UNORDERED`].

mod cases;
mod reply;

use crate::support::processes::{Cluster, PATIENCE, STEADY};
use crate::support::valkey::Valkey;
use reply::{Connection, Reply};

/// Commands whose reply is an array in any order.
const UNORDERED: &[&str] = &["KEYS"];

/// Absolute expiry times begin here, later than any relative one ends. So they can be compared exactly.
const FAR_SECONDS: i64 = 5_000_000_000;

/// Both servers, with one connection to each.
struct Pair {
    ours: Connection,
    theirs: Connection,
    _servers: (Cluster, Valkey),
}

impl Pair {
    /// The connection is to a follower, so that every command also crosses the protocol between nodes.
    fn start() -> Self {
        let (cluster, valkey) = (Cluster::start(3, &STEADY), Valkey::start());
        let follower = (cluster.await_leader() + 1) % 3;
        let (ours, theirs) = (cluster.connect(follower), valkey.connect());
        Pair {
            ours: Connection::new(ours),
            theirs: Connection::new(theirs),
            _servers: (cluster, valkey),
        }
    }

    /// Runs the commands on empty stores. Describes the first difference, because later ones may only be
    /// its consequences.
    fn first_difference(&mut self, protocol: u8, commands: &[&str]) -> Option<Difference> {
        for side in [&mut self.ours, &mut self.theirs] {
            assert_eq!(side.ask("RESET"), Reply::Scalar("+RESET".to_owned()));
            assert!(matches!(side.ask(&format!("HELLO {protocol}")), Reply::Aggregate(..)));
            assert_eq!(side.ask("FLUSHALL"), Reply::Scalar("+OK".to_owned()));
        }
        let mut queued = Vec::new();
        for (index, command) in commands.iter().enumerate() {
            let (ours, theirs) = (self.ours.ask(command), self.theirs.ask(command));
            let name = command.split_whitespace().next().expect("a name").to_ascii_uppercase();
            if !agree(&name, &queued, &ours, &theirs) {
                return Some(Difference { index, ours, theirs });
            }
            match theirs {
                Reply::Scalar(text) if text == "+QUEUED" => queued.push(name),
                _ if ["EXEC", "DISCARD", "RESET"].contains(&name.as_str()) => queued.clear(),
                _ => {}
            }
        }
        None
    }
}

struct Difference {
    index: usize,
    ours: Reply,
    theirs: Reply,
}

impl Difference {
    fn describe(&self, commands: &[&str]) -> String {
        let last = commands[self.index.saturating_sub(12)..=self.index].join("; ");
        format!("{last}\n    raftkv: {:?}\n    Valkey: {:?}", self.ours, self.theirs)
    }
}

/// Whether two replies to the command `name` are the same, apart from order and the time that has passed.
fn agree(name: &str, queued: &[String], ours: &Reply, theirs: &Reply) -> bool {
    match (name, ours, theirs) {
        ("EXEC", Reply::Aggregate('*', ours), Reply::Aggregate('*', theirs)) => {
            let mut replies = queued.iter().zip(ours.iter().zip(theirs));
            [ours.len(), theirs.len()] == [queued.len(); 2]
                && replies.all(|(name, (ours, theirs))| agree(name, &[], ours, theirs))
        }
        (
            "TTL" | "PTTL" | "EXPIRETIME" | "PEXPIRETIME",
            Reply::Integer(ours @ 1..),
            Reply::Integer(theirs @ 1..),
        ) => {
            let per_second = if name.starts_with('P') { 1000 } else { 1 };
            let is_exact = name.ends_with("TIME") && theirs / per_second >= FAR_SECONDS;
            let tolerance = if is_exact { 0 } else { PATIENCE.as_secs() as i64 * per_second };
            (ours - theirs).abs() <= tolerance
        }
        _ if UNORDERED.contains(&name) => sorted(ours) == sorted(theirs),
        _ => ours == theirs,
    }
}

fn sorted(reply: &Reply) -> Reply {
    let mut reply = reply.clone();
    if let Reply::Aggregate(_, parts) = &mut reply {
        parts.sort();
    }
    reply
}

fn split(case: &str) -> Vec<&str> {
    case.split(';').map(str::trim).collect()
}

#[test]
#[ignore = "needs valkey-server"]
fn edge_cases_are_answered_as_by_valkey() {
    let (mut pair, mut failures) = (Pair::start(), Vec::new());
    for commands in cases::SAME.lines().filter(|line| !line.is_empty()).map(split) {
        failures.extend([2, 3].into_iter().find_map(|protocol| {
            let difference = pair.first_difference(protocol, &commands)?;
            Some(format!("RESP{protocol}: {}", difference.describe(&commands)))
        }));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
#[ignore = "needs valkey-server"]
fn documented_differences_from_valkey_exist() {
    let manual = include_str!("../../../../COMMANDS.md").replace('\n', " ");
    let mut pair = Pair::start();
    for (case, reason) in cases::DIFFERENT {
        assert!(manual.contains(reason), "COMMANDS.md does not say: {reason}");
        let commands = split(case);
        for protocol in [2, 3] {
            let index = pair.first_difference(protocol, &commands).map(|found| found.index);
            assert_eq!(index, Some(commands.len() - 1), "only the last reply differs: {case}");
        }
    }
}
