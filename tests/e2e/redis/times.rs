//! Expiry, transactions and sessions in real processes, as Redis's clients see them.

use crate::support::processes::{Cluster, QUICK, await_condition, run};
use crate::support::resp::Resp;
use raftkv_config::{Config, Invocation, cluster_id};
use raftkv_kv::{Command, Condition, Expiry, Request, TimedOp, WriteOp};
use raftkv_node::{self as node, Routing};
use raftkv_raft::Waits;
use raftkv_raft::node_id;
use raftkv_replica::Replica;
use raftkv_wal::{FileDisk, Identity, WalConfig};
use std::ffi::OsStr;
use std::thread;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

fn number(said: &str) -> i64 {
    said.strip_prefix(':')
        .and_then(|number| number.parse().ok())
        .unwrap_or_else(|| panic!("{said}"))
}

fn unix_ms() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).expect("after 1970").as_millis() as i64
}

/// No step waits for a time: all times are far away, or over.
#[test]
fn expiry_times_are_as_in_redis_at_every_node() {
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    for node in 0..3 {
        let mut client = Resp::connect(&cluster, node);
        client.expect(&[
            ("SET a 1 EX 1000", "+OK"),
            ("TTL a", ":1000"),
            ("EXPIRE a 2000 LT", ":0"),
            ("EXPIRE a 2000 NX", ":0"),
            ("EXPIRE a 2000 XX", ":1"),
            ("EXPIRE a 3000 GT", ":1"),
            ("TTL a", ":3000"),
            ("EXPIREAT a 99999999999", ":1"),
            ("EXPIRETIME a", ":99999999999"),
            ("PEXPIRETIME a", ":99999999999000"),
            ("INCR a", ":2"),
            ("APPEND a 0", ":2"),
            ("EXPIRETIME a", ":99999999999"),
            ("SET a 7 KEEPTTL", "+OK"),
            ("EXPIRETIME a", ":99999999999"),
            ("GETEX a PERSIST", "7"),
            ("TTL a", ":-1"),
            ("PERSIST a", ":0"),
            ("EXPIRE a 2000 GT", ":0"),
            ("EXPIRE a 2000 XX LT", ":0"),
            ("PEXPIRE a 2000000 LT", ":1"),
            ("PERSIST a", ":1"),
            ("GETEX a EXAT 99999999999", "7"),
            ("PEXPIRETIME a", ":99999999999000"),
            ("SET a 8", "+OK"),
            ("TTL a", ":-1"),
            ("SETEX a 100 9", "+OK"),
            ("TTL a", ":100"),
            ("PSETEX a 50000 9", "+OK"),
            ("TTL a", ":50"),
            ("SET a 10 PXAT 99999999999000 GET", "9"),
            ("EXPIREAT a 1", ":1"),
            ("TTL a", ":-2"),
            ("PTTL a", ":-2"),
            ("EXPIRETIME a", ":-2"),
            ("EXPIRE a 10", ":0"),
            ("PERSIST a", ":0"),
            ("GETEX a EX 10", "(nil2)"),
            ("SET a 1 PXAT 1", "+OK"),
            ("EXISTS a", ":0"),
            ("SET a 1", "+OK"),
            ("EXPIRE a -1", ":1"),
            ("EXISTS a", ":0"),
        ]);
        assert_eq!(client.ask("SET a 1 PX 100000"), "+OK");
        let left = number(&client.ask("PTTL a"));
        assert!((1..=100_000).contains(&left), "{left}");
        let off = number(&client.ask("PEXPIRETIME a")) - unix_ms();
        assert!((1..=100_000).contains(&off), "{off}");
        assert!(client.ask("INFO store").contains("expiring_keys:1"));
        assert_eq!(client.ask("DEL a"), ":1");
    }
}

