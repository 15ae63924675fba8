//! Lua scripts on real clusters: what libraries for locks send, what a script may not do, and that it
//! takes effect as a whole.

use crate::support::processes::{Cluster, QUICK, STEADY, await_condition};
use crate::support::resp::Resp;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

/// As redis-py releases and extends a lock.
const RELEASE: &str = "
    local token = redis.call('get', KEYS[1])
    if not token or token ~= ARGV[1] then return 0 end
    redis.call('del', KEYS[1])
    return 1";
const EXTEND: &str = "
    local token = redis.call('get', KEYS[1])
    if not token or token ~= ARGV[1] then return 0 end
    local expiration = redis.call('pttl', KEYS[1])
    if not expiration then expiration = 0 end
    if expiration < 0 then return 0 end
    redis.call('pexpire', KEYS[1], expiration + ARGV[2])
    return 1";

const SHORT_SCRIPTS: [&str; 4] = ["--script-timeout", "50ms", "--memory-limit", "1GiB"];

fn eval(client: &mut Resp, script: &str, words: &[&str]) -> String {
    client.send(&[&["EVAL", script], words].concat());
    client.hear()
}

#[test]
fn a_lock_is_released_and_extended_by_its_owner_only_at_every_node() {
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    for node in 0..3 {
        let mut client = Resp::connect(&cluster, node);
        assert_eq!(client.ask("SET lock me NX PX 20000"), "+OK");
        assert_eq!(eval(&mut client, EXTEND, &["1", "lock", "you", "30000"]), ":0");
        assert_eq!(eval(&mut client, EXTEND, &["1", "lock", "me", "30000"]), ":1");
        let left: i64 = client.ask("PTTL lock")[1..].parse().expect("a number");
        assert!((40_000..=50_000).contains(&left), "{left}");
        assert_eq!(eval(&mut client, RELEASE, &["1", "lock", "you"]), ":0");
        assert_eq!(eval(&mut client, RELEASE, &["1", "lock", "me"]), ":1");
        assert_eq!(client.ask("EXISTS lock"), ":0");
        // A node knows the scripts that it has run.
        let hash = client.ask("SCRIPT LOAD return(KEYS[1])");
        assert_eq!(client.ask(&format!("EVALSHA {hash} 1 a")), "a");
        let unknown = "0".repeat(40);
        assert_eq!(client.ask(&format!("SCRIPT EXISTS {hash} {unknown}")), "[:1 :0]");
        assert!(client.ask(&format!("EVALSHA {unknown} 0")).starts_with("-NOSCRIPT "));
    }
}

/// At a follower, too: an entry would cost a sync of all disks.
#[test]
fn a_script_without_keys_needs_no_entry_of_the_log() {
    let cluster = Cluster::start(3, &STEADY);
    cluster.await_leader();
    let applied = cluster.await_same_applied();
    for node in 0..3 {
        let mut client = Resp::connect(&cluster, node);
        assert_eq!(eval(&mut client, "return 7", &["0"]), ":7");
        assert_eq!(eval(&mut client, "return redis.call('echo', ARGV[1])", &["0", "x"]), "x");
    }
    assert_eq!(cluster.await_same_applied(), applied);
}

/// Two keys always have the same number, although every script reads and writes each of them by itself,
/// and finds the second one only when it runs.
/// Promise: Scripts are atomic and isolated; one that fails writes nothing.
#[test]
fn scripts_at_all_nodes_take_effect_one_after_the_other_and_as_a_whole() {
    const RUNS: usize = 60;
    const ADD: &str = "
        local one = tonumber(redis.call('get', 'one') or 0)
        local two = tonumber(redis.call('get', 'two') or 0)
        if one ~= two then return redis.error_reply('TORN ' .. one .. ' and ' .. two) end
        redis.call('set', 'one', one + 1)
        redis.call('set', 'two', two + 1)
        return one + 1";
    let cluster = Cluster::start(3, &STEADY);
    cluster.await_leader();
    let mut done: Vec<String> = std::thread::scope(|scope| {
        let add = |node| {
            let mut client = Resp::connect(&cluster, node);
            (0..RUNS).map(|_| eval(&mut client, ADD, &["0"])).collect::<Vec<_>>()
        };
        let threads: Vec<_> = (0..6).map(|at| scope.spawn(move || add(at % 3))).collect();
        threads.into_iter().flat_map(|thread| thread.join().expect("no panic")).collect()
    });
    done.sort_by_key(|said| (said.len(), said.clone()));
    let expected: Vec<String> = (1..=6 * RUNS).map(|number| format!(":{number}")).collect();
    assert_eq!(done, expected);
}

