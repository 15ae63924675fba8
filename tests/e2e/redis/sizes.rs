//! Input of real size with default flags, and a node's memory under a limit.

use crate::support::processes::{Cluster, QUICK, STEADY, await_condition};
use crate::support::resp::Resp;
use std::io::Write;

const MIB: usize = 1024 * 1024;

fn single(flags: &[&str]) -> (Cluster, Resp) {
    let cluster = Cluster::start(1, &[&STEADY[..], flags].concat());
    cluster.await_leader();
    let client = Resp::connect(&cluster, 0);
    (cluster, client)
}

fn field(cluster: &Cluster, node: usize, name: &str) -> String {
    cluster.info(node).expect("it answers")[name].clone()
}

fn pipeline(client: &mut Resp, lines: impl IntoIterator<Item = String>) -> Vec<String> {
    let lines: Vec<String> = lines.into_iter().collect();
    client.pipeline(&lines.iter().map(String::as_str).collect::<Vec<_>>())
}

fn transaction(client: &mut Resp, lines: impl IntoIterator<Item = String>) -> String {
    let all = ["MULTI".to_owned()].into_iter().chain(lines).chain(["EXEC".to_owned()]);
    pipeline(client, all).pop().expect("the reply to EXEC")
}

#[test]
fn a_value_beyond_the_frames_of_level_7_reaches_every_node_and_survives_a_snapshot() {
    let mut cluster =
        Cluster::start(3, &[&STEADY[..], &["--snapshot-log-bytes", "32MiB"]].concat());
    let leader = cluster.await_leader();
    let (follower, other) = ((leader + 1) % 3, (leader + 2) % 3);
    let (key, value) = ("k".repeat(64 * 1024), "0123456789".repeat(7 * MIB));
    let mut client = Resp::connect(&cluster, follower);
    client.send(&["SET", &key, &value]);
    assert_eq!(client.hear(), "+OK");
    await_condition("a snapshot", || field(&cluster, leader, "raft_snapshot_index") != "0");
    cluster.kill(other);
    cluster.wipe(other);
    cluster.start_node(other);
    cluster.await_voters(&[0, 1, 2]);
    let mut client = Resp::connect(&cluster, other);
    client.send(&["GET", &key]);
    assert!(client.hear() == value);
}

/// A node announces long turns for as long as a large request arrives.
#[test]
fn a_leader_that_steps_down_amid_large_requests_does_not_hold_up_the_election() {
    let cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    let leads = |node| field(&cluster, node, "raft_role") == "leader";
    followers.iter().for_each(|node| cluster.pause(*node));
    let mut upload = cluster.connect(leader);
    let head = format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n${}\r\n", 100 * MIB);
    upload.write_all((head + &"v".repeat(16 * MIB)).as_bytes()).expect("the node reads");
    await_condition("the leader to step down", || !leads(leader));
    followers.iter().for_each(|node| cluster.resume(*node));
    await_condition("a new leader", || {
        upload.write_all(&[b'v'; 8192]).expect("the node reads");
        (0..3).any(leads)
    });
}

#[test]
fn a_script_gets_back_the_memory_of_a_table_that_it_has_dropped() {
    let (_cluster, mut client) = single(&["--memory-limit", "128MiB"]);
    let script = "local s = ('x'):rep(100000) \
        local function fill() local t = {} for i = 1, 220 do table.insert(t, i .. s) end end fill() \
        local u = {} for i = 1, 220 do u[i] = -i .. s end return #u";
    client.send(&["EVAL", script, "0"]);
    assert_eq!(client.hear(), ":220");
}

#[test]
fn a_transaction_has_any_number_of_commands_and_watched_keys() {
    const COMMANDS: usize = 50_000;
    let cluster = Cluster::start(3, &STEADY);
    let mut client = Resp::connect(&cluster, (cluster.await_leader() + 1) % 3);
    let keys: Vec<String> = (0..5000).map(|key| format!("watched:{key}")).collect();
    for command in ["INCR count", "HINCRBY hash field 1"] {
        assert_eq!(client.ask(&format!("WATCH {}", keys.join(" "))), "+OK");
        let reply = transaction(&mut client, vec![command.to_owned(); COMMANDS]);
        let expected: Vec<String> = (1..=COMMANDS).map(|count| format!(":{count}")).collect();
        assert!(reply == format!("[{}]", expected.join(" ")), "{:.200}", reply);
    }
    assert_eq!(client.ask(&format!("WATCH {}", keys.join(" "))), "+OK");
    client.expect(&[("SET watched:4999 1", "+OK")]);
    assert_eq!(transaction(&mut client, ["INCR count".to_owned()]), "(nil2)");
}

#[test]
fn a_pipeline_may_be_sent_whole_before_a_reply_is_read() {
    let (_cluster, mut client) = single(&[]);
    let (key, value) = ("k".repeat(200), "v".repeat(200));
    client.expect(&[(&format!("SET {key} {value}"), "+OK")]);
    let replies = pipeline(&mut client, vec![format!("GET {key}"); 100_000]);
    assert!(replies.iter().all(|reply| *reply == value));
}

