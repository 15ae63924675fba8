//! A client that waits gets its element. Each key gets only one, so no later push hides a lost wake-up.

use super::Run;
use super::cluster::TIMEOUT;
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
        let (key, is_faultless) = (format!("awaited:{number}"), run.is_faultless());
        let [wait, push] = PAIRS[fastrand::usize(..PAIRS.len())].map(|it| it.replace('#', &key));
        let (mut waiter, mut pusher) = (run.connect().await, run.connect().await);
        waiter.timeout = TIMEOUT;
        waiter.send(&[&wait]);
        let is_race = fastrand::bool();
        let delay = if is_race { fastrand::u64(..4 * run.swarm.latency.1) } else { BLOCKED_AFTER };
        run.cluster.sleep(delay).await;
        let mut lines = vec![push];
        if is_faultless && !is_race {
            lines.push(format!("DEL {key}"));
        }
        pusher.send(&lines);
        if !pusher.receive().await.is_ok_and(|reply| !reply.starts_with('-')) {
            continue;
        }
        match waiter.receive().await {
            Ok(reply) if !reply.starts_with('-') => {
                assert!(reply.contains("element"), "{wait} gets {reply}");
                run.count("a waiter gets its element");
            }
            failure => assert!(!is_faultless, "{wait} fails without a fault: {failure:?}"),
        }
    }
}
