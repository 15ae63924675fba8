//! The reads of indexes. None is ever a step of an entry.
//!
//! ```text
//! read: kind 1, RESP3? 1, words (number 4; for each: length 4, bytes)
//! answer: the reply; the prefixes of the index, encoded like words; their encoded length 4
//! ```
//!
//! The client's node may know an older definition than the read meets. So the answer names the prefixes,
//! and that node checks the user's permissions against those.

use super::content::TableKeys;
use super::definitions::{no_such_index, shown_name};
use super::derived::{LiveIndex, end_of, records_under};
use crate::kv::redis::Reading;
use crate::kv::search::Search;
use crate::kv::table::{Pin, PinKind, Table};
use crate::kv::{Blobs, FeatureLevel, LEVEL_12, LEVEL_13, Machine, ReadOp};
use crate::util::codec::{Malformed, Reader, put_bool, put_u8, put_u32};
use crate::util::resp::{Version, error_reply, put_set, put_simple};
use std::ops::Bound;

/// A page of keys becomes one `DEL`, which must fit the lowest limits of a cluster.
const PAGE_KEYS_MAX: usize = 512;
const PAGE_BYTES_MAX: usize = 32 * 1024;
/// The work of an answer that needs no search.
const ANSWER_WORK: u64 = 20_000;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum IndexQuestion {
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
    /// The words of its definition, or nothing if there is no such index. It needs level 13.
    Definition = 5,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct IndexRead {
    question: IndexQuestion,
    version: Version,
    words: Vec<u8>,
}

pub(crate) enum ReadStep {
    /// Keys are stale.
    AwaitsUpdate,
    AwaitsBuild,
    Running(Box<RunningSearch>),
    /// An encoded [`IndexAnswer`].
    Done(Vec<u8>),
    /// The node has dropped the keys that a search has pinned.
    Lost,
}

/// A search that has paused.
#[derive(Debug)]
pub(crate) struct RunningSearch {
    search: Search,
    pin: Pin,
    prefixes: Vec<u8>,
}

pub(crate) struct IndexAnswer {
    pub reply: Vec<u8>,
    prefixes: Vec<u8>,
}

impl IndexAnswer {
    fn done(mut reply: Vec<u8>, prefixes: &[u8]) -> ReadStep {
        reply.reserve_exact(prefixes.len() + size_of::<u32>());
        reply.extend_from_slice(prefixes);
        put_u32(&mut reply, prefixes.len() as u32);
        ReadStep::Done(reply)
    }

    pub fn decode(mut reply: Vec<u8>) -> Option<Self> {
        let end = reply.len().checked_sub(size_of::<u32>())?;
        let length = Reader::new(&reply[end..]).u32("length of the prefixes").ok()?;
        reply.truncate(end);
        let prefixes = reply.split_off(end.checked_sub(length as usize)?);
        (prefixes.is_empty() || Blobs::new(&prefixes).is_ok())
            .then_some(IndexAnswer { reply, prefixes })
    }

    /// None if there is no such index.
    pub fn prefixes(&self) -> impl Iterator<Item = &[u8]> {
        Blobs::new(&self.prefixes).into_iter().flat_map(|prefixes| prefixes.iter())
    }
}

impl IndexRead {
    pub(crate) fn new(question: IndexQuestion, words: &[&[u8]], version: Version) -> Self {
        let words = if words.is_empty() { &[&b""[..]] } else { words };
        IndexRead { question, version, words: Blobs::to_bytes(words.iter().copied()) }
    }

    /// A search gets the dialect as its first option, so that its own `DIALECT` counts instead.
    pub fn with_default_dialect(self, dialect: &str) -> Self {
        let words = Blobs::new(&self.words).expect("they were encoded here").to_vec();
        match words.split_at_checked(2) {
            Some((head, options)) if self.question == IndexQuestion::Search => {
                let words = [head, &[b"DIALECT", dialect.as_bytes()], options].concat();
                IndexRead::new(self.question, &words, self.version)
            }
            _ => self,
        }
    }

    pub(in crate::kv) fn level(&self) -> FeatureLevel {
        if self.question == IndexQuestion::Definition { LEVEL_13 } else { LEVEL_12 }
    }

    pub fn into_op(self) -> ReadOp {
        ReadOp::in_database(0, Reading::Index(self))
    }

    pub fn bytes(&self) -> usize {
        self.words.len()
    }

    pub(in crate::kv) fn encode(&self, out: &mut Vec<u8>) {
        put_u8(out, self.question as u8);
        put_bool(out, self.version == Version::Resp3);
        out.extend_from_slice(&self.words);
    }

    pub(in crate::kv) fn read(reader: &mut Reader<'_>) -> Result<Self, Malformed> {
        use IndexQuestion::{Definition, Info, Keys, List, Prefixes, Search};
        const WHAT: &str = "what to read of an index";
        let kind = usize::from(reader.u8(WHAT)?);
        let question =
            *[List, Info, Search, Prefixes, Keys, Definition].get(kind).ok_or(Malformed(WHAT))?;
        let version = if reader.bool("RESP3")? { Version::Resp3 } else { Version::Resp2 };
        Ok(IndexRead::new(question, &Blobs::read(reader)?.to_vec(), version))
    }
}

impl ReadOp {
    #[inline]
    pub(crate) fn index_read(&self) -> Option<&IndexRead> {
        let ReadOp::Redis(read) = self else { return None };
        if let Reading::Index(read) = &read.what { Some(read) } else { None }
    }

    #[inline]
    pub(crate) fn is_index_search(&self) -> bool {
        self.index_read().is_some_and(|read| read.question == IndexQuestion::Search)
    }
}

impl RunningSearch {
    pub fn memory_bytes(&self) -> usize {
        self.search.memory_bytes()
    }
}

fn no_index_for_search(name: &[u8]) -> Vec<u8> {
    error_reply(&format!("No such index {}", shown_name(name)))
}

fn page_of_keys(live: &LiveIndex, table: &Table, start: &[u8]) -> Vec<u8> {
    let (mut page, mut bytes) = (vec![&b""[..]], 0);
    for (count, record) in records_under(table, &live.prefixes, start).enumerate() {
        if count == PAGE_KEYS_MAX || (count > 0 && bytes + record.key.len() > PAGE_BYTES_MAX) {
            page[0] = record.key;
            break;
        }
        bytes += record.key.len();
        page.extend(live.index.contains(record.key).then_some(record.key));
    }
    Blobs::to_bytes(page)
}

impl Machine {
    /// Begins a read on the present state, for about as much `work` as it takes from that budget. The
    /// answer has about `bytes_max` at most.
    pub(crate) fn begin_index_read(
        &mut self,
        read: &IndexRead,
        bytes_max: usize,
        work: &mut u64,
    ) -> ReadStep {
        assert!(!self.is_applying(), "no reader sees a part of an entry");
        let revision = self.applied_revision();
        let (indexes, store) = self.indexes_and_store();
        if indexes.derived.as_ref().is_some_and(|derived| !derived.is_fresh(store)) {
            return ReadStep::AwaitsUpdate;
        }
        let words = Blobs::new(&read.words).expect("they were encoded here").to_vec();
        let (saved, args) = (indexes.definitions.resolve(words[0]).cloned(), &words[1..]);
        let name = saved.as_ref().map_or(words[0], |it| it.name());
        let live = indexes.derived.as_ref().and_then(|derived| derived.find(name));
        let Some(live) = live.filter(|_| read.question != IndexQuestion::List) else {
            *work = work.saturating_sub(ANSWER_WORK);
            return IndexAnswer::done(self.reply_without_index(read, name), &[]);
        };
        let prefixes = Blobs::to_bytes(live.prefixes.iter().map(Vec::as_slice));
        let table = &mut store.collections;
        let reply = match read.question {
            IndexQuestion::Prefixes | IndexQuestion::Keys if name != words[0] => {
                [b"+", name].concat()
            }
            IndexQuestion::List | IndexQuestion::Prefixes => Vec::new(),
            IndexQuestion::Definition => saved.as_ref().map_or_else(Vec::new, |it| it.to_bytes()),
            IndexQuestion::Info => live.index.info(read.version, live.built_share()),
            _ if !live.is_built() => return ReadStep::AwaitsBuild,
            IndexQuestion::Keys => page_of_keys(live, table, args.first().unwrap_or(&&[][..])),
            IndexQuestion::Search => {
                let bytes_max = bytes_max.saturating_sub(prefixes.len() + size_of::<u32>());
                match Search::begin(&live.index, args, read.version, bytes_max) {
                    Err(error) => error_reply(&error),
                    Ok(mut search) => {
                        if let Some(reply) = search.step(&TableKeys { table, pin: None }, work) {
                            return IndexAnswer::done(reply, &prefixes);
                        }
                        let end = live.prefixes.last().and_then(|last| end_of(last));
                        let end = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
                        let bounds = (Bound::Included(&live.prefixes[0][..]), end);
                        let pin = table.pin(bounds, PinKind::Firm(revision));
                        return ReadStep::Running(Box::new(RunningSearch {
                            search,
                            pin,
                            prefixes,
                        }));
                    }
                }
            }
        };
        *work = work.saturating_sub(ANSWER_WORK + reply.len() as u64);
        IndexAnswer::done(reply, &prefixes)
    }

    fn reply_without_index(&self, read: &IndexRead, name: &[u8]) -> Vec<u8> {
        let unreadable = self.definitions().get(name).and_then(|saved| saved.parse().err());
        let mut reply = Vec::new();
        match (read.question, unreadable) {
            (IndexQuestion::List, _) => {
                put_set(&mut reply, read.version, self.definitions().iter().len());
                for index in self.definitions().iter() {
                    let name = String::from_utf8_lossy(index.name());
                    put_simple(&mut reply, &name.replace(['\r', '\n'], " "));
                }
            }
            // A definition that this version cannot read can still be dropped.
            (IndexQuestion::Prefixes, Some(_)) | (IndexQuestion::Definition, None) => {}
            (_, Some(error)) => reply = error_reply(&error),
            (IndexQuestion::Search, None) => reply = no_index_for_search(name),
            (_, None) => reply = error_reply(&no_such_index(name)),
        }
        reply
    }

    pub(crate) fn resume_search(&mut self, mut it: Box<RunningSearch>, work: &mut u64) -> ReadStep {
        let step = match self.store().table_of(&it.pin) {
            None => ReadStep::Lost,
            Some(table) => match it.search.step(&TableKeys { table, pin: Some(&it.pin) }, work) {
                None => return ReadStep::Running(it),
                Some(reply) => IndexAnswer::done(reply, &it.prefixes),
            },
        };
        self.discard_search(*it);
        step
    }

    pub(crate) fn has_index_of(&self, running: &RunningSearch) -> bool {
        self.definitions().get(running.search.index_name()).is_some()
    }

    /// Ends a search whose index is gone.
    pub(crate) fn end_without_index(&mut self, running: RunningSearch) -> ReadStep {
        let reply = no_index_for_search(running.search.index_name());
        self.discard_search(running);
        IndexAnswer::done(reply, &[])
    }

    /// Frees over the next turns what only this search has kept of its index.
    pub(crate) fn discard_search(&mut self, running: RunningSearch) {
        self.indexes.derived.get_or_insert_default().discard(running.search.into_remains());
    }
}
