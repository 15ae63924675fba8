//! `cltraft import` from a real Valkey or Redis.

mod addresses;
mod append_only;
mod sharded;

use crate::support::certificates::Certificates;
use crate::support::link::Link;
use crate::support::processes::{Cluster, STEADY, await_condition, free_ports, run};
use crate::support::redis_data::{KEYS, contents, succeed, write_all_types};
use crate::support::resp::Resp;
use crate::support::valkey::Valkey;
use std::process::Command;
use std::thread;

fn started(flags: &[&str]) -> Cluster {
    let cluster = Cluster::start(1, &[&STEADY, flags].concat());
    cluster.await_leader();
    cluster
}

fn import(cluster: &Cluster, address: &str, options: &[&str]) -> Command {
    import_with(cluster, &[&["--from-redis", address], options].concat())
}

/// Runs beside the data directory.
fn import_with(cluster: &Cluster, options: &[&str]) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
    command.env_clear().args(["--servers", &cluster.address(0), "import"]).args(options);
    command.current_dir(cluster.data_dir(0).join(".."));
    command
}

/// Starts a server in a new directory with this name, beside the data directory.
fn start_in(cluster: &Cluster, name: &str, program: &str, flags: &str) -> Valkey {
    let directory = cluster.data_dir(0).with_file_name(name);
    std::fs::create_dir(&directory).expect("a new directory");
    let flags = ["--dir", directory.to_str().expect("text")].into_iter().chain(flags.split(' '));
    Valkey::start_program(program, &flags.collect::<Vec<_>>())
}

fn succeed_all(client: &mut Resp, lines: &str) {
    for line in lines.split(", ") {
        succeed(client, line);
    }
}

/// The library has one function of its own name.
fn load_library(client: &mut Resp, name: &str, result: u32) {
    let code = format!(
        "#!lua name={name}\nredis.register_function('{name}', function() return {result} end)"
    );
    client.send(&["FUNCTION", "LOAD", "REPLACE", &code]);
    assert_eq!(client.hear(), name);
}

fn expect(command: &mut Command, status: i32, parts: &[&str]) {
    let (code, output, errors) = run(command);
    let said = output + &errors;
    assert!(code == Some(status) && parts.iter().all(|it| said.contains(it)), "{code:?}: {said}");
}

fn all_is_copied(source: &Valkey) {
    let (cluster, mut redis) = (started(&[]), Resp::over(source.connect()));
    let has_field_expiry = !redis.ask("HPEXPIRETIME").contains("unknown command");
    write_all_types(&mut redis, "", 1100, has_field_expiry);
    for n in 0..300 {
        succeed(&mut redis, &format!("HSET many{n} n {n}"));
    }
    succeed(&mut redis, "XCLAIM stream workers bob 0 4-1 IDLE 7200000");
    redis.send(&[
        "FUNCTION",
        "LOAD",
        "#!lua name=l\nredis.register_function('f', function() return 7 end)",
    ]);
    assert_eq!(redis.hear(), "l");
    let copied = format!("{} keys imported", KEYS + 300);
    expect(&mut import(&cluster, &source.address(), &[]), 0, &[&copied, "should be idle"]);
    let mut client = Resp::connect(&cluster, 0);
    assert_eq!(contents(&mut client, has_field_expiry), contents(&mut redis, has_field_expiry));
    client.expect(&[("FCALL f 0", ":7")]);
    let old = client.ask("XPENDING stream workers IDLE 7000000 - + 10");
    assert!(old.starts_with("[[4-1 bob :7") && old.matches("bob").count() == 1, "{old}");
    expect(&mut import(&cluster, &source.address(), &[]), 3, &["--replace"]);
    expect(&mut import(&cluster, &source.address(), &["--replace"]), 0, &[&copied]);
}

#[test]
#[ignore = "needs valkey-server"]
fn all_types_and_databases_of_valkey_are_imported() {
    all_is_copied(&Valkey::start());
}

#[test]
#[ignore = "needs redis-server"]
fn all_types_and_databases_of_redis_are_imported() {
    all_is_copied(&Valkey::start_program("redis-server", &[]));
}

