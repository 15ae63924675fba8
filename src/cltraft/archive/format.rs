//! The objects of an archive. wire-protocol.md has their names and their bytes.

use flate2::Compression;
use flate2::bufread::{DeflateDecoder, DeflateEncoder};
use raftkv_raft::payload::read_payload;
use raftkv_raft::{Bytes, Entry, Index};
use raftkv_util::codec::{Malformed, Reader, put_u64};
use std::borrow::Cow;
use std::fmt;
use std::io::Read;
use std::ops::Range;
use xxhash_rust::xxh3::xxh3_64;

const LOG_MAGIC: &[u8; 7] = b"raftkvL";
const PART_MAGIC: &[u8; 7] = b"raftkvP";
/// Releases up to 0.8.0 have written it below feature level 10.
const PLAIN_VERSION: u8 = 1;
const DEFLATED_VERSION: u8 = 2;
/// Higher levels save little more, and would limit the rate of writes that one archiver can follow.
const COMPRESSION: Compression = Compression::new(3);
/// An object is closed at about this many bytes before compression. A longer entry goes whole.
pub(super) const OBJECT_BYTES: usize = 8 << 20;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct LogName {
    pub first: Index,
    pub last: Index,
    /// The cluster's time when the last entry was fetched. No entry is later.
    pub time_ms: u64,
    pub cluster: u64,
}

/// A snapshot, which is a backup file cut into parts.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct StateName {
    pub index: Index,
    /// The cluster's time after the snapshot was taken.
    pub time_ms: u64,
    pub cluster: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PartName {
    pub state: StateName,
    /// Counted from 0.
    pub number: u64,
    /// The last part is written last, so it proves that the others were written.
    pub is_last: bool,
}

/// An empty object which says that `srvraft recover` has made one cluster out of another.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct LinkName {
    pub cluster: u64,
    pub earlier: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ObjectName {
    Log(LogName),
    Part(PartName),
    Link(LinkName),
}

impl fmt::Display for LinkName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}-after-{:016x}", self.cluster, self.earlier)
    }
}

impl fmt::Display for LogName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LogName { first, last, time_ms, cluster } = self;
        write!(f, "{cluster:016x}-log-{first:020}-{last:020}-{time_ms}")
    }
}

impl fmt::Display for PartName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let StateName { index, time_ms, cluster } = self.state;
        let end = if self.is_last { "-end" } else { "" };
        write!(f, "{cluster:016x}-state-{index:020}-{time_ms}-{:06}{end}", self.number)
    }
}

impl ObjectName {
    /// `None` for every name that an archiver does not write.
    pub fn parse(name: &str) -> Option<Self> {
        let words: Vec<&str> = name.split('-').collect();
        let cluster = u64::from_str_radix(words.first()?, 16).ok()?;
        if *words.get(1)? == "after" {
            let link = LinkName { cluster, earlier: u64::from_str_radix(words.get(2)?, 16).ok()? };
            return (link.to_string() == name).then_some(ObjectName::Link(link));
        }
        let number = |at: usize| words.get(at)?.parse::<u64>().ok().filter(|it| *it < u64::MAX);
        if *words.get(1)? == "log" {
            let log = LogName { first: number(2)?, last: number(3)?, time_ms: number(4)?, cluster };
            let is_valid = (1..=log.last).contains(&log.first) && log.to_string() == name;
            return is_valid.then_some(ObjectName::Log(log));
        }
        let state = StateName { index: number(2)?, time_ms: number(3)?, cluster };
        let part = PartName { state, number: number(4)?, is_last: words.len() > 5 };
        (part.to_string() == name).then_some(ObjectName::Part(part))
    }
}

/// The beginning of an object: its kind, and the numbers in its name.
struct Header {
    magic: &'static [u8; 7],
    numbers: [u64; 4],
}

impl Header {
    fn numbers(&self) -> Vec<u8> {
        self.numbers.iter().flat_map(|number| number.to_be_bytes()).collect()
    }

    fn wrap(&self, contents: &[u8]) -> Vec<u8> {
        let mut out = [&self.magic[..], &[DEFLATED_VERSION], &self.numbers()].concat();
        put_u64(&mut out, contents.len() as u64);
        let deflated = DeflateEncoder::new(contents, COMPRESSION).read_to_end(&mut out);
        deflated.expect("memory has no errors");
        let checksum = xxh3_64(&out);
        put_u64(&mut out, checksum);
        out
    }

