//! Parses the arguments of `FT.CREATE`, and the fields of `FT.ALTER`. An option that could change a
//! result is obeyed or refused.

use super::arguments::{Arguments, bad_argument, past_limit, quoted, unsupported, uppercase};
use super::definition::{Algorithm, Definition, Field, FieldKind, KeyType, VectorField};
use super::definition::{ELEMENT_TYPES, KEY_TYPES, METRICS};
use super::text::{Language, lowercase};
use super::values::Locator;

/// The most bytes of a definition's words. Each word counts one more.
pub(crate) const DEFINITION_BYTES_MAX: usize = 256 * 1024;
/// The most fields, prefixes or stop words of an index.
pub(crate) const SCHEMA_ITEMS_MAX: usize = 1024;
pub(crate) const DIMENSIONS_MAX: usize = 32 * 1024;

fn check_size(words: &[impl AsRef<[u8]>]) -> Result<(), String> {
    if words.iter().map(|word| 1 + word.as_ref().len()).sum::<usize>() > DEFINITION_BYTES_MAX {
        return Err(past_limit("the definition of an index", DEFINITION_BYTES_MAX, "bytes"));
    }
    Ok(())
}

fn choice<T: Copy>(args: &mut Arguments, option: &str, names: &[(&str, T)]) -> Result<T, String> {
    let word = uppercase(args.value(option)?);
    let found = names.iter().find(|(name, _)| *name == word);
    found.map(|(_, it)| *it).ok_or_else(|| bad_argument(option, &format!("`{word}` is unknown")))
}

fn short_list<'a>(args: &mut Arguments<'a>, option: &str) -> Result<&'a [&'a [u8]], String> {
    let list = args.list(option)?;
    if list.len() > SCHEMA_ITEMS_MAX {
        return Err(past_limit(option, SCHEMA_ITEMS_MAX, "values"));
    }
    Ok(list)
}

impl Definition {
    /// From the words after `FT.CREATE`.
    pub fn parse(words: &[&[u8]]) -> Result<Definition, String> {
        Definition::parse_passing(words, &[])
    }

    /// The same for a command that Redis has logged. The caller checks whether `SKIPINITIALSCAN` has
    /// left out keys, and the other two flags change no result.
    pub fn parse_logged(words: &[&[u8]]) -> Result<Definition, String> {
        Definition::parse_passing(words, &["SKIPINITIALSCAN", "ASYNC", "NOSCOREIDX"])
    }

    fn parse_passing(words: &[&[u8]], passed_flags: &[&str]) -> Result<Definition, String> {
        check_size(words)?;
        let mut args = Arguments(words);
        let mut definition = Definition {
            name: args.value("FT.CREATE")?.to_vec(),
            key_type: KeyType::Hash,
            prefixes: Vec::new(),
            default_score: 1.0,
            score_field: None,
            language: Language::ENGLISH,
            stop_words: None,
            no_offsets: false,
            no_highlight: false,
            no_fields: false,
            no_freqs: false,
            max_text_fields: false,
            fields: Vec::new(),
        };
        while !args.take("SCHEMA") {
            if !passed_flags.iter().any(|flag| args.take(flag)) {
                definition.parse_option(&mut args)?;
            }
        }
        if definition.prefixes.is_empty() {
            definition.prefixes.push(Vec::new());
        }
        if let Some(field) = &definition.score_field {
            Locator::new(definition.key_type, field)?;
        }
        definition.add_fields(args.0).map(|()| definition)
    }

