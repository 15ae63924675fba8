//! Users of real clusters: what they may do, at every node, and from when on.

use crate::support::processes::forger::Forger;
use crate::support::processes::{Cluster, QUICK, await_condition, cltraft_at, run};
use crate::support::resp::Resp;
use raftkv_kv::Answer;
use raftkv_protocol::binary::client::{ReplyBody, ReplyFrame, RequestBody, RequestFrame};
use raftkv_protocol::binary::frame::put_frame;
use raftkv_protocol::binary::hello::Speaker;
use std::net::TcpStream;
use std::time::Instant;

const ALL: [usize; 3] = [0, 1, 2];
/// As `ACL GENPASS 128` makes them.
const ROOT: &str = "0123456789abcdef0123456789abcdef";
const APP: &str = "fedcba9876543210fedcba9876543210";

fn log_in(cluster: &Cluster, node: usize, name: &str, password: &str) -> Resp {
    let mut client = Resp::connect(cluster, node);
    assert_eq!(client.ask(&format!("AUTH {name} {password}")), "+OK");
    client
}

/// Makes a user `root` that may do everything, and locks `default`.
fn lock(client: &mut Resp) {
    client.expect(&[
        (&format!("ACL SETUSER root on >{ROOT} ~* &* +@all"), "+OK"),
        ("ACL SETUSER default off", "+OK"),
    ]);
}

/// Promise: A change of users holds everywhere once it is acknowledged.
#[test]
fn a_change_holds_at_all_nodes_and_for_open_connections() {
    let cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_leader();
    let mut open: Vec<Resp> = ALL.map(|node| Resp::connect(&cluster, node)).into();
    open.iter_mut()
        .for_each(|client| client.expect(&[("SET a 1", "+OK"), ("ACL WHOAMI", "default")]));
    // At a follower, too, the client's next command sees its change.
    let mut admin = Resp::connect(&cluster, (leader + 1) % 3);
    lock(&mut admin);
    for client in &mut open {
        let said = client.ask("SET a 2");
        // A node that is a moment behind is refused by the leader.
        assert!(said.starts_with("-NOAUTH"), "{said}");
    }
    let mut root: Vec<Resp> = ALL.map(|node| log_in(&cluster, node, "root", ROOT)).into();
    let rules = format!("ACL SETUSER app on >{APP} ~app:* %R~shared +@all -@admin -@dangerous");
    assert_eq!(root[0].ask(&rules), "+OK");
    let mut app = log_in(&cluster, 0, "app", APP);
    app.expect(&[
        ("SET app:1 x", "+OK"),
        ("GET shared", "(nil2)"),
        ("SET shared x", "-NOPERM No permissions to access a key"),
        ("MGET app:1 a", "-NOPERM No permissions to access a key"),
        ("FLUSHALL", "-NOPERM User app has no permissions to run the 'flushall' command"),
        ("ACL LIST", "-NOPERM User app has no permissions to run the 'acl|list' command"),
        (
            "RAFT REMOVE raft-0",
            "-NOPERM User app has no permissions to run the 'raft|remove' command",
        ),
        ("ACL WHOAMI", "app"),
    ]);
    assert_eq!(root[1].ask("ACL SETUSER app -set"), "+OK");
    await_condition("the change to be there", || app.ask("SET app:1 y").starts_with("-NOPERM"));
    // A node that is a moment behind is refused here, too.
    await_condition("an answer", || root[2].ask("GET app:1") == "x");
    assert_eq!(root[1].ask("CLIENT KILL USER app"), ":0", "it is at another node");
    assert_eq!(root[2].ask("ACL DELUSER app nobody"), ":1");
    assert!(app.is_over(), "its user is gone");
}