/// The leader that stamped the time dies before it comes. The next leader removes the key. Nobody ever
/// sees it again, even after all nodes have restarted.
/// Promise: No request meets a key or a field after its expiry time, within the clocks' tolerance, also
/// across failovers, and an expired key never returns.
#[test]
fn a_key_expires_on_time_though_the_leader_died_and_never_comes_back() {
    let mut cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_leader();
    let mut client = Resp::connect(&cluster, leader);
    let lives = Duration::from_secs(2);
    let begun = Instant::now();
    client.expect(&[("SET stays 1", "+OK"), ("SET goes 1 PX 2000", "+OK")]);
    cluster.kill(leader);
    let others: Vec<usize> = (0..3).filter(|node| *node != leader).collect();
    cluster.await_leader_among(&others);
    let mut client = Resp::connect(&cluster, others[0]);
    let mut was_seen = false;
    loop {
        let asked = begun.elapsed();
        match client.ask("GET goes").as_str() {
            "1" => was_seen = true,
            "(nil2)" => {
                assert!(begun.elapsed() >= lives, "it is gone {asked:?} after it was set");
                break;
            }
            said => assert!(said.starts_with("-CLUSTERDOWN"), "{said}"),
        }
        assert!(asked < lives + Duration::from_secs(10), "it is still there after {asked:?}");
        thread::sleep(Duration::from_millis(5));
    }
    assert!(was_seen, "the new leader had it");
    cluster.start_node(leader);
    cluster.await_leader();
    cluster.await_same_applied();
    for node in 0..3 {
        cluster.kill(node);
    }
    for node in 0..3 {
        cluster.start_node(node);
    }
    cluster.await_leader();
    for node in 0..3 {
        let mut client = Resp::connect(&cluster, node);
        client.expect(&[("GET goes", "(nil2)"), ("TTL goes", ":-2"), ("GET stays", "1")]);
        let state = client.ask("INFO store");
        assert!(state.contains("keys:1\r\n"), "{state}");
    }
}

/// One entry cannot remove all of them.
/// Promise: One turn removes a bounded number of expired keys.
#[test]
fn thousands_of_keys_expire_at_once() {
    let cluster = Cluster::start(1, &QUICK);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    for key in 0..3000 {
        client.send(&["SET", &format!("k{key}"), "v", "PX", "200"]);
    }
    (0..3000).for_each(|_| assert_eq!(client.hear(), "+OK"));
    client.ask("SET stays 1");
    await_condition("they are gone", || client.ask("DBSIZE") == ":1");
    assert!(client.ask("INFO stats").contains("expired_keys:3000"));
}

#[test]
fn a_transaction_is_as_in_redis_at_every_node() {
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    for node in 0..3 {
        let mut client = Resp::connect(&cluster, node);
        client.expect(&[
            ("EXEC", "-ERR EXEC without MULTI"),
            ("DISCARD", "-ERR DISCARD without MULTI"),
            ("MULTI", "+OK"),
            ("EXEC", "[]"),
            ("MULTI", "+OK"),
            ("SAVE", "-ERR Command not allowed inside a transaction"),
            ("DISCARD", "+OK"),
            ("MULTI", "+OK"),
            ("MULTI", "-ERR MULTI calls can not be nested"),
            ("WATCH a", "-ERR WATCH inside MULTI is not allowed"),
            ("SET a x EX 100", "+QUEUED"),
            ("INCR a", "+QUEUED"),
            ("GET a", "+QUEUED"),
            ("PING", "+QUEUED"),
            ("SET b 5 FOO", "+QUEUED"),
            ("INCRBY n 7", "+QUEUED"),
            ("MGET a none n", "+QUEUED"),
            ("TTL a", "+QUEUED"),
            ("EXISTS a n n", "+QUEUED"),
            ("TYPE a", "+QUEUED"),
            ("KEYS *", "+QUEUED"),
            ("DBSIZE", "+QUEUED"),
            ("ECHO hello", "+QUEUED"),
            ("UNWATCH", "+QUEUED"),
            ("DEL a n", "+QUEUED"),
            (
                "EXEC",
                "[+OK -ERR value is not an integer or out of range x +PONG -ERR syntax error :7 \
                 [x (nil2) 7] :100 :3 +string [a n] :2 hello +OK :2]",
            ),
            ("EXISTS a n", ":0"),
            ("MULTI", "+OK"),
            ("SET a 1", "+QUEUED"),
            ("DISCARD", "+OK"),
            ("EXISTS a", ":0"),
            ("MULTI", "+OK"),
            ("SET a 1", "+QUEUED"),
            ("RESET", "+RESET"),
            ("EXEC", "-ERR EXEC without MULTI"),
            ("EXISTS a", ":0"),
        ]);
    }
}

