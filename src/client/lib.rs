//! The client library: blocking, one thread, one request at a time.
//!
//! A [`Client`] finds the leader by itself. It remembers the last one, and follows the hints of nodes
//! that do not lead. Otherwise it asks its servers in turn, with short pauses, until one answers or the
//! total timeout is over. A lost connection is no error; the client just makes another attempt.
//!
//! The client simply repeats reads. Writes are carried out *exactly once*. The first write opens a
//! session in the cluster, and each write has a sequence number in it. Every further attempt repeats
//! both numbers, so the cluster returns the first answer instead of doing the write again (Raft thesis
//! 6.3).
//!
//! A write can still time out, or the cluster may forget its session. If an attempt may have reached a
//! server, the result is [`ClientError::OutcomeUnknown`]. [`ClientError::NotDone`] is a promise.
//!
//! ```no_run
//! use raftkv::client::{Client, ClientConfig};
//!
//! let mut client = Client::new(ClientConfig::new(["127.0.0.1:6000", "127.0.0.1:6001"]));
//! client.put(b"colour", b"blue")?;
//! assert_eq!(client.get(b"colour")?.value.as_deref(), Some(&b"blue"[..]));
//! # Ok::<(), raftkv::client::ClientError>(())
//! ```
//!
//! To run the examples, start a node with `srvraft`. [`owned`] has the same calls with results that can
//! be sent to another thread, and [`Lock`] is a lock with a fencing token.
//!
//! # What stays stable
//!
//! A program that uses this module keeps compiling with later releases. The types in its signatures are
//! frozen: they get no new variants or fields, unless they are marked `#[non_exhaustive]`.

mod backup;
mod call;
mod changes;
mod connection;
mod error;
mod leases;
mod load;
mod locks;
mod login;
pub mod owned;
mod past;
mod patience;
mod route;
mod session;
mod status;
mod users;

pub use backup::BackupSource;
pub use changes::{Place, StreamEvent};
pub use error::{ClientError, ErrorCause, ServerReason, joined};
pub use error::{is_denial, is_store_full};
pub use load::Loaded;
pub use locks::{Candidate, Lock, LockError, LockRequest};
pub use login::UserPassword;
#[doc(inline)]
pub use raftkv_kv::{
    Blobs, Change as KeyChange, EtcdError, EtcdResult, Expiry, FeatureLevel, Found, FoundLease,
    Key, KeyStat, LeaseId, MemberRequest, Outcome, Range, Refusal, Stay, StepOutcome, UserError,
    UserRole, Value,
};
#[doc(inline)]
pub use raftkv_net::ResolverConfig;
#[doc(inline)]
pub use raftkv_net::address::parse_address;
#[doc(inline)]
pub use raftkv_net::tls::{Pem, TlsCredentials};
#[doc(inline)]
pub use raftkv_raft::Standing;
#[doc(inline)]
pub use raftkv_raft::{Index, NodeId, Term};
pub use status::ServerPlace;

use call::Attempts;
use connection::ServerConnection;
use raftkv_kv::{Answer, Condition, ReadOp, Request, TimeCondition, TimedOp, WriteOp};
use route::Route;
use session::ClientSession;
use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

// Second names, which are as stable as the rest of this module.
pub use self::{ErrorCause as Why, LeaderChange as Change};

/// The most open connections that are kept. With more, an unused one is closed.
const CONNECTIONS_MAX: usize = 16;

/// Where the servers are, who the client is, and how long it waits.
///
/// ```no_run
/// use raftkv::client::{Client, ClientConfig, Pem, TlsCredentials};
/// use std::{sync::Arc, time::Duration};
///
/// let ca = std::fs::read("ca.crt")?;
/// let client = Client::new(ClientConfig {
///     tls: Some(Arc::new(TlsCredentials::new(&Pem { ca: &ca, own: None })?)),
///     user: Some(("app".to_owned(), std::env::var("PASSWORD")?)),
///     total_timeout: Some(Duration::from_secs(3)),
///     ..ClientConfig::new(["raft-0:6000", "raft-1:6000", "raft-2:6000"])
/// });
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
#[derive(Debug, Clone)]
pub struct ClientConfig {
    /// `host:port`, asked in this order while no leader is known. At least one.
    pub servers: Vec<String>,
    /// The limit for the TCP handshake, and again for the hello. It should be short: a machine that has
    /// gone never refuses, and the client asks no other server meanwhile.
    pub connect_timeout: Duration,
    /// The client gives up an attempt when no byte has moved for this long. It should be longer than
    /// several fsyncs of a slow disk. Repeating a write too early does no harm, but costs the
    /// repetition. A long request may still be on its way or in work after this time, so the client
    /// waits on unless another server leads by then. While no server answers at all, this limit and
    /// `connect_timeout` double in each round, up to eight times their length.
    pub request_timeout: Duration,
    /// The observer gets [`LeaderChange::NoLeader`] when no server has answered for this long, so that
    /// a short election is not reported.
    pub tell_after: Duration,
    /// The limit for a request with all its attempts. The time in which a long request or answer is
    /// moving over a slow link does not count. `None`: no limit.
    pub total_timeout: Option<Duration>,
    pub resolver: ResolverConfig,
    /// `None`: without TLS.
    pub tls: Option<Arc<TlsCredentials>>,
    /// The client's name in the servers' logs.
    pub name: String,
    /// Who the client is, with its password. `None`: user `default`, without a password.
    pub user: Option<UserPassword>,
    /// The seed for the jitter in the pauses.
    pub seed: u64,
}

