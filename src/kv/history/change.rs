//! Changes as streams show them.

use crate::Key;
use raftkv_util::codec::{Malformed, Reader, put_blob, put_u8};
use std::rc::Rc;

/// Memory of a change besides its key and value, in bytes.
const CHANGE_BYTES: usize = 96;

const SET: u8 = 0;
const DELETED: u8 = 1;
const FLUSHED: u8 = 2;

/// A change of one key, or of all keys.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Change {
    Set {
        key: Key,
        value: Rc<[u8]>,
    },
    Deleted {
        key: Key,
    },
    /// All keys were removed.
    Flushed,
}

/// The same with borrowed bytes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ChangeRef<'a> {
    Set { key: &'a [u8], value: &'a [u8] },
    Deleted { key: &'a [u8] },
    Flushed,
}

impl Change {
    /// An estimate of its memory, and of its length in an answer, in bytes. Never too low.
    #[doc(hidden)]
    pub fn cost_bytes(&self) -> usize {
        self.view().cost_bytes()
    }

    #[doc(hidden)]
    pub fn view(&self) -> ChangeRef<'_> {
        match self {
            Change::Set { key, value } => ChangeRef::Set { key, value },
            Change::Deleted { key } => ChangeRef::Deleted { key },
            Change::Flushed => ChangeRef::Flushed,
        }
    }
}

impl<'a> ChangeRef<'a> {
    /// Whether it changes a key with this prefix. The removal of all keys does.
    pub fn concerns(self, prefix: &[u8]) -> bool {
        match self {
            ChangeRef::Set { key, .. } | ChangeRef::Deleted { key } => key.starts_with(prefix),
            ChangeRef::Flushed => true,
        }
    }

    /// As [`Change::cost_bytes`].
    pub fn cost_bytes(self) -> usize {
        CHANGE_BYTES
            + match self {
                ChangeRef::Set { key, value } => key.len() + value.len(),
                ChangeRef::Deleted { key } => key.len(),
                ChangeRef::Flushed => 0,
            }
    }

    pub fn to_change(self) -> Change {
        match self {
            ChangeRef::Set { key, value } => Change::Set { key: key.into(), value: value.into() },
            ChangeRef::Deleted { key } => Change::Deleted { key: key.into() },
            ChangeRef::Flushed => Change::Flushed,
        }
    }

    pub fn encode(self, out: &mut Vec<u8>) {
        match self {
            ChangeRef::Set { key, value } => {
                put_u8(out, SET);
                put_blob(out, key);
                put_blob(out, value);
            }
            ChangeRef::Deleted { key } => {
                put_u8(out, DELETED);
                put_blob(out, key);
            }
            ChangeRef::Flushed => put_u8(out, FLUSHED),
        }
    }

    pub fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        match reader.u8("kind of a change")? {
            SET => {
                let key = reader.blob("key")?;
                Ok(ChangeRef::Set { key, value: reader.blob("value")? })
            }
            DELETED => Ok(ChangeRef::Deleted { key: reader.blob("key")? }),
            FLUSHED => Ok(ChangeRef::Flushed),
            _ => Err(Malformed("kind of a change")),
        }
    }
}
