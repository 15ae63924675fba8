//! The habits of Redis's operators at a node in its place: saves, copies of files, and restores.

use super::takeover::{APPEND_ONLY, RedisDir, aof, rdb};
use crate::support::processes::{Cluster, await_condition, cltraft_exits, run};
use crate::support::redis_data::{contents, write_all_types};
use crate::support::resp::Resp;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;

pub(super) const BASE: &str = "appendonlydir/appendonly.aof.1.base.rdb";
const MANIFEST: &str = "appendonlydir/appendonly.aof.manifest";
pub(super) const INCREMENT: &str = "appendonlydir/appendonly.aof.1.incr.aof";
pub(super) const JOURNAL: &str = "appendonlydir/appendonly.aof.raftkv";

pub(super) fn persistence(client: &mut Resp, field: &str) -> String {
    let info = client.ask("INFO persistence");
    let rest = info.split_once(&format!("{field}:")).expect("INFO has the field").1;
    rest.chars().take_while(char::is_ascii_alphanumeric).collect()
}

/// What a backup job does before it copies.
pub(super) fn save_in_background(client: &mut Resp, command: &str) {
    assert!(client.ask(command).starts_with("+Background"));
    await_condition("the save to end", || {
        let fields = ["rdb_bgsave_in_progress", "aof_rewrite_in_progress"];
        fields.iter().all(|field| persistence(client, field) == "0")
    });
    for field in ["rdb_last_bgsave_status", "aof_last_bgrewrite_status"] {
        assert_eq!(persistence(client, field), "ok");
    }
}

pub(super) fn shell(dir: &Path, script: &str) {
    let (status, _, errors) = run(Command::new("sh").args(["-ec", script]).current_dir(dir));
    assert_eq!(status, Some(0), "{script}: {errors}");
}

pub(super) fn has(dir: &RedisDir, file: &str, text: &str) -> bool {
    fs::read(dir.path.join(file)).is_ok_and(|it| String::from_utf8_lossy(&it).contains(text))
}

pub(super) fn stop(dir: &mut RedisDir) {
    assert!(dir.cluster.terminate(0).success(), "{}", dir.cluster.log(0));
}

fn inode(dir: &RedisDir, file: &str) -> u64 {
    dir.path.join(file).metadata().unwrap().ino()
}

/// `other` runs before and after the node, on the same directory.
fn swap_back_up_restore_and_go_back(other: &Path) {
    for (flags, command, files) in [
        ("--dbfilename my.rdb", "BGSAVE", "my.rdb"),
        ("--appendonly yes --appenddirname logs --appendfilename ä.aof", "BGREWRITEAOF", "logs"),
    ] {
        let flags: Vec<_> = flags.split(' ').collect();
        let mut dir = RedisDir::with("unrelated", "");
        let mut client = dir.serve_other(other, &flags);
        write_all_types(&mut client, "", 20, false);
        stop(&mut dir);
        shell(&dir.path, &format!("rm -rf raftkv*; cp -r {files} original"));

        let mut client = dir.serve(&flags);
        client.expect(&[("SET orders backup", "+OK")]);
        let at_backup = contents(&mut client, false);
        save_in_background(&mut client, command);
        shell(&dir.path, &format!("cp -r {files} copy; diff -r original {files}.before-raftkv"));
        client.expect(&[("SET orders damaged", "+OK")]);
        stop(&mut dir);

        shell(&dir.path, &format!("cp -rT copy {files}"));
        let mut client = dir.serve(&flags);
        assert_eq!(contents(&mut client, false), at_backup);
        client.expect(&[("SET orders last", "+OK")]);
        let at_end = contents(&mut client, false);
        stop(&mut dir);
        shell(&dir.path, &format!("diff -r original {files}.before-raftkv; rm -r raftkv*"));
        assert_eq!(contents(&mut dir.serve_other(other, &flags), false), at_end);
    }
}

#[test]
fn a_copy_of_the_files_restores_and_a_stop_leaves_all_writes_in_them() {
    swap_back_up_restore_and_go_back(Path::new(env!("CARGO_BIN_EXE_srvraft")));
}

#[test]
#[ignore = "needs redis-server"]
fn redis_loads_the_files_that_a_node_leaves() {
    let redis = std::env::var("REDIS_SERVER").unwrap_or("redis-server".to_owned());
    swap_back_up_restore_and_go_back(Path::new(&redis));
    compress_and_load(Path::new(&redis));
}

#[test]
fn save_points_and_the_options_of_shutdown_are_obeyed() {
    let mut dir = RedisDir::with("unrelated", "");
    let mut client = dir.serve(&["--save 7 7", "--save", "", "--save 900 1", "--save 1 20"]);
    client.expect(&[("CONFIG GET save", "[save 900 1 1 20]"), ("SET a first", "+OK")]);
    let started = client.ask("LASTSAVE");
    (0..20).for_each(|_| client.expect(&[("SET b 1", "+OK")]));
    await_condition("the save point", || client.ask("LASTSAVE") != started);
    assert!(has(&dir, "dump.rdb", "first"));
    for (flags, shutdown, is_saved) in [
        (&[][..], "SHUTDOWN NOSAVE", false),
        (&["--save", ""], "SHUTDOWN", false),
        (&["--save", ""], "SHUTDOWN SAVE", true),
        (&[], "SHUTDOWN", true),
    ] {
        let (mut client, value) = (dir.serve(flags), format!("{:x}", fastrand::u64(1 << 60..)));
        client.expect(&[(&format!("SET a {value}"), "+OK")]);
        client.send_line(shutdown);
        assert!(client.is_over());
        assert_eq!(has(&dir, "dump.rdb", &value), is_saved, "{flags:?} {shutdown}");
        assert!(dir.cluster.await_exit(0).success());
    }
}