/// Promise: A restart never suspends authentication.
#[test]
fn users_survive_a_restart_a_snapshot_and_a_flush() {
    let flags = [&QUICK[..], &["--snapshot-log-bytes", "64KiB"]].concat();
    let mut cluster = Cluster::start(3, &flags);
    cluster.await_leader();
    lock(&mut Resp::connect(&cluster, 0));
    let mut root = log_in(&cluster, 0, "root", ROOT);
    let value = "v".repeat(50_000);
    for number in 0..10 {
        assert_eq!(root.ask(&format!("SET {number} {value}")), "+OK");
    }
    assert_eq!(root.ask("FLUSHALL"), "+OK");
    let users = root.ask("ACL LIST");
    ALL.iter().for_each(|node| cluster.kill(*node));
    ALL.iter().for_each(|node| cluster.start_node(*node));
    for node in ALL {
        await_condition("the node to accept", || TcpStream::connect(cluster.address(node)).is_ok());
        // Nobody gets in before the node knows its users again.
        let mut stranger = Resp::connect(&cluster, node);
        await_condition("the node to know its users", || {
            let said = stranger.ask("SET stranger 1");
            assert_ne!(said, "+OK");
            said.starts_with("-NOAUTH")
        });
        let mut root = log_in(&cluster, node, "root", ROOT);
        assert_eq!(root.ask("ACL LIST"), users);
        await_condition("a leader", || {
            let said = root.ask("EXISTS stranger");
            assert_ne!(said, ":1");
            said == ":0"
        });
    }
}

#[test]
fn a_transaction_and_a_session_do_no_more_than_their_commands() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let mut root = Resp::connect(&cluster, 0);
    let rules = format!("ACL SETUSER app on >{APP} ~app:* +@all -@admin -incr");
    assert_eq!(root.ask(&rules), "+OK");
    let mut app = log_in(&cluster, 0, "app", APP);
    let session = app.ask("SESSION OPEN");
    let no_key = "-NOPERM No permissions to access a key";
    let aborted = "-EXECABORT Transaction discarded because of previous errors.";
    app.expect(&[
        (&format!("SESSION {session} 1 SET app:a 1"), "+OK"),
        (&format!("SESSION {session} 2 SET b 1"), no_key),
        ("WATCH b", no_key),
        ("RANGE app:a app:b", "[app:a 1]"),
        ("RANGE a b", no_key),
        ("MULTI", "+OK"),
        ("SET b 1", no_key),
        ("EXEC", aborted),
        ("MULTI", "+OK"),
        ("SET app:a 2", "+QUEUED"),
    ]);
    assert_eq!(root.ask("ACL SETUSER app resetkeys"), "+OK");
    assert!(
        app.ask("EXEC").starts_with("-EXECABORT Transaction discarded because users have changed")
    );
    assert_eq!(root.ask("GET app:a"), "1");
}

/// Promise: A change of users holds everywhere once it is acknowledged.
#[test]
fn who_listens_hears_nothing_more_once_it_may_not() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let mut root = Resp::connect(&cluster, 0);
    let rules = format!("ACL SETUSER app on >{APP} ~app:* &news +@all");
    assert_eq!(root.ask(&rules), "+OK");
    let mut changes = log_in(&cluster, 0, "app", APP);
    assert_eq!(changes.ask("CHANGES"), "-NOPERM No permissions to access a key");
    assert!(changes.ask("CHANGES PREFIX app:").starts_with("[changes "));
    let mut news = log_in(&cluster, 0, "app", APP);
    assert_eq!(news.ask("SUBSCRIBE other"), "-NOPERM No permissions to access a channel");
    assert_eq!(news.ask("SUBSCRIBE news"), "[subscribe news :1]");
    assert_eq!(root.ask("ACL SETUSER app +@all"), "+OK");
    assert_eq!(root.ask("PUBLISH news x"), ":1", "it may listen still");
    assert_eq!(news.hear(), "[message news x]");
    assert_eq!(root.ask("ACL SETUSER app resetkeys resetchannels"), "+OK");
    assert!(news.is_over());
    changes.hear_all_text();
}

