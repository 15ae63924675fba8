//! Libraries of functions. An import knows each one only as its code.

use super::connection::Reply;

pub(super) const LIST_LIBRARIES: &[&[u8]] = &[b"FUNCTION", b"LIST", b"WITHCODE"];

/// The code of each library in the reply to [`LIST_LIBRARIES`].
pub(super) fn listed_libraries(reply: &Reply) -> Result<Vec<Vec<u8>>, String> {
    reply.items()?.iter().map(|it| Ok(it.field("library_code")?.bytes()?.to_vec())).collect()
}

/// The name in a first line such as `#!lua name=mine`. Redis allows quotes there.
pub(super) fn library_name(code: &[u8]) -> &[u8] {
    let is_separator = |byte: &u8| byte.is_ascii_whitespace() || b"=\"'".contains(byte);
    let words = code.split(is_separator).filter(|word| !word.is_empty());
    words.skip_while(|word| !word.eq_ignore_ascii_case(b"name")).nth(1).unwrap_or_default()
}

/// Whether one of `others` has the same name and other code.
pub(super) fn has_namesake(code: &[u8], others: &[Vec<u8>]) -> bool {
    others.iter().any(|other| other != code && library_name(other) == library_name(code))
}
