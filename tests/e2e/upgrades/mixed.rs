//! Clusters whose nodes are of a release and of this version, with real processes. Writers and
//! `cltraft verify` work meanwhile, so a lost or doubled write shows.

use super::{
    ALL, COLLECTIONS_LEVEL, RELEASE_3D80ABB, RELEASE_5B691A0, RELEASE_A6C336AD, RELEASE_CC96E85,
    Release, Version, etcd_call,
};
use crate::support::load::{await_progress, check_told, with_writers};
use crate::support::processes::{Cluster, STEADY, await_condition, run, wait_for_exit};
use crate::support::redis_data::{contents, succeed, write_all_types};
use crate::support::resp::Resp;
use raftkv::kv::{FIRST_LEVEL, LARGE_LEVEL, MemberRequest, NEWEST_LEVEL, USERS_LEVEL};
use raftkv::protocol::binary::hello::VERSION_MAX;
use raftkv::wal::LEAVE_FILE;
use rustix::process::{Pid, Signal, kill_process};
use std::io::Read;
use std::process::{Child, Stdio};

/// Snapshots are frequent. So a node that was away, or has lost its disk, gets one from another version.
const FLAGS: [&str; 4] = ["--snapshot-log-bytes", "128KiB", "--segment-bytes", "64KiB"];
/// For tests whose clients retry after an election.
const SHORT_TIMEOUTS: [&str; 4] = ["--heartbeat", "50ms", "--election", "500ms"];
const JOINER: usize = 3;
/// The release that knows no users, leases or versions of keys.
const LEVEL_2: Version = Version::Released(RELEASE_CC96E85);

for_each_release!(
    #[ignore = "needs the releases: RAFTKV_RELEASES=$(scripts/releases.sh)"]
    nodes_are_upgraded_one_by_one_under_load,
    #[ignore = "needs the releases: RAFTKV_RELEASES=$(scripts/releases.sh)"]
    nodes_go_back_one_by_one_under_load,
    #[ignore = "needs the releases: RAFTKV_RELEASES=$(scripts/releases.sh)"]
    a_node_leaves_for_good_and_those_of_the_previous_release_remove_it,
    #[ignore = "needs the releases: RAFTKV_RELEASES=$(scripts/releases.sh)"]
    scripts_count_exactly_whichever_version_leads,
);

struct Mixed<'a> {
    cluster: &'a mut Cluster,
    versions: [Version; 4],
}

/// Below level 8, clients see an election as an error, so a busy machine must not cause one.
fn started(version: Version) -> Cluster {
    started_with(STEADY, version)
}

fn started_with(timeouts: [&str; 4], version: Version) -> Cluster {
    let mut cluster = Cluster::with_joiners(4, 3, &[timeouts, FLAGS].concat());
    ALL.iter().for_each(|node| version.start(&mut cluster, *node));
    cluster.await_voters(&ALL);
    cluster
}

/// Nodes of an older release can join a new cluster only if its members say so.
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

/// From one version to the other, node by node, with trouble in between.
fn changes_under_load(from: Version, to: Version) {
    let mut cluster = started_with(SHORT_TIMEOUTS, from);
    if let Version::Released(release) = to {
        agree(&cluster, release.level);
    }
    let judge = verify(&cluster, from);
    let told = with_writers(&mut cluster, |cluster| {
        let mut mixed = Mixed { cluster, versions: [from; 4] };
        mixed.change(0, to);
        mixed.trouble(to);
        mixed.change(1, to);
        mixed.trouble(from);
        mixed.all_lead();
        mixed.change(2, to);
    });
    check_verified(judge);
    check_told(&cluster, &told);
    cluster.await_same_applied();
    check_logs(&cluster);
}

fn nodes_are_upgraded_one_by_one_under_load(release: Release) {
    changes_under_load(Version::Released(release), Version::Current);
}

fn nodes_go_back_one_by_one_under_load(release: Release) {
    changes_under_load(Version::Current, Version::Released(release));
}

