//! Every order of events in a small world. The real `Replica` runs, and no event is left to chance.
//!
//! - `cargo test --test sim explore`: small worlds
//! - `EXPLORE="terms=3 writes=2" cargo test --profile sim --test sim explore::NAME`: a larger one
//!
//! If a rule is broken, the test prints the shortest list of events that leads there. The same command
//! finds the same list again.
//!
//! `replicas.rs` runs single nodes, `mail.rs` is the network, `search.rs` combines them, and
//! `rules.rs` has the promises.
//!
//! `terms` is the last term. The bootstrap is term 1, in which no leader works. The other bounds are
//! `writes`, `reads`, `restarts`, `wipes`, `additions`, `removals` and `overlaps`.
//! `scripts/nightly.sh` lists larger worlds that can be visited as a whole, in about 500 MiB.
//!
//! # Events
//!
//! - A message arrives: late, twice, after newer ones, or never.
//! - A node times out: it begins a new term, or only steps down.
//! - A process restarts, between two turns, or after its early messages and before the sync.
//! - With `overlaps`, the sync that a message causes stays in flight. Other nodes go on, also into new
//!   terms, and so many messages of any kind reach the node. Then the sync ends, or the power fails.
//! - The last voter loses its disk, and returns as another node.
//! - A client writes or reads at any node that believes it leads.
//! - An operator adds, promotes or removes a member.
//!
//! # What keeps the worlds small
//!
//! - Messages never leave the network, so a loss, a repetition or a delay is no event of its own. A
//!   state needs no visit if one with the same nodes and more messages had one.
//! - Older terms come first. A message of a newer term never leads to an event in an older one, so all
//!   events of older terms could have happened first, with the same result. When a term begins, all
//!   older messages, votes and leaders are dropped. At the end, the search checks that no old answer
//!   changes a node.
//! - Votes come before the work of the leader. A majority's votes are on disk by then, so nobody else
//!   can win the term, and it no longer matters who voted for whom. The search does not see a node that
//!   receives from the leader, restarts, and then votes in the same term.
//!
//! # What is left out without hiding anything
//!
//! - Numbers of ticks and random timeouts: a timeout may come at any time.
//! - When a leader sends which entries: it may send any part of its log at any time.
//! - Answers that change nothing at a node: they need not arrive.
//! - How batches share the log on disk: `src/wal/tests/` cuts every batch everywhere.
//! - Answers to pre-votes: everybody says yes. A node may change before it votes, so no promise depends
//!   on them.
//! - Which initial member acts first: they are alike.
//!
//! # What only the simulator covers
//!
//! - A read or a lost disk at a node in an older term, after a newer one has begun.
//! - Several inputs in one turn, and a tick or a client's request while a sync is in flight.
//! - The end of a read lease.
//! - Snapshots, forwarded requests, and a leader whose disk lags. So the planted bug
//!   `own_unsynced_entry_counted` is not found here.

mod drive;
mod fingerprint;
mod mail;
mod replicas;
mod rules;
mod search;

use raftkv_raft::node_id;
use replicas::{Input, Notices, next_life};
use search::{Bounds, explore};

/// The bounds that `EXPLORE` asks for, such as "terms=3 writes=2", and else these.
fn wished(mut bounds: Bounds) -> Bounds {
    for wish in std::env::var("EXPLORE").unwrap_or_default().split_whitespace() {
        let (name, count) = wish.split_once('=').unwrap_or((wish, ""));
        let count: u8 = count.parse().unwrap_or_else(|_| panic!("EXPLORE: {wish:?} has no number"));
        match name {
            "voters" => bounds.voters = count.into(),
            "terms" => bounds.terms = count.into(),
            "writes" => bounds.writes = count,
            "reads" => bounds.reads = count,
            "restarts" => bounds.restarts = count,
            "wipes" => bounds.wipes = count,
            "additions" => bounds.additions = count,
            "overlaps" => bounds.overlaps = count,
            "removals" => bounds.removals = count,
            _ => panic!("EXPLORE: there is no bound {name:?}"),
        }
    }
    bounds
}

#[test]
fn two_voters() {
    let small = Bounds { voters: 2, terms: 3, writes: 1, reads: 1, ..Bounds::default() };
    explore("two voters", &wished(small));
}

#[test]
fn three_voters() {
    let small = Bounds { voters: 3, terms: 2, writes: 1, ..Bounds::default() };
    explore("three voters", &wished(small));
}

#[test]
fn followers_commit() {
    let notices = Notices::Commits;
    let small = Bounds { voters: 3, terms: 2, writes: 1, notices, ..Bounds::default() };
    explore("followers commit", &wished(small));
}