#[test]
fn a_transaction_with_an_unknown_command_does_nothing() {
    let cluster = Cluster::start(1, &["--key-bytes-max", "4KiB", "--value-bytes-max", "1536KiB"]);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    let aborted = "-EXECABORT Transaction discarded because of previous errors.";
    let not_allowed = "-ERR Command not allowed inside a transaction";
    for (wrong, error) in [
        ("NOSUCH a", "-ERR unknown command 'NOSUCH', with args beginning with: 'a' "),
        ("SET a", "-ERR wrong number of arguments for 'set' command"),
        ("SAVE", not_allowed),
        ("SESSION 1 1 SET a 1", not_allowed),
        ("SESSION OPEN", not_allowed),
    ] {
        assert_eq!(client.ask("MULTI"), "+OK");
        assert_eq!(client.ask("SET a 1"), "+QUEUED");
        assert_eq!(client.ask(wrong), error.trim_end(), "{wrong}");
        assert_eq!(client.ask("SET a 2"), "+QUEUED");
        assert_eq!(client.ask("EXEC"), aborted, "{wrong}");
        assert_eq!(client.ask("GET a"), "(nil2)", "{wrong}");
    }
    // An argument that is too long is skipped, and is an error like the others.
    let long = "v".repeat(3 << 20);
    assert_eq!(client.ask("MULTI"), "+OK");
    assert!(client.ask(&format!("SET a {long}")).starts_with('-'));
    assert_eq!(client.ask("EXEC"), aborted);
    assert_eq!(client.ask("MULTI"), "+OK");
    assert!(client.ask(&format!("SET {} 1", &long[..5000])).starts_with("-ERR key of 5000 bytes"));
    assert_eq!(client.ask("EXEC"), aborted);
}

#[test]
fn a_watched_key_that_changes_aborts_a_transaction() {
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    let mut other = Resp::connect(&cluster, 0);
    for (node, version) in [(0, 2), (1, 3), (2, 2)] {
        let mut client = Resp::connect(&cluster, node);
        client.ask(&format!("HELLO {version}"));
        let nothing = if version == 3 { "(nil)" } else { "(nil2)" };
        client.ask("SET a 1");
        let aborts = ["SET a 1", "EXPIRE a 100", "PERSIST a", "DEL a", "SET a 1", "FLUSHALL"];
        for write in aborts {
            client.expect(&[("WATCH none a", "+OK"), ("MULTI", "+OK"), ("INCR a", "+QUEUED")]);
            other.ask(write);
            assert_eq!(client.ask("EXEC"), nothing, "{write}");
        }
        client.expect(&[
            // Nobody else has changed the key.
            ("SET a 1", "+OK"),
            ("WATCH a", "+OK"),
            ("MULTI", "+OK"),
            ("INCR a", "+QUEUED"),
            ("EXEC", "[:2]"),
            // `EXEC` ends all watches.
            ("WATCH a", "+OK"),
            ("INCR a", ":3"),
            ("UNWATCH", "+OK"),
            ("MULTI", "+OK"),
            ("INCR a", "+QUEUED"),
            ("EXEC", "[:4]"),
            ("WATCH a", "+OK"),
            ("INCR a", ":5"),
            ("MULTI", "+OK"),
            ("DISCARD", "+OK"),
            ("MULTI", "+OK"),
            ("INCR a", "+QUEUED"),
            ("EXEC", "[:6]"),
            // A client's own write counts, too.
            ("WATCH a", "+OK"),
            ("INCR a", ":7"),
            ("MULTI", "+OK"),
            ("INCR a", "+QUEUED"),
            ("EXEC", nothing),
            // A transaction that only reads.
            ("WATCH a", "+OK"),
            ("MULTI", "+OK"),
            ("EXEC", "[]"),
        ]);
        // The client sends all commands at once. The node looks up the watched keys before it forwards
        // `EXEC`.
        for words in [
            &["WATCH", "a"][..],
            &["MULTI"],
            &["GET", "a"],
            &["EXEC"],
            &["WATCH", "a"],
            &["INCR", "a"],
            &["MULTI"],
            &["EXEC"],
        ] {
            client.send(words);
        }
        let said: Vec<String> = (0..8).map(|_| client.hear()).collect();
        let expected = ["+OK", "+OK", "+QUEUED", "[7]", "+OK", ":8", "+OK", nothing];
        assert_eq!(said, expected);
    }
}

