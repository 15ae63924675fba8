//! Lists, hashes, sets, sorted sets and streams at real nodes.

use crate::support::processes::{Cluster, STEADY, await_condition};
use crate::support::resp::Resp;

const WRONG_TYPE: &str = "-WRONGTYPE Operation against a key holding the wrong kind of value";
const NO_KEY_ACCESS: &str = "-NOPERM No permissions to access a key";

/// Makes a key of each type.
const WRITES: &[(&str, &str)] = &[
    ("RPUSH l a b c", ":3"),
    ("HSET h a 1 b 2", ":2"),
    ("HPEXPIREAT h 9000000000000 FIELDS 1 a", "[:1]"),
    ("SADD s 3 1 2", ":3"),
    ("ZADD z 2 a 1.5 b", ":2"),
    ("PEXPIREAT z 9000000000000", ":1"),
    ("XADD x 1-1 f v", "1-1"),
    ("XADD x 1-* f w", "1-2"),
    ("XGROUP CREATE x g 0", "+OK"),
    ("XREADGROUP GROUP g c COUNT 1 STREAMS x >", "[[x [[1-1 [f v]]]]]"),
    ("SET string 1", "+OK"),
];

/// Shows all that [`WRITES`] have made.
const READS: &[(&str, &str)] = &[
    ("LRANGE l 0 -1", "[a b c]"),
    ("HMGET h a b c", "[1 2 (nil2)]"),
    ("HPEXPIRETIME h FIELDS 2 a b", "[:9000000000000 :-1]"),
    ("SMEMBERS s", "[1 2 3]"),
    ("ZRANGE z 0 -1 WITHSCORES", "[b 1.5 a 2]"),
    ("PEXPIRETIME z", ":9000000000000"),
    ("XRANGE x - +", "[[1-1 [f v]] [1-2 [f w]]]"),
    ("XPENDING x g", "[:1 1-1 1-1 [[c 1]]]"),
    ("GET string", "1"),
    ("DBSIZE", ":6"),
];

fn start(size: usize, flags: &[&str]) -> (Cluster, usize) {
    let cluster = Cluster::start(size, &[&STEADY[..], flags].concat());
    let leader = cluster.await_leader();
    (cluster, leader)
}

fn numbered(form: &str, count: usize) -> String {
    (0..count).map(|number| form.replace('#', &number.to_string())).collect()
}

#[test]
fn each_type_is_as_in_redis_at_every_node() {
    let (cluster, _) = start(3, &[]);
    for node in 0..3 {
        let mut client = Resp::connect(&cluster, node);
        client.expect(WRITES);
        Resp::connect(&cluster, (node + 1) % 3).expect(READS);
        client.expect(&[
            ("LMOVE l l2 LEFT RIGHT", "a"),
            ("LPOP l 5", "[b c]"),
            ("TYPE l", "+none"),
            ("HINCRBY h b 5", ":7"),
            ("HDEL h a none", ":1"),
            ("HGETALL h", "[b 7]"),
            ("SMOVE s s2 2", ":1"),
            ("SUNIONSTORE s s s2", ":3"),
            ("SORT s DESC LIMIT 0 2", "[3 2]"),
            ("ZINCRBY z 1 b", "2.5"),
            ("ZPOPMIN z", "[a 2]"),
            ("RENAME z z2", "+OK"),
            ("PEXPIRETIME z2", ":9000000000000"),
            ("XAUTOCLAIM x g d 0 0 JUSTID", "[0-0 [1-1] []]"),
            ("XACK x g 1-1 1-2", ":1"),
            ("XTRIM x MAXLEN 0", ":2"),
            ("TYPE x", "+stream"),
            ("KEYS *", "[h l2 s s2 string x z2]"),
            ("FLUSHALL", "+OK"),
        ]);
    }
}

