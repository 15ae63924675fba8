//! What operators do to a whole cluster, with real processes. They let it begin with a backup, see who
//! is missing after a scale, and save it if one node is left.

use crate::support::processes;
use crate::support::processes::{Cluster, await_condition, cltraft_at, run, wait_for_exit};
use std::fs::{self, File};
use std::io::Read;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

fn cltraft(cluster: &Cluster, nodes: &[usize], words: &[&str]) -> Command {
    let servers: Vec<String> = nodes.iter().map(|node| cluster.address(*node)).collect();
    cltraft_at(&servers.join(","), words)
}

fn text(path: &Path) -> &str {
    path.to_str().expect("the name is text")
}

/// A backup of another cluster, in a folder of this one.
fn backup_for(cluster: &Cluster) -> PathBuf {
    let old = Cluster::start(1, &[]);
    old.await_leader();
    let mut client = old.client();
    client.put(b"colour", b"blue").expect("it is written");
    client.put(b"size", b"large").expect("it is written");
    let file = cluster.data_dir(0).with_file_name("old.backup");
    let (status, _, said) = run(&mut cltraft(&old, &[0], &["backup", text(&file)]));
    assert_eq!(status, Some(0), "{said}");
    file
}

/// What the initContainer of a node runs.
fn begin(cluster: &Cluster, node: usize, file: &Path) -> Command {
    let (folder, name) = (cluster.data_dir(node), format!("raft-{node}"));
    let words = ["restore", "--data-dir", text(&folder), "--name", &name, text(file)];
    cltraft(cluster, &[0, 1, 2], &words)
}

fn spawn(command: &mut Command) -> Child {
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null());
    command.spawn().expect("the program starts")
}

fn told(mut child: Child) -> String {
    let status = wait_for_exit(&mut child);
    let mut told = String::new();
    child.stdout.take().expect("it is a pipe").read_to_string(&mut told).expect("it is text");
    assert!(status.success(), "{told}");
    told
}

/// Promise: A backup seeds at most one cluster.
#[test]
fn a_new_cluster_begins_with_a_backup_and_only_once() {
    let mut cluster = Cluster::stopped(3, &[]);
    let file = backup_for(&cluster);
    let first = spawn(&mut begin(&cluster, 0, &file));
    for node in [1, 2] {
        let told = told(spawn(&mut begin(&cluster, node, &file)));
        assert!(told.starts_with("nothing was done: only raft-0 begins"), "{told}");
        cluster.start_node(node);
    }
    let began = told(first);
    assert!(began.ends_with("raft-0 begins a new cluster with its 2 keys\n"), "{began}");
    cluster.start_node(0);
    cluster.await_voters(&[0, 1, 2]);
    // As in the cluster of the backup.
    assert_eq!(cluster.info(0).expect("it answers")["feature_level"], "14");
    let mut client = cluster.client();
    assert_eq!(client.get(b"colour").unwrap().value.as_deref(), Some(&b"blue"[..]));
    client.put(b"colour", b"red").expect("it is written");
    // The container starts again.
    cluster.terminate(0);
    let again = told(spawn(&mut begin(&cluster, 0, &file)));
    assert!(again.ends_with("has data already\n"), "{again}");
    // A year later, the disk is lost, and the backup is gone too.
    cluster.wipe(0);
    fs::remove_file(&file).expect("it is the test's own");
    let (status, later, said) = run(&mut begin(&cluster, 0, &file));
    assert_eq!(status, Some(0), "{later}{said}");
    assert_eq!(later, "nothing was done: raft-1 belongs to a cluster already\n");
    let founded = cluster.info(1).expect("it answers")["raft_cluster_id"].clone();
    cluster.start_node(0);
    cluster.await_voters(&[0, 1, 2]);
    for node in 0..3 {
        assert_eq!(cluster.info(node).expect("it answers")["raft_cluster_id"], founded);
    }
    assert_eq!(cluster.client().get(b"colour").unwrap().value.as_deref(), Some(&b"red"[..]));
}

/// The cluster lives on in raft-2, which is down. The two others have lost their disks.
/// Promise: A backup seeds at most one cluster.
#[test]
fn no_cluster_begins_while_a_founder_is_silent() {
    let mut cluster = Cluster::start(3, &[]);
    let file = backup_for(&cluster);
    cluster.await_leader();
    for node in [0, 1, 2] {
        cluster.kill(node);
    }
    cluster.wipe(0);
    cluster.wipe(1);
    cluster.start_node(1);
    await_condition("raft-1 to answer", || cluster.info(1).is_some());
    let (status, _, said) = run(begin(&cluster, 0, &file).args(["--timeout", "2s"]));
    assert_eq!(status, Some(3), "{said}");
    assert!(said.contains("no answer: raft-2: ") && said.contains("nothing was done"), "{said}");
    let waits = spawn(&mut begin(&cluster, 0, &file));
    cluster.start_node(2);
    let told = told(waits);
    // Once raft-1 is connected to raft-2, it knows, too.
    let expected = ["raft-2 belongs to a cluster already\n", "raft-1 knows a cluster already\n"];
    assert!(expected.iter().any(|end| told.ends_with(end)), "{told}");
}