#[test]
#[ignore = "needs redis-server"]
fn what_cannot_be_imported_is_named() {
    let source = Valkey::start_program("redis-server", &["--databases", "4100"]);
    let (cluster, mut redis) = (
        started(&["--key-bytes-max", "4KiB", "--value-bytes-max", "8KiB"]),
        Resp::over(source.connect()),
    );
    let long = "x".repeat(9000);
    for line in
        ["SET fits 1", "SET @ 1", "SET value @", "RPUSH list a @", "SELECT 4097", "SET far 1"]
    {
        succeed(&mut redis, &line.replace('@', &long));
    }
    let named = [
        "its name has 9000 bytes",
        "\"value\" in database 0: its value has 9000 bytes",
        "\"list\" in database 0: an element has 9000 bytes",
        "1 keys of database 4097",
    ];
    Resp::connect(&cluster, 0).expect(&[("SET precious kept", "+OK")]);
    expect(&mut import(&cluster, &source.address(), &["--replace"]), 3, &named);
    Resp::connect(&cluster, 0).expect(&[("KEYS *", "[precious]")]);
    let mut partial = import(&cluster, &source.address(), &["--replace", "--partial"]);
    expect(&mut partial, 1, &["1 keys imported from Redis; 4 refused"]);
    Resp::connect(&cluster, 0).expect(&[("FLUSHALL", "+OK")]);
    let mut plain = import(&cluster, &source.address(), &["--output", "json"]);
    expect(&mut plain, 1, &[r#""keys":1,"refused":4"#]);

    expect(&mut import(&cluster, &cluster.address(0), &["--replace"]), 3, &["a node of raftkv"]);
    Resp::connect(&cluster, 0).expect(&[("KEYS *", "[fits]")]);
}

#[test]
#[ignore = "needs redis-server"]
fn an_import_with_tls_and_a_user_who_may_not_read_all_changes_nothing() {
    let (cluster, certificates, port) = (started(&[]), Certificates::new(), free_ports(1)[0]);
    certificates.make(&["--nodes", "redis", "--hosts", "127.0.0.1", "--clients", "importer"]);
    let folder = certificates.folder.to_str().expect("text");
    let flags = format!(
        "--dir {folder} --tls-port {port} --tls-protocols TLSv1.2 --tls-ca-cert-file ca.pem \
         --tls-cert-file redis.pem --tls-key-file redis-key.pem"
    );
    let source = Valkey::start_program("redis-server", &flags.split(' ').collect::<Vec<_>>());
    let mut redis = Resp::over(source.connect());
    write_all_types(&mut redis, "", 10, false);
    // Database 0 is read before the first key of database 1 turns out to be forbidden.
    let push = format!("RPUSH long{}", " x".repeat(10_000));
    for line in
        [&push, "SELECT 1", "SET ~ 1", "ACL SETUSER reader on >secret ~[a-z]* +@read +info +select"]
    {
        succeed(&mut redis, line);
    }
    let importing = |password| {
        let options =
            "--redis-cacert ca.pem --redis-cert importer.pem --redis-key importer-key.pem";
        let mut command = import(&cluster, &format!("rediss://127.0.0.1:{port}"), &[]);
        command.args(options.split(' ')).args(["--redis-user", "reader"]);
        command.current_dir(folder).env("REDISCLI_AUTH", password);
        command
    };
    expect(&mut importing("wrong"), 3, &["WRONGPASS", "nothing was done"]);
    expect(&mut importing("secret"), 3, &["NOPERM", "nothing was done"]);
    Resp::connect(&cluster, 0).expect(&[("DBSIZE", ":0")]);
    succeed(&mut redis, "ACL SETUSER reader resetkeys ~*");
    expect(&mut importing("secret"), 0, &[]);
    assert_eq!(contents(&mut Resp::connect(&cluster, 0), false), contents(&mut redis, false));
}

pub(super) fn info_number(redis: &mut Resp, name: &str) -> u64 {
    let info = redis.ask("INFO");
    let value = info.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'));
    value.and_then(|it| it.trim().parse().ok()).expect("the field is a number")
}

/// About 60 MB of every type, with long elements that follow short ones.
const UNEVEN_KEYS: &str = "local long = ('x'):rep(1000000) \
    for i = 1, 2000 do \
        redis.call('rpush', 'list', i) redis.call('zadd', 'zset', i, i) \
        redis.call('xadd', 'stream', '*', 'f', i) redis.call('hset', 'hash', i, i) \
        redis.call('hset', 'even' .. i % 20, i, long:sub(1, 5000)) \
    end \
    for i = 1, 10 do \
        redis.call('rpush', 'list', long) redis.call('zadd', 'zset', 9999, i .. long) \
        redis.call('xadd', 'stream', '*', 'f', long) redis.call('hset', 'hash', -i, long) \
        redis.call('set', 'string' .. i, long) \
    end";

#[test]
#[ignore = "needs redis-server and valkey-server"]
fn a_source_with_little_memory_to_spare_keeps_its_keys() {
    let cluster = started(&[]);
    for source in [Valkey::start(), Valkey::start_redis()] {
        let mut redis = Resp::over(source.connect());
        redis.send(&["EVAL", UNEVEN_KEYS, "0"]);
        redis.hear();
        let importing = || import(&cluster, &source.address(), &["--replace"]);
        leave_spare(&mut redis, 6 << 20);
        thread::scope(|scope| {
            let import = scope.spawn(|| expect(&mut importing(), 0, &["34 keys imported"]));
            // Redis evicts when any command finds it over its limit.
            await_condition("the import", || redis.ask("PING") == "+PONG" && import.is_finished());
        });
        assert_eq!(info_number(&mut redis, "evicted_keys"), 0);
        Resp::connect(&cluster, 0)
            .expect(&[("LLEN list", ":2010"), ("STRLEN string1", ":1000000")]);
        leave_spare(&mut redis, 300 << 10);
        expect(&mut importing(), 3, &["noeviction", "the cluster is unchanged"]);
        redis.send(&[
            "CONFIG",
            "SET",
            "maxmemory",
            "0",
            "client-output-buffer-limit",
            "normal 6mb 0 0",
        ]);
        assert_eq!(redis.hear(), "+OK");
        expect(&mut importing(), 0, &["34 keys imported"]);
    }
}

#[test]
#[ignore = "needs redis-server"]
fn only_an_import_from_an_unchanged_source_is_complete() {
    let cluster = started(&[]);
    let directory = cluster.data_dir(0).with_extension("redis");
    std::fs::create_dir(&directory).expect("a new directory");
    let source =
        Valkey::start_program("redis-server", &["--dir", directory.to_str().expect("text")]);
    let mut redis = Resp::over(source.connect());
    for (lines, status) in [
        ("GET long, SAVE", 0),
        ("SET a 1", 1),
        ("SET a 2, SAVE", 1),
        ("SWAPDB 0 1, SAVE", 1),
        ("EVAL redis.call('del','long') 0, SAVE", 1),
        ("FLUSHALL, SAVE, CONFIG RESETSTAT", 1),
    ] {
        succeed(&mut redis, &format!("SET long {}", "x".repeat(100_000)));
        let link = Link::to(cluster.address(0));
        let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
        command.env_clear().args(["--servers", &link.address, "import", "--replace"]);
        command.args(["--from-redis", &source.address()]);
        thread::scope(|scope| {
            scope.spawn(|| expect(&mut command, status, &["keys imported"]));
            await_condition("the long value", || link.stalled() > 0);
            lines.split(", ").for_each(|line| drop(succeed(&mut redis, line)));
            link.release();
        });
    }
}

fn leave_spare(redis: &mut Resp, spare: u64) {
    let bytes = info_number(redis, "used_memory") + spare;
    succeed(redis, &format!("CONFIG SET maxmemory {bytes} maxmemory-policy allkeys-lru"));
}

/// Lists of 40 MB that take about 1 MB. One has short elements at its ends.
const COMPRESSED_LISTS: &str = "for i = 1, 128 do \
        for j = 1, 8 do redis.call('rpush', 'even' .. j, ('x'):rep(20000)) end \
        redis.call('rpush', 'uneven', ('x'):rep(150000)) \
    end \
    for i = 1, 200 do redis.call('lpush', 'uneven', i) redis.call('rpush', 'uneven', i) end";

#[test]
#[ignore = "needs redis-server and valkey-server"]
fn neither_compressed_lists_nor_a_long_element_make_the_source_evict() {
    let cluster = started(&[]);
    for source in [Valkey::start(), Valkey::start_redis()] {
        let mut redis = Resp::over(source.connect());
        succeed(&mut redis, "CONFIG SET list-compress-depth 1");
        redis.send(&["EVAL", COMPRESSED_LISTS, "0"]);
        redis.hear();
        succeed(&mut redis, "EVAL return(redis.call('sadd','long',('x'):rep(1e7))) 0");
        succeed(&mut redis, "SCRIPT FLUSH SYNC");
        leave_spare(&mut redis, 2 << 20);
        let mut importing = import(&cluster, &source.address(), &["--replace", "--partial"]);
        let said = ["9 keys imported", "\"long\" in database 0: an element has about"];
        thread::scope(|scope| {
            let import = scope.spawn(|| expect(&mut importing, 1, &said));
            await_condition("the import", || redis.ask("PING") == "+PONG" && import.is_finished());
        });
        assert_eq!(info_number(&mut redis, "evicted_keys"), 0);
        Resp::connect(&cluster, 0).expect(&[("LLEN uneven", ":528"), ("LLEN even8", ":128")]);
    }
}

#[test]
#[ignore = "needs redis-server"]
fn a_full_source_is_imported_if_it_has_no_key_to_evict() {
    let (cluster, source) = (started(&[]), Valkey::start_program("redis-server", &[]));
    let mut redis = Resp::over(source.connect());
    succeed(&mut redis, "SET a 1");
    succeed(&mut redis, "CONFIG SET maxmemory 1 maxmemory-policy volatile-lru");
    expect(&mut import(&cluster, &source.address(), &[]), 0, &["1 keys imported"]);
}

#[test]
#[ignore = "needs redis-server"]
fn a_replica_is_complete_only_while_it_follows_its_master() {
    let cluster = started(&[]);
    let directory = cluster.data_dir(0).with_extension("redis");
    std::fs::create_dir(&directory).expect("a new directory");
    let flags = ["--dir", directory.to_str().expect("text"), "--repl-diskless-sync-delay", "0"];
    let [master, replica] = [(); 2].map(|()| Valkey::start_program("redis-server", &flags));
    let [mut at_master, mut at_replica] = [&master, &replica].map(|it| Resp::over(it.connect()));
    let importing = || import(&cluster, &replica.address(), &["--replace"]);
    succeed(&mut at_master, "SET a 1");
    succeed(&mut at_replica, &format!("REPLICAOF 127.0.0.1 {}", free_ports(1)[0]));
    Resp::connect(&cluster, 0).expect(&[("SET precious kept", "+OK")]);
    expect(&mut importing(), 3, &["never synchronised", "nothing was done"]);
    Resp::connect(&cluster, 0).expect(&[("KEYS *", "[precious]")]);

    succeed(&mut at_replica, &format!("REPLICAOF {}", master.address().replace(':', " ")));
    await_condition("the link", || at_replica.ask("INFO").contains("master_link_status:up"));
    // A replica ignores its limit.
    succeed(&mut at_replica, "CONFIG SET maxmemory 1 maxmemory-policy allkeys-lru");
    expect(&mut importing(), 0, &["1 keys imported"]);

    drop(master);
    await_condition("the loss", || at_replica.ask("INFO").contains("master_link_status:down"));
    expect(&mut importing(), 1, &["1 keys imported", "has lost its master"]);
}

#[test]
#[ignore = "needs redis-server"]
fn a_merge_names_its_conflicts_before_it_changes_anything() {
    let (cluster, source) = (started(&[]), Valkey::start_redis());
    let (mut ours, mut redis) = (Resp::connect(&cluster, 0), Resp::over(source.connect()));
    succeed_all(&mut ours, "SET own 1, SADD same a b, RPUSH queue a b, SET timed 1");
    succeed_all(&mut redis, "SADD same b a, RPUSH queue b a, SET timed 1 EX 9999");
    succeed(&mut redis, &format!("RPUSH long{}", " x".repeat(10_000)));
    succeed_all(&mut redis, "SELECT 1, SET own 2");
    load_library(&mut ours, "both", 1);
    load_library(&mut redis, "both", 2);
    let merge =
        |options: &[&str]| import(&cluster, &source.address(), &[&["--merge"], options].concat());
    let before = contents(&mut ours, true);
    let named = ["\"queue\"", "\"timed\"", "library both", "3 keys, libraries or indexes differ"];
    expect(&mut merge(&["--dry-run"]), 1, &named);
    expect(&mut merge(&[]), 3, &named);
    assert_eq!(contents(&mut ours, true), before);

    expect(&mut merge(&["--on-conflict", "keep"]), 1, &named);
    ours.expect(&[("LRANGE queue 0 -1", "[a b]"), ("LLEN long", ":10000"), ("FCALL both 0", ":1")]);
    expect(&mut merge(&["--on-conflict", "overwrite"]), 0, &named);
    expect(&mut merge(&[]), 0, &["5 keys imported"]);
    ours.expect(&[("FCALL both 0", ":2"), ("GETDEL own", "1")]);
    assert_eq!(contents(&mut ours, false), contents(&mut redis, false));
}

#[test]
#[ignore = "needs redis-server"]
fn a_merge_must_fit_beside_the_keys_of_the_cluster() {
    let (cluster, source) = (started(&["--store-bytes-max", "100KiB"]), Valkey::start_redis());
    let (mut ours, mut redis) = (Resp::connect(&cluster, 0), Resp::over(source.connect()));
    for n in 0..60 {
        succeed(&mut ours, &format!("SETRANGE own{n} 1000 x"));
        succeed(&mut redis, &format!("SETRANGE new{n} 1000 x"));
    }
    expect(&mut import(&cluster, &source.address(), &["--merge"]), 3, &["do not fit"]);
    ours.expect(&[("DBSIZE", ":60"), ("FLUSHALL", "+OK")]);
    // The keys that the first run has brought do not count twice.
    for _ in 0..2 {
        expect(&mut import(&cluster, &source.address(), &["--merge"]), 0, &["60 keys"]);
    }
}

#[test]
#[ignore = "needs redis-server and valkey-server"]
fn a_dry_run_names_the_settings_that_stay_behind() {
    let cluster = started(&[]);
    for source in [Valkey::start(), Valkey::start_redis()] {
        let mut redis = Resp::over(source.connect());
        let (_, said, _) = run(&mut import(&cluster, &source.address(), &["--dry-run"]));
        assert!(
            said.contains("dry run") && !said.contains("users") && !said.contains("policy"),
            "{said}"
        );
        succeed(&mut redis, "ACL SETUSER ann on >secret ~* +@read +info +select");
        succeed(&mut redis, "CONFIG SET maxmemory-policy allkeys-lfu notify-keyspace-events xE");
        succeed(&mut redis, "CONFIG SET requirepass secret repl-diskless-sync-delay 0");
        let url = |user| format!("redis://{user}:secret@{}", source.address());
        let named = [
            "maxmemory-policy allkeys-lfu",
            "notify-keyspace-events xE",
            "users ann;",
            "requirepass (hidden)",
        ];
        expect(&mut import(&cluster, &url(""), &["--dry-run"]), 0, &named);
        expect(&mut import(&cluster, &url(""), &["--dry-run", "--follow"]), 0, &named);
        let hidden =
            [r#""value":"allkeys-lfu""#, r#"events","value":null"#, r#""users","value":null"#];
        expect(&mut import(&cluster, &url("ann"), &["--dry-run", "--output", "json"]), 0, &hidden);
    }
}

#[test]
#[ignore = "needs redis-server and valkey-server"]
fn a_dry_run_without_a_cluster_names_what_would_stop_a_takeover() {
    let cluster = Cluster::stopped(1, &[]);
    for (variable, name) in [("VALKEY_SERVER", "valkey-server"), ("REDIS_SERVER", "redis-server")] {
        let program = std::env::var(variable).unwrap_or(name.to_owned());
        let source = start_in(&cluster, name, &program, "--repl-diskless-sync-delay 0");
        let mut redis = Resp::over(source.connect());
        succeed(&mut redis, "SET a 1");
        let check = |status, parts: &[&str]| {
            for more in [&[][..], &["--follow"]] {
                let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
                command.env_clear().args(["import", "--dry-run", "--redis-conf", "/dev/null"]);
                expect(command.args(["--from-redis", &source.address()]).args(more), status, parts);
            }
        };
        check(0, &["1 keys can be", "at least 128 MiB", "has all commands"]);
        succeed(&mut redis, "CONFIG SET min-replicas-to-write 1");
        check(1, &["min-replicas-to-write '1'", "has all commands"]);
        succeed(&mut redis, "CONFIG SET min-replicas-to-write 0");
        succeed(&mut redis, "CONFIG SET appendonly yes");
        check(0, &["Run BGREWRITEAOF before the swap"]);
        succeed(&mut redis, "PFSELFTEST");
        check(1, &["raftkv lacks PFSELFTEST"]);
    }
}

#[test]
#[ignore = "needs redis-server"]
fn a_merge_leaves_a_key_alone_that_a_client_creates_after_the_check() {
    let (cluster, source) = (started(&[]), Valkey::start_redis());
    let (mut ours, link) = (Resp::connect(&cluster, 0), Link::to(cluster.address(0)));
    succeed_all(&mut Resp::over(source.connect()), "SETRANGE long 100000 x, SET other 1");
    let mut command = Command::new(env!("CARGO_BIN_EXE_cltraft"));
    command.env_clear().args(["--servers", &link.address, "import", "--merge"]);
    command.args(["--from-redis", &source.address()]);
    thread::scope(|scope| {
        scope.spawn(|| expect(&mut command, 1, &["\"long\"", "1 keys imported"]));
        await_condition("the long value", || link.stalled() > 0);
        succeed(&mut ours, "SET long mine");
        link.release();
    });
    expect(&mut command, 3, &["conflict"]);
    ours.expect(&[("GET long", "mine"), ("GET other", "1")]);
}
