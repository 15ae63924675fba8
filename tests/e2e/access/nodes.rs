//! Which nodes are let in once clients must log in, and what their flags do to the password.

use crate::support::processes::forger::{Forger, member, stranger};
use crate::support::processes::{Cluster, STEADY, await_condition, run};
use crate::support::resp::Resp;
use raftkv_node::Standing;
use raftkv_protocol::binary::hello::HelloReply;
use std::fs;
use std::io::Read;
use std::net::TcpStream;

const ALL: [usize; 3] = [0, 1, 2];
const NO_PROOF: &str = "demands proof of nodes";
const IGNORED: &str = "a password of --requirepass is ignored";
/// Every change of members waits for an election timeout.
const TIMEOUTS: [&str; 4] = ["--heartbeat", "50ms", "--election", "1s"];

fn start(cluster: &mut Cluster, node: usize, flags: &[&str]) {
    let mut command = cluster.command(node);
    command.args(flags);
    fs::write(cluster.log_path(node), "").expect("the log is the test's own");
    cluster.start_command(node, command);
    cluster.await_log(node, "listens on");
}

fn restart(cluster: &mut Cluster, node: usize, flags: &[&str]) {
    cluster.kill(node);
    start(cluster, node, flags);
}

fn lose_disk(cluster: &mut Cluster, node: usize, flags: &[&str]) {
    cluster.kill(node);
    fs::remove_dir_all(cluster.data_dir(node)).expect("the directory is the test's own");
    start(cluster, node, flags);
}

fn file(cluster: &Cluster, text: &str) -> String {
    let path = cluster.data_dir(0).with_extension("password");
    fs::write(&path, text).expect("the file is the test's own");
    path.display().to_string()
}

/// The reply to the command, or the refusal of the login.
fn ask(cluster: &Cluster, node: usize, login: &str, command: &str) -> String {
    let mut client = Resp::connect(cluster, node);
    let reply = client.ask(&format!("AUTH {login}"));
    if reply == "+OK" { client.ask(command) } else { reply }
}

/// Waits until each of the nodes votes, and takes a write with this login.
pub(crate) fn await_serving(cluster: &Cluster, nodes: &[usize], login: &str) {
    for &node in nodes {
        await_condition(&format!("raft-{node} to vote, and to serve {login}"), || {
            let votes =
                |info: String| info.contains("role:leader") || info.contains("role:follower");
            TcpStream::connect(cluster.address(node)).is_ok()
                && ask(cluster, node, login, "SET a 1") == "+OK"
                && votes(ask(cluster, node, login, "INFO"))
        });
    }
}

fn is_wrong(cluster: &Cluster, node: usize, login: &str) -> bool {
    ask(cluster, node, login, "PING").starts_with("-WRONGPASS")
}

fn three(timeouts: &[&str], flags: &[&str]) -> Cluster {
    let mut cluster = Cluster::with_joiners(4, 3, timeouts);
    ALL.iter().for_each(|node| start(&mut cluster, *node, flags));
    cluster
}

/// Everybody may still run `INFO`, which the tests' helpers need.
fn require_logins(cluster: &Cluster, node: usize) {
    Resp::connect(cluster, node).expect(&[
        ("ACL SETUSER admin on >strong ~* &* +@all", "+OK"),
        ("ACL SETUSER shop on >weak ~* +@all -@admin", "+OK"),
        ("ACL SETUSER default reset on nopass +info", "+OK"),
    ]);
}

#[test]
fn a_new_node_needs_the_current_password() {
    let mut cluster = three(&STEADY, &["--requirepass", "old"]);
    await_serving(&cluster, &ALL, "old");
    assert_eq!(ask(&cluster, 0, "old", "CONFIG SET requirepass new"), "+OK");
    await_serving(&cluster, &ALL, "new");
    for password in ["", "other", "old"] {
        start(&mut cluster, 3, &["--requirepass", password]);
        for node in ALL {
            cluster.await_log(3, &format!("raft-{node} {NO_PROOF}"));
        }
        cluster.kill(3);
    }
    assert!(!ask(&cluster, 0, "new", "RAFT MEMBERS").contains("raft-3"));
    start(&mut cluster, 3, &["--requirepass", "new"]);
    await_serving(&cluster, &[3], "new");
}

