//! The kinds of faults, how often each one happened, and how many a run has.
//!
//! Each run draws which kinds it has, and how often they happen ("swarm testing"). If all kinds happened
//! at once, they would hide bugs that need a quiet moment, and most bugs need only a few kinds.

use super::liar::Liar;
use super::world::{MS, Micros, SECOND};
use std::fmt;

macro_rules! faults {
    ($($name:ident: $words:literal,)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub enum Fault { $($name,)* }

        impl Fault {
            pub const ALL: &[(Fault, &str)] = &[$((Fault::$name, $words),)*];
        }
    };
}

faults! {
    MessageLost: "message lost",
    MessageDelayed: "message delayed",
    MessageReordered: "message reordered",
    MessageDuplicated: "message delivered twice",
    SplitInTwo: "partition: two groups",
    NodeIsolated: "partition: one node alone",
    LinksOneWay: "partition: one way",
    Bridge: "partition: groups joined by one node",
    LinksLag: "links to one node lag",
    LagThenMute: "links to one node lag, and it cannot send",
    SeemsEnded: "leader cut off, and it seems to have exited",
    FollowersRestarted: "leader cut off, and all others restart",
    TransferUnheard: "leader hands over, and hears nothing",
    Healed: "partition healed",
    ConnectionReset: "connection lost",
    RequestLost: "client's request lost",
    AnswerLost: "answer to a client lost",
    ProcessKilled: "process killed between turns",
    EndedWhileApplying: "process ended with an entry partly applied",
    SnapshotWhileApplying: "snapshot written beside a partly applied entry",
    PowerCut: "power cut",
    PowerCutOfAll: "power cut of all nodes",
    PowerCutOfSeveral: "power cut of some nodes at once",
    CrashBeforeFlush: "crash before the flush",
    CrashWhileSendingEarly: "crash when some early messages have left",
    CrashBeforeWrite: "crash before or during a write",
    CrashBeforeSync: "crash between write and sync",
    CrashAtSubmission: "crash when a sync has just been submitted",
    CrashAtCompletion: "crash before the process learns of a completion",
    CrashAtFile: "crash while a file is created, renamed or removed",
    CrashBeforeSending: "crash after the sync, before messages leave",
    CrashWhileSending: "crash when some messages and answers have left",
    CommitAheadOfOwnDisk: "commit that is not on the leader's disk",
    CommitFromMemory: "commit that a voter of several has not synced",
    HeldEntriesLost: "power cut: acknowledged entries gone",
    CrashInRecovery: "crash in recovery",
    Restarted: "restart",
    Paused: "process paused",
    PausedAsking: "leader paused while it asks whether it leads",
    DiskSlow: "slow disk",
    DiskStalled: "disk completes nothing for a while",
    NoQueue: "process without a queue for its disk",
    FailedLate: "request in the queue fails",
    RefusedLate: "disk full: a request in the queue is refused",
    EndedInFlight: "process ended with requests in the queue",
    AcknowledgedEarly: "seen: a follower answers while its sync is in flight",
    WriteRefused: "write refused",
    SyncRefused: "sync refused",
    UnsyncedForgotten: "power cut: unsynced data gone",
    UnsyncedTorn: "power cut: a part of unsynced data kept",
    UnsyncedReordered: "power cut: later data kept, earlier gone",
    DiskFull: "disk full",
    TurnHeld: "disk full: a turn waits for room",
    SnapshotGivenUp: "disk full: own snapshot dropped",
    IncomingGivenUp: "disk full: leader's snapshot dropped",
    NoStartOnFullDisk: "disk full: a process cannot start",
    BitFlipped: "bit flipped in a file",
    BitFlippedInUse: "bit flipped in a snapshot that is in use",
    LogFlippedInUse: "bit flipped in a log that is in use",
    SegmentLost: "file of the log lost",
    SnapshotLost: "snapshot lost",
    SnapshotMisplaced: "snapshot under another one's name",
    SnapshotRefused: "seen: a snapshot in use is found damaged",
    FoundDamaged: "seen: a start finds lost data",
    FoundHarmless: "seen: a start finds no lost data",
    FellBack: "seen: an older snapshot replaces the newest",
    WholeAgain: "seen: all lost data is back",
    SnapshotTaken: "seen: own snapshot taken",
    SnapshotInstalled: "seen: a leader's snapshot installed",
    TransferResumed: "seen: a transfer continues on a new connection",
    TransferRestarted: "seen: a transfer begins again",
    TransferReplaced: "seen: another snapshot or leader replaces a transfer",
    LogDropped: "seen: old files of the log dropped",
    LogLeftOnDisk: "seen: a start leaves a part of its log on disk",
    LogReadAgain: "seen: entries read from the disk for a follower",
    ClockFast: "clock runs ahead",
    ClockStopped: "clock stands still",
    ClockDrift: "clocks drift",
    ClockJumped: "wall clock set to another time",
    GateClosed: "seen: load closes the gate, and requests wait at the leader",
    KeyExpired: "seen: a key expires",
    LeaseRead: "seen: a read without a round, by a read lease",
    FollowerHoldsLease: "seen: a follower holds a read lease",
    FollowerCommits: "seen: a follower commits before its leader",
    LeaseRenewed: "seen: a lease is renewed",
    LeaseEnded: "seen: a lease ends, because nobody renews it",
    StampBehind: "seen: a stamp behind the time of the log",
    TransactionAborted: "seen: a transaction whose watched keys have changed",
    Flushed: "seen: all keys are flushed",
    JobCommitted: "seen: a Redis client's write or transaction",
    HoldReturned: "seen: a held element returns to its queue",
    JobUndone: "seen: a Redis client's transaction is undone half way",
    CollectionLarge: "seen: a collection that takes several turns to read",
    FieldExpired: "seen: a field of a hash expires",
    AllKeysRead: "seen: a client reads all keys at once",
    BackupMade: "seen: a client has a whole backup",
    DiskWiped: "disk wiped",
    DiskOfLeaderWiped: "disk wiped: the leader's",
    WipedWhileUnfounded: "disk wiped before the cluster is founded",
    MajorityWiped: "disks of a majority wiped",
    NodeJoins: "new node started",
    RemovalAsked: "operator: remove a member",
    RemovalOfLeaderAsked: "operator: remove the leader",
    AdditionAsked: "operator: add a node",
    PromotionAsked: "operator: promote a learner",
    TransferAsked: "operator: hand over",
    StopAsked: "process told to stop",
    LeaderStopped: "seen: a leader hands over and stops",
    LeftForGood: "seen: a node leaves the cluster for good, as it was told",
    TransferDone: "seen: the operator's handover succeeds",
    Founded: "seen: a cluster is founded",
    FoundedAnew: "seen: founded again, after the first founder lost it",
    LearnerAdded: "seen: a node joins as a learner",
    MemberReplaced: "seen: a node replaces a lost one",
    LearnerPromoted: "seen: a learner becomes a voter",
    MemberRemoved: "seen: a member is removed",
    LeaderRemovesItself: "seen: a leader removes itself",
    ChangeUndone: "seen: a change of the members is truncated",
    RemovedRefused: "seen: a removed node is refused",
    Lied: "a member lies",
    LieRefused: "seen: a node refuses a lie",
}