#[test]
fn a_wrong_password_costs_a_second() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    let made = client.ask("ACL GENPASS");
    assert_eq!(client.ask(&format!("ACL SETUSER app on >{made} +@all")), "+OK");
    let wrong = "-WRONGPASS invalid username-password pair or user is disabled.";
    assert_eq!(client.ask(&format!("AUTH app {APP}")), wrong);
    let since = Instant::now();
    assert_eq!(client.ask(&format!("AUTH app {made}")), "+OK");
    assert!(since.elapsed().as_millis() >= 900, "{:?}", since.elapsed());
    client.expect(&[("ACL WHOAMI", "app"), ("RESET", "+RESET"), ("ACL WHOAMI", "default")]);
    let log = client.ask("ACL LOG");
    assert!(
        log.starts_with("[[count :1 reason auth context toplevel object AUTH username app "),
        "{log}"
    );
}

#[test]
fn a_wrong_password_costs_a_second_in_every_protocol() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let mut admin = Resp::connect(&cluster, 0);
    assert_eq!(admin.ask(&format!("ACL SETUSER app on >{APP} +@all")), "+OK");
    let costs_a_second = |since: Instant| {
        assert!(since.elapsed().as_millis() >= 900, "{:?}", since.elapsed());
    };
    let speaker = Speaker::Client { name: "guesser".into() };
    let (mut client, _) = Forger::connect(&cluster, 0, speaker);
    let since = Instant::now();
    let replies = [ROOT, APP].map(|password| {
        let (user, password) = ("app".to_owned(), password.as_bytes().to_vec());
        let frame = RequestFrame { id: 1, body: RequestBody::LogIn { user, password } };
        let mut bytes = Vec::new();
        put_frame(&mut bytes, |out| frame.encode(out));
        client.send_bytes(&bytes);
        let payload = client.next_payload().expect("it answers");
        ReplyFrame::decode(&payload).expect("a reply").body
    });
    costs_a_second(since);
    assert!(matches!(replies[0], ReplyBody::Answer(Answer::Failed(_))), "{replies:?}");
    assert_eq!(replies[1], ReplyBody::LoggedIn);
    lock(&mut admin);
    let since = Instant::now();
    let guess = "GET /metrics HTTP/1.1\r\nHost: n\r\nAuthorization: Bearer guessed\r\n\r\n";
    let answers = cluster.nc(0, &format!("{guess}GET /livez HTTP/1.0\r\n\r\n"));
    costs_a_second(since);
    let statuses: Vec<&str> = answers.lines().filter(|line| line.starts_with("HTTP/")).collect();
    assert_eq!(statuses, ["HTTP/1.1 401 Unauthorized", "HTTP/1.1 200 OK"]);
}

/// Runs `cltraft` as this user. Returns its exit status, and all that it prints.
fn cltraft(cluster: &Cluster, user: Option<(&str, &str)>, words: &[&str]) -> (Option<i32>, String) {
    let mut command = cltraft_at(&cluster.address(0), words);
    if let Some((name, password)) = user {
        command.args(["--user", name]).env("RAFTKV_PASSWORD", password);
    }
    let (status, out, err) = run(&mut command);
    (status, out + &err)
}

