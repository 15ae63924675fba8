//! A change stream that survives the loss of a server. It goes on at another one, at the index after the
//! last one it has seen.

use super::call::{Attempts, in_words};
use super::connection::{Lost, ServerConnection};
use super::patience::Patience;
use super::{Client, ClientError, ErrorCause};
use raftkv_kv::{Answer, Change, Failure, FailureCode};
use raftkv_protocol::binary::changes::Streamed;
use raftkv_protocol::binary::client::{ReplyBody, RequestBody};
use raftkv_protocol::binary::frame::SKIP_BYTES_MAX;
use raftkv_raft::Index;
use std::num::ParseIntError;
use std::ops::ControlFlow;
use std::str::FromStr;
use std::time::{Duration, Instant};

/// After this silence, the client asks the server for its status. A machine that has gone never closes a
/// connection, and a node without a leader has no news.
const SILENCE: Duration = Duration::from_secs(2);
/// The most bytes of changes of one index. No server remembers more.
const BATCH_BYTES_MAX: usize = SKIP_BYTES_MAX;

/// Where a stream begins: `15`, or `15@5d0f2c81a9e64b37`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Place {
    pub index: Index,
    /// The founding id of the cluster that this index belongs to. `None`: any cluster.
    pub cluster: Option<u64>,
}

impl From<Index> for Place {
    fn from(index: Index) -> Self {
        Place { index, cluster: None }
    }
}

impl FromStr for Place {
    type Err = ParseIntError;

    fn from_str(text: &str) -> Result<Self, ParseIntError> {
        let Some((index, cluster)) = text.split_once('@') else {
            return text.parse().map(|index| Place { index, cluster: None });
        };
        Ok(Place { index: index.parse()?, cluster: Some(u64::from_str_radix(cluster, 16)?) })
    }
}

/// An event of a stream.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StreamEvent {
    /// `server` sends changes from this index on. `cluster` is the founding id of its cluster.
    Begun { server: String, from: Index, cluster: u64 },
    /// Everything that one write has changed. Indices rise, and none comes twice.
    Changes { index: Index, changes: Vec<Change> },
    /// Nothing is missing up to this index.
    Progress { index: Index },
    /// A server is lost, and another one is asked. Nothing is missing.
    Lost { server: String, reason: String },
}

/// Why one server's part of a stream has ended.
enum Ended {
    /// The caller wants to stop.
    Wanted,
    Lost(Lost),
    Failed(Failure),
}

impl From<Lost> for Ended {
    fn from(lost: Lost) -> Self {
        Ended::Lost(lost)
    }
}

/// The state of the stream, independent of the server.
struct StreamProgress<'a> {
    prefix: &'a [u8],
    /// The next index to ask for. `None`: whatever the first server sends next.
    next: Option<Index>,
    /// The founding id of the cluster that `next` belongs to, once it is known.
    cluster: Option<u64>,
    told: &'a mut dyn FnMut(StreamEvent) -> ControlFlow<()>,
    /// A server has worked since the last one was lost.
    is_alive: bool,
}

impl Client {
    /// Passes to `told` every change of keys that begin with `prefix`, until `told` returns `Break`.
    /// Begins at the log index `from`, or now. If a server is lost, another one replaces it. Fails if
    /// none is found within the total timeout, or if the next changes are no longer remembered
    /// ([`ErrorCause::Compacted`]).
    ///
    /// ```no_run
    /// # use raftkv::client::{Client, ClientConfig, StreamEvent};
    /// # let mut client = Client::new(ClientConfig::new(["127.0.0.1:6000"]));
    /// let seen = client.get(b"config/colour")?.index;
    /// client.changes(b"config/", Some((seen + 1).into()), |event| {
    ///     if let StreamEvent::Changes { index, changes } = event {
    ///         println!("{index}: {changes:?}");
    ///     }
    ///     std::ops::ControlFlow::Continue(())
    /// })?;
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn changes(
        &mut self,
        prefix: &[u8],
        from: Option<Place>,
        mut told: impl FnMut(StreamEvent) -> ControlFlow<()>,
    ) -> Result<(), ClientError> {
        let mut progress = StreamProgress {
            prefix,
            next: from.map(|place| place.index),
            cluster: from.and_then(|place| place.cluster),
            told: &mut told,
            is_alive: false,
        };
        let mut call = Attempts::read(self.config.total_timeout);
        let mut began = Instant::now();
        self.route.begin_round();
        loop {
            let now = Instant::now();
            if (self.pause)(Duration::ZERO).is_break() {
                return Err(self.give_up(ErrorCause::Interrupted, false));
            }
            self.check_time(&call)?;
            let Some(server) = self.route.next(now) else {
                self.end_of_round(now - began, &call);
                self.check_tls(&call)?;
                continue;
            };
            let ended = self.stream_from(&server, &mut progress);
            if matches!(ended, Err(Ended::Lost(_))) && (self.pause)(Duration::ZERO).is_break() {
                return Err(self.give_up(ErrorCause::Interrupted, false));
            }
            let was_alive = std::mem::take(&mut progress.is_alive);
            if was_alive {
                (call, began) = (Attempts::read(self.config.total_timeout), Instant::now());
                self.route.begin_round();
            }
            let reason = match ended {
                Ok(never) => match never {},
                Err(Ended::Wanted) => return Ok(()),
                Err(Ended::Lost(lost)) => {
                    let reason = lost.reason.clone();
                    call.note(&lost);
                    self.lost(&server, lost);
                    reason
                }
                Err(Ended::Failed(failure)) if failure.code == FailureCode::Compacted => {
                    return Err(self.give_up(ErrorCause::Compacted(in_words(&failure)), false));
                }
                Err(Ended::Failed(failure)) => {
                    let reason = in_words(&failure);
                    self.failure(&server, failure, &mut call)?;
                    reason
                }
            };
            if was_alive && (progress.told)(StreamEvent::Lost { server, reason }).is_break() {
                return Ok(());
            }
        }
    }