impl ClientConfig {
    /// The defaults: 300 ms to connect, 700 ms for an attempt, 10 s in all.
    pub fn new<S: Into<String>>(servers: impl IntoIterator<Item = S>) -> Self {
        ClientConfig {
            servers: servers.into_iter().map(Into::into).collect(),
            connect_timeout: Duration::from_millis(300),
            request_timeout: Duration::from_millis(700),
            tell_after: Duration::from_secs(1),
            total_timeout: Some(Duration::from_secs(10)),
            resolver: ResolverConfig::default(),
            tls: None,
            name: "raftkv-client".to_owned(),
            user: None,
            seed: fastrand::u64(..),
        }
    }
}

/// The value of a key.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Read {
    /// `None`: no such key.
    pub value: Option<Vec<u8>>,
    /// The last log index that the read saw.
    pub index: Index,
    pub leader: NodeId,
}

/// A write that a majority has on disk.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Written {
    /// Never [`Outcome::Refused`]; that is an error.
    pub outcome: Outcome,
    /// The log index of the write.
    pub index: Index,
    pub leader: NodeId,
}

/// A hash of the whole state.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Digest {
    pub digest: u64,
    /// The number of keys.
    pub keys: u64,
    /// The log index of the state.
    pub index: Index,
    pub leader: NodeId,
}

/// Some keys in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// The keys, with their values if these were requested.
    pub pairs: Vec<(Vec<u8>, Option<Vec<u8>>)>,
    /// The first key that was not looked at. `None`: there are no more.
    pub next: Option<Vec<u8>>,
    /// The last log index that the read saw.
    pub index: Index,
    pub leader: NodeId,
}

/// How long a key stays.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lifetime {
    /// `None`: there is no such key.
    pub stay: Option<Stay>,
    /// The leader's time, in milliseconds of Unix time.
    pub now: u64,
}

impl Lifetime {
    /// When the key expires, in milliseconds of Unix time. `None`: there is no such key; 0: it has no
    /// such time.
    pub fn expires_at(&self) -> Option<u64> {
        self.stay.map(Stay::expires_at)
    }
}

/// A change of the cluster's members or of its leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct MemberChanged {
    /// The log index of the change.
    pub index: Index,
    /// The number of the present leader.
    pub leader: u64,
}

/// What the observer learns: each change once, not each attempt.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum LeaderChange {
    /// A whole round of servers brought no answer.
    NoLeader { servers: Vec<ServerReason> },
    /// A request was answered by a leader other than the last, or again after a time without one.
    /// `server` is its address.
    Leader { leader: NodeId, server: String },
}

/// What the observer was last told about the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ToldLeader {
    Nothing,
    /// There was a leader, but a round of the servers since then has found none.
    Interrupted,
    NoLeader,
    Leader(NodeId),
}

/// Counts of failed attempts since the client was created.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Counts {
    /// Answers of nodes that do not lead.
    pub redirects: u64,
    /// Attempts without an answer in time.
    pub timeouts: u64,
    /// Connections that could not be made, or were lost during an attempt.
    pub connections_lost: u64,
    /// Answers that said no for another reason, such as overload.
    pub refusals: u64,
}

type PauseFunction = Box<dyn FnMut(Duration) -> ControlFlow<()> + Send>;
type Observer = Box<dyn FnMut(&LeaderChange) + Send>;

