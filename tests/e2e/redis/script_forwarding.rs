//! The leader runs the scripts of all nodes' clients: what they see at followers, beside other writes,
//! and when the leader changes.

use crate::support::processes::{Cluster, QUICK, STEADY, await_condition};
use crate::support::resp::Resp;
use raftkv_kv::MemberRequest;
use raftkv_script::SCRIPTS_MAX;
use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// Counts like `INCR`, but loses counts unless it is atomic.
const ADD: &str = "
    local sum = (redis.call('get', KEYS[1]) or 0) + 1
    redis.call('set', KEYS[1], sum)
    return sum";

fn ask(client: &mut Resp, words: &[&str]) -> String {
    client.send(words);
    client.hear()
}

fn number(said: &str) -> Option<usize> {
    said.strip_prefix(':')?.parse().ok()
}

fn is_not_done(said: &str) -> bool {
    said.starts_with("-TRYAGAIN ") || said.starts_with("-CLUSTERDOWN ")
}

fn field(cluster: &Cluster, node: usize, name: &str) -> String {
    cluster.info(node).expect("the node answers")[name].clone()
}

/// Ends the loops of the clients also if the test fails.
struct Stop<'a>(&'a AtomicBool);

impl Drop for Stop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Runs each client on a thread of its own while `meanwhile` runs. A client calls its second argument
/// after each command, and ends when that says false. `meanwhile` may wait for further commands.
fn with_clients<T: Send>(
    clients: Vec<Resp>,
    client: impl Fn(Resp, &dyn Fn() -> bool) -> T + Sync,
    meanwhile: impl FnOnce(&dyn Fn()),
) -> Vec<T> {
    let (commands, is_over) = (AtomicUsize::new(0), AtomicBool::new(false));
    let goes_on = || {
        commands.fetch_add(1, Ordering::Relaxed);
        !is_over.load(Ordering::Relaxed)
    };
    std::thread::scope(|scope| {
        let spawn = |connection| scope.spawn(|| client(connection, &goes_on));
        let threads: Vec<_> = clients.into_iter().map(spawn).collect();
        let stop = Stop(&is_over);
        meanwhile(&|| {
            let wanted = commands.load(Ordering::Relaxed) + 100;
            await_condition("clients to go on", || commands.load(Ordering::Relaxed) >= wanted);
        });
        drop(stop);
        threads.into_iter().map(|thread| thread.join().expect("no panic")).collect()
    })
}

/// Promise: A script runs once, replies alike at every node, and reports true errors in a failover.
#[test]
fn a_script_gives_the_same_reply_at_every_node() {
    let cluster = Cluster::start(3, &STEADY);
    cluster.await_leader();
    let long = "x".repeat(600_000);
    let scripts = [
        ("return redis.call('exists', 'a', 'b')", ":2"),
        ("return #redis.call('getset', 'a', 1) + #redis.call('getdel', 'b')", ":1200000"),
        // Each key is found only when the one before it has been read.
        (
            "local k = 'n' for _ = 1, 40 do k = k .. (redis.call('get', k) or 'n') end return #k",
            ":41",
        ),
        (
            "local t = {} for i = 1, 1100 do t[i] = 'k' .. i end
            return redis.call('del', unpack(t, 1, 550)) + redis.call('del', unpack(t, 551))",
            ":0",
        ),
        ("return redis.call('get', 'a')", &long),
        ("return redis.error_reply('MINE its own')", "-MINE its own"),
    ];
    for node in 0..3 {
        let mut client = Resp::connect(&cluster, node);
        for (script, expected) in scripts {
            assert_eq!(ask(&mut client, &["MSET", "a", &long, "b", &long]), "+OK");
            let said = ask(&mut client, &["EVAL", script, "0"]);
            assert!(said == expected, "{script} at {node}: {said:.200}");
        }
    }
}

