//! `CLUSTER`, for clients of Redis Cluster. All nodes are one shard, which has every slot.

use super::prelude::*;

pub(super) const FAMILY: Family = Family { group: "cluster", reported_flags: &[], rows: ROWS };

#[rustfmt::skip]
const ROWS: &[Row] = &[
    command("cluster", at_least(1), NoScript, "@slow", &[],
        |args| query(ClusterQuery::Unsupported(start_of(args.value()?, SHOWN_BYTES_MAX).into_owned())))
        .doc("CLUSTER INFO|KEYSLOT|MYID|MYSHARDID|NODES|REPLICAS|SHARDS|SLOTS|HELP [argument]",
            "the nodes as one shard of a Redis Cluster")
        .differs("Needs [`--cluster-enabled`](#cluster-mode).")
        .with_subcommands(CLUSTER),
    command("asking", exactly(0), Anywhere, "@fast @connection", &[], |_| query(ClusterQuery::Asking))
        .doc("ASKING", "accepted in cluster mode, where any node takes any key"),
];

#[rustfmt::skip]
const CLUSTER: &[Row] = &[
    command("cluster|help", exactly(0), Anywhere, "@slow", &[], |_| local(Local::Subcommands("cluster")))
        .doc("CLUSTER HELP", "this list"),
    command("cluster|info", exactly(0), Anywhere, "@slow", &[], |_| query(ClusterQuery::Info))
        .doc("CLUSTER INFO", "the state of the cluster: ok if this node knows a leader"),
    command("cluster|keyslot", exactly(1), Anywhere, "@slow", &[], keyslot)
        .doc("CLUSTER KEYSLOT key", "the hash slot of a key"),
    command("cluster|myid", exactly(0), Anywhere, "@slow", &[], |_| query(ClusterQuery::MyId))
        .doc("CLUSTER MYID", "the id of this node"),
    command("cluster|myshardid", exactly(0), Anywhere, "@slow", &[], |_| query(ClusterQuery::MyShardId))
        .doc("CLUSTER MYSHARDID", "the id of the shard"),
    command("cluster|nodes", exactly(0), Anywhere, "@slow", &[], |_| query(ClusterQuery::Nodes))
        .doc("CLUSTER NODES", "a line for each node"),
    command("cluster|replicas", exactly(1), Anywhere, "@admin @slow @dangerous", &[], replicas)
        .doc("CLUSTER REPLICAS id", "the lines of the leader's followers"),
    command("cluster|shards", exactly(0), Anywhere, "@slow", &[], |_| query(ClusterQuery::Shards))
        .doc("CLUSTER SHARDS", "the shard with its slots and nodes"),
    command("cluster|slaves", exactly(1), Anywhere, "@admin @slow @dangerous", &[], replicas)
        .doc("CLUSTER SLAVES id", "the same as REPLICAS"),
    command("cluster|slots", exactly(0), Anywhere, "@slow", &[], |_| query(ClusterQuery::Slots))
        .doc("CLUSTER SLOTS", "the range of all slots with its nodes, the leader first"),
];

pub const HASH_SLOTS: u16 = 16384;

/// Clients that choose their mode by themselves look for this text.
pub const CLUSTER_MODE_IS_OFF: &str = "ERR This instance has cluster support disabled";

#[derive(Debug, PartialEq)]
pub enum ClusterQuery {
    Asking,
    Info,
    KeySlot(u16),
    MyId,
    MyShardId,
    Nodes,
    /// Of the node with this id.
    Replicas(String),
    Shards,
    Slots,
    /// With the name of the subcommand.
    Unsupported(String),
}

fn query(query: ClusterQuery) -> Parsed {
    local(Local::Cluster(query))
}

fn replicas(args: &mut Args<'_>) -> Parsed {
    query(ClusterQuery::Replicas(start_of(args.value()?, SHOWN_BYTES_MAX).into_owned()))
}

fn keyslot(args: &mut Args<'_>) -> Parsed {
    let key = args.value()?;
    args.limits.check_key(key.len()).map_err(|failure| format!("ERR {}", failure.message))?;
    query(ClusterQuery::KeySlot(hash_slot(key)))
}

/// By the Redis Cluster specification: CRC-16/XMODEM of the key, or of its hash tag.
pub fn hash_slot(key: &[u8]) -> u16 {
    let tag = || {
        let after = &key[key.iter().position(|byte| *byte == b'{')? + 1..];
        Some(&after[..after.iter().position(|byte| *byte == b'}')?]).filter(|tag| !tag.is_empty())
    };
    let shift = |crc: u16, _| if crc & 0x8000 == 0 { crc << 1 } else { (crc << 1) ^ 0x1021 };
    let add = |crc: u16, byte: &u8| (0..8).fold(crc ^ (u16::from(*byte) << 8), shift);
    tag().unwrap_or(key).iter().fold(0, add) % HASH_SLOTS
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn slots_are_those_of_redis() {
        for (key, slot) in [("123456789", 0x31c3), ("foo", 12182), ("{a}b", 15495), ("{}a", 10875)]
        {
            assert_eq!(hash_slot(key.as_bytes()), slot, "{key}");
        }
        assert_eq!(hash_slot(b"x}{{a}}{b}"), hash_slot(b"{a"));
    }
}
