//! Several keys, or alternating keys and values, in the bytes of a command.

use raftkv_util::codec::{Malformed, Reader, put_blob, put_u32};
use std::fmt;

/// One or more byte strings, such as the keys of a request, in their encoding: their number, then each
/// with its length. [`Blobs::new`] checks the encoding, so iterating cannot fail.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Blobs<'a> {
    count: u32,
    bytes: &'a [u8],
}

impl<'a> Blobs<'a> {
    /// Decodes the result of [`Blobs::to_bytes`].
    pub fn new(encoded: &'a [u8]) -> Result<Self, Malformed> {
        let mut reader = Reader::new(encoded);
        let blobs = Self::read(&mut reader)?;
        reader.finish("blobs: bytes after their end")?;
        Ok(blobs)
    }

    /// Encodes these byte strings for [`Blobs::new`].
    pub fn to_bytes<'b>(items: impl IntoIterator<Item = &'b [u8]>) -> Vec<u8> {
        let mut out = Vec::new();
        put_u32(&mut out, 0);
        let mut count = 0u32;
        for item in items {
            put_blob(&mut out, item);
            count += 1;
        }
        out[..4].copy_from_slice(&count.to_be_bytes());
        out
    }

    pub(crate) fn read(reader: &mut Reader<'a>) -> Result<Self, Malformed> {
        let count = reader.u32("number of keys")?;
        if count == 0 {
            return Err(Malformed("number of keys"));
        }
        let whole = reader.rest();
        for _ in 0..count {
            reader.blob("one of several keys")?;
        }
        let bytes = &whole[..whole.len() - reader.rest().len()];
        Ok(Blobs { count, bytes })
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_u32(out, self.count);
        out.extend_from_slice(self.bytes);
    }

    pub fn count(&self) -> usize {
        self.count as usize
    }

    /// Length of the encoding, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes.len()
    }

    pub fn iter(&self) -> impl Iterator<Item = &'a [u8]> + use<'a> {
        let mut reader = Reader::new(self.bytes);
        std::iter::from_fn(move || reader.blob("one of several keys").ok())
    }

    #[doc(hidden)]
    pub fn to_vec(self) -> Vec<&'a [u8]> {
        let mut all = Vec::with_capacity(self.count());
        all.extend(self.iter());
        all
    }

    /// Up to `count` blobs from the one whose encoding begins at this byte.
    pub(crate) fn part(&self, start: usize, count: usize) -> Self {
        let rest = Blobs { count: 0, bytes: &self.bytes[start..] };
        let lengths = rest.iter().take(count).map(|blob| size_of::<u32>() + blob.len());
        let (count, end) = lengths.fold((0, 0), |(count, end), length| (count + 1, end + length));
        Blobs { count, bytes: &rest.bytes[..end] }
    }

    /// The blobs in pairs: keys with their values.
    pub fn pairs(&self) -> impl Iterator<Item = (&'a [u8], &'a [u8])> + use<'a> {
        let mut items = self.iter();
        std::iter::from_fn(move || Some((items.next()?, items.next()?)))
    }
}

impl fmt::Debug for Blobs<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_list().entries(self.iter().map(|item| item.escape_ascii().to_string())).finish()
    }
}

/// No configuration allows a longer key or value.
pub(crate) const FIELD_BYTES_MAX: usize = 512 * 1024 * 1024;

/// A blob, and the bytes after it.
pub(crate) type Field<'a> = (&'a [u8], &'a [u8]);

/// The first blob of a piece of a snapshot. `None`: it continues in the next piece.
pub(crate) fn next_field(bytes: &[u8]) -> Result<Option<Field<'_>>, Malformed> {
    let mut reader = Reader::new(bytes);
    let Ok(len) = reader.u32("length") else { return Ok(None) };
    let len = len as usize;
    if len > FIELD_BYTES_MAX {
        return Err(Malformed("snapshot: length of a key or value"));
    }
    Ok(reader.rest().split_at_checked(len))
}
