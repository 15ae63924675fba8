//! Turns that may outlast an election timeout.
//!
//! A node has one thread, so it sends no heartbeat while it copies or syncs a large entry, and none can
//! overtake a large frame. It therefore announces such work before it begins, and the other members do
//! not count its silence meanwhile. A process that ends is still noticed at once.

use super::Peers;
use crate::kv::Request;
use crate::net::Net;
use crate::node::PeerMessage;
use crate::protocol::binary::frame;
use crate::protocol::binary::long_turn::{LONG_TURN_MAX, LONG_TURN_VERSION, LongTurn};
use crate::raft::{Message, NodeId, number};
use std::time::{Duration, Instant};

/// A message or an entry of fewer bytes needs no announcement.
const LONG_TURN_BYTES_MIN: usize = 2 * 1024 * 1024;
/// The slowest rate at which a node is expected to decode, sync or apply a large entry.
const LONG_TURN_BYTES_PER_MS: usize = 8 * 1024;
/// An announcement is not repeated for less than this.
const ANNOUNCEMENT_STEP: Duration = Duration::from_millis(50);

/// How long a turn with a message or an entry of this length may take, if that is long.
#[inline]
pub fn long_turn_for(bytes: usize) -> Option<Duration> {
    let duration = || Duration::from_millis((bytes / LONG_TURN_BYTES_PER_MS) as u64);
    (bytes >= LONG_TURN_BYTES_MIN).then(|| duration().min(LONG_TURN_MAX))
}

impl Peers {
    /// Tells the other members at once that this node may be silent for so long.
    pub(crate) fn announce_long_turn(&mut self, net: &mut Net, turn: LongTurn, now: Instant) {
        let until = now + turn.duration.min(LONG_TURN_MAX);
        if until < self.announced_until + ANNOUNCEMENT_STEP {
            return;
        }
        self.announced_until = until;
        for link in self.peers.values_mut() {
            let is_member = link.id.is_some_and(|id| self.membership.contains(id));
            let takes_it = is_member && link.traffic.protocol >= Some(LONG_TURN_VERSION);
            let conn = link.conn.filter(|_| takes_it);
            let Some(outbox) = conn.and_then(|conn| net.outbox(conn)) else { continue };
            let before = outbox.len();
            frame::put_frame(outbox, |out| turn.encode(out));
            link.traffic.sent_bytes += (outbox.len() - before) as u64;
        }
        net.push();
    }

    /// A large write may be sent long after it came: again to a new leader, or to a follower that lags.
    #[inline]
    pub(super) fn announce_if_large(&mut self, net: &mut Net, message: &PeerMessage) {
        let (bytes, leads) = match message {
            PeerMessage::Forward { request: Request::Write { command }, .. } => {
                (command.len(), false)
            }
            // A large entry goes alone.
            PeerMessage::Raft(Message::AppendEntries { entries, .. }) => {
                (entries.first().map_or(0, |entry| entry.payload.len()), true)
            }
            _ => return,
        };
        if let Some(duration) = long_turn_for(bytes) {
            self.announce_long_turn(net, LongTurn { duration, leads }, Instant::now());
        }
    }

    /// A peer does not count as silent before this time.
    pub fn excuse_silence(&mut self, peer: NodeId, until: Instant) {
        if let Some(link) = self.peers.get_mut(&number(peer)) {
            link.excused_until = link.excused_until.max(until);
        }
    }
}
