//! When are two states of a node the same? When all is equal that decides what the node does next.
//! That is the `Debug` text of the whole node, and what a start would find on its disk.
//!
//! Some fields are left out, each for a reason. A new field of the product counts until it is named
//! here.

use raftkv_wal::Recovered;
use xxhash_rust::xxh3::xxh3_128;

/// Type and name.
pub type Field = (&'static str, &'static str);

/// They never change, each flush sets them anew, or people are their only readers.
const NEVER_MATTER: [Field; 14] = [
    ("Raft", "config"),
    ("Raft", "elections"),
    ("Raft", "heard_commit"),
    ("Persistence", "has_unsynced"),
    ("Stretches", "rules"),
    ("Stretches", "has_won_unsure"),
    ("LogEnds", "reported"),
    ("Node", "config"),
    ("Node", "tally"),
    ("Node", "search_steps"),
    ("Node", "log_growth"),
    ("Node", "audit"),
    ("Machine", "users"),
    ("Recovered", "torn_bytes"),
];

/// Clocks are free here: any number of ticks may pass at a node before the next event, so a
/// half-elapsed timeout allows what a new one allows. Both ends of the interval for timeouts are
/// equal, so the numbers that Raft draws mean nothing. What a leader has heard lately decides only
/// whether it gives up or refuses a change. No promise may depend on that.
const TIME: [Field; 16] = [
    ("Raft", "rng"),
    ("Raft", "election_elapsed_ticks"),
    ("Raft", "election_timeout_ticks"),
    ("Leadership", "heartbeat_elapsed_ticks"),
    ("Leadership", "quorum_elapsed_ticks"),
    ("Leadership", "catch_up_index"),
    ("Stretches", "ticks"),
    ("Stretches", "reviewed_index"),
    ("Stretches", "steady_ticks"),
    ("Progress", "silent_ticks"),
    ("Progress", "is_active"),
    ("Node", "now_ticks"),
    ("Node", "held_until_ticks"),
    ("Syncing", "skipped_at_ticks"),
    ("Backups", "used_until_ticks"),
    ("DiskHandover", "not_before_ticks"),
];

/// When a leader sends which part of its log to a follower. Here it may say every part at any time,
/// see `everything_to_say` in `replicas.rs`. So a follower may always get a heartbeat, whose early answer
/// is the same as that to a new round.
const FLOW: [Field; 6] = [
    ("Outbox", "answered"),
    ("Progress", "next_index"),
    ("Progress", "pace"),
    ("Progress", "has_answered"),
    ("Progress", "told_commit"),
    ("Progress", "owes_message"),
];

/// The vote of a term that has a leader, or is over.
pub const VOTE: [Field; 1] = [("HardState", "voted_for")];

/// How batches share the log on disk is left out: a start finds the same entries (`src/wal/tests/`).
/// `also` are more fields that do not count.
pub fn fingerprint(node: &str, on_disk: &Recovered, also: &[Field]) -> u128 {
    let on_disk = format!("{on_disk:?}");
    xxh3_128((shortened(node, also) + &shortened(&on_disk, also)).as_bytes())
}

/// `Debug` text without the fields that do not count.
fn shortened(text: &str, also: &[Field]) -> String {
    let (mut kept, mut types) = (String::with_capacity(text.len()), Vec::new());
    // Where the text begins that is neither kept nor left out yet, and the last word in it.
    let (mut begin, mut word, mut at) = (0, 0, 0);
    while let Some(byte) = text.as_bytes().get(at) {
        match byte {
            b'{' => types.push(text[word..at].trim_end()),
            b'}' => drop(types.pop()),
            b':' if does_not_count(types.last().copied().unwrap_or(""), &text[word..at], also) => {
                kept.push_str(&text[begin..at]);
                at += 1 + value_bytes(&text[at + 1..]);
                (begin, word) = (at, at);
                continue;
            }
            _ => {}
        }
        at += 1;
        if matches!(byte, b'{' | b'(' | b'[' | b',' | b':') || *byte == b' ' && word + 1 == at {
            word = at;
        }
    }
    kept + &text[begin..]
}

fn does_not_count(of: &str, field: &str, also: &[Field]) -> bool {
    NEVER_MATTER.iter().chain(&TIME).chain(&FLOW).chain(also).any(|known| *known == (of, field))
}

/// The length of the value that the text begins with.
fn value_bytes(text: &str) -> usize {
    let mut depth = 0;
    let end = text.bytes().position(|byte| {
        match byte {
            b'{' | b'[' | b'(' => depth += 1,
            b'}' | b']' | b')' if depth > 0 => depth -= 1,
            b'}' | b',' if depth == 0 => return true,
            _ => {}
        }
        false
    });
    end.unwrap_or(text.len())
}

#[test]
fn only_named_fields_are_left_out() {
    let text =
        "Node { raft: Raft { config: C { id: [1, 2] }, rng: Rng(7) }, rng: Rng(8), tally: 3 }";
    assert_eq!(shortened(text, &[]), "Node { raft: Raft { config, rng}, rng: Rng(8), tally}");
}
