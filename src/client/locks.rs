//! Locks that one process holds at a time, and elections, which are the same with a value that others
//! can read. They use the same queue as etcd's clients: `protocol/etcd/queue.rs` has the rule.
//!
//! The revision that created the holder's key is the *fencing token*: it rises with each holder. A
//! resource that remembers the highest token can refuse a holder that does not know yet that it has lost
//! the lock.

mod keeper;

use super::{Client, ClientConfig, ClientError, ErrorCause, Place, StreamEvent};
use keeper::LeaseKeeper;
use raftkv_kv::{Answer, Change, Expiry, Found, READ_KEYS_MAX, ReadOp, Request};
use raftkv_protocol::etcd::queue::{self, QueuePosition};
use raftkv_protocol::etcd::status_of;
use raftkv_raft::Index;
use std::fmt;
use std::ops::ControlFlow;
use std::sync::{Arc, OnceLock};
use std::time::{Duration, Instant};

/// Keys per request when the client lists a queue.
const PAGE_KEYS: u32 = 1000;
const _: () = assert!(PAGE_KEYS as usize <= READ_KEYS_MAX);
/// How often a client looks at a queue whose changes it cannot follow.
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// A lock that this process holds, until it releases it or loses it. Background threads renew its lease
/// and watch its key.
///
/// ```no_run
/// use raftkv::client::{ClientConfig, Lock, LockRequest};
/// use std::{ops::ControlFlow, time::Duration};
///
/// let config = ClientConfig::new(["127.0.0.1:6000"]);
/// let ttl = Duration::from_secs(10);
/// let request = LockRequest { name: b"migration", value: b"worker-1", ttl, wait: None };
/// let lock = Lock::acquire(&config, &request, |pause| {
///     std::thread::sleep(pause);
///     ControlFlow::Continue(())
/// })?;
/// println!("fencing token {}", lock.token());
/// lock.release()?;
/// # Ok::<(), Box<dyn std::error::Error>>(())
/// ```
pub struct Lock {
    client: Client,
    keeper: LeaseKeeper,
    key: Vec<u8>,
    token: Index,
}

/// What to lock, and how.
#[derive(Debug, Clone)]
pub struct LockRequest<'a> {
    pub name: &'a [u8],
    /// What others can read of the holder.
    pub value: &'a [u8],
    /// How long the lock stays if this process ends without a word.
    pub ttl: Duration,
    /// How long to wait for others; a free lock is taken however short this is. `None`: for as long as
    /// it takes.
    pub wait: Option<Duration>,
}

/// Why a lock was not acquired.
#[derive(Debug)]
pub enum LockError {
    /// Others had it for all the time that the caller wanted to wait.
    NotInTime,
    /// The caller has stopped the wait.
    Interrupted,
    /// The lease has ended, or somebody has deleted the key.
    Lost,
    Client(ClientError),
}

impl From<ClientError> for LockError {
    fn from(error: ClientError) -> Self {
        LockError::Client(error)
    }
}

impl fmt::Display for LockError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LockError::NotInTime => f.write_str("others have the lock"),
            LockError::Interrupted => f.write_str("interrupted"),
            LockError::Lost => f.write_str("the lease has ended, or the key was deleted"),
            LockError::Client(error) => write!(f, "{error}"),
        }
    }
}

impl std::error::Error for LockError {}

/// One who wants the lock.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Candidate {
    pub key: Vec<u8>,
    /// The revision that created its key.
    pub token: Index,
}

/// The first of a queue.
pub struct LockHolder {
    pub token: Index,
    pub value: Vec<u8>,
    pub key: Vec<u8>,
}

