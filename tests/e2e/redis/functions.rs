//! `FUNCTION` and `FCALL`. The expected replies are those of Redis 8.

use crate::support::processes::{Cluster, STEADY, run};
use crate::support::resp::Resp;
use std::io::{Read, Write};
use std::process::Command;

const JOBS: &str = "#!lua name=jobs
    local call
    local function push(keys, args)
        call = call or redis.call
        return call('rpush', keys[1], args[1])
    end
    local function write(keys) return redis.call('set', keys[1], 1) end
    redis.register_function('Push', push)
    redis.register_function{function_name = 'anyway', callback = push, flags = {'allow-oom'}}
    redis.register_function{
        function_name = 'cheat', callback = write, flags = {'no-writes'}, description = 'writes'}
    redis.register_function('fail', function(keys) write(keys) return KEYS end)";

fn ask(client: &mut Resp, words: &[&str]) -> String {
    client.send(words);
    client.hear()
}

fn load(client: &mut Resp, code: &str) -> String {
    ask(client, &["FUNCTION", "LOAD", "REPLACE", code])
}

/// A library whose only function returns this number.
fn returning(library: &str, function: &str, number: usize) -> String {
    format!(
        "#!lua name={library}\nredis.register_function('{function}', function() return {number} end)"
    )
}

fn with_jobs(flags: &[&str]) -> (Cluster, Resp) {
    let cluster = Cluster::start(1, &[&STEADY, flags].concat());
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    assert_eq!(load(&mut client, JOBS), "jobs");
    (cluster, client)
}

fn assert_begins(said: &str, start: &str) {
    assert!(said.starts_with(start), "{said}");
}

#[test]
fn a_library_starts_over_after_its_function_was_refused_memory() {
    let (_cluster, mut client) = with_jobs(&["--memory-limit", "128MiB"]);
    let code = "#!lua name=greedy
        local calls = 0
        redis.register_function('count', function() calls = calls + 1 return calls end)
        redis.register_function('grow', function()
            local s = ('a'):rep(1e6)
            pcall(function() while true do s = s .. s .. s .. s .. s .. s end end)
        end)";
    assert_eq!(load(&mut client, code), "greedy");
    client.expect(&[("FCALL count 0", ":1"), ("FCALL count 0", ":2")]);
    let said = client.ask("FCALL grow 0");
    assert!(said.starts_with('-') && said.contains("not enough memory"), "{said}");
    client.expect(&[("FCALL count 0", ":1")]);
}

#[test]
fn a_library_starts_over_after_its_transaction_was_dropped() {
    let (_cluster, mut client) = with_jobs(&["--script-timeout", "200ms"]);
    let code = "#!lua name=counter
        local calls = 0
        redis.register_function('count', function() calls = calls + 1 return calls end)";
    assert_eq!(load(&mut client, code), "counter");
    client.expect(&[("FCALL count 0", ":1"), ("MULTI", "+OK"), ("FCALL count 0", "+QUEUED")]);
    assert_eq!(ask(&mut client, &["EVAL", "while true do end", "0"]), "+QUEUED");
    let said = client.ask("EXEC");
    assert!(said.starts_with('-') && said.contains("not done"), "{said}");
    client.expect(&[("FCALL count 0", ":1")]);
}

#[test]
fn a_retry_in_a_session_resets_only_its_own_library() {
    let (_cluster, mut client) = with_jobs(&[]);
    for name in ["one", "other"] {
        let code = format!(
            "#!lua name={name}
            local calls = 0
            redis.register_function('{name}', function() calls = calls + 1 return calls end)"
        );
        assert_eq!(load(&mut client, &code), name);
    }
    let retried = format!("SESSION {} 1 FCALL one 0", client.ask("SESSION OPEN").trim_matches(':'));
    client.expect(&[("FCALL other 0", ":1"), (&retried, ":1"), (&retried, ":1")]);
    client.expect(&[("FCALL other 0", ":2"), ("FCALL one 0", ":1")]);
}

#[test]
fn a_flush_frees_the_scripts_beside_a_library() {
    let (_cluster, mut client) = with_jobs(&[]);
    client.expect(&[("FCALL push 1 jobs a", ":1")]);
    let used_bytes = |client: &mut Resp| -> usize {
        let info = client.ask("INFO memory");
        let (_, rest) = info.split_once("used_memory_scripts:").unwrap();
        rest.split(|it: char| !it.is_ascii_digit()).next().unwrap().parse().unwrap()
    };
    for number in 0..35 {
        ask(&mut client, &["SCRIPT", "LOAD", &format!("return '{number}{}'", "x".repeat(100_000))]);
    }
    assert!(used_bytes(&mut client) > 3_000_000);
    client.expect(&[("SCRIPT FLUSH", "+OK")]);
    assert!(used_bytes(&mut client) < 500_000);
}

