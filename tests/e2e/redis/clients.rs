//! What Redis's tools and libraries ask for besides data: `INFO`, `CLIENT`, publish and subscribe.

use crate::support::processes::{Cluster, QUICK, await_condition};
use crate::support::resp::Resp;

fn one_node() -> Cluster {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    cluster
}

/// Finds a field as `redis-cli --stat` does: at the first place where its name occurs, even inside
/// another name.
fn first_number(info: &str, name: &str) -> i64 {
    let at = info.find(name).unwrap_or_else(|| panic!("no {name}"));
    let value = info[at + name.len() + 1..].split("\r\n").next().expect("a line");
    value.parse().unwrap_or_else(|_| panic!("{name} is {value:?}"))
}

#[test]
fn info_has_the_fields_that_redis_tools_look_for() {
    let cluster = one_node();
    let mut client = Resp::connect(&cluster, 0);
    assert!(!client.ask("INFO keyspace").contains("db0:"), "there are no keys");
    client.expect(&[
        ("MSET a 1 b 2", "+OK"),
        ("SET c 3 EX 100", "+OK"),
        ("MGET a b none", "[1 2 (nil2)]"),
        ("GET a", "1"),
        ("INCR a", ":2"),
        ("SET a x", "+OK"),
        ("INCR a", "-ERR value is not an integer or out of range"),
        ("GET", "-ERR wrong number of arguments for 'get' command"),
    ]);
    let info = client.ask("INFO");
    let number = |name| first_number(&info, name);
    assert!(number("used_memory") > 3 * 256, "keys and what belongs to them");
    assert_eq!(number("blocked_clients"), 0);
    assert!(number("connected_clients") >= 1 && number("total_connections_received") >= 1);
    assert!(number("total_commands_processed") >= 5);
    for name in ["bgsave_in_progress", "aof_rewrite_in_progress", "loading"] {
        assert_eq!(number(name), 0, "{name}");
    }
    assert_eq!((number("keyspace_hits"), number("keyspace_misses")), (3, 1));
    assert_eq!(number("total_error_replies"), 2);
    let expiring = info.split("db0:keys=3,expires=1,avg_ttl=").nth(1).expect("a database");
    let ttl: u64 = expiring.split("\r\n").next().unwrap().parse().expect("milliseconds");
    assert!((1..=100_000).contains(&ttl), "{ttl}");
    for field in
        ["redis_version:8.", "redis_mode:standalone", "used_cpu_user:", "cluster_enabled:0"]
    {
        assert!(info.contains(&format!("\r\n{field}")), "{field}");
    }
    client.expect(&[("PERSIST c", ":1")]);
    assert_eq!(client.ask("INFO keyspace"), "# Keyspace\r\ndb0:keys=3,expires=0,avg_ttl=0\r\n");
    assert!(client.ask("INFO").contains("\r\ndb0_strings:3\r\n"));
}

fn field<'a>(line: &'a str, name: &str) -> &'a str {
    let value = line.split(' ').find_map(|field| field.strip_prefix(name)?.strip_prefix('='));
    value.unwrap_or_else(|| panic!("no {name} in {line}"))
}

#[test]
fn clients_are_listed_with_what_they_do() {
    let cluster = one_node();
    let mut one = Resp::connect(&cluster, 0);
    let mut two = Resp::connect(&cluster, 0);
    one.expect(&[
        ("CLIENT SETNAME one", "+OK"),
        ("CLIENT SETINFO LIB-NAME mine", "+OK"),
        ("CLIENT NO-TOUCH ON", "+OK"),
        ("WATCH a b", "+OK"),
        ("MULTI", "+OK"),
        ("GET a", "+QUEUED"),
    ]);
    two.expect(&[("SUBSCRIBE x", "[subscribe x :1]"), ("PSUBSCRIBE y*", "[psubscribe y* :2]")]);
    let mut asking = Resp::connect(&cluster, 0);
    let list = asking.ask("CLIENT LIST");
    let lines: Vec<&str> = list.lines().collect();
    assert_eq!(lines.len(), 3, "{list}");
    for (at, name, value) in [
        (0, "name", "one"),
        (0, "lib-name", "mine"),
        (0, "flags", "xT"),
        (0, "multi", "1"),
        (0, "watch", "2"),
        (0, "cmd", "get"),
        (0, "sub", "0"),
        (1, "flags", "P"),
        (1, "sub", "1"),
        (1, "psub", "1"),
        (2, "cmd", "client|list"),
        (2, "flags", "N"),
        (2, "multi", "-1"),
    ] {
        assert_eq!(field(lines[at], name), value, "{name} in {}", lines[at]);
    }
    let id = field(lines[1], "id");
    assert_eq!(asking.ask("CLIENT LIST TYPE pubsub").lines().count(), 1);
    assert_eq!(field(&asking.ask(&format!("CLIENT LIST ID {id} 999 0 -1")), "id"), id);
    assert_eq!(asking.ask("CLIENT LIST TYPE replica"), "");
    assert_eq!(field(&asking.ask("CLIENT INFO"), "cmd"), "client|info");
}

