//! Search indexes on their way from Redis. Redis 8.8 with its modules has written the files.

use super::archive::single_node;
use super::takeover::{APPEND_ONLY, RedisDir, aof};
use crate::support::processes::cltraft_exits;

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
        "_FT._CREATEIFNX dropped LANGUAGE german SCHEMA t TEXT",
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
            "\"language\": raftkv does not support languages",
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
    client.expect(&[("DBSIZE", ":1"), ("FT._LIST", "[+plain +synonyms]")]);
    let log = aof(&["FT._CREATEIFNX i SCHEMA t TEXT", "FT.SYNUPDATE i 1 car auto"]);
    RedisDir::with("appendonly.aof", log).refuses(&APPEND_ONLY, "cannot copy the synonyms");
}

#[test]
fn an_unknown_version_of_a_file_is_named() {
    let mut dir = RedisDir::with("dump.rdb", b"REDIS0031\xf0\0\0\0\0\0\0\0\0\0");
    dir.refuses(&[], "has the unknown version 31 of the RDB format");
}
