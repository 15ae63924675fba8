//! The definitions of search indexes in an RDB file: one record of Redis's search module, before the
//! keys. It is a flat list of numbers and strings, and has no contents of indexes.
//!
//! ```text
//! record: 1 (before the keys), number of indexes; for each: an index
//! index: name, flags, number of fields, the fields, HASH or JSON, number of prefixes, the prefixes,
//!   filter?, language field?, score field?, payload field?, score, language, index all keys?,
//!   stop words and synonyms if the flags say so, time to live, number of aliases, the aliases
//! field: name, path?, type, options, place among the sortable fields, and what its type needs
//! ```
//!
//! An optional string follows a 1, and is otherwise a 0. All strings but stop words and separators end
//! with a zero byte. The version is 21 in Redis Stack 6.2, 23 in 7.2 and 7.4, 24 in Redis 8.0, 25 in
//! 8.2 and 8.4, 26 in 8.8, 27 in 8.10, and 29 in 8.12.

use super::module_state::{ModuleState, ModuleValue, SEARCH_TYPE};
use crate::{Alias, Definitions, IndexChange, SavedIndex};
use ModuleValue::{Double, Number, Text};
use raftkv_json::Path;
use raftkv_search::{
    Algorithm, Definition, ElementType, Field, FieldKind, KeyType, Language, Metric, VectorField,
};
use std::ops::RangeInclusive;

const READ_VERSIONS: RangeInclusive<u64> = 21..=29;
const WRITTEN_VERSION: u64 = 25;
/// The last version with the capacities of vector fields, and without their epsilon.
const VERSION_OF_CAPACITIES: u64 = 24;
/// The first versions with the flag for indexing all keys, and with that for reranking.
const VERSION_OF_INDEX_ALL: u64 = 24;
const VERSION_OF_RERANKING: u64 = 27;
/// The first version with the two numbers that say how Redis compresses an HNSW field in its memory.
const VERSION_OF_QUANTIZATION: u64 = 28;

const BEFORE_KEYS: u64 = 1;
/// The place of a field that is not sortable, and the time to live of an index without one.
const NO_PLACE: u64 = u64::MAX;
const NO_TIME_TO_LIVE: u64 = -1000_i64 as u64;
/// More text fields need the flag [`WIDE`].
const NARROW_TEXT_FIELDS_MAX: usize = 32;
/// A record has 0 in its place, unless the user has chosen another.
const DEFAULT_EPSILON: f64 = 0.01;

// The flags of an index.
const OFFSETS: u64 = 0x1;
const FIELD_FLAGS: u64 = 0x2;
const STOP_WORDS: u64 = 0x8;
const FREQUENCIES: u64 = 0x10;
const HIGHLIGHTS: u64 = 0x40;
const WIDE: u64 = 0x80;
const SYNONYMS: u64 = 0x100;
const TEMPORARY: u64 = 0x200;
const HAS_ALIASED_FIELD: u64 = 0x4000;
const HAS_VECTORS: u64 = 0x8000;
const HAS_SUFFIX_TRIE: u64 = 0x1_0000;
const HAS_NONEMPTY_FIELD: u64 = 0x8_0000;

// The types of fields.
const TEXT: u64 = 0x1;
const NUMERIC: u64 = 0x2;
const GEO: u64 = 0x4;
const TAG: u64 = 0x8;
const VECTOR: u64 = 0x10;
const SHAPE: u64 = 0x20;

// The options of a field.
const SORTABLE: u64 = 0x1;
const NO_STEM: u64 = 0x2;
const NO_INDEX: u64 = 0x4;
const PHONETIC: u64 = 0x8;
const UNNORMALIZED: u64 = 0x20;
const SUFFIX_TRIE: u64 = 0x40;
const INDEX_EMPTY: u64 = 0x100;
const INDEX_MISSING: u64 = 0x200;

// The flags of a tag field.
const CASE_SENSITIVE: u64 = 0x1;
const USUAL_TAG_FLAGS: u64 = 0x6;

