//! For libraries that go straight to the leader: what Redis Sentinel answers, and `ROLE`. Every
//! node answers for the whole cluster, with the addresses that the members themselves have given:
//! names, which are looked up anew when a pod comes back elsewhere.
//!
//! The sentinel port also names the main ports of the master and of the replicas, because libraries
//! check there that a node has the role that they were told. Only its list of sentinels differs.

use super::info::{self, cpu_section, fields};
use super::{View, log_lines};
use crate::handlers::sentinel::master_names;
use raftkv_config::parse_host_port;
use raftkv_node::{DiskSpace, Node};
use raftkv_protocol::redis::SentinelQuery;
use raftkv_protocol::redis::resp::{
    Version, put_array, put_bulk, put_error, put_integer, put_map, put_simple,
};
use raftkv_raft::{Index, Member, NodeId, number, quorum};
use std::fmt;

/// The address of a member.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct MasterAddress {
    pub host: String,
    pub port: u16,
}

impl MasterAddress {
    fn parse(address: &str) -> Option<MasterAddress> {
        let (host, port) = parse_host_port(address).ok()?;
        Some(MasterAddress { host, port })
    }
}

/// As Sentinel's messages have it.
impl fmt::Display for MasterAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} {}", self.host, self.port)
    }
}

/// Names and values of an instance.
type InstanceFields = Vec<(String, String)>;

/// The address of the leader, if it is known.
pub fn leader_place(node: &Node) -> Option<MasterAddress> {
    let raft = node.raft();
    MasterAddress::parse(&raft.membership().members.get(&raft.leader()?)?.address)
}

