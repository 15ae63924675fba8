//! Executes the reads of `read.rs`.

use super::content::TableKeys;
use super::cursors::Asker;
use super::definitions::{no_such_index, shown_name};
use super::derived::{LiveIndex, end_of, records_under};
use super::{IndexQuestion, IndexRead, Indexes};
use crate::table::{Pin, PinKind, Table};
use crate::{Blobs, Machine};
use raftkv_search::Search;
use raftkv_util::codec::{Reader, put_u32};
use raftkv_util::resp::{error_reply, put_set, put_simple};
use std::mem::take;
use std::ops::Bound;

/// A page of keys becomes one `DEL`, which must fit the lowest limits of a cluster.
const PAGE_KEYS_MAX: usize = 512;
const PAGE_BYTES_MAX: usize = 32 * 1024;
/// The work of an answer that needs no search.
const ANSWER_WORK: u64 = 20_000;

pub enum ReadStep {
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
pub struct RunningSearch {
    search: Search,
    pin: Pin,
    asked: Asked,
}

/// What the answer of a search needs besides its result.
#[derive(Debug, Default)]
struct Asked {
    asker: Asker,
    prefixes: Vec<u8>,
    bytes_max: usize,
}

fn number_in(word: &[u8]) -> u64 {
    word.try_into().map_or(0, u64::from_be_bytes)
}

pub struct IndexAnswer {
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
    fn asker_and_arguments<'a>(&self, words: &'a [&'a [u8]]) -> (Asker, &'a [&'a [u8]]) {
        match &words[1..] {
            [user, nonce, args @ ..] if self.question.names_asker() => {
                (Asker { user: user.to_vec(), nonce: number_in(nonce) }, args)
            }
            args => (Asker::default(), args),
        }
    }

    fn begin_search(
        &self,
        live: &LiveIndex,
        args: &[&[u8]],
        seed: u64,
        bytes_max: usize,
    ) -> Result<Search, String> {
        if self.question == IndexQuestion::Search {
            return Search::begin(&live.index, args, self.version, bytes_max);
        }
        let is_hybrid = self.question == IndexQuestion::Hybrid;
        Search::begin_aggregation(&live.index, args, is_hybrid, seed, self.version, bytes_max)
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

impl Indexes {
    /// The answer of a search whose last step has given this reply.
    fn conclude(&mut self, search: &mut Search, reply: Vec<u8>, asked: Asked) -> ReadStep {
        let Asked { asker, prefixes, bytes_max } = asked;
        let Some(result) = search.cursor.take() else { return IndexAnswer::done(reply, &prefixes) };
        match self.cursors.open(asker, (search.index_name(), &prefixes), result, bytes_max) {
            Ok((page, _)) => IndexAnswer::done(page, &prefixes),
            Err(error) => IndexAnswer::done(error_reply(&error), &prefixes),
        }
    }

    /// `FT.CURSOR READ` or `DEL`.
    fn use_cursor(
        &mut self,
        read: &IndexRead,
        bytes_max: usize,
    ) -> Result<(Vec<u8>, Vec<u8>), String> {
        let words = read.words();
        let (asker, args) = read.asker_and_arguments(&words);
        let number = |at: usize| args.get(at).map_or(0, |word| number_in(word));
        if read.question == IndexQuestion::ReadCursor {
            self.cursors.read((number(0), number(1) as usize), &asker, read.version, bytes_max)
        } else if self.cursors.delete(number(0), &asker) {
            Ok((b"+OK\r\n".to_vec(), Vec::new()))
        } else {
            Err("Cursor does not exist".to_owned())
        }
    }
}

impl Machine {
    /// Begins a read on the present state, for about as much `work` as it takes from that budget. The
    /// answer has about `bytes_max` at most.
    pub fn begin_index_read(
        &mut self,
        read: &IndexRead,
        bytes_max: usize,
        work: &mut u64,
    ) -> ReadStep {
        assert!(!self.is_applying(), "no reader sees a part of an entry");
        if let IndexQuestion::ReadCursor | IndexQuestion::DeleteCursor = read.question {
            let used = self.indexes.use_cursor(read, bytes_max);
            let (reply, prefixes) = used.unwrap_or_else(|error| (error_reply(&error), Vec::new()));
            *work = work.saturating_sub(ANSWER_WORK + reply.len() as u64);
            return IndexAnswer::done(reply, &prefixes);
        }
        let revision = self.applied_revision();
        let (indexes, store) = self.indexes_and_store();
        if indexes.derived.as_ref().is_some_and(|derived| !derived.is_fresh(store)) {
            return ReadStep::AwaitsUpdate;
        }
        let words = read.words();
        let (asker, args) = read.asker_and_arguments(&words);
        let saved = indexes.definitions.resolve(words[0]).cloned();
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
            _ => {
                let bytes_max = bytes_max.saturating_sub(prefixes.len() + size_of::<u32>());
                match read.begin_search(live, args, asker.nonce, bytes_max) {
                    Err(error) => error_reply(&error),
                    Ok(mut search) => {
                        let asked = Asked { asker, prefixes, bytes_max };
                        if let Some(reply) = search.step(&TableKeys { table, pin: None }, work) {
                            return indexes.conclude(&mut search, reply, asked);
                        }
                        let end = live.prefixes.last().and_then(|last| end_of(last));
                        let end = end.as_deref().map_or(Bound::Unbounded, Bound::Excluded);
                        let bounds = (Bound::Included(&live.prefixes[0][..]), end);
                        let pin = table.pin(bounds, PinKind::Firm(revision));
                        return ReadStep::Running(Box::new(RunningSearch { search, pin, asked }));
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
            (question, None) if question.is_search() => reply = no_index_for_search(name),
            (_, None) => reply = error_reply(&no_such_index(name)),
        }
        reply
    }

    pub fn resume_search(&mut self, mut it: Box<RunningSearch>, work: &mut u64) -> ReadStep {
        let step = match self.store().table_of(&it.pin) {
            None => ReadStep::Lost,
            Some(table) => match it.search.step(&TableKeys { table, pin: Some(&it.pin) }, work) {
                None => return ReadStep::Running(it),
                Some(reply) => self.indexes.conclude(&mut it.search, reply, take(&mut it.asked)),
            },
        };
        self.discard_search(*it);
        step
    }

    pub fn has_index_of(&self, running: &RunningSearch) -> bool {
        self.definitions().get(running.search.index_name()).is_some()
    }

    /// Ends a search whose index is gone.
    pub fn end_without_index(&mut self, running: RunningSearch) -> ReadStep {
        let reply = no_index_for_search(running.search.index_name());
        self.discard_search(running);
        IndexAnswer::done(reply, &[])
    }

    /// Frees over the next turns what only this search has kept of its index.
    pub fn discard_search(&mut self, running: RunningSearch) {
        self.indexes.derived.get_or_insert_default().discard(running.search.into_remains());
    }
}