#[test]
fn a_script_ends_before_it_writes_more_than_an_entry_holds() {
    let cluster = Cluster::start(1, &[&STEADY[..], &["--value-bytes-max", "16KiB"]].concat());
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    let script = "for i = 1, 1000 do redis.call('set', 'k' .. i, ('x'):rep(16000)) end";
    let said = ask(&mut client, &["EVAL", script, "0"]);
    assert!(said.starts_with("-ERR a script may write "), "{said}");
    client.expect(&[("DBSIZE", ":0")]);
}

fn evict_compiled_scripts(client: &mut Resp) {
    let lines: Vec<String> = (0..SCRIPTS_MAX).map(|it| format!("EVAL return({it}) 0")).collect();
    client.pipeline(&lines.iter().map(String::as_str).collect::<Vec<_>>());
}

#[test]
fn a_loaded_script_is_known_at_every_node_until_a_flush_at_any() {
    let mut cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_leader();
    let mut clients = [0, 1, 2].map(|node| Resp::connect(&cluster, (leader + node) % 3));
    for number in 0..30 {
        let hash = clients[number % 3].ask(&format!("SCRIPT LOAD return({number})"));
        let (run, exists) = (format!("EVALSHA {hash} 0"), format!("SCRIPT EXISTS {hash}"));
        clients[(number + 1) % 3].expect(&[(&run, &format!(":{number}"))]);
        clients[(number + 2) % 3].expect(&[(&exists, "[:1]"), ("SCRIPT FLUSH", "+OK")]);
        clients[number % 3].expect(&[(&exists, "[:0]")]);
    }
    let (late, hash) = ((leader + 2) % 3, clients[1].ask("SCRIPT LOAD return('kept')"));
    let run = format!("EVALSHA {hash} 0");
    evict_compiled_scripts(&mut clients[1]);
    clients[1].expect(&[(&run, "kept")]);
    cluster.kill(late);
    cluster.start_node(late);
    cluster.await_leader();
    Resp::connect(&cluster, late).expect(&[
        ("MULTI", "+OK"),
        (&run, "+QUEUED"),
        ("EXEC", "[kept]"),
    ]);
}

#[test]
fn a_follower_keeps_its_own_scripts_and_sends_the_text_when_the_leader_lacks_it() {
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_leader();
    let mut at_leader = Resp::connect(&cluster, leader);
    let mut client = Resp::connect(&cluster, (leader + 1) % 3);
    let hash = ask(&mut client, &["SCRIPT", "LOAD", ADD]);
    let run = format!("EVALSHA {hash} 1 a");
    client.expect(&[(&run, ":1"), (&run, ":2")]);
    evict_compiled_scripts(&mut at_leader);
    client.expect(&[(&run, ":3"), ("SCRIPT FLUSH", "+OK")]);
    assert!(client.ask(&run).starts_with("-NOSCRIPT "));
    assert_eq!(ask(&mut client, &["EVAL", ADD, "1", "a"]), ":4");
    evict_compiled_scripts(&mut at_leader);
    client.expect(&[(&run, ":5"), ("READONLY", "+OK"), (&run, ":6")]);
    client.expect(&[("EVAL_RO return(redis.call('get','a')) 0", "6")]);
    for refused in [&format!("EVALSHA_RO {hash} 1 a"), "EVAL_RO redis.call('publish','a','b') 0"] {
        let said = client.ask(refused);
        assert!(said.starts_with("-ERR Write commands are not allowed"), "{said}");
    }
}

#[test]
fn at_a_follower_a_script_replies_in_resp3_and_invalidates_cached_keys() {
    let cluster = Cluster::start(3, &STEADY);
    let follower = (cluster.await_leader() + 1) % 3;
    let mut client = Resp::connect(&cluster, follower);
    let missing = "EVAL return(redis.call('get','a')) 0";
    client.expect(&[(missing, "(nil2)")]);
    client.ask("HELLO 3");
    client.expect(&[(missing, "(nil)"), ("CLIENT TRACKING ON", "+OK"), ("GET a", "(nil)")]);
    assert_eq!(ask(&mut Resp::connect(&cluster, follower), &["EVAL", ADD, "1", "a"]), ":1");
    assert_eq!(client.hear(), ">[invalidate [a]]");

    client.expect(&[("EVAL_RO return(redis.call('get',KEYS[1])) 1 b", "(nil)")]);
    Resp::connect(&cluster, follower).expect(&[("SET b 1", "+OK")]);
    assert_eq!(client.hear(), ">[invalidate [b]]");
}

