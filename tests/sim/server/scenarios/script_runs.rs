//! The leader runs the scripts of its own clients when it reads them. They act like queued scripts.

use crate::support::processes::{Cluster, await_condition, unix_time};
use crate::support::resp::Resp;
use crate::world::MS;
use std::time::Duration;

const GET: &str = "EVAL return(redis.call('get',KEYS[1])) 1 a";
const INCR: &str = "EVAL return(redis.call('incr',KEYS[1])) 1 a";
const MOVE: &str =
    "EVAL redis.call('rpush','l',ARGV[1],'z')return(redis.call('lmove','l','m','left','left')) 0 x";
const FAIL: &str =
    "EVAL redis.call('del','a','m')return(redis.error_reply(redis.call('incr','l'))) 0";
const LIBRARY: &str =
    "#!lua name=lib\nredis.register_function('echo',function(_,a)return(a[1])end)";
const REMEMBERS: &str = "local last
    redis.register_function('put', function(_, a) last = a[1] redis.call('set', 'a', last) end)
    redis.register_function('last', function() return last end)";

#[test]
fn a_pipeline_of_scripts_has_the_same_replies_at_every_node() {
    let pipeline = [
        (GET, "(nil2)"),
        (GET, "(nil2)"),
        ("FCALL echo 0 one", "one"),
        ("FCALL echo 0 two", "two"),
        ("FCALL echo 1", "-ERR Number of keys can't be greater than number of args"),
        ("FCALL none 0", "-ERR Function not found"),
        ("EVAL_RO return(redis.pcall('del','a').err) 0", "ERR Write commands are not allowed"),
        (INCR, ":1"),
        (INCR, ":2"),
        (GET, "2"),
        ("SET a 7", "+OK"),
        (GET, "7"),
        (MOVE, "x"),
        (MOVE, "z"),
        (FAIL, "-WRONGTYPE"),
        ("EVAL return(redis.call('mget','a','none','m')) 0", "[7 (nil2) (nil2)]"),
        ("LRANGE m 0 -1", "[z x]"),
        ("SUNIONSTORE s none", ":0"),
        ("COPY m n", ":1"),
        ("EVAL return(redis.call('lrange','n',0,-1)) 0", "[z x]"),
        ("SELECT 1", "+OK"),
        (GET, "(nil2)"),
        ("SELECT 0", "+OK"),
        ("DEL a l m n", ":4"),
    ];
    for (size, flags) in [(1, &[][..]), (3, &[]), (3, &["--lease-reads", "on"])] {
        let cluster = Cluster::start(size, flags);
        let mut client = Resp::connect(&cluster, cluster.await_leader());
        client.send(&["FUNCTION", "LOAD", LIBRARY]);
        assert_eq!(client.hear(), "lib");
        for node in 0..size {
            let mut client = Resp::connect(&cluster, node);
            let together = client.pipeline(&pipeline.map(|(line, _)| line));
            for ((line, expected), reply) in pipeline.into_iter().zip(together) {
                assert!(reply.starts_with(expected), "{line} at {node} of {size}: {reply}");
                assert_eq!(client.ask(line), reply, "{line} alone at {node} of {size}");
            }
        }
    }
}

#[test]
fn a_getdel_that_meets_a_collection_removes_it_at_no_node() {
    let cluster = Cluster::start(3, &[]);
    let mut client = Resp::connect(&cluster, cluster.await_leader());
    // The leader executes an entry with only typed writes, and installs the other.
    for (db, write) in [(0, "'set','a',1"), (0, "'rpush','m',1"), (1, "'rpush','m',1")] {
        let select = format!("SELECT {db}");
        client.pipeline(&[&select, "DEL l", "RPUSH l x"]);
        let script = format!("EVAL redis.call({write})return(redis.pcall('getdel','l')) 0");
        assert!(client.ask(&script).starts_with("-WRONGTYPE"));
        for node in 0..3 {
            Resp::connect(&cluster, node).expect(&[(&select, "+OK"), ("LRANGE l 0 -1", "[x]")]);
        }
    }
}

