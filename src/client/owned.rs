//! Calls whose arguments are plain slices, and whose results are owned and [`Send`].
//!
//! The results of [`Client`]'s own writes and change streams share their bytes through [`std::rc::Rc`],
//! so they cannot leave their thread. These can be returned from a thread, or sent through a channel.
//!
//! ```no_run
//! use raftkv::client::{Client, ClientConfig};
//!
//! let mut client = Client::new(ClientConfig::new(["127.0.0.1:6000"]));
//! let worker = std::thread::spawn(move || client.owned().increment(b"visits", 1));
//! println!("{} visits", worker.join().unwrap()?.value);
//! # Ok::<(), raftkv::client::ClientError>(())
//! ```

use super::{
    Blobs, Client, ClientError, ErrorCause, Expiry, Index, KeyChange, LeaseId, Outcome, Page,
    Place, Range, Read, StreamEvent, Written,
};
use std::ops::ControlFlow;
use std::time::Duration;

/// A [`Client`] whose results are owned. [`Client::owned`] returns it.
pub struct OwnedCalls<'a>(&'a mut Client);

/// A write that a majority has on disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
#[non_exhaustive]
pub struct Committed<T> {
    /// The result of the write. Each call says what it is.
    pub value: T,
    /// The log index of the write, which etcd's clients know as its revision.
    pub index: Index,
}

/// A lease as its leader sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Lease {
    /// How long it lasts after each renewal.
    pub ttl: Duration,
    /// How long it still lasts if nobody renews it.
    pub left: Duration,
    /// Its keys, if they were asked for.
    pub keys: Vec<Vec<u8>>,
}

/// A change of one key, or of all keys.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Change {
    Set {
        key: Vec<u8>,
        value: Vec<u8>,
    },
    Deleted {
        key: Vec<u8>,
    },
    /// All keys were removed.
    Flushed,
}

impl From<KeyChange> for Change {
    fn from(change: KeyChange) -> Self {
        match change {
            KeyChange::Set { key, value } => {
                Change::Set { key: key.to_vec(), value: value.to_vec() }
            }
            KeyChange::Deleted { key } => Change::Deleted { key: key.to_vec() },
            KeyChange::Flushed => Change::Flushed,
        }
    }
}

impl Client {
    /// The same client, with results that are owned and [`Send`]. Calls that it lacks have such results
    /// anyway.
    pub fn owned(&mut self) -> OwnedCalls<'_> {
        OwnedCalls(self)
    }
}

impl OwnedCalls<'_> {
    /// A linearizable read.
    pub fn get(&mut self, key: &[u8]) -> Result<Read, ClientError> {
        self.0.get(key)
    }

    /// Up to `keys_max` keys with their values, from `start` on and before `end`. If there are more,
    /// [`Page::next`] is the `start` of the next call.
    pub fn range(
        &mut self,
        start: &[u8],
        end: Option<&[u8]>,
        keys_max: u32,
    ) -> Result<Page, ClientError> {
        self.0.range(Range {
            start: start.into(),
            end: end.map(Into::into),
            reverse: false,
            pattern: None,
            with_values: true,
            keys_max,
            partial: true,
        })
    }

    /// Writes `value`, whatever the key held.
    pub fn put(&mut self, key: &[u8], value: &[u8]) -> Result<Committed<()>, ClientError> {
        self.0.put(key, value).map(done)
    }

    /// Writes `value`, and sets when the key expires or which lease it belongs to.
    pub fn put_until(
        &mut self,
        key: &[u8],
        value: &[u8],
        expiry: Expiry,
    ) -> Result<Committed<()>, ClientError> {
        self.0.put_until(key, value, expiry).map(done)
    }

    /// Writes all of these keys and values atomically.
    pub fn put_many(&mut self, pairs: &[(&[u8], &[u8])]) -> Result<Committed<()>, ClientError> {
        let encoded = Blobs::to_bytes(pairs.iter().flat_map(|(key, value)| [*key, *value]));
        self.0.put_many(Blobs::new(&encoded).expect("it was just encoded")).map(done)
    }

    /// The result says whether the key existed.
    pub fn delete(&mut self, key: &[u8]) -> Result<Committed<bool>, ClientError> {
        let written = self.0.delete(key)?;
        self.flag(&written)
    }

    /// Writes `value` if the key holds `expected` (`None`: if it does not exist). The result says
    /// whether it did.
    pub fn compare_and_set(
        &mut self,
        key: &[u8],
        expected: Option<&[u8]>,
        value: &[u8],
    ) -> Result<Committed<bool>, ClientError> {
        let written = self.0.compare_and_set(key, expected, value)?;
        self.flag(&written)
    }

    /// Changes when a key expires. The result says whether the key existed.
    pub fn expire(&mut self, key: &[u8], expiry: Expiry) -> Result<Committed<bool>, ClientError> {
        let written = self.0.expire(key, expiry)?;
        self.flag(&written)
    }

    /// Adds `delta` to the decimal 64-bit integer that the key holds. A missing key counts as 0. The
    /// result is the sum.
    pub fn increment(&mut self, key: &[u8], delta: i64) -> Result<Committed<i64>, ClientError> {
        match self.0.increment(key, delta)? {
            Written { outcome: Outcome::Counter(value), index, .. } => {
                Ok(Committed { value, index })
            }
            _ => Err(self.unexpected_outcome()),
        }
    }

    /// Removes all keys, of every type and database, at one moment. Leases stay.
    pub fn remove_all(&mut self) -> Result<Committed<()>, ClientError> {
        self.0.remove_all().map(done)
    }

    /// A lease, with its keys if they are wanted. `None`: there is no such lease.
    pub fn lease(&mut self, id: LeaseId, with_keys: bool) -> Result<Option<Lease>, ClientError> {
        Ok(self.0.lease(id, with_keys)?.map(|lease| Lease {
            ttl: Duration::from_millis(lease.ttl_ms),
            left: Duration::from_millis(lease.left_ms),
            keys: lease.keys.iter().map(|key| key.to_vec()).collect(),
        }))
    }

    /// Calls `on_changes` with the index and the changes of each write to keys that begin with `prefix`,
    /// until it returns `Break`. Begins at the log index `from`, or now. See [`Client::changes`].
    pub fn changes(
        &mut self,
        prefix: &[u8],
        from: Option<Index>,
        mut on_changes: impl FnMut(Index, Vec<Change>) -> ControlFlow<()>,
    ) -> Result<(), ClientError> {
        self.0.changes(prefix, from.map(Place::from), |event| match event {
            StreamEvent::Changes { index, changes } => {
                on_changes(index, changes.into_iter().map(Change::from).collect())
            }
            StreamEvent::Begun { .. } | StreamEvent::Progress { .. } | StreamEvent::Lost { .. } => {
                ControlFlow::Continue(())
            }
        })
    }

    fn flag(&self, written: &Written) -> Result<Committed<bool>, ClientError> {
        match written.outcome {
            Outcome::Deleted(value)
            | Outcome::Swapped(value)
            | Outcome::Changed { done: value, .. } => Ok(Committed { value, index: written.index }),
            _ => Err(self.unexpected_outcome()),
        }
    }

    fn unexpected_outcome(&self) -> ClientError {
        let what = "the outcome of another kind of write".to_owned();
        self.0.give_up(ErrorCause::Nonsense(what), true)
    }
}

fn done(written: Written) -> Committed<()> {
    Committed { value: (), index: written.index }
}