#[test]
fn the_rules_of_a_followers_client_hold_at_the_leader() {
    let cluster = Cluster::start(3, &STEADY);
    let follower = (cluster.await_leader() + 1) % 3;
    let mut admin = Resp::connect(&cluster, follower);
    admin.expect(&[("ACL SETUSER app on nopass ~app:* resetchannels +@all -incr", "+OK")]);
    let mut app = Resp::connect(&cluster, follower);
    app.expect(&[("AUTH app any", "+OK"), ("EVAL return(redis.call('set','app:a',1)) 0", "+OK")]);
    for refused in ["'get','b'", "'incr','app:a'", "'publish','news',1"] {
        let said = app.ask(&format!("EVAL return(redis.call({refused})) 0"));
        assert!(said.starts_with("-NOPERM "), "{said}");
    }
    let log = admin.ask("ACL LOG");
    for (reason, object) in [("key", "b"), ("command", "incr"), ("channel", "news")] {
        let entry = format!("reason {reason} context lua object {object} username app");
        assert!(log.contains(&entry), "{log}");
    }
    admin.expect(&[("ACL SETUSER app ~b", "+OK")]);
    app.expect(&[("EVAL return(redis.call('exists','b')) 0", ":0")]);
}

/// The other clients keep the leader deferring writes, which must not reorder a pipeline either.
#[test]
fn the_commands_of_a_connection_keep_their_order_around_scripts() {
    let cluster = Cluster::start(3, &STEADY);
    cluster.await_leader();
    let others = (0..3).map(|node| Resp::connect(&cluster, node)).collect();
    let other = |mut client: Resp, goes_on: &dyn Fn() -> bool| {
        while goes_on() {
            assert!(number(&ask(&mut client, &["EVAL", ADD, "1", "other"])).is_some());
        }
    };
    let pipeline = [
        ("SET a 1", "+OK"),
        ("GET a", "1"),
        ("INCR a", ":2"),
        ("EVAL return(redis.call('incr','a')) 0", ":3"),
        ("INCR a", ":4"),
        ("INCR a", ":5"),
        ("GET a", "5"),
        ("EVAL redis.call('publish','news',redis.call('get','a')) 0", "(nil2)"),
        ("PUBLISH news after", ":1"),
    ];
    with_clients(others, other, |_| {
        for node in 0..3 {
            // Messages of the round before may still be on their way, so each has its own channel.
            let own = |text: &str| text.replace("news", &format!("news{node}"));
            let mut subscriber = Resp::connect(&cluster, node);
            subscriber.expect(&[(&own("SUBSCRIBE news"), &own("[subscribe news :1]"))]);
            let mut client = Resp::connect(&cluster, node);
            let commands = pipeline.repeat(10).into_iter().map(|(line, reply)| (own(line), reply));
            let commands: Vec<_> = commands.collect();
            commands.iter().for_each(|(line, _)| client.send(&line.split(' ').collect::<Vec<_>>()));
            commands.iter().for_each(|(line, reply)| assert_eq!(client.hear(), *reply, "{line}"));
            for message in ["[message news 5]", "[message news after]"].repeat(10) {
                assert_eq!(subscriber.hear(), own(message));
            }
        }
    });
}

/// A second run would need a second entry.
/// Promise: A script runs once, replies alike at every node, and reports true errors in a failover.
#[test]
fn each_script_is_one_entry_although_plain_writes_hit_its_key() {
    const CLIENTS: usize = 12;
    const RUNS: usize = 30;
    let cluster = Cluster::start(3, &STEADY);
    cluster.await_leader();
    let before = cluster.await_same_applied();
    let count = |at: usize| {
        let mut client = Resp::connect(&cluster, at % 3);
        let words: &[&str] = if at < 6 { &["EVAL", ADD, "1", "hot"] } else { &["INCR", "hot"] };
        let said: Vec<String> = (0..RUNS).map(|_| ask(&mut client, words)).collect();
        said.iter().map(|said| number(said).unwrap_or_else(|| panic!("{said}"))).collect::<Vec<_>>()
    };
    let sums: BTreeSet<usize> = std::thread::scope(|scope| {
        let threads: Vec<_> = (0..CLIENTS).map(|at| scope.spawn(move || count(at))).collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("no panic")).collect()
    });
    assert_eq!(sums, (1..=CLIENTS * RUNS).collect());
    assert_eq!(cluster.await_same_applied() - before, (CLIENTS * RUNS) as u64);
}

