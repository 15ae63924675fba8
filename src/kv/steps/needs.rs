//! The most that the rest of a transaction can reply and build. Removals with a short reply need
//! nothing.
//!
//! The bound follows from the steps, and from the keys as the transaction has found them. So it is the
//! same at every node, wherever that has paused, and it is part of the log's format.

use crate::kv::collections::Type;
use crate::kv::op::Op;
use crate::kv::redis::{Invocation, Reading};
use crate::kv::{Key, ReadOp, Steps, Store};
use std::collections::BTreeMap;

/// What a reply or a collection has for an element besides its bytes.
const ELEMENT_BYTES: usize = 32;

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
}

impl KeySize {
    fn of_string(bytes: usize) -> Self {
        KeySize { bytes, elements: bytes, element_bytes: bytes }
    }

    fn max(self, other: KeySize) -> KeySize {
        KeySize {
            bytes: self.bytes.max(other.bytes),
            elements: self.elements.max(other.elements),
            element_bytes: self.element_bytes.max(other.element_bytes),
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
    sizes: BTreeMap<Key, KeySize>,
    /// The strings that steps rewrite, each with its greatest length.
    rewritten: BTreeMap<Key, usize>,
    needs: Needs,
}

impl Needs {
    /// For the steps from the byte `from` of their encoding on. `None`: there is no bound, or a step may
    /// still conflict.
    #[cold]
    pub fn of_rest(store: &Store, steps: &Steps<'_>, from: usize) -> Option<Needs> {
        let (sizes, rewritten, needs) = Default::default();
        let (mut survey, mut start) = (Survey { store, sizes, rewritten, needs }, 0);
        while let Some((step, end)) = steps.at(start) {
            // The finished steps matter only for what they have added to keys.
            if start == from {
                (survey.needs, survey.rewritten) = Default::default();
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
                let (elements, element_bytes) =
                    (collection.cardinality(), collection.element_bytes_max());
                KeySize {
                    bytes: record.value_bytes() + elements * ELEMENT_BYTES,
                    elements,
                    element_bytes,
                }
            });
            sizes.fold(KeySize::default(), KeySize::max)
        })
    }

    fn reply(&mut self, bytes: usize) {
        self.needs.reply_bytes = self.needs.reply_bytes.saturating_add(bytes);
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
        let (keys, arguments) = (command.keys(), command.arguments().collect::<Vec<_>>());
        let is_short = command.replied_elements(u32::MAX as usize) == Some(0);
        let changes_sizes =
            command.row.writes_with(&arguments) && (command.grows || keys.len() > 1);
        if is_short && !changes_sizes {
            return true;
        }
        // Only the patterns of `SORT` repeat a whole key.
        let copies = 1 + arguments.iter().filter(|it| it.eq_ignore_ascii_case(b"get")).count();
        let (mut sum, mut largest) = (KeySize::default(), KeySize::default());
        for key in &keys {
            let size = *self.size(key);
            self.reply(match command.replied_elements(size.elements) {
                Some(count) => {
                    count.saturating_mul(size.element_bytes.saturating_add(ELEMENT_BYTES))
                }
                None => size.bytes.saturating_mul(copies),
            });
            sum = sum.plus(size);
            largest = largest.max(size);
        }
        if command.builds_from_keys() {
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
            let after = largest.plus(KeySize { bytes, elements: arguments.len(), element_bytes });
            for key in keys {
                *self.size(key) = after;
            }
        }
        !command.row.searches_with(&arguments)
    }
}
