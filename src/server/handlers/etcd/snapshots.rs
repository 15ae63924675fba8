//! `Snapshot`: a client of etcd gets a backup, as a stream of the bytes of its file.
//!
//! A backup takes several steps (`node/backups.rs`). The node takes them here for its client, from its
//! own disk, and the next one only when the client has read what came before.

use super::{CallId, RpcStatus};
use crate::kv::{Answer, BackupPart, BackupRequest, Failure, FailureCode, Request};
use crate::net::{ConnId, Net};
use crate::node::Node;
use crate::protocol::binary::backup::{BackupFile, BackupHeader, SEALED, sealed_bytes};
use crate::protocol::etcd::answers::put_snapshot;
use crate::protocol::etcd::{Code, status_of_failure};
use crate::raft::{Index, Term};
use crate::server::handlers::context::Context;
use crate::server::handlers::{Handler, Handlers};
use std::time::{Duration, Instant};

/// Clients of etcd that fetch a snapshot at the same time.
pub const SNAPSHOT_CALLS_MAX: usize = 4;
/// The next piece waits while a client has more than this to read.
const SNAPSHOT_UNREAD_BYTES_MAX: usize = 256 * 1024;
/// The call ends if its client reads nothing in this time, or if the node cannot go on.
const SNAPSHOT_SILENT_TIMEOUT: Duration = Duration::from_secs(60);
/// The pause between two questions whether the snapshot is ready.
const LOOK_PERIOD: Duration = Duration::from_millis(50);

/// A call that fetches a snapshot.
pub struct SnapshotCall {
    /// What the node is asked next, and not before that time.
    next: BackupRequest,
    next_at: Instant,
    /// When it was last asked.
    asked_at: Instant,
    /// Once the snapshot is there.
    file: Option<SentFile>,
}

struct SentFile {
    file: BackupFile,
    index: Index,
    term: Term,
    /// The length of the snapshot, and how much of it was read.
    bytes: u64,
    read: u64,
    /// Bytes of the file that are not in a message yet.
    beginning: Vec<u8>,
    /// What follows the present message.
    remaining: u64,
}

impl SentFile {
    /// The next message.
    fn message(&mut self, piece: &[u8]) -> Vec<u8> {
        if self.read == 0 {
            self.remaining = sealed_bytes(self.bytes, piece.len() as u64);
        }
        let mut blob = std::mem::take(&mut self.beginning);
        self.file.add(piece, &mut blob);
        self.read += piece.len() as u64;
        if self.is_complete() {
            self.file.end(&mut blob);
        }
        self.remaining = self.remaining.saturating_sub(blob.len() as u64);
        let mut message = Vec::with_capacity(blob.len() + 16);
        put_snapshot(&mut message, self.remaining, &blob);
        message
    }

    fn is_complete(&self) -> bool {
        self.read >= self.bytes
    }
}

impl SnapshotCall {
    /// Takes in an answer of the node. It may have a message for the client.
    fn hear(&mut self, answer: Answer, node: &Node) -> Result<Option<Vec<u8>>, RpcStatus> {
        match (answer, &mut self.file) {
            (Answer::Backup { part: BackupPart::Begun, index, .. }, None) => {
                self.next = BackupRequest::Find { index };
            }
            (Answer::Backup { part: BackupPart::Found { term, bytes }, index, .. }, None) => {
                let (cluster_id, taken_at) =
                    (node.raft().membership().cluster_id, node.wall_ms() / 1000);
                let header = BackupHeader { cluster_id, index, term, taken_at, bytes };
                let mut beginning = Vec::new();
                let file = BackupFile::begin(SEALED, &header, &mut beginning);
                let (read, remaining) = (0, 0);
                self.next = BackupRequest::Piece { index, term, offset: 0 };
                self.file = Some(SentFile { file, index, term, bytes, read, beginning, remaining });
            }
            (Answer::Backup { part: BackupPart::Piece(piece), .. }, Some(file)) => {
                let message = file.message(&piece);
                let SentFile { index, term, read: offset, .. } = *file;
                self.next = BackupRequest::Piece { index, term, offset };
                return Ok(Some(message));
            }
            // It is being written, or too many pieces wait to be read.
            (Answer::Backup { part: BackupPart::NotYet, .. }, _)
            | (Answer::Failed(Failure { code: FailureCode::Overloaded, .. }), Some(_)) => {
                self.next_at = self.asked_at + LOOK_PERIOD;
            }
            (Answer::Failed(failure), _) => return Err(status_of_failure(&failure)),
            _ => return Err(RpcStatus::invalid("the node has answered something else".to_owned())),
        }
        Ok(None)
    }
}

