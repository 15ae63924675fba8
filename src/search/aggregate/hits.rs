//! The hits from which the rows begin, and the values that a row takes from its hit. Only this file asks
//! the engine.

use super::row::{ROW_BYTES_MAX, Row, row_too_large};
use super::value::Value;
use crate::documents::Document;
use crate::index::{Schema, Snapshot};
use crate::meter::Meter;
use crate::numbers::parse_number;
use crate::options::Plan;
use crate::ranking::rank;
use crate::source::Content;
use crate::text::lowercase;
use crate::values::{FieldValue, Locator, are_several, decode};
use raftkv_json::Kind;
use std::rc::Rc;

/// What becomes of the value of a field.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Conversion {
    None,
    Number,
    Lowercase,
    /// A JSON array stands for its first element.
    FirstElement,
    /// The same for a `SORTABLE` field, which has no value if it is `null`.
    SortableJson,
    /// All matches of a path, as the text of a JSON array.
    Array,
    /// The same, unless the path has a single value.
    ArrayOfSeveral,
}

impl Conversion {
    /// Whether it gives the value by which a field is sorted, and not the one that its key has.
    pub fn is_for_sorting(self) -> bool {
        matches!(self, Conversion::Lowercase | Conversion::FirstElement | Conversion::SortableJson)
    }
}

#[derive(Clone)]
pub(super) enum Place {
    /// By its number in the schema.
    Indexed(usize),
    Unindexed(Rc<Locator>),
}

#[derive(Clone)]
pub(super) enum Source {
    Key,
    Score,
    /// The score from the text (0) or the vector (1) of a hybrid search.
    PartialScore(usize),
    /// By its number in the query.
    Distance(usize),
    Field(Place, Conversion),
}

pub(super) struct Hits<'a> {
    pub plan: &'a Plan,
    pub schema: &'a Schema,
    /// Also counts those that the plan's limit has left out.
    pub total: usize,
    /// With their scores. The first hit comes last.
    pub reversed: Vec<(&'a Document, f64)>,
    /// For each of those, if the search is hybrid.
    pub partial_scores: Vec<[Option<f64>; 2]>,
}

impl<'a> Hits<'a> {
    pub async fn find(
        plan: &'a Plan,
        snapshot: &'a Snapshot,
        meter: &'a Meter,
    ) -> Result<Self, String> {
        let ranked = Box::pin(rank(plan, snapshot, meter)).await?;
        Ok(Hits {
            plan,
            schema: &snapshot.schema,
            total: ranked.total,
            reversed: ranked.reversed,
            partial_scores: Vec::new(),
        })
    }

    pub fn key(&self, hit: usize) -> &'a [u8] {
        self.reversed[hit].0.record.key()
    }

    /// Bytes that have the order in which equal results come.
    pub fn tie_key(&self, hit: usize) -> Vec<u8> {
        let document = self.reversed[hit].0;
        let (len, name) = document.name_order();
        [&document.modified.to_be_bytes()[..], &len.to_be_bytes(), name].concat()
    }

    pub async fn distance(&self, hit: usize, number: usize, meter: &Meter) -> Option<f64> {
        self.plan.query.distances[number].of(self.reversed[hit].0, meter).await
    }

    pub async fn load(&self, loads: &[(usize, Source)], row: &mut Row<'_>) -> Result<(), String> {
        let (hit, meter, mut content) = (row.hit, row.meter, None);
        let number = |number: Option<f64>| number.map_or(Value::Missing, Value::Number);
        for (column, source) in loads {
            let value = match source {
                Source::Key => Value::text(self.key(hit)),
                Source::Score => Value::Number(self.reversed[hit].1),
                Source::PartialScore(part) => number(self.partial_scores[hit][*part]),
                Source::Distance(at) => number(self.distance(hit, *at, meter).await),
                Source::Field(place, conversion) => {
                    let locator = match place {
                        Place::Indexed(number) => &self.schema.locators[*number],
                        Place::Unindexed(locator) => &**locator,
                    };
                    if content.is_none() {
                        content = meter.fetch(self.key(hit)).await;
                    }
                    let Some(content) = &content else { continue };
                    field(locator, *conversion, &**content, meter).await?
                }
            };
            row.charge(value.bytes())?;
            row.values[*column] = value;
        }
        Ok(())
    }
}

fn raw<'a>(value: &FieldValue<'a>) -> &'a [u8] {
    match value {
        FieldValue::Bytes(bytes) => bytes,
        FieldValue::Json(value) => value.text(),
    }
}

async fn field(
    locator: &Locator,
    conversion: Conversion,
    content: &dyn Content,
    meter: &Meter,
) -> Result<Value, String> {
    let values = locator.find(content, meter).await?;
    let first = match values.first() {
        Some(FieldValue::Json(value))
            if conversion == Conversion::SortableJson && value.kind() == Kind::Null =>
        {
            None
        }
        Some(FieldValue::Json(array))
            if matches!(conversion, Conversion::FirstElement | Conversion::SortableJson)
                && array.kind() == Kind::Array =>
        {
            array.child(0, meter).await.map(FieldValue::Json)
        }
        first => first.copied(),
    };
    let Some(first) = &first else { return Ok(Value::Missing) };
    if conversion == Conversion::Array
        || (conversion == Conversion::ArrayOfSeveral && are_several(&values))
    {
        let mut array = Vec::new();
        for value in &values {
            if array.len() + raw(value).len() > ROW_BYTES_MAX {
                return Err(row_too_large());
            }
            array.push(if array.is_empty() { b'[' } else { b',' });
            meter.append(&mut array, raw(value)).await;
        }
        array.push(b']');
        return Ok(Value::text(&array));
    }
    if raw(first).len() > ROW_BYTES_MAX {
        return Err(row_too_large());
    }
    Ok(match (*first, conversion) {
        (FieldValue::Bytes(bytes), Conversion::Lowercase) => Value::text(&lowercase(bytes)),
        (FieldValue::Bytes(bytes), Conversion::Number) => {
            parse_number(bytes).map_or(Value::Missing, Value::Number)
        }
        (FieldValue::Bytes(bytes), _) => Value::text(bytes),
        (FieldValue::Json(value), _) => match (value.kind(), value.number()) {
            (_, Some(number)) => Value::Number(number.to_f64()),
            (Kind::Null, _) => Value::Null,
            (Kind::Boolean, _) => Value::truth(value.boolean() == Some(true)),
            (Kind::String, _) => Value::text(&decode(value, meter).await),
            _ => Value::text(value.text()),
        },
    })
}