    fn unwrap<'a>(&self, object: &'a [u8]) -> Result<Cow<'a, [u8]>, &'static str> {
        let (covered, checksum) = object.split_last_chunk().unwrap_or((&[], &[0; 8]));
        if xxh3_64(covered) != u64::from_be_bytes(*checksum) {
            return Err("is damaged: its checksum is wrong");
        }
        let versioned = covered.strip_prefix(self.magic).and_then(<[u8]>::split_first);
        let Some((&version @ (PLAIN_VERSION | DEFLATED_VERSION), rest)) = versioned else {
            return Err("has a version of the format that this program does not know");
        };
        let rest = rest.strip_prefix(&self.numbers()[..]);
        let rest = rest.ok_or("holds another piece than its name says")?;
        if version == PLAIN_VERSION {
            return Ok(rest.into());
        }
        let (length, deflated) = rest.split_first_chunk().ok_or("is damaged: it is too short")?;
        let (length, mut contents) = (u64::from_be_bytes(*length), Vec::new());
        match DeflateDecoder::new(deflated).take(length).read_to_end(&mut contents) {
            Ok(bytes) if bytes as u64 == length => Ok(contents.into()),
            _ => Err("is damaged: it cannot be decompressed"),
        }
    }
}

impl PartName {
    fn header(&self) -> Header {
        let StateName { index, time_ms, cluster } = self.state;
        Header { magic: PART_MAGIC, numbers: [cluster, index, time_ms, self.number] }
    }

    /// In version 1, the parts are bare bytes of the backup file. Only the first one can tell that.
    pub fn is_bare(first_part: &[u8]) -> bool {
        !first_part.starts_with(PART_MAGIC)
    }

    pub fn encode(&self, bytes: &[u8]) -> Vec<u8> {
        self.header().wrap(bytes)
    }

    pub fn decode(&self, object: &[u8]) -> Result<Vec<u8>, String> {
        self.header().unwrap(object).map(Cow::into_owned).map_err(|what| format!("{self} {what}"))
    }
}

impl LogName {
    /// Sorts before the cluster's pieces that begin at `first` or later, and after the others.
    pub fn bound(cluster: u64, first: Index) -> String {
        format!("{cluster:016x}-log-{first:020}")
    }

    fn header(&self) -> Header {
        Header { magic: LOG_MAGIC, numbers: [self.cluster, self.first, self.last, self.time_ms] }
    }

    /// `entries` are encoded as the leader sends them.
    pub fn encode(&self, entries: &[u8]) -> Vec<u8> {
        self.header().wrap(entries)
    }

    pub fn decode(&self, object: &[u8]) -> Result<Vec<Entry>, String> {
        let bad = |what: &str| format!("{self} {what}");
        let entries = self.header().unwrap(object).map_err(bad)?;
        let entries =
            read_entries(self.first, &entries).map_err(|it| bad(&format!("is damaged: {it}")))?;
        if entries.last().map(|entry| entry.index) != Some(self.last) {
            return Err(bad("is damaged: it lacks entries"));
        }
        Ok(entries)
    }
}

pub(crate) fn read_entries(first: Index, bytes: &[u8]) -> Result<Vec<Entry>, Malformed> {
    let (mut reader, mut entries) = (Reader::new(bytes), Vec::new());
    while !reader.is_empty() {
        let term = reader.u64("term of an entry")?;
        let payload = Reader::new(reader.blob("entry")?);
        let payload = read_payload(payload, &|command| Bytes::from(command))?;
        entries.push(Entry { term, index: first + entries.len() as u64, payload });
    }
    Ok(entries)
}

/// Where each entry lies in these bytes.
pub(super) fn entry_spans(bytes: &[u8]) -> Result<Vec<Range<usize>>, Malformed> {
    let (mut reader, mut spans) = (Reader::new(bytes), Vec::new());
    while !reader.is_empty() {
        let start = bytes.len() - reader.rest().len();
        reader.u64("term of an entry")?;
        reader.blob("entry")?;
        spans.push(start..bytes.len() - reader.rest().len());
    }
    Ok(spans)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_changed_or_missing_byte_of_a_piece_and_every_other_name_is_noticed() {
        let name = LogName { first: 7, last: 8, time_ms: 1234, cluster: 0xabc };
        let entry = [&3_u64.to_be_bytes()[..], &[0, 0, 0, 3, 1, b'a', b'b']].concat();
        let object = name.encode(&entry.repeat(2));
        assert_eq!(name.decode(&object).unwrap().len(), 2);
        assert_eq!(ObjectName::parse(&name.to_string()), Some(ObjectName::Log(name)));
        for at in 0..object.len() {
            let mut changed = object.clone();
            changed[at] ^= 1;
            assert!(name.decode(&changed).is_err() && name.decode(&object[..at]).is_err(), "{at}");
        }
        assert!(LogName { cluster: 0xabd, ..name }.decode(&object).is_err());
        assert_eq!(ObjectName::parse(&format!("{name}.tmp")), None);
    }

    #[test]
    fn a_part_is_compressed_and_belongs_to_its_place_in_its_snapshot() {
        let state = StateName { index: 7, time_ms: 1234, cluster: 0xabc };
        let (name, bytes) = (PartName { state, number: 1, is_last: false }, b"job ".repeat(1000));
        let object = name.encode(&bytes);
        assert!(object.len() < 200 && !PartName::is_bare(&object));
        assert!(PartName::is_bare(&raftkv_protocol::binary::backup::MAGIC[..]));
        assert_eq!(name.decode(&object), Ok(bytes));
        assert!(PartName { number: 2, ..name }.decode(&object).is_err());
    }
}
