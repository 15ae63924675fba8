//! The operators of a query. The dialects differ in how tightly they bind:
//!
//! | dialect | from the tightest to the loosest |
//! |---|---|
//! | 1 | plain words in a row; `\|`; `@field:`; other intersections; `-` and `~` |
//! | 2 | `@field:`, `-` and `~`; intersections; `\|` |
//!
//! A function that parses an operand returns whether it has added one. A stop word adds none.

use super::lexer::{Lexer, Token, TokenKind};
use super::{Node, Operator, PARAMETER_BYTES_MAX, Proximity, Query, QueryOptions, TextFields};
use super::{QUERY_BYTES_MAX, QUERY_DEPTH_MAX, QUERY_NODES_MAX};
use crate::arguments::{past_limit, quoted, unsupported, uppercase};
use crate::definition::Definition;
use crate::index::Schema;
use crate::numbers::{parse_count, parse_number};

pub(super) type Parsed<T = bool> = Result<T, String>;
/// Names and values.
type Attributes<'a> = Vec<(String, &'a [u8])>;

pub(super) struct Parser<'a> {
    pub schema: &'a Schema,
    pub definition: &'a Definition,
    pub options: &'a QueryOptions<'a>,
    pub query: Query,
    lexer: Lexer<'a>,
    /// The next token, and the one after it.
    pub token: Token<'a>,
    pub following: Token<'a>,
    /// The last word or field that was passed. Errors name it.
    near: &'a [u8],
    depth: usize,
    parameter_bytes: usize,
    /// The fields in which words are looked for here.
    pub text_fields: TextFields,
    /// Whether this is the operand of a text field.
    pub is_in_text: bool,
}

pub(super) fn parse(text: &[u8], schema: &Schema, options: &QueryOptions) -> Parsed<Query> {
    if text.len() > QUERY_BYTES_MAX {
        return Err(past_limit("a query", QUERY_BYTES_MAX, "bytes"));
    }
    let mut lexer = Lexer::new(text, options.is_modern);
    let (token, following) = (lexer.next(), lexer.next());
    let mut parser = Parser {
        schema,
        definition: &schema.definition,
        options,
        query: Query::default(),
        lexer,
        token,
        following,
        near: b"",
        depth: 0,
        parameter_bytes: 0,
        text_fields: options.text_fields.clone(),
        is_in_text: false,
    };
    if token.kind == TokenKind::End || !parser.expression()? {
        parser.push(Operator::Nothing)?;
    }
    if parser.token.kind == TokenKind::Arrow {
        if !options.is_modern {
            return Err(format!("Syntax error at offset {} near >[", parser.token.offset));
        }
        parser.advance();
        parser.nearest()?;
    }
    parser.expect(TokenKind::End)?;
    Ok(parser.query)
}