// The algorithms of vector fields. A tiered one has another inside.
const FLAT: u64 = 0;
const HNSW: u64 = 1;
const TIERED: u64 = 2;
/// How many values `SVS-VAMANA` has after its number.
const SVS_VALUES: usize = 11;

/// Each with its length in bytes. A type's place is its number in a record, and so is a metric's.
const ELEMENT_TYPES: [(ElementType, u64); 6] = {
    use ElementType::{BFloat16, Float16, Float32, Float64, Int8, Uint8};
    [(Float32, 4), (Float64, 8), (BFloat16, 2), (Float16, 2), (Int8, 1), (Uint8, 1)]
};
const METRICS: [Metric; 3] = [Metric::L2, Metric::InnerProduct, Metric::Cosine];

/// What a file or a command of Redis says about search.
#[derive(Debug, PartialEq)]
pub enum SearchItem {
    Change(IndexChange),
    /// Something that raftkv lacks, in words for its user, and the index with which it would end.
    Lack {
        index: Option<Vec<u8>>,
        what: String,
    },
}

impl SearchItem {
    /// `part` is empty, or ends with "of".
    pub fn lack(index: &[u8], part: &str, why: &str) -> Self {
        let name = index.escape_ascii().to_string();
        let why = why.trim_start_matches("ERR ").trim_end_matches("; not done");
        let what = format!("{part} the search index \"{name:.200}\": {why}");
        SearchItem::Lack { index: Some(index.to_vec()), what: what.trim_start().to_owned() }
    }

    pub fn synonyms(index: &[u8]) -> Self {
        SearchItem::lack(index, "the synonyms of", "raftkv has no synonyms")
    }

    pub fn dictionaries() -> Self {
        let what = "the dictionaries of FT.DICTADD: raftkv does not check spelling".to_owned();
        SearchItem::Lack { index: None, what }
    }

    /// An index that raftkv cannot have gets a definition of only its name. So later commands can drop
    /// it, also by an alias.
    pub fn of_index(name: &[u8], definition: Result<Definition, String>) -> Vec<Self> {
        let created = |index| SearchItem::Change(IndexChange::Create(index));
        match definition {
            Ok(definition) => vec![created(SavedIndex::of(&definition))],
            Err(why) => {
                vec![created(SavedIndex::of_words(&[name])), SearchItem::lack(name, "", &why)]
            }
        }
    }
}

/// The indexes of a record, and what is lost of them.
pub(super) fn read(state: &ModuleState) -> Vec<SearchItem> {
    let version = state.version;
    let mut reader = RecordReader { values: state.values.iter(), version, lacks: None };
    let mut items = Vec::new();
    let why = if !READ_VERSIONS.contains(&version) {
        let (first, last) = READ_VERSIONS.into_inner();
        format!("has the unknown version {version}, and raftkv reads {first} to {last}")
    } else if reader.indexes(&mut items).is_some() && reader.values.len() == 0 {
        return items;
    } else {
        format!("of version {version} makes no sense")
    };
    vec![SearchItem::Lack { index: None, what: format!("the search indexes: their record {why}") }]
}

/// Its functions return `None` if the record has other values than they expect.
struct RecordReader<'a> {
    values: std::slice::Iter<'a, ModuleValue>,
    version: u64,
    /// An option of the present index that would change results, and that raftkv lacks.
    lacks: Option<&'static str>,
}

impl<'a> RecordReader<'a> {
    fn number(&mut self) -> Option<u64> {
        if let Number(number) = self.values.next()? { Some(*number) } else { None }
    }

    fn double(&mut self) -> Option<f64> {
        if let Double(double) = self.values.next()? { Some(*double) } else { None }
    }

