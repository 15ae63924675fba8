//! The servers that have the keys of a source: one Redis, or the masters of a Redis Cluster.
//!
//! The named node only tells where the masters are, because its view may be old. Each master says itself
//! which slots it has. Together they must have each slot once, before and after the copy.

use super::connection::{RedisConnection, Route, UNEXPECTED};
use super::info::Info;
use crate::command_line::import::{Endpoint, RedisAddress, RedisSource};
use raftkv_protocol::redis::HASH_SLOTS;
use std::ops::RangeInclusive;

const REPAIR: &str = "Repair the Redis Cluster, or import the files of each shard with --merge";

/// One line of `CLUSTER NODES`.
#[derive(Debug)]
struct ClusterNode {
    id: String,
    ip: String,
    hostname: String,
    port: u16,
    flags: String,
    slots: Vec<RangeInclusive<u16>>,
    is_migrating: bool,
}

impl ClusterNode {
    fn parse(line: &str) -> Option<Self> {
        let words: Vec<_> = line.split_whitespace().collect();
        let [id, address, flags, _, _, _, _, _, slots @ ..] = &words[..] else { return None };
        let (ip, port) = address.split(['@', ',']).next()?.rsplit_once(':')?;
        let range = |word: &&str| {
            let (first, last) = word.split_once('-').unwrap_or((word, word));
            Some(first.parse().ok()?..=last.parse().ok().filter(|last| *last < HASH_SLOTS)?)
        };
        Some(ClusterNode {
            id: (*id).to_owned(),
            ip: ip.trim_matches(['[', ']']).to_owned(),
            hostname: address.split(',').nth(1).unwrap_or_default().to_owned(),
            port: port.parse().ok()?,
            flags: (*flags).to_owned(),
            slots: slots
                .iter()
                .filter(|it| !it.starts_with('['))
                .map(range)
                .collect::<Option<_>>()?,
            is_migrating: slots.iter().any(|word| word.starts_with('[')),
        })
    }

    fn has_flag(&self, flag: &str) -> bool {
        self.flags.split(',').any(|it| it == flag)
    }

    /// The ways to this node, the most likely one first.
    fn routes(&self, source: &RedisSource) -> Vec<Route> {
        let mut routes = Vec::from_iter(self.has_flag("myself").then(|| Route::to(source)));
        let has_tls = source.tls.is_some();
        for host in [&self.hostname, &self.ip].into_iter().filter(|host| !host.is_empty()) {
            let address =
                RedisAddress::Tcp(Endpoint { host: host.clone(), port: self.port, has_tls });
            routes.push(Route { address: address.clone(), certified_name: None });
            // Shards often announce addresses, and share a certificate for the name of the service.
            if let RedisAddress::Tcp(named) = &source.endpoint
                && has_tls
                && named.host != *host
            {
                routes.push(Route { address, certified_name: Some(named.host.clone()) });
            }
        }
        routes
    }

    /// Returns the connection with the node's own line. A balancer may lead to another node.
    fn connect(&self, source: &RedisSource) -> Result<(RedisConnection, ClusterNode), String> {
        let mut first_error = None;
        for route in self.routes(source) {
            let opened = RedisConnection::open_by(source, &route);
            let why = match opened.and_then(|mut redis| Ok((own_line(&mut redis)?, redis))) {
                Ok((own, redis)) if own.id == self.id => return Ok((redis, own)),
                Ok(_) => format!("another node answers at {}", route.address),
                Err(why) => why,
            };
            first_error.get_or_insert(why);
        }
        let why = first_error.unwrap_or_else(|| "it has no address".to_owned());
        Err(format!("a shard cannot be read: {why}. {REPAIR}"))
    }
}

fn cluster_nodes(redis: &mut RedisConnection) -> Result<Vec<ClusterNode>, String> {
    let reply = redis.ask(&[b"CLUSTER", b"NODES"])?;
    let text =
        reply.bytes().map_err(|why| format!("cannot list the shards (+cluster|nodes): {why}"))?;
    let nodes: Option<_> =
        String::from_utf8_lossy(text).trim().lines().map(ClusterNode::parse).collect();
    nodes.ok_or_else(|| UNEXPECTED.to_owned())
}