    /// From the words after `SCHEMA`, or after `SCHEMA ADD`. An error may leave some of the fields.
    pub fn add_fields(&mut self, words: &[&[u8]]) -> Result<(), String> {
        check_size(words)?;
        if words.is_empty() {
            return Err("Fields arguments are missing".to_owned());
        }
        let mut args = Arguments(words);
        while let Some(identifier) = args.next() {
            let field = Field::parse(identifier, self.key_type, &mut args)?;
            if self.fields.iter().any(|other| other.name == field.name) {
                return Err(format!("Duplicate field in schema - {}", quoted(&field.name)));
            }
            if self.fields.len() == SCHEMA_ITEMS_MAX {
                return Err(past_limit("an index", SCHEMA_ITEMS_MAX, "fields"));
            }
            self.fields.push(field);
        }
        // The canonical words are longer, and every node must be able to parse them.
        check_size(&self.words())
    }

    fn parse_option(&mut self, args: &mut Arguments) -> Result<(), String> {
        let word = args.next().ok_or("No schema found")?;
        let option = &uppercase(word)[..];
        match option {
            "ON" => self.key_type = choice(args, option, &KEY_TYPES)?,
            "PREFIX" => {
                self.prefixes = short_list(args, option)?.iter().map(|it| it.to_vec()).collect();
            }
            "SCORE" => {
                self.default_score = args.number(option)?;
                if self.default_score > 1.0 {
                    return Err(bad_argument(option, "expected a number from 0 to 1"));
                }
            }
            "SCORE_FIELD" => self.score_field = Some(args.value(option)?.to_vec()),
            "STOPWORDS" => {
                let mut words: Vec<_> =
                    short_list(args, option)?.iter().map(|it| lowercase(it)).collect();
                words.sort();
                words.dedup();
                self.stop_words = Some(words);
            }
            "LANGUAGE" => self.language = args.language()?,
            "NOOFFSETS" => self.no_offsets = true,
            "NOHL" => self.no_highlight = true,
            "NOFIELDS" => self.no_fields = true,
            "NOFREQS" => self.no_freqs = true,
            "MAXTEXTFIELDS" => self.max_text_fields = true,
            "INDEXALL" => {
                // This only makes some of Redis's queries faster.
                choice(args, option, &[("ENABLE", ()), ("DISABLE", ())])?;
            }
            "FILTER" | "TEMPORARY" | "LANGUAGE_FIELD" | "PAYLOAD_FIELD" | "SKIPINITIALSCAN" => {
                return Err(unsupported(&format!("{option} in FT.CREATE")));
            }
            _ => return Err(format!("Unknown argument `{}`", quoted(word))),
        }
        Ok(())
    }
}

impl Field {
    fn parse(identifier: &[u8], key_type: KeyType, args: &mut Arguments) -> Result<Field, String> {
        Locator::new(key_type, identifier)?;
        let name = if args.take("AS") { args.value("AS")? } else { identifier };
        let kind =
            args.next().ok_or_else(|| format!("Field `{}` does not have a type", quoted(name)))?;
        let kind = match &uppercase(kind)[..] {
            "TEXT" => FieldKind::Text { weight: 1.0, no_stem: false },
            "TAG" => FieldKind::Tag {
                separator: (key_type == KeyType::Hash).then_some(b','),
                case_sensitive: false,
            },
            "NUMERIC" => FieldKind::Numeric,
            "GEO" => FieldKind::Geo,
            "VECTOR" => FieldKind::Vector(VectorField::parse(args)?),
            "GEOSHAPE" => return Err(unsupported("GEOSHAPE")),
            _ => return Err(format!("Invalid field type for field `{}`", quoted(name))),
        };
        let mut field = Field {
            identifier: identifier.to_vec(),
            name: name.to_vec(),
            kind,
            sortable: false,
            unnormalized: false,
            no_index: false,
            index_missing: false,
            index_empty: false,
            suffix_trie: false,
        };
        while field.parse_option(args)? {}
        let has_no_case =
            matches!(field.kind, FieldKind::Numeric | FieldKind::Tag { case_sensitive: true, .. });
        // As in Redis, the strings of documents are always sorted by their bytes.
        field.unnormalized |= field.sortable && (has_no_case || key_type == KeyType::Json);
        if field.no_index && field.index_missing {
            return Err(bad_argument(&quoted(name), "NOINDEX and INDEXMISSING exclude each other"));
        }
        Ok(field)
    }

