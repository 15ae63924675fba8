//! The reply of `FT.SEARCH`.

use super::definition::{FieldKind, KeyType};
use super::documents::Document;
use super::index::Schema;
use super::meter::Meter;
use super::numbers::{format_distance, parse_number};
use super::options::{KEY_NAME, Plan, Property, Returned};
use super::ranking::Ranked;
use super::source::Content;
use super::values::{FieldValue, Locator, are_several, decode};
use raftkv_json::{Kind, Number, Value};
use raftkv_util::resp::{
    CRLF, Version, put_array, put_bulk, put_integer, put_map, put_null, put_simple,
};
use std::io::Write;

const PAIR_WORK: usize = 100;

/// A double in RESP3, and its text in RESP2.
pub(super) fn put_double(out: &mut Vec<u8>, version: Version, number: f64) {
    let text = if number.is_nan() { "nan".to_owned() } else { format_number(number) };
    match version {
        Version::Resp2 => put_bulk(out, text.as_bytes()),
        Version::Resp3 => out.extend([b",", text.as_bytes(), CRLF].concat()),
    }
}

/// The shortest text that gives the same number.
fn format_number(number: f64) -> String {
    let is_plain = number == 0.0 || (1e-6..1e21).contains(&number.abs());
    if is_plain { (number + 0.0).to_string() } else { format!("{number:e}") }
}

/// What comes before the results. In RESP2, each result has so many `elements`.
pub(super) fn put_head(
    out: &mut Vec<u8>,
    version: Version,
    total: usize,
    results: usize,
    elements: usize,
) {
    if version == Version::Resp2 {
        put_array(out, 1 + results * elements);
        put_integer(out, total as i64);
    } else {
        out.extend(b"%5\r\n+attributes\r\n*0\r\n+format\r\n+STRING\r\n+results\r\n");
        put_array(out, results);
    }
}

/// What comes after them.
pub(super) fn put_tail(out: &mut Vec<u8>, version: Version, total: usize) {
    if version == Version::Resp3 {
        put_simple(out, "total_results");
        put_integer(out, total as i64);
        out.extend(b"+warning\r\n*0\r\n");
    }
}

pub(super) struct ReplyWriter<'a> {
    plan: &'a Plan,
    schema: &'a Schema,
    meter: &'a Meter,
    version: Version,
    bytes_max: usize,
    out: Vec<u8>,
    /// The names and values of the current hit, and how many pairs they are.
    pairs: Vec<u8>,
    pair_count: usize,
}

impl<'a> ReplyWriter<'a> {
    pub fn new(
        plan: &'a Plan,
        schema: &'a Schema,
        meter: &'a Meter,
        version: Version,
        bytes_max: usize,
    ) -> Self {
        let (out, pairs) = (Vec::new(), Vec::new());
        ReplyWriter { plan, schema, meter, version, bytes_max, out, pairs, pair_count: 0 }
    }

    pub async fn write(mut self, ranked: Ranked<'_>) -> Result<Vec<u8>, String> {
        let (version, hits) = (self.version, ranked.reversed.len());
        let extras = usize::from(self.plan.with_scores) + usize::from(self.plan.has_content);
        put_head(&mut self.out, version, ranked.total, hits, 1 + extras);
        for (document, score) in ranked.reversed.into_iter().rev() {
            let before = self.out.len();
            if version == Version::Resp3 {
                put_map(&mut self.out, version, 2 + extras);
            }
            self.put_label("id");
            put_bulk(&mut self.out, document.record.key());
            if self.plan.with_scores {
                self.put_label("score");
                put_double(&mut self.out, version, score);
            }
            if self.plan.has_content {
                self.put_label("extra_attributes");
                self.collect_pairs(document).await?;
                put_map(&mut self.out, version, std::mem::take(&mut self.pair_count));
                self.meter.append(&mut self.out, &self.pairs).await;
                self.pairs.clear();
            }
            if version == Version::Resp3 {
                self.out.extend(b"+values\r\n*0\r\n");
            }
            self.check_size(0)?;
            self.meter.hold(self.out.len() - before);
            self.meter.spend(PAIR_WORK + document.record.key().len()).await;
        }
        put_tail(&mut self.out, version, ranked.total);
        Ok(self.out)
    }

    /// RESP2 has only the values of RESP3's maps.
    fn put_label(&mut self, label: &str) {
        if self.version == Version::Resp3 {
            put_simple(&mut self.out, label);
        }
    }

    fn check_size(&self, added: usize) -> Result<(), String> {
        if self.out.len() + self.pairs.len() + added <= self.bytes_max {
            return Ok(());
        }
        let limit = self.bytes_max;
        Err(format!(
            "ERR the reply would have more than {limit} bytes; not done, use LIMIT or RETURN"
        ))
    }

    /// Adds a pair whose value consists of these parts. `None` is null.
    async fn put_pair(&mut self, name: &[u8], parts: Option<&[&[u8]]>) -> Result<(), String> {
        let bytes = parts.unwrap_or_default().iter().map(|part| part.len()).sum::<usize>();
        self.check_size(name.len() + bytes)?;
        self.pair_count += 1;
        put_bulk(&mut self.pairs, name);
        self.meter.spend(PAIR_WORK + name.len() / 4).await;
        let Some(parts) = parts else {
            put_null(&mut self.pairs, self.version);
            return Ok(());
        };
        write!(self.pairs, "${bytes}\r\n").expect("a vector takes all bytes");
        for part in parts {
            self.meter.append(&mut self.pairs, part).await;
        }
        self.pairs.extend(CRLF);
        Ok(())
    }

    async fn put_text(&mut self, name: &[u8], text: &[u8]) -> Result<(), String> {
        self.put_pair(name, Some(&[text])).await
    }

