//! The reply of `FT.INFO`. Clients read some of its parts by their position, so the order is Redis's.
//! Figures that clients expect, and that this index does not keep, are 0.

use super::definition::{Algorithm, ELEMENT_TYPES, Field, FieldKind, KEY_TYPES, METRICS, name_in};
use super::index::{Failures, SearchIndex};
use super::reply::put_double;
use raftkv_util::resp::{Version, put_array, put_bulk, put_integer, put_map, put_simple};

enum Item<'a> {
    Name(&'a [u8]),
    Bulk(&'a [u8]),
    Integer(u64),
    Double(f64),
    List(Vec<Item<'a>>),
    Map(Pairs<'a>),
    /// In RESP3 a map with one more pair, `flags`. In RESP2 the flags follow the pairs.
    Flagged(Pairs<'a>, Vec<&'static str>),
}

type Pairs<'a> = Vec<(&'static str, Item<'a>)>;

fn name(text: &str) -> Item<'_> {
    Item::Name(text.as_bytes())
}

fn megabytes(bytes: usize) -> Item<'static> {
    Item::Double(bytes as f64 / f64::from(1 << 20))
}

impl Item<'_> {
    fn put(&self, out: &mut Vec<u8>, version: Version) {
        let put_pairs = |out: &mut Vec<u8>, pairs: &Pairs| {
            for (name, item) in pairs {
                put_simple(out, name);
                item.put(out, version);
            }
        };
        match self {
            Item::Name(bytes) => match str::from_utf8(bytes) {
                Ok(text) if !text.contains(['\r', '\n']) => put_simple(out, text),
                _ => put_bulk(out, bytes),
            },
            Item::Bulk(bytes) => put_bulk(out, bytes),
            Item::Integer(number) => put_integer(out, *number as i64),
            Item::Double(number) => put_double(out, version, *number),
            Item::List(items) => {
                put_array(out, items.len());
                items.iter().for_each(|item| item.put(out, version));
            }
            Item::Map(pairs) => {
                put_map(out, version, pairs.len());
                put_pairs(out, pairs);
            }
            Item::Flagged(pairs, flags) => {
                if version == Version::Resp2 {
                    put_array(out, 2 * pairs.len() + flags.len());
                    put_pairs(out, pairs);
                } else {
                    put_map(out, version, pairs.len() + 1);
                    put_pairs(out, pairs);
                    put_simple(out, "flags");
                    put_array(out, flags.len());
                }
                flags.iter().for_each(|flag| put_simple(out, flag));
            }
        }
    }
}

fn names_of(field: &Field) -> Pairs<'_> {
    vec![("identifier", Item::Name(&field.identifier)), ("attribute", Item::Name(&field.name))]
}

fn attribute(field: &Field) -> Item<'_> {
    let mut pairs = names_of(field);
    pairs.push(("type", name(field.kind.name())));
    match &field.kind {
        FieldKind::Text { weight, .. } => pairs.push(("WEIGHT", Item::Double(*weight))),
        FieldKind::Tag { separator, .. } => {
            pairs.push(("SEPARATOR", Item::Name(separator.as_slice())))
        }
        FieldKind::Numeric | FieldKind::Geo => {}
        FieldKind::Vector(vector) => {
            pairs.extend([
                ("algorithm", name(vector.algorithm.name())),
                ("data_type", name(name_in(&ELEMENT_TYPES, vector.element))),
                ("dim", Item::Integer(vector.dimensions as u64)),
                ("distance_metric", name(name_in(&METRICS, vector.metric))),
            ]);
            if let Algorithm::Hnsw { m, ef_construction, .. } = vector.algorithm {
                pairs.extend([
                    ("M", Item::Integer(m)),
                    ("ef_construction", Item::Integer(ef_construction)),
                ]);
            }
        }
    }
    Item::Flagged(pairs, field.flags())
}

