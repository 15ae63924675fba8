//! How much memory connections make this node keep, and what it does when that is too much.
//!
//! There may be ten thousand connections, and each may take much: incomplete requests, unread
//! answers, watched keys, a queued transaction. All of them together may have the memory that is free
//! (`node/memory/mod.rs`), or less if a flag says so:
//!
//! - Near the limit (`NEAR_PART`) long requests take turns, and each client may have only little
//!   unread. Subscriptions and watches are refused as not done.
//! - At the limit, new clients are refused, and the connections that hold most are closed. Members
//!   never are, and clients that have popped elements on their way are spared. If that frees too little,
//!   no command is served until they have read, or have lost that exemption (`housekeeping.rs`).
//! - Replies to requests in flight arrive all the same, and nobody knows their lengths in advance. So at
//!   a hard limit, halfway from there to the limit of the process, the spared clients are closed too.
//!
//! Allocated memory counts, not what is in it.

use super::allocator::PurgePolicy;
use super::greediest::{ClosedCount, FREED_PART, Holder, greediest, sum};
use super::resident::{ResidentMeter, available_memory_bytes, warn_of_small_container};
use super::{Admission, SHORT_PIPELINES_BYTES};
use log::{info, warn};
use raftkv_config::Config;
use raftkv_kv::{Failure, FailureCode, SESSIONS_MAX};
use raftkv_node::store_share;
use std::cell::Cell;
use std::rc::Rc;
use std::time::Instant;

