//! Parses the arguments of `FT.SEARCH`. An option that could change a result is obeyed or refused.

use super::arguments::{Arguments, bad_argument, past_limit, quoted, unsupported, uppercase};
use super::definition::{FieldKind, KeyType};
use super::geo::Circle;
use super::highlight::Highlight;
use super::index::Schema;
use super::numbers::parse_number;
use super::query::{Limit, Operator, Query, QueryOptions};
use super::scoring::{SCORERS, Scorer};
use super::values::Locator;

/// The most arguments of a search.
pub(crate) const SEARCH_ARGUMENTS_MAX: usize = 32 * 1024;
/// The most bytes of those arguments.
pub(crate) const SEARCH_BYTES_MAX: usize = 4 * 1024 * 1024;
/// The most words after `RETURN` or `INFIELDS`, and the most uses of `FILTER` and `GEOFILTER`.
pub(crate) const NAMED_FIELDS_MAX: usize = 4096;
pub(super) const DEFAULT_COUNT: usize = 10;
pub(super) const KEY_NAME: &[u8] = b"__key";

/// What `RETURN` or `SORTBY` names.
#[derive(Clone)]
pub(super) enum Property {
    /// By its number in the query.
    Distance(usize),
    /// By its number in the schema.
    Field(usize),
    Unindexed(Locator),
    /// `__key`: the name of the key, unless it is a hash with such a field.
    KeyName,
}

pub(super) struct Returned {
    /// In the reply.
    pub name: Vec<u8>,
    pub property: Property,
}

pub(super) struct Sorting {
    pub by: Returned,
    pub is_descending: bool,
}

/// A search with its arguments parsed.
pub(super) struct Plan {
    pub query: Query,
    pub scorer: Scorer,
    /// `INKEYS`
    pub only_keys: Option<Vec<Vec<u8>>>,
    pub sorting: Option<Sorting>,
    pub offset: usize,
    pub count: usize,
    pub has_content: bool,
    pub with_scores: bool,
    /// `None` stands for the whole key.
    pub returned: Option<Vec<Returned>>,
    /// In dialect 3, a JSON path gives an array of all its matches.
    pub returns_arrays: bool,
    pub highlight: Option<Box<Highlight>>,
}

/// The options whose meaning depends on the query, or on which the query depends.
#[derive(Default)]
struct Pending<'a> {
    command: &'a str,
    query: QueryOptions<'a>,
    filters: Vec<Operator>,
    sorted_by: Option<(&'a [u8], bool)>,
    returned: Option<&'a [&'a [u8]]>,
}

fn field_list<'a>(args: &mut Arguments<'a>, option: &str) -> Result<&'a [&'a [u8]], String> {
    let list = args.list(option)?;
    if list.len() > NAMED_FIELDS_MAX {
        return Err(past_limit(option, NAMED_FIELDS_MAX, "values"));
    }
    Ok(list)
}

pub(super) fn check_size(words: &[&[u8]]) -> Result<(), String> {
    if words.len() > SEARCH_ARGUMENTS_MAX {
        return Err(past_limit("a search", SEARCH_ARGUMENTS_MAX, "arguments"));
    }
    if words.iter().map(|word| word.len()).sum::<usize>() > SEARCH_BYTES_MAX {
        return Err(past_limit("the arguments of a search", SEARCH_BYTES_MAX, "bytes"));
    }
    Ok(())
}

/// Gets each option first, in upper case, and returns whether it has taken that option.
type OwnOptions<'a, 'f> = &'f mut dyn FnMut(&str, &mut Arguments<'a>) -> Result<bool, String>;

impl Plan {
    /// From the words after the index's name.
    pub fn parse(schema: &Schema, words: &[&[u8]]) -> Result<Plan, String> {
        Plan::parse_for("FT.SEARCH", schema, words, &mut |_, _| Ok(false))
    }

