//! What a node says of itself at `--standalone-port`: it is a master without replicas.
//!
//! Some libraries send no write to a replica, and others dial every address that they learn. Behind one
//! address, a client must do neither. So Redis's answers name no other node, whoever leads. `RAFT` and
//! raftkv's own sections of `INFO` stay truthful, because no Redis library reads them.

use super::View;
use raftkv_protocol::redis::resp::{put_array, put_bulk, put_integer};

/// What `CONFIG GET` says about replication at a master with Redis's defaults.
const REPLICATION_SETTINGS: [(&str, &str); 8] = [
    ("replica-priority", "100"),
    ("replica-read-only", "yes"),
    ("replica-serve-stale-data", "yes"),
    ("replicaof", ""),
    ("slave-priority", "100"),
    ("slave-read-only", "yes"),
    ("slave-serve-stale-data", "yes"),
    ("slaveof", ""),
];

impl View<'_> {
    pub(super) fn put_standalone_role(&self, out: &mut Vec<u8>) {
        put_array(out, 3);
        put_bulk(out, b"master");
        put_integer(out, self.node.machine().applied() as i64);
        put_array(out, 0);
    }

    /// The value of a setting that only the standalone port has.
    pub(super) fn standalone_setting(&self, name: &str) -> Option<&'static str> {
        let found = REPLICATION_SETTINGS.iter().find(|(known, _)| *known == name);
        found.filter(|_| self.port.is_standalone()).map(|(_, value)| *value)
    }
}