#[test]
fn clients_are_closed_by_address_id_and_kind() {
    let cluster = one_node();
    let mut asking = Resp::connect(&cluster, 0);
    let mut others: Vec<Resp> = (0..3).map(|_| Resp::connect(&cluster, 0)).collect();
    let ids: Vec<String> = others.iter_mut().map(|it| it.ask("CLIENT ID")[1..].into()).collect();
    let line = others[0].ask("CLIENT INFO");
    asking.expect(&[
        (&format!("CLIENT KILL {}", field(&line, "addr")), "+OK"),
        ("CLIENT KILL 127.0.0.1:1", "-ERR No such client"),
        (&format!("CLIENT KILL ID {}", ids[1]), ":1"),
        (&format!("CLIENT KILL ID {}", ids[1]), ":0"),
        (&format!("CLIENT KILL ID {} TYPE pubsub", ids[2]), ":0"),
        ("CLIENT KILL TYPE normal", ":1"),
    ]);
    assert!(others.iter_mut().all(Resp::is_over));
    // This closes the asking connection as well, after its reply.
    asking.expect(&[("CLIENT KILL TYPE normal SKIPME no", ":1")]);
    assert!(asking.is_over());
}

#[test]
fn replies_are_left_out_as_a_client_wants() {
    let cluster = one_node();
    let mut client = Resp::connect(&cluster, 0);
    for line in ["CLIENT REPLY OFF", "SET a 1", "GET a", "PING", "FOO"] {
        client.send(&line.split(' ').collect::<Vec<_>>());
    }
    assert_eq!(client.ask("CLIENT REPLY ON"), "+OK", "the first reply since");
    client.send(&["CLIENT", "REPLY", "SKIP"]);
    client.send(&["INCR", "a"]);
    assert_eq!(client.ask("INCR a"), ":3");
    client.ask("CLIENT SETINFO LIB-NAME mine");
    client.send(&["CLIENT", "REPLY", "OFF"]);
    assert_eq!(client.ask("RESET"), "+RESET", "as new, so it is answered again");
    assert!(client.ask("CLIENT INFO").contains("lib-name=mine"), "the library is the same");
}