    /// The same for a command that also has options of its own.
    pub fn parse_for<'a>(
        command: &'a str,
        schema: &Schema,
        words: &'a [&'a [u8]],
        take_own: OwnOptions<'a, '_>,
    ) -> Result<Plan, String> {
        check_size(words)?;
        let mut args = Arguments(words);
        let text = args.value(command)?;
        let mut plan = Plan {
            query: Query::default(),
            scorer: Scorer::Bm25Std,
            only_keys: None,
            sorting: None,
            offset: 0,
            count: DEFAULT_COUNT,
            has_content: true,
            with_scores: false,
            returned: None,
            returns_arrays: false,
            highlight: None,
        };
        let mut pending = Pending { command, ..Pending::default() };
        while let Some(word) = args.next() {
            if !take_own(&uppercase(word), &mut args)? {
                plan.parse_option(word, &mut args, &mut pending, schema)?;
            }
        }
        plan.query = Query::parse(text, schema, &pending.query)?;
        for filter in pending.filters {
            plan.query.restrict(filter);
        }
        if let Some(highlight) = &mut plan.highlight {
            highlight.prepare(&plan.query, schema);
        }
        if let Some((name, is_descending)) = pending.sorted_by {
            let name = name.strip_prefix(b"@").unwrap_or(name);
            let unknown = || format!("Property `{}` not loaded nor in schema", quoted(name));
            let property = plan.known_property(schema, name).ok_or_else(unknown)?;
            plan.sorting =
                Some(Sorting { by: Returned { name: name.to_vec(), property }, is_descending });
        }
        if let Some(words) = pending.returned {
            plan.has_content &= !words.is_empty();
            plan.returned = Some(plan.parse_returned(schema, Arguments(words))?);
        }
        Ok(plan)
    }

    fn parse_option<'a>(
        &mut self,
        word: &[u8],
        args: &mut Arguments<'a>,
        pending: &mut Pending<'a>,
        schema: &Schema,
    ) -> Result<(), String> {
        let option = &uppercase(word)[..];
        match option {
            "NOCONTENT" => self.has_content = false,
            "WITHSCORES" => self.with_scores = true,
            "VERBATIM" => pending.query.verbatim = true,
            "NOSTOPWORDS" => pending.query.keeps_stop_words = true,
            "INORDER" => pending.query.proximity.in_order = true,
            "SLOP" if args.take("-1") => pending.query.proximity.slop = None,
            "SLOP" => pending.query.proximity.slop = Some(args.count(option)?),
            "LANGUAGE" => pending.query.language = Some(args.language()?),
            "RETURN" => pending.returned = Some(field_list(args, option)?),
            "INKEYS" => {
                self.only_keys = Some(args.list(option)?.iter().map(|it| it.to_vec()).collect())
            }
            "INFIELDS" => {
                let names = field_list(args, option)?;
                let mut numbers: Vec<_> =
                    names.iter().filter_map(|it| schema.field_named(it)).collect();
                numbers.sort_unstable();
                numbers.dedup();
                pending.query.text_fields = (!names.is_empty()).then(|| numbers.into());
            }
            "LIMIT" => {
                self.offset = args.count(option)?;
                self.count = args.count(option)?;
            }
            "SORTBY" => {
                let name = args.value(option)?;
                pending.sorted_by = Some((name, !args.take("ASC") && args.take("DESC")));
            }
            "SCORER" => {
                let name = uppercase(args.value(option)?);
                let found = SCORERS.iter().find(|(known, _)| *known == name);
                self.scorer = found.ok_or_else(|| unsupported(&format!("SCORER {name}")))?.1;
            }
            "DIALECT" => match args.count(option)? {
                dialect @ 1..=3 => {
                    pending.query.is_modern = dialect > 1;
                    self.returns_arrays = dialect == 3;
                }
                dialect => return Err(unsupported(&format!("DIALECT {dialect}"))),
            },
            "PARAMS" => pending.parse_parameters(args)?,
            "FILTER" | "GEOFILTER" => pending.parse_filter(option, args, schema)?,
            // A search always gives its whole result, with the exact total.
            "TIMEOUT" => _ = args.count(option)?,
            "WITHCOUNT" | "WITHOUTCOUNT" => {}
            "FORMAT" if args.take("STRING") => {}
            "HIGHLIGHT" => self.highlight.get_or_insert_default().parse(args, schema)?,
            "SUMMARIZE" | "EXPANDER" | "EXPLAINSCORE" | "PAYLOAD" | "WITHPAYLOADS"
            | "WITHSORTKEYS" | "WITHCURSOR" | "FORMAT" => {
                return Err(unsupported(&format!("{option} in {}", pending.command)));
            }
            _ => return Err(format!("Unknown argument `{}`", quoted(word))),
        }
        Ok(())
    }

    fn known_property(&self, schema: &Schema, name: &[u8]) -> Option<Property> {
        let distance = self.query.distance_named(name).map(Property::Distance);
        distance.or_else(|| schema.field_named(name).map(Property::Field))
    }

    /// A name comes once. Distances come first, and then the field that is sorted by, as in Redis.
    fn parse_returned(
        &self,
        schema: &Schema,
        mut args: Arguments,
    ) -> Result<Vec<Returned>, String> {
        let (mut returned, mut names) = (Vec::new(), std::collections::BTreeSet::new());
        let key_type = schema.definition.key_type;
        while let Some(source) = args.next() {
            let name = if args.take("AS") { args.value("RETURN")? } else { source };
            let is_path = key_type == KeyType::Hash || source.starts_with(b"$");
            let property = match self.known_property(schema, source) {
                Some(property) => property,
                None if source == KEY_NAME => Property::KeyName,
                // What cannot be in a key is left out, like a field that the key lacks.
                None => match Locator::new(key_type, source) {
                    Ok(locator) if is_path => Property::Unindexed(locator),
                    _ => continue,
                },
            };
            if names.insert(name) {
                returned.push(Returned { name: name.to_vec(), property });
            }
        }
        let is_sorted_by =
            |it: &Returned| self.sorting.as_ref().is_some_and(|own| own.by.name == it.name);
        returned
            .sort_by_key(|it| (!matches!(it.property, Property::Distance(_)), !is_sorted_by(it)));
        Ok(returned)
    }
}