#[test]
fn a_save_outlasts_flushes_and_the_client_of_shutdown_waits_for_the_last_one() {
    let mut dir = RedisDir::with("unrelated", "");
    let mut client = dir.serve(&[]);
    client.send(&["EVAL", "for i = 1, 20000 do redis.call('SET', i, i) end return 1", "0"]);
    assert_eq!(client.hear(), ":1");
    client.expect(&[("SET a first", "+OK"), ("SELECT 1", "+OK"), ("SET cached 1", "+OK")]);
    client.expect(&[("BGSAVE", "+Background saving started")]);
    await_condition("the save to end", || {
        let flush = ["MULTI", "FLUSHDB", "SET cached 1", "EXEC", "SWAPDB 0 2"];
        assert_eq!(client.pipeline(&flush)[3], "[+OK +OK]");
        persistence(&mut client, "rdb_bgsave_in_progress") == "0"
    });
    assert!(has(&dir, "dump.rdb", "first") && has(&dir, "dump.rdb", "cached"));
    client.expect(&[("SET a last", "+OK")]);
    client.send_line("SHUTDOWN");
    assert!(client.is_over() && has(&dir, "dump.rdb", "last"));
}

#[test]
fn the_mode_and_the_owner_of_a_file_and_a_move_of_the_volume_make_no_restore() {
    let mut dir = RedisDir::with("unrelated", "");
    dir.serve(&[]).expect(&[("SET n 0", "+OK"), ("SAVE", "+OK")]);
    let moved =
        |cp| format!("mkdir to; {cp} raftkv dump.rdb to; rm -r raftkv; mv to/* .; rmdir to");
    let jobs = ["chmod 640 dump.rdb", "chown -R $(id -u) .", &moved("cp -r"), &moved("cp -a")];
    for (count, job) in (1..).zip(jobs) {
        dir.serve(&[]).expect(&[("INCR n", &format!(":{count}"))]);
        dir.cluster.kill(0);
        shell(&dir.path, job);
    }
    dir.serve(&[]).expect(&[("GET n", "4")]);
    shell(&dir.path, "cp -p dump.rdb copy; mv copy dump.rdb");
    dir.serve(&[]).expect(&[("GET n", "0")]);
}

/// Promise: A restore is never ignored, not even that of the latest save.
#[test]
fn a_copy_of_the_latest_save_is_a_restore_however_the_node_has_ended() {
    for (flags, files, ending, copy_back) in [
        (&[][..], "dump.rdb", "SHUTDOWN", "cp copy dump.rdb"),
        (&[], "dump.rdb", "SHUTDOWN NOSAVE", "cp copy dump.rdb"),
        (&[], "dump.rdb", "PING", "mv copy dump.rdb"),
        (&APPEND_ONLY, "appendonlydir", "PING", "cp -rT copy appendonlydir"),
        (&APPEND_ONLY, "appendonlydir", "CONFIG SET appendonly no", "cp -rT copy appendonlydir"),
    ] {
        let mut dir = RedisDir::with("unrelated", "");
        let mut client = dir.serve(flags);
        client.expect(&[("SET a backup", "+OK"), ("SAVE", "+OK")]);
        shell(&dir.path, &format!("cp -a {files} copy"));
        client.expect(&[("SET a mistake", "+OK")]);
        if ending.starts_with("SHUTDOWN") {
            client.send_line(ending);
            assert!(dir.cluster.await_exit(0).success());
        } else {
            assert!(client.ask(ending).starts_with('+'));
            dir.cluster.kill(0);
        }
        shell(&dir.path, copy_back);
        dir.serve(flags).expect(&[("GET a", "backup")]);
    }
}

#[test]
fn a_copy_of_the_present_data_replaces_nothing() {
    let mut dir = RedisDir::with("unrelated", "");
    dir.serve(&[]).expect(&[("SET a 1", "+OK")]);
    stop(&mut dir);
    shell(&dir.path, "cp dump.rdb copy; mv copy dump.rdb");
    dir.serve(&[]).expect(&[("INCR a", ":2"), ("SAVE", "+OK")]);
    assert!(!dir.path.join("raftkv.replaced-1").exists());
}

#[test]
fn a_restore_into_a_running_node_is_neither_overwritten_nor_ignored() {
    for (flags, file) in [(&[][..], "dump.rdb"), (&APPEND_ONLY, BASE)] {
        let mut dir = RedisDir::with("unrelated", "");
        let mut client = dir.serve(flags);
        client.expect(&[("SET a backup", "+OK"), ("SAVE", "+OK")]);
        shell(&dir.path, &format!("cp {file} copy"));
        client.expect(&[("SET a broken", "+OK"), ("SAVE", "+OK")]);
        // The file keeps its inode, its length and its time.
        shell(&dir.path, &format!("touch -r {file} copy; cp -p copy {file}"));
        client.expect(&[("SET heartbeat 1", "+OK")]);
        assert!(client.ask("SAVE").contains(&format!("{file}, so it may be a restore")));
        assert_eq!(dir.cluster.terminate(0).code(), Some(1));
        dir.refuses(flags, &format!("{file} is new or has changed"));
        dir.remove_own_data();
        if file == BASE {
            shell(&dir.path, "rm dump.rdb");
            dir.write(INCREMENT, b"*1\r\n$39\r\nonly-raftkv-can-load-the-latest-changes\r\n");
            dir.refuses(flags, "does not belong to the files beside it");
            shell(&dir.path, &format!("rm -f {JOURNAL}; : > {INCREMENT}"));
        }
        dir.serve(flags).expect(&[("GET a", "backup"), ("DBSIZE", ":1")]);
    }
}

