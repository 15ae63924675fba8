//! `HIGHLIGHT`: puts tags around the words of a text that the query asks for. The text is split again as
//! it was for the index, so the index needs no offsets of bytes.

use super::arguments::{Arguments, past_limit, quoted};
use super::definition::{Field, FieldKind, KeyType};
use super::index::Schema;
use super::meter::Meter;
use super::query::{Filter, Labels, Operator, Query};
use super::record::{Class, is_up_to};
use super::text::{Language, STEMMED_BYTES_MIN, is_stop_word, lowercase, stem, take_word};
use std::collections::BTreeMap;

/// The most uses of `HIGHLIGHT` in a search.
const HIGHLIGHTS_MAX: usize = 32;
const WORD_WORK: usize = 700;

#[derive(Default)]
pub(super) struct Highlight {
    /// The opening and the closing tag of each use.
    tags: Vec<[Vec<u8>; 2]>,
    /// For each field of the schema, the number of its tags.
    tags_of: Vec<Option<usize>>,
    /// The numbers of the texts that have tags, by their names in a hash.
    fields: BTreeMap<Vec<u8>, usize>,
    /// The labels of the wanted words and stems, and the nodes of the query that have patterns.
    labels: BTreeMap<Vec<u8>, usize>,
    patterns: Vec<usize>,
}

impl Highlight {
    /// From the words after one `HIGHLIGHT`. Tags for named fields count before those for all.
    pub fn parse(&mut self, args: &mut Arguments, schema: &Schema) -> Result<(), String> {
        let definition = &schema.definition;
        if definition.key_type == KeyType::Json {
            return Err("HIGHLIGHT/SUMMARIZE is not supported with JSON indexes".to_owned());
        } else if definition.no_highlight || definition.no_offsets {
            return Err("Cannot use HIGHLIGHT, because the index has NOHL or NOOFFSETS".to_owned());
        } else if self.tags.len() == HIGHLIGHTS_MAX {
            return Err(past_limit("a search", HIGHLIGHTS_MAX, "uses of HIGHLIGHT"));
        }
        let names = if args.take("FIELDS") { args.list("HIGHLIGHT")? } else { &[] };
        self.tags_of.resize(definition.fields.len(), None);
        for name in names {
            let unknown = || format!("Property `{}` is not in schema", quoted(name));
            self.tags_of[schema.field_named(name).ok_or_else(unknown)?] = Some(self.tags.len());
        }
        if names.is_empty() {
            self.tags_of.iter_mut().for_each(|it| _ = it.get_or_insert(self.tags.len()));
        }
        let tags: [&[u8]; 2] = match args.take("TAGS") {
            true => [args.value("HIGHLIGHT")?, args.value("HIGHLIGHT")?],
            false => [b"<b>", b"</b>"],
        };
        self.tags.push(tags.map(<[u8]>::to_vec));
        Ok(())
    }

    /// Collects its text fields, and the terms of the query that are not negated.
    pub fn prepare(&mut self, query: &Query, schema: &Schema) {
        for (number, field) in schema.definition.fields.iter().enumerate() {
            let is_text = matches!(field.kind, FieldKind::Text { .. }) && !field.no_index;
            if is_text && self.tags_of[number].is_some() {
                self.fields.insert(field.identifier.clone(), number);
            }
        }
        // Backwards, an operator comes before its operands.
        let mut negations = vec![false];
        for (place, node) in query.nodes.iter().enumerate().rev() {
            let is_negated = negations.pop().expect("every node but the root is an operand");
            match &node.operator {
                Operator::And { operands, .. } | Operator::Or { operands } => {
                    negations.resize(negations.len() + operands, is_negated);
                }
                Operator::Optional => negations.push(is_negated),
                Operator::Not => negations.push(true),
                Operator::Lookup(lookup) if lookup.class.is_text() && !is_negated => {
                    match &lookup.labels {
                        Labels::Listed(labels) => {
                            labels.iter().for_each(|it| _ = self.labels.insert(it.clone(), place));
                        }
                        Labels::Between { .. } => self.patterns.push(place),
                    }
                }
                Operator::Lookup(_) | Operator::All | Operator::Nothing | Operator::Within(_) => {}
            }
        }
    }

    pub fn covers(&self, hash_field: &[u8]) -> bool {
        self.fields.contains_key(hash_field)
    }

    fn lists(&self, word: &[u8], field: &Field, language: Language) -> bool {
        let has_stem = matches!(field.kind, FieldKind::Text { no_stem: false, .. })
            && word.len() >= STEMMED_BYTES_MIN;
        let lists_stem = |stem: Vec<u8>| self.labels.contains_key(&Class::Stem.label(&stem));
        self.labels.contains_key(&Class::Word.label(word))
            || (has_stem && stem(language, word).is_some_and(lists_stem))
    }

    async fn fits_pattern(&self, word: &[u8], query: &Query, meter: &Meter) -> bool {
        let label = Class::Word.label(word);
        for place in &self.patterns {
            meter.spend(20 + word.len() / 8).await;
            if let Operator::Lookup(lookup) = &query.nodes[*place].operator
                && let Labels::Between { low, high, filter } = &lookup.labels
                && label >= *low
                && is_up_to(&label, high)
            {
                let Some(Filter::Pattern(pattern)) = filter else { return true };
                if pattern.matches(word, meter).await {
                    return true;
                }
            }
        }
        false
    }

    /// The value of a field that this covers, with its tags. It ends early once it is longer than
    /// `bytes_max`. The meter holds its bytes.
    pub async fn mark(
        &self,
        (hash_field, mut text): (&[u8], &[u8]),
        (query, schema): (&Query, &Schema),
        bytes_max: usize,
        meter: &Meter,
    ) -> Vec<u8> {
        let number = self.fields[hash_field];
        let [opening, closing] = &self.tags[self.tags_of[number].expect("it is covered")];
        let (definition, mut out, mut raw) = (&schema.definition, Vec::new(), Vec::new());
        let field = &definition.fields[number];
        while !text.is_empty() && out.len() <= bytes_max {
            let (before, start) = (text, out.len());
            let len = take_word(&mut text, &mut raw);
            let word = lowercase(&raw);
            let is_wanted = !word.is_empty()
                && !is_stop_word(definition.stop_words.as_deref(), &word)
                && (self.lists(&word, field, definition.language)
                    || self.fits_pattern(&word, query, meter).await);
            let (written, separator) = before[..before.len() - text.len()].split_at(len);
            let parts: &[&[u8]] = match is_wanted {
                true => &[opening, written, closing, separator],
                false => &[written, separator],
            };
            parts.iter().for_each(|part| out.extend_from_slice(part));
            meter.hold(out.len() - start);
            meter.spend(WORD_WORK + out.len() - start).await;
        }
        out
    }
}
