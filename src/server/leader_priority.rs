//! A leader transfers leadership to the voter with the highest `--leader-priority` above its own.
//!
//! Elections ignore priorities, so none is prevented or delayed. A follower that serves clients reports
//! its priority, and the voters that it does not reach.

use super::Server;
use log::info;
use raftkv_node::Service;
use raftkv_protocol::binary::message::Message;
use raftkv_raft::{NodeId, Term};
use raftkv_util::vec_map::VecMap;
use raftkv_wal::Disk;
use std::time::{Duration, Instant};

/// For how long a voter must have been fit to lead. The time doubles with each transfer to that voter,
/// so that one that keeps failing gets the leadership rarely.
const PRIORITY_DELAY_MIN: Duration = Duration::from_secs(3);
const PRIORITY_DELAY_MAX: Duration = Duration::from_secs(300);
const REPORT_EVERY: Duration = Duration::from_millis(250);
/// A voter that has sent no report for so long was not fit meanwhile.
const REPORT_GAP_MAX: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(super) struct Priorities {
    pub own: u8,
    /// The voters with a higher priority, by their numbers.
    preferred: VecMap<NodeId, Preferred>,
    /// At a follower.
    reported_at: Option<Instant>,
}

#[derive(Debug, Default)]
struct Preferred {
    fit: Option<FitPeriod>,
    /// The time of the last transfer to this voter, and the delay of the next.
    backoff: Option<(Instant, Duration)>,
}

#[derive(Debug, Clone, Copy)]
struct FitPeriod {
    priority: u8,
    term: Term,
    since: Instant,
    reported_at: Instant,
}

impl Preferred {
    fn fit_period(&self, term: Term, now: Instant) -> Option<FitPeriod> {
        self.fit.filter(|it| it.term == term && now < it.reported_at + REPORT_GAP_MAX)
    }

    fn delay(&self, now: Instant) -> Duration {
        let recent = self.backoff.filter(|(at, _)| now < *at + 2 * PRIORITY_DELAY_MAX);
        recent.map_or(PRIORITY_DELAY_MIN, |(_, delay)| delay)
    }
}

impl Priorities {
    pub fn new(own: u8) -> Self {
        Priorities { own, preferred: VecMap::new(), reported_at: None }
    }

    /// A voter is fit to lead. Returns whether the transfer to it is due.
    fn note_report(&mut self, voter: NodeId, priority: u8, term: Term, now: Instant) -> bool {
        if priority <= self.own {
            return false;
        }
        // One transfer is enough if a better voter will soon be due.
        let awaits_better = self.preferred.values().any(|other| {
            other.fit_period(term, now).is_some_and(|it| {
                it.priority > priority && it.since + other.delay(now) < now + PRIORITY_DELAY_MIN
            })
        });
        let voter = self.preferred.entry(voter).or_default();
        let since = voter.fit_period(term, now).map_or(now, |it| it.since);
        voter.fit = Some(FitPeriod { priority, term, since, reported_at: now });
        let is_due = now >= since + voter.delay(now) && !awaits_better;
        if is_due {
            voter.fit = None;
            voter.backoff = Some((now, PRIORITY_DELAY_MAX.min(2 * voter.delay(now))));
        }
        is_due
    }
}

impl<D: Disk> Server<D> {
    /// Once a tick: tells the leader whether this node could take its place.
    pub(super) fn report_to_leader(&mut self, now: Instant) {
        let (node, reported_at) = (self.replica.node(), &mut self.priorities.reported_at);
        if node.raft().is_leader() || reported_at.is_some_and(|at| now < at + REPORT_EVERY) {
            return;
        }
        *reported_at = Some(now);
        let (Some(leader), None) = (node.raft().leader(), &self.stopping) else { return };
        let unreached = node.unreached_voters();
        let is_fit = self.service == Service::Serving && !node.is_rebuilding();
        let reports = [
            Some(Message::UnreachedVoters(unreached)),
            is_fit.then_some(Message::LeaderPriority(self.priorities.own)),
        ];
        for report in reports.iter().flatten() {
            self.peers.send_ahead(&mut self.net, leader, report, now);
        }
    }

    pub(super) fn receive_priority(&mut self, from: NodeId, priority: u8, now: Instant) {
        let node = self.replica.inputs();
        node.note_priority(from, priority);
        // A voter with little disk space would pass the leadership on again.
        if node.could_transfer_to(from)
            && self.priorities.note_report(
                raftkv_raft::number(from),
                priority,
                node.raft().term(),
                now,
            )
            && node.hand_over(Some(from)).is_ok()
        {
            let name = &node.raft().membership().members[&from].name;
            info!("{name} has a higher --leader-priority, so this node transfers leadership");
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds and the voters of the transfers of a leader with priority 1. Each voter has its number
    /// as its priority, and reports twice in each second in which it is fit.
    fn transfers(seconds: u64, is_fit: impl Fn(u64, u8) -> bool) -> Vec<(u64, u8)> {
        let (mut priorities, start) = (Priorities::new(1), Instant::now());
        let reports = (0..2 * seconds).flat_map(|half| (0..4).map(move |voter| (half, voter)));
        let due = reports.filter(|&(half, voter)| {
            let now = start + Duration::from_millis(500 * half);
            is_fit(half / 2, voter) && priorities.note_report(voter.into(), voter, 1, now)
        });
        due.map(|(half, voter)| (half / 2, voter)).collect()
    }

    #[test]
    fn the_best_voter_that_stays_fit_gets_the_leadership() {
        assert_eq!(transfers(60, |_, voter| voter <= 1), []);
        assert_eq!(transfers(4, |_, _| true)[0], (3, 3));
        assert_eq!(transfers(60, |second, _| second % 3 > 0), [], "all of them flap");
    }

    #[test]
    fn a_voter_that_keeps_losing_the_leadership_gets_it_ever_more_rarely() {
        assert_eq!(transfers(90, |_, voter| voter == 2), [(3, 2), (9, 2), (22, 2), (46, 2)]);
        let rarely = transfers(1500, |second, voter| voter == 2 && second % 700 < 5);
        assert_eq!(rarely, [(3, 2), (703, 2), (1403, 2)]);
    }
}
