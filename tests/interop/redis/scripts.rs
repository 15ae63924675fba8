//! The scripts of `scripts.txt` on a node and on a real Valkey or Redis: the replies must be the same,
//! byte for byte.

use crate::support::processes::{Cluster, PATIENCE, QUICK};
use crate::support::valkey::Valkey;
use raftkv_protocol::redis::resp::{put_array, put_bulk};
use raftkv_script::Script;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

const KEYS_AND_ARGUMENTS: [&str; 8] = ["3", "n", "text", "missing", "10", "-3", "2.5", "  a b  "];

fn scripts() -> Vec<String> {
    let mut scripts: Vec<String> = Vec::new();
    for line in include_str!("scripts.txt").lines() {
        match scripts.last_mut() {
            _ if line.is_empty() || line.starts_with("--") => {}
            Some(last) if line.starts_with(' ') => *last += &format!("\n{line}"),
            _ => scripts.push(line.to_owned()),
        }
    }
    scripts
}

/// The reply as it is on the wire, with escapes. An `ECHO` marks its end, so nothing is parsed.
fn ask(connection: &mut BufReader<TcpStream>, words: &[&str]) -> String {
    const END: &[u8] = b"$12\r\nend-of-reply\r\n";
    let mut request = Vec::new();
    for command in [words, &["ECHO", "end-of-reply"]] {
        put_array(&mut request, command.len());
        command.iter().for_each(|word| put_bulk(&mut request, word.as_bytes()));
    }
    connection.get_mut().write_all(&request).expect("the server reads");
    let mut reply = Vec::new();
    while !reply.ends_with(END) {
        let count = connection.read_until(b'\n', &mut reply).expect("the server answers");
        assert!(count > 0, "the connection was closed after {words:?}");
    }
    reply[..reply.len() - END.len()].escape_ascii().to_string()
}

fn eval(connection: &mut BufReader<TcpStream>, command: &str, script: &str) -> String {
    assert_eq!(ask(connection, &["MSET", "n", "5", "text", "hello"]), r"+OK\r\n");
    ask(connection, &["DEL", "missing"]);
    let reply = ask(connection, &[&[command, script], &KEYS_AND_ARGUMENTS[..]].concat());
    // Redis names the failed script in the error, and Valkey 9 does not.
    reply.replace(&format!(" script: {}, on ", Script::new(script.into()).hash), " script: on ")
}

#[test]
#[ignore = "needs valkey-server"]
fn scripts_get_the_replies_of_a_real_server_in_resp2_and_resp3() {
    let (cluster, valkey, scripts) = (Cluster::start(1, &QUICK), Valkey::start(), scripts());
    cluster.await_leader();
    assert!(scripts.len() >= 200, "{} scripts", scripts.len());
    let mut differences = Vec::new();
    for (version, command) in [("2", "EVAL"), ("3", "EVAL"), ("2", "EVAL_RO")] {
        let node = TcpStream::connect(cluster.address(0)).expect("the node accepts");
        node.set_read_timeout(Some(PATIENCE)).expect("a timeout is set");
        let mut connections = [node, valkey.connect()].map(BufReader::new);
        for connection in &mut connections {
            assert!(
                ask(connection, &["HELLO", version]).contains(&format!(r"proto\r\n:{version}"))
            );
        }
        for script in scripts.iter().filter(|script| command == "EVAL" || script.starts_with("#!"))
        {
            let [ours, real] = connections.each_mut().map(|to| eval(to, command, script));
            if ours != real {
                differences.push(format!(
                    "RESP{version} {command} {script}\n  ours {ours}\n  real {real}"
                ));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
