//! `SYNC`, as `redis-cli --rdb` sends it, and the memory of the commands that read or write whole
//! stores.

use super::moving::{expect, started};
use super::takeover::{APPEND_ONLY, RedisDir};
use crate::support::processes::{Cluster, STEADY, await_condition};
use crate::support::redis_data::{contents, succeed, write_all_types};
use crate::support::resp::Resp;
use std::fs;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::process::Command;

const ASKING: &str = "REPLCONF capa eof\r\nREPLCONF rdb-only 1\r\nSYNC\r\n";

/// A transfer that has begun.
struct Transfer {
    stream: BufReader<TcpStream>,
    mark: Vec<u8>,
}

impl Transfer {
    /// The error is that of the node.
    fn begin(cluster: &Cluster, node: usize, earlier: &str) -> Result<Self, String> {
        let mut stream = BufReader::new(cluster.connect(node));
        stream
            .get_mut()
            .write_all(format!("{earlier}{ASKING}").as_bytes())
            .expect("the node reads");
        let mut lines = (&mut stream).lines().map(|line| line.expect("a reply"));
        let line = lines.find(|line| line != "+OK").expect("a reply");
        let mark = line.strip_prefix("$EOF:").ok_or(&line)?.into();
        Ok(Transfer { stream, mark })
    }

    /// `None`: the connection has ended before the file.
    fn finish(mut self) -> Option<Vec<u8>> {
        let (mut file, mut piece) = (Vec::new(), vec![0; 1 << 16]);
        while !file.ends_with(&self.mark) {
            let read = self.stream.read(&mut piece).ok().filter(|read| *read > 0)?;
            file.extend_from_slice(&piece[..read]);
        }
        file.truncate(file.len() - self.mark.len());
        Some(file)
    }
}

fn import(cluster: &Cluster, file: &[u8]) {
    fs::write(cluster.data_dir(0).with_file_name("a.rdb"), file).expect("a file");
    expect(cluster, "import --from-rdb a.rdb --replace", 0, &[]);
}

/// More than the sockets take, in keys that come first in a file.
fn add_ballast(client: &mut Resp, megabytes: usize) {
    let value = "x".repeat(500_000);
    (0..megabytes).for_each(|n| drop(succeed(client, &format!("RPUSH !{n} {value} {value}"))));
}

fn remove_ballast(client: &mut Resp, megabytes: usize) {
    (0..megabytes).for_each(|n| client.expect(&[(&format!("DEL !{n}"), ":1")]));
}

#[test]
fn a_follower_sends_the_keys_of_one_moment_while_they_change() {
    let (source, target) = (Cluster::start(3, &STEADY), started(&[]));
    let follower = (source.await_leader() + 1) % 3;
    let mut client = Resp::connect(&source, (follower + 1) % 3);
    write_all_types(&mut client, "", 300, true);
    succeed(&mut client, &format!("SET long {}", "y".repeat(300_000)));
    client.send(&[
        "FUNCTION",
        "LOAD",
        "#!lua name=f\nredis.register_function('f', function() return 7 end)",
    ]);
    assert_eq!(client.hear(), "f");
    let before = contents(&mut client, true);
    succeed(&mut client, "SELECT 0");
    add_ballast(&mut client, 24);

    let transfer = Transfer::begin(&source, follower, "").expect("it begins");
    write_all_types(&mut client, "later-", 10, false);
    for db in [0, 15] {
        succeed(&mut client, &format!("SELECT {db}"));
        for line in
            ["SET string new", "DEL timed hash", "LPOP list 9", "APPEND long z", "SET set 1"]
        {
            succeed(&mut client, line);
        }
    }
    Resp::connect(&source, follower).expect(&[("GET string", "new")]);
    let file = transfer.finish().expect("a whole file");
    assert!(file.starts_with(b"REDIS0012"), "a field expires");

    import(&target, &file);
    let mut copy = Resp::connect(&target, 0);
    remove_ballast(&mut copy, 24);
    assert_eq!(contents(&mut copy, true), before);
    copy.expect(&[("FCALL f 0", ":7")]);
}