/// Several clients count by reading, watching and writing.
/// Promise: Transactions are atomic.
#[test]
fn counting_with_watches_loses_nothing() {
    const ROUNDS: usize = 30;
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    thread::scope(|scope| {
        for node in 0..3 {
            let mut client = Resp::connect(&cluster, node);
            scope.spawn(move || {
                for _ in 0..ROUNDS {
                    loop {
                        client.ask("WATCH n");
                        let n = client.ask("GET n").parse().unwrap_or(0);
                        client.ask("MULTI");
                        client.ask(&format!("SET n {}", n + 1));
                        match client.ask("EXEC").as_str() {
                            "[+OK]" => break,
                            said => assert_eq!(said, "(nil2)"),
                        }
                    }
                }
            });
        }
    });
    assert_eq!(Resp::connect(&cluster, 1).ask("GET n"), (3 * ROUNDS).to_string());
}

#[test]
fn a_transaction_that_would_answer_too_much_is_not_done() {
    let flags = ["--key-bytes-max", "4KiB", "--value-bytes-max", "1536KiB"];
    let cluster = Cluster::start(1, &[&flags[..], &["--memory-limit", "128MiB"]].concat());
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    let large = "v".repeat(900_000);
    client.ask(&format!("SET x {large}"));
    client.expect(&[("MULTI", "+OK"), ("INCR n", "+QUEUED")]);
    client.expect(&[("GET x", "+QUEUED"); 100]);
    client.expect(&[("FLUSHALL", "+QUEUED")]);
    let error = "-ERR the transaction is too much work, or its answers would be longer than allowed \
                     (--memory-limit, --value-bytes-max); nothing was done";
    assert_eq!(client.ask("EXEC"), error);
    client.expect(&[("EXISTS n", ":0"), ("STRLEN x", ":900000")]);
    client.expect(&[("MULTI", "+OK"), ("GET x", "+QUEUED")]);
    assert_eq!(client.ask("EXEC"), format!("[{large}]"));
    // One entry limits what a client can queue.
    assert_eq!(client.ask("MULTI"), "+OK");
    let says: Vec<String> = (0..4).map(|_| client.ask(&format!("SET x {large}"))).collect();
    assert_eq!(&says[..3], ["+QUEUED"; 3]);
    assert!(says[3].starts_with("-ERR no room for the command"), "{}", says[3]);
    let aborted = "-EXECABORT Transaction discarded because of previous errors.";
    assert_eq!(client.ask("EXEC"), aborted);
}

#[test]
fn a_flush_removes_everything_at_once() {
    let cluster = Cluster::start(3, &QUICK);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    for how in ["FLUSHALL", "flushdb async", "FLUSHALL SYNC"] {
        client.expect(&[("MSET a 1 b 2", "+OK"), ("SET c 3 EX 100", "+OK"), ("DBSIZE", ":3")]);
        client.expect(&[(how, "+OK"), ("DBSIZE", ":0"), ("GET a", "(nil2)"), ("TTL c", ":-2")]);
    }
    assert_eq!(client.ask("FUNCTION FLUSH"), "+OK");
    cluster.await_same_applied();
}

/// This holds at any node, even if the leader that carried it out is dead.
/// Promise: A session's transaction executes once.
#[test]
fn a_numbered_command_in_a_session_happens_once() {
    let mut cluster = Cluster::start(3, &QUICK);
    let leader = cluster.await_leader();
    let mut client = Resp::connect(&cluster, leader);
    let session = client.ask("SESSION OPEN");
    let count = format!("SESSION {session} 1 INCR n");
    client.expect(&[(&count, ":1"), (&count, ":1"), ("GET n", "1")]);
    let together = |client: &mut Resp, sequence: u32| {
        client.expect(&[("MULTI", "+OK"), ("INCR n", "+QUEUED"), ("GET n", "+QUEUED")]);
        client.ask(&format!("SESSION {session} {sequence} EXEC"))
    };
    assert_eq!(together(&mut client, 2), "[:2 2]");
    assert_eq!(together(&mut client, 2), "[:2 2]");
    cluster.kill(leader);
    let others: Vec<usize> = (0..3).filter(|node| *node != leader).collect();
    cluster.await_leader_among(&others);
    for node in others {
        let mut client = Resp::connect(&cluster, node);
        await_condition("it is told again", || together(&mut client, 2) == "[:2 2]");
        assert_eq!(client.ask("GET n"), "2");
        let stale = "-ERR a newer request of this session was executed";
        assert_eq!(client.ask(&count), stale);
        assert_eq!(client.ask("SESSION 999999 1 INCR n"), "-ERR unknown session");
    }
}

