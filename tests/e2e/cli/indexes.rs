//! Search indexes on their way from Redis. Redis 8.8 with its modules has written the files.

use super::archive::single_node;
use super::takeover::{APPEND_ONLY, RedisDir, aof};
use crate::support::processes::cltraft_exits;
use std::io::{BufRead, BufReader, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;

/// The index `shop` has the alias `current`, an added field, and a document with packed numbers.
const ALTERED: &[u8] = include_bytes!("../../core/corpus/altered-index.rdb");
/// It has the index `plain`, and others that are named after what they need.
const UNSUPPORTED: &[u8] = include_bytes!("../../core/corpus/unsupported-indexes.rdb");

#[test]
fn added_fields_and_aliases_are_taken_over_from_a_snapshot_and_from_a_log() {
    let item = r#"{"size":7,"v":[0.5,0.1],"n":[1,-300]}"#;
    let log = aof(&[
        "_FT._CREATEIFNX shop ON JSON SKIPINITIALSCAN SCHEMA $.colour AS colour TAG",
        &format!("JSON.SET item $ {item}"),
        "_FT._ALIASADDIFNX current shop",
        "_FT._ALTERIFNX current SCHEMA ADD $.size AS size NUMERIC",
        "_FT._CREATEIFNX dropped LANGUAGE hindi SCHEMA t TEXT",
        "_FT._DROPINDEXIFX dropped _FORCEKEEPDOCS",
    ]);
    for (name, file, flags) in
        [("dump.rdb", ALTERED, &[][..]), ("appendonly.aof", log.as_bytes(), &APPEND_ONLY)]
    {
        RedisDir::with(name, file).serve(flags).expect(&[
            ("FT.SEARCH current @size==7 DIALECT 2", &format!("[:1 item [$ {item}]]")),
            ("FT._LIST", "[+shop]"),
        ]);
    }
}

/// Promise: a takeover or an import that would lose an index, or change its results, stops and says why.
#[test]
fn what_searches_would_lack_stops_a_takeover_and_an_import() {
    let (mut dir, (cluster, mut client)) =
        (RedisDir::with("dump.rdb", UNSUPPORTED), single_node(&[]));
    dir.refuses(&[], "the node cannot take all of");
    let path = dir.path.join("dump.rdb").display().to_string();
    let import = |more: &[&str], status| {
        cltraft_exits(&cluster, &[&["import", "--from-rdb", &path], more].concat(), status)
    };
    for said in [dir.cluster.log(0), import(&["--dry-run"], 1), import(&[], 3)] {
        for what in [
            "\"filter\": raftkv does not support FILTER",
            "\"temporary\": raftkv does not support TEMPORARY",
            "\"phonetic\": raftkv does not support PHONETIC",
            "\"shape\": raftkv does not support GEOSHAPE",
            "the synonyms of the search index \"synonyms\"",
            "the dictionaries of FT.DICTADD",
        ] {
            assert!(said.contains(what), "{what}: {said}");
        }
    }
    client.expect(&[("DBSIZE", ":0"), ("FT._LIST", "[]")]);
    import(&["--partial"], 1);
    client.expect(&[("DBSIZE", ":1"), ("FT._LIST", "[+language +plain +synonyms]")]);
    assert!(client.ask("FT.INFO language").contains("+default_language +german"));
    let log = aof(&["FT._CREATEIFNX i SCHEMA t TEXT", "FT.SYNUPDATE i 1 car auto"]);
    RedisDir::with("appendonly.aof", log).refuses(&APPEND_ONLY, "cannot copy the synonyms");
}

#[test]
fn a_log_stops_at_skipped_keys_and_advises_a_rewrite_for_removed_data() {
    let skipping = "FT._CREATEIFNX i PREFIX 1 h: SKIPINITIALSCAN SCHEMA t TAG";
    let adding = "FT._ALTERIFNX i SKIPINITIALSCAN SCHEMA ADD u TAG";
    let mut dir = RedisDir::with("appendonly.aof", "");
    for (lines, cause) in [
        (&["HSET h:0 t x", skipping][..], "SKIPINITIALSCAN leaves out"),
        (&[skipping, "HSET h:0 t x", adding], "SKIPINITIALSCAN leaves out"),
        (&["FT.DICTADD d x", "FT.DICTDEL d x"], "BGREWRITEAOF"),
        (&["FT.SUGADD s x 1", "DEL s"], "BGREWRITEAOF"),
    ] {
        dir.write("appendonly.aof", aof(lines));
        dir.refuses(&APPEND_ONLY, cause);
    }
    dir.write("appendonly.aof", aof(&["HSET i:0 t x", "SET h:0 x", skipping, "HSET h:1 t x"]));
    dir.serve(&APPEND_ONLY).expect(&[("FT.SEARCH i * NOCONTENT", "[:1 h:1]")]);
}

#[test]
fn an_alias_that_the_cluster_would_refuse_stops_an_import_and_its_dry_run() {
    let (dir, (cluster, mut client)) = (RedisDir::with("dump.rdb", ALTERED), single_node(&[]));
    let path = dir.path.join("dump.rdb").display().to_string();
    client.expect(&[("FT.CREATE current SCHEMA t TAG", "+OK")]);
    for (more, status) in [(&["--dry-run"][..], 1), (&[], 3)] {
        let words = [&["import", "--from-rdb", &path], more].concat();
        let said = cltraft_exits(&cluster, &words, status);
        assert!(
            said.contains("alias \"current\": the cluster has an index of that name"),
            "{said}"
        );
    }
    client.expect(&[("DBSIZE", ":0")]);
}

/// Answers like a Redis without keys, whose index `i` has the prefixes `a:` and `b:` and the tag `t`.
fn answer_as_redis(mut stream: &TcpStream) {
    let mut lines = BufReader::new(stream).lines().map_while(Result::ok);
    while let Some(head) = lines.next() {
        let count: usize = head[1..].parse().unwrap();
        let command: Vec<_> = lines.by_ref().take(2 * count).collect();
        let reply = match &command[1][..] {
            "INFO" => "$19 redis_version:8.8.0",
            "SCAN" => "*2 +0 *0",
            "FT._LIST" => "*1 +i",
            "FT.INFO" => {
                "*4 +index_definition *4 +key_type +HASH +prefixes *2 +a: +b: \
                 +attributes *1 *7 +identifier +t +attribute +t +type +TAG +SORTABLE"
            }
            _ => "-ERR",
        };
        stream.write_all(format!("{}\r\n", reply.replace(' ', "\r\n")).as_bytes()).unwrap();
    }
}

#[test]
fn a_plain_import_needs_an_index_with_the_same_keys_and_fields() {
    let (cluster, mut client) = single_node(&[]);
    let redis = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = redis.local_addr().unwrap().to_string();
    thread::spawn(move || {
        for stream in redis.incoming().map_while(Result::ok) {
            thread::spawn(move || answer_as_redis(&stream));
        }
    });
    for (definition, status, what) in [
        ("PREFIX 1 a: SCHEMA t TAG", 1, "other prefixes or other fields"),
        ("PREFIX 2 a: b: SCHEMA t TEXT", 1, "other prefixes or other fields"),
        ("PREFIX 2 b: a: SCHEMA t TAG", 0, "aliases are not checked"),
    ] {
        client.expect(&[(&format!("FT.CREATE i {definition}"), "+OK")]);
        let said =
            cltraft_exits(&cluster, &["import", "--from-redis", &address, "--dry-run"], status);
        assert!(said.contains(what), "{said}");
        client.expect(&[("FT.DROPINDEX i", "+OK")]);
    }
}

#[test]
fn an_unknown_version_of_a_file_is_named() {
    let mut dir = RedisDir::with("dump.rdb", b"REDIS0031\xf0\0\0\0\0\0\0\0\0\0");
    dir.refuses(&[], "has the unknown version 31 of the RDB format");
}