/// Each of these happens in fewer than 1 run out of 25, so a few hundred runs could miss it by chance.
const RARE: [Fault; 10] = [
    Fault::ChangeUndone,
    Fault::EndedWhileApplying,
    Fault::FoundedAnew,
    Fault::IncomingGivenUp,
    Fault::LeaderStopped,
    Fault::LeftForGood,
    Fault::MajorityWiped,
    Fault::RemovedRefused,
    Fault::SegmentLost,
    Fault::SnapshotRefused,
];

/// How often a fault happened, and in how many runs.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
struct Count {
    times: u64,
    runs: u64,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Counts([Count; Fault::ALL.len()]);

impl Default for Counts {
    fn default() -> Self {
        Counts([Count::default(); Fault::ALL.len()])
    }
}

impl Counts {
    /// Counts a fault of this run.
    pub fn add(&mut self, fault: Fault) {
        let count = &mut self.0[fault as usize];
        *count = Count { times: count.times + 1, runs: 1 };
    }

    /// Adds the counts of other runs.
    pub fn merge(&mut self, other: &Counts) {
        for (sum, count) in self.0.iter_mut().zip(other.0) {
            sum.times += count.times;
            sum.runs += count.runs;
        }
    }

    /// Adds other counts of the same run.
    pub fn merge_run(&mut self, other: &Counts) {
        for (sum, count) in self.0.iter_mut().zip(other.0) {
            *sum = Count { times: sum.times + count.times, runs: sum.runs.max(count.runs) };
        }
    }

    pub fn times(&self, fault: Fault) -> u64 {
        self.0[fault as usize].times
    }

    pub fn has(&self, fault: Fault) -> bool {
        self.0[fault as usize].runs > 0
    }

