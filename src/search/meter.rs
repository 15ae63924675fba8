//! Counts the work of indexing and searching, and pauses them when a slice has had enough.
//!
//! Both are `async fn`s for the same reason as Redis's commands: the compiler turns their loops into
//! state machines. There is no runtime and no waker.

use super::source::{Content, Keys};
use raftkv_json::Pace;
use std::cell::Cell;
use std::cmp::Ordering;
use std::future::poll_fn;
use std::mem::{swap, take};
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

/// So many items are sorted or merged between two chances to pause.
const SORTED_RUN_ITEMS: usize = 2048;
const COPIED_BYTES: usize = 64 * 1024;
const COMPARISON_WORK: usize = 15;
/// Finding a key in the store, and cloning its content.
const FETCH_WORK: usize = 500;

#[derive(Default)]
pub(super) struct Meter {
    work_left: Cell<u64>,
    /// The memory of the task's growing buffers.
    held_bytes: Cell<usize>,
    wanted_key: Cell<Option<Vec<u8>>>,
    fetched: Cell<Option<Box<dyn Content>>>,
}

impl Meter {
    /// Counts work, and pauses if the slice has none left.
    #[inline]
    pub fn spend(&self, work: usize) -> impl Future<Output = ()> {
        self.count_work(work);
        pause_if(self.must_pause())
    }

    /// Appends bytes that may be many.
    pub async fn append(&self, out: &mut Vec<u8>, bytes: &[u8]) {
        for part in bytes.chunks(COPIED_BYTES) {
            out.extend_from_slice(part);
            self.spend(part.len() / 4).await;
        }
    }

    pub fn hold(&self, bytes: usize) {
        self.held_bytes.set(self.held_bytes.get() + bytes);
    }

    pub fn release(&self, bytes: usize) {
        self.held_bytes.set(self.held_bytes.get() - bytes);
    }

    /// A task cannot borrow the store across a pause, so it asks [`Task::resume`] for each key.
    pub async fn fetch(&self, key: &[u8]) -> Option<Box<dyn Content>> {
        self.spend(FETCH_WORK).await;
        self.wanted_key.set(Some(key.to_vec()));
        pause_if(true).await;
        self.fetched.take()
    }

    /// A stable merge sort that pauses.
    pub async fn sort<T: Copy>(&self, items: &mut Vec<T>, order: impl Fn(&T, &T) -> Ordering) {
        for run in items.chunks_mut(SORTED_RUN_ITEMS) {
            run.sort_by(&order);
            self.spend(run.len() * (1 + run.len().ilog2() as usize) * COMPARISON_WORK).await;
        }
        let (mut width, mut merged) = (SORTED_RUN_ITEMS, Vec::new());
        while width < items.len() {
            merged.clear();
            merged.reserve_exact(items.len());
            for pair in items.chunks(2 * width) {
                let (mut left, mut right) = pair.split_at(width.min(pair.len()));
                for _ in pair {
                    let is_left = right.is_empty()
                        || left.first().is_some_and(|it| order(it, &right[0]).is_le());
                    merged.extend(if is_left { &mut left } else { &mut right }.split_off_first());
                    self.spend(COMPARISON_WORK).await;
                }
            }
            swap(items, &mut merged);
            width *= 2;
        }
    }
}

impl Pace for Meter {
    fn count_work(&self, work: usize) {
        self.work_left.set(self.work_left.get().saturating_sub(work as u64));
    }

    /// Only the matches of a path take any, and `values.rs` limits those.
    fn count_memory(&self, _: usize) {}

    fn must_pause(&self) -> bool {
        self.work_left.get() == 0
    }
}

#[inline]
fn pause_if(mut pauses: bool) -> impl Future<Output = ()> {
    poll_fn(move |_| if take(&mut pauses) { Poll::Pending } else { Poll::Ready(()) })
}

/// Work that runs in slices.
pub(super) struct Task<T> {
    meter: Rc<Meter>,
    future: Pin<Box<dyn Future<Output = T>>>,
}

impl<T> Task<T> {
    pub fn new<F: Future<Output = T> + 'static>(start: impl FnOnce(Rc<Meter>) -> F) -> Self {
        let meter = Rc::new(Meter::default());
        Task { future: Box::pin(start(meter.clone())), meter }
    }

    /// Runs one slice, and lowers `work` by what it took. Must not be called after it gave the result.
    pub fn resume(&mut self, keys: Option<&dyn Keys>, work: &mut u64) -> Option<T> {
        // A path waits while no work is left, so every slice has some.
        self.meter.work_left.set((*work).max(1));
        loop {
            let poll = self.future.as_mut().poll(&mut Context::from_waker(Waker::noop()));
            *work = self.meter.work_left.get();
            if let Poll::Ready(result) = poll {
                return Some(result);
            }
            let key = self.meter.wanted_key.take()?;
            self.meter.fetched.set(keys.and_then(|keys| keys.content(&key)));
        }
    }

    pub fn held_bytes(&self) -> usize {
        self.meter.held_bytes.get()
    }
}
