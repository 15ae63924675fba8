//! A change of users holds at once, and fails only what it forbids.

use crate::support::processes::{Cluster, sleep};
use crate::support::resp::Resp;
use std::time::Duration;

const WORK: [(&str, &str); 11] = [
    ("OBJECT ENCODING app:none", "(nil2)"),
    ("STRLEN app:none", ":0"),
    ("SETEX app:a 100 1", "+OK"),
    ("INCR app:a", ":2"),
    ("GET app:a", "2"),
    ("RPUSH app:list x", ":1"),
    ("LLEN app:list", ":1"),
    ("MULTI", "+OK"),
    ("LPOP app:list", "+QUEUED"),
    ("EXEC", "[x]"),
    ("EVAL return(redis.call('get',KEYS[1])) 1 app:a", "2"),
];

struct Scene {
    cluster: Cluster,
    follower: usize,
    admin: Resp,
    app: Resp,
}

impl Scene {
    fn new(rules: &str) -> Scene {
        let cluster = Cluster::start(3, &["--election", "1s"]);
        let leader = cluster.await_voters(&[0, 1, 2]);
        let follower = (leader + 1) % 3;
        let [mut admin, mut app] = [leader, follower].map(|it| Resp::connect(&cluster, it));
        admin.expect(&[(&format!("ACL SETUSER app on >one ~app:* {rules}"), "+OK")]);
        cluster.await_same_applied();
        app.expect(&[("AUTH app one", "+OK")]);
        Scene { cluster, follower, admin, app }
    }

    /// The follower reads the commands before it has applied the acknowledged change.
    fn after(&mut self, change: &str, commands: &[&str]) -> Vec<String> {
        self.cluster.pause(self.follower);
        assert!(!self.admin.ask(change).starts_with('-'), "{change}");
        self.app.send_at_once(commands);
        sleep(Duration::from_millis(10));
        self.cluster.resume(self.follower);
        commands.iter().map(|_| self.app.hear()).collect()
    }
}

/// Promise: A change of users holds everywhere once it is acknowledged.
#[test]
fn commands_that_stay_allowed_notice_no_change() {
    for rules in ["+@all", "+setex +@fast +object +@list +@transaction +eval"] {
        let mut scene = Scene::new(rules);
        for change in [
            "ACL SETUSER other on >x +@all",
            "ACL SETUSER other -get",
            "ACL DELUSER other",
            "ACL SETUSER app >two",
            "ACL SETUSER app <one",
            "ACL SETUSER app ~more:*",
            "ACL SETUSER app -lrem",
        ] {
            assert_eq!(scene.after(change, &WORK.map(|it| it.0)), WORK.map(|it| it.1), "{change}");
        }
    }
}

#[test]
fn a_node_that_lags_executes_nothing_that_an_acknowledged_change_forbids() {
    for (rule, command, error) in [
        ("-set", "SET app:a 1", "-NOPERM"),
        ("-get", "GET app:a", "-NOPERM"),
        ("-rpush", "RPUSH app:a 1", "-NOPERM"),
        ("resetkeys", "LLEN app:a", "-NOPERM"),
        ("-@scripting", "EVAL return(1) 0", "-NOPERM"),
        ("off", "SET app:a 1", "-NOAUTH"),
    ] {
        let mut scene = Scene::new("+@all");
        let said = scene.after(&format!("ACL SETUSER app {rule}"), &[command]);
        assert!(said[0].starts_with(error), "{rule}: {said:?}");
        scene.admin.expect(&[("DBSIZE", ":0")]);
    }
}

#[test]
fn a_queued_transaction_fails_only_if_it_has_lost_a_permission() {
    let mut scene = Scene::new("+@all");
    for (change, reply) in
        [("other on", "[:1]"), ("app -keys", "[:2]"), ("app -incr", "-EXECABORT")]
    {
        scene.app.expect(&[("MULTI", "+OK"), ("INCR app:n", "+QUEUED")]);
        scene.admin.expect(&[(&format!("ACL SETUSER {change}"), "+OK")]);
        scene.cluster.await_same_applied();
        assert!(scene.app.ask("EXEC").starts_with(reply), "{change}");
    }
}

#[test]
fn a_node_that_lags_refuses_nothing_that_an_acknowledged_change_allows() {
    let mut scene = Scene::new("+get");
    assert_eq!(scene.after("ACL SETUSER app +set", &["SET app:a 1"]), ["+OK"]);
    assert_eq!(scene.after("ACL SETUSER app >two", &["AUTH app two", "GET app:a"]), ["+OK", "1"]);
    assert!(scene.app.ask("DEL app:a").starts_with("-NOPERM"));
    assert!(scene.app.ask("AUTH app three").starts_with("-WRONGPASS"));
}

#[test]
fn a_blocking_read_notices_no_new_permission() {
    let mut scene = Scene::new("+@all");
    scene.app.expect(&[("XADD app:s 1 a b", "1-0")]);
    let said = scene.after("ACL SETUSER app ~more:*", &["XREAD BLOCK 0 STREAMS app:s 0"]);
    assert_eq!(said, ["[[app:s [[1-0 [a b]]]]]"]);
}

#[test]
fn a_deposed_leader_does_not_call_a_new_password_wrong() {
    let cluster = Cluster::start(3, &["--election", "1s"]);
    let old = cluster.await_voters(&[0, 1, 2]);
    let mut client = Resp::connect(&cluster, old);
    client.ask("DBSIZE");
    cluster.pause(old);
    client.send_line("AUTH app one");
    let new = cluster.await_leader_among(&[(old + 1) % 3, (old + 2) % 3]);
    Resp::connect(&cluster, new).expect(&[("ACL SETUSER app on >one", "+OK")]);
    cluster.resume(old);
    assert_eq!(client.hear(), "+OK");
}

#[test]
fn a_new_leader_that_has_yet_to_apply_a_change_fails_no_read() {
    let cluster = Cluster::start(5, &["--election", "2s"]);
    let old = cluster.await_voters(&[0, 1, 2, 3, 4]);
    let new = (old + 1) % 5;
    let [mut operator, mut client, mut admin] =
        [old, new, new].map(|it| Resp::connect(&cluster, it));
    client.expect(&[("SET price 1", "+OK")]);
    admin.expect(&[("GET price", "1")]);
    for other in (0..5).filter(|it| *it != new) {
        cluster.delay_link(old, other, Duration::from_secs(1));
    }
    client.send_at_once(&["GET price", "INCR visits"]);
    sleep(Duration::from_millis(50));
    admin.send_line("ACL SETUSER monitor on >secret");
    sleep(Duration::from_millis(50));
    operator.send_line(&format!("RAFT TRANSFER raft-{new}"));
    assert_eq!([client.hear(), client.hear(), admin.hear()], ["1", ":1", "+OK"]);
    assert_eq!(cluster.await_leader(), new);
}