/// What a silent connection takes: its place here and in `net`, and its handler.
pub const CONNECTION_BYTES: usize = 2 * 1024;
/// What the kernel takes for an idle socket, its file and its place in the poll. A cgroup is charged
/// for that, but the resident size of the process does not show it.
pub const KERNEL_SOCKET_BYTES: usize = 4 * 1024;
/// What a connection to another node takes besides its buffers: names, addresses, its place in
/// several maps.
pub const PEER_BYTES: usize = 4 * 1024;
/// The part of `--buffers-bytes-max` for what clients have this node keep.
const KEPT_PART: usize = 8;
/// What a client may collect for a request, however much the others have collected.
const SHORT_TRANSACTION_BYTES: usize = 4 * 1024;
/// What connections may hold although no memory is free, so that a full node serves and drains. Up to
/// half of it goes to their sockets in the kernel. A node that is nearer to its limit gives them less.
const BUFFERS_BYTES_MIN: usize = 24 * 1024 * 1024;
/// Long messages are refused instead of waiting when the calls of etcd's clients take this part.
const CALLS_PART: usize = 2;
/// The part for other nodes' clients.
const PEERS_PART: usize = 4;
/// A leader has a write in its inbox, in its log, and on the way to its disk and its followers.
const REQUEST_COPIES: usize = 4;
/// A reply is copied several times before it counts, so this part of the unread bytes stays free.
const REPLY_COPIES_PART: usize = 16;
/// A node that is no member is not closed for holding less than this when peers hold too much.
const STRANGER_BYTES: usize = 256 * 1024;
/// Memory is short from this part below the limit on.
const NEAR_PART: usize = 8;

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
    /// What all connections may hold now, and the parts of it for `kept` and for inboxes.
    max: usize,
    kept_max: usize,
    pub unserved_bytes_max: usize,
    /// The hard limit, unless `max` is higher. Where memory is not measured, it is twice `max`.
    hard_max: usize,
    /// `--buffers-bytes-max`, which sizes the parts for etcd's calls and for other nodes.
    configured_max: usize,
    /// Connections hold more than they may, until the spared ones have read their replies.
    pub(super) is_exhausted: bool,
    pub meter: ResidentMeter,
    pub purging: PurgePolicy,
    /// The memory limit, if it is that of the cgroup or the machine.
    pub detected_limit_bytes: Option<usize>,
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
            kept_max: config.buffers_bytes_max / KEPT_PART,
            unserved_bytes_max: config.unserved_bytes_max,
            hard_max: config.buffers_bytes_max.saturating_mul(2),
            configured_max: config.buffers_bytes_max,
            is_exhausted: false,
            meter: ResidentMeter::open(),
            purging: PurgePolicy::default(),
            detected_limit_bytes: config
                .memory_limit
                .filter(|limit| Some(*limit) == available_memory_bytes()),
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
        self.calls.get() < self.max.min(self.configured_max) / CALLS_PART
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
    /// Connections may keep `held_bytes`, and `free_bytes` more would keep the process within its limit.
    /// With `fatal_bytes` they would take it to the limit itself.
    pub fn share_memory(
        &mut self,
        config: &Config,
        held_bytes: usize,
        free_bytes: usize,
        kernel_bytes: usize,
        fatal_bytes: usize,
    ) {
        let usual = BUFFERS_BYTES_MIN - kernel_bytes.min(BUFFERS_BYTES_MIN / 2);
        let least = fatal_bytes.clamp(BUFFERS_BYTES_MIN / 4, usual);
        let copies_bytes = self.backlog.bytes() / REPLY_COPIES_PART;
        let max = (held_bytes + free_bytes).saturating_sub(copies_bytes).max(least);
        let memory = &mut self.memory;
        memory.hard_max =
            fatal_bytes.midpoint(held_bytes + free_bytes).saturating_sub(copies_bytes);
        if config.buffers_borrow_memory() {
            (memory.max, memory.kept_max, memory.unserved_bytes_max) = (max, max / 2, max / 2);
            self.backlog.limit(max, (max / 8).min(config.unread_bytes_max / 2));
        } else {
            memory.max = max.min(config.buffers_bytes_max);
        }
    }

    /// Until the next measurement, connections may keep less than [`BUFFERS_BYTES_MIN`].
    pub(crate) fn take_back_memory(&mut self, kept_bytes: usize) {
        self.memory.max = self.memory.max.min(kept_bytes.max(BUFFERS_BYTES_MIN / 4));
    }

    /// The requests of all `members` meet at the leader, which has about as many `free_bytes`.
    pub fn limit_requests(&mut self, config: &Config, free_bytes: usize, members: usize) {
        let usual = config.under_way_bytes_max();
        let share = free_bytes / REQUEST_COPIES / members.max(1);
        self.in_flight.limit(share.clamp(usual / 4, usual));
        self.long_pipelines_max = usual;
        self.request_state_max = usual + (free_bytes / 2).min(SHORT_PIPELINES_BYTES);
    }

    /// How many bytes more connections may hold.
    #[inline]
    pub fn spare_bytes(&self) -> usize {
        self.memory.max.saturating_sub(self.memory.seen.0)
    }

    /// Connections still hold so much after those were closed that may be. `awaits_readers`: whether a
    /// client is spared until it has read its replies.
    pub fn note_exhaustion(&mut self, held_bytes: usize, awaits_readers: impl FnOnce() -> bool) {
        self.memory.is_exhausted = held_bytes > self.memory.max && awaits_readers();
    }

    /// Like [`Admission::may_keep`], for a request that may drain the store. It may use the memory near
    /// the limit. Its client has collected `own_bytes` before.
    pub(crate) fn may_collect(&mut self, own_bytes: usize, bytes: usize) -> Result<(), Failure> {
        let Memory { kept, kept_max, max, .. } = &self.memory;
        let all = self.memory.held() + bytes;
        let fits = match own_bytes + bytes <= SHORT_TRANSACTION_BYTES {
            true => all <= *max,
            false => kept.get() + bytes <= *kept_max && all <= max - max / FREED_PART,
        };
        if fits { Ok(()) } else { self.may_keep(bytes) }
    }

    /// Whether so many bytes more may be kept for a client. The error says that nothing was done.
    pub fn may_keep(&mut self, bytes: usize) -> Result<(), Failure> {
        let memory = &mut self.memory;
        let (kept, all) = (memory.kept.get(), memory.held());
        if kept + bytes <= memory.kept_max && all + bytes <= near(memory.max) {
            return Ok(());
        }
        memory.refused += 1;
        let message = format!(
            "all clients together have this node keep {kept} bytes of {all} for all connections, \
             too much for {bytes} more (--memory-limit, --buffers-bytes-max); nothing was done, try \
             again later"
        );
        Err(Failure { code: FailureCode::Overloaded, message, leader: None })
    }

    /// Whether commands are refused for which the node would keep more.
    pub fn is_memory_refused(&self) -> bool {
        self.memory.is_short() || self.memory.kept.get() >= near(self.memory.kept_max)
    }

    /// Whether to carry out nothing more for other nodes' clients. `bytes`: what they have under way
    /// here.
    pub fn is_enough_for_peers(&self, bytes: usize) -> bool {
        bytes >= self.memory.configured_max / PEERS_PART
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
        let peers_max = self.memory.configured_max / PEERS_PART;
        if total > max {
            let (spared, others) =
                holders(OnlyStrangers(false)).into_iter().partition(|one| one.is_spared);
            let mut chosen = greediest(others, total - (max - max / FREED_PART), max);
            let excess = total.saturating_sub(sum(&chosen) + self.memory.hard_max.max(max));
            chosen.extend(greediest(spared, excess, max));
            return self.count_closed(chosen, (total, max), now);
        }
        if buffers.peers > peers_max {
            let mut strangers = holders(OnlyStrangers(true));
            strangers.retain(|one| one.bytes > STRANGER_BYTES);
            let chosen = greediest(strangers, buffers.peers - peers_max, peers_max);
            return self.count_closed(chosen, (buffers.peers, peers_max), now);
        }
        Vec::new()
    }

    fn count_closed(
        &mut self,
        chosen: Vec<Holder>,
        (total, max): (usize, usize),
        now: Instant,
    ) -> Vec<Holder> {
        if let Some(closed) = self.memory.closed.add(&chosen, now) {
            warn!(
                "{closed} connections are closed, the last {} of them made this node hold {} \
                 bytes: all together {total}, the limit is {max} (--buffers-bytes-max is {})",
                chosen.len(),
                sum(&chosen),
                self.memory.configured_max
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

/// What a node takes beside its data, in its parts, if every queue is full and nothing is borrowed.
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
        ("entry", config.view_bytes_max()),
    ];
    let sum: usize = parts.iter().map(|(_, bytes)| bytes).sum::<usize>() + PROGRAM_BYTES;
    let [a, b, c, d, e, f, g, h] = parts;
    [a, b, c, d, e, f, g, h, ("program", PROGRAM_BYTES + sum / ALLOCATOR_PART)]
}

/// The sum of these.
pub fn needed_max(config: &Config) -> usize {
    needed(config).iter().map(|(_, bytes)| bytes).sum()
}

/// A node does not start with less.
const MEMORY_LIMIT_BYTES_MIN: usize = 96 * 1024 * 1024;

/// Without `--store-bytes-max`, derives it from `--memory-limit`.
///
/// # Errors
///
/// The memory limit leaves no space for data.
pub fn limit_store(config: &mut Config) -> Result<(), String> {
    let is_overstated = config.memory_limit.is_some_and(warn_of_small_container);
    let (Some(limit), None) = (config.memory_limit, config.store_bytes_max) else { return Ok(()) };
    if limit < MEMORY_LIMIT_BYTES_MIN {
        let (limit, least) = (mib(limit), mib(MEMORY_LIMIT_BYTES_MIN));
        return Err(format!(
            "--memory-limit is {limit}, but a node needs {least}: allow more memory"
        ));
    }
    let store_bytes_max = store_share(limit);
    if !is_overstated {
        info!("the store may have {}, as --memory-limit is {}", mib(store_bytes_max), mib(limit));
    }
    config.store_bytes_max = Some(store_bytes_max);
    Ok(())
}

fn mib(bytes: usize) -> String {
    format!("{} MiB", bytes.div_ceil(1024 * 1024))
}

/// What is resident; `None` where there is no `/proc`.
pub fn resident_bytes() -> Option<u64> {
    super::resident::ResidentMeter::open().all_bytes().map(|bytes| bytes as u64)
}

#[cfg(test)]
mod tests {
    use super::*;
    use raftkv_config::Invocation;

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
    fn the_memory_limit_sizes_what_no_flag_sets() {
        const MIB: usize = 1024 * 1024;
        let sizes = |flags: &str| {
            let mut config = config_with(&format!("--memory-limit {flags}"));
            let value = config.limits.value_bytes_max as usize;
            limit_store(&mut config).map(|()| (config.store_bytes_max.unwrap() / MIB, value / MIB))
        };
        // The manual has these figures.
        for (limit, store, value) in [("128MiB", 88, 16), ("256MiB", 192, 32), ("1GiB", 816, 128)] {
            assert_eq!(sizes(limit), Ok((store, value)), "{limit}");
        }
        assert_eq!(sizes("8GiB --store-bytes-max 7MiB --value-bytes-max 2MiB"), Ok((7, 2)));
        assert!(sizes("64MiB").expect_err("too little").contains("MiB, but a node needs"));
        assert!(default_config().buffers_borrow_memory());
        assert!(config_with("--memory-limit 256MiB").buffers_borrow_memory());
        assert!(!config_with("--unread-bytes-max 8MiB").buffers_borrow_memory());
    }

    #[test]
    fn spared_clients_are_closed_halfway_to_the_limit_of_the_process_and_idle_ones_are_not() {
        const MIB: usize = 1024 * 1024;
        let config = config_with("--memory-limit 256MiB");
        let mut admission = Admission::new(&config);
        admission.share_memory(&config, 30 * MIB, 10 * MIB, 0, 56 * MIB);
        let mut closed_with = |spared_mib: usize| {
            let mut sizes = vec![(CONNECTION_BYTES, false), (MIB / 2, false)];
            sizes.resize(2 + spared_mib, (MIB, true));
            let conn = raftkv_net::ConnId::for_test(0);
            let holder = |(bytes, is_spared)| Holder { conn, bytes, is_spared };
            let holders = Vec::from_iter(sizes.into_iter().map(holder));
            let buffers = Buffers { clients: sum(&holders), ..Buffers::default() };
            let closed = admission.look_at_memory(&buffers, |_| holders, Instant::now());
            Vec::from_iter(closed.iter().map(|one| one.bytes))
        };
        assert_eq!(closed_with(39), [0; 0]);
        assert_eq!(closed_with(47), [MIB / 2]);
        assert_eq!(closed_with(49), [MIB / 2, MIB, MIB]);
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