/// What a script would do now does not matter to a retry, nor does the node.
/// Promise: A session's script executes once; retries get its first reply.
#[test]
fn a_retry_in_a_session_gets_the_first_reply_and_nothing_is_done_again() {
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    let mut clients: Vec<Resp> = (0..3).map(|node| Resp::connect(&cluster, node)).collect();
    let session = clients[0].ask("SESSION OPEN");
    let long = "return ('x'):rep(ARGV[1])";
    let attempts = [
        (RELEASE, vec!["1", "lock", "me"], ":1"),
        ("return redis.call('get', KEYS[1])", vec!["1", "a"], "1"),
        ("redis.call('set', 'b', 1) return redis.call('incr', KEYS[1], 1)", vec!["1", "a"], "-ERR"),
        ("return redis.call('incr', KEYS[1])", vec!["1", "a"], ":2"),
        (long, vec!["0", "80"], "xxx"),
        (long, vec!["0", "800"], "xxx"),
    ];
    for (at, (script, words, expected)) in attempts.into_iter().enumerate() {
        clients[0].expect(&[("SET lock me", "+OK"), ("SET a 1", "+OK")]);
        let sequence = (at + 1).to_string();
        let mut first: Option<String> = None;
        for client in &mut clients {
            client.send(&[&["SESSION", &session, &sequence, "EVAL", script], &words[..]].concat());
            let said = client.hear();
            match &first {
                None => assert!(said.starts_with(expected), "{script}: {said}"),
                Some(first) if first.len() > 100 => {
                    assert!(said.starts_with("-ERR this request was executed"), "{said}");
                }
                Some(first) => assert_eq!(said, *first, "{script}"),
            }
            if first.is_some() {
                client.expect(&[("EXISTS lock b", ":1"), ("GET a", "7")]);
            }
            first.get_or_insert(said);
            client.expect(&[("SET lock me", "+OK"), ("SET a 7", "+OK")]);
        }
    }
}

/// Each client counts by a script. If it does not know whether its script has run, it sends it again
/// with the same number.
/// Promise: A session's script executes once; retries get its first reply.
#[test]
fn scripts_of_sessions_take_effect_once_although_the_leader_dies() {
    const COUNT: &str = "
        redis.call('incr', KEYS[2])
        return redis.call('incr', KEYS[1])";
    let mut cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_leader();
    let (done, is_over) = (AtomicUsize::new(0), AtomicBool::new(false));
    let count = |mut client: Resp, key: String| {
        let session = client.ask("SESSION OPEN");
        let mut sequence = 1;
        // Until it knows the outcome of its last one.
        loop {
            let number = sequence.to_string();
            client.send(&["SESSION", &session, &number, "EVAL", COUNT, "2", &key, "all"]);
            let said = client.hear();
            if said == format!(":{sequence}") {
                sequence += 1;
                done.fetch_add(1, Ordering::Relaxed);
                if is_over.load(Ordering::Relaxed) {
                    return;
                }
            } else {
                assert!(!said.starts_with(':') && !said.starts_with("-ERR"), "{key}: {said}");
            }
        }
    };
    std::thread::scope(|scope| {
        for at in 0..4 {
            let client = Resp::connect(&cluster, (leader + 1 + at % 2) % 3);
            scope.spawn(move || count(client, format!("counter-{at}")));
        }
        let await_progress = || {
            let wanted = done.load(Ordering::Relaxed) + 50;
            await_condition("scripts to run", || done.load(Ordering::Relaxed) >= wanted);
        };
        await_progress();
        // So it owes answers for certain.
        cluster.pause(leader);
        await_progress();
        is_over.store(true, Ordering::Relaxed);
    });
    cluster.kill(leader);
    let mut client = Resp::connect(&cluster, (leader + 1) % 3);
    assert_eq!(client.ask("GET all"), done.load(Ordering::Relaxed).to_string());
}

