//! How long work on a text is counted, and where it pauses.

use std::future::poll_fn;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

/// The most bytes that are passed between two chances to pause.
pub(super) const SLICE_BYTES: usize = 16 * 1024;
/// The work of passing one value, besides one unit for each of its bytes.
pub(super) const VALUE_WORK: usize = 20;

pub trait Pace {
    /// A unit is about a nanosecond.
    fn count_work(&self, work: usize);

    /// So many more bytes of memory are in use.
    fn count_memory(&self, bytes: usize);

    /// While this is true, the work does not go on.
    fn must_pause(&self) -> bool;
}

/// Counts the work, and pauses if the turn has had enough.
pub(super) fn spend(pace: &dyn Pace, work: usize) -> impl Future<Output = ()> {
    pace.count_work(work);
    poll_fn(move |_| if pace.must_pause() { Poll::Pending } else { Poll::Ready(()) })
}

/// Appends bytes that may be many.
pub async fn append(out: &mut Vec<u8>, bytes: &[u8], pace: &dyn Pace) {
    for slice in bytes.chunks(SLICE_BYTES) {
        out.extend_from_slice(slice);
        spend(pace, slice.len() / 4).await;
    }
}

/// Counts nothing, and never pauses.
pub struct Unpaced;

impl Pace for Unpaced {
    fn count_work(&self, _: usize) {}

    fn count_memory(&self, _: usize) {}

    fn must_pause(&self) -> bool {
        false
    }
}

/// Runs work to its end. Its pace must be one that never pauses, such as [`Unpaced`].
pub fn finish<T>(work: impl Future<Output = T>) -> T {
    match pin!(work).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => panic!("work that must run to its end has paused"),
    }
}
