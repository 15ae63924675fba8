//! What a pipeline expects of a reply before the command has run.

use super::with_words;
use crate::redis::{Bounds, Run, Writable};
use crate::{Limits, Stay, Store};

#[test]
fn only_long_reads_of_a_large_key_count_as_long() {
    let mut store = Store::default();
    store.put(b"b", &[1; 100_000], Stay::FOREVER, 1);
    let mut write = |line: &str, n| {
        with_words(line, |command| {
            let keyspace = &mut Writable(&mut store, n);
            Run::new((0, &command), (n, 0), keyspace, Bounds::MAX).resume(keyspace, u64::MAX)
        })
    };
    write(&format!("hset h n 1 long {}", "v".repeat(100_000)), 1);
    for n in 1..=10_000 {
        for head in ["rpush l", "zadd z 1", "sadd s", "xadd x * f"] {
            write(&format!("{head} member:{n}"), n);
        }
    }
    let estimate = |line| {
        with_words(line, |mut command| {
            command.grows = false;
            command.reply_bytes(Some(&store), &Limits::default())
        })
    };
    let short = "getbit b 9; bitcount b; getrange b -9 -1; bitpos b 1; bitfield_ro b get u8 0; \
        setbit b 1 1; exists l; type b; lindex l 5; lrange l -10 -1; zrevrange z 0 9; zrange z 0 9 rev; \
        zrange z 0 9 byscore limit 5000 9; zrangebylex z - + LIMIT 0 9; sscan s 0; srandmember s -9; \
        xrevrange x + - count 9; rename b c; move b 1; ltrim l 0 9; lrem l 1 a; brpop l 0; \
        zremrangebyscore z 0 9; xpending x g; xpending x g idle 9000 - + 5; sinter s none; hget h n; \
        xtrim x maxlen 9; hstrlen h long";
    for line in short.split("; ") {
        assert!(estimate(line) < 4000, "{line}: {}", estimate(line));
    }
    let long = "getrange b 0 -1; mget b; dump b; lrange l 0 -1; lrange l x y; zrange z 0 9 BYSCORE; \
        zrangebyscore z 0 9 limit 0 -1; sscan s 0 count 1 count 9000; smembers s; xrange x - +; \
        srandmember s -9223372036854775807; srandmember b -9223372036854775807; lpos l a count 0; \
        xpending x g - + 9000; sinter s s; hmget h n long";
    for line in long.split("; ") {
        assert!(estimate(line) > 50_000, "{line}: {}", estimate(line));
    }
}
