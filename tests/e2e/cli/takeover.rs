//! A node that starts in the directory of a Redis. The stage `docker` has files of real servers.

use crate::support::processes::{Cluster, PATIENCE, await_condition, run};
use crate::support::redis_data::{contents, write_all_types};
use crate::support::resp::Resp;
use std::fs::{self, File};
use std::net::TcpStream;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::Command;

const SRVRAFT: &str = env!("CARGO_BIN_EXE_srvraft");
pub(super) const APPEND_ONLY: [&str; 2] = ["--appendonly", "yes"];

/// Database 0, with short strings and without a checksum.
pub(super) fn rdb<K: AsRef<str>>(pairs: &[(K, &str)]) -> Vec<u8> {
    let mut bytes = b"REDIS0010\xfa\x09redis-ver\x057.0.0\xfe\x00".to_vec();
    for (key, value) in pairs {
        bytes.push(0);
        for text in [key.as_ref(), value] {
            bytes.push(text.len() as u8);
            bytes.extend(text.bytes());
        }
    }
    [&bytes[..], b"\xff\0\0\0\0\0\0\0\0"].concat()
}

pub(super) fn aof(lines: &[&str]) -> String {
    let command = |line: &&str| {
        let words: Vec<_> =
            line.split(' ').map(|it| format!("${}\r\n{it}\r\n", it.len())).collect();
        format!("*{}\r\n{}", words.len(), words.concat())
    };
    lines.iter().map(command).collect()
}

pub(crate) struct RedisDir {
    pub cluster: Cluster,
    pub path: PathBuf,
    program: PathBuf,
    /// A library for `LD_PRELOAD`.
    pub preloaded: Option<PathBuf>,
}

impl RedisDir {
    pub fn with(name: &str, bytes: impl AsRef<[u8]>) -> Self {
        let cluster = Cluster::stopped(1, &[]);
        let dir = RedisDir {
            path: cluster.data_dir(0),
            cluster,
            program: SRVRAFT.into(),
            preloaded: None,
        };
        dir.write(name, bytes);
        dir
    }

    pub fn write(&self, name: &str, bytes: impl AsRef<[u8]>) {
        let path = self.path.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, bytes).unwrap();
    }

    /// Kills the node if it runs.
    fn start(&mut self, flags: &[&str]) {
        if !self.cluster.running().is_empty() {
            self.cluster.kill(0);
        }
        File::create(self.cluster.log_path(0)).unwrap();
        let mut node = Command::new(&self.program);
        node.arg0("redis-server").env_clear().current_dir(&self.path).args(flags);
        node.env("PATH", std::env::var_os("PATH").unwrap());
        node.args(["--bind", "127.0.0.1", "--port", &self.cluster.port(0)]);
        node.env("RAFTKV_HTTP", "127.0.0.1:0");
        node.envs(self.preloaded.iter().map(|library| ("LD_PRELOAD", library)));
        self.cluster.start_command(0, node);
    }

    /// The first connection that the node accepts.
    pub fn serve(&mut self, flags: &[&str]) -> Resp {
        self.start(flags);
        let mut stream = None;
        await_condition("the node to listen", || {
            stream = TcpStream::connect(self.cluster.address(0)).ok();
            stream.is_some()
        });
        let stream = stream.unwrap();
        stream.set_read_timeout(Some(PATIENCE)).unwrap();
        Resp::over(stream)
    }

    /// Starts another server in the node's place, and waits until it has loaded its files.
    pub fn serve_other(&mut self, program: &Path, flags: &[&str]) -> Resp {
        let own = std::mem::replace(&mut self.program, program.into());
        let mut client = self.serve(flags);
        self.program = own;
        await_condition("the data", || client.ask("DBSIZE").starts_with(':'));
        client
    }

    pub fn refuses(&mut self, flags: &[&str], cause: &str) {
        self.start(flags);
        assert_eq!(self.cluster.await_exit(0).code(), Some(1), "{cause}");
        assert!(self.cluster.log(0).contains(cause), "{cause}: {}", self.cluster.log(0));
    }

    pub fn export(&self) {
        let mut export = Command::new(env!("CARGO_BIN_EXE_cltraft"));
        export.env_clear().args(["--servers", &self.cluster.address(0), "export"]);
        let file = self.path.join("exported");
        let (status, _, errors) = run(export.args(["--for", "redis-8.8", "--rdb"]).arg(&file));
        assert_eq!(status, Some(0), "{errors}");
        fs::rename(file, self.path.join("dump.rdb")).unwrap();
    }

    pub fn remove_own_data(&mut self) {
        if !self.cluster.running().is_empty() {
            self.cluster.kill(0);
        }
        for entry in fs::read_dir(&self.path).unwrap().flatten() {
            if entry.file_name().to_string_lossy().starts_with("raftkv") {
                fs::remove_dir_all(entry.path()).unwrap();
            }
        }
    }
}

