//! Tells the deletions of `FT.DROPINDEX DD` from those of other clients, so that an undo finds them.
//!
//! Each of its steps deletes a page of keys as `DEL` does. The first key is the mark, which does not
//! exist. So the entry needs no feature level.

use crate::{Blobs, Command, WriteOp};
use xxhash_rust::xxh3::xxh3_64;

const PREFIX: &str = "raftkv:dropindex:";

/// It stands for the name of an index, which may be longer than a key.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct DropMark(Vec<u8>);

impl DropMark {
    pub fn of_index(name: &[u8]) -> Self {
        DropMark(format!("{PREFIX}{:016x}", xxh3_64(name)).into_bytes())
    }

    /// `None`: the command is no such step.
    pub fn of_step(command: &[u8]) -> Option<Self> {
        let Ok(Command::Write { op: WriteOp::DeleteMany { keys }, .. }) = Command::decode(command)
        else {
            return None;
        };
        let first = keys.iter().next().filter(|key| key.starts_with(PREFIX.as_bytes()));
        first.map(|key| DropMark(key.to_vec()))
    }

    /// The step that deletes these keys.
    pub fn step(&self, keys: &[&[u8]]) -> Vec<u8> {
        let keys = Blobs::to_bytes([&[&self.0[..]], keys].concat());
        let op = WriteOp::DeleteMany { keys: Blobs::new(&keys).expect("they were just encoded") };
        Command::Write { request: None, op }.to_bytes()
    }
}
