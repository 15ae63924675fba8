//! Reads Redis's files into the state of a new node, for a takeover. The store on which the files are
//! replayed becomes that state, so the keys are in memory only once.

use super::super::snapshot;
use super::input::FileFormat;
use super::replay::Replay;
use super::{Replaying, SourceFiles};
use crate::command_line::backups::FileName;
use crate::import::Target;
use raftkv_host::stamp::unix_ms;
use raftkv_kv::Machine;
use raftkv_script::{Loading, Scripts};
use raftkv_takeover::TakeoverPlan;
use std::path::Path;
use std::time::Duration;

/// Fails unless the state has all that Redis would load.
pub(in crate::import) fn read_state(path: &Path, plan: &TakeoverPlan) -> Result<Machine, String> {
    let SourceFiles { name, parts, lack, .. } = SourceFiles::open(&FileName::Path(path.into()))?;
    if let Some(why) = lack {
        return Err(why);
    }
    if !plan.files.appendonly && !matches!(parts[0].format()?, FileFormat::Rdb(_)) {
        return Err(format!("{name} is no RDB file"));
    }
    let now_ms = unix_ms();
    let mut replay = Replay::new(now_ms);
    let (_, counts) = snapshot::collect(&Target::checking(plan.limits), now_ms, |reading| {
        let mut replaying = Replaying {
            accepts_torn_end: plan.files.aof_load_truncated,
            memory_limit_bytes: plan.memory_limit_bytes,
            ..Replaying::new(reading, &mut replay)
        };
        replaying.read_parts(parts)?;
        replay.store.keys().try_for_each(|key| reading.keep(key))
    })?;
    if replay.indexes.name_losses() + counts.refused + counts.gaps > 0 {
        return Err(format!(
            "the node cannot take all of {name}. To do without what is named above, move Redis's \
             files away, start the node, and copy the rest with cltraft import --partial --from-rdb"
        ));
    }
    let loading = Loading::new(Duration::MAX, None, &|_| {});
    let libraries = Scripts::default().examine_libraries(replay.libraries, &loading);
    let indexes = replay.indexes.definitions();
    let machine = libraries.and_then(|it| replay.store.into_machine(it, indexes, now_ms));
    machine.map_err(|why| format!("cannot load the functions of {name}: {why}"))
}