#[test]
fn a_connection_has_any_number_of_subscriptions() {
    let (cluster, mut client) = single(&[]);
    let replies = pipeline(&mut client, (0..20_000).map(|task| format!("SUBSCRIBE task:{task}")));
    assert_eq!(replies[19_999], "[subscribe task:19999 :20000]");
    Resp::connect(&cluster, 0).expect(&[("PUBLISH task:12345 done", ":1")]);
    assert_eq!(client.hear(), "[message task:12345 done]");
    let channels: Vec<String> = (0..5000).map(|task| format!("task:{task}")).collect();
    let first = Resp::connect(&cluster, 0).ask(&format!("SUBSCRIBE {}", channels.join(" ")));
    assert_eq!(first, "[subscribe task:0 :1]");
}

#[test]
fn the_end_of_many_subscriptions_causes_no_election() {
    // A command with more names would announce a long turn of its own.
    const NAMES: usize = 10_000;
    let cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let mut client = Resp::connect(&cluster, leader);
    for batch in 0..200 {
        client.ask(&format!("SUBSCRIBE{}", repeated(&format!(" {batch}:#"), NAMES)));
        (1..NAMES).for_each(|_| assert!(client.hear().starts_with("[subscribe")));
    }
    let term = field(&cluster, leader, "raft_term");
    assert_eq!(client.ask("UNSUBSCRIBE"), "[unsubscribe 0:0 :1999999]");
    Resp::connect(&cluster, leader).expect(&[("SET k 1", "+OK")]);
    assert_eq!(field(&cluster, leader, "raft_term"), term);
}

#[test]
fn workers_that_read_late_get_their_jobs_although_others_are_closed() {
    const WORKERS: usize = 24;
    let (cluster, mut producer) = single(&["--unread-bytes-max", "8MiB"]);
    let mut workers: Vec<Resp> = (0..WORKERS).map(|_| Resp::connect(&cluster, 0)).collect();
    workers.iter_mut().for_each(|worker| worker.send(&["BRPOP", "jobs", "0"]));
    await_condition("all to wait", || field(&cluster, 0, "blocked_clients") == WORKERS.to_string());
    let job = "j".repeat(2 * MIB);
    for _ in 0..WORKERS {
        producer.send(&["LPUSH", "jobs", &job]);
        assert!(producer.hear().starts_with(':'));
    }
    await_condition("all jobs to be taken", || producer.ask("LLEN jobs") == ":0");
    assert!(workers.iter_mut().all(|worker| worker.hear() == format!("[jobs {job}]")));
}

#[test]
fn a_transaction_that_rewrites_a_bitmap_needs_the_memory_of_two() {
    let (mut cluster, mut client) = single(&["--memory-limit", "128MiB"]);
    client.expect(&[("SETBIT bloom 8000000 1", ":0")]);
    let reply =
        transaction(&mut client, (0..300).map(|bit| format!("SETBIT bloom {} 1", bit * 9973)));
    assert_eq!(reply, format!("[{}]", [":0"; 300].join(" ")));
    assert!(cluster.peak_mib(0) < 64, "{} MiB", cluster.peak_mib(0));
    cluster.kill(0);
    cluster.start_node(0);
    cluster.await_leader();
    Resp::connect(&cluster, 0).expect(&[("BITCOUNT bloom", ":301")]);
    assert!(cluster.peak_mib(0) < 64, "{} MiB after the replay", cluster.peak_mib(0));
}

#[test]
fn an_entry_beyond_its_allowance_is_undone_at_every_node() {
    let cluster = Cluster::start(3, &[&STEADY[..], &["--memory-limit", "128MiB"]].concat());
    let mut client = Resp::connect(&cluster, cluster.await_leader());
    let copies = (0..200).map(|key| format!("SETRANGE copy:{key} 1000000 x"));
    let refused = transaction(&mut client, copies);
    assert!(refused.contains("nothing was done"), "{refused:.200}");
    cluster.await_same_applied();
    for node in 0..3 {
        Resp::connect(&cluster, node).expect(&[("READONLY", "+OK"), ("DBSIZE", ":0")]);
        assert!(cluster.peak_mib(node) < 128, "{} MiB", cluster.peak_mib(node));
    }
}

#[test]
fn pipelined_copies_of_a_new_key_stop_at_the_limit_of_the_store() {
    // The script leaves the store as large as it was.
    let script = "EVAL redis.call('sunionstore','base','all');redis.call('del','all') 0";
    for first in ["SUNIONSTORE base all", "RENAME all base", script] {
        let (cluster, mut client) = single(&["--store-bytes-max", "2MiB"]);
        let members: Vec<String> = (0..5000).map(|member| member.to_string()).collect();
        client.expect(&[(&format!("SADD all {}", members.join(" ")), ":5000")]);
        let one: usize = field(&cluster, 0, "store_bytes").parse().expect("a number");
        let copies = (0..100).map(|user| format!("SUNIONSTORE user:{user} base"));
        let replies = pipeline(&mut client, [first.to_owned()].into_iter().chain(copies));
        assert!(replies[100].starts_with("-OOM") && replies[100].contains("--store-bytes-max"));
        let bytes: usize = field(&cluster, 0, "store_bytes").parse().expect("a number");
        assert!(bytes <= 2 * MIB + 2 * one, "{bytes} bytes, one set has {one}");
    }
}

