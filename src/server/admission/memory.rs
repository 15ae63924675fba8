//! How much memory connections make this node keep, and what it does when that is too much.
//!
//! There may be ten thousand connections, and each may take much: incomplete requests, unread
//! answers, watched keys, a queued transaction. Each kind has its own limit. All of them together
//! have `--buffers-bytes-max`, so that no mixture takes more:
//!
//! - Near the limit (`NEAR_PART`) long requests take turns, and each client may have only little
//!   unread. Commands for which the node would keep more are refused as not done.
//! - At the limit, new clients are refused, and the connections that hold most are closed. Members
//!   never are.
//!
//! Allocated memory counts, not what is in it.

use super::Admission;
use super::greediest::{ClosedCount, Holder, greediest, sum};
use crate::config::Config;
use crate::kv::{Failure, FailureCode, SESSIONS_MAX};
use log::{info, warn};
use std::cell::Cell;
use std::fs;
use std::rc::Rc;
use std::time::Instant;

/// What a silent connection takes: its place here and in `net`, and its handler.
pub const CONNECTION_BYTES: usize = 2 * 1024;
/// What a connection to another node takes besides its buffers: names, addresses, its place in
/// several maps.
pub const PEER_BYTES: usize = 4 * 1024;
/// The part of `--buffers-bytes-max` for what clients have this node keep.
const KEPT_PART: usize = 8;
/// Long messages are refused instead of waiting when the calls of etcd's clients take this part.
const CALLS_PART: usize = 2;
/// The part for other nodes' clients.
const PEERS_PART: usize = 4;
/// A node that is no member is not closed for holding less than this when peers hold too much.
const STRANGER_BYTES: usize = 256 * 1024;
/// Memory is short from this part below the limit on.
const NEAR_PART: usize = 8;
/// When connections are closed, this part of the limit becomes free.
const FREED_PART: usize = 16;

/// What all connections have of one kind, in bytes.
pub type Total = Rc<Cell<usize>>;

/// What somebody takes of a total, until it is gone, whatever becomes of its connection.
#[derive(Debug, Default)]
pub struct Charge {
    bytes: usize,
    total: Total,
}

impl Charge {
    pub fn new(total: &Total) -> Self {
        Charge { bytes: 0, total: Rc::clone(total) }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn set(&mut self, bytes: usize) {
        self.total.set(self.total.get() - self.bytes + bytes);
        self.bytes = bytes;
    }

    pub fn add(&mut self, bytes: usize) {
        self.set(self.bytes + bytes);
    }

    pub fn take(&mut self, bytes: usize) {
        self.set(self.bytes - bytes);
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.set(0);
    }
}

/// Whether only nodes that are no members are meant.
#[derive(Debug, Clone, Copy)]
pub struct OnlyStrangers(pub bool);

#[derive(Debug)]
pub struct Memory {
    /// What clients have this node keep: transactions, watched keys, subscriptions, names.
    pub kept: Total,
    /// The state of etcd's connections: calls, streams, header tables, and incomplete messages.
    pub calls: Total,
    /// Everything that connections hold, and the part in `kept`, as of the end of the last turn.
    seen: (usize, usize),
    /// `--buffers-bytes-max`
    max: usize,
    /// The largest `used_memory` of `INFO`, sampled once a second.
    pub peak: usize,
    /// Connections that were closed.
    pub closed: ClosedCount,
    /// Commands that were refused.
    pub refused: u64,
}

impl Memory {
    pub fn new(config: &Config) -> Self {
        Memory {
            kept: Total::default(),
            calls: Total::default(),
            seen: (0, 0),
            max: config.buffers_bytes_max,
            peak: 0,
            closed: ClosedCount::default(),
            refused: 0,
        }
    }

    /// Bytes that all connections hold now, as far as that can change within a turn.
    fn held(&self) -> usize {
        let (all, kept) = self.seen;
        (all + self.kept.get()).saturating_sub(kept)
    }

    /// Whether each client may have only little, because all together have much.
    pub fn is_short(&self) -> bool {
        self.seen.0 >= near(self.max)
    }

