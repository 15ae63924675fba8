//! `cltraft import`: copies the state of another store into a running cluster. It reads all of the
//! source into a [`Spool`] first, and changes the cluster only if that has succeeded and the data fit.
//! It reads one revision of etcd page by page, and holds no more than a page in memory. `redis/` reads
//! Redis.

mod etcd;
mod grpc;
mod redis;
pub(super) mod socket;
pub(super) mod spool;
pub(super) mod takeover;
mod tls;

use super::backup::capacity::{Capacity, Footprint};
use super::backup::load::{KeySink, Loading};
use super::backup::records::check_permission;
use super::commands::{CliError, To, nothing_done, unless_enough};
use super::progress::ProgressLine;
use super::{Exit, complain};
use crate::command_line::args::{Options, Output};
use crate::command_line::import::{EtcdSource, ImportPlan, OnConflict, RedisStep, Source};
use crate::command_line::units::format_bytes;
use etcd::Etcd;
use raftkv_client::{Client, ClientConfig};
use raftkv_kv::{ExistingKeys, LeaseId, Limits};
use raftkv_raft::Index;
use raftkv_util::json::Object;
use redis::settings::UncopiedSetting;
use redis::takeover_check::{TakeoverNeeds, run_without_cluster};
use spool::Spool;
use std::collections::BTreeMap;
use std::io::Write;

/// The distance from etcd's revision to the first one here. etcd may go on for a while, and a client
/// that has seen one of its later revisions must be told "compacted", not wait for it.
const REVISION_MARGIN: Index = 1_000_000_000;

const NOT_COPIED: &str = "not copied: etcd's users and roles, older revisions, members and alarms";

/// What was copied.
#[derive(Default)]
struct Copied {
    revision: Index,
    keys: u64,
    keys_with_lease: u64,
    bytes: u64,
    /// With the number of their keys.
    leases: BTreeMap<LeaseId, u64>,
    footprint: Footprint,
}

/// How etcd differs from the copy at its end.
#[derive(Default)]
struct Changes {
    revision: Index,
    written: u64,
    deleted: u64,
    /// Keys that are gone with their leases. Those end here too.
    expired: u64,
    /// Leases that the copy lacks.
    granted: u64,
}

pub fn import(
    client: &mut Client,
    config: &ClientConfig,
    plan: &ImportPlan,
    &Options { output, are_servers_guessed, .. }: &Options,
    out: &mut dyn Write,
) -> Result<Exit, CliError> {
    let to = &mut To { output, out };
    if let Source::Redis(source) = &plan.source
        && let Some(tls) = &source.tls
    {
        tls.warn();
    }
    let checked = run_without_cluster(client, config, plan, are_servers_guessed, to);
    let exit = checked.unwrap_or_else(|| match &plan.source {
        Source::Etcd(source) => {
            from_etcd(client, config, (source, existing_keys(plan)), output, to.out)
        }
        Source::Rdb(file) => redis::files::import(client, config, file, plan, to),
        Source::LostRedis => redis::follow::cut_over_without_redis(client, config, plan, to),
        Source::Redis(source) => match source.step {
            RedisStep::Copy => redis::import(client, config, (source, plan), to),
            RedisStep::Follow => redis::follow::follow(client, config, (source, plan), to),
            RedisStep::CutOver => redis::follow::cut_over(client, config, (source, plan), to),
        },
    })?;
    unless_enough(to.out.flush())?;
    Ok(exit)
}

fn existing_keys(plan: &ImportPlan) -> ExistingKeys {
    if plan.replaces { ExistingKeys::Replace } else { ExistingKeys::Refuse }
}

/// The cluster, before the import changes it.
struct Target {
    capacity: Capacity,
    existing: ExistingKeys,
    keys: u64,
    loading: Loading,
    is_dry_run: bool,
    merge: Option<OnConflict>,
    /// In a dry run: the source's settings that the cluster does not get.
    uncopied_settings: Vec<UncopiedSetting>,
    /// In a dry run without a cluster, once the source is read.
    takeover: Option<TakeoverNeeds>,
}

