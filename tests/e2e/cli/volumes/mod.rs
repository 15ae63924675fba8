//! Copies, restores, seeds and moves of a single node's volume.

mod operators;

use super::redis_files::{BASE, INCREMENT, JOURNAL, append, has, shell, stop};
use super::takeover::{APPEND_ONLY, RedisDir, rdb};
use crate::support::processes::{Cluster, await_condition, cltraft_exits};
use crate::support::resp::Resp;
use std::fs;

const SMALL_SEGMENTS: [&str; 2] = ["--segment-bytes", "64KiB"];

/// Gives the log further segments.
fn fill_segments(client: &mut Resp) {
    for _ in 0..4 {
        client.expect(&[(&format!("SET page {}", "p".repeat(40_000)), "+OK")]);
    }
    // The turn that has answered the last write has noted the segment.
    client.expect(&[("PING", "+PONG")]);
}

fn directories(dir: &RedisDir) -> Vec<String> {
    let names = fs::read_dir(&dir.path).unwrap().map(|it| it.unwrap().file_name());
    let mut names: Vec<_> = names.map(|it| it.into_string().unwrap()).collect();
    names.retain(|name| name.starts_with("raftkv."));
    names.sort();
    names
}

/// Promise: A node never serves data that a restore has replaced.
#[test]
fn a_volume_that_is_unpacked_over_later_files_is_loaded() {
    for (persistence, is_of_0_9_0) in [(&[][..], false), (&APPEND_ONLY, false), (&[], true)] {
        let flags = [persistence, &SMALL_SEGMENTS].concat();
        let mut dir = RedisDir::with("unrelated", "");
        dir.serve(&flags).expect(&[("SET a backup", "+OK")]);
        stop(&mut dir);
        let without_note = if is_of_0_9_0 { "--exclude='newest*'" } else { "" };
        shell(&dir.path, &format!("tar {without_note} -cf ../backup.tar ."));
        let mut client = dir.serve(&flags);
        client.expect(&[("SET a mistake", "+OK")]);
        fill_segments(&mut client);
        client.expect(&[("SAVE", "+OK")]);
        stop(&mut dir);
        shell(&dir.path, "tar -xf ../backup.tar");
        dir.serve(&flags).expect(&[("GET a", "backup"), ("SET a later", "+OK")]);
        dir.cluster.await_log(0, "a backup has been copied over later files");
        dir.serve(&flags).expect(&[("GET a", "later")]);
        assert_eq!(directories(&dir), ["raftkv.replaced-1"]);
    }
}

#[test]
fn a_backup_that_has_missed_the_newest_segment_is_a_restore_too() {
    let mut dir = RedisDir::with("unrelated", "");
    let mut client = dir.serve(&SMALL_SEGMENTS);
    client.expect(&[("SET a backup", "+OK"), ("SAVE", "+OK")]);
    shell(&dir.path, "find . -type f > ../listing");
    fill_segments(&mut client);
    shell(&dir.path, "tar --ignore-failed-read -T ../listing -cf ../backup.tar");
    dir.serve(&SMALL_SEGMENTS).expect(&[("SET a mistake", "+OK")]);
    dir.cluster.kill(0);
    shell(&dir.path, "tar -xf ../backup.tar");
    dir.serve(&SMALL_SEGMENTS).expect(&[("GET a", "backup")]);
}

#[test]
fn later_files_that_0_9_0_has_not_noted_are_no_restore() {
    let mut dir = RedisDir::with("unrelated", "");
    let mut client = dir.serve(&SMALL_SEGMENTS);
    client.expect(&[("SET a saved", "+OK"), ("SAVE", "+OK"), ("PING", "+PONG")]);
    shell(&dir.path, "mkdir notes; cp raftkv/newest* notes");
    fill_segments(&mut client);
    client.expect(&[("SET a unsaved", "+OK")]);
    dir.cluster.kill(0);
    shell(&dir.path, "rm raftkv/newest*; cp notes/* raftkv; cp -a . ../to; rm -r *; mv ../to/* .");
    dir.serve(&SMALL_SEGMENTS).expect(&[("GET a", "unsaved")]);

    // That release may have run for months beside a file that it would not overwrite.
    dir.cluster.kill(0);
    shell(&dir.path, "rm raftkv/newest*; touch dump.rdb");
    dir.refuses(&SMALL_SEGMENTS, "the node may have had writes since");
}