/// A command that makes, copies, returns or removes much, on one of a few keys of each type.
fn large_command(random: &mut fastrand::Rng) -> String {
    const TEMPLATES: &str = "SET s# V;APPEND s# V;SETRANGE s# N x;SETBIT s# N 1;GET s#;MGET s# s# s#;\
        MSET ... n# W;COPY s# s# REPLACE;GETDEL s#;RPUSH l# V;RPUSH l# ... W;LPOP l# N;LRANGE l# 0 -1;\
        COPY l# l# REPLACE;SORT l# ALPHA STORE l#;HSET h# ... M W;HGETALL h#;HRANDFIELD h# -N;\
        SADD t# ... M;SUNIONSTORE t# t# t#;SRANDMEMBER t# -N;SPOP t# N;ZADD z# ... 1 M;\
        ZUNIONSTORE z# 2 z# t#;ZRANGE z# 0 -1;XADD x# * f V;XRANGE x# - +;DUMP l#;KEYS *;DEL l# h# x#;\
        HSET h# M V;HSCAN h# 0 COUNT N;LINDEX l# 0;LMOVE l# l# LEFT RIGHT;LSET l# 0 V;SMEMBERS t#;\
        SUNION t# t#;SDIFFSTORE t# t# t#;ZRANGESTORE z# z# 0 -1;ZPOPMIN z# N;BITOP OR s# s# s#;\
        BITFIELD s# SET u8 N 1;PFADD p# ... M;PFMERGE p# p# p#;GEOADD g# ... 13 52 M;DUMP x#;\
        GEOSEARCHSTORE g# g# FROMLONLAT 13 52 BYRADIUS 1 km;XGROUP CREATE x# group 0;RENAME l# l#;\
        XREADGROUP GROUP group c STREAMS x# >;XAUTOCLAIM x# group d 0 0 COUNT N;XREAD STREAMS x# 0;\
        EVAL return(#redis.call('lrange',KEYS[1],0,-1)) 1 l#;\
        EVAL return(redis.call('set',KEYS[1],string.rep('x',ARGV[1]))) 1 s# N";
    let template = random.choice(TEMPLATES.split(';').collect::<Vec<_>>()).expect("there are some");
    let (head, repeated) = template.split_once(" ... ").unwrap_or((template, ""));
    let repeated =
        std::iter::repeat_n(repeated.split_whitespace(), random.usize(1..8000)).flatten();
    let fill = |word: &str| match word {
        "V" => "v".repeat(1 << random.u32(10..24)),
        "W" => "w".repeat(random.usize(1..600)),
        "M" => format!("member:{}", random.u32(..)),
        "N" | "-N" => word.replace('N', &(1u32 << random.u32(4..24)).to_string()),
        "n#" => format!("n{}", random.u32(..100_000)),
        _ if word.len() == 2 => word.replace('#', &random.u32(..6).to_string()),
        _ => word.to_owned(),
    };
    head.split(' ').chain(repeated).map(fill).collect::<Vec<_>>().join(" ")
}

#[test]
fn random_large_commands_and_transactions_stay_within_the_memory_limit() {
    let seed = std::env::var("SIM_SEED").map_or(1, |seed| seed.parse().expect("a number"));
    let (mut cluster, mut client) =
        single(&["--memory-limit", "128MiB", "--snapshot-log-bytes", "32MiB"]);
    let (mut random, mut refused) = (fastrand::Rng::with_seed(seed), 0);
    for round in 0..400 {
        let commands: Vec<String> =
            (0..random.usize(1..5)).map(|_| large_command(&mut random)).collect();
        let replies = match random.bool() {
            true => vec![transaction(&mut client, commands.clone())],
            false => commands.iter().map(|command| client.ask(command)).collect(),
        };
        refused += replies.iter().filter(|reply| reply.starts_with("-OOM")).count();
        let peak = cluster.peak_mib(0);
        let names: Vec<String> = commands.iter().map(|it| format!("{it:.40}")).collect();
        assert!(peak < 128, "seed {seed}, round {round}: {peak} MiB after {names:?}");
    }
    assert!(refused > 0, "memory never became short");
    let digest = client.ask("DIGEST");
    cluster.kill(0);
    cluster.start_node(0);
    cluster.await_leader();
    await_condition("the replay", || Resp::connect(&cluster, 0).ask("PING") == "+PONG");
    let keys_digest = |reply: &str| reply.split(' ').take(2).collect::<Vec<_>>().join(" ");
    assert_eq!(keys_digest(&Resp::connect(&cluster, 0).ask("DIGEST")), keys_digest(&digest));
    assert!(cluster.peak_mib(0) < 128, "seed {seed}: {} MiB after the replay", cluster.peak_mib(0));
}