/// The second attempt of a request predicts a write that its entry will not do.
#[test]
fn a_script_does_not_build_on_an_entry_that_turns_out_to_do_nothing() {
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_leader();
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    let session = Resp::connect(&cluster, leader).ask("SESSION OPEN");
    let once = ["SESSION", &session, "1", "EVAL", ADD, "1", "a"];
    let read = ["EVAL", "return tonumber(redis.call('get', 'a'))", "0"];
    let applied = cluster.await_same_applied();
    followers.iter().for_each(|node| cluster.pause(*node));
    let mut clients = Vec::new();
    for (words, entries) in [(&once[..], 1), (&once, 2), (&once[3..], 3), (&read, 3)] {
        let mut client = Resp::connect(&cluster, leader);
        client.send(words);
        clients.push(client);
        await_condition("the entry of the script", || {
            field(&cluster, leader, "raft_last_log_index") == (applied + entries).to_string()
        });
    }
    followers.iter().for_each(|node| cluster.resume(*node));
    let said: Vec<String> = clients.iter_mut().map(Resp::hear).collect();
    assert_eq!(said[..3], [":1", ":1", ":2"]);
    assert!([":1", ":2"].contains(&&*said[3]), "{said:?}");
}

#[test]
fn keys_expire_while_scripts_never_stop_coming() {
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_leader();
    let clients = (0..9).map(|at| Resp::connect(&cluster, at % 3)).collect();
    let count = |mut client: Resp, goes_on: &dyn Fn() -> bool| {
        while goes_on() {
            assert!(number(&ask(&mut client, &["EVAL", ADD, "1", "hot"])).is_some());
            assert!(number(&client.ask("INCR hot")).is_some());
        }
    };
    with_clients(clients, count, |_| {
        let mut client = Resp::connect(&cluster, leader);
        client.expect(&[("SET brief 1 PX 100", "+OK")]);
        await_condition("the key to expire", || client.ask("EXISTS brief") == ":0");
    });
}

/// Pauses the followers, and sends a write and a flush that cannot be committed. Only applying a flush tells
/// what it does, so scripts wait behind it. Returns the write's client and the followers.
fn stall_the_log(cluster: &Cluster, leader: usize) -> (Resp, [usize; 2]) {
    let followers = [(leader + 1) % 3, (leader + 2) % 3];
    let applied = cluster.await_same_applied();
    followers.iter().for_each(|node| cluster.pause(*node));
    let [mut writer, mut flusher] = [(); 2].map(|()| Resp::connect(cluster, leader));
    let await_entries = |entries: u64| {
        await_condition("the entry", || {
            field(cluster, leader, "raft_last_log_index") == (applied + entries).to_string()
        })
    };
    writer.send(&["SET", "a", "5"]);
    await_entries(1);
    flusher.expect(&[("SELECT 1", "+OK")]);
    flusher.send(&["FLUSHDB"]);
    await_entries(2);
    (writer, followers)
}

