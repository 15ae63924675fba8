//! The most that the rest of a transaction can reply and build. Removals with a short reply need
//! nothing.
//!
//! The bound follows from the steps, and from the keys as the transaction has found them. So it is the
//! same at every node, wherever that has paused, and it is part of the log's format.

use crate::collections::{ElementLengths, Type};
use crate::entry::op::Op;
use crate::redis::signature::Flag;
use crate::redis::{Invocation, Reading, count_by_score};
use crate::{Key, ReadOp, Steps, Store};
use std::collections::{BTreeMap, BTreeSet};
use xxhash_rust::xxh3::{xxh3_64, xxh3_64_with_seed};

/// What a reply or a collection has for an element besides its bytes.
const ELEMENT_BYTES: usize = 32;
/// More words than the options of any command have.
const LISTED_WORDS_MAX: usize = 1024;

#[derive(Default)]
pub(super) struct Needs {
    pub reply_bytes: usize,
    pub built_bytes: usize,
}

/// The most that a key of one name holds, in any database.
#[derive(Clone, Copy, Default)]
struct KeySize {
    bytes: usize,
    elements: usize,
    element_bytes: usize,
    /// As in [`ElementLengths`].
    usual_bytes: usize,
    excess_bytes: usize,
}

impl KeySize {
    fn of_string(bytes: usize) -> Self {
        KeySize::of_equal_elements(bytes, bytes, bytes)
    }

    fn of_equal_elements(bytes: usize, elements: usize, element_bytes: usize) -> Self {
        KeySize { bytes, elements, element_bytes, usual_bytes: element_bytes, excess_bytes: 0 }
    }

    fn max(self, other: KeySize) -> KeySize {
        KeySize {
            bytes: self.bytes.max(other.bytes),
            elements: self.elements.max(other.elements),
            element_bytes: self.element_bytes.max(other.element_bytes),
            usual_bytes: self.usual_bytes.max(other.usual_bytes),
            excess_bytes: self.excess_bytes.saturating_add(other.excess_bytes),
        }
    }

    fn plus(self, other: KeySize) -> KeySize {
        KeySize {
            bytes: self.bytes.saturating_add(other.bytes),
            elements: self.elements.saturating_add(other.elements),
            ..self.max(other)
        }
    }
}

struct Survey<'a> {
    store: &'a Store,
    may_cut_pops: bool,
    sizes: BTreeMap<Key, KeySize>,
    /// The keys that may have got members or scores.
    grown: BTreeSet<Key>,
    /// The hashes of the fields that steps ask for.
    named: BTreeSet<u64>,
    /// How much of each key's excess the replies have had.
    replied_excess: BTreeMap<Key, usize>,
    /// The strings that steps rewrite, each with its greatest length.
    rewritten: BTreeMap<Key, usize>,
    needs: Needs,
}

impl Needs {
    /// For the steps from the byte `from` of their encoding on. `None`: there is no bound, or a step may
    /// still conflict.
    #[cold]
    pub fn of_rest(
        store: &Store,
        steps: &Steps<'_>,
        from: usize,
        may_cut_pops: bool,
    ) -> Option<Needs> {
        let (sizes, grown, named, replied_excess, rewritten, needs) = Default::default();
        let mut survey =
            Survey { store, may_cut_pops, sizes, grown, named, replied_excess, rewritten, needs };
        let mut start = 0;
        while let Some((step, end)) = steps.at(start) {
            // The finished steps matter only for what they have added to keys.
            if start == from {
                (survey.needs, survey.rewritten) = Default::default();
                (survey.named, survey.replied_excess) = Default::default();
            }
            let is_bounded = match step.step().op {
                Op::Command(command) => survey.add_command(&command),
                Op::ReadCommand(encoded) => survey.add_command(&Reading::invocation(encoded)),
                op => survey.add_typed(&op),
            };
            if !is_bounded && start >= from {
                return None;
            }
            start = end;
        }
        let Survey { mut needs, rewritten, .. } = survey;
        needs.built_bytes = rewritten.into_values().fold(needs.built_bytes, usize::saturating_add);
        Some(needs)
    }
}

