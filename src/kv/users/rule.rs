//! One rule of a user, in Redis's words: `on`, `~app:*`, `+get`, `#` and the hash of a password. Roles
//! have a word of their own: `+role:reader`. A selector is several rules in parentheses.

use super::{Databases, is_user_name};

/// SHA-256 of a password.
pub type PasswordHash = [u8; PASSWORD_HASH_BYTES];
pub const PASSWORD_HASH_BYTES: usize = 32;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Rule<'a> {
    On,
    Off,
    /// Any password is right.
    NoPass,
    ResetPass,
    AddPassword(PasswordHash),
    RemovePassword(PasswordHash),
    Keys {
        access: KeyAccess,
        pattern: &'a [u8],
    },
    ResetKeys,
    Channels(&'a [u8]),
    ResetChannels,
    /// A command, `command|subcommand` or `@category`.
    Commands {
        are_allowed: bool,
        name: &'a str,
    },
    /// The user has the role, or no longer has it.
    Role {
        is_granted: bool,
        name: &'a str,
    },
    /// As if the user were new.
    Reset,
    /// A word of Redis that changes nothing here, or one that no variant can express.
    Nothing,
}

/// What a command does with a key, or what a user may do with it.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct KeyAccess {
    /// Its value is seen, or a part of it.
    pub reads: bool,
    /// It is changed.
    pub writes: bool,
}

impl KeyAccess {
    /// Only whether the key exists, and the like.
    pub const NONE: KeyAccess = KeyAccess { reads: false, writes: false };
    pub const READ: KeyAccess = KeyAccess { reads: true, writes: false };
    pub const WRITE: KeyAccess = KeyAccess { reads: false, writes: true };
    pub const BOTH: KeyAccess = KeyAccess { reads: true, writes: true };

    pub fn includes(self, other: KeyAccess) -> bool {
        self.reads >= other.reads && self.writes >= other.writes
    }

    pub(super) fn and(self, other: KeyAccess) -> KeyAccess {
        KeyAccess { reads: self.reads || other.reads, writes: self.writes || other.writes }
    }
}

/// The fixed words, with the rule that each stands for.
const WORDS: [(&str, Rule<'static>); 13] = [
    ("on", Rule::On),
    ("off", Rule::Off),
    ("nopass", Rule::NoPass),
    ("resetpass", Rule::ResetPass),
    ("allkeys", Rule::Keys { access: KeyAccess::BOTH, pattern: b"*" }),
    ("resetkeys", Rule::ResetKeys),
    ("allchannels", Rule::Channels(b"*")),
    ("resetchannels", Rule::ResetChannels),
    ("allcommands", Rule::Commands { are_allowed: true, name: "@all" }),
    ("nocommands", Rule::Commands { are_allowed: false, name: "@all" }),
    ("reset", Rule::Reset),
    // Nothing here has to be sanitized.
    ("sanitize-payload", Rule::Nothing),
    // It concerns the user and not one set of rules, so `User::apply_word` looks at the word.
    (CLEAR_SELECTORS, Rule::Nothing),
];

pub(super) const CLEAR_SELECTORS: &str = "clearselectors";

/// The words of a line. A selector is one, from its `(` to the first word that ends with `)`.
pub fn rule_words(mut line: &[u8]) -> impl Iterator<Item = &[u8]> {
    let mut has_ended = line.is_empty();
    std::iter::from_fn(move || {
        if has_ended {
            return None;
        }
        let is_end = |at: &usize| line[*at] == b' ' && (line[0] != b'(' || line[at - 1] == b')');
        let end = (0..line.len()).find(is_end);
        let word = &line[..end.unwrap_or(line.len())];
        (line, has_ended) = (&line[end.map_or(line.len(), |end| end + 1)..], end.is_none());
        Some(word)
    })
}

/// The rules between the parentheses. `None`: the word is no valid selector. No rule in it ends with a
/// parenthesis, which would end the selector when its user is read from a snapshot.
pub fn selector_rules(word: &[u8]) -> Option<Vec<Rule<'_>>> {
    let inner = word.strip_prefix(b"(")?.strip_suffix(b")")?;
    let is_allowed = |rule: &Rule<'_>| {
        use Rule::{Channels, Commands, Keys, ResetChannels, ResetKeys};
        matches!(rule, Keys { .. } | ResetKeys | Channels(_) | ResetChannels | Commands { .. })
    };
    let words = inner.split(|byte| *byte == b' ').filter(|word| !word.is_empty());
    let parse = |word| {
        let is_of_databases = Databases::of_rule(word).is_some();
        Rule::parse(word).filter(|it| (is_allowed(it) || is_of_databases) && !word.ends_with(b")"))
    };
    words.map(parse).collect()
}

