//! The setting `databases`.

use super::takeover::RedisDir;

const OUT_OF_RANGE: &str = "-ERR DB index is out of range";

#[test]
fn the_setting_bounds_every_command_that_names_a_database() {
    let mut dir = RedisDir::with("unrelated", "");
    for (flags, count) in [(&[][..], 16), (&["--databases 2"], 2), (&["--databases 1025"], 1025)] {
        let mut client = dir.serve(flags);
        client.expect(&[("CONFIG GET databases", &format!("[databases {count}]"))]);
        for (command, reply) in [
            ("COPY a b REPLACE DB #", ":1"),
            ("MOVE a #", ":1"),
            ("SWAPDB 0 #", "+OK"),
            ("EVAL return(redis.pcall('select',#)) 0", "+OK"),
            ("SELECT #", "+OK"),
        ] {
            let naming = |db: usize| command.replace('#', &db.to_string());
            client.expect(&[("SET a 1", "+OK"), (&naming(count), OUT_OF_RANGE)]);
            client.expect(&[(&naming(count - 1), reply)]);
        }
        client.expect(&[("FLUSHALL", "+OK"), ("DBSIZE", ":0")]);
    }
}

#[test]
fn high_databases_are_apart_and_outlast_the_log_a_snapshot_and_a_takeover() {
    let (mut dir, flags) = (RedisDir::with("unrelated", ""), ["--databases 1025"]);
    let mut client = dir.serve(&flags);
    let all = [0, 16, 255, 256, 1024].map(|db| (format!("SELECT {db}"), db.to_string()));
    for (select, value) in &all {
        client.expect(&[(select, "+OK"), ("DBSIZE", ":0"), (&format!("SET a {value}"), "+OK")]);
        let lines = ["WATCH a", "MULTI", "RPUSH list x y", "EXEC", "BLPOP list 0"];
        assert_eq!(client.pipeline(&lines)[3..], ["[:2]", "[list x]"]);
        client.expect(&[("EVAL return(redis.call('incr','n')) 0", ":1")]);
    }
    client.expect(&[("SELECT 20", "+OK"), ("SET a 20", "+OK"), ("FLUSHDB", "+OK")]);
    for source in ["log", "snapshot", "dump.rdb"] {
        if source == "dump.rdb" {
            dir.remove_own_data();
            dir.refuses(&[], "has keys in database 1024: set databases 1025");
        }
        let mut client = dir.serve(&flags);
        for (select, value) in &all {
            client.expect(&[(select, "+OK"), ("GET a", value), ("DBSIZE", ":3")]);
        }
        client.expect(&[("SAVE", "+OK")]);
    }
}

#[test]
fn a_lowered_setting_hides_no_keys() {
    let mut dir = RedisDir::with("unrelated", "");
    dir.serve(&["--databases 32"]).expect(&[("SELECT 20", "+OK"), ("SET a 20", "+OK")]);
    let mut client = dir.serve(&["--databases 2"]);
    client.expect(&[("SELECT 21", OUT_OF_RANGE), ("SELECT 20", "+OK"), ("GET a", "20")]);
    client.expect(&[("EVAL return(redis.pcall('select',20)) 0", "+OK"), ("MOVE a 1", ":1")]);
    client.expect(&[("DBSIZE", ":0"), ("SELECT 20", "+OK")]);
    dir.cluster.await_log(0, "set databases 21");
    dir.serve(&["--databases 2"]).expect(&[("SELECT 2", OUT_OF_RANGE)]);
}