    /// The kinds that never happened.
    pub fn missing(&self) -> Vec<&'static str> {
        self.missing_except(&[])
    }

    pub fn missing_common(&self) -> Vec<&'static str> {
        self.missing_except(&RARE)
    }

    fn missing_except(&self, excused: &[Fault]) -> Vec<&'static str> {
        let expected = Fault::ALL.iter().filter(|(fault, _)| !excused.contains(fault));
        expected.filter(|(fault, _)| !self.has(*fault)).map(|(_, words)| *words).collect()
    }
}

impl fmt::Display for Counts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        writeln!(f, "{:>10} {:>8}", "times", "in runs")?;
        for (fault, words) in Fault::ALL {
            let Count { times, runs } = self.0[*fault as usize];
            writeln!(f, "{times:>10} {runs:>8}  {words}")?;
        }
        Ok(())
    }
}

/// Faults that strike any node, again and again.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Strike {
    Partition,
    Lag,
    Depose,
    Heal,
    Reset,
    Kill,
    PowerCut,
    PowerCutOfSeveral,
    CrashInTurn,
    CrashAtSync,
    CrashAtDisk,
    DiskRefuses,
    Pause,
    SlowDisk,
    DiskStalls,
    ClockFast,
    ClockStops,
    ClockJumps,
    DiskFull,
    Rot,
    Wipe,
    Join,
    Change,
    Move,
    Transfer,
    Stop,
}

const STRIKES: [(Strike, Micros); 24] = [
    (Strike::Partition, 500 * MS),
    (Strike::Lag, 500 * MS),
    (Strike::Depose, 700 * MS),
    (Strike::Reset, 400 * MS),
    (Strike::Kill, 900 * MS),
    (Strike::PowerCut, 900 * MS),
    (Strike::PowerCutOfSeveral, 2 * SECOND),
    (Strike::CrashInTurn, 600 * MS),
    (Strike::CrashAtSync, 600 * MS),
    (Strike::CrashAtDisk, 400 * MS),
    (Strike::DiskRefuses, 800 * MS),
    (Strike::Pause, 500 * MS),
    (Strike::SlowDisk, 700 * MS),
    (Strike::DiskStalls, 1500 * MS),
    (Strike::ClockFast, 700 * MS),
    (Strike::ClockStops, 700 * MS),
    (Strike::ClockJumps, 500 * MS),
    (Strike::DiskFull, 900 * MS),
    (Strike::Rot, 400 * MS),
    (Strike::Wipe, 700 * MS),
    (Strike::Join, 900 * MS),
    (Strike::Change, 700 * MS),
    (Strike::Transfer, 700 * MS),
    (Strike::Stop, 900 * MS),
];

/// The interval between two steps of an operator who replaces all disks.
const MOVE_EVERY: Micros = 40 * MS;

/// Half of the runs with lease reads depose their leader this often, beside their other faults.
const DEPOSE_EVERY: Micros = 400 * MS;

/// Each run has one of these chances that a process has a queue for its disk.
pub const QUEUES: [f64; 6] = [0.0, 0.7, 1.0, 1.0, 1.0, 1.0];

/// How long a disk stalls. A few stalls outlast the time after which a leader hands over.
pub fn draw_stall(rng: &mut fastrand::Rng) -> Micros {
    let longest = if rng.u32(0..8) == 0 { 4 * SECOND } else { 600 * MS };
    rng.u64(200 * MS..=longest)
}

/// No run has more machines.
pub const NODES_MAX: usize = 7;

