//! `RAFT`, which shows and changes the members and the leader, and the commands with which Redis
//! libraries find the leader.

use super::prelude::*;
use raftkv_kv::{FeatureLevel, MemberRequest, Request};
use raftkv_raft::payload::NAME_BYTES_MAX;

pub(super) const FAMILY: Family = Family { group: "server", reported_flags: &[], rows: ROWS };

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("raft", at_least(1), NoScript, "@slow", &[], unknown_subcommand)
        .doc("RAFT STATUS|LEADER|MEMBERS|CLUSTER|TRANSFER|ADD|PROMOTE|REMOVE|LEVEL|HELP [name]",
            "the members of the cluster and its leader, and changes of both")
        .differs("Not in Redis. The first four tell what this node knows (`CLUSTER`: \
            [below](#one-cluster-or-another)). The others are passed on to the leader, like `cltraft \
            member` and `cltraft transfer`. `TRANSFER` needs no name, and `LEVEL` [a \
            number](docs/guides/upgrades.md).")
        .with_subcommands(RAFT),
    command("role", exactly(0), NoScript, "@admin @fast @dangerous", &[], |_| local(Local::Role))
        .doc("ROLE", "whether this node leads")
        .differs("A leader is a `master`, and offsets are log indices. While no leader is known, its \
            host is empty."),
    command("sentinel", between(1, 2), NoScript, "@slow", &[], unknown_subcommand)
        .doc("SENTINEL MASTERS|MASTER|REPLICAS|SENTINELS|GET-MASTER-ADDR-BY-NAME|CKQUORUM|MYID [name]",
            "the leader and the other nodes")
        .differs("[Below](#sentinel).")
        .with_subcommands(SENTINEL),
];

#[rustfmt::skip]
const RAFT: &[Row] = &[
    command("raft|status", exactly(0), NoScript, "@slow", &[], |_| local(Local::Raft(RaftQuery::Status)))
        .doc("RAFT STATUS", "names and values: the section Raft of INFO"),
    command("raft|leader", exactly(0), NoScript, "@slow", &[], |_| local(Local::Raft(RaftQuery::Leader)))
        .doc("RAFT LEADER", "name and address of the leader, or nothing"),
    command("raft|members", exactly(0), NoScript, "@slow", &[],
        |_| local(Local::Raft(RaftQuery::Members)))
        .doc("RAFT MEMBERS", "all nodes, as this one sees them"),
    command("raft|cluster", between(0, 1), NoScript, "@slow", &[], cluster)
        .doc("RAFT CLUSTER [id]", "the id of the cluster; with an id: close if it is another one"),
    command("raft|transfer", between(0, 1), TopLevel, "@admin @slow @dangerous", &[], transfer)
        .doc("RAFT TRANSFER [name]", "let another voter lead"),
    command("raft|add", exactly(1), TopLevel, "@admin @slow @dangerous", &[],
        |args| change(MemberRequest::Add { name: member_name(args.value()?)? }))
        .doc("RAFT ADD name", "add a waiting node as a learner"),
    command("raft|promote", exactly(1), TopLevel, "@admin @slow @dangerous", &[],
        |args| change(MemberRequest::Promote { name: member_name(args.value()?)? }))
        .doc("RAFT PROMOTE name", "make a voter of a learner that has caught up"),
    command("raft|remove", exactly(1), TopLevel, "@admin @slow @dangerous", &[],
        |args| change(MemberRequest::Remove { name: member_name(args.value()?)? }))
        .doc("RAFT REMOVE name", "remove a member"),
    command("raft|level", exactly(1), TopLevel, "@admin @slow @dangerous", &[],
        |args| change(MemberRequest::Level { level: feature_level(args.value()?)? }))
        .doc("RAFT LEVEL version", "let the cluster use what this version of the protocol has"),
    command("raft|help", exactly(0), NoScript, "@slow", &[], |_| local(Local::Raft(RaftQuery::Help)))
        .doc("RAFT HELP", "this list"),
];

