//! What members ask and tell each other about their Redis clients.

use super::{Counters, SaveOrder};
use crate::redis::{ClientKind, Clients, PauseScope};
use raftkv_util::codec::{
    Malformed, Reader, put_blob, put_bool, put_i64, put_list, put_option, put_u8, put_u64,
    read_list,
};
use std::time::Duration;

/// The part of a command that the other members execute.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Query {
    ListClients(Box<Clients>),
    KillClients(Box<Clients>),
    Unblock {
        client: u64,
        is_error: bool,
    },
    /// The sender wants to redirect invalidations to this client.
    Listen {
        client: u64,
    },
    Statistics {
        with_commands: bool,
    },
    ResetStatistics,
    SlowEntries {
        count: u64,
    },
    ResetSlowLog,
    ConfigureSlowLog {
        slower_than: Option<i64>,
        entries_max: Option<u64>,
    },
    Scripts {
        hashes: Vec<Vec<u8>>,
    },
    Pause(PauseOrder),
    /// From version 14 on. The order gets its number when the query leaves.
    Save(SaveOrder),
}

/// `CLIENT PAUSE` or `UNPAUSE`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PauseOrder {
    /// Each `CLIENT UNPAUSE` raises it.
    pub epoch: u64,
    /// The time that is left, and which commands wait.
    pub pause: Option<(Duration, PauseScope)>,
}

impl PauseOrder {
    fn put(&self, out: &mut Vec<u8>) {
        put_u64(out, self.epoch);
        put_option(out, self.pause, |out, (time, scope)| {
            put_u64(out, time.as_nanos().div_ceil(1_000_000) as u64);
            put_bool(out, scope == PauseScope::All);
        });
    }

    fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let epoch = reader.u64("epoch of a pause")?;
        let pause = reader.option("pause", |reader| {
            let time = Duration::from_millis(reader.u64("time of a pause")?);
            let is_total = reader.bool("scope of a pause")?;
            Ok((time, if is_total { PauseScope::All } else { PauseScope::Writes }))
        })?;
        Ok(PauseOrder { epoch, pause })
    }
}

/// One member's answer to a [`Query`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Finding {
    /// How many clients the query has concerned.
    Count(u64),
    /// Lines of `CLIENT LIST`.
    Clients(String),
    Gauges(Counters),
    SlowEntries {
        length: u64,
        newest: Vec<SlowEntry>,
    },
    Scripts {
        flushed_at_ms: u64,
        texts: Vec<Vec<u8>>,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SlowEntry {
    pub id: u64,
    /// The entry as an element of the reply to `SLOWLOG GET`.
    pub reply: Vec<u8>,
}

/// What concerns a listener, which is the target of a `REDIRECT` at another node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ListenerEvent {
    Invalidate(Vec<Vec<u8>>),
    InvalidateAll,
    Closed,
    /// An invalidation has arrived after the listener had closed.
    Missed,
    /// The sender has given the receiver up, and has closed a reader of this listener.
    ReaderLost,
}

fn put_blobs(out: &mut Vec<u8>, blobs: &[Vec<u8>]) {
    put_list(out, blobs, |out, blob| put_blob(out, blob));
}

fn read_blobs(reader: &mut Reader<'_>) -> Result<Vec<Vec<u8>>, Malformed> {
    read_list(reader, |reader| Ok(reader.blob("item of a list")?.to_vec()))
}

/// `SKIPME` is left out, because the asking client is at the sender.
fn put_filter(out: &mut Vec<u8>, filter: &Clients) {
    put_list(out, &filter.ids, |out, id| put_u64(out, *id));
    for text in [&filter.address, &filter.local_address, &filter.user] {
        put_option(out, text.as_ref().map(String::as_bytes), put_blob);
    }
    let kind = match filter.kind {
        None => 0,
        Some(ClientKind::Normal) => 1,
        Some(ClientKind::PubSub) => 2,
        Some(ClientKind::Node) => 3,
    };
    put_u8(out, kind);
    put_option(out, filter.age_min, put_u64);
}

fn read_filter(reader: &mut Reader<'_>) -> Result<Box<Clients>, Malformed> {
    let mut filter = Box::<Clients>::default();
    filter.ids = read_list(reader, |reader| reader.u64("client id"))?;
    for text in [&mut filter.address, &mut filter.local_address, &mut filter.user] {
        *text = reader.option("filter", |reader| reader.text("filter"))?.map(str::to_owned);
    }
    filter.kind = match reader.u8("type of clients")? {
        0 => None,
        1 => Some(ClientKind::Normal),
        2 => Some(ClientKind::PubSub),
        3 => Some(ClientKind::Node),
        _ => return Err(Malformed("type of clients")),
    };
    filter.age_min = reader.option("age", |reader| reader.u64("age"))?;
    Ok(filter)
}

