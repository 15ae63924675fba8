//! The bytes of a journal. Integers are big-endian, and a checksum is the lower half of an XXH3.
//!
//! ```text
//! "raftkv journal 1\n"
//! records, each: kind 1, length of the body 4, checksum of the body 4, checksum of that head 4, body
//!   1  a piece of the snapshot (`kv/snapshot/`)
//!   2  the snapshot has ended: its index 8. With the index 0 there is none, and the state is empty
//!   3  entries that follow each other, each: term 8, payload (length 4, then as in `raft/payload.rs`)
//! ```
//!
//! A copy may end within a record, which then does not count.

use super::JournalSource;
use raftkv_raft::payload::{put_payload, read_payload};
use raftkv_raft::{Entry, Index};
use raftkv_util::codec::{Malformed, Reader, put_sized, put_u64};
use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::Path;
use xxhash_rust::xxh3::xxh3_64;

pub(super) const TITLE: &[u8] = b"raftkv journal 1\n";
const HEAD_BYTES: usize = 13;
const PIECE: u8 = 1;
const END_OF_SNAPSHOT: u8 = 2;
const ENTRIES: u8 = 3;
/// The buffer of a record gets room for entries like its first one, up to this, so that it rarely moves.
const EXPECTED_BYTES_MAX: usize = 1 << 20;

pub enum JournalRecord {
    Piece(Vec<u8>),
    EndOfSnapshot(Index),
    Entries(Vec<Entry>),
}

fn checksum(bytes: &[u8]) -> [u8; 4] {
    (xxh3_64(bytes) as u32).to_be_bytes()
}

/// The head of a record whose body will have about this length.
fn begin_record(kind: u8, body_bytes: usize) -> Vec<u8> {
    let mut out = Vec::with_capacity(HEAD_BYTES + body_bytes);
    out.push(kind);
    out.resize(HEAD_BYTES, 0);
    out
}

fn end_record(mut out: Vec<u8>) -> Vec<u8> {
    let (head, body) = out.split_at_mut(HEAD_BYTES);
    head[1..5].copy_from_slice(&(body.len() as u32).to_be_bytes());
    head[5..9].copy_from_slice(&checksum(body));
    let of_head = checksum(&head[..9]);
    head[9..].copy_from_slice(&of_head);
    out
}

pub(super) fn encode_piece(piece: &[u8]) -> Vec<u8> {
    let mut out = begin_record(PIECE, piece.len());
    out.extend_from_slice(piece);
    end_record(out)
}

pub(super) fn encode_end_of_snapshot(index: Index) -> Vec<u8> {
    let mut out = begin_record(END_OF_SNAPSHOT, size_of::<Index>());
    put_u64(&mut out, index);
    end_record(out)
}

/// The record of the next entries, and the last of them. `None`: the source lacks the first.
pub(super) fn encode_entries(source: &dyn JournalSource, first: Index) -> Option<(Vec<u8>, Index)> {
    let count = (source.applied() + 1).saturating_sub(first) as usize;
    let (mut out, mut last) = (begin_record(ENTRIES, 0), None);
    source.read_applied(first, &mut |entry| {
        if last.is_none() {
            out.reserve(count.saturating_mul(entry.cost_bytes()).min(EXPECTED_BYTES_MAX));
        }
        put_u64(&mut out, entry.term);
        put_sized(&mut out, |out| put_payload(out, &entry.payload));
        last = Some(entry.index);
    });
    last.map(|last| (end_record(out), last))
}

pub struct JournalReader {
    file: BufReader<File>,
    /// The last entry that the records so far include. `None` within the snapshot.
    pub last_index: Option<Index>,
}

fn damaged(Malformed(what): Malformed) -> io::Error {
    io::Error::other(format!("it is damaged: {what}"))
}

impl JournalReader {
    pub fn open(path: &Path) -> io::Result<Self> {
        let mut reader =
            JournalReader { file: BufReader::new(File::open(path)?), last_index: None };
        if reader.take(TITLE.len())?.as_deref() != Some(TITLE) {
            return Err(io::Error::other("it is no journal that this version can read"));
        }
        Ok(reader)
    }

    /// `None`: the file ends before that.
    fn take(&mut self, count: usize) -> io::Result<Option<Vec<u8>>> {
        let mut bytes = Vec::new();
        (&mut self.file).take(count as u64).read_to_end(&mut bytes)?;
        Ok((bytes.len() == count).then_some(bytes))
    }

    pub fn next_record(&mut self) -> io::Result<Option<JournalRecord>> {
        let Some(head) = self.take(HEAD_BYTES)? else { return Ok(None) };
        if checksum(&head[..9]) != head[9..] {
            return Err(damaged(Malformed("head of a record")));
        }
        let length = u32::from_be_bytes([head[1], head[2], head[3], head[4]]);
        let Some(body) = self.take(length as usize)? else { return Ok(None) };
        if checksum(&body) != head[5..9] {
            return Err(damaged(Malformed("checksum of a record")));
        }
        self.decode(head[0], body).map(Some).map_err(damaged)
    }

    fn decode(&mut self, kind: u8, body: Vec<u8>) -> Result<JournalRecord, Malformed> {
        let mut reader = Reader::new(&body);
        match (kind, &mut self.last_index) {
            (PIECE, None) => Ok(JournalRecord::Piece(body)),
            (END_OF_SNAPSHOT, last @ None) => {
                Ok(JournalRecord::EndOfSnapshot(*last.insert(reader.u64("index")?)))
            }
            (ENTRIES, Some(last)) => {
                let mut entries = Vec::new();
                while !reader.is_empty() {
                    let (term, bytes) = (reader.u64("term")?, reader.blob("payload")?);
                    let payload = read_payload(Reader::new(bytes), &|command| command.into())?;
                    *last = last.checked_add(1).ok_or(Malformed("index"))?;
                    entries.push(Entry { term, index: *last, payload });
                }
                Ok(JournalRecord::Entries(entries))
            }
            _ => Err(Malformed("kind of a record")),
        }
    }
}
