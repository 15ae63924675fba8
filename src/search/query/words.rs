//! The terms of a query: words, phrases, tags and patterns.

use super::lexer::{Lexer, Token, TokenKind, unescaped};
use super::parser::{Parsed, Parser};
use super::{Filter, Labels, Lookup, Operator, Proximity};
use crate::arguments::past_limit;
use crate::definition::{Field, FieldKind};
use crate::patterns::{
    FUZZY_CHARACTERS_MAX, FUZZY_DISTANCE_MAX, Pattern, Wildcard, characters, wildcards,
};
use crate::record::Class;
use crate::text::{is_stop_word, lowercase, stem, take_word};

/// As in Redis, a shorter prefix, suffix or infix matches nothing.
const AFFIX_BYTES_MIN: usize = 2;
const NO_EMPTY: &str =
    "Use `INDEXEMPTY` in field creation in order to index and query for empty strings";

fn is_term(token: Token) -> bool {
    use TokenKind::{Parameter, Quoted, Wildcards, Word};
    matches!(token.kind, Word | Parameter | Quoted | Wildcards)
}

fn is_pattern(token: Token) -> bool {
    token.is_prefix || token.is_suffix || token.kind == TokenKind::Wildcards
}

/// `text` is that of the token, in the case of the index.
fn pattern(class: Class, token: Token, text: Vec<u8>) -> Operator {
    let parts = if token.kind == TokenKind::Wildcards {
        wildcards(&text)
    } else if text.len() < AFFIX_BYTES_MIN {
        return Operator::Nothing;
    } else if !token.is_suffix {
        return Operator::between(class, &text, &text, None);
    } else if !token.is_prefix {
        return Operator::between(class, &[], &[], Some(Filter::Pattern(Pattern::Suffix(text))));
    } else {
        let infix = text.into_iter().map(Wildcard::Byte);
        [Wildcard::Any].into_iter().chain(infix).chain([Wildcard::Any]).collect()
    };
    let literal =
        |part: &Wildcard| if let Wildcard::Byte(byte) = part { Some(*byte) } else { None };
    let prefix: Vec<u8> = parts.iter().map_while(literal).collect();
    Operator::between(class, &prefix, &prefix, Some(Filter::Pattern(Pattern::Wildcards(parts))))
}

pub(super) fn listed(class: Class, values: &[impl AsRef<[u8]>]) -> Operator {
    let mut labels: Vec<_> = values.iter().map(|value| class.label(value.as_ref())).collect();
    labels.sort_unstable();
    labels.dedup();
    Operator::Lookup(Lookup { class, labels: Labels::Listed(labels), text_fields: None })
}