#[test]
fn a_script_publishes_once_when_it_has_taken_effect() {
    let cluster = Cluster::start(3, &STEADY);
    let leader = cluster.await_leader();
    let mut subscriber = Resp::connect(&cluster, leader);
    assert_eq!(subscriber.ask("SUBSCRIBE news"), "[subscribe news :1]");
    let session = Resp::connect(&cluster, leader).ask("SESSION OPEN");
    for (at, node) in [leader, (leader + 1) % 3].into_iter().enumerate() {
        let mut client = Resp::connect(&cluster, node);
        // Those of the leader, which runs the script.
        let listeners = ":1";
        let publish = "redis.call('publish', 'news', ARGV[1])";
        let fail = format!("{publish} redis.call('set', 'a', 1) error('no')");
        assert!(eval(&mut client, &fail, &["0", "failed"]).starts_with("-ERR "));
        assert_eq!(eval(&mut client, &format!("return {publish}"), &["0", "read"]), listeners);
        assert_eq!(subscriber.hear(), "[message news read]");
        let write = format!("redis.call('set', KEYS[1], 1) return {publish}");
        let sequence = (at + 1).to_string();
        for _ in 0..2 {
            let words = ["SESSION", &session, &sequence, "EVAL", &write, "1", "a", "written"];
            client.send(&words);
            assert_eq!(client.hear(), listeners);
        }
        assert_eq!(subscriber.hear(), "[message news written]");
    }
    assert_eq!(Resp::connect(&cluster, leader).ask("PUBLISH news last"), ":1");
    assert_eq!(subscriber.hear(), "[message news last]");
}

/// The leader knows what the one before will write. Otherwise most of them would find the key changed.
/// Promise: Scripts are atomic and isolated; one that fails writes nothing.
#[test]
fn scripts_of_many_clients_on_one_key_go_on_from_each_other() {
    const CLIENTS: usize = 32;
    const RUNS: usize = 20;
    let cluster = Cluster::start(1, &STEADY);
    cluster.await_leader();
    std::thread::scope(|scope| {
        for _ in 0..CLIENTS {
            scope.spawn(|| {
                let mut client = Resp::connect(&cluster, 0);
                let add =
                    "return redis.call('set', KEYS[1], (redis.call('get', KEYS[1]) or 0) + 1)";
                for _ in 0..RUNS {
                    assert_eq!(eval(&mut client, add, &["1", "hot"]), "+OK");
                }
            });
        }
        // One that goes away in the middle holds up nobody.
        Resp::connect(&cluster, 0).send(&["EVAL", "return redis.call('get', KEYS[1])", "1", "hot"]);
    });
    let mut client = Resp::connect(&cluster, 0);
    assert_eq!(client.ask("GET hot"), (CLIENTS * RUNS).to_string());
}

/// Promise: Scripts are atomic and isolated; one that fails writes nothing.
#[test]
fn a_script_ends_in_time_and_does_nothing_then() {
    let cluster = Cluster::start(1, &[&QUICK[..], &SHORT_SCRIPTS].concat());
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    for (body, error) in [
        ("while true do end", "-ERR the script takes too long"),
        // It catches the error, and goes on.
        (
            "while true do pcall(function() while true do end end) end",
            "-ERR the script takes too long",
        ),
        ("local t = {} while true do t[#t + 1] = string.rep('x', 1e6) .. #t end", "-ERR "),
        ("return string.rep('', 2^31)", ""),
        ("return string.find(string.rep('a', 1e5), '.-.-.-b')", "-ERR the script takes too long"),
        ("return ('x'):rep(1e9)", "-ERR user_script:1: the string would be too long"),
        ("local t = {} t[1] = t return t", "-ERR reached lua stack limit"),
    ] {
        let said = eval(&mut client, &format!("redis.call('set', 'a', 1) {body}"), &["0"]);
        assert!(said.starts_with(error), "{body}: {said}");
        let written = if error.is_empty() { ":1" } else { ":0" };
        assert_eq!(client.ask("DEL a"), written, "{body}");
    }
}

/// Of a string of exactly 8 KiB, Lua hashes the last byte and every 257th before it.
#[test]
fn arguments_with_one_hash_count_towards_the_time_of_their_script() {
    let cluster = Cluster::start(1, &[&QUICK[..], &SHORT_SCRIPTS].concat());
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    let colliding: Vec<String> = (0..3000).map(|number| format!("{number:08191}-")).collect();
    let words: Vec<&str> = ["0"].into_iter().chain(colliding.iter().map(String::as_str)).collect();
    let said = eval(&mut client, "return #ARGV", &words);
    assert!(said.starts_with("-ERR the script takes too long"), "{said}");
    assert_eq!(eval(&mut client, "return #ARGV", &words[..10]), ":9");
}