#[test]
fn a_lost_disk_heals_with_the_flag_of_the_others_which_does_not_come_back() {
    let mut cluster = three(&TIMEOUTS, &["--requirepass", "old"]);
    await_serving(&cluster, &ALL, "old");
    assert_eq!(ask(&cluster, 0, "old", "CONFIG SET requirepass new"), "+OK");
    await_serving(&cluster, &ALL, "new");
    for password in ["", "other"] {
        lose_disk(&mut cluster, 0, &["--requirepass", password]);
        cluster.await_log(0, "give every node the same --requirepass");
    }
    restart(&mut cluster, 0, &["--requirepass", "old"]);
    cluster.await_log(0, IGNORED);
    await_serving(&cluster, &ALL, "new");
    assert!(is_wrong(&cluster, 0, "old"));
}

#[test]
fn with_users_only_an_administrator_adds_nodes_and_a_lost_disk_finds_such_a_leader() {
    let mut cluster = three(&TIMEOUTS, &[]);
    require_logins(&cluster, cluster.await_voters(&ALL));
    let flags = ["--join-password-file", &file(&cluster, "weak\n")];
    start(&mut cluster, 3, &flags);
    cluster.await_log(3, NO_PROOF);
    file(&cluster, "strong\n");
    restart(&mut cluster, 3, &flags);
    cluster.await_voters(&[0, 1, 2, 3]);
    restart(&mut cluster, 3, &[]);
    await_condition("raft-3 to lead", || {
        ask(&cluster, 1, "admin strong", "RAFT TRANSFER raft-3");
        cluster.await_leader() == 3
    });
    // With the flag it demands proof from its start, when it knows nothing of raft-3.
    for flags in [&[][..], &["--requirepass", "any"]] {
        lose_disk(&mut cluster, 0, flags);
        await_serving(&cluster, &[0], "admin strong");
    }
}

#[test]
fn a_members_name_at_another_address_needs_a_password() {
    let mut cluster = three(&TIMEOUTS, &[]);
    require_logins(&cluster, cluster.await_voters(&ALL));
    await_serving(&cluster, &ALL, "admin strong");
    cluster.kill(2);
    cluster.move_to(2, "127.0.0.2");
    start(&mut cluster, 2, &[]);
    cluster.await_log(2, "does not find this raft-2 at 127.0.0.1");
    lose_disk(&mut cluster, 2, &[]);
    cluster.await_log(2, "does not find this raft-2 at 127.0.0.1");
    let path = file(&cluster, "strong");
    restart(&mut cluster, 2, &["--join-password-file", &path]);
    await_serving(&cluster, &ALL, "admin strong");
    // The log has the new address, although `--peers` of the others has not.
    restart(&mut cluster, 2, &[]);
    await_serving(&cluster, &ALL, "admin strong");
}

#[test]
fn earlier_connections_stay_only_if_they_lead_to_members() {
    let mut cluster = three(&STEADY, &[]);
    cluster.await_voters(&ALL);
    let absent = member(&cluster, 2, &cluster.info(2).expect("it answers"));
    cluster.kill(2);
    let leader = cluster.await_leader();
    let speakers = [absent, stranger(7, Standing::Empty)];
    let earlier = speakers.clone().map(|speaker| Forger::connect(&cluster, 0, speaker));
    let disconnects = |cluster: &Cluster| cluster.log(0).matches("raft-1 is disconnected").count();
    let before = disconnects(&cluster);
    require_logins(&cluster, 1 - leader);
    for (forger, reply) in earlier {
        assert!(matches!(reply, HelloReply::Welcome(_)));
        forger.await_end();
    }
    await_serving(&cluster, &[0, 1], "admin strong");
    assert_eq!(disconnects(&cluster), before);
    for speaker in speakers {
        let (_, reply) = Forger::connect(&cluster, 0, speaker);
        assert!(matches!(reply, HelloReply::Refused(_)), "{reply:?}");
    }
    start(&mut cluster, 2, &[]);
    await_serving(&cluster, &ALL, "admin strong");
}