/// As a save of 0.9.0 does.
fn link_dump_and_base(dir: &RedisDir) {
    shell(&dir.path, &format!("ln -f {BASE} dump.rdb"));
}

#[test]
fn a_copy_that_has_written_through_the_link_is_not_loaded() {
    let mut dir = RedisDir::with("unrelated", "");
    dir.serve(&APPEND_ONLY).expect(&[("SET n 9", "+OK"), ("SAVE", "+OK")]);
    dir.remove_own_data();
    link_dump_and_base(&dir);
    let copy_backup = |dir: &RedisDir| {
        dir.write(BASE, rdb(&[("n", "0")]));
        dir.write("appendonlydir/appendonly.aof.1.incr.aof", aof(&["INCR n"]));
        dir.write("dump.rdb", rdb(&[("n", "1")]));
    };
    copy_backup(&dir);
    dir.refuses(&APPEND_ONLY, "Remove both, and copy them again");
    shell(&dir.path, &format!("rm dump.rdb {BASE}"));
    copy_backup(&dir);
    dir.serve(&APPEND_ONLY).expect(&[("GET n", "1")]);
}

/// Redis 8 writes the manifest anew at its stop, without comments.
#[test]
fn a_node_takes_over_again_what_redis_has_appended_to_its_files() {
    let mut dir = RedisDir::with("unrelated", "");
    dir.serve(&APPEND_ONLY).expect(&[("SET n 1", "+OK"), ("SAVE", "+OK")]);
    dir.remove_own_data();
    shell(&dir.path, "sed -i '/^#/d' appendonlydir/appendonly.aof.manifest");
    dir.write("appendonlydir/appendonly.aof.1.incr.aof", aof(&["INCR n"]));
    dir.serve(&APPEND_ONLY).expect(&[("GET n", "2")]);
}

#[test]
fn a_backup_with_files_of_two_saves_loads_the_right_one_or_none() {
    let mut dir = RedisDir::with("unrelated", "");
    let mut client = dir.serve(&["--appendonly", "yes", "--save", ""]);
    client.expect(&[("SET a dump", "+OK"), ("SAVE", "+OK"), ("SET a base", "+OK")]);
    save_in_background(&mut client, "BGREWRITEAOF");
    shell(&dir.path, "mkdir backup; cp -r dump.rdb appendonlydir backup");
    for (copied, as_append_only, as_snapshot) in [
        ("appendonlydir dump.rdb", None, Some("dump")),
        ("dump.rdb appendonlydir", Some("base"), None),
        ("dump.rdb", None, Some("dump")),
        ("appendonlydir", Some("base"), None),
    ] {
        for (flags, loaded) in [(&APPEND_ONLY[..], as_append_only), (&[], as_snapshot)] {
            dir.remove_own_data();
            shell(&dir.path, "rm -r dump.rdb appendonlydir");
            dir.serve(&APPEND_ONLY).expect(&[("SET a damaged", "+OK"), ("SAVE", "+OK")]);
            dir.remove_own_data();
            link_dump_and_base(&dir);
            shell(&dir.path, &format!("cd backup; cp -r {copied} .."));
            match loaded {
                Some(value) => dir.serve(flags).expect(&[("GET a", value)]),
                None => dir.refuses(flags, "Remove both, and copy them again"),
            }
        }
    }
}

#[test]
fn changes_are_counted_as_in_redis() {
    let mut dir = RedisDir::with("unrelated", "");
    let (mut client, mut sum) = (dir.serve(&["--save", ""]), 0);
    for (commands, changes) in [
        ("PUBLISH news 1; DEL none; LPOP none", 0),
        ("MSET a 1 b 2 c 3; SET a 1 NX", 3),
        ("MULTI; INCR a; INCR a; PUBLISH news 1; EXPIRE a 1000; EXEC", 3),
        ("HSET h a 1 b 2; RPUSH l a b c; SADD s a b; ZADD z 1 a 2 b; XADD x * a b", 10),
        ("EVAL return{redis.call('set','d',1),redis.call('del','b')} 0", 2),
        ("SWAPDB 0 2; SWAPDB 2 3", 2),
        ("SELECT 1; SET a 1; FLUSHALL", 10),
    ] {
        client.pipeline(&commands.split("; ").collect::<Vec<_>>());
        sum += changes;
        let counted = persistence(&mut client, "rdb_changes_since_last_save");
        assert_eq!(counted, sum.to_string(), "{commands}");
    }
    assert!(client.ask("INFO persistence").contains("rdb_last_bgsave_time_sec:-1"));
    client.expect(&[("SAVE", "+OK")]);
    assert_eq!(persistence(&mut client, "rdb_changes_since_last_save"), "0");
    assert!(persistence(&mut client, "rdb_last_bgsave_time_sec").parse::<u32>().is_ok());
}

