//! `rename-command NAME ""`.

use super::redis_settings::{client, path, start};
use crate::support::processes::Cluster;
use crate::support::resp::Resp;
use std::fs;

fn assert_unknown(client: &mut Resp, lines: &[&str]) {
    for (line, reply) in lines.iter().zip(client.pipeline(lines)) {
        assert!(reply.starts_with("-ERR unknown command"), "{line}: {reply}");
    }
}

fn assert_unknown_to_scripts(client: &mut Resp, words: &[&str]) {
    client.send(&[&["EVAL", "return redis.call(unpack(ARGV))", "0"], words].concat());
    let reply = client.hear();
    assert!(reply.starts_with("-ERR Unknown Redis command"), "{words:?}: {reply}");
}

#[test]
fn a_disabled_command_is_unknown_wherever_it_stands() {
    let mut cluster = Cluster::stopped(1, &[]);
    let text = "rename-command FLUSHALL \"\"\nrename-command config ''\nrename-command DEBUG \"\"";
    fs::write(path(&cluster, "a.conf"), text).unwrap();
    let flags = ["--rename-command", "DEL", "", "--rename-command", "GET", "\"\""];
    start(&mut cluster, &[&["a.conf"], &flags[..]].concat());
    let mut client = client(&cluster);
    client.expect(&[("SET a 1", "+OK")]);
    assert_unknown(&mut client, &["flushall", "CONFIG GET port", "DEL", "DEL a"]);
    assert_unknown(&mut client, &["GET a", "GET a", "GET a"]);
    let session = client.ask("SESSION OPEN").trim_start_matches(':').to_owned();
    assert_unknown(&mut client, &[&format!("SESSION {session} 1 DEL a")]);
    assert_unknown_to_scripts(&mut client, &["del", "a"]);

    client.expect(&[("MULTI", "+OK"), ("SET a 2", "+QUEUED")]);
    assert_unknown(&mut client, &["FLUSHALL"]);
    assert!(client.ask("EXEC").starts_with("-EXECABORT"));
    client.expect(&[("MGET a", "[1]"), ("UNLINK a", ":1")]);
    assert!(cluster.log(0).contains("there is no command \"DEBUG\" to disable"));
}

#[test]
fn scripts_and_functions_lack_a_disabled_command_at_every_node() {
    let mut cluster = Cluster::stopped(3, &["--rename-command DEL ''"]);
    (0..3).for_each(|node| cluster.start_node(node));
    cluster.client().put(b"a", b"1").unwrap();
    let library =
        "#!lua name=l\nredis.register_function('f', function() return redis.call('del', 'a') end)";
    for node in 0..3 {
        let mut client = Resp::connect(&cluster, node);
        assert_unknown(&mut client, &["DEL a"]);
        assert_unknown_to_scripts(&mut client, &["DEL", "a"]);
        client.send(&["FUNCTION", "LOAD", "REPLACE", library]);
        assert_eq!(client.hear(), "l");
        let replies = client.pipeline(&["MULTI", "FCALL f 0", "EXEC", "GET a"]);
        assert!(replies[2].contains("Unknown Redis command") && replies[3] == "1", "{replies:?}");
    }
}