#[test]
fn a_full_follower_takes_a_snapshot_in_place_of_its_state() {
    let flags = ["--memory-limit", "128MiB", "--snapshot-log-bytes", "16MiB"];
    let mut cluster = Cluster::start(3, &[&STEADY[..], &flags].concat());
    let leader = cluster.await_leader();
    let (follower, mut client) = ((leader + 1) % 3, Resp::connect(&cluster, leader));
    let mut fill = |letter: &str| {
        let value = letter.repeat(200_000);
        (0..300).for_each(|key| assert_eq!(client.ask(&format!("SET {key} {value}")), "+OK"));
    };
    fill("a");
    let applied = cluster.await_same_applied();
    // A node starts with its newest snapshot, which could otherwise have only some of the keys.
    Resp::connect(&cluster, follower).expect(&[("SAVE", "+OK")]);
    cluster.kill(follower);
    ["b", "c"].into_iter().for_each(&mut fill);
    client.expect(&[("SAVE", "+OK")]);
    await_condition("the leader to drop the log that the follower needs", || {
        cluster.info(leader).unwrap()["raft_log_first_index"].parse::<u64>().unwrap() > applied + 1
    });
    cluster.start_node(follower);
    cluster.await_log(follower, "frees its state before it loads");
    cluster.await_same_applied();
    let mut client = Resp::connect(&cluster, follower);
    client.expect(&[("READONLY", "+OK"), ("GETRANGE 299 0 0", "c"), ("DBSIZE", ":300")]);
    (0..3).for_each(|node| assert!(cluster.peak_mib(node) < 128, "{} MiB", cluster.peak_mib(node)));
}

#[test]
fn a_store_that_was_full_grows_again_after_deletes_and_a_long_read() {
    let (_cluster, mut client) = single(&["--memory-limit", "128MiB"]);
    let value = "v".repeat(10_000);
    let fill = |client: &mut Resp| {
        let added =
            |n: &usize| !client.ask(&format!("XADD s{} * f {value}", n % 10)).starts_with("-OOM");
        (0..).take_while(added).count()
    };
    let full = fill(&mut client);
    client.expect(&[("DEL s1 s2 s3 s4 s5 s6 s7 s8 s9", ":9")]);
    await_condition("the memory to be reused", || client.ask("SET a 1") == "+OK");
    assert!(client.ask("XRANGE s0 - +").len() > full * 1000);
    await_condition("the reply's memory to be free", || client.ask("SET b 1") == "+OK");
    assert!(fill(&mut client) > full / 2);
}

#[test]
fn a_long_message_reaches_a_subscriber_at_another_node() {
    let cluster = Cluster::start(3, &[&STEADY[..], &["--memory-limit", "1GiB"]].concat());
    cluster.await_leader();
    let (mut publisher, mut subscriber) = (Resp::connect(&cluster, 0), Resp::connect(&cluster, 1));
    let message = "m".repeat(20_000_000);
    await_condition("long values", || publisher.ask(&format!("SET k {message}")) == "+OK");
    subscriber.ask("SUBSCRIBE results");
    assert_eq!(publisher.ask(&format!("PUBLISH results {message}")), ":1");
    assert!(subscriber.hear().contains(&message));
}

#[test]
fn a_burst_of_messages_reaches_a_subscriber_at_another_node() {
    let cluster = Cluster::start(3, &[&STEADY[..], &["--memory-limit", "1GiB"]].concat());
    let leader = cluster.await_leader();
    let mut subscriber = Resp::connect(&cluster, (leader + 1) % 3);
    subscriber.ask("SUBSCRIBE results");
    let filler = "m".repeat(100_000);
    let script = "for n = 1, 250 do redis.call('publish', 'results', n .. ARGV[1]) end return 1";
    for publisher in [leader, (leader + 2) % 3] {
        let mut publisher = Resp::connect(&cluster, publisher);
        await_condition("long values", || {
            publisher.ask(&format!("SET k {}", filler.repeat(30))) == "+OK"
        });
        publisher.send(&["EVAL", script, "0", &filler]);
        for number in 1..=250 {
            assert!(subscriber.hear().contains(&format!(" {number}{filler}")), "{number}");
        }
        assert_eq!(publisher.hear(), ":1");
    }
}

#[test]
fn long_members_can_be_searched_and_combined() {
    let (cluster, mut client) = single(&["--memory-limit", "128MiB"]);
    let [one, other] = ["1", "2"].map(|digit| digit.repeat(10_000_000));
    for write in [format!("SADD a {one}"), format!("SADD a {other}"), format!("SADD b {other}")] {
        await_condition("free memory", || !client.ask(&write).starts_with('-'));
    }
    client.expect(&[("SADD a job:7", ":1"), ("SSCAN a 0 MATCH *job:7*", "[0 [job:7]]")]);
    client.expect(&[("SREM a job:7", ":1")]);
    for (read, member) in [("SDIFF", &one), ("SINTER", &other)] {
        let mut readers: Vec<Resp> = (0..8).map(|_| Resp::connect(&cluster, 0)).collect();
        readers.iter_mut().for_each(|reader| reader.send(&[read, "a", "b"]));
        for mut reader in readers {
            let reply = reader.hear();
            assert!(reply == format!("[{member}]"), "{read}: {reply:.200}");
        }
    }
    assert!(cluster.peak_mib(0) < 128, "{} MiB", cluster.peak_mib(0));
}