/// Promise: An undone transaction, a wrong type or a bad argument leaves nothing.
#[test]
fn a_wrong_type_or_argument_changes_nothing() {
    let (cluster, _) = start(1, &[]);
    let mut client = Resp::connect(&cluster, 0);
    client.expect(WRITES);
    let wrong = "GET l; INCR h; APPEND s x; GETDEL z; SET x v GET; STRLEN l; SETRANGE l 0 x; \
                 LPUSH string a; HSET l a b; SADD z a; ZADD s 1 a; XADD h * f v; LMOVE l h LEFT LEFT; \
                 SMOVE s l 1; SUNIONSTORE l s h; ZUNIONSTORE z 2 z l; \
                 XREADGROUP GROUP g c STREAMS x l > >";
    wrong.split("; ").for_each(|line| client.expect(&[(line, WRONG_TYPE)]));
    client.expect(&[
        ("ZADD z 9 a nan b", "-ERR value is not a valid float"),
        ("HSET h a 9 b", "-ERR wrong number of arguments for 'hset' command"),
        ("XACK x g 1-1 wrong", "-ERR Invalid stream ID specified as stream command argument"),
        ("SORT l STORE s", "-ERR One or more scores can't be converted into double"),
    ]);
    client.expect(READS);
}

/// Promise: Collections survive restarts and snapshots, and the digest covers them.
#[test]
fn collections_survive_a_restart_and_reach_a_node_by_snapshot() {
    let small = ["--snapshot-log-bytes", "64KiB", "--segment-bytes", "64KiB"];
    let (mut cluster, leader) = start(3, &small);
    let (late, mut client) = ((leader + 1) % 3, Resp::connect(&cluster, leader));
    cluster.kill(late);
    for db in [0, 9] {
        client.expect(&[(&format!("SELECT {db}"), "+OK")]);
        client.expect(WRITES);
    }
    let tree = format!("ZADD tree{}", numbered(" # m#", 5000));
    client.expect(&[("SELECT 1", "+OK"), (&tree, ":5000")]);
    let filler = format!("SET filler {}", "v".repeat(50_000));
    let index = |name: &str| cluster.info(leader)?[name].parse::<u64>().ok();
    let written = index("raft_last_log_index").expect("the leader answers");
    await_condition("the log to lose these writes", || {
        client.expect(&[(&filler, "+OK")]);
        index("raft_log_first_index") > Some(written)
    });
    client.expect(&[("ZREM tree m7", ":1")]);
    let check = |cluster: &Cluster, node| {
        cluster.await_leader();
        cluster.await_same_applied();
        let mut client = Resp::connect(cluster, node);
        client.expect(&[("READONLY", "+OK")]);
        client.expect(READS);
        client.expect(&[("SELECT 1", "+OK"), ("ZRANK tree m4999", ":4998"), ("SELECT 9", "+OK")]);
        client.expect(READS);
    };
    cluster.start_node(late);
    check(&cluster, late);
    (0..3).for_each(|node| cluster.kill(node));
    (0..3).for_each(|node| cluster.start_node(node));
    (0..3).for_each(|node| check(&cluster, node));
}

/// Promise: Collections are linearizable in every database, and a retry in a session never executes
/// twice.
#[test]
fn a_session_pushes_and_pops_once_across_a_failover() {
    let (mut cluster, leader) = start(3, &[]);
    let mut client = Resp::connect(&cluster, leader);
    let [pusher, popper] = [(); 2].map(|()| client.ask("SESSION OPEN"));
    let push = format!("SESSION {pusher} 1 RPUSH q a b c");
    let pop = format!("SESSION {popper} 1 LMOVE q taken LEFT LEFT");
    let once = [(&*push, ":3"), (&*pop, "a"), ("LRANGE q 0 -1", "[b c]"), ("LLEN taken", ":1")];
    client.expect(&once);
    client.expect(&once);
    cluster.kill(leader);
    let others = cluster.running();
    cluster.await_leader_among(&others);
    others.iter().for_each(|node| Resp::connect(&cluster, *node).expect(&once));
    let mut client = Resp::connect(&cluster, others[0]);
    let (long, pop) = ("v".repeat(200), format!("SESSION {popper} 2 LPOP q"));
    client.expect(&[
        (&format!("LPUSH q {long}"), ":3"),
        (&pop, &long),
        (&pop, "-ERR this request was executed, its answer was too long to be remembered"),
        ("LLEN q", ":2"),
    ]);
}