    /// Whether one more long message may wait for its turn, with the beginning that has arrived.
    pub fn has_room_for_waiting_calls(&self) -> bool {
        self.calls.get() < self.max / CALLS_PART
    }

    /// Whether there is no memory for more clients.
    pub fn is_full(&self) -> bool {
        self.seen.0 >= self.max
    }
}

/// What is held, by kind, in bytes.
#[derive(Debug, Clone, Copy, Default)]
pub struct Buffers {
    pub connections: usize,
    /// Inboxes and outboxes of clients, and the calls of etcd's clients.
    pub clients: usize,
    /// Replies that earlier ones hold back.
    pub replies: usize,
    pub kept: usize,
    /// Requests without an answer, and their answers.
    pub under_way: usize,
    /// Inboxes and outboxes of other nodes, and what is passed on to them or carried out for them.
    pub peers: usize,
}

impl Buffers {
    /// As they are called in `INFO` and in metrics.
    pub fn parts(&self) -> [(&'static str, usize); 6] {
        let Buffers { connections, clients, replies, kept, under_way, peers } = *self;
        [
            ("connections", connections),
            ("clients", clients),
            ("replies", replies),
            ("kept", kept),
            ("under_way", under_way),
            ("peers", peers),
        ]
    }

    pub fn total(&self) -> usize {
        self.parts().iter().map(|(_, bytes)| bytes).sum()
    }
}

impl Admission {
    /// Whether so many bytes more may be kept for a client. The error says that nothing was done.
    pub fn may_keep(&mut self, bytes: usize) -> Result<(), Failure> {
        let memory = &mut self.memory;
        let (kept, all) = (memory.kept.get(), memory.held());
        if kept + bytes <= memory.max / KEPT_PART && all + bytes <= near(memory.max) {
            return Ok(());
        }
        memory.refused += 1;
        let message = format!(
            "all clients together have this node keep {kept} bytes of {all} for all connections, \
             too much for {bytes} more; nothing was done, try again later"
        );
        Err(Failure { code: FailureCode::Overloaded, message, leader: None })
    }

    /// Whether commands are refused for which the node would keep more.
    pub fn is_memory_refused(&self) -> bool {
        self.memory.is_short() || self.memory.kept.get() >= near(self.memory.max / KEPT_PART)
    }

    /// Whether to carry out nothing more for other nodes' clients. `bytes`: what they have under way
    /// here.
    pub fn is_enough_for_peers(&self, bytes: usize) -> bool {
        bytes >= self.memory.max / PEERS_PART
    }

    /// Once a turn: takes over how much is held, and returns the connections to close. `holders`:
    /// all connections that may be closed, or only those of nodes that are no members.
    pub fn look_at_memory(
        &mut self,
        buffers: &Buffers,
        holders: impl FnOnce(OnlyStrangers) -> Vec<Holder>,
        now: Instant,
    ) -> Vec<Holder> {
        let (total, max) = (buffers.total(), self.memory.max);
        self.memory.seen = (total, buffers.kept);
        let peers_max = max / PEERS_PART;
        if total > max {
            let to_free = total - (max - max / FREED_PART);
            return self.choose(holders(OnlyStrangers(false)), to_free, (total, max), now);
        }
        if buffers.peers > peers_max {
            let mut strangers = holders(OnlyStrangers(true));
            strangers.retain(|one| one.bytes > STRANGER_BYTES);
            return self.choose(
                strangers,
                buffers.peers - peers_max,
                (buffers.peers, peers_max),
                now,
            );
        }
        Vec::new()
    }

