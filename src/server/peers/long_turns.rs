//! Turns that may outlast an election timeout.
//!
//! A node has one thread, so it sends no heartbeat while it copies or syncs a large entry, and none can
//! overtake a large frame. It therefore announces such work before it begins, and the other members do
//! not count its silence meanwhile. A process that ends is still noticed at once. Once the work is done,
//! the node announces a turn of no length, so that a hang is noticed as fast as ever.

use super::Peers;
use super::link::Link;
use raftkv_host as host;
use raftkv_kv::Request;
use raftkv_net::Net;
use raftkv_node::{Forward, ForwardBody, NodeMessage, Submission};
use raftkv_protocol::binary::message::{LONG_TURN_MAX, LongTurn, Message};
use raftkv_raft::{self as raft, Membership, NodeId, number};
use std::time::{Duration, Instant};

/// A message or an entry of fewer bytes needs no announcement.
const LONG_TURN_BYTES_MIN: usize = 2 * 1024 * 1024;
/// The slowest rate at which a node is expected to decode, sync or apply a large entry.
const LONG_TURN_BYTES_PER_MS: usize = 8 * 1024;
/// An announcement is not repeated for less than this.
const ANNOUNCEMENT_STEP: Duration = Duration::from_millis(50);
/// Work that takes several turns announces each. It is done after so many ticks without an announcement.
const QUIET_TICKS: u8 = 3;

/// How long a turn with a message or an entry of this length may take, if that is long.
#[inline]
pub fn long_turn_for(bytes: usize) -> Option<Duration> {
    let duration = || Duration::from_millis((bytes / LONG_TURN_BYTES_PER_MS) as u64);
    (bytes >= LONG_TURN_BYTES_MIN).then(|| duration().min(LONG_TURN_MAX))
}

fn send(turn: LongTurn, link: &mut Link, members: &Membership, net: &mut Net) {
    if link.is_member(members) {
        link.send(net, &Message::LongTurn(turn));
    }
}

impl Peers {
    /// Tells the other members at once that this node may be silent for so long.
    pub(crate) fn announce_long_turn(&mut self, net: &mut Net, turn: LongTurn, now: Instant) {
        self.peers.values_mut().for_each(|link| link.long_turn_ticks = QUIET_TICKS);
        let until = now + turn.duration.min(LONG_TURN_MAX);
        if until < self.announced_until + ANNOUNCEMENT_STEP {
            return;
        }
        self.announced_until = until;
        for link in self.peers.values_mut() {
            send(turn, link, &self.membership, net);
        }
        net.push();
    }

    /// Once a tick: tells the members if the announced work is done. The message follows the large
    /// frames that are still on their way.
    pub(crate) fn end_long_turns(&mut self, net: &mut Net, leads: bool, now: Instant) {
        for link in self.peers.values_mut() {
            if link.long_turn_ticks == 0 || !link.forward_queue.is_empty() {
                continue;
            }
            link.long_turn_ticks -= 1;
            if link.long_turn_ticks == 0 {
                send(LongTurn { duration: Duration::ZERO, leads }, link, &self.membership, net);
                self.announced_until = now;
            }
        }
    }

    /// A large write may be sent long after it came: again to a new leader, or to a follower that lags.
    #[inline]
    pub(super) fn announce_if_large(&mut self, net: &mut Net, message: &NodeMessage) {
        let (bytes, leads) = match message {
            NodeMessage::Forward(Forward {
                body:
                    ForwardBody::Submission(
                        Submission::Store(Request::Write { command }) | Submission::Script(command),
                    ),
                ..
            }) => (command.len(), false),
            // A large entry goes alone.
            NodeMessage::Raft(raft::Message::AppendEntries { entries, .. }) => {
                (entries.first().map_or(0, |entry| entry.payload.len()), true)
            }
            _ => return,
        };
        if let Some(duration) = long_turn_for(bytes) {
            self.announce_long_turn(net, LongTurn { duration, leads }, host::now());
        }
    }

    pub fn end_excuse(&mut self, peer: NodeId, now: Instant) {
        self.peers.entry(number(peer)).and_modify(|link| link.excused_until = now);
    }

    /// A peer does not count as silent before this time.
    pub fn excuse_silence(&mut self, peer: NodeId, until: Instant) {
        if let Some(link) = self.peers.get_mut(&number(peer)) {
            link.excused_until = link.excused_until.max(until);
        }
    }
}
