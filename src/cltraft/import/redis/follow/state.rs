//! Reads and changes what the cluster knows of an import that follows (`kv/bulk_load/following.rs`).

use crate::command_line::import::RedisSource;
use raftkv_client::{Client, ClientError, Loaded};
use raftkv_kv::following::{FollowStep, FollowedRedis};
use xxhash_rust::xxh3::xxh3_64;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ImportPhase {
    None,
    Copying,
    Following,
    CutOver,
    Promoted,
}

#[derive(Clone, Copy)]
pub(super) struct ImportState {
    pub phase: ImportPhase,
    /// 0 for an import by release 0.4.0, which counts as copying until its end.
    pub id: u64,
    pub redis: FollowedRedis,
    /// The number for the next attempt to cut over.
    pub attempt: u64,
}

impl ImportState {
    pub fn read(client: &mut Client) -> Result<Self, ClientError> {
        let status = client.leader_status()?;
        let field = |name| status.iter().find(|it| it.0 == name).map_or("", |it| it.1.as_str());
        let phase = match field("import_state") {
            "copying" => ImportPhase::Copying,
            "following" => ImportPhase::Following,
            "cut_over" => ImportPhase::CutOver,
            "promoted" => ImportPhase::Promoted,
            _ => ImportPhase::None,
        };
        let mut ids = field("import_ids").split(',').flat_map(|it| u64::from_str_radix(it, 16));
        let [id, history, address] = std::array::from_fn(|_| ids.next().unwrap_or(0));
        let attempt = field("import_cut_overs_cancelled").parse().unwrap_or(0);
        Ok(ImportState { phase, id, redis: FollowedRedis { history, address }, attempt })
    }

    pub fn is_active(&self) -> bool {
        matches!(self.phase, ImportPhase::Copying | ImportPhase::Following)
    }
}

pub(super) fn identify(source: &RedisSource, replication_id: &str) -> FollowedRedis {
    FollowedRedis {
        history: xxh3_64(replication_id.as_bytes()),
        address: xxh3_64(source.endpoint.to_string().as_bytes()),
    }
}

/// Returns whether the cluster has accepted the step of the import with this id.
pub(super) fn propose(
    client: &mut Client,
    id: u64,
    step: FollowStep<'_>,
) -> Result<bool, ClientError> {
    Ok(client.load(step.to_command(id))? == Loaded::Accepted)
}
