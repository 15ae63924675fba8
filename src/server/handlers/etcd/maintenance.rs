//! Calls about the cluster and this node. What etcd's operators do by hand, a node does by itself, so
//! some calls have nothing to do.

use super::{CallId, DispatchResult, Dispatched, EtcdClient, hashes};
use crate::handlers::context::{Context, Question};
use raftkv_config::parse_host_port;
use raftkv_kv::{MemberRequest, Request};
use raftkv_net::tls::TlsMode;
use raftkv_node::Node;
use raftkv_protocol::acl;
use raftkv_protocol::etcd::answers::{self, EtcdMember, StatusAnswer};
use raftkv_protocol::etcd::requests::{self, AlarmRequest};
use raftkv_protocol::etcd::{self, Method, RpcStatus};
use raftkv_raft::{Member, NodeId};
use raftkv_util::protobuf::put_bytes;

/// The version of etcd whose API this is. Clients decide by it what they may ask:
///
/// - kubeadm's preflight check needs 3.5.24.
/// - From 3.5.13 on, kube-apiserver requests watch progress and serves consistent lists from its cache.
/// - clientv3 with `RejectOldCluster` needs its own minor version or the one before.
/// - Patroni and APISIX use the `/v3` gateway from cluster version 3.4 on.
pub const ETCD_VERSION: &str = "3.6.14";
/// etcd gives the versions of its cluster and of its storage without a patch level.
pub const ETCD_CLUSTER_VERSION: &str = "3.6.0";

/// What the URLs of members depend on, for one connection.
#[derive(Debug, Default)]
pub(super) struct MemberUrls {
    /// Where the client finds this node again.
    own_address: String,
    peers_have_tls: bool,
    /// Clients such as Patroni replace their endpoints by the members' URLs. So each gets the scheme
    /// that it speaks: while a cluster gets or loses TLS, it may not know the other one.
    client_has_tls: bool,
}

impl MemberUrls {
    pub fn of(context: &Context<'_>) -> Self {
        let peers = context.config.tls.as_ref().map(|tls| tls.peers);
        let peers_have_tls = peers.is_some_and(|mode| mode != TlsMode::Off);
        let own_address = context.answer_about(&Question::OwnAddress, None);
        let own_address = String::from_utf8_lossy(&own_address).into_owned();
        MemberUrls { own_address, peers_have_tls, client_has_tls: context.is_encrypted }
    }

    /// A request says which host and port its client has dialled. Unlike the address of the socket,
    /// those are also right behind a container's published port.
    pub fn note_authority(&mut self, context: &Context<'_>, authority: &str) {
        let is_address = || {
            let has_port = |(_, port)| authority.ends_with(&format!(":{port}"));
            parse_host_port(authority).is_ok_and(has_port)
        };
        if context.shared.is_address_guessed && authority != self.own_address && is_address() {
            authority.clone_into(&mut self.own_address);
        }
    }
}

impl EtcdClient {
    pub(super) fn maintain(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        method: Method,
        message: &[u8],
    ) -> DispatchResult {
        self.may_maintain(context, id, method, message)?;
        let mut answer = context.header_only();
        match method {
            // Space is used again by itself. This answer has no header.
            Method::Defragment => answer.clear(),
            Method::Alarm => match AlarmRequest::read(message)? {
                AlarmRequest::List { of_space: true } => {
                    let members = context.node.members_without_room();
                    members.for_each(|id| answers::put_alarm(&mut answer, id));
                }
                // They end when there is room again.
                AlarmRequest::List { .. } | AlarmRequest::End => {}
                AlarmRequest::Begin => return Err(RpcStatus::unimplemented("to raise an alarm")),
            },
            Method::MemberList if requests::requested_number(message)? != 0 => {
                return self.dispatch_later(context, id, message);
            }
            Method::MemberList => put_members(context.node, &self.urls, 2, &mut answer),
            Method::MemberAdd => return self.add_member(context, id, message, answer),
            Method::MemberUpdate => {
                check_new_address(context, message)?;
                put_members(context.node, &self.urls, 2, &mut answer);
            }
            Method::Status => put_status(context, &mut answer),
            Method::HashKv => {
                let revision = match requests::requested_number(message)? as i64 {
                    ..=0 => context.newest_revision(),
                    revision => revision as u64,
                };
                return context.shared.etcd.hashes.begin(context.conn, id, revision);
            }
            Method::Hash => {
                answers::put_hash(
                    &mut answer,
                    hashes::folded(context.node.machine().digest()),
                    context.node.machine().store().compact_revision(),
                    context.newest_revision(),
                );
            }
            Method::MemberRemove | Method::MemberPromote | Method::MoveLeader => {
                let wanted = requests::requested_number(message)?;
                let request = Request::Member(member_request(context, method, wanted)?);
                return self.ask_node(context, id, 0, request);
            }
            Method::Snapshot => return self.begin_snapshot(context, id),
            _ => return Err(RpcStatus::unimplemented("this call")),
        }
        Ok(Dispatched::Answered(answer))
    }

    /// Every user may see members, status and alarms, but nobody without a name. The rest is for those
    /// who may change the members.
    fn may_maintain(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        method: Method,
        message: &[u8],
    ) -> Result<(), RpcStatus> {
        let is_for_all = match method {
            Method::Defragment | Method::Hash | Method::HashKv | Method::MemberUpdate => false,
            Method::Alarm => matches!(AlarmRequest::read(message)?, AlarmRequest::List { .. }),
            _ => true,
        };
        let change = Request::Member(MemberRequest::Add { name: String::new() });
        self.check_user(context, id, |user, _| match is_for_all {
            true => Ok(()),
            false => acl::check_request(user, &change),
        })
    }

