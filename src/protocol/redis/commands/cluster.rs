//! `RAFT`: the members of the cluster and its leader, and changes of both.

use super::{Shape, TextCommand, start_of, unknown_subcommand, wrong_number};
use crate::kv::{FeatureLevel, MemberRequest, Request};
use crate::util::payload::NAME_BYTES_MAX;

/// Questions that any node answers itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RaftQuery {
    Status,
    Leader,
    Members,
    Cluster,
    /// Continue only if this cluster has this id from its founding.
    Expect(u64),
    Help,
}

/// The subcommands in lower case, with usage and summary.
const SUBCOMMANDS: [(&str, &str, &str); 10] = [
    ("status", "RAFT STATUS", "names and values: the section Raft of INFO"),
    ("leader", "RAFT LEADER", "name and address of the leader, or nothing"),
    ("members", "RAFT MEMBERS", "all nodes, as this one sees them"),
    (
        "cluster",
        "RAFT CLUSTER [id]",
        "the id of the cluster; with an id: close if it is another one",
    ),
    ("transfer", "RAFT TRANSFER [name]", "let another voter lead"),
    ("add", "RAFT ADD name", "add a waiting node as a learner"),
    ("promote", "RAFT PROMOTE name", "make a voter of a learner that has caught up"),
    ("remove", "RAFT REMOVE name", "remove a member"),
    ("level", "RAFT LEVEL version", "let the cluster use what this version of the protocol has"),
    ("help", "RAFT HELP", "this list"),
];

pub(super) fn raft(args: &[&[u8]]) -> Result<TextCommand, String> {
    let (subcommand, args) = args.split_first().expect("its row asks for an argument");
    let name = String::from_utf8_lossy(subcommand).to_ascii_lowercase();
    let query = |query| Ok(TextCommand::Raft(query));
    let change =
        |request| Ok(TextCommand::Ask { request: Request::Member(request), shape: Shape::Plain });
    match (name.as_str(), args) {
        ("status", []) => query(RaftQuery::Status),
        ("leader", []) => query(RaftQuery::Leader),
        ("members", []) => query(RaftQuery::Members),
        ("cluster", []) => query(RaftQuery::Cluster),
        ("cluster", [id]) => query(RaftQuery::Expect(cluster_id(id)?)),
        ("help", []) => query(RaftQuery::Help),
        ("transfer", []) => change(MemberRequest::Transfer { to: None }),
        ("transfer", [to]) => change(MemberRequest::Transfer { to: Some(member_name(to)?) }),
        ("add", [name]) => change(MemberRequest::Add { name: member_name(name)? }),
        ("promote", [name]) => change(MemberRequest::Promote { name: member_name(name)? }),
        ("remove", [name]) => change(MemberRequest::Remove { name: member_name(name)? }),
        ("level", [level]) => change(MemberRequest::Level { level: feature_level(level)? }),
        (name, _) if SUBCOMMANDS.iter().any(|(known, ..)| *known == name) => {
            Err(wrong_number(&format!("raft|{name}")))
        }
        _ => Err(unknown_subcommand("RAFT", subcommand)),
    }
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

/// `RAFT HELP`.
pub fn raft_help() -> String {
    let width = SUBCOMMANDS.iter().map(|(_, usage, _)| usage.len()).max().unwrap_or(0);
    let line = |(_, usage, what): &(&str, &str, &str)| format!("{usage:width$}  {what}\n");
    SUBCOMMANDS.iter().map(line).collect()
}
