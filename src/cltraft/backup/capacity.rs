//! Whether data fit into a cluster. `restore` and `import` find that out before they change anything.
//!
//! The data are counted as the nodes count them, so that what fits is not refused. Any member may become
//! the leader, and all store everything. So the lowest limit among the members counts.

use super::super::complain;
use super::super::members::Listed;
use super::records::longest_record;
use crate::command_line::units::format_bytes;
use raftkv_client::{Client, ClientError, ErrorCause, is_denial};
use raftkv_kv::collections::Collection;
use raftkv_kv::{
    Data, EXPIRY_BYTES, Evictable, EvictionPolicy, FLOOR_LEVEL, ITEM_BYTES, LEASES_MAX, LeaseId,
    Limits, SavedKey,
};
use std::collections::BTreeSet;

/// What a snapshot has for a key and for an element, besides their own bytes.
const SAVED_KEY_BYTES: usize = 24;
const SAVED_ELEMENT_BYTES: usize = 2;
/// A node keeps its data once in its log or snapshot, and needs the space for the next snapshot.
const COPIES_ON_DISK: u64 = 2;
/// How much of a key's name a message shows, in bytes.
const SHOWN_KEY_BYTES: usize = 200;

const UNKNOWN_CAPACITY: &str = "warning: this user may not run INFO, so only the lengths of keys and \
    values are checked beforehand, and not whether the nodes have the memory and the disk space";

/// The most that a store holds during a merge, as `--store-bytes-max` counts.
#[derive(Default, Clone, Copy)]
pub(super) struct MergePeaks {
    /// While it takes the steps of a load.
    pub loading_bytes: u64,
    /// While it takes ordinary writes that make it larger.
    pub writing_bytes: u64,
}

/// The most that the write of a key or an element adds to a store, besides their own bytes.
const WRITE_OVERHEAD_BYTES: usize = 256;

/// What some keys and leases take.
#[derive(Default, Clone)]
pub(crate) struct Footprint {
    /// As `--store-bytes-max` counts.
    pub store_bytes: u64,
    snapshot_bytes: u64,
    /// The most that one key or element adds to `store_bytes`.
    pub largest_write: u64,
    pub leases: BTreeSet<LeaseId>,
}

impl Footprint {
    pub fn add_string(&mut self, key: &[u8], value: &[u8]) {
        self.add(KeyFootprint::of_string(key, value));
    }

    pub fn add(&mut self, key: KeyFootprint) {
        self.store_bytes += key.store_bytes;
        self.snapshot_bytes += key.snapshot_bytes;
        self.largest_write = self.largest_write.max(key.largest_write.into());
    }
}

/// The share of one key in a [`Footprint`].
#[derive(Clone, Copy)]
pub(crate) struct KeyFootprint {
    pub store_bytes: u64,
    snapshot_bytes: u64,
    largest_write: u32,
    pub is_string: bool,
}

impl KeyFootprint {
    pub fn of(saved: &SavedKey) -> Self {
        let mut footprint = match &saved.data {
            Data::String(value) => KeyFootprint::of_string(&saved.key, value),
            Data::Collection(collection) => KeyFootprint::of_collection(&saved.key, collection),
        };
        if saved.expires_at > 0 {
            footprint.store_bytes += EXPIRY_BYTES as u64;
        }
        footprint
    }

    fn of_string(key: &[u8], value: &[u8]) -> Self {
        let largest_write = WRITE_OVERHEAD_BYTES + key.len() + value.len();
        KeyFootprint {
            store_bytes: (ITEM_BYTES + key.len() + value.len()) as u64,
            snapshot_bytes: (SAVED_KEY_BYTES + key.len() + value.len()) as u64,
            largest_write: u32::try_from(largest_write).unwrap_or(u32::MAX),
            is_string: true,
        }
    }