impl Query {
    #[cold]
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        match self {
            Query::ListClients(filter) => {
                put_u8(out, 0);
                put_filter(out, filter);
            }
            Query::KillClients(filter) => {
                put_u8(out, 1);
                put_filter(out, filter);
            }
            Query::Unblock { client, is_error } => {
                put_u8(out, 2);
                put_u64(out, *client);
                put_bool(out, *is_error);
            }
            Query::Listen { client } => {
                put_u8(out, 3);
                put_u64(out, *client);
            }
            Query::Statistics { with_commands } => {
                put_u8(out, 4);
                put_bool(out, *with_commands);
            }
            Query::ResetStatistics => put_u8(out, 5),
            Query::SlowEntries { count } => {
                put_u8(out, 6);
                put_u64(out, *count);
            }
            Query::ResetSlowLog => put_u8(out, 7),
            Query::ConfigureSlowLog { slower_than, entries_max } => {
                put_u8(out, 8);
                put_option(out, *slower_than, put_i64);
                put_option(out, *entries_max, put_u64);
            }
            Query::Scripts { hashes } => {
                put_u8(out, 9);
                put_blobs(out, hashes);
            }
            Query::Pause(order) => {
                put_u8(out, 10);
                order.put(out);
            }
            Query::Save(order) => {
                put_u8(out, 11);
                order.put(out);
            }
        }
    }

    #[cold]
    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match reader.u8("kind of a query")? {
            0 => Query::ListClients(read_filter(reader)?),
            1 => Query::KillClients(read_filter(reader)?),
            2 => {
                Query::Unblock { client: reader.u64("client id")?, is_error: reader.bool("error")? }
            }
            3 => Query::Listen { client: reader.u64("client id")? },
            4 => Query::Statistics { with_commands: reader.bool("with commands")? },
            5 => Query::ResetStatistics,
            6 => Query::SlowEntries { count: reader.u64("count")? },
            7 => Query::ResetSlowLog,
            8 => Query::ConfigureSlowLog {
                slower_than: reader.option("threshold", |reader| reader.i64("threshold"))?,
                entries_max: reader.option("length", |reader| reader.u64("length"))?,
            },
            9 => Query::Scripts { hashes: read_blobs(reader)? },
            10 => Query::Pause(PauseOrder::read(reader)?),
            11 => Query::Save(SaveOrder::read(reader)?),
            _ => return Err(Malformed("kind of a query")),
        })
    }
}

impl Finding {
    #[cold]
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        match self {
            Finding::Count(count) => {
                put_u8(out, 0);
                put_u64(out, *count);
            }
            Finding::Clients(lines) => {
                put_u8(out, 1);
                put_blob(out, lines.as_bytes());
            }
            Finding::Gauges(gauges) => {
                put_u8(out, 2);
                gauges.put(out);
            }
            Finding::SlowEntries { length, newest } => {
                put_u8(out, 3);
                put_u64(out, *length);
                put_list(out, newest, |out, entry| {
                    put_u64(out, entry.id);
                    put_blob(out, &entry.reply);
                });
            }
            Finding::Scripts { flushed_at_ms, texts } => {
                put_u8(out, 4);
                put_u64(out, *flushed_at_ms);
                put_blobs(out, texts);
            }
        }
    }

    #[cold]
    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match reader.u8("kind of a finding")? {
            0 => Finding::Count(reader.u64("count")?),
            1 => Finding::Clients(reader.text("list of clients")?.to_owned()),
            2 => Finding::Gauges(Counters::read(reader)?),
            3 => Finding::SlowEntries {
                length: reader.u64("length")?,
                newest: read_list(reader, |reader| {
                    Ok(SlowEntry { id: reader.u64("id")?, reply: reader.blob("entry")?.to_vec() })
                })?,
            },
            4 => Finding::Scripts {
                flushed_at_ms: reader.u64("time of a flush")?,
                texts: read_blobs(reader)?,
            },
            _ => return Err(Malformed("kind of a finding")),
        })
    }
}

impl ListenerEvent {
    pub(super) fn put(&self, out: &mut Vec<u8>) {
        match self {
            ListenerEvent::Invalidate(keys) => {
                put_u8(out, 0);
                put_blobs(out, keys);
            }
            ListenerEvent::InvalidateAll => put_u8(out, 1),
            ListenerEvent::Closed => put_u8(out, 2),
            ListenerEvent::Missed => put_u8(out, 3),
            ListenerEvent::ReaderLost => put_u8(out, 4),
        }
    }

    pub(super) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        Ok(match reader.u8("event of a listener")? {
            0 => ListenerEvent::Invalidate(read_blobs(reader)?),
            1 => ListenerEvent::InvalidateAll,
            2 => ListenerEvent::Closed,
            3 => ListenerEvent::Missed,
            4 => ListenerEvent::ReaderLost,
            _ => return Err(Malformed("event of a listener")),
        })
    }
}
