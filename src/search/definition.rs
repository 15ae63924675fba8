//! The definition of an index, which is all that is replicated of it.

use super::text::Language;

#[derive(Debug, Clone, PartialEq)]
pub struct Definition {
    pub name: Vec<u8>,
    pub key_type: KeyType,
    /// Never empty. The empty prefix covers all keys.
    pub prefixes: Vec<Vec<u8>>,
    /// The factor of a document's score, unless `score_field` has one.
    pub default_score: f64,
    pub score_field: Option<Vec<u8>>,
    pub language: Language,
    /// Sorted, and in lower case. `None` stands for the default list.
    pub stop_words: Option<Vec<Vec<u8>>>,
    /// Phrases match their words in any order and distance.
    pub no_offsets: bool,
    pub no_highlight: bool,
    /// A word matches in any text field, whichever the query names.
    pub no_fields: bool,
    /// A word counts once in a document's score.
    pub no_freqs: bool,
    pub max_text_fields: bool,
    pub fields: Vec<Field>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum KeyType {
    Hash,
    Json,
}

#[derive(Debug, Clone, PartialEq)]
pub struct Field {
    /// The field of a hash, or a JSON path.
    pub identifier: Vec<u8>,
    /// What queries call the field.
    pub name: Vec<u8>,
    pub kind: FieldKind,
    pub sortable: bool,
    /// Sorting minds the case.
    pub unnormalized: bool,
    pub no_index: bool,
    pub index_missing: bool,
    pub index_empty: bool,
    /// Only reported: suffixes are found without it.
    pub suffix_trie: bool,
}

#[derive(Debug, Clone, PartialEq)]
pub enum FieldKind {
    Text { weight: f64, no_stem: bool },
    Tag { separator: Option<u8>, case_sensitive: bool },
    Numeric,
    Geo,
    Vector(VectorField),
}

#[derive(Debug, Clone, PartialEq)]
pub struct VectorField {
    pub element: ElementType,
    pub dimensions: usize,
    pub metric: Metric,
    pub algorithm: Algorithm,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ElementType {
    Float32,
    Float64,
    BFloat16,
    Float16,
    Int8,
    Uint8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Metric {
    L2,
    InnerProduct,
    Cosine,
}

/// Only reported: every search is exact.
#[derive(Debug, Clone, Copy, PartialEq)]
pub enum Algorithm {
    Flat,
    Hnsw { m: u64, ef_construction: u64, ef_runtime: u64, epsilon: f64 },
}

pub(super) const KEY_TYPES: [(&str, KeyType); 2] =
    [("HASH", KeyType::Hash), ("JSON", KeyType::Json)];
pub(super) const METRICS: [(&str, Metric); 3] =
    [("L2", Metric::L2), ("IP", Metric::InnerProduct), ("COSINE", Metric::Cosine)];
pub(super) const ELEMENT_TYPES: [(&str, ElementType); 6] = [
    ("FLOAT32", ElementType::Float32),
    ("FLOAT64", ElementType::Float64),
    ("BFLOAT16", ElementType::BFloat16),
    ("FLOAT16", ElementType::Float16),
    ("INT8", ElementType::Int8),
    ("UINT8", ElementType::Uint8),
];

pub(super) fn name_in<T: PartialEq>(names: &[(&'static str, T)], value: T) -> &'static str {
    names.iter().find(|(_, it)| *it == value).expect("every value has a name").0
}

fn set_flags<const N: usize>(flags: [(&'static str, bool); N]) -> Vec<&'static str> {
    flags.into_iter().filter(|(_, is_set)| *is_set).map(|(name, _)| name).collect()
}

impl Definition {
    pub(super) fn flags(&self) -> Vec<&'static str> {
        set_flags([
            ("NOFREQS", self.no_freqs),
            ("NOFIELDS", self.no_fields),
            ("NOOFFSETS", self.no_offsets),
            ("NOHL", self.no_highlight),
            ("MAXTEXTFIELDS", self.max_text_fields),
        ])
    }

    /// The arguments of an `FT.CREATE` that gives this definition. They name every default, so they mean
    /// the same in every release. They are part of the log's format.
    pub fn words(&self) -> Vec<Vec<u8>> {
        let mut words = Words(vec![self.name.clone()]);
        // English has no word, so that level 12 can read it. Another language comes first, where
        // `SavedIndex::level` looks for it.
        if self.language != Language::ENGLISH {
            words.option("LANGUAGE", self.language.name());
        }
        words.option("ON", name_in(&KEY_TYPES, self.key_type));
        words.list("PREFIX", &self.prefixes);
        words.option("SCORE", number_word(self.default_score));
        if let Some(field) = &self.score_field {
            words.option("SCORE_FIELD", field);
        }
        if let Some(stop_words) = &self.stop_words {
            words.list("STOPWORDS", stop_words);
        }
        words.flags(&self.flags());
        words.flags(&["SCHEMA"]);
        for field in &self.fields {
            field.put_words(&mut words);
        }
        words.0
    }
}

impl FieldKind {
    pub(super) fn name(&self) -> &'static str {
        match self {
            FieldKind::Text { .. } => "TEXT",
            FieldKind::Tag { .. } => "TAG",
            FieldKind::Numeric => "NUMERIC",
            FieldKind::Geo => "GEO",
            FieldKind::Vector(_) => "VECTOR",
        }
    }
}

impl Algorithm {
    pub(super) fn name(self) -> &'static str {
        if self == Algorithm::Flat { "FLAT" } else { "HNSW" }
    }
}

impl Field {
    /// In the order of `FT.INFO`.
    pub(super) fn flags(&self) -> Vec<&'static str> {
        set_flags([
            ("CASESENSITIVE", matches!(self.kind, FieldKind::Tag { case_sensitive: true, .. })),
            ("SORTABLE", self.sortable),
            ("UNF", self.sortable && self.unnormalized),
            ("NOSTEM", matches!(self.kind, FieldKind::Text { no_stem: true, .. })),
            ("NOINDEX", self.no_index),
            ("WITHSUFFIXTRIE", self.suffix_trie),
            ("INDEXEMPTY", self.index_empty),
            ("INDEXMISSING", self.index_missing),
        ])
    }

    fn put_words(&self, words: &mut Words) {
        words.0.push(self.identifier.clone());
        words.option("AS", &self.name);
        words.flags(&[self.kind.name()]);
        match &self.kind {
            FieldKind::Text { weight, .. } => words.option("WEIGHT", number_word(*weight)),
            FieldKind::Tag { separator: Some(byte), .. } => words.option("SEPARATOR", [*byte]),
            FieldKind::Vector(vector) => words.list(vector.algorithm.name(), &vector.words()),
            FieldKind::Tag { .. } | FieldKind::Numeric | FieldKind::Geo => {}
        }
        // Redis wants these two after the options of the type, and this one after all others.
        let mut flags = self.flags();
        flags.sort_by_key(|flag| ["SORTABLE", "UNF", "NOINDEX"].iter().position(|it| it == flag));
        words.flags(&flags);
    }
}

impl VectorField {
    fn words(&self) -> Vec<Vec<u8>> {
        let mut words = Words(Vec::new());
        words.option("TYPE", name_in(&ELEMENT_TYPES, self.element));
        words.option("DIM", self.dimensions.to_string());
        words.option("DISTANCE_METRIC", name_in(&METRICS, self.metric));
        if let Algorithm::Hnsw { m, ef_construction, ef_runtime, epsilon } = self.algorithm {
            words.option("M", m.to_string());
            words.option("EF_CONSTRUCTION", ef_construction.to_string());
            words.option("EF_RUNTIME", ef_runtime.to_string());
            words.option("EPSILON", number_word(epsilon));
        }
        words.0
    }
}

/// The shortest text that gives the same number.
fn number_word(number: f64) -> String {
    let (plain, scientific) = (number.to_string(), format!("{number:e}"));
    if plain.len() <= scientific.len() + 4 { plain } else { scientific }
}

struct Words(Vec<Vec<u8>>);

impl Words {
    fn flags(&mut self, flags: &[&str]) {
        self.0.extend(flags.iter().map(|flag| flag.as_bytes().to_vec()));
    }

    fn option(&mut self, name: &str, value: impl AsRef<[u8]>) {
        self.0.extend([name.into(), value.as_ref().into()]);
    }

    fn list(&mut self, name: &str, values: &[Vec<u8>]) {
        self.option(name, values.len().to_string());
        self.0.extend_from_slice(values);
    }
}