/// Promise: All protocols and backups have the same users.
#[test]
fn cltraft_and_http_have_the_same_users() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let mut root = Resp::connect(&cluster, 0);
    let rules = format!("ACL SETUSER app on >{APP} ~app:* +@all -@admin -info");
    assert_eq!(root.ask(&rules), "+OK");
    lock(&mut root);
    let app = Some(("app", APP));
    assert_eq!(cltraft(&cluster, app, &["put", "app:a", "1"]).0, Some(0));
    assert_eq!(cltraft(&cluster, app, &["get", "app:a"]), (Some(0), "1\n".to_owned()));
    let bench = ["bench", "--clients", "2", "--warmup", "0", "--duration", "200ms"];
    let (status, said) = cltraft(&cluster, Some(("root", ROOT)), &bench);
    assert!(status == Some(0) && !said.contains("failed"), "{said}");
    for (user, words, why) in [
        (None, &["get", "app:a"][..], "NOAUTH"),
        (None, &["status"], "log in with --user"),
        (None, &["why"], "log in with --user"),
        (app, &["get", "b"], "NOPERM No permissions to access a key"),
        (app, &["member", "remove", "raft-0"], "'raft|remove' command"),
        (Some(("app", ROOT)), &["get", "app:a"], "WRONGPASS"),
    ] {
        let (status, said) = cltraft(&cluster, user, words);
        assert!(status == Some(3) && said.contains(why), "{words:?}: {status:?} {said}");
    }
    let http = |path: &str, header: &str| {
        let answer = cluster.nc(0, &format!("GET {path} HTTP/1.0\r\n{header}\r\n"));
        answer.split(' ').nth(1).expect("a status").to_owned()
    };
    assert_eq!(http("/livez", ""), "200");
    assert_eq!(http("/metrics", ""), "401");
    assert_eq!(http("/metrics", &format!("Authorization: Bearer {ROOT}\r\n")), "200");
    assert_eq!(http("/metrics", &format!("Authorization: Bearer {APP}\r\n")), "403");
    // `root:` and its password in base64.
    let basic = "cm9vdDowMTIzNDU2Nzg5YWJjZGVmMDEyMzQ1Njc4OWFiY2RlZg==";
    assert_eq!(http("/status.json", &format!("Authorization: Basic {basic}\r\n")), "200");
    assert_eq!(http("/metrics", "Authorization: Bearer guessed\r\n"), "401");
    // `ACL LOG` tells it of every protocol. The first one is the last one above.
    let log = log_in(&cluster, 0, "root", ROOT).ask("ACL LOG");
    for (user, object) in [("default", "AUTH"), ("app", "info"), ("app", "AUTH"), ("app", "b")] {
        assert!(log.contains(&format!("object {object} username {user} ")), "{log}");
    }
    assert!(cluster.log(0).contains("wrong password for user app from 127.0.0.1"));
}

/// Promise: All protocols and backups have the same users.
#[test]
fn a_backup_has_the_users_and_restores_them() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let mut root = Resp::connect(&cluster, 0);
    lock(&mut root);
    let mut root = log_in(&cluster, 0, "root", ROOT);
    assert_eq!(root.ask("SET a 1"), "+OK");
    let file = cluster.data_dir(0).with_extension("backup");
    let file = file.to_str().expect("text");
    assert_eq!(root.ask(&format!("ACL SETUSER app on >{APP} ~* +@all -@admin")), "+OK");
    let (status, said) = cltraft(&cluster, Some(("app", APP)), &["backup", file]);
    assert!(status == Some(3) && said.contains("'backup' command"), "{status:?} {said}");
    let (status, said) = cltraft(&cluster, Some(("root", ROOT)), &["backup", file]);
    assert_eq!(status, Some(0), "{said}");
    let other = Cluster::start(1, &QUICK);
    other.await_leader();
    let (status, said) = cltraft(&other, None, &["restore", file]);
    assert_eq!(status, Some(0), "{said}");
    assert!(Resp::connect(&other, 0).ask("GET a").starts_with("-NOAUTH"));
    let mut restored = log_in(&other, 0, "root", ROOT);
    assert_eq!(
        (restored.ask("GET a"), restored.ask("ACL LIST")),
        ("1".into(), root.ask("ACL LIST"))
    );
}

#[test]
fn a_restore_brings_back_no_password_and_no_user_unless_it_is_asked_to() {
    let cluster = Cluster::start(3, &crate::support::processes::STEADY);
    let leader = cluster.await_voters(&ALL);
    lock(&mut Resp::connect(&cluster, leader));
    let mut root = log_in(&cluster, leader, "root", ROOT);
    root.expect(&[("SET a 1", "+OK"), ("ACL SETUSER gone on >left +get", "+OK")]);
    let file = cluster.data_dir(0).with_extension("backup");
    let succeeds = |user, words: &[&str]| {
        let (status, said) =
            cltraft(&cluster, Some(user), &[words, &[file.to_str().unwrap()]].concat());
        assert_eq!(status, Some(0), "{words:?}: {said}");
        said
    };
    let await_login = |line: &str| {
        await_condition("raft-0 to know the login", || {
            Resp::connect(&cluster, 0).ask(line) == "+OK"
        });
    };
    await_login("AUTH gone left");
    succeeds(("root", ROOT), &["backup"]);
    root.expect(&[
        ("ACL DELUSER gone", ":1"),
        ("ACL SETUSER root resetpass >new", "+OK"),
        ("ACL SETUSER app on >app ~* +@all -acl", "+OK"),
    ]);
    await_login("AUTH app app");
    let users = root.ask("ACL LIST");
    for user in [("root", "new"), ("app", "app")] {
        for words in [&["restore"][..], &["restore", "--merge"], &["restore", "--replace"]] {
            root.expect(&[("DEL a", ":1")]);
            assert!(succeeds(user, words).contains("keeps its own users"));
            root.expect(&[("GET a", "1"), ("ACL LIST", &users)]);
        }
    }
    let words = ["restore", "--replace", "--with-users", file.to_str().unwrap()];
    let (status, said) = cltraft(&cluster, Some(("app", "app")), &words);
    assert!(status == Some(3) && said.contains("NOPERM"), "{said}");
    succeeds(("root", "new"), &words[..3]);
    log_in(&cluster, leader, "root", ROOT).expect(&[("ACL USERS", "[app default gone root]")]);
}

