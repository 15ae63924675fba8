//! Keys expire on time at every node, unless half of the clocks are wrong or out of reach. With
//! one wrong clock, they may then expire late, but not early.

use super::Run;
use super::excuses::Event;
use super::operator::insist;
use super::plan::any;
use crate::world::{MS, Micros, SECOND};
use std::collections::BTreeSet;

/// Expiry times are whole milliseconds.
const ROUNDING: Micros = 2 * MS;
/// A minority of wrong clocks may move the time by 250 ms and a round trip (docs/internals/clocks.md).
const CORRECTION_ERROR: Micros = 320 * MS;
/// Longer than a run, and shorter than the largest jump of a clock.
const SESSION: Micros = 3600 * SECOND;

#[derive(Debug)]
struct Key {
    name: String,
    lifetime: Micros,
    sent_at: Micros,
    acknowledged_at: Micros,
}

/// By how much the key may miss its time. `None`: the cluster could not know the time.
fn tolerance(run: &Run, key: &Key) -> Option<Micros> {
    let cluster = &run.cluster;
    let has_wrong_clock = |since| {
        cluster
            .events(&(since..cluster.now()))
            .iter()
            .any(|it| matches!(it.0, Event::WrongClock(_)))
    };
    if !has_wrong_clock(0) {
        return Some(ROUNDING);
    }
    let events = cluster.events(&(key.sent_at..cluster.now()));
    let doubtful = events.iter().filter_map(|(event, _)| match event {
        Event::WrongClock(node) | Event::Fault(node) | Event::PlannedStop(node) => Some(node),
        _ => None,
    });
    let is_minority = 2 * BTreeSet::from_iter(doubtful).len() < cluster.initial_members;
    let is_known = is_minority || !has_wrong_clock(key.sent_at);
    is_known.then_some(CORRECTION_ERROR)
}

async fn create(run: &Run, lifetime: Micros) -> Option<Key> {
    let mut client = run.connect().await;
    let (name, sent_at) = (format!("expiring:{}", client.id), run.cluster.now());
    let template = any(&["SET # 1 PX ?", "EVAL return(redis.call('psetex',KEYS[1],?,1)) 1 #"]);
    client
        .attempt(&template.replace('#', &name).replace('?', &(lifetime / MS).to_string()))
        .await?;
    Some(Key { name, lifetime, sent_at, acknowledged_at: run.cluster.now() })
}

/// Returns whether a later look may show more.
async fn look(run: &Run, key: &Key) -> bool {
    let mut client = run.connect().await;
    let (node, asked_at) = (client.node, run.cluster.now());
    let Some(reply) = client.attempt(&format!("PTTL {}", key.name)).await else { return true };
    let Some(tolerance) = tolerance(run, key) else { return false };
    let earliest = (key.sent_at + key.lifetime).saturating_sub(tolerance);
    let latest = key.acknowledged_at + key.lifetime + tolerance;
    let left = if reply == ":-2" { 0 } else { MS * reply[1..].parse::<Micros>().expect("a time") };
    let seen = || format!("PTTL is {reply} at raft-{node} at {asked_at} µs for {key:?}");
    assert!(run.cluster.now() + left >= earliest, "a key expires early: {}", seen());
    if reply == ":-2" {
        run.count("a key expires on time");
        return false;
    }
    assert!(asked_at + left <= latest, "a key expires late: {}", seen());
    true
}

/// A slow answer hides a clock's error, so a guess is less exact than a correction.
async fn check_not_early(run: &Run, key: &Key) {
    let reply = insist(run, &format!("PTTL {}", key.name)).await;
    let left = MS * reply[1..].parse::<Micros>().unwrap_or(0);
    let is_early = run.cluster.now() + left + SECOND < key.sent_at + key.lifetime;
    assert!(!is_early, "a guessed time has shortened {key:?} to {reply}");
}

pub async fn expire_keys(run: &Run) {
    let mut sessions = Vec::new();
    loop {
        let is_last = run.is_healed();
        if is_last {
            run.await_calm().await;
        }
        if let Some(lock) = create(run, fastrand::u64(20..400) * MS).await {
            while look(run, &lock).await {
                run.cluster.sleep(fastrand::u64(..lock.lifetime)).await;
            }
        }
        match sessions.last() {
            Some(key) if look(run, key).await => {}
            _ => sessions.extend(create(run, SESSION).await),
        }
        if is_last {
            break;
        }
    }
    if run.plan.bad_clock.is_some() && run.cluster.initial_members >= 3 && !run.plan.changes_members
    {
        for key in &sessions {
            check_not_early(run, key).await;
        }
    }
}
