//! What this node shows of itself and of its cluster: `INFO`, `WHY`, metrics, the page, the log.
//!
//! Answers come from a [`View`], which can change nothing. [`Records`] is what a node remembers for
//! them.

mod addresses;
pub mod alarms;
mod audience;
mod client_list;
mod cluster_mode;
mod etcd_metrics;
pub mod events;
mod four_letter_words;
mod hosts;
mod http;
mod indexes;
mod info;
pub mod log_lines;
mod members;
mod memory_stats;
pub mod meters;
mod metrics;
pub mod page;
mod problems;
mod process;
mod queue_metrics;
pub mod ready;
pub mod ready_lines;
mod recovery_advice;
mod request_times;
mod sentinel;
mod settings;
mod slow_disk;
mod slow_syncs;
pub mod slow_turns;
mod standalone;
pub mod timed_disk;
mod totals;
mod why;

use crate::admission::Admission;
use crate::handlers::Handlers;
use crate::handlers::context::{About, Moment, Question};
use crate::peers::Peers;
use events::failover::FailoverEvents;
use log_lines::LogLines;
use meters::Meters;
use page::Samples;
use raftkv_config::Config;
use raftkv_net::{ConnId, Net, Port, SocketUsage};
use raftkv_node::{DiskSpace, Node};
use raftkv_protocol::binary::client::{ReplyBody, ReplyFrame};
use raftkv_protocol::binary::frame;
use raftkv_protocol::redis::resp::{self, Version};
use raftkv_replica::Storage;
use ready::CatchUp;
use slow_disk::SlowDisk;
use slow_turns::{SlowTurns, TurnTime};
use std::time::{Duration, Instant};
use timed_disk::Syncs;

pub use audience::Audience;
pub use info::line;

/// What a node remembers only to show it.
pub struct Records {
    pub started: Instant,
    /// As of the last flush.
    pub storage: Storage,
    pub log_lines: LogLines,
    pub ready_lines: ready_lines::ReadyLines,
    pub meters: Meters,
    pub samples: Samples,
    pub level: CatchUp,
    pub failover_events: FailoverEvents,
    pub turns: SlowTurns,
    /// The part of the last turn in which the loop waited for syncs.
    pub turn_syncs: Duration,
    /// The longest sync that `LATENCY` has not taken yet.
    pub longest_sync: Duration,
    pub slowest_flush: Duration,
    slow_disk: SlowDisk,
}

/// Everything that a node can show, to look at only.
#[derive(Clone, Copy)]
pub struct View<'a> {
    pub config: &'a Config,
    pub node: &'a Node,
    pub net: &'a Net,
    pub peers: &'a Peers,
    pub handlers: &'a Handlers,
    pub admission: &'a Admission,
    pub records: &'a Records,
    pub is_stopping: bool,
    /// Whether the client that asks speaks TLS.
    pub is_encrypted: bool,
    /// The connection of a client that may dial the addresses that it is told.
    pub asking: Option<ConnId>,
    /// The port whose answers are wanted.
    pub port: Port,
    pub audience: Audience<'a>,
    pub now: Instant,
}

/// The part of a [`View`] that no handler changes. The rest comes with each question.
pub struct Surroundings<'a> {
    pub config: &'a Config,
    pub net: &'a Net,
    pub peers: &'a Peers,
    pub records: &'a Records,
    pub is_stopping: bool,
    /// Whether the client that asks speaks TLS.
    pub is_encrypted: bool,
}

impl Records {
    pub fn new(syncs: Syncs, now: Instant) -> Self {
        Records {
            started: now,
            storage: Storage::default(),
            log_lines: LogLines::default(),
            ready_lines: ready_lines::ReadyLines::default(),
            meters: Meters::new(syncs),
            samples: Samples::default(),
            level: CatchUp::default(),
            failover_events: FailoverEvents::default(),
            turns: SlowTurns::new(),
            turn_syncs: Duration::ZERO,
            longest_sync: Duration::ZERO,
            slowest_flush: Duration::ZERO,
            slow_disk: SlowDisk::default(),
        }
    }

    #[inline]
    pub fn begin_turn(&mut self, now: Instant) {
        self.meters.syncs.borrow_mut().requests.begin_turn(now);
    }

    /// `written`: how many entries, and their bytes.
    pub fn flushed(&mut self, took: Duration, written: (usize, usize), now: Instant) {
        self.slowest_flush = self.slowest_flush.max(took);
        let syncs = self.meters.syncs.borrow();
        let wait = syncs.of_turn().total().max(syncs.longest_of_turn);
        drop(syncs);
        self.slow_disk.note_flush(wait, written.1, now);
        self.meters.wrote_batch(written.0, written.1);
    }