    fn bytes(&mut self) -> Option<&'a [u8]> {
        if let Text(bytes) = self.values.next()? { Some(bytes) } else { None }
    }

    fn name(&mut self) -> Option<Vec<u8>> {
        Some(self.bytes()?.strip_suffix(b"\0")?.to_vec())
    }

    fn optional_name(&mut self) -> Option<Option<Vec<u8>>> {
        if self.number()? == 0 { Some(None) } else { self.name().map(Some) }
    }

    fn list<T>(&mut self, item: impl Fn(&mut Self) -> Option<T>) -> Option<Vec<T>> {
        (0..self.number()?).map(|_| item(self)).collect()
    }

    fn skip(&mut self, count: usize) -> Option<()> {
        (0..count).try_for_each(|_| self.values.next().map(drop))
    }

    fn lack_if(&mut self, is_used: bool, option: &'static str) {
        self.lacks = self.lacks.or(is_used.then_some(option));
    }

    fn indexes(&mut self, items: &mut Vec<SearchItem>) -> Option<()> {
        self.number()?;
        (0..self.number()?).try_for_each(|_| self.index(items))
    }

    fn index(&mut self, items: &mut Vec<SearchItem>) -> Option<()> {
        let (name, flags) = (self.name()?, self.number()?);
        let definition = self.definition(name.clone(), flags)?;
        let checked = match self.lacks.take() {
            Some(option) => Err(format!("raftkv does not support {option}")),
            None => SavedIndex::of(&definition).parse(),
        };
        items.extend(SearchItem::of_index(&name, checked));
        if flags & SYNONYMS != 0 {
            self.list(|reader| reader.skip(1).and_then(|()| reader.list(Self::bytes)))?;
            items.push(SearchItem::synonyms(&name));
        }
        self.number()?;
        for alias in self.list(Self::name)? {
            items.push(SearchItem::Change(IndexChange::UpdateAlias(Alias::new(&alias, &name))));
        }
        Some(())
    }

    fn definition(&mut self, name: Vec<u8>, flags: u64) -> Option<Definition> {
        let fields = self.list(Self::field)?;
        let key_type = match &self.name()?[..] {
            b"HASH" => KeyType::Hash,
            b"JSON" => KeyType::Json,
            _ => return None,
        };
        let prefixes = self.list(Self::name)?;
        let (filter, language_field) = (self.optional_name()?, self.optional_name()?);
        let (score_field, payload_field) = (self.optional_name()?, self.optional_name()?);
        let (default_score, language) = (self.double()?, Language::numbered(self.number()?));
        self.skip(usize::from(self.version >= VERSION_OF_INDEX_ALL))?;
        self.lack_if(flags & TEMPORARY != 0, "TEMPORARY");
        self.lack_if(filter.is_some(), "FILTER");
        self.lack_if(language_field.is_some(), "LANGUAGE_FIELD");
        self.lack_if(payload_field.is_some(), "PAYLOAD_FIELD");
        self.lack_if(language.is_none(), "its LANGUAGE");
        let stop_words = match flags & STOP_WORDS {
            0 => None,
            _ => Some(self.list(|reader| Some(reader.bytes()?.to_vec()))?),
        };
        Some(Definition {
            name,
            key_type,
            prefixes,
            default_score,
            score_field,
            language: language.unwrap_or(Language::ENGLISH),
            stop_words,
            no_offsets: flags & OFFSETS == 0,
            no_highlight: flags & HIGHLIGHTS == 0,
            no_fields: flags & FIELD_FLAGS == 0,
            no_freqs: flags & FREQUENCIES == 0,
            max_text_fields: flags & WIDE != 0,
            fields,
        })
    }

    fn field(&mut self) -> Option<Field> {
        let (name, path) = (self.name()?, self.optional_name()?);
        let (kind, options) = (self.number()?, self.number()?);
        self.number()?;
        self.lack_if(options & PHONETIC != 0, "PHONETIC");
        let kind = match kind {
            TEXT => {
                self.number()?;
                FieldKind::Text { weight: self.double()?, no_stem: options & NO_STEM != 0 }
            }
            TAG => FieldKind::Tag {
                case_sensitive: self.number()? & CASE_SENSITIVE != 0,
                separator: self.bytes()?.first().copied().filter(|byte| *byte != 0),
            },
            NUMERIC => FieldKind::Numeric,
            GEO => FieldKind::Geo,
            VECTOR => self.vector()?,
            SHAPE => self.unsupported_field("GEOSHAPE", 1)?,
            _ => return None,
        };
        Some(Field {
            identifier: path.unwrap_or_else(|| name.clone()),
            name,
            kind,
            sortable: options & SORTABLE != 0,
            unnormalized: options & UNNORMALIZED != 0,
            no_index: options & NO_INDEX != 0,
            index_missing: options & INDEX_MISSING != 0,
            index_empty: options & INDEX_EMPTY != 0,
            suffix_trie: options & SUFFIX_TRIE != 0,
        })
    }

    /// Passes its values. The result only holds the place of the field, because the index is left out.
    fn unsupported_field(&mut self, what: &'static str, values: usize) -> Option<FieldKind> {
        self.lack_if(true, what);
        self.skip(values).map(|()| FieldKind::Numeric)
    }

    fn vector(&mut self) -> Option<FieldKind> {
        self.number()?;
        let is_flat = match self.number()? {
            FLAT => true,
            HNSW => false,
            TIERED if self.number()? == HNSW => self.skip(1).map(|()| false)?,
            TIERED => return self.unsupported_field("SVS-VAMANA", SVS_VALUES),
            _ => return None,
        };
        let (element, _) = *ELEMENT_TYPES.get(usize::try_from(self.number()?).ok()?)?;
        let dimensions = usize::try_from(self.number()?).ok()?;
        let metric = *METRICS.get(usize::try_from(self.number()?).ok()?)?;
        self.number()?;
        if self.version <= VERSION_OF_CAPACITIES {
            self.skip(1 + usize::from(is_flat))?;
        }
        let algorithm = if is_flat { Algorithm::Flat } else { self.hnsw()? };
        Some(FieldKind::Vector(VectorField { element, dimensions, metric, algorithm }))
    }

    fn hnsw(&mut self) -> Option<Algorithm> {
        let (m, ef_construction, ef_runtime) = (self.number()?, self.number()?, self.number()?);
        let saved = if self.version > VERSION_OF_CAPACITIES { self.double()? } else { 0.0 };
        let epsilon = Some(saved).filter(|it| *it > 0.0).unwrap_or(DEFAULT_EPSILON);
        self.skip(2 * usize::from(self.version >= VERSION_OF_QUANTIZATION))?;
        self.skip(usize::from(self.version >= VERSION_OF_RERANKING))?;
        Some(Algorithm::Hnsw { m, ef_construction, ef_runtime, epsilon })
    }
}