    fn of_collection(key: &[u8], collection: &Collection) -> Self {
        let (mut snapshot_bytes, mut largest_write) = (SAVED_KEY_BYTES + key.len(), 0);
        for (name, value) in collection.iter(0..collection.len()) {
            let bytes = name.len() + value.len();
            snapshot_bytes += SAVED_ELEMENT_BYTES + bytes;
            largest_write = largest_write.max(WRITE_OVERHEAD_BYTES + key.len() + bytes);
        }
        KeyFootprint {
            store_bytes: (ITEM_BYTES + key.len() + collection.heap_bytes()) as u64,
            snapshot_bytes: snapshot_bytes as u64,
            largest_write: u32::try_from(largest_write).unwrap_or(u32::MAX),
            is_string: false,
        }
    }
}

/// The lowest value of a limit, and the member that has it.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct MemberLimit {
    bytes: u64,
    member: String,
}

impl MemberLimit {
    fn store_exceeded(&self, store_bytes: u64) -> String {
        format!(
            "the data do not fit: the store would have {}, and that of {} may have {} \
             (--store-bytes-max, or --memory-limit)",
            format_bytes(store_bytes),
            self.member,
            format_bytes(self.bytes)
        )
    }
}

/// The fields of a node's status.
struct Status(Vec<(String, String)>);

impl Status {
    fn text(&self, name: &str) -> Option<&str> {
        self.0.iter().find(|(field, _)| field == name).map(|(_, value)| value.as_str())
    }

    fn number<T: std::str::FromStr>(&self, name: &str) -> Option<T> {
        self.text(name)?.parse().ok()
    }

    fn limit(&self, name: &str) -> Option<MemberLimit> {
        Some(MemberLimit { bytes: self.number(name)?, member: self.text("raft_name")?.to_owned() })
    }
}

/// What a cluster can take.
pub(crate) struct Capacity {
    pub limits: Limits,
    leader: Status,
    store: Option<MemberLimit>,
    disk: Option<MemberLimit>,
    /// The leader's rules for eviction, if it evicts while the data arrive.
    cache: Option<(Evictable, EvictionPolicy)>,
}

impl Capacity {
    /// A member that the client cannot reach is left out, except for its limits on keys and values,
    /// which the leader knows. A user who may not ask for the status gets only the limits that the
    /// leader announces to every client.
    pub fn of(client: &mut Client) -> Result<Self, ClientError> {
        let leader = match client.leader_status() {
            Err(ClientError::NotDone { why: ErrorCause::Rejected(why), .. }) if is_denial(&why) => {
                complain(UNKNOWN_CAPACITY);
                // The limits come with a connection to the leader.
                client.digest()?;
                Status(Vec::new())
            }
            fields => Status(fields?),
        };
        // The previous release also serves below the floor.
        if !leader.0.is_empty() && leader.number("feature_level_agreed") < Some(FLOOR_LEVEL) {
            let why = ErrorCause::Rejected(below_floor());
            return Err(ClientError::NotDone { why, servers: Default::default() });
        }
        let announced = client.leader_limits();
        let limits = Limits {
            key_bytes_max: leader.number("key_bytes_max").unwrap_or(announced.key_bytes_max),
            value_bytes_max: leader.number("value_bytes_max").unwrap_or(announced.value_bytes_max),
        };
        let others: Vec<_> = (leader.0.iter())
            .filter_map(|(field, value)| Listed::of(field, value))
            .filter(|it| it.is_member() && Some(it.name) != leader.text("raft_name"))
            .filter_map(|member| client.status(member.address).ok().map(Status))
            .filter(|status| status.text("raft_cluster_id") == leader.text("raft_cluster_id"))
            .collect();
        let all = |name| others.iter().chain([&leader]).filter_map(move |it| it.limit(name));
        let store = all("store_bytes_max").filter(|limit| limit.bytes > 0).min();
        let disk = all("disk_capacity_bytes").min();
        Ok(Capacity { limits, leader, store, disk, cache: None })
    }

    /// Limits only the lengths of keys and values.
    pub fn with_limits(limits: Limits) -> Self {
        let leader = Status(Vec::new());
        Capacity { limits, leader, store: None, disk: None, cache: None }
    }

