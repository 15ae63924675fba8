//! Leases: keys that stay as long as their owner renews the lease. When it ends, all its keys go at
//! once. etcd has the same; ZooKeeper's ephemeral nodes and Consul's sessions are close.
//!
//! The state has only the ids, the times to live and the keys. The leader alone knows when each lease
//! was last renewed, because a renewal is no entry of the log. `node/leases.rs` ends those that nobody
//! renews.

use crate::costs::units::OP_WORK;
use crate::entry::opcode::Opcode;
use crate::rules::LEASE_IDS_OF_CLUSTER;
use crate::{Outcome, Refusal, Store};
use raftkv_raft::{Index, Membership};
use raftkv_util::codec::{Malformed, Reader, put_u32, put_u64};
use std::collections::BTreeMap;
use std::fmt;
use xxhash_rust::xxh3::xxh3_64;

/// The id of a lease, which is never 0. Clients of etcd see it as a signed number.
pub type LeaseId = u64;
/// The largest positive id.
pub const LEASE_ID_MAX: LeaseId = i64::MAX as u64;
/// The most leases of a cluster.
pub const LEASES_MAX: usize = 128 * 1024;
/// The most keys of a lease below feature level 6, where they all go in one turn.
pub const LEASE_KEYS_MAX: usize = 16 * 1024;
/// The longest time to live, in milliseconds: some 100 years.
pub const LEASE_TTL_MS_MAX: u64 = 100 * 366 * 24 * 3600 * 1000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Lease {
    /// Its lifetime after each renewal, in milliseconds.
    pub ttl_ms: u64,
    /// The index of the entry that has made it.
    pub granted_at: Index,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub struct Leases {
    by_id: BTreeMap<LeaseId, Lease>,
    /// The sum of the hashes of all leases.
    digest: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LeaseChange<'a> {
    /// The outcome has the id.
    Grant {
        /// 0: the state chooses one.
        id: LeaseId,
        ttl_ms: u64,
    },
    /// The outcome is the number of keys that are gone.
    End(EndedLeases<'a>),
}

/// Ids of leases. Each has the index at which the lease was granted, so that a new lease with an old id
/// is not meant. 0: whenever it was granted.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct EndedLeases<'a>(&'a [u8]);

/// So many bits of the cluster's id go into the ids of leases. They then have 14 digits, which Lua and
/// JavaScript keep exactly. Part of the log's format: a change needs a feature level.
const CLUSTER_ID_BITS: u32 = 46;

const ENDED_BYTES: usize = 16;

/// Only nodes of [`crate::LARGE_LEVEL`] know such ids.
pub(crate) fn is_negative(id: LeaseId) -> bool {
    id > LEASE_ID_MAX
}

impl Leases {
    pub(crate) fn has_negative_ids(&self) -> bool {
        self.by_id.last_key_value().is_some_and(|(id, _)| is_negative(*id))
    }

    pub fn get(&self, id: LeaseId) -> Option<Lease> {
        self.by_id.get(&id).copied()
    }

    /// By id, in order.
    pub fn iter(&self) -> impl Iterator<Item = (LeaseId, Lease)> {
        self.by_id.iter().map(|(id, lease)| (*id, *lease))
    }

    pub fn len(&self) -> usize {
        self.by_id.len()
    }

    pub fn is_empty(&self) -> bool {
        self.by_id.is_empty()
    }

    pub(crate) fn digest(&self) -> u64 {
        self.digest
    }

    pub(crate) fn insert(&mut self, id: LeaseId, lease: Lease) {
        self.remove(id);
        self.digest = self.digest.wrapping_add(hash(id, lease));
        self.by_id.insert(id, lease);
    }

    fn remove(&mut self, id: LeaseId) -> Option<Lease> {
        let lease = self.by_id.remove(&id)?;
        self.digest = self.digest.wrapping_sub(hash(id, lease));
        Some(lease)
    }

    /// Chooses the id for a grant that has none. It depends on the cluster, so that clients of an
    /// earlier cluster at this address find their leases gone, and do not renew those of others.
    pub(crate) fn with_id<'a>(
        &self,
        change: LeaseChange<'a>,
        members: &Membership,
        at: Index,
    ) -> LeaseChange<'a> {
        let LeaseChange::Grant { id: 0, ttl_ms } = change else { return change };
        let first = if members.level >= LEASE_IDS_OF_CLUSTER {
            members.cluster_id >> (u64::BITS - CLUSTER_ID_BITS)
        } else {
            0
        };
        LeaseChange::Grant { id: self.free_id(first + at), ttl_ms }
    }

    /// The first free id from `wanted` on.
    fn free_id(&self, wanted: LeaseId) -> LeaseId {
        let taken = self.by_id.range(wanted..).map(|(id, _)| *id);
        wanted + taken.zip(wanted..).take_while(|(id, next)| id == next).count() as LeaseId
    }

    pub(crate) fn encoded_bytes(&self) -> usize {
        size_of::<u32>() + self.by_id.len() * 3 * size_of::<u64>()
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_u32(out, self.by_id.len() as u32);
        for (id, Lease { ttl_ms, granted_at }) in &self.by_id {
            [id, ttl_ms, granted_at].into_iter().for_each(|number| put_u64(out, *number));
        }
    }

    /// Fails also if bytes are missing.
    pub(crate) fn decode(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        let mut leases = Leases::default();
        for _ in 0..reader.u32("number of leases")? {
            let id = read_lease_id(reader)?;
            let ttl_ms = read_ttl(reader)?;
            leases.insert(id, Lease { ttl_ms, granted_at: reader.u64("index of a lease")? });
        }
        Ok(leases)
    }
}

