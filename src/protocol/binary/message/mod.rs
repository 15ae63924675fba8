//! Every message between two nodes that have finished their handshake, with its bytes.
//!
//! The messages of the pure node have their codec in `peer.rs`. The others concern the server around it,
//! and the log has none of them. docs/internals/peer-protocol.md lists each.

mod bodies;
mod counters;
mod saves;
mod surveys;
#[cfg(test)]
mod tests;

pub use bodies::{
    ClockMessage, Durability, LONG_TURN_MAX, LoadedScript, LongTurn, MemoryReport, Ping,
    Publication, SubscriberCounts, Topic,
};
pub use counters::{Counter, CounterKind, Counters};
pub use saves::{MemberSaves, SaveLedger, SaveOrder, SaveReport};
pub use surveys::{Finding, ListenerEvent, PauseOrder, Query, SlowEntry};

use super::peer;
use raftkv_node::{NodeMessage, SearchState};
use raftkv_raft::payload::{put_membership, read_membership};
use raftkv_raft::{Membership, NodeId};
use raftkv_util::codec::{
    Malformed, Reader, put_blob, put_bool, put_list, put_option, put_u8, put_u16, put_u64,
    read_list,
};
use std::rc::Rc;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Message {
    Node(NodeMessage),
    /// The hashes of the keys that the sender's clients have read since its last report.
    Cache(Vec<u64>),
    Clock(ClockMessage),
    /// All that the sender knows of the counters of all nodes, since the reset that `epoch` names.
    Counters {
        epoch: u64,
        counters: Counters,
    },
    Durability(Durability),
    /// The sender has just failed a client's request, or is closing its clients.
    FailedClient,
    /// The answer to the [`Message::Query`] with this id.
    Finding {
        id: u64,
        finding: Finding,
    },
    /// Whether the sender's clients wait to be told of changed keys. Its leader then sends it each
    /// commit index at once, instead of with the next entries or at the next tick.
    HasListeners(bool),
    /// Tells a node whose log is behind at which addresses it finds the newer members.
    KnownMembers(Rc<Membership>),
    /// From a follower that is fit to lead, to its leader: its `--leader-priority`.
    LeaderPriority(u8),
    Listener {
        listener: u64,
        event: ListenerEvent,
    },
    /// See [`LoadedScript`].
    LoadedScript {
        flushed_at_ms: u64,
        text: Option<Box<[u8]>>,
    },
    LongTurn(LongTurn),
    Memory(MemoryReport),
    Ping(Ping),
    Publication(Publication),
    Query {
        id: u64,
        query: Query,
    },
    Saves(SaveReport),
    SearchState(SearchState),
    /// The sender's `--sentinel-port`, which the other members name to their clients.
    SentinelPort(u16),
    Subscribers(SubscriberCounts),
    /// From a follower to its leader: the voters that do not answer it.
    UnreachedVoters(Vec<NodeId>),
}

macro_rules! newer_kinds {
    ($($name:ident = $byte:literal;)*) => {
        /// The types of messages that [`super::MessageKind`] lacks, which is released and cannot grow.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[repr(u8)]
        pub(crate) enum NewerKind {
            $($name = $byte,)*
        }

        impl NewerKind {
            #[inline]
            pub fn of(payload: &[u8]) -> Option<Self> {
                match payload.first()? {
                    $($byte => Some(NewerKind::$name),)*
                    _ => None,
                }
            }
        }
    };
}

newer_kinds! {
    LeaderPriority = 0x61;
    ConnectionMemory = 0x62;
    UnreachedVoters = 0x63;
    AskClock = 0x66;
    Clock = 0x67;
    HasListeners = 0x68;
    Query = 0x69;
    Finding = 0x6a;
    Counters = 0x6b;
    Listener = 0x6c;
    AskDurable = 0x6d;
    Durable = 0x6e;
    SentinelPort = 0x6f;
    Ping = 0x70;
    Pong = 0x71;
    Credentials = 0x72;
    Accepted = 0x73;
    KnownMembers = 0x74;
    CacheReport = 0x76;
    MemoryPressure = 0x77;
    Publication = 0x79;
    LongTurn = 0x7a;
    MemoryLimit = 0x7b;
    LoadedScript = 0x7c;
    Subscribers = 0x7d;
    SearchState = 0x7e;
    FailedClient = 0x7f;
    Saves = 0x80;
}