impl Target {
    fn inspect(client: &mut Client, existing: ExistingKeys) -> Result<Self, CliError> {
        let keys = client.digest()?.keys;
        let target = Target {
            capacity: Capacity::of(client)?,
            existing,
            keys,
            loading: Loading::new(),
            is_dry_run: false,
            merge: None,
            uncopied_settings: Vec::new(),
            takeover: None,
        };
        // The cluster decides that in the end, but reading the source may take long.
        match keys > 0 && existing == ExistingKeys::Refuse && !target.capacity.may_be_incomplete() {
            true => Err(target.has_keys()),
            false => Ok(target),
        }
    }

    fn for_redis(client: &mut Client, plan: &ImportPlan) -> Result<Self, CliError> {
        let accepts_keys = plan.is_dry_run || plan.merge.is_some();
        let existing = if accepts_keys { ExistingKeys::Resume } else { existing_keys(plan) };
        let mut target = Target::inspect(client, existing)?;
        if plan.is_dry_run {
            target.uncopied_settings =
                UncopiedSetting::all_of(&plan.source).map_err(nothing_done)?;
        } else {
            check_permission(client)?;
        }
        if plan.merge.is_some() {
            target.capacity = target.capacity.with_eviction();
        }
        Ok(Target { is_dry_run: plan.is_dry_run, merge: plan.merge, ..target })
    }

    /// Stands for a node that does not run yet. Keys are only checked against its limits.
    fn checking(limits: Limits) -> Self {
        Target {
            capacity: Capacity::with_limits(limits),
            existing: ExistingKeys::Refuse,
            keys: 0,
            loading: Loading::new(),
            is_dry_run: true,
            merge: None,
            uncopied_settings: Vec::new(),
            takeover: None,
        }
    }

    fn spool(&self) -> Spool {
        if self.is_dry_run { Spool::discarding() } else { Spool::new() }
    }

    /// Begins the load if the data fit. Revisions go on above `above`.
    fn begin(
        &self,
        client: &mut Client,
        mut data: Footprint,
        above: Index,
    ) -> Result<(), CliError> {
        if self.existing != ExistingKeys::Replace {
            self.capacity.add_present_leases(client, &mut data)?;
        }
        self.capacity.check(&data).map_err(nothing_done)?;
        match self.loading.begin(client, above, self.existing)? {
            true => Ok(()),
            false => Err(self.has_keys()),
        }
    }

    fn has_keys(&self) -> CliError {
        CliError::Input(format!(
            "the cluster has {} keys: nothing was done; --replace removes them first, and --merge \
             adds the keys of a Redis to them",
            self.keys
        ))
    }
}

fn from_etcd(
    client: &mut Client,
    config: &ClientConfig,
    (source, existing): (&EtcdSource, ExistingKeys),
    output: Output,
    out: &mut dyn Write,
) -> Result<Exit, CliError> {
    let mut etcd = Etcd::new(source).map_err(nothing_done)?;
    let target = Target::inspect(client, existing);
    let (revision, total) = etcd.status().map_err(nothing_done)?;
    if client.founded_as() == Some(etcd.cluster_id) {
        return Err(nothing_done("--from-etcd and --servers name the same cluster".to_owned()));
    }
    let (target, mut spool) = (target?, Spool::new());
    let mut copied = Copied { revision, ..Copied::default() };
    let keep = &mut |step: Vec<u8>| spool.add(&step);
    let sink = &mut KeySink::new(target.loading, keep);
    copied.copy(&mut etcd, sink, &target.capacity, total).map_err(nothing_done)?;
    target.begin(client, std::mem::take(&mut copied.footprint), revision + REVISION_MARGIN)?;
    let mut compared = Ok(Changes::default());
    target.loading.run(client, config, |send| {
        spool.replay(send)?;
        compared = copied.compare(&mut etcd);
        Ok(compared.as_ref().map_or(revision, |changes| changes.revision) + REVISION_MARGIN)
    })?;
    let doubt = compared.as_ref().err().cloned();
    let changes = compared.unwrap_or_default();
    let after = client.digest().map_err(|error| {
        CliError::Unknown(format!("the keys were sent, but cannot be counted: {error}"))
    })?;
    unless_enough(report(&copied, &changes, after.index, output, out))?;
    complain(NOT_COPIED);
    if let Some(why) = doubt {
        complain(&format!("the copy has revision {revision}, but may lack later writes: {why}"));
        return Ok(Exit::No);
    }
    let Changes { written, deleted, expired, granted, .. } = changes;
    if expired > 0 {
        complain(&format!("{expired} keys with a lease have left etcd during the copy"));
    }
    if written + deleted + granted > 0 {
        complain(&format!(
            "etcd has changed during the copy: {written} keys were written and {deleted} deleted after \
             revision {revision}, and {granted} leases were granted. The copy lacks that. Stop its \
             clients, and import again with --replace"
        ));
        return Ok(Exit::No);
    }
    if after.keys < copied.keys - copied.keys_with_lease {
        complain("keys are missing in the cluster: has somebody deleted them meanwhile?");
        return Ok(Exit::No);
    }
    Ok(Exit::Done)
}

