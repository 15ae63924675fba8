//! What the newest Redis and Valkey write. The real servers have written the files here, and have given
//! the expected replies.

use super::archive::single_node;
use super::takeover::{APPEND_ONLY, RedisDir, aof};
use crate::support::processes::{Cluster, cltraft_exits};
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;

/// Compact hashes and compressed bitmaps, and a set after `SPERSIST`.
const SNAPSHOT: &[u8] = include_bytes!("redis-8.12.rdb");
/// What came after it: `HIMPORT`, `RESTORE` of a bitmap, writes that compress bitmaps, and all moves.
const LOG: &[u8] = include_bytes!("redis-8.12.aof");
const REFUSED: &[u8] = include_bytes!("redis-8.12-refused.rdb");
const REPLICA: &[u8] = include_bytes!("valkey-9.2-replica.rdb");
const COMPRESSED: [&[u8]; 2] =
    [include_bytes!("valkey-9.2-lz4.rdb"), include_bytes!("valkey-9.2-zstd.rdb")];

const SAVED: [(&str, &str); 9] = [
    ("HMGET user:1 name city", "[Ann Oslo]"),
    ("HMGET user:2 name city", "[Bob Llanfairpwll]"),
    ("STRLEN sparse", ":10001"),
    ("BITCOUNT sparse", ":2"),
    ("BITPOS sparse 1 2", ":70000"),
    ("PEXPIRETIME sparse", ":9000000000000"),
    ("BITCOUNT dense", ":80006"),
    ("BITPOS dense 0", ":9"),
    ("SMISMEMBER kept a b", "[:1 :1]"),
];
const LOGGED: [(&str, &str); 11] = [
    ("HMGET user:3 name city old", "[Cy Rome (nil2)]"),
    ("HMGET user:4 name registered", "[Maximiliane 7]"),
    ("BITCOUNT copy", ":2"),
    ("PEXPIRETIME copy", ":9000000000001"),
    ("MGET text new either", "[c @ b]"),
    ("LRANGE m 0 -1", "[4 5 2 1 6 7 3]"),
    ("LRANGE ring 0 -1", "[a c b]"),
    ("PEXPIRETIME ring", ":9000000000002"),
    ("ZRANGE y 0 -1 WITHSCORES", "[b 2 e 5 f 6]"),
    ("ZRANGE z 0 -1 WITHSCORES", "[e 0 a 0.1 c 3 d 4 g 7 h 8 i inf]"),
    ("DBSIZE", ":16"),
];

fn import_file(cluster: &Cluster, file: &[u8], option: &str, status: i32) -> String {
    let path = cluster.data_dir(0).with_file_name("imported.rdb");
    std::fs::write(&path, file).unwrap();
    cltraft_exits(cluster, &["import", "--from-rdb", path.to_str().unwrap(), option], status)
}

/// Answers each command with what `reply` returns for its words. Returns the address.
fn serve_as_redis(reply: impl Fn(&[&str]) -> Vec<u8> + Clone + Send + 'static) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap().to_string();
    let answer = move |mut stream: &TcpStream| {
        let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
        while let Some(head) = lines.next() {
            let command: Vec<_> =
                lines.by_ref().take(2 * head[1..].parse::<usize>().unwrap()).collect();
            let words: Vec<_> = command.iter().skip(1).step_by(2).map(String::as_str).collect();
            if stream.write_all(&reply(&words)).is_err() {
                return;
            }
        }
    };
    thread::spawn(move || {
        for stream in listener.incoming().map_while(Result::ok) {
            let answer = answer.clone();
            thread::spawn(move || answer(&stream));
        }
    });
    address
}

fn bulk(bytes: &[u8]) -> Vec<u8> {
    [format!("${}\r\n", bytes.len()).as_bytes(), bytes, b"\r\n"].concat()
}