impl<'a> Pending<'a> {
    fn parse_parameters(&mut self, args: &mut Arguments<'a>) -> Result<(), String> {
        let (pairs, []) = args.list("PARAMS")?.as_chunks() else {
            return Err("Parameters must be specified in PARAM VALUE pairs".to_owned());
        };
        for [name, value] in pairs {
            if self.query.parameters.insert(name, value).is_some() {
                return Err(format!("Duplicate parameter `{}`", quoted(name)));
            }
        }
        Ok(())
    }

    fn parse_filter(
        &mut self,
        option: &str,
        args: &mut Arguments,
        schema: &Schema,
    ) -> Result<(), String> {
        if self.filters.len() == NAMED_FIELDS_MAX {
            return Err(past_limit("a search", NAMED_FIELDS_MAX, "filters"));
        }
        let (name, first, second) = (args.value(option)?, args.value(option)?, args.value(option)?);
        let unknown = || format!("Unknown field `{}`", quoted(name));
        let number = schema.field_named(name).ok_or_else(unknown)?;
        let field = &schema.definition.fields[number];
        let filter = match (option, &field.kind) {
            ("FILTER", FieldKind::Numeric) => {
                let limits = Limit::parse(first).zip(Limit::parse(second));
                let (low, high) =
                    limits.ok_or_else(|| bad_argument(option, "expected two numbers"))?;
                Operator::range(number, low, high)
            }
            ("GEOFILTER", FieldKind::Geo) => {
                let center = parse_number(first).zip(parse_number(second));
                Operator::circle(
                    number,
                    Circle::parse(center, args.value(option)?, args.value(option)?)?,
                )
            }
            _ => return Err(bad_argument(option, "the field has another type")),
        };
        self.filters.push(if field.no_index { Operator::Nothing } else { filter });
        Ok(())
    }
}
