//! `Snapshot`: a client of etcd gets a backup, as a stream of the bytes of its file.
//!
//! A backup takes several steps (`node/backups.rs`). The node takes them here for its client, from its
//! own disk, and the next one only when the client has read what came before.

use super::EtcdCalls;
use super::pending::PendingCall;
use super::{CallId, EtcdClient, RpcStatus};
use crate::handlers::context::Context;
use raftkv_kv::{Answer, BackupPart, BackupRequest, Failure, FailureCode, Request};
use raftkv_net::{ConnId, Net};
use raftkv_node::Node;
use raftkv_protocol::binary::backup::{BackupFile, BackupHeader, SEALED, sealed_bytes};
use raftkv_protocol::etcd::answers::put_snapshot;
use raftkv_protocol::etcd::{Code, status_of_failure};
use raftkv_raft::{Index, Term};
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

impl EtcdClient {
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
        if let Some(call) = self.calls.get_mut(&id) {
            let now = context.now;
            let snapshot = SnapshotCall { next, next_at: now, asked_at: now, file: None };
            call.pending = PendingCall::Snapshot(Box::new(snapshot));
            context.shared.etcd.snapshots.insert((context.conn, id));
        }
        Ok(heard)
    }

    pub(super) fn snapshot_answered(
        &mut self,
        id: CallId,
        mut snapshot: Box<SnapshotCall>,
        answer: Answer,
        node: &Node,
        outbox: &mut Vec<u8>,
    ) {
        match snapshot.hear(answer, node) {
            Ok(Some(message)) => self.say(id, message, outbox),
            Ok(None) => {}
            Err(status) => return self.end(id, &status, outbox),
        }
        if snapshot.file.as_ref().is_some_and(SentFile::is_complete) {
            self.end(id, &RpcStatus::OK, outbox);
        } else if let Some(call) = self.calls.get_mut(&id) {
            call.pending = PendingCall::Snapshot(snapshot);
        }
    }

    /// What a call that fetches a snapshot asks the node now, if anything.
    fn next_snapshot_step(
        &mut self,
        conn: ConnId,
        id: CallId,
        node: &Node,
        net: &mut Net,
        now: Instant,
    ) -> Result<Option<BackupRequest>, RpcStatus> {
        let is_read = self.wire.unsent() + net.outbox_len(conn) <= SNAPSHOT_UNREAD_BYTES_MAX;
        let call = self.calls.get_mut(&id).filter(|call| call.asked == 0);
        let snapshot = call.and_then(|call| call.pending.snapshot());
        let Some(snapshot) = snapshot.filter(|it| it.next_at <= now) else { return Ok(None) };
        let (next, applied) = (snapshot.next, node.machine().applied());
        let is_behind = matches!(next, BackupRequest::Find { index } if index > applied);
        if is_read && !is_behind {
            snapshot.asked_at = now;
            // It may have lost the permission meanwhile.
            return match self.may_still(id, &Request::Backup(next), node.users()) {
                true => Ok(Some(next)),
                false => Err(RpcStatus::PERMISSION_DENIED),
            };
        }
        if now > snapshot.asked_at + SNAPSHOT_SILENT_TIMEOUT {
            let message = "nothing has moved for a minute: this is no whole snapshot".into();
            return Err(RpcStatus { code: Code::Aborted, message });
        }
        net.tell_when_drained(conn);
        Ok(None)
    }
}

impl EtcdCalls<'_> {
    /// Once a turn: takes the next step for each client that has read what came before.
    pub fn go_on_with_snapshots(
        &mut self,
        node: &mut Node,
        net: &mut Net,
        outbox_max: usize,
        now: Instant,
    ) {
        for place @ (conn, id) in self.etcd.snapshots.clone() {
            let client = self.clients.get_mut(conn).filter(|client| client.calls.contains_key(&id));
            let Some(client) = client else {
                self.etcd.snapshots.remove(&place);
                continue;
            };
            match client.next_snapshot_step(conn, id, node, net, now) {
                Ok(None) => {}
                Ok(Some(step)) => self.submit_for_call(place, Request::Backup(step), node, now),
                Err(status) => {
                    if let Some(outbox) = net.outbox(conn) {
                        client.end(id, &status, outbox);
                    }
                    client.push(conn, net, outbox_max);
                }
            }
        }
    }
}
