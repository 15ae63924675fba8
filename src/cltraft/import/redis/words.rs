//! The words of a command as Redis logs it, for its replicas and in its append-only file.

pub(super) fn is(word: &[u8], names: &[&str]) -> bool {
    names.iter().any(|name| word.eq_ignore_ascii_case(name.as_bytes()))
}

pub(super) fn number(word: &[u8]) -> Option<usize> {
    str::from_utf8(word).ok()?.parse().ok()
}

/// Redis logs `XADD` and `XTRIM` with an exact threshold, and leaves in a `LIMIT` that no client may
/// combine with that. It has also decided whether an entry with a producer's id is a duplicate.
pub(super) fn without_decided_options<'a>(words: &[&'a [u8]]) -> Vec<&'a [u8]> {
    let (mut words, mut at) = (words.to_vec(), 2);
    while let Some([option, next, rest @ ..]) = words.get(at..) {
        if is(option, &["limit", "idmpauto"]) {
            words.drain(at..at + 2);
        } else if is(option, &["idmp"]) && !rest.is_empty() {
            words.drain(at..at + 3);
        } else if is(option, &["maxlen", "minid"]) {
            at += if is(next, &["=", "~"]) { 3 } else { 2 };
        } else if is(option, &["nomkstream", "keepref", "delref", "acked"]) {
            at += 1;
        } else {
            break;
        }
    }
    words
}