#[test]
fn a_node_demands_proof_before_it_has_applied_its_log() {
    let mut cluster = three(&TIMEOUTS, &[]);
    let leader = cluster.await_voters(&ALL);
    Resp::connect(&cluster, leader).expect(&[("CONFIG SET requirepass secret", "+OK")]);
    await_serving(&cluster, &ALL, "secret");
    ALL.iter().for_each(|node| cluster.kill(*node));
    let follower = (leader + 1) % 3;
    start(&mut cluster, follower, &[]);
    start(&mut cluster, 3, &[]);
    cluster.await_log(3, NO_PROOF);
    start(&mut cluster, leader, &[]);
    await_serving(&cluster, &[leader, follower], "secret");
}

#[test]
fn a_changed_flag_changes_the_password_and_an_unchanged_one_does_not() {
    let mut cluster = three(&TIMEOUTS, &["--requirepass", "first"]);
    await_serving(&cluster, &ALL, "first");
    cluster.kill(2);
    restart(&mut cluster, 1, &["--requirepass", "second"]);
    await_serving(&cluster, &[0, 1], "second");
    start(&mut cluster, 2, &["--requirepass", "first"]);
    cluster.await_log(2, IGNORED);
    await_serving(&cluster, &ALL, "second");
    assert!(ALL.iter().all(|node| is_wrong(&cluster, *node, "first")));
    restart(&mut cluster, 1, &["--requirepass", "first"]);
    await_serving(&cluster, &ALL, "first");
    assert!(ALL.iter().all(|node| is_wrong(&cluster, *node, "second")));
}

#[test]
fn a_password_is_rolled_back_by_a_variable_and_by_a_file_without_a_restart() {
    let mut cluster = three(&TIMEOUTS, &["--requirepass", "first"]);
    await_serving(&cluster, &ALL, "first");
    for password in ["second", "first"] {
        cluster.kill(0);
        let mut command = cluster.command(0);
        command.env("RAFTKV_REQUIREPASS", password);
        fs::write(cluster.log_path(0), "").expect("the log is the test's own");
        cluster.start_command(0, command);
        cluster.await_log(0, "now has the password of --requirepass");
        await_serving(&cluster, &ALL, password);
    }
    let path = file(&cluster, "second");
    restart(&mut cluster, 1, &["--requirepass-file", &path]);
    await_serving(&cluster, &ALL, "second");
    file(&cluster, "first");
    await_serving(&cluster, &ALL, "first");
    assert!(is_wrong(&cluster, 2, "second"));
}

#[test]
fn two_lines_of_a_file_overlap() {
    let mut cluster = Cluster::stopped(2, &TIMEOUTS);
    let flags = ["--requirepass-file", &file(&cluster, "# nothing yet\n")];
    let (status, _, said) = run(cluster.command(0).args(flags));
    assert!(status == Some(2) && said.contains("has 0 passwords"), "{said}");
    file(&cluster, "old\n");
    (0..2).for_each(|node| start(&mut cluster, node, &flags));
    await_serving(&cluster, &[0, 1], "old");
    file(&cluster, "old\nnew\n");
    restart(&mut cluster, 1, &flags);
    await_serving(&cluster, &[0, 1], "new");
    await_serving(&cluster, &[0, 1], "old");
    file(&cluster, "new\n");
    await_condition("the old password to end without a restart", || is_wrong(&cluster, 0, "old"));
    await_serving(&cluster, &[0, 1], "new");
    // A client was forgotten, so the overlap begins again.
    await_condition("raft-1 to have read the file", || {
        let history =
            fs::read_to_string(cluster.data_dir(1).join("passwords")).expect("it is there");
        history.lines().nth(1).is_some_and(|setting| setting.matches('#').count() == 1)
    });
    file(&cluster, "old\nnew\n");
    restart(&mut cluster, 1, &flags);
    await_serving(&cluster, &[0, 1], "old");
}