/// The record of these indexes. `None`: there are none, so a server without the module loads the file.
pub(super) fn record_of(definitions: &Definitions) -> Option<ModuleState> {
    let all: Vec<_> = definitions.iter().filter_map(|saved| saved.parse().ok()).collect();
    let mut values = vec![Number(BEFORE_KEYS), Number(all.len() as u64)];
    let mut aliases = vec![Vec::new(); all.len()];
    for alias in definitions.aliases().iter() {
        if let Ok(place) = all.binary_search_by(|it| it.name.cmp(&alias.index)) {
            aliases[place].push(name_of(&alias.name));
        }
    }
    for (definition, aliases) in all.iter().zip(aliases) {
        put_index(&mut values, definition);
        values.push(Number(aliases.len() as u64));
        values.extend(aliases);
    }
    let name = SEARCH_TYPE.to_owned();
    (!all.is_empty()).then_some(ModuleState { name, version: WRITTEN_VERSION, values })
}

fn name_of(bytes: &[u8]) -> ModuleValue {
    Text([bytes, b"\0"].concat())
}

fn put_optional_name(out: &mut Vec<ModuleValue>, name: Option<&[u8]>) {
    out.push(Number(name.is_some().into()));
    out.extend(name.map(name_of));
}

fn bits_of<const N: usize>(flags: [(u64, bool); N]) -> u64 {
    flags.into_iter().filter(|(_, is_set)| *is_set).map(|(bit, _)| bit).sum()
}

