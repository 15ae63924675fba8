//! Counts the calls of etcd's clients by method and status code, as etcd's gRPC interceptor does.
//!
//! Each call holds a [`CallMeter`]. A call can disappear in many ways (a reset, a closed connection), so
//! a meter that is dropped before [`CallMeter::finish`] counts its call as cancelled. Hence started
//! minus handled is always the number of open calls.

use raftkv_host as host;
use raftkv_protocol::etcd::{Code, Method};
use raftkv_protocol::http1::exposition::Decimal;
use raftkv_protocol::http1::histogram::{GRPC_SECONDS, Histogram};
use std::cell::{Ref, RefCell};
use std::rc::Rc;
use std::time::Instant;

/// The label of each [`Code`], by its number.
pub const CODE_NAMES: [&str; 17] = [
    "OK",
    "Canceled",
    "Unknown",
    "InvalidArgument",
    "DeadlineExceeded",
    "NotFound",
    "AlreadyExists",
    "PermissionDenied",
    "ResourceExhausted",
    "FailedPrecondition",
    "Aborted",
    "OutOfRange",
    "Unimplemented",
    "Internal",
    "Unavailable",
    "DataLoss",
    "Unauthenticated",
];

#[derive(Debug)]
pub struct MethodMetrics {
    pub method: Method,
    pub started: u64,
    /// By the number of the code.
    pub handled: [u64; CODE_NAMES.len()],
    pub seconds: Histogram,
    pub messages_received: u64,
    pub messages_sent: u64,
    pub bytes_received: u64,
    pub bytes_sent: u64,
}

impl MethodMetrics {
    fn new(method: Method) -> Self {
        MethodMetrics {
            method,
            started: 0,
            handled: [0; CODE_NAMES.len()],
            seconds: Histogram::with_bounds(&GRPC_SECONDS),
            messages_received: 0,
            messages_sent: 0,
            bytes_received: 0,
            bytes_sent: 0,
        }
    }

    pub fn open_calls(&self) -> u64 {
        self.started - self.handled.iter().sum::<u64>()
    }
}

/// The metrics of all methods, in the order of [`Method`].
#[derive(Debug)]
pub struct CallMetrics(Vec<Rc<RefCell<MethodMetrics>>>);

impl Default for CallMetrics {
    fn default() -> Self {
        CallMetrics(Method::all().map(|one| Rc::new(MethodMetrics::new(one).into())).collect())
    }
}

impl CallMetrics {
    pub fn start(&self, method: Method, now: Instant) -> CallMeter {
        let metrics = Rc::clone(&self.0[method as usize]);
        metrics.borrow_mut().started += 1;
        CallMeter { metrics, started_at: now, code: Code::Canceled }
    }

    /// Counts a call that is refused before it begins.
    pub fn refuse(&self, method: Method, code: Code, now: Instant) {
        self.start(method, now).finish(code);
    }

    pub fn of(&self, method: Method) -> Ref<'_, MethodMetrics> {
        self.0[method as usize].borrow()
    }

    pub fn all(&self) -> impl Iterator<Item = Ref<'_, MethodMetrics>> {
        self.0.iter().map(|metrics| metrics.borrow())
    }
}

#[derive(Debug)]
pub struct CallMeter {
    metrics: Rc<RefCell<MethodMetrics>>,
    started_at: Instant,
    code: Code,
}

impl CallMeter {
    /// The client has sent a message of this length.
    pub fn received(&self, bytes: usize) {
        let mut metrics = self.metrics.borrow_mut();
        metrics.messages_received += 1;
        metrics.bytes_received += bytes as u64;
    }

    /// The client gets a message of this length.
    pub fn sent(&self, bytes: usize) {
        let mut metrics = self.metrics.borrow_mut();
        metrics.messages_sent += 1;
        metrics.bytes_sent += bytes as u64;
    }

    /// Sets the code under which the call is counted when it is dropped.
    pub fn finish(&mut self, code: Code) {
        self.code = code;
    }
}

impl Drop for CallMeter {
    fn drop(&mut self) {
        let mut metrics = self.metrics.borrow_mut();
        metrics.handled[self.code as usize] += 1;
        metrics.seconds.observe(Decimal::seconds(host::now().duration_since(self.started_at)));
    }
}
