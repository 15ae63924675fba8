//! Clients of etcd's API: writers and readers, a watcher, and the owner of a lease.

use super::Run;
use super::client::Lost;
use super::grpc::{Grpc, message, number, parts};
use super::journal::{last_tag, tag};
use super::logins::PASSWORD;
use super::oracle::Outcome;
use super::plan::Password;
use crate::world::{MS, Micros, SECOND};

/// How late a lease may end under a steady leader, even if its disk is slow.
const LEASE_DELAY_MAX: Micros = SECOND;

async fn connect(run: &Run) -> Grpc<'_> {
    loop {
        let mut grpc = Grpc::over(run.connect().await);
        grpc.client.login = None;
        if run.plan.password == Password::Never {
            return grpc;
        }
        let login = message(&[(1, b"default"), (2, PASSWORD.as_bytes())], &[]);
        if let Ok(Some(answer)) = grpc.call("Auth/Authenticate", &login).await {
            grpc.token = Some(String::from_utf8_lossy(parts(&answer, 2)[0]).into_owned());
            return grpc;
        }
    }
}

/// The oracle gets the Redis command that does the same. Calls have no order, so each counts as a
/// connection of its own.
pub async fn put_and_get(run: &Run) {
    let mut grpc = connect(run).await;
    while !run.is_healed() {
        let (key, writes) = (["s0", "watched"][fastrand::usize(..2)], fastrand::bool());
        let connection = usize::MAX - run.history.borrow().len();
        let (operation, lines) = run
            .begin(connection, &if writes { format!("SET {key} #") } else { format!("GET {key}") });
        run.cluster.tell(|| {
            format!("c{} > raft-{}: gRPC for {lines:?}", grpc.client.id, grpc.client.node)
        });
        let answer = if writes {
            grpc.call(
                "KV/Put",
                &message(&[(1, key.as_bytes()), (2, tag(operation).as_bytes())], &[]),
            )
            .await
        } else {
            grpc.call("KV/Range", &message(&[(1, key.as_bytes())], &[])).await
        };
        match answer {
            Ok(Some(answer)) => {
                let value = parts(&answer, 2)
                    .first()
                    .map(|pair| String::from_utf8_lossy(parts(pair, 5)[0]));
                let reply = if writes { "+OK" } else { value.as_deref().unwrap_or("(nil)") };
                let (replies, at) = (vec![reply.to_owned()], run.cluster.now());
                run.history.borrow_mut()[operation].outcome = Outcome::Done { replies, at };
            }
            Err(Lost::TimedOut) => {
                grpc.cancel();
                run.abandon(grpc.client.node, [operation]).await;
            }
            Ok(None) | Err(Lost::Closed) => grpc = connect(run).await,
        }
        run.cluster.sleep(fastrand::u64(..=4 * run.swarm.think)).await;
    }
}

/// A watch that resumes at any node after its last revision has every change once, unless it is told
/// that the history is gone.
pub async fn watch(run: &Run) {
    let (mut seen, mut next_revision, mut is_compacted) = (Vec::new(), 1, false);
    while !is_compacted {
        let mut grpc = connect(run).await;
        grpc.client.timeout = 500 * MS;
        grpc.client.is_listening = true;
        let create = message(&[(1, b"watched")], &[(3, next_revision)]);
        let mut answer = grpc.call("Watch/Watch", &message(&[(1, &create)], &[])).await;
        loop {
            match &answer {
                Ok(Some(response)) if number(response, 5) > 0 => {
                    is_compacted = true;
                    break;
                }
                Ok(Some(response)) => {
                    for pair in parts(response, 11).into_iter().map(|event| parts(event, 2)[0]) {
                        seen.extend(last_tag(parts(pair, 5)[0]));
                        next_revision = number(pair, 3) + 1;
                    }
                }
                Err(Lost::TimedOut) if !run.is_calm() => {}
                _ => break,
            }
            answer = grpc.next_answer().await;
        }
        if answer == Err(Lost::TimedOut) {
            break;
        }
    }
    let mut written = run.cluster.journal.borrow().tags.clone();
    written.retain(|it| run.history.borrow()[*it].lines[0].starts_with("SET watched"));
    written.truncate(if is_compacted { seen.len() } else { written.len() });
    assert_eq!(seen, written, "a watch has every change once");
    if !is_compacted && !seen.is_empty() {
        run.count("a watch has all changes");
    }
}

/// A lease never ends early, and on time unless a fault other than a slow disk strikes meanwhile.
pub async fn own_leases(run: &Run) {
    let cluster = &run.cluster;
    for id in (1..).take_while(|_| !run.is_healed()) {
        let (mut grpc, seconds) = (connect(run).await, fastrand::u64(1..=2));
        grpc.client.timeout = 2 * SECOND;
        let mut sent_at = cluster.now();
        let Ok(Some(_)) =
            grpc.call("Lease/LeaseGrant", &message(&[], &[(1, seconds), (2, id)])).await
        else {
            continue;
        };
        for _ in 0..fastrand::u8(..3) {
            cluster.sleep(fastrand::u64(..seconds * SECOND)).await;
            let now = cluster.now();
            match grpc.call("Lease/LeaseKeepAlive", &message(&[], &[(1, id)])).await {
                Ok(Some(answer)) if number(&answer, 3) > 0 => sent_at = now,
                _ => break,
            }
        }
        let (due_at, ended_at) =
            (cluster.now() + seconds * SECOND, || cluster.journal.borrow().leases[&id]);
        let has_ended = async || {
            let is_steady = run.disturbed_at() < sent_at;
            assert!(
                !is_steady || cluster.now() < due_at + LEASE_DELAY_MAX,
                "lease {id} outlives {due_at} µs"
            );
            ended_at().is_some()
        };
        cluster.await_condition("the end of a lease", has_ended).await;
        assert!(
            ended_at() >= Some(sent_at + seconds * SECOND),
            "lease {id} ends early, at {:?}",
            ended_at()
        );
        if run.disturbed_at() < sent_at {
            run.count("a lease ends on time");
        }
    }
}
