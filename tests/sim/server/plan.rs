//! What a random run draws beyond its `Swarm`: the flags of the nodes, and the work of their operator.

use super::logins::PASSWORD;
use super::store::STORE_BYTES_MAX;
use crate::faults::{Strike, Swarm};
use crate::world::{Micros, SECOND};
use raftkv_kv::{FeatureLevel, NEWEST_LEVEL};

/// How the user `default` gets its password.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Password {
    Never,
    ByFlag,
    ByCommand,
    /// By a command, while clients work.
    Midway,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Memory {
    Ample,
    /// One voter has far less than the others.
    Unequal,
    FullStore,
    Eviction,
    /// See `full_indexes.rs`.
    FullIndexes,
}

#[derive(Debug)]
pub struct Plan {
    pub password: Password,
    pub memory: Memory,
    /// The previous release's level is raised midway.
    pub first_level: FeatureLevel,
    pub changes_users: bool,
    pub changes_members: bool,
    pub has_notifications: bool,
    /// The only node whose clock may jump. `None`: that of any node may.
    pub bad_clock: Option<usize>,
    pub request_timeout: Micros,
    snapshot_log_bytes: &'static str,
    leader_priority: &'static str,
    /// One bit for each node: whether it has `appendfsync everysec`.
    everysec: u8,
}

pub fn any<T: Copy>(choices: &[T]) -> T {
    choices[fastrand::usize(..choices.len())]
}

/// Only a cluster whose nodes all have the setting commits from memory. One that then loses a disk
/// while all other voters crash would wait for ever.
fn draw_everysec(swarm: &Swarm, seed: u64) -> u8 {
    let mut rng = fastrand::Rng::with_seed(!seed);
    let nodes = rng.u8(..) | if rng.u8(..3) == 0 { u8::MAX } else { 0 };
    let loses_disks = swarm.strikes.iter().any(|(strike, _)| *strike == Strike::Wipe);
    if loses_disks && swarm.nodes > 1 { nodes & !1 } else { nodes }
}

/// Such a run is slow, so only every eighth seed may be one.
fn with_full_indexes(memory: Memory, seed: u64) -> Memory {
    if memory == Memory::Ample && seed % 8 == 5 { Memory::FullIndexes } else { memory }
}

impl Plan {
    pub fn draw(swarm: &Swarm, seed: u64) -> Plan {
        let password = any(&[Password::ByFlag, Password::ByCommand, Password::Midway]);
        let memory = any(&[Memory::Unequal, Memory::FullStore, Memory::Eviction]);
        Plan {
            password: any(&[Password::Never, password]),
            memory: with_full_indexes(any(&[Memory::Ample, memory]), seed),
            first_level: NEWEST_LEVEL - any(&[0, 0, 0, 0, 0, 0, 0, 0, 0, 1]),
            changes_users: fastrand::u8(..3) == 0,
            changes_members: swarm.nodes > 1 && fastrand::u8(..4) == 0,
            has_notifications: fastrand::bool(),
            bad_clock: (fastrand::u8(..3) > 0).then(|| fastrand::usize(..swarm.nodes as usize)),
            request_timeout: any(&[SECOND, 5 * SECOND]),
            snapshot_log_bytes: any(&["16KiB", "1MiB"]),
            leader_priority: any(&["1", "1", "raft-0=0", "raft-1=3,raft-2=2"]),
            everysec: draw_everysec(swarm, seed),
        }
    }

    /// Whether there may be elections without a fault.
    pub fn moves_leader(&self) -> bool {
        self.changes_members || self.leader_priority != "1"
    }

    pub fn holds_everywhere(&self) -> bool {
        self.everysec == u8::MAX
    }

    pub fn is_small(&self, node: usize) -> bool {
        (self.memory == Memory::Unequal && node == 1) || self.memory == Memory::FullIndexes
    }

    pub fn flags(&self, swarm: &Swarm, node: usize) -> Vec<String> {
        let timeout = format!("{}s", self.request_timeout / SECOND);
        let store_bytes = STORE_BYTES_MAX.to_string();
        let leases = if swarm.follower_leases { "all" } else { "on" };
        let mut flags = vec![
            ["--lease-reads", if swarm.lease_reads { leases } else { "off" }],
            ["--leader-priority", self.leader_priority],
            ["--snapshot-log-bytes", self.snapshot_log_bytes],
            ["--appendfsync", if self.everysec >> node & 1 == 1 { "everysec" } else { "always" }],
            ["--request-timeout", &timeout],
            ["--notify-keyspace-events", if self.has_notifications { "KEA" } else { "Ex" }],
            ["--memory-limit", if self.is_small(node) { "96MiB" } else { "1GiB" }],
        ];
        // A new member needs the password to join.
        let joins = node >= swarm.nodes as usize;
        if self.password == Password::ByFlag || (joins && self.password != Password::Never) {
            flags.push(["--requirepass", PASSWORD]);
        }
        if self.memory == Memory::Eviction {
            flags.extend([["--store-bytes-max", &store_bytes], ["--evictable", "0:filler:*"]]);
        }
        // The restart of a single node ends the operator's `CONFIG SET`.
        if self.memory == Memory::FullStore && swarm.nodes == 1 {
            flags.push(["--store-bytes-max", &store_bytes]);
        }
        flags.iter().flatten().map(|it| it.to_string()).collect()
    }
}
