//! Gives the node this machine's clocks, and those of the other nodes (`node/cluster_time.rs`).

use super::Server;
use raftkv_host as host;
use raftkv_host::stamp::unix_ms;
use raftkv_protocol::binary::message::{ClockMessage, Message};
use raftkv_raft::NodeId;
use raftkv_wal::Disk;
use std::time::Instant;

impl<D: Disk> Server<D> {
    #[inline]
    pub(super) fn read_clocks(&mut self, now: Instant) {
        // Only `wait` reads from sockets, so this is later than the arrival of every request that
        // this turn serves. `now` is not: the process may have been paused between it and the reads.
        let (wall_ms, steady) = (unix_ms(), host::since_boot());
        self.replica.inputs().set_clock(steady);
        if self.replica.inputs().read_clocks(wall_ms, steady.as_millis() as u64) {
            for member in self.replica.node().raft().membership().clone().members.keys() {
                self.ask_for_clock(*member, now);
            }
        }
    }

    pub(super) fn ask_for_clock(&mut self, peer: NodeId, now: Instant) {
        let question = ClockMessage::Ask { asked_at_ms: self.replica.node().steady_ms() };
        self.peers.send_ahead(&mut self.net, peer, &Message::Clock(question), now);
    }

    pub(super) fn receive_clock(&mut self, from: NodeId, message: ClockMessage, now: Instant) {
        match message {
            ClockMessage::Ask { asked_at_ms } => {
                let answer = ClockMessage::Answer(self.replica.node().clock_reading(asked_at_ms));
                self.peers.send_ahead(&mut self.net, from, &Message::Clock(answer), now);
            }
            ClockMessage::Answer(reading) => self.replica.inputs().note_clock(from, reading),
        }
    }
}