#[test]
fn a_monitor_sees_only_the_run_of_a_script_that_counts() {
    let (cluster, mut client) = with_jobs(&[]);
    let mut monitor = Resp::connect(&cluster, 0);
    monitor.expect(&[("MONITOR", "+OK")]);
    let script = "redis.call('incr', 'a') redis.call('info', 'server') return 1";
    assert_eq!(ask(&mut client, &["EVAL", script, "0"]), ":1");
    client.expect(&[("ECHO end", "end")]);
    let lines: Vec<String> =
        std::iter::repeat_with(|| monitor.hear()).take_while(|it| !it.contains("ECHO")).collect();
    assert_eq!(lines.iter().filter(|it| it.contains(" lua] ")).count(), 2, "{lines:?}");
}

#[test]
fn a_function_runs_as_a_script_does_and_obeys_its_flags() {
    let (_cluster, mut client) = with_jobs(&["--store-bytes-max", "1MiB"]);
    let read_only = "-ERR Write commands are not allowed from read-only scripts.";
    client.expect(&[
        ("FCALL push 1 q a", ":1"),
        ("FCALL PUSH 1 q b", ":2"),
        ("FCALL none 0", "-ERR Function not found"),
        ("FCALL none -1", "-ERR Function not found"),
        ("FCALL push x", "-ERR Bad number of keys provided"),
        (
            "FCALL_RO push 1 q c",
            "-ERR Can not execute a script with write flag using *_ro command.",
        ),
        ("FCALL cheat 1 k", &format!("{read_only} script: cheat, on @user_function:7.")),
        ("EVAL return(KEYS[1]) 1 k", "k"),
        (
            "FUNCTION STATS",
            "[running_script (nil2) engines [LUA [libraries_count :1 functions_count :4]]]",
        ),
        ("FUNCTION LIST LIBRARYNAME x*", "[]"),
        ("FUNCTION KILL", "-NOTBUSY No scripts in execution right now."),
    ]);
    assert!(client.ask("FCALL fail 1 k").contains("user_function:12: Script attempted to access"));
    let listed = client.ask("FUNCTION LIST LIBRARYNAME J*");
    assert!(listed.contains("[name cheat description writes flags [+no-writes]]"), "{listed}");
    let replies =
        client.pipeline(&["MULTI", "FCALL push 1 q c", "FCALL none 0", "EXISTS k", "EXEC"]);
    assert_eq!(replies[4], "[:3 -ERR Function not found :0]");
    assert_begins(&ask(&mut client, &["EVALSHA", "function push", "1", "q", "d"]), "-NOSCRIPT");

    assert_eq!(ask(&mut client, &["SET", "large", &"x".repeat(1024 * 1024)]), "+OK");
    assert_begins(&client.ask("FCALL push 1 q d"), "-OOM ");
    client.expect(&[("FCALL anyway 1 q d", ":4"), ("FLUSHALL", "+OK"), ("FCALL push 1 q a", ":1")]);
}

#[test]
fn a_bad_library_changes_nothing() {
    let (_cluster, mut client) = with_jobs(&[]);
    let before = client.ask("FUNCTION LIST WITHCODE");
    for (code, error) in [
        ("return 1", "Missing library metadata"),
        ("#!lua\n", "Library name was not given"),
        ("#!js name=jobs\n", "Engine 'js' not found"),
        ("#!lua name=a-b\n", "Library names can only"),
        ("#!lua name=jobs\nreturn 1", "No functions registered"),
        ("#!lua name=jobs\nx(", "Error compiling function: user_function:2: unexpected symbol"),
        (&returning("other", "PUSH", 1), "Function PUSH already exists"),
    ] {
        assert_begins(&load(&mut client, code), &format!("-ERR {error}"));
    }
    for (body, error) in [
        ("redis.call('ping')", "user_function:2: Script attempted to access nonexistent global"),
        ("return math.random()", "user_function:2: Script attempted to access nonexistent global"),
        ("x = 1", "user_function:2: Attempt to modify a readonly table"),
        ("while true do end", "FUNCTION LOAD timeout"),
        ("redis.register_function('f', 2)", "second argument to redis.register_function must be"),
        ("redis.register_function{flags = {'x'}}", "unknown flag given"),
    ] {
        let said = load(&mut client, &format!("#!lua name=jobs\n{body}"));
        assert_begins(&said, &format!("-ERR Error registering functions: ERR {error}"));
    }
    assert_eq!(ask(&mut client, &["FUNCTION", "LOAD", JOBS]), "-ERR Library 'jobs' already exists");
    assert_begins(&client.pipeline(&["MULTI", "FUNCTION FLUSH", "EXEC"])[2], "[-ERR a transaction");
    client.expect(&[
        ("FUNCTION DELETE none", "-ERR Library not found"),
        ("FUNCTION RESTORE 0123456789abc FLUSH", "-ERR DUMP payload version or checksum are wrong"),
        ("FUNCTION LIST WITHCODE", &before),
        ("EVAL return(math.abs(-1)) 0", ":1"),
        ("FCALL push 1 q a", ":1"),
    ]);
}

