//! Settings in a configuration file that this version does not know.
//!
//! Each release of Redis adds lines to its `redis.conf`, and most files are copies of that. So an
//! unknown setting only gets a warning, unless ignoring it could cost data or open the node to
//! strangers.

use super::flags::FLAGS;
use super::habits;
use super::typed::Directive;
use raftkv_protocol::redis::known_settings::{self, Meaning};
use raftkv_util::suggest::closest;

/// A name with one of these may protect data or access, whoever has invented it. After a dash, only the
/// beginning of a word counts.
const PROTECTIVE_WORDS: &str = "acl aof append auth bind cert -dir dump encrypt evict fsync pass \
    persist policy protect -rdb rename save secret snapshot ssl tls -user";

/// Whether the node starts without this line, whose name is unknown. It does not if the name could be a
/// typo of a setting that has an effect, or if the line does not look like a setting at all.
pub(super) fn may_ignore(Directive { name, values }: &Directive) -> bool {
    let is_name = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    let name = name.replace('_', "-");
    let of_redis =
        known_settings::all().filter(|(_, meaning)| !matches!(meaning, Meaning::NoEffect));
    let with_effect = of_redis.map(|(name, _)| name).chain(FLAGS.iter().map(|flag| flag.name));
    is_name
        && !values.is_empty()
        && !PROTECTIVE_WORDS.split(' ').any(|word| format!("-{name}").contains(word))
        && habits::counterpart(&name).is_none()
        && closest(&name, with_effect).is_none()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::file::parse_line;

    fn is_ignored(line: &str) -> bool {
        may_ignore(&parse_line(line.as_bytes()).unwrap())
    }

    #[test]
    fn new_and_retired_settings_are_ignored() {
        for line in [
            "array-slice-bits 12",
            "vm-enabled no",
            "search.workers 4",
            "maxmemory-functions 0",
            "cachedirname x",
        ] {
            assert!(is_ignored(line), "{line}");
        }
    }

    #[test]
    fn typos_and_settings_that_may_protect_something_are_errors() {
        let lines = "requirepas x, require-password x, apendonly yes, append-only-file yes, dri /data, \
            protected_mode yes, bnid ::1, svae 60 1, maxmemory-polcy noeviction, tls-new-check yes, \
            min-replicas-to-wirte 1, db-filename a.rdb, usr app off, replica-of a 1, data_dir /data, \
            aof-enabled yes, directory /data, maxmemory-eviction-policy noeviction, rdb-file a.rdb, \
            persistence yes, port: 6379, [server], unknown";
        for line in lines.split(", ") {
            assert!(!is_ignored(line), "{line}");
        }
    }
}