/// All founders have lost their disks, and two members that joined later have the data.
/// Promise: A backup seeds at most one cluster.
#[test]
fn no_cluster_begins_while_later_members_have_one() {
    let all = [0, 1, 2, 3, 4];
    let mut cluster = Cluster::with_joiners(5, 3, &[]);
    let file = backup_for(&cluster);
    all.iter().for_each(|node| cluster.start_node(*node));
    cluster.await_voters(&all);
    all.iter().for_each(|node| cluster.kill(*node));
    [0, 1, 2].iter().for_each(|node| drop(cluster.wipe(*node)));
    all[1..].iter().for_each(|node| cluster.start_node(*node));
    for founder in [1, 2] {
        await_condition("the founders to meet a member", || {
            let info = cluster.info(founder).unwrap_or_default();
            info.get("peer_raft-3").is_some_and(|state| state == "connected")
        });
    }
    let told = told(spawn(&mut begin(&cluster, 0, &file)));
    assert_eq!(told, "nothing was done: raft-1 knows a cluster already\n");
}

/// Promise: A backup seeds at most one cluster.
#[test]
fn a_wrong_list_of_founders_begins_nothing() {
    let mut cluster = Cluster::stopped(3, &[]);
    let file = backup_for(&cluster);
    cluster.start_node(1);
    await_condition("raft-1 to answer", || cluster.info(1).is_some());
    let folder = cluster.data_dir(0);
    let words = ["restore", "--data-dir", text(&folder), "--name", "raft-0", text(&file)];
    for servers in [&[1][..], &[1, 0, 2], &[0, 2, 1]] {
        let (status, _, said) = run(&mut cltraft(&cluster, servers, &words));
        assert_eq!(status, Some(3), "{servers:?}: {said}");
        assert!(said.contains("the lowest number first; nothing was done"), "{said}");
    }
    // A cluster of one node has nobody to ask.
    let (status, told, said) = run(&mut cltraft(&cluster, &[0], &words));
    assert!(status == Some(0) && told.ends_with("with its 2 keys\n"), "{told}{said}");
}

fn names(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).expect("it is there");
    let name = |entry: fs::DirEntry| entry.file_name().to_string_lossy().into_owned();
    let mut names: Vec<String> =
        entries.map(|entry| name(entry.expect("it can be read"))).collect();
    names.sort();
    names
}

#[test]
fn a_backup_with_keep_removes_only_its_own_oldest() {
    let cluster = Cluster::start(1, &[]);
    cluster.await_leader();
    cluster.client().put(b"a", b"1").expect("it is written");
    let folder = cluster.data_dir(0).with_file_name("backups");
    fs::create_dir(&folder).expect("it is the test's own");
    let foreign = ["monday.backup", "raftkv-2001.backup"];
    let old = ["raftkv-20010101T000000Z.backup", "raftkv-20020101T000000Z.backup"];
    for name in foreign.iter().chain(&old) {
        fs::write(folder.join(name), "old").expect("it is the test's own");
    }
    // One process was killed, and another one is at work.
    fs::write(folder.join("raftkv-20030101T000000Z.backup.tmp"), "half").unwrap();
    let at_work = File::create(folder.join("raftkv-20040101T000000Z.backup.tmp")).unwrap();
    at_work.lock().expect("nobody else has it");
    let words = ["backup", "--keep", "2", text(&folder)];
    let (status, told, said) = run(&mut cltraft(&cluster, &[0], &words));
    assert_eq!((status, said.as_str()), (Some(0), ""), "{told}");
    let new = told.split(':').next().expect("a split has a first part");
    assert_eq!(run(&mut cltraft(&cluster, &[0], &["check", new])).0, Some(0));
    let left = names(&folder);
    let new = Path::new(new).file_name().and_then(|name| name.to_str()).expect("it has a name");
    let mut expected =
        vec![foreign[0], foreign[1], old[1], "raftkv-20040101T000000Z.backup.tmp", new];
    expected.sort_unstable();
    assert_eq!(left, expected);
}

