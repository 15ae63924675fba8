//! Cuts a query into tokens. Punctuation without a meaning separates words, like a space.

use crate::text::is_word_byte;

/// The bytes that are tokens by themselves.
const SIGNS: &[u8] = b"(){}[]|-~*%:;";
const COMPARISONS: [&str; 6] = ["==", "!=", "<=", ">=", "<", ">"];

#[derive(Clone, Copy, PartialEq, Debug)]
pub(super) enum TokenKind {
    /// A word or a number.
    Word,
    /// `$name`
    Parameter,
    /// `@name`
    Field,
    /// `"text"` or `'text'`
    Quoted,
    /// `w'text'`
    Wildcards,
    Sign(u8),
    /// `=>`
    Arrow,
    /// Only right after a field.
    Comparison,
    End,
}

#[derive(Clone, Copy)]
pub(super) struct Token<'a> {
    pub kind: TokenKind,
    /// Without `$`, `@` or quotes, but with its escapes.
    pub text: &'a [u8],
    /// Where it begins in the query.
    pub offset: usize,
    /// Whether `*` comes right before, and right after it.
    pub is_suffix: bool,
    pub is_prefix: bool,
}

impl Token<'_> {
    pub fn is_plain_word(&self) -> bool {
        self.kind == TokenKind::Word && !self.is_prefix && !self.is_suffix
    }

    pub fn is_keyword(&self, keyword: &str) -> bool {
        self.is_plain_word() && self.text.eq_ignore_ascii_case(keyword.as_bytes())
    }
}

fn is_escape(text: &[u8]) -> bool {
    matches!(text, [b'\\', next, ..] if next.is_ascii_punctuation() || next.is_ascii_whitespace())
}

pub(crate) fn unescaped(mut text: &[u8]) -> Vec<u8> {
    let mut plain = Vec::with_capacity(text.len());
    while !text.is_empty() {
        let at = usize::from(is_escape(text));
        plain.push(text[at]);
        text = &text[at + 1..];
    }
    plain
}

pub(crate) fn word_bytes(text: &[u8]) -> usize {
    let mut at = 0;
    while let Some(byte) = text.get(at) {
        if is_word_byte(*byte) {
            at += 1;
        } else if is_escape(&text[at..]) {
            at += 2;
        } else {
            break;
        }
    }
    at
}

/// The length of the number at the start of `text`, or 0.
pub(crate) fn number_bytes(text: &[u8]) -> usize {
    let digits = |from: usize| text.iter().skip(from).take_while(|it| it.is_ascii_digit()).count();
    let sign = |at: usize| usize::from(matches!(text.get(at), Some(b'+' | b'-')));
    let mut at = sign(0);
    let name = &text[at..][..if at == 1 { word_bytes(&text[at..]) } else { 0 }];
    if name.eq_ignore_ascii_case(b"inf") || name.eq_ignore_ascii_case(b"infinity") {
        return at + name.len();
    }
    at += digits(at);
    if text.get(at) == Some(&b'.') && digits(at + 1) > 0 {
        at += 1 + digits(at + 1);
    }
    if at == sign(0) {
        return 0;
    }
    if matches!(text.get(at), Some(b'e' | b'E')) && digits(at + 1 + sign(at + 1)) > 0 {
        at += 1 + sign(at + 1);
        at += digits(at);
    }
    at
}

#[derive(Clone)]
pub(super) struct Lexer<'a> {
    query: &'a [u8],
    at: usize,
    is_modern: bool,
    follows_field: bool,
    /// Whether no more `"` or `'` follows. Without this, each open quote would scan the rest.
    lacks_closing: [bool; 2],
}

impl<'a> Lexer<'a> {
    pub fn new(query: &'a [u8], is_modern: bool) -> Self {
        Lexer { query, at: 0, is_modern, follows_field: false, lacks_closing: [false; 2] }
    }

    pub fn next(&mut self) -> Token<'a> {
        loop {
            let offset = self.at;
            if let Some(token) = self.term() {
                self.follows_field = false;
                return token;
            }
            let Some((kind, skipped, len)) = self.other() else {
                self.at += 1;
                continue;
            };
            self.at += skipped + len;
            self.follows_field = kind == TokenKind::Field;
            let text = &self.query[offset + skipped..self.at];
            return Token { kind, text, offset, is_suffix: false, is_prefix: false };
        }
    }

    /// The kind of a token that is no term, the bytes before its text, and the length of that text.
    fn other(&self) -> Option<(TokenKind, usize, usize)> {
        let rest = &self.query[self.at..];
        let comparison = COMPARISONS.iter().find(|it| rest.starts_with(it.as_bytes()));
        match (rest, comparison) {
            ([], _) => Some((TokenKind::End, 0, 0)),
            ([b'=', b'>', ..], _) => Some((TokenKind::Arrow, 0, 2)),
            ([b'@', name @ ..], _) if word_bytes(name) > 0 => {
                Some((TokenKind::Field, 1, word_bytes(name)))
            }
            (_, Some(sign)) if self.follows_field && self.is_modern => {
                Some((TokenKind::Comparison, 0, sign.len()))
            }
            ([sign, ..], _) => SIGNS.contains(sign).then_some((TokenKind::Sign(*sign), 0, 1)),
        }
    }

    /// A word, a parameter or a quoted text, with the stars around it.
    fn term(&mut self) -> Option<Token<'a>> {
        let is_suffix = self.query.get(self.at) == Some(&b'*');
        let start = self.at + usize::from(is_suffix);
        let rest = &self.query[start..];
        let (kind, text, len) = if let Some(text) = self.quoted(rest) {
            (TokenKind::Quoted, text, text.len() + 2)
        } else if let [b'w', quoted @ ..] = rest
            && quoted.starts_with(b"'")
            && let Some(text) = self.quoted(quoted)
        {
            (TokenKind::Wildcards, text, text.len() + 3)
        } else if let [b'$', name @ ..] = rest {
            let name = Some(&name[..word_bytes(name)]).filter(|it| !it.is_empty())?;
            (TokenKind::Parameter, name, name.len() + 1)
        } else {
            let len = Some(word_bytes(rest).max(number_bytes(rest))).filter(|it| *it > 0)?;
            (TokenKind::Word, &rest[..len], len)
        };
        let is_prefix = rest.get(len) == Some(&b'*');
        let token = Token { kind, text, offset: self.at, is_suffix, is_prefix };
        self.at = start + len + usize::from(is_prefix);
        Some(token)
    }

    /// The text between the quote at the start of `rest` and the next one.
    fn quoted(&mut self, rest: &'a [u8]) -> Option<&'a [u8]> {
        let (quote, inside) = rest.split_first()?;
        let kind = b"\"'".iter().position(|it| it == quote)?;
        if self.lacks_closing[kind] || (*quote == b'\'' && !self.is_modern) {
            return None;
        }
        let mut at = 0;
        while let Some(byte) = inside.get(at) {
            if byte == quote {
                return Some(&inside[..at]);
            }
            at += 1 + usize::from(*byte == b'\\');
        }
        self.lacks_closing[kind] = true;
        None
    }
}