impl<'a> Rule<'a> {
    /// `None`: it is no rule. A rule has no space, so that a line can have several.
    pub fn parse(word: &'a [u8]) -> Option<Self> {
        let is_plain = |byte: &u8| !byte.is_ascii_whitespace() && *byte != 0;
        if !word.iter().all(is_plain) {
            return None;
        }
        let known = WORDS.iter().find(|known| word.eq_ignore_ascii_case(known.0.as_bytes()));
        if let Some((_, rule)) = known {
            return Some(*rule);
        }
        let (sign, rest) = word.split_first()?;
        match sign {
            b'#' => parse_hash(rest).map(Rule::AddPassword),
            b'!' => parse_hash(rest).map(Rule::RemovePassword),
            b'~' => Some(Rule::Keys { access: KeyAccess::BOTH, pattern: rest }),
            b'%' => parse_access(rest),
            b'&' => Some(Rule::Channels(rest)),
            b'+' | b'-' => {
                let name = std::str::from_utf8(rest).ok().filter(|name| !name.is_empty())?;
                let is_plus = *sign == b'+';
                match name.strip_prefix("role:") {
                    Some(name) => {
                        is_user_name(name).then_some(Rule::Role { is_granted: is_plus, name })
                    }
                    None => Some(Rule::Commands { are_allowed: is_plus, name }),
                }
            }
            // As for `clearselectors`, `User::apply_word` looks at the word.
            _ => Databases::of_rule(word).map(|_| Rule::Nothing),
        }
    }

    /// The rules of a line without selectors.
    pub(super) fn all(line: &'a [u8]) -> impl Iterator<Item = Self> {
        line.split(|byte| *byte == b' ').filter_map(Rule::parse)
    }
}

/// `R~pattern`, `W~pattern` or `RW~pattern`.
fn parse_access(text: &[u8]) -> Option<Rule<'_>> {
    let tilde = text.iter().position(|byte| *byte == b'~')?;
    let (letters, pattern) = (&text[..tilde], &text[tilde + 1..]);
    let access = letters.iter().try_fold(KeyAccess::NONE, |access, letter| match letter {
        b'r' | b'R' if !access.reads => Some(access.and(KeyAccess::READ)),
        b'w' | b'W' if !access.writes => Some(access.and(KeyAccess::WRITE)),
        _ => None,
    })?;
    (access != KeyAccess::NONE).then_some(Rule::Keys { access, pattern })
}

/// As a rule shows a hash.
pub fn hex(bytes: &[u8]) -> String {
    let digits = bytes.iter().flat_map(|byte| [byte >> 4, byte & 0xf]);
    digits.map(|digit| char::from(b"0123456789abcdef"[usize::from(digit)])).collect()
}

/// The inverse of [`hex`]. As Redis, accepts only lower case.
fn parse_hash(text: &[u8]) -> Option<PasswordHash> {
    let digit = |byte: u8| match byte {
        b'0'..=b'9' => Some(byte - b'0'),
        b'a'..=b'f' => Some(byte - b'a' + 10),
        _ => None,
    };
    if text.len() != 2 * PASSWORD_HASH_BYTES {
        return None;
    }
    let mut hash = [0; PASSWORD_HASH_BYTES];
    for (byte, pair) in hash.iter_mut().zip(text.as_chunks::<2>().0) {
        *byte = digit(pair[0])? << 4 | digit(pair[1])?;
    }
    Some(hash)
}
