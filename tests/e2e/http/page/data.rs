//! The keys, values, leases and locks that the page shows, and to whom.

use super::{Json, browse, fetch, fetch_with, get};
use crate::http::endpoints::http_address;
use crate::support::processes::http::{etcd_call, etcd_request};
use crate::support::processes::{Cluster, QUICK, await_condition};
use crate::support::resp::Resp;
use raftkv_util::base64;
use std::io::Write;

const ROUTES: [&str; 5] =
    ["/keys.json", "/value.json?key=a", "/leases.json", "/locks.json", "/queues.json"];
pub(super) const PASSWORD: &str = "a-long-and-random-one-1234567890";

pub(super) fn one_node(flags: &[&str]) -> Cluster {
    let cluster = Cluster::start(1, &[&QUICK[..], flags].concat());
    cluster.await_leader();
    cluster
}

pub(super) fn read(cluster: &Cluster, path: &str) -> Json {
    Json::read(&get(&cluster.address(0), path))
}

/// One field of each row.
pub(super) fn column<'a>(answer: &'a Json, rows: &str, name: &str) -> Vec<&'a str> {
    answer.at(rows).list().iter().map(|row| row.at(name).said()).collect()
}

pub(super) fn as_user(cluster: &Cluster, user: &str, path: &str) -> (u16, String) {
    let secret = base64::encode(format!("{user}:{PASSWORD}").as_bytes());
    let answer =
        fetch_with(&cluster.address(0), path, &format!("Authorization: Basic {secret}\r\n"));
    let body = answer.split_once("\r\n\r\n").expect("a head").1;
    (answer[9..12].parse().expect("a status"), body.to_owned())
}

#[test]
fn collections_of_any_database_are_listed_and_shown_to_those_who_may_read_them() {
    let cluster = one_node(&[]);
    let mut redis = Resp::connect(&cluster, 0);
    let numbers: Vec<String> = (0..150).map(|number| number.to_string()).collect();
    redis.expect(&[
        ("SELECT 2", "+OK"),
        ("HSET h f <b>", ":1"),
        (&format!("RPUSH l {}", numbers.join(" ")), ":150"),
        (&format!("SADD s {}", "x".repeat(1000)), ":1"),
        ("SET t text", "+OK"),
        ("XADD x 1-1 f v g w", "1-1"),
        ("ZADD z 1.5 m", ":1"),
        (&format!("ACL SETUSER ann on >{PASSWORD} ~h ~l +info +scan +get +hgetall"), "+OK"),
    ]);
    assert!(column(&read(&cluster, "/keys.json"), "keys", "key").is_empty());
    let page = read(&cluster, "/keys.json?db=2");
    assert_eq!(column(&page, "keys", "type"), ["hash", "list", "set", "string", "stream", "zset"]);
    let previews = ["f: <b>", "0, 1, 2, 3", &"x".repeat(80), "text", "1-1: f=v, g=w", "m: 1.5"];
    assert_eq!(column(&page, "keys", "preview"), previews);
    let first = read(&cluster, "/value.json?db=2&key=l");
    assert_eq!((first.at("elements").said(), first.at("next").said()), ("150", "100"));
    let rest = read(&cluster, "/value.json?db=2&key=l&offset=149");
    assert_eq!((rest.at("text").said(), rest.at("next").said()), ("149", "null"));
    let long = read(&cluster, "/value.json?db=2&key=s");
    assert_eq!(long.at("text").said(), "x".repeat(256) + "…");
    assert!(fetch(&cluster.address(0), "/keys.json?db=4096").starts_with("HTTP/1.1 400 "));
    let listed = Json::read(&as_user(&cluster, "ann", "/keys.json?db=2").1);
    assert_eq!(column(&listed, "keys", "key"), ["h"]);
    for (key, status) in [("h", 200), ("l", 404), ("z", 403), ("missing", 403)] {
        assert_eq!(as_user(&cluster, "ann", &format!("/value.json?db=2&key={key}")).0, status);
    }
}

