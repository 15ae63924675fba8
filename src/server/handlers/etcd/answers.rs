//! The node's answers to messages of etcd's clients.

use super::EtcdCalls;
use super::locks::part;
use super::maintenance::MemberUrls;
use super::pending::PendingCall;
use super::{CallId, EtcdClient, maintenance, responder};
use crate::handlers::requests::Asked;
use raftkv_kv::{Answer, Failure, Found, FoundLease, Outcome, Refusal};
use raftkv_net::Net;
use raftkv_node::Node;
use raftkv_protocol::etcd::answers::{put_leader, put_lease, put_leases, put_time_to_live};
use raftkv_protocol::etcd::{
    self, Code, Method, RpcStatus, status_of, status_of_failure, status_of_member_failure,
    status_of_users,
};
use raftkv_raft::Index;

const MS_PER_SECOND: u64 = 1000;

impl EtcdCalls<'_> {
    /// Brings an answer to the call that has asked.
    pub(in crate::handlers) fn answer_call(
        &mut self,
        asked: &Asked,
        (id, about): (CallId, u64),
        answer: Answer,
        node: &mut Node,
        net: &mut Net,
        outbox_max: usize,
    ) {
        let (conn, told) = (asked.recipient.conn, self.etcd.told_revision);
        let Some(client) = self.clients.get_mut(conn) else { return };
        client.owed.answers -= 1;
        client.owed.bytes -= asked.bytes();
        let is_closed = net.half_closed(conn);
        let Some(outbox) = net.outbox(conn) else { return };
        if let Some(call) = client.calls.get_mut(&id) {
            call.asked -= 1;
            let (place, method, now) = ((conn, id), call.method, asked.recipient.arrived);
            let answer = match std::mem::take(&mut call.pending) {
                PendingCall::Answer => self.list_keys_of_lease(place, about, answer, node, now),
                PendingCall::Long(long) => self.long_answered(place, long, answer, node),
                PendingCall::Deferred(request) => {
                    self.execute_deferred(place, request, answer, node, outbox, now);
                    None
                }
                waiter @ PendingCall::Waiter(_) => {
                    call.pending = waiter;
                    self.waiter_answered(place, answer, node, (outbox, is_closed));
                    None
                }
                PendingCall::Snapshot(snapshot) => {
                    client.snapshot_answered(id, snapshot, answer, node, outbox);
                    None
                }
            };
            if let (Some(answer), Some(client)) = (answer, self.clients.get_mut(conn)) {
                let revision = client.answered((id, about, told), answer, node, outbox);
                self.etcd.told_revision = self.etcd.told_revision.max(revision);
                if method == Method::Compact && revision > 0 {
                    self.etcd.watches.compacted = self.etcd.watches.compacted.max(about);
                }
            }
        }
        if let Some(client) = self.clients.get_mut(conn) {
            client.push(conn, net, outbox_max);
        }
    }
}

impl EtcdClient {
    /// Returns the revision that the client has heard. `told`: the newest that any has heard here.
    fn answered(
        &mut self,
        (id, about, told): (CallId, u64, Index),
        answer: Answer,
        node: &Node,
        outbox: &mut Vec<u8>,
    ) -> Index {
        let Some(call) = self.calls.get(&id) else { return 0 };
        let mut revision = 0;
        let has_own_revision = revision_of(call.method, &answer, node).is_some();
        match answer_of(call.method, about, answer, node, &self.urls) {
            Ok(mut message) => {
                // The leader's answers to writes may be ahead of this node's state.
                if !has_own_revision && etcd::revision_in(&message) < told {
                    message = etcd::with_revision(&message, &responder(node), told);
                }
                revision = etcd::revision_in(&message);
                self.say(id, message, outbox);
            }
            Err(status) => self.end(id, &status, outbox),
        }
        self.end_if_done(id, outbox);
        revision
    }
}

