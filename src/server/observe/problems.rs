//! What is wrong, as one list. `WHY`, `/readyz`, the page, `INFO`, the metrics and `cltraft status`
//! all show this one, so that they never contradict each other.

use super::View;
use super::audience::{Audience, HIDDEN_NAME};
use super::recovery_advice::two_clusters;
use crate::observe::why::{self, Level};
use raftkv_host::stamp::unix_time;
use raftkv_kv::{Store, parked_elements, parked_queues};
use raftkv_logging as logging;
use raftkv_net::seconds;
use raftkv_node::{DiskSpace, NoGrowth};
use raftkv_raft::{Index, NodeId};
use raftkv_replica::Room;
use std::time::Duration;

/// The log's time may be so far ahead of the clock: clocks of different machines never agree completely.
pub const CLOCK_BEHIND_MAX: Duration = Duration::from_secs(2);
/// A member's clock is reported if it is further from the cluster's time.
const CLOCK_ERROR_MAX: Duration = Duration::from_secs(1);

/// What kind of problem it is, for programs.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ProblemKind {
    Stopping,
    Removed,
    NotAMember,
    Learner,
    DataLost,
    NoLeader,
    LeaderUnreached,
    Behind,
    Disconnected,
    Silent,
    DiskFull,
    DiskLow,
    DiskSlow,
    StoreFull,
    MemoryShort,
    LimitsDiffer,
    ClockBehind,
    ClockWrong,
    LogLinesLost,
    Certificate,
    LoadIncomplete,
    JobsParked,
    ArchiveStopped,
    SaveFailed,
    TwoClusters,
    IndexRebuild,
    IndexMemory,
}

impl ProblemKind {
    pub const ALL: [ProblemKind; 27] = [
        ProblemKind::Stopping,
        ProblemKind::Removed,
        ProblemKind::NotAMember,
        ProblemKind::Learner,
        ProblemKind::DataLost,
        ProblemKind::NoLeader,
        ProblemKind::LeaderUnreached,
        ProblemKind::Behind,
        ProblemKind::Disconnected,
        ProblemKind::Silent,
        ProblemKind::DiskFull,
        ProblemKind::DiskLow,
        ProblemKind::DiskSlow,
        ProblemKind::StoreFull,
        ProblemKind::MemoryShort,
        ProblemKind::LimitsDiffer,
        ProblemKind::ClockBehind,
        ProblemKind::ClockWrong,
        ProblemKind::LogLinesLost,
        ProblemKind::Certificate,
        ProblemKind::LoadIncomplete,
        ProblemKind::JobsParked,
        ProblemKind::ArchiveStopped,
        ProblemKind::SaveFailed,
        ProblemKind::TwoClusters,
        ProblemKind::IndexRebuild,
        ProblemKind::IndexMemory,
    ];

