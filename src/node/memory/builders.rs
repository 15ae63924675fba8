//! The allowance of an entry with builders, which are commands that make a value out of whole keys.
//!
//! A result may borrow all free memory while it is built, but afterwards the node must still have enough
//! to drain its store. That bounds a builder that is alone in its entry. A transaction usually deletes,
//! trims or renames its result, so only the free memory bounds it.

use super::ALLOWANCE_BYTES_MIN;
use crate::Node;
use raftkv_kv::entry::op::{Op, Ops, Step};
use raftkv_kv::redis::{result_bytes_max, share_of_allowance};
use raftkv_kv::{Command, Stamp, Store};

/// The real sizes of the keys that a builder names. A large builder follows no pending write, so these
/// are its sizes when it is applied.
struct BuilderKeys {
    /// The value that its result replaces.
    replaced_bytes: usize,
    /// For `COPY`: its source.
    copied_bytes: Option<usize>,
}

/// `None`: the `command` is a transaction.
fn keys_of(command: &[u8], store: &Store) -> Option<BuilderKeys> {
    let Ok(Command::Write { op, .. }) = Command::decode(command) else { return None };
    let Ops::One(Step { db, op: Op::Command(builder), .. }) = op.ops() else { return None };
    let heap_bytes = |key: &[u8]| {
        let record = store.database(db)?.record(key).filter(|it| !it.is_lent())?;
        Some(record.heap_bytes())
    };
    let keys = builder.keys();
    let (&first, &last) = keys.first().zip(keys.last())?;
    let is_copy = builder.row.signature.name == "copy";
    let leaves_database =
        is_copy && builder.arguments().skip(2).any(|it| it.eq_ignore_ascii_case(b"db"));
    let replaced = heap_bytes(if builder.builds_from_first_key() { last } else { first });
    Some(BuilderKeys {
        replaced_bytes: replaced.filter(|_| !leaves_database).unwrap_or(0),
        copied_bytes: heap_bytes(first).filter(|_| is_copy),
    })
}

impl Node {
    /// `usual_bytes` is the allowance that any other entry would get in place of this `command`.
    #[cold]
    pub(crate) fn allowance_for_builder(&self, usual_bytes: usize, command: &[u8]) -> usize {
        let Some(memory) = &self.capacity.memory else { return usual_bytes };
        let (pending_bytes, store) = (self.writes.growth_bytes(), self.machine.store());
        let bytes = usual_bytes.saturating_sub((pending_bytes + memory.voters_extra_bytes) / 2);
        let keys = keys_of(command, store);
        let Some(BuilderKeys { replaced_bytes, copied_bytes }) = keys else {
            return bytes.max(ALLOWANCE_BYTES_MIN);
        };
        let kept_bytes = store.stored_bytes().saturating_sub(replaced_bytes) + pending_bytes;
        let lasting_bytes = memory.overfull_bytes().saturating_sub(kept_bytes);
        let bytes = bytes.min(share_of_allowance(lasting_bytes)).max(ALLOWANCE_BYTES_MIN);
        // Apply would count a copy as text, which for a stream or for integers is far above its size.
        if copied_bytes.is_some_and(|copied| copied <= result_bytes_max(bytes)) {
            return Stamp::ALLOWANCE_BYTES_MAX;
        }
        bytes
    }
}

#[cfg(test)]
mod tests {
    use crate::Node;
    use crate::testing::{MIB, finish, leader, measure, send, send_many};

    fn exists(node: &Node, key: &str) -> bool {
        node.machine().store().is_collection(key.as_bytes())
    }

    /// Adds a set of about so many MiB.
    fn add_set(node: &mut Node, key: &str, mib: usize) {
        send_many(node, mib * 16, |it| format!("sadd {key} {key}{it}{}", "x".repeat(65_000)));
        finish(node);
    }

    #[test]
    fn a_builder_gets_only_what_is_free_at_the_voter_with_the_most_connections() {
        let mut node = leader();
        measure(&mut node, 60);
        let allowances = [0, 20].map(|mib| {
            node.capacity.memory.as_mut().unwrap().voters_extra_bytes = mib * MIB;
            node.allowance_for_builder(30 * MIB, &[])
        });
        assert_eq!(allowances, [30 * MIB, 20 * MIB]);
    }

    #[test]
    fn a_result_leaves_memory_for_draining_unless_it_replaces_as_much() {
        let mut node = leader();
        add_set(&mut node, "source", 14);
        add_set(&mut node, "old", 13);
        add_set(&mut node, "other", 56);
        for line in ["sunionstore new source", "copy source source db 1", "sunionstore old source"]
        {
            measure(&mut node, 92);
            send(&mut node, line);
            finish(&mut node);
        }
        let length = |key: &str| {
            let record = node.machine().store().record(key.as_bytes());
            record.and_then(|it| it.shared_collection()).map(|it| it.len())
        };
        assert_eq!(["new", "old"].map(length), [None, Some(14 * 16)]);
        assert!(node.machine().store().stored_bytes() < 90 * MIB);
    }

    #[test]
    fn a_copy_needs_only_its_real_size_also_behind_a_write_to_its_source() {
        let ids: String = (10_000_000..10_005_000).map(|id| format!(" {id}")).collect();
        for (before, is_done) in [("rpush ids 1", true), ("rename long ids", false)] {
            let mut node = leader();
            send_many(&mut node, 200, |_| format!("rpush ids{ids}"));
            add_set(&mut node, "long", 12);
            measure(&mut node, 110);
            node.capacity.memory.as_mut().unwrap().store_bytes_max = None;
            send(&mut node, before);
            send(&mut node, "copy ids backup");
            finish(&mut node);
            assert_eq!(exists(&node, "backup"), is_done, "{before}");
        }
    }

    #[test]
    fn copies_that_share_their_memory_still_fit_after_a_start() {
        let mut node = leader();
        send_many(&mut node, 420, |_| format!("rpush l {}", "x".repeat(100_000)));
        for copy in ["a", "b"] {
            finish(&mut node);
            measure(&mut node, 30);
            send(&mut node, &format!("copy l {copy}"));
        }
        finish(&mut node);
        assert!(exists(&node, "l"));
        assert!(node.machine().store().stored_bytes() < 110 * MIB);
    }
}
