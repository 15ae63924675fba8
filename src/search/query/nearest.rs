//! The parts of a query that have a vector: `KNN` and `VECTOR_RANGE`.

use super::lexer::{Token, TokenKind, unescaped};
use super::parser::{Parsed, Parser};
use super::{Distance, Nearest, Operator};
use crate::arguments::{past_limit, quoted, uppercase};
use crate::definition::{Algorithm, FieldKind};
use crate::numbers::{parse_count, parse_number};
use crate::vectors::Probe;

/// The most vectors in a query.
pub(crate) const QUERY_VECTORS_MAX: usize = 256;

fn bad_parameter(why: &str) -> String {
    format!("Error parsing vector similarity parameters: {why}")
}

impl Parser<'_> {
    /// Passes the parameter that has the vector. Returns the number of the new distance.
    fn add_distance(&mut self, name: Token, radius: Option<f64>) -> Parsed<usize> {
        let field = self.typed_field(name, "VECTOR")?;
        let FieldKind::Vector(shape) = &self.definition.fields[field].kind else {
            unreachable!("the type was checked")
        };
        if self.query.distances.len() == QUERY_VECTORS_MAX {
            return Err(past_limit("a query", QUERY_VECTORS_MAX, "vectors"));
        }
        let token = self.expect(TokenKind::Parameter)?;
        let probe = Probe::new(field, shape, self.parameter(token)?)?;
        self.query.distances.push(Distance { probe, radius, name: None });
        Ok(self.query.distances.len() - 1)
    }

    /// `radius $vector]`
    pub fn vector_range(&mut self, name: Token) -> Parsed {
        let text = self.value()?;
        let radius = parse_number(text).filter(|it| *it >= 0.0).ok_or_else(|| {
            format!("Error parsing vector similarity query: invalid radius ({})", quoted(text))
        })?;
        let distance = self.add_distance(name, Some(radius))?;
        self.expect_sign(b']')?;
        self.push(Operator::Within(distance))
    }

    /// `[KNN count @field $vector ...]`, with its attributes.
    pub fn nearest(&mut self) -> Parsed<()> {
        self.expect_sign(b'[')?;
        if !self.token.is_keyword("KNN") {
            return Err(self.syntax_error());
        }
        self.advance();
        let text = self.value()?;
        let count =
            parse_count(text).ok_or_else(|| format!("Invalid numeric value ({})", quoted(text)))?;
        let field = self.expect(TokenKind::Field)?;
        let distance = self.add_distance(field, None)?;
        self.query.nearest = Some(Nearest { count, distance });
        while self.token.is_plain_word() {
            let (name, value) = (uppercase(self.advance().text), self.value()?);
            self.set_vector_attribute(distance, &name, value)?;
        }
        self.expect_sign(b']')?;
        for (name, value) in self.attributes()?.unwrap_or_default() {
            self.set_vector_attribute(distance, &name, value)?;
        }
        if self.query.distances[distance].name.is_none() {
            self.name_distance(distance, [b"__", &unescaped(field.text)[..], b"_score"].concat())?;
        }
        Ok(())
    }

    fn name_distance(&mut self, distance: usize, name: Vec<u8>) -> Parsed<()> {
        if self.schema.field_named(&name).is_some() {
            return Err(format!("Property `{}` already exists in schema", quoted(&name)));
        }
        if self.query.distance_named(&name).is_some()
            || self.query.distances[distance].name.is_some()
        {
            return Err(format!("Property `{}` specified more than once", quoted(&name)));
        }
        self.query.distances[distance].name = Some(name);
        Ok(())
    }

    /// All but the distance's name only tune an approximate search, so they are just checked.
    pub fn set_vector_attribute(
        &mut self,
        distance: usize,
        name: &str,
        value: &[u8],
    ) -> Parsed<()> {
        let Distance { probe, radius, .. } = &self.query.distances[distance];
        let (is_graph, is_range) = (probe.shape.algorithm != Algorithm::Flat, radius.is_some());
        let is_valid = match name {
            "AS" | "YIELD_DISTANCE_AS" => return self.name_distance(distance, unescaped(value)),
            "EF_RUNTIME" if is_graph && !is_range => parse_count(value).is_some_and(|it| it > 0),
            "EPSILON" if is_graph && is_range => parse_number(value).is_some_and(|it| it > 0.0),
            "BATCH_SIZE" if !is_range => parse_count(value).is_some_and(|it| it > 0),
            "HYBRID_POLICY" if !is_range => matches!(&uppercase(value)[..], "BATCHES" | "ADHOC_BF"),
            "SHARD_K_RATIO" if !is_range => {
                parse_number(value).is_some_and(|it| it > 0.0 && it <= 1.0)
            }
            _ => return Err(bad_parameter("Invalid option")),
        };
        if is_valid { Ok(()) } else { Err(bad_parameter("Invalid value was given")) }
    }
}