    /// Streams from one server until it is lost or the stream ends.
    fn stream_from(
        &mut self,
        server: &str,
        progress: &mut StreamProgress<'_>,
    ) -> Result<std::convert::Infallible, Ended> {
        let mut connection = self.connection(server, &Attempts::read(None))?;
        let cluster = progress.check_cluster(connection.founded())?;
        let Client { config, pause, .. } = self;
        let mut stop = || pause(Duration::ZERO).is_break();
        let mut patience = Patience::new(None, &mut stop);
        let (prefix, from) = (progress.prefix.to_vec(), progress.next);
        let body = RequestBody::Changes { prefix, from };
        let id = connection.send(&body, config.request_timeout, &mut patience)?;
        let mut pending = Vec::new();
        let mut pending_bytes = 0;
        loop {
            let reply = match connection.receive(SILENCE, &mut patience) {
                Err(lost) if lost.timed_out => {
                    ask_how_it_is(&mut connection, config.request_timeout, &mut patience)?;
                    continue;
                }
                reply => reply?,
            };
            if reply.id != id {
                is_led(&reply.body)?;
                progress.is_alive = true;
                continue;
            }
            match reply.body {
                ReplyBody::Changes(Streamed::Begun { from }) => {
                    progress.next.get_or_insert(from);
                    progress.tell(StreamEvent::Begun {
                        server: server.to_owned(),
                        from,
                        cluster,
                    })?;
                }
                ReplyBody::Changes(Streamed::Changes { index, changes, more }) => {
                    pending_bytes += changes.iter().map(Change::cost_bytes).sum::<usize>();
                    pending.extend(changes);
                    if pending_bytes > BATCH_BYTES_MAX || progress.is_past(index) {
                        return Err(nonsense("changes that nobody asked for").into());
                    }
                    if !more {
                        progress.next = Some(index + 1);
                        pending_bytes = 0;
                        let changes = std::mem::take(&mut pending);
                        progress.tell(StreamEvent::Changes { index, changes })?;
                    }
                }
                ReplyBody::Changes(Streamed::Progress { index }) => {
                    if progress.is_past(index) {
                        return Err(nonsense("progress backwards").into());
                    }
                    progress.next = Some(index + 1);
                    progress.tell(StreamEvent::Progress { index })?;
                }
                ReplyBody::Answer(Answer::Failed(failure)) => return Err(Ended::Failed(failure)),
                ReplyBody::Answer(_) | ReplyBody::Status(_) | ReplyBody::LoggedIn => {
                    return Err(nonsense("something else than changes").into());
                }
            }
        }
    }
}

impl StreamProgress<'_> {
    /// An index means nothing in another cluster.
    fn check_cluster(&mut self, theirs: Option<u64>) -> Result<u64, Ended> {
        let Some(theirs) = theirs else {
            return Err(Lost::new("belongs to no cluster yet").into());
        };
        let ours = *self.cluster.get_or_insert(theirs);
        if self.next.is_none() || ours == theirs {
            self.cluster = Some(theirs);
            return Ok(theirs);
        }
        let message = format!(
            "the index is of the cluster founded as {ours:016x}, and this one was founded as \
             {theirs:016x}; read the keys again"
        );
        Err(Ended::Failed(Failure { code: FailureCode::Compacted, message, leader: None }))
    }

    fn tell(&mut self, event: StreamEvent) -> Result<(), Ended> {
        self.is_alive |= !matches!(event, StreamEvent::Begun { .. });
        match (self.told)(event) {
            ControlFlow::Continue(()) => Ok(()),
            ControlFlow::Break(()) => Err(Ended::Wanted),
        }
    }

    /// Whether all of this index was told already.
    fn is_past(&self, index: Index) -> bool {
        self.next.is_some_and(|next| index < next)
    }
}

/// Asks the server for its status. The answer must come before the next silence; other replies may come
/// first.
fn ask_how_it_is(
    connection: &mut ServerConnection,
    timeout: Duration,
    patience: &mut Patience<'_>,
) -> Result<(), Lost> {
    if connection.is_asked() {
        return Err(Lost::timed_out(format!("has said nothing for {SILENCE:?}")));
    }
    connection.send(&RequestBody::Status, timeout, patience).map(drop)
}

/// Fails if the server knows no leader. It commits nothing then, and the others may have gone on without
/// it.
fn is_led(body: &ReplyBody) -> Result<(), Lost> {
    let ReplyBody::Status(fields) = body else { return Err(nonsense("no status")) };
    match fields.iter().find(|(name, _)| name == "raft_leader") {
        Some((_, leader)) if leader != "-1" => Ok(()),
        _ => Err(Lost::new("knows no leader")),
    }
}

fn nonsense(what: &str) -> Lost {
    Lost::new(format!("answered with {what}"))
}