#[test]
#[ignore = "takes about 2 GiB: .ci/simulators.sh runs it"]
fn a_follower_holds_a_lease() {
    let notices = Notices::CommitsAndLease;
    let small = Bounds { voters: 3, terms: 2, writes: 1, notices, ..Bounds::default() };
    explore("a follower's lease", &wished(small));
}

#[test]
#[ignore = "takes about 2 GiB: .ci/simulators.sh runs it"]
fn three_voters_in_two_terms() {
    let small = Bounds { voters: 3, terms: 3, ..Bounds::default() };
    explore("two terms", &wished(small));
}

#[test]
fn three_voters_and_a_power_cut() {
    let small = Bounds { voters: 3, terms: 2, restarts: 1, ..Bounds::default() };
    explore("a power cut", &wished(small));
}

#[test]
fn followers_answer_during_their_sync() {
    let small = Bounds { voters: 2, terms: 3, restarts: 1, overlaps: 2, ..Bounds::default() };
    explore("syncs in flight", &wished(small.clone()));
    // A third voter may learn of a term from its leader.
    explore(
        "a term in flight",
        &wished(Bounds { voters: 3, terms: 2, restarts: 0, overlaps: 1, ..small }),
    );
}

/// As many restarts as voters could lose a write.
/// Promise: With `everysec`, nothing is lost unless all voters lose power.
#[test]
fn voters_commit_from_memory() {
    let notices = Notices::Stretches;
    let small = Bounds { voters: 2, terms: 2, writes: 1, notices, ..Bounds::default() };
    explore("voters hold", &wished(small));
}

/// Promise: After a crash of all voters, one that is back without its data holds up no election, and
/// only what every voter has lost is lost.
#[test]
fn three_voters_crash_and_one_loses_its_data() {
    let (short, long) = (vec![2], vec![2, 2]);
    let crashed = Bounds {
        voters: 3,
        terms: 3,
        have_crashed: true,
        notices: Notices::Stretches,
        logs: vec![long.clone(), short.clone(), long.clone()],
        ..Bounds::default()
    };
    assert!(explore("a crash and an empty disk", &wished(Bounds { lost: 1, ..crashed.clone() })));
    let damaged = Bounds { damaged: 1, ..crashed.clone() };
    assert!(explore("a crash and a damaged disk", &wished(damaged)));
    let only_one_has_all = Bounds { logs: vec![short.clone(), short, long], ..crashed.clone() };
    assert!(explore("a crash", &only_one_has_all));
    assert!(!explore("a crash and two empty disks", &Bounds { lost: 2, ..crashed.clone() }));
    assert!(!explore("a crash and two damaged disks", &Bounds { damaged: 2, ..crashed }));
}

/// Figure 8 of the Raft paper begins like this: two leaders have written to their own logs only.
#[test]
fn three_voters_after_two_leaders() {
    let logs = vec![vec![2], vec![3], vec![]];
    let small = Bounds { voters: 3, logs, terms: 4, ..Bounds::default() };
    explore("after two leaders", &wished(small));
}

#[test]
fn a_node_joins() {
    let third = node_id(3, 1);
    let changes = vec![Input::Add(third), Input::Promote(third)];
    let small =
        Bounds { voters: 2, others: 1, terms: 2, changes, additions: 2, ..Bounds::default() };
    explore("a node joins", &wished(small));
}

#[test]
fn a_node_leaves() {
    let small = Bounds { voters: 3, terms: 2, removals: 1, ..Bounds::default() };
    explore("a node leaves", &wished(small));
}

/// With two voters, one node that does not know the change is enough for a second majority.
#[test]
fn one_of_two_nodes_leaves() {
    let small = Bounds { voters: 2, terms: 3, removals: 1, ..Bounds::default() };
    explore("one of two leaves", &wished(small));
}

#[test]
fn a_node_loses_its_disk() {
    let anew = next_life(node_id(3, 1));
    let changes = vec![Input::Add(anew), Input::Promote(anew)];
    let small = Bounds { voters: 3, terms: 2, wipes: 1, changes, ..Bounds::default() };
    explore("a disk is lost", &wished(small));
}

#[test]
fn empty_nodes_found_one_cluster() {
    let small = Bounds {
        others: 2,
        are_connected: true,
        terms: 1,
        wipes: 1,
        restarts: 1,
        ..Bounds::default()
    };
    explore("founding", &wished(small));
}

#[test]
fn two_new_disks_found_no_cluster_beside_the_data() {
    let small = Bounds { voters: 3, lost: 2, are_connected: true, terms: 1, ..Bounds::default() };
    explore("two new disks", &wished(small));
}