/// Follows a master that sends this snapshot and this stream, until the import exits.
fn follow(cluster: &Cluster, snapshot: &[u8], stream: &[u8], status: i32) -> String {
    let head = format!("+FULLRESYNC {:040} 0\r\n${}\r\n", 1, snapshot.len());
    let sent = [head.as_bytes(), snapshot, stream].concat();
    let address = serve_as_redis(move |words| match words {
        ["INFO", ..] => bulk(b"redis_version:8.12.2"),
        ["PSYNC", ..] => sent.clone(),
        ["REPLCONF", "ACK", ..] => Vec::new(),
        ["REPLCONF", ..] => b"+OK\r\n".to_vec(),
        _ => b"-ERR\r\n".to_vec(),
    });
    cltraft_exits(cluster, &["import", "--from-redis", &address, "--follow"], status)
}

#[test]
fn both_kinds_of_files_of_redis_8_12_are_taken_over() {
    let flags = ["--bitmap-default-roaring", "yes", "--hash-min-template-entries", "2"];
    RedisDir::with("dump.rdb", SNAPSHOT).serve(&flags).expect(&SAVED);
    let mut dir = RedisDir::with("appendonly.aof", [SNAPSHOT, LOG].concat());
    dir.serve(&APPEND_ONLY).expect(&[&SAVED[..], &LOGGED].concat());
}

#[test]
fn the_writes_of_redis_8_12_are_followed_up_to_one_that_changes_nothing_here() {
    let (cluster, mut client) = single_node(&[]);
    let json = aof(&["SELECT 1", "JSON.SET user $ {}", "JSON.SET user $.address.city 1"]);
    let said = follow(&cluster, SNAPSHOT, &[LOG, json.as_bytes()].concat(), 4);
    assert!(said.contains("JSON.SET user fails in the cluster: it changes nothing here"), "{said}");
    client.expect(&[&SAVED[..], &LOGGED].concat());
}

#[test]
fn a_logged_write_that_has_no_equal_here_is_named() {
    let (cluster, _) = single_node(&[]);
    let lines = [
        "JSON.SET d $.a.b 1 NX",
        "LMOVEM l m LEFT LEFT EXACTLY 2 OBO",
        "ZMOVE y z MIN",
        "ZMOVEMEMBER y z MEMBERS 1 a",
        "SPEXPIREAT s 9000000000000 MEMBERS 1 a",
        "BLESS SET l NO-EVICT",
        "PHSET p a FIELDS 1 f v",
    ];
    let log = aof(&["JSON.SET d $ {}", "RPUSH l a"]) + &aof(&lines);
    let said = import_file(&cluster, log.as_bytes(), "--replace", 3);
    for name in lines.iter().filter_map(|line| line.split(' ').next()) {
        assert!(said.contains(&format!("cannot replay {name} ")), "{name}: {said}");
    }
}