#[test]
fn pages_of_keys_have_every_key_of_a_prefix_once() {
    let cluster = one_node(&[]);
    let long = |number| format!("p/z{}{number:02}", "é".repeat(2040));
    let keys: Vec<String> =
        (0..150).map(|it| format!("p/{it:03}")).chain((0..70).map(long)).collect();
    let pairs: Vec<&str> = keys.iter().flat_map(|key| [key, "v"]).collect();
    let mut redis = Resp::connect(&cluster, 0);
    redis.send(&[&["MSET", "p", "before", "p0", "after"], &pairs[..]].concat());
    assert_eq!(redis.hear(), "+OK");
    let (mut seen, mut from) = (Vec::<String>::new(), String::new());
    while from != "null" {
        let page = read(&cluster, &format!("/keys.json?prefix=p%2F&from={from}"));
        let names = column(&page, "keys", "key");
        assert!(names.len() <= 100 && names.concat().len() < 140_000, "{}", names.len());
        seen.extend(names.into_iter().map(str::to_owned));
        from = page.at("next").said().to_owned();
    }
    assert!(seen == keys, "{} of {}", seen.len(), keys.len());
    let longest = read(&cluster, &format!("/value.json?id={}", base64::encode(long(1).as_bytes())));
    assert_eq!(longest.at("text").said(), "v");
    for path in ["/keys.json?prefix=%f", "/keys.json?from=!", "/value.json", "/leases.json?from=-1"]
    {
        assert!(fetch(&cluster.address(0), path).starts_with("HTTP/1.1 400 "), "{path}");
    }
}

#[test]
fn a_value_comes_in_parts_and_any_bytes_come_as_text() {
    let cluster = one_node(&[]);
    let (mut client, long) = (cluster.client(), "北京\n".repeat(30_000));
    client.put(b"long", long.as_bytes()).expect("it is written");
    client.put(b"\xff\xff\0", b"\xfe\\\x1b").expect("it is written");
    let (mut whole, mut offset) = (String::new(), "0".to_owned());
    while offset != "null" {
        let part = read(&cluster, &format!("/value.json?key=long&offset={offset}"));
        assert!(part.at("text").said().len() <= 65_536);
        whole += part.at("text").said();
        offset = part.at("next").said().to_owned();
    }
    assert!(whole == long);
    let beyond = read(&cluster, &format!("/value.json?key=long&offset={}", u64::MAX));
    assert_eq!(beyond.at("text").said(), "");
    let page = read(&cluster, "/keys.json?prefix=%ff");
    assert_eq!(column(&page, "keys", "key"), [r"\xff\xff\x00"]);
    assert_eq!(column(&page, "keys", "preview"), [r"\xfe\\\x1b"]);
    assert_eq!(cluster.nc(0, "SET soon 1 PXAT 4000000000000\n"), "+OK\r\n");
    assert_eq!(
        read(&cluster, "/value.json?key=soon").at("expires_at_ms").number(),
        4_000_000_000_000
    );
    assert!(fetch(&cluster.address(0), "/value.json?key=none").starts_with("HTTP/1.1 404 "));
}

#[test]
fn keys_are_found_by_pattern_and_type() {
    let cluster = one_node(&[]);
    let mut redis = Resp::connect(&cluster, 0);
    redis.expect(&[("MSET a:mail 1 a:post 1 mail 1", "+OK"), ("RPUSH a:mails x", ":1")]);
    for (query, expected) in [
        ("match=*mail*", "a:mail a:mails mail"),
        ("prefix=a:&match=*mail", "a:mail"),
        ("match=*mail*&type=list", "a:mails"),
        ("type=zset", ""),
    ] {
        let page = read(&cluster, &format!("/keys.json?{query}"));
        assert_eq!(column(&page, "keys", "key").join(" "), expected, "{query}");
    }
    for query in ["type=tree".to_owned(), format!("match={}", "*".repeat(257))] {
        let answer = fetch(&cluster.address(0), &format!("/keys.json?{query}"));
        assert!(answer.starts_with("HTTP/1.1 400 "), "{answer}");
    }
}

