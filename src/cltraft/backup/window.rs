//! Limits the bytes that the writers of a restore or an import have in flight together.
//!
//! On a slow link, more bytes in flight only make a longer queue, in which requests look lost. So the
//! limit begins low, grows while answers come quickly, and shrinks when they do not.

use std::sync::{Condvar, Mutex, PoisonError};
use std::time::{Duration, Instant};

/// The lowest and the highest limit, in bytes. A longer write goes alone.
const WINDOW_BYTES_MIN: usize = 64 * 1024;
const WINDOW_BYTES_MAX: usize = 2 * 1024 * 1024;
/// A write that takes longer than this halves the limit.
const QUICK_WRITE: Duration = Duration::from_millis(300);

#[derive(Default)]
pub(super) struct Window {
    bytes: Mutex<WindowBytes>,
    has_changed: Condvar,
}

#[derive(Default)]
struct WindowBytes {
    in_flight: usize,
    limit: usize,
}

impl Window {
    /// Waits until there is capacity for a write of this size, and then makes it.
    pub fn admit<T>(&self, bytes: usize, write: impl FnOnce() -> T) -> T {
        let lock = || self.bytes.lock().unwrap_or_else(PoisonError::into_inner);
        let is_full = |it: &mut WindowBytes| it.in_flight > 0 && it.in_flight + bytes > it.limit;
        let admitted = self.has_changed.wait_while(lock(), is_full);
        admitted.unwrap_or_else(PoisonError::into_inner).in_flight += bytes;
        let began = Instant::now();
        let written = write();
        let mut window = lock();
        let is_quick = began.elapsed() < QUICK_WRITE;
        let limit = if is_quick { window.limit + bytes / 2 } else { window.limit / 2 };
        window.limit = limit.clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX);
        window.in_flight -= bytes;
        self.has_changed.notify_all();
        written
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicUsize, Ordering};
    use std::thread;

    #[test]
    fn writes_that_are_longer_than_the_window_go_one_by_one() {
        let (window, in_flight) = (Window::default(), AtomicUsize::new(0));
        let write = || {
            assert_eq!(in_flight.fetch_add(1, Ordering::SeqCst), 0);
            thread::yield_now();
            in_flight.fetch_sub(1, Ordering::SeqCst);
        };
        thread::scope(|scope| {
            for _ in 0..4 {
                scope.spawn(|| (0..20).for_each(|_| window.admit(WINDOW_BYTES_MAX, write)));
            }
        });
    }
}