#[test]
fn a_channel_may_be_as_long_as_that_of_the_longest_key() {
    let cluster = Cluster::start(2, &STEADY);
    let leader = cluster.await_voters(&[0, 1]);
    let (mut publisher, mut subscriber) =
        (Resp::connect(&cluster, leader), Resp::connect(&cluster, 1 - leader));
    let key = "k".repeat(64 * 1024);
    let channel = format!("__keyspace@0__:{key}");
    await_condition("long keys", || publisher.ask(&format!("DEL {key}")) == ":0");
    subscriber.expect(&[("CONFIG SET notify-keyspace-events KA", "+OK")]);
    assert!(subscriber.ask(&format!("SUBSCRIBE {channel}")) == format!("[subscribe {channel} :1]"));
    subscriber.expect(&[("PSUBSCRIBE __keyspace*k", "[psubscribe __keyspace*k :2]")]);
    for (command, message) in [
        (format!("SET {key} 1"), "set"),
        (format!("PUBLISH {channel} plain"), "plain"),
        (format!("EVAL redis.call('publish',ARGV[1],'scripted') 0 {channel}"), "scripted"),
    ] {
        assert!(!publisher.ask(&command).starts_with('-'), "{message}");
        assert!(subscriber.hear() == format!("[message {channel} {message}]"), "{message}");
        assert!(subscriber.hear() == format!("[pmessage __keyspace*k {channel} {message}]"));
    }
}

/// The words, with each number below `count` in place of `#`.
fn repeated(words: &str, count: usize) -> String {
    (0..count).map(|number| words.replace('#', &number.to_string())).collect()
}

#[test]
fn a_write_whose_short_elements_would_exceed_the_memory_is_refused() {
    let (cluster, mut client) = single(&["--memory-limit", "128MiB"]);
    let value = "v".repeat(100_000);
    (0..700).for_each(|key| assert_eq!(client.ask(&format!("SET {key} {value}")), "+OK"));
    let members = repeated(" 1 #", 10_000);
    for refused in [
        client.ask(&format!("SADD s{}", repeated(" #", 600_000))),
        client.ask(&format!("MSET{}", repeated(" k# 1", 300_000))),
        transaction(&mut client, (0..35).map(|key| format!("ZADD z{key}{members}"))),
    ] {
        assert!(refused.starts_with("-OOM") || refused.starts_with("-EXECABORT"), "{refused:.200}");
    }
    client.expect(&[("DBSIZE", ":700")]);
    assert!(cluster.peak_mib(0) < 128, "{} MiB", cluster.peak_mib(0));
}

#[test]
fn only_memory_limits_the_words_of_a_command() {
    let words: Vec<_> = ["RPUSH", "list"].into_iter().chain(["x"; 1].repeat(3_000_000)).collect();
    let (cluster, mut client) = single(&["--memory-limit", "256MiB"]);
    client.send(&words);
    assert!(client.hear().starts_with("-OOM there is not enough free memory for a command"));
    client.expect(&[("DBSIZE", ":0")]);
    assert!(cluster.peak_mib(0) < 256, "{} MiB", cluster.peak_mib(0));
    let (_cluster, mut client) = single(&["--memory-limit", "2GiB"]);
    client.send(&words);
    assert_eq!(client.hear(), ":3000000");
    for (command, each) in [("SCRIPT EXISTS", ":0"), ("PUBSUB NUMSUB", "a :0")] {
        let reply = client.ask(&format!("{command}{}", " a".repeat(5000)));
        assert!(reply == format!("[{}]", [each; 5000].join(" ")), "{reply:.200}");
    }
}

#[test]
fn short_words_do_not_take_a_nearly_full_node_past_its_limit() {
    let (cluster, mut client) = single(&["--memory-limit", "256MiB"]);
    let value = "v".repeat(100_000);
    (0..1700).for_each(|key| assert_eq!(client.ask(&format!("SET {key} {value}")), "+OK"));
    for count in [1_000_000, 400_000, 200_000] {
        for name in ["SUNION", "MGET", "WATCH"] {
            client.send(&[vec![name], vec!["k"; count]].concat());
            let reply = client.hear();
            assert!(count < 1_000_000 || reply.starts_with("-OOM"), "{reply:.200}");
        }
    }
    assert!(cluster.peak_mib(0) < 256, "{} MiB", cluster.peak_mib(0));
}

#[test]
fn a_large_write_is_notified_whole_and_a_transaction_finds_its_keys() {
    let (cluster, mut client) = single(&["--memory-limit", "1GiB"]);
    let mut subscriber = Resp::connect(&cluster, 0);
    subscriber.expect(&[("CONFIG SET notify-keyspace-events EA", "+OK")]);
    subscriber.ask("SUBSCRIBE __keyevent@0__:set");
    let (count, long) = (200_000, "k".repeat(80));
    assert_eq!(client.ask(&format!("MSET{}", repeated(&format!(" {long}:#: 1"), count))), "+OK");
    for number in 0..count {
        assert_eq!(subscriber.hear(), format!("[message __keyevent@0__:set {long}:{number}:]"));
    }
    let found = transaction(&mut client, ["KEYS *:77777:*".to_owned(), "SET a 1".to_owned()]);
    assert_eq!(found, format!("[[{long}:77777:] +OK]"));
}

