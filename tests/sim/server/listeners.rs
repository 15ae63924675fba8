//! Redis clients that wait for what others do: subscribers, caches and workers.

use super::Run;
use super::client::Lost;
use super::cluster::{Task, join};
use crate::world::{MS, Micros, SECOND};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

/// How often a client that waits looks whether the run is over.
const LOOK_EVERY: Micros = 200 * MS;

/// Sends one command after the other, with a rising number for `#`. Returns the acknowledged numbers,
/// each with the time of its sending.
async fn produce(run: &Run, templates: &[&str]) -> Vec<(usize, Micros)> {
    let (mut acknowledged, mut client) = (Vec::new(), run.connect().await);
    for number in (0..).take_while(|_| !run.is_healed()) {
        let (template, sent_at) =
            (templates[fastrand::usize(..templates.len())], run.cluster.now());
        match client.try_ask(&template.replace('#', &number.to_string())).await {
            Ok(reply) if reply.starts_with(':') => acknowledged.push((number, sent_at)),
            _ => client = run.connect().await,
        }
        run.cluster.sleep(fastrand::u64(..100 * MS)).await;
    }
    acknowledged
}

fn last_number(reply: &str) -> usize {
    let number = reply.rsplit([' ', ':', ']']).find_map(|it| it.parse().ok());
    number.unwrap_or_else(|| panic!("{reply} has no number"))
}

/// Commands that publish a number, and commands that subscribe to those numbers.
struct Topic {
    name: &'static str,
    publish: [&'static str; 2],
    subscribe: &'static [&'static str],
}

const MESSAGES: Topic = Topic {
    name: "messages",
    publish: [
        "PUBLISH news #",
        "EVAL redis.call('incr','count')return(redis.call('publish','news',#)) 0",
    ],
    subscribe: &["SUBSCRIBE news", "PSUBSCRIBE n*"],
};
const NOTIFICATIONS: Topic = Topic {
    name: "notifications",
    publish: ["INCR noted:#", "EVAL return(redis.call('sadd',KEYS[1],'m')) 1 noted:#"],
    subscribe: &["PSUBSCRIBE __keyspace@0__:noted:*"],
};

/// A subscriber gets each message once and in order, or loses its connection.
pub async fn publish_and_subscribe(run: &Run) {
    let (mut published, mut subscriptions) = (Vec::new(), Vec::new());
    let topic = if run.has_notifications && fastrand::bool() { NOTIFICATIONS } else { MESSAGES };
    let subscribe = async {
        while !run.is_calm() {
            let mut client = run.connect().await;
            let line = topic.subscribe[fastrand::usize(..topic.subscribe.len())];
            if !client.try_ask(line).await.is_ok_and(|reply| reply.starts_with('[')) {
                continue;
            }
            let (since, mut received) = (run.cluster.now(), Vec::new());
            client.timeout = LOOK_EVERY;
            let is_open = loop {
                match client.receive().await {
                    Ok(message) => received.push(last_number(&message)),
                    Err(Lost::TimedOut) if !run.is_calm() => {}
                    Err(lost) => break lost == Lost::TimedOut,
                }
            };
            subscriptions.push((since, received, is_open));
        }
    };
    join(vec![
        Box::pin(subscribe),
        Box::pin(async { published = produce(run, &topic.publish).await }),
    ])
    .await;
    for (since, mut received, is_open) in subscriptions {
        assert_eq!(
            BTreeSet::from_iter(&received).len(),
            received.len(),
            "a message came twice: {received:?}"
        );
        assert!(is_open || !run.swarm.strikes.is_empty(), "a subscriber is closed without a fault");
        let mut due: Vec<usize> =
            published.iter().filter(|it| it.1 > since).map(|it| it.0).collect();
        received.retain(|it| due.contains(it));
        due.truncate(if is_open { due.len() } else { received.len() });
        assert_eq!(received, due, "a subscriber gets each message in order");
        if !due.is_empty() {
            run.count(&format!("a subscriber has all {}", topic.name));
        }
    }
}

/// A client that tracks a key keeps its value until the node invalidates it.
pub async fn cache(run: &Run) {
    let (mut client, mut cached) = (run.connect().await, None);
    let mut is_tracking = false;
    while !run.is_calm() {
        let step = async {
            client.timeout = LOOK_EVERY;
            if !is_tracking {
                client.try_ask("HELLO 3").await?;
                is_tracking = client.try_ask("CLIENT TRACKING ON").await? == "+OK";
            } else if cached.is_none() {
                let mut reply = client.try_ask("GET s0").await?;
                // As Redis advises, a value is not cached if an invalidation has come before it.
                let is_valid = !reply.starts_with(['>', '-']);
                while reply.starts_with(">[") {
                    reply = client.receive().await?;
                }
                cached = is_valid.then_some(reply);
            } else if let message @ (Ok(_) | Err(Lost::Closed)) = client.receive().await {
                assert!(message?.starts_with(">[invalidate"));
                cached = None;
            }
            Ok::<_, Lost>(())
        };
        if step.await.is_err() {
            (client, cached, is_tracking) = (run.connect().await, None, false);
        }
    }
    if let Some(cached) = cached {
        assert_eq!(cached, run.cluster.connect(0).ask("GET s0").await, "a cache is stale for good");
        run.count("a cache is right");
    }
}

/// Workers wait without a timeout. With `next-pop` they leave at any moment, and with `delivered` after
/// a job. Every job of a protected queue reaches one.
pub async fn work_on_protected_queue(run: &Run) {
    let needs_pop = fastrand::bool();
    let protect =
        format!("QUEUES PROTECT {}:jobs", if needs_pop { "next-pop" } else { "delivered" });
    let leaves = || !run.is_healed() && fastrand::u8(..20) == 0;
    while !run.connect().await.try_ask(&protect).await.is_ok_and(|reply| !reply.starts_with('-')) {}
    // A node protects only the pops that it gets after it has learned of the setting.
    for node in 0..run.cluster.nodes.len() {
        let knows = async || {
            let mut client = run.cluster.connect(node);
            client.timeout = SECOND;
            client.try_ask("QUEUES LIST").await.is_ok_and(|reply| reply.contains("jobs"))
        };
        run.cluster.await_condition("every node knows the protected queue", knows).await;
    }
    let (received, is_over) = (RefCell::new(BTreeSet::new()), Cell::new(false));
    let work = async || {
        while !is_over.get() {
            let mut client = run.connect().await;
            client.timeout = fastrand::u64(10 * MS..LOOK_EVERY);
            client.send(&["BRPOP jobs 0"]);
            while !(is_over.get() || needs_pop && leaves()) {
                match client.receive().await {
                    Ok(job) if job.starts_with('[') => {
                        received.borrow_mut().insert(last_number(&job));
                        if leaves() {
                            break;
                        }
                        client.send(&["BRPOP jobs 0"]);
                    }
                    Err(Lost::TimedOut) => {}
                    _ => break,
                }
            }
        }
    };
    let check = async {
        let mut jobs = produce(run, &["LPUSH jobs #"]).await;
        run.await_calm().await;
        let deadline = run.cluster.now() + 15 * SECOND;
        while !jobs.is_empty() {
            assert!(run.cluster.now() < deadline, "workers wait, and never get the jobs {jobs:?}");
            run.cluster.sleep(LOOK_EVERY).await;
            jobs.retain(|(job, _)| !received.borrow().contains(job));
        }
        run.count("workers have all jobs");
        is_over.set(true);
    };
    let tasks: Vec<Task<'_>> = vec![Box::pin(work()), Box::pin(work()), Box::pin(check)];
    join(tasks).await;
}