impl Message {
    /// `None`: `peer.rs` writes the type.
    fn kind(&self) -> Option<NewerKind> {
        Some(match self {
            Message::Node(_) => return None,
            Message::Cache(_) => NewerKind::CacheReport,
            Message::Clock(ClockMessage::Ask { .. }) => NewerKind::AskClock,
            Message::Clock(ClockMessage::Answer(_)) => NewerKind::Clock,
            Message::Durability(Durability::Ask(_)) => NewerKind::AskDurable,
            Message::Durability(Durability::Has(_)) => NewerKind::Durable,
            Message::FailedClient => NewerKind::FailedClient,
            Message::HasListeners(_) => NewerKind::HasListeners,
            Message::KnownMembers(_) => NewerKind::KnownMembers,
            Message::LeaderPriority(_) => NewerKind::LeaderPriority,
            Message::LoadedScript { .. } => NewerKind::LoadedScript,
            Message::LongTurn(_) => NewerKind::LongTurn,
            Message::Memory(MemoryReport::Limit(_)) => NewerKind::MemoryLimit,
            Message::Memory(MemoryReport::Pressure(_)) => NewerKind::MemoryPressure,
            Message::Memory(MemoryReport::Connections(_)) => NewerKind::ConnectionMemory,
            Message::Ping(Ping { is_pong: false, .. }) => NewerKind::Ping,
            Message::Ping(Ping { is_pong: true, .. }) => NewerKind::Pong,
            Message::Publication(_) => NewerKind::Publication,
            Message::Query { .. } => NewerKind::Query,
            Message::Finding { .. } => NewerKind::Finding,
            Message::Counters { .. } => NewerKind::Counters,
            Message::Listener { .. } => NewerKind::Listener,
            Message::Saves(_) => NewerKind::Saves,
            Message::SearchState(_) => NewerKind::SearchState,
            Message::SentinelPort(_) => NewerKind::SentinelPort,
            Message::Subscribers(_) => NewerKind::Subscribers,
            Message::UnreachedVoters(_) => NewerKind::UnreachedVoters,
        })
    }

    /// Appends the message as the payload of a frame.
    pub fn encode(&self, out: &mut Vec<u8>) {
        if let Some(kind) = self.kind() {
            put_u8(out, kind as u8);
        }
        match self {
            Message::Node(message) => peer::put_message(message, out),
            Message::Cache(report) => bodies::put_cache_report(out, report),
            Message::Clock(ClockMessage::Ask { asked_at_ms }) => put_u64(out, *asked_at_ms),
            Message::Clock(ClockMessage::Answer(reading)) => bodies::put_clock(out, reading),
            Message::Durability(Durability::Ask(index) | Durability::Has(index)) => {
                put_u64(out, *index)
            }
            Message::FailedClient => {}
            Message::HasListeners(has_listeners) => put_bool(out, *has_listeners),
            Message::KnownMembers(membership) => put_membership(out, membership),
            Message::LeaderPriority(priority) => put_u8(out, *priority),
            Message::LoadedScript { flushed_at_ms, text } => {
                put_u64(out, *flushed_at_ms);
                put_option(out, text.as_deref(), put_blob);
            }
            Message::LongTurn(turn) => turn.put(out),
            Message::Memory(
                MemoryReport::Limit(bytes)
                | MemoryReport::Pressure(bytes)
                | MemoryReport::Connections(bytes),
            ) => {
                put_u64(out, *bytes as u64);
            }
            Message::Ping(ping) => put_blob(out, ping.release.as_bytes()),
            Message::Publication(publication) => publication.put(out),
            Message::Query { id, query } => {
                put_u64(out, *id);
                query.put(out);
            }
            Message::Finding { id, finding } => {
                put_u64(out, *id);
                finding.put(out);
            }
            Message::Counters { epoch, counters } => {
                put_u64(out, *epoch);
                counters.put(out);
            }
            Message::Listener { listener, event } => {
                put_u64(out, *listener);
                event.put(out);
            }
            Message::Saves(report) => report.put(out),
            Message::SearchState(state) => put_u8(out, *state as u8),
            Message::SentinelPort(port) => put_u16(out, *port),
            Message::Subscribers(counts) => counts.put(out),
            Message::UnreachedVoters(voters) => put_list(out, voters, |out, id| put_u64(out, *id)),
        }
    }