#[test]
fn all_types_and_functions_arrive_once_and_behind_the_password() {
    let mut dir = RedisDir::with("unrelated", "");
    let mut client = dir.serve(&[]);
    write_all_types(&mut client, "", 300, true);
    let code = "#!lua name=lib\nredis.register_function('seven', function() return 7 end)";
    client.send(&["FUNCTION", "LOAD", code]);
    assert_eq!(client.hear(), "lib");
    let before = contents(&mut client, true);
    dir.export();
    dir.remove_own_data();
    let file = fs::read(dir.path.join("dump.rdb")).unwrap();

    let flags = ["--requirepass", "secret"];
    let mut client = dir.serve(&flags);
    assert!(client.ask("DBSIZE").starts_with("-NOAUTH"));
    client.expect(&[("AUTH secret", "+OK"), ("FCALL seven 0", ":7")]);
    assert_eq!(contents(&mut client, true), before);
    client.expect(&[("FLUSHALL", "+OK")]);
    dir.serve(&flags).expect(&[("AUTH secret", "+OK"), ("DBSIZE", ":0")]);
    assert_eq!(fs::read(dir.path.join("dump.rdb")).unwrap(), file);
}

#[test]
fn the_settings_choose_the_files_as_in_redis() {
    let mut dir = RedisDir::with("dump.rdb", rdb(&[("from", "dump")]));
    dir.write("other.rdb", rdb(&[("from", "other")]));
    dir.write("old.aof", aof(&["SET from old"]));
    dir.write("empty.aof", "");
    dir.write("logs/appendonly.aof.1.base.rdb", rdb(&[("from", "base")]));
    dir.write("logs/appendonly.aof.1.incr.aof", aof(&["APPEND from +more", "SET gone 1 PXAT 5"]));
    dir.write(
        "logs/appendonly.aof.manifest",
        "file appendonly.aof.1.base.rdb seq 1 type b\nfile appendonly.aof.1.incr.aof seq 1 type i\n",
    );
    for (flags, value, keys) in [
        ("--appenddirname logs", "dump", ":1"),
        ("--dbfilename other.rdb", "other", ":1"),
        ("--appendonly yes --appenddirname logs", "base+more", ":1"),
        ("--appendonly yes --appendfilename old.aof", "old", ":1"),
        ("--appendonly yes --appendfilename empty.aof", "(nil2)", ":0"),
    ] {
        let flags: Vec<_> = flags.split(' ').collect();
        dir.serve(&flags).expect(&[("DBSIZE", keys), ("GET from", value)]);
        dir.remove_own_data();
    }
}

#[test]
fn a_torn_last_transaction_is_left_out_unless_that_is_forbidden() {
    let mut dir = RedisDir::with("appendonly.aof", aof(&["SET a 1", "MULTI", "SET a 2"]));
    dir.refuses(&["--appendonly", "yes", "--aof-load-truncated", "no"], "ends within the write");
    dir.serve(&APPEND_ONLY).expect(&[("GET a", "1")]);
    dir.cluster.await_log(0, "ends within the write");
}