/// Promise: ACL rules and the store's limit cover collections; a full store still pops.
#[test]
fn rules_cover_every_key_that_a_command_touches() {
    let (cluster, _) = start(1, &[]);
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[
        ("RPUSH read 2 1", ":2"),
        ("XGROUP CREATE secret streams 0 MKSTREAM", "+OK"),
        ("ACL SETUSER app on nopass ~app:* ~streams %R~read +@all", "+OK"),
        ("ACL SETUSER lists on nopass ~* +@list +@connection -@blocking", "+OK"),
        ("AUTH app any", "+OK"),
        ("SORT read STORE app:sorted", ":2"),
        ("SORT read BY nosort GET #", "[2 1]"),
        ("XGROUP CREATE app:x streams 0 MKSTREAM", "+OK"),
        ("XREADGROUP GROUP streams c STREAMS app:x >", "(nil2)"),
    ]);
    let denied = "LLEN secret; LPOP read; LMOVE read app:l LEFT LEFT; LMOVE app:sorted read LEFT LEFT; \
        LMPOP 2 app:l secret LEFT; BLPOP app:l secret 1; SUNIONSTORE read app:s; SMOVE app:s secret a; \
        SINTERCARD 2 app:s secret; ZUNIONSTORE read 1 app:z; ZUNIONSTORE app:z 2 app:z secret; \
        ZRANGESTORE read app:z 0 -1; SORT read STORE secret; SORT read STORE app:l STORE secret; \
        SORT read LIMIT 0 1 GET store STORE secret; COPY secret app:x; RENAME app:sorted read; \
        XREAD STREAMS app:x secret 0 0; XREADGROUP GROUP streams streams STREAMS secret >; \
        XREADGROUP GROUP streams app:x STREAMS secret >; XINFO STREAM secret; XGROUP DESTROY secret g; \
        OBJECT ENCODING secret; MOVE read 1";
    denied.split("; ").for_each(|line| client.expect(&[(line, NO_KEY_ACCESS)]));
    for line in ["SORT read BY secret*", "SORT read GET secret*", "SORT_RO read GET *->field"] {
        let said = client.ask(line);
        assert!(said.ends_with("denied due to insufficient ACL permissions."), "{line}: {said}");
    }
    client.expect(&[("AUTH lists any", "+OK"), ("LRANGE read 0 -1", "[2 1]")]);
    for line in ["hset h a b", "sadd s a", "zadd z 1 a", "xlen x", "blpop read 1"] {
        let (name, _) = line.split_once(' ').expect("it has arguments");
        let error = format!("-NOPERM User lists has no permissions to run the '{name}' command");
        client.expect(&[(line, &error)]);
    }
}

/// Promise: ACL rules and the store's limit cover collections; a full store still pops.
#[test]
fn a_full_store_refuses_growth_and_lets_consumers_go_on() {
    let (cluster, _) = start(1, &["--store-bytes-max", "64KiB"]);
    let mut client = Resp::connect(&cluster, 0);
    client.expect(WRITES);
    // A copy shares its memory, but counts in full, so it takes the store beyond its limit.
    let push = format!("RPUSH q{}", format!(" {}", "v".repeat(1000)).repeat(40));
    client.expect(&[(&push, ":40"), ("COPY q q DB 1", ":1")]);
    let growing = "RPUSH l d; HSET h c 3; SADD s 4; ZADD z 3 c; XADD x * f v; LINSERT l AFTER a b; \
                   SUNIONSTORE s2 s; ZRANGESTORE z2 z 0 -1; SORT s STORE l2; COPY l l2; SET a b";
    for line in growing.split("; ") {
        let said = client.ask(line);
        assert!(said.starts_with("-OOM "), "{line}: {said}");
    }
    client.expect(&[("LLEN q", ":40")]);
    client.expect(&READS[..READS.len() - 1]);
    client.expect(&[
        ("SORT s", "[1 2 3]"),
        ("LPOP l", "a"),
        ("ZPOPMIN z", "[b 1.5]"),
        ("HDEL h a", ":1"),
        ("XREADGROUP GROUP g c STREAMS x >", "[[x [[1-2 [f w]]]]]"),
        ("XACK x g 1-1 1-2", ":2"),
        ("LTRIM q 0 0", "+OK"),
        ("RPUSH l d", ":3"),
    ]);
}

