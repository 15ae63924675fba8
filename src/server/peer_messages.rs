//! Gives each message of another node to the part of the server that it concerns.

use super::Server;
use super::admission::{Pause, Step};
use super::peers::handshake::take_frame;
use raftkv_net::ConnId;
use raftkv_node::NodeMessage;
use raftkv_protocol::binary::PEER_FRAME_BYTES_MAX;
use raftkv_protocol::binary::message::{Durability, LoadedScript, Message};
use raftkv_raft::{self as raft, NodeId, Notice};
use raftkv_wal::Disk;
use std::time::Instant;

impl<D: Disk> Server<D> {
    pub(super) fn receive_from_peer(&mut self, conn: ConnId, from: NodeId, now: Instant) -> Step {
        let unread = self.unread(conn);
        let message = take_frame(&mut self.net, conn, PEER_FRAME_BYTES_MAX, Message::decode);
        let message = message.inspect_err(|pause| {
            self.peers.rejected += u64::from(matches!(pause, Pause::Close(_)));
        })?;
        let bytes = unread - self.unread(conn);
        match message {
            Message::Node(NodeMessage::Forward(it)) if self.must_hold(from, &it) => {
                self.hold(from, it, bytes, now);
            }
            Message::Node(message) => self.step_peer_message(from, message, now)?,
            Message::Cache(reads) if self.peers.is_member(from) => {
                self.replica.inputs().note_reported_reads(&reads);
            }
            Message::Cache(_) => {}
            Message::Clock(message) => {
                // Every connection begins with these, so they do not show that the peer has accepted it.
                self.receive_clock(from, message, now);
                return Ok(());
            }
            Message::Durability(message) => {
                self.peers.note_durability(from, message);
                if matches!(message, Durability::Ask(_)) {
                    self.replica.inputs().spread_commit();
                }
            }
            Message::FailedClient => self.handlers.redis.held_pops.note_failure_elsewhere(now),
            Message::HasListeners(has_listeners) => self.peers.note_listeners(from, has_listeners),
            Message::KnownMembers(members) => self.peers.note_known_members(from, members),
            Message::LeaderPriority(priority) => self.receive_priority(from, priority, now),
            Message::LoadedScript { flushed_at_ms, text } => {
                self.handlers
                    .redis
                    .scripts
                    .adopt(LoadedScript { flushed_at_ms, text: text.as_deref() });
            }
            Message::LongTurn(turn) => self.receive_long_turn(from, turn, now),
            Message::Memory(report) => self.peers.note_memory(from, report),
            Message::Ping(ping) => self.peers.receive_ping(&mut self.net, from, ping, now),
            Message::Publication(publication) => self.receive_publication(from, publication),
            Message::Query { id, query } => self.receive_query(from, id, query, now),
            Message::Finding { .. } | Message::Counters { .. } | Message::Listener { .. }
                if !self.peers.is_member(from) => {}
            Message::Finding { id, finding } => self.receive_finding(from, id, finding),
            Message::Counters { epoch, counters } => self.receive_counters(epoch, &counters, now),
            Message::Listener { listener, event } => {
                self.receive_listener_event(from, listener, event)
            }
            Message::Saves(report) => self.receive_saves(from, report, now),
            Message::SearchState(state) => self.replica.inputs().note_search_state(from, state),
            Message::SentinelPort(port) => self.peers.note_sentinel_port(from, port),
            Message::Subscribers(counts) => {
                self.handlers.redis.pubsub_mut().note_elsewhere(from, counts)
            }
            Message::UnreachedVoters(voters) => self.replica.inputs().note_unreached(from, &voters),
        }
        // A rejected message does not count, so a peer that repeats it does not fill the log.
        self.peers.heard(from, bytes, now);
        Ok(())
    }

    #[inline]
    fn is_fenced_off(&mut self, message: &raft::Message) -> bool {
        let superseded = &mut self.peers.superseded;
        superseded.is_fenced()
            && !superseded.admits(message, self.replica.node().raft().leader().is_some())
    }

    fn step_peer_message(&mut self, from: NodeId, message: NodeMessage, now: Instant) -> Step {
        match message {
            // A later leader may have committed the removal without telling the node. Its next hello is
            // refused with the reason.
            NodeMessage::Raft(raft::Message::RequestPreVote { .. })
            | NodeMessage::Notice { notice: Notice::LogEnd(_), .. }
                if self.replica.node().raft().committed_membership().was_removed(from) =>
            {
                return Err(Pause::Close("it was removed from the cluster".to_owned()));
            }
            NodeMessage::Raft(ref message) if self.is_fenced_off(message) => {}
            message => {
                if let Err(distrust) = self.replica.inputs().receive(from, message) {
                    self.peers.note_distrust(from, &distrust, now);
                    return Err(Pause::Close(distrust.to_string()));
                }
            }
        }
        Ok(())
    }
}