fn own_line(redis: &mut RedisConnection) -> Result<ClusterNode, String> {
    let own = cluster_nodes(redis)?.into_iter().find(|node| node.has_flag("myself"));
    own.ok_or_else(|| UNEXPECTED.to_owned())
}

fn check_coverage<'a>(masters: impl Iterator<Item = &'a ClusterNode>) -> Result<(), String> {
    let mut owners = vec![0_u32; HASH_SLOTS.into()];
    for master in masters {
        if master.is_migrating {
            return Err(
                "slots of the Redis Cluster are migrating: wait for the end, or run redis-cli \
                --cluster fix"
                    .to_owned(),
            );
        }
        for slot in master.slots.iter().cloned().flatten() {
            owners[usize::from(slot)] += 1;
        }
    }
    match owners.iter().enumerate().find(|(_, count)| **count != 1) {
        Some((slot, count)) => Err(format!("slot {slot} has {count} masters. {REPAIR}")),
        None => Ok(()),
    }
}

pub(super) struct Shard {
    pub redis: RedisConnection,
    /// From before the first key of any shard was read.
    pub info: Info,
    /// `None` outside a Redis Cluster.
    node: Option<ClusterNode>,
}

impl Shard {
    pub fn all_of(source: &RedisSource) -> Result<Vec<Shard>, String> {
        let mut named = RedisConnection::open(source)?;
        let info = Info::of(&mut named)?;
        if !info.is_redis_cluster() {
            return Ok(vec![Shard { redis: named, info, node: None }]);
        }
        let mut shards = Vec::new();
        for listed in cluster_nodes(&mut named)?.into_iter().filter(|it| it.has_flag("master")) {
            let (mut redis, own) = match listed.connect(source) {
                // A master that has failed over stays in the list.
                Err(_) if listed.slots.is_empty() => continue,
                connected => connected?,
            };
            if own.has_flag("master") {
                let node =
                    ClusterNode { slots: own.slots, is_migrating: own.is_migrating, ..listed };
                shards.push(Shard { info: Info::of(&mut redis)?, redis, node: Some(node) });
            }
        }
        check_coverage(shards.iter().filter_map(|shard| shard.node.as_ref()))?;
        Ok(shards)
    }

    /// Connects again if Redis has closed the idle connection. Fails if the shard's slots have changed.
    pub fn present_info(&mut self, source: &RedisSource) -> Result<Info, String> {
        let info = Info::of(&mut self.redis).or_else(|_| {
            self.redis = match &self.node {
                Some(node) => node.connect(source)?.0,
                None => RedisConnection::open(source)?,
            };
            Info::of(&mut self.redis)
        })?;
        if let Some(before) = &self.node {
            let now = own_line(&mut self.redis)?;
            if now.is_migrating || now.slots != before.slots {
                return Err("slots of the Redis Cluster have moved during the copy".to_owned());
            }
        }
        Ok(info)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn master(slots: &str) -> ClusterNode {
        let line =
            format!("a1 ::1:7000@17000,one,shard-id=b myself,master - 0 0 1 connected {slots}");
        ClusterNode::parse(&line).unwrap()
    }

    #[test]
    fn an_address_may_have_a_host_name() {
        let node = master("");
        assert_eq!((&*node.ip, node.port, &*node.hostname), ("::1", 7000, "one"));
    }

    #[test]
    fn each_slot_needs_one_master_and_must_be_at_rest() {
        let check = |slots| check_coverage([master("0-8 10-16383"), master(slots)].iter());
        assert_eq!(check("9"), Ok(()));
        for (slots, why) in
            [("", "slot 9 has 0"), ("8-9", "slot 8 has 2"), ("9 [3-<-a1]", "migrating")]
        {
            assert!(check(slots).unwrap_err().contains(why), "{slots}");
        }
    }
}