#[test]
fn flushall_starts_a_save_if_there_are_save_points() {
    // The last two have other entries, because the store has more than strings.
    for (points, commands, is_saved) in [
        ("3600 1", "FLUSHALL", true),
        ("3600 1", "FLUSHDB", false),
        ("", "FLUSHALL", false),
        ("3600 1", "SADD s 1; MULTI; FLUSHALL; EXEC", true),
        ("3600 1", "SADD s 1; FLUSHDB", false),
    ] {
        let mut dir = RedisDir::with("unrelated", "");
        let mut client = dir.serve(&["--save", points]);
        client.expect(&[("SET a first", "+OK"), ("SAVE", "+OK")]);
        client.pipeline(&commands.split("; ").collect::<Vec<_>>());
        // The end of a pause needs a tick, which also starts the save that is due.
        client.expect(&[("CLIENT PAUSE 1", "+OK"), ("SET b 1", "+OK")]);
        await_condition("the save", || persistence(&mut client, "rdb_bgsave_in_progress") == "0");
        assert_eq!(has(&dir, "dump.rdb", "first"), !is_saved, "{points}: {commands}");
    }
}

#[test]
fn a_stop_saves_only_what_the_files_lack() {
    let mut dir = RedisDir::with("dump.rdb", rdb(&[("a", "taken")]));
    let run_and_stop = |dir: &mut RedisDir, flags: &[&str], command: &str| {
        assert!(!dir.serve(flags).ask(command).starts_with('-'));
        let before = inode(dir, "dump.rdb");
        stop(dir);
        inode(dir, "dump.rdb") != before
    };
    assert!(!run_and_stop(&mut dir, &[], "PUBLISH news 1"));
    assert!(run_and_stop(&mut dir, &[], "SET a first"));
    assert!(!run_and_stop(&mut dir, &[], "GET a"));
    dir.serve(&[]).expect(&[("SET a killed", "+OK")]);
    assert!(!run_and_stop(&mut dir, &["--shutdown-on-sigterm", "nosave"], "GET a"));
    assert!(run_and_stop(&mut dir, &[], "GET a") && has(&dir, "dump.rdb", "killed"));
}

#[test]
fn config_set_turns_the_append_only_files_on_and_off() {
    let mut dir = RedisDir::with("unrelated", "");
    let mut client = dir.serve(&[]);
    assert_eq!(persistence(&mut client, "aof_enabled"), "0");
    client.expect(&[("SET a first", "+OK"), ("CONFIG SET appendonly yes", "+OK")]);
    await_condition("the files", || persistence(&mut client, "aof_rewrite_in_progress") == "0");
    assert!(has(&dir, BASE, "first") && !dir.path.join("dump.rdb").exists());
    client.expect(&[("CONFIG GET appendonly", "[appendonly yes]"), ("SET a second", "+OK")]);
    client.expect(&[("CONFIG SET appendonly no", "+OK"), ("SAVE", "+OK")]);
    assert!(has(&dir, BASE, "first") && has(&dir, "dump.rdb", "second"));
}

/// `other` loads the file.
fn compress_and_load(other: &Path) {
    let mut dir = RedisDir::with("unrelated", "");
    let mut client = dir.serve(&["--rdbcompression", "no"]);
    let fill = "redis.call('SET', 'long', string.rep('some words ', 20000))
        for i = 1, 3000 do
            redis.call('RPUSH', 'list', 'job of the day ' .. i, 1 - i * i * i, '0' .. i)
            redis.call('HSET', 'hash' .. i % 50, 'name of field ' .. i, 'the value ' .. i)
            redis.call('ZADD', 'ranks' .. i % 50, i / 8, 'name of member ' .. i)
        end
        redis.call('RPUSH', 'list', string.rep('x', 5000), string.rep('y', 9000), '', 'last')
        return redis.call('ZADD', 'edges', '-inf', 1, 'inf', 2, '1e300', 3, '-7', 4, '5e-7', 5)";
    client.send(&["EVAL", fill, "0"]);
    assert_eq!(client.hear(), ":5");
    write_all_types(&mut client, "", 20, false);
    let sizes = ["no", "yes"].map(|switch| {
        client.expect(&[(&format!("CONFIG SET rdbcompression {switch}"), "+OK"), ("SAVE", "+OK")]);
        dir.path.join("dump.rdb").metadata().unwrap().len()
    });
    assert!(sizes[1] < sizes[0] / 3, "{sizes:?}");
    let scores =
        ["ZCOUNT edges 1e300 1e300", "ZCOUNT edges 5e-7 5e-7", "ZRANGE edges 0 -1", "DEL edges"];
    let before = (client.pipeline(&scores), contents(&mut client, false));
    dir.remove_own_data();
    let mut client = dir.serve_other(other, &[]);
    assert_eq!((client.pipeline(&scores), contents(&mut client, false)), before);
}

#[test]
fn a_save_is_compressed_unless_that_is_turned_off() {
    compress_and_load(Path::new(env!("CARGO_BIN_EXE_srvraft")));
}

#[test]
fn a_dump_of_redis_4_or_older_is_taken_over() {
    let sorted_set = b"\x03\x01z\x03\x01a\x031.5\x01b\xfe\x01c\xff";
    let zipmap = b"\x09\x01h\x0e\x02\x01f\x01\x02v..\x01g\x01\x00w\xff";
    let ziplist = b"\x0a\x01l\x10\x10\0\0\0\x0d\0\0\0\x02\0\0\x01a\x03\xf8\xff";
    for (name, checksum) in [(b"REDIS0003", &[][..]), (b"REDIS0006", &[0; 8])] {
        let file = [name, &b"\xfe\0"[..], sorted_set, zipmap, ziplist, b"\xff", checksum].concat();
        RedisDir::with("dump.rdb", file).serve(&[]).expect(&[
            ("ZRANGE z 0 -1 WITHSCORES", "[c -inf a 1.5 b inf]"),
            ("HGETALL h", "[f v g w]"),
            ("LRANGE l 0 -1", "[a 7]"),
        ]);
    }
}