/// `ulimit -f` counts in KiB, and stands for a full volume.
#[test]
fn a_backup_that_does_not_fit_leaves_the_old_ones_and_no_half() {
    let cluster = Cluster::start(1, &[]);
    cluster.await_leader();
    cluster.client().put(b"a", &[b'x'; 100_000]).expect("it is written");
    let folder = cluster.data_dir(0).with_file_name("backups");
    fs::create_dir(&folder).expect("it is the test's own");
    let old = "raftkv-20010101T000000Z.backup";
    fs::write(folder.join(old), "old").expect("it is the test's own");
    let command = cltraft(&cluster, &[0], &["backup", "--keep", "1", text(&folder)]);
    let mut limited = Command::new("sh");
    limited.args(["-c", "ulimit -f 50; exec \"$0\" \"$@\""]);
    limited.env_clear().arg(command.get_program()).args(command.get_args());
    let (status, told, said) = run(&mut limited);
    assert_eq!((status, told.as_str()), (Some(3), ""), "{said}");
    assert!(said.contains("no backup was made"), "{said}");
    assert_eq!(names(&folder), [old]);
}

/// Two of five members are gone for good, as after a scale-down. The client knows three, or one.
#[test]
fn status_names_members_that_it_was_not_told_of() {
    let mut cluster = Cluster::with_joiners(5, 3, &[]);
    for node in 0..5 {
        cluster.start_node(node);
    }
    cluster.await_voters(&[0, 1, 2, 3, 4]);
    let assert_a_line_each = |cluster: &Cluster| {
        let (_, table, _) = run(&mut cltraft(cluster, &[0, 1, 2], &["status"]));
        let names: Vec<_> = table.lines().filter_map(|line| line.split(' ').next()).collect();
        assert_eq!(names, ["NODE", "raft-0", "raft-1", "raft-2", "raft-3", "raft-4"], "{table}");
        let (_, why, _) = run(&mut cltraft(cluster, &[0], &["why"]));
        assert_eq!(why.lines().filter(|line| !line.starts_with(' ')).count(), 5, "{why}");
    };
    assert_a_line_each(&cluster);
    // Kubernetes asks the pods to stop, and they do.
    for node in [3, 4] {
        assert!(cluster.terminate(node).success());
    }
    assert_a_line_each(&cluster);
    for known in [&[0, 1, 2][..], &[0], &[1], &[2]] {
        await_condition("status to name both", || {
            let (status, _, said) = run(&mut cltraft(&cluster, known, &["status"]));
            let is_named = |name: &&str| {
                said.contains(&format!("warning: {name}: not connected for "))
                    && said
                        .contains(&format!("if it is gone for good: cltraft member remove {name}"))
            };
            let both = ["raft-3", "raft-4"].iter().all(is_named);
            assert_ne!(status, Some(3), "{said}");
            status == Some(1) && both
        });
    }
}

/// What `kubectl exec` runs: the pod's variables name the node and its folder.
fn recover(cluster: &Cluster, node: usize, accepted: &str) -> (Option<i32>, String, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_srvraft"));
    command.env_clear().env("MINOMBREPOD", format!("raft-{node}"));
    command.env("RAFTKV_DATA_DIR", cluster.data_dir(node)).env("RAFTKV_REPLICAS", "3");
    run(command.args(["recover", "--accept-loss-of", accepted]))
}

/// Two of three pods without volumes are gone, and others with empty folders have their names. The
/// folder of the third one ends with its pod, so nobody can stop it and work on the folder.
/// Promise: An operator who names the lost members can turn one directory into a cluster, atomically.
#[test]
fn a_running_survivor_becomes_a_cluster_when_it_is_told_what_is_lost() {
    let mut cluster = Cluster::start(3, &processes::QUICK);
    cluster.await_leader();
    cluster.client().put(b"colour", b"blue").expect("it is written");
    cluster.await_same_applied();
    let (status, _, said) = recover(&cluster, 2, "raft-0,raft-1");
    assert!(status == Some(1) && said.contains("raft-2 knows a leader"), "{said}");
    for node in [0, 1] {
        cluster.kill(node);
    }
    for node in [0, 1] {
        cluster.wipe(node);
        cluster.start_node(node);
    }
    // If raft-2 has led, it steps down only after an election timeout.
    await_condition("no leader", || cluster.info(2).is_some_and(|it| it["raft_leader"] == "-1"));
    let (status, _, said) = recover(&cluster, 2, "raft-0");
    assert!(status == Some(1) && said.contains("raft-1 would be given up"), "{said}");
    let (status, told, said) = recover(&cluster, 2, "raft-0,raft-1");
    assert_eq!(status, Some(0), "{said}");
    assert!(told.starts_with("raft-2 stops now."), "{told}");
    assert!(cluster.await_exit(2).success());
    // Kubernetes starts the container again.
    cluster.start_node(2);
    cluster.await_log(2, "of raft-2 alone, since index");
    cluster.await_voters(&[0, 1, 2]);
    assert_eq!(cluster.client().get(b"colour").unwrap().value.as_deref(), Some(&b"blue"[..]));
    // That was once.
    let founded = cluster.info(2).expect("it answers")["raft_cluster_id"].clone();
    cluster.terminate(2);
    cluster.start_node(2);
    cluster.await_voters(&[0, 1, 2]);
    assert_eq!(cluster.info(2).expect("it answers")["raft_cluster_id"], founded);
}
