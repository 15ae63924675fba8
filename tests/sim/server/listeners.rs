//! Redis clients that wait for what others do: subscribers, caches and workers.

use super::Run;
use super::client::Lost;
use super::cluster::{TIMEOUT, Task, join};
use super::excuses::{Complaint, Harm, is_refusal};
use super::operator::{await_applied, insist};
use super::plan::any;
use super::tcp::EndId;
use crate::world::{MS, Micros, SECOND};
use std::cell::{Cell, RefCell};
use std::collections::BTreeSet;

/// How often a client that waits looks whether the run is over.
const LOOK_EVERY: Micros = 200 * MS;

struct Produced {
    number: usize,
    sent_at: Micros,
    acknowledged_at: Micros,
}

/// Sends one command after the other, with a rising number for `#`. Returns the acknowledged ones.
async fn produce(run: &Run, templates: &[&str]) -> Vec<Produced> {
    let (mut acknowledged, mut client) = (Vec::new(), run.connect().await);
    for number in (0..).take_while(|_| !run.is_healed()) {
        let sent_at = run.cluster.now();
        if client.attempt(&any(templates).replace('#', &number.to_string())).await.is_some() {
            let acknowledged_at = run.cluster.now();
            acknowledged.push(Produced { number, sent_at, acknowledged_at });
        } else {
            client = run.connect().await;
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

struct Subscription {
    node: usize,
    connection: EndId,
    since: Micros,
    /// Each number with the time of its arrival.
    received: Vec<(usize, Micros)>,
    closed_at: Option<Micros>,
}

impl Subscription {
    async fn listen(run: &Run, topic: &Topic) -> Option<Subscription> {
        let mut client = run.connect().await;
        client.attempt(any(topic.subscribe)).await?;
        let (since, mut received) = (run.cluster.now(), Vec::new());
        client.timeout = LOOK_EVERY;
        client.is_listening = true;
        let closed_at = loop {
            match client.receive().await {
                Ok(error) if is_refusal(&error) => {}
                Ok(message) => received.push((last_number(&message), run.cluster.now())),
                Err(Lost::TimedOut) if !run.is_calm() => {}
                Err(lost) => break (lost == Lost::Closed).then(|| run.cluster.now()),
            }
        };
        Some(Subscription { node: client.node, connection: client.id, since, received, closed_at })
    }

    fn check(&self, run: &Run, published: &[Produced]) {
        let Subscription { node, connection, since, ref received, closed_at } = *self;
        let numbers = BTreeSet::from_iter(received.iter().map(|it| it.0));
        assert_eq!(numbers.len(), received.len(), "a message came twice: {received:?}");
        let due: Vec<_> = published.iter().filter(|it| it.sent_at > since).collect();
        let mut heard = received.iter().filter(|it| due.iter().any(|due| due.number == it.0));
        for Produced { number, acknowledged_at, .. } in &due {
            let silent_until = match (heard.next(), closed_at) {
                (Some((next, at)), _) if next == number => *at,
                (None, Some(at)) => at,
                (next, _) => {
                    panic!("the subscriber c{connection} misses {number}, and gets {next:?}")
                }
            };
            let during = *acknowledged_at..silent_until;
            run.cluster.demand_excuse(&Complaint { harm: Harm::Silence, node, connection, during });
        }
    }
}

/// A subscriber gets each message once, in order and soon, or loses its connection.
pub async fn publish_and_subscribe(run: &Run) {
    let (mut published, subscriptions) = (Vec::new(), RefCell::new(Vec::new()));
    let topic =
        if run.plan.has_notifications && fastrand::bool() { NOTIFICATIONS } else { MESSAGES };
    let subscribe = async || {
        while !run.is_calm() {
            let subscription = Subscription::listen(run, &topic).await;
            subscriptions.borrow_mut().extend(subscription);
        }
    };
    let publish = async { published = produce(run, &topic.publish).await };
    join(vec![Box::pin(subscribe()), Box::pin(subscribe()), Box::pin(publish)]).await;
    for subscription in subscriptions.take() {
        subscription.check(run, &published);
        if !subscription.received.is_empty() {
            run.count(&format!("a subscriber has all {}", topic.name));
        }
    }
}

/// A subscription holds from its arrival at the node, so its client need not wait for the reply.
pub async fn subscribe_without_waiting(run: &Run) {
    let subscribe = async || {
        let (mut subscriber, mut publisher) = (run.connect().await, run.connect().await);
        let (channel, node) = (format!("result:{}", subscriber.id), subscriber.node);
        // A node that has only just started would hold the commands.
        subscriber.attempt("EXISTS unused").await?;
        publisher.attempt("PING").await?;
        let channels = &["unused", &channel][fastrand::usize(..2)..];
        let earlier = any(&[None, None, Some("EXISTS unused"), Some("DEL unused")]);
        if let Some(line) = earlier {
            subscriber.send(&[line]);
        }
        for channel in channels {
            subscriber.send(&[format!("{} {channel}", any(&["SUBSCRIBE", "PSUBSCRIBE"]))]);
            run.cluster.sleep(run.swarm.latency.1).await;
        }
        publisher.attempt(&format!("PUBLISH {channel} 1")).await?;
        subscriber.timeout = TIMEOUT;
        for _ in earlier.iter().chain(channels) {
            subscriber.receive().await.ok().filter(|it| !is_refusal(it))?;
        }
        publisher.attempt(&format!("PUBLISH {channel} 2")).await?;
        let first = subscriber.receive().await.ok().filter(|it| !is_refusal(it))?;
        assert!(
            last_number(&first) == 1,
            "a subscription at raft-{node} begins late, with {first}"
        );
        Some(())
    };
    while !run.is_healed() {
        if subscribe().await.is_some() {
            run.count("a subscription holds from its arrival");
        }
        run.rest(fastrand::u64(..200 * MS)).await;
    }
}

/// A client that tracks a key keeps its value until the node invalidates it.
pub async fn cache(run: &Run) {
    let (mut client, mut cached) = (run.connect().await, None);
    let mut is_tracking = false;
    while !run.is_calm() {
        let step = async {
            client.timeout = LOOK_EVERY;
            client.is_listening = cached.is_some();
            if !is_tracking {
                client.attempt("HELLO 3").await.ok_or(Lost::Closed)?;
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
        assert_eq!(cached, run.connect_to(0).ask("GET s0").await, "a cache is stale for good");
        run.count("a cache is right");
    }
}

/// Workers wait without a timeout. With `next-pop` they leave at any moment, and with `delivered` after
/// a job. Every job of a protected queue reaches one, and Sidekiq's jobs need no setting.
pub async fn work_on_protected_queue(run: &Run) {
    let is_of_sidekiq = fastrand::bool();
    let needs_pop = !is_of_sidekiq && fastrand::bool();
    let leaves = || !run.is_healed() && fastrand::u8(..20) == 0;
    let (push, pop) = if is_of_sidekiq {
        (r#"LPUSH queue:a {"class":"Mail","jid":"a:#:"}"#, "BRPOP queue:a 0")
    } else {
        let rule = if needs_pop { "next-pop" } else { "delivered" };
        insist(run, &format!("QUEUES PROTECT {rule}:jobs")).await;
        // A node protects only the pops that it gets after it has learned of the setting.
        await_applied(run).await;
        ("LPUSH jobs #", "BRPOP jobs 0")
    };
    let pops_in_flight = any(&[1, 1, 2, 8]);
    let (received, is_over) = (RefCell::new(BTreeSet::new()), Cell::new(false));
    let take = |job: &str| received.borrow_mut().insert(last_number(job));
    let work = async || {
        while !is_over.get() {
            let mut client = run.connect().await;
            client.timeout = fastrand::u64(10 * MS..LOOK_EVERY);
            client.is_listening = true;
            client.send(&vec![pop; pops_in_flight]);
            while !(is_over.get() || needs_pop && leaves()) {
                match client.receive().await {
                    Ok(job) if job.starts_with('[') => {
                        take(&job);
                        if leaves() {
                            break;
                        }
                        client.send(&[pop]);
                    }
                    Err(Lost::TimedOut) => {}
                    _ => break,
                }
            }
            // A worker that closes in order has run all the jobs that it has read.
            (client.timeout, client.needs_excuses, client.login) = (0, false, None);
            while let Ok(reply) = client.receive().await {
                if reply.starts_with('[') {
                    take(&reply);
                }
            }
        }
    };
    let check = async {
        let pushes = produce(run, &[push]).await;
        let mut jobs: Vec<_> = pushes.iter().map(|it| it.number).collect();
        run.await_calm().await;
        let deadline = run.cluster.now() + 15 * SECOND;
        while !jobs.is_empty() {
            assert!(run.cluster.now() < deadline, "workers wait, and never get the jobs {jobs:?}");
            run.cluster.sleep(LOOK_EVERY).await;
            jobs.retain(|job| !received.borrow().contains(job));
        }
        run.count("workers have all jobs");
        if pops_in_flight > 1 {
            run.count("workers with overlapping pops have all jobs");
        }
        is_over.set(true);
    };
    let tasks: Vec<Task<'_>> = vec![Box::pin(work()), Box::pin(work()), Box::pin(check)];
    join(tasks).await;
}
