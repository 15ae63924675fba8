//! The log tells of each problem once when it is there, with what a person can do, and once when it
//! is over. So it does of the cluster's redundancy: whether it bears the loss of one more voter.

use crate::observe::problems::{Problem, ProblemKind};
use crate::observe::why;
use crate::peers::Peers;
use raftkv_net::seconds;
use raftkv_raft::{Raft, quorum};
use std::time::{Duration, Instant};

/// A restart or an election is over sooner, and is no reason to call anybody.
const BRIEF: Duration = Duration::from_secs(1);

#[derive(Debug, Default)]
pub struct Alarms {
    known: Vec<Alarm>,
    no_spare: Option<NoSpare>,
}

/// The cluster cannot bear the loss of one more voter.
#[derive(Debug)]
struct NoSpare {
    since: Instant,
    /// The worst that the log has said about it.
    told: Option<Loss>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Loss {
    Redundancy,
    Majority,
}

#[derive(Debug)]
struct Alarm {
    kind: ProblemKind,
    node: String,
    since: Instant,
    is_told: bool,
}

/// A line for the log and the page.
#[derive(Debug, PartialEq, Eq)]
pub enum Line {
    Wrong(String),
    Over(String),
}

impl Alarms {
    /// Once a second.
    pub fn look(&mut self, problems: &[Problem], now: Instant) -> Vec<Line> {
        let mut lines = Vec::new();
        self.known.retain(|alarm| {
            let lasts = problems.iter().any(|problem| alarm.is_about(problem));
            let is_worse = alarm.kind == ProblemKind::DiskLow
                && problems
                    .iter()
                    .any(|one| one.kind == ProblemKind::DiskFull && one.node == alarm.node);
            if !lasts && alarm.is_told && !is_worse {
                let (node, lasted) = (&alarm.node, seconds(now - alarm.since));
                lines.push(Line::Over(format!("{node} {}, after {lasted}", over(alarm.kind))));
            }
            lasts
        });
        for problem in problems {
            let Some(advice) = advice(problem.kind) else { continue };
            let at = self.known.iter().position(|alarm| alarm.is_about(problem));
            let at = at.unwrap_or_else(|| {
                let (kind, node) = (problem.kind, problem.node.clone());
                let since = now.checked_sub(problem.lasts).unwrap_or(now);
                self.known.push(Alarm { kind, node, since, is_told: false });
                self.known.len() - 1
            });
            let alarm = &mut self.known[at];
            let may_be_brief =
                matches!(alarm.kind, ProblemKind::Disconnected | ProblemKind::Behind);
            if !alarm.is_told && (!may_be_brief || now - alarm.since >= BRIEF) {
                alarm.is_told = true;
                lines.push(Line::Wrong(format!("{}{advice}", problem.line())));
            }
        }
        lines
    }

    /// Once a second: whether there is a majority without any one of the voters that answer.
    pub fn look_at_redundancy(&mut self, raft: &Raft, peers: &Peers, now: Instant) -> Option<Line> {
        let membership = raft.membership();
        let voters = membership.voter_count();
        let needed = quorum::majority(voters);
        if !membership.is_voter(raft.id()) || needed == voters {
            self.no_spare = None;
            return None;
        }
        let there = why::voters_that_answer(raft, peers, now) + 1;
        if there > needed {
            // Voters whose disks have lost data answer, too, but elect nobody.
            raft.leader()?;
            let NoSpare { since, told } = self.no_spare.take()?;
            told?;
            let lasted = seconds(now - since);
            return Some(Line::Over(format!(
                "redundancy restored after {lasted}: {there} of {voters} voters are there"
            )));
        }
        // Unsure voters may need more than a majority, which another line says.
        if !raft.is_sure() && raft.leader().is_none() {
            return None;
        }
        let no_spare = self.no_spare.get_or_insert(NoSpare { since: now, told: None });
        let lost = if there < needed { Loss::Majority } else { Loss::Redundancy };
        if no_spare.told >= Some(lost) || now - no_spare.since < BRIEF {
            return None;
        }
        no_spare.told = Some(lost);
        let (what, advice) = match lost {
            Loss::Redundancy => ("redundancy", "Bring the others back before another one fails"),
            Loss::Majority => ("majority", "Bring others back"),
        };
        Some(Line::Wrong(format!(
            "{what} lost: {there} of {voters} voters are there, and {needed} are needed to write \
             and read. {advice}"
        )))
    }
}

impl Alarm {
    fn is_about(&self, problem: &Problem) -> bool {
        (self.kind, &self.node) == (problem.kind, &problem.node)
    }
}

/// What a person can do, after the problem itself. `None`: other lines of the log tell of it.
fn advice(kind: ProblemKind) -> Option<&'static str> {
    Some(match kind {
        ProblemKind::Silent => {
            ". Its process is stopped or hangs, or its disk does: look at that machine. It may be \
             restarted while the others have a majority"
        }
        ProblemKind::Disconnected => {
            ". Start it, or check the network. If its disk is lost, start it empty once a leader exists"
        }
        ProblemKind::Behind => {
            ". It catches up by itself; if it does not, its disk, the network or the indexing for \
             search is slower than the writes"
        }
        ProblemKind::ClockWrong => {
            ". Check NTP on that machine. Keys expire on time while a majority of the clocks is right"
        }
        ProblemKind::DiskSlow => {
            ". Look at the disk and at what else uses it; a leader that waits too long is replaced"
        }
        ProblemKind::DiskFull
        | ProblemKind::DiskLow
        | ProblemKind::StoreFull
        | ProblemKind::LimitsDiffer
        | ProblemKind::ClockBehind
        | ProblemKind::LoadIncomplete
        | ProblemKind::JobsParked
        | ProblemKind::ArchiveStopped
        | ProblemKind::SaveFailed
        | ProblemKind::TwoClusters
        | ProblemKind::IndexRebuild
        | ProblemKind::IndexMemory
        | ProblemKind::Certificate => "",
        ProblemKind::Stopping
        | ProblemKind::Removed
        | ProblemKind::NotAMember
        | ProblemKind::Learner
        | ProblemKind::DataLost
        | ProblemKind::NoLeader
        | ProblemKind::LeaderUnreached
        | ProblemKind::MemoryShort
        | ProblemKind::LogLinesLost => return None,
    })
}