#[test]
fn a_long_element_of_any_type_opens_whole() {
    let cluster = one_node(&[]);
    let (mut redis, long) = (Resp::connect(&cluster, 0), "北京\n".repeat(20_000));
    for (command, expected) in [
        (&["RPUSH", "l", &long][..], long.clone()),
        (&["SADD", "s", &long], long.clone()),
        (&["HSET", "h", "f", &long], format!("f: {long}")),
        (&["ZADD", "z", "2", &long], format!("{long}: 2")),
        (&["XADD", "x", "1-1", "f", &long, "g", ""], format!("1-1:\nf={long}\ng=")),
    ] {
        redis.send(command);
        assert!(!redis.hear().starts_with('-'));
        let path = format!("/value.json?key={}&element=", command[1]);
        let (mut whole, mut offset) = (String::new(), "0".to_owned());
        while offset != "null" {
            let part = read(&cluster, &format!("{path}0&offset={offset}"));
            whole += part.at("text").said();
            offset = part.at("next").said().to_owned();
        }
        assert!(whole == expected, "{}", command[0]);
        assert_eq!(read(&cluster, &format!("{path}0&offset={}", u64::MAX)).at("text").said(), "");
        assert!(fetch(&cluster.address(0), &format!("{path}1")).starts_with("HTTP/1.1 404 "));
    }
}