#[test]
fn keys_and_fields_expire_in_every_database() {
    let (cluster, leader) = start(3, &[]);
    let mut client = Resp::connect(&cluster, (leader + 1) % 3);
    for db in [0, 15] {
        client.expect(&[
            (&format!("SELECT {db}"), "+OK"),
            ("RPUSH l a", ":1"),
            ("HSET stays a 1 b 2", ":2"),
            ("HSET goes a 1", ":1"),
            ("PEXPIRE l 50", ":1"),
            ("HPEXPIRE stays 50 FIELDS 2 a none", "[:1 :-2]"),
            ("HPEXPIRE goes 50 FIELDS 1 a", "[:1]"),
        ]);
        await_condition("them to expire", || client.ask("KEYS *") == "[stays]");
        client.expect(&[("HGETALL stays", "[b 2]"), ("RPUSH l b", ":1"), ("PTTL l", ":-1")]);
    }
}

#[test]
fn a_command_takes_a_hundred_thousand_arguments_at_a_follower() {
    let (cluster, leader) = start(3, &[]);
    let mut client = Resp::connect(&cluster, (leader + 1) % 3);
    for count in [7000, 100_000] {
        let members = numbered(" #", count);
        client.expect(&[(&format!("RPUSH l{count}{members}"), &format!(":{count}"))]);
        let range = client.ask(&format!("LRANGE l{count} 0 -1"));
        assert!(range == format!("[{}]", &members[1..]), "{count} members");
    }
    let (members, pairs) = (numbered(" #", 7000), numbered(" # #", 3500));
    client.expect(&[
        (&format!("HSET h{pairs}"), ":3500"),
        (&format!("ZADD z{pairs}"), ":3500"),
        (&format!("SADD s{members}"), ":7000"),
        (&format!("ZREM z{members}"), ":3500"),
        (&format!("DEL h s{members}"), ":2"),
    ]);
}

/// The leader does not send such a reply. The follower makes it when it applies the entry.
/// Promise: Collections are linearizable in every database, and a retry in a session never executes
/// twice.
#[test]
fn a_long_reply_of_a_write_reaches_a_client_at_a_follower() {
    let (cluster, leader) = start(3, &[]);
    let mut clients = [(); 2].map(|()| Resp::connect(&cluster, (leader + 1) % 3));
    let values = ["a", "b", "c", "d"].map(|letter| letter.repeat(600_000));
    let fill = |client: &mut Resp| {
        for (length, value) in (1..).zip(&values) {
            assert_eq!(client.ask(&format!("RPUSH q {value}")), format!(":{length}"));
        }
    };
    let halves = [&values[..2], &values[2..]].map(|half| format!("[{}]", half.join(" ")));
    // Two equal commands are in flight together, and each gets its own reply.
    fill(&mut clients[0]);
    clients.iter_mut().for_each(|client| client.send(&["LPOP", "q", "2"]));
    let mut replies = clients.each_mut().map(Resp::hear);
    replies.sort();
    assert!(replies == halves, "{:.99} and {:.99}", replies[0], replies[1]);

    let [client, _] = &mut clients;
    fill(client);
    let session = client.ask("SESSION OPEN");
    let reply = client.ask(&format!("SESSION {session} 1 LPOP q 2"));
    assert!(reply == halves[0], "in a session: {reply:.99}");
    client.expect(&[("MULTI", "+OK"), ("LPOP q 2", "+QUEUED"), ("LLEN q", "+QUEUED")]);
    let reply = client.ask("EXEC");
    assert!(reply == format!("[{} :0]", halves[1]), "in a transaction: {reply:.99}");
}

/// Each of these requests is small. Unbounded, it would exhaust the memory of every node, also at a
/// restart.
#[test]
fn a_command_that_would_reply_or_build_too_much_does_nothing() {
    let (cluster, leader) = start(1, &["--memory-limit", "128MiB"]);
    let mut client = Resp::connect(&cluster, leader);
    let large = "x".repeat(1 << 20);
    for _ in 0..40 {
        client.ask(&format!("RPUSH l {large}"));
    }
    client.ask(&format!("XADD s 1-1 f {large}"));
    client.ask("XGROUP CREATE s g 0");
    client.ask("XREADGROUP GROUP g c STREAMS s >");
    let digest = |client: &mut Resp| client.ask("DIGEST").split(" keys").next().map(str::to_owned);
    let before = digest(&mut client);
    for line in [
        format!("XCLAIM s g other 0{}", " 1-1".repeat(3000)),
        format!("XREADGROUP GROUP g c STREAMS{}{}", " s".repeat(3000), " 0".repeat(3000)),
        format!("SORT l BY nosort{} STORE d", " GET #".repeat(100)),
        "SORT_RO l BY nosort GET # GET #".to_owned(),
    ] {
        let reply = client.ask(&line);
        assert!(
            reply.starts_with("-OOM") && reply.contains("nothing was done"),
            "{line:.30}: {reply:.99}"
        );
    }
    assert!(
        client.ask(&format!("XREADGROUP GROUP g {large} STREAMS s >")).starts_with("-ERR the name")
    );
    client.ask("MULTI");
    for number in 0..20 {
        client.ask(&format!("COPY l l{number}"));
    }
    assert!(client.ask("EXEC").contains("nothing was done"));
    assert_eq!(digest(&mut client), before);
}

