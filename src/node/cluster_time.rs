//! The cluster's time: what the wall clocks of a majority of the voters say.
//!
//! Each node asks all others for their clocks: on a new connection, when its own clock jumps, and twice
//! a second. A clock is kept as its *offset* from this machine's steady clock, which never jumps. An
//! answer was made between the question and its arrival, so it gives a span of offsets. A slow answer
//! thus says little, and nothing wrong.
//!
//! The agreed offset moves only as far as a majority is ahead of it, or behind it. So it stays where it
//! was if one clock jumps, also while another voter is down. A node whose own clock is close to the
//! agreed time uses its own clock.
//!
//! A starting node has no agreed offset. Its question precedes its request for a vote on each
//! connection, so it knows a majority of the clocks when it is elected. If those disagree, it guesses.
//! A guess is never ahead of the true time, and only moves forward. `log_time.rs` lets keys keep their
//! remaining time when it does.

use super::Node;
use raftkv_raft::{NodeId, quorum};
use raftkv_util::vec_map::VecMap;

/// Clocks that differ by no more agree.
pub(super) const CLOCK_TOLERANCE_MS: i64 = 250;
const ASK_EVERY_MS: i64 = 500;
/// A peer that has answered no question of this age counts as out of reach.
const ANSWER_AGE_MS_MAX: i64 = 3 * ASK_EVERY_MS;
/// Later times count as this one, so that no sum overflows. A stamp has no more bits.
const TIME_MS_MAX: u64 = (1 << 48) - 1;

/// A node's answer to the question for its clock.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ClockReading {
    /// On the steady clock of the node that has asked.
    pub asked_at_ms: u64,
    pub wall_ms: u64,
    /// The cluster's time or the sender's guess, if it has either.
    pub cluster_ms: Option<u64>,
}

/// The offsets that a clock may have.
#[derive(Debug, Clone, Copy)]
struct OffsetSpan {
    earliest: i64,
    latest: i64,
}

impl OffsetSpan {
    fn exactly(offset: i64) -> Self {
        OffsetSpan { earliest: offset, latest: offset }
    }

    /// By how much the clock is certainly ahead of this offset. It is negative for a clock behind.
    fn lead_over(self, offset: i64) -> i64 {
        offset.clamp(self.earliest, self.latest) - offset
    }

    fn agrees_with(self, offset: i64) -> bool {
        self.lead_over(offset).abs() <= CLOCK_TOLERANCE_MS
    }
}

#[derive(Debug, Clone, Copy)]
struct PeerClock {
    asked_at_ms: i64,
    wall: OffsetSpan,
    cluster: Option<OffsetSpan>,
}

#[derive(Debug, Default)]
pub(super) struct Clocks {
    /// False for a caller that uses [`Node::set_time`] alone.
    pub are_compared: bool,
    pub steady_ms: i64,
    own_offset: i64,
    agreed_offset: i64,
    /// The agreed offset rests on more than this node's own clock.
    has_time: bool,
    /// Until a majority has confirmed it once, the agreed offset is a guess.
    is_confirmed: bool,
    /// A majority of the clocks has no higher offset. `None`: too few have answered.
    pub majority_offset_max: Option<i64>,
    peers: VecMap<NodeId, PeerClock>,
    jumped_at_ms: i64,
    next_question_ms: i64,
}

impl Clocks {
    /// The offset of the time that this node uses.
    #[inline]
    pub fn offset(&self) -> i64 {
        let is_right = (self.own_offset - self.agreed_offset).abs() <= CLOCK_TOLERANCE_MS;
        if is_right { self.own_offset } else { self.agreed_offset }
    }

    #[inline]
    pub fn time_at(&self, offset: i64) -> u64 {
        (self.steady_ms + offset).max(0) as u64
    }

    pub fn has_answered_lately(&self, peer: NodeId) -> bool {
        self.peers.get(&peer).is_some_and(|it| self.steady_ms - it.asked_at_ms <= ANSWER_AGE_MS_MAX)
    }

    /// By how much the true time may be ahead of this node's guess. `None`: the time is no guess.
    #[inline]
    pub fn doubt_ms(&self) -> Option<u64> {
        let lag = || self.majority_offset_max.map_or(0, |it| it - self.offset()).max(0) as u64;
        (!self.is_confirmed).then(lag)
    }

    /// The true time is not before any of these spans. The guess is the latest such bound so far.
    fn guess(&mut self, bounds: impl Iterator<Item = OffsetSpan>) {
        let own = self.own_offset;
        let offsets = bounds.map(|it| if it.agrees_with(own) { own } else { it.earliest });
        let highest = offsets.chain(self.has_time.then_some(self.agreed_offset)).max();
        self.has_time = highest.is_some();
        self.agreed_offset = highest.unwrap_or(own);
    }

    fn follow_majority(&mut self, walls: &[OffsetSpan], majority: usize) {
        let is_majority = |holds: &dyn Fn(&OffsetSpan) -> bool| {
            walls.iter().filter(|it| holds(it)).count() >= majority
        };
        let earliest = walls.iter().map(|it| it.earliest);
        let lowest = earliest.filter(|offset| is_majority(&|it| it.earliest >= *offset)).max();
        let latest = walls.iter().map(|it| it.latest);
        let highest = latest.filter(|offset| is_majority(&|it| it.latest <= *offset)).min();
        self.majority_offset_max = highest;
        if let (Some(lowest), Some(highest)) = (lowest, highest) {
            let agreed = self.agreed_offset.max(lowest).min(highest);
            self.agreed_offset = agreed;
            self.is_confirmed |= is_majority(&|it| it.agrees_with(agreed));
        }
    }
}

