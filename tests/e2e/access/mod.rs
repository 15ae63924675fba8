//! Permissions and tokens, across protocols and nodes.

mod deleted_values;
mod hashes;
pub(crate) mod nodes;
mod permissions;
mod redis_port;
mod strangers;
mod unauthenticated;

use crate::support::processes::forger::Forger;
use crate::support::processes::{Cluster, STEADY, await_condition};
use crate::support::resp::Resp;
use raftkv_kv::hex;
use ring::hmac;
use std::io::{Read, Write};

const PASSWORD: &str = "0123456789abcdef0123456789abcdef";

fn encoded(text: &str) -> String {
    raftkv_util::base64::encode(text.as_bytes())
}

/// One call of etcd's API, as JSON. Returns the whole response. An empty token is not sent.
fn call(cluster: &Cluster, node: usize, token: &str, path: &str, body: &str) -> String {
    let token =
        if token.is_empty() { String::new() } else { format!("Authorization: {token}\r\n") };
    let request = format!(
        "POST /v3/{path} HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json\r\n{token}\
         Connection: close\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let (mut stream, mut response) = (cluster.connect(node), String::new());
    stream.write_all(request.as_bytes()).expect("the node reads");
    stream.read_to_string(&mut response).expect("the node answers");
    response
}

fn token(cluster: &Cluster, node: usize, user: &str) -> String {
    let body = format!(r#"{{"name":"{user}","password":"{PASSWORD}"}}"#);
    let answer = call(cluster, node, "", "auth/authenticate", &body);
    let (_, rest) = answer.split_once(r#""token":""#).unwrap_or_else(|| panic!("{answer}"));
    rest[..rest.find('"').expect("the string ends")].to_owned()
}

/// Three nodes with these users and `root`, and the roles `read` and `readwrite` for `mine/`. Returns
/// the leader, too.
fn start_with_users(users: &[(&str, &str)]) -> (Cluster, usize) {
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_voters(&[0, 1, 2]);
    for role in ["read", "readwrite"] {
        let (kind, key, end) = (role.to_uppercase(), encoded("mine/"), encoded("mine0"));
        let keys = format!(r#","perm":{{"permType":"{kind}","key":"{key}","range_end":"{end}"}}"#);
        for (path, more) in [("auth/role/add", ""), ("auth/role/grant", &keys)] {
            let answer = call(&cluster, leader, "", path, &format!(r#"{{"name":"{role}"{more}}}"#));
            assert!(answer.contains("header"), "{answer}");
        }
    }
    let mut admin = Resp::connect(&cluster, leader);
    for (name, rules) in users.iter().chain(&[("root", "+role:root")]) {
        admin.expect(&[(&format!("ACL SETUSER {name} on >{PASSWORD} {rules}"), "+OK")]);
    }
    admin.expect(&[("ACL SETUSER default off", "+OK")]);
    for node in cluster.running() {
        await_condition("the node to know the users", || {
            Resp::connect(&cluster, node).ask("PING").starts_with("-NOAUTH")
        });
    }
    (cluster, leader)
}

fn log_in(cluster: &Cluster, node: usize, user: &str) -> Resp {
    let mut client = Resp::connect(cluster, node);
    client.expect(&[(&format!("AUTH {user} {PASSWORD}"), "+OK")]);
    client
}

/// Promise: A password's hash is not enough to log in.
#[test]
fn a_token_works_at_every_node_and_none_follows_from_the_hash() {
    let (cluster, leader) = start_with_users(&[]);
    let read = |node, token: &str| call(&cluster, node, token, "kv/range", r#"{"key":"YQ=="}"#);
    let token = token(&cluster, leader, "root");
    let listed = log_in(&cluster, leader, "root").ask("ACL LIST");
    let hash = &listed.split_once('#').expect("root has a password").1[..64];
    let key = hmac::Key::new(hmac::HMAC_SHA256, hash.as_bytes());
    for node in cluster.running() {
        assert!(read(node, &token).contains("header"));
        // The tokens of older nodes, for each index at which the user may have been made.
        for index in 0..30 {
            let tag = hmac::sign(&key, format!("raftkv: a token of root {index}").as_bytes());
            let answer = read(node, &format!("{}.root", hex(tag.as_ref())));
            assert!(answer.contains("invalid auth token"), "{answer}");
        }
    }
}

const NO_ACCESS: &str = "-NOPERM No permissions to access a key of the lease; nothing was done";

/// Promise: Operations and leases need the same rights in every protocol.
#[test]
fn a_lease_is_checked_when_it_is_used_however_the_key_gets_it() {
    let (cluster, leader) = start_with_users(&[("bob", "%R~* ~mine/* +@all")]);
    let mut root = log_in(&cluster, leader, "root");
    for (node, lease) in cluster.running().into_iter().zip(1..) {
        let mut bob = log_in(&cluster, node, "bob");
        bob.expect(&[("MULTI", "+OK"), (&format!("SET mine/a v LEASE {lease}"), "+QUEUED")]);
        root.ask(&format!("LEASE GRANT 600 {lease}"));
        root.expect(&[(&format!("SET theirs/a v LEASE {lease}"), "+OK")]);
        bob.expect(&[("EXEC", NO_ACCESS), ("COPY theirs/a mine/a", NO_ACCESS)]);
        bob.expect(&[("SET mine/b v", "+OK"), ("EXISTS mine/a", ":0")]);
        let mut config = raftkv::client::ClientConfig::new([cluster.address(node)]);
        config.user = Some(("bob".to_owned(), PASSWORD.to_owned()));
        let expiry = raftkv_kv::Expiry::Lease(lease);
        let refused = raftkv::client::Client::new(config).expire(b"mine/b", expiry);
        assert!(refused.expect_err("it is refused").to_string().contains("NOPERM"));
        let tried = root.ask(&format!("ACL DRYRUN bob LEASE REVOKE {lease}"));
        assert_eq!(tried, "User bob has no permissions to access the 'theirs/a' key");
    }
}

/// Promise: Operations and leases need the same rights in every protocol.
#[test]
fn a_follower_that_is_behind_does_not_take_a_lease_for_empty() {
    let (cluster, leader) = start_with_users(&[("bob", "~mine/* +@all")]);
    let follower = (leader + 1) % 3;
    let (mut root, mut bob) = (log_in(&cluster, leader, "root"), log_in(&cluster, follower, "bob"));
    for (lease, line) in
        [(1, "LEASE REVOKE 1"), (2, "SET mine/a v LEASE 2"), (3, "LEASE TTL 3 KEYS")]
    {
        cluster.pause(follower);
        root.ask(&format!("LEASE GRANT 600 {lease}"));
        root.expect(&[(&format!("SET theirs/{lease} v LEASE {lease}"), "+OK")]);
        bob.send_line(line);
        cluster.resume(follower);
        assert_eq!(bob.hear(), NO_ACCESS, "{line}");
    }
}

#[test]
fn commands_do_not_overtake_one_whose_lease_is_being_checked() {
    let (cluster, _) = start_with_users(&[("bob", "~mine/* +@all")]);
    for (node, lease) in cluster.running().into_iter().zip(1..) {
        let mut bob = log_in(&cluster, node, "bob");
        bob.send_line(&format!(
            "LEASE GRANT 600 {lease}\nSET mine/a 1 LEASE {lease}\nAPPEND mine/a 2\nGET mine/a\n\
             LEASE REVOKE {lease}\nGET mine/a"
        ));
        let replies = [(); 6].map(|()| bob.hear());
        assert_eq!(replies, [&format!(":{lease}"), "+OK", ":2", "12", ":1", "(nil2)"]);
    }
}

#[test]
fn whoever_may_campaign_may_proclaim_and_resign() {
    let (cluster, leader) = start_with_users(&[
        ("least", "~mine/* +lease +set +del +range"),
        ("stranger", "~theirs/* +@all"),
        ("reader", "%R~mine/* +@all"),
        ("writer", "%W~mine/* +@all"),
    ]);
    let node = (leader + 1) % 3;
    let ask = |user, path: &str, body: &str| {
        call(&cluster, node, &token(&cluster, node, user), &format!("election/{path}"), body)
    };
    let name = encoded("mine/e");
    let won = ask("least", "campaign", &format!(r#"{{"name":"{name}"}}"#));
    let (_, rest) = won.split_once(r#""leader":"#).unwrap_or_else(|| panic!("{won}"));
    let key = &rest[..=rest.find('}').expect("the object ends")];
    let value = encoded("new");
    for (path, body, leader_shows) in [
        ("proclaim", format!(r#"{{"leader":{key},"value":"{value}"}}"#), &*value),
        ("resign", format!(r#"{{"leader":{key}}}"#), "no leader"),
    ] {
        for user in ["stranger", "reader", "writer"] {
            assert!(ask(user, path, &body).contains("permission denied"), "{user} {path}");
        }
        assert!(ask("least", path, &body).contains("header"), "{path}");
        let shown = ask("least", "leader", &format!(r#"{{"name":"{name}"}}"#));
        assert!(shown.contains(leader_shows), "{path}: {shown}");
    }
}