#[test]
fn what_raftkv_cannot_hold_is_named_and_the_rest_is_read() {
    let (cluster, mut client) = single_node(&[]);
    RedisDir::with("dump.rdb", REFUSED).refuses(&[], "BLESS");
    let blessed = [&b"REDIS0017\xf1\0\x01a\x011\xff"[..], &[0; 8]].concat();
    assert!(follow(&cluster, &blessed, b"", 3).contains("BLESS"));
    let said = import_file(&cluster, REFUSED, "--partial", 1);
    for cause in [
        r#""small" in database 0: raftkv has no sets whose members expire"#,
        r#""large" in database 0: raftkv has no sets whose members expire"#,
        r#""huge" in database 0: raftkv expands bitmaps, so its value has 500000001 bytes"#,
    ] {
        assert!(said.contains(cause), "{said}");
    }
    client.expect(&[
        ("DBSIZE", ":1"),
        ("PEXPIRETIME blessed", ":9000000000000"),
        ("FLUSHALL", "+OK"),
    ]);
    let said = import_file(&cluster, include_bytes!("valkey-9.2-refused.rdb"), "--partial", 1);
    assert!(said.contains(r#""paths" in database 0: raftkv has no path hashes"#), "{said}");
    client.expect(&[("KEYS *", "[other]")]);
}

#[test]
fn ordinary_commands_read_a_compressed_bitmap_and_find_what_would_be_lost() {
    /// The payload that `RESTORE copy` has in the log.
    fn dumped() -> &'static [u8] {
        let start = LOG.windows(13).position(|it| it == b"9000000000001").unwrap() + 16;
        let (length, rest) = LOG[start..].split_at(2);
        &rest[2..][..str::from_utf8(length).unwrap().parse().unwrap()]
    }
    let address = serve_as_redis(|words| {
        let reply = match words {
            ["INFO", ..] => {
                return bulk(b"redis_version:8.12.2\nblessed_keys:1\ndb0:keys=3,subexpiry=1");
            }
            ["DUMP", "bits"] => return bulk(dumped()),
            ["SELECT", _] => "+OK",
            ["SCAN", ..] => "*2 +0 *3 +bits +plain +expiring",
            ["TYPE", "bits"] => "+bitmap",
            ["TYPE", _] => "+set",
            ["PEXPIRETIME", _] => ":-1",
            ["SSCAN", ..] => "*2 +0 *2 +a +b",
            ["SPEXPIRETIME", "plain", ..] => "*2 :-1 :-1",
            ["SPEXPIRETIME", "expiring", ..] => "*2 :-1 :9000000000000",
            _ => "-ERR",
        };
        format!("{}\r\n", reply.replace(' ', "\r\n")).into()
    });
    let (cluster, mut client) = single_node(&[]);
    let said = cltraft_exits(&cluster, &["import", "--from-redis", &address], 1);
    assert!(
        said.contains("BLESS") && said.contains(r#""expiring" in database 0: raftkv"#),
        "{said}"
    );
    client.expect(&[("DBSIZE", ":2"), ("SCARD plain", ":2"), ("BITPOS bits 1 2", ":70000")]);
}

#[test]
fn a_compressed_file_of_valkey_is_read_unless_it_is_damaged() {
    let (cluster, _) = single_node(&[]);
    let saved =
        [("GETRANGE long 300000 -1", "end"), ("HPEXPIRETIME h FIELDS 1 f", "[:9000000000000]")];
    for file in COMPRESSED {
        RedisDir::with("dump.rdb", file).serve(&[]).expect(&saved);
        let log = [file, aof(&["APPEND long s"]).as_bytes()].concat();
        let mut dir = RedisDir::with("appendonly.aof", log);
        dir.serve(&APPEND_ONLY).expect(&[("GETRANGE long 300000 -1", "ends")]);
        let (&last, cut) = file.split_last().unwrap();
        for damaged in [&file[..7], &file[..file.len() / 2], cut, &[cut, &[!last]].concat()] {
            let said = import_file(&cluster, damaged, "--replace", 3);
            assert!(said.contains("damaged") && said.contains("nothing was done"), "{said}");
        }
    }
}

#[test]
fn writes_between_the_keys_of_a_file_are_replayed_or_named() {
    let mut dir = RedisDir::with("dump.rdb", REPLICA);
    dir.serve(&["--forkless-infrastructure-enabled", "yes"]).expect(&[
        ("GET late", "bc"),
        ("DBSIZE", ":21"),
        ("SELECT 1", "+OK"),
        ("DBSIZE", ":0"),
    ]);
    let (cluster, _) = single_node(&[]);
    assert!(import_file(&cluster, REPLICA, "--replace", 3).contains("Run SAVE in Valkey"));
}

/// The first entry has a value of 16,378 bytes.
#[test]
fn a_listpack_of_redis_8_8_with_a_short_back_length_is_read() {
    let mut dir = RedisDir::with("dump.rdb", include_bytes!("redis-8.8.rdb"));
    let entries = format!("[[1-1 [f {}]] [2-1 [f y]]]", "x".repeat(16_378));
    dir.serve(&[]).expect(&[("XRANGE s - +", &entries)]);
}

#[test]
fn these_files_are_read_alike_in_pieces_of_any_length() {
    for file in [SNAPSHOT, REFUSED, REPLICA] {
        let whole = raftkv_kv::rewrite_rdb(file, file.len()).unwrap();
        for piece_bytes in 1..40 {
            assert_eq!(raftkv_kv::rewrite_rdb(file, piece_bytes).as_ref(), Ok(&whole));
        }
    }
}
