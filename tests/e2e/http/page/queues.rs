//! The queues that the page shows, and how full it says the store is.

use super::data::{PASSWORD, as_user, column, one_node, read};
use super::{Json, browse, fetch};
use crate::support::processes::await_condition;
use crate::support::resp::Resp;

fn row<'a>(answer: &'a Json, key: &str) -> &'a Json {
    let mut rows = answer.at("queues").list().iter();
    rows.find(|row| row.at("key").said() == key).unwrap_or_else(|| panic!("no {key}: {answer:?}"))
}

fn fields(row: &Json, names: &str) -> String {
    names.split(' ').map(|name| row.at(name).said()).collect::<Vec<_>>().join(" ")
}

#[test]
fn queues_have_their_lengths_waiters_and_lag_for_those_who_may_read_them() {
    let cluster = one_node(&[]);
    let (mut redis, mut worker) = (Resp::connect(&cluster, 0), Resp::connect(&cluster, 0));
    redis.expect(&[
        ("RPUSH plain a b c", ":3"),
        ("HSET record f v", ":1"),
        ("LPUSH limiter 1", ":1"),
        ("EXPIRE limiter 1000", ":1"),
        ("XADD bull:mail:events 1-1 f v", "1-1"),
        ("SELECT 3", "+OK"),
        ("LPUSH bull:mail:wait 1 2", ":2"),
        ("XADD orders 1-1 f v", "1-1"),
        ("XGROUP CREATE orders billing 0", "+OK"),
        (&format!("ACL SETUSER ann on >{PASSWORD} ~orders +info +scan +xrange +lrange"), "+OK"),
    ]);
    assert!(redis.ask("XREADGROUP GROUP billing one STREAMS orders >").contains("1-1"));
    redis.expect(&[("XADD orders 2-1 f v", "2-1"), ("XADD orders 3-1 f v", "3-1")]);
    worker.send(&["BLPOP", "rq:queue:idle", "0"]);
    let queues = || read(&cluster, "/queues.json");
    await_condition("the worker to wait", || queues().at("queues").list().len() == 4);
    let before = queues();
    let keys = ["bull:mail:wait", "rq:queue:idle", "plain", "orders"];
    assert_eq!(column(&before, "queues", "key"), keys);
    let names = "db library queue state elements blocked_clients";
    assert_eq!(fields(row(&before, keys[0]), names), "3 BullMQ mail waiting 2 0");
    assert_eq!(fields(row(&before, keys[1]), names), "0 RQ idle waiting 0 1");
    let group = &row(&before, "orders").at("groups").list()[0];
    assert_eq!(fields(group, "name lag pending consumers last_delivered_id"), "billing 2 1 1 1-1");

    // A push changes one end, and a pop the other.
    let changed_ends = || {
        let ends = |answer: &Json| row(answer, keys[0]).at("ends").list().to_vec();
        ends(&before).iter().zip(ends(&queues())).filter(|(old, new)| *old != new).count()
    };
    assert_eq!((redis.ask("LPUSH bull:mail:wait 3"), changed_ends()), (":3".to_owned(), 1));
    assert_eq!((redis.ask("RPOP bull:mail:wait"), changed_ends()), ("1".to_owned(), 2));

    let (_, of_ann) = as_user(&cluster, "ann", "/queues.json");
    assert_eq!(column(&Json::read(&of_ann), "queues", "key"), ["orders"]);
    assert!(!of_ann.contains("billing") && of_ann.contains("\"omitted\":0"), "{of_ann}");
}

#[test]
fn a_protected_queue_shows_its_held_and_parked_elements() {
    let cluster = one_node(&[]);
    let mut redis = Resp::connect(&cluster, 0);
    assert!(!redis.ask("QUEUES PROTECT next-pop:rq:queue:*").starts_with('-'));
    redis.expect(&[
        ("RPUSH rq:queue:a job", ":1"),
        ("RPUSH raftkv:parked:rq:queue:a x y", ":2"),
        ("LPOP rq:queue:a", "job"),
    ]);
    let (queues, names) =
        (read(&cluster, "/queues.json"), "queue state elements held_elements protected");
    assert_eq!(fields(row(&queues, "rq:queue:a"), names), "a waiting 0 1 true");
    assert_eq!(fields(row(&queues, "raftkv:parked:rq:queue:a"), names), "a parked 2 0 false");
}

#[test]
fn a_pass_meets_every_queue_once_however_long_the_keys_are() {
    let cluster = one_node(&[]);
    let mut redis = Resp::connect(&cluster, 0);
    let name = |number| format!("{}{number:02}", "k".repeat(9000));
    for number in 0..40 {
        redis.send(&["RPUSH", &name(number), "job"]);
        assert_eq!(redis.hear(), ":1");
    }
    let (mut seen, mut path, mut parts) = (Vec::new(), "/queues.json".to_owned(), 0);
    while !path.ends_with("=null") {
        let part = read(&cluster, &path);
        seen.extend(column(&part, "queues", "key").into_iter().map(str::to_owned));
        path = format!("/queues.json?from={}", part.at("next").said());
        parts += 1;
    }
    assert!(parts > 1 && seen == (0..40).map(name).collect::<Vec<_>>(), "{parts}, {}", seen.len());
    let far = read(&cluster, &format!("/queues.json?from=0.{}.", usize::MAX));
    assert!(far.at("queues").list().is_empty());
    for from in ["4096.0.", "0.-1.", "0.0.!", "0", ""] {
        let answer = fetch(&cluster.address(0), &format!("/queues.json?from={from}"));
        assert!(answer.starts_with("HTTP/1.1 400 "), "{from}");
    }
}

#[test]
#[ignore = "needs chromium"]
fn a_browser_shows_how_full_the_store_is_and_the_keys_of_a_queue_in_one_row() {
    let cluster = one_node(&["--store-bytes-max", "1MiB"]);
    let mut redis = Resp::connect(&cluster, 0);
    redis.expect(&[
        ("RPUSH rq:queue:<img> a b c", ":3"),
        ("ZADD rq:failed:<img> 1 d", ":1"),
        ("RPUSH raftkv:parked:rq:queue:<img> e f", ":2"),
        ("RPUSH __proto__ a", ":1"),
        ("QUEUES PROTECT rq", ":1"),
        ("SETRANGE large 503000 x", ":503001"),
    ]);
    let seen = browse(&format!("http://{}/#prefix=*img*&type=zset", cluster.address(0)), 3000, &[]);
    seen.assert_quiet(&cluster.address(0));
    assert!(seen.inside("fill").starts_with("The store is 50 % full"), "{}", seen.inside("fill"));
    let rows = seen.inside("queues-rows");
    assert_eq!(rows.matches("<tr").count(), 2, "{rows}");
    for part in [
        ">&lt;img&gt;<",
        " RQ, protected<",
        ">__proto__<",
        ">watching ...<",
        "<td>3</td>",
        "<td>1<",
        ">2 parked<",
    ] {
        assert!(rows.contains(part), "{part}: {rows}");
    }
    let keys = seen.inside("keys-rows");
    assert!(keys.matches("<tr>").count() == 1 && keys.contains("rq:failed:"), "{keys}");
}