#[test]
fn a_stray_copy_among_the_append_only_files_is_no_restore() {
    let mut dir = RedisDir::with("unrelated", "");
    dir.serve(&APPEND_ONLY).expect(&[("SET a 1", "+OK"), ("SAVE", "+OK"), ("SET a 2", "+OK")]);
    shell(&dir.path, &format!("cp {BASE} {BASE}.bak"));
    dir.serve(&APPEND_ONLY).expect(&[("GET a", "2")]);
}

#[test]
fn the_history_after_a_takeover_has_no_gap() {
    let mut dir = RedisDir::with("appendonly.aof", aof(&["SET a old"]));
    dir.serve(&APPEND_ONLY).expect(&[("SET a new", "+OK")]);
    assert!(cltraft_exits(&dir.cluster, &["history", "a"], 0).contains("written"));
}

#[test]
fn the_single_file_of_redis_6_becomes_a_directory() {
    let mut dir = RedisDir::with("appendonly.aof", aof(&["SET a old"]));
    dir.serve(&APPEND_ONLY).expect(&[("SET a new", "+OK"), ("SAVE", "+OK")]);
    assert!(!dir.path.join("appendonly.aof").exists());
    assert!(has(&dir, BASE, "new") && has(&dir, "appendonly.aof.before-raftkv", "old"));
    dir.remove_own_data();
    dir.serve(&APPEND_ONLY).expect(&[("GET a", "new")]);
}

/// Writes, and waits until a copy of the append-only files would have that.
pub(super) fn append(dir: &RedisDir, client: &mut Resp, value: &str) {
    client.expect(&[(&format!("SET a {value}"), "+OK")]);
    await_condition(value, || {
        has(dir, JOURNAL, value) && (has(dir, INCREMENT, "only-raftkv") || has(dir, BASE, value))
    });
}

fn copy_of_append_only_files(dir: &RedisDir) -> RedisDir {
    let copy = RedisDir::with("unrelated", "");
    shell(&dir.path, &format!("cp -r appendonlydir {}", copy.path.display()));
    copy
}

/// Promise: A copy of the append-only files has the latest writes, without a save.
#[test]
fn a_copy_of_the_append_only_files_is_current_also_after_snapshots_and_restarts() {
    let mut dir = RedisDir::with("unrelated", "");
    let flags = ["--appendonly", "yes", "--save", "", "--snapshot-log-bytes", "64KiB"];
    for round in ["first", "second"] {
        let mut client = dir.serve(&flags);
        append(&dir, &mut client, &format!("{round}-begins"));
        write_all_types(&mut client, round, 20, false);
        for _ in 0..100 {
            client.expect(&[(&format!("SET page {}", "p".repeat(10_000)), "+OK")]);
        }
        append(&dir, &mut client, &format!("{round}-ends"));
        let mut copy = copy_of_append_only_files(&dir);
        assert_eq!(contents(&mut copy.serve(&flags), false), contents(&mut client, false));
        assert_eq!(persistence(&mut client, "aof_last_write_status"), "ok");
    }
    stop(&mut dir);
    assert!(!dir.path.join(JOURNAL).exists() && has(&dir, BASE, "second-ends"));
    assert_eq!(fs::read(dir.path.join(INCREMENT)).unwrap(), b"");
}

#[test]
fn a_copy_of_the_append_only_files_brings_no_logins() {
    let mut dir = RedisDir::with("unrelated", "");
    let mut client = dir.serve(&APPEND_ONLY);
    client.expect(&[("ACL SETUSER contractor on >secret ~* +@all", "+OK")]);
    append(&dir, &mut client, "saved");
    append(&dir, &mut client, "only-in-the-journal");
    let mut copy = copy_of_append_only_files(&dir);
    copy.serve(&APPEND_ONLY)
        .expect(&[("GET a", "only-in-the-journal"), ("ACL USERS", "[default]")]);
}

#[test]
fn a_journal_whose_data_do_not_fit_is_refused_before_it_is_loaded_whole() {
    let mut dir = RedisDir::with("unrelated", "");
    let mut client = dir.serve(&APPEND_ONLY);
    append(&dir, &mut client, "saved");
    for key in 0..12 {
        client.expect(&[(&format!("SETRANGE {key} 9999999 x"), ":10000000")]);
    }
    append(&dir, &mut client, "only-in-the-journal");
    let mut copy = copy_of_append_only_files(&dir);
    copy.refuses(&["--appendonly", "yes", "--memory-limit", "96MiB"], "do not fit into memory");
    assert!(!copy.cluster.log(0).contains("keys taken over"));
}

/// Promise: A copy of the append-only files is never old in silence.
#[test]
fn a_copy_from_before_the_first_save_is_refused_once_it_lacks_a_write() {
    let mut dir = RedisDir::with(INCREMENT, aof(&["SET a old"]));
    dir.write(MANIFEST, "file appendonly.aof.1.incr.aof seq 1 type i\n");
    shell(&dir.path, "cp -r appendonlydir original");
    let obstacle = dir.path.join("temp-raftkv-appendonly.aof.1.base.rdb.tmp");
    fs::create_dir(&obstacle).unwrap();
    let mut client = dir.serve(&APPEND_ONLY);
    copy_of_append_only_files(&dir).serve(&APPEND_ONLY).expect(&[("GET a", "old")]);
    client.expect(&[("SET a new", "+OK")]);
    dir.cluster.await_log(0, "is not done");
    copy_of_append_only_files(&dir).refuses(&APPEND_ONLY, "appendonly.aof.1.incr.aof");
    dir.cluster.kill(0);
    fs::remove_dir(obstacle).unwrap();
    let mut client = dir.serve(&APPEND_ONLY);
    await_condition("the first save", || has(&dir, BASE, "new"));
    client.expect(&[("GET a", "new")]);
    shell(&dir.path, "diff -r original appendonlydir.before-raftkv");
}