#[test]
fn a_viewer_sees_only_what_its_user_may_read() {
    let cluster = one_node(&[]);
    let mut redis = Resp::connect(&cluster, 0);
    assert_eq!(redis.ask("MSET app/a 1 secret/b hidden"), "+OK");
    etcd_call(&cluster, 0, "lease/grant", r#"{"ID":7,"TTL":600}"#);
    assert_eq!(redis.ask("SET secret/7 hidden LEASE 7"), "+OK");
    for (user, rules) in [
        ("admin", "~* +@all"),
        ("app", "~app/* +@all"),
        ("ranger", "~app/* +info +range"),
        ("writer", "%W~* +@all"),
        ("scraper", "~* +info"),
        ("blind", "~* +@all -info"),
    ] {
        assert_eq!(redis.ask(&format!("ACL SETUSER {user} on >{PASSWORD} {rules}")), "+OK");
    }
    redis.expect(&[(&format!("AUTH admin {PASSWORD}"), "+OK"), ("ACL SETUSER default off", "+OK")]);
    for path in ROUTES {
        assert!(fetch(&cluster.address(0), path).starts_with("HTTP/1.1 401 "), "{path}");
        for user in ["scraper", "blind"] {
            assert_eq!(as_user(&cluster, user, path).0, 403, "{user} {path}");
        }
    }
    let keys =
        |user, path| column(&Json::read(&as_user(&cluster, user, path).1), "keys", "key").join(" ");
    assert_eq!(keys("admin", "/keys.json"), "app/a secret/7 secret/b");
    assert_eq!(keys("app", "/keys.json"), "app/a");
    assert_eq!(keys("writer", "/keys.json"), "");
    assert_eq!(keys("ranger", "/keys.json?prefix=app/"), "app/a");
    assert_eq!(as_user(&cluster, "ranger", "/keys.json").0, 403);
    let (status, value) = as_user(&cluster, "ranger", "/value.json?key=app/a");
    assert!(status == 200 && !value.contains("expires") && !value.contains("lease"), "{value}");
    for user in ["app", "ranger", "writer"] {
        for path in ["/value.json?key=secret/b", "/value.json?key=none", ROUTES[2], ROUTES[3]] {
            let (status, body) = as_user(&cluster, user, path);
            assert!(status == 403 && !body.contains("secret"), "{user} {path}: {body}");
        }
    }
    assert_eq!(as_user(&cluster, "nobody", "/keys.json").0, 401);
}

#[test]
fn the_port_for_http_shows_data_only_if_the_operator_says_so() {
    for (switch, status) in [("off", "403"), ("on", "200")] {
        let cluster = one_node(&["--http", "127.0.0.1:0", "--http-keys", switch]);
        assert_eq!(cluster.nc(0, "SET a 1\n"), "+OK\r\n");
        for path in ROUTES {
            let answer = fetch(&http_address(&cluster, 0), path);
            assert_eq!(&answer[9..12], status, "{answer}");
            for address in [cluster.address(0), http_address(&cluster, 0)] {
                let foreign = fetch_with(&address, path, "Host: other.example\r\n");
                assert!(foreign.starts_with("HTTP/1.1 421 "), "{foreign}");
            }
        }
    }
}

#[test]
fn a_negative_lease_id_is_shown_with_its_sign() {
    let cluster = one_node(&[]);
    etcd_call(&cluster, 0, "lease/grant", r#"{"ID":-9,"TTL":600}"#);
    assert_eq!(cluster.nc(0, "SET a 1 LEASE -9\n"), "+OK\r\n");
    assert_eq!(column(&read(&cluster, "/leases.json"), "leases", "id"), ["-9"]);
    assert_eq!(column(&read(&cluster, "/keys.json"), "keys", "lease"), ["-9"]);
}

#[test]
fn a_lock_is_shown_with_its_holder_and_its_waiters() {
    let cluster = one_node(&[]);
    for id in [3, 26, 40] {
        etcd_call(&cluster, 0, "lease/grant", &format!(r#"{{"ID":{id},"TTL":600}}"#));
    }
    assert_eq!(cluster.nc(0, "SET plain/key 1 LEASE 40\n"), "+OK\r\n");
    etcd_call(&cluster, 0, "lock/lock", r#"{"name":"am9i","lease":26}"#);
    let mut waiter = cluster.connect(0);
    let request = etcd_request("lock/lock", r#"{"name":"am9i","lease":3}"#);
    waiter.write_all(request.as_bytes()).expect("it is sent");
    let locks = || read(&cluster, "/locks.json");
    await_condition("the waiter", || column(&locks(), "locks", "waiting") == ["1"]);
    assert_eq!(column(&locks(), "locks", "name"), ["job"]);
    assert_eq!(locks().at("locks").list()[0].at("holder").at("key").said(), "job/1a");
    let leases = read(&cluster, "/leases.json");
    assert_eq!(column(&leases, "leases", "id"), ["3", "26", "40"]);
    assert_eq!(column(&leases, "leases", "first_key"), ["job/3", "job/1a", "plain/key"]);
    assert_eq!(column(&read(&cluster, "/leases.json?from=4"), "leases", "id"), ["26", "40"]);
    let status = read(&cluster, "/status.json");
    assert_eq!(status.at("store").at("leases").number(), 3);
}

#[test]
#[ignore = "needs chromium"]
fn a_browser_shows_markup_in_keys_values_and_locks_as_text() {
    const MARKUP: &str = "<img src=x onerror=console.log(1)>";
    const AS_TEXT: &str = "&lt;img src=x onerror=console.log(1)&gt;";
    let cluster = one_node(&[]);
    let key = [b"\xff", MARKUP.as_bytes()].concat();
    cluster.client().put(&key, MARKUP.as_bytes()).expect("it is written");
    etcd_call(&cluster, 0, "lease/grant", r#"{"ID":26,"TTL":600}"#);
    let name = base64::encode(MARKUP.as_bytes());
    etcd_call(&cluster, 0, "lock/lock", &format!(r#"{{"name":"{name}","lease":26}}"#));
    let seen = browse(&format!("http://{}/#prefix=%5Cxff", cluster.address(0)), 3000, &[]);
    seen.assert_quiet(&cluster.address(0));
    let keys = seen.inside("keys-rows");
    assert_eq!((keys.matches("<tr>").count(), keys.matches(AS_TEXT).count()), (1, 2), "{keys}");
    assert!(keys.contains(r">\xff&lt;img") && keys.contains(">never<"), "{keys}");
    for table in ["locks-rows", "leases-rows"] {
        assert!(seen.inside(table).contains(AS_TEXT), "{}", seen.inside(table));
    }
    assert!(!seen.dom.contains("<img"));
}