    #[inline]
    pub fn decode(payload: &[u8]) -> Result<Self, Malformed> {
        let Some(kind) = NewerKind::of(payload) else {
            return peer::read_message(payload).map(Message::Node);
        };
        let mut reader = Reader::new(&payload[1..]);
        let message = Message::read(kind, &mut reader)?;
        reader.finish("message: bytes after its end").map(|()| message)
    }

    fn read(kind: NewerKind, reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match kind {
            NewerKind::LeaderPriority => Message::LeaderPriority(reader.u8("leader priority")?),
            NewerKind::AskClock => Message::Clock(ClockMessage::Ask {
                asked_at_ms: reader.u64("time of the question")?,
            }),
            NewerKind::Clock => Message::Clock(ClockMessage::Answer(bodies::read_clock(reader)?)),
            NewerKind::FailedClient => Message::FailedClient,
            NewerKind::HasListeners => Message::HasListeners(reader.bool("has listeners")?),
            NewerKind::Query => {
                Message::Query { id: reader.u64("id")?, query: Query::read(reader)? }
            }
            NewerKind::Finding => {
                Message::Finding { id: reader.u64("id")?, finding: Finding::read(reader)? }
            }
            NewerKind::Counters => {
                Message::Counters { epoch: reader.u64("epoch")?, counters: Counters::read(reader)? }
            }
            NewerKind::Listener => Message::Listener {
                listener: reader.u64("listener")?,
                event: ListenerEvent::read(reader)?,
            },
            NewerKind::AskDurable => Message::Durability(Durability::Ask(reader.u64("index")?)),
            NewerKind::Durable => Message::Durability(Durability::Has(reader.u64("index")?)),
            NewerKind::Saves => Message::Saves(SaveReport::read(reader)?),
            NewerKind::SearchState => {
                let state = SearchState::ALL.get(usize::from(reader.u8("search state")?));
                Message::SearchState(*state.ok_or(Malformed("search state"))?)
            }
            NewerKind::SentinelPort => Message::SentinelPort(reader.u16("sentinel port")?),
            NewerKind::Ping | NewerKind::Pong => {
                Message::Ping(Ping::read(kind == NewerKind::Pong, reader)?)
            }
            NewerKind::Credentials | NewerKind::Accepted => {
                return Err(Malformed("message type: the handshake is over"));
            }
            NewerKind::KnownMembers => Message::KnownMembers(Rc::new(read_membership(reader)?)),
            NewerKind::CacheReport => Message::Cache(bodies::read_cache_report(reader)?),
            NewerKind::MemoryLimit => Message::Memory(MemoryReport::Limit(read_bytes(reader)?)),
            NewerKind::ConnectionMemory => {
                Message::Memory(MemoryReport::Connections(read_bytes(reader)?))
            }
            NewerKind::MemoryPressure => {
                Message::Memory(MemoryReport::Pressure(read_bytes(reader)?))
            }
            NewerKind::Publication => Message::Publication(Publication::read(reader)?),
            NewerKind::LongTurn => Message::LongTurn(LongTurn::read(reader)?),
            NewerKind::LoadedScript => Message::LoadedScript {
                flushed_at_ms: reader.u64("time of a flush")?,
                text: reader.option("script", |reader| reader.blob("script"))?.map(Box::from),
            },
            NewerKind::Subscribers => Message::Subscribers(SubscriberCounts::read(reader)?),
            NewerKind::UnreachedVoters => {
                Message::UnreachedVoters(read_list(reader, |it| it.u64("voter"))?)
            }
        })
    }
}

fn read_bytes(reader: &mut Reader<'_>) -> Result<usize, Malformed> {
    Ok(reader.u64("bytes of memory")?.try_into().unwrap_or(usize::MAX))
}