/// Promise: Scripts stay inside their sandbox and their user's permissions.
#[test]
fn a_script_leaves_nothing_behind_for_others_and_has_no_way_out() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    for attempt in [
        "x = 1",
        "string.rep = nil",
        "redis.call = nil",
        "getmetatable('').__index = nil",
        "setmetatable(string, {})",
        "setfenv(1, {})",
        "return io",
        "return os.execute()",
        "os.clock = nil",
        "return load",
        "return loadstring('return setfenv')()",
        "return loadstring(string.dump(function() end))()",
        "return redis.call('config', 'get', '*')",
        "return redis.call('eval', 'return 1', 0)",
        "return redis.call('subscribe', 'a')",
        "return redis.call({})",
    ] {
        let said = eval(&mut client, attempt, &["0"]);
        assert!(said.starts_with("-ERR "), "{attempt}: {said}");
    }
    let whole = "return {type(redis.call), ('a'):rep(3), math.floor(2.5), select('#', 1, 2)}";
    assert_eq!(eval(&mut client, whole, &["0"]), "[function aaa :2 :2]");
    let numbers = "return {math.ceil(-1.5), math.max(1, '7', 3), math.min(2, 1), math.abs(-3), \
        math.fmod(-7, 3), tostring(math.modf(-2.5)), tostring(math.floor(math.huge)), \
        math.floor(math.log(8) / math.log(2) + 0.5), tostring(math.sqrt(2))}";
    let expected = "[:-1 :7 :1 :3 :-1 -2 inf :3 1.4142135623731]";
    assert_eq!(eval(&mut client, numbers, &["0"]), expected);
    let bits = "return {bit.band(7, 12), bit.lshift(1, 4), bit.bnot(0), bit.tohex(-1, 4)}";
    assert_eq!(eval(&mut client, bits, &["0"]), "[:4 :16 :-1 ffff]");
    let json =
        r#"local t = cjson.decode(ARGV[1]) t.a[2] = t.b == cjson.null return cjson.encode(t.a)"#;
    let said = eval(&mut client, json, &["0", r#" {"a" : ["\u00e9\n", 1.5e1], "b": null } "#]);
    assert_eq!(said, r#"["é\n",true]"#);
}

/// Promise: Scripts stay inside their sandbox and their user's permissions.
#[test]
fn a_script_may_do_what_its_user_may_do() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let mut admin = Resp::connect(&cluster, 0);
    let password = "0123456789abcdef0123456789abcdef";
    let rules = format!("ACL SETUSER app on >{password} ~app:* +@all -incr");
    assert_eq!(admin.ask(&rules), "+OK");
    let mut app = Resp::connect(&cluster, 0);
    assert_eq!(app.ask(&format!("AUTH app {password}")), "+OK");
    assert_eq!(eval(&mut app, "return redis.call('set', 'app:a', 1)", &["0"]), "+OK");
    for refused in ["return redis.call('get', 'b')", "return redis.call('incr', 'app:a')"] {
        let said = eval(&mut app, refused, &["0"]);
        assert!(said.starts_with("-NOPERM "), "{said}");
    }
    // What it was refused, it may catch. The rest is done.
    let both = "redis.pcall('incr', 'app:a') return redis.call('set', 'app:a', 3)";
    assert_eq!(eval(&mut app, both, &["0"]), "+OK");
    assert_eq!(app.ask("GET app:a"), "3");
    let log = admin.ask("ACL LOG");
    for refused in ["reason key context lua object b", "reason command context lua object incr"] {
        assert!(log.contains(refused), "{log}");
    }
}

#[test]
fn a_full_store_runs_the_scripts_that_redis_would_run() {
    let cluster = Cluster::start(3, &[&STEADY[..], &["--store-bytes-max", "256KiB"]].concat());
    let mut client = Resp::connect(&cluster, (cluster.await_leader() + 1) % 3);
    let job = "x".repeat(100_000);
    while !client.ask(&format!("RPUSH queue {job}")).starts_with("-OOM ") {}
    let (pop, note) = ("redis.call('lpop', 'none')", "return redis.call('incr', 'taken')");
    for (script, expected) in [
        (note.to_owned(), "-OOM command not allowed when used memory > 'maxmemory'."),
        (format!("redis.pcall('set', 'a', 1) {note}"), "-OOM "),
        (format!("{pop} {note}"), ":1"),
        (format!("#!lua\n{pop}"), "-OOM "),
        (format!("#!lua flags=allow-oom\n{note}"), ":2"),
        ("#!lua flags=no-writes\nreturn redis.call('llen', 'queue')".to_owned(), ":3"),
    ] {
        let said = eval(&mut client, &script, &["0"]);
        assert!(said.starts_with(expected), "{script}: {said}");
    }
    let script = "EVAL redis.call('del','none')return(redis.call('incr','taken')) 0";
    for (command, expected) in [("INCR taken", "-OOM "), ("DEL none", "[:3 :0]")] {
        let said = client.pipeline(&["MULTI", script, command, "EXEC"]);
        assert!(said[3].starts_with(expected), "{command}: {said:?}");
    }
    let push = "#!lua flags=allow-oom\nreturn redis.call('rpush', 'queue', ARGV[1])";
    let pushed = 20;
    (0..pushed)
        .for_each(|it| assert_eq!(eval(&mut client, push, &["0", &job]), format!(":{}", it + 4)));
    let take = format!("redis.call('lpop', 'queue') {note}");
    (0..pushed + 3)
        .for_each(|it| assert_eq!(eval(&mut client, &take, &["0"]), format!(":{}", it + 4)));
    client.expect(&[("KEYS *", "[taken]")]);
}

#[test]
fn a_long_script_costs_no_leader_no_lease_and_no_request_that_waits_behind_it() {
    let flags = ["--script-timeout", "3s", "--request-timeout", "1s", "--election", "1s"];
    let cluster = Cluster::start(3, &flags);
    let leader = cluster.await_leader();
    let term = || cluster.info(leader).expect("it runs")["raft_term"].clone();
    let (term_before, mut client) = (term(), Resp::connect(&cluster, (leader + 1) % 3));
    let mut others = [0, 1, 2].map(|node| Resp::connect(&cluster, node));
    others[0].expect(&[("LEASE GRANT 2 7", ":7")]);
    client.send(&["EVAL", "redis.call('set', 'a', 1) while true do end", "0"]);
    let is_running = AtomicBool::new(true);
    std::thread::scope(|scope| {
        for other in &mut others {
            let is_running = &is_running;
            scope.spawn(move || {
                while is_running.load(Ordering::Relaxed) {
                    let lines = ["LEASE KEEPALIVE 7", "EVAL return(1) 0", "SET b 1", "GET a"];
                    let said = other.pipeline(&lines);
                    assert!(!said[0].starts_with('-'), "{said:?}");
                    assert_eq!(said[1..], [":1", "+OK", "(nil2)"]);
                }
            });
        }
        let said = client.hear();
        is_running.store(false, Ordering::Relaxed);
        assert!(
            said.starts_with("-ERR the script takes too long: it may run for 3s (--s"),
            "{said}"
        );
    });
    assert_eq!((client.ask("LEASE LIST"), term()), ("[:7]".into(), term_before));
}

#[test]
fn a_transaction_whose_scripts_take_too_long_together_does_nothing() {
    let cluster = Cluster::start(1, &[&QUICK[..], &SHORT_SCRIPTS].concat());
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[("MULTI", "+OK"), ("SET a 1", "+QUEUED")]);
    assert_eq!(eval(&mut client, "while true do end", &["0"]), "+QUEUED");
    assert!(client.ask("EXEC").starts_with("-ERR the script takes too long"));
    client.expect(&[("DBSIZE", ":0")]);
}

