//! The steps of a load that feature level 7 has added: keys of every type and database.
//!
//! They form one numbered sequence of records, so a repeated step is recognised and does nothing. A
//! collection may span many steps. It grows outside the databases, where no client sees it and nothing
//! of it expires, and gets its key in one moment when it is whole.
//!
//! ```text
//! step 5, open; step 6, records: sequence number 8, overwrites? 1, records up to the end; step 7, close
//! step 9, records for missing keys: sequence number 8, records up to the end
//! record 0, string: database 1, key, when it expires 8 (0: never), value
//! record 1, begin a collection: layout 1
//! record 2, element: key, value
//! record 3, more of the last element's value: bytes
//! record 4, end the collection: database 1, key, when it expires 8
//! ```

use crate::collections::{Collection, Layout, Slot};
use crate::costs::units::{BYTES_PER_WORK, EXPIRY_BYTES, OP_WORK};
use crate::entry::blobs::FIELD_BYTES_MAX;
use crate::redis::{Db, put_db, read_db};
use crate::{Data, EventClass, ITEM_BYTES, Stay, Store, Stored};
use raftkv_raft::Index;
use raftkv_util::codec::{Malformed, Reader, put_blob, put_u8, put_u64};

/// The most records of one entry.
pub const LOADED_RECORDS_MAX: usize = 4096;
/// The memory of an element besides its key and value, at most.
const ELEMENT_BYTES: usize = 80;

const STRING: u8 = 0;
const BEGIN: u8 = 1;
const ELEMENT: u8 = 2;
const MORE: u8 = 3;
const END: u8 = 4;

/// Where a value goes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Destination<'a> {
    pub db: Db,
    pub key: &'a [u8],
    /// In milliseconds of Unix time; 0: never.
    pub expires_at: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Record<'a> {
    String(Destination<'a>, &'a [u8]),
    Begin(Layout),
    Element(&'a [u8], &'a [u8]),
    /// An entry of a stream may be longer than an entry of the log.
    More(&'a [u8]),
    End(Destination<'a>),
}

impl<'a> Destination<'a> {
    fn encode(&self, out: &mut Vec<u8>) {
        put_db(out, self.db);
        put_blob(out, self.key);
        put_u64(out, self.expires_at);
    }

    fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        let db = read_db(reader)?;
        Ok(Destination { db, key: reader.blob("key")?, expires_at: reader.u64("expiry time")? })
    }
}

impl<'a> Record<'a> {
    pub fn encode(&self, out: &mut Vec<u8>) {
        match *self {
            Record::String(destination, value) => {
                put_u8(out, STRING);
                destination.encode(out);
                put_blob(out, value);
            }
            Record::Begin(layout) => out.extend([BEGIN, layout as u8]),
            Record::Element(key, value) => {
                put_u8(out, ELEMENT);
                put_blob(out, key);
                put_blob(out, value);
            }
            Record::More(bytes) => {
                put_u8(out, MORE);
                put_blob(out, bytes);
            }
            Record::End(destination) => {
                put_u8(out, END);
                destination.encode(out);
            }
        }
    }

    pub(super) fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        Ok(match reader.u8("kind of a record")? {
            STRING => Record::String(Destination::read(reader)?, reader.blob("value")?),
            BEGIN => {
                Record::Begin(Layout::from_byte(reader.u8("layout")?).ok_or(Malformed("layout"))?)
            }
            ELEMENT => Record::Element(reader.blob("key")?, reader.blob("value")?),
            MORE => Record::More(reader.blob("value")?),
            END => Record::End(Destination::read(reader)?),
            _ => return Err(Malformed("kind of a record")),
        })
    }

    /// The key and the string that it stores. Only the length of a command limits an element.
    pub(super) fn key_and_string(&self) -> (&'a [u8], &'a [u8]) {
        match *self {
            Record::String(destination, value) => (destination.key, value),
            Record::End(destination) => (destination.key, b""),
            Record::Begin(_) | Record::Element(..) | Record::More(_) => (b"", b""),
        }
    }

    /// The most bytes that it adds to the store. Its encoding is shorter.
    pub fn growth_bytes(&self) -> usize {
        match *self {
            Record::String(destination, value) => {
                ITEM_BYTES + EXPIRY_BYTES + destination.key.len() + value.len()
            }
            Record::End(destination) => ITEM_BYTES + EXPIRY_BYTES + destination.key.len(),
            Record::Element(key, value) => ELEMENT_BYTES + key.len() + value.len(),
            Record::More(bytes) => ELEMENT_BYTES + bytes.len(),
            Record::Begin(_) => ELEMENT_BYTES,
        }
    }
}