#[test]
fn every_node_has_a_change_at_once_and_after_a_restart_of_all() {
    let mut cluster = Cluster::start(3, &[&STEADY[..], &["--snapshot-log-bytes", "1KiB"]].concat());
    cluster.await_leader();
    let mut clients = [0, 1, 2].map(|node| Resp::connect(&cluster, node));
    for round in 0..30 {
        assert_eq!(load(&mut clients[round % 3], &returning("numbers", "f", round)), "numbers");
        let listed = clients[(round + 1) % 3].ask("FUNCTION LIST WITHCODE");
        assert!(listed.contains(&format!("return {round} end")), "{listed}");
        assert_eq!(clients[(round + 2) % 3].ask("FCALL f 0"), format!(":{round}"));
    }
    (0..3).for_each(|node| cluster.kill(node));
    (0..3).for_each(|node| cluster.start_node(node));
    let follower = (cluster.await_leader() + 1) % 3;
    let calls = ["FCALL f 0", "FCALL f 0", "FUNCTION DELETE numbers", "FCALL f 0"];
    let replies = Resp::connect(&cluster, follower).pipeline(&calls);
    assert_eq!(replies, [":29", ":29", "+OK", "-ERR Function not found"]);
}

/// Sends binary words on a connection of its own, and returns the bytes of the reply.
fn ask_in_bytes(cluster: &Cluster, words: &[&[u8]]) -> Vec<u8> {
    let (mut stream, mut request) =
        (cluster.connect(0), format!("*{}\r\n", words.len()).into_bytes());
    for word in words {
        request.extend([format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
    }
    stream.write_all(&[&request[..], b"QUIT\r\n"].concat()).expect("it is connected");
    let mut reply = Vec::new();
    stream.read_to_end(&mut reply).expect("it answers");
    reply.strip_suffix(b"\r\n+OK\r\n").expect("the reply to QUIT").to_vec()
}

#[test]
fn dumps_of_redis_and_of_a_node_are_restored() {
    const OF_REDIS: &[u8] = b"\xf5\xc3@R@|\x1f#!lua\x20name=n\x0aredis.register_func\x0btion('o\
        ne',\x20\xe0\x00\x0f\x0e)\x20return\x201\x20end)\xe0\x117\x02two\xe0\
        \x0c7\x002\x207\x01d)\x0e\x00\x1d5l\xf1\xbe\xc8\xe6\xc8";
    let (cluster, mut client) = with_jobs(&[]);
    let restore =
        |payload, policy| ask_in_bytes(&cluster, &[b"FUNCTION", b"RESTORE", payload, policy]);
    let reply = ask_in_bytes(&cluster, &[b"FUNCTION", b"DUMP"]);
    let own = reply.splitn(2, |byte| *byte == b'\n').nth(1).expect("a bulk string");
    assert_eq!(restore(own, b"APPEND"), b"-ERR Library jobs already exists");
    assert_eq!(restore(OF_REDIS, b"FLUSH"), b"+OK");
    client.expect(&[("FCALL two 0", ":2"), ("FCALL push 1 q a", "-ERR Function not found")]);
    assert_eq!(restore(own, b"REPLACE"), b"+OK");
    client.expect(&[("FCALL two 0", ":2"), ("FCALL push 1 q a", ":1")]);
}

#[test]
fn a_backup_has_the_libraries_and_only_a_user_who_may_change_them_restores_it() {
    let ((source, _), (target, mut client)) = (with_jobs(&[]), with_jobs(&[]));
    let file = source.data_dir(0).with_extension("backup");
    let cltraft = |cluster: &Cluster, verb: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
        run(command
            .env_clear()
            .args(["--servers", &cluster.address(0)])
            .args(verb.split(' '))
            .arg(&file))
    };
    assert_eq!(cltraft(&source, "backup").0, Some(0));
    assert_eq!(load(&mut client, &returning("jobs", "old", 1)), "jobs");
    assert_eq!(load(&mut client, &returning("other", "stays", 2)), "other");
    client.expect(&[("ACL SETUSER default -function|restore", "+OK")]);
    let (status, _, said) = cltraft(&target, "restore");
    assert!(status == Some(3) && said.contains("the backup has functions"), "{said}");
    client.expect(&[("FCALL old 0", ":1"), ("ACL SETUSER default +@all", "+OK")]);
    assert_eq!(cltraft(&target, "restore").0, Some(0));
    let gone = "-ERR Function not found";
    client.expect(&[("FCALL push 1 q a", ":1"), ("FCALL old 0", gone), ("FCALL stays 0", ":2")]);
    client.expect(&[("FUNCTION DELETE jobs", "+OK")]);
    assert_eq!(load(&mut client, &returning("newer", "push", 3)), "newer");
    assert_eq!(cltraft(&target, "restore --replace").0, Some(0));
    client.expect(&[("FCALL push 1 q a", ":1"), ("FCALL stays 0", gone)]);
}
