//! `cltraft import`: copies the state of another store into a running cluster. It reads one revision of
//! etcd page by page, and holds no more than a page in memory. `redis/` does the same for Redis.

mod etcd;
mod grpc;
mod redis;
mod socket;

use super::backup::load::{Loading, Sink};
use super::commands::{Trouble, unless_enough};
use super::progress::ProgressLine;
use super::{Exit, complain};
use crate::client::{Client, ClientConfig};
use crate::cltraft::command_line::args::Output;
use crate::cltraft::command_line::import::{EtcdSource, ImportPlan, Source};
use crate::cltraft::command_line::units::format_bytes;
use crate::json::Object;
use crate::kv::{ExistingKeys, LeaseId};
use crate::raft::Index;
use etcd::Etcd;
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
}

/// How etcd differs from the copy at its end.
#[derive(Default)]
struct Changes {
    revision: Index,
    written: u64,
    deleted: u64,
    /// Keys that are gone with their leases. Those end here too.
    expired: u64,
}

pub fn import(
    client: &mut Client,
    config: &ClientConfig,
    plan: &ImportPlan,
    output: Output,
    out: &mut dyn Write,
) -> Result<Exit, Trouble> {
    let existing = if plan.replaces { ExistingKeys::Replace } else { ExistingKeys::Refuse };
    match &plan.source {
        Source::Etcd(source) => from_etcd(client, config, (source, existing), output, out),
        Source::Redis(source) => redis::import(client, config, (source, existing), output, out),
    }
}

fn has_keys(keys: u64) -> Trouble {
    Trouble::Input(format!(
        "the cluster has {keys} keys: nothing was done; --replace removes them first"
    ))
}

fn from_etcd(
    client: &mut Client,
    config: &ClientConfig,
    (source, existing): (&EtcdSource, ExistingKeys),
    output: Output,
    out: &mut dyn Write,
) -> Result<Exit, Trouble> {
    let not_done = |why: String| Trouble::Input(format!("{why}; nothing was done"));
    let mut etcd = Etcd::new(source).map_err(not_done)?;
    let before = client.digest()?.keys;
    let (revision, total) = etcd.status().map_err(not_done)?;
    if client.founded_as() == Some(etcd.cluster_id) {
        return Err(not_done("--from-etcd and --servers name the same cluster".to_owned()));
    }
    let Some(loading) = Loading::begin(client, revision + REVISION_MARGIN, existing)? else {
        return Err(has_keys(before));
    };
    let (mut copied, mut changes) = (Copied { revision, ..Copied::default() }, Changes::default());
    loading.run(client, config, |sink| {
        copied.copy(&mut etcd, sink, total)?;
        changes = copied.compare(&mut etcd)?;
        Ok(changes.revision + REVISION_MARGIN)
    })?;
    let after = client.digest().map_err(|error| {
        Trouble::Unknown(format!("the keys were sent, but cannot be counted: {error}"))
    })?;
    unless_enough(report(&copied, &changes, after.index, output, out))?;
    complain(NOT_COPIED);
    let Changes { written, deleted, expired, .. } = changes;
    if expired > 0 {
        complain(&format!("{expired} keys with a lease have left etcd during the copy"));
    }
    if written + deleted > 0 {
        complain(&format!(
            "etcd has changed during the copy: {written} keys were written and {deleted} deleted after \
             revision {revision}, and the copy lacks that. Stop its clients, and import again with \
             --replace"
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
    fn copy(&mut self, etcd: &mut Etcd<'_>, sink: &mut Sink<'_>, total: u64) -> Result<(), String> {
        for id in etcd.lease_ids()? {
            self.leases.insert(id, 0);
            sink.add_lease(etcd.lease(id)?)?;
        }
        let mut progress = ProgressLine::on_stderr();
        let visited = etcd.visit_keys(self.revision, true, |etcd, key| {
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
        match self.keys == total {
            true => Ok(()),
            false => Err(format!("etcd has counted {total} keys, and sent {}", self.keys)),
        }
    }

    /// If etcd has a newer revision by now, reads its keys again, without their values.
    fn compare(&self, etcd: &mut Etcd<'_>) -> Result<Changes, String> {
        let mut changes = Changes { revision: etcd.status()?.0, ..Changes::default() };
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
