//! The store reaches its limit. It then refuses growth or evicts a cache, and the oracle sees to it that
//! the other keys stay.

use super::Run;
use super::excuses::Event;
use super::full_indexes;
use super::operator::{await_applied, insist};
use super::plan::Memory;
use crate::world::SECOND;

pub const STORE_BYTES_MAX: usize = 256 * 1024;
/// A quarter of the margin that eviction keeps free.
const VALUE_BYTES: usize = STORE_BYTES_MAX / 32;
/// Together they take twice the limit.
const FILLERS: usize = 64;

pub async fn reach_limit(run: &Run) {
    match run.plan.memory {
        Memory::FullStore => fill_and_empty(run).await,
        Memory::Eviction => {
            if fill(run).await * VALUE_BYTES > STORE_BYTES_MAX {
                run.count("a cache is evicted");
            }
        }
        Memory::FullIndexes => full_indexes::fill_and_drop(run).await,
        Memory::Ample | Memory::Unequal => {}
    }
}

/// Returns the number of acknowledged values.
async fn fill(run: &Run) -> usize {
    let (mut client, mut acknowledged) = (run.connect().await, 0);
    for number in (0..FILLERS).take_while(|_| !run.is_healed()) {
        client.timeout = 2 * SECOND;
        match client.try_ask(&format!("SET filler:{number} {}", "v".repeat(VALUE_BYTES))).await {
            Ok(reply) if reply == "+OK" => acknowledged += 1,
            Ok(reply) if reply.starts_with("-OOM") => run.count("a full store refuses a write"),
            _ => client = run.connect().await,
        }
        let bytes = run.cluster.journal.borrow().state.store().bytes();
        assert!(bytes < STORE_BYTES_MAX * 5 / 4, "the store outgrows its limit: {bytes} bytes");
    }
    acknowledged
}

async fn fill_and_empty(run: &Run) {
    insist(run, &format!("CONFIG SET maxmemory {STORE_BYTES_MAX}")).await;
    let _full = run.cluster.begin_event(Event::FullStore);
    fill(run).await;
    run.rest(fastrand::u64(..SECOND)).await;
    let keys: Vec<_> = (0..FILLERS).map(|it| format!("filler:{it}")).collect();
    insist(run, &format!("DEL {}", keys.join(" "))).await;
    await_applied(run).await;
}

/// After the faults, every node has the limit that the operator has set.
pub async fn check_setting(run: &Run) {
    for node in (0..run.members.get()).filter(|_| run.plan.memory == Memory::FullStore) {
        let setting = run.connect_to(node).ask("CONFIG GET maxmemory").await;
        assert_eq!(setting, format!("[maxmemory {STORE_BYTES_MAX}]"), "at raft-{node}");
    }
}