#[test]
fn a_copy_is_refused_until_the_single_file_has_become_a_directory() {
    let mut dir = RedisDir::with("appendonly.aof", aof(&["SET a old"]));
    let obstacle = dir.path.join("temp-raftkv-appendonly.aof.1.base.rdb.tmp");
    fs::create_dir(&obstacle).unwrap();
    dir.serve(&APPEND_ONLY).expect(&[("SET a new", "+OK")]);
    dir.cluster.await_log(0, "is not done");
    copy_of_append_only_files(&dir).refuses(&APPEND_ONLY, "it lists no file");
    dir.cluster.kill(0);
    fs::remove_dir(obstacle).unwrap();
    dir.serve(&APPEND_ONLY).expect(&[("SAVE", "+OK")]);
    assert!(has(&dir, BASE, "new") && !dir.path.join("appendonlydir.before-raftkv").exists());
}

#[test]
fn a_copy_that_straddles_a_save_loads_the_journal_or_nothing() {
    for save in ["SAVE", "BGSAVE", "CONFIG SET save \"1 1\""] {
        let mut dir = RedisDir::with("unrelated", "");
        let mut client = dir.serve(&["--appendonly", "yes", "--save", ""]);
        client.expect(&[("SET a saved", "+OK"), ("SAVE", "+OK")]);
        append(&dir, &mut client, "appended");
        let old_base = fs::read(dir.path.join(BASE)).unwrap();
        client.send_line(save);
        assert!(client.hear().starts_with('+'));
        await_condition("the save", || persistence(&mut client, "rdb_saves") == "2");
        // Redis refuses a copy with the mark.
        assert_eq!(has(&dir, INCREMENT, "only-raftkv"), save != "SAVE");
        let mut copy = copy_of_append_only_files(&dir);
        copy.write(BASE, old_base);
        if save == "SAVE" {
            copy.refuses(&APPEND_ONLY, "does not belong to the files beside it");
            fs::remove_file(copy.path.join(BASE)).unwrap();
        }
        copy.serve(&APPEND_ONLY).expect(&[("GET a", "appended")]);
    }
}

#[test]
fn expiry_leaves_the_append_only_files_fit_for_redis() {
    let mut dir = RedisDir::with("unrelated", "");
    let mut client = dir.serve(&APPEND_ONLY);
    client.expect(&[("SET a saved", "+OK"), ("SAVE", "+OK"), ("HSET h kept 1 brief 2", ":2")]);
    // On a slow machine, the save may end too late.
    for ms in (0..).map(|doublings| 300 << doublings) {
        let expire = format!("HPEXPIRE h {ms} FIELDS 1 brief");
        let set = format!("SET session ann PX {ms}");
        client.pipeline(&["HSET h brief 2", &expire, "SELECT 1", &set, "SELECT 0", "SAVE"]);
        if client.ask("HLEN h") == ":2" {
            break;
        }
    }
    await_condition("the expiry", || !client.ask("INFO keyspace").contains("db1:"));
    client.expect(&[("HLEN h", ":1"), ("ACL SETUSER changes-no-key", "+OK")]);
    // The step that appends an entry has checked the increment before.
    await_condition("the journal", || has(&dir, JOURNAL, "changes-no-key"));
    assert_eq!(fs::read(dir.path.join(INCREMENT)).unwrap(), b"");
    client.expect(&[("HDEL h kept", ":1")]);
    await_condition("the mark", || has(&dir, INCREMENT, "only-raftkv"));
}

#[test]
fn a_journal_may_be_cut_short_but_neither_damaged_nor_missing() {
    let mut dir = RedisDir::with("unrelated", "");
    let mut client = dir.serve(&APPEND_ONLY);
    client.expect(&[("SET a saved", "+OK"), ("SAVE", "+OK")]);
    append(&dir, &mut client, "appended");
    let mut copy = copy_of_append_only_files(&dir);
    let whole = fs::read(copy.path.join(JOURNAL)).unwrap();
    let mut damaged = whole.clone();
    damaged[whole.len() / 2] ^= 1;
    copy.write(JOURNAL, damaged);
    copy.refuses(&APPEND_ONLY, "it is damaged");
    fs::remove_file(copy.path.join(JOURNAL)).unwrap();
    copy.refuses(&APPEND_ONLY, "To do without the writes since the last save");
    copy.write(JOURNAL, [&whole[..], b"\x03\0\0"].concat());
    copy.serve(&APPEND_ONLY).expect(&[("GET a", "appended")]);
}

#[test]
fn a_journal_of_version_1_is_loaded() {
    let mut dir = RedisDir::with(JOURNAL, include_bytes!("journal_1/appendonly.aof.raftkv"));
    dir.write(BASE, include_bytes!("journal_1/appendonly.aof.1.base.rdb"));
    dir.write(INCREMENT, include_bytes!("journal_1/appendonly.aof.1.incr.aof"));
    dir.write(MANIFEST, include_bytes!("journal_1/appendonly.aof.manifest"));
    dir.serve(&APPEND_ONLY).expect(&[("GET a", "appended"), ("LRANGE list 0 -1", "[x y]")]);
}

