//! Clusters whose nodes are of a release and of this version, with real processes. Writers and
//! `cltraft verify` work meanwhile, so a lost or doubled write shows.

use super::{ALL, PREVIOUS, Version, await_field};
use crate::support::load::{await_progress, check_told, with_writers};
use crate::support::processes::{Cluster, STEADY, wait_for_exit};
use crate::support::resp::Resp;
use raftkv_kv::{FLOOR_LEVEL, MemberRequest, NEWEST_LEVEL};
use raftkv_wal::LEAVE_FILE;
use rustix::process::{Pid, Signal, kill_process};
use std::io::Read;
use std::process::{Child, Stdio};

/// Snapshots are frequent. So a node that was away, or has lost its disk, gets one from another version.
const FLAGS: [&str; 4] = ["--snapshot-log-bytes", "128KiB", "--segment-bytes", "64KiB"];
/// For tests whose clients retry after an election.
const SHORT_TIMEOUTS: [&str; 4] = ["--heartbeat", "50ms", "--election", "500ms"];
const JOINER: usize = 3;
const RELEASED: Version = Version::Released(PREVIOUS);

struct Mixed<'a> {
    cluster: &'a mut Cluster,
    versions: [Version; 4],
}

fn started(version: Version) -> Cluster {
    started_with(STEADY, version)
}

fn started_with(timeouts: [&str; 4], version: Version) -> Cluster {
    let mut cluster = Cluster::with_joiners(4, 3, &[timeouts, FLAGS].concat());
    ALL.iter().for_each(|node| version.start(&mut cluster, *node));
    cluster.await_voters(&ALL);
    cluster
}

/// Waits until the logs and the states need no higher level.
fn agree(cluster: &Cluster, level: u16) {
    cluster.client().member(MemberRequest::Level { level }).expect("all members know it");
    ALL.iter().for_each(|node| await_field(cluster, *node, "feature_level", &level.to_string()));
}

impl Mixed<'_> {
    fn start_node(&mut self, node: usize) {
        self.versions[node].start(self.cluster, node);
    }

    /// Stops a node, and starts it as another version on the same folder.
    fn replace(&mut self, node: usize, version: Version) {
        assert!(self.cluster.terminate(node).success());
        self.versions[node] = version;
        self.start_node(node);
        self.cluster.await_voters(&ALL);
    }

    fn change(&mut self, node: usize, version: Version) {
        self.replace(node, version);
        self.goes_on();
    }

    fn goes_on(&self) {
        let leader = self.cluster.await_voters(&ALL);
        await_progress(self.cluster, leader);
    }

    /// The leader is killed, a follower loses its disk, and a node comes and goes.
    fn trouble(&mut self, joining: Version) {
        let leader = self.cluster.await_leader_among(&ALL);
        self.cluster.kill(leader);
        self.cluster.await_leader();
        self.start_node(leader);
        self.goes_on();

        let leader = self.cluster.await_leader_among(&ALL);
        let follower = (leader + 1) % 3;
        self.cluster.kill(follower);
        self.cluster.wipe(follower);
        self.start_node(follower);
        self.goes_on();

        self.versions[JOINER] = joining;
        self.start_node(JOINER);
        let leader = self.cluster.await_voters(&[0, 1, 2, JOINER]);
        await_progress(self.cluster, leader);
        let request = MemberRequest::Remove { name: format!("raft-{JOINER}") };
        self.cluster.client().member(request).expect("it is a member");
        self.cluster.kill(JOINER);
        self.cluster.wipe(JOINER);
        self.goes_on();
    }

    fn roll_with_trouble(&mut self, from: Version, to: Version) {
        self.change(0, to);
        self.trouble(to);
        self.change(1, to);
        self.trouble(from);
        self.all_lead();
        self.change(2, to);
    }

    fn await_level(&self, level: u16) {
        for node in ALL {
            await_field(self.cluster, node, "feature_level_agreed", &level.to_string());
        }
        self.goes_on();
    }

    /// Leadership goes to each node in turn, so both versions lead the other.
    fn all_lead(&self) {
        for node in ALL {
            let to = Some(format!("raft-{node}"));
            self.cluster.client().member(MemberRequest::Transfer { to }).expect("it can lead");
            self.goes_on();
        }
    }
}

