//! A program for release a6c336ad. That release has added no call, but collections and databases, which
//! some calls count, refuse or remove. It never changes.

use raftkv::client::{Client, ClientConfig};
use std::io::{Read, Write};
use std::net::TcpStream;

pub fn run(server: &str) {
    let mut client = Client::new(ClientConfig::new([server]));
    client.put(b"string", b"1").unwrap();
    let (mut redis, mut replies) = (TcpStream::connect(server).unwrap(), [0; 13]);
    for words in [&["RPUSH", "list", "a"][..], &["SELECT", "1"], &["INCR", "other"]] {
        let bulks: String = words.iter().map(|it| format!("${}\r\n{it}\r\n", it.len())).collect();
        redis.write_all(format!("*{}\r\n{bulks}", words.len()).as_bytes()).unwrap();
    }
    redis.read_exact(&mut replies).unwrap();
    assert_eq!(&replies, b":1\r\n+OK\r\n:1\r\n");

    assert_eq!(client.digest().unwrap().keys, 3);
    assert!(client.get(b"other").unwrap().value.is_none());
    assert!(client.get(b"list").is_err());
    assert!(client.owned().delete(b"list").unwrap().value);
    client.remove_all().unwrap();
    assert_eq!(client.digest().unwrap().keys, 0);
}
