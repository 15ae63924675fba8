//! JSON documents in backups, the archive, imports and Redis's files.

use super::archive::single_node;
use super::takeover::{APPEND_ONLY, RedisDir, aof};
use crate::support::processes::archiver::Archive;
use crate::support::processes::cltraft_exits;

/// Redis 8.8 has written it: two hashes, two documents, and an index of each.
const DOCUMENTS: &[u8] = include_bytes!("../../core/corpus/documents.rdb");
const CART: &str = r#"{"user":"u1","total":12.5,"items":[{"sku":"a","n":2}],"v":[1,0]}"#;

#[test]
fn the_documents_of_redis_are_taken_over_and_saved_as_it_has_written_them() {
    let mut dir = RedisDir::with("dump.rdb", DOCUMENTS);
    let flags = ["--rdbcompression", "no"];
    dir.serve(&flags).expect(&[("JSON.GET cart:1", CART), ("SET a 1", "+OK"), ("SAVE", "+OK")]);
    let start = DOCUMENTS.windows(8).position(|it| it == b"\x07\x06cart:1").expect("the key");
    let record = &DOCUMENTS[start..][..8 + 9 + 3 + CART.len() + 1];
    let saved = std::fs::read(dir.path.join("dump.rdb")).expect("it was saved");
    assert!(saved != DOCUMENTS && saved.windows(record.len()).any(|it| it == record));
}

#[test]
fn the_json_commands_of_an_append_only_file_are_replayed() {
    let commands = aof(&["JSON.MSET d $ [1] e $ {}", "JSON.ARRAPPEND d $ 2", "JSON.MSET e $.a 1"]);
    let mut dir = RedisDir::with("appendonly.aof", commands);
    dir.serve(&APPEND_ONLY).expect(&[("JSON.MGET d e .", r#"[[1,2] {"a":1}]"#)]);
}

/// Promise: a takeover that would change a result stops and says why.
#[test]
fn a_logged_write_with_another_effect_in_redis_stops_a_takeover() {
    let first = r#"JSON.SET d $ {"l":[1,2],"o":[{"id":1,"q":0},{"id":2,"q":0}]}"#;
    let mut dir = RedisDir::with("appendonly.aof", "");
    for line in [
        "JSON.MSET d $.l[0] 2 d $.l[?(@==2)] 9",
        "JSON.MSET d $.o[0].id 2 d $.o[?(@.id==2)].q 9",
        "JSON.MSET d $.l[0] 2 d $.o[?(@.id==$.l[0])].q 9",
        "JSON.MSET d $.b 1 d $.b 2",
        "JSON.MSET d $.b {} d $.b.c 2",
        "JSON.MSET d $ {} d $.l 2",
        "JSON.NUMINCRBY d $.l[0,-2] 1",
        "JSON.ARRAPPEND d $['l','l'] 1",
        "JSON.DEL d $.l[0,-2]",
    ] {
        dir.write("appendonly.aof", aof(&[first, line]));
        dir.refuses(&APPEND_ONLY, "Run BGREWRITEAOF");
    }
    let independent = [
        first,
        "JSON.MSET d $.l[0] 3 d $.l[1] 4 d $.b 1 e $ 1 e $ 2",
        "JSON.MSET d $.o[?(@.id==1)].q 5 d $.o[?(@.id==2)].q 6",
        "JSON.NUMINCRBY d $.l[0,-1] 1",
        "JSON.SET d $['b','b'] 2",
    ];
    dir.write("appendonly.aof", aof(&independent));
    let left = r#"{"l":[4,5],"o":[{"id":1,"q":5},{"id":2,"q":6}],"b":2}"#;
    dir.serve(&APPEND_ONLY).expect(&[("JSON.GET d", left), ("JSON.GET e", "2")]);
}

#[test]
fn an_emptied_document_stays_unless_the_file_is_of_redis_8() {
    let commands = aof(&[
        r#"JSON.SET cart $ {"x":1}"#,
        "JSON.MSET list $ [1] again $ [1] root $ [1]",
        "JSON.DEL cart $.x",
        "JSON.FORGET list $[0]",
        "JSON.DEL again $[0]",
        "JSON.SET again $ 2 NX",
        "JSON.DEL root $",
    ]);
    let preamble = |version: &str| {
        [b"REDIS0011\xfa\x09redis-ver\x05", version.as_bytes(), b"\xff", &[0; 8]].concat()
    };
    let (kept, deleted) = ("[{} [] 2 (nil2)]", "[(nil2) (nil2) 2 (nil2)]");
    for (head, left) in [(vec![], kept), (preamble("7.4.2"), kept), (preamble("8.0.0"), deleted)] {
        let mut dir = RedisDir::with("appendonly.aof", [head, commands.clone().into()].concat());
        dir.serve(&APPEND_ONLY).expect(&[("JSON.MGET cart list again root .", left)]);
    }
}

#[test]
fn an_import_says_why_it_cannot_read_a_document() {
    let mut file = DOCUMENTS.to_vec();
    let start = file.windows(CART.len()).position(|it| it == CART.as_bytes()).expect("the text");
    file[start] = b'?';
    // A checksum of 0 is not checked.
    file.iter_mut().rev().take(8).for_each(|byte| *byte = 0);
    let (dir, (cluster, _)) = (RedisDir::with("dump.rdb", file), single_node(&[]));
    let path = dir.path.join("dump.rdb").display().to_string();
    let said = cltraft_exits(&cluster, &["import", "--from-rdb", &path], 1);
    assert!(said.contains("\"cart:1\" in database 0: its JSON is refused: "), "{said}");
}

#[test]
fn short_and_long_documents_survive_each_way_to_another_cluster() {
    let (source, mut client) = single_node(&[]);
    let archive = Archive::beside(&source);
    let _archiver = archive.follow(&source, &[]);
    let long = format!("[{}0]", "\"0123456789\",".repeat(200_000));
    client.expect(&[
        (&format!("JSON.SET long $ {long}"), "+OK"),
        (&format!("JSON.SET cart $ {CART}"), "+OK"),
        ("JSON.NUMINCRBY cart total 1", "13.5"),
        ("PEXPIREAT cart 9000000000000", ":1"),
    ]);
    archive.await_complete(&source);
    let file = |extension| source.data_dir(0).with_extension(extension).display().to_string();
    let (backup, rdb) = (file("backup"), file("rdb"));
    cltraft_exits(&source, &["backup", &backup], 0);
    let said = cltraft_exits(&source, &["export", "--rdb", &rdb], 0);
    assert!(said.contains("2 keys are JSON documents: a server without the JSON module"), "{said}");
    let ways: [&[&str]; 3] =
        [&["restore", &backup], &["restore", &archive.place], &["import", "--from-rdb", &rdb]];
    for way in ways {
        let (target, mut copy) = single_node(&[]);
        cltraft_exits(&target, way, 0);
        for read in ["JSON.GET long", "JSON.GET cart", "PEXPIRETIME cart"] {
            assert!(copy.ask(read) == client.ask(read), "{way:?}: {read}");
        }
    }
}