fn check_logs(cluster: &Cluster) {
    for node in 0..cluster.size() {
        let log = cluster.log(node);
        for bad in ["differs", "ERROR", "panicked", "malformed", "damage"] {
            let line = log.lines().find(|line| line.contains(bad));
            assert_eq!(line, None, "raft-{node}");
        }
    }
}

/// Judges what clients see until it is asked to end.
fn verify(cluster: &Cluster, version: Version) -> Child {
    let mut command = version.cltraft(cluster, &["verify", "--clients", "4"]);
    let piped = command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    piped.spawn().expect("cltraft starts")
}

fn check_verified(mut verify: Child) {
    kill_process(Pid::from_child(&verify), Signal::INT).expect("it runs");
    let status = wait_for_exit(&mut verify);
    let mut said = String::new();
    verify.stdout.take().expect("it is piped").read_to_string(&mut said).expect("text");
    assert!(status.success() && said.starts_with("linearizable: "), "{status}: {said}");
    println!("{said}");
}

/// Starts the previous release at this level, and does this to it while clients work.
fn under_load(level: u16, work: impl Fn(&mut Mixed<'_>)) {
    let mut cluster = started_with(SHORT_TIMEOUTS, RELEASED);
    agree(&cluster, level);
    let judge = verify(&cluster, RELEASED);
    let told =
        with_writers(&mut cluster, |cluster| work(&mut Mixed { cluster, versions: [RELEASED; 4] }));
    check_verified(judge);
    check_told(&cluster, &told);
    cluster.await_same_applied();
    check_logs(&cluster);
}

#[test]
#[ignore = "needs the releases: RAFTKV_RELEASES=$(scripts/releases.sh)"]
fn nodes_are_upgraded_one_by_one_under_load() {
    under_load(FLOOR_LEVEL, |mixed| {
        mixed.roll_with_trouble(RELEASED, Version::Current);
        mixed.await_level(NEWEST_LEVEL);
    });
}

/// The hold outlasts leaders of the previous release, and their changes of the members.
#[test]
#[ignore = "needs the releases: RAFTKV_RELEASES=$(scripts/releases.sh)"]
fn nodes_go_back_one_by_one_under_load() {
    under_load(FLOOR_LEVEL, |mixed| {
        ALL.iter().for_each(|node| mixed.change(*node, Version::Current));
        mixed.await_level(NEWEST_LEVEL);
        agree(mixed.cluster, FLOOR_LEVEL);
        mixed.roll_with_trouble(Version::Current, RELEASED);
        ALL.iter().for_each(|node| mixed.change(*node, Version::Current));
        mixed.all_lead();
        mixed.await_level(FLOOR_LEVEL);
    });
}

/// Its first new node waits for the operator, or until it leads. Only the operator ends the hold.
#[test]
#[ignore = "needs the releases: RAFTKV_RELEASES=$(scripts/releases.sh)"]
fn a_cluster_below_the_floor_is_upgraded_and_goes_back_under_load() {
    for (request, last_level) in [
        (MemberRequest::Level { level: FLOOR_LEVEL }, NEWEST_LEVEL),
        (MemberRequest::Transfer { to: Some("raft-0".to_owned()) }, FLOOR_LEVEL),
    ] {
        under_load(FLOOR_LEVEL - 1, |mixed| {
            assert!(mixed.cluster.terminate(0).success());
            let leader = mixed.cluster.await_leader();
            mixed.versions[0] = Version::Current;
            mixed.start_node(0);
            let step = "run `cltraft member level 13`";
            mixed.cluster.await_log(0, step);
            let refusal = Resp::connect(mixed.cluster, 0).ask("SET a 1");
            assert!(refusal.starts_with("-LOADING") && refusal.contains(step), "{refusal}");
            await_progress(mixed.cluster, leader);
            mixed.cluster.client().member(request.clone()).expect("all members run");
            mixed.await_level(FLOOR_LEVEL);
            Resp::connect(mixed.cluster, 0).expect(&[("SET a 1 NX", "+OK")]);
            [1, 2].into_iter().for_each(|node| mixed.change(node, Version::Current));
            mixed.await_level(last_level);
            agree(mixed.cluster, FLOOR_LEVEL);
            ALL.iter().for_each(|node| mixed.change(*node, RELEASED));
        });
    }
}

/// Once as a follower and once as the leader.
#[test]
#[ignore = "needs the releases: RAFTKV_RELEASES=$(scripts/releases.sh)"]
fn a_node_leaves_for_good_and_those_of_the_previous_release_remove_it() {
    let mut cluster = started(RELEASED);
    for leads in [false, true] {
        cluster.start_node(JOINER);
        cluster.await_voters(&[0, 1, 2, JOINER]);
        let to = if leads { JOINER } else { 0 };
        let transfer = MemberRequest::Transfer { to: Some(format!("raft-{to}")) };
        cluster.client().member(transfer).expect("it takes over");
        assert_eq!(cluster.await_leader(), to);
        std::fs::write(cluster.data_dir(JOINER).join(LEAVE_FILE), "").expect("a new file");
        assert!(cluster.terminate(JOINER).success());
        cluster.await_voters(&ALL);
        assert_eq!(
            cluster.log(JOINER).matches("has left the cluster").count(),
            1 + usize::from(leads)
        );
    }
    check_logs(&cluster);
}

/// Node 0 is of the release.
#[test]
#[ignore = "needs the releases: RAFTKV_RELEASES=$(scripts/releases.sh)"]
fn scripts_count_exactly_whichever_version_leads() {
    const ADD: &str = "local sum = (redis.call('get', 'sum') or 0) + 1 \
        redis.call('set', 'sum', sum) return sum";
    const RUNS: usize = 10;
    let mut cluster = started(RELEASED);
    let mut mixed = Mixed { cluster: &mut cluster, versions: [RELEASED; 4] };
    [1, 2].into_iter().for_each(|node| mixed.replace(node, Version::Current));
    let long = "x".repeat(600_000);
    Resp::connect(&cluster, 0).expect(&[(&format!("MSET a {long} b {long}"), "+OK")]);
    let count = |node| {
        let mut client = Resp::connect(&cluster, node);
        let mut sums = Vec::new();
        while sums.len() < RUNS {
            client.send(&["EVAL", ADD, "0"]);
            let said = client.hear();
            match said.strip_prefix(':') {
                Some(sum) => sums.push(sum.parse::<usize>().expect("a number")),
                None => assert!(said.starts_with("-TRYAGAIN "), "{said}"),
            }
        }
        sums
    };
    let mut sums = Vec::new();
    for leader in [0, 1, 0] {
        let to = Some(format!("raft-{leader}"));
        cluster.client().member(MemberRequest::Transfer { to }).expect("it can lead");
        cluster.await_leader_among(&ALL);
        std::thread::scope(|scope| {
            let threads: Vec<_> = (0..9).map(|at| scope.spawn(move || count(at % 3))).collect();
            sums.extend(threads.into_iter().flat_map(|thread| thread.join().expect("no panic")));
        });
        Resp::connect(&cluster, 2).expect(&[
            ("EVAL return(redis.call('exists','a','b')) 0", ":2"),
            ("EVAL_RO return(redis.call('get','sum')) 0", &sums.len().to_string()),
        ]);
    }
    sums.sort_unstable();
    assert_eq!(sums, (1..=3 * 9 * RUNS).collect::<Vec<_>>());
    cluster.await_same_applied();
    check_logs(&cluster);
}