/// What one run is like. Each probability is for one message, request or restart.
#[derive(Debug, Clone)]
pub struct Swarm {
    /// The initial members.
    pub nodes: u64,
    /// With the nodes that join later.
    pub nodes_max: u64,
    /// Leaders admit nodes by themselves. Otherwise the operator does.
    pub auto_members: bool,
    /// All nodes start for the first time within this time.
    pub start_spread: Micros,
    /// When a majority loses its disks, if that happens.
    pub doom_at: Option<Micros>,
    /// How long faults happen, before the cluster has to recover.
    pub duration: Micros,
    /// How long a storm of faults takes. A lull follows each one: a cluster that never has a leader has
    /// nothing to lose.
    pub storm: Micros,
    pub lull: Micros,
    pub heartbeat_ticks: u32,
    pub election_ticks: u32,
    pub append_bytes_max: usize,
    pub inflight_messages_max: usize,
    /// One way between two machines: the shortest and the longest.
    pub latency: (Micros, Micros),
    /// As on TCP, messages keep their order and end with their connection.
    pub ordered: bool,
    pub loss: f64,
    pub delay: f64,
    pub delay_max: Micros,
    pub duplication: f64,
    /// A connection closes after this time without an answer.
    pub silence_max: Micros,
    /// Size of a log file.
    pub segment_bytes: u64,
    /// Log between two snapshots.
    pub snapshot_log_bytes: usize,
    pub snapshot_piece_bytes: usize,
    /// For one write or sync.
    pub disk_latency: (Micros, Micros),
    /// The chance that a process has a queue for its disk.
    pub queues: f64,
    pub down_max: Micros,
    pub recovery_crash: f64,
    /// A file is damaged before a start.
    pub rot: f64,
    /// Clocks run at 1 plus or minus this.
    pub drift: f64,
    /// Which faults strike, and their mean interval.
    pub strikes: Vec<(Strike, Micros)>,
    pub clients: usize,
    pub keys: u64,
    pub think: Micros,
    pub value_bytes_max: usize,
    pub request_loss: f64,
    /// How many of 10 clients use a session.
    pub sessions: u32,
    /// Clients use expiry times, `WATCH` and `FLUSHALL`.
    pub is_timed: bool,
    /// Clients also use Redis's collections and databases.
    pub has_jobs: bool,
    /// A client makes backups, and reads all keys at once.
    pub copies: bool,
    /// How often a leader leaves entries for later.
    pub waiting: f64,
    /// Most processes have this option. Never beside a liar, whose TimeoutNow would break promises.
    pub lease_reads: bool,
    /// Only together with `lease_reads`.
    pub follower_leases: bool,
    /// The chance that a leader's flush lets followers commit its entries.
    pub announcing: f64,
    /// Most processes have `appendfsync everysec`. Never beside a liar.
    pub everysec: bool,
    pub liar: Option<Liar>,
}

impl Swarm {
    /// Three nodes, and no faults.
    pub fn without_faults(rng: &mut fastrand::Rng) -> Swarm {
        Swarm {
            nodes: 3,
            doom_at: None,
            ordered: true,
            loss: 0.0,
            delay: 0.0,
            duplication: 0.0,
            recovery_crash: 0.0,
            rot: 0.0,
            drift: 0.0,
            strikes: Vec::new(),
            request_loss: 0.0,
            has_jobs: false,
            copies: false,
            everysec: false,
            liar: None,
            ..Swarm::draw(rng)
        }
    }
}

/// How many kinds a run has, and how often they strike. In half of the runs, each kind is there by
/// chance. The others are calm or hell.
struct Mood {
    rng: fastrand::Rng,
    share: f64,
    intensity: f64,
}

impl Mood {
    fn draw(rng: &mut fastrand::Rng) -> Mood {
        let (share, intensity) = match rng.u32(0..12) {
            0 => (0.0, 0.0),
            1 => (1.0, 3.0),
            2 | 3 => (0.9, 1.5),
            4 | 5 => (0.15, 1.0),
            _ => (0.4, 0.3 + 1.5 * rng.f64()),
        };
        Mood { rng: rng.fork(), share, intensity }
    }

    fn has(&mut self) -> bool {
        self.rng.f64() < self.share
    }

    /// The kinds that this run has. In a storm, one strikes every 15 to 200 ms on average. So a cluster
    /// with many kinds does not have to bear more faults.
    fn strikes(&mut self, rng: &mut fastrand::Rng) -> Vec<(Strike, Micros)> {
        let mut strikes: Vec<(Strike, f64)> = STRIKES
            .iter()
            .map(|(strike, every)| (*strike, *every as f64 * (0.5 + rng.f64())))
            .collect();
        strikes.retain(|_| self.has());
        let rate: f64 = strikes.iter().map(|(_, every)| 1.0 / every).sum();
        let gap = (15.0 + 185.0 * rng.f64()) * MS as f64;
        let slowing = gap * rate;
        strikes.iter().map(|(strike, every)| (*strike, (every * slowing) as Micros)).collect()
    }

    fn probability(&mut self, typical: f64) -> f64 {
        let drawn = typical * 2.0 * self.rng.f64() * self.intensity;
        if self.has() { drawn.min(0.5) } else { 0.0 }
    }
}