/// The sequence of records that the store is receiving. It is part of the state.
#[derive(Debug, Default)]
pub(crate) struct Intake {
    /// The id of its load; 0 if there is none.
    pub id: u64,
    /// The number of the last step that was applied.
    pub sequence: u64,
    /// The collection that has begun and not ended, if any, under the empty key.
    pub unfinished: Option<Slot>,
}

impl Store {
    /// Drops what an earlier sequence has left. With the id 0, no other one begins.
    pub(super) fn reset_intake(&mut self, id: u64) {
        (self.intake.id, self.intake.sequence) = (id, 0);
        if let Some(unfinished) = self.intake.unfinished.take().map(|slot| slot.collection) {
            self.discard_collection(unfinished);
        }
    }

    /// Returns false if the step is out of order or makes no sense. The latter ends the sequence.
    pub(super) fn take_in(
        &mut self,
        (id, sequence): (u64, u64),
        (records, overwrites): (&[Record<'_>], bool),
        at: Index,
    ) -> bool {
        if self.intake.id != id || sequence != self.intake.sequence + 1 {
            return self.intake.id == id && sequence <= self.intake.sequence;
        }
        self.intake.sequence = sequence;
        let mut unfinished = self.intake.unfinished.take().map(|slot| slot.collection);
        let is_valid =
            records.iter().all(|record| self.take_record(*record, &mut unfinished, overwrites, at));
        if let Some(collection) = unfinished {
            let slot = Slot { key: b""[..].into(), collection, modified: at, expires_at: 0 };
            self.intake.unfinished = Some(slot);
        }
        if !is_valid {
            self.reset_intake(0);
        }
        is_valid
    }

    fn take_record(
        &mut self,
        record: Record<'_>,
        unfinished: &mut Option<Collection>,
        overwrites: bool,
        at: Index,
    ) -> bool {
        self.add_work(OP_WORK + record.growth_bytes() as u64 / BYTES_PER_WORK);
        match (record, unfinished.as_mut()) {
            (Record::String(destination, value), None) => {
                self.publish(destination, Data::String(value.into()), overwrites, at);
            }
            (Record::Begin(layout), None) => *unfinished = Some(Collection::new(layout)),
            (Record::Element(key, value), Some(collection))
                if key.len().max(value.len()) <= FIELD_BYTES_MAX =>
            {
                add_element(collection, key, value);
            }
            (Record::More(bytes), Some(collection)) if !collection.is_small() => {
                let last = collection.len().saturating_sub(1);
                let fits = |value: &[u8]| value.len() + bytes.len() <= FIELD_BYTES_MAX;
                let Some((key, value)) = collection.at(last).filter(|it| fits(&it.1)) else {
                    return false;
                };
                let (key, value) = (key.to_vec(), [&value, bytes].concat());
                collection.replace_at(last, &key, &value);
                self.add_work(value.len() as u64 / BYTES_PER_WORK);
            }
            (Record::End(destination), Some(collection)) if !collection.is_empty() => {
                let whole = unfinished.take().expect("it was just matched");
                self.publish(destination, Data::Collection(whole), overwrites, at);
            }
            _ => return false,
        }
        true
    }

    fn publish(&mut self, destination: Destination<'_>, data: Data, overwrites: bool, at: Index) {
        let Destination { db, key, expires_at } = destination;
        let store = self.database_mut(db);
        if overwrites || store.stay_of(key).is_none() {
            store.set_stored(key, Stored { data, stay: Stay::until(expires_at) }, at);
            store.note_event(EventClass::Generic, "restore", key);
        } else if let Data::Collection(collection) = data {
            store.discard_collection(collection);
        }
    }
}

/// Whatever the elements are, a small layout stays small, and the keys of a sorted one rise.
fn add_element(collection: &mut Collection, key: &[u8], value: &[u8]) {
    match collection.layout() {
        Layout::List => collection.push(b"", value),
        Layout::SmallHash | Layout::SmallSet => {
            collection.set_field(key, value);
        }
        Layout::Hash | Layout::Set | Layout::SortedSet | Layout::Stream | Layout::Json => {
            collection.put(key, value);
        }
    }
}
