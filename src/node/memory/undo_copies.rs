//! What a write copies in order to be able to undo itself. The leader refuses it if that does not fit.
//!
//! This estimate serves only the feature levels below 10, whose entries cannot drop their undo.

use super::STEP_BYTES;
use crate::kv::collections::Type;
use crate::kv::entry::op::{Op, Ops, Step};
use crate::kv::redis::{DATABASES, Db, Invocation};
use crate::kv::{Key, KeyRecord, Store};
use std::collections::BTreeMap;

/// What a transaction copies because the old versions of its keys stay until its end.
#[derive(Default)]
pub(in crate::node) struct UndoneRecords {
    by_key: BTreeMap<(Db, Key), usize>,
    pub bytes: usize,
    /// The first name of each key that a step has renamed or copied.
    origins: BTreeMap<Key, Key>,
    /// A step may have taken a key to another database.
    has_moved: bool,
}

impl UndoneRecords {
    /// `store` has all databases, as they are before the first step.
    pub fn add_step(&mut self, store: &Store, step: &Step<'_>) {
        match step.op {
            Op::Command(command) if command.scatters() => {
                for key in command.keys() {
                    self.add(store, step, key);
                }
            }
            // A command edits the key in its first argument, or moves something to the second.
            Op::Command(command) => {
                for key in command.arguments().take(2) {
                    self.add(store, step, key);
                }
                self.note_move(&command);
            }
            Op::Read(..) | Op::Watch { .. } => {}
            op => op.for_each_key(|used| self.add(store, step, used.key)),
        }
    }

    fn note_move(&mut self, command: &Invocation<'_>) {
        let name = command.row.signature.name;
        self.has_moved |=
            matches!(name, "move" | "swapdb") || (name == "copy" && command.argument_count() > 3);
        // The lease of a key goes wherever its value goes.
        if let Some((old, new)) = command.passes_lease() {
            let origin = self.origins.get(old).cloned().unwrap_or_else(|| old.into());
            self.origins.insert(new.into(), origin);
        }
    }

    /// Counts each record that may have this name by now.
    fn add(&mut self, store: &Store, step: &Step<'_>, key: &[u8]) {
        let origin = self.origins.get(key).filter(|origin| ***origin != *key).cloned();
        let databases = if self.has_moved { 0..DATABASES as Db } else { step.db..step.db + 1 };
        for db in databases {
            for key in origin.as_deref().into_iter().chain([key]) {
                if let Some(record) = store.database(db).and_then(|it| it.record(key)) {
                    self.add_record(db, record, step.op);
                }
            }
        }
    }

    fn add_record(&mut self, db: Db, record: KeyRecord<'_>, op: Op<'_>) {
        let (more, at_most) = match (record.shared_collection(), op) {
            (Some(tree), Op::Command(command)) => {
                let arguments = command.argument_count().saturating_sub(1);
                let named_bytes = tree.bytes_to_edit(arguments, command.grows);
                (named_bytes + command.bytes_to_remove(tree), tree.heap_bytes())
            }
            // A removed record frees as much as its copy takes, but the allocator lags behind.
            (_, Op::Remove { .. } | Op::RemoveMany(_)) => (usize::MAX, record.encoded_bytes() / 2),
            // The history has a copy of a string too.
            _ if record.key_type() == Type::String => (usize::MAX, 2 * record.encoded_bytes()),
            _ => (usize::MAX, record.encoded_bytes()),
        };
        // `STEP_BYTES` has space for a short record.
        if at_most > STEP_BYTES / 4 {
            let counted = self.by_key.entry((db, record.key.into())).or_default();
            let more = more.min(at_most.saturating_sub(*counted));
            *counted += more;
            self.bytes += more;
        }
    }
}

/// Besides a transaction, a pop with a count keeps the old version, in case its reply becomes too long.
pub(in crate::node) fn copies_for_undo(ops: &Ops<'_>) -> bool {
    match ops {
        Ops::Transaction(_) => true,
        Ops::One(Step { op: Op::Command(command), .. }) => {
            command.scatters() && command.may_be_given_up()
        }
        Ops::One(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use crate::kv::redis::{Invocation, row_named};
    use crate::node::testing::*;

    #[test]
    fn the_copies_of_a_removal_from_a_list_follow_its_matches() {
        let mut node = leader();
        let part: String = (0..1000).map(|it| format!(" {:0100}", it % 25)).collect();
        send_many(&mut node, 50, |_| format!("rpush l{part}"));
        finish(&mut node);
        let record = node.machine().store().record(b"l").unwrap();
        let (list, common) = (record.shared_collection().unwrap(), format!("{:0100}", 7));
        let copied = |count: &str, value: &str| {
            let words =
                Invocation::encode_words("lrem", &[b"l", count.as_bytes(), value.as_bytes()]);
            Invocation::new(row_named("lrem"), &words, u32::MAX).bytes_to_remove(list)
        };
        assert!(copied("0", &common) > list.heap_bytes() / 2);
        assert_eq!(copied("-100", &common), list.bytes_to_remove(100));
        assert_eq!([copied("1", &common), copied("0", "absent")], [list.bytes_to_remove(1), 0]);
    }

    #[test]
    fn the_matches_in_a_list_of_equal_batches_are_found() {
        let mut node = leader();
        let batch: String = (0..200).map(|it| if it == 100 { " dead" } else { " job" }).collect();
        send_many(&mut node, 640, |_| format!("rpush l{batch}"));
        finish(&mut node);
        let record = node.machine().store().record(b"l").unwrap();
        let words = Invocation::encode_words("lrem", &[b"l", b"0", b"dead"]);
        let command = Invocation::new(row_named("lrem"), &words, u32::MAX);
        let list = record.shared_collection().unwrap();
        assert!(command.bytes_to_remove(list) >= list.bytes_to_remove(320));
    }

    #[test]
    fn a_pop_with_a_count_is_refused_if_its_copies_do_not_fit() {
        let mut node = leader();
        let members = |part| (0..1000).map(|it| format!(" {part}:{it:0100}")).collect::<String>();
        send_many(&mut node, 80, |part| format!("sadd s{}", members(part)));
        finish(&mut node);
        measure(&mut node, 116);
        let applied = [5000, 500].map(|count| {
            let before = node.machine().applied();
            send(&mut node, &format!("spop s {count}"));
            finish(&mut node);
            node.machine().applied() - before
        });
        assert_eq!(applied, [0, 1]);
    }
}