impl<'a> Parser<'a> {
    pub fn advance(&mut self) -> Token<'a> {
        let passed = self.token;
        if matches!(passed.kind, TokenKind::Word | TokenKind::Field | TokenKind::Parameter) {
            self.near = passed.text;
        }
        self.token = self.following;
        self.following = self.lexer.next();
        passed
    }

    pub fn syntax_error(&self) -> String {
        let near = if self.token.kind == TokenKind::Word { self.token.text } else { self.near };
        format!("Syntax error at offset {} near {}", self.token.offset, quoted(near))
    }

    /// Passes the next token if it is this sign.
    pub fn take(&mut self, sign: u8) -> bool {
        let is_next = self.token.kind == TokenKind::Sign(sign);
        if is_next {
            self.advance();
        }
        is_next
    }

    pub fn expect(&mut self, kind: TokenKind) -> Parsed<Token<'a>> {
        if self.token.kind == kind { Ok(self.advance()) } else { Err(self.syntax_error()) }
    }

    pub fn expect_sign(&mut self, sign: u8) -> Parsed<()> {
        self.expect(TokenKind::Sign(sign)).map(drop)
    }

    pub fn parameter(&mut self, token: Token) -> Parsed<&'a [u8]> {
        if !self.options.is_modern {
            return Err(format!(
                "Syntax error at offset {} near {}",
                token.offset,
                quoted(token.text)
            ));
        }
        let value = self.options.parameters.get(token.text).copied();
        let value = value.ok_or_else(|| format!("No such parameter `{}`", quoted(token.text)))?;
        self.parameter_bytes += value.len();
        if self.parameter_bytes > PARAMETER_BYTES_MAX {
            return Err(past_limit("the parameters in a query", PARAMETER_BYTES_MAX, "bytes"));
        }
        Ok(value)
    }

    /// A word or a number as it is written, or the value of a parameter.
    pub fn value(&mut self) -> Parsed<&'a [u8]> {
        if self.token.is_plain_word() {
            return Ok(self.advance().text);
        }
        let token = self.expect(TokenKind::Parameter)?;
        self.parameter(token)
    }

    pub fn push(&mut self, operator: Operator) -> Parsed {
        if self.query.nodes.len() == QUERY_NODES_MAX {
            return Err(past_limit("a query", QUERY_NODES_MAX, "terms and operators"));
        }
        self.query.nodes.push(Node { operator, weight: 1.0 });
        Ok(true)
    }

    pub fn push_and(&mut self, operands: usize, proximity: Proximity) -> Parsed {
        if operands < 2 {
            Ok(operands == 1)
        } else {
            self.push(Operator::And { operands, proximity })
        }
    }

    pub fn push_or(&mut self, operands: usize) -> Parsed {
        if operands < 2 { Ok(operands == 1) } else { self.push(Operator::Or { operands }) }
    }

    pub fn nested(&mut self, parse: impl FnOnce(&mut Self) -> Parsed) -> Parsed {
        if self.depth == QUERY_DEPTH_MAX {
            return Err(past_limit("a query", QUERY_DEPTH_MAX, "levels"));
        }
        self.depth += 1;
        let is_added = parse(self)?;
        self.depth -= 1;
        Ok(is_added)
    }

    fn expression(&mut self) -> Parsed {
        if self.options.is_modern {
            self.union(|it| it.intersection(Self::operand, b""))
        } else {
            self.intersection(Self::old_union, b"")
        }
    }

    pub fn old_union(&mut self) -> Parsed {
        self.union(Self::operand)
    }

    fn union(&mut self, operand: fn(&mut Self) -> Parsed) -> Parsed {
        let mut operands = usize::from(operand(self)?);
        while self.take(b'|') {
            operands += usize::from(operand(self)?);
        }
        self.push_or(operands)
    }

    /// It also ends before one of the signs in `ends`.
    fn intersection(&mut self, operand: fn(&mut Self) -> Parsed, ends: &[u8]) -> Parsed {
        let mut operands = usize::from(operand(self)?);
        loop {
            match self.token.kind {
                TokenKind::End | TokenKind::Arrow | TokenKind::Sign(b')' | b'|') => break,
                TokenKind::Sign(sign) if ends.contains(&sign) => break,
                _ => operands += usize::from(operand(self)?),
            }
        }
        self.push_and(operands, self.options.proximity)
    }

    /// An operand with its attributes.
    pub fn operand(&mut self) -> Parsed {
        let is_added = match self.token.kind {
            TokenKind::Sign(b'(') => {
                self.advance();
                let is_added = self.nested(Self::expression)?;
                self.expect_sign(b')')?;
                is_added
            }
            TokenKind::Sign(b'-') => self.unary(Operator::Not, b"-~")?,
            TokenKind::Sign(b'~') => self.unary(Operator::Optional, b"~")?,
            TokenKind::Sign(b'*') if !self.is_in_text => {
                self.advance();
                self.push(Operator::All)?
            }
            TokenKind::Sign(b'%') => self.fuzzy()?,
            TokenKind::Field => self.field()?,
            _ if self.token.is_keyword("ismissing")
                && self.following.kind == TokenKind::Sign(b'(') =>
            {
                self.missing()?
            }
            _ if self.token.is_plain_word() && !self.options.is_modern => {
                let mut operands = 0;
                while self.token.is_plain_word() {
                    operands += usize::from(self.text_term()?);
                }
                self.push_and(operands, self.options.proximity)?
            }
            _ => self.text_term()?,
        };
        while let Some(attributes) = self.attributes()? {
            for (name, value) in attributes.into_iter().filter(|_| is_added) {
                self.set_attribute(&name, value)?;
            }
        }
        Ok(is_added)
    }

    fn unary(&mut self, operator: Operator, old_ends: &[u8]) -> Parsed {
        self.advance();
        let is_added = self.nested(|it| {
            if it.options.is_modern {
                it.operand()
            } else {
                it.intersection(Self::old_union, old_ends)
            }
        })?;
        if is_added { self.push(operator) } else { Ok(false) }
    }

    /// `=> { $name: value; ... }`, with the names in upper case.
    pub fn attributes(&mut self) -> Parsed<Option<Attributes<'a>>> {
        if self.token.kind != TokenKind::Arrow || self.following.kind != TokenKind::Sign(b'{') {
            return Ok(None);
        }
        self.advance();
        self.advance();
        let mut attributes = Vec::new();
        while self.token.kind == TokenKind::Parameter {
            let name = uppercase(self.advance().text);
            self.expect_sign(b':')?;
            attributes.push((name, self.value()?));
            if !self.take(b';') {
                break;
            }
        }
        self.expect_sign(b'}')?;
        Ok(Some(attributes))
    }

    /// Of the last operand.
    fn set_attribute(&mut self, name: &str, value: &[u8]) -> Parsed<()> {
        let invalid =
            || format!("Invalid value ({}) for `{}`", quoted(value), name.to_ascii_lowercase());
        let boolean = || match &uppercase(value)[..] {
            "TRUE" | "1" => Ok(true),
            "FALSE" | "0" => Ok(false),
            _ => Err(invalid()),
        };
        let node = self.query.nodes.last_mut().expect("an operand was added");
        let mut of_single_term = Proximity::default();
        let proximity = match &mut node.operator {
            Operator::And { proximity, .. } => proximity,
            Operator::Within(distance) if name != "WEIGHT" => {
                let distance = *distance;
                return self.set_vector_attribute(distance, name, value);
            }
            _ => &mut of_single_term,
        };
        match name {
            "WEIGHT" => {
                let weight = parse_number(value).filter(|it| it.is_finite() && *it >= 0.0);
                node.weight = weight.ok_or_else(invalid)?;
            }
            "SLOP" if value == b"-1" => proximity.slop = None,
            "SLOP" => proximity.slop = Some(parse_count(value).ok_or_else(invalid)?),
            "INORDER" => proximity.in_order = boolean()?,
            "PHONETIC" if boolean()? => return Err(unsupported("$phonetic")),
            "PHONETIC" => {}
            _ => return Err(format!("Invalid attribute {}", name.to_ascii_lowercase())),
        }
        Ok(())
    }
}