#[test]
fn what_cannot_be_taken_ends_the_start_and_leaves_the_node_new() {
    let whole = rdb(&[("colour", "blue")]);
    let mut dir = RedisDir::with("dump.rdb", &whole[..whole.len() - 12]);
    dir.refuses(&[], "dump.rdb is damaged");
    dir.write("dump.rdb", "");
    dir.refuses(&[], "it is empty");
    dir.write("dump.rdb", &whole);
    dir.refuses(&APPEND_ONLY, "start once with --appendonly no");
    for (line, cause) in [
        ("BF.ADD a 1", "raftkv lacks that command"),
        ("SELECT 16", "set databases 17"),
        ("SELECT 4096", "the last database is 4095"),
        ("FUNCTION LOAD nonsense", "cannot load the functions"),
        (&format!("SET {} 1", "k".repeat(70_000)), "--key-bytes-max"),
        ("SETRANGE long 100000000 x", "do not fit into memory"),
    ] {
        dir.write("appendonly.aof", aof(&[line, "SET b 1"]));
        dir.refuses(&["--appendonly", "yes", "--memory-limit", "96MiB"], cause);
    }
    dir.write("appendonlydir/appendonly.aof.1.incr.aof", aof(&["SET a 1"]));
    dir.refuses(&APPEND_ONLY, "appendonly.aof.manifest");
    dir.serve(&[]).expect(&[("KEYS *", "[colour]")]);
}

#[test]
fn a_node_with_peers_begins_no_cluster_of_its_own() {
    let mut cluster = Cluster::stopped(3, &[]);
    fs::create_dir_all(cluster.data_dir(0)).unwrap();
    fs::write(cluster.data_dir(0).join("dump.rdb"), rdb(&[("a", "1")])).unwrap();
    cluster.start_node(0);
    assert!(!cluster.await_exit(0).success());
    cluster.await_log(0, "only a single node takes over");
}

#[test]
fn a_stray_file_in_a_data_directory_only_gets_a_warning() {
    let mut cluster = Cluster::start(1, &[]);
    Resp::connect(&cluster, cluster.await_leader()).expect(&[("SET a own", "+OK")]);
    cluster.kill(0);
    fs::write(cluster.data_dir(0).join("dump.rdb"), rdb(&[("a", "1")])).unwrap();
    cluster.start_node(0);
    Resp::connect(&cluster, cluster.await_leader()).expect(&[("GET a", "own")]);
    cluster.await_log(0, "dump.rdb is not loaded");
}

#[test]
fn what_redis_has_written_in_between_is_taken_over() {
    let mut dir = RedisDir::with("dump.rdb", rdb(&[("a", "1")]));
    dir.serve(&[]).expect(&[("INCR a", ":2")]);
    dir.serve(&APPEND_ONLY).expect(&[("GET a", "2")]);
    dir.serve(&[]).expect(&[("INCRBY a 2", ":4")]);
    dir.write("appendonly.aof", rdb(&[("a", "9")]));
    dir.serve(&[]).expect(&[("GET a", "4")]);
    dir.cluster.await_log(0, "appendonly.aof is not loaded");
    dir.serve(&APPEND_ONLY).expect(&[("GET a", "9")]);
    dir.write("dump.rdb", rdb(&[("a", "7")]));
    dir.serve(&[]).expect(&[("GET a", "7")]);
}

#[test]
fn a_start_that_is_killed_at_any_step_is_repeated() {
    let pairs: Vec<_> = (0..50_000).map(|key| (format!("key:{key}"), "value")).collect();
    let mut dir = RedisDir::with("dump.rdb", rdb(&pairs));
    let own = dir.path.join("raftkv");
    for prefix in ["LOCK", "takeover", "wal-", "snapshot-"] {
        dir.start(&[]);
        await_condition(prefix, || {
            let mut entries = fs::read_dir(&own).into_iter().flatten().flatten();
            entries.any(|entry| entry.file_name().to_string_lossy().starts_with(prefix))
        });
        dir.cluster.kill(0);
        await_condition("cltraft to end", || {
            let lock = File::open(own.join("LOCK")).unwrap();
            lock.try_lock().is_ok() && lock.unlock().is_ok()
        });
        dir.serve(&[]).expect(&[("DBSIZE", ":50000")]);
        dir.remove_own_data();
    }
}