fn errors(failures: &Failures) -> Pairs<'_> {
    let (reason, key) =
        failures.last.as_ref().map_or(("N/A", &b"N/A"[..]), |(why, key)| (why, key));
    vec![
        ("indexing failures", Item::Integer(failures.count)),
        ("last indexing error", name(reason)),
        ("last indexing error key", Item::Bulk(key)),
    ]
}

impl SearchIndex {
    /// `percent_indexed` is from 0 to 1, like Redis's figure of that name.
    pub fn info(&self, version: Version, percent_indexed: f64) -> Vec<u8> {
        let definition = self.definition();
        let mut keys = vec![
            ("key_type", name(name_in(&KEY_TYPES, definition.key_type))),
            ("prefixes", Item::List(definition.prefixes.iter().map(|it| Item::Name(it)).collect())),
            ("default_score", Item::Double(definition.default_score)),
        ];
        if definition.language != super::Language::ENGLISH {
            keys.insert(2, ("default_language", name(definition.language.name())));
        }
        keys.extend(definition.score_field.as_ref().map(|it| ("score_field", Item::Name(it))));
        keys.push(("indexes_all", name("false")));
        let mut pairs = vec![
            ("index_name", Item::Name(&definition.name)),
            ("index_options", Item::List(definition.flags().into_iter().map(name).collect())),
            ("index_definition", Item::Map(keys)),
            ("attributes", Item::List(definition.fields.iter().map(attribute).collect())),
        ];
        pairs.extend(self.figures());
        pairs.extend([
            ("hash_indexing_failures", Item::Integer(self.failures.count)),
            ("total_indexing_time", Item::Double(0.0)),
            ("indexing", Item::Integer((percent_indexed < 1.0).into())),
            ("percent_indexed", Item::Double(percent_indexed)),
        ]);
        if let Some(words) = &definition.stop_words {
            pairs.push((
                "stopwords_list",
                Item::List(words.iter().map(|it| Item::Bulk(it)).collect()),
            ));
        }
        let mut all_errors = errors(&self.failures);
        all_errors.push(("background indexing status", name("OK")));
        let statistics =
            definition.fields.iter().zip(&self.field_failures).map(|(field, failures)| {
                let mut pairs = names_of(field);
                pairs.push(("Index Errors", Item::Map(errors(failures))));
                Item::Map(pairs)
            });
        pairs.push(("Index Errors", Item::Map(all_errors)));
        pairs.push(("field statistics", Item::List(statistics.collect())));
        let mut reply = Vec::new();
        Item::Map(pairs).put(&mut reply, version);
        reply
    }

    fn figures(&self) -> Pairs<'static> {
        let (documents, postings) = (&self.current.documents, &self.current.postings);
        // Each key has one more posting, by which its number is found.
        let records = postings.len() - documents.len() - self.left_out_keys();
        let vector_bytes = self.vector_bytes + documents.sketch_bytes();
        let average = |sum: usize, count: usize| Item::Double(sum as f64 / count.max(1) as f64);
        vec![
            ("num_docs", Item::Integer(documents.len() as u64)),
            ("max_doc_id", Item::Integer(documents.len() as u64)),
            ("num_terms", Item::Integer(self.words as u64)),
            ("num_records", Item::Integer(records as u64)),
            ("inverted_sz_mb", megabytes(postings.heap_bytes())),
            ("vector_index_sz_mb", megabytes(vector_bytes)),
            ("offset_vectors_sz_mb", megabytes(0)),
            ("doc_table_size_mb", megabytes(documents.heap_bytes() - vector_bytes)),
            ("sortable_values_size_mb", megabytes(0)),
            ("key_table_size_mb", megabytes(0)),
            ("total_index_memory_sz_mb", megabytes(self.memory_bytes())),
            ("records_per_doc_avg", average(records, documents.len())),
            ("bytes_per_record_avg", average(postings.heap_bytes(), postings.len())),
            ("offsets_per_term_avg", Item::Double(0.0)),
            ("offset_bits_per_record_avg", Item::Double(0.0)),
        ]
    }
}
