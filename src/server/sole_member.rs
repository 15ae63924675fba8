//! Ends the start of a single node that lacks a part of its data. A member of a cluster would get that
//! part from its leader, but a single node would wait for ever.

use super::ServerError;
use raftkv_config::Config;
use raftkv_replica::{INDEX_JUMP, Replica};
use raftkv_wal::Disk;

const OLDER_LOG: &str =
    "the log ends before the newest snapshot, so the files are of different times";
const OTHER_IDENTITY: &str = "the identity and the data are of different times";

#[cold]
pub(super) fn check_data<D: Disk>(
    config: &Config,
    replica: &mut Replica<D>,
) -> Result<(), ServerError> {
    let (name, dir) = (&config.name, config.data_dir.display());
    let raft = replica.node().raft();
    let members = &raft.membership().members;
    let is_single = config.members.keys().eq([&config.number]);
    if !is_single || members.values().any(|member| member.name != *name) {
        return Ok(());
    }
    let (is_member, has_members) = (members.contains_key(&raft.id()), !members.is_empty());
    // A sole member syncs its log before each snapshot, except the first one of a cluster. The log now
    // continues the snapshot, so only the mark lets the next start notice.
    if (1..INDEX_JUMP).contains(&replica.wal().skipped_entries()) {
        replica.mark_damaged(OLDER_LOG).map_err(ServerError::Wal)?;
    }
    let what = match replica.wal().damaged() {
        Some(what) => what,
        None if has_members && !is_member => OTHER_IDENTITY,
        None => return Ok(()),
    };
    log::error!("{what}");
    if is_member {
        log::error!(
            "to go on with the last whole state, and lose the writes after it, run: srvraft recover \
             {name} --data-dir {dir} --cluster {} --accept-loss-of {name}",
            config.cluster
        );
    }
    Err(ServerError::Files(format!(
        "no other node can repair the data of {name}. To use a backup, run: mv {dir} {dir}.old. Then \
         unpack it again, or start the node, which takes over Redis's files or awaits cltraft restore"
    )))
}
