//! `SENTINEL` at the sentinel port.
//!
//! Raft elects the leader and knows the members, so nothing here reconfigures a sentinel. Nor does a
//! client without the password of the data get to move the leader.

use crate::handlers::context::{Context, Question};
use raftkv_kv::glob;
use raftkv_kv::redis::args::{SHOWN_BYTES_MAX, start_of, wrong_number};
use raftkv_protocol::redis::resp::{self, Version};
use raftkv_protocol::redis::{CHANNEL_BYTES_MAX, SentinelQuery};

const HELP: &[&str] = &[
    "SENTINEL <subcommand> [<arg> [value] [opt] ...]. Subcommands are:",
    "CKQUORUM <master-name>",
    "    Check whether a majority of the voters is reachable.",
    "FLUSHCONFIG",
    "    Accepted, without effect.",
    "GET-MASTER-ADDR-BY-NAME <master-name>",
    "    Return the host and the main port of the leader.",
    "IS-MASTER-DOWN-BY-ADDR <ip> <port> <current-epoch> <runid>",
    "    Return whether this node knows no leader. It never votes here.",
    "MASTER <master-name>",
    "    Show the leader.",
    "MASTERS",
    "    Show the leader under each name of the master.",
    "MYID",
    "    Return the id of this node.",
    "PENDING-SCRIPTS",
    "    Return an empty list.",
    "REPLICAS <master-name>",
    "    Show the nodes that do not lead.",
    "RESET <pattern>",
    "    Accepted, without effect. Return the number of names that match.",
    "SENTINELS <master-name>",
    "    Show the other nodes that have a sentinel port.",
    "HELP",
    "    Print this help.",
];

const NO_FAILOVER: &str = "ERR a sentinel of raftkv does not change the leader; nothing was done. \
    Send RAFT TRANSFER to the main port";
const NO_CONFIGURATION: &str = "ERR a sentinel of raftkv has no configuration or cache of its own; \
    nothing was done. RAFT at the main port shows and changes the members";

/// The master's name in every tutorial. The cluster's own name means the same.
const USUAL_NAME: &str = "mymaster";

/// The names under which clients find the leader: that of the cluster, and the usual one.
pub fn master_names(cluster: &str) -> Vec<String> {
    let mut names = vec![cluster.to_string()];
    if cluster != USUAL_NAME {
        names.push(USUAL_NAME.to_string());
    }
    names
}

/// Whether the reply to this command has the master's address.
pub(super) fn asks_for_master(words: &[&[u8]]) -> bool {
    const SUBCOMMANDS: [&str; 6] = [
        "get-master-addr-by-name",
        "get-primary-addr-by-name",
        "master",
        "masters",
        "primary",
        "primaries",
    ];
    let [command, subcommand, ..] = words else { return false };
    command.eq_ignore_ascii_case(b"sentinel")
        && SUBCOMMANDS.iter().any(|it| subcommand.eq_ignore_ascii_case(it.as_bytes()))
}

/// `words` begins with the subcommand.
pub(super) fn answer(
    context: &Context<'_>,
    words: &[&[u8]],
    version: Version,
    out: &mut Vec<u8>,
) -> Result<(), String> {
    let (word, args) = words.split_first().ok_or_else(|| wrong_number("sentinel"))?;
    let word = start_of(word, SHOWN_BYTES_MAX);
    let subcommand = word.to_ascii_lowercase();
    let expect_arguments = |count: usize| match args.len() == count {
        true => Ok(()),
        false => Err(wrong_number(&format!("sentinel|{subcommand}"))),
    };
    let name = || expect_arguments(1).map(|()| args[0].to_vec());
    // Valkey also says primary for master.
    let query = match subcommand.as_str() {
        "masters" | "primaries" => expect_arguments(0).map(|()| SentinelQuery::Masters)?,
        "master" | "primary" => SentinelQuery::Master(name()?),
        "get-master-addr-by-name" | "get-primary-addr-by-name" => {
            SentinelQuery::MasterAddress(name()?)
        }
        "replicas" | "slaves" => SentinelQuery::Replicas(name()?),
        "sentinels" => SentinelQuery::Sentinels(name()?),
        "ckquorum" => SentinelQuery::CheckQuorum(name()?),
        "myid" => expect_arguments(0).map(|()| SentinelQuery::MyId)?,
        "help" => return expect_arguments(0).map(|()| resp::put_lines(out, HELP)),
        "flushconfig" => return expect_arguments(0).map(|()| resp::put_simple(out, "OK")),
        "pending-scripts" => return expect_arguments(0).map(|()| resp::put_array(out, 0)),
        "reset" => return name().map(|pattern| put_matching_masters(context, &pattern, out)),
        "is-master-down-by-addr" | "is-primary-down-by-addr" => {
            return expect_arguments(4).map(|()| put_is_master_down(context, out));
        }
        "failover" => return Err(NO_FAILOVER.to_owned()),
        "config" | "debug" | "info-cache" | "monitor" | "remove" | "set" | "simulate-failure" => {
            return Err(NO_CONFIGURATION.to_owned());
        }
        _ => return Err(format!("ERR unknown subcommand '{word}'. Try SENTINEL HELP.")),
    };
    *out = context.answer_in(version, &Question::Sentinel(&query), None);
    Ok(())
}

/// Tools send `SENTINEL RESET` to make a sentinel forget removed nodes, which a node does by itself.
fn put_matching_masters(context: &Context<'_>, pattern: &[u8], out: &mut Vec<u8>) {
    let names = master_names(&context.config.cluster);
    let matches = |name: &&String| {
        pattern.len() <= CHANNEL_BYTES_MAX && glob::matches(pattern, name.as_bytes())
    };
    resp::put_integer(out, names.iter().filter(matches).count() as i64);
}

/// The state of the master, and no vote for the leader of a failover.
fn put_is_master_down(context: &Context<'_>, out: &mut Vec<u8>) {
    resp::put_array(out, 3);
    resp::put_integer(out, context.node.raft().leader().is_none().into());
    resp::put_bulk(out, b"*");
    resp::put_integer(out, 0);
}