/// Once as a follower and once as the leader.
fn a_node_leaves_for_good_and_those_of_the_previous_release_remove_it(release: Release) {
    let mut cluster = started(Version::Released(release));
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

/// Node 0 is of the release. Release cc96e85 has no scripts, so its clients count with `INCR`.
fn scripts_count_exactly_whichever_version_leads(release: Release) {
    const ADD: &str = "local sum = (redis.call('get', 'sum') or 0) + 1 \
        redis.call('set', 'sum', sum) return sum";
    const RUNS: usize = 10;
    let released = Version::Released(release);
    let mut cluster = started(released);
    let mut mixed = Mixed { cluster: &mut cluster, versions: [released; 4] };
    [1, 2].into_iter().for_each(|node| mixed.replace(node, Version::Current));
    let long = "x".repeat(600_000);
    Resp::connect(&cluster, 0).expect(&[(&format!("MSET a {long} b {long}"), "+OK")]);
    let count = |node| {
        let mut client = Resp::connect(&cluster, node);
        let has_scripts = node > 0 || release != RELEASE_CC96E85;
        let mut sums = Vec::new();
        while sums.len() < RUNS {
            client.send(if has_scripts { &["EVAL", ADD, "0"] } else { &["INCR", "sum"] });
            let said = client.hear();
            match said.strip_prefix(':') {
                Some(sum) => sums.push(sum.parse::<usize>().expect("a number")),
                // A follower that runs its own scripts may lose to others every time.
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

fn await_field(cluster: &Cluster, node: usize, name: &str, value: &str) {
    await_condition(&format!("{name} of raft-{node} to be {value:?}"), || {
        cluster.info(node).is_some_and(|info| info.get(name).is_some_and(|is| is == value))
    });
}

#[test]
#[ignore = "needs the releases: RAFTKV_RELEASES=$(scripts/releases.sh)"]
fn versions_are_counted_after_the_upgrade_until_the_members_go_back() {
    let mut cluster = started(LEVEL_2);
    let mut mixed = Mixed { cluster: &mut cluster, versions: [LEVEL_2; 4] };
    Resp::connect(mixed.cluster, 0).expect(&[("SET a 1", "+OK"), ("SET a 2", "+OK")]);
    [0, 1].into_iter().for_each(|node| mixed.replace(node, Version::Current));
    let mut client = Resp::connect(mixed.cluster, 0);
    for (command, why) in [("STAT a", "are not counted"), ("RAFT LEVEL 4", "has an older version")]
    {
        let refused = client.ask(command);
        assert!(refused.contains(why), "{refused}");
    }
    mixed.replace(2, Version::Current);
    agree(mixed.cluster, USERS_LEVEL);
    client.expect(&[("SET a 3", "+OK")]);
    assert!(client.ask("STAT a").contains("version :2"));
    agree(mixed.cluster, FIRST_LEVEL);
    ALL.iter().for_each(|node| mixed.replace(*node, LEVEL_2));
    Resp::connect(mixed.cluster, 0).expect(&[("GET a", "3")]);
    check_logs(mixed.cluster);
}

#[test]
#[ignore = "needs the releases: RAFTKV_RELEASES=$(scripts/releases.sh)"]
fn users_come_after_the_upgrade_and_go_before_the_way_back() {
    let mut cluster = started(LEVEL_2);
    let mut mixed = Mixed { cluster: &mut cluster, versions: [LEVEL_2; 4] };
    [0, 1].into_iter().for_each(|node| mixed.replace(node, Version::Current));
    await_field(mixed.cluster, 0, "feature_level_held_back_by", "raft-2");
    let add = "ACL SETUSER app on nopass ~* +@all";
    let refused = Resp::connect(mixed.cluster, 0).ask(add);
    assert!(refused.contains("raft-2 has an older version"), "{refused}");
    mixed.replace(2, Version::Current);
    await_field(mixed.cluster, 0, "feature_level_held_back_by", "");
    assert_eq!(Resp::connect(mixed.cluster, 0).ask(add), "+OK");
    ALL.iter().for_each(|node| await_field(mixed.cluster, *node, "feature_level", "4"));
    // The leader takes a snapshot with the user, which the previous release could not read.
    let backup = mixed.cluster.data_dir(0).with_extension("backup");
    let words = ["backup", backup.to_str().expect("text")];
    let (status, _, errors) = run(&mut Version::Current.cltraft(mixed.cluster, &words));
    assert_eq!(status, Some(0), "{errors}");

    // An older node stays out, also with an empty folder.
    assert!(mixed.cluster.terminate(2).success());
    let folder = mixed.cluster.wipe(2);
    LEVEL_2.start(mixed.cluster, 2);
    await_condition("raft-2 to be refused", || {
        let spoken = format!("versions 4 to {VERSION_MAX} are spoken here, not 2 to 2");
        mixed.cluster.log(2).contains(&spoken)
    });
    mixed.cluster.kill(2);
    mixed.cluster.wipe(2);
    std::fs::rename(folder, mixed.cluster.data_dir(2)).expect("the folder is the test's own");
    mixed.start_node(2);
    mixed.cluster.await_voters(&ALL);

    Resp::connect(mixed.cluster, 0).expect(&[("ACL DELUSER app", ":1"), ("SET a 1", "+OK")]);
    ALL.iter().for_each(|node| await_field(mixed.cluster, *node, "feature_level", "2"));
    ALL.iter().for_each(|node| mixed.replace(*node, LEVEL_2));
    mixed.cluster.kill(0);
    mixed.cluster.wipe(0);
    mixed.start_node(0);
    mixed.cluster.await_voters(&ALL);
    Resp::connect(mixed.cluster, 0).expect(&[("GET a", "1"), ("SET a 2", "+OK")]);
    check_logs(mixed.cluster);
}

#[test]
#[ignore = "needs the releases: RAFTKV_RELEASES=$(scripts/releases.sh)"]
fn collections_come_after_the_upgrade_and_go_before_the_way_back() {
    let released = Version::Released(RELEASE_5B691A0);
    let source = Cluster::start(1, &[]);
    Resp::connect(&source, source.await_leader()).expect(&[("RPUSH restored a", ":1")]);
    let file = source.data_dir(0).with_extension("backup");
    let file = file.to_str().expect("text");
    assert_eq!(run(&mut Version::Current.cltraft(&source, &["backup", file])).0, Some(0));

    let mut cluster = started(released);
    let mut mixed = Mixed { cluster: &mut cluster, versions: [released; 4] };
    [0, 1].into_iter().for_each(|node| mixed.replace(node, Version::Current));
    for (leader, count) in [(2, ":1"), (1, ":2"), (0, ":3")] {
        let to = Some(format!("raft-{leader}"));
        mixed.cluster.client().member(MemberRequest::Transfer { to }).expect("it can lead");
        mixed.cluster.await_leader_among(&ALL);
        let mut client = Resp::connect(mixed.cluster, 0);
        let refused = client.ask("RPUSH jobs a");
        assert!(refused.starts_with('-') && refused.contains("older version"), "{refused}");
        let words = ["restore", "--replace", file];
        let (status, _, errors) = run(&mut Version::Current.cltraft(mixed.cluster, &words));
        assert!(status == Some(3) && errors.contains("need version 0.3.0"), "{errors}");
        client.expect(&[("INCR count", count), ("KEYS *", "[count]")]);
    }
    mixed.replace(2, Version::Current);
    ALL.iter().for_each(|node| await_field(mixed.cluster, *node, "feature_level_held_back_by", ""));
    let mut client = Resp::connect(mixed.cluster, 0);
    client.expect(&[("RPUSH jobs a", ":1"), ("SELECT 1", "+OK"), ("SET b 1", "+OK")]);
    agree(mixed.cluster, NEWEST_LEVEL);

    client.expect(&[("FLUSHDB", "+OK"), ("SELECT 0", "+OK"), ("LPOP jobs", "a")]);
    agree(mixed.cluster, LARGE_LEVEL);
    ALL.iter().for_each(|node| mixed.replace(*node, released));
    Resp::connect(mixed.cluster, 0).expect(&[("INCR count", ":4"), ("KEYS *", "[count]")]);
    check_logs(mixed.cluster);
}

fn await_same_digest(cluster: &Cluster) {
    cluster.await_same_applied();
    let digests = ALL.map(|node| cluster.info(node).expect("it answers")["digest"].clone());
    assert!(digests.iter().all(|digest| *digest == digests[0]), "{digests:?}");
}

/// Uses what has other results from level 8 on: writes to keys and fields that are due, watched keys
/// that end as they began, and consumers that find nothing.
fn use_collections(cluster: &Cluster, node: usize, prefix: &str) {
    let mut client = Resp::connect(cluster, node);
    write_all_types(&mut client, prefix, 200, true);
    let lines = "RPUSH @due a; PEXPIRE @due 1; RPUSH @due b; HSET @fields f 1 g 2; \
        HPEXPIRE @fields 1 FIELDS 1 f; HINCRBY @fields f 1; WATCH @queue @empty-stream; RPUSH @queue a; \
        LPOP @queue; XREADGROUP GROUP idle ann STREAMS @empty-stream >; MULTI; RPUSH @list z; EXEC; \
        DEL @due @fields";
    lines.split("; ").for_each(|line| drop(succeed(&mut client, &line.replace('@', prefix))));
}

/// It removes the field. A node of 0.3.0 that skipped it would diverge.
const HGETEX: &str = "HGETEX kept PXAT 1 FIELDS 1 f";

fn refuses_hgetex(cluster: &Cluster, node: usize) {
    let mut client = Resp::connect(cluster, node);
    succeed(&mut client, "HSET kept f 1");
    for lines in [
        &[HGETEX][..],
        &["EVAL return(redis.call('hgetex','kept','pxat',1,'fields',1,'f')) 0"],
        &["MULTI", HGETEX, "EXEC"],
        &["MULTI", "EVAL return(1) 0", HGETEX, "EXEC"],
    ] {
        let replies = client.pipeline(lines).join(" ");
        // A leader of 0.3.0 runs the script itself.
        let is_unknown = lines[0].starts_with("EVAL") && replies.contains("Unknown Redis command");
        let is_refused = replies.contains("`cltraft member level 8`; nothing was done");
        assert!(is_refused || is_unknown, "{lines:?}: {replies}");
        client.expect(&[("HGET kept f", "1")]);
    }
}

#[test]
#[ignore = "needs the releases: RAFTKV_RELEASES=$(scripts/releases.sh)"]
fn collections_work_beside_release_0_3_0_and_level_8_waits_for_its_last_member() {
    let released = Version::Released(RELEASE_A6C336AD);
    let mut cluster = started(released);
    let mut mixed = Mixed { cluster: &mut cluster, versions: [released; 4] };
    [0, 1].into_iter().for_each(|node| mixed.replace(node, Version::Current));
    for (leader, other, why) in [(0, 2, "raft-2 has an older version"), (2, 0, "are the levels")] {
        let to = Some(format!("raft-{leader}"));
        mixed.cluster.client().member(MemberRequest::Transfer { to }).expect("it can lead");
        assert_eq!(mixed.cluster.await_leader_among(&ALL), leader);
        ALL.iter()
            .for_each(|node| use_collections(mixed.cluster, *node, &format!("{leader}{node}-")));
        let refused = Resp::connect(mixed.cluster, leader).ask("RAFT LEVEL 8");
        assert!(refused.contains(why) && refused.ends_with("nothing was done"), "{refused}");
        [0, 1].into_iter().for_each(|node| refuses_hgetex(mixed.cluster, node));
        await_same_digest(mixed.cluster);
        // The node of the other version gets the leader's snapshot.
        mixed.cluster.kill(other);
        mixed.cluster.wipe(other);
        mixed.start_node(other);
        mixed.cluster.await_voters(&ALL);
        await_same_digest(mixed.cluster);
        assert_ne!(mixed.cluster.info(other).expect("it answers")["raft_snapshot_index"], "0");
    }
    mixed.replace(2, Version::Current);
    ALL.iter().for_each(|node| await_field(mixed.cluster, *node, "feature_level_held_back_by", ""));
    ALL.iter().for_each(|node| await_field(mixed.cluster, *node, "feature_level", "7"));
    ALL.iter().for_each(|node| refuses_hgetex(mixed.cluster, *node));
    agree(mixed.cluster, 8);
    Resp::connect(mixed.cluster, 1).expect(&[(HGETEX, "[1]"), ("EXISTS kept", ":0")]);
    use_collections(mixed.cluster, 0, "at-8-");
    let expected = contents(&mut Resp::connect(mixed.cluster, 0), true);

    agree(mixed.cluster, COLLECTIONS_LEVEL);
    ALL.iter().for_each(|node| mixed.replace(*node, released));
    assert_eq!(contents(&mut Resp::connect(mixed.cluster, 0), true), expected);
    mixed.cluster.await_same_applied();
    check_logs(mixed.cluster);
}

/// Requests of level 4 are forwarded in both directions, and applied alike by both versions.
#[test]
#[ignore = "needs the releases: RAFTKV_RELEASES=$(scripts/releases.sh)"]
fn users_leases_scripts_and_etcd_work_at_every_node_whichever_version_leads() {
    let released = Version::Released(RELEASE_3D80ABB);
    let mut cluster = started(released);
    Mixed { cluster: &mut cluster, versions: [released; 4] }.replace(0, Version::Current);
    let pairs = [0, 1].into_iter().flat_map(|leader| ALL.map(|node| (leader, node)));
    for ((leader, node), n) in pairs.zip(1..) {
        let to = Some(format!("raft-{leader}"));
        cluster.client().member(MemberRequest::Transfer { to }).expect("it can lead");
        cluster.await_leader_among(&ALL);
        Resp::connect(&cluster, node).expect(&[
            (&format!("ACL SETUSER user{n} on nopass ~* +@all"), "+OK"),
            (&format!("AUTH user{n} any"), "+OK"),
            (&format!("LEASE GRANT 1000 {n}"), &format!(":{n}")),
            (&format!("SET leased held LEASE {n}"), "+OK"),
            (&format!("LEASE KEEPALIVE {n}"), ":1000"),
            (&format!("LEASE REVOKE {n}"), ":1"),
            ("EVAL return(redis.call('incr',KEYS[1])) 1 counter", &format!(":{n}")),
        ]);
        let put = r#"{"key":"ZXRjZA==","value":"cHV0"}"#;
        etcd_call(&cluster, node, "kv/put", put);
        let found = etcd_call(&cluster, (node + 1) % 3, "kv/range", r#"{"key":"ZXRjZA=="}"#);
        assert!(found.contains(&format!(r#""version":"{n}""#)), "{found}");
    }
    cluster.await_same_applied();
    check_logs(&cluster);
}
