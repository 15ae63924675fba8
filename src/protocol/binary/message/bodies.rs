//! What the messages of the server carry, and the bytes of those with several fields.

use crate::binary::peer::NUMBER_MAX;
use crate::redis::shard_channels::is_too_long;
use raftkv_node::ClockReading;
use raftkv_raft::Index;
use raftkv_raft::payload::read_text;
use raftkv_util::codec::{Malformed, Reader, put_blob, put_bool, put_u32, put_u64};
use std::rc::Rc;
use std::time::Duration;

/// A longer announcement counts as this, which bounds the delay of a failover if the sender then
/// freezes. It covers what an entry of the largest default size, 256 MiB, announces.
pub const LONG_TURN_MAX: Duration = Duration::from_secs(33);
/// The longest name of a release.
const RELEASE_BYTES_MAX: usize = 64;

/// Nodes compare their wall clocks (`node/cluster_time.rs`).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClockMessage {
    Ask { asked_at_ms: u64 },
    Answer(ClockReading),
}

pub(super) fn put_clock(out: &mut Vec<u8>, reading: &ClockReading) {
    put_u64(out, reading.asked_at_ms);
    put_u64(out, reading.wall_ms);
    put_u64(out, reading.cluster_ms.unwrap_or(0));
}

pub(super) fn read_clock(reader: &mut Reader<'_>) -> Result<ClockReading, Malformed> {
    Ok(ClockReading {
        asked_at_ms: reader.u64("time of the question")?,
        wall_ms: reader.u64("wall clock")?,
        cluster_ms: Some(reader.u64("time of the cluster")?).filter(|ms| *ms > 0),
    })
}

/// A node learns, for `WAIT`, which members have an entry on their disks.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Durability {
    /// The receiver reports its progress until it has this entry.
    Ask(Index),
    /// The sender has synced the committed entries up to this one.
    Has(Index),
}

/// What `SCRIPT LOAD` and `SCRIPT FLUSH` have done. Each node sends every script that it learns of to
/// every member, and all of them on every new connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LoadedScript<'a> {
    /// The newest flush that the sender knows, in milliseconds of Unix time; 0: none.
    pub flushed_at_ms: u64,
    /// A script that was loaded after it.
    pub text: Option<&'a [u8]>,
}

/// A node may be silent for a while, because it runs a long script, or copies and syncs a large entry.
/// The announcement changes only timers, so safety does not depend on it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LongTurn {
    pub duration: Duration,
    /// Whether the sender leads. One that has stepped down must not keep its followers waiting.
    pub leads: bool,
}

impl LongTurn {
    pub(super) fn put(self, out: &mut Vec<u8>) {
        put_u32(out, self.duration.min(LONG_TURN_MAX).as_millis() as u32);
        put_bool(out, self.leads);
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let duration = Duration::from_millis(reader.u32("length of a turn")?.into());
        let leads = reader.bool("whether the sender leads")?;
        Ok(LongTurn { duration: duration.min(LONG_TURN_MAX), leads })
    }
}

/// A leader must not accept more than each voter can apply. Each figure is in bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemoryReport {
    Limit(usize),
    /// How far the node is beyond the memory at which the store must not grow.
    Pressure(usize),
    /// What its connections take.
    Connections(usize),
}

/// Ping and Pong measure the round trip, and tell the sender's release.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Ping {
    pub is_pong: bool,
    /// Such as `0.2.0`.
    pub release: String,
}

impl Ping {
    pub(super) fn read(is_pong: bool, reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(Ping { is_pong, release: read_text(reader, "release", RELEASE_BYTES_MAX)? })
    }
}

/// A published message that does not travel in the log. It names the entry that it follows, and the
/// receiver delivers it after that entry, as Redis would.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Publication {
    /// The publisher's earlier writes are in the log up to this entry.
    pub after: Index,
    /// A script of the receiver's client has published it, and the receiver sends it to all members. So
    /// all messages of one client take the same way, and keep their order.
    pub is_relayed: bool,
    pub channel: Rc<[u8]>,
    pub message: Rc<[u8]>,
}

impl Publication {
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        put_u64(out, self.after);
        put_bool(out, self.is_relayed);
        put_blob(out, &self.channel);
        put_blob(out, &self.message);
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let (after, is_relayed) = (reader.u64("log index")?, reader.bool("whether to relay")?);
        let (channel, message) = (reader.blob("channel")?, reader.blob("published message")?);
        if after > NUMBER_MAX {
            return Err(Malformed("log index"));
        }
        if is_too_long(channel) {
            return Err(Malformed("channel: too long"));
        }
        Ok(Publication { after, is_relayed, channel: channel.into(), message: message.into() })
    }
}

/// A channel or a pattern.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Topic {
    pub is_pattern: bool,
    pub name: Rc<[u8]>,
}

/// The present number of subscribers of each topic. 0: the last one has left. The numbers hold for the
/// connection on which they come, and a new connection begins with all of them.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SubscriberCounts(pub Vec<(Topic, u32)>);

impl SubscriberCounts {
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        put_u32(out, self.0.len() as u32);
        for (topic, count) in &self.0 {
            put_bool(out, topic.is_pattern);
            put_blob(out, &topic.name);
            put_u32(out, *count);
        }
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let mut counts = Vec::new();
        for _ in 0..reader.u32("number of topics")? {
            let is_pattern = reader.bool("kind of a topic")?;
            let name = reader.blob("channel or pattern")?.into();
            counts.push((Topic { is_pattern, name }, reader.u32("number of subscribers")?));
        }
        Ok(SubscriberCounts(counts))
    }
}

/// The head of a cache report: three options that are always absent.
const CACHE_REPORT_HEAD: [u8; 3] = [0; 3];

pub(super) fn put_cache_report(out: &mut Vec<u8>, reads: &[u64]) {
    out.extend(CACHE_REPORT_HEAD);
    reads.iter().for_each(|hash| put_u64(out, *hash));
}

pub(super) fn read_cache_report(reader: &mut Reader<'_>) -> Result<Vec<u64>, Malformed> {
    if reader.take(CACHE_REPORT_HEAD.len(), "head of a cache report")? != CACHE_REPORT_HEAD {
        return Err(Malformed("head of a cache report"));
    }
    let mut reads = Vec::new();
    while !reader.is_empty() {
        reads.push(reader.u64("hash of a key")?);
    }
    Ok(reads)
}