#[test]
fn a_slow_function_changes_the_variables_of_its_library_once() {
    let library = "#!lua name=lib
        local calls, cache = 0
        redis.register_function('fill', function()
            calls = calls + 1
            if not cache then
                cache = {}
                for i = 1, 5000 do cache[i] = redis.call('echo', i) end
            end
            return {calls, #cache}
        end)";
    let cluster = Cluster::start(1, &[]);
    let mut client = Resp::connect(&cluster, cluster.await_leader());
    client.send(&["FUNCTION", "LOAD", library]);
    assert_eq!(client.hear(), "lib");
    client.expect(&[("FCALL fill 0", "[:1 :5000]"), ("FCALL fill 0", "[:2 :5000]")]);
}

fn load(client: &mut Resp, code: &str) {
    client.send(&["FUNCTION", "LOAD", &format!("#!lua name=lib\n{code}")]);
    assert_eq!(client.hear(), "lib");
}

#[test]
fn a_run_that_does_not_count_leaves_nothing_in_the_variables_of_its_library() {
    let cluster = Cluster::start(1, &[]);
    let mut client = Resp::connect(&cluster, cluster.await_leader());
    let code = "local is_prepared, settings
        redis.register_function('prepare', function()
            if not is_prepared then is_prepared = true redis.call('incr', 'preparations') end
            return #redis.call('info', 'server') > 0
        end)
        redis.register_function('setting', function()
            settings = settings or {redis.pcall('hget', 'settings', 'a')}
            return settings[1]
        end)";
    load(&mut client, code);
    client.expect(&[("FCALL prepare 0", ":1"), ("GET preparations", "1")]);
    assert_eq!(client.pipeline(&["HSET settings a 7", "FCALL setting 0"]), [":1", "7"]);
}

#[test]
fn a_library_forgets_writes_that_were_undone_and_otherwise_keeps_its_variables() {
    let cluster = Cluster::start(1, &[]);
    let mut client = Resp::connect(&cluster, cluster.await_leader());
    let code = "local calls = 0
        redis.register_function('count', function() calls = calls + 1 return calls end)
        redis.register_function('add', function(keys, amounts)
            calls = calls + 1
            for i, key in ipairs(keys) do redis.call('incrby', key, amounts[i]) end
        end)";
    load(&mut client, code);
    client.expect(&[("FCALL count 0", ":1"), ("SCRIPT FLUSH", "+OK"), ("FCALL count 0", ":2")]);
    assert!(client.ask("FCALL add 1 a x").starts_with("-ERR"));
    assert_eq!(client.ask("FCALL count 0"), ":4");
    assert!(client.ask("FCALL add 2 a b 1 x").starts_with("-ERR"));
    client.expect(&[("EXISTS a", ":0"), ("FCALL count 0", ":1")]);
}

/// Promise: no reader sees an uncommitted write, also not in the variables of a library.
#[test]
fn a_function_shows_what_another_has_written_only_after_the_commit() {
    let cluster = Cluster::start(3, &["--lease-reads", "on"]);
    cluster.await_voters(&[0, 1, 2]);
    let leader = cluster.await_leader();
    let [mut writer, mut reader] = [(); 2].map(|()| Resp::connect(&cluster, leader));
    load(&mut writer, REMEMBERS);
    writer.expect(&[("FCALL put 0 old", "(nil2)"), ("FCALL last 0", "old")]);
    for other in [1, 2] {
        cluster.delay_link((leader + other) % 3, leader, Duration::from_millis(20));
    }
    writer.send_at_once(&["FCALL put 0 new"]);
    await_condition("the function shows it", || reader.ask("FCALL last 0") == "new");
    assert_eq!(reader.ask("GET a"), "new");
}

/// The same promise at a single node, which answers a function when it reads the call.
#[test]
fn a_single_node_shows_what_a_function_has_written_only_after_the_sync() {
    let cluster = Cluster::start(1, &[]);
    let [mut writer, mut reader] =
        [cluster.await_leader(); 2].map(|it| Resp::connect(&cluster, it));
    load(&mut writer, REMEMBERS);
    writer.expect(&[("FCALL put 0 old", "(nil2)"), ("FCALL last 0", "old")]);
    cluster.machine(0).disk_latency.set(50 * MS);
    let began = unix_time();
    writer.send_at_once(&["FCALL put 0 new"]);
    await_condition("the function shows it", || reader.ask("FCALL last 0") == "new");
    assert!(unix_time() - began >= Duration::from_millis(50), "{:?}", unix_time() - began);
}

#[test]
fn each_script_of_a_run_is_counted_and_shown() {
    let cluster = Cluster::start(1, &[]);
    let mut client = Resp::connect(&cluster, cluster.await_leader());
    client.expect(&[("SET a 1", "+OK"), ("CONFIG SET slowlog-log-slower-than 0", "+OK")]);
    assert_eq!(client.pipeline(&[GET; 100]), ["1"; 100]);
    client.pipeline(&["EVAL error() 0", INCR]);
    let (info, slow) = (client.ask("INFO commandstats"), client.ask("SLOWLOG GET"));
    let line = info.lines().find(|it| it.starts_with("cmdstat_eval:")).expect("it was called");
    assert!(line.contains("calls=102,") && line.ends_with("failed_calls=1"), "{line}");
    assert!([GET, INCR].iter().all(|it| slow.contains(it)), "{slow}");
}

/// Promise: a script that only reads sees every acknowledged write, also at a deposed leader.
#[test]
fn a_leader_that_was_replaced_meanwhile_gives_a_script_no_old_value() {
    for flags in [&[][..], &["--lease-reads", "on"]] {
        let cluster = Cluster::start(3, flags);
        cluster.await_voters(&[0, 1, 2]);
        let old = cluster.await_leader();
        let mut reader = Resp::connect(&cluster, old);
        reader.expect(&[("SET a old", "+OK"), (GET, "old")]);
        cluster.pause(old);
        reader.send_at_once(&[GET, GET]);
        let mut writer = Resp::connect(&cluster, (old + 1) % 3);
        await_condition("another node leads", || writer.ask("SET a new") == "+OK");
        reader.send_at_once(&[GET]);
        // The old leader reads its client before it hears of the others.
        for other in [1, 2] {
            cluster.delay_link((old + other) % 3, old, Duration::from_millis(50));
        }
        cluster.resume(old);
        assert_eq!([(); 3].map(|()| reader.hear()), ["new"; 3]);
    }
}

#[test]
fn a_function_is_metered_by_the_longest_string_that_its_library_has_kept() {
    let cluster = Cluster::start(1, &["--script-timeout", "80ms"]);
    let mut client = Resp::connect(&cluster, cluster.await_leader());
    let code = "local kept
        redis.register_function('keep', function(_, a) kept = ('1'):rep(a[1]) end)
        redis.register_function('count', function()
            local count = 0
            while count < 2000 do count = count + 1 end
            return count
        end)";
    load(&mut client, code);
    // Simulated time passes with each look at the clock, and so shows how many there are.
    let mut count_after = |keep| {
        client.expect(&[(keep, "(nil2)")]);
        cluster.machine(0).cpu_step.set(100);
        let said = client.ask("FCALL count 0");
        cluster.machine(0).cpu_step.set(2);
        said
    };
    assert_eq!(count_after("FCALL keep 0 9"), ":2000");
    assert!(count_after("FCALL keep 0 7000000").contains("takes too long"));
}

/// Compiling looks at the clock for each piece of the text, so this takes seconds on a slow machine.
#[test]
fn a_slow_machine_compiles_long_texts_without_an_election() {
    let cluster = Cluster::start(3, &[]);
    let leader = cluster.await_voters(&[0, 1, 2]);
    let term = || cluster.info(leader).expect("it answers")["raft_term"].clone();
    let (before, blanks) = (term(), " ".repeat(1 << 20));
    for node in [leader, (leader + 1) % 3] {
        let (mut client, began) = (Resp::connect(&cluster, node), unix_time());
        cluster.machine(node).cpu_step.set(500);
        client.send(&["EVAL", &format!("return {node}{blanks}"), "0"]);
        assert_eq!(client.hear(), format!(":{node}"));
        assert!(unix_time() - began > Duration::from_secs(1));
        client.send(&["FUNCTION", "LOAD", "REPLACE", &format!("{LIBRARY}{blanks}")]);
        assert_eq!(client.hear(), "lib");
        client.send(&["SCRIPT", "LOAD", &blanks.repeat(8)]);
        assert!(client.hear().contains("(--script-timeout); nothing was done"));
        cluster.machine(node).cpu_step.set(2);
        client.expect(&[("FCALL echo 0 one", "one")]);
    }
    assert_eq!(term(), before);
}

#[test]
fn a_committed_library_loads_at_a_new_leader_that_is_too_slow_to_accept_it() {
    let mut cluster = Cluster::start(3, &["--script-timeout", "200ms"]);
    let first = cluster.await_voters(&[0, 1, 2]);
    let code = format!("{LIBRARY}{}", " ".repeat(1 << 20));
    let mut client = Resp::connect(&cluster, first);
    client.send(&["FUNCTION", "LOAD", &code]);
    assert_eq!(client.hear(), "lib");
    cluster.kill(first);
    let leader = cluster.await_leader();
    let mut client = Resp::connect(&cluster, leader);
    cluster.machine(leader).cpu_step.set(500);
    client.expect(&[("FCALL echo 0 one", "one")]);
    client.send(&["FUNCTION", "LOAD", "REPLACE", &code]);
    assert!(client.hear().contains("takes too long"));
    assert_eq!(cluster.await_leader(), leader);
}

#[test]
fn a_library_of_the_largest_size_loads_and_keeps_its_variables() {
    let cluster = Cluster::start(1, &["--memory-limit", "1GiB"]);
    let mut client = Resp::connect(&cluster, cluster.await_leader());
    let rule = |n| {
        format!(
            "R[{n}]=function(k) local v=tonumber(redis.call('HGET',k,'f{n}')) \
            return v and v+{n} or 0 end\n"
        )
    };
    let rules: String = (0..42_000).map(rule).collect();
    assert!(rules.len() > 4_000_000);
    let count = "function() calls = calls + 1 return calls + R[7]('h') end";
    load(
        &mut client,
        &format!("local R, calls = {{}}, 0 {rules} redis.register_function('count', {count})"),
    );
    client.expect(&[("FCALL count 0", ":1"), (GET, "(nil2)"), ("FCALL count 0", ":2")]);
}

fn eval(client: &mut Resp, text: &str) -> String {
    client.send(&["EVAL", text, "0"]);
    client.hear()
}

/// Each key that is drawn in vain is a look at the clock, so quadratic work would exceed the timeout.
#[test]
fn randomkey_in_a_script_is_fair_and_linear_and_dbsize_follows_it() {
    let cluster = Cluster::start(1, &[]);
    let mut client = Resp::connect(&cluster, cluster.await_leader());
    let fill =
        "for n = 1, 4000 do redis.call('set', ('k%04d'):format(n), ('v'):rep(20)) end return 1";
    assert_eq!(eval(&mut client, fill), ":1");
    let thin = "for n = 1, 1000 do redis.call('rpush', 'new' .. n, 1) end
        for n = 1, 4000, 4 do redis.call('set', ('k%04d'):format(n), 1, 'nx') end
        for left = 4999, 2500, -1 do
            assert(redis.call('del', redis.call('randomkey')) == 1)
            assert(redis.call('dbsize') == left)
        end
        return 1";
    assert_eq!(eval(&mut client, thin), ":1");
    for (pattern, before) in [("k0*", 999), ("k3*", 1000), ("new*", 1000)] {
        let left = eval(&mut client, &format!("return #redis.call('keys', '{pattern}')"));
        let left: i32 = left[1..].parse().expect("a number");
        assert!((left - before / 2).abs() < 100, "{pattern}: {left}");
    }
    let last = "local names = redis.call('keys', '*')
        redis.call('del', unpack(names, 2))
        for _ = 1, 3000 do assert(redis.call('randomkey') == names[1]) end
        redis.call('del', names[1])
        for _ = 1, 3000 do assert(not redis.call('randomkey')) end
        redis.call('set', names[2], 1)
        return {redis.call('randomkey') == names[2], redis.call('dbsize')}";
    assert_eq!(eval(&mut client, last), "[:1 :1]");
}

#[test]
fn randomkey_and_dbsize_see_the_keys_of_a_script_that_was_undone() {
    let cluster = Cluster::start(1, &[]);
    let mut client = Resp::connect(&cluster, cluster.await_leader());
    client.expect(&[("SET a 1", "+OK")]);
    let failing = "EVAL redis.call('del','a')redis.call('randomkey')error() 0";
    let replies = client.pipeline(&["MULTI", failing, "RANDOMKEY", "DBSIZE", "EXEC"]);
    assert!(replies[4].ends_with(" a :1]"), "{replies:?}");
}
