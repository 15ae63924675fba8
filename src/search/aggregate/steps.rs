//! Turns clauses into steps, which know columns by their numbers.
//!
//! `LOAD` only declares columns. Each is loaded right before the first step that reads it, so the rows
//! that a filter or a limit drops never load the others.

use super::clauses::{Arrange, Clause, Reduce, Words};
use super::expression::Expression;
use super::grouping::Grouping;
use super::hits::{Conversion, Place, Source};
use super::reducers::Reducer;
use super::sorting::Sorting;
use crate::arguments::{Arguments, bad_argument, past_limit, quoted};
use crate::definition::{FieldKind, KeyType};
use crate::index::Schema;
use crate::options::{DEFAULT_COUNT, KEY_NAME, NAMED_FIELDS_MAX};
use crate::values::Locator;
use std::collections::BTreeMap;
use std::mem::take;
use std::ops::Range;

/// A step that takes one row at a time.
pub(super) enum Step {
    Load(Vec<(usize, Source)>),
    Apply(Expression, usize),
    Filter(Expression),
    /// Passes the rows with these numbers.
    Limit(Range<usize>),
}

/// Where the rows of a stage go. The next stage begins when all have arrived.
pub(super) enum Sink {
    Sort(Sorting),
    Group(Grouping),
    Reply,
}

pub(super) struct Stage {
    pub steps: Vec<Step>,
    pub sink: Sink,
}

pub(super) struct Column {
    pub name: Vec<u8>,
    pub is_shown: bool,
    /// `None` for a column that is computed.
    source: Option<Source>,
    is_loaded: bool,
}

/// Its columns are those after the clauses that it has taken.
#[derive(Default)]
pub(super) struct Pipeline {
    pub stages: Vec<Stage>,
    pub columns: Vec<Column>,
    /// The most columns that any stage has.
    pub width: usize,
    /// `LOAD *`
    pub loads_all: bool,
    /// In dialect 3, the reply has an array of all matches of a JSON path.
    pub returns_arrays: bool,
    numbers: BTreeMap<Vec<u8>, usize>,
    /// Those of the stage that is being planned.
    steps: Vec<Step>,
    is_grouped: bool,
    expression_terms: usize,
}

fn not_in_pipeline(name: &[u8]) -> String {
    format!("Property not loaded nor in pipeline: `{}`", quoted(name))
}

pub(super) fn without_at(name: &[u8]) -> &[u8] {
    name.strip_prefix(b"@").unwrap_or(name)
}

/// `is_implied`: no `LOAD` names the field. As in Redis, it then has the value by which it is sorted.
fn source_of_field(schema: &Schema, number: usize, is_implied: bool) -> Source {
    let field = &schema.definition.fields[number];
    let is_for_sorting = is_implied && field.sortable;
    let conversion = match field.kind {
        _ if is_for_sorting && schema.definition.key_type == KeyType::Json => {
            Conversion::SortableJson
        }
        FieldKind::Numeric => Conversion::Number,
        _ if is_for_sorting && !field.unnormalized => Conversion::Lowercase,
        _ => Conversion::None,
    };
    Source::Field(Place::Indexed(number), conversion)
}

impl Pipeline {
    pub fn column_named(&self, name: &[u8]) -> Option<usize> {
        self.numbers.get(name).copied()
    }

    pub fn add_column(&mut self, name: &[u8], source: Option<Source>) -> Result<usize, String> {
        let number = self.columns.len();
        if number == NAMED_FIELDS_MAX {
            return Err(past_limit("an aggregation", NAMED_FIELDS_MAX, "properties"));
        } else if self.numbers.insert(name.to_vec(), number).is_some() {
            return Err(format!("Property `{}` specified more than once", quoted(name)));
        }
        self.columns.push(Column { name: name.to_vec(), is_shown: true, source, is_loaded: false });
        self.width = self.width.max(number + 1);
        Ok(number)
    }

    fn load(&mut self, number: usize, source: Source) {
        self.columns[number].is_loaded = true;
        match self.steps.last_mut() {
            Some(Step::Load(loads)) => loads.push((number, source)),
            _ => self.steps.push(Step::Load(vec![(number, source)])),
        }
    }

    /// The column that the next step reads. Without `LOAD`, an expression knows only `SORTABLE` fields,
    /// and other steps know all fields.
    fn read(
        &mut self,
        schema: &Schema,
        name: &[u8],
        knows_all: bool,
    ) -> Result<Option<usize>, String> {
        let is_known = |it: &usize| {
            !self.is_grouped
                && (knows_all || self.loads_all || schema.definition.fields[*it].sortable)
        };
        let number = match (self.column_named(name), schema.field_named(name).filter(is_known)) {
            (Some(number), _) => number,
            (None, Some(field)) => {
                self.add_column(name, Some(source_of_field(schema, field, !self.loads_all)))?
            }
            (None, None) => return Ok(None),
        };
        if let Column { source: Some(source), is_loaded: false, .. } = &self.columns[number] {
            let source = match source.clone() {
                Source::Field(place, how)
                    if self.returns_arrays && how != Conversion::SortableJson =>
                {
                    Source::Field(place, Conversion::FirstElement)
                }
                source => source,
            };
            self.load(number, source);
        }
        Ok(Some(number))
    }

    fn expression(&mut self, schema: &Schema, text: &[u8]) -> Result<Expression, String> {
        let mut terms = self.expression_terms;
        let expression = Expression::parse(text, &mut terms, &mut |name| {
            self.read(schema, name, false)?.ok_or_else(|| not_in_pipeline(name))
        });
        self.expression_terms = terms;
        expression
    }

