//! What a cluster does while it follows: it serves readers, refuses writers, and keeps its copy.

use super::*;
use crate::support::processes::http::etcd_request;

const WRITES: &str = "SET a 2, DEL none, FLUSHALL, RPOP list, BLPOP list 0, BLPOP none 0, GETEX a PX 1, \
    SETRANGE a 0 x, SWAPDB 0 1, FUNCTION FLUSH, LEASE GRANT 5000, EVAL return(redis.call('incr','a')) 0";

#[test]
#[ignore = "needs redis-server"]
fn only_the_import_writes_and_only_until_the_promotion() {
    let moving = Move::new(&programs()[1], Cluster::start(3, &STEADY));
    let mut redis = moving.redis();
    redis.pipeline(&["SET a 1", "RPUSH list x", "PFADD visitors x"]);
    load_function(&mut redis, "early");
    let mut blocked = moving.ours();
    blocked.send_line("BLPOP list 0");
    let mut import = moving.follow();
    assert!(blocked.hear().starts_with("-READONLY"));
    for node in 0..3 {
        let mut ours = Resp::connect(&moving.cluster, node);
        WRITES.split(", ").for_each(|line| expect_read_only(&mut ours, line));
        let replies =
            ours.pipeline(&["GET a", "MULTI", "INCR a", "EXEC", "MULTI", "GET a", "EXEC"]);
        assert!(replies[2].starts_with("-READONLY") && replies[3].starts_with("-EXECABORT"));
        assert_eq!(replies[6], "[1]");
        ours.expect(&[
            CALLS[0],
            ("EVAL return(redis.call('get','a')) 0", "1"),
            ("PFCOUNT visitors", ":1"),
        ]);
        // This skips the early refusal, as a node does that is behind.
        succeed(&mut ours, "REPLCONF import-id 5");
        let writes = WRITES.split(", ").filter(|line| *line != "BLPOP none 0");
        writes.for_each(|line| expect_read_only(&mut ours, line));
        let etcd = |path| moving.cluster.nc(node, &etcd_request(path, r#"{"key":"YQ=="}"#));
        assert!(etcd("kv/put").contains("READONLY") && etcd("kv/deleterange").contains("READONLY"));
        assert!(etcd("kv/range").contains("MQ=="));
    }
    moving.expect("cltraft backup copy", 0, "");
    moving.expect("cltraft export --rdb copy.rdb", 0, "");
    for line in ["put a 2", "restore copy", "restore copy --merge", "import --from-rdb copy.rdb"] {
        moving.expect(&format!("cltraft {line}"), 3, "READONLY");
    }
    let mut ours = moving.ours();
    assert_eq!(contents(&mut ours, false), contents(&mut redis, false));

    import.signal(Signal::STOP);
    succeed(&mut redis, "FLUSHALL");
    assert_eq!(
        ours.pipeline(&["REPLICAOF NO ONE", "INCR a", "SLAVEOF no one"]),
        ["+OK", ":2", "+OK"]
    );
    import.signal(Signal::CONT);
    import.expect_exit(1);
    ours.expect(&[("GET a", "2")]);
    moving.expect("cltraft restore copy --replace", 0, "the same");
    ours.expect(&[("INCR a", ":2")]);
}

#[test]
#[ignore = "needs redis-server"]
fn no_rerun_replaces_the_copy_with_a_redis_that_has_lost_its_keys() {
    let moving = Move::new(&programs()[1], Cluster::start(1, &STEADY));
    succeed(&mut moving.redis(), "MSET a 1 b 2");
    let mut import = moving.follow();
    moving.stop_redis();
    let address = moving.source.address().replace(':', " --port ");
    let _empty =
        moving.spawn(&format!("{} --repl-diskless-sync-delay 0 --bind {address}", programs()[1]));
    import.expect_exit(4);
    let said = import.said();
    assert!(said.contains("--cut-over --force") && !said.contains("--replace"), "{said}");
    moving.expect(FOLLOW, 3, "only copy");
    moving.expect(&format!("{FOLLOW} --replace"), 3, "only copy");
    moving.expect("cltraft import --from-redis $REDIS_URL", 3, "READONLY");
    succeed(&mut moving.ours(), "REPLICAOF NO ONE");
    moving.expect(&format!("{FOLLOW} --replace"), 3, "only copy");
    moving.ours().expect(&[("DBSIZE", ":2")]);
    moving.spawn(&format!("{FOLLOW} --replace --force")).await_words("caught up");
    moving.ours().expect(&[("DBSIZE", ":0")]);
}

#[test]
#[ignore = "needs redis-server"]
fn writes_and_replies_that_exceed_the_free_memory_arrive_in_parts() {
    let flags = [&STEADY[..], &["--memory-limit", "256MiB"]].concat();
    let moving = Move::new(&programs()[1], Cluster::start(1, &flags));
    let (mut redis, mut ours, _import) = (moving.redis(), moving.ours(), moving.follow());
    for (script, length) in [
        ("for n = 1, 900 do redis.call('rpush', 'jobs', string.rep('x', 100000)) end", ":900"),
        ("for n = 1, 899 do redis.call('rpop', 'jobs') end", ":1"),
    ] {
        redis.send(&["EVAL", script, "0"]);
        assert!(!redis.hear().starts_with('-'));
        await_condition(script, || ours.ask("LLEN jobs") == length);
    }
    moving.expect(CUT_OVER, 0, "has all writes");
}

#[test]
#[ignore = "needs redis-server"]
fn batches_transactions_and_pops_that_are_too_large_arrive_in_parts() {
    let flags = [&STEADY[..], &["--value-bytes-max", "64KiB"]].concat();
    let moving = Move::new(&programs()[1], Cluster::start(1, &flags));
    let (mut redis, mut import) = (moving.redis(), moving.follow());
    import.signal(Signal::STOP);
    succeed(&mut redis, "SELECT 3");
    for script in [
        "for n = 1, 200 do redis.call('rpush', 'jobs', n .. string.rep('x', 20000)) end",
        "local all = {} for n = 1, 200 do all[n] = n .. string.rep('x', 20000) end \
         redis.call('lpush', 'bulk', unpack(all))",
        "for n = 1, 9000 do redis.call('zincrby', 'scores', n, n % 10) end",
    ] {
        redis.send(&["EVAL", script, "0"]);
        assert!(!redis.hear().starts_with('-'));
    }
    redis.pipeline(&["LPOP jobs 90", "RPOP jobs 100", "ZPOPMIN scores 2", "ZPOPMAX scores 3"]);
    succeed(&mut redis, "LTRIM bulk 98 102");
    // The cluster cannot have a script and a flush in one transaction.
    redis.pipeline(&["SELECT 4", "HSET h a 1 b 2", "HEXPIRE h 900 NX FIELDS 2 a b", "FLUSHDB"]);
    import.signal(Signal::CONT);
    moving.expect(CUT_OVER, 0, "has all writes");
    import.expect_exit(0);
    assert!(import.said().contains("is applied in parts"), "{}", import.said());
    assert!(contents(&mut moving.ours(), false) == contents(&mut redis, false));
}

#[test]
#[ignore = "needs redis-server"]
fn the_commands_of_a_finished_move_are_repeated_without_harm() {
    let moving = Move::new(&programs()[1], Cluster::start(1, &STEADY));
    succeed(&mut moving.redis(), "SET a old");
    let (_import, mut ours, again) =
        (moving.follow(), moving.ours(), format!("{FOLLOW} --replace"));
    moving.expect(CUT_OVER, 0, "has all writes");
    succeed(&mut ours, "SET a new");
    moving.expect(CUT_OVER, 0, "an earlier cut-over");
    moving.expect(&again, 3, "only copy");
    ours.expect(&[("GET a", "new")]);

    succeed(&mut moving.redis(), "CLIENT UNPAUSE");
    moving.expect(CUT_OVER, 3, "no import is running");
    moving.spawn(&again).await_words("caught up");
    succeed(&mut ours, "REPLICAOF NO ONE");
    moving.expect(&again, 3, "only copy");
    moving.spawn(&format!("{again} --force")).await_words("caught up");
}