#[test]
fn only_memory_limits_the_keys_and_strings_of_a_script() {
    let flags = ["--script-timeout", "60s", "--memory-limit", "256MiB"];
    let cluster = Cluster::start(3, &[&STEADY[..], &flags].concat());
    let mut client = Resp::connect(&cluster, (cluster.await_leader() + 1) % 3);
    let add = "for id = 1, 20000 do redis.call('hset', 'job:' .. id, 'data', id)
        redis.call('rpush', 'wait', id) end return redis.call('dbsize')";
    assert_eq!(eval(&mut client, add, &["0"]), ":20001");
    let drain = "for _, id in ipairs(redis.call('lrange', 'wait', 0, -1)) do
        redis.call('del', 'job:' .. id) end return redis.call('keys', '*')";
    assert_eq!(eval(&mut client, drain, &["0"]), "[wait]");
    let long = "x".repeat(10_000_000);
    let echo =
        "redis.call('set', 'long', table.concat({ARGV[1], 'y'})) return redis.call('get', 'long')";
    assert!(eval(&mut client, echo, &["0", &long]) == format!("{long}y"));
    for greedy in [
        "local t = {} while true do t[#t + 1] = #t .. ('x'):rep(1000):rep(1000) end",
        "for i = 1, 1e9 do redis.call('copy', 'long', 'copy' .. i) end",
    ] {
        let said = eval(&mut client, greedy, &["0"]);
        assert!(said.contains("(--memory-limit)"), "{greedy}: {said}");
    }
    client.expect(&[("KEYS *", "[long wait]")]);
}
