//! The parts of a query that begin with `@field`.

use super::lexer::{Token, TokenKind, unescaped};
use super::parser::{Parsed, Parser};
use super::words::listed;
use super::{Limit, Operator};
use crate::arguments::quoted;
use crate::geo::Circle;
use crate::numbers::parse_number;
use crate::record::Class;
use std::mem::replace;

impl Limit {
    /// A number, after `(` if it is excluded.
    pub fn parse(text: &[u8]) -> Option<Limit> {
        let number = text.strip_prefix(b"(");
        Some(Limit { number: parse_number(number.unwrap_or(text))?, is_excluded: number.is_some() })
    }
}

impl<'a> Parser<'a> {
    fn field_number(&self, token: Token) -> Parsed<usize> {
        let number = self.schema.field_named(&unescaped(token.text));
        number.ok_or_else(|| {
            format!("Unknown field at offset {} near {}", token.offset, quoted(token.text))
        })
    }

    /// The number of a field that must be of this type.
    pub fn typed_field(&self, token: Token, kind: &str) -> Parsed<usize> {
        let number = self.field_number(token)?;
        if self.definition.fields[number].kind.name() != kind {
            let (offset, near) = (token.offset, quoted(token.text));
            return Err(format!("Expected a {kind} field at offset {offset} near {near}"));
        }
        Ok(number)
    }

    /// `None` if the field matches nothing: it is not indexed, or dialect 1 forgives its name or type.
    fn indexed_field(&self, token: Token, kind: &str) -> Parsed<Option<usize>> {
        match self.typed_field(token, kind) {
            Err(_) if !self.options.is_modern => Ok(None),
            number => number.map(|it| Some(it).filter(|it| !self.definition.fields[*it].no_index)),
        }
    }

    pub fn field(&mut self) -> Parsed {
        if self.is_in_text && self.options.is_modern {
            return Err(self.syntax_error());
        }
        let mut names = vec![self.advance()];
        if self.token.kind == TokenKind::Comparison {
            return self.comparison(names[0]);
        }
        while self.take(b'|') {
            names.push(self.expect(TokenKind::Word)?);
        }
        self.expect_sign(b':')?;
        match names[..] {
            [name] if self.take(b'{') => {
                let field = self.indexed_field(name, "TAG")?;
                self.tags(field)
            }
            [name] if self.take(b'[') => self.brackets(name),
            _ => self.text_operand(&names),
        }
    }

    fn text_operand(&mut self, names: &[Token]) -> Parsed {
        let mut numbers = Vec::new();
        for name in names {
            numbers.extend(self.indexed_field(*name, "TEXT")?);
        }
        if let Some(allowed) = &self.options.text_fields {
            numbers.retain(|number| allowed.binary_search(number).is_ok());
        }
        numbers.sort_unstable();
        numbers.dedup();
        let outer_fields = self.text_fields.replace(numbers.into());
        let was_in_text = replace(&mut self.is_in_text, true);
        let is_added =
            self.nested(if self.options.is_modern { Self::operand } else { Self::old_union })?;
        self.text_fields = outer_fields;
        self.is_in_text = was_in_text;
        Ok(is_added)
    }

    fn limit(&mut self) -> Parsed<Limit> {
        let (is_excluded, is_negated) = (self.take(b'('), self.take(b'-'));
        let error = self.syntax_error();
        let is_parameter = self.token.kind == TokenKind::Parameter;
        let text = self.value()?;
        let invalid = || {
            if is_parameter { format!("Invalid numeric value ({})", quoted(text)) } else { error }
        };
        let limit = Limit::parse(text).ok_or_else(invalid)?;
        let number = if is_negated { -limit.number } else { limit.number };
        Ok(Limit { number, is_excluded: is_excluded || limit.is_excluded })
    }

    fn push_range(&mut self, name: Token, low: Limit, high: Limit) -> Parsed {
        let field = self.indexed_field(name, "NUMERIC")?;
        self.push(field.map_or(Operator::Nothing, |field| Operator::range(field, low, high)))
    }

    /// `@field >= 5` and the like.
    fn comparison(&mut self, name: Token) -> Parsed {
        let sign = self.advance().text;
        let own = Limit { is_excluded: sign.len() == 1, ..self.limit()? };
        let open = |number| Limit { number, is_excluded: false };
        match sign[0] {
            b'<' => self.push_range(name, open(f64::NEG_INFINITY), own),
            b'>' => self.push_range(name, own, open(f64::INFINITY)),
            b'=' => self.push_range(name, own, own),
            _ => {
                self.push_range(name, own, own)?;
                self.push(Operator::Not)
            }
        }
    }

    /// A range of numbers, a circle or a range of vectors, after its bracket.
    fn brackets(&mut self, name: Token) -> Parsed {
        if self.token.is_keyword("VECTOR_RANGE") && self.options.is_modern {
            self.advance();
            return self.vector_range(name);
        }
        let low = self.limit()?;
        if self.options.is_modern && !low.is_excluded && self.take(b']') {
            return self.push_range(name, low, low);
        }
        let high = self.limit()?;
        if self.take(b']') {
            return self.push_range(name, low, high);
        }
        let (radius, unit) = (self.value()?, self.value()?);
        self.expect_sign(b']')?;
        let circle = Circle::parse(Some((low.number, high.number)), radius, unit)?;
        let field = self.indexed_field(name, "GEO")?;
        self.push(field.map_or(Operator::Nothing, |field| Operator::circle(field, circle)))
    }

    /// `ismissing(@field)`
    pub fn missing(&mut self) -> Parsed {
        self.advance();
        self.advance();
        let name = self.expect(TokenKind::Field)?;
        self.expect_sign(b')')?;
        let field = self.field_number(name)?;
        if !self.definition.fields[field].index_missing {
            let name = quoted(name.text);
            return Err(format!(
                "'ismissing' requires field '{name}' to be defined with 'INDEXMISSING'"
            ));
        }
        self.push(listed(Class::Missing(field), &[b""]))
    }
}