fn signed(time_ms: u64) -> i64 {
    time_ms.min(TIME_MS_MAX) as i64
}

impl Node {
    /// Takes this machine's clocks, at the beginning of a turn. Returns whether the other nodes are to
    /// be asked for theirs now.
    #[inline]
    pub fn read_clocks(&mut self, wall_ms: u64, steady_ms: u64) -> bool {
        let clocks = &mut self.clocks;
        clocks.are_compared = true;
        clocks.steady_ms = signed(steady_ms);
        let before = std::mem::replace(&mut clocks.own_offset, signed(wall_ms) - clocks.steady_ms);
        let has_jumped = (clocks.own_offset - before).abs() > CLOCK_TOLERANCE_MS;
        if has_jumped {
            clocks.jumped_at_ms = clocks.steady_ms;
        }
        let asks = has_jumped || clocks.steady_ms >= clocks.next_question_ms;
        if asks {
            clocks.next_question_ms = clocks.steady_ms + ASK_EVERY_MS;
            // A single voter needs no answer.
            self.compare_clocks(signed(steady_ms));
        }
        self.keep_time();
        asks
    }

    /// Brings this node's time up to date, and at a leader that of the log. The caller also does this
    /// between applying entries and taking further requests.
    #[inline]
    pub fn keep_time(&mut self) {
        if !self.clocks.is_confirmed {
            self.compare_clocks(0);
        }
        self.wall_ms = self.clocks.time_at(self.clocks.offset());
        if self.raft.is_leader() && !self.is_below_floor() {
            self.correct_log_time();
        }
    }

    /// Time has passed within a long turn.
    pub fn advance_time(&mut self, steady_ms: u64) {
        self.clocks.steady_ms = signed(steady_ms);
        self.wall_ms = self.clocks.time_at(self.clocks.offset());
    }

    /// This machine's steady clock, as of this turn.
    pub fn steady_ms(&self) -> u64 {
        self.clocks.steady_ms as u64
    }

    pub fn clock_reading(&self, asked_at_ms: u64) -> ClockReading {
        let clocks = &self.clocks;
        let cluster_ms = clocks.has_time.then_some(self.wall_ms);
        ClockReading { asked_at_ms, wall_ms: clocks.time_at(clocks.own_offset), cluster_ms }
    }

    pub fn note_clock(&mut self, from: NodeId, reading: ClockReading) {
        let clocks = &mut self.clocks;
        let (asked_at_ms, now_ms) = (signed(reading.asked_at_ms), clocks.steady_ms);
        if asked_at_ms > now_ms {
            return;
        }
        let span =
            |ms| OffsetSpan { earliest: signed(ms) - now_ms, latest: signed(ms) - asked_at_ms };
        let (wall, cluster) = (span(reading.wall_ms), reading.cluster_ms.map(span));
        clocks
            .peers
            .retain(|id, _| self.peers.contains(*id) || self.raft.membership().contains(*id));
        clocks.peers.insert(from, PeerClock { asked_at_ms, wall, cluster });
        if asked_at_ms >= clocks.jumped_at_ms {
            self.compare_clocks(asked_at_ms);
        }
        self.keep_time();
    }

    /// Only answers to questions from `since_ms` on count. Otherwise clocks that were wrong one after
    /// the other could make a majority.
    fn compare_clocks(&mut self, since_ms: i64) {
        let (clocks, mut voters) = (&mut self.clocks, 0);
        let (mut walls, mut bounds) = (Vec::new(), Vec::new());
        // A voter that does not answer counts all the same, or one clock would be a majority.
        for id in self.raft.membership().voters() {
            voters += 1;
            if id == self.raft.id() {
                walls.push(OffsetSpan::exactly(clocks.own_offset));
            } else if let Some(peer) = clocks.peers.get(&id)
                && (peer.asked_at_ms >= since_ms || !clocks.is_confirmed)
            {
                walls.push(peer.wall);
                bounds.extend(peer.cluster);
            }
        }
        let majority = quorum::majority(voters);
        if !clocks.is_confirmed {
            // A majority has a right clock, so the one nearest to the log's time is not ahead.
            let log = signed(self.machine.clock_ms()) - clocks.steady_ms;
            let nearest = walls.iter().min_by_key(|it| it.latest.abs_diff(log));
            if let Some(nearest) = nearest.filter(|_| walls.len() >= majority) {
                bounds.extend([*nearest, OffsetSpan::exactly(log)]);
            }
            clocks.guess(bounds.into_iter());
        }
        clocks.follow_majority(&walls, majority);
    }

    /// What has to be added to this machine's wall clock to get the cluster's time.
    pub fn clock_correction_ms(&self) -> i64 {
        self.clocks.offset() - self.clocks.own_offset
    }

    /// By how much the clock of this node or a connected one is certainly ahead of the cluster's time.
    pub fn clock_lead_ms(&self, id: NodeId) -> Option<i64> {
        if id == self.raft.id() {
            return Some(-self.clock_correction_ms());
        }
        let peer = self.clocks.peers.get(&id).filter(|_| self.peers.contains(id))?;
        Some(peer.wall.lead_over(self.clocks.offset()))
    }
}