    /// For data that arrive outside a load. The leader then evicts its cache, as for any other writes.
    pub fn with_eviction(self) -> Self {
        let rules = Evictable::parse(self.leader.text("evictable").unwrap_or("")).ok();
        let policy =
            self.leader.text("maxmemory_policy").and_then(|it| EvictionPolicy::parse(it).ok());
        Capacity { cache: rules.zip(policy).filter(|_| !self.may_be_incomplete()), ..self }
    }

    /// Like [`KeyFootprint::of`], but a key that gives way to others needs no space in the store.
    pub fn lasting_footprint(&self, saved: &SavedKey) -> KeyFootprint {
        let key = KeyFootprint::of(saved);
        match &self.cache {
            Some((rules, policy))
                if rules.covers(
                    *policy,
                    saved.db as raftkv_kv::redis::Db,
                    &saved.key,
                    saved.stay(),
                ) =>
            {
                KeyFootprint { store_bytes: 0, ..key }
            }
            _ => key,
        }
    }

    /// The lowest limit of a member's store, if one is known.
    pub fn store_bytes_max(&self) -> Option<u64> {
        self.store.as_ref().map(|limit| limit.bytes)
    }

    /// Whether the user may run `INFO`.
    pub fn has_status(&self) -> bool {
        !self.leader.0.is_empty()
    }

    /// Whether the cluster may hold the rest of an interrupted load.
    pub fn may_be_incomplete(&self) -> bool {
        self.leader.text("restore_unfinished") != Some("0")
    }

    /// Whether a merge fits whichever keys it overwrites. Into an empty cluster, it is a plain restore.
    pub(super) fn fits_any_merge(&self, data: &Footprint) -> bool {
        let present = self.leader.number::<u64>("store_bytes").unwrap_or(0);
        let (store_bytes, snapshot_bytes) =
            (data.store_bytes + present, data.snapshot_bytes + present);
        let peaks = MergePeaks { loading_bytes: store_bytes, writing_bytes: store_bytes };
        let both = Footprint { store_bytes, snapshot_bytes, ..data.clone() };
        present == 0
            || data.snapshot_bytes == 0
            || self.check(&both).and(self.check_merge(peaks)).is_ok()
    }

    pub(super) fn check_merge(&self, peaks: MergePeaks) -> Result<(), String> {
        let beyond = self.limits.command_bytes_max() as u64;
        self.check_load(peaks.loading_bytes, beyond)?;
        self.check_load(peaks.writing_bytes, 0)
    }

    /// Members accept a store that is `beyond` their limit by so many bytes.
    fn check_load(&self, store_bytes: u64, beyond: u64) -> Result<(), String> {
        let exceeded =
            self.store.as_ref().filter(|it| store_bytes.saturating_sub(beyond) >= it.bytes);
        exceeded.map_or(Ok(()), |limit| Err(limit.store_exceeded(store_bytes)))
    }

    /// Adds the cluster's leases, which stay without `--replace`, if they can matter.
    pub fn add_present_leases(
        &self,
        client: &mut Client,
        data: &mut Footprint,
    ) -> Result<(), ClientError> {
        if data.leases.len() + self.leader.number("leases").unwrap_or(0) > LEASES_MAX {
            data.leases.extend(client.leases()?);
        }
        Ok(())
    }

    pub fn check_key(&self, SavedKey { db, key, data, .. }: &SavedKey) -> Result<(), String> {
        match data {
            Data::String(value) => self.check_string(*db, key, value),
            Data::Collection(collection) => self.check_collection(*db, key, collection),
        }
    }

    pub fn check_string(&self, db: usize, key: &[u8], value: &[u8]) -> Result<(), String> {
        check_name(key, &self.limits)
            .and_then(|()| check_value(value.len(), &self.limits))
            .map_err(|why| format!("cannot copy {}: {why}", key_in_words(db, key)))
    }

    pub fn check_collection(&self, db: usize, key: &[u8], it: &Collection) -> Result<(), String> {
        let (bytes, limit) = (longest_record(it, &self.limits), self.limits.value_bytes_max);
        let why = match check_name(key, &self.limits) {
            Err(why) => why,
            Ok(()) if bytes > self.limits.command_bytes_max() => {
                format!("an element has about {bytes} bytes, and --value-bytes-max is {limit}")
            }
            Ok(()) => return Ok(()),
        };
        Err(format!("cannot copy {}: {why}", key_in_words(db, key)))
    }