impl Survey<'_> {
    #[cold]
    fn size(&mut self, key: &[u8]) -> &mut KeySize {
        self.sizes.entry(key.into()).or_insert_with(|| {
            let sizes = self.store.records_before(key).map(|record| {
                if record.key_type() == Type::String {
                    return KeySize::of_string(record.value_bytes());
                }
                let collection = record.collection();
                let ElementLengths { longest, usual, excess } = collection.element_lengths();
                let elements = collection.cardinality();
                KeySize {
                    bytes: record.value_bytes() + elements * ELEMENT_BYTES,
                    elements,
                    element_bytes: longest,
                    usual_bytes: usual,
                    excess_bytes: excess,
                }
            });
            sizes.fold(KeySize::default(), KeySize::max)
        })
    }

    fn reply(&mut self, bytes: usize) {
        self.needs.reply_bytes = self.needs.reply_bytes.saturating_add(bytes);
    }

    /// See [`count_by_score`]. Removals can only have made the range shorter.
    #[cold]
    fn members_in_range(&self, command: &Invocation<'_>, key: &[u8]) -> Option<usize> {
        if self.grown.contains(key) {
            return None;
        }
        let sets = self.store.records_before(key).filter(|it| it.key_type() == Type::SortedSet);
        sets.filter_map(|record| count_by_score(command, &record.collection())).max()
    }

    /// Whether the reply has no element that an earlier such reply has had.
    #[cold]
    fn replies_once(&mut self, command: &Invocation<'_>) -> bool {
        if !matches!(command.row.signature.name, "hget" | "hmget") {
            return command.popped_count().is_some();
        }
        let seed = xxh3_64(command.arguments().next().unwrap_or_default());
        command.arguments().skip(1).all(|field| self.named.insert(xxh3_64_with_seed(field, seed)))
    }

    /// So many elements of the key go into a reply. Its few long ones count only once if they can.
    #[cold]
    fn reply_elements(&mut self, key: &[u8], count: usize, replies_once: bool) {
        let KeySize { element_bytes, usual_bytes, excess_bytes, .. } = *self.size(key);
        let mut bytes = count.saturating_mul(element_bytes - usual_bytes);
        if replies_once && bytes > 0 {
            let replied = self.replied_excess.entry(key.into()).or_default();
            bytes = bytes.min(excess_bytes.saturating_sub(*replied));
            *replied += bytes;
        }
        self.reply(bytes);
        self.reply(count.saturating_mul(usual_bytes.saturating_add(ELEMENT_BYTES)));
    }

    /// Returns whether the step has a bound.
    #[cold]
    fn add_typed(&mut self, op: &Op<'_>) -> bool {
        if op.returned_key().is_some() || matches!(op, Op::Read(ReadOp::Values(_), _)) {
            op.for_each_key(|used| {
                let bytes = self.size(used.key).element_bytes;
                self.reply(bytes.saturating_add(ELEMENT_BYTES));
            });
        }
        match *op {
            Op::Set { .. } | Op::SetMany(_) => op.for_each_key(|used| {
                let size = self.size(used.key);
                *size = size.max(KeySize::of_string(used.value_bytes));
            }),
            Op::Append { key, value, .. } => {
                let size = self.size(key);
                *size =
                    size.max(KeySize::of_string(size.element_bytes.saturating_add(value.len())));
            }
            _ => {}
        }
        !matches!(op, Op::Watch { .. } | Op::Read(ReadOp::Range(_), _))
    }

    /// Returns whether the step has a bound.
    #[cold]
    fn add_command(&mut self, command: &Invocation<'_>) -> bool {
        let keys = command.keys();
        // A removal from one key may have more words than there is memory to list. No such command has
        // patterns, or searches.
        let only_removes =
            command.row.signature.has(Flag::Write) && !command.row.signature.has(Flag::DenyOom);
        let listed = if only_removes && keys.len() == 1 { LISTED_WORDS_MAX } else { usize::MAX };
        let arguments: Vec<_> = command.arguments().take(listed).collect();
        let changes_sizes =
            command.row.writes_with(&arguments) && (command.grows || keys.len() > 1);
        if command.has_short_reply() && !changes_sizes {
            return true;
        }
        // Only the patterns of `SORT` repeat a whole key.
        let copies = 1 + arguments.iter().filter(|it| it.eq_ignore_ascii_case(b"get")).count();
        let (mut sum, mut largest) = (KeySize::default(), KeySize::default());
        let replies_once = self.replies_once(command);
        for key in &keys {
            let size = *self.size(key);
            let popped = command.popped_count().filter(|_| !self.may_cut_pops);
            let popped = popped.map(|count| count.min(size.elements));
            match popped.or_else(|| command.replied_elements(size.elements)) {
                Some(count) => self.reply_elements(key, count, replies_once),
                None => {
                    let count = self.members_in_range(command, key).unwrap_or(usize::MAX);
                    let bytes =
                        count.saturating_mul(size.element_bytes.saturating_add(ELEMENT_BYTES));
                    self.reply(bytes.min(size.bytes.saturating_mul(copies)));
                }
            }
            sum = sum.plus(size);
            largest = largest.max(size);
        }
        if command.builds_from_keys() || command.builds_for_reply() {
            let bytes = sum.bytes.saturating_mul(1 + copies);
            self.needs.built_bytes = self.needs.built_bytes.saturating_add(bytes);
            largest = sum;
        }
        if let Some((length, key)) = command.built_length().zip(keys.first()) {
            largest = largest.max(KeySize::of_string(length));
            self.rewritten.insert((*key).into(), largest.element_bytes);
        }
        if changes_sizes {
            // Any of its keys may get its arguments, and what another of them holds.
            let moved_bytes = if keys.len() > 1 { largest.element_bytes } else { 0 };
            let own_bytes = 2 * command.words.len() + arguments.len() * ELEMENT_BYTES;
            let (bytes, element_bytes) =
                (moved_bytes.saturating_add(own_bytes), command.words.len());
            let mut after =
                largest.plus(KeySize::of_equal_elements(bytes, arguments.len(), element_bytes));
            // An element that moves to another key may be in a reply again.
            after.usual_bytes = after.usual_bytes.max(moved_bytes);
            for key in keys {
                *self.size(key) = after;
                self.grown.insert(key.into());
            }
        }
        !command.row.searches_with(&arguments)
    }
}