#[test]
fn each_seed_is_loaded_and_only_the_last_two_stores_are_kept() {
    let mut dir = RedisDir::with("raftkv.replaced-1.mine/file", "");
    for round in 0..5 {
        dir.write("dump.rdb", rdb(&[("n", "10")]));
        dir.serve(&SMALL_SEGMENTS)
            .expect(&[(&format!("INCRBY n {}", round + 1), &format!(":1{}", round + 1))]);
        dir.cluster.kill(0);
    }
    let kept = ["raftkv.replaced-1.mine", "raftkv.replaced-3", "raftkv.replaced-4"];
    assert_eq!(directories(&dir), kept);
    shell(&dir.path, "rm -r raftkv dump.rdb; mv raftkv.replaced-4 raftkv");
    dir.serve(&SMALL_SEGMENTS).expect(&[("GET n", "14")]);
}

#[test]
fn a_restore_that_fails_leaves_the_nodes_data() {
    let mut dir = RedisDir::with("unrelated", "");
    dir.serve(&[]).expect(&[("SET a unsaved", "+OK")]);
    let whole = rdb(&[("a", "backup")]);
    dir.write("dump.rdb", &whole[..whole.len() - 12]);
    dir.refuses(&[], "raftkv is unchanged");
    assert!(directories(&dir).is_empty());
    fs::remove_file(dir.path.join("dump.rdb")).unwrap();
    dir.serve(&[]).expect(&[("GET a", "unsaved")]);
}

/// Promise: A restore opens no node that `ACL SETUSER` has closed.
#[test]
fn the_users_outlast_a_restore_and_a_crash_within_it() {
    let mut dir = RedisDir::with("unrelated", "");
    dir.serve(&["--user declared on >secret +@all"]).expect(&[
        ("ACL SETUSER app on >secret ~* +@all", "+OK"),
        ("ACL SETUSER default >closed", "+OK"),
    ]);
    let check = |dir: &mut RedisDir, value| {
        let mut client = dir.serve(&[]);
        assert!(client.ask("GET a").starts_with("-NOAUTH"));
        client.expect(&[("AUTH closed", "+OK"), ("AUTH app secret", "+OK"), ("GET a", value)]);
        client.expect(&[("ACL USERS", "[app default]")]);
        dir.cluster.kill(0);
    };
    for value in ["backup", "another"] {
        dir.write("dump.rdb", rdb(&[("a", value)]));
        check(&mut dir, value);
    }
    // Between the two renames, and before them.
    shell(&dir.path, "mv raftkv raftkv.unfinished-takeover");
    check(&mut dir, "another");
    shell(&dir.path, "cp -a raftkv raftkv.unfinished-takeover");
    dir.write("dump.rdb", rdb(&[("a", "third")]));
    check(&mut dir, "third");
}

#[test]
fn a_node_whose_users_are_lost_replaces_nothing() {
    for has_later_segments in [true, false] {
        let mut dir = RedisDir::with("unrelated", "");
        dir.serve(&SMALL_SEGMENTS).expect(&[("ACL SETUSER app", "+OK"), ("SET a backup", "+OK")]);
        stop(&mut dir);
        shell(&dir.path, "tar -cf ../backup.tar .");
        let mut client = dir.serve(&SMALL_SEGMENTS);
        client.expect(&[("ACL SETUSER default >secret", "+OK"), ("AUTH secret", "+OK")]);
        if has_later_segments {
            fill_segments(&mut client);
        }
        stop(&mut dir);
        shell(&dir.path, "tar -xf ../backup.tar");
        dir.refuses(&SMALL_SEGMENTS, "the last change of its users is lost");
        assert!(dir.cluster.log(0).contains("That drops the node's users"));
    }
}

