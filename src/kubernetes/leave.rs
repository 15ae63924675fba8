//! `srvraft leave-if-scaled-down`, the hook that runs before a pod's node is stopped (`preStop`). If
//! the StatefulSet has shrunk, it asks the node to leave the cluster for good. `server/leaving.rs`
//! does that.
//!
//! # Why nothing else looks like a scale-down
//!
//! A StatefulSet of N replicas has the pods 0 to N - 1. It never starts a pod with a higher number. So
//! if the wanted number of replicas (`spec.replicas`) is not above the number of this pod, nobody will
//! start this pod again. In all other cases the same pod comes back with the same volume, and its node
//! must stay a member:
//!
//! - A rolling restart, a drain, an eviction, a deleted pod and a failed probe do not change
//!   `spec.replicas`. The number of running pods (`status.replicas`) changes, and is not looked at.
//! - Zero replicas switch the whole cluster off. Its data stay.
//! - If the StatefulSet is deleted, with or without its pods, there is nothing to read. An operator does
//!   that to change its volumes.
//! - If the API does not answer, the node stays. An operator can remove it later.
//!
//! If somebody scales up again in the meantime, the node has left, and joins again with an empty folder.
//! The numbers of the pods have to begin at 0 (`spec.ordinals` is not set), as this object does not tell
//! where they begin.

use super::Api;
use raftkv_util::json::Json;
use raftkv_wal::LEAVE_FILE;
use std::fs;
use std::path::Path;

/// `set` and `ordinal` are the parts of the pod's name. Returns what was done, and why.
///
/// # Errors
///
/// Nothing was done, because this is not known.
pub fn leave_if_scaled_down(
    api: &Api,
    set: &str,
    ordinal: u64,
    data_dir: &Path,
) -> Result<String, String> {
    let namespace = api.namespace()?;
    let path = format!("/apis/apps/v1/namespaces/{namespace}/statefulsets/{set}/scale");
    let scale = api.get(&path)?;
    let replicas = Json::new(&scale).get("spec").and_then(|spec| spec.get("replicas"));
    let replicas = replicas.and_then(|mut replicas| replicas.word().ok()?.parse::<u64>().ok());
    let replicas =
        replicas.ok_or_else(|| format!("{path} does not say how many replicas it has"))?;
    let facts = format!("StatefulSet {set} shall have {replicas} replicas");
    if replicas == 0 || replicas > ordinal {
        return Ok(format!("{set}-{ordinal} stays a member: {facts}"));
    }
    let file = data_dir.join(LEAVE_FILE);
    fs::write(&file, "").map_err(|error| format!("{}: {error}", file.display()))?;
    Ok(format!("{set}-{ordinal} leaves the cluster when it is stopped: {facts}"))
}