#[test]
fn a_client_that_caches_a_value_hears_once_that_it_changed() {
    let cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_leader();
    for node in [leader, (leader + 1) % 3] {
        let mut client = Resp::connect(&cluster, node);
        let mut writer = Resp::connect(&cluster, (leader + 2) % 3);
        client.ask("HELLO 3");
        // A node that is behind reports changes that the answer already includes. This does no harm.
        cluster.await_same_applied();
        client.expect(&[("CLIENT TRACKING ON", "+OK"), ("GET a", "(nil)"), ("GET b", "(nil)")]);
        writer.expect(&[("SET a 1", "+OK"), ("SET a 2", "+OK"), ("SET c 1", "+OK")]);
        assert_eq!(client.hear(), ">[invalidate [a]]");
        // Nobody hears of the second change, because no client has read `a` again.
        cluster.await_same_applied();
        client.expect(&[("MGET a b", "[2 (nil)]")]);
        writer.expect(&[("FLUSHALL", "+OK")]);
        assert_eq!(client.hear(), ">[invalidate (nil)]");
        // A client that has read nothing since is told, too.
        writer.expect(&[("FLUSHALL", "+OK")]);
        assert_eq!(client.hear(), ">[invalidate (nil)]");
        // With `OPTIN`, only the reads after `CLIENT CACHING YES` are tracked, also in a transaction.
        client.expect(&[
            ("CLIENT TRACKING OFF", "+OK"),
            ("CLIENT TRACKING ON OPTIN", "+OK"),
            ("GET a", "(nil)"),
            ("CLIENT CACHING YES", "+OK"),
            ("MULTI", "+OK"),
            ("PTTL b", "+QUEUED"),
            ("GET b", "+QUEUED"),
            ("EXEC", "[:-2 (nil)]"),
            ("GET c", "(nil)"),
        ]);
        writer.expect(&[("MSET a 1 b 1 c 1", "+OK")]);
        assert_eq!(client.hear(), ">[invalidate [b]]");
        client.expect(&[("CLIENT TRACKING OFF", "+OK"), ("GET a", "1")]);
        writer.expect(&[("FLUSHALL", "+OK")]);
        client.expect(&[("PING", "+PONG")]);
    }
}

/// However fast a key changes, no client keeps a value after the message that it is old.
#[test]
fn a_kept_value_is_never_older_than_what_was_told() {
    let cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_leader();
    let mut client = Resp::connect(&cluster, (leader + 1) % 3);
    let mut writer = Resp::connect(&cluster, leader);
    client.ask("HELLO 3");
    assert_eq!(client.ask("CLIENT TRACKING ON"), "+OK");
    const WRITES: usize = 500;
    for number in 1..=WRITES {
        writer.send(&["SET", "a", &number.to_string()]);
    }
    // The client reads again after each such message, so it ends with the newest value.
    client.send(&["GET", "a"]);
    let mut kept = None;
    while kept.as_deref() != Some("500") {
        match client.hear().as_str() {
            ">[invalidate [a]]" => {
                kept = None;
                client.send(&["GET", "a"]);
            }
            value => kept = Some(value.to_owned()),
        }
    }
    (0..WRITES).for_each(|_| assert_eq!(writer.hear(), "+OK"));
}

#[test]
fn publish_reaches_the_subscribers_of_all_nodes() {
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    await_condition("all to be members of one cluster", || {
        (0..3).all(|node| Resp::connect(&cluster, node).ask("SET a 1") == "+OK")
    });
    let mut subscribers: Vec<Resp> = (0..3).map(|node| Resp::connect(&cluster, node)).collect();
    for client in &mut subscribers {
        client.expect(&[
            ("SUBSCRIBE news other", "[subscribe news :1]"),
            ("PSUBSCRIBE n*", "[subscribe other :2]"),
        ]);
        assert_eq!(client.hear(), "[psubscribe n* :3]");
    }
    for node in 0..3 {
        let mut client = Resp::connect(&cluster, node);
        client.expect(&[
            ("PUBSUB CHANNELS", "[news other]"),
            ("PUBSUB CHANNELS o*", "[other]"),
            ("PUBSUB NUMSUB news none", "[news :3 none :0]"),
            ("PUBSUB NUMPAT", ":1"),
            // Each subscriber counts once by name, and once by pattern.
            (&format!("PUBLISH news from-{node}"), ":6"),
        ]);
        for client in &mut subscribers {
            assert_eq!(client.hear(), format!("[message news from-{node}]"));
            assert_eq!(client.hear(), format!("[pmessage n* news from-{node}]"));
        }
    }
    // Many messages arrive in order.
    let mut client = Resp::connect(&cluster, 0);
    for number in 0..2000 {
        client.send(&["PUBLISH", "other", &number.to_string()]);
    }
    (0..2000).for_each(|_| assert_eq!(client.hear(), ":3"));
    for client in &mut subscribers {
        (0..2000).for_each(|number| assert_eq!(client.hear(), format!("[message other {number}]")));
    }
}