#[test]
fn a_backup_without_files_of_redis_or_without_a_note_opens_no_node() {
    for (last, excluded) in [("PING", "none"), ("SAVE", "newest*")] {
        let mut dir = RedisDir::with("unrelated", "");
        let mut client = dir.serve(&[]);
        client.expect(&[("SET a backup", "+OK")]);
        assert!(client.ask(last).starts_with('+'));
        dir.cluster.kill(0);
        shell(&dir.path, &format!("tar --exclude '{excluded}' -cf ../backup.tar ."));
        dir.serve(&[]).expect(&[("ACL SETUSER default >secret", "+OK"), ("AUTH secret", "+OK")]);
        dir.cluster.kill(0);
        shell(&dir.path, "tar -xf ../backup.tar");
        dir.refuses(&[], "That drops the node's users");
    }
}

#[test]
fn a_member_whose_log_has_lost_the_growth_founds_no_second_cluster() {
    let mut dir = RedisDir::with("unrelated", "");
    dir.cluster = Cluster::with_joiners(2, 1, &[]);
    dir.path = dir.cluster.data_dir(0);
    dir.write("unrelated", "");
    dir.serve(&SMALL_SEGMENTS).expect(&[("SET a saved", "+OK")]);
    stop(&mut dir);
    shell(&dir.path, "tar -cf ../backup.tar .");
    fill_segments(&mut dir.serve(&SMALL_SEGMENTS));
    dir.cluster.start_node(1);
    dir.cluster.await_voters(&[0, 1]);
    (0..2).for_each(|node| dir.cluster.kill(node));
    shell(&dir.path, "cp -a . ../copy; rm ../copy/raftkv/wal-*2.log; tar -xf ../backup.tar");
    dir.refuses(&SMALL_SEGMENTS, "has been a member of a cluster");
    shell(&dir.path, "rm -r *; mv ../copy/* .");
    dir.refuses(&SMALL_SEGMENTS, "has been a member of a cluster");
    shell(&dir.path, "rm raftkv/newest*");
    dir.refuses(&SMALL_SEGMENTS, "may have changed its users or members");
}

#[test]
fn what_a_power_cut_leaves_of_the_mark_is_no_restore() {
    let mut dir = RedisDir::with("unrelated", "");
    let mut client = dir.serve(&APPEND_ONLY);
    client.expect(&[("SET a saved", "+OK"), ("SAVE", "+OK")]);
    for sizes in ["0", "20", "0 50"] {
        let value = format!("before-{}", sizes.replace(' ', "-"));
        append(&dir, &mut client, &value);
        dir.cluster.kill(0);
        shell(&dir.path, &format!("for size in {sizes}; do truncate -s $size {INCREMENT}; done"));
        client = dir.serve(&APPEND_ONLY);
        client.expect(&[("GET a", &value)]);
        await_condition("the mark", || has(&dir, INCREMENT, "the-latest-changes"));
    }
}

#[test]
fn a_save_that_was_touched_before_the_last_write_proves_no_restore() {
    for job in ["touch dump.rdb", "gzip dump.rdb; gunzip dump.rdb.gz"] {
        let mut dir = RedisDir::with("unrelated", "");
        let mut client = dir.serve(&[]);
        client.expect(&[("SET a saved", "+OK"), ("SAVE", "+OK")]);
        // The times of files advance in steps of up to 10 ms.
        shell(&dir.path, &format!("sleep 0.02; {job}; sleep 0.02"));
        client.expect(&[("SET a later", "+OK")]);
        dir.refuses(&[], "the node may have had writes since");
        shell(&dir.path, "sleep 0.02; chown -R $(id -u) .");
        dir.refuses(&[], "the node may have had writes since");
        fs::remove_file(dir.path.join("dump.rdb")).unwrap();
        dir.serve(&[]).expect(&[("GET a", "later")]);
    }
}