#[test]
fn pipelined_copies_do_not_pass_the_limit_of_the_store() {
    let (cluster, leader) = start(1, &["--store-bytes-max", "4MiB"]);
    let mut client = Resp::connect(&cluster, leader);
    client.ask(&format!("RPUSH l {}", "x".repeat(1 << 20)));
    (0..100).for_each(|number| client.send(&["COPY", "l", &format!("l{number}")]));
    let copies = (0..100).filter(|_| client.hear() == ":1").count();
    assert!((1..=4).contains(&copies), "{copies}");
}

/// The replies are those of Redis 8.8.
#[test]
fn hgetex_returns_fields_and_changes_their_expiry_times() {
    const SEVERAL: &str =
        "-ERR Only one of EX, PX, EXAT, PXAT or PERSIST arguments can be specified";
    const NOT_A_COUNT: &str = "-ERR invalid number of fields";
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    Resp::connect(&cluster, 0).expect(&[
        ("HSET h a 1 b 2", ":2"),
        ("HGETEX none EX 10 FIELDS 1 a", "[(nil2)]"),
        ("HGETEX h EXAT 4102444800 FIELDS 2 a z", "[1 (nil2)]"),
        ("HGETEX h FIELDS 2 a b", "[1 2]"),
        ("HPEXPIRETIME h FIELDS 3 a b z", "[:4102444800000 :-1 :-2]"),
        ("HGETEX h FIELDS 1 b PXAT 70368744177663", "[2]"),
        ("HGETEX h PERSIST FIELDS 2 a a", "[1 1]"),
        ("HPEXPIRETIME h FIELDS 2 a b", "[:-1 :70368744177663]"),
        ("HGETEX h FIELDS 0 a", NOT_A_COUNT),
        ("HGETEX h FIELDS 70368744177663 x", NOT_A_COUNT),
        ("HGETEX h FIELDS 2147483647 x", "-ERR wrong number of arguments"),
        ("HGETEX h FIELDS 1 a b", "-ERR unknown argument: b"),
        ("HGETEX h FIELDS 1 a FIELDS 1 b", "-ERR FIELDS keyword specified multiple times"),
        ("HGETEX h FIELDS 1 a EX", "-ERR missing expire time"),
        ("HGETEX h EX 1 FIELDS", "-ERR wrong number of arguments for 'hgetex' command"),
        ("HGETEX h EX 1 PERSIST FIELDS 1 a", SEVERAL),
        ("HGETEX h EX -1 FIELDS 1 a", "-ERR invalid expire time, must be >= 0"),
        ("HGETEX h PXAT 70368744177664 FIELDS 1 a", "-ERR invalid expire time in 'hgetex' command"),
        ("HGETEX h EX 0 FIELDS 2 a a", "[1 (nil2)]"),
        ("HGETEX h PXAT 1 FIELDS 1 b", "[2]"),
        ("EXISTS h", ":0"),
    ]);
}

#[test]
fn the_digest_covers_the_order_of_a_list() {
    let cluster = Cluster::start(1, &[]);
    let mut client = Resp::connect(&cluster, cluster.await_leader());
    let mut digest_after = |lines: &[&str]| {
        assert!(client.pipeline(lines).iter().all(|reply| !reply.starts_with('-')));
        let digest = cluster.info(0).expect("it answers")["digest"].clone();
        assert!(client.ask("DIGEST").contains(&digest));
        digest
    };
    for select in ["SELECT 0", "SELECT 3"] {
        let first = digest_after(&[select, "RPUSH q a a b a"]);
        assert_ne!(digest_after(&["LMOVE q q LEFT RIGHT"]), first);
        assert_eq!(digest_after(&["LMOVE q q RIGHT LEFT"]), first);
    }
}