fn is_text(field: &Field) -> bool {
    matches!(field.kind, FieldKind::Text { .. })
}

fn flags_of(definition: &Definition) -> u64 {
    let has = |holds: fn(&Field) -> bool| definition.fields.iter().any(holds);
    let text_fields = definition.fields.iter().filter(|it| is_text(it) && !it.no_index).count();
    bits_of([
        (OFFSETS, !definition.no_offsets),
        (FIELD_FLAGS, !definition.no_fields),
        (STOP_WORDS, definition.stop_words.is_some()),
        (FREQUENCIES, !definition.no_freqs),
        (HIGHLIGHTS, !definition.no_highlight && !definition.no_offsets),
        (WIDE, definition.max_text_fields || text_fields > NARROW_TEXT_FIELDS_MAX),
        (HAS_ALIASED_FIELD, has(|it| it.name != it.identifier)),
        (HAS_VECTORS, has(|it| matches!(it.kind, FieldKind::Vector(_)))),
        (HAS_SUFFIX_TRIE, has(|it| is_text(it) && it.suffix_trie)),
        (
            HAS_NONEMPTY_FIELD,
            has(|it| (is_text(it) || matches!(it.kind, FieldKind::Tag { .. })) && !it.index_empty),
        ),
    ])
}

/// Without its aliases.
fn put_index(out: &mut Vec<ModuleValue>, definition: &Definition) {
    let Definition { name, key_type, prefixes, fields, .. } = definition;
    out.extend([name_of(name), Number(flags_of(definition)), Number(fields.len() as u64)]);
    let (mut sortable, mut text) = (0.., 0..);
    for field in fields {
        let sortable_place = field.sortable.then(|| sortable.next()).flatten();
        put_field_head(out, field, sortable_place.unwrap_or(NO_PLACE));
        match &field.kind {
            FieldKind::Text { weight, .. } => {
                let place = (!field.no_index).then(|| text.next()).flatten();
                out.extend([Number(place.unwrap_or(u16::MAX.into())), Double(*weight)]);
            }
            FieldKind::Tag { separator, case_sensitive } => out.extend([
                Number(USUAL_TAG_FLAGS | bits_of([(CASE_SENSITIVE, *case_sensitive)])),
                Text(vec![separator.unwrap_or(0)]),
            ]),
            FieldKind::Numeric | FieldKind::Geo => {}
            FieldKind::Vector(vector) => {
                let has_many = *key_type == KeyType::Json
                    && Path::parse(&field.identifier).is_ok_and(|path| !path.is_single());
                put_vector(out, vector, has_many);
            }
        }
    }
    let key_type = if *key_type == KeyType::Json { b"JSON" } else { b"HASH" };
    out.extend([name_of(key_type), Number(prefixes.len() as u64)]);
    out.extend(prefixes.iter().map(|prefix| name_of(prefix)));
    for name in [None, None, definition.score_field.as_deref(), None] {
        put_optional_name(out, name);
    }
    out.extend([Double(definition.default_score), Number(definition.language.number()), Number(0)]);
    if let Some(words) = &definition.stop_words {
        out.push(Number(words.len() as u64));
        out.extend(words.iter().cloned().map(Text));
    }
    out.push(Number(NO_TIME_TO_LIVE));
}