    /// Nodes join by themselves, so there is nothing to prepare. If an operator has to admit them, the
    /// node must wait already.
    fn add_member(
        &mut self,
        context: &mut Context<'_>,
        id: CallId,
        message: &[u8],
        mut answer: Vec<u8>,
    ) -> DispatchResult {
        let address = requests::peer_address(message, 1)?;
        let members = &context.node.raft().membership().members;
        if members.values().any(|member| member.address == address) {
            return Err(RpcStatus::PEER_URL_EXISTS);
        }
        let waiting = context.node.waiting_at(address).map(|peer| (peer.id, peer.name.clone()));
        let (new, name) = waiting.unwrap_or_default();
        let request = Request::Member(MemberRequest::Add { name });
        if context.config.auto_members {
            self.may(context, id, &request)?;
            const IS_LEARNER: u64 = 2;
            let is_learner = etcd::number_in(message, IS_LEARNER) != 0;
            put_new_member(context.node, &self.urls, (new, address, is_learner), &mut answer);
            return Ok(Dispatched::Answered(answer));
        }
        if new == 0 {
            let what = format!("no node at {address} waits to join: start it first, then add it");
            return Err(RpcStatus::refused(what));
        }
        self.ask_node(context, id, new, request)
    }
}

fn member_request(
    context: &Context<'_>,
    method: Method,
    id: NodeId,
) -> Result<MemberRequest, RpcStatus> {
    let members = &context.node.raft().membership().members;
    let member = members.get(&id).ok_or(match method {
        Method::MoveLeader => RpcStatus::BAD_TRANSFEREE,
        _ => RpcStatus::MEMBER_NOT_FOUND,
    })?;
    let name = member.name.clone();
    Ok(match method {
        Method::MemberRemove => MemberRequest::Remove { name },
        Method::MemberPromote => MemberRequest::Promote { name },
        _ => MemberRequest::Transfer { to: Some(name) },
    })
}

/// A member has the address with which it has joined.
fn check_new_address(context: &Context<'_>, message: &[u8]) -> Result<(), RpcStatus> {
    let members = &context.node.raft().membership().members;
    let member = members.get(&requests::requested_number(message)?);
    let Member { name, address, .. } = member.ok_or(RpcStatus::MEMBER_NOT_FOUND)?;
    if requests::peer_address(message, 2)? == address {
        return Ok(());
    }
    Err(RpcStatus::refused(format!(
        "{name} stays at {address}: nothing was done. To move it, restart it with its data and \
             the new address in --peers or --advertise; the list of members follows"
    )))
}

fn put_status(context: &Context<'_>, out: &mut Vec<u8>) {
    let raft = context.node.raft();
    // In the words of etcd.
    let no_leader = raft.leader().is_none().then(|| "etcdserver: no leader".to_owned());
    let alarms = context.node.members_without_room();
    let alarms = alarms.map(|id| format!("memberID:{id} alarm:NOSPACE"));
    let errors: Vec<String> = no_leader.into_iter().chain(alarms).collect();
    let store = context.node.machine().store();
    let bytes = store.stored_bytes() as u64;
    StatusAnswer {
        version: ETCD_VERSION,
        db_bytes: bytes,
        db_bytes_in_use: bytes,
        db_bytes_max: context.node.maxmemory().unwrap_or(0) as u64,
        leader: raft.leader().unwrap_or(0),
        commit_index: raft.commit_index(),
        applied_index: context.node.machine().applied(),
        term: raft.term(),
        errors: &errors,
        is_learner: !raft.membership().is_voter(raft.id()),
    }
    .put(out);
    const STORAGE_VERSION: u64 = 11;
    put_bytes(out, STORAGE_VERSION, ETCD_CLUSTER_VERSION.as_bytes());
}

/// The answer to MemberAdd: the new member, and all of them.
pub(super) fn put_new_member(
    node: &Node,
    urls: &MemberUrls,
    (id, address, is_learner): (NodeId, &str, bool),
    out: &mut Vec<u8>,
) {
    let members = &node.raft().membership().members;
    let address = members.get(&id).map_or(address, |member| &member.address);
    let url = &url_of(address, urls.peers_have_tls);
    let new = EtcdMember { id, name: "", peer_url: url, client_url: "", is_learner };
    new.put(2, out);
    put_members(node, urls, 3, out);
    if !members.contains_key(&id) {
        new.put(3, out);
    }
}

fn url_of(address: &str, has_tls: bool) -> String {
    format!("{}://{address}", if has_tls { "https" } else { "http" })
}

/// `field`: their place in the answer.
pub(super) fn put_members(node: &Node, urls: &MemberUrls, field: u64, out: &mut Vec<u8>) {
    for (id, member) in &node.raft().membership().members {
        let peer_url = &url_of(&member.address, urls.peers_have_tls);
        let address = if *id == node.raft().id() { &urls.own_address } else { &member.address };
        let client_url = &url_of(address, urls.client_has_tls);
        let is_learner = !member.is_voter;
        let member = EtcdMember { id: *id, name: &member.name, peer_url, client_url, is_learner };
        member.put(field, out);
    }
}