#[test]
fn a_transaction_lists_keys_over_many_turns_and_sees_its_own_writes() {
    let cluster = Cluster::start(3, &STEADY);
    let mut client = Resp::connect(&cluster, (cluster.await_voters(&[0, 1, 2]) + 1) % 3);
    let long = "k".repeat(80);
    await_condition("long keys", || client.ask(&format!("DEL {}", "k".repeat(60_000))) == ":0");
    assert_eq!(client.ask(&format!("MSET{}", repeated(&format!(" {long}:#: 1"), 30_000))), "+OK");
    let commands = (0..50).flat_map(|it| [format!("SADD s:{it}: m"), format!("KEYS *[:]{it}:*")]);
    let expected: Vec<String> = (0..50).map(|it| format!(":1 [{long}:{it}: s:{it}:]")).collect();
    assert_eq!(transaction(&mut client, commands), format!("[{}]", expected.join(" ")));
    let elsewhere = ["SELECT 1", "KEYS *", "SET a 1", "KEYS *"].map(str::to_owned);
    assert_eq!(transaction(&mut client, elsewhere), "[+OK [] +OK [a]]");
}

#[test]
fn a_thousand_small_sets_are_subtracted_from_a_large_one() {
    let (_cluster, mut client) = single(&[]);
    client.ask(&format!("SADD all{}", repeated(" #", 100_000)));
    pipeline(&mut client, (0..1000).map(|it| format!("SADD s{it} {it} {} other", it + 1)));
    let sets = repeated(" s#", 1000);
    assert_eq!(client.ask(&format!("SDIFFSTORE rest all{sets}")), ":98999");
    assert_eq!(client.ask(&format!("ZDIFFSTORE sorted 1001 all{sets}")), ":98999");
    assert_eq!(client.ask(&format!("SDIFF all{sets}")).split(' ').count(), 98_999);
    client.expect(&[("SMISMEMBER rest 1000 1001", "[:0 :1]"), ("ZSCORE sorted 1001", "1")]);
}

#[test]
fn a_transaction_publishes_many_messages_among_many_patterns() {
    let (cluster, mut client) = single(&[]);
    let mut subscriber = Resp::connect(&cluster, 0);
    subscriber.send_line(&format!("PSUBSCRIBE{}", repeated(" *:user:#", 1000)));
    (0..1000).for_each(|_| assert!(subscriber.hear().starts_with("[psubscribe")));
    let counts = transaction(&mut client, (0..2000).map(|it| format!("PUBLISH a:user:{it} m")));
    assert!(counts == format!("[{}]", [[":1"; 1000], [":0"; 1000]].concat().join(" ")));
    for it in 0..1000 {
        assert_eq!(subscriber.hear(), format!("[pmessage *:user:{it} a:user:{it} m]"));
    }
}

#[test]
fn writes_of_many_keys_are_whole_although_they_take_several_turns() {
    let (_cluster, mut client) = single(&[]);
    let set = format!("MSET{}", repeated(" k# #", 30_001));
    let delete = format!("DEL{} k0 missing", repeated(" k#", 30_000));
    for db in ["SELECT 0", "SELECT 1"] {
        let lines = [db, &set, "DBSIZE", &delete, "MGET k30000", "DBSIZE"];
        assert_eq!(client.pipeline(&lines), ["+OK", "+OK", ":30001", ":30000", "[30000]", ":1"]);
        let reply = transaction(&mut client, [&set, &delete, &delete].map(String::clone));
        assert_eq!(reply, "[+OK :30000 :0]");
    }
}

#[test]
fn a_reply_that_is_longer_than_the_free_memory_equals_that_of_a_larger_node() {
    let [(cluster, mut small), (_other, mut large)] =
        ["128MiB", "8GiB"].map(|it| single(&["--memory-limit", it]));
    let value = "v".repeat(10_000);
    for client in [&mut small, &mut large] {
        (1..=6000).for_each(|id| drop(client.ask(&format!("XADD x {id} f {value}"))));
        (0..600).for_each(|field| drop(client.ask(&format!("HSET h {field} {value}"))));
    }
    let reads = ["XRANGE x - +", "XLEN x", "DUMP x", "HSCAN h 0 COUNT 1000", "HGETALL h", "DEL h"];
    assert!(small.pipeline(&reads) == large.pipeline(&reads));
    small.expect(&[("XGROUP CREATE x g 0", "+OK")]);
    let replies = std::iter::repeat_with(|| small.ask("XREADGROUP GROUP g c STREAMS x >"));
    let counts = replies.map(|reply| reply.matches("[f ").count()).take_while(|count| *count > 0);
    assert_eq!(counts.sum::<usize>(), 6000);
    assert!(cluster.peak_mib(0) < 128, "{} MiB", cluster.peak_mib(0));
}

