//! `cltraft import --dry-run` without a cluster: what would stop a single node that takes Redis's place,
//! and the memory that it would need. The source is read as for an import, and `dry_run.rs` reports.

use super::super::Target;
use super::connection::RedisConnection;
use super::snapshot::Counts;
use super::{dry_run, files, follow, scan};
use crate::command_line::import::{ImportPlan, RedisSource, RedisStep, Source};
use crate::command_line::units::format_bytes;
use crate::commands::{CliError, To, nothing_done};
use crate::{Exit, complain};
use raftkv_client::{Client, ClientConfig, ErrorCause};
use raftkv_config::{SettingsCheck, smallest_memory_limit};
use raftkv_node::memory_needed;
use raftkv_script::{Loading, Scripts};
use std::net::TcpStream;
use std::time::Duration;

const MIB: usize = 1024 * 1024;
const OLDER_WRITES: &str = "warning: the node will replay Redis's append-only files, whose older writes \
    may stop it or need more memory. Run BGREWRITEAOF before the swap, or check them with --from-rdb";

/// What a takeover needs besides keys that it can take.
pub(in crate::import) struct TakeoverNeeds {
    /// The lowest memory limit, in whole MiB.
    pub memory_bytes: u64,
    /// Settings and functions that would stop the node, or its writes.
    pub obstacles: Vec<String>,
}

/// `None`: the dry run is about a cluster. One that the user has named and that does not answer leaves
/// the question open, so the status is then "not done", whatever the source has.
pub(in crate::import) fn run_without_cluster(
    client: &mut Client,
    config: &ClientConfig,
    plan: &ImportPlan,
    are_servers_guessed: bool,
    to: &mut To<'_>,
) -> Option<Result<Exit, CliError>> {
    if !plan.is_dry_run || plan.merge.is_some() {
        return None;
    }
    let listens = |server: &String| TcpStream::connect(server).is_ok();
    if plan.redis_conf.is_some() || (are_servers_guessed && !config.servers.iter().any(listens)) {
        return Some(check(plan, to));
    }
    let error = client.digest().err().filter(|it| matches!(it.why(), ErrorCause::TimedOut(_)))?;
    complain("the cluster does not answer, so only the source is checked");
    Some(check(plan, to).and(Err(error.into())))
}

fn check(plan: &ImportPlan, to: &mut To<'_>) -> Result<Exit, CliError> {
    let settings = read_settings(plan).map_err(nothing_done)?;
    let mut target = Target::checking(settings.limits());
    let (counts, info) = match &plan.source {
        Source::Rdb(file) => {
            let accepts_torn_end = !settings.has("aof-load-truncated", "no");
            (files::count(file, &target, plan.is_partial, accepts_torn_end)?, None)
        }
        Source::Redis(source) if source.step == RedisStep::Follow => {
            follow::count(source, &target).map(|(counts, info)| (counts, Some(info)))?
        }
        Source::Redis(source) => {
            scan::count(source, &target).map(|(counts, info)| (counts, Some(info)))?
        }
        Source::Etcd(_) | Source::LostRedis => unreachable!("these have no dry run"),
    };
    if info.is_some() && settings.has("appendonly", "yes") {
        complain(OLDER_WRITES);
    }
    target.takeover = Some(needs_of(&counts, settings));
    dry_run::report(&target, &counts, info.as_ref(), to)
}

fn read_settings(plan: &ImportPlan) -> Result<SettingsCheck, String> {
    let mut settings = SettingsCheck::default();
    let is_shown = match &plan.source {
        Source::Redis(source) => add_shown_settings(source, &mut settings)?,
        _ => false,
    };
    match &plan.redis_conf {
        Some(path) => settings.add_file(path)?,
        None if is_shown => {}
        None => complain("the source shows no settings: to check them, add --redis-conf FILE"),
    }
    Ok(settings)
}

/// Returns whether Redis shows them. Hosted services refuse `CONFIG`.
fn add_shown_settings(source: &RedisSource, settings: &mut SettingsCheck) -> Result<bool, String> {
    let reply = RedisConnection::open(source)?.ask(&[b"CONFIG", b"GET", b"*"])?;
    let Ok(pairs) = reply.pairs() else { return Ok(false) };
    for pair in pairs {
        let [name, value] =
            pair.each_ref().map(|it| String::from_utf8_lossy(it.bytes().unwrap_or_default()));
        settings.add_shown(&name, &value);
    }
    settings.refusals.sort();
    Ok(true)
}

fn needs_of(
    Counts { footprint, peak_bytes, libraries, .. }: &Counts,
    settings: SettingsCheck,
) -> TakeoverNeeds {
    let store_bytes = footprint.store_bytes as usize;
    let maxmemory = settings.maxmemory_without_eviction().filter(|max| store_bytes >= *max);
    let mut obstacles = settings.refusals;
    obstacles.extend(maxmemory.map(|max| {
        let max = format_bytes(max as u64);
        format!(
            "maxmemory is {max}, which the data fill here, so writes would be refused: raise it"
        )
    }));
    let loading = Loading::new(Duration::MAX, None, &|_| {});
    if let Err(why) = Scripts::default().examine_libraries(libraries.clone(), &loading) {
        obstacles.push(format!("cannot load the functions: {why}"));
    }
    let memory_bytes = memory_needed(store_bytes.max(*peak_bytes))
        .max(smallest_memory_limit(footprint.largest_write as usize));
    TakeoverNeeds { memory_bytes: memory_bytes.next_multiple_of(MIB) as u64, obstacles }
}