impl Lock {
    /// Waits until this process holds the lock. `pause` replaces a sleep; `Break` ends the wait.
    pub fn acquire(
        config: &ClientConfig,
        request: &LockRequest<'_>,
        mut pause: impl FnMut(Duration) -> ControlFlow<()> + Send + 'static,
    ) -> Result<Lock, LockError> {
        let deadline = request.wait.and_then(|wait| Instant::now().checked_add(wait));
        // It is only set once another candidate is known to be ahead, so that a short wait cannot
        // interrupt the requests that take a free lock.
        let wait_ends = Arc::new(OnceLock::<Instant>::new());
        let mut keeper = LeaseKeeper::new(request.ttl);
        let (ends, is_gone) = (Arc::clone(&wait_ends), keeper.is_gone());
        let mut client = Client::new(config.clone()).pause_with(move |duration| {
            let left = ends.get().map(|ends| ends.saturating_duration_since(Instant::now()));
            match left {
                Some(Duration::ZERO) => ControlFlow::Break(()),
                _ if is_gone() => ControlFlow::Break(()),
                _ => pause(left.map_or(duration, |left| duration.min(left))),
            }
        });
        let id = keeper.grant(&mut client).map_err(|error| match error.why() {
            ErrorCause::Interrupted => LockError::Interrupted,
            _ => error.into(),
        })?;
        let mut lock = Lock { client, keeper, key: queue::key(request.name, id), token: 0 };
        let waited = lock.wait_in_queue(request, || {
            if let Some(deadline) = deadline {
                wait_ends.get_or_init(|| deadline);
            }
        });
        // The pause must not end what comes now.
        lock.client.pause = Box::new(|duration| {
            std::thread::sleep(duration);
            ControlFlow::Continue(())
        });
        let error = match waited.and_then(|()| lock.keeper.hold(&mut lock.client)) {
            Ok(()) => return Ok(lock),
            Err(LockError::Client(error)) if *error.why() == ErrorCause::Interrupted => {
                if lock.is_revoked() {
                    LockError::Lost
                } else if wait_ends.get().is_some_and(|ends| *ends <= Instant::now()) {
                    LockError::NotInTime
                } else {
                    LockError::Interrupted
                }
            }
            Err(error) => error,
        };
        // If this fails, the lease ends by itself.
        let _ = lock.release();
        Err(error)
    }

    /// Writes the key, and waits until it is the first. Calls `must_wait` if another one is ahead.
    fn wait_in_queue(
        &mut self,
        request: &LockRequest<'_>,
        must_wait: impl Fn(),
    ) -> Result<(), LockError> {
        let Lock { client, keeper, key, token } = self;
        *token = client.put_until(key, request.value, Expiry::Lease(keeper.id()))?.index;
        keeper.watch(&client.config, request.name, key, *token);
        loop {
            match client.position(request.name, key, *token)? {
                (QueuePosition::First, _) => return Ok(()),
                (QueuePosition::Gone, _) => return Err(LockError::Lost),
                (QueuePosition::Behind(ahead), index) => {
                    must_wait();
                    client.wait_for_queue(&ahead, index)?;
                }
            }
        }
    }

    /// Rises with each holder of this lock.
    pub fn token(&self) -> Index {
        self.token
    }

    pub fn key(&self) -> &[u8] {
        &self.key
    }

    /// Until then, nobody else can have the lock, unless somebody revokes its lease or deletes its key.
    /// Each renewal moves it. It is in the past as soon as the lock is known to be lost.
    pub fn safe_until(&self) -> Instant {
        self.keeper.safe_until()
    }

    /// Whether the cluster has said that the lease has ended, or that the key is gone.
    #[doc(hidden)]
    pub fn is_revoked(&self) -> bool {
        self.keeper.is_gone()()
    }

    /// Calls `listener` with [`Lock::safe_until`]: now, and from a background thread whenever it
    /// changes. The listener must not block, or use this lock.
    #[doc(hidden)]
    pub fn on_change(&self, listener: impl Fn(Instant) + Send + 'static) {
        self.keeper.on_change(Box::new(listener));
    }