fn put_field_head(out: &mut Vec<ModuleValue>, field: &Field, sortable_place: u64) {
    out.push(name_of(&field.name));
    put_optional_name(out, Some(&field.identifier[..]).filter(|path| **path != field.name));
    let kind = match field.kind {
        FieldKind::Text { .. } => TEXT,
        FieldKind::Tag { .. } => TAG,
        FieldKind::Numeric => NUMERIC,
        FieldKind::Geo => GEO,
        FieldKind::Vector(_) => VECTOR,
    };
    let options = bits_of([
        (SORTABLE, field.sortable),
        (NO_STEM, matches!(field.kind, FieldKind::Text { no_stem: true, .. })),
        (NO_INDEX, field.no_index),
        (UNNORMALIZED, field.unnormalized),
        (SUFFIX_TRIE, field.suffix_trie),
        (INDEX_EMPTY, field.index_empty),
        (INDEX_MISSING, field.index_missing),
    ]);
    out.extend([kind, options, sortable_place].map(Number));
}

/// `has_many`: its path may lead to several vectors.
fn put_vector(out: &mut Vec<ModuleValue>, vector: &VectorField, has_many: bool) {
    let element = ELEMENT_TYPES.iter().position(|it| it.0 == vector.element).expect("it has all");
    let metric = METRICS.iter().position(|it| *it == vector.metric).expect("it has all");
    let dimensions = vector.dimensions as u64;
    let common = [element as u64, dimensions, metric as u64, has_many.into()].map(Number);
    out.push(Number(dimensions * ELEMENT_TYPES[element].1));
    match vector.algorithm {
        Algorithm::Flat => out.extend([Number(FLAT)].into_iter().chain(common)),
        Algorithm::Hnsw { m, ef_construction, ef_runtime, epsilon } => {
            out.extend([TIERED, HNSW, 0].map(Number).into_iter().chain(common));
            out.extend([m, ef_construction, ef_runtime].map(Number));
            out.push(Double(if epsilon == DEFAULT_EPSILON { 0.0 } else { epsilon }));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{RdbFormat, RdbItem, RdbReader, RdbWriter};

    /// Redis 8.8 with its search module of 8.4 has written it.
    const DOCUMENTS: &[u8] = include_bytes!(concat!(
        env!("CARGO_MANIFEST_DIR"),
        "/../../tests/core/corpus/documents.rdb"
    ));

    fn definitions_in(file: &[u8]) -> Definitions {
        let (mut reader, mut all) = (RdbReader::new(0), Definitions::default());
        for piece in [file, &[]] {
            reader.feed(piece);
            while let Some(item) = reader.next_item().unwrap() {
                match item {
                    RdbItem::Search(SearchItem::Change(change)) => all.apply(change).unwrap(),
                    RdbItem::Search(lack) => panic!("{lack:?}"),
                    _ => {}
                }
            }
        }
        all
    }

    fn file_of(definitions: &Definitions) -> Vec<u8> {
        let mut file = Vec::new();
        let mut writer = RdbWriter::begin(RdbFormat::Redis88, &mut file);
        writer.add_indexes(definitions, &mut file);
        writer.end(&mut file);
        file
    }

    fn defined(line: &str) -> Definitions {
        let words: Vec<_> = line.split(' ').map(str::as_bytes).collect();
        let mut all = Definitions::default();
        all.create(SavedIndex::of(&Definition::parse(&words).unwrap())).unwrap();
        all
    }

    #[test]
    fn the_record_of_redis_is_written_again_value_for_value() {
        let definitions = definitions_in(DOCUMENTS);
        let books = "books PREFIX 1 book: SCHEMA title TEXT WEIGHT 2 year NUMERIC SORTABLE UNF \
            genre TAG SEPARATOR ;";
        assert_eq!(definitions.get(b"books"), defined(books).get(b"books"));
        let cx = super::super::detached_context(0);
        let begin = DOCUMENTS.iter().position(|byte| *byte == super::super::MODULE_STATE).unwrap();
        let input = &mut super::super::super::input::Input::new(&cx, &DOCUMENTS[begin + 1..]);
        let Ok(of_redis) = ModuleState::read(input) else { panic!("it has no record") };
        assert_eq!(record_of(&definitions).unwrap().values, of_redis.values);
    }

    #[test]
    fn every_option_returns_from_a_file_and_a_file_without_indexes_has_no_record() {
        for line in [
            "a ON JSON PREFIX 2 x y SCORE 0.5 SCORE_FIELD $.s STOPWORDS 2 le la NOFREQS SCHEMA $.t AS \
             t TEXT NOSTEM WITHSUFFIXTRIE INDEXEMPTY SORTABLE $.g[*] AS g TAG CASESENSITIVE \
             INDEXMISSING $.p GEO $.v[*] VECTOR FLAT 6 TYPE FLOAT16 DIM 3 DISTANCE_METRIC IP",
            "b MAXTEXTFIELDS NOHL STOPWORDS 0 SCHEMA t TEXT SORTABLE NOINDEX v VECTOR HNSW 10 TYPE \
             INT8 DIM 9 DISTANCE_METRIC L2 M 5 EPSILON 0.5",
            "c LANGUAGE Turkish SCHEMA t TEXT",
        ] {
            let mut all = defined(line);
            all.apply(IndexChange::AddAlias(Alias::new(b"other", &line.as_bytes()[..1]))).unwrap();
            assert_eq!(definitions_in(&file_of(&all)), all, "{line}");
        }
        assert!(record_of(&Definitions::default()).is_none());
    }

    #[test]
    fn the_record_of_redis_8_12_is_read() {
        let definitions = defined("i SCHEMA v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2");
        let mut state = record_of(&definitions).unwrap();
        // The quantization, the size of its sample and the flag for reranking follow the epsilon.
        let next = state.values.iter().position(|it| matches!(it, Double(_))).unwrap() + 1;
        state.values.splice(next..next, [Number(0), Number(10_240), Number(1)]);
        state.version = 29;
        let created = IndexChange::Create(definitions.get(b"i").unwrap().clone());
        assert_eq!(read(&state), [SearchItem::Change(created)]);
    }

    #[test]
    fn the_records_of_redis_8_0_and_redis_stack_are_read() {
        let definitions = defined("i SCHEMA v VECTOR HNSW 6 TYPE FLOAT32 DIM 2 DISTANCE_METRIC L2");
        let mut state = record_of(&definitions).unwrap();
        let created = IndexChange::Create(definitions.get(b"i").unwrap().clone());
        let is_read = |state: &ModuleState| read(state) == [SearchItem::Change(created.clone())];
        // Version 24 has a capacity before `M`, and no epsilon.
        let epsilon = state.values.iter().position(|it| matches!(it, Double(_))).unwrap();
        state.values.remove(epsilon);
        state.values.insert(epsilon - 3, Number(1024));
        state.version = 24;
        assert!(is_read(&state));
        // Version 23 lacks the flag before the time to live and the number of aliases.
        state.values.remove(state.values.len() - 3);
        state.version = 23;
        assert!(is_read(&state));
        // Version 21 has only the algorithm, without the two values of a tier around it.
        state.values.splice(epsilon - 10..epsilon - 7, [Number(HNSW)]);
        state.version = 21;
        assert!(is_read(&state));
    }

    #[test]
    fn what_cannot_be_taken_is_named() {
        let named = |state: &ModuleState| -> Vec<_> {
            let words = |it| if let SearchItem::Lack { what, .. } = it { Some(what) } else { None };
            read(state).into_iter().filter_map(words).collect()
        };
        let mut state = record_of(&defined("i SCHEMA t TEXT")).unwrap();
        let end = state.values.len() - 1;
        state.values[end - 3] = Number(4);
        assert!(named(&state)[0].ends_with("\"i\": raftkv does not support its LANGUAGE"));
        state.version = 30;
        assert!(named(&state)[0].contains("has the unknown version 30, and raftkv reads 21 to 29"));
        state.version = WRITTEN_VERSION;
        while state.values.pop().is_some() {
            assert!(named(&state)[0].contains("of version 25 makes no sense"));
        }
    }
}