#[test]
fn only_a_client_that_wants_a_file_and_may_read_all_keys_gets_one() {
    let cluster = started(&[]);
    let mut client = Resp::connect(&cluster, 0);
    for line in ["SYNC", "REPLCONF listening-port 6380"] {
        assert!(client.ask(line).contains("no replicas"));
    }
    client.expect(&[("REPLCONF capa eof capa psync2", "+OK"), ("SET secret 1", "+OK")]);
    assert!(client.ask("SYNC").contains("no replicas"));
    let login = "AUTH copier x\r\n";
    succeed(&mut client, "ACL SETUSER copier on nopass +sync +replconf ~public:*");
    assert!(Transfer::begin(&cluster, 0, login).is_err_and(|error| error.starts_with("-NOPERM")));
    succeed(&mut client, "ACL SETUSER copier %R~*");
    let has_key = |earlier: &str| {
        let file =
            Transfer::begin(&cluster, 0, earlier).expect("it begins").finish().expect("whole");
        assert!(file.starts_with(b"REDIS0010"));
        file.windows(6).any(|it| it == b"secret")
    };
    assert!(has_key(login) && !has_key("REPLCONF rdb-filter-only functions\r\n"));

    add_ballast(&mut client, 24);
    let mut transfers: Vec<_> =
        [login, "", "", ""].map(|it| Transfer::begin(&cluster, 0, it)).into();
    assert!(Transfer::begin(&cluster, 0, "").is_err_and(|error| error.contains("4 RDB files")));
    succeed(&mut client, "ACL SETUSER copier -sync");
    assert_eq!(transfers.remove(0).expect("it began").finish(), None);
    succeed(&mut client, "FLUSHALL");
    let file = transfers.remove(0).expect("it began").finish().expect("a flush does not end it");
    assert!(file.len() > 20_000_000, "{}", file.len());
    drop(transfers);
    await_condition("free places", || (0..2).all(|_| Transfer::begin(&cluster, 0, "").is_ok()));
}

#[test]
fn a_client_that_stops_reading_cannot_fill_the_memory_with_old_values() {
    let cluster = started(&["--memory-limit", "128MiB"]);
    let mut client = Resp::connect(&cluster, 0);
    let mut fill = |letter: &str| {
        let value = letter.repeat(100_000);
        (0..650).filter(|n| client.ask(&format!("HSET h{n} f {value}")).starts_with('-')).count()
    };
    assert_eq!(fill("a"), 0);
    let transfer = Transfer::begin(&cluster, 0, "").expect("it begins");
    fill("b");
    cluster.await_log(0, "no memory left to keep old values");
    assert_eq!(transfer.finish(), None);
    await_condition("the memory", || fill("c") == 0);
}

#[test]
fn held_jobs_are_in_their_queues_in_every_kind_of_copy() {
    let (source, target) = (started(&[]), started(&[]));
    let mut client = Resp::connect(&source, 0);
    for line in
        ["QUEUES PROTECT celery delivered:q*", "RPUSH celery 1 2", "RPUSH q a", "RPUSH qs b"]
    {
        succeed(&mut client, line);
    }
    let _workers = ["RPOP celery", "LMOVE q working LEFT LEFT", "LPOP qs"].map(|line| {
        let mut worker = Resp::connect(&source, 0);
        succeed(&mut worker, line);
        worker
    });
    succeed(&mut client, "SET qs in-the-way");
    let check = || {
        Resp::connect(&target, 0).expect(&[
            ("LRANGE celery 0 -1", "[1 2]"),
            ("LRANGE q 0 -1", "[a]"),
            ("LRANGE raftkv:parked:qs 0 -1", "[b]"),
            ("GET qs", "in-the-way"),
            ("DBSIZE", ":4"),
            ("FLUSHALL", "+OK"),
        ]);
    };
    import(&target, &Transfer::begin(&source, 0, "").expect("it begins").finish().expect("whole"));
    check();
    let file = source.data_dir(0).with_file_name("copy");
    expect(&source, "export --rdb copy", 0, &["4 keys"]);
    import(&target, &fs::read(&file).expect("the export"));
    check();
    expect(&source, "backup --force copy", 0, &[]);
    expect(&target, &format!("restore {}", file.display()), 0, &["4 keys restored", "the same"]);
    check();
    client.expect(&[("LRANGE celery 0 -1", "[1]")]);
}