#[test]
fn without_cltraft_only_a_node_that_has_data_starts() {
    let mut dir = RedisDir::with("dump.rdb", rdb(&[("a", "1")]));
    let alone =
        Path::new(env!("CARGO_TARGET_TMPDIR")).join(format!("srvraft-{}", fastrand::u64(..)));
    fs::hard_link(SRVRAFT, &alone).unwrap();
    dir.program.clone_from(&alone);
    dir.refuses(&[], "dump.rdb is not read");
    dir.program = SRVRAFT.into();
    dir.serve(&[]).expect(&[("INCR a", ":2")]);
    dir.program.clone_from(&alone);
    dir.serve(&[]).expect(&[("GET a", "2")]);
    fs::remove_file(alone).unwrap();
}

#[test]
fn the_new_settings_of_redis_8_12_and_valkey_9_2_are_taken() {
    let lines = "hash-rdb-load-min-template-entries 0\nhash-rdb-load-max-template-entries 0\n\
        hash-rdb-load-template-disassembly-threshold 0\nrdbcompression zstd\n";
    let mut dir = RedisDir::with("redis.conf", lines);
    dir.serve(&["redis.conf"]).expect(&[("CONFIG GET rdbcompression", "[rdbcompression yes]")]);
}

#[test]
fn servers_that_share_a_directory_have_a_store_each() {
    let mut dir = RedisDir::with("a.rdb", rdb(&[("n", "10")]));
    dir.serve(&["--dbfilename", "a.rdb"]).expect(&[("INCR n", ":11")]);
    for (flags, own) in [
        (&["--dbfilename b.rdb"][..], "raftkv-b.rdb"),
        (&["--appendfilename c.aof"], "raftkv-c.aof"),
        (&[], "raftkv"),
    ] {
        dir.refuses(flags, "To begin a second store, run: mkdir ");
        fs::create_dir(dir.path.join(own)).unwrap();
        dir.serve(flags).expect(&[("INCR n", ":1")]);
    }
    dir.serve(&["--dbfilename", "a.rdb"]).expect(&[("INCR n", ":12")]);
    dir.serve(&["--dbfilename", "dump.rdb"]).expect(&[("INCR n", ":2")]);
}

#[test]
fn neither_program_begins_an_empty_store_beside_that_of_the_other() {
    let mut dir = RedisDir::with("unrelated", "");
    dir.serve(&[]).expect(&[("SET order paid", "+OK")]);
    dir.cluster.kill(0);
    let mut node = Command::new(SRVRAFT);
    let address = dir.cluster.address(0);
    node.env_clear().current_dir(&dir.path);
    node.args(["raft-0", "--listen", &address, "--peers", &format!("raft-0={address}")]);
    dir.cluster.start_command(0, node);
    assert_eq!(dir.cluster.await_exit(0).code(), Some(1));
    assert!(dir.cluster.log(0).contains("To go on with them, add --data-dir ./raftkv."));

    fs::create_dir(dir.path.join("data")).unwrap();
    fs::rename(dir.path.join("raftkv"), dir.path.join("data/raft-0")).unwrap();
    dir.refuses(&[], "data/raft-0 has the data of a node");
    dir.serve(&["--data-dir", "data/raft-0"]).expect(&[("GET order", "paid")]);
}

#[test]
fn a_new_dbfilename_begins_no_older_store() {
    let mut dir = RedisDir::with("appendonly.aof", aof(&["SET n 1"]));
    dir.serve(&APPEND_ONLY).expect(&[("INCR n", ":2")]);
    let renamed = ["--appendonly", "yes", "--dbfilename", "new.rdb"];
    dir.refuses(&renamed, "To go on with them, run: mv ");
    fs::rename(dir.path.join("raftkv"), dir.path.join("raftkv-new.rdb")).unwrap();
    dir.serve(&renamed).expect(&[("INCR n", ":3")]);
    fs::create_dir(dir.path.join("raftkv.old")).unwrap();
    dir.refuses(&APPEND_ONLY, "raftkv-new.rdb has the data of a server with another dbfilename");
}

/// Redis 8.8 has written these. The first has two hashes and the index `books`. The second also has two
/// documents and the index `carts`.
const INDEXED_HASHES: &[u8] = include_bytes!("../../core/corpus/indexed-hashes.rdb");
const DOCUMENTS: &[u8] = include_bytes!("../../core/corpus/documents.rdb");