    /// What `appendfsync everysec` would gain and risk, once the syncs have proved slow.
    pub fn take_sync_advice(&mut self) -> Option<String> {
        self.meters.syncs.borrow_mut().slow_syncs.take_advice()
    }

    /// So many requests have their answers, each after this time.
    #[inline]
    pub fn answered(&mut self, took: Duration, count: u32) {
        self.meters.answered(took, count);
        self.samples.requests.observe_times(took, count);
    }

    /// A turn is over. Returns a line for the log, if it was slow.
    pub fn turned(&mut self, whole: Duration, now: Instant) -> Option<String> {
        let syncs = &mut *self.meters.syncs.borrow_mut();
        syncs.requests.end_turn(now);
        self.longest_sync = self.longest_sync.max(syncs.longest_of_turn);
        let turn = TurnTime { whole, disk: syncs.take_turn() };
        self.turn_syncs = turn.disk.syncs;
        self.samples.turns.observe(whole);
        self.samples.unsynced.observe(turn.unsynced());
        self.turns.ended(turn, now)
    }
}

impl About for Surroundings<'_> {
    fn socket_of(&self, conn: ConnId) -> SocketUsage {
        self.net.usage_of(conn)
    }

    fn answer(
        &self,
        question: &Question<'_>,
        moment: &Moment<'_>,
        version: Version,
        out: &mut Vec<u8>,
    ) {
        let Surroundings { config, net, peers, records, is_stopping, is_encrypted } = *self;
        let Moment { node, handlers, admission, now, .. } = *moment;
        // Only Redis clients are told that every node is a master.
        let port = match net.port_of(moment.conn) {
            Port::Standalone(_) if moment.asking.is_none() => Port::Main,
            port => port,
        };
        let view = View {
            config,
            node,
            net,
            peers,
            handlers,
            admission,
            records,
            is_stopping,
            is_encrypted,
            // The page links to the port of `--http`, which may listen on loopback only.
            asking: (!matches!(question, Question::Http { .. })).then_some(moment.conn),
            port,
            audience: Audience::Operator,
            now,
        };
        let mut text = |text: &str| resp::put_text(out, version, text);
        match question {
            Question::Info { sections } => {
                text(&info::text(&view.sections_for(sections, &handlers.counts.commands), sections))
            }
            Question::InfoOfAll { sections, totals } => {
                text(&info::text(&view.sections_of_all(sections, totals), sections))
            }
            Question::SentinelInfo { sections, is_subscribed } => {
                view.put_sentinel_info(sections, *is_subscribed, out);
            }
            Question::Why => text(&view.why().text()),
            Question::Word(word) => text(&view.word(*word)),
            Question::RawWord(word) => out.extend_from_slice(view.word(*word).as_bytes()),
            Question::Clients { filter, elsewhere } => {
                text(&view.client_list(filter, elsewhere, moment))
            }
            Question::Client => text(&view.asking_client(moment)),
            Question::MemoryStats => view.put_memory_stats(version, out),
            Question::Config(query) => view.put_settings(query, version, out),
            Question::Raft(query) => view.put_raft(*query, out, version),
            Question::Sentinel(query) => view.put_sentinel(query, version, out),
            Question::Cluster(query) => view.put_cluster(query, version, out),
            Question::Role { .. } if port.is_standalone() => view.put_standalone_role(out),
            Question::Role { as_sentinel: true } => view.put_sentinel_role(out),
            Question::Role { as_sentinel: false } => view.put_role(out),
            Question::Status(id) => {
                let fields = view.sections().into_iter().flat_map(|(_, fields)| fields);
                let reply = ReplyFrame { id: *id, body: ReplyBody::Status(fields.collect()) };
                frame::put_frame(out, |out| reply.encode(out));
            }
            Question::Http { request, user } => view.respond(request, *user, out),
            Question::OwnAddress => out.extend(view.own_address_for_client().bytes()),
            Question::IsUnhealthy => out.extend((!view.is_healthy()).then_some(b'1')),
            Question::IsForeign(request) => {
                let refusal = request.host.as_ref().and_then(|host| view.refuse_host(host));
                out.extend_from_slice(refusal.unwrap_or_default().as_bytes());
            }
        }
    }
}

impl View<'_> {
    /// Whether the last turn waits for room on the disk.
    fn is_out_of_space(&self) -> bool {
        self.records.storage.space == DiskSpace::Full
    }
}