impl super::EtcdClient {
    pub(super) fn begin_snapshot(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
    ) -> super::DispatchResult {
        if context.shared.etcd.snapshots.len() >= SNAPSHOT_CALLS_MAX {
            return Err(RpcStatus::TOO_MANY_REQUESTS);
        }
        let next = BackupRequest::Begin;
        let heard = self.ask_node(context, id, 0, Request::Backup(next))?;
        let call = SnapshotCall { next, next_at: context.now, asked_at: context.now, file: None };
        context.shared.etcd.snapshots.insert((context.conn, id), call);
        Ok(heard)
    }
}

impl Handlers {
    pub(super) fn snapshot_answered(
        &mut self,
        place @ (conn, id): (ConnId, CallId),
        answer: Answer,
        node: &Node,
        outbox: &mut Vec<u8>,
    ) {
        let Some(Handler::Etcd(client)) = self.all.get_mut(&conn) else { return };
        let Some(call) = self.etcd.snapshots.get_mut(&place) else { return };
        let end = match call.hear(answer, node) {
            Ok(message) => {
                if let Some(message) = message {
                    client.say(id, message, outbox);
                }
                call.file.as_ref().is_some_and(SentFile::is_complete).then_some(RpcStatus::OK)
            }
            Err(status) => Some(status),
        };
        if let Some(status) = end {
            client.end(id, &status, outbox);
            self.etcd.snapshots.remove(&place);
        }
    }

    /// Once a turn: takes the next step for each client that has read what came before.
    pub fn go_on_with_snapshots(
        &mut self,
        node: &mut Node,
        net: &mut Net,
        outbox_max: usize,
        now: Instant,
    ) {
        let (all, snapshots) = (&self.all, &mut self.etcd.snapshots);
        let is_there = |(conn, id): &(ConnId, CallId)| match all.get(conn) {
            Some(Handler::Etcd(client)) => client.calls.contains_key(id),
            _ => false,
        };
        snapshots.retain(|place, _| is_there(place));
        let places: Vec<(ConnId, CallId)> = snapshots.keys().copied().collect();
        for place @ (conn, id) in places {
            match self.next_step(place, node, net, now) {
                Ok(None) => {}
                Ok(Some(step)) => self.submit_for_call(place, Request::Backup(step), node, now),
                Err(status) => {
                    self.etcd.snapshots.remove(&place);
                    let Some(client) = self.etcd_client(conn) else { continue };
                    if let Some(outbox) = net.outbox(conn) {
                        client.end(id, &status, outbox);
                    }
                    client.push(conn, net, outbox_max);
                }
            }
        }
    }

    /// `None`: not yet.
    fn next_step(
        &mut self,
        place @ (conn, id): (ConnId, CallId),
        node: &Node,
        net: &mut Net,
        now: Instant,
    ) -> Result<Option<BackupRequest>, RpcStatus> {
        let Some(Handler::Etcd(client)) = self.all.get(&conn) else { return Ok(None) };
        let Some(call) = self.etcd.snapshots.get_mut(&place) else { return Ok(None) };
        if client.calls.get(&id).is_none_or(|call| call.asked > 0) || now < call.next_at {
            return Ok(None);
        }
        let is_read = client.wire.unsent() + net.outbox_len(conn) <= SNAPSHOT_UNREAD_BYTES_MAX;
        let applied = node.machine().applied();
        let is_behind = matches!(call.next, BackupRequest::Find { index } if index > applied);
        if is_read && !is_behind {
            call.asked_at = now;
            // It may have lost the permission meanwhile.
            return match client.may_still(id, &Request::Backup(call.next), node.machine().users()) {
                true => Ok(Some(call.next)),
                false => Err(RpcStatus::PERMISSION_DENIED),
            };
        }
        if now > call.asked_at + SNAPSHOT_SILENT_TIMEOUT {
            let message = "nothing has moved for a minute: this is no whole snapshot".into();
            return Err(RpcStatus { code: Code::Aborted, message });
        }
        net.tell_when_drained(conn);
        Ok(None)
    }
}