#[test]
fn a_backup_without_its_journal_does_not_load_the_nodes_own() {
    let mut dir = RedisDir::with("unrelated", "");
    let mut client = dir.serve(&APPEND_ONLY);
    client.expect(&[("SET a saved", "+OK"), ("SAVE", "+OK")]);
    append(&dir, &mut client, "backup");
    shell(&dir.path, "cp -r appendonlydir copy; mv copy/*.raftkv journal");
    append(&dir, &mut client, "mistake");
    // A further turn, so that the kill does not fall within the append.
    client.expect(&[("PING", "+PONG")]);
    dir.cluster.kill(0);
    shell(&dir.path, "cp copy/* appendonlydir");
    dir.refuses(&APPEND_ONLY, "is still the node's own");
    shell(&dir.path, &format!("cp journal {JOURNAL}"));
    dir.serve(&APPEND_ONLY).expect(&[("GET a", "backup")]);
}

#[test]
fn a_file_that_the_manifest_does_not_list_is_no_restore() {
    let mut dir = RedisDir::with("unrelated", "");
    dir.serve(&APPEND_ONLY).expect(&[("SET a 1", "+OK"), ("SAVE", "+OK"), ("SET a 2", "+OK")]);
    dir.cluster.kill(0);
    for stray in ["appendonlydir/appendonly.aof.backup.rdb", "appendonly.aof"] {
        shell(&dir.path, &format!("cp {BASE} {stray}"));
    }
    dir.serve(&APPEND_ONLY).expect(&[("GET a", "2")]);
    assert!(directories(&dir).is_empty());
}

#[test]
fn a_held_level_outlasts_a_restore() {
    let mut dir = RedisDir::with("unrelated", "");
    dir.serve(&[]).expect(&[("SET a own", "+OK")]);
    let floor = raftkv_kv::FLOOR_LEVEL.to_string();
    cltraft_exits(&dir.cluster, &["member", "level", &floor], 0);
    stop(&mut dir);
    dir.write("dump.rdb", rdb(&[("a", "backup")]));
    for count in [":1", ":2"] {
        let mut client = dir.serve(&[]);
        client.expect(&[("GET a", "backup"), ("INCR n", count)]);
        let info = client.ask("INFO everything");
        for field in ["feature_level", "feature_level_agreed"] {
            assert!(info.contains(&format!("{field}:{floor}")), "{info}");
        }
    }
}

#[test]
fn a_copy_that_lacks_a_part_of_its_log_starts_from_redis_files() {
    let mut dir = RedisDir::with("unrelated", "");
    let mut client = dir.serve(&SMALL_SEGMENTS);
    client.expect(&[("SET a saved", "+OK"), ("SAVE", "+OK"), ("SET a later", "+OK")]);
    fill_segments(&mut client);
    dir.cluster.kill(0);
    let mut copy = RedisDir::with("unrelated", "");
    shell(&dir.path, &format!("rm raftkv/wal-*2.log; cp -a . {}", copy.path.display()));
    copy.serve(&SMALL_SEGMENTS).expect(&[("GET a", "saved")]);
    copy.cluster.await_log(0, "is an incomplete copy");
    dir.refuses(&SMALL_SEGMENTS, "no other node can repair");
}

#[test]
fn a_backup_of_only_the_nodes_directory_does_not_give_way_to_a_later_save() {
    let mut dir = RedisDir::with("unrelated", "");
    dir.serve(&[]).expect(&[("SET a backup", "+OK")]);
    stop(&mut dir);
    shell(&dir.path, "cp -a raftkv backup");
    dir.serve(&[]).expect(&[("SET a mistake", "+OK")]);
    stop(&mut dir);
    shell(&dir.path, "rm -r raftkv; mv backup raftkv");
    dir.refuses(&[], "only the node's directory has been put back");
    fs::remove_file(dir.path.join("dump.rdb")).unwrap();
    dir.serve(&[]).expect(&[("GET a", "backup")]);
}

#[test]
fn a_directory_that_is_not_beside_redis_files_is_never_replaced() {
    let (mut dir, flags) = (RedisDir::with("unrelated", ""), ["--data-dir", "own/store"]);
    dir.serve(&flags).expect(&[("SET a own", "+OK")]);
    dir.write("dump.rdb", rdb(&[("a", "backup")]));
    dir.refuses(&flags, "To load Redis's files, run: mv own/store own/store.old");
}
