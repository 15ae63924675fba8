//! Append-only files and packed files as the source.

use super::*;
use crate::support::redis_data::FAR;

const APPENDING: &str = "--appendonly yes --appendfsync always --aof-timestamp-enabled yes \
    --enable-debug-command yes";

fn rewrite(redis: &mut Resp) {
    succeed(redis, "BGREWRITEAOF");
    await_condition("the rewrite", || info_number(redis, "aof_rewrite_in_progress") == 0);
}

#[test]
#[ignore = "needs redis-server and valkey-server"]
fn an_append_only_directory_gives_what_redis_loads_from_it() {
    let cluster = started(&[]);
    let mut ours = Resp::connect(&cluster, 0);
    for (name, base) in [("redis", "rdb"), ("redis", "aof"), ("valkey", "rdb"), ("valkey", "aof")] {
        let program =
            std::env::var(name.to_uppercase() + "_SERVER").unwrap_or(format!("{name}-server"));
        let preamble = if base == "rdb" { "yes" } else { "no" };
        let flags = format!("{APPENDING} --aof-use-rdb-preamble {preamble}");
        let source = start_in(&cluster, &format!("{name}-{base}"), &program, &flags);
        let mut redis = Resp::over(source.connect());
        let has_field_expiry = !redis.ask("HPEXPIRETIME").contains("unknown command");
        write_all_types(&mut redis, "old-", 200, has_field_expiry);
        load_library(&mut redis, "kept", 1);
        load_library(&mut redis, "gone", 1);
        rewrite(&mut redis);
        write_all_types(&mut redis, "", 200, has_field_expiry);
        load_library(&mut redis, "kept", 2);
        succeed_all(
            &mut redis,
            "FUNCTION DELETE gone, DEL old-string, SPOP old-set 9, RENAME old-list moved, SWAPDB 3 4, \
             MULTI, SET lock 1 PX 1, PERSIST lock, MSETNX n 1 m 2, INCRBYFLOAT n 0.5, EXEC, \
             XTRIM stream MAXLEN ~ 50 LIMIT 100, EVAL redis.call('lpop','moved') 0, DEBUG LOADAOF",
        );
        let expected = contents(&mut redis, has_field_expiry);
        drop(source);
        let file = |ending: &str| format!("appendonlydir/appendonly.aof.{ending}");
        let parts = ["manifest", "2.incr.aof", &format!("2.base.{base}")].map(file);
        for path in ["", "appendonlydir"].into_iter().chain(parts.iter().map(String::as_str)) {
            succeed_all(&mut ours, "FLUSHALL, FUNCTION FLUSH");
            expect(
                &mut import_with(&cluster, &["--from-rdb", &format!("{name}-{base}/{path}")]),
                0,
                &[],
            );
            assert_eq!(contents(&mut ours, has_field_expiry), expected, "{name} {base} {path}");
            ours.expect(&[("FCALL kept 0", ":2"), ("FUNCTION LIST LIBRARYNAME gone", "[]")]);
        }
    }
}

/// A directory whose base has the key `first`, and whose two increments have `second` and `third`.
fn write_three_parts(cluster: &Cluster) {
    let flags = format!("{APPENDING} --appenddirname d --appendfilename a");
    let source = start_in(cluster, "redis", "redis-server", &flags);
    let mut redis = Resp::over(source.connect());
    succeed_all(&mut redis, &format!("SET first 1 PXAT {FAR}, SAVE"));
    rewrite(&mut redis);
    // A rewrite begins a new increment, and this one never ends.
    succeed_all(&mut redis, "SET second 1, CONFIG SET rdb-key-save-delay 100000000, BGREWRITEAOF");
    succeed_all(&mut redis, "MULTI, INCR third, INCR third, EXEC, CONFIG SET appendonly no");
}

#[test]
#[ignore = "needs redis-server"]
fn only_whole_files_give_status_0() {
    let cluster = started(&[]);
    let mut ours = Resp::connect(&cluster, 0);
    write_three_parts(&cluster);
    let (all, unchanged) = ("[first second third]", "[precious]");
    for (script, status, said, keys) in [
        ("import .", 0, "3 keys", all),
        ("gzip *; import a.2.base.rdb.gz", 0, "3 keys", all),
        ("gzip -c *.rdb *.aof | import -", 0, "3 keys", all),
        ("gzip -c ../redis/dump.rdb | import -", 0, "1 keys", "[first]"),
        ("gzip -c ../redis/dump.rdb | head -c -1 | import -", 3, "cannot read", unchanged),
        ("cat *.aof > x; import x", 0, "2 keys", "[second third]"),
        ("import - < a.2.base.rdb", 3, "only one part", unchanged),
        ("rm a.manifest; import a.2.incr.aof", 3, "only one part", unchanged),
        ("rm a.manifest; import a.2.base.rdb --partial", 1, "only one part", "[first]"),
        ("rm a.manifest; import .", 3, "lacks the manifest", unchanged),
        ("rm a.2.incr.aof; import .", 3, "cannot open", unchanged),
        ("sed -i /a.3.incr/d a.manifest; import .", 3, "does not list", unchanged),
        ("truncate -s 0 a.2.base.rdb; import .", 3, "empty", unchanged),
        ("truncate -s -3 a.2.incr.aof; import . --partial", 3, "damaged", unchanged),
        ("truncate -s -3 a.3.incr.aof; import .", 3, "--partial", unchanged),
        ("truncate -s -14 a.3.incr.aof; import . --partial", 1, "ends within", "[first second]"),
        ("sed -i s/INCR/A.BC/ a.3.incr.aof; import .", 3, "cannot replay A.BC third", unchanged),
        ("tar cz . | import -", 3, "packed with tar", unchanged),
        ("import ../redis", 3, "two copies", unchanged),
        ("true | import -", 3, "no commands", unchanged),
    ] {
        succeed_all(&mut ours, "FLUSHALL, SET precious 1");
        let script = format!(
            "import() {{ \"$0\" --servers {} import --replace --from-rdb \"$@\"; }}; \
             rm -rf copy; cp -r redis/d copy; cd copy; {script}",
            cluster.address(0)
        );
        let mut shell = Command::new("bash");
        shell.args(["-ec", &script, env!("CARGO_BIN_EXE_cltraft")]);
        expect(shell.current_dir(cluster.data_dir(0).join("..")), status, &[said]);
        assert_eq!(ours.ask("KEYS *"), keys, "{script}");
    }
}