/// The write comes last. It overtakes scripts only if the leader ends its turn after a slow one, which
/// is also when heartbeats leave.
/// Promise: A script runs once, replies alike at every node, and reports true errors in a failover.
#[test]
fn waiting_scripts_run_in_order_and_a_slow_one_ends_the_turn() {
    let flags = ["--election", "4s", "--request-timeout", "60s", "--script-timeout", "50ms"];
    let cluster = Cluster::start(3, &flags);
    let leader = cluster.await_leader();
    let (mut writer, followers) = stall_the_log(&cluster, leader);
    let (endless, count) = (["EVAL", "while true do end", "0"], ["EVAL", ADD, "1", "a"]);
    let commands = [&endless[..], &count, &endless, &count, &count, &["SET", "a", "100"]];
    let mut clients = commands.map(|words| {
        let mut client = Resp::connect(&cluster, leader);
        client.expect(&[("PING", "+PONG")]);
        client.send(words);
        // The answer to a later connection shows that the node has read the command.
        Resp::connect(&cluster, leader).expect(&[("PING", "+PONG")]);
        client
    });
    followers.iter().for_each(|node| cluster.resume(*node));
    assert_eq!(writer.hear(), "+OK");
    for (client, expected) in
        clients.iter_mut().zip(["-ERR", ":101", "-ERR", ":102", ":103", "+OK"])
    {
        let said = client.hear();
        assert!(said.starts_with(expected), "{said}, not {expected}");
    }
}

#[test]
fn scripts_and_deferred_writes_survive_transfers_of_leadership() {
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_leader();
    let clients = (0..9).map(|at| Resp::connect(&cluster, at % 3)).collect();
    let count = |mut client: Resp, goes_on: &dyn Fn() -> bool| {
        let mut sums = Vec::new();
        while goes_on() {
            for words in [&["EVAL", ADD, "1", "hot"][..], &["INCR", "hot"]] {
                let said = ask(&mut client, words);
                sums.push(number(&said).unwrap_or_else(|| panic!("{words:?}: {said}")));
            }
        }
        sums
    };
    let sums = with_clients(clients, count, |await_progress| {
        for next in 1..=3 {
            await_progress();
            let to = Some(format!("raft-{}", (leader + next) % 3));
            cluster.client().member(MemberRequest::Transfer { to }).expect("it can lead");
        }
        await_progress();
    });
    assert!(sums.iter().all(|sums| sums.is_sorted()));
    let mut sums = sums.concat();
    sums.sort_unstable();
    assert_eq!(sums, (1..=sums.len()).collect::<Vec<_>>());
}

/// Kills the leader while clients of both followers run `client`. It is paused first, so that it owes
/// answers for certain.
fn while_the_leader_is_killed<T: Send>(
    cluster: &mut Cluster,
    client: impl Fn(Resp, &dyn Fn() -> bool) -> T + Sync,
) -> (Vec<T>, Resp) {
    let leader = cluster.await_leader();
    let clients = (0..8).map(|at| Resp::connect(cluster, (leader + 1 + at % 2) % 3)).collect();
    let results = with_clients(clients, client, |await_progress| {
        await_progress();
        cluster.pause(leader);
        await_condition("a follower to miss the leader", || {
            field(cluster, (leader + 1) % 3, "raft_leader") != leader.to_string()
        });
        cluster.kill(leader);
        cluster.await_leader();
        await_progress();
    });
    (results, Resp::connect(cluster, (leader + 1) % 3))
}

/// Each run sets a key of its own. So the store shows afterwards which runs have taken effect, and how
/// often.
/// Promise: A script runs once, replies alike at every node, and reports true errors in a failover.
#[test]
fn errors_of_scripts_are_true_when_the_leader_is_killed() {
    const MARK: &str = "redis.call('incr', KEYS[1]) return redis.call('incr', 'all')";
    let runs = AtomicUsize::new(0);
    let mark = |mut client: Resp, goes_on: &dyn Fn() -> bool| {
        let mut said = Vec::new();
        while goes_on() {
            let key = format!("run-{}", runs.fetch_add(1, Ordering::Relaxed));
            said.push((ask(&mut client, &["EVAL", MARK, "1", &key]), key));
            let read = client.ask("EVAL_RO return(redis.call('exists','all')) 0");
            assert!(read == ":1" || is_not_done(&read), "{read}");
        }
        said
    };
    let mut cluster = Cluster::start(3, &QUICK);
    let (said, mut client) = while_the_leader_is_killed(&mut cluster, mark);
    let (mut done, mut sums) = (0, BTreeSet::new());
    for (said, key) in said.concat() {
        let stored = client.ask(&format!("GET {key}"));
        let possible: &[&str] = match number(&said) {
            Some(sum) if sums.insert(sum) => &["1"],
            None if is_not_done(&said) => &["(nil2)"],
            None if said.starts_with("-INDETERMINATE ") => &["1", "(nil2)"],
            _ => &[],
        };
        assert!(possible.contains(&&*stored), "{key}: {said}, but it is {stored}");
        done += usize::from(stored == "1");
    }
    assert_eq!(client.ask("GET all"), done.to_string());
}

