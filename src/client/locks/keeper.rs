//! Keeps a candidate in its queue: one thread renews the lease, and another watches the key, so that a
//! revoked lease or a deleted key is noticed at once.

use super::{LockError, POLL_INTERVAL};
use crate::{Client, ClientConfig, ClientError};
use raftkv_kv::LeaseId;
use raftkv_protocol::etcd::queue::QueuePosition;
use raftkv_raft::Index;
use std::ops::ControlFlow;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// A lease is renewed so many times in its time to live.
const RENEWALS: u32 = 3;
/// The pause after a renewal that has failed.
const RETRY_PAUSE: Duration = Duration::from_millis(50);

type LeaseListener = Box<dyn Fn(Instant) + Send>;

/// Its threads end soon after it is stopped or dropped. Nobody waits for them, because one may be in the
/// middle of a request to a node that does not answer.
pub(super) struct LeaseKeeper {
    id: LeaseId,
    shared: Arc<SharedLease>,
}

struct SharedLease {
    ttl: Duration,
    state: Mutex<LeaseState>,
    stopped: Condvar,
}

struct LeaseState {
    /// Until then, the lease cannot have expired.
    expires_at: Instant,
    /// When the cluster said that the lease or the key is gone.
    gone_at: Option<Instant>,
    /// The caller has been given the lock.
    is_held: bool,
    is_stopped: bool,
    listener: Option<LeaseListener>,
}

impl LeaseState {
    fn safe_until(&self) -> Instant {
        self.gone_at.map_or(self.expires_at, |gone_at| gone_at.min(self.expires_at))
    }

    /// A holder that may have seen its time run out never gets the lock back. A waiter goes on, because
    /// its lease may have survived: a new leader gives every lease its whole time again.
    fn is_over(&self) -> bool {
        let has_lapsed = self.is_held && self.expires_at <= Instant::now();
        self.is_stopped || self.gone_at.is_some() || has_lapsed
    }
}

impl SharedLease {
    fn lock(&self) -> MutexGuard<'_, LeaseState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn update(&self, change: impl FnOnce(&mut LeaseState)) {
        let mut state = self.lock();
        if !state.is_over() {
            change(&mut state);
            state.listener.iter().for_each(|listener| listener(state.safe_until()));
        }
    }

    fn note_gone(&self) {
        self.update(|state| state.gone_at = Some(Instant::now()));
    }

    /// Waits for `duration`, or until nobody needs the lease any more.
    fn pause(&self, duration: Duration) -> ControlFlow<()> {
        let state = self.stopped.wait_timeout_while(self.lock(), duration, |it| !it.is_over());
        let (state, _) = state.unwrap_or_else(PoisonError::into_inner);
        if state.is_over() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    }

    /// A client whose requests end when nobody needs the lease any more.
    fn client(self: &Arc<Self>, config: ClientConfig) -> Client {
        let shared = Arc::clone(self);
        Client::new(config).pause_with(move |duration| shared.pause(duration))
    }

    fn renew(&self, client: &mut Client, id: LeaseId) -> Result<(), ClientError> {
        // The leader may have counted from any moment after this one.
        let expires_at = Instant::now() + self.ttl;
        match client.keep_lease(id)? {
            true => self.update(|state| state.expires_at = state.expires_at.max(expires_at)),
            false => self.note_gone(),
        }
        Ok(())
    }

    /// The age of the last renewal.
    fn age(&self) -> Duration {
        self.ttl.saturating_sub(self.lock().expires_at.saturating_duration_since(Instant::now()))
    }
}

impl LeaseKeeper {
    pub fn new(ttl: Duration) -> Self {
        let state = Mutex::new(LeaseState {
            expires_at: Instant::now() + ttl,
            gone_at: None,
            is_held: false,
            is_stopped: false,
            listener: None,
        });
        LeaseKeeper { id: 0, shared: Arc::new(SharedLease { ttl, state, stopped: Condvar::new() }) }
    }

    pub fn id(&self) -> LeaseId {
        self.id
    }

    /// Makes the lease, and begins to renew it.
    pub fn grant(&mut self, client: &mut Client) -> Result<LeaseId, ClientError> {
        let (id, shared) = (client.grant_lease(self.shared.ttl)?, Arc::clone(&self.shared));
        self.id = id;
        let interval = shared.ttl / RENEWALS;
        let config = ClientConfig { total_timeout: Some(interval), ..client.config.clone() };
        std::thread::spawn(move || {
            let mut client = shared.client(config);
            let pause = || interval.saturating_sub(shared.age()).max(RETRY_PAUSE.min(interval));
            while shared.pause(pause()).is_continue() {
                // After a failure, the next attempt comes at once.
                let _ = shared.renew(&mut client, id);
            }
        });
        Ok(id)
    }

    /// Begins to watch the key that was created at `token`.
    pub fn watch(&self, config: &ClientConfig, name: &[u8], key: &[u8], token: Index) {
        let (shared, config) = (Arc::clone(&self.shared), config.clone());
        let (name, key) = (name.to_vec(), key.to_vec());
        std::thread::spawn(move || {
            let (mut client, mut index) = (shared.client(config), token);
            loop {
                if client.wait_for_queue(&key, index).is_err()
                    && shared.pause(POLL_INTERVAL).is_break()
                {
                    return;
                }
                match client.position(&name, &key, token) {
                    Ok((QueuePosition::Gone, _)) => return shared.note_gone(),
                    Ok((_, seen)) => index = seen,
                    Err(_) if shared.pause(POLL_INTERVAL).is_break() => return,
                    Err(_) => {}
                }
            }
        });
    }

    /// The key is the first of its queue. Makes sure that the holder begins with at least half of its
    /// time, also after an election or a pause of this process.
    pub fn hold(&self, client: &mut Client) -> Result<(), LockError> {
        let is_gone = self.is_gone();
        for _ in 0..RENEWALS {
            if is_gone() || self.shared.age() <= self.shared.ttl / 2 {
                break;
            }
            self.shared.renew(client, self.id)?;
        }
        let mut state = self.shared.lock();
        state.is_held = true;
        if state.is_over() { Err(LockError::Lost) } else { Ok(()) }
    }

    pub fn safe_until(&self) -> Instant {
        self.shared.lock().safe_until()
    }

    /// A function that tells whether the cluster has said that the lease or the key is gone.
    pub fn is_gone(&self) -> impl Fn() -> bool + Send + use<> {
        let shared = Arc::clone(&self.shared);
        move || shared.lock().gone_at.is_some()
    }

    pub fn on_change(&self, listener: LeaseListener) {
        let mut state = self.shared.lock();
        listener(state.safe_until());
        state.listener = Some(listener);
    }

    /// Ends the renewals. Returns when the lease expires at the earliest.
    pub fn stop(&self) -> Instant {
        let mut state = self.shared.lock();
        (state.is_stopped, state.listener) = (true, None);
        self.shared.stopped.notify_all();
        state.expires_at
    }
}

impl Drop for LeaseKeeper {
    fn drop(&mut self) {
        self.stop();
    }
}