fn import(dir: &RedisDir, file: &str, option: &str) -> String {
    let mut import = Command::new(env!("CARGO_BIN_EXE_cltraft"));
    import.env_clear().args(["--servers", &dir.cluster.address(0), "import", option]);
    let (status, _, errors) = run(import.arg("--from-rdb").arg(dir.path.join(file)));
    assert_eq!(status, Some(0), "{errors}");
    errors
}

/// Promise: whatever a file of Redis has and a takeover leaves out is named.
#[test]
fn a_takeover_and_an_import_name_what_they_leave_out() {
    // A script, and the record of a module that holds the number 7.
    let records = b"\xfa\x03lua\x08return 1\xf7\x81\0\0\0\0\0\0\0\x01\x02\x01\x02\x07\0";
    let keys = rdb(&[("a", "1")]);
    let file = [&keys[..9], records, &keys[9..]].concat();
    let file = [&file[..9], b"\xfa\x0caof-preamble\x011", &file[9..]].concat();
    let mut dir = RedisDir::with("appendonly.aof", &file);
    dir.write("copy", file);
    dir.serve(&APPEND_ONLY).expect(&[("DBSIZE", ":1")]);
    let errors = import(&dir, "copy", "--replace");
    for what in ["the cache of scripts", "what a module keeps besides keys"] {
        let warning = format!("warning: not copied: {what}");
        assert!(dir.cluster.log(0).contains(&warning), "{}", dir.cluster.log(0));
        assert!(errors.contains(&warning), "{errors}");
    }
}

#[test]
fn indexes_are_taken_over_and_imported_and_return_from_a_save_and_an_export() {
    let books = ("FT.SEARCH books river SORTBY year NOCONTENT", "[:2 book:1 book:2]");
    let carts = ("FT.SEARCH carts @total:[10,20] RETURN 1 user", "[:1 cart:1 [user u1]]");
    for (file, searches) in [(INDEXED_HASHES, &[books][..]), (DOCUMENTS, &[books, carts])] {
        let search = |client: &mut Resp| {
            for (line, found) in searches {
                let words: Vec<_> = line.split(' ').map(|it| it.replace(',', " ")).collect();
                client.send(&Vec::from_iter(words.iter().map(String::as_str)));
                assert_eq!(client.hear(), *found, "{line}");
            }
        };
        let mut dir = RedisDir::with("dump.rdb", file);
        dir.write("copy", file);
        let mut client = dir.serve(&[]);
        search(&mut client);
        assert!(!dir.cluster.log(0).contains("not copied"), "{}", dir.cluster.log(0));
        client.expect(&[("FT.DROPINDEX books", "+OK")]);
        import(&dir, "copy", "--replace");
        assert!(!import(&dir, "copy", "--merge").contains("conflict"));
        client.expect(&[("SET later 1", "+OK"), ("SAVE", "+OK")]);
        for exports in [true, false] {
            dir.remove_own_data();
            client = dir.serve(&[]);
            client.expect(&[("GET later", "1")]);
            search(&mut client);
            if exports {
                dir.export();
            }
        }
    }
}

#[test]
fn an_append_only_file_creates_drops_and_flushes_indexes() {
    let commands = aof(&[
        "FT._CREATEIFNX flushed SCHEMA t TAG",
        "FLUSHALL",
        "FT._CREATEIFNX kept SCHEMA t TAG",
        "FT._CREATEIFNX kept SCHEMA other TAG",
        "FT._CREATEIFNX dropped SCHEMA t TAG",
        "HSET h t x",
        "FT._DROPINDEXIFX dropped _FORCEKEEPDOCS",
        "FT._DROPINDEXIFX unknown _FORCEKEEPDOCS",
    ]);
    let mut dir = RedisDir::with("appendonly.aof", commands);
    let mut client = dir.serve(&APPEND_ONLY);
    client.expect(&[("FT._LIST", "[+kept]"), ("FT.SEARCH kept @t:{x}", "[:1 h [t x]]")]);
}
