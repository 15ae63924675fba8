//! A client that waits gets its element. Each key gets only one, so no later push hides a lost wake-up.

use super::Run;
use super::cluster::TIMEOUT;
use super::excuses::is_refusal;
use crate::world::{MS, Micros};

/// Without faults, a command has begun to wait after this time.
const BLOCKED_AFTER: Micros = 400 * MS;

/// A command that waits for the key `#`, and one that ends the wait.
const PAIRS: [[&str; 2]; 6] = [
    ["BLPOP unused # 0", "RPUSH # element"],
    ["BRPOP # 0", "EVAL return(redis.call('lpush',KEYS[1],'element')) 1 #"],
    ["BLMOVE # moved LEFT RIGHT 0", "LPUSH # element"],
    ["BLMPOP 0 1 # LEFT", "LPUSH # element"],
    ["BZPOPMAX # 0", "ZADD # 1 element"],
    ["XREAD BLOCK 0 STREAMS # 0", "XADD # 1-1 f element"],
];

pub async fn wait_for_elements(run: &Run) {
    for number in (0..).take_while(|_| !run.is_healed()) {
        let key = format!("awaited:{number}");
        // A waiter is served before the next command, except after an election.
        let is_served_first = run.swarm.strikes.is_empty() && !run.plan.moves_leader();
        let [wait, push] = PAIRS[fastrand::usize(..PAIRS.len())].map(|it| it.replace('#', &key));
        let (mut waiter, mut pusher) = (run.connect().await, run.connect().await);
        waiter.timeout = TIMEOUT;
        waiter.send(&[&wait]);
        let is_race = fastrand::bool();
        let delay = if is_race { fastrand::u64(..4 * run.swarm.latency.1) } else { BLOCKED_AFTER };
        run.cluster.sleep(delay).await;
        let mut lines = vec![push];
        if is_served_first && !is_race {
            lines.push(format!("DEL {key}"));
        }
        pusher.send(&lines);
        if !pusher.receive().await.is_ok_and(|reply| !reply.starts_with('-')) {
            continue;
        }
        if let Ok(reply) = waiter.receive().await
            && !is_refusal(&reply)
        {
            assert!(reply.contains("element"), "{wait} gets {reply}");
            run.count("a waiter gets its element");
        }
    }
}