#[test]
fn an_earlier_journal_is_a_restore() {
    let mut dir = RedisDir::with("unrelated", "");
    let mut client = dir.serve(&APPEND_ONLY);
    client.expect(&[("SET a saved", "+OK"), ("SAVE", "+OK")]);
    append(&dir, &mut client, "backup");
    shell(&dir.path, &format!("cp -p {JOURNAL} copy"));
    let synced = || fs::read(dir.path.join("raftkv/journal-synced")).ok();
    // The first sync that ends may have begun before the mistake.
    for value in ["mistake", "another-mistake"] {
        let before = synced();
        append(&dir, &mut client, value);
        await_condition("a sync", || synced() != before);
    }
    shell(&dir.path, &format!("cp -p copy {JOURNAL}"));
    assert!(client.ask("SAVE").contains("appendonly.aof.raftkv, so it may be a restore"));
    dir.refuses(&APPEND_ONLY, "appendonly.aof.raftkv is new or has changed");
    dir.remove_own_data();
    dir.serve(&APPEND_ONLY).expect(&[("GET a", "backup")]);
}

#[test]
#[ignore = "needs redis-server"]
fn redis_refuses_a_copy_whose_base_lacks_writes() {
    let mut dir = RedisDir::with("unrelated", "");
    let mut client = dir.serve(&APPEND_ONLY);
    client.expect(&[("SET a saved", "+OK"), ("SAVE", "+OK")]);
    append(&dir, &mut client, "appended");
    let copy = copy_of_append_only_files(&dir);
    let mut redis =
        Command::new(std::env::var("REDIS_SERVER").unwrap_or("redis-server".to_owned()));
    redis.args(APPEND_ONLY).args(["--bind", "127.0.0.1", "--port", &copy.cluster.port(0)]);
    let (status, log, _) = run(redis.current_dir(&copy.path));
    assert!(status == Some(1) && log.contains("only-raftkv-can-load"), "{log}");
}

#[test]
fn a_save_that_fails_says_so_and_harms_nothing() {
    let mut dir = RedisDir::with("dump.rdb", rdb(&[("a", "old")]));
    let mut client = dir.serve(&[]);
    let obstacle = dir.path.join("temp-raftkv-dump.rdb.tmp");
    fs::create_dir(&obstacle).unwrap();
    assert!(client.ask("SAVE").contains("is not done"));
    assert_eq!(persistence(&mut client, "rdb_last_bgsave_status"), "err");
    assert_eq!(persistence(&mut client, "rdb_saves"), "0");
    assert!(client.ask("INFO health").contains("problem_0:save_failed"));
    dir.cluster.await_log(0, "is not done");
    client.expect(&[("SET a new", "+OK")]);
    assert_eq!(dir.cluster.terminate(0).code(), Some(1));
    assert!(has(&dir, "dump.rdb", "old"));
    fs::remove_dir(obstacle).unwrap();
    dir.serve(&[]).expect(&[("GET a", "new"), ("SAVE", "+OK")]);
    assert!(has(&dir, "dump.rdb", "new"));
}

/// Ends the process at a blocking sync of a file or directory that only saves write.
const FORBIDS_SYNCS: &str = r#"
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>
int fsync(int file) {
    char link[64], path[4096] = "";
    sprintf(link, "/proc/self/fd/%d", file);
    if (readlink(link, path, sizeof path - 1) < 0 || strstr(path, "/temp-")
        || strstr(path, "/saved-files") || strstr(path, "/appendonlydir")) abort();
    return 0;
}
int fdatasync(int file) { return fsync(file); }
"#;

#[test]
fn a_save_makes_no_blocking_sync() {
    let mut dir = RedisDir::with("syncs.c", FORBIDS_SYNCS);
    shell(&dir.path, "cc -shared -fPIC -o syncs.so syncs.c");
    dir.preloaded = Some(dir.path.join("syncs.so"));
    let mut client = dir.serve(&["--appendonly", "yes", "--rdbcompression", "no"]);
    client.expect(&[("SETRANGE large 9000000 x", ":9000001"), ("SAVE", "+OK"), ("SAVE", "+OK")]);
    assert!(dir.path.join(BASE).metadata().unwrap().len() > 9_000_000);
}

#[test]
fn a_kill_during_a_save_leaves_no_file_that_looks_like_a_restore() {
    let mut dir = RedisDir::with("appendonlydir/appendonly.aof.1.incr.aof", aof(&["SET n 0"]));
    dir.write(MANIFEST, "file appendonly.aof.1.incr.aof seq 1 type i\n");
    let steps = ["temp-raftkv-dump.rdb.tmp", "raftkv/saved-files", BASE, "dump.rdb"];
    for (count, step) in (1..).zip(steps) {
        let (mut client, path) = (dir.serve(&APPEND_ONLY), dir.path.join(step));
        let version = |path: &Path| path.metadata().and_then(|it| it.modified()).ok();
        let (before, dump) = (version(&path), version(&dir.path.join("dump.rdb")));
        client.expect(&[("INCR n", &format!(":{count}"))]);
        client.send_line("SAVE");
        await_condition(step, || {
            version(&path) != before || version(&dir.path.join("dump.rdb")) != dump
        });
    }
    dir.serve(&APPEND_ONLY).expect(&[("GET n", "4")]);
}