    /// Those that hold most, as many as it takes.
    fn choose(
        &mut self,
        holders: Vec<Holder>,
        to_free: usize,
        (total, max): (usize, usize),
        now: Instant,
    ) -> Vec<Holder> {
        let chosen = greediest(holders, to_free);
        if let Some(closed) = self.memory.closed.add(&chosen, now) {
            warn!(
                "{closed} connections are closed, the last {} of them made this node hold {} \
                 bytes: all together {total}, the limit is {max} (--buffers-bytes-max is {})",
                chosen.len(),
                sum(&chosen),
                self.memory.max
            );
        }
        chosen
    }
}

/// Where memory begins to be short.
fn near(max: usize) -> usize {
    max - max / NEAR_PART
}

/// The program, its stack, its tables of fixed size, and samples for the page.
const PROGRAM_BYTES: usize = 16 * 1024 * 1024;
/// What a session takes with its answer, at most.
const SESSION_BYTES: usize = 512;
/// Pieces of snapshots that are written, sent, received and read for backups.
const PIECES_BYTES: usize = 8 * 1024 * 1024;
/// The allocator wastes this part of the memory, at most.
pub(super) const ALLOCATOR_PART: usize = 8;

/// The most memory that a node takes beside its data, in its parts. The data are `keyspace_bytes`
/// and about 150 bytes for each key, and while a snapshot is taken, again what changes meanwhile.
pub fn needed(config: &Config) -> [(&'static str, usize); 9] {
    let parts = [
        ("buffers", config.buffers_bytes_max),
        ("uncommitted", config.uncommitted_bytes_max),
        // What one turn brings is written at once, and what others have under way.
        ("batch", 2 * config.under_way_bytes_max()),
        // The newest part of the log, and what one turn may add before it is dropped.
        ("log", 2 * config.applied_log_bytes()),
        ("history", config.history_bytes_max),
        ("sessions", SESSIONS_MAX * SESSION_BYTES),
        ("pieces", PIECES_BYTES),
        ("entry", config.entry_copies_bytes_max()),
    ];
    let sum: usize = parts.iter().map(|(_, bytes)| bytes).sum::<usize>() + PROGRAM_BYTES;
    let [a, b, c, d, e, f, g, h] = parts;
    [a, b, c, d, e, f, g, h, ("program", PROGRAM_BYTES + sum / ALLOCATOR_PART)]
}

/// The sum of these.
pub fn needed_max(config: &Config) -> usize {
    needed(config).iter().map(|(_, bytes)| bytes).sum()
}

/// A store for which less is left is not worth a start.
const STORE_BYTES_MIN: usize = 8 * 1024 * 1024;

/// The memory that so many bytes of data may need.
fn of_store(bytes: usize) -> usize {
    2 * (bytes + bytes / ALLOCATOR_PART)
}

/// The most bytes of data with which a node stays within `limit`.
pub(super) fn data_bytes_max(config: &Config, limit: usize) -> usize {
    limit.saturating_sub(needed_max(config)) / of_store(ALLOCATOR_PART) * ALLOCATOR_PART
}

/// Without `--store-bytes-max`, derives it from `--memory-limit`, so that the kernel never has to
/// kill the node. Everything that is stored may need its room twice: while a snapshot is taken and
/// every value changes, or while a leader's snapshot replaces the state.
///
/// # Errors
///
/// Says what is missing if no room is left for data.
pub fn limit_store(config: &mut Config) -> Result<(), String> {
    let (Some(limit), None) = (config.memory_limit, config.store_bytes_max) else { return Ok(()) };
    let (needed, least) = (needed_max(config), of_store(STORE_BYTES_MIN));
    if limit < needed + least {
        return Err(format!(
            "--memory-limit is {}, but a node needs {} beside its data, and {} for the smallest store: \
             allow more memory, or lower the flags for buffers, history and the longest value",
            mib(limit),
            mib(needed),
            mib(least)
        ));
    }
    let store_bytes_max = data_bytes_max(config, limit);
    info!("the store may have {}, as --memory-limit is {}", mib(store_bytes_max), mib(limit));
    config.store_bytes_max = Some(store_bytes_max);
    Ok(())
}

fn mib(bytes: usize) -> String {
    format!("{} MiB", bytes.div_ceil(1024 * 1024))
}

/// What is resident; `None` where there is no `/proc`.
pub fn resident_bytes() -> Option<u64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    let kib: u64 = line.trim().strip_suffix("kB")?.trim().parse().ok()?;
    Some(kib * 1024)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Invocation;

    fn default_config() -> Config {
        config_with("")
    }

    fn config_with(flags: &str) -> Config {
        let args = ["raft-0", "--peers", "raft-0=127.0.0.1:6000"];
        let args = args.into_iter().chain(flags.split_whitespace()).map(Into::into);
        match Config::from_args(args, |_| None) {
            Ok(Invocation::Run(config)) => *config,
            other => panic!("{other:?}"),
        }
    }

    #[test]
    fn the_help_says_how_much_memory_a_node_needs_beside_its_data() {
        let config = default_config();
        const MIB: usize = 1024 * 1024;
        let parts = needed(&config);
        let of_flags =
            config.buffers_bytes_max + config.uncommitted_bytes_max + config.history_bytes_max;
        let sum = (needed_max(&config) * ALLOCATOR_PART).div_ceil(ALLOCATOR_PART + 1);
        let others = format!("{} MiB, and an eighth", (sum - of_flags) / MIB);
        let all = format!("{} MiB with the defaults", needed_max(&config).div_ceil(MIB));
        let help = Config::help();
        assert!(help.contains(&others) && help.contains(&all), "{others}, {all}, {parts:?}");
    }

    #[test]
    fn the_manifests_ask_for_what_a_node_needs_and_leave_room_for_data() {
        const MIB: usize = 1024 * 1024;
        let text = include_str!("../../../kubernetes/base/statefulset.yaml");
        let sizes = text.lines().filter_map(|line| line.trim().strip_prefix("memory: "));
        let bytes = |size: &str| {
            let (number, factor) = match size.strip_suffix("Mi") {
                Some(number) => (number, MIB),
                None => (size.strip_suffix("Gi").expect("Mi or Gi"), 1024 * MIB),
            };
            number.parse::<usize>().expect("a number") * factor
        };
        let [asked, limit] = sizes.map(bytes).collect::<Vec<_>>()[..] else { panic!("two sizes") };
        let needed = needed_max(&default_config());
        assert!(asked >= needed && limit >= needed + 400 * MIB, "{asked}, {limit}, {needed}");
    }

    #[test]
    fn a_store_gets_half_of_what_the_memory_limit_leaves() {
        const MIB: usize = 1024 * 1024;
        let with = |memory_limit, store_bytes_max| {
            let mut config = Config { memory_limit, store_bytes_max, ..default_config() };
            limit_store(&mut config).map(|()| config.store_bytes_max)
        };
        assert_eq!(with(None, None), Ok(None));
        assert_eq!(with(Some(1024 * MIB), Some(7)), Ok(Some(7)), "the operator knows better");
        let store = with(Some(1024 * MIB), None).expect("enough").expect("a limit");
        let all = needed_max(&default_config()) + 2 * (store + store / ALLOCATOR_PART);
        assert!((1023 * MIB..=1024 * MIB).contains(&all), "{store}, {all}");
    }

    #[test]
    fn a_small_memory_limit_shrinks_what_no_flag_sets() {
        const MIB: usize = 1024 * 1024;
        let store_mib = |flags: &str| {
            let mut config = config_with(flags);
            limit_store(&mut config).map(|()| config.store_bytes_max.expect("a limit") / MIB)
        };
        // The manual has these figures.
        for (limit, store) in [("128MiB", 15), ("256MiB", 43), ("512MiB", 97), ("1GiB", 207)] {
            assert_eq!(store_mib(&format!("--memory-limit {limit}")), Ok(store), "{limit}");
        }
        assert_eq!(needed(&config_with("--memory-limit 8GiB")), needed(&default_config()));
        let given = config_with("--memory-limit 256MiB --history-bytes 32MiB");
        assert_eq!(given.history_bytes_max, 32 * MIB);
        for flags in ["64MiB", "256MiB --buffers-bytes-max 256MiB"] {
            let refused = store_mib(&format!("--memory-limit {flags}")).expect_err("too little");
            assert!(refused.contains("MiB, but a node needs"), "{refused}");
        }
    }

    #[test]
    fn a_charge_is_given_back_when_its_owner_is_gone() {
        let total = Total::default();
        let (mut one, mut other) = (Charge::new(&total), Charge::new(&total));
        one.add(100);
        other.set(50);
        other.add(5);
        other.take(15);
        assert_eq!((one.bytes(), other.bytes(), total.get()), (100, 40, 140));
        drop(one);
        assert_eq!(total.get(), 40);
        other.set(0);
        assert_eq!(total.get(), 0);
    }
}