/// Writes as a leader whose clock is an hour ahead.
fn write_an_hour_ahead(cluster: &Cluster) {
    let command = cluster.command(0);
    let args = command.get_args().map(OsStr::to_owned);
    let Ok(Invocation::Run(config)) = Config::from_args(args, |_| None) else {
        panic!("a command line of a node")
    };
    let mut disk = FileDisk::open(&config.data_dir).expect("a folder");
    let id = cluster_id(&config.cluster);
    let identity = Identity::load_or_create(&mut disk, id, config.number, &config.name, 1);
    let incarnation = identity.expect("it is made").incarnation;
    let node = node::NodeConfig {
        raft: config.raft(node_id(config.number, incarnation), 1),
        name: config.name.clone(),
        address: config.advertise.clone(),
        initial: config.members.iter().map(|(number, m)| (*number, m.name.clone())).collect(),
        auto_members: true,
        limits: config.limits,
        forward_timeout_ticks: 100,
        tick: std::time::Duration::from_millis(10),
        snapshot_log_bytes: config.snapshot_log_bytes,
        snapshot_piece_bytes: node::SNAPSHOT_PIECE_BYTES,
    };
    let wal = WalConfig { segment_bytes: config.segment_bytes, salt_seed: incarnation };
    let (mut replica, _) = Replica::open(node, disk, wal).expect("an empty directory");
    let now = SystemTime::now().duration_since(UNIX_EPOCH).expect("a clock");
    let ahead = u64::try_from(now.as_millis()).expect("a time") + 3_600_000;
    replica.inputs().set_time(ahead);
    while !replica.node().raft().is_leader() {
        replica.inputs().tick();
        replica.flush_turn(Waits::default(), |_, _| ()).expect("the disk works");
    }
    let (condition, expiry) = (Condition::Always, Expiry::After(1000));
    let op = TimedOp::Set { key: b"k", value: b"v", condition, get: false, expiry };
    let op = WriteOp::Timed { stamp: 0, op };
    let command = Command::Write { request: None, op }.to_bytes().into();
    replica.inputs().request(1, Request::Write { command }, Routing::Redirect);
    while replica.node().machine().clock_ms() < ahead {
        replica.flush_turn(Waits::default(), |_, _| ()).expect("the disk works");
    }
}

#[test]
fn a_log_time_ahead_of_the_clock_is_set_back_and_recovery_finds_later_times() {
    let mut cluster = Cluster::stopped(1, &QUICK);
    write_an_hour_ahead(&cluster);
    cluster.start_node(0);
    cluster.await_leader();
    let mut client = Resp::connect(&cluster, 0);
    await_condition("the key to expire", || client.ask("EXISTS k") == ":0");
    assert_eq!(cluster.info(0).expect("it answers")["log_time_ahead_milliseconds"], "0");

    client.expect(&[("SET a 1 EX 600", "+OK"), ("SET b 1 EX 600", "+OK")]);
    let time = SystemTime::now() + Duration::from_millis(2);
    await_condition("that time", || SystemTime::now() > time);
    client.expect(&[("SET c 1 EX 600", "+OK"), ("SET d 1 EX 600", "+OK")]);
    cluster.terminate(0);
    let mut rewind = std::process::Command::new(env!("CARGO_BIN_EXE_cltraft"));
    rewind.arg("rewind").arg(cluster.data_dir(0)).arg(cluster.data_dir(0).with_extension("backup"));
    let (status, _, said) = run(rewind.args(["--before", &raftkv_host::stamp::utc(time)]));
    assert!(status == Some(0) && said.contains(" has 2 keys"), "{said}");
}