#[test]
fn an_earlier_file_and_an_export_are_restores() {
    let mut dir = RedisDir::with("dump.rdb", rdb(&[("a", "0")]));
    dir.serve(&[]).expect(&[("INCR a", ":1"), ("SAVE", "+OK"), ("INCR a", ":2")]);
    shell(&dir.path, "cp dump.rdb.before-raftkv dump.rdb");
    dir.refuses(&APPEND_ONLY, "start once with --appendonly no");
    let mut client = dir.serve(&[]);
    client.expect(&[("INCR a", ":1")]);
    dir.export();
    client.expect(&[("INCR a", ":2")]);
    dir.serve(&[]).expect(&[("GET a", "1")]);
}

#[test]
fn a_member_saves_but_never_loads() {
    let mut cluster = Cluster::stopped(2, &[]);
    let dir = cluster.data_dir(0).with_extension("redis");
    fs::create_dir_all(&dir).unwrap();
    fs::write(dir.join("redis.conf"), format!("port 0\ndir {}\n", dir.display())).unwrap();
    let start = |cluster: &mut Cluster| {
        let mut node = cluster.command(0);
        node.arg(dir.join("redis.conf"));
        cluster.start_command(0, node);
        cluster.await_voters(&[0, 1]);
        Resp::connect(cluster, 0)
    };
    cluster.start_node(1);
    start(&mut cluster).expect(&[("SET a shared", "+OK"), ("SAVE", "+OK")]);
    assert!(String::from_utf8_lossy(&fs::read(dir.join("dump.rdb")).unwrap()).contains("shared"));
    cluster.kill(0);
    fs::write(dir.join("dump.rdb"), rdb(&[("a", "restored")])).unwrap();
    start(&mut cluster).expect(&[("GET a", "shared")]);
    cluster.await_log(0, "is a member of a cluster");
    assert!(Resp::connect(&cluster, 0).ask("SAVE").contains("may be a restore"));
}

/// Promise: A save has every acknowledged write, or fails.
#[test]
fn a_member_that_reaches_no_majority_fails_its_saves_until_it_does() {
    let mut cluster = Cluster::stopped(3, &["--request-timeout", "2s"]);
    let dir = cluster.data_dir(0).with_extension("redis");
    fs::create_dir_all(&dir).unwrap();
    fs::write(dir.join("redis.conf"), format!("port 0\ndir {}\n", dir.display())).unwrap();
    let mut node = cluster.command(0);
    node.arg(dir.join("redis.conf"));
    cluster.start_command(0, node);
    (1..3).for_each(|other| cluster.start_node(other));
    cluster.await_voters(&[0, 1, 2]);
    let mut client = Resp::connect(&cluster, 0);
    client.expect(&[("SET a old", "+OK")]);
    (1..3).for_each(|other| cluster.pause(other));
    // A read lease may outlast the pause.
    await_condition("a read to fail", || Resp::connect(&cluster, 0).ask("GET a").starts_with('-'));
    assert!(client.ask("SAVE").contains("cannot tell whether it has every write"));
    assert_eq!(client.ask("BGSAVE"), "+Background saving started");
    await_condition("its end", || persistence(&mut client, "rdb_bgsave_in_progress") == "0");
    assert_eq!(persistence(&mut client, "rdb_last_bgsave_status"), "err");
    assert!(!dir.join("dump.rdb").exists());

    (1..3).for_each(|other| cluster.resume(other));
    await_condition("a write", || Resp::connect(&cluster, 1).ask("SET a latest") == "+OK");
    await_condition("a save", || client.ask("SAVE") == "+OK");
    assert!(String::from_utf8_lossy(&fs::read(dir.join("dump.rdb")).unwrap()).contains("latest"));
}

#[test]
fn a_node_that_others_have_joined_is_a_member_although_it_names_no_peers() {
    let mut cluster = Cluster::with_joiners(2, 1, &[]);
    let dump = cluster.data_dir(0).join("dump.rdb");
    fs::create_dir_all(cluster.data_dir(0)).unwrap();
    fs::write(&dump, rdb(&[("a", "first")])).unwrap();
    cluster.start_node(0);
    cluster.start_node(1);
    cluster.await_voters(&[0, 1]);
    cluster.kill(0);
    fs::write(dump, rdb(&[("a", "restored")])).unwrap();
    cluster.start_node(0);
    cluster.await_log(0, "is a member of a cluster");
    Resp::connect(&cluster, cluster.await_leader()).expect(&[("GET a", "first")]);
}

/// Runs the command that the log names.
fn recover(dir: &RedisDir) {
    let log = dir.cluster.log(0);
    let words = log.split_once("run: srvraft ").unwrap().1.lines().next().unwrap();
    shell(&dir.path, &format!("{} {words}", env!("CARGO_BIN_EXE_srvraft")));
}

#[test]
fn a_single_node_with_a_damaged_log_names_the_command_that_helps() {
    let mut dir = RedisDir::with("unrelated", "");
    let (flags, long) = (["--data-dir", ".", "--save", ""], "x".repeat(30_000));
    let mut client = dir.serve(&flags);
    client.expect(&[("SET a early", "+OK")]);
    assert!(client.ask("WAITAOF 1 0 0").starts_with("[:1"));
    client.expect(&[(&format!("SET b {long}"), "+OK"), ("SET a late", "+OK")]);
    stop(&mut dir);
    dir.cluster.damage_log(0);
    dir.refuses(&flags, "is damaged at byte");
    recover(&dir);
    dir.serve(&flags).expect(&[("GET a", "early"), ("DBSIZE", ":1"), ("SET a new", "+OK")]);
    dir.serve(&flags).expect(&[("GET a", "new")]);
}
