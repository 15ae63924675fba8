//! An index over keys of its own, without a store. The fuzzer and the tests enter here.

use super::{Content, Definition, KeyState, KeyType, Keys, Rows, Search, SearchIndex};
use raftkv_json::{Unpaced, compact, finish};
use raftkv_util::resp::{Version, error_reply};
use std::collections::BTreeMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::rc::Rc;

const REPLY_BYTES_MAX: usize = 1 << 20;

#[derive(Default, Hash)]
struct Plain {
    document: Vec<u8>,
    fields: Vec<(Vec<u8>, Vec<u8>)>,
}

impl Content for Rc<Plain> {
    fn document(&self) -> &[u8] {
        &self.document
    }

    fn field(&self, name: &[u8]) -> Option<&[u8]> {
        self.fields.iter().find(|(own, _)| own == name).map(|(_, value)| &value[..])
    }

    fn field_count(&self) -> usize {
        self.fields.len()
    }

    fn field_at(&self, rank: usize) -> (Vec<u8>, &[u8]) {
        (self.fields[rank].0.clone(), &self.fields[rank].1)
    }
}

#[derive(Clone, Default)]
pub(super) struct PlainKeys(BTreeMap<Vec<u8>, Rc<Plain>>);

impl Keys for PlainKeys {
    fn content(&self, key: &[u8]) -> Option<Box<dyn Content>> {
        Some(Box::new(self.0.get(key)?.clone()))
    }
}

pub(super) struct Sandbox {
    pub index: SearchIndex,
    pub keys: PlainKeys,
    pub slice_work: u64,
    /// How many slices all work has taken.
    pub slices: u64,
    /// Later writes count as one change with the last.
    pub is_in_transaction: bool,
    writes: u64,
}

impl Sandbox {
    pub fn new(words: &[&[u8]], slice_work: u64) -> Result<Sandbox, String> {
        let definition = Definition::parse(words)?;
        let canonical = definition.words();
        let canonical: Vec<&[u8]> = canonical.iter().map(Vec::as_slice).collect();
        assert_eq!(Definition::parse(&canonical).as_ref(), Ok(&definition));
        let index = SearchIndex::new(Rc::new(definition));
        let keys = PlainKeys::default();
        Ok(Sandbox { index, keys, slice_work, slices: 0, is_in_transaction: false, writes: 0 })
    }

    /// `values` are a JSON text, or the names and values of a hash. If they are neither, the key is
    /// deleted.
    pub fn write(&mut self, key: &[u8], values: &[&[u8]]) {
        let plain = match (self.index.definition().key_type, values) {
            (KeyType::Json, [text]) => finish(compact(text, &Unpaced))
                .ok()
                .map(|it| Plain { document: it.text, ..Plain::default() }),
            (KeyType::Hash, [_, _, ..]) => {
                let pairs = values.as_chunks().0.iter();
                let fields = pairs.map(|[name, value]| (name.to_vec(), value.to_vec())).collect();
                Some(Plain { fields, ..Plain::default() })
            }
            _ => None,
        };
        self.writes += u64::from(!self.is_in_transaction);
        self.keys.0.remove(key);
        let state = plain.map(Rc::new).map(|plain| {
            let mut hasher = DefaultHasher::new();
            plain.hash(&mut hasher);
            self.keys.0.insert(key.to_vec(), plain.clone());
            KeyState { modified: self.writes, digest: hasher.finish(), content: Box::new(plain) }
        });
        self.index.begin_update(key, state);
        while !self.index.resume(&mut self.slice_work.clone()) {
            self.slices += 1;
        }
    }

    pub fn search(&mut self, words: &[&[u8]], version: Version) -> Vec<u8> {
        self.finish(Search::begin(&self.index, words, version, REPLY_BYTES_MAX))
    }

    /// A cursor gives the replies of all its pages.
    pub fn aggregate(&mut self, words: &[&[u8]], is_hybrid: bool, version: Version) -> Vec<u8> {
        let index = &self.index;
        let begun = Search::begin_aggregation(index, words, is_hybrid, 0, version, REPLY_BYTES_MAX);
        self.finish(begun)
    }

    fn finish(&mut self, begun: Result<Search, String>) -> Vec<u8> {
        let mut search = match begun {
            Ok(search) => search,
            Err(error) => return error_reply(&error),
        };
        loop {
            self.slices += 1;
            if let Some(reply) = search.step(&self.keys, &mut self.slice_work.clone()) {
                return search.cursor.map_or(reply, |(rows, options)| pages(&rows, options.count));
            }
        }
    }
}

fn pages(rows: &Rows, count: usize) -> Vec<u8> {
    let (mut replies, mut start) = (Vec::new(), 0);
    while replies.is_empty() || start < rows.len() {
        match rows.page(start, count.max(1), 1, REPLY_BYTES_MAX) {
            Ok((reply, end)) => (replies, start) = ([replies, reply].concat(), end),
            Err(error) => return error_reply(&error),
        }
    }
    replies
}

/// Runs lines of words between tabs in slices of this much work, and returns the replies. The first line
/// has the arguments of `FT.CREATE`. A line that begins with `?` has those of a search, one with `+`
/// those of an aggregation, one with `&` those of a hybrid search, and any other a key with its values.
/// The fuzzer enters here.
pub fn replay_searches(input: &[u8], slice_work: u64) -> Vec<Vec<u8>> {
    let lines = input.split(|byte| *byte == b'\n');
    let mut lines = lines.map(|line| line.split(|byte| *byte == b'\t').collect::<Vec<_>>());
    let mut sandbox = match Sandbox::new(&lines.next().unwrap_or_default(), slice_work) {
        Ok(sandbox) => sandbox,
        Err(error) => return vec![error_reply(&error)],
    };
    let (versions, mut replies) = ([Version::Resp2, Version::Resp3], Vec::new());
    for line in lines {
        match &line[..] {
            [b"?", words @ ..] => replies.extend(versions.map(|it| sandbox.search(words, it))),
            [sign @ (b"+" | b"&"), words @ ..] => {
                replies.extend(versions.map(|it| sandbox.aggregate(words, *sign == b"&", it)));
            }
            [key, values @ ..] => sandbox.write(key, values),
            [] => {}
        }
    }
    replies.extend(versions.map(|it| sandbox.index.info(it, 1.0)));
    for key in sandbox.keys.clone().0.keys() {
        sandbox.write(key, &[]);
    }
    let index = &sandbox.index;
    assert_eq!(
        [index.len(), index.current.postings.len(), index.words, index.vector_bytes],
        [0; 4]
    );
    replies
}

/// What a cursor over these names of keys gets, in RESP2.
#[cfg(feature = "simulation")]
pub fn rows_of_keys(names: &str) -> Rows {
    let split = |line: &'static str| line.split(' ').map(str::as_bytes).collect::<Vec<_>>();
    let mut index = Sandbox::new(&split("i SCHEMA n TAG"), 1000).unwrap();
    names.split(' ').for_each(|name| index.write(name.as_bytes(), &split("n 1")));
    let words = split("* LOAD 1 __key WITHCURSOR");
    let mut search =
        Search::begin_aggregation(&index.index, &words, false, 0, Version::Resp2, 0).unwrap();
    while search.step(&index.keys, &mut 100_000).is_none() {}
    search.cursor.unwrap().0
}