    pub fn add(&mut self, schema: &Schema, clause: &Clause) -> Result<(), String> {
        match clause {
            Clause::Load(_) | Clause::LoadAll if self.is_grouped => {
                return Err("LOAD cannot be applied after projectors or reducers".to_owned());
            }
            Clause::Load(words) => self.declare(schema, Arguments(words))?,
            Clause::LoadAll => self.declare_all(),
            Clause::Apply(text, name) => {
                let expression = self.expression(schema, text)?;
                let number =
                    self.column_named(name).map_or_else(|| self.add_column(name, None), Ok)?;
                (self.columns[number].source, self.columns[number].is_shown) = (None, true);
                self.steps.push(Step::Apply(expression, number));
            }
            Clause::Filter(text) => {
                let expression = self.expression(schema, text)?;
                self.steps.push(Step::Filter(expression));
            }
            Clause::Arrange(arrange) => self.arrange(schema, arrange)?,
            Clause::Group(keys, reducers) => self.group(schema, keys, reducers)?,
        }
        Ok(())
    }

    fn declare(&mut self, schema: &Schema, mut args: Arguments) -> Result<(), String> {
        let key_type = schema.definition.key_type;
        while let Some(path) = args.next().map(without_at) {
            let name = if args.take("AS") { args.value("LOAD")? } else { path };
            let is_path = key_type == KeyType::Hash || path.starts_with(b"$");
            let source = match schema.field_named(path) {
                Some(field) => Some(source_of_field(schema, field, false)),
                None if path == KEY_NAME => Some(Source::Key),
                // What cannot be in a key is missing, like a field that the key lacks.
                None => Locator::new(key_type, path).ok().filter(|_| is_path).map(|locator| {
                    Source::Field(Place::Unindexed(locator.into()), Conversion::None)
                }),
            };
            let Some(number) = self.column_named(name) else {
                self.add_column(name, source)?;
                continue;
            };
            let column = &mut self.columns[number];
            column.is_shown = true;
            if matches!(column.source, Some(Source::Field(_, it)) if it.is_for_sorting()) {
                (column.source, column.is_loaded) = (source, false);
            }
        }
        Ok(())
    }

    /// A field that an earlier step has read as it is sorted gets the value that its key has.
    fn declare_all(&mut self) {
        self.loads_all = true;
        for column in &mut self.columns {
            if let Some(Source::Field(_, conversion)) = &mut column.source
                && conversion.is_for_sorting()
            {
                *conversion = Conversion::None;
                column.is_loaded = false;
            }
        }
    }

    fn arrange(&mut self, schema: &Schema, arrange: &Arrange) -> Result<(), String> {
        let mut keys = Vec::new();
        for (name, is_descending) in &arrange.keys {
            let unknown = || format!("Property `{}` not loaded nor in schema", quoted(name));
            keys.push((self.read(schema, name, true)?.ok_or_else(unknown)?, *is_descending));
        }
        let end = arrange.offset.saturating_add(arrange.count.unwrap_or(DEFAULT_COUNT));
        if !keys.is_empty() && end > 0 {
            self.end_stage(Sink::Sort(Sorting { keys, count: end }));
        }
        self.steps.push(Step::Limit(arrange.offset..end));
        Ok(())
    }

    fn group(&mut self, schema: &Schema, names: Words, reduces: &[Reduce]) -> Result<(), String> {
        let (mut keys, mut reducers) = (Vec::new(), Vec::new());
        for word in names {
            let shown = quoted(without_at(word));
            let name = word.strip_prefix(b"@").ok_or_else(|| {
                let why = format!("Unknown property `{shown}`. Did you mean `@{shown}`?");
                bad_argument("GROUPBY", &why)
            })?;
            keys.push(self.read(schema, name, true)?.ok_or(format!("No such property `{shown}`"))?);
        }
        for reduce in reduces {
            reducers.push(Reducer::parse(reduce, &mut |word| {
                let name = without_at(word);
                self.read(schema, name, true)?.ok_or_else(|| not_in_pipeline(name))
            })?);
        }
        self.end_stage(Sink::Group(Grouping { keys, reducers }));
        self.columns.clear();
        self.numbers.clear();
        (self.is_grouped, self.loads_all) = (true, false);
        for word in names {
            self.add_column(without_at(word), None)?;
        }
        reduces.iter().try_for_each(|it| self.add_column(&it.column_name(), None).map(drop))
    }

    fn end_stage(&mut self, sink: Sink) {
        self.stages.push(Stage { steps: take(&mut self.steps), sink });
    }

    /// Loads what only the reply needs.
    pub fn finish(&mut self, schema: &Schema) {
        let is_sortable =
            |it: &Place| matches!(it, Place::Indexed(at) if schema.definition.fields[*at].sortable);
        for number in 0..self.columns.len() {
            let column = &self.columns[number];
            match column.source.clone().filter(|_| column.is_shown) {
                Some(Source::Field(place, _)) if self.returns_arrays => {
                    let conversion = match is_sortable(&place) {
                        true => Conversion::ArrayOfSeveral,
                        false => Conversion::Array,
                    };
                    self.load(number, Source::Field(place, conversion));
                }
                Some(source) if !column.is_loaded => self.load(number, source),
                _ => {}
            }
        }
        self.end_stage(Sink::Reply);
    }

    /// How many of the first hits can reach the reply.
    pub fn hits_needed(&self) -> usize {
        for step in &self.stages[0].steps {
            match step {
                Step::Limit(range) => return range.end,
                Step::Filter(_) => break,
                Step::Load(_) | Step::Apply(..) => {}
            }
        }
        usize::MAX
    }
}