#[rustfmt::skip]
const SENTINEL: &[Row] = &[
    command("sentinel|masters", exactly(0), NoScript, "@slow", &[],
        |_| local(Local::Sentinel(SentinelQuery::Masters)))
        .doc("SENTINEL MASTERS", "the leader, under each name of the master"),
    command("sentinel|master", exactly(1), NoScript, "@slow", &[],
        |args| about_master(args, SentinelQuery::Master))
        .doc("SENTINEL MASTER name", "the leader"),
    command("sentinel|replicas", exactly(1), NoScript, "@slow", &[],
        |args| about_master(args, SentinelQuery::Replicas))
        .doc("SENTINEL REPLICAS name", "the nodes that do not lead"),
    command("sentinel|slaves", exactly(1), NoScript, "@slow", &[],
        |args| about_master(args, SentinelQuery::Replicas))
        .doc("SENTINEL SLAVES name", "the same as REPLICAS"),
    command("sentinel|sentinels", exactly(1), NoScript, "@slow", &[],
        |args| about_master(args, SentinelQuery::Sentinels))
        .doc("SENTINEL SENTINELS name", "the other nodes"),
    command("sentinel|get-master-addr-by-name", exactly(1), NoScript, "@slow", &[],
        |args| about_master(args, SentinelQuery::MasterAddress))
        .doc("SENTINEL GET-MASTER-ADDR-BY-NAME name", "host and port of the leader"),
    command("sentinel|ckquorum", exactly(1), NoScript, "@slow", &[],
        |args| about_master(args, SentinelQuery::CheckQuorum))
        .doc("SENTINEL CKQUORUM name", "whether there is a majority"),
    command("sentinel|myid", exactly(0), NoScript, "@slow", &[],
        |_| local(Local::Sentinel(SentinelQuery::MyId)))
        .doc("SENTINEL MYID", "the id of this node"),
];

/// Questions that any node answers itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RaftQuery {
    Status,
    Leader,
    Members,
    Cluster,
    /// Continue only if this cluster was bootstrapped with this id.
    Expect(u64),
    Help,
}

/// The subcommands of `SENTINEL`. Names are those of a master.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum SentinelQuery {
    MasterAddress(Vec<u8>),
    Masters,
    Master(Vec<u8>),
    Replicas(Vec<u8>),
    Sentinels(Vec<u8>),
    CheckQuorum(Vec<u8>),
    MyId,
}

fn change(request: MemberRequest) -> Parsed {
    ask(Request::Member(request), Shape::Plain)
}

fn cluster(args: &mut Args<'_>) -> Parsed {
    let expected = args.optional().map(cluster_id).transpose()?;
    local(Local::Raft(expected.map_or(RaftQuery::Cluster, RaftQuery::Expect)))
}

fn transfer(args: &mut Args<'_>) -> Parsed {
    change(MemberRequest::Transfer { to: args.optional().map(member_name).transpose()? })
}

fn about_master(args: &mut Args<'_>, query: fn(Vec<u8>) -> SentinelQuery) -> Parsed {
    let [name] = args.take()?;
    local(Local::Sentinel(query(name.to_vec())))
}

fn cluster_id(text: &[u8]) -> Result<u64, String> {
    let text = std::str::from_utf8(text).ok();
    let id = text.and_then(|text| u64::from_str_radix(text, 16).ok());
    id.ok_or_else(|| "ERR the id of a cluster has 16 hexadecimal digits".to_owned())
}

fn feature_level(text: &[u8]) -> Result<FeatureLevel, String> {
    let level = std::str::from_utf8(text).ok().and_then(|text| text.parse().ok());
    level.ok_or_else(|| "ERR a level is a version of the protocol, such as 4".to_owned())
}

/// This node checks the name, because the leader would close the connection after a malformed request.
fn member_name(name: &[u8]) -> Result<String, String> {
    if name.is_empty() || name.len() > NAME_BYTES_MAX {
        let length = name.len();
        return Err(format!(
            "ERR a member's name has 1 to {NAME_BYTES_MAX} bytes, not {length}; nothing was done"
        ));
    }
    String::from_utf8(name.to_vec()).map_err(|_| {
        let shown = start_of(name, NAME_BYTES_MAX);
        format!("ERR the name {shown} is not UTF-8; nothing was done")
    })
}

/// The reply to `RAFT HELP`.
pub fn raft_help() -> String {
    crate::redis::help::lines(&RAFT.iter().collect::<Vec<_>>())
}