/// What is said of the node when it is over.
fn over(kind: ProblemKind) -> &'static str {
    match kind {
        ProblemKind::Silent => "answers again",
        ProblemKind::Disconnected => "is connected again",
        ProblemKind::Behind => "has caught up",
        ProblemKind::DiskSlow => "has a fast disk again",
        ProblemKind::DiskFull => "has space for the log again",
        ProblemKind::DiskLow => "has space on its disk again",
        ProblemKind::StoreFull => "has space in its store again",
        ProblemKind::LimitsDiffer => "has the limits of all members again",
        ProblemKind::ClockBehind => "has a clock that agrees with the log again",
        ProblemKind::ClockWrong => "is no longer known to have a wrong clock",
        ProblemKind::Certificate => "has a valid certificate again",
        ProblemKind::LoadIncomplete => "has no incomplete restore or import any more",
        ProblemKind::JobsParked => "has no parked jobs any more",
        ProblemKind::ArchiveStopped => "advances again, or was ended",
        ProblemKind::SaveFailed => "has no failed save of Redis's files any more",
        ProblemKind::TwoClusters => "knows of no second cluster any more",
        ProblemKind::IndexRebuild => "has ended the rebuild of its search indexes",
        ProblemKind::IndexMemory => "has the memory for its search indexes again",
        _ => "is well again",
    }
}

#[cfg(test)]
mod tests {
    use super::super::why::Level;
    use super::*;

    fn problem(kind: ProblemKind) -> Problem {
        let (node, what) = ("raft-2".to_string(), "so".to_string());
        Problem { kind, level: Level::Degraded, node, what, lasts: Duration::ZERO }
    }

    fn wrong(lines: &[Line]) -> usize {
        lines.iter().filter(|line| matches!(line, Line::Wrong(_))).count()
    }

    #[test]
    fn a_problem_is_told_once_and_its_end_once_with_its_length() {
        let (mut alarms, start) = (Alarms::default(), Instant::now());
        let second = Duration::from_secs(1);
        let silent = [problem(ProblemKind::Silent)];
        assert_eq!(wrong(&alarms.look(&silent, start)), 1);
        assert_eq!(alarms.look(&silent, start + second), []);
        let over = alarms.look(&[], start + 20 * second);
        assert_eq!(over, [Line::Over("raft-2 answers again, after 20 s".to_string())]);
        assert_eq!(alarms.look(&[], start + 21 * second), []);
    }

    #[test]
    fn a_disk_that_goes_from_nearly_full_to_full_has_no_room_again() {
        let (mut alarms, now) = (Alarms::default(), Instant::now());
        alarms.look(&[problem(ProblemKind::DiskLow)], now);
        let lines = alarms.look(&[problem(ProblemKind::DiskFull)], now);
        assert_eq!((lines.len(), wrong(&lines)), (1, 1));
    }

    #[test]
    fn a_connection_that_is_gone_for_a_moment_is_no_alarm() {
        let (mut alarms, start) = (Alarms::default(), Instant::now());
        let gone = [problem(ProblemKind::Disconnected)];
        assert_eq!(alarms.look(&gone, start), []);
        assert_eq!(alarms.look(&[], start + BRIEF / 2), []);
        assert_eq!(alarms.look(&gone, start + BRIEF), []);
        assert_eq!(wrong(&alarms.look(&gone, start + 2 * BRIEF)), 1);
    }
}