#[test]
fn an_empty_node_hears_of_its_cluster_from_a_member_whose_address_it_lacks() {
    let flags = ["--requirepass", "secret"];
    let mut cluster = Cluster::with_joiners(3, 2, &TIMEOUTS);
    ALL.iter().for_each(|node| start(&mut cluster, *node, &flags));
    await_serving(&cluster, &ALL, "secret");
    cluster.kill(1);
    lose_disk(&mut cluster, 0, &[&flags[..], &["--log-level", "debug"]].concat());
    cluster.await_log(0, "raft-2 is connected");
}

#[test]
fn a_login_with_a_replaced_password_ends_when_its_node_has_caught_up() {
    let mut cluster = three(&STEADY, &["--requirepass", "old"]);
    await_serving(&cluster, &ALL, "old");
    assert_eq!(ask(&cluster, 2, "old", "SAVE"), "+OK");
    cluster.kill(2);
    let mut earlier = Resp::connect(&cluster, 0);
    earlier.expect(&[("AUTH old", "+OK"), ("CONFIG SET requirepass new", "+OK")]);
    await_serving(&cluster, &[0, 1], "new");
    earlier.expect(&[("GET a", "1")]);
    (0..2).for_each(|node| cluster.kill(node));
    start(&mut cluster, 2, &[]);
    let mut stream = cluster.connect(2);
    Resp::over(stream.try_clone().expect("a second handle")).expect(&[("AUTH old", "+OK")]);
    start(&mut cluster, 0, &[]);
    await_serving(&cluster, &[0, 2], "new");
    assert_eq!(stream.read(&mut [0]).expect("the connection is closed"), 0);
}

#[test]
fn a_restarted_node_accepts_a_member_that_has_moved_with_its_data() {
    for password in ["", "secret"] {
        let flags = ["--requirepass", password];
        // An open cluster takes any password.
        let login = "default secret";
        let mut cluster = three(&TIMEOUTS, &flags);
        await_serving(&cluster, &ALL, login);
        assert_eq!(ask(&cluster, 0, login, "ACL SETUSER shop on >weak +get"), "+OK");
        await_serving(&cluster, &ALL, login);
        ALL.iter().for_each(|node| cluster.kill(*node));
        start(&mut cluster, 0, &flags);
        cluster.move_to(2, "127.0.0.2");
        start(&mut cluster, 2, &flags);
        await_serving(&cluster, &[0, 2], login);
    }
}

#[test]
fn a_node_of_an_open_cluster_finds_a_leader_that_has_joined_while_it_was_down() {
    let login = "default secret";
    let mut cluster = three(&TIMEOUTS, &[]);
    cluster.await_voters(&ALL);
    cluster.kill(0);
    start(&mut cluster, 3, &[]);
    await_serving(&cluster, &[1, 2, 3], login);
    await_condition("raft-3 to lead", || {
        ask(&cluster, 1, login, "RAFT TRANSFER raft-3");
        cluster.await_leader() == 3
    });
    start(&mut cluster, 0, &["--requirepass", "secret"]);
    cluster.await_log(0, "now has the password of --requirepass");
}

#[test]
fn the_first_start_after_an_upgrade_tells_a_new_password_from_a_replaced_one() {
    let mut cluster = Cluster::stopped(2, &TIMEOUTS);
    let upgrade = |cluster: &mut Cluster, flags: &[&str]| {
        cluster.kill(0);
        fs::remove_file(cluster.data_dir(0).join("passwords")).expect("older releases lack it");
        start(cluster, 0, flags);
    };
    (0..2).for_each(|node| start(&mut cluster, node, &["--requirepass", "first"]));
    await_serving(&cluster, &[0], "first");
    upgrade(&mut cluster, &["--requirepass", "second"]);
    await_serving(&cluster, &[0], "second");
    for command in ["PING", "SAVE"] {
        assert!(ask(&cluster, 0, "second", command).starts_with('+'));
        upgrade(&mut cluster, &["--requirepass", "first"]);
        cluster.await_log(0, IGNORED);
    }
    let path = file(&cluster, "second\nthird\n");
    upgrade(&mut cluster, &["--requirepass-file", &path]);
    await_serving(&cluster, &[0], "third");
    await_serving(&cluster, &[0], "second");
}
