//! Who learns the names of queues and indexes over HTTP.

use super::data::{PASSWORD, as_user, one_node};
use super::{browse, fetch};
use crate::support::processes::Cluster;
use crate::support::resp::Resp;

/// Two customers have a queue and an index each, and a job of the first one is parked.
fn with_customers() -> (Cluster, Resp) {
    let cluster = one_node(&[]);
    let mut redis = Resp::connect(&cluster, 0);
    for name in ["acme", "globex"] {
        let replies = redis.pipeline(&[
            &format!("QUEUES PROTECT delivered:{name}:*"),
            &format!("RPUSH {name}:jobs a b"),
            &format!("HSET {name}:1 year never"),
            &format!("FT.CREATE {name}-books PREFIX 1 {name}: SCHEMA year NUMERIC"),
            &format!("FT.SEARCH {name}-books *"),
        ]);
        assert!(replies.iter().all(|reply| !reply.starts_with('-')), "{replies:?}");
    }
    redis.expect(&[("RPUSH raftkv:parked:acme:jobs poison", ":1")]);
    (cluster, redis)
}

/// Promise: Over HTTP, a client learns only the names of queues and indexes that it may read.
#[test]
fn a_user_sees_the_names_of_what_it_may_read_and_the_sums_of_the_rest() {
    let (cluster, mut redis) = with_customers();
    // `default` may see the pages too, so a login must count although none is needed.
    for (user, rules) in [("eye", ""), ("ann", "%R~acme:*"), ("bob", "~* db=1"), ("wes", "%W~*")] {
        redis.expect(&[(&format!("ACL SETUSER {user} on >{PASSWORD} +info {rules}"), "+OK")]);
    }
    let foreign = cluster.nc(0, "GET /metrics HTTP/1.0\r\nHost: other.example\r\n\r\n");
    assert!(foreign.contains("(hidden)") && !foreign.contains("acme"), "{foreign}");
    assert!(fetch(&cluster.address(0), "/metrics").contains("globex"));
    let ready = fetch(&cluster.address(0), "/readyz");
    assert!(ready.contains("jobs are parked") && !ready.contains("acme"), "{ready}");
    redis.expect(&[("ACL SETUSER default resetkeys", "+OK")]);
    for path in ["/metrics", "/status.json"] {
        for user in ["eye", "ann", "bob", "wes"] {
            let (status, body) = as_user(&cluster, user, path);
            let seen = (status, body.contains("acme"), body.contains("globex"));
            assert_eq!(seen, (200, user == "ann", false), "{user}: {body}");
        }
    }
    for (user, series) in [
        ("eye", r#"raftkv_queue_length{db="0",queue="(hidden)"} 4"#),
        ("eye", r#"raftkv_search_index_left_out_keys{index="(hidden)"} 2"#),
        ("eye", r#"raftkv_search_index_built_ratio{index="(hidden)"} 1"#),
        ("ann", r#"raftkv_queue_length{db="0",queue="acme:jobs"} 2"#),
        ("ann", r#"raftkv_search_index_left_out_keys{index="(hidden)"} 1"#),
    ] {
        let metrics = as_user(&cluster, user, "/metrics").1;
        assert!(metrics.lines().any(|line| line == series), "{series}: {metrics}");
    }
    assert!(redis.ask("WHY").contains("also of 'acme:jobs'"));
}

#[test]
#[ignore = "needs chromium"]
fn a_browser_logs_in_with_the_password_in_the_url() {
    let (cluster, mut redis) = with_customers();
    redis.expect(&[(&format!("CONFIG SET requirepass {PASSWORD}"), "+OK")]);
    let url = format!("http://default:{PASSWORD}@{}/#prefix=acme", cluster.address(0));
    let seen = browse(&url, 3000, &[]);
    assert!(seen.console.is_empty(), "{:?}", seen.console);
    assert!(
        seen.inside("headline").starts_with("The only node works"),
        "{}",
        seen.inside("headline")
    );
    assert!(seen.inside("indexes-rows").contains("globex-books"));
    assert!(seen.inside("keys-rows").contains("acme:jobs"));
}