impl View<'_> {
    pub(super) fn member_address(&self, id: NodeId, member: &Member) -> Option<MasterAddress> {
        MasterAddress::parse(&self.address_for_client(id, &member.address))
    }

    fn leader_address(&self) -> Option<MasterAddress> {
        let leader = self.node.raft().leader()?;
        self.member_address(leader, self.node.raft().membership().members.get(&leader)?)
    }

    pub(super) fn put_sentinel(&self, query: &SentinelQuery, version: Version, out: &mut Vec<u8>) {
        let names = master_names(&self.config.cluster);
        let known = |name: &[u8]| names.iter().find(|known| known.as_bytes() == name);
        match query {
            // As in Redis, also of a name that nobody knows.
            SentinelQuery::MasterAddress(name) => match self.leader_address() {
                Some(place) if known(name).is_some() => {
                    put_array(out, 2);
                    put_bulk(out, place.host.as_bytes());
                    put_bulk(out, place.port.to_string().as_bytes());
                }
                _ => put_no_array(out, version),
            },
            SentinelQuery::Masters => {
                let masters: Vec<InstanceFields> =
                    names.iter().map(|name| self.master_fields(name)).collect();
                put_instances(out, version, &masters);
            }
            SentinelQuery::MyId => {
                put_bulk(out, self.run_id(self.node.raft().id()).as_bytes());
            }
            SentinelQuery::Master(name)
            | SentinelQuery::Replicas(name)
            | SentinelQuery::Sentinels(name)
            | SentinelQuery::CheckQuorum(name) => match (known(name), query) {
                (None, _) => put_error(out, "ERR No such master with that name"),
                (Some(name), SentinelQuery::Master(_)) => {
                    put_fields(out, version, &self.master_fields(name));
                }
                (Some(_), SentinelQuery::Replicas(_)) => {
                    put_instances(out, version, &self.replicas());
                }
                (Some(_), SentinelQuery::Sentinels(_)) => {
                    put_instances(out, version, &self.sentinels());
                }
                (Some(_), _) => self.put_quorum(out),
            },
        }
    }

    /// 40 hexadecimal digits, as Redis has them: of a member and its data folder.
    pub fn run_id(&self, id: NodeId) -> String {
        format!("{:024x}{id:016x}", self.peers.identity().cluster_id)
    }

    /// Everybody but the leader, with the state of its connection to this node.
    fn others(&self) -> impl Iterator<Item = (NodeId, MasterAddress, bool)> {
        let node = self.node;
        let raft = node.raft();
        let members = raft.membership().members.iter();
        let others = members.filter(move |(id, _)| Some(**id) != raft.leader());
        others.filter_map(move |(id, member)| {
            let is_up = *id == raft.id() || node.is_connected(*id);
            Some((*id, self.member_address(*id, member)?, is_up))
        })
    }

    fn master_fields(&self, name: &str) -> InstanceFields {
        let raft = self.node.raft();
        let leader = self.leader_address();
        let flags = if leader.is_some() { "master" } else { "master,s_down,o_down" };
        let run_id = raft.leader().map_or(String::new(), |id| self.run_id(id));
        let membership = raft.membership();
        let mut fields = self.instance(name, &leader.unwrap_or_default(), run_id, flags);
        fields.extend(self::fields(&[
            ("info-refresh", &0),
            ("role-reported", &"master"),
            ("role-reported-time", &"0"),
            ("config-epoch", &raft.term()),
            ("num-slaves", &self.others().count()),
            ("num-other-sentinels", &self.count_other_sentinels()),
            ("quorum", &quorum::majority(membership.voter_count())),
            ("failover-timeout", &(self.config.election * 2).as_millis()),
            ("parallel-syncs", &membership.members.len()),
        ]));
        fields
    }

    /// What all instances have. Nothing is asked of them on purpose, so all times since then are 0.
    fn instance(
        &self,
        name: &str,
        place: &MasterAddress,
        run_id: String,
        flags: &str,
    ) -> InstanceFields {
        let mut instance = fields(&[
            ("name", &name),
            ("ip", &place.host),
            ("port", &place.port),
            ("runid", &run_id),
            ("flags", &flags),
        ]);
        instance.extend(fields(&[
            ("link-pending-commands", &0),
            ("link-refcount", &"1"),
            ("last-ping-sent", &0),
            ("last-ok-ping-reply", &0),
            ("last-ping-reply", &0),
            ("down-after-milliseconds", &self.config.election.as_millis()),
        ]));
        instance
    }

    /// Members do not report whether they serve. But they report a full disk, which stalls them, and a
    /// rebuild, for which searches wait.
    fn refuses_clients(&self, id: NodeId) -> bool {
        if id == self.node.raft().id() {
            return self.node.is_loading() || self.node.stands_back();
        }
        self.node.disk_of(id) == Some(DiskSpace::Full) || self.node.peer_stands_back(id)
    }

    fn replicas(&self) -> Vec<InstanceFields> {
        let master = self.leader_address();
        let matches = self.node.raft().match_indexes();
        let fields_of = |(id, place, is_up): (NodeId, MasterAddress, bool)| {
            let name = format!("{}:{}", place.host, place.port);
            let serves = is_up && !self.refuses_clients(id);
            let flags = if serves {
                "slave"
            } else if is_up {
                "slave,s_down"
            } else {
                "slave,s_down,disconnected"
            };
            let offset = self.offset_of(id, &matches);
            let has_link = serves && master.is_some();
            let master = master.clone().unwrap_or_default();
            let mut fields = self.instance(&name, &place, self.run_id(id), flags);
            fields.extend(self::fields(&[
                ("info-refresh", &0),
                ("role-reported", &"slave"),
                ("role-reported-time", &"0"),
                ("master-link-down-time", &"0"),
                ("master-link-status", &if has_link { "ok" } else { "err" }),
                ("master-host", &master.host),
                ("master-port", &master.port),
                ("slave-priority", &"100"),
                ("slave-repl-offset", &offset),
                ("replica-announced", &"1"),
            ]));
            fields
        };
        self.others().map(fields_of).collect()
    }

    /// How far a member's log is known to be that of the leader; only the leader knows it of others.
    pub(super) fn offset_of(&self, id: NodeId, matches: &[(NodeId, Index)]) -> Index {
        let node = self.node;
        match matches.iter().find(|(peer, _)| *peer == id) {
            Some((_, index)) => *index,
            None if id == node.raft().id() => node.machine().applied(),
            None => 0,
        }
    }

    /// Where another member answers as this port does. `None`: it has named no sentinel port.
    fn sentinel_address(&self, id: NodeId, member: &Member) -> Option<MasterAddress> {
        let mut address = self.member_address(id, member)?;
        if self.port.is_sentinel() {
            address.port = self.peers.traffic(number(id))?.sentinel_port?;
        }
        Some(address)
    }

    fn count_other_sentinels(&self) -> usize {
        match self.port.is_sentinel() {
            true => self.sentinels().len(),
            false => self.node.raft().membership().members.len().max(1) - 1,
        }
    }

    /// `INFO` at the sentinel port. It has no figure of the data or of their clients. `is_subscribed` is
    /// about the client that asks, which is not among the handlers meanwhile.
    pub(super) fn put_sentinel_info(
        &self,
        wanted: &[String],
        is_subscribed: bool,
        out: &mut Vec<u8>,
    ) {
        let (state, others) = (&self.handlers.sentinel, || self.handlers.sentinel_clients());
        let subscribers = others().filter(|(_, client)| client.is_subscribed()).count();
        let clients = fields(&[
            ("connected_clients", &(others().count() + 1)),
            ("maxclients", &self.config.connections_max),
            ("pubsub_clients", &(subscribers + usize::from(is_subscribed))),
        ]);
        let stats = fields(&[
            ("total_connections_received", &state.connections),
            ("total_commands_processed", &state.commands),
        ]);
        let sections = vec![
            ("Server", self.server_section()),
            ("Clients", clients),
            ("Stats", stats),
            ("CPU", cpu_section()),
            ("Sentinel", self.sentinel_section()),
        ];
        // Unlike a server, a sentinel sends a plain string in RESP3 too.
        put_bulk(out, info::text(&sections, wanted).as_bytes());
    }

    fn sentinel_section(&self) -> InstanceFields {
        let names = master_names(&self.config.cluster);
        let mut section = fields(&[
            ("sentinel_masters", &names.len()),
            ("sentinel_tilt", &0),
            ("sentinel_tilt_since_seconds", &-1),
            ("sentinel_running_scripts", &0),
            ("sentinel_scripts_queue_length", &0),
            ("sentinel_simulate_failure_flags", &0),
        ]);
        let leader = self.leader_address();
        let status = if leader.is_some() { "ok" } else { "odown" };
        let MasterAddress { host, port } = leader.unwrap_or_default();
        let (replicas, sentinels) = (self.others().count(), self.count_other_sentinels() + 1);
        let state = format!(
            "status={status},address={host}:{port},slaves={replicas},sentinels={sentinels}"
        );
        for (at, name) in names.iter().enumerate() {
            section.push((format!("master{at}"), format!("name={name},{state}")));
        }
        section
    }

    /// Every other member: each answers as this one does.
    fn sentinels(&self) -> Vec<InstanceFields> {
        let node = self.node;
        let members = node.raft().membership().members.iter();
        let others = members.filter(|(id, _)| **id != node.raft().id());
        let fields_of = |(id, member): (&NodeId, &Member)| {
            let place = self.sentinel_address(*id, member)?;
            let flags = if node.is_connected(*id) { "sentinel" } else { "sentinel,s_down" };
            let run_id = self.run_id(*id);
            let mut fields = self.instance(&run_id.clone(), &place, run_id, flags);
            fields.extend(self::fields(&[
                ("last-hello-message", &"0"),
                ("voted-leader", &"?"),
                ("voted-leader-epoch", &"0"),
                ("info-refresh", &0),
            ]));
            Some(fields)
        };
        others.filter_map(fields_of).collect()
    }

    fn put_quorum(&self, out: &mut Vec<u8>) {
        let node = self.node;
        let membership = node.raft().membership();
        let is_there = |id: &NodeId| *id == node.raft().id() || node.is_connected(*id);
        let voters = membership.members.iter().filter(|(_, member)| member.is_voter);
        let usable = voters.filter(|(id, _)| is_there(id)).count();
        let needed = quorum::majority(membership.voter_count());
        if usable >= needed && needed > 0 {
            let text = format!(
                "OK {usable} usable Sentinels. Quorum and failover authorization can be reached"
            );
            return put_simple(out, &text);
        }
        let waits = log_lines::waits_for(self.config, node, self.peers)
            .map_or(String::new(), |what| format!("; it waits {what}"));
        let text = format!(
            "NOQUORUM {usable} usable Sentinels. Not enough available Sentinels to reach the majority \
             of {needed}{waits}"
        );
        put_error(out, &text);
    }

    /// `ROLE` for a client that takes this node for a sentinel.
    pub(super) fn put_sentinel_role(&self, out: &mut Vec<u8>) {
        let names = master_names(&self.config.cluster);
        put_array(out, 2);
        put_bulk(out, b"sentinel");
        put_array(out, names.len());
        names.iter().for_each(|name| put_bulk(out, name.as_bytes()));
    }

    /// `ROLE`: a leader's followers with how far they are, or where the leader is.
    pub(super) fn put_role(&self, out: &mut Vec<u8>) {
        let node = self.node;
        let applied = node.machine().applied() as i64;
        if node.raft().is_leader() {
            let matches = node.raft().match_indexes();
            let others: Vec<_> = self.others().filter(|(_, _, is_up)| *is_up).collect();
            put_array(out, 3);
            put_bulk(out, b"master");
            put_integer(out, applied);
            put_array(out, others.len());
            for (id, place, _) in others {
                put_array(out, 3);
                put_bulk(out, place.host.as_bytes());
                put_bulk(out, place.port.to_string().as_bytes());
                put_bulk(out, self.offset_of(id, &matches).to_string().as_bytes());
            }
            return;
        }
        let place = self.leader_address().unwrap_or_default();
        put_array(out, 5);
        put_bulk(out, b"slave");
        put_bulk(out, place.host.as_bytes());
        put_integer(out, i64::from(place.port));
        put_bulk(out, if self.is_linked() { b"connected" } else { b"connect" });
        put_integer(out, applied);
    }

    fn is_linked(&self) -> bool {
        let node = self.node;
        node.raft().leader().is_some_and(|leader| node.is_connected(leader))
    }

    /// Redis's section of `INFO`: some libraries look there for the role.
    pub fn replication_section(&self) -> InstanceFields {
        let mut section = self.role_fields();
        section.extend(fields(&[
            // Offsets can be compared where this is the same.
            ("master_replid", &format_args!("{:040x}", self.node.raft().membership().cluster_id)),
            ("master_repl_offset", &self.node.machine().applied()),
            // Without `PSYNC`, there is no second history and no backlog.
            ("second_repl_offset", &-1),
            ("repl_backlog_active", &0),
            ("repl_backlog_size", &0),
            ("repl_backlog_first_byte_offset", &0),
            ("repl_backlog_histlen", &0),
        ]));
        section
    }

    fn role_fields(&self) -> InstanceFields {
        if self.port.is_standalone() {
            return fields(&[("role", &"master"), ("connected_slaves", &0)]);
        }
        let node = self.node;
        if node.raft().is_leader() {
            let matches = node.raft().match_indexes();
            let others: Vec<_> = self.others().filter(|(_, _, is_up)| *is_up).collect();
            let mut section = fields(&[("role", &"master"), ("connected_slaves", &others.len())]);
            for (at, (id, MasterAddress { host, port }, _)) in others.into_iter().enumerate() {
                let offset = self.offset_of(id, &matches);
                let text = format!("ip={host},port={port},state=online,offset={offset},lag=0");
                section.push((format!("slave{at}"), text));
            }
            return section;
        }
        let MasterAddress { host, port } = self.leader_address().unwrap_or_default();
        let link = if self.is_linked() { "up" } else { "down" };
        fields(&[
            ("role", &"slave"),
            ("master_host", &host),
            ("master_port", &port),
            ("master_link_status", &link),
            ("slave_read_repl_offset", &node.raft().log().last().index),
            ("slave_repl_offset", &node.machine().applied()),
            ("slave_priority", &100),
            // Any node takes writes, and passes them on.
            ("slave_read_only", &"0"),
            ("replica_announced", &1),
            ("connected_slaves", &0),
        ])
    }
}

fn put_no_array(out: &mut Vec<u8>, version: Version) {
    out.extend_from_slice(match version {
        Version::Resp2 => b"*-1\r\n",
        Version::Resp3 => b"_\r\n",
    });
}

fn put_instances(out: &mut Vec<u8>, version: Version, instances: &[InstanceFields]) {
    put_array(out, instances.len());
    instances.iter().for_each(|fields| put_fields(out, version, fields));
}

fn put_fields(out: &mut Vec<u8>, version: Version, fields: &InstanceFields) {
    put_map(out, version, fields.len());
    for (name, value) in fields {
        put_bulk(out, name.as_bytes());
        put_bulk(out, value.as_bytes());
    }
}