#[test]
fn scripts_of_sessions_count_exactly_when_the_leader_is_killed() {
    let count = |mut client: Resp, goes_on: &dyn Fn() -> bool| {
        let session = client.ask("SESSION OPEN");
        let mut sums = Vec::new();
        loop {
            let sequence = (sums.len() + 1).to_string();
            let said = ask(&mut client, &["SESSION", &session, &sequence, "EVAL", ADD, "1", "hot"]);
            sums.extend(number(&said));
            if number(&said).is_none() {
                assert!(is_not_done(&said) || said.starts_with("-INDETERMINATE "), "{said}");
            } else if !goes_on() {
                return sums;
            }
        }
    };
    let mut cluster = Cluster::start(3, &QUICK);
    let (counted, mut client) = while_the_leader_is_killed(&mut cluster, count);
    let mut sums: Vec<usize> = counted.concat();
    sums.sort_unstable();
    assert_eq!(sums, (1..=sums.len()).collect::<Vec<_>>());
    assert_eq!(client.ask("GET hot"), sums.len().to_string());
}

#[test]
fn a_script_that_only_reads_makes_no_entry_while_other_clients_of_its_follower_write() {
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let connect = || Resp::connect(&cluster, (leader + 1) % 3);
    let (mut reader, mut writer) = (connect(), connect());
    writer.expect(&[("SET fixed 7", "+OK")]);
    let last_index = || field(&cluster, leader, "raft_last_log_index").parse::<usize>().unwrap();
    let before = last_index();
    for _ in 0..200 {
        reader.send(&["EVAL_RO", "return redis.call('get', KEYS[1])", "1", "fixed"]);
        writer.expect(&[("SET written 1", "+OK")]);
        assert_eq!(reader.hear(), "7");
    }
    assert_eq!(last_index() - before, 200);
}

#[test]
fn a_followers_read_behind_a_script_meets_no_key_that_has_expired_meanwhile() {
    let cluster = Cluster::start(3, &[&STEADY[..], &["--script-timeout", "500ms"]].concat());
    let mut client = Resp::connect(&cluster, (cluster.await_voters(&[0, 1, 2]) + 1) % 3);
    client.expect(&[("SET k v PX 200", "+OK")]);
    let replies = client.pipeline(&["EVAL while(true)do\tend 0", "SET y 1", "GET k", "SET x 1"]);
    assert!(replies[0].contains("--script-timeout"), "{replies:?}");
    assert_eq!(replies[1..], ["+OK", "(nil2)", "+OK"]);
}

#[test]
fn a_pipeline_of_slow_scripts_is_done_and_lets_other_clients_pass() {
    let cluster = Cluster::start(3, &[&STEADY[..], &["--request-timeout", "4s"]].concat());
    let leader = cluster.await_voters(&[0, 1, 2]);
    let [mut busy, mut other] = [1, 2].map(|after| Resp::connect(&cluster, (leader + after) % 3));
    let slow = "for i = 1, 100000 do end return redis.call('incr', 'n')";
    let hash = ask(&mut busy, &["SCRIPT", "LOAD", slow]);
    // Short replies widen the window of the connection.
    busy.pipeline(&["EVAL return 0"; 200]);
    busy.send_at_once(&[format!("EVALSHA {hash} 0").as_str(); 3000]);
    assert_eq!(busy.hear(), ":1");
    let seen: usize = other.ask("EVAL return(redis.call('get','n')) 0").parse().expect("a number");
    assert!(seen < 3000);
    (2..=3000).for_each(|count| assert_eq!(number(&busy.hear()), Some(count)));
}