    /// As `INFO` and the metrics name it.
    pub fn name(self) -> &'static str {
        match self {
            ProblemKind::Stopping => "stopping",
            ProblemKind::Removed => "removed",
            ProblemKind::NotAMember => "not_a_member",
            ProblemKind::Learner => "learner",
            ProblemKind::DataLost => "data_lost",
            ProblemKind::NoLeader => "no_leader",
            ProblemKind::LeaderUnreached => "leader_unreached",
            ProblemKind::Behind => "behind",
            ProblemKind::Disconnected => "disconnected",
            ProblemKind::Silent => "silent",
            ProblemKind::DiskFull => "disk_full",
            ProblemKind::DiskLow => "disk_low",
            ProblemKind::DiskSlow => "disk_slow",
            ProblemKind::StoreFull => "store_full",
            ProblemKind::MemoryShort => "memory_short",
            ProblemKind::LimitsDiffer => "limits_differ",
            ProblemKind::ClockBehind => "clock_behind",
            ProblemKind::ClockWrong => "clock_wrong",
            ProblemKind::LogLinesLost => "log_lines_lost",
            ProblemKind::Certificate => "certificate",
            ProblemKind::LoadIncomplete => "load_incomplete",
            ProblemKind::JobsParked => "jobs_parked",
            ProblemKind::ArchiveStopped => "archive_stopped",
            ProblemKind::SaveFailed => "save_failed",
            ProblemKind::TwoClusters => "two_clusters",
            ProblemKind::IndexRebuild => "index_rebuild",
            ProblemKind::IndexMemory => "index_memory",
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Problem {
    pub kind: ProblemKind,
    pub level: Level,
    /// The name of the node that has it.
    pub node: String,
    /// In words, after the node's name and a colon.
    pub what: String,
    /// How long it has lasted, if that is known.
    pub lasts: Duration,
}

impl Problem {
    /// For people.
    pub fn line(&self) -> String {
        format!("{}: {}", self.node, self.what)
    }
}

impl View<'_> {
    /// Everything that is wrong as this node sees it, the worst first.
    #[cold]
    pub fn problems(&self) -> Vec<Problem> {
        let mut problems = self.reasons();
        let two_clusters = two_clusters(self.config, self.node, self.peers);
        problems
            .extend(two_clusters.map(|it| self.own(ProblemKind::TwoClusters, Level::Degraded, it)));
        problems.extend(self.missing_members());
        problems.extend(self.lagging());
        problems.extend(self.disk_problems());
        problems.extend(self.other_problems());
        let of_indexes = self.index_problem();
        problems.extend(of_indexes.map(|(kind, what)| self.own(kind, Level::Degraded, what)));
        problems.extend(self.wrong_clocks());
        problems.extend(self.stopped_archive());
        problems
    }

    /// Why this node cannot serve a client at the moment. Empty: it can.
    pub fn reasons(&self) -> Vec<Problem> {
        let down = |(kind, what)| self.own(kind, Level::Down, what);
        self.unready().into_iter().map(down).collect()
    }

    fn own(&self, kind: ProblemKind, level: Level, what: String) -> Problem {
        let node = self.config.name.clone();
        Problem { kind, level, node, what, lasts: Duration::ZERO }
    }

    /// Members that do not answer this node.
    fn missing_members(&self) -> Vec<Problem> {
        let node = self.node;
        let membership = node.raft().membership();
        let members = self
            .peers
            .reaches(self.net, self.now)
            .filter(|reach| membership.numbered(reach.number).is_some());
        let missing = members.filter(|reach| !reach.is_answering());
        let problem = |reach| {
            let what = why::state(self.config, node, &reach);
            let kind =
                if reach.is_connected { ProblemKind::Silent } else { ProblemKind::Disconnected };
            let (node, lasts) = (reach.name.to_string(), reach.since);
            Problem { kind, level: Level::Degraded, node, what, lasts }
        };
        missing.map(problem).collect()
    }

    /// At the leader: members that lack what was committed more than a second ago.
    fn lagging(&self) -> Vec<Problem> {
        let raft = self.node.raft();
        let before = self.records.samples.newest(2).next().map_or(0, |sample| sample.commit_index);
        let lags = |(id, index): &(NodeId, Index)| raft.was_heard_lately(*id) && *index < before;
        let problem = |(id, index): (NodeId, Index)| Problem {
            kind: ProblemKind::Behind,
            level: Level::Degraded,
            node: why::called(self.node, id),
            what: format!("connected, log {} behind", raft.commit_index().saturating_sub(index)),
            lasts: Duration::ZERO,
        };
        raft.match_indexes().into_iter().filter(lags).map(problem).collect()
    }

    /// This node's disk, and those of the others, as they say.
    fn disk_problems(&self) -> Vec<Problem> {
        let node = self.node;
        let raft = node.raft();
        let mut problems = Vec::new();
        // A leader without room for its log is not ready, and has said so.
        let is_said = raft.is_leader() && self.is_out_of_space();
        if let Some((kind, what)) = self.own_disk().filter(|_| !is_said) {
            problems.push(self.own(kind, Level::Degraded, what));
        }
        for (id, member) in &raft.membership().members {
            let (kind, what) = match node.disk_of(*id) {
                Some(DiskSpace::Low) => (ProblemKind::DiskLow, "its disk is nearly full"),
                Some(DiskSpace::Full) => (ProblemKind::DiskFull, "its disk is full"),
                Some(DiskSpace::Ok) | None => continue,
            };
            let (node, what) = (member.name.clone(), what.to_string());
            let lasts = Duration::ZERO;
            problems.push(Problem { kind, level: Level::Degraded, node, what, lasts });
        }
        problems
    }

    pub fn own_disk(&self) -> Option<(ProblemKind, String)> {
        let folder = self.config.data_dir.display();
        let room = self.records.storage.room.map_or(String::new(), |room| room_in_words(&room));
        let node = self.node;
        match self.records.storage.space {
            DiskSpace::Ok => None,
            DiskSpace::Full => Some((
                ProblemKind::DiskFull,
                format!(
                    "its disk is full, and it acknowledges nothing until there is space in \
                     {folder}{room}"
                ),
            )),
            DiskSpace::Low => {
                let leads = node.raft().is_leader();
                let others = match leads && node.voter_with_room().is_none() {
                    true => ". It leads, and no other voter is known to have space",
                    false => "",
                };
                Some((
                    ProblemKind::DiskLow,
                    format!(
                        "its disk is nearly full: writes that need space are refused while it \
                         leads. Make space in {folder}{room}, or delete keys{others}"
                    ),
                ))
            }
        }
    }

    fn other_problems(&self) -> Vec<Problem> {
        let node = self.node;
        let mut problems = Vec::new();
        let mut add = |kind, what| problems.push(self.own(kind, Level::Degraded, what));
        if node.no_growth() == Some(NoGrowth::Store) {
            add(ProblemKind::StoreFull, NoGrowth::Store.in_words().to_string());
        }
        if node.machine().is_expiry_suspended() {
            let what = if node.machine().is_incomplete() {
                "an import that follows a Redis is incomplete: wait for it, or run it again. If Redis \
                 is lost, `cltraft import --cut-over --force --partial` keeps what has arrived"
            } else {
                "the cluster follows a Redis, so it is read-only and no key expires: end that with \
                 `cltraft import --cut-over`, and add --force if Redis is lost"
            };
            add(ProblemKind::LoadIncomplete, what.to_string());
        } else if node.machine().is_loading_exclusively() {
            let what = "a restore or an import is incomplete, and clients are held: wait for it, run it \
                again, or end it with `cltraft restore --abort`";
            add(ProblemKind::LoadIncomplete, what.to_string());
        } else if node.machine().is_incomplete() {
            let what = "a restore or an import is incomplete: wait for it, run it again, or remove all \
                keys (FLUSHALL)";
            add(ProblemKind::LoadIncomplete, what.to_string());
        }
        if let Some(what) = self
            .handlers
            .redis
            .saves
            .files
            .as_ref()
            .and_then(|it| it.failure().or(it.failure_to_append()))
        {
            add(ProblemKind::SaveFailed, what.clone());
        }
        if let Some(what) = parked_jobs(node.machine().store(), self.audience) {
            add(ProblemKind::JobsParked, what);
        }
        if let Some(what) = node.cluster_limits().trouble(&node.config().limits) {
            add(ProblemKind::LimitsDiffer, what);
        }
        if self.admission.is_memory_refused() {
            let what = "its connections hold nearly all memory that they may \
                (--buffers-bytes-max): commands that need more are refused";
            add(ProblemKind::MemoryShort, what.to_string());
        }
        let in_flight = self.records.meters.syncs.borrow().requests.longest_in_flight();
        if let Some(what) = self.records.slow_disk.problem(in_flight, self.now) {
            add(ProblemKind::DiskSlow, what);
        }
        if let Some(what) = late_expiry(self.log_time_ahead()) {
            add(ProblemKind::ClockBehind, what);
        }
        if let Some(trouble) = logging::stderr().trouble() {
            add(ProblemKind::LogLinesLost, format!("lines of its log are lost: {trouble}"));
        }
        let certificates = self.peers.certificates();
        if let Some(what) = certificates.and_then(|certificates| certificates.trouble(unix_time()))
        {
            add(ProblemKind::Certificate, what);
        }
        problems
    }

    /// It is no node's problem, so `cltraft status` shows it once, however many nodes report it.
    fn stopped_archive(&self) -> Option<Problem> {
        let lasts_ms = self.node.now_ms().saturating_sub(self.node.archive().stopped_ms()?);
        let lasts = Duration::from_millis(lasts_ms);
        let what = format!(
            "has stopped, and lacks at least the writes of the last {}. The log of `cltraft archive` \
             says why. If it has ended on purpose, run `cltraft archive --ended`",
            seconds(lasts)
        );
        let (kind, node) = (ProblemKind::ArchiveStopped, "archive".to_owned());
        Some(Problem { kind, level: Level::Degraded, node, what, lasts })
    }

    fn wrong_clocks(&self) -> impl Iterator<Item = Problem> {
        self.node.raft().membership().members.iter().filter_map(|(id, member)| {
            let lead_ms = self.node.clock_lead_ms(*id)?;
            let error = Duration::from_millis(lead_ms.unsigned_abs());
            let side = if lead_ms > 0 { "ahead of" } else { "behind" };
            (error > CLOCK_ERROR_MAX).then(|| Problem {
                kind: ProblemKind::ClockWrong,
                level: Level::Degraded,
                node: member.name.clone(),
                what: format!("its clock is {} {side} the cluster's time", seconds(error)),
                lasts: Duration::ZERO,
            })
        })
    }

    /// How far the time in the log is ahead of the cluster's time.
    pub fn log_time_ahead(&self) -> Duration {
        let node = self.node;
        Duration::from_millis(node.machine().clock_ms().saturating_sub(node.wall_ms()))
    }
}

fn parked_jobs(store: &Store, audience: Audience<'_>) -> Option<String> {
    let (db, queue, _) = parked_queues(store).next()?;
    let queue = if audience.may_see_key(db, queue) { queue } else { HIDDEN_NAME.as_bytes() };
    Some(format!(
        "jobs are parked, and do not run: {} in all, also of '{}' in database {db}. They have returned \
         too often, so look whether they end their workers. `cltraft queues unpark` puts them back",
        parked_elements(store),
        queue[..queue.len().min(128)].escape_ascii()
    ))
}

fn room_in_words(room: &Room) -> String {
    let mib = |bytes: u64| bytes / (1024 * 1024);
    format!(" ({} MiB are free, {} MiB are needed)", mib(room.free), mib(room.needed).max(1))
}

/// How much later keys expire, if that is worth a word.
pub fn late_expiry(ahead: Duration) -> Option<String> {
    (ahead > CLOCK_BEHIND_MAX).then(|| {
        format!(
            "the time in the log is {} ahead of its clock, because clocks were wrong: keys expire \
             late. A leader sets that time back if a majority of the clocks agrees",
            seconds(ahead)
        )
    })
}