#[test]
fn a_transaction_publishes_when_it_is_carried_out_and_not_before() {
    let cluster = one_node();
    let mut subscriber = Resp::connect(&cluster, 0);
    assert_eq!(subscriber.ask("SUBSCRIBE news"), "[subscribe news :1]");
    let mut client = Resp::connect(&cluster, 0);
    let mut other = Resp::connect(&cluster, 0);
    client.expect(&[("WATCH a", "+OK"), ("MULTI", "+OK"), ("PUBLISH news no", "+QUEUED")]);
    other.expect(&[("SET a 1", "+OK")]);
    client.expect(&[
        ("EXEC", "(nil2)"),
        ("MULTI", "+OK"),
        ("INCR a", "+QUEUED"),
        ("PUBLISH news yes", "+QUEUED"),
        ("EXEC", "[:2 :1]"),
        ("MULTI", "+OK"),
        ("PUBLISH news alone", "+QUEUED"),
        ("EXEC", "[:1]"),
    ]);
    assert_eq!(subscriber.hear(), "[message news yes]");
    assert_eq!(subscriber.hear(), "[message news alone]");
}

/// The subscriber leaves eight times `--client-outbox-bytes-max` unread, and nobody waits for it.
#[test]
fn a_subscriber_that_does_not_read_is_closed_and_others_are_told() {
    let flags = [&QUICK[..], &["--client-outbox-bytes-max", "64KiB"]].concat();
    let cluster = Cluster::start(1, &flags);
    cluster.await_leader();
    let mut slow = Resp::connect(&cluster, 0);
    assert_eq!(slow.ask("SUBSCRIBE news"), "[subscribe news :1]");
    let mut reader = Resp::connect(&cluster, 0);
    assert_eq!(reader.ask("SUBSCRIBE news"), "[subscribe news :1]");
    let mut client = Resp::connect(&cluster, 0);
    let message = "x".repeat(100_000);
    let mut count = 0;
    await_condition("the slow one to be closed", || {
        let told = client.ask(&format!("PUBLISH news {message}"));
        assert_eq!(reader.hear().len(), "[message news ]".len() + message.len());
        count += 1;
        told == ":1"
    });
    assert!(count > 5, "{count} messages are fewer than what a subscriber may leave unread");
}

/// Libraries parse all three with one function, which fails if a field is missing.
#[test]
fn a_client_has_the_same_fields_in_its_info_in_the_list_and_in_the_acl_log() {
    const NAMES: &str = "id addr laddr fd name age idle flags db sub psub ssub multi watch qbuf \
        qbuf-free argv-mem multi-mem rbs rbp obl oll omem tot-mem events cmd user redir resp lib-name \
        lib-ver io-thread tot-net-in tot-net-out tot-cmds";
    let cluster = one_node();
    let (mut client, mut other) = (Resp::connect(&cluster, 0), Resp::connect(&cluster, 0));
    assert_eq!(
        client.pipeline(&["SET a 1", "SET a 2", "GET a", "GET a"]),
        ["+OK", "+OK", "2", "2"]
    );
    let info = client.ask("CLIENT INFO");
    let totals = ["tot-cmds", "tot-net-in", "tot-net-out"].map(|name| field(info.trim(), name));
    assert_eq!(totals, ["5", "120", "24"]);
    other.expect(&[("ACL SETUSER ann on nopass +client", "+OK"), ("AUTH ann any", "+OK")]);
    assert!(other.ask("GET a").starts_with("-NOPERM "));
    other.send(&["CLIENT", "a b=c"]);
    assert!(other.hear().starts_with("-ERR "));
    cluster.nc(0, "GET /keys.json HTTP/1.0\r\nAuthorization: Basic YSBiOmM=\r\n\r\n");
    let (list, log) = (client.ask("CLIENT LIST"), client.ask("ACL LOG"));
    let logged = log.split(" client-info ").skip(1).filter_map(|it| it.split(" entry-id ").next());
    let lines: Vec<&str> = info.lines().chain(list.lines()).chain(logged).collect();
    assert_eq!(lines.len(), 5, "{lines:?}");
    for line in lines {
        let names: Vec<_> = line.split(' ').filter_map(|it| it.split('=').next()).collect();
        assert_eq!(names.join(" "), NAMES);
    }
}