    /// Returns false if the next word is no option of this field, and so begins the next field.
    fn parse_option(&mut self, args: &mut Arguments) -> Result<bool, String> {
        let mut rest = Arguments(args.0);
        let option = &rest.next().map(uppercase).unwrap_or_default()[..];
        match (option, &mut self.kind) {
            ("INDEXMISSING", _) => self.index_missing = true,
            (_, FieldKind::Vector(_)) => return Ok(false),
            ("SORTABLE", _) => self.sortable = true,
            ("UNF", _) if self.sortable => self.unnormalized = true,
            ("NOINDEX", _) => self.no_index = true,
            (_, FieldKind::Numeric | FieldKind::Geo) => return Ok(false),
            ("INDEXEMPTY", _) => self.index_empty = true,
            ("WITHSUFFIXTRIE", _) => self.suffix_trie = true,
            ("WEIGHT", FieldKind::Text { weight, .. }) => *weight = rest.number(option)?,
            ("NOSTEM", FieldKind::Text { no_stem, .. }) => *no_stem = true,
            ("PHONETIC", FieldKind::Text { .. }) => return Err(unsupported(option)),
            ("CASESENSITIVE", FieldKind::Tag { case_sensitive, .. }) => *case_sensitive = true,
            ("SEPARATOR", FieldKind::Tag { separator, .. }) => {
                let [byte] = rest.value(option)? else {
                    return Err(bad_argument(option, "expected a single character"));
                };
                *separator = Some(*byte);
            }
            _ => return Ok(false),
        }
        args.0 = rest.0;
        Ok(true)
    }
}

impl VectorField {
    fn parse(args: &mut Arguments) -> Result<VectorField, String> {
        let mut algorithm = match &uppercase(args.value("VECTOR")?)[..] {
            "FLAT" => Algorithm::Flat,
            "HNSW" => {
                Algorithm::Hnsw { m: 16, ef_construction: 200, ef_runtime: 10, epsilon: 0.01 }
            }
            "SVS-VAMANA" => return Err(unsupported("SVS-VAMANA")),
            other => return Err(bad_argument("VECTOR", &format!("`{other}` is no algorithm"))),
        };
        let args = &mut Arguments(args.list("VECTOR")?);
        let (mut element, mut dimensions, mut metric) = (None, None, None);
        while let Some(option) = args.next() {
            let option = &uppercase(option)[..];
            match (option, &mut algorithm) {
                ("TYPE", _) => element = Some(choice(args, option, &ELEMENT_TYPES)?),
                ("DIM", _) => dimensions = Some(args.count(option)?).filter(|it| *it > 0),
                ("DISTANCE_METRIC", _) => metric = Some(choice(args, option, &METRICS)?),
                ("INITIAL_CAP" | "BLOCK_SIZE", _) => _ = args.count(option)?,
                ("M", Algorithm::Hnsw { m: setting, .. })
                | ("EF_CONSTRUCTION", Algorithm::Hnsw { ef_construction: setting, .. })
                | ("EF_RUNTIME", Algorithm::Hnsw { ef_runtime: setting, .. }) => {
                    *setting = args.count(option)? as u64;
                }
                ("EPSILON", Algorithm::Hnsw { epsilon, .. }) => *epsilon = args.number(option)?,
                _ => return Err(bad_argument("VECTOR", &format!("`{option}` is unknown"))),
            }
        }
        let (Some(element), Some(dimensions), Some(metric)) = (element, dimensions, metric) else {
            return Err(bad_argument(
                "VECTOR",
                "TYPE, a DIM above 0 and DISTANCE_METRIC are needed",
            ));
        };
        if dimensions > DIMENSIONS_MAX {
            return Err(past_limit("a vector", DIMENSIONS_MAX, "dimensions"));
        }
        Ok(VectorField { element, dimensions, metric, algorithm })
    }
}
