//! Who may read a value that is gone.

use super::{call, encoded, log_in, start_with_users, token};
use crate::support::processes::Cluster;
use std::io::{BufRead, BufReader, Write};

const SECRET: &str = "read-me-once";

/// The first answer of a watch from the first revision on that has the secret or a refusal.
fn watch(cluster: &Cluster, node: usize, token: &str, key: &str) -> String {
    let body = format!(r#"{{"create_request":{{"key":"{key}","start_revision":1}}}}"#);
    let mut stream = cluster.connect(node);
    let head = "POST /v3/watch HTTP/1.1\r\nHost: localhost\r\nContent-Type: application/json";
    write!(
        stream,
        "{head}\r\nAuthorization: {token}\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    )
    .unwrap();
    let mut lines = BufReader::new(stream).lines().map(Result::unwrap);
    lines.find(|it| it.contains(&encoded(SECRET)) || it.contains("permission denied")).unwrap()
}

/// Promise: The right to read keys gives no value that was deleted.
#[test]
fn only_changes_or_a_role_of_etcd_gives_a_deleted_value() {
    let users = [
        ("reader", "~* +@read +@keyspace +@transaction", false),
        ("app", "~* +@all -@dangerous", false),
        ("no-admin", "~* +@all -@admin", false),
        ("follower", "~* +@read +@transaction +changes", true),
        ("role", "+role:read", true),
    ];
    let (cluster, node) = start_with_users(&users.map(|(name, rules, _)| (name, rules)));
    let (key, mut root) = (encoded("mine/secret"), log_in(&cluster, node, "root"));
    root.expect(&[(&format!("SET mine/secret {SECRET}"), "+OK")]);
    let present = format!(r#"{{"key":"{key}"}}"#);
    let found = call(&cluster, node, &token(&cluster, node, "reader"), "kv/range", &present);
    let revision = found.split_once(r#""mod_revision":""#).unwrap().1.split('"').next().unwrap();
    root.expect(&[("GETDEL mine/secret", SECRET)]);

    let range = format!(r#"{{"key":"{key}","revision":{revision}}}"#);
    let txn = format!(r#"{{"success":[{{"request_range":{range}}}]}}"#);
    for (user, _, is_allowed) in users {
        let token = token(&cluster, node, user);
        let expected = if is_allowed { encoded(SECRET) } else { "permission denied".to_owned() };
        for answer in [
            call(&cluster, node, &token, "kv/range", &range),
            call(&cluster, node, &token, "kv/txn", &txn),
            watch(&cluster, node, &token, &key),
        ] {
            assert!(answer.contains(&expected), "{user}: {answer}");
        }
        let stream = log_in(&cluster, node, user).ask("CHANGES PREFIX mine/ FROM 1");
        assert!(stream.starts_with(if is_allowed { "[changes " } else { "-NOPERM" }), "{stream}");
    }
}