fn hash(id: LeaseId, lease: Lease) -> u64 {
    let mut bytes = Vec::with_capacity(3 * size_of::<u64>());
    [id, lease.ttl_ms, lease.granted_at].iter().for_each(|number| put_u64(&mut bytes, *number));
    xxh3_64(&bytes)
}

/// Refuses an id that no lease can have.
pub fn read_lease_id(reader: &mut Reader<'_>) -> Result<LeaseId, Malformed> {
    let id = reader.u64("id of a lease")?;
    if id != 0 { Ok(id) } else { Err(Malformed("id of a lease")) }
}

pub(crate) fn read_ttl(reader: &mut Reader<'_>) -> Result<u64, Malformed> {
    let ttl_ms = reader.u64("time to live")?;
    let is_valid = (1..=LEASE_TTL_MS_MAX).contains(&ttl_ms);
    if is_valid { Ok(ttl_ms) } else { Err(Malformed("time to live")) }
}

impl<'a> LeaseChange<'a> {
    pub(crate) fn opcode(&self) -> Opcode {
        match self {
            LeaseChange::Grant { .. } => Opcode::GrantLease,
            LeaseChange::End(_) => Opcode::EndLeases,
        }
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        match self {
            LeaseChange::Grant { id, ttl_ms } => {
                put_u64(out, *id);
                put_u64(out, *ttl_ms);
            }
            LeaseChange::End(ended) => out.extend_from_slice(ended.0),
        }
    }

    pub(crate) fn read(opcode: Opcode, reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        if opcode == Opcode::GrantLease {
            let id = reader.u64("id of a lease")?;
            return Ok(LeaseChange::Grant { id, ttl_ms: read_ttl(reader)? });
        }
        let bytes = reader.take(reader.rest().len(), "leases that end")?;
        let is_whole = !bytes.is_empty() && bytes.len().is_multiple_of(ENDED_BYTES);
        if is_whole {
            Ok(LeaseChange::End(EndedLeases(bytes)))
        } else {
            Err(Malformed("leases that end"))
        }
    }

    /// The work of the change; see `work.rs`.
    pub(crate) fn work(&self, store: &Store) -> u64 {
        match self {
            LeaseChange::Grant { .. } => OP_WORK,
            LeaseChange::End(ended) => {
                // The keys of large leases are metered while they are deleted.
                let keys_of = |id| if store.has_large_leases() { 0 } else { store.leased_keys(id) };
                let keys = |(id, _)| 1 + keys_of(id) as u64;
                ended.iter().map(keys).sum::<u64>() * OP_WORK
            }
        }
    }
}

impl<'a> EndedLeases<'a> {
    /// `bytes` are those of [`EndedLeases::to_bytes`].
    pub fn new(bytes: &'a [u8]) -> Self {
        EndedLeases(bytes)
    }

    pub fn to_bytes(leases: impl IntoIterator<Item = (LeaseId, Index)>) -> Vec<u8> {
        let mut bytes = Vec::new();
        for (id, granted_at) in leases {
            put_u64(&mut bytes, id);
            put_u64(&mut bytes, granted_at);
        }
        bytes
    }

    pub fn iter(&self) -> impl Iterator<Item = (LeaseId, Index)> + use<'a> {
        let number = |bytes: &[u8]| u64::from_be_bytes(bytes.try_into().expect("8 bytes"));
        let (all, _) = self.0.as_chunks::<ENDED_BYTES>();
        all.iter().map(move |one| (number(&one[..8]), number(&one[8..])))
    }
}

impl fmt::Debug for EndedLeases<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter()).finish()
    }
}

impl Store {
    pub(crate) fn change_leases(&mut self, change: LeaseChange<'_>, at: Index) -> Outcome {
        self.add_work(OP_WORK);
        match change {
            LeaseChange::Grant { id, ttl_ms } => {
                if self.leases.get(id).is_some() {
                    return Outcome::Refused(Refusal::LeaseExists);
                }
                if self.leases.len() >= LEASES_MAX {
                    return Outcome::Refused(Refusal::TooManyLeases);
                }
                self.leases.insert(id, Lease { ttl_ms, granted_at: at });
                Outcome::Counter(id as i64)
            }
            LeaseChange::End(ended) => {
                let (mut leases, mut keys) = (0, 0);
                for (id, granted_at) in ended.iter() {
                    let is_meant = |lease: Lease| [0, lease.granted_at].contains(&granted_at);
                    if self.leases.get(id).is_some_and(is_meant) {
                        self.leases.remove(id);
                        leases += 1;
                        keys += self.delete_leased(id, granted_at != 0, at);
                    }
                }
                match leases {
                    0 => Outcome::Refused(Refusal::UnknownLease),
                    _ => Outcome::Counter(keys as i64),
                }
            }
        }
    }

    /// Whether the key may have this lease from now on.
    pub(crate) fn check_lease(&self, id: LeaseId, key: &[u8]) -> Result<(), Refusal> {
        if self.leases.get(id).is_none() {
            return Err(Refusal::UnknownLease);
        }
        let has_it = self.lease_of(key) == Some(id);
        if !has_it && !self.has_large_leases() && self.leased_keys(id) >= LEASE_KEYS_MAX {
            return Err(Refusal::LeaseIsFull);
        }
        Ok(())
    }

    fn delete_leased(&mut self, id: LeaseId, has_expired: bool, at: Index) -> usize {
        let keys = self.keys_of_lease(id);
        keys.iter().filter(|key| self.delete_string(key, has_expired, at)).count()
    }
}