#[test]
fn sets_are_combined_without_memory_for_the_result() {
    let (cluster, mut client) = single(&["--memory-limit", "128MiB"]);
    let member = |number: usize| format!("{number:02000}");
    for (key, numbers) in [("a", 0..20_000), ("b", 15_000..30_000), ("c", 29_990..30_010)] {
        for members in Vec::from_iter(numbers.map(member)).chunks(20) {
            client.expect(&[(&format!("SADD {key} {}", members.join(" ")), ":20")]);
        }
    }
    let reads = [
        ("SUNION a none c b a", 0..30_010),
        ("SINTER a b", 15_000..20_000),
        ("SINTER a c", 0..0),
        ("SDIFF a b c", 0..15_000),
    ];
    for (read, expected) in reads {
        let mut readers: Vec<Resp> = (0..4).map(|_| Resp::connect(&cluster, 0)).collect();
        readers.iter_mut().for_each(|reader| reader.send(&Vec::from_iter(read.split(' '))));
        for mut reader in readers {
            let reply = reader.hear();
            let mut found = Vec::from_iter(reply.trim_matches(['[', ']']).split_whitespace());
            found.sort_unstable();
            assert!(found.into_iter().eq(expected.clone().map(member)), "{read}: {reply:.200}");
        }
    }
    assert!(cluster.peak_mib(0) < 128, "{} MiB", cluster.peak_mib(0));
}

#[test]
fn pending_entries_do_not_take_a_node_past_its_limit() {
    let (cluster, mut client) = single(&["--memory-limit", "128MiB"]);
    pipeline(&mut client, (0..2000).map(|_| "XADD x * f v".to_owned()));
    pipeline(&mut client, (0..400).map(|group| format!("XGROUP CREATE x {group:0100} 0")));
    let read = |group| client.ask(&format!("XREADGROUP GROUP {group:0100} c STREAMS x >"));
    let refused = (0..400).map(read).find(|reply| reply.starts_with('-')).expect("a refusal");
    assert!(refused.starts_with("-OOM") && refused.contains("acknowledge"), "{refused}");
    assert!(cluster.peak_mib(0) < 128, "{} MiB", cluster.peak_mib(0));
}

#[test]
fn many_reads_of_the_longest_element_fit_beside_a_full_store() {
    let (cluster, mut client) = single(&["--memory-limit", "128MiB"]);
    let (long, filler) = ("0123456789".repeat(1_000_000), "v".repeat(100_000));
    for write in ["RPUSH l", "HSET h f", "XADD x 1 f", "SET s"] {
        await_condition("free memory", || !client.ask(&format!("{write} {long}")).starts_with('-'));
    }
    assert!((0..1000).any(|key| client.ask(&format!("SET {key} {filler}")).starts_with("-OOM")));
    let reads = "LRANGE l 0 -1;LINDEX l 0;HGETALL h;HSCAN h 0;HRANDFIELD h 1 WITHVALUES;DUMP s;\
        XREAD STREAMS x 0;XREAD BLOCK 0 STREAMS x 0;DUMP x;GET s;GETRANGE s 0 -1";
    for read in reads.split(';') {
        let mut readers: Vec<Resp> = (0..4).map(|_| Resp::connect(&cluster, 0)).collect();
        readers.iter_mut().for_each(|reader| reader.send(&Vec::from_iter(read.split(' '))));
        for mut reader in readers {
            let reply = reader.hear();
            assert!(reply.contains(&long), "{read}: {reply:.200}");
            assert_eq!(reader.ask("LLEN l"), ":1");
        }
        assert!(cluster.peak_mib(0) < 128, "{read}: {} MiB", cluster.peak_mib(0));
    }
}

#[test]
fn the_voter_with_the_least_memory_decides_what_the_leader_accepts() {
    let mut cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_leader();
    let small = (leader + 1) % 3;
    cluster.kill(small);
    let mut command = cluster.command(small);
    command.args(["--memory-limit", "128MiB"]);
    cluster.start_command(small, command);
    cluster.await_leader();
    cluster.await_same_applied();
    let (mut client, value) = (Resp::connect(&cluster, leader), "v".repeat(100_000));
    let mut replies = (0..1500).map(|key| client.ask(&format!("SET {key} {value}")));
    let refused = replies.find(|reply| reply != "+OK").expect("a refusal");
    assert!(refused.starts_with("-OOM") && refused.contains("least memory"), "{refused}");
    client.expect(&[("DEL 1 2 3", ":3")]);
    let copies = (0..100).map(|key| format!("SETRANGE copy:{key} 1000000 x"));
    assert!(transaction(&mut client, copies).contains("nothing was done"));
    cluster.await_same_applied();
    assert!(cluster.peak_mib(small) < 128, "{} MiB", cluster.peak_mib(small));
}

#[test]
fn a_transaction_whose_scripts_lack_memory_together_does_nothing() {
    let (_cluster, mut client) = single(&["--memory-limit", "128MiB"]);
    let script = "EVAL return(redis.call('setrange',KEYS[1],1000000,'x')) 1";
    let refused = transaction(&mut client, (0..100).map(|key| format!("{script} {key}")));
    assert!(refused.starts_with("-OOM") && refused.contains("nothing was done"), "{refused:.300}");
    client.expect(&[("DBSIZE", ":0")]);
}

#[test]
fn longer_names_do_not_take_a_full_store_past_its_limit() {
    let (cluster, mut client) = single(&["--memory-limit", "128MiB"]);
    let prefix = "p".repeat(3000);
    let batches = || (0..60).map(|batch| (0..1000).map(move |number| batch * 1000 + number));
    batches().for_each(|keys| drop(pipeline(&mut client, keys.map(|key| format!("SET {key} 1")))));
    let renamed = batches().flat_map(|keys| {
        pipeline(&mut client, keys.map(|key| format!("RENAME {key} {prefix}{key}")))
    });
    let refused = renamed.filter(|reply| reply.starts_with("-OOM")).count();
    assert!((1..40_000).contains(&refused), "{refused}");
    assert!(cluster.peak_mib(0) < 128, "{} MiB", cluster.peak_mib(0));
}

