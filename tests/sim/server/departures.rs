//! A worker leaves just as its job comes. What no client was sent comes back, in order, unless the
//! worker's node ends after its claim. Or that node fails just after the reply, and the job stays with its
//! worker.

use super::Run;
use super::excuses::{Event, is_refusal};
use super::nemesis::strike_at;
use super::operator::insist;
use super::plan::any;
use super::tcp::EndId;
use crate::faults::Strike;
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

#[derive(Clone, Copy)]
struct Departure {
    worker: EndId,
    node: usize,
    /// When the worker has begun to wait.
    asked_at: Micros,
}

impl Departure {
    /// Whether the log has a claim to its job, and its node has ended or was removed before that was
    /// settled. Nobody else knows that the reply has not left. A pause or a partition is no such reason.
    fn has_lost_its_claimant(self, run: &Run) -> bool {
        let (cluster, key) = (&run.cluster, fill_in("#", self.worker).into_bytes());
        let settled_at = cluster.journal.borrow().claims.get(&key).copied().flatten();
        settled_at.map(|settled_at| self.asked_at..settled_at).is_some_and(|window| {
            cluster.nodes[self.node].exits.borrow().iter().any(|exit| window.contains(exit))
                || cluster.events(&window).iter().any(|it| it.0 == Event::Removed(self.node))
        })
    }
}

/// `None`: the jobs are not acknowledged.
async fn leave_during_push(run: &Run, queue: &Queue) -> Option<Departure> {
    let (mut worker, mut producer) = (run.connect().await, run.connect().await);
    let (id, latency) = (worker.id, run.swarm.latency.1);
    worker.attempt(&fill_in(queue.prepare, id)).await?;
    let departure = Departure { worker: id, node: worker.node, asked_at: run.cluster.now() };
    worker.send(&[fill_in(queue.wait, id)]);
    run.cluster.sleep(fastrand::u64(..100 * MS + 8 * latency)).await;
    let upkeep = any(&["PING", "EXPIRE # 100000", queue.trim]);
    let lines: Vec<_> = queue.push.iter().chain([&upkeep]).map(|it| fill_in(it, id)).collect();
    producer.send(&lines);
    run.cluster.sleep(fastrand::u64(..2 * latency)).await;
    drop(worker);
    let replies = producer.receive_many(lines.len()).await.ok()?;
    replies.iter().all(|it| !it.starts_with('-')).then_some(departure)
}

/// An entry may return between the two commands, and is then read by the next attempt.
async fn await_pending_entries(run: &Run, worker: EndId, deadline: Micros) {
    loop {
        let read = insist(run, &fill_in(GROUP.checks[1][0], worker)).await;
        let pending = insist(run, &fill_in("XPENDING # g - + 9", worker)).await;
        if ["1-1", "1-2"].iter().all(|id| pending.contains(id)) {
            return;
        }
        let may_return = run.cluster.now() < deadline;
        assert!(may_return, "an entry is lost: {read} is read, and {pending} is pending");
        run.cluster.sleep(SECOND).await;
    }
}

pub async fn leave_jobs_behind(run: &Run) {
    let (cluster, mut departures) = (&run.cluster, Vec::new());
    while !run.is_healed() {
        let queue = any(&[&LIST, &SHORT_LIST, &SORTED_SET, &GROUP]);
        departures.extend(leave_during_push(run, queue).await.zip(Some(queue)));
        run.rest(fastrand::u64(..300 * MS)).await;
    }
    run.await_calm().await;
    departures.retain(|(it, _)| !cluster.tcp.borrow().was_sent_more(it.worker));
    let deadline = cluster.now() + RETURN_TIME_MAX;
    let may_be_in_doubt = cluster.events(&(0..cluster.now())).iter().any(|(event, _)| {
        !matches!(event, Event::WrongClock(_) | Event::FullStore | Event::Oversized(_))
    });
    'departures: for (departure @ Departure { worker, .. }, queue) in departures {
        // An entry stays pending if nobody knows that its reply was not sent.
        if may_be_in_doubt && queue.wait == GROUP.wait {
            await_pending_entries(run, worker, deadline).await;
            continue;
        }
        for (place, [read, expected]) in queue.checks.iter().enumerate() {
            let read = fill_in(read, worker);
            while let found = insist(run, &read).await
                && !found.contains(expected)
            {
                if departure.has_lost_its_claimant(run) {
                    run.count("a claimed job is lost with its node");
                    continue 'departures;
                }
                let may_return = place == 0 && cluster.now() < deadline;
                assert!(may_return, "a job that no client was sent is lost: {read} gives {found}");
                cluster.sleep(SECOND).await;
            }
        }
        run.count("a job outlasts its departed worker");
    }
}

/// A command that waits, one that ends the wait, and a read with its reply while the worker has the job.
const RECORDED: [[&str; 4]; 4] = [
    ["BLMOVE #l #own LEFT RIGHT 0", "RPUSH #l job", "LLEN #own", ":1"],
    ["BRPOPLPUSH #l #own 0", "RPUSH #l job", "LLEN #own", ":1"],
    [GROUP.wait, "XADD # 1-1 f job", "XREADGROUP GROUP g new STREAMS # >", "(nil)"],
    [
        "XREADGROUP GROUP g old NOACK BLOCK 0 STREAMS # >",
        "XADD # 1-1 f job",
        "XREADGROUP GROUP g new STREAMS # >",
        "(nil)",
    ],
];

/// The same for pops that leave no record.
const PLAIN: [[&str; 4]; 2] = [
    ["BLPOP #l 0", "RPUSH #l job", "LLEN #l", ":0"],
    ["BZPOPMIN #l 0", "ZADD #l 1 job", "ZCARD #l", ":0"],
];

/// Returns the worker's connection and its node if it has got the job.
async fn receive_job(run: &Run, wait: &str, push: &str) -> Option<(EndId, usize)> {
    let (mut worker, mut producer) = (run.connect().await, run.connect().await);
    let id = worker.id;
    worker.attempt(&fill_in(GROUP.prepare, id)).await?;
    worker.send(&[fill_in(wait, id)]);
    run.cluster.sleep(fastrand::u64(..100 * MS + 8 * run.swarm.latency.1)).await;
    producer.send(&[fill_in(push, id)]);
    // The push may fail, so the job may never come.
    worker.needs_excuses = false;
    worker.timeout = SECOND;
    worker.receive().await.ok().filter(|reply| !is_refusal(reply))?;
    Some((id, worker.node))
}

pub async fn keep_received_jobs(run: &Run) {
    let mut checks = Vec::new();
    let may_cut_power = run.swarm.strikes.iter().any(|it| it.0 == Strike::PowerCut);
    while !run.is_healed() {
        let [wait, push, read, expected] =
            if fastrand::bool() { any(&PLAIN) } else { any(&RECORDED) };
        if let Some((worker, node)) = receive_job(run, wait, push).await {
            checks.push((fill_in(read, worker), expected));
            if may_cut_power && !run.is_healed() {
                strike_at(run, Strike::PowerCut, node).await;
            }
        }
        run.rest(fastrand::u64(..SECOND)).await;
    }
    run.await_calm().await;
    for (read, expected) in checks {
        assert_eq!(insist(run, &read).await, expected, "a received job returns: {read}");
        run.count("a received job stays with its worker");
    }
}