    /// The value of this field of a hash, with the tags of `HIGHLIGHT`.
    async fn put_hash_text(
        &mut self,
        name: &[u8],
        field: &[u8],
        text: &[u8],
    ) -> Result<(), String> {
        let (plan, mut marked) = (self.plan, None);
        if let Some(highlight) = plan.highlight.as_ref().filter(|it| it.covers(field)) {
            let marking = highlight.mark(
                (field, text),
                (&plan.query, self.schema),
                self.bytes_max,
                self.meter,
            );
            marked = Some(Box::pin(marking).await);
        }
        self.put_text(name, marked.as_deref().unwrap_or(text)).await?;
        self.meter.release(marked.map_or(0, |it| it.len()));
        Ok(())
    }

    async fn put_distance(
        &mut self,
        name: &[u8],
        at: usize,
        document: &Document,
    ) -> Result<(), String> {
        match self.plan.query.distances[at].of(document, self.meter).await {
            Some(distance) => self.put_text(name, format_distance(distance).as_bytes()).await,
            None => Ok(()),
        }
    }

    async fn collect_pairs(&mut self, document: &Document) -> Result<(), String> {
        let Some(returned) = &self.plan.returned else { return self.collect_whole(document).await };
        let mut content = None;
        for field in returned {
            if let Property::Distance(at) = field.property {
                self.put_distance(&field.name, at, document).await?;
                continue;
            }
            if content.is_none() {
                content = self.meter.fetch(document.record.key()).await;
            }
            let Some(content) = &content else { continue };
            if let Property::KeyName = field.property {
                let is_hash = self.schema.definition.key_type == KeyType::Hash;
                let own = if is_hash { content.field(KEY_NAME) } else { None };
                self.put_text(&field.name, own.unwrap_or(document.record.key())).await?;
            } else {
                self.put_field(field, &**content, true).await?;
            }
        }
        Ok(())
    }

    /// The distances, the field that is sorted by, and then all that the key has.
    async fn collect_whole(&mut self, document: &Document) -> Result<(), String> {
        let plan = self.plan;
        for (at, distance) in plan.query.distances.iter().enumerate() {
            if let Some(name) = &distance.name {
                self.put_distance(name, at, document).await?;
            }
        }
        let Some(content) = self.meter.fetch(document.record.key()).await else { return Ok(()) };
        let (mut sorted_name, distances) = (None, self.pair_count);
        if let Some(sorting) = &plan.sorting {
            self.put_field(&sorting.by, &*content, false).await?;
            sorted_name = (self.pair_count > distances).then_some(&sorting.by.name);
        }
        if self.schema.definition.key_type == KeyType::Json {
            let parts = [b"[", content.document(), b"]"];
            return self
                .put_pair(b"$", Some(if plan.returns_arrays { &parts } else { &parts[1..2] }))
                .await;
        }
        for rank in 0..content.field_count() {
            let (name, value) = content.field_at(rank);
            if Some(&name) != sorted_name && plan.query.distance_named(&name).is_none() {
                self.put_hash_text(&name, &name, value).await?;
            }
        }
        Ok(())
    }

    /// Adds nothing if the key lacks the field.
    async fn put_field(
        &mut self,
        field: &Returned,
        content: &dyn Content,
        shows_null: bool,
    ) -> Result<(), String> {
        let (locator, spec) = match &field.property {
            Property::Field(at) => {
                (&self.schema.locators[*at], Some(&self.schema.definition.fields[*at]))
            }
            Property::Unindexed(locator) => (locator, None),
            Property::Distance(_) | Property::KeyName => return Ok(()),
        };
        let is_number = spec.is_some_and(|it| it.kind == FieldKind::Numeric);
        let (name, values) = (&field.name[..], locator.find(content, self.meter).await?);
        // As in Redis, a `SORTABLE` field with a single value is no array in dialect 3 either.
        let is_array = || spec.is_none_or(|it| !it.sortable) || are_several(&values);
        match values.first() {
            None => Ok(()),
            Some(FieldValue::Bytes(bytes)) => {
                match (parse_number(bytes).filter(|_| is_number), locator) {
                    (Some(number), _) => {
                        self.put_text(name, format_number(number).as_bytes()).await
                    }
                    (_, Locator::HashField(field)) => self.put_hash_text(name, field, bytes).await,
                    (_, Locator::Path(_)) => self.put_text(name, bytes).await,
                }
            }
            Some(FieldValue::Json(value)) if value.kind() == Kind::Null && !shows_null => Ok(()),
            Some(_) if self.plan.returns_arrays && is_array() => {
                let mut parts: Vec<&[u8]> = Vec::new();
                for value in &values {
                    if let FieldValue::Json(value) = value {
                        parts.extend([if parts.is_empty() { b"[" } else { b"," }, value.text()]);
                    }
                    self.meter.spend(10).await;
                }
                parts.push(b"]");
                self.put_pair(name, Some(&parts)).await
            }
            Some(FieldValue::Json(value)) => self.put_json(name, *value).await,
        }
    }

    async fn put_json(&mut self, name: &[u8], value: Value<'_>) -> Result<(), String> {
        match (value.kind(), value.number()) {
            (Kind::Null, _) => self.put_pair(name, None).await,
            (Kind::Boolean, _) => {
                self.put_text(name, if value.boolean() == Some(true) { b"1" } else { b"0" }).await
            }
            (Kind::String, _) => self.put_text(name, &decode(value, self.meter).await).await,
            (_, Some(Number::Float(number))) => {
                self.put_text(name, format_number(number).as_bytes()).await
            }
            _ => self.put_text(name, value.text()).await,
        }
    }
}