    /// Lets the next one have it at once.
    pub fn release(mut self) -> Result<(), ClientError> {
        // Afterwards, it has ended by itself.
        let left = self.keeper.stop().saturating_duration_since(Instant::now());
        let timeout = &mut self.client.config.total_timeout;
        *timeout = Some(timeout.map_or(left, |timeout| timeout.min(left)));
        // Either one removes the key, and not every user may do both.
        match self.client.delete(&self.key) {
            Ok(_) => drop(self.client.end_lease(self.keeper.id())),
            Err(error) if matches!(error.why(), ErrorCause::Rejected(_)) => {
                self.client.end_lease(self.keeper.id()).map_err(|_| error)?;
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }
}

impl Client {
    /// The `RangeResponse` to a request about a queue, and the index of the state that it describes.
    fn read_queue(&mut self, range: Vec<u8>) -> Result<(Vec<u8>, Index), ClientError> {
        match self.read(Request::Read(ReadOp::Etcd(range.into())))? {
            Answer::Found { found: Found::Etcd(Ok(response)), index, .. } => Ok((response, index)),
            Answer::Found { found: Found::Etcd(Err(error)), .. } => {
                let message = status_of(error).message.into_owned();
                Err(self.give_up(ErrorCause::Rejected(message), false))
            }
            other => Err(self.nonsense(&other, false)),
        }
    }

    /// Where the candidate with this key and token stands, and the index at which that was so.
    fn position(
        &mut self,
        name: &[u8],
        key: &[u8],
        token: Index,
    ) -> Result<(QueuePosition, Index), ClientError> {
        let (response, index) = self.read_queue(queue::up_to(name, token))?;
        let found = queue::entries(&response).map(|entry| (entry.key, entry.created));
        Ok((queue::position((key, token), found), index))
    }

    /// Who holds this lock, and the index at which that was so.
    #[doc(hidden)]
    pub fn holder(&mut self, name: &[u8]) -> Result<(Option<LockHolder>, Index), ClientError> {
        let (response, index) = self.read_queue(queue::holder(name))?;
        let first = queue::entries(&response).next().map(|it| LockHolder {
            token: it.created,
            value: it.value.to_vec(),
            key: it.key.to_vec(),
        });
        Ok((first, index))
    }

    /// All who want this lock, the holder first, and the index of the state in which it was so.
    pub fn candidates(&mut self, name: &[u8]) -> Result<(Vec<Candidate>, Index), ClientError> {
        let (mut start, mut all, mut first_index) = (Some(queue::prefix(name)), Vec::new(), None);
        while let Some(from) = start {
            let index;
            (start, index) = self.page_of_candidates(name, &from, &mut all)?;
            first_index.get_or_insert(index);
        }
        all.sort_by_key(|one| one.token);
        Ok((all, first_index.expect("there was a page")))
    }

    /// Adds some candidates from the key `start` on. Returns where to go on, and the index of the state.
    fn page_of_candidates(
        &mut self,
        name: &[u8],
        start: &[u8],
        all: &mut Vec<Candidate>,
    ) -> Result<(Option<Vec<u8>>, Index), ClientError> {
        let (page, index) = self.read_queue(queue::page(name, start, PAGE_KEYS.into()))?;
        let found = queue::entries(&page);
        all.extend(found.map(|it| Candidate { key: it.key.to_vec(), token: it.created }));
        let last = queue::entries(&page).last().filter(|_| queue::has_more(&page));
        Ok((last.map(|last| [last.key, &[0]].concat()), index))
    }

    /// The index of the last entry that changed each key; 0 if it does not exist.
    pub fn versions(&mut self, keys: &[Vec<u8>]) -> Result<Vec<Index>, ClientError> {
        if keys.is_empty() {
            return Ok(Vec::new());
        }
        let wanted = keys.iter().map(|key| key.as_slice().into()).collect();
        match self.read(Request::Read(ReadOp::Versions(wanted)))? {
            Answer::Found { found: Found::Versions(versions), .. }
                if versions.len() == keys.len() =>
            {
                Ok(versions)
            }
            other => Err(self.nonsense(&other, false)),
        }
    }

    /// Waits until a key with this prefix may have changed after `index`. The caller looks again.
    #[doc(hidden)]
    pub fn wait_for_queue(&mut self, prefix: &[u8], index: Index) -> Result<(), ClientError> {
        self.follow_queue(prefix, index, |_| ControlFlow::Break(()))
    }

    /// The same, but the wait goes on past the changes for which `told` returns `Continue`.
    #[doc(hidden)]
    pub fn follow_queue(
        &mut self,
        prefix: &[u8],
        index: Index,
        mut told: impl FnMut(&Change) -> ControlFlow<()>,
    ) -> Result<(), ClientError> {
        let waited = self.changes(prefix, Some(Place::from(index + 1)), |event| match event {
            StreamEvent::Changes { changes, .. } => changes.iter().try_for_each(&mut told),
            _ => ControlFlow::Continue(()),
        });
        match waited.as_ref().map_err(ClientError::why) {
            // The user may not follow changes, or the nodes remember too few of them.
            Err(ErrorCause::Rejected(_) | ErrorCause::Compacted(_)) => {
                // The next request asks again whether to stop.
                let _ = (self.pause)(POLL_INTERVAL);
                Ok(())
            }
            _ => waited,
        }
    }

    /// Waits until a change of a key with this prefix, after `index`, is the wanted one.
    pub fn wait_for(
        &mut self,
        prefix: &[u8],
        index: Index,
        is_wanted: impl Fn(&Change) -> bool,
    ) -> Result<(), ClientError> {
        let waited = self.changes(prefix, Some(Place::from(index + 1)), |event| match event {
            StreamEvent::Changes { changes, .. } if changes.iter().any(&is_wanted) => {
                ControlFlow::Break(())
            }
            _ => ControlFlow::Continue(()),
        });
        match waited {
            // The caller looks again.
            Err(error) if matches!(error.why(), ErrorCause::Compacted(_)) => Ok(()),
            waited => waited,
        }
    }
}