/// The message that answers a call. `about`: the id of the lease, or the time to live that was wanted.
pub(super) fn answer_of(
    method: Method,
    about: u64,
    answer: Answer,
    node: &Node,
    urls: &MemberUrls,
) -> Result<Vec<u8>, RpcStatus> {
    let responder = responder(node);
    let revision = revision_of(method, &answer, node).unwrap_or(node.machine().store().revision());
    let mut message = Vec::new();
    etcd::put_header(&mut message, &responder, revision);
    match unless_wrong_type(answer)? {
        Answer::Failed(failure) => return Err(status_of_failed(method, &failure)),
        Answer::Written { outcome: Outcome::Refused(refusal), .. } => return Err(refused(refusal)),
        Answer::Found { found: Found::Etcd(found), .. } => {
            let found = found.map_err(status_of)?;
            match method {
                Method::Leader => put_leader(&mut message, leader_in(&found)?),
                _ => return Ok(etcd::with_origin(&found, &responder)),
            }
        }
        Answer::Written { outcome: Outcome::Etcd(done), .. } => {
            let done = done.map_err(status_of)?;
            match method {
                Method::Txn | Method::Compact => return Ok(etcd::with_origin(&done, &responder)),
                Method::Put | Method::DeleteRange => {
                    return Ok(etcd::only_response(&done, &responder));
                }
                // Another one leads by now.
                Method::Proclaim if etcd::number_in(&done, 2) == 0 => {
                    return Err(no_election("not leader"));
                }
                _ => {}
            }
        }
        Answer::Written { outcome: Outcome::Counter(number), .. } => {
            if method == Method::LeaseGrant {
                put_lease(&mut message, number, about as i64);
            }
        }
        Answer::Found { found: Found::Renewed(renewed), .. } => {
            let ttl = renewed.first().copied().unwrap_or(0).div_ceil(MS_PER_SECOND) as i64;
            put_lease(&mut message, about as i64, ttl);
        }
        Answer::Found { found: Found::Lease(lease), .. } => {
            let seconds = |ms| (ms / MS_PER_SECOND) as i64;
            // With etcd, a moment has always passed since the grant or the renewal.
            let left = |it: &FoundLease| seconds(it.left_ms.min(it.ttl_ms.saturating_sub(1)));
            let times = lease.as_ref().map(|it| (left(it), seconds(it.ttl_ms)));
            let (left, granted) = times.unwrap_or((-1, 0));
            let keys = lease.iter().flat_map(|lease| lease.keys.iter().map(|key| &**key));
            put_time_to_live(&mut message, (about as i64, left, granted), keys);
        }
        Answer::Found { found: Found::Leases(ids), .. } => {
            put_leases(&mut message, ids.into_iter().map(|id| id as i64));
        }
        Answer::Written { outcome: Outcome::Put, .. } => {}
        Answer::Member { .. } => match method {
            Method::MoveLeader => {}
            Method::MemberAdd => {
                maintenance::put_new_member(node, urls, (about, "", true), &mut message);
            }
            _ => maintenance::put_members(node, urls, 2, &mut message),
        },
        _ => return Err(RpcStatus::invalid("the node has answered something else".to_owned())),
    }
    Ok(message)
}

/// The outcome of a transaction that has met a collection is an error in RESP, and no message of etcd.
fn unless_wrong_type(answer: Answer) -> Result<Answer, RpcStatus> {
    match answer {
        Answer::Written { outcome, .. } if outcome.is_wrong_type() => Err(RpcStatus::WRONG_TYPE),
        answer => Ok(answer),
    }
}

/// The revision at which keys were read or changed. This node may not have applied it yet, or may have
/// applied later ones.
fn revision_of(method: Method, answer: &Answer, node: &Node) -> Option<Index> {
    match answer {
        Answer::Written { outcome: Outcome::Etcd(Ok(response)), .. }
        | Answer::Found { found: Found::Etcd(Ok(response)), .. } => {
            Some(etcd::revision_in(response))
        }
        Answer::Written { outcome: Outcome::Counter(1..), index, .. }
            if method == Method::LeaseRevoke =>
        {
            Some(node.machine().revision_of(*index))
        }
        _ => None,
    }
}

fn status_of_failed(method: Method, failure: &Failure) -> RpcStatus {
    let status = match method {
        Method::MemberRemove | Method::MemberPromote => status_of_member_failure(failure),
        _ => status_of_failure(failure),
    };
    if method.writes() { status.for_write() } else { status }
}

/// The only key in an answer to `read_leader`.
fn leader_in(found: &[u8]) -> Result<&[u8], RpcStatus> {
    part(found, &[2]).ok_or_else(|| no_election("no leader"))
}

/// In the words of etcd.
fn no_election(what: &str) -> RpcStatus {
    RpcStatus { code: Code::Unknown, message: format!("election: {what}").into() }
}

fn refused(refusal: Refusal) -> RpcStatus {
    match refusal {
        Refusal::UnknownLease => RpcStatus::LEASE_NOT_FOUND,
        Refusal::LeaseExists => RpcStatus::LEASE_EXISTS,
        Refusal::User(error) => status_of_users(error),
        _ => RpcStatus::TOO_MANY_REQUESTS,
    }
}
