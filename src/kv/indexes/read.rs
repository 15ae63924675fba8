//! The reads of indexes. None is ever a step of an entry.
//!
//! ```text
//! read: kind 1, RESP3? 1, words (number 4; for each: length 4, bytes)
//! answer: the reply; the prefixes of the index, encoded like words; their encoded length 4
//! ```
//!
//! The client's node may know an older definition than the read meets. So the answer names the prefixes,
//! and that node checks the user's permissions against those.

use crate::redis::Reading;
use crate::{Blobs, FeatureLevel, LEVEL_12, LEVEL_13, ReadOp};
use raftkv_util::codec::{Malformed, Reader, put_bool, put_u8};
use raftkv_util::resp::Version;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IndexQuestion {
    /// `FT._LIST`, with one empty word. The words of all others begin with the name of an index.
    List = 0,
    Info = 1,
    Search = 2,
    /// Only whether the index exists, and its prefixes. The reply is empty. For an alias, the reply to
    /// this and the next question is `+` and the name of the index, by which a drop goes on.
    Prefixes = 3,
    /// The indexed keys from the second word on. The reply is encoded like words: the key from which the
    /// next page goes on, which is empty after the last page, and then the keys.
    Keys = 4,
    /// The words of its definition, or nothing if there is no such index. It needs level 13, and so do
    /// all further questions.
    Definition = 5,
    /// From here on, the name of the index is followed by that of the user, and by a nonce of 8 bytes.
    Aggregate = 6,
    Hybrid = 7,
    /// An aggregation that may be `WITHCURSOR`.
    OpenCursor = 8,
    /// With the id of the cursor and the number of rows, in 8 bytes each.
    ReadCursor = 9,
    DeleteCursor = 10,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexRead {
    pub(super) question: IndexQuestion,
    pub(super) version: Version,
    words: Vec<u8>,
}

impl IndexQuestion {
    pub(super) fn is_search(self) -> bool {
        matches!(self, Self::Search | Self::Aggregate | Self::Hybrid | Self::OpenCursor)
    }

    pub(super) fn names_asker(self) -> bool {
        self as u8 >= Self::Aggregate as u8
    }

    pub(super) fn uses_cursor(self) -> bool {
        self as u8 >= Self::OpenCursor as u8
    }
}

impl IndexRead {
    pub fn new(question: IndexQuestion, words: &[&[u8]], version: Version) -> Self {
        let words = if words.is_empty() { &[&b""[..]] } else { words };
        IndexRead { question, version, words: Blobs::to_bytes(words.iter().copied()) }
    }

    pub(super) fn words(&self) -> Vec<&[u8]> {
        Blobs::new(&self.words).expect("they were encoded here").to_vec()
    }

    fn insert(&mut self, place: usize, added: &[&[u8]]) {
        if let Some((head, rest)) = self.words().split_at_checked(place) {
            self.words = Blobs::to_bytes([head, added, rest].concat());
        }
    }

    /// Adds what only the client's node knows. A search gets the default dialect as its first option, so
    /// that its own `DIALECT` counts instead.
    pub fn complete(&mut self, dialect: Option<&str>, user: &str, nonce: fn() -> u64) {
        let has_dialect = self.question.is_search() && self.question != IndexQuestion::Hybrid;
        if let Some(dialect) = dialect.filter(|_| has_dialect) {
            self.insert(2, &[b"DIALECT", dialect.as_bytes()]);
        }
        if self.question.names_asker() {
            self.insert(1, &[user.as_bytes(), &nonce().to_be_bytes()]);
        }
    }

    /// The name of the index, if the read may open a cursor on it.
    pub fn index_of_new_cursor(&self) -> Option<Vec<u8>> {
        (self.question == IndexQuestion::OpenCursor).then(|| self.words()[0].to_vec())
    }

    pub(crate) fn level(&self) -> FeatureLevel {
        if self.question as u8 >= IndexQuestion::Definition as u8 { LEVEL_13 } else { LEVEL_12 }
    }

    pub fn into_op(self) -> ReadOp {
        ReadOp::in_database(0, Reading::Index(self))
    }

    pub fn bytes(&self) -> usize {
        self.words.len()
    }

    pub(crate) fn encode(&self, out: &mut Vec<u8>) {
        put_u8(out, self.question as u8);
        put_bool(out, self.version == Version::Resp3);
        out.extend_from_slice(&self.words);
    }

    pub(crate) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        use IndexQuestion::{Aggregate, DeleteCursor, Hybrid, OpenCursor, ReadCursor};
        use IndexQuestion::{Definition, Info, Keys, List, Prefixes, Search};
        const WHAT: &str = "what to read of an index";
        let kind = usize::from(reader.u8(WHAT)?);
        let of_indexes = [List, Info, Search, Prefixes, Keys, Definition].into_iter();
        let mut all = of_indexes.chain([Aggregate, Hybrid, OpenCursor, ReadCursor, DeleteCursor]);
        let question = all.nth(kind).ok_or(Malformed(WHAT))?;
        let version = if reader.bool("RESP3")? { Version::Resp3 } else { Version::Resp2 };
        Ok(IndexRead::new(question, &Blobs::read(reader)?.to_vec(), version))
    }
}

impl ReadOp {
    #[inline]
    pub fn index_read(&self) -> Option<&IndexRead> {
        let ReadOp::Redis(read) = self else { return None };
        if let Reading::Index(read) = &read.what { Some(read) } else { None }
    }

    #[inline]
    pub fn is_index_search(&self) -> bool {
        self.index_read().is_some_and(|read| read.question.is_search())
    }

    /// Only the leader has cursors.
    #[inline]
    pub fn uses_cursor(&self) -> bool {
        self.index_read().is_some_and(|read| read.question.uses_cursor())
    }
}
