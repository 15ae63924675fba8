//! The RDB file of a running store, a short step at a time.
//!
//! The file begins with its version, and old servers refuse a new one. So the stream first looks at all
//! collections, and takes the oldest format that holds them.

use super::{RdbFormat, RdbWriter};
use crate::snapshot::moment::KeysOfMoment;
use crate::{Definitions, Library, Machine, Store};
use std::rc::Rc;

/// A step ends once it has so many bytes, before or after compression, or after so many keys. A request
/// may have to wait for a step, so it takes only some microseconds.
const STEP_BYTES: usize = 2 * 1024;
const STEP_KEYS: usize = 4;
const STEP_SURVEYED_KEYS: usize = 32;

pub struct RdbStream {
    /// `None` until the format is known.
    writer: Option<RdbWriter>,
    keys: KeysOfMoment,
    libraries: Vec<Rc<Library>>,
    definitions: Definitions,
    format: RdbFormat,
    is_compressed: bool,
    /// A lease's time to live counts from here, in milliseconds of Unix time.
    now_ms: u64,
}

impl RdbStream {
    /// Of the present state. Without `has_keys`, the file has only the functions.
    pub fn begin(machine: &mut Machine, has_keys: bool, now_ms: u64) -> Self {
        RdbStream {
            writer: None,
            keys: if has_keys { KeysOfMoment::of(machine) } else { KeysOfMoment::default() },
            libraries: machine.functions().libraries().cloned().collect(),
            definitions: if has_keys {
                machine.definitions().clone()
            } else {
                Definitions::default()
            },
            format: RdbFormat::Redis70,
            is_compressed: false,
            now_ms,
        }
    }

    pub fn with_compression(self, is_compressed: bool) -> Self {
        RdbStream { is_compressed, ..self }
    }

    /// States with the same digest give files with the same data. It is 0 without any data.
    pub fn digest_of(machine: &Machine) -> u64 {
        // A file has the held jobs in their queues.
        let held = machine.queues().held_elements() as u64;
        let others = machine.functions().digest().wrapping_add(machine.definitions().digest());
        machine.store().digest().wrapping_add(others).wrapping_add(held)
    }

    /// Appends the bytes of the next step, if it has any. Returns whether the file is whole.
    pub fn go_on(&mut self, store: &Store, out: &mut Vec<u8>) -> bool {
        let Some(writer) = &mut self.writer else {
            self.survey(store, out);
            return false;
        };
        let end = out.len() + STEP_BYTES;
        let work_end = writer.work() + STEP_BYTES as u64;
        for _ in 0..STEP_KEYS {
            if !writer.go_on(out) || out.len() >= end || writer.work() >= work_end {
                break;
            } else if let Some(library) = self.libraries.pop() {
                writer.add_library(&library.code, out);
            } else if self.keys.is_at_end() {
                writer.end(out);
                return true;
            } else if let Some(mut key) = self.keys.next(store) {
                key.end_lease_from(self.now_ms);
                writer.begin_key(key).expect("the format holds every key");
            }
        }
        false
    }

    fn survey(&mut self, store: &Store, out: &mut Vec<u8>) {
        let is_known = self.keys.survey(store, STEP_SURVEYED_KEYS, |collection| {
            match RdbFormat::needed_for(collection) {
                RdbFormat::Redis70 => {}
                _ if self.format == RdbFormat::Redis88 => {}
                needed => self.format = needed,
            }
        });
        if is_known {
            let mut writer =
                RdbWriter::begin(self.format, out).with_compression(self.is_compressed);
            writer.add_indexes(&self.definitions, out);
            self.writer = Some(writer);
        }
    }
}