/// A connection to a cluster. It is [`Send`], and makes one request at a time: use one for each thread.
pub struct Client {
    config: ClientConfig,
    route: Route,
    connections: BTreeMap<String, ServerConnection>,
    session: Option<ClientSession>,
    /// The cluster id of the first server that accepted this client. Later ones must have the same. 0:
    /// none yet.
    cluster_id: u64,
    /// The founding id of the last answering server's cluster.
    founded: Option<u64>,
    told: ToldLeader,
    counts: Counts,
    rng: fastrand::Rng,
    pause: PauseFunction,
    observer: Observer,
}

impl Client {
    /// Creates a client, which does not connect yet.
    pub fn new(config: ClientConfig) -> Client {
        Client {
            route: Route::new(config.servers.clone()),
            connections: BTreeMap::new(),
            session: None,
            cluster_id: 0,
            founded: None,
            told: ToldLeader::Nothing,
            counts: Counts::default(),
            rng: fastrand::Rng::with_seed(config.seed),
            pause: Box::new(|duration| {
                std::thread::sleep(duration);
                ControlFlow::Continue(())
            }),
            observer: Box::new(|_| {}),
            config,
        }
    }

    /// Calls `observer` with every [`LeaderChange`].
    pub fn on_change(mut self, observer: impl FnMut(&LeaderChange) + Send + 'static) -> Self {
        self.observer = Box::new(observer);
        self
    }

    /// Replaces the sleep between attempts. `Break` ends the current request with
    /// [`ErrorCause::Interrupted`]. During an attempt, the client calls this with a duration of zero.
    pub fn pause_with(
        mut self,
        pause: impl FnMut(Duration) -> ControlFlow<()> + Send + 'static,
    ) -> Self {
        self.pause = Box::new(pause);
        self
    }

    /// The leader's address, according to the last answer or hint.
    pub fn leader(&self) -> Option<&str> {
        self.route.leader()
    }

    pub fn counts(&self) -> Counts {
        self.counts
    }

    /// A linearizable read.
    pub fn get(&mut self, key: &[u8]) -> Result<Read, ClientError> {
        match self.read(Request::Get { key: key.into() })? {
            Answer::Value { value, index, leader } => {
                Ok(Read { value: value.map(|bytes| bytes.to_vec()), index, leader })
            }
            other => Err(self.nonsense(&other, false)),
        }
    }

