//! The text of `--version`, for both programs.

use raftkv_kv::STATE_VERSION;
use raftkv_protocol::binary::hello::{VERSION_MAX, VERSION_MIN};
use raftkv_protocol::redis::REDIS_VERSION;
use raftkv_wal::{LOG_VERSION, SNAPSHOT_VERSION};

/// The commit of a release build. `build.rs` finds it.
const COMMIT: Option<&str> = option_env!("RAFTKV_COMMIT");

/// The version, the commit, and the versions of the formats. Two nodes can form a cluster if both speak
/// a version of the protocol. A node reads a folder if its formats are not newer than the node's own.
pub fn of(program: &str) -> String {
    let commit = COMMIT.filter(|it| !it.is_empty()).unwrap_or("unknown");
    format!(
        "{program} {} (commit {commit})\nformats: log {LOG_VERSION}, snapshot {SNAPSHOT_VERSION}, state \
         {STATE_VERSION}, protocol {VERSION_MIN} to {VERSION_MAX}\n",
        env!("CARGO_PKG_VERSION")
    )
}

/// Redis's one line. Test fixtures and scripts take its first number for the version of Redis.
pub fn of_redis_server() -> String {
    let commit = COMMIT.filter(|it| !it.is_empty()).unwrap_or("00000000");
    format!(
        "Redis server v={REDIS_VERSION} sha={commit}:0 malloc=mimalloc bits={} build=raftkv-{}\n",
        usize::BITS,
        env!("CARGO_PKG_VERSION")
    )
}
