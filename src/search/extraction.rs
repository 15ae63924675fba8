//! Turns a hash or a JSON document into its record. A value that does not fit its field keeps the whole
//! key out of the index, as in Redis.

use super::definition::{Definition, Field, FieldKind, VectorField};
use super::documents::Document;
use super::geo::{parse_point, point_bytes};
use super::index::Schema;
use super::meter::Meter;
use super::numbers::{first_bytes, parse_number, put_varint, sortable};
use super::record::{Class, RecordWriter, is_text_label};
use super::sketches::{SketchWriter, Sketches};
use super::source::{Content, KeyState};
use super::stems::reduce_to_stem;
use super::text::{STEMMED_BYTES_MIN, is_stop_word, lowercase, put_lowercase, take_word};
use super::values::{FieldValue, decode};
use raftkv_json::{Kind, Value};

/// The most bytes of one key's indexed values.
pub const INDEXED_BYTES_MAX: usize = 16 * 1024 * 1024;
/// The most words, stems, tags, numbers and points of one key, with repetitions.
pub(crate) const INDEXED_TERMS_MAX: usize = 4_000_000;
/// No phrase reaches from one string of a JSON array into the next. As in Redis, fields follow each
/// other without a gap.
const POSITIONS_BETWEEN_STRINGS: u32 = 99;
/// A stem's share of its field's weight.
const STEM_WEIGHT: f64 = 0.2;
/// Buffers begin with room for so many, since growing in small steps is slow.
const USUAL_TERMS: usize = 64;
const TERM_WORK: usize = 100;
const STEM_WORK: usize = 500;
/// So often at most is the text of an entry in memory until its record is whole. It counts from the
/// start, so that the node can give up the key before it takes that much in one step.
const ENTRY_COPIES: usize = 3;

/// Why a key is not in the index.
pub(super) struct Unfit {
    pub field: usize,
    pub reason: String,
}

/// What one occurrence of a word or a stem adds to its frequency.
pub(super) fn frequency_of(field: &Field, is_stem: bool) -> u32 {
    let FieldKind::Text { weight, .. } = field.kind else { return 1 };
    ((if is_stem { weight * STEM_WEIGHT } else { weight }) as u32).max(1)
}

#[derive(Clone, Copy)]
struct Term {
    /// Where its label is in [`Extraction::labels`].
    start: u32,
    end: u32,
    field: u16,
    is_stem: bool,
    position: u32,
}

struct Extraction<'a> {
    definition: &'a Definition,
    meter: &'a Meter,
    /// The number of the field that is being read.
    field: usize,
    labels: Vec<u8>,
    terms: Vec<Term>,
    /// The labels and payloads of sort values and vectors.
    unposted: Vec<(Vec<u8>, Vec<u8>)>,
    sketches: SketchWriter,
    /// The most positions that a field has taken, and its number.
    main_field: (u32, u16),
    has_sort_value: bool,
    has_string: bool,
    read_bytes: usize,
    position: u32,
    length: u32,
}

pub(super) async fn extract(
    schema: &Schema,
    key: &[u8],
    state: &KeyState,
    meter: &Meter,
) -> Result<(Document, Option<Sketches>), Unfit> {
    let mut extraction = Extraction {
        definition: &schema.definition,
        meter,
        field: 0,
        labels: Vec::with_capacity(USUAL_TERMS * 8),
        terms: Vec::with_capacity(USUAL_TERMS),
        unposted: Vec::new(),
        sketches: SketchWriter::default(),
        main_field: (0, 0),
        has_sort_value: false,
        has_string: false,
        read_bytes: 0,
        position: 0,
        length: 0,
    };
    for (field, locator) in schema.locators.iter().enumerate() {
        let unfit = |reason| Unfit { field, reason };
        let values = locator.find(&*state.content, meter).await.map_err(unfit)?;
        let before = extraction.position;
        extraction.add_field(field, &values).await.map_err(unfit)?;
        let taken = (extraction.position - before, field as u16);
        extraction.main_field = extraction.main_field.max(taken);
    }
    let (length, sketches) = (extraction.length, std::mem::take(&mut extraction.sketches).finish());
    let (writer, top_frequency) = extraction.write().await;
    let record = writer.finish(key);
    meter.spend(record.bytes() / 2).await;
    let score = own_score(schema, &*state.content, meter).await;
    let score = score.unwrap_or(schema.definition.default_score) as f32;
    let KeyState { modified, digest, .. } = *state;
    Ok((Document { record, modified, digest, score, length, top_frequency }, sketches))
}