    /// Writes `value`, whatever the key held.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<Written, ClientError> {
        self.write(WriteOp::Put { key, value })
    }

    /// The outcome says whether the key existed.
    pub fn delete(&mut self, key: &[u8]) -> Result<Written, ClientError> {
        self.write(WriteOp::Delete { key })
    }

    /// Writes `value` if the key holds `expected` (`None`: if it does not exist); the outcome says
    /// whether it did.
    ///
    /// ```no_run
    /// # use raftkv::client::{Client, ClientConfig, Outcome};
    /// # let mut client = Client::new(ClientConfig::new(["127.0.0.1:6000"]));
    /// let written = client.compare_and_set(b"owner", None, b"worker-1")?;
    /// if written.outcome == Outcome::Swapped(true) {
    ///     println!("elected at index {}", written.index);
    /// }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn compare_and_set(
        &mut self,
        key: &[u8],
        expected: Option<&[u8]>,
        value: &[u8],
    ) -> Result<Written, ClientError> {
        self.write(WriteOp::CompareAndSet { key, expected, value })
    }

    /// Adds `delta` to the decimal 64-bit integer that the key holds (a missing key counts as 0); the
    /// outcome is the sum.
    pub fn increment(&mut self, key: &[u8], delta: i64) -> Result<Written, ClientError> {
        self.write(WriteOp::Increment { key, delta })
    }

    /// A linearizable hash of the whole state, and the number of keys of all types in all databases.
    pub fn digest(&mut self) -> Result<Digest, ClientError> {
        match self.read(Request::Digest)? {
            Answer::Digest { digest, keys, index, leader } => {
                Ok(Digest { digest, keys, index, leader })
            }
            other => Err(self.nonsense(&other, false)),
        }
    }

    /// Reads keys in order, with their values if requested; linearizable. A partial answer says where to
    /// go on.
    ///
    /// ```no_run
    /// # use raftkv::client::{Client, ClientConfig, Range};
    /// # let mut client = Client::new(ClientConfig::new(["127.0.0.1:6000"]));
    /// let mut next = Some(b"user/".to_vec());
    /// while let Some(start) = next {
    ///     let page = client.range(Range {
    ///         start: start.into(),
    ///         end: Some(b"user0"[..].into()),
    ///         reverse: false,
    ///         pattern: None,
    ///         with_values: true,
    ///         keys_max: 1000,
    ///         partial: true,
    ///     })?;
    ///     println!("{:?}", page.pairs);
    ///     next = page.next;
    /// }
    /// # Ok::<(), Box<dyn std::error::Error>>(())
    /// ```
    pub fn range(&mut self, range: Range) -> Result<Page, ClientError> {
        let with_values = range.with_values;
        let goes_on = {
            let start = Rc::clone(&range.start);
            move |next: &Rc<[u8]>| *next > start
        };
        match self.read(Request::Read(ReadOp::Range(range)))? {
            Answer::Found { found: Found::Keys { items, next }, index, leader }
                if (!with_values || items.len().is_multiple_of(2))
                    && next.as_ref().is_none_or(goes_on) =>
            {
                let pairs = if with_values {
                    let pair = |[key, value]: &[Value; 2]| (key.to_vec(), Some(value.to_vec()));
                    items.as_chunks().0.iter().map(pair).collect()
                } else {
                    items.iter().map(|key| (key.to_vec(), None)).collect()
                };
                Ok(Page { pairs, next: next.map(|key| key.to_vec()), index, leader })
            }
            other => Err(self.nonsense(&other, false)),
        }
    }

    /// Writes `value`, and sets when the key expires.
    pub fn put_until(
        &mut self,
        key: &[u8],
        value: &[u8],
        expiry: Expiry,
    ) -> Result<Written, ClientError> {
        let condition = Condition::Always;
        // The leader adds the time.
        self.write(WriteOp::Timed {
            stamp: 0,
            op: TimedOp::Set { key, value, condition, get: false, expiry },
        })
    }

    /// Changes when a key expires. The outcome says whether the key existed.
    pub fn expire(&mut self, key: &[u8], expiry: Expiry) -> Result<Written, ClientError> {
        let condition = TimeCondition::Always;
        self.write(WriteOp::Timed {
            stamp: 0,
            op: TimedOp::Expire { key, expiry, condition, get: false },
        })
    }

    /// Reads how long a key stays; linearizable.
    pub fn expiry(&mut self, key: &[u8]) -> Result<Lifetime, ClientError> {
        match self.read(Request::Read(ReadOp::Expiry(key.into())))? {
            Answer::Found { found: Found::Expiry { stay, now }, .. } => Ok(Lifetime { stay, now }),
            other => Err(self.nonsense(&other, false)),
        }
    }

    /// Writes keys and values, which `pairs` has in turn, atomically. The call of this name in [`owned`]
    /// takes a slice of pairs instead.
    pub fn put_many(&mut self, pairs: Blobs<'_>) -> Result<Written, ClientError> {
        self.write(WriteOp::PutMany { pairs })
    }

    /// Removes all keys, of every type and database, at one moment. Leases stay.
    pub fn remove_all(&mut self) -> Result<Written, ClientError> {
        self.write(WriteOp::Flush)
    }

    /// Changes the cluster's members or its leader. The client does not retry once the change may have
    /// been made, because a second attempt would be a second change.
    pub fn member(&mut self, request: MemberRequest) -> Result<MemberChanged, ClientError> {
        let mut call = Attempts::once(self.config.total_timeout);
        match self.ask(Request::Member(request), &mut call)? {
            Answer::Member { index, leader } => Ok(MemberChanged { index, leader }),
            other => Err(self.nonsense(&other, true)),
        }
    }

    fn read(&mut self, request: Request) -> Result<Answer, ClientError> {
        let mut call = Attempts::read(self.config.total_timeout);
        self.ask(request, &mut call)
    }

    fn give_up(&self, why: ErrorCause, may_be_done: bool) -> ClientError {
        let servers = self.route.reasons();
        if may_be_done {
            ClientError::OutcomeUnknown { why, servers }
        } else {
            ClientError::NotDone { why, servers }
        }
    }

    fn nonsense(&self, answer: &Answer, may_be_done: bool) -> ClientError {
        let what = match answer {
            Answer::Value { .. } => "a value",
            Answer::Written { .. } => "the outcome of another kind of write",
            Answer::Digest { .. } => "a digest",
            Answer::Member { .. } => "a change of the members",
            Answer::Found { .. } => "several values",
            Answer::Backup { .. } => "a part of a backup",
            Answer::Failed(_) => "a failure",
        };
        self.give_up(ErrorCause::Nonsense(what.to_owned()), may_be_done)
    }
}