/// The limit counts the stacks of the threads too.
#[test]
fn no_command_needs_the_memory_of_the_data() {
    let cluster = started(&[]);
    let mut client = Resp::connect(&cluster, 0);
    add_ballast(&mut client, 40);
    let value = "x".repeat(500_000);
    (0..80).for_each(|n| drop(succeed(&mut client, &format!("SET s{n} {value}"))));
    let digest = client.ask("DIGEST");
    for line in [
        "backup a.backup",
        "check a.backup",
        "export --rdb a.rdb",
        "import --from-rdb a.rdb --replace",
        "restore --merge a.backup",
        "restore --replace - < a.backup",
    ] {
        let mut shell = Command::new("bash");
        shell.args(["-c", &format!("ulimit -d 60000 && exec \"$0\" {line}")]);
        shell.arg(env!("CARGO_BIN_EXE_cltraft")).env("RAFTKV_SERVERS", cluster.address(0));
        let output =
            shell.current_dir(cluster.data_dir(0).join("..")).output().expect("bash starts");
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    }
    assert_eq!(client.ask("DIGEST").split(' ').nth(1), digest.split(' ').nth(1));
}

/// Like `redis-cli --rdb`, this stores the file before it closes its connection.
fn fetch_into(dir: &RedisDir, client: &mut Resp, name: &str) {
    let transfer = Transfer::begin(&dir.cluster, 0, "CLIENT SETNAME backup\r\n").unwrap();
    let connection = transfer.stream.get_ref().try_clone().unwrap();
    fs::write(dir.path.join(name), transfer.finish().unwrap()).unwrap();
    drop(connection);
    await_condition("the client to leave", || !client.ask("CLIENT LIST").contains("name=backup"));
}

#[test]
fn a_file_that_is_sent_into_the_place_of_a_save_is_no_restore_but_a_later_copy_is() {
    for flags in [&[][..], &APPEND_ONLY] {
        let mut dir = RedisDir::with("unrelated", "");
        let mut client = dir.serve(flags);
        client.expect(&[("INCR n", ":1"), ("SAVE", "+OK"), ("INCR n", ":2")]);
        fetch_into(&dir, &mut client, "dump.rdb");
        client.expect(&[("INCR n", ":3"), ("SAVE", "+OK"), ("INCR n", ":4")]);
        let list = || fs::read(dir.path.join("raftkv/saved-files")).unwrap();
        let list_of_save = list();
        fetch_into(&dir, &mut client, "dump.rdb");
        await_condition("the node to list the file", || list() != list_of_save);
        client.expect(&[("INCR n", ":5")]);

        let mut client = dir.serve(flags);
        client.expect(&[("INCR n", ":6")]);
        fetch_into(&dir, &mut client, "backup.rdb");
        client.expect(&[("INCR n", ":7")]);
        fs::copy(dir.path.join("backup.rdb"), dir.path.join("dump.rdb")).unwrap();
        assert!(client.ask("SAVE").contains("may be a restore"));
        if flags.is_empty() {
            dir.refuses(flags, "is new or has changed");
        } else {
            dir.serve(flags).expect(&[("GET n", "7"), ("SAVE", "+OK")]);
            assert!(dir.path.join("dump.rdb.not-loaded").exists());
        }
    }
}