impl Swarm {
    pub fn draw(rng: &mut fastrand::Rng) -> Swarm {
        let mut mood = Mood::draw(rng);
        let base = [200, 500, 2 * MS, 8 * MS][rng.usize(0..4)];
        let longest = base * rng.u64(1..=4);
        let election_ticks = rng.u32(10..=20);
        let strikes = mood.strikes(rng);
        let nodes = [1, 2, 3, 3, 3, 3, 3, 3, 4, 4, 5, 5, 5, 5][rng.usize(0..14)];
        let duration = rng.u64(2 * SECOND..=10 * SECOND);
        let mut swarm = Swarm {
            nodes,
            nodes_max: nodes.max([3, 4, 5, 5, 5, NODES_MAX as u64][rng.usize(0..6)]),
            auto_members: rng.u32(0..5) > 0,
            start_spread: [20 * MS, 20 * MS, 300 * MS, 2 * SECOND][rng.usize(0..4)],
            doom_at: (rng.u32(0..30) == 0).then(|| rng.u64(0..=duration)),
            duration,
            storm: rng.u64(100..=1200) * MS,
            lull: if rng.u32(0..6) == 0 { 0 } else { rng.u64(300..=2000) * MS },
            heartbeat_ticks: rng.u32(2..=4),
            election_ticks,
            append_bytes_max: rng.usize(1..=8) * 150,
            inflight_messages_max: rng.usize(1..=5),
            latency: (base / 2, longest),
            ordered: rng.u32(0..3) == 0,
            loss: mood.probability(0.05),
            delay: mood.probability(0.08),
            delay_max: rng.u64(10..=500) * MS,
            duplication: mood.probability(0.05),
            silence_max: rng.u64(200 * MS..=2 * SECOND),
            segment_bytes: [1024, 2048, 4096, 65536][rng.usize(0..4)],
            snapshot_log_bytes: [100, 200, 400, 1000, 4000][rng.usize(0..5)],
            // On the slowest network, the smallest pieces would take longer than a cluster may take to
            // recover.
            snapshot_piece_bytes: [20, 100, 400, 4096][rng.usize(0..4)].max(longest as usize / 80),
            disk_latency: [(20, 100), (100, 400), (500, 3 * MS)][rng.usize(0..3)],
            queues: QUEUES[rng.usize(..QUEUES.len())],
            down_max: rng.u64(20..=1500) * MS,
            recovery_crash: mood.probability(0.3),
            rot: mood.probability(0.3),
            drift: mood.probability(0.15),
            strikes,
            clients: rng.usize(2..=8),
            keys: [1, 2, 3, 4, 5, 6, 25][rng.usize(0..7)],
            think: rng.u64(MS..=40 * MS),
            value_bytes_max: [0, 0, 40, 400][rng.usize(0..4)],
            request_loss: mood.probability(0.02),
            sessions: rng.u32(0..=10),
            is_timed: rng.bool(),
            has_jobs: false,
            copies: true,
            waiting: [0.0, 0.3, 0.9][rng.usize(0..3)],
            lease_reads: rng.bool(),
            follower_leases: rng.clone().u8(..3) > 0,
            announcing: [0.0, 0.3, 1.0, 1.0][rng.clone().fork().usize(..4)],
            everysec: false,
            liar: Liar::draw(&mut rng.clone().fork(), nodes),
        };
        swarm.lease_reads &= swarm.liar.is_none();
        if swarm.lease_reads && rng.bool() {
            swarm.strikes.push((Strike::Depose, DEPOSE_EVERY));
        }
        let swarm = if rng.clone().u64(..).is_multiple_of(4) { swarm.with_jobs() } else { swarm };
        let holds = swarm.liar.is_none() && fastrand::Rng::with_seed(!rng.get_seed()).u8(..4) == 0;
        let swarm = if holds { swarm.with_everysec() } else { swarm };
        if rng.clone().u32(0..12) == 0 { swarm.moving() } else { swarm }
    }

    /// Writes of sessions are never held, and the log between two snapshots bounds what is.
    fn with_everysec(mut self) -> Swarm {
        self.strikes.push((Strike::PowerCutOfSeveral, SECOND));
        self.strikes.push((Strike::CrashAtSync, 400 * MS));
        Swarm { everysec: true, sessions: self.sessions / 3, snapshot_log_bytes: 4000, ..self }
    }

    /// Collections make snapshots larger, and their transfer must end in time.
    fn with_jobs(self) -> Swarm {
        Swarm { has_jobs: true, snapshot_piece_bytes: self.snapshot_piece_bytes.max(400), ..self }
    }

    /// The operator removes, wipes and adds every node, and nothing else happens.
    fn moving(self) -> Swarm {
        let strikes = vec![(Strike::Move, MOVE_EVERY)];
        Swarm { strikes, auto_members: false, lull: 0, down_max: MOVE_EVERY, ..self }
    }
}
