//! When the requests of an open loop are due.

use std::collections::VecDeque;
use std::time::{Duration, Instant};

#[derive(Debug)]
pub struct Schedule {
    /// `None`: a closed loop.
    interval: Option<Duration>,
    next: Instant,
    end: Instant,
    /// Due, but not sent yet, because no connection is free.
    pub waiting: VecDeque<Instant>,
}

impl Schedule {
    pub fn new(rate: Option<f64>, begun: Instant, end: Instant) -> Self {
        let interval = rate.map(|rate| Duration::from_secs_f64(1.0 / rate));
        Schedule { interval, next: begun, end, waiting: VecDeque::new() }
    }

    pub fn advance(&mut self, now: Instant) {
        let Some(interval) = self.interval else { return };
        while self.next <= now && self.next < self.end {
            self.waiting.push_back(self.next);
            self.next += interval;
        }
    }

    /// Until when nothing is due, but not beyond `until`.
    pub fn quiet_until(&self, until: Instant) -> Instant {
        if self.interval.is_some() && self.next < self.end { until.min(self.next) } else { until }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_request_of_an_open_loop_is_due_once_whenever_somebody_looks() {
        let begun = Instant::now();
        let end = begun + Duration::from_secs(3);
        let mut schedule = Schedule::new(Some(200.0), begun, end);
        schedule.advance(begun);
        assert_eq!(schedule.waiting, [begun]);
        assert_eq!(schedule.quiet_until(end), begun + Duration::from_millis(5));
        schedule.advance(end + Duration::from_secs(9));
        assert_eq!(schedule.waiting.len(), 600);
        assert_eq!(schedule.quiet_until(end), end);
    }
}
