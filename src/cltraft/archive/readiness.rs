//! What the archiver tells the probes of its pod.

use crate::demo_client::probe::Probed;
use raftkv_node::ARCHIVE_LAG_MAX;
use std::sync::{Mutex, MutexGuard};
use std::time::{Duration, Instant};

#[derive(Default)]
pub(super) struct Readiness(Mutex<Known>);

#[derive(Default)]
struct Known {
    /// When the archive will count as stopped, unless it advances.
    ready_until: Option<Instant>,
    error: Option<String>,
}

impl Readiness {
    fn known(&self) -> MutexGuard<'_, Known> {
        self.0.lock().expect("no holder panics")
    }

    /// The archive has all but the writes of the last `lag`. `None`: it lacks a snapshot.
    pub fn note_lag(&self, lag: Option<Duration>) {
        let left = lag.and_then(|lag| ARCHIVE_LAG_MAX.checked_sub(lag));
        *self.known() = Known { ready_until: left.map(|it| Instant::now() + it), error: None };
    }

    pub fn note_error(&self, why: &str) {
        self.known().error = Some(why.to_owned());
    }
}

impl Probed for Readiness {
    fn line(&self, now: Instant) -> String {
        self.stale(now).unwrap_or_else(|| "the archive has the newest writes".to_owned()) + "\n"
    }

    /// A restart would help with none of the archiver's errors.
    fn stuck(&self, _: Instant) -> Option<String> {
        None
    }

    fn stale(&self, now: Instant) -> Option<String> {
        let known = self.known();
        let why = known.error.as_deref().unwrap_or("the archiver is still copying");
        let is_ready = known.ready_until.is_some_and(|until| now < until);
        (!is_ready).then(|| format!("the archive lacks the newest writes: {why}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_archiver_is_ready_only_while_its_archive_advances() {
        let readiness = Readiness::default();
        assert!(readiness.stale(Instant::now()).is_some());
        let before = Instant::now();
        readiness.note_lag(Some(Duration::ZERO));
        readiness.note_error("the disk is gone");
        assert_eq!(readiness.stale(before), None);
        let later = Instant::now() + ARCHIVE_LAG_MAX;
        assert!(readiness.stale(later).unwrap().ends_with("the disk is gone"));
        readiness.note_lag(Some(2 * ARCHIVE_LAG_MAX));
        assert!(readiness.stale(Instant::now()).is_some());
    }
}
