//! The scripts that wait to run. If they take longer than a heartbeat, their clients take turns, and the
//! time of a script counts from its client's last turn. So a pipeline may take any time, and keeps no
//! other client waiting.

use super::{Job, ScriptRunner, refuse};
use crate::node::{Node, RequestSource, ScriptSite};
use crate::util::sorting;
use std::collections::BTreeMap;
use std::time::Instant;

#[derive(Debug, Default)]
pub(super) struct Backlog {
    /// When the queue was last empty, or interleaved.
    since: Option<Instant>,
    /// The sources whose scripts have run since.
    served: Vec<RequestSource>,
    /// The queue may not be in the order of arrival.
    is_interleaved: bool,
}

impl Backlog {
    #[inline]
    pub fn note_run(&mut self, source: RequestSource) {
        if self.served.last() != Some(&source) {
            self.served.push(source);
        }
    }
}

impl ScriptRunner {
    /// Once per turn, before new scripts are queued.
    pub(super) fn take_turns(&mut self, now: Instant) {
        if !self.queue.is_empty() && matches!(self.site, ScriptSite::Leader(_)) {
            if self.backlog.since.is_some_and(|it| now < it + self.heartbeat.min(self.wait_max / 2))
            {
                return;
            }
            self.interleave(now);
        }
        self.backlog.since = Some(now);
        self.backlog.served.clear();
    }

    /// The first script of each source comes before the second of any.
    #[cold]
    fn interleave(&mut self, now: Instant) {
        let served = self.backlog.served.iter().map(|source| (*source, 0));
        let served: BTreeMap<RequestSource, usize> = sorting::inserted(served);
        let mut counts = served.clone();
        for job in &mut self.queue {
            let count = counts.entry(job.request.source()).or_default();
            *count += 1;
            job.round = *count;
            if served.contains_key(&job.request.source()) {
                job.waits_since = now;
                job.excused_before = self.excused;
            }
        }
        sorting::sort_by_key(self.queue.make_contiguous(), |job| job.round);
        self.backlog.is_interleaved = true;
    }

    /// Queues a script again, before all that have arrived after it.
    pub(super) fn requeue(&mut self, job: Job) {
        if std::mem::take(&mut self.backlog.is_interleaved) {
            sorting::sort_by_key(self.queue.make_contiguous(), |job| job.request.id());
        }
        let at = self.queue.partition_point(|other| other.request.id() < job.request.id());
        self.queue.insert(at, job);
    }

    pub(super) fn expire(&mut self, node: &mut Node, now: Instant) {
        let (wait_max, excused) = (self.wait_max, self.excused);
        let is_late = |job: &Job| {
            job.waits_since + wait_max + (excused - job.excused_before) <= now
                && !self.backlog.served.contains(&job.request.source())
        };
        while self.queue.front().is_some_and(is_late) {
            let job = self.queue.pop_front().expect("it was just seen");
            refuse(node, job, "the script has waited too long for those before it");
        }
    }
}
