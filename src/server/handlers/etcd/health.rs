//! gRPC's health check (`grpc.health.v1.Health`), for load balancers and Kubernetes's probes.
//!
//! It says what `/health` says, and needs no login. As in etcd, the only service is the whole server,
//! whose name is empty. These calls never reach the node, and are no [`Method`] of etcd's API.

use super::wire::AnswerPlace;
use super::{CallId, EtcdClient};
use crate::handlers::context::{Context, Question};
use crate::handlers::table::EtcdClients;
use raftkv_net::{ConnId, Net};
use raftkv_protocol::etcd::requests::requested_bytes;
use raftkv_protocol::etcd::{Code, Method, RpcStatus, next_message};
use raftkv_util::protobuf::put_number;
use std::collections::{BTreeMap, BTreeSet};

/// The longest request, which has only the name of a service.
const HEALTH_REQUEST_BYTES_MAX: usize = 1024;
/// The memory of a call besides its request.
const HEALTH_CALL_BYTES: usize = 128;

/// `HealthCheckResponse.ServingStatus`
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum ServingStatus {
    Serving = 1,
    NotServing = 2,
    ServiceUnknown = 3,
}

impl ServingStatus {
    fn of(is_healthy: bool) -> Self {
        if is_healthy { ServingStatus::Serving } else { ServingStatus::NotServing }
    }
}

#[derive(Debug)]
enum HealthCall {
    /// Its request has not arrived whole.
    Asking { is_watch: bool, body: Vec<u8> },
    /// A `Watch`, and what it was told last.
    Watching(ServingStatus),
}

/// The open calls of one connection.
#[derive(Debug, Default)]
pub(super) struct HealthCalls(BTreeMap<CallId, HealthCall>);

impl HealthCalls {
    /// Begins a call, if the path is one of this service.
    pub fn begin(&mut self, id: CallId, path: &str) -> bool {
        let is_watch = match path {
            "/grpc.health.v1.Health/Check" => false,
            "/grpc.health.v1.Health/Watch" => true,
            _ => return false,
        };
        self.0.insert(id, HealthCall::Asking { is_watch, body: Vec::new() });
        true
    }

    pub fn contains(&self, id: CallId) -> bool {
        self.0.contains_key(&id)
    }

    pub fn remove(&mut self, id: CallId) {
        self.0.remove(&id);
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// At most, in bytes.
    pub fn allocated_bytes(&self) -> usize {
        self.0.len() * (HEALTH_CALL_BYTES + HEALTH_REQUEST_BYTES_MAX)
    }
}

/// The connections that have had a `Watch`.
#[derive(Debug, Default)]
pub struct HealthWatchers {
    conns: BTreeSet<ConnId>,
    /// What all of them were told last, if that is the same.
    told: Option<ServingStatus>,
}

impl HealthWatchers {
    pub fn is_empty(&self) -> bool {
        self.conns.is_empty()
    }

    pub(super) fn forget(&mut self, conn: ConnId) {
        self.conns.remove(&conn);
    }
}

/// gRPC's framing is the same for every method.
fn place(call: CallId, is_first: bool) -> AnswerPlace {
    AnswerPlace { call, method: Method::Status, is_first }
}

fn response(status: ServingStatus) -> Vec<u8> {
    let mut message = Vec::new();
    put_number(&mut message, 1, status as u64);
    message
}

/// Whether the request is about the whole server. `None`: more of it has to arrive.
fn asks_for_server(body: &[u8], is_end: bool) -> Result<Option<bool>, RpcStatus> {
    match next_message(body, HEALTH_REQUEST_BYTES_MAX)? {
        Some((message, _)) => Ok(Some(requested_bytes(message)?.is_empty())),
        None if is_end => Err(RpcStatus::against_protocol("the call has no request message")),
        None => Ok(None),
    }
}

impl EtcdClient {
    /// Takes in a part of the body of a call.
    pub(super) fn take_health_data(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        bytes: &[u8],
        is_end: bool,
    ) {
        let Some(HealthCall::Asking { is_watch, body }) = self.health.0.get_mut(&id) else {
            return;
        };
        body.extend_from_slice(bytes);
        let is_watch = *is_watch;
        let status = match asks_for_server(body, is_end) {
            Ok(None) => return,
            Ok(Some(true)) => {
                Ok(ServingStatus::of(context.answer_about(&Question::IsUnhealthy, None).is_empty()))
            }
            Ok(Some(false)) if is_watch => Ok(ServingStatus::ServiceUnknown),
            Ok(Some(false)) => {
                Err(RpcStatus { code: Code::NotFound, message: "unknown service".into() })
            }
            Err(status) => Err(status),
        };
        self.health.remove(id);
        let status = match status {
            Ok(status) => status,
            Err(status) => return self.wire.end(place(id, true), &status, context.out),
        };
        self.wire.say(place(id, true), response(status), context.out);
        if !is_watch {
            return self.wire.end(place(id, false), &RpcStatus::OK, context.out);
        }
        self.health.0.insert(id, HealthCall::Watching(status));
        if status != ServingStatus::ServiceUnknown {
            let watchers = &mut context.shared.etcd.health_watchers;
            watchers.conns.insert(context.conn);
            watchers.told = watchers.told.filter(|told| *told == status);
        }
    }
}

impl HealthWatchers {
    /// Tells the watchers, if this is news to them.
    pub fn tell(
        &mut self,
        is_healthy: bool,
        clients: &mut EtcdClients<'_>,
        net: &mut Net,
        outbox_max: usize,
    ) {
        let status = ServingStatus::of(is_healthy);
        if self.told.replace(status) == Some(status) {
            return;
        }
        let outdated = ServingStatus::of(!is_healthy);
        for conn in &self.conns {
            let client = clients.get_mut(*conn);
            let Some((client, outbox)) = client.zip(net.outbox(*conn)) else { continue };
            for (id, call) in &mut client.health.0 {
                if matches!(call, HealthCall::Watching(told) if *told == outdated) {
                    *call = HealthCall::Watching(status);
                    client.wire.say(place(*id, false), response(status), outbox);
                }
            }
            client.push(*conn, net, outbox_max);
        }
    }
}