#[test]
fn the_elements_that_the_writes_of_a_script_search_take_no_memory() {
    let (_cluster, mut client) = single(&["--memory-limit", "128MiB", "--script-timeout", "60s"]);
    let numbers: String = (0..10_000).map(|number| format!(" {number}")).collect();
    client.expect(&[(&format!("RPUSH q{numbers}"), ":10000")]);
    for command in ["'lrem', 'q', 0, n", "'linsert', 'q', 'after', 9999, n"] {
        let script = format!("for n = 0, 199 do redis.call({command}) end return 1");
        client.send(&["EVAL", &script, "1", "q"]);
        assert_eq!(client.hear(), ":1", "{command}");
    }
    client.expect(&[("LLEN q", ":10000"), ("LINDEX q 0", "200"), ("LINDEX q -1", "0")]);
}

#[test]
fn a_script_removes_a_tenth_of_a_sorted_set_that_fills_half_of_the_store() {
    let (cluster, mut client) = single(&["--memory-limit", "128MiB"]);
    for batch in 0..700 {
        let members =
            (batch * 500..(batch + 1) * 500).map(|number| format!(" {number} {number:036}"));
        assert_eq!(client.ask(&format!("ZADD z{}", members.collect::<String>())), ":500");
    }
    let script = "EVAL return(redis.call('zremrangebyscore','z','-inf','(35000')) 0";
    client.expect(&[(script, ":35000"), ("ZCARD z", ":315000")]);
    assert!(cluster.peak_mib(0) < 128, "{} MiB", cluster.peak_mib(0));
}

#[test]
fn a_range_that_leaves_a_sorted_set_needs_no_memory_for_the_old_version() {
    let (cluster, mut client) = single(&["--memory-limit", "128MiB"]);
    let add = |batch: usize| {
        let members =
            (batch * 200..(batch + 1) * 200).map(|number| format!(" {number} {number:090}"));
        format!("ZADD z{}", members.collect::<String>())
    };
    let members = 200 * (0..).take_while(|batch| client.ask(&add(*batch)) == ":200").count();
    let trim = format!("ZREMRANGEBYRANK z 0 {}", members / 4);
    let steps = ["RENAME z y".to_owned(), trim.replace(" z ", " y ")];
    assert_eq!(transaction(&mut client, steps), format!("[+OK :{}]", members / 4 + 1));
    assert!(cluster.peak_mib(0) < 128, "{} MiB", cluster.peak_mib(0));
}

#[test]
fn a_transaction_and_a_script_reply_with_more_than_the_longest_value() {
    let flags = ["--memory-limit", "512MiB", "--value-bytes-max", "2MiB"];
    let cluster = Cluster::start(3, &[&STEADY[..], &flags].concat());
    let mut client = Resp::connect(&cluster, (cluster.await_voters(&[0, 1, 2]) + 1) % 3);
    let value = "v".repeat(MIB);
    client.send(&["SET", "k", &value]);
    assert_eq!(client.hear(), "+OK");
    let expected = format!("[{}]", [&*value; 12].join(" "));
    assert!(transaction(&mut client, vec!["GET k".to_owned(); 12]) == expected);
    let script = format!("EVAL return(redis.call('mget',unpack(KEYS))) 12{}", " k".repeat(12));
    assert!(client.ask(&script) == expected);
}

#[test]
fn a_subscriber_may_lag_as_far_as_in_redis() {
    let (cluster, mut publisher) = single(&["--memory-limit", "256MiB"]);
    let mut subscriber = Resp::connect(&cluster, 0);
    subscriber.expect(&[("SUBSCRIBE news", "[subscribe news :1]")]);
    let message = "m".repeat(MIB / 4);
    for _ in 0..100 {
        publisher.send(&["PUBLISH", "news", &message]);
        assert_eq!(publisher.hear(), ":1");
    }
    assert!((0..100).all(|_| subscriber.hear().len() > message.len()));
}

#[test]
fn the_results_of_small_builders_that_wait_for_their_commit_stay_within_the_limit() {
    let cluster = Cluster::start(3, &["--memory-limit", "128MiB", "--election", "5s"]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let mut client = Resp::connect(&cluster, leader);
    client.expect(&[("SETBIT bits 799999 1", ":0")]);
    let followers = [1, 2].map(|it| (leader + it) % 3);
    followers.iter().for_each(|it| cluster.pause(*it));
    (0..700).for_each(|it| client.send_line(&format!("BITOP NOT other{it} bits")));
    let pending = || field(&cluster, leader, "requests_pending");
    await_condition("the leader to take them", || pending() == "700");
    followers.iter().for_each(|it| cluster.resume(*it));
    (0..700).for_each(|_| assert_eq!(client.hear(), ":100000"));
    client.expect(&[("SET more 1", "+OK")]);
    assert!(cluster.peak_mib(leader) < 128, "{} MiB", cluster.peak_mib(leader));
}