async fn own_score(schema: &Schema, content: &dyn Content, meter: &Meter) -> Option<f64> {
    match *schema.score_locator.as_ref()?.find(content, meter).await.ok()?.first()? {
        FieldValue::Bytes(text) => parse_number(text),
        FieldValue::Json(value) => value.number().map(|it| it.to_f64()),
    }
}

fn wrong_type(value: Value, field: &Field) -> String {
    format!("Invalid JSON type: {:?} does not fit a {} field", value.kind(), field.kind.name())
}

impl<'a> Extraction<'a> {
    fn spec(&self) -> &'a Field {
        &self.definition.fields[self.field]
    }

    async fn add_field(&mut self, field: usize, values: &[FieldValue<'_>]) -> Result<(), String> {
        self.field = field;
        (self.has_sort_value, self.has_string) = (false, false);
        if values.is_empty() && self.spec().index_missing {
            self.add_term(Class::Missing(field), &[])?;
        }
        if let FieldKind::Vector(shape) = &self.spec().kind {
            return self.add_vectors(shape, values).await;
        }
        for value in values {
            match *value {
                FieldValue::Bytes(bytes) => self.add_string(bytes).await?,
                FieldValue::Json(array) if array.kind() == Kind::Array => {
                    let mut elements = array.children();
                    while let Some(element) = elements.next(self.meter).await {
                        self.add_json(element).await?;
                    }
                }
                FieldValue::Json(value) => self.add_json(value).await?,
            }
        }
        Ok(())
    }

    fn check_size(&self, added_bytes: usize) -> Result<(), String> {
        if self.read_bytes + added_bytes > INDEXED_BYTES_MAX {
            return Err(format!("The indexed values have more than {INDEXED_BYTES_MAX} bytes"));
        }
        Ok(())
    }

    fn count_read(&mut self, bytes: usize) -> Result<(), String> {
        self.check_size(bytes)?;
        self.read_bytes += bytes;
        self.meter.hold(bytes);
        Ok(())
    }

    async fn add_json(&mut self, value: Value<'_>) -> Result<(), String> {
        self.meter.spend(TERM_WORK).await;
        match (value.kind(), &self.spec().kind) {
            (Kind::Null, _) => Ok(()),
            (Kind::Number, FieldKind::Numeric) | (Kind::Boolean, FieldKind::Tag { .. }) => {
                self.add_string(value.text()).await
            }
            (Kind::String, FieldKind::Text { .. } | FieldKind::Tag { .. } | FieldKind::Geo) => {
                self.check_size(value.inside().len())?;
                let is_later = std::mem::replace(&mut self.has_string, true);
                if is_later && matches!(self.spec().kind, FieldKind::Text { .. }) {
                    self.position = self.position.saturating_add(POSITIONS_BETWEEN_STRINGS);
                }
                self.add_string(&decode(value, self.meter).await).await
            }
            _ => Err(wrong_type(value, self.spec())),
        }
    }

    async fn add_string(&mut self, text: &[u8]) -> Result<(), String> {
        self.count_read(text.len())?;
        let field = self.spec();
        if field.sortable && !self.has_sort_value {
            self.has_sort_value = true;
            let value = match field.kind {
                FieldKind::Numeric => parse_number(text).map(|it| sortable(it).to_vec()),
                _ if field.unnormalized => Some(text.to_vec()),
                _ => Some(lowercase(text)),
            };
            self.unposted.extend(value.map(|it| (Class::SortValue(self.field).label(&[]), it)));
            self.meter.hold(ENTRY_COPIES * text.len());
            self.meter.spend(text.len()).await;
        }
        match field.kind {
            FieldKind::Numeric => {
                let number = parse_number(text).ok_or("Invalid numeric value")?;
                self.add_term(Class::Number(self.field), &sortable(number))
            }
            _ if field.no_index => Ok(()),
            FieldKind::Text { no_stem, .. } => self.add_words(text, no_stem).await,
            FieldKind::Tag { separator, case_sensitive } => {
                for tag in text.split(|byte| Some(*byte) == separator) {
                    let tag = if separator.is_some() { tag.trim_ascii() } else { tag };
                    if !tag.is_empty() || field.index_empty {
                        let folded = (!case_sensitive).then(|| lowercase(tag));
                        self.add_term(Class::Tag(self.field), folded.as_deref().unwrap_or(tag))?;
                    }
                    self.meter.spend(TERM_WORK + tag.len()).await;
                }
                Ok(())
            }
            FieldKind::Geo => {
                let point = parse_point(text).ok_or("Invalid geo coordinates")?;
                self.add_term(Class::Point(self.field), &point_bytes(point))
            }
            FieldKind::Vector(_) => unreachable!("`add_field` passes vectors to `add_vectors`"),
        }
    }

    async fn add_words(&mut self, mut text: &[u8], no_stem: bool) -> Result<(), String> {
        if text.is_empty() && self.spec().index_empty {
            return self.add_term(Class::Word, &[]);
        }
        let (mut raw, mut word) = (Vec::new(), Vec::new());
        while !text.is_empty() {
            take_word(&mut text, &mut raw);
            word.clear();
            put_lowercase(&mut word, &raw);
            self.meter.spend(TERM_WORK + 4 * word.len()).await;
            if word.is_empty() || is_stop_word(self.definition.stop_words.as_deref(), &word) {
                continue;
            }
            self.position = self.position.saturating_add(1);
            self.length = self.length.saturating_add(frequency_of(self.spec(), false));
            self.add_term(Class::Word, &word)?;
            if !no_stem && word.len() >= STEMMED_BYTES_MIN {
                if reduce_to_stem(self.definition.language, &mut word) {
                    self.add_term(Class::Stem, &word)?;
                }
                self.meter.spend(STEM_WORK).await;
            }
        }
        Ok(())
    }

    fn add_term(&mut self, class: Class, value: &[u8]) -> Result<(), String> {
        if self.terms.len() == INDEXED_TERMS_MAX {
            return Err(format!("There are more than {INDEXED_TERMS_MAX} words, tags and numbers"));
        }
        let ((prefix, prefix_bytes), start) = (class.prefix(), self.labels.len() as u32);
        self.labels.extend_from_slice(&prefix[..prefix_bytes]);
        self.labels.extend_from_slice(value);
        let (end, field, is_stem) =
            (self.labels.len() as u32, self.field as u16, class == Class::Stem);
        self.terms.push(Term { start, end, field, is_stem, position: self.position });
        // Sorting needs the list twice.
        self.meter.hold(2 * size_of::<Term>() + ENTRY_COPIES * (end - start) as usize);
        Ok(())
    }

    /// A JSON field may have several vectors: as matches of its path, or as an array of arrays.
    async fn add_vectors(
        &mut self,
        shape: &VectorField,
        values: &[FieldValue<'_>],
    ) -> Result<(), String> {
        let (mut stored, mut numbers) = (Vec::new(), Vec::new());
        for value in values {
            match *value {
                FieldValue::Bytes(blob) => self.store_vector(shape, blob, &mut stored).await?,
                FieldValue::Json(value) => match value.kind() {
                    Kind::Null => {}
                    Kind::Number => put_element(shape, value, &mut numbers)?,
                    Kind::Array if matches!(value.inside().first(), Some(b'[' | b'n')) => {
                        let mut arrays = value.children();
                        while let Some(array) = arrays.next(self.meter).await {
                            self.store_array(shape, array, &mut stored).await?;
                        }
                    }
                    _ => self.store_array(shape, value, &mut stored).await?,
                },
            }
            self.meter.spend(TERM_WORK).await;
        }
        if !numbers.is_empty() {
            self.store_vector(shape, &numbers, &mut stored).await?;
        }
        if !stored.is_empty() {
            self.sketches.add(self.field, shape, &stored);
            self.meter.spend(2 * shape.dimensions).await;
            self.unposted.push((Class::Vectors(self.field).label(&[]), stored));
        }
        Ok(())
    }

    async fn store_array(
        &mut self,
        shape: &VectorField,
        array: Value<'_>,
        stored: &mut Vec<u8>,
    ) -> Result<(), String> {
        match array.kind() {
            Kind::Null => return Ok(()),
            Kind::Array => {}
            _ => return Err(wrong_type(array, self.spec())),
        }
        let (mut elements, mut blob) = (array.children(), Vec::with_capacity(shape.blob_bytes()));
        while let Some(element) = elements.next(self.meter).await {
            put_element(shape, element, &mut blob)?;
            self.meter.spend(30).await;
        }
        self.store_vector(shape, &blob, stored).await
    }

    async fn store_vector(
        &mut self,
        shape: &VectorField,
        blob: &[u8],
        stored: &mut Vec<u8>,
    ) -> Result<(), String> {
        if blob.len() != shape.blob_bytes() {
            let (expected, found) = (shape.blob_bytes(), blob.len());
            return Err(format!("Invalid vector length. Expected {expected} bytes, got {found}"));
        }
        self.count_read(blob.len())?;
        self.meter.hold(ENTRY_COPIES * blob.len());
        shape.put_stored(stored, blob);
        self.meter.spend(TERM_WORK + blob.len()).await;
        Ok(())
    }

    /// Returns the record's entries, and the frequency of its most frequent word.
    async fn write(mut self) -> (RecordWriter, u32) {
        let label = |term: &Term| &self.labels[term.start as usize..term.end as usize];
        let head = |term: &Term| {
            first_bytes(&self.labels[term.start as usize..], (term.end - term.start) as usize)
        };
        let order = |one: &Term, other: &Term| {
            head(one).cmp(&head(other)).then_with(|| label(one).cmp(label(other)))
        };
        self.meter.sort(&mut self.terms, order).await;
        let (mut writer, mut payload) = (RecordWriter::new(self.main_field.1), Vec::new());
        let (mut top_frequency, mut rest) = (1, &self.terms[..]);
        while let Some(first) = rest.first() {
            let (mut position, mut frequency, mut count) = (0, 0u32, 0);
            payload.clear();
            while let Some(term) = rest.first().filter(|it| order(it, first).is_eq()) {
                if is_text_label(label(term)) {
                    put_varint(&mut payload, term.field.into());
                    put_varint(&mut payload, (term.position - position) as usize);
                    (position, count) = (term.position, count + 1);
                    let field = &self.definition.fields[usize::from(term.field)];
                    frequency = frequency.saturating_add(frequency_of(field, term.is_stem));
                }
                rest = &rest[1..];
                self.meter.spend(30 + label(term).len() / 4).await;
            }
            if count == 1 && first.field == self.main_field.1 {
                writer.put_single(label(first), position);
            } else {
                self.meter.append(writer.begin(label(first), payload.len()), &payload).await;
            }
            top_frequency = top_frequency.max(frequency);
        }
        self.unposted.sort_unstable_by(|one, other| one.0.cmp(&other.0));
        for (label, payload) in &self.unposted {
            self.meter.append(writer.begin(label, payload.len()), payload).await;
        }
        (writer, top_frequency)
    }
}

/// Elements past the field's dimensions are refused at once, so `blob` stays short.
fn put_element(shape: &VectorField, element: Value, blob: &mut Vec<u8>) -> Result<(), String> {
    if blob.len() == shape.blob_bytes() {
        return Err(format!(
            "Invalid vector length. Expected {} elements, got more",
            shape.dimensions
        ));
    }
    if element.number().is_some_and(|it| shape.element.put(blob, it.to_f64())) {
        return Ok(());
    }
    Err(format!("Invalid vector element at index {}", blob.len() / shape.element.bytes()))
}
