//! The numbers of databases, and their encoding.
//!
//! A store takes any number below [`DATABASES`]. Each node's setting `databases` says which of them its
//! clients may name, so the result of an entry does not depend on it.

use crate::{FeatureLevel, LEVEL_13};
use raftkv_util::codec::{Malformed, Reader, put_u8, put_u16};

/// The number of a database.
pub type Db = u16;
/// The most that `databases` may be.
pub const DATABASES: usize = 4096;
/// The default of `databases`, and all that there are below feature level 13.
pub const USUAL_DATABASES: usize = 16;
pub const DB_OUT_OF_RANGE: &str = "ERR DB index is out of range";

/// A lower number takes one byte. From this one on, this byte comes first, and then two with the number.
const LONG_DB: u8 = u8::MAX;

/// The feature level that an entry needs in order to name this database, or 0.
#[inline]
pub fn level_of_db(db: Db) -> FeatureLevel {
    if usize::from(db) < USUAL_DATABASES { 0 } else { LEVEL_13 }
}

#[inline]
pub fn put_db(out: &mut Vec<u8>, db: Db) {
    put_u8(out, db.min(LONG_DB.into()) as u8);
    if db >= LONG_DB.into() {
        put_u16(out, db);
    }
}

#[inline]
pub fn read_db(reader: &mut Reader<'_>) -> Result<Db, Malformed> {
    match reader.u8("database")? {
        LONG_DB => Some(reader.u16("database")?)
            .filter(|db| (LONG_DB.into()..DATABASES as Db).contains(db))
            .ok_or(Malformed("database")),
        db => Ok(db.into()),
    }
}

/// The name of a key that also says its database.
pub fn with_db(db: Db, key: &[u8]) -> Vec<u8> {
    let mut name = Vec::with_capacity(1 + key.len());
    put_db(&mut name, db);
    name.extend_from_slice(key);
    name
}

/// The reverse of [`with_db`].
pub fn split_db(name: &[u8]) -> (Db, &[u8]) {
    let mut reader = Reader::new(name);
    (read_db(&mut reader).expect("the name begins with its database"), reader.rest())
}

/// A value for each database up to the highest one that was used.
#[derive(Debug, Default)]
pub struct ByDb<T>(Vec<T>);

impl<T: Default> ByDb<T> {
    #[inline]
    pub fn get(&self, db: Db) -> Option<&T> {
        self.0.get(usize::from(db))
    }

    #[inline]
    pub fn of(&mut self, db: Db) -> &mut T {
        if self.0.len() <= usize::from(db) {
            self.0.resize_with(usize::from(db) + 1, T::default);
        }
        &mut self.0[usize::from(db)]
    }

    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_number_has_one_encoding() {
        for (db, bytes) in
            [(15, &[15][..]), (254, &[254]), (255, &[255, 0, 255]), (4095, &[255, 15, 255])]
        {
            assert_eq!((&with_db(db, b"")[..], split_db(bytes).0), (bytes, db));
        }
        for bytes in [[255, 0, 254], [255, 16, 0]] {
            assert!(read_db(&mut Reader::new(&bytes)).is_err());
        }
    }
}