impl Parser<'_> {
    /// What a term stands for. The escapes of wildcards stay.
    fn term_text(&mut self, token: Token) -> Parsed<Vec<u8>> {
        match (token.kind, token.text) {
            (TokenKind::Parameter, _) => Ok(self.parameter(token)?.to_vec()),
            (TokenKind::Wildcards, [b'$', name @ ..]) => {
                Ok(self.parameter(Token { text: name, ..token })?.to_vec())
            }
            (TokenKind::Wildcards, text) => Ok(text.to_vec()),
            (_, text) => Ok(unescaped(text)),
        }
    }

    fn any_text_field(&self, test: impl Fn(&Field) -> bool) -> bool {
        let fields = &self.definition.fields;
        let fits = |field: &Field| matches!(field.kind, FieldKind::Text { .. }) && test(field);
        match &self.text_fields {
            Some(numbers) => numbers.iter().any(|number| fits(&fields[*number])),
            None => fields.iter().any(fits),
        }
    }

    fn push_text(&mut self, mut operator: Operator) -> Parsed {
        if let Operator::Lookup(lookup) = &mut operator
            && !self.definition.no_fields
        {
            lookup.text_fields = self.text_fields.clone();
        }
        self.push(operator)
    }

    fn is_stop_word(&self, word: &[u8]) -> bool {
        !self.options.keeps_stop_words && is_stop_word(self.definition.stop_words.as_deref(), word)
    }

    pub fn text_term(&mut self) -> Parsed {
        if !is_term(self.token) {
            return Err(self.syntax_error());
        }
        let token = self.advance();
        if token.kind == TokenKind::Quoted && !is_pattern(token) && !token.text.is_empty() {
            return self.phrase(token.text);
        }
        let word = lowercase(&self.term_text(token)?);
        if is_pattern(token) {
            return self.push_text(pattern(Class::Word, token, word));
        }
        if word.is_empty() && self.is_in_text && !self.any_text_field(|field| field.index_empty) {
            return Err(NO_EMPTY.to_owned());
        }
        if token.kind == TokenKind::Word && self.is_stop_word(&word) {
            return Ok(false);
        }
        self.push_text(listed(Class::Word, &[&word]))?;
        let has_stems =
            |field: &Field| matches!(field.kind, FieldKind::Text { no_stem: false, .. });
        if self.options.verbatim || !self.any_text_field(has_stems) {
            return Ok(true);
        }
        // A word that is its own stem is indexed only as a word.
        let stem = stem(self.options.language.unwrap_or(self.definition.language), &word);
        self.push_text(listed(Class::Stem, &[stem.as_ref().unwrap_or(&word)]))?;
        if let Some(stem) = &stem {
            self.push_text(listed(Class::Word, &[stem]))?;
        }
        self.push_or(2 + usize::from(stem.is_some()))
    }

    /// The words between quotes match as they are, and next to each other.
    fn phrase(&mut self, text: &[u8]) -> Parsed {
        let (mut rest, mut lexer, mut operands) = (text, Lexer::new(text, false), 0);
        let mut word = Vec::new();
        loop {
            // From dialect 2 on, a phrase is split like a document. As in Redis, dialect 1 takes `-19`
            // or `3.11` for one word.
            if self.options.is_modern {
                if rest.is_empty() {
                    break;
                }
                take_word(&mut rest, &mut word);
            } else {
                match lexer.next() {
                    token if token.kind == TokenKind::End => break,
                    token if is_term(token) || token.kind == TokenKind::Field => {
                        word = unescaped(token.text);
                    }
                    _ => continue,
                }
            }
            let word = lowercase(&word);
            if !word.is_empty() && !self.is_stop_word(&word) {
                operands += usize::from(self.push_text(listed(Class::Word, &[word]))?);
            }
        }
        self.push_and(operands, Proximity { slop: Some(0), in_order: true })
    }

    /// `%word%`, with one `%` on each side for each edit.
    pub fn fuzzy(&mut self) -> Parsed {
        let mut distance = 0;
        while distance < FUZZY_DISTANCE_MAX && self.take(b'%') {
            distance += 1;
        }
        if !matches!(self.token.kind, TokenKind::Word | TokenKind::Parameter)
            || is_pattern(self.token)
        {
            return Err(self.syntax_error());
        }
        let token = self.advance();
        let word = characters(&lowercase(&self.term_text(token)?));
        if word.len() > FUZZY_CHARACTERS_MAX {
            return Err(past_limit("a fuzzy word", FUZZY_CHARACTERS_MAX, "characters"));
        }
        for _ in 0..distance {
            self.expect_sign(b'%')?;
        }
        let filter = Filter::Pattern(Pattern::Fuzzy { word, distance });
        self.push_text(Operator::between(Class::Word, &[], &[], Some(filter)))
    }

    /// `{a | b c | d*}` after its brace. Without a field, the list is only passed.
    pub fn tags(&mut self, field: Option<usize>) -> Parsed {
        let spec = field.map(|number| &self.definition.fields[number]);
        let keeps_case =
            spec.is_some_and(|it| matches!(it.kind, FieldKind::Tag { case_sensitive: true, .. }));
        let (mut tags, mut operands) = (Vec::new(), 0);
        loop {
            if !is_term(self.token) {
                return Err(self.syntax_error());
            }
            let first = self.advance();
            let mut tag = self.term_text(first)?;
            while is_term(self.token) && !is_pattern(first) && !is_pattern(self.token) {
                let token = self.advance();
                tag.push(b' ');
                tag.extend(self.term_text(token)?);
            }
            let tag = if keeps_case { tag } else { lowercase(&tag) };
            match field {
                Some(field) if is_pattern(first) => {
                    operands += usize::from(self.push(pattern(Class::Tag(field), first, tag))?);
                }
                _ if tag.is_empty() && spec.is_some_and(|it| !it.index_empty) => {
                    return Err(NO_EMPTY.to_owned());
                }
                _ => tags.push(tag),
            }
            if !self.take(b'|') {
                break;
            }
        }
        self.expect_sign(b'}')?;
        if !tags.is_empty() {
            let operator =
                field.map_or(Operator::Nothing, |field| listed(Class::Tag(field), &tags));
            operands += usize::from(self.push(operator)?);
        }
        self.push_or(operands)
    }
}