    /// Whether the cluster can hold this, and nothing else.
    pub fn check(&self, data: &Footprint) -> Result<(), String> {
        // The write that fills a store goes beyond its limit, and the backup of that store fits again.
        let beyond = data.largest_write.min(self.limits.command_bytes_max() as u64);
        self.check_load(data.store_bytes, beyond)?;
        let on_disk = COPIES_ON_DISK * data.snapshot_bytes;
        if let Some(MemberLimit { bytes, member }) =
            self.disk.as_ref().filter(|it| on_disk > it.bytes)
        {
            return Err(format!(
                "the data do not fit: they need {} of disk space with their next snapshot, and {member} \
                 has {} for that",
                format_bytes(on_disk),
                format_bytes(*bytes)
            ));
        }
        match data.leases.len() {
            ..=LEASES_MAX => Ok(()),
            leases => Err(format!("there would be {leases} leases, and the limit is {LEASES_MAX}")),
        }
    }
}

/// Why `cltraft` changes nothing in a cluster below the floor.
pub(crate) fn below_floor() -> String {
    format!(
        "this needs feature level {FLOOR_LEVEL}: run `cltraft member level {FLOOR_LEVEL}` on 0.9.0, \
         or use the cltraft of the nodes' release"
    )
}

pub(crate) fn key_in_words(db: usize, key: &[u8]) -> String {
    format!("\"{}\" in database {db}", key[..key.len().min(SHOWN_KEY_BYTES)].escape_ascii())
}

pub(crate) fn check_name(key: &[u8], limits: &Limits) -> Result<(), String> {
    check_length("its name", key.len(), limits.key_bytes_max, "key")
}

pub(crate) fn check_value(bytes: usize, limits: &Limits) -> Result<(), String> {
    check_length("its value", bytes, limits.value_bytes_max, "value")
}

/// The limit that applies to an argument of a command.
pub(crate) fn check_element(bytes: usize, limits: &Limits) -> Result<(), String> {
    check_length("an element", bytes, limits.value_bytes_max.max(limits.key_bytes_max), "value")
}

fn check_length(what: &str, bytes: usize, limit: u32, flag: &str) -> Result<(), String> {
    match bytes > limit as usize {
        true => Err(format!("{what} has {bytes} bytes, and --{flag}-bytes-max is {limit}")),
        false => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_disk_must_hold_the_data_twice_and_leases_have_a_limit() {
        let disk = Some(MemberLimit { bytes: 5000, member: "raft-2".to_owned() });
        let cluster = Capacity {
            limits: Limits::default(),
            leader: Status(Vec::new()),
            store: None,
            disk,
            cache: None,
        };
        let mut data = Footprint::default();
        data.add_string(b"a", &[0; 2400]);
        data.leases.extend(1..=LEASES_MAX as LeaseId);
        assert_eq!(cluster.check(&data), Ok(()));
        data.leases.insert(LeaseId::MAX);
        assert!(cluster.check(&data).unwrap_err().contains("leases"));
        data.add_string(b"b", &[0; 200]);
        let why = cluster.check(&data).unwrap_err();
        assert!(why.contains("disk space") && why.contains("raft-2"), "{why}");
    }

    #[test]
    fn a_store_may_exceed_its_limit_by_one_write() {
        let store = Some(MemberLimit { bytes: 3000, member: "raft-0".to_owned() });
        let cluster = Capacity { store, ..Capacity::with_limits(Limits::default()) };
        let mut data = Footprint::default();
        data.add_string(b"a", &[0; 2000]);
        data.add_string(b"b", &[0; 2000]);
        assert_eq!(cluster.check(&data), Ok(()));
        data.add_string(b"c", &[0; 2000]);
        assert!(cluster.check(&data).unwrap_err().contains("raft-0"));
    }
}