/// The way back for an operator who has lost the password.
#[test]
fn a_local_admin_may_do_everything_whatever_the_users_are() {
    let mut cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    assert_eq!(Resp::connect(&cluster, 0).ask("ACL SETUSER default off"), "+OK");
    assert!(Resp::connect(&cluster, 0).ask("ACL LIST").starts_with("-NOAUTH"));
    cluster.kill(0);
    let mut command = cluster.command(0);
    command.args(["--local-admin", "on"]);
    cluster.start_command(0, command);
    cluster.await_leader();
    let mut admin = Resp::connect(&cluster, 0);
    await_condition("the user to be repaired", || admin.ask("ACL SETUSER default on") == "+OK");
    cluster.kill(0);
    cluster.start_node(0);
    cluster.await_leader();
    assert_eq!(Resp::connect(&cluster, 0).ask("ACL WHOAMI"), "default");
}

#[test]
fn the_audit_names_who_has_done_what() {
    let mut cluster = Cluster::stopped(1, &QUICK);
    let file = cluster.data_dir(0).with_extension("audit");
    let mut command = cluster.command(0);
    command.arg("--audit").arg(&file).args(["--audit-writes", "on"]);
    cluster.start_command(0, command);
    cluster.await_leader();
    let mut root = Resp::connect(&cluster, 0);
    let rules = format!("ACL SETUSER app on >{APP} ~app:* +@all -@admin");
    assert_eq!(root.ask(&rules), "+OK");
    let mut app = log_in(&cluster, 0, "app", APP);
    assert_eq!(app.ask("SET app:a secret"), "+OK");
    assert!(app.ask("GET b").starts_with("-NOPERM"));
    let (status, _) = cltraft(&cluster, Some(("app", APP)), &["put", "app:b", "secret"]);
    assert_eq!(status, Some(0));
    let script = "return redis.call('set',KEYS[1],ARGV[1])";
    app.send(&["EVAL", script, "1", "app:c", "secret"]);
    assert_eq!(app.hear(), "+OK");
    assert!(app.ask("AUTH app wrong").starts_with("-WRONGPASS"));
    let audit = std::fs::read_to_string(&file).expect("the node writes it");
    let lines: Vec<&str> = audit.lines().collect();
    let expected = [
        (r#""event":"admin","user":"default""#, r#""what":"acl|setuser"}"#),
        (r#""event":"write","user":"app""#, r#""what":"set","key":"app:a"}"#),
        (r#""event":"denied","user":"app""#, r#""what":"key","key":"b"}"#),
        (r#""event":"write","user":"app""#, r#""what":"set","key":"app:b"}"#),
        (r#""event":"write","user":"app""#, r#""what":"eval","key":"app:c"}"#),
        (r#""event":"wrong password","user":"app""#, r#""what":"auth"}"#),
    ];
    assert_eq!(lines.len(), expected.len(), "{audit}");
    for (line, (begin, end)) in lines.iter().zip(expected) {
        assert!(line.contains(begin) && line.ends_with(end), "{line}");
    }
    assert!(!audit.contains("secret") && !audit.contains(APP));
}