impl Copied {
    fn copy(
        &mut self,
        etcd: &mut Etcd<'_>,
        sink: &mut KeySink<'_>,
        capacity: &Capacity,
        total: u64,
    ) -> Result<(), String> {
        for id in etcd.lease_ids()? {
            self.leases.insert(id, 0);
            sink.add_lease(etcd.lease(id)?)?;
        }
        let mut progress = ProgressLine::on_stderr();
        let visited = etcd.visit_keys(self.revision, true, |etcd, key| {
            capacity.check_string(0, key.key, key.value)?;
            self.footprint.add_string(key.key, key.value);
            if let Some(id) = key.stay.lease() {
                self.keys_with_lease += 1;
                // It has ended since the revision.
                if !self.leases.contains_key(&id) {
                    sink.add_lease(etcd.lease(id)?)?;
                }
                *self.leases.entry(id).or_default() += 1;
            }
            self.keys += 1;
            self.bytes += (key.key.len() + key.value.len()) as u64;
            progress.bar_or_log(self.keys, total, |keys| format!("{keys} keys"));
            sink.add_key(&key)
        });
        progress.end();
        visited?;
        self.footprint.leases.extend(self.leases.keys());
        match self.keys == total {
            true => sink.flush(),
            false => Err(format!("etcd has counted {total} keys, and sent {}", self.keys)),
        }
    }

    /// If etcd has a newer revision by now, reads its keys again, without their values.
    fn compare(&self, etcd: &mut Etcd<'_>) -> Result<Changes, String> {
        let mut changes = Changes { revision: etcd.status()?.0, ..Changes::default() };
        if changes.revision < self.revision {
            return Err(format!("etcd has gone back to revision {}", changes.revision));
        }
        // A grant has no revision of its own.
        let leases = etcd.lease_ids()?;
        changes.granted = leases.iter().filter(|id| !self.leases.contains_key(id)).count() as u64;
        if changes.revision == self.revision {
            return Ok(changes);
        }
        let (mut kept, mut gone_by_lease) = (0, self.leases.clone());
        // Revision 0 is the present one, which cannot be compacted.
        etcd.visit_keys(0, false, |_, key| {
            let is_old = key.created <= self.revision;
            changes.written += u64::from(key.modified > self.revision);
            kept += u64::from(is_old);
            if let Some(gone) = key.stay.lease().and_then(|id| gone_by_lease.get_mut(&id)) {
                *gone = gone.saturating_sub(u64::from(is_old));
            }
            Ok(())
        })?;
        let gone = self.keys.saturating_sub(kept);
        // A key that was deleted while its lease lives, such as a released lock, would stay here for as
        // long as the lease is renewed.
        for id in etcd.lease_ids()? {
            gone_by_lease.remove(&id);
        }
        changes.expired = gone_by_lease.values().sum::<u64>().min(gone);
        changes.deleted = gone - changes.expired;
        Ok(changes)
    }
}

fn report(
    copied: &Copied,
    changes: &Changes,
    revision: Index,
    output: Output,
    out: &mut dyn Write,
) -> std::io::Result<()> {
    let (keys, leases) = (copied.keys, copied.leases.len() as u64);
    match output {
        Output::Table => writeln!(
            out,
            "{keys} keys ({}) and {leases} leases imported from revision {} of etcd; the cluster is at \
             revision {revision}",
            format_bytes(copied.bytes),
            copied.revision
        )?,
        Output::Json => {
            let object = Object::default()
                .with("keys", keys)
                .with("bytes", copied.bytes)
                .with("leases", leases)
                .with("etcd_revision", copied.revision)
                .with("revision", revision)
                .with("written_meanwhile", changes.written)
                .with("deleted_meanwhile", changes.deleted)
                .with("expired_meanwhile", changes.expired);
            writeln!(out, "{}", object.finish())?;
        }
    }
    out.flush()
}
