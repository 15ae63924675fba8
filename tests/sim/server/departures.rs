//! A worker leaves just as its job comes. What no client was sent comes back, in order.

use super::Run;
use super::operator::insist;
use super::plan::{NEWEST_LEVEL, any};
use super::tcp::EndId;
use crate::world::{MS, Micros, SECOND};

/// By then, the jobs of a node that has failed are back too.
const RETURN_TIME_MAX: Micros = 15 * SECOND;

/// Commands on the key `#`.
struct Queue {
    prepare: &'static str,
    wait: &'static str,
    push: &'static [&'static str],
    trim: &'static str,
    /// Reads, each with a part of its reply if no job is missing. The first one can be repeated.
    checks: &'static [[&'static str; 2]],
}

const LIST: Queue = Queue {
    prepare: "PING",
    wait: "BLPOP # 0",
    push: &["RPUSH # first second"],
    trim: "LTRIM # 0 99",
    checks: &[["LRANGE # 0 -1", "[first second]"]],
};
const SHORT_LIST: Queue = Queue {
    wait: "BLMPOP 0 1 # RIGHT COUNT 2",
    push: &["LPUSH # first", "LPUSH # second"],
    checks: &[["LRANGE # 0 -1", "[second first]"]],
    ..LIST
};
const SORTED_SET: Queue = Queue {
    prepare: "PING",
    wait: "BZPOPMIN # 0",
    push: &["ZADD # 1 first 2 second"],
    trim: "ZREMRANGEBYSCORE # -inf 0",
    checks: &[["ZRANGE # 0 -1 WITHSCORES", "[first 1 second 2]"]],
};
const GROUP: Queue = Queue {
    prepare: "XGROUP CREATE # g 0 MKSTREAM",
    wait: "XREADGROUP GROUP g old COUNT 1 BLOCK 0 STREAMS # >",
    push: &["XADD # 1-1 f first", "XADD # 1-2 f second"],
    trim: "XTRIM # MAXLEN 99",
    checks: &[
        ["XPENDING # g - + 9 old", "[]"],
        ["XREADGROUP GROUP g new STREAMS # >", "[[1-1 [f first]] [1-2 [f second]]]"],
    ],
};

fn fill_in(template: &str, worker: EndId) -> String {
    template.replace('#', &format!("departed:{worker}"))
}

/// Returns the worker's connection if the jobs are acknowledged.
async fn leave_during_push(run: &Run, queue: &Queue) -> Option<EndId> {
    let (mut worker, mut producer) = (run.connect().await, run.connect().await);
    let (id, latency) = (worker.id, run.swarm.latency.1);
    worker.attempt(&fill_in(queue.prepare, id)).await?;
    worker.send(&[fill_in(queue.wait, id)]);
    run.cluster.sleep(fastrand::u64(..100 * MS + 8 * latency)).await;
    let upkeep = any(&["PING", "EXPIRE # 100000", queue.trim]);
    let lines: Vec<_> = queue.push.iter().chain([&upkeep]).map(|it| fill_in(it, id)).collect();
    producer.send(&lines);
    run.cluster.sleep(fastrand::u64(..2 * latency)).await;
    drop(worker);
    let replies = producer.receive_many(lines.len()).await.ok()?;
    replies.iter().all(|it| !it.starts_with('-')).then_some(id)
}

pub async fn leave_jobs_behind(run: &Run) {
    let (cluster, mut departures) = (&run.cluster, Vec::new());
    cluster.await_condition("the newest level", async || run.level.get() == NEWEST_LEVEL).await;
    while !run.is_healed() {
        let queue = any(&[&LIST, &SHORT_LIST, &SORTED_SET, &GROUP]);
        departures.extend(leave_during_push(run, queue).await.zip(Some(queue)));
        run.rest(fastrand::u64(..300 * MS)).await;
    }
    run.await_calm().await;
    departures.retain(|(worker, _)| !cluster.tcp.borrow().was_sent_more(*worker));
    let deadline = cluster.now() + RETURN_TIME_MAX;
    for (worker, queue) in departures {
        for (place, [read, expected]) in queue.checks.iter().enumerate() {
            let read = fill_in(read, worker);
            while let found = insist(run, &read).await
                && !found.contains(expected)
            {
                let may_return = place == 0 && cluster.now() < deadline;
                assert!(may_return, "a job that no client was sent is lost: {read} gives {found}");
                cluster.sleep(SECOND).await;
            }
        }
        run.count("a job outlasts its departed worker");
    }
}
